//! The servers' answers.

use althing_proto::etcdserverpb::response_op::Response;
use althing_proto::etcdserverpb::{
    CompactionResponse, DeleteRangeResponse, LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse,
    LeaseRevokeResponse, LeaseTimeToLiveResponse, PutResponse, RangeResponse, ResponseHeader, TxnResponse,
    WatchResponse,
};
use althing_proto::mvccpb::KeyValue;
use tonic::Code;

/// An answer of any kind.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// To a range, also one in chunks, or to an expiry.
    Range(RangeResponse),
    /// To a put.
    Put(PutResponse),
    /// To a deletion.
    Delete(DeleteRangeResponse),
    /// To a transaction.
    Txn(TxnResponse),
    /// To a compaction.
    Compact(CompactionResponse),
    /// To a grant.
    Grant(LeaseGrantResponse),
    /// To a revocation.
    Revoke(LeaseRevokeResponse),
    /// To a renewal.
    KeepAlive(LeaseKeepAliveResponse),
    /// To a read of a lease.
    TimeToLive(LeaseTimeToLiveResponse),
    /// To a list of leases.
    Leases(LeaseLeasesResponse),
    /// To the creation or the cancellation of a watch.
    Watch(WatchResponse),
    /// What each watch has told since the last time, with all its events in one response.
    Events(Vec<WatchResponse>),
    /// None, and none is expected.
    Nothing,
    /// A refusal.
    Refused(Code, String),
}

/// A part of an answer that means something else at another server.
pub(super) enum Part<'a> {
    Header(&'a mut ResponseHeader),
    Key(&'a mut KeyValue),
    Revision(&'a mut i64),
    Lease(&'a mut i64),
}

type Visitor<'v> = dyn FnMut(Part<'_>) + 'v;

fn header(header: &mut Option<ResponseHeader>, act: &mut Visitor<'_>) {
    header.iter_mut().for_each(|header| act(Part::Header(header)));
}

fn keys<'k>(keys: impl IntoIterator<Item = &'k mut KeyValue>, act: &mut Visitor<'_>) {
    keys.into_iter().for_each(|key| act(Part::Key(key)));
}

fn range(answer: &mut RangeResponse, act: &mut Visitor<'_>) {
    header(&mut answer.header, act);
    keys(&mut answer.kvs, act);
}

fn put(answer: &mut PutResponse, act: &mut Visitor<'_>) {
    header(&mut answer.header, act);
    keys(&mut answer.prev_kv, act);
}

fn delete(answer: &mut DeleteRangeResponse, act: &mut Visitor<'_>) {
    header(&mut answer.header, act);
    keys(&mut answer.prev_kvs, act);
}

fn txn(answer: &mut TxnResponse, act: &mut Visitor<'_>) {
    header(&mut answer.header, act);
    for op in &mut answer.responses {
        match &mut op.response {
            Some(Response::ResponseRange(answer)) => range(answer, act),
            Some(Response::ResponsePut(answer)) => put(answer, act),
            Some(Response::ResponseDeleteRange(answer)) => delete(answer, act),
            Some(Response::ResponseTxn(answer)) => txn(answer, act),
            None => {}
        }
    }
}

fn watch(answer: &mut WatchResponse, act: &mut Visitor<'_>) {
    header(&mut answer.header, act);
    act(Part::Revision(&mut answer.compact_revision));
    for event in &mut answer.events {
        keys(event.kv.iter_mut().chain(&mut event.prev_kv), act);
    }
}

impl Answer {
    /// Calls `act` with every part that has another meaning at another server.
    pub(super) fn visit(&mut self, act: &mut Visitor<'_>) {
        match self {
            Self::Range(answer) => range(answer, act),
            Self::Put(answer) => put(answer, act),
            Self::Delete(answer) => delete(answer, act),
            Self::Txn(answer) => txn(answer, act),
            Self::Compact(answer) => header(&mut answer.header, act),
            Self::Grant(answer) => {
                header(&mut answer.header, act);
                act(Part::Lease(&mut answer.id));
            }
            Self::Revoke(answer) => header(&mut answer.header, act),
            Self::KeepAlive(answer) => {
                header(&mut answer.header, act);
                act(Part::Lease(&mut answer.id));
            }
            Self::TimeToLive(answer) => {
                header(&mut answer.header, act);
                act(Part::Lease(&mut answer.id));
            }
            Self::Leases(answer) => {
                header(&mut answer.header, act);
                answer
                    .leases
                    .iter_mut()
                    .for_each(|lease| act(Part::Lease(&mut lease.id)));
            }
            Self::Watch(answer) => watch(answer, act),
            Self::Events(answers) => answers.iter_mut().for_each(|answer| watch(answer, act)),
            Self::Nothing | Self::Refused(..) => {}
        }
    }

    /// The revision in its header, at the server that gave it.
    pub(super) fn revision(&self) -> Option<i64> {
        let header = match self {
            Self::Range(answer) => answer.header,
            Self::Put(answer) => answer.header,
            Self::Delete(answer) => answer.header,
            Self::Txn(answer) => answer.header,
            Self::Compact(answer) => answer.header,
            Self::Grant(answer) => answer.header,
            Self::Revoke(answer) => answer.header,
            Self::KeepAlive(answer) => answer.header,
            Self::TimeToLive(answer) => answer.header,
            Self::Leases(answer) => answer.header,
            Self::Watch(_) | Self::Events(_) | Self::Nothing | Self::Refused(..) => None,
        };
        header.map(|header| header.revision)
    }

    /// Removes what depends on the time or on chance.
    pub(super) fn settle(&mut self) {
        match self {
            Self::TimeToLive(lease) => {
                if lease.ttl >= 0 {
                    lease.ttl = lease.granted_ttl;
                }
                lease.keys.sort();
            }
            // etcd lists them by the time at which they expire.
            Self::Leases(answer) => answer.leases.sort_by_key(|lease| lease.id),
            Self::Range(_)
            | Self::Put(_)
            | Self::Delete(_)
            | Self::Txn(_)
            | Self::Compact(_)
            | Self::Grant(_)
            | Self::Revoke(_)
            | Self::KeepAlive(_)
            | Self::Watch(_)
            | Self::Events(_)
            | Self::Nothing
            | Self::Refused(..) => {}
        }
    }

    /// Whether the request was refused.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        matches!(self, Self::Refused(..))
    }
}
