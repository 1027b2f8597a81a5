//! By which CAs the clients of tenants know the members of a cluster. Pure.

use althing_crds::names::digest;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;

use super::inspect::{Bundle, to_pem};
use super::secrets;

/// The annotation of a tenant's Secret with the digest of the trust root, if the Secret has had that root from its first day.
pub(super) const ANNOTATION_FIRST_ROOT: &str = "althing.dev/first-trust-root";

/// The CAs of one cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterTrust {
    /// Those that its members trust.
    pub(super) cas: Bundle,
    /// The trust root of its namespace; empty outside mode `Auto`.
    pub(super) root: Bundle,
    /// Whether every member shows a signature of that root.
    pub(super) is_root_shown: bool,
}

/// Short names for the CAs of a bundle.
pub(super) fn digests(bundle: &Bundle) -> Vec<String> {
    bundle.keys().map(|id| digest(&id.0)).collect()
}

impl ClusterTrust {
    pub(crate) fn ca_digests(&self) -> Vec<String> {
        digests(&self.cas)
    }

    pub(crate) fn root_digest(&self) -> Option<String> {
        digests(&self.root).pop()
    }

    pub(crate) fn is_root_shown(&self) -> bool {
        self.is_root_shown
    }

    /// The `ca.crt` of tenants. `may_roll_back`: an operator of the release before may return, which renews no signature of the root.
    pub(super) fn tenant_bundle(&self, may_roll_back: bool) -> Vec<u8> {
        let mut bundle = self.root.clone();
        if may_roll_back || !self.is_root_shown {
            bundle.extend(self.cas.clone());
        }
        to_pem(&bundle)
    }
}

/// What a tenant's Secret has given to its clients, in digests.
#[derive(Clone, Debug, Default)]
pub(crate) struct TenantTrust {
    /// The CAs of its `ca.crt`. A client that has started earlier may have others.
    pub(crate) cas: Vec<String>,
    /// The trust root that it has always had.
    pub(crate) first_root: Option<String>,
}

impl TenantTrust {
    pub(crate) fn read(secret: &Secret) -> Self {
        Self {
            cas: digests(&secrets::trusted(secret)),
            first_root: secret.annotations().get(ANNOTATION_FIRST_ROOT).cloned(),
        }
    }
}
