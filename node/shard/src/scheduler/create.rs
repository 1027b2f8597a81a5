//! Creates groups: a keyspace's first shard, and its sequencer.

use crate::map::{KeyspaceId, KeyspaceRecord, KeyspaceState, Operation, OperationId, SequencePhase, ShardRecord, Work};
use crate::scheduler::plan_builder::PlanBuilder;
use crate::scheduler::reconfigure::Aligned;
use crate::scheduler::{Action, Subject};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::mutant::Mutant;
use althing_store::ops::ShardCommand;
use althing_store::partition::{Partitioning, RevisionSource, ShardRange};
use std::collections::BTreeSet;

/// Epoch of the first shard range that the map gives to a group. Groups older than the map are at 0.
const FIRST_EPOCH: u64 = 1;

impl PlanBuilder<'_> {
    /// Begins to create the first shard of a keyspace.
    pub(super) fn begin_create(&mut self, id: KeyspaceId, keyspace: &KeyspaceRecord) {
        let Some((group, birthplace, to)) = self.site_for_group(id, keyspace) else {
            return;
        };
        let shard = ShardRecord {
            keyspace: id,
            span: keyspace.partitioning.whole(),
            epoch: FIRST_EPOCH,
            replicas: vec![birthplace],
            sequencer: false,
            parent: None,
        };
        self.put_shard(group, Some(shard));
        let work = Work::Create {
            group,
            birthplace,
            to,
            born: false,
        };
        let reason = format!("keyspace {:?} gets its first shard, {group}", keyspace.name);
        self.begin(id, work, reason);
    }

    /// Begins to create a sequencer for a dense keyspace.
    pub(super) fn begin_sequence(&mut self, id: KeyspaceId, keyspace: &KeyspaceRecord, shard: GroupId) {
        let Some((group, birthplace, to)) = self.site_for_group(id, keyspace) else {
            return;
        };
        let record = ShardRecord {
            keyspace: id,
            span: sequencer_shard_range().span,
            epoch: FIRST_EPOCH,
            replicas: vec![birthplace],
            sequencer: true,
            parent: None,
        };
        self.put_shard(group, Some(record));
        let work = Work::Sequence {
            shard,
            sequencer: group,
            birthplace,
            to,
            phase: SequencePhase::Birth,
        };
        let reason = format!(
            "keyspace {:?} is to have more shards than one, which take their revisions from a sequencer, {group}",
            keyspace.name
        );
        self.begin(id, work, reason);
    }

    /// An id for a new group, the member that creates it, and the members that will hold its replicas.
    fn site_for_group(
        &mut self,
        id: KeyspaceId,
        keyspace: &KeyspaceRecord,
    ) -> Option<(GroupId, MemberId, Vec<MemberId>)> {
        let group = GroupId(self.next_group_number());
        let reachable = |member: &MemberId| self.view.reachable(*member);
        let targets: Vec<Vec<MemberId>> = self.targets.values().map(|to| to.iter().copied().collect()).collect();
        let resting = self
            .state
            .shards
            .iter()
            .filter(|(group, _)| !self.targets.contains_key(group));
        let existing = resting.map(|(_, shard)| &shard.replicas).chain(&targets);
        let to = self
            .placement
            .copyset(group, keyspace.replicas, existing.map(Vec::as_slice));
        let to: Vec<MemberId> = to.into_iter().filter(reachable).collect();
        let needed = self.voters_needed(keyspace);
        if to.len() < needed {
            self.wait(Subject::Keyspace(id), too_few(needed));
            return None;
        }
        Some((self.next_group(), to[0], to))
    }

    pub(super) fn drive_create(&mut self, id: OperationId, operation: &Operation) {
        let Work::Create {
            group,
            birthplace,
            to,
            born,
        } = &operation.work
        else {
            return;
        };
        let (Some(keyspace), Some(shard)) = (
            self.state.keyspaces.get(&operation.keyspace),
            self.state.shards.get(group),
        ) else {
            return self.end(id, format!("shard {group} is not wanted any more"));
        };
        if !*born {
            let shard_range = shard.shard_range(keyspace);
            match self.give_birth(*group, *birthplace, shard_range) {
                Birth::Done => {
                    let work = Work::Create {
                        group: *group,
                        birthplace: *birthplace,
                        to: to.clone(),
                        born: true,
                    };
                    self.advance(id, operation, work, format!("shard {group} is there"));
                }
                Birth::NotYet => {}
                Birth::Hopeless => {
                    self.put_shard(*group, None);
                    self.end(
                        id,
                        format!("shard {group} cannot be made at {birthplace}: it does not answer"),
                    );
                }
            }
            return;
        }
        let with_members = |to| Work::Create {
            group: *group,
            birthplace: *birthplace,
            to,
            born: true,
        };
        let Some(target) = self.first_voters((id, operation), keyspace, *group, to, with_members) else {
            return;
        };
        match self.align(*group, &target, Subject::Operation(id)) {
            Aligned::NotYet => {}
            Aligned::Yes => {
                let shard = ShardRecord {
                    replicas: target.into_iter().collect(),
                    ..shard.clone()
                };
                self.put_shard(*group, Some(shard));
                let keyspace = KeyspaceRecord {
                    state: KeyspaceState::Active,
                    ..keyspace.clone()
                };
                let reason = format!("keyspace {:?} can serve", keyspace.name);
                self.put_keyspace(operation.keyspace, Some(keyspace));
                self.end(id, reason);
            }
        }
    }

    pub(super) fn drive_sequence(&mut self, id: OperationId, operation: &Operation) {
        let Work::Sequence {
            shard,
            sequencer,
            birthplace,
            to,
            phase,
        } = &operation.work
        else {
            return;
        };
        let (Some(keyspace), Some(record)) = (
            self.state.keyspaces.get(&operation.keyspace),
            self.state.shards.get(sequencer),
        ) else {
            return self.end(id, format!("sequencer {sequencer} is not wanted any more"));
        };
        let next = |phase| Work::Sequence {
            shard: *shard,
            sequencer: *sequencer,
            birthplace: *birthplace,
            to: to.clone(),
            phase,
        };
        match phase {
            SequencePhase::Birth => match self.give_birth(*sequencer, *birthplace, sequencer_shard_range()) {
                Birth::Done => {
                    let reason = format!("sequencer {sequencer} is there");
                    self.advance(id, operation, next(SequencePhase::Grow), reason);
                }
                Birth::NotYet => {}
                Birth::Hopeless => {
                    self.put_shard(*sequencer, None);
                    self.end(
                        id,
                        format!("sequencer {sequencer} cannot be made at {birthplace}: it does not answer"),
                    );
                }
            },
            SequencePhase::Grow => {
                let with_members = |to| Work::Sequence {
                    shard: *shard,
                    sequencer: *sequencer,
                    birthplace: *birthplace,
                    to,
                    phase: SequencePhase::Grow,
                };
                let Some(target) = self.first_voters((id, operation), keyspace, *sequencer, to, with_members) else {
                    return;
                };
                match self.align(*sequencer, &target, Subject::Operation(id)) {
                    Aligned::NotYet => {}
                    Aligned::Yes => {
                        let record = ShardRecord {
                            replicas: target.into_iter().collect(),
                            ..record.clone()
                        };
                        self.put_shard(*sequencer, Some(record));
                        // Every node must know the sequencer before the shard begins to need it.
                        let keyspace = KeyspaceRecord {
                            sequencer: Some(*sequencer),
                            ..keyspace.clone()
                        };
                        self.put_keyspace(operation.keyspace, Some(keyspace));
                        let reason = format!("sequencer {sequencer} has its replicas");
                        self.advance(id, operation, next(SequencePhase::Settle), reason);
                    }
                }
            }
            SequencePhase::Settle => self.drive_settle(id, operation.keyspace, keyspace, *shard, *sequencer),
        }
    }

    /// First the shard stops to number revisions itself, then the sequencer starts above the last one, then the map
    /// records it. Between the first two steps, writes wait for a revision that no group gives out yet, so none is
    /// given out twice.
    fn drive_settle(
        &mut self,
        id: OperationId,
        keyspace_id: KeyspaceId,
        keyspace: &KeyspaceRecord,
        shard: GroupId,
        sequencer: GroupId,
    ) {
        let Some(record) = self.state.shards.get(&shard) else {
            return self.end(id, format!("shard {shard} is not there any more"));
        };
        let Some(leader) = self.view.leader(shard) else {
            return self.wait(
                Subject::Operation(id),
                format!("shard {shard} has no leader that answers"),
            );
        };
        match leader.seen.source {
            RevisionSource::Dense => {
                let shard_range = ShardRange {
                    epoch: record.epoch + 1,
                    ..record.shard_range(keyspace)
                };
                let command = ShardCommand::Assign {
                    shard_range,
                    source: RevisionSource::Sequenced,
                };
                let reason = format!("shard {shard} takes its revisions from sequencer {sequencer} from now on");
                self.act(
                    Action::Command {
                        leader: leader.member,
                        group: shard,
                        command,
                    },
                    reason,
                );
            }
            RevisionSource::Sequenced => {
                let Some(giver) = self.view.leader(sequencer) else {
                    return self.wait(
                        Subject::Operation(id),
                        format!("sequencer {sequencer} has no leader that answers"),
                    );
                };
                // The shard numbers no revisions any more, so this is at least the last one that it gave out. Only this
                // action ever starts a sequencer: one with a ceiling was started above such a revision.
                let above = leader.seen.revision;
                if giver.seen.ceiling.is_none() {
                    let action = Action::StartSequencer {
                        leader: giver.member,
                        group: sequencer,
                        above,
                    };
                    return self.act(action, format!("revisions up to {above} are given out already"));
                }
                let record = ShardRecord {
                    epoch: leader.seen.shard_range.epoch.max(record.epoch),
                    ..record.clone()
                };
                self.put_shard(shard, Some(record));
                let keyspace = KeyspaceRecord {
                    source: RevisionSource::Sequenced,
                    ..keyspace.clone()
                };
                let reason = format!("keyspace {:?} has a sequencer", keyspace.name);
                self.put_keyspace(keyspace_id, Some(keyspace));
                self.end(id, reason);
            }
        }
    }

    fn give_birth(&mut self, group: GroupId, birthplace: MemberId, shard_range: ShardRange) -> Birth {
        if !self.view.reachable(birthplace) {
            // The group may or may not exist there. It is never asked for again, because the next attempt uses another
            // id.
            return Birth::Hopeless;
        }
        if self.view.replica(birthplace, group).is_some() {
            return Birth::Done;
        }
        let action = Action::Create {
            member: birthplace,
            group,
            shard_range,
            source: RevisionSource::Dense,
        };
        self.act(action, format!("group {group} is born at member {birthplace}"));
        Birth::NotYet
    }

    /// A new group serves only with a majority of its wanted replicas: with fewer, too few volumes would hold what it
    /// acknowledges.
    fn voters_needed(&self, keyspace: &KeyspaceRecord) -> usize {
        if Mutant::CreateWithFewVoters.active() {
            return 1;
        }
        self.placement.count(keyspace.replicas) / 2 + 1
    }

    /// The voters with which a new group begins to serve. If too few of `to` answer, the operation goes on `with_members`
    /// that do, or waits.
    fn first_voters(
        &mut self,
        (id, operation): (OperationId, &Operation),
        keyspace: &KeyspaceRecord,
        group: GroupId,
        to: &[MemberId],
        with_members: impl FnOnce(Vec<MemberId>) -> Work,
    ) -> Option<BTreeSet<MemberId>> {
        let (target, needed) = (self.still_possible(group, to), self.voters_needed(keyspace));
        if target.len() >= needed || self.view.leader(group).is_none() {
            return Some(target);
        }
        let others = Vec::from_iter(self.placement.desired(group, &target, keyspace.replicas));
        if self.still_possible(group, &others).len() >= needed {
            let reason = format!("group {group} gets its replicas on other members: too few of the first ones answer");
            self.advance(id, operation, with_members(others), reason);
        } else {
            self.wait(Subject::Operation(id), too_few(needed));
        }
        None
    }

    /// Of the members that should get a replica, those that have one or answer. A later move adds the others.
    fn still_possible(&self, group: GroupId, to: &[MemberId]) -> BTreeSet<MemberId> {
        let config = self.view.leader(group).map(|leader| &leader.seen.config);
        let voter = |member: MemberId| config.is_some_and(|config| config.is_voter(member));
        let possible = |member: &MemberId| voter(*member) || self.view.reachable(*member);
        to.iter().copied().filter(possible).collect()
    }
}

fn too_few(needed: usize) -> String {
    match needed {
        1 => "no member that may hold replicas answers".to_owned(),
        _ => format!(
            "fewer than {needed} members that may hold replicas answer, and a majority of its replicas needs so many"
        ),
    }
}

enum Birth {
    Done,
    NotYet,
    Hopeless,
}

/// A sequencer stores its ceiling under an ordinary key, but no request is routed to it by key.
fn sequencer_shard_range() -> ShardRange {
    ShardRange {
        partitioning: Partitioning::Range,
        span: Partitioning::Range.whole(),
        epoch: FIRST_EPOCH,
    }
}
