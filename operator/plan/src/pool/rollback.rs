//! A claim's rollback. Its layout records the order first, so that it acts once, and one `RaftRestore` at a time carries it out.

use althing_crds::{
    BackupCluster, ClaimRollbackStatus, KeyspaceReplacement, RaftClusterPool, RaftRestore, RaftRestoreSpec,
    RollbackPhase, RollbackRecord, ShardLayout, names,
};

use super::condition;
use crate::{ConditionKind, Reason};

/// A change of the restore of a claim's layout.
#[derive(Clone, PartialEq, Debug)]
pub enum RestoreChange {
    /// Create it.
    Create(Box<RaftRestoreSpec>),
    /// Delete it, which cancels it unless it has ended.
    Delete,
}

fn phase(restore: &RaftRestore) -> RollbackPhase {
    match restore.status.as_ref().and_then(|status| status.phase.as_deref()) {
        Some(word) if word == Reason::Complete.word() => RollbackPhase::Complete,
        Some(word) if word == Reason::Failed.word() => RollbackPhase::Failed,
        Some(_) | None => RollbackPhase::Running,
    }
}

/// An order that changes nothing.
pub(super) fn ignored(time: &str) -> RollbackRecord {
    RollbackRecord {
        time: time.to_owned(),
        save_as: String::new(),
        state: None,
    }
}

/// The order that a layout is to have for a claim that was bound to it before. `is_busy`: its tenant is moving.
pub(super) fn record(
    wanted: Option<&str>,
    layout: &ShardLayout,
    restore: Option<&RaftRestore>,
    is_busy: bool,
) -> Option<RollbackRecord> {
    let (time, present) = (wanted?, layout.spec.claim_ref.as_ref()?.rollback.clone());
    let is_running = restore.is_some_and(|restore| phase(restore) == RollbackPhase::Running);
    if present.as_ref().is_some_and(|present| present.time == time) || is_busy || is_running {
        return present;
    }
    let (meta, status) = (&layout.metadata, layout.status.clone().unwrap_or_default());
    let ready = condition(&status.conditions, ConditionKind::Ready);
    let is_standby = ready.is_some_and(|ready| ready.reason == Reason::HomeElsewhere);
    let unique = format!(
        "{}/{}",
        meta.uid.as_deref().unwrap_or_default(),
        meta.generation.unwrap_or(0)
    );
    Some(RollbackRecord {
        time: time.to_owned(),
        save_as: format!("replaced-{}", names::digest(&unique)),
        state: status.state.filter(|_| !is_standby),
    })
}

/// What follows from the order that a layout has.
pub(super) fn carry_out(
    pool: &RaftClusterPool,
    layout: &ShardLayout,
    restore: Option<&RaftRestore>,
) -> (Option<RestoreChange>, Option<ClaimRollbackStatus>) {
    let order = layout.spec.claim_ref.as_ref().and_then(|claim| claim.rollback.as_ref());
    let is_ordered =
        |restore: &&RaftRestore| restore.spec.replace.as_ref().map(|one| &one.save_as) == order.map(|one| &one.save_as);
    let stale = restore.filter(|restore| !is_ordered(restore) && restore.metadata.deletion_timestamp.is_none());
    let mut change = stale.map(|_| RestoreChange::Delete);
    let Some(order) = order else { return (change, None) };
    let state = layout.status.as_ref().and_then(|status| status.state.as_ref());
    let (phase, message) = match (restore.filter(is_ordered), &order.state) {
        (_, None) => (
            RollbackPhase::Ignored,
            "it was not written while the claim served here".to_owned(),
        ),
        (Some(restore), _) => {
            let ready = restore
                .status
                .as_ref()
                .and_then(|one| condition(&one.conditions, ConditionKind::Ready));
            (
                phase(restore),
                ready.map_or_else(|| "it begins".to_owned(), |ready| ready.message.clone()),
            )
        }
        (None, ordered) if ordered.as_ref() != state => (
            RollbackPhase::Ignored,
            "the keys have been replaced or moved since".to_owned(),
        ),
        (None, Some(_)) => {
            let spec = restore_spec(pool, layout, order).filter(|_| restore.is_none());
            change = change.or(spec.map(|spec| RestoreChange::Create(Box::new(spec))));
            (RollbackPhase::Running, "it begins".to_owned())
        }
    };
    let time = order.time.clone();
    (change, Some(ClaimRollbackStatus { time, phase, message }))
}

fn restore_spec(pool: &RaftClusterPool, layout: &ShardLayout, order: &RollbackRecord) -> Option<RaftRestoreSpec> {
    let (backup, keyspace) = (pool.spec.template.backup.as_ref()?, &layout.spec.keyspace);
    Some(RaftRestoreSpec {
        cluster_ref: BackupCluster {
            name: layout.cluster_name().to_owned(),
        },
        keyspace: Some(keyspace.clone()),
        all_keyspaces: false,
        storage: backup.storage.clone(),
        pod_template: backup.pod_template.clone(),
        saved_keyspace: None,
        revision: None,
        time: Some(order.time.clone()),
        skip_unsaved: false,
        history: None,
        prefix: None,
        owns_prefix: false,
        no_login_needed: false,
        test: false,
        replace: Some(KeyspaceReplacement {
            state: order.state.clone(),
            keep_days: backup.schedule("").keep.days.or(Some(names::DAYS_KEPT)),
            ..KeyspaceReplacement::new(keyspace.clone(), order.save_as.clone())
        }),
    })
}
