//! Migrations take turns: one for each layout, and a few for each target. No switch begins once the operator stops.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use althing_admin::migration::SWITCH_SECONDS;
use althing_crds::{KeyspaceMigration, MigrationPhase};
use althing_plan::Reason;
use althing_plan::layout::Obstacle;
use althing_plan::migration::state;
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, ResourceExt};

use crate::cluster::apply::namespace_of;
use crate::context::Context;
use crate::error::{Error, is_not_found};
use crate::layout::cache::SharedRecord;

/// Half of the loads that a cluster takes. Rollbacks need them too.
const JOBS_PER_TARGET_MAX: usize = 8;
/// From a permission to switch until a switch that has used it shows in the phase.
const PERMIT_REACH: Duration = Duration::from_secs(SWITCH_SECONDS + 2);

#[derive(Clone, Copy, Default)]
struct SwitchState {
    permitted_at: Option<Instant>,
    has_begun: bool,
}

struct OpenMigration {
    target: Arc<SharedRecord>,
    /// Only keeps the record of a cluster that may have no layout.
    _source: Option<Arc<SharedRecord>>,
    has_turn: bool,
    switch: SwitchState,
}

#[derive(Default)]
pub(crate) struct MigrationQueue {
    /// Those that have begun and not ended, by `namespace/migration`.
    open: BTreeMap<String, OpenMigration>,
    is_closed: bool,
}

impl MigrationQueue {
    pub(super) fn enter(
        &mut self,
        key: String,
        source: Option<Arc<SharedRecord>>,
        target: Arc<SharedRecord>,
        has_job: bool,
    ) {
        let switch = self.open.get(&key).map(|open| open.switch).unwrap_or_default();
        self.open.insert(
            key,
            OpenMigration {
                target,
                _source: source,
                has_turn: has_job,
                switch,
            },
        );
    }

    /// Returns why it must wait for its Job.
    pub(super) fn take_turn(&mut self, key: &str) -> Option<Obstacle> {
        let own = self.open.get(key).filter(|own| !own.has_turn)?;
        let others = self
            .open
            .values()
            .filter(|other| other.has_turn && Arc::ptr_eq(&other.target, &own.target));
        if others.count() >= JOBS_PER_TARGET_MAX {
            let message = format!(
                "it waits until one of {JOBS_PER_TARGET_MAX} migrations into its target has switched, or is deleted"
            );
            return Some(state(Reason::AnotherMigration, message, false));
        }
        self.open.get_mut(key)?.has_turn = true;
        None
    }

    /// For one that has switched, and only waits.
    pub(super) fn step_aside(&mut self, key: &str) {
        if let Some(open) = self.open.get_mut(key) {
            (open.has_turn, open.switch) = (false, SwitchState::default());
        }
    }

    pub(super) fn leave(&mut self, key: &str) {
        self.open.remove(key);
    }

    /// Returns whether a move may be told to switch.
    pub(super) fn permit(&mut self, key: &str, now: Instant) -> bool {
        let open = self.open.get_mut(key).filter(|_| !self.is_closed);
        open.map(|open| open.switch.permitted_at = Some(now)).is_some()
    }

    pub(super) fn note_phase(&mut self, key: &str, phase: MigrationPhase) {
        if let Some(open) = self.open.get_mut(key) {
            open.switch.has_begun = phase == MigrationPhase::Switching;
        }
    }

    pub(super) fn close(&mut self) {
        self.is_closed = true;
    }

    /// Whether a move switches, or may have begun to.
    pub(super) fn has_switch(&self, now: Instant) -> bool {
        let mut switches = self.open.values().map(|open| open.switch);
        switches.any(|switch| switch.has_begun || switch.permitted_at.is_some_and(|at| now < at + PERMIT_REACH))
    }
}

/// The migrations of a layout that have not ended.
pub(crate) async fn open_migrations(
    context: &Context,
    namespace: &str,
    layout: &str,
) -> Result<Vec<KeyspaceMigration>, Error> {
    let migrations: Api<DeserializeGuard<KeyspaceMigration>> = Api::namespaced(context.client.clone(), namespace);
    let of_layout = ListParams::default().fields(&format!("spec.layout={layout}"));
    let listed = match migrations.list(&of_layout).await {
        // The definitions are not upgraded yet.
        Err(error) if is_not_found(&error) => Vec::new(),
        listed => listed.map_err(Error::kube("list each KeyspaceMigration"))?.items,
    };
    let is_open = |one: &KeyspaceMigration| {
        let phase = one.status.as_ref().and_then(|status| status.phase);
        !matches!(phase, Some(MigrationPhase::Complete | MigrationPhase::Failed))
    };
    Ok(listed
        .into_iter()
        .filter_map(|one| one.0.ok())
        .filter(is_open)
        .collect())
}

/// Names a migration of the same layout that has begun, or is older, and has not ended.
pub(super) async fn predecessor(context: &Context, raw: &KeyspaceMigration) -> Result<Option<Obstacle>, Error> {
    let open = open_migrations(context, &namespace_of(raw), &raw.spec.layout).await?;
    let rank = |one: &KeyspaceMigration| (one.creation_timestamp(), one.name_any());
    let has_begun = |one: &KeyspaceMigration| one.status.as_ref().is_some_and(|status| status.keyspace.is_some());
    let first = open.iter().find(|other| has_begun(other) || rank(other) < rank(raw));
    Ok(first.map(|first| {
        let message = format!(
            "it waits until KeyspaceMigration {} of the same layout has switched, or is deleted",
            first.name_any()
        );
        state(Reason::AnotherMigration, message, false)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_queue_permits_nothing_and_waits_for_a_permitted_switch() {
        let (mut queue, now) = (MigrationQueue::default(), Instant::now());
        let enter = |queue: &mut MigrationQueue| queue.enter("move".to_owned(), None, Arc::default(), true);
        enter(&mut queue);
        assert!(!queue.has_switch(now) && queue.permit("move", now));
        queue.close();
        enter(&mut queue);
        let later = now + PERMIT_REACH;
        assert!(!queue.permit("move", later));
        assert_eq!([now, later].map(|at| queue.has_switch(at)), [true, false]);
        queue.note_phase("move", MigrationPhase::Switching);
        assert!(queue.has_switch(later));
        queue.leave("move");
        assert!(!queue.has_switch(now));
    }

    #[test]
    fn a_thousand_migrations_into_one_cluster_take_turns_and_hold_up_no_other() {
        let (mut queue, target) = (MigrationQueue::default(), Arc::<SharedRecord>::default());
        let keys = Vec::from_iter((0..1_000).map(|number| number.to_string()));
        for key in &keys {
            queue.enter(key.clone(), None, Arc::clone(&target), false);
        }
        assert_eq!(
            keys.iter().filter(|key| queue.take_turn(key).is_none()).count(),
            JOBS_PER_TARGET_MAX
        );
        queue.enter("other".to_owned(), None, Arc::default(), false);
        queue.leave("0");
        assert_eq!(
            ["other", "1", "99", "100"].map(|key| queue.take_turn(key).is_none()),
            [true, true, true, false]
        );
    }
}
