//! Counts responses until their clients have taken them.
//!
//! A client that stops reading would keep its part of the budget for ever. So its connection is closed once other requests wait
//! for memory. etcd's clients then connect again, and their watches go on where they were.

use crate::connection::scheduling::ConnectionScheduler;
use crate::errors::status_of;
use crate::keyspace::{MemoryHold, ResponseMemory};
use crate::limits::response_permit::ResponsePermit;
use crate::limits::spare_permits::{ConnectionCloser, SparePermits};
use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tonic::{Request, Status};

/// A frame up to this size is not counted: its [`ResponsePermit`] has room for it.
pub(crate) const UNCOUNTED_BYTES: usize = 4 << 10;
/// Time between two looks at a connection with unsent pieces.
const LOOK: Duration = Duration::from_millis(500);
/// Looks that find the same piece unsent, after which the client counts as stalled: before a waiting range is refused.
const STALLED_LOOKS: u32 = 6;
/// The same for a client that takes [`FLOWING_BYTES`] between two looks. Its streams take turns, so with hundreds of them no piece ends soon.
const FLOWING_LOOKS: u32 = 60;
const FLOWING_BYTES: u64 = 256 << 10;
/// Copies of a response in JSON or with compression: encoded, decoded, and written in base64 to a buffer that grows.
const COPIES: usize = 4;
/// Bytes of a key in each of them, beside the key and its value.
const KEY_BYTES: usize = 256;
/// How often the response of a write waits for their memory.
const WRITTEN_TRIES: usize = 3;

struct GuardedBytes<G> {
    bytes: Bytes,
    _guard: G,
}

impl<G> AsRef<[u8]> for GuardedBytes<G> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The same bytes. The guard is dropped with the last part of them.
pub(crate) fn guarded(bytes: Bytes, guard: impl Send + 'static) -> Bytes {
    Bytes::from_owner(GuardedBytes { bytes, _guard: guard })
}

/// The pieces of responses that a connection has yet to write.
pub(crate) struct UnsentPieces {
    pub(crate) scheduler: Arc<dyn ConnectionScheduler>,
    numbers: Mutex<PieceNumbers>,
    /// Bytes of all its streams.
    pub(crate) written: Arc<AtomicU64>,
    pub(crate) connection: Arc<ConnectionCloser>,
    spare_places: SparePermits,
}

#[derive(Default)]
struct PieceNumbers {
    unsent: BTreeSet<u64>,
    last: u64,
    is_watched: bool,
}

/// What the looks at a connection have found.
#[derive(Default)]
struct StallDetector {
    oldest: u64,
    written: u64,
    /// In a row with this oldest piece, and of those the last ones without a flow.
    looks: (u32, u32),
}

impl StallDetector {
    fn is_stalled(&mut self, oldest: u64, written: u64) -> bool {
        let (same, still) = if oldest == self.oldest { self.looks } else { (0, 0) };
        let flows = same > 0 && written - self.written >= FLOWING_BYTES;
        let looks = (same.saturating_add(1), if flows { 0 } else { still.saturating_add(1) });
        *self = Self { oldest, written, looks };
        looks.0 >= FLOWING_LOOKS || looks.1 >= STALLED_LOOKS
    }
}

struct PieceGuard(Arc<UnsentPieces>, u64);

impl Drop for PieceGuard {
    fn drop(&mut self) {
        self.0.numbers().unsent.remove(&self.1);
    }
}

impl UnsentPieces {
    pub(crate) fn new(scheduler: Arc<dyn ConnectionScheduler>) -> Self {
        Self {
            scheduler,
            numbers: Mutex::default(),
            written: Arc::default(),
            connection: Arc::default(),
            spare_places: SparePermits::default(),
        }
    }

    /// For a response that has no place. `None`: the connection is closed.
    pub(crate) fn spare_place(&self) -> Option<ResponsePermit> {
        self.spare_places.take(&self.connection)
    }

    fn numbers(&self) -> MutexGuard<'_, PieceNumbers> {
        self.numbers.lock()
    }

    pub(crate) fn add(self: &Arc<Self>, piece: Bytes, memory: &Arc<dyn ResponseMemory>) -> Bytes {
        let mut numbers = self.numbers();
        numbers.last += 1;
        let number = numbers.last;
        numbers.unsent.insert(number);
        if !std::mem::replace(&mut numbers.is_watched, true) {
            tokio::spawn(Arc::clone(self).watch(Arc::clone(memory)));
        }
        guarded(piece, PieceGuard(Arc::clone(self), number))
    }

    /// `None` ends the task that watches.
    fn oldest(&self) -> Option<u64> {
        let mut numbers = self.numbers();
        numbers.is_watched = !numbers.unsent.is_empty();
        numbers.unsent.first().copied()
    }

    async fn watch(self: Arc<Self>, memory: Arc<dyn ResponseMemory>) {
        let mut detector = StallDetector::default();
        loop {
            tokio::time::sleep(LOOK).await;
            let Some(oldest) = self.oldest() else { return };
            if detector.is_stalled(oldest, self.written.load(Ordering::Relaxed)) && memory.is_contended() {
                break;
            }
        }
        self.connection.close();
    }
}

/// An extension of requests whose response is copied several times. The response's body keeps it. It only grows, because tonic
/// keeps buffers as large as the largest message.
#[derive(Clone, Default)]
pub(crate) struct ResponseCopies(Option<Arc<CopiesReservation>>);

struct CopiesReservation {
    memory: Arc<dyn ResponseMemory>,
    /// With their bytes.
    holds: Mutex<(Vec<MemoryHold>, usize)>,
}

impl CopiesReservation {
    fn holds(&self) -> MutexGuard<'_, (Vec<MemoryHold>, usize)> {
        self.holds.lock()
    }
}

fn copied_bytes(keys: usize, bytes: usize) -> usize {
    COPIES * (keys * KEY_BYTES + bytes)
}

impl ResponseCopies {
    pub(crate) fn new(memory: &Arc<dyn ResponseMemory>) -> Self {
        Self(Some(Arc::new(CopiesReservation {
            memory: Arc::clone(memory),
            holds: Mutex::default(),
        })))
    }

    /// It counts nothing if the request has none.
    pub(crate) fn of<M>(request: &Request<M>) -> Self {
        request.extensions().get().cloned().unwrap_or_default()
    }

    pub(crate) fn are_counted(&self) -> bool {
        self.0.is_some()
    }

    /// Waits for the memory for a response with so many keys, and bytes of keys and values.
    pub(crate) async fn reserve(&self, keys: usize, bytes: usize) -> Result<(), Status> {
        let Some(room) = &self.0 else { return Ok(()) };
        let more = copied_bytes(keys, bytes).saturating_sub(room.holds().1);
        if more > UNCOUNTED_BYTES {
            let hold = room.memory.reserve(more).await.map_err(|error| status_of(&error))?;
            let mut holds = room.holds();
            holds.0.push(hold);
            holds.1 += more;
        }
        Ok(())
    }

    /// The same for a list of names.
    pub(crate) async fn reserve_names<'n>(&self, names: impl IntoIterator<Item = &'n String>) -> Result<(), Status> {
        let bytes = names.into_iter().map(String::len).sum();
        self.reserve(0, bytes).await
    }

    /// The same for a write. It has happened, so its client must not take the error for a refusal.
    pub(crate) async fn reserve_written(&self, keys: usize, bytes: usize) -> Result<(), Status> {
        for _ in 0..WRITTEN_TRIES {
            if self.reserve(keys, bytes).await.is_ok() {
                return Ok(());
            }
        }
        Err(Status::unknown(
            "etcdserver: the write was applied, but its response exceeds the member's memory limit",
        ))
    }

    /// Returns a message once there is memory for its copies.
    pub(crate) async fn cover<M: Message>(self, message: M) -> Result<M, Status> {
        self.reserve(0, message.encoded_len()).await.map(|()| message)
    }

    pub(crate) fn cover_all<M: Message>(
        self,
        messages: impl Stream<Item = Result<M, Status>>,
    ) -> impl Stream<Item = Result<M, Status>> {
        messages.and_then(move |message| self.clone().cover(message))
    }
}

/// An extension of a response: counts its encoded message until its frame does. In a gap the next response would take its memory.
#[derive(Clone)]
pub(crate) struct EncodedHold {
    _hold: Arc<MemoryHold>,
}

impl From<MemoryHold> for EncodedHold {
    fn from(hold: MemoryHold) -> Self {
        Self { _hold: Arc::new(hold) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_reads_other_streams_has_more_time_for_a_piece() {
        let stalled_at = |pieces: u64, bytes: u64| {
            let mut detector = StallDetector::default();
            (1..100).find(|look| detector.is_stalled(1 + look * pieces, look * bytes))
        };
        assert_eq!(
            [stalled_at(0, 100), stalled_at(0, FLOWING_BYTES), stalled_at(1, 100)],
            [Some(6), Some(60), None]
        );
    }
}
