//! The audit log of a real member.

use crate::auth::with;
use crate::keyspaces::{asked, channel, put};
use crate::many_tenants::create_as;
use crate::staged_loads::{call, platform_token};
use crate::support::{Node, eventually};
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::request_op::Request::RequestDeleteRange;
use althing_api::pb::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, AuthenticateRequest,
    DeleteRangeRequest, RequestOp, SnapshotRequest, TxnRequest,
};
use althing_api::pb::metadata::{PART, PLATFORM_TOKEN, USERS};
use expect_test::expect;
use serde_json::{Value, json};
use std::slice::from_ref;
use tonic::Status;
use tonic::transport::Channel;

async fn start(format: &str) -> (Node, Channel) {
    let node = Node::start_with("a-0", &["--log-format", format, "--bcrypt-cost", "4"]);
    node.bootstrap().await;
    create_as(from_ref(&node), "blue", &asked(1)).await;
    let blue = channel(&node, 2379, "blue").await;
    eventually("blue serves", || async {
        let deleted = KvClient::new(blue.clone()).delete_range(prefix("none")).await;
        deleted.map_err(|status| status.to_string())
    })
    .await;
    (node, blue)
}

fn prefix(key: &str) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: format!("{key}/").into(),
        range_end: format!("{key}0").into(),
        ..DeleteRangeRequest::default()
    }
}

async fn enable_auth(channel: &Channel) {
    let mut auth = AuthClient::new(channel.clone());
    for name in ["root", "app"] {
        let user = AuthUserAddRequest {
            name: name.to_owned(),
            password: "right-secret".to_owned(),
            ..AuthUserAddRequest::default()
        };
        auth.user_add(user).await.unwrap();
    }
    let (user, role) = ("root".to_owned(), "root".to_owned());
    auth.user_grant_role(AuthUserGrantRoleRequest { user, role })
        .await
        .unwrap();
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();
}

async fn log_in(channel: &Channel, name: &str, password: &str) -> Result<String, Status> {
    let (name, password) = (name.to_owned(), password.to_owned());
    let login = AuthenticateRequest { name, password };
    Ok(AuthClient::new(channel.clone())
        .authenticate(login)
        .await?
        .into_inner()
        .token)
}

fn role(name: &str) -> AuthRoleAddRequest {
    AuthRoleAddRequest { name: name.to_owned() }
}

/// The whole log, once it has these words.
async fn log_with(node: &Node, words: &str) -> String {
    crate::support::logs::has(&node.log_path(), words).await;
    std::fs::read_to_string(node.log_path()).unwrap()
}

fn audit_lines(log: &str) -> Vec<Value> {
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.filter(|line| line["target"] == "audit").collect()
}

/// Those about `blue`, but for its creation.
fn summary(log: &str) -> String {
    let shown = |line: Value| {
        let [action, outcome, user, subject] =
            ["action", "outcome", "user", "subject"].map(|field| line[field].as_str().unwrap_or("-"));
        let address = line["address"].as_str().map_or("-", |address| &address[..4]);
        format!("{action} {outcome} by {user} at {address}: {subject}\n")
    };
    let lines = audit_lines(log).into_iter();
    let about_blue = lines.filter(|line| line["keyspace"] == "blue" && line["action"] != "tenant.put");
    about_blue.map(shown).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_leave_a_line_for_what_an_auditor_asks_about_and_no_secret() {
    let (node, blue) = start("json").await;
    for key in ["a/1", "b/1", "c"] {
        put(&blue, key, "value-secret").await;
    }
    enable_auth(&blue).await;
    let root = log_in(&blue, "root", "right-secret").await.unwrap();
    let app = log_in(&blue, "app", "right-secret").await.unwrap();
    log_in(&blue, "root", "wrong-secret").await.unwrap_err();
    log_in(&blue, "misplaced-secret", "").await.unwrap_err();
    let (mut auth, mut kv) = (AuthClient::new(blue.clone()), KvClient::new(blue.clone()));
    auth.role_add(with(&app, role("mine"))).await.unwrap_err();
    let single = DeleteRangeRequest {
        key: "c".into(),
        ..DeleteRangeRequest::default()
    };
    for deletion in [single, prefix("a"), prefix("a")] {
        kv.delete_range(with(&root, deletion)).await.unwrap();
    }
    let request = Some(RequestDeleteRange(prefix("b")));
    let txn = TxnRequest {
        success: vec![RequestOp { request }],
        ..TxnRequest::default()
    };
    kv.txn(with(&root, txn)).await.unwrap();
    let mut maintenance = MaintenanceClient::new(blue.clone());
    // Only the first is a continuous backup's look at the users, which leaves no line.
    let token = platform_token(from_ref(&node)).await;
    for token in [Some(token), None] {
        let mut request = with(&root, SnapshotRequest {});
        request.metadata_mut().insert(PART, USERS.parse().unwrap());
        if let Some(token) = token {
            request.metadata_mut().insert(PLATFORM_TOKEN, token.parse().unwrap());
        }
        maintenance.snapshot(request).await.unwrap();
    }
    maintenance.snapshot(with(&root, SnapshotRequest {})).await.unwrap();
    let log = log_with(&node, "keys and users").await;
    expect![[r#"
        user.add ok by - at 127.: root
        user.add ok by - at 127.: app
        user.grant ok by - at 127.: user "root" role "root"
        auth.enable ok by - at 127.: -
        login denied by root at 127.: -
        login denied by - at 127.: -
        role.add denied by app at 127.: mine
        range.delete ok by root at 127.: [a/, a0)
        range.delete ok by root at 127.: [b/, b0)
        snapshot ok by root at 127.: users
        snapshot ok by root at 127.: keys and users
    "#]]
    .assert_eq(&summary(&log));
    assert!(!log.contains("-secret") && !log.contains(&root), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn loads_and_deletions_leave_a_line_and_so_does_the_end_of_a_grace_period() {
    let (node, _) = start("json").await;
    let nodes = from_ref(&node);
    let listed = call(nodes, "GET tenants", json!({}), 200).await;
    let (id, uid) = (
        &listed["tenants"][0]["keyspaceId"],
        listed["tenants"][0]["uid"].as_str().unwrap(),
    );
    let stage = json!({"keyspace": "blue", "replaces": id, "key": "k"});
    let load = call(nodes, "POST loads", stage, 200).await["id"].take();
    call(nodes, &format!("PUT loads/{load}"), json!({}), 200).await;
    for (step, body) in [
        ("end", json!({"revision": 3, "compacted": 3})),
        ("freeze", json!({})),
        ("swap", json!({})),
    ] {
        call(nodes, &format!("POST loads/{load}/{step}"), body, 200).await;
    }
    let deletion = format!("PUT tenants/{uid}/deletion");
    call(nodes, &deletion, json!({"graceSeconds": 5}), 200).await;
    let log = log_with(&node, "tenant.purge").await;
    // A step that met an election or a young keyspace was repeated.
    let decided = summary(&log)
        .replace(uid, "UID")
        .replace(&format!("loads/{load}"), "loads/ID");
    let decided = String::from_iter(decided.split_inclusive('\n').filter(|line| !line.contains(" unknown ")));
    expect![[r"
        load.begin ok by - at 127.: POST /v1/loads
        admin ok by - at 127.: POST /v1/loads/ID/end
        admin ok by - at 127.: POST /v1/loads/ID/freeze
        load.finish ok by - at 127.: POST /v1/loads/ID/swap
        tenant.delete ok by - at 127.: PUT /v1/tenants/UID/deletion graceSeconds=5
        tenant.purge ok by - at -: UID
    "]]
    .assert_eq(&decided);

    create_as(nodes, "green", &asked(1)).await;
    call(nodes, "DELETE keyspaces/green", json!({}), 200).await;
    let lines = audit_lines(&log_with(&node, "DELETE /v1/keyspaces/green").await);
    let is_purge = |line: &&Value| line["action"] == "tenant.purge" && line["keyspace"] == "green";
    assert_eq!(lines.iter().filter(is_purge).count(), 1, "{lines:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_failed_logins_is_counted_and_hides_no_change() {
    const LOGINS: u64 = 4_000;
    let (mut node, blue) = start("json").await;
    enable_auth(&blue).await;
    let root = log_in(&blue, "root", "right-secret").await.unwrap();
    for _ in 0..LOGINS / 100 {
        futures::future::join_all((0..100).map(|_| log_in(&blue, "nobody", ""))).await;
    }
    AuthClient::new(blue)
        .role_add(with(&root, role("after")))
        .await
        .unwrap();
    assert!(node.terminate().success());
    let lines = audit_lines(&log_with(&node, r#""subject":"after""#).await);
    let of = |action: &'static str| {
        lines
            .iter()
            .filter(move |line| line["action"] == action && line["keyspace"] == "blue")
    };
    let dropped: u64 = of("audit.drop").map(|line| line["lines"].as_u64().unwrap()).sum();
    assert!(dropped > 0);
    assert_eq!(of("login").count() as u64 + dropped, LOGINS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_forges_no_line_of_a_text_log() {
    let (node, blue) = start("text").await;
    let name = "x\" outcome=\"forged\"\nINFO audit: forged";
    AuthClient::new(blue).role_add(role(name)).await.unwrap();
    let log = log_with(&node, "role.add").await;
    let forged = Vec::from_iter(log.lines().filter(|line| line.contains("forged")));
    assert!(
        forged.len() == 1 && forged[0].ends_with(&format!("subject={name:?}")),
        "{forged:?}"
    );
}
