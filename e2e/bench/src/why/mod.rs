//! Gets real members into trouble whose cause is known, and asks `althing why` for it: how often is the right cause among
//! the first ones, and how many findings are there without trouble?
//!
//! Each question is that of `althing why --since 1m`: the last minute against the quarter of an hour before it. A cluster has
//! quiet time first, and then a round of runs, one after another, while clients keep up the usual load. So the time before has
//! the trouble of earlier runs. Some clusters run side by side.
//!
//! Faults are those of [`althing_harness::chaos`]. [`plan`] and [`report`] are pure; `members`, `requests` and this module use the
//! machine.

mod members;
pub mod plan;
pub mod report;
mod requests;

use std::fs;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use althing_harness::chaos::cluster::Cluster;
use althing_harness::chaos::fault::Planned;
use althing_harness::chaos::layouts::Layouts;
use althing_harness::chaos::nemesis::Nemesis;
use althing_harness::chaos::plan::{Abilities, FaultPlan, Layout};
use althing_harness::command::wait_until;
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;
use althing_harness::workload::{Attach, Plan, Workload};
use althing_insight::{Finding, Windows, explain};

use super::cluster::MEMBERS;
use super::{Folder, filesystem, place};
use members::Members;
use plan::{Kind, Run, Trouble};
use report::{Line, Quiet, Report, Setting};

/// Size of a volume, if each member has one of its own: so large that what clients write in a round is a small part of it.
const VOLUME_BYTES: u64 = 512 << 20;
/// Clusters that run side by side: those of 33 runs. With more, they would disturb each other on two cores.
const CLUSTERS_MAX: usize = 3;
/// Time between two requests of a client of the usual load. All together send 20 requests a second.
const PERIOD: Duration = Duration::from_secs(1);
/// What `why` looks at: the shortest time that the command takes.
const WINDOW: Duration = Duration::from_secs(60);
/// Shards of the keyspace, so that one of them can be hot.
const SHARDS: u32 = 4;
/// Writes of the usual load before the keyspace is cut, which is done where keys are. The limit is long because the machine
/// may be busy with builds.
const FIRST_WRITES: usize = 40;
const FIRST_WRITES_LIMIT: Duration = Duration::from_secs(60);
/// Time for the question, while the fault still lasts.
const QUESTION: Duration = Duration::from_secs(2);

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Number of runs.
    pub runs: usize,
    /// Their kinds of trouble.
    pub kinds: Vec<Kind>,
    /// The seed of their details and order.
    pub seed: u64,
    /// How long everything lasts.
    pub times: Times,
    /// What this machine can do. Kinds of trouble that need more are left out.
    pub abilities: Abilities,
    /// Path of our members' program.
    pub node: PathBuf,
    /// Folder that gets what the members said to each question, as the tests of `althing-insight` read it.
    pub recordings: Option<PathBuf>,
}

/// How long everything lasts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Times {
    /// From the start of a cluster to the first time that `why` looks at.
    pub settling: Duration,
    /// Quiet time in which findings are counted, of all clusters together.
    pub checked: Duration,
    /// Quiet time before each run.
    pub calm: Duration,
    /// From the beginning of the trouble to the question.
    pub trouble: Duration,
}

impl Times {
    /// The shortest times that say something. Changes of values need three samples, and the time before needs sixteen. The
    /// window of a run begins ten seconds after the trouble before has ended.
    pub const SHORT: Self = Self {
        settling: Duration::from_secs(100),
        checked: Duration::ZERO,
        calm: Duration::from_secs(52),
        trouble: Duration::from_secs(16),
    };
}

/// Runs all of them.
///
/// # Errors
/// The members do not start, or the machine can do none of the faults.
pub fn why(options: &Options) -> Result<Report> {
    let mut rounds = plan::draw(options.seed, options.runs, &options.kinds, options.abilities);
    if rounds.is_empty() && options.runs > 0 {
        return Err(Error::refused(
            "this machine can do none of these faults",
            "run it as root and with a C compiler, or choose others",
        ));
    }
    rounds.resize(rounds.len().max(1), Vec::new());
    let folder = Folder::create()?;
    let filesystem = if options.abilities.volumes {
        "tmpfs".to_owned()
    } else {
        filesystem(&folder.0)?
    };
    let quiet_questions = options.times.checked.as_secs() / WINDOW.as_secs();
    let rounds: Vec<Round<'_>> = (1..)
        .zip(&rounds)
        .map(|(number, runs)| Round {
            number,
            runs,
            quiet_questions: quiet_questions.div_ceil(rounds.len() as u64),
        })
        .collect();
    let step = Step::begin(format!(
        "{} clusters of {MEMBERS} members on {filesystem}",
        rounds.len()
    ));
    let (mut runs, mut quiet) = (Vec::new(), Quiet::default());
    for beside in rounds.chunks(CLUSTERS_MAX) {
        let outcomes: Vec<Result<Outcome>> = thread::scope(|scope| {
            let threads: Vec<_> = beside
                .iter()
                .map(|round| scope.spawn(|| round.run(options, &folder.0, &step)))
                .collect();
            let joined = threads.into_iter().map(thread::ScopedJoinHandle::join);
            joined
                .map(|outcome| outcome.unwrap_or_else(|panic| resume_unwind(panic)))
                .collect()
        });
        for outcome in outcomes {
            let outcome = outcome?;
            runs.extend(outcome.lines);
            for findings in outcome.quiet {
                quiet.add(WINDOW.as_secs_f64(), &findings);
            }
        }
    }
    step.done();
    let setting = Setting {
        place: place(filesystem),
        seed: options.seed,
        window_seconds: WINDOW.as_secs_f64(),
        trouble_seconds: options.times.trouble.as_secs_f64(),
        left_out: options
            .kinds
            .iter()
            .filter(|kind| !kind.is_possible(options.abilities))
            .map(|kind| kind.name())
            .collect(),
    };
    Ok(Report::new(setting, runs, quiet))
}

/// What is done to one cluster.
struct Round<'a> {
    number: usize,
    quiet_questions: u64,
    runs: &'a [Run],
}

/// What `why` has said of one cluster.
struct Outcome {
    /// The findings of each question in quiet time.
    quiet: Vec<Vec<Finding>>,
    lines: Vec<Line>,
}

impl Round<'_> {
    fn run(&self, options: &Options, folder: &Path, step: &Step) -> Result<Outcome> {
        let folder = folder.join(self.number.to_string());
        fs::create_dir_all(&folder).map_err(Error::io("create", &folder))?;
        let mut cluster = Cluster::start_on(VOLUME_BYTES, &options.node, &[], MEMBERS, &folder, options.abilities)?;
        let urls: Vec<String> = cluster.members.iter().map(|member| member.client_url()).collect();
        let workload = Workload::start(Plan {
            attach: Attach::Stay,
            period: PERIOD,
            ..Plan::spread(urls)
        })?;
        let members = Members::of(&cluster);
        if options.kinds.contains(&Kind::HotKey) {
            cut(&cluster, &workload)?;
        }
        if options.kinds.contains(&Kind::ListStorm) {
            // The scheduler still spreads the leaders of the new shards, and a put may fail meanwhile.
            let fill = || members.fill().map_err(|error| error.to_string());
            wait_until("the keys for lists are written", FIRST_WRITES_LIMIT, fill)?;
        }
        let say_nothing = |_: &str| {};
        let mut bench = Bench {
            nemesis: Nemesis::new(&mut cluster, &workload, &say_nothing),
            workload: &workload,
            members: &members,
            options,
        };
        let number = self.number;
        bench.pass(options.times.settling)?;
        let (mut quiet, mut lines) = (Vec::new(), Vec::new());
        for minute in 1..=self.quiet_questions {
            step.progress(format!(
                "cluster {number}, quiet minute {minute} of {}",
                self.quiet_questions
            ));
            bench.pass(WINDOW)?;
            quiet.push(ask(&members, options, &format!("{number}-quiet-{minute}"))?);
        }
        for (place, run) in (1..).zip(self.runs) {
            step.progress(format!(
                "cluster {number}, run {place} of {}: {}",
                self.runs.len(),
                run.trouble
            ));
            bench.pass(options.times.calm)?;
            lines.push(bench.run(run, &format!("{number}-{}", run.kind.name()))?);
        }
        drop(bench);
        workload.stop_without_last_look()?;
        Ok(Outcome { quiet, lines })
    }
}

/// What `althing why --since 1m` finds now. Its recording gets this name.
fn ask(members: &Members, options: &Options, name: &str) -> Result<Vec<Finding>> {
    let windows = Windows::new(WINDOW, Duration::ZERO, None).expect("invariant: the command takes a minute");
    let witnesses = members.witnesses(&windows)?;
    if let Some(folder) = &options.recordings {
        fs::create_dir_all(folder).map_err(Error::io("create", folder))?;
        let json = serde_json::to_vec(&(windows, &witnesses)).expect("invariant: a history is plain data");
        let path = folder.join(format!("{name}.json"));
        fs::write(&path, json).map_err(Error::io("write", &path))?;
    }
    Ok(explain(&windows, &witnesses).findings)
}

/// Cuts the keyspace into shards, and waits until it has them.
fn cut(cluster: &Cluster, workload: &Workload) -> Result<()> {
    let layout = Layout {
        at: Duration::ZERO,
        shards: SHARDS,
        replicas: None,
    };
    let layouts = Layouts::start(&cluster.admin_urls(), vec![layout], workload.begun())?;
    let written = workload.wait_for_writes(FIRST_WRITES, FIRST_WRITES_LIMIT);
    let (laid, reached) = layouts.finish();
    written?;
    let refused =
        |what: String| Error::refused(format!("the keyspace has not {SHARDS} shards: {what}"), "run it again");
    reached.map_err(refused)?;
    // None if the thread that asks for them has not had its turn.
    if laid.iter().any(|laid| laid.reached.is_some()) {
        Ok(())
    } else {
        Err(refused("nothing has asked for them".to_owned()))
    }
}

/// A running cluster, and what is done to it.
struct Bench<'a> {
    nemesis: Nemesis<'a>,
    workload: &'a Workload,
    members: &'a Members,
    options: &'a Options,
}

impl Bench<'_> {
    /// Leaves the members alone with the usual load.
    fn pass(&mut self, length: Duration) -> Result<()> {
        let end = self.workload.elapsed() + length;
        self.nemesis.run(&plan_of(Vec::new(), end)).map(drop)
    }

    fn run(&mut self, run: &Run, name: &str) -> Result<Line> {
        let (members, options) = (self.members, self.options);
        let at = self.workload.elapsed();
        let answered = at + options.times.trouble + QUESTION;
        let (faults, requests) = match &run.trouble {
            Trouble::Fault { fault, lasts } => {
                let until = lasts.map_or(answered, |lasts| at + lasts);
                let fault = fault.clone();
                (vec![Planned { at, until, fault }], None)
            }
            Trouble::Requests { request, per_second } => (Vec::new(), Some((*request, *per_second))),
        };
        let plan = plan_of(faults, answered);
        let nemesis = &mut self.nemesis;
        // Members are started by this thread, because they end with the thread that has started them.
        let (struck, findings) = thread::scope(|scope| {
            let asked = scope.spawn(|| {
                members.burden(requests, options.times.trouble)?;
                ask(members, options, name)
            });
            let struck = nemesis.run(&plan);
            (struck, asked.join().unwrap_or_else(|panic| resume_unwind(panic)))
        });
        let struck = struck?;
        let hit = struck.iter().flat_map(|struck| &struck.members);
        let hit = hit.map(|member| members.name(member.0).to_owned()).collect();
        Ok(Line::new(run, hit, &findings?))
    }
}

fn plan_of(faults: Vec<Planned>, end: Duration) -> FaultPlan {
    FaultPlan {
        faults,
        layouts: Vec::new(),
        end,
    }
}
