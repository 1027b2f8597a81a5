//! What clients look at to find out which server this is, and which tables it has.

use crate::error::Error;
use crate::session::{DATABASE, SCHEMA};
use datafusion::arrow::array::{AsArray, StringArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{ColumnarValue, Volatility, create_udf};
use datafusion::prelude::SessionContext;
use datafusion_postgres::datafusion_pg_catalog::pg_catalog::context::EmptyContextProvider;
use datafusion_postgres::datafusion_pg_catalog::setup_pg_catalog;
use std::sync::Arc;

/// The version of Postgres whose catalog `datafusion-postgres` imitates.
pub(super) const VERSION: &str = "16.6";
/// What `current_setting` says. Grafana asks for the version so.
const SETTINGS: [(&str, &str); 3] = [
    ("search_path", SCHEMA),
    ("server_version", VERSION),
    ("server_version_num", "160006"),
];

pub(super) fn add(context: &SessionContext) -> Result<(), Error> {
    setup_pg_catalog(context, DATABASE, EmptyContextProvider).map_err(|error| *error)?;
    let settings = |arguments: &[ColumnarValue]| {
        let names = ColumnarValue::values_to_arrays(arguments)?;
        let setting = |name: Option<&str>| SETTINGS.iter().find(|(known, _)| Some(*known) == name);
        let found = names.iter().flat_map(|names| names.as_string::<i32>()).map(setting);
        let found: StringArray = found.map(|setting| setting.map(|(_, value)| *value)).collect();
        Ok(ColumnarValue::Array(Arc::new(found)))
    };
    context.register_udf(create_udf(
        "current_setting",
        vec![DataType::Utf8],
        DataType::Utf8,
        Volatility::Stable,
        Arc::new(settings),
    ));
    Ok(())
}

/// Postgres' catalog refers to the list of catalogs that it is in. That circle would keep a session forever, with its connections
/// to the members.
pub(super) fn remove(context: &SessionContext) {
    if let Some(database) = context.catalog(DATABASE) {
        drop(database.deregister_schema("pg_catalog", true));
    }
}
