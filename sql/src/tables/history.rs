//! The table `history`, and the function `changes`: every change of a key that the store still knows.

use super::columns::{Column, Of};
use super::{Asked, KEY, Partition, Source, partitioned};
use crate::decode;
use crate::error::Error;
use crate::filter::{self, Interval, Key, Position};
use crate::store::{Entry, Moment, Span, View};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use futures::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;

const REVISION: &str = "revision";
const TIME: &str = "time";

/// The changes of a store.
#[derive(Debug)]
pub(super) struct History {
    /// `None`: all that the store knows.
    pub(super) between: Option<(Moment, Moment)>,
}

/// A change of a key.
pub(super) struct Change {
    /// The key after it.
    entry: Entry,
    /// When it had happened at the latest, in seconds since 1970, if that was noted.
    noted: Option<i64>,
}

/// When an object of Kubernetes was written, as it says itself.
fn written_at(change: &Change) -> Option<i64> {
    decode::written_at(&decode::object(change.entry.value.as_deref()?)?)
}

impl Source for History {
    type Row = Change;

    const COLUMNS: &'static [Column<Change>] = &[
        Column {
            name: REVISION,
            of: Of::Number(|change| Some(change.entry.mod_revision)),
        },
        Column {
            name: TIME,
            of: Of::Time(|change| written_at(change).or(change.noted)),
        },
        Column {
            name: "operation",
            of: Of::Text(|change| Some(if change.entry.is_deleted() { "delete" } else { "put" }.to_owned())),
        },
        Column {
            name: KEY,
            of: Of::Text(|change| Some(decode::text(&change.entry.key))),
        },
        Column {
            name: "value",
            of: Of::Text(|change| change.entry.value.as_deref().map(decode::text)),
        },
        Column {
            name: "version",
            of: Of::Number(|change| Some(change.entry.version)),
        },
    ];

    fn applied(&self, filter: &Expr) -> TableProviderFilterPushDown {
        match filter::applied::<Key>(filter, KEY) {
            TableProviderFilterPushDown::Unsupported => filter::applied::<i64>(filter, REVISION),
            applied @ (TableProviderFilterPushDown::Exact | TableProviderFilterPushDown::Inexact) => applied,
        }
    }

    async fn read(&self, asked: &Asked, view: &Arc<View>) -> Result<Vec<Partition<Change>>, Error> {
        let ranges = filter::intervals::<Key>(&asked.filters, KEY);
        let (from, to) = self.between.unzip();
        let first = match from {
            None => i64::FIRST,
            Some(Moment::Revision(revision)) => revision,
            // What was there at that time is no change since.
            Some(Moment::Time(_)) => view.at(from, &ranges).await?.next(),
        };
        let all = Interval {
            start: first,
            end: Some(view.until(to, &ranges).await?.next()),
        };
        let revisions = filter::intervals::<i64>(&asked.filters, REVISION);
        let revisions = revisions.iter().map(|revisions| revisions.and(&all));
        let spans = revisions
            .filter(|revisions| !revisions.is_empty())
            .map(|revisions| Span {
                first: Some(revisions.start).filter(|start| *start > i64::FIRST || from.is_some()),
                last: revisions.end.unwrap_or(i64::MAX) - 1,
            });
        let spans: Vec<Span> = spans.collect();
        let marks = if asked.any(&[TIME]) {
            // Without marks, objects still say themselves when they were written.
            view.marks().await.unwrap_or_default()
        } else {
            Arc::default()
        };
        let read = move |view: &Arc<View>, pieces: &[_]| {
            let entries: Vec<_> = spans.iter().map(|span| view.changes(pieces, *span)).collect();
            let marks = Arc::clone(&marks);
            let change = move |entry: Entry| Change {
                noted: marks.time_of(entry.mod_revision),
                entry,
            };
            let entries = stream::iter(entries).flatten();
            entries
                .map_ok(move |page| page.into_iter().map(&change).collect())
                .boxed()
        };
        partitioned(view, ranges, read).await
    }
}
