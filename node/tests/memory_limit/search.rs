//! A seeded search: whatever one tenant asks for among up to a thousand, no member exceeds its memory, and no neighbour is refused.
//!
//! `ALTHING_REQUEST_SEEDS=17..18` chooses the runs. A seed repeats the requests, but not their timing.

mod crowd;
mod draw;

use super::cluster::{LimitedCluster, Scale};
use super::shares::stall;
use crate::keyspaces::{channel, get, put};
use crate::many_tenants::{create_as, replicated};
use crate::support::random::Random;
use crate::support::raw::Raw;
use crate::support::{Node, PATIENCE, eventually, leader_of};
use althing_admin::KeyspaceRequest;
use althing_admin::memory::Memory;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{LeaseGrantRequest, WatchResponse};
use crowd::Crowd;
use draw::{Call, Draw, HASH_KV, KINDS, LEASE, SNAPSHOT, big};
use futures::future::join_all;
use prost::Message;
use std::any::Any;
use std::collections::BTreeMap;
use std::error::Error;
use std::ops::Range;
use std::time::Duration;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::transport::Channel;

/// One more than a tenant has replicas.
const MEMBERS: usize = 4;
/// Bursts of one run, of which two run at a time.
const BURSTS: usize = 4;
/// Runs that share a cluster and its other tenants.
const RUNS_PER_CROWD: u64 = 25;
/// Leaves room for `default`, the neighbour, a run's tenant and those of the runs before, which are being dropped.
const CROWD_MAX: usize = althing_shard::meta::KEYSPACES_MAX - 10;
const CLIENTS_MAX: usize = 400;
/// Each takes a tenth of a second of a CPU.
const LOGINS_MAX: usize = 50;
/// Snapshots and hashes of the history take turns without a deadline, and each reads the whole keyspace.
const WHOLE_READS_MAX: usize = 3;
/// What the clients of a burst send together.
const SENT_BYTES_MAX: usize = 64 << 20;
/// From a member's log, when it closes a connection whose streams are left unread.
const UNREAD: &str = "it does not read, and other requests wait for memory";
const LIMITS: [&str; 7] = [
    UNREAD,
    "has at most",
    "too many requests",
    "database space exceeded",
    "memory limit",
    "request is too large",
    "larger than max",
];
const ABANDONED: &str = "another client has the lock";
const ABANDONED_AFTER: Duration = Duration::from_secs(2);
/// What etcd says too, after other requests of the run.
const CONFLICTS: [&str; 7] = [
    ABANDONED,
    "not found",
    "already exists",
    "has been compacted",
    "future revision",
    "election: ",
    "session is expired",
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Outcome {
    Served,
    Conflict,
    Limited,
    Dropped,
}

/// Keeps a stream or a connection open.
type Open = Box<dyn Any>;

/// Many clients that send the same.
struct Burst {
    kind: &'static str,
    calls: Vec<Call>,
    clients: usize,
    is_gzip: bool,
    /// Among the members, of which the first has no replica.
    member: usize,
}

impl Burst {
    fn draw(draw: &mut Draw, kind: usize) -> Self {
        let (kind, calls) = KINDS[kind];
        let calls = calls(draw);
        let affordable = draw.size(SENT_BYTES_MAX).max(1 << 20) / calls[calls.len() - 1].bytes().max(1);
        let most = if matches!(calls[0], Call::Grpc(SNAPSHOT | HASH_KV, ..)) {
            WHOLE_READS_MAX
        } else {
            affordable.max(1)
        };
        let clients = draw.size(CLIENTS_MAX).min(most);
        Self {
            kind,
            calls,
            clients,
            is_gzip: draw.0.below(8) == 0,
            member: draw.one_of([0, 0, 1, 2, 3]),
        }
    }

    async fn run(&self, node: &Node, tenant: &str) -> Vec<Result<Open, String>> {
        let (last, first) = self.calls.split_last().unwrap();
        println!(
            "{tenant}: {} x {} of {} bytes at {}, gzip: {}",
            self.clients,
            self.kind,
            last.bytes(),
            node.name,
            self.is_gzip
        );
        // Streams that nobody reads any more must leave room for the others.
        let endpoint = node
            .endpoint()
            .initial_stream_window_size(64 << 10)
            .initial_connection_window_size(1 << 30);
        let channel = endpoint
            .origin(format!("http://{tenant}").parse().unwrap())
            .connect_lazy();
        let http = althing_admin::http::direct().build().unwrap();
        let send = async |call: &Call| match call {
            Call::Grpc(path, messages, responses) => self
                .call(channel.clone(), path, messages.clone(), *responses)
                .await
                .map_err(|status| {
                    let cause = status.source().map(|cause| format!(": {cause:?}"));
                    format!("{path}: {}{}", status.message(), cause.unwrap_or_default())
                }),
            Call::Abandoned(path, message) => {
                let call = self.call(channel.clone(), path, vec![message.clone()], 1);
                let ended = tokio::time::timeout(ABANDONED_AFTER, call)
                    .await
                    .map_err(|_| ABANDONED)?;
                ended.map_err(|status| format!("{path}: {}", status.message()))
            }
            Call::Stalled(path, length) => Ok(Box::new(stall(node, tenant, path, 4, *length).await) as Open),
            Call::Json(path, body) => {
                let request = http
                    .post(format!("http://{}/v3/{path}", node.client_address()))
                    .header("host", tenant);
                let mut response = request
                    .body(body.to_string())
                    .send()
                    .await
                    .map_err(|error| format!("{error:?}"))?;
                if !response.status().is_success() {
                    return Err(response.text().await.unwrap());
                }
                while *path != "watch" && response.chunk().await.map_err(|error| format!("{error:?}"))?.is_some() {}
                Ok(Box::new(response) as Open)
            }
        };
        let all = join_all(first.iter().chain(std::iter::repeat_n(last, self.clients)).map(&send));
        let closed = || {
            std::fs::read_to_string(node.log_path())
                .unwrap()
                .matches(UNREAD)
                .count()
        };
        let before = closed();
        let results = tokio::time::timeout(PATIENCE, all).await.expect("all calls end");
        let was_closed = closed() > before;
        // Calls that have their headers get the first error, and the others the second.
        let explain = |text: String| {
            if was_closed && (text.contains("h2 protocol error") || text.contains("transport error")) {
                UNREAD.to_owned()
            } else {
                text
            }
        };
        Vec::from_iter(results.into_iter().map(|result| result.map_err(explain)))
    }

    async fn call(
        &self,
        channel: Channel,
        path: &str,
        messages: Vec<bytes::Bytes>,
        responses: usize,
    ) -> tonic::Result<Open> {
        let mut client = tonic::client::Grpc::new(channel).max_decoding_message_size(usize::MAX);
        if self.is_gzip {
            client = client.send_compressed(Gzip).accept_compressed(Gzip);
        }
        client.ready().await.unwrap();
        let request = tonic::Request::new(tokio_stream::iter(messages));
        let mut stream = client
            .streaming(request, path.parse().unwrap(), Raw)
            .await?
            .into_inner();
        for _ in 0..responses {
            let response = stream.message().await?.expect("a response");
            if self.kind == "watch" {
                let reason = WatchResponse::decode(response).unwrap().cancel_reason;
                if !reason.is_empty() {
                    return Err(tonic::Status::aborted(reason));
                }
            }
        }
        // The next snapshot waits for the place of this one.
        Ok(Box::new((path != SNAPSHOT).then_some(stream)))
    }
}

/// What became of the requests.
#[derive(Default)]
struct Tally {
    outcomes: BTreeMap<(&'static str, Outcome), usize>,
    /// By seed and error.
    failures: BTreeMap<(u64, String), usize>,
}

impl Tally {
    fn add(&mut self, seed: u64, kind: &'static str, result: &Result<Open, String>) {
        let outcome = match result {
            Ok(_) => Outcome::Served,
            Err(text) if LIMITS.iter().any(|limit| text.contains(limit)) => Outcome::Limited,
            // The put ahead has made the previous values larger than their reservations, and the member has dropped them.
            Err(text) if kind == "ignore_value after a large put" && text.ends_with("request timed out") => {
                Outcome::Dropped
            }
            Err(text) if CONFLICTS.iter().any(|conflict| text.contains(conflict)) => Outcome::Conflict,
            Err(text) => {
                return *self
                    .failures
                    .entry((seed, text.chars().take(400).collect()))
                    .or_default() += 1;
            }
        };
        *self.outcomes.entry((kind, outcome)).or_default() += 1;
    }
}

async fn run(nodes: &[Node], seed: u64, tally: &mut Tally) {
    let (mut draw, tenant) = (Draw(Random(seed)), format!("seed{seed}"));
    let request = KeyspaceRequest {
        quota_bytes: draw.one_of([None, Some(8 << 20), Some(32 << 20)]),
        shards: if seed % 5 == 4 { 2 } else { 1 },
        ..replicated(3)
    };
    create_as(nodes, &tenant, &request).await;
    let mut members = Vec::new();
    for node in nodes {
        let shards = node.status().await.shards;
        members.push((
            shards.iter().any(|shard| shard.keyspace.as_ref() == Some(&tenant)),
            node,
        ));
    }
    members.sort_by_key(|(holds, _)| *holds);
    let first = channel(members[1].1, 2379, &tenant).await;
    LeaseClient::new(first.clone())
        .lease_grant(LeaseGrantRequest { id: LEASE, ttl: 600 })
        .await
        .unwrap();
    KvClient::new(first).put(big(draw.size(1_000_000))).await.unwrap();

    // Consecutive seeds begin with each kind in turn.
    let mut kinds = vec![usize::try_from(seed).unwrap() % KINDS.len()];
    kinds.resize_with(BURSTS, || draw.0.index(KINDS.len()));
    let bursts = Vec::from_iter(kinds.into_iter().map(|kind| Burst::draw(&mut draw, kind)));
    let mut open = Vec::new();
    for pair in bursts.chunks(2) {
        let results = join_all(pair.iter().map(|burst| burst.run(members[burst.member].1, &tenant))).await;
        for (burst, results) in pair.iter().zip(results) {
            results.iter().for_each(|result| tally.add(seed, burst.kind, result));
            open.push(results);
        }
    }
    if seed % 10 == 1 {
        let ((setup, login), member) = (draw::login(), bursts[0].member);
        for (call, clients) in setup
            .map(|call| (call, 1))
            .into_iter()
            .chain([(login, draw.size(LOGINS_MAX))])
        {
            let burst = Burst {
                kind: "login",
                calls: vec![call],
                clients,
                is_gzip: false,
                member,
            };
            for result in burst.run(members[member].1, &tenant).await {
                tally.add(seed, burst.kind, &result);
            }
        }
    }
    for burst in &bursts {
        neighbour(members[burst.member].1, 100_000).await;
    }
    drop(open);
    eventually("the tenant is dropped", || async {
        let admin = leader_of(&Vec::from_iter(nodes), 0).await.admin();
        admin.drop_keyspace(&tenant).await.map_err(|error| error.to_string())
    })
    .await;
}

/// Connects, writes and reads.
async fn neighbour(node: &Node, bytes: usize) {
    let (channel, key) = (channel(node, 2379, "neighbour").await, bytes.to_string());
    put(&channel, &key, &"v".repeat(bytes)).await;
    assert_eq!(get(&channel, &key).await.map(|value| value.len()), Some(bytes));
}

/// What a member's parts count, and its anonymous memory.
fn counted_and_anonymous(memory: &Memory) -> (u64, u64) {
    let parts = memory
        .parts
        .iter()
        .filter(|(name, _)| !["program", "other"].contains(&name.as_str()));
    (
        parts.map(|(_, bytes)| bytes).sum(),
        memory.resident_bytes - memory.parts["program"],
    )
}

async fn search_in_one_crowd(scale: Scale, seeds: &[u64], tally: &mut Tally) {
    let mut cluster = LimitedCluster::start(scale, MEMBERS).await;
    create_as(&cluster.nodes, "neighbour", &replicated(3)).await;
    let mut draw = Draw(Random(!(seeds[0] / RUNS_PER_CROWD)));
    let mut crowd = Crowd::draw(&cluster.nodes, &mut draw, scale.of(8, CROWD_MAX)).await;
    let (mut peak, mut counted_max) = (None::<Memory>, 0);
    for &seed in seeds {
        let nodes = &cluster.nodes;
        let neighbours = async {
            for node in nodes.iter().cycle() {
                neighbour(node, 100).await;
                let look = node.admin().memory().await.unwrap();
                counted_max = counted_and_anonymous(&look).0.max(counted_max);
                let looks = peak.take().into_iter().chain([look]);
                peak = looks.max_by_key(|memory| counted_and_anonymous(memory).1);
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let (names, bursts) = crowd.stir(&mut Draw(Random(!seed)));
        let others = async {
            let mut results = Vec::new();
            for burst in &bursts {
                let all = join_all(names.iter().map(|name| burst.run(&nodes[burst.member], name))).await;
                results.extend(all.into_iter().flatten().map(|result| (burst.kind, result)));
            }
            results
        };
        let results = tokio::select! {
            ((), results) = futures::future::join(run(nodes, seed, tally), others) => results,
            () = neighbours => unreachable!("the neighbour never ends"),
        };
        results
            .into_iter()
            .for_each(|(kind, result)| tally.add(seed, kind, &result));
        cluster.check(&format!("seed {seed}")).await;
        tally
            .failures
            .range((seed, String::new())..)
            .for_each(|failure| println!("failed: {failure:?}"));
    }
    let peak = peak.unwrap();
    let (counted, anonymous) = counted_and_anonymous(&peak);
    println!(
        "at the peak of {} MiB of anonymous memory, the parts count {} %, and at their own {} %: {:?}",
        anonymous >> 20,
        100 * counted / anonymous,
        100 * counted_max / anonymous,
        peak.parts
    );
}

async fn search(scale: Scale, seeds: Range<u64>) {
    let seeds = std::env::var("ALTHING_REQUEST_SEEDS").map_or(seeds, |chosen| {
        let (first, end) = chosen.split_once("..").expect("seeds such as 17..18");
        first.parse().unwrap()..end.parse().unwrap()
    });
    crate::connections::raise_own_limit();
    let mut tally = Tally::default();
    for seeds in Vec::from_iter(seeds.clone()).chunk_by(|one, next| one / RUNS_PER_CROWD == next / RUNS_PER_CROWD) {
        search_in_one_crowd(scale, seeds, &mut tally).await;
    }
    println!("{:?}", tally.outcomes);
    assert!(
        tally.failures.is_empty(),
        "neither served nor refused by a limit: {:#?}",
        tally.failures
    );
    let served = KINDS
        .iter()
        .filter(|(kind, _)| tally.outcomes.contains_key(&(*kind, Outcome::Served)));
    assert!(
        served.count() >= seeds.count().min(KINDS.len()),
        "some kinds were only refused"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn no_requests_of_tenants_kill_a_member_or_cost_a_neighbour_one() {
    search(Scale::Quick, 0..althing_search::amount(4, 18)).await;
}

/// Its puts with `ignore_value` wait for the writes ahead, and again for the locks of large transactions.
#[tokio::test(flavor = "multi_thread")]
async fn writes_that_wait_for_admission_and_for_locks_are_refused_before_their_deadline() {
    search(Scale::Quick, 129..130).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for memory cgroups, and takes minutes"]
async fn long_no_requests_of_two_hundred_runs_kill_a_member_or_cost_a_neighbour_one() {
    search(Scale::Full, 0..200).await;
}
