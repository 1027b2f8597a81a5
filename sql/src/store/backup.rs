//! Backups, read where they lie. The keys at a revision are those of a full backup, with the changes after it laid over them.

use super::marks::{Marks, seconds};
use super::{Entry, Moment, Pages, Piece, Read, Span};
use crate::error::{Error, read_file};
use crate::filter::{Interval, Key, Position};
use crate::limits::Budget;
use althing_backup::catalog::{Point, RestorePlan, check_no_gap, plan_restore, plan_with_keys};
use althing_backup::format::{self, decode_object};
use althing_backup::manifest::{Content, Manifest, ObjectRecord};
use althing_backup::owners::{Folder, Owner};
use althing_backup::storage::Storage;
use althing_backup::{Change, Revision};
use bytes::Bytes;
use clap::Args;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

/// Bytes of a changed key in memory, beside its key and its value.
const ENTRY_BYTES: usize = 200;
/// Changed keys that are handed on at a time, after the last key of the full backup.
const PAGE_KEYS: usize = 1000;

/// Which backups are read. The flags are those of `althing restore`.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Backups")]
pub(crate) struct Backups {
    /// Query backups instead of a cluster: a directory, or a URL with s3://, gs:// or az://. --keyspace is their name there
    #[arg(long, value_name = "LOCATION")]
    backup: Option<String>,
    /// File with the key that encrypts them. Repeat it for backups with earlier keys
    #[arg(long, value_name = "FILE", env = "ALTHING_BACKUP_KEY_FILE")]
    key_file: Vec<PathBuf>,
    /// The tenant whose backups to query, if several have had the name
    #[arg(long, value_name = "UID", requires = "backup")]
    tenant: Option<String>,
}

impl Backups {
    pub(crate) fn are_named(&self) -> bool {
        self.backup.is_some()
    }

    /// Lists the backups of a keyspace; `None`: the command line names no backups.
    pub(super) async fn open(&self, keyspace: &str, budget: &Budget) -> Result<Option<Backup>, Error> {
        let Some(place) = &self.backup else { return Ok(None) };
        // The storage would make a folder that is misspelt.
        if !place.contains("://") {
            let path = PathBuf::from(place);
            std::fs::metadata(&path).map_err(|source| Error::File { path, source })?;
        }
        let mut keys = Vec::new();
        for file in &self.key_file {
            keys.push(format::Key::parse(&String::from_utf8_lossy(&read_file(file)?))?);
        }
        let storage = Storage::connect(place).await?;
        let folder = match &self.tenant {
            Some(uid) => Folder::of(&storage, keyspace, Owner::new(uid)).await?,
            None => Folder::only(&storage, keyspace, None, None).await?,
        };
        let mut manifests = storage.manifests_for(folder.name(), Point::Latest).await?;
        let clusters = folder.clusters();
        manifests.retain(|part| clusters.contains(&part.cluster));
        Ok(Some(Backup {
            keys,
            manifests,
            storage,
            memory: Arc::clone(&budget.runtime.memory_pool),
        }))
    }
}

/// The backups of a keyspace that were there when the session began.
pub(super) struct Backup {
    storage: Storage,
    keys: Vec<format::Key>,
    manifests: Vec<Manifest>,
    memory: Arc<dyn MemoryPool>,
}

/// An object of a backup, and the revisions that count of it.
struct Object {
    folder: String,
    record: ObjectRecord,
    revisions: RangeInclusive<i64>,
}

fn objects(part: &Manifest, revisions: RangeInclusive<i64>) -> impl Iterator<Item = Object> {
    part.objects.iter().map(move |record| Object {
        folder: part.folder(),
        record: record.clone(),
        revisions: revisions.clone(),
    })
}

/// The objects with the changes of a plan from a revision on. Segments may overlap, and each change counts once.
fn changes_of(plan: &RestorePlan<'_>, mut first: i64) -> VecDeque<Object> {
    let mut found = VecDeque::new();
    for segment in &plan.segments {
        let last = segment.content.through().min(plan.through).0;
        if first <= last {
            found.extend(objects(segment, first..=last));
            first = last.next();
        }
    }
    found
}

fn entry(change: Change) -> Entry {
    match change {
        Change::Put(row) => Entry {
            key: row.key,
            value: Some(row.value),
            create_revision: row.create_revision.0,
            mod_revision: row.mod_revision.0,
            version: row.version,
            lease: row.lease,
        },
        Change::Delete { key, revision } => Entry::deleted(key, revision.0),
    }
}

impl Backup {
    pub(super) fn newest(&self) -> Result<i64, Error> {
        check_no_gap(&self.manifests)?;
        Ok(plan_restore(&self.manifests, Point::Latest)?.through.0)
    }

    /// The revision that a restore of this moment would have.
    pub(super) fn at(&self, moment: Moment) -> Result<i64, Error> {
        let point = match moment {
            Moment::Revision(revision) => Point::Revision(Revision(revision)),
            Moment::Time(time) => Point::Time(seconds(time)),
        };
        Ok(plan_restore(&self.manifests, point)?.through.0)
    }

    pub(super) fn marks(&self) -> Result<Marks, Error> {
        let mut marks: Vec<_> = self.manifests.iter().flat_map(|part| part.marks.clone()).collect();
        marks.sort_by_key(|mark| (mark.revision, mark.time));
        Ok(Marks(marks))
    }

    fn plan<'a>(&self, manifests: &'a [Manifest], revision: i64) -> Result<RestorePlan<'a>, Error> {
        let point = Point::Revision(Revision(revision));
        Ok(plan_with_keys(manifests, point, &self.keys)?)
    }

    /// The objects with all changes after a revision, up to another one.
    fn way(&self, after: i64, last: i64) -> Result<VecDeque<Object>, Error> {
        // A later full backup would be a shorter way, which leaves changes out.
        let mut manifests = self.manifests.clone();
        manifests.retain(|part| !matches!(part.content, Content::Full { revision } if revision > after));
        let plan = self.plan(&manifests, last).map_err(|error| {
            let is_missing = plan_restore(&manifests, Point::Revision(Revision(last))).is_err();
            if is_missing {
                Error::NotSaved { after, last }
            } else {
                error
            }
        })?;
        Ok(changes_of(&plan, after.next()))
    }

    /// The longest way to a revision that has no gap.
    fn longest_way(&self, last: i64) -> Result<VecDeque<Object>, Error> {
        let newest = self.plan(&self.manifests, last)?.full.content.through().0;
        let fulls = self.manifests.iter().filter_map(|part| match part.content {
            Content::Full { revision } => (revision < newest).then_some(revision),
            Content::Changes { .. } => None,
        });
        let mut ways = fulls.filter_map(|full| self.way(full, last).ok());
        ways.next().map_or_else(|| self.way(newest, last), Ok)
    }

    fn read(self: &Arc<Self>, pieces: &[Piece], rest: VecDeque<Object>) -> Objects {
        Objects {
            backup: Arc::clone(self),
            ranges: pieces.iter().map(|piece| piece.keys.clone()).collect(),
            rest,
        }
    }

    pub(super) fn changes(self: &Arc<Self>, pieces: &[Piece], span: Span) -> Pages<Entry> {
        let way = match span.first {
            Some(first) => self.way(first - 1, span.last),
            None => self.longest_way(span.last),
        };
        pages(way.map(|way| self.read(pieces, way)))
    }

    pub(super) fn entries(self: &Arc<Self>, pieces: &[Piece], revision: i64) -> Pages<Entry> {
        pages(self.plan(&self.manifests, revision).map(|plan| {
            let saved = plan.full.content.through().0;
            Overlay {
                full: self.read(pieces, objects(plan.full, i64::FIRST..=saved).collect()),
                segments: self.read(pieces, changes_of(&plan, saved.next())),
                changed: BTreeMap::new(),
                memory: MemoryConsumer::new("the changes after a full backup").register(&self.memory),
            }
        }))
    }
}

fn pages(read: Result<impl Read<Row = Entry>, Error>) -> Pages<Entry> {
    stream::iter([read.map(Read::pages)]).try_flatten().boxed()
}

/// A read of objects, one after the other.
struct Objects {
    backup: Arc<Backup>,
    /// In order, and apart from each other.
    ranges: Vec<Interval<Key>>,
    rest: VecDeque<Object>,
}

impl Objects {
    /// The first range that does not end before a key.
    fn range_from(&self, key: &[u8]) -> Option<&Interval<Key>> {
        let is_before = |range: &Interval<Key>| range.end.as_deref().is_some_and(|end| end <= key);
        self.ranges.get(self.ranges.partition_point(is_before))
    }
}

impl Read for Objects {
    type Row = Entry;

    async fn next(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        let Some(object) = self.rest.pop_front().filter(|_| !self.ranges.is_empty()) else {
            return Ok(None);
        };
        let path = format!("{}/{}", object.folder, object.record.name);
        let bytes = self.backup.storage.read(&path).await?;
        let mut batch = decode_object(&object.folder, &object.record, bytes, &self.backup.keys)?;
        batch.changes.retain(|change| {
            let range = self.range_from(change.key());
            object.revisions.contains(&change.revision().0) && range.is_some_and(|range| *change.key() >= range.start)
        });
        Ok(Some(batch.changes.into_iter().map(entry).collect()))
    }
}

/// A read of the keys at a revision, in their order. Only the keys that have changed since the full backup are in memory.
struct Overlay {
    /// It has its keys in their order.
    full: Objects,
    segments: Objects,
    /// The newest change of each key that is still to come.
    changed: BTreeMap<Bytes, Entry>,
    memory: MemoryReservation,
}

fn bytes(entry: &Entry) -> usize {
    ENTRY_BYTES + entry.key.len() + entry.value.as_ref().map_or(0, Bytes::len)
}

impl Read for Overlay {
    type Row = Entry;

    async fn next(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        while let Some(changes) = self.segments.next().await? {
            for change in changes {
                // A copy, or one change would keep its whole object in memory.
                let change = Entry {
                    key: Bytes::copy_from_slice(&change.key),
                    value: change.value.as_deref().map(Bytes::copy_from_slice),
                    ..change
                };
                self.memory.try_grow(bytes(&change))?;
                if let Some(earlier) = self.changed.insert(change.key.clone(), change) {
                    self.memory.shrink(bytes(&earlier));
                }
            }
        }
        let mut page = Vec::new();
        match self.full.next().await? {
            Some(saved) => {
                for entry in saved {
                    while let Some(changed) = self.changed.first_entry().filter(|first| *first.key() < entry.key) {
                        page.push(changed.remove());
                    }
                    page.push(self.changed.remove(&entry.key).unwrap_or(entry));
                }
            }
            None if self.changed.is_empty() => return Ok(None),
            None => {
                let rest = std::iter::from_fn(|| self.changed.pop_first());
                page.extend(rest.take(PAGE_KEYS).map(|(_, entry)| entry));
            }
        }
        page.retain(|entry| !entry.is_deleted());
        Ok(Some(page))
    }
}
