//! What runs in the world, and its numbers, drawn from the seed.

use super::volume_loss::TOLERANT_VOTERS_MIN;
use crate::cross_shard::Workload;
use crate::profile::Profile;
use crate::rng::Rng;
use crate::run::Run;
use crate::shards::availability::PROBERS;
use crate::shards::many_groups::{ELECTION, HEARTBEAT, HIBERNATE_AFTER};
use crate::shards::waiting::HOT_KEYS;
use crate::stage::Cast;
use crate::testbed::Case;
use crate::testbed::conditions::{Churn, Conditions, LeaseConditions, MACHINES_MAX, MS, Weights};
use althing_shard::scheduler::Limits;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How much longer than its node a client waits.
const PATIENCE_MORE: u64 = 1000 * MS;
/// The bound on clock drift with shards and read leases. The checks of clients' leases allow for no more.
const DRIFT_BOUND_PPM: u32 = 20_000;

/// What members run, and which clients and checks go with it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ScenarioKind {
    /// The meta group alone, without the request layer.
    OneGroup,
    /// The request layer and the scheduler.
    Shards,
    /// The request layer over shards that stay in place.
    CrossShard(Workload),
}

/// Times in nanoseconds, chances in a thousand.
pub(crate) struct Scenario {
    pub(crate) kind: ScenarioKind,
    /// Whether a network that duplicates messages also delivers snapshots a second time.
    pub(crate) repeats_snapshots: bool,
    /// Of machines, network and the core.
    pub(crate) conditions: Conditions,
    /// Mean time between two changes of the wanted shards.
    pub(crate) reconfigure_every: u64,
    /// Shards that are wished for at most.
    pub(crate) shards_max: u64,
    /// Whether keys are put in order by a hash.
    pub(crate) hashed: bool,
    /// How long a client's node tries.
    pub(crate) patience: u64,
    /// Longest time between multi-Raft's answer to a read and the look at the state.
    pub(crate) serve_max: u64,
    /// Whether clients write several keys at once.
    pub(crate) transactions: bool,
    /// Nothing fails, and clients want the same keys: no request may wait for long.
    pub(crate) hot: bool,
    /// Whether many clients run transactions on the same keys during the faults.
    pub(crate) contended: bool,
    /// Whether members are short of CPU for most of the time.
    busy: bool,
    /// Whether every group stays on every machine, so that a minority of machines is one of each group too.
    pub(crate) everywhere: bool,
    /// Whether some keys must always be writable while a majority of the machines works.
    watched: bool,
    /// Clients that watch keys.
    pub(crate) watchers: usize,
    /// Clients with leases.
    pub(crate) lease_holders: usize,
    /// Clients that change users.
    pub(crate) user_admins: usize,
    /// Whether another keyspace is loaded from elsewhere.
    pub(crate) loads: bool,
    /// Clients with a keyspace of their own.
    pub(crate) tenants: usize,
    /// The scheduler's limits.
    pub(crate) limits: Limits,
    /// For how long history is kept, if it is compacted automatically.
    pub(crate) retention: Option<Duration>,
    /// The rate of requests that the keyspace is limited to now and then.
    pub(crate) requests_per_second: Option<u32>,
}

/// What a case keeps of [`Scenario`]: the run that they were drawn for, and the clients that shrinking may drop.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ShardSetup {
    pub(crate) profile: Profile,
    #[serde(default)]
    workload: Option<Workload>,
    seed: u64,
    seconds: Option<u32>,
    pub(crate) watchers: usize,
    pub(crate) lease_holders: usize,
    pub(crate) user_admins: usize,
    pub(crate) loads: bool,
}

impl ShardSetup {
    pub(crate) fn of(run: Run, drawn: &Scenario) -> Option<Self> {
        let workload = match drawn.kind {
            ScenarioKind::OneGroup => return None,
            ScenarioKind::Shards => None,
            ScenarioKind::CrossShard(workload) => Some(workload),
        };
        Some(Self {
            workload,
            profile: run.profile,
            seed: run.seed,
            seconds: run.seconds,
            watchers: drawn.watchers,
            lease_holders: drawn.lease_holders,
            user_admins: drawn.user_admins,
            loads: drawn.loads,
        })
    }

    fn scenario(self) -> Scenario {
        if let Some(workload) = self.workload {
            return workload.scenario(self.seed);
        }
        let run = Run {
            seconds: self.seconds,
            ..Run::of(self.profile, self.seed)
        };
        Scenario {
            watchers: self.watchers,
            lease_holders: self.lease_holders,
            user_admins: self.user_admins,
            loads: self.loads,
            ..Scenario::of(run)
        }
    }
}

impl Scenario {
    pub(crate) fn of(run: Run) -> Self {
        let chaos_time = run.seconds.map(|seconds| u64::from(seconds) * 1000 * MS);
        let mut drawn = Self::draw(run.profile, run.seed, chaos_time);
        if run.profile == Profile::Shards {
            drawn.draw_churn(&mut Rng::split(run.seed, "churn with shards", 0));
            drawn.draw_read_leases(&mut Rng::split(run.seed, "read leases with shards", 0));
            drawn.draw_late_snapshots(&mut Rng::split(run.seed, "late snapshots with shards", 0));
        }
        drawn
    }

    /// In some runs, volumes are lost, or members come and go.
    fn draw_churn(&mut self, rng: &mut Rng) {
        let conditions = &mut self.conditions;
        conditions.churn = match rng.below(10) {
            0 | 1 => Churn::Wipe,
            2 => Churn::Scale,
            _ => return,
        };
        conditions.faults.membership = rng.between(15, 40);
        conditions.fault_every = rng.between(200, 800) * MS;
        // A volume may be lost only when configurations are checkpointed, and bits flip only in sealed segments.
        conditions.checkpoint_every = rng.between(100, 800) * MS;
        conditions.segment_bytes = 16 << 10;
    }

    fn draw_read_leases(&mut self, rng: &mut Rng) {
        if !rng.chance(150) {
            return;
        }
        let conditions = &mut self.conditions;
        conditions.leases = Some(LeaseConditions {
            drift_bound_ppm: DRIFT_BOUND_PPM,
            revisions_of_keys: false,
            drift_ppm: u64::from(DRIFT_BOUND_PPM) * 99 / 100,
            demote_after: conditions.demote_after(),
            reads_per_mille: 0,
            serve_time: (0, 0),
        });
        conditions.clock_drift_ppm = 0;
        conditions.faults = Weights {
            reads: rng.between(1, 4),
            drift: rng.between(1, 8),
            // A jump would be unbounded drift.
            clock_jump: 0,
            ..conditions.faults
        };
    }

    fn draw_late_snapshots(&mut self, rng: &mut Rng) {
        if rng.chance(150) {
            self.repeats_snapshots = true;
            self.conditions.faults.stray_snapshot = rng.between(1, 20);
        }
    }

    /// Fewest replicas that a keyspace may want.
    pub(crate) fn replicas_min(&self) -> u64 {
        if self.conditions.churn == Churn::Wipe {
            TOLERANT_VOTERS_MIN as u64
        } else {
            1
        }
    }

    pub(crate) fn of_case(case: &Case) -> Self {
        let conditions = case.conditions.clone();
        match case.shards {
            Some(setup) => Self {
                conditions,
                ..setup.scenario()
            },
            None => Self::one_group(conditions),
        }
    }

    pub(crate) fn one_group(conditions: Conditions) -> Self {
        Self {
            kind: ScenarioKind::OneGroup,
            repeats_snapshots: true,
            conditions,
            reconfigure_every: 0,
            shards_max: 0,
            hashed: false,
            patience: 2_000 * MS,
            serve_max: 0,
            transactions: false,
            hot: false,
            contended: false,
            busy: false,
            everywhere: true,
            watched: false,
            watchers: 0,
            lease_holders: 0,
            user_admins: 0,
            loads: false,
            tenants: 0,
            limits: Limits::PRODUCTION,
            retention: None,
            requests_per_second: None,
        }
    }

    pub(crate) fn has_shards(&self) -> bool {
        self.kind != ScenarioKind::OneGroup
    }

    /// Number of machines, with the spare ones.
    pub(crate) fn machines(&self) -> usize {
        if self.has_shards() && self.conditions.churn != Churn::Scale {
            self.conditions.members
        } else {
            MACHINES_MAX
        }
    }

    pub(crate) fn draw(profile: Profile, seed: u64, chaos_time: Option<u64>) -> Self {
        let scenario = Self::swarm(seed, chaos_time);
        let drawn = match profile {
            Profile::HotKeys => scenario.hot(&mut Rng::split(seed, "hot keys", 0)),
            Profile::ShardStalls => scenario.stalls(&mut Rng::split(seed, "shard stalls", 0), chaos_time),
            Profile::Shards if Rng::split(seed, "contended", 0).chance(150) => scenario.contended(),
            Profile::Shards => scenario,
            Profile::Tenants => scenario.with_tenants(&mut Rng::split(seed, "tenants", 0)),
            Profile::Calm | Profile::Swarm | Profile::LeaseHeavy | Profile::WildClocks => {
                return Self::one_group(Conditions::draw(profile, seed, chaos_time));
            }
        };
        let mut rng = Rng::split(seed, "watches and leases", 0);
        let (watchers, lease_holders) = if drawn.hot || drawn.watched {
            // Such runs are few and long.
            (1, 1)
        } else {
            (rng.below(4), rng.below(3))
        };
        let mut users = Rng::split(seed, "users of a keyspace", 0);
        let user_admins = usize::from(!drawn.hot && !drawn.watched && users.chance(300));
        Self {
            user_admins,
            busy: Rng::split(seed, "busy", 0).chance(400),
            watchers: usize::try_from(watchers).expect("invariant: small"),
            lease_holders: usize::try_from(lease_holders).expect("invariant: small"),
            ..drawn
        }
    }

    fn with_tenants(mut self, rng: &mut Rng) -> Self {
        self.tenants = usize::try_from(rng.between(12, 36)).expect("invariant: small");
        // The checker takes automatic compactions for those of the default keyspace.
        self.retention = None;
        self.conditions.clients = 1;
        self
    }

    fn contended(mut self) -> Self {
        self.contended = true;
        self.conditions.clients = 9;
        self.conditions.operations = 40;
        self.conditions.think_max = 10 * MS;
        self
    }

    /// Each machine has a second of rest in four.
    pub(crate) fn is_busy(&self, machine: usize, now: u64) -> bool {
        self.busy && !(machine as u64 + now / (1000 * MS)).is_multiple_of(4)
    }

    /// The same with a good network, few clients, and faults of a minority that last.
    fn stalls(self, rng: &mut Rng, chaos_time: Option<u64>) -> Self {
        let drawn = self.conditions;
        let heartbeat = rng.between(30, 60) * MS;
        // As long as a few of the longest faults.
        let chaos_time = chaos_time.unwrap_or_else(|| rng.between(90_000, 160_000) * MS);
        let operations = rng.between(60, 120);
        let mut maybe = |per_mille: u64| if rng.chance(per_mille) { rng.between(1, 8) } else { 0 };
        let faults = Weights {
            freeze_disk: maybe(600),
            slow_store: maybe(400),
            stall_store: maybe(400),
            long_pause: maybe(400),
            vanish: maybe(400),
            transfer: 1,
            ..Weights::NONE
        };
        Self {
            conditions: Conditions {
                election_timeout: Duration::from_nanos(heartbeat * rng.between(5, 8)),
                heartbeat_interval: Duration::from_nanos(heartbeat),
                append_bytes_max: 64 << 10,
                inflight_appends_max: 8,
                inflight_bytes_max: 256 << 10,
                clients: u32::try_from(rng.between(1, 3)).expect("invariant: small"),
                operations: u32::try_from(operations).expect("invariant: small"),
                // So that they last about as long as the faults.
                think_max: 2 * chaos_time / operations,
                net_delay: (MS / 10, 2 * MS),
                net_spike: 0,
                net_loss: 0,
                net_duplicate: 0,
                sync_time: (MS / 10, 2 * MS),
                apply_time: (MS / 100, MS / 2),
                checkpoint_time: rng.between(1, 50) * MS,
                chaos_time,
                fault_every: rng.between(3_000, 10_000) * MS,
                faults,
                ..drawn
            },
            reconfigure_every: rng.between(5_000, 20_000) * MS,
            patience: 2_000 * MS,
            serve_max: MS,
            everywhere: true,
            watched: true,
            limits: Limits {
                sealed_seconds: 2,
                ..Limits::PRODUCTION
            },
            loads: false,
            retention: None,
            requests_per_second: None,
            ..self
        }
    }

    /// The same without faults, and with many clients.
    fn hot(self, rng: &mut Rng) -> Self {
        let drawn = self.conditions;
        Self {
            conditions: Conditions {
                members: 3,
                append_bytes_max: 64 << 10,
                inflight_appends_max: 8,
                inflight_bytes_max: 256 << 10,
                clients: u32::try_from(rng.between(9, 15)).expect("invariant: small"),
                keys: HOT_KEYS,
                operations: u32::try_from(rng.between(80, 160)).expect("invariant: small"),
                think_max: rng.pick(&[1, 1, 5]).expect("invariant: not empty") * MS,
                net_delay: (MS / 10, MS),
                net_spike: 0,
                net_loss: 0,
                net_duplicate: 0,
                sync_time: (MS / 10, 2 * MS),
                apply_time: (MS / 100, MS / 2),
                clock_drift_ppm: 0,
                checkpoint_time: rng.between(1, 50) * MS,
                faults: Weights::NONE,
                ..drawn
            },
            reconfigure_every: rng.between(300, 1500) * MS,
            kind: ScenarioKind::Shards,
            repeats_snapshots: false,
            shards_max: 5,
            hashed: false,
            // Production's.
            patience: 7000 * MS,
            serve_max: MS,
            transactions: true,
            hot: true,
            contended: false,
            busy: false,
            everywhere: true,
            watched: false,
            watchers: 0,
            lease_holders: 0,
            user_admins: 0,
            tenants: 0,
            limits: Limits::PRODUCTION,
            loads: false,
            retention: None,
            requests_per_second: None,
        }
    }

    /// For a person to follow: everything works, and slowly enough.
    pub(crate) fn staged(seed: u64, cast: Cast) -> Self {
        let drawn = Self::swarm(seed, None);
        Self {
            conditions: Conditions {
                // Three at least, as in all runs with shards.
                members: cast.members.max(3),
                election_timeout: Duration::from_secs(2),
                heartbeat_interval: Duration::from_millis(400),
                append_bytes_max: 64 << 10,
                inflight_appends_max: 8,
                inflight_bytes_max: 256 << 10,
                clients: cast.clients,
                keys: 12,
                // More than a person will watch.
                operations: 1_000_000,
                think_max: 800 * MS,
                net_delay: (40 * MS, 70 * MS),
                net_spike: 0,
                net_loss: 0,
                net_duplicate: 0,
                sync_time: (MS, 5 * MS),
                apply_time: (MS / 10, MS),
                clock_drift_ppm: 0,
                checkpoint_time: 20 * MS,
                hibernate_after: None,
                faults: Weights::NONE,
                ..drawn.conditions
            },
            hashed: false,
            patience: 7_000 * MS,
            serve_max: MS,
            transactions: true,
            everywhere: true,
            limits: Limits::PRODUCTION,
            loads: false,
            retention: None,
            requests_per_second: None,
            ..drawn
        }
    }

    /// Production's timers on a good network, without clients or faults.
    pub(crate) fn scripted(seed: u64, members: usize) -> Self {
        let mut staged = Self::staged(seed, Cast { members, clients: 0 });
        staged.conditions = Conditions {
            members,
            net_delay: (MS / 10, MS),
            heartbeat_interval: HEARTBEAT,
            election_timeout: ELECTION,
            hibernate_after: Some(HIBERNATE_AFTER),
            quiescing: u64::MAX,
            checkpoint_every: 10_000 * MS,
            segment_bytes: 512 << 10,
            ..staged.conditions
        };
        staged
    }

    fn swarm(seed: u64, chaos_time: Option<u64>) -> Self {
        let mut rng = Rng::split(seed, "shards", 0);
        let drawn = Conditions::draw(Profile::Swarm, seed, chaos_time);
        let some = |rng: &mut Rng, per_mille: u64, most: u64| {
            if rng.chance(per_mille) { rng.between(1, most) } else { 0 }
        };
        let chaos_time = chaos_time.unwrap_or_else(|| rng.between(6_000, 14_000) * MS);
        let conditions = Conditions {
            members: usize::try_from(rng.between(3, 5)).expect("invariant: small"),
            born_together: true,
            churn: Churn::Fixed,
            append_bytes_max: usize::try_from(rng.between(256, 8192)).expect("invariant: small"),
            inflight_bytes_max: usize::try_from(rng.between(2048, 65_536)).expect("invariant: small"),
            // A change of the map is a few kilobytes.
            uncommitted_bytes_max: 256 << 10,
            segment_bytes: 64 << 10,
            clients: u32::try_from(rng.between(3, 6)).expect("invariant: small"),
            keys: rng.between(4, 12),
            operations: u32::try_from(rng.between(40, 120)).expect("invariant: small"),
            think_max: rng.pick(&[10, 50, 200]).expect("invariant: not empty") * MS,
            net_loss: drawn.net_loss.min(30),
            checkpoint_time: rng.between(1, 800) * MS,
            chaos_time,
            fault_every: rng.between(200, 2500) * MS,
            faults: Weights {
                crash: rng.between(1, 10),
                crash_all: some(&mut rng, 300, 3),
                pause: some(&mut rng, 500, 8),
                split: some(&mut rng, 500, 8),
                one_way: some(&mut rng, 300, 6),
                isolate_leader: some(&mut rng, 400, 8),
                heal: rng.between(3, 14),
                transfer: some(&mut rng, 500, 8),
                sync_error: some(&mut rng, 300, 3),
                slow_sync: some(&mut rng, 300, 6),
                disk_full: some(&mut rng, 200, 4),
                clock_jump: some(&mut rng, 300, 6),
                storm: drawn.faults.storm,
                flap: drawn.faults.flap,
                install_crash: drawn.faults.install_crash,
                ..Weights::NONE
            },
            leases: None,
            compact_at_boot: 0,
            snapshot_time: (0, 0),
            ..drawn
        };
        // Of numbers of its own, so that all other runs stay what they were.
        let mut compaction = Rng::split(seed, "automatic compaction", 0);
        let retention = compaction
            .chance(100)
            .then(|| Duration::from_nanos(compaction.between(1_000, 4_000) * MS));
        let mut rate = Rng::split(seed, "limit of requests", 0);
        let requests_per_second = rate
            .chance(100)
            .then(|| u32::try_from(rate.between(5, 50)).expect("invariant: small"));
        // The checker takes automatic compactions for those of the default keyspace.
        let loads = retention.is_none() && Rng::split(seed, "loads", 0).chance(150);
        Self {
            kind: ScenarioKind::Shards,
            repeats_snapshots: false,
            loads,
            tenants: 0,
            retention,
            requests_per_second,
            reconfigure_every: rng.between(300, 3000) * MS,
            shards_max: rng.between(2, 5),
            hashed: rng.chance(300),
            patience: rng.between(500, 4000) * MS,
            serve_max: rng.pick(&[1, 1, 20]).expect("invariant: not empty") * MS,
            transactions: rng.chance(800),
            hot: false,
            contended: false,
            busy: false,
            everywhere: false,
            watched: false,
            watchers: 0,
            lease_holders: 0,
            user_admins: 0,
            limits: Limits {
                // Longer than an idle round of the scheduler: members would otherwise count as silent between two
                // rounds.
                reach: Duration::from_millis(rng.between(1500, 4000)),
                replace_after: Duration::from_millis(rng.between(2_000, 60_000)),
                sealed_seconds: rng.between(1, 5),
                // A run is some seconds of faults, and is to see what comes after a merge that was given up.
                pause: Duration::from_millis(500),
                pause_max: Duration::from_secs(4),
                ..Limits::PRODUCTION
            },
            conditions,
        }
    }

    pub(crate) fn clients(&self) -> usize {
        usize::try_from(self.conditions.clients).expect("invariant: small")
    }

    /// How long a client waits for its node.
    pub(crate) fn client_patience(&self) -> u64 {
        self.patience + PATIENCE_MORE
    }

    /// Clients that write a key of their own over and over.
    pub(crate) fn probers(&self) -> usize {
        if self.watched { PROBERS } else { 0 }
    }

    /// The key of one of them, in order between those that others use.
    pub(crate) fn watched_key(&self, prober: usize) -> String {
        let before = prober as u64 * self.conditions.keys / PROBERS as u64;
        format!("k{before:02}w")
    }
}
