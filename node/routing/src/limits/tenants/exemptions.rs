//! Reserves for small requests beyond a keyspace's rate. kube-apiserver turns a refusal into HTTP 500, which its clients do not repeat.

use super::{HEALTH_PER_SECOND, PATIENCE, Tenant};
use althing_raft::ids::Now;
use althing_shard::tenancy::{Bucket, KeyspaceLimits};
use std::time::Duration;

/// Small updates get one part in so many of the rate on top of it.
const UPDATE_PARTS: u64 = 4;
/// Longest wait of one. kube-apiserver gives a write 34 seconds.
const UPDATE_WAIT: Duration = Duration::from_secs(10);
/// What a small request counts as under a limit of bytes.
const REQUEST_BYTES: u64 = 16 << 10;

fn requests_per_second(limits: &KeyspaceLimits) -> Option<u64> {
    let by_bytes = limits.bytes_per_second.map(|bytes| bytes / REQUEST_BYTES);
    limits
        .requests_per_second
        .map(u64::from)
        .into_iter()
        .chain(by_bytes)
        .min()
}

impl Tenant {
    /// A refused request turns out to be a heartbeat. Those have the keyspace's rate once more. Says how long it has to wait;
    /// `None`: it stays refused.
    pub fn admit_heartbeat(&self, now: Now) -> Option<Duration> {
        let mut rates = self.rates();
        let per_second = requests_per_second(&rates.limits)?.max(HEALTH_PER_SECOND);
        spare(&mut rates.heartbeats, now, per_second, PATIENCE)
    }

    /// The same for a small conditional write.
    pub fn admit_update(&self, now: Now) -> Option<Duration> {
        let mut rates = self.rates();
        let per_second = requests_per_second(&rates.limits)? / UPDATE_PARTS;
        spare(&mut rates.updates, now, per_second, UPDATE_WAIT)
    }
}

fn spare(reserve: &mut Bucket, now: Now, per_second: u64, patience: Duration) -> Option<Duration> {
    (reserve.wait(now) <= patience).then(|| reserve.take(now, per_second, 1))
}
