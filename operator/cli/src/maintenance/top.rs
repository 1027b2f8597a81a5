//! `althing top`: what each member uses.
//!
//! Processor and memory come from Kubernetes' metrics API, if it is there. The rest is the member's own status, and requests are
//! counted in its metrics, twice.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use althing_admin::{Forecast, NodeStatus, paths};
use althing_crds::{Bytes, RaftCluster, names};
use axum::http::Request;
use futures::future::join_all;
use kube::ResourceExt;
use serde::Serialize;
use serde_json::{Value, json};

use super::args::Top;
use super::duration;
use super::members::{Member, Members, Purpose, Where, promptly};
use super::transfer::LEADER;
use crate::args::Output;
use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::show::{Screen, paint};
use crate::view::objects::rendered;
use crate::view::paint::{Paint, Tone, cell, plain};
use crate::view::shards::size;

/// The time between two looks at the members' counters: long enough to tell ten requests a second from eleven.
const INTERVAL: Duration = Duration::from_secs(2);
/// How long the metrics API may take. It may be installed and broken, and the rest is worth more than that.
const METRICS_TIMEOUT: Duration = Duration::from_secs(3);
/// The counter of requests in the members' metrics.
const REQUESTS: &str = "althing_grpc_requests_total";

/// What a member uses. What is not known is null.
#[derive(Serialize, Clone, Default, PartialEq, Debug)]
#[serde(rename_all = "camelCase")]
struct Usage {
    name: String,
    cpu_millicores: Option<u64>,
    memory_bytes: Option<u64>,
    disk_bytes: Option<u64>,
    disk_free_bytes: Option<u64>,
    /// What will be full, the soonest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    forecasts: Vec<Forecast>,
    /// Replicas of shards that it holds, and how many of them lead.
    shards: Option<usize>,
    leads: Option<usize>,
    requests_per_second: Option<f64>,
    /// Forecast of the rate at which the member is saturated.
    #[serde(skip_serializing_if = "Option::is_none")]
    requests_per_second_max: Option<u64>,
    connections: Option<u64>,
    /// Why the member does not tell more.
    #[serde(skip_serializing_if = "String::is_empty")]
    reason: String,
}

/// What a pod uses, as the metrics API reports it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct PodUsage {
    cpu_millicores: u64,
    memory_bytes: u64,
}

/// What a member has answered.
struct Look {
    status: Result<NodeStatus, String>,
    /// All requests since its start.
    requests: Option<f64>,
    at: Instant,
}

async fn look(member: &Member) -> (String, Look) {
    let (status, metrics) = tokio::join!(
        promptly(member.admin.status()),
        promptly(member.admin.read(paths::METRICS))
    );
    let requests = metrics
        .ok()
        .and_then(|metrics| counted(&String::from_utf8_lossy(&metrics), REQUESTS));
    let look = Look {
        status,
        requests,
        at: Instant::now(),
    };
    (member.name.clone(), look)
}

async fn look_at(members: &Members) -> BTreeMap<String, Look> {
    join_all(members.reached.iter().map(look)).await.into_iter().collect()
}

/// The sum of a counter's samples in the text format of Prometheus.
fn counted(metrics: &str, name: &str) -> Option<f64> {
    let samples = metrics.lines().filter_map(|line| {
        let rest = line.strip_prefix(name)?;
        let value = match rest.strip_prefix('{') {
            Some(labels) => labels.split_once("} ")?.1,
            None => rest.strip_prefix(' ')?,
        };
        value.split(' ').next()?.parse::<f64>().ok()
    });
    samples.reduce(|sum, sample| sum + sample)
}

/// Requests a second between two looks; `None` if the member has started anew in between.
fn rate(before: Option<&Look>, now: &Look) -> Option<f64> {
    let before = before?;
    let more = now.requests? - before.requests?;
    let seconds = now.at.duration_since(before.at).as_secs_f64();
    (more >= 0.0 && seconds > 0.0).then(|| (more / seconds * 10.0).round() / 10.0)
}

/// Reads what pods use from the answer of the metrics API.
fn pod_usage(answer: &Value) -> BTreeMap<String, PodUsage> {
    let pods = answer["items"].as_array().into_iter().flatten();
    pods.filter_map(|pod| {
        let name = pod["metadata"]["name"].as_str()?;
        let mut used = PodUsage {
            cpu_millicores: 0,
            memory_bytes: 0,
        };
        for container in pod["containers"].as_array()? {
            used.cpu_millicores += millicores(container["usage"]["cpu"].as_str()?)?;
            used.memory_bytes += container["usage"]["memory"].as_str()?.parse::<Bytes>().ok()?.0;
        }
        Some((name.to_owned(), used))
    })
    .collect()
}

/// An amount of processor time, such as `1`, `250m` or `12345678n`, in thousandths of a core.
fn millicores(quantity: &str) -> Option<u64> {
    let (number, parts) = match quantity.strip_suffix(['n', 'u', 'm']) {
        None => return Some(quantity.parse::<u64>().ok()? * 1000),
        Some(number) if quantity.ends_with('n') => (number, 1_000_000),
        Some(number) if quantity.ends_with('u') => (number, 1000),
        Some(number) => (number, 1),
    };
    Some(number.parse::<u64>().ok()?.div_ceil(parts))
}

/// Asks the metrics API. Without one, nothing is known.
async fn ask_metrics(kubernetes: &Kubernetes, cluster: &str) -> BTreeMap<String, PodUsage> {
    let path = format!(
        "/apis/metrics.k8s.io/v1beta1/namespaces/{}/pods?labelSelector={}",
        kubernetes.namespace(),
        names::selector_string(cluster)
    );
    let Ok(request) = Request::get(path).body(Vec::new()) else {
        return BTreeMap::new();
    };
    let client = kubernetes.client();
    match tokio::time::timeout(METRICS_TIMEOUT, client.request::<Value>(request)).await {
        Ok(Ok(answer)) => pod_usage(&answer),
        Ok(Err(_)) | Err(_) => BTreeMap::new(),
    }
}

fn usage(name: &str, look: &Look, before: Option<&Look>, pod: Option<&PodUsage>) -> Usage {
    let mut usage = Usage {
        name: name.to_owned(),
        cpu_millicores: pod.map(|pod| pod.cpu_millicores),
        memory_bytes: pod.map(|pod| pod.memory_bytes),
        requests_per_second: rate(before, look),
        ..Usage::default()
    };
    match &look.status {
        Ok(status) => {
            let storage = &status.storage;
            usage.disk_bytes = Some(storage.wal_bytes + storage.state_bytes);
            usage.disk_free_bytes = Some(storage.free_bytes);
            usage.forecasts.clone_from(&storage.forecasts);
            usage.shards = Some(status.shards.len());
            usage.leads = Some(status.shards.iter().filter(|shard| shard.role == LEADER).count());
            usage.connections = status.clients.map(|clients| clients.connections);
            usage.requests_per_second_max = status.clients.and_then(|clients| clients.requests_per_second_max);
            usage.reason.clone_from(&status.not_ready_reason);
        }
        Err(why) => usage.reason.clone_from(why),
    }
    usage
}

/// What is full first, and when: `volume 5h12m (4h1m to 9h)`.
fn full_in(forecasts: &[Forecast]) -> String {
    let Some(first) = forecasts.first() else {
        return String::new();
    };
    let what = match first.keyspace.as_str() {
        "" => "volume",
        keyspace => keyspace,
    };
    let range = match first.latest_seconds {
        Some(latest) => format!("{} to {}", duration(first.earliest_seconds), duration(latest)),
        None => format!("{} or later", duration(first.earliest_seconds)),
    };
    format!("{what} {} ({range})", duration(first.seconds))
}

fn shown(paint: Paint, output: Output, all: &[Usage]) -> Result<String, String> {
    match output {
        Output::Json | Output::Yaml => return rendered(output, &json!({ "members": all })),
        Output::Table | Output::Wide => {}
    }
    let bytes = |bytes: Option<u64>| {
        let bytes = bytes.map(|bytes| size(i64::try_from(bytes).unwrap_or(i64::MAX)));
        plain(bytes.unwrap_or_default())
    };
    let number = |number: Option<u64>| plain(number.map(|number| number.to_string()).unwrap_or_default());
    let count = |count: Option<usize>| plain(count.map(|count| count.to_string()).unwrap_or_default());
    let has_limits = all.iter().any(|usage| usage.requests_per_second_max.is_some());
    let has_forecasts = all.iter().any(|usage| !usage.forecasts.is_empty());
    let has_reasons = all.iter().any(|usage| !usage.reason.is_empty());
    let rows = all.iter().map(|usage| {
        let cpu = usage.cpu_millicores.map(|cpu| format!("{cpu}m"));
        let requests = usage.requests_per_second.map(|requests| requests.to_string());
        let mut row = vec![
            cell(Tone::Strong, &usage.name),
            plain(cpu.unwrap_or_default()),
            bytes(usage.memory_bytes),
            bytes(usage.disk_bytes),
            bytes(usage.disk_free_bytes),
            count(usage.shards),
            count(usage.leads),
            plain(requests.unwrap_or_default()),
            number(usage.connections),
        ];
        if has_limits {
            row.push(number(usage.requests_per_second_max));
        }
        if has_forecasts {
            row.push(plain(full_in(&usage.forecasts)));
        }
        if has_reasons {
            row.push(cell(Tone::Warn, &usage.reason));
        }
        row
    });
    let mut heading = vec![
        "MEMBER",
        "CPU",
        "MEMORY",
        "DISK",
        "FREE",
        "SHARDS",
        "LEADS",
        "REQUESTS/S",
        "CONNECTIONS",
    ];
    if has_limits {
        heading.push("SATURATED AT");
    }
    if has_forecasts {
        heading.push("FULL IN");
    }
    if has_reasons {
        heading.push("REASON");
    }
    Ok(paint.table(&heading, rows.collect()))
}

/// `read` returns the cluster as it is now.
pub(super) async fn run(
    args: &Top,
    place: Where<'_>,
    read: impl AsyncFn() -> Result<RaftCluster, Error>,
) -> Result<(), Error> {
    let mut cluster = read().await?;
    let mut members = Members::find(place, &cluster, Purpose::Read).await?;
    let (mut screen, mut before) = (Screen::default(), look_at(&members).await);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let now = look_at(&members).await;
        let pods = match place {
            Where::Kubernetes(kubernetes) => ask_metrics(kubernetes, &cluster.name_any()).await,
            Where::ThisMachine => BTreeMap::new(),
        };
        let mut all: Vec<Usage> = now
            .iter()
            .map(|(name, look)| usage(name, look, before.get(name), pods.get(name)))
            .collect();
        all.extend(members.missing.iter().map(|(name, why)| Usage {
            name: name.clone(),
            reason: why.clone(),
            ..Usage::default()
        }));
        all.sort_by(|one, other| (one.name.len(), &one.name).cmp(&(other.name.len(), &other.name)));
        let text = shown(paint(), args.output, &all).map_err(Error::Supervisor)?;
        if !screen.show(text, args.watch).await? {
            return Ok(());
        }
        let count = |cluster: &RaftCluster| cluster.status.as_ref().map(|status| status.members.len());
        let count_before = count(&cluster);
        // The members can be watched while the API server is away.
        cluster = read().await.unwrap_or(cluster);
        // A member that has restarted needs another way to it.
        let has_gaps = !members.missing.is_empty() || now.values().any(|look| look.status.is_err());
        if has_gaps || count(&cluster) != count_before {
            members = Members::find(place, &cluster, Purpose::Read).await?;
        }
        before = now;
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::super::transfer::tests::status;
    use super::*;

    #[test]
    fn a_counter_is_the_sum_of_its_samples() {
        let metrics = "# TYPE althing_grpc_requests counter\n\
             althing_grpc_requests_total{method=\"etcdserverpb.KV/Put\",code=\"OK\"} 40\n\
             althing_grpc_requests_total{method=\"etcdserverpb.KV/Range\",code=\"OK\"} 2 1.5\n\
             althing_grpc_requests_total_of_others 100\n\
             althing_wal_bytes 7\n";
        assert_eq!(counted(metrics, REQUESTS), Some(42.0));
        assert_eq!(counted(metrics, "althing_wal_bytes"), Some(7.0));
        assert_eq!(counted(metrics, "althing_nothing"), None);
    }

    #[test]
    fn the_metrics_api_reports_processor_and_memory_in_several_units() {
        for (quantity, expected) in [
            ("2", Some(2000)),
            ("250m", Some(250)),
            ("12345678n", Some(13)),
            ("1500u", Some(2)),
            ("x", None),
        ] {
            assert_eq!(millicores(quantity), expected, "{quantity}");
        }
        let answer = json!({"items": [
            {"metadata": {"name": "orders-0"}, "containers": [
                {"usage": {"cpu": "100m", "memory": "64Mi"}}, {"usage": {"cpu": "20m", "memory": "1Mi"}}
            ]},
            {"metadata": {"name": "orders-1"}}
        ]});
        let used = PodUsage {
            cpu_millicores: 120,
            memory_bytes: 65 << 20,
        };
        assert_eq!(pod_usage(&answer), [("orders-0".to_owned(), used)].into());
    }

    #[test]
    fn forecasts_are_shown_if_there_are_any_and_what_is_full_first_with_a_range() {
        let forecast = |keyspace: &str, hours: u64, latest: Option<u64>| Forecast {
            keyspace: keyspace.to_owned(),
            seconds: hours * 3600,
            earliest_seconds: hours * 1800,
            latest_seconds: latest.map(|hours| hours * 3600),
        };
        for (forecasts, expected) in [
            (vec![], ""),
            (vec![forecast("", 30, Some(50))], "volume 30h (15h to 2d2h)"),
            (
                vec![forecast("orders", 10, None), forecast("", 30, Some(50))],
                "orders 10h (5h0m or later)",
            ),
        ] {
            assert_eq!(full_in(&forecasts), expected);
        }
        let usage = Usage {
            requests_per_second_max: Some(17_000),
            forecasts: vec![forecast("", 30, Some(50))],
            ..Usage::default()
        };
        let table = shown(Paint::Mono, Output::Table, &[Usage::default(), usage]).unwrap();
        for words in ["SATURATED AT", "17000", "FULL IN", "volume 30h"] {
            assert!(table.contains(words), "{words}: {table}");
        }
    }

    #[test]
    fn what_is_not_known_is_a_dash_and_has_a_reason() {
        let began = Instant::now();
        let at = |seconds, requests, status| Look {
            status,
            requests,
            at: began + Duration::from_secs(seconds),
        };
        let leads = || Ok(status('a', ["Leader", "Leader"]));
        let (before, now) = (at(0, Some(100.0), leads()), at(2, Some(125.0), leads()));
        let pod = PodUsage {
            cpu_millicores: 120,
            memory_bytes: 65 << 20,
        };
        let silent = at(2, None, Err("it answers 503".to_owned()));
        let all = [
            usage("orders-0", &now, Some(&before), Some(&pod)),
            usage("orders-1", &silent, None, None),
        ];
        expect![[r#"
            MEMBER     CPU    MEMORY     DISK   FREE   SHARDS   LEADS   REQUESTS/S   CONNECTIONS   REASON
            orders-0   120m   65.0 MiB   3 B    3 B    2        2       12.5         -             -
            orders-1   -      -          -      -      -        -       -            -             it answers 503
        "#]]
        .assert_eq(&shown(Paint::Mono, Output::Table, &all).unwrap());
        assert_eq!(rate(Some(&now), &before), None, "it has started anew");
        let json: Value = serde_json::from_str(&shown(Paint::Mono, Output::Json, &all).unwrap()).unwrap();
        assert_eq!(json["members"][0]["requestsPerSecond"], json!(12.5));
    }
}
