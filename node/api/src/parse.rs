//! Turns wire requests into operations, with etcd's checks in etcd's order.
//!
//! These checks need only the request. Checks that need the state (revisions, leases, missing keys) are in the state
//! machine. Source: etcd 3.6, `server/etcdserver/api/v3rpc/key.go`.

use crate::errors::{RequestError, WatchRefusal};
use crate::keyspace::Consistency;
use crate::overlap;
use crate::pb::etcdserverpb as pb;
use althing_kv::ops::{
    Compare, CompareOp, CompareTarget, Delete, KeyRange, Op, Put, Range, Revision, SortOrder, SortTarget, Txn,
};
use althing_kv::watch::WatchSpec;
use bytes::Bytes;
use tonic::Status;

/// A `range_end` that means every key from the start on.
const TO_THE_END: &[u8] = b"\0";

/// The smallest key.
const FIRST_KEY: &[u8] = b"\0";

/// The keys that `key` and `range_end` select.
fn key_range(key: Bytes, range_end: Bytes) -> Result<KeyRange, RequestError> {
    if key.is_empty() {
        return Err(RequestError::EmptyKey);
    }
    Ok(selected(key, range_end))
}

fn selected(key: Bytes, range_end: Bytes) -> KeyRange {
    if range_end.is_empty() {
        KeyRange::Single(key)
    } else if range_end == TO_THE_END {
        KeyRange::From(key)
    } else {
        KeyRange::Between(key, range_end)
    }
}

/// Parses a read, and whether it must see every acknowledged write.
///
/// # Errors
/// The key is empty, or the sort is unknown.
pub fn range(request: pb::RangeRequest) -> Result<(Range, Consistency), RequestError> {
    use pb::range_request::{SortOrder as WireOrder, SortTarget as WireTarget};
    let consistency = consistency(request.serializable);
    let keys = key_range(request.key, request.range_end)?;
    let order = WireOrder::try_from(request.sort_order).map_err(|_| RequestError::InvalidSortOption)?;
    let target = match WireTarget::try_from(request.sort_target).map_err(|_| RequestError::InvalidSortOption)? {
        WireTarget::Key => SortTarget::Key,
        WireTarget::Version => SortTarget::Version,
        WireTarget::Create => SortTarget::Create,
        WireTarget::Mod => SortTarget::Mod,
        WireTarget::Value => SortTarget::Value,
    };
    let sort = match (target, order) {
        // The store already reads in this order.
        (SortTarget::Key, WireOrder::None | WireOrder::Ascend) => None,
        (_, WireOrder::None) => Some((target, SortOrder::Unsaid)),
        (_, WireOrder::Ascend) => Some((target, SortOrder::Ascending)),
        (_, WireOrder::Descend) => Some((target, SortOrder::Descending)),
    };
    let range = Range {
        keys,
        revision: (request.revision > 0).then_some(Revision(request.revision)),
        limit: u64::try_from(request.limit).ok().filter(|limit| *limit > 0),
        sort,
        keys_only: request.keys_only,
        count_only: request.count_only,
        bytes_max: None,
        retained: false,
        mod_revision: (request.min_mod_revision, request.max_mod_revision),
        create_revision: (request.min_create_revision, request.max_create_revision),
    };
    Ok((range, consistency))
}

/// Parses a read whose answer comes in chunks.
///
/// # Errors
/// As of [`range`]; `Unimplemented`, as in etcd, if the keys are to be sorted or filtered.
pub fn range_stream(request: pb::RangeRequest) -> Result<(Range, Consistency), Status> {
    use pb::range_request::SortOrder as WireOrder;
    let by_key = request.sort_order == i32::from(WireOrder::None);
    let (range, consistency) = range(request)?;
    if range.sort.is_some() && !by_key {
        return Err(Status::unimplemented("RangeStream does not support custom sort orders"));
    }
    if range.filters() {
        return Err(Status::unimplemented("RangeStream does not support revision filters"));
    }
    Ok((range, consistency))
}

/// Parses a write of one key.
///
/// # Errors
/// The key is empty, or a value or lease is given although the present one is to be kept.
pub fn put(request: pb::PutRequest) -> Result<Put, RequestError> {
    if request.key.is_empty() {
        return Err(RequestError::EmptyKey);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(RequestError::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(RequestError::LeaseProvided);
    }
    Ok(Put {
        key: request.key,
        value: (!request.ignore_value).then_some(request.value),
        lease: (!request.ignore_lease).then_some(request.lease),
        prev_kv: request.prev_kv,
    })
}

/// Parses a deletion.
///
/// # Errors
/// The key is empty.
pub fn delete(request: pb::DeleteRangeRequest) -> Result<Delete, RequestError> {
    Ok(Delete {
        keys: key_range(request.key, request.range_end)?,
        prev_kv: request.prev_kv,
    })
}

/// Parses a transaction, and whether it must see every acknowledged write. It need not if all it does is read ranges
/// that need not.
///
/// # Errors
/// A level has more than `max_ops` comparisons or operations (the longest list of each level reduces the limit of the
/// levels below it), an operation is invalid, or one branch would change a key twice.
pub fn txn(request: pb::TxnRequest, max_ops: usize) -> Result<(Txn, Consistency), RequestError> {
    let serializable = request
        .success
        .iter()
        .chain(&request.failure)
        .all(|op| match &op.request {
            Some(pb::request_op::Request::RequestRange(range)) => range.serializable,
            Some(
                pb::request_op::Request::RequestPut(_)
                | pb::request_op::Request::RequestDeleteRange(_)
                | pb::request_op::Request::RequestTxn(_),
            )
            | None => false,
        });
    let txn = txn_level(request, max_ops)?;
    overlap::check(&txn)?;
    Ok((txn, consistency(serializable)))
}

fn txn_level(request: pb::TxnRequest, max_ops: usize) -> Result<Txn, RequestError> {
    let width = request
        .compare
        .len()
        .max(request.success.len())
        .max(request.failure.len());
    let below = max_ops.checked_sub(width).ok_or(RequestError::TooManyOps)?;
    let branch = |ops: Vec<pb::RequestOp>| {
        ops.into_iter()
            .map(|wire| op(wire, below))
            .collect::<Result<Vec<_>, _>>()
    };
    Ok(Txn {
        compares: request.compare.into_iter().map(compare).collect::<Result<_, _>>()?,
        success: branch(request.success)?,
        failure: branch(request.failure)?,
    })
}

fn op(wire: pb::RequestOp, max_ops: usize) -> Result<Op, RequestError> {
    use pb::request_op::Request;
    Ok(match wire.request {
        Some(Request::RequestRange(request)) => {
            // In a transaction etcd refuses a negative revision; in a single range it reads the latest one.
            let negative = Some(Revision(request.revision)).filter(|revision| revision.0 < 0);
            let (range, _) = range(request)?;
            Op::Range(Range {
                revision: range.revision.or(negative),
                ..range
            })
        }
        Some(Request::RequestPut(request)) => Op::Put(put(request)?),
        Some(Request::RequestDeleteRange(request)) => Op::Delete(delete(request)?),
        Some(Request::RequestTxn(request)) => Op::Txn(txn_level(request, max_ops)?),
        None => return Err(RequestError::EmptyOp),
    })
}

/// Parses a comparison. Without a value for its target it compares with zero or the empty value, as in etcd, because
/// protobuf omits default values.
fn compare(wire: pb::Compare) -> Result<Compare, RequestError> {
    use pb::compare::{CompareResult, CompareTarget as WireTarget, TargetUnion};
    let keys = key_range(wire.key, wire.range_end)?;
    let op = match CompareResult::try_from(wire.result).map_err(|_| RequestError::InvalidCompareOption)? {
        CompareResult::Equal => CompareOp::Equal,
        CompareResult::Greater => CompareOp::Greater,
        CompareResult::Less => CompareOp::Less,
        CompareResult::NotEqual => CompareOp::NotEqual,
    };
    let target = match WireTarget::try_from(wire.target).map_err(|_| RequestError::InvalidCompareOption)? {
        WireTarget::Version => CompareTarget::Version(match wire.target_union {
            Some(TargetUnion::Version(version)) => version,
            _ => 0,
        }),
        WireTarget::Create => CompareTarget::Create(match wire.target_union {
            Some(TargetUnion::CreateRevision(revision)) => revision,
            _ => 0,
        }),
        WireTarget::Mod => CompareTarget::Mod(match wire.target_union {
            Some(TargetUnion::ModRevision(revision)) => revision,
            _ => 0,
        }),
        WireTarget::Value => CompareTarget::Value(match wire.target_union {
            Some(TargetUnion::Value(value)) => value,
            _ => Bytes::new(),
        }),
        WireTarget::Lease => CompareTarget::Lease(match wire.target_union {
            Some(TargetUnion::Lease(lease)) => lease,
            _ => 0,
        }),
    };
    Ok(Compare { keys, op, target })
}

/// The keys that a watch asks for. Unlike in other requests, an empty key means the smallest one.
#[must_use]
pub fn watched(request: &pb::WatchCreateRequest) -> KeyRange {
    let key = if request.key.is_empty() {
        Bytes::from_static(FIRST_KEY)
    } else {
        request.key.clone()
    };
    selected(key, request.range_end.clone())
}

/// Parses a watch. Unknown filters have no effect.
///
/// # Errors
/// The start revision is negative, or the range is empty.
pub fn watch(request: pb::WatchCreateRequest) -> Result<WatchSpec, WatchRefusal> {
    use pb::watch_create_request::FilterType;
    if request.start_revision < 0 {
        return Err(WatchRefusal::NegativeRevision);
    }
    let wanted = |filter: FilterType| !request.filters.contains(&filter.into());
    let (puts, deletes) = (wanted(FilterType::Noput), wanted(FilterType::Nodelete));
    let keys = watched(&request);
    if matches!(&keys, KeyRange::Between(start, end) if start >= end) {
        return Err(WatchRefusal::EmptyRange);
    }
    Ok(WatchSpec {
        keys,
        start: (request.start_revision > 0).then_some(Revision(request.start_revision)),
        prev_kv: request.prev_kv,
        puts,
        deletes,
        progress_notify: request.progress_notify,
    })
}

const fn consistency(serializable: bool) -> Consistency {
    if serializable {
        Consistency::Serializable
    } else {
        Consistency::Linearizable
    }
}
