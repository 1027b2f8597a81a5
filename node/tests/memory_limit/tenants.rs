//! One tenant after another asks for more than a member has, and the quiet ones go on.

use super::cluster::{LimitedCluster, Scale};
use super::loads::page;
use crate::connections::raise_own_limit;
use crate::keyspaces::{asked, channel};
use crate::many_tenants::{create_all, create_as, replicated, tenant};
use crate::support::requests::{changes_of, next, put};
use crate::support::{Node, at_leader, eventually, leader_of};
use althing_admin::KeyspaceRequest;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::watch_client::WatchClient;
use althing_api::pb::etcdserverpb::watch_request::RequestUnion;
use althing_api::pb::etcdserverpb::{
    AlarmRequest, LeaseGrantRequest, PutRequest, RangeRequest, TxnRequest, WatchRequest,
};
use bytes::Bytes;
use futures::future::join_all;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio_stream::StreamExt;
use tonic::transport::Channel;
use tonic::{Code, Status};

const FLOODS: [&str; 7] = ["values", "keys", "leases", "watches", "named", "ported", "silent"];
const PORT: u16 = 4001;
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
/// More than a member with 512 MiB has.
const CONNECTIONS: usize = 2_100;
/// Not a measure of speed: a control plane whose requests take this long loses its leader elections.
const QUIET_MEDIAN_MAX: Duration = Duration::from_secs(5);

fn watch_request(number: usize) -> WatchRequest {
    let create = changes_of(&format!("w{number}"), "", 0);
    WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    }
}

fn one_key() -> RangeRequest {
    RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    }
}

/// What a tenant's client does, on a new connection. Returns how long its put and its range have taken.
async fn use_quietly(node: &Node, name: &str) -> Result<Duration, Status> {
    let channel = channel(node, 2379, name).await;
    let (mut kv, began) = (KvClient::new(channel.clone()), Instant::now());
    let request = PutRequest {
        key: "k".into(),
        value: name.to_owned().into(),
        ..PutRequest::default()
    };
    kv.put(request).await?;
    assert_eq!(kv.range(one_key()).await?.into_inner().kvs[0].value, name);
    let took = began.elapsed();
    LeaseClient::new(channel.clone())
        .lease_grant(LeaseGrantRequest { ttl: 600, id: 0 })
        .await?;
    let requests = tokio_stream::once(watch_request(0));
    let mut responses = WatchClient::new(channel).watch(requests).await?.into_inner();
    assert!(
        responses
            .message()
            .await?
            .is_some_and(|response| response.created && !response.canceled)
    );
    Ok(took)
}

struct Neighbours {
    cluster: LimitedCluster,
    quiet: usize,
    length: Duration,
}

impl Neighbours {
    async fn flooding(&self, name: &str) -> Channel {
        channel(&self.cluster.nodes[0], 2379, name).await
    }

    /// Runs a flood, and keeps what it returns for a while. No request of a quiet tenant may fail meanwhile.
    async fn beside<T>(&self, what: &str, flood: impl Future<Output = T>) -> T {
        let (nodes, mut took) = (&self.cluster.nodes, Vec::new());
        let quiet = async {
            for turn in 0..usize::MAX {
                let name = tenant(turn % self.quiet);
                let done = use_quietly(&nodes[turn % nodes.len()], &name).await;
                took.push(done.unwrap_or_else(|status| panic!("{name} beside {what}: {status}")));
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let flood = async {
            let (held, ()) = tokio::join!(flood, tokio::time::sleep(self.length));
            tokio::time::sleep(self.length / 4).await;
            held
        };
        let held = tokio::select! {
            held = flood => held,
            () = quiet => unreachable!("the quiet tenants never end"),
        };
        took.sort_unstable();
        let (median, p99) = (took[took.len() / 2], took[took.len() * 99 / 100]);
        println!(
            "beside {what}: {} puts with a range, median {median:.1?}, p99 {p99:.1?}",
            took.len()
        );
        assert!(median < QUIET_MEDIAN_MAX, "beside {what}: {took:?}");
        held
    }

    /// Clients that repeat a request for the length of a flood. Some may be refused for want of resources, but a flood that
    /// the member only refuses shows nothing.
    async fn repeat<T>(&self, clients: usize, request: impl AsyncFn() -> Result<T, Status>) {
        let end = Instant::now() + self.length;
        let client = async |_| {
            let mut served = 0;
            while Instant::now() < end {
                match request().await {
                    Ok(_) => served += 1,
                    Err(status) => {
                        assert!(
                            matches!(status.code(), Code::ResourceExhausted | Code::Unavailable),
                            "{status}"
                        );
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                }
            }
            served
        };
        let served: usize = join_all((0..clients).map(client)).await.into_iter().sum();
        println!("{served} requests of {clients} flooding clients were served");
        assert!(served >= clients / 2, "{served} requests of {clients} clients");
    }
}

/// Puts keys until one is refused. Returns how many were taken.
async fn fill(channel: &Channel, key_bytes: usize, at_once: usize, keys_max: usize) -> usize {
    for first in (0..keys_max).step_by(at_once) {
        let success = (first..first + at_once).map(|number| put(&format!("k{number:0key_bytes$}"), ""));
        let request = TxnRequest {
            success: success.collect(),
            ..TxnRequest::default()
        };
        match KvClient::new(channel.clone()).txn(request).await {
            Err(status) if status.message() == NO_SPACE => return first,
            done => drop(done.unwrap()),
        }
    }
    keys_max
}

async fn alarms(node: &Node, name: &str) -> usize {
    let mut maintenance = MaintenanceClient::new(channel(node, 2379, name).await);
    let response = maintenance.alarm(AlarmRequest::default()).await;
    response.unwrap().into_inner().alarms.len()
}

/// Opens streams with many watches, until one is refused.
async fn many_watches(channel: Channel) -> Vec<tokio::task::JoinHandle<()>> {
    const WATCHES: usize = 500;
    let mut streams = Vec::new();
    for _ in 0..1_000 {
        let requests = tokio_stream::iter((0..WATCHES).map(watch_request)).chain(tokio_stream::pending());
        let mut responses = match WatchClient::new(channel.clone()).watch(requests).await {
            Ok(response) => response.into_inner(),
            Err(status) => {
                assert!(status.message().contains("share of the member's streams"), "{status}");
                return streams;
            }
        };
        // The last ones wait for a place.
        let created = async { (&mut responses).take(WATCHES).all(|response| response.is_ok()).await };
        let _ = tokio::time::timeout(Duration::from_secs(1), created).await;
        streams.push(tokio::spawn(async move { while responses.next().await.is_some() {} }));
    }
    panic!("no stream was refused");
}

/// Opens connections with a request each, until one is refused.
async fn many_connections(node: &Node, port: u16, host: &str) -> Vec<Channel> {
    let mut open = Vec::new();
    while open.len() < CONNECTIONS {
        let channel = node
            .endpoint_at(port)
            .origin(format!("http://{host}").parse().unwrap())
            .connect_lazy();
        if KvClient::new(channel.clone()).range(one_key()).await.is_err() {
            assert!(open.len() > 500, "only {} connections", open.len());
            return open;
        }
        open.push(channel);
    }
    panic!("no connection was refused");
}

async fn floods(scale: Scale) {
    raise_own_limit();
    let cluster = LimitedCluster::start(scale, scale.of(1, 3)).await;
    let quiet = scale.of(8, 200 - FLOODS.len());
    create_all(&cluster.nodes, (0..quiet).map(tenant), &asked(1)).await;
    for name in FLOODS {
        let request = KeyspaceRequest {
            port: (name == "ported").then_some(PORT),
            quota_bytes: Some(1 << 30),
            ..asked(1)
        };
        create_as(&cluster.nodes, name, &request).await;
    }
    for node in &cluster.nodes {
        node.ready().await;
    }
    let length = Duration::from_secs(scale.of(1, 12));
    let mut all = Neighbours { cluster, quiet, length };
    let node = &all.cluster.nodes[0];
    all.beside("nothing", async {}).await;

    let large = PutRequest {
        key: "k".into(),
        value: Bytes::from(vec![7; 1 << 20]),
        ..PutRequest::default()
    };
    let values = KvClient::new(all.flooding("values").await);
    let flood = all.repeat(scale.of(16, 128), async || values.clone().put(large.clone()).await);
    all.beside("large values", flood).await;

    let keys = all.flooding("keys").await;
    let (key_bytes, keys_max) = scale.of((4_000, 20_000), (200, 1_000_000));
    let taken = all.beside("keys", fill(&keys, key_bytes, 100, keys_max)).await;
    assert!((keys_max / 4..keys_max).contains(&taken), "{taken} keys");
    for node in &all.cluster.nodes {
        eventually("the tenant has its alarm", || async {
            (alarms(node, "keys").await == 1).then_some(()).ok_or(node.name.clone())
        })
        .await;
        assert_eq!(alarms(node, &tenant(0)).await, 0);
    }

    let lists = KvClient::new(keys).max_decoding_message_size(usize::MAX);
    let flood = all.repeat(scale.of(16, 64), async || {
        lists.clone().range(page(scale.of(1_000, 20_000))).await
    });
    all.beside("lists", flood).await;

    let leases = LeaseClient::new(all.flooding("leases").await);
    let flood = all.repeat(scale.of(32, 256), async || {
        leases.clone().lease_grant(LeaseGrantRequest { ttl: 600, id: 0 }).await
    });
    all.beside("leases", flood).await;

    let streams = all.beside("watches", many_watches(all.flooding("watches").await)).await;
    streams.iter().for_each(tokio::task::JoinHandle::abort);

    for (what, port, host) in [
        ("connections by name", 2379, "named"),
        ("connections by port", PORT, "any"),
    ] {
        drop(all.beside(what, many_connections(node, port, host)).await);
        eventually("the connections are closed", || async {
            let open = node.status().await.clients.unwrap().connections;
            (open < 50).then_some(()).ok_or(format!("{open} are open"))
        })
        .await;
    }

    // They name no keyspace, and give way to newer ones.
    let mut stream = WatchClient::new(all.flooding("named").await)
        .watch(tokio_stream::once(watch_request(0)))
        .await
        .unwrap()
        .into_inner();
    assert!(next(&mut stream).await.created);
    let mut silent = Vec::new();
    for _ in 0..CONNECTIONS {
        silent.push(TcpStream::connect(node.client_address()).await.unwrap());
    }
    KvClient::new(channel(node, PORT, "any").await)
        .range(one_key())
        .await
        .unwrap();
    use_quietly(node, &tenant(0)).await.unwrap();
    KvClient::new(all.flooding("named").await)
        .put(PutRequest {
            key: "w0".into(),
            ..PutRequest::default()
        })
        .await
        .unwrap();
    assert_eq!(
        next(&mut stream).await.events.len(),
        1,
        "an older connection with a keyspace stays"
    );
    drop(silent);
    all.cluster.check("floods").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_flood_of_one_tenant_costs_a_quiet_one_a_request() {
    floods(Scale::Quick).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for cgroups"]
async fn long_no_flood_costs_any_of_two_hundred_tenants_a_request() {
    floods(Scale::Full).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_do_not_move_to_members_without_memory_for_them() {
    // The key index gets 8 MiB.
    let nodes: Vec<_> = (0..2)
        .map(|number| Node::start_with(&format!("a-{number}"), &["--memory-limit-bytes=134217728"]))
        .collect();
    nodes[0].bootstrap().await;
    nodes[0].add(&nodes[1]).await;
    for name in ["blue", "green"] {
        create_as(&nodes, name, &replicated(1)).await;
    }
    let (all, mut holders) = (Vec::from_iter(&nodes), Vec::new());
    for name in ["blue", "green"] {
        assert_eq!(
            fill(&channel(&nodes[0], 2379, name).await, 4_000, 100, 1_200).await,
            1_200
        );
    }
    at_leader(&nodes, async |admin| admin.put_keyspace("blue", &replicated(2)).await).await;
    eventually("the move waits and says why", || async {
        let listed = leader_of(&all, 0).await.admin().keyspaces().await;
        let blue = listed.map_err(|error| error.to_string())?.keyspaces.remove(0);
        let waits = blue.message.contains("has no memory for the keys of shard");
        waits.then_some(()).ok_or(format!("{blue:?}"))
    })
    .await;
    for node in &nodes {
        let shards = node.status().await.shards.into_iter();
        holders.extend(shards.filter(|shard| shard.keyspace.as_deref() == Some("blue")));
        node.fill("k", "the default keyspace goes on").await;
    }
    assert_eq!(holders.len(), 1, "{holders:?}");

    at_leader(&nodes, async |admin| admin.drop_keyspace("green").await).await;
    for node in &nodes {
        eventually("it gets the replica", || async {
            let shards = node.status().await.shards;
            let is_held = |shard: &althing_admin::ShardStatus| {
                shard.keyspace.as_deref() == Some("blue") && shard.voters.len() == 2
            };
            shards.iter().any(is_held).then_some(()).ok_or(format!("{shards:?}"))
        })
        .await;
    }
}
