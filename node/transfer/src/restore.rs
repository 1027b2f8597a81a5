//! Loads backups into a keyspace that never had a key, into a new cluster, or in the place of a tenant's keys.

mod cluster;
mod folders;
mod identity;
mod rollback;
mod times;

use althing_admin::tenants::TenantList;
use althing_admin::transfer::TransferReport;
use althing_backup::LoginNeed;
use althing_backup::catalog::Point;
use althing_backup::format::Key;
use althing_backup::lineage::Lineage;
use althing_backup::owners::Folder;
use althing_backup::storage::Storage;
use althing_backup::work::restore::{Restore as Restoration, RestoreOptions, RestorePosition, Restored};
use althing_backup::work::{Clients, Report};
use tracing::{info, warn};

pub(crate) use self::cluster::{CONCURRENT_LOADS_MAX, history as cluster_history};
use self::identity::LoadTarget;
pub(crate) use self::identity::{has_other_recipients, recipients};
pub use self::rollback::RollbackOrder;
use crate::destination::{self, Destination, Origin};
use crate::endpoints::Endpoints;
use crate::error::TransferError;
use crate::frontend::Frontend;
use crate::location::{BackupLocation, some_of};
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
    /// The same, but those whose backups lack the time stay closed. Otherwise they refuse the restore.
    SavedKeyspaces,
    /// As `Cluster`, or `default` if the location has nothing else.
    Unnamed,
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
        let (storage, keys) = (Storage::connect(&request.location.url).await?, request.location.keys()?);
        let run = RestoreRun {
            request,
            storage: &storage,
            keys: &keys,
            stages,
        };
        match &request.scope {
            RestoreScope::Cluster | RestoreScope::SavedKeyspaces => cluster::restore(&run, endpoints, point).await,
            RestoreScope::Rollback(order) => rollback::roll_back(&run, endpoints, point, order).await,
            RestoreScope::Keyspace => run.restore_one(endpoints).await,
            RestoreScope::Unnamed => {
                let is_for_one =
                    matches!(point, Point::Revision(_)) || !request.prefix.is_empty() || request.tenant.is_some();
                if request.location.means_cluster(&storage, is_for_one).await? {
                    return cluster::restore(&run, endpoints, point).await;
                }
                let mut others = endpoints.keyspaces().await;
                others.retain(|name| *name != endpoints.keyspace);
                if !others.is_empty() {
                    warn!("there are no backups of {} here", some_of(&others));
                }
                run.restore_one(endpoints).await
            }
        }
    };
    stages.guard(Box::pin(restore)).await
}

/// What the keyspaces of one command have in common.
struct RestoreRun<'a> {
    request: &'a RestoreRequest,
    storage: &'a Storage,
    keys: &'a [Key],
    stages: &'a StageGuard<'a>,
}

impl RestoreRun<'_> {
    fn reader<'a>(&'a self, folder: &'a Folder, report: Report<'a>) -> Restoration<'a> {
        Restoration {
            storage: self.storage,
            keyspace: folder.name(),
            keys: self.keys,
            prefix: self.request.prefix.clone().into(),
            report,
            note: &|_| {},
        }
    }

    async fn restore_one(&self, endpoints: &Endpoints) -> Result<TransferReport, TransferError> {
        let (request, list) = (self.request, destination::tenants_for_one(endpoints).await?);
        let folder = folders::named(request, self.storage, &list, &endpoints.keyspace).await?;
        let found = self.find(&list, &folder, request.point, request.history.as_deref());
        let (found, status) = (found.await?, endpoints.target()?.status().await?);
        let target = LoadTarget {
            list: &list,
            keyspace: &endpoints.keyspace,
            recipients: recipients(status.as_ref()),
        };
        identity::check(request, &mut Lineage::new(self.storage), target, &folder, &found.0).await?;
        self.load(endpoints, &list, &folder, request.point, found).await
    }

    /// The cluster whose backups have a point, and whether its keys needed a login.
    async fn find(
        &self,
        list: &TenantList,
        folder: &Folder,
        point: Point,
        history: Option<&str>,
    ) -> Result<(String, LoginNeed), TransferError> {
        let options = RestoreOptions {
            history,
            own_cluster: Some(list.cluster.as_str()),
            clusters: Some(&folder.clusters()),
            owns_prefix: self.request.owns_prefix,
            ..RestoreOptions::default()
        };
        Ok(self.reader(folder, &|_| {}).find(point, options).await?)
    }

    /// Loads what [`Self::find`] has found.
    async fn load(
        &self,
        endpoints: &Endpoints,
        list: &TenantList,
        folder: &Folder,
        point: Point,
        (found, need): (String, LoginNeed),
    ) -> Result<TransferReport, TransferError> {
        let (request, keyspace, meter) = (self.request, &endpoints.keyspace, self.stages.frontend.meter("loading"));
        let options = RestoreOptions {
            history: Some(found.as_str()),
            clusters: Some(&folder.clusters()),
            skips_history: true,
            ..RestoreOptions::default()
        };
        let origin = Origin {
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
        let (destination, place) = Destination::open::<RestorePosition>(endpoints, list, self.stages, origin).await?;
        if let Some(place) = &place {
            info!(
                "goes on with the interrupted restore of revision {} into {keyspace}",
                place.through
            );
        }
        let reader = Restoration {
            note: &|place| destination.notes.write(place),
            ..self.reader(folder, &*meter)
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
