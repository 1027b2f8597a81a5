//! Metrics, traces and logs.

mod etcd_lines;
pub(crate) mod etcd_names;
mod export;
mod keyspace_observer;
pub(crate) mod metrics;
pub(crate) mod own_series;
pub(crate) mod process;
pub(crate) mod recent;
mod recent_entries;
mod request_observer;
mod sample;
mod shard_labels;
pub(crate) mod timeline;
mod trace_limits;
mod tracer;

pub use crate::log_output::flush as flush_log;
pub use export::{Telemetry, TelemetryError};
pub(crate) use keyspace_observer::KeyspaceObserver;
pub(crate) use request_observer::RequestObserver;
pub(crate) use shard_labels::{Fold, OTHERS};
pub(crate) use tracer::ActiveTracer;
pub use tracer::Tracer;
