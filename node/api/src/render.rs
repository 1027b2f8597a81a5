//! Turns results into wire answers. As in etcd, the headers inside a transaction contain only the revision, and the
//! header of a nested transaction is empty.

use crate::keyspace::{Alarm, Header, MemberEntry, Status};
use crate::pb::etcdserverpb as pb;
use crate::pb::mvccpb;
use althing_kv::ops::{KeyValue, OpResult, RangeResult, Revision};
use althing_kv::watch::Event;

/// The header of a top-level answer.
#[must_use]
pub fn header(header: Header) -> pb::ResponseHeader {
    pb::ResponseHeader {
        cluster_id: header.cluster_id,
        member_id: header.member_id,
        revision: header.revision.0,
        raft_term: header.raft_term,
    }
}

/// The header of an answer that is not about keys: its revision is 0.
#[must_use]
pub fn header_without_revision(of: Header) -> pb::ResponseHeader {
    pb::ResponseHeader {
        revision: 0,
        ..header(of)
    }
}

/// The header of an operation's answer inside a transaction.
fn nested_header(revision: Revision) -> pb::ResponseHeader {
    pb::ResponseHeader {
        revision: revision.0,
        ..pb::ResponseHeader::default()
    }
}

pub(crate) fn key_value(kv: KeyValue) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: kv.key,
        create_revision: kv.create_revision.0,
        mod_revision: kv.mod_revision.0,
        version: kv.version,
        value: kv.value,
        lease: kv.lease,
    }
}

/// The answer to a `RangeRequest`.
#[must_use]
pub fn range(header: pb::ResponseHeader, result: RangeResult) -> pb::RangeResponse {
    pb::RangeResponse {
        header: Some(header),
        kvs: result.kvs.into_iter().map(key_value).collect(),
        more: result.more,
        count: result.count,
    }
}

/// The answer to a `PutRequest`.
#[must_use]
pub fn put(header: pb::ResponseHeader, prev: Option<KeyValue>) -> pb::PutResponse {
    pb::PutResponse {
        header: Some(header),
        prev_kv: prev.map(key_value),
    }
}

/// The answer to a `DeleteRangeRequest`.
#[must_use]
pub fn delete(header: pb::ResponseHeader, deleted: i64, prev: Vec<KeyValue>) -> pb::DeleteRangeResponse {
    pb::DeleteRangeResponse {
        header: Some(header),
        deleted,
        prev_kvs: prev.into_iter().map(key_value).collect(),
    }
}

/// The answer to a `TxnRequest`; `None` if a result belongs to an operation that transactions do not have.
#[must_use]
pub fn txn(header: pb::ResponseHeader, succeeded: bool, results: Vec<(Revision, OpResult)>) -> Option<pb::TxnResponse> {
    let responses = results
        .into_iter()
        .map(|(revision, result)| response_op(revision, result))
        .collect::<Option<_>>()?;
    Some(pb::TxnResponse {
        header: Some(header),
        succeeded,
        responses,
    })
}

fn response_op(revision: Revision, result: OpResult) -> Option<pb::ResponseOp> {
    use pb::response_op::Response;
    let header = nested_header(revision);
    let response = match result {
        OpResult::Range(result) => Response::ResponseRange(range(header, result)),
        OpResult::Put { prev } => Response::ResponsePut(put(header, prev)),
        OpResult::Delete { deleted, prev } => Response::ResponseDeleteRange(delete(header, deleted, prev)),
        // etcd leaves the header of a nested transaction empty; its operations have headers.
        OpResult::Txn { succeeded, results } => {
            let header = pb::ResponseHeader::default();
            Response::ResponseTxn(txn(header, succeeded, results)?)
        }
        // Clients have no transactions with these.
        OpResult::Compact | OpResult::Lease { .. } | OpResult::Shard(_) => return None,
    };
    Some(pb::ResponseOp {
        response: Some(response),
    })
}

/// A change as watches send it, with or without the key before it.
#[must_use]
pub fn event(event: &Event, prev_kv: bool) -> mvccpb::Event {
    use mvccpb::event::EventType;
    let kind = if event.deleted {
        EventType::Delete
    } else {
        EventType::Put
    };
    mvccpb::Event {
        r#type: kind.into(),
        kv: Some(key_value(event.kv.clone())),
        prev_kv: event.prev_kv.clone().filter(|_| prev_kv).map(key_value),
    }
}

/// An entry of the member list.
#[must_use]
pub fn member(member: MemberEntry) -> pb::Member {
    pb::Member {
        id: member.id,
        name: member.name,
        peer_ur_ls: member.peer_urls,
        client_ur_ls: member.client_urls,
        is_learner: member.is_learner,
    }
}

/// The version of the etcd API that Althing implements, sent where clients ask for the server's version.
///
/// Clients choose features by it: kube-apiserver uses progress requests from 3.5.13 on. Althing's own version is in
/// `/v1/status` of the HTTP admin port.
pub const ETCD_API_VERSION: &str = "3.7.3";

/// The version that all members of a cluster support, and that of the data format, in etcd's numbering: both are that of
/// [`ETCD_API_VERSION`]'s first release. Althing's data format has a version of its own.
pub const ETCD_CLUSTER_VERSION: &str = "3.7.0";

/// The answer to a `StatusRequest`. Adds etcd's error for a missing leader.
#[must_use]
pub fn status(of: Header, status: Status) -> pb::StatusResponse {
    let mut errors = status.errors;
    let no_leader = "etcdserver: no leader";
    if status.leader == 0 && !errors.iter().any(|error| error == no_leader) {
        errors.insert(0, no_leader.to_owned());
    }
    pb::StatusResponse {
        header: Some(header(of)),
        version: ETCD_API_VERSION.to_owned(),
        // etcdctl's table divides by the size, so it must not be 0 even for an empty database.
        db_size: status.db_size.max(1),
        leader: status.leader,
        raft_index: status.raft_index,
        raft_term: status.raft_term,
        raft_applied_index: status.raft_applied_index,
        errors,
        db_size_in_use: status.db_size_in_use,
        is_learner: status.is_learner,
        storage_version: ETCD_CLUSTER_VERSION.to_owned(),
        db_size_quota: status.db_size_quota,
        downgrade_info: Some(pb::DowngradeInfo::default()),
    }
}

/// An entry of the alarm list.
#[must_use]
pub fn alarm(member_id: u64, alarm: Alarm) -> pb::AlarmMember {
    let alarm = match alarm {
        Alarm::NoSpace => pb::AlarmType::Nospace,
        Alarm::Corrupt => pb::AlarmType::Corrupt,
    };
    pb::AlarmMember {
        member_id,
        alarm: alarm.into(),
    }
}
