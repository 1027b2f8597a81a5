//! `cargo xtask e2e`: runs the tests that need a real Kubernetes, on new test beds.
//!
//! There are two beds: one keeps its state in etcd, and one in Althing. They run side by side if the machine has cores for both.

use std::cmp::Reverse;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use althing_harness::binaries::Binaries;
use althing_harness::command::run as run_program;
use althing_harness::process::ProcessId;
use althing_harness::progress::Step;
use althing_harness::testbed::{self, Lifetime, Store, Testbed, TestbedName};
use althing_harness::{Error, Result, host, image, paths};
use clap::Args;

use crate::cluster::Storage;
use crate::test_programs::{self, Build, Report};

/// The test programs that need a bed, in the order in which they run: first the tests of the bed itself.
const TARGETS: [&str; 2] = ["bed", "kubernetes"];

/// The module of the tests that need a bed with its state in Althing.
const NEEDS_ALTHING: &str = "j_storage::";

/// Cores that a bed needs, so that the write gaps which its tests measure are the members' and not the machine's.
const BED_CORES: usize = 2;

/// The modules that share that bed, unless `--store` says otherwise. These need little processor time, and measure no write
/// gaps. A busy bed takes a core, so the other modules would lengthen the gaps that the first bed's tests measure.
const BESIDE: [&str; 4] = ["e_bad_input::", "i_surroundings::", "m_charts::", "m_lost_data::"];

/// The scenarios that a change of the members alone is most likely to break: installation, faults, metrics, shards, a full
/// volume, and Kubernetes' own state. Each is a part of a test's name.
const OF_MEMBERS: [&str; 8] = [
    "a_install::",
    "c_faults::with_four_shards_a_killed",
    "c_faults::with_four_shards_a_leader_cut_off",
    "c_faults::with_four_shards_a_lost_volume",
    "f_observability::",
    "g_shards::",
    "h_upkeep::a_full_volume",
    NEEDS_ALTHING,
];

#[derive(Args, Default)]
pub(crate) struct Options {
    /// Run only tests whose name contains one of these.
    filters: Vec<String>,
    #[command(flatten)]
    storage: Storage,
}

impl Options {
    /// Only the scenarios of [`OF_MEMBERS`].
    pub(crate) fn of_members() -> Self {
        Self {
            filters: OF_MEMBERS.map(str::to_owned).into(),
            ..Self::default()
        }
    }
}

/// A test program, and the tests in it that are to run.
struct Program {
    target: &'static str,
    path: PathBuf,
    tests: Vec<String>,
}

/// Builds everything, boots a bed for each kind of store, runs the tests that match a filter, and removes the beds. The
/// report has the time of each test, the longest first.
///
/// # Errors
/// Something fails before or after the tests. Failed tests are in the report instead.
pub(crate) fn run(options: &Options) -> Result<Report> {
    let asked = options.storage.store()?;
    host::require_root()?;
    host::install_packages()?;
    let binaries = Binaries::build()?;
    let built = test_programs::build()?;
    let images = image::of_tests(&built.folder)?;
    let programs = programs(&built, &options.filters)?;
    let mut beds = vec![Store::Etcd, Store::Althing];
    beds.retain(|store| !choose(&programs, *store, asked).is_empty());
    if beds.is_empty() {
        return Err(Error::refused(
            "there is no such test",
            "look for names in e2e/tests/kubernetes; those in j_storage.rs need Althing as the store",
        ));
    }
    // The guard removes the beds even if this process is killed.
    start_guard()?;
    // Before the beds start, so that they do not both remove what a crashed run has left.
    testbed::reap()?;
    let run_bed = |store| {
        run_on(
            store,
            &options.storage,
            &binaries,
            &images,
            &choose(&programs, store, asked),
        )
    };
    let cores = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        let mut all = Report::default();
        for together in beds.chunks((cores / BED_CORES).max(1)) {
            let running: Vec<_> = together.iter().map(|store| scope.spawn(|| run_bed(*store))).collect();
            for bed in running {
                all.add(bed.join().unwrap_or_else(|panic| resume_unwind(panic))?);
            }
        }
        Ok(all)
    })
}

/// The tests for a bed with this store, if `asked` is what the developer wants for all of them.
fn choose(programs: &[Program], store: Store, asked: Option<Store>) -> Vec<Program> {
    let runs = |test: &&String| {
        let needs_althing = test.starts_with(NEEDS_ALTHING);
        let on_althing = needs_althing || BESIDE.iter().any(|module| test.starts_with(module));
        match (store, asked) {
            (Store::Etcd, None) => !on_althing,
            (Store::Etcd, Some(Store::Etcd)) => !needs_althing,
            (Store::Althing, None) => on_althing,
            (Store::Althing, Some(Store::Althing)) => true,
            (Store::Etcd, Some(Store::Althing)) | (Store::Althing, Some(Store::Etcd)) => false,
        }
    };
    let chosen = programs.iter().map(|program| Program {
        target: program.target,
        path: program.path.clone(),
        tests: program.tests.iter().filter(runs).cloned().collect(),
    });
    chosen.filter(|program| !program.tests.is_empty()).collect()
}

fn run_on(
    store: Store,
    storage: &Storage,
    binaries: &Binaries,
    images: &[image::Built],
    programs: &[Program],
) -> Result<Report> {
    println!("\n=== Kubernetes on {store}");
    let name: TestbedName = format!("e2e-{store}-{}", std::process::id()).parse()?;
    let testbed = Testbed::up(&name, Lifetime::Ours, binaries, store)?;
    let imported = if need_images(programs) {
        import(&testbed, images)
    } else {
        Ok(())
    };
    let outcome = imported
        .and_then(|()| storage.split(&testbed))
        .and_then(|()| run_all(&testbed, programs));
    if !outcome.as_ref().is_ok_and(|report| report.failed.is_empty()) {
        match keep(&testbed) {
            Ok(kept) => eprintln!("  logs of the failed run: {}", kept.display()),
            Err(error) => eprintln!("  the logs of the failed run could not be kept: {error}"),
        }
    }
    let step = Step::begin("removing the bed");
    testbed.down()?;
    step.done();
    outcome
}

/// Whether a test runs one of our images. The pods of those that need Althing only wait, and every bed has the image for that.
fn need_images(programs: &[Program]) -> bool {
    let mut tests = programs.iter().flat_map(|program| &program.tests);
    tests.any(|test| !test.starts_with(NEEDS_ALTHING))
}

fn import(testbed: &Testbed, images: &[image::Built]) -> Result<()> {
    let step = Step::begin("importing images");
    for image in images {
        testbed.import_image(&image.archive)?;
    }
    step.done();
    Ok(())
}

fn run_all(testbed: &Testbed, programs: &[Program]) -> Result<Report> {
    let (store, mut report) = (testbed.store(), Report::default());
    for Program { target, path, tests } in programs {
        let mut command = testbed.command(path)?;
        // One at a time, because they break the bed for each other. Without capture, because they print measurements.
        command
            .args(["--ignored", "--test-threads=1", "--nocapture", "--exact"])
            .args(tests);
        // The folder in which cargo runs this package's tests.
        command
            .current_dir(paths::checkout().join("e2e"))
            .stdout(Stdio::piped());
        println!("\n=== {target} on {store}");
        let (begun, mut stopwatch) = (Instant::now(), Stopwatch::default());
        let (mut times, mut result) = (Vec::<(String, Duration)>::new(), None);
        let mut child = command.spawn().map_err(Error::io("start", path))?;
        let stdout = child.stdout.take().expect("invariant: stdout was piped above");
        for line in BufReader::new(stdout).lines().map_while(std::io::Result::ok) {
            println!("on {store}: {line}");
            times.extend(stopwatch.read(&line, begun.elapsed()));
            if line.starts_with("test result:") {
                result = Some(line);
            }
        }
        times.sort_by_key(|(_, time)| Reverse(*time));
        let times = times
            .iter()
            .map(|(test, time)| format!("{:>6.1} s  {test}", time.as_secs_f64()));
        let lines = times
            .chain(result)
            .map(|line| format!("e2e {target} on {store}: {line}"));
        report.summaries.extend(lines);
        if !child.wait().map_err(Error::io("wait for", path))?.success() {
            report.failed.push(format!("{target} on {store}"));
        }
    }
    Ok(report)
}

/// Measures tests that run one after another, by the lines that their program prints.
#[derive(Default)]
struct Stopwatch {
    /// The test that runs. Its name comes with the first line that it prints, which may be late.
    test: Option<String>,
    /// The end of the test before, as time since the program's start.
    begun: Duration,
}

impl Stopwatch {
    /// Takes a line and the time since the program's start. Returns the test that the line ends, and how long it took.
    fn read(&mut self, line: &str, now: Duration) -> Option<(String, Duration)> {
        let named = line.strip_prefix("test ").and_then(|line| line.split_once(" ... "));
        let printed = named.map_or(line, |(_, printed)| printed);
        if let Some((test, _)) = named {
            self.test = Some(test.to_owned());
        }
        if !["ok", "FAILED"].contains(&printed) {
            return None;
        }
        let test = self.test.take()?;
        let time = now.saturating_sub(self.begun);
        self.begun = now;
        Some((test, time))
    }
}

/// The programs of [`TARGETS`], with their tests whose name contains one of `filters`; all, if there is none.
fn programs(built: &Build, filters: &[String]) -> Result<Vec<Program>> {
    let programs = TARGETS.into_iter().map(|target| {
        let found = built.programs.iter().find(|program| program.target == target);
        let found =
            found.ok_or_else(|| Error::refused(format!("there is no test program `{target}`"), "see e2e/tests"))?;
        let listed = run_program(Command::new(&found.path).args(["--ignored", "--list"]).args(filters))?;
        Ok(Program {
            target,
            path: found.path.clone(),
            tests: names(&listed),
        })
    });
    programs.collect()
}

/// The tests that a test program lists, one per line.
fn names(listed: &str) -> Vec<String> {
    let lines = listed.lines().filter_map(|line| line.strip_suffix(": test"));
    lines.map(str::to_owned).collect()
}

/// Keeps the bed's logs and the final state of its Kubernetes objects.
fn keep(testbed: &Testbed) -> Result<PathBuf> {
    let kept = testbed.keep_logs()?;
    let views: [(&str, &[&str]); 3] = [
        (
            "objects.txt",
            &[
                "get",
                "raftclusters,shardlayouts,raftbackups,raftrestores,raftrecoveries,jobs,pods,pvc,pv,services,leases",
                "--all-namespaces",
                "-o",
                "wide",
            ],
        ),
        (
            "events.txt",
            &["get", "events", "--all-namespaces", "--sort-by=.lastTimestamp"],
        ),
        (
            "clusters.yaml",
            &[
                "get",
                "raftclusters,shardlayouts,raftbackups,raftrestores,raftrecoveries",
                "--all-namespaces",
                "-o",
                "yaml",
            ],
        ),
    ];
    for (file, args) in views {
        // Best effort: after an early failure there are no such objects.
        let text = run_program(testbed.kubectl()?.args(args)).unwrap_or_else(|error| error.to_string());
        let path = kept.join(file);
        std::fs::write(&path, text).map_err(Error::io("write", &path))?;
    }
    Ok(kept)
}

fn start_guard() -> Result<()> {
    // Not the program's path, because building the tests may have replaced the file.
    let own = Path::new("/proc/self/exe");
    let mut guard = Command::new(own);
    guard.args(["guard", &std::process::id().to_string()]).process_group(0);
    guard.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    guard.spawn().map(drop).map_err(Error::io("start", own))
}

/// Waits until a process has ended, then removes the beds that belonged to it.
///
/// # Errors
/// A bed cannot be removed.
pub(crate) fn guard(pid: u32) -> Result<()> {
    if let Some(owner) = ProcessId::of(pid) {
        owner.wait()?;
    }
    testbed::reap()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_takes_from_the_end_of_the_one_before_to_its_own_last_line() {
        let mut stopwatch = Stopwatch::default();
        let lines = [
            (0, "running 3 tests"),
            (2, "test a::quiet ... ok"),
            (5, "test b::talks ... 3 members ready after 2.5 s"),
            (6, "healed after 0.4 s"),
            (9, "ok"),
            (11, "test c::fails ... it begins"),
            (12, "FAILED"),
            (12, "test result: FAILED. 2 passed; 1 failed"),
        ];
        let times = lines.map(|(now, line)| stopwatch.read(line, Duration::from_secs(now)));
        let times: Vec<_> = times.into_iter().flatten().collect();
        let expected = [("a::quiet", 2), ("b::talks", 7), ("c::fails", 3)];
        let expected = expected.map(|(test, time)| (test.to_owned(), Duration::from_secs(time)));
        assert_eq!(times, expected);
    }

    fn program() -> Program {
        Program {
            target: "kubernetes",
            path: PathBuf::new(),
            tests: names("a::b: test\nj_storage::c: test\n\n2 tests, 0 benchmarks\n"),
        }
    }

    #[test]
    fn a_bed_gets_our_images_only_if_one_of_its_tests_runs_them() {
        let needs = |store, asked| need_images(&choose(&[program()], store, asked));
        assert!(needs(Store::Etcd, None));
        assert!(!needs(Store::Althing, None));
        assert!(needs(Store::Althing, Some(Store::Althing)));
    }

    #[test]
    fn every_test_runs_on_the_store_that_it_needs_or_on_the_one_that_is_asked_for() {
        let programs = [program()];
        let chosen = |store, asked| {
            let chosen = choose(&programs, store, asked);
            let tests = chosen.into_iter().flat_map(|program| program.tests);
            tests.collect::<Vec<_>>()
        };
        assert_eq!(chosen(Store::Etcd, None), ["a::b"]);
        assert_eq!(chosen(Store::Althing, None), ["j_storage::c"]);
        assert_eq!(chosen(Store::Althing, Some(Store::Althing)), ["a::b", "j_storage::c"]);
        assert!(chosen(Store::Etcd, Some(Store::Althing)).is_empty());
        assert_eq!(chosen(Store::Etcd, Some(Store::Etcd)), ["a::b"]);
    }

    #[test]
    fn each_scenario_of_the_members_exists() {
        for filter in OF_MEMBERS {
            let (module, test) = filter.split_once("::").unwrap();
            let file = paths::checkout().join(format!("e2e/tests/kubernetes/{module}.rs"));
            let source = std::fs::read_to_string(file).unwrap();
            assert!(source.contains(&format!("fn {test}")), "{filter}");
        }
    }

    #[test]
    fn a_module_that_shares_the_bed_on_althing_exists_and_runs_on_etcd_if_that_is_asked_for() {
        for module in BESIDE {
            let file = format!("e2e/tests/kubernetes/{}.rs", module.trim_end_matches(':'));
            assert!(paths::checkout().join(&file).exists(), "{file}");
            let programs = [Program {
                tests: vec![format!("{module}a")],
                ..program()
            }];
            let runs = |store, asked| !choose(&programs, store, asked).is_empty();
            assert!(runs(Store::Althing, None) && !runs(Store::Etcd, None), "{module}");
            assert!(runs(Store::Etcd, Some(Store::Etcd)), "{module}");
        }
    }
}
