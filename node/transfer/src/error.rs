//! Why a transfer has failed, for a person and for the operator.

use std::io;
use std::path::PathBuf;

use althing_admin::transfer::TransferReport;
use althing_backup::BackupError;
use althing_proto::connect::Unreachable;

use crate::frontend::Interruption;

/// Bytes of the cause in a report. Kubernetes keeps 4,096 bytes of a pod's last words, and keyspace ids need room too.
const REPORTED_BYTES_MAX: usize = 1_500;

/// The cause, and what has become of source and target.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct TransferError {
    message: String,
    pub(crate) kind: FailureKind,
    /// What has succeeded.
    done: Box<TransferReport>,
}

#[derive(Debug)]
pub(crate) enum FailureKind {
    /// The same request would be refused again.
    Refusal,
    /// It was interrupted, or has lost its source. A load that can be resumed stays.
    Resumable,
    Unreachable(Unreachable),
    /// The storage does not respond, or refuses.
    Storage,
    /// An object of the backup is damaged.
    Damage,
    Other,
}

impl TransferError {
    fn of(kind: FailureKind, message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            kind,
            done: Box::default(),
        }
    }

    pub(crate) fn new(why: impl Into<String>) -> Self {
        Self::of(FailureKind::Other, why)
    }

    /// One that the same request would get again.
    pub fn refusal(why: impl Into<String>) -> Self {
        Self::of(FailureKind::Refusal, why)
    }

    pub(crate) fn partial(why: String, done: TransferReport) -> Self {
        Self {
            done: Box::new(done),
            ..Self::new(why)
        }
    }

    pub(crate) fn file(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |error| Self::new(format!("cannot {action} {}: {error}", path.display()))
    }

    pub(crate) fn add_line(&mut self, line: &str) {
        self.message += &format!("\n  {line}");
    }

    /// What has succeeded before it.
    #[must_use]
    pub fn done(&self) -> &TransferReport {
        &self.done
    }

    /// [`Self::done`], with the cause.
    #[must_use]
    pub fn report(&self) -> TransferReport {
        let start = self.message.char_indices();
        let start = start.take_while(|(at, _)| *at < REPORTED_BYTES_MAX);
        TransferReport {
            failure: Some(start.map(|(_, letter)| letter).collect()),
            is_final: Some(matches!(self.kind, FailureKind::Refusal)),
            ..self.done().clone()
        }
    }
}

impl From<BackupError> for TransferError {
    fn from(error: BackupError) -> Self {
        let kind = if matches!(error, BackupError::NoBackup { .. } | BackupError::Unfit { .. }) {
            FailureKind::Refusal
        } else if matches!(error, BackupError::Read { .. }) {
            FailureKind::Resumable
        } else if matches!(error, BackupError::Storage { .. }) {
            FailureKind::Storage
        } else if matches!(error, BackupError::Damaged { .. }) {
            FailureKind::Damage
        } else {
            FailureKind::Other
        };
        Self::of(kind, error.to_string())
    }
}

impl From<Unreachable> for TransferError {
    fn from(error: Unreachable) -> Self {
        let message = error.to_string();
        Self::of(FailureKind::Unreachable(error), message)
    }
}

impl From<Interruption> for TransferError {
    fn from(interruption: Interruption) -> Self {
        match interruption {
            Interruption::Interrupt => Self::of(FailureKind::Resumable, "the command was interrupted"),
            Interruption::Hangup => Self::of(FailureKind::Resumable, "the command has lost its terminal"),
            Interruption::Terminate => Self::new("the command was terminated"),
        }
    }
}
