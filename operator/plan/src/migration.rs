//! Plans one `KeyspaceMigration`. Its order in the target cluster says whether it has switched, so the status may be lost at any time.

use althing_admin::migration::{
    DepartureAction, DeparturePhase, IncomingLoad, LoadEvidence, MigrationState, MoverPhase, SwitchStep,
};
use althing_admin::tenants::{OrderState, TenantPhase};
use althing_crds::MigrationPhase;

use crate::backup::run::JobSeen;
use crate::layout::Obstacle;
use crate::{ConditionKind, ConditionState, ConditionStatus, Reason};

/// For which a source keeps a tenant that it has served beside the target.
pub const TWIN_GRACE_SECONDS: u64 = 30 * 86_400;

const MANUAL: &str = "docs/operate/move-tenants.md";

/// The observed state.
#[derive(Clone, Debug, Default)]
pub struct MigrationObserved {
    /// The id of its order.
    pub order: String,
    /// Whether it is being deleted.
    pub deleting: bool,
    /// Whether its source is a cluster.
    pub is_move: bool,
    /// Whether an earlier object of its name has switched. Git, or a restore of Kubernetes' objects, may have brought it back.
    pub is_repeated: bool,
    /// Whether it may switch.
    pub may_switch: bool,
    /// Why it can neither begin nor switch.
    pub obstacle: Option<Obstacle>,
    /// What the target knows; `None` if it does not answer.
    pub target: Option<MigrationState>,
    /// The same for a source that is a cluster.
    pub source: Option<MigrationState>,
    /// Whether the source's `RaftCluster` exists, and is not being deleted.
    pub is_source_declared: bool,
    /// Whether the source has served the tenant beside the target.
    pub had_twin: bool,
    /// Whether the layout still means the source.
    pub is_layout_at_source: bool,
    /// `None`: there is none.
    pub job: Option<JobSeen>,
    /// What the Job has reported of an etcd.
    pub later_writes: Option<i64>,
    /// Whether its source is an etcd that gets a fence.
    pub is_fenced: bool,
    /// Whether its source is an etcd without a fence, and nobody has said that its clients are stopped.
    pub may_lose_writes: bool,
    /// Whether the tenant was at the target when it began.
    pub is_in_place: bool,
    /// Why its present Job has failed last. A restarted pod looks healthy until it fails again.
    pub last_failure: Option<String>,
}

/// A step. Each is safe to repeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MigrationStep {
    /// Have a Job that copies.
    Copy,
    /// The same, and let it switch.
    Switch,
    /// Swap in this load, whose tenant the source has handed over.
    Swap(u32),
    /// Have the layout follow its tenant.
    Redirect,
    /// Have the source end this freeze by a handover: a person has swapped its load in.
    HandOver(u64),
    /// Delete the tenant in the source, which had thawed it before a person swapped its load in.
    DeleteTwin,
    /// Tell the source that the tenant of this freeze has arrived.
    Confirm(u64),
    /// Have a Job that finishes or undoes a switch that has begun.
    Undo,
    /// Spend the order, which drops its load.
    SpendOrder,
    /// Delete the Job, and remove the finalizer.
    Release,
}

/// What to do now, and what to say.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MigrationPlan {
    /// The next step.
    pub step: Option<MigrationStep>,
    /// `None`: it is unknown.
    pub phase: Option<MigrationPhase>,
    /// The reason of its conditions.
    pub state: Obstacle,
}

/// A state that passes, or with `stuck` needs a person.
#[must_use]
pub fn state(reason: Reason, message: impl Into<String>, stuck: bool) -> Obstacle {
    Obstacle {
        reason,
        message: message.into(),
        stuck,
    }
}

impl MigrationPlan {
    /// One without a step.
    #[must_use]
    pub fn new(phase: Option<MigrationPhase>, state: Obstacle) -> Self {
        Self {
            step: None,
            phase,
            state,
        }
    }

    /// Ready, Progressing and Degraded.
    #[must_use]
    pub fn conditions(&self) -> Vec<ConditionState> {
        let (is_complete, Obstacle { reason, message, stuck }) =
            (self.phase == Some(MigrationPhase::Complete), &self.state);
        let kinds = [
            (ConditionKind::Ready, is_complete && !stuck),
            (ConditionKind::Progressing, !is_complete && !stuck),
            (ConditionKind::Degraded, *stuck),
        ];
        Vec::from(kinds.map(|(kind, holds)| ConditionState {
            kind,
            status: if holds {
                ConditionStatus::True
            } else {
                ConditionStatus::False
            },
            reason: *reason,
            message: message.clone(),
        }))
    }
}

impl MigrationObserved {
    /// Its own load.
    #[must_use]
    pub fn load(&self) -> Option<&IncomingLoad> {
        self.target
            .as_ref()?
            .load
            .as_ref()
            .filter(|load| load.order.as_ref() == Some(&self.order))
    }

    /// Its order's state, once that is recorded.
    #[must_use]
    pub fn outcome(&self) -> Option<OrderState> {
        Some(
            self.target
                .as_ref()?
                .orders
                .iter()
                .find(|order| order.id == self.order)?
                .state,
        )
    }

    fn trouble(&self) -> Option<Obstacle> {
        let (JobSeen::Running { trouble: Some(message) } | JobSeen::Failed { message }) = self.job.as_ref()? else {
            return None;
        };
        Some(state(Reason::JobFailing, message, true))
    }

    fn imported(&self) -> Obstacle {
        let arrived = |reason, etcd: &str| {
            let message = format!("the keys have arrived; start the clients with the layout's Secret. {etcd}");
            state(reason, message, false)
        };
        match (self.later_writes, &self.job) {
            (Some(0), _) => arrived(Reason::Complete, "The etcd had no later write while it was watched"),
            (Some(_), _) => {
                let message = "the target serves, but keys have changed in the etcd after the switch, and those changes stay behind. The Job's log names the first; stop its writer, and copy them";
                state(Reason::LaterWrites, message, true)
            }
            (None, _) if self.is_fenced => arrived(Reason::Complete, "The etcd was fenced"),
            (None, Some(JobSeen::Starting | JobSeen::Running { trouble: None })) => {
                arrived(Reason::Complete, "Its Job watches the etcd for later writes")
            }
            (None, _) => arrived(
                Reason::SourceUnwatched,
                "Nothing watches the etcd, so later writes may stay behind unnoticed: before you retire it, check that its clients had stopped by the switch",
            ),
        }
    }

    /// The plan once the target serves the tenant's clients.
    #[must_use]
    pub fn completed(&self) -> MigrationPlan {
        let told = if self.is_in_place {
            let message = "the tenant was in spec.toCluster already, so this migration has moved nothing; delete it";
            state(Reason::Complete, message, false)
        } else if self.had_twin {
            let message = format!(
                "the tenant has moved, but the source had gone on serving it, so writes may have stayed behind. The source has deleted it, and keeps its keys for {} days",
                TWIN_GRACE_SECONDS / 86_400
            );
            state(Reason::LaterWrites, message, true)
        } else if self.is_move {
            let message = "the tenant has moved; unless a pool has begun this, set the layout's spec.clusterRef.name, and delete this migration";
            state(Reason::Complete, message, false)
        } else {
            self.imported()
        };
        MigrationPlan {
            step: self.deleting.then_some(MigrationStep::Release),
            phase: Some(MigrationPhase::Complete),
            state: told,
        }
    }

    /// The UID and phase of the tenant in the source, if the target serves it and the source has not let it go.
    #[must_use]
    pub fn twin(&self) -> Option<(&str, TenantPhase)> {
        let (source, served) = (self.source.as_ref()?, self.target.as_ref()?.tenant.as_ref()?);
        let kept = source.tenant.as_ref().filter(|kept| kept.uid == served.uid)?;
        let has_left = matches!(&source.departure, Some(left) if left.phase != DeparturePhase::Frozen);
        (served.phase == TenantPhase::Live && !has_left).then_some((&kept.uid, kept.phase))
    }

    fn switch_step(&self, target: &MigrationState, evidence: LoadEvidence) -> SwitchStep {
        let departure = self.source.as_ref().and_then(|source| source.departure.as_ref());
        departure.map_or(SwitchStep::Idle, |departure| departure.next_step(target, evidence))
    }

    /// The plan once its order is done. A move ends only when the source can serve the tenant no more.
    fn arrived(&self, target: &MigrationState) -> MigrationPlan {
        let is_kept = self.twin().is_some_and(|(_, phase)| phase == TenantPhase::Live);
        let step = match self.switch_step(target, LoadEvidence::Swapped) {
            // A later migration may have brought the tenant back.
            _ if self.is_layout_at_source && target.departure.is_none() && target.tenant.is_some() => {
                MigrationStep::Redirect
            }
            SwitchStep::TellSource(DepartureAction::Confirm(operation)) => MigrationStep::Confirm(operation),
            SwitchStep::TellSource(DepartureAction::HandOver(operation)) => MigrationStep::HandOver(operation),
            SwitchStep::NeedsPerson if !self.deleting => {
                let message = format!(
                    "the target has had the tenant, and serves it no more, so the source keeps its keys, and keeps it closed; see \"If the source keeps the tenant closed\" in {MANUAL}"
                );
                return MigrationPlan::new(Some(MigrationPhase::Switching), state(Reason::Moved, message, true));
            }
            _ if is_kept => MigrationStep::DeleteTwin,
            _ if self.source.is_none() && self.is_source_declared => {
                let message = "the target serves the tenant. This migration ends once the source answers, and has let the tenant go; if it is lost for good, delete its RaftCluster";
                return MigrationPlan::new(
                    Some(MigrationPhase::Switching),
                    state(Reason::SourceUnreachable, message, false),
                );
            }
            SwitchStep::Idle
            | SwitchStep::Swap(_)
            | SwitchStep::TellSource(_)
            | SwitchStep::ThawIfUnrivalled(_)
            | SwitchStep::NeedsPerson => return self.completed(),
        };
        MigrationPlan {
            step: Some(step),
            phase: Some(MigrationPhase::Switching),
            state: state(
                Reason::Running,
                "the target has the tenant, and its Service follows",
                false,
            ),
        }
    }

    /// Decides what to do now.
    #[must_use]
    pub fn plan(&self) -> MigrationPlan {
        let plan = |step, phase, state| MigrationPlan {
            step,
            phase: Some(phase),
            state,
        };
        let running = |message: &str| state(Reason::Running, message, false);
        let Some(target) = &self.target else {
            let silent = || {
                state(
                    Reason::NoLeader,
                    "the target does not answer: see its conditions",
                    false,
                )
            };
            return MigrationPlan::new(None, self.obstacle.clone().unwrap_or_else(silent));
        };
        match self.outcome() {
            Some(OrderState::Done) => return self.arrived(target),
            None if self.is_repeated && self.is_move => {
                let message = "a migration of this name has been carried out before; delete this one, and to move the tenant again, choose another name";
                return plan(
                    Some(MigrationStep::Release),
                    MigrationPhase::Failed,
                    state(Reason::Failed, message, true),
                );
            }
            None if self.is_repeated && target.loaded_revision > 0 => return self.completed(),
            None | Some(OrderState::Open) => {}
            Some(_) => {
                return plan(
                    Some(MigrationStep::Release),
                    MigrationPhase::Failed,
                    state(
                        Reason::Failed,
                        "it was cancelled, and has changed nothing; make another",
                        true,
                    ),
                );
            }
        }
        if let Some(load) = self.load().filter(|load| load.note.is_some()) {
            let step = if self.switch_step(target, LoadEvidence::None) == SwitchStep::Swap(load.id) {
                MigrationStep::Swap(load.id)
            } else if self.deleting {
                MigrationStep::Undo
            } else {
                MigrationStep::Copy
            };
            let told = self.trouble().or_else(|| self.obstacle.clone());
            let mut told = told.unwrap_or_else(|| running("the source's writes may be stopped"));
            if self.is_move && self.source.is_none() {
                told.message = format!(
                    "{}. If the source stays down, see \"If the source is lost in the switch\" in {MANUAL}",
                    told.message
                );
            }
            return plan(Some(step), MigrationPhase::Switching, told);
        }
        if self.deleting {
            return plan(
                Some(MigrationStep::SpendOrder),
                MigrationPhase::Pending,
                running("it is being cancelled"),
            );
        }

        let (step, phase, told) = match self.load().and_then(|load| Some(load.progress?.phase)) {
            None => (
                MigrationStep::Copy,
                MigrationPhase::Pending,
                match &self.last_failure {
                    Some(message) => state(Reason::JobFailing, message, true),
                    None => state(Reason::Waiting, "its Job starts, or tries to reach the source", false),
                },
            ),
            Some(MoverPhase::Copying) => (
                MigrationStep::Copy,
                MigrationPhase::Copying,
                running("the keys are copied"),
            ),
            Some(MoverPhase::Comparing) => (
                MigrationStep::Copy,
                MigrationPhase::Comparing,
                running("the keys are compared"),
            ),
            Some(MoverPhase::Following | MoverPhase::AwaitingQuiet) if self.may_lose_writes => (
                MigrationStep::Copy,
                MigrationPhase::Following,
                state(
                    Reason::AwaitingSwitch,
                    "all keys are the same, and changes follow; to switch, stop the etcd's clients, and set spec.fromEtcd.clientsStopped with spec.switch: Automatic. Or set spec.fromEtcd.fence",
                    false,
                ),
            ),
            Some(MoverPhase::Following | MoverPhase::AwaitingQuiet) if !self.may_switch => (
                MigrationStep::Copy,
                MigrationPhase::Following,
                state(
                    Reason::AwaitingSwitch,
                    "all keys are the same, and changes follow; to switch, set spec.switch: Automatic",
                    false,
                ),
            ),
            Some(MoverPhase::Following) => (
                MigrationStep::Switch,
                MigrationPhase::Following,
                running("it switches once it has caught up; if that lasts, see its Job's log"),
            ),
            Some(MoverPhase::AwaitingQuiet) => (
                MigrationStep::Switch,
                MigrationPhase::Following,
                state(
                    Reason::SourceInUse,
                    "the etcd is still written to; stop its clients, or set spec.fromEtcd.fence",
                    false,
                ),
            ),
            Some(_) => (
                MigrationStep::Copy,
                MigrationPhase::Switching,
                running("the switch begins"),
            ),
        };
        match &self.obstacle {
            Some(obstacle) => plan(None, phase, obstacle.clone()),
            None => plan(Some(step), phase, self.trouble().unwrap_or(told)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MigrationStep::*;
    use super::*;
    use althing_admin::tenants::state_id;
    use serde_json::{Value, from_value, json};

    const TARGET: &str = "00000000000000b2";

    #[test]
    fn an_object_that_is_created_again_moves_nothing_and_fills_only_a_new_keyspace() {
        for (is_move, loaded, phase) in [
            (true, 0, MigrationPhase::Failed),
            (false, 7, MigrationPhase::Complete),
            (false, 0, MigrationPhase::Pending),
        ] {
            let target = from_value(json!({"loadedRevision": loaded})).unwrap();
            let plan = MigrationObserved {
                is_move,
                is_repeated: true,
                target,
                ..MigrationObserved::default()
            }
            .plan();
            assert_eq!(
                (plan.phase, plan.step == Some(Copy)),
                (Some(phase), phase == MigrationPhase::Pending)
            );
        }
    }

    #[test]
    fn an_import_is_all_clear_only_behind_a_fence_or_under_watch() {
        let running = |trouble: Option<&str>| {
            let trouble = trouble.map(str::to_owned);
            Some(JobSeen::Running { trouble })
        };
        for (is_fenced, job, later_writes, reason) in [
            (false, running(None), None, Reason::Complete),
            (false, None, Some(0), Reason::Complete),
            (true, None, None, Reason::Complete),
            (true, None, Some(1), Reason::LaterWrites),
            (false, None, None, Reason::SourceUnwatched),
            (false, running(Some("no response")), None, Reason::SourceUnwatched),
        ] {
            let observed = MigrationObserved {
                job,
                later_writes,
                is_fenced,
                ..MigrationObserved::default()
            };
            let plan = observed.completed();
            assert_eq!(plan.state.reason, reason, "{observed:?}");
            let is_ready = plan.conditions()[0].status == ConditionStatus::True;
            assert_eq!(is_ready, reason != Reason::LaterWrites, "{observed:?}");
        }
    }

    #[test]
    fn an_etcd_is_left_only_once_its_writes_are_stopped() {
        let load = json!({"id": 5, "order": "", "progress": {"load": 5, "phase": "Following"}});
        for (source, step) in [
            (json!({}), Copy),
            (json!({"clientsStopped": true}), Switch),
            (json!({"fence": true}), Switch),
            (json!({"fence": false}), Switch),
        ] {
            let mut etcd = source.clone();
            etcd["endpoints"] = json!([]);
            let observed = MigrationObserved {
                target: from_value(json!({"load": load})).unwrap(),
                may_switch: true,
                may_lose_writes: !from_value::<althing_crds::EtcdMigrationSource>(etcd)
                    .unwrap()
                    .stops_writes(),
                ..MigrationObserved::default()
            };
            assert_eq!(observed.plan().step, Some(step), "{source}");
        }
    }

    #[test]
    fn a_failure_is_told_until_the_next_attempt_makes_progress() {
        let copying = json!({"id": 5, "order": "", "progress": {"load": 5, "phase": "Copying"}});
        for (load, reason) in [(Value::Null, Reason::JobFailing), (copying, Reason::Running)] {
            let observed = MigrationObserved {
                target: from_value(json!({"load": load})).unwrap(),
                job: Some(JobSeen::Running { trouble: None }),
                last_failure: Some("the keyspace has had keys".to_owned()),
                ..MigrationObserved::default()
            };
            assert_eq!(observed.plan().state.reason, reason);
        }
    }

    #[test]
    fn a_move_that_was_swapped_in_by_hand_ends_once_its_source_serves_no_more() {
        let tenant = |uid: &str, phase: &str| json!({"uid": uid, "name": "blue", "keyspaceId": 5, "phase": phase});
        let frozen = json!({"keyspace": "blue", "uid": "u", "to": state_id(TARGET, 5), "toName": "", "operation": 9, "phase": "Frozen"});
        let (live, orders) = (
            tenant("u", "Live"),
            [json!({"keyspace": "blue", "id": "", "holder": "", "state": "Done"})],
        );
        for (source, is_source_declared, served, step) in [
            (Value::Null, true, &live, None),
            (Value::Null, false, &live, Some(Release)),
            (
                json!({"tenant": live, "departure": frozen}),
                true,
                &live,
                Some(HandOver(9)),
            ),
            (json!({"tenant": live}), true, &live, Some(DeleteTwin)),
            (json!({"tenant": tenant("u", "Deleted")}), true, &live, Some(Release)),
            (json!({"tenant": tenant("other", "Live")}), true, &live, Some(Release)),
            // It has moved back.
            (json!({"tenant": live}), true, &tenant("u", "Deleted"), Some(Release)),
        ] {
            let observed = MigrationObserved {
                deleting: true,
                is_source_declared,
                target: from_value(json!({"cluster": TARGET, "orders": orders, "tenant": served})).unwrap(),
                source: from_value(source).unwrap(),
                ..MigrationObserved::default()
            };
            assert_eq!(observed.plan().step, step, "{observed:?}");
        }
    }

    #[test]
    fn a_move_is_not_complete_while_its_source_is_frozen() {
        let frozen = json!({"keyspace": "blue", "uid": "u", "to": state_id(TARGET, 5), "toName": "", "operation": 9, "phase": "Frozen"});
        let moved_on = json!({"keyspace": "blue", "uid": "u", "to": "", "toName": "", "operation": 3, "phase": "Moved", "keyspaceId": 5});
        let orders = [json!({"keyspace": "blue", "id": "", "holder": "", "state": "Done"})];
        for (next, deleting, step, phase) in [
            (&Value::Null, false, None, MigrationPhase::Switching),
            (&Value::Null, true, Some(Release), MigrationPhase::Complete),
            (&moved_on, false, Some(HandOver(9)), MigrationPhase::Switching),
        ] {
            let observed = MigrationObserved {
                deleting,
                target: from_value(json!({"cluster": TARGET, "orders": orders, "departure": next})).unwrap(),
                source: from_value(json!({"departure": frozen})).unwrap(),
                ..MigrationObserved::default()
            };
            let plan = observed.plan();
            assert_eq!((plan.step, plan.phase), (step, Some(phase)), "{observed:?}");
        }
    }

    #[test]
    fn a_deleted_migration_stays_until_its_switch_is_finished_or_undone() {
        let (copying, prepared) = (
            json!({"id": 5, "order": "o"}),
            json!({"id": 5, "order": "o", "note": ""}),
        );
        for (order, load, departure, to, step) in [
            ("Open", &copying, "Frozen", 5, SpendOrder),
            ("Open", &prepared, "Frozen", 5, Undo),
            ("Open", &prepared, "HandedOver", 4, Undo),
            ("Open", &prepared, "HandedOver", 5, Swap(5)),
            ("Done", &Value::Null, "HandedOver", 5, Confirm(9)),
            ("Done", &Value::Null, "Moved", 5, Release),
            ("Failed", &Value::Null, "Frozen", 5, Release),
        ] {
            let orders = [json!({"keyspace": "blue", "id": "o", "holder": "o", "state": order})];
            let left = json!({"keyspace": "blue", "uid": "", "to": state_id(TARGET, to), "toName": "", "operation": 9, "phase": departure});
            let mut observed = MigrationObserved {
                order: "o".to_owned(),
                deleting: true,
                target: from_value(json!({"cluster": TARGET, "orders": orders, "load": load})).unwrap(),
                source: from_value(json!({"departure": left})).unwrap(),
                ..MigrationObserved::default()
            };
            assert_eq!(observed.plan().step, Some(step));
            observed.target = None;
            assert_eq!(observed.plan().step, None);
        }
    }
}
