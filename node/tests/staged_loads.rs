//! Staged loads, deletions and revocations, through the admin API of real members.

use crate::disk_full::{Small, node_on};
use crate::keyspaces::{asked, becomes, channel, get, put};
use crate::loads::{keys, row};
use crate::many_tenants::create_as;
use crate::support::{CLUSTER, Node, cluster_of, eventually, leader_of, requests};
use althing_admin::{KeyspaceLimits, KeyspaceRequest, KeyspaceState, Partitioning};
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleListRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
    LeaseLeasesRequest, RangeRequest, ResponseHeader, TxnRequest,
};
use althing_api::pb::metadata::PLATFORM_TOKEN;
use althing_store::load::{Change, LeaseRow, LoadBatch};
use althing_store::ops::{LeaseId, Revision};
use bytes::Bytes;
use serde_json::{Value, json};
use std::cell::Cell;
use tonic::transport::Channel;

const PORT: u16 = 4001;

/// Asks the members in turn until one decides.
pub(crate) async fn send(nodes: &[Node], line: &str, body: Bytes) -> (u16, Bytes) {
    let (method, path) = line.split_once(' ').unwrap();
    let (http, turn) = (althing_admin::http::direct().build().unwrap(), Cell::new(0));
    eventually(line, || async {
        let url = nodes[turn.replace(turn.get() + 1) % nodes.len()].admin_url() + "/v1/" + path;
        let request = http
            .request(method.parse().unwrap(), url)
            .header("content-type", "application/json");
        let response = request
            .body(body.clone())
            .send()
            .await
            .map_err(|error| error.to_string())?;
        match (response.status().as_u16(), response.bytes().await.unwrap()) {
            (421 | 503, body) => Err(format!("{body:?}")),
            decided => Ok(decided),
        }
    })
    .await
}

pub(crate) async fn call(nodes: &[Node], line: &str, body: Value, expected: u16) -> Value {
    let (status, body) = send(nodes, line, body.to_string().into()).await;
    assert_eq!(status, expected, "{line}: {body:?}");
    serde_json::from_slice(&body).unwrap()
}

pub(crate) struct Load(pub(crate) Value);

impl Load {
    /// Into `blue`, with an order of this id if there is one.
    async fn stage(nodes: &[Node], order: Option<&str>) -> Self {
        Self::stage_into(nodes, "blue", order).await
    }

    pub(crate) async fn stage_into(nodes: &[Node], keyspace: &str, order: Option<&str>) -> Self {
        let order = order.map(|id| json!({"keyspace": keyspace, "id": id, "holder": "test", "state": "Open"}));
        if let Some(order) = &order {
            call(nodes, "PUT orders", order.clone(), 200).await;
        }
        let list = call(nodes, "GET tenants", json!({}), 200).await;
        let tenant = list["tenants"]
            .as_array()
            .unwrap()
            .iter()
            .find(|tenant| tenant["name"] == keyspace);
        let replaces = tenant.map(|tenant| &tenant["keyspaceId"]);
        let request = json!({"keyspace": keyspace, "replaces": replaces, "key": "k", "order": order});
        Self(call(nodes, "POST loads", request, 200).await)
    }

    /// Ends its keys, and swaps it in.
    pub(crate) async fn serve(&self, nodes: &[Node], revision: i64, compacted: i64) {
        self.step(nodes, "end", json!({"revision": revision, "compacted": compacted}))
            .await;
        self.step(nodes, "freeze", json!({"keepUsers": true})).await;
        assert_eq!(self.step(nodes, "swap", json!({"savedRevision": 0})).await, "Swapped");
    }

    /// With the one key `loaded`, at revision 3.
    pub(crate) async fn ended(nodes: &[Node], order: Option<&str>) -> Self {
        let load = Self::stage(nodes, order).await;
        load.fill(nodes, vec![row("loaded", [3, 3, 1], 0)], &[]).await;
        load.step(nodes, "end", json!({"revision": 3, "compacted": 3})).await;
        load
    }

    pub(crate) async fn fill(&self, nodes: &[Node], changes: Vec<Change>, leases: &[i64]) {
        let leases = leases
            .iter()
            .map(|id| LeaseRow {
                lease: LeaseId(*id),
                ttl: 600,
            })
            .collect();
        let line = format!("POST keyspaces/{}/rows", self.0["name"].as_str().unwrap());
        assert_eq!(send(nodes, &line, LoadBatch { leases, changes }.encode()).await.0, 200);
    }

    pub(crate) fn line(&self, step: &str) -> String {
        format!("POST loads/{}/{step}", self.0["id"])
    }

    /// Returns the phase.
    pub(crate) async fn step(&self, nodes: &[Node], step: &str, body: Value) -> Value {
        call(nodes, &self.line(step), body, 200).await["phase"].take()
    }
}

fn layout(shards: u32) -> KeyspaceRequest {
    KeyspaceRequest {
        partitioning: Some(Partitioning::Range {
            split_keys: vec!["m".to_owned()],
        }),
        port: Some(PORT),
        ..asked(shards)
    }
}

async fn start(members: usize, layout: KeyspaceRequest) -> (Vec<Node>, Channel) {
    let nodes = cluster_of(members).await;
    create_as(&nodes, "blue", &layout).await;
    becomes(&nodes[0], "blue", |blue| {
        blue.state == KeyspaceState::Active && blue.current_shards == layout.shards
    })
    .await;
    let blue = channel(&nodes[0], PORT, "any").await;
    (nodes, blue)
}

fn all_keys() -> RangeRequest {
    RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        ..RangeRequest::default()
    }
}

/// Once it serves.
async fn header(blue: &Channel) -> ResponseHeader {
    let read = || async {
        KvClient::new(blue.clone())
            .range(all_keys())
            .await
            .map_err(|error| error.to_string())
    };
    eventually("it serves", read).await.into_inner().header.unwrap()
}

/// To both shards, if there are two.
async fn write(blue: &Channel) -> Result<i64, String> {
    let txn = TxnRequest {
        success: vec![requests::put("a", ""), requests::put("z", "")],
        ..TxnRequest::default()
    };
    let response = KvClient::new(blue.clone()).txn(txn).await;
    Ok(response
        .map_err(|error| error.to_string())?
        .into_inner()
        .header
        .unwrap()
        .revision)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_swap_under_writes_replaces_only_saved_ones_and_keeps_the_uid_and_lowers_no_term_or_revision() {
    let (nodes, blue) = start(3, layout(2)).await;
    let written = std::cell::RefCell::new(vec![eventually("it serves", || write(&blue)).await]);
    let writers = futures::future::join_all(nodes.iter().map(async |node| {
        let blue = channel(node, 2379, "blue").await;
        loop {
            let revision = write(&blue).await;
            written.borrow_mut().extend(revision);
        }
    }));
    let story = async {
        let load = Load::ended(&nodes, Some("before")).await;
        assert_eq!(nodes[0].admin().keyspaces().await.unwrap().keyspaces.len(), 2);
        load.step(&nodes, "freeze", json!({})).await;
        assert_eq!(load.step(&nodes, "swap", json!({"savedRevision": 1})).await, "Ended");
        eventually("it takes writes again", || write(&blue)).await;
        let saved = eventually("all is saved", || async {
            load.step(&nodes, "freeze", json!({})).await;
            let saved = header(&blue).await;
            let phase = load
                .step(&nodes, "swap", json!({"savedRevision": saved.revision}))
                .await;
            (phase == "Swapped").then_some(saved).ok_or(phase.to_string())
        })
        .await;
        let swapped = call(&nodes, &format!("DELETE loads/{}", load.0["id"]), json!({}), 200).await;
        assert_eq!(swapped["phase"], "Swapped");
        assert_eq!(swapped["uid"], althing_admin::tenants::state_id(CLUSTER, 2));
        let (after, first) = (header(&blue).await, swapped["revision"].as_i64().unwrap());
        assert!(after.raft_term > saved.raft_term && after.revision >= first && first > saved.revision);
        assert!(get(&blue, "loaded").await.is_some());
        for (path, field, count) in [
            ("tenants", "orders", 1),
            ("tenants?ordersOf=blue", "orders", 1),
            ("tenants?ordersOf=", "orders", 0),
            ("keyspaces?name=blue", "keyspaces", 1),
            ("keyspaces?name=green", "keyspaces", 0),
        ] {
            let listed = call(&nodes, &format!("GET {path}"), json!({}), 200).await;
            assert_eq!(listed[field].as_array().unwrap().len(), count, "{path}");
        }
        assert!(eventually("it takes writes", || write(&blue)).await > first);
        assert!(
            written
                .borrow()
                .iter()
                .all(|revision| *revision <= saved.revision || *revision > first)
        );
    };
    tokio::select! {
        _ = writers => unreachable!("they never end"),
        () = story => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_freeze_of_a_dead_loader_ends_also_across_a_restart_and_a_cancellation_leaves_nothing() {
    let (mut nodes, blue) = start(1, layout(1)).await;
    eventually("it serves", || write(&blue)).await;
    let load = Load::ended(&nodes, Some("before")).await;
    assert_eq!(load.step(&nodes, "freeze", json!({})).await, "Frozen");
    nodes[0].kill();
    nodes[0].run();
    let saved = json!({"savedRevision": eventually("the freeze ends", || write(&blue)).await});
    assert_eq!(load.step(&nodes, "swap", saved.clone()).await, "Ended");
    load.step(&nodes, "freeze", json!({})).await;
    let failed = json!({"keyspace": "blue", "id": "before", "holder": "test", "state": "Failed"});
    call(&nodes, "PUT orders", failed, 200).await;
    call(&nodes, &load.line("swap"), saved, 404).await;
    eventually("the freeze ends", || write(&blue)).await;
    assert_eq!(get(&blue, "loaded").await, None);
    eventually("its shard is removed", || async {
        let shards = nodes[0].status().await.shards;
        (shards.len() == 3).then_some(()).ok_or(format!("{shards:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_fits_its_quota_by_a_compaction_and_keeps_users_and_no_ended_lease() {
    let (nodes, blue) = start(
        1,
        KeyspaceRequest {
            quota_bytes: Some(20_000),
            ..layout(2)
        },
    )
    .await;
    header(&blue).await;
    AuthClient::new(blue.clone())
        .role_add(AuthRoleAddRequest {
            name: "kept".to_owned(),
        })
        .await
        .unwrap();
    let mut history = Vec::from_iter((4..3_000).map(|revision| row("a", [4, revision, revision - 3], 0)));
    let deletion = Change::Delete {
        key: "gone".into(),
        revision: Revision(3),
    };
    history.extend([deletion, row("z", [3_000, 3_000, 1], 7)]);

    let large = Load::stage(&nodes, None).await;
    large.fill(&nodes, history.clone(), &[7]).await;
    large
        .step(&nodes, "end", json!({"revision": 3_000, "compacted": 1}))
        .await;
    for step in ["freeze", "swap"] {
        let refusal = call(&nodes, &large.line(step), json!({}), 400).await;
        assert!(refusal.to_string().contains("quota of 20000"), "{refusal}");
    }

    let load = Load::stage(&nodes, None).await;
    load.fill(&nodes, history, &[7, 8]).await;
    load.step(&nodes, "compact", json!({"revision": 3_000})).await;
    eventually("the history is swept", || async {
        let bytes = nodes[0].admin().layout().await.unwrap().members[0].bytes;
        (bytes < 20_000).then_some(()).ok_or(bytes.to_string())
    })
    .await;
    load.fill(
        &nodes,
        vec![row("gone", [2, 2, 1], 0), row("b", [3_001, 3_001, 1], 0)],
        &[],
    )
    .await;
    load.step(
        &nodes,
        "end",
        json!({"revision": 3_001, "compacted": 1, "endedLeases": [8, 9]}),
    )
    .await;
    for (after, next) in [("", Some("a")), ("b", Some("z")), ("z", None)] {
        let page = LoadBatch::decode(send(&nodes, &load.line("page"), after.into()).await.1).unwrap();
        assert_eq!(
            page.changes.first().map(|first| first.key().clone()),
            next.map(Bytes::from)
        );
    }
    load.step(&nodes, "freeze", json!({"keepUsers": true})).await;
    assert_eq!(load.step(&nodes, "swap", json!({})).await, "Swapped");
    header(&blue).await;
    assert_eq!(
        keys(&blue).await.unwrap(),
        ["a@4/2999/2996", "b@3001/3001/1", "z@3000/3000/1"]
    );
    let leases = LeaseClient::new(blue.clone())
        .lease_leases(LeaseLeasesRequest {})
        .await
        .unwrap();
    assert_eq!(
        Vec::from_iter(leases.get_ref().leases.iter().map(|lease| lease.id)),
        [7]
    );
    let roles = AuthClient::new(blue.clone())
        .role_list(AuthRoleListRequest {})
        .await
        .unwrap();
    assert_eq!(roles.get_ref().roles, ["kept"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_swap_ends_authentication_although_its_loader_keeps_no_users() {
    let (nodes, blue) = start(1, layout(1)).await;
    header(&blue).await;
    let (name, mut auth) = ("root".to_owned(), AuthClient::new(blue.clone()));
    let root = AuthUserAddRequest {
        name: name.clone(),
        password: name.clone(),
        ..AuthUserAddRequest::default()
    };
    auth.user_add(root).await.unwrap();
    let (user, role) = (name.clone(), name);
    auth.user_grant_role(AuthUserGrantRoleRequest { user, role })
        .await
        .unwrap();
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();
    for (order, force) in [(None, false), (Some("before"), false), (Some("forced"), true)] {
        let load = Load::ended(&nodes, order).await;
        load.step(&nodes, "freeze", json!({"force": force})).await;
        let saved = json!({"savedRevision": 1_000_000_000_000_000_i64});
        assert_eq!(load.step(&nodes, "swap", saved).await, "Swapped");
        let (status, users) = send(&nodes, "POST keyspaces/blue/users", Bytes::new()).await;
        let users: Value = serde_json::from_slice(&users).unwrap();
        assert_eq!((status, &users["enabled"]), (200, &json!(true)), "{order:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_needed_a_login_are_not_swapped_into_an_open_keyspace_also_by_hand() {
    let (nodes, _) = start(1, layout(1)).await;
    let blue = call(&nodes, "GET tenants", json!({}), 200).await["tenants"][0]["keyspaceId"].take();
    for (keyspace, replaces) in [("blue", blue), ("moved", Value::Null)] {
        let is_move = replaces.is_null();
        let request =
            json!({"keyspace": keyspace, "replaces": replaces, "key": "k", "isMove": is_move, "needsLogin": true});
        let load = Load(call(&nodes, "POST loads", request, 200).await);
        load.fill(&nodes, vec![row("loaded", [3, 3, 1], 0)], &[]).await;
        load.step(&nodes, "end", json!({"revision": 3, "compacted": 3})).await;
        if is_move {
            let prepare = json!({"prepare": {"id": load.0["id"], "note": ""}});
            call(&nodes, "POST keyspaces/moved/preparation", prepare, 200).await;
        } else {
            load.step(&nodes, "freeze", json!({})).await;
        }
        let refusal = call(&nodes, &load.line("swap"), json!({}), 400).await;
        assert!(refusal.to_string().contains("needs neither a login"), "{refusal}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_without_an_order_replaces_no_key_that_came_meanwhile() {
    let (nodes, blue) = start(1, layout(1)).await;
    let load = Load::ended(&nodes, None).await;
    put(&blue, "k", "meanwhile").await;
    call(&nodes, &load.line("freeze"), json!({"force": true}), 400).await;
    load.step(&nodes, "freeze", json!({})).await;
    call(&nodes, &load.line("swap"), json!({"savedRevision": 9}), 400).await;
    header(&blue).await;
    assert_eq!(keys(&blue).await.unwrap(), ["k@2/2/1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_forced_swap_replaces_a_tenant_whose_shard_is_lost() {
    let (mut nodes, blue) = start(
        3,
        KeyspaceRequest {
            replicas: Some(1),
            ..layout(1)
        },
    )
    .await;
    eventually("it serves", || write(&blue)).await;
    let shard = becomes(&nodes[0], "blue", |_| true).await.shards[0].id;
    let holder = leader_of(&Vec::from_iter(&nodes), shard).await.name.clone();
    nodes
        .extract_if(.., |node| node.name == holder)
        .for_each(|mut lost| lost.kill());
    force_swap(&nodes).await;
}

/// Replaces `blue`, whose shard does not close.
pub(crate) async fn force_swap(nodes: &[Node]) {
    let load = Load::ended(nodes, Some("before")).await;
    assert_eq!(load.step(nodes, "swap", json!({"savedRevision": 9})).await, "Ended");
    load.step(nodes, "freeze", json!({"force": true})).await;
    assert_eq!(load.step(nodes, "swap", json!({})).await, "Swapped");
    let blue = channel(&nodes[0], 2379, "blue").await;
    header(&blue).await;
    assert_eq!(keys(&blue).await.unwrap(), ["loaded@3/3/1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_tenant_comes_back_by_its_uid_and_its_successor_has_another_and_a_higher_term() {
    let (mut nodes, blue) = start(1, layout(2)).await;
    eventually("it serves", || write(&blue)).await;
    let deletion = |method| format!("{method} tenants/{CLUSTER}-2/deletion");
    call(&nodes, &deletion("PUT"), json!({"graceSeconds": 600}), 200).await;
    keys(&blue).await.unwrap_err();
    let listed = nodes[0].admin().tenants().await.unwrap();
    assert!(listed.tenants.iter().all(|tenant| !tenant.closing));
    nodes[0].kill();
    nodes[0].run();
    nodes[0].ready().await;
    for line in [
        "PUT keyspaces/blue",
        "PUT keyspaces/green",
        "DELETE keyspaces/blue",
        "DELETE keyspaces/blue/freeze",
    ] {
        call(&nodes, line, json!(layout(1)), 409).await;
    }
    keys(&channel(&nodes[0], 2379, "blue").await).await.unwrap_err();
    call(&nodes, &deletion("DELETE"), json!({}), 200).await;
    let term = header(&blue).await.raft_term;
    assert_eq!(keys(&blue).await.unwrap().len(), 2);
    eventually("it takes writes", || write(&blue)).await;

    call(&nodes, &deletion("PUT"), json!({"graceSeconds": 2}), 200).await;
    let create = || async {
        nodes[0]
            .admin()
            .put_keyspace("blue", &layout(1))
            .await
            .map_err(|error| error.to_string())
    };
    eventually("the name is free", create).await;
    call(&nodes, &deletion("DELETE"), json!({}), 404).await;
    assert!(header(&blue).await.raft_term > term && keys(&blue).await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_told_of_a_missed_revocation_closes_the_port_until_it_has_the_map() {
    const AHEAD: u64 = 10;
    let (nodes, blue) = start(1, layout(1)).await;
    header(&blue).await;
    let version = nodes[0].admin().tenants().await.unwrap().version + AHEAD;
    call(
        &nodes,
        "POST keyspaces/blue/revocation",
        json!({"version": version}),
        200,
    )
    .await;
    eventually("it is refused", || async {
        keys(&blue).await.err().ok_or("served".to_owned())
    })
    .await;
    for change in 0..AHEAD {
        call(
            &nodes,
            "PUT keyspaces/other",
            json!({"shards": 1, "quotaBytes": 1_000 + change}),
            200,
        )
        .await;
    }
    header(&blue).await;
}

/// The leader makes it a moment after the bootstrap.
pub(crate) async fn platform_token(nodes: &[Node]) -> String {
    eventually("there is a token", || async {
        let response: Value =
            serde_json::from_slice(&send(nodes, "POST platform-token", Bytes::new()).await.1).unwrap();
        response["token"]
            .as_str()
            .map(str::to_owned)
            .ok_or(response.to_string())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_platforms_token_lifts_a_rate_limit() {
    let limits = KeyspaceLimits {
        requests_per_second: Some(1),
        ..KeyspaceLimits::default()
    };
    let (nodes, blue) = start(1, KeyspaceRequest { limits, ..layout(1) }).await;
    header(&blue).await;
    let token = platform_token(&nodes).await;
    for (token, is_exempt) in [(&token[..31], false), (&"0".repeat(32), false), (&token, true)] {
        let reads = (0..50).map(async |_| {
            let mut request = tonic::Request::new(all_keys());
            request.metadata_mut().insert(PLATFORM_TOKEN, token.parse().unwrap());
            KvClient::new(blue.clone()).range(request).await
        });
        assert_eq!(futures::future::try_join_all(reads).await.is_ok(), is_exempt);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn a_load_that_does_not_fit_the_volume_is_refused_before_a_neighbours_put_is() {
    let volume = Small::mount(200);
    let mut nodes = [node_on(volume.0.path(), 64 << 20)];
    nodes[0].run();
    nodes[0].bootstrap().await;
    create_as(&nodes, "blue", &layout(1)).await;
    let load = Load::stage(&nodes, None).await;
    volume.leave(82 << 20);
    let line = format!("POST keyspaces/{}/rows", load.0["name"].as_str().unwrap());
    for number in 0..1_000 {
        let mut batch = LoadBatch::default();
        batch.changes.push(row(&number.to_string(), [2, 2, 1], 0));
        if let Change::Put(row) = &mut batch.changes[0] {
            row.value = vec![7; 200_000].into();
        }
        let (status, body) = send(&nodes, &line, batch.encode()).await;
        nodes[0].put("neighbour", "").await.unwrap();
        if status != 200 {
            assert!(
                number > 5 && format!("{body:?}").contains("has no room"),
                "{number}: {body:?}"
            );
            return;
        }
    }
    panic!("200 MB have fitted");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_freeze_of_a_closure_lasts_for_as_long_as_it_is_repeated() {
    let (nodes, blue) = start(1, layout(1)).await;
    eventually("it serves", || write(&blue)).await;
    let freeze = json!({"keyspaceId": 2, "generation": 1, "step": "freeze"});
    let first = call(&nodes, "POST keyspaces/blue/closure", freeze.clone(), 200).await;
    assert!(first["closure"]["operation"].is_u64());
    for _ in 0..althing_admin::staging::FREEZE_SECONDS_MAX + 4 {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        let again = call(&nodes, "POST keyspaces/blue/closure", freeze.clone(), 200).await;
        assert_eq!(again["closure"], first["closure"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_tenant_whose_agent_is_gone_closes_and_takes_no_write() {
    let (nodes, blue) = start(1, layout(1)).await;
    eventually("it serves", || write(&blue)).await;
    let fence = json!({"keyspaceId": 2, "generation": 1, "step": "fence"});
    call(&nodes, "POST keyspaces/blue/closure", fence, 200).await;
    tokio::time::sleep(std::time::Duration::from_secs(
        althing_admin::staging::FREEZE_SECONDS_MAX,
    ))
    .await;
    eventually("it is closed unsaved", || async {
        let listed = nodes[0].admin().tenants().await.unwrap();
        let closure = listed.named("blue").unwrap().closure.expect("it has thawed");
        closure.unsaved_until.ok_or_else(|| format!("{closure:?}"))
    })
    .await;
    keys(&blue).await.unwrap_err();
    write(&blue).await.unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_replaces_keys_which_were_closed_unsaved_leaves_them_as_a_deleted_tenant() {
    let (mut nodes, blue) = start(1, layout(2)).await;
    eventually("it serves", || write(&blue)).await;
    let force = json!({"keyspaceId": 2, "generation": 1, "step": "force"});
    call(&nodes, "POST keyspaces/blue/closure", force, 200).await;
    let standby = json!({"keyspace": "blue", "replaces": 2, "key": "k", "standbyOf": "00000000000000aa-2"});
    let load = Load(call(&nodes, "POST loads", standby, 200).await);
    load.fill(&nodes, vec![row("loaded", [3, 3, 1], 0)], &[]).await;
    load.serve(&nodes, 3, 3).await;
    header(&blue).await;
    assert_eq!(keys(&blue).await.unwrap().len(), 1);
    nodes[0].kill();
    nodes[0].run();
    nodes[0].ready().await;

    let listed = nodes[0].admin().tenants().await.unwrap();
    let (kept, former) = (
        listed.named("blue-unsaved-2").unwrap(),
        channel(&nodes[0], 2379, "blue-unsaved-2").await,
    );
    keys(&former).await.unwrap_err();
    call(&nodes, &format!("DELETE tenants/{}/deletion", kept.uid), json!({}), 200).await;
    let former = channel(&nodes[0], 2379, "blue-unsaved-2").await;
    header(&former).await;
    assert_eq!(keys(&former).await.unwrap().len(), 2);
    assert_eq!(keys(&blue).await.unwrap().len(), 1);
}
