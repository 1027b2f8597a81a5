//! Measures messages, memory and CPU time of an idle cluster. Only the messages are repeatable, and asserted.

#![expect(clippy::disallowed_methods, reason = "it measures, and decides nothing by the clock")]

use super::{SECOND, SHARDS_PER_MEMBER, ScriptedCluster};
use crate::shards::Todo;
use crate::shards::replica_steps::ZONES;
use althing_raft::ids::GroupId;
use althing_routing::platform::Env as _;
use althing_routing::request_layer::RequestLayer;
use althing_shard::meta::MetaChange;
use althing_shard::scheduler::{Limits, META_VOTERS, Observed, schedule};
use std::time::{Duration, Instant};

const IDLE_SECONDS: u32 = 2;

/// Per second: the frames, calls and responses that each member receives, and the real time of its events.
pub(super) struct IdleTraffic {
    received: Vec<usize>,
    busy: Vec<Duration>,
    meta_leader: usize,
}

fn median<T: Ord + Copy>(values: &[T]) -> T {
    let mut values = values.to_vec();
    values.sort_unstable();
    values[values.len() / 2]
}

impl IdleTraffic {
    pub(super) fn check(&self, members: usize) {
        let (ordinary, leader) = (median(&self.received), self.received[self.meta_leader]);
        println!("  idle messages/s: median member {ordinary}, meta leader {leader}");
        // Ten signs of life from each neighbour, and the meta leader's heartbeats, read indexes and calls.
        let neighbours = SHARDS_PER_MEMBER * ZONES * (ZONES - 1) + META_VOTERS;
        assert!(ordinary <= 10 * neighbours + 30 && leader <= 40 * members);
    }
}

fn proc_number(file: &str, label: &str) -> u64 {
    let text = std::fs::read_to_string(file).expect("measuring needs Linux");
    text.split_once(label)
        .unwrap()
        .1
        .split_whitespace()
        .next()
        .unwrap()
        .parse()
        .unwrap()
}

pub(super) fn resident_bytes() -> u64 {
    proc_number("/proc/self/status", "RssAnon:") << 10
}

fn cpu_time() -> Duration {
    Duration::from_nanos(proc_number("/proc/thread-self/schedstat", ""))
}

/// Counts the copies that make the process grow, once earlier copies have filled the allocator's free memory.
fn kib_of<T>(copy: impl Fn() -> T) -> u64 {
    const GROWTH_BYTES: u64 = 16 << 20;
    let mut copies = Vec::new();
    let mut grow = || {
        let (before, count) = (resident_bytes(), copies.len());
        while resident_bytes() < before + GROWTH_BYTES {
            copies.push(copy());
        }
        (resident_bytes() - before) / (copies.len() - count) as u64
    };
    grow();
    grow() >> 10
}

/// Other processes can only add to a time.
fn fastest<T>(inputs: &[T], work: impl Fn(&T)) -> Duration {
    let timed = |input| {
        let start = Instant::now();
        work(input);
        start.elapsed()
    };
    inputs.iter().map(timed).min().unwrap()
}

impl ScriptedCluster {
    pub(super) fn idle_traffic(&self) -> IdleTraffic {
        let members = self.world().machines.len();
        let end = self.world().now + u64::from(IDLE_SECONDS) * SECOND;
        let (mut received, mut busy) = (vec![0; members], vec![Duration::ZERO; members]);
        while self.world().now < end {
            let next = self.world().queue.values().next().and_then(|todo| {
                Some((
                    todo.process()?,
                    matches!(todo, Todo::Arrive { .. } | Todo::Call { .. } | Todo::Reply { .. }),
                ))
            });
            let start = Instant::now();
            assert!(self.simulation.step());
            self.simulation.settle();
            if let Some((machine, is_message)) = next {
                received[machine] += usize::from(is_message);
                busy[machine] += start.elapsed() / IDLE_SECONDS;
            }
        }
        received.iter_mut().for_each(|count| *count /= IDLE_SECONDS as usize);
        IdleTraffic {
            received,
            busy,
            meta_leader: self.leader(GroupId::META),
        }
    }

    /// `baseline`: the resident bytes before any cluster existed.
    pub(super) fn print_costs(&self, baseline: u64) {
        let members = self.world().machines.len();
        let (start, cpu) = (Instant::now(), cpu_time());
        let traffic = self.idle_traffic();
        let share = (cpu_time() - cpu).div_duration_f64(start.elapsed());
        traffic.check(members);
        let [ordinary, leader] =
            [median(&traffic.busy), traffic.busy[traffic.meta_leader]].map(|busy| busy.mul_f64(share));
        println!("  idle CPU time/s: median member {ordinary:.1?}, meta leader {leader:.1?}");

        let mean = ((resident_bytes() - baseline) / members as u64) >> 10;
        let shell = self.shell(traffic.meta_leader);
        let (map, seen) = (self.world().map().unwrap(), shell.scheduler.seen());
        // In a round the scheduler has its own reports, those of this round and of the last, and a copy of the map.
        let scheduler = 3 * kib_of(|| Observed::clone(&seen)) + kib_of(|| map.clone());
        println!("  memory: mean member {mean} KiB, the meta leader's scheduler {scheduler} KiB more");
        let plan = fastest(&[(); 3], |()| {
            drop(schedule(&map, &seen, shell.node.now(), &Limits::PRODUCTION))
        });
        println!("  one plan: {plan:.1?}");
        self.print_costs_of_map_changes();
    }

    fn print_costs_of_map_changes(&self) {
        let node = self.shell(self.leader(GroupId::META)).node.clone();
        let layers = [1, 2, 3, 4, 5].map(|nonce| RequestLayer::new(node.clone(), nonce));
        let refresh = || fastest(&layers, |layer| drop(layer.shard_maps.current()));
        let whole = refresh();
        self.change_map(|map| MetaChange {
            members: map
                .members
                .iter()
                .take(1)
                .map(|(id, row)| (*id, Some(row.clone())))
                .collect(),
            ..MetaChange::default()
        });
        let member = refresh();
        self.change_map(|map| MetaChange {
            shards: map
                .shards
                .iter()
                .take(1)
                .map(|(id, row)| (*id, Some(row.clone())))
                .collect(),
            ..MetaChange::default()
        });
        println!(
            "  reading the map: all rows {whole:.1?}, a changed member {member:.1?}, a changed shard {:.1?}",
            refresh()
        );
    }
}
