//! Reconciles a `RaftClusterPool`. It lists its clusters and migrations anew each time, so that it never creates one twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use althing_crds::{
    ClaimRef, KeyspaceClaim, KeyspaceMigration, KeyspaceMigrationSpec, MigrationSwitch, RaftCluster, RaftClusterPool,
    RaftRestore, ShardLayout, names,
};
use althing_plan::layout::Obstacle;
use althing_plan::pool::conditions;
use althing_plan::pool::fleet::{PoolPlan, PoolStep, PoolSurroundings, plan};
use althing_plan::pool::release::{ClaimSighting, LayoutChange, drop_standby, tend};
use althing_plan::pool::view::{PoolCluster, PoolMove, PoolView};
use althing_plan::{Reason, status};
use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams, PostParams};
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::{Api, Resource, ResourceExt};
use serde_json::{Value, json};

use super::state::{ALL, PoolSnapshot};
use super::{api, change_layout, delete};
use crate::apply_status::Unseen;
use crate::backup::Run;
use crate::cluster::apply::namespace_of;
use crate::context::Context;
use crate::error::{Error, is_forbidden};
use crate::events;
use crate::runtime::run::list;
use crate::runtime::{installation, turn};

/// Owns the template's fields of a cluster, so that one which leaves the template leaves the cluster too.
const TEMPLATE_MANAGER: &str = "althing-pool";
/// How late a grace period may end, and a move that waits for a restore begin.
const REGULARLY: Duration = Duration::from_secs(30);
/// Steps of one reconciliation, during which no claim is placed.
const STEPS_MAX: usize = 32;

pub(crate) async fn reconcile(
    guarded: Arc<DeserializeGuard<RaftClusterPool>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    turn::run(&context, &guarded, async {
        turn::readable(&guarded)?;
        let pool = turn::latest(&context, &guarded).await?;
        let Some(pool) = pool.filter(|pool| pool.metadata.deletion_timestamp.is_none()) else {
            return Ok(Action::requeue(REGULARLY));
        };
        match installation::hold(&context, pool).await? {
            Some(pool) => keep(&context, &pool).await,
            None => Ok(Action::requeue(installation::ELSEWHERE)),
        }
    })
    .await
}

struct PoolTurn<'a> {
    context: &'a Context,
    pool: &'a RaftClusterPool,
    namespace: String,
    /// All of the namespace, as its migrations.
    clusters: BTreeMap<String, Option<RaftCluster>>,
    migrations: BTreeMap<String, Option<KeyspaceMigration>>,
}

async fn keep(context: &Context, pool: &RaftClusterPool) -> Result<Action, Error> {
    let (namespace, name) = (namespace_of(pool), pool.name_any());
    let lock = context.pools.lock_of(&namespace, &name);
    let turn = PoolTurn {
        context,
        pool,
        clusters: list(context, &namespace).await?,
        migrations: list(context, &namespace).await?,
        namespace,
    };
    let members = turn.clusters.values().flatten();
    let members = members.filter(|cluster| cluster.labels().get(names::LABEL_POOL) == Some(&name));
    let clusters = BTreeMap::from_iter(members.map(|cluster| (cluster.name_any(), PoolCluster::new(pool, cluster))));
    let mut moves = Vec::from_iter(
        turn.migrations
            .values()
            .flatten()
            .filter_map(|one| PoolMove::new(pool, one)),
    );
    let mut restoring = BTreeSet::new();
    if !pool.spec.pins.is_empty() || clusters.keys().any(|name| pool.spec.drain.contains(name)) {
        let restores = list::<RaftRestore>(context, &turn.namespace)
            .await?
            .into_values()
            .flatten();
        restoring.extend(
            restores
                .filter(Run::is_open)
                .filter_map(|restore| restore.spec.keyspace),
        );
    }
    let mut snapshot = lock.lock().await;
    let tenants = context.pools.tenants.of(&turn.namespace, ALL);
    let tenants = tenants.ok_or_else(|| Error::Stale("the layouts are not listed yet".to_owned()))?;
    let is_gone = |claim: &ClaimRef| {
        let claims = context.pools.claims.of(&claim.namespace, ALL);
        claims.is_some_and(|claims| {
            let found = claims.get(&claim.name);
            found.is_none_or(|found| found.is_deleting || (&found.pool.0, &found.pool.1) != (&turn.namespace, &name))
        })
    };
    let view = PoolView {
        pool,
        clusters: &clusters,
        tenants: &tenants,
        moves: &moves,
    };
    let around = PoolSurroundings {
        cluster_names: &turn.clusters.keys().cloned().collect(),
        restoring: &restoring,
        is_gone: &is_gone,
        now: Timestamp::now(),
    };
    let mut planned = plan(view, around);
    drop(tenants);
    let (mut failure, mut taken) = (None, 0);
    for step in &planned.steps {
        match turn.take(step, &mut moves).await {
            Ok(has_changed) => taken += usize::from(has_changed),
            Err(error) => failure = failure.or(Some(error)),
        }
        if taken == STEPS_MAX {
            context.pools.due_pools.wake(&turn.namespace, &name);
            break;
        }
    }
    let new = PoolSnapshot {
        version: (pool.uid(), pool.metadata.generation),
        loads: planned.status.clusters.clone(),
        clusters,
        moves,
    };
    let old = snapshot.as_ref();
    let is_edited = old.is_none_or(|old| old.version != new.version);
    if is_edited || old.is_some_and(|old| new.may_offer_more_than(old)) {
        context
            .pools
            .wake_claims(&turn.namespace, &name, |claim| is_edited || claim.waits_for_room);
    }
    *snapshot = Some(new);
    drop(snapshot);
    if let Some(refusal) = failure.take_if(|error| error.is_refusal()) {
        planned.obstacle = Some(Obstacle {
            reason: Reason::StepRefused,
            message: refusal.to_string(),
            stuck: true,
        });
    }
    report(context, pool, planned).await?;
    failure.map_or(Ok(Action::requeue(REGULARLY)), Err)
}

async fn report(context: &Context, pool: &RaftClusterPool, planned: PoolPlan) -> Result<(), Error> {
    let (old, mut new) = (pool.status.clone().unwrap_or_default(), planned.status);
    let states = conditions(planned.obstacle.as_ref(), "all clusters are as declared, and have room");
    new.observed_generation = pool.metadata.generation;
    new.conditions = status::conditions(
        &old.conditions,
        &states,
        new.observed_generation,
        &Time(Timestamp::now()),
    );
    context
        .metrics
        .pools
        .pool(&namespace_of(pool), &pool.name_any(), Some(&new));
    turn::write_status(context, pool, Unseen::Overwrite, &old, &new, |status| {
        &status.conditions
    })
    .await?;
    Ok(())
}

impl PoolTurn<'_> {
    /// Returns whether it has changed anything. `moves` gets a migration that it creates.
    async fn take(&self, step: &PoolStep, moves: &mut Vec<PoolMove>) -> Result<bool, Error> {
        let context = self.context;
        let (word, note) = match step {
            PoolStep::Tend(layout) => return self.change(layout, async |layout| self.tend(layout).await).await,
            PoolStep::DropStandby(layout) => return self.change(layout, async |layout| Ok(drop_standby(layout))).await,
            PoolStep::CreateCluster { name, dedicated_to } => {
                let marks =
                    json!({names::ANNOTATION_CREATED_BY_POOL: "true", names::ANNOTATION_DEDICATED_TO: dedicated_to});
                self.apply(name, marks).await?;
                ("CreateCluster", format!("create RaftCluster {name}"))
            }
            PoolStep::ApplyTemplate(name) => {
                self.apply(name, json!(self.cluster(name).annotations())).await?;
                ("ApplyTemplate", format!("give RaftCluster {name} the template"))
            }
            PoolStep::Adopt(name) => {
                let annotations = json!({names::ANNOTATION_POOL_TEMPLATE: self.pool.spec.template_hash()});
                self.patch(name, json!({"metadata": {"annotations": annotations}}))
                    .await?;
                (
                    "AdoptCluster",
                    format!("RaftCluster {name} has joined, and gets the template at its next change"),
                )
            }
            PoolStep::SetPromotion(name, order) => {
                let order = order.as_ref().map(althing_crds::Promotion::merge_patch);
                return self
                    .patch(name, json!({"spec": {"backup": {"promotion": order}}}))
                    .await;
            }
            PoolStep::SetVolumeRetention(name, volumes) => {
                return self
                    .patch(name, json!({"spec": {"volumeRetention": {"whenDeleted": volumes}}}))
                    .await;
            }
            PoolStep::DeleteCluster(name) => {
                delete(context, self.cluster(name)).await?;
                ("DeleteCluster", format!("delete RaftCluster {name}, which is empty"))
            }
            PoolStep::Move { layout, to } => {
                moves.extend(PoolMove::new(self.pool, &self.begin_move(layout, to).await?));
                (
                    "MoveTenant",
                    format!("move the tenant of ShardLayout {layout} to RaftCluster {to}"),
                )
            }
            PoolStep::EndMove(name) => {
                let migration = self.migrations[name]
                    .as_ref()
                    .expect("invariant: the plan has only readable ones");
                return delete(context, migration).await.map(|()| true);
            }
        };
        events::pool_step(context, self.pool, word, note).await;
        Ok(true)
    }

    fn cluster(&self, name: &str) -> &RaftCluster {
        self.clusters[name]
            .as_ref()
            .expect("invariant: the plan has only readable ones")
    }

    /// `annotations` has those that the cluster keeps from its creation.
    async fn apply(&self, name: &str, annotations: Value) -> Result<(), Error> {
        let kept = [names::ANNOTATION_CREATED_BY_POOL, names::ANNOTATION_DEDICATED_TO].into_iter();
        let kept = kept.filter_map(|key| Some((key, annotations[key].as_str()?.to_owned())));
        let annotations =
            BTreeMap::from_iter(kept.chain([(names::ANNOTATION_POOL_TEMPLATE, self.pool.spec.template_hash())]));
        let mut metadata =
            json!({"name": name, "labels": {names::LABEL_POOL: self.pool.name_any()}, "annotations": annotations});
        if let Some(Some(present)) = self.clusters.get(name) {
            // So that one which was deleted meanwhile is not created again.
            metadata["uid"] = json!(present.uid());
        }
        let body = json!({
            "apiVersion": RaftCluster::api_version(&()), "kind": RaftCluster::kind(&()),
            "metadata": metadata, "spec": self.pool.spec.cluster_spec(),
        });
        let (clusters, how) = (
            api::<RaftCluster>(self.context, &self.namespace),
            PatchParams::apply(TEMPLATE_MANAGER).force(),
        );
        let applied = clusters.patch_metadata(name, &how, &Patch::Apply(&body)).await;
        applied
            .map(drop)
            .map_err(Error::kube(format!("give RaftCluster {name} the template")))
    }

    async fn patch(&self, name: &str, patch: Value) -> Result<bool, Error> {
        let clusters = api::<RaftCluster>(self.context, &self.namespace);
        let patched = clusters
            .patch_metadata(name, &PatchParams::default(), &Patch::Merge(&patch))
            .await;
        patched
            .map(|_| true)
            .map_err(Error::kube(format!("change RaftCluster {name}")))
    }

    async fn begin_move(&self, layout: &str, to: &str) -> Result<KeyspaceMigration, Error> {
        let backup = self.pool.spec.template.backup.as_ref();
        let spec = KeyspaceMigrationSpec {
            layout: layout.to_owned(),
            to_cluster: Some(to.to_owned()),
            from_etcd: None,
            switch: MigrationSwitch::Automatic,
            pod_template: backup.and_then(|backup| backup.pod_template.clone()),
        };
        // Each move needs a new name.
        let mut migration = KeyspaceMigration::new(&format!("{layout}-{:x}", Timestamp::now().as_millisecond()), spec);
        migration
            .labels_mut()
            .insert(names::LABEL_POOL.to_owned(), self.pool.name_any());
        let migrations = api::<KeyspaceMigration>(self.context, &self.namespace);
        let created = migrations.create(&PostParams::default(), &migration).await;
        created.map_err(Error::kube(format!("move the tenant of ShardLayout {layout}")))
    }

    /// The layout is read before all else that decides, so one that is bound anew in between does not change.
    async fn change(
        &self,
        name: &str,
        decide: impl AsyncFnOnce(&ShardLayout) -> Result<Option<LayoutChange>, Error>,
    ) -> Result<bool, Error> {
        let layout = api::<ShardLayout>(self.context, &self.namespace).get_opt(name).await;
        let Some(layout) = layout.map_err(Error::kube(format!("read ShardLayout {name}")))? else {
            return Ok(false);
        };
        let Some(change) = decide(&layout).await? else {
            return Ok(false);
        };
        change_layout(self.context, &self.namespace, Some(&layout), change)
            .await
            .map(|()| true)
    }

    async fn tend(&self, layout: &ShardLayout) -> Result<Option<LayoutChange>, Error> {
        let seen = match &layout.spec.claim_ref {
            Some(claim) => self.sight(claim).await?,
            None => ClaimSighting::default(),
        };
        Ok(tend(layout, &seen, Timestamp::now()))
    }

    async fn sight(&self, bound: &ClaimRef) -> Result<ClaimSighting, Error> {
        let doing = format!("look for KeyspaceClaim {}/{}", bound.namespace, bound.name);
        let namespaces = Api::<Namespace>::all(self.context.client.clone());
        let namespace = match namespaces.get_metadata_opt(&bound.namespace).await {
            // The rights in a watched namespace end with it.
            Err(error) if is_forbidden(&error) && bound.released_at.is_some() => None,
            found => found.map_err(Error::kube(&doing))?,
        };
        let Some(namespace) = namespace else {
            return Ok(ClaimSighting::default());
        };
        let claim = api::<KeyspaceClaim>(self.context, &bound.namespace)
            .get_opt(&bound.name)
            .await;
        let is_ours = |claim: KeyspaceClaim| {
            claim.metadata.deletion_timestamp.is_none()
                && (&claim.pool_namespace(), &claim.spec.pool_ref.name) == (&self.namespace, &bound.pool)
        };
        Ok(ClaimSighting {
            exists: claim.map_err(Error::kube(doing))?.is_some_and(is_ours),
            namespace_uid: namespace.uid(),
        })
    }
}
