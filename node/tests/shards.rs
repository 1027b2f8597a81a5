//! Real processes with a keyspace of several shards, which are split and merged while it serves.

use crate::support::requests::put;
use crate::support::{Node, balanced, cut, eventually, hand_over, lay_out, leader_of, three};
use althing_admin::{KeyspaceRequest, KeyspaceStatus, Partitioning};
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, HashKvRequest, MoveLeaderRequest, PutRequest, RangeRequest,
    StatusRequest, TxnRequest, compare,
};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

fn wish(shards: u32) -> KeyspaceRequest {
    KeyspaceRequest {
        shards,
        ..KeyspaceRequest::default()
    }
}

async fn scale(nodes: &[Node], shards: u32) -> KeyspaceStatus {
    lay_out(&nodes.iter().collect::<Vec<_>>(), wish(shards)).await
}

fn key(number: u64) -> String {
    format!("/k/{number:05}")
}

/// All keys under a prefix with their values, and the revision of the answer.
async fn all(node: &Node, revision: i64) -> (BTreeMap<String, String>, i64) {
    let request = RangeRequest {
        key: "/k/".into(),
        range_end: "/k0".into(),
        revision,
        ..RangeRequest::default()
    };
    let answer = node.kv().await.range(request).await.unwrap().into_inner();
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let kvs = answer.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value))).collect();
    (kvs, answer.header.unwrap().revision)
}

/// The mod revision of a key, 0 if there is no such key, and the revision of the answer.
async fn read(node: &Node, key: &str, revision: i64, serializable: bool) -> Result<(i64, i64), tonic::Status> {
    let request = RangeRequest {
        key: key.to_owned().into(),
        revision,
        serializable,
        ..RangeRequest::default()
    };
    let answer = node.kv().await.range(request).await?.into_inner();
    let found = answer.kvs.first().map_or(0, |kv| kv.mod_revision);
    Ok((found, answer.header.unwrap().revision))
}

/// The compacted revision, the last revision and the hash of what a member has.
async fn hash(node: &Node, revision: i64) -> (i64, i64, u32) {
    let mut maintenance = MaintenanceClient::new(node.channel());
    let answer = maintenance.hash_kv(HashKvRequest { revision }).await;
    let hashed = answer.unwrap().into_inner();
    (hashed.compact_revision, hashed.hash_revision, hashed.hash)
}

fn compact(revision: i64) -> CompactionRequest {
    CompactionRequest {
        revision,
        physical: false,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keyspace_is_cut_and_put_together_while_it_serves_and_nothing_is_lost() {
    let nodes = Arc::new(three().await);
    for number in 0..400 {
        nodes[0].fill(&key(number), "0").await;
    }
    // Each writer writes its own keys through its own member until it is told to stop. The outcome of a failed write
    // stays unknown, so its key is not written again.
    let stop = Arc::new(AtomicBool::new(false));
    let written = Arc::new(AtomicU64::new(0));
    let writers: Vec<_> = (0..3_u64)
        .map(|writer| {
            let (nodes, stop, written) = (Arc::clone(&nodes), Arc::clone(&stop), Arc::clone(&written));
            tokio::spawn(async move {
                let mut last: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
                let (mut round, mut revision) = (0, 0);
                let node = &nodes[usize::try_from(writer).unwrap()];
                while !stop.load(Ordering::Relaxed) {
                    round += 1;
                    let number = writer + 3 * (round * 37 % 130);
                    let known = last.entry(number).or_insert_with(|| vec![0]);
                    if known.len() > 1 {
                        continue;
                    }
                    match node.put(&key(number), &round.to_string()).await {
                        Ok(at) => {
                            assert!(at > revision, "revisions rise: {at} after {revision}");
                            (revision, *known) = (at, vec![round]);
                            written.fetch_add(1, Ordering::Relaxed);
                            let read = node.get(&key(number)).await.unwrap();
                            assert_eq!(read.as_deref(), Some(round.to_string().as_str()));
                        }
                        Err(status) => {
                            assert_eq!(status.code(), tonic::Code::Unavailable, "{status}");
                            known.push(round);
                        }
                    }
                }
                last
            })
        })
        .collect();
    for shards in [4, 8, 3, 1] {
        let status = scale(&nodes, shards).await;
        let before = written.load(Ordering::Relaxed);
        eprintln!(
            "{shards} shards after {before} writes: {:?}",
            status.shards.iter().map(|shard| shard.keys).collect::<Vec<_>>()
        );
    }
    stop.store(true, Ordering::Relaxed);
    let mut expected: BTreeMap<String, Vec<u64>> = (0..400).map(|number| (key(number), vec![0])).collect();
    for writer in writers {
        let last = writer.await.unwrap();
        expected.extend(last.into_iter().map(|(number, known)| (key(number), known)));
    }
    let unknown = expected.values().filter(|known| known.len() > 1).count();
    eprintln!("{} writes, {unknown} are uncertain", written.load(Ordering::Relaxed));
    assert!(unknown < 20, "{unknown} writes failed");
    let (first, _) = all(&nodes[0], 0).await;
    assert_eq!(first.len(), expected.len());
    for (key, value) in &first {
        let value: u64 = value.parse().unwrap();
        assert!(
            expected[key].contains(&value),
            "{key}: {value}, not one of {:?}",
            expected[key]
        );
    }
    for node in nodes.iter() {
        assert_eq!(all(node, 0).await.0, first, "{}", node.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_ranges_and_compactions_go_over_shards_as_over_one() {
    let nodes = three().await;
    for number in 0..300 {
        nodes[0].fill(&key(number), "a").await;
    }
    let hashed = hash(&nodes[0], 0).await;
    let status = scale(&nodes, 4).await;
    assert_eq!(status.shards.len(), 4);
    balanced(&nodes.iter().collect::<Vec<_>>()).await;
    let (before, revision) = all(&nodes[1], 0).await;
    assert_eq!(before.len(), 300);
    for node in &nodes {
        assert_eq!(hash(node, hashed.1).await, hashed, "{}", node.name);
    }

    // Writes to three shards at once, if one key is unchanged.
    let compare = |value: &str| Compare {
        key: key(150).into(),
        target: compare::CompareTarget::Value.into(),
        result: compare::CompareResult::Equal.into(),
        target_union: Some(compare::TargetUnion::Value(value.to_owned().into())),
        ..Compare::default()
    };
    let txn = |value: &str| TxnRequest {
        compare: vec![compare("a")],
        success: vec![put(&key(0), value), put(&key(150), value), put(&key(299), value)],
        failure: vec![put(&key(1), "failed")],
    };
    let done = nodes[2].kv().await.txn(txn("b")).await.unwrap().into_inner();
    assert!(done.succeeded);
    let at = done.header.unwrap().revision;
    assert!(at > revision);
    for node in &nodes {
        for number in [0, 150, 299] {
            assert_eq!(
                node.get(&key(number)).await.unwrap().as_deref(),
                Some("b"),
                "{}",
                node.name
            );
        }
    }
    let failed = nodes[0].kv().await.txn(txn("c")).await.unwrap().into_inner();
    assert!(!failed.succeeded);
    assert_eq!(nodes[1].get(&key(1)).await.unwrap().as_deref(), Some("failed"));

    // The keyspace as it was before the transaction, and at the transaction's revision.
    assert_eq!(all(&nodes[0], at - 1).await.0, before);
    let with = all(&nodes[0], at).await.0;
    assert_eq!((with[&key(0)].as_str(), with[&key(299)].as_str()), ("b", "b"));

    let limited = RangeRequest {
        key: "/k/".into(),
        range_end: "/k0".into(),
        limit: 200,
        ..RangeRequest::default()
    };
    let limited = nodes[1].kv().await.range(limited).await.unwrap().into_inner();
    assert_eq!((limited.kvs.len(), limited.more, limited.count), (200, true, 300));

    let delete = DeleteRangeRequest {
        key: key(100).into(),
        range_end: key(200).into(),
        prev_kv: true,
    };
    let deleted = nodes[2].kv().await.delete_range(delete).await.unwrap().into_inner();
    assert_eq!((deleted.deleted, deleted.prev_kvs.len()), (100, 100));
    assert_eq!(all(&nodes[0], 0).await.0.len(), 200);

    // On any shard and member, a later answer has no smaller revision, and shows everything up to it.
    let mut newest = 0;
    for round in 0..12 {
        let (writer, reader) = (&nodes[round % 3], &nodes[(round + 1) % 3]);
        newest = writer
            .put(&key(75 * (round as u64 % 4)), "x")
            .await
            .unwrap()
            .max(newest);
        for shard in 0..4 {
            let (found, revision) = read(reader, &key(75 * shard), 0, false).await.unwrap();
            assert!(
                revision >= newest,
                "{revision} after {newest} in round {round} of shard {shard}"
            );
            assert!(found <= revision);
            newest = revision;
        }
    }

    nodes[0].kv().await.compact(compact(at)).await.unwrap();
    let hashed = hash(&nodes[0], newest).await;
    assert_eq!((hashed.0, hashed.1), (at, newest));
    for node in &nodes {
        assert_eq!(hash(node, newest).await, hashed, "{}", node.name);
    }
    let gone = RangeRequest {
        key: "/k/".into(),
        range_end: "/k0".into(),
        revision: at - 1,
        ..RangeRequest::default()
    };
    let gone = nodes[1].kv().await.range(gone).await.unwrap_err();
    assert!(gone.message().contains("compacted"), "{gone}");
    let future = nodes[1].kv().await.compact(compact(1 << 40)).await.unwrap_err();
    assert!(future.message().contains("future revision"), "{future}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revision_that_never_was_is_refused_also_when_a_single_shard_is_left() {
    const NEVER: i64 = 1_000_000_000_000;
    let node = Node::start("orders-0");
    node.bootstrap().await;
    for number in 0..20 {
        node.put(&key(number), "1").await.unwrap();
    }
    for shards in [2, 1] {
        lay_out(&[&node], wish(shards)).await;
        let old = node.put(&key(0), "old").await.unwrap();
        let new = node.put(&key(0), "new").await.unwrap();
        let refused = |error: tonic::Status, why: &str| assert!(error.message().contains(why), "{shards}: {error}");
        for serializable in [false, true] {
            let future = read(&node, &key(0), NEVER, serializable).await.unwrap_err();
            refused(future, "future revision");
            assert_eq!(read(&node, &key(0), old, serializable).await.unwrap().0, old);
            assert_eq!(read(&node, &key(0), new, serializable).await.unwrap().0, new);
        }
        let mut kv = node.kv().await;
        refused(kv.compact(compact(NEVER)).await.unwrap_err(), "future revision");
        kv.compact(compact(new)).await.unwrap();
        refused(kv.compact(compact(new)).await.unwrap_err(), "compacted");
        refused(read(&node, &key(0), old, false).await.unwrap_err(), "compacted");
        assert_eq!(read(&node, &key(0), new, false).await.unwrap().0, new);
    }
}

/// The results of many clients.
#[derive(Default, Debug)]
struct Tally {
    done: u64,
    leaders_changed: u64,
    slowest: Duration,
    failed: Vec<String>,
}

impl Tally {
    fn add(&mut self, took: Duration, answer: Result<(), tonic::Status>) {
        self.slowest = self.slowest.max(took);
        match answer {
            Ok(()) => self.done += 1,
            // Shards that move change their leaders, and clients of etcd also retry then.
            Err(status) if status.message().contains("leader changed") => self.leaders_changed += 1,
            Err(status) => self.failed.push(format!("after {took:?}: {status}")),
        }
    }
}

/// Clients that each write a pair of keys in one transaction after another, until they are told to stop.
struct Writers {
    stop: Arc<AtomicBool>,
    tasks: Vec<tokio::task::JoinHandle<Tally>>,
}

impl Writers {
    async fn start(nodes: &[Node], clients: usize, pair: fn(usize, u64) -> [String; 2]) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = Vec::new();
        for client in 0..clients {
            let (mut kv, stop) = (nodes[client % nodes.len()].kv().await, Arc::clone(&stop));
            tasks.push(tokio::spawn(async move {
                let (mut tally, mut round) = (Tally::default(), 0);
                while !stop.load(Ordering::Relaxed) {
                    round += 1;
                    let txn = TxnRequest {
                        success: pair(client, round)
                            .map(|key| put(&key, &format!("{client}-{round}")))
                            .to_vec(),
                        ..TxnRequest::default()
                    };
                    let started = Instant::now();
                    let answer = kv.txn(txn).await;
                    tally.add(started.elapsed(), answer.map(|_| ()));
                }
                tally
            }));
        }
        Self { stop, tasks }
    }

    async fn end(self) -> Tally {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = Tally::default();
        for task in self.tasks {
            let one = task.await.unwrap();
            all.done += one.done;
            all.leaders_changed += one.leaders_changed;
            all.slowest = all.slowest.max(one.slowest);
            all.failed.extend(one.failed);
        }
        all
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_want_the_same_keys_of_two_shards_all_get_their_turn_and_lists_beside_them_too() {
    let nodes = three().await;
    cut(&nodes.iter().collect::<Vec<_>>(), &["c"]).await;
    for number in 0..100 {
        nodes[0].fill(&format!("{}{number}", ["b", "d"][number % 2]), "0").await;
    }
    let hot = Writers::start(&nodes, 32, |_, _| ["a0", "d0"].map(str::to_owned)).await;
    let (mut lists, mut kv) = (Tally::default(), nodes[1].kv().await);
    let end = Instant::now() + Duration::from_secs(6);
    // A busy machine takes longer for some lists. One that starves fails at its deadline.
    while Instant::now() < end || (lists.done <= 3 && lists.failed.is_empty()) {
        let everything = RangeRequest {
            key: "a".into(),
            range_end: "e".into(),
            ..RangeRequest::default()
        };
        let started = Instant::now();
        let answer = kv.range(everything).await;
        lists.add(started.elapsed(), answer.map(|_| ()));
    }
    let written = hot.end().await;
    eprintln!("{written:?}, beside {lists:?}");
    assert!(written.failed.is_empty() && lists.failed.is_empty());
    assert!(written.done > 32 && lists.done > 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_want_the_same_keys_in_hundreds_are_served_or_refused_and_never_time_out() {
    let nodes = three().await;
    cut(&nodes.iter().collect::<Vec<_>>(), &["c"]).await;
    let hot = Writers::start(&nodes, 600, |_, _| ["a0", "d0"].map(str::to_owned)).await;
    // Longer than a request may take.
    tokio::time::sleep(Duration::from_secs(8)).await;
    let mut written = hot.end().await;
    eprintln!("{} done, {} refused", written.done, written.failed.len());
    written.failed.retain(|error| !error.contains("too many requests"));
    assert!(written.failed.is_empty() && written.done > 32, "{written:?}");
    let key = RangeRequest {
        key: "d0".into(),
        ..RangeRequest::default()
    };
    let version = nodes[0].kv().await.range(key).await.unwrap().into_inner().kvs[0].version;
    let possible = written.done..=written.done + written.leaders_changed;
    assert!(
        possible.contains(&version.unsigned_abs()),
        "a refused transaction has written"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_under_transactions_are_cut_and_joined_and_a_key_that_they_do_not_touch_is_written_all_the_time() {
    let nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    cut(&all, &["b", "c"]).await;
    let busy = Writers::start(&nodes, 24, |client, round| {
        ["a", "d"].map(|shard| format!("{shard}{:03}", (round * 31 + client as u64 * 7) % 500))
    })
    .await;
    let stop = Arc::new(AtomicBool::new(false));
    let probe = tokio::spawn({
        let (stop, mut kv) = (Arc::clone(&stop), nodes[2].kv().await);
        async move {
            let mut tally = Tally::default();
            while !stop.load(Ordering::Relaxed) {
                let request = PutRequest {
                    key: "b-probe".into(),
                    ..PutRequest::default()
                };
                let started = Instant::now();
                let answer = kv.put(request).await;
                tally.add(started.elapsed(), answer.map(|_| ()));
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            tally
        }
    });
    let wish = |split_keys: &[&str]| KeyspaceRequest {
        shards: u32::try_from(split_keys.len()).unwrap() + 1,
        partitioning: Some(Partitioning::Range {
            split_keys: split_keys.iter().map(|key| (*key).to_owned()).collect(),
        }),
        ..KeyspaceRequest::default()
    };
    for split_keys in [&["a2", "a4", "b", "c", "d2", "d4"][..], &["c"]] {
        let started = Instant::now();
        lay_out(&all, wish(split_keys)).await;
        eprintln!("{} shards after {:?}", split_keys.len() + 1, started.elapsed());
    }
    stop.store(true, Ordering::Relaxed);
    let (probed, written) = (probe.await.unwrap(), busy.end().await);
    eprintln!("probe {probed:?}, beside {written:?}");
    assert!(probed.failed.is_empty() && written.failed.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_leader_of_the_first_shard_shows_itself_as_the_leader_and_moves_the_leadership() {
    let nodes = three().await;
    let nodes: Vec<&Node> = nodes.iter().collect();
    let two_replicas = KeyspaceRequest {
        replicas: Some(2),
        ..wish(1)
    };
    lay_out(&nodes, two_replicas).await;
    let [(without, _), (from, from_id), (to, to_id)] = eventually("one member has no replica", || async {
        let mut all = Vec::new();
        for node in &nodes {
            let status = node.status().await;
            let id = u64::from_str_radix(&status.member_id, 16).unwrap();
            all.push((status.shards.iter().any(|shard| shard.id == 1), (*node, id)));
        }
        all.sort_by_key(|(holds, _)| *holds);
        match all[..] {
            [(false, without), (true, from), (true, to)] => Ok([without, from, to]),
            _ => Err("the replicas move".to_owned()),
        }
    })
    .await;
    hand_over(&nodes, 0, without).await;
    hand_over(&nodes, 1, from).await;

    // As `etcdctl move-leader` does: it asks the endpoint that shows itself as the leader.
    for node in &nodes {
        eventually("it shows the leader of the shard", || async {
            let shown = MaintenanceClient::new(node.channel())
                .status(StatusRequest::default())
                .await;
            let leader = shown.map_err(|status| status.to_string())?.into_inner().leader;
            (leader == from_id).then_some(()).ok_or(format!("{leader:x}"))
        })
        .await;
    }
    let request = MoveLeaderRequest { target_id: to_id };
    MaintenanceClient::new(from.channel())
        .move_leader(request)
        .await
        .unwrap();
    assert_eq!(leader_of(&nodes, 1).await.name, to.name);
}

/// Repeats a request until it succeeds, as clients do while leaders change. Returns how long that took.
async fn wait_for<T, F: Future<Output = Result<T, tonic::Status>>>(mut ask: impl FnMut() -> F) -> Duration {
    let begun = Instant::now();
    eventually("the request succeeds", || {
        let asked = ask();
        async move { asked.await.map(drop).map_err(|error| error.to_string()) }
    })
    .await;
    begun.elapsed()
}

async fn list(node: &Node) -> Result<(), tonic::Status> {
    let everything = RangeRequest {
        key: "a".into(),
        range_end: "e".into(),
        ..RangeRequest::default()
    };
    node.kv().await.range(everything).await.map(drop)
}

async fn put_all(node: &Node, keys: [&str; 4]) -> Result<(), tonic::Status> {
    let txn = TxnRequest {
        success: keys.map(|key| put(key, "all")).to_vec(),
        ..TxnRequest::default()
    };
    node.kv().await.txn(txn).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_member_delays_requests_over_several_shards_for_no_longer_than_elections_take() {
    /// A request over several shards may need one more of them, which elects its leader two seconds later after a split vote, and then
    /// tries again. One that waits for the frozen member ends with its own deadline, after seven seconds.
    const MORE_MAX: Duration = Duration::from_secs(4);
    const KEYS: [&str; 4] = ["a", "b", "c", "d"];
    let nodes = Arc::new(three().await);
    let all: Vec<_> = nodes.iter().collect();
    cut(&all, &KEYS[1..]).await;
    balanced(&all).await;
    for key in KEYS {
        nodes[0].fill(key, "0").await;
    }
    let frozen = leader_of(&all, 1).await;
    frozen.signal(Signal::STOP);
    let mut requests = JoinSet::new();
    for at in (0..nodes.len()).filter(|at| nodes[*at].name != frozen.name) {
        for key in KEYS {
            let there = Arc::clone(&nodes);
            requests.spawn(async move { (format!("get {key}"), wait_for(|| there[at].get(key)).await) });
            let there = Arc::clone(&nodes);
            requests.spawn(async move { (format!("put {key}"), wait_for(|| there[at].put(key, "1")).await) });
        }
        let there = Arc::clone(&nodes);
        requests.spawn(async move { ("list".to_owned(), wait_for(|| list(&there[at])).await) });
        let there = Arc::clone(&nodes);
        requests.spawn(async move { ("put all".to_owned(), wait_for(|| put_all(&there[at], KEYS)).await) });
    }
    let (several, one): (Vec<_>, Vec<_>) = requests
        .join_all()
        .await
        .into_iter()
        .partition(|(what, _)| ["list", "put all"].contains(&what.as_str()));
    // Requests for one key wait for nothing but the elections, which take the longer the busier the machine is.
    let elections = one.iter().map(|(_, took)| *took).max().unwrap();
    for (what, took) in several {
        assert!(
            took < elections + MORE_MAX,
            "{what}: {took:?}, elections: {elections:?}"
        );
    }
}
