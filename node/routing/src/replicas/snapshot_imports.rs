//! Snapshots on their way in.
//!
//! Rows go into the engine on the thread that receives them: the apply thread serves all groups, and would keep them
//! waiting for as long as a large state takes. It only makes a whole import the state.

use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, MemberId};
use althing_store::snapshot::{Import, Progress};
use althing_store::{Mvcc, StateStore};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// One snapshot on its way in.
struct Incoming<S> {
    /// Names it to the connection that fills it; each connection has its own, so that an earlier one cannot go on.
    number: u64,
    /// Whose export it is, and its number there.
    transfer: (MemberId, u64),
    import: Import<S>,
    /// Where it is to be installed.
    store: Arc<Mvcc<S>>,
    /// It is whole, and the event loop decides what becomes of it.
    decided: bool,
}

type Place<S> = Arc<Mutex<Option<Incoming<S>>>>;

/// The imports of a member, at most one for each group.
pub struct SnapshotImports<S> {
    /// A place is locked while rows go in, so that they are not deleted meanwhile.
    places: Mutex<BTreeMap<GroupId, Place<S>>>,
    /// Held while a chunk goes in: of several imports only one competes with the state machine for the engine.
    engine: Mutex<()>,
    last: AtomicU64,
}

impl<S> Default for SnapshotImports<S> {
    fn default() -> Self {
        Self {
            places: Mutex::default(),
            engine: Mutex::default(),
            last: AtomicU64::new(0),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

fn take_whole<S: StateStore>(place: &mut Option<Incoming<S>>, meta: &SnapshotMeta) -> Option<Incoming<S>> {
    place.take_if(|present| present.decided && present.import.meta() == Some(meta))
}

/// Nothing more becomes of it: what it has written is deleted, and not only when another one begins. Under the lock of
/// its place, because the store knows only of the last import.
fn abandon<S: StateStore>(gone: Option<Incoming<S>>) {
    if let Some(gone) = gone {
        gone.store.abandon_import();
    }
}

impl<S: StateStore> SnapshotImports<S> {
    fn place(&self, group: GroupId) -> Place<S> {
        Arc::clone(lock(&self.places).entry(group).or_default())
    }

    /// Whether [`Self::begin`] refuses now because a whole import waits to be installed. The simulator asks this when a
    /// transfer begins, because its snapshots arrive in one piece.
    #[must_use]
    pub fn is_installing(&self, group: GroupId) -> bool {
        let place = lock(&self.places).get(&group).cloned();
        place.is_some_and(|place| lock(&place).as_ref().is_some_and(|present| present.decided))
    }

    /// Begins to take in a snapshot, or goes on with one whose connection broke. Names the import in what follows, and
    /// says how far it has come. `find` gives the group's state machine; `transfer` names the sender's export.
    ///
    /// # Errors
    /// Why it cannot be taken in now.
    pub fn begin(
        &self,
        find: impl Fn(GroupId) -> Option<Arc<Mvcc<S>>>,
        group: GroupId,
        transfer: (MemberId, u64),
    ) -> Result<(u64, Progress), String> {
        let missing = || format!("no shard {group} here");
        // Peers could name any number of groups.
        find(group).ok_or_else(missing)?;
        let place = self.place(group);
        let mut place = lock(&place);
        // Asked again under the lock: a group that leaves is taken from the list first, and its import afterwards.
        let store = find(group).ok_or_else(missing)?;
        if place.as_ref().is_some_and(|present| present.decided) {
            return Err("a received snapshot is being installed".to_owned());
        }
        let import = match place.take().filter(|present| present.transfer == transfer) {
            Some(present) => present.import,
            None => store.import(),
        };
        let progress = import.progress();
        if progress.chunks() > 0 {
            tracing::info!(%group, chunk = progress.chunks(), "going on with a snapshot that broke off");
        }
        let number = self.last.fetch_add(1, Ordering::Relaxed) + 1;
        *place = Some(Incoming {
            number,
            transfer,
            import,
            store,
            decided: false,
        });
        Ok((number, progress))
    }

    /// Takes in a piece. It blocks for as long as the disk takes. `has_room` says whether the volume takes so many
    /// bytes.
    ///
    /// # Errors
    /// If it does not fit, or there is no room for it.
    pub fn chunk(
        &self,
        group: GroupId,
        number: u64,
        chunk: &Bytes,
        has_room: impl FnOnce(u64) -> bool,
    ) -> Result<(), String> {
        let place = self.place(group);
        let mut place = lock(&place);
        let Some(present) = place.as_mut().filter(|present| present.number == number) else {
            return Err("another snapshot took its place".to_owned());
        };
        if !has_room(chunk.len() as u64) {
            // The sender hears no, and begins anew another time.
            abandon(place.take());
            return Err("the volume is full".to_owned());
        }
        let taken = {
            let _engine = lock(&self.engine);
            present.import.chunk(chunk)
        };
        taken.map_err(|error| {
            // Half of the chunk may have been taken, so the progress is unknown.
            abandon(place.take());
            error.to_string()
        })
    }

    /// About the bytes of memory that a group's import takes.
    #[must_use]
    pub fn index_bytes(&self, group: GroupId) -> u64 {
        lock(&self.place(group))
            .as_ref()
            .map_or(0, |present| present.import.index_bytes())
    }

    /// The last piece has come. If the import is whole and covers what it should, `offer` tells the event loop of it.
    ///
    /// # Errors
    /// If something is missing.
    pub fn end(
        &self,
        group: GroupId,
        number: u64,
        expected: &SnapshotMeta,
        offer: impl FnOnce(SnapshotMeta),
    ) -> Result<(), String> {
        let place = self.place(group);
        let mut place = lock(&place);
        let Some(present) = place.as_mut().filter(|present| present.number == number) else {
            return Err("another snapshot took its place".to_owned());
        };
        let covered = present.import.meta().filter(|_| present.import.is_complete()).cloned();
        let wrong = match covered {
            Some(meta) if meta == *expected => {
                present.decided = true;
                // Under the lock: should the replica leave and another one of this group come, the event loop must hear
                // of the import in between.
                offer(meta);
                return Ok(());
            }
            Some(_) => "the snapshot is not what its head says",
            None => "the snapshot ended before it was whole",
        };
        abandon(place.take());
        Err(wrong.to_owned())
    }

    /// Drops an import that has not come further than `seen`. Says how far it has come; `None` if it needs no further
    /// looking after. For groups that are here.
    #[must_use]
    pub fn look_after(&self, group: GroupId, number: u64, seen: Progress) -> Option<Progress> {
        let place = self.place(group);
        let mut place = lock(&place);
        let present = place.as_ref()?;
        if present.number != number || present.decided {
            return None;
        }
        let progress = present.import.progress();
        if progress != seen {
            return Some(progress);
        }
        tracing::info!(%group, "a snapshot broke off and nothing more of it came; what came is deleted");
        abandon(place.take());
        None
    }

    /// Has the whole import that covers this installed; `None` if there is none. No other one begins meanwhile: this one
    /// would be void.
    #[must_use]
    pub fn install<T>(&self, group: GroupId, meta: &SnapshotMeta, install: impl FnOnce(Import<S>) -> T) -> Option<T> {
        let place = self.place(group);
        let mut place = lock(&place);
        take_whole(&mut place, meta).map(|whole| install(whole.import))
    }

    /// Drops the whole import that covers this. The state stays as it is, and what the import wrote is cleared a little
    /// at a time.
    pub fn discard(&self, group: GroupId, meta: &SnapshotMeta) {
        let place = self.place(group);
        let mut place = lock(&place);
        abandon(take_whole(&mut place, meta));
    }

    /// Drops whatever is on its way to a group that leaves.
    pub fn remove(&self, group: GroupId) {
        let place = lock(&self.places).remove(&group);
        if let Some(place) = place {
            abandon(lock(&place).take());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::ids::{Index, LogPosition, Term};
    use althing_store::ops::{Command, Put};
    use althing_store::{ApplyItem, KeySpan, MemStore, Order, PageLimit, Sweep};

    const GROUP: GroupId = GroupId::FIRST_SHARD;

    /// A snapshot of one key, and what it covers.
    fn snapshot() -> (Vec<Bytes>, SnapshotMeta) {
        let source = Mvcc::open(MemStore::default(), GROUP).unwrap();
        let put = Put {
            key: Bytes::from_static(b"k"),
            value: Some(Bytes::from_static(b"v")),
            lease: Some(0),
            prev_kv: false,
        };
        let position = LogPosition {
            term: Term(1),
            index: Index(1),
        };
        let meta = SnapshotMeta {
            position,
            ..SnapshotMeta::default()
        };
        source.apply(&[ApplyItem::unstamped(Command::Put(put))], meta).unwrap();
        (source.export().unwrap().map(Result::unwrap).collect(), source.applied())
    }

    fn rows(engine: &MemStore) -> usize {
        let limit = PageLimit {
            rows: usize::MAX,
            bytes: usize::MAX,
        };
        engine.scan(&KeySpan::prefix(&[]), Order::Forward, limit).unwrap().len()
    }

    #[test]
    fn an_import_that_comes_to_nothing_leaves_nothing_in_the_engine() {
        let engine = MemStore::default();
        let store = Arc::new(Mvcc::open(engine.clone(), GROUP).unwrap());
        let imports = SnapshotImports::default();
        let (chunks, meta) = snapshot();
        let before = rows(&engine);
        let take_in = |transfer, chunks: &[Bytes]| {
            let find = |_| Some(Arc::clone(&store));
            let (number, _) = imports.begin(find, GROUP, (MemberId(2), transfer)).unwrap();
            for chunk in chunks {
                imports.chunk(GROUP, number, chunk, |_| true).unwrap();
            }
            assert!(rows(&engine) > before);
            number
        };
        let is_cleared = || {
            while store.compact_step().unwrap() == Sweep::More {}
            rows(&engine) == before
        };

        let number = take_in(1, &chunks);
        assert!(!imports.is_installing(GROUP));
        imports.end(GROUP, number, &meta, drop).unwrap();
        assert!(imports.is_installing(GROUP));
        imports.discard(GROUP, &meta);
        assert!(is_cleared(), "multi-Raft discarded it");

        let number = take_in(2, &chunks);
        let other = SnapshotMeta::default();
        assert!(imports.end(GROUP, number, &other, drop).is_err());
        assert!(is_cleared(), "it was not what its head said");

        // The head and the rows: a head alone writes nothing.
        let (partly, end) = (&chunks[..2], &chunks[2]);
        let number = take_in(3, partly);
        assert!(imports.chunk(GROUP, number, &chunks[0], |_| true).is_err());
        assert!(is_cleared(), "a chunk was refused");

        let number = take_in(4, partly);
        assert!(imports.chunk(GROUP, number, end, |_| false).is_err());
        assert!(is_cleared(), "the volume is full");
    }

    #[test]
    fn a_group_that_leaves_takes_no_snapshot_any_more_also_not_the_rest_of_one() {
        let (group, transfer) = (GroupId(7), (MemberId(1), 3));
        let store = Arc::new(Mvcc::open(MemStore::default(), group).unwrap());
        let first = store.export().unwrap().next_chunk().unwrap().unwrap();
        let imports = SnapshotImports::default();
        let find = |_| Some(Arc::clone(&store));
        let (number, _) = imports.begin(find, group, transfer).unwrap();
        imports.chunk(group, number, &first, |_| true).unwrap();
        // As the thread of the state machines lets a group go: it is not found any more, and then its import goes.
        imports.remove(group);
        let refused = imports.chunk(group, number, &first, |_| true).unwrap_err();
        assert_eq!(refused, "another snapshot took its place");
        let refused = imports.begin(|_| None, group, transfer).err().unwrap();
        assert_eq!(refused, "no shard 7 here");
    }
}
