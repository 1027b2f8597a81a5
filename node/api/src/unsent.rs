//! Counts responses until their clients have taken them.
//!
//! A client that stops reading would keep its part of the budget for ever. So its connection is closed once other requests wait
//! for memory. etcd's clients then connect again, and their watches go on where they were.

use crate::errors::status_of;
use crate::keyspace::{MemoryHold, ResponseMemory};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::task::AbortHandle;
use tonic::Status;

/// A frame up to this size is not counted: its stream takes as much.
pub(crate) const UNCOUNTED_BYTES: usize = 4 << 10;
/// Time between two looks at a connection with unsent pieces.
const LOOK: Duration = Duration::from_millis(500);
/// Looks that find the same piece unsent, after which the client counts as stalled: before a waiting range is refused.
const STALLED_LOOKS: u32 = 6;
/// Copies of a response in JSON or with compression: encoded, decoded, and written in base64 to a buffer that grows.
const COPIES: usize = 4;
/// Bytes of a key in each of them, beside the key and its value.
const KEY_BYTES: usize = 256;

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
#[derive(Default)]
pub(crate) struct UnsentPieces {
    numbers: Mutex<PieceNumbers>,
    pub(crate) connection: OnceLock<AbortHandle>,
}

#[derive(Default)]
struct PieceNumbers {
    unsent: BTreeSet<u64>,
    last: u64,
    is_watched: bool,
}

struct PieceGuard(Arc<UnsentPieces>, u64);

impl Drop for PieceGuard {
    fn drop(&mut self) {
        self.0.numbers().unsent.remove(&self.1);
    }
}

impl UnsentPieces {
    fn numbers(&self) -> MutexGuard<'_, PieceNumbers> {
        self.numbers.lock().unwrap_or_else(PoisonError::into_inner)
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
        let (mut before, mut looks) = (0, 0_u32);
        while looks < STALLED_LOOKS || !memory.is_contended() {
            tokio::time::sleep(LOOK).await;
            let Some(oldest) = self.oldest() else { return };
            looks = if oldest == before { looks.saturating_add(1) } else { 1 };
            before = oldest;
        }
        if let Some(connection) = self.connection.get() {
            tracing::info!("closing a client connection: it does not read, and other requests wait for memory");
            connection.abort();
        }
    }
}

/// An extension of requests whose response is copied several times. The response's body keeps it.
#[derive(Clone)]
pub(crate) struct ResponseCopies(Arc<(Arc<dyn ResponseMemory>, OnceLock<MemoryHold>)>);

impl ResponseCopies {
    pub(crate) fn new(memory: &Arc<dyn ResponseMemory>) -> Self {
        Self(Arc::new((Arc::clone(memory), OnceLock::new())))
    }

    /// Waits for the memory for a response with so many keys, and bytes of keys and values.
    pub(crate) async fn reserve(&self, keys: usize, bytes: usize) -> Result<(), Status> {
        let (memory, kept) = &*self.0;
        let hold = memory.reserve(COPIES * (keys * KEY_BYTES + bytes)).await;
        let hold = hold.map_err(|error| status_of(&error))?;
        kept.get_or_init(|| hold);
        Ok(())
    }
}
