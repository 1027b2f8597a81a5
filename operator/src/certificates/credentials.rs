//! The Secret of a layout with a Service or a port. Each certificate in it has a CA of its own, which only the keyspace's port trusts, so
//! it can be revoked alone. The key of such a CA is kept only for Kamaji. A renewal makes another CA, and the former one is trusted until it
//! ends. A rotation of the cluster's own CA renews them, and revokes the former ones with that CA.

mod grants;

use std::collections::BTreeMap;

use althing_admin::KeyspaceStatus;
use althing_crds::{CertificateSource, HostingPlatform, SecretDelivery, ValidatedCluster, names};
use althing_plan::layout::ownership::LayoutClaim;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};

use self::grants::{Grant, GrantIssuer, RecipientGrants, Rotation, holder};
use super::inspect::{Authority, Pair, bundle, common_name, is_root_signature, signed, to_pem};
use super::secrets::{self, OWN, entry, pair};
use super::tenant_trust::{ANNOTATION_FIRST_ROOT, digests};
use super::{ClusterTrust, TenantTrust, issue, now, provided};
use crate::cluster::apply::namespace;
use crate::cluster::build;
use crate::context::{Context, FIELD_MANAGER};
use crate::error::Error;
use crate::ownership::owner;
use crate::tenant_mark::{Heritage, TenantMark};

/// The entry with the CAs of the certificates that were issued since the last revocation.
const ENTRY_ISSUERS: &str = "issuers.crt";
/// The entry with the [`RecipientGrants`], in JSON.
pub(super) const ENTRY_RECIPIENTS: &str = "recipients.json";
/// The entries with the present CA, for a platform that signs certificates itself and has no grant yet.
const SIGNER: [&str; 2] = ["issuer.crt", "issuer.key"];
/// The annotation with the `spec.tls.revokedAt` that was followed last.
const ANNOTATION_REVOKED_AT: &str = "althing.dev/revoked-at";
/// The annotation with the cluster's CAs when the Secret was written: `CLUSTER:DIGEST,DIGEST`. Earlier releases have them in `ca.crt`.
const ANNOTATION_CLUSTER_CAS: &str = "althing.dev/cluster-cas";
/// By this annotation, the release before tells that a Secret with two CAs has a certificate that is newer than both.
const ANNOTATION_FOLLOWS_ROTATIONS: &str = "althing.dev/renewed-for-rotation";

/// Without `Debug`: it has private keys.
#[derive(Clone)]
pub(crate) struct KeyspaceCredentials {
    /// What the clients of the layout's own Secret need.
    entries: BTreeMap<String, ByteString>,
    own: Grant,
    /// `None` without TLS, and while recipients share `own` because members are of an earlier release.
    recipients: Option<RecipientGrants>,
    /// The CAs that members are to trust, in PEM; `None` without TLS.
    pub(crate) issuers: Option<String>,
    /// Changes with the entries.
    pub(crate) version: String,
}

impl KeyspaceCredentials {
    /// What a listing of `spec.deliverTo` gets; `None` if its platform needs TLS.
    pub(crate) fn entries_for(&self, to: &SecretDelivery) -> Option<BTreeMap<String, ByteString>> {
        let grant = |platform| match &self.recipients {
            Some(recipients) => recipients.holders.get(&holder(to, platform)),
            None => Some(&self.own),
        };
        let members = || Some(self.entries.get(names::ENTRY_AUTHORITIES)?.0.clone());
        let mut added = match to.platform {
            Some(HostingPlatform::HyperShift) => {
                let Pair { certificate, key } = grant(to.platform)?.pair.clone()?;
                vec![
                    ("etcd-client.crt", certificate),
                    ("etcd-client.key", key),
                    ("etcd-client-ca.crt", members()?),
                ]
            }
            Some(HostingPlatform::Kamaji) => {
                let Pair { certificate, key } = grant(to.platform)?.signer.clone()?;
                // It signs with the first certificate, and verifies members by all.
                vec![
                    ("datastore-ca.crt", [certificate, members()?].concat()),
                    ("datastore-ca.key", key),
                ]
            }
            _ => Vec::new(),
        };
        if let Some(Pair { certificate, key }) = grant(None)?.pair.clone() {
            added.extend(OWN.into_iter().zip([certificate, key]));
        }
        let added = added
            .into_iter()
            .map(|(name, bytes)| (name.to_owned(), ByteString(bytes)));
        Some(self.entries.clone().into_iter().chain(added).collect())
    }

    /// Whether clients have had their time to replace a certificate that the cluster's CA has signed for the tenant.
    pub(crate) fn have_left_cluster_ca(&self) -> bool {
        let recipients = self.recipients.as_ref();
        recipients.is_some_and(|recipients| recipients.cluster_ca_until <= now().as_secs())
    }
}

/// `cas` are the digests of the cluster's present CAs.
fn rotation_since(secret: &Secret, cluster: &str, cas: &[String]) -> Rotation {
    let annotations = secret.annotations();
    let recorded = annotations
        .get(ANNOTATION_CLUSTER_CAS)
        .and_then(|recorded| recorded.split_once(':'));
    let before: Vec<String> = match recorded {
        // The tenant has moved here, and its clients go on with what they have.
        Some((former, _)) if former != cluster => return Rotation::default(),
        Some((_, before)) => before.split(',').map(str::to_owned).collect(),
        None => {
            let mut given = secrets::trusted(secret);
            // A tool may have dropped the annotation. The root, which has signed itself, tells nothing of rotations.
            given.retain(|_, ca| !is_root_signature(&ca.certificate));
            if given.is_empty() {
                return Rotation::default();
            }
            digests(&given)
        }
    };
    // An earlier release has written the new CA without a new certificate.
    let is_missed = recorded.is_none() && before.len() > 1 && !annotations.contains_key(ANNOTATION_FOLLOWS_ROTATIONS);
    Rotation {
        has_begun: is_missed || cas.iter().any(|ca| !before.contains(ca)),
        has_ended: before.iter().any(|ca| !cas.contains(ca)),
    }
}

/// What a tenant's Secret records of its cluster's CAs. `inherited` is the tenant's present Secret.
fn trust_annotations(
    cluster: &str,
    trust: &ClusterTrust,
    keyspace: &KeyspaceStatus,
    inherited: Option<&Secret>,
) -> Vec<(String, String)> {
    let first_root = trust.root_digest().filter(|root| match inherited {
        Some(secret) => TenantTrust::read(secret).first_root.as_ref() == Some(root),
        // Otherwise the Secret was lost, and its clients may have run for long.
        None => {
            let cas = bundle(keyspace.client_authorities.as_deref().unwrap_or_default().as_bytes());
            !cas.values().any(|ca| is_issuer(ca, keyspace))
        }
    });
    let cas = format!("{cluster}:{}", trust.ca_digests().join(","));
    let first_root = first_root.map(|root| (ANNOTATION_FIRST_ROOT.to_owned(), root));
    Vec::from_iter(first_root.into_iter().chain([(ANNOTATION_CLUSTER_CAS.to_owned(), cas)]))
}

/// The grants to use from now on: that of the layout's own Secret, and those of its recipients.
fn renewed(
    issuer: &GrantIssuer<'_>,
    grantee: &Grantee<'_>,
    present: Option<&Secret>,
) -> Result<(Grant, Option<RecipientGrants>), rcgen::Error> {
    let stored = present.and_then(|secret| entry(secret, ENTRY_RECIPIENTS));
    let mut own = present.map_or_else(Grant::default, |secret| Grant {
        pair: pair(secret, OWN),
        signer: pair(secret, SIGNER),
        issuers: bundle(&entry(secret, ENTRY_ISSUERS).unwrap_or_default()),
    });
    if stored.is_none() && !grantee.is_closed_by_default {
        let mut platforms = grantee.recipients.iter().map(|to| to.platform);
        let needs_signer = platforms.any(|platform| platform == Some(HostingPlatform::Kamaji));
        return Ok((issuer.renewed(own, "", needs_signer)?, None));
    }
    // The grants in an entry that cannot be read are revoked.
    let stored = stored.map(|json| serde_json::from_slice::<RecipientGrants>(&json).unwrap_or_default());
    let cluster_ca_until = match (&stored, present.and(issuer.cluster.tls.as_ref())) {
        (Some(stored), _) => stored.cluster_ca_until,
        (None, Some(tls)) => (issuer.now + tls.clients_follow).as_secs(),
        (None, None) => 0,
    };
    let holders = issuer.follow(&mut own, stored.map(|stored| stored.holders), grantee.recipients)?;
    let recipients = RecipientGrants {
        cluster_ca_until,
        holders,
    };
    Ok((issuer.renewed(own, "", false)?, Some(recipients)))
}

/// Short names for the CAs of a bundle in PEM.
pub(crate) fn authority_digests(pem: &str) -> Vec<String> {
    digests(&bundle(pem.as_bytes()))
}

/// Whether the operator has made this CA of a keyspace. Its Secret may be gone, so its subject tells.
fn is_issuer(ca: &Authority, keyspace: &KeyspaceStatus) -> bool {
    common_name(&ca.certificate) == Some(issue::issuer_name(&keyspace.name))
}

/// A keyspace's CAs but those that the operator has made, in PEM.
pub(crate) fn without_issuers(keyspace: &KeyspaceStatus) -> String {
    let mut authorities = bundle(keyspace.client_authorities.as_deref().unwrap_or_default().as_bytes());
    authorities.retain(|_, ca| !is_issuer(ca, keyspace));
    String::from_utf8_lossy(&to_pem(&authorities)).into_owned()
}

/// Whether a Secret has a certificate of the keyspace's own CAs, and its key.
pub(crate) fn opens(secret: &Secret, keyspace: &KeyspaceStatus) -> bool {
    let trusted = bundle(keyspace.client_authorities.as_deref().unwrap_or_default().as_bytes());
    pair(secret, OWN).is_some_and(|pair| pair.fits() && signed(&pair.chain(), &trusted).is_some())
}

/// Whom credentials are for.
pub(crate) struct Grantee<'a> {
    pub(crate) layout: &'a LayoutClaim,
    pub(crate) mark: TenantMark,
    pub(crate) keyspace: &'a KeyspaceStatus,
    pub(crate) revoked_at: Option<&'a String>,
    pub(crate) recipients: &'a [SecretDelivery],
    /// Whether the cluster has the level at which each recipient gets a certificate of its own.
    pub(crate) is_closed_by_default: bool,
}

impl Grantee<'_> {
    /// Whether the Secret's certificate is this tenant's. A restore into an empty keyspace changes the UID, and keeps the CAs.
    fn inherits(&self, secret: &Secret) -> Result<bool, Error> {
        match self.mark.heritage(&secret.metadata, self.layout) {
            Heritage::Own => Ok(true),
            Heritage::Predecessor => Ok(opens(secret, self.keyspace)),
            Heritage::OtherKeyspace => Err(Error::Stale(format!(
                "Secret {} is another keyspace's",
                secret.name_any()
            ))),
        }
    }
}

fn files(names: [&str; 2], pair: Option<&Pair>) -> Vec<(String, ByteString)> {
    let contents = pair.into_iter().flat_map(|pair| [&pair.certificate, &pair.key]);
    let named = names.into_iter().zip(contents);
    named
        .map(|(name, bytes)| (name.to_owned(), ByteString(bytes.clone())))
        .collect()
}

/// Brings the Secret up to date. `trust` is `None` without TLS. Returns `None` while a load may
/// still bring back the Secret's tenant.
pub(crate) async fn keep_credentials(
    context: &Context,
    cluster: &ValidatedCluster,
    grantee: &Grantee<'_>,
    url: String,
    trust: Option<&ClusterTrust>,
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
    let (mut own, mut recipients, mut annotations) = (Grant::default(), None, Vec::new());
    if let Some(trust) = trust {
        let inherited = found.as_ref().filter(|_| is_inherited);
        annotations = trust_annotations(&cluster.name, trust, grantee.keyspace, inherited);
        let mut rotation = Rotation::default();
        // The bundles of other modes change for other reasons too.
        if cluster
            .tls
            .as_ref()
            .is_some_and(|tls| tls.source == CertificateSource::Operator)
        {
            rotation = present.map_or(rotation, |secret| {
                rotation_since(secret, &cluster.name, &trust.ca_digests())
            });
        }
        let issuer = GrantIssuer {
            cluster,
            keyspace: &layout.keyspace,
            rotation,
            now: now(),
        };
        (own, recipients) =
            renewed(&issuer, grantee, present).map_err(|error| Error::Certificate(error.to_string()))?;
        let may_roll_back = !grantee.is_closed_by_default;
        // Its operator would take the root for a missed rotation, and revoke the certificate.
        annotations.extend(may_roll_back.then(|| (ANNOTATION_FOLLOWS_ROTATIONS.to_owned(), "true".to_owned())));
        let trusted = trust.tenant_bundle(may_roll_back);
        entries.insert(names::ENTRY_AUTHORITIES.to_owned(), ByteString(trusted));
        entries.extend(files(OWN, own.pair.as_ref()));
    }
    let (mut data, mut issuers) = (entries.clone(), own.issuers.clone());
    data.extend(files(SIGNER, own.signer.as_ref()));
    if !issuers.is_empty() {
        data.insert(ENTRY_ISSUERS.to_owned(), ByteString(to_pem(&issuers)));
    }
    if let Some(recipients) = &recipients {
        let json = serde_json::to_vec(recipients).map_err(|error| Error::Certificate(error.to_string()))?;
        data.insert(ENTRY_RECIPIENTS.to_owned(), ByteString(json));
        issuers.extend(recipients.holders.values().flat_map(|grant| grant.issuers.clone()));
    }
    // The type of a Secret cannot change, and this one has to be usable with TLS and without.
    for file in OWN {
        data.entry(file.to_owned()).or_default();
    }
    let is_current = |secret: &&Secret| {
        secret.data.as_ref() == Some(&data)
            && annotations
                .iter()
                .all(|(key, value)| secret.annotations().get(key) == Some(value))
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
        secret.annotations_mut().extend(annotations);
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
        own,
        recipients,
        issuers: (!issuers.is_empty()).then(|| String::from_utf8_lossy(&to_pem(&issuers)).into_owned()),
        version: version.unwrap_or_default(),
    }))
}
