//! A random sample of the requests of one member's clients.

use crate::load::RequestExtent;
use crate::map::KeyspaceId;
use crate::meta::{MetaState, rows};
use althing_raft::ids::Now;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Shortest time that a sample covers. The scheduler asks far more often while operations are under way.
const PERIOD_MIN: Duration = Duration::from_millis(900);
/// Most requests in a sample: over ten seconds, they give a member's load within a few percent.
const REQUESTS_MAX: usize = 128;
/// Most requests in the samples of all members together, which one member reads every second.
pub(super) const CLUSTER_REQUESTS_MAX: usize = 16_384;
/// Bytes of a key that are kept until its slot is computed. A longer key may count for another slot.
const KEY_BYTES_MAX: usize = 4_096;
/// Bytes of a key that are reported. Keys that differ only later count as one key.
const REPORTED_BYTES_MAX: usize = 128;

/// A request that stands for others.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SampledRequest {
    /// Its keyspace.
    pub keyspace: KeyspaceId,
    /// Its first key; in a [`LoadSample`] of a hashed keyspace, the slot.
    #[serde(with = "rows::key")]
    pub key: Bytes,
    /// Its other keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extent: Option<RequestExtent>,
    /// Whether it writes.
    pub writes: bool,
    /// How many small requests it counts for.
    pub weight: u32,
}

/// What a member's clients have asked for since its last sample.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LoadSample {
    /// The time that it covers.
    pub millis: u32,
    /// Number of requests that `requests` were drawn from.
    pub population: u32,
    /// The requests that were drawn.
    pub requests: Vec<SampledRequest>,
}

/// Draws requests with equal probability, by reservoir sampling.
#[derive(Debug, Default)]
pub struct RequestReservoir {
    since: Option<Now>,
    population: u32,
    /// In random order, so that any prefix is a sample too.
    requests: Vec<SampledRequest>,
}

impl RequestReservoir {
    /// Offers a request. `random` decides whether it is drawn.
    pub fn offer(&mut self, keyspace: KeyspaceId, key: &[u8], writes: bool, weight: u32, random: u32) {
        self.offer_with_extent(keyspace, key, None, writes, weight, random);
    }

    /// The same for a request that may have more keys.
    pub fn offer_with_extent(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        extent: Option<&RequestExtent>,
        writes: bool,
        weight: u32,
        random: u32,
    ) {
        self.population = self.population.saturating_add(1);
        let place = (random % self.population) as usize;
        if place >= REQUESTS_MAX {
            return;
        }
        let last = self.requests.len();
        self.requests.push(SampledRequest {
            keyspace,
            key: Bytes::copy_from_slice(&key[..key.len().min(KEY_BYTES_MAX)]),
            extent: extent.map(|extent| extent.shortened(KEY_BYTES_MAX)),
            writes,
            weight,
        });
        self.requests.swap(place, last);
        self.requests.truncate(REQUESTS_MAX);
    }

    /// The sample since the last one. It covers no time if that was only a moment ago, or never.
    pub fn take(&mut self, state: &MetaState, now: Now) -> LoadSample {
        if self.since.is_some_and(|since| now.since(since) < PERIOD_MIN) {
            return LoadSample::default();
        }
        let (population, mut requests) = (std::mem::take(&mut self.population), std::mem::take(&mut self.requests));
        let Some(since) = self.since.replace(now) else {
            return LoadSample::default();
        };
        requests.truncate(CLUSTER_REQUESTS_MAX / state.members.len().max(1));
        for request in &mut requests {
            let keyspace = state.keyspaces.get(&request.keyspace);
            request.extent = request
                .extent
                .take()
                .and_then(|extent| extent.partitioned(keyspace?.partitioning, &request.key))
                .map(|extent| extent.shortened(REPORTED_BYTES_MAX));
            match keyspace.and_then(|keyspace| keyspace.partitioning.slot(&request.key)) {
                Some(slot) => request.key = Bytes::copy_from_slice(&slot.to_be_bytes()),
                None => request.key.truncate(REPORTED_BYTES_MAX),
            }
        }
        LoadSample {
            millis: u32::try_from(now.since(since).as_millis()).unwrap_or(u32::MAX),
            population,
            requests,
        }
    }
}
