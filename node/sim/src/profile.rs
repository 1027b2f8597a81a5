//! Fault profiles. `testbed/conditions.rs` draws the numbers of each.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The load and the kinds of faults in a run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Profile {
    /// No faults: many operations, membership changes and leadership transfers. A bug that shows here needs no fault.
    Calm,
    /// Each seed tries another mixture of faults (Groce et al., "Swarm testing", ISSTA 2012).
    #[default]
    Swarm,
    /// As `Swarm` with read leases: mostly reads, at every member, in changing read modes, on clocks that drift within
    /// the bound.
    LeaseHeavy,
    /// As `LeaseHeavy` on clocks that drift beyond the bound. Reads under leases may be stale then, which is expected
    /// and counted; nothing else may break.
    WildClocks,
    /// Many groups: shards are split, merged and moved while clients write, read ranges and run transactions over
    /// several of them.
    Shards,
    /// As `Shards` without any fault: many clients want the same keys while shards are split and merged. No request may
    /// wait for long.
    HotKeys,
    /// Many groups and few faults: each stalls a minority for a long time, without a crash or an error. A client must
    /// always be able to write.
    ShardStalls,
    /// As `Shards`, beside dozens of keyspaces with other replicas and shards, which are created and dropped under the faults.
    Tenants,
}

impl Profile {
    /// All profiles.
    pub const ALL: [Self; 8] = [
        Self::Calm,
        Self::Swarm,
        Self::LeaseHeavy,
        Self::WildClocks,
        Self::Shards,
        Self::HotKeys,
        Self::ShardStalls,
        Self::Tenants,
    ];

    /// Whether its runs can be stored as lists of decisions ([`crate::Case`]), and not only as a seed.
    #[must_use]
    pub const fn has_cases(self) -> bool {
        true
    }

    /// Whether its runs have a shard map and the request layer, and not a single group.
    #[must_use]
    pub const fn has_shards(self) -> bool {
        match self {
            Self::Calm | Self::Swarm | Self::LeaseHeavy | Self::WildClocks => false,
            Self::Shards | Self::HotKeys | Self::ShardStalls | Self::Tenants => true,
        }
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Calm => "calm",
            Self::Swarm => "swarm",
            Self::LeaseHeavy => "lease-heavy",
            Self::WildClocks => "wild-clocks",
            Self::Shards => "shards",
            Self::HotKeys => "hot-keys",
            Self::ShardStalls => "shard-stalls",
            Self::Tenants => "tenants",
        })
    }
}

/// No profile has this name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("there is no profile {name:?}; use one of {}", Profile::ALL.map(|profile| profile.to_string()).join(", "))]
pub struct UnknownProfile {
    name: String,
}

impl FromStr for Profile {
    type Err = UnknownProfile;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::ALL
            .into_iter()
            .find(|profile| profile.to_string() == name)
            .ok_or_else(|| UnknownProfile { name: name.to_owned() })
    }
}
