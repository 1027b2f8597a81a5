//! What keeps a member or a keyspace from serving in full. Programs decide by the kinds; messages are for people.

use crate::CORRUPT_PREFIX;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// `GET`: the [`Conditions`]. Only the leader of the meta group knows for sure why a keyspace is full.
pub const PATH: &str = "/v1/conditions";

/// `POST`: the member tries again to apply the entry at which it has suspended its replica of a shard.
pub const RETRY_PATH: &str = "/v1/shards/{id}/retry";

/// All conditions that hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Conditions {
    /// Those of the member that responds, the gravest first.
    pub member: Vec<MemberCondition>,
    /// Those of each keyspace that has any, by its name.
    pub keyspaces: BTreeMap<String, Vec<KeyspaceCondition>>,
}

impl Conditions {
    /// The conditions of a keyspace.
    #[must_use]
    pub fn of_keyspace(&self, name: &str) -> &[KeyspaceCondition] {
        self.keyspaces.get(name).map_or(&[], Vec::as_slice)
    }
}

/// A condition of a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "kind")]
pub enum KeyspaceCondition {
    /// It refuses writes for a rollback.
    Frozen,
    /// It is being restored or imported, and refuses its clients.
    Loading,
    /// It refuses puts, because it has used up its quota.
    OverQuota,
    /// It refuses puts, because it has used up its share of a member's memory or volume.
    #[serde(rename = "OverMemoryShare")]
    OverShare,
    /// It refuses its clients, because the leader of one of its shards cannot apply an entry.
    Suspended,
    /// One of a later release.
    #[serde(other)]
    Unknown,
}

/// A condition of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberCondition {
    /// Which one.
    pub kind: MemberConditionKind,
    /// The details, for people.
    pub message: String,
}

/// The kind of a [`MemberCondition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum MemberConditionKind {
    /// It has the alarm CORRUPT.
    Corrupt,
    /// It refuses writes, because its volume is almost full.
    VolumeFull,
    /// It serves no linearizable requests.
    NotReady,
    /// It refuses writes, because it lacks memory.
    MemoryFull,
    /// New clients wait for a connection.
    ConnectionsFull,
    /// The quotas of its keyspaces exceed its volume.
    QuotasOvercommitted,
    /// It leaves its work to healthier members, and forwards its clients to them.
    SteppedBack,
    /// It has suspended replicas, whose next entries it cannot apply.
    ShardSuspended,
    /// The other members lack room for its clients' connections.
    ConnectionsOvercommitted,
    /// One of a later release.
    #[serde(other)]
    Unknown,
}

impl MemberCondition {
    /// A condition that holds.
    #[must_use]
    pub fn new(kind: MemberConditionKind, message: String) -> Self {
        Self { kind, message }
    }

    /// The condition as [`crate::NodeStatus::not_ready_reason`] has it.
    #[must_use]
    pub fn sentence(&self) -> String {
        use MemberConditionKind as Kind;
        let prefix = match self.kind {
            Kind::Corrupt => CORRUPT_PREFIX,
            Kind::VolumeFull => "the volume is almost full: writes are refused: ",
            Kind::MemoryFull => "writes are refused: ",
            Kind::QuotasOvercommitted => "quotas exceed the volume: ",
            Kind::NotReady
            | Kind::ConnectionsFull
            | Kind::ConnectionsOvercommitted
            | Kind::SteppedBack
            | Kind::ShardSuspended
            | Kind::Unknown => "",
        };
        format!("{prefix}{}", self.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_of_a_later_release_are_read_beside_known_ones() {
        let text = r#"{"member": [{"kind": "Slow", "message": "m"}, {"kind": "Corrupt", "message": "m"}],
            "keyspaces": {"blue": [{"kind": "Moved", "to": "x"}, {"kind": "Frozen"}]}}"#;
        let conditions: Conditions = serde_json::from_str(text).unwrap();
        let kinds: Vec<_> = conditions.member.iter().map(|one| one.kind).collect();
        assert_eq!(kinds, [MemberConditionKind::Unknown, MemberConditionKind::Corrupt]);
        assert_eq!(
            conditions.of_keyspace("blue"),
            [KeyspaceCondition::Unknown, KeyspaceCondition::Frozen]
        );
        assert_eq!(conditions.of_keyspace("green"), []);
    }
}
