//! `etcdserverpb.KV`: reads and writes of keys.

use super::chunks::Chunks;
use super::lost_values::status_with_key;
use super::stream::Answers;
use crate::auth::access::{Gate, asks_for_retained};
use crate::auth::audit::calls;
use crate::errors::{RequestError, mismatched, status_of};
use crate::keyspace::{Consistency, Header, Keyspace};
use crate::limits::unsent::ResponseCopies;
use crate::pb::etcdserverpb as pb;
use crate::pin_in_place;
use crate::server::Limits;
use crate::unary::{is_gzip, off_thread};
use crate::{parse, render};
use althing_auth::Request as Asked;
use althing_kv::ops::{Command, OpResult, Revision, Txn};
use futures::future::BoxFuture;
use prost::Message;
use tonic::{Request, Response, Status};

/// etcd compares its limit with the log entry of a request (`InternalRaftRequest`): the request as a field with a tag,
/// and a header of 14 bytes with the request's id.
const ENTRY_BYTES: usize = 14 + 1;

/// The KV service of one keyspace.
pub(crate) struct KvService {
    gate: Gate,
    limits: Limits,
}

impl KvService {
    pub(crate) fn new(gate: Gate, limits: Limits) -> Self {
        Self { gate, limits }
    }

    async fn run_deletion(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        let copies = ResponseCopies::of(&request);
        let (keyspace, request) = self.gate.admit(request)?;
        let size = self.limits.check_size(&request);
        let delete = parse::delete(request)?;
        size?;
        match execute(&*keyspace, &copies, Command::Delete(delete)).await? {
            (header, OpResult::Delete { deleted, prev }) => {
                Ok(Response::new(render::delete(render::header(header), deleted, prev)))
            }
            (
                _,
                OpResult::Range(_)
                | OpResult::Put { .. }
                | OpResult::Txn { .. }
                | OpResult::Compact
                | OpResult::Lease { .. }
                | OpResult::Shard(_),
            ) => Err(mismatched("DeleteRange")),
        }
    }

    async fn run_txn(&self, request: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        let copies = ResponseCopies::of(&request);
        let (keyspace, request) = self.gate.admit(request)?;
        let limits = self.limits;
        let (txn, consistency) = if is_nested(&request) {
            Box::pin(off_thread(move || limits.parse_txn(request))).await?
        } else {
            limits.parse_txn(request)?
        };
        let (header, result) = if txn.read_only() {
            let (header, result) = keyspace
                .read_txn(txn, consistency)
                .await
                .map_err(|error| status_of(&error))?;
            if copies.are_counted() {
                copies.reserve(result.key_count(), result.bytes()).await?;
            }
            (header, result)
        } else {
            execute(&*keyspace, &copies, Command::Txn(txn)).await?
        };
        let response = match result {
            OpResult::Txn { succeeded, results } => render::txn(render::header(header), succeeded, results),
            OpResult::Range(_)
            | OpResult::Put { .. }
            | OpResult::Delete { .. }
            | OpResult::Compact
            | OpResult::Lease { .. }
            | OpResult::Shard(_) => None,
        };
        response.map(Response::new).ok_or_else(|| mismatched("Txn"))
    }
}

impl Limits {
    /// Refuses requests that exceed the size limit of a write.
    fn check_size(self, request: &impl Message) -> Result<(), Status> {
        let len = request.encoded_len();
        if ENTRY_BYTES + prost::length_delimiter_len(len) + len > self.max_request_bytes {
            return Err(RequestError::TooLarge.into());
        }
        Ok(())
    }

    fn parse_txn(self, request: pb::TxnRequest) -> Result<(Txn, Consistency), Status> {
        let size = self.check_size(&request);
        let (txn, consistency) = parse::txn(request, self.max_txn_ops)?;
        if !txn.read_only() {
            size?;
        }
        Ok((txn, consistency))
    }
}

/// Only such a transaction can have many thousands of operations.
fn is_nested(txn: &pb::TxnRequest) -> bool {
    let mut all = txn.success.iter().chain(&txn.failure);
    all.any(|op| matches!(op.request, Some(pb::request_op::Request::RequestTxn(_))))
}

/// Whether a range may read retained history. Without a revision it would read the present, so its metadata is not looked at.
fn reads_retained(request: &Request<pb::RangeRequest>) -> bool {
    request.get_ref().revision > 0 && asks_for_retained(request)
}

async fn execute(
    keyspace: &dyn Keyspace,
    copies: &ResponseCopies,
    command: Command,
) -> Result<(Header, OpResult), Status> {
    let (header, result) = keyspace.execute(command).await.map_err(|error| status_of(&error))?;
    if copies.are_counted() {
        Box::pin(copies.reserve_written(result.key_count(), result.bytes())).await?;
    }
    Ok((header, result))
}

#[tonic::async_trait]
impl pb::kv_server::Kv for KvService {
    fn range<'s: 'f, 'f>(
        &'s self,
        request: Request<pb::RangeRequest>,
    ) -> BoxFuture<'f, Result<Response<pb::RangeResponse>, Status>> {
        pin_in_place(|| async move {
            let copies = ResponseCopies::of(&request);
            let retained = reads_retained(&request);
            let (keyspace, request) = self.gate.admit(request)?;
            let (mut range, consistency) = parse::range(request)?;
            range.retained = retained;
            let asked = (range.keys.clone(), range.revision);
            let (header, result) = match keyspace.range(range, consistency).await {
                Ok(found) => found,
                Err(error) => return Err(Box::pin(status_with_key(&*keyspace, &error, asked)).await),
            };
            if copies.are_counted() {
                let bytes = result.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
                copies.reserve(result.kvs.len(), bytes).await?;
            }
            Ok(Response::new(render::range(render::header(header), result)))
        })
    }

    type RangeStreamStream = Answers<pb::RangeStreamResponse>;

    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        // A plain chunk counts as its frame. That of a compressed one may be tiny.
        let copies = if is_gzip(request.metadata().as_ref()) {
            ResponseCopies::of(&request)
        } else {
            ResponseCopies::default()
        };
        let retained = reads_retained(&request);
        let (keyspace, request) = self.gate.admit_stream(request)?;
        // A client that has not logged in hears that first.
        let checked = keyspace.check(Asked::Enter, Consistency::Serializable).await;
        checked.map_err(|error| status_of(&error))?;
        let (mut range, consistency) = parse::range_stream(request)?;
        range.retained = retained;
        let chunks = Chunks::new(&keyspace, range, consistency);
        Ok(Response::new(Box::pin(copies.cover_all(chunks.answers()))))
    }

    fn put<'s: 'f, 'f>(
        &'s self,
        request: Request<pb::PutRequest>,
    ) -> BoxFuture<'f, Result<Response<pb::PutResponse>, Status>> {
        pin_in_place(|| async move {
            let copies = ResponseCopies::of(&request);
            let (keyspace, request) = self.gate.admit(request)?;
            let size = self.limits.check_size(&request);
            let put = parse::put(request)?;
            size?;
            match execute(&*keyspace, &copies, Command::Put(put)).await? {
                (header, OpResult::Put { prev }) => Ok(Response::new(render::put(render::header(header), prev))),
                (
                    _,
                    OpResult::Range(_)
                    | OpResult::Delete { .. }
                    | OpResult::Txn { .. }
                    | OpResult::Compact
                    | OpResult::Lease { .. }
                    | OpResult::Shard(_),
                ) => Err(mismatched("Put")),
            }
        })
    }

    async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        let record = calls::deletion(&self.gate, &request);
        let result = self.run_deletion(request).await;
        if let Some(record) = record {
            record.end_deletion(&result, |response| response.deleted > 0);
        }
        result
    }

    async fn txn(&self, request: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        let record = calls::deletion_in_txn(&self.gate, &request);
        let result = self.run_txn(request).await;
        if let Some(record) = record {
            record.end_deletion(&result, calls::has_deleted);
        }
        result
    }

    /// `physical` has no effect: the answer always comes after this member has applied the compaction, and the state
    /// store reuses the space of compacted revisions by itself.
    async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        let (keyspace, request) = self.gate.admit(request)?;
        match execute(
            &*keyspace,
            &ResponseCopies::default(),
            Command::Compact(Revision(request.revision)),
        )
        .await?
        {
            (header, OpResult::Compact) => Ok(Response::new(pb::CompactionResponse {
                header: Some(render::header(header)),
            })),
            (
                _,
                OpResult::Range(_)
                | OpResult::Put { .. }
                | OpResult::Delete { .. }
                | OpResult::Txn { .. }
                | OpResult::Lease { .. }
                | OpResult::Shard(_),
            ) => Err(mismatched("Compact")),
        }
    }
}
