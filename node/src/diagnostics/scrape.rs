//! The metrics page, with the gauges that are set only when the page is read.
//!
//! Clients read it without a login, and it shows all groups of the member. So requests that come together share one page, of whatever keyspace
//! they are, and the member rests after each.

use crate::diagnostics::memory::MemoryParts;
use crate::diagnostics::recorder::Recorder;
use crate::memory_limit::MemoryLimit;
use crate::net::connection_limits::ConnectionSlots;
use crate::replica::Replicas;
use crate::replica::handle::ReplicaHandle;
use crate::setup::Setup;
use crate::storage::groups::{Groups, Store};
use crate::storage::volume_status::VolumeStatus;
use crate::telemetry::Fold;
use crate::telemetry::metrics::{Keyspace, MemoryPart, Metrics, Shard, ShardPeer};
use althing_api::OneLook;
use althing_raft::ids::GroupId;
use althing_raft::io::Role;
use althing_routing::health::MemberHealth;
use althing_routing::limits::tenants::Tenants;
use althing_routing::replicas::group_status::GroupStatus;
use althing_routing::shard_map::ShardMap;
use althing_shard::map::{KeyspaceId, Route, RouteTable};
use althing_shard::multi_raft::GroupView;
use althing_shard::route::home_of_leases;
use althing_store::StoreSize;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::time::sleep_until;

/// How many times as long as it took to write a page the member writes no other one. So pages take a tenth of a thread at most.
const REST: u32 = 9;
/// Longest rest: a member under so much load that a page takes long is the one to look at, and scrapers wait for some seconds only.
const REST_MAX: Duration = Duration::from_secs(1);

/// Writes the metrics page.
pub(crate) struct Scraper {
    pub(crate) metrics: Arc<Metrics>,
    replicas: Arc<ReplicaHandle>,
    status: Arc<GroupStatus>,
    stores: Arc<Groups>,
    tenants: Arc<Tenants>,
    health: Arc<MemberHealth>,
    volume: Arc<VolumeStatus>,
    memory_limit: Arc<MemoryLimit>,
    /// Knows when the volume and the quotas will be full.
    recorder: Arc<Recorder>,
    /// The connections of clients.
    client_slots: Arc<ConnectionSlots>,
    memory: Arc<MemoryParts>,
    pages: OneLook<Option<Arc<str>>>,
    /// When the next page may be written.
    rested: Mutex<Option<Instant>>,
}

impl Scraper {
    /// For the metrics of the node that has these replicas.
    #[must_use]
    pub(crate) fn new(
        setup: &Setup,
        replicas: &Replicas,
        volume: Arc<VolumeStatus>,
        recorder: Arc<Recorder>,
        client_slots: Arc<ConnectionSlots>,
        memory: Arc<MemoryParts>,
    ) -> Self {
        Self {
            metrics: Arc::clone(&setup.metrics),
            replicas: Arc::clone(&replicas.handle),
            status: Arc::clone(&replicas.status),
            stores: Arc::clone(&replicas.stores),
            tenants: Arc::clone(&replicas.tenants),
            health: Arc::clone(&replicas.health),
            volume,
            memory_limit: Arc::clone(&setup.memory_limit),
            recorder,
            client_slots,
            memory,
            pages: OneLook::default(),
            rested: Mutex::default(),
        }
    }

    /// The page; `None` if the node goes down.
    pub(crate) async fn text(self: &Arc<Self>, shard_map: Arc<ShardMap>) -> Option<Arc<str>> {
        let this = Arc::clone(self);
        self.pages.share(|| this.write(shard_map)).await
    }

    /// Writes a page. It reads the engine's size from the file system, so that is done on a thread that may wait.
    async fn write(self: Arc<Self>, shard_map: Arc<ShardMap>) -> Option<Arc<str>> {
        let rested = *self.rested.lock();
        if let Some(rested) = rested {
            sleep_until(rested.into()).await;
        }
        let began = Instant::now();
        let views = self.replicas.views().await;
        let this = Arc::clone(&self);
        let page = tokio::task::spawn_blocking(move || this.page(&shard_map, &views)).await;
        let rest = (began.elapsed() * REST).min(REST_MAX);
        *self.rested.lock() = Some(Instant::now() + rest);
        match page {
            Ok(page) => Some(page.into()),
            Err(error) => {
                tracing::warn!(%error, "the metrics page is not written");
                None
            }
        }
    }

    fn page(&self, shard_map: &ShardMap, views: &[(GroupId, GroupView)]) -> String {
        let metrics = &self.metrics;
        metrics.keep_shards(views.iter().map(|(group, _)| group.0));
        let _scraping = metrics.begin_scrape();
        for (group, view) in views {
            set_raft(metrics, *group, view);
        }
        let mut total = StoreSize::default();
        let stores = self.stores.all();
        // The engine's files are theirs in common.
        if let Some((_, any)) = stores.first() {
            match any.size() {
                Ok(size) => total.on_disk = size.on_disk,
                Err(error) => tracing::warn!(%error, "the engine does not say its size"),
            }
        }
        for (group, store) in stores {
            set_size(metrics, group, &store, &mut total);
        }
        metrics.store_bytes.set(number(total.on_disk));
        metrics.store_bytes_in_use.set(number(total.in_use));
        metrics.store_keys.set(number(total.keys));
        let short_of_space = self.volume.short_of_space() || self.memory_limit.is_reached();
        // A keyspace that was dropped while it was full is full no more.
        metrics.writes_refused.clear();
        metrics.keyspace_full_in.clear();
        metrics.keyspace_retained.clear();
        metrics.keyspace_quota_used.clear();
        let forecasts = self.recorder.forecasts();
        let full_in = |keyspace: &str| {
            let forecast = forecasts.iter().find(|forecast| forecast.keyspace == keyspace);
            forecast.map_or(f64::INFINITY, |forecast| forecast.seconds as f64)
        };
        // Without a keyspace, it is the volume.
        metrics.volume_full_in.set(full_in(""));
        for (id, table) in shard_map.tables() {
            let load = self.tenants.get(id).load();
            let has_replica = table
                .shards()
                .iter()
                .any(|route| self.stores.get(route.group).is_some());
            // So the series of a cluster grow with its replicas, and not with members times keyspaces.
            if !shard_map.state.is_default(id) && !has_replica && load.requests == 0 && load.refused == 0 {
                continue;
            }
            let record = shard_map.state.keyspaces.get(&id);
            if record.is_some_and(|record| shard_map.tenants.hides(id, record)) {
                continue;
            }
            self.set_revision(shard_map, id, table);
            if let Some(record) = record {
                let keyspace = Keyspace {
                    keyspace: record.name.clone(),
                };
                let refused = metrics.writes_refused.get_or_create_owned(&keyspace);
                let is_needed =
                    |route: &Route| self.stores.get(route.group).is_some() && !self.health.is_withdrawn(route.group);
                refused.set(i64::from(
                    (short_of_space && table.shards().iter().any(is_needed)) || table.full,
                ));
                let keyspace_full_in = metrics.keyspace_full_in.get_or_create_owned(&keyspace);
                keyspace_full_in.set(full_in(&record.name));
                let quota_used = metrics.keyspace_quota_used.get_or_create_owned(&keyspace);
                quota_used.set(self.recorder.quota_used(&record.name));
                let here = table.shards().iter().filter_map(|route| self.stores.get(route.group));
                let retained: u64 = here.map(|store| store.rows_size().retained).sum();
                let keyspace_retained = metrics.keyspace_retained.get_or_create_owned(&keyspace);
                keyspace_retained.set(number(retained));
                metrics.set_load(&keyspace, load);
                if let Some(home) = self.stores.get(home_of_leases(table).group) {
                    let leases = metrics.keyspace_leases.get_or_create_owned(&keyspace);
                    leases.set(number(home.lease_count() as u64));
                }
            }
        }
        metrics.client_connections.set(number(self.client_slots.taken() as u64));
        metrics
            .client_connections_max
            .set(number(self.client_slots.count() as u64));
        let saturation = self.recorder.saturation();
        metrics
            .client_requests_max
            .set(saturation.map_or(f64::INFINITY, |requests| requests as f64));
        // They are counted where bytes pass, and only ever grow.
        let traffic = &self.client_slots.traffic;
        for (counter, bytes) in [
            (&metrics.client_received, &traffic.received),
            (&metrics.client_sent, &traffic.sent),
        ] {
            counter.inner().store(bytes.load(Ordering::Relaxed), Ordering::Relaxed);
        }
        for (part, bytes) in self.memory.look(views).parts {
            let part = MemoryPart { part };
            metrics.memory_parts.get_or_create(&part).set(number(bytes));
        }
        self.set_budgets();
        let sleeping = views.iter().filter(|(_, view)| view.raft.hibernates).count();
        metrics.groups_hibernating.set(number(sleeping as u64));
        let groups = self.status.count();
        metrics.groups.set(number(groups.all as u64));
        metrics.groups_led.set(number(groups.led as u64));
        metrics.groups_leaderless.set(number(groups.leaderless as u64));
        metrics.text()
    }

    fn set_budgets(&self) {
        let (metrics, responses) = (&self.metrics, self.tenants.memory().usage());
        metrics.memory_limit.set(number(self.memory_limit.total()));
        metrics
            .memory_refusals
            .inner()
            .store(responses.refusals, Ordering::Relaxed);
        for (part, ratio) in [
            ("key_index", self.memory_limit.index_ratio()),
            ("responses", responses.used as f64 / responses.capacity as f64),
        ] {
            let part = MemoryPart { part: part.to_owned() };
            metrics.memory_budget_used.get_or_create(&part).set(ratio);
        }
    }

    /// The newest revision of a keyspace that this member knows.
    fn set_revision(&self, shard_map: &ShardMap, id: KeyspaceId, table: &RouteTable) {
        let stores = table.shards().iter().filter_map(|route| self.stores.get(route.group));
        let newest = stores.map(|store| store.current_revision().0).max();
        if let (Some(newest), Some(record)) = (newest, shard_map.state.keyspaces.get(&id)) {
            let keyspace = record.name.clone();
            self.metrics
                .store_revision
                .get_or_create(&Keyspace { keyspace })
                .set(newest);
        }
    }
}

fn number(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

fn set_raft(metrics: &Metrics, group: GroupId, view: &GroupView) {
    let (raft, soft, lease) = (&view.raft, &view.raft.soft, &view.raft.lease);
    let responders = lease.roster.as_ref().map_or(0, |roster| roster.responders().len());
    for (gauge, value, fold) in [
        (&metrics.raft_leader, u64::from(soft.role == Role::Leader), Fold::Sum),
        (&metrics.raft_has_leader, u64::from(soft.leader.is_some()), Fold::Min),
        (&metrics.raft_term, soft.term.0, Fold::Max),
        (&metrics.raft_commit_index, raft.commit.0, Fold::Sum),
        (&metrics.raft_applied_index, view.applied.index.0, Fold::Sum),
        (
            &metrics.apply_lag,
            raft.commit.0.saturating_sub(view.applied.index.0),
            Fold::Max,
        ),
        (&metrics.raft_voters, soft.config.voters.len() as u64, Fold::Max),
        (&metrics.raft_learners, soft.config.learners.len() as u64, Fold::Max),
        (&metrics.reads_local, lease.counts.local, Fold::Sum),
        (&metrics.reads_held, lease.counts.held, Fold::Sum),
        (&metrics.reads_bounced, lease.counts.bounced, Fold::Sum),
        (&metrics.reads_by_index, lease.counts.by_index, Fold::Sum),
        (&metrics.read_lease, u64::from(lease.open), Fold::Min),
        (&metrics.roster_epoch, lease.adopted.epoch.0, Fold::Max),
        (&metrics.roster_responders, responders as u64, Fold::Max),
    ] {
        gauge.fold(Shard { shard: group.0 }, number(value), fold);
    }
    for peer in &raft.progress {
        let labels = ShardPeer {
            shard: group.0,
            peer: peer.member.to_string(),
        };
        let lag = raft.last.index.0.saturating_sub(peer.matched.0);
        metrics.raft_peer_lag.fold(labels, number(lag), Fold::Max);
    }
}

fn set_size(metrics: &Metrics, group: GroupId, store: &Store, total: &mut StoreSize) {
    let size = store.rows_size();
    let labels = || Shard { shard: group.0 };
    metrics.shard_bytes.fold(labels(), number(size.in_use), Fold::Sum);
    metrics.shard_keys.fold(labels(), number(size.keys), Fold::Sum);
    total.in_use += size.in_use;
    // The shard map's rows are no client's keys.
    if group != GroupId::META {
        total.keys += size.keys;
        total.revisions += size.revisions;
    }
}
