//! Writes backups: all keys, and then what changes.

mod merge;
mod turns;
mod unreadable;

pub use turns::FullBackupTurns;

use super::restore::REVISION_JUMP;
use super::{BEHIND_MAX, Leases, Progress, Report, newer};
use crate::catalog::{self, Point, Retention};
use crate::format::{Key, Seal, decode_users, encode_object, encode_users};
use crate::manifest::{Content, Encryption, FORMAT, MANIFEST, Manifest, Mark};
use crate::source::{ChangeStream, Head};
use crate::storage::{Storage, UnreadableBackup};
use crate::{BackupError, LoadBatch, LoginNeed, OBJECT_BYTES, Revision, Source, Users};
use althing_kv::load::clock_time;
use ring::rand::{SecureRandom, SystemRandom};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// How often all keys are read from the beginning because a compaction has overtaken the reader. Kubernetes compacts every
/// five minutes, so a keyspace that takes longer fails each time, and longer history helps.
const TRIES_MAX: u32 = 3;
/// Seconds after which a backup without a manifest counts as interrupted, if nothing was added to it. One that is being
/// written gets an object every few seconds.
const INTERRUPTED_SECONDS: u64 = 86_400;
/// Seconds between two marks of a segment: how exactly a time can be restored.
const MARK_SECONDS: u64 = 5;
/// Revisions that a successor is ahead of all backups of earlier keyspaces, at least, unless their revisions come from the clock
/// already: no keyspace gets there by writes.
const SUCCESSOR_LEAD: i64 = REVISION_JUMP / 2;
/// A round of saving changes that is so short leaves few for the next one.
const CAUGHT_UP: Duration = Duration::from_millis(250);
/// Rounds before a freeze, with a storage that is never so fast.
const CATCH_UP_ROUNDS_MAX: u32 = 6;

/// Writes the backups of one keyspace.
pub struct Backups<'a> {
    /// The keyspace.
    pub source: &'a dyn Source,
    /// Where its backups are.
    pub storage: &'a Storage,
    /// Its name there.
    pub keyspace: &'a str,
    /// Encrypts them.
    pub key: Option<&'a Key>,
    /// Seconds since 1970.
    pub now: &'a (dyn Fn() -> u64 + Send + Sync),
    /// Is told how far a backup is.
    pub report: Report<'a>,
}

/// When a backup that goes on and on does what.
#[derive(Clone, Copy, Debug)]
pub struct Rhythm {
    /// A segment is written after this time, if anything has changed: what a lost cluster loses at most.
    pub segment: Duration,
    /// All keys are written again after so many seconds: a restore then has fewer changes to repeat.
    pub full_seconds: u64,
    /// What is kept after that.
    pub retention: Option<Retention>,
}

/// What the storage had of the keyspace when it was listed, and the backups that were written with it since then. To list it, each
/// manifest is read, so one listing serves all that a program does.
pub struct Stored {
    /// Backups of the keyspace's cluster, oldest revision first.
    own: Vec<Manifest>,
    /// Those of other clusters.
    others: Vec<Manifest>,
    /// Folders of backups that were being written, or had been interrupted.
    unfinished: Vec<String>,
    unreadable: Vec<UnreadableBackup>,
}

impl Stored {
    /// The oldest and the newest point that can be restored once retention has done its work.
    #[must_use]
    pub fn window(&self, retention: Option<Retention>, now: u64) -> Option<[Mark; 2]> {
        let expired = retention.map(|retention| catalog::expired(&self.own, retention, now));
        let gone: BTreeSet<String> = expired.into_iter().flatten().map(Manifest::folder).collect();
        catalog::window(self.own.iter().filter(|manifest| !gone.contains(&manifest.folder())))
    }

    /// Notes a backup that was written. It replaces one with another key in the same folder.
    fn add(&mut self, written: Manifest) {
        let folder = written.folder();
        self.own.retain(|own| own.folder() != folder);
        self.own.push(written);
    }
}

/// Changes of a segment to be.
struct Segment {
    batch: LoadBatch,
    through: Revision,
    marks: Vec<Mark>,
}

/// When a segment ends, unless it is large before.
#[derive(Clone, Copy)]
enum End {
    /// With this revision.
    Revision(Revision),
    /// At this time.
    Time(Instant),
}

impl Backups<'_> {
    /// Lists what the storage has of the keyspace.
    ///
    /// # Errors
    /// If the keyspace cannot be read, or a manifest that may be another keyspace's newest one.
    pub async fn stored(&self) -> Result<Stored, BackupError> {
        let head = self.source.head().await?;
        let (listing, unreadable) = self.storage.list_readable(self.keyspace).await?;
        let manifests = listing.manifests.into_iter();
        let (own, others) = manifests.partition(|manifest| manifest.cluster == head.cluster);
        let stored = Stored {
            own,
            others,
            unfinished: listing.unfinished,
            unreadable,
        };
        stored.check_obstacles(&head)?;
        Ok(stored)
    }

    /// Writes all keys as they are now. If nothing has changed since the last time, that backup is the answer, or is
    /// replaced if it has another key or is damaged.
    ///
    /// # Errors
    /// If the keyspace cannot be read or is replaced meanwhile, the storage cannot be written, or it has the backups of
    /// an unrelated cluster or keyspace.
    pub async fn full(&self, stored: &mut Stored) -> Result<Manifest, BackupError> {
        let mut tries = 1;
        loop {
            let head = self.source.head().await?;
            let mut manifest = self.manifest(
                &head,
                Content::Full {
                    revision: head.revision.0,
                },
            );
            match self.write_keys(&head, stored, &mut manifest).await {
                Err(BackupError::Compacted { .. }) if tries < TRIES_MAX => {
                    self.storage.delete_objects(&manifest).await?;
                    tries += 1;
                }
                written => {
                    // The backup is there, whether or not the storage gives back the room of another one.
                    drop(self.delete_interrupted(&stored.unfinished).await);
                    return written;
                }
            }
        }
    }

    /// Writes what has changed since the last backup, or all keys if there is none, it has another key, or its next
    /// changes are compacted.
    ///
    /// # Errors
    /// As [`Backups::full`].
    pub async fn changes(&self, stored: &mut Stored) -> Result<Revision, BackupError> {
        let head = self.source.head().await?;
        let Some(after) = self.end(stored, &head) else {
            return Ok(self.full(stored).await?.content.through());
        };
        let mut stream = self.source.changes(after).await?;
        self.catch_up(stored, &head, after, &mut *stream).await
    }

    /// Saves a keyspace up to its last write. `freeze` stops the writes, and runs when little is left to save. Returns the
    /// revision of the frozen keyspace.
    ///
    /// # Errors
    /// As [`Backups::full`], and those of `freeze`.
    pub async fn last_changes(
        &self,
        stored: &mut Stored,
        freeze: impl Future<Output = Result<(), BackupError>>,
    ) -> Result<Revision, BackupError> {
        let mut after = Revision(0);
        for _ in 0..CATCH_UP_ROUNDS_MAX {
            let began = Instant::now();
            after = self.changes(stored).await?;
            if began.elapsed() < CAUGHT_UP {
                break;
            }
        }
        let before = self.source.head().await?;
        let mut stream = self.source.changes(after).await?;
        freeze.await?;
        let head = Head {
            revision: self.source.head().await?.revision,
            ..before
        };
        self.catch_up(stored, &head, after, &mut *stream).await?;
        Ok(head.revision)
    }

    async fn catch_up(
        &self,
        stored: &mut Stored,
        head: &Head,
        mut after: Revision,
        stream: &mut dyn ChangeStream,
    ) -> Result<Revision, BackupError> {
        stream.hurry();
        let saved = self.saved_users(&stored.own).await?;
        while after < head.revision {
            let segment = self.gather(&mut *stream, after, End::Revision(head.revision)).await;
            let segment = match segment {
                Err(BackupError::Compacted { .. }) => {
                    return Ok(self.full(stored).await?.content.through());
                }
                segment => segment?,
            };
            let is_last = segment.through >= head.revision;
            let present = self.present_users(saved.as_ref()).await?;
            if let Some(written) = self
                .write_segment(head, after, segment, saved.as_ref(), present.as_ref())
                .await?
            {
                after = written.content.through();
                stored.add(written);
            }
            if is_last {
                break;
            }
        }
        let present = self.present_users(saved.as_ref()).await?;
        self.save_users(head, after, saved, present).await?;
        Ok(after)
    }

    /// Writes what changes, on and on, beside other followers that have the same `turns`. To end it, drop it: the next call goes on
    /// with the last segment's end. `warn` is told of old backups that cannot be read or deleted, which stop no new one. `tell` gets
    /// the newest point that the storage has, at the start and after each segment, also one without changes.
    ///
    /// # Errors
    /// As [`Backups::full`].
    pub async fn follow(
        &self,
        turns: &FullBackupTurns,
        rhythm: Rhythm,
        warn: &(dyn Fn(&str) + Sync),
        tell: &(dyn Fn(Mark) + Sync),
    ) -> Result<(), BackupError> {
        loop {
            match self.follow_changes(turns, rhythm, warn, tell).await {
                // All keys are written again, and what was before them cannot be restored to each revision.
                Err(BackupError::Compacted { .. }) => drop(turns.run(self.full(&mut self.stored().await?)).await?),
                ended => return ended,
            }
        }
    }

    async fn follow_changes(
        &self,
        turns: &FullBackupTurns,
        rhythm: Rhythm,
        warn: &(dyn Fn(&str) + Sync),
        tell: &(dyn Fn(Mark) + Sync),
    ) -> Result<(), BackupError> {
        let mut stored = self.stored().await?;
        stored.unreadable.iter().for_each(|backup| warn(&backup.to_string()));
        let head = self.source.head().await?;
        let mut after = match self.end(&stored, &head) {
            Some(after) => after,
            None => turns.run(self.full(&mut stored)).await?.content.through(),
        };
        let mut stream = self.source.changes(after).await?;
        let mut last_full = last_full(&stored.own);
        let mut saved = self.saved_users(&stored.own).await?;
        if let Some([_, newest]) = catalog::window(&stored.own) {
            tell(newest);
        }
        // Manifests of a month need much memory, and the next full backup lists them anew.
        drop(stored);
        // Segments may be behind the last backup with all keys. A restore that begins with it takes no users from before.
        let mut all_through = after;
        loop {
            // Until it has a turn, it goes on with the changes.
            if is_due(last_full, rhythm.full_seconds, (self.now)()) && turns.has_room() {
                let full = async {
                    let mut stored = self.stored().await?;
                    all_through = self.full(&mut stored).await?.content.through();
                    Ok::<_, BackupError>(stored)
                };
                let stored = turns.run(full).await?;
                saved = self.saved_users(&stored.own).await?;
                last_full = (self.now)();
                if let Some(retention) = rhythm.retention
                    && let Err(error) = self.expire(stored, retention).await
                {
                    warn(&format!("older backups are not deleted: {error}"));
                }
            }
            let end = End::Time(Instant::now() + rhythm.segment);
            let segment = self.gather(&mut *stream, after, end).await?;
            let present = self.present_users(saved.as_ref()).await?;
            let written = self
                .write_segment(&head, after, segment, saved.as_ref(), present.as_ref())
                .await?;
            let newest = written.as_ref().and_then(|written| written.marks.last().copied());
            tell(newest.unwrap_or(Mark {
                time: (self.now)(),
                revision: after.0,
            }));
            after = written.map_or(after, |written| written.content.through());
            saved = self.save_users(&head, after.max(all_through), saved, present).await?;
        }
    }

    /// Deletes what is not kept any more, and merges small segments of what is kept. Returns the folders that are not kept.
    /// Backups of other clusters stay: those may be alive.
    ///
    /// # Errors
    /// If the storage refuses.
    pub async fn expire(&self, stored: Stored, retention: Retention) -> Result<Vec<String>, BackupError> {
        if let Some(key) = self.source.lost_keys().first() {
            return Err(BackupError::Read {
                from: "this address".to_owned(),
                why: format!(
                    "the value of key \"{}\" is lost, and an older backup may have it",
                    key.escape_ascii()
                ),
            });
        }
        let unjudged = stored.unjudged();
        let mut manifests = stored.own;
        let mut expired = catalog::expired(&manifests, retention, (self.now)());
        expired.retain(|backup| {
            matches!(backup.content, Content::Full { .. })
                || !unjudged.iter().any(|range| range.contains(&backup.content.through().0))
        });
        let folders: Vec<String> = expired.into_iter().map(Manifest::folder).collect();
        for folder in &folders {
            self.storage.delete(folder).await?;
        }
        let gone: BTreeSet<&String> = folders.iter().collect();
        manifests.retain(|manifest| !gone.contains(&manifest.folder()));
        // Segments that stay as they are can be restored too.
        drop(self.merge(&manifests).await);
        Ok(folders)
    }

    /// Deletes interrupted backups among those that were unfinished before this one was written.
    async fn delete_interrupted(&self, unfinished: &[String]) -> Result<(), BackupError> {
        for folder in unfinished {
            // A folder without objects is not old: another program may be writing the first one.
            let newest = self.storage.newest(folder).await?;
            let is_old = newest.is_some_and(|newest| newest + INTERRUPTED_SECONDS <= (self.now)());
            // It may have been finished in the meantime, also by this program.
            if is_old && !self.storage.is_whole(folder).await? {
                self.storage.delete(folder).await?;
            }
        }
        Ok(())
    }

    fn encryption(&self) -> Option<Encryption> {
        self.key.map(Key::encryption)
    }

    /// The newest revision that a cluster's backups restore with this key; `None`: there is nothing that changes could
    /// follow.
    fn end(&self, stored: &Stored, head: &Head) -> Option<Revision> {
        if stored.obstacles().next().is_some() {
            return None;
        }
        let own = &stored.own;
        let end = catalog::end_with_key(own, self.encryption().as_ref());
        end.filter(|through| *through <= head.revision && is_saved_last(own, head))
    }

    /// Refuses to go on if another keyspace answers than that of `head`, which had reached a revision. Calls and
    /// watches connect again by themselves, to any cluster that has the address by then. So the writer asks after it
    /// has read something, and before it writes the manifest.
    async fn check_source(&self, head: &Head, reached: Revision) -> Result<(), BackupError> {
        let present = self.source.head().await?;
        // A cluster that is made anew with the same settings may have the same id.
        if present.is_of(&head.cluster, head.keyspace_id) && present.revision >= reached {
            return Ok(());
        }
        Err(BackupError::Read {
            from: "this address".to_owned(),
            why: "another keyspace has taken its place; restore the backups into that one unless it has their keys, \
                  and run the command again"
                .to_owned(),
        })
    }

    fn manifest(&self, head: &Head, content: Content) -> Manifest {
        Manifest {
            format: FORMAT,
            keyspace: self.keyspace.to_owned(),
            cluster: head.cluster.clone(),
            keyspace_id: head.keyspace_id,
            content,
            marks: vec![Mark {
                time: (self.now)(),
                revision: content.through().0,
            }],
            encryption: self.encryption(),
            objects: Vec::new(),
            users: None,
            needs_login: false,
        }
    }

    /// Writes all keys, and notes each object in the manifest as soon as it is there.
    async fn write_keys(
        &self,
        head: &Head,
        stored: &mut Stored,
        manifest: &mut Manifest,
    ) -> Result<Manifest, BackupError> {
        check_successor(stored, head)?;
        check_order(&stored.own, head)?;
        let content = manifest.content;
        if let Some(other) = stored.others.iter().find(|other| other.content == content) {
            return Err(BackupError::Storage {
                object: other.folder(),
                why: "another cluster's backup is there already; use another name or another place".to_owned(),
            });
        }
        // One that has another key or is damaged gets a new manifest. Its objects stay as long as the folder: a restore
        // may be reading them.
        let encryption = self.encryption();
        let is_same = |own: &&Manifest| own.content == content && own.encryption == encryption;
        let same = stored.own.iter().find(is_same).cloned();
        if let Some(same) = same
            && self.verify(&same).await.is_ok()
        {
            let saved = self.saved_users(&stored.own).await?;
            let present = self.present_users(saved.as_ref()).await?;
            self.save_users(head, head.revision, saved, present).await?;
            return Ok(same);
        }
        if let Some(users) = self.source.users().await? {
            self.write_users(manifest, &users).await?;
        }
        let mut progress = Progress {
            through: head.revision,
            ..Progress::default()
        };
        let mut leases = Leases::default();
        let mut batch = LoadBatch {
            leases: leases.new_ones(self.source.leases().await?),
            changes: Vec::new(),
        };
        let (mut last, mut more) = (None, true);
        while more {
            let page = self.source.page(head.revision, last.as_ref()).await?;
            more = page.more;
            last = page.rows.last().map(|row| row.key.clone()).or(last);
            let found = leases.batch(page.rows);
            progress.add(&found);
            batch.leases.extend(found.leases);
            batch.changes.extend(found.changes);
            if batch.bytes() > OBJECT_BYTES || !more {
                let mut pieces = batch.split(OBJECT_BYTES);
                // The last one may have room for more keys.
                let rest = if more { pieces.pop() } else { None };
                batch = rest.unwrap_or_default();
                for piece in pieces {
                    self.write_object(manifest, &piece).await?;
                }
            }
            (self.report)(progress);
        }
        self.check_source(head, head.revision).await?;
        self.write_manifest(manifest).await?;
        stored.add(manifest.clone());
        Ok(manifest.clone())
    }

    /// Reads all objects of a backup, as a restore would. Retention deletes older backups in favour of this one.
    async fn verify(&self, backup: &Manifest) -> Result<(), BackupError> {
        for object in &backup.objects {
            self.read(backup, object).await?;
        }
        if let Some(record) = &backup.users {
            let folder = backup.folder();
            let bytes = self.storage.read(&format!("{folder}/{}", record.name)).await?;
            decode_users(&folder, record, bytes, self.key)?;
        }
        Ok(())
    }

    async fn gather(&self, stream: &mut dyn ChangeStream, after: Revision, end: End) -> Result<Segment, BackupError> {
        let mut segment = Segment {
            batch: LoadBatch::default(),
            through: after,
            marks: Vec::new(),
        };
        stream.repeat_leases();
        let mut bytes = 0;
        while bytes < OBJECT_BYTES {
            let next = match end {
                End::Revision(last) if segment.through >= last => break,
                End::Revision(_) => newer(stream, segment.through, BEHIND_MAX).await?,
                End::Time(time) => match tokio::time::timeout_at(time, stream.next()).await {
                    Ok(next) => next?,
                    Err(_) => break,
                },
            };
            bytes += next.batch.bytes();
            segment.batch.leases.extend(next.batch.leases);
            segment.batch.changes.extend(next.batch.changes);
            segment.through = next.through;
            let time = (self.now)();
            if segment.marks.last().is_none_or(|mark| mark.time + MARK_SECONDS <= time) {
                segment.marks.push(Mark {
                    time,
                    revision: next.through.0,
                });
            }
        }
        Ok(segment)
    }

    /// Writes a segment. `None`: nothing has changed, and the next one begins where the last one ended, so that there is no gap between
    /// them. `saved` are the users that were saved last, and `present` those that were read after its last change.
    async fn write_segment(
        &self,
        head: &Head,
        after: Revision,
        segment: Segment,
        saved: Option<&Users>,
        present: Option<&Users>,
    ) -> Result<Option<Manifest>, BackupError> {
        // Changes that may follow `auth enable` take the users along. The record after them may never be written.
        let users = present.filter(|present| LoginNeed::of(saved) == LoginNeed::Open && present.needs_login());
        // Also without changes: the watch of an empty cluster says nothing until that has reached `after`.
        self.check_source(head, after).await?;
        if segment.batch.is_empty() {
            return Ok(None);
        }
        let content = Content::Changes {
            after: after.0,
            through: segment.through.0,
        };
        let mut manifest = self.manifest(head, content);
        manifest.needs_login = LoginNeed::of(users.or(saved)) == LoginNeed::WithUsers;
        let last = std::mem::replace(&mut manifest.marks, segment.marks);
        if manifest.marks.last().map(|mark| mark.revision) != Some(segment.through.0) {
            manifest.marks.extend(last);
        }
        let mut progress = Progress {
            through: segment.through,
            ..Progress::default()
        };
        progress.add(&segment.batch);
        for piece in segment.batch.split(OBJECT_BYTES) {
            self.write_object(&mut manifest, &piece).await?;
        }
        if let Some(users) = users {
            self.write_users(&mut manifest, users).await?;
        }
        self.write_manifest(&manifest).await?;
        (self.report)(progress);
        Ok(Some(manifest))
    }

    /// Reads the users that were saved last; `None` if no backup has any that can be read. Then they are to be saved again.
    async fn saved_users(&self, own: &[Manifest]) -> Result<Option<Users>, BackupError> {
        let plan = catalog::plan_restore(own, Point::Latest).ok();
        let Some((backup, record)) = plan.and_then(|plan| plan.users) else {
            return Ok(None);
        };
        let folder = backup.folder();
        let read = self.storage.read(&format!("{folder}/{}", record.name)).await;
        let users = read.and_then(|bytes| decode_users(&folder, record, bytes, self.key));
        Ok(users.ok())
    }

    /// `None` if the login may not read them, and the saved ones may stand.
    async fn present_users(&self, saved: Option<&Users>) -> Result<Option<Users>, BackupError> {
        let present = self.source.users().await?;
        // Otherwise a restore would go by the saved users, and serve later keys to everybody.
        let are_outdated = present.is_none()
            && LoginNeed::of(saved) == LoginNeed::Open
            && self.source.login_need().await? != LoginNeed::Open;
        Ok(present.or_else(|| are_outdated.then(Users::withheld)))
    }

    /// Writes the users if they are others than those that were saved last. All keys up to `at` are saved already. Returns the
    /// users that were saved last now.
    async fn save_users(
        &self,
        head: &Head,
        at: Revision,
        saved: Option<Users>,
        present: Option<Users>,
    ) -> Result<Option<Users>, BackupError> {
        let Some(present) = present.filter(|present| saved.as_ref() != Some(present)) else {
            return Ok(saved);
        };
        self.check_source(head, at).await?;
        let content = Content::Changes {
            after: at.0,
            through: at.0,
        };
        let mut manifest = self.manifest(head, content);
        self.write_users(&mut manifest, &present).await?;
        self.write_manifest(&manifest).await?;
        Ok(Some(present))
    }

    async fn write_users(&self, manifest: &mut Manifest, users: &Users) -> Result<(), BackupError> {
        let own = u32::from_le_bytes(random()?);
        let (folder, name) = (manifest.folder(), format!("{own:08x}.users"));
        let (record, bytes) = encode_users(&folder, &name, users, self.seal()?)?;
        self.storage.write(&format!("{folder}/{name}"), bytes).await?;
        manifest.users = Some(record);
        Ok(())
    }

    /// The key with a new nonce, if there is a key.
    fn seal(&self) -> Result<Option<Seal<'_>>, BackupError> {
        match self.key {
            Some(key) => Ok(Some(Seal { key, nonce: random()? })),
            None => Ok(None),
        }
    }

    async fn write_object(&self, manifest: &mut Manifest, batch: &LoadBatch) -> Result<(), BackupError> {
        // Two programs may save the same revision at once, with other leases and nonces. Whichever manifest stays must find
        // its own objects.
        let own = u32::from_le_bytes(random()?);
        let (folder, name) = (
            manifest.folder(),
            format!("{:08}-{own:08x}.rows", manifest.objects.len()),
        );
        let (record, bytes) = encode_object(&folder, &name, batch, self.seal()?)?;
        self.storage.write(&format!("{folder}/{name}"), bytes).await?;
        manifest.objects.push(record);
        Ok(())
    }

    async fn write_manifest(&self, manifest: &Manifest) -> Result<(), BackupError> {
        let path = format!("{}/{MANIFEST}", manifest.folder());
        self.storage.write(&path, manifest.encode().into()).await
    }
}

/// Whether the newest backup of a cluster is of this keyspace, and not of an earlier one of its name.
fn is_saved_last<'a>(backups: impl IntoIterator<Item = &'a Manifest>, head: &Head) -> bool {
    let of_cluster = backups.into_iter().filter(|backup| backup.cluster == head.cluster);
    let newest = of_cluster.max_by_key(|backup| backup.content.through());
    newest.is_some_and(|newest| head.is_of(&newest.cluster, newest.keyspace_id))
}

/// Whether a keyspace's revisions go on from those of another one's newest backup.
pub(crate) fn is_successor(head: &Head, newest: &Manifest) -> bool {
    let through = newest.content.through();
    // An import replaces a keyspace that never had a key, and keeps its source's revisions.
    let was_unused = newest.cluster == head.cluster && through <= Revision(1);
    let lead = if was_unused || clock_time(through).is_some() {
        1
    } else {
        SUCCESSOR_LEAD
    };
    head.revision.0 >= through.0.saturating_add(lead)
}

/// Refuses the first backup of a keyspace that was neither restored from the backups that are there nor recovered from
/// their cluster. A restore would take its keys for the newest ones.
fn check_successor(stored: &Stored, head: &Head) -> Result<(), BackupError> {
    let all = || stored.own.iter().chain(&stored.others);
    if is_saved_last(all(), head) {
        return Ok(());
    }
    let newest = all().max_by_key(|backup| backup.content.through());
    match newest.filter(|newest| !is_successor(head, newest)) {
        None => Ok(()),
        Some(newest) if newest.cluster == head.cluster => Err(of_earlier_keyspace(newest)),
        Some(newest) => Err(BackupError::Storage {
            object: newest.keyspace.clone(),
            why: format!(
                "backups of another cluster ({}) are here; restore them into this cluster first, or use another folder",
                newest.cluster
            ),
        }),
    }
}

/// Refuses a keyspace that is older than its backups: it was made anew, and its revisions began again. The newest revision
/// would be that of the former one, and be restored. `head` was read after the backups were listed, so no other program can have
/// saved a newer revision.
fn check_order(own: &[Manifest], head: &Head) -> Result<(), BackupError> {
    match own.iter().find(|own| own.content.through() > head.revision) {
        None => Ok(()),
        Some(newer) => Err(of_earlier_keyspace(newer)),
    }
}

fn of_earlier_keyspace(backup: &Manifest) -> BackupError {
    BackupError::Storage {
        object: backup.folder(),
        why: "it is of an earlier keyspace of this name; use another name or another place".to_owned(),
    }
}

/// When all keys of a cluster were written last; 0 if never.
fn last_full(own: &[Manifest]) -> u64 {
    // The newest by its revision: the time of an older one may be from a clock that was wrong.
    let newest = own
        .iter()
        .rfind(|manifest| matches!(manifest.content, Content::Full { .. }));
    newest.and_then(|full| full.marks.last()).map_or(0, |mark| mark.time)
}

/// Whether all keys are to be written again. Clocks may step: a last time that is far ahead was wrong, and would put off all
/// later ones.
pub(super) fn is_due(last: u64, every: u64, now: u64) -> bool {
    last.abs_diff(now) >= every
}

pub(crate) fn random<const BYTES: usize>() -> Result<[u8; BYTES], BackupError> {
    let mut bytes = [0; BYTES];
    match SystemRandom::new().fill(&mut bytes) {
        Ok(()) => Ok(bytes),
        Err(_) => Err(BackupError::Key {
            what: "the system gives no random numbers, so nothing can be named or encrypted".to_owned(),
        }),
    }
}
