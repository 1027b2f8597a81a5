//! Copies a keyspace's endpoint and client certificate into the Secrets of `spec.deliverTo`. The operator creates none of them: a
//! namespace consents by a Secret with an annotation that names the layout.

use std::collections::BTreeMap;

use althing_crds::{SecretDelivery, names};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use crate::context::Context;
use crate::error::Error;

/// `from` is the layout, as `namespace/name`. The inner error says what a person has to do.
pub(super) async fn deliver(
    context: &Context,
    from: &str,
    to: &SecretDelivery,
    entries: &BTreeMap<String, ByteString>,
) -> Result<Result<(), String>, Error> {
    let (namespace, name) = (&to.namespace, &to.secret_name);
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), namespace);
    let found = secrets.get_opt(name).await;
    let found = found.map_err(Error::kube(format!("read Secret {namespace}/{name}")))?;
    let consents = |secret: &Secret| {
        secret
            .annotations()
            .get(names::ANNOTATION_ACCEPT_FROM)
            .is_some_and(|layout| layout == from)
    };
    // The same words for both cases, so that a layout cannot find out which Secrets another namespace has.
    let Some(found) = found.filter(consents) else {
        return Ok(Err(format!(
            "spec.deliverTo needs a Secret {name} in namespace {namespace} with the annotation {}: {from}",
            names::ANNOTATION_ACCEPT_FROM
        )));
    };
    let has = |(key, value): (&String, &ByteString)| found.data.as_ref().and_then(|data| data.get(key)) == Some(value);
    if !entries.iter().all(has) {
        // It fails if the consent was withdrawn meanwhile.
        let patch = json!({"metadata": {"resourceVersion": found.resource_version()}, "data": entries});
        let written = secrets
            .patch(name, &PatchParams::default(), &Patch::Merge(&patch))
            .await;
        written.map_err(Error::kube(format!("write Secret {namespace}/{name}")))?;
    }
    Ok(Ok(()))
}
