//! Failures of nodes, and what people and the API server do to the model cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use althing_plan::model::{LostNode, MemberId, Ordinal, Step};

use super::{PATIENCE, World};

/// Time between two observations, unless a test says otherwise.
pub(super) const OBSERVED_EVERY: Duration = Duration::from_secs(100);
/// Kubernetes evicts the pods of a node that has been away for this time.
const EVICTION: Duration = Duration::from_secs(300);

/// Obstacles for the operator.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trouble {
    /// Steps that the API server refuses (a quota, an admission rule), by word and ordinal.
    pub(crate) refused: BTreeSet<(&'static str, Ordinal)>,
    /// Claims that have lost a label, so that lists do not include them.
    pub(crate) unlabelled: BTreeSet<Ordinal>,
    /// A quota refuses pods without limits.
    pub(crate) quota: bool,
    /// Declarations whose pods run, and have a sidecar that is not ready.
    pub(crate) broken_sidecars: BTreeSet<String>,
}

/// Why the API server refuses a step. Its message names the cause.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    Policy,
    /// The pod needs limits.
    Quota,
}

/// The ordinal whose pod or volume a step changes; `None` for requests to a member.
pub(crate) fn subject(step: &Step) -> Option<Ordinal> {
    match step {
        Step::CreateVolume(ordinal)
        | Step::RecordTrial(ordinal)
        | Step::StartMember(ordinal)
        | Step::RestoreMember(ordinal)
        | Step::StopMember(ordinal)
        | Step::AbandonMember(ordinal)
        | Step::DeleteVolume(ordinal) => Some(*ordinal),
        Step::RecordClusterId
        | Step::RecordBootstrapped
        | Step::AdoptCluster { .. }
        | Step::Bootstrap { .. }
        | Step::AddLearner { .. }
        | Step::Promote { .. }
        | Step::TransferLeader { .. }
        | Step::Drain { .. }
        | Step::Undrain { .. }
        | Step::RemoveMember { .. } => None,
    }
}

impl World {
    pub(crate) fn refusal(&self, step: &Step) -> Option<Refusal> {
        let ordinal = subject(step)?;
        let restored = self
            .desired
            .served_hash
            .as_ref()
            .filter(|_| *step == Step::RestoreMember(ordinal));
        let started = (*step == Step::StartMember(ordinal)).then_some(&self.desired.workload_hash);
        if self.trouble.refused.contains(&(step.word(), ordinal)) {
            Some(Refusal::Policy)
        } else {
            let is_over = restored.or(started).is_some_and(|hash| self.exceeds_quota(hash));
            is_over.then_some(Refusal::Quota)
        }
    }

    /// Loses the node with this member's volume.
    pub(crate) fn lose_node(&mut self, ordinal: u32) {
        if let Some(disk) = self.disks.get_mut(&Ordinal(ordinal)) {
            disk.away.get_or_insert(Duration::ZERO);
        }
    }

    /// Brings the node back. It finishes the deletions that were requested meanwhile.
    pub(crate) fn node_returns(&mut self, ordinal: Ordinal) {
        if let Some(disk) = self.disks.get_mut(&ordinal)
            && disk.away.take().is_some()
            && self.pods.get(&ordinal).is_some_and(|pod| pod.terminating)
        {
            self.pods.remove(&ordinal);
        }
    }

    /// Removes all obstacles.
    pub(crate) fn trouble_ends(&mut self) {
        self.trouble = Trouble::default();
        let ordinals: Vec<Ordinal> = self.disks.keys().copied().collect();
        for ordinal in ordinals {
            self.node_returns(ordinal);
        }
        for pod in self.pods.values_mut() {
            (pod.pending, pod.failing) = (false, false);
        }
    }

    /// Lets time pass for lost nodes, and evicts their pods.
    pub(super) fn nodes_stay_away(&mut self) {
        for (ordinal, disk) in &mut self.disks {
            let Some(away) = &mut disk.away else { continue };
            *away += self.since_observed;
            if let Some(pod) = self.pods.get_mut(ordinal).filter(|_| *away >= EVICTION) {
                pod.terminating = true;
            }
        }
    }

    /// The lost node of a member's pod.
    pub(super) fn lost_node(&self, ordinal: Ordinal) -> Option<LostNode> {
        let away = self.disks.get(&ordinal)?.away?;
        self.pods.contains_key(&ordinal).then(|| LostNode {
            name: format!("n{ordinal}"),
            away,
        })
    }

    /// Deletes a pod without the confirmation of its node.
    pub(super) fn abandon(&mut self, ordinal: Ordinal) {
        let disk = self.disks.get(&ordinal).expect("a lost node has the volume");
        assert!(
            disk.away.is_some(),
            "a pod is abandoned only if its node does not answer"
        );
        assert!(
            !self.in_configuration(&disk.member),
            "the pod of a member of the configuration is never abandoned: it may still run"
        );
        self.pods.remove(&ordinal);
    }

    pub(super) fn in_configuration(&self, member: &MemberId) -> bool {
        self.config
            .as_ref()
            .is_some_and(|config| config.voters.contains(member) || config.learners.contains(member))
    }

    /// Whether this member may be replaced or removed: it is not declared any more, or its data or its node is lost.
    pub(super) fn may_go(&self, member: &MemberId) -> bool {
        let disk = self.disks.iter().find(|(_, disk)| disk.member == *member);
        disk.is_none_or(|(ordinal, disk)| {
            ordinal.0 >= self.desired.members
                || disk.lost
                || disk.terminating
                || disk.away.is_some_and(|away| away >= PATIENCE)
        })
    }
}
