//! One question, and its answer on standard output.

use crate::args::{Cli, Output};
use crate::error::Error;
use crate::session::{self, Session};
use crate::store::{Store, View};
use crate::{escape, language};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::csv::WriterBuilder;
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::json::LineDelimitedWriter;
use datafusion::arrow::util::pretty::pretty_format_batches_with_schema;
use datafusion::config::Dialect;
use datafusion::error::DataFusionError;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::dml::CopyTo;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::prelude::SessionContext;
use datafusion::sql::parser::Statement;
use futures::{TryStreamExt, stream};
use std::fs::{self, Permissions};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::time::timeout;

/// Rows of a table for people. All of them are in memory, because the widths of the columns depend on them.
const TABLE_ROWS_MAX: usize = 10_000;

/// Answers the question of the command line.
pub(crate) async fn answer(cli: &Cli, question: &str) -> Result<(), Error> {
    let printed = async {
        let (rows, view) = rows(cli, question).await?;
        print(rows, cli.output, &mut io::stdout(), io::stdout().is_terminal()).await?;
        if cli.stats {
            let counts = view.counts().clone();
            let members: String = counts.members.iter().flat_map(|address| [" ", address]).collect();
            let from = if members.is_empty() { "" } else { " from" };
            eprintln!(
                "read {} rows in {} partitions{from}{members}",
                counts.rows, counts.partitions
            );
        }
        Ok(())
    };
    let printed = timeout(cli.limits.time(), printed).await;
    printed.unwrap_or(Err(Error::TooLong(cli.limits.time())))
}

/// The rows of an answer, which are read as they are taken.
pub(crate) async fn rows(cli: &Cli, question: &str) -> Result<(SendableRecordBatchStream, Arc<View>), Error> {
    let budget = cli.limits.budget()?;
    let store = Store::open(cli, cli.members.user.clone(), &budget).await?;
    store.show_secrets(cli.show_secrets);
    let (context, view) = Session::open(store, &cli.registry(), &budget)?.statement();
    let (state, text) = (context.state(), language::plain(question)?.text);
    let statement = state.sql_to_statement(&text, &Dialect::PostgreSQL)?;
    // The person's own files may be written: COPY (SELECT ...) TO 'FILE'.
    if matches!(statement, Statement::CopyTo(_)) {
        let LogicalPlan::Copy(mut copy) = state.statement_to_plan(statement).await? else {
            return Err(Error::ReadOnly);
        };
        copy.input = Arc::new(session::checked(Arc::unwrap_or_clone(copy.input))?);
        if copy.file_type.get_ext() == "csv" {
            copy.input = Arc::new(escape::plan_for_spreadsheet(Arc::unwrap_or_clone(copy.input))?);
        }
        return Ok((export(&context, copy, cli.show_secrets).await?, view));
    }
    let plan = session::plan(&context, statement).await?;
    let rows = context.execute_logical_plan(plan).await?.execute_stream().await?;
    Ok((rows, view))
}

/// Writes a file, which gets its name only when it is complete. Only its owner may read one that `has_secrets`. Returns the
/// row that says how many rows it has.
async fn export(
    context: &SessionContext,
    mut copy: CopyTo,
    has_secrets: bool,
) -> Result<SendableRecordBatchStream, Error> {
    let target = PathBuf::from(&copy.output_url);
    let is_file = target.extension().is_some() && !copy.output_url.ends_with('/') && copy.partition_by.is_empty();
    let (Some(parent), Some(name)) = (target.parent().filter(|_| is_file), target.file_name()) else {
        return Err(Error::Flags(
            "COPY writes one file\n  name it with its format, such as 'keys.parquet'",
        ));
    };
    let failed = |error: io::Error| DataFusionError::Execution(format!("cannot write {}: {error}", target.display()));
    let folder = tempfile::Builder::new()
        .prefix(".althing-sql-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(Path::new(".").join(parent))
        .map_err(failed)?;
    let unfinished = folder.path().join(name);
    copy.output_url = unfinished.display().to_string();
    let frame = context.execute_logical_plan(LogicalPlan::Copy(copy)).await?;
    let schema = Arc::clone(frame.schema().inner());
    let count = frame.collect().await?;
    if has_secrets {
        fs::set_permissions(&unfinished, Permissions::from_mode(0o600)).map_err(failed)?;
    }
    fs::rename(&unfinished, &target).map_err(failed)?;
    let rows = stream::iter(count.into_iter().map(Ok));
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows)))
}

async fn print(
    mut rows: SendableRecordBatchStream,
    output: Output,
    to: &mut impl Write,
    is_terminal: bool,
) -> Result<(), Error> {
    let mut write = |text: Result<Vec<u8>, ArrowError>| -> Result<(), Error> {
        let mut text = text.map_err(DataFusionError::from)?;
        if is_terminal {
            text = escape::for_terminal(&String::from_utf8_lossy(&text)).into_bytes();
        }
        Ok(to.write_all(&text)?)
    };
    let (mut table, mut count) = (Vec::new(), 0);
    while let Some(batch) = rows.try_next().await? {
        let is_first = count == 0;
        count += batch.num_rows();
        match output {
            Output::Table if count > TABLE_ROWS_MAX => return Err(Error::LongTable(TABLE_ROWS_MAX)),
            // Also into a pipe, which for a table ends at a terminal.
            Output::Table => table.push(escape::for_table(&batch).map_err(DataFusionError::from)?),
            Output::Json | Output::Csv if batch.num_rows() == 0 => {}
            Output::Json | Output::Csv => write(lines(&batch, output, is_first))?,
        }
    }
    match output {
        Output::Table => {
            let table = pretty_format_batches_with_schema(rows.schema(), &table);
            write(table.map(|table| format!("{table}\n").into_bytes()))
        }
        Output::Csv if count == 0 => write(lines(&RecordBatch::new_empty(rows.schema()), output, true)),
        Output::Json | Output::Csv => Ok(()),
    }
}

/// Rows for a program, one in each line.
pub(crate) fn lines(batch: &RecordBatch, output: Output, with_header: bool) -> Result<Vec<u8>, ArrowError> {
    let mut text = Vec::new();
    match output {
        Output::Csv => WriterBuilder::new()
            .with_header(with_header)
            .build(&mut text)
            .write(&escape::for_spreadsheet(batch)?)?,
        Output::Json | Output::Table => LineDelimitedWriter::new(&mut text).write(batch)?,
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn printed(query: &str, output: Output, is_terminal: bool) -> String {
        let frame = SessionContext::new().sql(query).await.unwrap();
        let (rows, mut text) = (frame.execute_stream().await.unwrap(), Vec::new());
        print(rows, output, &mut text, is_terminal).await.unwrap();
        String::from_utf8(text).unwrap()
    }

    #[tokio::test]
    async fn control_characters_reach_a_program_but_no_terminal() {
        let query = "SELECT '\x1b[2J\u{9b}\u{202e}ö' AS v";
        for (output, is_terminal) in [(Output::Table, false), (Output::Csv, true), (Output::Json, true)] {
            let text = printed(query, output, is_terminal).await;
            assert!(text.contains("\\u001b[2J\\u009b\\u202eö"), "{text:?}");
        }
        assert_eq!(printed(query, Output::Csv, false).await, "v\n\x1b[2J\u{9b}\u{202e}ö\n");
        let table = printed("SELECT ['\x07'] AS v", Output::Table, true).await;
        assert!(table.ends_with("| [\\u0007] |\n+----------+\n"), "{table:?}");
    }

    #[tokio::test]
    async fn csv_has_no_formulas_and_always_a_header() {
        let query = "SELECT * FROM (VALUES ('=1+1', -1), (' @a', 2), ('''b', 3), ('a=b', 4), (NULL, 5)) AS t(v, n)";
        let expected = "v,n\n'=1+1,-1\n' @a,2\n''b,3\na=b,4\n,5\n";
        assert_eq!(printed(query, Output::Csv, false).await, expected);
        assert_eq!(
            printed(&format!("{query} WHERE n > 5"), Output::Csv, false).await,
            "v,n\n"
        );
    }
}
