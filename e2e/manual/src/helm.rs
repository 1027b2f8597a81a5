//! The reference of a chart's values. A value's description is the comment above it and behind it in `values.yaml`.

use anyhow::{Result, ensure};
use regex::Regex;
use serde_json::Value;

use crate::checkout;
use crate::table::table;

/// Spaces for each level of `values.yaml`.
const INDENT: usize = 2;

pub(crate) fn reference(chart: &str) -> Result<String> {
    let rows = rows(&checkout::read(format!("charts/{chart}/values.yaml"))?)?;
    Ok(table(&["value", "default", "description"], &rows))
}

fn rows(yaml: &str) -> Result<Vec<Vec<String>>> {
    let values: Value = serde_saphyr::from_str(yaml)?;
    let entry = Regex::new(r"^( *)([\w-]+):(.*?)(?: +# (.*))?$")?;
    let (mut rows, mut path, mut comment) = (Vec::new(), Vec::new(), Vec::new());
    for line in yaml.lines() {
        if let Some(text) = line.trim_start().strip_prefix("# ") {
            comment.push(text);
            continue;
        }
        let mut description = std::mem::take(&mut comment);
        let Some(entry) = entry.captures(line) else { continue };
        path.truncate(entry[1].len() / INDENT);
        path.push(entry[2].to_owned());
        // A key in an item of a list is part of that list's default.
        let Some(value) = values.pointer(&format!("/{}", path.join("/"))) else {
            continue;
        };
        description.extend(entry.get(4).map(|text| text.as_str()));
        let is_section = value.is_object() && entry[3].is_empty();
        let name = path.join(".");
        ensure!(
            is_section || !description.is_empty(),
            "{name} needs a comment in values.yaml"
        );
        if !description.is_empty() {
            let default = if is_section {
                String::new()
            } else {
                format!("`{value}`")
            };
            rows.push(vec![format!("`{name}`"), default, description.join(" ")]);
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::rows;

    #[test]
    fn a_value_gets_its_own_comments() {
        let yaml = "# header\n\na:\n  # above\n  list:\n    - b: 1\n      c: 2\n  d: {}  # behind\n";
        let expected = [
            ["`a.list`", r#"`[{"b":1,"c":2}]`"#, "above"],
            ["`a.d`", "`{}`", "behind"],
        ];
        assert_eq!(rows(yaml).unwrap(), expected);
    }

    #[test]
    fn a_value_without_a_comment_is_refused() {
        assert!(rows("a:\n  b: 1\n").unwrap_err().to_string().starts_with("a.b needs"));
    }
}
