//! The keys that statements read: those of a cluster, or those of its backups. Every row passes this module, which hides the
//! values of Secrets.

mod backup;
mod cluster;
mod marks;
mod moment;
mod pace;
mod view;

use crate::args::Cli;
use crate::decode;
use crate::error::Error;
use crate::filter::{Interval, Key};
use crate::limits::Budget;
use backup::Backup;
pub(crate) use backup::Backups;
use bytes::Bytes;
use cluster::Cluster;
pub(crate) use cluster::{Login, Members};
use futures::stream::{self, BoxStream, StreamExt};
pub(crate) use moment::Moment;
pub(crate) use pace::Pace;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
pub(crate) use view::View;

/// Rows as they come, many at a time.
pub(crate) type Pages<T> = BoxStream<'static, Result<Vec<T>, Error>>;

/// A read that goes on as long as its rows are taken.
pub(crate) trait Read: Sized + Send + 'static {
    /// What it gives.
    type Row: Send + 'static;

    /// The next rows; `None`: there are no more.
    fn next(&mut self) -> impl Future<Output = Result<Option<Vec<Self::Row>>, Error>> + Send;

    /// All rows, as they come.
    fn pages(self) -> Pages<Self::Row> {
        let pages = stream::try_unfold(self, |mut read| async move {
            let page = read.next().await;
            page.map(|page| page.map(|page| (page, read)))
        });
        pages.boxed()
    }
}

/// A key as statements see it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Entry {
    pub(crate) key: Bytes,
    /// `None`: the value is hidden, or the key is deleted.
    pub(crate) value: Option<Bytes>,
    pub(crate) create_revision: i64,
    pub(crate) mod_revision: i64,
    /// 0: the key was deleted at `mod_revision`.
    pub(crate) version: i64,
    pub(crate) lease: i64,
}

impl Entry {
    fn deleted(key: Bytes, revision: i64) -> Self {
        Self {
            key,
            mod_revision: revision,
            ..Self::default()
        }
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.version == 0
    }
}

/// Keys of one shard, and the member that is asked for them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Piece {
    keys: Interval<Key>,
    /// Its position among the endpoints.
    member: usize,
}

/// What is read of keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub(crate) revision: i64,
    /// Their values too.
    pub(crate) values: bool,
    /// No more keys than that are needed.
    pub(crate) limit: Option<usize>,
}

/// The revisions whose changes are read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    /// `None`: as far back as there are changes.
    pub(crate) first: Option<i64>,
    pub(crate) last: i64,
}

/// Where the keys are.
enum Origin {
    Cluster(Arc<Cluster>),
    Backup(Arc<Backup>),
}

/// The keys, as one user may read them.
pub(crate) struct Store {
    origin: Origin,
    /// What the keys of Kubernetes' Secrets begin with.
    secrets: String,
    shows_secrets: AtomicBool,
}

impl Store {
    /// Opens what the command line names, and logs the user in. Secrets are hidden at first.
    pub(crate) async fn open(cli: &Cli, login: Option<Login>, budget: &Budget) -> Result<Self, Error> {
        let origin = match cli.backups.open(cli.members.keyspace(), budget).await? {
            Some(backup) => Origin::Backup(Arc::new(backup)),
            None => Origin::Cluster(Arc::new(Cluster::open(&cli.members, login, budget).await?)),
        };
        Ok(Self {
            origin,
            secrets: format!("{}secrets/", cli.registry()),
            shows_secrets: AtomicBool::new(false),
        })
    }

    /// Whether the cluster refuses reads, because it does not know the user.
    pub(crate) async fn wants_login(&self) -> Result<bool, Error> {
        match &self.origin {
            Origin::Cluster(cluster) => cluster.wants_login().await,
            Origin::Backup(_) => Ok(false),
        }
    }

    /// Whether the cluster has checked a password. A keyspace without users checks none.
    pub(crate) fn is_logged_in(&self) -> bool {
        match &self.origin {
            Origin::Cluster(cluster) => cluster.is_logged_in(),
            Origin::Backup(_) => false,
        }
    }

    pub(crate) fn show_secrets(&self, shows: bool) {
        self.shows_secrets.store(shows, Ordering::Relaxed);
    }

    fn hide(&self, entries: &mut [Entry]) {
        for entry in entries {
            // By the value too: the keyspace may have a kube-apiserver with another prefix than --registry.
            if entry.key.starts_with(self.secrets.as_bytes()) || entry.value.as_deref().is_some_and(decode::is_secret) {
                entry.value = None;
            }
        }
    }
}
