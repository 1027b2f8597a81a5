//! Errors of the test bed, its tools and its host.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// What failed, where, and what to do about it.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file or folder could not be used.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The verb: "read", "create" ...
        action: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// A program is not installed or cannot be started.
    #[error("cannot start `{program}`: {source}; {hint}")]
    Start {
        /// The program's name.
        program: String,
        /// The operating system's error.
        source: io::Error,
        /// How to install the program.
        hint: &'static str,
    },
    /// A program ended with a failure.
    #[error("`{command}` failed with {status}:\n{output}")]
    Command {
        /// The program and its arguments.
        command: String,
        /// Exit code or signal.
        status: String,
        /// The end of its output.
        output: String,
    },
    /// A condition did not become true in time.
    #[error("{what}: not so after {} s; last seen: {last}", limit.as_secs())]
    Timeout {
        /// The condition.
        what: String,
        /// The time limit.
        limit: Duration,
        /// The state at the last check.
        last: String,
    },
    /// A process of the bed ended although it should keep running.
    #[error("{name} ended; the last lines of {}:\n{tail}", log.display())]
    Died {
        /// Name of the process.
        name: String,
        /// Its log.
        log: PathBuf,
        /// The end of its log.
        tail: String,
    },
    /// The host cannot do this, or a setting is wrong.
    #[error("{what}; {remedy}")]
    Refused {
        /// The obstacle.
        what: String,
        /// What to do instead.
        remedy: String,
    },
    /// A JSON document does not have the expected form.
    #[error("{what} is not what was expected: {source}")]
    Json {
        /// The document.
        what: String,
        /// The parser's error.
        source: serde_json::Error,
    },
    /// A certificate could not be made.
    #[error("cannot make the certificate of {subject}: {source}")]
    Certificate {
        /// The subject of the certificate.
        subject: String,
        /// The library's error.
        source: rcgen::Error,
    },
}

/// Result type of this crate.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Makes an [`Error::Io`]; for `map_err` on file operations.
    pub fn io(action: &'static str, path: impl AsRef<Path>) -> impl FnOnce(io::Error) -> Self {
        let path = path.as_ref().to_owned();
        move |source| Self::Io { action, path, source }
    }

    /// Makes an [`Error::Refused`].
    pub fn refused(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Refused {
            what: what.into(),
            remedy: remedy.into(),
        }
    }
}
