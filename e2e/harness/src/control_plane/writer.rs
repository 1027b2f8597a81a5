//! A client that creates, changes and deletes objects on and on, and remembers what the apiserver has acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::Method;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::cache::Object;
use super::{RESOURCES, Resource};
use crate::apiserver::client::{Answer, Client};

/// How long a request is repeated: longer than the apiserver is away while its state moves, on a machine that also compiles.
const PATIENCE: Duration = Duration::from_secs(300);
/// Pause between two tries, and between the changes of one object and those of the next: the apiserver and its store need the
/// processors too.
const PAUSE: Duration = Duration::from_millis(20);
/// Refusals that say how things are, instead of that they will be otherwise in a moment.
const FACTS: [&str; 2] = ["404 Not Found", "409 Conflict"];

/// What was written so far.
#[derive(Default)]
pub(super) struct Written {
    /// Number of objects that were created.
    pub(super) count: usize,
    /// The resource versions of the objects that are there, in the order of [`RESOURCES`].
    pub(super) acknowledged: [BTreeMap<String, u64>; RESOURCES.len()],
    /// Why the client has ended.
    pub(super) failure: Option<String>,
}

pub(super) struct Writer {
    client: Client,
    /// Held while an object is written: with the lock, nothing is under way.
    pub(super) written: Mutex<Written>,
    pub(super) failures: AtomicUsize,
}

fn name(number: usize) -> String {
    format!("object-{number}")
}

impl Writer {
    pub(super) fn new(client: Client) -> Self {
        Self {
            client,
            written: Mutex::default(),
            failures: AtomicUsize::default(),
        }
    }

    /// Writes until a request fails for good.
    pub(super) async fn run(self: Arc<Self>) {
        loop {
            let mut written = self.written.lock().await;
            let done = self.write_next(&mut written).await;
            if let Err(why) = done {
                written.failure = Some(why);
                return;
            }
            written.count += 1;
            drop(written);
            sleep(PAUSE).await;
        }
    }

    /// Creates an object, changes the object before it of the same kind, and sometimes deletes an earlier one.
    async fn write_next(&self, written: &mut Written) -> Answer<()> {
        let (kinds, number) = (RESOURCES.len(), written.count);
        let resource = RESOURCES[number % kinds];
        let acknowledged = &mut written.acknowledged[number % kinds];
        let version = self.put(Method::POST, resource, number).await?;
        acknowledged.insert(name(number), version);
        if let Some(before) = number.checked_sub(kinds) {
            let version = self.put(Method::PUT, resource, before).await?;
            acknowledged.insert(name(before), version);
        }
        if let Some(earlier) = number.checked_sub(2 * kinds).filter(|_| number.is_multiple_of(3)) {
            let path = format!("{}/{}", resource.path(), name(earlier));
            self.insist(Method::DELETE, &path, Bytes::new()).await?;
            acknowledged.remove(&name(earlier));
        }
        Ok(())
    }

    /// Creates an object or changes it. Returns its resource version.
    async fn put(&self, method: Method, resource: Resource, number: usize) -> Answer<u64> {
        let (all, one) = (resource.path(), format!("{}/{}", resource.path(), name(number)));
        let body = json!({
            "apiVersion": "v1",
            "kind": resource.kind,
            "metadata": {"name": name(number)},
            (resource.content): {"by": method.as_str()},
        });
        let path = if method == Method::POST { &all } else { &one };
        let answer = match self.insist(method, path, body.to_string().into()).await? {
            Some(answer) => answer,
            None => self.insist(Method::GET, &one, Bytes::new()).await?.unwrap_or_default(),
        };
        let object: Object = serde_json::from_slice(&answer).map_err(|error| format!("{one}: {error}"))?;
        Ok(object.version())
    }

    /// Repeats a request until its outcome is known. Returns the answer; `None` if an earlier try has done it, whose answer was
    /// lost.
    async fn insist(&self, method: Method, path: &str, body: Bytes) -> Answer<Option<Bytes>> {
        let deadline = Instant::now() + PATIENCE;
        let mut is_first = true;
        loop {
            match self.client.call(method.clone(), path, body.clone()).await {
                Ok(answer) => return Ok(Some(answer)),
                Err(why) if FACTS.iter().any(|fact| why.contains(fact)) => {
                    return if is_first { Err(why) } else { Ok(None) };
                }
                Err(why) if Instant::now() >= deadline => return Err(why),
                Err(_) => sleep(PAUSE).await,
            }
            self.failures.fetch_add(1, Ordering::Relaxed);
            is_first = false;
        }
    }
}
