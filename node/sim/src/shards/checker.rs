//! Checks the result of a run: all answers to clients must be strictly serializable, and no write may be lost.
//!
//! The truth is what state machines did: the keys that each revision changed, read from the first state machine that
//! applied it. Every answer must agree with it, and with the times of the request and the answer: a write that was
//! acknowledged before another one began has the smaller revision; a range at a revision shows all writes up to there
//! and no others, and no later write had been acknowledged when it began; a transaction's keys change together.
//! Besides, the history of each key must be linearizable, by the same search as for a single group (`crate::lin`).
//!
//! `watched` compares the same truth with what watches got, and `leased` with what leases promise.

mod answers;
mod batches;
mod headers;
mod leased;
mod watched;

pub(crate) use leased::{Leases, Moment, lease_of, leased_key};

use crate::history::{ClientId, Event, Expect, History, Op, Outcome, Reply, Seen};
use crate::lin;
use crate::testbed::Counts;
use crate::world::process::Store;
use althing_raft::ids::GroupId;
use althing_store::ops::{Command, Decision, KeyRange, OpError, OpResult, Range, Revision, ShardCommand, ShardResult};
use althing_store::{ApplyItem, CommandResult, Locks};
use bytes::Bytes;
use leased::may_have_lease;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use watched::Watched;

/// A client's request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Ask {
    /// An operation on one key.
    One(Op),
    /// Writes several keys at once, if the comparison holds.
    Txn {
        puts: BTreeMap<String, String>,
        expect: Option<(String, Expect)>,
    },
    /// All keys at one moment.
    Range,
    /// A read in another way.
    Look(Wanted),
    /// Compacts the history.
    Compact { revision: i64 },
}

/// A read at a revision that the client names, or a serializable read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Wanted {
    /// The key; `None` for all keys.
    pub(crate) key: Option<String>,
    pub(crate) revision: Option<i64>,
    pub(crate) serializable: bool,
}

/// The answer to a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Told {
    One(Reply),
    /// The transaction ran, at this revision.
    Done {
        revision: i64,
    },
    /// The comparison did not hold.
    NotDone {
        revision: i64,
    },
    /// The keys at a revision.
    Keys {
        revision: i64,
        kvs: BTreeMap<String, Seen>,
    },
    /// The history is compacted.
    Compacted {
        revision: i64,
    },
    /// Refused because of the revision that the request names.
    Refused(OpError),
}

/// How a request ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum End {
    Ok(Told),
    /// It had no effect and never will.
    Failed(String),
    /// It may have taken effect, or may yet.
    Unknown(String),
}

struct Call {
    client: u32,
    ask: Ask,
    invoked: u64,
    end: Option<(u64, End)>,
}

/// The keys that a revision changed, with their new values; `None` for a deletion.
type Effects = BTreeMap<String, Option<String>>;

/// All keys of a group.
pub(crate) type Keys = BTreeMap<String, Seen>;

/// Collects requests, answers and changes during a run, and judges them at its end.
#[derive(Default)]
pub(crate) struct Checker {
    calls: Vec<Call>,
    truth: BTreeMap<i64, Effects>,
    looked_at: BTreeSet<(GroupId, i64)>,
    newest: i64,
    batches: batches::PreparedBatches,
    /// By the numbers that clients know.
    watches: Vec<Watched>,
    pub(crate) leases: Leases,
    /// All keys as the groups have them at the end of a completed run.
    pub(crate) final_keys: Keys,
}

fn text(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// All keys of a group as of a revision.
pub(crate) fn keys_of(store: &Store, revision: Option<i64>) -> Option<Keys> {
    let keys = KeyRange::Part {
        start: Bytes::new(),
        end: None,
        span: store.shard_range().span,
    };
    let range = Range {
        revision: revision.map(Revision),
        ..Range::of(keys)
    };
    let (_, found) = store.range_with(&range, Locks::Ignore).ok()?.ok()?;
    let keys = found.kvs.iter().map(|kv| {
        let seen = Seen {
            value: text(&kv.value),
            mod_revision: kv.mod_revision.0,
            version: kv.version,
        };
        (text(&kv.key), seen)
    });
    Some(keys.collect())
}

/// The revision that a command created, if it created one.
pub(crate) fn written(item: &ApplyItem, result: &CommandResult) -> Option<Revision> {
    match (item, result.result.as_ref().ok()?) {
        (
            ApplyItem::Command {
                command:
                    Command::Shard(ShardCommand::Finish {
                        decision: Decision::Commit { revision, .. },
                        ..
                    }),
                ..
            },
            OpResult::Shard(ShardResult::Finished(Some(_))),
        ) => Some(*revision),
        (_, OpResult::Put { .. } | OpResult::Delete { .. } | OpResult::Txn { .. }) => Some(result.revision),
        (_, OpResult::Range(_) | OpResult::Compact | OpResult::Lease { .. } | OpResult::Shard(_)) => None,
    }
}

/// Whether a key's state is as expected.
fn holds(expect: &Expect, state: Option<&(i64, String)>) -> bool {
    match (expect, state) {
        (Expect::Absent, state) => state.is_none(),
        (Expect::ModRevision(_) | Expect::Value(_), None) => false,
        (Expect::ModRevision(revision), Some((at, _))) => revision == at,
        (Expect::Value(value), Some((_, present))) => value == present,
    }
}

impl Checker {
    pub(crate) fn begin(&mut self, client: u32, ask: Ask, now: u64) -> usize {
        self.calls.push(Call {
            client,
            ask,
            invoked: now,
            end: None,
        });
        self.calls.len() - 1
    }

    pub(crate) fn end(&mut self, call: usize, end: End, now: u64) {
        if let End::Ok(told) = &end {
            self.newest = self.newest.max(told.header().unwrap_or_default());
        }
        self.calls[call].end = Some((now, end));
    }

    /// Adds the changes of a revision that a state machine has just applied. `before`: its keys before that, if it has
    /// applied nothing else since. Returns an error if other state machines made different changes, or if a lease has
    /// ended too early.
    pub(crate) fn applied(
        &mut self,
        group: GroupId,
        stores: &[&Store],
        Revision(revision): Revision,
        before: Option<&Keys>,
        now: Moment,
    ) -> Option<String> {
        if revision < 2 || self.looked_at.contains(&(group, revision)) {
            return None;
        }
        for store in stores {
            let (before, after) = match (keys_of(store, Some(revision - 1)), keys_of(store, Some(revision))) {
                (Some(before), Some(after)) => (before, after),
                // A cross-shard transaction may be finished after its revision was compacted.
                (None, _) | (_, None) => match (before, keys_of(store, None)) {
                    (Some(before), Some(after)) => (before.clone(), after),
                    (None, Some(mut latest)) => {
                        latest.retain(|_, seen| seen.mod_revision == revision);
                        (Keys::new(), latest)
                    }
                    (_, None) => continue,
                },
            };
            let changed = after.iter().filter(|(key, seen)| before.get(*key) != Some(seen));
            let mut effects: Effects = changed
                .map(|(key, seen)| (key.clone(), Some(seen.value.clone())))
                .collect();
            let gone = before.keys().filter(|key| !after.contains_key(*key));
            effects.extend(gone.map(|key| (key.clone(), None)));
            effects.retain(|key, _| key.starts_with('k'));
            if effects.is_empty() {
                continue;
            }
            self.looked_at.insert((group, revision));
            let early = self.keys_gone(&effects, revision, now);
            if early.is_some() {
                return early;
            }
            let known = self.truth.entry(revision).or_default();
            for (key, value) in effects {
                let first = known.entry(key.clone()).or_insert_with(|| value.clone());
                if *first != value {
                    return Some(format!(
                        "revision {revision} of key {key} is {value:?} in group {group} and {first:?} elsewhere"
                    ));
                }
            }
        }
        None
    }

    /// All errors. For an incomplete run, only those that no later event could explain.
    pub(crate) fn verdict(&self, whole: bool, now: u64, counts: &mut Counts) -> Vec<String> {
        let mut broken = Vec::new();
        for call in &self.calls {
            match &call.end {
                Some((_, End::Ok(_))) => counts.ok += 1,
                Some((_, End::Failed(_))) => counts.failed += 1,
                Some((_, End::Unknown(_))) | None => counts.unknown += 1,
            }
        }
        let writes = self.writes(whole, &mut broken);
        self.real_time(&writes, &mut broken);
        self.ranges(whole, &writes, &mut broken);
        self.headers(&mut broken);
        self.watched_changes(&mut broken);
        self.ends_of_leases(&mut broken);
        counts.expired += self.leases.expired();
        if whole {
            self.contents(&mut broken);
            self.comparisons(&writes, &mut broken);
            self.nothing_lost(&mut broken);
        }
        broken.extend(self.each_key(now));
        broken
    }

    /// The revision that each request wrote, as far as it is known.
    fn writes(&self, whole: bool, broken: &mut Vec<String>) -> BTreeMap<usize, i64> {
        // Every value is written only once.
        let by_value: BTreeMap<&String, i64> = self
            .truth
            .iter()
            .flat_map(|(revision, effects)| effects.values().flatten().map(|value| (value, *revision)))
            .collect();
        let mut writes: BTreeMap<usize, i64> = BTreeMap::new();
        let mut writers: BTreeMap<i64, usize> = BTreeMap::new();
        for (number, call) in self.calls.iter().enumerate() {
            let effects = call.ask.effects();
            let told = match &call.end {
                Some((_, End::Ok(told))) => told.wrote(),
                Some((_, End::Failed(_) | End::Unknown(_))) | None => None,
            };
            let happened = effects
                .values()
                .flatten()
                .find_map(|value| by_value.get(value).copied());
            if let (Some((_, End::Failed(why))), Some(revision)) = (&call.end, happened) {
                broken.push(format!(
                    "{:?} certainly failed ({why}) and happened at revision {revision}",
                    call.ask
                ));
            }
            if let (Some((_, End::Ok(Told::NotDone { .. } | Told::One(Reply::NotSwapped { .. })))), Some(revision)) =
                (&call.end, happened)
            {
                broken.push(format!(
                    "{:?} did nothing and happened at revision {revision}",
                    call.ask
                ));
            }
            let Some(revision) = told.or(happened) else { continue };
            writes.insert(number, revision);
            if let Some(other) = writers.insert(revision, number) {
                broken.push(format!(
                    "revision {revision} is of {:?} and of {:?}",
                    self.calls[other].ask, call.ask
                ));
            }
            // Only applied writes are acknowledged; transactions in progress may be half applied.
            let found = self.truth.get(&revision);
            if (told.is_some() || whole) && found != Some(&effects) {
                broken.push(format!(
                    "{:?} is revision {revision}, which changed {found:?}",
                    call.ask
                ));
            }
        }
        writes
    }

    /// Checks that a write which was acknowledged before another one began has the smaller revision.
    fn real_time(&self, writes: &BTreeMap<usize, i64>, broken: &mut Vec<String>) {
        let mut acknowledged: Vec<(u64, i64, usize)> = writes
            .iter()
            .filter_map(|(number, revision)| match &self.calls[*number].end {
                Some((at, End::Ok(_))) => Some((*at, *revision, *number)),
                Some((_, End::Failed(_) | End::Unknown(_))) | None => None,
            })
            .collect();
        acknowledged.sort_unstable();
        let mut by_start: Vec<(u64, i64, usize)> = writes
            .iter()
            .map(|(number, revision)| (self.calls[*number].invoked, *revision, *number))
            .collect();
        by_start.sort_unstable();
        let mut earlier = acknowledged.into_iter().peekable();
        let mut highest: Option<(i64, usize)> = None;
        for (invoked, revision, number) in by_start {
            while let Some((_, revision, number)) = earlier.next_if(|(at, _, _)| *at < invoked) {
                highest = highest.max(Some((revision, number)));
            }
            if let Some((before, other)) = highest.filter(|(before, _)| *before >= revision) {
                return broken.push(format!(
                    "{:?} has revision {revision} and began after {:?} of revision {before} was acknowledged",
                    self.calls[number].ask, self.calls[other].ask
                ));
            }
        }
    }

    /// The last revision that changed anything.
    pub(crate) fn last_revision(&self) -> i64 {
        self.truth.last_key_value().map_or(1, |(revision, _)| *revision)
    }

    /// The last change of a key before a revision, and its revision; `None` as the value is a deletion.
    fn change_before(&self, key: &str, revision: i64) -> Option<(i64, Option<&String>)> {
        let mut earlier = self.truth.range(..revision).rev();
        earlier.find_map(|(revision, effects)| Some((*revision, effects.get(key)?.as_ref())))
    }

    /// The keys after all writes up to a revision.
    fn replay(&self, upto: i64) -> BTreeMap<&String, (i64, String)> {
        let mut state = BTreeMap::new();
        for (revision, effects) in self.truth.range(..=upto) {
            for (key, value) in effects {
                match value {
                    Some(value) => drop(state.insert(key, (*revision, value.clone()))),
                    None => drop(state.remove(key)),
                }
            }
        }
        state
    }

    fn ranges(&self, whole: bool, writes: &BTreeMap<usize, i64>, broken: &mut Vec<String>) {
        for call in &self.calls {
            let (Ask::Range, Some((returned, End::Ok(Told::Keys { revision, kvs })))) = (&call.ask, &call.end) else {
                continue;
            };
            for (number, at) in writes {
                let write = &self.calls[*number];
                if let Some((done, End::Ok(_))) = &write.end
                    && *done < call.invoked
                    && at > revision
                {
                    broken.push(format!(
                        "a range as of revision {revision} began after {:?} of revision {at} was acknowledged",
                        write.ask
                    ));
                }
                if write.invoked > *returned && at <= revision {
                    broken.push(format!(
                        "a range as of revision {revision} ended before {:?} of revision {at} began",
                        write.ask
                    ));
                }
            }
            let replayed = self.replay(*revision);
            let shown: BTreeMap<&String, (i64, String)> = kvs
                .iter()
                .map(|(key, seen)| (key, (seen.mod_revision, seen.value.clone())))
                .collect();
            // A state machine that shows a write has applied it.
            if replayed != shown && whole {
                broken.push(format!(
                    "a range as of revision {revision} shows {shown:?}, and all writes up to there make {replayed:?}"
                ));
            }
        }
    }

    /// Checks that the comparison of each write held at the revision before it.
    fn comparisons(&self, writes: &BTreeMap<usize, i64>, broken: &mut Vec<String>) {
        for (number, revision) in writes {
            let call = &self.calls[*number];
            let (key, expect) = match &call.ask {
                Ask::One(Op::CompareAndSwap { key, expect, .. }) => (key, expect),
                Ask::Txn {
                    expect: Some((key, expect)),
                    ..
                } => (key, expect),
                Ask::One(Op::Put { .. } | Op::Get { .. } | Op::Delete { .. })
                | Ask::Txn { expect: None, .. }
                | Ask::Range
                | Ask::Look(_)
                | Ask::Compact { .. } => continue,
            };
            let state = self.replay(revision - 1);
            if !holds(expect, state.get(key)) {
                broken.push(format!(
                    "{:?} happened at revision {revision}, before which key {key} was {:?}",
                    call.ask,
                    state.get(key)
                ));
            }
        }
    }

    fn nothing_lost(&self, broken: &mut Vec<String>) {
        let replayed = self.replay(i64::MAX);
        let found: BTreeMap<&String, (i64, String)> = self
            .final_keys
            .iter()
            .map(|(key, seen)| (key, (seen.mod_revision, seen.value.clone())))
            .collect();
        if replayed != found {
            broken.push(format!("the end has {found:?}, and all writes make {replayed:?}"));
        }
    }

    /// Checks the history of each key by itself.
    fn each_key(&self, now: u64) -> Vec<String> {
        let mut histories: BTreeMap<String, Vec<Event>> = BTreeMap::new();
        for call in &self.calls {
            let (returned_ns, outcomes) = match &call.end {
                Some((at, end)) => (*at, call.ask.by_key(end)),
                None => (now, call.ask.by_key(&End::Unknown("the run ended first".to_owned()))),
            };
            // Keys with leases also end without a client's request. `leased` checks those.
            for (op, outcome) in outcomes.into_iter().filter(|(op, _)| !may_have_lease(op.key())) {
                histories.entry(op.key().to_owned()).or_default().push(Event {
                    client: ClientId(call.client),
                    op,
                    invoked_ns: call.invoked,
                    returned_ns,
                    outcome,
                });
            }
        }
        let judged = histories.into_values().map(|events| {
            let history = History { events };
            match lin::check(&history, lin::Options::default()) {
                lin::Verdict::Linearizable => None,
                verdict @ (lin::Verdict::Violated(_) | lin::Verdict::Undecided(_)) => Some(verdict.to_string()),
            }
        });
        judged.flatten().collect()
    }
}

impl Told {
    /// The revision that the request created.
    fn wrote(&self) -> Option<i64> {
        match self {
            Self::One(reply) => reply.wrote().then(|| reply.revision()),
            Self::Done { revision } => Some(*revision),
            Self::NotDone { .. } | Self::Keys { .. } | Self::Compacted { .. } | Self::Refused(_) => None,
        }
    }
}

impl Ask {
    /// The revision that the client names.
    fn names(&self) -> Option<i64> {
        match self {
            Self::Look(wanted) => wanted.revision,
            Self::Compact { revision } => Some(*revision),
            Self::One(_) | Self::Txn { .. } | Self::Range => None,
        }
    }

    /// The changes that the request makes if it takes effect.
    fn effects(&self) -> Effects {
        match self {
            Self::One(Op::Put { key, value } | Op::CompareAndSwap { key, value, .. }) => {
                [(key.clone(), Some(value.clone()))].into()
            }
            Self::One(Op::Delete { key }) => [(key.clone(), None)].into(),
            Self::One(Op::Get { .. }) | Self::Range | Self::Look(_) | Self::Compact { .. } => Effects::new(),
            Self::Txn { puts, .. } => puts
                .iter()
                .map(|(key, value)| (key.clone(), Some(value.clone())))
                .collect(),
        }
    }

    /// The request as operations on single keys, with their outcomes.
    fn by_key(&self, end: &End) -> Vec<(Op, Outcome)> {
        let told = match end {
            End::Ok(told) => told,
            End::Failed(_) => return Vec::new(),
            End::Unknown(error) => {
                let unknown = || Outcome::Unknown { error: error.clone() };
                return match self {
                    Self::One(op) => vec![(op.clone(), unknown())],
                    Self::Txn { puts, .. } => puts.iter().map(|put| (put_of(put), unknown())).collect(),
                    Self::Range | Self::Look(_) | Self::Compact { .. } => Vec::new(),
                };
            }
        };
        let ok = |reply| Outcome::Ok { reply };
        match (self, told) {
            (Self::One(op), Told::One(reply)) => vec![(op.clone(), ok(reply.clone()))],
            (Self::Txn { puts, .. }, Told::Done { revision }) => {
                let reply = Reply::Put { revision: *revision };
                puts.iter().map(|put| (put_of(put), ok(reply.clone()))).collect()
            }
            (Self::Range, Told::Keys { revision, kvs }) => {
                let get = |(key, seen): (&String, &Seen)| {
                    let reply = Reply::Get {
                        revision: *revision,
                        seen: Some(seen.clone()),
                    };
                    (Op::Get { key: key.clone() }, ok(reply))
                };
                kvs.iter().map(get).collect()
            }
            (Self::One(_) | Self::Txn { .. } | Self::Range | Self::Look(_) | Self::Compact { .. }, _) => Vec::new(),
        }
    }
}

fn put_of((key, value): (&String, &String)) -> Op {
    Op::Put {
        key: key.clone(),
        value: value.clone(),
    }
}
