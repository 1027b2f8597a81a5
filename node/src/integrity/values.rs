//! Repairs damaged values from peers while the member serves, and raises the alarm for those without a copy.
//! [`althing_store::repair`] decides what replaces a value.

use super::calls::ReplicaResponse;
use super::{IntegrityService, WATCH_INTERVAL};
use crate::clock::wall_seconds;
use crate::storage::damage_record::{DamageRecord, RepairStep};
use crate::storage::groups::Store;
use althing_raft::ids::{GroupId, Index};
use althing_store::StoreError;
use althing_store::ops::Revision;
use althing_store::repair::{RowCopies, ValueRepair, ValueReplacement};
use bytes::Bytes;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::task::block_in_place;
use tokio::time::sleep;

/// Least time between two rounds: each attempt looks through the key index.
const ROUND_PAUSE: Duration = Duration::from_millis(50);
/// How often to look for lost values while none is known, beside the search after each snapshot.
const LOST_SEARCH_INTERVAL: Duration = Duration::from_secs(60);
/// How long a replica may take to apply what its peers had applied when they responded.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(200);
/// After this long, peers of a release that gives no rows are asked for the whole state.
const OTHER_RELEASE_WAIT: Duration = Duration::from_secs(10);
/// Keys that a message names, and the bytes of each.
const KEYS_NAMED_MAX: usize = 5;
const KEY_BYTES_NAMED_MAX: usize = 200;

/// A damaged value that is not repaired yet.
struct PendingRepair {
    since: Instant,
    /// What each of its groups had applied when the value was first asked for.
    asked_at: BTreeMap<GroupId, Index>,
}

/// What the other replicas of a value's groups have responded.
type PeerResponses = Vec<(Arc<Store>, Result<RowCopies, ReplicaResponse>)>;

fn named(keys: &[(Bytes, Revision)]) -> String {
    let name = |(key, revision): &(Bytes, Revision)| {
        let key = key[..key.len().min(KEY_BYTES_NAMED_MAX)].escape_ascii();
        format!("key \"{key}\" at revision {revision}")
    };
    let mut names: Vec<String> = keys.iter().take(KEYS_NAMED_MAX).map(name).collect();
    match keys.len() {
        0 => names.push("unknown keys".to_owned()),
        count if count > KEYS_NAMED_MAX => names.push(format!("{} more", count - KEYS_NAMED_MAX)),
        _ => {}
    }
    names.join(", ")
}

impl IntegrityService {
    /// Runs until the task is aborted.
    pub(super) async fn repair_values(&self) {
        let mut pending = BTreeMap::<Bytes, PendingRepair>::new();
        let (mut lost, mut search_at) = (BTreeMap::new(), Instant::now());
        loop {
            let damaged = self.engine.damaged_values();
            pending.retain(|key, _| damaged.contains(key));
            let mut alarms = BTreeMap::new();
            let mut restart = None;
            for key in &damaged {
                match self.repair_value(key, &mut pending, &mut alarms).await {
                    Ok(needs_restart) => restart = restart.or(needs_restart),
                    Err(error) => {
                        tracing::error!(%error, "a damaged value cannot be repaired");
                        self.stores().damage.note(&error);
                    }
                }
            }
            if let Some(reason) = restart {
                self.stores()
                    .damage
                    .report(DamageRecord::new(reason, RepairStep::Rebuild));
            }
            let has_new_state = self.stores().damage.has_new_state.swap(false, Ordering::AcqRel);
            if has_new_state || !damaged.is_empty() || !lost.is_empty() || search_at <= Instant::now() {
                lost = block_in_place(|| self.lost_values());
                search_at = Instant::now() + LOST_SEARCH_INTERVAL;
            }
            self.stores()
                .damage
                .set_values(lost.clone().into_iter().chain(alarms).collect());
            sleep(ROUND_PAUSE).await;
            let _ = tokio::time::timeout(WATCH_INTERVAL, self.stores().damage.value_needed.notified()).await;
        }
    }

    /// The text of the alarm for each group with lost values.
    fn lost_values(&self) -> BTreeMap<GroupId, String> {
        let of_group = |(group, store): (GroupId, Arc<Store>)| {
            let lost = store
                .lost_values()
                .map_err(|error| self.stores().damage.note(&error))
                .ok()?;
            let text = format!(
                "no replica of shard {group} has the value of {}. Other keys are served; put or delete these, then compact",
                named(&lost)
            );
            (!lost.is_empty()).then_some((group, text))
        };
        self.stores().all().into_iter().filter_map(of_group).collect()
    }

    /// One attempt. Returns a reason to restart if it has repaired a group that is suspended.
    async fn repair_value(
        &self,
        key: &Bytes,
        pending: &mut BTreeMap<Bytes, PendingRepair>,
        alarms: &mut BTreeMap<GroupId, String>,
    ) -> Result<Option<String>, StoreError> {
        let begun = block_in_place(|| ValueRepair::begin(&self.engine, key, |group| self.stores().get(group)))?;
        let Some(repair) = begun else { return Ok(None) };
        let (reason, keys) = (repair.reason(), named(&repair.keys()));
        let pending = pending.entry(key.clone()).or_insert_with(|| {
            tracing::error!(reason, keys, "a value is damaged; the member asks its peers for it");
            self.note_damage_time(wall_seconds());
            PendingRepair {
                since: Instant::now(),
                asked_at: BTreeMap::new(),
            }
        });
        for store in repair.stores() {
            pending
                .asked_at
                .entry(store.group())
                .or_insert_with(|| store.applied().position.index);
        }
        let responses = self.ask_peers(&repair).await;
        let copies: Vec<&RowCopies> = responses
            .iter()
            .filter_map(|(_, copies)| copies.as_ref().ok())
            .collect();
        let is_suspended = repair.stores().any(|store| store.is_suspended());
        if let Some(replacement) = block_in_place(|| repair.plan(&copies, responses.is_empty()))
            && (replacement.lost().is_empty() || self.may_give_up(&repair, &replacement, &responses, pending).await)
        {
            let lost = Some(replacement.lost()).filter(|lost| !lost.is_empty()).map(named);
            if !block_in_place(|| repair.finish(replacement))? {
                return Ok(None);
            }
            match lost {
                Some(keys) => tracing::error!(reason, keys, "no replica has an intact copy; these values are lost"),
                None => tracing::warn!(reason, keys, "the value is repaired"),
            }
            self.work.scrub_now.notify_one();
            return Ok(is_suspended.then(|| reason.to_owned()));
        }
        let is_of_other_release = responses
            .iter()
            .any(|(_, copies)| *copies == Err(ReplicaResponse::OtherRelease));
        if is_of_other_release && !is_suspended && pending.since.elapsed() > OTHER_RELEASE_WAIT {
            self.stores()
                .suspend(repair.stores().map(|store| store.group()), reason.to_owned(), true);
        }
        if pending.since.elapsed() > self.config.election_timeout {
            let text = format!("{reason}; no peer that responds has the value of {keys}. Start the other members");
            alarms.extend(repair.stores().map(|store| (store.group(), text.clone())));
        }
        Ok(None)
    }

    async fn ask_peers(&self, repair: &ValueRepair) -> PeerResponses {
        let mut calls = Vec::new();
        for store in repair.stores() {
            let mut peers = store.applied().config.members();
            peers.remove(&self.member.node.me);
            let ask = |peer| async move {
                (
                    Arc::clone(store),
                    self.ask_rows(peer, store.group(), repair.query()).await,
                )
            };
            calls.extend(peers.into_iter().map(ask));
        }
        join_all(calls).await
    }

    /// Whether no replica, and no log, has the values that a replacement lacks.
    async fn may_give_up(
        &self,
        repair: &ValueRepair,
        replacement: &ValueReplacement,
        responses: &PeerResponses,
        pending: &PendingRepair,
    ) -> bool {
        let views: BTreeMap<_, _> = self.member.replicas.views().await.into_iter().collect();
        let oldest = |store: &Store| views.get(&store.group()).map(|view| view.raft.oldest);
        if responses.iter().any(|(_, copies)| copies.is_err()) || repair.stores().any(|store| oldest(store).is_none()) {
            return false;
        }
        let has_whole_log = |store: &&Arc<Store>| oldest(store) <= Some(Index(1));
        if let Some(store) = repair.stores().find(has_whole_log) {
            // The start replays it.
            self.stores().suspend([store.group()], repair.reason().to_owned(), true);
            return false;
        }
        if !responses.is_empty() {
            sleep(CATCH_UP_PAUSE).await;
        }
        responses.iter().all(|(store, copies)| {
            let (asked_at, applied) = (pending.asked_at[&store.group()], store.applied().position.index);
            let asked = copies.as_ref().ok().zip(oldest(store));
            asked.is_some_and(|(copies, oldest)| copies.rules_out(replacement.lost(), oldest, asked_at, applied))
        })
    }
}
