//! Tables of another time, as functions: the moment stands in parentheses.

use super::diff::Diff;
use super::history::History;
use super::keys::Keys;
use super::resources::{Objects, Resources};
use super::{KEYS, table};
use crate::error::Error;
use crate::store::Moment;
use datafusion::catalog::{TableFunctionArgs, TableFunctionImpl, TableProvider};
use datafusion::error::Result;
use datafusion::logical_expr::Expr;
use std::sync::Arc;

/// What there is to call in FROM.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// The keys at a moment.
    KeysAt,
    /// The objects of a resource at a moment.
    ObjectsAt,
    /// The history between two moments.
    Changes,
    /// The keys that differ between two moments.
    Diff,
}

impl Kind {
    pub(super) const ALL: [Kind; 4] = [Kind::KeysAt, Kind::ObjectsAt, Kind::Changes, Kind::Diff];

    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::KeysAt => "keys_at",
            Kind::ObjectsAt => "objects_at",
            Kind::Changes => "changes",
            Kind::Diff => "diff",
        }
    }

    /// Its arguments, with an example.
    fn wants(self) -> &'static str {
        match self {
            Kind::KeysAt => "a revision or a time, and no parameter: keys AS OF 123, keys_at('2026-01-31T12:00:00Z')",
            Kind::ObjectsAt => "a revision or a time, and no parameter: pods AS OF 123, objects_at('pods', 123)",
            Kind::Changes => "two revisions or times: changes(123, 456), changes(now() - interval '1 hour', now())",
            Kind::Diff => "two revisions or times: diff(123, 456), diff(now() - interval '1 hour', now())",
        }
    }
}

/// The call that has a table at a moment, in SQL.
pub(crate) fn table_at(table: &str, moment: &str) -> String {
    if table == KEYS {
        return format!("{}({moment})", Kind::KeysAt.name());
    }
    format!("{}('{}', {moment})", Kind::ObjectsAt.name(), table.replace('\'', "''"))
}

/// A function of a session.
#[derive(Debug)]
pub(super) struct Function {
    pub(super) kind: Kind,
    pub(super) resources: Arc<Resources>,
}

impl Function {
    /// `None`: these are not its arguments.
    fn call(&self, arguments: &[Expr]) -> Option<Arc<dyn TableProvider>> {
        let resources = Arc::clone(&self.resources);
        Some(match (self.kind, arguments) {
            (Kind::KeysAt, [at]) => table(Keys {
                at: Some(Moment::of(at)?),
            }),
            (Kind::ObjectsAt, [Expr::Literal(resource, _), at]) => table(Objects {
                resources,
                name: resource.try_as_str().flatten()?.to_owned(),
                at: Some(Moment::of(at)?),
            }),
            (Kind::Changes, [first, last]) => table(History {
                between: Some((Moment::of(first)?, Moment::of(last)?)),
            }),
            (Kind::Diff, [old, new]) => table(Diff {
                resources,
                old: Moment::of(old)?,
                new: Moment::of(new)?,
            }),
            (Kind::KeysAt | Kind::ObjectsAt | Kind::Changes | Kind::Diff, _) => return None,
        })
    }
}

impl TableFunctionImpl for Function {
    fn call_with_args(&self, arguments: TableFunctionArgs) -> Result<Arc<dyn TableProvider>> {
        let wrong = || Error::Arguments {
            function: self.kind.name(),
            wants: self.kind.wants(),
        };
        Ok(self.call(arguments.exprs()).ok_or_else(wrong)?)
    }
}
