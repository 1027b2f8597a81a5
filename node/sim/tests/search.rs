//! How many seeds the tests run, and which.

use althing_sim::rng::mix;
use std::env::{self, VarError};

/// The fixed seeds are derived from it.
pub(crate) const BASE: u64 = 0x0a17_4149;

/// `full` if `ALTHING_SEARCH=full`, otherwise `short`.
pub(crate) fn amount(short: u64, full: u64) -> u64 {
    match env::var("ALTHING_SEARCH").as_deref() {
        Ok("full") => full,
        Ok("" | "short") | Err(VarError::NotPresent) => short,
        other => panic!("ALTHING_SEARCH must be `short` or `full`: {other:?}"),
    }
}

pub(crate) fn seeds(base: u64, count: u64) -> impl Iterator<Item = u64> {
    (0..count).map(move |number| mix(base.wrapping_add(mix(number))))
}

/// Parses a decimal number, or a hexadecimal one with `0x`.
pub(crate) fn number(text: &str) -> u64 {
    let parsed = match text.strip_prefix("0x") {
        Some(hex) => u64::from_str_radix(hex, 16),
        None => text.parse(),
    };
    parsed.unwrap_or_else(|error| panic!("{text:?} is no number: {error}"))
}
