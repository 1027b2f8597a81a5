//! Ends a process that cannot be a member of its cluster.

use super::Node;
use althing_admin::volume::{EXIT_OTHER_RELEASE, EXIT_REMOVED};
use althing_raft::ids::MemberId;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Peers refuse the process meanwhile, so nothing depends on it.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a removed member still shows its status to its operator. In a scale-down the operator stops it in this time. From a retained
/// volume it learns whose that is.
const OPERATOR_GRACE: Duration = Duration::from_secs(20);

/// Why a running process must end.
#[derive(Debug, thiserror::Error)]
pub enum MemberDismissal {
    /// Its member was removed.
    #[error(
        "member {member} was removed from its cluster. To join again, delete everything in {data_dir}, and add it as a new member"
    )]
    Removed {
        /// The removed id.
        member: MemberId,
        /// The volume that has this id.
        data_dir: PathBuf,
    },
    /// Another process has its id.
    #[error(
        "member {member} already runs at {original}, so this process at {address} is refused. If its volume is a copy, delete it: a new \
         member starts with an empty one"
    )]
    Duplicate {
        /// The id of both.
        member: MemberId,
        /// Peer address of the process that goes on.
        original: String,
        /// Peer address of this one.
        address: String,
    },
    /// A peer runs a release that does not understand this one.
    #[error(
        "member {peer} runs a release before 0.1.1, which cannot work beside this one. Upgrade all members to 0.1.1 first, this \
         one too; or stop all of them, and start them with this release"
    )]
    OutdatedPeer {
        /// Its name.
        peer: String,
    },
}

impl MemberDismissal {
    /// Never the code of an unusable volume, which an operator would delete.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Removed { .. } => EXIT_REMOVED,
            Self::Duplicate { .. } => 1,
            Self::OutdatedPeer { .. } => EXIT_OTHER_RELEASE,
        }
    }
}

impl Node {
    /// Ends when the process on this volume must shut down.
    pub async fn dismissed(&self, data_dir: &Path) -> MemberDismissal {
        tokio::select! {
            dismissal = self.refused(data_dir) => dismissal,
            peer = self.outdated_peer() => MemberDismissal::OutdatedPeer { peer },
        }
    }

    async fn refused(&self, data_dir: &Path) -> MemberDismissal {
        let member = self.member.node.me;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if self.member.membership.is_removal_confirmed() {
                if !self.member.self_managed {
                    tokio::time::sleep(OPERATOR_GRACE).await;
                }
                // It may have been added again.
                if self.member.membership.is_removal_confirmed() {
                    let data_dir = data_dir.to_owned();
                    return MemberDismissal::Removed { member, data_dir };
                }
            }
            // A process that has served goes on, even if its copy reached a new peer first.
            if let Some(original) = self
                .transport
                .original()
                .filter(|_| !self.member.health.has_been_ready())
            {
                return MemberDismissal::Duplicate {
                    member,
                    original: original.clone(),
                    address: self.member.node.advertised.peer_address.clone(),
                };
            }
        }
    }
}
