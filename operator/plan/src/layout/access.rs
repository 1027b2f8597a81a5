//! Who may use a layout's keyspace. Members keep that with the tenant, so it outlives the layout, a rollback and a move.

use std::collections::BTreeSet;

use althing_admin::{ClusterClients, KeyspaceAccess, KeyspaceRequest, KeyspaceStatus};
use althing_crds::{ShardLayout, names};

use super::{LayoutObserved, LayoutPlan, LayoutStep};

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
        declared_by: layout.metadata.uid.clone(),
    })
}

/// Whether the layout has had no tenant yet, and names none.
fn is_unbound(layout: &ShardLayout) -> bool {
    let status = layout.status.as_ref();
    let has_had = status.is_some_and(|status| status.tenant_uid.is_some() || status.admits_cluster_clients.is_some());
    !has_had && layout.spec.tenant_uid.is_none()
}

/// Whether the layout adopts this keyspace only if its Secrets have the tenant's credentials already. Their names prove nothing: the
/// next customer may have got the namespace's.
#[must_use]
pub fn needs_former_secrets(layout: &ShardLayout, present: &KeyspaceStatus) -> bool {
    let former = present.access.as_ref().and_then(|access| access.declared_by.as_ref());
    let is_successor = former.is_some_and(|former| Some(former) != layout.metadata.uid.as_ref());
    is_successor && is_unbound(layout) && !layout.spec.deliver_to.is_empty()
}

/// What to say if a layout that has had no tenant yet would give this keyspace to others than it was given to.
pub(super) fn other_recipients(
    layout: &ShardLayout,
    present: &KeyspaceStatus,
    has_former_secrets: bool,
) -> Option<String> {
    if !is_unbound(layout) {
        return None;
    }
    let Some(access) = &present.access else {
        // It was retained before the upgrade, so no layout has recorded them.
        let is_unknown = present.client_authorities.is_some() && !layout.spec.deliver_to.is_empty();
        return is_unknown
            .then(|| "recipients that are not recorded, and that only spec.tls.revokedAt shuts out".to_owned());
    };
    let recorded = access.recipients.as_ref()?;
    if *recorded == recipients(layout) {
        let are_new = needs_former_secrets(layout, present) && !has_former_secrets;
        return are_new.then(|| {
            "former Secrets of the names in spec.deliverTo, whose copies only spec.tls.revokedAt shuts out".to_owned()
        });
    }
    Some(if recorded.is_empty() {
        "no Secret".to_owned()
    } else {
        format!("other Secrets ({})", recorded.join(", "))
    })
}

/// Gives a keyspace its CAs and access, and leaves all else as it is: a refused edit must not hold back a revocation.
#[must_use]
pub fn plan_alone(observed: &LayoutObserved, present: &KeyspaceStatus) -> LayoutPlan {
    let client_authorities = observed
        .client_authorities
        .as_ref()
        .unwrap_or(&present.client_authorities);
    let is_same_access = observed.access.is_none() || observed.access == present.access;
    if is_same_access && *client_authorities == present.client_authorities {
        return LayoutPlan::default();
    }
    let request = KeyspaceRequest {
        client_authorities: client_authorities.clone(),
        access: observed.access.clone(),
        ..present.settings()
    };
    LayoutPlan::step(LayoutStep::Put(Box::new(request)), "who may use it has changed")
}
