//! Why a member cannot start from its volume.

use crate::storage::identity::IdentityError;
use crate::storage::recovery::RecoveryError;
use althing_routing::replicas::recover::RecoverError;
use althing_store::StoreError;
use althing_wal::WalError;
use std::io;

/// Why a member cannot start from its volume.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    /// The identity cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log cannot be opened.
    #[error(transparent)]
    Wal(#[from] WalError),
    /// The state store cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Log and state do not fit together.
    #[error(transparent)]
    Recover(#[from] RecoverError),
    /// What was decided after a lost quorum cannot be carried out, or is that another member goes on.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// An earlier process found that the volume lacks what its member had acknowledged.
    #[error(
        "this volume lost entries that its member had acknowledged (was it set back to an earlier copy?), and the member could break its cluster: \
         remove it from the cluster and start it with an empty volume; it gets everything from the leader"
    )]
    LostEntries,
    /// Whether the volume is whole is not known.
    #[error("cannot look for the file `lost-entries` in the volume: {0}")]
    Marker(io::Error),
    /// The volume holds a member's log and does not say whose.
    #[error(
        "the volume {dir} holds shards of {whose} and nothing that says to which member and cluster it belongs ({file} is missing or \
         names no cluster). Nothing was changed. Put the file back from where the volume came from, or write it anew with \
         `althing-node restore-identity --data-dir {dir}`; if other members have the data, this one can also be replaced"
    )]
    IdentityLost {
        /// The volume.
        dir: String,
        /// The file.
        file: &'static str,
        /// What is known.
        whose: String,
    },
    /// Its data is from before there was a shard map, and cannot be migrated as it is.
    #[error(
        "this volume has shards and no meta group: a build from before the shard map wrote it. It can be migrated only if it has \
         one shard and no undecided membership change. Start that build again, write two keys, stop it, and upgrade; if the other \
         members are upgraded already, replace this one"
    )]
    NoMap,
}

impl VolumeError {
    /// Whether no restart will help: the volume is damaged or incomplete, and the member is to be replaced if it cannot be mended.
    #[must_use]
    pub fn is_final(&self) -> bool {
        match self {
            Self::IdentityLost { .. } | Self::Recover(_) | Self::LostEntries => true,
            Self::Identity(error) => matches!(error, IdentityError::Unreadable { .. }),
            Self::Recovery(error) => matches!(error, RecoveryError::GaveWay { .. }),
            Self::Wal(error) => matches!(error, WalError::Corrupt { .. }),
            Self::Store(_) | Self::Marker(_) | Self::NoMap => false,
        }
    }

    /// Whether another release wrote the volume, in a format that this one does not read.
    #[must_use]
    pub fn is_of_other_release(&self) -> bool {
        match self {
            Self::NoMap => true,
            Self::Identity(error) => matches!(error, IdentityError::Version { .. }),
            Self::Wal(error) => matches!(error, WalError::Version { .. }),
            Self::Store(error) => matches!(error, StoreError::Version { .. }),
            Self::Recover(_) | Self::Recovery(_) | Self::LostEntries | Self::Marker(_) | Self::IdentityLost { .. } => {
                false
            }
        }
    }
}
