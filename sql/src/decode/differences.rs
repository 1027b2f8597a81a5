//! In which fields two objects differ.

use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// Fields that change with every write, and say nothing about it.
const BOOKKEEPING: [&str; 3] = [
    "metadata.generation",
    "metadata.managedFields",
    "metadata.resourceVersion",
];

/// Each field that differs, such as `spec.replicas: 2 -> 5`. A field that an object lacks is `null` there.
pub(crate) fn differences(old: Map<String, Value>, new: Map<String, Value>) -> Vec<String> {
    let mut found = Vec::new();
    compare("", &old.into(), &new.into(), &mut found);
    found
}

fn compare(path: &str, old: &Value, new: &Value, found: &mut Vec<String>) {
    if old == new || BOOKKEEPING.contains(&path) {
        return;
    }
    if let (Value::Object(olds), Value::Object(news)) = (old, new) {
        let dot = if path.is_empty() { "" } else { "." };
        for name in olds.keys().chain(news.keys()).collect::<BTreeSet<_>>() {
            compare(&format!("{path}{dot}{name}"), &old[name], &new[name], found);
        }
    } else if let (Value::Array(olds), Value::Array(news)) = (old, new) {
        for at in 0..olds.len().max(news.len()) {
            compare(&format!("{path}[{at}]"), &old[at], &new[at], found);
        }
    } else {
        found.push(format!("{path}: {old} -> {new}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_that_differs_is_named_with_both_values() {
        let old = r#"{"metadata": {"generation": 1}, "spec": {"gone": true, "ports": [{"port": 80}], "same": 1}}"#;
        let new = r#"{"metadata": {"generation": 2}, "spec": {"ports": [{"port": 81}, {"port": 9}], "same": 1}}"#;
        let [old, new] = [old, new].map(|text| serde_json::from_str(text).unwrap());
        assert_eq!(
            differences(old, new),
            [
                "spec.gone: true -> null",
                "spec.ports[0].port: 80 -> 81",
                r#"spec.ports[1]: null -> {"port":9}"#
            ]
        );
    }
}
