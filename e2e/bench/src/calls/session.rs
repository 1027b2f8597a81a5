//! The clients of one system, which has the input's keys.

use std::cell::RefCell;

use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::request_op::Request;
use althing_proto::etcdserverpb::{LeaseGrantRequest, PutRequest, RequestOp, TxnRequest};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::Value;
use tonic::Status;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;

use super::input::{Input, OBJECT_BYTES, OBJECTS, ROW_BYTES, ROWS};
use crate::kubernetes::revision;
use crate::load::Connections;

/// Below etcd's limit of operations.
const TXN_PUTS: usize = 100;
const LEASE_SECONDS: i64 = 3_600;

pub(super) struct Session {
    pub(super) input: Input,
    addresses: Vec<String>,
    connections: Connections,
    http: reqwest::Client,
    /// The revision at which the objects were all there. A tenth of them has changed since.
    pub(super) earlier: i64,
    /// Of a user with the role `root`, once logins are needed.
    pub(super) token: RefCell<Option<AsciiMetadataValue>>,
}

pub(super) fn put(key: Bytes, value: Bytes) -> PutRequest {
    PutRequest {
        key,
        value,
        ..PutRequest::default()
    }
}

pub(super) fn ops(requests: impl IntoIterator<Item = Request>) -> Vec<RequestOp> {
    Vec::from_iter(requests.into_iter().map(|request| RequestOp { request: Some(request) }))
}

impl Session {
    pub(super) async fn open(addresses: Vec<String>, input: Input) -> Result<Self, Status> {
        let http = althing_admin::http::direct().build();
        let mut session = Self {
            connections: Connections::open(&addresses).await?,
            http: http.map_err(|error| Status::internal(error.to_string()))?,
            earlier: 0,
            token: RefCell::default(),
            addresses,
            input,
        };
        session.fill(ROWS, input.rows(), ROW_BYTES, 0).await?;
        session.earlier = session.fill(OBJECTS, input.objects(), OBJECT_BYTES, 0).await?;
        session.fill(OBJECTS, input.objects() / 10, OBJECT_BYTES, 0).await?;
        let grants = stream::iter(0..session.leases()).map(|number| session.grant(session.lease(number)));
        grants.buffer_unordered(TXN_PUTS).try_collect::<()>().await?;
        Ok(session)
    }

    /// Returns the last revision.
    pub(super) async fn fill(&self, prefix: &str, keys: usize, bytes: usize, lease: i64) -> Result<i64, Status> {
        let mut last = 0;
        for first in (0..keys).step_by(TXN_PUTS) {
            let puts = (first..keys.min(first + TXN_PUTS)).map(|number| {
                let put = put(self.input.key(prefix, number), self.input.value(number, bytes));
                Request::RequestPut(PutRequest { lease, ..put })
            });
            let txn = TxnRequest {
                success: ops(puts),
                ..TxnRequest::default()
            };
            last = revision(self.kv(first).txn(txn).await?.into_inner().header);
        }
        Ok(last)
    }

    fn leases(&self) -> usize {
        self.input.scaled(100)
    }

    /// One of those that last.
    pub(super) fn lease(&self, number: usize) -> i64 {
        (1 + number % self.leases()) as i64
    }

    /// With the id 0, the system chooses one.
    pub(super) async fn grant(&self, id: i64) -> Result<(), Status> {
        let request = LeaseGrantRequest { ttl: LEASE_SECONDS, id };
        let mut leases = LeaseClient::new(self.channel(id.unsigned_abs() as usize));
        leases.lease_grant(request).await.map(drop)
    }

    pub(super) fn channel(&self, number: usize) -> Channel {
        self.connections.of(number)
    }

    pub(super) fn kv(&self, number: usize) -> KvClient<Channel> {
        KvClient::new(self.channel(number)).max_decoding_message_size(usize::MAX)
    }

    pub(super) async fn json(&self, number: usize, path: &str, body: Value) -> Result<(), Status> {
        let url = format!("http://{}/v3/{path}", self.addresses[number % self.addresses.len()]);
        let answered = async {
            self.http
                .post(url)
                .json(&body)
                .send()
                .await?
                .error_for_status()?
                .bytes()
                .await
        };
        answered
            .await
            .map(drop)
            .map_err(|error| Status::unknown(error.to_string()))
    }
}
