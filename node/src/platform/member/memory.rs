//! Reads and responses within the member's memory budget.

use super::{Member, WaitPlace, wait_for};
use crate::platform::read_turns::ReadSize;
use crate::platform::read_windows::{WINDOW_BYTES, WindowRefusal};
use althing_api::keyspace::{KeyspaceError, MemoryHold, ResponseMemory};
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_routing::limits::tenants::memory::{MemoryAccount, MemoryBudget, MemoryUse, Reservation, result_bytes};
use althing_routing::limits::tenants::{ClientPool, Tenant};
use althing_routing::platform::{CallError, Env, Replicas};
use althing_routing::rpc::message::{ShardRequest, ShardResponse};
use althing_shard::map::KeyspaceId;
use althing_store::codec::decode_command;
use althing_store::ops::{Command, Op, Txn};
use althing_store::{CommandResult, StoreError};
use async_trait::async_trait;
use opentelemetry::trace::FutureExt;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// What an operation that returns values counts until another member's response tells: etcd's largest value.
const RETURNED_BYTES_ASSUMED: u64 = 3 << 19;
/// A request counts one part in so many of the budget at most, so that two of a keyspace can be under way.
const ASSUMED_PARTS: u64 = 5;
/// By one part in so many, the forwarded responses of all keyspaces may exceed a full budget.
const EXCESS_PARTS: u64 = 4;

fn returning_ops(txn: &Txn) -> u64 {
    let of_op = |op: &Op| match op {
        Op::Put(put) => put.prev_kv.into(),
        Op::Delete(delete) => delete.prev_kv.into(),
        Op::Range(range) => (!range.count_only).into(),
        Op::Txn(inner) => returning_ops(inner),
        Op::Lease(_) => 0,
    };
    u64::max(txn.success.iter().map(of_op).sum(), txn.failure.iter().map(of_op).sum())
}

/// The shard of a request that needs room before it is sent, and its operations that return values. A single range needs none.
fn needs_room(request: &ShardRequest) -> Option<(GroupId, u64)> {
    if let ShardRequest::Read { group, txn, .. } = request {
        return Some((*group, returning_ops(txn))).filter(|(_, ops)| *ops > 1);
    }
    let ShardRequest::Execute { group, command, .. } = request else {
        return None;
    };
    let ops = match decode_command(command.clone()).ok()? {
        Command::Put(put) => put.prev_kv.into(),
        Command::Delete(delete) => delete.prev_kv.into(),
        Command::Txn(txn) => returning_ops(&txn),
        Command::Compact(_) | Command::Shard(_) => 0,
    };
    (ops > 0).then_some((*group, ops))
}

fn response_bytes(response: &ShardResponse) -> Option<u64> {
    let ShardResponse::Answer(answer) = response else {
        return None;
    };
    answer.result.as_ref().ok().map(result_bytes)
}

/// Makes a reservation enough for so many bytes, if that needs no wait.
fn extend(memory: &mut Reservation, budget: &Arc<MemoryBudget>, account: MemoryAccount, bytes: u64) -> bool {
    memory.covers(bytes) || {
        *memory = Reservation::default();
        budget.try_reserve(account, bytes).map(|more| *memory = more).is_some()
    }
}

impl Member {
    fn budget(&self) -> &Arc<MemoryBudget> {
        self.0.tenants.memory()
    }

    /// The budget as the API of a keyspace uses it.
    pub(crate) fn response_memory(&self, keyspace: KeyspaceId) -> Arc<dyn ResponseMemory> {
        let member = self.clone();
        let tenant = self.0.tenants.get(keyspace);
        Arc::new(KeyspaceMemory {
            member,
            keyspace,
            tenant,
        })
    }

    /// Reads on another thread. A read that does not fit waits without a thread, and begins again with its memory.
    pub(super) async fn read_within<T: Send + 'static>(
        &self,
        (group, purpose): (GroupId, MemoryUse),
        size: ReadSize,
        read: impl Fn(&dyn Fn(u64) -> bool) -> Result<T, StoreError> + Send + Sync + 'static,
        attach: fn(Reservation, &mut T),
    ) -> Result<Result<T, StoreError>, KeyspaceError> {
        let (account, deadline) = (self.0.tenants.account(group, purpose), self.deadline());
        let (read, mut memory, mut has_waited) = (Arc::new(read), Reservation::default(), false);
        loop {
            let (read, budget) = (Arc::clone(&read), Arc::clone(self.budget()));
            let attempt = move || {
                let (memory, needed) = (RefCell::new(memory), Cell::new(0));
                let mut found = read(&|bytes| {
                    needed.set(bytes);
                    extend(&mut memory.borrow_mut(), &budget, account, bytes)
                });
                if let Ok(found) = &mut found {
                    attach(memory.into_inner(), found);
                }
                (found, needed.get())
            };
            memory = match self.read_in_turn(group, size, attempt).await? {
                (Err(StoreError::WouldWait), needed) if has_waited && self.now() >= deadline => {
                    return Err(self.budget().refuse(purpose, needed));
                }
                (Err(StoreError::WouldWait), needed) => self.budget().reserve(self, account, needed).await?,
                (found, _) => return Ok(found),
            };
            has_waited = true;
        }
    }

    /// Room for the response of a forwarded request. While other keyspaces fill the responses' budget, its share for requests does.
    async fn room_ahead(&self, group: GroupId, bytes: u64) -> Result<MemoryHold, KeyspaceError> {
        let account = self.0.tenants.account(group, MemoryUse::Response);
        if let Some(reserved) = self.budget().try_reserve(account, bytes) {
            return Ok(Box::new(reserved));
        }
        // The share is free again once the response has come, so it does not bound those that wait for their clients.
        let usage = self.budget().usage();
        let may_exceed =
            usage.used < usage.capacity + usage.capacity / EXCESS_PARTS && !self.budget().is_heavy(account);
        let tenant = may_exceed.then(|| self.0.tenants.get(account.0));
        match tenant.and_then(|tenant| tenant.hold(ClientPool::Messages, self.0.client_pools.requests, bytes)) {
            Some(share) => Ok(Box::new(share)),
            None => Ok(Box::new(self.budget().reserve(self, account, bytes).await?)),
        }
    }

    /// Waits for memory, but leaves half of the time to the call that needs it.
    async fn wait_until<T>(
        &self,
        end: Now,
        bytes: u64,
        memory: impl Future<Output = Result<T, KeyspaceError>>,
    ) -> Result<T, KeyspaceError> {
        let in_time = tokio::time::timeout(end.since(self.now()) / 2, memory).await;
        in_time.unwrap_or_else(|_| Err(self.budget().refuse(MemoryUse::Response, bytes)))
    }

    /// Calls another member, and counts the keys that it returns.
    pub(super) async fn call_within(
        &self,
        member: MemberId,
        request: ShardRequest,
        timeout: Duration,
    ) -> Result<ShardResponse, CallError> {
        let ShardRequest::Read { group, txn, .. } = &request else {
            return self.call_and_count(member, &request, timeout).await;
        };
        let (this, key, end) = (
            self.clone(),
            (*group, member, ReadSize::of_txn(txn)),
            self.now().after(timeout),
        );
        let (mut respond, response) = oneshot::channel();
        // A task of its own: that of a client may wait long for its turn, or be cancelled while the response is on its way.
        let read = async move {
            let entered = tokio::select! {
            entered = this.0.read_windows.enter(key, timeout / 2) => entered,
            () = respond.closed() => return,
            };
            let outcome = match entered {
                Ok(permit) => {
                    let outcome = this.call_and_count(member, &request, end.since(this.now())).await;
                    outcome.inspect(|response| permit.end(response_bytes(response)))
                }
                Err(WindowRefusal::SilentPeer) => {
                    Err(CallError::NotSent("it has not answered earlier reads".to_owned()))
                }
                Err(WindowRefusal::Crowded { expected_bytes }) => {
                    Ok(ShardResponse::Failure(KeyspaceError::MemoryLimit {
                        needed_mib: expected_bytes.div_ceil(1 << 20),
                        budget_mib: WINDOW_BYTES >> 20,
                    }))
                }
            };
            // Its client may have gone.
            let _ = respond.send(outcome);
        };
        tokio::spawn(read.with_current_context());
        let _asks = wait_for(WaitPlace::OtherMember);
        response
            .await
            .unwrap_or(Ok(ShardResponse::Failure(KeyspaceError::Stopped)))
    }

    /// Only the response tells its size. So a read that does not fit is dropped, and repeated when it has its memory. Writes and
    /// transactions wait for room before.
    async fn call_and_count(
        &self,
        member: MemberId,
        request: &ShardRequest,
        timeout: Duration,
    ) -> Result<ShardResponse, CallError> {
        let (mut memory, end) = (Reservation::default(), self.now().after(timeout));
        let (mut room, mut assumed) = (None, 0);
        let mut dropped_bytes = None;

        if let Some((group, ops)) = needs_room(request).filter(|(group, _)| *group != GroupId::META) {
            assumed = (ops * RETURNED_BYTES_ASSUMED).min(self.budget().usage().capacity / ASSUMED_PARTS);
            match Box::pin(self.wait_until(end, assumed, self.room_ahead(group, assumed))).await {
                Ok(taken) => room = Some(taken),
                Err(refusal) => return Ok(ShardResponse::Failure(refusal)),
            }
        }
        loop {
            let mut response = match (
                self.call_peer(member, request, end.since(self.now())).await,
                dropped_bytes,
            ) {
                // It had been answered in time, and the next replica would meet the same lack of memory here.
                (Err(_), Some(bytes)) if self.now() >= end => {
                    ShardResponse::Failure(self.budget().refuse(MemoryUse::Response, bytes))
                }
                (outcome, _) => outcome?,
            };
            let (
                ShardRequest::Read { group, .. } | ShardRequest::Execute { group, .. },
                ShardResponse::Answer(CommandResult { result: Ok(result), .. }),
            ) = (request, &mut response)
            else {
                return Ok(response);
            };
            let (account, bytes) = (
                self.0.tenants.account(*group, MemoryUse::Response),
                result_bytes(result),
            );
            if bytes <= assumed || matches!(request, ShardRequest::Execute { .. }) {
                if room.is_some() && bytes > assumed && self.budget().is_overdrawn() {
                    // It has happened, and this error leaves that open.
                    return Ok(ShardResponse::Failure(KeyspaceError::Timeout));
                }
                memory = self.budget().charge(account, bytes);
            }
            room = None;
            if extend(&mut memory, self.budget(), account, bytes) {
                memory.attach_to_result(result);
                return Ok(response);
            }
            drop(response);
            dropped_bytes = Some(bytes);
            match Box::pin(self.wait_until(end, bytes, self.budget().reserve(self, account, bytes))).await {
                Ok(reserved) => memory = reserved,
                Err(refusal) => return Ok(ShardResponse::Failure(refusal)),
            }
        }
    }
}

/// The bytes of each [`ClientPool`].
pub(super) struct PoolCapacities {
    /// Of calls, and as many of large messages.
    pub(super) requests: u64,
    pub(super) watch_keys: u64,
}

struct KeyspaceMemory {
    member: Member,
    keyspace: KeyspaceId,
    tenant: Arc<Tenant>,
}

impl KeyspaceMemory {
    /// Responses get what these bytes leave.
    fn hold(&self, pool: ClientPool, capacity: u64, bytes: usize) -> Option<MemoryHold> {
        let share = self.tenant.hold(pool, capacity, bytes as u64)?;
        let charge = self.member.budget().charge(MemoryAccount::BACKGROUND, bytes as u64);
        Some(Box::new((share, charge)))
    }
}

#[async_trait]
impl ResponseMemory for KeyspaceMemory {
    fn charge(&self, bytes: usize) -> MemoryHold {
        let account = MemoryAccount(self.keyspace, MemoryUse::Response);
        Box::new(self.member.budget().charge(account, bytes as u64))
    }

    async fn reserve(&self, bytes: usize) -> Result<MemoryHold, KeyspaceError> {
        let account = MemoryAccount(self.keyspace, MemoryUse::Copy);
        Ok(Box::new(
            self.member
                .budget()
                .reserve(&self.member, account, bytes as u64)
                .await?,
        ))
    }

    fn receive(&self, bytes: usize) -> Option<MemoryHold> {
        self.hold(ClientPool::Messages, self.member.0.client_pools.requests, bytes)
    }

    fn hold_call(&self, bytes: usize) -> Option<MemoryHold> {
        // Every request comes here, so it is spared the lock of the responses' budget.
        let capacity = self.member.0.client_pools.requests;
        Some(Box::new(self.tenant.hold(ClientPool::Calls, capacity, bytes as u64)?))
    }

    fn hold_watch_keys(&self, bytes: usize) -> Option<MemoryHold> {
        self.hold(ClientPool::WatchKeys, self.member.0.client_pools.watch_keys, bytes)
    }

    fn is_overdrawn(&self) -> bool {
        self.member.budget().is_overdrawn()
    }

    fn is_contended(&self) -> bool {
        self.member.budget().is_contended()
    }
}
