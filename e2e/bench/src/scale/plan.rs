//! The clusters and workloads that are compared. Pure.

use std::str::FromStr;

use clap::ValueEnum;
use serde::Serialize;

use crate::plan::{SHARDS_MAX, VALUE_BYTES};
use crate::report::System;

/// Replicas of each shard.
pub(super) const REPLICAS: usize = 3;
/// Each member has an address in 127.0.0.0/24.
const MEMBERS_MAX: usize = 250;
const CONNECTIONS_PER_ENDPOINT: usize = 2;

/// A cluster, written `MEMBERS:SHARDS` or `MEMBERS:etcd`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterShape {
    pub(super) system: System,
    pub(super) members: usize,
    pub(super) shards: u32,
}

impl ClusterShape {
    pub(super) fn label(self) -> String {
        format!(
            "{}: {} members, {} shard(s)",
            self.system.name(),
            self.members,
            self.shards
        )
    }
}

impl FromStr for ClusterShape {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || {
            let (members, shards) = text.split_once(':')?;
            let (system, shards) = match shards {
                "etcd" => (System::Etcd, 1),
                shards => (System::Althing, shards.parse().ok()?),
            };
            let members = members.parse().ok()?;
            let fits = (REPLICAS..=MEMBERS_MAX).contains(&members) && (1..=SHARDS_MAX).contains(&shards);
            fits.then_some(Self {
                system,
                members,
                shards,
            })
        };
        parse().ok_or_else(|| {
            format!("write MEMBERS:SHARDS or MEMBERS:etcd, with {REPLICAS} to {MEMBERS_MAX} members and 1 to {SHARDS_MAX} shards")
        })
    }
}

/// What the clients do.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Workload {
    /// Puts, by etcd's `benchmark`.
    Put,
    /// Linearizable reads of keys in all shards.
    Get,
    /// Transactions that all put the same two keys, of the first shard and the last.
    Contended,
    /// The requests of kube-apiserver, with two watches of each resource.
    Kubernetes,
    /// Puts to as many keyspaces as the cluster has shards, with one shard each.
    Tenants,
    /// Linearizable reads, with 5 % of puts.
    Mixed,
}

impl Workload {
    /// As on the command line.
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Requests under way at once.
    pub(super) fn clients(self, members: usize, per_member: usize) -> usize {
        match self {
            Self::Put | Self::Get | Self::Mixed | Self::Tenants => members * per_member,
            // A request of theirs costs many puts.
            Self::Contended | Self::Kubernetes => (members * per_member).div_ceil(10),
        }
    }

    /// The arguments of its load generator.
    pub(super) fn arguments(self, endpoints: &[String], clients: usize, total: u64) -> Vec<String> {
        let command = match self {
            Self::Put => "put --precise --sequential-keys --key-size=8 --key-space-size=100000",
            Self::Get => "get",
            Self::Mixed => "mixed",
            Self::Contended => "contended",
            Self::Kubernetes => "kubernetes",
            Self::Tenants => "put",
        };
        let common = [
            format!("--endpoints={}", endpoints.join(",")),
            format!("--conns={}", CONNECTIONS_PER_ENDPOINT * endpoints.len()),
            format!("--clients={clients}"),
            format!("--total={total}"),
            format!("--val-size={VALUE_BYTES}"),
        ];
        command.split(' ').map(str::to_owned).chain(common).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shape_names_members_and_shards_or_etcd() {
        let parse = |text: &str| {
            text.parse()
                .map(|shape: ClusterShape| (shape.system, shape.members, shape.shards))
        };
        assert_eq!(parse("9:27"), Ok((System::Althing, 9, 27)));
        assert_eq!(parse("3:etcd"), Ok((System::Etcd, 3, 1)));
        for bad in ["", "9", "2:1", "3:0", "3:65", "251:1", "etcd:3"] {
            assert!(parse(bad).unwrap_err().contains("MEMBERS:SHARDS"), "{bad}");
        }
    }
}
