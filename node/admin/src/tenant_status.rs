//! What a cluster's leader says about one name of a keyspace, joined from its lists.

use crate::conditions::{Conditions, KeyspaceCondition};
use crate::migration::Departure;
use crate::tenants::{TenantInfo, TenantList, TenantPhase};

/// The tenant of a name. The default is that of a cluster whose leader has not answered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantStatus {
    /// Id of the cluster.
    pub cluster: String,
    /// See [`TenantList::is_closed_by_default`].
    pub is_closed_by_default: bool,
    /// The tenant that has the name, which may be a deleted one.
    pub named: Option<TenantInfo>,
    /// Where it has gone, or is about to go.
    pub departure: Option<Departure>,
    /// What keeps it from serving in full.
    pub conditions: Vec<KeyspaceCondition>,
}

impl TenantStatus {
    /// That of a name.
    #[must_use]
    pub fn of(name: &str, tenants: &TenantList, conditions: &Conditions) -> Self {
        Self {
            cluster: tenants.cluster.clone(),
            is_closed_by_default: tenants.is_closed_by_default(),
            named: tenants.named(name).cloned(),
            departure: tenants.departure(name).cloned(),
            conditions: conditions.of_keyspace(name).to_vec(),
        }
    }

    /// The tenant, if it has its keys and stays here.
    #[must_use]
    pub fn live(&self) -> Option<&TenantInfo> {
        let named = self.named.as_ref().filter(|_| self.departure.is_none());
        named.filter(|tenant| tenant.phase == TenantPhase::Live)
    }
}
