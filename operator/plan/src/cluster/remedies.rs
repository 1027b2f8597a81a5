//! Chooses the advice for a member that does not serve, or that is to make way.

use althing_crds::names;

use crate::cluster::advice::{Action, Advice, Correction, Precondition};
use crate::cluster::disruption::DisruptionJudge;
use crate::cluster::planner::{Draft, finds_no_node};
use crate::model::{Observed, Ordinal, Slot, UnboundClaim, UnreachableCause, Volume};

/// How releases of Kubernetes' scheduler say that a volume rules nodes out.
const VOLUME_AFFINITY: [&str; 2] = ["volume node affinity conflict", "PersistentVolume's node affinity"];

/// The next command to replace a member that runs, with one copy fewer meanwhile; `None` while its shards cannot spare it.
pub(crate) fn to_replace_now(
    judge: &DisruptionJudge<'_>,
    state: &Observed,
    ordinal: Ordinal,
    name: &str,
) -> Option<Advice> {
    let run = |action, precondition| Advice::run(action, name, state.namespace.as_deref(), precondition);
    let is_deleted = state.slots.get(&ordinal)?.volume == Volume::Terminating;
    if judge.may_get_last_copy(ordinal) {
        let is_asked = is_deleted || state.evacuating.contains(&ordinal);
        return (!is_asked).then(|| run(Action::Evacuate, Precondition::None));
    }
    let action = if is_deleted {
        Action::DeletePod
    } else {
        Action::DeletePodAndClaim
    };
    let can_spare = judge.can_spare_volume(ordinal);
    can_spare.then(|| run(action, Precondition::ShardsCanSpareIt))
}

impl Draft<'_> {
    /// The message for a finding that a node for `cramped` mends, or else the replacement of `other`.
    pub(crate) fn advise_room(&mut self, finding: &str, cramped: Ordinal, other: Ordinal) -> String {
        let room = Advice::Correct(Correction::Scheduling(self.name(cramped)));
        let replace = to_replace_now(&self.judge, self.observed, other, &self.name(other));
        // Each verdict counts on all other members that run.
        let replace = replace.filter(|_| !std::mem::replace(&mut self.has_advised_replacement, true));
        self.advise(finding, [room].into_iter().chain(replace))
    }

    /// The message for a silent member whose volume is on a node that it cannot use. It can start anew elsewhere, if no shard
    /// depends on that volume.
    fn advise_stranded(&mut self, mut finding: String, ordinal: Ordinal, corrections: Vec<Correction>) -> String {
        if let Some(loss) = self.judge.loss(ordinal) {
            finding += &format!(". Keep its claim: it {loss}");
        }
        let is_present = self.observed.slots[&ordinal].volume == Volume::Present;
        let delete = self.command(Action::DeleteClaim, ordinal, Precondition::ShardsCanSpareIt);
        let delete = (is_present && self.judge.can_spare_volume(ordinal)).then_some(delete);
        self.advise(&finding, corrections.into_iter().map(Advice::Correct).chain(delete))
    }

    /// The message for a member on a lost node. It has no elapsed time, because each reconciliation would then change the status.
    pub(crate) fn on_lost_node(&mut self, ordinal: Ordinal, node: &str) -> String {
        let mut finding = format!("node {node} of {} does not answer", self.name(ordinal));
        if let (Some(after), None) = (self.desired.replace_lost_after, self.judge.loss(ordinal)) {
            let seconds = after.as_secs();
            finding += &format!(". After {seconds} s an empty member takes its place, if the others have a quorum");
        }
        self.advise_stranded(finding, ordinal, vec![Correction::Node(node.to_owned())])
    }

    /// The message for a pod that cannot start, by the platform's reason and message.
    pub(crate) fn on_pending(&mut self, ordinal: Ordinal, slot: &Slot, reason: &str, message: &str) -> String {
        let name = self.name(ordinal);
        let finding = format!("{name} cannot start yet ({reason}): {}", message.trim_end_matches('.'));
        if !finds_no_node(slot) {
            return self.advise(
                &finding,
                [Correction::Image, Correction::PodTemplate].map(Advice::Correct),
            );
        }
        let mut corrections = vec![Correction::Scheduling(name.clone()), Correction::PodTemplate];
        let finding = match self.observed.unbound.get(&ordinal) {
            Some(UnboundClaim { class, has_source, .. }) => {
                let correction = if *has_source {
                    Correction::Claim(name.clone())
                } else {
                    Correction::Storage
                };
                corrections.insert(0, correction);
                let class = class.as_ref().map(|class| format!("storage class {class}"));
                let (class, claim) = (
                    class.unwrap_or_else(|| "no storage class".to_owned()),
                    names::volume_of(&name),
                );
                format!("{finding}. Its claim {claim} has {class}, and no volume yet")
            }
            None if VOLUME_AFFINITY.iter().any(|words| message.contains(words)) => {
                let finding = format!("{finding}. Its volume ties it to a node or zone");
                return self.advise_stranded(finding, ordinal, corrections);
            }
            None => finding,
        };
        self.advise(&finding, corrections.into_iter().map(Advice::Correct))
    }

    /// The message for a member that is ready, and that clients do not reach.
    pub(crate) fn on_unreachable(&mut self, ordinal: Ordinal, cause: &UnreachableCause) -> String {
        let finding = format!("clients do not reach {}: {cause}", self.name(ordinal));
        // The probe and the Service follow a moment later.
        let is_declared = !matches!(cause, UnreachableCause::Probe | UnreachableCause::NotListed);
        self.advise(
            &finding,
            is_declared.then_some(Advice::Correct(Correction::PodTemplate)),
        )
    }
}
