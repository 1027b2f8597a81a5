//! The planner's data model: desired state, observed state, steps and reasons.
//!
//! Kubernetes (pods, volume claims) and a laptop (processes, folders) share this model. An executor observes, asks the
//! planner, executes the steps, and observes again.

mod observed;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use althing_crds::{Retention, ValidatedCluster};

pub use observed::{Observed, UnboundClaim, UnreachableCause};

use crate::Reason;
use crate::cluster::advice::Advice;

/// A member's number in its cluster, as in `<cluster>-<ordinal>`. A new member uses the ordinal again after a volume is
/// lost, but never the member id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Ordinal(pub u32);

impl Ordinal {
    /// The member's name.
    #[must_use]
    pub fn member(self, cluster: &str) -> String {
        althing_crds::names::member(cluster, self.0)
    }
}

impl fmt::Display for Ordinal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A member id, as sixteen hex digits.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct MemberId(pub String);

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The validated spec.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Desired {
    /// The cluster's name; members are `<name>-<ordinal>`.
    pub name: String,
    /// The declared number of members. With 0, all pods stop and the volumes stay.
    pub members: u32,
    /// Only lost pods are started again; nothing else changes.
    pub paused: bool,
    /// Whether the cluster is being deleted.
    pub deleting: bool,
    /// Hash of everything in a member's pod or process that only a restart can change.
    pub workload_hash: String,
    /// The same for what members served with last; `None` if a member has served as declared, or if nothing else is
    /// known to work.
    pub served_hash: Option<String>,
    /// The members' version, for the reasons of restarts.
    pub version: String,
    /// Whether scaling down keeps the volumes.
    pub keep_volumes: bool,
    /// How long a node may be away before its member is replaced; `None` if only a person may replace it.
    pub replace_lost_after: Option<Duration>,
    /// Parts of the spec that the operator does not follow now. The hash and the version then belong to what it starts
    /// instead.
    pub held: Vec<Held>,
    /// What to tell people if `default` is closed because its home is at another site.
    pub standby: Option<String>,
}

/// A part of the spec that the operator does not follow now, such as a version that skips releases.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Held {
    /// One word for programs, such as `VersionRefused`.
    pub reason: Reason,
    /// A sentence for people, with the next step.
    pub message: String,
    /// Whether the operator follows it later without another edit.
    pub passes: bool,
}

impl Desired {
    /// Whether so many members are declared that only some of them vote.
    pub(crate) fn is_large(&self) -> bool {
        self.members >= althing_crds::MemberCount::LARGE_MIN
    }

    /// Creates the desired state from a valid spec. The executor computes the hash, because it knows what a pod or
    /// process is made of.
    #[must_use]
    pub fn new(cluster: &ValidatedCluster, workload_hash: String) -> Self {
        Self {
            name: cluster.name.clone(),
            members: cluster.members.get(),
            paused: cluster.paused,
            deleting: cluster.deleting,
            workload_hash,
            served_hash: None,
            version: cluster.version.clone(),
            keep_volumes: match cluster.volumes.when_scaled {
                Retention::Retain => true,
                Retention::Delete => false,
            },
            replace_lost_after: cluster.replace_lost_after,
            held: Vec::new(),
            standby: None,
        }
    }
}

/// The name of the image among the fields of [`Slot::changed`].
pub const FIELD_IMAGE: &str = "image";

/// A member that tries a new declaration, since the newest edit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Trial {
    /// The member's ordinal.
    pub ordinal: Ordinal,
    /// `Desired::workload_hash` of that declaration.
    pub workload_hash: String,
}

/// A Raft group, combined from the reports of its replicas.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Group {
    /// Its name for people, such as "shard 7 of keyspace orders".
    pub name: String,
    /// Whether it is a shard of the keyspace `default`.
    pub has_default_keys: bool,
    /// The leader, if it has a quorum.
    pub leader: Option<MemberId>,
    /// The voters, as the leader reports them, or else the replica with the newest configuration.
    pub voters: BTreeSet<MemberId>,
    /// Voters that answer the leader; without a leader, those that answer the executor.
    pub active: BTreeSet<MemberId>,
    /// Active voters whose log is nearly complete, with the leader. Empty without a leader.
    pub caught_up: BTreeSet<MemberId>,
}

/// A member's entry in the shard map.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Place {
    /// Replicas that the member holds, or that the map still places on it. The members' own group does not count.
    pub replicas: u32,
    /// Whether its replicas are moved to other members.
    pub draining: bool,
    /// Its labels for placement, as in the map.
    pub labels: BTreeMap<String, String>,
}

/// The pod or process of an ordinal, and its volume.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Slot {
    /// The volume.
    pub volume: Volume,
    /// Whether the volume was created for a member beyond the declared number, which takes part for a while. Such a volume
    /// is never kept.
    pub stand_in: bool,
    /// The pod or process.
    pub workload: Workload,
    /// `Desired::workload_hash` at the start of the pod or process.
    pub workload_hash: Option<String>,
    /// The declared fields that have changed since that start; empty if they are not known.
    pub changed: Vec<String>,
    /// The member's answer on `/v1/status`, if there was one.
    pub report: Option<Report>,
    /// The machine on which it runs, for people.
    pub host: Option<String>,
    /// Labels for placement, `zone` and `node`; empty if they are not known.
    pub labels: BTreeMap<String, String>,
    /// The node of the pod or volume, if neither that node nor the member answers.
    pub lost_node: Option<LostNode>,
}

/// A node that does not answer. It cannot confirm that a pod has stopped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LostNode {
    /// The node's name.
    pub name: String,
    /// How long the node has not answered.
    pub away: Duration,
}

/// State of a volume.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Volume {
    /// There is no volume.
    Absent,
    /// There is a volume.
    Present,
    /// The volume is being deleted.
    Terminating,
    /// The object exists, but its data is gone for good: its node or its disk was deleted.
    Lost {
        /// The cause, for people.
        reason: String,
    },
    /// The data exists, but no member can start from it: it is damaged, or its identity is missing. A person may repair
    /// it. If other members have the data, an empty volume can replace it.
    Unusable {
        /// The cause, as the member reported it.
        reason: String,
    },
}

/// State of a pod or process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Workload {
    /// There is no pod or process.
    Absent,
    /// It cannot start yet: its pod is unschedulable, its image cannot be pulled, and so on.
    Pending {
        /// The platform's reason, such as `Unschedulable` or `ErrImagePull`.
        reason: String,
        /// The platform's message.
        message: String,
    },
    /// It runs. The member's report says whether it is ready.
    Running,
    /// It crashes repeatedly, or restarts. The platform restarts it.
    Failed {
        /// The platform's reason, in one word.
        reason: String,
        /// The platform's message.
        message: String,
    },
    /// It has ended and the platform does not restart it, as after an eviction. The planner deletes it and starts a new
    /// one.
    Ended {
        /// The platform's reason, in one word.
        reason: String,
        /// The platform's message.
        message: String,
    },
    /// It is being stopped.
    Terminating,
}

/// A member's status, as it reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    /// Its member id.
    pub member_id: MemberId,
    /// Its cluster's id; `None` before it has joined one.
    pub cluster_id: Option<String>,
    /// Whether it serves linearizable requests.
    pub ready: bool,
    /// Why it is not ready.
    pub not_ready_reason: String,
    /// Why it refuses writes, with the numbers and the next step; `None` if it accepts them.
    pub writes_refused: Option<String>,
    /// Its volume is full within so many seconds, rounded up, if it goes on to fill as it did; `None`: much later, or not
    /// known.
    pub full_in_seconds: Option<u64>,
    /// The address for other members; part of the request that adds it as a learner.
    pub peer_address: String,
    /// Client URLs; part of the same request.
    pub client_urls: Vec<String>,
    /// Version of the running program.
    pub version: String,
    /// The first release that reads what this program writes; `None` if the member does not say.
    pub oldest_reader: Option<String>,
}

/// The configuration as the leader has applied it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Consensus {
    /// The Raft group whose members are the cluster's members.
    pub group: u64,
    /// The leader.
    pub leader: MemberId,
    /// Index of this configuration. The next change names it, and fails if there is a newer one.
    pub config_index: u64,
    /// Voters.
    pub voters: BTreeSet<MemberId>,
    /// Members that wait for their promotion.
    pub learners: BTreeSet<MemberId>,
    /// Names (`<cluster>-<ordinal>`) of voters, non-voters and learners.
    pub names: BTreeMap<MemberId, String>,
    /// Members that have answered the leader within an election timeout, and the leader.
    pub active: BTreeSet<MemberId>,
    /// Members whose log is close to the leader's, and the leader. A learner among them may be promoted, and a
    /// restarted voter counts as recovered.
    pub caught_up: BTreeSet<MemberId>,
    /// Log entries that each member lacks, rounded down.
    pub lag: BTreeMap<MemberId, u64>,
}

impl Consensus {
    /// Whether the member is in the configuration.
    #[must_use]
    pub fn contains(&self, id: &MemberId) -> bool {
        self.learners.contains(id) || self.is_promoted(id)
    }

    /// Whether the member may hold replicas: a voter or a non-voter.
    #[must_use]
    pub fn is_promoted(&self, id: &MemberId) -> bool {
        self.voters.contains(id) || self.names.contains_key(id) && !self.learners.contains(id)
    }

    /// Members of a large cluster that were promoted, and whose vote the scheduler has taken back.
    pub fn non_voters(&self) -> impl Iterator<Item = &MemberId> {
        self.names
            .keys()
            .filter(|id| !self.voters.contains(*id) && !self.learners.contains(*id))
    }

    /// Voters and non-voters.
    pub fn promoted(&self) -> impl Iterator<Item = &MemberId> {
        self.voters.iter().chain(self.non_voters())
    }
}

/// A step. Each names the state that it expects, so it is safe to repeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Write a new cluster id into the status, before any other step uses it.
    RecordClusterId,
    /// Create the volume of an ordinal.
    CreateVolume(Ordinal),
    /// Write into the status that this member tries the present declaration, before it stops.
    RecordTrial(Ordinal),
    /// Start the pod or process of an ordinal that has a volume.
    StartMember(Ordinal),
    /// The same, but as members served last: with `Desired::served_hash` instead of `Desired::workload_hash`.
    RestoreMember(Ordinal),
    /// Stop the pod or process of an ordinal.
    StopMember(Ordinal),
    /// Delete the pod of an ordinal without the confirmation of its node, which does not answer. The member is in no
    /// configuration, so it does no harm if it still runs.
    AbandonMember(Ordinal),
    /// Delete the volume of an ordinal. Its member is in no configuration.
    DeleteVolume(Ordinal),
    /// Bootstrap the cluster on this empty member.
    Bootstrap {
        /// The member's ordinal.
        ordinal: Ordinal,
        /// The id from the status.
        cluster_id: String,
    },
    /// Write into the status that the cluster exists.
    RecordBootstrapped,
    /// Write into the status that the cluster exists, with the id that its members found on retained volumes.
    AdoptCluster {
        /// The id that the members report.
        cluster_id: String,
    },
    /// Ask the leader to add a learner.
    AddLearner {
        /// The member's ordinal.
        ordinal: Ordinal,
        /// The member's id.
        member: MemberId,
        /// Index of the observed configuration.
        expected_config_index: u64,
    },
    /// Ask the leader to promote a learner to a voter.
    Promote {
        /// The learner.
        member: MemberId,
        /// Index of the observed configuration.
        expected_config_index: u64,
    },
    /// Ask the leader to transfer its leadership.
    TransferLeader {
        /// The present leader.
        from: MemberId,
        /// The next leader.
        to: MemberId,
    },
    /// Ask the leader to move a member's replicas to other members.
    Drain {
        /// The member.
        member: MemberId,
    },
    /// Ask the leader to let a member have replicas again.
    Undrain {
        /// The member.
        member: MemberId,
    },
    /// Ask the leader to remove a member.
    RemoveMember {
        /// The member.
        member: MemberId,
        /// Index of the observed configuration.
        expected_config_index: u64,
    },
}

/// A step and its reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Planned {
    /// The step.
    pub step: Step,
    /// The reason as a clause: "orders-2 has lost its volume".
    pub reason: String,
}

/// Something that the plan cannot do now.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Wait {
    /// The name of the member that the plan waits for, or the cluster's.
    pub subject: String,
    /// One word for programs, such as `VolumeTerminating`, `LearnerBehind` or `WouldLoseQuorum`.
    pub reason: Reason,
    /// A sentence for people.
    pub message: String,
}

/// What to do now. The executor runs the steps in order, skips the later steps of a member whose step failed, and
/// observes again.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Plan {
    /// The steps, which are safe together. At most one changes the configuration.
    pub steps: Vec<Planned>,
    /// Waits that end by themselves.
    pub waits: Vec<Wait>,
    /// Blocks that do not end by themselves: a person must change the spec or the cause.
    pub blocked: Vec<Wait>,
    /// Whether everything is as declared: there are no steps, waits or blocks.
    pub done: bool,
    /// The advice in the messages of those waits and blocks.
    pub advice: Vec<Advice>,
    /// The members that are to have the label `althing_crds::names::PLACE_EVACUATE` in the shard map.
    pub evacuate: BTreeSet<MemberId>,
}
