//! The options of a run, and the objects and requests of a tenant. Pure.

use althing_lincheck::rng::Rng;
use bytes::Bytes;
use clap::builder::RangedU64ValueParser;
use clap::{Args, ValueEnum, value_parser};
use serde::{Deserialize, Serialize};

/// Each has a connection with a watch for each resource.
pub(super) const APISERVERS: usize = 2;
/// The watches of a tenant that get events. All others watch resources without objects.
pub(super) const ACTIVE_WATCHES: usize = APISERVERS * RESOURCES.len();
pub(super) const FLOODING_TENANT: usize = 0;
/// A watch cache's page size. Every resource fits one page, also at `SIZE_PERCENT_MAX`.
pub(super) const PAGE_OBJECTS: i64 = 10_000;
const SIZE_PERCENT_MAX: u64 = 1_000;
const NAMESPACES: u64 = 20;

/// Settings of a run.
#[derive(Args, Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Options {
    /// Number of tenants that share a cluster, or have a cluster of etcd each.
    #[arg(long, default_value_t = 12, value_parser = RangedU64ValueParser::<usize>::new().range(0..=1_000))]
    pub tenants: usize,
    /// Length of a steady phase or a flood in seconds.
    #[arg(long, default_value_t = 30.0)]
    pub seconds: f64,
    /// Runs of each side.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=20))]
    pub rounds: u64,
    /// What to measure.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "connections,storm,list-flood,value-flood"
    )]
    pub(super) phases: Vec<Phase>,
    /// Connections of each tenant, with a watch each.
    #[arg(long, default_value_t = 120)]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(ACTIVE_WATCHES as u64..=10_000))]
    pub(super) connections: usize,
    /// Objects of each tenant, in percent of 3,040 objects and 20 MiB.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(1..=SIZE_PERCENT_MAX))]
    pub(super) size_percent: u64,
    /// Small requests per second, of all tenants together.
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u32).range(1..=10_000))]
    pub(super) requests: u32,
    /// Memory limit of each member of Althing.
    #[arg(long, default_value_t = 4_096)]
    pub(super) memory_mib: u32,
    /// Longest wait for a returned member to get over a quarter of the connections.
    #[arg(long, default_value_t = 300)]
    pub(super) return_seconds: u32,
    /// Length of the soak, without its six restarts.
    #[arg(long, default_value_t = 3_600)]
    pub(super) soak_seconds: u32,
}

impl Options {
    /// Whether the run makes backups with `althing`.
    pub fn needs_cli(&self) -> bool {
        self.phases.contains(&Phase::Soak) || self.phases.contains(&Phase::Standby)
    }
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Phase {
    /// Only the small requests and the watches.
    Steady,
    /// The same, compared with 12 connections for each tenant.
    Connections,
    /// All tenants list all objects at once.
    Storm,
    /// One tenant lists from eight clients.
    ListFlood,
    /// One tenant puts values of 1 MiB from eight clients.
    ValueFlood,
    /// A member stops and returns. Not for etcd.
    Return,
    /// Continuous backup, and restarts of one member after the other. Not for etcd.
    Soak,
    /// A second site follows through MinIO, and is promoted; then a third one recovers. Not for etcd.
    Standby,
}

pub(super) struct Resource {
    name: &'static str,
    pub(super) bytes: usize,
    objects: u64,
    request_percent: u64,
}

/// Assumptions about a small cluster, not a recording.
pub(super) const RESOURCES: [Resource; 6] = [
    Resource::new("pods", 9_000, 600, 20),
    Resource::new("configmaps", 6_000, 600, 8),
    Resource::new("secrets", 8_000, 700, 4),
    Resource::new("leases", 500, 40, 60),
    Resource::new("events", 800, 1_000, 8),
    Resource::new("definitions", 55_000, 100, 0),
];
/// A flood lists the first resources, which have about 5 MiB each.
pub(super) const FLOODED_RESOURCES: usize = 3;

impl Resource {
    const fn new(name: &'static str, bytes: usize, objects: u64, request_percent: u64) -> Self {
        Self {
            name,
            bytes,
            objects,
            request_percent,
        }
    }

    pub(super) fn draw(rng: &mut Rng) -> &'static Self {
        let (ticket, mut sum) = (rng.below(100), 0);
        let drawn = RESOURCES.iter().find(|resource| {
            sum += resource.request_percent;
            ticket < sum
        });
        drawn.expect("invariant: the shares add up to 100")
    }

    pub(super) fn objects(&self, size_percent: u64) -> u64 {
        (self.objects * size_percent).div_ceil(100)
    }

    pub(super) fn key(&self, object: u64) -> Bytes {
        format!(
            "/registry/{}/namespace-{}/object-{object}",
            self.name,
            object % NAMESPACES
        )
        .into()
    }
}

/// The key range of a resource. Those beyond [`RESOURCES`] are empty.
pub(super) fn key_range(resource: usize) -> (Bytes, Bytes) {
    let name = RESOURCES
        .get(resource)
        .map_or_else(|| format!("idle-{resource}"), |known| known.name.to_owned());
    (format!("/registry/{name}/").into(), format!("/registry/{name}0").into())
}

pub(super) fn random_value(rng: &mut Rng, bytes: usize) -> Bytes {
    let mut value = vec![0; bytes];
    for chunk in value.chunks_mut(size_of::<u64>()) {
        chunk.copy_from_slice(&rng.next_u64().to_le_bytes()[..chunk.len()]);
    }
    value.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_has_the_documented_size() {
        let sum = |of: fn(&Resource) -> u64| RESOURCES.iter().map(of).sum::<u64>();
        assert_eq!(sum(|resource| resource.objects(100)), 3_040);
        assert_eq!(
            sum(|resource| resource.objects * resource.bytes as u64).div_ceil(1 << 20),
            20
        );
        assert_eq!(sum(|resource| resource.request_percent), 100);
        assert!(
            RESOURCES
                .iter()
                .all(|resource| resource.objects(SIZE_PERCENT_MAX) as i64 <= PAGE_OBJECTS)
        );
    }
}
