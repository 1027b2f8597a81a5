//! A tenant with a quorum of its own serves without the meta group, and undoes no revocation.

use super::links::PeerLinks;
use super::{channel, is_endpoint, join, put, put_request, writes};
use crate::auth::with;
use crate::many_tenants::health::holders;
use crate::many_tenants::{create_as, replicated};
use crate::staged_loads::call;
use crate::support::requests::{changes_of, next, open};
use crate::support::{Node, PATIENCE, at_leader, cluster_of, eventually, hand_over, leader_of};
use althing_admin::tenants::DELETION_PATH;
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::cluster_client::ClusterClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserDeleteRequest, AuthUserGrantRoleRequest, AuthenticateRequest,
    MemberListRequest, RangeRequest,
};
use serde_json::json;
use std::time::Duration;
use tonic::{Code, Status};

async fn enable_auth(node: &Node) {
    let mut auth = AuthClient::new(channel(node, "blue"));
    for name in ["root", "app"] {
        let (name, password) = (name.to_owned(), "secret".to_owned());
        auth.user_add(AuthUserAddRequest {
            name: name.clone(),
            password,
            ..AuthUserAddRequest::default()
        })
        .await
        .unwrap();
        auth.user_grant_role(AuthUserGrantRoleRequest {
            user: name,
            role: "root".to_owned(),
        })
        .await
        .unwrap();
    }
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();
}

/// Logs in and writes. Returns the token.
async fn put_as(node: &Node, user: &str) -> Result<String, Status> {
    let login = AuthenticateRequest {
        name: user.to_owned(),
        password: "secret".to_owned(),
    };
    let token = AuthClient::new(channel(node, "blue"))
        .authenticate(login)
        .await?
        .into_inner()
        .token;
    KvClient::new(channel(node, "blue"))
        .put(with(&token, put_request("k", 1)))
        .await?;
    Ok(token)
}

async fn writes_as(node: &Node, user: &str) -> String {
    eventually("the user writes", || async {
        put_as(node, user).await.map_err(|status| status.to_string())
    })
    .await
}

async fn delete_app(node: &Node, token: &str) -> Result<(), Status> {
    let request = with(token, AuthUserDeleteRequest { name: "app".to_owned() });
    AuthClient::new(channel(node, "blue"))
        .user_delete(request)
        .await
        .map(drop)
}

async fn serves_without_meta_group(node: &Node) {
    eventually("the member is an endpoint, and stops a rollout", || async {
        let status = node.status().await;
        (!status.ready && is_endpoint(node).await)
            .then_some(())
            .ok_or(status.not_ready_reason)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_and_its_users_outlive_the_meta_group_also_after_a_restart() {
    let mut nodes = cluster_of(5).await;
    create_as(&nodes, "blue", &replicated(3)).await;
    let (_, held, others) = holders(&nodes, "blue", 3).await;
    writes(&nodes[0], "blue").await;
    enable_auth(&nodes[others[0]]).await;
    others.iter().chain(&held[2..]).for_each(|at| nodes[*at].kill());
    for is_restarted in [false, true] {
        for at in held[..2].iter().filter(|_| is_restarted) {
            nodes[*at].kill();
            nodes[*at].run();
        }
        for node in held[..2].iter().map(|at| &nodes[*at]) {
            serves_without_meta_group(node).await;
            let list = with(&writes_as(node, "app").await, MemberListRequest { linearizable: true });
            assert_eq!(
                ClusterClient::new(channel(node, "blue"))
                    .member_list(list)
                    .await
                    .unwrap()
                    .into_inner()
                    .members
                    .len(),
                5
            );
            assert_eq!(
                put(node, "blue", "k", 1).await.unwrap_err().message(),
                "etcdserver: user name is empty"
            );
        }
    }
    assert_eq!(
        put(&nodes[held[0]], "unknown", "k", 1).await.unwrap_err().code(),
        Code::Unavailable
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_cut_off_sends_the_clients_of_a_tenants_port_away() {
    let (mut nodes, mut layout) = (cluster_of(3).await, replicated(3));
    layout.port = Some(4001);
    create_as(&nodes, "blue", &layout).await;
    let mut events = open(&nodes[0].endpoint_at(4001), vec![changes_of("k", "", 0)])
        .await
        .unwrap();
    nodes[1..].iter_mut().for_each(Node::kill);
    let end = async {
        while events.message().await?.is_some() {}
        Ok::<_, Status>(())
    };
    assert_eq!(
        tokio::time::timeout(PATIENCE, end).await.unwrap().unwrap_err().code(),
        Code::Unavailable
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_that_has_missed_a_revocation_refuses_the_tenant() {
    for is_of_ca in [false, true] {
        let mut nodes = cluster_of(5).await;
        create_as(&nodes, "blue", &replicated(3)).await;
        let (_, held, others) = holders(&nodes, "blue", 3).await;
        enable_auth(&nodes[0]).await;
        let (stale, current) = (held[0], held[1]);
        let (root, app) = (
            writes_as(&nodes[current], "root").await,
            writes_as(&nodes[stale], "app").await,
        );
        assert!(nodes[stale].terminate().success());
        if is_of_ca {
            let mut layout = replicated(3);
            layout.quota_bytes = Some(1 << 30);
            at_leader(&nodes, async |admin| admin.put_keyspace("blue", &layout).await).await;
            let version = at_leader(&nodes, async |admin| admin.layout().await).await.version;
            call(
                &nodes[current..=current],
                "POST keyspaces/blue/revocation",
                json!({"version": version}),
                200,
            )
            .await;
        } else {
            delete_app(&nodes[current], &root).await.unwrap();
        }
        writes_as(&nodes[current], "root").await;
        others.iter().chain(&held[2..]).for_each(|at| nodes[*at].kill());
        // It may lead the meta group, and would send the change.
        assert!(nodes[current].terminate().success());
        nodes[current].run();
        nodes[stale].run();
        writes_as(&nodes[current], "root").await;
        let revoked = KvClient::new(channel(&nodes[stale], "blue"))
            .put(with(&app, put_request("k", 1)))
            .await;
        assert_eq!(revoked.unwrap_err().code(), Code::Unavailable);
    }
}

async fn get(node: &Node, serializable: bool) -> Result<i64, Status> {
    let range = RangeRequest {
        key: "k".into(),
        serializable,
        ..RangeRequest::default()
    };
    Ok(KvClient::new(channel(node, "blue")).range(range).await?.get_ref().count)
}

fn blue(node: &Node) -> tonic::transport::Endpoint {
    node.endpoint().origin("http://blue".parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn after_auth_enable_a_member_that_reaches_only_the_shard_serves_no_anonymous_client() {
    for is_holder in [false, true] {
        let mut nodes =
            Vec::from_iter((0..5).map(|at| Node::prepare(&format!("m-{at}"), tempfile::tempdir().unwrap(), &[])));
        let links = PeerLinks::between(&mut nodes).await;
        nodes.iter_mut().for_each(Node::run);
        join(&nodes).await;
        create_as(&nodes, "blue", &replicated(3)).await;
        let (group, held, others) = holders(&nodes, "blue", 3).await;
        hand_over(&Vec::from_iter(&nodes), 0, &nodes[others[0]]).await;
        hand_over(
            &Vec::from_iter(held.iter().map(|at| &nodes[*at])),
            group,
            &nodes[held[0]],
        )
        .await;
        let cut_off = if is_holder { held[1] } else { others[1] };
        let stale = &nodes[cut_off];
        writes(stale, "blue").await;
        // With more cut links than the leader of the meta group, it is the one that steps back.
        links.cut(&[cut_off], &[others[0], held[2]]);
        eventually("the member misses the meta group", || async {
            (!stale.status().await.ready).then_some(()).ok_or_else(String::new)
        })
        .await;
        writes(stale, "blue").await;
        let mut events = open(&blue(stale), vec![changes_of("k", "", 0)]).await.unwrap();
        assert!(next(&mut events).await.created);

        enable_auth(&nodes[held[0]]).await;
        writes_as(&nodes[held[0]], "root").await;
        let watched = async {
            let response = tokio::time::timeout(PATIENCE, events.message()).await.unwrap();
            response
                .ok()
                .flatten()
                .is_some_and(|response| !response.events.is_empty())
        };
        let (written, read, read_locally, has_watched) =
            tokio::join!(put(stale, "blue", "k", 1), get(stale, false), get(stale, true), watched);
        let served = [written.is_ok(), read.is_ok(), read_locally.is_ok(), has_watched];
        assert_eq!(served, [false; 4], "holder: {is_holder}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_authentication_serializable_reads_and_watches_need_no_quorum() {
    let mut nodes = cluster_of(3).await;
    create_as(&nodes, "blue", &replicated(3)).await;
    holders(&nodes, "blue", 3).await;
    writes(&nodes[0], "blue").await;
    nodes[1..].iter_mut().for_each(Node::kill);
    // Longer than any confirmation holds.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(get(&nodes[0], true).await.unwrap(), 1);
    let mut events = open(&blue(&nodes[0]), vec![changes_of("k", "", 1)]).await.unwrap();
    assert!(next(&mut events).await.created);
    assert!(!next(&mut events).await.events.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn no_revocation_or_drop_is_acknowledged_while_holders_that_are_cut_off_still_serve() {
    let mut nodes =
        Vec::from_iter((0..5).map(|at| Node::prepare(&format!("m-{at}"), tempfile::tempdir().unwrap(), &[])));
    let links = PeerLinks::between(&mut nodes).await;
    nodes.iter_mut().for_each(Node::run);
    join(&nodes).await;
    create_as(&nodes, "blue", &replicated(3)).await;
    let (_, held, mut others) = holders(&nodes, "blue", 3).await;
    enable_auth(&nodes[0]).await;
    let root = writes_as(&nodes[0], "root").await;
    others.push(held[2]);
    links.cut(&held[..2], &others);
    serves_without_meta_group(&nodes[held[0]]).await;
    let leader = leader_of(&Vec::from_iter(others.iter().map(|at| &nodes[*at])), 0).await;
    assert_eq!(
        delete_app(leader, &root).await.unwrap_err().message(),
        "etcdserver: request timed out"
    );
    let uid = leader.admin().tenants().await.unwrap().tenants.remove(0).uid;
    let deletion = althing_admin::http::direct()
        .build()
        .unwrap()
        .put(leader.admin_url() + &DELETION_PATH.replace("{uid}", &uid));
    let refusal = deletion.json(&json!({"graceSeconds": 0})).send().await.unwrap();
    assert_eq!(refusal.status(), 503);
    let why = refusal.text().await.unwrap();
    assert!(
        why.contains("not purged") && held[..2].iter().all(|at| why.contains(&nodes[*at].name)),
        "{why}"
    );
    writes_as(&nodes[held[0]], "app").await;
    let is_listed = async || {
        leader
            .admin()
            .tenants()
            .await
            .map(|list| list.tenants.iter().any(|tenant| tenant.name == "blue"))
    };
    let deleted = leader.admin().tenants().await.unwrap().tenants.remove(0);
    assert_eq!((deleted.name.as_str(), deleted.closing), ("blue", true));
    links.cut(&[], &[]);
    eventually("the drop ends", || async {
        matches!(is_listed().await, Ok(false))
            .then_some(())
            .ok_or_else(String::new)
    })
    .await;
    put_as(&nodes[held[0]], "app").await.unwrap_err();
}
