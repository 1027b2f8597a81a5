//! What a [staged load](crate::staging) sends, under the name of its hidden keyspace. Any member takes these calls.
//!
//! * `POST /v1/keyspaces/{name}/rows` loads a batch: `LoadBatch::encode` of `althing-kv`, of at most [`BODY_BYTES_MAX`] bytes. Of each key
//!   the newest change counts, so sending a batch again changes nothing. Send batches one after another: a lease must be there before
//!   the keys that have it.
//! * `POST /v1/keyspaces/{name}/users` takes over users, roles and whether clients have to log in. The body is a database file of etcd
//!   with the buckets `auth`, `authUsers` and `authRoles`, of at most [`USERS_BYTES_MAX`] bytes. It has the hashes of passwords, which no
//!   call of this API shows. An empty body only asks, also about a keyspace that serves or does not exist yet.
//!
//! `PUT /v1/keyspaces/{name}` with `loading: true` closes a keyspace that never had a key, until a load replaces it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Most bytes of a batch's body. Clients send some hundred KiB; a single value may have the 10 MiB of the largest request.
pub const BODY_BYTES_MAX: usize = 11 << 20;
/// Most bytes of the users' body. Those of a keyspace take ten million, if their names are as long as they may be.
pub const USERS_BYTES_MAX: usize = 16 << 20;
/// Why keys that needed a login are refused, with the ways on.
pub const OPEN_KEYSPACE: &str = "the keys needed a login or may have, their users do not come along, and this keyspace needs neither a login nor a \
    certificate of its own\n  first add its users and run `etcdctl auth enable` there, or load a snapshot file or a backup that has them. \
    If the keys need no login here, say that: --no-login-needed, or the field noLoginNeeded";

/// What was loaded, and is on a majority's disks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LoadAnswer {
    /// Number of keys in the batch, also of those that were there already.
    pub keys: u64,
    /// Number of leases in the batch.
    pub leases: u64,
}

/// The users of a keyspace that is being loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct UsersAnswer {
    /// Number of its users.
    pub users: u64,
    /// Whether its clients will have to log in. Otherwise each may read and change all keys.
    pub enabled: bool,
    /// Whether they need a login, or a certificate that was issued for this tenant.
    #[serde(default)]
    pub is_protected: bool,
}

/// Ends a load in place, which only a Job of 0.1.1 makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoadedRequest {
    /// As [`crate::staging::EndRequest::revision`].
    pub revision: i64,
    /// As [`crate::staging::EndRequest::compacted`].
    pub compacted: i64,
}

/// `POST`: as [`crate::paths::BOOTSTRAP`], but the keyspace `default` refuses clients until it is loaded. It is a path and
/// not a field, because an earlier release would ignore a field and serve the empty keyspace.
pub const BOOTSTRAP_LOADING_PATH: &str = "/v1/bootstrap/loading";
/// `POST`: a [`RootToken`], with which a backup reads a keyspace without a tenant's password. Only served with TLS.
pub const TOKEN_PATH: &str = "/v1/keyspaces/{name}/token";

/// A login as the user `root` of a keyspace. Without `Debug`: it is a secret.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct RootToken {
    /// As from etcd's `Authenticate`; absent while authentication is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}
