//! What a careless question may take.

use crate::error::Error;
use crate::store::Pace;
use clap::{Args, value_parser};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coop::CooperativeExec;
use std::sync::Arc;
use std::time::Duration;

/// Functions that make a value of any size from a number. DataFusion does not count that memory.
pub(crate) const UNBOUNDED_FUNCTIONS: [&str; 7] = [
    "array_repeat",
    "array_resize",
    "generate_series",
    "lpad",
    "range",
    "repeat",
    "rpad",
];

/// The limits of the command line.
#[derive(Args, Clone, Copy, Debug)]
#[command(next_help_heading = "Limits")]
pub(crate) struct Limits {
    /// Memory limit for sorting, grouping and joining, shared by all queries
    #[arg(long, value_name = "MIB", default_value_t = 512, value_parser = value_parser!(u32).range(1..))]
    memory: u32,
    /// Query timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = value_parser!(u32).range(1..))]
    time_limit: u32,
    /// Rate limit for reading from the members, shared by all queries
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    keys_per_second: u32,
}

/// What all sessions share.
pub(crate) struct Budget {
    /// It has the memory.
    pub(crate) runtime: Arc<RuntimeEnv>,
    pub(crate) pace: Arc<Pace>,
    /// The time limit of a statement.
    pub(crate) time: Duration,
}

impl Limits {
    pub(crate) fn budget(self) -> Result<Budget, Error> {
        // Nothing is written to disks, where keys would outlive the question.
        let disks = DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled);
        let runtime = RuntimeEnvBuilder::new()
            .with_memory_limit(self.memory as usize * 1024 * 1024, 1.0)
            .with_disk_manager_builder(disks);
        Ok(Budget {
            runtime: runtime.build_arc()?,
            pace: Arc::new(Pace::new(self.keys_per_second)),
            time: self.time(),
        })
    }

    pub(crate) fn time(self) -> Duration {
        Duration::from_secs(self.time_limit.into())
    }
}

/// Makes joins give their thread back now and then. DataFusion does so only where it reads a table, and a join can make billions
/// of rows in between. The time limit could not end it.
#[derive(Debug)]
pub(crate) struct JoinsYield;

impl PhysicalOptimizerRule for JoinsYield {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let yielding = plan.transform_up(|step| {
            if !step.name().contains("Join") {
                return Ok(Transformed::no(step));
            }
            Ok(Transformed::yes(Arc::new(CooperativeExec::new(step)) as _))
        });
        yielding.data()
    }

    fn name(&self) -> &str {
        "joins_yield"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
