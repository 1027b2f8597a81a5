//! Finds the key at which to split a shard in two.

use crate::mvcc::{Mvcc, successor};
use crate::ops::{KeyRange, Partitioning};
use crate::state::StateStore;
use bytes::Bytes;

/// Keys visited under one lock: about a millisecond.
const KEYS_MAX: usize = 4096;

impl<S: StateStore> Mvcc<S> {
    /// The partition key that has about half of the bytes, history included, before it; `None` if there are fewer than
    /// two keys or slots. Range partitioning visits all keys up to there, and releases the lock in between; for hash
    /// partitioning, the bytes of each slot are known.
    #[must_use]
    pub fn middle_key(&self) -> Option<Bytes> {
        match self.shard_range().partitioning {
            Partitioning::Range => self.middle_of_keys(),
            Partitioning::Hash { .. } => self.middle_of_slots(),
        }
    }

    fn middle_of_keys(&self) -> Option<Bytes> {
        let half = self.read().index.sums.bytes / 2;
        let (mut before, mut last) = (0, None);
        let mut from = KeyRange::From(Bytes::new());
        loop {
            let state = self.read();
            let mut next = None;
            for (key, history) in state.index.range(&from).take(KEYS_MAX) {
                let first = last.replace(key.to_vec()).is_none();
                // The second part cannot begin with the first key.
                if before >= half && !first {
                    return Some(Bytes::copy_from_slice(key));
                }
                before += history.bytes();
                next = Some(key);
            }
            let Some(next) = next else { break };
            from = KeyRange::From(successor(next));
        }
        // The last key has more than half of the bytes. It becomes the second part, unless it is the only key.
        let last = Bytes::from(last?);
        let before = KeyRange::Between(Bytes::new(), last.clone());
        let several = self.read().index.range(&before).next().is_some();
        several.then_some(last)
    }

    fn middle_of_slots(&self) -> Option<Bytes> {
        let state = self.read();
        let half = state.index.sums.bytes / 2;
        let mut before = 0;
        let mut middle = None;
        for (at, (slot, bytes)) in state.index.bytes_of_slots().enumerate() {
            if at > 0 {
                middle = Some(slot);
                if before >= half {
                    break;
                }
            }
            before += bytes;
        }
        middle.map(|slot| Bytes::copy_from_slice(&slot.to_be_bytes()))
    }
}
