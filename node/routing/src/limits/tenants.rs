//! The keyspaces that share this member. Each meets its limits where its clients' requests come in, and has its turn where
//! all of them want the same thing.
//!
//! `althing_shard::tenancy` decides. Here is what it decides about: the limits of the present shard map, and what each
//! keyspace has taken since this member started.

mod exemptions;
mod holds;
pub mod memory;
mod usage;

pub use holds::{ClientPool, TenantHold};
pub use usage::{SharedSpace, TenantStream};

use althing_raft::ids::{GroupId, Now};
use althing_shard::map::KeyspaceId;
use althing_shard::meta::MetaState;
use althing_shard::tenancy::{BURST, Bucket, DEBT_MAX, KeyspaceLimits, WEIGHT_DEFAULT, WEIGHT_MAX};
use althing_store::KeyspaceError;
use holds::HeldBytes;
use memory::{MemoryAccount, MemoryBudget, MemoryUse};
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use usage::MemberUsage;

/// How long a request may have to wait so that its keyspace keeps a rate. One that would wait for longer is refused. etcd's
/// client for Go does not repeat what was refused so, and a short wait spares its users most of these errors. It is half
/// of what kube-apiserver gives etcd to answer its health check.
pub const PATIENCE: Duration = Duration::from_secs(1);
/// How long something waits at most that must not be refused, because a client would lose its leases, its watches or its
/// login. It is less than the 500 ms after which etcd's client for Go repeats the renewal of a lease: the copies would wait
/// too, and all wait ever longer.
const VITAL_WAIT: Duration = Duration::from_millis(400);
/// What new requests owe for large answers, of which more has yet to pass: they wait for half of [`PATIENCE`]. Such answers keep
/// to the rate by themselves, each after a piece that it sends at once. With the pieces of some dozen answers, all new requests
/// would be refused until the last one is through.
const LARGE_DEBT_MAX: Duration = BURST.saturating_add(Duration::from_millis(500));
/// Checks of health that a keyspace beyond its rate may still make in a second. A kube-apiserver makes one or two, and is
/// restarted if they fail.
const HEALTH_PER_SECOND: u64 = 10;

/// What the clients of a keyspace have done at this member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Load {
    /// Requests, refused ones too.
    pub requests: u64,
    /// Requests, watches and connections that were refused because the keyspace was at a limit.
    pub refused: u64,
    /// Bytes of requests and answers.
    pub bytes: u64,
    /// Watches that there are now.
    pub watches: usize,
    /// Connections to the keyspace's own port that there are now.
    pub connections: usize,
}

/// One keyspace at this member.
#[derive(Debug, Default)]
pub struct Tenant {
    /// Whether a rate is limited. Requests of a keyspace without such limits pay for no more than a look at this.
    has_rates: AtomicBool,
    /// 0 without a quota.
    quota_bytes: AtomicU64,
    rates: Mutex<Rates>,
    counts: Counts,
    member: Arc<MemberUsage>,
    held_by_all: Arc<HeldBytes>,
}

/// What [`Load`] says. All threads write it with each request, so it shares no line of a processor's cache with what they only
/// read.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Counts {
    requests: AtomicU64,
    refused: AtomicU64,
    bytes: AtomicU64,
    watches: AtomicUsize,
    connections: AtomicUsize,
    /// Connections to the shared port.
    named_connections: AtomicUsize,
    streams: AtomicUsize,
    held: HeldBytes,
}

#[derive(Debug, Default)]
struct Rates {
    limits: KeyspaceLimits,
    requests: Bucket,
    /// What the pieces of large answers wait for.
    bytes: Bucket,
    /// The same bytes, as far as new requests wait for them.
    owed: Bucket,
    /// Checks of health beyond the rate of requests.
    health: Bucket,
    heartbeats: Bucket,
    updates: Bucket,
}

impl Rates {
    /// How long a request has to wait that comes now.
    fn wait(&self, now: Now) -> Duration {
        let requests = self.limits.requests_per_second.map(|_| self.requests.wait(now));
        let bytes = self.limits.bytes_per_second.map(|_| self.owed.wait(now));
        requests.max(bytes).unwrap_or_default()
    }

    fn take_request(&mut self, now: Now) {
        if let Some(per_second) = self.limits.requests_per_second {
            self.requests.take(now, u64::from(per_second), 1);
        }
    }
}

/// Whether there are as many as there may be.
pub(crate) fn is_reached(limit: Option<u32>, present: usize) -> bool {
    limit.is_some_and(|limit| present >= usize::try_from(limit).unwrap_or(usize::MAX))
}

impl Tenant {
    fn rates(&self) -> MutexGuard<'_, Rates> {
        self.rates.lock()
    }

    fn set_limits(&self, limits: KeyspaceLimits) {
        let mut rates = self.rates();
        let before = std::mem::replace(&mut rates.limits, limits);
        // What is owed is time, and at a rate that was much too low by mistake it may be hours.
        if before.requests_per_second != limits.requests_per_second {
            rates.requests = Bucket::default();
        }
        if before.bytes_per_second != limits.bytes_per_second {
            (rates.bytes, rates.owed) = <(Bucket, Bucket)>::default();
        }
        drop(rates);
        let has_rates = limits.requests_per_second.is_some() || limits.bytes_per_second.is_some();
        // No order is needed: some requests more or less may come in under the old limits.
        self.has_rates.store(has_rates, Ordering::Relaxed);
    }

    pub(crate) fn quota_bytes(&self) -> Option<u64> {
        Some(self.quota_bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// Whether a rate of the keyspace is limited.
    pub(crate) fn is_limited(&self) -> bool {
        self.has_rates.load(Ordering::Relaxed)
    }

    /// A request comes. Says how long it has to wait.
    ///
    /// # Errors
    /// `TooManyRequests` if it would wait for longer than [`PATIENCE`].
    pub(crate) fn admit(&self, now: impl FnOnce() -> Now) -> Result<Duration, KeyspaceError> {
        self.counts.requests.fetch_add(1, Ordering::Relaxed);
        if !self.is_limited() {
            return Ok(Duration::ZERO);
        }
        let (now, mut rates) = (now(), self.rates());
        let wait = rates.wait(now);
        if wait > PATIENCE {
            return Err(self.refuse());
        }
        rates.take_request(now);
        Ok(wait)
    }

    /// A renewal of a lease comes, a new watch, or something else that is never refused. Says how long it has to wait: not for
    /// bytes, and never for long. Beyond that it costs the keyspace nothing, so it keeps other requests waiting for no longer.
    pub(crate) fn admit_vital(&self, now: impl FnOnce() -> Now) -> Duration {
        self.counts.requests.fetch_add(1, Ordering::Relaxed);
        if !self.is_limited() {
            return Duration::ZERO;
        }
        let (now, mut rates) = (now(), self.rates());
        if rates.limits.requests_per_second.is_none() {
            return Duration::ZERO;
        }
        let wait = rates.requests.wait(now).min(VITAL_WAIT);
        if wait < VITAL_WAIT {
            rates.take_request(now);
        }
        wait
    }

    /// A request that [`Tenant::admit`] has refused turns out to check whether the keyspace is healthy. It is, if it is busy.
    ///
    /// # Errors
    /// `TooManyRequests` if there are too many of them, too.
    pub(crate) fn admit_health(&self, now: impl FnOnce() -> Now) -> Result<(), KeyspaceError> {
        let (now, mut rates) = (now(), self.rates());
        if rates.health.wait(now).is_zero() {
            rates.health.take(now, HEALTH_PER_SECOND, 1);
            Ok(())
        } else {
            Err(KeyspaceError::TooManyRequests)
        }
    }

    /// A piece of a request or an answer passes. Says how long `more` of it has to wait, if there is more.
    pub(crate) fn transfer(&self, bytes: usize, more: bool, now: impl FnOnce() -> Now) -> Duration {
        let bytes = bytes as u64;
        self.counts.bytes.fetch_add(bytes, Ordering::Relaxed);
        if !self.is_limited() {
            return Duration::ZERO;
        }
        let mut rates = self.rates();
        let Some(per_second) = rates.limits.bytes_per_second else {
            return Duration::ZERO;
        };
        let now = now();
        if !more {
            rates.owed.owe(now, per_second, bytes);
            // Nothing is forgiven while large answers wait for longer: they make up for it.
            if rates.bytes.wait(now) > DEBT_MAX {
                rates.bytes.take(now, per_second, bytes);
            } else {
                rates.bytes.owe(now, per_second, bytes);
            }
            return Duration::ZERO;
        }
        rates.owed.owe_at_most(now, per_second, bytes, LARGE_DEBT_MAX);
        rates.bytes.take(now, per_second, bytes);
        rates.bytes.wait(now)
    }

    /// A client connects to the keyspace's own port. `None`: there are as many connections as there may be.
    #[must_use]
    pub fn connect(self: &Arc<Self>) -> Option<TenantConnection> {
        let limit = self.rates().limits.connections;
        if is_reached(limit, self.counts.connections.fetch_add(1, Ordering::Relaxed)) {
            self.counts.connections.fetch_sub(1, Ordering::Relaxed);
            self.refuse();
            return None;
        }
        Some(TenantConnection::new(self, false))
    }

    /// Counts something as refused because of a limit. Returns what its client is told.
    pub(crate) fn refuse(&self) -> KeyspaceError {
        self.counts.refused.fetch_add(1, Ordering::Relaxed);
        KeyspaceError::TooManyRequests
    }

    /// What its clients have done here.
    #[must_use]
    pub fn load(&self) -> Load {
        let counts = &self.counts;
        Load {
            requests: counts.requests.load(Ordering::Relaxed),
            refused: counts.refused.load(Ordering::Relaxed),
            bytes: counts.bytes.load(Ordering::Relaxed),
            watches: counts.watches.load(Ordering::Relaxed),
            connections: counts.connections.load(Ordering::Relaxed),
        }
    }
}

/// A connection of a keyspace's client; it counts until this is dropped.
#[derive(Debug)]
pub struct TenantConnection {
    tenant: Arc<Tenant>,
    /// Whether it is to the shared port.
    is_named: bool,
}

impl TenantConnection {
    /// The tenant has counted it already.
    fn new(tenant: &Arc<Tenant>, is_named: bool) -> Self {
        tenant.member.connections.fetch_add(1, Ordering::Relaxed);
        let tenant = Arc::clone(tenant);
        Self { tenant, is_named }
    }
}

impl Drop for TenantConnection {
    fn drop(&mut self) {
        let counts = &self.tenant.counts;
        let own = if self.is_named {
            &counts.named_connections
        } else {
            &counts.connections
        };
        own.fetch_sub(1, Ordering::Relaxed);
        self.tenant.member.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The watches of one stream, among those of its keyspace. They count until this is dropped.
#[derive(Debug)]
pub(crate) struct TenantWatches {
    pub(crate) tenant: Arc<Tenant>,
    /// So many of the keyspace's watches count for this stream.
    count: usize,
    /// Whether the last new watch found no room.
    full: bool,
}

impl TenantWatches {
    pub(crate) fn new(tenant: Arc<Tenant>) -> Self {
        Self {
            tenant,
            count: 0,
            full: false,
        }
    }

    /// Takes a place for a new watch of the stream, until the next [`TenantWatches::set`]. `false` if there are as many as there
    /// may be. One that looks for a place again and again is refused once.
    pub(crate) fn admit(&mut self) -> bool {
        let limit = self.tenant.rates().limits.watches;
        let watches = &self.tenant.counts.watches;
        let has_share = self.tenant.may_add_watch();
        let is_full = is_reached(limit, watches.fetch_add(1, Ordering::Relaxed)) || !has_share;
        if is_full {
            watches.fetch_sub(1, Ordering::Relaxed);
        } else {
            self.tenant.member.watches.fetch_add(1, Ordering::Relaxed);
            self.count += 1;
        }
        if is_full && !self.full {
            self.tenant.refuse();
        }
        self.full = is_full;
        !is_full
    }

    /// The stream has so many now.
    pub(crate) fn set(&mut self, count: usize) {
        for watches in [&self.tenant.counts.watches, &self.tenant.member.watches] {
            watches.fetch_add(count, Ordering::Relaxed);
            watches.fetch_sub(self.count, Ordering::Relaxed);
        }
        self.count = count;
    }
}

impl Drop for TenantWatches {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// Whose turn it is that something of a Raft group waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Share {
    /// The group's keyspace.
    pub keyspace: KeyspaceId,
    /// Its weight.
    pub weight: u32,
}

impl Share {
    /// The share of groups without a keyspace: the meta group, and groups that are too new for the shard map. All
    /// keyspaces need them.
    pub const CLUSTER: Self = Self {
        keyspace: KeyspaceId(0),
        weight: WEIGHT_MAX,
    };
}

/// The shares of all groups. It is empty while there is one keyspace: then no turns are taken.
#[derive(Debug, Default)]
pub struct Shares(ShareTables);

#[derive(Debug, Default)]
struct ShareTables {
    groups: BTreeMap<GroupId, Share>,
    weights: BTreeMap<KeyspaceId, u32>,
    /// The keyspace, if there is no other.
    only: Option<KeyspaceId>,
}

impl Shares {
    fn of_map(map: &MetaState) -> Self {
        if map.keyspaces.len() < 2 {
            return Self(ShareTables {
                only: Some(map.default_keyspace()),
                ..ShareTables::default()
            });
        }
        let share = |keyspace| {
            let record = map.keyspaces.get(&keyspace)?;
            let weight = record.limits.weight();
            Some(Share { keyspace, weight })
        };
        let shards = map.shards.iter();
        Self(ShareTables {
            groups: shards
                .filter_map(|(group, shard)| Some((*group, share(shard.keyspace)?)))
                .collect(),
            weights: map
                .keyspaces
                .iter()
                .map(|(id, record)| (*id, record.limits.weight()))
                .collect(),
            only: None,
        })
    }

    /// Whether there is only one keyspace.
    #[must_use]
    pub fn are_one(&self) -> bool {
        self.0.groups.is_empty()
    }

    /// How many keyspaces there are.
    #[must_use]
    pub fn keyspaces(&self) -> usize {
        self.0.weights.len().max(1)
    }

    /// The weight of a keyspace; the default one if it is not known.
    #[must_use]
    pub fn weight_of(&self, keyspace: KeyspaceId) -> u32 {
        self.0.weights.get(&keyspace).copied().unwrap_or(WEIGHT_DEFAULT)
    }

    /// The share of a group.
    #[must_use]
    pub fn of(&self, group: GroupId) -> Share {
        self.0.groups.get(&group).copied().unwrap_or(Share::CLUSTER)
    }
}

/// The keyspaces of a member.
#[derive(Debug, Default)]
pub struct Tenants {
    all: RwLock<BTreeMap<KeyspaceId, Arc<Tenant>>>,
    shares: RwLock<Arc<Shares>>,
    /// The shards of keyspaces that have used up their quota.
    full: RwLock<BTreeSet<GroupId>>,
    memory: Arc<MemoryBudget>,
    default_quota: OnceLock<u64>,
    usage: Arc<MemberUsage>,
    held: Arc<HeldBytes>,
    platform: OnceLock<Arc<Tenant>>,
}

impl Tenants {
    fn new_tenant(&self) -> Arc<Tenant> {
        Arc::new(Tenant {
            member: Arc::clone(&self.usage),
            held_by_all: Arc::clone(&self.held),
            ..Tenant::default()
        })
    }

    /// The backups of all keyspaces. They have no limits, and one share of the member together.
    #[must_use]
    pub fn platform(&self) -> &Arc<Tenant> {
        self.platform.get_or_init(|| self.new_tenant())
    }

    /// A keyspace, also if the shard map does not have it yet.
    #[must_use]
    pub fn get(&self, keyspace: KeyspaceId) -> Arc<Tenant> {
        let all = self.all.read();
        if let Some(tenant) = all.get(&keyspace) {
            return Arc::clone(tenant);
        }
        drop(all);
        let mut all = self.all.write();
        Arc::clone(all.entry(keyspace).or_insert_with(|| self.new_tenant()))
    }

    /// The memory for the responses of all keyspaces.
    #[must_use]
    pub fn memory(&self) -> &Arc<MemoryBudget> {
        &self.memory
    }

    /// The account of a group's keyspace.
    #[must_use]
    pub fn account(&self, group: GroupId, purpose: MemoryUse) -> MemoryAccount {
        let shares = self.shares();
        MemoryAccount(shares.0.only.unwrap_or_else(|| shares.of(group).keyspace), purpose)
    }

    /// Gives the default keyspace a quota for as long as the shard map has none. To be called before the first map.
    pub fn assume_default_quota(&self, bytes: u64) {
        self.default_quota.get_or_init(|| bytes);
    }

    /// The present shares.
    #[must_use]
    pub fn shares(&self) -> Arc<Shares> {
        Arc::clone(&self.shares.read())
    }

    /// Whether the group is a shard of a keyspace that has used up its quota.
    #[must_use]
    pub fn is_full(&self, group: GroupId) -> bool {
        self.full.read().contains(&group)
    }

    /// Follows a new shard map.
    pub fn update(&self, map: &MetaState) {
        let mut all = self.all.write();
        for (keyspace, record) in &map.keyspaces {
            let tenant = all.entry(*keyspace).or_insert_with(|| self.new_tenant());
            tenant.set_limits(record.limits);
            let assumed = self.default_quota.get().filter(|_| record.is_default());
            let quota = record.quota_bytes.or(assumed.copied());
            tenant.quota_bytes.store(quota.unwrap_or_default(), Ordering::Relaxed);
        }
        // One that is in use stays, because its user would miss its next limits.
        all.retain(|keyspace, tenant| map.keyspaces.contains_key(keyspace) || Arc::strong_count(tenant) > 1);
        drop(all);
        self.usage.is_shared.store(map.keyspaces.len() > 1, Ordering::Relaxed);
        *self.shares.write() = Arc::new(Shares::of_map(map));
        let is_full = |keyspace| map.keyspaces.get(&keyspace).is_some_and(|record| record.full);
        let full = map.shards.iter().filter(|(_, shard)| is_full(shard.keyspace));
        *self.full.write() = full.map(|(group, _)| *group).collect();
    }
}

#[cfg(test)]
mod tests;
