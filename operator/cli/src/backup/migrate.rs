//! `migrate`: moves a keyspace here while it serves. It keeps no state of its own: whatever a killed run has left, the next one
//! finds in the clusters, and finishes or undoes.

mod copy;
mod from_cluster;
mod from_etcd;

use std::cell::Cell;
use std::time::Duration;

use althing_admin::migration::{MigrationState, MoverPhase, PreparationAction, SwitchRequest};
use althing_admin::tenants::{Order, OrderState};
use althing_backup::source::fence::FenceRecord;
use althing_backup::target::admin::AdminTarget;
use althing_crds::names::DEFAULT_KEYSPACE;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::args::{Members, Migrate};
use super::destination::{FEATURE_WAIT, LIST_PAUSE};
use super::failure::Failure;
use super::reach::{Here, Purpose, Reach};
use super::stages::run_interruptibly;
use super::tell;
use crate::error::Error;

/// For the undoing after a failure.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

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
}

fn of_other_source(cluster: &str) -> Failure {
    Failure::new(format!(
        "a migration from another source, the cluster {cluster}, was interrupted in its switch\n  finish or cancel that one first"
    ))
}

/// The state, once all members know migrations. Those of a new cluster take a moment to tell.
async fn supported(end: &AdminTarget) -> Result<MigrationState, Failure> {
    let began = tokio::time::Instant::now();
    loop {
        let state = end.migration().await?;
        if state.is_supported {
            return Ok(state);
        }
        if began.elapsed() > FEATURE_WAIT {
            return Err(Failure::new(format!(
                "a member of cluster {} runs a release without migrations\n  finish its upgrade",
                state.cluster
            )));
        }
        tokio::time::sleep(LIST_PAUSE).await;
    }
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
    let migration = Migration {
        args,
        target: reach.target()?,
        reach,
        load: Cell::default(),
    };
    if args.switch {
        return migration.request_switch().await;
    }
    let source = MigrationSource::of(args, here, &migration.reach.keyspace).await?;
    if args.cancel {
        return migration.cancel(&source).await;
    }
    let Some((_, mut failure)) = run_interruptibly(Box::pin(migration.migrate(&source))).await? else {
        return Ok(());
    };
    if let Some(id) = migration.load.get() {
        failure.add_line(
            match tokio::time::timeout(SETTLE_TIMEOUT, migration.settle(&source, Some(id))).await {
                Ok(Ok(true)) => "the switch was complete by then: the target serves",
                Ok(Ok(false)) => "nothing was switched, and the source is as it was",
                Ok(Err(_)) | Err(_) => {
                    "if the switch had begun, the source may still be stopped: run this again, or with --cancel"
                }
            },
        );
    }
    Err(failure)
}

impl Migration<'_> {
    fn order(&self, state: OrderState) -> Option<Order> {
        let (id, mut order) = (self.args.order.clone()?, Order::default());
        (order.keyspace, order.holder, order.id, order.state) = (self.reach.keyspace.clone(), id.clone(), id, state);
        Some(order)
    }

    fn is_in(&self, state: &MigrationState, wanted: OrderState) -> bool {
        self.order(wanted).is_some_and(|order| state.orders.contains(&order))
    }

    async fn migrate(&self, source: &MigrationSource) -> Result<(), Failure> {
        let state = supported(&self.target).await?;
        if self.is_in(&state, OrderState::Failed) {
            return Err(Failure::refusal("this migration was cancelled"));
        }
        // Any other load gives way once its loader is silent.
        let left = state
            .load
            .filter(|load| load.note.is_some() || (load.order.is_some() && load.order == self.args.order));
        self.settle(source, left.map(|load| load.id)).await?;
        match source {
            MigrationSource::Cluster(from) => self.move_tenant(from).await,
            MigrationSource::Etcd(from) => self.import(from).await,
        }
    }

    /// Ends a load: it is swapped in if its tenant is handed over, and otherwise dropped. Returns whether it serves.
    async fn settle(&self, source: &MigrationSource, id: Option<u32>) -> Result<bool, Failure> {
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
        if let MigrationSource::Cluster(from) = source {
            from_cluster::settle_departure(&from.target()?, &self.target).await?;
        }
        Ok(self
            .target
            .migration()
            .await?
            .tenant
            .is_some_and(|tenant| Some(tenant.keyspace_id) == id))
    }

    async fn cancel(&self, source: &MigrationSource) -> Result<(), Failure> {
        let before = self.target.migration().await?;
        let load = before
            .load
            .filter(|load| load.order == self.args.order)
            .map(|load| load.id);
        let has_switched = self.settle(source, load).await?;
        if let Some(order) = self.order(OrderState::Failed) {
            self.target.record(&order).await?;
        }
        let sentence = match load {
            _ if has_switched => "the migration was past its switch, and is finished: the target serves",
            Some(_) => "the migration is cancelled, and the source is as it was",
            None => "no migration is under way",
        };
        Ok(tell(
            self.args.output,
            sentence,
            &json!({"keyspace": self.reach.keyspace, "switched": has_switched}),
        )?)
    }

    async fn request_switch(&self) -> Result<(), Failure> {
        let (keyspace, mut request, mut known) = (&self.reach.keyspace, SwitchRequest::default(), None::<u32>);
        request.port = self.args.port;
        let mut told = None;
        loop {
            let state = self.target.request_switch(request).await?;
            if state.tenant.is_some_and(|tenant| Some(tenant.keyspace_id) == known) {
                return Ok(tell(
                    self.args.output,
                    &format!("{keyspace} serves"),
                    &json!({"keyspace": keyspace, "switched": true}),
                )?);
            }
            let Some(progress) = state.load.and_then(|load| load.progress) else {
                return Err(Failure::new(format!(
                    "no migration into {keyspace} reports to this cluster\n  see the output of `althing migrate --manual`"
                )));
            };
            known = Some(progress.load);
            if told.replace(progress.phase) != Some(progress.phase) && progress.phase != MoverPhase::Following {
                eprintln!("{}", copy::describe(progress.phase));
            }
            tokio::time::sleep(LIST_PAUSE).await;
        }
    }
}
