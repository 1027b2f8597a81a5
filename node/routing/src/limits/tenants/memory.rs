//! One budget for all data on its way out of a member.
//!
//! A read reserves its memory before it fetches rows, and waits in line if there is none. The reservation then travels with the
//! keys ([`Reservation::attach`]), so it ends when the last of them is dropped, in whichever task or queue that is. Bytes that exist
//! already are charged without waiting, and later reads wait for them.

use crate::platform::Env;
use crate::queue::within;
use althing_shard::map::KeyspaceId;
use althing_store::KeyspaceError;
use althing_store::ops::{KeyValue, OpResult, ShardResult};
use bytes::Bytes;
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A response up to this size is not counted: its stream takes as much.
pub const UNCOUNTED_BYTES: u64 = 4 << 10;
/// A response up to this size does not wait behind larger ones.
const SMALL_BYTES: u64 = 64 << 10;
/// What small reads may take beyond the capacity.
const HEADROOM_BYTES: u64 = 16 << 20;
/// The least capacity: the largest value and a copy of it.
const CAPACITY_MIN: u64 = 24 << 20;
/// The capacity of a member without a limit. Sums of it do not overflow.
const CAPACITY_MAX: u64 = 1 << 60;
/// The least that the queues to all peers get: one of them may take half, which is twice the appends that a shard has under way.
const QUEUED_BYTES_MIN: u64 = 64 << 20;
/// Most requests in one line.
const WAITING_MAX: usize = 8_192;
/// Memory of a key in a response, beside the key and its value.
const KEY_BYTES: u64 = 192;
/// Longest wait of a range: less than the five seconds of etcdctl.
const RANGE_WAIT: Duration = Duration::from_secs(4);
/// Longest wait of anything else: less than a member waits for another one.
const WAIT: Duration = Duration::from_millis(1_500);

/// What memory is taken for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MemoryUse {
    /// A range. A large one is encoded piece by piece, so a single one may have the whole budget.
    Range,
    /// Any other response, and encoded bytes that are not sent yet.
    Response,
    /// A response that another member is yet to send. All of them get half of the capacity, or two members that ask each other
    /// would have none left to answer.
    Grant,
    /// Events that are read from history.
    Watch,
    /// Copies of a response that has its memory. They have a line of their own, or responses would wait for each other.
    Copy,
    /// Snapshots and the queues to peers. They never wait, and lessen the capacity.
    Background,
}

/// A keyspace's use of memory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct MemoryAccount(pub KeyspaceId, pub MemoryUse);

impl MemoryAccount {
    /// Of snapshots and the queues to peers.
    pub const BACKGROUND: Self = Self(super::Share::CLUSTER.keyspace, MemoryUse::Background);

    fn line(self, bytes: u64) -> LineId {
        let account = if matches!(self.1, MemoryUse::Range | MemoryUse::Grant) {
            Self(self.0, MemoryUse::Response)
        } else {
            self
        };
        let is_large = bytes > SMALL_BYTES;
        LineId { is_large, account }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct LineId {
    is_large: bool,
    account: MemoryAccount,
}

/// The state of a budget, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MemoryUsage {
    /// What responses may take.
    pub capacity: u64,
    /// What they take.
    pub used: u64,
    /// What snapshots and the queues to peers take.
    pub background: u64,
    /// The number of refusals so far.
    pub refusals: u64,
}

/// What a member may send in response to another, which has reserved so many bytes for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryGrant(pub u64);

impl MemoryGrant {
    /// Whether it is enough for so many bytes. An eighth more passes, because keys may be written while a read waits.
    #[must_use]
    pub fn covers(self, bytes: u64) -> bool {
        bytes <= self.0.saturating_add(self.0 / 8)
    }

    /// Refuses a larger response.
    ///
    /// # Errors
    /// `BeyondGrant`.
    pub fn check(self, bytes: u64) -> Result<(), KeyspaceError> {
        self.covers(bytes)
            .then_some(())
            .ok_or(KeyspaceError::BeyondGrant { bytes })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BookingKind {
    Reserved,
    /// The bytes existed already, and could not wait.
    Charged,
    /// See [`MemoryUse::Grant`].
    Granted,
    /// See [`MemoryBudget::try_enqueue`].
    Queued,
}

impl From<MemoryUse> for BookingKind {
    fn from(purpose: MemoryUse) -> Self {
        if purpose == MemoryUse::Grant {
            Self::Granted
        } else {
            Self::Reserved
        }
    }
}

#[derive(Debug)]
struct MemoryWaiter {
    bytes: u64,
    kind: BookingKind,
    grant: oneshot::Sender<Reservation>,
}

#[derive(Debug, Default)]
struct Ledger {
    limit: Option<u64>,
    used: u64,
    /// Of `used`: what was charged without a reservation.
    charged: u64,
    /// Of `used`: the large responses that other members are yet to send.
    granted: u64,
    background: u64,
    /// Of `background`: what waits in the queues to peers.
    queued: u64,
    refusals: u64,
    held: BTreeMap<LineId, u64>,
    /// Any keyspace that has more than the headroom, and its bytes.
    heavy: Option<(KeyspaceId, u64)>,
    /// In the order of their arrival. No line is empty.
    waiting: BTreeMap<LineId, BTreeMap<u64, MemoryWaiter>>,
    arrivals: u64,
}

impl Ledger {
    fn capacity(&self) -> u64 {
        let left = self.limit.unwrap_or(u64::MAX).saturating_sub(self.background);
        left.clamp(CAPACITY_MIN, CAPACITY_MAX)
    }

    /// The largest reservation. It leaves room for the copies that follow.
    fn bytes_max(&self, purpose: MemoryUse) -> u64 {
        match purpose {
            MemoryUse::Range | MemoryUse::Background => self.capacity(),
            MemoryUse::Copy => self.capacity() / 4 * 3,
            MemoryUse::Response | MemoryUse::Grant | MemoryUse::Watch => self.capacity() / 2,
        }
    }

    fn fits(&self, line: LineId, bytes: u64, kind: BookingKind) -> bool {
        let is_outgranted = kind == BookingKind::Granted && line.is_large && self.granted + bytes > self.capacity() / 2;
        (!is_outgranted || self.granted == 0)
            && (self.fits_capacity(line, bytes) || self.fits_beside_flood(line.account.0, bytes))
    }

    /// One keyspace can fill the budget with bytes that could not wait. All others together keep the headroom then.
    fn fits_beside_flood(&self, keyspace: KeyspaceId, bytes: u64) -> bool {
        self.heavy
            .is_some_and(|(flooding, held)| flooding != keyspace && self.used - held + bytes <= HEADROOM_BYTES)
    }

    fn held_by(&self, keyspace: KeyspaceId) -> u64 {
        let accounts =
            [MemoryUse::Response, MemoryUse::Watch, MemoryUse::Copy].map(|purpose| MemoryAccount(keyspace, purpose));
        let lines = accounts
            .iter()
            .flat_map(|account| [account.line(0), account.line(u64::MAX)]);
        lines.filter_map(|line| self.held.get(&line)).sum()
    }

    /// A line gets more than half of the capacity only for a single request, so no keyspace shuts the others out.
    fn fits_capacity(&self, line: LineId, bytes: u64) -> bool {
        let (capacity, held) = (self.capacity(), self.held.get(&line).copied().unwrap_or_default());
        if !line.is_large && line.account.1 != MemoryUse::Watch {
            return self.used + bytes <= capacity + HEADROOM_BYTES;
        }
        // A keyspace has its responses and their copies at the same time.
        let share = capacity / if line.account.1 == MemoryUse::Copy { 4 } else { 2 };
        self.used + bytes <= capacity && (held == 0 || held + bytes <= share)
    }

    fn book(&mut self, line: LineId, kind: BookingKind, change: impl Fn(&mut u64)) {
        if line.account.1 == MemoryUse::Background {
            if kind == BookingKind::Queued {
                change(&mut self.queued);
            }
            return change(&mut self.background);
        }
        change(&mut self.used);
        match kind {
            BookingKind::Charged => change(&mut self.charged),
            BookingKind::Granted if line.is_large => change(&mut self.granted),
            BookingKind::Granted | BookingKind::Reserved | BookingKind::Queued => {}
        }
        let held = self.held.entry(line).or_default();
        change(held);
        if *held == 0 {
            self.held.remove(&line);
        }
        self.note_holder(line.account.0);
    }

    fn note_holder(&mut self, keyspace: KeyspaceId) {
        let is_heavy = |(_, held): &(KeyspaceId, u64)| *held > HEADROOM_BYTES;
        let holder = |keyspace| Some((keyspace, self.held_by(keyspace))).filter(is_heavy);
        self.heavy = match self.heavy {
            Some((heavy, _)) if heavy == keyspace => {
                holder(keyspace).or_else(|| self.held.keys().find_map(|line| holder(line.account.0)))
            }
            None if self.used > HEADROOM_BYTES => holder(keyspace),
            unchanged => unchanged,
        };
    }

    fn leave(&mut self, line: LineId, arrival: u64) -> Option<MemoryWaiter> {
        let waiters = self.waiting.get_mut(&line)?;
        let waiter = waiters.remove(&arrival);
        if waiters.is_empty() {
            self.waiting.remove(&line);
        }
        waiter
    }

    /// Of the first requests of all lines, the oldest one that fits.
    fn next(&mut self) -> Option<(LineId, MemoryWaiter)> {
        let firsts = self.waiting.iter().filter_map(|(line, waiters)| {
            let (arrival, first) = waiters.first_key_value()?;
            self.fits(*line, first.bytes, first.kind).then_some((*arrival, *line))
        });
        let (arrival, line) = firsts.min()?;
        Some((line, self.leave(line, arrival)?))
    }

    fn refuse(&mut self, purpose: MemoryUse, bytes: u64) -> KeyspaceError {
        self.refusals += 1;
        let mib = |mib| u32::try_from(mib).unwrap_or(u32::MAX);
        KeyspaceError::MemoryLimit {
            needed_mib: mib(bytes.div_ceil(1 << 20)),
            budget_mib: mib(self.bytes_max(purpose) >> 20),
        }
    }
}

/// The budget of a member. It has no limit until one is set.
#[derive(Debug, Default)]
pub struct MemoryBudget {
    ledger: Mutex<Ledger>,
    is_crowded: AtomicBool,
    is_overdrawn: AtomicBool,
}

/// A request's place in a line, which it leaves when this is dropped.
struct LinePlace<'b>(&'b Arc<MemoryBudget>, LineId, u64);

impl Drop for LinePlace<'_> {
    fn drop(&mut self) {
        self.0.change(|ledger| ledger.leave(self.1, self.2));
    }
}

impl MemoryBudget {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    /// Changes the ledger, and lets in the requests that fit then.
    fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut Ledger) -> T) -> T {
        let mut ledger = self.ledger();
        let (result, mut granted) = (change(&mut ledger), Vec::new());
        while let Some((line, waiter)) = ledger.next() {
            granted.push((waiter.grant, self.take(&mut ledger, line, waiter.bytes, waiter.kind)));
        }
        let capacity = ledger.capacity();
        self.is_crowded.store(ledger.used > capacity / 4, Ordering::Relaxed);
        let is_overdrawn = ledger.used > capacity && ledger.charged > capacity / 4;
        self.is_overdrawn.store(is_overdrawn, Ordering::Relaxed);
        drop(ledger);
        for (grant, reservation) in granted {
            // If the request has gone just now, its reservation ends here.
            let _ = grant.send(reservation);
        }
        result
    }

    fn take(self: &Arc<Self>, ledger: &mut Ledger, line: LineId, bytes: u64, kind: BookingKind) -> Reservation {
        ledger.book(line, kind, |sum| *sum += bytes);
        let budget = Arc::clone(self);
        Reservation(Some(Box::new(Booking {
            budget,
            line,
            bytes,
            kind,
        })))
    }

    /// Sets the bytes that the member's other parts leave.
    pub fn set_limit(self: &Arc<Self>, bytes: u64) {
        self.change(|ledger| ledger.limit = Some(bytes));
    }

    /// Counts bytes that cannot wait.
    pub fn charge(self: &Arc<Self>, account: MemoryAccount, bytes: u64) -> Reservation {
        if bytes <= UNCOUNTED_BYTES {
            return Reservation::default();
        }
        self.change(|ledger| self.take(ledger, account.line(bytes), bytes, BookingKind::Charged))
    }

    /// Reserves bytes for the queue to a peer, which has `held` already. All queues share half of the limit, and one takes no more than
    /// it leaves free, so peers that take nothing leave room for the others.
    #[must_use]
    pub fn try_enqueue(self: &Arc<Self>, held: u64, bytes: u64) -> Option<Reservation> {
        if bytes <= UNCOUNTED_BYTES {
            return Some(Reservation::default());
        }
        self.change(|ledger| {
            let all = (ledger.limit.unwrap_or(u64::MAX) / 2).max(QUEUED_BYTES_MIN);
            let fits = ledger.queued == 0 || held + bytes <= all.saturating_sub(ledger.queued);
            fits.then(|| {
                self.take(
                    ledger,
                    MemoryAccount::BACKGROUND.line(bytes),
                    bytes,
                    BookingKind::Queued,
                )
            })
        })
    }

    /// Reserves bytes, if that needs no wait.
    #[must_use]
    pub fn try_reserve(self: &Arc<Self>, account: MemoryAccount, bytes: u64) -> Option<Reservation> {
        if bytes <= UNCOUNTED_BYTES {
            return Some(Reservation::default());
        }
        let line = account.line(bytes);
        self.change(|ledger| {
            let is_next = bytes <= ledger.bytes_max(account.1) && !ledger.waiting.contains_key(&line);
            let kind = account.1.into();
            (is_next && ledger.fits(line, bytes, kind)).then(|| self.take(ledger, line, bytes, kind))
        })
    }

    /// Reserves bytes that exist already, ahead of those who wait. These keep their line at its share, so it gets an eighth of the capacity more.
    #[must_use]
    pub fn try_reserve_ahead(self: &Arc<Self>, account: MemoryAccount, bytes: u64) -> Option<Reservation> {
        let line = account.line(bytes);
        self.change(|ledger| {
            let (capacity, held) = (ledger.capacity(), ledger.held.get(&line).copied().unwrap_or_default());
            let has_room = ledger.fits(line, bytes, BookingKind::Reserved)
                || (ledger.used + bytes <= capacity && held + bytes <= capacity / 8 * 5);
            (has_room && bytes <= ledger.bytes_max(account.1))
                .then(|| self.take(ledger, line, bytes, BookingKind::Reserved))
        })
    }

    /// Reserves bytes.
    ///
    /// # Errors
    /// `MemoryLimit`: at once if they can never fit, otherwise after some seconds at most.
    pub async fn reserve(
        self: &Arc<Self>,
        env: &impl Env,
        account: MemoryAccount,
        bytes: u64,
    ) -> Result<Reservation, KeyspaceError> {
        if let Some(reservation) = self.try_reserve(account, bytes) {
            return Ok(reservation);
        }
        let (line, (grant, granted)) = (account.line(bytes), oneshot::channel());
        let arrival = self.change(|ledger| {
            let is_full = ledger
                .waiting
                .get(&line)
                .is_some_and(|waiters| waiters.len() >= WAITING_MAX);
            if is_full || bytes > ledger.bytes_max(account.1) {
                return Err(ledger.refuse(account.1, bytes));
            }
            ledger.arrivals += 1;
            let waiters = ledger.waiting.entry(line).or_default();
            let kind = account.1.into();
            waiters.insert(ledger.arrivals, MemoryWaiter { bytes, kind, grant });
            Ok(ledger.arrivals)
        })?;
        let _place = LinePlace(self, line, arrival);
        let wait = if matches!(account.1, MemoryUse::Range | MemoryUse::Grant) {
            RANGE_WAIT
        } else {
            WAIT
        };
        // Boxed, so that the futures of all other requests have no room for a timer.
        let granted = Box::pin(within(granted, env.sleep(wait))).await.and_then(Result::ok);
        granted.ok_or_else(|| self.refuse(account.1, bytes))
    }

    /// Refuses a request that has spent its time waiting for so many bytes.
    #[must_use]
    pub fn refuse(&self, purpose: MemoryUse, bytes: u64) -> KeyspaceError {
        self.ledger().refuse(purpose, bytes)
    }

    /// Whether watches should take few events at a time.
    #[must_use]
    pub fn is_crowded(&self) -> bool {
        self.is_crowded.load(Ordering::Relaxed)
    }

    /// Whether unsent bytes have filled the budget, so that streams must pause. Reservations alone never do that: the streams
    /// could not end them.
    #[must_use]
    pub fn is_overdrawn(&self) -> bool {
        self.is_overdrawn.load(Ordering::Relaxed)
    }

    /// Whether a request or a stream waits for memory.
    #[must_use]
    pub fn is_contended(&self) -> bool {
        self.is_overdrawn() || !self.ledger().waiting.is_empty()
    }

    /// For metrics.
    #[must_use]
    pub fn usage(&self) -> MemoryUsage {
        let ledger = self.ledger();
        MemoryUsage {
            capacity: ledger.capacity(),
            used: ledger.used,
            background: ledger.background,
            refusals: ledger.refusals,
        }
    }
}

#[derive(Debug)]
struct Booking {
    budget: Arc<MemoryBudget>,
    line: LineId,
    bytes: u64,
    kind: BookingKind,
}

impl Drop for Booking {
    fn drop(&mut self) {
        self.budget
            .change(|ledger| ledger.book(self.line, self.kind, |sum| *sum -= self.bytes));
    }
}

/// Bytes of a budget, until this is dropped.
#[derive(Debug, Default)]
#[must_use]
pub struct Reservation(Option<Box<Booking>>);

struct ReservedBytes {
    bytes: Bytes,
    _booking: Arc<Booking>,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Reservation {
    /// See [`MemoryGrant::covers`].
    #[must_use]
    pub fn covers(&self, bytes: u64) -> bool {
        self.0.as_ref().map_or(bytes <= UNCOUNTED_BYTES, |booking| {
            MemoryGrant(booking.bytes).covers(bytes)
        })
    }

    /// The granted response has come, and has so many bytes.
    pub fn settle(self, bytes: u64) -> Self {
        match self.0.filter(|_| bytes > UNCOUNTED_BYTES) {
            Some(mut booking) => {
                let Booking {
                    budget,
                    line,
                    bytes: before,
                    kind,
                } = &mut *booking;
                budget.change(|ledger| {
                    ledger.book(*line, *kind, |sum| *sum -= *before);
                    (*line, *before, *kind) = (line.account.line(bytes), bytes, BookingKind::Reserved);
                    ledger.book(*line, *kind, |sum| *sum += bytes);
                });
                Self(Some(booking))
            }
            None => Self::default(),
        }
    }

    /// Keeps the reservation until all of these and their clones are dropped.
    pub fn attach<'b>(self, all: impl IntoIterator<Item = &'b mut Bytes>) {
        let Some(booking) = self.0.map(Arc::<Booking>::from) else {
            return;
        };
        for bytes in all {
            *bytes = Bytes::from_owner(ReservedBytes {
                bytes: std::mem::take(bytes),
                _booking: Arc::clone(&booking),
            });
        }
    }

    /// As `attach`, with the keys of a result.
    pub fn attach_to_result(self, result: &mut OpResult) {
        if self.0.is_some() {
            self.attach(lists_of(result).into_iter().flatten().map(|kv| &mut kv.key));
        }
    }
}

fn lists_of(result: &mut OpResult) -> Vec<&mut [KeyValue]> {
    match result {
        OpResult::Range(found) => vec![&mut found.kvs],
        OpResult::Put { prev } => vec![prev.as_mut_slice()],
        OpResult::Delete { prev, .. } => vec![prev],
        OpResult::Txn { results, .. } => results.iter_mut().flat_map(|(_, result)| lists_of(result)).collect(),
        OpResult::Shard(ShardResult::Finished(Some(result))) => lists_of(result),
        OpResult::Compact | OpResult::Lease { .. } | OpResult::Shard(_) => Vec::new(),
    }
}

/// About the memory that a result takes.
#[must_use]
pub fn result_bytes(result: &OpResult) -> u64 {
    result.bytes() as u64 + result.key_count() as u64 * KEY_BYTES
}

#[cfg(test)]
mod tests;
