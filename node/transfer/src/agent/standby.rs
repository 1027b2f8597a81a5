//! Keeps a closed keyspace loaded from its tenant's backups, and opens it. A recovery is a standby that begins when it is to open.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::homes::PromotionOrder;
use althing_admin::staging::{FreezeRequest, StageRequest};
use althing_backup::cluster_index::ClusterIndex;
use althing_backup::format::Key;
use althing_backup::homes::NewestBackups;
use althing_backup::target::stage::Stage;
use althing_backup::work::restore::{NewestState, Restore, StandbyPosition};
use althing_backup::{BackupError, Revision, Target};
use tokio::time::Instant;
use tracing::info;

use super::Agent;
use super::state::{Assignment, DutyOutcome};
use crate::destination::check_login;
use crate::error::TransferError;
use crate::restore;
use crate::stages::{new_key, swap_unsaved};

/// So many rounds of an idle agent pass between two checkpoints. A restart repeats the changes since the last one.
const CHECKPOINT_ROUNDS: u32 = 12;
/// The same between two whole listings for a standby that does not reach what its home's heartbeat has.
const SEARCH_ROUNDS: u32 = 4;
/// The same between two checks of recipients.
const RECIPIENT_ROUNDS: u32 = 120;
/// For how long an index serves all tenants of its cluster.
const INDEX_AGE_MAX: Duration = Duration::from_secs(10);

/// The newest index of each cluster, with the time at which it was read.
#[derive(Default)]
pub(super) struct RecipientIndexes(tokio::sync::Mutex<BTreeMap<String, (Instant, Option<ClusterIndex>)>>);

/// A load that has a whole state of its tenant.
pub(super) struct Standby {
    stage: Stage,
    backups: NewestBackups,
    position: StandbyPosition,
    /// Its last checkpoint, and when that was made.
    checkpoint: (Revision, Instant),
    /// What it has loaded since.
    bytes: u64,
    /// Since when it has been behind its home's heartbeat without a whole listing.
    behind_since: Option<Instant>,
    /// When its recipients were checked, and why it may not serve them.
    objection: Option<(Instant, Option<String>)>,
}

impl Agent<'_> {
    fn reader<'a>(&'a self, backups: &'a NewestBackups, keys: &'a [Key]) -> Restore<'a> {
        Restore {
            storage: self.storage,
            keyspace: &backups.folder,
            keys,
            prefix: Default::default(),
            report: &|_| {},
            note: &|_| {},
        }
    }

    /// A new load, in the place of the keyspace's present one. No other program knows its key, so none adds older keys to it.
    pub(super) async fn open_stage(
        &self,
        assignment: &Assignment,
        source: String,
        uid: Option<String>,
    ) -> Result<Stage, TransferError> {
        let (stage, tenant) = (Stage::new(self.target(assignment)?), &assignment.tenant);
        let request = StageRequest {
            keyspace: tenant.name.clone(),
            replaces: Some(tenant.keyspace_id),
            key: new_key()?,
            uid: uid.filter(|_| tenant.name != DEFAULT_KEYSPACE),
            standby_of: Some(source),
            ..StageRequest::default()
        };
        stage.open(&request).await?;
        Ok(stage)
    }

    /// The standby that is in memory, if the members still have its load.
    fn take_standby(&self, assignment: &Assignment) -> Option<Standby> {
        let standby = self.standbys.borrow_mut().remove(&assignment.tenant.name)?;
        (standby.stage.status()?.id == assignment.load.as_ref()?.id).then_some(standby)
    }

    /// The load that the members have from an earlier agent, unless that has not got to its first checkpoint.
    async fn resume(&self, assignment: &Assignment, backups: &NewestBackups) -> Result<Option<Standby>, TransferError> {
        let Some(load) = &assignment.load else { return Ok(None) };
        let stage = Stage::new(self.target(assignment)?);
        stage.adopt(load.id).await?;
        let through = stage.checkpoint(Revision(0)).await?;
        let position = StandbyPosition::new(load.source.clone(), through);
        Ok((through > Revision(0)).then(|| Standby::new(stage, backups.clone(), position, through)))
    }

    /// Brings a standby to the newest saved state by a whole listing. It loads all keys anew if no segments lead there.
    async fn synchronize(
        &self,
        assignment: &Assignment,
        standby: &mut Option<Standby>,
    ) -> Result<NewestState, TransferError> {
        let (turn, keys) = (self.readers.acquire().await, self.request.location.keys()?);
        let backups = self.newest_backups(assignment).await?;
        if standby.is_none() {
            *standby = self.resume(assignment, &backups).await?;
        }
        let reader = self.reader(&backups, &keys);
        let position = standby.as_ref().map(|standby| &standby.position);
        let state = reader.newest_state(&backups.cluster, position).await?;
        if let Some(standby) = standby.as_mut().filter(|_| state.is_continuation) {
            match reader.load_rest(&state, &mut standby.position, &standby.stage).await {
                Err(BackupError::Damaged { .. }) if state.base > standby.position.through => {}
                loaded => {
                    standby.bytes += loaded?;
                    (standby.backups, standby.behind_since) = (backups, None);
                    return Ok(state);
                }
            }
        }
        drop(turn);
        let _turn = self.loads.acquire().await;
        *standby = None;
        let stage = self
            .open_stage(assignment, state.source.clone(), Some(backups.uid.clone()))
            .await?;
        let position = reader.load_state(&state, &stage).await?;
        info!(
            "{} is loaded up to revision {} of cluster {}",
            assignment.tenant.name, position.through, backups.cluster
        );
        *standby = Some(Standby::new(stage, backups, position, Revision(0)));
        Ok(state)
    }

    /// Why this keyspace's clients may not get the saved tenant's keys.
    async fn objection(
        &self,
        assignment: &Assignment,
        backups: &NewestBackups,
    ) -> Result<Option<String>, TransferError> {
        let NewestBackups { cluster, uid, .. } = backups;
        let saved = {
            let mut indexes = self.indexes.0.lock().await;
            indexes.retain(|_, (read_at, _)| read_at.elapsed() < INDEX_AGE_MAX);
            if !indexes.contains_key(cluster) {
                let newest = ClusterIndex::read_of(self.storage, Some(cluster), u64::MAX).await?;
                indexes.insert(cluster.clone(), (Instant::now(), newest.map(|(_, index)| index)));
            }
            indexes[cluster].1.as_ref().and_then(|index| index.recipients(uid))
        };
        let status = self.target(assignment)?.status().await?;
        let are_others = restore::has_other_recipients(saved.as_deref(), restore::recipients(status.as_ref()));
        Ok(are_others.then(|| {
            format!(
                "tenant {uid} was given to other Secrets, so this layout's clients may be the wrong ones; its newest backups have the history {cluster}"
            )
        }))
    }

    pub(super) async fn follow(
        &self,
        assignment: &Assignment,
        order: Option<&PromotionOrder>,
        released: Option<Revision>,
    ) -> Result<DutyOutcome, TransferError> {
        let mut standby = self.take_standby(assignment);
        let followed = self.advance(assignment, &mut standby, order, released).await;
        if let Some(refused) = standby.take_if(|standby| standby.stage.is_refused()) {
            refused.stage.cancel().await?;
        }
        let kept = standby.map(|standby| (assignment.tenant.name.clone(), standby));
        self.standbys.borrow_mut().extend(kept);
        followed
    }

    async fn advance(
        &self,
        assignment: &Assignment,
        standby: &mut Option<Standby>,
        order: Option<&PromotionOrder>,
        released: Option<Revision>,
    ) -> Result<DutyOutcome, TransferError> {
        let (news, round) = (assignment.news.as_ref(), self.request.round);
        let is_behind = |position: &StandbyPosition| {
            news.is_some_and(|news| news.source != position.source || news.saved.revision > position.through.0)
        };
        let mut needs_listing = true;
        if let Some(standby) = standby {
            let mut is_damaged = false;
            if is_behind(&standby.position) || released > Some(standby.position.through) {
                let (_turn, keys) = (self.readers.acquire().await, self.request.location.keys()?);
                let (reader, before) = (self.reader(&standby.backups, &keys), standby.position.through);
                match reader.load_news(&mut standby.position, &standby.stage).await {
                    Err(BackupError::Damaged { .. }) => is_damaged = true,
                    loaded => standby.bytes += loaded?,
                }
                standby.behind_since.take_if(|_| standby.position.through > before);
            }
            // A full backup may be ahead of the segments for a moment.
            let since = standby.behind_since.unwrap_or_else(Instant::now);
            standby.behind_since = is_behind(&standby.position).then_some(since);
            let is_stuck = standby
                .behind_since
                .is_some_and(|since| since.elapsed() >= round * SEARCH_ROUNDS);
            needs_listing = is_stuck || is_damaged || released > Some(standby.position.through);
        }
        if needs_listing {
            self.synchronize(assignment, standby).await?;
        }
        let standby = standby.as_mut().expect("invariant: it was there, or is loaded now");
        if let Some(released) = released.filter(|released| *released > standby.position.through) {
            return Err(lacks(released).into());
        }
        if let Some(news) = news.filter(|_| !is_behind(&standby.position)) {
            standby.position.time = standby.position.time.max(Some(news.saved.time));
        }
        standby.keep_position(round * CHECKPOINT_ROUNDS).await?;
        let age_max = round
            * if order.is_some() {
                SEARCH_ROUNDS
            } else {
                RECIPIENT_ROUNDS
            };
        if standby.objection.as_ref().is_none_or(|(at, _)| at.elapsed() >= age_max) {
            let _turn = self.readers.acquire().await;
            standby.objection = Some((Instant::now(), self.objection(assignment, &standby.backups).await?));
        }
        // Both sites have named it.
        let is_consented = order.is_some_and(|order| !order.keyspaces.is_empty());
        let of_recipients = standby.objection.clone().and_then(|(_, why)| why);
        Ok(DutyOutcome::Followed {
            position: standby.position.clone(),
            objection: assignment.objection().or(of_recipients.filter(|_| !is_consented)),
        })
    }

    /// The location has this cluster as the tenant's home, so a listing from now on has every save that was reported.
    pub(super) async fn open(
        &self,
        assignment: &Assignment,
        at_least: Revision,
        is_planned: bool,
    ) -> Result<(), TransferError> {
        let (mut standby, name) = (self.take_standby(assignment), &assignment.tenant.name);
        let state = self.synchronize(assignment, &mut standby).await?;
        let mut standby = standby.expect("invariant: it was there, or is loaded now");
        let _turn = self.switches.acquire().await;
        let checked = async {
            if standby.position.through < at_least {
                return Err(lacks(at_least).into());
            }
            if !is_planned && let Some(why) = self.objection(assignment, &standby.backups).await? {
                return Err(TransferError::refusal(why));
            }
            check_login(&self.target(assignment)?, state.login_need(), false).await
        };
        if let Err(error) = checked.await {
            // So that the next try does not load it again.
            standby.keep_position(Duration::ZERO).await?;
            return Err(error);
        }
        let Standby {
            stage,
            position,
            backups,
            ..
        } = &standby;
        state
            .finish(position, stage, UNIX_EPOCH.elapsed().unwrap_or_default())
            .await?;
        let revision = swap_unsaved(stage, FreezeRequest::default(), name).await?;
        info!(
            "{name} has the keys at revision {} of cluster {}, and goes on from revision {revision}",
            position.through, backups.cluster
        );
        Ok(())
    }
}

fn lacks(revision: Revision) -> BackupError {
    BackupError::NoBackup {
        what: format!("its backups end before revision {revision}, with which its former home has handed it over"),
    }
}

impl Standby {
    fn new(stage: Stage, backups: NewestBackups, position: StandbyPosition, checkpoint: Revision) -> Self {
        Self {
            stage,
            backups,
            position,
            checkpoint: (checkpoint, Instant::now()),
            bytes: 0,
            behind_since: None,
            objection: None,
        }
    }

    /// Makes a checkpoint if it has none, or the last one is so old, or has much history after it.
    async fn keep_position(&mut self, age_max: Duration) -> Result<(), BackupError> {
        let (last, made_at) = self.checkpoint;
        let is_due =
            last == Revision(0) || made_at.elapsed() >= age_max || Some(self.bytes) > self.stage.compaction_bytes();
        if is_due && last < self.position.through {
            self.stage.checkpoint(self.position.through).await?;
            (self.checkpoint, self.bytes) = ((self.position.through, Instant::now()), 0);
        }
        Ok(())
    }
}
