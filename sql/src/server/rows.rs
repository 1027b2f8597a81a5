//! The rows of an answer on their way to a client. A task of its own computes them. So the time limit frees the memory of a
//! statement also if its client does not read.

use crate::error::Error;
use crate::memory::MemoryBaseline;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::LogicalPlan;
use datafusion::prelude::SessionContext;
use datafusion_postgres::arrow_pg::datatypes::df::encode_dataframe;
use datafusion_postgres::pgwire::api::portal::Format;
use datafusion_postgres::pgwire::api::results::QueryResponse;
use datafusion_postgres::pgwire::api::{ClientInfo, ConnectionHandle};
use datafusion_postgres::pgwire::error::{PgWireError, PgWireResult};
use datafusion_postgres::pgwire::messages::data::DataRow;
use datafusion_postgres::pgwire::types::format::FormatOptions;
use futures::channel::mpsc;
use futures::stream::{self, BoxStream};
use futures::{SinkExt, StreamExt, TryStreamExt};
use std::future::{pending, ready};
use std::mem;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// Rows that wait for the client: enough that the two tasks seldom wake each other.
const WAITING_MAX: usize = 64;
/// Where `datafusion-postgres` notes the client's `SET statement_timeout`.
const CLIENT_LIMIT: &str = "statement_timeout_ms";

type Rows = BoxStream<'static, PgWireResult<DataRow>>;

/// The end of a statement's time.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    begun: Instant,
    limit: Duration,
}

impl Deadline {
    /// For a statement that begins now. Its client may have set a shorter limit.
    pub(super) fn after(limit: Duration, client: &impl ClientInfo) -> Self {
        let own = client.metadata().get(CLIENT_LIMIT).and_then(|own| own.parse().ok());
        Self {
            begun: Instant::now(),
            limit: own.map_or(limit, |own| limit.min(Duration::from_millis(own))),
        }
    }

    pub(super) async fn keep<T>(self, work: impl Future<Output = PgWireResult<T>>) -> PgWireResult<T> {
        let done = timeout_at(self.begun + self.limit, work).await;
        done.unwrap_or_else(|_| Err(Error::TooLong(self.limit).into()))
    }
}

/// How the answer to a question is sent.
pub(super) struct Delivery {
    format: Format,
    options: Arc<FormatOptions>,
    deadline: Deadline,
    /// Hears when the client cancels.
    connection: Option<Arc<ConnectionHandle>>,
}

impl Delivery {
    pub(super) fn to(client: &impl ClientInfo, format: Format, deadline: Deadline) -> Self {
        Self {
            format,
            options: Arc::new(FormatOptions::from_client_metadata(client.metadata())),
            deadline,
            connection: client
                .session_extensions()
                .get::<Arc<ConnectionHandle>>()
                .as_deref()
                .cloned(),
        }
    }

    /// The answer to a question. Its rows are computed from the moment when the first one is taken.
    pub(super) async fn answer(&self, context: &SessionContext, plan: LogicalPlan) -> PgWireResult<QueryResponse> {
        let baseline = MemoryBaseline::of(context);
        let rows = context.execute_logical_plan(plan).await.map_err(Error::from)?;
        let answer = encode_dataframe(rows, &self.format, Some(Arc::clone(&self.options))).await;
        let mut answer = answer.map_err(explained)?;
        let rows = mem::replace(&mut answer.data_rows, stream::empty().boxed());
        let (deadline, connection) = (self.deadline, self.connection.clone());
        let rows = stream::once(async move { computed(rows, deadline, connection, baseline) });
        answer.data_rows = rows.flatten().boxed();
        Ok(answer)
    }
}

fn computed(
    mut rows: Rows,
    deadline: Deadline,
    connection: Option<Arc<ConnectionHandle>>,
    baseline: Option<MemoryBaseline>,
) -> Rows {
    let (mut sender, receiver) = mpsc::channel(WAITING_MAX);
    let sent = async move {
        while let Some(row) = rows.try_next().await.map_err(explained)? {
            if sender.feed(Ok(row)).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    // pgwire listens for this only until the first row.
    let cancelled = async move {
        if let Some(connection) = connection
            && connection.start_query().await.await.is_ok()
        {
            return Err(PgWireError::QueryCanceled);
        }
        pending().await
    };
    // The task ends when the set is dropped, with the rows.
    let mut task = JoinSet::new();
    task.spawn(deadline.keep(async {
        tokio::select! {
            sent = sent => sent,
            cancelled = cancelled => cancelled,
        }
    }));
    let failure = async move {
        let failure = match task.join_next().await? {
            Ok(ended) => ended.err()?,
            Err(panic) => PgWireError::ApiError(Box::new(panic)),
        };
        if let Some(baseline) = baseline {
            baseline.reached().await;
        }
        Some(failure)
    };
    let failure = stream::once(failure).filter_map(|failure| ready(failure.map(Err)));
    receiver.chain(failure).boxed()
}

/// Finds our own errors inside those of the libraries.
fn explained(error: PgWireError) -> PgWireError {
    let PgWireError::ApiError(error) = error else {
        return error;
    };
    match error.downcast::<DataFusionError>() {
        Ok(error) => Error::from(*error).into(),
        Err(error) => PgWireError::ApiError(error),
    }
}
