//! What a cluster's agent tells the operator about the homes of tenants, as its backup location records them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The agent's last reading of the location. Times are in seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HomeReport {
    /// Since that reading began; `None` before the first one has succeeded.
    pub age_seconds: Option<u64>,
    /// Why the reading after it has failed.
    pub failure: Option<String>,
    /// When the location got its first record.
    pub created_at: Option<u64>,
    /// Whether this namespace may create tenants.
    pub creates_names: bool,
    /// By the names of keyspaces, without the free ones.
    pub names: BTreeMap<String, NameStanding>,
    /// The clusters outside of this namespace that have tenants, or may create them.
    pub other_homes: Vec<OtherHome>,
    /// The closed keyspaces that follow a tenant of another site, by their names.
    pub standbys: BTreeMap<String, StandbyProgress>,
    /// Another site's planned promotion that waits for this site's consent.
    pub request: Option<PromotionOrder>,
    /// Whether this cluster's planned promotion still has tenants to get.
    pub is_promoting: bool,
    /// Why a tenant that is to be handed over is not closed.
    pub handover_failure: Option<String>,
}

/// How far a standby is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StandbyProgress {
    /// It has all that its home had written by then; `None` before it is loaded.
    pub current_at: Option<u64>,
    /// Why it does not go on, or could not be promoted.
    pub failure: Option<String>,
    /// Whether a planned promotion to this site has bound its tenant.
    pub is_ordered: bool,
    /// Whether its last promotion has taken it from this cluster by force.
    pub was_forced: bool,
}

/// Makes a site the home of other clusters' tenants. Equal orders are the same one, which acts once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PromotionOrder {
    /// The ids of the clusters that lose them.
    pub from: BTreeSet<String>,
    /// The id of a cluster of the site that gets them.
    pub to: String,
    /// Their names; empty: all, and the right to create names.
    pub keyspaces: BTreeSet<String>,
    /// Whether it goes on without their homes.
    pub force: bool,
    /// Tells it from an earlier order that is otherwise the same.
    pub id: Option<String>,
}

/// What the location says of a keyspace's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NameStanding {
    /// A new tenant may get it.
    Free,
    /// No tenant has it, and only another site may create one.
    Reserved,
    /// Its tenant is this cluster's.
    Here,
    /// The same, and its keyspace is closed until a person's restore or import has filled it, or the agent has opened it empty.
    Awaited,
    /// Its tenant is being handed over to the cluster of this id.
    Leaving(String),
    /// Its tenant is in the `RaftCluster` of this name, in the same namespace.
    Peer(String),
    /// Its tenant is in the cluster of this id. A closed keyspace of the name is its standby.
    Elsewhere(String),
    /// The same, but this cluster serves a keyspace of the name too.
    Conflict(String),
    /// It is promoted to this namespace, and the agent loads its closed keyspace. With the last failure of that.
    Due(Option<String>),
    /// It is this namespace's, but the agent does not load it, for this reason.
    Unloadable(String),
    /// It has backups, and no record says whose they are.
    Unrecorded,
    /// The location cannot be asked, for this reason.
    Unknown(String),
}

/// A cluster that a promotion can replace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OtherHome {
    /// Its id.
    pub cluster: String,
    /// `NAMESPACE/NAME`; `None` if only its backups are known.
    pub name: Option<String>,
    /// Its keyspaces, with `default`.
    pub keyspaces: usize,
    /// Until when its last heartbeat shows them as saved.
    pub saved_until: Option<u64>,
}

impl HomeReport {
    /// That of a keyspace's name.
    #[must_use]
    pub fn standing(&self, name: &str) -> NameStanding {
        let unused = if self.creates_names {
            NameStanding::Free
        } else {
            NameStanding::Reserved
        };
        self.names.get(name).cloned().unwrap_or(unused)
    }
}
