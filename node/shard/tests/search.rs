//! How much the long tests run.

use std::env::{self, VarError};

/// `full` if `ALTHING_SEARCH=full`, otherwise `short`.
pub(crate) fn amount(short: u64, full: u64) -> u64 {
    match env::var("ALTHING_SEARCH").as_deref() {
        Ok("full") => full,
        Ok("" | "short") | Err(VarError::NotPresent) => short,
        other => panic!("ALTHING_SEARCH must be `short` or `full`: {other:?}"),
    }
}
