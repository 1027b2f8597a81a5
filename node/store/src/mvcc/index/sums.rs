//! What an index has in total, kept up to date with each change, so that no question needs a look at all keys.

use super::{Change, History};

/// Bytes of a key in the index beside the key itself: 44 in its page, with the first change, and its share of spare room
/// and of the page's place in the tree.
const KEY_MEMORY: u64 = 64;
/// Bytes of each further change: lists grow by the factor two.
const CHANGE_MEMORY: u64 = 24;

pub(crate) fn index_memory(keys: u64, key_bytes: u64, rows: u64) -> u64 {
    keys * KEY_MEMORY + key_bytes + rows.saturating_sub(keys) * CHANGE_MEMORY
}

/// Sums over some keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sums {
    /// Keys that exist now.
    pub(crate) live_keys: u64,
    /// Number of rows.
    pub(crate) rows: u64,
    /// Bytes of rows and their keys.
    pub(crate) bytes: u64,
    /// Rows of each source.
    pub(super) by_source: Vec<u64>,
    /// Number of keys in the index, deleted ones too.
    pub(crate) keys: u64,
    /// Bytes of these keys.
    pub(crate) key_bytes: u64,
}

impl Sums {
    pub(super) fn add(&mut self, change: Change) {
        self.rows += 1;
        self.bytes += change.bytes();
        *self.of(change.source()) += 1;
    }

    pub(super) fn remove(&mut self, change: Change) {
        self.rows -= 1;
        self.bytes -= change.bytes();
        *self.of(change.source()) -= 1;
    }

    /// A key comes into the index.
    pub(super) fn enter(&mut self, key: &[u8]) {
        self.keys += 1;
        self.key_bytes += key.len() as u64;
    }

    /// A key leaves the index, when its last row is gone.
    pub(super) fn leave(&mut self, key: &[u8]) {
        self.keys -= 1;
        self.key_bytes -= key.len() as u64;
    }

    /// About the bytes that these keys take in the index.
    pub(crate) fn memory(&self) -> u64 {
        index_memory(self.keys, self.key_bytes, self.rows)
    }

    /// As `memory`, without the keys that are deleted. Their length is taken to be that of the others.
    pub(crate) fn memory_of_live_keys(&self) -> u64 {
        let each = KEY_MEMORY + self.key_bytes / self.keys.max(1);
        self.memory() - (self.keys - self.live_keys) * each
    }

    pub(super) fn add_key(&mut self, key: &[u8], history: &History) {
        self.enter(key);
        self.live_keys += u64::from(history.exists());
        history.changes.iter().for_each(|change| self.add(*change));
    }

    pub(super) fn add_all(&mut self, other: &Self) {
        self.live_keys += other.live_keys;
        self.rows += other.rows;
        self.bytes += other.bytes;
        self.keys += other.keys;
        self.key_bytes += other.key_bytes;
        for (source, rows) in (0_u8..=u8::MAX).zip(&other.by_source) {
            *self.of(source) += rows;
        }
    }

    pub(super) fn remove_all(&mut self, other: &Self) {
        self.live_keys -= other.live_keys;
        self.rows -= other.rows;
        self.bytes -= other.bytes;
        self.keys -= other.keys;
        self.key_bytes -= other.key_bytes;
        for (source, rows) in (0_u8..=u8::MAX).zip(&other.by_source) {
            *self.of(source) -= rows;
        }
    }

    pub(super) fn of(&mut self, source: u8) -> &mut u64 {
        let at = usize::from(source);
        if self.by_source.len() <= at {
            self.by_source.resize(at + 1, 0);
        }
        &mut self.by_source[at]
    }
}
