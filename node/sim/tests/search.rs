//! Which seeds the tests run.

use althing_sim::rng::mix;

/// The fixed seeds are derived from it.
pub(crate) const BASE: u64 = 0x0a17_4149;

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
