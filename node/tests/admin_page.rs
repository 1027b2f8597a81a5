//! What a real member says of the others, on the admin page and in its API.

use crate::support::{Node, eventually, http1, three};
use althing_admin::KeyspaceRequest;
use althing_admin::activity::HeatRange;
use althing_admin::disruption::PATH;
use althing_admin::overview::{ClusterRole, MemberOverview, Overview};
use althing_api::pb::etcdserverpb::LeaseGrantRequest;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;

/// Asks a member until it shows all three as the leader of the cluster sees them, and so many of them answer.
async fn overview(node: &Node, answering: usize) -> Overview {
    eventually("the overview is complete", || async {
        let overview = node.admin().overview().await.map_err(|error| error.to_string())?;
        let leads =
            |member: &MemberOverview| member.role == Some(ClusterRole::Leader) && member.id == overview.layout_from;
        let answer = overview.members.iter().filter(|member| member.status.is_some());
        let is_complete = overview.members.len() == 3 && answer.count() == answering && !overview.loads.is_empty();
        if is_complete && overview.members.iter().any(leads) {
            Ok(overview)
        } else {
            Err(format!("{overview:?}"))
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn any_member_shows_all_of_them_and_says_which_one_does_not_answer() {
    let mut nodes = three().await;
    for node in &nodes {
        let seen = overview(node, 3).await;
        assert_eq!(seen.asked, node.status().await.member_id);
        assert!(seen.layout.keyspaces[0].shards[0].leader.is_some(), "{seen:?}");
    }
    let mut lost = nodes.pop().unwrap();
    lost.kill();
    let seen = overview(&nodes[0], 2).await;
    let silent = seen.members.iter().find(|member| member.status.is_none()).unwrap();
    assert_eq!(silent.name, lost.name);
    assert!(silent.problem.is_some() && !silent.answers, "{silent:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn any_member_says_what_has_changed_at_all_of_them() {
    let mut nodes = three().await;
    let mut lost = nodes.pop().unwrap();
    overview(&nodes[0], 3).await;
    lost.kill();
    let address = nodes[0].admin_url().replace("http://", "");
    let found = format!(r#""cause":"LostMember","title":"{} does not answer""#, lost.name);
    let noted = format!(r#""member":"{}""#, nodes[1].name);
    eventually(
        "the member names the lost one, and has the events of the other",
        || async {
            let answer = http1::get(&address, "/v1/why?sinceSeconds=600").await.unwrap();
            let is_complete = answer.contains(&found) && answer.contains(&noted);
            if is_complete { Ok(()) } else { Err(answer) }
        },
    )
    .await;
    let refused = http1::get(&address, "/v1/why?sinceSeconds=5").await.unwrap();
    assert!(
        refused.starts_with("HTTP/1.1 400") && refused.contains("at least 60 seconds"),
        "{refused}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_comes_with_a_policy_that_lets_it_load_nothing_from_elsewhere() {
    let node = Node::start("a-0");
    node.status().await;
    let address = node.admin_url().replace("http://", "");
    for path in ["/", "/docs", "/why", "/page.js"] {
        let answer = http1::get(&address, path).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200"), "{path}: {answer}");
        assert!(answer.contains("content-security-policy: default-src 'none'"), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_clients_read_and_write_at_any_member_is_counted_for_all() {
    let nodes = three().await;
    for (number, node) in nodes.iter().enumerate() {
        node.put(&format!("k{number}"), "value").await.unwrap();
        node.get("k0").await.unwrap();
    }
    let mut leases = LeaseClient::new(nodes[1].channel());
    leases.lease_grant(LeaseGrantRequest { ttl: 60, id: 0 }).await.unwrap();
    let activity = eventually("all members answer", || async {
        let activity = nodes[0].admin().activity().await.map_err(|error| error.to_string())?;
        if activity.silent.is_empty() && activity.members.len() == 3 {
            Ok(activity)
        } else {
            Err(format!("{activity:?}"))
        }
    })
    .await;
    let sum = |counts: fn(&HeatRange) -> &Vec<u64>| {
        let counts = activity.heat.ranges.iter().flat_map(counts);
        counts.sum::<u64>()
    };
    assert_eq!((sum(|range| &range.reads), sum(|range| &range.writes)), (3, 3));
    // Two bytes of each key, and five of each value.
    assert_eq!(sum(|range| &range.bytes), 6 * 7);
    let clients: Vec<_> = activity
        .clients
        .iter()
        .map(|client| (client.leases_granted, client.watches))
        .collect();
    assert_eq!(clients, [(1, 0)]);
    assert!(!activity.redacted, "without TLS every caller sees the keys");
}

#[tokio::test(flavor = "multi_thread")]
async fn any_member_says_whether_another_one_may_stop_or_lose_its_volume() {
    let mut nodes = three().await;
    let single = KeyspaceRequest {
        shards: 1,
        replicas: Some(1),
        ..KeyspaceRequest::default()
    };
    let holder = eventually("a member holds the only replica", || async {
        for node in &nodes {
            let Ok(keyspace) = node.admin().put_keyspace("single", &single).await else {
                continue;
            };
            if let Some(leader) = keyspace.shards.first().and_then(|shard| shard.leader.clone()) {
                return Ok(leader);
            }
        }
        Err(String::new())
    })
    .await;
    let says = async |node: &Node, member: &str, words: &str| {
        let (address, path) = (node.admin_url().replace("http://", ""), PATH.replace("{id}", member));
        eventually(words, || async {
            let response = http1::get(&address, &path).await.unwrap();
            response.contains(words).then_some(()).ok_or(response)
        })
        .await;
    };
    let mut other = 0;
    for (at, node) in nodes.iter().enumerate() {
        let only_copy = r#""keyspace":"single","stop":"UnreplicatedDowntime","volumeLoss":"Loss"}]"#;
        says(node, &holder, only_copy).await;
        says(node, &holder, r#""mayStop":true,"mayLoseVolume":false"#).await;
        if node.status().await.member_id != holder {
            says(node, &node.name, r#""mayStop":true,"mayLoseVolume":true,"shards":[]"#).await;
            other = at;
        }
    }
    says(&nodes[0], "nobody", "HTTP/1.1 404").await;

    let mut lost = nodes.remove(other);
    lost.kill();
    says(&nodes[0], &holder, r#""mayStop":false"#).await;
    says(&nodes[0], &lost.name, r#""mayStop":true,"mayLoseVolume":true"#).await;
    nodes[1].kill();
    says(&nodes[0], &holder, "HTTP/1.1 503").await;
}
