//! What a member offers to backups and restores of a whole cluster.

use crate::staged_loads::Load;
use crate::support::{CLUSTER, Node, eventually};
use althing_admin::load::BOOTSTRAP_LOADING_PATH;
use reqwest::StatusCode;
use serde_json::{Value, json};

async fn post(node: &Node, path: &str, body: Value) -> StatusCode {
    let client = althing_admin::http::direct().build().unwrap();
    client
        .post(node.admin_url() + path)
        .json(&body)
        .send()
        .await
        .unwrap()
        .status()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_starts_from_a_backup_refuses_clients_until_it_is_loaded() {
    let mut node = Node::start("orders-0");
    node.status().await;
    assert_eq!(
        post(&node, BOOTSTRAP_LOADING_PATH, json!({"clusterId": CLUSTER})).await,
        StatusCode::OK
    );
    node.get("k").await.unwrap_err();
    node.kill();
    node.run();
    node.ready().await;
    node.put("k", "v").await.unwrap_err();
    let loaded = json!({"revision": 100, "compacted": 100});
    assert_eq!(
        post(&node, "/v1/keyspaces/default/loaded", loaded).await,
        StatusCode::CONFLICT
    );
    let nodes = std::slice::from_ref(&node);
    Load::stage_into(nodes, "default", None)
        .await
        .serve(nodes, 100, 100)
        .await;
    eventually("it serves", || async {
        node.get("k").await.map_err(|error| error.to_string())
    })
    .await;
    assert_eq!(node.put("k", "v").await.unwrap(), 101);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_port_without_tls_gives_no_root_token() {
    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&password, "of the test").unwrap();
    let node = Node::start_with("orders-0", &["--root-password-file", password.path().to_str().unwrap()]);
    node.bootstrap().await;
    node.ready().await;
    assert_eq!(
        post(&node, "/v1/keyspaces/default/token", json!({})).await,
        StatusCode::FORBIDDEN
    );
    assert_eq!(
        post(&node, "/v1/keyspaces/none/token", json!({})).await,
        StatusCode::NOT_FOUND
    );
}
