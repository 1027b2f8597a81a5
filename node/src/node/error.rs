//! Why a node cannot start.

use crate::config::listen_address::ListenAddress;
use crate::storage::error::VolumeError;
use althing_admin::volume::{EXIT_OTHER_RELEASE, EXIT_VOLUME_UNUSABLE};
use althing_routing::replicas::lifecycle::LifecycleError;
use std::io;

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// Its volume cannot be used.
    #[error(transparent)]
    Volume(#[from] VolumeError),
    /// A replica cannot be started.
    #[error(transparent)]
    Replica(#[from] LifecycleError),
    /// A port is taken, or not allowed.
    #[error("cannot listen on {addr} ({what}): {source}")]
    Listen {
        /// The address.
        addr: ListenAddress,
        /// What for.
        what: &'static str,
        /// Why not.
        source: io::Error,
    },
    /// A file of TLS is missing, or does not fit the others.
    #[error("TLS: {0}")]
    Tls(String),
    /// A key for tokens is missing, or cannot be used.
    #[error("auth_token: {0}")]
    Tokens(String),
    /// The password of the user root cannot be used.
    #[error("root_password_file: {0}")]
    RootPassword(String),
    /// The volume is whole, but not for this kind of start.
    #[error("{0}")]
    Refused(String),
    /// No thread could be had.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

impl NodeError {
    /// The exit code by which a supervisor knows what to do with the volume; `None` if the volume is not the problem, or a
    /// restart may help.
    #[must_use]
    pub fn exit_code(&self) -> Option<u8> {
        match self {
            Self::Volume(error) if error.is_final() => Some(EXIT_VOLUME_UNUSABLE),
            Self::Volume(error) => error.is_of_other_release().then_some(EXIT_OTHER_RELEASE),
            Self::Replica(_)
            | Self::Listen { .. }
            | Self::Tls(_)
            | Self::Tokens(_)
            | Self::RootPassword(_)
            | Self::Refused(_)
            | Self::Thread(_) => None,
        }
    }
}
