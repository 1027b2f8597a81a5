//! What the leader of the meta group does for tenants unasked: it ends freezes and loads whose loader has died or that do not fit,
//! finishes deletions and their erasures, and raises the cluster's level.

use super::Context;
use super::error::ApiError;
use super::layout::check_leads;
use super::migration::{MoverMessages, close_departing};
use super::overview::ask_all;
use super::tenants::close_deleted;
use crate::clock::wall_seconds;
use crate::diagnostics::descriptions::Question;
use crate::storage::groups::Store;
use althing_admin::migration;
use althing_admin::staging::{EXPIRY_SECONDS, FREEZE_SECONDS_MAX, RENEW_SECONDS};
use althing_raft::ids::{GroupId, Now};
use althing_routing::platform::Replicas;
use althing_shard::map::{FeatureLevel, KeyspaceId};
use althing_shard::meta::MetaChange;
use althing_shard::meta::tenants::{DepartureRecord, InPlaceProgress, TenantChange, TenantMap};
use althing_store::codec::encode_command;
use althing_store::ops::Command;
use bytes::BytesMut;
use futures::StreamExt;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);
const ERASURE_INTERVAL: Duration = Duration::from_secs(2);
/// A load that has not been renewed for so long gives way to another, and loses its freeze.
pub(super) const IDLE_AFTER: Duration = Duration::from_secs(4 * RENEW_SECONDS);
/// Tenants that one loop closes at a time.
const CLOSES_MAX: usize = 32;

/// When each load, and the freeze of each closure, was last heard of. A new leader counts from its first look, so no clocks are compared.
#[derive(Default)]
pub(crate) struct LoadRenewals {
    heard: Mutex<BTreeMap<KeyspaceId, Now>>,
    pub(super) movers: MoverMessages,
}

impl LoadRenewals {
    fn all(&self) -> MutexGuard<'_, BTreeMap<KeyspaceId, Now>> {
        self.heard.lock()
    }

    pub(super) fn renew(&self, id: KeyspaceId, now: Now) {
        self.all().insert(id, now);
    }

    fn silence(&self, id: KeyspaceId, now: Now) -> Duration {
        now.since(now.min(*self.all().entry(id).or_insert(now)))
    }

    pub(super) fn is_idle(&self, id: KeyspaceId, now: Now) -> bool {
        self.silence(id, now) >= IDLE_AFTER
    }
}

/// Runs until the task is aborted.
pub(crate) async fn run(context: Context) {
    // Side by side, so that lost shards of a deleted tenant prolong no freeze.
    tokio::join!(
        expire_loads(&context),
        close_departures_in_doubt(&context),
        finish_deletions(&context),
        follow_erasures(&context),
        raise_level(&context),
        super::host_names::close_when_unused(&context)
    );
}

/// Makes a change, unless it is empty by the cached map: an idle cluster then sends no message for it. The next round repeats a failed one.
async fn update(context: &Context, compute: &(dyn Fn(TenantMap<'_>) -> TenantChange + Sync)) -> bool {
    let is_due = !compute(context.tenants(&context.shard_maps.current())).is_empty();
    let postponed = |error: &ApiError| tracing::debug!(%error, "the upkeep of tenants waits");
    is_due
        && context
            .update(&|map| Ok(compute(map)))
            .await
            .inspect_err(postponed)
            .is_ok()
}

fn new_token() -> Option<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).ok()?;
    Some(format!("{:032x}", u128::from_le_bytes(bytes)))
}

fn frozen_departures(map: TenantMap<'_>) -> Vec<DepartureRecord> {
    let frozen = map.state().keyspaces.values().filter(|record| record.frozen.is_some());
    frozen.filter_map(|record| map.departure(&record.name).ok()?).collect()
}

/// Their targets may serve, so they must not answer reads.
async fn close_departures_in_doubt(context: &Context) {
    let mut closed: BTreeSet<u64> = BTreeSet::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if check_leads(context).is_err() {
            continue;
        }
        let mut in_doubt = frozen_departures(context.tenants(&context.shard_maps.current()));
        in_doubt.retain(|departure| departure.is_in_doubt(wall_seconds()));
        let before = &closed;
        let close = |departure: DepartureRecord| async move {
            let (keyspace, operation) = (&departure.keyspace, departure.operation);
            if !before.contains(&operation) {
                close_departing(context, keyspace, operation).await.ok()?;
                tracing::warn!(
                    keyspace,
                    to = departure.to_name,
                    "the target of an interrupted move may serve, so its tenant stays closed until the migration runs again"
                );
            }
            Some(operation)
        };
        let closes = futures::stream::iter(in_doubt).map(close).buffer_unordered(CLOSES_MAX);
        closed = closes.filter_map(std::future::ready).collect().await;
    }
}

async fn expire_loads(context: &Context) {
    let mut frozen_since: BTreeMap<u64, Now> = BTreeMap::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let before = std::mem::take(&mut frozen_since);
        if check_leads(context).is_err() {
            context.renewals.all().clear();
            continue;
        }
        let (cached, seen, now) = (
            context.shard_maps.current(),
            context.scheduler.seen(),
            context.clock.now(),
        );
        let map = context.tenants(&cached);
        context
            .renewals
            .all()
            .retain(|id, _| map.load(*id).is_ok() || map.closure(*id).is_some());
        context.renewals.movers.retain(|id| map.load(id).is_ok());
        for departure in frozen_departures(map) {
            let (keyspace, operation) = (&departure.keyspace, departure.operation);
            let since = *frozen_since
                .entry(operation)
                .or_insert(before.get(&operation).copied().unwrap_or(now));
            let is_over = now.since(since).as_secs() >= migration::FREEZE_SECONDS_MAX;
            if is_over
                && update(context, &|map| {
                    map.expire_departure(keyspace, operation, wall_seconds())
                })
                .await
            {
                tracing::warn!(keyspace, "the freeze of a migration has expired");
            }
        }
        let frozen = cached
            .state
            .keyspaces
            .iter()
            .filter(|(_, record)| record.frozen.is_some());
        let closures = Vec::from_iter(frozen.filter_map(|(id, _)| Some((*id, map.closure(*id)?))));
        for (id, closure) in closures.into_iter().filter(|(_, closure)| closure.closed_at.is_none()) {
            let is_over = context.renewals.silence(id, now).as_secs() >= FREEZE_SECONDS_MAX;
            let abandon = |map: TenantMap<'_>| {
                map.abandon_closure(id, closure.operation, wall_seconds())
                    .inspect_err(|error| tracing::warn!(keyspace = id.0, %error, "a fenced keyspace cannot be closed"))
                    .unwrap_or_default()
            };
            if is_over && update(context, &abandon).await {
                tracing::warn!(
                    keyspace = id.0,
                    closed = closure.is_fenced,
                    "the freeze of a promotion has expired"
                );
            }
        }
        for (id, load) in Vec::from_iter(map.loads()) {
            let (failure, silence) = (map.load_failure(id, &seen), context.renewals.silence(id, now));
            if failure.is_some() || load.standby_of.is_none() && silence.as_secs() >= EXPIRY_SECONDS {
                if update(context, &|map| map.cancel_load(id, failure.clone(), wall_seconds())).await {
                    tracing::warn!(load = id.0, ?failure, ?silence, "a load is given up");
                }
            } else if let Some(operation) = load.freeze {
                let since = before.get(&operation).copied().unwrap_or(now);
                frozen_since.insert(operation, since);
                let is_over = silence >= IDLE_AFTER || now.since(since).as_secs() >= FREEZE_SECONDS_MAX;
                if is_over && update(context, &|map| map.thaw(id, operation)).await {
                    tracing::warn!(load = id.0, "the freeze of a load has expired");
                }
            }
        }
    }
}

async fn raise_level(context: &Context) {
    let (mut load, expiry) = (InPlaceProgress::default(), Duration::from_secs(EXPIRY_SECONDS));
    while context.shard_maps.current().tenants.level() < FeatureLevel::CURRENT {
        tokio::time::sleep(INTERVAL).await;
        if check_leads(context).is_err() {
            load = InPlaceProgress::default();
            continue;
        }
        let rows = context
            .tenants(&context.shard_maps.current())
            .in_place_rows(&context.scheduler.seen());
        if !load.holds_level(rows, context.clock.now(), expiry) {
            update(context, &|map| map.raise_level()).await;
        }
    }
}

async fn finish_deletions(context: &Context) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if check_leads(context).is_err() {
            continue;
        }
        update(context, &|map| map.upkeep(wall_seconds(), new_token)).await;
        let deleted: Vec<KeyspaceId> = context.tenants(&context.shard_maps.current()).deleted().collect();
        let finish = |id: KeyspaceId| async move {
            let closed = close_deleted(context, id).await;
            update(context, &|map| {
                // A closed tenant serves nobody, and may wait for days.
                let silent = map.awaited_close(id).map(|_| context.silent_members(map));
                map.advance_deletion_without(&silent.unwrap_or_default(), id, closed, wall_seconds())
            })
            .await;
        };
        futures::stream::iter(deleted)
            .for_each_concurrent(CLOSES_MAX, finish)
            .await;
    }
}

/// Earlier maps have a keyspace's split keys, users and roles. A compaction keeps the keys that were deleted at its own revision, so a
/// further version comes first. Returns whether both are applied.
async fn compact_maps_through(context: &Context, meta: &Store, version: u64) -> bool {
    let propose = |command: Command| {
        let mut encoded = BytesMut::new();
        encode_command(&command, &mut encoded);
        context.layer.platform.propose(GroupId::META, encoded.freeze())
    };
    propose(Command::Txn(MetaChange::default().into_txn(version)))
        .await
        .is_ok()
        && propose(Command::Compact(meta.current_revision())).await.is_ok()
}

async fn follow_erasures(context: &Context) {
    loop {
        tokio::time::sleep(ERASURE_INTERVAL).await;
        let Some(meta) = context
            .member
            .stores
            .get(GroupId::META)
            .filter(|_| check_leads(context).is_ok())
        else {
            continue;
        };
        let cached = context.shard_maps.current();
        let due = context.tenants(&cached).due_erasures(wall_seconds());
        let members = cached.state.members.keys().copied();
        let awaited = Vec::from_iter(members.filter(|member| cached.tenants.erasure_due_at(*member).is_some()));
        let version = cached.state.version;
        drop(cached);
        if !due.is_empty() && compact_maps_through(context, &meta, version).await {
            update(context, &|map| map.begin_erasures(&due)).await;
        }
        let reports = ask_all::<u64>(context, awaited, Question::ErasedVersion).await;
        let reported = BTreeMap::from_iter(
            reports
                .into_iter()
                .filter_map(|(member, version)| Some((member, version.ok()?))),
        );
        update(context, &|map| map.advance_erasures(&reported, wall_seconds())).await;
    }
}
