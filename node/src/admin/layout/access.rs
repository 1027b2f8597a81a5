//! Translates a keyspace's access between the admin API and the shard map.

use althing_admin::{ClusterClients, KeyspaceAccess};
use althing_shard::map;

pub(in crate::admin) fn recorded(access: KeyspaceAccess) -> map::KeyspaceAccess {
    map::KeyspaceAccess {
        cluster_clients: match access.cluster_clients {
            ClusterClients::Refused => map::ClusterClients::Refused,
            ClusterClients::Admitted => map::ClusterClients::Admitted,
            ClusterClients::Inherited => map::ClusterClients::Inherited,
        },
        own_authorities_only: access.own_authorities_only,
        recipients: access.recipients,
        declared_by: access.declared_by,
    }
}

pub(in crate::admin) fn shown(access: &map::KeyspaceAccess) -> KeyspaceAccess {
    KeyspaceAccess {
        cluster_clients: match access.cluster_clients {
            map::ClusterClients::Refused => ClusterClients::Refused,
            map::ClusterClients::Admitted => ClusterClients::Admitted,
            map::ClusterClients::Inherited => ClusterClients::Inherited,
        },
        own_authorities_only: access.own_authorities_only,
        recipients: access.recipients.clone(),
        declared_by: access.declared_by.clone(),
    }
}
