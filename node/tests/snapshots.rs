//! Snapshots between real processes.

use crate::support::{Node, eventually, hand_over, leader, logs, loopback, proxy, shard, three};
use althing_api::pb::etcdserverpb::PutRequest;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::transport::Channel;

const VALUE_BYTES: usize = 3_000;

/// Puts a key, and repeats that if it fails: under so many writes, a busy machine may elect another leader.
async fn put(kv: KvClient<Channel>, key: String, value: String) {
    let request = PutRequest {
        key: key.into(),
        value: value.into(),
        ..PutRequest::default()
    };
    eventually("a put is taken", move || {
        let (mut kv, request) = (kv.clone(), request.clone());
        async move {
            let put = kv.put(request).await;
            put.map(drop).map_err(|status| status.to_string())
        }
    })
    .await;
}

/// Writes more than a checkpoint's bytes and the log's tail, and waits until these members have compacted their logs.
async fn write_past_the_log(members: &[&Node]) {
    let value = "x".repeat(VALUE_BYTES);
    let leader = leader(members).await;
    let begun = shard(&leader.status().await, 1).last_index;
    let kv = leader.kv().await;
    let writers = (0..64).map(|writer| {
        let (kv, value) = (kv.clone(), value.clone());
        tokio::spawn(async move {
            for number in 0..200 {
                put(kv.clone(), format!("w{writer}/{number}"), value.clone()).await;
            }
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await.unwrap();
    }
    for member in members {
        member.compacts_past(begun + 1).await;
    }
    // The write-ahead log makes a compaction durable with its next write.
    put(kv, "after".to_owned(), value).await;
}

/// Restarts nodes. A leader keeps entries on disk for a member that lacks them, and a restart forgets them.
async fn restart(nodes: impl Iterator<Item = &mut Node>) {
    let mut nodes: Vec<_> = nodes.collect();
    for node in &mut nodes {
        node.kill();
    }
    for node in &mut nodes {
        node.run();
    }
    for node in nodes {
        node.ready().await;
    }
}

async fn has_all(node: &Node) {
    let value = "x".repeat(VALUE_BYTES);
    for key in ["w0/0", "w63/199"] {
        assert_eq!(node.get(key).await.unwrap().as_deref(), Some(value.as_str()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_missed_what_the_log_no_longer_holds_gets_a_snapshot() {
    let mut nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    let name = leader(&all).await.name.clone();
    let behind = nodes.iter().position(|node| node.name != name).unwrap();
    nodes[behind].kill();
    let others: Vec<_> = nodes.iter().filter(|node| node.name != nodes[behind].name).collect();
    write_past_the_log(&others).await;
    restart(
        nodes
            .iter_mut()
            .enumerate()
            .filter(|(at, _)| *at != behind)
            .map(|(_, node)| node),
    )
    .await;

    nodes[behind].run();
    nodes[behind].ready().await;
    logs::has(&nodes[behind].log_path(), "installed a snapshot").await;
    has_all(&nodes[behind]).await;
    nodes[behind].put("k", "v").await.unwrap();

    // It can also start from the snapshot.
    nodes[behind].kill();
    nodes[behind].run();
    nodes[behind].ready().await;
    has_all(&nodes[behind]).await;
}

/// A proxy before a member. It closes the first connection over which more than a number of bytes came.
struct Cutter {
    address: String,
    cut: Arc<AtomicBool>,
}

impl Cutter {
    async fn before(member: &Node, bytes: usize) -> Self {
        let listener = TcpListener::bind((loopback(), 2390)).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let cut = Arc::new(AtomicBool::new(false));
        let done = Arc::clone(&cut);
        let ear = move || {
            let (done, mut passed) = (Arc::clone(&done), 0);
            move |said: &[u8]| {
                passed += said.len();
                let first = passed > bytes && !done.swap(true, Ordering::Relaxed);
                ready(!first)
            }
        };
        tokio::spawn(proxy::run(listener, member.peer_addr(), ear));
        Self { address, cut }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_whose_connection_breaks_is_carried_on_and_not_begun_anew() {
    let mut first = Node::start("orders-0");
    let mut second = Node::start("orders-1");
    let mut behind = Node::prepare("orders-2", tempfile::tempdir().unwrap(), &[]);
    let cutter = Cutter::before(&behind, 8 << 20).await;
    behind.require(&["--advertise-peer", &cutter.address]);
    behind.run();
    first.bootstrap().await;
    first.add(&second).await;
    first.add(&behind).await;
    behind.kill();
    write_past_the_log(&[&first, &second]).await;
    assert!(!cutter.cut.load(Ordering::Relaxed));
    restart([&mut first, &mut second].into_iter()).await;

    behind.run();
    behind.ready().await;
    assert!(
        cutter.cut.load(Ordering::Relaxed),
        "the snapshot went through the cutter"
    );
    logs::has(&behind.log_path(), "installed a snapshot").await;
    let log = std::fs::read_to_string(behind.log_path()).unwrap();
    // Bytes in sockets are lost, but not those that the disk had taken.
    assert!(
        log.contains("going on with a snapshot that broke off"),
        "it began anew:\n{log}"
    );
    has_all(&behind).await;
}

/// A proxy before a member. It holds a connection after a number of bytes until it is released, and slows it down afterwards.
struct Brake {
    address: String,
    /// How many connections it has held.
    held: watch::Receiver<usize>,
    released: watch::Sender<bool>,
}

impl Brake {
    async fn before(member: &Node, bytes: usize) -> Self {
        let listener = TcpListener::bind((loopback(), 2390)).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (holds, held) = watch::channel(0);
        let (released, may_go) = watch::channel(false);
        let holds = Arc::new(holds);
        let ear = move || {
            let (holds, may_go, mut passed) = (Arc::clone(&holds), may_go.clone(), 0);
            move |said: &[u8]| {
                let is_next_mebibyte = (passed + said.len()) >> 20 > passed >> 20;
                passed += said.len();
                let (holds, mut may_go, is_far) = (Arc::clone(&holds), may_go.clone(), passed > bytes);
                async move {
                    if is_far && !*may_go.borrow() {
                        holds.send_modify(|held| *held += 1);
                        if may_go.wait_for(|released| *released).await.is_err() {
                            return false;
                        }
                    }
                    if is_next_mebibyte {
                        tokio::time::sleep(Duration::from_millis(40)).await;
                    }
                    true
                }
            }
        };
        tokio::spawn(proxy::run(listener, member.peer_addr(), ear));
        Self {
            address,
            held,
            released,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joins_under_writes_needs_one_snapshot_however_long_it_takes() {
    let first = Node::start("orders-0");
    let mut joining = Node::prepare("orders-1", tempfile::tempdir().unwrap(), &[]);
    let mut brake = Brake::before(&joining, 4 << 20).await;
    joining.require(&["--advertise-peer", &brake.address]);
    joining.run();
    first.bootstrap().await;
    write_past_the_log(&[&first]).await;

    let writes = async {
        brake.held.wait_for(|held| *held > 0).await.unwrap();
        // More than a leader keeps in memory, so that it compacts its log while the snapshot is under way.
        let value = "y".repeat(64 << 10);
        let kv = first.kv().await;
        let writers = (0..32).map(|writer| {
            let (kv, value) = (kv.clone(), value.clone());
            tokio::spawn(async move {
                for number in 0..40 {
                    put(kv.clone(), format!("during{writer}/{number}"), value.clone()).await;
                }
            })
        });
        for writer in writers.collect::<Vec<_>>() {
            writer.await.unwrap();
        }
        brake.released.send(true).unwrap();
    };
    tokio::join!(first.add(&joining), writes);

    has_all(&joining).await;
    assert_eq!(
        joining.get("during31/39").await.unwrap().map(|value| value.len()),
        Some(64 << 10)
    );
    let log = std::fs::read_to_string(first.log_path()).unwrap();
    assert_eq!(log.matches("sent a snapshot").count(), 1, "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_snapshots_of_a_leader_that_is_elected_again_do_not_displace_each_other() {
    let (first, second) = (Node::start("orders-0"), Node::start("orders-1"));
    let mut joining = Node::prepare("orders-2", tempfile::tempdir().unwrap(), &[]);
    let brake = Brake::before(&joining, 4 << 20).await;
    joining.require(&["--advertise-peer", &brake.address]);
    joining.run();
    first.bootstrap().await;
    first.add(&second).await;
    let voters = [&first, &second];
    write_past_the_log(&voters).await;
    hand_over(&voters, 1, &first).await;

    let elections = async {
        for (before, next) in [&first, &second, &first].into_iter().enumerate() {
            hand_over(&voters, 1, next).await;
            eventually("the leader's snapshot is under way", || {
                let held = *brake.held.borrow();
                ready((held > before).then_some(()).ok_or(held.to_string()))
            })
            .await;
        }
        let logged = std::fs::read(first.log_path()).unwrap().len();
        brake.released.send(true).unwrap();
        logged
    };
    let ((), logged) = tokio::join!(first.add(&joining), elections);

    has_all(&joining).await;
    let log = &std::fs::read_to_string(first.log_path()).unwrap()[logged..];
    let is_displaced = |line: &&str| line.contains("cannot send a snapshot") && !line.contains("being installed");
    // The other member displaces one if the scheduler has made it the leader.
    assert!(log.lines().filter(is_displaced).count() <= 1, "{log}");
}
