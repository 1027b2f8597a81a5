//! Reads the newest backups whole, and loads nothing.

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::transfer::TransferReport;
use althing_backup::catalog::Point;
use althing_backup::owners::{Folder, Owner};
use althing_backup::storage::Storage;
use althing_backup::target::Nowhere;
use althing_backup::work::Clients;
use althing_backup::work::restore::{Restore, RestoreOptions};
use bytesize::ByteSize;
use indicatif::HumanCount;

use super::total;
use crate::error::TransferError;
use crate::frontend::Frontend;
use crate::location::BackupLocation;
use crate::restore::cluster_history;

/// Which backups are checked.
#[derive(Clone, Copy, Debug)]
pub enum CheckScope<'a> {
    /// Those of a name.
    Keyspace {
        /// Their name in the location; `None`: all that it has.
        name: Option<&'a str>,
        /// The UID of their tenant, if several have had the name.
        tenant: Option<&'a str>,
    },
    /// Those of all keyspaces of a cluster.
    Cluster,
}

/// Fails if any cannot be restored. `history` is the id of their cluster, if several have written to the location.
pub async fn check(
    location: &BackupLocation,
    scope: CheckScope<'_>,
    history: Option<&str>,
    frontend: &dyn Frontend,
) -> Result<TransferReport, TransferError> {
    let (storage, keys) = (&Storage::connect(&location.url).await?, location.keys()?);
    let read = async |folder: Folder, history: Option<&str>| {
        let (name, clusters, meter) = (folder.name(), folder.clusters(), frontend.meter("reading"));
        let restore = Restore {
            storage,
            keyspace: name,
            keys: &keys,
            prefix: Default::default(),
            report: &*meter,
            note: &|_| {},
        };
        let options = RestoreOptions {
            history,
            clusters: Some(&clusters),
            ..RestoreOptions::default()
        };
        let (found, history) = restore.run(Point::Latest, None, &Nowhere, options).await?;
        let users_missing = found.clients == Clients::Unchecked;
        Ok::<_, TransferError>(TransferReport {
            summary: format!(
                "{name} can be restored at revision {}: {} keys and changes, {}{}",
                found.through,
                HumanCount(found.progress.changes),
                ByteSize(found.progress.bytes),
                if users_missing { ", without its users" } else { "" }
            ),
            name: Some(name.to_owned()),
            history: Some(history),
            revision: Some(found.through.0),
            changes: Some(found.progress.changes),
            bytes: Some(found.progress.bytes),
            users_missing,
            ..TransferReport::default()
        })
    };
    if let CheckScope::Keyspace { name, tenant } = scope
        && (name.is_some() || !location.means_cluster(storage, tenant.is_some()).await?)
    {
        let name = name.unwrap_or(DEFAULT_KEYSPACE);
        let folder = match tenant {
            Some(uid) => Folder::of(storage, name, Owner::new(uid)).await?,
            None => Folder::only(storage, name, None, history).await?,
        };
        return read(folder, history).await;
    }
    let history = cluster_history(storage, &location.url, (history, None), None).await?;
    let (mut reports, mut failures) = (Vec::new(), Vec::new());
    for name in history.index.keyspaces.keys() {
        match async { read(history.folder(storage, name).await?, Some(&history.cluster)).await }.await {
            Ok(report) => reports.push(report),
            Err(error) => failures.push(format!("keyspace {name}: {error}")),
        }
    }
    if !failures.is_empty() {
        return Err(TransferError::new(format!(
            "{}\n  {} other keyspaces can be restored",
            failures.join("\n"),
            reports.len()
        )));
    }
    if let ([only], CheckScope::Keyspace { .. }) = (&reports[..], scope) {
        return Ok(only.clone());
    }
    Ok(TransferReport {
        summary: Vec::from_iter(reports.iter().map(|report| report.summary.as_str())).join("\n"),
        ..total(reports.iter())
    })
}
