//! Sets a volume back to an earlier copy, and handles the consequences.

use super::{Todo, World};
use crate::testbed::conditions::MS;
use althing_raft::ids::{Index, MemberId, Term};
use althing_raft::io::LostEntries;
use althing_store::MemStore;
use althing_wal::sim_disk::SimDisk;

/// How often, and for how long, the world looks for a moment at which a volume may be set back.
const LOOK: u64 = 10 * MS;
const LOOK_FOR: u64 = 5_000 * MS;

/// A copy of a machine's volumes, made while its process ran.
pub(crate) struct Copied {
    disk: SimDisk,
    checkpoint: MemStore,
    checkpoint_at: Index,
    of: Durable,
    /// Index of the newest configuration at that time.
    config: Index,
    at: u64,
}

/// What a member has made durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Durable {
    pub(crate) last: Index,
    pub(crate) vote: (Term, Option<MemberId>),
}

impl World {
    /// Copies the volumes of a machine, to set them back later.
    pub(super) fn copy_volumes(&mut self, number: usize, down_ns: u64) {
        if !self.can_lose(number) {
            return;
        }
        let machine = &self.machines[number];
        let copied = Copied {
            disk: machine.disk.copy(),
            checkpoint: machine.checkpoint.fork(),
            checkpoint_at: machine.volume.checkpoint_at,
            of: self.invariants.durable(machine.member),
            config: self.invariants.config().index,
            at: self.now,
        };
        self.machines[number].volume.copied = Some(copied);
        let machine = number;
        self.later(LOOK, Todo::SetBack { machine, down_ns });
    }

    /// Sets a volume back, so that its member loses entries that it acknowledged, as soon as the cluster can tolerate
    /// it: every other copy must have everything acknowledged, and the member's vote must be unchanged. No protocol
    /// survives a vote that is given twice.
    pub(super) fn set_back(&mut self, number: usize, down_ns: u64) {
        let Some(copied) = self.machines[number].volume.copied.take() else {
            return;
        };
        if self.calm_at.is_some() || self.now - copied.at > LOOK_FOR {
            return;
        }
        let member = self.machines[number].member;
        let (now, committed) = (self.invariants.durable(member), self.invariants.last_committed());
        let config = self.invariants.config();
        let bearable = self.can_lose(number)
            && copied.config == config.index
            && copied.of.vote == now.vote
            && copied.of.last < now.last
            && now.last <= committed
            && config
                .voters
                .iter()
                .all(|voter| self.invariants.durable(*voter).last >= committed);
        if !bearable {
            self.machines[number].volume.copied = Some(copied);
            let machine = number;
            return self.later(LOOK, Todo::SetBack { machine, down_ns });
        }
        self.crash(number);
        self.counts.set_back += 1;
        self.trace
            .note(self.now, number as u64, "set back", &[copied.of.last.0], || {
                format!("{member} from entry {} to {}", now.last, copied.of.last)
            });
        let machine = &mut self.machines[number];
        copied.disk.crash();
        copied.disk.fill(machine.disk.is_full());
        machine.disk = copied.disk;
        machine.checkpoint = copied.checkpoint;
        machine.volume.checkpoint_at = copied.checkpoint_at;
        machine.volume.set_back = true;
        self.invariants.wiped(member);
        self.later(down_ns, Todo::Start { machine: number });
    }

    /// A member reports lost entries, its own or those of another member: the operator gives the loser a new volume.
    pub(super) fn entries_lost(&mut self, number: usize, lost: LostEntries) {
        let Some(loser) = self.machine_of(lost.member) else {
            return;
        };
        if !self.machines[loser].volume.set_back {
            let member = self.machines[number].member;
            return self.invariants.violation(format!(
                "{member} says that entries were lost, and no disk lost any: {lost:?}"
            ));
        }
        if loser == number {
            self.counts.losses_found += 1;
            self.later(0, Todo::Replace { machine: number });
        }
    }

    /// Gives the machine a new volume, and its member a new id.
    pub(super) fn replace(&mut self, number: usize) {
        if self.machines[number].volume.set_back {
            self.crash(number);
            self.new_volume(number, false);
            self.later(500 * MS, Todo::Start { machine: number });
        }
    }
}
