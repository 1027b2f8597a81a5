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

mod connection;
mod failure_log;
mod metrics;
mod settings;
mod traces;

pub use metrics::MetricExporter;
pub use traces::TraceExporter;

use opentelemetry::KeyValue;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::{EnvResourceDetector, ResourceDetector};
use settings::OtelVariables;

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
        let mut variables = OtelVariables {
            lookup: &|name| std::env::var(name).ok(),
            warnings: Vec::new(),
        };
        let own = [
            ("service.name", service),
            ("service.version", env!("CARGO_PKG_VERSION")),
        ];
        let own = own
            .iter()
            .chain(attributes)
            .map(|(key, value)| KeyValue::new(*key, (*value).to_owned()));
        // Prometheus tells processes of one name apart by it.
        let namespace = EnvResourceDetector::new().detect().get(&"k8s.namespace.name".into());
        let resource = Resource::builder()
            .with_attributes(namespace.map(|name| KeyValue::new("service.namespace", name)))
            .with_attributes(own)
            .with_detector(Box::new(EnvResourceDetector::new()))
            .with_attributes(
                variables
                    .get("OTEL_SERVICE_NAME")
                    .map(|name| KeyValue::new("service.name", name)),
            )
            .build();
        let traces = variables.collector("TRACES", endpoint).and_then(|collector| {
            TraceExporter::new(service, &resource, &collector, variables.sampler(sample_ratio))
                .map_err(|why| variables.warnings.push(format!("traces are not exported: {why}")))
                .ok()
        });
        let metrics = variables.collector("METRICS", endpoint).and_then(|collector| {
            MetricExporter::new(service, &resource, &collector, variables.metrics())
                .map_err(|why| variables.warnings.push(format!("metrics are not exported: {why}")))
                .ok()
        });
        Self {
            traces,
            metrics,
            warnings: variables.warnings,
        }
    }
}
