//! Keys and values come from any client of the store. They must neither steer a terminal nor run in a spreadsheet. Pure.

use datafusion::arrow::array::{ArrayRef, AsArray, RecordBatch, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::common::Column;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{self, ColumnarValue, Expr, LogicalPlan, LogicalPlanBuilder, Volatility, create_udf};
use std::sync::Arc;

/// Writes control characters, and those that reorder text, as JSON does: `\u001b`. Newlines stay.
pub(crate) fn for_terminal(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        let reorders = matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if reorders || (character.is_control() && character != '\n') {
            escaped += &format!("\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Every cell as escaped text, so that a table is laid out with what it shows.
pub(crate) fn for_table(batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    map_columns(batch, |column| {
        let options = FormatOptions::default().with_display_error(true);
        let cells = ArrayFormatter::try_new(column.as_ref(), &options)?;
        let cells = (0..column.len()).map(|row| for_terminal(&cells.value(row).to_string()));
        Ok(Arc::new(StringArray::from_iter_values(cells)))
    })
}

/// Puts `'` before text that a spreadsheet would take for a formula. Columns of numbers stay.
pub(crate) fn for_spreadsheet(batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    map_columns(batch, quote_formulas)
}

/// As [`for_spreadsheet`], for rows that DataFusion writes itself.
pub(crate) fn plan_for_spreadsheet(plan: LogicalPlan) -> Result<LogicalPlan, DataFusionError> {
    let quote = |arguments: &[ColumnarValue]| -> Result<ColumnarValue, DataFusionError> {
        let columns = ColumnarValue::values_to_arrays(arguments)?;
        Ok(ColumnarValue::Array(quote_formulas(&columns[0])?))
    };
    let quote = create_udf(
        "quote_formulas",
        vec![DataType::Utf8],
        DataType::Utf8,
        Volatility::Immutable,
        Arc::new(quote),
    );
    let columns = plan.schema().iter().map(|(table, field)| {
        let column = Expr::Column(Column::new(table.cloned(), field.name()));
        if !is_text(field.data_type()) {
            return column;
        }
        let quoted = quote.call(vec![logical_expr::cast(column, DataType::Utf8)]);
        quoted.alias_qualified(table.cloned(), field.name())
    });
    let columns: Vec<Expr> = columns.collect();
    LogicalPlanBuilder::from(plan).project(columns)?.build()
}

fn is_text(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View)
        || matches!(data_type, DataType::Dictionary(_, values) if is_text(values))
}

fn quote_formulas(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    if !is_text(column.data_type()) {
        return Ok(Arc::clone(column));
    }
    let quote = |text: &str| {
        // Also a `'` of the text's own, so that a program can take exactly one away.
        let needs_quote = text.starts_with(['\t', '\r', '\'']) || text.trim_start().starts_with(['=', '+', '-', '@']);
        format!("{}{text}", if needs_quote { "'" } else { "" })
    };
    let texts = cast(column, &DataType::Utf8)?;
    let quoted: StringArray = texts.as_string::<i32>().iter().map(|text| text.map(quote)).collect();
    Ok(Arc::new(quoted))
}

fn map_columns(
    batch: &RecordBatch,
    map: impl Fn(&ArrayRef) -> Result<ArrayRef, ArrowError>,
) -> Result<RecordBatch, ArrowError> {
    if batch.num_columns() == 0 {
        return Ok(batch.clone());
    }
    let columns: Vec<ArrayRef> = batch.columns().iter().map(map).collect::<Result<_, _>>()?;
    let names = batch.schema_ref().fields().iter().map(|field| field.name());
    RecordBatch::try_from_iter(names.zip(columns))
}
