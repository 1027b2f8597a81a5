//! The certificate with which Prometheus and people read the admin ports of all clusters of this installation.
//!
//! Contract: the operator creates the Secret if it is missing, and never changes it. So deleting it revokes the certificate, and a person
//! may put one of another CA there. Members trust its `ca.crt` for reading only. The key of the operator's own CA is not kept.

use std::time::Duration;

use althing_crds::names;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ObjectMeta, Patch, PatchParams};
use kube::{Api, ResourceExt};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose,
};

use super::inspect::Bundle;
use super::issue::new_key;
use super::secrets;
use crate::context::{Context, FIELD_MANAGER};
use crate::error::Error;

/// Between two looks at the Secret. Kubelets take longer to carry a change to the members.
const INTERVAL: Duration = Duration::from_secs(15);

fn api(context: &Context) -> Api<Secret> {
    Api::namespaced(context.client.clone(), &context.settings.pod_namespace)
}

/// The CAs of readers. `None` while the Secret cannot be read: members keep those that they have, and [`follow`] logs why.
pub(super) async fn cas(context: &Context) -> Option<Bundle> {
    let name = names::reader_secret(&context.settings.lease_name);
    let secret = api(context).get_opt(&name).await.ok()??;
    Some(secrets::trusted(&secret))
}

/// Looks at the Secret again and again. `known` is what [`keep`] has returned.
pub(crate) async fn follow(context: &Context, mut known: Option<String>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        known = keep(context, known).await;
    }
}

/// Creates the Secret if it is missing, and returns its resource version. Unless that is the `known` one, all clusters read it again.
pub(crate) async fn keep(context: &Context, known: Option<String>) -> Option<String> {
    let name = names::reader_secret(&context.settings.lease_name);
    let secret = match read_or_create(context, &name).await {
        Ok(secret) => secret,
        Err(error) => {
            tracing::error!(secret = name, %error, "cannot keep the certificate with which Prometheus reads members; trying again");
            return known;
        }
    };
    if secret.resource_version() == known {
        return known;
    }
    if secrets::trusted(&secret).is_empty() {
        tracing::error!(
            secret = name,
            "the Secret has no CA in ca.crt, so members take no reader's certificate; add one, or delete the Secret"
        );
    }
    context.read_certificates_again(None);
    secret.resource_version()
}

async fn read_or_create(context: &Context, name: &str) -> Result<Secret, Error> {
    let api = api(context);
    let found = api.get_opt(name).await;
    if let Some(secret) = found.map_err(Error::kube(format!("read Secret {name}")))? {
        return Ok(secret);
    }
    let entries = issue(name).map_err(|error| Error::Certificate(error.to_string()))?;
    let entries = entries.map(|(entry, pem)| (entry.to_owned(), ByteString(pem.into_bytes())));
    let secret = Secret {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            namespace: Some(context.settings.pod_namespace.clone()),
            ..ObjectMeta::default()
        },
        type_: Some(secrets::TLS.to_owned()),
        data: Some(entries.into()),
        ..Secret::default()
    };
    // Applied, because the right to create can be limited to a name only so.
    let how = PatchParams::apply(FIELD_MANAGER);
    let created = api.patch(name, &how, &Patch::Apply(&secret)).await;
    created.map_err(Error::kube(format!("create Secret {name}")))
}

/// The entries of a new Secret. The certificates do not expire: a renewal would reach Prometheus and the members at different times,
/// and all clusters would seem to be down.
fn issue(name: &str) -> Result<[(&'static str, String); 3], rcgen::Error> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, format!("{name} CA"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let ca = CertifiedIssuer::self_signed(params, new_key()?)?;
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "reader");
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let key = new_key()?;
    Ok([
        (names::ENTRY_AUTHORITIES, ca.pem()),
        (names::ENTRY_CERTIFICATE, params.signed_by(&key, &ca)?.pem()),
        (names::ENTRY_KEY, key.serialize_pem()),
    ])
}
