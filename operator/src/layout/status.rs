//! Computes and writes the status of a layout, whatever the outcome of the reconciliation.

use althing_crds::{ShardLayout, ShardLayoutStatus, TenantBackup};
use althing_plan::backup::homes;
use althing_plan::backup::tenant::{self, BackupsObserved};
use althing_plan::cluster::grace::ConditionHistory;
use althing_plan::layout::{LayoutAssessment, LayoutPlan, ObservedMap, Obstacle, assess, changes};
use althing_plan::{ConditionKind, ConditionState, ConditionStatus, Reason, status};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::{Resource, ResourceExt};

use super::LayoutTurn;
use super::cache::LayoutRecord;
use crate::apply_status::Unseen;
use crate::cluster::apply::namespace_of;
use crate::context::Context;
use crate::error::Error;
use crate::events;
use crate::runtime::turn;

/// Exports the conditions as metrics. Writes the status if it differs from the present one, and publishes events for the changes.
pub(super) async fn write(
    context: &Context,
    raw: &ShardLayout,
    record: &mut LayoutRecord,
    turn: Option<&LayoutTurn<'_>>,
    assessment: &LayoutAssessment,
) -> Result<(), Error> {
    let (namespace, cluster) = (namespace_of(raw), &raw.spec.cluster_ref.name);
    context
        .metrics
        .layout(&namespace, cluster, &raw.name_any(), &assessment.conditions);
    let old = raw.status.clone().unwrap_or_default();
    let endpoint = turn.and_then(|turn| super::endpoint(raw, turn.keyspace()?));
    let mut new = status::layout(
        turn.map_or(&old, |turn| &turn.status),
        assessment,
        endpoint,
        raw.meta().generation,
        &Time(Timestamp::now()),
    );
    new.cluster = Some(raw.cluster_name().to_owned());
    let mut forced_note = None;
    if let Some(turn) = turn {
        turn.binding().describe(&mut new);
        new.backup = turn.backup(&new, old.backup.as_ref().filter(|_| old.tenant_uid == new.tenant_uid));
        let named = turn
            .snapshot
            .cluster
            .as_ref()
            .and_then(|cluster| context.agents.name(cluster, &raw.spec.keyspace));
        let standby = named.and_then(|named| named.standby);
        let lag = standby
            .as_ref()
            .and_then(|standby| homes::lag_seconds(standby, Timestamp::now().as_second().unsigned_abs()));
        new.standby_lag_seconds = lag.map(u64::cast_signed);
        let is_new_standby = old.standby_lag_seconds.is_none() && lag.is_some();
        let is_forced = is_new_standby && standby.as_ref().is_some_and(|standby| standby.was_forced);
        let former_home = turn.snapshot.cluster.as_ref().filter(|_| is_forced);
        forced_note = former_home.map(|cluster| homes::forced_note(cluster, &raw.spec.keyspace));
        if standby.is_some() {
            // Its home saves it, and its keys are in a load.
            (new.backup, new.bytes, new.size) = (None, None, None);
        }
    }
    let due = new.backup.as_ref().and_then(|backup| backup.due_at.as_ref());
    let due = due.map(|due| due.0.as_second());
    context.metrics.backups_due.set(
        &namespace,
        &raw.name_any(),
        due.map(|due| (cluster.as_str(), raw.spec.keyspace.as_str(), due)),
    );
    // The times may lag by a second for each layout, so that those of a cluster together cost the API server about one write a second.
    let backups = old.backup.as_ref().zip(new.backup.as_ref());
    if turn
        .zip(backups)
        .is_some_and(|(turn, (told, new))| tenant::is_recent(told, new, turn.layouts.len()))
    {
        new.backup.clone_from(&old.backup);
    }
    if new != old {
        record.version = None;
        turn::write_status(context, raw, Unseen::Overwrite, &old, &new, |status| &status.conditions).await?;
        if let Some(note) = forced_note {
            events::forced_away(context, raw, note).await;
        }
        for told in changes(&raw.spec.keyspace, &old, &new) {
            events::layout(context, raw, told.reason, &told.subject, told.note).await;
        }
    }
    Ok(())
}

impl LayoutTurn<'_> {
    /// The planner's assessment, with the way from clients to the members, and the grace period. `missing` counts only if the
    /// keyspace serves.
    pub(super) fn judge(
        &self,
        planned: &LayoutPlan,
        refused: Option<&Obstacle>,
        missing: Option<&Obstacle>,
    ) -> LayoutAssessment {
        let (layout, observed) = (&self.layout, &self.observed);
        let mut assessment = assess(layout, observed, planned, refused);
        let lacks_leader = assessment
            .conditions
            .iter()
            .any(|state| state.reason == Reason::NoLeader);
        if let Some(message) = self
            .snapshot
            .listeners
            .doubt
            .as_ref()
            .filter(|_| lacks_leader && observed.layout == ObservedMap::NoLeader)
        {
            return unobserved(message);
        }
        if assessment.is_ready()
            && let Some(obstacle) = self.unserved().as_ref().or(missing)
        {
            assessment = assess(layout, observed, &LayoutPlan::default(), Some(obstacle));
        }
        let history = ConditionHistory {
            conditions: self.raw.status.as_ref().map_or(&[], |status| &status.conditions),
            generation: self.raw.metadata.generation,
            now: &Time(Timestamp::now()),
        };
        history.soften_layout(&mut assessment.conditions);
        let mut conditions = assessment.conditions.iter_mut();
        if let Some(message) = self.held_edit(planned)
            && let Some(ready) = conditions.find(|state| state.kind == ConditionKind::Ready)
        {
            (ready.status, ready.reason, ready.message) = (ConditionStatus::False, Reason::Paused, message);
        }
        assessment
    }

    /// `status.backup` in place of `told`, which stays while the cluster or its schedules are not known.
    fn backup(&self, new: &ShardLayoutStatus, told: Option<&TenantBackup>) -> Option<TenantBackup> {
        let has_no_tenant = self.snapshot.has_map() && self.binding().tenant().is_none();
        let uid = new.tenant_uid.as_ref().filter(|_| !has_no_tenant)?;
        let (namespace, name) = (namespace_of(&self.raw), &self.layout.cluster);
        let cluster = self.observed.cluster.filter(|cluster| !cluster.deleting);
        let Some((cluster, schedules)) = cluster.zip(self.context.schedules.of(&namespace, name)) else {
            return told.cloned();
        };
        let judged = self.context.tenant_backups.of(&namespace, name);
        let saved = judged.map(|all| all.get(uid).cloned().unwrap_or_default());
        let observed = BackupsObserved {
            schedules: &Vec::from_iter(schedules.values()),
            saved: saved.as_ref(),
            is_stopped: cluster.hibernating,
        };
        tenant::status(&self.raw, told, observed)
    }

    /// What waits for the end of a pause, if the layout was edited or deleted meanwhile. Such an edit may be a revocation.
    fn held_edit(&self, planned: &LayoutPlan) -> Option<String> {
        let pause = planned.obstacle.as_ref().filter(|one| one.reason == Reason::Paused)?;
        if self.layout.deleting {
            let keyspace = &self.layout.keyspace;
            return Some(format!(
                "keyspace {keyspace} is deleted with its data when the pause ends; {}",
                pause.message
            ));
        }
        let mut told = self.raw.status.iter().flat_map(|status| &status.conditions);
        let ready = told.find(|condition| condition.type_ == "Ready");
        let is_applied = ready.is_some_and(|ready| {
            ready.observed_generation == self.raw.metadata.generation && ready.reason != Reason::Paused
        });
        (!is_applied).then(|| format!("this spec is not applied yet; {}", pause.message))
    }

    /// Why clients cannot reach a keyspace that serves.
    fn unserved(&self) -> Option<Obstacle> {
        let listeners = &self.snapshot.listeners;
        let deaf = self.layout.port.and_then(|port| {
            let (member, _) = listeners.ports.iter().find(|(_, ports)| !ports.contains(&port))?;
            Some((member, port))
        });
        let has_endpoint = match self.holders().filter(|_| self.raw.spec.service.is_some()) {
            Some(holders) => holders.ordinals().any(|holder| listeners.endpoints.contains(&holder)),
            None => !listeners.endpoints.is_empty(),
        };
        let (reason, message) = if let Some((member, port)) = deaf {
            let field = if self.raw.spec.port.is_some() {
                "spec.port"
            } else {
                "port"
            };
            (
                Reason::PortNotServed,
                format!(
                    "{member} does not listen on {field} {port}; if that lasts, a sidecar may have the port: see the member's log"
                ),
            )
        } else if !has_endpoint && matches!(self.observed.layout, ObservedMap::Layout(_)) {
            (
                Reason::NoMemberReady,
                format!(
                    "no member behind the Service is ready, so it has no endpoint: see RaftCluster {}",
                    self.layout.cluster
                ),
            )
        } else {
            return None;
        };
        Some(Obstacle {
            reason,
            message,
            stuck: false,
        })
    }
}

pub(super) fn unobserved(message: &str) -> LayoutAssessment {
    let unknown = |kind| ConditionState {
        kind,
        status: ConditionStatus::Unknown,
        reason: Reason::NotObserved,
        message: message.to_owned(),
    };
    let kinds = [
        ConditionKind::Ready,
        ConditionKind::Progressing,
        ConditionKind::Degraded,
    ];
    LayoutAssessment {
        conditions: kinds.map(unknown).into(),
        table: None,
    }
}

pub(super) fn invalid(message: &str) -> LayoutAssessment {
    blocked(Reason::Invalid, message)
}

pub(super) fn blocked(reason: Reason, message: &str) -> LayoutAssessment {
    let state = |kind, status| ConditionState {
        kind,
        status,
        reason,
        message: message.to_owned(),
    };
    LayoutAssessment {
        conditions: vec![
            state(ConditionKind::Ready, ConditionStatus::False),
            state(ConditionKind::Progressing, ConditionStatus::False),
            state(ConditionKind::Degraded, ConditionStatus::True),
        ],
        table: None,
    }
}
