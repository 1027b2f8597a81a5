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
use std::collections::{BTreeMap, BTreeSet};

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
    gone: BTreeSet<Bytes>,
}

/// Rows that a batch removes.
#[derive(Default)]
pub(super) struct Removal {
    packs: BTreeMap<sled::IVec, Thinned>,
    /// The pack of the last key, and the last key in that pack: the next key often lies there too, and then needs no
    /// read.
    last: Option<(sled::IVec, Bytes)>,
    weight: usize,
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

    /// Whether a key lies in the pack of the last key.
    pub(super) fn is_at(&self, key: &[u8]) -> bool {
        let within = |(first, last): &(sled::IVec, Bytes)| &first[1..] <= key && key <= &last[..];
        self.last.as_ref().is_some_and(within)
    }

    /// Adds a row, if it exists. Rows of their own are added to the changes at once, those in packs by `finish`.
    pub(super) fn add(&mut self, database: &Database, key: &Bytes, changes: &mut Changes) -> Result<(), StoreError> {
        let damaged = |at: &[u8]| database.damaged("a broken pack", at);
        if !self.is_at(key) {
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
            let pack = database.content(&first, &row, Wait::Yes)?.bytes;
            let mut last = &[][..];
            for entry in pack::entries(&pack) {
                last = entry.ok_or_else(|| damaged(&first))?.0;
            }
            self.last = Some((first.clone(), Bytes::copy_from_slice(last)));
            self.packs.entry(first).or_insert_with(|| Thinned {
                pack,
                weight: weight(decoded),
                gone: BTreeSet::new(),
            });
        }
        let (first, _) = self.last.as_ref().expect("invariant: the key's pack was just met");
        let thinned = self
            .packs
            .get_mut(first)
            .expect("invariant: the key's pack is in the map");
        if pack::find(&thinned.pack, key).ok_or_else(|| damaged(first))?.is_none() {
            return Ok(());
        }
        if thinned.gone.is_empty() {
            self.weight += thinned.weight;
        }
        thinned.gone.insert(key.clone());
        Ok(())
    }

    /// Adds the changed and removed packs to the changes.
    pub(super) fn finish(self, changes: &mut Changes) -> Thinning {
        let mut done = Thinning::default();
        for (at, Thinned { pack, gone, .. }) in self.packs {
            if gone.is_empty() {
                continue;
            }
            match pack::without(&pack, |key| gone.contains(key)) {
                Some(left) => {
                    done.rewritten += 1;
                    changes.set(at.to_vec(), Kind::Pack, left.into());
                }
                None => {
                    done.removed += 1;
                    changes.remove(at.to_vec());
                }
            }
        }
        done
    }
}
