//! `cargo xtask e2e`: runs the tests that need a real Kubernetes, on new test beds.
//!
//! There are two beds: one keeps its state in etcd, and one in Althing. They run side by side if the machine has cores for both.

use std::os::unix::process::CommandExt;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;

use althing_harness::binaries::Binaries;
use althing_harness::command::run as run_program;
use althing_harness::process::ProcessId;
use althing_harness::progress::Step;
use althing_harness::testbed::{self, Lifetime, PodNetwork, Store, Testbed, TestbedName};
use althing_harness::{Error, Result, host, image};
use clap::Args;

use crate::cluster::Storage;
use crate::nextest::{self, TestSummaries};
use crate::test_build::{self, Packages};

/// The test programs that need a bed, in the order in which they run: first the tests of the bed itself.
const TARGETS: [&str; 2] = ["bed", "kubernetes"];

/// The module of the tests that need a bed with its state in Althing.
const NEEDS_ALTHING: &str = "j_storage::";

/// The test that needs a bed with its state in etcd.
const NEEDS_ETCD: &str = "etcd_itself_";

/// The module of the tests that get a bed of their own, with IPv6 only.
const NEEDS_IPV6: &str = "p_ipv6::";

/// Such tests run only with `--release`, or if a filter has this word.
const LONG: &str = "long_";

/// The module of the tests that crash the operator at failpoints, which a release does not have.
const NEEDS_FAILPOINTS: &str = "d_operator_killed::";

/// Records a cluster for `cargo xtask pictures`, which asks for it by this filter.
const RECORDER: &str = "n_pictures::";

/// Cores that a bed needs, so that the write gaps which its tests measure are the members' and not the machine's.
const BED_CORES: usize = 2;

/// The modules that share that bed, unless `--store` says otherwise. These need little processor time, and measure no write
/// gaps. A busy bed takes a core, so the other modules would lengthen the gaps that the first bed's tests measure.
const BESIDE: [&str; 4] = ["e_bad_input::", "i_surroundings::", "m_charts::", "m_lost_data::"];

/// The user's story, as a filterset: the quickstart's commands, the dashboards' queries, scaling of shards and members under writes
/// with a lost volume, and a restore.
pub(crate) const STORY: &str = "binary_id(althing-e2e::kubernetes) & (\
    test(=a_quickstart::the_commands_of_the_quickstart_page_work) \
    | test(=f_observability::every_panel_has_data_every_alert_is_sound_and_a_killed_member_fires_its_alert) \
    | test(=g_shards::one_shard_becomes_eight_and_three_under_load_while_members_join_and_one_is_lost) \
    | test(=m_lost_data::a_new_cluster_gets_the_keys_of_an_earlier_backup_and_a_damaged_backup_is_refused))";

#[derive(Args, Default)]
pub(crate) struct Options {
    /// Run only tests whose name contains one of these.
    filters: Vec<String>,
    /// Put the static release binaries into the images, as `cargo xtask dist` builds them, and run the long scenarios too.
    #[arg(long)]
    release: bool,
    /// Put althing, althing-node and althing-operator from this folder into the images, such as optimised ones.
    #[arg(long, conflicts_with = "release")]
    programs: Option<PathBuf>,
    #[command(flatten)]
    storage: Storage,
    /// Chooses the tests of a check, in place of `filters`.
    #[arg(skip)]
    filterset: Option<String>,
}

impl Options {
    pub(crate) fn of(filterset: String) -> Self {
        Self {
            filterset: Some(filterset),
            ..Self::default()
        }
    }

    pub(crate) fn on_one_bed(self) -> Self {
        Self {
            storage: Storage::etcd(),
            ..self
        }
    }

    pub(crate) fn with_release_build(self) -> Self {
        Self { release: true, ..self }
    }
}

/// A test program, and the tests in it that are to run.
struct Program {
    target: &'static str,
    tests: Vec<String>,
}

/// Builds everything, boots a bed for each kind of store, runs the tests that match a filter, and removes the beds.
///
/// # Errors
/// A test fails, or something before or after the tests.
pub(crate) fn run(options: &Options, summaries: &mut TestSummaries) -> Result<()> {
    options.storage.store()?;
    host::require_root()?;
    host::require_packages()?;
    let binaries = Binaries::build()?;
    test_build::build(Packages::Workspace)?;
    let has_time = options.release || options.filters.iter().any(|filter| filter.contains(LONG));
    let programs = select(&programs(options)?, |test| {
        has_time || !test.contains(&format!("::{LONG}"))
    });
    let test_images = || image::of_tests(&options.programs.clone().unwrap_or_else(test_build::directory));
    if !options.release {
        return run_beds(options, &binaries, &programs, test_images, summaries);
    }
    host::require_musl()?;
    let crashing = select(&programs, |test| test.starts_with(NEEDS_FAILPOINTS));
    let others = select(&programs, |test| !test.starts_with(NEEDS_FAILPOINTS));
    let outcome = run_beds(options, &binaries, &others, image::of_release, summaries);
    if crashing.is_empty() {
        return outcome;
    }
    outcome.and(run_beds(options, &binaries, &crashing, test_images, summaries))
}

fn run_beds(
    options: &Options,
    binaries: &Binaries,
    programs: &[Program],
    images: impl FnOnce() -> Result<Vec<image::Built>>,
    summaries: &mut TestSummaries,
) -> Result<()> {
    let asked = options.storage.store()?;
    let mut beds = vec![Store::Etcd, Store::Althing];
    beds.retain(|store| !choose(programs, *store, asked).is_empty());
    if beds.is_empty() {
        return Err(Error::refused(
            "there is no such test",
            "look for names in e2e/tests/kubernetes; those in j_storage.rs need Althing as the store",
        ));
    }
    let images = images()?;
    // The guard removes the beds even if this process is killed.
    start_guard()?;
    // Before the beds start, so that they do not both remove what a crashed run has left.
    testbed::reap()?;
    let run_bed = |store| {
        let (programs, mut summaries) = (choose(programs, store, asked), TestSummaries::default());
        let mut outcome = Ok(());
        for network in [PodNetwork::Ipv4, PodNetwork::Ipv6] {
            let programs = select(&programs, |test| {
                test.starts_with(NEEDS_IPV6) == (network == PodNetwork::Ipv6)
            });
            if !programs.is_empty() {
                outcome = outcome.and(run_on(
                    store,
                    network,
                    &options.storage,
                    binaries,
                    &images,
                    &programs,
                    &mut summaries,
                ));
            }
        }
        (outcome, summaries)
    };
    let cores = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        let mut all = Ok(());
        for together in beds.chunks((cores / BED_CORES).max(1)) {
            let running: Vec<_> = together.iter().map(|store| scope.spawn(|| run_bed(*store))).collect();
            for bed in running {
                let (outcome, of_bed) = bed.join().unwrap_or_else(|panic| resume_unwind(panic));
                summaries.append(of_bed);
                all = all.and(outcome);
            }
        }
        all
    })
}

/// The tests for a bed with this store, if `asked` is what the developer wants for all of them.
fn choose(programs: &[Program], store: Store, asked: Option<Store>) -> Vec<Program> {
    let runs = |test: &str| {
        let needs_althing = test.starts_with(NEEDS_ALTHING);
        let on_althing = needs_althing || BESIDE.iter().any(|module| test.starts_with(module));
        match (store, asked) {
            (Store::Etcd, None) => !on_althing,
            (Store::Etcd, Some(Store::Etcd)) => !needs_althing,
            (Store::Althing, None) => on_althing,
            (Store::Althing, Some(Store::Althing)) => !test.starts_with(NEEDS_ETCD),
            (Store::Etcd, Some(Store::Althing)) | (Store::Althing, Some(Store::Etcd)) => false,
        }
    };
    select(programs, runs)
}

fn select(programs: &[Program], runs: impl Fn(&str) -> bool) -> Vec<Program> {
    let chosen = programs.iter().map(|program| Program {
        target: program.target,
        tests: program.tests.iter().filter(|test| runs(test)).cloned().collect(),
    });
    chosen.filter(|program| !program.tests.is_empty()).collect()
}

fn run_on(
    store: Store,
    network: PodNetwork,
    storage: &Storage,
    binaries: &Binaries,
    images: &[image::Built],
    programs: &[Program],
    summaries: &mut TestSummaries,
) -> Result<()> {
    println!("\n=== Kubernetes on {store}, {network:?}");
    let name: TestbedName = format!("e2e-{store}-{}", std::process::id()).parse()?;
    let testbed = Testbed::up_in(&name, Lifetime::Ours, binaries, store, network)?;
    let imported = if need_images(programs) {
        import(&testbed, images)
    } else {
        Ok(())
    };
    let outcome = imported
        .and_then(|()| storage.split(&testbed))
        .and_then(|()| run_all(&testbed, programs, summaries));
    if outcome.is_err() {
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

/// nextest's filterset for one of [`TARGETS`].
fn filterset(target: &str) -> String {
    format!("binary_id(althing-e2e::{target})")
}

fn run_all(testbed: &Testbed, programs: &[Program], summaries: &mut TestSummaries) -> Result<()> {
    let in_bed = testbed.command(nextest::path()?)?;
    let mut nextest = nextest::with_test_build(in_bed, &["nextest", "run"], Packages::Workspace);
    nextest.args(["--offline", "--profile=kubernetes", "--run-ignored=only"]);
    for program in programs {
        nextest.args(["-E", &filterset(program.target)]);
    }
    nextest
        .args(["--", "--exact"])
        .args(programs.iter().flat_map(|program| &program.tests));
    summaries.run(nextest)
}

/// The programs of [`TARGETS`], with their tests that the options choose; all, if they choose none.
fn programs(options: &Options) -> Result<Vec<Program>> {
    let filters = options.filters.as_slice();
    let chosen = options.filterset.as_deref().unwrap_or("all()");
    let programs = TARGETS.into_iter().map(|target| {
        let mut list = nextest::command("list", Packages::Workspace)?;
        list.args([
            "--run-ignored=only",
            "--message-format=oneline",
            "-E",
            &format!("{} & {chosen}", filterset(target)),
        ]);
        let mut tests = names(&run_program(list.args(filters))?);
        tests.retain(|test| !test.starts_with(RECORDER) || filters == [RECORDER]);
        Ok(Program { target, tests })
    });
    programs.collect()
}

/// The tests that nextest lists, one per line after the name of their binary.
fn names(listed: &str) -> Vec<String> {
    let lines = listed.lines().filter_map(|line| line.split_whitespace().nth(1));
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
                "raftclusters,shardlayouts,raftbackups,raftrestores,raftrecoveries,keyspacemigrations,jobs,pods,pvc,pv,services,leases",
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
                "raftclusters,shardlayouts,raftbackups,raftrestores,raftrecoveries,keyspacemigrations",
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
    use althing_harness::paths;

    use super::*;

    fn program() -> Program {
        Program {
            target: "kubernetes",
            tests: names("e2e::kubernetes a::b\ne2e::kubernetes j_storage::c\n"),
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
    fn each_scenario_of_the_story_exists() {
        let names: Vec<&str> = STORY.split("test(=").skip(1).collect();
        assert_eq!(names.len(), 4);
        for filter in names.into_iter().map(|name| name.split_once(')').unwrap().0) {
            let (module, test) = filter.split_once("::").unwrap();
            let file = paths::checkout().join(format!("e2e/tests/kubernetes/{module}.rs"));
            let source = std::fs::read_to_string(file).unwrap();
            assert!(source.contains(&format!("fn {test}(")), "{filter}");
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
