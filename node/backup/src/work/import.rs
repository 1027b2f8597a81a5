//! Moves a keyspace into Althing while its clients still use the old one, and follows it until they switch.
//!
//! Keys are read page by page, and what changes meanwhile is loaded beside them: of each key the newest change counts. So a
//! compaction that overtakes the reader does no harm, and an interrupted import goes on with the next page.

mod leases;
#[cfg(test)]
mod tests;

use self::leases::CopiedLeases;
use super::compare::Compared;
use super::fingerprint::SourceFingerprint;
use super::survivors::Survivors;
use super::{BEHIND_MAX, Clients, Progress, Report, load, load_users, newer};
use crate::source::snapshot::Snapshot;
use crate::source::{ChangeStream, Changes, ENDED_TTL};
use crate::target::stage::Stage;
use crate::{BATCH_BYTES, BackupError, Change, LeaseId, LeaseRow, LoadBatch, Revision, Source, Target};
use althing_kv::load::revision_after;
use bytes::Bytes;
use futures::FutureExt;
use futures::channel::oneshot;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::{Read, Seek};
use std::time::Duration;
use tokio::time::Instant;

/// How often in a row a page is asked for whose revision has just been compacted.
const TRIES_MAX: u32 = 3;

/// For how long a comparison stays at one revision.
const COMPARISON_LAG_MAX: Duration = Duration::from_secs(5);

/// More than the sequencer of a frozen keyspace gives out, with a new leader every second.
const FROZEN_REVISIONS_MAX: i64 = 2_000_000;

/// Adds the changes that have arrived already. With a commit for each response, the target would never catch up with a busy source.
fn with_backlog(mut all: Changes, stream: &mut dyn ChangeStream) -> Result<Changes, BackupError> {
    let mut added = Progress::default();
    added.add(&all.batch);
    while added.bytes < BATCH_BYTES as u64
        && let Some(next) = stream.next().now_or_never().transpose()?
    {
        all.through = all.through.max(next.through);
        if next.batch.is_empty() {
            break;
        }
        added.add(&next.batch);
        all.batch.changes.extend(next.batch.changes);
    }
    Ok(all)
}

fn check_values(batch: &LoadBatch, bytes_max: u64) -> Result<(), BackupError> {
    for change in &batch.changes {
        if let Change::Put(row) = change
            && let bytes = (row.key.len() + row.value.len()) as u64
            && bytes > bytes_max
        {
            return Err(BackupError::Unfit {
                from: format!("the key \"{}\"", row.key.escape_ascii()),
                why: format!(
                    "it has {bytes} bytes with its value, and the target takes requests of {bytes_max}\n  \
                     raise spec.limits.maxRequestBytes of its RaftCluster, or its members' --max-request-bytes, \
                     to what the etcd has, up to 10 MiB. Otherwise split or delete the key"
                ),
            });
        }
    }
    Ok(())
}

/// Is told where an import could go on.
pub type Note<'a> = &'a (dyn Fn(&ImportPosition) + Send + Sync);

/// How far an import is: enough to go on with it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ImportPosition {
    /// Id of the cluster that is read.
    pub cluster: String,
    /// All changes up to this revision are loaded, but for keys that were not read yet.
    pub through: i64,
    /// The newest revision at which keys were read, or the target was compacted.
    pub read_at: i64,
    /// The last key that was read.
    pub last: Option<Bytes>,
    /// Whether there are no more keys to read.
    pub is_read: bool,
}

/// What was imported.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Imported {
    /// The keyspace goes on from here, as the source did.
    pub revision: Revision,
    /// What was loaded.
    pub progress: Progress,
    /// Which clients it serves.
    pub clients: Clients,
}

/// An import in progress.
pub struct Import<'a> {
    source: &'a dyn Source,
    target: &'a dyn Target,
    report: Report<'a>,
    note: Note<'a>,
    place: ImportPosition,
    changes: Box<dyn ChangeStream>,
    leases: CopiedLeases,
    /// Whether a later run may go on with this load.
    is_resumable: bool,
    /// Most bytes of a key with its value.
    value_bytes_max: u64,
    progress: Progress,
    /// The revision of the next compaction, and the bytes that were loaded up to it.
    compaction: Option<(i64, u64)>,
    fingerprint: Option<&'a Mutex<Option<SourceFingerprint>>>,
}

impl<'a> Import<'a> {
    /// Begins an import, or goes on with one.
    ///
    /// # Errors
    /// If the source cannot be read, is another one than before, or has compacted the changes since then.
    pub async fn begin(
        source: &'a dyn Source,
        target: &'a dyn Target,
        place: Option<ImportPosition>,
        report: Report<'a>,
        note: Note<'a>,
    ) -> Result<Self, BackupError> {
        let head = source.head().await?;
        let mut earlier = BTreeSet::new();
        if source.is_shared() && place.is_some() {
            // Those of the keys that the interrupted run has loaded.
            earlier.extend(source.leases().await?.iter().map(|row| row.lease));
        }
        let place = place.unwrap_or_else(|| ImportPosition {
            cluster: head.cluster.clone(),
            // With the change at this revision: if that is a deletion, no key shows it, and a watch may go on from there.
            through: head.revision.0.saturating_sub(1),
            read_at: head.revision.0,
            last: None,
            is_read: false,
        });
        if place.cluster != head.cluster {
            return Err(BackupError::Read {
                from: format!("cluster {}", head.cluster),
                why: format!("the import began with cluster {}; go on with that one", place.cluster),
            });
        }
        let changes = source.changes(Revision(place.through)).await?;
        let mut import = Self {
            source,
            target,
            report,
            note,
            place,
            changes,
            leases: CopiedLeases::new(source.is_shared(), earlier),
            is_resumable: true,
            value_bytes_max: u64::MAX,
            progress: Progress::default(),
            compaction: None,
            fingerprint: None,
        };
        // Before the first key: without a note, nothing could go on with it.
        import.tell();
        Ok(import)
    }

    /// Keeps this fingerprint up to date, to be noted with each [`ImportPosition`].
    pub fn keep_fingerprint(&mut self, fingerprint: &'a Mutex<Option<SourceFingerprint>>) {
        self.fingerprint = Some(fingerprint);
    }

    /// Has it fail at a key that no client could write again: with its value, it exceeds the target's limit for a request.
    pub fn limit_values(&mut self, bytes: u64) {
        self.value_bytes_max = bytes;
    }

    /// Loads all keys.
    ///
    /// # Errors
    /// If the source cannot be read, or the target loaded.
    pub async fn keys(&mut self) -> Result<(), BackupError> {
        let source = self.source;
        let (mut is_old, mut tries) = (true, 0);
        while !self.place.is_read {
            if is_old {
                let head = source.head().await?;
                self.place.read_at = self.place.read_at.max(head.revision.0);
                is_old = false;
            }
            let after = self.place.last.clone();
            let read = source.page(Revision(self.place.read_at), after.as_ref());
            let page = match self.follow(read).await? {
                Err(BackupError::Compacted { .. }) if tries < TRIES_MAX => {
                    (is_old, tries) = (true, tries + 1);
                    continue;
                }
                page => page?,
            };
            tries = 0;
            let last = page.rows.last().map(|row| row.key.clone());
            let batch = self.leases.page(page.rows);
            self.load(batch).await?;
            self.place.last = last.or(after);
            self.place.is_read = !page.more;
            self.tell();
        }
        self.leases.end_pages();
        Ok(())
    }

    /// Says that no later run goes on with this load. Only then do its leases get their time before the end.
    pub fn forgo_resumption(&mut self) {
        self.is_resumable = false;
    }

    /// Brings the leases up to date while it follows, after [`Import::keys`]. The end asks only for those that have changed since.
    ///
    /// # Errors
    /// As [`Import::keys`].
    pub async fn catch_up_leases(&mut self) -> Result<(), BackupError> {
        let (source, asked) = (self.source, self.leases_to_ask().await?);
        let live = self.follow(source.live_leases(&asked)).await??;
        self.load_leases(&asked, &live).await
    }

    /// Compares the keys that `stage`, its target, has with those of the source. It goes on following between two pages.
    ///
    /// # Errors
    /// As [`Import::keys`].
    pub async fn compare(&mut self, stage: &Stage, report: impl Fn(&Compared)) -> Result<Compared, BackupError> {
        let (mut found, mut after, mut tries) = (Compared::default(), None, 0);
        let mut followed: Option<Instant> = None;
        loop {
            if followed.is_none_or(|at| at.elapsed() >= COMPARISON_LAG_MAX) {
                self.reach_head().await?;
                followed = Some(Instant::now());
            }
            match tokio::try_join!(
                self.source.page(self.through(), after.as_ref()),
                stage.page(after.as_ref())
            ) {
                Err(BackupError::Compacted { .. }) if tries < TRIES_MAX => (followed, tries) = (None, tries + 1),
                pages => {
                    (after, tries) = (found.add_pages(pages?.into()), 0);
                    report(&found);
                    if after.is_none() {
                        return Ok(found);
                    }
                }
            }
        }
    }

    /// Loads everything up to the present revision, with the least delay from now on.
    ///
    /// # Errors
    /// As [`Import::keys`].
    pub async fn hurry(&mut self) -> Result<(), BackupError> {
        self.changes.hurry();
        self.reach_head().await
    }

    /// Loads changes until the future ends, such as when a person says that the old keyspace has no clients any more.
    ///
    /// # Errors
    /// As [`Import::keys`].
    pub async fn follow<T>(&mut self, until: impl Future<Output = T>) -> Result<T, BackupError> {
        // Side by side: the future goes on while changes are loaded, which for a busy source is always.
        let (running, mut ended) = oneshot::channel::<()>();
        let outcome = async {
            let outcome = until.await;
            drop(running);
            Ok::<_, BackupError>(outcome)
        };
        let following = async {
            loop {
                tokio::select! {
                    biased;
                    _ = &mut ended => return Ok::<_, BackupError>(()),
                    changes = self.changes.next() => self.take(changes?).await?,
                }
            }
        };
        Ok(futures::future::try_join(outcome, following).await?.0)
    }

    /// Loads everything up to the present revision, and follows for a time. Returns whether none of its keys has changed in that.
    ///
    /// # Errors
    /// As [`Import::keys`].
    pub async fn is_quiet_for(&mut self, time: Duration) -> Result<bool, BackupError> {
        self.reach_head().await?;
        let before = self.progress.changes;
        self.follow(tokio::time::sleep(time)).await?;
        self.reach_head().await?;
        Ok(self.progress.changes == before)
    }

    async fn reach_head(&mut self) -> Result<(), BackupError> {
        let head = self.source.head().await?.revision;
        while self.place.through < head.0.max(self.place.read_at) {
            let changes = newer(&mut *self.changes, Revision(self.place.through), BEHIND_MAX).await?;
            self.take(changes).await?;
        }
        Ok(())
    }

    /// The revision up to which it has all changes.
    #[must_use]
    pub fn through(&self) -> Revision {
        Revision(self.place.through)
    }

    /// The leases that it knows, of which some may have ended.
    #[must_use]
    pub fn leases(&self) -> BTreeSet<LeaseId> {
        self.leases.ids()
    }

    /// Ends the keys, after [`Import::hurry`].
    ///
    /// # Errors
    /// If the target refuses.
    pub async fn finish(self) -> Result<Imported, BackupError> {
        self.finish_at(None).await
    }

    /// Loads the users and logins of a frozen keyspace of Althing. Before its switch is prepared: from then on a person may swap the copy in.
    ///
    /// # Errors
    /// If the source does not give them, or the target refuses.
    pub async fn move_users(&self) -> Result<Clients, BackupError> {
        let users = self
            .source
            .users_with_logins()
            .await?
            .ok_or_else(|| BackupError::Read {
                from: "the source".to_owned(),
                why: "it does not give its users".to_owned(),
            })?;
        load_users(self.target, Some(&users)).await
    }

    /// As [`Import::finish`], for a frozen keyspace of Althing. The revision jumps as in a restore: that keeps it above all that the
    /// source may still show, and marks the keyspace as the successor of its backups. `clients` is from [`Import::move_users`].
    ///
    /// # Errors
    /// The same.
    pub async fn finish_move(self, clients: Clients, since_1970: Duration) -> Result<Imported, BackupError> {
        let revision = revision_after(Revision(self.place.through + FROZEN_REVISIONS_MAX), since_1970);
        self.finish_at(Some((revision, clients))).await
    }

    async fn finish_at(mut self, moved: Option<(Revision, Clients)>) -> Result<Imported, BackupError> {
        self.forgo_resumption();
        let asked = self.leases_to_ask().await?;
        let live = self.source.live_leases(&asked).await?;
        self.load_leases(&asked, &live).await?;
        let mut ended = self.leases.ended();
        if self.source.head().await?.revision.0 > self.place.through {
            // Some may have ended later, and have their keys here. All expire in a second.
            ended.clear();
        }
        let (revision, clients) = match moved {
            Some(moved) => moved,
            None => {
                let users = self.source.users().await?;
                (
                    Revision(self.place.through),
                    load_users(self.target, users.as_ref()).await?,
                )
            }
        };
        // While keys were read, changes came beside them. From here on all are there, in their order.
        let compacted = Revision(self.place.read_at).min(revision);
        self.target.finish(revision, compacted, &ended).await?;
        Ok(Imported {
            revision,
            progress: self.progress,
            clients,
        })
    }

    /// The leases whose time is unknown, or that may have ended.
    async fn leases_to_ask(&mut self) -> Result<BTreeSet<LeaseId>, BackupError> {
        if self.source.is_shared() {
            return Ok(self.leases.doubtful());
        }
        // Also those that have no keys: clients renew them.
        let listed = self.source.lease_ids().await?;
        Ok(self.leases.compare_with(&listed))
    }

    async fn load_leases(&mut self, asked: &BTreeSet<LeaseId>, live: &[LeaseRow]) -> Result<(), BackupError> {
        self.leases.answer(asked, live);
        let batch = LoadBatch {
            // A later run would not know these leases, so one that ends before it would come back.
            leases: self.leases.unloaded(!self.is_resumable),
            changes: Vec::new(),
        };
        self.load(batch).await
    }

    async fn take(&mut self, first: Changes) -> Result<(), BackupError> {
        let changes = with_backlog(first, &mut *self.changes)?;
        let batch = self.leases.changes(changes.batch.changes);
        self.load(batch).await?;
        self.place.through = self.place.through.max(changes.through.0);
        if !self.place.is_read {
            // The next keys are read as they are now, so that a compaction seldom comes first.
            self.place.read_at = self.place.read_at.max(self.place.through);
        }
        self.compact().await?;
        self.tell();
        Ok(())
    }

    async fn load(&mut self, batch: LoadBatch) -> Result<(), BackupError> {
        check_values(&batch, self.value_bytes_max)?;
        if let Some((fingerprint, newest)) = self
            .fingerprint
            .zip(batch.changes.iter().max_by_key(|change| change.revision()))
        {
            let mut fingerprint = fingerprint.lock();
            if fingerprint
                .as_ref()
                .is_none_or(|fingerprint| fingerprint.revision < newest.revision().0)
            {
                *fingerprint = Some(SourceFingerprint::of(newest));
            }
        }
        load(self.target, batch, &mut self.progress).await
    }

    /// Compacts one step behind, so that watches can go on from a recent revision.
    async fn compact(&mut self) -> Result<(), BackupError> {
        let is_whole = self.place.is_read && self.place.through >= self.place.read_at;
        let Some(step) = self.target.compaction_bytes().filter(|_| is_whole) else {
            return Ok(());
        };
        let present = (self.place.through, self.progress.bytes);
        let (revision, bytes) = *self.compaction.get_or_insert(present);
        let grown = self.progress.bytes - bytes;
        if grown > step {
            // A single response may bring many steps.
            self.place.read_at = if grown > 2 * step { self.place.through } else { revision };
            self.target.compact(Revision(self.place.read_at)).await?;
            self.compaction = Some(present);
        }
        Ok(())
    }

    fn tell(&mut self) {
        self.progress.through = Revision(self.place.through);
        (self.report)(self.progress);
        (self.note)(&self.place);
    }
}

/// Loads a snapshot file of etcd, without its history.
///
/// # Errors
/// If the file is damaged, or the target refuses.
pub async fn snapshot<F: Read + Seek>(
    mut file: Snapshot<F>,
    target: &dyn Target,
    report: Report<'_>,
) -> Result<Imported, BackupError> {
    let users = file.users().clone();
    let clients = load_users(target, Some(&users)).await?;
    let mut progress = Progress::default();
    let (mut survivors, mut batches) = (Survivors::default(), 0);
    while let Some(mut batch) = file.next_batch()? {
        survivors.note(batches, &batch);
        batches += 1;
        batch.changes.clear();
        batch.leases.retain(|row| row.ttl > ENDED_TTL);
        load(target, batch, &mut progress).await?;
    }
    // The file has everything as of its last revision.
    let revision = file.revision();
    progress.through = revision;
    file.rewind()?;
    for number in 0..batches {
        let batch = file.next_batch()?.unwrap_or_default();
        // A watch may begin at the last revision.
        let is_needed = |change: &&Change| matches!(change, Change::Delete { .. }) && change.revision() == revision;
        let deletions = Vec::from_iter(batch.changes.iter().filter(is_needed).cloned());
        let mut batch = survivors.of_changes(number, batch);
        batch.changes.splice(..0, deletions);
        load(target, batch, &mut progress).await?;
        report(progress);
    }
    target.finish(revision, revision, &[]).await?;
    target.verify(survivors.checksum).await?;
    Ok(Imported {
        revision,
        progress,
        clients,
    })
}
