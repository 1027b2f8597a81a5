//! `migrate`: moves a keyspace here while it serves. It keeps no state of its own: whatever a killed run has left, the next one
//! finds in the clusters, and finishes or undoes.

mod catch_up;
mod copy;
mod from_cluster;
mod from_etcd;

use std::cell::{Cell, OnceCell};
use std::time::Duration;

use althing_admin::migration::{
    DepartureAction, LoadOutcome, MigrationState, MoverPhase, PreparationAction, SwitchRequest,
};
use althing_admin::tenants::{Order, OrderState, TenantPhase};
use althing_backup::source::fence::FenceRecord;
use althing_backup::source::lease_keeper::LeaseKeeper;
use althing_backup::target::admin::AdminTarget;
use althing_crds::names::DEFAULT_KEYSPACE;
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::from_cluster::Caller;
use super::args::{Members, Migrate};
use super::destination::LIST_PAUSE;
use super::failure::Failure;
use super::import::cutover::{FOREIGN_FENCE, UNSTOPPED};
use super::meter::say_if_slow;
use super::reach::{Here, Purpose, Reach};
use super::stages::{StopSignals, run_interruptibly};
use super::tell;
use crate::error::Error;

/// For the undoing after a failure.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

/// How often `--switch` asks again for a mover that is silent in its switch, such as after a pause of the target. About a minute.
const SILENT_POLLS_MAX: u32 = 240;

const IN_DOUBT: &str = "the source may still be stopped: run the migration again, or with --cancel";

const SILENT_SOURCE: &str = "waits for the source's members; check --from-admin";
const FORCED: &str = "the copy was swapped in by hand, so the migration is finished: the source drops its keys";

/// What the target is after the end of a load.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Settlement {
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

enum MigrationSource {
    Cluster(Reach),
    Etcd(Reach),
}

struct Migration<'a> {
    args: &'a Migrate,
    reach: Reach,
    target: AdminTarget,
    /// The load of this run.
    load: Cell<Option<u32>>,
    lease_keeper: OnceCell<LeaseKeeper>,
}

fn of_other_source(cluster: &str) -> Failure {
    Failure::new(format!(
        "a migration from another source, the cluster {cluster}, was interrupted in its switch\n  finish or cancel that one first"
    ))
}

impl MigrationSource {
    async fn of(args: &Migrate, here: Here<'_>, keyspace: &str) -> Result<Self, Error> {
        if args.from_cluster.is_none() && args.from_admin.is_empty() {
            return Reach::etcd(args.from.clone(), &args.login, args.from_server_name.clone()).map(Self::Etcd);
        }
        let members = Members {
            cluster: args.from_cluster.clone(),
            endpoint: args.from.clone(),
            admin: args.from_admin.clone(),
            cacert: args.login.from_cacert.clone(),
            cert: args.login.from_cert.clone(),
            key: args.login.from_key.clone(),
            server_name: args.from_server_name.clone(),
            user: args.login.from_user.clone(),
            keyspace: None,
        };
        Ok(Self::Cluster(
            Reach::of(&members, here, Purpose::Load).await?.of_keyspace(keyspace),
        ))
    }
}

/// The clusters on this machine share their addresses, and none knows the ports of another.
async fn check_local_port(args: &Migrate, here: Here<'_>, keyspace: &str) -> Result<(), Failure> {
    let Some(port) = args.port.filter(|_| args.members.admin.is_empty() && !args.cancel) else {
        return Ok(());
    };
    let (_, _, layouts) = crate::run::on_this_machine(here.place, here.plugin).await?;
    let mut others = layouts.iter().filter(|layout| layout.spec.keyspace != keyspace);
    match others.find(|layout| layout.spec.port == Some(port.into())) {
        Some(other) => Err(Failure::refusal(format!(
            "keyspace {} of {} has port {port} on this machine\n  name another with --port",
            other.spec.keyspace,
            other.cluster_name()
        ))),
        None => Ok(()),
    }
}

pub(super) async fn run(args: &Migrate, here: Here<'_>) -> Result<(), Failure> {
    if args
        .members
        .keyspace
        .as_deref()
        .is_none_or(|name| name == DEFAULT_KEYSPACE)
    {
        return Err(Failure::refusal(
            "the keyspace default stays with its cluster\n  name another with --keyspace, or load it by `althing import`",
        ));
    }
    let reach = Reach::of(&args.members, here, Purpose::Load).await?;
    check_local_port(args, here, &reach.keyspace).await?;
    let migration = Migration {
        args,
        target: reach.target()?,
        reach,
        load: Cell::default(),
        lease_keeper: OnceCell::new(),
    };
    if args.switch {
        return migration.request_switch().await;
    }
    let source = MigrationSource::of(args, here, &migration.reach.keyspace).await?;
    if args.cancel {
        return migration.cancel(&source).await;
    }
    if matches!(source, MigrationSource::Etcd(_)) && !args.fence && !args.facts.clients_stopped {
        return Err(Failure::refusal(format!("the source is an etcd, and {UNSTOPPED}")));
    }
    let Some((_, mut failure)) = run_interruptibly(Box::pin(migration.migrate(&source))).await? else {
        return Ok(());
    };
    if let Some(id) = migration.load.get() {
        failure.add_line(&match migration.undo(&source, id).await {
            Some(Settlement::Switched | Settlement::Forced) => {
                "the switch was complete by then: the target serves".to_owned()
            }
            Some(left) => format!(
                "this run has switched nothing, and {}",
                migration.describe(left, &source).await
            ),
            None if migration.renews_leases() => {
                format!("{IN_DOUBT}; until then the tenant's leases can expire, with their keys")
            }
            None => format!("if the switch had begun, {IN_DOUBT}"),
        });
    }
    Err(failure)
}

impl Migration<'_> {
    fn order(&self, state: OrderState) -> Option<Order> {
        let (id, mut order) = (self.args.order.clone()?, Order::default());
        (order.keyspace, order.holder, order.id, order.state) = (self.reach.keyspace.clone(), id.clone(), id, state);
        Some(order)
    }

    fn caller(&self) -> Caller {
        match (&self.args.order, self.args.cancel) {
            (Some(_), _) => Caller::Job,
            (None, false) => Caller::Person,
            (None, true) => Caller::CancellingPerson,
        }
    }

    fn is_in(&self, state: &MigrationState, wanted: OrderState) -> bool {
        self.order(wanted).is_some_and(|order| state.orders.contains(&order))
    }

    async fn migrate(&self, source: &MigrationSource) -> Result<(), Failure> {
        let state = say_if_slow(self.target.migration(), "waits for the target's members; check --admin").await?;
        if self.is_in(&state, OrderState::Failed) {
            return Err(Failure::refusal("this migration was cancelled"));
        }
        if let MigrationSource::Cluster(from) = source
            && let Some(left) = say_if_slow(from.target()?.migration(), SILENT_SOURCE).await?.departure
            && let outcome @ Some(LoadOutcome::UnderWay) = left.outcome(&self.target.migration().await?)
        {
            // Its load stays, because that proves to whoever thaws it that it was not swapped in.
            from_cluster::check_thaw(&left, outcome, self.caller())?;
        }
        // Any other load gives way once its loader is silent.
        let left = state
            .load
            .filter(|load| load.note.is_some() || (load.order.is_some() && load.order == self.args.order));
        let was_switching = left.as_ref().is_some_and(|load| load.note.is_some());
        let settled = self.settle(source, left.map(|load| load.id)).await?;
        if settled == Settlement::Forced {
            let fields = json!({"keyspace": self.reach.keyspace, "switched": true});
            return Ok(tell(self.args.output, FORCED, &fields)?);
        } else if settled == Settlement::Switched {
            eprintln!("has finished an interrupted switch");
        } else if was_switching {
            eprintln!("has undone an interrupted switch, with its fence or freeze, and begins anew");
        }
        match source {
            MigrationSource::Cluster(from) => self.move_tenant(from).await,
            MigrationSource::Etcd(from) => self.import(from).await,
        }
    }

    fn renews_leases(&self) -> bool {
        self.lease_keeper.get().is_some_and(LeaseKeeper::is_renewing)
    }

    /// Ends this run's load after a failure; `None` if that has failed too.
    async fn undo(&self, source: &MigrationSource, id: u32) -> Option<Settlement> {
        // An end that refuses fails within this time, and one that is silent does not.
        let attempt = async || tokio::time::timeout(SETTLE_TIMEOUT, self.settle(source, Some(id))).await;
        match attempt().await {
            Ok(settled) => return settled.ok(),
            Err(_) if !self.renews_leases() => return None,
            Err(_) => {}
        }
        let mut signals = StopSignals::listen().ok()?;
        eprintln!(
            "the target or the etcd does not respond, so the fence stays; renews the tenant's leases until both do, or until Ctrl-C"
        );
        loop {
            tokio::select! {
                attempted = attempt() => if let Ok(settled) = attempted {
                    return settled.ok();
                },
                _ = signals.next() => return None,
            }
        }
    }

    /// Ends a load: it is swapped in if its tenant is handed over, and otherwise dropped.
    async fn settle(&self, source: &MigrationSource, id: Option<u32>) -> Result<Settlement, Failure> {
        if let Some(id) = id {
            // From here on it is gone or prepared, whatever its mover does.
            self.target.cancel_load(id).await?;
            let load = self.target.migration().await?.load.filter(|load| load.id == id);
            if let Some(note) = load.and_then(|load| load.note) {
                let note = serde_json::from_str(&note)
                    .map_err(|error| Failure::new(format!("a later release has begun the switch: {error}")))?;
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
            told = from_cluster::settle_departure(&from.target()?, &self.target, self.caller(), id).await?;
        }
        Ok(match self.target.migration().await?.tenant {
            _ if matches!(told, Some(DepartureAction::HandOver(_))) => Settlement::Forced,
            _ if matches!(told, Some(DepartureAction::Confirm(_))) && id.is_none() => Settlement::Switched,
            Some(tenant) if Some(tenant.keyspace_id) == id => Settlement::Switched,
            None if matches!(told, Some(DepartureAction::Thaw(_))) => Settlement::Thawed,
            Some(tenant) if tenant.phase == TenantPhase::Live => Settlement::Serving,
            Some(tenant) if tenant.phase == TenantPhase::Loading => Settlement::Closed,
            Some(_) | None => Settlement::Absent,
        })
    }

    /// Says in which state both ends are, after a load was dropped.
    async fn describe(&self, left: Settlement, source: &MigrationSource) -> String {
        let keyspace = &self.reach.keyspace;
        let of_source = match source {
            MigrationSource::Etcd(from) if self.is_fenced(from).await => FOREIGN_FENCE,
            MigrationSource::Etcd(_) => "it leaves the source as it was",
            MigrationSource::Cluster(_) => "it keeps no freeze at the source",
        };
        match left {
            Settlement::Serving | Settlement::Switched | Settlement::Forced => {
                format!("{of_source}. The target serves a keyspace {keyspace}: another run may have switched")
            }
            Settlement::Closed => format!("{of_source}. {keyspace} refuses clients until a migration fills it"),
            Settlement::Absent | Settlement::Thawed => of_source.to_owned(),
        }
    }

    async fn cancel(&self, source: &MigrationSource) -> Result<(), Failure> {
        let before = self.target.migration().await?;
        let load = before
            .load
            .filter(|load| load.order == self.args.order)
            .map(|load| load.id);
        let waits = "waits for the source or the target; a switch that has begun needs both";
        let left = say_if_slow(self.settle(source, load), waits).await?;
        let has_switched = matches!(left, Settlement::Switched | Settlement::Forced);
        if let Some(order) = self.order(OrderState::Failed) {
            self.target.record(&order).await?;
        }
        if let MigrationSource::Cluster(from) = source
            && self.args.order.is_none()
        {
            let (there, here) = (from.target()?.migration().await?, self.target.migration().await?);
            from_cluster::check_settled(&there, &here, self.caller())?;
        }
        let sentence = match load {
            _ if left == Settlement::Forced => FORCED.to_owned(),
            None if left == Settlement::Thawed => {
                "the switch is undone, and the source serves again; make sure that no other cluster serves the tenant"
                    .to_owned()
            }
            _ if has_switched => "the migration was past its switch, and is finished: the target serves".to_owned(),
            Some(_) => format!("the migration is cancelled, and {}", self.describe(left, source).await),
            None => "no migration is under way".to_owned(),
        };
        Ok(tell(
            self.args.output,
            &sentence,
            &json!({"keyspace": self.reach.keyspace, "switched": has_switched}),
        )?)
    }

    async fn request_switch(&self) -> Result<(), Failure> {
        let (keyspace, mut request, mut known) = (&self.reach.keyspace, SwitchRequest::default(), None::<u32>);
        request.port = self.args.port;
        let (mut told, mut silent_polls) = (None, 0);
        loop {
            let state = self.target.request_switch(request).await?;
            if state.tenant.is_some_and(|tenant| Some(tenant.keyspace_id) == known) {
                return Ok(tell(
                    self.args.output,
                    &format!("{keyspace} serves"),
                    &json!({"keyspace": keyspace, "switched": true}),
                )?);
            }
            // A mover that has reported, or has begun its switch, may only be late.
            let load = state
                .load
                .filter(|load| load.progress.is_some() || load.note.is_some() || known == Some(load.id));
            let Some(load) = load else {
                return Err(Failure::new(format!(
                    "no migration into {keyspace} reports to this cluster\n  see the output of `althing migrate --manual`"
                )));
            };
            known = Some(load.id);
            if let Some(progress) = load.progress {
                silent_polls = 0;
                if told.replace(progress.phase) != Some(progress.phase) && progress.phase != MoverPhase::Following {
                    eprintln!("{}", copy::describe(progress.phase));
                }
            } else {
                silent_polls += 1;
                if silent_polls == 1 {
                    eprintln!("waits for a report of `althing migrate --manual`");
                } else if silent_polls > SILENT_POLLS_MAX {
                    return Err(Failure::new(format!(
                        "`althing migrate --manual` no longer reports on {keyspace}\n  if it has ended in its switch, {IN_DOUBT}"
                    )));
                }
            }
            tokio::time::sleep(LIST_PAUSE).await;
        }
    }
}
