//! What the clients of this member ask for: the load of key ranges over time and slow requests for people, and a sample for
//! the scheduler.
//!
//! Every request for keys pays for it: some looks at a coarse clock, one more reference to its first key, and some bytes of the thread's own
//! memory at each step. By estimate that is below 100 nanoseconds, where a read takes 12 microseconds. The locks are for requests that were
//! slow, and for those that are counted: under load one of several, which stands for the others.

mod heat;
mod slow;
mod waits;

pub(crate) use heat::{BYTES_PER_REQUEST, Fewer, RANGES_MAX};
pub(crate) use slow::SLOW_MAX;
pub(crate) use waits::{wait_for, waits_on, was_for};

use crate::clock::{Clock, coarse_millis, wall_seconds};
use althing_admin::activity::{Heat, HeatRange, RequestKind, RequestOutcome, SlowRequest, Wait};
use althing_admin::text::write_key;
use althing_api::keyspace::KeyspaceError;
use althing_raft::ids::MemberId;
use althing_shard::load::{RequestExtent, RequestReservoir};
use althing_shard::map::KeyspaceId;
use althing_store::ops::{Command, KeyRange, Op, Put, Txn};
use bytes::Bytes;
use heat::{COLUMN_SECONDS, HeatMap, Load, Range};
use parking_lot::{Mutex, MutexGuard};
use slow::{Slow, SlowRequests, shorten};
use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use waits::Waits;

/// From here on a request is slow: etcd logs those that take as long.
const SLOW_MILLIS: u64 = 100;

/// What the clients of this member ask for.
pub(crate) struct Activity {
    clock: Clock,
    heat: Mutex<HeatMap>,
    /// [`HeatMap::share`], for all threads.
    share: AtomicU32,
    slow: Mutex<SlowRequests>,
    /// A sample of the requests that the heat map counts.
    requests: Arc<Mutex<RequestReservoir>>,
}

/// A request under way. It is noted when this is dropped, also if its client has gone.
pub(crate) struct Asked<'a> {
    activity: &'a Activity,
    keyspace: KeyspaceId,
    kind: RequestKind,
    /// Whether it writes nothing.
    reads: bool,
    /// Its first key, and whether it is about a range that begins there. `None`: it is not about keys.
    first: Option<(Bytes, bool)>,
    /// Its other keys; only if it is counted.
    extent: Option<RequestExtent>,
    /// How many requests it stands for in the heat map; 0: it is not counted.
    stands_for: u64,
    /// Bytes of keys and values; only if it is counted.
    bytes: usize,
    since: u64,
    outcome: RequestOutcome,
    waits: Waits,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

/// A number that differs from call to call. It chooses the requests to count: of every eighth one, a client that reads and writes by turns
/// would seem to do only one of them.
fn roll() -> u32 {
    thread_local! {
        static LAST: Cell<u32> = const { Cell::new(0x9e37_79b9) };
    }
    // Marsaglia's xorshift.
    let mut number = LAST.get();
    number ^= number << 13;
    number ^= number >> 17;
    number ^= number << 5;
    LAST.set(number);
    number
}

/// The first key of a range, and whether the range may have others.
fn first_of(keys: &KeyRange) -> (&Bytes, bool) {
    match keys {
        KeyRange::Single(key) => (key, false),
        KeyRange::Between(start, _) | KeyRange::From(start) | KeyRange::Part { start, .. } => (start, true),
    }
}

/// The same for a transaction: of its first comparison or operation.
fn first_of_txn(txn: &Txn) -> Option<(&Bytes, bool)> {
    if let Some(compare) = txn.compares.first() {
        return Some(first_of(&compare.keys));
    }
    txn.success.iter().chain(&txn.failure).find_map(|op| match op {
        Op::Range(range) => Some(first_of(&range.keys)),
        Op::Put(put) => Some((&put.key, false)),
        Op::Delete(delete) => Some(first_of(&delete.keys)),
        Op::Txn(inner) => first_of_txn(inner),
        Op::Lease(_) => None,
    })
}

fn bytes_of(put: &Put) -> usize {
    put.key.len() + put.value.as_ref().map_or(0, Bytes::len)
}

/// Bytes that a transaction writes if its comparisons hold.
fn bytes_of_txn(txn: &Txn) -> usize {
    let of = |op: &Op| match op {
        Op::Put(put) => bytes_of(put),
        Op::Txn(inner) => bytes_of_txn(inner),
        Op::Range(_) | Op::Delete(_) | Op::Lease(_) => 0,
    };
    txn.success.iter().map(of).sum()
}

impl Activity {
    /// Nothing yet.
    #[must_use]
    pub(crate) fn new(clock: Clock, requests: Arc<Mutex<RequestReservoir>>) -> Self {
        Self {
            clock,
            heat: Mutex::default(),
            share: AtomicU32::new(0),
            slow: Mutex::default(),
            requests,
        }
    }

    fn ask(
        &self,
        keyspace: KeyspaceId,
        kind: RequestKind,
        reads: bool,
        first: Option<(&Bytes, bool)>,
        extent: impl FnOnce(&Bytes) -> Option<RequestExtent>,
        bytes: impl FnOnce() -> usize,
    ) -> Asked<'_> {
        let share = self.share.load(Ordering::Relaxed);
        let is_counted = first.is_some() && (share == 0 || roll().trailing_zeros() >= share);
        Asked {
            activity: self,
            keyspace,
            kind,
            reads,
            first: first.map(|(key, is_range)| (key.clone(), is_range)),
            extent: first.filter(|_| is_counted).and_then(|(key, _)| extent(key)),
            stands_for: if is_counted { 1 << share } else { 0 },
            bytes: if is_counted { bytes() } else { 0 },
            since: coarse_millis(),
            // Until it has another one.
            outcome: RequestOutcome::GivenUp,
            waits: Waits::default(),
        }
    }

    /// A client reads a range.
    pub(crate) fn range(&self, keyspace: KeyspaceId, keys: &KeyRange) -> Asked<'_> {
        let extent = |_: &Bytes| RequestExtent::of_range(keys);
        self.ask(keyspace, RequestKind::Range, true, Some(first_of(keys)), extent, || 0)
    }

    /// A client runs a transaction that only reads.
    pub(crate) fn read_txn(&self, keyspace: KeyspaceId, txn: &Txn) -> Asked<'_> {
        let extent = |first: &Bytes| RequestExtent::of_txn(txn, first);
        self.ask(keyspace, RequestKind::Txn, true, first_of_txn(txn), extent, || 0)
    }

    /// A client sends a command.
    pub(crate) fn command(&self, keyspace: KeyspaceId, command: &Command) -> Asked<'_> {
        let (kind, first) = match command {
            Command::Put(put) => (RequestKind::Put, Some((&put.key, false))),
            Command::Delete(delete) => (RequestKind::DeleteRange, Some(first_of(&delete.keys))),
            Command::Txn(txn) => (RequestKind::Txn, first_of_txn(txn)),
            // Clients send no commands about shards.
            Command::Compact(_) | Command::Shard(_) => (RequestKind::Compact, None),
        };
        let extent = |first: &Bytes| match command {
            Command::Delete(delete) => RequestExtent::of_range(&delete.keys),
            Command::Txn(txn) => RequestExtent::of_txn(txn, first),
            Command::Put(_) | Command::Compact(_) | Command::Shard(_) => None,
        };
        self.ask(keyspace, kind, false, first, extent, || match command {
            Command::Put(put) => bytes_of(put),
            Command::Txn(txn) => bytes_of_txn(txn),
            Command::Delete(_) | Command::Compact(_) | Command::Shard(_) => 0,
        })
    }

    /// What the wall clock shows now for a moment of [`Clock::steady_seconds`]. It may have been wrong when the member started.
    fn wall_of(&self, moment: u64) -> u64 {
        (wall_seconds() + moment).saturating_sub(self.clock.steady_seconds())
    }

    fn column(&self) -> u64 {
        self.clock.steady_seconds() / COLUMN_SECONDS
    }

    /// Counts a request in the heat map, with those for which it stands.
    fn count(&self, asked: &Asked<'_>, key: &[u8]) {
        let requests = asked.stands_for;
        let (reads, writes) = if asked.reads { (requests, 0) } else { (0, requests) };
        let bytes = requests * asked.bytes as u64;
        let weight = requests * (1 + asked.bytes as u64 / BYTES_PER_REQUEST);
        let weight = u32::try_from(weight).unwrap_or(u32::MAX);
        lock(&self.requests).offer_with_extent(
            asked.keyspace,
            key,
            asked.extent.as_ref(),
            !asked.reads,
            weight,
            roll(),
        );
        let column = self.column();
        let mut heat = lock(&self.heat);
        heat.count(column, asked.keyspace.0, key, Load { reads, writes, bytes });
        self.share.store(heat.share(), Ordering::Relaxed);
    }

    /// The load of key ranges. `name` gives the names of keyspaces, and none for those that are gone.
    pub(crate) fn heat(&self, name: impl Fn(KeyspaceId) -> Option<String>) -> Heat {
        let column = self.column();
        let mut heat = lock(&self.heat);
        heat.advance(column);
        self.share.store(heat.share(), Ordering::Relaxed);
        let shown = |range: &Range| {
            let each = |value: fn(&Load) -> u64| -> Vec<u64> { range.loads.iter().map(value).collect() };
            Some(HeatRange {
                keyspace: name(KeyspaceId(range.keyspace))?,
                start: write_key(&range.start),
                reads: each(|load| load.reads),
                writes: each(|load| load.writes),
                bytes: each(|load| load.bytes),
            })
        };
        // Whole columns: the two clocks are read one after the other, and the columns of all members must lie above each other.
        let began = self.wall_of(column * COLUMN_SECONDS) + COLUMN_SECONDS / 2;
        Heat {
            column_seconds: COLUMN_SECONDS,
            last_began: began - began % COLUMN_SECONDS,
            ranges: heat.ranges().iter().filter_map(shown).collect(),
        }
    }

    /// The slowest requests of the last minutes, which this member has served.
    pub(crate) fn slow(&self, me: MemberId, name: impl Fn(KeyspaceId) -> Option<String>) -> Vec<SlowRequest> {
        let shown = |slow: &Slow| {
            let wait = |(place, millis): &(_, u64)| Wait {
                place: *place,
                millis: *millis,
            };
            Some(SlowRequest {
                member: me.to_string(),
                keyspace: name(KeyspaceId(slow.keyspace))?,
                kind: slow.kind,
                key: slow.key.clone(),
                range: slow.is_range,
                ended: self.wall_of(slow.ended),
                millis: slow.millis,
                outcome: slow.outcome,
                waits: slow.waits.iter().map(wait).collect(),
            })
        };
        let now = self.clock.steady_seconds();
        lock(&self.slow).at(now).iter().filter_map(shown).collect()
    }
}

impl Asked<'_> {
    /// Does the request's work, and learns what it waits for.
    pub(crate) async fn follow<F: Future>(&mut self, work: Pin<&mut F>) -> F::Output {
        waits::follow(&mut self.waits, work).await
    }

    /// The work has ended. `bytes` counts those of an answer.
    pub(crate) fn end<T>(&mut self, outcome: &Result<T, KeyspaceError>, bytes: impl FnOnce(&T) -> usize) {
        match outcome {
            Ok(answer) => {
                self.outcome = RequestOutcome::Answered;
                if self.stands_for > 0 {
                    self.bytes += bytes(answer);
                }
            }
            Err(_) => self.outcome = RequestOutcome::Failed,
        }
    }
}

impl Drop for Asked<'_> {
    fn drop(&mut self) {
        if let Some((key, _)) = self.first.as_ref().filter(|_| self.stands_for > 0) {
            self.activity.count(self, key);
        }
        let now = coarse_millis();
        let millis = now.saturating_sub(self.since);
        if millis < SLOW_MILLIS {
            return;
        }
        let first = self.first.as_ref();
        let slow = Slow {
            keyspace: self.keyspace.0,
            kind: self.kind,
            key: first.map_or_else(String::new, |(key, _)| shorten(key)),
            is_range: first.is_some_and(|(_, is_range)| *is_range),
            ended: self.activity.clock.steady_seconds(),
            millis,
            outcome: self.outcome,
            waits: self.waits.list(now),
        };
        lock(&self.activity.slow).add(slow);
    }
}

#[cfg(test)]
mod tests;
