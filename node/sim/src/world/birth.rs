//! The first members of a cluster, and the first events of a run.

use super::World;
use super::scenario::ScenarioKind;
use super::todo::Todo;
use crate::testbed::conditions::{Churn, Conditions, MS};
use althing_raft::entry::{ConfigState, Entry, HardState};
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId};
use althing_raft::io::Start;
use althing_routing::replicas::member_info::MemberInfo;
use althing_routing::replicas::recover::birth_write;
use althing_wal::sim_disk::SimDisk;
use althing_wal::{Options, Wal};
use bytes::Bytes;
use std::path::Path;
use std::sync::Arc;

/// When the operator first checks the cluster.
const FIRST_OPERATION: u64 = 500 * MS;

impl World {
    pub(crate) fn initial_map(&mut self) {
        let conditions = &self.scenario.conditions;
        self.found_with(if conditions.born_together {
            conditions.members
        } else {
            1
        });
    }

    /// The meta group and the first shard begin with so many voters. The other members are non-voters, or join later.
    pub(crate) fn found_with(&mut self, voters: usize) {
        let all: Vec<MemberId> = self.wanted().map(|machine| machine.member).collect();
        let (members, others) = all.split_at(voters);
        let others = if self.scenario.conditions.born_together {
            others
        } else {
            &[]
        };
        let first_shard = self.scenario.has_shards().then_some((GroupId::FIRST_SHARD, &[][..]));
        for (group, non_voters) in [(GroupId::META, others)].into_iter().chain(first_shard) {
            let config = ConfigState {
                voters: members.iter().copied().collect(),
                ..ConfigState::default()
            };
            self.invariants(group).born(config);
            for number in 0..voters + non_voters.len() {
                let machine = &self.machines[number];
                let (hard_state, entries) =
                    birth_of(group, &machine.disk, &self.scenario.conditions, members, non_voters);
                let member = machine.member;
                self.invariants(group)
                    .booted(member, hard_state, LogPosition::default(), &entries);
            }
        }
        for machine in 0..all.len() {
            self.later(0, Todo::Start { machine });
        }
        self.schedule_chaos();
    }

    pub(crate) fn schedule_chaos(&mut self) {
        let is_one_group = !self.scenario.has_shards();
        if is_one_group || self.scenario.conditions.churn != Churn::Fixed {
            self.later(FIRST_OPERATION, Todo::Operate);
        }
        if self.scenario.kind == ScenarioKind::Shards {
            self.later(self.scenario.reconfigure_every, Todo::Reconfigure);
        }
        self.later(self.scenario.conditions.fault_every, Todo::Fault);
        self.later(self.scenario.conditions.chaos_time, Todo::Calm);
        if is_one_group || self.scenario.probers() > 0 {
            self.later(0, Todo::CheckAvailability);
        }
    }
}

/// Writes the log that the first members of a group begin with: their configuration, one step per entry, as
/// [`Start::birth`] does for a single member.
fn birth_of(
    group: GroupId,
    disk: &SimDisk,
    conditions: &Conditions,
    members: &[MemberId],
    non_voters: &[MemberId],
) -> (HardState, Vec<Entry>) {
    let mut log = Start::default();
    let voters = members
        .iter()
        .map(|member| Start::birth(*member, Bytes::from_static(b"somewhere:2380")));
    let promoted = MemberInfo {
        was_promoted: true,
        ..MemberInfo::default()
    }
    .encode();
    let non_voters = non_voters.iter().map(|member| {
        let mut born = Start::birth(*member, promoted.clone());
        // Without the entry that gives it a vote.
        born.entries.truncate(1);
        born
    });
    for born in voters.chain(non_voters) {
        for mut entry in born.entries {
            entry.index = Index(log.entries.len() as u64 + 1);
            log.entries.push(entry);
        }
        log.hard_state = born.hard_state;
    }
    log.hard_state.commit = Index(log.entries.len() as u64);
    let write = birth_write(group, &log);
    let options = Options {
        segment_bytes: conditions.segment_bytes,
    };
    let (mut wal, _) =
        Wal::open(Arc::new(disk.clone()), Path::new("/wal"), options).expect("invariant: no process uses the disk");
    wal.append(&[write])
        .and_then(|()| wal.sync())
        .expect("invariant: the disk has no fault yet");
    (log.hard_state, log.entries)
}
