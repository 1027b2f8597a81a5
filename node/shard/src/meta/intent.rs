//! Requests to change the shard map. Each is checked against the map and becomes a change of it; the scheduler does the
//! rest.

use crate::map::{
    HistoryPolicy, KeyspaceAccess, KeyspaceHistory, KeyspaceId, KeyspaceRecord, KeyspaceState, MemberRecord,
    MemberState, MergePhase, Operation, OperationId, RetainedHistory, SequencePhase, ShardBounds, ShardRecord, Work,
};
use crate::meta::{Counters, MetaChange, MetaError, MetaState};
use crate::tenancy::KeyspaceLimits;
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::roster::ReadSpec;
use althing_store::partition::{Partitioning, RevisionSource};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// Most keyspaces of a cluster: each costs a group and an endpoint on every node.
pub const KEYSPACES_MAX: usize = 1_000;
/// Most shards of a keyspace: every node keeps the whole map in memory and reads it as a whole.
pub const SHARDS_MAX: u32 = 16_384;
/// Most voting replicas of a shard. More make every commit slower and no cluster safer.
pub const REPLICAS_MAX: u32 = 7;
/// The smallest cluster in which only some members vote in the meta group. Ten members are nine and a stand-in.
pub const LARGE_CLUSTER_MIN: usize = 11;
/// Replicas of a shard in such a cluster, unless its keyspace names a number.
pub const LARGE_CLUSTER_REPLICAS: u32 = 3;
/// Most slots of a hashed keyspace: far more than shards, so that shards have similar sizes.
pub const SLOTS_MAX: u32 = 1 << 20;
/// Most keys at which a keyspace is to be split.
pub const SPLIT_KEYS_MAX: usize = 1_024;
/// Longest such key: etcd's keys are rarely longer, and a boundary is copied often.
const SPLIT_KEY_BYTES_MAX: usize = 1_024;
/// Most bytes of the authorities of a keyspace's own clients. The operator's have 700 bytes, and each of up to 49 holders has two
/// while one replaces the other. Every node keeps those of all keyspaces in memory.
const CLIENT_AUTHORITIES_BYTES_MAX: usize = 80 * 1_024;
/// Most bytes of the names of a keyspace's recipients.
const RECIPIENTS_BYTES_MAX: usize = 8 * 1_024;
/// Least and most seconds of history that a keyspace retains. Marks in the map say which revision was present when, and fewer
/// seconds would have hardly any; more than six weeks belong into backups.
const RETENTION_SECONDS_MIN: u64 = 60;
const RETENTION_SECONDS_MAX: u64 = 1_000 * 3_600;
/// Longest name of a keyspace: a DNS label, because it becomes one.
const NAME_CHARS_MAX: usize = 63;
/// Most labels of a member, and longest name or value: they are for placement, not for notes.
const LABELS_MAX: usize = 64;
const LABEL_BYTES_MAX: usize = 256;

/// The specification of a keyspace.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyspaceSpec {
    /// Number of shards, at least one.
    pub shards: u32,
    /// The number of shards follows load and size, from `shards` up to this; `None`: it is fixed.
    pub max_shards: Option<u32>,
    /// Replicas of each shard; `None`: one on every member, up to [`REPLICAS_MAX`], or [`LARGE_CLUSTER_REPLICAS`].
    pub replicas: Option<u32>,
    /// How keys become partition keys; `None`: unchanged, or by range for a new keyspace.
    pub partitioning: Option<Partitioning>,
    /// Keys where it is split first.
    pub split_keys: Vec<Bytes>,
    /// Port of its own endpoint, if it gets one.
    pub port: Option<u16>,
    /// Most bytes that it may hold; `None`: no limit.
    pub quota_bytes: Option<u64>,
    /// How linearizable reads are answered; `None`: each shard keeps its present specification.
    pub reads: Option<ReadSpec>,
    /// What its clients may take of the members.
    pub limits: KeyspaceLimits,
    /// Whether keys are to be loaded into it before it serves. `false` ends no load: [`MetaState::end_load`] does.
    pub loading: bool,
    /// The authorities of its own clients, in PEM; `None`: those of the cluster's clients alone.
    pub client_authorities: Option<String>,
    /// Which other credentials open it; `None`: unchanged, or none for a new tenant.
    pub access: Option<KeyspaceAccess>,
    /// Seconds of history that it retains after its clients have compacted it; `None`: none.
    pub retention_seconds: Option<u64>,
    /// Its own compaction and progress notifications.
    pub history: HistoryPolicy,
    /// Those that a move brings along; `None`: unchanged.
    pub inherited_history: Option<HistoryPolicy>,
}

fn change_keyspace(
    state: &MetaState,
    id: KeyspaceId,
    record: &KeyspaceRecord,
    wanted: KeyspaceRecord,
) -> Result<MetaChange, MetaError> {
    match record.state {
        KeyspaceState::Creating | KeyspaceState::Active => {}
        KeyspaceState::Dropping => {
            return Err(MetaError::Dropping {
                name: record.name.clone(),
                keyspace: id,
            });
        }
    }
    let mut change = MetaChange::default();
    if wanted.partitioning != record.partitioning {
        // A single shard owns all keys under any partitioning, so no data moves. The epoch rises because the shard
        // range changes.
        let shards = state.shards_of(id);
        let busy = state.operations.values().any(|operation| operation.keyspace == id);
        match shards.as_slice() {
            [] | [_] if !busy => {}
            _ => {
                return Err(invalid(
                    "partitioning",
                    format!(
                        "{:?} cannot change while keyspace {:?} has {} shards or an operation is under way; scale it to 1 shard first",
                        record.partitioning,
                        record.name,
                        shards.len()
                    ),
                ));
            }
        }
        for (group, shard) in shards {
            let shard = ShardRecord {
                span: wanted.partitioning.whole(),
                epoch: shard.epoch + 1,
                ..shard.clone()
            };
            change.shards.insert(group, Some(shard));
        }
    }
    if wanted != *record {
        change.keyspaces.insert(id, Some(wanted));
    }
    Ok(change)
}

fn invalid(field: &'static str, what: String) -> MetaError {
    MetaError::Invalid { field, what }
}

pub(super) fn check_name(name: &str) -> Result<(), MetaError> {
    let letter = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit();
    let ends = name.starts_with(letter) && name.ends_with(letter);
    if ends && name.len() <= NAME_CHARS_MAX && name.chars().all(|char| letter(char) || char == '-') {
        return Ok(());
    }
    Err(invalid(
        "name",
        format!("{name:?} must be 1 to {NAME_CHARS_MAX} small letters, digits and inner dashes"),
    ))
}

fn check_spec(spec: &KeyspaceSpec, partitioning: Partitioning) -> Result<(), MetaError> {
    let shards_most = match partitioning {
        Partitioning::Range => SHARDS_MAX,
        Partitioning::Hash { slots, .. } => {
            if slots == 0 || slots > SLOTS_MAX {
                return Err(invalid("slots", format!("{slots} must be from 1 to {SLOTS_MAX}")));
            }
            SHARDS_MAX.min(slots)
        }
    };
    if spec.shards == 0 || spec.shards > shards_most {
        return Err(invalid(
            "shards",
            format!("{} must be from 1 to {shards_most}", spec.shards),
        ));
    }
    if let Some(max) = spec.max_shards
        && !(spec.shards..=shards_most).contains(&max)
    {
        return Err(invalid(
            "maxShards",
            format!("{max} must be from {} (shards) to {shards_most}", spec.shards),
        ));
    }
    if let Some(replicas) = spec.replicas
        && (replicas == 0 || replicas > REPLICAS_MAX)
    {
        return Err(invalid(
            "replicas",
            format!("{replicas} must be from 1 to {REPLICAS_MAX}"),
        ));
    }
    let hashed = partitioning != Partitioning::Range;
    if hashed && !spec.split_keys.is_empty() {
        return Err(invalid(
            "splitKeys",
            "only a keyspace partitioned by range is cut at keys".to_owned(),
        ));
    }
    if spec.split_keys.len() > SPLIT_KEYS_MAX {
        return Err(invalid(
            "splitKeys",
            format!(
                "{} are too many, at most {SPLIT_KEYS_MAX} are allowed",
                spec.split_keys.len()
            ),
        ));
    }
    let odd = |key: &&Bytes| key.is_empty() || key.len() > SPLIT_KEY_BYTES_MAX;
    if let Some(key) = spec.split_keys.iter().find(odd) {
        return Err(invalid(
            "splitKeys",
            format!("one has {} bytes, it must have 1 to {SPLIT_KEY_BYTES_MAX}", key.len()),
        ));
    }
    spec.limits.check()?;
    if let Some(authorities) = &spec.client_authorities
        && authorities.len() > CLIENT_AUTHORITIES_BYTES_MAX
    {
        return Err(invalid(
            "clientAuthorities",
            format!(
                "{} bytes are too many, at most {CLIENT_AUTHORITIES_BYTES_MAX} are allowed",
                authorities.len()
            ),
        ));
    }
    let recipients = spec.access.iter();
    let recipients = recipients.flat_map(|access| access.recipients.iter().flatten().chain(&access.declared_by));
    if recipients.map(|name| name.len() + 1).sum::<usize>() > RECIPIENTS_BYTES_MAX {
        return Err(invalid(
            "access.recipients",
            format!("they may have at most {RECIPIENTS_BYTES_MAX} bytes together"),
        ));
    }
    if let Some(seconds) = spec.retention_seconds
        && !(RETENTION_SECONDS_MIN..=RETENTION_SECONDS_MAX).contains(&seconds)
    {
        return Err(invalid(
            "retentionSeconds",
            format!("{seconds} must be from {RETENTION_SECONDS_MIN} to {RETENTION_SECONDS_MAX}"),
        ));
    }
    match spec.quota_bytes {
        Some(0) => Err(invalid(
            "quotaBytes",
            "0 leaves no room; leave it out for no limit".to_owned(),
        )),
        Some(_) | None => Ok(()),
    }
}

impl MetaState {
    /// The first map: keyspace `default` with one shard, [`GroupId::FIRST_SHARD`], which exists already on these
    /// members.
    ///
    /// # Errors
    /// If there is a map already, or no member.
    pub fn initial_map(&self, members: &BTreeMap<MemberId, MemberRecord>) -> Result<MetaChange, MetaError> {
        if self.version > 0 {
            return Err(MetaError::Exists { version: self.version });
        }
        if members.is_empty() {
            return Err(MetaError::Invalid {
                field: "members",
                what: "a map needs at least one member".to_owned(),
            });
        }
        let keyspace = KeyspaceRecord {
            name: KeyspaceId::DEFAULT_NAME.to_owned(),
            partitioning: Partitioning::Range,
            source: RevisionSource::Dense,
            sequencer: None,
            shards: 1,
            shard_bounds: None,
            replicas: None,
            split_keys: Vec::new(),
            port: None,
            quota_bytes: None,
            full: false,
            reads: None,
            limits: KeyspaceLimits::default(),
            loading: false,
            frozen: None,
            client_authorities: None,
            access: None,
            retained: None,
            history: KeyspaceHistory::default(),
            state: KeyspaceState::Active,
        };
        let shard = ShardRecord {
            keyspace: KeyspaceId::FIRST,
            span: keyspace.partitioning.whole(),
            // A group that was never given a shard range owns everything, at epoch 0.
            epoch: 0,
            replicas: members.keys().copied().collect(),
            sequencer: false,
            parent: None,
        };
        Ok(MetaChange {
            members: members.iter().map(|(id, record)| (*id, Some(record.clone()))).collect(),
            keyspaces: BTreeMap::from([(KeyspaceId::FIRST, Some(keyspace))]),
            shards: BTreeMap::from([(GroupId::FIRST_SHARD, Some(shard))]),
            operations: BTreeMap::new(),
            counters: Some(Counters {
                next_group: GroupId::FIRST_SHARD.0 + 1,
                next_keyspace: KeyspaceId::FIRST.0 + 1,
                ..self.counters
            }),
        })
    }

    /// Creates a keyspace or changes its specification. The change is empty if nothing differs.
    ///
    /// # Errors
    /// If the specification is not valid, or if it changes the partitioning of a keyspace with several shards.
    pub fn put_keyspace(&self, name: &str, spec: &KeyspaceSpec) -> Result<MetaChange, MetaError> {
        let present = self.keyspace(name);
        let partitioning = spec
            .partitioning
            .or(present.map(|(_, record)| record.partitioning))
            .unwrap_or_default();
        check_name(name)?;
        check_spec(spec, partitioning)?;
        self.check_port(name, spec.port)?;
        let mut split_keys = spec.split_keys.clone();
        split_keys.sort();
        split_keys.dedup();
        let (min, max) = (spec.shards, spec.max_shards.unwrap_or(spec.shards));
        let inherited = spec
            .inherited_history
            .or(present.map(|(_, record)| record.history.inherited));
        let wanted = KeyspaceRecord {
            name: name.to_owned(),
            partitioning,
            source: present.map_or(RevisionSource::Dense, |(_, record)| record.source),
            sequencer: present.and_then(|(_, record)| record.sequencer),
            shards: present.map_or(min, |(_, record)| record.shards.clamp(min, max)),
            shard_bounds: (min < max).then_some(ShardBounds { min, max }),
            replicas: spec.replicas,
            split_keys,
            port: spec.port,
            quota_bytes: spec.quota_bytes,
            full: present.is_some_and(|(_, record)| record.full),
            reads: spec.reads.clone(),
            limits: spec.limits,
            loading: spec.loading || present.is_some_and(|(_, record)| record.loading),
            frozen: present.and_then(|(_, record)| record.frozen),
            client_authorities: spec.client_authorities.clone(),
            access: spec.access.clone().or_else(|| present?.1.access.clone()),
            retained: spec.retention_seconds.map(|seconds| {
                let past = present.and_then(|(_, record)| record.retained.clone());
                RetainedHistory {
                    seconds,
                    ..past.unwrap_or_default()
                }
            }),
            history: KeyspaceHistory::new(spec.history, inherited.unwrap_or_default()),
            state: present.map_or(KeyspaceState::Creating, |(_, record)| record.state),
        };
        // Loads and replaced keyspaces have names that no request can give.
        let named = self.keyspaces.values().filter(|record| !record.name.starts_with('_'));
        match present {
            Some((id, record)) => change_keyspace(self, id, record, wanted),
            None if named.count() >= KEYSPACES_MAX => Err(invalid(
                "name",
                format!("there are {KEYSPACES_MAX} keyspaces, which is the most; drop one first"),
            )),
            None => Ok(MetaChange {
                keyspaces: BTreeMap::from([(KeyspaceId(self.counters.next_keyspace), Some(wanted))]),
                counters: Some(Counters {
                    next_keyspace: self.counters.next_keyspace + 1,
                    ..self.counters
                }),
                ..MetaChange::default()
            }),
        }
    }

    /// Refuses a port that a keyspace of another name has.
    pub(super) fn check_port(&self, name: &str, port: Option<u16>) -> Result<(), MetaError> {
        let Some(port) = port else { return Ok(()) };
        let mut others = self.keyspaces.values();
        match others.find(|other| other.name != name && other.port == Some(port)) {
            None => Ok(()),
            Some(other) => Err(MetaError::Taken {
                what: format!("port {port}"),
                other: other.name.clone(),
            }),
        }
    }

    /// Drops a keyspace with all its data. The change is empty if it is being dropped already.
    ///
    /// # Errors
    /// If there is no such keyspace, or it is the default one.
    pub fn drop_keyspace(&self, name: &str) -> Result<MetaChange, MetaError> {
        let (id, record) = self
            .keyspace(name)
            .ok_or_else(|| MetaError::NoKeyspace { name: name.to_owned() })?;
        if record.is_default() {
            return Err(invalid(
                "name",
                format!("keyspace {name:?} is the cluster's own and cannot be dropped"),
            ));
        }
        let mut change = MetaChange::default();
        if record.state != KeyspaceState::Dropping {
            let record = KeyspaceRecord {
                state: KeyspaceState::Dropping,
                ..record.clone()
            };
            change.keyspaces.insert(id, Some(record));
        }
        Ok(change)
    }

    /// Lets a keyspace serve that was being loaded, once all its shards have ended the load. The change is empty if it
    /// serves already.
    ///
    /// # Errors
    /// If there is no such keyspace.
    pub fn end_load(&self, name: &str) -> Result<MetaChange, MetaError> {
        let (id, record) = self
            .keyspace(name)
            .ok_or_else(|| MetaError::NoKeyspace { name: name.to_owned() })?;
        let mut change = MetaChange::default();
        if record.loading {
            let record = KeyspaceRecord {
                loading: false,
                ..record.clone()
            };
            change.keyspaces.insert(id, Some(record));
        }
        Ok(change)
    }

    /// Drains a member, or lets it hold replicas again. The change is empty if the member has this state already.
    ///
    /// # Errors
    /// If there is no such member.
    pub fn set_member_state(&self, member: MemberId, state: MemberState) -> Result<MetaChange, MetaError> {
        self.change_member(member, |record| record.state = state)
    }

    /// Sets the labels that say where a member runs. The change is empty if nothing differs.
    ///
    /// # Errors
    /// If there is no such member, or if there are too many labels or too long ones.
    pub fn set_labels(&self, member: MemberId, labels: BTreeMap<String, String>) -> Result<MetaChange, MetaError> {
        let long = |text: &String| text.len() > LABEL_BYTES_MAX;
        if labels.len() > LABELS_MAX || labels.iter().any(|(name, value)| long(name) || long(value)) {
            return Err(invalid(
                "labels",
                format!("a member has at most {LABELS_MAX}, each name and value of at most {LABEL_BYTES_MAX} bytes"),
            ));
        }
        self.change_member(member, |record| record.labels = labels)
    }

    fn change_member(&self, member: MemberId, edit: impl FnOnce(&mut MemberRecord)) -> Result<MetaChange, MetaError> {
        let present = self.members.get(&member).ok_or(MetaError::NoMember { member })?;
        let mut record = present.clone();
        edit(&mut record);
        let mut change = MetaChange::default();
        if record != *present {
            change.members.insert(member, Some(record));
        }
        Ok(change)
    }

    /// Cancels an operation and goes back to the state before it. The scheduler starts it again if it is still
    /// necessary.
    ///
    /// # Errors
    /// If there is no such operation, or it can no longer be cancelled.
    pub fn cancel(&self, operation: OperationId) -> Result<MetaChange, MetaError> {
        let present = self
            .operations
            .get(&operation)
            .ok_or(MetaError::NoOperation { operation })?;
        let late = |why| Err(MetaError::TooLate { operation, why });
        let work = match &present.work {
            Work::Create { .. } => return late("a keyspace without its first shard is of no use; drop the keyspace"),
            Work::Sequence { phase, .. } => match phase {
                SequencePhase::Birth | SequencePhase::Grow => None,
                SequencePhase::Settle => return late("the shard takes its revisions from the sequencer now"),
            },
            // The order in the shard's own log decides whether the split or its cancellation wins.
            Work::Split { .. } => Some(present.work.clone().cancelled()),
            Work::Merge { left, right, phase } => match phase {
                MergePhase::Align => None,
                MergePhase::Seal | MergePhase::Confirm { .. } | MergePhase::Unseal => Some(Work::Merge {
                    left: *left,
                    right: *right,
                    phase: MergePhase::Unseal,
                }),
                MergePhase::Absorb { .. } => return late("the left shard takes over"),
            },
            Work::Move { .. } => None,
        };
        Ok(self.end_or_continue(operation, present, work))
    }

    fn end_or_continue(&self, id: OperationId, present: &Operation, work: Option<Work>) -> MetaChange {
        let mut change = MetaChange::default();
        if let Work::Sequence { sequencer, .. } = &present.work {
            change.shards.insert(*sequencer, None);
            if let Some(record) = self.keyspaces.get(&present.keyspace) {
                let record = KeyspaceRecord {
                    sequencer: None,
                    ..record.clone()
                };
                change.keyspaces.insert(present.keyspace, Some(record));
            }
        }
        if let Some((group, to)) = self.destination(&present.work)
            && let Some(record) = self.shards.get(&group).and_then(|record| record.with_replicas(to))
        {
            // Any of them may have a vote by now. The scheduler takes out those that have none.
            change.shards.entry(group).or_insert(Some(record));
        }
        let row = work.map(|work| Operation {
            work,
            ..present.clone()
        });
        if row.as_ref() != Some(present) {
            change.operations.insert(id, row);
        }
        change
    }

    /// The group that an operation takes to other members, and those members.
    pub(crate) fn destination<'a>(&'a self, work: &'a Work) -> Option<(GroupId, &'a [MemberId])> {
        match work {
            Work::Move { group, to } | Work::Create { group, to, .. } => Some((*group, to)),
            Work::Sequence { sequencer, to, .. } => Some((*sequencer, to)),
            Work::Merge { left, right, .. } => Some((*right, &self.shards.get(left)?.replicas)),
            Work::Split { .. } => None,
        }
    }

    /// Whether no shard needs a member. Before the first map, any member may vote in the first shard.
    #[must_use]
    pub fn may_leave(&self, member: MemberId) -> bool {
        self.version > 0 && self.placed_on(member).is_empty()
    }

    /// The groups that have or will get a replica on a member, according to the map. A member may leave the cluster
    /// when there are none and it also reports none itself.
    #[must_use]
    pub fn placed_on(&self, member: MemberId) -> BTreeSet<GroupId> {
        let listed = self.shards.iter().filter(|(_, shard)| shard.replicas.contains(&member));
        let mut groups: BTreeSet<GroupId> = listed.map(|(group, _)| *group).collect();
        for operation in self.operations.values() {
            if let Some((group, to)) = self.destination(&operation.work)
                && to.contains(&member)
            {
                groups.insert(group);
            }
        }
        groups
    }
}

impl Work {
    /// Marks a split as cancelled; leaves other work unchanged.
    pub(crate) fn cancelled(mut self) -> Self {
        if let Self::Split { cancelled, .. } = &mut self {
            *cancelled = true;
        }
        self
    }
}
