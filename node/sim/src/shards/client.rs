//! Clients: each does one operation after another at some node, and records its answers.

use super::checker::{Ask, End, Told, Wanted, lease_of};
use super::member::Shell;
use super::{Simulation, World, waiting};
use crate::history::{Expect, Op, Reply, Seen};
use crate::one_group::clients::{command, compare, put, reply_of, seen};
use crate::rng::Rng;
use crate::testbed::conditions::MS;
use crate::testbed::decision::Planned;
use crate::world::task::{promise, within};
use althing_routing::platform::Env as _;
use althing_shard::route::ReadConsistency;
use althing_store::ops::{Command, KeyRange, Op as StoreOp, OpError, OpResult, Put, Range, RangeResult, Revision, Txn};
use althing_store::{CommandResult, KeyspaceError};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Delay from a client to its node.
const CLIENT_DELAY: u64 = MS / 20;
/// When a client that finds no running process tries again.
const RETRY: u64 = 100 * MS;
/// Operations that a client may still do after everything is repaired.
const CALM_OPERATIONS: u32 = 10;

struct Client {
    number: u32,
    rng: Rng,
    machine: usize,
    written: u32,
    /// The last known state of each key, for comparisons.
    known: BTreeMap<String, Seen>,
}

/// Runs a client to the end of its operations.
pub(crate) async fn act(simulation: Rc<Simulation>, number: usize) {
    let mut client = Client {
        number: u32::try_from(number).expect("invariant: few clients"),
        rng: Rng::split(simulation.seed, "client", number as u64),
        machine: 0,
        written: 0,
        known: BTreeMap::new(),
    };
    let repeats = simulation.world.borrow().repeats.clone();
    match repeats {
        Some(case) => {
            for request in case.requests.iter().filter(|request| request.client == number) {
                let wait = request.at_ns.saturating_sub(simulation.world.borrow().now);
                simulation.sleep(None, wait).await;
                client.machine = request.machine;
                client.request(&simulation, request.op.clone()).await;
            }
        }
        None => draw_operations(&mut client, &simulation).await,
    }
    simulation.world.borrow_mut().clients_busy -= 1;
}

async fn draw_operations(client: &mut Client, simulation: &Rc<Simulation>) {
    let (mut left, think_max) = {
        let world = simulation.world.borrow();
        (
            world.scenario.conditions.operations,
            world.scenario.conditions.think_max,
        )
    };
    while simulation.world.borrow().awaits_split() {
        simulation.sleep(None, RETRY).await;
    }
    let mut calm = false;
    while left > 0 {
        if !calm && simulation.world.borrow().calm_at.is_some() {
            calm = true;
            left = left.min(CALM_OPERATIONS);
        }
        let think = client.rng.below(if calm { MS } else { think_max });
        simulation.sleep(None, think).await;
        match client.operation(simulation).await {
            true => left -= 1,
            false => drop(simulation.sleep(None, RETRY).await),
        }
    }
}

impl Client {
    /// Does one operation; `false` if no node runs.
    async fn operation(&mut self, simulation: &Rc<Simulation>) -> bool {
        let (running, sticky) = {
            let world = simulation.world.borrow();
            (world.running(), world.scenario.conditions.sticky)
        };
        if !running.contains(&self.machine) || !self.rng.chance(sticky) {
            match self.rng.pick(&running) {
                Some(machine) => self.machine = *machine,
                None => return false,
            }
        }
        let hot = simulation.world.borrow().scenario.hot;
        let ask = if hot {
            self.written += 1;
            waiting::next(self.number, self.written, &mut self.rng)
        } else {
            self.next(simulation)
        };
        self.request(simulation, ask).await;
        true
    }

    async fn request(&mut self, simulation: &Rc<Simulation>, ask: Ask) {
        let invoked = simulation.world.borrow().now;
        let call = {
            let mut world = simulation.world.borrow_mut();
            let (now, number, machine) = (world.now, self.number, self.machine);
            world
                .trace
                .note(now, u64::from(number), "client", &[machine as u64], || {
                    format!("at {machine}: {ask:?}")
                });
            world.record.borrow_mut().requests.push(Planned {
                at_ns: now,
                client: number as usize,
                machine,
                op: ask.clone(),
            });
            world.checker.begin(number, ask.clone(), now)
        };
        simulation.sleep(None, CLIENT_DELAY).await;
        let end = ask_at(simulation, self.machine, ask.clone()).await;
        self.learn(&ask, &end);
        let mut world = simulation.world.borrow_mut();
        let now = world.now;
        let what = match &end {
            End::Ok(_) => "ok",
            End::Failed(_) => "failed",
            End::Unknown(_) => "unknown",
        };
        world
            .trace
            .note(now, u64::from(self.number), what, &[], || format!("{end:?}"));
        if world.scenario.hot
            && let Some(text) = waiting::check_wait(self.number, &ask, &end, invoked, now)
        {
            world.violation(text);
        }
        world.checker.end(call, end, now);
    }

    fn key(&mut self, keys: u64) -> String {
        format!("k{:02}", self.rng.below(keys))
    }

    fn value(&mut self) -> String {
        self.written += 1;
        format!("{}-{}", self.number, self.written)
    }

    fn expect(&mut self, key: &str) -> Expect {
        match self.known.get(key) {
            Some(seen) if self.rng.chance(500) => Expect::Value(seen.value.clone()),
            Some(seen) => Expect::ModRevision(seen.mod_revision),
            None => Expect::Absent,
        }
    }

    /// A revision that existed, exists, or never will.
    fn revision(&mut self, simulation: &Simulation) -> i64 {
        let newest = simulation.world.borrow().checker.newest_header().max(1);
        let some = i64::try_from(self.rng.below(40)).expect("invariant: a small number");
        match self.rng.below(8) {
            0..4 => (newest - some).max(1),
            4..6 => newest,
            6 => newest + some,
            _ => 1_000_000_000_000,
        }
    }

    fn next(&mut self, simulation: &Simulation) -> Ask {
        let (keys, transactions) = {
            let world = simulation.world.borrow();
            (world.scenario.conditions.keys, world.scenario.transactions)
        };
        let key = self.key(keys);
        if simulation.world.borrow().scenario.contended && self.rng.chance(600) {
            let pair = [0, keys - 1].map(|number| format!("k{number:02}"));
            let compared = if pair.contains(&key) { key } else { pair[0].clone() };
            let expect = self.rng.chance(500).then(|| (compared.clone(), self.expect(&compared)));
            return Ask::Txn {
                puts: pair.map(|key| (key, self.value())).into(),
                expect,
            };
        }
        match self.rng.below(24) {
            0..6 => Ask::One(Op::Put {
                value: self.value(),
                key,
            }),
            6..10 => Ask::One(Op::Get { key }),
            10..12 => Ask::One(Op::Delete { key }),
            12..14 => Ask::One(Op::CompareAndSwap {
                expect: self.expect(&key),
                value: self.value(),
                key,
            }),
            14..17 if transactions => {
                let mut puts = BTreeMap::from([(key.clone(), self.value())]);
                for _ in 0..self.rng.between(1, 2) {
                    let key = self.key(keys);
                    puts.entry(key).or_insert_with(|| self.value());
                }
                let expect = self.rng.chance(400).then(|| {
                    let key = self.key(keys);
                    let expect = self.expect(&key);
                    (key, expect)
                });
                Ask::Txn { puts, expect }
            }
            20..23 => Ask::Look(Wanted {
                key: self.rng.chance(600).then_some(key),
                revision: self.rng.chance(700).then(|| self.revision(simulation)),
                serializable: self.rng.chance(500),
            }),
            23 => Ask::Compact {
                revision: self.revision(simulation),
            },
            _ => Ask::Range,
        }
    }

    fn learn(&mut self, ask: &Ask, end: &End) {
        let End::Ok(told) = end else { return };
        match (ask, told) {
            (Ask::One(op), Told::One(reply)) => {
                let seen = match (op, reply) {
                    (_, Reply::Get { seen, .. } | Reply::NotSwapped { seen, .. }) => seen.clone(),
                    (
                        Op::Put { value, .. } | Op::CompareAndSwap { value, .. },
                        Reply::Put { revision } | Reply::Swapped { revision },
                    ) => Some(wrote(value, *revision)),
                    (Op::Get { .. } | Op::Delete { .. } | Op::Put { .. } | Op::CompareAndSwap { .. }, _) => None,
                };
                match seen {
                    Some(seen) => self.known.insert(op.key().to_owned(), seen),
                    None => self.known.remove(op.key()),
                };
            }
            (Ask::Txn { puts, .. }, Told::Done { revision }) => {
                let seen = puts.iter().map(|(key, value)| (key.clone(), wrote(value, *revision)));
                self.known.extend(seen);
            }
            (Ask::Range, Told::Keys { kvs, .. }) => self.known.clone_from(kvs),
            (Ask::One(_) | Ask::Txn { .. } | Ask::Range | Ask::Look(_) | Ask::Compact { .. }, _) => {}
        }
    }
}

fn wrote(value: &str, revision: i64) -> Seen {
    Seen {
        value: value.to_owned(),
        mod_revision: revision,
        version: 0,
    }
}

fn all() -> Range {
    Range::of(KeyRange::From(Bytes::new()))
}

fn one(key: &str) -> Range {
    Range::of(KeyRange::Single(key.to_owned().into()))
}

fn keys((Revision(revision), found): (Revision, RangeResult)) -> Option<Told> {
    let kvs = found
        .kvs
        .iter()
        .map(|kv| (String::from_utf8_lossy(&kv.key).into_owned(), seen(kv)));
    Some(Told::Keys {
        revision,
        kvs: kvs.collect(),
    })
}

/// A refusal because of the revision counts as an answer.
fn refused(told: Result<Option<Told>, KeyspaceError>) -> Result<Option<Told>, KeyspaceError> {
    match told {
        Err(KeyspaceError::Op(error @ (OpError::Compacted | OpError::FutureRevision))) => {
            Ok(Some(Told::Refused(error)))
        }
        told => told,
    }
}

impl World {
    /// Clients that are to contend across shards would be done before there are two.
    fn awaits_split(&self) -> bool {
        (self.scenario.hot || self.scenario.contended) && self.counts.births == 0 && self.calm_at.is_none()
    }
}

/// Has a machine's process do something for a client.
///
/// # Errors
/// If there is no answer.
pub(super) async fn serve_at<T, W>(
    simulation: &Rc<Simulation>,
    machine: usize,
    work: impl FnOnce(Rc<Shell>) -> W,
) -> Result<T, End>
where
    T: 'static,
    W: Future<Output = T> + 'static,
{
    let (boot, patience) = {
        let world = simulation.world.borrow();
        (world.machines[machine].boot, world.scenario.client_patience())
    };
    let Some(shell) = simulation.shell(machine, boot) else {
        return Err(End::Failed("no process listens".to_owned()));
    };
    let (said, answer) = promise();
    let work = work(shell);
    simulation
        .tasks
        .spawn(Some(machine), async move { said.keep(work.await) });
    match within(answer, simulation.sleep(None, patience)).await {
        Some(Some(answer)) => Ok(answer),
        Some(None) => Err(End::Unknown("the connection broke".to_owned())),
        None => Err(End::Unknown("the client timed out".to_owned())),
    }
}

/// A machine's answer to a client.
async fn ask_at(simulation: &Rc<Simulation>, machine: usize, ask: Ask) -> End {
    let served = serve_at(simulation, machine, |shell| async move { serve(&shell, ask).await });
    match served.await {
        Ok(end) | Err(end) => end,
    }
}

/// The same, recorded for the checker.
pub(crate) async fn ask_recorded(simulation: &Rc<Simulation>, client: usize, machine: usize, ask: Ask) -> End {
    let call = {
        let mut world = simulation.world.borrow_mut();
        let (client, now) = (u32::try_from(client).expect("invariant: few clients"), world.now);
        world.checker.begin(client, ask.clone(), now)
    };
    let end = ask_at(simulation, machine, ask).await;
    let mut world = simulation.world.borrow_mut();
    let now = world.now;
    world.checker.end(call, end.clone(), now);
    end
}

/// A client's transaction in the store's form.
fn transaction(puts: &BTreeMap<String, String>, expect: Option<&(String, Expect)>) -> Txn {
    Txn {
        compares: expect.iter().map(|(key, expect)| compare(key, expect)).collect(),
        success: puts.iter().map(|(key, value)| StoreOp::Put(put(key, value))).collect(),
        failure: Vec::new(),
    }
}

/// A write in the store's form. A key gets the lease that its value names.
fn with_lease(op: &Op, command: Command) -> Command {
    match (op, command) {
        (Op::Put { value, .. }, Command::Put(put)) => Command::Put(Put {
            lease: Some(lease_of(value).unwrap_or_default()),
            ..put
        }),
        (_, command) => command,
    }
}

/// Serves a client's request at its node.
async fn serve(shell: &Shell, ask: Ask) -> End {
    let keyspace = &shell.keyspace;
    match keyspace.admit() {
        Ok(wait) if wait.is_zero() => {}
        Ok(wait) => shell.node.sleep(wait).await,
        // It never had an effect.
        Err(failure) => return End::Failed(format!("{failure:?}")),
    }
    let done = match &ask {
        Ask::One(op) => match command(op) {
            Some(command) => {
                let executed = keyspace.execute(with_lease(op, command)).await;
                executed.map(|(revision, result)| {
                    let result = Ok(result);
                    reply_of(&CommandResult { revision, result }).map(Told::One)
                })
            }
            None => {
                let found = keyspace.range(one(op.key()), ReadConsistency::Linearizable).await;
                found.map(|(Revision(revision), found)| {
                    let seen = found.kvs.first().map(seen);
                    Some(Told::One(Reply::Get { revision, seen }))
                })
            }
        },
        Ask::Range => keyspace.range(all(), ReadConsistency::Linearizable).await.map(keys),
        Ask::Look(wanted) => {
            let range = Range {
                revision: wanted.revision.map(Revision),
                ..wanted.key.as_ref().map_or_else(all, |key| one(key))
            };
            let wish = if wanted.serializable {
                ReadConsistency::Serializable
            } else {
                ReadConsistency::Linearizable
            };
            refused(keyspace.range(range, wish).await.map(keys))
        }
        Ask::Compact { revision } => {
            let compacted = keyspace.execute(Command::Compact(Revision(*revision))).await;
            refused(compacted.map(|(Revision(revision), _)| Some(Told::Compacted { revision })))
        }
        Ask::Txn { puts, expect } => {
            let command = Command::Txn(transaction(puts, expect.as_ref()));
            keyspace
                .execute(command)
                .await
                .map(|(Revision(revision), result)| match result {
                    OpResult::Txn { succeeded: true, .. } => Some(Told::Done { revision }),
                    OpResult::Txn { succeeded: false, .. } => Some(Told::NotDone { revision }),
                    OpResult::Range(_)
                    | OpResult::Put { .. }
                    | OpResult::Delete { .. }
                    | OpResult::Compact
                    | OpResult::Lease { .. }
                    | OpResult::Shard(_) => None,
                })
        }
    };
    let writes = match &ask {
        Ask::One(op) => command(op).is_some(),
        Ask::Txn { .. } | Ask::Compact { .. } => true,
        Ask::Range | Ask::Look(_) => false,
    };
    match done {
        Ok(Some(told)) => End::Ok(told),
        Ok(None) => End::Unknown("another kind of answer".to_owned()),
        Err(failure) => match failure {
            KeyspaceError::LeaderChanged | KeyspaceError::Timeout if writes => End::Unknown(format!("{failure:?}")),
            KeyspaceError::LeaderChanged
            | KeyspaceError::Timeout
            | KeyspaceError::Op(_)
            | KeyspaceError::Access(_)
            | KeyspaceError::NoLeader
            | KeyspaceError::NotLeader
            | KeyspaceError::Learner
            | KeyspaceError::Stopped
            | KeyspaceError::TooManyRequests
            | KeyspaceError::TooLarge
            | KeyspaceError::TooManyShards { .. }
            | KeyspaceError::MemoryLimit { .. }
            | KeyspaceError::BeyondGrant { .. }
            | KeyspaceError::BadTransferee => End::Failed(format!("{failure:?}")),
        },
    }
}
