//! What the start of a node hands to every folder.

use crate::clock::Clock;
use crate::config::Config;
use crate::config::memory::Budgets;
use crate::memory_limit::MemoryLimit;
use crate::node_info::NodeInfo;
use crate::telemetry::Tracer;
use crate::telemetry::metrics::Metrics;
use althing_shard::load::RequestReservoir;
use parking_lot::Mutex;
use std::sync::Arc;

/// Settings, time, metrics, and which member this is. Constructors take it, and each part keeps only what it needs, so that its fields say
/// what it uses.
pub(crate) struct Setup {
    pub(crate) config: Arc<Config>,
    pub(crate) budgets: Budgets,
    pub(crate) memory_limit: Arc<MemoryLimit>,
    pub(crate) clock: Clock,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) tracer: Tracer,
    pub(crate) node: Arc<NodeInfo>,
    /// A sample of what clients ask for, for the scheduler.
    pub(crate) requests: Arc<Mutex<RequestReservoir>>,
}

impl Setup {
    #[must_use]
    pub(crate) fn new(config: Config, clock: Clock, node: NodeInfo) -> Self {
        let budgets = config.budgets();
        Self {
            budgets,
            memory_limit: Arc::new(MemoryLimit::new(budgets)),
            config: Arc::new(config),
            clock,
            metrics: Arc::new(Metrics::new(node.me.to_string())),
            tracer: Tracer::default(),
            node: Arc::new(node),
            requests: Arc::default(),
        }
    }
}
