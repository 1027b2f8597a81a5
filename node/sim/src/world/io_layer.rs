//! What multi-Raft asks for, carried out by one machine's simulated threads, disks and connections. The order is that of
//! production (`althing_routing::replicas::effects`).

use super::World;
use super::process::{Job, Process, Said, Writes};
use super::todo::ProcessTodo;
use crate::shards::errand::Errand;
use althing_raft::entry::{HardState, SnapshotMeta};
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId, Term};
use althing_raft::io::{LostEntries, Role, SoftState, StoredAppend};
use althing_raft::message::Message;
use althing_routing::replicas::effects::{HostAnswer, IoLayer};
use althing_routing::replicas::stored_append::UnreadAppend;
use althing_shard::multi_raft::InvalidMessage;
use althing_shard::peer_addresses::Address;
use althing_shard::{AllocationId, Item, WriteToken};
use althing_wal::GroupWrite;
use std::collections::BTreeMap;

/// The process of one machine. If it ends in the middle of a turn, it does nothing more.
pub(crate) struct Io<'a> {
    pub(super) world: &'a mut World,
    pub(super) number: usize,
}

impl Io<'_> {
    fn process(&mut self) -> Option<&mut Process> {
        self.world.machines[self.number].process.as_mut()
    }

    fn member(&self) -> MemberId {
        self.world.machines[self.number].member
    }
}

impl IoLayer for Io<'_> {
    fn send(&mut self, to: MemberId, messages: Vec<Message>) {
        if self.process().is_some() {
            self.world.send(self.number, to, &messages);
        }
    }

    fn write(&mut self, token: WriteToken, writes: Vec<GroupWrite>) {
        if let Some(process) = self.process() {
            process.writes.push_back(Writes::Host(token, writes));
            self.world.sync(self.number);
        }
    }

    fn truncate_log(&mut self, group: GroupId, up_to: LogPosition, keep_after: Index) {
        let Some(process) = self.process() else { return };
        match process.wal.compact_keeping(group, up_to, keep_after) {
            Ok(()) => {}
            Err(error) if error.is_no_space() => self.world.full(self.number),
            Err(error) => {
                let text = format!("{} cannot truncate its log: {error}", self.member());
                self.world.violation(text);
            }
        }
    }

    fn send_stored(&mut self, append: StoredAppend) {
        let Some(process) = self.process() else { return };
        match UnreadAppend::find(&process.wal, &append).map(UnreadAppend::read) {
            Ok(Ok(message)) => self.world.send(self.number, message.to, &[message]),
            Ok(Err((_, error))) => {
                let text = format!("{} cannot read its log back: {error}", self.member());
                self.world.violation(text);
            }
            Err(forgotten) => {
                let tell = ProcessTodo::Tell(forgotten.into());
                self.world.process_later(0, self.number, tell);
            }
        }
    }

    fn apply(&mut self, group: GroupId, items: Vec<Item>) -> bool {
        let member = self.member();
        let Some(process) = self.process() else { return false };
        let view = process.multi_raft.view(group);
        let term = view.map(|view| view.raft.soft.term).unwrap_or_default();
        process.jobs.push_back(Job::Apply(group, items.clone()));
        let invariants = self.world.invariants(group);
        items.iter().for_each(|item| invariants.handed(member, term, item));
        self.world.work(self.number);
        false
    }

    fn applied(&mut self, _groups: Vec<GroupId>) {
        unreachable!("invariant: no entry is applied within the turn")
    }

    fn answer(&mut self, answers: Vec<HostAnswer>) {
        for (request, result) in answers {
            self.world.answer(self.number, request, Said::Host(result));
        }
    }

    fn send_snapshot(&mut self, group: GroupId, to: MemberId, term: Term) {
        self.world.send_snapshot(self.number, group, to, term, false);
    }

    fn install_snapshot(&mut self, group: GroupId, meta: SnapshotMeta) {
        if let Some(process) = self.process() {
            process.jobs.push_back(Job::Install(group, meta));
            self.world.work(self.number);
        }
    }

    fn discard_snapshot(&mut self, group: GroupId, meta: SnapshotMeta) {
        if let Some(process) = self.process() {
            process.imports.discard(group, &meta);
        }
    }

    fn allocate_revisions(&mut self, group: GroupId, allocation: AllocationId, count: u32) {
        let machine = self.number;
        let boot = self.world.machines[machine].boot;
        self.world.errands.push(Errand::Stamp {
            machine,
            boot,
            group,
            allocation,
            count,
        });
    }

    fn retired(&mut self, group: GroupId, hard_state: Option<HardState>) {
        let Some(process) = self.process() else { return };
        if hard_state.is_some() {
            process.status.forget_soft(group);
        }
        process.register.left(group, hard_state);
        if let Some(leases) = self.world.leases.get_mut(&group) {
            leases.stopped(self.number);
        }
    }

    fn lost_entries(&mut self, group: GroupId, lost: LostEntries) {
        self.world.entries_lost(self.number, group, lost);
    }

    fn distrust(&mut self, peer: MemberId, group: GroupId, fault: InvalidMessage) {
        let number = self.number;
        panic!("member {number} refuses what {peer} says about group {group}: {fault}")
    }

    /// Members find each other by id here; addresses matter only in production.
    fn connect_to(&mut self, _peers: BTreeMap<MemberId, Address>) {}

    fn changed(&mut self, group: GroupId, soft: SoftState) {
        let (number, member) = (self.number, self.member());
        let Some(process) = self.process() else { return };
        process.status.set_soft(group, soft.clone());
        let now = self.world.now;
        self.world.trace.note(
            now,
            number as u64,
            "changed",
            &[group.0, soft.term.0, soft.role as u64],
            || format!("group {group}: {soft:?}"),
        );
        if soft.role == Role::Leader {
            self.world.invariants(group).leads(member, soft.term);
        }
    }
}
