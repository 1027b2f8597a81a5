//! `spec.podTemplate.spec`: a part of a pod's spec that is merged into the pod that the operator builds.
//!
//! The API server accepts any object here, because the whole schema of a pod would be larger than an object may be. So
//! this module refuses what Kubernetes would drop silently: fields that a pod does not have, and those that only the
//! operator sets.

use k8s_openapi::api::core::v1::PodSpec;
use serde_json::{Map, Value, json};

use crate::names;
use crate::quantity::check_resources;

/// The field's path, for messages.
const PATH: &str = "spec.podTemplate.spec";

/// Fields of a pod that only the operator sets: a member is found by its name, and always restarts.
const OPERATORS: [&str; 3] = ["hostname", "subdomain", "restartPolicy"];

/// Fields of the members' container that have their own place in the spec, with that place.
const ELSEWHERE: [(&str, &str); 3] = [
    ("image", "spec.image and spec.version"),
    ("command", "spec.limits and spec.telemetry"),
    ("args", "spec.limits and spec.telemetry"),
];

/// Parses the overlay. An error names the wrong field, and says what to write instead.
pub(crate) fn read(overlay: &Map<String, Value>) -> Result<PodSpec, String> {
    if let Some(field) = OPERATORS.into_iter().find(|field| overlay.contains_key(*field)) {
        return Err(format!("{PATH}.{field} is set by the operator; leave it out"));
    }
    let containers = overlay.get("containers").and_then(Value::as_array);
    for container in containers.into_iter().flatten() {
        let of_member = container["name"] == names::CONTAINER;
        if let Some((field, place)) = ELSEWHERE
            .into_iter()
            .find(|(field, _)| of_member && container.get(*field).is_some())
        {
            return Err(format!(
                "{PATH}.containers: {field} of container {} is set by the operator; write {place} instead",
                names::CONTAINER
            ));
        }
        if !container["name"].is_string() {
            return Err(format!(
                "{PATH}.containers: a container needs a name; the members' own is called {}",
                names::CONTAINER
            ));
        }
    }
    let volumes = overlay.get("volumes").and_then(Value::as_array).into_iter().flatten();
    let mut declared = volumes.filter_map(|volume| volume["name"].as_str());
    if let Some(name) = declared.find(|name| names::POD_VOLUMES.contains(name)) {
        return Err(format!(
            "{PATH}.volumes: {name} is a volume of the operator's; use another name"
        ));
    }
    let spec = parse(overlay)?;
    check_containers(&spec)?;
    Ok(spec)
}

/// Parses the overlay of any pod, and refuses fields that a pod does not have.
pub(crate) fn parse(overlay: &Map<String, Value>) -> Result<PodSpec, String> {
    let mut whole = overlay.clone();
    whole.entry("containers").or_insert_with(|| json!([]));
    let whole = Value::Object(whole);
    let spec: PodSpec = serde_json::from_value(whole.clone())
        .map_err(|error| format!("{PATH} is not a part of a pod's spec: {error}"))?;
    let known = serde_json::to_value(&spec).map_err(|error| format!("{PATH}: {error}"))?;
    match dropped(&whole, &known, PATH) {
        Some((path, Value::Null)) => Err(format!("{path} is null: fields can be set here, and none taken away")),
        Some((path, _)) => Err(format!("{path} is no field of a pod; see `kubectl explain pod.spec`")),
        None => Ok(spec),
    }
}

/// Refuses containers of which the API server's own message would not show the cause.
fn check_containers(spec: &PodSpec) -> Result<(), String> {
    for container in spec.containers.iter().chain(spec.init_containers.iter().flatten()) {
        let (name, own) = (&container.name, names::CONTAINER);
        if name != own && container.image.is_none() {
            return Err(format!(
                "{PATH}: container {name} is a new one, and needs an image; the members' own is called {own}"
            ));
        }
        check_resources(
            &format!("{PATH}: container {name}: resources"),
            container.resources.as_ref(),
        )?;
    }
    Ok(())
}

/// The first path that would be dropped, with its value.
fn dropped<'a>(written: &'a Value, known: &Value, path: &str) -> Option<(String, &'a Value)> {
    match (written, known) {
        (Value::Object(written), Value::Object(known)) => written.iter().find_map(|(name, value)| {
            let path = format!("{path}.{name}");
            match known.get(name) {
                Some(known) => dropped(value, known, &path),
                None => Some((path, value)),
            }
        }),
        (Value::Array(written), Value::Array(known)) => written
            .iter()
            .zip(known)
            .enumerate()
            .find_map(|(at, (written, known))| dropped(written, known, &format!("{path}[{at}]"))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(overlay: Value) -> String {
        let Value::Object(overlay) = overlay else {
            panic!("the test writes objects")
        };
        read(&overlay).expect_err("it cannot be laid over a pod")
    }

    #[test]
    fn what_a_pod_can_have_is_read() {
        let overlay = json!({
            "terminationGracePeriodSeconds": 60,
            "dnsConfig": {"options": [{"name": "ndots", "value": "1"}]},
            "containers": [
                {"name": "member", "env": [{"name": "RUST_LOG", "value": "debug"}], "resources": {"limits": {"memory": "1Gi"}}},
                {"name": "logs", "image": "fluent-bit:3", "args": ["-q"], "ports": [{"containerPort": 2020}]}
            ],
            "volumes": [{"name": "scratch", "emptyDir": {}}]
        });
        let Value::Object(overlay) = overlay else {
            panic!("an object")
        };
        let spec = read(&overlay).expect("a part of a pod's spec");
        assert_eq!(
            (spec.containers.len(), spec.termination_grace_period_seconds),
            (2, Some(60))
        );
    }

    #[test]
    fn a_mistake_is_named_with_its_place() {
        for (overlay, says) in [
            (
                json!({"hostName": "x"}),
                "spec.podTemplate.spec.hostName is no field of a pod",
            ),
            (
                json!({"containers": [{"name": "member", "enviroment": []}]}),
                "spec.podTemplate.spec.containers[0].enviroment is no field of a pod",
            ),
            (
                json!({"restartPolicy": "Never"}),
                "restartPolicy is set by the operator",
            ),
            (
                json!({"containers": [{"name": "member", "image": "x"}]}),
                "image of container member is set by the operator; write spec.image",
            ),
            (json!({"containers": [{"image": "x"}]}), "a container needs a name"),
            (
                json!({"containers": [{"name": "althing"}]}),
                "the members' own is called member",
            ),
            (
                json!({"containers": [{"name": "member", "resources": {"limits": {"memory": "1GB"}}}]}),
                "resources.limits.memory must be a quantity",
            ),
            (json!({"tolerations": "all"}), "is not a part of a pod's spec"),
            (json!({"securityContext": {"fsGroup": null}}), "fsGroup is null"),
            (
                json!({"volumes": [{"name": "data", "emptyDir": {}}]}),
                "data is a volume of the operator's",
            ),
        ] {
            let message = refused(overlay);
            assert!(message.contains(says), "expected `{says}` in: {message}");
        }
    }
}
