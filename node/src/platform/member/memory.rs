//! Reads and responses within the member's memory budget.

use super::Member;
use crate::platform::read_turns::ReadSize;
use althing_api::keyspace::{KeyspaceError, MemoryHold, ResponseMemory};
use althing_raft::ids::GroupId;
use althing_routing::limits::tenants::memory::{
    MemoryAccount, MemoryBudget, MemoryGrant, MemoryUse, Reservation, UNCOUNTED_BYTES,
};
use althing_routing::limits::tenants::{ClientPool, Tenant};
use althing_routing::platform::{Env, Replicas};
use althing_shard::map::KeyspaceId;
use althing_store::StoreError;
use async_trait::async_trait;
use std::cell::{Cell, RefCell};
use std::sync::Arc;

/// A result for another member, and its encoding. If that were reserved later, results could fill the budget and wait for each other.
const ENCODED_COPIES: u64 = 2;

/// Makes a reservation enough for so many bytes, if that needs no wait.
fn extend(memory: &mut Reservation, budget: &Arc<MemoryBudget>, account: MemoryAccount, bytes: u64) -> bool {
    memory.covers(bytes) || {
        *memory = Reservation::default();
        budget.try_reserve(account, bytes).map(|more| *memory = more).is_some()
    }
}

impl Member {
    pub(super) fn budget(&self) -> &Arc<MemoryBudget> {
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

    /// Counts a large request of another member like those of this member's clients. `None` if there are too many.
    pub(crate) fn hold_request(&self, group: GroupId, bytes: usize) -> Option<MemoryHold> {
        self.response_memory(self.0.tenants.keyspace_of(group)).receive(bytes)
    }

    /// Reads on another thread. A read that does not fit waits without a thread, and begins again with its memory.
    pub(super) async fn read_within<T: Send + 'static>(
        &self,
        (group, purpose, grant): (GroupId, MemoryUse, Option<MemoryGrant>),
        size: ReadSize,
        read: impl Fn(&dyn Fn(u64) -> bool) -> Result<T, StoreError> + Send + Sync + 'static,
        attach: fn(Reservation, &mut T),
    ) -> Result<Result<T, StoreError>, KeyspaceError> {
        let (account, deadline) = (self.0.tenants.account(group, purpose), self.deadline());
        let (read, mut memory, mut has_waited) = (Arc::new(read), Reservation::default(), false);
        let taken = move |bytes| {
            if grant.is_some() && bytes > UNCOUNTED_BYTES {
                ENCODED_COPIES * bytes
            } else {
                bytes
            }
        };
        loop {
            let (read, budget) = (Arc::clone(&read), Arc::clone(self.budget()));
            let attempt = move || {
                let (memory, needed) = (RefCell::new(memory), Cell::new(0));
                let mut found = read(&|bytes| {
                    needed.set(bytes);
                    grant.is_none_or(|grant| grant.covers(bytes))
                        && extend(&mut memory.borrow_mut(), &budget, account, taken(bytes))
                });
                if let Ok(found) = &mut found {
                    attach(memory.into_inner(), found);
                }
                (found, needed.get())
            };
            let needed = match self.read_in_turn(group, size, attempt).await? {
                (Err(StoreError::WouldWait), needed) => needed,
                (found, _) => return Ok(found),
            };
            grant.map_or(Ok(()), |grant| grant.check(needed))?;
            if has_waited && self.now() >= deadline {
                return Err(self.budget().refuse(purpose, taken(needed)));
            }
            memory = self.budget().reserve(self, account, taken(needed)).await?;
            has_waited = true;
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
