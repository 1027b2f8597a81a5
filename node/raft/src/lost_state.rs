//! Members that have their log and have lost their state machine.
//!
//! Log and vote hold all that such a member has promised, so it goes on voting and acknowledging, and its group keeps
//! its quorum. It does not know the configuration, so it neither campaigns nor applies entries until it has a snapshot.
//!
//! The caller asks peers for that snapshot. It may come from a member that does not lead: the member without a state
//! may have the longest log, and then no other can be elected.

use crate::entry::SnapshotMeta;
use crate::ids::Term;
use crate::raft::Raft;

/// The term of a snapshot whose sender does not lead. No leader has it.
pub const FOLLOWER_SNAPSHOT_TERM: Term = Term(0);

impl Raft {
    /// Whether the state machine is behind the start of the log, so that only a snapshot can bring it back.
    #[must_use]
    pub fn lacks_state(&self) -> bool {
        self.applied < self.log.start().index
    }

    /// Takes a snapshot in place of the lost state if the log continues it. Returns whether it does.
    pub(crate) fn restore_state(&mut self, meta: &SnapshotMeta) -> bool {
        let fits = self.lacks_state() && self.installing.is_none() && self.log.contains(meta.position);
        if fits {
            self.installing = Some(meta.clone());
            self.out.install = Some(meta.clone());
        }
        fits
    }

    /// The log stays: this member has acknowledged the entries after the snapshot.
    pub(crate) fn on_state_restored(&mut self, meta: SnapshotMeta) {
        self.commit_to(meta.position.index);
        self.emitted = meta.position.index;
        self.applied = meta.position.index;
        self.members = meta.config;
        self.reads_state = meta.reads;
        self.settle_role();
        self.reset_election_deadline();
    }
}
