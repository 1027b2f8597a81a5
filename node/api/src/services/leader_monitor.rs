//! Ends the streams that require a leader when there has been none for long. One task looks for all streams of a keyspace, and wakes
//! them only while a leader may be missing.

use crate::keyspace::Keyspace;
use parking_lot::Mutex;
use std::future::pending;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

/// Time between two looks for a leader: the default election timeout.
pub(super) const LEADER_INTERVAL: Duration = Duration::from_secs(1);

/// Looks in a row without a leader after which a stream ends. An election takes up to two timeouts, and as many again after a split vote.
const LEADERLESS_MAX: u32 = 5;

/// Has a task for as long as its keyspace has such streams. That sends the number of looks which have found all leaders.
#[derive(Default)]
pub(crate) struct LeaderMonitor(Mutex<Option<watch::Sender<u64>>>);

impl LeaderMonitor {
    pub(crate) fn subscribe(self: &Arc<Self>, keyspace: &Arc<dyn Keyspace>) -> LeaderWatch {
        let mut sender = self.0.lock();
        let sender = sender.get_or_insert_with(|| {
            let sender = watch::Sender::new(0);
            tokio::spawn(Arc::clone(self).run(Arc::clone(keyspace), sender.clone()));
            sender
        });
        LeaderWatch {
            looks: Some(sender.subscribe()),
            ..LeaderWatch::default()
        }
    }

    async fn run(self: Arc<Self>, keyspace: Arc<dyn Keyspace>, sender: watch::Sender<u64>) {
        // The monitors of a process look at the same moments, so that a thousand of them wake their thread once.
        static FIRST: LazyLock<Instant> = LazyLock::new(Instant::now);
        let intervals = FIRST.elapsed().div_duration_f64(LEADER_INTERVAL).ceil();
        let mut looks = interval_at(*FIRST + LEADER_INTERVAL.mul_f64(intervals), LEADER_INTERVAL);
        looks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut led_looks = 0;
        loop {
            tokio::select! {
                _ = looks.tick() => if keyspace.has_all_leaders() {
                    led_looks += 1;
                } else {
                    sender.send_replace(led_looks);
                },
                () = sender.closed() => {
                    let mut shared = self.0.lock();
                    if shared.take_if(|sender| sender.is_closed()).is_some() {
                        return;
                    }
                }
            }
        }
    }
}

/// The looks of one stream. By default it requires no leader, and has none.
#[derive(Default)]
pub(crate) struct LeaderWatch {
    looks: Option<watch::Receiver<u64>>,
    /// As the monitor has last sent it.
    led_looks: u64,
    /// Looks in a row without a leader.
    missed: u32,
}

impl LeaderWatch {
    pub(super) fn is_required(&self) -> bool {
        self.looks.is_some()
    }

    /// Waits until the stream has to look for its leaders.
    pub(super) async fn due(&mut self) {
        let Some(looks) = &mut self.looks else {
            return pending().await;
        };
        if looks.changed().await.is_err() {
            return pending().await;
        }
        let led_looks = *looks.borrow();
        if std::mem::replace(&mut self.led_looks, led_looks) != led_looks {
            self.missed = 0;
        }
    }

    /// Whether the stream has to end, after a look that has found a leader or none.
    pub(super) fn is_missed(&mut self, has_leader: bool) -> bool {
        self.missed = if has_leader { 0 } else { self.missed + 1 };
        self.missed >= LEADERLESS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn elections_with_a_leader_between_them_do_not_add_up() {
        let (monitor, looks) = watch::channel(0);
        let (mut stream, mut ends) = (
            LeaderWatch {
                looks: Some(looks),
                ..LeaderWatch::default()
            },
            Vec::new(),
        );
        for led_looks in [3, 3, 3, 3, 4, 4, 4, 4, 4] {
            monitor.send_replace(led_looks);
            stream.due().await;
            ends.push(stream.is_missed(false));
        }
        assert_eq!(ends.iter().position(|ends| *ends), Some(8));
    }
}
