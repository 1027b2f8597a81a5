//! Who may use a layout's keyspace. Members keep that with the tenant, so it outlives the layout, a rollback and a move.

use std::collections::BTreeSet;

use althing_admin::{ClusterClients, KeyspaceAccess, KeyspaceStatus};
use althing_crds::latest::ShardLayout;
use althing_crds::names;

/// The Secrets that get a layout's credentials: its own by its name, and those of `spec.deliverTo` as `NAMESPACE/NAME`.
#[must_use]
pub fn recipients(layout: &ShardLayout) -> Vec<String> {
    let (spec, name) = (&layout.spec, layout.metadata.name.as_deref().unwrap_or_default());
    let own = (spec.port.is_some() || spec.service.is_some()).then(|| names::keyspace_secret(name));
    let delivered = spec
        .deliver_to
        .iter()
        .map(|to| format!("{}/{}", to.namespace, to.secret_name));
    Vec::from_iter(delivered.chain(own).collect::<BTreeSet<_>>())
}

/// The access that a layout's keyspace shall have; `None` for `default`. `has_left_cluster_ca`: no client needs a certificate of
/// the cluster's CA for it any more. Those are never accepted again, or revoked ones would be.
#[must_use]
pub fn wanted(
    layout: &ShardLayout,
    present: Option<&KeyspaceStatus>,
    has_left_cluster_ca: bool,
) -> Option<KeyspaceAccess> {
    let present = present.and_then(KeyspaceStatus::effective_access).unwrap_or_default();
    let cluster_clients = match (layout.spec.admit_cluster_clients, present.cluster_clients) {
        (Some(true), _) => ClusterClients::Admitted,
        (None, ClusterClients::Inherited) => ClusterClients::Inherited,
        (Some(false), _) | (None, ClusterClients::Admitted | ClusterClients::Refused) => ClusterClients::Refused,
    };
    (layout.spec.keyspace != names::DEFAULT_KEYSPACE).then(|| KeyspaceAccess {
        cluster_clients,
        own_authorities_only: present.own_authorities_only || has_left_cluster_ca,
        recipients: Some(recipients(layout)),
    })
}

/// What to say if a layout that has had no tenant yet would give this keyspace to others than it was given to.
pub(super) fn other_recipients(layout: &ShardLayout, present: &KeyspaceStatus) -> Option<String> {
    let status = layout.status.as_ref();
    let is_bound = status.is_some_and(|status| status.tenant_uid.is_some() || status.admits_cluster_clients.is_some());
    if is_bound || layout.spec.tenant_uid.is_some() {
        return None;
    }
    let Some(access) = &present.access else {
        // It was retained before the upgrade, so no layout has recorded them.
        let is_unknown = present.client_authorities.is_some() && !layout.spec.deliver_to.is_empty();
        return is_unknown
            .then(|| "recipients that are not recorded, and that only spec.tls.revokedAt shuts out".to_owned());
    };
    let recorded = access
        .recipients
        .as_ref()
        .filter(|recorded| **recorded != recipients(layout))?;
    Some(if recorded.is_empty() {
        "no Secret".to_owned()
    } else {
        format!("other Secrets ({})", recorded.join(", "))
    })
}
