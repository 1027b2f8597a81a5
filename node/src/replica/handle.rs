//! Requests to this node's Raft groups: propose, read, configure, transfer leadership.
//!
//! The event loop answers them. It takes everything from its mailbox that has gathered since its last turn.

use crate::clock::Clock;
use crate::config::RAFT_THREADS_MAX;
use crate::mailbox::Refused;
use crate::replica::event_loops::EventLoops;
use crate::replica::message::Job;
use crate::replica::pending::{Answer, PendingRequests, Reader};
use crate::runtime::WorkerId;
use althing_raft::entry::ConfigStep;
use althing_raft::ids::{GroupId, Index, MemberId, Now};
use althing_raft::io::RequestId;
use althing_raft::roster::{Footprint, ReadSpec};
use althing_routing::platform::{GroupRequest, ReplicaError};
use althing_shard::multi_raft::Participation;
use althing_shard::multi_raft::{GROUP_REQUESTS_RESERVED, GroupView, REQUESTS_MAX};
use althing_shard::{Done, Event, Refusal, WriteToken};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Longest time that a request may take, beside two elections: etcd's default.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Readers of one turn that ask the event loop one by one: some clients that read now and then.
const READERS_APART_MAX: usize = 8;
/// Readers that share a request when they are more: enough to make the request cheap, few enough that they do not touch every key.
const READERS_TOGETHER_MAX: usize = 64;
/// For requests that no client makes: the member and its operators make a few for each group at a time. A member that found no room for its own
/// reads would leave the Service of all keyspaces.
const ALWAYS_ROOM: usize = usize::MAX;

type WaitingRead = (GroupId, Reader, Footprint);

/// How many requests each group has under way. If there are too many of all groups together, one with few still gets more: its keyspace is not
/// the one that asks for so much.
#[derive(Default)]
struct GroupPermits(Mutex<BTreeMap<GroupId, usize>>);

/// One of them, until this is dropped: also if its client goes away.
struct GroupPermit<'a> {
    places: &'a GroupPermits,
    group: GroupId,
    /// Whether the group has few.
    reserved: bool,
}

impl GroupPermit<'_> {
    /// How many events may wait for the event loop when its own comes.
    fn limit(&self) -> usize {
        if self.reserved { ALWAYS_ROOM } else { REQUESTS_MAX }
    }
}

impl GroupPermits {
    fn of_groups(&self) -> MutexGuard<'_, BTreeMap<GroupId, usize>> {
        self.0.lock()
    }

    fn take(&self, group: GroupId) -> GroupPermit<'_> {
        let mut of_groups = self.of_groups();
        let count = of_groups.entry(group).or_default();
        *count += 1;
        let reserved = *count <= GROUP_REQUESTS_RESERVED;
        GroupPermit {
            places: self,
            group,
            reserved,
        }
    }
}

impl Drop for GroupPermit<'_> {
    fn drop(&mut self) {
        let mut of_groups = self.places.of_groups();
        if let Some(count) = of_groups.get_mut(&self.group) {
            *count -= 1;
            if *count == 0 {
                of_groups.remove(&self.group);
            }
        }
    }
}

/// Requests to this node's Raft groups.
pub(crate) struct ReplicaHandle {
    clock: Clock,
    election_timeout: Duration,
    event_loops: Arc<EventLoops>,
    /// Clients that wait.
    pending_requests: Arc<PendingRequests>,
    /// Readers that the event loop has not taken yet: all that come before its next turn share one request.
    reads: [Mutex<Vec<WaitingRead>>; RAFT_THREADS_MAX],
    /// Readers that wait, taken or not.
    readers: AtomicUsize,
    /// The same by group.
    readers_of: GroupPermits,
    /// Commands, and reads of other kinds, that wait for their answers.
    commands_of: GroupPermits,
    /// No request is taken any more.
    stopping: AtomicBool,
}

impl ReplicaHandle {
    #[must_use]
    pub(super) fn new(
        clock: Clock,
        election_timeout: Duration,
        event_loops: Arc<EventLoops>,
        pending_requests: Arc<PendingRequests>,
    ) -> Self {
        Self {
            clock,
            election_timeout,
            event_loops,
            pending_requests,
            reads: Default::default(),
            readers: AtomicUsize::new(0),
            readers_of: GroupPermits::default(),
            commands_of: GroupPermits::default(),
            stopping: AtomicBool::new(false),
        }
    }

    /// Longest time that a request may take.
    fn patience(&self) -> Duration {
        REQUEST_TIMEOUT + self.election_timeout * 2
    }

    /// When a request that comes now has taken too long.
    #[must_use]
    pub(crate) fn deadline(&self) -> Now {
        self.clock.now().after(self.patience())
    }

    /// Tells clients that have waited for so much longer than they may that the outcome is unknown.
    pub(super) fn give_up(&self, longer: Duration) {
        self.pending_requests
            .give_up(self.clock.instant(), self.patience() + longer);
    }

    /// Refuses every later request.
    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    /// Whether no request is taken any more.
    #[must_use]
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Tells the event loop that something happened.
    pub(crate) fn tell(&self, event: Event) {
        self.event_loops.tell(event);
    }

    pub(crate) fn set_participation(&self, group: GroupId, participation: Participation) {
        self.event_loops
            .of(group)
            .push(Job::Participation(group, participation));
    }

    /// See [`althing_raft::Raft::rely_on_survivors`].
    pub(crate) fn campaign_among(&self, group: GroupId, survivors: BTreeSet<MemberId>) {
        self.event_loops.of(group).push(Job::CampaignAmong(group, survivors));
    }

    /// Tells the event loop unless `limit` events wait already.
    ///
    /// # Errors
    /// If they do, or the event loop has ended; the event is dropped.
    pub(crate) fn try_tell(&self, event: Event, limit: usize) -> Result<(), Refused> {
        self.event_loops.try_tell(event, limit)
    }

    /// Replicates a command and applies it here. A refusal of the group is an [`Answer`], too.
    ///
    /// # Errors
    /// If the event loop's queue is full or the node goes down.
    pub(crate) async fn propose(
        &self,
        group: GroupId,
        command: Bytes,
        on_request: impl FnOnce(RequestId),
    ) -> Result<Answer, ReplicaError> {
        let deadline = self.deadline();
        let place = self.commands_of.take(group);
        let propose = |request| {
            on_request(request);
            Event::Propose {
                request,
                group,
                command,
                deadline,
            }
        };
        self.ask(propose, place.limit()).await
    }

    /// Waits until the group's state machine has everything of these keys that was committed when this was called.
    ///
    /// # Errors
    /// If too many wait, the node goes down, or the event loop refuses.
    pub(crate) async fn catch_up(&self, group: GroupId, footprint: Footprint) -> Result<(), ReplicaError> {
        /// Counts a reader for as long as it waits, also if its client goes away.
        struct Waiting<'a>(&'a AtomicUsize);
        impl Drop for Waiting<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::Relaxed);
            }
        }
        if self.is_stopping() {
            return Err(ReplicaError::Stopped);
        }
        let before = self.readers.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.readers);
        let place = self.readers_of.take(group);
        if before >= REQUESTS_MAX && !place.reserved {
            return Err(ReplicaError::Refused(Refusal::TooManyRequests));
        }
        let (reader, answer) = Reader::new();
        let first = {
            let mut reads = self.reads[self.event_loops.number_of(group)].lock();
            reads.push((group, reader, footprint));
            reads.len() == 1
        };
        if first {
            self.event_loops.of(group).push(Job::Reads);
        }
        match answer.await {
            Ok(result) => result.map(|_| ()).map_err(ReplicaError::Refused),
            Err(_) => Err(ReplicaError::Stopped),
        }
    }

    /// One request each for a group's readers so far while they are few, so that none waits for a write of another's keys; one for
    /// many when they are many.
    pub(super) fn take_reads(&self, event_loop: usize) -> Vec<Event> {
        let all = std::mem::take(&mut *self.reads[event_loop].lock());
        let mut by_group: BTreeMap<GroupId, Vec<(Reader, Footprint)>> = BTreeMap::new();
        for (group, reader, footprint) in all {
            by_group.entry(group).or_default().push((reader, footprint));
        }
        let mut events = Vec::new();
        for (group, readers) in by_group {
            let together = if readers.len() <= READERS_APART_MAX {
                1
            } else {
                READERS_TOGETHER_MAX
            };
            let mut readers = readers.into_iter();
            while readers.len() > 0 {
                let (readers, footprints): (Vec<_>, Vec<_>) = readers.by_ref().take(together).unzip();
                events.push(Event::Read {
                    request: self.pending_requests.add_readers(readers),
                    group,
                    footprint: Footprint::union(footprints),
                    deadline: self.deadline(),
                });
            }
        }
        events
    }

    /// Finds out whether a group answers linearizable reads, by one of all keys.
    ///
    /// # Errors
    /// If it does not answer until `deadline`, or the node goes down.
    pub(crate) async fn probe(&self, group: GroupId, deadline: Now) -> Result<(), ReplicaError> {
        let asked = self.ask_event_loop(
            |request| Event::Read {
                request,
                group,
                footprint: Footprint::All,
                deadline,
            },
            ALWAYS_ROOM,
        );
        asked.await.map(|_| ())
    }

    /// Changes a group's configuration, if it is the `expected` one. Returns the index of the new one.
    ///
    /// # Errors
    /// If the group refuses or the node goes down.
    pub(crate) async fn configure(
        &self,
        group: GroupId,
        step: ConfigStep,
        context: Bytes,
        expected: Option<Index>,
    ) -> Result<Index, ReplicaError> {
        let deadline = self.deadline();
        let asked = self.ask_event_loop(
            |request| Event::Configure {
                request,
                group,
                step,
                context,
                expected,
                deadline,
            },
            ALWAYS_ROOM,
        );
        match asked.await? {
            Done::Configured { index } => Ok(index),
            Done::Read { .. } | Done::ReadsSet { .. } | Done::Transferred { .. } => {
                unreachable!("invariant: a change is answered as one")
            }
        }
    }

    /// Has another voter lead a group, `to` if it is given. Returns the present leader.
    ///
    /// # Errors
    /// If the group refuses, no voter takes over until `deadline`, or the node goes down.
    pub(crate) async fn transfer(
        &self,
        group: GroupId,
        to: Option<MemberId>,
        deadline: Now,
    ) -> Result<MemberId, ReplicaError> {
        let asked = self.ask_event_loop(
            |request| Event::Transfer {
                request,
                group,
                to,
                deadline,
            },
            ALWAYS_ROOM,
        );
        match asked.await? {
            Done::Transferred { leader } => Ok(leader),
            Done::Read { .. } | Done::Configured { .. } | Done::ReadsSet { .. } => {
                unreachable!("invariant: a transfer is answered as one")
            }
        }
    }

    /// Has a group answer linearizable reads in another way. Returns the index of that entry.
    ///
    /// # Errors
    /// If the group refuses or the node goes down.
    pub(crate) async fn set_reads(&self, group: GroupId, spec: ReadSpec, deadline: Now) -> Result<Index, ReplicaError> {
        let asked = self.ask_event_loop(
            |request| Event::SetReads {
                request,
                group,
                spec,
                deadline,
            },
            ALWAYS_ROOM,
        );
        match asked.await? {
            Done::ReadsSet { index } => Ok(index),
            Done::Read { .. } | Done::Configured { .. } | Done::Transferred { .. } => {
                unreachable!("invariant: a change of reads is answered as one")
            }
        }
    }

    /// Has the event loop do something with a group on behalf of the request layer.
    ///
    /// # Errors
    /// If the group refuses or the node goes down.
    pub(crate) async fn request(&self, group: GroupId, request: GroupRequest) -> Result<Done, ReplicaError> {
        let deadline = self.deadline();
        // Reads of clients ask for this in keyspaces of several shards.
        let place = matches!(request, GroupRequest::Resolve { .. }).then(|| self.commands_of.take(group));
        let limit = place.as_ref().map_or(ALWAYS_ROOM, GroupPermit::limit);
        self.ask_event_loop(|id| request.event(group, id, deadline), limit)
            .await
    }

    /// How the groups are, from the event loop itself; empty if it is going down.
    pub(crate) async fn views(&self) -> Vec<(GroupId, GroupView)> {
        let mut all = Vec::new();
        for mailbox in self.event_loops.all() {
            let (reply, views) = oneshot::channel();
            mailbox.push(Job::Views(reply));
            let Ok(views) = views.await else { return Vec::new() };
            all.extend(views);
        }
        all.sort_by_key(|(group, _)| *group);
        all
    }

    /// Hands answers to the tasks of a worker thread, on that thread. Runs until the node goes down.
    pub(crate) async fn deliver(&self, worker: WorkerId) {
        self.pending_requests.deliver(worker).await;
    }

    /// When the sync of the log that covered this write began and ended, if it is remembered.
    pub(crate) fn sync_of(&self, write: WriteToken) -> Option<(Instant, Instant)> {
        self.pending_requests.sync_of(write)
    }

    /// Hands a request to the event loop, unless `limit` events wait there, and waits for its answer.
    async fn ask(&self, make: impl FnOnce(RequestId) -> Event, limit: usize) -> Result<Answer, ReplicaError> {
        if self.is_stopping() {
            return Err(ReplicaError::Stopped);
        }
        let (request, answer) = self.pending_requests.add();
        if self.try_tell(make(request), limit).is_err() {
            self.pending_requests.forget(request);
            return Err(ReplicaError::Refused(Refusal::TooManyRequests));
        }
        answer.await.map_err(|_| ReplicaError::Stopped)
    }

    /// As `ask`, for requests that the event loop answers itself. Its refusal is an error.
    async fn ask_event_loop(&self, make: impl FnOnce(RequestId) -> Event, limit: usize) -> Result<Done, ReplicaError> {
        match self.ask(make, limit).await? {
            Answer::Host(result) => result.map_err(ReplicaError::Refused),
            Answer::Applied(..) => unreachable!("invariant: only commands are answered by the state machine"),
        }
    }
}

#[cfg(test)]
impl ReplicaHandle {
    /// In the event loop's place: a majority confirms every read.
    pub(crate) async fn confirm_reads(&self) {
        while self.event_loops.all()[0].next().await.is_some() {
            let confirmed = self.take_reads(0).into_iter().filter_map(|event| {
                let Event::Read { request, .. } = event else {
                    return None;
                };
                Some((request, Ok(Done::Read { index: Index(1) })))
            });
            self.pending_requests.complete(confirmed.collect::<Vec<_>>());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    const BUSY: GroupId = GroupId(1);
    const QUIET: GroupId = GroupId(2);

    /// Makes so many requests that the event loop does not answer. Says how many were refused.
    fn refused<T>(count: usize, make: impl Fn() -> T) -> (usize, Vec<Pin<Box<T>>>)
    where
        T: Future,
        T::Output: IsRefused,
    {
        let (mut refused, mut wait) = (0, Vec::new());
        let mut context = Context::from_waker(Waker::noop());
        for _ in 0..count {
            let mut request = Box::pin(make());
            match request.as_mut().poll(&mut context) {
                Poll::Ready(outcome) => refused += usize::from(outcome.is_refused()),
                Poll::Pending => wait.push(request),
            }
        }
        (refused, wait)
    }

    trait IsRefused {
        fn is_refused(&self) -> bool;
    }

    impl<T> IsRefused for Result<T, ReplicaError> {
        fn is_refused(&self) -> bool {
            matches!(self, Err(ReplicaError::Refused(Refusal::TooManyRequests)))
        }
    }

    #[test]
    fn a_keyspace_that_asks_for_too_much_leaves_room_for_the_others_and_for_the_member() {
        let election_timeout = Duration::from_secs(1);
        let handle = ReplicaHandle::new(Clock::start(), election_timeout, Arc::default(), Arc::default());
        let read = |group| handle.catch_up(group, Footprint::All);
        let (some, _reads) = refused(REQUESTS_MAX + 5, || read(BUSY));
        assert_eq!(some, 5);
        let (none, _reads) = refused(GROUP_REQUESTS_RESERVED, || read(QUIET));
        assert_eq!(none, 0);

        let put = |group| handle.propose(group, Bytes::from_static(b"put"), drop);
        let (some, waiting) = refused(REQUESTS_MAX + 5, || put(BUSY));
        assert!(some >= 5, "{some}");
        let (none, _waiting) = refused(GROUP_REQUESTS_RESERVED, || put(QUIET));
        assert_eq!(none, 0);
        let deadline = handle.deadline();
        let (none, _waiting) = refused(1, || handle.probe(GroupId::META, deadline));
        assert_eq!(none, 0);
        // A client that goes away gives its place back.
        drop(waiting);
        assert!(!handle.commands_of.of_groups().contains_key(&BUSY));
    }
}
