//! Measures this member every few seconds, for `althing why`. `althing-insight` stores the samples and derives the events between two of
//! them; this file only measures.
//!
//! It asks neither the event loop nor the disk: what it records matters most when these do not answer.

use crate::clock::{Clock, wall_millis};
use crate::health::Health;
use crate::memory_limit::MemoryLimit;
use crate::net::connection_limits::ConnectionSlots;
use crate::platform::{Scheduler, ShardMapCache};
use crate::replica::Replicas;
use crate::setup::Setup;
use crate::storage::groups::Groups;
use crate::storage::volume_status::VolumeStatus;
use crate::telemetry::OTHERS;
use crate::telemetry::metrics::{Metrics, Outcome, Proposal, Shard};
use crate::telemetry::process::{ProcessUsage, threads};
use crate::telemetry::recent::{Events, Led, RequestKind};
use crate::transport::Transport;
use althing_admin::Forecast;
use althing_admin::history::{EventKind, History, HistoryEvent, HistoryQuery};
use althing_insight::{Look, Ring, SAMPLE_SECONDS, Sample, Series, Space, Spaces, condense};
use althing_raft::ids::{GroupId, MemberId, Term};
use althing_routing::limits::tenants::Tenants;
use althing_routing::replicas::group_status::GroupStatus;
use althing_routing::replicas::member_info::MemberInfo;
use althing_routing::shard_map::ShardMap;
use althing_shard::map::RouteTable;
use althing_shard::route::home_of_leases;
use althing_shard::scheduler::Observed;
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::available_parallelism;
use std::time::Duration;

/// A sample that comes so much too late is an event. Busy machines are late by less than a second.
const PAUSE_MIN: Duration = Duration::from_secs(2);

/// Records how this member is.
pub(crate) struct Recorder {
    clock: Clock,
    metrics: Arc<Metrics>,
    status: Arc<GroupStatus>,
    stores: Arc<Groups>,
    tenants: Arc<Tenants>,
    volume: Arc<VolumeStatus>,
    memory_limit: Arc<MemoryLimit>,
    health: Arc<Health>,
    /// The connections of clients.
    client_slots: Arc<ConnectionSlots>,
    /// How many this process may use.
    processors: f64,
    ring: Mutex<Ring>,
    spaces: Mutex<Spaces>,
    /// The share of its quota that each keyspace held at the last sample, by name.
    quotas_used: Mutex<BTreeMap<String, f64>>,
}

/// What only ever grows, as it was at the last sample.
#[derive(Debug, Default)]
struct Totals {
    received: u64,
    sent: u64,
    limited: u64,
    processor: f64,
    /// Seconds of processor time, by thread.
    threads: BTreeMap<u32, f64>,
    /// Applied commands of clients, by shard.
    proposals: BTreeMap<u64, u64>,
}

/// What the recorder knows from its last sample.
struct Before {
    /// Since the process started.
    at: Duration,
    look: Look,
    totals: Totals,
    /// The leaders that it has heard of.
    leaders: BTreeMap<GroupId, (MemberId, Term)>,
}

/// Names of members.
struct Names(BTreeMap<MemberId, String>);

impl Names {
    fn of(&self, member: MemberId) -> String {
        let name = self.0.get(&member).filter(|name| !name.is_empty());
        name.cloned().unwrap_or_else(|| member.to_string())
    }
}

impl Recorder {
    /// For the member that has these replicas.
    #[must_use]
    pub(crate) fn new(
        setup: &Setup,
        replicas: &Replicas,
        volume: Arc<VolumeStatus>,
        health: Arc<Health>,
        client_slots: Arc<ConnectionSlots>,
    ) -> Self {
        Self {
            clock: setup.clock,
            metrics: Arc::clone(&setup.metrics),
            status: Arc::clone(&replicas.status),
            stores: Arc::clone(&replicas.stores),
            tenants: Arc::clone(&replicas.tenants),
            volume,
            memory_limit: Arc::clone(&setup.memory_limit),
            health,
            client_slots,
            processors: available_parallelism().map_or(1.0, |processors| processors.get() as f64),
            ring: Mutex::default(),
            spaces: Mutex::default(),
            quotas_used: Mutex::default(),
        }
    }

    /// What the member remembers of a time.
    #[must_use]
    pub(crate) fn history(&self, query: &HistoryQuery) -> History {
        let now = self.clock.lifetime().as_secs();
        History {
            wall_millis: wall_millis(),
            ..self.ring().read(now, query)
        }
    }

    fn ring(&self) -> MutexGuard<'_, Ring> {
        self.ring.lock()
    }

    /// When the volume and the quotas of keyspaces will be full, the soonest first.
    #[must_use]
    pub(crate) fn forecasts(&self) -> Vec<Forecast> {
        self.spaces().forecasts()
    }

    /// Forecast of the requests a second at which the member has no processor time left, if it has been busy enough to say.
    #[must_use]
    pub(crate) fn saturation(&self) -> Option<u64> {
        self.ring().saturation()
    }

    /// The share of its quota that a keyspace holds; 0 without a quota, or if this member does not know all of its shards.
    #[must_use]
    pub(crate) fn quota_used(&self, keyspace: &str) -> f64 {
        let used = self.quotas_used.lock();
        used.get(keyspace).copied().unwrap_or_default()
    }

    fn spaces(&self) -> MutexGuard<'_, Spaces> {
        self.spaces.lock()
    }

    /// Records until the task is aborted.
    pub(crate) async fn run(
        self: Arc<Self>,
        transport: Arc<Transport>,
        shard_maps: Arc<ShardMapCache>,
        scheduler: Arc<Scheduler>,
    ) {
        let version = env!("CARGO_PKG_VERSION");
        let started = HistoryEvent::new(EventKind::Started, "", format!("started with version {version}"));
        self.ring().note(0, started);
        let mut before = None;
        loop {
            let shard_map = shard_maps.current();
            before = Some(self.record(&transport, &shard_map, before));
            self.record_spaces(&shard_map, &scheduler.seen());
            tokio::time::sleep(Duration::from_secs(SAMPLE_SECONDS)).await;
        }
    }

    /// Takes note of how full the volume is, and each keyspace that has a quota.
    fn record_spaces(&self, shard_map: &ShardMap, seen: &Observed) {
        let volume = self.volume.space();
        let held = volume.size.saturating_sub(volume.free);
        let mut spaces = vec![Space {
            keyspace: String::new(),
            held: (volume.size > 0).then_some(held),
            capacity: held.saturating_add(self.volume.free_for_clients()),
        }];
        for (id, table) in shard_map.tables() {
            let Some(record) = shard_map.state.keyspaces.get(&id) else {
                continue;
            };
            if let Some(quota) = record.quota_bytes {
                spaces.push(Space {
                    keyspace: record.name.clone(),
                    held: self.held_by(table, seen),
                    capacity: quota,
                });
            }
        }
        let share = |space: &Space| {
            Some((
                space.keyspace.clone(),
                space.held? as f64 / space.capacity.max(1) as f64,
            ))
        };
        *self.quotas_used.lock() = spaces.iter().filter_map(share).collect();
        let now = self.clock.lifetime().as_secs();
        self.spaces().record(now, spaces);
    }

    /// Bytes that a keyspace's shards hold. Of those that are not here, only the member that runs the scheduler knows it.
    fn held_by(&self, table: &RouteTable, seen: &Observed) -> Option<u64> {
        let bytes = |group: GroupId| match self.stores.get(group) {
            Some(store) => Some(store.rows_size().without_retained()),
            None => {
                let reports = seen.members.values().filter_map(|member| member.groups.get(&group));
                reports.map(|report| report.bytes).max()
            }
        };
        table.shards().iter().map(|route| bytes(route.group)).sum()
    }

    /// Takes one sample, and notes what has happened since the last one.
    fn record(&self, transport: &Transport, shard_map: &ShardMap, before: Option<Before>) -> Before {
        let now = self.clock.lifetime();
        let names = self.names();
        let look = self.look(transport, shard_map, &names);
        let recent = self.metrics.recent.take_events();
        let mut sample = Sample::default();
        let usage = ProcessUsage::read();
        self.measure(&mut sample, shard_map, usage);
        let (before_look, before_totals, mut leaders, elapsed) = match before {
            Some(before) => (
                Some(before.look),
                before.totals,
                before.leaders,
                Some(now.saturating_sub(before.at)).filter(|elapsed| !elapsed.is_zero()),
            ),
            None => (None, Totals::default(), BTreeMap::new(), None),
        };
        let totals = self.totals(shard_map, usage);
        if let Some(elapsed) = elapsed {
            self.measure_rates(&mut sample, &before_totals, &totals, elapsed.as_secs_f64());
        }
        let mut events = self.leader_events(recent, &names, &mut leaders);
        if let Some(before) = &before_look {
            events.extend(look.events_since(before));
        }
        let late = elapsed.map(|elapsed| elapsed.saturating_sub(Duration::from_secs(SAMPLE_SECONDS)));
        sample.set(Series::Pause, late.map(|late| late.as_secs_f64()));
        if let Some(late) = late.filter(|late| *late >= PAUSE_MIN) {
            let text = format!("was paused for at least {:.0} s", late.as_secs_f64());
            events.push(HistoryEvent::new(EventKind::Paused, "", text));
        }
        let seconds = now.as_secs();
        let mut ring = self.ring();
        condense(events).into_iter().for_each(|event| ring.note(seconds, event));
        ring.record(seconds, sample);
        drop(ring);
        Before {
            at: now,
            look,
            totals,
            leaders,
        }
    }

    fn names(&self) -> Names {
        let members = self.stores.get(GroupId::META).map(|store| store.members());
        let members = members.unwrap_or_default();
        let named = members
            .iter()
            .map(|(member, context)| (*member, MemberInfo::decode(context).name));
        Names(named.collect())
    }

    /// How the member is, as far as changes of it are events.
    fn look(&self, transport: &Transport, shard_map: &ShardMap, names: &Names) -> Look {
        let readiness = self.health.readiness();
        let (missed, connected) = (transport.peers.missed(), transport.peers.connected());
        let missed = missed.into_iter().map(|peer| (names.of(peer), false));
        let connected = connected.into_iter().map(|peer| (names.of(peer), true));
        let shards = self.stores.all();
        let compacted = shards.iter().filter(|(group, _)| *group != GroupId::META);
        let compacted = compacted.filter_map(|(group, store)| Some((group.0, store.compacted_revision()?.0)));
        let [wall, lifetime] = [u128::from(wall_millis()), self.clock.lifetime().as_millis()];
        Look {
            obstacle: if readiness.is_ready() {
                String::new()
            } else {
                readiness.reason
            },
            refuses: self.refusal(shard_map).unwrap_or_default(),
            peers: missed.chain(connected).collect(),
            compacted: compacted.collect(),
            started_at: i64::try_from(wall).unwrap_or_default() - i64::try_from(lifetime).unwrap_or_default(),
        }
    }

    /// Why writes that need space are refused, from what was measured some seconds ago at most.
    fn refusal(&self, shard_map: &ShardMap) -> Option<String> {
        if self.volume.was_short_of_space() {
            let space = self.volume.space();
            let [free, size] = [space.free, space.size].map(|bytes| bytes >> 20);
            return Some(format!("{free} MiB of {size} MiB are free on its volume"));
        }
        if let Some(why) = self.memory_limit.writes_refused() {
            return Some(why);
        }
        let (full, _) = shard_map.tables().find(|(_, table)| table.full)?;
        let name = shard_map.state.keyspaces.get(&full).map(|record| record.name.as_str());
        Some(format!("keyspace {} is at its quota", name.unwrap_or_default()))
    }

    /// Measures what there is now, and what was counted since the last sample.
    fn measure(&self, sample: &mut Sample, shard_map: &ShardMap, usage: ProcessUsage) {
        let (metrics, recent) = (&self.metrics, &self.metrics.recent);
        let labels = Shard { shard: 0 };
        sample.set(
            Series::PendingProposals,
            metrics.proposals_pending.sum(labels, Gauge::get) as f64,
        );
        sample.set(Series::CommitTime, recent.commits.take().mean());
        // What has not ended counts too: a disk that does not answer ends nothing.
        let stands = self.volume.store_stands().map(|stands| stands.as_secs_f64());
        sample.set(Series::ApplyTime, stands.or(recent.applies.take().mean()));
        let waits = self.volume.log_unanswered();
        let syncs = recent.syncs.take();
        let longest = syncs.longest.max(waits).as_secs_f64();
        sample.set(Series::SyncTime, syncs.mean());
        sample.set(Series::LongestSync, Some(longest).filter(|longest| *longest > 0.0));
        let round_trips = recent.take_round_trips();
        let seconds = |trip: Option<&Duration>| trip.map(Duration::as_secs_f64);
        sample.set(Series::NearestPeer, seconds(round_trips.values().min()));
        sample.set(Series::FarthestPeer, seconds(round_trips.values().max()));
        let groups = self.status.count();
        sample.set(Series::LeaderlessShards, groups.leaderless as f64);
        sample.set(Series::Shards, groups.all as f64);

        let stores = self.stores.all();
        let in_use: u64 = stores.iter().map(|(_, store)| store.rows_size().in_use).sum();
        sample.set(Series::DatabaseBytes, in_use as f64);
        // The defragmenter measures it.
        let on_disk = Some(metrics.store_bytes.get()).filter(|bytes| *bytes > 0);
        sample.set(Series::StoreBytes, on_disk.map(|bytes| bytes as f64));
        sample.set(Series::LogBytes, metrics.wal_bytes.get() as f64);
        let space = self.volume.space();
        if space.size > 0 {
            sample.set(Series::FreeBytes, space.free as f64);
            sample.set(Series::FreeShare, space.free as f64 / space.size as f64);
        }
        sample.set(Series::Refusing, f64::from(u8::from(self.volume.was_short_of_space())));
        let full = shard_map.tables().filter(|(_, table)| table.full).count();
        sample.set(Series::FullKeyspaces, full as f64);
        sample.set(Series::FullIndex, f64::from(u8::from(self.memory_limit.is_reached())));
        sample.set(Series::MemoryBytes, usage.memory.map(|bytes| bytes as f64));

        sample.set(Series::Connections, self.client_slots.taken() as f64);
        let (mut watches, mut leases) = (0, 0);
        for (keyspace, table) in shard_map.tables() {
            watches += self.tenants.get(keyspace).load().watches;
            let home = self.stores.get(home_of_leases(table).group);
            leases += home.map_or(0, |home| home.lease_count());
        }
        sample.set(Series::Watches, watches as f64);
        sample.set(Series::Leases, leases as f64);
    }

    fn totals(&self, shard_map: &ShardMap, usage: ProcessUsage) -> Totals {
        let traffic = &self.client_slots.traffic;
        let keyspaces = shard_map.tables();
        let proposal = Proposal {
            shard: 0,
            outcome: Outcome::applied,
        };
        Totals {
            received: traffic.received.load(Ordering::Relaxed),
            sent: traffic.sent.load(Ordering::Relaxed),
            limited: keyspaces.map(|(id, _)| self.tenants.get(id).load().refused).sum(),
            processor: usage.processor.unwrap_or_default(),
            threads: threads(),
            proposals: self
                .metrics
                .proposals
                .by_shard(proposal, Counter::get)
                .into_iter()
                .collect(),
        }
    }

    /// Measures how often things happened since the last sample, some `seconds` ago.
    fn measure_rates(&self, sample: &mut Sample, before: &Totals, now: &Totals, seconds: f64) {
        let recent = &self.metrics.recent;
        for (kind, rate, time) in [
            (RequestKind::Read, Series::Reads, Some(Series::ReadTime)),
            (RequestKind::Write, Series::Writes, Some(Series::WriteTime)),
            (RequestKind::Lease, Series::LeaseRequests, None),
            (RequestKind::Other, Series::OtherRequests, None),
        ] {
            let requests = recent.requests(kind).take();
            sample.set(rate, requests.count as f64 / seconds);
            if let Some(time) = time {
                sample.set(time, requests.mean());
            }
        }
        sample.set(Series::FailedRequests, recent.failed.take().count as f64 / seconds);
        for (series, before, now) in [
            (Series::ReceivedBytes, before.received, now.received),
            (Series::SentBytes, before.sent, now.sent),
            (Series::LimitedRequests, before.limited, now.limited),
        ] {
            sample.set(series, now.saturating_sub(before) as f64 / seconds);
        }
        let cores = (now.processor - before.processor).max(0.0) / seconds;
        sample.set(Series::Cores, cores);
        let threads = now.threads.iter();
        let used = threads.map(|(thread, used)| used - before.threads.get(thread).copied().unwrap_or_default());
        let busiest = used.reduce(f64::max).map(|used| used / seconds);
        sample.set(
            Series::Busy,
            busiest.map(|busiest| busiest.max(cores / self.processors)),
        );
        let applied = now.proposals.iter().map(|(shard, count)| {
            let before = before.proposals.get(shard).copied().unwrap_or_default();
            (*shard, count.saturating_sub(before))
        });
        let all: u64 = applied.clone().map(|(_, count)| count).sum();
        sample.set(Series::Proposals, all as f64 / seconds);
        let named = applied.filter(|(shard, count)| *shard != OTHERS && *count > 0);
        if let Some((shard, count)) = named.max_by_key(|(_, count)| *count) {
            sample.set(Series::BusiestShard, shard as f64);
            sample.set(Series::BusiestProposals, count as f64 / seconds);
        }
    }

    /// The events that others have noted, and changes of leaders among them.
    fn leader_events(
        &self,
        noted: Events,
        names: &Names,
        leaders: &mut BTreeMap<GroupId, (MemberId, Term)>,
    ) -> Vec<HistoryEvent> {
        let mut events = Vec::new();
        for Led { group, leader, term } in noted.led {
            let before = leaders.insert(group, (leader, term));
            // The first leader that it hears of is no change, nor is one that it has found again.
            let Some((before, _)) = before.filter(|before| *before != (leader, term)) else {
                continue;
            };
            let shard = match group {
                GroupId::META => "the meta group".to_owned(),
                GroupId(_) => format!("shard {group}"),
            };
            let name = names.of(leader);
            let text = if before == leader {
                format!("{shard} elected {name} again")
            } else {
                format!("{shard} is led by {name}, before by {}", names.of(before))
            };
            events.push(HistoryEvent::new(EventKind::LeaderChanged, group.to_string(), text));
        }
        if let Some(last) = events.last_mut() {
            last.count += noted.led_more;
        }
        // Shards that have left are forgotten when there are many of them.
        if leaders.len() > 2 * self.status.count().all + 64 {
            leaders.retain(|group, _| self.status.term(*group) > 0);
        }
        events.extend(noted.others);
        events
    }
}
