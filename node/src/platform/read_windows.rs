//! Bounds the bytes of forwarded reads that are under way, for each shard and peer. Their responses share a connection with those of all
//! keyspaces, and nothing counts them until they have arrived. A read counts as much as the last responses had.

use super::read_turns::ReadSize;
use althing_raft::ids::{GroupId, MemberId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(super) const WINDOW_BYTES: u32 = 8 << 20;
/// What a read counts before the first response, at least, and at most.
const EXPECTED_BYTES_FIRST: u32 = WINDOW_BYTES / 8;
const EXPECTED_BYTES_MIN: u32 = WINDOW_BYTES / 256;
const EXPECTED_BYTES_MAX: u32 = WINDOW_BYTES / 2;

struct ReadWindow {
    room: Arc<Semaphore>,
    /// Only the first in line asks for room, and so by the newest expectation.
    line: tokio::sync::Mutex<()>,
    expected_bytes: AtomicU32,
    responses: AtomicU64,
}

type WindowKey = (GroupId, MemberId, ReadSize);

/// A window lasts while it has reads.
#[derive(Default)]
pub(super) struct ReadWindows(Mutex<BTreeMap<WindowKey, Weak<ReadWindow>>>);

/// Why a read has found no room in time.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum WindowRefusal {
    Crowded { expected_bytes: u32 },
    SilentPeer,
}

pub(super) struct WindowPermit {
    window: Arc<ReadWindow>,
    _room: OwnedSemaphorePermit,
}

impl WindowPermit {
    /// The peer has responded: with so many bytes, or with a refusal.
    pub(super) fn end(self, bytes: Option<u64>) {
        let ReadWindow {
            expected_bytes,
            responses,
            ..
        } = &*self.window;
        responses.fetch_add(1, Ordering::Relaxed);
        if let Some(bytes) = bytes {
            let next = u32::try_from(bytes)
                .unwrap_or(u32::MAX)
                .max(expected_bytes.load(Ordering::Relaxed) / 2);
            expected_bytes.store(next.clamp(EXPECTED_BYTES_MIN, EXPECTED_BYTES_MAX), Ordering::Relaxed);
        }
    }
}

impl ReadWindows {
    fn window(&self, key: WindowKey) -> Arc<ReadWindow> {
        let mut windows = self.0.lock();
        if let Some(window) = windows.get(&key).and_then(Weak::upgrade) {
            return window;
        }
        let window = Arc::new(ReadWindow {
            room: Arc::new(Semaphore::new(WINDOW_BYTES as usize)),
            line: tokio::sync::Mutex::default(),
            expected_bytes: AtomicU32::new(EXPECTED_BYTES_FIRST),
            responses: AtomicU64::new(0),
        });
        windows.retain(|_, window| window.strong_count() > 0);
        windows.insert(key, Arc::downgrade(&window));
        window
    }

    pub(super) async fn enter(&self, key: WindowKey, patience: Duration) -> Result<WindowPermit, WindowRefusal> {
        let window = self.window(key);
        let (before, expected) = (window.responses.load(Ordering::Relaxed), || {
            window.expected_bytes.load(Ordering::Relaxed)
        });
        let room = async {
            let _first = window.line.lock().await;
            Arc::clone(&window.room).acquire_many_owned(expected()).await
        };
        match tokio::time::timeout(patience, room).await {
            Ok(Ok(room)) => Ok(WindowPermit { window, _room: room }),
            _ if window.responses.load(Ordering::Relaxed) == before => Err(WindowRefusal::SilentPeer),
            _ => Err(WindowRefusal::Crowded {
                expected_bytes: expected(),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn fill(windows: &ReadWindows, group: u64) -> Vec<WindowPermit> {
        let mut permits = Vec::new();
        loop {
            let entered = windows.enter((GroupId(group), MemberId(1), ReadSize::Large), Duration::ZERO);
            match tokio::task::unconstrained(entered).await {
                Ok(permit) => permits.push(permit),
                Err(refusal) => {
                    assert_eq!(refusal, WindowRefusal::SilentPeer);
                    return permits;
                }
            }
        }
    }

    #[tokio::test]
    async fn a_shard_has_few_large_reads_under_way_or_many_small_ones_and_holds_up_no_other() {
        for (bytes, count) in [(8 << 20, 1), (100, 224)] {
            let windows = ReadWindows::default();
            let mut first = fill(&windows, 7).await;
            first.drain(1..).for_each(|permit| permit.end(Some(bytes)));
            let next = fill(&windows, 7).await;
            assert_eq!((next.len(), fill(&windows, 8).await.len()), (count, 8));
        }
    }
}
