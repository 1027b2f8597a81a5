//! Real members whose shards follow a hot prefix.

use crate::support::{Node, cluster_of, eventually, lay_out};
use althing_admin::KeyspaceRequest;
use althing_api::pb::etcdserverpb::PutRequest;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

const MEMBERS: usize = 6;
/// Too few for two prefixes, so that each move needs merges too.
const SHARDS_MAX: u32 = 12;
/// Together 300 puts a second.
const WRITERS: usize = 60;
const PUT_INTERVAL: Duration = Duration::from_millis(200);
const KEYS_PER_PREFIX: usize = 1_000;
const MEASUREMENT: Duration = Duration::from_secs(10);
/// For each prefix: two minutes.
const MEASUREMENTS: u32 = 12;

#[derive(Default)]
struct Workload {
    prefix: AtomicU64,
    done: AtomicU64,
    failed: AtomicU64,
}

async fn write(nodes: &[Node], workload: &Arc<Workload>) -> JoinSet<()> {
    let mut writers = JoinSet::new();
    for (writer, node) in nodes.iter().cycle().take(WRITERS).enumerate() {
        let (mut kv, workload) = (node.kv().await, Arc::clone(workload));
        writers.spawn(async move {
            let mut pace = tokio::time::interval(PUT_INTERVAL);
            pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
            for number in (writer..).step_by(WRITERS) {
                pace.tick().await;
                // The factor scatters consecutive puts over the prefix.
                let key = format!(
                    "/{}/{:03}",
                    workload.prefix.load(Relaxed),
                    number * 617 % KEYS_PER_PREFIX
                );
                let put = kv
                    .put(PutRequest {
                        key: key.into(),
                        ..PutRequest::default()
                    })
                    .await;
                let counter = if put.is_ok() { &workload.done } else { &workload.failed };
                counter.fetch_add(1, Relaxed);
            }
        });
    }
    writers
}

/// What a member has done so far, by its Raft logs and by the kernel. The scheduler balances by neither.
struct WorkCounters {
    /// The applied index of each group, and whether the member leads it.
    applied: BTreeMap<u64, (u64, bool)>,
    cpu_ticks: u64,
}

impl WorkCounters {
    async fn of(nodes: &[Node]) -> Vec<Self> {
        let mut all = Vec::new();
        for node in nodes {
            let shards = node
                .status()
                .await
                .shards
                .into_iter()
                .filter(|shard| shard.role != "Learner" && shard.applied_index > 0);
            all.push(Self {
                applied: shards
                    .map(|shard| (shard.id, (shard.applied_index, shard.role == "Leader")))
                    .collect(),
                cpu_ticks: node.cpu_ticks(),
            });
        }
        all
    }

    /// Entries applied by the replicas that were there all the time.
    fn entries_since(&self, before: &Self, leader_weight: u64) -> u64 {
        let entries = self.applied.iter().filter_map(|(group, (index, leads))| {
            let entries = index.saturating_sub(before.applied.get(group)?.0);
            Some(if *leads { leader_weight * entries } else { entries })
        });
        entries.sum()
    }
}

/// The largest over the mean.
fn imbalance(loads: impl Iterator<Item = u64> + Clone) -> f64 {
    loads.clone().max().unwrap() as f64 * MEMBERS as f64 / loads.sum::<u64>() as f64
}

async fn shard_count(node: &Node) -> u32 {
    eventually("the layout is told", || async {
        let layout = node.admin().layout().await.map_err(|error| error.to_string())?;
        Ok(layout.keyspaces[0].current_shards)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes eight minutes"]
async fn long_the_busiest_member_is_near_the_mean_two_minutes_after_a_hot_prefix_has_moved() {
    let nodes = cluster_of(MEMBERS).await;
    let all: Vec<_> = nodes.iter().collect();
    let layout = KeyspaceRequest {
        shards: 1,
        max_shards: Some(SHARDS_MAX),
        replicas: Some(3),
        ..KeyspaceRequest::default()
    };
    lay_out(&all, layout).await;
    let workload = Arc::new(Workload::default());
    let _writers = write(&nodes, &workload).await;
    println!("prefix second shards puts failed | busiest over mean: entries, with the leader's twice, CPU");
    let mut results = Vec::new();
    for prefix in [5, 2, 8, 3] {
        workload.prefix.store(prefix, Relaxed);
        let (moved, mut before) = (Instant::now(), WorkCounters::of(&nodes).await);
        for measurement in 1..=MEASUREMENTS {
            tokio::time::sleep_until((moved + MEASUREMENT * measurement).into()).await;
            let after = WorkCounters::of(&nodes).await;
            let members = || after.iter().zip(&before);
            let [entries, load] =
                [1, 2].map(|weight| imbalance(members().map(|(after, before)| after.entries_since(before, weight))));
            let cpu = imbalance(members().map(|(after, before)| after.cpu_ticks - before.cpu_ticks));
            let (second, shards) = (moved.elapsed().as_secs(), shard_count(&nodes[0]).await);
            let (done, failed) = (workload.done.swap(0, Relaxed), workload.failed.swap(0, Relaxed));
            println!("{prefix:6} {second:6} {shards:6} {done:4} {failed:6} | {entries:.2} {load:.2} {cpu:.2}");
            assert!(shards <= SHARDS_MAX);
            if measurement == MEASUREMENTS {
                assert!(done > failed, "the cluster serves");
                results.push(load);
            }
            before = after;
        }
    }
    for node in &nodes {
        let log = std::fs::read_to_string(node.log_path()).unwrap();
        let mut changes = log.lines().filter(|line| line.contains("readiness changed"));
        assert_eq!(
            changes.find(|line| line.contains("waits for") && line.contains("shard")),
            None,
            "a move takes no member out of service"
        );
    }
    let moves = &mut results[1..];
    moves.sort_by(f64::total_cmp);
    println!("two minutes after each move: {moves:.2?}");
    assert!(moves[1] <= 1.5, "the median of {moves:?}");
}
