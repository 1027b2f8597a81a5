//! The sending side of a stream to one peer.
//!
//! Messages go into the socket at once, on the event loop's own turn, for as long as it takes them; only what it does not take waits for
//! the stream's task. So a message costs no task's turn, and has left when `althing_routing::replicas::effects` goes on to the next step, such as the
//! write of the leader's own log. Of what waits, keyspaces take turns by their bytes, and each keeps its order.

use crate::mailbox::Refused;
use crate::net::connection::WriteHalf;
use crate::telemetry::metrics::{Metrics, Peer};
use althing_raft::ids::MemberId;
use althing_raft::message::{Body, Message};
use althing_routing::limits::tenants::Tenants;
use althing_routing::limits::tenants::memory::{MemoryAccount, Reservation};
use althing_shard::frame::messages_to_frames;
use althing_shard::tenancy::FairQueue;
use bytes::Bytes;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::mpsc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Parcels that wait for one peer. The core has at most some appends under way per follower, so more than this is a peer that takes
/// nothing.
const PARCELS_MAX: usize = 512;
/// Bytes of entries that wait for one peer, unless a single turn has more: the appends that four shards may have under way.
const ENTRY_BYTES_MAX: u32 = 64 << 20;

/// Bytes that are written before new messages get their turn.
const SLICE_BYTES: u64 = 256 << 10;
/// What a message costs beside its entries, in bytes.
const MESSAGE_COST: u64 = 64;
/// Messages that take turns. Further parcels stay in their queue.
const SORTED_MESSAGES_MAX: usize = 16_384;

/// A parcel's share of the queue and of the member's memory.
type ParcelReservation = (OwnedSemaphorePermit, Reservation);

fn entry_bytes(message: &Message) -> u64 {
    if let Body::Forward { commands } = &message.body {
        return commands.iter().map(|command| command.len() as u64).sum();
    }
    let Body::Append { entries, .. } = &message.body else {
        return 0;
    };
    entries.iter().map(|entry| entry.size_bytes() as u64).sum()
}

/// What waits.
enum Queued {
    /// A turn's messages.
    Turn(Vec<Message>),
    /// What the socket did not take of a turn that it had begun to take: goes before anything else.
    Rest(Vec<Bytes>),
}

/// Where messages go in.
pub(crate) struct SendQueue {
    peer: MemberId,
    queue: mpsc::Sender<(Queued, ParcelReservation)>,
    room: Arc<Semaphore>,
    tenants: Arc<Tenants>,
    /// Parcels that are queued, or being written by the stream's task: nothing may overtake them.
    waiting: AtomicUsize,
    socket: Mutex<Option<Arc<WriteHalf>>>,
    bytes: Counter,
    messages: Counter,
    /// Counts messages that were dropped together, and connections that broke or failed.
    pub(crate) failures: Counter,
}

/// Where the stream's task takes out what waits.
pub(crate) struct QueuedMessages(mpsc::Receiver<(Queued, ParcelReservation)>);

impl SendQueue {
    /// Not connected yet.
    pub(crate) fn new(peer: MemberId, metrics: &Metrics, tenants: Arc<Tenants>) -> (Arc<Self>, QueuedMessages) {
        let label = Peer { peer: peer.to_string() };
        let (queue, queued) = mpsc::channel(PARCELS_MAX);
        let send_queue = Self {
            peer,
            queue,
            room: Arc::new(Semaphore::new(ENTRY_BYTES_MAX as usize)),
            tenants,
            waiting: AtomicUsize::new(0),
            socket: Mutex::default(),
            bytes: metrics.peer_sent.get_or_create_owned(&label),
            messages: metrics.peer_messages.get_or_create_owned(&label),
            failures: metrics.peer_failures.get_or_create_owned(&label),
        };
        (Arc::new(send_queue), QueuedMessages(queued))
    }

    /// Sends a turn's messages, now or when the socket takes them.
    ///
    /// # Errors
    /// If too much waits already; they are dropped.
    pub(crate) fn send(&self, messages: Vec<Message>) -> Result<(), Refused> {
        let socket = self.socket.lock();
        let parcel = match &*socket {
            Some(socket) if self.waiting.load(Ordering::Acquire) == 0 => {
                let rest = write_now(socket, self.frames(&messages));
                if rest.is_empty() {
                    return Ok(());
                }
                Queued::Rest(rest)
            }
            Some(_) | None => Queued::Turn(messages),
        };
        let Some(room) = self.reserve(&parcel) else {
            self.failures.inc();
            return Err(Refused);
        };
        // Under the lock, so that nothing overtakes it.
        self.waiting.fetch_add(1, Ordering::AcqRel);
        self.queue.try_send((parcel, room)).map_err(|_| {
            self.waiting.fetch_sub(1, Ordering::AcqRel);
            self.failures.inc();
            Refused
        })
    }

    fn reserve(&self, parcel: &Queued) -> Option<ParcelReservation> {
        let memory = self.tenants.memory();
        let (permits, reservation) = match parcel {
            // It is never refused: the peer has its beginning.
            Queued::Rest(frames) => {
                let bytes = frames.iter().map(|frame| frame.len() as u64).sum();
                (0, memory.charge(MemoryAccount::BACKGROUND, bytes))
            }
            Queued::Turn(messages) => {
                let bytes: u64 = messages.iter().map(entry_bytes).sum();
                let held = u64::from(ENTRY_BYTES_MAX) - self.room.available_permits() as u64;
                let permits = u32::try_from(bytes).unwrap_or(u32::MAX).min(ENTRY_BYTES_MAX);
                (permits, memory.try_enqueue(held, bytes)?)
            }
        };
        Some((
            Arc::clone(&self.room).try_acquire_many_owned(permits).ok()?,
            reservation,
        ))
    }

    fn frames(&self, messages: &[Message]) -> Vec<Bytes> {
        let (frames, too_long) = messages_to_frames(messages);
        if too_long > 0 {
            tracing::error!(peer = %self.peer, too_long, "messages over the frame limit were dropped");
        }
        self.bytes.inc_by(frames.iter().map(|frame| frame.len() as u64).sum());
        self.messages.inc_by((messages.len() - too_long) as u64);
        frames
    }

    /// The stream begins. What waited for it is out of date.
    pub(crate) fn open(&self, socket: Arc<WriteHalf>, queued: &mut QueuedMessages) {
        let mut present = self.socket.lock();
        while queued.0.try_recv().is_ok() {
            self.waiting.fetch_sub(1, Ordering::AcqRel);
        }
        *present = Some(socket);
    }

    /// The stream has ended.
    pub(crate) fn close(&self) {
        *self.socket.lock() = None;
    }

    /// Sends what waits, once something does. To be called again and again while the stream is open.
    pub(crate) async fn deliver(&self, socket: &WriteHalf, queued: &mut QueuedMessages) -> io::Result<()> {
        let mut first = queued.0.recv().await;
        // Over when they are written, and also when the stream ends meanwhile.
        let mut taken = Taken(&self.waiting, 0);
        // The same shares throughout, or a group's messages could stand in two lines.
        let (shares, mut lines) = (self.tenants.shares(), FairQueue::default());
        while first.is_some() || !lines.is_empty() {
            let (mut frames, mut rooms) = (Vec::new(), Vec::new());
            while lines.len() < SORTED_MESSAGES_MAX
                && let Some((parcel, room)) = first.take().or_else(|| queued.0.try_recv().ok())
            {
                taken.1 += 1;
                let room = Arc::new(room);
                match parcel {
                    Queued::Rest(rest) => {
                        assert_eq!(taken.1, 1, "invariant: no write is begun while something waits");
                        (frames, rooms) = (rest, vec![room]);
                    }
                    Queued::Turn(messages) => {
                        for message in messages {
                            lines.push(shares.of(message.group).keyspace, (message, Arc::clone(&room)));
                        }
                    }
                }
            }
            let (mut slice, mut bytes) = (Vec::new(), 0);
            while bytes < SLICE_BYTES
                && let Some((keyspace, (message, room))) = lines.pop(|_| true)
            {
                let cost = entry_bytes(&message) + MESSAGE_COST;
                lines.charge(keyspace, shares.of(message.group).weight, cost);
                bytes += cost;
                slice.push(message);
                rooms.push(room);
            }
            for frame in frames.into_iter().chain(self.frames(&slice)) {
                socket.write_all(&frame).await?;
            }
        }
        Ok(())
    }
}

/// Parcels in the hands of the stream's task.
struct Taken<'a>(&'a AtomicUsize, usize);

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::AcqRel);
    }
}

/// Writes as much as the socket takes. What it does not take is returned; so is what a broken one refuses: its reader notices that.
fn write_now(socket: &WriteHalf, frames: Vec<Bytes>) -> Vec<Bytes> {
    let mut frames = frames.into_iter();
    let mut rest = Vec::new();
    for mut frame in frames.by_ref() {
        let taken = socket.try_write(&frame).unwrap_or(0);
        if taken < frame.len() {
            rest.push(frame.split_off(taken));
            break;
        }
    }
    rest.extend(frames);
    rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::connection::{Connection, ReadHalf};
    use crate::net::tls::testing;
    use crate::transport::frame_io::read_frame;
    use althing_raft::ids::{GroupId, Term};
    use althing_raft::message::Body;
    use althing_shard::frame::Frame;
    use althing_shard::map::MemberRecord;
    use althing_shard::meta::{KeyspaceSpec, MetaState};
    use std::pin::pin;
    use std::time::Duration;
    use tokio::net::{TcpListener, TcpStream};

    const PEER: MemberId = MemberId(2);

    fn metrics() -> Metrics {
        Metrics::new("1".to_owned())
    }

    fn message(number: u64, bytes: usize) -> Message {
        let commands = vec![Bytes::from(vec![b'x'; bytes])];
        Message {
            group: GroupId(number),
            from: MemberId(1),
            to: PEER,
            term: Term(1),
            body: Body::Forward { commands },
        }
    }

    async fn connected() -> (Arc<WriteHalf>, ReadHalf) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let here = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (there, _) = listener.accept().await.unwrap();
        let [here, there] = [here, there].map(|socket| Connection::plain(socket).into_split());
        (Arc::new(here.1), there.0)
    }

    /// Numbers of the messages of the next frame.
    async fn numbers(reader: &mut ReadHalf) -> Vec<u64> {
        let read = tokio::time::timeout(Duration::from_secs(10), read_frame(reader));
        let (frame, _) = read.await.expect("something was sent").unwrap();
        let Frame::Messages(messages) = frame else {
            panic!("{frame:?}")
        };
        messages.iter().map(|message| message.group.0).collect()
    }

    #[tokio::test]
    async fn a_message_is_in_the_socket_when_send_returns() {
        let (send_queue, mut queued) = SendQueue::new(PEER, &metrics(), Arc::default());
        let (writer, mut reader) = connected().await;
        send_queue.open(writer, &mut queued);
        // No task runs that could deliver it.
        send_queue.send(vec![message(7, 1)]).unwrap();
        assert_eq!(numbers(&mut reader).await, [7]);
        assert_eq!(send_queue.messages.get(), 1);
    }

    #[tokio::test]
    async fn what_a_full_socket_does_not_take_follows_in_order() {
        const MESSAGES: u64 = 300;
        let (send_queue, mut queued) = SendQueue::new(PEER, &metrics(), Arc::default());
        let (writer, mut reader) = connected().await;
        send_queue.open(Arc::clone(&writer), &mut queued);
        // Far more than a socket holds.
        for number in 0..MESSAGES {
            send_queue.send(vec![message(number, 100_000)]).unwrap();
        }
        assert!(send_queue.waiting.load(Ordering::Acquire) > 0, "the socket is full");
        let mut seen = Vec::new();
        let delivering = async {
            loop {
                send_queue.deliver(&writer, &mut queued).await.unwrap();
            }
        };
        let reading = async {
            while seen.len() < MESSAGES as usize {
                seen.extend(numbers(&mut reader).await);
            }
        };
        tokio::select! {
            () = delivering => {}
            () = reading => {}
        }
        assert_eq!(seen, (0..MESSAGES).collect::<Vec<_>>());
        assert_eq!(
            send_queue.waiting.load(Ordering::Acquire),
            0,
            "and the next goes at once"
        );
        send_queue.send(vec![message(MESSAGES, 1)]).unwrap();
        assert_eq!(numbers(&mut reader).await, [MESSAGES]);
    }

    #[tokio::test]
    async fn over_tls_a_message_goes_at_once_too_and_what_a_full_socket_does_not_take_follows_in_order() {
        const MESSAGES: u64 = 300;
        let (send_queue, mut queued) = SendQueue::new(PEER, &metrics(), Arc::default());
        let (here, there) = testing::connected().await;
        let ((mut heard, writer), (mut reader, _kept)) = (here.into_split(), there.into_split());
        let writer = Arc::new(writer);
        send_queue.open(Arc::clone(&writer), &mut queued);
        send_queue.send(vec![message(0, 1)]).unwrap();
        assert_eq!(numbers(&mut reader).await, [0]);
        for number in 1..=MESSAGES {
            send_queue.send(vec![message(number, 100_000)]).unwrap();
        }
        assert!(send_queue.waiting.load(Ordering::Acquire) > 0, "the socket is full");
        let mut seen = Vec::new();
        let delivering = async {
            // As the stream's task does: it listens all the while, and so the rest of an encrypted record goes out.
            let mut said = pin!(read_frame(&mut heard));
            loop {
                tokio::select! {
                    delivered = send_queue.deliver(&writer, &mut queued) => delivered.unwrap(),
                    said = &mut said => panic!("{said:?}"),
                }
            }
        };
        let reading = async {
            while seen.len() < MESSAGES as usize {
                seen.extend(numbers(&mut reader).await);
            }
        };
        tokio::select! {
            () = delivering => {}
            () = reading => {}
        }
        assert_eq!(seen, (1..=MESSAGES).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn a_message_of_the_meta_group_overtakes_the_flood_of_a_keyspace() {
        let (mut map, tenants) = (MetaState::default(), Arc::<Tenants>::default());
        map.apply(
            &map.initial_map(&[(MemberId(1), MemberRecord::default())].into())
                .unwrap(),
        );
        map.apply(
            &map.put_keyspace(
                "other",
                &KeyspaceSpec {
                    shards: 1,
                    ..KeyspaceSpec::default()
                },
            )
            .unwrap(),
        );
        tenants.update(&map);
        let (send_queue, mut queued) = SendQueue::new(PEER, &metrics(), tenants);
        let (writer, mut reader) = connected().await;
        send_queue.open(Arc::clone(&writer), &mut queued);
        for group in [GroupId::FIRST_SHARD; 300].into_iter().chain([GroupId::META]) {
            send_queue.send(vec![message(group.0, 100_000)]).unwrap();
        }
        let (waiting, mut seen) = (send_queue.waiting.load(Ordering::Acquire), Vec::new());
        let reading = async {
            while seen.len() <= 300 {
                seen.extend(numbers(&mut reader).await);
            }
        };
        tokio::join!(send_queue.deliver(&writer, &mut queued), reading)
            .0
            .unwrap();
        let overtaken = seen.iter().rev().position(|group| *group == GroupId::META.0);
        assert!(
            waiting > 2 && overtaken == Some(waiting - 2),
            "{overtaken:?} of {waiting}"
        );
    }

    #[tokio::test]
    async fn what_waited_for_a_connection_is_out_of_date_and_bounded() {
        let (send_queue, mut queued) = SendQueue::new(PEER, &metrics(), Arc::default());
        for number in 0..PARCELS_MAX as u64 {
            send_queue.send(vec![message(number, 1)]).unwrap();
        }
        assert_eq!(send_queue.send(vec![message(0, 1)]), Err(Refused));
        for number in [1, 2] {
            let (writer, mut reader) = connected().await;
            send_queue.open(writer, &mut queued);
            send_queue.send(vec![message(number, 1)]).unwrap();
            assert_eq!(numbers(&mut reader).await, [number]);
            send_queue.close();
            send_queue.send(vec![message(9, 1)]).unwrap();
        }
    }
}
