//! What the operator asks of a person. Status, `althing why` and `althing drain-check` print it, and tests follow it.

use std::fmt;

use althing_admin::disruption::{DisruptionReport, Impact};
use althing_crds::names::{ANNOTATION_EVACUATE, volume_of};

/// One thing to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Advice {
    /// A command.
    Run(Command),
    /// Something that only a person can correct.
    Correct(Correction),
}

/// A command about one member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Command {
    /// What it does.
    pub action: Action,
    /// The member's name.
    pub member: String,
    /// Its namespace; `None` outside Kubernetes.
    pub namespace: Option<String>,
    /// When it is safe.
    pub precondition: Precondition,
}

/// What a [`Command`] does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// Gives each shard of the member a replica on another member.
    Evacuate,
    /// Lets the member have last copies again.
    EndEvacuation,
    /// Deletes the claim. A running pod keeps its volume until the member has been replaced.
    DeleteClaim,
    /// Deletes the pod, and with it a volume whose claim is being deleted.
    DeletePod,
    /// Deletes both.
    DeletePodAndClaim,
}

/// When a [`Command`] is safe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Precondition {
    /// Always: it destroys nothing.
    None,
    /// While every shard has a caught-up quorum on other volumes. It is advised only then.
    ShardsCanSpareIt,
    /// If nobody needs the member's data. Only a person knows that.
    DataUnwanted,
}

/// The field or object to correct.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Correction {
    /// `spec.members` is too small.
    Members,
    /// `spec.paused`.
    Paused,
    /// `spec.podTemplate`.
    PodTemplate,
    /// `spec.version` or `spec.image`.
    Image,
    /// `spec.storage`.
    Storage,
    /// This node does not respond.
    Node(String),
    /// No node takes this member's pod.
    Scheduling(String),
    /// This member's process ends.
    Process(String),
    /// This member's claim names a volume or a data source, and does not get it.
    Claim(String),
}

impl Advice {
    pub(crate) fn run(action: Action, member: &str, namespace: Option<&str>, precondition: Precondition) -> Self {
        Self::Run(Command {
            action,
            member: member.to_owned(),
            namespace: namespace.map(str::to_owned),
            precondition,
        })
    }

    /// How to move a member off a node that its volume is tied to; `None` while its shards cannot spare it. `members` is the
    /// declared number.
    #[must_use]
    pub fn to_move(report: &DisruptionReport, namespace: &str, members: usize) -> Option<Self> {
        let run = |action, precondition| Self::run(action, &report.name, Some(namespace), precondition);
        let mut shards = report.shards.iter();
        if members <= 1 {
            Some(Self::Correct(Correction::Members))
        } else if report.may_lose_volume {
            Some(run(Action::DeleteClaim, Precondition::ShardsCanSpareIt))
        } else {
            let has_only_copy = shards.any(|shard| shard.stop == Impact::UnreplicatedDowntime);
            has_only_copy.then(|| run(Action::Evacuate, Precondition::None))
        }
    }
}

/// A clause.
impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Run(command) => command.fmt(f),
            Self::Correct(correction) => correction.fmt(f),
        }
    }
}

impl Command {
    /// The command for a shell; `None` outside Kubernetes.
    #[must_use]
    pub fn line(&self) -> Option<String> {
        let (pod, claim, namespace) = (&self.member, volume_of(&self.member), self.namespace.as_ref()?);
        Some(match self.action {
            Action::Evacuate => format!("kubectl annotate pvc {claim} -n {namespace} {ANNOTATION_EVACUATE}=true"),
            Action::EndEvacuation => format!("kubectl annotate pvc {claim} -n {namespace} {ANNOTATION_EVACUATE}-"),
            Action::DeleteClaim => format!("kubectl delete pvc {claim} -n {namespace} --wait=false"),
            Action::DeletePod => format!("kubectl delete pod {pod} -n {namespace} --wait=false"),
            Action::DeletePodAndClaim => format!("kubectl delete pvc/{claim} pod/{pod} -n {namespace} --wait=false"),
        })
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let member = &self.member;
        f.write_str(match self.precondition {
            Precondition::None => "",
            Precondition::ShardsCanSpareIt => "while other members have all its shards, ",
            Precondition::DataUnwanted => "only if its data is not needed, ",
        })?;
        match self.action {
            Action::Evacuate => write!(f, "first move the last copies off {member}"),
            Action::EndEvacuation => write!(f, "let {member} take last copies again"),
            Action::DeleteClaim | Action::DeletePodAndClaim => write!(f, "delete the volume of {member}"),
            Action::DeletePod => write!(f, "stop {member}, whose volume goes then"),
        }?;
        self.line().map_or(Ok(()), |line| write!(f, ": `{line}`"))
    }
}

impl fmt::Display for Correction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Members => f.write_str("raise spec.members"),
            Self::Paused => f.write_str("set spec.paused to false"),
            Self::PodTemplate => f.write_str("correct spec.podTemplate"),
            Self::Image => f.write_str("correct spec.version or spec.image"),
            Self::Storage => f.write_str("correct spec.storage"),
            Self::Node(node) => write!(f, "bring node {node} back"),
            Self::Scheduling(member) => write!(f, "uncordon, free or add a node for {member}"),
            Self::Process(member) => write!(f, "mend what the log of {member} names"),
            Self::Claim(member) => write!(f, "provide what claim {} names", volume_of(member)),
        }
    }
}

/// What was observed, followed by the alternatives to mend it.
pub(crate) fn with_advice(finding: &str, advice: &[Advice]) -> String {
    if advice.is_empty() {
        return finding.to_owned();
    }
    let alternatives: Vec<String> = advice.iter().map(Advice::to_string).collect();
    format!("{}; {}", finding.trim_end_matches('.'), alternatives.join("; or "))
}
