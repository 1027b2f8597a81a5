//! Histories of client operations, a linearizability checker for them, and seeded random numbers. The simulator and the
//! tests against real processes share them, so that one checker judges both.
//!
//! Contract: nothing here reads a clock, draws entropy or depends on the engine that it judges.

pub mod history;
pub mod lin;
pub mod rng;

pub use history::{CallId, ClientId, Event, History, Op, Outcome, Recorder, Reply, Seen};

/// Errors of reading and writing histories and cases. A violated invariant is a verdict, not an error.
#[derive(Debug, thiserror::Error)]
pub enum SimError {
    /// A line of a recorded history is not an event.
    #[error("history line {line}: {source}; each line must be one event as `History::write_json_lines` prints it")]
    HistoryLine {
        /// Line number, from 1.
        line: usize,
        /// The parser's error.
        source: serde_json::Error,
    },
    /// A file could not be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: std::path::PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// A file does not hold a simulator case.
    #[error("this is no case: {0}; a case is what `--shrink` writes")]
    Case(serde_json::Error),
    /// The history could not be read or written.
    #[error("history: {0}; check the path and the free space")]
    Io(#[from] std::io::Error),
}
