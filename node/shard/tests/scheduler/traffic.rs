//! Requests of clients, which members sample with the code that real ones use.

use super::world::World;
use althing_raft::ids::MemberId;
use althing_shard::load::{RequestExtent, RequestReservoir};
use althing_shard::map::{KeyspaceId, RouteTable};
use std::collections::BTreeMap;
use std::ops::Range;

/// Requests that each member gets for each range in a round: more in a second than a sample holds.
const REQUESTS_PER_ROUND: usize = 80;

#[derive(Default)]
pub(crate) struct Traffic {
    /// Each range of keys gets equally many requests.
    pub(crate) ranges: Vec<Range<u64>>,
    pub(crate) reads: bool,
    /// From the number of the first key.
    pub(crate) extent: Option<fn(u64) -> RequestExtent>,
    /// A member of a release that reports no load.
    pub(crate) old_member: Option<MemberId>,
    reservoirs: BTreeMap<MemberId, RequestReservoir>,
}

pub(crate) fn key(number: u64) -> String {
    format!("{number:06}")
}

impl World {
    pub(crate) fn traffic(&mut self) -> &mut Traffic {
        self.traffic.get_or_insert_default()
    }

    pub(crate) fn report_load(&mut self, member: MemberId) {
        let Some(mut traffic) = self.traffic.take() else { return };
        let reservoir = traffic.reservoirs.entry(member).or_default();
        for range in &traffic.ranges {
            for _ in 0..REQUESTS_PER_ROUND {
                let number = range.start + self.random(range.end - range.start);
                let (key, extent) = (key(number), traffic.extent.map(|extent| extent(number)));
                let random = self.random(1 << 31) as u32;
                reservoir.offer_with_extent(
                    KeyspaceId::FIRST,
                    key.as_bytes(),
                    extent.as_ref(),
                    !traffic.reads,
                    10,
                    random,
                );
            }
        }
        let sample = (traffic.old_member != Some(member)).then(|| reservoir.take(&self.meta, self.now));
        self.observed.load.record(member, sample, self.now);
        self.traffic = Some(traffic);
    }

    /// The work of the busiest member over the mean, from the keys themselves and not from samples.
    pub(crate) fn imbalance(&self) -> f64 {
        let traffic = self.traffic.as_ref().unwrap();
        let table = &RouteTable::all(&self.meta)[&KeyspaceId::FIRST];
        let mut work = BTreeMap::<MemberId, f64>::new();
        for range in &traffic.ranges {
            for number in range.clone() {
                let group = &self.groups[&table.shard_of(key(number).as_bytes()).group];
                let (voters, leader) = (&group.now().config.voters, group.leader.unwrap());
                let workers: Vec<MemberId> = if traffic.reads {
                    self.members
                        .keys()
                        .map(|asked| *voters.get(asked).unwrap_or(&leader))
                        .collect()
                } else {
                    voters.iter().copied().chain([leader]).collect()
                };
                for member in workers {
                    *work.entry(member).or_default() += 1.0 / (range.end - range.start) as f64;
                }
            }
        }
        work.values().copied().fold(0.0, f64::max) * self.members.len() as f64 / work.values().sum::<f64>()
    }
}
