//! Snapshots between members: each over a connection of its own, so that heartbeats never wait behind one. A transfer whose
//! connection breaks is carried on over the next one, from where the receiver's import stands.

use crate::clock::Clock;
use crate::memory_limit::MemoryLimit;
use crate::net::connection::Connection;
use crate::replica::handle::ReplicaHandle;
use crate::storage::disk_space::DiskSpace;
use crate::storage::groups::{Groups, SnapshotImports};
use crate::storage::identity::draw;
use crate::transport::frame_io::{WireError, read_frame, write_frame};
use crate::transport::handshake::Handshake;
use crate::transport::peers::Peers;
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, Index, MemberId, Term};
use althing_routing::limits::tenants::memory::{MemoryAccount, MemoryBudget};
use althing_shard::Event;
use althing_shard::frame::{Frame, Purpose, SnapshotHead};
use althing_store::snapshot::{Export, Progress};
use althing_store::{SledStore, StateStore};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// Snapshots on their way out at one time: each reads the whole store.
const SENDS_MAX: usize = 2;
/// Longest silence within a transfer.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a broken transfer can be carried on. Its export keeps old revisions from being deleted, so this is short; a receiver
/// that restarted has lost its import and begins anew in any case.
const RESUME_WINDOW: Duration = Duration::from_secs(30);
/// How long an import waits for more of it: the sender notices a silence first, and then tries again within its own window.
const IMPORT_WINDOW: Duration = Duration::from_secs(90);
/// Broken transfers that are kept: as many as run at a time.
const PARKED_MAX: usize = SENDS_MAX;
/// A snapshot with a smaller key index is never refused for want of memory.
const SMALL_INDEX_BYTES: u64 = 4 << 20;

/// Sends snapshots.
pub(crate) struct SnapshotSender {
    exports: Arc<Exports>,
    peers: Arc<Peers>,
    runtime: Handle,
    places: Arc<Semaphore>,
    /// The last transfer of each group to each peer, until it has ended.
    transfers: Mutex<BTreeMap<(GroupId, MemberId), tokio::task::JoinHandle<()>>>,
}

/// What the sending tasks share.
struct Exports {
    handshake: Arc<Handshake>,
    replicas: Arc<ReplicaHandle>,
    stores: Arc<Groups>,
    clock: Clock,
    parked: Arc<Parked>,
}

/// One export on its way to one peer, over one connection after another.
struct Transfer<S = SledStore> {
    number: u64,
    export: Export<S>,
    growth: Growth,
}

/// What one try after the other shows of an import. A transfer is carried on only while it grows: a receiver that takes nothing would have the
/// export kept for ever, and with it all history that was compacted since.
#[derive(Default)]
struct Growth {
    /// Chunks that the import had when the last try began.
    came: Option<u32>,
    /// The last try ended before the receiver said where it stands.
    unheard: bool,
}

impl Growth {
    /// Whether the import has come further since the last time that was heard of it. Of the first one that is not known yet.
    fn advances(&mut self, chunks: u32) -> bool {
        self.unheard = false;
        self.came.replace(chunks).is_none_or(|before| chunks > before)
    }

    /// Nothing was heard. Whether the import is worth another try: if there is one, and only one try at a time.
    fn may_have_advanced(&mut self) -> bool {
        self.came.is_some() && !std::mem::replace(&mut self.unheard, true)
    }
}

/// Transfers whose connections broke.
#[derive(Default)]
struct Parked(Mutex<BTreeMap<(GroupId, MemberId), (Instant, Transfer)>>);

impl Parked {
    fn all(&self) -> parking_lot::MutexGuard<'_, BTreeMap<(GroupId, MemberId), (Instant, Transfer)>> {
        self.0.lock()
    }

    /// Keeps it for a while; drops it if too many are kept already.
    fn keep(self: &Arc<Self>, key: (GroupId, MemberId), transfer: Transfer, clock: Clock) {
        let since = clock.instant();
        {
            let mut all = self.all();
            if all.len() >= PARKED_MAX {
                return;
            }
            all.insert(key, (since, transfer));
        }
        let this = Arc::clone(self);
        tokio::spawn(async move {
            tokio::time::sleep(RESUME_WINDOW).await;
            let mut all = this.all();
            if all.get(&key).is_some_and(|(parked, _)| *parked == since) {
                all.remove(&key);
            }
        });
    }

    fn take(&self, key: (GroupId, MemberId)) -> Option<Transfer> {
        self.all().remove(&key).map(|(_, transfer)| transfer)
    }
}

impl SnapshotSender {
    /// None under way. They are sent by tasks of `runtime`, which may wait for the disk.
    #[must_use]
    pub(super) fn new(
        handshake: Arc<Handshake>,
        peers: Arc<Peers>,
        replicas: Arc<ReplicaHandle>,
        stores: Arc<Groups>,
        clock: Clock,
        runtime: Handle,
    ) -> Self {
        let exports = Exports {
            handshake,
            replicas,
            stores,
            clock,
            parked: Arc::default(),
        };
        Self {
            exports: Arc::new(exports),
            peers,
            runtime,
            places: Arc::new(Semaphore::new(SENDS_MAX)),
            transfers: Mutex::default(),
        }
    }

    #[must_use]
    pub(crate) fn is_sending(&self, group: GroupId, to: MemberId) -> bool {
        let transfers = self.transfers.lock();
        transfers.get(&(group, to)).is_some_and(|task| !task.is_finished())
    }

    /// Streams the group's state to a peer and tells the event loop how it went.
    ///
    /// An earlier transfer ends without a report: see [`althing_shard::Effect::SendSnapshot`].
    pub(crate) fn send(&self, group: GroupId, to: MemberId, term: Term) {
        let (exports, places) = (Arc::clone(&self.exports), Arc::clone(&self.places));
        let address = self.peers.address(to);
        let task = self.runtime.spawn(async move {
            let _place = places
                .acquire()
                .await
                .expect("invariant: the semaphore is never closed");
            let covered = match address {
                None => Err(WireError::Refused("no address is known".to_owned())),
                Some(address) => exports.deliver(group, to, term, &address).await,
            };
            let covered = match covered {
                Ok(covered) => {
                    tracing::info!(%group, %to, index = %covered, "sent a snapshot");
                    Some(covered)
                }
                Err(error) => {
                    tracing::warn!(%group, %to, %error, "cannot send a snapshot; the leader will try again");
                    None
                }
            };
            exports.replicas.tell(Event::SnapshotSent { group, to, covered });
        });
        let mut transfers = self.transfers.lock();
        transfers.retain(|_, task| !task.is_finished());
        if let Some(earlier) = transfers.insert((group, to), task) {
            earlier.abort();
        }
    }
}

async fn timely<T>(work: impl Future<Output = Result<T, WireError>>) -> Result<T, WireError> {
    tokio::time::timeout(CHUNK_TIMEOUT, work)
        .await
        .map_err(|_| WireError::Timeout)?
}

impl Exports {
    /// Carries a broken transfer on, or begins one.
    async fn deliver(&self, group: GroupId, to: MemberId, term: Term, address: &str) -> Result<Index, WireError> {
        let store = self.stores.get(group).ok_or(WireError::Unexpected("no such group"))?;
        let mut socket = self.handshake.connect(to, address, Purpose::Snapshot).await?;
        let mut transfer = match self.parked.take((group, to)) {
            Some(transfer) => transfer,
            None => Transfer {
                number: draw().map_err(|error| WireError::Refused(error.to_string()))?,
                export: tokio::task::block_in_place(|| store.export())
                    .map_err(|error| WireError::Refused(error.to_string()))?,
                growth: Growth::default(),
            },
        };
        let covers = transfer.export.meta().position.index;
        let begun = move || self.replicas.tell(Event::SnapshotBegun { group, to, covers });
        let (advances, sent) = match agree(&mut socket, &mut transfer, group, term, begun).await {
            Ok(advances) => (advances, stream(&mut socket, &mut transfer.export).await),
            Err(error) => (transfer.growth.may_have_advanced(), Err(error)),
        };
        match &sent {
            Err(WireError::Io(_) | WireError::Timeout) if advances => {
                self.parked.keep((group, to), transfer, self.clock);
            }
            // There is nothing to carry on, or it would end the same way.
            Ok(())
            | Err(
                WireError::Refused(_)
                | WireError::Unexpected(_)
                | WireError::Frame(_)
                | WireError::Io(_)
                | WireError::Timeout,
            ) => {}
        }
        sent.map(|()| covers)
    }
}

/// Hears from the receiver where to go on, and says whether its import has come further since the last try.
///
/// `begun` lets the log drop what the snapshot covers, so it is called only if the receiver agrees. A receiver that
/// refuses may be installing an earlier snapshot, and needs the entries after that one.
async fn agree<S: StateStore>(
    socket: &mut Connection,
    transfer: &mut Transfer<S>,
    group: GroupId,
    term: Term,
    begun: impl FnOnce(),
) -> Result<bool, WireError> {
    let head = SnapshotHead {
        group,
        term,
        meta: transfer.export.meta().clone(),
        transfer: transfer.number,
    };
    timely(write_frame(socket, &Frame::SnapshotHead(head))).await?;
    let from = Progress::decode(timely(answer(socket, Answer::From)).await?)
        .map_err(|error| WireError::Refused(format!("the receiver's import: {error}")))?;
    if from.chunks() > 0 {
        tracing::info!(%group, chunk = from.chunks(), "carrying a snapshot on that broke off");
    }
    begun();
    transfer.export.resume(from);
    Ok(transfer.growth.advances(from.chunks()))
}

/// Sends what the receiver lacks, and listens all the while: one that has no room says so at its first chunk, reads no more, and closes.
async fn stream<S: StateStore>(socket: &mut Connection, export: &mut Export<S>) -> Result<(), WireError> {
    let (mut reader, mut writer) = socket.split();
    let mut said = pin!(answer(&mut reader, Answer::Taken));
    let sent = tokio::select! {
        said = &mut said => return said.and(Err(WireError::Unexpected("a snapshot was taken before its end"))),
        sent = send_all(&mut writer, export) => sent,
    };
    match sent {
        Ok(()) => timely(said).await.map(drop),
        // What it said before it closed has come, or never will.
        Err(error @ WireError::Io(_)) => match timely(said).await {
            Err(refused @ WireError::Refused(_)) => Err(refused),
            Ok(_) | Err(_) => Err(error),
        },
        Err(error) => Err(error),
    }
}

async fn send_all<S: StateStore>(
    socket: &mut (impl AsyncWrite + Unpin),
    export: &mut Export<S>,
) -> Result<(), WireError> {
    loop {
        // Reads the disk; bounded by what an export reads for one chunk.
        let chunk = tokio::task::block_in_place(|| export.next_chunk());
        match chunk.map_err(|error| WireError::Refused(error.to_string()))? {
            Some(chunk) => timely(write_frame(socket, &Frame::SnapshotChunk(chunk))).await?,
            None => break,
        };
    }
    timely(write_frame(socket, &Frame::SnapshotEnd)).await?;
    Ok(())
}

/// What the sender waits for.
#[derive(PartialEq, Eq)]
enum Answer {
    From,
    Taken,
}

/// What the receiver says, which at any time may be no.
async fn answer(socket: &mut (impl AsyncRead + Unpin), expected: Answer) -> Result<Bytes, WireError> {
    match read_frame(socket).await?.0 {
        Frame::SnapshotFrom(progress) if expected == Answer::From => Ok(progress),
        Frame::SnapshotReply(reason) if reason.is_empty() && expected == Answer::Taken => Ok(Bytes::new()),
        Frame::SnapshotReply(reason) => Err(WireError::Refused(reason)),
        Frame::Hello(_)
        | Frame::HelloReply(_)
        | Frame::Messages(_)
        | Frame::SnapshotHead(_)
        | Frame::SnapshotFrom(_)
        | Frame::SnapshotChunk(_)
        | Frame::SnapshotEnd
        | Frame::Call(_)
        | Frame::Answer(_)
        | Frame::NoAnswer { .. } => Err(WireError::Unexpected("no answer to a snapshot")),
    }
}

/// Takes in snapshots.
pub(super) struct SnapshotReceiver {
    pub(super) replicas: Arc<ReplicaHandle>,
    pub(super) stores: Arc<Groups>,
    pub(super) imports: Arc<SnapshotImports>,
    pub(super) memory: Arc<MemoryBudget>,
    pub(super) memory_limit: Arc<MemoryLimit>,
    pub(super) disk_space: DiskSpace,
}

impl SnapshotReceiver {
    /// Takes in a snapshot, aside from the state, and offers it to the event loop.
    ///
    /// # Errors
    /// If the connection breaks or the snapshot is refused; the state has not changed then.
    pub(super) async fn receive(self: &Arc<Self>, mut socket: Connection, from: MemberId) -> Result<(), WireError> {
        let (Frame::SnapshotHead(head), _) = timely(read_frame(&mut socket)).await? else {
            return Err(WireError::Unexpected("a snapshot starts with its head"));
        };
        let reason = match self.take(&mut socket, head, from).await {
            Ok(()) => String::new(),
            Err(WireError::Refused(reason)) => reason,
            Err(error) => return Err(error),
        };
        timely(write_frame(&mut socket, &Frame::SnapshotReply(reason))).await?;
        Ok(())
    }

    async fn take(
        self: &Arc<Self>,
        socket: &mut Connection,
        head: SnapshotHead,
        from: MemberId,
    ) -> Result<(), WireError> {
        let SnapshotHead {
            group,
            term,
            meta,
            transfer,
        } = head;
        // The state machine may be writing.
        let begun = tokio::task::block_in_place(|| {
            let find = |group| self.stores.get(group);
            self.imports.begin(find, group, (from, transfer))
        });
        let (import, progress) = begun.map_err(WireError::Refused)?;
        tokio::spawn(Arc::clone(self).look_after(group, import, progress));
        self.take_chunks(socket, (group, import, progress), &meta, |received| {
            self.replicas.tell(Event::SnapshotReceived {
                group,
                from,
                term,
                meta: received,
            });
        })
        .await
    }

    /// Gives an import up once nothing more of it comes. A task of its own: the connection may end at any point.
    async fn look_after(self: Arc<Self>, group: GroupId, import: u64, progress: Progress) {
        let mut seen = Some(progress);
        while let Some(progress) = seen {
            tokio::time::sleep(IMPORT_WINDOW).await;
            seen = tokio::task::block_in_place(|| {
                self.stores.get(group)?;
                self.imports.look_after(group, import, progress)
            });
        }
        self.stores.note_change(group);
    }

    async fn take_chunks(
        &self,
        socket: &mut Connection,
        (group, import, progress): (GroupId, u64, Progress),
        meta: &SnapshotMeta,
        offer: impl FnOnce(SnapshotMeta),
    ) -> Result<(), WireError> {
        let imports = &self.imports;
        timely(write_frame(socket, &Frame::SnapshotFrom(progress.encode()))).await?;
        loop {
            // Its key index grows beside that of the state which it replaces.
            let index_bytes = tokio::task::block_in_place(|| imports.index_bytes(group));
            let _index = self.memory.charge(MemoryAccount::BACKGROUND, index_bytes);
            match timely(read_frame(socket)).await?.0 {
                Frame::SnapshotChunk(chunk) => {
                    // One at a time: the disk sets the pace.
                    let fits = index_bytes <= SMALL_INDEX_BYTES
                        || self.memory.usage().background <= self.memory_limit.deletion_bytes_max();
                    let has_room = |bytes| fits && self.disk_space.takes_beside_commands(bytes);
                    let no_memory = || "its key index does not fit into the memory limit of the receiver".to_owned();
                    tokio::task::block_in_place(|| imports.chunk(group, import, &chunk, has_room))
                        .map_err(|why| WireError::Refused(if fits { why } else { no_memory() }))?;
                }
                Frame::SnapshotEnd => {
                    return tokio::task::block_in_place(|| imports.end(group, import, meta, offer))
                        .map_err(WireError::Refused);
                }
                Frame::Hello(_)
                | Frame::HelloReply(_)
                | Frame::Messages(_)
                | Frame::SnapshotHead(_)
                | Frame::SnapshotFrom(_)
                | Frame::SnapshotReply(_)
                | Frame::Call(_)
                | Frame::Answer(_)
                | Frame::NoAnswer { .. } => {
                    return Err(WireError::Unexpected("a snapshot has chunks and an end"));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::ids::LogPosition;
    use althing_store::ops::{Command, Put};
    use althing_store::{ApplyItem, MemStore, Mvcc};
    use tokio::net::{TcpListener, TcpStream};

    #[test]
    fn a_transfer_that_broke_is_kept_only_while_its_import_grows() {
        let mut growth = Growth::default();
        let tries = [0, 0, 5, 5, 6].map(|chunks| growth.advances(chunks));
        assert_eq!(tries, [true, false, true, false, true]);
    }

    #[test]
    fn a_transfer_whose_receiver_was_not_heard_is_kept_for_one_more_try() {
        let mut growth = Growth::default();
        assert!(!growth.may_have_advanced(), "nothing has come yet");
        assert!(growth.advances(0));
        assert!(growth.may_have_advanced());
        assert!(growth.advances(7), "it had come further, and goes on");
        assert!(growth.may_have_advanced());
        assert!(!growth.may_have_advanced(), "not for ever");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_transfer_begins_only_if_its_receiver_agrees() {
        let group = GroupId::FIRST_SHARD;
        let source = Mvcc::open(MemStore::default(), group).unwrap();
        let receiver = Mvcc::open(MemStore::default(), group).unwrap();
        let yes = Frame::SnapshotFrom(receiver.import().progress().encode());
        let no = Frame::SnapshotReply("a received snapshot is being installed".to_owned());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        for (reply, agrees) in [(no, false), (yes, true)] {
            let mut socket = Connection::plain(TcpStream::connect(address).await.unwrap());
            let (mut other_end, _) = listener.accept().await.unwrap();
            write_frame(&mut other_end, &reply).await.unwrap();
            let mut transfer = Transfer {
                number: 1,
                export: source.export().unwrap(),
                growth: Growth::default(),
            };
            let mut begun = false;
            let agreed = agree(&mut socket, &mut transfer, group, Term(1), || begun = true).await;
            assert_eq!((agreed.is_ok(), begun), (agrees, agrees), "{agreed:?}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_receiver_that_refuses_while_chunks_are_written_is_heard() {
        // Far more than the sockets' buffers hold.
        let source = Mvcc::open(MemStore::default(), GroupId::FIRST_SHARD).unwrap();
        for index in 1..=32 {
            let put = Put {
                key: Bytes::from(format!("k{index}")),
                value: Some(Bytes::from(vec![7; 1 << 20])),
                lease: Some(0),
                prev_kv: false,
            };
            let position = LogPosition {
                term: Term(1),
                index: Index(index),
            };
            let meta = SnapshotMeta {
                position,
                ..SnapshotMeta::default()
            };
            source.apply(&[ApplyItem::unstamped(Command::Put(put))], meta).unwrap();
        }
        let mut export = source.export().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let refusing = tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            read_frame(&mut socket).await.unwrap();
            let no = Frame::SnapshotReply("the volume is full".to_owned());
            write_frame(&mut socket, &no).await.unwrap();
            // It closes with chunks unread, which the sender sees as a reset.
        });
        let mut socket = Connection::plain(TcpStream::connect(address).await.unwrap());
        let sent = stream(&mut socket, &mut export).await;
        refusing.await.unwrap();
        assert!(
            matches!(&sent, Err(WireError::Refused(reason)) if reason == "the volume is full"),
            "{sent:?}"
        );
    }
}
