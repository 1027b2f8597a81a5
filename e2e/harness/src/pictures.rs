//! Pictures of the dashboards for the docs. Grafana's own panel library draws them in headless Chromium, from a recording
//! of a real cluster.
//!
//! A recording is the database of a Prometheus, so it also answers the queries of panels that were changed later.
//!
//! The library and what it needs are some hundreds of packages. Only `cargo xtask pictures` fetches them.

use std::ffi::OsStr;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use crate::background::{Background, bound};
use crate::browser::run_script;
use crate::command::wait_until;
use crate::error::Result;
use crate::http::call;
use crate::npm;
use crate::ports::free_addresses;
use crate::prebuilt::PROMETHEUS;

/// The variable that names the folder for a recording. The test that makes it does nothing without.
pub const RECORDING: &str = "ALTHING_RECORDING";
/// Prometheus' database, in the folder of a recording.
pub const DATABASE: &str = "database";
/// The file beside it: `from` and `to` in seconds since 1970, and the values of the dashboards' `variables`.
pub const VIEW: &str = "view.json";

/// Time limit until Prometheus has read a recording, which takes about a second.
const READY_LIMIT: Duration = Duration::from_secs(60);

/// Draws all dashboards of the chart with the data of a recording into a folder, each as `NAME.png`.
///
/// # Errors
/// The packages cannot be fetched, Prometheus does not read the recording, or a panel has no data or cannot be drawn.
pub fn draw(recording: &Path, folder: &Path) -> Result<()> {
    let library = npm::library("pictures")?;
    let [address, ..] = free_addresses(Ipv4Addr::LOCALHOST)?;
    let mut command = bound();
    command
        .arg(PROMETHEUS.path("prometheus")?)
        .arg("--config.file=/dev/null")
        .arg(format!("--storage.tsdb.path={}", recording.join(DATABASE).display()))
        .arg(format!("--web.listen-address={address}"));
    let prometheus = Background::start(&mut command, &recording.join("prometheus.log"))?;
    wait_until("Prometheus has read the recording", READY_LIMIT, || {
        call("GET", address, "/-/ready", "").map_err(|why| format!("{why}\n{}", prometheus.log()))
    })?;
    let (view, url) = (recording.join(VIEW), format!("http://{address}"));
    let subjects = [library.as_os_str(), view.as_os_str(), OsStr::new(&url)];
    run_script("pictures/draw.mjs", folder, &subjects)
}
