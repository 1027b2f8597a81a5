//! What a member knows of its own health, and tells its peers. Pure.

use althing_raft::ids::{GroupId, Now};
use althing_shard::map::KeyspaceId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A disk that takes less is never slow, however fast the others are.
const SLOW_DISK_MILLIS: u64 = 200;
/// How many times faster a disk must be to count as healthy beside a slow one.
const FASTER_FACTOR: u64 = 4;
/// By how much a peer must be better off than a member without room. Replicas that fill up together differ by less.
const DISK_MARGIN_BYTES: u64 = 16 << 20;
const INDEX_MARGIN_BYTES: u64 = 4 << 20;
/// Syncs whose median counts, so that a few slow ones move no leadership.
const SYNCS: usize = 9;
/// An idle disk gets another chance after this time.
const SYNCS_VALID_FOR: Duration = Duration::from_secs(60);

/// Why a member steps back.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Sickness {
    /// Its volume has reached the reserve.
    VolumeFull,
    /// Its key indexes have used up their budget.
    MemoryFull,
    /// Its disk is much slower than those of its peers, or hangs.
    SlowDisk,
    /// It does not reach members that others reach.
    LinksCut,
}

impl Sickness {
    /// What is wrong, and what to do.
    #[must_use]
    pub fn advice(self) -> &'static str {
        match self {
            Self::VolumeFull => "its volume is full while others have room; enlarge it",
            Self::MemoryFull => "its keys do not fit into its memory while others have room; raise its limit",
            Self::SlowDisk => "its disk is much slower than the others; look at it, or at the storage behind it",
            Self::LinksCut => "it does not reach members that others reach; look at the network between them",
        }
    }
}

/// The health of one member. Its platform fills in the public fields.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MemberVitals {
    /// How long its disk takes: see [`SyncTimes::wait`].
    pub disk_wait_millis: u64,
    /// Bytes of its volume that clients may still fill.
    pub disk_room: u64,
    /// Bytes by which its key indexes may still grow.
    pub index_room: u64,
    /// Whether it is so far beyond one of these limits that its replicas must stop growing.
    pub is_exhausted: bool,
    /// Groups whose replica here serves nothing. The monitor adds those that have lost their leader.
    pub unserved: BTreeSet<u64>,
    /// Keyspaces that have used up their share of the key index.
    pub(super) over_share: BTreeSet<u64>,
    /// The same of the volume.
    pub(super) over_volume_share: BTreeSet<u64>,
    /// Members that it reaches only through others.
    pub(super) cut: BTreeSet<u64>,
    /// Members that it does not reach at all.
    pub(super) unreachable: BTreeSet<u64>,
    /// The bytes of its replicas, in a response to an exhausted member.
    pub(super) sizes: BTreeMap<u64, u64>,
}

impl MemberVitals {
    /// Of a member without limits or faults.
    #[must_use]
    pub fn healthy() -> Self {
        Self {
            disk_room: u64::MAX,
            index_room: u64::MAX,
            ..Self::default()
        }
    }

    pub(super) fn shows(&self, sickness: Sickness) -> bool {
        match sickness {
            Sickness::VolumeFull => self.disk_room == 0,
            // Shares shrink with the room. A single keyspace beyond its share is to blame itself.
            Sickness::MemoryFull => self.index_room == 0 || self.over_share.len() > 1,
            Sickness::SlowDisk => self.disk_wait_millis >= SLOW_DISK_MILLIS,
            Sickness::LinksCut => !self.cut.is_empty(),
        }
    }

    /// Whether it is clearly better off than a member that shows a sickness.
    pub(super) fn is_healthier(&self, sickness: Sickness, sick: &Self) -> bool {
        match sickness {
            Sickness::VolumeFull => self.disk_room >= DISK_MARGIN_BYTES,
            Sickness::MemoryFull => self.index_room >= sick.index_room.saturating_add(INDEX_MARGIN_BYTES),
            Sickness::SlowDisk => self.disk_wait_millis <= sick.disk_wait_millis / FASTER_FACTOR,
            Sickness::LinksCut => true,
        }
    }

    pub(super) fn serves(&self, group: GroupId) -> bool {
        !self.unserved.contains(&group.0)
    }

    /// Bytes that it takes of a keyspace. `None` stands for a load, which may exceed its keyspace's share.
    pub(super) fn room(&self, keyspace: Option<KeyspaceId>) -> u64 {
        let is_over_share = keyspace.is_some_and(|id| {
            [&self.over_share, &self.over_volume_share]
                .iter()
                .any(|over| over.contains(&id.0.into()))
        });
        if self.index_room == 0 || is_over_share {
            0
        } else {
            self.disk_room
        }
    }

    /// All zero for a healthy member. Peers hear of a change at once.
    pub(super) fn symptoms(&self) -> [usize; 7] {
        [
            self.shows(Sickness::VolumeFull).into(),
            self.shows(Sickness::MemoryFull).into(),
            self.shows(Sickness::SlowDisk).into(),
            self.is_exhausted.into(),
            self.unserved.len(),
            self.over_share.len() + self.over_volume_share.len(),
            self.cut.len(),
        ]
    }
}

/// How long the last syncs of a log took.
#[derive(Clone, Debug, Default)]
pub struct SyncTimes {
    millis: [u64; SYNCS],
    last: Now,
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl SyncTimes {
    /// A sync has ended.
    pub fn add(&mut self, now: Now, took: Duration) {
        self.millis.copy_within(1.., 0);
        (self.millis[SYNCS - 1], self.last) = (millis(took), now);
    }

    /// Their median in milliseconds, or for how long the disk has been `waiting`, if that is an election timeout or more.
    #[must_use]
    pub fn wait(&self, now: Now, waiting: Duration, election_timeout: Duration) -> u64 {
        let mut sorted = self.millis;
        sorted.sort_unstable();
        let is_recent = now < self.last.after(SYNCS_VALID_FOR);
        let median = if is_recent { sorted[SYNCS / 2] } else { 0 };
        median.max(if waiting >= election_timeout {
            millis(waiting)
        } else {
            0
        })
    }
}
