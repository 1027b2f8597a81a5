//! Sets up the log, and the export of traces and metrics over OTLP.

use crate::config::{Config, LogFormat};
use crate::log_output;
use crate::telemetry::etcd_lines::EtcdLines;
use crate::telemetry::tracer::Tracer;
use althing_api::auth::audit;
use althing_otlp::{Exporters, MetricExporter};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tracing::subscriber::Interest;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{FilterExt, LevelFilter, Targets, dynamic_filter_fn};
use tracing_subscriber::layer::{Filter, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry};

/// Why telemetry cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// A log was set up before.
    #[error("cannot set up the log: {0}")]
    Log(#[from] tracing_subscriber::util::TryInitError),
    /// The thread that writes the log cannot start.
    #[error("cannot start the thread that writes the log: {0}")]
    LogThread(std::io::Error),
}

/// What must be flushed at the end.
pub struct Telemetry {
    tracer: Tracer,
    /// Until a node is there to export.
    metrics: Mutex<Option<(MetricExporter, Handle)>>,
    tasks: Mutex<JoinSet<()>>,
}

impl Telemetry {
    /// Sets up the process's log, and the exporters if there is an endpoint. Once per process, inside a tokio runtime.
    ///
    /// # Errors
    /// If a log is there already. An exporter that cannot be set up is only a warning.
    pub fn start(config: &Config) -> Result<Self, TelemetryError> {
        // The filter was parsed with the settings; `info` stands in if that ever changes.
        let filter: Targets = config
            .log_filter
            .parse()
            .unwrap_or_else(|_| Targets::new().with_default(LevelFilter::INFO));
        let filter = with_audit(filter).and(Sparing::filter());
        log_output::start().map_err(TelemetryError::LogThread)?;
        let log = tracing_subscriber::fmt::layer().with_writer(|| log_output::Line);
        let log: Box<dyn Layer<Registry> + Send + Sync> = match config.log_format {
            LogFormat::Text => log.with_ansi(false).with_filter(filter).boxed(),
            LogFormat::Json => log.json().flatten_event(true).with_filter(filter).boxed(),
            LogFormat::Etcd => log.event_format(EtcdLines).with_filter(filter).boxed(),
        };
        let mut attributes = vec![("service.instance.id", config.name.as_str())];
        attributes.extend(
            config
                .advertise_peer
                .iter()
                .flat_map(|address| kubernetes_attributes(address)),
        );
        let exporters = Exporters::new(
            "althing-node",
            &attributes,
            config.otlp_endpoint.as_deref(),
            config.trace_sample_ratio,
        );
        let registry = tracing_subscriber::registry().with(log);
        if let Some(traces) = &exporters.traces {
            // What happens to a request is logged by both crates, and belongs to its trace.
            let ours = ["althing_node", "althing_routing"].map(|target| (target, LevelFilter::INFO));
            let spans = tracing_opentelemetry::layer()
                .with_tracer(traces.tracer().clone())
                .with_filter(Targets::new().with_targets(ours));
            registry.with(spans).try_init()?;
        } else {
            registry.try_init()?;
        }
        for warning in exporters.warnings {
            tracing::warn!("{warning}");
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(async {
            loop {
                tokio::time::sleep(audit::WINDOW).await;
                audit::end_window();
            }
        });
        Ok(Self {
            tracer: Tracer::new(exporters.traces),
            metrics: Mutex::new(exporters.metrics.map(|exporter| (exporter, Handle::current()))),
            tasks: Mutex::new(tasks),
        })
    }

    /// Decides which requests are traced, and traces them.
    #[must_use]
    pub fn tracer(&self) -> Tracer {
        self.tracer.clone()
    }

    /// Exports the pages that `scrape` writes.
    pub(crate) fn export_metrics<F>(&self, scrape: impl Fn() -> F + Send + 'static)
    where
        F: Future<Output = Option<Arc<str>>> + Send,
    {
        let Some((mut exporter, runtime)) = self.metrics.lock().take() else {
            return;
        };
        let exports = async move {
            loop {
                exporter.tick().await;
                if let Some(page) = scrape().await {
                    exporter.export(&page).await;
                }
            }
        };
        self.tasks.lock().spawn_on(exports, &runtime);
    }

    /// Sends what waits; bounded by the exporters' own timeouts.
    pub fn stop(self) {
        audit::end_window();
        if let Some(tracer) = self.tracer.active() {
            tracer.exporter.stop();
        }
    }
}

/// A quieter level does not end the audit log; only its name in the filter does.
fn with_audit(filter: Targets) -> Targets {
    if filter.iter().any(|(target, _)| target == audit::TARGET) {
        return filter;
    }
    filter.with_target(audit::TARGET, LevelFilter::INFO)
}

/// The resource attributes in the address of a member in Kubernetes, `POD.CLUSTER-peers.NAMESPACE.svc`. A variable from the
/// operator or the chart would be lost when users set their own `OTEL_RESOURCE_ATTRIBUTES`.
fn kubernetes_attributes(address: &str) -> Vec<(&'static str, &str)> {
    let labels: Vec<&str> = address.split(['.', ':']).collect();
    let [pod, service, namespace, "svc", ..] = labels[..] else {
        return Vec::new();
    };
    // The standalone chart has the second name.
    let cluster = service.strip_suffix("-peers").or(service.strip_suffix("-headless"));
    vec![
        ("k8s.pod.name", pod),
        ("k8s.namespace.name", namespace),
        ("althing.cluster.name", cluster.unwrap_or(service)),
        ("service.namespace", namespace),
    ]
}

/// A collector that is away makes the SDK complain with every batch; once a minute is enough to notice.
struct Sparing;

impl Sparing {
    const INTERVAL_SECONDS: u64 = 60;

    fn filter() -> impl Filter<Registry> {
        let started = Instant::now();
        // Seconds since then at which the next complaint may be logged.
        let next = AtomicU64::new(0);
        let is_its =
            |event: &Metadata<'_>| event.target().starts_with("opentelemetry") && *event.level() <= Level::WARN;
        dynamic_filter_fn(move |event, _| {
            if !is_its(event) {
                return true;
            }
            let now = started.elapsed().as_secs();
            let due = next.load(Ordering::Relaxed);
            now >= due
                && next
                    .compare_exchange(due, now + Self::INTERVAL_SECONDS, Ordering::Relaxed, Ordering::Relaxed)
                    .is_ok()
        })
        // Both leave all other events to the other filter. Without them every trace event of h2 and sled, and there are dozens per request,
        // would be made and then be asked about here.
        .with_callsite_filter(move |event| {
            if is_its(event) {
                Interest::sometimes()
            } else {
                Interest::always()
            }
        })
        .with_max_level_hint(LevelFilter::TRACE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_audit_log_is_on_unless_the_filter_names_it() {
        let is_on = |filter: &str| with_audit(filter.parse().unwrap()).would_enable(audit::TARGET, &Level::INFO);
        assert_eq!(["info", "error", "info,audit=off"].map(is_on), [true, true, false]);
    }

    #[test]
    fn only_an_address_in_kubernetes_names_a_cluster() {
        for address in [
            "a-0.a-peers.shop.svc:2380",
            "a-0.a-headless.shop.svc.cluster.local:2380",
        ] {
            let values = kubernetes_attributes(address).into_iter().map(|(_, value)| value);
            assert_eq!(values.collect::<Vec<_>>(), ["a-0", "shop", "a", "shop"]);
        }
        assert_eq!(kubernetes_attributes("10.0.0.1:2380"), []);
    }
}
