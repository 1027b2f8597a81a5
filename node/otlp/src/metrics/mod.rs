//! Exports pages of `/metrics`. The SDK cannot: it takes no histogram that is aggregated already.

mod client;
mod convert;
mod page;

use crate::failure_log::FailureLog;
use crate::settings::{CollectorSettings, MetricSettings};
use client::MetricClient;
use convert::PageConverter;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::metrics::v1::{Metric, ResourceMetrics, ScopeMetrics};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use std::time::{Duration, SystemTime};
use tokio::time::{Interval, MissedTickBehavior};

/// Sends a process's metrics. Its owner calls [`Self::export`] after each [`Self::tick`].
pub struct MetricExporter {
    client: MetricClient,
    converter: PageConverter,
    service: &'static str,
    resource: Resource,
    ticks: Interval,
    failures: FailureLog,
}

fn unix_nanos() -> u64 {
    let since: Duration = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

impl MetricExporter {
    pub(crate) fn new(
        service: &'static str,
        resource: &opentelemetry_sdk::Resource,
        collector: &CollectorSettings,
        settings: MetricSettings,
    ) -> Result<Self, String> {
        let mut ticks = tokio::time::interval(settings.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Ok(Self {
            converter: PageConverter::new(unix_nanos(), settings.sends_deltas),
            client: MetricClient::new(collector, settings)?,
            service,
            resource: Resource {
                attributes: ResourceAttributesWithSchema::from(resource).attributes.0,
                ..Resource::default()
            },
            ticks,
            failures: FailureLog::new(&collector.url),
        })
    }

    /// Waits until an export is due. The first is so at once.
    pub async fn tick(&mut self) {
        self.ticks.tick().await;
    }

    /// Sends the series of these pages of OpenMetrics, and ends those that only the last export had. A metric has the name that it
    /// has in Prometheus, unless `renamed` pairs that with another.
    pub async fn export(&mut self, pages: &[&str], renamed: &[(&str, &str)]) {
        for metrics in self.converter.convert(pages, renamed, unix_nanos()) {
            let request = self.request(metrics);
            if let Err(failure) = self.client.send(request).await {
                self.failures.note("metrics", &failure.cause);
                // A refusal may concern one series, and must not hold up the others.
                if failure.is_transient {
                    return;
                }
            }
        }
        self.converter.forget_ended();
    }

    fn request(&self, metrics: Vec<Metric>) -> ExportMetricsServiceRequest {
        let scope = InstrumentationScope {
            name: self.service.to_owned(),
            ..InstrumentationScope::default()
        };
        let scoped = ScopeMetrics {
            scope: Some(scope),
            metrics,
            schema_url: String::new(),
        };
        ExportMetricsServiceRequest {
            resource_metrics: vec![ResourceMetrics {
                resource: Some(self.resource.clone()),
                scope_metrics: vec![scoped],
                schema_url: String::new(),
            }],
        }
    }
}
