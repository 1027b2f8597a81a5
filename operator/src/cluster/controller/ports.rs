//! The ports of keyspaces on a cluster's Service and in its network policy. A tenant keeps its own without a layout.

use std::collections::{BTreeMap, BTreeSet};

use althing_admin::tenants::TenantList;
use althing_crds::{ValidatedCluster, names};
use althing_plan::Reason;
use althing_plan::layout::ownership::ports;
use k8s_openapi::api::core::v1::Service;
use kube::Api;

use crate::cluster::apply::namespace;
use crate::context::Context;
use crate::layout::DeclaredLayout;

/// Those that the Service has; `None` if the API server does not say.
pub(super) async fn read(context: &Context, cluster: &ValidatedCluster) -> Option<BTreeMap<u16, String>> {
    let services: Api<Service> = Api::namespaced(context.client.clone(), namespace(cluster));
    let found = services.get_opt(&cluster.name).await;
    let found = found
        .inspect_err(|error| tracing::warn!(%error, "cannot read the cluster's Service"))
        .ok()?;
    let ports = found.and_then(|service| service.spec?.ports).unwrap_or_default();
    let keyspaces = ports.into_iter().filter_map(|port| {
        let keyspace = port.name?.strip_prefix(&names::keyspace_port(""))?.to_owned();
        Some((u16::try_from(port.port).ok()?, keyspace))
    });
    Some(keyspaces.collect())
}

/// Those that it shall have. While the tenants are unknown, the published ones stay.
pub(super) fn wanted(
    layouts: &BTreeMap<String, DeclaredLayout>,
    tenants: Option<&TenantList>,
    published: &BTreeMap<u16, String>,
) -> BTreeMap<u16, String> {
    let mut served = match tenants {
        Some(all) => all
            .tenants
            .iter()
            .filter_map(|one| Some((one.port?, one.name.clone())))
            .collect(),
        None => published.clone(),
    };
    let bound = layouts.values().filter(|layout| !layout.is_unbound());
    let declared = ports(&Vec::from_iter(bound.map(|layout| layout.claim.clone())), &served);
    // Their clients would get another tenant's keys.
    let misled = layouts
        .values()
        .filter(|layout| layout.obstacle == Some(Reason::TenantDiffers));
    let misled = misled.map(|layout| &layout.claim.keyspace);
    let decided: BTreeSet<&String> = declared.iter().map(|(keyspace, _)| keyspace).chain(misled).collect();
    served.retain(|port, keyspace| {
        let is_assigned = names::ASSIGNED_PORTS.contains(port) && published.get(port) != Some(keyspace);
        !is_assigned && !decided.contains(&*keyspace)
    });
    served.extend(declared.into_iter().map(|(keyspace, port)| (port, keyspace)));
    served
}
