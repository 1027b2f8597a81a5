//! Opens our pages in a real browser: the admin page of three members, and the playground.
//!
//! The scripts in `e2e/browser` press keys and buttons there, and look at what the pages show.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use crate::command::run_inherited;
use crate::error::Result;
use crate::npm;
use crate::paths;
use crate::script_cluster::with_cluster;

/// Uses the admin page of a cluster of this program while a shard is split and a member is killed, and saves pictures of it into a
/// folder. Clients first run for `minutes`, which fills the heat map; with 0, there are no pictures.
///
/// # Errors
/// The browser's packages cannot be fetched, the members do not start, or the page does not show what it should.
pub fn use_admin_page(program: &Path, pictures: &Path, minutes: u32) -> Result<()> {
    with_cluster(program, |members| {
        let minutes = minutes.to_string();
        run_script("browser/admin-page.mjs", pictures, &[members, &minutes].map(OsStr::new))
    })
}

/// Runs a script of `e2e` that opens pages in the browser, prints what it has done, and saves pictures into a folder. `subjects` say what it
/// opens.
///
/// # Errors
/// The browser's packages cannot be fetched, or the script fails.
pub fn run_script(script: &str, pictures: &Path, subjects: &[&OsStr]) -> Result<()> {
    let mut node = Command::new("node");
    node.arg(paths::checkout().join("e2e").join(script))
        .arg(npm::library("browser")?)
        .arg(pictures)
        .args(subjects);
    run_inherited(&mut node)
}
