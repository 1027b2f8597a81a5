//! Staged loads: a hidden keyspace is filled beside the one that serves, and one entry of the meta group swaps the two. Until then,
//! a failure or a cancellation changes nothing. The keyspace `default` is [loaded in place](crate::load).
//!
//! 1. `POST` [`LOADS_PATH`] creates the hidden keyspace. `PUT` [`LOAD_PATH`] every [`RENEW_SECONDS`] keeps it.
//! 2. [`crate::paths::ROWS`] and [`crate::paths::USERS`] fill it, under [`StagedLoad::name`].
//! 3. `POST` [`END_PATH`] ends the keys. [`PAGE_PATH`] reads them, also before, for a comparison. Leases do not expire before the swap.
//! 4. `POST` [`FREEZE_PATH`] stops the writes of the keyspace that serves, so that its last changes can be saved.
//! 5. `POST` [`SWAP_PATH`] closes that keyspace, and puts the hidden one in its place, with its present settings. It keeps
//!    that keyspace's users in a rollback, and wherever authentication would otherwise end.
//!
//! A standby is a load that lasts: it follows the backups of another cluster's tenant, and keeps its position by [`CHECKPOINT_PATH`].
//!
//! These paths are served by the leader of the meta group. Each call may be repeated, and all but a page respond with the
//! [`StagedLoad`]. `NotFound` means that the load was cancelled or has expired. `Invalid` is final, as for keys that do not fit.

use crate::KeyspaceRequest;
use crate::tenants::Order;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `POST`: a [`StageRequest`].
pub const LOADS_PATH: &str = "/v1/loads";
/// `PUT`: renews a load. `DELETE`: cancels it, unless it is `Swapped`.
pub const LOAD_PATH: &str = "/v1/loads/{id}";
/// `POST`: a [`CompactRequest`].
pub const COMPACT_PATH: &str = "/v1/loads/{id}/compact";
/// `POST`: a [`LoadCheckpoint`]. The response is the newest one that the load has.
pub const CHECKPOINT_PATH: &str = "/v1/loads/{id}/checkpoint";
/// `POST`: an [`EndRequest`].
pub const END_PATH: &str = "/v1/loads/{id}/end";
/// `POST`: the body is the last key of the page before, or empty. The response is a `LoadBatch` with the next keys; an empty one is the end.
pub const PAGE_PATH: &str = "/v1/loads/{id}/page";
/// `POST`: a [`FreezeRequest`].
pub const FREEZE_PATH: &str = "/v1/loads/{id}/freeze";
/// `POST`: a [`SwapRequest`].
pub const SWAP_PATH: &str = "/v1/loads/{id}/swap";

/// Between two renewals. A load that has missed four gives way to another of its keyspace.
pub const RENEW_SECONDS: u64 = 2;
/// For how long a load that is not renewed can be resumed. It is deleted then.
pub const EXPIRY_SECONDS: u64 = 600;
/// After this time the meta group ends a load's freeze, also if the load is renewed.
pub const FREEZE_SECONDS_MAX: u64 = 20;
/// Most leases of an [`EndRequest`].
pub const ENDED_LEASES_MAX: usize = 1_000;

/// Begins a load, or finds an interrupted one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct StageRequest {
    /// Name of the keyspace.
    pub keyspace: String,
    /// The id that it has now; absent: there is none of this name. `Conflict` if that is not so, now or at the swap.
    #[serde(default)]
    pub replaces: Option<u32>,
    /// The same key finds the same load. Up to 128 bytes.
    pub key: String,
    /// The settings of a keyspace that does not exist yet; absent: one shard.
    #[serde(default)]
    pub layout: Option<KeyspaceRequest>,
    /// The UID of a tenant that this load brings back; absent: the keyspace keeps its own, or gets a new one.
    #[serde(default)]
    pub uid: Option<String>,
    /// A recorded order that is `Open` and has this holder. Without one, only a keyspace that never had a key is replaced.
    #[serde(default)]
    pub order: Option<Order>,
    /// Whether the tenant [moves](crate::migration) here. Only then may it have left this cluster before.
    #[serde(default)]
    pub is_move: bool,
    /// Whether the keys needed a login at their source. Then the swap opens only a keyspace that
    /// [is protected](crate::load::UsersAnswer::is_protected).
    #[serde(default)]
    pub needs_login: bool,
    /// The [state id](crate::tenants::state_id) of the keyspace whose backups it follows. Such a load needs a closed keyspace and no
    /// renewals, and gives way to any other.
    #[serde(default)]
    pub standby_of: Option<String>,
}

/// A load that follows the backups of another keyspace, and has not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct StandbyLoad {
    /// [`StagedLoad::id`].
    pub id: u32,
    /// [`StageRequest::standby_of`].
    pub source: String,
}

/// Drops the history of a standby, and its leases without keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoadCheckpoint {
    /// All changes up to this revision are loaded; 0: none is known to be.
    pub revision: i64,
}

/// A load.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct StagedLoad {
    /// Id of the hidden keyspace, which it keeps after the swap.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// The UID that the tenant has after the swap.
    pub uid: String,
    /// How far it is.
    pub phase: LoadPhase,
    /// From `Ended` on: the revision that the keyspace goes on from. The swap raises it beyond that of the replaced one.
    #[serde(default)]
    pub revision: i64,
}

/// How far a [`StagedLoad`] is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum LoadPhase {
    /// It takes keys.
    #[default]
    Filling,
    /// It has all keys. As the response to a swap: the freeze had ended, or a write was not saved. Freeze, save and swap again.
    Ended,
    /// The keyspace that it replaces refuses writes.
    Frozen,
    /// It serves.
    Swapped,
    /// It is being deleted.
    #[serde(other)]
    Cancelled,
}

/// Drops the history of a load that follows its source. All keys, and all changes up to the revision, must be loaded: earlier ones
/// are ignored from now on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CompactRequest {
    /// At most [`EndRequest::compacted`].
    pub revision: i64,
}

/// Ends the keys of a load. When it is repeated, only the leases count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct EndRequest {
    /// The keyspace's revision from now on, at least that of its newest key.
    pub revision: i64,
    /// Older revisions than this one count as compacted. An import names the revision at which it read all keys, so that
    /// watches can go on from a later one. A restore names `revision`, so that every watch and cache notices.
    pub compacted: i64,
    /// Loaded leases to revoke.
    #[serde(default)]
    pub ended_leases: Vec<i64>,
}

/// Checks that a load fits its quota, and freezes the keyspace that it replaces, if there is one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct FreezeRequest {
    /// Gives the load the frozen keyspace's users, in place of its own. Users that are loaded afterwards are added as in place.
    #[serde(default)]
    pub keep_users: bool,
    /// With an order: this and the swap go on without shards that do not respond. Their unsaved writes are lost, and holders that are
    /// only cut off serve the former keys until they hear of the swap.
    #[serde(default)]
    pub force: bool,
}

/// Swaps a load in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SwapRequest {
    /// With an order that is not forced: the revision in a header of the frozen keyspace, up to which all changes are saved.
    #[serde(default)]
    pub saved_revision: i64,
}
