//! New watches on their way into the keyspace. They come in one after another, and wait if the keyspace is at a limit. The
//! other watches of the stream go on meanwhile.

use althing_kv::watch::{WatchId, WatchSpec};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// How long a new watch waits for a place, if the keyspace has as many watches as it may have. etcd's client for Go opens its
/// watches again when a connection breaks, and gives up those that are refused. The broken connection may keep its own watches
/// for as long as it takes to notice (`KEEPALIVE` in `server.rs`), and this is longer.
const PLACE_WAIT: Duration = Duration::from_secs(90);
/// Between two looks for a place.
const PLACE_LOOK: Duration = Duration::from_secs(1);

/// A watch that the client has asked for.
struct Arrival {
    came: Instant,
    id: WatchId,
    spec: WatchSpec,
}

/// What becomes of a new watch.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    /// It is to be created now.
    Create(WatchId, WatchSpec),
    /// It has waited in vain.
    Refuse(WatchId),
}

/// New watches, in the order in which the client has asked for them. It hears of them in this order too.
#[derive(Default)]
pub(super) struct Arrivals {
    waiting: VecDeque<Arrival>,
    /// When the first one may come in, or looks again.
    next: Option<Instant>,
}

impl Arrivals {
    /// The client asks for a watch.
    pub(super) fn add(&mut self, came: Instant, id: WatchId, spec: WatchSpec) {
        self.waiting.push_back(Arrival { came, id, spec });
    }

    /// The client does not want a watch any more.
    pub(super) fn remove(&mut self, id: WatchId) {
        self.waiting.retain(|arrival| arrival.id != id);
    }

    /// When there is something to do; `None` if no watch waits.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        (!self.waiting.is_empty()).then(|| self.next.unwrap_or(now))
    }

    /// What becomes of the first one now, if that is known. `admit` asks the keyspace for a place
    /// ([`crate::keyspace::WatchStream::admit`]).
    pub(super) fn step(&mut self, now: Instant, admit: impl FnOnce() -> Option<Duration>) -> Option<Outcome> {
        if self.waiting.is_empty() {
            self.waiting.shrink_to_fit();
        }
        if self.due(now)? > now {
            return None;
        }
        if let Some(wait) = admit() {
            self.next = Some(now + wait);
            let Arrival { id, spec, .. } = self.waiting.pop_front()?;
            return Some(Outcome::Create(id, spec));
        }
        let late = self.waiting.pop_front_if(|first| now - first.came >= PLACE_WAIT);
        self.next = Some(if late.is_some() { now } else { now + PLACE_LOOK });
        late.map(|first| Outcome::Refuse(first.id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_kv::ops::KeyRange;
    use bytes::Bytes;

    const SECOND: Duration = Duration::from_secs(1);

    fn spec() -> WatchSpec {
        WatchSpec {
            keys: KeyRange::From(Bytes::new()),
            start: None,
            prev_kv: false,
            puts: true,
            deletes: true,
            progress_notify: false,
        }
    }

    /// Watches with these ids that come now.
    fn arrivals(now: Instant, ids: &[i64]) -> Arrivals {
        let mut arrivals = Arrivals::default();
        ids.iter().for_each(|id| arrivals.add(now, WatchId(*id), spec()));
        arrivals
    }

    fn created(outcome: Option<Outcome>) -> Option<i64> {
        match outcome {
            Some(Outcome::Create(WatchId(id), _)) => Some(id),
            Some(Outcome::Refuse(_)) | None => None,
        }
    }

    #[test]
    fn a_watch_is_created_at_once_and_the_next_one_pays_for_it() {
        let now = Instant::now();
        let mut arrivals = arrivals(now, &[1, 2, 3]);
        assert_eq!(created(arrivals.step(now, || Some(Duration::ZERO))), Some(1));
        assert_eq!(created(arrivals.step(now, || Some(SECOND))), Some(2));
        assert_eq!(arrivals.step(now, || unreachable!("it is not due")), None);
        assert_eq!(arrivals.due(now), Some(now + SECOND));
        assert_eq!(created(arrivals.step(now + SECOND, || Some(SECOND))), Some(3));
        assert_eq!(arrivals.due(now), None);
    }

    #[test]
    fn a_watch_without_a_place_waits_until_one_is_free_or_the_broken_connection_of_its_client_is_gone() {
        let now = Instant::now();
        let mut waits = arrivals(now, &[1, 2, 3, 4]);
        assert_eq!(waits.step(now, || None), None);
        let later = waits.due(now).unwrap();
        assert!(later > now);
        assert_eq!(created(waits.step(later, || Some(Duration::ZERO))), Some(1));
        // One that the client does not want any more holds up no other.
        waits.remove(WatchId(2));
        let end = now + PLACE_WAIT;
        for id in [3, 4] {
            assert_eq!(waits.step(end, || None), Some(Outcome::Refuse(WatchId(id))));
        }
        assert_eq!(waits.due(end), None);
    }
}
