//! The parameters of one run: all drawn from the seed, within what its profile allows.

use crate::profile::Profile;
use crate::rng::Rng;
use althing_raft::roster::{DRIFT_PPM_MAX, DRIFT_PPM_MIN};
use althing_shard::log_truncation::{KEEP_FOR, TruncationPolicy};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// One millisecond of simulated time, in nanoseconds.
pub(crate) const MS: u64 = 1_000_000;
/// Machines of a run: five members at most, and one spare.
pub(crate) const MACHINES_MAX: usize = 6;
/// Chance that a client rests after an operation.
pub(crate) const REST_PER_MILLE: u64 = 100;

/// How membership changes during a run. A wiped disk counts as a lost copy, so it is combined with no other change,
/// which could make the lost copy part of a majority.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Churn {
    /// Not at all.
    Fixed,
    /// Members are added and removed.
    Scale,
    /// Several members are exchanged at once, by joint consensus.
    Joint,
    /// Disks are wiped, and the members replaced under new ids.
    Wipe,
}

/// What runs with read leases add.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LeaseConditions {
    /// The bound on clock drift that members are configured with.
    pub(crate) drift_bound_ppm: u32,
    /// Whether a local read owes only the revisions of its keys.
    pub(crate) revisions_of_keys: bool,
    /// Largest real drift, in both directions.
    pub(crate) drift_ppm: u64,
    pub(crate) demote_after: Duration,
    /// Chance that an operation is a read, in addition to the usual mixture.
    pub(crate) reads_per_mille: u64,
    /// Time between multi-Raft's answer to a read and the read of the state.
    pub(crate) serve_time: (u64, u64),
}

/// The parameters of one run. Times in nanoseconds, chances in a thousand.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Conditions {
    /// Members at first.
    pub(crate) members: usize,
    /// Whether they begin as one configuration, or as one voter that the others join.
    pub(crate) born_together: bool,
    pub(crate) churn: Churn,
    pub(crate) election_timeout: Duration,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) append_bytes_max: usize,
    pub(crate) inflight_appends_max: usize,
    pub(crate) inflight_bytes_max: usize,
    pub(crate) uncommitted_bytes_max: usize,
    pub(crate) segment_bytes: u64,
    /// When the log is truncated; see [`TruncationPolicy`].
    pub(crate) tail_entries: u64,
    pub(crate) step_entries: u64,
    pub(crate) log_bytes_max: usize,

    pub(crate) clients: u32,
    pub(crate) keys: u64,
    pub(crate) operations: u32,
    pub(crate) think_max: u64,
    /// Longest rest of a client; it rests after an operation with a chance of [`REST_PER_MILLE`].
    pub(crate) rest_max: u64,
    pub(crate) patience: u64,
    /// Chance that a client uses the same machine for its next operation.
    pub(crate) sticky: u64,

    pub(crate) net_delay: (u64, u64),
    pub(crate) net_spike: u64,
    pub(crate) net_loss: u64,
    pub(crate) net_duplicate: u64,
    pub(crate) sync_time: (u64, u64),
    pub(crate) apply_time: (u64, u64),
    pub(crate) checkpoint_every: u64,
    /// Longest time until a checkpoint is durable.
    pub(crate) checkpoint_time: u64,
    pub(crate) compact_at_boot: u64,
    /// How much faster than true time a clock may run in profiles without leases.
    pub(crate) clock_drift_ppm: u64,
    /// How long a snapshot travels, beside the network's delay, because a state may be large. Its installation takes a
    /// quarter of that.
    #[serde(default)]
    pub(crate) snapshot_time: (u64, u64),

    /// Idle time after which a group hibernates; `None` if it never does.
    #[serde(default)]
    pub(crate) hibernate_after: Option<Duration>,
    /// A bit for each member whose groups quiesce, by its id modulo 64. The others behave as earlier releases do.
    #[serde(default)]
    pub(crate) quiescing: u64,
    /// What read leases add; `None` if they are not used.
    #[serde(default)]
    pub(crate) leases: Option<LeaseConditions>,

    pub(crate) chaos_time: u64,
    pub(crate) fault_every: u64,
    /// Relative frequencies of the kinds of faults.
    #[serde(skip, default = "Weights::none")]
    pub(crate) faults: Weights,
}

/// How often each kind of fault is chosen, relative to the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Weights {
    pub(crate) crash: u64,
    pub(crate) crash_all: u64,
    pub(crate) install_crash: u64,
    pub(crate) stray_snapshot: u64,
    pub(crate) storm: u64,
    pub(crate) pause: u64,
    pub(crate) split: u64,
    pub(crate) one_way: u64,
    pub(crate) isolate_leader: u64,
    pub(crate) flap: u64,
    pub(crate) heal: u64,
    pub(crate) transfer: u64,
    pub(crate) sync_error: u64,
    pub(crate) slow_sync: u64,
    pub(crate) disk_full: u64,
    pub(crate) clock_jump: u64,
    pub(crate) membership: u64,
    /// Changes of how reads are answered.
    pub(crate) reads: u64,
    /// A clock changes its rate.
    pub(crate) drift: u64,
    pub(crate) freeze_disk: u64,
    pub(crate) slow_store: u64,
    pub(crate) stall_store: u64,
    pub(crate) long_pause: u64,
    pub(crate) vanish: u64,
}

impl Weights {
    /// Adds stalls, which neither work nor fail, to some runs. They have their own stream of randomness, as hibernation
    /// has.
    fn stalls(&mut self, rng: &mut Rng) {
        let mut maybe = |per_mille: u64| if rng.chance(per_mille) { rng.between(1, 8) } else { 0 };
        self.freeze_disk = maybe(300);
        self.slow_store = maybe(200);
        self.long_pause = maybe(150);
        self.vanish = maybe(150);
    }

    /// For a repeated run, whose faults are known.
    fn none() -> Self {
        Self::NONE
    }

    /// No fault at all.
    pub(crate) const NONE: Self = Self {
        crash: 0,
        crash_all: 0,
        install_crash: 0,
        stray_snapshot: 0,
        storm: 0,
        pause: 0,
        split: 0,
        one_way: 0,
        isolate_leader: 0,
        flap: 0,
        heal: 0,
        transfer: 0,
        sync_error: 0,
        slow_sync: 0,
        disk_full: 0,
        clock_jump: 0,
        membership: 0,
        reads: 0,
        drift: 0,
        freeze_disk: 0,
        slow_store: 0,
        stall_store: 0,
        long_pause: 0,
        vanish: 0,
    };
}

impl Conditions {
    /// The parameters of a seed. `chaos_time` replaces the drawn length of the chaos.
    pub(crate) fn draw(profile: Profile, seed: u64, chaos_time: Option<u64>) -> Self {
        let mut rng = Rng::split(seed, "profile", 0);
        let drawn = Self::swarm(&mut rng);
        let mut drawn = match profile {
            Profile::Calm => drawn.calm(&mut rng),
            // The numbers of shard profiles are drawn elsewhere.
            Profile::Swarm | Profile::Shards | Profile::HotKeys | Profile::ShardStalls | Profile::Tenants => drawn,
            Profile::LeaseHeavy => drawn.leased(&mut rng),
            Profile::WildClocks => {
                let drawn = drawn.leased(&mut rng);
                let wild = LeaseConditions {
                    drift_ppm: rng.between(300_000, 800_000),
                    drift_bound_ppm: DRIFT_PPM_MIN,
                    ..drawn.leases.expect("invariant: just drawn")
                };
                Self {
                    leases: Some(wild),
                    ..drawn
                }
            }
        };
        // Its own stream of randomness, so that the rest of each run is as it was before hibernation existed.
        let mut rng = Rng::split(seed, "hibernation", 0);
        let spell = drawn.heartbeat_interval * u32::try_from(rng.between(1, 20)).expect("invariant: small");
        drawn.hibernate_after = rng.chance(600).then_some(spell);
        drawn.quiescing = if rng.chance(600) { u64::MAX } else { rng.below(1 << 16) };
        let mut rng = Rng::split(seed, "size of the state", 0);
        if rng.chance(300) {
            drawn.snapshot_time = (100 * MS, rng.between(200, 5_000) * MS);
        }
        if profile != Profile::Calm {
            drawn.faults.stalls(&mut Rng::split(seed, "stalls", 0));
        }
        drawn.chaos_time = chaos_time.unwrap_or(drawn.chaos_time);
        // Clients rest now and then, so that their operations come in bursts and last about as long as the chaos.
        drawn.rest_max = 2 * 1000 / REST_PER_MILLE * drawn.chaos_time / u64::from(drawn.operations);
        drawn
    }

    /// Whether a promise of that length is always renewed in time when nothing fails: the holder asks once per
    /// heartbeat, the answer may take a round trip, and both ends subtract a little for the drift of their clocks.
    pub(crate) fn outlives_a_round(&self, lease: Duration) -> bool {
        let round = Duration::from_nanos(2 * self.net_delay.1) + 2 * self.heartbeat_interval;
        lease * 9 / 10 > round
    }

    /// The election timeout in nanoseconds.
    pub(crate) fn election_timeout_ns(&self) -> u64 {
        u64::try_from(self.election_timeout.as_nanos()).expect("invariant: short")
    }

    /// Whether clocks drift beyond their bound, so that leases guarantee nothing.
    pub(crate) fn wild(&self) -> bool {
        self.leases
            .is_some_and(|leases| leases.drift_ppm > u64::from(leases.drift_bound_ppm))
    }

    pub(crate) fn drift_bound_ppm(&self) -> u32 {
        self.leases.map_or(DRIFT_PPM_MIN, |leases| leases.drift_bound_ppm)
    }

    /// Enough for the entries in progress, and little enough that runs reach it.
    pub(crate) fn apply_backlog_bytes_max(&self) -> usize {
        4 * self.uncommitted_bytes_max
    }

    pub(crate) fn demote_after(&self) -> Duration {
        self.leases
            .map_or(self.heartbeat_interval * 4, |leases| leases.demote_after)
    }

    /// The parameters that a repeated run needs.
    pub(crate) fn without_dice(&self) -> Self {
        Self {
            faults: Weights::NONE,
            ..self.clone()
        }
    }

    pub(crate) fn cut(&self) -> TruncationPolicy {
        TruncationPolicy {
            tail_entries: self.tail_entries,
            log_bytes_max: self.log_bytes_max,
            step_entries: self.step_entries,
            // No simulated member is silent for so long.
            keep_for: KEEP_FOR,
            behind_removals: true,
        }
    }

    /// The same without faults, and with more operations.
    fn calm(self, rng: &mut Rng) -> Self {
        Self {
            churn: match self.churn {
                // A lost disk is a fault.
                Churn::Wipe => Churn::Scale,
                Churn::Fixed | Churn::Scale | Churn::Joint => self.churn,
            },
            operations: 2 * self.operations,
            // No client times out while nothing fails.
            patience: self.patience.max(2000 * MS),
            net_delay: (MS / 10, 2 * MS),
            net_spike: 0,
            net_loss: 0,
            net_duplicate: 0,
            sync_time: (MS / 10, 2 * MS),
            apply_time: (MS / 100, MS),
            faults: Weights {
                transfer: rng.between(1, 8),
                membership: rng.between(1, 8),
                ..Weights::NONE
            },
            ..self
        }
    }

    /// The same with read leases, and with the faults that endanger them: partial partitions, pauses, crashes shorter
    /// than a lease, clock drift.
    fn leased(self, rng: &mut Rng) -> Self {
        let drift_bound_ppm = *rng
            .pick(&[20_000_u32, 100_000, DRIFT_PPM_MAX])
            .expect("invariant: not empty");
        let heartbeat = u64::try_from(self.heartbeat_interval.as_nanos()).expect("invariant: short");
        Self {
            members: match self.churn {
                Churn::Wipe => self.members,
                Churn::Fixed | Churn::Scale | Churn::Joint => self.members.max(3),
            },
            leases: Some(LeaseConditions {
                drift_bound_ppm,
                revisions_of_keys: rng.chance(500),
                // Within the bound, and low enough that rounding to nanoseconds does not exceed it.
                drift_ppm: u64::from(drift_bound_ppm) * 99 / 100,
                demote_after: Duration::from_nanos(heartbeat * rng.between(3, 5)),
                reads_per_mille: rng.between(200, 800),
                serve_time: (MS / 100, rng.between(1, 50) * MS),
            }),
            clock_drift_ppm: 0,
            clients: self.clients + 3,
            operations: 2 * self.operations,
            think_max: rng.between(1, 100) * MS,
            sticky: rng.between(0, 900),
            fault_every: rng.between(50, 800) * MS,
            faults: Weights {
                pause: rng.between(0, 6),
                one_way: rng.between(1, 10),
                split: rng.between(0, 6),
                heal: rng.between(4, 14),
                transfer: rng.between(0, 3),
                crash: rng.between(0, 5),
                membership: rng.between(0, 4),
                reads: rng.between(1, 4),
                drift: rng.between(1, 8),
                // A jump would be unbounded drift.
                clock_jump: 0,
                ..self.faults
            },
            ..self
        }
    }

    fn swarm(rng: &mut Rng) -> Self {
        let churn = *rng
            .pick(&[Churn::Fixed, Churn::Scale, Churn::Joint, Churn::Wipe])
            .expect("invariant: not empty");
        let members = match churn {
            Churn::Wipe => 3 + 2 * usize::from(rng.chance(300)),
            Churn::Fixed | Churn::Scale | Churn::Joint => {
                [1, 2, 3, 3, 3, 3, 3, 4, 5, 5][usize::try_from(rng.below(10)).expect("invariant: below ten")]
            }
        };
        let heartbeat = rng.between(20, 100) * MS;
        let maybe = |rng: &mut Rng, per_mille: u64, low: u64, high: u64| {
            if rng.chance(per_mille) {
                rng.between(low, high)
            } else {
                0
            }
        };
        let slow_net = rng.chance(250);
        let slow_disk = rng.chance(250);
        let slow_apply = rng.chance(200);
        Self {
            members,
            born_together: rng.chance(500),
            churn,
            election_timeout: Duration::from_nanos(heartbeat * rng.between(5, 10)),
            heartbeat_interval: Duration::from_nanos(heartbeat),
            append_bytes_max: usize::try_from(rng.between(64, 4096)).expect("invariant: small"),
            inflight_appends_max: usize::try_from(rng.between(1, 8)).expect("invariant: small"),
            inflight_bytes_max: usize::try_from(rng.between(64, 16_384)).expect("invariant: small"),
            uncommitted_bytes_max: usize::try_from(rng.between(150, 4096)).expect("invariant: small"),
            segment_bytes: 8 * rng.between(512, 4096),
            tail_entries: rng.below(60),
            step_entries: rng.between(1, 30),
            log_bytes_max: usize::try_from(rng.between(4 << 10, 256 << 10)).expect("invariant: small"),

            clients: u32::try_from(rng.between(2, 6)).expect("invariant: small"),
            keys: rng.between(1, 4),
            operations: u32::try_from(rng.between(40, 160)).expect("invariant: small"),
            // Often short: a stale read needs a write on another machine just before it.
            think_max: rng.pick(&[2, 10, 50, 400]).expect("invariant: not empty") * MS,
            rest_max: 0,
            patience: rng.between(200, 4000) * MS,
            sticky: rng.below(1000),

            net_delay: if slow_net {
                (10 * MS, 80 * MS)
            } else {
                (MS / 10, 3 * MS)
            },
            net_spike: maybe(rng, 300, 1, 30),
            net_loss: maybe(rng, 500, 1, 100),
            net_duplicate: maybe(rng, 500, 1, 100),
            sync_time: if slow_disk {
                (5 * MS, 60 * MS)
            } else {
                (MS / 10, 2 * MS)
            },
            apply_time: if slow_apply {
                (10 * MS, 150 * MS)
            } else {
                (MS / 100, MS)
            },
            checkpoint_every: rng.between(100, 5000) * MS,
            checkpoint_time: rng.between(1, 1500) * MS,
            compact_at_boot: rng.below(1000),
            clock_drift_ppm: maybe(rng, 500, 1, 20_000),
            snapshot_time: (0, 0),

            hibernate_after: None,
            quiescing: 0,
            leases: None,

            chaos_time: rng.between(10_000, 30_000) * MS,
            fault_every: rng.between(100, 3000) * MS,
            faults: Weights {
                crash: rng.between(1, 10),
                crash_all: maybe(rng, 300, 1, 3),
                install_crash: maybe(rng, 300, 1, 8),
                stray_snapshot: maybe(rng, 500, 1, 20),
                storm: maybe(rng, 300, 1, 5),
                pause: maybe(rng, 500, 1, 8),
                split: maybe(rng, 600, 1, 8),
                one_way: maybe(rng, 400, 1, 8),
                isolate_leader: maybe(rng, 400, 1, 8),
                flap: maybe(rng, 300, 1, 8),
                heal: rng.between(1, 10),
                transfer: maybe(rng, 500, 1, 8),
                sync_error: maybe(rng, 300, 1, 3),
                slow_sync: maybe(rng, 300, 1, 6),
                disk_full: maybe(rng, 300, 1, 6),
                clock_jump: maybe(rng, 300, 1, 6),
                membership: rng.between(2, 10),
                reads: 0,
                drift: 0,
                // Drawn by `stalls`.
                freeze_disk: 0,
                slow_store: 0,
                stall_store: 0,
                long_pause: 0,
                vanish: 0,
            },
        }
    }
}
