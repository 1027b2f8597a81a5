//! Whether this member is short of CPU, judged by the busiest thread with an event loop.

use crate::clock::Clock;
use crate::config::RAFT_THREADS_MAX;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// No multiple of a usual period of CPU quotas: the thread would always wake when it has a fresh quota.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(110);
/// A timer that is so late has waited for a CPU.
const LATE_MIN: Duration = Duration::from_millis(4);
/// A loaded sample adds this to the score, and any other takes one away.
const LOADED_POINTS: u8 = 2;
const BUSY_SCORE: u8 = 4;
const SCORE_MAX: u8 = 10;
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);
const AVERAGED_SAMPLES: u32 = 4;

/// Begins with the nanoseconds that this thread has run, and has waited for a CPU or its quota. Not every kernel has it.
const SCHEDSTAT: &str = "/proc/thread-self/schedstat";

/// How long a thread has wanted a CPU.
fn cpu_demand(schedstat: &File) -> Option<Duration> {
    let mut line = [0; 64];
    let length = schedstat.read_at(&mut line, 0).ok()?;
    let fields = str::from_utf8(&line[..length]).ok()?.split(' ').take(2);
    let nanos = fields.map(|field| field.parse::<u64>().ok()).sum::<Option<u64>>()?;
    (nanos > 0).then(|| Duration::from_nanos(nanos))
}

fn next_score(score: u8, elapsed: Duration, worked: Duration) -> u8 {
    if worked >= elapsed / 2 || elapsed >= SAMPLE_INTERVAL + LATE_MIN {
        // Batches lower the load, which must not end them at once.
        if score + LOADED_POINTS >= BUSY_SCORE {
            SCORE_MAX
        } else {
            score + LOADED_POINTS
        }
    } else {
        score.saturating_sub(1)
    }
}

/// A moving average of how late the timer is.
fn next_cpu_wait(average: Duration, elapsed: Duration) -> Duration {
    let late = elapsed.saturating_sub(SAMPLE_INTERVAL + TIMER_RESOLUTION);
    (average * (AVERAGED_SAMPLES - 1) + late.min(SAMPLE_INTERVAL)) / AVERAGED_SAMPLES
}

#[derive(Default)]
pub(crate) struct ThreadLoad {
    is_busy: [AtomicBool; RAFT_THREADS_MAX],
    cpu_wait_micros: [AtomicU64; RAFT_THREADS_MAX],
}

impl ThreadLoad {
    pub(crate) fn is_busy(&self) -> bool {
        self.is_busy.iter().any(|is_busy| is_busy.load(Ordering::Relaxed))
    }

    pub(crate) fn cpu_wait(&self) -> Duration {
        let waits = self.cpu_wait_micros.iter().map(|micros| micros.load(Ordering::Relaxed));
        Duration::from_micros(waits.max().unwrap_or(0))
    }

    /// Measures the single-threaded runtime that runs this and the event loop of that number, until it ends.
    pub(super) async fn measure(self: Arc<Self>, number: usize, clock: Clock) {
        let (metrics, mut score) = (tokio::runtime::Handle::current().metrics(), 0);
        let schedstat = File::open(SCHEDSTAT).ok();
        let demand = || {
            schedstat
                .as_ref()
                .and_then(cpu_demand)
                .unwrap_or_else(|| metrics.worker_total_busy_duration(0))
        };
        let (mut before, mut cpu_wait) = (demand(), Duration::ZERO);
        loop {
            let began = clock.now();
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let worked = demand().saturating_sub(before);
            before += worked;
            let elapsed = clock.now().since(began);
            score = next_score(score, elapsed, worked);
            self.is_busy[number].store(score >= BUSY_SCORE, Ordering::Relaxed);
            cpu_wait = next_cpu_wait(cpu_wait, elapsed);
            let micros = u64::try_from(cpu_wait.as_micros()).unwrap_or(u64::MAX);
            self.cpu_wait_micros[number].store(micros, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_a_cpu_counts_as_demand_where_the_kernel_reports_it() {
        for (line, nanos) in [("20 300 7\n", Some(320)), ("0 0 0\n", None), ("", None), ("a b", None)] {
            let file = tempfile::tempfile().unwrap();
            file.write_all_at(line.as_bytes(), 0).unwrap();
            assert_eq!(cpu_demand(&file), nanos.map(Duration::from_nanos), "{line}");
        }
    }

    #[test]
    fn lasting_work_or_throttling_makes_a_member_busy_until_it_has_rested() {
        let (idle, working, throttled) = ((111, 5), (111, 80), (120, 5));
        let is_busy = |samples: &[(u64, u64)]| {
            let next = |score, &(elapsed, worked): &_| {
                next_score(score, Duration::from_millis(elapsed), Duration::from_millis(worked))
            };
            samples.iter().fold(0, next) >= BUSY_SCORE
        };
        assert!(!is_busy(&[idle, working]) && is_busy(&[working; 2]) && is_busy(&[throttled; 2]));
        assert!(is_busy(
            &[vec![working; 2], [idle, idle, idle, idle, throttled].repeat(9)].concat()
        ));
        assert_eq!(
            [6, 7].map(|rest| is_busy(&[vec![working; 200], vec![idle; rest]].concat())),
            [true, false]
        );
    }
}
