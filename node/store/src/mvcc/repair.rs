//! What a group's state contributes to the [repair of a value](crate::repair), here and at a peer.

use crate::error::StoreError;
use crate::mvcc::index::{IndexCursor, LOOKS_MAX};
use crate::mvcc::layout::{Live, Row, RowId, Slot, parse_revision_key};
use crate::mvcc::row_sources::Source;
use crate::mvcc::walk::walk_intact;
use crate::mvcc::{Mvcc, decode_stored};
use crate::ops::Revision;
use crate::repair::{RowCopies, RowCopy, RowQuery};
use crate::sled_store::SledStore;
use crate::state::{KeySpan, StateStore};
use bytes::Bytes;

/// Bytes of rows that one response has at most: two of the largest.
const COPIES_BYTES_MAX: usize = 24 << 20;
/// Rows that it has of one table at most. A pack has some hundred.
const COPIES_MAX: usize = 16 << 10;

/// A row that a damaged value has held.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct NeededRow {
    pub(crate) id: RowId,
    /// What is known without a copy: all of a removal, and a put as one whose value is lost.
    pub(crate) known: Row,
}

/// The rows of a damaged value that one group needs.
pub(crate) struct NeededRows {
    /// Another list means that rows have come or gone since.
    pub(crate) sources: Vec<Source>,
    /// `None` if the index lacks them.
    pub(crate) rows: Option<Vec<NeededRow>>,
}

impl<S: StateStore> Mvcc<S> {
    /// Whether the state must neither apply entries nor serve, until a damaged value is repaired and the group is opened
    /// again. It deletes nothing, and any snapshot may replace it.
    #[must_use]
    pub fn is_suspended(&self) -> bool {
        self.read().is_suspended
    }

    /// Makes it [suspended](Self::is_suspended), before its replica starts.
    pub fn suspend(&self) {
        self.write().is_suspended = true;
    }

    /// The keys that have a lost value in their history, each with the revision of that value.
    ///
    /// # Errors
    /// If the engine fails.
    pub fn lost_values(&self) -> Result<Vec<(Bytes, Revision)>, StoreError> {
        let mut lost = Vec::new();
        for source in self.sources() {
            walk_intact(
                &self.store,
                StateStore::scan_uncopied,
                source.slot.lost_span(),
                |mark, key| {
                    let (state, main) = (self.read(), Slot::parse_lost_key(&mark).unwrap_or_default());
                    let change = state.index.get(&key).and_then(|history| history.at(main));
                    if change.is_some_and(|change| change.place().id.main == main) {
                        lost.push((Bytes::copy_from_slice(&key), Revision(main)));
                    }
                    Ok(())
                },
            )?;
        }
        Ok(lost)
    }

    pub(crate) fn sources(&self) -> Vec<Source> {
        self.read().sources.clone()
    }

    /// Looks through the whole index for the rows in a span of the engine. Puts that the sweep may have deleted are left out.
    pub(crate) fn needed_rows(&self, span: &KeySpan) -> NeededRows {
        let sources = self.sources();
        let Some((slot, first, late)) = parse_revision_key(&span.start).filter(|_| !self.read().has_gaps) else {
            return NeededRows { sources, rows: None };
        };
        let end = span.end.as_deref();
        let (mut rows, mut next) = (Vec::new(), Some(IndexCursor::default()));
        while let Some(cursor) = next {
            let state = self.read();
            next = state.index.walk(cursor, LOOKS_MAX, |key, history| {
                let swept = history.prunable(state.record.history_from);
                for (number, change) in history.changes.iter().enumerate() {
                    let place = change.place();
                    // Without its removal, an older put that the sweep has not reached would be back after a crash.
                    let is_needed = number >= swept || change.removal();
                    let is_near = is_needed && place.late == late && place.id >= first;
                    let is_inside = is_near
                        && state.sources[usize::from(place.source)].slot == slot
                        && end.is_none_or(|end| slot.key_of(place)[..] < *end);
                    if !is_inside {
                        continue;
                    }
                    let is_newest = history.changes.last() == Some(change);
                    let head = if is_newest { history.head } else { Default::default() };
                    let live = (!change.removal()).then(|| Live {
                        create: head.create,
                        version: head.version,
                        lease: state
                            .leases
                            .lease_of(key)
                            .filter(|_| is_newest)
                            .map_or(0, |lease| lease.0),
                        value: Bytes::new(),
                        is_lost: true,
                    });
                    let known = Row {
                        key: Bytes::copy_from_slice(key),
                        live,
                    };
                    rows.push(NeededRow { id: place.id, known });
                }
                history.changes.len()
            });
        }
        NeededRows {
            sources,
            rows: Some(rows),
        }
    }
}

impl Mvcc<SledStore> {
    /// The rows that a peer asks for, also those in values that are damaged here, and also if the state is suspended. They
    /// include rows of other groups in slots that this one shares.
    ///
    /// # Errors
    /// If the engine fails.
    pub fn row_copies(&self, query: RowQuery) -> Result<RowCopies, StoreError> {
        let applied_before = self.applied().position.index;
        self.write_out()?;
        let (sources, mut rows, mut is_complete, mut bytes) = (self.sources(), Vec::new(), true, 0);
        let tables = sources
            .iter()
            .flat_map(|source| [(source.slot, false), (source.slot, true)]);
        for (slot, late) in tables {
            let span = KeySpan {
                end: Some(slot.rows_from(query.to.saturating_add(1), late).start),
                ..slot.rows_from(query.from, late)
            };
            let (mut count, mut is_full) = (0, false);
            let walked = walk_intact(&self.store, StateStore::scan_uncopied, span, |key, stored| {
                let (row, len) = decode_stored(self.group, late, stored.clone())?;
                if count >= COPIES_MAX || bytes >= COPIES_BYTES_MAX {
                    is_full = true;
                    return Err(StoreError::WouldWait);
                }
                if let Some((_, id, _)) = parse_revision_key(&key).filter(|_| query.wants(&row, len)) {
                    (count, bytes) = (count + 1, bytes + len);
                    let (row, is_intact) = (stored.slice(stored.len() - len..), !row.is_lost());
                    rows.push(RowCopy { id, row, is_intact });
                }
                Ok(())
            });
            if is_full {
                is_complete = false;
                continue;
            }
            for key in walked? {
                match self.store.damaged_value(&key)? {
                    Some(value) => rows.extend(value.rows().0),
                    // It was repaired meanwhile.
                    None => is_complete = false,
                }
            }
        }
        Ok(RowCopies {
            rows,
            is_complete: is_complete && sources == self.sources(),
            applied_before,
            applied_after: self.applied().position.index,
        })
    }
}
