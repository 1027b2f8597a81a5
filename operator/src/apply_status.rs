//! Writes the status of an object of any kind.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use kube::api::{Patch, PatchParams};
use kube::{Api, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::cluster::apply::namespace_of;
use crate::context::Context;

/// Whether a status may be written over a change that the controller has not seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Unseen {
    /// It may: the next reconciliation corrects it.
    Overwrite,
    /// The write fails with a conflict.
    Refuse,
}

/// Applies these fields of the status as this field manager. Returns the object as it is afterwards.
///
/// # Errors
/// The API server refuses them, or does not answer.
pub(crate) async fn apply_status<K>(
    context: &Context,
    raw: &K,
    manager: &str,
    unseen: Unseen,
    status: &impl Serialize,
) -> kube::Result<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let name = raw.name_any();
    let mut body = json!({"apiVersion": K::api_version(&()), "kind": K::kind(&()), "status": status});
    if unseen == Unseen::Refuse {
        body["metadata"] = json!({"resourceVersion": raw.resource_version(), "name": name});
    }
    let objects: Api<K> = Api::namespaced(context.client.clone(), &namespace_of(raw));
    let how = PatchParams::apply(manager).force();
    objects.patch_status(&name, &how, &Patch::Apply(&body)).await
}
