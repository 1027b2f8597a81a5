//! How many cases and seeds random tests try: few at every landing, and all with `ALTHING_SEARCH=full`, which
//! `cargo xtask long` sets. An input that has found a bug belongs in a test of its own.

use std::env;

/// The short search tries one in so many of a property's cases.
const SHORT_DIVISOR: u32 = 8;

/// `full` in the full search, otherwise `short`.
///
/// # Panics
/// `ALTHING_SEARCH` is neither `short` nor `full`.
pub fn amount<T>(short: T, full: T) -> T {
    let setting = env::var_os("ALTHING_SEARCH").unwrap_or_default();
    choose(&setting.to_string_lossy(), short, full)
}

/// The cases of a property that has `full` in the full search.
///
/// # Panics
/// As [`amount`].
pub fn cases(full: u32) -> u32 {
    amount(full.div_ceil(SHORT_DIVISOR), full)
}

fn choose<T>(setting: &str, short: T, full: T) -> T {
    match setting {
        "full" => full,
        "" | "short" => short,
        other => panic!("ALTHING_SEARCH must be `short` or `full`, not `{other}`"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_is_short_unless_the_full_one_is_asked_for() {
        assert_eq!(["", "short", "full"].map(|setting| choose(setting, 1, 8)), [1, 1, 8]);
    }

    #[test]
    #[should_panic(expected = "must be `short` or `full`, not `ful`")]
    fn a_misspelt_setting_is_refused() {
        choose("ful", 1, 8);
    }
}
