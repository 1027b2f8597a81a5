//! Compares the replicas of one group: first their digests at one log index, then their histories as of that index.

use super::IntegrityService;
use super::calls::{ReplicaCall, ReplicaDigest, ReplicaResponse};
use super::history_hashes::HashJob;
use super::verdict::{ComparisonVerdict, judge};
use crate::storage::damage_record::{DamageRecord, RepairStep};
use crate::storage::identity::draw;
use althing_raft::ids::{GroupId, MemberId};
use backon::{BackoffBuilder, ExponentialBuilder};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Indexes that are tried until all replicas have a digest of one.
const INDEX_TRIES: u32 = 8;
/// How long replicas get to reach an index.
const INDEX_TIMEOUT: Duration = Duration::from_secs(2);
/// Ends the wait for a replica whose disk hangs.
const HASH_TIMEOUT: Duration = Duration::from_secs(3_600);
const POLL_PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(5))
    .with_max_delay(Duration::from_millis(500))
    .without_max_times();

type Responses = BTreeMap<MemberId, ReplicaResponse>;

impl IntegrityService {
    /// Asks all members at once, and each of them again while its response says to wait.
    async fn poll_all(
        &self,
        (group, members): (GroupId, &BTreeSet<MemberId>),
        call: ReplicaCall,
        timeout: Duration,
    ) -> Responses {
        let end = Instant::now() + timeout;
        let poll = |member: MemberId| async move {
            let mut pauses = POLL_PAUSES.build();
            loop {
                let response = self.ask(member, group, call).await;
                let waits = match (call, response) {
                    (ReplicaCall::Digest { index }, ReplicaResponse::Applied(applied)) => applied < index,
                    _ => response == ReplicaResponse::UnderWay,
                };
                if !waits || Instant::now() >= end {
                    return (member, response);
                }
                tokio::time::sleep(pauses.next().unwrap_or_default()).await;
            }
        };
        join_all(members.iter().copied().map(poll)).await.into_iter().collect()
    }

    /// The digests of as many replicas as possible, all of one index. In a busy group that index must lie ahead.
    async fn digests(&self, group: GroupId, mut members: BTreeSet<MemberId>) -> BTreeMap<MemberId, ReplicaDigest> {
        let (mut best, mut newest, mut lead) = (BTreeMap::new(), 0, 0);
        for _ in 0..INDEX_TRIES {
            let Some(store) = self.stores().get(group) else { break };
            let index = store.applied().position.index.0.max(newest).saturating_add(lead);
            let responses = self.poll_all((group, &members), ReplicaCall::Digest { index }, INDEX_TIMEOUT);
            let mut digests = BTreeMap::new();
            for (member, response) in responses.await {
                if let ReplicaResponse::Digest(digest) = response {
                    digests.insert(member, digest);
                } else if let ReplicaResponse::Applied(applied) = response {
                    newest = newest.max(applied);
                } else {
                    members.remove(&member);
                }
            }
            if digests.len() >= best.len() {
                best = digests;
            }
            if best.len() >= members.len() {
                break;
            }
            lead = newest
                .checked_sub(index)
                .map_or(0, |late| late.saturating_add(lead).saturating_mul(4));
        }
        best
    }

    async fn compare(&self, group: GroupId, paced: bool) -> Option<ComparisonVerdict> {
        let config = self.member.status.soft(group)?.config;
        let digests = self.digests(group, config.voting()).await;
        let verdict = judge(&config, &digests);
        let ComparisonVerdict::Agreed(members) = &verdict else {
            return Some(verdict);
        };
        let digest = digests.values().next()?;
        let job = HashJob {
            id: draw().ok()?,
            from: digest.compacted,
            // A quiet shard may be compacted beyond its last change.
            upto: digest.revision.max(digest.compacted),
            paced,
        };
        let mut hashes = self
            .poll_all((group, members), ReplicaCall::Hash(job), HASH_TIMEOUT)
            .await;
        hashes.retain(|_, response| matches!(response, ReplicaResponse::Hash(_)));
        Some(judge(&config, &hashes))
    }

    /// Compares, and acts on a difference that shows twice.
    pub(super) async fn check(&self, group: GroupId, paced: bool) -> ComparisonVerdict {
        let mut verdict = self.compare(group, paced).await;
        if matches!(
            verdict,
            Some(ComparisonVerdict::Outliers(_) | ComparisonVerdict::Disputed(_))
        ) {
            verdict = self
                .compare(group, false)
                .await
                .filter(|again| Some(again) == verdict.as_ref());
        }
        let (status, verdict) = (&self.stores().damage, verdict.unwrap_or(ComparisonVerdict::Unknown));
        match &verdict {
            ComparisonVerdict::Unknown => tracing::info!(%group, "too few replicas could be compared"),
            ComparisonVerdict::Agreed(_) => {
                status.set_dispute(group, None);
                self.member.scraper.metrics.replica_comparisons.inc();
            }
            ComparisonVerdict::Outliers(members) if members.contains(&self.member.node.me) => {
                let reason = format!("its replica of shard {group} differs from that of the majority");
                status.report(DamageRecord::new(reason, RepairStep::Discard(group.0)));
            }
            ComparisonVerdict::Outliers(members) => {
                status.set_dispute(group, None);
                for member in members {
                    tracing::error!(%group, %member, "a replica differs from the majority");
                    self.ask(*member, group, ReplicaCall::Recheck).await;
                }
            }
            ComparisonVerdict::Disputed(members) => {
                let members: Vec<String> = members.iter().map(ToString::to_string).collect();
                let text = format!(
                    "the replicas of shard {group} at {} differ, and no majority agrees; start the missing members, replace the \
                     wrong one, or restore a backup",
                    members.join(", ")
                );
                tracing::error!("{text}");
                status.set_dispute(group, Some(text));
            }
        }
        verdict
    }
}
