//! An API server in memory, with the semantics that the operator needs. Objects have uid, generation and resource
//! version. Only the subresource writes the status. Server-side apply removes the fields that its manager no longer
//! applies. Deletion respects preconditions, and deletes pods and claims in two steps. Tests can have requests refused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::http::{Request, Response};
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Map, Value, json};

use super::refusals::{Refusals, refuse};

/// `resource/namespace/name`.
pub(super) type Key = (String, String, String);

#[derive(Debug, Default)]
pub(super) struct Objects {
    pub(super) objects: BTreeMap<Key, Value>,
    /// The object that each manager applied last.
    applied: BTreeMap<(Key, String), Value>,
    /// Reasons of events.
    pub(super) events: Vec<String>,
    /// Notes of events, as people see them: of several events that count as one, the first.
    pub(super) notes: Vec<String>,
    /// Notes of warnings.
    pub(super) warnings: Vec<String>,
    pub(super) refusals: Refusals,
    revision: u64,
    /// Requests, without events.
    pub(super) requests: u64,
    /// The number of the changing request at which the operator crashes, before the request (false) or after it (true).
    pub(super) dies_at: Option<(u64, bool)>,
    pub(super) deaths: u32,
    /// The operator has crashed: every request fails until a test starts it again.
    pub(super) dead: bool,
    pub(super) writes: u64,
}

/// A handle that tests and the client share.
#[derive(Clone, Debug, Default)]
pub(super) struct ApiServer(pub(super) Arc<Mutex<Objects>>);

impl ApiServer {
    pub(super) fn client(&self) -> Client {
        let server = self.clone();
        Client::new(
            tower::service_fn(move |request: Request<Body>| {
                let server = server.clone();
                async move {
                    let (parts, body) = request.into_parts();
                    let body = body.collect_bytes().await.expect("a body in memory");
                    let body = serde_json::from_slice(&body).unwrap_or(Value::Null);
                    let query = parts.uri.query().unwrap_or("").to_owned();
                    let merges = parts
                        .headers
                        .get("content-type")
                        .is_some_and(|kind| kind == "application/merge-patch+json");
                    let method = if merges { "MERGE" } else { parts.method.as_str() };
                    let (status, answer) = server.0.lock().serve(method, parts.uri.path(), &query, &body);
                    let bytes = serde_json::to_vec(&answer).expect("JSON");
                    Ok::<_, std::convert::Infallible>(
                        Response::builder()
                            .status(status)
                            .body(Body::from(bytes))
                            .expect("a response"),
                    )
                }
            }),
            "shop",
        )
    }
}

impl Objects {
    pub(super) fn get(&self, resource: &str, name: &str) -> Option<&Value> {
        self.objects
            .get(&(resource.to_owned(), "shop".to_owned(), name.to_owned()))
    }

    pub(super) fn names(&self, resource: &str) -> BTreeSet<String> {
        self.objects
            .keys()
            .filter(|key| key.0 == resource)
            .map(|key| key.2.clone())
            .collect()
    }

    /// Changes an object as a person or the kubelet would.
    pub(super) fn edit(&mut self, resource: &str, name: &str, change: impl FnOnce(&mut Value)) {
        let key = (resource.to_owned(), "shop".to_owned(), name.to_owned());
        let object = self.objects.get_mut(&key).expect("the object exists");
        let spec = object["spec"].clone();
        change(object);
        self.revision += 1;
        object["metadata"]["resourceVersion"] = json!(self.revision.to_string());
        if object["spec"] != spec {
            let generation = object["metadata"]["generation"].as_i64().unwrap_or(0);
            object["metadata"]["generation"] = json!(generation + 1);
        }
    }

    /// Answers a request. The method `MERGE` is a PATCH that is no server-side apply.
    fn serve(&mut self, method: &str, path: &str, query: &str, body: &Value) -> (u16, Value) {
        let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
        let Some(at) = segments.iter().position(|segment| *segment == "namespaces") else {
            assert!(segments.contains(&"nodes"), "the operator asks for {path}");
            return refuse(403, "Forbidden", "an operator of named namespaces may not read nodes");
        };
        let (namespace, resource) = (segments[at + 1].to_owned(), segments[at + 2].to_owned());
        let name = segments.get(at + 3).map(ToString::to_string);
        let subresource = segments.get(at + 4).copied();
        if resource == "events" {
            self.events.push(body["reason"].as_str().unwrap_or_default().to_owned());
            self.notes.push(body["note"].as_str().unwrap_or_default().to_owned());
            if body["type"] == "Warning" {
                self.warnings.push(body["note"].as_str().unwrap_or_default().to_owned());
            }
            return (201, body.clone());
        }
        self.requests += 1;
        if self.dead {
            return refuse(500, "InternalError", "the operator is dead");
        }
        let target = name
            .as_deref()
            .or(body["metadata"]["name"].as_str())
            .unwrap_or_default();
        let verb = if method == "MERGE" { "PATCH" } else { method };
        let count = self.objects.keys().filter(|key| key.0 == resource).count();
        if let Some(refused) = self.refusals.answer(verb, &resource, target, count) {
            return refused;
        }
        if method == "GET" {
            return self.answer(method, resource, namespace, name, subresource, query, body);
        }
        if method == "POST" && resource == "pods" && body["spec"]["priorityClassName"] == "missing" {
            return refuse(403, "Forbidden", "no PriorityClass with name missing was found");
        }
        let lacks_priority = self.refusals.needs_priority && body["spec"]["priorityClassName"].is_null();
        if method == "POST" && resource == "pods" && lacks_priority {
            return refuse(
                403,
                "Forbidden",
                "admission webhook denied the request: no priority class",
            );
        }
        if query.contains("dryRun=All") {
            return match self.get(&resource, target) {
                Some(_) => refuse(409, "AlreadyExists", "it exists already"),
                None => (201, body.clone()),
            };
        }
        self.writes += 1;
        match self.dies_at {
            Some((at, after)) if at == self.writes => {
                self.deaths += 1;
                self.dead = true;
                if after {
                    self.answer(method, resource, namespace, name, subresource, query, body);
                }
                refuse(500, "InternalError", "the operator dies here")
            }
            _ => self.answer(method, resource, namespace, name, subresource, query, body),
        }
    }

    #[allow(clippy::too_many_arguments, reason = "a request, taken apart")]
    fn answer(
        &mut self,
        method: &str,
        resource: String,
        namespace: String,
        name: Option<String>,
        subresource: Option<&str>,
        query: &str,
        body: &Value,
    ) -> (u16, Value) {
        match (method, name) {
            ("GET", None) => self.list(&resource, &namespace, query),
            ("GET", Some(name)) => match self.objects.get(&(resource, namespace, name)) {
                Some(object) => (200, object.clone()),
                None => refuse(404, "NotFound", "not found"),
            },
            ("POST", None) => {
                let name = body["metadata"]["name"].as_str().expect("a name").to_owned();
                self.create((resource, namespace, name), body.clone())
            }
            ("PATCH", Some(name)) => self.apply((resource, namespace, name), subresource, query, body),
            ("MERGE", Some(name)) => self.patch(&(resource, namespace, name), body),
            ("DELETE", Some(name)) => self.delete(&(resource, namespace, name), body),
            other => panic!("the operator made a request that this server does not know: {other:?}"),
        }
    }

    fn list(&self, resource: &str, namespace: &str, query: &str) -> (u16, Value) {
        let query = query.replace("%3D", "=").replace("%2C", ",").replace("%2F", "/");
        let selector = query
            .split('&')
            .find_map(|part| part.strip_prefix("labelSelector="))
            .unwrap_or("");
        let wanted: Vec<(&str, &str)> = selector.split(',').filter_map(|pair| pair.split_once('=')).collect();
        let items: Vec<&Value> = self
            .objects
            .iter()
            .filter(|(key, _)| key.0 == resource && key.1 == namespace)
            .map(|(_, object)| object)
            .filter(|object| {
                wanted
                    .iter()
                    .all(|(key, value)| object["metadata"]["labels"][*key] == json!(value))
            })
            .collect();
        (
            200,
            json!({"kind": "List", "apiVersion": "v1", "metadata": {}, "items": items}),
        )
    }

    fn create(&mut self, key: Key, mut object: Value) -> (u16, Value) {
        if self.objects.contains_key(&key) {
            return refuse(409, "AlreadyExists", "it exists already");
        }
        self.revision += 1;
        object["metadata"]["uid"] = json!(format!("u-{}", self.revision));
        object["metadata"]["resourceVersion"] = json!(self.revision.to_string());
        object["metadata"]["generation"] = json!(1);
        object["metadata"]["namespace"] = json!(key.1);
        // Schedules count from it. Other tests compare objects.
        if key.0.starts_with("raft") {
            object["metadata"]["creationTimestamp"] = json!(Timestamp::now().to_string());
        }
        self.objects.insert(key, object.clone());
        (201, object)
    }

    fn apply(&mut self, key: Key, subresource: Option<&str>, query: &str, body: &Value) -> (u16, Value) {
        let manager = query
            .split('&')
            .find_map(|part| part.strip_prefix("fieldManager="))
            .expect("a manager");
        // It owns the fields of each subresource apart.
        let manager = format!("{manager}/{}", subresource.unwrap_or_default());
        let uid = &body["metadata"]["uid"];
        let Some(present) = self.objects.get(&key) else {
            assert!(subresource.is_none(), "a subresource of nothing");
            if uid.is_string() {
                return refuse(409, "Conflict", "uid mismatch: no existing object was found");
            }
            self.applied.insert((key.clone(), manager), body.clone());
            return self.create(key, body.clone());
        };
        let mut object = present.clone();
        let read = &body["metadata"]["resourceVersion"];
        if read.is_string() && *read != object["metadata"]["resourceVersion"] {
            return refuse(409, "Conflict", "the object has been modified");
        }
        if uid.is_string() && *uid != object["metadata"]["uid"] {
            return refuse(422, "Invalid", "metadata.uid: field is immutable");
        }
        let owned = match subresource {
            Some(part) => json!({part: body[part]}),
            None => {
                let mut owned = body.clone();
                if let Some(fields) = owned.as_object_mut() {
                    fields.remove("status");
                }
                owned
            }
        };
        let mut owned = owned;
        if let Some(metadata) = owned.get_mut("metadata").and_then(Value::as_object_mut) {
            // A precondition, not a field of the manager.
            metadata.remove("uid");
        }
        if let Some(before) = self.applied.insert((key.clone(), manager), owned.clone()) {
            drop_missing(&mut object, &before, &owned);
        }
        merge(&mut object, &owned);
        object["metadata"]["resourceVersion"] = present["metadata"]["resourceVersion"].clone();
        if object != *present {
            self.revision += 1;
            object["metadata"]["resourceVersion"] = json!(self.revision.to_string());
            self.objects.insert(key, object.clone());
        }
        (200, object)
    }

    /// A merge patch (RFC 7386): removes what is null, and replaces lists.
    fn patch(&mut self, key: &Key, body: &Value) -> (u16, Value) {
        let Some(object) = self.objects.get_mut(key) else {
            return refuse(404, "NotFound", "not found");
        };
        for guard in ["uid", "resourceVersion"] {
            let expected = &body["metadata"][guard];
            if expected.is_string() && *expected != object["metadata"][guard] {
                return refuse(409, "Conflict", "the object has been modified");
            }
        }
        let before = object.clone();
        merge(object, body);
        object["metadata"]["resourceVersion"] = before["metadata"]["resourceVersion"].clone();
        if *object != before {
            self.revision += 1;
            object["metadata"]["resourceVersion"] = json!(self.revision.to_string());
        }
        (200, object.clone())
    }

    fn delete(&mut self, key: &Key, body: &Value) -> (u16, Value) {
        let Some(object) = self.objects.get_mut(key) else {
            return refuse(404, "NotFound", "not found");
        };
        let expected = &body["preconditions"]["uid"];
        if expected.is_string() && *expected != object["metadata"]["uid"] {
            return refuse(409, "Conflict", "the uid in the precondition does not match");
        }
        let forced = body["gracePeriodSeconds"] == 0;
        if !forced && matches!(key.0.as_str(), "pods" | "persistentvolumeclaims") {
            object["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
            return (200, object.clone());
        }
        let gone = self.objects.remove(key).expect("it was there");
        self.applied.retain(|(other, _), _| other != key);
        (200, gone)
    }
}

/// Removes the fields that a manager applied before and applies no more.
fn drop_missing(object: &mut Value, before: &Value, now: &Value) {
    let (Some(fields), Some(before)) = (object.as_object_mut(), before.as_object()) else {
        return;
    };
    for (name, old) in before {
        match now.get(name) {
            None => {
                fields.remove(name);
            }
            Some(new) => {
                if let Some(field) = fields.get_mut(name) {
                    drop_missing(field, old, new);
                }
            }
        }
    }
}

/// Merges objects. Replaces all other values, lists too, and removes what is null.
fn merge(object: &mut Value, applied: &Value) {
    match applied {
        Value::Object(applied) => {
            if !object.is_object() {
                *object = Value::Object(Map::new());
            }
            for (name, value) in applied {
                if value.is_null() {
                    object.as_object_mut().expect("it is one").remove(name);
                } else {
                    merge(&mut object[name], value);
                }
            }
        }
        other => other.clone_into(object),
    }
}
