//! The errors that a person sees: what failed, where, and what to do next.

use althing_backup::BackupError;
use chrono::{DateTime, Utc};
use datafusion::error::DataFusionError;
use datafusion::sql::sqlparser::parser::ParserError;
use std::error::Error as _;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tonic::{Code, Status};

/// An error with the next step.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// No member answers, or the connection broke. It has the error of each address.
    #[error(
        "no answer from {}\n  ask again; --endpoint names members, and `althing connect NAME` prints how to reach a cluster",
        .0.join("; ")
    )]
    Unreachable(Vec<String>),
    /// The user may not read some of the keys.
    #[error(
        "permission denied: the user may not read all of these keys\n  name a part that it may read: WHERE key LIKE 'PREFIX%'"
    )]
    Denied,
    /// The members do not know the user, or have another password.
    #[error("authentication failed: the name or the password is wrong")]
    Password,
    /// The port refuses a client.
    #[error("{0}")]
    Login(&'static str),
    /// The port has no place for a client.
    #[error("{0} clients are connected already\n  close one of them")]
    TooManyClients(usize),
    /// A client without a user of its own asks for Secrets.
    #[error(
        "the values of Secrets stay hidden from clients without a password\n  log in as a user of the keyspace, or start althing-sql with --show-secrets"
    )]
    Secrets,
    /// The flags cannot work together.
    #[error("{0}")]
    Flags(&'static str),
    /// A backup cannot be read, or none has the revision.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The backups lack changes.
    #[error(
        "the backups do not have all changes after revision {after} up to {last}\n  `althing backup --list` shows what they have; diff() also compares two full backups"
    )]
    NotSaved { after: i64, last: i64 },
    /// The store has users, and was not told which of them asks.
    #[error("the store has users\n  say which of them asks: --user NAME:PASSWORD")]
    NoUser,
    /// The store refused a request.
    #[error("the store refuses: {message}{hint}")]
    Refused {
        /// Its message.
        message: String,
        /// The next step.
        hint: &'static str,
    },
    /// The store has less history than was asked for.
    #[error(
        "the history before revision {oldest} is deleted\n  ask for what came later, or ask a backup (--backup); `retention` of a ShardLayout keeps more from now on"
    )]
    Compacted {
        /// The first revision that is left.
        oldest: i64,
    },
    /// The question names a time, and the command line names no member that knows its revision.
    #[error(
        "only the admin ports of members know which revision there was at a time\n  name one (--admin http://HOST:2381), or a revision: `SELECT revision, time FROM history` lists them"
    )]
    NoAdmin,
    /// No member says which revision there was at a time.
    #[error(
        "no member says which revision there was at a time\n  {0}\n  name a revision: `SELECT revision, time FROM history` lists them"
    )]
    NoMarks(String),
    /// The question names a time before the retained history; `None`: that is about to begin.
    #[error(
        "the retained history begins {}\n  ask for a later time, or ask a backup (--backup)",
        begin.map_or_else(|| "now".to_owned(), |begin| format!("at {begin}"))
    )]
    BeforeHistory {
        /// Its beginning.
        begin: Option<DateTime<Utc>>,
    },
    /// There are no objects of this resource.
    #[error("there is no resource {0:?} with objects\n  `SHOW TABLES` lists them")]
    NoResource(String),
    /// The function was called with something else than a moment.
    #[error("{function} wants {wants}")]
    Arguments {
        /// Its name.
        function: &'static str,
        /// What it takes, with an example.
        wants: &'static str,
    },
    /// The statement would change something.
    #[error("the keys can only be read\n  `althing kv` writes them")]
    ReadOnly,
    /// A statement took too long.
    #[error(
        "no answer within {0:?}\n  ask for fewer keys (WHERE key LIKE 'PREFIX%'), or give it more time: --time-limit"
    )]
    TooLong(Duration),
    /// A statement needs more memory than is left.
    #[error(
        "the statement needs too much memory\n  sort, group or join fewer rows and columns, or give it more: --memory"
    )]
    TooLarge,
    /// The text of a statement is beyond the limits.
    #[error("the statement is too long\n  divide it into several")]
    LongText,
    /// An answer is too long for people.
    #[error("the answer has more than {0} rows\n  add LIMIT, or use --output csv or --output json")]
    LongTable(usize),
    /// A client prepares several statements as one.
    #[error("a prepared statement cannot have several statements")]
    SeveralStatements,
    /// The text is no SQL.
    #[error(transparent)]
    Syntax(#[from] ParserError),
    /// The statement has an error, or failed. It has the class of the error in Postgres.
    #[error("{message}")]
    Sql { state: &'static str, message: String },
    /// A file for TLS has something else.
    #[error("cannot use {} for TLS: {why}\n  it needs certificates or a private key in PEM", path.display())]
    Certificate { path: PathBuf, why: String },
    /// A file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// The port for Postgres' protocol is not to be had.
    #[error("cannot listen on {address}: {source}\n  name another port: --listen HOST:PORT")]
    Listen { address: SocketAddr, source: io::Error },
    /// Standard output cannot be written.
    #[error("cannot print: {0}")]
    Print(#[from] io::Error),
}

impl Error {
    /// A call of a member has failed.
    pub(crate) fn of_member(address: &str, status: &Status) -> Error {
        let message = status.message();
        // Only the errors of connections have a source.
        if status.source().is_some() || status.code() == Code::Unavailable {
            let why = status.source().map_or_else(|| message.to_owned(), cause);
            Error::Unreachable(vec![format!("{address}: {why}")])
        } else if message.contains("user name is empty") {
            Error::NoUser
        } else if message.contains("permission denied") {
            Error::Denied
        } else if message.contains("authentication failed") {
            Error::Password
        } else {
            let hint = "\n  `SELECT min(revision) FROM history` says how far the history reaches back";
            Error::Refused {
                message: message.to_owned(),
                hint: if message.contains("compacted") { hint } else { "" },
            }
        }
    }

    /// The code by which clients of Postgres tell errors apart.
    pub(crate) fn sql_state(&self) -> &'static str {
        match self {
            Error::Sql { state, .. } => state,
            Error::Syntax(_) | Error::SeveralStatements => "42601",
            Error::NoResource(_) => "42P01",
            Error::Denied | Error::Secrets => "42501",
            Error::Password => "28P01",
            Error::NoUser | Error::Login(_) => "28000",
            Error::ReadOnly => "25006",
            Error::Arguments { .. } | Error::Flags(_) => "22023",
            Error::TooLarge => "53200",
            Error::TooManyClients(_) => "53300",
            Error::LongText | Error::LongTable(_) => "54000",
            Error::TooLong(_) => "57014",
            Error::Compacted { .. } | Error::BeforeHistory { .. } | Error::NotSaved { .. } => "72000",
            Error::Unreachable(_)
            | Error::Refused { .. }
            | Error::Backup(_)
            | Error::NoAdmin
            | Error::NoMarks(_)
            | Error::File { .. }
            | Error::Certificate { .. }
            | Error::Listen { .. }
            | Error::Print(_) => "58000",
        }
    }
}

impl From<DataFusionError> for Error {
    fn from(error: DataFusionError) -> Self {
        let root = error.find_root();
        let (state, message) = if let DataFusionError::External(inner) = root
            && let Some(own) = inner.downcast_ref::<Error>()
        {
            (own.sql_state(), own.to_string())
        } else if let DataFusionError::SQL(syntax, _) = root {
            return Error::Syntax((**syntax).clone());
        } else if matches!(root, DataFusionError::ResourcesExhausted(_)) {
            return Error::TooLarge;
        } else {
            ("42000", root.message().into_owned())
        };
        Error::Sql { state, message }
    }
}

/// Our own errors reach us again inside those of DataFusion.
impl From<Error> for DataFusionError {
    fn from(error: Error) -> Self {
        DataFusionError::External(Box::new(error))
    }
}

/// The innermost cause: the outer ones only say that there is one.
pub(crate) fn cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}

pub(crate) fn read_file(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|source| Error::File {
        path: path.to_owned(),
        source,
    })
}
