//! The function `diff`: the keys that differ between two moments, and how. Both moments are read side by side in the order of
//! their keys, so nothing is kept in memory.

use super::columns::{Column, Of};
use super::resources::{NAMESPACE, Resource, Resources};
use super::{Asked, KEY, Partition, Source, partitioned};
use crate::decode;
use crate::error::Error;
use crate::filter::{self, Interval, Key};
use crate::store::{Entry, Moment, Pages, Read, View, Wanted};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use futures::TryStreamExt;
use std::cmp::Ordering;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

const HOW: &str = "how";
const OLD_VALUE: &str = "old_value";
const NEW_VALUE: &str = "new_value";

/// The difference of two moments.
#[derive(Debug)]
pub(super) struct Diff {
    pub(super) resources: Arc<Resources>,
    pub(super) old: Moment,
    pub(super) new: Moment,
}

/// A key that differs. It is there at one of the moments at least.
pub(super) struct Difference {
    key: String,
    /// Its resource, namespace and name, if it is the key of an object.
    object: Option<(String, Option<String>, String)>,
    old: Option<Entry>,
    new: Option<Entry>,
}

fn value(entry: &Option<Entry>) -> Option<&[u8]> {
    entry.as_ref()?.value.as_deref()
}

impl Difference {
    fn change(&self) -> &'static str {
        match (&self.old, &self.new) {
            (None, _) => "created",
            (_, None) => "deleted",
            (Some(old), Some(new)) if old.create_revision == new.create_revision => "updated",
            (Some(_), Some(_)) => "replaced",
        }
    }

    fn how(&self) -> Option<String> {
        let (old, new) = (decode::object(value(&self.old)?)?, decode::object(value(&self.new)?)?);
        Some(decode::differences(old, new).join("; "))
    }
}

impl Source for Diff {
    type Row = Difference;

    const COLUMNS: &'static [Column<Difference>] = &[
        Column {
            name: KEY,
            of: Of::Text(|row| Some(row.key.clone())),
        },
        Column {
            name: "resource",
            of: Of::Text(|row| Some(row.object.as_ref()?.0.clone())),
        },
        Column {
            name: NAMESPACE,
            of: Of::Text(|row| row.object.as_ref()?.1.clone()),
        },
        Column {
            name: "name",
            of: Of::Text(|row| Some(row.object.as_ref()?.2.clone())),
        },
        Column {
            name: "change",
            of: Of::Text(|row| Some(row.change().to_owned())),
        },
        Column {
            name: HOW,
            of: Of::Text(Difference::how),
        },
        Column {
            name: "old_revision",
            of: Of::Number(|row| Some(row.old.as_ref()?.mod_revision)),
        },
        Column {
            name: "new_revision",
            of: Of::Number(|row| Some(row.new.as_ref()?.mod_revision)),
        },
        Column {
            name: OLD_VALUE,
            of: Of::Text(|row| value(&row.old).map(decode::text)),
        },
        Column {
            name: NEW_VALUE,
            of: Of::Text(|row| value(&row.new).map(decode::text)),
        },
    ];

    fn applied(&self, filter: &Expr) -> TableProviderFilterPushDown {
        filter::narrows(filter, &[KEY, NAMESPACE])
    }

    async fn read(&self, asked: &Asked, view: &Arc<View>) -> Result<Vec<Partition<Difference>>, Error> {
        let mut ranges = filter::intervals::<Key>(&asked.filters, KEY);
        let registry = Arc::clone(&self.resources.registry);
        // With a filter of keys, the user may be allowed to read no others.
        let namespaces = filter::listed(&asked.filters, NAMESPACE).filter(|_| ranges == [Interval::all()]);
        if namespaces.is_some() {
            ranges = vec![Interval::beginning_with(&*registry)];
        }
        let revisions = [
            view.at(Some(self.old), &ranges).await?,
            view.until(Some(self.new), &ranges).await?,
        ];
        if let Some(namespaces) = namespaces {
            let mut folders = BTreeSet::new();
            for revision in revisions {
                for resource in self.resources.find(view, revision).await?.values() {
                    folders.extend(namespaces.iter().map(|namespace| resource.folder_of(namespace)));
                }
            }
            ranges = folders.into_iter().map(Interval::beginning_with).collect();
        }
        let values = asked.any(&[HOW, OLD_VALUE, NEW_VALUE]);
        let read = move |view: &Arc<View>, pieces: &[_]| {
            let [old, new] = revisions.map(|revision| {
                let limit = None;
                Side::of(view.entries(
                    pieces,
                    Wanted {
                        revision,
                        values,
                        limit,
                    },
                ))
            });
            let registry = Arc::clone(&registry);
            Comparison { registry, old, new }.pages()
        };
        partitioned(view, ranges, read).await
    }
}

/// The keys at one of the moments.
struct Side {
    /// `None`: all have come.
    pages: Option<Pages<Entry>>,
    come: VecDeque<Entry>,
}

impl Side {
    fn of(pages: Pages<Entry>) -> Self {
        Self {
            pages: Some(pages),
            come: VecDeque::new(),
        }
    }

    /// Whether the next key is still to come.
    fn waits(&self) -> bool {
        self.come.is_empty() && self.pages.is_some()
    }

    async fn fill(&mut self) -> Result<(), Error> {
        if let Some(pages) = self.pages.as_mut().filter(|_| self.come.is_empty()) {
            match pages.try_next().await? {
                Some(page) => self.come = page.into(),
                None => self.pages = None,
            }
        }
        Ok(())
    }
}

/// A read of both moments.
struct Comparison {
    registry: Arc<str>,
    old: Side,
    new: Side,
}

impl Comparison {
    fn difference(&self, old: Option<Entry>, new: Option<Entry>) -> Option<Difference> {
        if old.as_ref().map(|old| old.mod_revision) == new.as_ref().map(|new| new.mod_revision) {
            return None;
        }
        let key = decode::text(&old.as_ref().or(new.as_ref())?.key);
        let object = Resource::of(&self.registry, &key).map(|resource| {
            let (namespace, name) = resource.names(key.as_bytes());
            (resource.name, namespace, name)
        });
        Some(Difference { key, object, old, new })
    }
}

impl Read for Comparison {
    type Row = Difference;

    async fn next(&mut self) -> Result<Option<Vec<Difference>>, Error> {
        futures::try_join!(self.old.fill(), self.new.fill())?;
        let mut found = Vec::new();
        while !self.old.waits() && !self.new.waits() {
            let order = match (self.old.come.front(), self.new.come.front()) {
                (None, None) => return Ok(Some(found).filter(|found| !found.is_empty())),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(old), Some(new)) => old.key.cmp(&new.key),
            };
            let old = self.old.come.pop_front_if(|_| order.is_le());
            let new = self.new.come.pop_front_if(|_| order.is_ge());
            found.extend(self.difference(old, new));
        }
        Ok(Some(found))
    }
}
