//! When replicas are compared, and when the store is scrubbed.

use super::IntegrityService;
use super::pace::scrub_rest;
use super::verdict::ComparisonVerdict;
use althing_raft::ids::GroupId;
use althing_raft::io::Role;
use althing_store::ScrubCursor;
use althing_store::ops::Revision;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The first checks come early, or a member that restarts often would never have one.
const FIRST_CHECK_AFTER: Duration = Duration::from_secs(300);
/// Time until a comparison is repeated that has not ended in agreement.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// How often to look for comparisons that are due.
const TICK: Duration = Duration::from_secs(1);
/// How often a start looks for its peers, for an election timeout at most.
const PEER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The last comparison of a group, or the moment at which its replica was first seen.
#[derive(Clone, Copy)]
struct LastComparison {
    at: Instant,
    next_after: Option<Duration>,
    compacted: Option<Revision>,
}

impl IntegrityService {
    /// As in etcd, a member whose peers do not respond starts unchecked: a whole cluster must be able to start.
    pub(super) async fn compare_at_start(&self) {
        let end = Instant::now() + self.config.election_timeout;
        // The event loop has started all groups when it responds.
        let views = self.member.replicas.views().await;
        for (group, view) in views {
            let mut peers = view.raft.soft.config.voting();
            if !peers.remove(&self.member.node.me) || peers.is_empty() {
                continue;
            }
            while Instant::now() < end && !peers.iter().all(|peer| self.transport.peers.connected().contains(peer)) {
                sleep(PEER_POLL_INTERVAL).await;
            }
            while matches!(self.check(group, false).await, ComparisonVerdict::Disputed(_)) {
                sleep(TICK).await;
            }
        }
    }

    /// Each leader compares the replicas of its groups.
    pub(super) async fn compare_regularly(&self) {
        let checks = self.config.corrupt_checks;
        let mut compared = BTreeMap::<GroupId, LastComparison>::new();
        loop {
            sleep(TICK).await;
            let accused = std::mem::take(&mut *self.work.accused.lock());
            compared.retain(|group, _| self.stores().get(*group).is_some());
            for (group, store) in self.stores().all() {
                if self.stores().lacks_state(group) {
                    continue;
                }
                let compacted = checks.after_compaction.and_then(|_| store.compacted_revision());
                let last = compared.entry(group).or_insert_with(|| LastComparison {
                    at: Instant::now(),
                    next_after: checks.interval.map(|interval| interval.min(FIRST_CHECK_AFTER)),
                    compacted: None,
                });
                let is_disputed = self.stores().damage.is_disputed(group);
                let waits = [
                    last.next_after,
                    checks.after_compaction.filter(|_| compacted != last.compacted),
                    is_disputed.then_some(RETRY_AFTER),
                ];
                let is_due = waits.into_iter().flatten().any(|wait| last.at.elapsed() >= wait);
                let leads = || {
                    self.member
                        .status
                        .soft(group)
                        .is_some_and(|soft| soft.role == Role::Leader)
                };
                let is_accused = accused.contains(&group);
                if is_accused || is_due && (is_disputed || leads()) {
                    let agreed = matches!(self.check(group, !is_accused).await, ComparisonVerdict::Agreed(_));
                    let longest = if agreed { Duration::MAX } else { RETRY_AFTER };
                    *last = LastComparison {
                        at: Instant::now(),
                        next_after: checks.interval.map(|interval| interval.min(longest)),
                        compacted,
                    };
                }
            }
        }
    }

    pub(super) async fn scrub_regularly(&self) {
        let interval = self.config.corrupt_checks.interval;
        let mut wait = interval.map(|interval| interval.min(FIRST_CHECK_AFTER));
        loop {
            let _ = tokio::time::timeout(wait.unwrap_or(Duration::MAX), self.work.scrub_now.notified()).await;
            self.scrub().await;
            wait = interval;
        }
    }

    async fn scrub(&self) {
        let mut cursor = ScrubCursor::default();
        loop {
            let began = Instant::now();
            match tokio::task::block_in_place(|| self.engine.scrub_some(&mut cursor)) {
                Ok(Some(_)) => sleep(scrub_rest(began.elapsed())).await,
                Ok(None) => {
                    self.member.scraper.metrics.store_scrubs.inc();
                    return;
                }
                Err(error) if error.awaits_repair() => {
                    self.stores().damage.note(&error);
                    sleep(scrub_rest(began.elapsed())).await;
                }
                Err(error) => {
                    tracing::error!(%error, "the scrub cannot read the state store");
                    self.stores().damage.note(&error);
                    return;
                }
            }
        }
    }
}
