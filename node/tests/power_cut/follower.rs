//! Power cuts of a follower that takes in a snapshot.

use super::trace::{Disk, Mood, parse};
use super::{FLAGS, START_LIMIT, load, recorded, scratch, shim};
use crate::support::random::Random;
use crate::support::{Node, logs, shard};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// An acknowledgement of the follower. When its trace had this length, everything up to this index was committed, which
/// takes both of the two voters.
struct Promise {
    at: usize,
    index: u64,
}

/// A member that joins late gets a snapshot. Its power is cut while it receives and installs the snapshot, and after
/// that.
async fn follower_cuts(images: usize, seed: u64) {
    let dir = scratch();
    let shim = shim(dir.path());
    let mut leader = Node::prepare("a-0", scratch(), &FLAGS);
    leader.run();
    leader.bootstrap().await;
    let begun = shard(&leader.status().await, 1).last_index;
    let unused = dir.path().join("no trace");
    std::fs::write(&unused, b"").unwrap();
    load(&leader, &unused, 0..400, &Arc::default()).await;
    leader.compacts_past(begun + 1).await;

    let trace_path = dir.path().join("trace");
    let mut follower = Node::prepare("a-1", scratch(), &FLAGS);
    let root = follower.data_dir();
    follower.with_env(recorded(&shim, &root, &trace_path, ""));
    follower.run();
    leader.add(&follower).await;
    let joined = std::fs::metadata(&trace_path).unwrap().len() as usize;
    let mut promises = Vec::new();
    for number in 0..200 {
        leader.put(&format!("late/{number}"), "v").await.unwrap();
        let index = shard(&leader.status().await, 1).commit_index;
        let at = std::fs::metadata(&trace_path).unwrap().len() as usize;
        promises.push(Promise { at, index });
    }
    // The scenario needs one.
    logs::has(&follower.log_path(), "installed a snapshot").await;
    follower.kill();
    leader.kill();

    let trace = std::fs::read(&trace_path).unwrap();
    let events = parse(&trace, &root);
    let end = events.partition_point(|event| event.at < joined);
    let mut random = Random(seed);
    // Three quarters of the cuts happen while it joins.
    let mut moments: Vec<_> = (0..images)
        .map(|number| {
            let range = if number % 4 == 3 { end..events.len() } else { 0..end };
            range.start + random.index(range.len())
        })
        .collect();
    moments.sort_unstable();
    let mut disk = Disk::default();
    let mut next = 0;
    let mut losses = Vec::new();
    for (number, at) in moments.into_iter().enumerate() {
        while next < at {
            disk.step(&events[next], &trace);
            next += 1;
        }
        let cut = events[at].at;
        let mood = if random.below(2) == 0 { Mood::None } else { Mood::Half };
        let mut image = Node::prepare("a-1", scratch(), &FLAGS);
        image.in_place_of(&follower);
        disk.materialise(&trace, &image.data_dir(), mood, &mut random);
        let promised = promises.iter().rev().find(|promise| promise.at <= cut);
        let held = althing_wal::inspect::inspect(&image.data_dir().join("wal")).unwrap();
        let last = held.recovered.groups.values().map(|group| group.last().index.0).max();
        let mut fate = match promised {
            Some(promise) if last.is_none_or(|last| last < promise.index) => Err(format!(
                "its log ends at {last:?} and {} was acknowledged",
                promise.index
            )),
            Some(_) | None => Ok(()),
        };
        // The leader has no power either, so the follower must start from its own state.
        image.run();
        let until = Instant::now() + START_LIMIT;
        while fate.is_ok() && image.admin().status().await.is_err() {
            if image.has_ended() {
                let log = std::fs::read_to_string(image.log_path()).unwrap_or_default();
                fate = Err(format!("it does not start: {}", log.lines().last().unwrap_or_default()));
            } else if Instant::now() > until {
                fate = Err("it does not answer".to_owned());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        if let Err(what) = fate {
            losses.push(format!("image {number} of seed {seed}: cut at {cut}, {mood:?}: {what}"));
        }
        eprint!(
            "\r  {} of {images} images of a joining follower, {} losses ",
            number + 1,
            losses.len()
        );
    }
    eprintln!();
    assert!(losses.is_empty(), "{}", losses.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_cut_while_it_takes_in_a_snapshot_comes_back_with_all_it_acknowledged() {
    follower_cuts(althing_search::amount(4, 8), 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: cargo xtask power-cut"]
async fn long_a_follower_survives_many_power_cuts() {
    follower_cuts(60, 7).await;
}
