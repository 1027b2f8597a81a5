//! The statements of a client: questions, and what it says about its connection. All others are refused.

use super::Connection;
use super::rows::{Deadline, Delivery};
use crate::error::Error;
use crate::language;
use crate::session::{self, is_question};
use async_trait::async_trait;
use datafusion::common::ParamValues;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use datafusion::prelude::SessionContext;
use datafusion::sql::parser;
use datafusion::sql::sqlparser::ast::{ContextModifier, Set, Statement};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser as SqlParser;
use datafusion_postgres::datafusion_pg_catalog::sql::PostgresCompatibilityParser;
use datafusion_postgres::hooks::HookClient;
use datafusion_postgres::hooks::set_show::SetShowHook;
use datafusion_postgres::hooks::transactions::TransactionStatementHook;
use datafusion_postgres::pgwire::api::portal::{Format, Portal, PortalExecutionState};
use datafusion_postgres::pgwire::api::query::{ExtendedQueryHandler, SimpleQueryHandler};
use datafusion_postgres::pgwire::api::results::{FieldInfo, Response, Tag};
use datafusion_postgres::pgwire::api::stmt::QueryParser;
use datafusion_postgres::pgwire::api::store::{Entry, PortalStore};
use datafusion_postgres::pgwire::api::{ClientInfo, ClientPortalStore, DEFAULT_NAME, Type};
use datafusion_postgres::pgwire::error::{PgWireError, PgWireResult};
use datafusion_postgres::pgwire::messages::PgWireBackendMessage;
use datafusion_postgres::pgwire::messages::extendedquery::{Execute, PortalSuspended};
use datafusion_postgres::{DfSessionService, Parser, QueryHook};
use futures::{Sink, SinkExt, TryStreamExt};
use std::fmt::Debug;
use std::sync::Arc;

/// The setting by which a client asks for the values of Secrets.
const SHOW_SECRETS: &str = "show_secrets";
/// Rows that pgwire collects before it sends them. Left to itself, it would collect all rows of a prepared statement.
const FETCH_ROWS: usize = 256;

/// Answers the statements of a connection.
#[derive(Clone)]
pub(super) struct Statements(pub(super) Arc<Connection>);

fn parse(sql: &str) -> Result<Vec<Statement>, Error> {
    let plain = language::plain(sql)?;
    // That parser makes the questions of psql and others about the catalog work at any price: it replaces some subqueries by NULL.
    if plain.is_about_catalog {
        return Ok(PostgresCompatibilityParser::new().parse(&plain.text)?);
    }
    Ok(SqlParser::parse_sql(&PostgreSqlDialect {}, &plain.text)?)
}

async fn plan(context: &SessionContext, statement: &Statement) -> Result<LogicalPlan, Error> {
    session::plan(context, parser::Statement::Statement(Box::new(statement.clone()))).await
}

/// One run of a statement.
struct Run {
    connection: Arc<Connection>,
    delivery: Delivery,
}

impl Run {
    async fn answer(
        &self,
        statement: &Statement,
        parameters: Option<&ParamValues>,
        context: &SessionContext,
        client: &mut dyn HookClient,
    ) -> PgWireResult<Response> {
        if matches!(statement, Statement::Rollback { .. }) {
            // Postgres would take back a SET of this transaction, and pools rely on that.
            self.connection.session()?.store.show_secrets(false);
        }
        let transactions = TransactionStatementHook;
        if let Some(answer) = transactions.handle_simple_query(statement, context, client).await {
            return answer;
        }
        if let Some(tag) = self.setting(statement, client)? {
            return Ok(Response::Execution(Tag::new(tag)));
        }
        if let Some(answer) = SetShowHook.handle_simple_query(statement, context, client).await {
            return answer;
        }
        // A prepared statement is planned again each time, because `now()` in `AS OF` has changed.
        let mut plan = plan(context, statement).await?;
        if let Some(parameters) = parameters {
            plan = plan.replace_params_with_values(parameters).map_err(Error::from)?;
        }
        Ok(Response::Query(self.delivery.answer(context, plan).await?))
    }

    /// Carries out what the library does not know, and returns the tag of the answer; `None`: the statement is something else.
    fn setting(&self, statement: &Statement, client: &dyn HookClient) -> PgWireResult<Option<&'static str>> {
        let session = self.connection.session()?;
        if let Statement::Set(Set::SingleAssignment {
            scope,
            variable,
            values,
            ..
        }) = statement
            && variable.to_string().eq_ignore_ascii_case(SHOW_SECRETS)
        {
            if matches!(scope, Some(ContextModifier::Local)) {
                let why =
                    "show_secrets does not end with a transaction\n  set it without LOCAL, and set it off afterwards";
                return Err(Error::Flags(why).into());
            }
            let value = values.first().map(|value| value.to_string().to_lowercase());
            let shows = match value.as_deref().unwrap_or_default().trim_matches('\'') {
                "on" | "true" | "yes" | "1" => true,
                "off" | "false" | "no" | "0" | "default" => false,
                _ => return Err(Error::Flags("show_secrets is on or off").into()),
            };
            if shows && !self.connection.may_show_secrets(session) {
                return Err(Error::Secrets.into());
            }
            session.store.show_secrets(shows);
            Ok(Some("SET"))
        } else if matches!(statement, Statement::Set(_)) && statement.to_string().to_lowercase().contains("datafusion")
        {
            // A setting of DataFusion could lift a limit.
            Err(Error::ReadOnly.into())
        } else if let Statement::Deallocate { name, .. } = statement {
            client.portal_store().rm_statement(&name.value);
            Ok(Some("DEALLOCATE"))
        } else if matches!(statement, Statement::Discard { .. }) {
            // A pool says so before it hands the connection to its next user.
            session.store.show_secrets(false);
            Ok(Some("DISCARD ALL"))
        } else if matches!(statement, Statement::Reset(_)) {
            session.store.show_secrets(false);
            Ok(Some("RESET"))
        } else {
            Ok(None)
        }
    }
}

/// As a hook, a run gets the parameters of a prepared statement from the library.
#[async_trait]
impl QueryHook for Run {
    async fn handle_simple_query(
        &self,
        statement: &Statement,
        context: &SessionContext,
        client: &mut dyn HookClient,
    ) -> Option<PgWireResult<Response>> {
        Some(self.answer(statement, None, context, client).await)
    }

    async fn handle_extended_parse_query(
        &self,
        _: &Statement,
        _: &SessionContext,
        _: &(dyn ClientInfo + Send + Sync),
    ) -> Option<PgWireResult<LogicalPlan>> {
        None
    }

    async fn handle_extended_query(
        &self,
        statement: &Statement,
        _: &LogicalPlan,
        parameters: &ParamValues,
        context: &SessionContext,
        client: &mut dyn HookClient,
    ) -> Option<PgWireResult<Response>> {
        Some(self.answer(statement, Some(parameters), context, client).await)
    }
}

impl Statements {
    fn deadline(&self, client: &impl ClientInfo) -> Deadline {
        Deadline::after(self.0.server.cli.limits.time(), client)
    }

    fn run(&self, client: &impl ClientInfo, format: Format, deadline: Deadline) -> PgWireResult<(Run, SessionContext)> {
        let run = Run {
            connection: Arc::clone(&self.0),
            delivery: Delivery::to(client, format, deadline),
        };
        Ok((run, self.0.session()?.statement().0))
    }
}

#[async_trait]
impl SimpleQueryHandler for Statements {
    async fn do_query<C>(&self, client: &mut C, query: &str) -> PgWireResult<Vec<Response>>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        self.0.session()?;
        let mut answers = Vec::new();
        for statement in parse(query)? {
            let deadline = self.deadline(client);
            let (run, context) = self.run(client, Format::UnifiedText, deadline)?;
            match deadline.keep(run.answer(&statement, None, &context, client)).await {
                Ok(answer) => answers.push(answer),
                Err(error) => {
                    answers.push(Response::Error(Box::new(error.into())));
                    break;
                }
            }
        }
        if answers.is_empty() {
            answers.push(Response::EmptyQuery);
        }
        Ok(answers)
    }
}

#[async_trait]
impl QueryParser for Statements {
    type Statement = <Parser as QueryParser>::Statement;

    async fn parse_sql<C>(&self, client: &C, sql: &str, _: &[Option<Type>]) -> PgWireResult<Option<Self::Statement>>
    where
        C: ClientInfo + Unpin + Send + Sync,
    {
        let (context, _) = self.0.session()?.statement();
        let mut statements = parse(sql)?;
        let Some(statement) = statements.pop() else {
            return Ok(None);
        };
        if !statements.is_empty() {
            return Err(Error::SeveralStatements.into());
        }
        // This plan only says which parameters and columns there are.
        let plan = if is_question(&statement) {
            let planned = async { Ok(plan(&context, &statement).await?) };
            self.deadline(client).keep(planned).await?
        } else if let Some(plan) = SetShowHook
            .handle_extended_parse_query(&statement, &context, client)
            .await
        {
            plan?
        } else {
            LogicalPlanBuilder::empty(false).build().map_err(Error::from)?
        };
        Ok(Some((sql.to_owned(), Some((statement, plan)))))
    }

    fn get_parameter_types(&self, statement: &Self::Statement) -> PgWireResult<Vec<Type>> {
        self.0.server.types.get_parameter_types(statement)
    }

    fn get_result_schema(&self, statement: &Self::Statement, format: Option<&Format>) -> PgWireResult<Vec<FieldInfo>> {
        self.0.server.types.get_result_schema(statement, format)
    }
}

#[async_trait]
impl ExtendedQueryHandler for Statements {
    type Statement = <Parser as QueryParser>::Statement;
    type QueryParser = Self;

    fn query_parser(&self) -> Arc<Self> {
        Arc::new(self.clone())
    }

    async fn do_query<C>(&self, client: &mut C, portal: &Portal<Self::Statement>, rows: usize) -> PgWireResult<Response>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let deadline = self.deadline(client);
        let (run, context) = self.run(client, portal.result_column_format.clone(), deadline)?;
        let service = DfSessionService::new_with_hooks(Arc::new(context), vec![Arc::new(run)]);
        let answer = ExtendedQueryHandler::do_query(&service, client, portal, rows);
        deadline.keep(answer).await
    }

    async fn on_execute<C>(&self, client: &mut C, message: Execute) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Self::Statement>,
        C::Error: Debug,
        PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
    {
        let asks = |portal: &Portal<Self::Statement>| {
            let (_, parsed) = &portal.statement.statement;
            parsed.as_ref().is_some_and(|(statement, _)| is_question(statement))
        };
        let name = message.name.as_deref().unwrap_or(DEFAULT_NAME);
        let portal = match ClientPortalStore::portal_store(client).get_portal(name) {
            Some(Entry::Value(portal)) if asks(&portal) => portal,
            Some(Entry::Value(_) | Entry::Empty) | None => {
                return self._on_execute(client, Execute::new(message.name, 0)).await;
            }
        };
        let is_new = matches!(*portal.state().lock().await, PortalExecutionState::Initial);
        if is_new && let Response::Query(answer) = ExtendedQueryHandler::do_query(self, client, &portal, 0).await? {
            portal.start(answer).await;
        }
        let wanted = usize::try_from(message.max_rows).ok().filter(|rows| *rows > 0);
        let (wanted, mut sent) = (wanted.unwrap_or(usize::MAX), 0);
        while sent < wanted {
            let mut fetched = portal.fetch(FETCH_ROWS.min(wanted - sent)).await?;
            while let Some(row) = fetched.response.data_rows.try_next().await? {
                client.feed(PgWireBackendMessage::DataRow(row)).await?;
                sent += 1;
            }
            if !fetched.suspended {
                let tag = Tag::new("SELECT").with_rows(sent);
                return Ok(client.send(PgWireBackendMessage::CommandComplete(tag.into())).await?);
            }
        }
        let suspended = PgWireBackendMessage::PortalSuspended(PortalSuspended::new());
        Ok(client.send(suspended).await?)
    }
}
