//! The reference of metrics, from the source that registers them. A scrape would lack the families that have no series yet.

use anyhow::{Context, Result};
use regex::Regex;

use crate::checkout;
use crate::table::table;

pub(crate) fn reference(source: &str) -> Result<String> {
    let rows = rows(&checkout::read_without_tests(source)?)?;
    Ok(table(&["metric", "type", "labels", "description"], &rows))
}

fn rows(source: &str) -> Result<Vec<Vec<String>>> {
    let mut rows = Vec::new();
    for name in Regex::new(r#""((?:althing|process)_\w+)""#)?.captures_iter(source) {
        let name = &name[1];
        rows.push(row(source, name).with_context(|| format!("cannot tell the type, labels and help of {name}"))?);
    }
    rows.sort();
    Ok(rows)
}

fn row(source: &str, name: &str) -> Option<Vec<String>> {
    let help = capture(&format!(r#""{name}",\s*"([^"]+)""#), source)?;
    // A line of the node's `metrics!`, or a field or variable that is passed to `register`.
    let rust_type = capture(&format!(r#"\w+: ([^=\n]+) = .*,\s*"{name}""#), source).or_else(|| {
        let variable = capture(&format!(r#""{name}",\s*"[^"]+",\s*(?:metrics\.)?(\w+)"#), source)?;
        capture(&format!(r"\b{variable}(?::| =) (.*)"), source)
    })?;
    let kind = ["Histogram", "Counter", "Gauge"]
        .into_iter()
        .find(|kind| rust_type.contains(kind))?;
    let labels = match capture(r"^(?:Family|PerShard|Histograms)(?:::)?<(\w+)", rust_type) {
        Some(set) => capture(&format!(r"struct {set} \{{([^}}]*)"), source)?,
        None => "",
    };
    let labels = labels
        .lines()
        .filter_map(|line| capture(r"^\s*(?:pub\S* )?(?:r#)?(\w+):", line));
    let labels: Vec<String> = labels.map(|label| format!("`{label}`")).collect();
    let suffix = if kind == "Counter" { "_total" } else { "" };
    Some(vec![
        format!("`{name}{suffix}`"),
        kind.to_lowercase(),
        labels.join(", "),
        help.to_owned(),
    ])
}

fn capture<'a>(pattern: &str, text: &'a str) -> Option<&'a str> {
    // Rust's names are ASCII here, and Unicode's `\w` takes long to compile.
    let pattern = pattern.replace(r"\w", "[[:word:]]");
    let pattern = Regex::new(&pattern).expect("invariant: only identifiers are put into patterns");
    Some(pattern.captures(text)?.get(1)?.as_str())
}

#[cfg(test)]
mod tests {
    use super::rows;

    #[test]
    fn a_counter_has_its_suffix_and_labels() {
        let source = r#"struct Peer {
                /// Note: an id.
                pub(crate) peer: String,
            }
            sent: Family<Peer, Counter> = Family::default(), "althing_sent", "Bytes";"#;
        assert_eq!(
            rows(source).unwrap(),
            [["`althing_sent_total`", "counter", "`peer`", "Bytes"]]
        );
    }

    #[test]
    fn a_metric_in_an_unknown_form_is_an_error() {
        assert!(rows(r#"add("althing_new")"#).is_err());
    }
}
