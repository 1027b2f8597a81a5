//! A keyspace of one or several shards to test leases with, and short names for operations on leases.

use crate::common::scan_prefix;
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_store::ops::{
    Command, Decision, LeaseId, LeaseOp, LessorId, Op, OpError, OpResult, Put, Revision, RevisionSource, ShardCommand,
    ShardRange, ShardResult, Span, Txn, TxnId,
};
use althing_store::{ApplyItem, MemStore, Mvcc, StateStore, Sweep};
use bytes::Bytes;

pub(super) const HOME: GroupId = GroupId::FIRST_SHARD;

pub(super) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(super) fn put(key: &str, lease: i64) -> Put {
    Put {
        key: bytes(key),
        value: Some(bytes("v")),
        lease: Some(lease),
        prev_kv: false,
    }
}

pub(super) fn grant(lease: i64) -> LeaseOp {
    LeaseOp::Grant {
        lease: LeaseId(lease),
        ttl: 60,
    }
}

pub(super) fn attach(lease: i64, span: Span) -> LeaseOp {
    LeaseOp::Attach {
        lease: LeaseId(lease),
        span,
    }
}

pub(super) fn revoke(lease: i64, spans: Vec<Span>) -> LeaseOp {
    LeaseOp::Revoke {
        lease: LeaseId(lease),
        spans,
        lessor: None,
        keys: Vec::new(),
    }
}

pub(super) fn expire(lease: i64, lessor: u64) -> LeaseOp {
    LeaseOp::Revoke {
        lease: LeaseId(lease),
        spans: Vec::new(),
        lessor: Some(LessorId(lessor)),
        keys: Vec::new(),
    }
}

pub(super) fn take_over(lessor: u64) -> LeaseOp {
    LeaseOp::TakeOver {
        lessor: LessorId(lessor),
    }
}

pub(super) fn alone(op: LeaseOp) -> Txn {
    Txn {
        success: vec![Op::Lease(op)],
        ..Txn::default()
    }
}

pub(super) fn span(start: &str, end: Option<&str>) -> Span {
    Span {
        start: bytes(start),
        end: end.map(bytes),
    }
}

pub(super) fn id(number: i64) -> TxnId {
    TxnId {
        member: MemberId(1),
        nonce: 1,
        number: number as u64,
    }
}

pub(super) fn locked(number: i64) -> OpError {
    OpError::Locked {
        txn: id(number),
        coordinator: HOME,
    }
}

/// A command's revision and result.
pub(super) type Answer = (i64, Result<OpResult, OpError>);

/// Applies entries behind the engine, which gets them with a later `write_out`.
pub(super) fn apply<S: StateStore>(shard: &Mvcc<S>, items: &[ApplyItem], neighbour: Option<&Mvcc<S>>) -> Vec<Answer> {
    let mut applied = shard.applied();
    applied.position.index = Index(applied.position.index.0 + items.len() as u64);
    let results = shard.apply_beside(items, applied, neighbour).unwrap();
    let answers = results.into_iter().map(|result| {
        let result = result.unwrap();
        (result.revision.0, result.result)
    });
    answers.collect()
}

pub(super) fn run<S: StateStore>(shard: &Mvcc<S>, command: Command, stamp: Option<i64>) -> Answer {
    let stamp = stamp.map(Revision);
    apply(shard, &[ApplyItem::Command { command, stamp }], None).remove(0)
}

/// The number of keys that an operation on a lease deleted.
pub(super) fn deleted(result: &OpResult) -> i64 {
    let OpResult::Txn { results, .. } = result else {
        panic!("{result:?}")
    };
    let [(_, OpResult::Lease { deleted })] = &results[..] else {
        panic!("{results:?}")
    };
    *deleted
}

/// Runs an operation in a keyspace of one shard. Returns the revision and the number of deleted keys.
pub(super) fn lease<S: StateStore>(shard: &Mvcc<S>, op: LeaseOp) -> Result<(i64, i64), OpError> {
    let (revision, result) = run(shard, Command::Txn(alone(op)), None);
    result.map(|result| (revision, deleted(&result)))
}

pub(super) fn dense(store: MemStore) -> Mvcc<MemStore> {
    Mvcc::open(store, HOME).unwrap()
}

/// The shards of a keyspace, on one engine and in the order of their spans. The first one is the home of the leases.
pub(super) struct Keyspace<S> {
    store: S,
    pub(super) shards: Vec<Mvcc<S>>,
    last: i64,
}

impl<S: StateStore> Keyspace<S> {
    pub(super) fn new(store: S) -> Self {
        let home = Mvcc::open(store.clone(), HOME).unwrap();
        let this = Self {
            store,
            shards: vec![home],
            last: 1,
        };
        let shard_range = ShardRange {
            epoch: 1,
            ..ShardRange::default()
        };
        let source = RevisionSource::Sequenced;
        this.shard(0, ShardCommand::Assign { shard_range, source }).unwrap();
        this
    }

    /// A new number, for revisions and ids.
    pub(super) fn new_number(&mut self) -> i64 {
        self.last += 1;
        self.last
    }

    pub(super) fn run(&mut self, at: usize, command: Command) -> Answer {
        let stamp = self.new_number();
        run(&self.shards[at], command, Some(stamp))
    }

    pub(super) fn shard(&self, at: usize, command: ShardCommand) -> Result<ShardResult, OpError> {
        let result = run(&self.shards[at], Command::Shard(command), None).1?;
        let OpResult::Shard(result) = result else {
            panic!("{result:?}")
        };
        Ok(result)
    }

    pub(super) fn span(&self, at: usize) -> Span {
        self.shards[at].shard_range().span
    }

    pub(super) fn owner(&self, key: &str) -> usize {
        let owns = |shard: &Mvcc<S>| shard.shard_range().owns(key.as_bytes());
        self.shards.iter().position(owns).unwrap()
    }

    /// Runs an operation on one shard.
    pub(super) fn lease(&mut self, at: usize, op: LeaseOp) -> Result<i64, OpError> {
        let (_, result) = self.run(at, Command::Txn(alone(op)));
        result.map(|result| deleted(&result))
    }

    /// Puts a key without attaching its lease before.
    pub(super) fn try_put(&mut self, key: &str, lease: i64) -> Result<(), OpError> {
        let at = self.owner(key);
        self.run(at, Command::Put(put(key, lease))).1.map(drop)
    }

    /// Puts a key as the request layer does it: if the shard does not know the lease, it is attached there.
    pub(super) fn put(&mut self, key: &str, lease: i64) -> Result<(), OpError> {
        let (at, first) = (self.owner(key), self.try_put(key, lease));
        if first != Err(OpError::LeaseNotFound) || at == 0 {
            return first;
        }
        let op = attach(lease, self.span(at));
        self.two_phase(&[(0, op.clone()), (at, op)])?;
        self.try_put(key, lease)
    }

    pub(super) fn prepare(&self, at: usize, txn: TxnId, part: Txn) -> Result<Option<OpError>, OpError> {
        let coordinator = HOME;
        let prepared = self.shard(at, ShardCommand::Prepare { txn, coordinator, part })?;
        let ShardResult::Prepared { errors, .. } = prepared else {
            panic!("{prepared:?}")
        };
        Ok(errors[0][0])
    }

    /// Returns the number of deleted keys.
    pub(super) fn finish(&self, at: usize, txn: TxnId, decision: Decision) -> i64 {
        let finished = self.shard(at, ShardCommand::Finish { txn, decision });
        let Ok(ShardResult::Finished(result)) = finished else {
            panic!("{finished:?}")
        };
        result.map_or(0, |result| deleted(&result))
    }

    /// Runs an operation on several shards, each with its part. Returns the revision and the number of deleted keys.
    pub(super) fn two_phase(&mut self, parts: &[(usize, LeaseOp)]) -> Result<(i64, i64), OpError> {
        let txn = id(self.new_number());
        let mut refused = None;
        for (at, op) in parts {
            refused = refused.or(self.prepare(*at, txn, alone(op.clone())).unwrap());
        }
        let revision = self.new_number();
        let decision = match refused {
            Some(_) => Decision::Abort,
            None => commit(revision),
        };
        let counts = parts.iter().map(|(at, _)| self.finish(*at, txn, decision.clone()));
        let count = counts.sum();
        refused.map_or(Ok((revision, count)), Err)
    }

    /// Revokes a lease on all shards that have keys of it, as the request layer does it.
    pub(super) fn revoke(&mut self, lease: i64) -> Result<(i64, i64), OpError> {
        let view = self.shards[0].lease(LeaseId(lease));
        let spans = view.map_or_else(Vec::new, |view| view.spans);
        let mut parts = vec![(0, revoke(lease, spans.clone()))];
        for at in 1..self.shards.len() {
            let own = self.span(at);
            if spans.iter().any(|span| span.and(&own).is_some()) {
                parts.push((at, revoke(lease, vec![own])));
            }
        }
        if parts.len() > 1 {
            return self.two_phase(&parts);
        }
        let (revision, result) = self.run(0, Command::Txn(alone(revoke(lease, spans))));
        result.map(|result| (revision, deleted(&result)))
    }

    /// Splits the shard that owns a key before that key, unless it begins there.
    pub(super) fn split(&mut self, key: &str) {
        let (left, at) = (self.owner(key), bytes(key));
        let shard_range = self.shards[left].shard_range();
        if shard_range.cut(&at).is_none() {
            return;
        }
        let child = GroupId(100 + self.new_number() as u64);
        let epoch = shard_range.epoch;
        let split = self.shard(left, ShardCommand::Split { epoch, at, child });
        assert_eq!(split, Ok(ShardResult::Split));
        let born = self.shards[left].take_born().unwrap();
        self.shards.insert(left + 1, born);
    }

    /// Merges a shard's right neighbour into it.
    pub(super) fn merge(&mut self, at: usize) {
        let right = self.shards.remove(at + 1);
        let operation = self.new_number() as u64;
        let sealed = run(&right, Command::Shard(ShardCommand::Seal { operation }), None).1;
        let Ok(OpResult::Shard(ShardResult::Sealed { at: position })) = sealed else {
            panic!("{sealed:?}")
        };
        let (mut shard_range, its) = (self.shards[at].shard_range(), right.shard_range());
        shard_range.epoch = shard_range.epoch.max(its.epoch) + 1;
        shard_range.span.end = its.span.end;
        let command = ShardCommand::Merge {
            operation,
            from: right.group(),
            position,
            shard_range,
        };
        let items = [ApplyItem::unstamped(Command::Shard(command))];
        let merged = apply(&self.shards[at], &items, Some(&right)).remove(0).1;
        assert_eq!(merged, Ok(OpResult::Shard(ShardResult::Merged)));
        remove(&right);
    }

    /// Takes a shard away, and brings it back by a snapshot.
    pub(super) fn bounce(&mut self, at: usize) {
        let shard = &self.shards[at];
        let chunks: Vec<Bytes> = shard.export().unwrap().map(Result::unwrap).collect();
        remove(shard);
        let back = Mvcc::open(self.store.clone(), shard.group()).unwrap();
        let mut import = back.import();
        chunks.iter().for_each(|chunk| import.chunk(chunk).unwrap());
        back.install(import).unwrap();
        self.shards[at] = back;
    }

    pub(super) fn reopen(&mut self) {
        for shard in &mut self.shards {
            shard.write_out().unwrap();
            *shard = Mvcc::open(self.store.clone(), shard.group()).unwrap();
        }
    }

    /// The spans that the home knows of a lease.
    pub(super) fn spans(&self, lease: i64) -> Vec<Span> {
        self.shards[0].lease(LeaseId(lease)).unwrap().spans
    }

    pub(super) fn keys_of(&self, lease: i64) -> Vec<Bytes> {
        let each = self.shards.iter().map(|shard| shard.lease_keys(LeaseId(lease)));
        each.flatten().collect()
    }
}

pub(super) fn remove<S: StateStore>(shard: &Mvcc<S>) {
    shard.retire().unwrap();
    while shard.compact_step().unwrap() == Sweep::More {}
}

pub(super) fn commit(revision: i64) -> Decision {
    Decision::Commit {
        revision: Revision(revision),
        path: vec![true],
    }
}

/// The keys that a revision removed, in the order of their rows, which is that of events.
pub(super) fn removed_at(store: &MemStore, revision: i64) -> Vec<String> {
    let prefix = [&HOME.0.to_be_bytes()[..], b"D\0\0\0\0R", &revision.to_be_bytes()].concat();
    let rows = scan_prefix(store, &prefix);
    // Before the key of a removal come a version, a kind and a length.
    let key = |(_, row): (Bytes, Bytes)| String::from_utf8(row[6..].to_vec()).unwrap();
    rows.into_iter().map(key).collect()
}
