//! Random commands on the shards of a keyspace, and the changes that readers find, against a plain list of all events.

use super::{Change, FIRST, apply, make_sequenced, query, shard, sweep, txn};
use althing_raft::ids::{GroupId, MemberId};
use althing_store::ops::{Command, Decision, KeyRange, KeyValue, Revision, ShardCommand, ShardResult, TxnId};
use althing_store::watch::Event;
use althing_store::{
    ChangeQuery, Changes, ChangesEnd, HistoryHold, MemStore, Mvcc, SledOptions, SledStore, StateStore, Sweep,
};
use bytes::Bytes;
use proptest::prelude::*;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

const KEYS: [&str; 5] = ["a", "b", "c", "d", "e"];

#[derive(Clone, Debug)]
struct Read {
    shard: u8,
    keys: Keys,
    after: u8,
    events_max: usize,
    bytes_max: usize,
    prev_kv: bool,
    resolved: bool,
}

#[derive(Clone, Debug)]
enum Keys {
    Shard,
    Part,
    Range(KeyRange),
}

#[derive(Clone, Debug)]
enum Step {
    /// One command changes keys of one shard, some of them several times.
    Write(Vec<Change>),
    /// A cross-shard transaction is prepared.
    Prepare(Vec<Change>),
    /// The prepared transactions get their revisions, and are finished later.
    Decide,
    Finish(u8, bool),
    Compact(u8),
    Sweep(u8),
    WriteOut,
    Split(Bytes),
    Merge(u8),
    Reopen,
    Hold(u8, u8),
    Advance(u8),
    Release(u8),
    Read(Read),
}

fn key() -> impl Strategy<Value = Bytes> {
    proptest::sample::select(&KEYS[..]).prop_map(|key| Bytes::from_static(key.as_bytes()))
}

fn read() -> impl Strategy<Value = Read> {
    let range = prop_oneof![
        key().prop_map(KeyRange::Single),
        (key(), key()).prop_map(|(start, end)| KeyRange::Between(start, end)),
        prop_oneof![key(), Just(Bytes::new())].prop_map(KeyRange::From),
    ];
    let keys = prop_oneof![
        3 => Just(Keys::Shard),
        1 => Just(Keys::Part),
        4 => range.prop_map(Keys::Range),
    ];
    let limits = (0..6_usize, prop_oneof![0..20_usize, Just(usize::MAX)]);
    (any::<u8>(), keys, any::<u8>(), limits, any::<bool>(), any::<bool>()).prop_map(
        |(shard, keys, after, (events_max, bytes_max), prev_kv, resolved)| Read {
            shard,
            keys,
            after,
            events_max,
            bytes_max,
            prev_kv,
            resolved,
        },
    )
}

fn changes() -> impl Strategy<Value = Vec<Change>> {
    let value =
        proptest::sample::select(&["", "x", "yyyyy"][..]).prop_map(|value| Bytes::from_static(value.as_bytes()));
    let change = (key(), proptest::option::weighted(0.7, value));
    proptest::collection::vec(change, 1..5)
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        12 => changes().prop_map(Step::Write),
        3 => changes().prop_map(Step::Prepare),
        2 => Just(Step::Decide),
        4 => (any::<u8>(), proptest::bool::weighted(0.8)).prop_map(|(which, commit)| Step::Finish(which, commit)),
        2 => any::<u8>().prop_map(Step::Compact),
        3 => any::<u8>().prop_map(Step::Sweep),
        3 => Just(Step::WriteOut),
        2 => key().prop_map(Step::Split),
        2 => any::<u8>().prop_map(Step::Merge),
        1 => Just(Step::Reopen),
        2 => any::<(u8, u8)>().prop_map(|(shard, after)| Step::Hold(shard, after)),
        1 => any::<u8>().prop_map(Step::Advance),
        1 => any::<u8>().prop_map(Step::Release),
        10 => read().prop_map(Step::Read),
    ];
    proptest::collection::vec(step, 1..50)
}

/// A transaction that is prepared in one shard, and not finished.
struct Flight {
    group: GroupId,
    id: TxnId,
    changes: Vec<Change>,
    /// The shard's revision when it was prepared.
    floor: i64,
    revision: Option<i64>,
}

/// The shards of a keyspace on one engine, and the list of all events.
struct World<S> {
    store: S,
    /// In the order of their keys.
    shards: Vec<Mvcc<S>>,
    events: BTreeMap<i64, Vec<Event>>,
    present: BTreeMap<Bytes, KeyValue>,
    /// The revision up to which readers were told that they have all changes of a key.
    told: RefCell<BTreeMap<Bytes, i64>>,
    flights: Vec<Flight>,
    /// Holds, with the groups in which they count.
    holds: Vec<(HistoryHold, BTreeSet<GroupId>)>,
    /// The last revision that the sequencer gave out.
    stamp: i64,
    compacted: i64,
    /// Numbers groups, operations and transactions.
    number: u64,
}

impl<S: StateStore> World<S> {
    fn new(store: S) -> Self {
        let mvcc = Mvcc::open(store.clone(), FIRST).unwrap();
        make_sequenced(&mvcc);
        Self {
            store,
            shards: vec![mvcc],
            events: BTreeMap::new(),
            present: BTreeMap::new(),
            told: RefCell::default(),
            flights: Vec::new(),
            holds: Vec::new(),
            stamp: 1,
            compacted: -1,
            number: 100,
        }
    }

    fn next_stamp(&mut self) -> i64 {
        self.stamp += 1;
        self.stamp
    }

    fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }

    fn is_free(&self, group: GroupId) -> bool {
        self.flights.iter().all(|flight| flight.group != group)
    }

    /// The shard of the first key, and the changes that it can make now.
    fn possible(&self, mut changes: Vec<Change>) -> (usize, Vec<Change>) {
        let owns = |mvcc: &Mvcc<S>, key: &[u8]| mvcc.shard_range().owns(key);
        let at = self.shards.iter().position(|mvcc| owns(mvcc, &changes[0].0)).unwrap();
        let locked = |key: &Bytes| {
            let mut all = self.flights.iter().flat_map(|flight| &flight.changes);
            all.any(|(locked, _)| locked == key)
        };
        changes.retain(|(key, _)| owns(&self.shards[at], key) && !locked(key));
        (at, changes)
    }

    /// Adds the events of a command.
    fn record(&mut self, changes: &[Change], revision: i64) {
        let before = self.present.clone();
        let mut events = Vec::new();
        for (key, value) in changes {
            let (was, earlier) = (self.present.get(key).cloned(), before.get(key).cloned());
            let (key, mod_revision) = (key.clone(), Revision(revision));
            match (value, was) {
                (None, None) => {}
                (None, Some(_)) => {
                    self.present.remove(&key);
                    let kv = KeyValue {
                        key,
                        mod_revision,
                        ..KeyValue::default()
                    };
                    events.push(Event {
                        kv,
                        deleted: true,
                        prev_kv: earlier,
                    });
                }
                (Some(value), was) => {
                    let kv = KeyValue {
                        key,
                        create_revision: was.as_ref().map_or(mod_revision, |was| was.create_revision),
                        mod_revision,
                        version: was.map_or(1, |was| was.version + 1),
                        value: value.clone(),
                        lease: 0,
                    };
                    self.present.insert(kv.key.clone(), kv.clone());
                    let prev_kv = earlier.filter(|_| kv.create_revision != mod_revision);
                    events.push(Event {
                        kv,
                        deleted: false,
                        prev_kv,
                    });
                }
            }
        }
        for event in &events {
            let told = self.told.borrow().get(&event.kv.key).copied();
            assert!(told < Some(revision), "{event:?} comes too late, after {told:?}");
        }
        if !events.is_empty() {
            self.events.insert(revision, events);
        }
    }

    fn prepare(&mut self, changes: Vec<Change>) {
        let (at, changes) = self.possible(changes);
        let id = TxnId {
            member: MemberId(1),
            nonce: 1,
            number: self.next_number(),
        };
        let mvcc = &self.shards[at];
        let prepare = ShardCommand::Prepare {
            txn: id,
            coordinator: GroupId(99),
            part: txn(&changes),
        };
        shard(mvcc, prepare);
        self.flights.push(Flight {
            group: mvcc.group(),
            id,
            changes,
            floor: mvcc.current_revision().0,
            revision: None,
        });
    }

    fn finish(&mut self, which: u8, commit: bool) {
        if self.flights.is_empty() {
            return;
        }
        let flight = self.flights.remove(usize::from(which) % self.flights.len());
        let revision = flight.revision.unwrap_or_else(|| self.next_stamp());
        let decision = if commit {
            Decision::Commit {
                revision: Revision(revision),
                path: vec![true],
            }
        } else {
            Decision::Abort
        };
        let mvcc = self.shards.iter().find(|mvcc| mvcc.group() == flight.group).unwrap();
        let txn = flight.id;
        shard(mvcc, ShardCommand::Finish { txn, decision });
        if commit {
            self.record(&flight.changes, revision);
        }
    }

    fn compact(&mut self, back: u8) {
        let revision = self.stamp - i64::from(back % 8);
        if revision <= self.compacted {
            return;
        }
        for at in 0..self.shards.len() {
            let stamp = self.next_stamp();
            let command = Command::Compact(Revision(revision));
            apply(&self.shards[at], command, Some(stamp), None).unwrap();
        }
        self.compacted = revision;
    }

    fn split(&mut self, key: &Bytes) {
        let owner = self.shards.iter().position(|mvcc| mvcc.shard_range().owns(key));
        let at = owner.unwrap();
        let (group, present) = (self.shards[at].group(), self.shards[at].shard_range());
        if present.cut(key).is_none() || !self.is_free(group) {
            return;
        }
        let child = GroupId(self.next_number());
        let split = ShardCommand::Split {
            epoch: present.epoch,
            at: key.clone(),
            child,
        };
        shard(&self.shards[at], split);
        let born = self.shards[at].take_born().unwrap();
        self.shards.insert(at + 1, born);
        for (_, groups) in &mut self.holds {
            if groups.contains(&group) {
                groups.insert(child);
            }
        }
    }

    fn merge(&mut self, shard_number: u8) -> Result<(), TestCaseError> {
        if self.shards.len() < 2 {
            return Ok(());
        }
        let at = usize::from(shard_number) % (self.shards.len() - 1);
        let (left, right) = (self.shards[at].group(), self.shards[at + 1].group());
        if !self.is_free(left) || !self.is_free(right) {
            return Ok(());
        }
        let operation = self.next_number();
        let gone = self.shards.remove(at + 1);
        let ShardResult::Sealed { at: position } = shard(&gone, ShardCommand::Seal { operation }) else {
            panic!("not sealed")
        };
        let (mut shard_range, its) = (self.shards[at].shard_range(), gone.shard_range());
        shard_range.epoch = shard_range.epoch.max(its.epoch) + 1;
        shard_range.span.end = its.span.end;
        let merge = ShardCommand::Merge {
            operation,
            from: right,
            position,
            shard_range,
        };
        apply(&self.shards[at], Command::Shard(merge), None, Some(&gone)).unwrap();
        prop_assert_eq!(gone.changes(&query(0)).unwrap(), Err(ChangesEnd::WrongShard));
        gone.retire().unwrap();
        sweep(&gone);
        for (_, groups) in &mut self.holds {
            if groups.remove(&right) {
                groups.insert(left);
            }
        }
        // The neighbour may have deleted more history.
        let merged = &self.shards[at];
        let compacted = |hold: &HistoryHold| merged.changes(&query(hold.position().0)).unwrap().is_err();
        self.holds
            .retain(|(hold, groups)| !groups.contains(&left) || !compacted(hold));
        Ok(())
    }

    fn hold(&mut self, shard_number: u8, after: u8) {
        let mvcc = &self.shards[usize::from(shard_number) % self.shards.len()];
        let position = i64::from(after) % (self.stamp + 1);
        let hold = mvcc.hold_history(Revision(position));
        if mvcc.changes(&query(position)).unwrap().is_ok() {
            self.holds.push((hold, BTreeSet::from([mvcc.group()])));
        }
    }

    /// Whether a hold keeps the changes after a revision.
    fn is_held(&self, group: GroupId, after: i64) -> bool {
        let mut holds = self.holds.iter();
        holds.any(|(hold, groups)| groups.contains(&group) && hold.position().0 <= after)
    }

    /// Reads from a position to the end, piece by piece.
    fn read(&self, read: &Read) -> Result<(), TestCaseError> {
        let mvcc = &self.shards[usize::from(read.shard) % self.shards.len()];
        let (group, present) = (mvcc.group(), mvcc.shard_range());
        let keys = match &read.keys {
            Keys::Shard => None,
            Keys::Part => Some(KeyRange::Part {
                start: Bytes::new(),
                end: None,
                span: present.span.clone(),
            }),
            Keys::Range(keys) => Some(keys.clone()),
        };
        let wants = |key: &[u8]| keys.as_ref().is_none_or(|keys| keys.contains(key)) && present.owns(key);
        let mut query = ChangeQuery {
            keys: keys.clone(),
            after: Revision(i64::from(read.after) % (self.stamp + 3)),
            resolved: Revision(if read.resolved { self.stamp } else { 0 }),
            prev_kv: read.prev_kv,
            retained: false,
            events_max: read.events_max,
            bytes_max: read.bytes_max,
        };
        let flights = self.flights.iter().filter(|flight| flight.group == group);
        let waiting = flights.filter(|flight| flight.changes.iter().any(|(key, _)| wants(key)));
        let newest = mvcc.current_revision().max(query.resolved).0;
        let settled = waiting.map(|flight| flight.floor).fold(newest, i64::min);
        loop {
            let after = query.after.0;
            let answer = mvcc.changes(&query).unwrap();
            if keys.as_ref().is_some_and(|keys| !present.owns_all(keys)) {
                prop_assert_eq!(answer, Err(ChangesEnd::WrongShard));
                return Ok(());
            }
            if after + 1 < self.compacted && !self.is_held(group, after) {
                prop_assert_eq!(answer, Err(ChangesEnd::Compacted(Revision(self.compacted))));
                return Ok(());
            }
            let Ok(Changes { events, upto, epoch }) = answer else {
                return Err(TestCaseError::fail(format!("{answer:?} after {after}")));
            };
            prop_assert_eq!(epoch, present.epoch);
            if after >= settled {
                prop_assert_eq!((events.len(), upto.0), (0, settled));
                return Ok(());
            }
            prop_assert!(after < upto.0 && upto.0 <= settled, "{} after {}", upto, after);
            let expected = self.events.range(after + 1..=upto.0).flat_map(|(_, events)| events);
            let mut expected: Vec<Event> = expected.filter(|event| wants(&event.kv.key)).cloned().collect();
            for (found, event) in events.iter().zip(&mut expected) {
                let revision = event.kv.mod_revision.0;
                let may_be_gone = revision <= self.compacted && !self.is_held(group, revision - 2);
                if !read.prev_kv || may_be_gone && found.prev_kv.is_none() {
                    event.prev_kv = None;
                }
            }
            prop_assert_eq!(&events, &expected, "after {}", after);
            let bytes: usize = events
                .iter()
                .map(|event| event.kv.key.len() + event.kv.value.len())
                .sum();
            let one_revision =
                events.first().map(|event| event.kv.mod_revision) == events.last().map(|event| event.kv.mod_revision);
            prop_assert!(one_revision || events.len() <= read.events_max && bytes <= read.bytes_max);
            let wanted = KEYS.into_iter().filter(|key| wants(key.as_bytes()));
            for key in wanted.map(|key| Bytes::from_static(key.as_bytes())) {
                let mut told = self.told.borrow_mut();
                let told = told.entry(key).or_default();
                *told = upto.0.max(*told);
            }
            query.after = upto;
        }
    }

    fn run(&mut self, step: Step) -> Result<(), TestCaseError> {
        match step {
            Step::Write(changes) => {
                let (at, changes) = self.possible(changes);
                let stamp = self.next_stamp();
                apply(&self.shards[at], Command::Txn(txn(&changes)), Some(stamp), None).unwrap();
                self.record(&changes, stamp);
            }
            Step::Prepare(changes) => self.prepare(changes),
            Step::Decide => {
                for at in 0..self.flights.len() {
                    if self.flights[at].revision.is_none() {
                        self.flights[at].revision = Some(self.next_stamp());
                    }
                }
            }
            Step::Finish(which, commit) => self.finish(which, commit),
            Step::Compact(back) => self.compact(back),
            Step::Sweep(steps) => {
                for mvcc in &self.shards {
                    for _ in 0..steps {
                        if mvcc.compact_step().unwrap() != Sweep::More {
                            break;
                        }
                    }
                }
            }
            Step::WriteOut => self.shards.iter().for_each(|mvcc| mvcc.write_out().unwrap()),
            Step::Split(key) => self.split(&key),
            Step::Merge(shard_number) => self.merge(shard_number)?,
            Step::Reopen => {
                self.holds.clear();
                for mvcc in &mut self.shards {
                    mvcc.write_out().unwrap();
                    *mvcc = Mvcc::open(self.store.clone(), mvcc.group()).unwrap();
                }
            }
            Step::Hold(shard_number, after) => self.hold(shard_number, after),
            Step::Advance(which) => {
                if let Some((hold, _)) = self.holds.get(usize::from(which % 4)) {
                    hold.advance(Revision(hold.position().0 + 3));
                }
            }
            Step::Release(which) => {
                if usize::from(which % 4) < self.holds.len() {
                    self.holds.remove(usize::from(which % 4));
                }
            }
            Step::Read(read) => self.read(&read)?,
        }
        Ok(())
    }
}

fn run<S: StateStore>(steps: Vec<Step>, store: S) -> Result<(), TestCaseError> {
    let mut world = World::new(store);
    for step in steps {
        world.run(step)?;
    }
    while !world.flights.is_empty() {
        world.finish(0, true);
    }
    // All that is left, before and after history is deleted.
    for _ in 0..2 {
        for shard in 0..world.shards.len() {
            for after in [0, world.compacted - 1, world.stamp / 2] {
                world.read(&Read {
                    shard: u8::try_from(shard).unwrap(),
                    keys: Keys::Shard,
                    after: u8::try_from(after.max(0)).unwrap_or(u8::MAX),
                    events_max: 3,
                    bytes_max: usize::MAX,
                    prev_kv: true,
                    resolved: false,
                })?;
            }
            sweep(&world.shards[shard]);
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(1000)))]

    #[test]
    fn in_memory_every_change_is_read_once_and_in_order(steps in steps()) {
        run(steps, MemStore::default())?;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(25)))]

    #[test]
    fn over_sled_every_change_is_read_once_and_in_order(steps in steps()) {
        let dir = tempfile::tempdir().unwrap();
        let store = SledStore::open(dir.path(), SledOptions { cache_bytes: 1 << 20 }).unwrap().0;
        run(steps, store)?;
    }
}
