//! Clusters that begin with their shards in place, as after a restart: thousands of splits would take hours to simulate.

use super::World;
use super::replica_steps::labels;
use althing_raft::entry::{ConfigState, Payload, SnapshotMeta};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::io::Start;
use althing_routing::replicas::member_info::MemberInfo;
use althing_routing::replicas::recover::first_write;
use althing_shard::map::{FeatureLevel, KeyspaceId, MemberRecord, ShardRecord};
use althing_shard::meta::{MetaChange, MetaState};
use althing_shard::{Event, sequencer};
use althing_store::ops::{Command, Revision, ShardCommand};
use althing_store::partition::{Partitioning, RevisionSource, ShardRange, Span};
use althing_store::{ApplyItem, MemStore, Mvcc};
use althing_wal::{Options, Wal};
use bytes::Bytes;
use std::path::Path;
use std::sync::Arc;

/// The default keyspace. The first machine of each group campaigns at once.
pub(super) struct ShardLayout {
    pub(super) partitioning: Partitioning,
    /// The partition keys at which the second and all later shards begin.
    pub(super) boundaries: Vec<Bytes>,
    /// The machines of groups 1, 2, ...: the shards in order, and then the sequencer.
    pub(super) replicas: Vec<Vec<usize>>,
    /// The first machines, so many, vote in the meta group.
    pub(super) meta_voters: usize,
}

/// What all replicas of a group have applied.
pub(super) struct GroupState {
    group: GroupId,
    items: Vec<ApplyItem>,
    applied: SnapshotMeta,
}

impl GroupState {
    pub(super) fn new(group: GroupId, voters: &[MemberId], learners: &[MemberId], commands: Vec<Command>) -> Self {
        let info = MemberInfo {
            was_promoted: true,
            ..MemberInfo::default()
        }
        .encode();
        let mut log = Start::founded(voters.iter().map(|voter| (*voter, info.clone())));
        for learner in learners {
            // Without the entry that gives it a vote.
            log.then(Start::birth(*learner, info.clone()).entries.swap_remove(0).payload);
        }
        let index = log.hard_state.commit;
        let config = ConfigState {
            voters: voters.iter().copied().collect(),
            learners: learners.iter().copied().collect(),
            index,
            ..ConfigState::default()
        };
        commands.iter().for_each(|_| log.then(Payload::Noop));
        let position = log.entries.last().expect("invariant: a group has a voter").position();
        let changes = log.entries.into_iter().filter_map(|entry| {
            let Payload::Config(change) = entry.payload else {
                return None;
            };
            Some(ApplyItem::Config(change))
        });
        Self {
            group,
            items: changes.chain(commands.into_iter().map(ApplyItem::unstamped)).collect(),
            applied: SnapshotMeta {
                position,
                config,
                ..SnapshotMeta::default()
            },
        }
    }

    fn write_to(&self, engine: &MemStore) {
        let written = Mvcc::open(engine.clone(), self.group).and_then(|store| {
            store.apply(&self.items, self.applied.clone())?;
            store.write_out()
        });
        written.expect("invariant: the engine in memory does not fail");
    }
}

impl ShardLayout {
    pub(super) fn sequencer(&self) -> GroupId {
        GroupId(self.replicas.len() as u64)
    }

    fn groups(&self, members: &[MemberId]) -> Vec<GroupState> {
        let mut map = self.map_without_shards(members);
        let mut groups = Vec::new();
        for (number, machines) in self.replicas.iter().enumerate() {
            let group = GroupId(number as u64 + 1);
            let is_sequencer = group == self.sequencer();
            let mut shard_range = ShardRange {
                epoch: 1,
                ..ShardRange::default()
            };
            let mut source = RevisionSource::Dense;
            if !is_sequencer {
                source = RevisionSource::Sequenced;
                shard_range.partitioning = self.partitioning;
                shard_range.span = Span {
                    start: self.boundaries[..number].last().cloned().unwrap_or_default(),
                    end: self.boundaries.get(number).cloned(),
                };
            }
            let mut replicas: Vec<MemberId> = machines.iter().map(|machine| members[*machine]).collect();
            replicas.sort_unstable();
            let record = ShardRecord {
                keyspace: KeyspaceId::FIRST,
                span: shard_range.span.clone(),
                epoch: shard_range.epoch,
                replicas,
                sequencer: is_sequencer,
                parent: None,
            };
            let mut commands = vec![Command::Shard(ShardCommand::Assign { shard_range, source })];
            commands.extend(is_sequencer.then(|| Command::Txn(sequencer::start(Revision(1)))));
            groups.push(GroupState::new(group, &record.replicas, &[], commands));
            map.shards.insert(group, Some(record));
        }
        let (voters, learners) = members.split_at(self.meta_voters);
        groups.insert(
            0,
            GroupState::new(GroupId::META, voters, learners, vec![Command::Txn(map.into_txn(0))]),
        );
        groups
    }

    fn map_without_shards(&self, members: &[MemberId]) -> MetaChange {
        let record = |number| MemberRecord {
            labels: labels(number, members.len()),
            features: FeatureLevel::CURRENT,
            ..MemberRecord::default()
        };
        let records = members.iter().copied().zip((0..).map(record)).collect();
        let mut map = MetaState::default()
            .initial_map(&records)
            .expect("invariant: there are members");
        for keyspace in map.keyspaces.values_mut().flatten() {
            keyspace.partitioning = self.partitioning;
            keyspace.source = RevisionSource::Sequenced;
            keyspace.sequencer = Some(self.sequencer());
            keyspace.shards = u32::try_from(self.boundaries.len() + 1).expect("invariant: shards are bounded");
        }
        if let Some(counters) = &mut map.counters {
            counters.next_group = self.sequencer().0 + 1;
        }
        map
    }
}

impl World {
    pub(super) fn start_with_layout(&mut self, layout: &ShardLayout) {
        let members: Vec<MemberId> = self.machines.iter().map(|machine| machine.member).collect();
        self.others.insert(layout.sequencer());
        self.start_with_groups(&layout.groups(&members));
        let leaders = std::iter::once(0).chain(layout.replicas.iter().map(|machines| machines[0]));
        for (leader, group) in leaders.zip((0..).map(GroupId)) {
            self.poll(leader, vec![Event::Campaign { group }]);
        }
    }

    /// Writes the volumes, and starts all machines from them.
    pub(super) fn start_with_groups(&mut self, groups: &[GroupState]) {
        // Machines share the bytes of groups that all of them have. In production these are on disk.
        let common = MemStore::default();
        let mut held = vec![Vec::new(); self.machines.len()];
        for state in groups {
            self.invariants(state.group).born(state.applied.config.clone());
            let members = state.applied.config.members();
            let is_common = members.len() == self.machines.len();
            if is_common {
                state.write_to(&common);
            }
            for member in members {
                held[self.machine_numbers[&member]].push((state, is_common));
            }
        }
        for (number, held) in held.into_iter().enumerate() {
            let machine = &mut self.machines[number];
            machine.checkpoint = common.fork();
            let mut writes = Vec::new();
            for (state, is_common) in held {
                if !is_common {
                    state.write_to(&machine.checkpoint);
                }
                writes.push(first_write(state.group, &Start::after(state.applied.clone())));
            }
            let options = Options {
                segment_bytes: self.scenario.conditions.segment_bytes,
            };
            Wal::open(Arc::new(machine.disk.clone()), Path::new("/wal"), options)
                .and_then(|(mut wal, _)| wal.append(&writes).and_then(|()| wal.sync()))
                .expect("invariant: the disk has no fault yet");
            self.start(number);
        }
    }
}
