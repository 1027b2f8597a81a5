//! Runs that a person follows on a stage: event by event, back to an earlier one, and with faults of their own. The page
//! in `playground/` shows them.
//!
//! Contract: a script determines everything: what is simulated, the seed, and what the person did after which event. So
//! going back means to repeat the run up to an earlier event. Without a scene and without acts it is the run that
//! [`crate::run()`] makes of the same seed, with the same trace hash.
//!
//! All that goes in and out is JSON, because the caller is a page.

pub(crate) mod picture;
mod script;

pub(crate) use script::{Act, Cast, Scene};

use crate::mutant::{Broken, Mutant, UnknownMutant};
use crate::profile::UnknownProfile;
use crate::run::Run;
use crate::world::stage::StagedWorld;
use picture::Cluster;
use script::Script;
use serde::Serialize;
use std::collections::VecDeque;

/// Steps that can be taken back one by one; a person takes fewer.
const STEPS_MAX: usize = 10_000;
/// Events in which nothing happens that the trace tells of, before a step ends all the same: if no member runs, nothing
/// ever will.
const SILENT_EVENTS_MAX: u32 = 1_000;
/// Events whose lines are kept when a person asks for them.
const EVENTS_TOLD: u64 = 1_000;

/// Why a stage refuses something.
#[derive(Debug, thiserror::Error)]
pub enum StageError {
    /// The text is no script, or no act.
    #[error("this is not understood: {0}; copy the link again")]
    Json(#[from] serde_json::Error),
    /// The text is no seed.
    #[error("{0:?} is no seed; a seed is a number, hexadecimal with 0x")]
    Seed(String),
    /// No profile has this name.
    #[error(transparent)]
    Profile(#[from] UnknownProfile),
    /// No mutant has this name.
    #[error(transparent)]
    Mutant(#[from] UnknownMutant),
    /// It is not possible here.
    #[error("{0}")]
    Refused(String),
}

/// How far a world is.
pub(crate) struct Progress {
    pub(crate) now: u64,
    /// Number of things that the trace has told of.
    pub(crate) notes: u64,
    pub(crate) trace_hash: u64,
}

/// What the page shows.
#[derive(Serialize)]
struct State {
    now_ns: u64,
    /// Events so far.
    event: u64,
    /// As the simulator prints it.
    trace_hash: String,
    is_over: bool,
    cluster: Cluster,
}

/// A run that a person follows.
pub struct Stage {
    script: Script,
    run: Run,
    world: StagedWorld,
    /// Events so far.
    event: u64,
    /// How many acts of the script are done. The others lie ahead, after the person has gone back.
    acted: usize,
    /// The events before which a step can end, up to the present one.
    steps: VecDeque<u64>,
    is_over: bool,
    verdict: Option<Vec<String>>,
    /// Mends the rule at the end, after the world.
    _broken: Broken,
}

impl Stage {
    /// Begins a run. One thread can have one stage at a time, because a rule is broken for the whole thread.
    ///
    /// # Errors
    /// If the text is no script.
    pub fn open(script: &str) -> Result<Self, StageError> {
        let script: Script = serde_json::from_str(script)?;
        let run = script.run()?;
        let broken = Broken::by(run.mutant);
        Ok(Self {
            world: begin(&script, run),
            script,
            run,
            event: 0,
            acted: 0,
            steps: VecDeque::new(),
            is_over: false,
            verdict: None,
            _broken: broken,
        })
    }

    /// The script up to now. It leads here again, after as many events.
    #[must_use]
    pub fn script(&self) -> String {
        let mut script = self.script.clone();
        script.acts.truncate(self.acted);
        json(&script)
    }

    /// What there is to see.
    #[must_use]
    pub fn state(&self) -> String {
        let Progress { now, trace_hash, .. } = self.world.progress();
        json(&State {
            now_ns: now,
            event: self.event,
            trace_hash: format!("{trace_hash:#018x}"),
            is_over: self.is_over,
            cluster: self.world.cluster(),
        })
    }

    /// The last entries of a member's log, with their contents.
    #[must_use]
    pub fn entries(&self, member: usize, group: u64) -> String {
        json(&self.world.entries(member, group))
    }

    /// Goes on to this time, but over so many events at most. Returns whether there are more before that time.
    pub fn advance(&mut self, until_ns: u64, events_max: u32) -> bool {
        for _ in 0..events_max {
            if self.world.next_at().is_some_and(|at| at > until_ns) || !self.take() {
                return false;
            }
        }
        true
    }

    /// Goes on until something happens that the trace tells of.
    pub fn step(&mut self) {
        let notes = self.world.progress().notes;
        for _ in 0..SILENT_EVENTS_MAX {
            if !self.take() || self.world.progress().notes > notes {
                return;
            }
        }
    }

    /// Takes the last step back.
    pub fn back(&mut self) {
        let event = self.steps.back().copied();
        self.seek(event.unwrap_or_default());
    }

    /// Goes to the moment after so many events, back or forward.
    pub fn seek(&mut self, event: u64) {
        if event < self.event {
            self.restart();
        }
        self.go_on_to(event);
    }

    /// Goes back to a time.
    pub fn rewind(&mut self, until_ns: u64) {
        self.restart();
        self.advance(until_ns, u32::MAX);
    }

    /// Does something to the cluster. What the person did later, before they went back, is forgotten.
    ///
    /// # Errors
    /// If the text is no act, or if it is not possible here.
    pub fn act(&mut self, act: &str) -> Result<(), StageError> {
        let act: Act = serde_json::from_str(act)?;
        perform(&mut self.world, &act).map_err(StageError::Refused)?;
        self.script.acts.truncate(self.acted);
        self.script.acts.push((self.event, act));
        self.acted += 1;
        Ok(())
    }

    /// What is wrong with the run, the first violation first. Nothing as long as it goes on.
    pub fn violations(&mut self) -> String {
        if !self.is_over {
            return json(&Vec::<String>::new());
        }
        let world = &mut self.world;
        let verdict: &Vec<String> = self.verdict.get_or_insert_with(|| world.judge());
        json(verdict)
    }

    /// The last lines of the trace, as the simulator prints them. Repeats the run for that.
    pub fn lines(&mut self) -> String {
        let (event, is_over, verdict) = (self.event, self.is_over, self.verdict.take());
        self.restart();
        self.go_on_to(event.saturating_sub(EVENTS_TOLD));
        self.world.keep_lines();
        self.go_on_to(event);
        if is_over {
            // What follows the last event belongs to the run too.
            self.take();
        }
        self.verdict = verdict;
        json(&self.world.lines())
    }

    fn restart(&mut self) {
        self.world = begin(&self.script, self.run);
        (self.event, self.acted) = (0, 0);
        self.steps.clear();
        (self.is_over, self.verdict) = (false, None);
    }

    fn go_on_to(&mut self, event: u64) {
        while self.event < event && self.take() {}
    }

    /// Takes the next event, after what the person did at this point.
    fn take(&mut self) -> bool {
        while let Some((at, act)) = self.script.acts.get(self.acted)
            && *at <= self.event
        {
            self.acted += 1;
            // It was possible when the person did it, and the run is the same. What a changed link adds may be refused.
            let _ = perform(&mut self.world, act);
        }
        let notes = self.world.progress().notes;
        if !self.world.take_next() {
            self.is_over = true;
            return false;
        }
        if self.world.progress().notes > notes {
            if self.steps.len() == STEPS_MAX {
                self.steps.pop_front();
            }
            self.steps.push_back(self.event);
        }
        self.event += 1;
        true
    }
}

/// The rules that can be broken on purpose, each with the profile in which the simulator notices it.
#[must_use]
pub fn mutants() -> String {
    let all = Mutant::all().map(|mutant| (mutant.to_string(), mutant.profile().to_string()));
    json(&all.collect::<Vec<_>>())
}

fn begin(script: &Script, run: Run) -> StagedWorld {
    match script.scene {
        Some(scene) => StagedWorld::scene(scene, script.cast(), run),
        None => StagedWorld::drawn(run),
    }
}

fn perform(world: &mut StagedWorld, act: &Act) -> Result<(), String> {
    act.check(&world.cluster().members)?;
    world.act(act)
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("invariant: it is plain data")
}
