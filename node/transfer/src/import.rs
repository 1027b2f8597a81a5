//! An etcd as a source: its snapshot file, and what [an import or a move](crate::migration) asks of a running one.

pub(crate) mod cutover;
pub(crate) mod examination;
pub(crate) mod source_identity;

use std::fs::{File, Metadata};

use althing_admin::transfer::TransferReport;
use althing_backup::LoginNeed;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::source::snapshot::Snapshot;
use althing_backup::work::import as work;
use jiff::Timestamp;
use tracing::info;

use crate::destination::{self, Destination, Origin};
use crate::endpoints::{Credentials, Endpoints};
use crate::error::TransferError;
use crate::frontend::Frontend;
use crate::restore::about;
use crate::stages::StageGuard;

/// A running etcd, and what only a person knows of it.
#[derive(Clone)]
pub struct EtcdOptions {
    /// Client endpoints of its members.
    pub addresses: Vec<String>,
    /// Of a user who may read the keys.
    pub credentials: Credentials,
    /// Takes only the keys with it, and their leases.
    pub prefix: Option<String>,
    /// All those keys are this tenant's, although it ends inside a name.
    pub owns_prefix: bool,
    /// Makes the keys read-only there at the switch, for good.
    pub fence: bool,
    /// Its clients are stopped by the switch.
    pub clients_stopped: bool,
    /// The keys need no login here, although they did there.
    pub no_login_needed: bool,
}

impl EtcdOptions {
    /// Connects to one of these members.
    pub(crate) async fn connect(&self, addresses: Vec<String>) -> Result<EtcdSource, TransferError> {
        let source = Endpoints::new(addresses, Vec::new(), None, &self.credentials)?
            .source()
            .await?;
        Ok(source.with_prefix(self.prefix.clone().unwrap_or_default().into(), self.owns_prefix))
    }
}

/// Imports a snapshot file of an etcd.
pub async fn run_snapshot(
    file: &str,
    endpoints: &Endpoints,
    frontend: &dyn Frontend,
) -> Result<TransferReport, TransferError> {
    endpoints.check_loadable()?;
    let stages = StageGuard::new(frontend);
    stages.guard(Box::pin(import_file(file, endpoints, &stages))).await
}

/// Tells a snapshot file from a later one of the same name: those often have the same size, because an etcd enlarges its
/// database in large steps.
fn identity(name: &str, file: &Metadata) -> String {
    let saved = file.modified().ok().and_then(|time| Timestamp::try_from(time).ok());
    let saved = saved.map_or_else(String::new, |time| format!(" of {time}"));
    format!("{name} with {} bytes{saved}", file.len())
}

async fn import_file(
    path: &str,
    endpoints: &Endpoints,
    stages: &StageGuard<'_>,
) -> Result<TransferReport, TransferError> {
    let list = &destination::tenants_for_one(endpoints).await?;
    let file = File::open(path).map_err(TransferError::file("read", path))?;
    let metadata = file.metadata().map_err(TransferError::file("read", path))?;
    let meter = stages.frontend.meter("loading");
    let mut snapshot = Snapshot::open(path, file)?;
    snapshot.examine()?;
    if !snapshot.has_checksum() {
        info!(
            "the file has no checksum, so damage may go unnoticed\n  \
             a member's database lacks the newest writes, unless the member was up to date and stopped cleanly",
        );
    }
    let origin = Origin {
        description: identity(path, &metadata),
        uid: None,
        is_resumable: false,
        needs_login: LoginNeed::of(Some(snapshot.users())) != LoginNeed::Open,
    };
    let (destination, _) = Destination::open::<()>(endpoints, list, stages, origin).await?;
    let work::Imported { progress, clients, .. } = work::snapshot(snapshot, &*destination.stage, &*meter).await?;
    drop(meter);
    let (revision, clients) = destination.serve(&endpoints.keyspace, clients).await?;
    Ok(TransferReport {
        summary: format!(
            "{} has all keys of {}, and goes on from its revision {revision}{}",
            endpoints.keyspace,
            path,
            about(clients)
        ),
        keyspace: Some(endpoints.keyspace.clone()),
        revision: Some(revision.0),
        changes: Some(progress.changes),
        bytes: Some(progress.bytes),
        ..TransferReport::default()
    })
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn a_snapshot_that_was_saved_again_is_another_one_although_name_and_size_are_the_same() {
        let file = tempfile::tempfile().unwrap();
        let saved_at = |seconds: u64| {
            file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
            identity("etcd.db", &file.metadata().unwrap())
        };
        assert_eq!(saved_at(86_400), "etcd.db with 0 bytes of 1970-01-02T00:00:00Z");
        assert_ne!(saved_at(86_400), saved_at(86_401));
    }
}
