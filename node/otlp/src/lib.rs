//! Sends metrics and traces over OTLP, as OpenTelemetry's environment variables say.
//!
//! Contract: the metrics are those of a page of `/metrics`, so nothing is defined or recorded twice. No setting and no collector
//! stops a process: a mistake is a warning, and a failed export logs its cause once a minute.
//!
//! What it is not: it measures nothing, and opens no span.

#![allow(
    clippy::disallowed_methods,
    reason = "a shell: it stamps what it sends with the time"
)]

mod client;
mod connection;
mod failure;
mod failure_log;
mod metrics;
mod resource;
mod settings;
#[cfg(test)]
mod tests;
mod traces;

pub use metrics::MetricExporter;
pub use traces::TraceExporter;

use client::CollectorClient;
use settings::{OtelVariables, Signal};

/// The exporters of a process. Each is `None` without a collector, or with unusable settings.
pub struct Exporters {
    /// Of traces.
    pub traces: Option<TraceExporter>,
    /// Of metrics.
    pub metrics: Option<MetricExporter>,
    /// What is wrong with the settings, to be logged once there is a log.
    pub warnings: Vec<String>,
}

impl Exporters {
    /// Needs a tokio runtime. The variables override `attributes` of the resource and `sample_ratio`; `endpoint` overrides theirs.
    #[must_use]
    pub fn new(
        service: &'static str,
        attributes: &[(&'static str, &str)],
        endpoint: Option<&str>,
        sample_ratio: f64,
    ) -> Self {
        let variables = OtelVariables::new(&|name| std::env::var(name).ok());
        Self::with_variables(variables, service, attributes, endpoint, sample_ratio)
    }

    fn with_variables(
        mut variables: OtelVariables<'_>,
        service: &'static str,
        attributes: &[(&str, &str)],
        endpoint: Option<&str>,
        sample_ratio: f64,
    ) -> Self {
        let resource = resource::resource(service, attributes, &mut variables);
        let [traces, metrics] = [Signal::Traces, Signal::Metrics].map(|signal| {
            CollectorClient::new(variables.collector(signal, endpoint)?, &resource)
                .map_err(|why| variables.warn(format!("{} are not exported: {why}", signal.name())))
                .ok()
        });
        let traces = traces.and_then(|client| {
            TraceExporter::new(service, client, variables.sampler(sample_ratio), variables.spans())
                .map_err(|why| variables.warn(format!("traces are not exported: {why}")))
                .ok()
        });
        let metrics = metrics.map(|client| MetricExporter::new(service, client, variables.metrics()));
        Self {
            traces,
            metrics,
            warnings: variables.warnings,
        }
    }
}
