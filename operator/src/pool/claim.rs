//! Reconciles a `KeyspaceClaim`. Its requests do not grow with the number of claims.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use althing_crds::{KeyspaceClaim, RaftClusterPool, RaftRestore, RollbackPhase, ShardLayout, names};
use althing_plan::layout::Obstacle;
use althing_plan::pool::claim::{ClaimObserved, ClaimPlan, RestoreChange, plan};
use althing_plan::pool::conditions;
use althing_plan::pool::view::PoolView;
use althing_plan::{Reason, status};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;

use super::state::ALL;
use super::{api, change_layout, delete};
use crate::apply_status::Unseen;
use crate::cluster::apply::namespace_of;
use crate::context::Context;
use crate::error::Error;
use crate::events;
use crate::runtime::health::RARELY;
use crate::runtime::installation::is_anothers;
use crate::runtime::turn;

/// No watch reports the labels of a namespace.
const WHILE_UNBOUND: Duration = Duration::from_secs(30);
/// Nor the progress of a restore.
const WHILE_ROLLING_BACK: Duration = Duration::from_secs(2);

pub(crate) async fn reconcile(
    guarded: Arc<DeserializeGuard<KeyspaceClaim>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    turn::run(&context, &guarded, async {
        turn::readable(&guarded)?;
        let claim = turn::latest(&context, &guarded).await?;
        match claim.filter(|claim| claim.metadata.deletion_timestamp.is_none()) {
            Some(claim) => bind(&context, &claim).await,
            None => Ok(Action::requeue(RARELY)),
        }
    })
    .await
}

/// An object in the namespace of a claim's pool; `None` also if the operator does not watch that.
async fn read<K>(context: &Context, claim: &KeyspaceClaim, name: &str) -> Result<Option<K>, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let namespace = claim.pool_namespace();
    if !context.settings.watches(&namespace) {
        return Ok(None);
    }
    let found = api::<K>(context, &namespace).get_opt(name).await;
    found.map_err(Error::kube(format!("read {} {namespace}/{name}", K::kind(&()))))
}

async fn bind(context: &Context, claim: &KeyspaceClaim) -> Result<Action, Error> {
    let (place, name) = (claim.pool_namespace(), claim.layout_name());
    let pool = read::<RaftClusterPool>(context, claim, &claim.spec.pool_ref.name).await?;
    if pool.as_ref().is_some_and(|pool| is_anothers(context, pool)) {
        return Ok(Action::requeue(RARELY));
    }
    let namespace = Api::<Namespace>::all(context.client.clone());
    let namespace = namespace.get_metadata(&namespace_of(claim)).await;
    let namespace = namespace.map_err(Error::kube("read a claim's namespace"))?.metadata;
    let layout = read::<ShardLayout>(context, claim, &name).await?;
    let restore = read::<RaftRestore>(context, claim, &names::claim_rollback(&name)).await?;
    let lock = pool
        .as_ref()
        .map(|pool| context.pools.lock_of(&place, &pool.name_any()));
    let snapshot = match &lock {
        Some(lock) => Some(lock.lock().await),
        None => None,
    };
    let tenants = context.pools.tenants.of(&place, ALL);
    let view = pool.as_ref().map(|pool| {
        let snapshot = snapshot.as_ref().and_then(|snapshot| snapshot.as_ref());
        let snapshot = snapshot.filter(|snapshot| snapshot.version == (pool.uid(), pool.metadata.generation))?;
        Some(PoolView {
            pool,
            clusters: &snapshot.clusters,
            tenants: tenants.as_deref()?,
            moves: &snapshot.moves,
        })
    });
    if matches!(view, Some(None)) {
        // The pool's reconciliation wakes it.
        return Ok(Action::requeue(WHILE_UNBOUND));
    }
    let mut planned = plan(ClaimObserved {
        claim,
        namespace: &namespace,
        pool: view.flatten(),
        layout: layout.as_ref(),
        restore: restore.as_ref(),
    });
    drop(tenants);
    let (is_changing, mut done) = (planned.layout.is_some() || planned.restore.is_some(), Ok(()));
    if let Some(change) = planned.layout.take() {
        done = change_layout(context, &place, layout.as_ref(), change).await;
    }
    drop(snapshot);
    if let Some((change, layout)) = planned.restore.take().zip(layout.as_ref()) {
        done = done.and(change_restore(context, layout, restore.as_ref(), change).await);
    }
    match done {
        Ok(()) if planned.is_undeleted => events::undeleted(context, claim).await,
        Ok(()) => {}
        Err(error) if error.is_refusal() => {
            planned.obstacle = Some(Obstacle {
                reason: Reason::StepRefused,
                message: format!("{error}; ask the pool's owner"),
                stuck: true,
            });
        }
        Err(error) => return Err(error),
    }
    let mut rollback = planned.status.rollback.iter();
    let pause = if rollback.any(|one| one.phase == RollbackPhase::Running) || is_changing && restore.is_some() {
        WHILE_ROLLING_BACK
    } else if planned.obstacle.as_ref().is_some_and(|one| one.stuck) || planned.status.layout.is_none() {
        WHILE_UNBOUND
    } else {
        RARELY
    };
    report(context, claim, planned).await?;
    Ok(Action::requeue(pause))
}

async fn change_restore(
    context: &Context,
    layout: &ShardLayout,
    present: Option<&RaftRestore>,
    change: RestoreChange,
) -> Result<(), Error> {
    match (present, change) {
        (None, RestoreChange::Delete) => Ok(()),
        (Some(restore), RestoreChange::Delete) => delete(context, restore).await,
        (_, RestoreChange::Create(spec)) => {
            let mut restore = RaftRestore::new(&names::claim_rollback(&layout.name_any()), *spec);
            restore.owner_references_mut().extend(layout.owner_ref(&()));
            let restores = api::<RaftRestore>(context, &namespace_of(layout));
            let created = restores.create(&PostParams::default(), &restore).await;
            created.map(drop).map_err(Error::kube("create a RaftRestore"))
        }
    }
}

async fn report(context: &Context, claim: &KeyspaceClaim, planned: ClaimPlan) -> Result<(), Error> {
    let (old, mut new) = (claim.status.clone().unwrap_or_default(), planned.status);
    let fine = format!(
        "Secret {} has its endpoint and certificate",
        new.secret_name.as_deref().unwrap_or_default()
    );
    let states = conditions(planned.obstacle.as_ref(), &fine);
    new.observed_generation = claim.metadata.generation;
    new.conditions = status::conditions(
        &old.conditions,
        &states,
        new.observed_generation,
        &Time(Timestamp::now()),
    );
    context
        .metrics
        .pools
        .claim(&namespace_of(claim), &claim.name_any(), new.layout.is_none());
    // A claim of the same name that was created meanwhile must not get this one's tenant.
    turn::write_status(context, claim, Unseen::Refuse, &old, &new, |status| &status.conditions).await?;
    Ok(())
}
