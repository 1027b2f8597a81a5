//! Members with a damaged state find out, and heal without a person.

mod divergence;
mod load;
mod rounds;
mod values;

use crate::bad_volumes::copy_all;
use crate::support::requests::{changes_of, next, open};
use crate::support::{Node, cut, eventually, http1, lay_out, leader, leader_of, metric};
use althing_admin::KeyspaceRequest;
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::{AlarmRequest, AlarmType, HashKvRequest, PutRequest};
use althing_store::SledStore;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use tonic::Code;

const FREQUENT_CHECKS: [&str; 2] = ["--corrupt-check-interval", "1s"];
const REBUILT: &str = "the state is rebuilt";
const REPAIRED: &str = "the value is repaired";
/// A key whose value is too large for a pack, and begins with `NEEDLE`.
const LARGE_KEY: &str = "a-large";
const NEEDLE: &str = "the needle";
/// How far from a needle bytes may be changed.
const DAMAGE_REACH: usize = 16 << 10;

fn large_value() -> String {
    NEEDLE.to_owned() + &"x".repeat(20_000)
}

fn all(nodes: &[Node]) -> Vec<&Node> {
    nodes.iter().collect()
}

/// After a split, no log can rebuild a shard.
async fn cluster(members: usize, flags: &[&str]) -> Vec<Node> {
    let nodes = unsplit_cluster(members, flags).await;
    cut(&all(&nodes), &["m"]).await;
    nodes
}

async fn unsplit_cluster(members: usize, flags: &[&str]) -> Vec<Node> {
    let nodes: Vec<_> = (0..members)
        .map(|number| Node::start_with(&format!("orders-{number}"), flags))
        .collect();
    nodes[0].bootstrap().await;
    nodes[0].fill(LARGE_KEY, &large_value()).await;
    for next in 1..members {
        leader_of(&all(&nodes[..next]), 0).await.add(&nodes[next]).await;
    }
    nodes
}

fn store_file(node: &Node, name: &str) -> PathBuf {
    SledStore::current_dir(&node.data_dir().join("state"))
        .unwrap()
        .unwrap()
        .join(name)
}

/// Flips a bit in every copy of the large value, also under a running member.
async fn flip_large_value(node: &Node) {
    flip(node, NEEDLE).await;
}

async fn flip(node: &Node, needle: &str) {
    damage(node, needle, |bytes, at| bytes[at] ^= 1).await;
}

/// `change` gets the value log, and the place of each copy of the needle in it.
async fn damage(node: &Node, needle: &str, change: impl Fn(&mut [u8], usize)) {
    eventually("the value is in the value log", || async {
        let path = store_file(node, "values");
        let (bytes, file) = (
            fs::read(&path).unwrap(),
            fs::File::options().write(true).open(&path).unwrap(),
        );
        let mut changed = bytes.clone();
        let copies: Vec<usize> = (0..bytes.len())
            .filter(|at| bytes[*at..].starts_with(needle.as_bytes()))
            .collect();
        for at in &copies {
            change(&mut changed, *at);
            for at in at.saturating_sub(DAMAGE_REACH)..bytes.len().min(at + DAMAGE_REACH) {
                if changed[at] != bytes[at] {
                    file.write_all_at(&changed[at..=at], at as u64).unwrap();
                }
            }
        }
        (!copies.is_empty()).then_some(()).ok_or("it is not".to_owned())
    })
    .await;
}

fn rebuilds(node: &Node) -> usize {
    logged(node, REBUILT) + logged(node, REPAIRED)
}

fn logged(node: &Node, text: &str) -> usize {
    fs::read_to_string(node.log_path()).unwrap().matches(text).count()
}

async fn wait_for_rebuild(node: &Node, before: usize) {
    eventually(&format!("{} is rebuilt", node.name), || async {
        let status = node.status().await;
        (rebuilds(node) > before && status.ready)
            .then_some(())
            .ok_or(status.not_ready_reason)
    })
    .await;
}

async fn assert_equal_hashes(nodes: &[&Node]) {
    let put = || async { nodes[0].put("mark", "").await.map_err(|status| status.to_string()) };
    let revision = eventually("a put is taken", put).await;
    let mut hashes = Vec::new();
    for node in nodes {
        let hash = || async {
            let response = MaintenanceClient::new(node.channel())
                .hash_kv(HashKvRequest { revision })
                .await;
            Ok(response.map_err(|status| status.to_string())?.into_inner().hash)
        };
        hashes.push(eventually("the history is hashed", hash).await);
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}

async fn has_corrupt_alarm(node: &Node) -> bool {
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

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_reads_a_damaged_value_repairs_it_and_keeps_its_watches() {
    let nodes = cluster(3, &[]).await;
    let victim = leader(&all(&nodes)).await;
    let id = victim.status().await.member_id;
    let mut watch = open(&victim.endpoint(), vec![changes_of("quiet", "", 0)])
        .await
        .unwrap();
    assert!(next(&mut watch).await.created);
    flip_large_value(victim).await;

    if let Ok(value) = victim.get(LARGE_KEY).await {
        assert_eq!(value, Some(large_value()), "a damaged value is never served");
    }
    wait_for_rebuild(victim, 0).await;
    assert_eq!(victim.get(LARGE_KEY).await.unwrap(), Some(large_value()));
    victim.fill("quiet", "no more").await;
    assert_eq!(next(&mut watch).await.events.len(), 1);
    assert_eq!(logged(victim, REBUILT), 0);
    assert_eq!(victim.status().await.member_id, id);
    assert!(metric(victim, "althing_store_damage_timestamp_seconds").await > 0);
    assert!(!has_corrupt_alarm(victim).await);
    assert_equal_hashes(&all(&nodes)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_meets_damage_while_it_applies_an_entry_repairs_it() {
    let nodes = cluster(3, &[]).await;
    crate::support::balanced(&all(&nodes)).await;
    flip_large_value(&nodes[1]).await;
    let touch = PutRequest {
        key: LARGE_KEY.into(),
        ignore_value: true,
        ..PutRequest::default()
    };
    let put = || async {
        nodes[0]
            .kv()
            .await
            .put(touch.clone())
            .await
            .map_err(|status| status.to_string())
    };
    eventually("the others apply it", put).await;
    wait_for_rebuild(&nodes[1], 0).await;
    assert_equal_hashes(&all(&nodes)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_peer_a_damaged_store_raises_corrupt_keeps_its_files_and_says_what_to_restore() {
    let mut node = cluster(1, &FREQUENT_CHECKS).await.remove(0);
    flip_large_value(&node).await;
    node.kill();
    fs::write(store_file(&node, "values"), "").unwrap();
    node.run();
    for _ in ["the start finds it", "a restart does not forget it"] {
        eventually("it gives up", || async {
            let reason = node.status().await.not_ready_reason;
            let says_all = reason.starts_with("CORRUPT: ")
                && reason.contains("before values in use")
                && reason.contains("restore a backup");
            says_all.then_some(()).ok_or(reason)
        })
        .await;
        assert!(has_corrupt_alarm(&node).await);
        assert_eq!(metric(&node, "althing_store_corrupt").await, 1);
        let refused = node.get("other").await.unwrap_err();
        assert!(
            refused.code() == Code::Unavailable && refused.message().contains("corrupt"),
            "{refused}"
        );
        for (path, code) in [
            ("/health", "503"),
            ("/readyz/data_corruption", "503"),
            ("/livez", "200"),
        ] {
            let response = http1::get(node.client_address(), path).await.unwrap();
            assert_eq!(response.split(' ').nth(1), Some(code), "{path}");
        }
        assert!(node.data_dir().join("state/quarantine-1/values").exists());
        node.kill();
        node.run();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_damage_in_different_shards_repair_each_other() {
    let mut nodes = cluster(2, &FREQUENT_CHECKS).await;
    let other_value = "in the other shard".to_owned() + &"y".repeat(20_000);
    // Values from before the split lie in a slot that both shards read.
    nodes[0]
        .fill("b", &("in the first shard".to_owned() + &"x".repeat(20_000)))
        .await;
    nodes[0].fill("z", &other_value).await;
    assert_equal_hashes(&all(&nodes)).await;
    for (node, needle) in nodes.iter_mut().zip(["in the first shard", "in the other shard"]) {
        assert!(node.terminate().success());
        flip(node, needle).await;
    }
    nodes.iter_mut().for_each(Node::run);
    for node in &nodes {
        wait_for_rebuild(node, 0).await;
    }
    assert_equal_hashes(&all(&nodes)).await;
    values::assert_serves(&nodes[1], &[("z".to_owned(), other_value)]).await;
}

/// No log is cut yet, so nothing shows the loss before the merge is applied again.
#[tokio::test(flavor = "multi_thread")]
async fn a_state_that_is_lost_after_a_merge_is_rebuilt() {
    lose_state_after_merge(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_from_before_a_merge_is_refused_and_rebuilt_once_it_is_deleted() {
    lose_state_after_merge(true).await;
}

async fn lose_state_after_merge(has_old_copy: bool) {
    let mut nodes = cluster(3, &[]).await;
    let (state, old) = (nodes[0].data_dir().join("state"), tempfile::tempdir().unwrap());
    let old = old.path().join("state");
    if has_old_copy {
        assert!(nodes[0].terminate().success());
        copy_all(&state, &old);
        nodes[0].run();
        nodes[0].ready().await;
    }
    nodes[0].fill("z", "of the right shard").await;
    let merged = KeyspaceRequest {
        shards: 1,
        ..KeyspaceRequest::default()
    };
    lay_out(&all(&nodes), merged).await;
    eventually("the right shard is gone", || async {
        let shards = nodes[0].status().await.shards;
        // The meta group, the sequencer and one shard.
        (shards.len() <= 3).then_some(()).ok_or(format!("{shards:?}"))
    })
    .await;
    assert_equal_hashes(&all(&nodes)).await;

    nodes[0].kill();
    fs::remove_dir_all(&state).unwrap();
    if has_old_copy {
        // It has a shard whose log is gone, as if the log had lost files.
        copy_all(&old, &state);
        nodes[0].run();
        assert_ne!(nodes[0].exit_code().await, Some(0));
        assert!(logged(&nodes[0], "the log does not have it") > 0);
        fs::remove_dir_all(&state).unwrap();
    }
    nodes[0].run();
    wait_for_rebuild(&nodes[0], 0).await;
    assert_equal_hashes(&all(&nodes)).await;
    assert_eq!(nodes[0].get("z").await.unwrap().as_deref(), Some("of the right shard"));
}

/// sled may fall back to an older checkpoint, whose log is applied while the member is still starting.
#[tokio::test(flavor = "multi_thread")]
async fn a_state_from_before_a_split_is_brought_up_to_date() {
    let mut nodes = unsplit_cluster(3, &[]).await;
    let (state, old) = (nodes[0].data_dir().join("state"), tempfile::tempdir().unwrap());
    let old = old.path().join("state");
    assert!(nodes[0].terminate().success());
    copy_all(&state, &old);
    nodes[0].run();
    cut(&all(&nodes), &["g", "m"]).await;
    assert_equal_hashes(&all(&nodes)).await;

    nodes[0].kill();
    fs::remove_dir_all(&state).unwrap();
    copy_all(&old, &state);
    nodes[0].run();
    wait_for_rebuild(&nodes[0], 0).await;
    assert_equal_hashes(&all(&nodes)).await;
}
