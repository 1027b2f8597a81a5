//! Whole pieces of work, with a keyspace in memory that is written to and compacted meanwhile.

use super::backup::{Backups, Rhythm, is_due};
use super::compare::compare;
use super::import::{self, Import};
use super::restore::{self, REVISION_JUMP, Restore};
use super::{Clients, Progress, newer};
use crate::catalog::{Point, Retention};
use crate::format::{KEY_BYTES, Key, decode_object};
use crate::manifest::{Content, MANIFEST, Manifest, Tenant, Writer as BackupWriter};
use crate::source::snapshot::Snapshot;
use crate::source::{ChangeStream, Changes, ENDED_TTL, Head, Page};
use crate::storage::Storage;
use crate::{BackupError, Change, LeaseId, LeaseRow, LoadBatch, Revision, Row, Source, Target, Users};
use althing_bolt::Writer;
use althing_proto::mvccpb::KeyValue;
use async_trait::async_trait;
use bytes::Bytes;
use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use object_store::path::Path;
use parking_lot::Mutex;
use prost::Message;
use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

mod changed_keys;
mod damaged_backups;
mod departed_tenants;
mod end_state;
mod ended_leases;
mod expiries;
mod fleet;
mod histories;
mod homes;
mod merged_segments;
mod saved_users;
mod standbys;
mod successors;
mod tenants;
mod times;
mod writers;

const LEASE: i64 = 7;

static UNNAMED: LazyLock<BackupWriter> = LazyLock::new(|| BackupWriter::new(None, None));

fn quietly(_: Progress) {}

/// A schedule that keeps so many full backups.
fn keeping(name: &str, fulls: u32) -> BackupWriter {
    BackupWriter::new(Some(name.to_owned()), Some(Retention { fulls, seconds: None }))
}

fn tenant_of(uid: &str) -> Tenant {
    Tenant {
        name: "orders".to_owned(),
        uid: uid.to_owned(),
        moves: Default::default(),
    }
}

fn reader<'a>(storage: &'a Storage, keyspace: &'a str) -> Restore<'a> {
    Restore {
        storage,
        keyspace,
        keys: &[],
        prefix: Bytes::new(),
        report: &quietly,
        note: &|_| {},
    }
}

/// Backups of the keyspace `orders`, without encryption.
fn backups<'a>(source: &'a Etcd, storage: &'a Storage) -> Backups<'a> {
    Backups {
        source,
        storage,
        keyspace: "orders",
        tenant: None,
        writer: &UNNAMED,
        key: None,
        now: &|| 1_000,
        report: &quietly,
    }
}

/// Saves all keys, as a program that has just begun.
async fn save_all(backups: &Backups<'_>) -> Result<Manifest, BackupError> {
    backups.full(&mut backups.stored().await?).await
}

/// Saves what has changed, as a program that has just begun.
async fn save_changes(backups: &Backups<'_>) -> Result<Revision, BackupError> {
    backups.changes(&mut backups.stored().await?).await
}

async fn follow(backups: &Backups<'_>, rhythm: Rhythm) -> Result<(), BackupError> {
    backups
        .follow(
            &mut None,
            &Default::default(),
            rhythm,
            &|_| {},
            &|_| {},
            &Default::default(),
        )
        .await
}

impl Restore<'_> {
    async fn plainly(
        &self,
        point: Point,
        place: Option<restore::RestorePosition>,
        target: &dyn Target,
    ) -> Result<restore::Restored, BackupError> {
        Ok(self.run(point, place, target, Default::default()).await?.0)
    }
}

fn in_memory(folder: &str) -> Storage {
    Storage {
        store: Arc::new(InMemory::new()),
        root: Path::from(folder),
        local: None,
    }
}

#[derive(Default)]
struct History {
    /// By revision, from 2 on.
    changes: Vec<Change>,
    compacted: i64,
    /// How many pages will still be read while clients write. Some of these writes are followed by a compaction.
    busy: u32,
    users: Users,
    hides_users: bool,
    /// Leases beside [`LEASE`], which have no keys.
    keyless: Vec<i64>,
    /// Whether watches find that the lease has ended.
    is_revoked: bool,
    /// Watches are told of no later changes; `None`: of all.
    told: Option<i64>,
    /// The last revision that a watch has got.
    sent: i64,
    /// So many pages are read until the next one waits; `None`: all.
    pages_left: Option<u32>,
    /// How often each watch has said that it has all changes.
    idle_polls: Vec<u32>,
    /// Whether a watch fails whose next change is compacted.
    cancels_watches: bool,
    /// Tells clusters apart.
    cluster: u64,
    /// The id of a cluster that takes the address when the users are read next.
    next_cluster: Option<u64>,
    /// Tells the keyspaces of a cluster apart; `None`: as an etcd.
    keyspace_id: Option<u32>,
    /// Revisions go on from here, as after a restore or a lost quorum.
    jumped: i64,
}

/// A keyspace with history, as an etcd has it.
#[derive(Clone, Default)]
struct Etcd(Arc<Mutex<History>>);

impl History {
    fn head(&self) -> i64 {
        let changed = self.changes.last().map_or(1, |change| change.revision().0);
        changed.max(self.jumped)
    }

    fn at(&self, revision: Revision) -> BTreeMap<Bytes, Row> {
        let mut keys = BTreeMap::new();
        for change in self.changes.iter().filter(|change| change.revision() <= revision) {
            match change {
                Change::Put(row) => drop(keys.insert(row.key.clone(), row.clone())),
                Change::Delete { key, .. } => drop(keys.remove(key)),
            }
        }
        keys
    }

    fn put(&mut self, key: &str, lease: i64) {
        let (revision, key) = (Revision(self.head() + 1), Bytes::from(key.to_owned()));
        let before = self.at(revision).remove(&key);
        self.changes.push(Change::Put(Row {
            create_revision: before.as_ref().map_or(revision, |row| row.create_revision),
            mod_revision: revision,
            version: before.map_or(1, |row| row.version + 1),
            value: format!("value {revision}").into(),
            key,
            lease,
        }));
    }

    fn delete(&mut self, key: &str) {
        let revision = Revision(self.head() + 1);
        self.changes.push(Change::Delete {
            key: Bytes::from(key.to_owned()),
            revision,
        });
    }
}

impl Etcd {
    fn new(keys: u32) -> Self {
        let etcd = Self::default();
        let mut history = etcd.0.lock();
        for key in 0..keys {
            history.put(&format!("k{key:02}"), if key.is_multiple_of(3) { LEASE } else { 0 });
        }
        drop(history);
        etcd
    }

    fn change(&self, change: impl FnOnce(&mut History)) {
        change(&mut self.0.lock());
    }

    fn at(&self, revision: Revision) -> BTreeMap<Bytes, Row> {
        self.0.lock().at(revision)
    }
}

#[async_trait]
impl Source for Etcd {
    async fn head(&self) -> Result<Head, BackupError> {
        let history = self.0.lock();
        Ok(Head {
            cluster: format!("{:016x}", history.cluster),
            keyspace_id: history.keyspace_id,
            revision: Revision(history.head()),
        })
    }

    async fn leases(&self) -> Result<Vec<LeaseRow>, BackupError> {
        let ids = [LEASE].into_iter().chain(self.0.lock().keyless.clone()).map(LeaseId);
        Ok(ids.map(|lease| LeaseRow { lease, ttl: 60 }).collect())
    }

    async fn page(&self, at: Revision, after: Option<&Bytes>) -> Result<Page, BackupError> {
        while self.0.lock().pages_left == Some(0) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let mut history = self.0.lock();
        history.pages_left = history.pages_left.map(|left| left - 1);
        if history.busy > 0 {
            history.busy -= 1;
            let busy = history.busy;
            // Before and behind the reader's place.
            history.delete(&format!("k{:02}", busy % 20));
            history.put(&format!("k{:02}", (busy * 7) % 20), LEASE);
            if busy.is_multiple_of(4) {
                history.compacted = history.head();
            }
        }
        if at.0 < history.compacted {
            return Err(BackupError::Compacted { after: at });
        }
        let mut rows: Vec<Row> = history
            .at(at)
            .into_values()
            .filter(|row| after.is_none_or(|after| row.key > *after))
            .collect();
        let more = rows.len() > 2;
        rows.truncate(2);
        Ok(Page { rows, more })
    }

    async fn row(&self, key: Bytes, at: Revision) -> Result<Option<Row>, BackupError> {
        let history = self.0.lock();
        let is_kept = at.0 >= history.compacted;
        is_kept
            .then(|| history.at(at).remove(&key))
            .ok_or(BackupError::Compacted { after: at })
    }

    async fn changes(&self, after: Revision) -> Result<Box<dyn ChangeStream>, BackupError> {
        let mut history = self.0.lock();
        history.idle_polls.push(0);
        Ok(Box::new(Watch {
            number: history.idle_polls.len() - 1,
            etcd: self.clone(),
            through: after,
            has_lease: false,
        }))
    }

    async fn users(&self) -> Result<Option<Users>, BackupError> {
        let mut history = self.0.lock();
        if let Some(next) = history.next_cluster.take() {
            history.cluster = next;
        }
        Ok((!history.hides_users).then(|| history.users.clone()))
    }
}

struct Watch {
    number: usize,
    etcd: Etcd,
    through: Revision,
    /// Whether the caller has the lease.
    has_lease: bool,
}

#[async_trait]
impl ChangeStream for Watch {
    async fn next(&mut self) -> Result<Changes, BackupError> {
        tokio::task::yield_now().await;
        let mut history = self.etcd.0.lock();
        if history.cancels_watches && self.through.0 < history.compacted {
            return Err(BackupError::Compacted { after: self.through });
        }
        let is_idle = self.through.0 >= history.head();
        // The history may have been replaced.
        if let Some(polls) = history.idle_polls.get_mut(self.number) {
            *polls += u32::from(is_idle);
        }
        let told = Revision(history.told.unwrap_or(i64::MAX));
        let mut changes = history.changes.iter();
        let next = changes.find(|change| change.revision() > self.through && change.revision() <= told);
        self.through = next.map_or(self.through, Change::revision);
        let mut leases = Vec::new();
        if matches!(next, Some(Change::Put(row)) if row.lease == LEASE) && !self.has_lease {
            self.has_lease = true;
            leases.push(LeaseRow {
                lease: LeaseId(LEASE),
                ttl: if history.is_revoked { ENDED_TTL } else { 60 },
            });
        }
        let changes = next.cloned().into_iter().collect();
        history.sent = self.through.0;
        Ok(Changes {
            batch: LoadBatch { leases, changes },
            through: self.through,
        })
    }

    fn repeat_leases(&mut self) {
        self.has_lease = false;
    }
}

/// A keyspace that is loaded.
#[derive(Default)]
struct Loaded {
    keys: Mutex<BTreeMap<Bytes, Change>>,
    /// With the time to live that was loaded last, as in the state store.
    leases: Mutex<BTreeMap<LeaseId, i64>>,
    /// Loads that still succeed.
    patience: Mutex<Option<u32>>,
    finished: Mutex<Option<(Revision, Revision)>>,
    users: Mutex<Users>,
}

fn has_root(users: &Users) -> bool {
    users.0.windows(4).any(|part| part == b"root")
}

impl Loaded {
    fn rows(&self) -> BTreeMap<Bytes, Row> {
        let keys = self.keys.lock();
        let rows = keys.iter().filter_map(|(key, change)| match change {
            Change::Put(row) => Some((key.clone(), row.clone())),
            Change::Delete { .. } => None,
        });
        rows.collect()
    }
}

#[async_trait]
impl Target for Loaded {
    async fn load(&self, batch: &LoadBatch) -> Result<(), BackupError> {
        if let Some(left) = &mut *self.patience.lock() {
            *left = left.checked_sub(1).ok_or_else(|| BackupError::Load {
                keyspace: "t".to_owned(),
                why: "interrupted".to_owned(),
            })?;
        }
        let mut leases = self.leases.lock();
        leases.extend(batch.leases.iter().map(|row| (row.lease, row.ttl)));
        let mut keys = self.keys.lock();
        for change in &batch.changes {
            if let Change::Put(row) = change {
                assert!(row.lease == 0 || leases.contains_key(&LeaseId(row.lease)), "{row:?}");
            }
            let before = keys.get(change.key()).map(Change::revision);
            if before.is_none_or(|before| before <= change.revision()) {
                keys.insert(change.key().clone(), change.clone());
            }
        }
        Ok(())
    }

    async fn users(&self, users: &Users) -> Result<bool, BackupError> {
        if !users.0.is_empty() {
            *self.users.lock() = users.clone();
        }
        Ok(has_root(&self.users.lock()))
    }

    async fn finish(&self, revision: Revision, compacted: Revision, _ended: &[LeaseId]) -> Result<(), BackupError> {
        *self.finished.lock() = Some((revision, compacted));
        Ok(())
    }
}

#[tokio::test]
async fn an_import_has_every_key_although_they_change_and_are_compacted_while_it_reads_them() {
    let (etcd, target) = (Etcd::new(20), Loaded::default());
    etcd.change(|history| history.busy = 30);
    let mut import = Import::begin(&etcd, &target, None, &quietly, &|_| {}).await.unwrap();
    import.keys().await.unwrap();
    import.follow(async {}).await.unwrap();
    etcd.change(|history| history.delete("k05"));
    assert!(
        import.is_quiet_for(Duration::ZERO).await.unwrap(),
        "nothing writes any more"
    );
    let revision = import.finish().await.unwrap().revision;
    assert_eq!(revision, etcd.head().await.unwrap().revision);
    assert_eq!(target.rows(), etcd.at(revision));
    let finished = target.finished.lock().unwrap();
    assert!(finished.0 == revision && finished.1 <= revision, "{finished:?}");
}

#[tokio::test]
async fn an_import_has_every_change_from_the_revision_at_which_its_history_begins() {
    let (etcd, target) = (Etcd::new(3), Loaded::default());
    etcd.change(|history| history.delete("k01"));
    let mut import = Import::begin(&etcd, &target, None, &quietly, &|_| {}).await.unwrap();
    import.keys().await.unwrap();
    assert!(import.is_quiet_for(Duration::ZERO).await.unwrap());
    import.finish().await.unwrap();
    assert_eq!(*target.finished.lock(), Some((Revision(5), Revision(5))));
    let deleted = target.keys.lock().get(&b"k01"[..]).map(Change::revision);
    assert_eq!(deleted, Some(Revision(5)), "a watch from there on needs it");
}

#[tokio::test]
async fn an_interrupted_import_goes_on_and_misses_no_deletion() {
    let (etcd, target) = (Etcd::new(20), Loaded::default());
    let noted = Mutex::new(None);
    let note = |place: &import::ImportPosition| *noted.lock() = Some(place.clone());
    *target.patience.lock() = Some(5);
    let mut import = Import::begin(&etcd, &target, None, &quietly, &note).await.unwrap();
    assert!(import.keys().await.is_err());
    drop(import);
    etcd.change(|history| {
        history.delete("k00");
        history.delete("k19");
    });
    *target.patience.lock() = None;
    let place = noted.lock().clone();
    assert!(place.as_ref().is_some_and(|place| place.last.is_some()), "{place:?}");
    let mut import = Import::begin(&etcd, &target, place, &quietly, &note).await.unwrap();
    import.keys().await.unwrap();
    import.is_quiet_for(Duration::ZERO).await.unwrap();
    let revision = import.finish().await.unwrap().revision;
    assert_eq!(target.rows(), etcd.at(revision));
}

#[tokio::test]
async fn a_member_that_stays_behind_ends_the_wait_for_what_its_keyspace_has() {
    let mut watch = Etcd::new(2).changes(Revision(1)).await.unwrap();
    let (short, long) = (Duration::from_millis(20), Duration::from_secs(60));
    assert_eq!(
        newer(watch.as_mut(), Revision(1), long).await.unwrap().through,
        Revision(2)
    );
    assert_eq!(
        newer(watch.as_mut(), Revision(2), long).await.unwrap().through,
        Revision(3)
    );
    let stuck = newer(watch.as_mut(), Revision(3), short).await.unwrap_err().to_string();
    assert!(stuck.contains("more after revision 3"), "{stuck}");
}

#[test]
fn a_clock_that_was_wrong_for_a_while_does_not_end_full_backups() {
    let day = 86_400;
    for (last, now, due) in [
        (0, 1_800_000_000, true),
        (1_800_000_000, 1_800_000_000 + day, true),
        (1_800_000_000, 1_800_000_000 + day - 1, false),
        // A second back, and a last time from the year 2100.
        (1_800_000_000, 1_799_999_999, false),
        (4_102_444_800, 1_800_000_000, true),
    ] {
        assert_eq!(is_due(last, day, now), due, "{last} {now}");
    }
}

#[tokio::test]
async fn a_comparison_names_the_keys_that_differ() {
    let (one, other) = (Etcd::new(9), Etcd::new(8));
    let at = Revision(20);
    other.change(|history| history.put("k03", 0));
    let found = compare(&one, &other, at, &quietly).await.unwrap();
    assert_eq!((found.same, found.different), (7, 2));
    assert_eq!(found.examples, ["k03", "k08"]);
    let found = compare(&one, &one, at, &quietly).await.unwrap();
    assert_eq!((found.same, found.different), (9, 0));
}

#[tokio::test]
async fn a_backup_and_the_changes_after_it_restore_each_revision() {
    let etcd = Etcd::new(9);
    let storage = in_memory("");
    let backups = backups(&etcd, &storage);
    // The first one has all keys.
    assert_eq!(save_changes(&backups).await.unwrap(), Revision(10));
    etcd.change(|history| {
        history.delete("k01");
        history.put("k02", LEASE);
        history.put("new", 0);
    });
    assert_eq!(save_changes(&backups).await.unwrap(), Revision(13));
    assert_eq!(
        save_changes(&backups).await.unwrap(),
        Revision(13),
        "nothing has changed"
    );
    let manifests = storage.manifests("orders").await.unwrap();
    let contents: Vec<Content> = manifests.iter().map(|manifest| manifest.content).collect();
    let expected = [
        Content::Full { revision: 10 },
        Content::Changes { after: 10, through: 13 },
    ];
    assert_eq!(contents, expected);

    for (point, prefix, through) in [
        (Point::Latest, "", 13),
        (Point::Revision(Revision(12)), "", 12),
        (Point::Revision(Revision(10)), "k0", 10),
    ] {
        let target = Loaded::default();
        let restore = Restore {
            storage: &storage,
            keyspace: "orders",
            keys: &[],
            prefix: prefix.into(),
            report: &quietly,
            note: &|_| {},
        };
        let restored = restore.plainly(point, None, &target).await.unwrap();
        assert_eq!(restored.through, Revision(through));
        assert!(restored.revision > Revision(13 + REVISION_JUMP));
        let mut expected = etcd.at(restored.through);
        expected.retain(|key, _| key.starts_with(prefix.as_bytes()));
        assert_eq!(target.rows(), expected);
    }
}

#[tokio::test]
async fn a_full_backup_at_an_unchanged_revision_has_the_leases_of_its_time() {
    let (etcd, storage) = (Etcd::new(3), in_memory(""));
    for (keyless, fulls) in [(vec![], 1), (vec![8], 2), (vec![8], 2), (vec![], 3)] {
        etcd.change(|history| history.keyless.clone_from(&keyless));
        save_all(&backups(&etcd, &storage)).await.unwrap();
        assert_eq!(storage.manifests("orders").await.unwrap().len(), fulls);
        let (restore, target) = (reader(&storage, "orders"), Loaded::default());
        restore.plainly(Point::Latest, None, &target).await.unwrap();
        assert_eq!(target.leases.lock().contains_key(&LeaseId(8)), !keyless.is_empty());
    }
}

#[tokio::test]
async fn an_interrupted_restore_goes_on_although_all_keys_were_saved_again() {
    let etcd = Etcd::new(9);
    let storage = in_memory("");
    let backups = backups(&etcd, &storage);
    save_all(&backups).await.unwrap();
    etcd.change(|history| history.delete("k01"));
    save_changes(&backups).await.unwrap();

    let (target, noted) = (Loaded::default(), Mutex::new(None));
    let note = |place: &restore::RestorePosition| *noted.lock() = Some(place.clone());
    let restore = Restore {
        storage: &storage,
        keyspace: "orders",
        keys: &[],
        prefix: Bytes::new(),
        report: &quietly,
        note: &note,
    };
    *target.patience.lock() = Some(1);
    assert!(restore.plainly(Point::Latest, None, &target).await.is_err());
    save_all(&backups).await.unwrap();
    *target.patience.lock() = Some(1);
    let place = noted.lock().clone();
    // A person has seen that it was the wrong revision, and keys of it are there already.
    let other = restore
        .plainly(Point::Revision(Revision(10)), place.clone(), &target)
        .await;
    let refused = other.unwrap_err().to_string();
    assert!(refused.contains("revision 11 is partly loaded"), "{refused}");
    let restored = restore.plainly(Point::Latest, place, &target).await.unwrap();
    assert_eq!(target.rows(), etcd.at(restored.through));
}

#[tokio::test]
async fn each_segment_has_the_leases_of_its_keys_because_those_before_it_may_not_be_loaded() {
    let etcd = Etcd::new(9);
    let storage = in_memory("");
    let backups = backups(&etcd, &storage);
    let rhythm = Rhythm {
        segment: Duration::from_millis(10),
        full_seconds: u64::MAX,
    };
    let write = async {
        // Another key after each backup, so that there are two segments after the one with all keys.
        for saved in 1..=3 {
            while storage.manifests("orders").await.unwrap().len() < saved {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            etcd.change(|history| history.put("k00", LEASE));
        }
    };
    tokio::select! {
        ended = follow(&backups, rhythm) => panic!("{ended:?}"),
        () = write => {}
    }
    for manifest in storage.manifests("orders").await.unwrap() {
        let folder = manifest.folder();
        let object = &manifest.objects[0];
        let bytes = storage.read(&format!("{folder}/{}", object.name)).await.unwrap();
        let batch = decode_object(&folder, object, bytes, &[]).unwrap();
        assert_eq!(batch.leases.len(), 1, "{folder}");
    }
}

#[tokio::test]
async fn two_programs_that_save_the_same_revision_at_once_leave_a_whole_backup() {
    let etcd = Etcd::new(9);
    let storage = in_memory("");
    let key = Key::new([7; KEY_BYTES]);
    let backups = Backups {
        key: Some(&key),
        ..backups(&etcd, &storage)
    };
    let first = save_all(&backups).await.unwrap();
    // The second program began before this manifest was there, and the first one writes it last.
    let manifest = format!("{}/{MANIFEST}", first.folder());
    storage.store.delete(&Path::from(manifest.clone())).await.unwrap();
    let second = save_all(&backups).await.unwrap();
    assert_ne!(second.folder(), first.folder());
    storage.write(&manifest, first.encode().into()).await.unwrap();

    let target = Loaded::default();
    let restore = Restore {
        storage: &storage,
        keyspace: "orders",
        keys: std::slice::from_ref(&key),
        prefix: Bytes::new(),
        report: &quietly,
        note: &|_| {},
    };
    let restored = restore.plainly(Point::Latest, None, &target).await.unwrap();
    assert_eq!(target.rows(), etcd.at(restored.through));
}

#[tokio::test]
async fn a_backup_that_another_program_is_writing_stays_whatever_its_folder_is_called() {
    // Such characters are written otherwise in paths.
    let storage = in_memory("team~a");
    let under_way = "orders/full/00000000000000000005";
    let rows = format!("{under_way}/00000000.rows");
    storage.write(&rows, Bytes::from_static(b"rows")).await.unwrap();
    let etcd = Etcd::new(9);
    let backups = Backups {
        // A day after 1970, and long before the object was written.
        now: &|| 100_000,
        ..backups(&etcd, &storage)
    };
    save_all(&backups).await.unwrap();
    assert_eq!(storage.list("orders").await.unwrap().unfinished, [under_way]);
    assert_eq!(storage.newest("orders/full/nothing").await, Ok(None));
}

#[tokio::test]
async fn a_keyspace_that_was_made_anew_is_not_saved_among_the_backups_of_the_former_one() {
    let storage = in_memory("");
    for (keys, accepted) in [(9, true), (5, false)] {
        let etcd = Etcd::new(keys);
        assert_eq!(
            save_changes(&backups(&etcd, &storage)).await.is_ok(),
            accepted,
            "{keys} keys"
        );
    }
}

#[tokio::test]
async fn a_snapshot_file_of_etcd_is_loaded_with_its_deletions_and_leases() {
    let etcd = Etcd::new(9);
    etcd.change(|history| {
        history.delete("k01");
        history.put("k02", LEASE);
        history.delete("k08");
    });
    let write = |writer: &mut Writer| {
        for change in &etcd.0.lock().changes {
            let mut place = [&change.revision().0.to_be_bytes()[..], b"_", &[0; 8]].concat();
            let kv = match change {
                Change::Put(row) => KeyValue {
                    key: row.key.clone(),
                    create_revision: row.create_revision.0,
                    mod_revision: row.mod_revision.0,
                    version: row.version,
                    value: row.value.clone(),
                    lease: row.lease,
                },
                Change::Delete { key, .. } => {
                    place.push(b't');
                    KeyValue {
                        key: key.clone(),
                        ..KeyValue::default()
                    }
                }
            };
            writer.put(&place, &kv.encode_to_vec());
        }
        writer.end_bucket("key");
        // Number 7, with 60 seconds.
        writer.put(&LEASE.to_be_bytes(), &[8, 7, 16, 60]);
        writer.end_bucket("lease");
        // The last two changes were deletions, of which the compaction has left nothing.
        writer.put(
            b"finishedCompactRev",
            &[&15_i64.to_be_bytes()[..], b"_", &[0; 8]].concat(),
        );
        writer.end_bucket("meta");
        writer.put(b"root", b"with a hash");
        writer.end_bucket("authUsers");
        writer.finish()
    };
    let shape = write(&mut Writer::default());
    let (mut file, mut writer) = (shape.head(), Writer::default());
    write(&mut writer);
    file.append(&mut writer.take());
    let sum = ring::digest::digest(&ring::digest::SHA256, &file);
    file.extend_from_slice(sum.as_ref());

    let target = Loaded::default();
    let snapshot = Snapshot::open("etcd.db", Cursor::new(&file[..])).unwrap();
    let imported = import::snapshot(snapshot, &target, &quietly).await.unwrap();
    assert_eq!((imported.revision, imported.clients), (Revision(15), Clients::Users));
    assert_eq!(target.rows(), etcd.at(imported.revision));

    let last = file.len() - 100;
    file[last] ^= 1;
    let refused = Snapshot::open("etcd.db", Cursor::new(&file[..])).err().unwrap();
    assert!(refused.to_string().contains("checksum"), "{refused}");
}
