//! The declarations that pods run with, good ones and mistakes, and what the status remembers of them.

use std::collections::BTreeMap;

use althing_plan::Reason;
use althing_plan::model::{Held, Observed, Ordinal, Slot, Trial};

use super::World;

/// A declaration whose pods never start, because its image does not exist.
pub(crate) const MISSING_IMAGE: &str = "missing";
/// A declaration whose pods no node takes, because of a typing error in the node selector.
pub(crate) const NO_NODE: &str = "nowhere";
/// How the declarations begin that a quota takes.
pub(crate) const WITH_LIMITS: &str = "limits";

/// Whether no member ever serves with this declaration.
pub(crate) fn is_mistake(hash: &str) -> bool {
    [MISSING_IMAGE, NO_NODE].contains(&hash)
}

impl World {
    /// Whether the member runs, and its pod is not ready because of a sidecar.
    pub(crate) fn is_cut_off(&self, ordinal: Ordinal) -> bool {
        self.runs(ordinal) && self.trouble.broken_sidecars.contains(&self.pods[&ordinal].hash)
    }

    pub(crate) fn exceeds_quota(&self, hash: &str) -> bool {
        self.trouble.quota && !hash.starts_with(WITH_LIMITS)
    }

    /// Asks whether the declared pod would be taken, and the one that has served last.
    pub(super) fn dry_run(&mut self, state: &mut Observed) {
        let (declared, served) = (&self.desired.workload_hash, self.desired.served_hash.as_ref());
        state.is_served_refused = served.is_some_and(|served| self.exceeds_quota(served));
        let is_new = served.is_some() || self.pods.values().any(|pod| pod.hash != *declared);
        let is_refused = is_new && self.exceeds_quota(declared);
        let held = Held {
            reason: Reason::PodRefused,
            message: "no member is restarted: the quota needs limits".to_owned(),
            passes: false,
        };
        self.desired.held.retain(|other| *other != held);
        self.desired.held.extend(is_refused.then_some(held));
    }

    /// Remembers what members serve with, as the operator's status does.
    pub(super) fn tell_served(&mut self, slots: &BTreeMap<Ordinal, Slot>) {
        let present = &self.desired.workload_hash;
        let serves = |(ordinal, slot): (&Ordinal, &Slot)| {
            let is_ready = slot.report.as_ref().is_some_and(|report| report.ready);
            slot.workload_hash.as_ref() == Some(present) && is_ready && !self.is_cut_off(*ordinal)
        };
        if slots.iter().any(serves) {
            self.served = Some(present.clone());
        }
        self.desired.served_hash = self.served.clone().filter(|served| served != present);
    }

    /// Records which member tries the present declaration. While a declared member serves as before, one at most tries a mistake.
    pub(super) fn record_trial(&mut self, ordinal: Ordinal) {
        let hash = self.desired.workload_hash.clone();
        let mut others = self.pods.iter().filter(|(other, _)| **other != ordinal);
        let tried = others.any(|(_, pod)| pod.hash == hash && !pod.terminating);
        let works = self.pods.iter().any(|(other, pod)| {
            other.0 < self.desired.members && self.runs(*other) && Some(&pod.hash) == self.served.as_ref()
        });
        assert!(
            !is_mistake(&hash) || !tried || !works || !self.trouble.refused.is_empty(),
            "a mistake stops one member at most, and {ordinal} is another one: {:?}",
            self.pods
        );
        self.trial = Some(Trial {
            ordinal,
            workload_hash: hash,
        });
    }

    /// Starts a member as declared.
    pub(super) fn start_as_declared(&mut self, ordinal: Ordinal) {
        let hash = self.desired.workload_hash.clone();
        let tries = Trial {
            ordinal,
            workload_hash: hash.clone(),
        };
        let served = self.desired.served_hash.as_ref();
        assert!(
            served.is_none_or(|served| self.exceeds_quota(served)) || self.trial == Some(tries),
            "{ordinal} tries a declaration without a record"
        );
        self.start(ordinal, hash);
    }

    /// Starts a member as members served last.
    pub(super) fn restore(&mut self, ordinal: Ordinal) {
        let hash = self.desired.served_hash.clone().expect("something has served");
        self.start(ordinal, hash);
    }
}
