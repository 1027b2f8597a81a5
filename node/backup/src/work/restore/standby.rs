//! A restore that goes on: it loads the newest saved state, then each later segment, and ends when its keyspace is promoted.
//!
//! It reads only the manifests that it lacks. Segments are whole transactions, so it can end after any of them.

use super::Restore;
use crate::catalog::{self, Point, RestorePlan, check_no_gap, continuation, made, plan_with_keys};
use crate::manifest::{Content, Manifest};
use crate::storage::named_content;
use crate::work::{Progress, load, load_users};
use crate::{BackupError, LoginNeed, Revision, Target, Users};
use althing_admin::tenants::state_id;
use althing_kv::load::revision_after;
use std::time::Duration;

/// How far a load is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StandbyPosition {
    /// The state id of the keyspace whose backups it has.
    pub source: String,
    /// It has all changes up to this revision.
    pub through: Revision,
    /// When that was the newest one, in seconds since 1970; `None` if it has read no manifest that tells.
    pub time: Option<u64>,
    /// Where the next listing begins. A writer that repeats a segment begins it at the same revision.
    offset: Revision,
}

impl StandbyPosition {
    /// That of a checkpoint.
    #[must_use]
    pub fn new(source: String, through: Revision) -> Self {
        Self {
            source,
            through,
            time: None,
            offset: through,
        }
    }
}

/// What one cluster has saved last.
pub struct NewestState {
    /// Its newest full backup, and the segments that were asked for.
    manifests: Vec<Manifest>,
    /// The state id of its keyspace.
    pub source: String,
    /// The revision of that full backup.
    pub base: Revision,
    /// Whether the position that was named leads there by segments alone.
    pub is_continuation: bool,
    /// The newest revision of any cluster.
    newest: Revision,
    users: Option<Users>,
}

impl NewestState {
    /// Whether its keys needed a login.
    #[must_use]
    pub fn login_need(&self) -> LoginNeed {
        LoginNeed::of(self.users.as_ref())
    }

    /// Ends a load that has this state, as a restore ends. Its users come last: a load that has some is never continued.
    ///
    /// # Errors
    /// If the target refuses.
    pub async fn finish(
        &self,
        position: &StandbyPosition,
        target: &dyn Target,
        now: Duration,
    ) -> Result<Revision, BackupError> {
        let revision = revision_after(self.newest.max(position.through), now);
        target.finish(revision, revision, &[]).await?;
        load_users(target, self.users.as_ref()).await?;
        Ok(revision)
    }
}

fn source_of(backup: &Manifest) -> String {
    state_id(&backup.cluster, backup.keyspace_id.unwrap_or_default())
}

impl Restore<'_> {
    fn has_key_of(&self, backup: &Manifest) -> bool {
        let mut needed = backup.encryption.iter();
        needed.all(|needed| self.keys.iter().any(|key| key.id == needed.key_id))
    }

    async fn manifests_of(&self, folders: &[String]) -> Result<Vec<Manifest>, BackupError> {
        let (listing, mut unreadable) = self.storage.read_manifests(folders).await?;
        unreadable
            .pop()
            .map_or(Ok(listing.manifests), |backup| Err(backup.error))
    }

    /// Finds the newest state that a cluster has saved. `loaded` spares it the segments before that position.
    ///
    /// # Errors
    /// If there is no full backup, changes before the newest backup are missing, or a manifest or the users cannot be read.
    pub async fn newest_state(
        &self,
        cluster: &str,
        loaded: Option<&StandbyPosition>,
    ) -> Result<NewestState, BackupError> {
        if let Some(position) = loaded {
            let state = self.list_newest(cluster, loaded).await?;
            // The users of `auth enable` may be in an earlier segment.
            if state.is_continuation && state.users.is_some() {
                return Ok(state);
            }
            if state.is_continuation {
                let whole = self.list_newest(cluster, None).await?;
                let reached = |state: &NewestState| continuation(&state.manifests, position.through).1;
                if whole.source == state.source && reached(&whole) <= reached(&state) {
                    return Ok(NewestState {
                        users: whole.users,
                        ..state
                    });
                }
            }
        }
        let mut state = self.list_newest(cluster, None).await?;
        if check_no_gap(&state.manifests).is_err() {
            // A listing takes time, so it may have a segment and lack the one before.
            state = self.list_newest(cluster, None).await?;
            check_no_gap(&state.manifests)?;
        }
        Ok(state)
    }

    async fn list_newest(&self, cluster: &str, loaded: Option<&StandbyPosition>) -> Result<NewestState, BackupError> {
        let (fulls, mut unreadable) = self.storage.list_kinds(self.keyspace, &["full"]).await?;
        let full = catalog::newest_full(fulls.manifests.iter().filter(|full| full.cluster == cluster));
        unreadable.retain(|backup| full.is_none_or(|full| !backup.is_before(full.content.through())));
        if let Some(backup) = unreadable.pop() {
            return Err(backup.error);
        }
        let full = full.ok_or_else(|| BackupError::NoBackup {
            what: format!("cluster {cluster} has no full backup of it"),
        })?;
        let (source, base) = (source_of(full), full.content.through());
        let loaded = loaded
            .filter(|loaded| loaded.source == source)
            .map(|loaded| loaded.through);
        let mut folders = self.storage.backup_folders(self.keyspace, &["changes"]).await?;
        let ends = folders.iter().filter_map(|folder| named_content(folder));
        let ends = ends.chain(fulls.manifests.iter().map(|full| full.content));
        let newest = ends.map(Content::through).max().unwrap_or(base);
        folders.retain(|folder| match named_content(folder) {
            Some(Content::Changes { after, through }) if after == through => through >= base.0,
            Some(content) => loaded.map_or(content.through() > base, |loaded| content.through() >= loaded),
            None => true,
        });
        let mut manifests = self.manifests_of(&folders).await?;
        manifests.retain(|segment| segment.cluster == cluster);
        let readable = manifests.iter().filter(|segment| self.has_key_of(segment));
        let (_, through) = continuation(readable, loaded.unwrap_or(base));
        let is_last = through >= base && manifests.iter().all(|segment| segment.content.through() <= through);
        let mut plan = RestorePlan {
            full,
            segments: manifests.iter().collect(),
            through,
            users: None,
        };
        plan.users = catalog::users(manifests.iter().chain([full]), &plan, Point::Latest);
        let users = self.users(&plan).await?;
        manifests.push(full.clone());
        Ok(NewestState {
            manifests,
            source,
            base,
            is_continuation: loaded.is_some() && is_last,
            newest,
            users,
        })
    }

    /// Loads a state that is no continuation into an empty target, and has that verify its keys.
    ///
    /// # Errors
    /// If it needs another key, an object is damaged, or the target refuses.
    pub async fn load_state(&self, state: &NewestState, target: &dyn Target) -> Result<StandbyPosition, BackupError> {
        let plan = plan_with_keys(&state.manifests, Point::Latest, self.keys)?;
        let mut survivors = self.survivors(&plan).await?;
        self.load_keys(&plan, None, Some(&mut survivors), target, &|_| {})
            .await?;
        target.verify(survivors.checksum).await?;
        let mut position = StandbyPosition::new(state.source.clone(), plan.through);
        advance(&mut position, plan.segments.last().unwrap_or(&plan.full));
        Ok(position)
    }

    /// Loads what a continuation has beyond a position. Returns its bytes.
    ///
    /// # Errors
    /// As [`Self::load_state`]. The position is right then too.
    pub async fn load_rest(
        &self,
        state: &NewestState,
        position: &mut StandbyPosition,
        target: &dyn Target,
    ) -> Result<u64, BackupError> {
        self.load_segments(&state.manifests, position, target).await
    }

    /// Loads the segments that a short listing shows beyond a position. It misses one that begins further back. Returns their bytes.
    ///
    /// # Errors
    /// As [`Self::load_rest`].
    pub async fn load_news(&self, position: &mut StandbyPosition, target: &dyn Target) -> Result<u64, BackupError> {
        let mut folders = self.storage.segments_from(self.keyspace, position.offset).await?;
        folders.retain(|folder| named_content(folder).is_some_and(|content| content.through() > position.through));
        let mut manifests = self.manifests_of(&folders).await?;
        manifests.retain(|segment| source_of(segment) == position.source);
        self.load_segments(&manifests, position, target).await
    }

    async fn load_segments(
        &self,
        backups: &[Manifest],
        position: &mut StandbyPosition,
        target: &dyn Target,
    ) -> Result<u64, BackupError> {
        let (segments, _) = continuation(
            backups.iter().filter(|backup| self.has_key_of(backup)),
            position.through,
        );
        let mut progress = Progress::default();
        for segment in segments {
            for object in &segment.objects {
                let mut batch = self.read(segment, object).await?;
                // Segments may overlap.
                batch.changes.retain(|change| change.revision() > position.through);
                load(target, batch, &mut progress).await?;
            }
            advance(position, segment);
        }
        Ok(progress.bytes)
    }
}

fn advance(position: &mut StandbyPosition, loaded: &Manifest) {
    position.through = loaded.content.through();
    position.time = position.time.max((!loaded.is_late()).then(|| made(loaded)));
    if let Content::Changes { after, .. } = loaded.content {
        position.offset = Revision(after);
    }
}
