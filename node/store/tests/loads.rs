//! Keys that come from elsewhere, with their revisions, versions and leases.

use crate::common::world::Journal;
use crate::common::*;
use althing_raft::ids::GroupId;
use althing_store::load::{BATCH_BYTES, Change, LeaseRow, LoadBatch};
use althing_store::ops::{
    Command, Delete, KeyRange, KeyValue, LeaseId, LeaseOp, Op, OpError, OpResult, Put, Range, Revision, RevisionSource,
    ShardCommand, ShardRange, ShardResult, Txn,
};
use althing_store::watch::Event;
use althing_store::{ApplyItem, ChangeQuery, ChangesEnd, MemStore, Mvcc, StateStore};
use bytes::Bytes;
use proptest::prelude::*;

const LEASE: LeaseId = LeaseId(7);
const TTL: i64 = 60;

fn shard<S: StateStore>(keys: &Keys<S>, command: ShardCommand) -> Result<ShardResult, OpError> {
    let result = keys.run(Command::Shard(command)).1?;
    let OpResult::Shard(result) = result else {
        panic!("{result:?}")
    };
    Ok(result)
}

fn load<S: StateStore>(keys: &Keys<S>, batch: LoadBatch) -> Result<ShardResult, OpError> {
    shard(keys, ShardCommand::Load { batch })
}

fn end<S: StateStore>(keys: &Keys<S>, revision: i64, compacted: i64) -> Result<ShardResult, OpError> {
    let (revision, compacted) = (Revision(revision), Revision(compacted));
    shard(keys, ShardCommand::Loaded { revision, compacted })
}

/// A key with its create revision, mod revision and version.
fn row(key: &str, value: &str, [create, modified, version]: [i64; 3]) -> Change {
    Change::Put(KeyValue {
        key: bytes(key),
        create_revision: Revision(create),
        mod_revision: Revision(modified),
        version,
        value: bytes(value),
        lease: 0,
    })
}

fn deleted(key: &str, revision: i64) -> Change {
    Change::Delete {
        key: bytes(key),
        revision: Revision(revision),
    }
}

fn changes(changes: Vec<Change>) -> LoadBatch {
    LoadBatch {
        leases: Vec::new(),
        changes,
    }
}

fn lease_command(op: LeaseOp) -> Command {
    Command::Txn(Txn {
        success: vec![Op::Lease(op)],
        ..Txn::default()
    })
}

fn events<S: StateStore>(keys: &Keys<S>, after: i64) -> Result<Vec<Event>, ChangesEnd> {
    let query = ChangeQuery {
        keys: None,
        after: Revision(after),
        resolved: Revision(0),
        prev_kv: false,
        retained: false,
        events_max: 10_000,
        bytes_max: 1 << 20,
    };
    keys.mvcc.changes(&query).unwrap().map(|changes| changes.events)
}

#[test]
fn a_checkpoint_outlasts_a_restart_and_forgets_history_and_leases_without_keys() {
    let store = MemStore::default();
    let open = || Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    let checkpoint = |keys: &Keys<MemStore>, through| end(keys, althing_store::LOAD_CHECKPOINT.0, through);
    let at = |through| {
        Ok(ShardResult::Checkpoint {
            through: Revision(through),
        })
    };
    let leased = |key, revision, lease| match row(key, "v", [revision, revision, 1]) {
        Change::Put(row) => Change::Put(KeyValue { lease, ..row }),
        deleted @ Change::Delete { .. } => deleted,
    };
    let keys = open();
    let batch = LoadBatch {
        leases: Vec::from([7, 8].map(|id| LeaseRow {
            lease: LeaseId(id),
            ttl: TTL,
        })),
        changes: vec![leased("stays", 3, 7), leased("goes", 4, 8), deleted("goes", 5)],
    };
    load(&keys, batch).unwrap();
    assert_eq!((checkpoint(&keys, 0), checkpoint(&keys, 9)), (at(0), at(9)));
    load(
        &keys,
        changes(vec![row("old", "", [9, 9, 1]), row("new", "", [12, 12, 1])]),
    )
    .unwrap();
    drop(keys);
    let keys = open();
    assert_eq!((checkpoint(&keys, 0), checkpoint(&keys, 6)), (at(9), at(9)));
    assert_eq!([7, 8].map(|id| keys.mvcc.lease_ttl(LeaseId(id))), [Some(TTL), None]);
    end(&keys, 12, 9).unwrap();
    assert_eq!(events(&keys, 9).unwrap().len(), 1);
    assert_eq!(checkpoint(&keys, 20), Ok(ShardResult::Loaded));
}

#[test]
fn loaded_keys_keep_their_revisions_and_versions_and_the_next_write_goes_on_from_there() {
    let store = MemStore::default();
    let keys = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    // By key, so the revisions go up and down; two keys are of one transaction.
    let first = changes(vec![row("a", "1", [3, 90, 5]), row("b", "2", [40, 40, 1])]);
    let second = changes(vec![row("c", "3", [2, 90, 7]), row("d", "4", [17, 20, 2])]);
    for batch in [&first, &second, &first] {
        assert_eq!(load(&keys, batch.clone()), Ok(ShardResult::Loading));
    }
    assert_eq!(end(&keys, 89, 89), Err(OpError::Stale), "a key is newer");
    assert_eq!(end(&keys, 100, 100), Ok(ShardResult::Loaded));
    let expected = ["a=1@3/90/5", "b=2@40/40/1", "c=3@2/90/7", "d=4@17/20/2"];
    let again = Keys {
        mvcc: Mvcc::open(store, G).unwrap(),
    };
    for keys in [&keys, &again] {
        assert_eq!(show(&keys.range(&Range::of(all())).unwrap().kvs), expected);
        assert_eq!((keys.revision(), keys.get_at("a", 99)), (100, Err(OpError::Compacted)));
        let size = keys.mvcc.size().unwrap();
        assert_eq!((size.keys, size.revisions), (4, 4), "a repeated batch doubles nothing");
    }
    assert_eq!(again.put("a", "2"), 101);
    assert_eq!(show(&again.get("a").into_iter().collect::<Vec<_>>()), ["a=2@3/101/6"]);
}

#[test]
fn clients_and_watches_are_refused_until_the_load_has_ended_and_loads_from_then_on() {
    let keys = keys();
    assert_eq!(load(&keys, LoadBatch::default()), Ok(ShardResult::Loading));
    let refused = Err(OpError::Loading);
    assert_eq!(keys.run(Command::Put(put("k", ""))).1, refused);
    assert_eq!(keys.run(Command::Compact(Revision(1))).1, refused);
    assert_eq!(keys.range(&Range::of(all())), Err(OpError::Loading));
    assert_eq!(events(&keys, 0), Err(ChangesEnd::WrongShard));
    let grant = LeaseOp::Grant { lease: LEASE, ttl: TTL };
    assert_eq!(keys.run(lease_command(grant)).1, refused);
    for _ in 0..2 {
        assert_eq!(end(&keys, 5, 0), Ok(ShardResult::Loaded));
    }
    assert_eq!(
        load(&keys, LoadBatch::default()),
        Err(OpError::NotLoading),
        "a late repetition"
    );
    assert_eq!(keys.put("k", ""), 6);
}

#[test]
fn a_shard_that_serves_goes_ahead_after_a_lost_quorum_and_never_back() {
    let keys = keys();
    keys.put("k", "1");
    for revision in [1_000, 1_000, 500] {
        assert_eq!(end(&keys, revision, revision), Ok(ShardResult::Loaded));
        assert_eq!(keys.revision(), 1_000);
    }
    assert_eq!(events(&keys, 2), Err(ChangesEnd::Compacted(Revision(1_000))));
    assert_eq!(show(&keys.range(&Range::of(all())).unwrap().kvs), ["k=1@2/2/1"]);
    assert_eq!(keys.put("k", "2"), 1_001);
}

#[test]
fn a_keyspace_that_has_had_a_key_cannot_be_loaded() {
    let keys = keys();
    keys.put("k", "1");
    assert_eq!(load(&keys, LoadBatch::default()), Err(OpError::NotLoading));
    keys.delete(all());
    assert_eq!(load(&keys, LoadBatch::default()), Err(OpError::NotLoading));
    keys.compact(3).unwrap();
    keys.sweep();
    assert_eq!(load(&keys, LoadBatch::default()), Err(OpError::NotLoading));
}

#[test]
fn the_newest_change_of_a_key_counts_whatever_the_order_of_the_batches() {
    let keys = keys();
    let batches = [
        vec![deleted("gone", 30), row("back", "2", [25, 26, 2])],
        vec![row("gone", "1", [10, 12, 3]), row("back", "1", [4, 5, 2])],
        vec![deleted("back", 20)],
    ];
    for batch in batches {
        assert_eq!(load(&keys, changes(batch)), Ok(ShardResult::Loading));
    }
    end(&keys, 30, 30).unwrap();
    assert_eq!(show(&keys.range(&Range::of(all())).unwrap().kvs), ["back=2@25/26/2"]);
}

#[test]
fn a_refused_batch_loads_nothing_of_it() {
    let keys = keys();
    let with_lease = |lease: LeaseId| {
        Change::Put(KeyValue {
            key: bytes("k"),
            create_revision: Revision(2),
            mod_revision: Revision(2),
            version: 1,
            value: Bytes::new(),
            lease: lease.0,
        })
    };
    let granted = |lease| LeaseRow { lease, ttl: TTL };
    let unknown = LoadBatch {
        leases: vec![granted(LeaseId(8))],
        changes: vec![row("a", "", [1, 1, 1]), with_lease(LEASE)],
    };
    assert_eq!(load(&keys, unknown), Err(OpError::LeaseNotFound));
    for nonsense in [
        row("k", "", [0, 1, 1]),
        row("k", "", [3, 2, 1]),
        row("k", "", [1, 1, 0]),
        row("", "", [1, 1, 1]),
        deleted("k", i64::MAX),
    ] {
        assert_eq!(load(&keys, changes(vec![nonsense])), Err(OpError::Stale));
    }
    assert_eq!(keys.mvcc.lease_count(), 0);
    let known = LoadBatch {
        leases: vec![granted(LEASE)],
        changes: vec![with_lease(LEASE)],
    };
    assert_eq!(load(&keys, known), Ok(ShardResult::Loading));
    end(&keys, 2, 2).unwrap();
    assert_eq!(keys.mvcc.leases(), [(LEASE, TTL)]);
    assert_eq!(keys.mvcc.lease_keys(LEASE), [bytes("k")]);
    assert_eq!(keys.mvcc.size().unwrap().keys, 1);
}

/// A keyspace to copy, and the revision at which its keys are read.
struct Source {
    keys: Keys<MemStore>,
    read_at: i64,
}

impl Source {
    fn new(commands: Vec<Command>, read_at: u8) -> Self {
        let keys = keys();
        keys.run(lease_command(LeaseOp::Grant { lease: LEASE, ttl: TTL }))
            .1
            .unwrap();
        for command in commands {
            keys.run(command).1.unwrap();
        }
        let read_at = 1 + i64::from(read_at) % keys.revision();
        Self { keys, read_at }
    }

    /// The keys at a revision.
    fn at(&self, revision: i64) -> Vec<KeyValue> {
        let range = Range {
            revision: Some(Revision(revision)),
            ..Range::of(all())
        };
        self.keys.range(&range).unwrap().kvs
    }

    /// What an import loads: all keys at one revision, and then all later changes.
    fn pieces(&self) -> Vec<LoadBatch> {
        let later = events(&self.keys, self.read_at).unwrap().into_iter().map(|event| {
            if event.deleted {
                Change::Delete {
                    key: event.kv.key,
                    revision: event.kv.mod_revision,
                }
            } else {
                Change::Put(event.kv)
            }
        });
        let batch = LoadBatch {
            leases: vec![LeaseRow { lease: LEASE, ttl: TTL }],
            changes: self
                .at(self.read_at)
                .into_iter()
                .map(Change::Put)
                .chain(later)
                .collect(),
        };
        // About two changes each.
        batch.split(100)
    }
}

fn commands() -> impl Strategy<Value = Vec<Command>> {
    // As in etcd, a transaction changes a key at most once.
    let puts = proptest::collection::btree_map(arb::key(), any::<(u8, bool)>(), 1..4).prop_map(|puts| {
        let puts = puts.into_iter().map(|(key, (value, leased))| {
            Op::Put(Put {
                key,
                value: Some(value.to_string().into()),
                lease: Some(if leased { LEASE.0 } else { 0 }),
                prev_kv: false,
            })
        });
        Command::Txn(Txn {
            success: puts.collect(),
            ..Txn::default()
        })
    });
    let delete = arb::key_range().prop_map(|keys| Command::Delete(Delete { keys, prev_kv: false }));
    proptest::collection::vec(prop_oneof![3 => puts, 1 => delete], 1..20)
}

/// What happens to the loaded keyspace between two batches.
#[derive(Clone, Debug)]
enum Happening {
    Nothing,
    /// An earlier batch comes again.
    Repeat(u8),
    Reopen(u8),
    /// A shard comes by a snapshot.
    Bounce(u8),
    Split(u8, Bytes),
    Merge(u8),
}

fn happenings() -> impl Strategy<Value = Vec<Happening>> {
    let happening = prop_oneof![
        3 => Just(Happening::Nothing),
        2 => any::<u8>().prop_map(Happening::Repeat),
        1 => any::<u8>().prop_map(Happening::Reopen),
        2 => any::<u8>().prop_map(Happening::Bounce),
        3 => (any::<u8>(), arb::key()).prop_map(|(shard, at)| Happening::Split(shard, at)),
        2 => any::<u8>().prop_map(Happening::Merge),
    ];
    proptest::collection::vec(happening, 1..20)
}

/// The keyspace that is loaded, with its shards in order.
struct Target {
    store: MemStore,
    shards: Vec<Keys<MemStore>>,
    last_group: u64,
    operation: u64,
}

impl Target {
    fn new() -> Self {
        let store = MemStore::default();
        let mvcc = Mvcc::open(store.clone(), G).unwrap();
        let first = Keys { mvcc };
        let shard_range = ShardRange {
            epoch: 1,
            ..ShardRange::default()
        };
        let source = RevisionSource::Sequenced;
        shard(&first, ShardCommand::Assign { shard_range, source }).unwrap();
        Self {
            store,
            shards: vec![first],
            last_group: G.0,
            operation: 0,
        }
    }

    fn group(&self, at: usize) -> GroupId {
        self.shards[at].mvcc.group()
    }

    /// Gives each shard its part, and the leases to the first one, as the request layer does.
    fn load(&self, batch: &LoadBatch) {
        for (number, keys) in self.shards.iter().enumerate() {
            let owned = |change: &&Change| keys.mvcc.shard_range().owns(change.key());
            let part = LoadBatch {
                leases: if number == 0 { batch.leases.clone() } else { Vec::new() },
                changes: batch.changes.iter().filter(owned).cloned().collect(),
            };
            match load(keys, part.clone()) {
                Ok(ShardResult::Loading) => {}
                Err(OpError::LeaseNotFound) => {
                    for at in [&self.shards[0], keys] {
                        let span = keys.mvcc.shard_range().span;
                        let attached = at.run(lease_command(LeaseOp::Attach { lease: LEASE, span })).1;
                        assert!(attached.is_ok(), "{attached:?}");
                    }
                    assert_eq!(load(keys, part), Ok(ShardResult::Loading));
                }
                other => panic!("{other:?}"),
            }
        }
    }

    fn happens(&mut self, happening: Happening, loaded: &[LoadBatch]) {
        let one_of = |number: u8| usize::from(number) % self.shards.len();
        match happening {
            Happening::Nothing => {}
            Happening::Repeat(number) => self.load(&loaded[usize::from(number) % loaded.len()]),
            Happening::Reopen(number) => {
                let at = one_of(number);
                let mvcc = Mvcc::open(self.store.clone(), self.group(at)).unwrap();
                self.shards[at] = Keys { mvcc };
            }
            Happening::Bounce(number) => {
                let at = one_of(number);
                let chunks: Vec<Bytes> = {
                    let export = self.shards[at].mvcc.export().unwrap();
                    export.map(|chunk| chunk.unwrap()).collect()
                };
                self.shards[at].mvcc.retire().unwrap();
                self.shards[at].sweep();
                let mvcc = Mvcc::open(self.store.clone(), self.group(at)).unwrap();
                let mut import = mvcc.import();
                for chunk in &chunks {
                    import.chunk(chunk).unwrap();
                }
                mvcc.install(import).unwrap();
                self.shards[at] = Keys { mvcc };
            }
            Happening::Split(number, at) => {
                let parent = one_of(number);
                let child = GroupId(self.last_group + 1);
                let keys = &self.shards[parent];
                let epoch = keys.mvcc.shard_range().epoch;
                // Stale: the key is not inside of the shard.
                if shard(keys, ShardCommand::Split { epoch, at, child }).is_ok() {
                    let mvcc = keys.mvcc.take_born().unwrap();
                    self.last_group += 1;
                    self.shards.insert(parent + 1, Keys { mvcc });
                }
            }
            Happening::Merge(number) => {
                let left = one_of(number);
                if left + 1 < self.shards.len() {
                    self.merge(left);
                }
            }
        }
    }

    fn merge(&mut self, left: usize) {
        self.operation += 1;
        let operation = self.operation;
        let right = self.shards.remove(left + 1);
        let Ok(ShardResult::Sealed { at: position }) = shard(&right, ShardCommand::Seal { operation }) else {
            panic!("not sealed")
        };
        let left = &self.shards[left].mvcc;
        let (mut shard_range, its) = (left.shard_range(), right.mvcc.shard_range());
        shard_range.epoch = shard_range.epoch.max(its.epoch) + 1;
        shard_range.span.end = its.span.end;
        let command = ShardCommand::Merge {
            operation,
            from: right.mvcc.group(),
            position,
            shard_range,
        };
        let items = [ApplyItem::unstamped(Command::Shard(command))];
        let applied = meta(left.applied().position.index.0 + 1);
        let results = left.apply_beside(&items, applied, Some(&right.mvcc)).unwrap();
        let result = results[0].clone().unwrap().result;
        assert_eq!(result, Ok(OpResult::Shard(ShardResult::Merged)));
        right.mvcc.retire().unwrap();
        right.sweep();
    }

    /// All keys at a revision.
    fn at(&self, revision: i64) -> Result<Vec<KeyValue>, OpError> {
        let mut all = Vec::new();
        for keys in &self.shards {
            let part = KeyRange::Part {
                start: Bytes::new(),
                end: None,
                span: keys.mvcc.shard_range().span,
            };
            let range = Range {
                revision: Some(Revision(revision)),
                ..Range::of(part)
            };
            all.extend(keys.range(&range)?.kvs);
        }
        Ok(all)
    }
}

fn in_order(mut events: Vec<Event>) -> Vec<Event> {
    events.sort_by(|one, other| (one.kv.mod_revision, &one.kv.key).cmp(&(other.kv.mod_revision, &other.kv.key)));
    events
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(400)))]

    #[test]
    fn a_copy_is_as_its_source_whatever_happens_to_its_shards_meanwhile(
        commands in commands(),
        read_at: u8,
        happenings in happenings(),
    ) {
        let source = Source::new(commands, read_at);
        let (pieces, mut target) = (source.pieces(), Target::new());
        let mut happenings = happenings.into_iter().cycle();
        for (number, piece) in pieces.iter().enumerate() {
            target.load(piece);
            prop_assert_eq!(target.at(source.read_at), Err(OpError::Loading));
            target.happens(happenings.next().unwrap(), &pieces[..=number]);
        }
        let (last, next) = (source.keys.revision(), source.keys.revision() + 1_000);
        for keys in &target.shards {
            load(keys, LoadBatch::default()).unwrap();
            prop_assert_eq!(end(keys, next, source.read_at), Ok(ShardResult::Loaded));
            keys.sweep();
            prop_assert_eq!(load(keys, LoadBatch::default()), Err(OpError::NotLoading));
        }
        for revision in source.read_at..=last {
            prop_assert_eq!(target.at(revision), Ok(source.at(revision)), "revision {}", revision);
        }
        let copied = target.shards.iter().flat_map(|keys| events(keys, source.read_at).unwrap());
        prop_assert_eq!(in_order(copied.collect()), in_order(events(&source.keys, source.read_at).unwrap()));

        let home = target.shards[0].mvcc.lease(LEASE).unwrap();
        prop_assert_eq!(home.ttl, TTL);
        let mut leased = Vec::new();
        for keys in &target.shards {
            let (found, span) = (keys.mvcc.lease_keys(LEASE), keys.mvcc.shard_range().span);
            let covered = home.spans.iter().any(|known| known.and(&span).is_some());
            prop_assert!(found.is_empty() || span.start.is_empty() || covered, "a revocation would miss {:?}", span);
            leased.extend(found);
        }
        prop_assert_eq!(leased, source.keys.mvcc.lease_keys(LEASE));
    }

    #[test]
    fn a_load_that_a_crash_interrupts_goes_on_by_the_log(commands in commands(), read_at: u8, kept: u8) {
        let source = Source::new(commands, read_at);
        let last = source.keys.revision();
        let loads = source.pieces().into_iter().map(|batch| ShardCommand::Load { batch });
        let end = ShardCommand::Loaded { revision: Revision(last), compacted: Revision(source.read_at) };
        let log: Vec<Command> = loads.chain([end]).map(Command::Shard).collect();
        let store = Journal::default();
        let keys = Keys { mvcc: Mvcc::open(store.clone(), G).unwrap() };
        for command in &log {
            prop_assert!(keys.run(command.clone()).1.is_ok());
        }
        let after = Keys { mvcc: Mvcc::open(store.crash(kept), G).unwrap() };
        let applied = usize::try_from(after.mvcc.applied().position.index.0).unwrap();
        for command in &log[applied..] {
            prop_assert!(after.run(command.clone()).1.is_ok());
        }
        for keys in [&keys, &after] {
            prop_assert_eq!(keys.range(&Range::of(all())).unwrap().kvs, source.at(last));
            prop_assert_eq!(keys.revision(), last);
        }
    }
}

#[test]
fn a_batch_of_the_usual_size_is_one_command() {
    let value = "x".repeat(1_000);
    let rows = (1..=200).map(|number| row(&format!("{number:03}"), &value, [number, number, 1]));
    let batch = changes(rows.collect());
    assert_eq!(batch.clone().split(BATCH_BYTES).len(), 1);
    let keys = keys();
    load(&keys, batch).unwrap();
    end(&keys, 200, 200).unwrap();
    assert_eq!(keys.mvcc.size().unwrap().keys, 200);
}
