//! `v3lockpb.Lock`: locks for clients without a library for them.

use super::contest::{Contest, Withdrawal, check_size, created_at, delete, failed, get, put};
use super::stream::end_of;
use crate::auth::access::Gate;
use crate::errors::{RequestError, mismatched};
use crate::pb::v3lockpb as pb;
use crate::render;
use althing_kv::ops::{Command, KeyValue, Op, Revision, Txn};
use bytes::Bytes;
use tonic::{Request, Response, Status};

/// The Lock service of one keyspace's client port.
pub(crate) struct LockService {
    gate: Gate,
    /// The limit of a request.
    bytes_max: usize,
}

impl LockService {
    pub(crate) fn new(gate: Gate, bytes_max: usize) -> Self {
        Self { gate, bytes_max }
    }
}

/// Waits until the client has the lock. A client that has it already, by the same lease, gets the same key.
async fn acquire(contest: &Contest, lease: i64) -> Result<pb::LockResponse, Status> {
    let lease = contest.lease(lease).await?;
    let key = contest.key(lease);
    let holder = Op::Range(contest.holder());
    let entered = contest
        .execute(Txn {
            compares: vec![created_at(&key, Revision(0))],
            success: vec![put(&key, Bytes::new(), lease), holder.clone()],
            failure: vec![Op::Range(get(&key)), holder],
        })
        .await?;
    let first = |found: Option<&Vec<KeyValue>>| found.and_then(|kvs| kvs.first()).map(|kv| kv.create_revision);
    let own = if entered.succeeded {
        entered.header.revision
    } else {
        first(entered.found.first()).ok_or_else(|| mismatched("Lock"))?
    };
    if first(entered.found.last()).is_none_or(|holder| holder == own) {
        let header = entered.header();
        return Ok(pb::LockResponse { header, key });
    }
    let withdrawal = Withdrawal::new(contest, Command::Delete(delete(&key)));
    contest.outlast(Revision(own.0 - 1)).await?;
    let (header, found) = contest.read(get(&key)).await?;
    withdrawal.cancel();
    if found.is_empty() {
        return Err(Status::unknown("mutex: session is expired"));
    }
    Ok(pb::LockResponse {
        header: Some(render::header(header)),
        key,
    })
}

#[tonic::async_trait]
impl pb::lock_server::Lock for LockService {
    async fn lock(&self, request: Request<pb::LockRequest>) -> Result<Response<pb::LockResponse>, Status> {
        let end = end_of(&self.gate, &request);
        let (keyspace, request) = self.gate.admit_stream(request)?;
        let contest = Contest::new(&keyspace, request.name, self.bytes_max);
        tokio::select! {
            status = end => Err(status),
            acquired = acquire(&contest, request.lease) => Ok(Response::new(acquired?)),
        }
    }

    async fn unlock(&self, request: Request<pb::UnlockRequest>) -> Result<Response<pb::UnlockResponse>, Status> {
        let (keyspace, request) = self.gate.admit_stream(request)?;
        if request.key.is_empty() {
            return Err(Status::unknown(RequestError::EmptyKey.to_string()));
        }
        let command = Command::Delete(delete(&request.key));
        check_size(&command, self.bytes_max)?;
        let deleted = keyspace.execute(command).await;
        let (header, _) = deleted.map_err(|error| failed(&error))?;
        Ok(Response::new(pb::UnlockResponse {
            header: Some(render::header(header)),
        }))
    }
}
