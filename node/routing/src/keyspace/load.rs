//! Loads a keyspace from elsewhere: gives each change to the shard that owns its key, and lets the keyspace serve at the
//! end.
//!
//! Contract: all of this may be repeated at any time, also by another member. A change that comes again changes nothing,
//! so a request whose outcome is unknown is simply made again.

use super::{COMMAND_BYTES_MAX, KeyspaceRouter, route_of};
use crate::platform::Platform;
use crate::replicas::encoding::encoded;
use crate::rpc::replica_command::{ReplicaCommand, ReplicaReport, send_command};
use crate::rpc::retry::RetryState;
use crate::scheduler::{STEP_TIMEOUT, Scheduler};
use crate::shard_map::{ShardMap, ShardMapError};
use althing_raft::ids::GroupId;
use althing_shard::lessor::{TTL_MAX, TTL_MIN};
use althing_shard::map::{Route, RouteTable, Sequencer};
use althing_shard::route::home_of_leases;
use althing_store::load::{BATCH_BYTES, Change, LeaseRow, LoadBatch};
use althing_store::ops::{Command, LeaseId, LeaseOp, Op, OpError, Revision, RevisionSource, ShardCommand, Txn};
use althing_store::{CommandResult, KeyspaceError};
use futures::future::{join_all, try_join_all};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Shards that are told of the beginning or the end of a load at the same time: a keyspace may have a thousand, and all must
/// have answered within the time of a request.
pub(super) const SHARDS_AT_ONCE: usize = 64;

/// What to do after a failure: loading twice does no harm, so an unknown outcome is none.
pub(super) fn repeatable(failure: KeyspaceError) -> KeyspaceError {
    match failure {
        KeyspaceError::Timeout | KeyspaceError::LeaderChanged | KeyspaceError::TooManyRequests => {
            KeyspaceError::NoLeader
        }
        KeyspaceError::Op(_)
        | KeyspaceError::Access(_)
        | KeyspaceError::NoLeader
        | KeyspaceError::TooLarge
        | KeyspaceError::TooManyShards { .. }
        | KeyspaceError::MemoryLimit { .. }
        | KeyspaceError::BeyondGrant { .. }
        | KeyspaceError::Stopped
        | KeyspaceError::Learner
        | KeyspaceError::NotLeader
        | KeyspaceError::BadTransferee => failure,
    }
}

/// Why the shard map was not read or changed: in every case a later attempt may succeed.
pub(super) fn map_failure(error: &ShardMapError) -> KeyspaceError {
    tracing::debug!(%error, "a load waits for the shard map");
    KeyspaceError::NoLeader
}

/// Lets a shard know of the load: it refuses clients from then on.
fn begin() -> Command {
    Command::Shard(ShardCommand::Load {
        batch: LoadBatch::default(),
    })
}

/// The leases that these keys have.
fn leases_of(batch: &LoadBatch) -> BTreeSet<LeaseId> {
    let leases = batch.changes.iter().filter_map(|change| match change {
        Change::Put(kv) => (kv.lease != 0).then_some(LeaseId(kv.lease)),
        Change::Delete { .. } => None,
    });
    leases.collect()
}

impl<P: Platform> KeyspaceRouter<P> {
    /// Executes a command of a load at one shard.
    pub(super) async fn load_at(
        &self,
        route: &Route,
        command: Command,
        retry: &RetryState,
    ) -> Result<CommandResult, KeyspaceError> {
        let bytes = encoded(&command);
        if bytes.len() > COMMAND_BYTES_MAX {
            return Err(KeyspaceError::TooLarge);
        }
        let answer = self.execute_in(route, &command, bytes, retry).await?;
        match answer.result {
            Ok(_) => Ok(answer),
            Err(error) => Err(error.into()),
        }
    }

    /// The routes of the keyspace while it is being loaded. Waits for its first shard.
    pub(super) async fn loading(&self, retry: &mut RetryState) -> Result<Arc<RouteTable>, KeyspaceError> {
        loop {
            match self.shard_maps.current().table(self.id) {
                Some(table) if table.loading => return Ok(Arc::clone(table)),
                Some(_) => return Err(OpError::NotLoading.into()),
                None => {}
            }
            self.again(KeyspaceError::NoLeader, retry).await?;
        }
    }

    /// Loads a batch, and returns once all shards have applied their parts.
    ///
    /// # Errors
    /// `NotLoading` if the keyspace serves, `LeaseNotFound` if a key has a lease that was never loaded; otherwise as of any
    /// command, after all tries. Parts of the batch may be loaded then.
    pub async fn load(&self, batch: &LoadBatch) -> Result<(), KeyspaceError> {
        let mut retry = self.retry_state();
        loop {
            let table = self.loading(&mut retry).await?;
            match self.load_over(&table, batch, &retry).await {
                Ok(()) => return Ok(()),
                Err(failure) => self.again(repeatable(failure), &mut retry).await?,
            }
        }
    }

    async fn load_over(&self, table: &RouteTable, batch: &LoadBatch, retry: &RetryState) -> Result<(), KeyspaceError> {
        if !batch.leases.is_empty() {
            // First, because only the home knows which leases exist.
            let granted = batch.leases.iter().map(|row| LeaseRow {
                ttl: row.ttl.clamp(TTL_MIN, TTL_MAX),
                ..*row
            });
            let leases = LoadBatch {
                leases: granted.collect(),
                changes: Vec::new(),
            };
            self.load_shard(table, home_of_leases(table), leases, retry).await?;
        }
        let mut parts: BTreeMap<GroupId, LoadBatch> = BTreeMap::new();
        for change in &batch.changes {
            let part = parts.entry(table.shard_of(change.key()).group).or_default();
            part.changes.push(change.clone());
        }
        let mut loads = Vec::new();
        for (group, part) in parts {
            loads.push(self.load_shard(table, route_of(table, group), part, retry));
        }
        try_join_all(loads).await.map(|_| ())
    }

    /// Loads what one shard gets, in commands that other groups of its members need not wait for.
    async fn load_shard(
        &self,
        table: &RouteTable,
        route: &Route,
        part: LoadBatch,
        retry: &RetryState,
    ) -> Result<(), KeyspaceError> {
        for batch in part.split(BATCH_BYTES) {
            let leases = leases_of(&batch);
            let command = Command::Shard(ShardCommand::Load { batch });
            match self.load_at(route, command.clone(), retry).await {
                Ok(_) => {}
                // A shard knows a lease only once the lease was attached to it.
                Err(KeyspaceError::Op(OpError::LeaseNotFound)) if route.group != home_of_leases(table).group => {
                    self.attach_loaded(table, route, leases, retry).await?;
                    self.load_at(route, command, retry).await?;
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }

    /// Attaches leases to a shard. Clients do this by one transaction over both shards. Here no client revokes a lease
    /// in between, and it is enough that the home comes first: it must know of every shard that has a lease.
    ///
    /// The shard must know of the load by then. Otherwise the command would take a revision of the sequencer, which may be
    /// above all that are loaded, and the load could not end with its own one.
    async fn attach_loaded(
        &self,
        table: &RouteTable,
        route: &Route,
        leases: BTreeSet<LeaseId>,
        retry: &RetryState,
    ) -> Result<(), KeyspaceError> {
        let attach = |lease| {
            let span = route.span.clone();
            Op::Lease(LeaseOp::Attach { lease, span })
        };
        let command = Command::Txn(Txn {
            success: leases.into_iter().map(attach).collect(),
            ..Txn::default()
        });
        self.load_at(route, begin(), retry).await?;
        self.load_at(home_of_leases(table), command.clone(), retry).await?;
        self.load_at(route, command, retry).await?;
        Ok(())
    }

    /// Has all shards of a keyspace that serves refuse clients, so that it can be loaded. Returns the routes that this was
    /// done for; the caller then records the load in the shard map if that still has them.
    ///
    /// # Errors
    /// `NotLoading` if it has had a key or leases: it goes on serving then. After any other failure some shards may refuse
    /// clients, and the call must be repeated.
    pub async fn begin_load(&self) -> Result<Arc<RouteTable>, KeyspaceError> {
        let mut retry = self.retry_state();
        loop {
            let table = self.table()?;
            match self.close_shards(&table, &retry).await {
                Ok(()) => return Ok(table),
                Err(failure) => self.again(repeatable(failure), &mut retry).await?,
            }
        }
    }

    async fn close_shards(&self, table: &RouteTable, retry: &RetryState) -> Result<(), KeyspaceError> {
        let revisions = self.begin_at(table.shards(), retry).await?;
        if revisions.iter().all(Option::is_some) {
            return Ok(());
        }
        // These have no keys, but the keyspace has some elsewhere.
        let closed = table.shards().iter().zip(revisions);
        let closed: Vec<(&Route, Revision)> = closed
            .filter_map(|(route, revision)| Some((route, revision?)))
            .collect();
        self.end_at(&closed, Revision(0), retry).await?;
        Err(OpError::NotLoading.into())
    }

    /// Lets shards know of the load. Returns the revision of each; `None` if it serves, and goes on serving.
    pub(super) async fn begin_at(
        &self,
        routes: &[Route],
        retry: &RetryState,
    ) -> Result<Vec<Option<Revision>>, KeyspaceError> {
        let mut revisions = Vec::with_capacity(routes.len());
        for some in routes.chunks(SHARDS_AT_ONCE) {
            let mut begun = Vec::new();
            for route in some {
                begun.push(self.load_at(route, begin(), retry));
            }
            for answer in join_all(begun).await {
                revisions.push(match answer {
                    Ok(answer) => Some(answer.revision),
                    Err(KeyspaceError::Op(OpError::NotLoading)) => None,
                    Err(failure) => return Err(failure),
                });
            }
        }
        Ok(revisions)
    }

    /// Lets shards serve, each from its revision on.
    async fn end_at(
        &self,
        routes: &[(&Route, Revision)],
        compacted: Revision,
        retry: &RetryState,
    ) -> Result<(), KeyspaceError> {
        for some in routes.chunks(SHARDS_AT_ONCE) {
            let mut ended = Vec::new();
            for (route, revision) in some {
                let end = ShardCommand::Loaded {
                    revision: *revision,
                    compacted,
                };
                ended.push(self.load_at(route, Command::Shard(end), retry));
            }
            try_join_all(ended).await?;
        }
        Ok(())
    }

    /// Ends the load: the keyspace has this revision, at least, and serves. Nothing to do if it serves already. To be
    /// called at the leader of the meta group, with its scheduler, which changes the shard map.
    ///
    /// # Errors
    /// `Stale` if a key has a newer revision; `Stopped` if the keyspace is gone; `NoLeader` if its shards are being split or
    /// merged for longer than a request may take, or do not answer.
    pub async fn end_load(
        &self,
        scheduler: &Scheduler<P>,
        revision: Revision,
        compacted: Revision,
    ) -> Result<(), KeyspaceError> {
        let mut retry = self.retry_state();
        loop {
            let failure = match self.try_end_load(scheduler, revision, compacted, &retry).await {
                Ok(true) => return Ok(()),
                Ok(false) => KeyspaceError::NoLeader,
                Err(failure) => repeatable(failure),
            };
            self.again(failure, &mut retry).await?;
        }
    }

    /// `false` if the shards are changing.
    async fn try_end_load(
        &self,
        scheduler: &Scheduler<P>,
        revision: Revision,
        compacted: Revision,
        retry: &RetryState,
    ) -> Result<bool, KeyspaceError> {
        let map = scheduler.present_map().await.map_err(|error| map_failure(&error))?;
        let record = map.state.keyspaces.get(&self.id).ok_or(KeyspaceError::Stopped)?;
        if !record.loading {
            return Ok(true);
        }
        let Some(map) = self.end_shards(scheduler, &map, revision, compacted, retry).await? else {
            return Ok(false);
        };
        let change = map.state.end_load(&record.name).map_err(|_| KeyspaceError::Stopped)?;
        if change.is_empty() {
            return Ok(true);
        }
        let changed = scheduler.change(change, map.state.version).await;
        changed.map(|()| true).map_err(|error| map_failure(&error))
    }

    /// Ends the load at the shards of a map. Returns a later map that has the same shards; `None` if they are changing.
    pub(super) async fn end_shards(
        &self,
        scheduler: &Scheduler<P>,
        map: &ShardMap,
        revision: Revision,
        compacted: Revision,
        retry: &RetryState,
    ) -> Result<Option<Arc<ShardMap>>, KeyspaceError> {
        // The new half of a shard that is being split would stay closed, because the shard map does not have it yet.
        let Some(table) = map.table(self.id).filter(|table| table.is_settled(&map.state)) else {
            return Ok(None);
        };
        // A shard without any loaded key may not know of the load. It needs the revision like all others.
        let present = self.begin_at(table.shards(), retry).await?;
        // Before any shard has ended the load: more keys may come.
        if present.iter().flatten().any(|present| *present > revision) {
            return Err(OpError::Stale.into());
        }
        if table.source == RevisionSource::Sequenced {
            // Before any shard serves: its next write must be newer than everything that was loaded.
            self.lift_sequencer(table.sequencer.as_ref(), revision).await?;
        }
        // Where an earlier attempt has come so far, clients may have written since. A staged keyspace has none.
        let closed = table.shards().iter().zip(present);
        let closed: Vec<(&Route, Revision)> = closed
            .filter_map(|(route, present)| (present.is_some() || self.is_loader).then_some((route, revision)))
            .collect();
        self.end_at(&closed, compacted, retry).await?;
        let map = scheduler.present_map().await.map_err(|error| map_failure(&error))?;
        Ok(table.is_settled(&map.state).then_some(map))
    }

    /// Has the sequencer give out no revision up to this one.
    async fn lift_sequencer(
        &self,
        sequencer: Option<&Sequencer>,
        Revision(above): Revision,
    ) -> Result<(), KeyspaceError> {
        let Sequencer { group, replicas } = sequencer.ok_or(KeyspaceError::NoLeader)?;
        let command = ReplicaCommand::StartSequencer { group: group.0, above };
        // Only its leader does this, and the others say so at once.
        for member in replicas {
            match send_command(&self.platform, *member, &command, STEP_TIMEOUT).await {
                Ok(ReplicaReport::Done) => return Ok(()),
                Ok(ReplicaReport::No(why)) | Err(why) => {
                    tracing::debug!(%member, sequencer = %group, why, "the sequencer is not lifted here");
                }
                Ok(ReplicaReport::View(_)) => {}
            }
        }
        Err(KeyspaceError::NoLeader)
    }
}
