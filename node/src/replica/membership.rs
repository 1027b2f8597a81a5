//! Whether this member and its peers belong to the cluster, and how a member learns that it was removed.
//!
//! Its own log may end before the change, because the others stop sending to it. So the leader of group 0 tells it, and names the
//! configuration that says so. A leader that was paused does not know that others lead, and add members, since: it asks a majority first.
//! The member believes only what is newer than its own configuration.

use crate::replica::handle::ReplicaHandle;
use crate::storage::fence;
use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_raft::io::Role;
use althing_raft::roster::Footprint;
use althing_routing::replicas::group_status::GroupStatus;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// How often a connection asks whether its peer is still a member.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a peer that says hello waits for the answer of a majority; it gives up after `HANDSHAKE_TIMEOUT`.
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a member was removed: `told` is the configuration that the leader named, if it ever did; `own` is the newest that the member
/// itself knows.
fn is_removed(me: MemberId, own: &ConfigState, told: Option<Index>) -> bool {
    match told {
        Some(told) if told > own.index => true,
        Some(_) | None => own.index > Index::ZERO && !own.contains(me),
    }
}

/// Whether this member and its peers belong to the cluster.
pub(crate) struct Membership {
    me: MemberId,
    status: Arc<GroupStatus>,
    replicas: Arc<ReplicaHandle>,
    /// The newest configuration of which a leader said that this member is not in it; 0 if none did.
    removed_by: AtomicU64,
    /// A peer that has left this cluster behind in a recovery.
    survivor: OnceLock<MemberId>,
    data_dir: PathBuf,
}

impl Membership {
    /// As the configuration of group 0 says it.
    #[must_use]
    pub(super) fn new(me: MemberId, status: Arc<GroupStatus>, replicas: Arc<ReplicaHandle>, data_dir: PathBuf) -> Self {
        Self {
            me,
            status,
            replicas,
            removed_by: AtomicU64::new(0),
            survivor: OnceLock::new(),
            data_dir,
        }
    }

    /// A leader says that this member is not in that configuration.
    pub(crate) fn set_removed_by(&self, config: Index) {
        self.removed_by.fetch_max(config.0, Ordering::AcqRel);
    }

    /// A peer has left `cluster`, that of this member, in a recovery.
    pub(crate) fn note_survivor(&self, peer: MemberId, cluster: u64) {
        if self.survivor.set(peer).is_err() {
            return;
        }
        tracing::warn!(%peer, "a peer has recovered the cluster under a new id; only serializable reads are served here");
        match fence::mark(&self.data_dir, cluster, peer) {
            Ok(mark) => {
                tracing::warn!(mark = %mark.display(), "this lasts through restarts, until the mark is deleted")
            }
            Err(error) => tracing::error!(%error, "the recovery cannot be recorded: do not restart this member"),
        }
    }

    /// Takes up what an earlier process has noted. To be called before any replica starts.
    pub(crate) fn recall_survivor(&self, cluster: u64) -> io::Result<()> {
        if let Some(peer) = fence::survivor(&self.data_dir, cluster)? {
            self.note_survivor(peer, cluster);
        }
        Ok(())
    }

    /// A member that has gone on without this one in a recovery.
    #[must_use]
    pub(crate) fn superseded_by(&self) -> Option<MemberId> {
        let peer = *self.survivor.get()?;
        self.status.soft(GroupId::META)?.config.contains(peer).then_some(peer)
    }

    /// Whether this member was removed from its cluster, as far as it knows.
    #[must_use]
    pub(crate) fn is_removed(&self) -> bool {
        let told = Some(Index(self.removed_by.load(Ordering::Acquire))).filter(|told| *told > Index::ZERO);
        let own = self
            .status
            .soft(GroupId::META)
            .map(|soft| soft.config)
            .unwrap_or_default();
        is_removed(self.me, &own, told)
    }

    /// Whether a leader has said so. A new member's own configuration lacks it too, while it replays the log.
    #[must_use]
    pub(crate) fn is_removal_confirmed(&self) -> bool {
        self.removed_by.load(Ordering::Acquire) > 0 && self.is_removed()
    }

    /// Whether it takes no more requests: its own log or a leader has told it of its removal.
    #[must_use]
    pub(crate) fn has_left(&self) -> bool {
        self.status.has_left() || self.is_removal_confirmed()
    }

    /// The present configuration, if a peer is not in it. A follower names none: it refuses the peer, and leaves the verdict to the leader.
    fn lacks(&self, peer: MemberId) -> Option<Index> {
        let soft = self.status.soft(GroupId::META)?;
        if soft.config.index == Index::ZERO || soft.config.contains(peer) {
            return None;
        }
        if soft.role == Role::Leader {
            return Some(soft.config.index);
        }
        let follows = soft.config.contains(self.me) && soft.leader.is_some_and(|leader| leader != peer);
        follows.then_some(Index::ZERO)
    }

    /// As `lacks`, after a linearizable read.
    async fn look(&self, peer: MemberId) -> Option<Index> {
        self.lacks(peer)?;
        self.replicas.catch_up(GroupId::META, Footprint::All).await.ok()?;
        self.lacks(peer)
    }

    /// As `look`, for a peer that waits for an answer. `None` also if there is no majority in time.
    pub(crate) async fn look_soon(&self, peer: MemberId) -> Option<Index> {
        tokio::time::timeout(HELLO_TIMEOUT, self.look(peer)).await.ok()?
    }

    /// Waits until a peer is certainly no member any more; says which configuration it is not in.
    pub(crate) async fn removed(&self, peer: MemberId) -> Index {
        loop {
            if let Some(config) = self.look(peer).await {
                return config;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_believes_a_leader_that_knows_a_newer_configuration_than_its_own() {
        let me = MemberId(1);
        let config = |index, voters: &[u64]| ConfigState {
            voters: voters.iter().copied().map(MemberId).collect(),
            index: Index(index),
            ..ConfigState::default()
        };
        let table = [
            (config(0, &[]), None, false, "an empty member that waits for its log"),
            (config(0, &[]), Some(9), true, "it was removed before its log came"),
            (config(5, &[1, 2]), None, false, "a member"),
            (config(5, &[1, 2]), Some(9), true, "its log ends before its removal"),
            (config(9, &[1, 2]), Some(5), false, "a leader of before it was added"),
            (config(9, &[2, 3]), None, true, "it has applied its removal"),
            (config(12, &[1, 2]), Some(9), false, "it was added again"),
        ];
        for (own, told, removed, what) in table {
            assert_eq!(is_removed(me, &own, told.map(Index)), removed, "{what}");
        }
    }
}
