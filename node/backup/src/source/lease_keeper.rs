//! Renews the leases of a fenced prefix. From 3.5.28 and 3.6.9 on, etcd refuses the keep-alives of a client that cannot write a lease's keys.

use super::Source;
use super::calls::Calls;
use super::etcd::EtcdSource;
use crate::{LeaseId, Revision};
use althing_proto::etcdserverpb::LeaseKeepAliveRequest;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use futures::stream;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::Status;

/// Before the first round too. etcd's shortest TTL is two seconds, and its clients renew after a third.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
const RENEWALS_PER_TTL: u32 = 3;

/// Renews leases until it is dropped.
#[derive(Debug)]
pub struct LeaseKeeper {
    task: JoinSet<()>,
}

impl LeaseKeeper {
    /// Renews these leases, and those that keys get after the revision. Does nothing for a whole etcd, whose fence stops expiries.
    #[must_use]
    pub fn start(source: &EtcdSource, leases: &BTreeSet<LeaseId>, after: Revision) -> Self {
        let mut task = JoinSet::new();
        if source.is_shared() {
            let due = leases.iter().map(|lease| (*lease, Instant::now())).collect();
            task.spawn(keep(source.clone(), due, after));
        }
        Self { task }
    }

    /// Whether leases can expire once it is dropped.
    #[must_use]
    pub fn is_renewing(&self) -> bool {
        !self.task.is_empty()
    }
}

async fn keep(source: EtcdSource, mut due: BTreeMap<LeaseId, Instant>, mut after: Revision) {
    // Most switches are over by then.
    sleep(ROUND_INTERVAL).await;
    let mut changes = None;
    loop {
        let now = Instant::now();
        let leases = Vec::from_iter(due.iter().filter(|(_, at)| **at <= now).map(|(lease, _)| *lease));
        // After a failure they stay due.
        let renewed = source.calls.patiently(|| renew(&source.calls, leases.clone())).await;
        for (lease, ttl) in renewed.unwrap_or_default() {
            if ttl.is_zero() {
                due.remove(&lease);
            } else {
                due.insert(lease, now + ttl / RENEWALS_PER_TTL);
            }
        }
        if changes.is_none() {
            changes = source.changes(after).await.ok();
        }
        let round_end = Instant::now() + ROUND_INTERVAL;
        while let Some(stream) = &mut changes
            && let Ok(next) = tokio::time::timeout_at(round_end, stream.next()).await
        {
            match next {
                Ok(next) => {
                    due.extend(next.batch.leases.iter().map(|row| (row.lease, now)));
                    after = next.through;
                }
                Err(_) => changes = None,
            }
        }
        sleep_until(round_end).await;
    }
}

/// Returns each lease's TTL, which is zero if it has ended.
async fn renew(calls: &Calls, leases: Vec<LeaseId>) -> Result<Vec<(LeaseId, Duration)>, Status> {
    let mut renewed = Vec::new();
    if leases.is_empty() {
        return Ok(renewed);
    }
    let requests = Vec::from_iter(leases.iter().map(|lease| LeaseKeepAliveRequest { id: lease.0 }));
    let mut client = LeaseClient::new(calls.channel());
    let responses = client.lease_keep_alive(calls.request(stream::iter(requests))).await?;
    let mut responses = responses.into_inner();
    while renewed.len() < leases.len()
        && let Some(response) = responses.message().await?
    {
        let ttl = Duration::from_secs(response.ttl.try_into().unwrap_or(0));
        renewed.push((LeaseId(response.id), ttl));
    }
    Ok(renewed)
}
