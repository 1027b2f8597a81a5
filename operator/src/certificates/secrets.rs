//! What the Secrets of a cluster hold. Pure.
//!
//! | Secret | holds | read by |
//! |---|---|---|
//! | `trust-root.althing.dev` | the key of the CA that tenants trust; one for each namespace | the operator |
//! | `<cluster>-ca` | the keys of the cluster's own authority, and of the authority that follows it | the operator |
//! | `<cluster>-members` | a certificate for each member and for the operator, the authorities to trust, those of readers, and the root whose signature members show | the operator; each pod mounts its own part |
//! | `<cluster>-client` | a certificate for clients, and the authorities to trust | clients |
//! | `<layout>-keyspace` | a certificate for the clients of one keyspace, the root to trust, and its endpoint | these clients |

use std::collections::BTreeMap;
use std::time::Duration;

use althing_crds::{Retention, ValidatedCluster, names};
use althing_plan::certificates::Holder;
use althing_plan::layout::ownership::LayoutClaim;
use althing_plan::model::Ordinal;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;

use super::inspect::{Bundle, Pair, bundle, to_pem};
use super::issue::OPERATOR;
use crate::cluster::build;
use crate::tenant_mark::TenantMark;

/// The entries of an authority that is to take the place of the present one.
const NEXT: [&str; 2] = ["next.crt", "next.key"];
/// The entry with [`MemberFiles::shown_root`]. No pod mounts it.
const SHOWN_ROOT: &str = "shown-root.crt";
/// The type of Secrets with `tls.crt` and `tls.key`.
pub(super) const TLS: &str = "kubernetes.io/tls";
/// The type of other Secrets.
const OPAQUE: &str = "Opaque";

/// The cluster's own authorities, with their keys.
#[derive(Clone, Default)]
pub(super) struct Authorities {
    pub(super) current: Option<Pair>,
    pub(super) next: Option<Pair>,
    /// The `spec.tls.authorityRenewedAt` that was followed last.
    pub(super) renewed_at: Option<String>,
}

/// What members and the operator show each other.
#[derive(Clone, Default)]
pub(super) struct MemberFiles {
    pub(super) trusted: Bundle,
    pub(super) pairs: BTreeMap<Holder, Pair>,
    /// Since when clients have to follow the newest change of authorities, as a time since 1970. One to come is none: it
    /// was lost, or written while the operator's clock was ahead.
    pub(super) since: Duration,
    /// The declared hosts that the certificates have.
    pub(super) hosts: String,
    /// The CAs whose certificates may read the admin port.
    pub(super) readers: Bundle,
    /// The trust root whose signature all members were seen to show; empty before that, and outside mode `Auto`.
    pub(super) shown_root: Bundle,
}

/// What clients have.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct ClientFiles {
    pub(super) trusted: Bundle,
    pub(super) pair: Option<Pair>,
}

/// What the clients of a keyspace have.
#[derive(PartialEq, Eq)]
pub(super) struct KeyspaceFiles {
    /// The URL of the keyspace.
    pub(super) endpoint: String,
    pub(super) clients: ClientFiles,
}

pub(super) fn entry(secret: &Secret, name: &str) -> Option<Vec<u8>> {
    let data = secret.data.as_ref()?;
    data.get(name).map(|bytes| bytes.0.clone())
}

/// A certificate with its key; `None` if one of them is missing.
pub(super) fn pair(secret: &Secret, entries: [&str; 2]) -> Option<Pair> {
    Some(Pair {
        certificate: entry(secret, entries[0])?,
        key: entry(secret, entries[1])?,
    })
}

/// The authorities to trust.
pub(super) fn trusted(secret: &Secret) -> Bundle {
    let pem = entry(secret, names::ENTRY_AUTHORITIES);
    bundle(&pem.unwrap_or_default())
}

/// The entries of a certificate and its key, as Kubernetes names them.
pub(super) const OWN: [&str; 2] = [names::ENTRY_CERTIFICATE, names::ENTRY_KEY];

fn secret(
    cluster: &ValidatedCluster,
    name: String,
    kind: &str,
    entries: impl IntoIterator<Item = (String, Vec<u8>)>,
) -> Secret {
    let entries = entries.into_iter();
    Secret {
        metadata: build::metadata(cluster, name),
        type_: Some(kind.to_owned()),
        data: Some(entries.map(|(name, bytes)| (name, ByteString(bytes))).collect()),
        ..Secret::default()
    }
}

/// Whether this Secret outlives the cluster. The CA stays with the volumes, so that copied client certificates stay valid.
pub(super) fn is_retained(cluster: &ValidatedCluster, name: &str) -> bool {
    cluster.volumes.when_deleted == Retention::Retain && name == names::authority_secret(&cluster.name)
}

pub(super) fn entries(names: [&str; 2], pair: &Pair) -> [(String, Vec<u8>); 2] {
    let [certificate, key] = names.map(str::to_owned);
    [(certificate, pair.certificate.clone()), (key, pair.key.clone())]
}

impl Authorities {
    pub(super) fn read(secret: &Secret) -> Self {
        let renewed_at = secret.annotations().get(names::ANNOTATION_AUTHORITY_RENEWED_AT);
        let current = pair(secret, OWN);
        Self {
            // A tool that has restored the Secret from the middle of a rotation owns these entries too, so they stay.
            next: pair(secret, NEXT).filter(|next| Some(next) != current.as_ref()),
            current,
            renewed_at: renewed_at.cloned(),
        }
    }

    pub(super) fn secret(&self, cluster: &ValidatedCluster) -> Secret {
        let current = self.current.iter().flat_map(|pair| entries(OWN, pair));
        let next = self.next.iter().flat_map(|pair| entries(NEXT, pair));
        let name = names::authority_secret(&cluster.name);
        let mut secret = secret(cluster, name, TLS, current.chain(next));
        if is_retained(cluster, &secret.name_any()) {
            secret.metadata.owner_references = None;
        }
        build::mark_unprunable(&mut secret.metadata);
        let renewed_at = self.renewed_at.clone();
        let renewed_at = renewed_at.map(|at| (names::ANNOTATION_AUTHORITY_RENEWED_AT.to_owned(), at));
        secret.annotations_mut().extend(renewed_at);
        secret
    }
}

impl MemberFiles {
    pub(super) fn read(secret: &Secret, cluster: &str) -> Self {
        let names = secret.data.iter().flat_map(BTreeMap::keys);
        let holders = names.filter_map(|name| {
            let name = name.strip_suffix(".crt")?;
            let holder = if name == OPERATOR {
                Holder::Operator
            } else {
                Holder::Member(Ordinal(names::ordinal_of(cluster, name)?))
            };
            let [certificate, key] = names::certificate_entries(name);
            Some((holder, pair(secret, [&certificate, &key])?))
        });
        let annotation = |name: &str| secret.annotations().get(name).cloned();
        let since = annotation(names::ANNOTATION_AUTHORITIES_SINCE);
        let since = since.and_then(|seconds| seconds.parse().ok());
        Self {
            trusted: trusted(secret),
            pairs: holders.collect(),
            since: since.map_or(Duration::MAX, Duration::from_secs),
            hosts: annotation(names::ANNOTATION_HOSTS).unwrap_or_default(),
            readers: bundle(&entry(secret, names::ENTRY_READER_CA).unwrap_or_default()),
            shown_root: bundle(&entry(secret, SHOWN_ROOT).unwrap_or_default()),
        }
    }

    pub(super) fn secret(&self, cluster: &ValidatedCluster) -> Secret {
        let pairs = self.pairs.iter().flat_map(|(holder, pair)| {
            let name = match holder {
                Holder::Member(ordinal) => ordinal.member(&cluster.name),
                Holder::Operator | Holder::Clients => OPERATOR.to_owned(),
            };
            let [certificate, key] = names::certificate_entries(&name);
            entries([&certificate, &key], pair)
        });
        let trusted = (names::ENTRY_AUTHORITIES.to_owned(), to_pem(&self.trusted));
        // Also if it is empty: a pod does not start without an entry that it mounts.
        let readers = (names::ENTRY_READER_CA.to_owned(), to_pem(&self.readers));
        let root = (SHOWN_ROOT.to_owned(), to_pem(&self.shown_root));
        let name = names::members_secret(&cluster.name);
        let mut secret = secret(cluster, name, OPAQUE, pairs.chain([trusted, readers, root]));
        secret.annotations_mut().extend([
            (
                names::ANNOTATION_AUTHORITIES_SINCE.to_owned(),
                self.since.as_secs().to_string(),
            ),
            (names::ANNOTATION_HOSTS.to_owned(), self.hosts.clone()),
        ]);
        secret
    }
}

impl ClientFiles {
    pub(super) fn read(secret: &Secret) -> Self {
        Self {
            trusted: trusted(secret),
            pair: pair(secret, OWN),
        }
    }

    /// Whether clients know one of these authorities.
    pub(super) fn knows_any(&self, authorities: &Bundle) -> bool {
        authorities.keys().any(|id| self.trusted.contains_key(id))
    }

    fn entries(&self) -> impl Iterator<Item = (String, Vec<u8>)> {
        let trusted = (names::ENTRY_AUTHORITIES.to_owned(), to_pem(&self.trusted));
        let pair = self.pair.iter().flat_map(|pair| entries(OWN, pair));
        pair.chain([trusted])
    }

    pub(super) fn secret(&self, cluster: &ValidatedCluster) -> Secret {
        secret(cluster, names::client_secret(&cluster.name), TLS, self.entries())
    }
}

impl KeyspaceFiles {
    pub(super) fn read(secret: &Secret) -> Self {
        let endpoint = entry(secret, names::ENTRY_ENDPOINT).unwrap_or_default();
        Self {
            endpoint: String::from_utf8_lossy(&endpoint).into_owned(),
            clients: ClientFiles::read(secret),
        }
    }

    pub(super) fn secret(&self, cluster: &ValidatedCluster, layout: &LayoutClaim, mark: &TenantMark) -> Secret {
        let endpoint = (names::ENTRY_ENDPOINT.to_owned(), self.endpoint.clone().into_bytes());
        let name = names::keyspace_secret(&layout.layout);
        let mut secret = secret(cluster, name, TLS, self.clients.entries().chain([endpoint]));
        mark.write(&mut secret.metadata, &cluster.name, layout);
        secret
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::build::fixtures::cluster;

    fn made(name: &str) -> Pair {
        Pair {
            certificate: name.as_bytes().to_vec(),
            key: format!("key of {name}").into_bytes(),
        }
    }

    #[test]
    fn what_is_written_reads_back_the_same() {
        let cluster = cluster();
        let authority = super::super::issue::authority(&cluster, Duration::from_secs(86400)).unwrap();
        let files = MemberFiles {
            trusted: bundle(&authority.certificate),
            pairs: [
                (Holder::Operator, made("operator")),
                (Holder::Member(Ordinal(0)), made("orders-0")),
                (Holder::Member(Ordinal(12)), made("orders-12")),
            ]
            .into(),
            since: Duration::from_secs(7),
            hosts: "orders.example.com".to_owned(),
            readers: bundle(&authority.certificate),
            shown_root: bundle(&authority.certificate),
        };
        let secret = files.secret(&cluster);
        let read = MemberFiles::read(&secret, "orders");
        assert!(read.pairs == files.pairs && read.trusted == files.trusted && read.readers == files.readers);
        assert_eq!(read.shown_root, files.shown_root);
        assert_eq!((read.since, read.hosts), (files.since, files.hosts));
        let entries: Vec<String> = secret.data.unwrap().into_keys().collect();
        assert_eq!(
            entries,
            [
                "ca.crt",
                "operator.crt",
                "operator.key",
                "orders-0.crt",
                "orders-0.key",
                "orders-12.crt",
                "orders-12.key",
                "reader-ca.crt",
                "shown-root.crt"
            ]
        );

        let authorities = Authorities {
            current: Some(made("old")),
            next: Some(made("new")),
            renewed_at: Some("today".into()),
        };
        let read = Authorities::read(&authorities.secret(&cluster));
        assert!(read.current == authorities.current && read.next == authorities.next);
        assert_eq!(read.renewed_at, authorities.renewed_at);
        let left_over = Authorities {
            current: authorities.next.clone(),
            ..authorities
        };
        assert!(Authorities::read(&left_over.secret(&cluster)).next.is_none());
    }
}
