//! Makes a sick member no worse than a dead one. `docs/internals/health.md` has the design.
//!
//! A member with a symptom exchanges vitals with the voters of its groups; a healthy cluster sends nothing. Safety never depends
//! on them: they only choose among replicas that may all answer.

mod assessment;
mod monitor;
pub(crate) mod relay;
mod vitals;

pub use monitor::HealthMonitor;
pub(crate) use monitor::{VitalsQuery, probe};
pub use vitals::{MemberVitals, Sickness, SyncTimes};

use crate::platform::Replicas;
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_raft::io::Role;
use althing_shard::map::KeyspaceId;
use althing_shard::multi_raft::Participation;
use assessment::HealthAssessment;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// How the last probe has reached a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum PeerRoute {
    #[default]
    Direct,
    Relayed {
        via: MemberId,
        since: Now,
    },
    Unreachable,
}

#[derive(Debug, Default)]
struct PeerLink {
    route: PeerRoute,
    /// A call has failed since the last probe.
    is_suspect: bool,
    is_probed: bool,
    /// When the last probe began.
    asked: Option<Now>,
    /// When its vitals came.
    heard: Option<Now>,
}

#[derive(Debug, Default)]
struct HealthState {
    assessment: HealthAssessment,
    /// Only of peers that were probed or heard a moment ago.
    links: BTreeMap<MemberId, PeerLink>,
    /// The replicas that leave their work to others.
    withdrawn: BTreeMap<GroupId, Participation>,
    sickness: Option<Sickness>,
    is_dispensable: bool,
    /// A peer's symptoms have changed since the last assessment.
    has_news: bool,
}

/// What a member's [`HealthMonitor`] has found.
#[derive(Debug, Default)]
pub struct MemberHealth {
    state: RwLock<HealthState>,
    /// Spares the requests of a healthy cluster the lock.
    has_findings: AtomicBool,
    /// See [`Self::confirm_meta_group`]; 0: never.
    meta_confirmed: AtomicU64,
}

impl MemberHealth {
    fn findings(&self) -> Option<RwLockReadGuard<'_, HealthState>> {
        let read = || self.state.read();
        self.has_findings.load(Ordering::Acquire).then(read)
    }

    fn write(&self) -> RwLockWriteGuard<'_, HealthState> {
        self.state.write()
    }

    /// Why this member has stepped back from some group.
    #[must_use]
    pub fn sickness(&self) -> Option<Sickness> {
        self.findings()?.sickness
    }

    /// Whether it has stepped back from all its groups.
    #[must_use]
    pub fn is_dispensable(&self) -> bool {
        self.findings().is_some_and(|state| state.is_dispensable)
    }

    /// Whether its replica of a group leaves the work to others, which serve.
    #[must_use]
    pub fn is_withdrawn(&self, group: GroupId) -> bool {
        self.findings()
            .is_some_and(|state| state.withdrawn.contains_key(&group))
    }

    /// Notes that this member has applied all that the meta group had committed when a linearizable read was `asked` for.
    pub fn confirm_meta_group(&self, asked: Now) {
        self.meta_confirmed.fetch_max(asked.0, Ordering::AcqRel);
    }

    pub(crate) fn meta_confirmed(&self) -> Option<Now> {
        Some(Now(self.meta_confirmed.load(Ordering::Acquire))).filter(|asked| asked.0 > 0)
    }

    /// Whether a read of the meta group would wait in vain here.
    #[must_use]
    pub fn lacks_meta_group(&self) -> bool {
        self.findings().is_some_and(|state| {
            !state.assessment.own.serves(GroupId::META) || state.withdrawn.contains_key(&GroupId::META)
        })
    }
}

/// Whether this member has a replica of a shard, and requests are to go to another one. A leader serves until it has a successor.
pub(crate) fn defers_to_peers(platform: &impl Replicas, group: GroupId) -> bool {
    platform.health().is_some_and(|health| health.is_withdrawn(group))
        && group != GroupId::META
        && platform.soft(group).is_some_and(|soft| soft.role != Role::Leader)
}

/// Whether this member answers for a group from its own replica.
pub(crate) fn serves(platform: &impl Replicas, group: GroupId) -> bool {
    platform.is_voter(group) && !defers_to_peers(platform, group)
}

/// Whether this member's replica of a group applies nothing, because it is suspended or has lost its leader.
pub(crate) fn is_stuck(platform: &impl Replicas, group: GroupId) -> bool {
    platform
        .health()
        .and_then(MemberHealth::findings)
        .is_some_and(|state| !state.assessment.own.serves(group))
}

pub(crate) fn lacks_meta_group(platform: &impl Replicas) -> bool {
    platform.health().is_some_and(MemberHealth::lacks_meta_group)
}

/// See [`HealthAssessment::room`].
pub(crate) fn majority_room(
    platform: &impl Replicas,
    group: GroupId,
    own: Result<u64, Sickness>,
    keyspace: &dyn Fn() -> Option<KeyspaceId>,
) -> u64 {
    let by_vitals = || {
        let state = platform.health()?.findings()?;
        let voters = platform.soft(group)?.config.voters;
        Some(
            state
                .assessment
                .room((platform.me(), own), (group, &voters), keyspace()),
        )
    };
    by_vitals().unwrap_or(own.unwrap_or_default())
}
