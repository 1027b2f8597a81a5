//! The entry points of the fuzz targets `value_log` and `saved_index`.

pub use crate::sled_store::fuzz::value_log;

use crate::ops::{Command, Delete, KeyRange, Put, Range, Revision};
use crate::{
    ApplyItem, Batch, IndexSaving, KeySpan, Locks, MemStore, Mvcc, Order, Page, PageLimit, StateStore, StepLength,
    StoreError, Sweep,
};
use althing_raft::ids::GroupId;
use std::sync::LazyLock;

const GROUP: GroupId = GroupId::FIRST_SHARD;
const KEYS: [&str; 4] = ["a", "key", "key2", "z"];
/// Where the key of a slot's row has its kind.
const KIND_OFFSET: usize = 13;

/// A state, and the rows of its saved index: the header, chunks and a list of removals.
static SAVED: LazyLock<(MemStore, Page)> = LazyLock::new(|| saved_state().expect("memory does not fail"));

/// A part of an input is a length of one byte, and so many bytes.
pub(crate) fn take_part<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = *input.split_off_first()?;
    input.split_off(..usize::from(length))
}

#[cfg(test)]
pub(crate) fn join_parts<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let with_length = |part: &[u8]| [&[part.len().try_into().unwrap()], part].concat();
    parts.into_iter().flat_map(with_length).collect()
}

fn apply(mvcc: &Mvcc<MemStore>, command: Command) -> Result<(), StoreError> {
    let mut meta = mvcc.applied();
    meta.position.index = meta.position.index.next();
    mvcc.apply(&[ApplyItem::unstamped(command)], meta).map(drop)
}

fn put(key: &'static str) -> Command {
    Command::Put(Put {
        key: key.into(),
        value: Some("value".into()),
        lease: Some(0),
        prev_kv: false,
    })
}

fn saved_state() -> Result<(MemStore, Page), StoreError> {
    let store = MemStore::default();
    let mvcc = Mvcc::open(store.clone(), GROUP)?;
    KEYS.repeat(2).into_iter().try_for_each(|key| apply(&mvcc, put(key)))?;
    apply(
        &mvcc,
        Command::Delete(Delete {
            keys: KeyRange::Single("z".into()),
            prev_kv: false,
        }),
    )?;
    while mvcc.compact_step_with(IndexSaving::Often, StepLength::Short)? == Sweep::More {}
    apply(&mvcc, Command::Compact(Revision(7)))?;
    while mvcc.compact_step()? == Sweep::More {}
    apply(&mvcc, put("key"))?;
    let all = PageLimit {
        rows: usize::MAX,
        bytes: usize::MAX,
    };
    let mut rows = store.scan(&KeySpan::prefix(&[]), Order::Forward, all)?;
    rows.retain(|(key, _)| key.get(KIND_OFFSET) == Some(&b'I'));
    Ok((store, rows))
}

/// Whether a state opens and can be read, with the parts of the input as the rows of its saved index.
#[must_use]
pub fn saved_index(mut input: &[u8]) -> bool {
    let (store, mut batch) = (SAVED.0.fork(), Batch::default());
    for (key, _) in &SAVED.1 {
        match take_part(&mut input) {
            Some(row) => batch.put(key.clone(), row.to_vec()),
            None => batch.delete(key.clone()),
        }
    }
    let Ok(mvcc) = store.apply(batch).and_then(|()| Mvcc::open(store, GROUP)) else {
        return false;
    };
    let read = |key: &'static str| mvcc.range_with(&Range::of(KeyRange::Single(key.into())), Locks::Ignore);
    KEYS.into_iter().all(|key| read(key).is_ok())
}

#[cfg(test)]
#[path = "../../fuzz/seeded.rs"]
pub(crate) mod seeded;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mutated_saved_index_is_refused_or_readable() {
        assert!(SAVED.1.len() >= 3);
        let seed = join_parts(SAVED.1.iter().map(|(_, row)| &row[..]));
        seeded::run("saved_index", &[seed], saved_index);
    }
}
