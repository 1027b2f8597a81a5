//! What a run and its generators exchange, as lines of JSON: first a [`Spec`], then a [`Tally`] for each [`Command`]. Pure.

use std::collections::BTreeMap;
use std::path::PathBuf;

use althing_harness::error::{Error, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::plan::Options;

#[derive(Serialize, Deserialize)]
pub(super) struct Spec {
    pub(super) options: Options,
    /// By tenant and member.
    pub(super) endpoints: Vec<Vec<String>>,
    /// The certificate, its key and the CA.
    pub(super) tls_files: [PathBuf; 3],
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Command {
    /// Create all objects, and then keep sending small requests and compactions.
    StartRequests,
    /// Wait for the small requests that began since the last tally, and count them.
    TallyRequests {
        skip_flooding_tenant: bool,
    },
    CountLostWrites,
    /// Add connections until each tenant has so many.
    Watch {
        connections: usize,
    },
    AwaitWatches,
    Storm,
    FloodLists,
    FloodValues,
    /// Count the bulk requests and the watches' ends since the last tally.
    TallyCaches,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Tally {
    pub(super) requests: usize,
    pub(super) failed: usize,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    /// Ends that make kube-apiserver list again.
    pub(super) ended_watches: usize,
    /// Interruptions that etcd's client hides from kube-apiserver.
    pub(super) resumed_watches: usize,
    pub(super) lost_writes: usize,
    /// Counts by message.
    pub(super) errors: BTreeMap<String, usize>,
}

impl Tally {
    /// Messages can contain revisions, and would fill the screen.
    const MESSAGES_MAX: usize = 16;

    pub(super) fn note_error(&mut self, what: &str, message: &str) {
        let message = format!("{what}: {message}");
        if self.errors.len() < Self::MESSAGES_MAX || self.errors.contains_key(&message) {
            *self.errors.entry(message).or_default() += 1;
        }
    }

    pub(super) fn count_request(&mut self, what: &str, error: Option<&str>) {
        self.requests += 1;
        if let Some(message) = error {
            self.failed += 1;
            self.note_error(what, message);
        }
    }
}

pub(super) fn encode(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("invariant: a message is plain data")
}

pub(super) fn decode<T: DeserializeOwned>(line: &str) -> Result<T> {
    serde_json::from_str(line).map_err(|source| Error::Json {
        what: "a generator's message".to_owned(),
        source,
    })
}
