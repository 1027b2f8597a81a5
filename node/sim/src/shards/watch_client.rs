//! Clients that watch keys. Their streams break, their members crash or fall silent, and they go on elsewhere, behind the
//! last revision up to which they have everything. `checker::watched` judges what they get.
//!
//! The stream's end at the member is production code. The client is in the same task, so a message is with the client as
//! soon as the member sends it, or it is lost with the stream.

use super::member::{Node, Shell};
use super::{Simulation, World};
use crate::rng::Rng;
use crate::testbed::conditions::MS;
use crate::world::task::{promise, within};
use althing_raft::ids::Now;
use althing_routing::platform::Env;
use althing_routing::watch::{SEARCH_MAX, WatchSession};
use althing_store::ops::{KeyRange, Revision, RevisionSource};
use althing_store::watch::{SharedEvent, WatchEnd, WatchId, WatchSpec, WatchUpdate};
use bytes::Bytes;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long a client waits for a message before it does something else.
const LOOK: u64 = 300 * MS;
/// How long a client that reads slowly reads nothing.
const REST_MAX: u64 = 2_000 * MS;
/// How long a member may say nothing until its clients leave it, as their keep-alives find out.
const SILENCE_MAX: u64 = 5_000 * MS;
/// Pause before a client connects again.
const RECONNECT: u64 = 20 * MS;
/// Watches with which a stream begins, and which it has at most.
const WATCHES: usize = 2;
const WATCHES_MAX: usize = 4;
/// Chance in a thousand that a stream breaks when a message comes, or none for a while.
const BREAKS: u64 = 15;
/// How long watches are idle before the client hears how far they are: less than a run.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

impl World {
    /// The last revision that watches have to come to: known once nothing more is written.
    fn goal(&self) -> Option<i64> {
        let over = self.calm_at.is_some() && self.clients_busy == 0 && self.checker.leased().is_empty();
        over.then(|| self.checker.last_revision())
    }
}

/// What the answer to a request must come up to.
#[derive(Clone, Copy)]
struct Promised {
    /// The newest revision that any client had been told of when this one asked.
    revision: i64,
    /// The member's time then.
    asked: Now,
}

impl Promised {
    fn now(shell: &Shell) -> Self {
        let table = shell.keyspace.table();
        // A single shard that numbers its revisions itself is as new as the member that answers, as in etcd.
        let sequenced = table.is_ok_and(|table| table.source == RevisionSource::Sequenced);
        let newest = shell.node.simulation.world.borrow().checker.newest_header();
        Self {
            revision: if sequenced { newest } else { 0 },
            asked: shell.node.now(),
        }
    }

    /// Checks an answer. Without a quorum a member says, after a search, what it has heard of.
    fn judge(self, revision: i64, shell: &Shell) -> Result<(), String> {
        if revision >= self.revision || shell.node.now().since(self.asked) >= SEARCH_MAX {
            return Ok(());
        }
        Err(format!(
            "the present revision is said to be {revision}, and a client had heard of {} before",
            self.revision
        ))
    }
}

/// A client, whichever stream it has.
struct Client {
    number: usize,
    rng: Rng,
    /// Number of its present stream. An earlier one may go on at a member that was paused; the client ignores it.
    stream: u64,
    /// When its stream last had a chance to say something.
    heard: u64,
    /// The last watch that it asked for. Ids rise over all streams.
    last: i64,
    /// The last watch that it knows to exist.
    created: i64,
    /// The watches of the present stream, with their numbers in the checker.
    watches: BTreeMap<WatchId, usize>,
    /// For new watches.
    promised: BTreeMap<WatchId, Promised>,
    /// For questions how far all watches are, the oldest first. One leaves with an answer for all watches. There is none
    /// if each watch says by itself how far it is, because some have newer changes.
    questions: VecDeque<Promised>,
    done: bool,
}

/// Watches until nothing more is written and the client has every change.
pub(super) async fn watch(simulation: Rc<Simulation>, number: usize) {
    let client = Rc::new(RefCell::new(Client {
        number,
        rng: Rng::split(simulation.seed, "watches", number as u64),
        stream: 0,
        heard: 0,
        last: 0,
        created: 0,
        watches: BTreeMap::new(),
        promised: BTreeMap::new(),
        questions: VecDeque::new(),
        done: false,
    }));
    while !client.borrow().done {
        simulation.sleep(None, RECONNECT).await;
        let Some((machine, shell)) = connect(&simulation, &mut client.borrow_mut().rng) else {
            continue;
        };
        let stream = {
            let mut client = client.borrow_mut();
            client.stream += 1;
            client.heard = simulation.world.borrow().now;
            client.stream
        };
        let (there, (said, mut over)) = (Rc::clone(&client), promise());
        simulation.tasks.spawn(Some(machine), async move {
            follow(&shell, &there, stream).await;
            said.keep(());
        });
        // The promise is dropped if the process ends.
        while within(&mut over, simulation.sleep(None, SILENCE_MAX)).await.is_none() {
            if simulation.world.borrow().now - client.borrow().heard >= SILENCE_MAX {
                break;
            }
        }
    }
    simulation.world.borrow_mut().watchers_busy -= 1;
}

/// A running process to connect to.
fn connect(simulation: &Rc<Simulation>, rng: &mut Rng) -> Option<(usize, Rc<Shell>)> {
    let (machine, boot) = {
        let world = simulation.world.borrow();
        let machine = *rng.pick(&world.running())?;
        (machine, world.machines[machine].boot)
    };
    Some((machine, simulation.shell(machine, boot)?))
}

/// One stream, until it breaks or the client leaves it.
async fn follow(shell: &Shell, client: &RefCell<Client>, stream: u64) {
    let mut session = shell.keyspace.watch().with_progress_interval(PROGRESS_INTERVAL);
    client.borrow_mut().resume(shell, &mut session);
    loop {
        let update = within(session.next(), shell.node.pause(LOOK)).await;
        let turn = client.borrow_mut().turn(shell, stream, &mut session, update);
        match turn {
            None => return,
            Some(0) => {}
            Some(rest) => {
                shell.node.pause(rest).await;
            }
        }
    }
}

impl Client {
    /// Asks a new stream for the watches that the last one had, or for the first ones.
    fn resume(&mut self, shell: &Shell, session: &mut WatchSession<Node>) {
        self.promised.clear();
        self.questions.clear();
        let mut watches: Vec<usize> = std::mem::take(&mut self.watches).into_values().collect();
        if self.last == 0 {
            let all = WatchSpec {
                keys: KeyRange::From(Bytes::new()),
                start: None,
                prev_kv: false,
                puts: true,
                deletes: true,
                progress_notify: false,
            };
            let others = (1..WATCHES).map(|_| self.draw(shell)).collect::<Vec<_>>();
            let checker = &mut shell.node.simulation.world.borrow_mut().checker;
            watches.extend([all].into_iter().chain(others).map(|spec| checker.watch(spec)));
        } else {
            shell.node.simulation.world.borrow_mut().counts.resumed += watches.len() as u64;
        }
        for watch in watches {
            self.create(shell, session, watch);
        }
    }

    fn create(&mut self, shell: &Shell, session: &mut WatchSession<Node>, watch: usize) {
        self.last += 1;
        let id = WatchId(self.last);
        let spec = shell.node.simulation.world.borrow().checker.resumption(watch);
        self.watches.insert(id, watch);
        self.promised.insert(id, Promised::now(shell));
        session.create(id, spec);
    }

    /// Some watch: of any keys, from now on or from a revision that existed, exists, or will.
    fn draw(&mut self, shell: &Shell) -> WatchSpec {
        let (keys, newest) = {
            let world = shell.node.simulation.world.borrow();
            let newest = world.checker.newest_header().max(1);
            (world.scenario.conditions.keys, newest)
        };
        let some = i64::try_from(self.rng.below(40)).expect("invariant: a small number");
        let start = match self.rng.below(10) {
            0..5 => None,
            5..8 => Some((newest - some).max(1)),
            8 => Some(newest + some),
            _ => Some(1),
        };
        let mut key = || Bytes::from(format!("k{:02}", self.rng.below(keys)));
        let (one, other) = (key(), key());
        let keys = match self.rng.below(6) {
            0 => KeyRange::Single(one),
            1 | 2 if one < other => KeyRange::Between(one, other),
            3 => KeyRange::From(Bytes::new()),
            _ => KeyRange::From(one),
        };
        let filter = self.rng.below(8);
        WatchSpec {
            keys,
            start: start.map(Revision),
            prev_kv: self.rng.chance(400),
            puts: filter != 0,
            deletes: filter != 1,
            progress_notify: self.rng.chance(500),
        }
    }

    /// What the client does when a message comes, or none for a while. Says for how long it reads nothing then; `None`:
    /// the stream is over.
    fn turn(
        &mut self,
        shell: &Shell,
        stream: u64,
        session: &mut WatchSession<Node>,
        update: Option<WatchUpdate>,
    ) -> Option<u64> {
        // A message that comes when the stream breaks is lost.
        if self.stream != stream || self.rng.chance(BREAKS) {
            return None;
        }
        self.heard = shell.node.simulation.world.borrow().now;
        let idle = update.is_none();
        let taken = update.map_or(Ok(true), |update| self.take(shell, session, update));
        match taken {
            Ok(true) => {}
            Ok(false) => return None,
            Err(wrong) => {
                let mut world = shell.node.simulation.world.borrow_mut();
                world.violation(format!("client {} of watches: {wrong}", self.number));
                return None;
            }
        }
        let goal = shell.node.simulation.world.borrow().goal();
        match goal {
            Some(goal) => self.finish(shell, session, goal, idle),
            None => Some(self.act(shell, session)),
        }
    }

    /// Takes a message in; `false` if the member serves its clients no more.
    ///
    /// # Errors
    /// If the message is not right.
    fn take(&mut self, shell: &Shell, session: &mut WatchSession<Node>, update: WatchUpdate) -> Result<bool, String> {
        match update {
            WatchUpdate::Created { id, revision } => {
                let watch = self.watch(id)?;
                if id.0 <= self.created {
                    return Err(format!("watch {} was created after watch {}", id.0, self.created));
                }
                self.created = id.0;
                if let Some(promised) = self.promised.remove(&id) {
                    promised.judge(revision.0, shell)?;
                }
                let mut world = shell.node.simulation.world.borrow_mut();
                world.checker.watch_exists(watch, revision.0);
            }
            WatchUpdate::Events { id, events, revision } => self.got(shell, id, &events, revision)?,
            WatchUpdate::Progress { id: Some(id), revision } => self.got(shell, id, &[], revision)?,
            WatchUpdate::Progress { id: None, revision } => {
                // It may be for a later question, whose answer is at least as new.
                if let Some(promised) = self.questions.pop_front() {
                    promised.judge(revision.0, shell)?;
                }
                let known = self.watches.keys().filter(|id| id.0 <= self.created);
                let known: Vec<WatchId> = known.copied().collect();
                for id in known {
                    self.got(shell, id, &[], revision)?;
                }
            }
            WatchUpdate::Ended {
                end: WatchEnd::Stopped, ..
            } => return Ok(false),
            WatchUpdate::Ended { id, end, .. } => {
                let watch = self.watch(id)?;
                self.watches.remove(&id);
                if let WatchEnd::Compacted(Revision(compacted)) = end {
                    let rest = {
                        let mut world = shell.node.simulation.world.borrow_mut();
                        world.counts.outrun += 1;
                        world.checker.watch_is_compacted(watch, compacted)?
                    };
                    self.create(shell, session, rest);
                }
            }
        }
        Ok(true)
    }

    /// The number of a watch about which a message comes.
    fn watch(&self, id: WatchId) -> Result<usize, String> {
        let watch = self.watches.get(&id).copied();
        watch.ok_or_else(|| format!("a message about watch {}, which has ended", id.0))
    }

    fn got(&self, shell: &Shell, id: WatchId, events: &[Arc<SharedEvent>], upto: Revision) -> Result<(), String> {
        let watch = self.watch(id)?;
        if id.0 > self.created {
            return Err(format!("watch {} goes on before it is created", id.0));
        }
        let mut world = shell.node.simulation.world.borrow_mut();
        let (now, revision) = (world.now, upto.0);
        let detail = [watch as u64, revision.unsigned_abs(), events.len() as u64];
        world.trace.note(now, self.number as u64, "watched", &detail, || {
            format!("watch {watch}: {} changes up to {revision}", events.len())
        });
        world.counts.watched += events.len() as u64;
        world.checker.watch_got(watch, events, revision)
    }

    /// Sometimes the client wants something else.
    fn act(&mut self, shell: &Shell, session: &mut WatchSession<Node>) -> u64 {
        match self.rng.below(50) {
            0 | 1 if self.watches.len() < WATCHES_MAX => {
                let spec = self.draw(shell);
                let watch = shell.node.simulation.world.borrow_mut().checker.watch(spec);
                self.create(shell, session, watch);
            }
            2 if self.watches.len() > 1 => {
                let watches: Vec<WatchId> = self.watches.keys().skip(1).copied().collect();
                if let Some(id) = self.rng.pick(&watches) {
                    self.cancel(session, *id);
                }
            }
            3 if self.has_answer(shell) => {
                self.questions.push_back(Promised::now(shell));
                session.request_progress();
            }
            4 | 5 => return self.rng.below(REST_MAX),
            _ => {}
        }
        0
    }

    fn cancel(&mut self, session: &mut WatchSession<Node>, id: WatchId) {
        session.cancel(id);
        self.watches.remove(&id);
        self.promised.remove(&id);
    }

    /// Whether the client knows what it last asked for: every watch has come as far as it was promised.
    fn has_answer(&self, shell: &Shell) -> bool {
        let Some(promised) = self.questions.back() else {
            return true;
        };
        let checker = &shell.node.simulation.world.borrow().checker;
        let mut watches = self.watches.values();
        watches.all(|watch| !checker.is_behind(*watch, promised.revision))
    }

    /// Nothing more is written. The client asks until it knows that it has everything.
    fn finish(&mut self, shell: &Shell, session: &mut WatchSession<Node>, goal: i64, idle: bool) -> Option<u64> {
        let complete: Vec<WatchId> = {
            let checker = &shell.node.simulation.world.borrow().checker;
            let complete = self
                .watches
                .iter()
                .filter(|(_, watch)| !checker.is_behind(**watch, goal));
            complete.map(|(id, _)| *id).collect()
        };
        // As in etcd, a member does not say how far all watches are while one of them waits for its first revision, and
        // a complete one that went on with another stream does.
        for id in complete {
            self.cancel(session, id);
        }
        if self.watches.is_empty() {
            self.done = true;
            return None;
        }
        if idle {
            session.request_progress();
        }
        Some(0)
    }
}
