//! Runs `althing`, and observes its memory.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use althing_harness::background::bound;
use althing_harness::command::{describe, finish, start_error};
use althing_harness::error::{Error, Result};
use serde_json::Value;

use super::super::report::mib;
use super::super::usage;
use super::report::Work;

/// Time between two readings of its memory.
const POLL: Duration = Duration::from_millis(50);

pub(super) struct Cli<'a> {
    pub(super) program: &'a Path,
    /// URL of the S3 server that `s3://` means.
    pub(super) s3: Option<&'a str>,
}

impl Cli<'_> {
    /// Runs a command, and returns what it has printed.
    pub(super) async fn run(&self, arguments: &[String]) -> Result<(Work, Value)> {
        let mut command = bound();
        command
            .arg(self.program)
            .args(arguments)
            .args(["--output", "json"])
            .envs(self.s3.map(|url| ("AWS_ENDPOINT_URL", url)))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let begun = Instant::now();
        let mut process = command.spawn().map_err(|source| start_error(&command, source))?;
        let mut rss = 0;
        // Some lines, which fit into the pipes.
        while let Ok(None) = process.try_wait() {
            // It may have ended since.
            rss = rss.max(usage::peak(process.id()).unwrap_or_default());
            tokio::time::sleep(POLL).await;
        }
        let seconds = begun.elapsed().as_secs_f64();
        let output = process
            .wait_with_output()
            .map_err(Error::io("wait for", self.program))?;
        let printed = finish(&command, output)?;
        let printed = serde_json::from_str(&printed).map_err(|source| Error::Json {
            what: describe(&command),
            source,
        })?;
        let rss_mib = mib(rss);
        Ok((Work { seconds, rss_mib }, printed))
    }
}
