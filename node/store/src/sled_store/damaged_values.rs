//! Lists damaged values of the value log, and replaces them. [`crate::repair`] finds out by what.

use super::SledStore;
use super::database::Database;
use super::rows::{Kind, Stored, data_key};
use super::value_log::Wait;
use crate::error::StoreError;
use crate::mvcc::layout::repairable_table;
use crate::mvcc::successor;
use crate::state::{Batch, KeySpan, StateStore};
use bytes::Bytes;
use sled::IVec;
use std::collections::BTreeSet;
use std::sync::{MutexGuard, PoisonError};

/// Values that are listed at a time. Further ones are found again when there is room.
const DAMAGED_VALUES_MAX: usize = 1024;

/// A value or pack that fails its checksum, or cannot be read.
#[derive(Clone, Debug)]
pub(crate) struct DamagedValue {
    /// The keys that it may hold. It is stored under the first.
    pub(crate) span: KeySpan,
    pub(crate) is_pack: bool,
    /// Of the original.
    pub(crate) len: usize,
    pub(crate) checksum: u32,
    /// What the disk has instead; empty if that cannot be read.
    pub(crate) bytes: Bytes,
    pub(crate) reason: String,
    /// sled's row, which points to it.
    row: IVec,
}

impl Database {
    /// Adds the keys that the value may hold to the error of its read, if it can be repaired.
    pub(super) fn locate(&self, at: &[u8], kind: Kind, error: StoreError) -> StoreError {
        let (StoreError::Damaged { path, what }, Some(table)) = (&error, repairable_table(&at[1..])) else {
            return error;
        };
        let start = Bytes::copy_from_slice(&at[1..]);
        let end = match (kind, self.call("read", |db| db.get_gt(at))) {
            (_, Err(error)) => return error,
            (Kind::Value, Ok(_)) => Some(successor(&start)),
            (Kind::Pack, Ok(Some((next, _)))) if next.starts_with(&data_key(table)) => {
                Some(Bytes::copy_from_slice(&next[1..]))
            }
            (Kind::Pack, Ok(_)) => KeySpan::prefix(table).end,
        };
        let (path, what, span) = (path.clone(), what.clone(), KeySpan { start, end });
        StoreError::DamagedValue { path, what, span }
    }

    fn damaged_value(&self, key: &[u8]) -> Result<Option<DamagedValue>, StoreError> {
        let (_pinned, at) = (self.pin(), data_key(key));
        let Some(row) = self.row(&at)? else { return Ok(None) };
        let (kind, Stored::Logged(pointer)) = self.decode(&at, &row)? else {
            return Ok(None);
        };
        let Err(error) = self.content(&at, &row, Wait::Yes) else {
            return Ok(None);
        };
        let reason = error.to_string();
        let StoreError::DamagedValue { span, .. } = error else {
            return Err(error);
        };
        Ok(Some(DamagedValue {
            span,
            is_pack: kind == Kind::Pack,
            len: pointer.extent.len as usize,
            checksum: pointer.checksum,
            bytes: self.values.read_unchecked(pointer.extent),
            reason,
            row,
        }))
    }
}

impl SledStore {
    /// From now on, a damaged value with revision rows fails only the calls that read it, with [`StoreError::DamagedValue`]. The
    /// caller must then [repair](crate::repair) the [listed](Self::damaged_values) ones, and heed
    /// [`Mvcc::is_suspended`](crate::Mvcc::is_suspended). Otherwise such a value is damage of the whole store.
    pub fn enable_value_repair(&self) {
        self.0.damaged_values.get_or_init(Default::default);
    }

    /// The keys of the values that calls have found damaged, and that are not repaired yet.
    #[must_use]
    pub fn damaged_values(&self) -> Vec<Bytes> {
        self.listed()
            .map_or_else(Vec::new, |listed| listed.iter().cloned().collect())
    }

    fn listed(&self) -> Option<MutexGuard<'_, BTreeSet<Bytes>>> {
        Some(
            self.0
                .damaged_values
                .get()?
                .lock()
                .unwrap_or_else(PoisonError::into_inner),
        )
    }

    /// Every error of a call passes through here.
    pub(super) fn list_damaged_value(&self, error: StoreError) -> StoreError {
        let StoreError::DamagedValue { path, what, span } = error else {
            return error;
        };
        let Some(mut listed) = self.listed() else {
            return StoreError::Damaged { path, what };
        };
        if listed.len() < DAMAGED_VALUES_MAX {
            listed.insert(span.start.clone());
        }
        StoreError::DamagedValue { path, what, span }
    }

    pub(crate) fn forget_damaged_value(&self, key: &[u8]) {
        if let Some(mut listed) = self.listed() {
            listed.remove(key);
        }
    }

    /// Reads a value once more. `None` if it is intact or gone; it is not listed any more then.
    pub(crate) fn damaged_value(&self, key: &[u8]) -> Result<Option<DamagedValue>, StoreError> {
        let value = self.call(&self.current(), "read", |database| database.damaged_value(key))?;
        if value.is_none() {
            self.forget_damaged_value(key);
        }
        Ok(value)
    }

    /// Removes the value and applies the batch, atomically and durably. `false` if the value is another one by now.
    pub(crate) fn replace_value(&self, value: &DamagedValue, batch: Batch) -> Result<bool, StoreError> {
        let at = data_key(&value.span.start);
        let is_replaced = self.write(|database, changes, _| {
            if database.row(&at)?.as_ref() != Some(&value.row) {
                return Ok((false, Batch::default()));
            }
            changes.remove(at);
            Ok((true, batch))
        })?;
        if is_replaced {
            self.checkpoint()?;
            self.forget_damaged_value(&value.span.start);
        }
        Ok(is_replaced)
    }

    /// Removes the value of an error, if it lies in a span that is being cleared. Otherwise the error stays.
    pub(super) fn clear_damaged_value(&self, cleared: &KeySpan, error: StoreError) -> Result<(), StoreError> {
        let StoreError::DamagedValue { span, .. } = &error else {
            return Err(error);
        };
        if span.start < cleared.start || cleared.end.is_some() && span.end > cleared.end {
            return Err(error);
        }
        let value = self.damaged_value(&span.start)?;
        value.map_or(Ok(()), |value| self.replace_value(&value, Batch::default()).map(drop))
    }
}
