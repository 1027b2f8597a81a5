//! The Secret of a layout with `spec.service`. Its certificate has a CA of its own, which only the keyspace's port trusts, so it can
//! be revoked alone. The key of that CA is kept only for Kamaji. A renewal makes another CA, and the former one is trusted until it ends.
//! A rotation of the cluster's own CA renews it, and revokes the former ones with that CA.

use std::collections::BTreeMap;
use std::time::Duration;

use althing_admin::KeyspaceStatus;
use althing_crds::{CertificateSource, HostingPlatform, ValidatedCluster, names};
use althing_plan::layout::ownership::LayoutClaim;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};

use super::inspect::{Bundle, Pair, bundle, common_name, signed, to_pem, validity};
use super::secrets::{self, OWN, entry, pair};
use super::{issue, now, provided};
use crate::apply::namespace;
use crate::build;
use crate::context::{Context, FIELD_MANAGER};
use crate::error::Error;
use crate::member_sets::digest;
use crate::ownership::owner;
use crate::tenant_mark::{Heritage, TenantMark};

/// The entry with the CAs of the certificates that were issued since the last revocation.
const ENTRY_ISSUERS: &str = "issuers.crt";
/// The entries with the present one of those CAs, for a platform that signs certificates itself.
const SIGNER: [&str; 2] = ["issuer.crt", "issuer.key"];
/// The annotation with the `spec.tls.revokedAt` that was followed last.
const ANNOTATION_REVOKED_AT: &str = "althing.dev/revoked-at";
/// The annotation of a Secret that has two CAs of the cluster, and a certificate that is newer than both.
const ANNOTATION_FOLLOWS_ROTATIONS: &str = "althing.dev/renewed-for-rotation";

/// Without `Debug`: it has a private key.
#[derive(Clone)]
pub(crate) struct KeyspaceCredentials {
    /// What clients need.
    entries: BTreeMap<String, ByteString>,
    signer: Option<Pair>,
    /// The CAs that members are to trust, in PEM; `None` without TLS.
    pub(crate) issuers: Option<String>,
    /// Changes with the entries.
    pub(crate) version: String,
}

impl KeyspaceCredentials {
    /// What a Secret of `spec.deliverTo` gets; `None` if its platform needs TLS.
    pub(crate) fn entries_for(&self, platform: Option<HostingPlatform>) -> Option<BTreeMap<String, ByteString>> {
        let own = |name: &str| Some(self.entries.get(name)?.0.clone());
        let added = match platform {
            Some(HostingPlatform::HyperShift) => vec![
                ("etcd-client.crt", own(names::ENTRY_CERTIFICATE)?),
                ("etcd-client.key", own(names::ENTRY_KEY)?),
                ("etcd-client-ca.crt", own(names::ENTRY_AUTHORITIES)?),
            ],
            Some(HostingPlatform::Kamaji) => {
                let Pair { certificate, key } = self.signer.clone()?;
                // It signs with the first certificate, and verifies members by all.
                vec![
                    (
                        "datastore-ca.crt",
                        [certificate, own(names::ENTRY_AUTHORITIES)?].concat(),
                    ),
                    ("datastore-ca.key", key),
                ]
            }
            _ => Vec::new(),
        };
        let added = added
            .into_iter()
            .map(|(name, bytes)| (name.to_owned(), ByteString(bytes)));
        Some(self.entries.clone().into_iter().chain(added).collect())
    }
}

/// How the cluster's CAs have changed since a Secret was written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Rotation {
    has_begun: bool,
    has_ended: bool,
}

impl Rotation {
    fn since(secret: &Secret, trusted: &Bundle) -> Self {
        let before = secrets::trusted(secret);
        // An earlier release has written the new CA without a new certificate.
        let is_missed = before.len() > 1 && !secret.annotations().contains_key(ANNOTATION_FOLLOWS_ROTATIONS);
        Self {
            has_begun: is_missed || trusted.keys().any(|id| !before.contains_key(id)),
            has_ended: before.keys().any(|id| !trusted.contains_key(id)),
        }
    }
}

/// The certificate to use from now on, its CA if it `keeps_signer`, and the CAs to trust. Pure, but for new keys.
fn renewed(
    cluster: &ValidatedCluster,
    keyspace: &str,
    present: Option<&Secret>,
    rotation: Rotation,
    keeps_signer: bool,
    now: Duration,
) -> Result<(Pair, Option<Pair>, Bundle), rcgen::Error> {
    let mut issuers = bundle(
        &present
            .and_then(|secret| entry(secret, ENTRY_ISSUERS))
            .unwrap_or_default(),
    );
    let is_good =
        |pair: &Pair| pair.fits() && signed(&pair.chain(), &issuers).is_some_and(|signed| !signed.valid.is_due(now));
    let kept = present.and_then(|secret| pair(secret, OWN));
    let kept = kept.filter(|pair| !rotation.has_begun && is_good(pair));
    if rotation.has_ended {
        let own = kept.as_ref().and_then(|pair| signed(&pair.chain(), &issuers));
        issuers.retain(|id, _| own.as_ref().is_some_and(|own| own.by == *id));
    }
    let signer = present
        .and_then(|secret| pair(secret, SIGNER))
        .filter(|signer| keeps_signer && signer.fits());
    if let Some(pair) = kept.filter(|_| signer.is_some() == keeps_signer) {
        return Ok((pair, signer, issuers));
    }
    issuers.retain(|_, issuer| validity(&issuer.certificate).is_some_and(|valid| valid.ends > now));
    let (pair, issuer) = issue::revocable_certificate(cluster, keyspace, now)?;
    issuers.extend(bundle(&issuer.certificate));
    Ok((pair, keeps_signer.then_some(issuer), issuers))
}

/// Short names for the CAs of a bundle in PEM.
pub(crate) fn authority_digests(pem: &str) -> Vec<String> {
    bundle(pem.as_bytes()).keys().map(|id| digest(&id.0)).collect()
}

/// A keyspace's CAs but those that the operator has made, in PEM. Their Secret may be gone, so their subject tells them.
pub(crate) fn without_issuers(keyspace: &KeyspaceStatus) -> String {
    let mut authorities = bundle(keyspace.client_authorities.as_deref().unwrap_or_default().as_bytes());
    authorities.retain(|_, one| common_name(&one.certificate) != Some(issue::issuer_name(&keyspace.name)));
    String::from_utf8_lossy(&to_pem(&authorities)).into_owned()
}

/// Whom credentials are for.
pub(crate) struct Grantee<'a> {
    pub(crate) layout: &'a LayoutClaim,
    pub(crate) mark: TenantMark,
    pub(crate) keyspace: &'a KeyspaceStatus,
    pub(crate) revoked_at: Option<&'a String>,
    /// Whether a platform signs the certificates of its clients.
    pub(crate) needs_signer: bool,
}

impl Grantee<'_> {
    /// Whether the Secret's certificate is this tenant's. A restore into an empty keyspace changes the UID, and keeps the CAs.
    fn inherits(&self, secret: &Secret) -> Result<bool, Error> {
        match self.mark.heritage(&secret.metadata, self.layout) {
            Heritage::Own => Ok(true),
            Heritage::Predecessor => {
                let trusted = bundle(
                    self.keyspace
                        .client_authorities
                        .as_deref()
                        .unwrap_or_default()
                        .as_bytes(),
                );
                Ok(pair(secret, OWN).is_some_and(|pair| signed(&pair.chain(), &trusted).is_some()))
            }
            Heritage::OtherKeyspace => Err(Error::Stale(format!(
                "Secret {} is another keyspace's",
                secret.name_any()
            ))),
        }
    }
}

/// Brings the Secret up to date. `trusted` has the CAs of members, in PEM; `None` without TLS. Returns `None` while a load may
/// still bring back the Secret's tenant.
pub(crate) async fn keep_credentials(
    context: &Context,
    cluster: &ValidatedCluster,
    grantee: &Grantee<'_>,
    url: String,
    trusted: Option<String>,
) -> Result<Option<KeyspaceCredentials>, Error> {
    let (layout, tenant) = (grantee.layout, &grantee.mark);
    let name = names::keyspace_secret(&layout.layout);
    let found = provided::find(context, cluster, &name).await?;
    let mut is_inherited = false;
    if let Some(secret) = &found {
        owner(&secret.metadata, &cluster.name, Some(&layout.uid)).check(format!("Secret {name}"), &cluster.name)?;
        is_inherited = grantee.inherits(secret)?;
        if !is_inherited && grantee.keyspace.loading {
            return Ok(None);
        }
    }
    let recorded = found
        .as_ref()
        .and_then(|secret| secret.annotations().get(ANNOTATION_REVOKED_AT));
    let revoked_at = grantee.revoked_at.or(recorded);
    let present = found.as_ref().filter(|_| is_inherited && revoked_at == recorded);
    let mut entries = BTreeMap::from([(names::ENTRY_ENDPOINT.to_owned(), ByteString(url.into_bytes()))]);
    let (mut issuers, mut signer, mut is_rotating) = (None, None, false);
    if let Some(trusted) = trusted {
        let mut rotation = Rotation::default();
        // The bundles of other modes change for other reasons too.
        if cluster
            .tls
            .as_ref()
            .is_some_and(|tls| tls.source == CertificateSource::Operator)
        {
            let authorities = bundle(trusted.as_bytes());
            is_rotating = authorities.len() > 1;
            rotation = present.map_or(rotation, |secret| Rotation::since(secret, &authorities));
        }
        let made = renewed(
            cluster,
            &layout.keyspace,
            present,
            rotation,
            grantee.needs_signer,
            now(),
        );
        let (pair, own_ca, bundle) = made.map_err(|error| Error::Certificate(error.to_string()))?;
        let files = [
            (names::ENTRY_AUTHORITIES, trusted.into_bytes()),
            (names::ENTRY_CERTIFICATE, pair.certificate),
            (names::ENTRY_KEY, pair.key),
        ];
        entries.extend(files.map(|(name, bytes)| (name.to_owned(), ByteString(bytes))));
        (issuers, signer) = (Some(to_pem(&bundle)), own_ca);
    }
    let mut data = entries.clone();
    data.extend(issuers.clone().map(|pem| (ENTRY_ISSUERS.to_owned(), ByteString(pem))));
    if let Some(Pair { certificate, key }) = signer.clone() {
        data.extend(
            SIGNER
                .map(str::to_owned)
                .into_iter()
                .zip([certificate, key].map(ByteString)),
        );
    }
    // The type of a Secret cannot change, and this one has to be usable with TLS and without.
    for file in OWN {
        data.entry(file.to_owned()).or_default();
    }
    let is_current = |secret: &&Secret| {
        secret.data.as_ref() == Some(&data)
            && build::has_metadata(cluster, &secret.metadata)
            && tenant.is_on(&secret.metadata, cluster.uid.as_deref(), layout)
    };
    let version = if let Some(current) = present.filter(is_current) {
        current.resource_version()
    } else {
        let mut secret = Secret {
            metadata: build::metadata(cluster, name.clone()),
            type_: Some(secrets::TLS.to_owned()),
            data: Some(data),
            ..Secret::default()
        };
        tenant.write(&mut secret.metadata, &cluster.name, layout);
        secret
            .annotations_mut()
            .extend(revoked_at.map(|at| (ANNOTATION_REVOKED_AT.to_owned(), at.clone())));
        let mark = is_rotating.then(|| (ANNOTATION_FOLLOWS_ROTATIONS.to_owned(), "true".to_owned()));
        secret.annotations_mut().extend(mark);
        // One that has changed since it was read stays as it is.
        secret.metadata.uid = found.as_ref().and_then(ResourceExt::uid);
        secret.metadata.resource_version = found.as_ref().and_then(ResourceExt::resource_version);
        let how = PatchParams {
            force: found.is_some(),
            ..PatchParams::apply(FIELD_MANAGER)
        };
        let secrets: Api<Secret> = Api::namespaced(context.client.clone(), namespace(cluster));
        let written = secrets.patch(&name, &how, &Patch::Apply(&secret)).await;
        written
            .map_err(Error::kube(format!("write Secret {name}")))?
            .resource_version()
    };
    Ok(Some(KeyspaceCredentials {
        entries,
        signer,
        issuers: issuers.map(|pem| String::from_utf8_lossy(&pem).into_owned()),
        version: version.unwrap_or_default(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build::fixtures::cluster;

    #[test]
    fn a_renewal_keeps_the_former_certificate_valid_and_the_bundle_small() {
        let (cluster, mut secret) = (cluster(), None::<Secret>);
        let (mut pairs, mut before) = (0, None::<Pair>);
        for month in 0..60 {
            let now = Duration::from_secs(1_800_000_000 + month * 30 * 86400);
            let (pair, _, issuers) =
                renewed(&cluster, "blue", secret.as_ref(), Rotation::default(), false, now).unwrap();
            assert!(issuers.len() <= 2);
            assert!(
                before
                    .iter()
                    .chain([&pair])
                    .all(|pair| signed(&pair.chain(), &issuers).is_some())
            );
            pairs += usize::from(before.as_ref() != Some(&pair));
            let data = [
                (OWN[0], pair.certificate.clone()),
                (OWN[1], pair.key.clone()),
                (ENTRY_ISSUERS, to_pem(&issuers)),
            ];
            secret = Some(Secret {
                data: Some(data.map(|(name, bytes)| (name.to_owned(), ByteString(bytes))).into()),
                ..Secret::default()
            });
            before = Some(pair);
        }
        assert_eq!(pairs, 7, "every nine months");
    }
}
