//! Decides the order of the work, and plans pods, processes and volumes, which need no leader.
//!
//! 1. Delete ended pods, and start missing ones. A lost pod gets its volume back whatever else is wrong.
//! 2. Bootstrap the cluster, once.
//! 3. Change the configuration by one member: repair, then growth, then shrinking.
//! 4. Stop members that are in no configuration any more, and delete their volumes.
//! 5. Restart members whose pod has changed, one voter at a time.
//!
//! A wait never stops unrelated later work.

use std::collections::BTreeSet;

use crate::Reason;
use crate::cluster::advice::{Action, Advice, Correction, Precondition, with_advice};
use crate::cluster::disruption::DisruptionJudge;
use crate::cluster::trial::is_stuck;
use crate::cluster::{bootstrap, evacuation, membership, rollout, surge};
use crate::model::{Desired, Observed, Ordinal, Plan, Planned, Report, Slot, Step, Volume, Wait, Workload};
use althing_admin::conditions::MemberConditionKind;

/// Decides what to do now.
#[must_use]
pub fn plan(desired: &Desired, observed: &Observed) -> Plan {
    let mut draft = Draft::new(desired, observed);
    if desired.deleting {
        draft.wait(
            &desired.name,
            Reason::Deleting,
            "the cluster is being deleted; garbage collection removes what it owns".into(),
        );
    } else if desired.paused {
        let finding = "the cluster is paused: nothing is changed, and only lost pods are started again";
        let message = draft.advise(finding, [Advice::Correct(Correction::Paused)]);
        draft.wait(&desired.name, Reason::Paused, message);
        evacuation::tell_paused(&mut draft);
        start_lost_pods(&mut draft);
    } else if desired.members == 0 {
        hibernate(&mut draft);
    } else {
        workloads(&mut draft);
        if observed.bootstrapped {
            match &observed.consensus {
                Some(consensus) => {
                    membership::change(&mut draft, consensus);
                    membership::clear_leftovers(&mut draft, consensus);
                    evacuation::tell_pending(&mut draft);
                }
                None => bootstrap::explain_missing_leader(&mut draft),
            }
            rollout::restart(&mut draft);
        } else {
            bootstrap::create(&mut draft);
            rollout::restart(&mut draft);
        }
    }
    if !desired.deleting {
        corrupt_members(&mut draft);
        suspended_shards(&mut draft);
        refused_writes(&mut draft);
        tell_held(&mut draft);
    }
    draft.finish()
}

/// Reports the parts of the spec that the operator does not follow. It follows the rest, and repairs members.
fn tell_held(draft: &mut Draft<'_>) {
    let desired = draft.desired;
    for held in &desired.held {
        let plan = &mut draft.plan;
        if held.reason == Reason::LocationPending {
            // No member is ready before the bootstrap, and that would hide the cause.
            plan.waits.retain(|wait| wait.reason != Reason::MemberNotReady);
        }
        let wait = Wait {
            subject: desired.name.clone(),
            reason: held.reason,
            message: held.message.clone(),
        };
        push_once(
            if held.passes {
                &mut plan.waits
            } else {
                &mut plan.blocked
            },
            wait,
        );
    }
}

/// Such a member rebuilds itself if a peer has the data, and its disk needs a person either way.
fn corrupt_members(draft: &mut Draft<'_>) {
    for ordinal in draft.observed.slots.keys() {
        if let Some(why) = draft.observed.condition(*ordinal, MemberConditionKind::Corrupt) {
            let name = draft.name(*ordinal);
            draft.block(
                &name,
                Reason::DataCorrupt,
                format!("{name} reports corrupt data: {why}"),
            );
        }
    }
}

fn suspended_shards(draft: &mut Draft<'_>) {
    for ordinal in draft.observed.slots.keys() {
        if let Some(why) = draft.observed.condition(*ordinal, MemberConditionKind::ShardSuspended) {
            let name = draft.name(*ordinal);
            let message = format!("{name} reports: {why}; follow the runbook AlthingShardSuspended");
            draft.block(&name, Reason::ShardSuspended, message);
        }
    }
}

/// A member that refuses writes needs a person, because disk space does not come back by itself.
fn refused_writes(draft: &mut Draft<'_>) {
    if let Some(why) = &draft.observed.writes_refused {
        let cluster = draft.desired.name.clone();
        draft.block(&cluster, Reason::WritesRefused, why.clone());
    }
    for (ordinal, slot) in &draft.observed.slots {
        if let Some(why) = slot.report.as_ref().and_then(|report| report.writes_refused.as_ref()) {
            let name = draft.name(*ordinal);
            draft.block(&name, Reason::WritesRefused, format!("{name} refuses writes: {why}"));
        }
    }
}

/// A pause stops changes, but lost pods restart. Otherwise the cluster would lose one pod after the other, and block
/// every drain before that.
fn start_lost_pods(draft: &mut Draft<'_>) {
    for ordinal in draft.desired_ordinals() {
        let Some(slot) = draft.observed.slots.get(&ordinal) else {
            continue;
        };
        let name = draft.name(ordinal);
        match (&slot.volume, &slot.workload) {
            (Volume::Present, Workload::Absent) => {
                draft.start(ordinal, format!("{} and does not run", draft.why_desired(ordinal)))
            }
            (Volume::Present, Workload::Ended { reason, message }) => draft.step(
                Step::StopMember(ordinal),
                format!("{name} ended ({reason}: {message}) and is started anew"),
            ),
            _ => {}
        }
    }
}

/// No members are declared: stops all pods, and keeps the volumes and the configuration, so that the same members can
/// come back.
fn hibernate(draft: &mut Draft<'_>) {
    let observed = draft.observed;
    // The cluster does not need the data of a member that has left it.
    let has_left = |slot: &Slot| {
        let report = slot.report.as_ref();
        report.is_some_and(|Report { member_id, .. }| {
            let consensus = observed.consensus.as_ref();
            consensus.is_some_and(|consensus| !consensus.is_promoted(member_id))
                && !observed.groups.values().any(|group| group.voters.contains(member_id))
        })
    };
    let lost_with_its_pod = |slot: &Slot| {
        slot.volume == Volume::Terminating
            && matches!(slot.workload, Workload::Running | Workload::Failed { .. })
            && !has_left(slot)
    };
    let doomed = observed.slots.iter().filter(|(_, slot)| lost_with_its_pod(slot));
    let doomed: Vec<Ordinal> = doomed.map(|(ordinal, _)| *ordinal).collect();
    if let Some(first) = doomed.first() {
        let cluster = draft.desired.name.clone();
        let names: Vec<String> = doomed.iter().map(|ordinal| draft.name(*ordinal)).collect();
        let finding = format!(
            "spec.members is 0, but volumes are being deleted, and their data would go with the pods of {}",
            names.join(" and ")
        );
        let give_up = draft.command(Action::DeletePod, *first, Precondition::DataUnwanted);
        let message = draft.advise(&finding, [Advice::Correct(Correction::Members), give_up]);
        draft.block(&cluster, Reason::VolumesDeleted, message);
        return;
    }
    for (ordinal, slot) in &observed.slots {
        let name = draft.name(*ordinal);
        match &slot.workload {
            Workload::Absent => {}
            Workload::Terminating => {
                let node = slot.lost_node.as_ref();
                let node = node.map(|node| Advice::Correct(Correction::Node(node.name.clone())));
                let message = draft.advise(&format!("{name} is being stopped"), node);
                draft.wait(&name, Reason::MemberTerminating, message);
            }
            Workload::Pending { .. } | Workload::Running | Workload::Failed { .. } | Workload::Ended { .. } => draft
                .step(
                    Step::StopMember(*ordinal),
                    format!("spec.members is 0; {name} keeps its volume and comes back with it"),
                ),
        }
    }
}

/// Reasons of a pod that is starting, with nothing wrong.
pub(crate) const STARTING: [&str; 3] = ["Starting", "ContainerCreating", "PodInitializing"];

/// The reason of a pod that no node takes, as Kubernetes' scheduler names it.
const UNSCHEDULABLE: &str = "Unschedulable";

/// Whether no node takes the member's pod.
pub(crate) fn finds_no_node(slot: &Slot) -> bool {
    matches!(&slot.workload, Workload::Pending { reason, .. } if reason == UNSCHEDULABLE)
}

/// A plan in progress.
pub(crate) struct Draft<'a> {
    pub(crate) desired: &'a Desired,
    pub(crate) observed: &'a Observed,
    plan: Plan,
    pub(crate) judge: DisruptionJudge<'a>,
    /// Whether some advice stops a member that runs.
    pub(crate) has_advised_replacement: bool,
    /// The declared members for which one more member takes part.
    surge_for: Vec<Ordinal>,
    /// That member.
    surge: Option<Ordinal>,
    /// Ordinals that a step of this plan starts or stops.
    touched: BTreeSet<Ordinal>,
    /// The member that tries a declaration with which none has served yet.
    pub(crate) trial: Option<Ordinal>,
    changes_configuration: bool,
}

impl<'a> Draft<'a> {
    fn new(desired: &'a Desired, observed: &'a Observed) -> Self {
        let surge_for = surge::needed_for(desired, observed);
        let recorded = observed.trial.as_ref();
        let trial = recorded.filter(|trial| trial.workload_hash == desired.workload_hash);
        Self {
            desired,
            observed,
            plan: Plan::default(),
            judge: DisruptionJudge::new(desired, observed),
            has_advised_replacement: false,
            surge: (!surge_for.is_empty()).then(|| surge::stand_in(desired, observed)),
            surge_for,
            touched: BTreeSet::new(),
            trial: trial.map(|trial| trial.ordinal),
            changes_configuration: false,
        }
    }

    pub(crate) fn name(&self, ordinal: Ordinal) -> String {
        ordinal.member(&self.desired.name)
    }

    /// The member that takes part beyond the declared number while another one is replaced.
    pub(crate) fn surge(&self) -> Option<Ordinal> {
        self.surge
    }

    pub(crate) fn is_desired(&self, ordinal: Ordinal) -> bool {
        ordinal.0 < self.desired.members || self.surge() == Some(ordinal)
    }

    pub(crate) fn desired_ordinals(&self) -> impl DoubleEndedIterator<Item = Ordinal> + use<> {
        (0..self.desired.members).map(Ordinal).chain(self.surge)
    }

    /// Why a member is desired, as a clause.
    pub(crate) fn why_desired(&self, ordinal: Ordinal) -> String {
        let name = self.name(ordinal);
        if self.surge() == Some(ordinal) {
            let others: Vec<String> = self.surge_for.iter().map(|ordinal| self.name(*ordinal)).collect();
            format!("{name} stands in for {}", others.join(" and "))
        } else {
            format!("{name} is declared")
        }
    }

    /// Whether a part of the spec is not followed, for this reason.
    pub(crate) fn is_held(&self, reason: Reason) -> bool {
        self.desired.held.iter().any(|held| held.reason == reason)
    }

    pub(crate) fn touched(&self, ordinal: Ordinal) -> bool {
        self.touched.contains(&ordinal)
    }

    /// Whether a step of this plan sends a request to the leader.
    pub(crate) fn changes_configuration(&self) -> bool {
        self.changes_configuration
    }

    pub(crate) fn step(&mut self, step: Step, reason: String) {
        match &step {
            Step::StartMember(ordinal)
            | Step::RestoreMember(ordinal)
            | Step::StopMember(ordinal)
            | Step::AbandonMember(ordinal) => {
                self.touched.insert(*ordinal);
            }
            Step::AddLearner { .. }
            | Step::Promote { .. }
            | Step::RemoveMember { .. }
            | Step::TransferLeader { .. } => {
                assert!(
                    !self.changes_configuration,
                    "invariant: one request to the leader in a plan"
                );
                self.changes_configuration = true;
            }
            // Draining does not change the configuration, so it may be in the same plan as a change.
            Step::Drain { .. } | Step::Undrain { .. } => {}
            Step::RecordClusterId
            | Step::RecordBootstrapped
            | Step::RecordTrial(_)
            | Step::AdoptCluster { .. }
            | Step::CreateVolume(_)
            | Step::DeleteVolume(_)
            | Step::Bootstrap { .. } => {}
        }
        self.plan.steps.push(Planned { step, reason });
    }

    pub(crate) fn wait(&mut self, subject: &str, reason: Reason, message: String) {
        push_once(
            &mut self.plan.waits,
            Wait {
                subject: subject.to_owned(),
                reason,
                message,
            },
        );
    }

    pub(crate) fn block(&mut self, subject: &str, reason: Reason, message: String) {
        push_once(
            &mut self.plan.blocked,
            Wait {
                subject: subject.to_owned(),
                reason,
                message,
            },
        );
    }

    /// The message for a finding and its alternative remedies, which become part of the plan.
    pub(crate) fn advise(&mut self, finding: &str, advice: impl IntoIterator<Item = Advice>) -> String {
        let first = self.plan.advice.len();
        self.plan.advice.extend(advice);
        with_advice(finding, &self.plan.advice[first..])
    }

    /// Advice to run a command about a member.
    pub(crate) fn command(&self, action: Action, ordinal: Ordinal, precondition: Precondition) -> Advice {
        let namespace = self.observed.namespace.as_deref();
        Advice::run(action, &self.name(ordinal), namespace, precondition)
    }

    fn finish(mut self) -> Plan {
        self.plan.done = self.plan.steps.is_empty() && self.plan.waits.is_empty() && self.plan.blocked.is_empty();
        self.plan.evacuate = self.judge.to_evacuate();
        self.plan
    }
}

fn push_once(list: &mut Vec<Wait>, wait: Wait) {
    if !list.contains(&wait) {
        list.push(wait);
    }
}

/// Starts every declared member, and creates its volume. This does not depend on the cluster's health, because it
/// restores it.
fn workloads(draft: &mut Draft<'_>) {
    for ordinal in draft.desired_ordinals() {
        let name = draft.name(ordinal);
        let Some(slot) = draft.observed.slots.get(&ordinal) else {
            draft.step(Step::CreateVolume(ordinal), format!("{name} has no volume"));
            draft.start(ordinal, format!("{} and does not run", draft.why_desired(ordinal)));
            continue;
        };
        if !replace_empty_claim(draft, ordinal, &name, slot) {
            volume(draft, ordinal, &name, slot);
            workload(draft, ordinal, &name, slot);
        }
    }
    // A member beyond the declared number may be needed until it has left.
    for (ordinal, slot) in &draft.observed.slots {
        let is_stuck = slot.report.is_none() && (slot.lost_node.is_some() || is_stuck(slot));
        let is_leaderless = draft.observed.bootstrapped && draft.observed.consensus.is_none();
        if is_stuck && !draft.is_desired(*ordinal) && (is_leaderless || draft.judge.is_member(*ordinal)) {
            workload(draft, *ordinal, &draft.name(*ordinal), slot);
        }
    }
}

/// Deletes a claim that has never had a volume, and is not as declared. Returns whether that is under way.
fn replace_empty_claim(draft: &mut Draft<'_>, ordinal: Ordinal, name: &str, slot: &Slot) -> bool {
    let claim = draft.observed.unbound.get(&ordinal);
    let Some(claim) = claim.filter(|claim| !claim.has_source) else {
        return false;
    };
    let is_pending = matches!(slot.workload, Workload::Pending { .. });
    let deletes =
        claim.is_outdated && slot.volume == Volume::Present && (is_pending || slot.workload == Workload::Absent);
    let stops = is_pending && (deletes || slot.volume == Volume::Terminating);
    let why = format!("the claim of {name} has never had a volume, and a new one is made as declared");
    if stops {
        draft.step(Step::StopMember(ordinal), why.clone());
    }
    if deletes {
        draft.step(Step::DeleteVolume(ordinal), why);
    }
    stops || deletes
}

fn volume(draft: &mut Draft<'_>, ordinal: Ordinal, name: &str, slot: &Slot) {
    match (&slot.volume, &slot.workload) {
        (Volume::Present, _) => {}
        (Volume::Absent, Workload::Absent | Workload::Pending { .. }) => {
            draft.step(Step::CreateVolume(ordinal), format!("{name} has no volume"));
        }
        (
            Volume::Absent | Volume::Lost { .. } | Volume::Unusable { .. },
            Workload::Running | Workload::Failed { .. } | Workload::Ended { .. } | Workload::Terminating,
        )
        | (Volume::Lost { .. } | Volume::Unusable { .. }, Workload::Absent | Workload::Pending { .. }) => {
            // `membership` decides whether the member must first leave the configuration.
        }
        (Volume::Terminating, _) => {
            draft.wait(
                name,
                Reason::VolumeTerminating,
                format!("the volume of {name} is being deleted; a new one follows"),
            );
        }
    }
}

fn workload(draft: &mut Draft<'_>, ordinal: Ordinal, name: &str, slot: &Slot) {
    if let Some(node) = slot.lost_node.as_ref().filter(|_| slot.report.is_none()) {
        let message = draft.on_lost_node(ordinal, &node.name);
        draft.wait(name, Reason::NodeLost, message);
        return;
    }
    match &slot.workload {
        Workload::Absent => match &slot.volume {
            Volume::Absent | Volume::Present => {
                draft.start(ordinal, format!("{} and does not run", draft.why_desired(ordinal)))
            }
            Volume::Terminating | Volume::Lost { .. } | Volume::Unusable { .. } => {}
        },
        Workload::Pending { reason, message } if STARTING.contains(&reason.as_str()) => {
            draft.wait(
                name,
                Reason::MemberStarting,
                format!("{name} is being started ({reason}): {message}"),
            );
        }
        Workload::Pending { reason, message } => {
            let told = draft.on_pending(ordinal, slot, reason, message);
            draft.wait(name, Reason::MemberPending, told);
        }
        Workload::Failed { reason, message } => {
            let finding = format!("{name} does not stay up ({reason}): {message}");
            let corrections = [Correction::Process(name.to_owned()), Correction::PodTemplate];
            let message = draft.advise(&finding, corrections.map(Advice::Correct));
            draft.wait(name, Reason::MemberFailing, message);
        }
        Workload::Ended { reason, message } => {
            draft.step(
                Step::StopMember(ordinal),
                format!("{name} ended ({reason}: {message}) and is started anew"),
            );
        }
        Workload::Terminating => {
            draft.wait(name, Reason::MemberTerminating, format!("{name} is being stopped"));
        }
        Workload::Running => match &slot.report {
            None => draft.wait(
                name,
                Reason::MemberSilent,
                format!("{name} runs and does not answer on its admin API yet"),
            ),
            Some(report) if !report.ready => {
                draft.wait(
                    name,
                    Reason::MemberNotReady,
                    format!("{name} is not ready: {}", report.not_ready_reason),
                );
            }
            Some(_) => {
                if let Some(cause) = draft.observed.unreachable.get(&ordinal) {
                    let message = draft.on_unreachable(ordinal, cause);
                    draft.wait(name, Reason::MemberUnreachable, message);
                }
            }
        },
    }
}
