//! Loads backups into a keyspace that never had a key, into a new cluster, or in the place of a tenant's keys.

mod cluster;
mod folders;
mod rollback;

use althing_admin::tenants::{TenantList, TenantPhase};
use althing_admin::transfer::TransferReport;
use althing_backup::catalog::Point;
use althing_backup::format::Key;
use althing_backup::owners::Folder;
use althing_backup::storage::Storage;
use althing_backup::work::restore::{Restore as Restoration, RestoreOptions, RestorePosition, Restored};
use althing_backup::work::{Clients, Report};
use tracing::{info, warn};

pub(crate) use self::cluster::history as cluster_history;
pub use self::rollback::RollbackOrder;
use crate::destination::{self, Destination, Origin};
use crate::endpoints::Endpoints;
use crate::error::TransferError;
use crate::frontend::Frontend;
use crate::location::BackupLocation;
use crate::stages::StageGuard;

/// What to restore.
pub struct RestoreRequest {
    /// Where the backups are.
    pub location: BackupLocation,
    /// What they are loaded into.
    pub scope: RestoreScope,
    /// Up to where.
    pub point: Point,
    /// The id of the cluster whose backups to take, if several have written to the location.
    pub history: Option<String>,
    /// The UID of the tenant whose backups to take, if several have had the name.
    pub tenant: Option<String>,
    /// Only keys with it are restored.
    pub prefix: String,
    /// A person says that all those keys are meant, although it ends inside a name.
    pub owns_prefix: bool,
    /// A person says that the keys need no login, although the backups lack their users.
    pub no_login_needed: bool,
}

/// What backups are loaded into.
pub enum RestoreScope {
    /// The keyspace of the endpoints, which never had a key.
    Keyspace,
    /// All keyspaces of a cluster without keys.
    Cluster,
    /// The keyspace of the endpoints, in the place of its keys.
    Rollback(RollbackOrder),
}

/// Says what a person has to know of the clients that a loaded keyspace serves.
pub(crate) fn about(clients: Clients) -> &'static str {
    match clients {
        Clients::Users => "\n  its clients have to log in",
        Clients::All => "",
        Clients::Unchecked => "\n  no users came along, so its clients do not log in",
    }
}

/// Carries the request out.
pub async fn run(
    request: &RestoreRequest,
    endpoints: &Endpoints,
    frontend: &dyn Frontend,
) -> Result<TransferReport, TransferError> {
    endpoints.check_loadable()?;
    let (stages, point) = (&StageGuard::new(frontend), request.point);
    let restore = async {
        let (storage, key) = (Storage::connect(&request.location.url).await?, request.location.key()?);
        let run = RestoreRun {
            request,
            storage: &storage,
            key: key.as_ref(),
            stages,
        };
        match &request.scope {
            RestoreScope::Cluster => cluster::restore(&run, endpoints, point).await,
            RestoreScope::Rollback(order) => rollback::roll_back(&run, endpoints, point, order).await,
            RestoreScope::Keyspace => {
                let list = destination::tenants_for_one(endpoints).await?;
                let folder = folders::named(request, &storage, &list, &endpoints.keyspace).await?;
                run.restore(endpoints, &list, &folder, point, request.history.as_deref())
                    .await
            }
        }
    };
    stages.guard(Box::pin(restore)).await
}

/// What the keyspaces of one command have in common.
struct RestoreRun<'a> {
    request: &'a RestoreRequest,
    storage: &'a Storage,
    key: Option<&'a Key>,
    stages: &'a StageGuard<'a>,
}

impl RestoreRun<'_> {
    fn reader<'a>(&'a self, folder: &'a Folder, report: Report<'a>) -> Restoration<'a> {
        Restoration {
            storage: self.storage,
            keyspace: folder.name(),
            key: self.key,
            prefix: self.request.prefix.clone().into(),
            report,
            note: &|_| {},
        }
    }

    async fn restore(
        &self,
        endpoints: &Endpoints,
        list: &TenantList,
        folder: &Folder,
        point: Point,
        history: Option<&str>,
    ) -> Result<TransferReport, TransferError> {
        let (request, keyspace, meter) = (self.request, &endpoints.keyspace, self.stages.frontend.meter("loading"));
        let (reader, clusters) = (self.reader(folder, &*meter), folder.clusters());
        let mut options = RestoreOptions {
            history,
            own_cluster: Some(list.cluster.as_str()),
            clusters: Some(&clusters),
            owns_prefix: request.owns_prefix,
            ..RestoreOptions::default()
        };
        let (found, need) = reader.find(point, options).await?;
        let mut origin = Origin {
            description: format!(
                "the backups {:?} in {}, keys {:?}, {point:?} of {found}",
                folder.name(),
                request.location.url,
                request.prefix
            ),
            uid: folders::restored_uid(folder, &found, list, keyspace).filter(|_| request.prefix.is_empty()),
            is_resumable: true,
            needs_login: destination::check_login(&endpoints.target()?, need, request.no_login_needed).await?,
        };
        (options.history, options.skips_history) = (Some(found.as_str()), true);
        // With its UID, the credentials of a tenant that this cluster has purged would open the name's next one.
        let successor = list
            .named(keyspace)
            .filter(|tenant| tenant.phase != TenantPhase::Loading);
        if let Some(successor) = successor.filter(|_| request.tenant.is_none() && found == list.cluster)
            && let Some(purged) = origin.uid.take()
        {
            warn!(
                "copies the keys of the purged tenant {purged} into tenant {}",
                successor.uid
            );
        }
        let (destination, place) = Destination::open::<RestorePosition>(endpoints, list, self.stages, origin).await?;
        if let Some(place) = &place {
            info!(
                "goes on with the interrupted restore of revision {} into {keyspace}",
                place.through
            );
        }
        let reader = Restoration {
            note: &|place| destination.notes.write(place),
            ..reader
        };
        let (mut restored, history) = reader.run(point, place, &*destination.stage, options).await?;
        (restored.revision, restored.clients) = destination.serve(keyspace, restored.clients).await?;
        Ok(report(endpoints, folder.name(), &restored, history))
    }
}

fn report(endpoints: &Endpoints, name: &str, restored: &Restored, history: String) -> TransferReport {
    TransferReport {
        summary: format!(
            "{} has the keys of {name} at revision {} of cluster {history}, and goes on from revision {}{}",
            endpoints.keyspace,
            restored.through,
            restored.revision,
            about(restored.clients)
        ),
        keyspace: Some(endpoints.keyspace.clone()),
        name: Some(name.to_owned()),
        history: Some(history),
        restored: Some(restored.through.0),
        revision: Some(restored.revision.0),
        changes: Some(restored.progress.changes),
        bytes: Some(restored.progress.bytes),
        users_missing: restored.clients == Clients::Unchecked,
        ..TransferReport::default()
    }
}
