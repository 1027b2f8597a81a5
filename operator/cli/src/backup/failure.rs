//! Why a command has failed, for a person and for the operator.

use althing_backup::BackupError;
use serde_json::{Map, Value};

use super::write_report;
use crate::error::Error;

/// Bytes of the cause in a report. Kubernetes keeps 4,096 bytes of a pod's last words, and keyspace ids need room too.
const REPORTED_BYTES_MAX: usize = 1_500;

#[derive(Debug)]
pub(super) struct Failure {
    pub(super) error: Box<Error>,
    /// Whether the same command would be refused again.
    pub(super) is_final: bool,
    /// What has succeeded.
    fields: Map<String, Value>,
}

impl Failure {
    pub(super) fn new(why: impl Into<String>) -> Self {
        Error::Data(why.into()).into()
    }

    pub(super) fn refusal(why: impl Into<String>) -> Self {
        Self {
            is_final: true,
            ..Self::new(why)
        }
    }

    pub(super) fn partial(why: String, fields: &Value) -> Self {
        Self {
            fields: fields.as_object().cloned().unwrap_or_default(),
            ..Self::new(why)
        }
    }

    pub(super) fn add_line(&mut self, line: &str) {
        *self.error = Error::Data(format!("{}\n  {line}", self.error));
    }

    /// Writes the report, and returns the error to print.
    pub(super) fn report(self) -> Error {
        // The work is done and reported.
        if matches!(*self.error, Error::Print(_)) {
            return *self.error;
        }
        let (why, mut fields) = (self.error.to_string(), Value::Object(self.fields));
        let start = why.char_indices().take_while(|(at, _)| *at < REPORTED_BYTES_MAX);
        fields["failure"] = String::from_iter(start.map(|(_, letter)| letter)).into();
        fields["final"] = self.is_final.into();
        if let Err(error) = write_report(&fields) {
            eprintln!("warning: {error}");
        }
        *self.error
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self {
            is_final: matches!(
                error,
                Error::Backup(BackupError::NoBackup { .. } | BackupError::Unfit { .. })
            ),
            error: Box::new(error),
            fields: Map::new(),
        }
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        Error::from(error).into()
    }
}
