//! `althing support-bundle`: what helps to find a problem, in one file.
//!
//! Contract: it reads no Secret. What people write into containers is left out of objects, and what looks like a secret out
//! of all texts (`redact`). No part of it has values of keys: members show them to their clients only.

mod archive;
mod redact;

use althing_proto::connect::cause;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use althing_admin::paths;
use althing_crds::names;
use axum::body::Bytes;
use axum::http::Request;
use futures::future::join_all;
use k8s_openapi::jiff::Timestamp;
use kube::client::Body;
use kube::{Client, ResourceExt};
use serde_json::{Value, json};

use self::archive::{Entry, pack};
use super::args::SupportBundle;
use super::members::{Members, Purpose};
use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::local::files;
use crate::show::print;
use crate::ui::spinner;
use crate::view::shards::size;

/// How long an answer of the API server may take. Logs come from the nodes.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest answer of the API server.
const ANSWER_MAX: usize = 64 << 20;
/// The newest lines of a log that are read: some minutes of a busy member, and days of an idle one.
const LOG_LINES: usize = 5_000;
/// The most bytes of a log. It is several times what so many lines usually have, because the newest ones would be cut off.
const LOG_BYTES: usize = 4 << 20;
/// The most logs. A cluster of nine members that have all restarted has 18, and others are of Jobs that may be many.
const LOGS_MAX: usize = 64;

/// The objects that are read: API, resource, and whether labels select those of a cluster.
const OBJECTS: [(&str, &str, bool); 13] = [
    ("/apis/althing.dev/v1alpha1", "raftclusters", false),
    ("/apis/althing.dev/v1alpha1", "shardlayouts", false),
    ("/apis/althing.dev/v1alpha1", "raftbackups", false),
    ("/apis/althing.dev/v1alpha1", "raftbackupschedules", false),
    ("/apis/althing.dev/v1alpha1", "raftrestores", false),
    ("/apis/althing.dev/v1alpha1", "raftrecoveries", false),
    ("/apis/althing.dev/v1alpha1", "keyspacemigrations", false),
    ("/api/v1", "pods", true),
    ("/api/v1", "persistentvolumeclaims", true),
    ("/api/v1", "services", true),
    ("/apis/batch/v1", "jobs", true),
    ("/apis/networking.k8s.io/v1", "networkpolicies", true),
    ("/apis/policy/v1", "poddisruptionbudgets", true),
];
/// The containers whose logs are read: of members, of backups, and of the operator. Those that people have added may log anything.
const CONTAINERS: [&str; 3] = [names::CONTAINER, "althing", "operator"];
/// What a member remembers of the last day: `paths::HISTORY` with its query.
const LAST_DAY: &str = "/v1/history?sinceSeconds=86400";
/// What is read of each member, and into which file.
const PAGES: [(&str, &str); 5] = [
    (paths::STATUS, "status.json"),
    (LAST_DAY, "history.json"),
    (paths::MEMBERS, "members.json"),
    (paths::LAYOUT, "layout.json"),
    (paths::METRICS, "metrics.txt"),
];

/// What has been read so far.
struct Bundle {
    client: Client,
    entries: Vec<Entry>,
    /// What could not be read, and why.
    problems: Vec<String>,
}

/// Whether a custom resource is about the cluster.
fn concerns(resource: &str, object: &Value, cluster: &str) -> bool {
    let name = match resource {
        "raftclusters" => &object["metadata"]["name"],
        "raftrecoveries" => &object["spec"]["cluster"],
        _ => &object["spec"]["clusterRef"]["name"],
    };
    name == cluster
        || ["movedTo", "sourceCluster", "targetCluster"]
            .iter()
            .any(|field| object["status"][field] == cluster)
}

/// A log of a container.
#[derive(PartialEq, Eq, Debug)]
struct Log {
    /// Its file in the bundle.
    file: String,
    /// Its path at the API server.
    path: String,
}

/// The logs of our containers in a pod. One that has restarted has another log, of its earlier run.
fn logs(pod: &Value) -> Vec<Log> {
    let metadata = &pod["metadata"];
    let (Some(namespace), Some(name)) = (metadata["namespace"].as_str(), metadata["name"].as_str()) else {
        return Vec::new();
    };
    let containers = pod["status"]["containerStatuses"].as_array().into_iter().flatten();
    let mut logs = Vec::new();
    for status in containers {
        let container = status["name"].as_str().unwrap_or_default();
        if !CONTAINERS.contains(&container) {
            continue;
        }
        let path = format!(
            "/api/v1/namespaces/{namespace}/pods/{name}/log?container={container}&tailLines={LOG_LINES}&limitBytes={LOG_BYTES}"
        );
        if status["restartCount"].as_u64().unwrap_or_default() > 0 {
            logs.push(Log {
                file: format!("logs/{name}.before-restart.txt"),
                path: format!("{path}&previous=true"),
            });
        }
        logs.push(Log {
            file: format!("logs/{name}.txt"),
            path,
        });
    }
    logs
}

/// Reads a path of the API server.
async fn get(client: &Client, path: &str) -> Result<Bytes, String> {
    let request = Request::get(path).body(Body::empty());
    let request = request.map_err(|error| error.to_string())?;
    let exchange = async {
        let answer = client.send(request).await.map_err(|error| cause(&error))?;
        let status = answer.status();
        let body = axum::body::to_bytes(axum::body::Body::new(answer.into_body()), ANSWER_MAX).await;
        Ok::<_, String>((status, body.map_err(|error| cause(&error))?))
    };
    let answer = tokio::time::timeout(READ_TIMEOUT, exchange).await;
    let (status, body) = answer.map_err(|_| format!("it takes longer than {READ_TIMEOUT:?} to answer"))??;
    if status.is_success() {
        return Ok(body);
    }
    let refusal: Value = serde_json::from_slice(&body).unwrap_or_default();
    let message = refusal["message"].as_str().map(str::to_owned);
    Err(message.unwrap_or_else(|| status.to_string()))
}

impl Bundle {
    /// Adds a text without what looks like a secret.
    fn add(&mut self, name: String, content: &[u8]) {
        let clean = redact::text(&String::from_utf8_lossy(content));
        self.entries.push(Entry {
            name,
            content: clean.into_bytes(),
        });
    }

    /// Lists objects, and adds those that are wanted. Returns them as they are.
    async fn list(&mut self, name: &str, path: &str, is_wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
        let answer = match get(&self.client, path).await {
            Ok(answer) => answer,
            Err(why) => {
                self.problems.push(format!("{name}: {why}"));
                return Vec::new();
            }
        };
        let mut list: Value = serde_json::from_slice(&answer).unwrap_or_default();
        let Some(items) = list.get_mut("items").and_then(Value::as_array_mut) else {
            self.problems.push(format!("{name}: the answer is no list"));
            return Vec::new();
        };
        let items: Vec<Value> = items.drain(..).filter(|item| is_wanted(item)).collect();
        let mut clean = json!({ "items": items });
        redact::object(&mut clean);
        self.entries.push(Entry {
            name: format!("objects/{name}.json"),
            content: serde_json::to_vec_pretty(&clean).unwrap_or_default(),
        });
        items
    }

    /// Adds the objects of a cluster, and the events about them. Returns its pods.
    async fn add_objects(&mut self, namespace: &str, cluster: &str) -> Vec<Value> {
        let mut pods: Vec<Value> = Vec::new();
        let mut known: BTreeSet<String> = BTreeSet::new();
        for (api, resource, has_labels) in OBJECTS {
            let mut path = format!("{api}/namespaces/{namespace}/{resource}");
            if has_labels {
                path += &format!(
                    "?labelSelector=app.kubernetes.io/name={},app.kubernetes.io/instance={cluster}",
                    names::APP
                );
            }
            let is_wanted = |object: &Value| has_labels || concerns(resource, object, cluster);
            let items = self.list(resource, &path, is_wanted).await;
            let names = items.iter().filter_map(|item| item["metadata"]["name"].as_str());
            known.extend(names.map(str::to_owned));
            if resource == "pods" {
                pods = items;
            }
        }
        let path = format!("/api/v1/namespaces/{namespace}/events");
        let is_known = |event: &Value| {
            let name = event["involvedObject"]["name"].as_str();
            name.is_some_and(|name| known.contains(name))
        };
        self.list("events", &path, is_known).await;
        let nodes: BTreeSet<&str> = pods.iter().filter_map(|pod| pod["spec"]["nodeName"].as_str()).collect();
        let has_members = |node: &Value| {
            let name = node["metadata"]["name"].as_str();
            name.is_some_and(|name| nodes.contains(name))
        };
        self.list("nodes", "/api/v1/nodes", has_members).await;
        pods
    }

    async fn add_logs(&mut self, pods: &[Value]) {
        let mut logs: Vec<Log> = pods.iter().flat_map(logs).collect();
        if logs.len() > LOGS_MAX {
            self.problems.push(format!(
                "logs: there are {}, and the first {LOGS_MAX} are here",
                logs.len()
            ));
            logs.truncate(LOGS_MAX);
        }
        for log in logs {
            match get(&self.client, &log.path).await {
                Ok(content) => self.add(log.file, &content),
                Err(why) => self.problems.push(format!("{}: {why}", log.file)),
            }
        }
    }

    /// Adds what the members say themselves.
    async fn add_members(&mut self, members: &Members) {
        for (name, why) in &members.missing {
            self.problems.push(format!("members/{name}: {why}"));
        }
        for member in &members.reached {
            let pages = join_all(PAGES.iter().map(|(path, _)| member.admin.read(path))).await;
            for ((_, file), page) in PAGES.iter().zip(pages) {
                let file = format!("members/{}/{file}", member.name);
                match page {
                    Ok(content) => self.add(file, &content),
                    Err(error) => self.problems.push(format!("{file}: {}", error.cause())),
                }
            }
        }
    }
}

/// What a person reads at the end.
fn told(file: &str, bytes: usize, problems: usize) -> String {
    let bytes = size(i64::try_from(bytes).unwrap_or(i64::MAX));
    let mut text = format!(
        "{file} is written ({bytes})\n  no Secrets and no values of keys are in it; still, look through it before you give it away\n"
    );
    if problems > 0 {
        text += &format!("  problems.txt in it says what could not be read ({problems})\n");
    }
    text
}

pub(super) async fn run(args: &SupportBundle, kubernetes: &Kubernetes) -> Result<(), Error> {
    let (cluster, _) = kubernetes.cluster(&args.cluster).await?;
    let (cluster, now) = (cluster.name_any(), Timestamp::now());
    let folder = format!("{cluster}-support-{}", now.strftime("%Y%m%d-%H%M%S"));
    let mut bundle = Bundle {
        client: kubernetes.client(),
        entries: Vec::new(),
        problems: Vec::new(),
    };
    let bar = spinner();

    bar.set_message("reading objects");
    let mut pods = bundle.add_objects(kubernetes.namespace(), &cluster).await;
    let operators = "/api/v1/pods?labelSelector=app.kubernetes.io/name=althing-operator";
    pods.extend(bundle.list("operators", operators, |_| true).await);
    bar.set_message("reading logs");
    bundle.add_logs(&pods).await;
    bar.set_message("asking members");
    match Members::in_kubernetes(kubernetes, &cluster, Purpose::Read).await {
        Ok(members) => bundle.add_members(&members).await,
        Err(error) => bundle.problems.push(format!("members: {error}")),
    }
    match get(&bundle.client, "/version").await {
        Ok(version) => bundle.add("kubernetes-version.json".to_owned(), &version),
        Err(why) => bundle.problems.push(format!("version: {why}")),
    }
    bundle.add("althing-version.txt".to_owned(), env!("CARGO_PKG_VERSION").as_bytes());
    let problems = bundle.problems.join("\n");
    if !problems.is_empty() {
        bundle.add("problems.txt".to_owned(), problems.as_bytes());
    }
    bar.finish_and_clear();

    let path = args.file.clone();
    let path = path.unwrap_or_else(|| PathBuf::from(format!("{folder}.tar.gz")));
    let path = std::path::absolute(&path).map_err(Error::file("find", &path))?;
    let time = u64::try_from(now.as_second()).unwrap_or_default();
    let packed = pack(&folder, time, &bundle.entries).map_err(Error::file("write", &path))?;
    files::write_private(&path, &packed)?;
    print(&told(&path.display().to_string(), packed.len(), bundle.problems.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_are_those_of_our_containers_and_of_the_run_before_a_restart() {
        let pod = json!({
            "metadata": {"namespace": "shop", "name": "orders-0"},
            "status": {"containerStatuses": [
                {"name": "member", "restartCount": 1}, {"name": "sidecar", "restartCount": 7}
            ]}
        });
        let logs = logs(&pod);
        let files: Vec<&str> = logs.iter().map(|log| log.file.as_str()).collect();
        assert_eq!(files, ["logs/orders-0.before-restart.txt", "logs/orders-0.txt"]);
        assert!(logs[0].path.ends_with("&limitBytes=4194304&previous=true"), "{logs:?}");
        assert!(
            logs[1]
                .path
                .starts_with("/api/v1/namespaces/shop/pods/orders-0/log?container=member&tailLines=")
        );
    }

    #[test]
    fn the_last_day_is_a_part_of_the_history() {
        assert_eq!(LAST_DAY.split('?').next(), Some(paths::HISTORY));
    }

    #[test]
    fn custom_resources_name_their_cluster_in_three_ways() {
        let object = json!({
            "metadata": {"name": "a"}, "spec": {"cluster": "b", "clusterRef": {"name": "c"}}
        });
        for (resource, cluster) in [("raftclusters", "a"), ("raftrecoveries", "b"), ("raftbackups", "c")] {
            for name in ["a", "b", "c"] {
                assert_eq!(concerns(resource, &object, name), name == cluster, "{resource} {name}");
            }
        }
    }

    #[test]
    fn a_person_hears_what_is_missing() {
        assert!(!told("x.tar.gz", 2048, 0).contains("problems.txt"));
        let text = told("x.tar.gz", 2048, 3);
        assert!(
            text.starts_with("x.tar.gz is written (2.0 KiB)") && text.contains("(3)"),
            "{text}"
        );
    }
}
