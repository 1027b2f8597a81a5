//! Power cuts while sled moves pages whose entries have left the log, and while it uses their segments again.

use super::{FLAGS, Focus, Recording, compact, cuts, describe, load, parse, recorded, scratch, shim};
use crate::support::Node;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The first cleaning writes this name of a tree.
const TREE: &[u8] = b"cleaning";
/// A member cleans at its second look, after two minutes.
const CLEANING_LIMIT: Duration = Duration::from_secs(300);
const ROUNDS_PER_STEP: u64 = 3;
/// Steps of a second each that are recorded from the cleaning on.
const STEPS_AFTER: u64 = 15;
const IMAGES: usize = 60;

async fn record(shim: &Path) -> Recording {
    let trace_dir = scratch();
    let path = trace_dir.path().join("trace");
    let mut node = Node::prepare("a-0", scratch(), &FLAGS);
    let root = node.data_dir();
    node.with_env(recorded(shim, &root, &path, ""));
    node.run();
    node.bootstrap().await;
    let (mut file, mut trace) = (std::fs::File::open(&path).unwrap(), Vec::new());
    let born = file.read_to_end(&mut trace).unwrap();
    let (acks, deadline) = (Arc::default(), Instant::now() + CLEANING_LIMIT);
    let mut begun = None;
    for step in 0.. {
        load(
            &node,
            &path,
            step * ROUNDS_PER_STEP..(step + 1) * ROUNDS_PER_STEP,
            &acks,
        )
        .await;
        if step % 10 == 9 {
            compact(&node, node.put("last", "1").await.unwrap()).await;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        let known = trace.len();
        file.read_to_end(&mut trace).unwrap();
        let mut new = trace[known.saturating_sub(TREE.len())..].windows(TREE.len());
        match begun {
            None if new.any(|bytes| bytes == TREE) => begun = Some((step, known)),
            None => assert!(Instant::now() < deadline, "the member cleans no segments"),
            Some((first, _)) if step == first + STEPS_AFTER => break,
            Some(_) => {}
        }
    }
    assert!(node.terminate().success());
    file.read_to_end(&mut trace).unwrap();
    let acks = std::mem::take(&mut *acks.lock());
    Recording {
        events: parse(&trace, &root),
        cleaning: begun.unwrap().1..trace.len(),
        trace,
        acks,
        born,
        ..Recording::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: cargo xtask long durability"]
async fn long_nothing_acknowledged_is_lost_in_a_power_cut_during_a_cleaning() {
    let dir = scratch();
    let recording = record(&shim(dir.path())).await;
    describe(&recording);
    cuts(&Arc::new(recording), Focus::Cleaning, IMAGES, 1).await;
}
