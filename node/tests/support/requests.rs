//! Requests of clients that several tests make.

use super::{Node, PATIENCE, eventually};
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::request_op;
use althing_api::pb::etcdserverpb::watch_client::WatchClient;
use althing_api::pb::etcdserverpb::watch_request::RequestUnion;
use althing_api::pb::etcdserverpb::{
    PutRequest, RequestOp, SnapshotRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tonic::metadata::MetadataMap;
use tonic::transport::Endpoint;
use tonic::{Request, Status, Streaming};

/// A put in a transaction.
pub(crate) fn put(key: &str, value: &str) -> RequestOp {
    RequestOp {
        request: Some(request_op::Request::RequestPut(PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..PutRequest::default()
        })),
    }
}

/// A watch from a revision on; 0: of what comes.
pub(crate) fn changes_of(key: &str, range_end: &str, start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
        start_revision,
        ..WatchCreateRequest::default()
    }
}

/// Opens a stream with these watches.
pub(crate) async fn open(
    endpoint: &Endpoint,
    watches: Vec<WatchCreateRequest>,
) -> Result<Streaming<WatchResponse>, Status> {
    open_with(endpoint, watches, MetadataMap::new()).await
}

/// The same with metadata.
pub(crate) async fn open_with(
    endpoint: &Endpoint,
    watches: Vec<WatchCreateRequest>,
    metadata: MetadataMap,
) -> Result<Streaming<WatchResponse>, Status> {
    let created = |watch| WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(watch)),
    };
    let requests: Vec<WatchRequest> = watches.into_iter().map(created).collect();
    // Open in both directions, as the streams of etcd's clients are.
    let requests = tokio_stream::iter(requests).chain(tokio_stream::pending());
    let mut request = Request::new(requests);
    *request.metadata_mut() = metadata;
    let answer = WatchClient::new(endpoint.connect_lazy()).watch(request).await?;
    Ok(answer.into_inner())
}

pub(crate) async fn next(responses: &mut Streaming<WatchResponse>) -> WatchResponse {
    let response = timeout(PATIENCE, responses.message()).await;
    response
        .expect("a response comes")
        .unwrap()
        .expect("the stream goes on")
}

/// The file of `etcdctl snapshot save`.
pub(crate) async fn snapshot(node: &Node) -> Vec<u8> {
    eventually("a snapshot", || async {
        let text = |status: Status| status.to_string();
        let snapshot = MaintenanceClient::new(node.channel())
            .snapshot(SnapshotRequest {})
            .await;
        let (mut pieces, mut file) = (snapshot.map_err(text)?.into_inner(), Vec::new());
        while let Some(piece) = pieces.message().await.map_err(text)? {
            file.extend(piece.blob);
        }
        Ok(file)
    })
    .await
}
