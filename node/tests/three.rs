//! Three real processes: growth by learners and promotion, failures, leadership transfer, removal.

use crate::support::{balanced, cut, eventually, leader, leader_of, reason, refusal, shard, three};
use althing_admin::{ConfigGuard, ProblemReason, TransferLeaderRequest};

#[tokio::test(flavor = "multi_thread")]
async fn three_members_serve_everywhere_and_lose_nothing_when_the_leader_is_killed() {
    serve_everywhere_without_a_leader(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_four_shards_three_members_serve_everywhere_and_lose_nothing_when_the_leader_is_killed() {
    serve_everywhere_without_a_leader(&["k1", "k2", "l"]).await;
}

async fn serve_everywhere_without_a_leader(split_keys: &[&str]) {
    let mut nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    cut(&all, split_keys).await;
    balanced(&all).await;
    for (number, node) in nodes.iter().enumerate() {
        node.put(&format!("k{number}"), "v").await.unwrap();
        for reader in &nodes {
            assert_eq!(
                reader.get(&format!("k{number}")).await.unwrap().as_deref(),
                Some("v"),
                "{} reads its peer's write",
                reader.name
            );
        }
    }

    let killed = leader(&all).await.name.clone();
    let at = nodes.iter().position(|node| node.name == killed).unwrap();
    nodes[at].kill();
    let rest: Vec<_> = nodes.iter().filter(|node| node.name != killed).collect();
    let new = leader(&rest).await;
    new.put("after", "v").await.unwrap();
    for node in &rest {
        for key in ["k0", "k1", "k2", "after"] {
            assert_eq!(node.get(key).await.unwrap().as_deref(), Some("v"), "{key}");
        }
    }

    nodes[at].run();
    nodes[at].ready().await;
    assert_eq!(
        nodes[at].get("after").await.unwrap().as_deref(),
        Some("v"),
        "it catches up before it serves"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminated_leader_hands_over_first_and_the_cluster_goes_on_at_once() {
    let mut nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    let name = leader(&all).await.name.clone();
    let at = nodes.iter().position(|node| node.name == name).unwrap();
    let term = shard(&nodes[at].status().await, 1).term;
    assert!(nodes[at].terminate().success());
    let log = std::fs::read_to_string(nodes[at].log_path()).unwrap();
    assert!(log.contains("handed leadership over"), "{log}");
    let rest: Vec<_> = nodes.iter().filter(|node| node.name != name).collect();
    let new = leader(&rest).await;
    let elections = shard(&new.status().await, 1).term - term;
    // The hand-over starts the first one. On a busy machine its votes may come too late, and there is another one.
    assert!((1..=3).contains(&elections), "{elections} elections");
    new.put("k", "v").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_go_to_the_leader_with_the_right_guard_and_a_removed_member_says_so() {
    let mut nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    let first = leader_of(&all, 0).await;
    let follower = *all.iter().find(|node| node.name != first.name).unwrap();
    let leader_id = first.status().await.member_id;
    let victim_id = follower.status().await.member_id;

    let guard = ConfigGuard {
        expected_config_index: None,
    };
    let problem = refusal(follower.admin().remove(&leader_id, &guard).await);
    assert_eq!(
        (problem.reason, problem.leader.as_deref()),
        (ProblemReason::NotLeader, Some(leader_id.as_str()))
    );
    let stale = ConfigGuard {
        expected_config_index: Some(1),
    };
    let problem = refusal(first.admin().remove(&victim_id, &stale).await);
    assert_eq!(problem.reason, ProblemReason::Conflict);
    assert!(
        format!("{problem:?}").contains("expectedConfigIndex"),
        "the guard is checked before replicas are moved away: {problem:?}"
    );
    assert_eq!(
        reason(first.admin().remove(&leader_id, &guard).await),
        ProblemReason::Invalid,
        "a leader hands over before it goes"
    );

    // The leadership moves to the member that was named.
    first
        .admin()
        .transfer_leader(
            0,
            &TransferLeaderRequest {
                to: Some(victim_id.clone()),
            },
        )
        .await
        .unwrap();
    let second = leader_of(&all, 0).await;
    assert_eq!(second.name, follower.name);
    second
        .admin()
        .transfer_leader(0, &TransferLeaderRequest { to: Some(leader_id) })
        .await
        .unwrap();
    let first = leader_of(&all, 0).await;

    let left = first.remove(&victim_id).await;
    assert_eq!(left.members.len(), 2);
    eventually("the removed member knows", || async {
        let status = follower.status().await;
        let knows = !status.ready && status.not_ready_reason.contains("was removed from its cluster");
        if knows { Ok(()) } else { Err(format!("{status:?}")) }
    })
    .await;
    first.put("k", "v").await.unwrap();
    eventually("the removed member refuses clients", || async {
        follower.put("k", "w").await.err().ok_or("it takes a put".to_owned())
    })
    .await;
    let name = follower.name.clone();
    let removed = nodes.iter_mut().find(|node| node.name == name).unwrap();
    assert_eq!(removed.exit_code().await, Some(67));
}

#[tokio::test(flavor = "multi_thread")]
async fn p30_a_wiped_volume_comes_back_as_another_member_and_is_not_mistaken_for_the_old_one() {
    let mut nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    let name = leader_of(&all, 0).await.name.clone();
    let at = nodes.iter().position(|node| node.name != name).unwrap();
    let old = nodes[at].status().await.member_id;
    nodes[at].kill();
    nodes[at].wipe();
    nodes[at].run();
    let status = nodes[at].status().await;
    assert_ne!(status.member_id, old);
    assert_eq!(
        status.cluster_id, None,
        "the old member's peers do not adopt the new one"
    );
    let others: Vec<_> = nodes.iter().filter(|node| node.name != nodes[at].name).collect();
    leader_of(&others, 0).await.remove(&old).await;
    leader_of(&others, 0).await.add(&nodes[at]).await;
    nodes[at].put("k", "v").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_nothing_is_promised_and_the_member_says_why() {
    let mut nodes = three().await;
    let survivor = nodes.pop().unwrap();
    drop(nodes);
    // Its first reason may be another one, such as a shard without a leader.
    eventually("it notices", || async {
        let status = survivor.status().await;
        let knows = !status.ready && status.not_ready_reason.contains("linearizable read is not answered");
        if knows { Ok(()) } else { Err(format!("{status:?}")) }
    })
    .await;
    let error = survivor.put("k", "v").await.unwrap_err();
    assert_eq!(error.code(), tonic::Code::Unavailable, "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_waits_for_a_stuck_client_while_it_stops_takes_no_leadership_back() {
    let nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    let stopping = leader_of(&all, 0).await;
    let to = Some(stopping.status().await.member_id);
    let _stuck = crate::memory_limit::shares::stall(stopping, "default", "/etcdserverpb.KV/Put", 1, 100).await;
    stopping.put("k", "v").await.unwrap();
    stopping.signal(rustix::process::Signal::TERM);
    eventually("it has closed its port", || async {
        let connected = tokio::net::TcpStream::connect(stopping.client_address()).await;
        connected.err().ok_or("it is open".to_owned())
    })
    .await;
    let others = Vec::from_iter(nodes.iter().filter(|node| node.name != stopping.name));
    let leader = leader_of(&others, 0).await.admin();
    let transfer = leader.transfer_leader(0, &TransferLeaderRequest { to }).await;
    assert!(transfer.is_err());
}
