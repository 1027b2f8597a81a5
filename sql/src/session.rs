//! Sessions: what a client can ask. Each client has one, and each statement a copy of it.

use crate::error::Error;
use crate::limits::{Budget, JoinsYield, UNBOUNDED_FUNCTIONS};
use crate::memory::session_runtime;
use crate::size::is_too_large;
use crate::store::{Store, View};
use crate::tables::Tables;
use datafusion::arrow::datatypes::DataType;
use datafusion::config::Dialect;
use datafusion::execution::SessionStateBuilder;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::prelude::{SQLOptions, SessionConfig, SessionContext};
use datafusion::sql::parser;
use datafusion::sql::sqlparser::ast::Statement;
use datafusion_functions_json::functions::json_union_to_text;
use std::sync::Arc;

/// The database and the schema that clients of Postgres see.
pub(crate) const DATABASE: &str = "althing";
pub(crate) const SCHEMA: &str = "public";

/// The tables and functions of one client.
pub(crate) struct Session {
    pub(crate) context: SessionContext,
    pub(crate) store: Arc<Store>,
}

impl Session {
    /// `registry` is what the keys of Kubernetes' objects begin with.
    pub(crate) fn open(store: Store, registry: &str, budget: &Budget) -> Result<Self, Error> {
        let mut config = SessionConfig::new()
            .with_default_catalog_and_schema(DATABASE, SCHEMA)
            .with_information_schema(true);
        config.options_mut().sql_parser.dialect = Dialect::PostgreSQL;
        let state = SessionStateBuilder::new()
            .with_config(config)
            .with_runtime_env(session_runtime(&budget.runtime)?)
            .with_default_features()
            .with_physical_optimizer_rule(Arc::new(JoinsYield));
        let mut context = SessionContext::new_with_state(state.build());
        let store = Arc::new(store);
        let tables = Tables::new(Arc::clone(&store), registry, budget.time);
        for (name, function) in tables.functions() {
            context.register_udtf(name, function);
        }
        let database = context.catalog(DATABASE);
        let database = database.expect("invariant: a new session has its default catalog");
        database.register_schema(SCHEMA, Arc::new(tables))?;
        datafusion_functions_json::register_all(&mut context)?;
        for function in UNBOUNDED_FUNCTIONS {
            context.deregister_udf(function);
        }
        Ok(Self { context, store })
    }

    /// The context for one statement, whose tables share a view. What the statement sets ends with it.
    pub(crate) fn statement(&self) -> (SessionContext, Arc<View>) {
        let (mut state, view) = (self.context.state(), View::of(&self.store));
        state.config_mut().set_extension(Arc::clone(&view));
        (SessionContext::new_with_state(state), view)
    }
}

/// Whether a statement only asks, by its first words. [`plan`] also looks at the rest.
pub(crate) fn is_question(statement: &Statement) -> bool {
    if let Statement::Explain { statement, .. } = statement {
        return is_question(statement);
    }
    matches!(
        statement,
        Statement::Query(_)
            | Statement::ExplainTable { .. }
            | Statement::ShowTables { .. }
            | Statement::ShowColumns { .. }
            | Statement::ShowFunctions { .. }
    )
}

/// Plans a question. Other statements are refused: they could read or write the files of this machine.
pub(crate) async fn plan(context: &SessionContext, statement: parser::Statement) -> Result<LogicalPlan, Error> {
    if matches!(&statement, parser::Statement::Statement(inner) if !is_question(inner)) {
        return Err(Error::ReadOnly);
    }
    if matches!(&statement, parser::Statement::Statement(inner) if is_too_large(inner)) {
        return Err(Error::LongText);
    }
    checked(context.state().statement_to_plan(statement).await?)
}

/// The plan of a question, with columns that clients and files can take.
pub(crate) fn checked(plan: LogicalPlan) -> Result<LogicalPlan, Error> {
    let questions = SQLOptions::new()
        .with_allow_ddl(false)
        .with_allow_dml(false)
        .with_allow_statements(false);
    questions.verify_plan(&plan).map_err(|_| Error::ReadOnly)?;
    // `->` gives a union of JSON's types, which neither Postgres nor Parquet has.
    let is_json = |holds: &DataType| matches!(holds, DataType::Union(..));
    if !plan.schema().fields().iter().any(|field| is_json(field.data_type())) {
        return Ok(plan);
    }
    let columns = plan.schema().iter().map(|(table, field)| {
        let column = Expr::Column((table, field).into());
        if is_json(field.data_type()) {
            json_union_to_text(column).alias_qualified(table.cloned(), field.name())
        } else {
            column
        }
    });
    let columns: Vec<Expr> = columns.collect();
    Ok(LogicalPlanBuilder::from(plan).project(columns)?.build()?)
}
