//! Whether a member's process or volume may go. [`impact`] decides that for one shard, for the operator and for the members.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `GET`: the [`DisruptionReport`] of a member, by its id or name. Any member responds, while the cluster has a leader.
pub const PATH: &str = "/v1/members/{id}/disruption";

/// What a member is to go without.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disruption {
    /// Its process, for a while.
    Stop,
    /// Its volume, for good.
    VolumeLoss,
}

/// The state of a voter's replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaState {
    /// It responds to its leader, and has nearly all of the log.
    CaughtUp,
    /// It responds, but lags, or has no leader.
    Behind,
    /// It does not respond, and may come back with its data.
    Silent,
    /// Its data is gone.
    Lost,
}

/// A voter of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voter {
    /// The state of its replica.
    pub state: ReplicaState,
    /// Whether its volume goes when its process stops.
    pub is_volume_deleted: bool,
}

impl Voter {
    /// A voter whose volume stays.
    #[must_use]
    pub const fn new(state: ReplicaState) -> Self {
        Self {
            state,
            is_volume_deleted: false,
        }
    }

    fn has_data(self) -> bool {
        self.state != ReplicaState::Lost
    }
}

/// What a disruption does to a shard, the mildest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub enum Impact {
    /// Nothing that its clients notice.
    None,
    /// It has one replica, and is down until the member is back.
    UnreplicatedDowntime,
    /// It has no quorum until the member is back, or other voters have caught up.
    Downtime,
    /// It loses its last copy, or its quorum for good: too few voters have volumes that stay.
    Loss,
}

/// What becomes of a shard if its voter `own` is disrupted now. `others` are its other voters.
#[must_use]
pub fn impact(disruption: Disruption, own: Voter, others: &[Voter]) -> Impact {
    let count = |counts: fn(&Voter) -> bool| others.iter().filter(|other| counts(other)).count();
    let voters = others.len() + 1;
    let quorum = voters / 2 + 1;
    let loses_volume = disruption == Disruption::VolumeLoss || own.is_volume_deleted;
    if !own.has_data() || (own.state == ReplicaState::Silent && !loses_volume) {
        return Impact::None;
    }
    let lasting = count(|other| other.has_data() && !other.is_volume_deleted);
    if loses_volume && lasting < quorum {
        Impact::Loss
    } else if others.is_empty() {
        Impact::UnreplicatedDowntime
    } else if count(|other| other.state == ReplicaState::CaughtUp) < quorum {
        Impact::Downtime
    } else {
        Impact::None
    }
}

/// What the disruptions of a member do to one of its groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardImpact {
    /// Group id.
    pub id: u64,
    /// Name of its keyspace; absent for the meta group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
    /// If the member stops, and keeps its volume.
    pub stop: Impact,
    /// If the member loses its volume.
    pub volume_loss: Impact,
}

impl ShardImpact {
    /// Judges a group whose voter `own` is the member.
    #[must_use]
    pub fn new(id: u64, keyspace: Option<String>, own: Voter, others: &[Voter]) -> Self {
        Self {
            id,
            keyspace,
            stop: impact(Disruption::Stop, own, others),
            volume_loss: impact(Disruption::VolumeLoss, own, others),
        }
    }
}

/// Whether a member may stop now, or lose its volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DisruptionReport {
    /// The member's name.
    pub name: String,
    /// Whether every group with several replicas keeps a caught-up quorum without it.
    pub may_stop: bool,
    /// Whether every group does.
    pub may_lose_volume: bool,
    /// The groups that would notice either.
    pub shards: Vec<ShardImpact>,
}

impl DisruptionReport {
    /// Sums up the groups in which the member votes.
    #[must_use]
    pub fn new(name: String, mut shards: Vec<ShardImpact>) -> Self {
        shards.retain(|shard| shard.stop.max(shard.volume_loss) != Impact::None);
        Self {
            name,
            may_stop: shards.iter().all(|shard| shard.stop <= Impact::UnreplicatedDowntime),
            may_lose_volume: shards.is_empty(),
            shards,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter for each voter, the disrupted one first. Capitals have deleted volumes.
    fn impacts(voters: &str) -> (Impact, Impact) {
        let voter = |letter: char| Voter {
            state: match letter.to_ascii_lowercase() {
                'c' => ReplicaState::CaughtUp,
                'b' => ReplicaState::Behind,
                's' => ReplicaState::Silent,
                _ => ReplicaState::Lost,
            },
            is_volume_deleted: letter.is_ascii_uppercase(),
        };
        let voters: Vec<Voter> = voters.chars().map(voter).collect();
        let shard = ShardImpact::new(1, None, voters[0], &voters[1..]);
        (shard.stop, shard.volume_loss)
    }

    #[test]
    fn downtime_is_told_from_loss() {
        use Impact::{Downtime, Loss, None, UnreplicatedDowntime};
        for (voters, stop, volume_loss) in [
            ("ccc", None, None),
            ("c", UnreplicatedDowntime, Loss),
            ("C", Loss, Loss),
            ("s", None, Loss),
            ("l", None, None),
            ("cc", Downtime, Loss),
            ("ccb", Downtime, Downtime),
            ("ccs", Downtime, Downtime),
            ("ccl", Downtime, Loss),
            ("scc", None, None),
            ("sbs", None, Downtime),
            ("Ccc", None, None),
            ("CCc", Loss, Loss),
            ("CCC", Loss, Loss),
            ("cCC", None, Loss),
            ("ccccl", None, None),
        ] {
            assert_eq!(impacts(voters), (stop, volume_loss), "{voters}");
        }
    }
}
