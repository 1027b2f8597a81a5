//! The watches of one client stream.

use super::SEARCH_MAX;
use crate::limits::tenants::TenantWatches;
use crate::platform::Platform;
use crate::queue::{Queue, make_way};
use crate::task::{Task, Work};
use crate::watch::bell::Bell;
use crate::watch::bookmarks::Bookmarks;
use crate::watch::client_watch::{ClientWatch, Pulled};
use crate::watch::present::RevisionBounds;
use crate::watch::turns::Turns;
use crate::watch::{Job, Watches};
use althing_raft::ids::{GroupId, Now};
use althing_shard::map::KeyspaceId;
use althing_store::ops::Revision;
use althing_store::watch::{WatchEnd, WatchId, WatchSpec, WatchUpdate};
use futures::channel::oneshot;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// How long a watch is idle before its client hears how far it is, as in etcd.
pub const PROGRESS_INTERVAL: Duration = Duration::from_secs(600);
/// Watches that are looked at before other tasks go on: some hundred microseconds.
const TURNS_MAX: usize = 256;
/// Bytes of changes that wait in one stream for slower shards, about. Beyond this a watch keeps the first revision of
/// each shard, and reads the others again when they are due.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// The watches of one client stream. They end when this is dropped.
///
/// It does nothing by itself: changes are looked for in [`WatchSession::next`], so a client that does not read has
/// nothing read for it.
pub struct WatchSession<P: Platform> {
    watches: Arc<Watches<P>>,
    keyspace: KeyspaceId,
    /// Whether new watches may begin in retained history.
    retained: bool,
    /// Counts `all`.
    of_tenant: TenantWatches,
    /// The watches whose bells rang.
    rung: Arc<Queue<WatchId>>,
    /// In boxes: half of the places in such a map are empty if ids rise.
    all: BTreeMap<WatchId, Box<ClientWatch>>,
    last: u64,
    /// Watches that may have something.
    turns: Turns,
    /// New watches with their numbers, in order. Those at the front wait for the answer to `question`.
    new: VecDeque<(WatchId, u64)>,
    /// New watches of which the client is to be told.
    created: VecDeque<(WatchId, u64, Revision)>,
    question: Option<Question>,
    /// The newest present revision that was found.
    present: Revision,
    bookmarks: Bookmarks,
    /// Watches whose progress notification is due ahead of its time.
    urged: Vec<WatchId>,
    /// The newest revision that the client has heard of from any watch.
    told: Revision,
    /// Bytes of changes that wait for slower shards.
    waiting_bytes: usize,
}

/// What needs the present revision. The search for it must begin after all of these came.
struct Need {
    /// So many new watches.
    new: usize,
    /// The client's question how far all its watches are.
    all: bool,
    /// Idle watches whose client is to hear how far they are.
    idle: Vec<WatchId>,
}

struct Question {
    asked: Now,
    need: Need,
    answer: oneshot::Receiver<RevisionBounds>,
}

/// Why a stream goes on.
enum Woken {
    Rung(VecDeque<WatchId>),
    Answered(Option<RevisionBounds>),
    Due,
}

fn line_up(turns: &mut Turns, id: WatchId, watch: &mut ClientWatch) {
    if !std::mem::replace(&mut watch.in_line, true) {
        turns.push(id);
    }
}

impl<P: Platform> WatchSession<P> {
    pub(crate) fn new(watches: Arc<Watches<P>>, keyspace: KeyspaceId) -> Self {
        Self {
            of_tenant: TenantWatches::new(watches.platform.tenants().get(keyspace)),
            watches,
            keyspace,
            retained: false,
            rung: Arc::default(),
            all: BTreeMap::new(),
            last: 0,
            turns: Turns::default(),
            new: VecDeque::new(),
            created: VecDeque::new(),
            question: None,
            present: Revision(0),
            bookmarks: Bookmarks::new(PROGRESS_INTERVAL),
            urged: Vec::new(),
            told: Revision(0),
            waiting_bytes: 0,
        }
    }

    /// The same with another [`PROGRESS_INTERVAL`]. To be called before the first watch.
    #[must_use]
    pub fn with_progress_interval(mut self, interval: Duration) -> Self {
        self.bookmarks = Bookmarks::new(interval);
        self
    }

    /// Lets the watches that come from now on begin in history that clients have compacted and the keyspace retains.
    pub fn read_retained(&mut self) {
        self.retained = true;
    }

    /// Counts its watches for the platform, and not for the keyspace. To be called before the first watch.
    pub fn count_for_platform(&mut self) {
        self.of_tenant = TenantWatches::new(Arc::clone(self.watches.platform.tenants().platform()));
    }

    /// Takes a place for a new watch, which the caller creates at once. Says how long the next one of the stream has to wait
    /// then; `None` if the keyspace has as many watches as it may have. A watch is never refused because of the keyspace's
    /// rate: clients open theirs again when a member restarts, and etcd's client for Go gives up those that are refused.
    pub fn admit(&mut self) -> Option<Duration> {
        let has_place = self.of_tenant.admit();
        has_place.then(|| self.of_tenant.tenant.admit_vital(|| self.watches.platform.now()))
    }

    /// Begins a watch. The caller has made sure that the id is free and that the range is not empty.
    pub fn create(&mut self, id: WatchId, spec: WatchSpec) {
        self.last += 1;
        let bell = Bell::new(&self.rung, id);
        let watch = ClientWatch::new(self.last, spec, self.retained, bell);
        self.all.insert(id, Box::new(watch));
        self.of_tenant.set(self.all.len());
        self.new.push_back((id, self.last));
    }

    /// Ends a watch: nothing of it comes any more, also not that it was created. `false` if there is none with this id.
    pub fn cancel(&mut self, id: WatchId) -> bool {
        self.remove(id)
    }

    fn remove(&mut self, id: WatchId) -> bool {
        let Some(watch) = self.all.remove(&id) else {
            return false;
        };
        self.of_tenant.set(self.all.len());
        self.waiting_bytes -= watch.bytes();
        self.bookmarks.set_due(id, watch.due, None);
        self.bookmarks.removed(id);
        true
    }

    /// Has [`WatchUpdate::Progress`] without an id come once everything up to some revision was sent to all watches. It
    /// is at least every revision that clients of this member had been told of. If some watch has sent newer changes
    /// meanwhile, one with its id comes for each watch instead. Nothing comes if there are no watches, or one that has yet
    /// to reach its start revision; the client asks again.
    pub fn request_progress(&mut self) {
        self.bookmarks.ask();
    }

    /// Has the next progress notification come now for all watches that want them, and returns those.
    pub fn notify_progress(&mut self) -> Vec<WatchId> {
        let notified = self.all.iter().filter(|(_, watch)| watch.spec.progress_notify);
        self.urged = notified.map(|(id, _)| *id).collect();
        self.urged.clone()
    }

    /// The shards that its watches read now; one may come several times.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.all.values().flat_map(|watch| watch.groups())
    }

    /// Whether one of these shards has no replica here, and no leader as far as other members tell.
    #[must_use]
    pub fn misses_remote_leader(&self) -> bool {
        // A new watch has no shard until some leader has told the present revision.
        let is_overdue = |question: &Question| {
            question.need.new > 0 && self.watches.platform.now() > question.asked.after(SEARCH_MAX)
        };
        self.question.as_ref().is_some_and(is_overdue) || self.all.values().any(|watch| watch.misses_remote_leader())
    }

    /// What to send next. Nothing is lost if the future is dropped before it ends. Waits for ever without watches.
    pub async fn next(&mut self) -> WatchUpdate {
        loop {
            // Between a change of the state and the return of what it brought there is no wait.
            if let Some(update) = self.step() {
                return update;
            }
            self.wait().await;
        }
    }

    /// Lets a watch have its turn.
    fn line_up(&mut self, id: WatchId) {
        if let Some(watch) = self.all.get_mut(&id) {
            line_up(&mut self.turns, id, watch);
        }
    }

    fn step(&mut self) -> Option<WatchUpdate> {
        for id in self.rung.drain() {
            self.line_up(id);
        }
        let now = self.watches.platform.now();
        self.find_present(now);
        // Before the changes: a stream that always has some would never answer.
        let update = self.next_created(now).or_else(|| self.answer());
        if update.is_some() {
            return update;
        }
        for _ in 0..TURNS_MAX {
            let Some(id) = self.turns.next() else { break };
            if let Some(update) = self.turn(id, now) {
                return Some(update);
            }
        }
        // The last watch may have come so far just now, and no bell rings for that.
        self.answer()
    }

    /// Answers the client's question once all watches have come so far.
    fn answer(&mut self) -> Option<WatchUpdate> {
        let upto = self.bookmarks.take_answer()?;
        let running = self.all.values().filter(|watch| watch.runs);
        let revision = running.map(|watch| watch.after()).min()?;
        if revision >= self.told {
            self.told = revision;
            return Some(WatchUpdate::Progress { id: None, revision });
        }
        // Clients give this answer to all their watches. Some have sent newer changes meanwhile, and Kubernetes' API
        // server would go back in time. So each watch says by itself how far it is.
        for (id, watch) in self.all.iter_mut().filter(|(_, watch)| watch.runs) {
            watch.owes = watch.owes.max(Some(upto));
            line_up(&mut self.turns, *id, watch);
        }
        None
    }

    /// Looks for the present revision if something needs it.
    fn find_present(&mut self, now: Now) {
        if self.question.is_some() {
            return;
        }
        let need = Need {
            new: self.new.len(),
            all: self.bookmarks.take_question(),
            idle: self.take_idle(now),
        };
        if need.new == 0 && !need.all && need.idle.is_empty() {
            return;
        }
        if let Some(present) = self.watches.present_here(self.keyspace) {
            return self.found_present(need, present);
        }
        let (answer, question) = oneshot::channel();
        let starts = self.new.iter().filter_map(|(id, _)| self.all.get(id)?.spec.start);
        let start = starts.min().map(|start| (start, self.retained));
        self.watches.platform.spawn(Task(Work::Watch(Job::Present {
            watches: Arc::clone(&self.watches),
            keyspace: self.keyspace,
            start,
            answer,
        })));
        self.question = Some(Question {
            asked: now,
            need,
            answer: question,
        });
    }

    fn found_present(&mut self, need: Need, present: Revision) {
        // An answer without a quorum may be older than an earlier one.
        self.present = self.present.max(present);
        let present = self.present;
        let new = self.new.drain(..need.new);
        self.created.extend(new.map(|(id, number)| (id, number, present)));
        if need.all {
            let running = || self.all.iter().filter(|(_, watch)| watch.runs);
            if running().all(|(_, watch)| watch.has_started(present)) {
                let watches: BTreeSet<WatchId> = running().map(|(id, _)| *id).collect();
                for id in &watches {
                    self.line_up(*id);
                }
                self.bookmarks.begin_round(present, watches);
            }
        }
        for id in need.idle {
            if let Some(watch) = self.all.get_mut(&id) {
                watch.owes = Some(present);
            }
            self.line_up(id);
        }
    }

    /// The watches whose client has heard nothing of them for the interval.
    fn take_idle(&mut self, now: Now) -> Vec<WatchId> {
        let (interval, mut idle) = (self.bookmarks.interval(), std::mem::take(&mut self.urged));
        while let Some((_, id)) = self.bookmarks.take_due(now) {
            let Some(watch) = self.all.get_mut(&id) else { continue };
            let mut due = watch.heard.after(interval);
            if due <= now {
                idle.push(id);
                due = now.after(interval);
            }
            watch.due = Some(due);
            self.bookmarks.set_due(id, None, watch.due);
        }
        idle
    }

    /// Tells the client of the next new watch, which begins with that.
    fn next_created(&mut self, now: Now) -> Option<WatchUpdate> {
        while let Some((id, number, revision)) = self.created.pop_front() {
            let same = self.all.get_mut(&id).filter(|watch| watch.number == number);
            let Some(watch) = same else { continue };
            if revision == Revision(0) {
                // This member does not know the keyspace, or is going down. Another one may serve the client.
                self.remove(id);
                let end = WatchEnd::Stopped;
                return Some(WatchUpdate::Ended { id, end, revision });
            }
            watch.begin(revision, now);
            if watch.spec.progress_notify {
                watch.due = Some(now.after(self.bookmarks.interval()));
                self.bookmarks.set_due(id, None, watch.due);
            }
            self.bookmarks.added(id, |upto| watch.has_started(upto));
            line_up(&mut self.turns, id, watch);
            self.told = self.told.max(revision);
            return Some(WatchUpdate::Created { id, revision });
        }
        None
    }

    /// A watch's turn.
    fn turn(&mut self, id: WatchId, now: Now) -> Option<WatchUpdate> {
        let watch = self.all.get_mut(&id)?;
        watch.in_line = false;
        if !watch.runs {
            return None;
        }
        let before = watch.bytes();
        let target = watch.owes.max(self.bookmarks.target(id));
        let pulled = watch.pull(&self.watches, self.keyspace, target, &self.turns.slots);
        let others = self.waiting_bytes - before;
        if others + watch.bytes() > WAITING_BYTES_MAX {
            watch.shrink(WAITING_BYTES_MAX.saturating_sub(others));
        }
        self.waiting_bytes = others + watch.bytes();
        let revision = watch.after();
        // Also with changes, because these go out before any answer.
        self.bookmarks.came_to(id, revision);
        match pulled {
            Pulled::Events(events) => {
                // Clients take the revision of the last change for the watch's position, and not that of the message.
                let last = events.last().map(|event| event.event.kv.mod_revision);
                watch.owes = watch.owes.filter(|owed| Some(*owed) > last);
                watch.heard = now;
                line_up(&mut self.turns, id, watch);
                self.told = self.told.max(revision);
                return Some(WatchUpdate::Events { id, events, revision });
            }
            Pulled::Nothing => {}
            Pulled::More => line_up(&mut self.turns, id, watch),
            Pulled::NoSlot => {
                // No ring concerns it until then.
                watch.in_line = true;
                self.turns.push_behind(id);
            }
            Pulled::Ended(end) => {
                self.remove(id);
                let revision = self.watches.known(self.keyspace).max(self.present);
                return Some(WatchUpdate::Ended { id, end, revision });
            }
        }
        let owed = watch.owes.filter(|owed| *owed <= revision)?;
        watch.owes = None;
        // The keyspace has reached `owed`. The watch's position says nothing here: it begins right before the start
        // revision, however far ahead that is.
        if !watch.has_started(owed) {
            return None;
        }
        watch.heard = now;
        self.told = self.told.max(revision);
        Some(WatchUpdate::Progress { id: Some(id), revision })
    }

    /// Waits until there may be something to send.
    async fn wait(&mut self) {
        if self.turns.are_due() {
            return make_way().await;
        }
        let woken = {
            let platform = &self.watches.platform;
            // What is due now waits for the answer to an earlier question.
            let due = self.bookmarks.next_due().filter(|_| self.question.is_none());
            let mut rung = pin!(self.rung.all());
            let mut due = pin!(async {
                match due {
                    Some(at) => platform.sleep(at.since(platform.now())).await,
                    None => pending().await,
                }
            });
            let question = &mut self.question;
            poll_fn(|context| {
                if let Poll::Ready(watches) = rung.as_mut().poll(context) {
                    return Poll::Ready(Woken::Rung(watches.unwrap_or_default()));
                }
                if let Some(question) = question.as_mut()
                    && let Poll::Ready(answer) = Pin::new(&mut question.answer).poll(context)
                {
                    return Poll::Ready(Woken::Answered(answer.ok()));
                }
                due.as_mut().poll(context).map(|()| Woken::Due)
            })
            .await
        };
        match woken {
            Woken::Rung(watches) => {
                for id in watches {
                    self.line_up(id);
                }
            }
            Woken::Answered(bounds) => {
                if let Some(question) = self.question.take() {
                    for (id, _) in self.new.iter().take(question.need.new) {
                        if let Some(watch) = self.all.get_mut(id) {
                            watch.remote_first = bounds.and_then(|bounds| bounds.first);
                        }
                    }
                    let known = || self.watches.known(self.keyspace);
                    let present = bounds.map_or_else(known, |bounds| bounds.present);
                    self.found_present(question.need, present);
                }
            }
            Woken::Due => {}
        }
    }
}
