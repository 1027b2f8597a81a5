//! A sick member is no worse than a dead one, a tenant stops only itself, and tenants outlive the meta group.

mod admission;
mod links;
mod matrix;
mod meta_quorum;
mod suspension;

use crate::support::{Node, eventually, http1, leader_of};
use althing_api::pb::etcdserverpb::PutRequest;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use tonic::Status;
use tonic::transport::Channel;

fn channel(node: &Node, keyspace: &str) -> Channel {
    node.endpoint()
        .origin(format!("http://{keyspace}").parse().unwrap())
        .connect_lazy()
}

fn put_request(key: &str, bytes: usize) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: vec![b'v'; bytes].into(),
        ..PutRequest::default()
    }
}

async fn put(node: &Node, keyspace: &str, key: &str, bytes: usize) -> Result<i64, Status> {
    let response = KvClient::new(channel(node, keyspace))
        .put(put_request(key, bytes))
        .await?;
    Ok(response.into_inner().header.unwrap().revision)
}

async fn writes(node: &Node, keyspace: &str) {
    let what = format!("{keyspace} takes a put at {}", node.name);
    eventually(&what, || async {
        put(node, keyspace, "k", 1).await.map_err(|status| status.to_string())
    })
    .await;
}

/// Whether Kubernetes would keep the member in its Services.
async fn is_endpoint(node: &Node) -> bool {
    let response = http1::get(node.admin_url().replace("http://", ""), "/readyz").await;
    response.is_ok_and(|response| response.starts_with("HTTP/1.1 200"))
}

/// Makes a cluster of members that run.
async fn join(nodes: &[Node]) {
    nodes[0].bootstrap().await;
    for next in 1..nodes.len() {
        leader_of(&Vec::from_iter(&nodes[..next]), 0)
            .await
            .add(&nodes[next])
            .await;
    }
}
