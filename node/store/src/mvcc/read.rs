//! Reads. The rows of an answer are listed under the state's lock and fetched without it, so that a large answer blocks
//! no writer.

use crate::error::StoreError;
use crate::mvcc::apply::free;
use crate::mvcc::exec::{Exec, Path};
use crate::mvcc::layout::RowLocation;
use crate::mvcc::shard::Access;
use crate::mvcc::view::{Collector, Fail, RangeExtent, View, needs_values};
use crate::mvcc::{Locks, Mvcc, RangeAnswer, State};
use crate::ops::{KeyValue, Op, OpError, OpResult, Range, RangeResult, Revision, Txn};
use crate::state::StateStore;
use althing_raft::ids::GroupId;
use bytes::Bytes;
use std::sync::RwLockReadGuard;

/// How often a read starts over because listed rows were deleted before it fetched them. After that it keeps the lock.
const READ_RETRIES: usize = 3;

/// A range with so many rows is likely to be a page of a longer list.
const LIST_ROWS_MIN: usize = 100;

/// As `RangeAnswer`, for a transaction.
type TxnAnswer = Result<(Revision, OpResult), OpError>;

/// Says whether a read may take so many bytes of memory; `None`: it may take any.
type MemoryCheck<'c> = Option<&'c dyn Fn(u64) -> bool>;

/// A row of an answer.
pub(super) enum Found {
    /// The engine does not have it yet.
    Here(Bytes),
    /// The engine has it under this key.
    Stored(Vec<u8>),
}

impl Found {
    /// The row; `None` if it was deleted since.
    pub(super) fn fetch<S: StateStore>(self, store: &S) -> Result<Option<Bytes>, StoreError> {
        match self {
            Self::Here(row) => Ok(Some(row)),
            Self::Stored(key) => store.get(&key),
        }
    }
}

/// A range whose rows are listed and not fetched yet.
struct Listed<'r> {
    range: &'r Range,
    /// Keys whose values are not wanted, and of which memory has all else.
    indexed: Vec<KeyValue>,
    /// Each with the number of `indexed` keys between it and the row before.
    rows: Vec<(usize, RowLocation, Found)>,
    extent: RangeExtent,
}

/// The same of a transaction.
enum Answer<'t> {
    Range(Listed<'t>),
    Txn {
        succeeded: bool,
        parts: Vec<(Revision, Answer<'t>)>,
    },
}

/// Where listed rows are fetched from. Without the lock, rows may be missing, because they were deleted since.
struct Shelf<'s, S> {
    store: &'s S,
    group: GroupId,
    locked: bool,
    /// Of all rows of the group.
    bytes: u64,
}

impl State {
    pub(super) fn find(&self, place: RowLocation) -> Found {
        match self.waiting(place) {
            Some(row) => Found::Here(row.clone()),
            None => Found::Stored(self.key_of(place)),
        }
    }

    fn list<'r>(&self, range: &'r Range, revision: i64) -> Listed<'r> {
        let view = View {
            index: &self.index,
            delta: None,
        };
        let (mut indexed, mut rows, mut passed) = (Vec::new(), Vec::new(), 0);
        let needs_values = needs_values(range);
        let extent = view.list(range, revision, |visible| {
            let place = visible.change.place();
            match visible.head.filter(|_| !needs_values) {
                Some(head) => indexed.push(KeyValue {
                    key: Bytes::copy_from_slice(visible.key),
                    create_revision: Revision(head.create),
                    mod_revision: Revision(place.id.main),
                    version: head.version,
                    value: Bytes::new(),
                    lease: self.leases.lease_of(visible.key).map_or(0, |lease| lease.0),
                }),
                None => {
                    rows.push((indexed.len() - passed, place, self.find(place)));
                    passed = indexed.len();
                }
            }
        });
        Listed {
            range,
            indexed,
            rows,
            extent,
        }
    }

    /// Lists the rows of a transaction that only reads.
    fn list_txn<'t, S: StateStore>(
        &self,
        exec: &Exec<'_, S>,
        txn: &'t Txn,
        path: &Path,
    ) -> Result<Answer<'t>, OpError> {
        let mut nested = path.nested.iter();
        let mut parts = Vec::new();
        for op in path.branch(txn) {
            parts.push(match op {
                Op::Range(range) => {
                    let revision = exec.read_revision(range, exec.current)?;
                    (Revision(exec.current), Answer::Range(self.list(range, revision)))
                }
                Op::Txn(inner) => {
                    let path = nested.next().expect("invariant: a path for every nested transaction");
                    // etcd leaves the header of a nested transaction empty.
                    (Revision(0), self.list_txn(exec, inner, path)?)
                }
                Op::Put(_) | Op::Delete(_) | Op::Lease(_) => {
                    unreachable!("the caller has made sure that it only reads")
                }
            });
        }
        Ok(Answer::Txn {
            succeeded: path.succeeded,
            parts,
        })
    }
}

impl Listed<'_> {
    /// `None` if a row was deleted since: the caller lists again.
    fn fetch<S: StateStore>(self, from: &Shelf<'_, S>) -> Result<Option<Result<RangeResult, OpError>>, StoreError> {
        let mut kvs = Collector::new(self.range, self.indexed.len() + self.rows.len());
        let mut indexed = self.indexed.into_iter();
        let for_list = (self.rows.len() >= LIST_ROWS_MIN).then(|| from.store.for_list_among(from.bytes));
        let (store, needs_values) = (for_list.as_ref().unwrap_or(from.store), needs_values(self.range));
        let mut fetched = None;
        if needs_values && self.rows.len() > 1 && kvs.keeps(self.rows.len()) {
            let keys = self.rows.iter().filter_map(|(.., found)| match found {
                Found::Stored(key) => Some(&key[..]),
                Found::Here(_) => None,
            });
            fetched = Some(store.get_many(&Vec::from_iter(keys))?.into_iter());
        }
        for (between, place, found) in self.rows {
            indexed.by_ref().take(between).for_each(|kv| kvs.push_as_it_is(kv));
            let row = match (found, &mut fetched) {
                (Found::Stored(_), Some(fetched)) => fetched.next().flatten(),
                (Found::Stored(key), None) if !needs_values => from.store.get_head(&key)?,
                (found @ (Found::Here(_) | Found::Stored(_)), _) => found.fetch(store)?,
            };
            if row.is_none() && !from.locked {
                return Ok(None);
            }
            kvs.push_row(from.group, place, row)?;
        }
        indexed.for_each(|kv| kvs.push_as_it_is(kv));
        Ok(Some(kvs.finish_intact(self.extent)))
    }
}

impl Answer<'_> {
    /// As `Listed::fetch`.
    fn fetch<S: StateStore>(self, from: &Shelf<'_, S>) -> Result<Option<Result<OpResult, OpError>>, StoreError> {
        match self {
            Self::Range(listed) => Ok(listed.fetch(from)?.map(|found| found.map(OpResult::Range))),
            Self::Txn { succeeded, parts } => {
                let mut results = Vec::with_capacity(parts.len());
                for (revision, part) in parts {
                    match part.fetch(from)? {
                        Some(Ok(result)) => results.push((revision, result)),
                        unfinished => return Ok(unfinished),
                    }
                }
                Ok(Some(Ok(OpResult::Txn { succeeded, results })))
            }
        }
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Answers a range, with the current revision for the header.
    ///
    /// # Errors
    /// The inner one is the client's: for example, a compacted or future revision. The outer one is the engine's.
    pub fn range(&self, range: &Range) -> Result<RangeAnswer, StoreError> {
        self.range_with(range, Locks::Heed)
    }

    /// As `range`, with the given treatment of locks.
    ///
    /// # Errors
    /// As of `range`.
    pub fn range_with(&self, range: &Range, locks: Locks) -> Result<RangeAnswer, StoreError> {
        self.retry(|state, hold| self.look(&self.store, state, range, locks, hold, None))
    }

    /// As `range_with`. Before any row is listed, `fits` is asked whether the read may take so many bytes of memory.
    ///
    /// # Errors
    /// As of `range`; `WouldWait` if it may not.
    pub fn range_within(
        &self,
        range: &Range,
        locks: Locks,
        fits: &dyn Fn(u64) -> bool,
    ) -> Result<RangeAnswer, StoreError> {
        self.retry(|state, hold| self.look(&self.store, state, range, locks, hold, Some(fits)))
    }

    /// As `range`, for a thread that must not wait: `None` if it would have to.
    ///
    /// # Errors
    /// As of `range`.
    pub fn try_range(&self, range: &Range) -> Result<Option<RangeAnswer>, StoreError> {
        self.try_range_with(range, Locks::Heed)
    }

    /// As `try_range`, with the given treatment of locks.
    ///
    /// # Errors
    /// As of `range`.
    pub fn try_range_with(&self, range: &Range, locks: Locks) -> Result<Option<RangeAnswer>, StoreError> {
        self.try_range_if(range, locks, |_| true)
    }

    /// As `try_range_with`, and `None` also if the range takes longer to read than to hand to another thread.
    ///
    /// # Errors
    /// As of `range`.
    pub fn try_small_range(&self, range: &Range, locks: Locks) -> Result<Option<RangeAnswer>, StoreError> {
        self.try_range_if(range, locks, |state| state.is_small_range(range))
    }

    /// Whether a range is small in that sense. `false` also while the state is locked.
    #[must_use]
    pub fn is_small_range(&self, range: &Range) -> bool {
        free(self.state.try_read()).is_some_and(|state| state.is_small_range(range))
    }

    fn try_range_if(
        &self,
        range: &Range,
        locks: Locks,
        is_wanted: impl FnOnce(&State) -> bool,
    ) -> Result<Option<RangeAnswer>, StoreError> {
        let Some(state) = free(self.state.try_read()).filter(|state| is_wanted(state)) else {
            return Ok(None);
        };
        match self.look(&self.store.without_waiting(), state, range, locks, false, None) {
            Err(StoreError::WouldWait) => Ok(None),
            found => found,
        }
    }

    /// Runs a transaction that cannot write.
    ///
    /// # Errors
    /// As of `range`.
    ///
    /// # Panics
    /// If the transaction could write: such transactions go through the log.
    pub fn read_txn(&self, txn: &Txn) -> Result<Result<(Revision, OpResult), OpError>, StoreError> {
        self.read_txn_with(txn, Locks::Heed)
    }

    /// As `read_txn`, with the given treatment of locks.
    ///
    /// # Errors
    /// As of `range`.
    ///
    /// # Panics
    /// As `read_txn`.
    pub fn read_txn_with(&self, txn: &Txn, locks: Locks) -> Result<Result<(Revision, OpResult), OpError>, StoreError> {
        assert!(txn.read_only(), "invariant: transactions that write go through the log");
        self.retry(|state, hold| self.look_txn(state, txn, locks, hold, None))
    }

    /// As `read_txn_with`, with `fits` as in [`Mvcc::range_within`].
    ///
    /// # Errors
    /// As of `range_within`.
    ///
    /// # Panics
    /// As `read_txn`.
    pub fn read_txn_within(
        &self,
        txn: &Txn,
        locks: Locks,
        fits: &dyn Fn(u64) -> bool,
    ) -> Result<TxnAnswer, StoreError> {
        assert!(txn.read_only(), "invariant: transactions that write go through the log");
        self.retry(|state, hold| self.look_txn(state, txn, locks, hold, Some(fits)))
    }

    /// Tries a read a few times without the lock and then once with it, so that it ends however much is deleted
    /// meanwhile.
    fn retry<T>(
        &self,
        mut look: impl FnMut(RwLockReadGuard<'_, State>, bool) -> Result<Option<T>, StoreError>,
    ) -> Result<T, StoreError> {
        for _ in 0..READ_RETRIES {
            if let Some(answer) = look(self.read(), false)? {
                return Ok(answer);
            }
        }
        Ok(look(self.read(), true)?.expect("invariant: nothing vanishes under the lock"))
    }

    /// Releases the lock, unless `hold` is set.
    fn fetching<'s>(
        &self,
        store: &'s S,
        state: RwLockReadGuard<'s, State>,
        hold: bool,
    ) -> (Shelf<'s, S>, Option<RwLockReadGuard<'s, State>>) {
        let shelf = Shelf {
            store,
            group: self.group,
            locked: hold,
            bytes: state.index.sums.bytes,
        };
        (shelf, hold.then_some(state))
    }

    /// One attempt; with `hold`, the lock is kept to the end. `None` if listed rows were deleted before they were
    /// fetched.
    fn look(
        &self,
        store: &S,
        state: RwLockReadGuard<'_, State>,
        range: &Range,
        locks: Locks,
        hold: bool,
        fits: MemoryCheck<'_>,
    ) -> Result<Option<RangeAnswer>, StoreError> {
        // Prepared transactions may still commit below the current revision, so a serializable read's header names one
        // before them.
        let current = match locks {
            Locks::Ignore => state.txns.settled(&range.keys, state.record.current),
            Locks::Heed | Locks::Absent => state.record.current,
        };
        let admitted = state.admit_read(range.limit == Range::LOADER_LIMIT, |shard| {
            shard.shard_range.owns_all(&range.keys)
        });
        let free = |()| locks.admit(&state, |txns| txns.admit(&range.keys, Access::Read, range.revision));
        let admitted = admitted.and_then(free);
        let revision = match admitted.and_then(|()| state.read_revision(range)) {
            Ok(revision) => revision,
            Err(error) => return Ok(Some(Err(error))),
        };
        if fits.is_some_and(|fits| !fits(state.range_bytes(range))) {
            return Err(StoreError::WouldWait);
        }
        let listed = state.list(range, revision);
        let (shelf, _held) = self.fetching(store, state, hold);
        Ok(listed.fetch(&shelf)?.map(|result| Ok((Revision(current), result?))))
    }

    /// As `look`, for a transaction. The rows of its comparisons are fetched under the lock, because they decide what
    /// is listed.
    fn look_txn(
        &self,
        state: RwLockReadGuard<'_, State>,
        txn: &Txn,
        locks: Locks,
        hold: bool,
        fits: MemoryCheck<'_>,
    ) -> Result<Option<TxnAnswer>, StoreError> {
        let free = |()| locks.admit(&state, |txns| txns.admit_txn(txn));
        let is_loader = matches!(&txn.success[..], [Op::Range(range)] if range.limit == Range::LOADER_LIMIT);
        if let Err(error) = state.admit_read(is_loader, |shard| shard.owns_txn(txn)).and_then(free) {
            return Ok(Some(Err(error)));
        }
        let listed = {
            let exec = Exec::reading(&self.store, &state);
            let path = exec.checked_path(txn);
            if let (Ok(path), Some(fits)) = (&path, fits)
                && !fits(state.txn_bytes(txn, path))
            {
                return Err(StoreError::WouldWait);
            }
            path.and_then(|path| Ok(state.list_txn(&exec, txn, &path)?))
        };
        let listed = match listed {
            Ok(listed) => listed,
            Err(Fail::Op(error)) => return Ok(Some(Err(error))),
            Err(Fail::Store(error)) => return Err(error),
        };
        let current = match locks {
            Locks::Ignore => state.txns.settled_txn(txn, state.record.current),
            Locks::Heed | Locks::Absent => state.record.current,
        };
        let (shelf, _held) = self.fetching(&self.store, state, hold);
        Ok(listed.fetch(&shelf)?.map(|result| Ok((Revision(current), result?))))
    }
}
