//! Programs of requests.
//!
//! Numbers in a program mean the same to both servers. Revisions count as in a new etcd: 1 is the empty keyspace at the
//! start, and the program's first write has 2. A lease below zero has an id that the server chose: -1 is the first of
//! them, -2 the second.

use althing_proto::etcdserverpb::compare::TargetUnion;
use althing_proto::etcdserverpb::request_op::Request;
use althing_proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCancelRequest, WatchCreateRequest,
};
use bytes::Bytes;

/// One step of a program.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// A read, a write or a transaction.
    Op(Op),
    /// A read whose answer comes in chunks.
    RangeStream(RangeRequest),
    /// Compacts the history.
    Compact(CompactionRequest),
    /// Grants a lease; without an id the server chooses one.
    Grant(LeaseGrantRequest),
    /// Revokes a lease.
    Revoke(LeaseRevokeRequest),
    /// Renews a lease once.
    KeepAlive(LeaseKeepAliveRequest),
    /// Reads a lease.
    TimeToLive(LeaseTimeToLiveRequest),
    /// Lists the leases.
    Leases,
    /// Waits until a lease has expired. Does not wait for one that lives long.
    Expire(LeaseKeepAliveRequest),
    /// Creates a watch.
    Watch(WatchCreateRequest),
    /// Cancels a watch, once it has told all changes so far.
    Cancel(WatchCancelRequest),
    /// Compares what the watches have told since the last time, once they have told all changes so far.
    Events,
}

/// An operation that a transaction can have.
#[derive(Clone, Debug, PartialEq)]
pub enum Op {
    /// A read.
    Range(RangeRequest),
    /// A write.
    Put(PutRequest),
    /// A deletion.
    Delete(DeleteRangeRequest),
    /// A transaction.
    Txn(Txn),
    /// An operation without content, which only a transaction can have.
    Nothing,
}

/// A transaction.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Txn {
    /// What must hold for `success`.
    pub compare: Vec<Comparison>,
    /// Executed if all comparisons hold.
    pub success: Vec<Op>,
    /// Executed otherwise.
    pub failure: Vec<Op>,
}

/// A comparison. Numbers of unknown targets and results are sent as they are.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Comparison {
    /// The key.
    pub key: Bytes,
    /// The end of the range, if it is about several keys.
    pub range_end: Bytes,
    /// What is compared.
    pub target: i32,
    /// How it must compare.
    pub result: i32,
    /// With which number, for all targets but the value.
    pub number: i64,
    /// With which value.
    pub value: Bytes,
}

/// A field of a request.
#[derive(Debug)]
pub enum Field<'a> {
    /// A key, the end of a range, or a value.
    Bytes(&'a mut Bytes),
    /// A number that means the same to both servers.
    Number(&'a mut i64),
    /// A revision of the program.
    Revision(&'a mut i64),
    /// A lease.
    Lease(&'a mut i64),
    /// A switch.
    Flag(&'a mut bool),
    /// One of several, with their names. An empty name is the default, which is not written.
    Choice(&'a mut i32, &'static [&'static str]),
    /// Any of several.
    Choices(&'a mut Vec<i32>, &'static [&'static str]),
}

/// The fields of a request with their names, in the order in which they are written.
pub type FieldList<'a> = Vec<(&'static str, Field<'a>)>;

/// What has fields.
pub trait Fields: Clone {
    /// Its fields, without those of operations in it.
    fn fields(&mut self) -> FieldList<'_>;
}

const ORDERS: [&str; 3] = ["", "ascend", "descend"];
const SORTS: [&str; 5] = ["", "version", "create", "mod", "value"];
const TARGETS: [&str; 5] = ["version", "create", "mod", "value", "lease"];
const RESULTS: [&str; 4] = ["equal", "greater", "less", "not-equal"];
const FILTERS: [&str; 2] = ["put", "delete"];

fn range_fields(range: &mut RangeRequest) -> FieldList<'_> {
    vec![
        ("key", Field::Bytes(&mut range.key)),
        ("end", Field::Bytes(&mut range.range_end)),
        ("limit", Field::Number(&mut range.limit)),
        ("revision", Field::Revision(&mut range.revision)),
        ("order", Field::Choice(&mut range.sort_order, &ORDERS)),
        ("by", Field::Choice(&mut range.sort_target, &SORTS)),
        ("serializable", Field::Flag(&mut range.serializable)),
        ("keys-only", Field::Flag(&mut range.keys_only)),
        ("count-only", Field::Flag(&mut range.count_only)),
        ("min-mod", Field::Revision(&mut range.min_mod_revision)),
        ("max-mod", Field::Revision(&mut range.max_mod_revision)),
        ("min-create", Field::Revision(&mut range.min_create_revision)),
        ("max-create", Field::Revision(&mut range.max_create_revision)),
    ]
}

impl Fields for Op {
    fn fields(&mut self) -> FieldList<'_> {
        match self {
            Self::Range(range) => range_fields(range),
            Self::Put(put) => vec![
                ("key", Field::Bytes(&mut put.key)),
                ("value", Field::Bytes(&mut put.value)),
                ("lease", Field::Lease(&mut put.lease)),
                ("prev-kv", Field::Flag(&mut put.prev_kv)),
                ("ignore-value", Field::Flag(&mut put.ignore_value)),
                ("ignore-lease", Field::Flag(&mut put.ignore_lease)),
            ],
            Self::Delete(delete) => vec![
                ("key", Field::Bytes(&mut delete.key)),
                ("end", Field::Bytes(&mut delete.range_end)),
                ("prev-kv", Field::Flag(&mut delete.prev_kv)),
            ],
            Self::Txn(_) | Self::Nothing => Vec::new(),
        }
    }
}

impl Fields for Comparison {
    fn fields(&mut self) -> FieldList<'_> {
        let number = match self.target {
            1 | 2 => Field::Revision(&mut self.number),
            4 => Field::Lease(&mut self.number),
            _ => Field::Number(&mut self.number),
        };
        vec![
            ("key", Field::Bytes(&mut self.key)),
            ("end", Field::Bytes(&mut self.range_end)),
            ("of", Field::Choice(&mut self.target, &TARGETS)),
            ("is", Field::Choice(&mut self.result, &RESULTS)),
            ("than", number),
            ("value", Field::Bytes(&mut self.value)),
        ]
    }
}

impl Fields for Step {
    fn fields(&mut self) -> FieldList<'_> {
        match self {
            Self::Op(op) => op.fields(),
            Self::RangeStream(range) => range_fields(range),
            Self::Compact(compaction) => vec![
                ("revision", Field::Revision(&mut compaction.revision)),
                ("physical", Field::Flag(&mut compaction.physical)),
            ],
            Self::Grant(grant) => vec![
                ("id", Field::Lease(&mut grant.id)),
                ("ttl", Field::Number(&mut grant.ttl)),
            ],
            Self::Revoke(revoke) => vec![("id", Field::Lease(&mut revoke.id))],
            Self::KeepAlive(lease) | Self::Expire(lease) => vec![("id", Field::Lease(&mut lease.id))],
            Self::TimeToLive(lease) => vec![
                ("id", Field::Lease(&mut lease.id)),
                ("keys", Field::Flag(&mut lease.keys)),
            ],
            Self::Watch(watch) => vec![
                ("key", Field::Bytes(&mut watch.key)),
                ("end", Field::Bytes(&mut watch.range_end)),
                ("start", Field::Revision(&mut watch.start_revision)),
                ("id", Field::Number(&mut watch.watch_id)),
                ("prev-kv", Field::Flag(&mut watch.prev_kv)),
                ("without", Field::Choices(&mut watch.filters, &FILTERS)),
                ("progress-notify", Field::Flag(&mut watch.progress_notify)),
                ("fragment", Field::Flag(&mut watch.fragment)),
            ],
            Self::Cancel(cancel) => vec![("id", Field::Number(&mut cancel.watch_id))],
            Self::Leases | Self::Events => Vec::new(),
        }
    }
}

impl Step {
    /// Calls `act` with each field, also of the operations in a transaction.
    pub fn visit(&mut self, act: &mut dyn FnMut(&'static str, Field<'_>)) {
        match self {
            Self::Op(op) => visit_op(op, act),
            Self::RangeStream(_)
            | Self::Compact(_)
            | Self::Grant(_)
            | Self::Revoke(_)
            | Self::KeepAlive(_)
            | Self::TimeToLive(_)
            | Self::Leases
            | Self::Expire(_)
            | Self::Watch(_)
            | Self::Cancel(_)
            | Self::Events => self.fields().into_iter().for_each(|(name, field)| act(name, field)),
        }
    }
}

fn visit_op(op: &mut Op, act: &mut dyn FnMut(&'static str, Field<'_>)) {
    if let Op::Txn(txn) = op {
        for compare in &mut txn.compare {
            compare.fields().into_iter().for_each(|(name, field)| act(name, field));
        }
        for inner in txn.success.iter_mut().chain(&mut txn.failure) {
            visit_op(inner, act);
        }
        return;
    }
    op.fields().into_iter().for_each(|(name, field)| act(name, field));
}

impl From<Comparison> for Compare {
    fn from(compare: Comparison) -> Self {
        let number = compare.number;
        Self {
            result: compare.result,
            target: compare.target,
            key: compare.key,
            range_end: compare.range_end,
            target_union: match compare.target {
                0 => Some(TargetUnion::Version(number)),
                1 => Some(TargetUnion::CreateRevision(number)),
                2 => Some(TargetUnion::ModRevision(number)),
                3 => Some(TargetUnion::Value(compare.value)),
                4 => Some(TargetUnion::Lease(number)),
                _ => None,
            },
        }
    }
}

impl From<Txn> for TxnRequest {
    fn from(txn: Txn) -> Self {
        Self {
            compare: txn.compare.into_iter().map(Into::into).collect(),
            success: txn.success.into_iter().map(Into::into).collect(),
            failure: txn.failure.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<Op> for RequestOp {
    fn from(op: Op) -> Self {
        let request = match op {
            Op::Range(range) => Some(Request::RequestRange(range)),
            Op::Put(put) => Some(Request::RequestPut(put)),
            Op::Delete(delete) => Some(Request::RequestDeleteRange(delete)),
            Op::Txn(txn) => Some(Request::RequestTxn(txn.into())),
            Op::Nothing => None,
        };
        Self { request }
    }
}
