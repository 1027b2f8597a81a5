//! Moves a tenant between two clusters, by the protocol of `althing_admin::migration`.

use std::time::Duration;

use althing_admin::KeyspaceRequest;
use althing_admin::migration::{
    Departure, DepartureAction, DeparturePhase, FREEZE_SECONDS_MAX, LoadEvidence, LoadOutcome, MigrationState,
    PreparationAction, SwitchStep,
};
use althing_admin::staging::{FreezeRequest, StageRequest};
use althing_admin::tenants::{OrderState, TenantPhase, state_id};
use althing_admin::transfer::TransferReport;
use althing_backup::target::admin::AdminTarget;
use althing_backup::{LoginNeed, Source};
use indicatif::HumanCount;
use jiff::Timestamp;
use serde_json::json;

use super::copy::{CopyPlan, ReadyCopy};
use super::settings::SettingsChange;
use super::{Migration, SwitchNote, of_other_source, report};
use crate::endpoints::Endpoints;
use crate::error::TransferError;

fn is_handed_over(state: &MigrationState, operation: u64) -> bool {
    state
        .departure
        .as_ref()
        .is_some_and(|departure| departure.operation == operation && departure.phase != DeparturePhase::Frozen)
}

fn freeze_ended() -> TransferError {
    TransferError::new(format!(
        "the switch was undone, or has taken more than {FREEZE_SECONDS_MAX} s, after which a source that is up thaws the keyspace"
    ))
}

/// Who runs the command, which decides about a source that was lost in its switch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    /// Has an order. It leaves that to the operator, which can ask the other clusters for the tenant.
    Job,
    Person,
    /// Says that no other cluster has served the tenant from a backup.
    CancellingPerson,
}

/// Tells the source what has become of a load that is not under way any more. Returns the first step that it has taken.
/// `ended_load` is one that this run has just ended.
pub(super) async fn settle_departure(
    source: &AdminTarget,
    target: &AdminTarget,
    caller: Caller,
    ended_load: Option<u32>,
) -> Result<Option<DepartureAction>, TransferError> {
    let Some(left) = source.migration().await?.departure else {
        return Ok(None);
    };
    let here = target.migration().await?;
    let action = match left.next_step(&here, ended_load.map_or(LoadEvidence::None, LoadEvidence::Dropped)) {
        SwitchStep::TellSource(action) => action,
        // The load has an order, whose next run ends it.
        SwitchStep::ThawIfUnrivalled(LoadOutcome::UnderWay) if caller != Caller::CancellingPerson => return Ok(None),
        SwitchStep::ThawIfUnrivalled(outcome) => {
            check_thaw(&left, outcome, caller)?;
            DepartureAction::Thaw(left.operation)
        }
        SwitchStep::Idle | SwitchStep::Swap(_) | SwitchStep::NeedsPerson => return Ok(None),
    };
    let told = source.depart(action.clone()).await?;
    // The freeze may have ended the other way just before.
    match (&action, is_handed_over(&told, left.operation)) {
        (DepartureAction::HandOver(_), true) => drop(source.depart(DepartureAction::Confirm(left.operation)).await?),
        (DepartureAction::HandOver(_), false) | (DepartureAction::Thaw(_), true) => return Ok(None),
        // Nobody may swap it in beside a source that serves again.
        (DepartureAction::Thaw(_), false) if left.outcome(&here) == Some(LoadOutcome::UnderWay) => {
            if let Some(load) = here.load.filter(|load| load.note.is_some()) {
                target.prepare(PreparationAction::Abort(load.id)).await?;
            }
        }
        _ => {}
    }
    Ok(Some(action))
}

/// Fails if this caller must not end the freeze.
pub(super) fn check_thaw(left: &Departure, outcome: LoadOutcome, caller: Caller) -> Result<(), TransferError> {
    if left.is_in_doubt && caller != Caller::CancellingPerson {
        return Err(in_doubt(left, Some(outcome), caller));
    }
    Ok(())
}

fn in_doubt(left: &Departure, outcome: Option<LoadOutcome>, caller: Caller) -> TransferError {
    let (keyspace, uid, to) = (&left.keyspace, &left.uid, &left.to_name);
    let advice = match outcome {
        Some(LoadOutcome::Deleted) => {
            format!("its copy in {to} is deleted: undo that deletion and run the migration again, or")
        }
        Some(LoadOutcome::Purging) => format!("its copy in {to} is being purged, so these may be its last keys;"),
        Some(LoadOutcome::Replaced) => {
            format!("{to} has the tenant, but not from that switch's copy, so it may lack keys;")
        }
        Some(LoadOutcome::Forgotten) => format!(
            "{to} has purged a tenant that has moved on since, so a third cluster may serve this one\n  \
             look for {uid} with `althing tenants` in each cluster, and"
        ),
        _ if caller == Caller::Job => {
            "the operator opens it if no other cluster has the tenant; without one, check that yourself, and use --cancel without --order\n  otherwise"
                .to_owned()
        }
        _ => format!(
            "if no other cluster has served it since, by a swap or from a backup, run the migration to {to} with --cancel\n  otherwise"
        ),
    };
    TransferError::new(format!(
        "{keyspace} is closed, because its cluster was lost in a switch to cluster {to}\n  \
         {advice} see \"If the source keeps the tenant closed\" in docs/operate/move-tenants.md"
    ))
}

/// Fails if the source keeps the tenant closed, or serves it beside the target.
pub(super) fn check_settled(
    source: &MigrationState,
    target: &MigrationState,
    caller: Caller,
) -> Result<(), TransferError> {
    if let Some(closed) = source.departure.as_ref().filter(|left| left.is_in_doubt) {
        return Err(in_doubt(closed, closed.outcome(target), caller));
    }
    let served = |state: &MigrationState| {
        let tenant = state.tenant.clone().filter(|tenant| tenant.phase == TenantPhase::Live);
        tenant.map(|tenant| tenant.uid)
    };
    match served(source).filter(|uid| served(target).as_ref() == Some(uid)) {
        Some(uid) => Err(TransferError::new(format!(
            "both clusters have tenant {uid}, and each may have writes that the other lacks\n  \
             point all clients at one, back up the other, and delete it there"
        ))),
        None => Ok(()),
    }
}

/// The tenant's settings at the member that has answered last, which is the leader.
async fn layout(
    source: &AdminTarget,
    port: Option<u16>,
    change: &SettingsChange,
) -> Result<KeyspaceRequest, TransferError> {
    let mut present = source
        .status()
        .await?
        .map(|keyspace| keyspace.settings())
        .ok_or_else(|| TransferError::new("the source has dropped the keyspace"))?;
    change.carry(&mut present);
    Ok(KeyspaceRequest {
        port: port.or(present.port),
        ..present
    })
}

impl Migration<'_> {
    /// Has the source decide about a prepared load, and swaps or aborts that.
    pub(super) async fn decide(
        &self,
        from: &Endpoints,
        load: u32,
        cluster: &str,
        operation: u64,
    ) -> Result<(), TransferError> {
        let source = from.target()?;
        let there = source.migration().await?;
        if there.cluster != cluster {
            return Err(of_other_source(cluster));
        }
        // A person may have swapped it in while the source was silent.
        if self.target.migration().await?.load.is_none_or(|kept| kept.id != load) {
            return Ok(());
        }
        if let Some(left) = there.departure.filter(|left| left.operation == operation) {
            check_thaw(&left, LoadOutcome::UnderWay, self.caller)?;
        }
        if is_handed_over(&source.depart(DepartureAction::Thaw(operation)).await?, operation) {
            self.target.swap_prepared(load).await?;
        } else {
            self.target.prepare(PreparationAction::Abort(load)).await?;
        }
        Ok(())
    }

    pub(super) async fn move_tenant(&self, from: &Endpoints) -> Result<TransferReport, TransferError> {
        let (keyspace, admin) = (&self.endpoints.keyspace, from.target()?);
        // The mover that has brought it to the source may have died before its last step.
        settle_departure(&self.target, &admin, self.caller, None).await?;
        let (there, here) = (admin.migration().await?, self.target.migration().await?);
        if there.cluster == here.cluster {
            return Err(TransferError::refusal("source and target are the same cluster"));
        }
        let left = there
            .departure
            .as_ref()
            .filter(|departure| departure.phase != DeparturePhase::Frozen);
        let present = here
            .tenant
            .as_ref()
            .filter(|tenant| tenant.phase != TenantPhase::Dropping);
        if self.is_in(&here, OrderState::Done)
            || left.zip(present).is_some_and(|(left, present)| left.uid == present.uid)
        {
            return Ok(report(keyspace, true, format!("{keyspace} has moved already")));
        }
        check_settled(&there, &here, self.caller)?;
        let Some(tenant) = there.tenant.filter(|tenant| tenant.phase == TenantPhase::Live) else {
            let gone = left
                .map(|left| format!(": it has left for cluster {}", left.to_name))
                .unwrap_or_default();
            return Err(TransferError::new(format!(
                "the source serves no keyspace {keyspace}{gone}"
            )));
        };
        if let Some(other) = present {
            return Err(TransferError::new(format!(
                "the target has a keyspace {keyspace} already, of tenant {}\n  a move creates it, so choose another cluster. Delete and purge that tenant only if nobody needs its keys: it may be the one that has moved before",
                other.uid
            )));
        }
        let mut source = from.source().await?;
        let (head, _) = source.pin_tenant().await?;
        if (&head.cluster, head.keyspace_id) != (&there.cluster, Some(tenant.keyspace_id)) {
            return Err(TransferError::new(
                "the source's client and admin endpoints lead to different keyspaces",
            ));
        }
        let change = SettingsChange::check(there.settings, here.settings, self.request.has_same_settings)?;
        let (mut request, mut first) = (
            StageRequest::default(),
            layout(&admin, self.request.port, &change).await?,
        );
        if first.client_authorities.is_some() && !self.endpoints.has_authorities() {
            return Err(TransferError::refusal(format!(
                "{keyspace} has client CAs, so its target needs TLS"
            )));
        }
        if !self.target.tenants().await?.is_closed_by_default() {
            let has_policy =
                !first.history.is_empty() || first.inherited_history.is_some_and(|policy| !policy.is_empty());
            let loss = if admin.tenants().await?.is_closed_by_default() {
                Some(format!("open {keyspace} to all of its clients"))
            } else {
                has_policy.then(|| format!("drop the settings of {keyspace}"))
            };
            if let Some(loss) = loss {
                return Err(TransferError::refusal(format!(
                    "the target has members of 0.1, which would {loss}\n  upgrade the target first"
                )));
            }
        }
        // A port that is taken is refused before the copy, unless the switch may still name another.
        first.port.take_if(|_| self.request.is_manual);
        (request.uid, request.is_move, request.layout) = (Some(tenant.uid.clone()), true, Some(first));
        request.needs_login = source.login_need().await? != LoginNeed::Open;
        let switch = async |ReadyCopy {
                                mut work,
                                stage,
                                load,
                                port,
                            }: ReadyCopy<'_>| {
            // The last catch-up has listed the leases, so the source has a lessor. None can begin its term in a frozen keyspace.
            let name = self.request.target_name.as_ref();
            let freeze = DepartureAction::Freeze {
                from: state_id(&there.cluster, tenant.keyspace_id),
                to: state_id(&here.cluster, load),
                to_name: name.unwrap_or(&here.cluster).clone(),
            };
            let operation = admin
                .depart(freeze)
                .await?
                .departure
                .ok_or_else(freeze_ended)?
                .operation;
            let prepare = async {
                let note = json!(SwitchNote::Cluster {
                    id: there.cluster.clone(),
                    operation
                })
                .to_string();
                let clients = work.move_users().await?;
                let layout = Some(Box::new(layout(&admin, port, &change).await?));
                self.target
                    .prepare(PreparationAction::Prepare { id: load, note, layout })
                    .await?;
                work.hurry().await?;
                let imported = work
                    .finish_move(clients, Timestamp::now().as_duration().unsigned_abs())
                    .await?;
                // It has nothing to freeze, and checks all that the swap needs.
                stage.freeze(FreezeRequest::default()).await?;
                Ok::<_, TransferError>(imported.revision)
            };
            let revision = tokio::time::timeout(Duration::from_secs(FREEZE_SECONDS_MAX), prepare)
                .await
                .map_err(|_| freeze_ended())??;
            if !is_handed_over(&admin.depart(DepartureAction::HandOver(operation)).await?, operation) {
                return Err(freeze_ended());
            }
            stage.swap(revision).await?;
            admin.depart(DepartureAction::Confirm(operation)).await?;
            Ok(revision)
        };
        let stage = self.open(request).await?;
        let (revision, progress) = self.copy(&source, CopyPlan::new(&stage), switch).await?;
        let sentence = format!(
            "{keyspace} has moved, and goes on from revision {revision}; {} keys were the same in both clusters",
            HumanCount(progress.compared)
        );
        Ok(TransferReport {
            revision: Some(revision.0),
            changes: Some(progress.changes),
            bytes: Some(progress.bytes),
            compared: Some(progress.compared),
            ..report(keyspace, true, sentence)
        })
    }
}
