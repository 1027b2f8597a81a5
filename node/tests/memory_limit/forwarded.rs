//! Many tenants list all their keys through a member that does not hold them.

use super::cluster::{LimitedCluster, Scale};
use super::loads::{assert_names_limit, key, page};
use crate::keyspaces::{channel, get, put};
use crate::many_tenants::{create_all, replicated, tenant};
use crate::support::Node;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use futures::future::join_all;
use std::time::{Duration, Instant};

const VALUE_BYTES: usize = 300_000;
const CLIENTS: usize = 4;

/// Returns the p99 of the quiet tenant's put and get. Each must succeed, and each list is whole or hears of the limit.
async fn flood(node: &Node, listing: &[String], keys: usize, quiet: &str, length: Duration) -> Duration {
    let (end, mut took) = (Instant::now() + length, Vec::new());
    let list = async |name: &String| {
        let mut kv = KvClient::new(channel(node, 2379, name).await).max_decoding_message_size(usize::MAX);
        let mut served = 0;
        while Instant::now() < end {
            if let Ok(list) = kv.range(page(0)).await.inspect_err(assert_names_limit) {
                assert_eq!(list.into_inner().kvs.len(), keys);
                served += 1;
            }
        }
        served
    };
    let lists = join_all(listing.iter().cycle().take(CLIENTS * listing.len()).map(list));
    let (quiet, (stop, mut stopped)) = (channel(node, 2379, quiet).await, tokio::sync::oneshot::channel());
    // A task of its own: the lists take long to decode.
    let probes = tokio::spawn(async move {
        while stopped.try_recv().is_err() {
            let began = Instant::now();
            put(&quiet, "quiet", "v").await;
            assert_eq!(get(&quiet, "quiet").await.as_deref(), Some("v"));
            took.push(began.elapsed());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        took
    });
    let served: usize = lists.await.into_iter().sum();
    stop.send(()).unwrap();
    let mut took = probes.await.unwrap();
    assert!(served >= listing.len(), "{served} lists were served");
    took.sort_unstable();
    let p99 = took[took.len() * 99 / 100];
    println!("{served} lists; {} puts with a get, p99 {p99:.1?}", took.len());
    p99
}

async fn lists(scale: Scale) {
    let mut cluster = LimitedCluster::start(scale, 2).await;
    let (names, keys) = (Vec::from_iter((0..scale.of(16, 36)).map(tenant)), scale.of(20, 55));
    create_all(&cluster.nodes, names.iter().cloned(), &replicated(1)).await;
    let value = "v".repeat(VALUE_BYTES);
    for name in &names {
        let channel = channel(&cluster.nodes[0], 2379, name).await;
        for number in 0..keys {
            put(&channel, &key(number), &value).await;
        }
    }
    let shards = cluster.nodes[0].status().await.shards;
    let is_held = |name: &String| shards.iter().any(|shard| shard.keyspace.as_ref() == Some(name));
    let (held, forwarded): (Vec<_>, Vec<_>) = names.into_iter().partition(is_held);
    let listing = held.len().min(forwarded.len()) - 1;
    assert!(listing >= 4, "{held:?} are held");
    for round in 0..scale.of(1, 3) {
        let mut p99 = Vec::new();
        for tenants in [&held, &forwarded] {
            let length = Duration::from_secs(scale.of(2, 10));
            p99.push(flood(&cluster.nodes[0], &tenants[1..=listing], keys, &forwarded[0], length).await);
        }
        let ratio = p99[1].div_duration_f64(p99[0]);
        cluster
            .check(&format!(
                "round {round}, p99 beside forwarded lists {ratio:.2} times that beside held ones"
            ))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_lists_keep_to_the_limit_and_cost_a_quiet_tenant_no_request() {
    lists(Scale::Quick).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for memory cgroups, and takes minutes"]
async fn long_forwarded_lists_keep_to_the_limit_and_cost_a_quiet_tenant_no_request() {
    lists(Scale::Full).await;
}
