//! A tenant is closed to credentials that were not issued for it, once the cluster's level is [`FeatureLevel::CLOSED`].

use super::{TenantError, TenantMap, TenantState};
use crate::map::{ClusterClients, FeatureLevel, KeyspaceAccess, KeyspaceId, KeyspaceRecord};
use crate::meta::KeyspaceSpec;

fn admits_cluster_clients(record: &KeyspaceRecord) -> bool {
    match &record.access {
        Some(access) => access.cluster_clients != ClusterClients::Refused,
        None => record.client_authorities.is_none(),
    }
}

impl TenantMap<'_> {
    /// Whether a certificate of the cluster's clients that names no keyspace opens this one.
    #[must_use]
    pub fn admits_cluster_clients(self, id: KeyspaceId) -> bool {
        self.state.is_default(id)
            || self.level() < FeatureLevel::CLOSED
            || self.state.keyspaces.get(&id).is_some_and(admits_cluster_clients)
    }

    /// Whether a certificate of the cluster's CA that names the keyspace opens it.
    #[must_use]
    pub fn admits_named_clients(self, id: KeyspaceId) -> bool {
        let access = self.state.keyspaces.get(&id).and_then(|record| record.access.as_ref());
        access.is_none_or(|access| !access.own_authorities_only)
    }

    /// Whether only certificates that were issued for the tenant, and those of members, open a keyspace on any port. A staged load
    /// is judged by the settings that its swap gives it.
    #[must_use]
    pub fn needs_own_certificate(self, id: KeyspaceId) -> bool {
        let record = match self.rows.get(id).map(|tenant| &tenant.state) {
            Some(TenantState::Staged(load)) => {
                Some(load.replaces.and_then(|id| self.record(id)).unwrap_or(&load.wanted))
            }
            Some(_) | None => self.state.keyspaces.get(&id),
        };
        let record = record.filter(|record| !record.is_default());
        self.level() >= FeatureLevel::CLOSED
            && record.is_some_and(|record| record.client_authorities.is_some() && !admits_cluster_clients(record))
    }

    /// A spec with the access that the keyspace of this name gets by it: absence leaves a present one as it is, and closes a new one.
    pub(super) fn with_access(self, name: &str, spec: &KeyspaceSpec) -> Result<KeyspaceSpec, TenantError> {
        let present = self.state.keyspace(name).map(|(_, record)| record);
        let had_authorities = present.map(|record| record.client_authorities.is_some());
        let has_authorities = spec.client_authorities.is_some();
        let access = if name == KeyspaceId::DEFAULT_NAME {
            None
        } else if self.level() < FeatureLevel::CLOSED {
            let inherited = KeyspaceAccess::inherited(has_authorities);
            if spec.access.as_ref().is_some_and(|access| *access != inherited) {
                return Err(TenantError::NotNow(format!(
                    "members of an earlier release cannot keep the access of keyspace {name:?}; finish the upgrade"
                )));
            }
            None
        } else {
            let recorded = spec.access.clone().or_else(|| present?.access.clone());
            // Without a record, the loss of its CAs would open it.
            let is_bared = had_authorities == Some(true) && !has_authorities;
            recorded.or_else(|| (present.is_none() || is_bared).then(KeyspaceAccess::default))
        };
        Ok(KeyspaceSpec { access, ..spec.clone() })
    }
}
