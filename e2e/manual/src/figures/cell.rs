//! Fills a cell of a table from a record of a result file.
//!
//! In a template, `{a/b}` is the value at that JSON pointer. A list of numbers becomes its median and range, so that no
//! table can show the best round alone. `{a/b:percent}` is a fraction, shown in percent.

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// More would suggest a precision that the measurements lack.
const SIGNIFICANT_DIGITS: f64 = 3.0;

pub(super) fn fill(template: &str, record: &Value) -> Result<String> {
    let mut parts = template.split('{');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (pointer, rest) = part
            .split_once('}')
            .with_context(|| format!("`{template}` lacks a brace"))?;
        let (pointer, scale) = pointer
            .strip_suffix(":percent")
            .map_or((pointer, 1.0), |pointer| (pointer, 100.0));
        let value = record
            .pointer(&format!("/{pointer}"))
            .with_context(|| format!("the result lacks {pointer}"))?;
        text += &match (value, value.as_f64()) {
            (Value::String(text), _) => text.clone(),
            (Value::Bool(is), _) => if *is { "yes" } else { "no" }.to_owned(),
            (Value::Null, _) => "-".to_owned(),
            (Value::Array(_), _) => median_and_range(&numbers(value)?),
            (_, Some(value)) => number(value * scale),
            _ => bail!("{pointer} is not a figure"),
        };
        text += rest;
    }
    Ok(text)
}

/// A list of at least one number, sorted.
pub(super) fn numbers(list: &Value) -> Result<Vec<f64>> {
    let values = list.as_array().filter(|values| !values.is_empty());
    let values = values.and_then(|values| values.iter().map(Value::as_f64).collect::<Option<Vec<_>>>());
    let mut values = values.with_context(|| format!("{list} is not a list of numbers"))?;
    values.sort_by(f64::total_cmp);
    Ok(values)
}

pub(super) fn median(sorted: &[f64]) -> f64 {
    f64::midpoint(sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2])
}

fn median_and_range(sorted: &[f64]) -> String {
    let median = number(median(sorted));
    match sorted {
        [least, .., most] => format!("{median} ({}–{})", number(*least), number(*most)),
        _ => median,
    }
}

fn number(value: f64) -> String {
    let decimals = if value.fract() == 0.0 {
        0.0
    } else {
        SIGNIFICANT_DIGITS - 1.0 - value.abs().log10().floor()
    };
    format!("{value:.*}", decimals.clamp(0.0, SIGNIFICANT_DIGITS) as usize)
}

#[cfg(test)]
mod tests {
    use super::fill;
    use serde_json::json;

    #[test]
    fn rounds_show_their_median_and_range() {
        let record = json!({"odd": [9, 1, 2], "even": [4, 1], "one": [1234.56], "error": -0.1156});
        let filled = fill("{odd}; {even}; {one}; {error:percent} %", &record).unwrap();
        assert_eq!(filled, "2 (1–9); 2.50 (1–4); 1235; -11.6 %");
    }

    #[test]
    fn a_figure_that_was_not_recorded_is_an_error() {
        for template in ["{absent}", "{empty}"] {
            assert!(fill(template, &json!({"empty": []})).is_err(), "{template}");
        }
    }
}
