//! The health check for Argo CD in docs/deploy/install.md.

use std::process::Command;

use althing_harness::command::run;
use serde_json::{Value, json};

use crate::read;

/// The check, as Argo CD finds it in its ConfigMap.
fn check() -> String {
    let page = read("docs/deploy/install.md");
    let mut blocks = page.split("```yaml\n").filter_map(|rest| rest.split("```").next());
    let block = blocks.find(|block| block.contains("health.lua")).unwrap();
    let settings: Value = serde_saphyr::from_str(block).unwrap();
    let customizations = settings["data"]["resource.customizations"].as_str().unwrap();
    let customizations: Value = serde_saphyr::from_str(customizations).unwrap();
    let check = customizations["althing.dev/*"]["health.lua"].as_str().unwrap();
    check.to_owned()
}

/// A value as Lua writes it. Texts without special characters are the same as in JSON.
fn literal(value: &Value) -> String {
    let table = |entries: Vec<String>| format!("{{{}}}", entries.join(", "));
    match value {
        Value::Null => "nil".to_owned(),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => value.to_string(),
        Value::Array(items) => table(items.iter().map(literal).collect()),
        Value::Object(fields) => {
            let fields = fields.iter();
            table(
                fields
                    .map(|(name, value)| format!("[\"{name}\"] = {}", literal(value)))
                    .collect(),
            )
        }
    }
}

#[test]
#[ignore = "needs Lua: cargo xtask setup"]
fn argo_cd_sees_whether_a_resource_is_as_declared_changes_or_is_damaged() {
    let check = check();
    let judged = |generation: u32, ready: &str, degraded: &str| {
        json!({"observedGeneration": generation, "conditions": [
            {"type": "Ready", "status": ready, "message": "m"},
            {"type": "Progressing", "status": "False", "message": "m"},
            {"type": "Degraded", "status": degraded, "message": "m"},
        ]})
    };
    for (status, expected) in [
        (Value::Null, "Progressing"),
        (judged(1, "True", "False"), "Progressing"),
        (judged(2, "True", "False"), "Healthy"),
        (judged(2, "False", "False"), "Progressing"),
        (judged(2, "False", "True"), "Degraded"),
        (judged(2, "Unknown", "Unknown"), "Progressing"),
        // A RaftRecovery has no conditions.
        (json!({"phase": "Recovering", "message": "m"}), "Progressing"),
        (json!({"phase": "Recovered", "message": "m"}), "Healthy"),
    ] {
        let resource = json!({"metadata": {"generation": 2}, "status": status});
        let program = format!(
            "obj = {}\nlocal function check()\n{check}\nend\nprint(check().status)",
            literal(&resource)
        );
        let health = run(Command::new("lua5.4").args(["-e", &program])).unwrap();
        assert_eq!(health.trim(), expected, "{status}");
    }
}
