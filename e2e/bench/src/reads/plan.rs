//! The read modes and the parameters of the measurement. Pure.

use serde::Serialize;
use serde_json::{Value, json};
use std::time::Duration;

use super::sites::SITES;

/// Clients per site, each with at most one request under way: as many as in the evaluation that [`super::sites`] names.
pub const CLIENTS_PER_SITE: u32 = 10;
/// Time between two requests of a client, if the answer has arrived. All sites together send a thousand requests per
/// second, which leaves two cores mostly idle, so that distances are measured and not processors.
pub const PERIOD: Duration = Duration::from_millis(50);
/// Number of keys, as in that evaluation.
pub const KEYS: u32 = 1000;
/// Size of a value in bytes, as in that evaluation.
pub const VALUE_BYTES: usize = 128;
/// Timeout of a request: longer than an election and a lease.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Writes per thousand requests while a responder is killed or rosters change, because gaps between writes are measured
/// then.
pub const WRITES_PER_MILLE_IN_GAPS: u16 = 500;
/// Time until a killed responder is restarted: longer than a lease and some elections.
pub const AWAY: Duration = Duration::from_secs(4);
/// Time with writes before a fault.
pub const BEFORE: Duration = Duration::from_secs(2);
/// Index of the responder that is killed: neither the leader nor the member farthest from it, so that the longest
/// distance remains.
pub const KILLED: usize = 2;

/// How linearizable reads are answered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub enum Mode {
    /// The leader confirms its leadership by a round of heartbeats.
    ReadIndex,
    /// The leader answers alone.
    LeaderLease,
    /// Every member answers alone. Revisions are as in etcd: no client has seen a newer one. So a read waits for every
    /// write under way when it arrives, whatever its key.
    RosterLease,
    /// Every member answers alone. A read is linearizable for its key, but its revision may be older than one seen
    /// elsewhere. So a read waits only for writes of its own key.
    RosterLeaseOfKeys,
}

impl Mode {
    /// All modes, in the order in which they are shown.
    pub const ALL: [Self; 4] = [
        Self::ReadIndex,
        Self::LeaderLease,
        Self::RosterLease,
        Self::RosterLeaseOfKeys,
    ];

    /// Name in tables and texts.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ReadIndex => "read index",
            Self::LeaderLease => "leader lease",
            Self::RosterLease => "roster lease",
            Self::RosterLeaseOfKeys => "roster lease, own keys",
        }
    }

    /// Name in the admin API.
    pub const fn wire(self) -> &'static str {
        match self {
            Self::ReadIndex => "ReadIndex",
            Self::LeaderLease => "LeaderLease",
            Self::RosterLease | Self::RosterLeaseOfKeys => "RosterLease",
        }
    }

    /// Indexes of the members that hold leases in this mode.
    pub fn holders(self) -> Vec<usize> {
        match self {
            Self::ReadIndex => Vec::new(),
            Self::LeaderLease => vec![0],
            Self::RosterLease | Self::RosterLeaseOfKeys => (0..SITES).collect(),
        }
    }

    /// Body of the admin request that sets the mode.
    pub fn request(self) -> Value {
        match self {
            Self::ReadIndex | Self::LeaderLease => json!({"mode": self.wire()}),
            Self::RosterLease => json!({"mode": self.wire(), "revisions": "Current"}),
            Self::RosterLeaseOfKeys => json!({"mode": self.wire(), "revisions": "OfKeys"}),
        }
    }
}

/// Body of the admin request for roster leases with only these members as responders.
pub fn responders_only(members: &[String]) -> Value {
    json!({"mode": Mode::RosterLease.wire(), "ranges": [{"start": "", "members": members}]})
}

/// The order of the modes' turns. Every round begins with another mode, so that each comes first equally often.
pub fn turns(rounds: usize) -> Vec<Mode> {
    (0..rounds)
        .flat_map(|round| (0..Mode::ALL.len()).map(move |turn| Mode::ALL[(round + turn) % Mode::ALL.len()]))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mode_takes_a_turn_in_every_round_and_begins_one_of_four() {
        let turns = turns(4);
        for round in turns.chunks(4) {
            let mut sorted = round.to_vec();
            sorted.sort_unstable();
            assert_eq!(sorted, Mode::ALL);
        }
        let first: Vec<Mode> = turns.chunks(4).map(|round| round[0]).collect();
        assert_eq!(first, Mode::ALL);
    }

    #[test]
    fn requests_are_what_the_admin_api_reads() {
        assert_eq!(Mode::LeaderLease.request(), json!({"mode": "LeaderLease"}));
        assert_eq!(
            Mode::RosterLeaseOfKeys.request(),
            json!({"mode": "RosterLease", "revisions": "OfKeys"})
        );
        assert_eq!(
            responders_only(&["aa".to_owned(), "bb".to_owned()]),
            json!({"mode": "RosterLease", "ranges": [{"start": "", "members": ["aa", "bb"]}]})
        );
    }
}
