//! Metrics, traces and logs.

mod etcd_lines;
pub(crate) mod etcd_names;
mod export;
mod keyspace_observer;
pub(crate) mod metrics;
mod otlp;
mod otlp_settings;
pub(crate) mod process;
pub(crate) mod recent;
mod shard_labels;
pub(crate) mod timeline;

pub use crate::log_output::flush as flush_log;
pub(crate) use export::{MetricsSource, RequestObserver};
pub use export::{Telemetry, TelemetryError, Tracer};
pub(crate) use keyspace_observer::KeyspaceObserver;
pub(crate) use shard_labels::{Fold, OTHERS};
