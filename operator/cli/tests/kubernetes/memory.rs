//! A server on this machine that answers from memory: as Kubernetes' API server, and as the admin port of a member.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri};
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};

/// Resource, namespace (empty for objects without one) and name.
type Key = (String, String, String);

#[derive(Debug, Default)]
pub(super) struct Content {
    pub(super) objects: BTreeMap<Key, Value>,
    /// Answers to other paths.
    pub(super) pages: BTreeMap<String, String>,
    /// What is merged into an object of a resource after it was created (POST) or changed (PATCH), as if the operator had worked.
    pub(super) reactions: BTreeMap<(&'static str, &'static str), Value>,
    /// Method, path with its query, and body.
    pub(super) requests: Vec<String>,
}

/// The server, shared by the test and the thread that serves.
#[derive(Clone, Debug, Default)]
pub(super) struct Memory(Arc<Mutex<Content>>);

impl Memory {
    /// Serves until the tests end. Returns the port.
    pub(super) fn serve(&self) -> u16 {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = listener.local_addr().unwrap().port();
        let routes = Router::new().fallback(answer).with_state(self.clone());
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            runtime.block_on(async {
                let listener = tokio::net::TcpListener::from_std(listener).unwrap();
                axum::serve(listener, routes).await.unwrap();
            });
        });
        port
    }

    pub(super) fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock()
    }

    /// Puts an object there. Its namespace is in its metadata.
    pub(super) fn put(&self, resource: &str, object: Value) {
        let text = |field: &str| object["metadata"][field].as_str().unwrap_or_default().to_owned();
        let key = (resource.to_owned(), text("namespace"), text("name"));
        self.content().objects.insert(key, object);
    }

    pub(super) fn page(&self, path: &str, text: impl ToString) {
        self.content().pages.insert(path.to_owned(), text.to_string());
    }
}

async fn answer(State(memory): State<Memory>, method: Method, uri: Uri, body: String) -> (StatusCode, String) {
    let mut content = memory.content();
    content.requests.push(format!("{method} {uri} {body}"));
    if let Some(page) = content.pages.get(uri.path()) {
        return (StatusCode::OK, page.clone());
    }
    let query = uri.query().unwrap_or_default();
    let found = parse(uri.path()).and_then(|path| content.answer(&method, path, query, &body));
    match found {
        Some(object) => (StatusCode::OK, object.to_string()),
        None => {
            let status = json!({
                "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "reason": "NotFound",
                "message": format!("{} not found", uri.path()), "code": 404
            });
            (StatusCode::NOT_FOUND, status.to_string())
        }
    }
}

/// What a path names. Without a namespace, the objects of all are meant, or those that have none.
struct Path<'a> {
    namespace: Option<&'a str>,
    resource: &'a str,
    name: Option<&'a str>,
}

fn parse(path: &str) -> Option<Path<'_>> {
    let rest = match path.strip_prefix("/api/v1/") {
        Some(rest) => rest,
        None => path.strip_prefix("/apis/")?.splitn(3, '/').nth(2)?,
    };
    let segments: Vec<&str> = rest.split('/').collect();
    let (namespace, resource, name) = match segments.as_slice() {
        ["namespaces", namespace, resource] => (Some(*namespace), *resource, None),
        ["namespaces", namespace, resource, name] => (Some(*namespace), *resource, Some(*name)),
        [resource] => (None, *resource, None),
        [resource, name] => (None, *resource, Some(*name)),
        _ => return None,
    };
    Some(Path {
        namespace,
        resource,
        name,
    })
}

impl Content {
    fn answer(&mut self, method: &Method, path: Path<'_>, query: &str, body: &str) -> Option<Value> {
        let key = |name: &str| {
            let namespace = path.namespace.unwrap_or_default();
            (path.resource.to_owned(), namespace.to_owned(), name.to_owned())
        };
        match (method.as_str(), path.name) {
            ("GET", Some(name)) => self.objects.get(&key(name)).cloned(),
            ("GET", None) => Some(self.list(&path, query)),
            ("POST", None) => {
                let mut object: Value = serde_json::from_str(body).unwrap();
                let name = object["metadata"]["name"].as_str().unwrap().to_owned();
                object["metadata"]["namespace"] = json!(path.namespace);
                self.objects.insert(key(&name), object);
                self.react("POST", path.resource, &key(&name))
            }
            ("PATCH", Some(name)) => {
                let change: Value = serde_json::from_str(body).unwrap();
                merge(self.objects.get_mut(&key(name))?, &change);
                self.react("PATCH", path.resource, &key(name))
            }
            _ => None,
        }
    }

    fn react(&mut self, method: &str, resource: &str, key: &Key) -> Option<Value> {
        let reaction = self
            .reactions
            .iter()
            .find(|((on, of), _)| *on == method && *of == resource);
        let object = self.objects.get_mut(key)?;
        if let Some((_, change)) = reaction {
            merge(object, change);
        }
        Some(object.clone())
    }

    fn list(&self, path: &Path<'_>, query: &str) -> Value {
        let query = query.replace("%3D", "=").replace("%2C", ",").replace("%2F", "/");
        let selector = |name: &str| -> Vec<(String, String)> {
            let list = query.split('&').find_map(|part| part.strip_prefix(name));
            let pairs = list.unwrap_or_default().split(',');
            pairs
                .filter_map(|pair| pair.split_once('='))
                .map(|(field, value)| (field.to_owned(), value.to_owned()))
                .collect()
        };
        let (labels, fields) = (selector("labelSelector="), selector("fieldSelector="));
        let items: Vec<&Value> = self
            .objects
            .iter()
            .filter(|((resource, namespace, _), _)| {
                resource == path.resource && path.namespace.is_none_or(|wanted| wanted == namespace)
            })
            .map(|(_, object)| object)
            .filter(|object| {
                let has_labels = labels
                    .iter()
                    .all(|(label, value)| object["metadata"]["labels"][label] == **value);
                let has_fields = fields.iter().all(|(field, value)| {
                    let pointer = format!("/{}", field.replace('.', "/"));
                    object.pointer(&pointer).is_some_and(|found| *found == **value)
                });
                has_labels && has_fields
            })
            .collect();
        json!({"kind": "List", "apiVersion": "v1", "metadata": {}, "items": items})
    }
}

/// A merge patch without deletions.
fn merge(object: &mut Value, change: &Value) {
    match change {
        Value::Object(fields) => {
            for (name, value) in fields {
                merge(&mut object[name], value);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => {
            change.clone_into(object);
        }
    }
}
