//! Small requests of a busy member to shards that it has no replica of.
//!
//! They go to each peer in rounds, so that they share a write to its socket, and there a turn of the event loop. Each shard has
//! a call of its own in a round: one that cannot commit holds up the others for [`ROUND_TIME_MAX`], and then not
//! again until that call has ended.
//!
//! A member is found busy only after some tenths of a second. So one with many such requests batches them at once, but its rounds
//! do not wait for each other.

pub(crate) mod message;
mod serve;

use crate::limits::tenants::memory::{MemoryUse, UNCOUNTED_BYTES, result_bytes};
use crate::limits::write_admission::SMALL_WRITE_BYTES;
use crate::platform::{Platform, PlatformEvent};
use crate::queue::within;
use crate::rpc::message::{ShardRequest, ShardResponse};
use crate::rpc::shard_client::ShardClient;
use crate::task::{Task, Work};
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_shard::map::Route;
use althing_store::ops::{Command, KeyRange, Range};
use althing_store::{CommandResult, KeyspaceError, Weighing};
use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::join_all;
use message::{BATCH_REQUESTS_MAX, BatchKind, RequestBatch, encode_range};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A larger request gains little from a batch, and may have to wait for its admission.
const ITEM_BYTES_MAX: usize = SMALL_WRITE_BYTES;
/// Longest wait for the round before.
const ROUND_TIME_MAX: Duration = Duration::from_millis(250);

/// Requests under way from which a member that is not busy makes batches.
const CONCURRENT_MIN: usize = 32;

type ForwardResult = Result<CommandResult, KeyspaceError>;

/// The requests of one call. It leaves at once when it has [`BATCH_REQUESTS_MAX`].
pub(crate) struct PendingCall {
    group: GroupId,
    replicas: Vec<MemberId>,
    batch: RequestBatch,
    responses: Vec<oneshot::Sender<ForwardResult>>,
    end: Now,
    /// Dropped when the call ends.
    ended: Option<oneshot::Sender<()>>,
}

/// The next round of each peer that has a task.
type NextRounds = BTreeMap<MemberId, BTreeMap<(GroupId, BatchKind), PendingCall>>;

pub(crate) struct RequestForwarder<P> {
    platform: P,
    shard_client: Arc<ShardClient<P>>,
    rounds: Mutex<NextRounds>,
    /// Each request under way holds a reference.
    under_way: Arc<()>,
    /// Shards with a call that has outlasted its round.
    overdue: Mutex<BTreeMap<GroupId, oneshot::Receiver<()>>>,
}

impl<P: Platform> RequestForwarder<P> {
    pub(crate) fn new(platform: P, shard_client: Arc<ShardClient<P>>) -> Self {
        Self {
            platform,
            shard_client,
            rounds: Mutex::default(),
            under_way: Arc::default(),
            overdue: Mutex::default(),
        }
    }

    fn rounds(&self) -> MutexGuard<'_, NextRounds> {
        self.rounds.lock()
    }

    fn overdue(&self) -> MutexGuard<'_, BTreeMap<GroupId, oneshot::Receiver<()>>> {
        self.overdue.lock()
    }

    /// Counts a request to another member, alone or in a batch, until the result is dropped.
    pub(crate) fn count_request(&self) -> Arc<()> {
        Arc::clone(&self.under_way)
    }

    fn makes_batches(&self) -> bool {
        // A traced request goes alone, so that its call can carry the trace.
        (self.platform.is_busy() || Arc::strong_count(&self.under_way) > CONCURRENT_MIN)
            && self.platform.trace_parent().is_none()
    }

    /// `None`: nothing has happened, and the request must go alone.
    pub(crate) async fn write(
        self: &Arc<Self>,
        route: &Route,
        command: &Command,
        bytes: &Bytes,
        end: Now,
    ) -> Option<ForwardResult> {
        let is_small = || match command {
            Command::Put(_) | Command::Delete(_) | Command::Txn(_) => Weighing::of(command).is_none(),
            Command::Compact(_) | Command::Shard(_) => false,
        };
        if !self.makes_batches() || !is_small() {
            return None;
        }
        self.forward(route, BatchKind::Writes, bytes, end).await
    }

    /// The same for a linearizable read of the present state.
    pub(crate) async fn read(self: &Arc<Self>, route: &Route, range: &Range, end: Now) -> Option<ForwardResult> {
        if !self.makes_batches() {
            return None;
        }
        let (kind, item) = if let KeyRange::Single(key) = &range.keys
            && *range == Range::of(range.keys.clone())
        {
            (BatchKind::Reads, key.clone())
        } else {
            (BatchKind::Ranges, encode_range(range))
        };
        self.forward(route, kind, &item, end).await
    }

    async fn forward(
        self: &Arc<Self>,
        route: &Route,
        kind: BatchKind,
        item: &Bytes,
        end: Now,
    ) -> Option<ForwardResult> {
        if item.len() > ITEM_BYTES_MAX || route.group == GroupId::META {
            return None;
        }
        let peer = self.shard_client.preferred(route.group)?;
        self.platform.note(PlatformEvent::Forwarded);
        match self.add(peer, route, kind, item.clone(), end).await {
            Ok(Err(KeyspaceError::TooLarge)) => None,
            response => Some(response.unwrap_or(Err(KeyspaceError::Timeout))),
        }
    }

    fn add(
        self: &Arc<Self>,
        peer: MemberId,
        route: &Route,
        kind: BatchKind,
        item: Bytes,
        end: Now,
    ) -> oneshot::Receiver<ForwardResult> {
        let (response, responded) = oneshot::channel();
        let mut rounds = self.rounds();
        let has_task = rounds.contains_key(&peer);
        let round = rounds.entry(peer).or_default();
        let call = round.entry((route.group, kind)).or_insert_with(|| PendingCall {
            group: route.group,
            replicas: route.replicas.clone(),
            batch: RequestBatch {
                kind,
                items: Vec::new(),
            },
            responses: Vec::new(),
            end,
            ended: None,
        });
        call.batch.items.push(item);
        call.responses.push(response);
        call.end = call.end.max(end);
        let full = (call.responses.len() >= BATCH_REQUESTS_MAX).then(|| round.remove(&(route.group, kind)));
        drop(rounds);
        if let Some(call) = full.flatten() {
            self.begin(call);
        }
        if !has_task {
            self.platform.spawn(Task(Work::ForwardRounds {
                forwarder: Arc::clone(self),
                peer,
            }));
        }
        responded
    }

    fn begin(self: &Arc<Self>, call: PendingCall) {
        self.platform.spawn(Task(Work::ForwardCall {
            forwarder: Arc::clone(self),
            call,
        }));
    }

    /// Runs until no request waits for the peer.
    pub(crate) async fn run_rounds(self: &Arc<Self>, peer: MemberId) {
        loop {
            let calls = {
                let mut rounds = self.rounds();
                let calls = std::mem::take(rounds.entry(peer).or_default());
                if calls.is_empty() {
                    rounds.remove(&peer);
                    return;
                }
                calls
            };
            let mut awaited = Vec::new();
            self.overdue().retain(|_, ended| ended.try_recv().is_ok());
            for mut call in calls.into_values() {
                if self.platform.is_busy() && !self.overdue().contains_key(&call.group) {
                    let (ends, ended) = oneshot::channel();
                    call.ended = Some(ends);
                    awaited.push((call.group, ended));
                }
                self.begin(call);
            }
            let all = join_all(awaited.iter_mut().map(|(_, ended)| ended));
            if within(all, self.platform.sleep(ROUND_TIME_MAX)).await.is_none() {
                awaited.retain_mut(|(_, ended)| ended.try_recv().is_ok());
                self.overdue().extend(awaited);
            }
        }
    }

    pub(crate) async fn call(&self, call: PendingCall) {
        let (group, batch, left) = (call.group, call.batch, call.end.since(self.platform.now()));
        let request = ShardRequest::Batch { group, batch };
        let results = match self.shard_client.ask(group, &call.replicas, &request, left).await {
            Ok(ShardResponse::Batch(results)) if results.len() == call.responses.len() => results,
            other => vec![ShardResponse::Failure(other.err().unwrap_or(KeyspaceError::Timeout)); call.responses.len()],
        };
        for (response, result) in call.responses.into_iter().zip(results) {
            let mut answer = result.into_answer();
            if let Ok(CommandResult { result: Ok(result), .. }) = &mut answer
                && let bytes = result_bytes(result)
                && bytes > UNCOUNTED_BYTES
            {
                let tenants = self.platform.tenants();
                let account = tenants.account(group, MemoryUse::Response);
                tenants.memory().charge(account, bytes).attach_to_result(result);
            }
            // The client may be gone.
            let _ = response.send(answer);
        }
    }
}
