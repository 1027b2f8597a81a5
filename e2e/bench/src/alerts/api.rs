//! Blocking requests to the kube-apiserver, for threads that mostly wait.

use althing_harness::apiserver::client::Client;
use althing_harness::error::{Error, Result};
use bytes::Bytes;
use hyper::Method;
use serde_json::Value;
use tokio::runtime::Handle;

/// A client and the runtime of its connections.
#[derive(Clone)]
pub(super) struct Api {
    pub(super) client: Client,
    pub(super) runtime: Handle,
}

impl Api {
    pub(super) fn get(&self, path: &str) -> Result<Value> {
        self.runtime.block_on(self.client.get(path)).map_err(refused)
    }

    /// All objects of a kind of the core API, from the apiserver's cache. The apiserver leaves `kind` out of a list's items, so
    /// this function adds it.
    pub(super) fn list(&self, resource: &str, kind: &str) -> Result<Vec<Value>> {
        let mut list = self.get(&format!("/api/v1/{resource}?resourceVersion=0"))?;
        let mut items = list["items"].as_array_mut().map(std::mem::take).unwrap_or_default();
        items.iter_mut().for_each(|item| item["kind"] = kind.into());
        Ok(items)
    }

    pub(super) fn create(&self, path: &str, object: &Value) -> Result<()> {
        self.send(Method::POST, path, "application/json", object.to_string().into())
    }

    /// Changes the fields that `change` names.
    pub(super) fn patch(&self, path: &str, change: &Value) -> Result<()> {
        let body = change.to_string().into();
        self.send(Method::PATCH, path, "application/merge-patch+json", body)
    }

    pub(super) fn delete(&self, path: &str) -> Result<()> {
        self.send(Method::DELETE, path, "application/json", Bytes::new())
    }

    fn send(&self, method: Method, path: &str, content_type: &str, body: Bytes) -> Result<()> {
        let call = self.client.call_with(method, path, content_type, body);
        self.runtime.block_on(call).map(drop).map_err(refused)
    }
}

fn refused(why: String) -> Error {
    Error::refused(format!("kube-apiserver: {why}"), "read its log")
}

/// The elements of a JSON array; none if the field is absent.
pub(super) fn each(array: &Value) -> impl Iterator<Item = &Value> + Clone {
    array.as_array().into_iter().flatten()
}

/// A JSON string; empty if the field is absent.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
