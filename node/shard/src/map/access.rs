//! Which credentials open a keyspace, beside those of its own CAs and of members.

use serde::{Deserialize, Serialize};

/// Who may use a keyspace. The default admits only certificates that were issued for it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KeyspaceAccess {
    /// Whether certificates that name no keyspace open it.
    pub cluster_clients: ClusterClients,
    /// Whether it refuses certificates of the cluster's CA also if they name it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub own_authorities_only: bool,
    /// Who has been given its credentials; `None`: that is not recorded. Members only keep it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recipients: Option<Vec<String>>,
    /// The UID of the object that has named them. Members only keep it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declared_by: Option<String>,
}

/// Whether the cluster's clients may use a keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum ClusterClients {
    /// They may not.
    #[default]
    Refused,
    /// They may, by its declaration.
    Admitted,
    /// They may, because it is older than this setting and had no CA of its own.
    Inherited,
}

impl KeyspaceAccess {
    /// That of a keyspace which is older than this record.
    #[must_use]
    pub fn inherited(has_own_authorities: bool) -> Self {
        let cluster_clients = if has_own_authorities {
            ClusterClients::Refused
        } else {
            ClusterClients::Inherited
        };
        Self {
            cluster_clients,
            ..Self::default()
        }
    }
}
