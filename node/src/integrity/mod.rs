//! Finds damage in this member's state, and repairs it. `docs/internals/storage.md` has the design.
//!
//! A member judges only itself. It repairs single values while it serves (`values.rs`). For other damage it restarts (`node/repair.rs`), and the start discards what is
//! damaged (`storage/states.rs`). Its replicas keep their logs and votes, and `rebuild.rs` gets their states from peers.

mod calls;
mod compare;
mod fatal_errors;
mod history_hashes;
mod pace;
mod rebuild;
mod schedule;
mod suspensions;
mod values;
mod verdict;

pub(crate) use calls::IntegrityRequest;
pub(crate) use fatal_errors::FatalErrorTriage;

use crate::config::Config;
use crate::platform::member::Member;
use crate::service::local_member::LocalMember;
use crate::storage::damage_record::{DamageRecord, RepairStep};
use crate::storage::damage_status::StateCondition;
use crate::storage::groups::{Groups, SnapshotImports};
use crate::transport::Transport;
use althing_raft::ids::GroupId;
use althing_store::SledStore;
use history_hashes::HistoryHashes;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// How often the engine is asked whether a call has found damage.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// Shortest time between two restarts for an error that a verification does not confirm.
const VERIFICATION_INTERVAL_MIN: Duration = Duration::from_secs(600);

/// Checks and rebuilds this member's states, and helps peers with theirs.
pub(crate) struct IntegrityService {
    pub(crate) config: Arc<Config>,
    pub(crate) member: Arc<LocalMember>,
    pub(crate) platform: Member,
    pub(crate) transport: Arc<Transport>,
    pub(crate) imports: Arc<SnapshotImports>,
    pub(crate) engine: SledStore,
    /// What the start has found.
    pub(crate) damage: Option<DamageRecord>,
    pub(crate) work: IntegrityWork,
    pub(crate) _triage: Arc<FatalErrorTriage>,
}

/// What peers have asked of the service, and what it has given up.
#[derive(Default)]
pub(crate) struct IntegrityWork {
    hashes: HistoryHashes,
    /// Groups with a replica here that a peer has found to differ.
    accused: Mutex<BTreeSet<GroupId>>,
    /// Damage was found, and there may be more.
    scrub_now: Notify,
    /// Only peers of a release that sends no state on request have the data.
    pub(crate) unrepairable: Notify,
}

fn is_loss(record: &&DamageRecord) -> bool {
    record.next == RepairStep::Rebuild
}

/// Sets the condition that the member starts in. To be called before any replica starts.
pub(crate) fn begin(config: &Config, damage: Option<&DamageRecord>, stores: &Groups) {
    if let Some(record) = damage.filter(is_loss) {
        stores.damage.set(StateCondition::Lost(record.reason.clone()));
        if althing_store::has_spinning_thread() {
            stores.damage.report(record.clone());
        }
        return;
    }
    if let Some(record) = damage {
        tracing::warn!(
            record.reason,
            "the whole state was read, and the error did not occur again"
        );
        stores
            .damage
            .set_verified_until(Instant::now() + VERIFICATION_INTERVAL_MIN);
    }
    if config.corrupt_checks.at_start {
        stores.damage.set(StateCondition::Unchecked);
    }
}

impl IntegrityService {
    fn stores(&self) -> &Groups {
        &self.member.stores
    }

    fn loss(&self) -> Option<&DamageRecord> {
        self.damage.as_ref().filter(is_loss)
    }

    /// Runs until the task is aborted.
    pub(crate) async fn run(self: Arc<Self>) {
        let checks = async {
            match self.loss() {
                Some(record) => self.rebuild(record).await,
                None if self.config.corrupt_checks.at_start => self.compare_at_start().await,
                None => {}
            }
            self.stores().damage.set(StateCondition::Trusted);
            self.forget_damage().await;
        };
        // Beside a rebuild, which never ends if one shard has no other replica.
        let regular = async { tokio::join!(self.compare_regularly(), self.scrub_regularly()) };
        tokio::join!(checks, regular, self.watch(), self.repair_values(), self.settle());
    }

    fn note_damage_time(&self, seconds: u64) {
        let time = &self.member.scraper.metrics.store_damage_time;
        time.set(i64::try_from(seconds).unwrap_or_default());
    }

    async fn watch(&self) {
        let (metrics, status) = (&self.member.scraper.metrics, &self.stores().damage);
        if let Some(record) = self.loss() {
            self.note_damage_time(record.found_at);
        }
        loop {
            if let Some(reason) = self.engine.damage() {
                status.suspect(reason.to_owned());
            }
            self.repair_suspended();
            metrics
                .shards_suspended
                .set(i64::try_from(self.stores().suspensions.list().len()).unwrap_or(i64::MAX));
            metrics
                .stepped_back
                .set(i64::from(self.member.peer_health.sickness().is_some()));
            metrics.store_corrupt.set(i64::from(status.alarm().is_some()));
            tokio::time::sleep(WATCH_INTERVAL).await;
        }
    }

    /// Removes the record once all replicas have caught up.
    async fn forget_damage(&self) {
        if self.damage.is_none() {
            return;
        }
        while !self.member.health.has_been_ready() {
            tokio::time::sleep(WATCH_INTERVAL).await;
        }
        if self.stores().damage.record().is_some() {
            return;
        }
        if let Err(error) = tokio::task::block_in_place(|| DamageRecord::remove(&self.config.data_dir)) {
            tracing::warn!(%error, "the record of damage cannot be removed");
        }
        if self.loss().is_some() {
            tracing::info!("the state is rebuilt, and the member serves again");
        }
    }
}
