//! `althing backup`, `restore`, `import`, `migrate` and `export`: whole keyspaces, with progress, from and to any cluster that this
//! machine reaches. `althing-backup` does the work.

pub(crate) mod args;
mod connected;
mod destination;
mod failure;
mod folders;
mod follower_status;
mod import;
#[cfg(feature = "kubernetes")]
mod in_kubernetes;
mod load;
mod load_all;
mod meter;
mod migrate;
mod notes;
mod reach;
mod replace;
mod save;
mod save_all;
mod save_queue;
mod stages;
mod writer;

use std::path::Path;

use althing_backup::format::Key;
use serde_json::{Value, json};

use crate::args::{self as common, Output};
use crate::error::Error;
use crate::show::print;
use crate::view::objects::rendered;
use args::Data;
pub(crate) use reach::tls;

/// Runs a command. `plugin`: as `kubectl althing`, which means the clusters of Kubernetes.
pub(crate) async fn run(mut data: Data, place: &common::Place, plugin: bool) -> Result<(), Error> {
    #[cfg(feature = "kubernetes")]
    if in_kubernetes::may_concern(&data)
        && let Some(kubernetes) = crate::run::kubernetes_if_meant(place, plugin).await?
    {
        return in_kubernetes::run(data, &kubernetes).await;
    }
    #[cfg(feature = "kubernetes")]
    in_kubernetes::check_place(&data)?;
    let here = reach::Here { place, plugin };
    connected::follow(&mut data, here).await?;
    let stages = stages::Stages::default();
    let ended = match data {
        Data::Backup(args) => save::backup(args, here).await,
        Data::Restore(args) => stages.guard(Box::pin(load::restore(args, here, &stages))).await,
        Data::Import(args) => import::run(args, here, &stages).await,
        Data::Migrate(args) => Box::pin(migrate::run(&args, here)).await,
        Data::Export(args) => save::export(args, here).await.map_err(Into::into),
    };
    ended.map_err(failure::Failure::report)
}

/// Names a file that gets the result as JSON too. The operator reads it there: a pod's last words.
const REPORT: &str = "ALTHING_REPORT";
/// More keyspace ids are packed there, so that Kubernetes does not cut the report.
const LISTED_IDS_MAX: usize = 200;

fn write_report(fields: &Value) -> Result<(), Error> {
    let Some(path) = std::env::var_os(REPORT) else {
        return Ok(());
    };
    let mut fields = fields.clone();
    if let Ok(ids) = serde_json::from_value::<Vec<u32>>(fields["keyspaceIds"].clone())
        && ids.len() > LISTED_IDS_MAX
    {
        fields["keyspaceIds"] = json!([]);
        fields["packedKeyspaceIds"] = althing_plan::backup::keyspace_ids::pack(ids).into();
    }
    std::fs::write(&path, fields.to_string()).map_err(Error::file("write", path))
}

/// Prints the result: a sentence for a person, or fields for a program.
fn tell(output: Output, sentence: &str, fields: &Value) -> Result<(), Error> {
    write_report(fields)?;
    match output {
        Output::Table | Output::Wide => print(&format!("{sentence}\n")),
        Output::Json | Output::Yaml => print(&rendered(output, fields).map_err(Error::Supervisor)?),
    }
}

/// Adds up the results of several keyspaces.
fn sum<'a>(reports: impl Iterator<Item = &'a Value> + Clone) -> Value {
    let total = |field: &str| reports.clone().filter_map(|report| report[field].as_u64()).sum::<u64>();
    let lacks_users = reports.clone().any(|report| report["usersMissing"] == true);
    json!({"changes": total("changes"), "bytes": total("bytes"), "usersMissing": lacks_users})
}

/// The key of a file, if one is named.
fn key(file: Option<&Path>) -> Result<Option<Key>, Error> {
    let Some(file) = file else { return Ok(None) };
    let text = std::fs::read_to_string(file).map_err(Error::file("read", file))?;
    Ok(Some(Key::parse(&text)?))
}

/// The most keyspaces that the warning about those without a backup names.
const LEFT_OUT_NAMES_MAX: usize = 5;

/// Warns that a backup of the keyspace `saved` leaves the cluster's other `keyspaces` out.
fn warn_of_left_out(saved: &str, keyspaces: impl IntoIterator<Item = String>) {
    let is_left_out = |name: &String| name != saved;
    let others: std::collections::BTreeSet<String> = keyspaces.into_iter().filter(is_left_out).collect();
    let mut names = Vec::from_iter(others.iter().take(LEFT_OUT_NAMES_MAX).cloned()).join(", ");
    if others.len() > LEFT_OUT_NAMES_MAX {
        names += &format!(" and {} more", others.len() - LEFT_OUT_NAMES_MAX);
    }
    if !others.is_empty() {
        eprintln!(
            "warning: this saves only the keyspace {saved}, and leaves out {names}\n  add --all-keyspaces, or choose one with --keyspace"
        );
    }
}
