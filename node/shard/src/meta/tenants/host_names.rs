//! Whether a host name that nobody has declared still means `default`. That ends for good with a cluster's first tenant.

use super::{TenantChange, TenantMap, TenantRecord};
use crate::map::FeatureLevel;
use crate::meta::rows;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub(super) const HOST_NAMES: &str = "tenants/hosts";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct HostNamesRecord {
    pub(super) refuses_undeclared: bool,
}

/// What an undeclared host name means.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UndeclaredHosts {
    /// `default`, because a member may run a release that refuses none.
    ServedUntilUpgrade,
    /// `default`, because the cluster has no tenant.
    ServedUntilTenant,
    /// `default`, because the cluster's tenants are older than its upgrade, and clients may depend on that.
    ServedUntilUnused,
    /// Nothing.
    Refused,
}

impl TenantChange {
    fn refuse_undeclared_hosts(&mut self) {
        let row = rows::encode(&HostNamesRecord {
            refuses_undeclared: true,
        });
        self.rows.insert(Bytes::from_static(HOST_NAMES.as_bytes()), Some(row));
    }
}

impl TenantMap<'_> {
    /// The rule that holds now. Restore tests and staged loads are no tenants.
    #[must_use]
    pub fn undeclared_hosts(self) -> UndeclaredHosts {
        if self.rows.refuses_undeclared_hosts() {
            UndeclaredHosts::Refused
        } else if self.level() < FeatureLevel::CLOSED {
            UndeclaredHosts::ServedUntilUpgrade
        } else if self
            .tenants()
            .any(|(_, record, tenant)| !record.is_default() && !tenant.temporary)
        {
            UndeclaredHosts::ServedUntilUnused
        } else {
            UndeclaredHosts::ServedUntilTenant
        }
    }

    /// Has the entry that brings the first tenant also end undeclared names.
    pub(super) fn close_hosts_for(self, new: &TenantRecord, change: &mut TenantChange) {
        if !new.temporary && self.undeclared_hosts() == UndeclaredHosts::ServedUntilTenant {
            change.refuse_undeclared_hosts();
        }
    }

    /// Ends [`UndeclaredHosts::ServedUntilUnused`]. The caller has found none in use.
    #[must_use]
    pub fn close_unused_hosts(self) -> TenantChange {
        let mut change = TenantChange::default();
        if self.undeclared_hosts() == UndeclaredHosts::ServedUntilUnused {
            change.refuse_undeclared_hosts();
        }
        change
    }
}
