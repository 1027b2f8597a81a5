//! A tenant whose home passes to another site is closed at this one. It keeps its keys, name and settings, and refuses clients as a
//! keyspace that waits for its load.
//!
//! 1. [`ClosureStep::Freeze`] stops its writes, and expires unless it is repeated within
//!    [`FREEZE_SECONDS_MAX`](crate::staging::FREEZE_SECONDS_MAX).
//! 2. The caller saves its last changes.
//! 3. [`ClosureStep::Close`] ends its service. Nothing opens it but [`ClosureStep::Reopen`] or a load.
//! 4. [`ClosureStep::Discard`] drops its keys once the next home has saved its own.
//!
//! The leader of the meta group serves the path. Each step may be repeated, and responds with the
//! [`TenantInfo`](crate::tenants::TenantInfo). One that comes too late changes nothing.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `POST`: a [`ClosureRequest`].
pub const CLOSURE_PATH: &str = "/v1/keyspaces/{name}/closure";

/// A step for one keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClosureRequest {
    /// `Invalid` if the name has another keyspace.
    pub keyspace_id: u32,
    /// That of the tenant's record in the backup location, for which it is closed.
    pub generation: u64,
    /// What to do.
    pub step: ClosureStep,
}

/// The steps of a [`Closure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum ClosureStep {
    /// Stops all changes of keys, leases and users.
    Freeze,
    /// A freeze of a tenant that has another home already. Where a freeze thaws, this one ends as [`Self::Force`] does.
    Fence,
    /// Closes it, unless that freeze has ended. A write that is not saved thaws it.
    Close {
        /// Of the freeze.
        operation: u64,
        /// All changes up to this one are saved.
        saved_revision: i64,
    },
    /// Closes it with writes that are not saved, and without the shards that do not respond.
    Force,
    /// Has it serve again with the keys that it has.
    Reopen,
    /// Leaves it closed, and without keys.
    Discard,
    /// Has a new keyspace serve empty, if it [awaits only that](crate::tenants::TenantInfo::awaits_home). It has no generation.
    Open,
}

/// A keyspace that is being closed, or is closed and has its keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Closure {
    /// [`ClosureRequest::generation`].
    pub generation: u64,
    /// The number of its freeze.
    pub operation: u64,
    /// In seconds since 1970; absent while it is only frozen.
    pub closed_at: Option<u64>,
    /// Its last revision; absent unless that is saved.
    pub saved_revision: Option<i64>,
    /// If it is closed unsaved: until when its keys are kept. A load that replaces it makes them a deleted tenant, `NAME-unsaved-NUMBER`.
    pub unsaved_until: Option<u64>,
}
