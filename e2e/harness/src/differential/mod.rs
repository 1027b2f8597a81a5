//! Runs random programs against etcd and against Althing, and compares the answers.
//!
//! [`draw`] makes a program from a seed, [`Pair`] runs it on both servers, and [`shrink`] makes one that shows a
//! difference small. [`explained`] has the differences that are no faults. Programs that were worth keeping lie in
//! `e2e/differential`, in the form of [`text`].
//!
//! A program's requests go out one after the other, so what differs is not a matter of time, but for two things: how
//! far a watch has come, for which [`Pair`] waits, and the expiry of leases, which a program awaits.

mod answer;
mod client;
pub mod draw;
pub mod explained;
mod numbers;
pub mod program;
pub mod shrink;
pub mod text;
mod watches;

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use tonic::Status;

use crate::error::{Error, Result};
use crate::single::Member;
use crate::system::System;
pub use answer::Answer;
use client::Client;
use explained::Explained;
use program::Step;
use text::Program;

/// Most shards of our keyspace in a comparison: more would have no keys.
pub const SHARDS_MAX: u32 = 8;
/// Where our keyspace may be split: between the keys of programs.
const SPLIT_KEYS: [&str; 7] = ["a", "a/b", "a0", "b", "c", "k", "z"];

/// The longest answer that is shown.
const SHOWN_MAX: usize = 2000;

/// Times that a program is repeated to see whether a difference was chance.
const REPEATS: usize = 3;
/// Time after which a program gets no smaller. Some seconds are enough, unless a server does not answer.
const REDUCE_LIMIT: Duration = Duration::from_secs(120);

/// An etcd and a member of Althing.
pub struct Pair {
    etcd: Client,
    althing: Client,
    /// Whether our keyspace has several shards.
    shards: bool,
    runtime: Runtime,
    members: [Member; 2],
}

/// How a program went.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Steps that were executed.
    pub steps: u64,
    /// Differences that are no faults.
    pub explained: Vec<&'static Explained>,
    /// The first difference that nothing explains. The program ended with it.
    pub difference: Option<Difference>,
}

/// Two answers to the same request.
#[derive(Debug)]
pub struct Difference {
    /// Index of the request.
    pub step: usize,
    /// etcd's answer.
    pub etcd: Answer,
    /// Ours.
    pub althing: Answer,
}

/// A program that shows a difference.
#[derive(Debug)]
pub struct Found {
    /// The program, as small as possible.
    pub program: Program,
    /// What it shows.
    pub difference: Difference,
    /// Whether it shows a difference each time. If not, it is as it was drawn.
    pub repeats: bool,
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Difference { step, etcd, althing } = &self.difference;
        if !self.repeats {
            writeln!(f, "# When it ran again, the answers were the same.")?;
        }
        write!(f, "{}", self.program)?;
        let last = self.program.0.get(*step).map(|step| Program(vec![step.clone()]));
        let last = last.map(|last| last.to_string()).unwrap_or_default();
        writeln!(f, "# At `{}`:", last.lines().next().unwrap_or_default())?;
        for (name, answer) in [("etcd", etcd), ("Althing", althing)] {
            let answer: String = format!("{answer:?}").chars().take(SHOWN_MAX).collect();
            writeln!(f, "# {name}: {answer}")?;
        }
        Ok(())
    }
}

/// What a search has found.
#[derive(Debug, Default)]
pub struct Report {
    /// Programs that were drawn.
    pub programs: u64,
    /// Steps that were executed, without those that make programs smaller.
    pub steps: u64,
    /// How often each explained difference was met.
    pub explained: BTreeMap<&'static str, u64>,
    /// Programs that show a difference.
    pub found: Vec<Found>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} operations in {} programs", self.steps, self.programs)?;
        for (name, times) in &self.explained {
            writeln!(f, "  {times} explained by: {name}")?;
        }
        for found in &self.found {
            writeln!(f, "\n{found}")?;
        }
        match self.found.len() {
            0 => write!(f, "no other difference"),
            1 => write!(f, "1 difference"),
            more => write!(f, "{more} differences"),
        }
    }
}

impl Pair {
    /// Connects to an etcd and to a member of Althing, whose keyspace gets that many shards, at most [`SHARDS_MAX`].
    /// Blocks, so asynchronous code must not call it.
    ///
    /// # Errors
    /// A server cannot be reached, or the keyspace does not get its shards.
    pub fn new(etcd: Member, althing: Member, shards: u32) -> Result<Self> {
        let keys = split_keys(shards);
        if !keys.is_empty() {
            althing.split(&keys)?;
        }
        let shards = !keys.is_empty();
        let runtime = Runtime::new().map_err(Error::io("start", "a runtime"))?;
        let connect = |member: &Member, gaps| {
            let connected = runtime.block_on(Client::connect(member.url(), gaps));
            connected.map_err(|error| member.blame(&Error::refused(error.to_string(), "run it again")))
        };
        Ok(Self {
            etcd: connect(&etcd, false)?,
            althing: connect(&althing, shards)?,
            shards,
            runtime,
            members: [etcd, althing],
        })
    }

    /// Runs a program on both servers, which first forget all keys and leases.
    ///
    /// # Errors
    /// A server does not forget them. The error quotes the program.
    pub fn run(&mut self, program: &[Step]) -> Result<Outcome> {
        let ran = self
            .runtime
            .block_on(compare(&mut self.etcd, &mut self.althing, self.shards, program));
        ran.map_err(|(system, status)| {
            let member = match system {
                System::Etcd => &self.members[0],
                System::Althing => &self.members[1],
            };
            let name = system.name();
            let program = Program(program.to_vec());
            let error = format!("{name} cannot begin anew: {status}; the next program would have been:\n{program}");
            member.blame(&Error::refused(error, "run it again"))
        })
    }

    /// Runs programs of a seed until that many operations were executed, or that many programs showed a difference.
    /// `say` hears of each.
    ///
    /// # Errors
    /// As of [`Self::run`].
    pub fn search(&mut self, seed: u64, operations: u64, differences: usize, say: &dyn Fn(&str)) -> Result<Report> {
        let mut report = Report::default();
        while report.steps < operations && report.found.len() < differences {
            // An expiry is no request, so no answer names its revision. With gaps between revisions it must be known.
            let program = draw::draw(seed, report.programs, !self.shards);
            let outcome = match self.run(&program) {
                Ok(outcome) => outcome,
                // What was found says more than a server that has failed since.
                Err(error) if !report.found.is_empty() => {
                    say(&error.to_string());
                    break;
                }
                Err(error) => return Err(error),
            };
            report.programs += 1;
            report.steps += outcome.steps;
            for explained in outcome.explained {
                *report.explained.entry(explained.name).or_default() += 1;
            }
            if let Some(difference) = outcome.difference {
                say(&format!(
                    "program {} shows a difference; making it smaller",
                    report.programs
                ));
                report.found.push(self.reduce(program, difference));
            }
        }
        Ok(report)
    }

    /// Makes a program that shows a difference small.
    fn reduce(&mut self, mut program: Vec<Step>, difference: Difference) -> Found {
        program.truncate(difference.step + 1);
        let begun = Instant::now();
        // Of the smallest program so far.
        let mut shown = None;
        let mut differs = |program: &[Step]| {
            if begun.elapsed() > REDUCE_LIMIT {
                return false;
            }
            // A server that has failed altogether shows no difference any more.
            let difference = self.run(program).ok().and_then(|outcome| outcome.difference);
            let differs = difference.is_some();
            shown = difference.or(shown.take());
            differs
        };
        let repeats = (0..REPEATS).any(|_| differs(&program));
        if repeats {
            program = shrink::shrink(program, &mut differs);
        }
        Found {
            program: Program(program),
            difference: shown.unwrap_or(difference),
            repeats,
        }
    }
}

/// Split keys for a number of shards, as evenly spread as possible.
fn split_keys(shards: u32) -> Vec<&'static str> {
    let shards = usize::try_from(shards.clamp(1, SHARDS_MAX)).unwrap_or(1);
    let places = SPLIT_KEYS.len() + 1;
    (1..shards).map(|at| SPLIT_KEYS[at * places / shards - 1]).collect()
}

async fn compare(
    etcd: &mut Client,
    althing: &mut Client,
    shards: bool,
    program: &[Step],
) -> std::result::Result<Outcome, (System, Status)> {
    let (one, other) = tokio::join!(etcd.reset(), althing.reset());
    one.map_err(|status| (System::Etcd, status))?;
    other.map_err(|status| (System::Althing, status))?;
    let mut outcome = Outcome::default();
    for (at, step) in with_looks(program) {
        if let Step::Watch(watch) = step
            && althing.numbers.is_future(watch.start_revision)
        {
            // Our revision of a write to come is not known.
            continue;
        }
        outcome.steps += 1;
        let (mut they, mut we) = tokio::join!(etcd.execute(step), althing.execute(step));
        if let (Some(theirs), Some(ours)) = (they.revision(), we.revision()) {
            althing.numbers.learn(etcd.numbers.in_program(theirs), ours);
        }
        etcd.numbers.translate(&mut they);
        althing.numbers.translate(&mut we);
        if they == we {
            continue;
        }
        let Some(explained) = explained::find(shards, step, &they, &we) else {
            outcome.difference = Some(Difference {
                step: at,
                etcd: they,
                althing: we,
            });
            return Ok(outcome);
        };
        outcome.explained.push(explained);
        if they.is_refused() != we.is_refused() {
            // From here on the keyspaces differ.
            return Ok(outcome);
        }
    }
    Ok(outcome)
}

/// The steps with their places, and looks at the watches at the end and before what ends them: a compaction and a
/// cancellation would cut off what a watch has not told yet.
fn with_looks(program: &[Step]) -> Vec<(usize, &Step)> {
    let mut steps = Vec::new();
    for (at, step) in program.iter().enumerate() {
        if matches!(step, Step::Compact(_) | Step::Cancel(_)) {
            steps.push((at, &Step::Events));
        }
        steps.push((at, step));
    }
    steps.push((program.len().saturating_sub(1), &Step::Events));
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_spread_over_the_keys_of_programs() {
        assert_eq!(split_keys(1), [""; 0]);
        assert_eq!(split_keys(2), ["b"]);
        assert_eq!(split_keys(4), ["a/b", "b", "k"]);
        assert_eq!(split_keys(SHARDS_MAX), SPLIT_KEYS);
        assert_eq!(split_keys(1000), SPLIT_KEYS);
    }

    #[test]
    fn watches_are_looked_at_before_they_can_end() {
        let program: Program = "watch key=\"a\"\ncompact revision=2\nleases".parse().unwrap();
        let steps = Program(
            with_looks(&program.0)
                .into_iter()
                .map(|(_, step)| step.clone())
                .collect(),
        );
        let expected = "watch key=\"a\"\nevents\ncompact revision=2\nleases\nevents\n";
        assert_eq!(steps.to_string(), expected);
    }
}
