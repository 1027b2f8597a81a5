//! Migrations take turns: one for each layout, and a few for each target.

use std::collections::BTreeMap;
use std::sync::Arc;

use althing_crds::{KeyspaceMigration, MigrationPhase};
use althing_plan::Reason;
use althing_plan::layout::Obstacle;
use althing_plan::migration::state;
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, ResourceExt};

use crate::apply::namespace_of;
use crate::context::Context;
use crate::error::{Error, is_not_found};
use crate::layout::cache::SharedRecord;

/// Half of the loads that a cluster takes. Rollbacks need them too.
const JOBS_PER_TARGET_MAX: usize = 8;

struct OpenMigration {
    target: Arc<SharedRecord>,
    /// Only keeps the record of a cluster that may have no layout.
    _source: Option<Arc<SharedRecord>>,
    has_turn: bool,
}

/// Those that have begun and not ended, by `namespace/migration`.
#[derive(Default)]
pub(in crate::layout) struct MigrationQueue(BTreeMap<String, OpenMigration>);

impl MigrationQueue {
    pub(super) fn enter(
        &mut self,
        key: String,
        source: Option<Arc<SharedRecord>>,
        target: Arc<SharedRecord>,
        has_job: bool,
    ) {
        self.0.insert(
            key,
            OpenMigration {
                target,
                _source: source,
                has_turn: has_job,
            },
        );
    }

    /// Returns why it must wait for its Job.
    pub(super) fn take_turn(&mut self, key: &str) -> Option<Obstacle> {
        let own = self.0.get(key).filter(|own| !own.has_turn)?;
        let others = self
            .0
            .values()
            .filter(|other| other.has_turn && Arc::ptr_eq(&other.target, &own.target));
        if others.count() >= JOBS_PER_TARGET_MAX {
            let message = format!(
                "it waits until one of {JOBS_PER_TARGET_MAX} migrations into its target has switched, or is deleted"
            );
            return Some(state(Reason::AnotherMigration, message, false));
        }
        self.0.get_mut(key)?.has_turn = true;
        None
    }

    pub(super) fn leave(&mut self, key: &str) {
        self.0.remove(key);
    }
}

/// The migrations of a layout that have not ended.
pub(in crate::layout) async fn open_migrations(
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
