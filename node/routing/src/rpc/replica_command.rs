//! Commands to a member about its replicas, and its reports, as JSON: they are small and rare, and people read them
//! when they look for a fault. The scheduler sends nearly all of them.
//!
//! The types mirror those of `althing_shard::scheduler`. Every command carries the state that it expects, so that a
//! late one changes nothing.

use crate::platform::Rpc;
use crate::replicas::member_info::MemberInfo;
use crate::rpc::message::{ShardRequest, ShardResponse};
use althing_raft::entry::{ConfigState, ConfigStep, JointTarget};
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId, Term};
use althing_raft::io::Role;
use althing_raft::roster::ReadSpec;
use althing_raft::spec_codec::{decode_spec, encode_spec};
use althing_shard::load::{LoadSample, MemberCapacity};
use althing_shard::map::FeatureLevel;
use althing_shard::scheduler::{Action, CloseGuard, GroupReport, PeerReport};
use althing_store::ops::Revision;
use althing_store::partition::{Partitioning, RevisionSource, ShardRange, Span};
use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// A command to a member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ReplicaCommand {
    /// Report the replicas. A replica whose number is given is left out if its report would be the same as then.
    Observe {
        /// The number of each group's last report, by group id.
        known: BTreeMap<u64, u64>,
    },
    /// Open an empty replica.
    Open {
        /// Of this group.
        group: u64,
    },
    /// Create a group with this member as its only voter.
    Create {
        /// The new group.
        group: u64,
        /// What it owns.
        #[serde(rename = "territory")]
        shard_range: ShardRangeDto,
        /// Whether its revisions come from a sequencer.
        sequenced: bool,
    },
    /// Close a replica.
    Close {
        /// Of this group.
        group: u64,
        /// The start of the replica, which it must be still.
        #[serde(rename = "life")]
        incarnation: u64,
        /// The end of its log, where it must end still; absent if the map has done with the group.
        last: Option<PositionDto>,
    },
    /// Change a configuration that you lead.
    Configure {
        /// Of this group.
        group: u64,
        /// The change.
        step: StepDto,
        /// Index of the present one.
        expected: u64,
        /// For a newcomer: its name and addresses.
        context: Vec<u8>,
    },
    /// Hand leadership over.
    Transfer {
        /// Of this group.
        group: u64,
        /// The next leader; absent: the voter that has most of the log, of those that answer.
        to: Option<u64>,
    },
    /// Answer reads in another way.
    Reads {
        /// In which group.
        group: u64,
        /// How, as in the log.
        spec: Vec<u8>,
    },
    /// Make a sealed group's state durable.
    ConfirmSealed {
        /// The group.
        group: u64,
        /// Up to here at least.
        at: PositionDto,
    },
    /// Answer `Done` if this member does not run this cross-shard transaction, and never will again.
    IsOver {
        /// Boot in which it began.
        nonce: u64,
        /// Its number.
        number: u64,
    },
    /// Let a sequencer allocate revisions.
    StartSequencer {
        /// The sequencer.
        group: u64,
        /// Above this one.
        above: i64,
    },
}

impl ReplicaCommand {
    /// The command that carries out an action of the scheduler, and the member that gets it. `None` for what goes into
    /// a log instead: changes of the shard map, and commands of state machines.
    #[must_use]
    pub fn of(action: &Action) -> Option<(MemberId, Self)> {
        let (member, command) = match action {
            Action::Change(_) | Action::Command { .. } => return None,
            Action::Open { member, group } => (member, Self::Open { group: group.0 }),
            Action::Create {
                member,
                group,
                shard_range,
                source,
            } => {
                let create = Self::Create {
                    group: group.0,
                    shard_range: shard_range.into(),
                    sequenced: *source == RevisionSource::Sequenced,
                };
                (member, create)
            }
            Action::Close { member, group, guard } => {
                let (incarnation, last) = match guard {
                    CloseGuard::Forgotten { incarnation } => (*incarnation, None),
                    CloseGuard::Unchanged { incarnation, last } => (*incarnation, Some((*last).into())),
                };
                let group = group.0;
                (
                    member,
                    Self::Close {
                        group,
                        incarnation,
                        last,
                    },
                )
            }
            Action::Configure {
                leader,
                group,
                step,
                expected,
                context,
            } => {
                let configure = Self::Configure {
                    group: group.0,
                    step: step.into(),
                    expected: expected.0,
                    context: context.to_vec(),
                };
                (leader, configure)
            }
            Action::Transfer { leader, group, to } => {
                let (group, to) = (group.0, Some(to.0));
                (leader, Self::Transfer { group, to })
            }
            Action::Reads { leader, group, spec } => {
                let (group, spec) = (group.0, spec_bytes(spec));
                (leader, Self::Reads { group, spec })
            }
            Action::ConfirmSealed { member, group, at } => {
                let (group, at) = (group.0, (*at).into());
                (member, Self::ConfirmSealed { group, at })
            }
            Action::StartSequencer { leader, group, above } => {
                let (group, above) = (group.0, above.0);
                (leader, Self::StartSequencer { group, above })
            }
        };
        Some((*member, command))
    }
}

/// The member's answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ReplicaReport {
    /// It is done.
    Done,
    /// It is not, and why.
    No(String),
    /// How things are.
    View(Box<ViewDto>),
}

/// A member's groups.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ViewDto {
    /// Its name.
    pub name: String,
    /// How it is reached, as it was told at its start.
    #[serde(default)]
    pub info: MemberInfo,
    /// Where it runs.
    pub labels: BTreeMap<String, String>,
    /// Whether its volume or its memory has no room for what it can do without.
    #[serde(default)]
    pub is_crowded: bool,
    /// Always true. Otherwise a leader of 0.1.1 gives every member of a large cluster a vote.
    #[serde(default)]
    pub serves_without_vote: bool,
    /// What its release understands.
    #[serde(default)]
    pub features: FeatureLevel,
    /// What its clients have asked for; `None`: its release does not measure that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<LoadSample>,
    /// All its groups, each with a number that changes whenever what is told of it does.
    pub groups: BTreeMap<u64, u64>,
    /// Those that the caller does not know as they are.
    pub changed: Vec<GroupDto>,
    /// Its room, and what fills it.
    #[serde(default)]
    pub capacity: Option<MemberCapacity>,
}

/// A position in a log: term and index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PositionDto(u64, u64);

impl From<LogPosition> for PositionDto {
    fn from(position: LogPosition) -> Self {
        Self(position.term.0, position.index.0)
    }
}

impl From<PositionDto> for LogPosition {
    fn from(PositionDto(term, index): PositionDto) -> Self {
        Self {
            term: Term(term),
            index: Index(index),
        }
    }
}

/// The partition keys that a group owns, with an epoch that rises at each change.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ShardRangeDto {
    hash: Option<(u32, Option<u8>)>,
    start: Vec<u8>,
    end: Option<Vec<u8>>,
    epoch: u64,
}

impl From<&ShardRange> for ShardRangeDto {
    fn from(shard_range: &ShardRange) -> Self {
        Self {
            hash: match shard_range.partitioning {
                Partitioning::Range => None,
                Partitioning::Hash { slots, prefix_segments } => Some((slots, prefix_segments)),
            },
            start: shard_range.span.start.to_vec(),
            end: shard_range.span.end.as_ref().map(|end| end.to_vec()),
            epoch: shard_range.epoch,
        }
    }
}

impl From<ShardRangeDto> for ShardRange {
    fn from(form: ShardRangeDto) -> Self {
        Self {
            partitioning: match form.hash {
                None => Partitioning::Range,
                Some((slots, prefix_segments)) => Partitioning::Hash { slots, prefix_segments },
            },
            span: Span {
                start: form.start.into(),
                end: form.end.map(Bytes::from),
            },
            epoch: form.epoch,
        }
    }
}

/// A change of a configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepDto {
    /// Another learner.
    AddLearner(u64),
    /// A learner gets its vote.
    Promote(u64),
    /// Removes a voter or a learner.
    Remove(u64),
    /// Several change at once.
    EnterJoint(Vec<u64>, Vec<u64>),
    /// The end of that.
    LeaveJoint,
}

fn numbers<'a>(members: impl IntoIterator<Item = &'a MemberId>) -> Vec<u64> {
    members.into_iter().map(|member| member.0).collect()
}

fn members<T: FromIterator<MemberId>>(numbers: Vec<u64>) -> T {
    numbers.into_iter().map(MemberId).collect()
}

impl From<&ConfigStep> for StepDto {
    fn from(step: &ConfigStep) -> Self {
        match step {
            ConfigStep::AddLearner(member) => Self::AddLearner(member.0),
            ConfigStep::Promote(member) => Self::Promote(member.0),
            ConfigStep::Remove(member) => Self::Remove(member.0),
            ConfigStep::EnterJoint(JointTarget { voters, learners }) => {
                Self::EnterJoint(numbers(voters), numbers(learners))
            }
            ConfigStep::LeaveJoint => Self::LeaveJoint,
        }
    }
}

impl From<StepDto> for ConfigStep {
    fn from(form: StepDto) -> Self {
        match form {
            StepDto::AddLearner(member) => Self::AddLearner(MemberId(member)),
            StepDto::Promote(member) => Self::Promote(MemberId(member)),
            StepDto::Remove(member) => Self::Remove(MemberId(member)),
            StepDto::EnterJoint(voters, learners) => Self::EnterJoint(JointTarget {
                voters: members(voters),
                learners: members(learners),
            }),
            StepDto::LeaveJoint => Self::LeaveJoint,
        }
    }
}

/// A configuration: voters, voters of the outgoing half of a joint one, and learners.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct ConfigDto {
    voters: Vec<u64>,
    outgoing: Vec<u64>,
    learners: Vec<u64>,
    index: u64,
}

impl From<&ConfigState> for ConfigDto {
    fn from(config: &ConfigState) -> Self {
        Self {
            voters: numbers(&config.voters),
            outgoing: numbers(&config.outgoing),
            learners: numbers(&config.learners),
            index: config.index.0,
        }
    }
}

impl From<ConfigDto> for ConfigState {
    fn from(form: ConfigDto) -> Self {
        Self {
            voters: members(form.voters),
            outgoing: members(form.outgoing),
            learners: members(form.learners),
            index: Index(form.index),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum RoleDto {
    /// No vote.
    Learner,
    /// Follows.
    Follower,
    /// Asks.
    PreCandidate,
    /// Stands.
    Candidate,
    /// Leads.
    Leader,
}

impl From<Role> for RoleDto {
    fn from(role: Role) -> Self {
        match role {
            Role::Learner => Self::Learner,
            Role::Follower => Self::Follower,
            Role::PreCandidate => Self::PreCandidate,
            Role::Candidate => Self::Candidate,
            Role::Leader => Self::Leader,
        }
    }
}

impl From<RoleDto> for Role {
    fn from(form: RoleDto) -> Self {
        match form {
            RoleDto::Learner => Self::Learner,
            RoleDto::Follower => Self::Follower,
            RoleDto::PreCandidate => Self::PreCandidate,
            RoleDto::Candidate => Self::Candidate,
            RoleDto::Leader => Self::Leader,
        }
    }
}

/// A replica, as its member reports it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GroupDto {
    /// Its group.
    pub group: u64,
    #[serde(rename = "life")]
    incarnation: u64,
    role: RoleDto,
    leader: Option<u64>,
    term: u64,
    config: ConfigDto,
    applied: PositionDto,
    last: PositionDto,
    durable: PositionDto,
    /// Member, last index known to match, whether it answers, whether it gets a snapshot.
    peers: Vec<(u64, u64, bool, bool)>,
    /// Those of them that take no snapshot.
    #[serde(default)]
    refusing: Vec<u64>,
    hibernating: bool,
    reads: Vec<u8>,
    #[serde(rename = "territory")]
    shard_range: ShardRangeDto,
    sequenced: bool,
    revision: i64,
    sealed: Option<u64>,
    transactions: usize,
    #[serde(default)]
    drained: Option<u64>,
    /// Ages in milliseconds.
    #[serde(default)]
    prepared_for: Option<u64>,
    #[serde(default)]
    decided_for: Option<u64>,
    ceiling: Option<i64>,
    bytes: u64,
    #[serde(default)]
    retained_bytes: u64,
    #[serde(default)]
    retained: Option<i64>,
    keys: u64,
    writes_per_second: u64,
    middle: Option<Vec<u8>>,
}

fn millis(age: Duration) -> u64 {
    u64::try_from(age.as_millis()).unwrap_or(u64::MAX)
}

/// As bytes of the log.
fn spec_bytes(spec: &ReadSpec) -> Vec<u8> {
    let mut out = BytesMut::new();
    encode_spec(spec, &mut out);
    out.to_vec()
}

/// From bytes of the log; what cannot be read counts as the default, as with a member that knows fewer ways.
#[must_use]
pub fn spec_of(bytes: Vec<u8>) -> ReadSpec {
    decode_spec(&mut Bytes::from(bytes)).unwrap_or_default()
}

impl GroupDto {
    /// What is told of a replica.
    #[must_use]
    pub fn new(group: GroupId, seen: &GroupReport) -> Self {
        Self {
            group: group.0,
            incarnation: seen.incarnation,
            role: seen.role.into(),
            leader: seen.leader.map(|leader| leader.0),
            term: seen.term.0,
            config: (&seen.config).into(),
            applied: seen.applied.into(),
            last: seen.last.into(),
            durable: seen.durable.into(),
            peers: seen
                .peers
                .iter()
                .map(|(member, peer)| (member.0, peer.matched.0, peer.active, peer.snapshot))
                .collect(),
            refusing: seen
                .peers
                .iter()
                .filter(|(_, peer)| peer.refuses)
                .map(|(member, _)| member.0)
                .collect(),
            hibernating: seen.hibernating,
            reads: spec_bytes(&seen.reads),
            shard_range: (&seen.shard_range).into(),
            sequenced: seen.source == RevisionSource::Sequenced,
            revision: seen.revision.0,
            sealed: seen.sealed,
            transactions: seen.transactions,
            drained: seen.drained,
            prepared_for: seen.prepared_for.map(millis),
            decided_for: seen.decided_for.map(millis),
            ceiling: seen.ceiling.map(|ceiling| ceiling.0),
            bytes: seen.bytes,
            retained_bytes: seen.retained_bytes,
            retained: seen.retained.map(|from| from.0),
            keys: seen.keys,
            writes_per_second: seen.writes_per_second,
            middle: seen.middle.as_ref().map(|middle| middle.to_vec()),
        }
    }
}

impl From<GroupDto> for GroupReport {
    fn from(form: GroupDto) -> Self {
        let refusing = form.refusing;
        Self {
            incarnation: form.incarnation,
            role: form.role.into(),
            leader: form.leader.map(MemberId),
            term: Term(form.term),
            config: form.config.into(),
            applied: form.applied.into(),
            last: form.last.into(),
            durable: form.durable.into(),
            peers: form
                .peers
                .into_iter()
                .map(|(member, matched, active, snapshot)| {
                    let seen = PeerReport {
                        matched: Index(matched),
                        active,
                        snapshot,
                        refuses: refusing.contains(&member),
                    };
                    (MemberId(member), seen)
                })
                .collect(),
            hibernating: form.hibernating,
            reads: spec_of(form.reads),
            shard_range: form.shard_range.into(),
            source: source(form.sequenced),
            revision: Revision(form.revision),
            sealed: form.sealed,
            transactions: form.transactions,
            drained: form.drained,
            prepared_for: form.prepared_for.map(Duration::from_millis),
            decided_for: form.decided_for.map(Duration::from_millis),
            ceiling: form.ceiling.map(Revision),
            bytes: form.bytes,
            retained_bytes: form.retained_bytes,
            retained: form.retained.map(Revision),
            keys: form.keys,
            writes_per_second: form.writes_per_second,
            middle: form.middle.map(Bytes::from),
        }
    }
}

/// Where revisions come from.
#[must_use]
pub fn source(sequenced: bool) -> RevisionSource {
    if sequenced {
        RevisionSource::Sequenced
    } else {
        RevisionSource::Dense
    }
}

/// Sends a command to a member, and waits for its answer.
///
/// # Errors
/// Why there is no answer.
pub async fn send_command(
    rpc: &impl Rpc,
    member: MemberId,
    command: &ReplicaCommand,
    timeout: Duration,
) -> Result<ReplicaReport, String> {
    let json = serde_json::to_vec(command).map_err(|error| error.to_string())?;
    let answer = rpc.call(member, ShardRequest::Control(json.into()), timeout).await;
    match answer.map_err(|error| error.to_string())? {
        ShardResponse::Control(json) => serde_json::from_slice(&json).map_err(|error| error.to_string()),
        ShardResponse::Failure(failure) => Err(failure.to_string()),
        ShardResponse::Answer(_)
        | ShardResponse::Stamp(_)
        | ShardResponse::Newest(..)
        | ShardResponse::Lease(_)
        | ShardResponse::Watch(_)
        | ShardResponse::Batch(_)
        | ShardResponse::Hash(_) => Err("an answer to something else".to_owned()),
    }
}
