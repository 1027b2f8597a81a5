//! Tries a new declaration with one member. Until it has served, the others stay as members served last, and lost pods
//! come back so: a mistake in the declaration costs one member.
//!
//! The status names that member before it stops. Without the record, its pod would be like a lost one.

use std::collections::BTreeSet;

use crate::Reason;
use crate::cluster::guard::{quorum, without_quorum};
use crate::cluster::planner::{Draft, STARTING, finds_no_node};
use crate::model::{Ordinal, Slot, Step, Volume, Workload};

/// The reason of a pod whose process ends again and again, as Kubernetes names it.
const CRASH_LOOP: &str = "CrashLoopBackOff";

/// Whether the member does not run, and will not by itself within seconds.
pub(crate) fn is_stuck(slot: &Slot) -> bool {
    match &slot.workload {
        Workload::Pending { reason, .. } => !STARTING.contains(&reason.as_str()),
        Workload::Failed { reason, .. } => reason == CRASH_LOOP,
        Workload::Absent | Workload::Running | Workload::Ended { .. } | Workload::Terminating => false,
    }
}

impl Draft<'_> {
    /// Starts a member: as declared if members have served so, if this one tries it, or if nothing else can start. Else as members
    /// served last.
    pub(crate) fn start(&mut self, ordinal: Ordinal, why: String) {
        let tries = self.tries(ordinal) && self.is_desired(ordinal);
        if self.is_untried() && !self.observed.is_served_refused && (self.is_held(Reason::PodRefused) || !tries) {
            let why = format!("{why}, and no member has served with the new declaration yet");
            self.step(Step::RestoreMember(ordinal), why);
        } else {
            self.step(Step::StartMember(ordinal), why);
        }
    }

    /// Stops a member so that it starts as declared. If no member has served so, this one tries it.
    pub(crate) fn renew(&mut self, ordinal: Ordinal, why: String) {
        if self.is_untried() && self.trial != Some(ordinal) {
            self.trial = Some(ordinal);
            self.step(
                Step::RecordTrial(ordinal),
                "no member has served with it yet".to_owned(),
            );
        }
        self.step(Step::StopMember(ordinal), why);
    }

    /// Another member that tries the present declaration, if none has served with it yet.
    pub(crate) fn tried_elsewhere(&self, ordinal: Ordinal) -> Option<Ordinal> {
        let others = self.others_that_try(ordinal);
        others.first().copied().filter(|_| self.is_untried())
    }

    /// Whether a member that does not run may start as declared, or else as members served last.
    pub(crate) fn may_try(&self, ordinal: Ordinal, slot: &Slot) -> bool {
        if !self.is_untried() {
            return true;
        }
        if !self.is_desired(ordinal) || self.is_held(Reason::PodRefused) {
            return false;
        }
        let others = self.others_that_try(ordinal);
        if others.is_empty() {
            let as_served = slot.workload_hash == self.desired.served_hash;
            return !as_served || is_stuck(slot) || (self.can_do_without(ordinal) && self.others_have_pods(ordinal));
        }
        let slots = &self.observed.slots;
        let answers = |other: &Ordinal| self.has_pod(*other) && slots[other].report.is_some();
        if others.iter().all(answers) {
            // They cannot serve, because others are missing.
            return is_stuck(slot) && without_quorum(&self.observed.groups).is_some();
        }
        // A pod that no node runs says nothing about the declaration. But it may be the declaration that no node takes, so
        // a member that may still serve as before is not risked.
        let says_nothing = |other: &Ordinal| {
            let slot = slots.get(other).filter(|_| !self.touched(*other));
            slot.is_some_and(|slot| slot.lost_node.is_some() || finds_no_node(slot))
        };
        others.iter().all(|other| answers(other) || says_nothing(other))
            && self
                .desired_ordinals()
                .all(|other| others.contains(&other) || slots.get(&other).is_some_and(is_stuck))
    }

    /// Whether no member has served with the present declaration, and another one is known to work.
    pub(crate) fn is_untried(&self) -> bool {
        self.desired.served_hash.is_some() && !self.observed.serves_with(&self.desired.workload_hash)
    }

    /// Whether the member's pod has the present declaration.
    pub(crate) fn is_present(&self, slot: &Slot) -> bool {
        slot.workload_hash.as_ref() == Some(&self.desired.workload_hash)
    }

    /// While a pod is missing, its share of a quota looks free. A larger pod could take it, and keep that member out.
    pub(crate) fn others_have_pods(&self, ordinal: Ordinal) -> bool {
        self.desired_ordinals()
            .all(|other| other == ordinal || self.has_pod(other))
    }

    /// Whether the member has a pod that stays.
    fn has_pod(&self, ordinal: Ordinal) -> bool {
        let slot = self.observed.slots.get(&ordinal).filter(|_| !self.touched(ordinal));
        slot.is_some_and(|slot| match slot.workload {
            Workload::Pending { .. } | Workload::Running | Workload::Failed { .. } => true,
            Workload::Absent | Workload::Ended { .. } | Workload::Terminating => false,
        })
    }

    /// Whether the member has the present declaration, or is the member that starts with it.
    fn tries(&self, ordinal: Ordinal) -> bool {
        if self.has_pod(ordinal) {
            self.is_present(&self.observed.slots[&ordinal])
        } else {
            self.trial == Some(ordinal)
        }
    }

    fn others_that_try(&self, ordinal: Ordinal) -> BTreeSet<Ordinal> {
        let slots = self.observed.slots.keys().copied();
        slots
            .chain(self.trial)
            .filter(|other| *other != ordinal && self.tries(*other))
            // A member that is not declared any more starts no more.
            .filter(|other| self.has_pod(*other) || self.is_desired(*other))
            .collect()
    }

    /// Whether the others can have a quorum without this member, as far as their volumes and nodes go.
    fn can_do_without(&self, ordinal: Ordinal) -> bool {
        let members = usize::try_from(self.desired.members).expect("invariant: at most 1,000 members");
        let others = self.desired_ordinals().filter(|other| *other != ordinal);
        let well = others.filter(|other| {
            let slot = self.observed.slots.get(other);
            slot.is_some_and(|slot| slot.volume == Volume::Present && slot.lost_node.is_none())
        });
        // The only member has no other member to wait for.
        members == 1 || well.count() >= quorum(members)
    }
}
