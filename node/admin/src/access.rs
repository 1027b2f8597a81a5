//! Which credentials open a keyspace, beside those of its own CAs and of members.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Who may use a keyspace. The default admits only certificates that were issued for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceAccess {
    /// Whether certificates that name no keyspace open it.
    #[serde(default)]
    pub cluster_clients: ClusterClients,
    /// Whether it refuses certificates of the cluster's CA also if they name it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub own_authorities_only: bool,
    /// Who has been given its credentials; absent: that is not recorded. Members only keep it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recipients: Option<Vec<String>>,
    /// The UID of the object that has named them. Members only keep it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared_by: Option<String>,
}

/// Whether the cluster's clients may use a keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum ClusterClients {
    /// They may not.
    #[default]
    Refused,
    /// They may, by its declaration.
    Admitted,
    /// They may, because it is older than this setting and had no CA of its own.
    Inherited,
}

impl crate::KeyspaceStatus {
    /// Its access, or what an upgrade makes of a keyspace that has no record of it; `None` for `default`, which is the cluster's.
    #[must_use]
    pub fn effective_access(&self) -> Option<KeyspaceAccess> {
        let inherited = || KeyspaceAccess {
            cluster_clients: match self.client_authorities {
                Some(_) => ClusterClients::Refused,
                None => ClusterClients::Inherited,
            },
            ..KeyspaceAccess::default()
        };
        (self.name != "default").then(|| self.access.clone().unwrap_or_else(inherited))
    }
}
