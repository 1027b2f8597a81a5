//! Why a call of the admin API has failed.

use crate::{Problem, ProblemReason};

/// Why a call has failed. Each has the URL that was called.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The member has sent no response, or one that does not match the contract.
    #[error("{url} does not answer: {why}")]
    Silent {
        /// The URL.
        url: String,
        /// The error with its causes.
        why: String,
    },
    /// The member has refused the request.
    #[error("{url} refuses ({:?}): {}", problem.reason, problem.message)]
    Refused {
        /// The URL.
        url: String,
        /// The reason, as the member gives it.
        problem: Problem,
    },
    /// An HTTP error without a reason.
    #[error("{url} answers {status}; is it the admin port, of a member of 0.1.1 or later?")]
    Status {
        /// The URL.
        url: String,
        /// The HTTP status.
        status: reqwest::StatusCode,
    },
}

impl AdminError {
    /// The member's reason, if it gives one.
    #[must_use]
    pub fn reason(&self) -> Option<ProblemReason> {
        match self {
            Self::Refused { problem, .. } => Some(problem.reason),
            Self::Silent { .. } | Self::Status { .. } => None,
        }
    }

    /// The cause without the URL, for a caller that names the member itself.
    #[must_use]
    pub fn cause(self) -> String {
        match self {
            Self::Silent { why, .. } => why,
            Self::Refused { problem, .. } => problem.message,
            Self::Status { status, .. } => format!("it answers {status}"),
        }
    }
}
