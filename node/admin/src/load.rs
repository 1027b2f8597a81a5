//! Loading a keyspace from elsewhere, with its revisions, versions and leases: restore and import.
//!
//! 1. `PUT /v1/keyspaces/{name}` with `loading: true` makes the keyspace, or closes one that never had a key. From then on
//!    its clients are refused.
//! 2. `POST /v1/keyspaces/{name}/rows` loads a batch; any member takes it. The body is a `LoadBatch` of `althing-store`
//!    (`LoadBatch::encode`), of at most [`BODY_BYTES_MAX`] bytes. Of each key the newest change counts, so sending a batch
//!    again changes nothing. Send batches one after another: a lease must be there before the keys that have it.
//! 3. `POST /v1/keyspaces/{name}/users` takes over users, roles and whether clients have to log in; any member takes them. The
//!    body is a database file of etcd with the buckets `auth`, `authUsers` and `authRoles`, of at most [`USERS_BYTES_MAX`]
//!    bytes, or nothing if there are no users. The file has the hashes of passwords, which no call of this API shows. Make this
//!    call before the next one, so that no client gets in without a login. Sending the same users again changes nothing.
//!    An empty body only asks, also about a keyspace that serves or does not exist yet.
//! 4. `POST /v1/keyspaces/{name}/loaded` sets the keyspace's revision and lets it serve. Repeating it changes nothing.
//!
//! To give up, drop the keyspace.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Most bytes of a batch's body. Clients send some hundred KiB; a single large value needs more.
pub const BODY_BYTES_MAX: usize = 8 << 20;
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

/// Ends a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LoadedRequest {
    /// The keyspace's revision from now on, at least that of its newest key.
    pub revision: i64,
    /// Older revisions than this one count as compacted. An import names the revision at which it read all keys, so that
    /// watches can go on from a later one. A restore names `revision`, so that every watch and cache notices.
    pub compacted: i64,
    /// Whether the keys needed a login at their source. Then only a keyspace that [is protected](UsersAnswer::is_protected) opens.
    #[serde(default)]
    pub needs_login: bool,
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
