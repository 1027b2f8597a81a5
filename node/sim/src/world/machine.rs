//! One machine: its disks, which survive a crash, its process, which does not, and the faults that it suffers from.

use super::process::Process;
use super::set_back::Copied;
use super::todo::Todo;
use crate::rng::Rng;
use crate::testbed::FROZEN_LOOK;
use crate::testbed::clock::Clock;
use crate::testbed::conditions::Conditions;
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::health::Sickness;
use althing_routing::platform::SILENCE_ELECTION_TIMEOUTS;
use althing_store::MemStore;
use althing_wal::sim_disk::SimDisk;
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct VolumeState {
    /// Copies of the engine are numbered, so that an older one never replaces a newer one.
    pub(crate) copies: u64,
    pub(crate) checkpoint_number: u64,
    /// Whether this machine's member should belong to the cluster.
    pub(crate) wanted: bool,
    /// Whether its log has the vote of the quiet group durably.
    pub(crate) quiet_voted: bool,
    /// Whether a durable bit of its log has flipped.
    pub(crate) damaged: bool,
    /// Earlier copy that its volumes can be set back to.
    pub(crate) copied: Option<Copied>,
    /// Whether its volumes were set back, so that it may lack entries that it acknowledged.
    pub(crate) set_back: bool,
    /// Switched off for good, until it gets a new volume.
    pub(crate) gone: bool,
}

/// A machine and its volumes.
pub(crate) struct Machine {
    pub(crate) member: MemberId,
    pub(crate) disk: SimDisk,
    /// The engine as of its last checkpoint: a crash leaves at least this.
    pub(crate) checkpoint: MemStore,
    pub(crate) volume: VolumeState,
    pub(crate) clock: Clock,
    pub(crate) process: Option<Process>,
    pub(crate) paused_until: u64,
    /// Number of the current process, so that events for an earlier one do not reach a later one.
    pub(crate) boot: u64,
    /// Until the first time, every sync takes as long as the second.
    pub(crate) slow: (u64, u64),
    /// Until the first time, every job of the state machines takes as long as the second.
    pub(crate) slow_store: (u64, u64),
    /// Until then its disk neither answers nor fails.
    pub(crate) frozen_until: u64,
    /// Until then its state machines apply nothing, as on a volume without room for them; the log continues.
    pub(crate) store_stands_until: u64,
    /// Whether its volume or its memory is far beyond its limit.
    pub(crate) shortage: Option<Sickness>,
    /// Whether it vanished without closing its connections, so that its peers still use the old ones.
    pub(crate) vanished: bool,
    /// When its peers give up their calls to it, if it is paused or has vanished and still says nothing then.
    pub(crate) silent_at: u64,
    /// Its process dies right after it next installs a snapshot, and is down for so long.
    pub(crate) dies_at_install: Option<u64>,
    pub(crate) rng: Rng,
}

impl Machine {
    /// So many machines, with empty disks and no process. Those beyond the first members are spare.
    pub(crate) fn draw_all(seed: u64, conditions: &Conditions, count: usize) -> Vec<Self> {
        let mut ids = Rng::split(seed, "ids", 0);
        let draw = |number: usize| {
            let mut rng = Rng::split(seed, "machine", number as u64);
            Self {
                member: MemberId(ids.next_u64() | 1),
                disk: SimDisk::new(rng.next_u64()),
                checkpoint: MemStore::default(),
                volume: VolumeState {
                    wanted: number < conditions.members,
                    gone: number >= conditions.members,
                    ..VolumeState::default()
                },
                clock: Clock {
                    offset: rng.below(1 << 40),
                    since: 0,
                    drift_ppm: rng.below(conditions.clock_drift_ppm + 1).cast_signed(),
                },
                process: None,
                paused_until: 0,
                boot: 0,
                slow: (0, 0),
                slow_store: (0, 0),
                frozen_until: 0,
                store_stands_until: 0,
                vanished: false,
                shortage: None,
                silent_at: 0,
                dies_at_install: None,
                rng,
            }
        };
        (0..count).map(draw).collect()
    }

    /// Whether it says nothing, although its connections look open.
    fn is_mute(&self, now: u64) -> bool {
        self.vanished || self.paused_until > now
    }

    /// Call it before the machine is paused or vanishes.
    pub(super) fn fall_mute(&mut self, now: u64, conditions: &Conditions) {
        if !self.is_mute(now) {
            self.silent_at = now + u64::from(SILENCE_ELECTION_TIMEOUTS) * conditions.election_timeout_ns();
        }
    }

    /// Whether it has said nothing for so long that its peers' calls to it end.
    pub(crate) fn is_silent(&self, now: u64) -> bool {
        self.is_mute(now) && self.silent_at <= now
    }

    /// How long work on a stalled volume waits before it looks again; `None` if it can be done now.
    pub(crate) fn volume_wait(&self, now: u64, applies: bool) -> Option<u64> {
        let store_until = if applies { self.store_stands_until } else { 0 };
        let wait = self.frozen_until.max(store_until).saturating_sub(now);
        (wait > 0).then_some(wait.min(FROZEN_LOOK))
    }

    /// Whether its process serves, and nothing hinders it.
    pub(crate) fn works(&self, now: u64) -> bool {
        let serves = self
            .process
            .as_ref()
            .is_some_and(|process| process.multi_raft.view(GroupId::META).is_some());
        let hindered_until = [
            self.paused_until,
            self.frozen_until,
            self.store_stands_until,
            self.slow.0,
            self.slow_store.0,
        ];
        serves && hindered_until.iter().all(|until| *until <= now) && !self.disk.is_full() && !self.volume.set_back
    }

    /// Ends the faults of its process and disks.
    pub(crate) fn repair(&mut self, now: u64, queue: &mut BTreeMap<(u64, u64), Todo>) {
        end_pause(&mut self.paused_until, now, queue);
        self.slow = (0, 0);
        self.slow_store = (0, 0);
        self.frozen_until = 0;
        self.store_stands_until = 0;
        self.vanished = false;
        self.shortage = None;
        self.dies_at_install = None;
        self.disk.fill(false);
    }
}

/// Ends a machine's pause now. Its timers and messages wait in `queue` for the planned end, and come now too.
fn end_pause(paused_until: &mut u64, now: u64, queue: &mut BTreeMap<(u64, u64), Todo>) {
    let planned = std::mem::take(paused_until);
    if planned > now {
        let waiting: Vec<_> = queue.extract_if((planned, 0)..(planned + 1, 0), |_, _| true).collect();
        queue.extend(waiting.into_iter().map(|((_, number), todo)| ((now, number), todo)));
    }
}
