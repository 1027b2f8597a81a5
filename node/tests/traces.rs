//! One trace follows a request through real members.

use crate::otlp::attribute;
use crate::support::requests::put;
use crate::support::{Node, cut, eventually, lay_out, leader, leader_of};
use althing_admin::KeyspaceRequest;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{LeaseGrantRequest, PutRequest, RangeRequest, TxnRequest};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::trace::v1::Span;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

const KEY: &str = "a-private-key";
const CALLER: [u8; 8] = [0x11; 8];

/// Keeps every span that it receives, with the name of its member.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<(String, Span)>>>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        for batch in request.into_inner().resource_spans {
            let member = attribute(&batch.resource.as_ref().unwrap().attributes, "service.instance.id").unwrap();
            let spans = batch.scope_spans.into_iter().flat_map(|scope| scope.spans);
            self.0.lock().extend(spans.map(|span| (member.to_owned(), span)));
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    /// With members that trace only what their clients do.
    async fn with_cluster(members: usize, env: impl Fn(&str) -> Vec<(String, PathBuf)>) -> (Self, Vec<Node>) {
        let (collector, socket) = (Self::default(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let endpoint = format!("http://{}", socket.local_addr().unwrap());
        let server = tonic::transport::Server::builder().add_service(TraceServiceServer::new(collector.clone()));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(socket)));
        let nodes = Vec::from_iter((0..members).map(|ordinal| {
            let name = format!("a-{ordinal}");
            let mut node = Node::prepare(
                &name,
                tempfile::tempdir().unwrap(),
                &["--otlp-endpoint", &endpoint, "--trace-sample-ratio", "0"],
            );
            node.with_env(env(&name));
            node.run_command(node.command().env("OTEL_BSP_SCHEDULE_DELAY", "50"));
            node
        }));
        let all = Vec::from_iter(&nodes);
        nodes[0].bootstrap().await;
        for next in 1..members {
            leader_of(&all[..next], 0).await.add(&nodes[next]).await;
        }
        for node in &nodes {
            eventually("it knows all members", || async {
                let layout = node.admin().layout().await.map_err(|error| error.to_string())?;
                (layout.members.len() == members)
                    .then_some(())
                    .ok_or(format!("{layout:?}"))
            })
            .await;
        }
        (collector, nodes)
    }

    /// Waits until a trace is one tree below its caller, and has at least so many spans of these names.
    async fn trace(&self, id: u8, expected: &[(&str, usize)]) -> Vec<(String, Span)> {
        let trace = eventually("the spans arrive", || async {
            let mut trace = self.0.lock().clone();
            trace.retain(|(_, span)| span.trace_id == u128::from(id).to_be_bytes());
            let mut roots = trace
                .iter()
                .map(|(_, span)| &span.parent_span_id)
                .filter(|parent| trace.iter().all(|(_, other)| other.span_id != **parent));
            let is_tree = roots.next().is_some_and(|root| *root == CALLER) && roots.next().is_none();
            let is_whole = is_tree
                && expected
                    .iter()
                    .all(|(name, count)| named(&trace, name).count() >= *count);
            let found = format!(
                "{:?}",
                Vec::from_iter(trace.iter().map(|(member, span)| (member, &span.name)))
            );
            is_whole.then_some(trace).ok_or(found)
        })
        .await;
        assert!(!format!("{trace:?}").contains(KEY));
        trace
    }
}

fn named<'a>(trace: &'a [(String, Span)], name: &'a str) -> impl Iterator<Item = &'a (String, Span)> {
    trace.iter().filter(move |(_, span)| span.name == name)
}

fn members<'a>(trace: &'a [(String, Span)], name: &'a str) -> BTreeSet<&'a String> {
    named(trace, name).map(|(member, _)| member).collect()
}

fn traceparent(id: u8) -> String {
    format!("00-{id:032x}-{:016x}-01", u64::from_be_bytes(CALLER))
}

fn traced<M>(id: u8, message: M) -> Request<M> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("traceparent", traceparent(id).parse().unwrap());
    request
}

async fn traced_put(node: &Node, id: u8) {
    let put = PutRequest {
        key: KEY.into(),
        value: KEY.into(),
        ..PutRequest::default()
    };
    node.kv().await.put(traced(id, put)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_put_is_followed_from_grpc_through_propose_fsync_and_commit_to_apply() {
    let (collector, nodes) = Collector::with_cluster(1, |_| Vec::new()).await;
    nodes[0].put("untraced", "v").await.unwrap();
    traced_put(&nodes[0], 1).await;
    let names = ["etcdserverpb.KV/Put", "propose", "append", "fsync", "commit", "apply"];
    let trace = collector.trace(1, &names.map(|name| (name, 1))).await;
    assert_eq!(collector.0.lock().len(), trace.len());
    let [root, stages @ ..] = names.map(|name| &named(&trace, name).next().unwrap().1);
    assert_eq!(attribute(&root.attributes, "althing.keyspace"), Some("default"));
    for span in stages {
        assert_eq!(
            (&span.parent_span_id, attribute(&span.attributes, "althing.keyspace")),
            (&root.span_id, Some("default"))
        );
    }
    let [propose, append, fsync, commit, apply] = stages;
    for (earlier, later) in [(propose, commit), (commit, apply), (append, fsync)] {
        assert!(
            earlier.start_time_unix_nano <= later.start_time_unix_nano
                && earlier.end_time_unix_nano <= later.end_time_unix_nano
        );
    }

    let request = althing_admin::http::direct()
        .build()
        .unwrap()
        .put(format!("{}/v1/keyspaces/blue", nodes[0].admin_url()));
    let response = request
        .header("traceparent", traceparent(2))
        .json(&serde_json::json!({"shards": 1}))
        .send()
        .await;
    response.unwrap().error_for_status().unwrap();
    collector
        .trace(2, &[("PUT /v1/keyspaces/{name}", 1), ("fsync", 1)])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_trace_of_a_put_at_one_follower_shows_the_slow_fsync_of_the_other() {
    let directory = tempfile::tempdir().unwrap();
    let library = crate::bad_volumes::freezer(directory.path());
    let env = |name: &str| {
        vec![
            ("LD_PRELOAD".to_owned(), library.clone()),
            ("SLOW".to_owned(), directory.path().join(name)),
        ]
    };
    let (collector, nodes) = Collector::with_cluster(3, env).await;
    let all = Vec::from_iter(&nodes);
    lay_out(
        &all,
        KeyspaceRequest {
            shards: 1,
            replicas: Some(3),
            ..KeyspaceRequest::default()
        },
    )
    .await;
    let leader = leader(&all).await;
    let [asked, slow] = Vec::from_iter(nodes.iter().filter(|node| node.name != leader.name))[..] else {
        panic!("two follow")
    };
    std::fs::write(directory.path().join(&slow.name), "").unwrap();
    traced_put(asked, 1).await;

    let trace = collector.trace(1, &[("forward", 1), ("append", 3), ("fsync", 3)]).await;
    assert_eq!(members(&trace, "fsync").len(), 3);
    let led =
        named(&trace, "append").filter(|(_, span)| attribute(&span.attributes, "althing.raft.role") == Some("leader"));
    assert!(led.map(|(member, _)| member).eq([&leader.name]));
    let (member, longest) = trace
        .iter()
        .max_by_key(|(_, span)| span.end_time_unix_nano - span.start_time_unix_nano)
        .unwrap();
    assert_eq!((member, longest.name.as_str()), (&slow.name, "fsync"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_over_two_shards_is_one_trace_with_its_sequencer() {
    let (collector, nodes) = Collector::with_cluster(3, |_| Vec::new()).await;
    cut(&Vec::from_iter(&nodes), &["m"]).await;
    let txn = TxnRequest {
        success: vec![put(KEY, KEY), put("z", KEY)],
        ..TxnRequest::default()
    };
    nodes[0].kv().await.txn(traced(1, txn)).await.unwrap();
    // Members export one after another.
    eventually("it has two shards, and the syncs of three members", || async {
        // Each shard prepares and commits.
        let trace = collector
            .trace(1, &[("sequencer", 1), ("apply", 4), ("fsync", 12)])
            .await;
        let shards = named(&trace, "apply").map(|(_, span)| {
            format!(
                "{:?}",
                span.attributes.iter().find(|one| one.key == "althing.shard").unwrap()
            )
        });
        let found = (BTreeSet::from_iter(shards).len(), members(&trace, "fsync").len());
        (found == (2, 3)).then_some(()).ok_or(format!("{found:?}"))
    })
    .await;
    traced_put(&nodes[1], 2).await;
    collector.trace(2, &[("sequencer", 1), ("fsync", 3)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_the_shard_hands_the_trace_on() {
    let (collector, nodes) = Collector::with_cluster(2, |_| Vec::new()).await;
    lay_out(
        &Vec::from_iter(&nodes),
        KeyspaceRequest {
            shards: 1,
            replicas: Some(1),
            ..KeyspaceRequest::default()
        },
    )
    .await;
    let stranger = eventually("one member has no replica", || async {
        for node in &nodes {
            if node.status().await.shards.iter().all(|shard| shard.id == 0) {
                return Ok(node);
            }
        }
        Err("both have one".to_owned())
    })
    .await;
    traced_put(stranger, 1).await;
    let trace = collector
        .trace(1, &[("peer write", 2), ("apply", 1), ("fsync", 1)])
        .await;
    assert_eq!(members(&trace, "peer write").len(), 2);
    assert!(!members(&trace, "fsync").contains(&stranger.name));
    let grant = LeaseGrantRequest { ttl: 60, id: 0 };
    LeaseClient::new(stranger.channel())
        .lease_grant(traced(2, grant))
        .await
        .unwrap();
    collector.trace(2, &[("peer lease", 2), ("fsync", 1)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_that_traces_everything_is_limited_by_name_and_its_neighbour_is_not() {
    let (collector, nodes) = Collector::with_cluster(1, |_| Vec::new()).await;
    let (node, http) = (&nodes[0], althing_admin::http::direct().build().unwrap());
    let created = http
        .put(format!("{}/v1/keyspaces/blue", node.admin_url()))
        .json(&serde_json::json!({"shards": 1}));
    created.send().await.unwrap().error_for_status().unwrap();
    let (kv, sent) = (node.kv().await, AtomicUsize::new(0));
    // Without a key: it is refused at once, with a single span.
    let range = |id| traced(id, RangeRequest::default());
    let of_blue = || async {
        let mut request = range(2);
        request
            .metadata_mut()
            .insert(althing_api::pb::metadata::KEYSPACE, "blue".parse().unwrap());
        let mut blue = KvClient::new(node.endpoint().origin("http://blue".parse().unwrap()).connect_lazy());
        let refusal = blue.range(request).await.unwrap_err();
        (refusal.code() == tonic::Code::InvalidArgument)
            .then_some(())
            .ok_or(refusal.to_string())
    };
    let is_limited = |name| {
        std::fs::read_to_string(node.log_path())
            .unwrap()
            .lines()
            .any(|line| line.contains("traces a second") && line.contains(name))
    };
    eventually("default is limited", || async {
        let answers = futures::future::join_all((0..300).map(|_| async { kv.clone().range(range(1)).await })).await;
        sent.fetch_add(answers.len(), Ordering::Relaxed);
        is_limited("default").then_some(()).ok_or(String::new())
    })
    .await;
    eventually("blue serves", of_blue).await;
    let count = |keyspace| {
        let spans = collector.0.lock();
        let of_keyspace =
            |(_, span): &&(String, Span)| attribute(&span.attributes, "althing.keyspace") == Some(keyspace);
        spans.iter().filter(of_keyspace).count()
    };
    eventually("blue's span arrives", || async {
        (count("blue") > 0).then_some(()).ok_or(String::new())
    })
    .await;
    assert!((100..sent.into_inner()).contains(&count("default")) && !is_limited("blue"));
}
