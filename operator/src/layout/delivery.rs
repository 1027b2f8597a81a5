//! Copies a keyspace's endpoint and client certificate into the Secrets of `spec.deliverTo`. A namespace consents by a Secret with an
//! annotation that names the layout. That holds for the first tenant that is delivered there. Only for a claim, the operator creates it.

use std::collections::BTreeMap;

use althing_admin::KeyspaceStatus;
use althing_crds::{ClaimRef, KeyspaceClaim, SecretDelivery, names};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Api, Resource, ResourceExt};
use serde_json::{Value, json};

use crate::certificates;
use crate::context::Context;
use crate::error::Error;

/// The annotation with the names of the entries that were delivered last. The Secret's other entries are its owner's.
const ANNOTATION_DELIVERED: &str = "althing.dev/delivered-entries";

fn consents(secret: &Secret, from: &str) -> bool {
    let layout = secret.annotations().get(names::ANNOTATION_ACCEPT_FROM);
    layout.is_some_and(|layout| layout == from)
}

/// `None` also without its consent, so that a layout cannot find out which Secrets another namespace has.
async fn consenting(secrets: &Api<Secret>, from: &str, to: &SecretDelivery) -> Result<Option<Secret>, Error> {
    let found = secrets.get_opt(&to.secret_name).await;
    let found = found.map_err(Error::kube(format!("read Secret {}/{}", to.namespace, to.secret_name)))?;
    Ok(found.filter(|found| consents(found, from)))
}

/// Whether a Secret has a tenant's credentials already. A UID can be guessed, so it counts only without TLS.
pub(super) async fn has_received(
    context: &Context,
    from: &str,
    (tenant, keyspace): (&str, &KeyspaceStatus),
    to: &SecretDelivery,
) -> Result<bool, Error> {
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), &to.namespace);
    Ok(consenting(&secrets, from, to).await?.is_some_and(|secret| {
        let bound = secret.annotations().get(names::ANNOTATION_TENANT);
        match keyspace.client_authorities {
            Some(_) => certificates::opens(&secret, keyspace),
            None => bound.is_some_and(|bound| bound == tenant),
        }
    }))
}

/// Finds or creates the Secret of a layout's claim. Only the claim of the recorded UID gets it: anybody who creates the namespace again
/// could write the annotation. The inner error is as for [`deliver`].
async fn provide(
    context: &Context,
    (from, bound): (&str, &ClaimRef),
    to: &SecretDelivery,
    entries: &BTreeMap<String, ByteString>,
) -> Result<Result<Secret, String>, Error> {
    let (namespace, name) = (&bound.namespace, &to.secret_name);
    let claims: Api<KeyspaceClaim> = Api::namespaced(context.client.clone(), namespace);
    let claim = claims.get_metadata_opt(&bound.name).await;
    let claim = claim.map_err(Error::kube(format!("read KeyspaceClaim {namespace}/{}", bound.name)))?;
    let is_bound = |meta: &ObjectMeta| meta.uid.as_ref() == Some(&bound.uid) && meta.deletion_timestamp.is_none();
    let Some(claim) = claim.filter(|claim| is_bound(&claim.metadata)) else {
        return Ok(Err(format!(
            "KeyspaceClaim {namespace}/{} is gone, or is another one",
            bound.name
        )));
    };
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), namespace);
    let failed = || Error::kube(format!("create Secret {namespace}/{name}"));
    if let Some(found) = secrets.get_opt(name).await.map_err(failed())? {
        return Ok(Some(found).filter(|found| consents(found, from)).ok_or_else(|| {
            format!("namespace {namespace} has another Secret {name}; delete that, or choose another spec.secretName in the claim")
        }));
    }
    let secret = Secret {
        metadata: ObjectMeta {
            name: Some(name.clone()),
            annotations: Some([(names::ANNOTATION_ACCEPT_FROM.to_owned(), from.to_owned())].into()),
            owner_references: Some(claim.owner_ref(&()).into_iter().collect()),
            ..ObjectMeta::default()
        },
        data: Some(entries.clone()),
        ..Secret::default()
    };
    let created = secrets.create(&PostParams::default(), &secret).await;
    created.map(Ok).map_err(failed())
}

/// `from` is the layout, as `namespace/name`. The inner error says what a person has to do.
pub(super) async fn deliver(
    context: &Context,
    (from, claim): (&str, Option<&ClaimRef>),
    tenant: Option<&str>,
    to: &SecretDelivery,
    entries: &BTreeMap<String, ByteString>,
) -> Result<Result<(), String>, Error> {
    let (namespace, name) = (&to.namespace, &to.secret_name);
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), namespace);
    let found = match claim.filter(|claim| claim.namespace == *namespace) {
        Some(claim) => provide(context, (from, claim), to, entries).await?,
        None => consenting(&secrets, from, to).await?.ok_or_else(|| {
            format!(
                "spec.deliverTo needs a Secret {name} in namespace {namespace} with the annotation {}: {from}",
                names::ANNOTATION_ACCEPT_FROM
            )
        }),
    };
    let found = match found {
        Ok(found) => found,
        Err(why) => return Ok(Err(why)),
    };
    let has = |(key, value): (&String, &ByteString)| found.data.as_ref().and_then(|data| data.get(key)) == Some(value);
    let (is_current, bound) = (
        entries.iter().all(has),
        found.annotations().get(names::ANNOTATION_TENANT).map(String::as_str),
    );
    // A restore into an empty keyspace changes the UID, and keeps the certificate.
    if let Some(other) = bound.filter(|_| bound != tenant && !is_current) {
        return Ok(Err(format!(
            "Secret {name} in namespace {namespace} has the credentials of tenant {other}; only if that namespace may have this tenant's keys, run `kubectl --namespace {namespace} annotate secret {name} {}-`",
            names::ANNOTATION_TENANT
        )));
    }
    let delivered = Vec::from_iter(entries.keys().map(String::as_str)).join(",");
    let former = found.annotations().get(ANNOTATION_DELIVERED);
    if !is_current || bound != tenant || former != Some(&delivered) {
        let mut data = json!(entries);
        let former = former.into_iter().flat_map(|names| names.split(','));
        for stale in former.filter(|name| !entries.contains_key(*name)) {
            data[stale] = Value::Null;
        }
        let annotations = json!({names::ANNOTATION_TENANT: tenant, ANNOTATION_DELIVERED: delivered});
        // It fails if the consent was withdrawn meanwhile.
        let metadata = json!({"resourceVersion": found.resource_version(), "annotations": annotations});
        let patch = json!({"metadata": metadata, "data": data});
        let written = secrets
            .patch(name, &PatchParams::default(), &Patch::Merge(&patch))
            .await;
        written.map_err(Error::kube(format!("write Secret {namespace}/{name}")))?;
    }
    Ok(Ok(()))
}
