//! Whether the clients of a tenant and the members of its target would accept each other. Pure.

use althing_crds::{ShardLayout, names};
use althing_plan::Reason;
use althing_plan::layout::Obstacle;
use althing_plan::migration::state;
use kube::ResourceExt;

use crate::certificates::{ClusterTrust, TenantTrust};
use crate::cluster::apply::namespace_of;

/// One end of a move.
pub(super) struct MoveEnd<'a> {
    pub(super) name: &'a str,
    /// `None` without TLS.
    pub(super) trust: Option<ClusterTrust>,
}

/// Why they might not.
pub(super) fn refusal(
    layout: &ShardLayout,
    tenant: &TenantTrust,
    source: &MoveEnd<'_>,
    target: &MoveEnd<'_>,
) -> Option<Obstacle> {
    let (from, to, name) = (source.name, target.name, layout.name_any());
    let refused = |message: String| Some(state(Reason::NoCommonCA, message, true));
    let waiting = |message: String| Some(state(Reason::Waiting, message, false));
    let (source, target) = match (&source.trust, &target.trust) {
        (Some(source), Some(target)) => (source, target),
        (None, None) => return None,
        (Some(_), None) | (None, Some(_)) => return refused(format!("only one of {from} and {to} has TLS")),
    };
    let (trusted, shown) = (source.ca_digests(), target.ca_digests());
    if trusted.is_empty() || shown.is_empty() {
        return waiting(format!(
            "the certificates of {from} or {to} are not known yet: see their conditions"
        ));
    }
    let has_common_ca = shown.iter().all(|ca| trusted.contains(ca));
    let root = match (source.root_digest(), target.root_digest()) {
        (None, _) if has_common_ca => return None,
        (Some(root), Some(own)) if root == own && target.is_root_shown() => root,
        (Some(_), Some(_)) => {
            return waiting(format!(
                "not every member of {to} shows a signature of the trust root yet; if that lasts, see its conditions"
            ));
        }
        (None, _) | (Some(_), None) => {
            return refused(format!(
                "the clients of {from} would not accept the members of {to}: both need spec.tls.mode Auto, or the same CA in another mode"
            ));
        }
    };
    if has_common_ca {
        return None;
    }
    let secret = names::keyspace_secret(&name);
    let admitted = layout.status.as_ref().and_then(|status| status.admits_cluster_clients);
    if admitted.or(layout.spec.admit_cluster_clients) == Some(true) {
        return refused(format!(
            "the tenant admits the clients of {from}, whose certificates {to} does not accept; give them Secret {secret}, and set spec.admitClusterClients: false in ShardLayout {name}"
        ));
    }
    if !tenant.cas.contains(&root) {
        return waiting(format!(
            "Secret {secret} does not have the trust root yet: see the conditions of ShardLayout {name}"
        ));
    }
    let word = names::ANNOTATION_CLIENTS_RESTARTED;
    if [tenant.first_root.as_ref(), layout.annotations().get(word)].contains(&Some(&root)) {
        return None;
    }
    refused(format!(
        "Secret {secret} is older than the trust root, so its clients may not know that. The move needs a common CA, which {from} and {to} lack, \
         or your word that the clients have restarted with the present Secret: `kubectl annotate shardlayout {name} {word}={root} --overwrite --namespace {}`",
        namespace_of(layout)
    ))
}
