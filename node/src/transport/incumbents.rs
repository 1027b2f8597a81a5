//! Which process speaks for each member, so that a second one with its id, started from a copy of its volume, is refused.
//!
//! A process has one stream of messages to each peer, sends on it at every heartbeat, and closes it before it opens the next. So a
//! stream that goes on speaking after the hello of its successor belongs to another process. A restarted member gets in as soon as its
//! old stream is closed or, if its machine was lost, has been silent for an election timeout.

use crate::clock::Clock;
use althing_raft::ids::{MemberId, Now};
use althing_shard::frame::{Hello, Purpose};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// A hello waits for at most one and a half times this, which is within the time for a handshake.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// Short, because the end of an old stream is often read just after the hello of the new one.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// An incoming stream of messages, for as long as it is served.
pub(super) struct IncumbentStream {
    address: String,
    clock: Clock,
    heard: Mutex<Option<Now>>,
}

impl IncumbentStream {
    pub(super) fn spoke(&self) {
        *lock(&self.heard) = Some(self.clock.now());
    }
}

/// The newest stream of each member.
pub(super) struct IncumbentStreams {
    clock: Clock,
    silence: Duration,
    streams: Mutex<BTreeMap<MemberId, Weak<IncumbentStream>>>,
}

impl IncumbentStreams {
    pub(super) fn new(clock: Clock, election_timeout: Duration) -> Self {
        Self {
            clock,
            silence: election_timeout.min(SILENCE_MAX),
            streams: Mutex::default(),
        }
    }

    pub(super) fn register(&self, hello: &Hello) -> Arc<IncumbentStream> {
        let stream = Arc::new(IncumbentStream {
            address: hello.address.clone(),
            clock: self.clock,
            heard: Mutex::default(),
        });
        let mut streams = lock(&self.streams);
        streams.retain(|_, stream| stream.strong_count() > 0);
        streams.insert(hello.from, Arc::downgrade(&stream));
        stream
    }

    /// The address of another live process with the caller's id. Waits until that is known.
    pub(super) async fn rival_of(&self, hello: &Hello) -> Option<String> {
        let asked = self.clock.now();
        let incumbent = lock(&self.streams).get(&hello.from)?.clone();
        loop {
            let stream = incumbent.upgrade()?;
            if hello.purpose != Purpose::Messages && hello.address == stream.address {
                return None;
            }
            let heard = (*lock(&stream.heard))?;
            if let Some(alive) = is_alive(asked, heard, self.clock.now(), self.silence) {
                return alive.then(|| stream.address.clone());
            }
            drop(stream);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Whether a stream's process outlived a hello that came at `asked`; `None` if it is too early to tell. What is heard just after the
/// hello may have been sent before it.
fn is_alive(asked: Now, heard: Now, now: Now, silence: Duration) -> Option<bool> {
    if heard >= asked.after(silence / 2) {
        Some(true)
    } else {
        (now >= heard.after(silence)).then_some(false)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stream_that_goes_on_speaking_keeps_its_successor_out() {
        let at = |millis| Now::default().after(Duration::from_millis(millis));
        for (heard, now, alive) in [
            (3_000, 5_000, Some(false)),
            (4_900, 5_000, None),
            (5_100, 5_600, None),
            (5_100, 6_100, Some(false)),
            (5_500, 5_505, Some(true)),
        ] {
            assert_eq!(
                is_alive(at(5_000), at(heard), at(now), Duration::from_secs(1)),
                alive,
                "{heard}, {now}"
            );
        }
    }
}
