//! The reference of conditions and reasons.
//!
//! [`CATALOG`] supplies their meanings. It must name exactly the variants of the enum `Reason` and the CamelCase string
//! literals of the operator's sources, which are steps and Events: none can be added, renamed or removed without it.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use regex::Regex;

use crate::checkout;
use crate::table::table;

const CATALOG: &str = "e2e/manual/reasons.yaml";
const ENUM: &str = "operator/plan/src/reason.rs";
const SOURCES: [&str; 4] = [
    "operator/src",
    "operator/plan/src",
    "operator/cli/src/local/layouts.rs",
    "crds/src/names.rs",
];
/// Modules that write no status; their literals are Kubernetes' own.
const SKIPPED: [&str; 4] = [
    "operator/src/cluster/build",
    "operator/src/cluster/observe",
    "operator/src/settings.rs",
    "operator/src/tests",
];

pub(crate) fn reference() -> Result<String> {
    let catalog = checkout::read_yaml(CATALOG)?;
    let others = catalog["notReasons"].as_str().context("the catalog lacks notReasons")?;
    let mut listed: BTreeSet<String> = others.split_whitespace().map(str::to_owned).collect();
    let mut text = String::new();
    for section in catalog["sections"].as_array().context("the catalog lacks sections")? {
        let title = section["title"].as_str().context("a section lacks its title")?;
        let mut rows = Vec::new();
        for (names, meaning) in section["names"]
            .as_object()
            .with_context(|| format!("{title} lacks names"))?
        {
            listed.extend(names.split(' ').map(str::to_owned));
            let meaning = meaning.as_str().with_context(|| format!("{names} lacks a meaning"))?;
            rows.push(vec![format!("`{}`", names.replace(' ', "`, `")), meaning.to_owned()]);
        }
        rows.sort();
        text += &format!("## {title}\n\n{}", table(&["name", "meaning"], &rows));
    }
    let used = &variants()? | &literals()?;
    let (new, gone) = (&used - &listed, &listed - &used);
    ensure!(
        used == listed,
        "{CATALOG} differs from the operator's sources: add {new:?}, remove {gone:?}"
    );
    Ok(text)
}

fn variants() -> Result<BTreeSet<String>> {
    let source = checkout::read_without_tests(ENUM)?;
    let list = Regex::new(r"(?s)\nreasons! \{.*?\}")?.find(&source);
    let list = list.with_context(|| format!("{ENUM} lists no reasons"))?;
    let variant = Regex::new(r"(\w+),")?;
    let names = variant.captures_iter(list.as_str());
    Ok(names.map(|name| name[1].to_owned()).collect())
}

fn literals() -> Result<BTreeSet<String>> {
    let literal = Regex::new(r#""([A-Z][a-z][A-Za-z]*)""#)?;
    let mut found = BTreeSet::new();
    for directory in SOURCES {
        for file in checkout::files(directory)? {
            let is_source = file.extension().is_some_and(|extension| extension == "rs") && !file.ends_with("tests.rs");
            if is_source && !SKIPPED.iter().any(|skipped| file.starts_with(skipped)) {
                let source = checkout::read_without_tests(file)?;
                found.extend(literal.captures_iter(&source).map(|name| name[1].to_owned()));
            }
        }
    }
    Ok(found)
}
