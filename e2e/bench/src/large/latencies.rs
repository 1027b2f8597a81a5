//! The latencies of puts around a compaction, with the steal beside them. Pure.
//!
//! The host of a virtual machine can give the processors to other machines, which Linux counts as steal. A compaction of
//! 20 million keys takes an hour, and a few minutes with much steal decide its p99. So each figure comes twice: for all
//! puts, and for those in intervals with little steal.
//!
//! Only the first figure decides the goal. The second can be too good: steal accrues only while the machine has work, so
//! the compaction's busiest intervals are the likeliest to be left out.

use std::time::Duration;

use serde::Serialize;

use super::super::load::Put;
use super::super::load::latency::Latency;
use super::super::usage::Ticks;

/// Time between two readings of steal. Linux counts in hundredths of a second, so a percent is five ticks for each core.
pub(super) const INTERVAL: Duration = Duration::from_secs(5);
/// Less steal is little. A pause of all cores for over 50 ms is more than this.
pub(super) const LITTLE_STEAL_PERCENT: f64 = 1.0;

/// The machine's processor time at a time of the run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Reading {
    pub(super) at: Duration,
    pub(super) ticks: Ticks,
}

/// Something for each part of a run.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize)]
pub struct Phases<T> {
    /// Before the compaction.
    pub before: T,
    /// During it.
    pub meanwhile: T,
    /// After it, for at least as long as before it.
    pub after: T,
}

impl<T> Phases<T> {
    fn map<U>(self, figure: impl Fn(T) -> U) -> Phases<U> {
        Phases {
            before: figure(self.before),
            meanwhile: figure(self.meanwhile),
            after: figure(self.after),
        }
    }

    pub(super) fn in_order(self) -> [T; 3] {
        [self.before, self.meanwhile, self.after]
    }
}

impl Phases<Latency> {
    /// p99 during the compaction, divided by the lower one of those before and after it. So a bad time of the machine in one of
    /// them does not make the compaction look harmless.
    pub(super) fn slower(&self) -> f64 {
        self.meanwhile.p99_ms / self.before.p99_ms.min(self.after.p99_ms)
    }
}

/// One minute of a phase, counted from its first put.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Minute {
    /// p99 of its puts in milliseconds.
    pub p99_ms: f64,
    /// Steal in percent of all processor time.
    pub steal_percent: f64,
}

/// What a compaction did to puts.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Latencies {
    /// All puts.
    pub all: Phases<Latency>,
    /// The puts that began in intervals of 5 s with under 1 % of steal. These are all puts on a physical machine, and also if
    /// the host does not report steal.
    pub with_little_steal: Phases<Latency>,
    /// The minutes that had puts, in their order.
    pub minutes: Phases<Vec<Minute>>,
}

impl Latencies {
    /// The compaction lasted from `begun` to `ended`. The readings are in their order, from before the first put until
    /// after the last one.
    pub(super) fn of(mut puts: Vec<Put>, readings: &[Reading], begun: Duration, ended: Duration) -> Self {
        puts.sort_by_key(|put| put.at);
        let [begun, ended] = [begun, ended].map(|time| puts.partition_point(|put| put.at < time));
        let phases = Phases {
            before: &puts[..begun],
            meanwhile: &puts[begun..ended],
            after: &puts[ended..],
        };
        let has_little_steal = |put: &&Put| steal(readings, put, put) < LITTLE_STEAL_PERCENT;
        Self {
            all: phases.map(Latency::of_puts),
            with_little_steal: phases.map(|puts| Latency::of_puts(puts.iter().filter(has_little_steal))),
            minutes: phases.map(|puts| minutes(puts, readings)),
        }
    }
}

fn minutes(puts: &[Put], readings: &[Reading]) -> Vec<Minute> {
    let minute = |put: &Put| (put.at - puts[0].at).as_secs() / 60;
    let minutes = puts.chunk_by(|one, next| minute(one) == minute(next));
    let figures = |puts: &[Put]| Minute {
        p99_ms: Latency::of_puts(puts).p99_ms,
        steal_percent: steal(readings, &puts[0], &puts[puts.len() - 1]),
    };
    minutes.map(figures).collect()
}

/// Percent of steal from the interval in which the first put began to that in which the last one began.
fn steal(readings: &[Reading], first: &Put, last: &Put) -> f64 {
    let next = |put: &Put| {
        let next = readings.partition_point(|reading| reading.at <= put.at);
        assert!(
            (1..readings.len()).contains(&next),
            "invariant: a put begins between two readings"
        );
        next
    };
    let (from, to) = (readings[next(first) - 1], readings[next(last)]);
    to.ticks.steal_percent_since(from.ticks)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A run with a put in each second and a reading in every fifth one. Each interval is given by the milliseconds of its
    /// puts, and its ticks of steal out of a thousand. The compaction lasts from one second to another.
    fn run(intervals: &[(u64, u64)], begun: u64, ended: u64) -> Latencies {
        let second = Duration::from_secs;
        let mut ticks = Ticks::default();
        let mut readings = vec![Reading { at: second(0), ticks }];
        let mut puts = Vec::new();
        for (from, &(ms, steal)) in (0..).step_by(5).zip(intervals) {
            let took = Duration::from_millis(ms);
            puts.extend((from..from + 5).map(|at| Put { at: second(at), took }));
            ticks.all += 1_000;
            ticks.steal += steal;
            let at = second(from + 5);
            readings.push(Reading { at, ticks });
        }
        // Puts come in the order of their answers.
        puts.reverse();
        Latencies::of(puts, &readings, second(begun), second(ended))
    }

    #[test]
    fn steal_takes_an_interval_out_of_each_phase_alike() {
        let puts = run(&[(2, 0), (90, 10), (3, 9), (80, 300), (1, 0), (70, 26)], 10, 20);
        let p99 = |phases: Phases<Latency>| phases.in_order().map(|puts| puts.p99_ms.round());
        assert_eq!(p99(puts.all).to_vec(), [90.0, 80.0, 70.0]);
        assert_eq!(p99(puts.with_little_steal).to_vec(), [2.0, 3.0, 1.0]);
        assert_eq!(
            (puts.all.meanwhile.count, puts.with_little_steal.meanwhile.count),
            (10, 5)
        );
    }

    #[test]
    fn slow_puts_without_steal_count_against_the_member() {
        let puts = run(&[(250, 0), (250, 0), (1_000, 0), (250, 0)], 5, 15);
        assert_eq!(puts.with_little_steal, puts.all);
        assert_eq!(puts.with_little_steal.slower(), 4.0);
    }

    #[test]
    fn a_slow_phase_without_a_compaction_does_not_lower_the_ratio() {
        for [before, after] in [[9_000, 250], [250, 9_000]] {
            let puts = run(&[(before, 0), (750, 0), (after, 0)], 5, 10);
            assert_eq!(puts.all.slower(), 3.0, "{before} {after}");
        }
    }

    #[test]
    fn a_compaction_without_puts_has_no_minutes() {
        let puts = run(&[(2, 0), (3, 0)], 5, 5);
        assert_eq!(puts.minutes.in_order().map(|minutes| minutes.len()), [1, 0, 1]);
    }

    #[test]
    fn minutes_count_from_the_beginning_of_the_compaction() {
        let intervals = [vec![(9_000, 900)], vec![(250, 0); 12], vec![(500, 100), (9_000, 900)]].concat();
        let minute = |p99_ms, steal_percent| Minute { p99_ms, steal_percent };
        assert_eq!(
            run(&intervals, 5, 70).minutes.meanwhile,
            [minute(250.0, 0.0), minute(500.0, 10.0)]
        );
    }
}
