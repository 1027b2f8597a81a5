//! What a real Collector gets from members beside a released one, and from one with many tenants.

use althing_harness::collector::Collector;
use althing_harness::command::wait_until;
use althing_harness::prometheus::Prometheus;
use althing_launcher::{http, log, reserve_host};
use althing_proto::etcdserverpb::PutRequest;
use althing_proto::etcdserverpb::kv_client::KvClient;
use serde_json::json;
use tempfile::TempDir;

use crate::build::Build;
use crate::cluster::{Cluster, DEFAULT, FIRST_MEMBER, TIMEOUT};
use crate::records::LATEST_RELEASE;

fn receivers(folder: &TempDir) -> (Collector, Prometheus) {
    let prometheus = Prometheus::receiving(folder.path(), &json!({"groups": []})).unwrap();
    let collector = Collector::start(folder.path(), reserve_host().unwrap().into(), &prometheus).unwrap();
    (collector, prometheus)
}

/// Its members send by gRPC, and trace only what their clients do.
fn bootstrap(build: &Build, collector: &Collector) -> Cluster {
    let endpoint: &str = format!("--otlp-endpoint=http://{}:4317", collector.http_address().ip()).leak();
    Cluster::bootstrap_with(build, vec![endpoint, "--trace-sample-ratio=0"].leak())
}

async fn traced_put(cluster: &Cluster, member: usize, keyspace: &str, trace: usize) {
    let client = cluster.client(member, keyspace);
    let mut request = client.request(PutRequest {
        key: "key".into(),
        ..PutRequest::default()
    });
    let parent = format!("00-{trace:032x}-{trace:016x}-01");
    request.metadata_mut().insert("traceparent", parent.parse().unwrap());
    KvClient::new(client.channel).put(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the git history, the Collector and Prometheus 3: cargo xtask setup"]
async fn long_a_trace_has_the_spans_of_a_member_of_the_latest_release() {
    let folder = tempfile::tempdir().unwrap();
    let (collector, _prometheus) = receivers(&folder);
    let mut cluster = bootstrap(&Build::Release(LATEST_RELEASE.to_owned()), &collector);
    cluster.put_keyspace("single", &json!({"shards": 1, "replicas": 1}));
    cluster.add_voter(&Build::Current);
    let wait_for = |trace: usize, span: &str, members: usize| {
        wait_until(
            &format!("{members} members add {span} to trace {trace}"),
            TIMEOUT,
            || {
                let spans = collector
                    .traces()
                    .unwrap()
                    .remove(&format!("{trace:032x}"))
                    .unwrap_or_default();
                let senders = spans.iter().filter(|(_, name)| name == span).count();
                (senders == members).then_some(()).ok_or(format!("{spans:?}"))
            },
        )
        .unwrap();
    };
    cluster.put_keyspace(DEFAULT, &json!({"shards": 1, "replicas": 3}));
    wait_until("both vote in default", TIMEOUT, || {
        let shard = &cluster.get(1, "/v1/layout")["keyspaces"][0]["shards"][0];
        shard["voters"][1].is_string().then_some(()).ok_or(shard.to_string())
    })
    .unwrap();
    traced_put(&cluster, 1, DEFAULT, 1).await;
    traced_put(&cluster, 1, "single", 2).await;
    wait_for(1, "fsync", 2);
    wait_for(2, "peer write", 2);
    let log = log::read(&cluster.directory().join(FIRST_MEMBER).with_extension("log"));
    assert!(log.contains(FIRST_MEMBER) && !log.contains("cannot be read"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the Collector and Prometheus 3: cargo xtask setup"]
async fn long_every_series_of_a_thousand_tenants_passes_a_collector_with_its_default_limits() {
    const TENANTS: usize = 1_000;
    let folder = tempfile::tempdir().unwrap();
    let (collector, prometheus) = receivers(&folder);
    let cluster = bootstrap(&Build::Current, &collector);
    // The longest names.
    let names = Vec::from_iter((1..TENANTS).map(|number| format!("t{number:062}")));
    for name in &names {
        cluster.call_leader("PUT", &format!("/v1/keyspaces/{name}"), &json!({"shards": 1}));
    }
    cluster.wait_for_layout(1);
    for name in &names {
        traced_put(&cluster, 0, name, 1).await;
    }
    let page = http::call("GET", cluster.admin_address(0), "/metrics", "").unwrap();
    let served = page.matches("keyspace=\"t0").count();
    assert!(served > 20 * names.len(), "{served}");
    wait_until(&format!("Prometheus has {served} series"), TIMEOUT, || {
        let pushed = prometheus
            .query(&format!(r#"count({{keyspace=~"t0.+"}}) == {served}"#))
            .unwrap();
        (!pushed.is_empty()).then_some(()).ok_or("it has not".to_owned())
    })
    .unwrap();
    println!("{served} series");
}
