//! Reads rows, from sled and from the value log.

use super::cache::{READ, SCANNED};
use super::database::Database;
use super::heads;
use super::rows::{Content, DATA, Kind, Stored, chunk_key, data_key, decode, heads_in};
use super::value_log::Wait;
use crate::error::StoreError;
use crate::mem::fill_page;
use crate::mvcc::layout::repairable_table;
use crate::pack;
use crate::state::{KeySpan, Order, Page, PageLimit, RowHead};
use bytes::Bytes;
use sled::IVec;
use std::sync::{Arc, PoisonError};

/// Makes a key or value of its part of a pack.
pub(super) type Cut = fn(&Bytes, &[u8]) -> Bytes;

impl Database {
    /// While the result lives, no value is written over that a row points to from now on.
    pub(super) fn pin(&self) -> Arc<()> {
        Arc::clone(&self.readers.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn row(&self, at: &[u8]) -> Result<Option<IVec>, StoreError> {
        self.call("read", |db| db.get(at))
    }

    pub(super) fn decode<'a>(&self, at: &[u8], row: &'a [u8]) -> Result<(Kind, Stored<'a>), StoreError> {
        decode(row).ok_or_else(|| self.damaged("an unknown tag", at))
    }

    /// The row of sled that would hold a key, with its own key: the key's row, or else a pack before it.
    pub(super) fn holder(&self, at: &[u8]) -> Result<Option<(IVec, IVec)>, StoreError> {
        if let Some(own) = self.row(at)? {
            return Ok(Some((at.into(), own)));
        }
        let before = self.call("read", |db| db.get_lt(at))?;
        let may_hold = |(first, row): &(IVec, IVec)| {
            let is_pack = first.first() == Some(&DATA) && matches!(decode(row), Some((Kind::Pack, _)));
            // The last pack of a table is not read for the tables after it, so its damage does not concern them.
            is_pack && repairable_table(&first[1..]).is_none_or(|table| at[1..].starts_with(table))
        };
        Ok(before.filter(may_hold))
    }

    /// The caller is the writer, or has called [`Self::pin`] before it read the row.
    pub(super) fn content(&self, at: &[u8], row: &IVec, wait: Wait) -> Result<Content, StoreError> {
        let (kind, stored) = self.decode(at, row)?;
        let bytes = match stored {
            Stored::Inline(bytes) => Bytes::from_owner(row.clone()).slice(row.len() - bytes.len()..),
            Stored::Logged(pointer) => self
                .read_value(at, pointer, wait)
                .map_err(|error| self.locate(at, kind, error))?,
            Stored::Chunked(chunks, len) => {
                let mut value = Vec::new();
                for number in 0..chunks {
                    value.extend_from_slice(&self.row(&chunk_key(at, number))?.unwrap_or_default());
                }
                if value.len() != len {
                    return Err(self.damaged("wrong chunks", at));
                }
                value.into()
            }
        };
        Ok(Content { kind, bytes })
    }

    pub(super) fn get(&self, key: &[u8], wait: Wait) -> Result<Option<Bytes>, StoreError> {
        self.get_noting_pack(key, wait, &mut None)
    }

    /// `last_pack` gets the pack that it has read, if any.
    pub(super) fn get_noting_pack(
        &self,
        key: &[u8],
        wait: Wait,
        last_pack: &mut Option<Bytes>,
    ) -> Result<Option<Bytes>, StoreError> {
        let _pinned = self.pin();
        let at = data_key(key);
        self.access_again(&at, READ)?;
        loop {
            let holder = self.holder(&at)?;
            let Some((first, row)) = &holder else { return Ok(None) };
            return match self.content(first, row, wait) {
                Ok(Content { kind, bytes }) => match kind {
                    Kind::Value => Ok(Some(bytes)),
                    Kind::Pack => {
                        pack::find(last_pack.insert(bytes), key).ok_or_else(|| self.damaged("a broken pack", &at))
                    }
                },
                // A row and its chunks are read one after another. If the row has changed meanwhile, they did not belong
                // together: read again.
                Err(_) if self.holder(&at)? != holder => continue,
                Err(error) => Err(error),
            };
        }
    }

    /// All rows that are stored in this one, with the keys as callers know them.
    pub(super) fn unfold(&self, at: &[u8], row: &IVec, cut: Cut) -> Result<Page, StoreError> {
        let Content { kind, bytes } = self.content(at, row, Wait::Yes)?;
        match kind {
            Kind::Value => Ok(vec![(Bytes::copy_from_slice(&at[1..]), bytes)]),
            Kind::Pack => pack::entries(&bytes)
                .map(|entry| {
                    let (key, value) = entry.ok_or_else(|| self.damaged("a broken pack", at))?;
                    Ok((cut(&bytes, key), cut(&bytes, value)))
                })
                .collect(),
        }
    }

    /// The wanted heads of the rows that are stored in this one.
    pub(super) fn unfold_heads(
        &self,
        at: &[u8],
        row: &IVec,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Vec<(Bytes, RowHead)>, StoreError> {
        if let Some(stored) = heads_in(row).filter(|stored| !stored.is_empty()) {
            return heads::decode(&at[1..], stored, is_wanted).ok_or_else(|| self.damaged("broken heads", at));
        }
        let rows = self.unfold(at, row, Bytes::slice_ref)?.into_iter();
        let wanted = rows.filter(|(key, _)| is_wanted(key));
        Ok(wanted
            .map(|(key, row)| (key.clone(), RowHead::of(&key, &row)))
            .collect())
    }

    pub(super) fn get_head(&self, key: &[u8], wait: Wait) -> Result<Option<Bytes>, StoreError> {
        let at = data_key(key);
        self.access_again(&at, READ)?;
        match self.holder(&at)? {
            Some((first, row)) if heads_in(&row).is_some_and(|stored| !stored.is_empty()) => {
                let found = self.unfold_heads(&first, &row, |own| own == key)?.pop();
                Ok(found.map(|(_, head)| head.bytes))
            }
            Some(_) | None => Ok(self.get(key, wait)?.map(|row| RowHead::of(key, &row).bytes)),
        }
    }

    /// `unfold` gives what is stored in one row of sled.
    pub(super) fn scan<V: AsRef<[u8]>>(
        &self,
        span: &KeySpan,
        order: Order,
        limit: PageLimit,
        unfold: impl Fn(&[u8], &IVec) -> Result<Vec<(Bytes, V)>, StoreError>,
    ) -> Result<Vec<(Bytes, V)>, StoreError> {
        if span.is_empty() {
            return Ok(Vec::new());
        }
        let _pinned = self.pin();
        let start = data_key(&span.start);
        let end = span.end.as_ref().map_or_else(|| vec![DATA + 1], |end| data_key(end));
        // The first rows of the span may lie in a pack that begins before it.
        let mut first = self.holder(&start)?.filter(|(at, _)| *at != start);
        let mut rows = self.call("scan", |db| Ok(db.range(start..end)))?;
        let stored = std::iter::from_fn(|| {
            let forward = order == Order::Forward;
            if forward && let Some(first) = first.take() {
                return Some(Ok(first));
            }
            let row = self.call("scan", |_| {
                let row = if forward { rows.next() } else { rows.next_back() };
                row.transpose()
            });
            row.transpose().or_else(|| first.take().map(Ok))
        });
        let within = |key: &[u8]| *key >= *span.start && span.end.as_ref().is_none_or(|end| *key < **end);
        let rows = stored.flat_map(|stored| {
            let unfolded = stored.and_then(|(at, row)| {
                self.access_again(&at, SCANNED)?;
                unfold(&at, &row)
            });
            let (rows, error) = match unfolded {
                Ok(mut rows) => {
                    rows.retain(|(key, _)| within(key));
                    if order == Order::Backward {
                        rows.reverse();
                    }
                    (rows, None)
                }
                Err(error) => (Vec::new(), Some(Err(error))),
            };
            rows.into_iter().map(Ok).chain(error)
        });
        fill_page(rows, limit)
    }
}
