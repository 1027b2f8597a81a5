//! Finds the key at which to split a shard in two.

use crate::mvcc::{Mvcc, successor};
use crate::ops::{KeyRange, Partitioning};
use crate::state::StateStore;
use bytes::Bytes;

/// Keys visited under one lock: about a millisecond.
const KEYS_MAX: usize = 4096;

/// A split may miss the middle by one in so many of the shard's bytes, if its key is shorter for that.
const SLACK: u64 = 16;

/// The shortest beginning of `key` that sorts after `previous`, which is the lesser one.
#[must_use]
pub fn separator<'a>(previous: &[u8], key: &'a [u8]) -> &'a [u8] {
    let common = previous.iter().zip(key).take_while(|(a, b)| a == b).count();
    &key[..=common]
}

impl<S: StateStore> Mvcc<S> {
    /// The partition key that has about half of the bytes, history included, before it; `None` if there are fewer than
    /// two keys or slots. Range partitioning visits all keys up to there, and releases the lock in between; for hash
    /// partitioning, the bytes of each slot are known.
    ///
    /// Layouts show split keys to people who may not read the tenant's keys. So it is the shortest separator near the middle, as in a
    /// prefix B-tree.
    #[must_use]
    pub fn middle_key(&self) -> Option<Bytes> {
        match self.shard_range().partitioning {
            Partitioning::Range => self.middle_of_keys(),
            Partitioning::Hash { .. } => self.middle_of_slots(),
        }
    }

    fn middle_of_keys(&self) -> Option<Bytes> {
        let all = self.read().index.sums.bytes;
        let (half, slack) = (all / 2, all / SLACK);
        let mut before = 0;
        let mut previous: Option<Vec<u8>> = None;
        // The last separator before those near the middle, and the best of these with its rank.
        let mut early: Option<Vec<u8>> = None;
        let mut best: Option<((usize, u64), Vec<u8>)> = None;
        let mut from = KeyRange::From(Bytes::new());
        'walk: loop {
            let state = self.read();
            let mut next = None;
            for (key, history) in state.index.range(&from).take(KEYS_MAX) {
                // The second part cannot begin with the first key.
                if let Some(at) = previous.as_deref().map(|previous| separator(previous, key)) {
                    if before + slack < half {
                        at.clone_into(early.get_or_insert_default());
                    } else if before > half + slack && best.is_some() {
                        break 'walk;
                    } else {
                        let rank = (at.len(), before.abs_diff(half));
                        if best.as_ref().is_none_or(|(best, _)| rank < *best) {
                            best = Some((rank, at.to_vec()));
                        }
                    }
                }
                key[..].clone_into(previous.get_or_insert_default());
                before += history.bytes();
                next = Some(key);
            }
            let Some(next) = next else { break };
            from = KeyRange::From(successor(next));
        }
        // Without a best one, the last key has more than half of the bytes, and becomes the second part.
        best.map(|(_, at)| at).or(early).map(Bytes::from)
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
