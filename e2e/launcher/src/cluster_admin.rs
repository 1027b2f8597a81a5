//! Forms a cluster and lays it out, by its admin ports. It speaks plain JSON, because today's types need not fit earlier releases.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::http;

/// For unoptimised members on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

/// Takes what [`http::call`] does.
type AdminCall = dyn Fn(&str, SocketAddr, &str, &str) -> Result<String, String>;

/// The admin ports of a cluster, by the numbers of their members. An error says what was last missing.
pub struct ClusterAdmin {
    ports: Vec<SocketAddr>,
    call: Box<AdminCall>,
}

fn wait<T>(what: &str, limit: Duration, mut probe: impl FnMut() -> Result<T, String>) -> Result<T, String> {
    let deadline = Instant::now() + limit;
    loop {
        match probe() {
            Err(last) if Instant::now() >= deadline => return Err(format!("{what}, after {limit:?}: {last}")),
            Err(_) => std::thread::sleep(POLL),
            done => return done,
        }
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

impl ClusterAdmin {
    /// Ports without TLS.
    pub fn new(ports: impl IntoIterator<Item = SocketAddr>) -> Self {
        Self {
            ports: Vec::from_iter(ports),
            call: Box::new(http::call),
        }
    }

    /// The same ports, called in another way, such as with a certificate.
    #[must_use]
    pub fn through(self, call: impl Fn(&str, SocketAddr, &str, &str) -> Result<String, String> + 'static) -> Self {
        Self {
            call: Box::new(call),
            ..self
        }
    }

    /// Sends one request to a member, and returns the response's text.
    pub fn call(&self, member: usize, method: &str, path: &str, body: &str) -> Result<String, String> {
        (self.call)(method, self.ports[member], path, body)
    }

    fn call_json(&self, member: usize, method: &str, path: &str, body: &Value) -> Result<Value, String> {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        serde_json::from_str(&self.call(member, method, path, &body)?).map_err(|error| error.to_string())
    }

    /// Reads from a member, once it answers.
    pub fn get(&self, member: usize, path: &str) -> Result<Value, String> {
        wait(path, LIMIT, || self.call_json(member, "GET", path, &Value::Null))
    }

    /// Sends an idempotent request to the members in turn, until one accepts it.
    pub fn call_leader(&self, method: &str, path: &str, body: &Value) -> Result<Value, String> {
        wait(path, LIMIT, || {
            let mut refusals = Vec::new();
            for member in 0..self.ports.len() {
                match self.call_json(member, method, path, body) {
                    Ok(response) => return Ok(response),
                    Err(refusal) => refusals.push(refusal),
                }
            }
            Err(refusals.join("\n"))
        })
    }

    fn wait_until_ready(&self, member: usize) -> Result<(), String> {
        wait("a member is ready", LIMIT, || {
            self.call(member, "GET", "/readyz", "").map(drop)
        })
    }

    /// Makes a cluster of this id of all members, which run and are empty, and waits until they serve.
    pub fn form(&self, id: &str) -> Result<(), String> {
        self.form_by("/v1/bootstrap", id)
    }

    /// The same, with another path for the bootstrap.
    pub fn form_by(&self, path: &str, id: &str) -> Result<(), String> {
        let request = json!({"clusterId": id});
        wait("the bootstrap", LIMIT, || self.call_json(0, "POST", path, &request))?;
        self.wait_until_ready(0)?;
        (1..self.ports.len()).try_for_each(|member| self.join(member))
    }

    /// Adds a member that runs, and returns its id.
    pub fn add_learner(&self, member: usize) -> Result<String, String> {
        let status = self.get(member, "/v1/status")?;
        let mut learner = json!({"id": status["memberId"]});
        for field in ["name", "peerAddress", "clientUrls"] {
            learner[field] = status[field].clone();
        }
        self.call_leader("POST", "/v1/members", &learner)?;
        Ok(status["memberId"].as_str().unwrap_or_default().to_owned())
    }

    /// Adds and promotes a member that runs, and waits until it serves.
    pub fn join(&self, member: usize) -> Result<(), String> {
        let id = self.add_learner(member)?;
        self.call_leader("POST", &format!("/v1/members/{id}/promote"), &json!({}))?;
        self.wait_until_ready(member)
    }

    /// Declares a keyspace, and waits as [`Self::wait_for_layout`] does.
    pub fn put_keyspace(&self, name: &str, request: &Value, limit: Duration) -> Result<(), String> {
        self.call_leader("PUT", &format!("/v1/keyspaces/{name}"), request)?;
        let declared = |layout: &Value| {
            let mut keyspaces = items(&layout["keyspaces"]).iter();
            keyspaces.any(|keyspace| keyspace["name"] == name && keyspace["desiredShards"] == request["shards"])
        };
        self.wait_for(1, limit, declared)
    }

    /// Waits until there is a shard map in which all keyspaces have their shards, each with a leader and at least so many voters.
    pub fn wait_for_layout(&self, voters: usize, limit: Duration) -> Result<(), String> {
        self.wait_for(voters, limit, |layout| !items(&layout["keyspaces"]).is_empty())
    }

    fn wait_for(&self, voters: usize, limit: Duration, is_current: impl Fn(&Value) -> bool) -> Result<(), String> {
        let serves = |shard: &Value| shard["leader"].is_string() && items(&shard["voters"]).len() >= voters;
        let is_complete = |keyspace: &Value| {
            keyspace["state"] == "Active"
                && keyspace["currentShards"] == keyspace["desiredShards"]
                && items(&keyspace["shards"]).iter().all(serves)
        };
        wait("the layout is complete", limit, || {
            let layout = self.call_leader("GET", "/v1/layout", &Value::Null)?;
            let is_idle = is_current(&layout) && items(&layout["operations"]).is_empty();
            let done = is_idle && items(&layout["keyspaces"]).iter().all(is_complete);
            done.then_some(()).ok_or_else(|| layout.to_string())
        })
    }
}
