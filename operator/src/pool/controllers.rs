//! The watches that start the reconciliations of pools and claims. A claim and its pool may have different controllers.

use std::future::ready;
use std::sync::Arc;

use althing_crds::{KeyspaceClaim, KeyspaceMigration, RaftCluster, RaftClusterPool, ShardLayout, names};
use futures::{Stream, StreamExt};
use kube::core::DeserializeGuard;
use kube::runtime::controller;
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher::Event;
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Resource, ResourceExt};

use super::{claim, fleet};
use crate::context::Context;
use crate::runtime::health::Health;
use crate::runtime::run::{CONTROLLER_RETRY, WATCH_RETRY, api, ended, fairly, on_edits};
use crate::runtime::turn;

fn pool_of<K: ResourceExt>(object: K) -> Option<ObjectRef<DeserializeGuard<RaftClusterPool>>> {
    Some(ObjectRef::new(object.labels().get(names::LABEL_POOL)?).within(&object.namespace()?))
}

/// Keeps the store of layouts, and wakes whom they concern. It yields nothing.
fn follow_layouts<T>(context: &Arc<Context>, scope: Option<&str>) -> impl Stream<Item = T> + Send + use<T>
where
    T: Send,
{
    let events = watcher(
        api::<DeserializeGuard<ShardLayout>>(context, scope),
        watcher::Config::default(),
    );
    let (context, scope) = (Arc::clone(context), scope.map(str::to_owned));
    events.backoff(WATCH_RETRY).filter_map(move |event| {
        let pools = &context.pools;
        for event in event.iter() {
            let changed = pools.tenants.apply(scope.as_deref(), event);
            changed
                .iter()
                .for_each(|(namespace, _)| pools.wake_pools(Some(namespace)));
            if let Event::Apply(layout) | Event::InitApply(layout) | Event::Delete(layout) = event
                && let Some(claim) = layout.0.as_ref().ok().and_then(|layout| layout.spec.claim_ref.as_ref())
                && context.settings.watches(&claim.namespace)
            {
                pools.due_claims.wake(&claim.namespace, &claim.name);
            }
        }
        ready(None)
    })
}

pub(crate) async fn pools(
    context: &Arc<Context>,
    health: &Health,
    scope: Option<&str>,
    stopped: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let shared = Arc::clone(context);
    let (controller, objects) = on_edits::<RaftClusterPool>(context, scope, move |event| {
        if let Event::Delete(pool) = event {
            shared
                .pools
                .due_pools
                .wake(&pool.namespace().unwrap_or_default(), &pool.name_any());
        }
    });
    let labelled = || watcher::Config::default().labels(names::LABEL_POOL);
    controller
        .watches(
            api::<DeserializeGuard<RaftCluster>>(context, scope),
            labelled(),
            pool_of,
        )
        .watches(
            api::<DeserializeGuard<KeyspaceMigration>>(context, scope),
            labelled(),
            pool_of,
        )
        .reconcile_on(follow_layouts(context, scope))
        .reconcile_on(context.pools.due_pools.of(scope))
        .trigger_backoff(CONTROLLER_RETRY)
        .graceful_shutdown_on(stopped)
        .run(
            fairly(RaftClusterPool::name_any, fleet::reconcile),
            turn::error_policy::<RaftClusterPool>,
            Arc::clone(context),
        )
        .for_each(|outcome| {
            if let Err(controller::Error::ObjectNotFound(gone)) = &outcome {
                let namespace = gone.namespace.as_deref().unwrap_or_default();
                context.pools.forget(namespace, &gone.name);
                context.metrics.pools.pool(namespace, &gone.name, None);
            }
            ended(outcome, health, &RaftClusterPool::kind(&()), scope, objects.len());
            ready(())
        })
        .await;
}

pub(crate) async fn claims(
    context: &Arc<Context>,
    health: &Health,
    scope: Option<&str>,
    stopped: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let (shared, watched) = (Arc::clone(context), scope.map(str::to_owned));
    let (controller, objects) = on_edits::<KeyspaceClaim>(context, scope, move |event| {
        let pools = &shared.pools;
        pools.claims.apply(watched.as_deref(), event);
        match event {
            Event::Delete(claim) => {
                pools
                    .due_claims
                    .wake(&claim.namespace().unwrap_or_default(), &claim.name_any());
                let pool = claim.0.as_ref().ok().map(KeyspaceClaim::pool_namespace);
                pools.wake_pools(pool.as_deref());
            }
            Event::InitDone => pools.wake_pools(None),
            Event::Apply(_) | Event::Init | Event::InitApply(_) => {}
        }
    });
    controller
        .reconcile_on(context.pools.due_claims.of(scope))
        .trigger_backoff(CONTROLLER_RETRY)
        .graceful_shutdown_on(stopped)
        .run(
            // Each namespace gets its turns, however many claims another has.
            fairly(|_: &KeyspaceClaim| String::new(), claim::reconcile),
            turn::error_policy::<KeyspaceClaim>,
            Arc::clone(context),
        )
        .for_each(|outcome| {
            if let Err(controller::Error::ObjectNotFound(gone)) = &outcome {
                context
                    .metrics
                    .pools
                    .claim(gone.namespace.as_deref().unwrap_or_default(), &gone.name, false);
            }
            ended(outcome, health, &KeyspaceClaim::kind(&()), scope, objects.len());
            ready(())
        })
        .await;
}
