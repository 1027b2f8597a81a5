//! Migrations: a [staged load](crate::staging) follows a source that serves, and takes its clients over.
//!
//! Between two clusters this is a two-phase commit, which the source decides:
//!
//! 1. The source freezes the tenant ([`DepartureAction::Freeze`]), for [`FREEZE_SECONDS_MAX`] at most.
//! 2. The target prepares the load ([`PreparationAction::Prepare`]). From now on it keeps the load, its name and its port.
//! 3. The load gets the last changes, and ends.
//! 4. The source closes the tenant, and hands it over by one entry ([`DepartureAction::HandOver`]).
//! 5. The target swaps the load in. The source hears of it ([`DepartureAction::Confirm`]), and drops its keys.
//!
//! Whoever finds a prepared load asks the source to [`DepartureAction::Thaw`]. The response says whether to swap or to release it.
//! If the source is lost, a person may swap the load in. So a source that returns much later stays closed until it is told the
//! [`Departure::outcome`]. No mover thaws it by itself, because a third cluster may serve the tenant from a backup.
//! [`Departure::next_step`] decides, for a mover and the operator alike.
//!
//! An etcd decides nothing. So its load is prepared before the fence is raised, and aborted before that is lifted.
//!
//! The leader of the meta group serves these paths. Each call may be repeated, and responds with the [`MigrationState`].

mod switch;

pub use self::switch::{LoadEvidence, LoadOutcome, SwitchStep};
use crate::tenants::{Order, TenantInfo};
use crate::{HistoryPolicy, KeyspaceRequest};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `GET`.
pub const STATE_PATH: &str = "/v1/keyspaces/{name}/migration";
/// `POST`, at the source: a [`DepartureAction`].
pub const DEPARTURE_PATH: &str = "/v1/keyspaces/{name}/departure";
/// `POST`, at the target: a [`PreparationAction`].
pub const PREPARATION_PATH: &str = "/v1/keyspaces/{name}/preparation";
/// `PUT`, at the target: the mover's [`MigrationProgress`].
pub const PROGRESS_PATH: &str = "/v1/keyspaces/{name}/migration/progress";
/// `PUT`, at the target: a [`SwitchRequest`]. It holds for [`SWITCH_SECONDS`].
pub const SWITCH_PATH: &str = "/v1/keyspaces/{name}/migration/switch";

/// After this time the source thaws a tenant that it has not handed over, unless it was lost meanwhile.
pub const FREEZE_SECONDS_MAX: u64 = 10;
/// So that no switch begins long after the caller who redirects the clients has gone.
pub const SWITCH_SECONDS: u64 = 3;

/// What one cluster knows of the migrations of a keyspace's name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MigrationState {
    /// Id of the cluster.
    pub cluster: String,
    /// Always true. Jobs of 0.1.1, which may outlive an upgrade, wait for it.
    #[schema(value_type = bool)]
    pub is_supported: crate::AlwaysTrue,
    /// The tenant of this name.
    pub tenant: Option<TenantInfo>,
    /// The revision with which its load has ended; 0 without one.
    pub loaded_revision: i64,
    /// Its way out.
    pub departure: Option<Departure>,
    /// The highest id of a keyspace of any name that has left, and was purged here; 0 without one.
    pub highest_forgotten: u32,
    /// The load that is to get the name.
    pub load: Option<IncomingLoad>,
    /// The orders of the name.
    pub orders: Vec<Order>,
    /// Those of the member that answers; absent: its release does not tell them.
    pub settings: Option<MemberSettings>,
}

/// What a member gives to all its tenants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MemberSettings {
    /// Most bytes of a request.
    pub max_request_bytes: u64,
    /// Most operations of a transaction.
    pub max_txn_ops: u64,
    /// The defaults of its keyspaces.
    pub history: HistoryPolicy,
}

/// A tenant that leaves a cluster, or has left it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Departure {
    /// Name of its keyspace.
    pub keyspace: String,
    /// Its UID.
    pub uid: String,
    /// The [state id](crate::tenants::state_id) of the load at the target.
    pub to: String,
    /// Name of the target.
    pub to_name: String,
    /// The number of its freeze, which no other freeze of this cluster has.
    pub operation: u64,
    /// How far it is.
    pub phase: DeparturePhase,
    /// Id of the keyspace that leaves. Earlier builds say 0.
    #[serde(default)]
    pub keyspace_id: u32,
    /// Whether its freeze has outlasted a loss of the source, and so does not expire.
    #[serde(default)]
    pub is_in_doubt: bool,
}

/// How far a [`Departure`] is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum DeparturePhase {
    /// It may still be thawed.
    #[default]
    Frozen,
    /// It never serves here again.
    HandedOver,
    /// The target has it. Only its name is kept here.
    Moved,
}

/// A step of a [`Departure`]. Those that name another freeze than the present one change nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum DepartureAction {
    /// Stops all changes of keys, leases, users and settings.
    Freeze {
        /// The state id of the keyspace that was copied.
        from: String,
        /// [`Departure::to`].
        to: String,
        /// [`Departure::to_name`].
        to_name: String,
    },
    /// Ends a freeze, unless the tenant is handed over.
    Thaw(u64),
    /// Only after the target has prepared its load for this freeze.
    HandOver(u64),
    /// Only after the target has swapped its load in.
    Confirm(u64),
    /// Frees the name of a tenant that has moved.
    Forget(u64),
}

/// A staged load, as a migration sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct IncomingLoad {
    /// Id of its keyspace.
    pub id: u32,
    /// The id of its order.
    pub order: Option<String>,
    /// Whether none of its shards is being split or merged.
    pub is_settled: bool,
    /// The note with which it was prepared.
    pub note: Option<String>,
    /// Absent while its mover is silent.
    pub progress: Option<MigrationProgress>,
    /// Present while its mover is to switch.
    pub switch: Option<SwitchRequest>,
}

/// A step of the load with this id. A caller who [releases](Self::Release) one whose tenant is handed over loses that tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub enum PreparationAction {
    /// Cancels it if it does not fit its quota. Its mover loads nothing meanwhile.
    CheckQuota(u32),
    /// It neither expires nor can be cancelled from now on.
    Prepare {
        /// The load.
        id: u32,
        /// What another mover needs to finish or undo the switch. Up to 64 KiB.
        note: String,
        /// Its final settings, if it replaces no keyspace.
        layout: Option<Box<KeyspaceRequest>>,
    },
    /// Excludes the swap, and keeps the note.
    Abort(u32),
    /// Cancels a load that is aborted.
    Release(u32),
}

/// How far a mover is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MigrationProgress {
    /// Id of its load.
    pub load: u32,
    /// What it does.
    pub phase: MoverPhase,
    /// Keys and changes that it has loaded.
    pub changes: u64,
    /// About their bytes.
    pub bytes: u64,
    /// Keys that were the same at both ends.
    pub compared: u64,
    /// Revisions of the source that are not loaded yet.
    pub lag: u64,
}

/// What a mover does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum MoverPhase {
    /// It reads all keys.
    #[default]
    Copying,
    /// It reads them at both ends.
    Comparing,
    /// It is ready to switch.
    Following,
    /// It would switch, but an etcd without a fence is still written to.
    AwaitingQuiet,
    /// The source's writes are stopped.
    Switching,
}

/// Tells a mover to switch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SwitchRequest {
    /// The tenant's port at the target; absent: the one that it has.
    #[serde(default)]
    pub port: Option<u16>,
}
