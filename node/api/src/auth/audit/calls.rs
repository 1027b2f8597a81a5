//! The records of calls at a client port.

use super::{AuditCaller, AuditOutcome, AuditRecord, FIELD_BYTES_MAX, LineKind};
use crate::auth::access::Gate;
use crate::auth::client_certificate::CommonName;
use crate::connection::virtual_hosts::ClientAddress;
use crate::keyspace::AuthCommand;
use crate::pb::etcdserverpb as pb;
use http::{Extensions, HeaderMap};
use tonic::{Code, Request, Status};

/// Ranges of a transaction that its line names.
const NAMED_RANGES_MAX: usize = 4;
/// Codes after which a change may have taken effect. A write also gets `ResourceExhausted` if its response finds no memory.
const UNDECIDED: [Code; 5] = [
    Code::Unavailable,
    Code::DeadlineExceeded,
    Code::Cancelled,
    Code::Internal,
    Code::ResourceExhausted,
];

fn begin(gate: &Gate, action: &'static str, kind: LineKind, request: (&HeaderMap, &Extensions)) -> AuditRecord {
    let (headers, extensions) = request;
    let caller = AuditCaller {
        user: gate.user(headers, extensions),
        certificate: extensions.get::<CommonName>().map(|name| name.as_str().to_owned()),
        address: extensions.get::<ClientAddress>().map(|address| address.0),
    };
    let mut record = AuditRecord::new(action, kind, caller);
    record.set_keyspace(gate.logins().keyspace());
    record
}

fn parts<M>(request: &Request<M>) -> (&HeaderMap, &Extensions) {
    (request.metadata().as_ref(), request.extensions())
}

/// Of a change of users, roles or authentication.
pub(crate) fn change_of_users<M>(gate: &Gate, request: &Request<M>, action: &'static str) -> AuditRecord {
    begin(gate, action, LineKind::Users, parts(request))
}

/// Of a change that a member makes for `--root-password-file`.
pub(crate) fn change_of_root(keyspace: &str, command: &AuthCommand) -> AuditRecord {
    let mut record = AuditRecord::new("root.secure", LineKind::Users, AuditCaller::default());
    record.set_keyspace(keyspace);
    record.about(format_args!("{command:?}"))
}

pub(crate) fn snapshot<M>(gate: &Gate, request: &Request<M>) -> AuditRecord {
    begin(gate, "snapshot", LineKind::Snapshot, parts(request))
}

/// Of a login. It has a line only if it is [refused](AuditRecord::refuse).
pub(crate) fn login<M>(gate: &Gate, request: &Request<M>) -> AuditRecord {
    let mut record = begin(gate, "login", LineKind::Refusal, parts(request));
    record.outcome = None;
    record
}

/// Logs that a client's certificate does not open the keyspace.
pub(crate) fn refused_certificate<B>(gate: &Gate, request: &http::Request<B>, refusal: &Status) {
    let record = begin(
        gate,
        "login",
        LineKind::Refusal,
        (request.headers(), request.extensions()),
    );
    record.refuse(None, refusal);
}

/// Keys as a line shows them. Bytes that are no printable ASCII are escaped.
pub(crate) fn keys(key: &[u8], range_end: &[u8]) -> String {
    let shown = |key: &[u8]| key[..key.len().min(FIELD_BYTES_MAX / 2)].escape_ascii().to_string();
    if range_end.is_empty() {
        shown(key)
    } else {
        format!("[{}, {})", shown(key), shown(range_end))
    }
}

fn range_of(delete: &pb::DeleteRangeRequest) -> Option<String> {
    (!delete.range_end.is_empty()).then(|| keys(&delete.key, &delete.range_end))
}

/// `None` for a single key, which is an ordinary write.
pub(crate) fn deletion(gate: &Gate, request: &Request<pb::DeleteRangeRequest>) -> Option<Box<AuditRecord>> {
    let range = range_of(request.get_ref())?;
    Some(deletion_of(gate, parts(request), &range))
}

/// `None` unless some branch deletes a range.
pub(crate) fn deletion_in_txn(gate: &Gate, request: &Request<pb::TxnRequest>) -> Option<Box<AuditRecord>> {
    let mut ranges = Vec::new();
    collect_ranges(request.get_ref(), &mut ranges);
    (!ranges.is_empty()).then(|| deletion_of(gate, parts(request), &ranges.join(" ")))
}

/// Boxed, because the futures of all transactions have room for it.
fn deletion_of(gate: &Gate, request: (&HeaderMap, &Extensions), ranges: &str) -> Box<AuditRecord> {
    Box::new(begin(gate, "range.delete", LineKind::Deletion, request).about(ranges))
}

fn collect_ranges(txn: &pb::TxnRequest, ranges: &mut Vec<String>) {
    use pb::request_op::Request as Op;
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            _ if ranges.len() >= NAMED_RANGES_MAX => return,
            Some(Op::RequestDeleteRange(delete)) => ranges.extend(range_of(delete)),
            Some(Op::RequestTxn(inner)) => collect_ranges(inner, ranges),
            Some(Op::RequestRange(_) | Op::RequestPut(_)) | None => {}
        }
    }
}

/// Whether a transaction has deleted any key.
pub(crate) fn has_deleted(txn: &pb::TxnResponse) -> bool {
    use pb::response_op::Response as Op;
    txn.responses.iter().any(|op| match &op.response {
        Some(Op::ResponseDeleteRange(delete)) => delete.deleted > 0,
        Some(Op::ResponseTxn(inner)) => has_deleted(inner),
        Some(Op::ResponseRange(_) | Op::ResponsePut(_)) | None => false,
    })
}

impl AuditRecord {
    /// Ends a login. `user` is who the client wanted to be.
    pub(crate) fn refuse(mut self, user: Option<String>, refusal: &Status) {
        self.caller.user = user;
        self.end(AuditOutcome::Denied, Some(refusal.message()));
    }

    /// Ends as a call has.
    pub(crate) fn end_as<T>(self, result: &Result<T, Status>) {
        let Err(status) = result else {
            return self.end(AuditOutcome::Ok, None);
        };
        let outcome = if matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated) {
            AuditOutcome::Denied
        } else if UNDECIDED.contains(&status.code()) {
            AuditOutcome::Unknown
        } else {
            AuditOutcome::Failed
        };
        self.end(outcome, Some(status.message()));
    }

    /// Does the work of a call, and ends as that has.
    pub(crate) async fn around<T>(self, work: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let result = work.await;
        self.end_as(&result);
        result
    }

    /// As [`Self::end_as`], without a line for a deletion that has found nothing.
    pub(crate) fn end_deletion<T>(self, result: &Result<tonic::Response<T>, Status>, has_deleted: impl Fn(&T) -> bool) {
        match result {
            Ok(response) if !has_deleted(response.get_ref()) => self.discard(),
            Ok(_) | Err(_) => self.end_as(result),
        }
    }
}
