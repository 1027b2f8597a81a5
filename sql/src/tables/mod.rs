//! The tables of a session. A table says which columns it has and where its rows come from; the rest is the same for all.

mod columns;
mod diff;
mod functions;
mod history;
mod keys;
mod resources;

use crate::error::Error;
use crate::filter::{Interval, Key};
use crate::store::{Pages, Piece, Store, View};
use async_trait::async_trait;
use columns::Column;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{SchemaProvider, Session, TableFunctionImpl, TableProvider};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
pub(crate) use functions::table_at;
use functions::{Function, Kind};
use futures::StreamExt;
use history::History;
use keys::Keys;
use resources::{Objects, Resources};
use std::fmt::{self, Debug};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::block_in_place;
use tokio::time::timeout;

/// Where the rows of a table come from.
trait Source: Debug + Send + Sync + 'static {
    type Row: Send + 'static;

    const COLUMNS: &'static [Column<Self::Row>];

    /// How much of a filter [`Source::read`] applies.
    fn applied(&self, filter: &Expr) -> TableProviderFilterPushDown;

    /// The rows that a statement asks for, or more.
    fn read(
        &self,
        asked: &Asked,
        view: &Arc<View>,
    ) -> impl Future<Output = Result<Vec<Partition<Self::Row>>, Error>> + Send;
}

/// Begins to read the rows of one shard.
type Partition<R> = Box<dyn Fn() -> Pages<R> + Send + Sync>;

/// The partitions of a table that has rows for these keys.
async fn partitioned<R>(
    view: &Arc<View>,
    ranges: Vec<Interval<Key>>,
    read: impl Fn(&Arc<View>, &[Piece]) -> Pages<R> + Send + Sync + 'static,
) -> Result<Vec<Partition<R>>, Error> {
    let read = Arc::new(read);
    let partition = |pieces: Vec<Piece>| -> Partition<R> {
        let (view, read) = (Arc::clone(view), Arc::clone(&read));
        Box::new(move || read(&view, &pieces))
    };
    Ok(view.partitions(ranges).await?.into_iter().map(partition).collect())
}

/// What a statement asks of a table.
#[derive(Clone, Debug)]
struct Asked {
    /// The names of the columns.
    columns: Vec<&'static str>,
    filters: Vec<Expr>,
    limit: Option<usize>,
}

impl Asked {
    /// Whether one of these columns is asked for.
    fn any(&self, columns: &[&str]) -> bool {
        self.columns.iter().any(|column| columns.contains(column))
    }
}

/// A table of the session.
#[derive(Debug)]
struct Table<S>(S);

/// The table for what `source` has.
fn table(source: impl Source) -> Arc<dyn TableProvider> {
    Arc::new(Table(source))
}

#[async_trait]
impl<S: Source> TableProvider for Table<S> {
    fn schema(&self) -> SchemaRef {
        schema(S::COLUMNS)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(filters.iter().map(|filter| self.0.applied(filter)).collect())
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let columns: Vec<_> = match projection {
            Some(chosen) => chosen.iter().filter_map(|at| S::COLUMNS.get(*at)).collect(),
            None => S::COLUMNS.iter().collect(),
        };
        let asked = Asked {
            columns: columns.iter().map(|column| column.name).collect(),
            filters: filters.to_vec(),
            limit,
        };
        let view = session.config().get_extension::<View>();
        let view = view.expect("invariant: each statement has a view");
        let schema = schema(columns.iter().copied());
        let scan = |rows| -> Arc<dyn PartitionStream> {
            Arc::new(Scan {
                rows,
                columns: columns.clone(),
                schema: Arc::clone(&schema),
            })
        };
        let scans = self.0.read(&asked, &view).await?.into_iter().map(scan).collect();
        let plan = StreamingTableExec::try_new(schema, scans, None, None, false, limit)?;
        Ok(Arc::new(plan))
    }
}

fn schema<'a, R: 'a>(columns: impl IntoIterator<Item = &'a Column<R>>) -> SchemaRef {
    let fields: Vec<_> = columns.into_iter().map(Column::field).collect();
    Arc::new(Schema::new(fields))
}

/// A read of some columns of a partition.
struct Scan<R: 'static> {
    rows: Partition<R>,
    columns: Vec<&'static Column<R>>,
    schema: SchemaRef,
}

impl<R> Debug for Scan<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Scan").field(&self.schema).finish()
    }
}

impl<R: Send> PartitionStream for Scan<R> {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let (schema, columns) = (Arc::clone(&self.schema), self.columns.clone());
        let batches = (self.rows)().map(move |rows| columns::batch(&schema, &columns, &rows?));
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}

/// The tables that every store has, and the column that they share.
const KEYS: &str = "keys";
const HISTORY: &str = "history";
const KEY: &str = "key";
/// The libraries' own functions in FROM.
const OTHER_FUNCTIONS: [&str; 4] = ["generate_series", "pg_get_keywords", "range", "unnest"];
/// DataFusion's list of tables cannot fail, but its look at each listed table can. So a failure is listed as a name: this
/// prefix, and then the message.
const FAILED: &str = "\0failed: ";

/// All that a session can name in FROM.
#[derive(Debug)]
pub(crate) struct Tables {
    resources: Arc<Resources>,
    /// The longest time for listing the resources.
    time_limit: Duration,
}

impl Tables {
    /// `registry` is what the keys of Kubernetes' objects begin with.
    pub(crate) fn new(store: Arc<Store>, registry: &str, time_limit: Duration) -> Self {
        Self {
            resources: Arc::new(Resources::new(store, registry)),
            time_limit,
        }
    }

    /// Those with parentheses, by their names.
    pub(crate) fn functions(&self) -> impl Iterator<Item = (&'static str, Arc<dyn TableFunctionImpl>)> {
        let function = move |kind: Kind| {
            let resources = Arc::clone(&self.resources);
            let function: Arc<dyn TableFunctionImpl> = Arc::new(Function { kind, resources });
            (kind.name(), function)
        };
        Kind::ALL.into_iter().map(function)
    }
}

#[async_trait]
impl SchemaProvider for Tables {
    fn table_names(&self) -> Vec<String> {
        // DataFusion does not wait for the list, so the statement's own time limit cannot end this.
        let listed = timeout(self.time_limit, self.resources.listed());
        let found = block_in_place(|| Handle::current().block_on(listed));
        let found: Vec<String> = match found.unwrap_or(Err(Error::TooLong(self.time_limit))) {
            Ok(found) => found.keys().cloned().collect(),
            // A user that may not read all objects gets no list of resources, and can still name the built-in ones.
            Err(Error::Denied) => Vec::new(),
            Err(error) => vec![format!("{FAILED}{error}")],
        };
        [KEYS, HISTORY].map(str::to_owned).into_iter().chain(found).collect()
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        if let Some(message) = name.strip_prefix(FAILED) {
            let (state, message) = ("58000", message.to_owned());
            return Err(Error::Sql { state, message }.into());
        }
        if name == KEYS {
            return Ok(Some(table(Keys { at: None })));
        }
        if name == HISTORY {
            return Ok(Some(table(History { between: None })));
        }
        // DataFusion also looks for functions here.
        if Kind::ALL.iter().any(|function| function.name() == name) || OTHER_FUNCTIONS.contains(&name) {
            return Ok(None);
        }
        let objects = Objects {
            resources: Arc::clone(&self.resources),
            name: name.to_owned(),
            at: None,
        };
        Ok(self.resources.has(name).await?.then(|| table(objects)))
    }

    fn table_exist(&self, name: &str) -> bool {
        self.table_names().iter().any(|known| known == name)
    }
}
