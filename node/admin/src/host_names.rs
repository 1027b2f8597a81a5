//! The host names by which clients reach the keyspace `default` on the shared port.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

/// `GET`: the [`HostNames`]. The member that is asked asks the others.
pub const PATH: &str = "/v1/host-names";

/// A name is in use until so many seconds after its last connection has ended.
pub const IN_USE_SECONDS: u64 = 600;

/// The names of `default`, by their first labels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct HostNames {
    /// Whether a name is refused unless it is declared, or that of a keyspace.
    pub refuses_undeclared: bool,
    /// Those of `--host-names`, and the members' own.
    pub declared: BTreeSet<String>,
    /// The others that are in use.
    pub undeclared: BTreeMap<String, HostUse>,
    /// Members whose clients may use more: they have not answered, or have run for less than [`IN_USE_SECONDS`].
    pub unsure: BTreeSet<String>,
}

/// How an undeclared name is used.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HostUse {
    /// The whole name, as one client has sent it.
    pub host: String,
    /// The connections that are open now.
    pub connections: u64,
}
