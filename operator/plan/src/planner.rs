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
use crate::model::{Desired, Observed, Ordinal, Plan, Planned, Report, Slot, Step, Volume, Wait, Workload};
use crate::{bootstrap, membership, rollout, surge};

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
        draft.wait(
            &desired.name,
            Reason::Paused,
            "spec.paused is true: nothing is changed until it is false, and only lost pods are started again".into(),
        );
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
    for (ordinal, slot) in &draft.observed.slots {
        let reason = slot.report.as_ref().map(|report| &report.not_ready_reason);
        if let Some(why) = reason.and_then(|reason| reason.strip_prefix(althing_admin::CORRUPT_PREFIX)) {
            let name = draft.name(*ordinal);
            draft.block(
                &name,
                Reason::DataCorrupt,
                format!("{name} reports corrupt data: {why}"),
            );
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
    let doomed: Vec<String> = observed
        .slots
        .iter()
        .filter(|(_, slot)| lost_with_its_pod(slot))
        .map(|(ordinal, _)| draft.name(*ordinal))
        .collect();
    if !doomed.is_empty() {
        let cluster = draft.desired.name.clone();
        let message = format!(
            "spec.members is 0, but volumes are being deleted, and their data would go with the pods of {}; set spec.members back until \
             they have new volumes, or delete these pods if their data is not needed",
            doomed.join(" and ")
        );
        draft.block(&cluster, Reason::VolumesDeleted, message);
        return;
    }
    for (ordinal, slot) in &observed.slots {
        let name = draft.name(*ordinal);
        match &slot.workload {
            Workload::Absent => {}
            Workload::Terminating => draft.wait(&name, Reason::MemberTerminating, format!("{name} is being stopped")),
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

/// How releases of Kubernetes' scheduler say that a volume rules nodes out.
const VOLUME_AFFINITY: [&str; 2] = ["volume node affinity conflict", "PersistentVolume's node affinity"];

/// Whether no node takes the member's pod.
pub(crate) fn finds_no_node(slot: &Slot) -> bool {
    matches!(&slot.workload, Workload::Pending { reason, .. } if reason == UNSCHEDULABLE)
}

/// A plan in progress.
pub(crate) struct Draft<'a> {
    pub(crate) desired: &'a Desired,
    pub(crate) observed: &'a Observed,
    plan: Plan,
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
                reason: reason.word(),
                message,
            },
        );
    }

    pub(crate) fn block(&mut self, subject: &str, reason: Reason, message: String) {
        push_once(
            &mut self.plan.blocked,
            Wait {
                subject: subject.to_owned(),
                reason: reason.word(),
                message,
            },
        );
    }

    fn finish(mut self) -> Plan {
        self.plan.done = self.plan.steps.is_empty() && self.plan.waits.is_empty() && self.plan.blocked.is_empty();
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
        volume(draft, ordinal, &name, slot);
        workload(draft, ordinal, &name, slot);
    }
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
        let message = on_lost_node(draft, ordinal, &node.name);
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
            let mut told = format!("{name} cannot start yet ({reason}): {message}");
            if VOLUME_AFFINITY.iter().any(|words| message.contains(words)) {
                let claim = althing_crds::names::volume_of(name);
                told.push_str(&format!(
                    " Its volume ties it to a node or zone. Uncordon that node or make room there; or, if other members have all \
                     its shards, `kubectl delete pvc {claim} --wait=false` replaces it with an empty member elsewhere"
                ));
            }
            draft.wait(name, Reason::MemberPending, told);
        }
        Workload::Failed { reason, message } => {
            draft.wait(
                name,
                Reason::MemberFailing,
                format!("{name} does not stay up ({reason}): {message}"),
            );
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
            Some(_) => {}
        },
    }
}

/// What happens to a member on a lost node. The text has no elapsed time, because each reconciliation would then change
/// the status.
fn on_lost_node(draft: &Draft<'_>, ordinal: Ordinal, node: &str) -> String {
    let name = draft.name(ordinal);
    let claim = althing_crds::names::volume(&draft.desired.name, ordinal.0);
    let replace = format!("`kubectl delete pvc {claim} --wait=false`");
    let cure = match draft.desired.replace_lost_after {
        Some(after) => format!(
            "After {} s a new member with an empty volume takes its place, if the others have a quorum; {replace} does so at once",
            after.as_secs()
        ),
        None => format!("{replace} has a new member with an empty volume take its place, if the others have a quorum"),
    };
    format!("node {node} of {name} does not answer, and {name} comes back with it. {cure}")
}
