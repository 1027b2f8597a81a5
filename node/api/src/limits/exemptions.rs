//! Small requests that get in although their keyspace is beyond its rate, because Kubernetes cannot do without them.

use crate::keyspace::Admission;
use crate::pb::etcdserverpb::{RangeRequest, TxnRequest};
use std::time::Duration;

/// The longest of them: enough for a pod or a node.
pub(crate) const BYTES_MAX: usize = 16 << 10;
/// How long a refused request may take to show that it is one of them.
pub(crate) const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a refused request has to wait after all; `None`: it stays refused.
pub(crate) type Rule<M> = fn(&M, &dyn Admission) -> Option<Duration>;

/// kube-apiserver (`/registry/health`) and etcdctl (`health`) read a key to find out whether etcd answers. If that failed,
/// kube-apiserver would be restarted, and then list everything again.
pub(crate) fn range(range: &RangeRequest, admission: &dyn Admission) -> Option<Duration> {
    if !range.range_end.is_empty() {
        None
    } else if segments(&range.key).next() == Some(b"health") {
        admission.admit_health().ok().map(|()| Duration::ZERO)
    } else if is_heartbeat(&range.key) {
        admission.admit_heartbeat()
    } else {
        None
    }
}

/// Each write of kube-apiserver has one comparison and one operation.
pub(crate) fn txn(txn: &TxnRequest, admission: &dyn Admission) -> Option<Duration> {
    match (&txn.compare[..], &txn.success[..]) {
        ([compare], [_]) if is_heartbeat(&compare.key) => admission.admit_heartbeat(),
        ([_], [_]) => admission.admit_update(),
        _ => None,
    }
}

/// For a call that is known by its method alone. kube-apiserver needs a new lease for each renewal in `masterleases`, and few others.
pub(crate) fn call(method: &str, admission: &dyn Admission) -> Option<Duration> {
    (method == "etcdserverpb.Lease/LeaseGrant").then(|| admission.admit_heartbeat())?
}

/// From the last one.
fn segments(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    key.rsplit(|byte| *byte == b'/')
}

/// Leader elections and nodes renew `PREFIX/leases/NAMESPACE/NAME`. A kube-apiserver stays in the Service `kubernetes` while it renews
/// `PREFIX/masterleases/ADDRESS`.
fn is_heartbeat(key: &[u8]) -> bool {
    segments(key).nth(2) == Some(b"leases") || segments(key).nth(1) == Some(b"masterleases")
}
