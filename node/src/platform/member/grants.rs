//! Calls to other members within this member's memory budget.
//!
//! A request that returns values grants bytes, which are reserved before it is sent. The holder does nothing if it needs more, and says
//! how much. The request then waits for that here, and is sent again.

use super::Member;
use althing_api::keyspace::KeyspaceError;
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_routing::limits::tenants::memory::{
    MemoryAccount, MemoryGrant, MemoryUse, Reservation, UNCOUNTED_BYTES, result_bytes,
};
use althing_routing::platform::{CallError, Env};
use althing_routing::rpc::message::{ShardRequest, ShardResponse};
use althing_store::CommandResult;
use althing_store::codec::decode_command;
use althing_store::ops::{Command, Op, Txn};
use std::time::Duration;

/// Granted while memory is plentiful: most objects of Kubernetes are smaller. A write gets its own size more, as what it replaces has.
const FIRST_GRANT_BYTES: u64 = 32 << 10;
/// A write's response that exceeds its grant by less is always kept.
const UNGRANTED_BYTES_MAX: u64 = 32 << 10;

fn txn_returns_values(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match op {
        Op::Put(put) => put.prev_kv,
        Op::Delete(delete) => delete.prev_kv,
        Op::Range(range) => !range.count_only,
        Op::Txn(inner) => txn_returns_values(inner),
        Op::Lease(_) => false,
    })
}

fn returns_values(command: &Command) -> bool {
    match command {
        Command::Put(put) => put.prev_kv,
        Command::Delete(delete) => delete.prev_kv,
        Command::Txn(txn) => txn_returns_values(txn),
        // The member that runs a cross-shard transaction reserves for all its parts.
        Command::Compact(_) | Command::Shard(_) => false,
    }
}

/// `None` if it returns no values.
fn expected_bytes(request: &ShardRequest) -> Option<u64> {
    let ShardRequest::Execute { command, .. } = request else {
        return Some(FIRST_GRANT_BYTES);
    };
    let decoded = decode_command(command.clone()).ok()?;
    returns_values(&decoded).then(|| FIRST_GRANT_BYTES + command.len() as u64)
}

impl Member {
    /// It never waits: a small response needs no memory, however full the budget is.
    fn first_grant(&self, account: MemoryAccount, request: &ShardRequest) -> (Option<MemoryGrant>, Reservation) {
        let Some(bytes) = expected_bytes(request) else {
            return (None, Reservation::default());
        };
        let budget = self.budget();
        match (!budget.is_crowded())
            .then(|| budget.try_reserve(account, bytes))
            .flatten()
        {
            Some(memory) => (Some(MemoryGrant(bytes)), memory),
            None => (Some(MemoryGrant(UNCOUNTED_BYTES)), Reservation::default()),
        }
    }

    /// Waits for memory, but leaves half of the time to the call that needs it.
    async fn reserve_until(&self, end: Now, account: MemoryAccount, bytes: u64) -> Result<Reservation, KeyspaceError> {
        let (budget, left) = (self.budget(), end.since(self.now()));
        let in_time = tokio::time::timeout(left / 2, budget.reserve(self, account, bytes)).await;
        let in_time = in_time.ok().filter(|_| !left.is_zero());
        in_time.unwrap_or_else(|| Err(budget.refuse(account.1, bytes)))
    }

    /// Calls another member, and counts the keys that it returns.
    pub(super) async fn call_within(
        &self,
        member: MemberId,
        request: ShardRequest,
        timeout: Duration,
    ) -> Result<ShardResponse, CallError> {
        let (ShardRequest::Read { group, .. } | ShardRequest::Execute { group, .. }) = &request else {
            return self.call_peer(member, &request, None, timeout).await;
        };
        let (is_read, end) = (matches!(request, ShardRequest::Read { .. }), self.now().after(timeout));
        let (budget, account) = (self.budget(), self.0.tenants.account(*group, MemoryUse::Grant));
        let (mut grant, mut memory) = if *group == GroupId::META {
            (None, Reservation::default())
        } else {
            self.first_grant(account, &request)
        };
        let mut waited_for = None;
        loop {
            let called = self.call_peer(member, &request, grant, end.since(self.now())).await;
            let mut response = match (called, waited_for) {
                // It had been answered in time, and the next replica would meet the same lack of memory here.
                (Err(_), Some(bytes)) if is_read && self.now() >= end => {
                    ShardResponse::Failure(budget.refuse(account.1, bytes))
                }
                (called, _) => called?,
            };
            let needed = if let ShardResponse::Failure(KeyspaceError::BeyondGrant { bytes }) = response {
                bytes
            } else if let ShardResponse::Answer(CommandResult { result: Ok(result), .. }) = &mut response {
                let (bytes, arrived) = (result_bytes(result), MemoryAccount(account.0, MemoryUse::Response));
                let is_near = grant.is_none_or(|grant| grant.covers(bytes.saturating_sub(UNGRANTED_BYTES_MAX)));
                // It exceeds the grant if a write just ahead has made the values larger, or if the holder knows no grants.
                let kept = if memory.covers(bytes) {
                    Some(std::mem::take(&mut memory).settle(bytes))
                } else if !is_read && is_near {
                    Some(budget.charge(arrived, bytes))
                } else {
                    memory = Reservation::default();
                    budget.try_reserve_ahead(arrived, bytes)
                };
                match kept {
                    Some(kept) => {
                        kept.attach_to_result(result);
                        return Ok(response);
                    }
                    None if is_read => bytes,
                    // It has happened, and this error leaves that open.
                    None => return Ok(ShardResponse::Failure(KeyspaceError::Timeout)),
                }
            } else {
                return Ok(response);
            };
            drop((response, memory));
            match Box::pin(self.reserve_until(end, account, needed)).await {
                Ok(reserved) => (grant, memory, waited_for) = (Some(MemoryGrant(needed)), reserved, Some(needed)),
                Err(refusal) => return Ok(ShardResponse::Failure(refusal)),
            }
        }
    }
}
