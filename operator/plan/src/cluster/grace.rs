//! Tells passing states from damage. One observation cannot: a split, an election or a planned restart looks like a failure
//! for a moment.
//!
//! What may be such a state is `Unknown` for a grace period, and damage if it outlasts it. The old conditions are the only
//! memory, so a restart of the operator changes nothing. `Ready` and `Available` never wait, and neither does the plan.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use crate::ConditionKind::{Degraded, QuorumHealthy, Ready};
use crate::ConditionStatus::{False, True, Unknown};
use crate::model::{Desired, MemberId, Observed, Plan, Slot, Workload};
use crate::{ConditionKind, ConditionState, Reason};

/// Several elections, and the scheduler's report of their result.
const ELECTION: Duration = Duration::from_secs(15);
/// For a quorum during a planned change: all pods start, or the only one does.
const PLANNED_QUORUM: Duration = Duration::from_secs(60);
/// For one member during a planned change: a large image is pulled, and a large log replayed.
const PLANNED_MEMBER: Duration = Duration::from_secs(300);

/// How Kubernetes' scheduler says that a new volume is still being provisioned.
const PROVISIONING: &str = "unbound immediate PersistentVolumeClaims";

/// The conditions that an object has, at the time of a new observation.
#[derive(Clone, Copy, Debug)]
pub struct ConditionHistory<'a> {
    /// The conditions in its status.
    pub conditions: &'a [Condition],
    /// The present generation of its spec.
    pub generation: Option<i64>,
    /// The present time.
    pub now: &'a Time,
}

impl ConditionHistory<'_> {
    fn get(&self, kind: ConditionKind) -> Option<&Condition> {
        self.conditions.iter().find(|condition| condition.type_ == kind.word())
    }

    fn has_reason(&self, kind: ConditionKind, reasons: &[Reason]) -> bool {
        self.get(kind).is_some_and(|old| Reason::includes(reasons, &old.reason))
    }

    fn was_degraded(&self) -> bool {
        self.get(Degraded).is_some_and(|old| old.status == True.word())
    }

    /// Whether the object has been known to be undamaged within this time.
    fn is_within(&self, grace: Duration) -> bool {
        self.get(Degraded).is_none_or(|old| {
            let since = self.now.0.duration_since(old.last_transition_time.0).unsigned_abs();
            old.status == False.word() || (old.status == Unknown.word() && since < grace)
        })
    }

    /// Applies grace periods to the new conditions of a cluster.
    pub fn soften_cluster(&self, states: &mut [ConditionState], desired: &Desired, observed: &Observed, plan: &Plan) {
        let Some(degraded) = states.iter_mut().find(|state| state.kind == Degraded) else {
            return;
        };
        let is_planned = self.is_planned(desired, observed, plan);
        let silent = [Reason::LearnerSilent, Reason::MemberSilent];
        // A learner may need hours for its copy.
        let is_growing = degraded.reason == Reason::MembersMissing
            && !self.was_degraded()
            && !plan.waits.iter().any(|wait| silent.contains(&wait.reason));
        if is_planned && (degraded.status == False || is_growing) {
            degraded.status = False;
            degraded.reason = Reason::PlannedChange;
            return;
        }
        let grace = self.grace(degraded, is_planned, desired, observed);
        if !grace.is_some_and(|grace| self.is_within(grace)) {
            return;
        }
        let reason = if is_planned {
            Reason::PlannedChange
        } else {
            Reason::Settling
        };
        for state in states {
            if state.kind == Degraded || (state.kind == QuorumHealthy && state.status == False) {
                state.status = Unknown;
                excuse(state, reason);
            } else if state.reason == Reason::QuorumLost {
                excuse(state, reason);
            }
        }
    }

    /// A planned change begins with an edit or a rollout, and ends with the plan or with damage.
    fn is_planned(&self, desired: &Desired, observed: &Observed, plan: &Plan) -> bool {
        let is_edited = self
            .get(Degraded)
            .is_none_or(|old| old.observed_generation != self.generation);
        let mut hashes = observed.slots.values().filter_map(|slot| slot.workload_hash.as_ref());
        let begins = is_edited || !observed.bootstrapped || hashes.any(|hash| *hash != desired.workload_hash);
        !plan.done && !desired.paused && (begins || self.has_reason(Degraded, &[Reason::PlannedChange]))
    }

    /// How long this cause of `Degraded` may last; `None` if it is damage at once.
    fn grace(
        &self,
        degraded: &ConditionState,
        is_planned: bool,
        desired: &Desired,
        observed: &Observed,
    ) -> Option<Duration> {
        let is = |reasons: &[Reason]| reasons.contains(&degraded.reason);
        let is_regrouping = all_voters_answer(observed)
            && is(&[
                Reason::QuorumLost,
                Reason::NoLeader,
                Reason::WouldLoseQuorum,
                Reason::MemberNotReady,
            ]);
        // A pod is ready a moment after its member.
        if is(&[Reason::MemberUnreachable]) {
            return Some(if is_planned { PLANNED_QUORUM } else { ELECTION });
        }
        if !is_planned {
            return is_regrouping.then_some(ELECTION);
        }
        let is_stuck = |slot: &Slot| matches!(&slot.workload, Workload::Pending { message, .. } if !message.contains(PROVISIONING));
        let is_provisioning = is(&[Reason::MemberPending]) && !observed.slots.values().any(is_stuck);
        if is_provisioning || is(&[Reason::MemberNotReady, Reason::MembersMissing]) {
            return Some(PLANNED_MEMBER);
        }
        let is_waking = self.has_reason(QuorumHealthy, &[Reason::Hibernating, Reason::PlannedChange]);
        // A group with one voter is down during each restart, as declared.
        let mut lost = observed.groups.values().filter(|group| group.leader.is_none());
        let is_unreplicated = observed.consensus.is_some() && lost.all(|group| group.voters.len() == 1);
        let is_expected = is(&[Reason::QuorumLost]) && (desired.members <= 1 || is_waking || is_unreplicated);
        (is_regrouping || is_expected || is(&[Reason::NoLeader])).then_some(PLANNED_QUORUM)
    }

    /// Applies the grace period to the new conditions of a layout. A missing leader or listener, or a freeze, that outlasts it is damage.
    pub fn soften_layout(&self, states: &mut [ConditionState]) {
        let passing = [
            Reason::NoLeader,
            Reason::PortNotServed,
            Reason::NoMemberReady,
            Reason::Frozen,
        ];
        let is_cause = |state: &&ConditionState| state.kind == Ready && passing.contains(&state.reason);
        let Some(cause) = states.iter().find(is_cause).cloned() else {
            return;
        };
        let status = if self.is_within(PLANNED_QUORUM) { Unknown } else { True };
        if let Some(degraded) = states.iter_mut().find(|state| state.kind == Degraded) {
            *degraded = ConditionState {
                kind: Degraded,
                status,
                ..cause
            };
        }
    }
}

/// Whether every voter and non-voter of the members' group answers with its volume, so that no replica can be lost.
fn all_voters_answer(observed: &Observed) -> bool {
    let reports = || observed.slots.values().filter_map(|slot| slot.report.as_ref());
    let answers = |id: &MemberId| reports().any(|report| report.member_id == *id);
    let members = observed.groups.values().next();
    members.is_some_and(|group| group.voters.iter().all(answers))
        && observed
            .consensus
            .iter()
            .flat_map(|consensus| consensus.non_voters())
            .all(answers)
}

/// Keeps what was seen, without the advice for a real failure that follows a semicolon.
fn excuse(state: &mut ConditionState, reason: Reason) {
    let seen = state.message.split(';').next().unwrap_or_default();
    state.message = format!("{seen}; this is expected to pass");
    state.reason = reason;
}
