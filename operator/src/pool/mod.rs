//! Reconciles pools and claims. `althing_plan::pool` decides.

pub(crate) mod claim;
pub(crate) mod controllers;
pub(crate) mod fleet;
mod state;

use althing_crds::{ShardLayout, names};
use althing_plan::pool::release::LayoutChange;
use k8s_openapi::NamespaceResourceScope;
use kube::api::{DeleteParams, PostParams, Preconditions};
use kube::core::DeserializeGuard;
use kube::runtime::watcher::Event;
use kube::{Api, Resource, ResourceExt};

use crate::context::Context;
use crate::error::{Error, is_not_found};

pub(crate) use state::PoolState;

fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(context: &Context, namespace: &str) -> Api<K> {
    Api::namespaced(context.client.clone(), namespace)
}

/// Deletes an object, unless it has changed since it was read.
async fn delete<K>(context: &Context, object: &K) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + serde::de::DeserializeOwned,
{
    let how = DeleteParams::background().preconditions(Preconditions {
        resource_version: object.resource_version(),
        uid: object.uid(),
    });
    let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
    match api::<K>(context, &namespace).delete(&name, &how).await {
        Err(error) if !is_not_found(&error) => Err(Error::kube(format!("delete {} {name}", K::kind(&())))(error)),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// `present` is the layout as it was read. The next placement counts the change, without waiting for the watch.
async fn change_layout(
    context: &Context,
    namespace: &str,
    present: Option<&ShardLayout>,
    change: LayoutChange,
) -> Result<(), Error> {
    let (layouts, how) = (api::<ShardLayout>(context, namespace), PostParams::default());
    let written = match (present, change) {
        (None, LayoutChange::Delete) => return Ok(()),
        (Some(layout), LayoutChange::Delete) => return delete(context, layout).await,
        (Some(layout), LayoutChange::Put(spec)) => {
            let changed = ShardLayout {
                spec: *spec,
                ..layout.clone()
            };
            layouts.replace(&layout.name_any(), &how, &changed).await
        }
        (None, LayoutChange::Put(spec)) => {
            let pool = spec
                .claim_ref
                .iter()
                .map(|claim| (names::LABEL_POOL.to_owned(), claim.pool.clone()));
            let (labels, name) = (pool.collect(), spec.keyspace.clone());
            let mut layout = ShardLayout::new(&name, *spec);
            layout.metadata.labels = Some(labels);
            layouts.create(&how, &layout).await
        }
    };
    let written = written.map_err(Error::kube("write a ShardLayout"))?;
    context
        .pools
        .tenants
        .apply(None, &Event::Apply(DeserializeGuard(Ok(written))));
    Ok(())
}
