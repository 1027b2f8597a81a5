//! The shard map and what is seen of its groups, as the contract shows them.

use super::layout::history_policy;
use super::reads::asked_reads;
use super::retention;
use crate::storage::groups::Groups;
use althing_admin::overview::ShardLoad;
use althing_admin::text::write_key;
use althing_admin::{
    Forecast, KeyspaceLimits, KeyspaceState, KeyspaceStatus, LayoutMember, LayoutStatus, MemberState, OperationKind,
    OperationStatus, Partitioning, RevisionSource, ShardInfo, ShardKind, paths,
};
use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, Index, MemberId, Term};
use althing_raft::io::Role;
use althing_shard::map::{self, KeyspaceId, KeyspaceRecord, MemberRecord, Operation, OperationId, ShardRecord, Work};
use althing_shard::meta::MetaState;
use althing_shard::multi_raft::GroupView;
use althing_shard::scheduler::{GroupReport, Observed, Pending, Subject};
use althing_store::partition;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A report that is this much older than the newest one no longer says who leads.
const LEADER_REPORT_AGE_MAX: Duration = Duration::from_secs(10);

/// One replica, as a member reported it.
#[derive(Clone, Debug, Default)]
pub(super) struct Seen {
    term: Term,
    leads: bool,
    leader: Option<MemberId>,
    config: ConfigState,
    keys: u64,
    bytes: u64,
    retained_bytes: u64,
    revision: i64,
    lag: Option<u64>,
    hibernating: bool,
}

impl Seen {
    /// Orders two reports of one group: the leader's report is the best, and then the one with the newer state.
    fn knows(&self) -> (Term, bool, Index, i64) {
        (self.term, self.leads, self.config.index, self.revision)
    }
}

impl From<&GroupReport> for Seen {
    fn from(seen: &GroupReport) -> Self {
        let leads = seen.role == Role::Leader;
        let voters = seen.peers.iter().filter(|(peer, _)| seen.config.voters.contains(peer));
        let slowest = voters
            .map(|(_, peer)| seen.last.index.0.saturating_sub(peer.matched.0))
            .max();
        Self {
            term: seen.term,
            leads,
            leader: seen.leader,
            config: seen.config.clone(),
            keys: seen.keys,
            bytes: seen.bytes,
            retained_bytes: seen.retained_bytes,
            revision: seen.revision.0,
            // A single voter lacks nothing.
            lag: leads.then_some(slowest.unwrap_or(0)),
            hibernating: seen.hibernating,
        }
    }
}

/// Which member has which replicas, as far as this node knows.
#[derive(Debug, Default)]
pub(super) struct ObservedGroups(BTreeMap<MemberId, BTreeMap<GroupId, Seen>>);

impl ObservedGroups {
    /// What the scheduler saw when it last looked.
    pub(super) fn of_scheduler(observed: &Observed, is_wanted: &dyn Fn(GroupId) -> bool) -> Self {
        let newest = observed.members.values().filter_map(|view| view.heard).max();
        let member = |(id, view): (&MemberId, &althing_shard::scheduler::MemberView)| {
            let is_outdated = view.heard.map(|heard| heard.after(LEADER_REPORT_AGE_MAX)) < newest;
            let groups = view
                .groups
                .iter()
                .filter(|(group, _)| is_wanted(**group))
                .map(|(group, report)| {
                    let mut seen = Seen::from(report);
                    if is_outdated {
                        (seen.leads, seen.leader, seen.hibernating) = (false, None, false);
                    }
                    (*group, seen)
                });
            (*id, groups.collect())
        };
        Self(observed.members.iter().map(member).collect())
    }

    /// What a member that does not conduct knows: its own groups.
    pub(super) fn of_node(me: MemberId, stores: &Groups, views: Vec<(GroupId, GroupView)>) -> Self {
        let groups = views.into_iter().map(|(group, view)| {
            let store = stores.get(group);
            let size = store.as_ref().map(|store| store.rows_size()).unwrap_or_default();
            let leads = view.raft.soft.role == Role::Leader;
            let voters = view.raft.progress.iter();
            let voters = voters.filter(|peer| view.raft.soft.config.voters.contains(&peer.member));
            let slowest = voters
                .map(|peer| view.raft.last.index.0.saturating_sub(peer.matched.0))
                .max();
            let seen = Seen {
                term: view.raft.soft.term,
                leads,
                leader: view.raft.soft.leader,
                config: view.raft.soft.config.clone(),
                keys: size.keys,
                bytes: size.without_retained(),
                retained_bytes: size.retained,
                revision: store.map_or(0, |store| store.current_revision().0),
                lag: leads.then_some(slowest.unwrap_or(0)),
                hibernating: view.raft.hibernates,
            };
            (group, seen)
        });
        Self(BTreeMap::from([(me, groups.collect())]))
    }

    fn group(&self, group: GroupId) -> Seen {
        let all = self.0.values().filter_map(|groups| groups.get(&group));
        all.max_by_key(|seen| seen.knows()).cloned().unwrap_or_default()
    }

    /// The groups of a member, but for the meta group's.
    fn held(&self, member: MemberId) -> impl Iterator<Item = (GroupId, &Seen)> {
        let groups = self.0.get(&member).into_iter().flatten();
        groups
            .filter(|(group, _)| **group != GroupId::META)
            .map(|(group, seen)| (*group, seen))
    }
}

/// Everything that a page about the layout is made of.
pub(super) struct View<'a> {
    /// The map.
    pub(super) state: &'a MetaState,
    /// Keyspaces of loads and of deleted tenants.
    pub(super) hidden: BTreeSet<KeyspaceId>,
    /// The groups.
    pub(super) observed: ObservedGroups,
    /// What the scheduler cannot do yet, and why. Only the member that runs it knows.
    pub(super) pending: Vec<Pending>,
    /// Seconds since 1970.
    pub(super) wall_seconds: u64,
    /// The names that requests at this member find.
    pub(super) names: BTreeSet<String>,
    /// What will be full.
    pub(super) forecasts: Vec<Forecast>,
}

impl View<'_> {
    /// All of it.
    pub(super) fn layout(&self) -> LayoutStatus {
        LayoutStatus {
            version: self.state.version,
            members: self
                .state
                .members
                .iter()
                .map(|(id, record)| self.member(*id, record))
                .collect(),
            keyspaces: self.keyspaces(),
            operations: self
                .state
                .operations
                .iter()
                .map(|(id, operation)| self.operation(*id, operation))
                .collect(),
            suggested_splits: Vec::new(),
        }
    }

    /// The keyspaces, by name.
    pub(super) fn keyspaces(&self) -> Vec<KeyspaceStatus> {
        let mut all: Vec<_> = self
            .state
            .keyspaces
            .iter()
            .filter(|(id, _)| !self.hidden.contains(id))
            .map(|(id, record)| self.keyspace(*id, record))
            .collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// One member.
    pub(super) fn member(&self, id: MemberId, record: &MemberRecord) -> LayoutMember {
        let mut groups: BTreeSet<GroupId> = self.state.placed_on(id);
        // What a silent member said when it was last heard does not count against what the group's own leader says since.
        let counts = |group: &GroupId| {
            self.state.shards.contains_key(group) && self.observed.group(*group).config.members().contains(&id)
        };
        groups.extend(self.observed.held(id).map(|(group, _)| group).filter(counts));
        LayoutMember {
            id: id.to_string(),
            name: record.name.clone(),
            labels: record.labels.clone(),
            state: match record.state {
                map::MemberState::Active => MemberState::Active,
                map::MemberState::Draining => MemberState::Draining,
            },
            replicas: count(groups.len()),
            leaders: count(self.observed.held(id).filter(|(_, seen)| seen.leads).count()),
            bytes: self.observed.held(id).map(|(_, seen)| seen.bytes).sum(),
        }
    }

    /// One keyspace with its shards.
    pub(super) fn keyspace(&self, id: KeyspaceId, record: &KeyspaceRecord) -> KeyspaceStatus {
        let partitioning = partitioning(record);
        let shards = self.state.shards_of(id);
        let retention = record.retained.as_ref().map(|past| {
            let bytes = |(group, _): &(GroupId, _)| self.observed.group(*group).retained_bytes;
            retention::status(past, shards.iter().map(bytes).sum())
        });
        let shards: Vec<_> = shards
            .into_iter()
            .map(|(group, shard)| self.shard(group, shard, &partitioning))
            .collect();
        let sequencer = record
            .sequencer
            .and_then(|group| Some(self.shard(group, self.state.shards.get(&group)?, &partitioning)));
        KeyspaceStatus {
            id: id.0,
            name: record.name.clone(),
            state: match record.state {
                map::KeyspaceState::Creating => KeyspaceState::Creating,
                // Until its name is found here, its requests wait.
                map::KeyspaceState::Active if id != KeyspaceId::FIRST && !self.names.contains(&record.name) => {
                    KeyspaceState::Creating
                }
                map::KeyspaceState::Active => KeyspaceState::Active,
                map::KeyspaceState::Dropping => KeyspaceState::Dropping,
            },
            source: match record.source {
                partition::RevisionSource::Dense => RevisionSource::Dense,
                partition::RevisionSource::Sequenced => RevisionSource::Sequenced,
            },
            desired_shards: record.declared_shards().min,
            max_shards: Some(record.declared_shards().max),
            current_shards: count(shards.len()),
            replicas: record.replicas,
            port: record.port,
            partitioning,
            quota_bytes: record.quota_bytes,
            full: record.full,
            full_in_seconds: self.full_in_seconds(&record.name),
            reads: record.reads.as_ref().map(asked_reads),
            limits: limits(record),
            loading: record.loading,
            client_authorities: record.client_authorities.clone(),
            access: record.access.as_ref().map(super::layout::access::shown),
            retention,
            history: Some(history_policy::shown(record.history.declared)),
            inherited_history: Some(history_policy::shown(record.history.inherited))
                .filter(|policy| !policy.is_empty()),
            shards,
            sequencer,
            message: self.message(id),
        }
    }

    fn full_in_seconds(&self, keyspace: &str) -> Option<u64> {
        let forecast = self.forecasts.iter().find(|forecast| forecast.keyspace == keyspace);
        forecast.map(|forecast| forecast.seconds)
    }

    /// What keeps a keyspace from being as asked for.
    fn message(&self, id: KeyspaceId) -> String {
        let about = |subject: &Subject| match subject {
            Subject::Keyspace(keyspace) => *keyspace == id,
            Subject::Shard(group) => self.state.shards.get(group).is_some_and(|shard| shard.keyspace == id),
            Subject::Operation(operation) => self
                .state
                .operations
                .get(operation)
                .is_some_and(|operation| operation.keyspace == id),
            Subject::Member(_) => false,
        };
        let mut reasons: Vec<&str> = self
            .pending
            .iter()
            .filter(|pending| about(&pending.subject))
            .map(|pending| pending.reason.as_str())
            .collect();
        reasons.dedup();
        /// More would be a log, not a sentence.
        const REASONS_MAX: usize = 5;
        let more = reasons.len().saturating_sub(REASONS_MAX);
        reasons.truncate(REASONS_MAX);
        let mut message = reasons.join("; ");
        if more > 0 {
            message += &format!("; and {more} more");
        }
        message
    }

    fn shard(&self, group: GroupId, shard: &ShardRecord, partitioning: &Partitioning) -> ShardInfo {
        let seen = self.observed.group(group);
        ShardInfo {
            id: group.0,
            start: partitioning.write_bound(&shard.span.start),
            end: shard
                .span
                .end
                .as_ref()
                .map(|end| partitioning.write_bound(end))
                .unwrap_or_default(),
            epoch: shard.epoch,
            leader: seen.leader.map(|leader| leader.to_string()),
            replicas: texts(&shard.replicas),
            voters: texts(&seen.config.voters),
            learners: texts(&seen.config.learners),
            keys: seen.keys,
            bytes: seen.bytes,
            revision: seen.revision,
            lag: seen.lag,
            hibernating: seen.hibernating,
            operation: self.state.operation_on(group).map(|(id, _)| id.0),
        }
    }

    /// One operation.
    pub(super) fn operation(&self, id: OperationId, operation: &Operation) -> OperationStatus {
        let keyspace = self.state.keyspaces.get(&operation.keyspace);
        OperationStatus {
            id: id.0,
            kind: match &operation.work {
                Work::Create { .. } => OperationKind::Create,
                Work::Sequence { .. } => OperationKind::Sequence,
                Work::Split { .. } => OperationKind::Split,
                Work::Merge { .. } => OperationKind::Merge,
                Work::Move { .. } => OperationKind::Move,
            },
            keyspace: keyspace.map(|record| record.name.clone()).unwrap_or_default(),
            shards: operation.groups().into_iter().map(|group| group.0).collect(),
            phase: operation.phase().to_owned(),
            reason: operation.reason.clone(),
            since_seconds: self.wall_seconds.saturating_sub(operation.since),
        }
    }
}

/// Why a member cannot be removed yet: it holds replicas. Says what they wait for, and how to keep the member instead.
pub(super) fn still_holds(state: &MetaState, pending: &[Pending], member: MemberId) -> String {
    let placed = state.placed_on(member);
    let changes = |id: &OperationId| {
        let groups = state.operations.get(id).map(Operation::groups).unwrap_or_default();
        groups.iter().any(|group| placed.contains(group))
    };
    let waits = pending.iter().find_map(|Pending { subject, reason }| match subject {
        Subject::Shard(group) if placed.contains(group) => Some(format!(" Shard {group} waits: {reason}.")),
        Subject::Operation(id) if changes(id) => Some(format!(" Operation {id} waits: {reason}.")),
        Subject::Keyspace(_) | Subject::Shard(_) | Subject::Operation(_) | Subject::Member(_) => None,
    });
    format!(
        "the member holds replicas of {} shards; they are being moved elsewhere, ask again.{} To keep the member instead, DELETE {}",
        placed.len(),
        waits.unwrap_or_default(),
        paths::DRAIN.replace("{id}", &member.to_string())
    )
}

/// What a group is for, and the keyspace that it belongs to, as far as the map says.
pub(super) fn kind(state: &MetaState, group: GroupId) -> (Option<ShardKind>, Option<String>) {
    if group == GroupId::META {
        return (Some(ShardKind::Meta), None);
    }
    let Some(shard) = state.shards.get(&group) else {
        return (None, None);
    };
    let kind = if shard.sequencer {
        ShardKind::Sequencer
    } else {
        ShardKind::Data
    };
    let keyspace = state.keyspaces.get(&shard.keyspace);
    (Some(kind), keyspace.map(|record| record.name.clone()))
}

/// The writes that each shard takes.
pub(super) fn loads(observed: &Observed) -> Vec<ShardLoad> {
    let shards = observed
        .leaders(|_| true)
        .into_iter()
        .filter(|(group, _)| *group != GroupId::META);
    shards
        .map(|(group, (_, report))| ShardLoad {
            shard: group.0,
            writes_per_second: report.writes_per_second,
        })
        .collect()
}

/// How many log entries each member lacks, by its id: in the group where it lacks most.
pub(super) fn lags(observed: &Observed) -> BTreeMap<String, u64> {
    let mut lags = BTreeMap::<String, u64>::new();
    for (leader, report) in observed.leaders(|_| true).into_values() {
        lags.entry(leader.to_string()).or_default();
        for (member, peer) in &report.peers {
            let lacks = report.last.index.0.saturating_sub(peer.matched.0);
            let lag = lags.entry(member.to_string()).or_default();
            // All replicas of a group that hibernates have everything, whatever was heard of them last.
            if !report.hibernating {
                *lag = lacks.max(*lag);
            }
        }
    }
    lags
}

/// How keys are assigned to the shards of a keyspace.
fn partitioning(record: &KeyspaceRecord) -> Partitioning {
    match record.partitioning {
        partition::Partitioning::Range => Partitioning::Range {
            split_keys: record.split_keys.iter().map(|key| write_key(key)).collect(),
        },
        partition::Partitioning::Hash { slots, prefix_segments } => Partitioning::Hash { slots, prefix_segments },
    }
}

/// What the clients of a keyspace may take.
fn limits(record: &KeyspaceRecord) -> KeyspaceLimits {
    let limits = record.limits;
    KeyspaceLimits {
        requests_per_second: limits.requests_per_second,
        bytes_per_second: limits.bytes_per_second,
        watches: limits.watches,
        leases: limits.leases,
        connections: limits.connections,
        weight: limits.weight,
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn texts<'a>(members: impl IntoIterator<Item = &'a MemberId>) -> Vec<String> {
    members.into_iter().map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests;
