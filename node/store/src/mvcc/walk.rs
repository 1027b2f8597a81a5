//! Visits all rows of a span in the engine.

use crate::error::StoreError;
use crate::mvcc::successor;
use crate::state::{KeySpan, PageLimit, StateStore};
use bytes::Bytes;
use std::sync::mpsc::sync_channel;
use std::thread;

/// Pages that are visited before a second thread reads ahead: most of a thousand shards have fewer, and need no thread.
const ALONE_PAGES: usize = 2;
/// Pages that the second thread may be ahead, with 32 MiB at most.
const AHEAD_PAGES_MAX: usize = 8;

type Scanned<V> = Result<Vec<(Bytes, V)>, StoreError>;
/// Reads one page of rows, or of their heads.
type Scan<S, V> = fn(&S, &KeySpan, PageLimit) -> Scanned<V>;

/// The pages of a span. An error is the last one.
fn pages<S, V>(store: &S, scan: Scan<S, V>, span: KeySpan) -> impl Iterator<Item = Scanned<V>> {
    let mut rest = Some(span);
    std::iter::from_fn(move || {
        let span = rest.take()?;
        let page = scan(store, &span, PageLimit::WALK);
        if let Ok(page) = &page {
            let start = successor(&page.last()?.0);
            rest = Some(KeySpan { start, ..span });
        }
        Some(page)
    })
}

fn visit_all<V>(
    mut pages: impl Iterator<Item = Scanned<V>>,
    visit: &mut impl FnMut(Bytes, V) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    pages.try_for_each(|page| page?.into_iter().try_for_each(|(key, value)| visit(key, value)))
}

/// Visits the rows in order, on this thread. If the span is long and the engine [`StateStore::READS_AHEAD`], a second
/// thread reads them meanwhile. `visit` must copy what it keeps of a packed row, or the whole pack stays in memory.
pub(crate) fn walk<S: StateStore>(
    store: &S,
    span: KeySpan,
    visit: impl FnMut(Bytes, Bytes) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    walk_by(store, S::scan_uncopied, span, visit)
}

fn walk_by<S: StateStore, V: Send>(
    store: &S,
    scan: Scan<S, V>,
    span: KeySpan,
    mut visit: impl FnMut(Bytes, V) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut pages = pages(store, scan, span).peekable();
    visit_all(pages.by_ref().take(ALONE_PAGES), &mut visit)?;
    if S::READS_AHEAD && pages.peek().is_some() {
        let unread = &mut pages;
        thread::scope(|scope| {
            let (sender, read) = sync_channel(AHEAD_PAGES_MAX);
            // The thread ends when `visit` has failed. If it cannot be started, `read` is empty and all pages are left.
            let _ = thread::Builder::new()
                .name("read-ahead".to_owned())
                .spawn_scoped(scope, move || unread.all(|page| sender.send(page).is_ok()));
            visit_all(read.into_iter(), &mut visit)
        })?;
    }
    visit_all(pages, &mut visit)
}

/// As [`walk`], around damaged values that can be repaired. Returns the keys that those are stored under.
pub(crate) fn walk_intact<S: StateStore, V: Send>(
    store: &S,
    scan: Scan<S, V>,
    span: KeySpan,
    mut visit: impl FnMut(Bytes, V) -> Result<(), StoreError>,
) -> Result<Vec<Bytes>, StoreError> {
    let (mut left, mut damaged) = (vec![span], Vec::new());
    while let Some(span) = left.pop() {
        let mut last = None;
        let walked = walk_by(store, scan, span.clone(), |key, value| {
            visit(last.insert(key).clone(), value)
        });
        let Err(StoreError::DamagedValue { span: gap, .. }) = walked else {
            walked?;
            continue;
        };
        left.extend(gap.end.map(|start| KeySpan { start, end: span.end }));
        // The page that failed may have had intact rows.
        let start = last.map_or(span.start, |last| successor(&last));
        left.push(KeySpan {
            start,
            end: Some(gap.start.clone()),
        });
        damaged.push(gap.start);
    }
    Ok(damaged)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Batch;
    use crate::{SledOptions, SledStore};

    #[test]
    fn a_long_span_is_visited_in_order_and_an_error_ends_the_thread_that_reads_ahead() {
        let folder = tempfile::tempdir().unwrap();
        let options = SledOptions { cache_bytes: 8 << 20 };
        let store = SledStore::open(folder.path(), options).unwrap().0;
        let rows = (ALONE_PAGES + AHEAD_PAGES_MAX + 4) * PageLimit::WALK.rows;
        let key = |number: usize| Bytes::from(format!("k{number:08}"));
        for first in (0..rows).step_by(PageLimit::WALK.rows) {
            let mut batch = Batch::default();
            batch.run((first..first + PageLimit::WALK.rows).map(|number| (key(number), Bytes::new())));
            store.apply(batch).unwrap();
        }
        for fails_at in [ALONE_PAGES * PageLimit::WALK.rows + 1, rows] {
            let mut visited = 0;
            let walked = walk(&store, KeySpan::prefix(b"k"), |found, _| {
                assert_eq!(found, key(visited));
                if visited == fails_at {
                    return Err(StoreError::Locked {
                        dir: folder.path().into(),
                    });
                }
                visited += 1;
                Ok(())
            });
            assert_eq!((visited, walked.is_ok()), (fails_at, fails_at == rows));
        }
    }
}
