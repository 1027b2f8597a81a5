//! A group's state as a shard: the keys that it owns, and its last operations.

use crate::codec::shard::{decode_shard_range, decode_source, encode_shard_range, encode_source};
use crate::codec::{CodecError, Reader};
use crate::ops::{
    Command, KeyRange, LeaseId, LeaseOp, LessorId, Op, Put, Revision, RevisionSource, ShardRange, Span, Txn,
};
use althing_raft::ids::GroupId;
use althing_raft::mutant::Mutant;
use bytes::BufMut;

/// Part of the applied record. All fields have their defaults in a group that is its keyspace's only shard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Shard {
    pub(crate) shard_range: ShardRange,
    pub(crate) source: RevisionSource,
    /// The operation that sealed it.
    pub(crate) sealed: Option<u64>,
    /// The operation for which it prepares no cross-shard transactions.
    pub(crate) drained: Option<u64>,
    /// The group that was last split off, so that a repeated `Split` succeeds.
    pub(crate) last_child: Option<GroupId>,
    /// The operation that last merged a neighbour into it, for the same reason.
    pub(crate) last_merge: Option<u64>,
    /// Whether its state was merged into another group. It owns nothing then, and stays sealed.
    pub(crate) merged: bool,
    /// At the home of the keyspace's leases: the lessor that took over last.
    pub(crate) lessor: LessorId,
    /// Set while keys are loaded into it from elsewhere, so that it serves no clients: the number of rows so far. Each
    /// loaded row has its number inside its revision, because the keys of one revision come in several commands.
    pub(crate) loading: Option<u32>,
    /// Where the history begins that it retains for clients that ask for it; `None`: it retains none.
    pub(crate) retained: Option<Revision>,
}

/// Marks the operation of a seal that only stops writes. No other shard takes over the keys, so they can still be read.
pub const FREEZE_BIT: u64 = 1 << 63;
/// Marks a command that turns the freeze of its operation into a close, with no write in between. It is not kept in the shard.
pub const CLOSE_FROZEN_BIT: u64 = 1 << 62;

/// Stands for the number of loaded rows if there is no load, and something follows it.
const NO_LOAD: u32 = u32::MAX;

fn put_option(value: Option<u64>, out: &mut impl BufMut) {
    match value {
        None => out.put_u8(0),
        Some(value) => {
            out.put_u8(1);
            out.put_u64_le(value);
        }
    }
}

impl Shard {
    /// Whether it is sealed so that another shard may have its keys by now.
    pub(crate) fn may_be_merged(&self) -> bool {
        self.sealed.is_some_and(|operation| operation & FREEZE_BIT == 0)
    }

    /// Appends it: `shard range | source | sealed option | last child option | last merge option | merged bool |
    /// drained option | lessor u64 if there was one | loaded rows u32 during a load, after a lessor in any case |
    /// retained i64 if it retains history, after a number of loaded rows in any case`.
    pub(crate) fn encode(&self, out: &mut impl BufMut) {
        encode_shard_range(&self.shard_range, out);
        encode_source(self.source, out);
        put_option(self.sealed, out);
        put_option(self.last_child.map(|group| group.0), out);
        put_option(self.last_merge, out);
        out.put_u8(u8::from(self.merged));
        put_option(self.drained, out);
        let loading = self.loading.or(self.retained.map(|_| NO_LOAD));
        if self.lessor != LessorId::default() || loading.is_some() {
            out.put_u64_le(self.lessor.0);
        }
        if let Some(rows) = loading {
            out.put_u32_le(rows);
        }
        if let Some(from) = self.retained {
            out.put_i64_le(from.0);
        }
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, CodecError> {
        let shard_range = decode_shard_range(reader)?;
        let source = decode_source(reader)?;
        let mut option = |what| reader.option(what, |reader| reader.u64(what));
        let mut shard = Self {
            shard_range,
            source,
            sealed: option("the seal's operation")?,
            last_child: option("the last child")?.map(GroupId),
            last_merge: option("the last absorption's operation")?,
            merged: reader.bool("whether it was absorbed")?,
            drained: None,
            lessor: LessorId::default(),
            loading: None,
            retained: None,
        };
        // Records of earlier versions end here.
        if !reader.0.is_empty() {
            shard.drained = reader.option("the drain's operation", |reader| reader.u64("the drain's operation"))?;
        }
        if !reader.0.is_empty() {
            shard.lessor = LessorId(reader.u64("the lessor")?);
        }
        if !reader.0.is_empty() {
            shard.loading = Some(reader.u32("loaded rows")?).filter(|rows| *rows != NO_LOAD);
        }
        if !reader.0.is_empty() {
            shard.retained = Some(Revision(reader.i64("retained revision")?));
        }
        Ok(shard)
    }

    /// Whether it is the home of its keyspace's leases: the first shard. It stays the same group, because a split gives
    /// the right part away and a merge takes the right neighbour in.
    pub(crate) fn is_home(&self) -> bool {
        let span = &self.shard_range.span;
        span.start.is_empty() && !span.is_empty()
    }

    /// The partition keys that its records of leases name: those of all other shards at the home, its own elsewhere.
    pub(crate) fn lease_scope(&self) -> Option<Span> {
        let own = &self.shard_range.span;
        if !self.is_home() {
            return Some(own.clone());
        }
        let start = own.end.clone()?;
        Some(Span { start, end: None })
    }

    /// Allows cross-shard transactions to be prepared again.
    pub(crate) fn end_drain(&mut self) {
        if !Mutant::DrainIsNeverEnded.active() {
            self.drained = None;
        }
    }

    /// Whether it owns all keys that a client's command touches, in any branch.
    pub(crate) fn owns(&self, command: &Command) -> bool {
        if self.shard_range.span.is_whole() && !has_parts(command) {
            return true;
        }
        if let Command::Txn(txn) = command {
            return self.owns_txn(txn);
        }
        let mut all = true;
        each_key(command, &mut |keys, _, _| all &= self.shard_range.owns_all(keys));
        all
    }

    /// As `owns`, for a transaction.
    pub(crate) fn owns_txn(&self, txn: &Txn) -> bool {
        let mut all = true;
        each_key_of_txn(txn, &mut |keys, _, _| all &= self.shard_range.owns_all(keys));
        each_lease_op(txn, &mut |op| all &= self.takes(op));
        all
    }

    /// Whether an operation on leases was meant for a shard like this one.
    fn takes(&self, op: &LeaseOp) -> bool {
        let own = &self.shard_range.span;
        match op {
            LeaseOp::Grant { .. } | LeaseOp::TakeOver { .. } => self.is_home(),
            LeaseOp::Attach { span, .. } => self.is_home() || span.and(own).is_some(),
            LeaseOp::Revoke { spans, .. } => self.is_home() || matches!(&spans[..], [only] if only == own),
        }
    }
}

/// Whether a request only reads keys or may change them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    Read,
    Write,
}

fn has_parts(command: &Command) -> bool {
    match command {
        // A single key is no `KeyRange::Part`.
        Command::Put(_) | Command::Compact(_) => false,
        Command::Delete(_) | Command::Txn(_) | Command::Shard(_) => true,
    }
}

/// Visits all keys that a client's command touches, in any branch, with the revision that it names for them.
pub(crate) fn each_key(command: &Command, visit: &mut impl FnMut(&KeyRange, Access, Option<Revision>)) {
    match command {
        Command::Put(put) => visit(&KeyRange::Single(put.key.clone()), Access::Write, None),
        Command::Delete(delete) => visit(&delete.keys, Access::Write, None),
        Command::Txn(txn) => each_key_of_txn(txn, visit),
        Command::Compact(_) | Command::Shard(_) => {}
    }
}

/// As `each_key`, for a transaction.
pub(crate) fn each_key_of_txn(txn: &Txn, visit: &mut impl FnMut(&KeyRange, Access, Option<Revision>)) {
    for compare in &txn.compares {
        visit(&compare.keys, Access::Read, None);
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Range(range) => visit(&range.keys, Access::Read, range.revision),
            Op::Put(put) => visit(&KeyRange::Single(put.key.clone()), Access::Write, None),
            Op::Delete(delete) => visit(&delete.keys, Access::Write, None),
            Op::Lease(LeaseOp::Revoke { keys, .. }) => {
                let keys = keys.iter().cloned().map(KeyRange::Single);
                keys.for_each(|key| visit(&key, Access::Write, None));
            }
            Op::Lease(LeaseOp::Grant { .. } | LeaseOp::Attach { .. } | LeaseOp::TakeOver { .. }) => {}
            Op::Txn(inner) => each_key_of_txn(inner, visit),
        }
    }
}

/// Visits a transaction's operations on leases, in any branch.
pub(crate) fn each_lease_op(txn: &Txn, visit: &mut impl FnMut(&LeaseOp)) {
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Lease(op) => visit(op),
            Op::Txn(inner) => each_lease_op(inner, visit),
            Op::Range(_) | Op::Put(_) | Op::Delete(_) => {}
        }
    }
}

/// Visits all leases that a client's command touches: `Read` if the lease must stay, `Write` if the command may end it.
pub(crate) fn each_lease(command: &Command, visit: &mut impl FnMut(LeaseId, Access)) {
    match command {
        Command::Put(put) => lease_of_put(put, visit),
        Command::Txn(txn) => each_lease_of_txn(txn, visit),
        Command::Delete(_) | Command::Compact(_) | Command::Shard(_) => {}
    }
}

/// As `each_lease`, for a transaction.
pub(crate) fn each_lease_of_txn(txn: &Txn, visit: &mut impl FnMut(LeaseId, Access)) {
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Put(put) => lease_of_put(put, visit),
            Op::Lease(LeaseOp::Grant { lease, .. }) => visit(*lease, Access::Write),
            Op::Lease(LeaseOp::Attach { lease, .. }) => visit(*lease, Access::Read),
            Op::Lease(LeaseOp::Revoke { lease, lessor, .. }) => {
                visit(*lease, Access::Write);
                if lessor.is_some() {
                    visit(LESSOR, Access::Read);
                }
            }
            Op::Lease(LeaseOp::TakeOver { .. }) => visit(LESSOR, Access::Write),
            Op::Txn(inner) => each_lease_of_txn(inner, visit),
            Op::Range(_) | Op::Delete(_) => {}
        }
    }
}

/// Stands for the lessor among the leases, because no lease has this id. A new lessor gives every lease its whole time
/// again, so it must not take over between the moment when an expired lease is prepared to go and its end.
const LESSOR: LeaseId = LeaseId(0);

fn lease_of_put(put: &Put, visit: &mut impl FnMut(LeaseId, Access)) {
    if let Some(lease) = put.lease.filter(|lease| *lease != 0) {
        visit(LeaseId(lease), Access::Read);
    }
}
