//! The result of a workload: counts, the largest gap between writes, and the checker's verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use althing_lincheck::lin::{self, Options, Verdict, Violation};
use althing_lincheck::{Event, History, Op, Outcome, Seen};

use super::operation;

/// A finished workload.
#[derive(Debug)]
pub struct Summary {
    /// All requests and answers.
    pub history: History,
    /// Every key at the end, read after the last operation had returned; `None` if the keys were not read.
    pub last_seen: Option<BTreeMap<String, Seen>>,
    /// Options of the checker.
    pub judge: Options,
}

/// The longest time without an acknowledged write while clients kept writing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteGap {
    /// Time between the two acknowledgements.
    pub length: Duration,
    /// When it began, from the start of the run.
    pub begun: Duration,
}

impl Summary {
    /// Number of operations by outcome.
    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for event in &self.history.events {
            match &event.outcome {
                Outcome::Ok { reply } if reply.wrote() => counts.writes += 1,
                Outcome::Ok { .. } => counts.reads += 1,
                Outcome::Failed { .. } => counts.failed += 1,
                Outcome::Unknown { .. } => counts.unknown += 1,
            }
        }
        counts
    }

    /// The largest write gap; `None` if no write was acknowledged. The end of the run counts as an acknowledgement, so
    /// that a gap that never ended is included.
    pub fn largest_write_gap(&self) -> Option<WriteGap> {
        self.gap_among(|_| true)
    }

    /// The largest write gap of each key, by the key's number. So it also covers the keys of each shard, wherever the
    /// shards begin.
    pub fn write_gaps(&self) -> BTreeMap<u32, WriteGap> {
        let keys = self.history.events.iter().map(|event| event.op.key());
        let numbers: BTreeSet<u32> = keys.filter_map(operation::number_of).collect();
        let gap = |number| self.gap_among(|key| operation::number_of(key) == Some(number));
        numbers
            .into_iter()
            .filter_map(|number| Some((number, gap(number)?)))
            .collect()
    }

    /// The longest wait for a key: from a request until its response. After a failure the wait goes on until a later read, or write, of
    /// that key is answered. Unlike a write gap, it leaves out the time in which no client asked.
    pub fn longest_key_wait(&self) -> Option<WriteGap> {
        let mut events: Vec<&Event> = self.history.events.iter().collect();
        events.sort_by_key(|event| event.invoked_ns);
        let end = events.iter().map(|event| event.returned_ns).max()?;
        let mut next_responses = BTreeMap::new();
        let waits = events.iter().rev().map(|event| {
            let kind = (operation::number_of(event.op.key()), matches!(event.op, Op::Get { .. }));
            let next_response = next_responses.entry(kind).or_insert(end);
            if event.reply().is_some() {
                *next_response = event.returned_ns.min(*next_response);
            }
            WriteGap {
                length: Duration::from_nanos(event.returned_ns.max(*next_response) - event.invoked_ns),
                begun: Duration::from_nanos(event.invoked_ns),
            }
        });
        waits.max_by_key(|wait| wait.length)
    }

    fn gap_among(&self, counts: impl Fn(&str) -> bool) -> Option<WriteGap> {
        let wrote = self
            .history
            .events
            .iter()
            .filter(|event| event.reply().is_some_and(|reply| reply.wrote()) && counts(event.op.key()));
        let mut moments: Vec<u64> = wrote.map(|event| event.returned_ns).collect();
        if moments.is_empty() {
            return None;
        }
        moments.extend(self.history.events.iter().map(|event| event.returned_ns).max());
        moments.sort_unstable();
        let gap = moments
            .windows(2)
            .map(|pair| (pair[1] - pair[0], pair[0]))
            .max()
            .unwrap_or((0, moments[0]));
        Some(WriteGap {
            length: Duration::from_nanos(gap.0),
            begun: Duration::from_nanos(gap.1),
        })
    }

    /// Whether the history is linearizable.
    pub fn verdict(&self) -> Verdict {
        lin::check(&self.history, self.judge)
    }

    /// Acknowledged writes that are neither present at the end nor superseded. Empty if the keys were not read.
    pub fn lost_writes(&self) -> Vec<Violation> {
        let last_seen = self.last_seen.as_ref();
        last_seen.map_or_else(Vec::new, |last_seen| lin::lost_writes(&self.history, last_seen))
    }

    /// Fails a test unless the run succeeded. The panic's message says what is wrong.
    ///
    /// # Panics
    /// The history is not linearizable, an acknowledged write is lost, or none was acknowledged.
    pub fn assert_sound(&self) {
        let (verdict, lost) = (self.verdict(), self.lost_writes());
        assert!(verdict.passed(), "{verdict}");
        assert!(
            lost.is_empty(),
            "lost writes: {}",
            lost.iter().map(ToString::to_string).collect::<String>()
        );
        assert!(self.counts().writes > 0, "no write was acknowledged: {self}");
    }
}

/// Number of operations by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Acknowledged writes.
    pub writes: usize,
    /// Answered reads.
    pub reads: usize,
    /// Failed operations that certainly had no effect.
    pub failed: usize,
    /// Operations that may have been executed.
    pub unknown: usize,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts {
            writes,
            reads,
            failed,
            unknown,
        } = self.counts();
        write!(
            f,
            "{writes} writes, {reads} reads, {failed} refused, {unknown} unknown; "
        )?;
        match self.largest_write_gap() {
            Some(gap) => write!(f, "largest write gap {gap}"),
            None => write!(f, "no write was acknowledged"),
        }
    }
}

impl fmt::Display for WriteGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:.2} s at {:.1} s",
            self.length.as_secs_f64(),
            self.begun.as_secs_f64()
        )
    }
}

#[cfg(test)]
mod tests {
    use althing_lincheck::{ClientId, Reply};

    use super::*;

    fn put(invoked_ns: u64, returned_ns: u64, revision: Option<i64>) -> Event {
        let outcome = match revision {
            Some(revision) => Outcome::Ok {
                reply: Reply::Put { revision },
            },
            None => Outcome::Unknown {
                error: "timeout".to_owned(),
            },
        };
        let op = Op::Put {
            key: "k".to_owned(),
            value: format!("v{invoked_ns}"),
        };
        Event {
            client: ClientId(0),
            op,
            invoked_ns,
            returned_ns,
            outcome,
        }
    }

    fn summary(events: Vec<Event>) -> Summary {
        Summary {
            history: History { events },
            last_seen: Some(BTreeMap::new()),
            judge: Options::default(),
        }
    }

    #[test]
    fn a_wait_counts_slow_and_failed_requests_but_no_idle_time() {
        let wait = |events| summary(events).longest_key_wait().unwrap().length.as_nanos();
        assert_eq!(wait(vec![put(0, 2, Some(2)), put(90, 91, Some(3))]), 2);
        assert_eq!(wait(vec![put(0, 50, Some(3)), put(1, 2, Some(2))]), 50);
        assert_eq!(wait(vec![put(0, 1, None), put(5, 6, None), put(9, 10, Some(2))]), 10);
        assert_eq!(wait(vec![put(0, 1, None), put(70, 71, None)]), 71);
    }

    #[test]
    fn the_gap_lies_between_acknowledgements_whatever_their_order_in_the_history() {
        let summary = summary(vec![put(8, 9, Some(4)), put(0, 1, Some(2)), put(2, 3, Some(3))]);
        let gap = summary.largest_write_gap().unwrap();
        assert_eq!(
            (gap.length, gap.begun),
            (Duration::from_nanos(6), Duration::from_nanos(3))
        );
    }

    #[test]
    fn a_gap_that_never_ended_counts_up_to_the_end_of_the_run() {
        let summary = summary(vec![put(0, 1, Some(2)), put(2, 102, None)]);
        assert_eq!(summary.largest_write_gap().unwrap().length, Duration::from_nanos(101));
    }

    #[test]
    fn a_run_without_an_acknowledged_write_has_no_gap_and_is_not_sound() {
        let summary = summary(vec![put(0, 100, None)]);
        assert_eq!(summary.largest_write_gap(), None);
        assert!(std::panic::catch_unwind(|| summary.assert_sound()).is_err());
    }

    #[test]
    fn an_acknowledged_write_that_is_gone_at_the_end_is_not_sound() {
        let summary = summary(vec![put(0, 1, Some(2))]);
        assert!(std::panic::catch_unwind(|| summary.assert_sound()).is_err());
    }
}
