//! Facts of JSON schemas: CRDs, Helm values and the bodies of the admin API.

use serde_json::{Value, json};

use super::facts::Facts;
use crate::build::Build;

const CHARTS: [&str; 2] = ["althing", "althing-standalone"];

/// The items of an array, or a value that stands for an array of one.
pub(super) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    let all = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    all.iter().filter(|item| !item.is_null())
}

pub(super) fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// References are resolved in `document`, so the names of definitions may change.
pub(super) fn add_schema(facts: &mut Facts, path: &str, schema: &Value, document: &Value) {
    if let Some(reference) = schema["$ref"].as_str() {
        let target = document.pointer(reference.trim_start_matches('#')).expect(reference);
        return add_schema(facts, path, target, document);
    }
    if schema["type"].is_null() {
        facts.add(path, "untyped");
    }
    for kind in items(&schema["type"]) {
        facts.add(path, kind.as_str().unwrap());
    }
    for keyword in [
        "nullable",
        "x-kubernetes-int-or-string",
        "x-kubernetes-preserve-unknown-fields",
    ] {
        if schema[keyword] == true {
            facts.add(path, keyword);
        }
    }
    for value in items(&schema["enum"]) {
        facts.add_enum_value(path, value);
    }
    for name in items(&schema["required"]) {
        facts.require(path, name.as_str().unwrap());
    }
    if schema["additionalProperties"] == false {
        facts.require(path, "known fields");
    }
    for (name, field) in fields(&schema["properties"]) {
        add_schema(facts, &format!("{path}.{name}"), field, document);
    }
    for (keyword, suffix) in [("items", "[]"), ("additionalProperties", ".*"), ("allOf", "")] {
        for inner in items(&schema[keyword]).filter(|inner| inner.is_object()) {
            add_schema(facts, &format!("{path}{suffix}"), inner, document);
        }
    }
    let mut variants = Vec::from_iter(items(&schema["oneOf"]).chain(items(&schema["anyOf"])));
    // Generators differ in where they put it.
    variants.sort_by_key(|variant| variant["type"] != "null");
    for (number, variant) in variants.into_iter().enumerate() {
        add_schema(facts, &format!("{path}|{number}"), variant, document);
    }
}

pub(super) fn crds(build: &Build) -> Facts {
    let mut facts = Facts::default();
    for file in build.source_files("charts/althing/definitions") {
        let crd: Value = serde_saphyr::from_str(&build.source(&file)).unwrap();
        let (name, spec) = (crd["metadata"]["name"].as_str().unwrap(), &crd["spec"]);
        facts.add(name, format!("scope {}", spec["scope"]));
        for (kind, names) in fields(&spec["names"]) {
            items(names).for_each(|alias| facts.add(name, format!("{kind} {alias}")));
        }
        for version in items(&spec["versions"]).filter(|version| version["served"] == true) {
            let path = [&spec["names"]["kind"], &version["name"]]
                .map(|part| part.as_str().unwrap())
                .join("/");
            for (subresource, _) in fields(&version["subresources"]) {
                facts.add(&path, format!("subresource {subresource}"));
            }
            add_schema(&mut facts, &path, &version["schema"]["openAPIV3Schema"], &crd);
        }
    }
    facts
}

pub(super) fn helm_values(build: &Build) -> Facts {
    let mut facts = Facts::default();
    for chart in CHARTS {
        let schema = serde_json::from_str(&build.source(&format!("charts/{chart}/values.schema.json"))).unwrap();
        add_schema(&mut facts, chart, &schema, &schema);
        let values = serde_saphyr::from_str(&build.source(&format!("charts/{chart}/values.yaml"))).unwrap();
        add_values(&mut facts, chart, &values);
    }
    facts
}

fn add_values(facts: &mut Facts, path: &str, values: &Value) {
    for (name, value) in fields(values) {
        let path = format!("{path}.{name}");
        facts.add(&path, "in values.yaml");
        add_values(facts, &path, value);
    }
}

#[test]
fn a_schema_may_grow_and_must_not_shrink() {
    let released = json!({"type": "object", "required": ["size"], "properties": {
        "size": {"type": "integer"},
        "mode": {"$ref": "#/$defs/mode"},
    }, "$defs": {"mode": {"type": "string", "enum": ["a", "b"]}}});
    let facts = |schema: &Value| {
        let mut facts = Facts::default();
        add_schema(&mut facts, "spec", schema, schema);
        Facts::parse(&facts.to_string())
    };
    for (parent, key, value, expected) in [
        ("/properties", "size", None, "spec.size: lost `integer`"),
        (
            "/properties/size",
            "type",
            Some(json!("string")),
            "spec.size: lost `integer`",
        ),
        (
            "/properties/size",
            "enum",
            Some(json!([1])),
            "spec.size: now requires a listed value",
        ),
        (
            "/$defs/mode",
            "enum",
            Some(json!(["a"])),
            "spec.mode: lost `value \"b\"`",
        ),
        ("", "required", Some(json!(["size", "mode"])), "spec: now requires mode"),
        ("", "required", None, ""),
        ("", "description", Some(json!("Rewritten")), ""),
        ("/$defs/mode", "enum", Some(json!(["a", "b", "c"])), ""),
        ("/$defs/mode", "enum", None, ""),
        (
            "/properties",
            "new",
            Some(json!({"type": "object", "required": ["x"]})),
            "",
        ),
    ] {
        let mut current = released.clone();
        let object = current.pointer_mut(parent).unwrap().as_object_mut().unwrap();
        object.remove(key);
        object.extend(value.map(|value| (key.to_owned(), value)));
        assert_eq!(
            facts(&released).breaking_changes(&facts(&current)).join("\n"),
            expected,
            "{current}"
        );
    }
}
