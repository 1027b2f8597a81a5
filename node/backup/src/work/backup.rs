//! Writes backups: all keys, and then what changes.

mod follower;
mod merge;
mod pinned_reader;
mod segment;
mod succession;
mod turns;
mod unreadable;

pub use follower::{FollowerPosition, Rhythm};
pub(crate) use succession::is_successor;
pub use turns::FullBackupTurns;

use self::pinned_reader::PinnedReader;
use self::segment::{End, Segment};
use self::succession::{check_order, check_successor, is_saved_last};
use super::{Leases, Progress, Report};
use crate::catalog::{self, RestorePlan, made};
use crate::departed::delete_inherited;
use crate::format::{Key, Seal, decode_users, encode_object, encode_users};
use crate::manifest::{Content, Encryption, Format, MANIFEST, Manifest, Mark, Origin, Tenant, Writer};
use crate::source::{ChangeStream, Head};
use crate::storage::{Storage, UnreadableBackup};
use crate::{
    BackupError, LeaseId, LoadBatch, LoginNeed, OBJECT_BYTES, RENEWAL_SECONDS, Revision, Source, Users, moves,
};
use ring::rand::{SecureRandom, SystemRandom};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// How often all keys are read from the beginning because a compaction has overtaken both the reader and its watch.
const TRIES_MAX: u32 = 3;
/// Seconds after which a backup without a manifest counts as interrupted, if nothing was added to it. One that is being
/// written gets an object every few seconds.
const INTERRUPTED_SECONDS: u64 = 86_400;
/// A round of saving changes that is so short leaves few for the next one.
const CAUGHT_UP: Duration = Duration::from_millis(250);
/// Rounds before a freeze, with a storage that is never so fast.
const CATCH_UP_ROUNDS_MAX: u32 = 6;
/// Objects that a process compresses at a time: more than the full backups that take turns, so that a segment waits for none.
const ENCODERS_MAX: usize = 6;

/// Writes the backups of one keyspace.
pub struct Backups<'a> {
    /// The keyspace.
    pub source: &'a dyn Source,
    /// Where its backups are.
    pub storage: &'a Storage,
    /// Its name there.
    pub keyspace: &'a str,
    /// Its tenant; `None` for an etcd.
    pub tenant: Option<&'a Tenant>,
    /// Whose they are. Segments follow only its own full backups, and it deletes no other's.
    pub writer: &'a Writer,
    /// Encrypts them.
    pub key: Option<&'a Key>,
    /// Seconds since 1970.
    pub now: &'a (dyn Fn() -> u64 + Send + Sync),
    /// Is told how far a backup is.
    pub report: Report<'a>,
}

/// What the storage had of the keyspace when it was listed, and the backups that were written with it since then. To list it, each
/// manifest is read, so one listing serves all that a program does.
pub struct Stored {
    /// Backups of the keyspace's cluster, by all writers, oldest revision first.
    own: Vec<Manifest>,
    /// Those of other clusters.
    others: Vec<Manifest>,
    /// Folders of backups that were being written, or had been interrupted.
    unfinished: Vec<String>,
    unreadable: Vec<UnreadableBackup>,
}

impl Stored {
    /// The oldest and the newest point that can be restored once a writer's retention has done its work, without those of other writers.
    #[must_use]
    pub fn window(&self, writer: &Writer, now: u64) -> Option<[Mark; 2]> {
        let expired = catalog::expired_for(&self.own, writer, now);
        let gone: BTreeSet<String> = expired.into_iter().map(Manifest::folder).collect();
        let counts = |backup: &&Manifest| writer.has_written(backup) || backup.writer().is_none();
        let kept = self.own.iter().filter(|backup| !gone.contains(&backup.folder()));
        catalog::window(kept.filter(counts))
    }

    /// The writer of the newest full backup among those of programs without a name.
    #[must_use]
    pub fn unnamed_writer(&self) -> Option<Writer> {
        let is_unnamed = |backup: &&Manifest| backup.writer().is_some_and(Writer::is_unnamed);
        catalog::newest_full(self.own.iter().filter(is_unnamed))?
            .writer()
            .cloned()
    }

    /// The writer that has saved the newest revision.
    #[must_use]
    pub fn last_writer(&self) -> Option<Writer> {
        let newest = self.own.iter().max_by_key(|backup| catalog::order(backup));
        newest?.writer().cloned()
    }

    fn of(&self, writer: &Writer) -> Vec<&Manifest> {
        self.own.iter().filter(|backup| writer.has_written(backup)).collect()
    }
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

    /// Writes all keys as they are now. If nothing has changed since the last time, the writer's backup of that time is the
    /// answer, unless it is a day old, has another key or other leases, or is damaged.
    ///
    /// # Errors
    /// If the keyspace cannot be read or is replaced meanwhile, the storage cannot be written, or it has the backups of
    /// an unrelated cluster or keyspace.
    pub async fn full(&self, stored: &mut Stored) -> Result<Manifest, BackupError> {
        let mut tries = 1;
        loop {
            match self.full_at(stored, &self.source.head().await?, (self.now)()).await {
                Err(BackupError::Compacted { .. }) if tries < TRIES_MAX => tries += 1,
                written => return written,
            }
        }
    }

    /// As [`Backups::full`], at the revision of a head that was read at a `time`.
    async fn full_at(&self, stored: &mut Stored, head: &Head, time: u64) -> Result<Manifest, BackupError> {
        let content = Content::Full {
            revision: head.revision.0,
        };
        let mut tenant = self.tenant.cloned();
        if let Some(tenant) = &mut tenant {
            // A keyspace forgets a move at its next rollback.
            let earlier = moves::read(self.storage, self.keyspace, &stored.own).await?;
            tenant.moves.extend(earlier);
        }
        let mut manifest = self.manifest(head, content, self.format(tenant, false)?);
        manifest.marks[0].time = time;
        let reader = PinnedReader::new(self.source, head.revision);
        let written = tokio::select! {
            written = self.write_keys(head, &reader, stored, &mut manifest) => written,
            never = reader.follow() => match never {},
        };
        if matches!(written, Err(BackupError::Compacted { .. })) {
            self.storage.delete_objects(&manifest).await?;
        } else {
            // The backup is there, whether or not the storage gives back the room of another one.
            drop(self.delete_interrupted(&stored.unfinished).await);
        }
        written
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

    /// Whether the writer's newest full backup is so many seconds old, or there is none.
    ///
    /// # Errors
    /// If the storage cannot be listed.
    pub async fn is_full_due(&self, stored: &Stored, seconds: u64) -> Result<bool, BackupError> {
        let Some(full) = catalog::newest_full(stored.of(self.writer)) else {
            return Ok(true);
        };
        // An expiry rule goes by the storage's clock.
        let (written, now) = (self.storage.newest(&full.folder()).await?, (self.now)());
        Ok(is_due(made(full), seconds, now) || written.is_none_or(|written| written.saturating_add(seconds) <= now))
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

    /// Has the writer's backups end with the revision that [`Backups::last_changes`] has returned, also if that has changed no key.
    ///
    /// # Errors
    /// If the storage cannot be written.
    pub async fn mark_end(&self, stored: &Stored, last: &Head) -> Result<(), BackupError> {
        let Some(Revision(after)) = self.end(stored, last).filter(|end| *end < last.revision) else {
            return Ok(());
        };
        let content = Content::Changes {
            after,
            through: last.revision.0,
        };
        let manifest = self.manifest(last, content, self.format(self.tenant.cloned(), false)?);
        self.write_manifest(&manifest).await
    }

    async fn catch_up(
        &self,
        stored: &mut Stored,
        head: &Head,
        mut after: Revision,
        stream: &mut dyn ChangeStream,
    ) -> Result<Revision, BackupError> {
        stream.hurry();
        let saved = self.saved_users(stored).await;
        while after < head.revision {
            let (end, mut segment) = (End::Revision(head.revision), Segment::after(after));
            match self.gather(&mut *stream, &mut segment, end, head.revision).await {
                Err(BackupError::Compacted { .. }) => {
                    return Ok(self.full(stored).await?.content.through());
                }
                gathered => gathered?,
            }
            let is_last = segment.through >= head.revision;
            let present = self.present_users(saved.as_ref()).await?;
            self.check_source(head, after).await?;
            if let Some(written) = self
                .write_segment(head, &segment, saved.as_ref(), present.as_ref())
                .await?
            {
                after = written.content.through();
                stored.own.push(written);
            }
            if is_last {
                break;
            }
        }
        let present = self.present_users(saved.as_ref()).await?;
        self.save_users(head, after, saved, present).await?;
        Ok(after)
    }

    /// Deletes what the writer does not keep any more, and merges small segments of what is kept. Returns the folders that are not kept.
    /// Backups of other writers stay, but for those of the tenant's earlier homes that are [superseded](catalog::superseded).
    ///
    /// # Errors
    /// If the storage refuses.
    pub async fn expire(&self, stored: Stored) -> Result<Vec<String>, BackupError> {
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
        let mut expired = catalog::expired_for(&manifests, self.writer, (self.now)());
        expired.retain(|backup| {
            backup.is_full() || !unjudged.iter().any(|range| range.contains(&backup.content.through().0))
        });
        let mut folders: Vec<String> = expired.into_iter().map(Manifest::folder).collect();
        for folder in &folders {
            self.storage.delete(folder).await?;
        }
        let since = catalog::fulfilled_since(&manifests, self.writer, (self.now)());
        let gone: BTreeSet<&String> = folders.iter().collect();
        manifests.retain(|manifest| self.writer.has_written(manifest) && !gone.contains(&manifest.folder()));
        // Segments that stay as they are can be restored too.
        drop(self.merge(&manifests).await);
        if let (Some(tenant), Some(since), Some(own)) = (self.tenant, since, manifests.first()) {
            let replaced = catalog::superseded(&stored.others, self.writer, &tenant.uid, since);
            folders.extend(delete_inherited(self.storage, &own.cluster, (&tenant.name, &tenant.uid), replaced).await?);
        }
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

    fn keys(&self) -> &[Key] {
        self.key.map_or(&[], std::slice::from_ref)
    }

    /// The way to the newest revision by the writer's own backups, with its key.
    fn own_plan<'a>(&self, stored: &'a Stored) -> Option<RestorePlan<'a>> {
        catalog::end_with_key(&stored.of(self.writer), self.encryption().as_ref())
    }

    /// The revision that it leads to; `None`: there is nothing that changes could follow.
    fn end(&self, stored: &Stored, head: &Head) -> Option<Revision> {
        if stored.obstacles().next().is_some() {
            return None;
        }
        let is_same = is_saved_last(&stored.own, head) && is_saved_last(stored.of(self.writer), head);
        let end = self.own_plan(stored)?.through;
        (end <= head.revision && is_same).then_some(end)
    }

    /// Refuses to go on if another keyspace answers than that of `head`, which had reached a revision. Calls and
    /// watches connect again by themselves, to any cluster that has the address by then. So the writer asks after it
    /// has read something, and before it writes the manifest. Returns the present revision.
    async fn check_source(&self, head: &Head, reached: Revision) -> Result<Revision, BackupError> {
        let present = self.source.head().await?;
        // A cluster that is made anew with the same settings may have the same id.
        if present.is_of(&head.cluster, head.keyspace_id) && present.revision >= reached {
            return Ok(present.revision);
        }
        Err(BackupError::Read {
            from: "this address".to_owned(),
            why: "another keyspace has taken its place; restore the backups into that one unless it has their keys, \
                  and run the command again"
                .to_owned(),
        })
    }

    /// That of a new backup.
    fn format(&self, tenant: Option<Tenant>, is_late: bool) -> Result<Format, BackupError> {
        let origin = Origin {
            id: new_id()?,
            writer: self.writer.clone(),
            tenant,
            is_late,
        };
        Ok(origin.into())
    }

    fn manifest(&self, head: &Head, content: Content, format: Format) -> Manifest {
        Manifest {
            format,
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

    /// Refuses to go on in plain text after the writer's encrypted backups. Programs without a name count as one here.
    fn check_key(&self, stored: &Stored) -> Result<(), BackupError> {
        let is_own = |backup: &&Manifest| {
            self.writer.has_written(backup)
                || self.writer.is_unnamed() && backup.writer().is_none_or(Writer::is_unnamed)
        };
        let newest = catalog::newest_full(stored.own.iter().filter(is_own));
        match newest.filter(|newest| newest.encryption.is_some() && self.key.is_none()) {
            None => Ok(()),
            Some(newest) => Err(BackupError::Occupied {
                object: newest.folder(),
                why: "it is encrypted, and this backup would not be; give its key, or use another folder".to_owned(),
            }),
        }
    }

    /// Writes all keys, and notes each object in the manifest as soon as it is there.
    async fn write_keys(
        &self,
        head: &Head,
        reader: &PinnedReader<'_>,
        stored: &mut Stored,
        manifest: &mut Manifest,
    ) -> Result<Manifest, BackupError> {
        check_successor(stored, head)?;
        check_order(&stored.own, head)?;
        self.check_key(stored)?;
        let content = manifest.content;
        // Manifests that name their tenants tell the two apart.
        let is_alike = |other: &&Manifest| other.content == content && self.tenant.and(other.tenant()).is_none();
        if let Some(other) = stored.others.iter().find(is_alike) {
            return Err(BackupError::Occupied {
                object: other.folder(),
                why: "another cluster's backup is there already; use another name or another place".to_owned(),
            });
        }
        let newest = catalog::newest_full(stored.of(self.writer));
        let same = newest.filter(|own| own.content == content && own.encryption == self.encryption());
        // Leases come and go without a revision.
        let live = self.source.leases().await?;
        let times = BTreeMap::from_iter(live.iter().map(|row| (row.lease, row.ttl)));
        if let Some(same) = same.cloned()
            && !self.is_full_due(stored, RENEWAL_SECONDS).await?
            && self.verify(&same).await.is_ok_and(|saved| saved == times)
        {
            let saved = self.saved_users(stored).await;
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
            leases: leases.new_ones(live),
            changes: Vec::new(),
        };
        let mut more = true;
        while more {
            let page = reader.page().await?;
            more = page.more;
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
                    self.write_object(manifest, piece).await?;
                }
            }
            (self.report)(progress);
        }
        self.check_source(head, head.revision).await?;
        self.write_manifest(manifest).await?;
        stored.own.push(manifest.clone());
        Ok(manifest.clone())
    }

    /// Reads all objects of a backup, as a restore would. Retention deletes older backups in favour of this one. Returns the times of its leases.
    async fn verify(&self, backup: &Manifest) -> Result<BTreeMap<LeaseId, i64>, BackupError> {
        let mut times = BTreeMap::new();
        for object in &backup.objects {
            let leases = self.read(backup, object).await?.leases;
            times.extend(leases.iter().map(|row| (row.lease, row.ttl)));
        }
        if let Some(record) = &backup.users {
            let folder = backup.folder();
            let bytes = self.storage.read(&format!("{folder}/{}", record.name)).await?;
            decode_users(&folder, record, bytes, self.keys())?;
        }
        Ok(times)
    }

    /// Reads the users that the writer has saved last; `None` if it has none that can be read. Then they are to be saved again.
    async fn saved_users(&self, stored: &Stored) -> Option<Users> {
        let (backup, record) = self.own_plan(stored)?.users?;
        let folder = backup.folder();
        let bytes = self.storage.read(&format!("{folder}/{}", record.name)).await.ok()?;
        decode_users(&folder, record, bytes, self.keys()).ok()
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
        let mut manifest = self.manifest(head, content, self.format(self.tenant.cloned(), false)?);
        self.write_users(&mut manifest, &present).await?;
        self.write_manifest(&manifest).await?;
        Ok(Some(present))
    }

    async fn write_users(&self, manifest: &mut Manifest, users: &Users) -> Result<(), BackupError> {
        let (folder, name) = (manifest.folder(), "users");
        let (record, bytes) = encode_users(&folder, name, users, self.seal()?)?;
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

    async fn write_object(&self, manifest: &mut Manifest, batch: LoadBatch) -> Result<(), BackupError> {
        static ENCODERS: Semaphore = Semaphore::const_new(ENCODERS_MAX);
        let (folder, name) = (manifest.folder(), format!("{:08}.rows", manifest.objects.len()));
        let (path, turn) = (format!("{folder}/{name}"), ENCODERS.acquire().await);
        let seal = self.seal()?.map(|seal| (seal.key.clone(), seal.nonce));
        // An object may take a second to compress, and one task follows all keyspaces of a cluster.
        let encoded = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let seal = seal.as_ref().map(|(key, nonce)| Seal { key, nonce: *nonce });
            encode_object(&folder, &name, &batch, seal)
        });
        let (record, bytes) = encoded.await.expect("invariant: encoding does not panic")?;
        self.storage.write(&path, bytes).await?;
        manifest.objects.push(record);
        Ok(())
    }

    async fn write_manifest(&self, manifest: &Manifest) -> Result<(), BackupError> {
        let path = format!("{}/{MANIFEST}", manifest.folder());
        self.storage.write(&path, manifest.encode().into()).await
    }
}

/// Whether all keys are to be written again. Clocks may step: a last time that is far ahead was wrong, and would put off all
/// later ones.
pub(super) fn is_due(last: u64, every: u64, now: u64) -> bool {
    last.abs_diff(now) >= every
}

/// Two numbers that no other object has in its name. The first is from the system's clock, so that later ones come later.
pub(crate) fn new_id() -> Result<String, BackupError> {
    let nanoseconds = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
    Ok(format!("{nanoseconds:019}-{}", u32::from_le_bytes(random()?)))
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
