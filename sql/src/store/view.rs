//! The store as one statement sees it. All tables of the statement are read at one revision, and by one map of the shards.

use super::cluster::Routes;
use super::marks::Marks;
use super::{Entry, Moment, Origin, Pages, Piece, Span, Store, Wanted};
use crate::error::Error;
use crate::filter::{Interval, Key, Position};
use futures::{StreamExt, TryStreamExt};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::OnceCell;

/// Partitions of a table that are read side by side. Each has some MiB under way, so further shards share partitions.
const PARTITIONS_MAX: usize = 16;
/// Folders that are looked into: several times as many as a large Kubernetes has resources. Other keys could have any number.
const FOLDERS_MAX: usize = 5_000;

/// What a statement has read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Counts {
    /// Keys and changes.
    pub(crate) rows: usize,
    pub(crate) partitions: usize,
    /// The addresses of the members that were read from.
    pub(crate) members: BTreeSet<String>,
}

/// What all tables of a statement have in common. Each part is asked for when the first table needs it.
pub(crate) struct View {
    store: Arc<Store>,
    /// The setting when the statement began. A later statement may change it before the rows are read.
    shows_secrets: bool,
    newest: OnceCell<i64>,
    marks: OnceCell<Arc<Marks>>,
    routes: OnceCell<Routes>,
    counts: Mutex<Counts>,
}

impl View {
    pub(crate) fn of(store: &Arc<Store>) -> Arc<Self> {
        Arc::new(Self {
            store: Arc::clone(store),
            shows_secrets: store.shows_secrets.load(Ordering::Relaxed),
            newest: OnceCell::new(),
            marks: OnceCell::new(),
            routes: OnceCell::new(),
            counts: Mutex::default(),
        })
    }

    pub(crate) fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn routes(&self) -> Result<&Routes, Error> {
        let routes = || async {
            match &self.store.origin {
                Origin::Cluster(cluster) => cluster.routes().await,
                Origin::Backup(_) => Ok(Routes::to_one()),
            }
        };
        self.routes.get_or_try_init(routes).await
    }

    /// The revision of the present. The user may be allowed to read nothing but `ranges`.
    pub(crate) async fn newest(&self, ranges: &[Interval<Key>]) -> Result<i64, Error> {
        let Some(range) = ranges.first() else {
            return Ok(i64::FIRST);
        };
        let newest = || async {
            match &self.store.origin {
                Origin::Cluster(cluster) => {
                    let member = self.routes().await?.member_of(&range.start);
                    cluster.newest(member, &range.start).await
                }
                Origin::Backup(backup) => backup.newest(),
            }
        };
        self.newest.get_or_try_init(newest).await.copied()
    }

    /// The times of revisions.
    pub(crate) async fn marks(&self) -> Result<Arc<Marks>, Error> {
        let marks = || async {
            match &self.store.origin {
                Origin::Cluster(cluster) => cluster.marks().await.map(Arc::new),
                Origin::Backup(backup) => backup.marks().map(Arc::new),
            }
        };
        self.marks.get_or_try_init(marks).await.cloned()
    }

    /// The revision of a moment; `None`: the present. Of a time, it is the revision that was noted last before.
    pub(crate) async fn at(&self, moment: Option<Moment>, ranges: &[Interval<Key>]) -> Result<i64, Error> {
        match (moment, &self.store.origin) {
            (None, _) => self.newest(ranges).await,
            (Some(Moment::Revision(revision)), _) => Ok(revision),
            (Some(Moment::Time(time)), Origin::Cluster(_)) => self.marks().await?.at(time),
            (Some(time @ Moment::Time(_)), Origin::Backup(backup)) => backup.at(time),
        }
    }

    /// A revision that has all changes until a moment; `None`: the present.
    pub(crate) async fn until(&self, moment: Option<Moment>, ranges: &[Interval<Key>]) -> Result<i64, Error> {
        let named = match moment {
            None => None,
            Some(Moment::Revision(revision)) => Some(revision),
            Some(Moment::Time(time)) => self.marks().await?.after(time),
        };
        let newest = self.newest(ranges).await?;
        // A cluster has no later changes yet. Backups may lack them.
        if let (Some(moment), Origin::Backup(backup)) = (moment, &self.store.origin)
            && named.is_none_or(|named| named > newest)
        {
            return backup.at(moment);
        }
        Ok(named.map_or(newest, |named| named.min(newest)))
    }

    /// Divides ranges into one partition for each shard that has a part of them. There is at least one partition, and the pieces of
    /// each are in the order of their keys.
    pub(crate) async fn partitions(&self, mut ranges: Vec<Interval<Key>>) -> Result<Vec<Vec<Piece>>, Error> {
        // No key is empty. To a member, this end would mean "all keys".
        ranges.retain(|range| range.end != Some(Key::FIRST.next()));
        ranges.sort_by(|one, other| one.start.cmp(&other.start));
        let partitions = self.routes().await?.partitions(&ranges, PARTITIONS_MAX);
        let mut counts = self.counts();
        counts.partitions += partitions.len();
        if let Origin::Cluster(cluster) = &self.store.origin {
            let members = partitions.iter().flatten().map(|piece| cluster.address(piece.member));
            counts.members.extend(members.map(str::to_owned));
        }
        Ok(partitions)
    }

    /// The keys of a partition, in their order.
    pub(crate) fn entries(self: &Arc<Self>, pieces: &[Piece], wanted: Wanted) -> Pages<Entry> {
        self.shown(match &self.store.origin {
            Origin::Cluster(cluster) => cluster.entries(pieces, wanted),
            Origin::Backup(backup) => backup.entries(pieces, wanted.revision),
        })
    }

    /// The changes of a partition's keys.
    pub(crate) fn changes(self: &Arc<Self>, pieces: &[Piece], span: Span) -> Pages<Entry> {
        self.shown(match &self.store.origin {
            Origin::Cluster(cluster) => cluster.changes(pieces, span),
            Origin::Backup(backup) => backup.changes(pieces, span),
        })
    }

    fn shown(self: &Arc<Self>, pages: Pages<Entry>) -> Pages<Entry> {
        let view = Arc::clone(self);
        let shown = pages.map_ok(move |mut entries| {
            view.counts().rows += entries.len();
            if !view.shows_secrets {
                view.store.hide(&mut entries);
            }
            entries
        });
        shown.boxed()
    }

    /// The first key of each folder in a range. `behind` says where the folder of a key ends.
    pub(crate) async fn first_keys(
        &self,
        mut rest: Interval<Key>,
        revision: i64,
        behind: impl Fn(&Key) -> Key,
    ) -> Result<Vec<Key>, Error> {
        let mut found = Vec::new();
        match &self.store.origin {
            Origin::Cluster(cluster) => {
                while found.len() < FOLDERS_MAX && !rest.is_empty() {
                    let member = self.routes().await?.member_of(&rest.start);
                    let Some(key) = cluster.first_key(member, &rest, revision).await? else {
                        break;
                    };
                    rest.start = behind(&key);
                    found.push(key);
                }
            }
            // A backup has no index, so it is read once.
            Origin::Backup(backup) => {
                let keys = rest.clone();
                let mut pages = backup.entries(&[Piece { keys, member: 0 }], revision);
                while let Some(entries) = pages.try_next().await? {
                    for key in entries.iter().map(|entry| entry.key.to_vec()) {
                        if found.len() < FOLDERS_MAX && key >= rest.start {
                            rest.start = behind(&key);
                            found.push(key);
                        }
                    }
                }
            }
        }
        Ok(found)
    }
}
