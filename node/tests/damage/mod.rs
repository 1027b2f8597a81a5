//! A seeded search that damages real volumes. A single member on each must serve exactly the acknowledged data, or refuse.
//!
//! | variable | |
//! |---|---|
//! | `ALTHING_TEST_NODE` | another `althing-node`, which writes the volumes too |
//! | `ALTHING_DAMAGE_CASES` | number of volumes in the long search |
//! | `PROPTEST_RNG_SEED` | chooses the damage |
//!
//! The layout of the files depends on timing, so a seed does not repeat a case exactly. The first failing volume is kept instead.

mod acknowledged;
mod failing_disk;
mod faults;
mod image;
mod simulated_disk;
mod workload;

use crate::support::Node;
use crate::support::random::Random;
use acknowledged::{AcknowledgedData, Mismatch};
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::{AlarmRequest, AlarmType};
use image::VolumeImage;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A case takes less than a second on an idle machine.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(15);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum CaseOutcome {
    Served,
    /// Without a code, it aborted.
    Exited(Option<i32>),
    /// Some responses were errors, and the others were right.
    Errors,
    Wrong(String),
    Hung,
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

/// In memory where possible: a case would spend most of its time in syncs.
fn member() -> Node {
    let has_room = rustix::fs::statvfs("/dev/shm").is_ok_and(|shm| shm.f_bavail * shm.f_frsize >= 1 << 30);
    let dir = if has_room {
        tempfile::tempdir_in("/dev/shm")
    } else {
        tempfile::tempdir()
    };
    let flags = ["--wal-segment-bytes", "4194304", "--volume-reserve-bytes", "16777216"];
    Node::prepare("orders-0", dir.unwrap(), &flags)
}

async fn is_ready_or_corrupt(node: &Node) -> bool {
    let Ok(status) = node.admin().status().await else {
        return false;
    };
    if status.ready {
        return true;
    }
    let listed = MaintenanceClient::new(node.channel())
        .alarm(AlarmRequest::default())
        .await;
    listed.is_ok_and(|listed| {
        listed
            .get_ref()
            .alarms
            .iter()
            .any(|alarm| alarm.alarm() == AlarmType::Corrupt)
    })
}

async fn start_on(node: &mut Node, image: &VolumeImage, acknowledged: &AcknowledgedData) -> CaseOutcome {
    image.write(&node.data_dir());
    std::fs::write(node.log_path(), "").unwrap();
    node.run();
    let judged = async {
        while !is_ready_or_corrupt(node).await {
            if node.has_ended() {
                return CaseOutcome::Exited(node.exit_code().await);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        match acknowledged.compare(&node.channel()).await {
            Ok(()) => CaseOutcome::Served,
            Err(Mismatch::Refused) => CaseOutcome::Errors,
            Err(Mismatch::Wrong(what)) => CaseOutcome::Wrong(what),
        }
    };
    let outcome = tokio::time::timeout(HANG_TIMEOUT, judged).await;
    node.kill();
    node.wipe();
    outcome.unwrap_or(CaseOutcome::Hung)
}

async fn search(cases: u64) {
    let (whole, truncated) = tokio::join!(workload::record(member(), false), workload::record(member(), true));
    let volumes: Vec<_> = whole.into_iter().chain(truncated).collect();
    let mut node = member();
    for volume in &volumes {
        let outcome = start_on(&mut node, &volume.image, &volume.acknowledged).await;
        assert_eq!(outcome, CaseOutcome::Served, "{}, undamaged", volume.name);
    }
    let outcome = start_on(&mut node, &volumes[0].image, &volumes[1].acknowledged).await;
    assert!(
        matches!(outcome, CaseOutcome::Wrong(_)),
        "a volume that lacks writes: {outcome:?}"
    );

    let mut random = Random(setting("PROPTEST_RNG_SEED", 1));
    let (mut counts, mut failures, begun) = (BTreeMap::<_, u64>::new(), 0, Instant::now());
    for case in 0..cases {
        let volume = &volumes[random.index(volumes.len())];
        let mut image = volume.image.clone();
        let (target, damage) = if case % 2 == 0 {
            (
                "segment ends",
                faults::at_segment_end(&mut image, &volume.earlier, &mut random),
            )
        } else {
            ("any file", faults::anywhere(&mut image, &volume.earlier, &mut random))
        };
        let outcome = start_on(&mut node, &image, &volume.acknowledged).await;
        if matches!(outcome, CaseOutcome::Wrong(_) | CaseOutcome::Hung) {
            println!("case {case}: {}; {damage}: {outcome:?}", volume.name);
            failures += 1;
            if failures == 1 {
                let kept = tempfile::tempdir().unwrap().keep();
                image.write(&kept.join("data"));
                std::fs::copy(node.log_path(), kept.join("log")).unwrap();
                println!("its volume and log are in {}", kept.display());
            }
        }
        *counts.entry((target, outcome)).or_default() += 1;
    }
    for ((target, outcome), count) in counts {
        println!("{count:6}  {target:12}  {outcome:?}");
    }
    println!("{cases} volumes in {:.1?}", begun.elapsed());
    assert_eq!(failures, 0, "members were wrong or hung");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_on_a_damaged_volume_serves_the_acknowledged_data_or_refuses() {
    search(althing_search::amount(8, 24)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes"]
async fn long_no_member_is_silently_wrong_on_two_thousand_damaged_volumes() {
    search(setting("ALTHING_DAMAGE_CASES", 2_000)).await;
}
