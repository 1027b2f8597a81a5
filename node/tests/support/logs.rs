//! The logs of members.

use super::eventually;
use std::path::Path;

pub(crate) use althing_launcher::log::print_after_failure;

/// Waits for words in a log.
pub(crate) async fn has(log: &Path, words: &str) {
    eventually(&format!("{} has {words:?}", log.display()), || async {
        let log = std::fs::read_to_string(log).unwrap_or_default();
        if log.contains(words) { Ok(()) } else { Err(log) }
    })
    .await;
}
