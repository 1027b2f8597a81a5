//! The rows of tenants and orders. Earlier releases pass over their keys.

use super::erasure::ErasureRows;
use super::host_names::{HOST_NAMES, HostNamesRecord};
use super::level::{LEVEL, LevelRecord};
use super::{ClosureRecord, TenantChange};
use crate::map::{FeatureLevel, KeyspaceId, KeyspaceRecord, KeyspaceState};
use crate::meta::{MetaError, rows};
use althing_raft::ids::MemberId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

const PREFIX: &str = "tenants/";
const KEYSPACES: &str = "tenants/keyspaces/";
const ORDERS: &str = "tenants/orders/";
const PLATFORM: &str = "tenants/platform";
pub(super) const MIGRATIONS: &str = "tenants/migrations/";

/// The tenant of one keyspace.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TenantRecord {
    /// The cluster id and the id of the tenant's first keyspace.
    pub uid: String,
    /// The UID that its empty keyspace had before a restore brought this tenant into it. Certificates may name that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) first_uid: Option<String>,
    /// Is added to the Raft term that clients see.
    pub term_floor: u64,
    /// Whether it exists only for a restore test.
    pub temporary: bool,
    /// What the keyspace is to the tenant.
    pub state: TenantState,
    /// The revision with which its staged load has ended; 0 before that, and without one.
    pub loaded_revision: i64,
    /// Whether that load, or one that it has replaced, was a move from another cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_moved_in: bool,
    /// The revision of that move, if it was a load that this one has replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) earlier_move: Option<i64>,
    /// Read it by [`TenantMap::closure`](super::TenantMap::closure).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) closure: Option<ClosureRecord>,
    /// Whether it is new, and closed only until the backup location has recorded its name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_home: bool,
}

impl TenantRecord {
    /// The revision with which the tenant has last moved in from another cluster.
    #[must_use]
    pub fn moved_in(&self) -> Option<i64> {
        self.has_moved_in
            .then(|| self.earlier_move.unwrap_or(self.loaded_revision))
    }

    /// Whether credentials for this UID are the tenant's.
    #[must_use]
    pub fn has_had(&self, uid: &str) -> bool {
        self.uid == uid || self.first_uid.as_deref() == Some(uid)
    }

    /// Takes the UID of a restored tenant. `existed`: clients may have credentials for the present one.
    pub(super) fn adopt(&mut self, uid: &str, existed: bool) {
        let before = std::mem::replace(&mut self.uid, uid.to_owned());
        if existed && before != uid {
            self.first_uid.get_or_insert(before);
        }
    }
}

/// What a keyspace is to its tenant.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all_fields = "camelCase")]
pub enum TenantState {
    /// The one that clients use.
    Live,
    /// It can be brought back, and keeps its name and port.
    Deleted {
        /// When it is dropped, in seconds since 1970.
        purge_at: u64,
        /// Whether all its shards have closed themselves.
        is_closed: bool,
    },
    /// It is being loaded, to become the live one.
    Staged(Box<LoadRecord>),
    /// Its load does not fit, and it is dropped.
    Failed {
        /// Why.
        cause: LoadFailure,
        /// Until this time in seconds since 1970, the row outlives the keyspace, so that the loader hears the cause.
        until: u64,
    },
    /// It was replaced, or its load was cancelled.
    Discarded,
}

/// A staged load.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LoadRecord {
    /// The name that it gets, and its settings if it replaces no keyspace.
    pub(super) wanted: KeyspaceRecord,
    /// The keyspace that has this name.
    pub replaces: Option<KeyspaceId>,
    pub(super) key: String,
    /// The id of its order.
    pub order: Option<String>,
    /// The operation for which it has frozen that keyspace.
    pub freeze: Option<u64>,
    /// Whether it goes on without shards that do not respond.
    pub is_forced: bool,
    /// Whether its keys needed a login at their source.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_login: bool,
    /// The state id of the keyspace whose backups it follows. Such a load lasts without renewals, and gives way to any other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_of: Option<String>,
}

impl LoadRecord {
    /// The name that it gets.
    #[must_use]
    pub fn keyspace(&self) -> &str {
        &self.wanted.name
    }
}

/// Why a load does not fit.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum LoadFailure {
    /// It needs more than this quota.
    #[error("the keys do not fit the quota of {0} bytes; nothing was changed. Raise the quota, and load them again")]
    Quota(u64),
    /// It would fill this member's volume.
    #[error(
        "the volume of member {0} has no room for the keys beside the present ones; nothing was changed. Enlarge it, and load them again"
    )]
    Volume(#[serde(with = "rows::member")] MemberId),
    /// It would fill this member's key index.
    #[error(
        "member {0} has no memory for the keys beside the present ones; nothing was changed. Raise its memory limit, and load them again"
    )]
    Memory(#[serde(with = "rows::member")] MemberId),
}

/// An order to roll a keyspace back.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OrderRecord {
    /// Name of the keyspace.
    pub keyspace: String,
    /// Tells it from the other orders of that name.
    pub id: String,
    /// Who may carry it out.
    pub holder: String,
    /// `None` while it is open.
    pub outcome: Option<OrderOutcome>,
    /// The keyspace that had the name when it was recorded.
    pub(super) replaces: Option<KeyspaceId>,
    /// The version of the map at that time.
    pub(super) version: u64,
}

/// How an order was spent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OrderOutcome {
    /// It has replaced the keyspace.
    Done,
    /// It has changed nothing.
    Failed,
}

#[derive(Clone, Serialize, Deserialize)]
struct PlatformRecord {
    token: String,
}

impl fmt::Debug for PlatformRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlatformRecord").finish_non_exhaustive()
    }
}

/// All these rows. Clones share what neither has changed.
#[derive(Clone, Debug, Default)]
pub struct TenantRows {
    tenants: Arc<BTreeMap<KeyspaceId, Arc<TenantRecord>>>,
    orders: Arc<BTreeMap<String, OrderRecord>>,
    platform: Option<PlatformRecord>,
    level: FeatureLevel,
    refuses_undeclared_hosts: bool,
    pub(super) erasures: ErasureRows,
    /// Departures and preparations. Only the leader decodes them.
    pub(super) migrations: Arc<BTreeMap<Bytes, Bytes>>,
}

fn order_key(keyspace: &str, id: &str) -> String {
    format!("{ORDERS}{keyspace}/{id}")
}

impl TenantRows {
    /// Whether a row of the meta group is one of these.
    #[must_use]
    pub fn has_key(key: &[u8]) -> bool {
        key.starts_with(PREFIX.as_bytes())
    }

    /// Follows a row that was written, or deleted (`None`). Other rows than these change nothing.
    ///
    /// # Errors
    /// If it is damaged, or of a newer format.
    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), MetaError> {
        let name = std::str::from_utf8(key).unwrap_or_default();
        if let Some(id) = name.strip_prefix(KEYSPACES) {
            let (id, tenants) = (KeyspaceId(rows::number(key, id)?), Arc::make_mut(&mut self.tenants));
            match value {
                Some(value) => tenants.insert(id, Arc::new(rows::decode(key, value)?)),
                None => tenants.remove(&id),
            };
        } else if name.starts_with(ORDERS) {
            let orders = Arc::make_mut(&mut self.orders);
            match value {
                Some(value) => orders.insert(name.to_owned(), rows::decode(key, value)?),
                None => orders.remove(name),
            };
        } else if name.starts_with(MIGRATIONS) {
            let (key, migrations) = (Bytes::copy_from_slice(key), Arc::make_mut(&mut self.migrations));
            match value {
                Some(value) => migrations.insert(key, Bytes::copy_from_slice(value)),
                None => migrations.remove(&key),
            };
        } else if name == PLATFORM {
            self.platform = value.map(|value| rows::decode(key, value)).transpose()?;
        } else if name == HOST_NAMES
            && let Some(value) = value
        {
            self.refuses_undeclared_hosts = rows::decode::<HostNamesRecord>(key, value)?.refuses_undeclared;
        } else if name == LEVEL
            && let Some(value) = value
        {
            self.level = rows::decode::<LevelRecord>(key, value)?.level;
        } else {
            self.erasures.set(name, value)?;
        }
        Ok(())
    }

    /// The cluster's level, at which new rules and formats begin. It only rises. 0 until it is [`FeatureLevel::CLOSED`].
    #[must_use]
    pub fn level(&self) -> FeatureLevel {
        self.level
    }

    /// Whether the rule is [`UndeclaredHosts::Refused`](super::UndeclaredHosts::Refused).
    #[must_use]
    pub fn refuses_undeclared_hosts(&self) -> bool {
        self.refuses_undeclared_hosts
    }

    /// The row of a keyspace.
    #[must_use]
    pub fn get(&self, id: KeyspaceId) -> Option<&TenantRecord> {
        self.tenants.get(&id).map(Arc::as_ref)
    }

    /// The rows of all keyspaces, and of some that are gone.
    pub fn all(&self) -> impl Iterator<Item = (KeyspaceId, &TenantRecord)> {
        self.tenants.iter().map(|(id, tenant)| (*id, &**tenant))
    }

    /// Whether a keyspace has no endpoint, and is in no list.
    #[must_use]
    pub fn hides(&self, id: KeyspaceId, record: &KeyspaceRecord) -> bool {
        self.get(id).is_some_and(|tenant| match tenant.state {
            TenantState::Live => false,
            // Callers wait for the end of a drop before they use the name again.
            TenantState::Deleted { .. } => record.state != KeyspaceState::Dropping,
            TenantState::Staged(_) | TenantState::Failed { .. } | TenantState::Discarded => true,
        })
    }

    /// All orders.
    pub fn orders(&self) -> impl ExactSizeIterator<Item = &OrderRecord> {
        self.orders.values()
    }

    /// An order of a keyspace's name.
    #[must_use]
    pub fn order(&self, keyspace: &str, id: &str) -> Option<&OrderRecord> {
        self.orders.get(&order_key(keyspace, id))
    }

    /// The secret that exempts the platform's calls from tenants' limits.
    #[must_use]
    pub fn platform_token(&self) -> Option<&str> {
        self.platform.as_ref().map(|platform| platform.token.as_str())
    }
}

impl TenantChange {
    pub(super) fn put_tenant(&mut self, id: KeyspaceId, tenant: Option<&TenantRecord>) {
        self.rows
            .insert(format!("{KEYSPACES}{id}").into(), tenant.map(rows::encode));
    }

    pub(super) fn put_order(&mut self, order: &OrderRecord) {
        self.rows
            .insert(order_key(&order.keyspace, &order.id).into(), Some(rows::encode(order)));
    }

    pub(super) fn remove_order(&mut self, order: &OrderRecord) {
        self.rows.insert(order_key(&order.keyspace, &order.id).into(), None);
    }

    pub(super) fn put_platform_token(&mut self, token: String) {
        let row = rows::encode(&PlatformRecord { token });
        self.rows.insert(Bytes::from_static(PLATFORM.as_bytes()), Some(row));
    }
}
