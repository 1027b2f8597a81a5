//! Loads that ask for far more memory than a member has.

use super::cluster::{LimitedCluster, Scale};
use crate::support::requests::{changes_of, next, open};
use crate::support::{Node, balanced, binary, cut, eventually};
use althing_admin::KeyspaceRequest;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::request_op::Request;
use althing_api::pb::etcdserverpb::watch_client::WatchClient;
use althing_api::pb::etcdserverpb::watch_request::RequestUnion;
use althing_api::pb::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    WatchCreateRequest, WatchRequest, WatchResponse,
};
use bytes::Bytes;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

const VALUE_BYTES: usize = 10_000;
const LEASE: i64 = 7;
/// The flow-control window of gRPC for Go.
const WINDOW_BYTES: u32 = 64 << 10;

/// A member with 512 MiB accepts 2,048, and further clients wait.
const CONNECTIONS_MAX: usize = 2_000;

/// 51 bytes.
pub(super) fn key(number: usize) -> String {
    format!("k{number:050}")
}

fn txn(requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    let success = requests.into_iter().map(|request| RequestOp { request: Some(request) });
    TxnRequest {
        success: success.collect(),
        ..TxnRequest::default()
    }
}

pub(super) fn page(limit: i64) -> RangeRequest {
    RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        limit,
        ..RangeRequest::default()
    }
}

pub(super) fn deletion(end: usize, prev_kv: bool) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: "k".into(),
        range_end: key(end).into(),
        prev_kv,
    }
}

/// Puts keys, about 100 KB at a time, until the member has no room. Returns their number.
pub(super) async fn fill(node: &Node, keys: usize, value_bytes: usize, lease: i64) -> usize {
    let (kv, value) = (node.kv().await, Bytes::from(vec![7; value_bytes]));
    let at_once = (10 * VALUE_BYTES / value_bytes).clamp(1, 125);
    for first in (0..keys).step_by(at_once) {
        let put = |number| {
            Request::RequestPut(PutRequest {
                key: key(number).into(),
                value: value.clone(),
                lease,
                ..PutRequest::default()
            })
        };
        let has_room = eventually("keys are put", || async {
            match kv.clone().txn(txn((first..keys.min(first + at_once)).map(put))).await {
                Err(status) if status.message().ends_with("database space exceeded") => Ok(false),
                done => done.map(|_| true).map_err(|status| status.to_string()),
            }
        });
        if !has_room.await {
            return first;
        }
    }
    keys
}

/// As `eventually`. An unoptimised build takes minutes for a start with 800,000 keys.
async fn within_minutes<F: Future<Output = Result<(), String>>>(what: &str, mut look: impl FnMut() -> F) {
    let end = Instant::now() + Duration::from_secs(600);
    while let Err(missing) = look().await {
        assert!(Instant::now() < end, "{what}: {missing}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn has_no_keys(node: &Node) {
    within_minutes("the keys are gone", || async {
        let found = node.kv().await.range(page(1)).await;
        let count = found.map_err(|status| status.to_string())?.into_inner().count;
        (count == 0).then_some(()).ok_or(format!("{count} are left"))
    })
    .await;
}

pub(super) fn assert_names_limit(status: &Status) {
    assert!(
        status.code() == Code::ResourceExhausted && status.message().contains("memory limit"),
        "{status}"
    );
}

/// Sends a range from many connections at once. Returns how many got their `keys`; the others must have heard of the limit.
async fn read_at_once(node: &Node, clients: usize, limit: i64, in_txn: bool, keys: usize) -> usize {
    let mut reads = JoinSet::new();
    for _ in 0..clients {
        let mut kv = KvClient::new(node.channel()).max_decoding_message_size(usize::MAX);
        reads.spawn(async move {
            if in_txn {
                let found = kv.txn(txn([Request::RequestRange(page(limit))])).await?;
                assert_eq!(found.into_inner().responses.len(), 1);
            } else {
                let kvs = kv.range(page(limit)).await?.into_inner().kvs;
                assert_eq!((kvs.len(), &kvs[keys - 1].key), (keys, &key(keys - 1).into()));
            }
            Ok(())
        });
    }
    let reads = reads.join_all().await.into_iter();
    reads
        .filter_map(|read| read.inspect_err(assert_names_limit).ok())
        .count()
}

async fn large_reads(scale: Scale) {
    let mut cluster = LimitedCluster::start(scale, 1).await;
    let keys = fill(&cluster.nodes[0], scale.of(2_000, 20_000), VALUE_BYTES, 0).await;
    let quick = [(12, 0, false), (50, 500, true)];
    let full = [
        (1, 0, false),
        (2, 0, false),
        (8, 0, false),
        (80, 0, false),
        (32, 500, false),
        (100, 500, false),
        (1_000, 500, false),
        (1_000, 500, true),
    ];
    for &(clients, limit, in_txn) in scale.of(&quick[..], &full[..]) {
        let reads = read_at_once(
            &cluster.nodes[0],
            clients,
            limit,
            in_txn,
            if limit == 0 { keys } else { 500 },
        );
        let served = cluster.beside_small_requests(reads).await;
        assert!(served > 0);
        cluster
            .check(&format!("{served} of {clients} reads with limit {limit}"))
            .await;
    }
    let mut kv = cluster.nodes[0].kv().await;
    assert_names_limit(
        &kv.txn(txn(vec![Request::RequestRange(page(0)); 100]))
            .await
            .unwrap_err(),
    );
    if scale == Scale::Full {
        let refusal = kv.delete_range(deletion(keys, true)).await.unwrap_err();
        assert_eq!(refusal.message(), "etcdserver: request is too large");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_reads_wait_or_hear_of_the_limit() {
    large_reads(Scale::Quick).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for memory cgroups, and takes minutes"]
async fn long_large_reads_wait_or_hear_of_the_limit() {
    large_reads(Scale::Full).await;
}

async fn large_puts(scale: Scale) {
    let mut cluster = LimitedCluster::start(scale, 1).await;
    let request = PutRequest {
        key: "k".into(),
        value: vec![7; 1 << 20].into(),
        prev_kv: true,
        ..PutRequest::default()
    };
    let mut puts = JoinSet::new();
    for _ in 0..1_000 {
        let (mut kv, request) = (KvClient::new(cluster.nodes[0].channel()), request.clone());
        puts.spawn(async move { kv.put(request).await.map(drop) });
    }
    let puts = puts.join_all().await;
    let taken = puts.iter().flatten().count();
    cluster.check(&format!("{taken} large puts")).await;
    assert!(taken > 0);
    for refusal in puts.into_iter().filter_map(Result::err) {
        assert!(
            refusal.code() == Code::ResourceExhausted || refusal.message().ends_with("timed out"),
            "{refusal}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for memory cgroups, and takes minutes"]
async fn long_large_puts_at_once_are_taken_or_refused() {
    large_puts(Scale::Full).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn json_requests_that_arrive_slowly_share_a_bound() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut cluster = LimitedCluster::start(Scale::Quick, 1).await;
    let node = &cluster.nodes[0];
    let body = format!(r#"{{"key": "aw=="{}}}"#, " ".repeat(1 << 20));
    let request = crate::support::http1::http_request("POST", "/v3/kv/range", &body);
    let (most, last) = request.as_bytes().split_at(request.len() - 1);
    let mut sockets = Vec::new();
    for _ in 0..48 {
        let mut socket = tokio::net::TcpStream::connect(node.client_address()).await.unwrap();
        socket.write_all(most).await.unwrap();
        sockets.push(socket);
    }
    // No request is complete, so this is a refusal.
    futures::future::select_all(sockets.iter().map(|socket| Box::pin(socket.readable())))
        .await
        .0
        .unwrap();
    node.fill("small", "v").await;
    let mut codes = std::collections::BTreeSet::new();
    for mut socket in sockets {
        let mut status = [0; 12];
        // A refused one may be closed already.
        let _ = socket.write_all(last).await;
        if socket.read_exact(&mut status).await.is_ok() {
            codes.insert(String::from_utf8_lossy(&status[9..]).into_owned());
        }
    }
    assert_eq!(Vec::from_iter(codes), ["200", "429"]);
    cluster.check("slow JSON").await;
}

/// Watches all keys with `prev_kv`, on a connection of its own. The stream ends when both parts are dropped.
async fn watch(node: &Node, start: i64) -> (Streaming<WatchResponse>, mpsc::Sender<WatchRequest>) {
    watch_on(connection(node), start).await
}

fn connection(node: &Node) -> Channel {
    node.endpoint().initial_stream_window_size(WINDOW_BYTES).connect_lazy()
}

async fn watch_on(channel: Channel, start: i64) -> (Streaming<WatchResponse>, mpsc::Sender<WatchRequest>) {
    let create = WatchCreateRequest {
        prev_kv: true,
        ..changes_of("k", "l", start)
    };
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
    let (open, more) = mpsc::channel(1);
    let requests = tokio_stream::once(request).chain(ReceiverStream::new(more));
    let mut responses = client.watch(requests).await.unwrap().into_inner();
    assert!(next(&mut responses).await.created);
    (responses, open)
}

async fn stalled_watchers(scale: Scale) {
    let mut cluster = LimitedCluster::start(scale, 1).await;
    let (keys, value_bytes) = scale.of((10, 1 << 20), (20_000, VALUE_BYTES));
    fill(&cluster.nodes[0], keys, value_bytes, 0).await;
    for &(clients, is_behind) in scale.of(
        &[(80_usize, true)][..],
        &[(300, true), (300, false), (3_000, true), (3_000, false)][..],
    ) {
        let node = &cluster.nodes[0];
        let load = async {
            let mut stalled = Vec::new();
            let mut channel = connection(node);
            for number in 0..clients {
                if number % clients.div_ceil(CONNECTIONS_MAX) == 0 {
                    channel = connection(node);
                }
                let start = if is_behind {
                    2 + number % scale.of(keys / 2, keys / 10)
                } else {
                    0
                };
                stalled.push(watch_on(channel.clone(), i64::try_from(start).unwrap()).await);
            }
            fill(node, keys / 10, value_bytes, 0).await;
            let (mut reader, mut events) = (watch(node, 2).await.0, 0);
            while events < keys {
                events += next(&mut reader).await.events.len();
            }
            eventually("stalled clients give way to a list", || async {
                let served = read_at_once(node, 1, 500, false, keys.min(500)).await;
                (served == 1).then_some(()).ok_or("refused".to_owned())
            })
            .await;
        };
        cluster.beside_small_requests(load).await;
        cluster
            .check(&format!("{clients} stalled watchers, behind: {is_behind}"))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_that_do_not_read_leave_memory_for_others() {
    stalled_watchers(Scale::Quick).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for memory cgroups, and takes minutes"]
async fn long_watchers_that_do_not_read_leave_memory_for_others() {
    stalled_watchers(Scale::Full).await;
}

async fn watched_deletion(scale: Scale) {
    let mut cluster = LimitedCluster::start(scale, scale.of(1, 3)).await;
    let (keys, value_bytes) = scale.of((80, 500_000), (30_000, VALUE_BYTES));
    let (first, fitting) = (&cluster.nodes[0], keys / 8);
    fill(first, keys, value_bytes, 0).await;
    let mut other = open(&first.endpoint(), vec![changes_of("other", "", 0)]).await.unwrap();
    assert!(next(&mut other).await.created);
    let mut watchers = JoinSet::new();
    let start = first.put("before", "v").await.unwrap();
    for node in cluster.nodes.iter().cycle().take(scale.of(2, 10)) {
        let mut responses = watch(node, start).await.0;
        watchers.spawn(async move {
            let events = next(&mut responses).await.events;
            assert_eq!(events.len(), fitting, "a revision that fits comes whole");
            assert!(
                events
                    .iter()
                    .all(|event| event.prev_kv.as_ref().unwrap().value.len() == value_bytes)
            );
            next(&mut responses).await
        });
    }
    let load = async {
        let mut kv = first.kv().await;
        kv.delete_range(deletion(fitting, false)).await.unwrap();
        let deleted = kv.delete_range(deletion(keys, false)).await.unwrap();
        let revision = deleted.into_inner().header.unwrap().revision;
        let mut ends = watchers.join_all().await;
        for node in &cluster.nodes {
            ends.push(next(&mut watch(node, revision).await.0).await);
        }
        for end in ends {
            assert_eq!((end.canceled, end.compact_revision), (true, revision + 1));
            assert!(end.cancel_reason.contains("memory limit"), "{}", end.cancel_reason);
        }
        first.fill("other", "v").await;
        assert_eq!(next(&mut other).await.events.len(), 1, "watches of other keys go on");
    };
    cluster.beside_small_requests(load).await;
    cluster.check("a watched deletion").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_gets_a_large_deletion_or_is_cancelled_with_the_reason() {
    watched_deletion(Scale::Quick).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for memory cgroups, and takes minutes"]
async fn long_a_watch_gets_a_large_deletion_or_is_cancelled_with_the_reason() {
    watched_deletion(Scale::Full).await;
}

async fn grant(node: &Node) {
    let request = LeaseGrantRequest { id: LEASE, ttl: 3_600 };
    LeaseClient::new(node.channel()).lease_grant(request).await.unwrap();
}

/// The revocation may outlast the request.
async fn revoke(node: &Node) {
    let revoked = LeaseClient::new(node.channel())
        .lease_revoke(LeaseRevokeRequest { id: LEASE })
        .await;
    println!("revocation: {:?}", revoked.map(drop).map_err(|status| status.code()));
}

async fn large_lease(scale: Scale, split_keys: &[&str]) {
    let mut cluster = LimitedCluster::start(scale, scale.of(1, 3)).await;
    let nodes: Vec<_> = cluster.nodes.iter().collect();
    cut(&nodes, split_keys).await;
    let tenant = KeyspaceRequest {
        shards: 1,
        port: Some(2390),
        ..KeyspaceRequest::default()
    };
    let other = KvClient::new(nodes[0].endpoint_at(2390).connect_lazy());
    // A deletion, because the member may refuse puts by now.
    let write = || async { other.clone().delete_range(deletion(1, false)).await };
    eventually("another tenant writes", || async {
        let made = crate::support::leader_of(&nodes, 0)
            .await
            .admin()
            .put_keyspace("other", &tenant)
            .await;
        write().await.map_err(|status| format!("{status}, {made:?}"))
    })
    .await;
    balanced(&nodes).await;
    grant(nodes[0]).await;
    let keys = fill(nodes[0], scale.of(40_000, 800_000), 1, LEASE).await;
    // Beside another tenant it gets three quarters of the key index.
    assert!(keys >= scale.of(40_000, 375_000), "only {keys} keys fit");

    let (began, mut slowest, mut count) = (Instant::now(), Duration::ZERO, 0);
    let writes = async {
        loop {
            let began = Instant::now();
            write().await.unwrap();
            (slowest, count) = (slowest.max(began.elapsed()), count + 1);
        }
    };
    tokio::select! {
        () = revoke(nodes[0]) => {}
        () = writes => {}
    }
    println!(
        "{keys} keys in {:?}; {count} writes of the other tenant, the slowest {slowest:?}",
        began.elapsed()
    );
    assert!(count >= 5, "the other tenant has waited for the revocation");
    for node in nodes {
        has_no_keys(node).await;
    }
    cluster.check("a large lease").await;
    cluster.restart(&binary());
    for node in &cluster.nodes {
        has_no_keys(node).await;
    }
    cluster.check("a start after it").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_lease_ends_while_another_tenant_writes() {
    large_lease(Scale::Quick, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for memory cgroups, and takes minutes"]
async fn long_a_large_lease_ends_while_another_tenant_writes() {
    large_lease(Scale::Full, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for memory cgroups, and takes minutes"]
async fn long_a_large_lease_ends_across_shards() {
    large_lease(Scale::Full, &["a"]).await;
}

/// With `ALTHING_TEST_OLD_NODE`, that binary writes the volume, and must die of the revocation: b916ebcb does. Otherwise this
/// one writes it without a limit, and is killed while it applies the revocation.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for memory cgroups, and takes minutes"]
async fn long_a_volume_starts_whose_log_ends_with_the_revocation_of_800_000_keys() {
    let old = std::env::var_os("ALTHING_TEST_OLD_NODE");
    let mut cluster = LimitedCluster::start_with(Scale::Full, 1, old.as_ref().unwrap_or(&binary())).await;
    let node = &mut cluster.nodes[0];
    if old.is_none() {
        node.kill();
        node.run_command(std::process::Command::new(binary()).args(node.command().get_args()));
        node.ready().await;
    }
    grant(node).await;
    assert_eq!(fill(node, 800_000, 1, LEASE).await, 800_000);
    if let Some(old) = &old {
        revoke(node).await;
        for _ in 0..2 {
            let mut ended = || cluster.nodes[0].has_ended().then_some(()).ok_or("it runs".to_owned());
            within_minutes("the old binary dies", || std::future::ready(ended())).await;
            cluster.restart(old);
        }
    } else {
        let half_way = eventually("the revocation is under way", || async {
            let metrics = node.metrics().await;
            let keys = metrics
                .lines()
                .find_map(|line| line.strip_prefix("althing_store_keys "));
            (keys.unwrap() != "800000")
                .then_some(())
                .ok_or("all keys are there".to_owned())
        });
        tokio::select! {
            () = revoke(node) => {}
            () = half_way => {}
        }
    }
    cluster.restart(&binary());
    has_no_keys(&cluster.nodes[0]).await;
    cluster.nodes[0].fill("after", "v").await;
    cluster.check("the start").await;
}
