//! What has happened since the recorder last looked (`crate::diagnostics::recorder`). It empties all of this with each sample.
//!
//! Prometheus' histograms only ever grow, and cannot be read back. So what the recorder needs of them is counted here too.

use althing_admin::history::HistoryEvent;
use althing_raft::ids::{GroupId, MemberId, Term};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Events that wait for the recorder. A member that is lost may have led thousands of shards; the others are counted.
const EVENTS_MAX: usize = 256;

/// How often something happened, and how long it took. All threads write it, so it shares no line of a processor's cache with others.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct Tally {
    count: AtomicU64,
    nanos: AtomicU64,
    longest: AtomicU64,
}

/// What a tally came to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tallied {
    /// How often.
    pub(crate) count: u64,
    /// For how long altogether.
    pub(crate) total: Duration,
    /// For how long at most.
    pub(crate) longest: Duration,
}

impl Tally {
    /// It happened once more, and took so long.
    pub(crate) fn add(&self, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.count.fetch_add(1, Ordering::Relaxed);
        self.nanos.fetch_add(nanos, Ordering::Relaxed);
        // Mostly it is shorter, and then nothing is written.
        if self.longest.load(Ordering::Relaxed) < nanos {
            self.longest.fetch_max(nanos, Ordering::Relaxed);
        }
    }

    /// What it comes to since the last time.
    #[must_use]
    pub(crate) fn take(&self) -> Tallied {
        let take = |number: &AtomicU64| number.swap(0, Ordering::Relaxed);
        Tallied {
            count: take(&self.count),
            total: Duration::from_nanos(take(&self.nanos)),
            longest: Duration::from_nanos(take(&self.longest)),
        }
    }
}

impl Tallied {
    /// How long it took in the mean, in seconds; none if it did not happen.
    #[must_use]
    pub(crate) fn mean(&self) -> Option<f64> {
        if self.count == 0 {
            return None;
        }
        Some(self.total.as_secs_f64() / self.count as f64)
    }
}

/// Kinds of clients' requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKind {
    /// Ranges of keys.
    Read,
    /// Puts, deletions and transactions.
    Write,
    /// Leases.
    Lease,
    /// All others.
    Other,
}

impl RequestKind {
    /// The kind of a gRPC method.
    #[must_use]
    pub(crate) fn of(method: &str) -> Self {
        match method {
            "etcdserverpb.KV/Range" | "etcdserverpb.KV/RangeStream" => Self::Read,
            "etcdserverpb.KV/Put" | "etcdserverpb.KV/DeleteRange" | "etcdserverpb.KV/Txn" => Self::Write,
            method if method.starts_with("etcdserverpb.Lease/") => Self::Lease,
            _ => Self::Other,
        }
    }
}

/// A shard has a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Led {
    /// The shard.
    pub(crate) group: GroupId,
    /// Its leader.
    pub(crate) leader: MemberId,
    /// The leader's term.
    pub(crate) term: Term,
}

/// Events since the last time.
#[derive(Debug, Default)]
pub(crate) struct Events {
    /// Shards that got a leader.
    pub(crate) led: Vec<Led>,
    /// Shards that got one too, and found no room in the list.
    pub(crate) led_more: u64,
    /// Everything else.
    pub(crate) others: Vec<HistoryEvent>,
}

/// What has happened since the recorder last looked.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    /// Clients' requests that were answered well.
    reads: Tally,
    writes: Tally,
    leases: Tally,
    others: Tally,
    /// Clients' requests that failed.
    pub(crate) failed: Tally,
    /// Syncs of the log.
    pub(crate) syncs: Tally,
    /// From proposing a command to its commit.
    pub(crate) commits: Tally,
    /// From the commit of a batch to the state machine.
    pub(crate) applies: Tally,
    /// The last round trip to each peer.
    round_trips: Mutex<BTreeMap<MemberId, Duration>>,
    events: Mutex<Events>,
}

impl Recent {
    /// The requests of a kind.
    #[must_use]
    pub(crate) fn requests(&self, kind: RequestKind) -> &Tally {
        match kind {
            RequestKind::Read => &self.reads,
            RequestKind::Write => &self.writes,
            RequestKind::Lease => &self.leases,
            RequestKind::Other => &self.others,
        }
    }

    fn events(&self) -> MutexGuard<'_, Events> {
        self.events.lock()
    }

    /// Something happened.
    pub(crate) fn note(&self, event: HistoryEvent) {
        let mut events = self.events();
        // What finds no room is the same as what is there: nothing else comes so fast.
        if events.others.len() < EVENTS_MAX {
            events.others.push(event);
        }
    }

    /// A shard got a leader.
    pub(crate) fn note_leader(&self, led: Led) {
        let mut events = self.events();
        if events.led.len() < EVENTS_MAX {
            events.led.push(led);
        } else {
            events.led_more += 1;
        }
    }

    /// A peer has answered so soon.
    pub(crate) fn note_round_trip(&self, peer: MemberId, took: Duration) {
        let mut round_trips = self.round_trips.lock();
        round_trips.insert(peer, took);
    }

    /// The events since the last time.
    #[must_use]
    pub(crate) fn take_events(&self) -> Events {
        std::mem::take(&mut *self.events())
    }

    /// The round trips since the last time.
    #[must_use]
    pub(crate) fn take_round_trips(&self) -> BTreeMap<MemberId, Duration> {
        std::mem::take(&mut *self.round_trips.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tally_begins_anew_when_it_is_read() {
        let tally = Tally::default();
        for millis in [500, 250, 750] {
            tally.add(Duration::from_millis(millis));
        }
        let tallied = tally.take();
        assert_eq!((tallied.count, tallied.longest), (3, Duration::from_millis(750)));
        assert_eq!(tallied.mean(), Some(0.5));
        assert_eq!(tally.take().mean(), None);
    }

    #[test]
    fn requests_are_told_apart_by_what_they_ask_for() {
        for (method, kind) in [
            ("etcdserverpb.KV/Range", RequestKind::Read),
            ("etcdserverpb.KV/Txn", RequestKind::Write),
            ("etcdserverpb.Lease/LeaseGrant", RequestKind::Lease),
            ("etcdserverpb.KV/Compact", RequestKind::Other),
            ("other", RequestKind::Other),
        ] {
            assert_eq!(RequestKind::of(method), kind, "{method}");
        }
    }

    #[test]
    fn leaders_that_find_no_room_are_counted() {
        let recent = Recent::default();
        for group in 0..EVENTS_MAX as u64 + 7 {
            recent.note_leader(Led {
                group: GroupId(group),
                leader: MemberId(1),
                term: Term(2),
            });
        }
        let events = recent.take_events();
        assert_eq!((events.led.len(), events.led_more), (EVENTS_MAX, 7));
        assert!(recent.take_events().led.is_empty());
    }
}
