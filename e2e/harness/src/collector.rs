//! Runs a real OpenTelemetry Collector with the chart's configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::background::{Background, bound};
use crate::binaries::Binaries;
use crate::chart;
use crate::error::{Error, Result};
use crate::http::call;
use crate::prometheus::Prometheus;

/// Time limit of the start, which takes about a second.
const READY_LIMIT: Duration = Duration::from_secs(60);
const HTTP_PORT: u16 = 4318;

/// A running Collector, which is killed on drop.
#[derive(Debug)]
pub struct Collector {
    http: SocketAddr,
    log: PathBuf,
    _process: Background,
}

impl Collector {
    /// Listens at OTLP's standard ports of `host`, and passes metrics to a Prometheus that is [`Prometheus::receiving`].
    ///
    /// # Errors
    /// The Collector is not set up, or refuses the configuration.
    pub fn start(folder: &Path, host: IpAddr, prometheus: &Prometheus) -> Result<Self> {
        let mut command = bound();
        command
            .arg(Binaries::installed("collector")?.path("collector"))
            .arg("--config")
            .arg(chart::folder().join("collector.yaml"))
            // Its own metrics would take the same port in every test.
            .arg("--set=service.telemetry.metrics.level=none")
            .args([
                "--set=exporters.debug.verbosity=normal",
                "--set=exporters.debug.use_internal_logger=false",
            ])
            .env("POD_IP", host.to_string())
            .env("PROMETHEUS_URL", prometheus.url());
        let http = SocketAddr::new(host, HTTP_PORT);
        let log = folder.join("collector.log");
        let mut process = Background::start(&mut command, &log)?;
        process.wait_until(READY_LIMIT, || call("POST", http, "/v1/metrics", "{}"))?;
        Ok(Self {
            http,
            log,
            _process: process,
        })
    }

    /// The spans that it has logged, by the ids of their traces: each as its resource's attributes, and its name.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn traces(&self) -> Result<BTreeMap<String, BTreeSet<(String, String)>>> {
        let log = std::fs::read(&self.log).map_err(Error::io("read", &self.log))?;
        let (log, mut resource) = (String::from_utf8_lossy(&log), "");
        let mut traces = BTreeMap::<String, BTreeSet<_>>::new();
        let is_id = |word: &&str| word.len() == 32 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        for line in log.lines() {
            if let Some(numbered) = line.strip_prefix("ResourceTraces #") {
                resource = numbered.trim_start_matches(char::is_numeric);
            } else if let Some(id) = line.split(' ').find(is_id) {
                let name = line.split(id).next().unwrap_or_default().trim();
                traces
                    .entry(id.to_owned())
                    .or_default()
                    .insert((resource.to_owned(), name.to_owned()));
            }
        }
        Ok(traces)
    }

    /// Where it takes OTLP over HTTP.
    pub fn http_address(&self) -> SocketAddr {
        self.http
    }
}
