//! Executes commands and reads on this member's replicas: commands go through the Raft log, reads through the read
//! gate. It does not know keyspaces.

use crate::keyspace::lock_queues::WaitOutcome;
use crate::limits::tenants::memory::{MemoryGrant, MemoryUse, Reservation, UNCOUNTED_BYTES, result_bytes};
use crate::platform::{Platform, PlatformEvent, ReplicaError, Store};
use crate::queue::make_way;
use crate::revisions::shared_resolves::SharedResolves;
use crate::rpc::message::{ReadTerms, ShardResponse};
use althing_raft::ids::{GroupId, Term};
use althing_raft::io::Role;
use althing_raft::mutant::Mutant;
use althing_raft::roster::{Footprint, ReadMode, Revisions};
use althing_shard::Refusal;
use althing_shard::route::{names_revision, range_names_revision};
use althing_shard::txn::READ_WAIT_MAX;
use althing_store::codec::{decode_command, needs_stamp, prepares};
use althing_store::ops::{
    Command, KeyRange, KeyValue, Op, OpError, OpResult, Range, RangeResult, Revision, RevisionSource, Txn,
};
use althing_store::{
    CommandResult, HashQuery, HistoryHash, KeyspaceError, Locks, StoreError, Weighed, Weighing, footprint,
};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// How often a key is looked up on the thread of its request before another thread does it. The store is locked for some
/// microseconds whenever entries are added, and a change of threads takes longer.
const TRIES_HERE: usize = 2;
/// By how much a response may exceed its reservation: ordinary values grow less.
const UNRESERVED_BYTES_MAX: u64 = 32 << 10;

/// This member's replicas.
#[derive(Clone)]
pub struct LocalReplicas<P> {
    platform: P,
    resolves: SharedResolves,
}

/// A refusal of the event loop, as the client's error.
#[must_use]
pub fn failed(failed: ReplicaError) -> KeyspaceError {
    let refusal = match failed {
        ReplicaError::Stopped => return KeyspaceError::Stopped,
        ReplicaError::Refused(refusal) => refusal,
    };
    match refusal {
        Refusal::NoLeader | Refusal::NoStamp => KeyspaceError::NoLeader,
        Refusal::NotLeader { .. } => KeyspaceError::NotLeader,
        Refusal::LeaderChanged => KeyspaceError::LeaderChanged,
        Refusal::Timeout => KeyspaceError::Timeout,
        Refusal::TooManyRequests | Refusal::ChangeInFlight => KeyspaceError::TooManyRequests,
        Refusal::BadTransferee
        | Refusal::SpecInvalid(_)
        | Refusal::ChangeInvalid
        | Refusal::Conflict { .. }
        | Refusal::LearnerBehind => KeyspaceError::BadTransferee,
        Refusal::Learner => KeyspaceError::Learner,
        Refusal::NotMember | Refusal::NoGroup => KeyspaceError::Stopped,
    }
}

/// The answer to a request that a shard refused.
pub(crate) fn refused(error: OpError) -> CommandResult {
    CommandResult {
        revision: Revision(0),
        result: Err(error),
    }
}

/// What a member hears that has sent a command.
pub(crate) fn executed(answer: Result<CommandResult, KeyspaceError>) -> ShardResponse {
    match answer {
        Ok(answer) => ShardResponse::Answer(answer),
        // It never was in the log, and nothing happened.
        Err(KeyspaceError::Op(error)) => ShardResponse::Answer(refused(error)),
        Err(failure) => ShardResponse::Failure(failure),
    }
}

impl<P: Platform> LocalReplicas<P> {
    pub(crate) fn new(platform: P) -> Self {
        Self {
            platform,
            resolves: SharedResolves::default(),
        }
    }

    /// Whether a group has a replica here.
    #[must_use]
    pub fn has(&self, group: GroupId) -> bool {
        self.store(group).is_ok()
    }

    /// The state of a group.
    ///
    /// # Errors
    /// If it has no replica here, or one whose state is lost.
    pub fn store(&self, group: GroupId) -> Result<Arc<Store<P>>, KeyspaceError> {
        let store = self.platform.store(group).filter(|_| !self.platform.lacks_state(group));
        store.ok_or(KeyspaceError::Stopped)
    }

    /// The term in which this member leads a group, as the event loop last reported it.
    ///
    /// # Errors
    /// If it does not.
    pub(crate) fn led_term(&self, group: GroupId) -> Result<Term, KeyspaceError> {
        let soft = self.platform.soft(group).ok_or(KeyspaceError::Stopped)?;
        match soft.role {
            Role::Leader => Ok(soft.term),
            Role::Learner | Role::Follower | Role::PreCandidate | Role::Candidate => Err(KeyspaceError::NotLeader),
        }
    }

    /// A store that fails cannot answer; the details are for the log, not for clients.
    fn broken(&self, error: &StoreError) -> KeyspaceError {
        tracing::error!(%error, "the state store failed a read");
        self.platform.note(PlatformEvent::StoreFailed(error));
        KeyspaceError::Stopped
    }

    /// Whether reads of a group answer for their own keys only, by leases, as it was last asked to.
    pub(crate) fn reads_own_keys(&self, group: GroupId) -> bool {
        let spec = self.platform.store(group).map(|store| store.applied().reads.spec);
        spec.is_some_and(|spec| match (spec.mode, spec.revisions) {
            (ReadMode::ReadIndex, _) | (_, Revisions::Current) => false,
            (ReadMode::LeaderLease | ReadMode::RosterLease, Revisions::OfKeys) => true,
        })
    }

    /// Refuses a transaction that reads so much that other commands would wait long for it, and a deletion that this member
    /// has no memory for. To be asked by the member that proposes it. Returns the memory of its response.
    ///
    /// # Errors
    /// `TooLarge` if it is refused; `Stopped` if the group has no replica here.
    pub(crate) async fn weigh(&self, group: GroupId, weighing: Option<Weighing>) -> Result<u64, KeyspaceError> {
        let Some(mut weighing) = weighing else {
            return Ok(0);
        };
        let store = self.store(group)?;
        loop {
            match store.weigh(&mut weighing, self.platform.deletion_bytes_max()) {
                Weighed::Light => return Ok(weighing.response_bytes()),
                Weighed::Heavy => return Err(KeyspaceError::TooLarge),
                Weighed::Unknown => make_way().await,
            }
        }
    }

    /// Weighs a command. Returns the memory of its response.
    ///
    /// # Errors
    /// As of `weigh`.
    pub(crate) async fn response_bytes(&self, group: GroupId, command: &Command) -> Result<u64, KeyspaceError> {
        Ok(self.weigh(group, Weighing::of(command)).await? + self.store(group)?.single_keys_bytes(command))
    }

    /// Weighs a command, and reserves the memory of its response.
    ///
    /// # Errors
    /// As of `weigh`, and `MemoryLimit`.
    pub(crate) async fn admit(&self, group: GroupId, command: &Command) -> Result<Reservation, KeyspaceError> {
        let bytes = self.response_bytes(group, command).await?;
        // The member that runs a cross-shard transaction reserves for all its parts.
        if bytes <= UNCOUNTED_BYTES || matches!(command, Command::Shard(_)) {
            return Ok(Reservation::default());
        }
        self.reserve(group, bytes).await
    }

    /// Reserves the memory of a response.
    ///
    /// # Errors
    /// `MemoryLimit`.
    pub(crate) async fn reserve(&self, group: GroupId, bytes: u64) -> Result<Reservation, KeyspaceError> {
        let tenants = self.platform.tenants();
        tenants
            .memory()
            .reserve(&self.platform, tenants.account(group, MemoryUse::Response), bytes)
            .await
    }

    /// Counts a command's response. It exceeds what [`Self::admit`] has reserved if a write just ahead has made its values larger.
    ///
    /// # Errors
    /// `Timeout` if there is no memory for that. The command has taken effect, so the client must not hear a refusal.
    pub(crate) fn count_response(
        &self,
        group: GroupId,
        mut memory: Reservation,
        answer: &mut CommandResult,
    ) -> Result<(), KeyspaceError> {
        let Ok(result) = &mut answer.result else { return Ok(()) };
        let bytes = result_bytes(result);
        if !memory.covers(bytes.saturating_sub(UNRESERVED_BYTES_MAX)) && !matches!(result, OpResult::Shard(_)) {
            drop(memory);
            let tenants = self.platform.tenants();
            let reserved = tenants
                .memory()
                .try_reserve_ahead(tenants.account(group, MemoryUse::Response), bytes);
            memory = reserved.ok_or(KeyspaceError::Timeout)?;
        }
        memory.attach_to_result(result);
        Ok(())
    }

    /// Whether the budget has room for keys that were read, which it counts from now on.
    fn keeps(&self, group: GroupId, kvs: &mut [KeyValue]) -> bool {
        let tenants = self.platform.tenants();
        let bytes: u64 = kvs.iter().map(|kv| (kv.key.len() + kv.value.len()) as u64).sum();
        bytes <= UNCOUNTED_BYTES || {
            let memory = tenants
                .memory()
                .try_reserve(tenants.account(group, MemoryUse::Range), bytes);
            memory
                .map(|memory| memory.attach(kvs.iter_mut().map(|kv| &mut kv.key)))
                .is_some()
        }
    }

    /// Replicates a command and applies it here.
    ///
    /// # Errors
    /// If the event loop refuses; what the state machine refuses is in the result.
    pub async fn execute(&self, group: GroupId, command: Bytes) -> Result<CommandResult, KeyspaceError> {
        let locks = self.platform.locks();
        if !needs_stamp(&command)
            && locks.any_waits(group)
            && let Ok(command) = decode_command(command.clone())
        {
            locks.pass(group, &command)?;
        }
        self.propose(group, command).await
    }

    /// As `execute`, for a request that met a lock: it waits in the shard's queue, which is at the shard's leader.
    ///
    /// # Errors
    /// As of `execute`. If it waited in vain, it is refused with `Locked` or `TooManyRequests`, and nothing happened.
    pub(crate) async fn execute_in_turn(
        &self,
        group: GroupId,
        command: Bytes,
        wait: Duration,
    ) -> Result<CommandResult, KeyspaceError> {
        let platform = &self.platform;
        let leads = || self.led_term(group).is_ok();
        if !leads() {
            return Err(KeyspaceError::NotLeader);
        }
        let end = platform.now().after(wait);
        let store = self.store(group)?;
        let decoded = decode_command(command.clone()).map_err(|error| {
            tracing::warn!(%error, "a command that makes no sense; is it a newer version's?");
            KeyspaceError::Stopped
        })?;
        let Some(mut standing) = platform.locks().join(group, &store, &decoded) else {
            return self.propose(group, command).await;
        };
        platform.note(PlatformEvent::Queued);
        loop {
            match standing.turn(platform, end.since(platform.now())).await {
                WaitOutcome::Go if leads() => {}
                // From here it would always come too late for the lock: it must join the new leader's queue.
                WaitOutcome::Go => return Err(KeyspaceError::NotLeader),
                WaitOutcome::Over(Some((txn, coordinator))) => return Err(OpError::Locked { txn, coordinator }.into()),
                // Behind writes that are under way.
                WaitOutcome::Over(None) => return Err(KeyspaceError::TooManyRequests),
            }
            let answer = self.propose(group, command.clone()).await?;
            match answer.result {
                Err(OpError::Locked { txn, coordinator }) => standing.refused((txn, coordinator)),
                Ok(_) | Err(_) => return Ok(answer),
            }
        }
    }

    async fn propose(&self, group: GroupId, command: Bytes) -> Result<CommandResult, KeyspaceError> {
        // Every command passes here, also those of other members and the parts of cross-shard transactions.
        if command.len() > self.platform.command_bytes_max() {
            return Err(KeyspaceError::TooLarge);
        }
        let prepares = prepares(&command);
        if prepares || needs_stamp(&command) {
            let store = self.store(group)?;
            // It would be refused when it is applied. And a merge waits for the end of a sealed shard's log, which
            // would never come.
            if store.sealed().is_some() || prepares && store.drained().is_some() {
                return Err(OpError::Sealed.into());
            }
        }
        self.platform.propose(group, command).await.map_err(failed)
    }

    /// Reads in a group, in the way that is asked for; settled reads are answered by its leader only.
    ///
    /// # Errors
    /// If the event loop refuses; what the state machine refuses is in the result.
    pub(crate) async fn read(
        &self,
        group: GroupId,
        terms: ReadTerms,
        txn: Txn,
        grant: Option<MemoryGrant>,
    ) -> Result<CommandResult, KeyspaceError> {
        if let Some(range) = single_key(&txn) {
            // The read of another member's client needs no change of threads either.
            let answer = self
                .range(group, terms, range)
                .await?
                .map_or_else(refused, |(revision, found)| CommandResult {
                    revision,
                    result: Ok(OpResult::Txn {
                        succeeded: true,
                        results: vec![(revision, OpResult::Range(found))],
                    }),
                });
            if let (Some(grant), Ok(result)) = (grant, &answer.result) {
                grant.check(result_bytes(result))?;
            }
            return Ok(answer);
        }
        let store = self.store(group)?;
        let mut locks = locks(terms, names_revision(&txn));
        if terms.settled {
            self.resolve(group).await?;
            if txn.names_revisions() {
                if let Err(error) = self.outlast_locks(group, &store, &txn).await {
                    return Ok(refused(error));
                }
                locks = Locks::Ignore;
            }
        } else {
            self.catch_up(group, footprint::read_txn(&txn), terms.serializable)
                .await?;
        }
        let read = self.platform.read_txn(store, txn, locks, grant).await?;
        Ok(match read.map_err(|error| self.broken(&error))? {
            Ok((revision, result)) => CommandResult {
                revision,
                result: Ok(result),
            },
            Err(error) => refused(error),
        })
    }

    /// Waits for the transactions that have locked what a read at a revision looks at. Transactions that come later do
    /// not concern it ([`althing_store::Mvcc::locking`]).
    async fn outlast_locks(&self, group: GroupId, store: &Arc<Store<P>>, txn: &Txn) -> Result<(), OpError> {
        let met = store.locking(txn);
        let Some(first) = met.first().copied() else {
            return Ok(());
        };
        let over = match self.platform.locks().join_read(group, store, met) {
            Some(mut standing) => standing.turn(&self.platform, READ_WAIT_MAX).await,
            None => WaitOutcome::Over(None),
        };
        match over {
            WaitOutcome::Go => Ok(()),
            WaitOutcome::Over(holder) => {
                let (txn, coordinator) = holder.unwrap_or((first, group));
                Err(OpError::Locked { txn, coordinator })
            }
        }
    }

    /// Reads one range; a few keys on this thread, unless the store is locked for longer or a value is not in memory.
    ///
    /// # Errors
    /// As of [`LocalReplicas::read`].
    pub(crate) async fn range(
        &self,
        group: GroupId,
        terms: ReadTerms,
        range: &Range,
    ) -> Result<Result<(Revision, RangeResult), OpError>, KeyspaceError> {
        if terms.settled {
            self.resolve(group).await?;
        } else {
            self.catch_up(group, footprint::read(range), terms.serializable).await?;
        }
        self.range_applied(group, terms, range).await
    }

    /// As `range`, after the caller has waited for what the replica must have applied.
    ///
    /// # Errors
    /// As of [`LocalReplicas::read`].
    pub(crate) async fn range_applied(
        &self,
        group: GroupId,
        terms: ReadTerms,
        range: &Range,
    ) -> Result<Result<(Revision, RangeResult), OpError>, KeyspaceError> {
        let store = self.store(group)?;
        let locks = locks(terms, range_names_revision(range));
        let is_single = matches!(range.keys, KeyRange::Single(_));
        for _ in 0..TRIES_HERE {
            let tried = if is_single {
                store.try_range_with(range, locks)
            } else {
                store.try_small_range(range, locks)
            };
            match tried.map_err(|error| self.broken(&error))? {
                Some(mut found) => {
                    if found.iter_mut().all(|(_, found)| self.keeps(group, &mut found.kvs)) {
                        return Ok(found);
                    }
                    break;
                }
                None if is_single => make_way().await,
                None => break,
            }
        }
        // Boxed, so that the futures of those that read a key have no room for it.
        let found = Box::pin(self.platform.range(store, range.clone(), locks)).await?;
        found.map_err(|error| self.broken(&error))
    }

    /// Hashes the history of a group. In a sequenced keyspace its leader must have everything that the sequencer gave to
    /// it up to the query's last revision.
    ///
    /// # Errors
    /// As of [`LocalReplicas::read`]; what the state machine refuses is an error too.
    pub(crate) async fn hash(&self, group: GroupId, query: HashQuery) -> Result<HistoryHash, KeyspaceError> {
        let store = self.store(group)?;
        if store.source() == RevisionSource::Sequenced {
            self.catch_up(group, Footprint::All, false).await?;
        }
        let hashed = self.platform.hash(store, query).await?;
        Ok(hashed.map_err(|error| self.broken(&error))??)
    }

    /// Waits until the state machine has everything of these keys that was committed when this was called: by the read
    /// gate, which needs no message where this member holds a lease.
    async fn catch_up(&self, group: GroupId, footprint: Footprint, serializable: bool) -> Result<(), KeyspaceError> {
        if serializable {
            // The cluster is looked for first: a node outside of every cluster has nothing to serve.
            return if self.platform.has_cluster() {
                Ok(())
            } else {
                Err(KeyspaceError::Stopped)
            };
        }
        self.platform.catch_up(group, footprint).await.map_err(failed)
    }

    /// Waits until every revision that the sequencer gave to this group before now is applied here, or never will be.
    async fn resolve(&self, group: GroupId) -> Result<(), KeyspaceError> {
        if Mutant::ReadUnsettled.active() {
            return self.catch_up(group, Footprint::All, false).await;
        }
        self.resolves.wait(&self.platform, group).await
    }
}

/// The range of a transaction that only reads the present state of one key.
fn single_key(txn: &Txn) -> Option<&Range> {
    let ([], [Op::Range(range)], []) = (&txn.compares[..], &txn.success[..], &txn.failure[..]) else {
        return None;
    };
    (matches!(range.keys, KeyRange::Single(_)) && !range_names_revision(range)).then_some(range)
}

/// How a read minds the locks of transactions.
fn locks(terms: ReadTerms, names_revision: bool) -> Locks {
    if terms.serializable && Mutant::UnknownRevisionRead.active() {
        return Locks::Ignore;
    }
    terms.locks(names_revision)
}
