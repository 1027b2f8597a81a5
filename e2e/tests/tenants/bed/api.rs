//! One namespace of the API server, with a cache that watches keep.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use althing_harness::apiserver::client::{Answer, Client};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tonic::codegen::http::Method;

use crate::eventually;

/// Between two tries to watch an API server that is down.
const RECONNECT: Duration = Duration::from_secs(1);
const OURS: &str = "althing.dev/v1alpha1";
pub(crate) const CLUSTER: &str = "RaftCluster";
pub(crate) const LAYOUT: &str = "ShardLayout";
pub(crate) const BACKUP: &str = "RaftBackup";
pub(crate) const RESTORE: &str = "RaftRestore";
pub(crate) const MIGRATION: &str = "KeyspaceMigration";
/// All kinds that the operator reads or makes here, with their API versions.
const KINDS: [(&str, &str); 13] = [
    (MIGRATION, OURS),
    (CLUSTER, OURS),
    (LAYOUT, OURS),
    (BACKUP, OURS),
    (RESTORE, OURS),
    ("ConfigMap", "v1"),
    ("Job", "batch/v1"),
    ("PersistentVolumeClaim", "v1"),
    ("Pod", "v1"),
    ("PodDisruptionBudget", "policy/v1"),
    ("Secret", "v1"),
    ("Service", "v1"),
    ("ServiceAccount", "v1"),
];

pub(crate) type Object = Arc<Value>;
type Cache = Mutex<BTreeMap<&'static str, BTreeMap<String, Object>>>;

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

pub(crate) fn uid(object: &Value) -> &str {
    text(&object["metadata"]["uid"])
}

pub(crate) fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    let mut all = items(&object["status"]["conditions"]).iter();
    all.find(|one| one["type"] == kind).unwrap_or(&Value::Null)
}

pub(crate) fn is_ready(object: &Value) -> bool {
    condition(object, "Ready")["status"] == "True"
}

pub(crate) fn secret_entry(secret: &Value, key: &str) -> Option<String> {
    use data_encoding::BASE64;
    String::from_utf8(BASE64.decode(secret["data"][key].as_str()?.as_bytes()).ok()?).ok()
}

pub(crate) fn manifest(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": api_version(kind), "kind": kind, "metadata": {"name": name}, "spec": spec})
}

fn api_version(kind: &str) -> &'static str {
    KINDS.iter().find(|(known, _)| *known == kind).expect(kind).1
}

/// `None` if the object is gone or another, so that the request has no point any more.
pub(super) fn request(client: &Client, runtime: &Handle, method: Method, path: &str, body: &Value) -> Option<Value> {
    let content = if method == Method::PATCH {
        "application/merge-patch+json"
    } else {
        "application/json"
    };
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    eventually("the API server responds", || {
        match runtime.block_on(client.call_with(method.clone(), path, content, body.clone().into())) {
            Ok(answer) => Ok(Some(serde_json::from_slice(&answer).unwrap())),
            Err(why) if why.contains(": 404 ") && method != Method::POST => Ok(None),
            Err(why) if why.contains(": 409 ") || why.contains("metadata.uid") => Ok(None),
            Err(why) if why.contains(": 400 ") || why.contains(": 422 ") => panic!("{why}"),
            Err(why) => Err(why),
        }
    })
}

pub(crate) struct Api {
    pub(crate) namespace: String,
    pub(crate) runtime: Handle,
    client: Client,
    cache: Arc<Cache>,
    watches: JoinSet<()>,
}

impl Api {
    pub(super) fn create_namespace(client: Client, runtime: Handle, namespace: String) -> Self {
        let mut api = Self {
            namespace,
            runtime,
            client,
            cache: Arc::default(),
            watches: JoinSet::new(),
        };
        api.call(
            Method::POST,
            "/api/v1/namespaces",
            &json!({"metadata": {"name": api.namespace}}),
        );
        for (kind, _) in KINDS {
            let (client, path, cache) = (api.client.clone(), api.collection(kind), api.cache.clone());
            let watch = async move {
                while follow(&client, kind, &path, &cache).await.is_err() {
                    tokio::time::sleep(RECONNECT).await;
                }
            };
            api.watches.spawn_on(watch, &api.runtime);
        }
        api
    }

    fn collection(&self, kind: &str) -> String {
        let version = api_version(kind);
        let root = if version == "v1" { "api" } else { "apis" };
        format!(
            "/{root}/{version}/namespaces/{}/{}s",
            self.namespace,
            kind.to_lowercase()
        )
    }

    fn path(&self, object: &Value) -> String {
        format!("{}/{}", self.collection(text(&object["kind"])), name(object))
    }

    fn call(&self, method: Method, path: &str, body: &Value) -> Option<Value> {
        request(&self.client, &self.runtime, method, path, body)
    }

    pub(crate) fn get(&self, kind: &str, name: &str) -> Option<Object> {
        self.cache.lock().get(kind)?.get(name).cloned()
    }

    pub(crate) fn get_uncached(&self, kind: &str, name: &str) -> Option<Value> {
        self.call(Method::GET, &format!("{}/{name}", self.collection(kind)), &Value::Null)
    }

    pub(crate) fn list(&self, kind: &str) -> Vec<Object> {
        let cache = self.cache.lock();
        cache
            .get(kind)
            .into_iter()
            .flat_map(BTreeMap::values)
            .cloned()
            .collect()
    }

    pub(crate) fn all(&self) -> Vec<Object> {
        KINDS.iter().flat_map(|(kind, _)| self.list(kind)).collect()
    }

    pub(crate) fn create(&self, object: &Value) {
        self.call(Method::POST, &self.collection(text(&object["kind"])), object);
    }

    pub(crate) fn patch(&self, object: &Value, mut patch: Value) {
        patch["metadata"]["uid"] = uid(object).into();
        self.call(Method::PATCH, &self.path(object), &patch);
    }

    pub(super) fn patch_status(&self, object: &Value, status: &Value) {
        let patch = json!({"metadata": {"uid": uid(object)}, "status": status});
        self.call(Method::PATCH, &format!("{}/status", self.path(object)), &patch);
    }

    pub(crate) fn delete(&self, object: &Value) {
        let options = json!({"propagationPolicy": "Background", "preconditions": {"uid": uid(object)}});
        self.call(Method::DELETE, &self.path(object), &options);
    }
}

async fn follow(client: &Client, kind: &'static str, path: &str, cache: &Cache) -> Answer<()> {
    let entry = |mut object: Value| {
        object["kind"] = kind.into();
        object["metadata"]["managedFields"].take();
        (name(&object).to_owned(), Arc::new(object))
    };
    let list: Value = client.get(path).await?;
    let listed = items(&list["items"]).iter().cloned().map(entry).collect();
    cache.lock().insert(kind, listed);
    let since = text(&list["metadata"]["resourceVersion"]);
    let mut events = client
        .events(&format!("{path}?watch=true&resourceVersion={since}"))
        .await?;
    loop {
        let mut event: Value = events.next_as().await?;
        let (name, object) = entry(event["object"].take());
        let mut cache = cache.lock();
        match text(&event["type"]) {
            "ADDED" | "MODIFIED" => cache.entry(kind).or_default().insert(name, object),
            "DELETED" => cache.entry(kind).or_default().remove(&name),
            _ => return Err(object.to_string()),
        };
    }
}
