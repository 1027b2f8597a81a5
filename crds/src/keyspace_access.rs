//! How the clients of a keyspace get their credentials, and who they are.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A Secret that gets the keyspace's endpoint and client certificate.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SecretDelivery {
    /// Its namespace.
    #[schemars(length(max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub namespace: String,
    /// Its name. It must exist, with the annotation `althing.dev/accept-from: NAMESPACE/LAYOUT`.
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub secret_name: String,
    /// Adds the entries that this platform needs. Kamaji gets the key of the keyspace's own client CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<HostingPlatform>,
}

/// A platform for hosted control planes.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostingPlatform {
    /// `etcd-client.crt`, `etcd-client.key` and `etcd-client-ca.crt`.
    HyperShift,
    /// `datastore-ca.crt` and `datastore-ca.key`.
    Kamaji,
}

/// The users and roles of a keyspace. Others are deleted, but for root.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.users.all(user, user.roles.all(role, role == 'root' || self.roles.exists(known, known.name == role)))")
    .message("spec.auth.users names a role that is neither root nor in spec.auth.roles"))]
pub struct KeyspaceAuth {
    /// The users. root always exists, and the layout's certificate logs in as root.
    #[serde(default)]
    #[schemars(length(max = 64), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub users: Vec<KeyspaceUser>,
    /// The roles. root always exists, and may do everything.
    #[serde(default)]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub roles: Vec<KeyspaceRole>,
}

/// A user of a keyspace.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceUser {
    /// The user's name.
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self != 'root'").message("spec.auth.users: root always exists; give another user the role root"))]
    pub name: String,
    /// The Secret with the password, in the entry `password`.
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub password_secret_name: String,
    /// The names of the user's roles.
    #[serde(default)]
    #[schemars(length(max = 8), inner(length(min = 1, max = 63)))]
    pub roles: Vec<String>,
}

/// A role in a keyspace.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceRole {
    /// The role's name.
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self != 'root'").message("spec.auth.roles: root always exists, and may do everything"))]
    pub name: String,
    /// What it permits.
    #[serde(default)]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["prefix"]))]
    pub permissions: Vec<PrefixPermission>,
}

/// Access to the keys with a prefix.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrefixPermission {
    /// The prefix; empty for all keys.
    #[schemars(length(max = 1024))]
    pub prefix: String,
    /// The kind of access.
    pub access: KeyAccess,
}

/// What a permission allows.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyAccess {
    /// Ranges and watches.
    Read,
    /// Puts and deletions.
    Write,
    /// Both.
    ReadWrite,
}
