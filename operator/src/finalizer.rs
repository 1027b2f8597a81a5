//! The operator's finalizers. They are changed by a merge patch: in a restored object they belong to another field manager, and
//! server-side apply would never remove them.

use std::fmt::Debug;

use kube::api::{Patch, PatchParams};
use kube::core::NamespaceResourceScope;
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::cluster::apply::namespace_of;
use crate::context::Context;
use crate::error::{Error, is_not_found};

/// Adds or removes a finalizer; others stay. Fails if the object has changed since it was read.
pub(crate) async fn set_finalizer<K>(context: &Context, raw: &K, finalizer: &str, wanted: bool) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let name = raw.name_any();
    let mut finalizers = raw.finalizers().to_vec();
    finalizers.retain(|other| other != finalizer);
    if wanted {
        finalizers.push(finalizer.to_owned());
    }
    let body = json!({"metadata": {"resourceVersion": raw.resource_version(), "finalizers": finalizers}});
    let objects: Api<K> = Api::namespaced(context.client.clone(), &namespace_of(raw));
    match objects
        .patch(&name, &PatchParams::default(), &Patch::Merge(&body))
        .await
    {
        Ok(_) => Ok(()),
        Err(error) if is_not_found(&error) => Ok(()),
        Err(error) => Err(Error::kube(format!("change the finalizer of {} {name}", K::kind(&())))(
            error,
        )),
    }
}
