//! Bodies of the admin calls by which a test stops a move in its switch, and then lets the copy serve as the manual says.

use std::time::UNIX_EPOCH;

use serde_json::{Value, json};

/// Freezes the source's tenant for the target's load. Both are responses to `GET /v1/keyspaces/{name}/migration`.
#[must_use]
pub fn freeze_request(source: &Value, target: &Value, target_name: &str) -> Value {
    let state_id = |state: &Value, id: &Value| format!("{}-{id}", state["cluster"].as_str().unwrap_or_default());
    let (from, to) = (
        state_id(source, &source["tenant"]["keyspaceId"]),
        state_id(target, &target["load"]["id"]),
    );
    json!({"freeze": {"from": from, "to": to, "toName": target_name}})
}

/// Ends a load with a revision from the clock.
#[must_use]
pub fn end_request() -> Value {
    let revision = (UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() - 1_757_225_600) * 100_000;
    json!({"revision": revision, "compacted": revision})
}
