//! One node with the shards of a keyspace. The test splits, merges and moves them, and coordinates their transactions.

mod journal;
mod parts;
mod step;

use super::flat::{Map, Model};
use super::saved::assert_that_a_scan_finds_the_same;
use super::{Keys, meta};
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_store::ops::{
    Command, Decision, KeyRange, Op, OpError, OpResult, Partitioning, Range, Revision, RevisionSource, ShardCommand,
    ShardRange, ShardResult, Span, Txn, TxnId, Verdict,
};
use althing_store::{
    ApplyItem, CHILD_BIRTH, IndexSaving, Locks, Mvcc, StateStore, StepLength, StoreError, Sweep, groups, tidy,
};
use bytes::Bytes;
pub use journal::Journal;
pub use parts::clip;
use parts::{part_of, path_is_free, without_refused};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
pub use step::{Step, steps};

const FIRST: GroupId = GroupId::FIRST_SHARD;

/// A transaction that is prepared and not finished.
struct Flight {
    id: TxnId,
    whole: Txn,
    shards: Vec<GroupId>,
    verdicts: Vec<Vec<Vec<Verdict>>>,
    errors: Vec<Vec<[Option<OpError>; 2]>>,
    decision: Option<Decision>,
}

struct World<S> {
    store: S,
    groups: BTreeMap<GroupId, Keys<S>>,
    /// The whole log of each group, with its first index.
    logs: BTreeMap<GroupId, (u64, Vec<ApplyItem>)>,
    /// The position and the chunks of each snapshot, oldest first. A later one may lack the rows of a group that was
    /// split off before.
    snapshots: BTreeMap<GroupId, Vec<(Index, Vec<Bytes>)>>,
    /// Groups that were merged into others.
    dead: BTreeSet<GroupId>,
    model: Model,
    stamp: i64,
    operation: u64,
    flights: Vec<Flight>,
}

impl<S: StateStore> World<S> {
    fn new(store: S, partitioning: Partitioning) -> Self {
        let mvcc = Mvcc::open(store.clone(), FIRST).unwrap();
        let mut world = Self {
            store,
            groups: BTreeMap::from([(FIRST, Keys { mvcc })]),
            logs: BTreeMap::from([(FIRST, (1, Vec::new()))]),
            snapshots: BTreeMap::new(),
            dead: BTreeSet::new(),
            model: Model::sequenced(),
            stamp: 1,
            operation: 0,
            flights: Vec::new(),
        };
        let shard_range = ShardRange {
            partitioning,
            epoch: 1,
            ..ShardRange::default()
        };
        let source = RevisionSource::Sequenced;
        world
            .shard(FIRST, ShardCommand::Assign { shard_range, source })
            .unwrap();
        world
    }

    /// Present shards in the order of their spans.
    fn shards(&self) -> Vec<GroupId> {
        let mut shards: Vec<_> = self.groups.keys().filter(|group| !self.dead.contains(group)).collect();
        shards.sort_by_key(|group| self.shard_range(**group).span.start);
        shards.into_iter().copied().collect()
    }

    fn shard_range(&self, group: GroupId) -> ShardRange {
        self.groups[&group].mvcc.shard_range()
    }

    /// Applies the next entry of a group's log; `None` if that is not possible yet.
    fn step(&mut self, group: GroupId) -> Option<Option<(i64, Result<OpResult, OpError>)>> {
        let item = self.next_entry(group)?.clone();
        let neighbour = self.awaited(group).and_then(|from| self.groups.get(&from));
        let neighbour = neighbour.map(|keys| &keys.mvcc);
        let mvcc = &self.groups[&group].mvcc;
        let next = mvcc.applied().position.index.next();
        let results = match mvcc.apply_beside(&[item], meta(next.0), neighbour) {
            Ok(results) => results,
            Err(StoreError::Neighbour { .. }) => return None,
            Err(error) => panic!("{error}"),
        };
        if let Some(born) = mvcc.take_born() {
            let child = born.group();
            self.logs
                .entry(child)
                .or_insert((CHILD_BIRTH.index.next().0, Vec::new()));
            self.groups.insert(child, Keys { mvcc: born });
        }
        let result = results.into_iter().next().unwrap();
        Some(result.map(|result| (result.revision.0, result.result)))
    }

    fn give(&mut self, group: GroupId, command: Command, stamp: Option<i64>) -> (i64, Result<OpResult, OpError>) {
        let stamp = stamp.map(Revision);
        let (_, log) = self.logs.get_mut(&group).unwrap();
        log.push(ApplyItem::Command { command, stamp });
        self.step(group).expect("it is the next one").unwrap()
    }

    fn shard(&mut self, group: GroupId, command: ShardCommand) -> Result<ShardResult, OpError> {
        let result = self.give(group, Command::Shard(command), None).1?;
        let OpResult::Shard(result) = result else {
            panic!("{result:?}")
        };
        Ok(result)
    }

    fn next_stamp(&mut self) -> i64 {
        self.stamp += 1;
        self.stamp
    }

    /// Rebuilds all groups after a crash, from what the engine has and from the logs.
    fn recover(&mut self, store: S) {
        self.groups.clear();
        self.store = store;
        assert_that_a_scan_finds_the_same(&self.store);
        tidy(&self.store).unwrap();
        for group in groups(&self.store).unwrap().into_iter().chain([FIRST]) {
            let mvcc = Mvcc::open(self.store.clone(), group).unwrap();
            self.groups.insert(group, Keys { mvcc });
        }
        loop {
            let known: Vec<_> = self.logs.keys().copied().collect();
            let mut moved = false;
            for group in &known {
                while self.step(*group).is_some() {
                    moved = true;
                }
            }
            // A group that cannot continue by its log needs a snapshot.
            let stuck = known.into_iter().find(|group| {
                let last = self.logs[group].0 + self.logs[group].1.len() as u64 - 1;
                let applied = self
                    .groups
                    .get(group)
                    .map_or(Index(0), |keys| keys.mvcc.applied().position.index);
                !self.dead.contains(group) && applied.0 < last
            });
            match stuck {
                None => break,
                Some(_) if moved => {}
                // Or the neighbour that it is about to merge needs one. The neighbour comes first: a later snapshot of
                // the group would skip splits whose children the crash has lost, and those have no snapshot.
                Some(group) => {
                    let mut waiting = vec![group];
                    while let Some(neighbour) = self.awaited(waiting[waiting.len() - 1]) {
                        waiting.push(neighbour);
                    }
                    let mut deepest_first = waiting.into_iter().rev();
                    let found = deepest_first.find_map(|group| Some((group, self.newer_snapshot(group)?)));
                    let (group, chunks) = found.unwrap();
                    self.import(group, chunks);
                }
            }
        }
        for group in self.dead.clone() {
            self.bury(group);
        }
    }

    /// The first entry of a group's log that is not applied; `None` at the end of the log, and for a group that does
    /// not exist here.
    fn next_entry(&self, group: GroupId) -> Option<&ApplyItem> {
        let next = self.groups.get(&group)?.mvcc.applied().position.index.next();
        let (first, log) = &self.logs[&group];
        log.get(usize::try_from(next.0.checked_sub(*first)?).unwrap())
    }

    /// The neighbour that a group is about to merge.
    fn awaited(&self, group: GroupId) -> Option<GroupId> {
        match self.next_entry(group)? {
            ApplyItem::Command {
                command: Command::Shard(ShardCommand::Merge { from, .. }),
                ..
            } => Some(*from),
            ApplyItem::Command { .. } | ApplyItem::Noop | ApplyItem::Config(_) => None,
        }
    }

    /// The oldest snapshot that covers more than is applied.
    fn newer_snapshot(&self, group: GroupId) -> Option<Vec<Bytes>> {
        let applied = self.groups.get(&group).map(|keys| keys.mvcc.applied().position.index);
        let mut all = self.snapshots.get(&group)?.iter();
        let newer = all.find(|(at, _)| applied.is_none_or(|applied| *at > applied));
        newer.map(|(_, chunks)| chunks.clone())
    }

    fn import(&mut self, group: GroupId, chunks: Vec<Bytes>) {
        let store = self.store.clone();
        let keys = self.groups.entry(group).or_insert_with(|| Keys {
            mvcc: Mvcc::open(store, group).unwrap(),
        });
        let mut import = keys.mvcc.import();
        for chunk in &chunks {
            import.chunk(chunk).unwrap();
        }
        keys.mvcc.install(import).unwrap();
    }

    fn bury(&mut self, group: GroupId) {
        self.dead.insert(group);
        if let Some(keys) = self.groups.remove(&group) {
            keys.mvcc.retire().unwrap();
            keys.sweep();
        }
    }

    fn run(&mut self, command: Command) -> Result<(), TestCaseError> {
        if let Command::Compact(Revision(revision)) = command {
            return self.compact(revision);
        }
        let txn = match &command {
            Command::Put(put) => Txn {
                success: vec![Op::Put(put.clone())],
                ..Txn::default()
            },
            Command::Delete(delete) => Txn {
                success: vec![Op::Delete(delete.clone())],
                ..Txn::default()
            },
            Command::Txn(txn) => txn.clone(),
            Command::Compact(_) | Command::Shard(_) => panic!("{command:?}"),
        };
        let stamp = self.next_stamp();
        let mut answer = None;
        for group in self.shards() {
            let (revision, result) = self.give(group, command.clone(), Some(stamp));
            match result {
                Err(OpError::WrongShard) => {}
                Err(OpError::Locked { txn, coordinator }) => {
                    let flight = self.flights.iter().find(|flight| flight.id == txn);
                    prop_assert_eq!(flight.map(|flight| flight.shards[0]), Some(coordinator));
                    return Ok(());
                }
                result => {
                    answer = Some((revision, result));
                    break;
                }
            }
        }
        match answer {
            Some(answer) => {
                let expected = self.model.command(&command, Some(stamp));
                prop_assert_eq!(answer, expected);
            }
            // Several shards own the keys: a transaction over all of them. Earlier transactions may have locked some.
            None => {
                if self.prepare(txn)? {
                    let last = self.flights.len() - 1;
                    self.decide(last, true)?;
                    self.finish(last, u8::MAX)?;
                    self.flights.pop();
                }
            }
        }
        Ok(())
    }

    /// Returns whether all shards have prepared it.
    fn prepare(&mut self, mut whole: Txn) -> Result<bool, TestCaseError> {
        without_refused(&mut whole, self.model.current);
        let shards = self.shards();
        let id = TxnId {
            member: MemberId(7),
            nonce: 1,
            number: self.next_stamp() as u64,
        };
        let mut flight = Flight {
            id,
            whole,
            shards: shards.clone(),
            verdicts: Vec::new(),
            errors: Vec::new(),
            decision: None,
        };
        for group in &shards {
            let part = part_of(&flight.whole, &self.shard_range(*group));
            let command = ShardCommand::Prepare {
                txn: id,
                coordinator: shards[0],
                part,
            };
            let answer = self.shard(*group, command.clone());
            match answer.clone() {
                Ok(ShardResult::Prepared { verdicts, errors }) => {
                    flight.verdicts.push(verdicts);
                    flight.errors.push(errors);
                }
                Err(OpError::Locked { .. }) => {
                    prop_assert!(!self.flights.is_empty());
                    flight.decision = Some(Decision::Abort);
                    self.flights.push(flight);
                    let last = self.flights.len() - 1;
                    self.finish(last, u8::MAX)?;
                    self.flights.pop();
                    return Ok(false);
                }
                other => panic!("{other:?}"),
            }
            prop_assert_eq!(
                self.shard(*group, command),
                answer,
                "a repeated prepare gets the same answer"
            );
        }
        self.flights.push(flight);
        Ok(true)
    }

    /// Decides a transaction, and runs it in the model.
    fn decide(&mut self, at: usize, commit: bool) -> Result<(), TestCaseError> {
        if self.flights[at].decision.is_some() {
            return Ok(());
        }
        let stamp = self.next_stamp();
        let flight = &self.flights[at];
        let transactions = flight.errors[0].len();
        let bits = (0..transactions).map(|number| {
            (0..flight.verdicts[0][number].len())
                .all(|compare| Verdict::all(flight.verdicts.iter().map(|shard| shard[number][compare])))
        });
        let path: Vec<bool> = bits.collect();
        let errors = (0..transactions)
            .map(|number| [0, 1].map(|branch| flight.errors.iter().any(|shard| shard[number][branch].is_some())));
        let errors: Vec<_> = errors.collect();
        let free = path_is_free(&flight.whole, &mut path.iter().copied(), &mut errors.into_iter(), true);
        let decision = if commit && free {
            Decision::Commit {
                revision: Revision(stamp),
                path,
            }
        } else {
            Decision::Abort
        };
        if commit {
            let (_, result) = self.model.command(&Command::Txn(flight.whole.clone()), Some(stamp));
            prop_assert_eq!(result.is_ok(), free);
        }
        let (txn, coordinator) = (flight.id, flight.shards[0]);
        self.flights[at].decision = Some(decision.clone());
        let decided = self.shard(
            coordinator,
            ShardCommand::Decide {
                txn,
                decision: decision.clone(),
            },
        );
        prop_assert_eq!(decided, Ok(ShardResult::Decided(decision.clone())));
        let late = ShardCommand::Decide {
            txn,
            decision: Decision::Abort,
        };
        prop_assert_eq!(
            self.shard(coordinator, late),
            Ok(ShardResult::Decided(decision)),
            "the first decision stands"
        );
        Ok(())
    }

    /// Sends a decision to some of the shards.
    fn finish(&mut self, at: usize, shards: u8) -> Result<(), TestCaseError> {
        let flight = &self.flights[at];
        let (txn, decision) = (flight.id, flight.decision.clone().unwrap());
        let groups = flight.shards.clone();
        let mut results = Vec::new();
        for (number, group) in groups.iter().enumerate() {
            if shards >> (number % 8) & 1 == 1 {
                let decision = decision.clone();
                match self.shard(*group, ShardCommand::Finish { txn, decision }) {
                    Ok(ShardResult::Finished(result)) => results.extend(result),
                    other => panic!("{other:?}"),
                }
            }
        }
        if shards == u8::MAX {
            self.shard(groups[0], ShardCommand::Forget { txn }).unwrap();
        }
        Ok(())
    }

    fn finish_all(&mut self) -> Result<(), TestCaseError> {
        while !self.flights.is_empty() {
            self.decide(0, true)?;
            self.finish(0, u8::MAX)?;
            self.flights.remove(0);
        }
        Ok(())
    }

    fn compact(&mut self, revision: i64) -> Result<(), TestCaseError> {
        let revision = revision.min(self.model.current);
        if !self.flights.is_empty() || revision <= self.model.compacted {
            return Ok(());
        }
        for group in self.shards() {
            let stamp = self.next_stamp();
            let (_, result) = self.give(group, Command::Compact(Revision(revision)), Some(stamp));
            prop_assert_eq!(result, Ok(OpResult::Compact));
        }
        self.model.compacted = revision;
        Ok(())
    }

    fn split(&mut self, shard: u8, at: &Bytes, slot: u8) -> Result<(), TestCaseError> {
        let shards = self.shards();
        let group = shards[usize::from(shard) % shards.len()];
        let shard_range = self.shard_range(group);
        let at = match shard_range.partitioning {
            Partitioning::Range => at.clone(),
            Partitioning::Hash { slots, .. } => Bytes::copy_from_slice(&(u32::from(slot) % slots).to_be_bytes()),
        };
        let child = GroupId(self.logs.keys().max().unwrap().0 + 1);
        let (epoch, possible) = (shard_range.epoch, shard_range.cut(&at).is_some());
        let command = ShardCommand::Split { epoch, at, child };
        match self.shard(group, command.clone()) {
            Ok(ShardResult::Split) => {
                prop_assert!(possible && self.groups.contains_key(&child));
                prop_assert_eq!(self.shard(group, command), Ok(ShardResult::Split));
            }
            Err(OpError::Locked { .. }) => prop_assert!(!self.flights.is_empty()),
            Err(OpError::Stale) => prop_assert!(!possible),
            other => panic!("{other:?}"),
        }
        Ok(())
    }

    fn merge(&mut self, shard: u8) -> Result<(), TestCaseError> {
        let shards = self.shards();
        if shards.len() < 2 || !self.flights.is_empty() {
            return Ok(());
        }
        let at = usize::from(shard) % (shards.len() - 1);
        let (left, right) = (shards[at], shards[at + 1]);
        self.operation += 1;
        let operation = self.operation;
        let Ok(ShardResult::Sealed { at: position }) = self.shard(right, ShardCommand::Seal { operation }) else {
            panic!("not sealed")
        };
        let (mut shard_range, its) = (self.shard_range(left), self.shard_range(right));
        shard_range.epoch = shard_range.epoch.max(its.epoch) + 1;
        shard_range.span.end = its.span.end;
        let command = ShardCommand::Merge {
            operation,
            from: right,
            position,
            shard_range,
        };
        prop_assert_eq!(self.shard(left, command), Ok(ShardResult::Merged));
        self.bury(right);
        Ok(())
    }

    fn bounce(&mut self, shard: u8) {
        let shards = self.shards();
        let group = shards[usize::from(shard) % shards.len()];
        let keys = self.groups.remove(&group).unwrap();
        let chunks: Vec<_> = keys.mvcc.export().unwrap().map(Result::unwrap).collect();
        let snapshots = self.snapshots.entry(group).or_default();
        snapshots.push((keys.mvcc.applied().position.index, chunks.clone()));
        keys.mvcc.retire().unwrap();
        // Not always to the end, as a crash may come first.
        for _ in 0..shard {
            if keys.mvcc.compact_step().unwrap() == Sweep::Done {
                break;
            }
        }
        drop(keys);
        self.import(group, chunks);
    }

    /// All shards' parts of everything at a revision. Locked keys can still be read there if their transaction commits
    /// later.
    fn everything(&self, revision: Option<i64>, locks: Locks) -> Result<Map, OpError> {
        let mut found = Map::new();
        for group in self.shards() {
            let shard_range = self.shard_range(group);
            let range = Range {
                revision: revision.map(Revision),
                ..Range::of(clip(&KeyRange::From(Bytes::new()), &shard_range))
            };
            let answer = self.groups[&group].mvcc.range_with(&range, locks).unwrap();
            let (_, result) = answer?;
            assert_eq!(result.count, result.kvs.len() as i64);
            found.extend(result.kvs.into_iter().map(|kv| (kv.key.clone(), kv)));
        }
        Ok(found)
    }

    fn read(&self, range: &Range) -> Result<(), TestCaseError> {
        let expected = self.model.range(range, self.model.now());
        if expected == Err(OpError::FutureRevision) {
            return Ok(());
        }
        for group in self.shards() {
            let shard_range = self.shard_range(group);
            let answer = self.groups[&group].mvcc.range(range).unwrap().map(|(_, result)| result);
            match answer {
                Err(OpError::WrongShard) => prop_assert!(!shard_range.owns_all(&range.keys)),
                Err(OpError::Locked { .. }) => prop_assert!(!self.flights.is_empty()),
                answer => {
                    // An empty range belongs to every shard.
                    prop_assert!(shard_range.owns_all(&range.keys));
                    prop_assert_eq!(&answer, &expected);
                }
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), TestCaseError> {
        let mut end = Some(Bytes::new());
        for group in self.shards() {
            let Span { start, end: next } = self.shard_range(group).span;
            prop_assert_eq!(Some(start), end, "a gap or an overlap before {}", group);
            end = next;
        }
        prop_assert_eq!(end, None);
        match self.everything(None, Locks::Heed) {
            Ok(found) => prop_assert_eq!(&found, self.model.now()),
            Err(error) => prop_assert!(
                matches!(error, OpError::Locked { .. }) && !self.flights.is_empty(),
                "{}",
                error
            ),
        }
        if self.flights.is_empty() {
            let keys: u64 = self
                .shards()
                .iter()
                .map(|group| self.groups[group].mvcc.size().unwrap().keys)
                .sum();
            prop_assert_eq!(keys, self.model.now().len() as u64);
        }
        Ok(())
    }
}

/// Runs the steps; `crash` returns what a crash leaves of an engine.
pub fn run<S: StateStore>(
    steps: Vec<Step>,
    partitioning: Partitioning,
    store: S,
    crash: impl Fn(&S, u8) -> S,
) -> Result<(), TestCaseError> {
    let mut world = World::new(store, partitioning);
    for step in steps {
        match step {
            Step::Run(command) => world.run(command)?,
            Step::Misroute(command, shard) => {
                let shards = world.shards();
                let group = shards[usize::from(shard) % shards.len()];
                let elsewhere = match &command {
                    Command::Put(put) => !world.shard_range(group).owns(&put.key),
                    Command::Delete(delete) => !world.shard_range(group).owns_all(&delete.keys),
                    Command::Txn(_) | Command::Compact(_) | Command::Shard(_) => false,
                };
                if elsewhere {
                    let stamp = world.next_stamp();
                    let (_, result) = world.give(group, command, Some(stamp));
                    prop_assert_eq!(result, Err(OpError::WrongShard));
                }
            }
            Step::Prepare(txn) => drop(world.prepare(txn)?),
            Step::Decide { commit, finish } => {
                for at in 0..world.flights.len() {
                    world.decide(at, commit)?;
                    world.finish(at, finish & !1)?;
                }
            }
            Step::Finish => world.finish_all()?,
            Step::Read(range) => world.read(&range)?,
            Step::Split(shard, at, slot) => world.split(shard, &at, slot)?,
            Step::Merge(shard) => world.merge(shard)?,
            Step::Bounce(shard) => world.bounce(shard),
            Step::Compact(revision) => world.compact(revision)?,
            Step::Sweep(steps) => {
                for keys in world.groups.values() {
                    for _ in 0..steps {
                        if keys
                            .mvcc
                            .compact_step_with(IndexSaving::Often, StepLength::Short)
                            .unwrap()
                            != Sweep::More
                        {
                            break;
                        }
                    }
                }
            }
            Step::WriteOut(shard) => {
                let shards = world.shards();
                let group = shards[usize::from(shard) % shards.len()];
                world.groups[&group].mvcc.write_out().unwrap();
            }
            Step::Crash(kept) => {
                let store = crash(&world.store, kept);
                world.recover(store);
            }
        }
        world.check()?;
    }
    world.finish_all()?;
    // Every revision that is still readable reads as it was: before and after history is deleted, and after a crash
    // that loses nothing.
    for pass in 0..3 {
        for revision in world.model.compacted.max(1)..=world.stamp {
            let found = world.everything(Some(revision), Locks::Heed);
            prop_assert_eq!(
                found.as_ref(),
                Ok(world.model.at(revision)),
                "revision {} in pass {}",
                revision,
                pass
            );
        }
        if pass == 0 {
            world.groups.values().for_each(Keys::sweep);
        } else {
            for keys in world.groups.values() {
                keys.mvcc.write_out().unwrap();
            }
            let store = crash(&world.store, u8::MAX);
            world.recover(store);
        }
    }
    Ok(())
}
