//! Logs for people and machines, and traces and metrics over OTLP.
//!
//! A request is traced or not when it comes in. An untraced one costs one atomic addition. A traced one gets its inner spans
//! (propose, fsync, commit, apply) afterwards, from the moments that were noted on its way: no span crosses a thread.

use crate::clock::Clock;
use crate::config::{Config, LogFormat};
use crate::log_output;
use crate::telemetry::etcd_lines::EtcdLines;
use crate::telemetry::metrics::{Method, Metrics, Outcome, Proposal, Request, Shard};
use crate::telemetry::otlp;
use crate::telemetry::otlp_settings::{CollectorSettings, OtelVariables};
use crate::telemetry::recent::RequestKind;
use crate::telemetry::timeline::Timeline;
use althing_api::Observer;
use althing_routing::group_status::GroupCounts;
use althing_shard::WriteToken;
use http::HeaderMap;
use opentelemetry::Context;
use opentelemetry::metrics::MeterProvider;
use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::{Span as _, TraceContextExt, Tracer as _, TracerProvider};
use opentelemetry_sdk::metrics::SdkMeterProvider;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};
use tonic::Code;
use tracing::field::Empty;
use tracing::subscriber::Interest;
use tracing::{Metadata, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::filter::{FilterExt, LevelFilter, Targets, dynamic_filter_fn};
use tracing_subscriber::layer::{Filter, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry};

/// gRPC's status codes, by number.
const CODE_NAMES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

/// Why telemetry cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The exporter refuses the endpoint.
    #[error("cannot export to {endpoint}: {source}")]
    Exporter {
        /// Where to.
        endpoint: String,
        /// Why not.
        source: opentelemetry_otlp::ExporterBuildError,
    },
    /// A log was set up before.
    #[error("cannot set up the log: {0}")]
    Log(#[from] tracing_subscriber::util::TryInitError),
    /// The thread that writes the log cannot start.
    #[error("cannot start the thread that writes the log: {0}")]
    LogThread(std::io::Error),
}

/// What the exporter reads whenever it sends metrics.
pub(crate) trait MetricsSource: Send + Sync + 'static {
    fn metrics(&self) -> &Metrics;
    fn count_groups(&self) -> GroupCounts;
}

/// What must be flushed at the end.
pub struct Telemetry {
    tracer: Tracer,
    traces: Option<SdkTracerProvider>,
    meters: Option<SdkMeterProvider>,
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
        let filter = filter.and(Sparing::filter());
        log_output::start().map_err(TelemetryError::LogThread)?;
        let log = tracing_subscriber::fmt::layer().with_writer(|| log_output::Line);
        let log: Box<dyn Layer<Registry> + Send + Sync> = match config.log_format {
            LogFormat::Text => log.with_ansi(false).with_filter(filter).boxed(),
            LogFormat::Json => log.json().flatten_event(true).with_filter(filter).boxed(),
            LogFormat::Etcd => log.event_format(EtcdLines).with_filter(filter).boxed(),
        };
        let mut variables = OtelVariables {
            lookup: &|name| std::env::var(name).ok(),
            warnings: Vec::new(),
        };
        let resource = otlp::resource(config, &variables);
        let traces = exporter(config, &mut variables, "TRACES", otlp::span_exporter).map(|exporter| {
            // Sampling is decided before a span is made, by `Tracer::span`.
            SdkTracerProvider::builder()
                .with_batch_exporter(exporter)
                .with_sampler(Sampler::AlwaysOn)
                .with_resource(resource.clone())
                .build()
        });
        let meters = exporter(config, &mut variables, "METRICS", otlp::metric_exporter).map(|exporter| {
            SdkMeterProvider::builder()
                .with_periodic_exporter(exporter)
                .with_resource(resource)
                .build()
        });
        let sampling = traces.as_ref().map(|traces| {
            let sampler = variables.sampler(config.trace_sample_ratio);
            let joins = variables.lists("OTEL_PROPAGATORS", "tracecontext").unwrap_or(true);
            Arc::new(Sampling {
                tracer: traces.tracer("althing-node"),
                propagator: joins.then(TraceContextPropagator::new),
                follows_parent: sampler.follows_parent,
                // A share of 2^64: the accumulator wraps once per sampled request.
                step: (sampler.ratio * u64::MAX as f64) as u64,
                // Full, so that the first request is in the share.
                sum: AtomicU64::new(u64::MAX),
            })
        });
        let registry = tracing_subscriber::registry().with(log);
        if let Some(sampling) = &sampling {
            // What happens to a request is logged by both crates, and belongs to its trace.
            let ours = ["althing_node", "althing_routing"].map(|target| (target, LevelFilter::INFO));
            let spans = tracing_opentelemetry::layer()
                .with_tracer(sampling.tracer.clone())
                .with_filter(Targets::new().with_targets(ours));
            registry.with(spans).try_init()?;
        } else {
            registry.try_init()?;
        }
        variables.warnings.dedup();
        for warning in variables.warnings {
            tracing::warn!("{warning}");
        }
        Ok(Self {
            tracer: Tracer(sampling),
            traces,
            meters,
        })
    }

    /// Decides which requests are traced, and traces them.
    #[must_use]
    pub fn tracer(&self) -> Tracer {
        self.tracer.clone()
    }

    /// Exports the node's most telling figures beside its traces, over all of its groups.
    pub(crate) fn export_metrics<S: MetricsSource>(&self, source: &Arc<S>) {
        let Some(meters) = &self.meters else { return };
        let meter = meters.meter("althing-node");
        macro_rules! gauge {
            ($name:literal, $read:expr) => {{
                // The exporter outlives the node.
                let source = Arc::downgrade(source);
                let read: fn(&S) -> i64 = $read;
                meter
                    .i64_observable_gauge($name)
                    .with_callback(move |to| {
                        if let Some(source) = source.upgrade() {
                            to.observe(read(&source), &[]);
                        }
                    })
                    .build();
            }};
        }
        gauge!("althing.groups", |source| source.count_groups().all as i64);
        gauge!("althing.groups.led", |source| source.count_groups().led as i64);
        gauge!("althing.groups.leaderless", |source| source.count_groups().leaderless
            as i64);
        gauge!("althing.proposals.pending", |source| {
            let labels = Shard { shard: 0 };
            source.metrics().proposals_pending.sum(labels, Gauge::get)
        });
        gauge!("althing.wal.bytes", |source| source.metrics().wal_bytes.get());
        gauge!("althing.volume.free_bytes", |source| source.metrics().volume_free.get());
        let applied = Arc::downgrade(source);
        meter
            .u64_observable_counter("althing.proposals.applied")
            .with_callback(move |to| {
                if let Some(source) = applied.upgrade() {
                    let labels = Proposal {
                        shard: 0,
                        outcome: Outcome::applied,
                    };
                    to.observe(source.metrics().proposals.sum(labels, Counter::get), &[]);
                }
            })
            .build();
    }

    /// Sends what waits; bounded by the exporters' own timeouts.
    pub fn stop(self) {
        if let Some(traces) = self.traces
            && let Err(error) = traces.shutdown()
        {
            tracing::warn!(%error, "some traces were not sent");
        }
        if let Some(meters) = self.meters
            && let Err(error) = meters.shutdown()
        {
            tracing::warn!(%error, "some metrics were not sent");
        }
    }
}

/// The exporter of a signal, if it has a collector and usable settings.
fn exporter<E>(
    config: &Config,
    variables: &mut OtelVariables<'_>,
    signal: &str,
    build: fn(&CollectorSettings) -> Result<E, opentelemetry_otlp::ExporterBuildError>,
) -> Option<E> {
    let collector = variables.collector(signal, config.otlp_endpoint.as_deref())?;
    let built = build(&collector).map_err(|source| TelemetryError::Exporter {
        endpoint: collector.url,
        source,
    });
    built
        .inspect_err(|error| variables.warnings.push(error.to_string()))
        .ok()
}

/// A collector that is away makes the exporters complain with every batch; once a minute is enough to notice.
struct Sparing;

impl Sparing {
    const INTERVAL_SECONDS: u64 = 60;

    fn filter() -> impl Filter<Registry> {
        let started = Instant::now();
        // Seconds since then at which the next complaint may be logged.
        let next = AtomicU64::new(0);
        let is_its = |event: &Metadata<'_>| event.target().starts_with("opentelemetry");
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

struct Sampling {
    tracer: SdkTracer,
    /// `None`: callers' traces are not joined.
    propagator: Option<TraceContextPropagator>,
    follows_parent: bool,
    step: u64,
    sum: AtomicU64,
}

/// Decides which requests are traced, and traces them. Traces nothing by default.
#[derive(Clone, Default)]
pub struct Tracer(Option<Arc<Sampling>>);

struct Headers<'a>(&'a HeaderMap);

impl Extractor for Headers<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(http::HeaderName::as_str).collect()
    }
}

impl Sampling {
    /// An even share of all requests, without randomness.
    fn samples(&self) -> bool {
        self.sum
            .fetch_add(self.step, Ordering::Relaxed)
            .checked_add(self.step)
            .is_none()
    }
}

impl Tracer {
    fn span(&self, method: &'static str, headers: &HeaderMap) -> Span {
        let Some(sampling) = &self.0 else { return Span::none() };
        let parent = sampling.propagator.as_ref().map_or_else(Context::new, |propagator| {
            propagator.extract_with_context(&Context::new(), &Headers(headers))
        });
        let caller = parent.span().span_context().clone();
        let wanted = if !caller.is_valid() {
            sampling.samples()
        } else if sampling.follows_parent {
            caller.is_sampled()
        } else {
            // By the id's lower half, as the SDKs do, so that services with the same ratio keep the same traces.
            (u128::from_be_bytes(caller.trace_id().to_bytes()) as u64) < sampling.step
        };
        if !wanted {
            return Span::none();
        }
        let span = tracing::info_span!(
            "grpc",
            otel.name = method,
            otel.kind = "server",
            rpc.system = "grpc",
            rpc.system.name = "grpc",
            rpc.method = method,
            rpc.response.status_code = Empty,
            otel.status_code = Empty,
            "error.type" = Empty
        );
        if caller.is_valid()
            && let Err(error) = span.set_parent(parent)
        {
            tracing::debug!(%error, "a trace is not joined to its caller's");
        }
        span
    }

    /// Notes how the request that runs now has ended. By the conventions for gRPC servers, a caller's mistake is no error.
    fn record_status(&self, code: Code) {
        if self.0.is_none() {
            return;
        }
        let (span, name) = (Span::current(), CODE_NAMES[code as usize]);
        span.record("rpc.response.status_code", name);
        if is_failure(code) || code == Code::Unimplemented {
            span.record("error.type", name).record("otel.status_code", "error");
        }
    }

    /// Adds what happened to a command to the trace of the request that runs now, if it is traced.
    /// `sync_of` says when the log's sync that covered a write began and ended.
    pub(crate) fn follow(
        &self,
        clock: Clock,
        timeline: &Timeline,
        sync_of: impl FnOnce(WriteToken) -> Option<(Instant, Instant)>,
    ) {
        let Some(sampling) = &self.0 else { return };
        let span = Span::current();
        if span.is_none() {
            return;
        }
        let context = span.context();
        let add = |name: &'static str, from: Option<Instant>, to: Option<Instant>| {
            if let (Some(from), Some(to)) = (from, to) {
                let wall = |moment| clock.wall_of(moment);
                let builder = sampling.tracer.span_builder(name).with_start_time(wall(from));
                builder
                    .start_with_context(&sampling.tracer, &context)
                    .end_with_timestamp(wall(to));
            }
        };
        let sync = timeline.write.and_then(sync_of);
        add("propose", Some(timeline.submitted), timeline.proposed);
        add("fsync", sync.map(|(from, _)| from), sync.map(|(_, to)| to));
        add("commit", timeline.proposed, timeline.committed);
        add("apply", timeline.committed, timeline.applied);
    }
}

/// Where requests of one method are counted.
struct Counted {
    requests: Counter,
    durations: Histogram,
    kind: RequestKind,
}

/// Counts and traces the requests of the client port.
pub(crate) struct RequestObserver {
    metrics: Arc<Metrics>,
    tracer: Tracer,
    /// Where requests that went well are counted, by method: found once, because they are nearly all there are.
    good: RwLock<BTreeMap<&'static str, Counted>>,
}

impl RequestObserver {
    /// Into these metrics and traces.
    #[must_use]
    pub(crate) fn new(metrics: Arc<Metrics>, tracer: Tracer) -> Self {
        Self {
            metrics,
            tracer,
            good: RwLock::default(),
        }
    }

    fn find(&self, method: &'static str, code: Code) -> Counted {
        let code = format!("{code:?}");
        Counted {
            requests: self
                .metrics
                .grpc_requests
                .get_or_create_owned(&Request { method, code }),
            durations: self.metrics.grpc_duration.get_or_create_owned(&Method { method }),
            kind: RequestKind::of(method),
        }
    }

    /// A request went well.
    fn note_good(&self, counted: &Counted, duration: Duration) {
        counted.note(duration);
        self.metrics.recent.requests(counted.kind).add(duration);
    }
}

impl Counted {
    fn note(&self, duration: Duration) {
        self.requests.inc();
        self.durations.observe(duration.as_secs_f64());
    }
}

/// Whether a request failed because of the member or the cluster, and not because of what it asked for.
pub(super) fn is_failure(code: Code) -> bool {
    matches!(
        code,
        Code::Unavailable
            | Code::DeadlineExceeded
            | Code::ResourceExhausted
            | Code::Internal
            | Code::Unknown
            | Code::DataLoss
    )
}

impl Observer for RequestObserver {
    fn observe(&self, method: &'static str, code: Code, duration: Duration) {
        self.tracer.record_status(code);
        if code != Code::Ok {
            if is_failure(code) {
                self.metrics.recent.failed.add(duration);
            }
            return self.find(method, code).note(duration);
        }
        if let Some(found) = self.good.read().unwrap_or_else(PoisonError::into_inner).get(method) {
            return self.note_good(found, duration);
        }
        let found = self.find(method, code);
        self.note_good(&found, duration);
        let mut good = self.good.write().unwrap_or_else(PoisonError::into_inner);
        good.insert(method, found);
    }

    fn stream_ended(&self, method: &'static str) {
        self.metrics.grpc_streams_ended.get_or_create(&Method { method }).inc();
    }

    fn span(&self, method: &'static str, headers: &HeaderMap) -> Span {
        self.tracer.span(method, headers)
    }
}
