//! Tenants: the identity that a keyspace's name lacks, deletions that can be undone, and orders that are carried out once.
//!
//! A tenant keeps its UID when a [load](crate::staging) gives it another keyspace id. Changes go to the leader of the meta group,
//! and each may be repeated.

use crate::closure::Closure;
use crate::migration::Departure;
use crate::staging::StandbyLoad;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// `GET`: the [`TenantList`], with every change that was acknowledged before. Any member that reaches a quorum responds.
pub const LIST_PATH: &str = "/v1/tenants";
/// `PUT`: deletes a tenant by a [`DeletionRequest`]. `DELETE`: brings it back. Both respond with its [`TenantInfo`], or with
/// `NotFound` once it is gone for good.
pub const DELETION_PATH: &str = "/v1/tenants/{uid}/deletion";
/// `PUT`: records an [`Order`], and responds with the one that stands. Its holder may be another.
pub const ORDERS_PATH: &str = "/v1/orders";
/// `POST`, at each member: a [`RevocationRequest`]. It needs no meta group, and responds with an empty object.
pub const REVOCATION_PATH: &str = "/v1/keyspaces/{name}/revocation";
/// `POST`, at any member: the [`PlatformToken`].
pub const PLATFORM_TOKEN_PATH: &str = "/v1/platform-token";

/// The level of 0.2.0, from which tenants are closed to credentials and host names that are not theirs.
pub const CLOSED_LEVEL: u32 = 8;

/// Longest grace period of a deletion: 90 days.
pub const GRACE_SECONDS_MAX: u64 = 90 * 86_400;

/// Names one keyspace of one cluster. A tenant's UID is that of its first keyspace, so backups and members of releases without
/// UIDs have one too.
#[must_use]
pub fn state_id(cluster: &str, keyspace_id: u32) -> String {
    format!("{cluster}-{keyspace_id}")
}

/// The cluster and the keyspace id in a [`state_id`] or a UID; `None` if the text is neither.
#[must_use]
pub fn parse_state_id(text: &str) -> Option<(&str, u32)> {
    let (cluster, id) = text.split_once('-')?;
    let is_cluster = cluster.len() == 16 && cluster.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let id: u32 = id.parse().ok()?;
    (is_cluster && state_id(cluster, id) == text).then_some((cluster, id))
}

/// The tenants of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct TenantList {
    /// Id of the cluster.
    pub cluster: String,
    /// Version of the shard map.
    pub version: u64,
    /// Always true. Jobs of 0.1.1, which may outlive an upgrade, wait for it.
    #[schema(value_type = bool)]
    pub is_upgraded: crate::AlwaysTrue,
    /// The cluster's level, which rises once all members run a release, and never falls. 0 before [`CLOSED_LEVEL`].
    #[serde(default)]
    pub level: u32,
    /// By name, with those that can be brought back.
    pub tenants: Vec<TenantInfo>,
    /// Also those of names that no tenant has now.
    pub orders: Vec<Order>,
    /// Tenants that were handed over to another cluster, and frozen ones that stay closed until their target was asked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub departures: Vec<Departure>,
    /// Purged tenants that the members are erasing from their files, and up to 1,000 that were erased in the last seven days.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub purged: Vec<PurgedTenant>,
    /// By the names of their keyspaces.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub standbys: BTreeMap<String, StandbyLoad>,
}

/// A tenant that is gone for good.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct PurgedTenant {
    /// The name that it had. Another tenant may have it now.
    pub name: String,
    /// Its UID.
    pub uid: String,
    /// When the last member had erased its keys and values, in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erased_at: Option<u64>,
    /// How many members have not erased it yet.
    pub unerased: usize,
    /// The names of up to five of them.
    pub waits_for: Vec<String>,
}

impl TenantList {
    /// Whether the rules of [`CLOSED_LEVEL`] hold.
    #[must_use]
    pub fn is_closed_by_default(&self) -> bool {
        self.level >= CLOSED_LEVEL
    }

    /// The tenant of a name, which may be a deleted one.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&TenantInfo> {
        self.tenants.iter().find(|tenant| tenant.name == name)
    }

    /// Where the tenant of a name has gone.
    #[must_use]
    pub fn departure(&self, name: &str) -> Option<&Departure> {
        self.departures.iter().find(|departure| departure.keyspace == name)
    }

    /// An order of a keyspace's name.
    #[must_use]
    pub fn order(&self, keyspace: &str, id: &str) -> Option<&Order> {
        self.orders
            .iter()
            .find(|order| order.keyspace == keyspace && order.id == id)
    }
}

/// A tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct TenantInfo {
    /// Name of its keyspace.
    pub name: String,
    /// Stays through rollbacks and restores.
    pub uid: String,
    /// Id of its present keyspace.
    pub keyspace_id: u32,
    /// Whether it serves.
    pub phase: TenantPhase,
    /// Its port. A deleted tenant keeps that and its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// When a deleted tenant goes for good, in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purge_at: Option<u64>,
    /// Whether it exists only for a restore test, and needs no backup.
    #[serde(default)]
    pub temporary: bool,
    /// Whether it is deleted, but a shard has not confirmed that. Holders that are cut off may still serve it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub closing: bool,
    /// Present if it is closed with its keys, or about to be, because its home passes to another site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closure: Option<Closure>,
    /// Whether it is new, and closed only until the backup location has recorded its name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_home: bool,
}

/// Whether a tenant serves, by the shard map.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum TenantPhase {
    /// It has no shard yet, and so no key.
    Creating,
    /// It refuses clients until it is restored or imported.
    Loading,
    /// It has its keys.
    #[default]
    Live,
    /// It can be brought back. Lists of keyspaces leave it out.
    Deleted,
    /// Its keys are being removed.
    Dropping,
    /// One of a later release.
    #[serde(other)]
    Unknown,
}

/// The query of `PUT /v1/keyspaces/{name}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceQuery {
    /// Marks a keyspace that this request creates as [`TenantInfo::temporary`].
    #[serde(default)]
    pub temporary: bool,
    /// With `loading: true`: the UID of the tenant that is restored into the keyspace. `Conflict` if another tenant has it.
    #[serde(default)]
    pub uid: Option<String>,
    /// With `loading: true`: a staged load follows. Only then is `default` closed, which nothing else would open again.
    #[serde(default)]
    pub staged: bool,
}

impl KeyspaceQuery {
    /// The path with this query.
    #[must_use]
    pub fn path(&self, name: &str) -> String {
        let uid = self.uid.as_ref().map(|uid| format!("&uid={uid}")).unwrap_or_default();
        let path = crate::paths::KEYSPACE.replace("{name}", name);
        let staged = if self.staged { "&staged=true" } else { "" };
        format!("{path}?temporary={}{uid}{staged}", self.temporary)
    }
}

/// Deletes a tenant. It is `Deleted` at once, and the request succeeds when its shards have closed themselves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DeletionRequest {
    /// For how long it can be brought back. A repeated request can only shorten that, so 0 purges a deleted tenant. Shards that
    /// cannot be closed put the purge off by a minute, and for as long as most of their holders are silent.
    pub grace_seconds: u64,
}

/// An order to roll a keyspace back. It belongs to the name, and outlives the tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    /// Name of the keyspace.
    pub keyspace: String,
    /// The name under which the replaced keys are saved.
    pub id: String,
    /// Who may carry it out or end it, such as the UID of a `RaftRestore`. The first to record it stays.
    pub holder: String,
    /// An `Open` one is good only for the keyspace id that the name had when it was recorded. `Failed` cancels its load.
    pub state: OrderState,
}

/// How far an [`Order`] is. Only `Open` ever changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum OrderState {
    /// Its holder may carry it out.
    #[default]
    Open,
    /// It has replaced the keyspace.
    Done,
    /// It has changed nothing, and never will.
    #[serde(other)]
    Failed,
}

/// Tells a member of a revocation that it may have missed. Until its shard map has this version, it trusts none of the keyspace's own
/// CAs. It forgets that at a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RevocationRequest {
    /// A version of the shard map that has the keyspace's present CAs.
    pub version: u64,
}

/// Exempts etcd calls from their keyspace's limits, as the metadata `althing-platform-token`. It logs nobody in. Without `Debug`:
/// it is a secret.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct PlatformToken {
    /// Valid at all members.
    pub token: String,
}
