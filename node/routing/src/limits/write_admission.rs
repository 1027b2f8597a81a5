//! Admits each write at the voter that proposes it, wherever its client is: by what it writes, against its shard's allowance.
//!
//! The allowance is what the keyspace's quota and the room of the shard's majority leave. Large writes that are under way count
//! against it: those of the shard against the quota, and those of the whole member against the room. Further ones wait until those are
//! applied and their real size is known.

use crate::health::{self, Sickness};
use crate::keyspace::quota::size_here;
use crate::keyspace::{COMPACTION_KEY, needs_room, puts};
use crate::limits::tenants::SharedSpace;
use crate::limits::tenants::memory::MemoryUse;
use crate::platform::{Env, Platform};
use crate::queue::{FairLock, within};
use crate::replicas::local::failed;
use althing_raft::ids::{GroupId, Now};
use althing_raft::roster::Footprint;
use althing_shard::txn::lock_wait;
use althing_store::KeyspaceError;
use althing_store::ops::{Command, Op, OpError, ShardCommand, Txn};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A smaller write is not counted: the bound on the number of requests covers it.
pub(crate) const SMALL_WRITE_BYTES: usize = 4 << 10;
/// What a copy of a stored value counts at least: etcd's largest request. A put that is just ahead of it may be that large.
const COPY_BYTES_ASSUMED: u64 = 3 << 19;
/// Bytes that may be under way in a member beside a command that copies values. No other bound sees those.
const COPY_WINDOW_BYTES: u64 = 24 << 20;
/// What one command may copy in any case, and the part of the member's free memory that it may take otherwise.
const COMMAND_COPIES_MIN: u64 = 16 << 20;
const COMMAND_COPIES_SHARE: u64 = 8;
/// The large writes that are under way get one part in so many of the room. Each takes room in the log and in the store
/// before its tenant's share sees it, and that share leaves the neighbours only a quarter.
const ROOM_PARTS: u64 = 8;
/// The same for a write whose shard has none under way, so that neither a flood nor a stalled shard shuts the others out.
const FIRST_WRITE_ROOM_PARTS: u64 = 4;
/// How long copies still count after their client has gone: they may be in the log.
const ABANDONED_FOR: Duration = Duration::from_secs(2);
/// Longest wait for the writes ahead: less than the five seconds of etcdctl.
const WAIT_MAX: Duration = Duration::from_secs(4);
const WAIT_STEP: Duration = Duration::from_millis(2);
/// The shortest wait for locks. Only a shard's leader takes a command that may wait.
pub(crate) const WAIT_MIN: Duration = Duration::from_millis(1);
/// Once it is its turn, a large write has more time than a small one: one part in so many of a request's time.
const LARGE_WRITE_PARTS: u32 = 5;

/// Puts of [`COMPACTION_KEY`] that need no room between two compactions. kube-apiserver makes one for each attempt to compact.
const EXEMPT_PUTS_MAX: usize = 1_024;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WriteCost {
    Small,
    /// It counts against its shard's allowance, or takes several rounds.
    Large,
}

impl WriteCost {
    /// `bytes` is the command's encoded size.
    pub(crate) fn of(command: &Command, bytes: usize) -> Self {
        if needs_room(command) && (bytes > SMALL_WRITE_BYTES || !copied_keys(command).is_empty()) {
            Self::Large
        } else {
            Self::Small
        }
    }

    /// How long a write with this deadline may still wait in all: for the writes ahead, for memory and for locks. If it began later,
    /// it might end with an unknown outcome.
    pub(crate) fn patience(self, platform: &impl Platform, end: Now) -> Duration {
        let now = platform.now();
        let longer = match self {
            Self::Small => Duration::ZERO,
            Self::Large => platform.deadline().since(now) / LARGE_WRITE_PARTS,
        };
        lock_wait(end.since(now).saturating_sub(longer))
    }
}

/// Refuses a write that is not admitted in time.
pub(crate) async fn admitted_within<T>(
    env: &impl Env,
    limit: Duration,
    admitted: impl Future<Output = Result<T, KeyspaceError>>,
) -> Result<T, KeyspaceError> {
    within(admitted, env.sleep(limit))
        .await
        .ok_or(KeyspaceError::TooManyRequests)?
}

/// Bytes of large writes.
#[derive(Default)]
struct UnderWay {
    bytes: u64,
    /// Bytes that count until a time. Each is a command that copies, so there are few.
    abandoned: Vec<(u64, Now)>,
}

impl UnderWay {
    fn total(&mut self, now: Now) -> u64 {
        self.abandoned.retain(|(_, until)| now < *until);
        self.bytes + self.abandoned.iter().map(|(bytes, _)| bytes).sum::<u64>()
    }
}

/// The large writes of one shard.
#[derive(Default)]
struct WriteWindow {
    under_way: Mutex<UnderWay>,
    line: FairLock,
}

/// What a shard may still grow by.
#[derive(Clone, Copy)]
struct WriteAllowance {
    free_quota: u64,
    room: u64,
}

impl WriteAllowance {
    fn is_spent(self) -> bool {
        self.free_quota.min(self.room) == 0
    }

    /// Whether a large write may join those that are under way in its shard, and in the whole member. Pure.
    fn takes(self, cost: u64, copies: bool, [in_shard, in_member]: [u64; 2]) -> bool {
        if in_shard == 0 {
            return in_member == 0 || in_member + cost <= self.room / FIRST_WRITE_ROOM_PARTS;
        }
        let most = if copies { COPY_WINDOW_BYTES } else { u64::MAX };
        in_shard + cost <= self.free_quota && in_member + cost <= most.min(self.room / ROOM_PARTS)
    }
}

struct CountedWrite {
    window: Arc<WriteWindow>,
    member: Arc<Mutex<UnderWay>>,
    bytes: u64,
    /// Until when it counts if it is dropped before its end.
    lingers_until: Option<Now>,
}

impl Drop for CountedWrite {
    fn drop(&mut self) {
        for under_way in [&self.window.under_way, &*self.member] {
            let mut under_way = under_way.lock();
            under_way.bytes -= self.bytes;
            under_way
                .abandoned
                .extend(self.lingers_until.map(|until| (self.bytes, until)));
        }
    }
}

/// An admitted write.
#[must_use]
pub(crate) struct WritePermit(Option<Box<CountedWrite>>);

impl WritePermit {
    /// Its replica has responded.
    pub(crate) fn end(self) {
        if let Some(mut counted) = self.0 {
            counted.lingers_until = None;
        }
    }
}

pub(crate) struct WriteAdmission<P> {
    platform: P,
    /// Idle ones go when another one comes.
    windows: Mutex<BTreeMap<GroupId, Arc<WriteWindow>>>,
    /// Of all shards.
    under_way: Arc<Mutex<UnderWay>>,
}

fn is_load(command: &Command) -> bool {
    matches!(command, Command::Shard(ShardCommand::Load { .. }))
}

impl<P: Platform> WriteAdmission<P> {
    pub(crate) fn new(platform: P) -> Self {
        Self {
            platform,
            windows: Mutex::default(),
            under_way: Arc::default(),
        }
    }

    /// Bytes that the majority of a shard has room for. A load may take more than its keyspace's shares.
    pub(crate) fn room(&self, group: GroupId, is_load: bool) -> u64 {
        let (platform, tenants) = (&self.platform, self.platform.tenants());
        let keyspace = || tenants.keyspace_of(group);
        let is_over = |space| !is_load && tenants.is_over_share(space, keyspace);
        let own = if platform.short_of_memory() || is_over(SharedSpace::Index) {
            Err(Sickness::MemoryFull)
        } else if is_over(SharedSpace::Volume) {
            Err(Sickness::VolumeFull)
        } else {
            Some(platform.disk_room())
                .filter(|room| *room > 0)
                .ok_or(Sickness::VolumeFull)
        };
        health::majority_room(platform, group, own, &|| (!is_load).then(keyspace))
    }

    /// `bytes` is the command's encoded size.
    ///
    /// # Errors
    /// `NoSpace`; `TooLarge` if it copies too much; `TooManyRequests` if it would wait too long; `Stopped` at a member without a
    /// vote, whose room does not matter.
    pub(crate) async fn admit(
        &self,
        group: GroupId,
        command: &Command,
        bytes: usize,
        cost: WriteCost,
    ) -> Result<WritePermit, KeyspaceError> {
        let grows = needs_room(command);
        if !grows && puts(command) && self.has_spent_exemption(group) && self.allowance(group, command).is_spent() {
            return Err(self.no_space(group));
        }
        if group == GroupId::META || (!grows && matches!(command, Command::Shard(_))) {
            return Ok(WritePermit(None));
        }
        if cost == WriteCost::Large {
            return Box::pin(self.admit_large(group, command, bytes as u64)).await;
        }
        let is_full = if grows {
            self.room(group, is_load(command)) == 0
        } else {
            self.platform.out_of_space()
        };
        if is_full {
            Err(self.no_space(group))
        } else {
            Ok(WritePermit(None))
        }
    }

    fn has_spent_exemption(&self, group: GroupId) -> bool {
        let store = self.platform.store(group).filter(|_| group != GroupId::META);
        store.is_some_and(|store| store.changes_since_compaction(COMPACTION_KEY) >= EXEMPT_PUTS_MAX)
    }

    fn no_space(&self, group: GroupId) -> KeyspaceError {
        if self.platform.is_voter(group) {
            OpError::NoSpace.into()
        } else {
            KeyspaceError::Stopped
        }
    }

    fn allowance(&self, group: GroupId, command: &Command) -> WriteAllowance {
        let tenants = self.platform.tenants();
        let quota = tenants.get(tenants.keyspace_of(group)).quota_bytes();
        let held = || size_here(&self.platform, group).unwrap_or_default();
        let free_quota = quota
            .filter(|_| !is_load(command))
            .map_or(u64::MAX, |quota| quota.saturating_sub(held()));
        let room = self.room(group, is_load(command));
        WriteAllowance { free_quota, room }
    }

    fn window(&self, group: GroupId) -> Arc<WriteWindow> {
        let mut windows = self.windows.lock();
        if !windows.contains_key(&group) {
            let now = self.platform.now();
            windows.retain(|_, window| Arc::strong_count(window) > 1 || window.under_way.lock().total(now) > 0);
        }
        Arc::clone(windows.entry(group).or_default())
    }

    async fn admit_large(&self, group: GroupId, command: &Command, bytes: u64) -> Result<WritePermit, KeyspaceError> {
        let (platform, window, keys) = (&self.platform, self.window(group), copied_keys(command));
        let store = platform.store(group).ok_or(KeyspaceError::Stopped)?;
        let copied = |least: u64| keys.iter().map(|key| store.stored_bytes(key).max(least)).sum::<u64>();
        let (cost, copies) = (bytes + copied(COPY_BYTES_ASSUMED), !keys.is_empty());
        let counters = [&window.under_way, &*self.under_way];
        let fits = || {
            let (allowance, now) = (self.allowance(group, command), platform.now());
            if allowance.is_spent() {
                return Err(self.no_space(group));
            }
            Ok(allowance.takes(cost, copies, counters.map(|counter| counter.lock().total(now))))
        };
        // Commands that copy stand in line in any case, or a large one would never find the window empty.
        let mut turn = None;
        if copies || !fits()? {
            let tenants = platform.tenants();
            let memory = tenants
                .memory()
                .try_reserve(tenants.account(group, MemoryUse::Copy), bytes);
            let _memory = memory.ok_or(KeyspaceError::TooManyRequests)?;
            let wait = async {
                let turn = window.line.lock().await;
                while !fits()? {
                    platform.sleep(WAIT_STEP).await;
                }
                Ok::<_, KeyspaceError>(turn)
            };
            turn = Some(
                within(wait, platform.sleep(WAIT_MAX))
                    .await
                    .ok_or(KeyspaceError::TooManyRequests)??,
            );
        }
        let copied_max = COMMAND_COPIES_MIN.max(platform.deletion_bytes_max() / COMMAND_COPIES_SHARE);
        if cost - bytes > copied_max {
            // This replica may lack the puts that made the values large.
            platform.catch_up(group, Footprint::All).await.map_err(failed)?;
            if copied(0) > copied_max {
                return Err(KeyspaceError::TooLarge);
            }
        }
        counters.iter().for_each(|counter| counter.lock().bytes += cost);
        drop(turn);
        Ok(WritePermit(Some(Box::new(CountedWrite {
            window: Arc::clone(&window),
            member: Arc::clone(&self.under_way),
            bytes: cost,
            lingers_until: copies.then(|| platform.now().after(ABANDONED_FOR)),
        }))))
    }
}

/// The keys whose stored values a command may write again, by puts with `ignore_value`.
pub(crate) fn copied_keys(command: &Command) -> Vec<&[u8]> {
    fn collect<'c>(txn: &'c Txn, keys: &mut Vec<&'c [u8]>) {
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Put(put) if put.value.is_none() => keys.push(&put.key),
                Op::Txn(inner) => collect(inner, keys),
                Op::Put(_) | Op::Range(_) | Op::Delete(_) | Op::Lease(_) => {}
            }
        }
    }
    let mut keys = Vec::new();
    match command {
        Command::Put(put) if put.value.is_none() => keys.push(&put.key[..]),
        Command::Txn(txn) | Command::Shard(ShardCommand::Prepare { part: txn, .. }) => collect(txn, &mut keys),
        Command::Put(_) | Command::Delete(_) | Command::Compact(_) | Command::Shard(_) => {}
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Bytes under way in each shard, after one after the other has begun all the writes of a MiB that it may.
    fn flood(shards: usize, allowance: WriteAllowance, copies: bool) -> Vec<u64> {
        let mut under_way = vec![0; shards];
        for shard in 0..shards {
            while allowance.takes(MIB, copies, [under_way[shard], under_way.iter().sum()]) {
                under_way[shard] += MIB;
            }
        }
        under_way
    }

    #[test]
    fn an_abandoned_write_counts_no_longer_because_later_ones_are_abandoned_too() {
        let (member, at) = (Arc::<Mutex<UnderWay>>::default(), |seconds| {
            Now::default().after(Duration::from_secs(seconds))
        });
        for until in [2, 3] {
            let window = Arc::<WriteWindow>::default();
            window.under_way.lock().bytes += MIB;
            member.lock().bytes += MIB;
            drop(CountedWrite {
                window,
                member: Arc::clone(&member),
                bytes: MIB,
                lingers_until: Some(at(until)),
            });
        }
        assert_eq!([1, 2, 3].map(|now| member.lock().total(at(now))), [2 * MIB, MIB, 0]);
    }

    #[test]
    fn any_number_of_floods_takes_a_quarter_of_the_room_and_one_flood_shuts_nobody_out() {
        let allowance = |free_quota, room| WriteAllowance { free_quota, room };
        let unlimited = allowance(u64::MAX, 800 * MIB);
        assert_eq!(flood(1_000, unlimited, false).iter().sum::<u64>(), 200 * MIB);
        assert_eq!(flood(2, unlimited, false), [100 * MIB, MIB]);
        assert_eq!(flood(2, unlimited, true), [COPY_WINDOW_BYTES, MIB]);
        assert_eq!(flood(2, allowance(3 * MIB, 800 * MIB), false), [3 * MIB; 2]);
        assert_eq!(flood(2, allowance(1, 1), false), [MIB, 0]);
    }
}
