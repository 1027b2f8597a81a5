//! `Maintenance.Snapshot`: the keyspace as a database file of etcd, which `etcdutl` makes a new cluster from.
//!
//! etcd sends the file that it works with. Here there is none, so it is made from what any client could read: all keys at
//! one revision, the leases, and the users. History up to that revision is left out, and counts as compacted: the file goes
//! on with the next one.
//!
//! etcd keeps its rows in the order of revisions, and keys are read in their own order. So all are read first
//! ([`sorter`]). Then the file is written twice, the first time only to find out how long it is.

mod rows;
mod sorter;
mod users;

use super::chunks::Chunks;
use super::stream::{Answers, ahead, unless_leaderless};
use crate::errors::status_of;
use crate::keyspace::{Consistency, Keyspace, KeyspaceError};
use crate::pb::etcdserverpb as pb;
use crate::pb::metadata::{PART, USERS};
use crate::render;
use althing_auth::Request as Asked;
use althing_bolt::{Shape, Writer};
use althing_kv::AccessError;
use althing_kv::ops::{KeyRange, LeaseId, OpError, Range};
use bytes::{Bytes, BytesMut};
use futures::stream::{self, StreamExt, TryStreamExt};
use prost::Message;
use ring::digest::{Context, SHA256};
use rows::{Bucket, DATA_VERSION, KEYS};
use sorter::{Merge, Sorted, Sorter};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Response, Status};

pub use users::restored_users;

/// Bytes that are sorted in memory. There may be as many again while they are written.
const RUN_BYTES: usize = 16 << 20;
/// Bytes of a piece of the file. Larger ones do not pass faster, and clients may refuse 4 MiB.
const BLOB_BYTES: usize = 256 << 10;
/// Pieces that are written in a row while the length of the file is found out: some ten milliseconds. Then the thread may read for
/// others, and a client that has gone is noticed.
const BLOBS_IN_A_ROW: usize = 16;
/// How long a client may leave a piece of the file untaken. Others wait for its place and for its room on the volume. At a limit of
/// 500 bytes a second, a piece takes almost as long.
const UNTAKEN_MAX: Duration = Duration::from_secs(600);
/// How often the keys are read again, because their revision was compacted meanwhile or a user has changed. With a
/// compaction every few minutes, a keyspace that takes longer to read fails each time.
const TRIES_MAX: usize = 3;
/// Leases whose times to live are asked for at once: enough that their number decides, and not the way to the leader.
const LEASES_AT_ONCE: usize = 256;
/// Seconds that a lease gets which has ended since the keys were read. A cluster of etcd makes it its shortest time.
const ENDED_TTL: i64 = 1;

/// Why there is no snapshot.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Keyspace(#[from] KeyspaceError),
    #[error(transparent)]
    Scratch(#[from] io::Error),
}

impl Failure {
    /// Whether the keys may be there the next time.
    fn passes(&self) -> bool {
        matches!(
            self,
            Self::Keyspace(KeyspaceError::Op(OpError::Compacted) | KeyspaceError::Access(AccessError::OldRevision))
        )
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Keyspace(error) => status_of(&error),
            Failure::Scratch(error) if error.kind() == io::ErrorKind::StorageFull => Self::resource_exhausted(
                "etcdserver: the member's volume has no room for the snapshot; make room, or ask another member",
            ),
            Failure::Scratch(error) => {
                tracing::error!(%error, "a snapshot for a client failed");
                Self::unavailable("etcdserver: the snapshot cannot be prepared; the member's log says why")
            }
        }
    }
}

/// Does what may wait for the disk on another thread.
async fn elsewhere<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, Failure> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => Ok(done?),
        Err(_) => Err(KeyspaceError::Stopped.into()),
    }
}

/// What is in the file.
struct Contents {
    keys: Sorted,
    /// The revision of the file: the next one after that of the keys. What was deleted at theirs is not in the file, so a
    /// watch that begins there must not go on.
    revision: i64,
    others: Vec<Bucket>,
}

impl Contents {
    /// Reads all keys at the present revision, and then what belongs to them.
    async fn read(
        keyspace: &Arc<dyn Keyspace>,
        consistency: Consistency,
    ) -> Result<(pb::ResponseHeader, Self), Failure> {
        let mut sorter = Sorter::new(keyspace.scratch().await?, RUN_BYTES);
        let mut leased = BTreeSet::new();
        let everything = Range::of(KeyRange::From(Bytes::new()));
        let mut chunks = Chunks::new(keyspace, everything, consistency);
        let header = loop {
            let pb::RangeResponse { header, kvs, .. } = chunks.next().await?;
            leased.extend(kvs.iter().map(|kv| kv.lease).filter(|lease| *lease != 0));
            sorter = elsewhere(move || {
                for kv in kvs {
                    sorter.add(kv.mod_revision, kv.encode_to_vec())?;
                }
                Ok(sorter)
            })
            .await?;
            if let Some(header) = header {
                break header;
            }
        };
        let (leases, users) = match consistency {
            Consistency::Linearizable => (
                leases(keyspace, leased).await?,
                keyspace.users_for(Asked::Administer).await?,
            ),
            Consistency::Serializable => {
                // The users first: the next call checks the client against them, or against newer ones.
                let users = keyspace.users(consistency).await?;
                let granted = keyspace
                    .local_leases()
                    .await?
                    .into_iter()
                    .map(|(lease, ttl)| (lease.0, ttl));
                let ended = leased.into_iter().map(|lease| (lease, ENDED_TTL));
                (ended.chain(granted).collect(), users)
            }
        };
        let revision = header.revision + 1;
        let contents = Self {
            keys: elsewhere(move || sorter.sorted()).await?,
            revision,
            others: rows::others(revision, &leases, &users),
        };
        Ok((header, contents))
    }
}

/// A lease, and the seconds that it was granted if it still lives.
async fn time_to_live(keyspace: Arc<dyn Keyspace>, lease: LeaseId) -> Result<(LeaseId, Option<i64>), KeyspaceError> {
    let (_, found) = keyspace.time_to_live(lease, false).await?;
    Ok((lease, found.left.map(|_| found.granted)))
}

/// The times to live of all leases, also of those that only the keys still have.
async fn leases(keyspace: &Arc<dyn Keyspace>, leased: BTreeSet<i64>) -> Result<BTreeMap<i64, i64>, KeyspaceError> {
    let mut leases: BTreeMap<i64, i64> = leased.into_iter().map(|lease| (lease, ENDED_TTL)).collect();
    let (_, present) = keyspace.leases().await?;
    let keyspace = Arc::clone(keyspace);
    let asked = stream::iter(present).map(move |lease| time_to_live(Arc::clone(&keyspace), lease));
    let mut answers = asked.buffer_unordered(LEASES_AT_ONCE);
    while let Some((lease, granted)) = answers.try_next().await? {
        if let Some(ttl) = granted {
            leases.insert(lease.0, ttl);
        }
    }
    Ok(leases)
}

/// Writes the file's pages behind its head.
struct Pages {
    contents: Arc<Contents>,
    keys: Merge,
    /// The revision of the last row, and its place among the rows of that revision.
    last: (i64, u64),
    writer: Writer,
    /// Set at the end.
    shape: Option<Shape>,
}

impl Pages {
    fn new(contents: &Arc<Contents>) -> io::Result<Self> {
        Ok(Self {
            keys: contents.keys.merge()?,
            contents: Arc::clone(contents),
            last: (0, 0),
            writer: Writer::default(),
            shape: None,
        })
    }

    /// Takes the next pages, at least so many bytes if there are as many left.
    fn next(&mut self, bytes: usize) -> io::Result<Vec<u8>> {
        while self.shape.is_none() && self.writer.ready() < bytes {
            let Some(row) = self.keys.next_row()? else {
                self.shape = Some(self.end());
                break;
            };
            let (revision, place) = self.last;
            let place = if row.revision == revision { place + 1 } else { 0 };
            self.last = (row.revision, place);
            self.writer.put(&rows::revision(row.revision, place), &row.value);
        }
        Ok(self.writer.take())
    }

    fn end(&mut self) -> Shape {
        // etcd takes the revision of the last row for the present one. So there is the deletion of a key without a name, which
        // no client can ask for.
        self.writer.put(&rows::deletion(self.contents.revision), &[]);
        self.writer.end_bucket(KEYS);
        for (name, rows) in &self.contents.others {
            for (key, value) in rows {
                self.writer.put(key, value);
            }
            self.writer.end_bucket(name);
        }
        self.writer.finish()
    }
}

/// A file on its way to a client.
struct Snapshot {
    header: pb::ResponseHeader,
    pages: Pages,
    /// What was written and not sent.
    ready: BytesMut,
    /// Bytes that were not sent.
    left: u64,
    sum: Context,
}

impl Snapshot {
    async fn take(keyspace: Arc<dyn Keyspace>) -> Result<Self, Status> {
        let (mut tries, mut consistency) = (1, Consistency::Linearizable);
        let (header, contents) = loop {
            let read = Box::pin(Contents::read(&keyspace, consistency));
            let read = match consistency {
                Consistency::Linearizable => unless_leaderless(&*keyspace, read).await,
                Consistency::Serializable => Some(read.await),
            };
            match read.unwrap_or_else(|| Err(KeyspaceError::NoLeader.into())) {
                // The read has waited out an election. Runbooks for a lost quorum begin with a survivor's snapshot.
                Err(Failure::Keyspace(
                    KeyspaceError::NoLeader | KeyspaceError::Timeout | KeyspaceError::LeaderChanged,
                )) if consistency == Consistency::Linearizable && !keyspace.has_leader() => {
                    keyspace.local_leases().await.map_err(Failure::from)?;
                    tracing::warn!(
                        "there is no leader, so a snapshot has this member's copy, which may lack the newest writes"
                    );
                    consistency = Consistency::Serializable;
                }
                Err(failure) if failure.passes() && tries < TRIES_MAX => tries += 1,
                read => break read?,
            }
        };
        let contents = Arc::new(contents);
        let again = Arc::clone(&contents);
        let mut first = elsewhere(move || Pages::new(&contents)).await?;
        let shape = loop {
            if let Some(shape) = first.shape {
                break shape;
            }
            let written = elsewhere(move || {
                for _ in 0..BLOBS_IN_A_ROW {
                    first.next(BLOB_BYTES)?;
                }
                Ok(first)
            });
            first = written.await?;
        };
        // With the memory of its merge.
        drop(first);
        let pages = elsewhere(move || Pages::new(&again)).await?;
        Ok(Self {
            header,
            pages,
            ready: BytesMut::from(&shape.head()[..]),
            left: shape.bytes(),
            sum: Context::new(&SHA256),
        })
    }

    /// The next piece of the file.
    fn blob(&mut self) -> io::Result<Bytes> {
        if self.pages.contents.keys.are_in_the_way() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        while self.ready.len() < BLOB_BYTES && self.pages.shape.is_none() {
            let pages = self.pages.next(BLOB_BYTES)?;
            self.ready.extend_from_slice(&pages);
        }
        let blob = self.ready.split_to(self.ready.len().min(BLOB_BYTES)).freeze();
        let left = self.left.checked_sub(blob.len() as u64);
        // Otherwise the temporary file is not what it was.
        self.left = left.filter(|_| !blob.is_empty()).ok_or(io::ErrorKind::InvalidData)?;
        self.sum.update(&blob);
        Ok(blob)
    }

    fn answer(&self, blob: Bytes) -> pb::SnapshotResponse {
        pb::SnapshotResponse {
            header: Some(self.header),
            remaining_bytes: self.left,
            blob,
            version: DATA_VERSION.to_owned(),
        }
    }

    /// The file in pieces, and its SHA-256 as the last one.
    fn answers(self) -> Answers<pb::SnapshotResponse> {
        let pieces = stream::unfold(Some(self), |snapshot| async move {
            let mut snapshot = snapshot?;
            if snapshot.left == 0 {
                let sum = snapshot.sum.clone().finish();
                return Some((Ok(snapshot.answer(Bytes::copy_from_slice(sum.as_ref()))), None));
            }
            let next = elsewhere(move || {
                let blob = snapshot.blob()?;
                Ok((snapshot.answer(blob), snapshot))
            });
            Some(match next.await {
                Ok((answer, snapshot)) => (Ok(answer), Some(snapshot)),
                Err(failure) => (Err(Status::from(failure)), None),
            })
        });
        let late = Status::deadline_exceeded(
            "etcdserver: the client has read nothing of the snapshot for ten minutes; take another one, and read it at once",
        );
        ahead(pieces.boxed(), UNTAKEN_MAX, late)
    }
}

/// The answers to a request for a snapshot.
pub(super) fn answers(keyspace: Arc<dyn Keyspace>) -> Answers<pb::SnapshotResponse> {
    stream::once(Snapshot::take(keyspace))
        .map_ok(Snapshot::answers)
        .try_flatten()
        .boxed()
}

/// Whether a client asks for the users alone, as backups do. etcd's other calls show no hashes of passwords, without which no
/// user could log in again.
pub(super) fn wants_users(metadata: &MetadataMap) -> bool {
    metadata
        .get(PART)
        .is_some_and(|part| part.as_bytes() == USERS.as_bytes())
}

/// The answer to a client that asks for the users alone: a file without keys.
pub(super) async fn users_alone(
    keyspace: &dyn Keyspace,
    with_logins: bool,
) -> Result<Response<Answers<pb::SnapshotResponse>>, Status> {
    let users = keyspace.users_for(Asked::Administer).await;
    let users = users.map_err(|error| status_of(&error))?;
    let answer = pb::SnapshotResponse {
        header: Some(render::header(keyspace.header())),
        remaining_bytes: 0,
        blob: if with_logins {
            users::file_with_logins(&users)
        } else {
            users::file(&users)
        },
        version: DATA_VERSION.to_owned(),
    };
    let mut response = Response::new(stream::iter([Ok(answer)]).boxed());
    let part = AsciiMetadataValue::from_static(USERS);
    response.metadata_mut().insert(PART, part);
    Ok(response)
}
