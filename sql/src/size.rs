//! How large a statement is once each name of a `WITH` is replaced by its query. DataFusion walks that tree while it plans, and
//! the time limit cannot end the walk. Forty queries that each use the last one twice make 2^40 nodes. Pure.

use datafusion::sql::sqlparser::ast::{Expr, ObjectName, Query, Statement, Visit, Visitor};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::ptr;

/// Queries, tables and expressions of a statement: as many as the longest text can have without `WITH`.
const NODES_MAX: usize = 10_000;

pub(crate) fn is_too_large(statement: &Statement) -> bool {
    statement.visit(&mut Size::default()).is_break()
}

#[derive(Default)]
struct Size {
    nodes: usize,
    /// What `nodes` was at the start of each query that the walk is in.
    starts: Vec<usize>,
    /// The names that `WITH` gives to queries, by the addresses of the queries.
    names: BTreeMap<*const Query, String>,
    /// The nodes of the largest query of each name.
    named: BTreeMap<String, usize>,
}

impl Size {
    fn add(&mut self, nodes: usize) -> ControlFlow<()> {
        self.nodes += nodes;
        if self.nodes > NODES_MAX {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

impl Visitor for Size {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
            let name = cte.alias.name.value.to_lowercase();
            self.names.insert(ptr::from_ref(&*cte.query), name);
        }
        self.starts.push(self.nodes);
        self.add(1)
    }

    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        let start = self.starts.pop().unwrap_or_default();
        if let Some(name) = self.names.remove(&ptr::from_ref(query)) {
            let largest = self.named.entry(name).or_default();
            *largest = (self.nodes - start).max(*largest);
            // The query counts where its name is used.
            self.nodes = start;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, table: &ObjectName) -> ControlFlow<()> {
        let parts: Vec<_> = table
            .0
            .iter()
            .filter_map(|part| part.as_ident())
            .map(|part| part.value.to_lowercase())
            .collect();
        let nodes = self.named.get(&parts.join(".")).copied();
        self.add(nodes.unwrap_or(1))
    }

    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.add(1)
    }
}
