//! Compares the chart's dashboards with Grafana's schema, which Grafana publishes as types of TypeScript.

use std::path::Path;
use std::process::Command;

use crate::command::run;
use crate::error::Result;
use crate::{npm, paths};

/// Checks the dashboards in a folder.
///
/// # Errors
/// The packages cannot be fetched, or a dashboard has a field or a value that Grafana does not know. The error names it.
pub fn check(folder: &Path) -> Result<()> {
    let mut node = Command::new("node");
    node.arg(paths::checkout().join("e2e/schema/check.mjs"));
    run(node.arg(npm::library("schema")?).arg(folder)).map(drop)
}
