//! Watches and leases on real processes: what clients see while members are killed or paused, leaders change, and shards
//! are split and merged.

use crate::support::requests::{changes_of, next, open, put};
use crate::support::{Node, balanced, cut, eventually, leader, three};
use althing_admin::TransferLeaderRequest;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{
    CompactionRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
    PutRequest, TxnRequest, WatchCreateRequest,
};
use bytes::Bytes;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

/// Longest wait for something that takes seconds on an idle machine.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two requests of a client, so that the members get some of the processor.
const PAUSE: Duration = Duration::from_millis(5);
/// The shard that every keyspace has. It is the home of its leases.
const FIRST_SHARD: u64 = 1;
/// The key that ends a follower.
const LAST: &str = "last";
/// Seconds that leases live: more than a client may have to wait for the processor.
const TTL: i64 = 5;
/// Longest wait for the answer to a renewal: the next one may reach another leader.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Between two renewals.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(250);

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

/// Has another member than this one lead the first shard.
async fn depose<'a>(nodes: &[&'a Node], name: &str) -> &'a Node {
    eventually("another member leads", || async {
        let now = leader(nodes).await;
        if now.name != name {
            return Ok(now);
        }
        let request = TransferLeaderRequest { to: None };
        let asked = now.admin().transfer_leader(FIRST_SHARD, &request).await;
        Err(format!("{asked:?}"))
    })
    .await
}

/// Keys with their new values.
type Pairs = Vec<(String, String)>;

/// All writes of some clients. No two have the same value.
#[derive(Default)]
struct Written {
    /// By revision.
    done: BTreeMap<i64, Pairs>,
    /// Those that failed. Some may have been executed.
    unknown: Vec<Pairs>,
}

/// A client that writes, and remembers what.
struct Author {
    name: String,
    kv: KvClient<Channel>,
    round: usize,
    written: Written,
}

impl Author {
    async fn new(name: &str, node: &Node) -> Self {
        Self {
            name: name.to_owned(),
            kv: node.kv().await,
            round: 0,
            written: Written::default(),
        }
    }

    /// Writes one key in the middle of the keyspace, or in one transaction two at its ends. Returns the revision.
    async fn write(&mut self) -> Result<i64, Status> {
        const PLACES: [&[&str]; 2] = [&["m"], &["a", "z"]];
        self.round += 1;
        let value = format!("{}-{}", self.name, self.round);
        let places = PLACES[self.round % PLACES.len()].iter();
        let pairs: Pairs = places
            .map(|place| (format!("{place}/{}", self.name), value.clone()))
            .collect();
        let txn = TxnRequest {
            success: pairs.iter().map(|(key, value)| put(key, value)).collect(),
            ..TxnRequest::default()
        };
        match self.kv.txn(txn).await {
            Ok(answer) => {
                let revision = answer.into_inner().header.unwrap().revision;
                self.written.done.insert(revision, pairs);
                Ok(revision)
            }
            Err(status) => {
                self.written.unknown.push(pairs);
                Err(status)
            }
        }
    }

    /// Writes until it succeeds.
    async fn write_surely(&mut self) -> i64 {
        let end = Instant::now() + PATIENCE;
        loop {
            match self.write().await {
                Ok(revision) => return revision,
                Err(status) => assert!(Instant::now() < end, "no write succeeds: {status}"),
            }
            sleep(PAUSE).await;
        }
    }

    async fn compact(&self, revision: i64) {
        eventually("history is compacted", || {
            let mut kv = self.kv.clone();
            async move {
                let request = CompactionRequest {
                    revision,
                    physical: false,
                };
                match kv.compact(request).await {
                    // An earlier try may have done it.
                    Err(status) if !status.message().contains("compacted") => Err(status.to_string()),
                    Ok(_) | Err(_) => Ok(()),
                }
            }
        })
        .await;
    }

    /// Writes all the time, until it is told to stop.
    fn go_on(mut self, stop: &Arc<AtomicBool>) -> JoinHandle<Written> {
        let stop = Arc::clone(stop);
        tokio::spawn(async move {
            while !stop.load(Ordering::Relaxed) {
                // It remembers the outcome.
                let _ = self.write().await;
                sleep(PAUSE).await;
            }
            self.written
        })
    }
}

/// A client of one member that watches all keys. It goes on where it was when its connection breaks, as etcd's clients
/// do.
struct Follower {
    progress: watch::Receiver<Progress>,
    task: JoinHandle<Puts>,
}

/// What a follower has seen, each put with its revision.
type Puts = Vec<(i64, (String, String))>;

/// How far a follower is.
struct Progress {
    /// It has seen everything up to here.
    upto: i64,
    /// Connections on which its watch was created.
    connections: usize,
    /// Why the last connection ended.
    error: Option<Status>,
}

impl Follower {
    /// Begins after this revision, and ends when it has seen [`LAST`].
    fn start(node: &Node, after: i64) -> Self {
        let (told, progress) = watch::channel(Progress {
            upto: after,
            connections: 0,
            error: None,
        });
        let endpoint = node.endpoint();
        let task = tokio::spawn(async move {
            let mut puts = Puts::new();
            while let Err(status) = follow(&endpoint, &mut puts, &told).await {
                told.send_modify(|progress| progress.error = Some(status));
                sleep(PAUSE).await;
            }
            puts
        });
        Self { progress, task }
    }

    async fn sees(&mut self, revision: i64) {
        let seen = self.progress.wait_for(|progress| progress.upto >= revision);
        if let Ok(seen) = timeout(PATIENCE, seen).await {
            seen.expect("the follower runs");
            return;
        }
        let progress = self.progress.borrow();
        panic!(
            "the follower does not see revision {revision}; it is at {}; watches created: {}; last error: {:?}",
            progress.upto, progress.connections, progress.error
        );
    }
}

/// One connection of a follower.
async fn follow(endpoint: &Endpoint, puts: &mut Puts, told: &watch::Sender<Progress>) -> Result<(), Status> {
    let start = told.borrow().upto + 1;
    let mut responses = open(endpoint, vec![changes_of("\0", "\0", start)]).await?;
    while let Some(response) = responses.message().await? {
        assert_eq!(
            response.compact_revision, 0,
            "a compaction took changes from a watch that began at {start}"
        );
        if response.canceled {
            return Err(Status::cancelled(response.cancel_reason));
        }
        told.send_modify(|progress| progress.connections += usize::from(response.created));
        for event in response.events {
            let kv = event.kv.unwrap();
            if kv.key == LAST {
                return Ok(());
            }
            puts.push((kv.mod_revision, (text(&kv.key), text(&kv.value))));
            told.send_modify(|progress| progress.upto = kv.mod_revision);
        }
    }
    Err(Status::unavailable("the stream has ended"))
}

/// Every write was seen once and whole, and all of them in the order of their revisions.
fn check(puts: Puts, mut written: Written) {
    assert!(puts.is_sorted_by_key(|(revision, _)| *revision));
    let mut found: BTreeMap<i64, Pairs> = BTreeMap::new();
    for (revision, pair) in puts {
        found.entry(revision).or_default().push(pair);
    }
    for (revision, mut pairs) in found {
        pairs.sort();
        if let Some(done) = written.done.remove(&revision) {
            assert_eq!(pairs, done, "revision {revision}");
        } else {
            let at = written.unknown.iter().position(|unknown| *unknown == pairs);
            let at = at.unwrap_or_else(|| panic!("{pairs:?} of revision {revision} was not written, or seen before"));
            written.unknown.swap_remove(at);
        }
    }
    assert!(written.done.is_empty(), "not seen: {:?}", written.done);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_sees_every_put_once_and_in_order_whatever_happens_to_its_member_and_to_the_leader() {
    follow_through_everything(&[], &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_sees_every_put_once_and_in_order_also_while_shards_are_split_and_merged() {
    follow_through_everything(&["g", "n", "t"], &["n"]).await;
}

/// Splits the keyspace at the keys of `split`, and later merges its shards until only those of `merged` are left.
async fn follow_through_everything(split: &[&str], merged: &[&str]) {
    /// Compactions in a row: each may come at another moment of the watch's work.
    const COMPACTIONS: usize = 10;
    let mut nodes = three().await;
    let led = leader(&nodes.iter().collect::<Vec<_>>()).await.name.clone();
    let watched = nodes.iter().position(|node| node.name != led).unwrap();
    let begun = nodes[0].put("begun", "").await.unwrap();
    let mut follower = Follower::start(&nodes[watched], begun);
    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = Vec::new();
    for node in nodes.iter().filter(|node| node.name != nodes[watched].name) {
        writers.push(Author::new(&node.name, node).await.go_on(&stop));
    }
    let by = nodes.iter().find(|node| node.name == led).unwrap();
    let mut author = Author::new("steps", by).await;
    cut(&nodes.iter().collect::<Vec<_>>(), split).await;
    follower.sees(author.write_surely().await).await;

    for _ in 0..COMPACTIONS {
        let revision = author.write_surely().await;
        author.compact(revision).await;
    }
    follower.sees(author.write_surely().await).await;

    nodes[watched].kill();
    let missed = author.write_surely().await;
    nodes[watched].run();
    follower.sees(missed).await;

    let all: Vec<&Node> = nodes.iter().collect();
    depose(&all, &led).await;
    follower.sees(author.write_surely().await).await;
    cut(&all, merged).await;
    follower.sees(author.write_surely().await).await;

    stop.store(true, Ordering::Relaxed);
    let mut written = author.written;
    for writer in writers {
        let other = writer.await.unwrap();
        written.done.extend(other.done);
        written.unknown.extend(other.unknown);
    }
    eventually("the last key is written", || async {
        nodes[0].put(LAST, "").await.map_err(|status| status.to_string())
    })
    .await;
    let puts = timeout(PATIENCE, follower.task).await;
    let puts = puts.expect("the follower sees the last key").unwrap();
    let connections = follower.progress.borrow().connections;
    let (done, unknown) = (written.done.len(), written.unknown.len());
    eprintln!("{done} writes, {unknown} uncertain, {connections} connections");
    // The author's own writes alone are more than ten.
    assert!(done > 10 && connections > 1);
    check(puts, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_watches_share_a_stream_and_a_client_that_does_not_read_delays_no_put_and_misses_none() {
    const WATCHES: usize = 1000;
    /// Puts of one transaction.
    const PUTS: usize = 100;
    /// Bytes that the idle client takes in before it reads: a thirtieth of all.
    const WINDOW: u32 = 65_535;
    let key = |number: usize| format!("/k/{number:04}");
    let id = |number: usize| 1 + i64::try_from(number).unwrap();
    let node = Node::start("orders-0");
    node.bootstrap().await;

    let small = node
        .endpoint()
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(WINDOW);
    let mut idle = open(&small, vec![changes_of("/k/", "/k0", 0)]).await.unwrap();
    assert!(next(&mut idle).await.created);
    let watches = (0..WATCHES).map(|number| WatchCreateRequest {
        watch_id: id(number),
        ..changes_of(&key(number), "", 0)
    });
    let mut busy = open(&node.endpoint(), watches.collect()).await.unwrap();
    for number in 0..WATCHES {
        let created = next(&mut busy).await;
        assert!(created.created && !created.canceled && created.watch_id == id(number));
    }

    // A put that waited for the idle client would fail after seven seconds.
    let (mut kv, value) = (node.kv().await, "v".repeat(2048));
    for first in (0..WATCHES).step_by(PUTS) {
        let txn = TxnRequest {
            success: (first..first + PUTS).map(|number| put(&key(number), &value)).collect(),
            ..TxnRequest::default()
        };
        kv.txn(txn).await.unwrap();
    }
    let mut heard = BTreeMap::new();
    while heard.len() < WATCHES {
        let response = next(&mut busy).await;
        for event in response.events {
            let key = text(&event.kv.unwrap().key);
            assert_eq!(heard.insert(response.watch_id, key), None, "one put of each key");
        }
    }
    let expected: BTreeMap<i64, String> = (0..WATCHES).map(|number| (id(number), key(number))).collect();
    assert_eq!(heard, expected);

    let mut missed = Vec::new();
    while missed.len() < WATCHES {
        let events = next(&mut idle).await.events.into_iter();
        missed.extend(events.map(|event| text(&event.kv.unwrap().key)));
    }
    assert_eq!(missed, (0..WATCHES).map(key).collect::<Vec<_>>());
}

fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(ttl.unsigned_abs())
}

fn leases(node: &Node) -> LeaseClient<Channel> {
    LeaseClient::new(node.endpoint().timeout(PATIENCE).connect_lazy())
}

async fn grant(node: &Node, ttl: i64) -> i64 {
    let granted = leases(node).lease_grant(LeaseGrantRequest { ttl, id: 0 }).await;
    let granted = granted.unwrap().into_inner();
    assert_eq!(granted.ttl, ttl);
    granted.id
}

async fn put_with(node: &Node, key: &str, lease: i64) {
    let request = PutRequest {
        key: key.to_owned().into(),
        lease,
        ..PutRequest::default()
    };
    node.kv().await.put(request).await.unwrap();
}

/// Renews a lease once. Returns its seconds to live, 0 if there is no such lease.
async fn renew(leases: &mut LeaseClient<Channel>, id: i64) -> Result<i64, Status> {
    let request = tokio_stream::once(LeaseKeepAliveRequest { id });
    let mut answers = leases.lease_keep_alive(request).await?.into_inner();
    let answer = answers.message().await?;
    let answer = answer.ok_or_else(|| Status::unavailable("the stream has ended"))?;
    Ok(answer.ttl)
}

/// Renews a lease until it is told to stop. Returns when the last renewal began that succeeded.
fn keep(node: &Node, lease: i64, stop: &Arc<AtomicBool>) -> JoinHandle<Instant> {
    let (mut leases, stop) = (leases(node), Arc::clone(stop));
    tokio::spawn(async move {
        let mut last = Instant::now();
        while !stop.load(Ordering::Relaxed) {
            let began = Instant::now();
            // One that fails does no harm: the next one comes soon.
            if let Ok(Ok(ttl)) = timeout(RENEWAL_TIMEOUT, renew(&mut leases, lease)).await {
                assert_ne!(ttl, 0, "the lease has expired, and was renewed all the time");
                last = began;
            }
            sleep(RENEWAL_INTERVAL).await;
        }
        last
    })
}

/// Waits until a key is gone, and says when that was.
async fn gone(node: &Node, key: &str) -> Instant {
    eventually(&format!("{key} is gone"), || async {
        match node.get(key).await {
            Ok(None) => Ok(Instant::now()),
            Ok(Some(_)) => Err("it is there".to_owned()),
            Err(status) => Err(status.to_string()),
        }
    })
    .await
}

/// Whether there is such a key, once the member answers.
async fn has(node: &Node, key: &str) -> bool {
    let found = eventually(&format!("{} answers", node.name), || async {
        node.get(key).await.map_err(|status| status.to_string())
    })
    .await;
    found.is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_vanishes_after_its_lease_has_expired_and_not_before_also_if_the_leader_changes_or_pauses() {
    /// Of the lease that no client renews.
    const SHORT: i64 = 4;
    let nodes = three().await;
    let all: Vec<&Node> = nodes.iter().collect();
    let first = leader(&all).await;
    let begun = Instant::now();
    let short = grant(first, SHORT).await;
    put_with(first, "short", short).await;
    let second = depose(&all, &first.name).await;
    let client = *all.iter().find(|node| node.name != second.name).unwrap();
    let lived = gone(client, "short").await - begun;
    assert!(lived >= seconds(SHORT), "{lived:?}");

    let kept = grant(client, TTL).await;
    put_with(client, "kept", kept).await;
    let stop = Arc::new(AtomicBool::new(false));
    let renewals = keep(client, kept, &stop);
    second.signal(Signal::STOP);
    // So that the lease has expired by the paused member's own clock.
    sleep(seconds(TTL + 1)).await;
    second.signal(Signal::CONT);
    second.ready().await;
    for node in &all {
        assert!(has(node, "kept").await, "{}", node.name);
    }
    stop.store(true, Ordering::Relaxed);
    let last = renewals.await.unwrap();
    let lived = gone(client, "kept").await - last;
    assert!(lived >= seconds(TTL), "{lived:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_no_client_could_renew_because_the_only_member_was_paused_can_still_be_renewed() {
    let node = Node::start("orders-0");
    node.bootstrap().await;
    let lease = grant(&node, TTL).await;
    put_with(&node, "k", lease).await;
    node.signal(Signal::STOP);
    // So that the lease has expired by the member's own clock.
    sleep(seconds(TTL + 1)).await;
    node.signal(Signal::CONT);
    let ttl = eventually("the lease is renewed", || async {
        let renewed = renew(&mut leases(&node), lease).await;
        renewed.map_err(|status| status.to_string())
    })
    .await;
    assert_eq!(ttl, TTL);
    assert!(has(&node, "k").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_with_keys_in_several_shards_takes_all_of_them_with_it() {
    const KEYS: [&str; 3] = ["a", "k", "z"];
    let nodes = three().await;
    let all: Vec<&Node> = nodes.iter().collect();
    cut(&all, &["h", "p"]).await;
    balanced(&all).await;
    let attach = async |ttl| {
        let lease = grant(&nodes[0], ttl).await;
        for (node, key) in nodes.iter().zip(KEYS) {
            put_with(node, key, lease).await;
        }
        lease
    };
    let lease = attach(60).await;
    let question = LeaseTimeToLiveRequest { id: lease, keys: true };
    let told = leases(&nodes[1]).lease_time_to_live(question).await.unwrap();
    let mut keys = told.into_inner().keys;
    keys.sort();
    assert_eq!(keys, KEYS);

    let mut responses = open(&nodes[1].endpoint(), vec![changes_of("\0", "\0", 0)])
        .await
        .unwrap();
    assert!(next(&mut responses).await.created);
    let revoked = leases(&nodes[2]).lease_revoke(LeaseRevokeRequest { id: lease }).await;
    revoked.unwrap();
    for node in &nodes {
        for key in KEYS {
            assert!(!has(node, key).await, "{} has {key}", node.name);
        }
    }
    let events = next(&mut responses).await.events.into_iter();
    let keys = events.filter_map(|event| event.kv);
    let mut deleted: Vec<_> = keys.map(|kv| (kv.key, kv.mod_revision)).collect();
    deleted.sort();
    let at = deleted[0].1;
    let expected = KEYS.map(|key| (Bytes::from(key), at));
    assert_eq!(deleted, expected, "all of them at one revision");

    attach(TTL).await;
    for key in KEYS {
        gone(&nodes[1], key).await;
    }
}
