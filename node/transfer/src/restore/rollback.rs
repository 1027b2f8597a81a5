//! Rolls a tenant back by a staged load. The swap comes after the present keys are saved up to the last write.
//! A run that fails leaves its order open, and the next one begins anew.

use std::time::{Duration, Instant};

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::staging::FreezeRequest;
use althing_admin::tenants::{Order, OrderState, TenantInfo, TenantList, TenantPhase, state_id};
use althing_admin::transfer::TransferReport;
use althing_backup::catalog::Point;
use althing_backup::heartbeats::{HeartbeatWriter, SavedKeyspace};
use althing_backup::lineage::Lineage;
use althing_backup::manifest::{Manifest, Mark, Tenant, Writer};
use althing_backup::owners::{self, Folder, Owner};
use althing_backup::source::etcd::EtcdSource;
use althing_backup::storage::Storage;
use althing_backup::target::admin::AdminTarget;
use althing_backup::target::stage::Stage;
use althing_backup::work::Clients;
use althing_backup::work::backup::Backups;
use althing_backup::work::restore::RestoreOptions;
use althing_backup::{BackupError, Revision, expiries};
use futures::{StreamExt, TryStreamExt, stream};
use tracing::{info, warn};

use super::identity::{self, LoadTarget};
use super::{RestoreRun, folders, report};
use crate::backup::{now, warn_of_lost_keys};
use crate::destination::{LIST_PAUSE, check_default_replaceable, check_login, list_tenants, stage_request};
use crate::endpoints::Endpoints;
use crate::error::TransferError;
use crate::stages::{FREEZES_MAX, not_swapped, open_stage, swap_unsaved};

const CONCURRENT_LISTINGS_MAX: usize = 16;
/// The holder of all orders that are given without --holder.
const BY_HAND: &str = "cli";
/// The writer of the keys that a rollback replaces. It deletes nothing.
const WRITER: &str = "rollback";
/// For a keyspace that is being created or dropped.
const KEYSPACE_WAIT: Duration = Duration::from_secs(30);
/// For a response of the keyspace, before --force gives its keys up: several elections.
const FORCE_WAIT: Duration = Duration::from_secs(15);

/// The order to roll a tenant back.
pub struct RollbackOrder {
    /// The new name under which its present keys are saved, which is the order's id too.
    pub save_as: String,
    /// Who carries it out. A repeated run of the same holder succeeds, and changes nothing.
    pub holder: Option<String>,
    /// It is refused unless the keyspace has this state id.
    pub state: Option<String>,
    /// Whether it goes on without shards that do not respond.
    pub force: bool,
    /// For how long the saved keys are kept; `None`: until a person deletes them.
    pub keep_days: Option<u16>,
}

pub(super) async fn roll_back(
    run: &RestoreRun<'_>,
    endpoints: &Endpoints,
    point: Point,
    rollback: &RollbackOrder,
) -> Result<TransferReport, TransferError> {
    let save_as = rollback.save_as.as_str();
    let (request, keyspace, target) = (run.request, endpoints.keyspace.as_str(), endpoints.target()?);
    let list = settled_tenants(&target).await?;
    if keyspace == DEFAULT_KEYSPACE {
        check_default_replaceable(&list)?;
    }
    let order = Order {
        keyspace: keyspace.to_owned(),
        id: save_as.to_owned(),
        holder: rollback.holder.as_deref().unwrap_or(BY_HAND).to_owned(),
        ..Order::default()
    };
    let done = || {
        Ok(TransferReport {
            summary: format!("{keyspace} is rolled back already"),
            keyspace: Some(keyspace.to_owned()),
            ..TransferReport::default()
        })
    };
    if let Some(recorded) = list.order(keyspace, save_as)
        && is_done(&order, recorded)?
    {
        return done();
    }
    check_state(&list, keyspace, rollback.state.as_deref())?;
    let tenant = list.named(keyspace);
    let serving = tenant.filter(|tenant| tenant.phase == TenantPhase::Live);
    let saved = check_name(run.storage, &list, &order, serving).await?;
    let own = tenant.filter(|_| request.tenant.is_none() && request.location.name.is_none());
    let folder = match own {
        Some(tenant) => own_folder(run.storage, &list, tenant, saved.as_ref()).await?,
        None => folders::named(request, run.storage, &list, keyspace).await?,
    };
    let meter = run.stages.frontend.meter("loading");
    let (reader, clusters) = (run.reader(&folder, &*meter), folder.clusters());
    let mut options = RestoreOptions {
        history: request.history.as_deref(),
        own_cluster: Some(list.cluster.as_str()),
        clusters: Some(&clusters),
        ..RestoreOptions::default()
    };
    let (history, need) = reader.find(point, options).await?;
    if own.is_none() {
        let target = LoadTarget {
            list: &list,
            keyspace,
            recipients: None,
        };
        identity::check(request, &mut Lineage::new(run.storage), target, &folder, &history).await?;
    }
    let needs_login = check_login(&target, need, request.no_login_needed).await?;
    (options.history, options.skips_history) = (Some(history.as_str()), true);

    let present = match serving {
        Some(tenant) => connect(endpoints, tenant, rollback.force)
            .await?
            .map(|(_, revision)| revision),
        None => None,
    };
    options.replaced = present.max(saved.map(|backup| backup.content.through()));
    if serving.is_some() && present.is_none() {
        let reported = target
            .members
            .keyspaces()
            .await?
            .into_iter()
            .filter(|status| status.name == keyspace);
        options.replaced = options.replaced.max(
            reported
                .flat_map(|status| status.shards)
                .map(|shard| Revision(shard.revision))
                .max(),
        );
    } else if options.replaced <= Some(Revision(1)) {
        options.replaced = revision_saved_before(run.storage, &list).await?;
    }

    if is_done(&order, &target.record(&order).await?)? {
        return done();
    }
    let uid = folders::restored_uid(&folder, &history, &list, keyspace).filter(|_| serving.is_none());
    let mut load = stage_request(&list, keyspace, uid)?;
    (load.order, load.needs_login) = (Some(order), needs_login);
    let stage = run.stages.add(endpoints, false)?;
    open_stage(&stage, &load).await?;
    let (mut restored, _) = reader.run(point, None, &*stage, options).await?;
    drop(meter);

    let freeze = FreezeRequest {
        keep_users: true,
        force: rollback.force,
    };
    let swap = Swap {
        run,
        target: &target,
        stage: &stage,
        freeze,
    };
    // Anew: the load may have outlasted a member or a certificate, and lost shards may be back.
    restored.revision = if let Some(tenant) = serving
        && let Some((source, _)) = connect(endpoints, tenant, rollback.force).await?
    {
        if let Some(days) = rollback.keep_days {
            let until = now() + u64::from(days) * 86_400;
            expiries::record(run.storage, [save_as, WRITER, &tenant.uid], until).await?;
        }
        swap.after_saving(&source, &list.cluster, tenant, save_as).await?
    } else {
        if serving.is_some() {
            warn!("{keyspace} does not respond, so its present keys are not saved");
        }
        swap.without_saving().await?
    };
    if stage.has_logins() {
        restored.clients = Clients::Users;
    } else if serving.is_some() {
        // It has kept its users, so none are missing.
        restored.clients = Clients::All;
    }
    Ok(report(endpoints, folder.name(), &restored, history))
}

/// The tenants, once the keyspace can be replaced.
async fn settled_tenants(target: &AdminTarget) -> Result<TenantList, TransferError> {
    let began = Instant::now();
    loop {
        let list = list_tenants(target).await?;
        let phase = list.named(&target.keyspace).map(|tenant| tenant.phase);
        if !matches!(phase, Some(TenantPhase::Creating | TenantPhase::Dropping)) {
            return Ok(list);
        }
        if began.elapsed() > KEYSPACE_WAIT {
            return Err(TransferError::new(format!(
                "{} cannot be replaced yet; nothing was changed\n  run this again when the keyspace is no longer being created or dropped",
                target.keyspace
            )));
        }
        tokio::time::sleep(LIST_PAUSE).await;
    }
}

/// Whether its holder has carried the order out. Refuses one that is spent otherwise, or another's.
fn is_done(own: &Order, recorded: &Order) -> Result<bool, TransferError> {
    match (recorded.holder == own.holder, recorded.state) {
        (true, OrderState::Open) => Ok(false),
        (true, OrderState::Done) if own.holder != BY_HAND => Ok(true),
        _ => Err(TransferError::refusal(format!(
            "{} is the name of an earlier rollback; nothing was changed\n  to roll {} back again, save its present keys under another name",
            own.id, own.keyspace
        ))),
    }
}

fn check_state(list: &TenantList, keyspace: &str, expected: Option<&str>) -> Result<(), TransferError> {
    let tenant = list.named(keyspace);
    if tenant.is_some_and(|tenant| !matches!(tenant.phase, TenantPhase::Live | TenantPhase::Loading)) {
        return Err(TransferError::refusal(format!(
            "the tenant {keyspace} is deleted; nothing was changed\n  bring it back first"
        )));
    }
    let state = tenant.map(|tenant| state_id(&list.cluster, tenant.keyspace_id));
    match expected.filter(|_| expected != state.as_deref()) {
        None => Ok(()),
        Some(expected) => Err(TransferError::refusal(format!(
            "this rollback replaces the state {expected}, and that of {keyspace} is {}; nothing was changed",
            state.as_deref().unwrap_or("gone")
        ))),
    }
}

/// The tenant's own backups. `saved` is the newest safety copy of this order.
async fn own_folder(
    storage: &Storage,
    list: &TenantList,
    tenant: &TenantInfo,
    saved: Option<&Manifest>,
) -> Result<Folder, BackupError> {
    // An earlier release has saved and dropped that keyspace for the same order, and left a closed one in its place.
    let dropped = saved
        .and_then(|saved| saved.keyspace_id)
        .filter(|_| tenant.phase == TenantPhase::Loading);
    let owner = Owner::new(&tenant.uid).at(&list.cluster, dropped.unwrap_or(tenant.keyspace_id));
    Folder::of(storage, &tenant.name, owner).await
}

/// The keyspace that serves, with its revision. `None`: it does not respond, and the swap is forced. Wrong addresses and
/// refusals are errors even then.
async fn connect(
    endpoints: &Endpoints,
    tenant: &TenantInfo,
    force: bool,
) -> Result<Option<(EtcdSource, Revision)>, TransferError> {
    let connected = async {
        let mut source = endpoints
            .of_keyspace(&tenant.name)
            .source()
            .await?
            .without_lost_values();
        let (head, uid) = source.pin_tenant().await?;
        if (head.keyspace_id, uid.as_ref()) != (Some(tenant.keyspace_id), Some(&tenant.uid)) {
            return Err(TransferError::new(format!(
                "another keyspace than {} answers: it was replaced meanwhile, or --endpoint is wrong",
                tenant.name
            )));
        }
        Ok(Some((source, head.revision)))
    };
    if force {
        tokio::time::timeout(FORCE_WAIT, connected).await.unwrap_or(Ok(None))
    } else {
        connected.await
    }
}

/// The last step. Both ways return the revision that the keyspace goes on from.
struct Swap<'a> {
    run: &'a RestoreRun<'a>,
    target: &'a AdminTarget,
    stage: &'a Stage,
    freeze: FreezeRequest,
}

impl Swap<'_> {
    async fn after_saving(
        &self,
        source: &EtcdSource,
        cluster: &str,
        tenant: &TenantInfo,
        save_as: &str,
    ) -> Result<Revision, TransferError> {
        let (keyspace, meter) = (&self.target.keyspace, self.run.stages.frontend.meter("backing up"));
        let backups = Backups {
            source,
            storage: self.run.storage,
            keyspace: save_as,
            tenant: Some(&Tenant {
                name: tenant.name.clone(),
                uid: tenant.uid.clone(),
                moves: Default::default(),
            }),
            writer: &Writer::new(Some(WRITER.to_owned()), None),
            key: self.run.keys.first(),
            now: &now,
            report: &*meter,
        };
        // A run of an earlier release may have left it frozen, and a new leader then cannot list its leases.
        self.target.thaw().await?;
        let mut stored = backups.stored().await?;
        backups.full(&mut stored).await?;
        warn_of_lost_keys(source);
        for _ in 0..FREEZES_MAX {
            let saved = backups
                .last_changes(&mut stored, self.stage.freeze(self.freeze))
                .await?;
            let time = now();
            if let Some(revision) = self.stage.swap(saved).await? {
                info!("{keyspace} is backed up as {save_as} at revision {saved}");
                // A continuous backup cannot ask the replaced keyspace until when its last revision was the newest.
                let last = SavedKeyspace {
                    name: save_as.to_owned(),
                    saved: Mark {
                        time,
                        revision: saved.0,
                    },
                };
                let mut heartbeats = HeartbeatWriter::new(self.run.storage, backups.writer, Some(keyspace));
                let keyspaces = [(tenant.keyspace_id, last)].into();
                if let Err(error) = heartbeats.write(cluster, keyspaces, time, Some(time)).await {
                    warn!("the last seconds before the rollback are only in {save_as}: {error}");
                }
                return Ok(revision);
            }
        }
        Err(not_swapped(keyspace))
    }

    async fn without_saving(&self) -> Result<Revision, TransferError> {
        swap_unsaved(self.stage, self.freeze, &self.target.keyspace).await
    }
}

/// The newest revision that an earlier release may have saved before it dropped the keyspace. A backup does not say which keyspace
/// it has replaced, so all of this cluster count whose names are no keyspace's.
async fn revision_saved_before(storage: &Storage, list: &TenantList) -> Result<Option<Revision>, TransferError> {
    let mut names = storage.keyspaces().await?;
    names.retain(|name| list.named(owners::name_of(name)).is_none());
    let listings = stream::iter(&names).map(|name| storage.list_readable(name));
    let mut listings = listings.buffer_unordered(CONCURRENT_LISTINGS_MAX);
    let mut newest = None;
    while let Some((listing, _)) = listings.try_next().await? {
        let of_cluster = listing.manifests.iter().filter(|backup| backup.cluster == list.cluster);
        newest = newest.max(of_cluster.map(|backup| backup.content.through()).max());
    }
    Ok(newest)
}

/// Refuses to save under a name that stands for other keys. Returns the newest backup of an interrupted run.
async fn check_name(
    storage: &Storage,
    list: &TenantList,
    order: &Order,
    serving: Option<&TenantInfo>,
) -> Result<Option<Manifest>, TransferError> {
    let (mut listing, mut unreadable) = storage.list_readable(&order.id).await?;
    if let Some(backup) = unreadable.pop() {
        return Err(TransferError::new(format!(
            "{} has other backups, and {backup}; nothing was changed",
            order.id
        )));
    }
    let is_other = |backup: &Manifest| {
        backup.cluster != list.cluster || serving.is_some_and(|tenant| backup.keyspace_id != Some(tenant.keyspace_id))
    };
    if listing.manifests.iter().any(is_other)
        || list.named(owners::name_of(&order.id)).is_some()
        || order.id == order.keyspace
    {
        return Err(TransferError::refusal(format!(
            "{} is the name of a keyspace or of other backups, such as those of an earlier rollback; nothing was changed\n  \
             save the present keys of {} under another name",
            order.id, order.keyspace
        )));
    }
    Ok(listing.manifests.pop())
}
