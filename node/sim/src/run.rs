//! Runs one seed and judges it.

use crate::mutant::{Broken, Mutant};
use crate::profile::Profile;
use crate::testbed::decision::Record;
use crate::testbed::{Case, Counts};
use crate::world::World;
use crate::world::scenario::{Scenario, ShardSetup};
use crate::world::simulation::Simulation;
use althing_raft::mark::Mark;
use std::cell::RefCell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Once;

/// Where `cargo xtask playground` serves its page; e2e/xtask/src/playground.rs has the port too.
const PLAYGROUND: &str = "http://127.0.0.1:8380/";

/// What to run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Run {
    /// Determines everything that the profile leaves open.
    pub seed: u64,
    /// The load and the kinds of faults.
    pub profile: Profile,
    /// The rule that is broken on purpose, if any.
    pub mutant: Option<Mutant>,
    /// Simulated seconds of chaos; drawn from the seed if `None`.
    pub seconds: Option<u32>,
    /// Whether to print each event as a line.
    pub trace: bool,
}

impl Run {
    /// A run without a broken rule.
    #[must_use]
    pub fn of(profile: Profile, seed: u64) -> Self {
        Self {
            seed,
            profile,
            mutant: None,
            seconds: None,
            trace: false,
        }
    }

    /// A link by which the playground shows it.
    #[must_use]
    pub fn link(&self) -> String {
        let mutant = self.mutant.map(|mutant| format!("&mutant={mutant}"));
        let seconds = self.seconds.map(|seconds| format!("&seconds={seconds}"));
        format!(
            "{PLAYGROUND}#profile={}&seed={:#x}{}{}",
            self.profile,
            self.seed,
            mutant.unwrap_or_default(),
            seconds.unwrap_or_default()
        )
    }
}

impl fmt::Display for Run {
    /// The arguments that repeat it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--profile {} --seed {:#x}", self.profile, self.seed)?;
        if let Some(mutant) = self.mutant {
            write!(f, " --mutant {mutant}")?;
        }
        if let Some(seconds) = self.seconds {
            write!(f, " --seconds {seconds}")?;
        }
        Ok(())
    }
}

/// Result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// What was run.
    pub run: Run,
    /// Violated invariants, the first one first; empty if the run passed.
    pub violations: Vec<String>,
    /// What it exercised.
    pub counts: Counts,
    /// Rare branches that it took.
    pub marks: Vec<Mark>,
    /// Equal for equal runs.
    pub trace_hash: u64,
    /// Simulated nanoseconds.
    pub simulated_ns: u64,
    /// All decisions of the run.
    pub case: Option<Case>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = if self.violations.is_empty() { "passed" } else { "FAILED" };
        writeln!(
            f,
            "{} seed {:#018x} {verdict} after {} events, trace {:#018x}",
            self.run.profile, self.run.seed, self.counts.events, self.trace_hash
        )?;
        self.violations
            .iter()
            .try_for_each(|violation| writeln!(f, "  {violation}"))?;
        if !self.violations.is_empty() {
            writeln!(
                f,
                "  replay: cargo run --release -p althing-sim -- {} --trace",
                self.run
            )?;
            writeln!(f, "  watch:  cargo xtask playground, then {}", self.run.link())?;
        }
        Ok(())
    }
}

/// Runs a seed and checks everything: invariants, liveness, lost writes, linearizability. A failed assertion of
/// production code is a violation like any other.
#[must_use]
pub fn run(run: Run) -> Report {
    judge(run, Scenario::of(run), None)
}

/// Runs a case again, with the given rule broken or none.
#[must_use]
pub fn repeat(case: &Case, mutant: Option<Mutant>, trace: bool) -> Report {
    let run = Run {
        seed: case.seed,
        profile: case.shards.map(|setup| setup.profile).unwrap_or_default(),
        mutant,
        seconds: None,
        trace,
    };
    judge(run, Scenario::of_case(case), Some(case))
}

/// Runs to the end, with the decisions of a case or with those that the seed draws.
pub(crate) fn judge(run: Run, scenario: Scenario, case: Option<&Case>) -> Report {
    let shards = case.map_or_else(|| ShardSetup::of(run, &scenario), |case| case.shards);
    let conditions = scenario.conditions.without_dice();
    let record = Rc::new(RefCell::new(Record::default()));
    let broken = Broken::by(run.mutant);
    let _of_earlier_runs = Mark::take();
    let outcomes = caught(|| {
        let mut world = World::under(scenario, run);
        world.record = Rc::clone(&record);
        world.repeats = case.cloned().map(Rc::new);
        let simulation = Simulation::begin(world, run.seed);
        simulation.drive();
        simulation.finish()
    });
    drop(broken);
    let marks = Mark::take();
    let record = record.take();
    let case = Some(Case {
        note: String::new(),
        mutant: run.mutant.map(|mutant| mutant.to_string()),
        seed: run.seed,
        conditions,
        faults: record.faults,
        operations: record.operations,
        shards,
        choices: record.choices,
        requests: record.requests,
    });
    let outcomes = match outcomes {
        Ok(outcomes) => outcomes,
        Err(panic) => {
            return Report {
                run,
                violations: vec![format!("an assertion failed: {panic}")],
                counts: Counts::default(),
                marks,
                trace_hash: 0,
                simulated_ns: record.now,
                case,
            };
        }
    };
    Report {
        run,
        violations: outcomes.violations,
        counts: outcomes.counts,
        marks,
        trace_hash: outcomes.trace_hash,
        simulated_ns: outcomes.simulated_ns,
        case,
    }
}

thread_local! {
    /// Message and place of a panic in the run on this thread; `None` outside of runs.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs something and turns a panic into its message and place, without printing a backtrace.
pub(crate) fn caught<T>(act: impl FnOnce() -> T) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            let in_a_run = PANIC.with_borrow_mut(|text| {
                if let Some(text) = text {
                    let message = info.payload_as_str().unwrap_or("no message");
                    let place = info.location().map(ToString::to_string).unwrap_or_default();
                    *text = format!("{message} ({place})");
                }
                text.is_some()
            });
            if !in_a_run {
                usual(info);
            }
        }));
    });
    PANIC.set(Some(String::new()));
    let outcome = catch_unwind(AssertUnwindSafe(act));
    let text = PANIC.take().unwrap_or_default();
    outcome.map_err(|_| text)
}
