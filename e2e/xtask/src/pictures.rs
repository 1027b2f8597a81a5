//! `cargo xtask pictures`: draws the dashboards for the docs, with the data of a real cluster.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use althing_harness::command::run_inherited;
use althing_harness::{Error, Result, host, paths, pictures};
use clap::Args;

/// The end-to-end test that records a cluster.
const TEST: &str = "n_pictures::";

/// The folder of the pictures, in the checkout.
const FOLDER: &str = "docs/dashboards";

#[derive(Args)]
pub(crate) struct Options {
    /// Draw this recording again, instead of recording another cluster for ten minutes
    #[arg(long, value_name = "FOLDER")]
    recording: Option<PathBuf>,
}

/// Records a cluster if there is no recording yet, and draws it.
///
/// # Errors
/// There is no real Kubernetes here, or the panel library cannot be fetched.
pub(crate) fn run(options: &Options) -> Result<()> {
    host::require_browser()?;
    host::require_pngquant()?;
    let recording = match &options.recording {
        Some(folder) => folder.clone(),
        None => record()?,
    };
    pictures::draw(&recording, &paths::checkout().join(FOLDER))?;
    println!(
        "`cargo xtask pictures --recording {}` draws them again",
        recording.display()
    );
    Ok(())
}

fn record() -> Result<PathBuf> {
    let folder = paths::cache()?.join("dashboards");
    if folder.exists() {
        fs::remove_dir_all(&folder).map_err(Error::io("remove", &folder))?;
    }
    fs::create_dir_all(&folder).map_err(Error::io("create", &folder))?;
    // Not the program's path, because building the tests may replace the file.
    let mut again = Command::new("/proc/self/exe");
    run_inherited(again.args(["e2e", "--release", TEST]).env(pictures::RECORDING, &folder))?;
    Ok(folder)
}
