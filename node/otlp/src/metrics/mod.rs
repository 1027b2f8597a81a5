//! Exports pages of `/metrics`. The SDK cannot: it takes no histogram that is aggregated already.

mod convert;
mod page;
mod wire;

use crate::client::CollectorClient;
use crate::settings::MetricSettings;
use convert::PageConverter;
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::metrics::v1::ScopeMetrics;
use prost::Message;
use std::time::{Duration, SystemTime};
use tokio::time::{Interval, MissedTickBehavior};

/// Sends a process's metrics. Its owner calls [`Self::export`] after each [`Self::tick`].
pub struct MetricExporter {
    client: CollectorClient,
    converter: PageConverter,
    /// Without metrics.
    scope: ScopeMetrics,
    ticks: Interval,
}

fn unix_nanos() -> u64 {
    let since: Duration = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

impl MetricExporter {
    pub(crate) fn new(service: &'static str, client: CollectorClient, settings: MetricSettings) -> Self {
        let mut ticks = tokio::time::interval(settings.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            converter: PageConverter::new(unix_nanos(), settings.sends_deltas),
            client,
            scope: ScopeMetrics {
                scope: Some(InstrumentationScope {
                    name: service.to_owned(),
                    ..InstrumentationScope::default()
                }),
                ..ScopeMetrics::default()
            },
            ticks,
        }
    }

    /// Waits until an export is due. The first is so at once.
    pub async fn tick(&mut self) {
        self.ticks.tick().await;
    }

    /// Sends the series of a page of OpenMetrics, and ends those that only the last export had. A metric has the name that it
    /// has in Prometheus.
    pub async fn export(&mut self, page: &str) {
        for mut metrics in self.converter.convert(page, unix_nanos()) {
            self.scope.encode_raw(&mut metrics);
            let sent = self.client.send(vec![metrics.into()]).await;
            // A refusal may concern one series, and must not hold up the others.
            if sent.is_err_and(|failure| failure.is_transient) {
                return;
            }
        }
        self.converter.forget_ended();
    }
}
