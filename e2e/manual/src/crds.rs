//! The reference of the custom resources, from the definitions that the chart installs.

use anyhow::{Context, Result};
use serde_json::Value;

use crate::checkout;
use crate::table::{escape, table};

const DEFINITIONS: &str = "charts/althing/definitions";

/// Fields whose types Kubernetes documents. Their own fields are not listed.
const KUBERNETES_TYPES: [&str; 5] = [
    "affinity",
    "conditions",
    "resources",
    "tolerations",
    "topologySpreadConstraints",
];

pub(crate) fn reference() -> Result<String> {
    let mut text = String::new();
    for file in checkout::files(DEFINITIONS)? {
        let definition = &checkout::read_yaml(&file)?["spec"];
        let kind = definition["names"]["kind"]
            .as_str()
            .with_context(|| format!("{} has no kind", file.display()))?;
        for version in items(&definition["versions"]) {
            let schema = &version["schema"]["openAPIV3Schema"];
            let (group, version) = (string(&definition["group"]), string(&version["name"]));
            text += &format!(
                "## {kind}\n\n{} API version: `{group}/{version}`.",
                string(&schema["description"])
            );
            for name in items(&definition["names"]["shortNames"]) {
                text += &format!(" Short name: `{}`.", string(name));
            }
            let mut fields = FieldList::default();
            fields.add_children("", schema);
            text += &format!(
                "\n\n{}",
                table(&["field", "type", "default", "description"], &fields.rows)
            );
            text += &format!("Validation rules:\n\n{}\n", fields.rules.concat());
        }
    }
    Ok(text)
}

#[derive(Default)]
struct FieldList {
    rows: Vec<Vec<String>>,
    rules: Vec<String>,
}

impl FieldList {
    fn add_children(&mut self, prefix: &str, schema: &Value) {
        for rule in items(&schema["x-kubernetes-validations"]) {
            self.rules.push(format!("* {}\n", escape(string(&rule["message"]))));
        }
        if let Some(item) = schema.get("items") {
            self.add_children(&format!("{}[].", prefix.trim_end_matches('.')), item);
        }
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            let path = format!("{prefix}{name}");
            let default = match field.get("default") {
                _ if path.starts_with("status") => String::new(),
                Some(default) if !default.is_object() => format!("`{default}`"),
                None if items(&schema["required"]).any(|required| required == name) => "required".to_owned(),
                _ => String::new(),
            };
            if !prefix.is_empty() {
                let description = string(&field["description"]).to_owned();
                self.rows
                    .push(vec![format!("`{path}`"), type_of(field), default, description]);
            }
            if !KUBERNETES_TYPES.contains(&name.as_str()) {
                self.add_children(&format!("{path}."), field);
            }
        }
    }
}

fn type_of(field: &Value) -> String {
    let variants: Vec<&str> = items(&field["enum"]).filter_map(Value::as_str).collect();
    if !variants.is_empty() {
        return format!("`{}`", variants.join("`, `"));
    }
    match (
        string(&field["type"]),
        field["minimum"].as_f64(),
        field["maximum"].as_f64(),
    ) {
        ("array", ..) => format!("list of {}", type_of(&field["items"])),
        (name, Some(minimum), Some(maximum)) => format!("{name}, {minimum} to {maximum}"),
        (name, ..) => name.to_owned(),
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
