//! Runs a real OpenTelemetry Collector with the chart's configuration.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use crate::background::{Background, bound};
use crate::binaries::Binaries;
use crate::chart;
use crate::error::Result;
use crate::http::call;
use crate::prometheus::Prometheus;

/// Time limit of the start, which takes about a second.
const READY_LIMIT: Duration = Duration::from_secs(60);
const HTTP_PORT: u16 = 4318;

/// A running Collector, which is killed on drop.
#[derive(Debug)]
pub struct Collector {
    http: SocketAddr,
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
            .env("POD_IP", host.to_string())
            .env("PROMETHEUS_URL", prometheus.url());
        let http = SocketAddr::new(host, HTTP_PORT);
        let mut process = Background::start(&mut command, &folder.join("collector.log"))?;
        process.wait_until(READY_LIMIT, || call("POST", http, "/v1/metrics", "{}"))?;
        Ok(Self {
            http,
            _process: process,
        })
    }

    /// Where it takes OTLP over HTTP.
    pub fn http_address(&self) -> SocketAddr {
        self.http
    }
}
