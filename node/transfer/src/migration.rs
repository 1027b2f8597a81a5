//! Moves a keyspace while it serves. It keeps no state of its own: whatever a killed run has left, the next one
//! finds in the clusters, and finishes or undoes.

mod catch_up;
mod copy;
mod from_cluster;
mod from_etcd;
mod import;
mod resolution;
mod settings;

use std::cell::{Cell, OnceCell};
use std::time::Duration;

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::migration::{
    DepartureAction, LoadEvidence, LoadOutcome, MigrationState, MoverPhase, PreparationAction, SwitchRequest,
    SwitchStep,
};
use althing_admin::tenants::{Order, OrderState, TenantPhase};
use althing_admin::transfer::TransferReport;
use althing_backup::source::fence::FenceRecord;
use althing_backup::source::lease_keeper::LeaseKeeper;
use althing_backup::target::admin::AdminTarget;
use serde::{Deserialize, Serialize};
use tracing::info;

use self::from_cluster::Caller;
pub use self::import::{ImportRequest, import};
pub use self::resolution::{SwitchResolution, resolve};
use crate::destination::LIST_PAUSE;
use crate::endpoints::Endpoints;
use crate::error::TransferError;
use crate::frontend::{Frontend, Interruption, run_interruptibly, say_if_slow};
use crate::import::EtcdOptions;
use crate::import::cutover::{FOREIGN_FENCE, UNSTOPPED};

/// For the undoing after a failure.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

/// How often `--switch` asks again for a mover that is silent in its switch, such as after a pause of the target. About a minute.
const SILENT_POLLS_MAX: u32 = 240;

const IN_DOUBT: &str = "the source may still be stopped: run the command again, or `althing migrate` with --cancel";

const SILENT_SOURCE: &str = "waits for the source's members; check --from-admin";
const FORCED: &str = "the copy was swapped in by hand, so the migration is finished: the source drops its keys";

/// What the target is after the end of a load.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TargetState {
    /// It serves that load.
    Switched,
    /// It served a load that a person had swapped in, and the source has let the tenant go now.
    Forced,
    /// It has nothing of the name, and the source has ended a freeze.
    Thawed,
    /// It serves other keys under the name.
    Serving,
    /// It refuses clients until another load is swapped in.
    Closed,
    Absent,
}

/// The note of a prepared load. Later releases read it too.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum SwitchNote {
    Cluster { id: String, operation: u64 },
    Etcd { id: String, fence: FenceRecord },
}

/// Where a tenant is now.
pub enum MigrationSource {
    /// In another cluster of Althing.
    Cluster(Endpoints),
    /// In an etcd.
    Etcd(EtcdOptions),
}

/// How a tenant is moved.
#[derive(Default)]
pub struct MigrationRequest {
    /// Its port at the target; `None`: the one that it has.
    pub port: Option<u16>,
    /// By which the source refers to the target afterwards; `None`: by its id.
    pub target_name: Option<String>,
    /// Follows the source until [`switch`].
    pub is_manual: bool,
    /// The target has the settings of the source, whose members may be too old to tell them.
    pub has_same_settings: bool,
    /// The id of an order that is carried out once: the switch spends it, and so does [`cancel`].
    pub order: Option<String>,
    /// For which an etcd is watched after the switch, for writes that stay behind.
    pub watch_source: Duration,
}

struct Migration<'a> {
    request: &'a MigrationRequest,
    frontend: &'a dyn Frontend,
    caller: Caller,
    endpoints: Endpoints,
    target: AdminTarget,
    /// The load that a failure of this run ends.
    load: Cell<Option<u32>>,
    /// The keyspace that has served under the name, without keys, before this run.
    replaced: Cell<Option<u32>>,
    lease_keeper: OnceCell<LeaseKeeper>,
}

fn of_other_source(cluster: &str) -> TransferError {
    TransferError::new(format!(
        "a migration from another source, the cluster {cluster}, was interrupted in its switch\n  finish or cancel that one first"
    ))
}

/// The keyspace that a migration is about.
fn moved_keyspace(endpoints: &Endpoints) -> Result<AdminTarget, TransferError> {
    if endpoints.keyspace == DEFAULT_KEYSPACE {
        return Err(TransferError::refusal(
            "the keyspace default stays with its cluster\n  name another with --keyspace, or load it by `althing import`",
        ));
    }
    endpoints.check_loadable()?;
    endpoints.target()
}

fn report(keyspace: &str, has_switched: bool, summary: impl Into<String>) -> TransferReport {
    TransferReport {
        summary: summary.into(),
        keyspace: Some(keyspace.to_owned()),
        switched: Some(has_switched),
        ..TransferReport::default()
    }
}

impl MigrationSource {
    fn of_keyspace(self, keyspace: &str) -> Result<Self, TransferError> {
        let Self::Cluster(from) = self else { return Ok(self) };
        from.check_loadable()?;
        Ok(Self::Cluster(from.of_keyspace(keyspace)))
    }
}

/// Ends a migration, and lets its source serve again. One that is past its switch is finished instead.
pub async fn cancel(
    request: &MigrationRequest,
    source: MigrationSource,
    target: Endpoints,
    frontend: &dyn Frontend,
) -> Result<TransferReport, TransferError> {
    let migration = Migration::new(request, target, frontend, Caller::CancellingPerson)?;
    migration
        .cancel(&source.of_keyspace(&migration.endpoints.keyspace)?)
        .await
}

/// Moves the tenant of the target's keyspace. A failure undoes what has not switched.
pub async fn run(
    request: &MigrationRequest,
    source: MigrationSource,
    target: Endpoints,
    frontend: &dyn Frontend,
) -> Result<TransferReport, TransferError> {
    moved_keyspace(&target)?;
    let migration = Migration::new(request, target, frontend, Caller::Person)?;
    let source = source.of_keyspace(&migration.endpoints.keyspace)?;
    if matches!(&source, MigrationSource::Etcd(etcd) if !etcd.fence && !etcd.clients_stopped) {
        return Err(TransferError::refusal(format!(
            "the source is an etcd, and {UNSTOPPED}"
        )));
    }
    let ended = run_interruptibly(frontend, Box::pin(migration.migrate(&source))).await;
    migration.conclude(&source, ended).await
}

impl<'a> Migration<'a> {
    /// `person` is the caller unless there is an order.
    fn new(
        request: &'a MigrationRequest,
        endpoints: Endpoints,
        frontend: &'a dyn Frontend,
        person: Caller,
    ) -> Result<Self, TransferError> {
        endpoints.check_loadable()?;
        Ok(Self {
            request,
            frontend,
            caller: if request.order.is_some() { Caller::Job } else { person },
            target: endpoints.target()?,
            endpoints,
            load: Cell::default(),
            replaced: Cell::default(),
            lease_keeper: OnceCell::new(),
        })
    }

    fn order(&self, state: OrderState) -> Option<Order> {
        let (id, mut order) = (self.request.order.clone()?, Order::default());
        (order.keyspace, order.holder, order.id, order.state) =
            (self.endpoints.keyspace.clone(), id.clone(), id, state);
        Some(order)
    }

    fn is_in(&self, state: &MigrationState, wanted: OrderState) -> bool {
        self.order(wanted).is_some_and(|order| state.orders.contains(&order))
    }

    async fn migrate(&self, source: &MigrationSource) -> Result<TransferReport, TransferError> {
        let state = say_if_slow(self.target.migration(), "waits for the target's members; check --admin").await?;
        if self.is_in(&state, OrderState::Failed) {
            return Err(TransferError::refusal("this migration was cancelled"));
        }
        if let MigrationSource::Cluster(from) = source
            && let Some(left) = say_if_slow(from.target()?.migration(), SILENT_SOURCE).await?.departure
            && left.next_step(&self.target.migration().await?, LoadEvidence::None)
                == SwitchStep::ThawIfUnrivalled(LoadOutcome::UnderWay)
        {
            // Its load stays, because that proves to whoever thaws it that it was not swapped in.
            from_cluster::check_thaw(&left, LoadOutcome::UnderWay, self.caller)?;
        }
        // Any other load gives way once its loader is silent.
        let left = state
            .load
            .filter(|load| load.note.is_some() || (load.order.is_some() && load.order == self.request.order));
        let was_switching = left.as_ref().is_some_and(|load| load.note.is_some());
        let settled = self.settle(source, left.map(|load| load.id)).await?;
        if settled == TargetState::Forced {
            return Ok(report(&self.endpoints.keyspace, true, FORCED));
        } else if settled == TargetState::Switched {
            info!("has finished an interrupted switch");
        } else if was_switching {
            info!("has undone an interrupted switch, with its fence or freeze, and begins anew");
        }
        match source {
            MigrationSource::Cluster(from) => self.move_tenant(from).await,
            MigrationSource::Etcd(from) => self.move_from_etcd(from).await,
        }
    }

    /// After a failure, undoes what has not switched, and adds what has become of both ends.
    async fn conclude<T>(&self, source: &MigrationSource, ended: Result<T, TransferError>) -> Result<T, TransferError> {
        let (mut failure, id) = match (ended, self.load.get()) {
            (Err(failure), Some(id)) => (failure, id),
            (ended, _) => return ended,
        };
        failure.add_line(&match self.undo(source, id).await {
            Some(TargetState::Switched | TargetState::Forced) => {
                "the switch was complete by then: the target serves".to_owned()
            }
            Some(left) => format!(
                "this run has switched nothing, and {}",
                self.describe(left, source).await
            ),
            None if self.renews_leases() => {
                format!("{IN_DOUBT}; until then the tenant's leases can expire, with their keys")
            }
            None => format!("if the switch had begun, {IN_DOUBT}"),
        });
        Err(failure)
    }

    fn renews_leases(&self) -> bool {
        self.lease_keeper.get().is_some_and(LeaseKeeper::is_renewing)
    }

    /// Ends this run's load after a failure; `None` if that has failed too.
    async fn undo(&self, source: &MigrationSource, id: u32) -> Option<TargetState> {
        // An end that refuses fails within this time, and one that is silent does not.
        let attempt = async || tokio::time::timeout(SETTLE_TIMEOUT, self.settle(source, Some(id))).await;
        match attempt().await {
            Ok(settled) => return settled.ok(),
            Err(_) if !self.renews_leases() => return None,
            Err(_) => {}
        }
        let mut interruption = self.frontend.interruption().ok()?;
        info!(
            "the target or the etcd does not respond, so the fence stays; renews the tenant's leases until both do, or until Ctrl-C"
        );
        loop {
            tokio::select! {
                attempted = attempt() => if let Ok(settled) = attempted {
                    return settled.ok();
                },
                interrupted = &mut interruption => match interrupted {
                    Interruption::Hangup => interruption = self.frontend.interruption().ok()?,
                    Interruption::Interrupt | Interruption::Terminate => return None,
                },
            }
        }
    }

    /// Ends a load: it is swapped in if its tenant is handed over, and otherwise dropped.
    async fn settle(&self, source: &MigrationSource, id: Option<u32>) -> Result<TargetState, TransferError> {
        if let Some(id) = id {
            // From here on it is gone or prepared, whatever its mover does.
            self.target.cancel_load(id).await?;
            let load = self.target.migration().await?.load.filter(|load| load.id == id);
            if let Some(note) = load.and_then(|load| load.note) {
                let note = serde_json::from_str(&note)
                    .map_err(|error| TransferError::new(format!("a later release has begun the switch: {error}")))?;
                match (note, source) {
                    (SwitchNote::Cluster { id: cluster, operation }, MigrationSource::Cluster(from)) => {
                        self.decide(from, id, &cluster, operation).await?
                    }
                    (SwitchNote::Etcd { id: cluster, fence }, MigrationSource::Etcd(from)) => {
                        self.lift(from, id, &cluster, fence).await?
                    }
                    (SwitchNote::Cluster { id, .. } | SwitchNote::Etcd { id, .. }, _) => {
                        return Err(of_other_source(&id));
                    }
                }
                self.target.prepare(PreparationAction::Release(id)).await?;
            }
        }
        let mut told = None;
        if let MigrationSource::Cluster(from) = source {
            told = from_cluster::settle_departure(&from.target()?, &self.target, self.caller, id).await?;
        }
        Ok(match self.target.migration().await?.tenant {
            _ if matches!(told, Some(DepartureAction::HandOver(_))) => TargetState::Forced,
            _ if matches!(told, Some(DepartureAction::Confirm(_))) && id.is_none() => TargetState::Switched,
            Some(tenant) if Some(tenant.keyspace_id) == id => TargetState::Switched,
            None if matches!(told, Some(DepartureAction::Thaw(_))) => TargetState::Thawed,
            Some(tenant) if tenant.phase == TenantPhase::Live && Some(tenant.keyspace_id) != self.replaced.get() => {
                TargetState::Serving
            }
            Some(tenant) if tenant.phase == TenantPhase::Loading => TargetState::Closed,
            Some(_) | None => TargetState::Absent,
        })
    }

    /// Says in which state both ends are, after a load was dropped.
    async fn describe(&self, left: TargetState, source: &MigrationSource) -> String {
        let keyspace = &self.endpoints.keyspace;
        let of_source = match source {
            MigrationSource::Etcd(from) if self.is_fenced(from).await => FOREIGN_FENCE,
            MigrationSource::Etcd(_) => "it leaves the source as it was",
            MigrationSource::Cluster(_) => "it keeps no freeze at the source",
        };
        match left {
            TargetState::Serving | TargetState::Switched | TargetState::Forced => {
                format!("{of_source}. The target serves a keyspace {keyspace}: another run may have switched")
            }
            TargetState::Closed => format!("{of_source}. {keyspace} refuses clients until a migration fills it"),
            TargetState::Absent | TargetState::Thawed => of_source.to_owned(),
        }
    }

    async fn cancel(&self, source: &MigrationSource) -> Result<TransferReport, TransferError> {
        let before = self.target.migration().await?;
        let replaced = before.load.as_ref().and(before.tenant.as_ref());
        self.replaced.set(replaced.map(|tenant| tenant.keyspace_id));
        let load = before
            .load
            .filter(|load| load.order == self.request.order)
            .map(|load| load.id);
        let waits = "waits for the source or the target; a switch that has begun needs both";
        let left = say_if_slow(self.settle(source, load), waits).await?;
        let has_switched = matches!(left, TargetState::Switched | TargetState::Forced);
        if let Some(order) = self.order(OrderState::Failed) {
            self.target.record(&order).await?;
        }
        if let MigrationSource::Cluster(from) = source
            && self.request.order.is_none()
        {
            let (there, here) = (from.target()?.migration().await?, self.target.migration().await?);
            from_cluster::check_settled(&there, &here, self.caller)?;
        }
        let sentence = match load {
            _ if left == TargetState::Forced => FORCED.to_owned(),
            None if left == TargetState::Thawed => {
                "the switch is undone, and the source serves again; make sure that no other cluster serves the tenant"
                    .to_owned()
            }
            _ if has_switched => "the migration was past its switch, and is finished: the target serves".to_owned(),
            Some(_) => format!("the migration is cancelled, and {}", self.describe(left, source).await),
            None => "no migration is under way".to_owned(),
        };
        Ok(report(&self.endpoints.keyspace, has_switched, sentence))
    }
}

/// Has a migration switch that runs with [`MigrationRequest::is_manual`], and waits for that.
pub async fn switch(target: &Endpoints, port: Option<u16>) -> Result<TransferReport, TransferError> {
    let (keyspace, admin, mut known) = (&target.keyspace, moved_keyspace(target)?, None::<u32>);
    let (mut told, mut silent_polls) = (None, 0);
    loop {
        let state = admin.request_switch(SwitchRequest { port }).await?;
        if state.tenant.is_some_and(|tenant| Some(tenant.keyspace_id) == known) {
            return Ok(report(keyspace, true, format!("{keyspace} serves")));
        }
        // A mover that has reported, or has begun its switch, may only be late.
        let load = state
            .load
            .filter(|load| load.progress.is_some() || load.note.is_some() || known == Some(load.id));
        let Some(load) = load else {
            return Err(TransferError::new(format!(
                "no migration into {keyspace} reports to this cluster\n  see the output of `althing migrate --manual`"
            )));
        };
        known = Some(load.id);
        if let Some(progress) = load.progress {
            silent_polls = 0;
            if told.replace(progress.phase) != Some(progress.phase) && progress.phase != MoverPhase::Following {
                info!("{}", copy::describe(progress.phase));
            }
        } else {
            silent_polls += 1;
            if silent_polls == 1 {
                info!("waits for a report of `althing migrate --manual`");
            } else if silent_polls > SILENT_POLLS_MAX {
                return Err(TransferError::new(format!(
                    "`althing migrate --manual` no longer reports on {keyspace}\n  if it has ended in its switch, {IN_DOUBT}"
                )));
            }
        }
        tokio::time::sleep(LIST_PAUSE).await;
    }
}
