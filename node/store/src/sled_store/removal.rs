//! Removes rows: what changes in sled's tree, and what that costs.
//!
//! Removing a row from a pack costs as much as the pack: it is written again without the row, or removed with its last
//! one. So a caller that removes many rows names those of one pack one after another
//! ([`crate::StateStore::remove_some`]).

use super::database::Database;
use super::rows::{Changes, Kind, Stored, data_key};
use super::value_log::Wait;
use super::write::CHANGE_WEIGHT;
use crate::error::StoreError;
use crate::pack;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Bytes that a removal takes out of sled weigh their number divided by this: sled writes their leaves again, but not each
/// time. `examples/log_bytes.rs` measures that.
pub(super) const SLED_PARTS: usize = 2;
/// The same for a pack in the value log, which is read once and written once at most.
const LOGGED_PARTS: usize = 4;

/// A pack, and the rows that it loses.
struct Thinned {
    pack: Bytes,
    /// What it costs to change it.
    weight: usize,
    /// Its keys in order, and whether each is removed.
    rows: Vec<(Bytes, bool)>,
}

impl Thinned {
    /// `None` if the pack is damaged.
    fn new(pack: Bytes, weight: usize) -> Option<Self> {
        let rows = pack::entries(&pack).map(|entry| Some((pack.slice_ref(entry?.0), false)));
        let rows = rows.collect::<Option<_>>()?;
        Some(Self { pack, weight, rows })
    }

    /// Removes a row, if it has it. Returns what that adds to the batch's weight: only its first removal costs.
    fn remove(&mut self, key: &[u8]) -> usize {
        let Ok(at) = self.rows.binary_search_by(|(own, _)| own[..].cmp(key)) else {
            return 0;
        };
        self.rows[at].1 = true;
        std::mem::take(&mut self.weight)
    }
}

/// Rows that a batch removes.
#[derive(Default)]
pub(super) struct Removal {
    /// The packs that were read, by the keys that they are stored under.
    packs: BTreeMap<Vec<u8>, Thinned>,
    weight: usize,
}

/// The keys under which the pack of a key may be stored; the last of them that has a pack is.
fn up_to(key: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Unbounded, Bound::Included(key))
}

/// How a batch changed packs.
#[derive(Clone, Copy, Default)]
pub(super) struct Thinning {
    /// Packs written again without some of their rows.
    pub(super) rewritten: u64,
    /// Packs removed as a whole.
    pub(super) removed: u64,
}

/// What it costs to remove a row, or to write a pack again.
fn weight((kind, stored): (Kind, Stored<'_>)) -> usize {
    CHANGE_WEIGHT
        + match (kind, stored) {
            (_, Stored::Inline(bytes)) => bytes.len() / SLED_PARTS,
            (_, Stored::Chunked(_, len)) => len / SLED_PARTS,
            (Kind::Pack, Stored::Logged(pointer)) => pointer.extent.len as usize / LOGGED_PARTS,
            // The counts of its pages change too.
            (Kind::Value, Stored::Logged(_)) => CHANGE_WEIGHT,
        }
}

impl Removal {
    /// Approximate cost, comparable with bytes that are put into sled.
    pub(super) fn weight(&self) -> usize {
        self.weight
    }

    /// Whether a key lies in a pack that was read already.
    pub(super) fn has_pack_of(&self, key: &[u8]) -> bool {
        let before = self.packs.range::<[u8], _>(up_to(key)).next_back();
        let last = before.and_then(|(_, thinned)| thinned.rows.last());
        last.is_some_and(|(last, _)| key <= &last[..])
    }

    /// Adds a row, if it exists. Rows of their own are added to the changes at once, those in packs by `finish`.
    pub(super) fn add(&mut self, database: &Database, key: &[u8], changes: &mut Changes) -> Result<(), StoreError> {
        if !self.has_pack_of(key) {
            let at = data_key(key);
            let Some((first, row)) = database.holder(&at)? else {
                return Ok(());
            };
            let decoded = database.decode(&first, &row)?;
            if decoded.0 == Kind::Value {
                self.weight += weight(decoded);
                changes.remove(at);
                return Ok(());
            }
            if !self.packs.contains_key(&first[1..]) {
                let thinned = Thinned::new(database.content(&first, &row, Wait::Yes)?.bytes, weight(decoded));
                let thinned = thinned.ok_or_else(|| database.damaged("a broken pack", &first))?;
                self.packs.insert(first[1..].to_vec(), thinned);
            }
        }
        let before = self.packs.range_mut::<[u8], _>(up_to(key)).next_back();
        let (_, thinned) = before.expect("invariant: the pack before the key was read");
        self.weight += thinned.remove(key);
        Ok(())
    }

    /// Adds the changed and removed packs to the changes.
    pub(super) fn finish(self, changes: &mut Changes) -> Thinning {
        let mut done = Thinning::default();
        for (first, Thinned { pack, rows, .. }) in self.packs {
            if !rows.iter().any(|(_, gone)| *gone) {
                continue;
            }
            match pack::without(&pack, |at| rows[at].1) {
                Some(left) => {
                    done.rewritten += 1;
                    changes.set(data_key(&first), Kind::Pack, left.into());
                }
                None => {
                    done.removed += 1;
                    changes.remove(data_key(&first));
                }
            }
        }
        done
    }
}
