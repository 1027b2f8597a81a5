//! The table `keys`, and the function `keys_at`: every key with its value.

use super::columns::{Column, Of};
use super::{Asked, KEY, Partition, Source, partitioned};
use crate::decode;
use crate::error::Error;
use crate::filter::{self, Key};
use crate::store::{Entry, Moment, View, Wanted};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use std::sync::Arc;

const VALUE: &str = "value";

/// The keys of a store.
#[derive(Debug)]
pub(super) struct Keys {
    /// `None`: as they are now.
    pub(super) at: Option<Moment>,
}

impl Source for Keys {
    type Row = Entry;

    const COLUMNS: &'static [Column<Entry>] = &[
        Column {
            name: KEY,
            of: Of::Text(|entry| Some(decode::text(&entry.key))),
        },
        Column {
            name: VALUE,
            of: Of::Text(|entry| entry.value.as_deref().map(decode::text)),
        },
        Column {
            name: "create_revision",
            of: Of::Number(|entry| Some(entry.create_revision)),
        },
        Column {
            name: "mod_revision",
            of: Of::Number(|entry| Some(entry.mod_revision)),
        },
        Column {
            name: "version",
            of: Of::Number(|entry| Some(entry.version)),
        },
        Column {
            name: "lease",
            of: Of::Number(|entry| Some(entry.lease).filter(|lease| *lease != 0)),
        },
    ];

    fn applied(&self, filter: &Expr) -> TableProviderFilterPushDown {
        filter::applied::<Key>(filter, KEY)
    }

    async fn read(&self, asked: &Asked, view: &Arc<View>) -> Result<Vec<Partition<Entry>>, Error> {
        let ranges = filter::intervals::<Key>(&asked.filters, KEY);
        let wanted = Wanted {
            revision: view.at(self.at, &ranges).await?,
            values: asked.any(&[VALUE]),
            limit: asked.limit,
        };
        partitioned(view, ranges, move |view, pieces| view.entries(pieces, wanted)).await
    }
}
