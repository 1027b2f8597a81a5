//! A claim's rollback. Its layout records the order first, so that it acts once, and one `RaftRestore` at a time carries it out.

use althing_admin::tenants::parse_state_id;
use althing_crds::{
    BackupCluster, ClaimRollbackStatus, KeyspaceReplacement, RaftClusterPool, RaftRestore, RaftRestoreSpec,
    RollbackPhase, RollbackRecord, ShardLayout, names,
};

use super::condition;
use crate::backup::rollback::AGAIN;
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
        withdrawn: false,
    }
}

/// The order that a layout is to have for a claim that was bound to it before. `is_busy`: its tenant is moving.
pub(super) fn record(
    wanted: Option<&str>,
    layout: &ShardLayout,
    restore: Option<&RaftRestore>,
    is_busy: bool,
) -> Option<RollbackRecord> {
    let present = layout.spec.claim_ref.as_ref()?.rollback.clone();
    let (meta, status) = (&layout.metadata, layout.status.clone().unwrap_or_default());
    let is_running = restore.is_some_and(|restore| phase(restore) == RollbackPhase::Running);
    // The next order would name the keys that this one has replaced.
    let is_unseen = restore.is_some_and(|restore| {
        let replaced = restore.spec.replace.as_ref().map(|replace| &replace.state);
        phase(restore) == RollbackPhase::Complete && replaced == Some(&status.state)
    });
    if is_unseen {
        return present;
    }
    let Some(time) = wanted else {
        let present = present.filter(|present| is_running || present.withdrawn)?;
        return Some(RollbackRecord {
            withdrawn: true,
            ..present
        });
    };
    let is_present = present
        .as_ref()
        .is_some_and(|present| present.time == time && !present.withdrawn);
    if is_present || is_busy || is_running {
        return present;
    }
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
        withdrawn: false,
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
    let is_wanted = |restore: &&RaftRestore| is_ordered(restore) && order.is_some_and(|order| !order.withdrawn);
    let stale = restore.filter(|restore| !is_wanted(restore) && restore.metadata.deletion_timestamp.is_none());
    let mut change = stale.map(|_| RestoreChange::Delete);
    let Some(order) = order else { return (change, None) };
    let state = layout.status.as_ref().and_then(|status| status.state.as_ref());
    let (phase, message) = match (restore.filter(is_ordered), &order.state) {
        (_, None) => (
            RollbackPhase::Ignored,
            "it was not written while the claim served here".to_owned(),
        ),
        (Some(_), _) if order.withdrawn => (RollbackPhase::Running, "it is being cancelled".to_owned()),
        (None, Some(ordered)) if order.withdrawn => {
            let [before, now] = [Some(ordered), state].map(|state| parse_state_id(state?));
            let is_replaced = before.zip(now).is_some_and(|(before, now)| before.0 == now.0 && before != now);
            if !is_replaced {
                return (change, None);
            }
            let message = "it was cancelled too late, and has replaced the keys; a rollback to a time before it undoes that";
            (RollbackPhase::Complete, message.to_owned())
        }
        (Some(restore), _) => {
            let ready = restore
                .status
                .as_ref()
                .and_then(|one| condition(&one.conditions, ConditionKind::Ready));
            // A claim's owner makes no RaftRestore.
            let message = ready.map_or("it begins", |ready| ready.message.trim_end_matches(AGAIN).trim_end());
            (phase(restore), message.to_owned())
        }
        (None, ordered) if ordered.as_ref() != state => (
            RollbackPhase::Ignored,
            "the keys have been replaced or moved since; if it is still meant, remove spec.rollbackTo, and set it again".to_owned(),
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
