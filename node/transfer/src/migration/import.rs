//! An import of a running etcd: a move that leaves the keyspace open until its switch, and whose copy can be resumed.

use std::path::Path;

use althing_admin::transfer::TransferReport;
use althing_backup::Source;
use althing_backup::source::fence::EtcdFence;
use althing_backup::work::Clients;
use althing_backup::work::import::ImportPosition;
use indicatif::HumanCount;
use tracing::{info, warn};

use super::copy::{CopyPlan, ReadyCopy, same_keys};
use super::from_cluster::Caller;
use super::{Migration, MigrationRequest, MigrationSource};
use crate::destination::{self, Destination, Origin};
use crate::endpoints::Endpoints;
use crate::error::TransferError;
use crate::frontend::{Frontend, SILENT_ETCD, say_if_slow};
use crate::import::EtcdOptions;
use crate::import::cutover::{FOREIGN_FENCE, LaterWrites, UNSTOPPED};
use crate::import::examination::Examination;
use crate::restore::about;
use crate::stages::StageGuard;

/// What to import from a running etcd.
pub struct ImportRequest {
    /// The source.
    pub etcd: EtcdOptions,
    /// Follows it, and switches when a person confirms that its clients are stopped.
    pub follow: bool,
    /// After the switch, waits for a person before it looks for writes that have stayed behind.
    pub watch_source: bool,
    /// Whether the keys are compared in the switch.
    pub compare: bool,
}

/// Why what was taken for an address is a path, but no snapshot file.
fn mistaken_path(address: &str) -> Option<String> {
    let path = Path::new(address);
    if address.contains(':') {
        None
    } else if path.is_dir() {
        Some(format!(
            "{address} is a directory\n  name a snapshot file, the file member/snap/db of a stopped member, or a running etcd"
        ))
    } else {
        (address.contains('/') || path.extension().is_some_and(|extension| extension == "db"))
            .then(|| format!("there is no file {address}\n  check the path, or name a running etcd by HOST:PORT"))
    }
}

/// Imports a running etcd. It fails too if writes have stayed behind there.
pub async fn import(
    request: &ImportRequest,
    endpoints: Endpoints,
    frontend: &dyn Frontend,
) -> Result<TransferReport, TransferError> {
    if let Some(refusal) = request.etcd.addresses.iter().find_map(|address| mistaken_path(address)) {
        return Err(TransferError::refusal(refusal));
    }
    let (of_move, source) = (MigrationRequest::default(), MigrationSource::Etcd(request.etcd.clone()));
    let migration = Migration::new(&of_move, endpoints, frontend, Caller::Person)?;
    let stages = StageGuard::new(frontend);
    let ended = stages
        .guard(Box::pin(migration.import(request, &source, &stages)))
        .await;
    migration.conclude(&source, ended).await
}

impl Migration<'_> {
    async fn import(
        &self,
        request: &ImportRequest,
        from: &MigrationSource,
        stages: &StageGuard<'_>,
    ) -> Result<TransferReport, TransferError> {
        let (etcd, keyspace) = (&request.etcd, &self.endpoints.keyspace);
        let list = destination::tenants_for_one(&self.endpoints).await?;
        if !(etcd.fence || request.follow || etcd.clients_stopped) {
            return Err(TransferError::refusal(format!(
                "{} is no file, so it counts as a running etcd, and {UNSTOPPED}. With --follow, you stop them after the copy",
                etcd.addresses.join(",")
            )));
        }
        let source = etcd.connect(etcd.addresses.clone()).await?;
        let first = say_if_slow(source.preflight(), SILENT_ETCD).await?;
        self.replaced.set(list.named(keyspace).map(|tenant| tenant.keyspace_id));
        let state = self.target.migration().await?;
        self.check_unloaded(&state)?;
        if let Some(left) = state.load.filter(|load| load.note.is_some()) {
            self.settle(from, Some(left.id)).await?;
            info!("has undone an interrupted switch, with its fence, and begins anew");
        }
        let examination = Examination {
            source: &source,
            etcd,
            target: &self.target,
        };
        let needs_login = examination.run().await?;
        if etcd.fence && EtcdFence::plan(&source).await?.is_redundant() {
            warn!("{FOREIGN_FENCE}");
        }
        let under = etcd
            .prefix
            .as_ref()
            .map_or_else(String::new, |prefix| format!(" under {prefix:?}"));
        let origin = Origin {
            description: format!("the etcd cluster {}{under}", first.cluster),
            uid: None,
            is_resumable: true,
            needs_login,
        };
        let (destination, place) = Destination::open::<ImportPosition>(&self.endpoints, &list, stages, origin).await?;
        if !source.is_shared() && source.users().await?.is_none() {
            info!("the users of the etcd do not come along: only a snapshot file has their passwords");
        }
        let plan = CopyPlan {
            examination: Some(&examination),
            resume: Some((&destination.notes, place)),
            compares: false,
            awaits_quiet: request.follow && !etcd.fence,
            awaits_confirmation: request.follow,
            ..CopyPlan::new(&destination.stage)
        };
        let switch = async |ReadyCopy {
                                mut work, stage, load, ..
                            }: ReadyCopy<'_>| {
            if request.follow {
                stage.check_quota().await?;
            } else if !etcd.fence {
                LaterWrites::find(&source, first.revision, async {}, true)
                    .await
                    .refute_stop()?;
            }
            destination.check_unused().await?;
            stages.disown(keyspace);
            self.load.set(Some(load));
            self.stop_etcd(&examination, &first.cluster, load, &mut work).await?;
            let mut compared = None;
            if request.compare {
                compared = Some(same_keys(&work.compare(stage, |_| {}).await?, keyspace)?);
            }
            let imported = work.finish().await?;
            let served = destination.serve(keyspace, imported.clients).await?;
            self.load.set(None);
            Ok((imported, compared, served))
        };
        let ((imported, compared, (revision, clients)), _) = self.copy(&source, plan, switch).await?;
        let clients_started = async {
            if request.watch_source {
                info!("{keyspace} serves\n  start its clients, then press Enter");
                self.frontend.confirmation().await;
            }
        };
        let later_writes = LaterWrites::find(&source, imported.revision, clients_started, false).await;
        let checked = compared.map_or_else(String::new, |same| {
            format!("; {} keys are the same in both", HumanCount(same))
        });
        let report = TransferReport {
            summary: format!(
                "{keyspace} has all keys of the etcd{under}, and goes on from its revision {revision}{checked}{}",
                about(clients)
            ),
            keyspace: Some(keyspace.clone()),
            revision: Some(revision.0),
            changes: Some(imported.progress.changes),
            bytes: Some(imported.progress.bytes),
            compared,
            users_missing: clients == Clients::Unchecked,
            fenced: Some(etcd.fence),
            later_writes: later_writes.count(),
            ..TransferReport::default()
        };
        later_writes.conclude(report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_file_or_a_directory_is_not_looked_up_as_a_host() {
        for missing in ["./snapshots/x.db", "x.db", "/no/such/snapshot"] {
            assert!(mistaken_path(missing).unwrap().contains("no file"), "{missing}");
        }
        assert!(mistaken_path(".").unwrap().contains("directory"));
        for address in ["etcd.db:2379", "https://etcd.example/", "etcd-0.etcd"] {
            assert_eq!(mistaken_path(address), None);
        }
    }
}
