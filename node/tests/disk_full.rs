//! A volume that fills up: a real file system of some megabytes, and a real process on it.

use crate::support::{Node, cut, eventually, hand_over, http1};
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, DefragmentRequest, DeleteRangeRequest, StatusRequest,
};
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tonic::Code;

const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
const MIB: u64 = 1 << 20;

/// A small file system in memory.
pub(crate) struct Small(pub(crate) tempfile::TempDir);

impl Small {
    pub(crate) fn mount(mib: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let options = std::ffi::CString::new(format!("size={mib}m")).unwrap();
        mount("tmpfs", dir.path(), "tmpfs", MountFlags::empty(), Some(&*options)).expect("only root may mount");
        Self(dir)
    }

    fn filler(&self) -> PathBuf {
        self.0.path().join("filler")
    }

    /// Fills the volume until this many bytes are free.
    pub(crate) fn leave(&self, bytes: u64) {
        let stat = rustix::fs::statvfs(self.0.path()).unwrap();
        let free = stat.f_bavail * stat.f_frsize;
        let present = std::fs::metadata(self.filler()).map_or(0, |data| data.len());
        let wanted = (present + free).saturating_sub(bytes);
        let file = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.filler())
            .unwrap();
        if wanted < present {
            file.set_len(wanted).unwrap();
        } else {
            fill(&file, wanted - present);
        }
    }

    fn clear(&self) {
        std::fs::remove_file(self.filler()).unwrap();
    }
}

/// Writes zeros to take space. A full volume ends this without an error.
fn fill(mut file: &std::fs::File, mut bytes: u64) {
    let zeros = vec![0; 64 << 10];
    while bytes > 0 {
        let len = bytes.min(zeros.len() as u64);
        if std::io::Write::write_all(&mut file, &zeros[..len as usize]).is_err() {
            return;
        }
        bytes -= len;
    }
}

impl Drop for Small {
    fn drop(&mut self) {
        let _ = unmount(self.0.path(), UnmountFlags::DETACH);
    }
}

pub(crate) fn node_on(volume: &Path, reserve: u64) -> Node {
    let reserve = reserve.to_string();
    let flags = ["--wal-segment-bytes", "4194304", "--volume-reserve-bytes", &reserve];
    let mut node = Node::prepare("a-0", tempfile::tempdir().unwrap(), &flags);
    node.with_data_dir(volume.join("data"));
    node
}

async fn health(node: &Node) -> String {
    http1::get(node.client_address(), "/health").await.unwrap()
}

async fn alarms(node: &Node) -> Vec<i32> {
    let mut client = MaintenanceClient::new(node.channel());
    let answer = client.alarm(AlarmRequest::default()).await.unwrap().into_inner();
    answer.alarms.into_iter().map(|alarm| alarm.alarm).collect()
}

/// Puts keys until one is refused, and returns that key. The refusal comes once the node has measured the volume again.
async fn refused(node: &Node, prefix: &str) -> String {
    let tried = AtomicU32::new(0);
    let next = || format!("{prefix}/{}", tried.load(Ordering::Relaxed));
    eventually("puts are refused", || async {
        match node.put(&next(), "x").await {
            Ok(_) => {
                tried.fetch_add(1, Ordering::Relaxed);
                Err("a put was taken".to_owned())
            }
            Err(status) if status.code() == Code::ResourceExhausted => {
                assert_eq!(status.message(), NO_SPACE);
                Ok(())
            }
            Err(status) => Err(status.to_string()),
        }
    })
    .await;
    next()
}

async fn taken(node: &Node, key: &str) {
    eventually("puts are taken again", || async {
        node.put(key, "v").await.map(drop).map_err(|status| status.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn a_full_volume_makes_a_member_read_only_until_there_is_room_again() {
    let volume = Small::mount(96);
    let mut node = node_on(volume.0.path(), 24 * MIB);
    node.run();
    node.bootstrap().await;
    for number in 0..20 {
        node.put(&format!("k{number}"), "v").await.unwrap();
    }
    assert!(alarms(&node).await.is_empty());

    // Below the reserve, puts are refused. Deletions are accepted, because they free space.
    volume.leave(18 * MIB);
    refused(&node, "below").await;
    assert_eq!(node.get("k1").await.unwrap().as_deref(), Some("v"));
    assert_eq!(node.delete("k0").await.unwrap(), 1);
    assert_eq!(alarms(&node).await, [i32::from(AlarmType::Nospace)]);
    let said = health(&node).await;
    assert!(
        said.starts_with("HTTP/1.1 503") && said.contains("ALARM NOSPACE"),
        "{said}"
    );

    // No space is left: the node deletes its ballast file, and still accepts deletions.
    volume.leave(0);
    refused(&node, "none").await;
    assert_eq!(node.delete("k1").await.unwrap(), 1);

    // A restart on the full volume does not end in a crash loop.
    node.kill();
    node.run();
    node.ready().await;
    assert_eq!(node.get("k19").await.unwrap().as_deref(), Some("v"));
    refused(&node, "restarted").await;

    // Another file has taken that space too: nothing is written any more, and all reads are answered.
    volume.leave(MIB);
    let last = refused(&node, "nothing").await;
    let error = node.delete("k2").await.unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::ResourceExhausted, NO_SPACE));
    for number in 2..20 {
        assert_eq!(node.get(&format!("k{number}")).await.unwrap().as_deref(), Some("v"));
    }
    assert!(!node.has_ended());

    volume.clear();
    taken(&node, "k20").await;
    assert!(alarms(&node).await.is_empty());
    assert!(health(&node).await.starts_with("HTTP/1.1 200"));
    assert_eq!(node.get(&last).await.unwrap(), None, "what was refused was not done");
    assert!(node.terminate().success());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn a_log_without_room_for_its_next_segment_waits_and_loses_nothing() {
    let volume = Small::mount(64);
    // Without a reserve, the log itself reaches the end of the volume.
    let mut node = node_on(volume.0.path(), 0);
    node.run();
    node.bootstrap().await;
    volume.leave(MIB * 20);
    let value = "x".repeat(100_000);
    let mut acknowledged = Vec::new();
    for number in 0..200 {
        // The volume has no space for 200 puts of 100 KB.
        match node.put(&format!("k{number}"), &value).await {
            Ok(_) => acknowledged.push(number),
            Err(status) => {
                assert!(
                    matches!(
                        status.code(),
                        Code::ResourceExhausted | Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled
                    ),
                    "{status}"
                );
                break;
            }
        }
    }
    assert!(acknowledged.len() < 200);
    refused(&node, "log").await;
    assert!(!node.has_ended(), "a full volume is no reason to end");
    volume.clear();
    taken(&node, "after").await;
    for number in &acknowledged {
        assert_eq!(
            node.get(&format!("k{number}")).await.unwrap().as_deref(),
            Some(value.as_str())
        );
    }
    node.kill();
    node.run();
    node.ready().await;
    for number in &acknowledged {
        assert_eq!(
            node.get(&format!("k{number}")).await.unwrap().as_deref(),
            Some(value.as_str())
        );
    }
}

/// Fills a volume with values until puts are refused, then deletes and compacts those whose numbers begin with `first` or a higher
/// digit.
async fn fill_and_delete(node: &Node, value_bytes: usize, first: u8) {
    let value = "x".repeat(value_bytes);
    let number = AtomicU32::new(0);
    eventually("the volume is full", || async {
        let key = format!("large/{}", number.fetch_add(1, Ordering::Relaxed));
        match node.put(&key, &value).await {
            Ok(_) => Err(format!("{key} was taken")),
            Err(status) if status.message() == NO_SPACE => Ok(()),
            Err(status) => Err(status.to_string()),
        }
    })
    .await;
    let mut kv = node.kv().await;
    let all = DeleteRangeRequest {
        key: format!("large/{first}").into(),
        range_end: "large0".into(),
        ..DeleteRangeRequest::default()
    };
    let deleted = kv.delete_range(all).await.unwrap().into_inner();
    assert!(deleted.deleted > 10, "only {} values fitted", deleted.deleted);
    let compact = CompactionRequest {
        revision: deleted.header.unwrap().revision,
        physical: false,
    };
    kv.compact(compact).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn a_full_volume_is_emptied_by_deleting_compacting_and_defragmenting() {
    let volume = Small::mount(160);
    let mut node = node_on(volume.0.path(), 32 * MIB);
    node.run();
    node.bootstrap().await;
    // Twice, because the first time must leave what the second one needs.
    for _ in 0..2 {
        fill_and_delete(&node, 500_000, 0).await;
        let mut client = MaintenanceClient::new(node.channel());
        client.defragment(DefragmentRequest {}).await.unwrap();
        taken(&node, "after").await;
    }
    assert!(node.terminate().success());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn a_full_volume_of_400_mb_takes_puts_again_by_itself_after_a_compaction() {
    let volume = Small::mount(400);
    // All other settings are the defaults.
    let mut node = Node::prepare(
        "a-0",
        tempfile::tempdir().unwrap(),
        &["--wal-segment-bytes", "67108864"],
    );
    node.with_data_dir(volume.0.path().join("data"));
    node.run();
    node.bootstrap().await;
    fill_and_delete(&node, 1_000_000, 0).await;
    taken(&node, "after").await;
    assert!(node.terminate().success());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn a_full_volume_takes_puts_again_after_a_deletion_and_is_defragmented_although_no_copy_of_its_values_fits() {
    let volume = Small::mount(200);
    let mut node = node_on(volume.0.path(), 32 * MIB);
    node.run();
    node.bootstrap().await;
    // About a fifth of the values.
    fill_and_delete(&node, 500_000, 5).await;
    taken(&node, "after").await;
    let mut client = MaintenanceClient::new(node.channel());
    client.defragment(DefragmentRequest {}).await.unwrap();
    assert!(node.terminate().success());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn a_tenant_without_a_quota_stops_at_its_share_of_the_volume_and_its_neighbour_writes_on() {
    // The neighbour has a share too, which must take its puts and their log.
    let volume = Small::mount(400);
    let mut node = node_on(volume.0.path(), 16 * MIB);
    node.run();
    node.bootstrap().await;
    let layout = althing_admin::KeyspaceRequest {
        shards: 1,
        ..Default::default()
    };
    eventually("there is a neighbour", || async {
        node.admin()
            .put_keyspace("blue", &layout)
            .await
            .map_err(|error| error.to_string())
    })
    .await;
    let value = "x".repeat(100_000);
    while node.put("k", &value).await.is_ok() {}
    for _ in 0..3 {
        node.kill();
        node.run();
        eventually("it is refused again", || async {
            loop {
                match node.put("k", &value).await {
                    Ok(_) => {}
                    Err(status) if status.message() == NO_SPACE => return Ok(()),
                    Err(status) => return Err(status.to_string()),
                }
            }
        })
        .await;
    }
    let blue = crate::keyspaces::channel(&node, 2379, "blue").await;
    for _ in 0..100 {
        crate::keyspaces::put(&blue, "k", &value).await;
    }
    eventually("the keyspace says why", || async {
        let layout = node.admin().layout().await.map_err(|error| error.to_string())?;
        let full = Vec::from_iter(layout.keyspaces.iter().filter(|keyspace| keyspace.full));
        let says = matches!(full[..], [one] if one.name == "default" && one.message.contains("share of the volume"));
        says.then_some(()).ok_or_else(|| format!("{full:?}"))
    })
    .await;
    let status = MaintenanceClient::new(node.channel()).status(StatusRequest {}).await;
    let compact = CompactionRequest {
        revision: status.unwrap().into_inner().header.unwrap().revision,
        physical: true,
    };
    node.kv().await.compact(compact).await.unwrap();
    taken(&node, "after").await;
    assert!(node.terminate().success());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn a_tenant_whose_long_keys_fill_its_share_leaves_room_for_the_erasure_of_a_neighbour() {
    use crate::many_tenants::{create_as, replicated};
    let volume = Small::mount(100);
    let mut node = node_on(volume.0.path(), 8 * MIB);
    node.run();
    node.bootstrap().await;
    create_as(std::slice::from_ref(&node), "leaves", &replicated(1)).await;
    let mut random = crate::support::random::Random(1);
    let refusal = loop {
        let key = String::from_iter((0..375).map(|_| format!("{:08x}", random.below(1 << 32))));
        if let Err(status) = node.put(&key, "v").await {
            break status;
        }
    };
    assert_eq!(refusal.message(), NO_SPACE);
    node.admin().drop_keyspace("leaves").await.unwrap();
    crate::erasure::purged(&[&node], |tenant| tenant.erased_at.is_some()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn two_tenants_that_fill_their_shares_in_turn_leave_room_for_a_third() {
    use crate::keyspaces::{asked, channel, put};
    let volume = Small::mount(300);
    let mut node = node_on(volume.0.path(), 32 * MIB);
    node.run();
    node.bootstrap().await;
    let names = ["first", "second", "third"].map(str::to_owned);
    crate::many_tenants::create_all(std::slice::from_ref(&node), names.iter().cloned(), &asked(1)).await;
    for name in &names[..2] {
        let mut kv = althing_api::pb::etcdserverpb::kv_client::KvClient::new(channel(&node, 2379, name).await);
        let request = althing_api::pb::etcdserverpb::PutRequest {
            key: "k".into(),
            value: vec![7; 100_000].into(),
            ..Default::default()
        };
        let refusal = loop {
            if let Err(status) = kv.put(request.clone()).await {
                break status;
            }
        };
        assert_eq!(refusal.message(), NO_SPACE);
    }
    let third = channel(&node, 2379, &names[2]).await;
    for _ in 0..20 {
        put(&third, "k", &"v".repeat(10_000)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn a_flood_of_large_values_at_once_leaves_room_for_a_neighbour_also_after_restarts() {
    use crate::keyspaces::{channel, put};
    use crate::many_tenants::{create_as, replicated};
    let volume = Small::mount(100);
    let mut node = node_on(volume.0.path(), 8 * MIB);
    node.run();
    node.bootstrap().await;
    create_as(std::slice::from_ref(&node), "blue", &replicated(1)).await;
    let value = "x".repeat(1_000_000);
    for _ in 0..4 {
        let blue = channel(&node, 2379, "blue").await;
        let client = async || {
            while !node
                .put("k", &value)
                .await
                .is_err_and(|status| status.message() == NO_SPACE)
            {}
        };
        let neighbour = async {
            loop {
                put(&blue, "k", "v").await;
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let flood = futures::future::join_all((0..60).map(|_| client()));
        tokio::select! {
            ended = tokio::time::timeout(crate::support::PATIENCE, flood) => drop(ended.expect("the flood is stopped")),
            () = neighbour => unreachable!("the neighbour never ends"),
        }
        put(&blue, "k", "after").await;
        node.kill();
        node.run();
        node.ready().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn the_only_copy_of_a_shard_comes_back_from_quarantine_once_the_volume_has_room() {
    let volume = Small::mount(200);
    let mut node = node_on(volume.0.path(), 16 * MIB);
    node.run();
    node.bootstrap().await;
    let value = "x".repeat(1_000_000);
    for number in 0..20 {
        node.put(&format!("k{number}"), &value).await.unwrap();
    }
    volume.leave(20 * MIB);
    let first_segment = node.data_dir().join("wal/0000000000000001.wal");
    eventually("the log has lost its beginning", || async {
        (!first_segment.exists()).then_some(()).ok_or_else(String::new)
    })
    .await;
    assert!(node.terminate().success());
    std::fs::remove_file(node.data_dir().join("state/FORMAT")).unwrap();
    volume.leave(40 * MIB);
    node.run();
    eventually("the shard waits for a peer", || async {
        let log = std::fs::read_to_string(node.log_path()).unwrap();
        let (_, later) = log.split_once("no room to copy a shard").ok_or("it has room")?;
        later.contains("the volume is open").then_some(()).ok_or(log.clone())
    })
    .await;
    node.kill();
    volume.clear();
    node.run();
    node.ready().await;
    for key in ["k0", "k19"] {
        assert!(node.get(key).await.unwrap().as_ref() == Some(&value), "{key}");
    }
}

/// Three members, the first one on the small volume. It has no reserve, so its log itself reaches the end of the
/// volume.
async fn three_on(volume: &Small) -> (Node, [Node; 2]) {
    let mut small = node_on(volume.0.path(), 0);
    small.run();
    small.bootstrap().await;
    let others = [Node::start("a-1"), Node::start("a-2")];
    for other in &others {
        small.add(other).await;
    }
    (small, others)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn a_leader_whose_log_has_no_room_gives_way_to_members_that_have() {
    let volume = Small::mount(96);
    let (mut small, others) = three_on(&volume).await;
    hand_over(&[&small, &others[0], &others[1]], 1, &small).await;
    volume.leave(10 * MIB);
    let value = "x".repeat(100_000);
    let mut last = Instant::now();
    let mut longest = Duration::ZERO;
    // Three times as much as the small volume can hold.
    for number in 0..300 {
        let key = format!("k{number}");
        while !matches!(
            tokio::time::timeout(Duration::from_secs(1), others[0].put(&key, &value)).await,
            Ok(Ok(_))
        ) {
            let waited = last.elapsed();
            assert!(
                waited < Duration::from_secs(30),
                "no write for {waited:?} although two volumes have room"
            );
        }
        longest = longest.max(last.elapsed());
        last = Instant::now();
    }
    println!("longest time without a write: {longest:?}");
    assert!(!small.has_ended(), "a full volume is no reason to end");
}

/// Whether a member deletes, writes and reads a key, whichever member leads its shard.
async fn serves(node: &Node, key: &str) -> Result<(), String> {
    let work = async {
        node.delete(key).await?;
        node.put(key, "v").await?;
        node.get(key).await
    };
    match tokio::time::timeout(Duration::from_secs(2), work).await {
        Ok(Ok(Some(_))) => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn a_leader_whose_state_store_has_no_room_gives_way_although_its_log_goes_on() {
    let volume = Small::mount(96);
    let (mut small, others) = three_on(&volume).await;
    let all = [&small, &others[0], &others[1]];
    // Reads of one of several shards need its leader's state.
    cut(&all, &["m"]).await;
    hand_over(&all, 1, &small).await;

    // Less than the state store needs free, and plenty for a log of some small entries.
    volume.leave(3 * MIB);
    let began = Instant::now();
    eventually("the member says that it does not serve", || async {
        // Entries of up to 256 KiB are applied in memory, and need no room for a long time.
        let served = serves(&others[0], &"a".repeat(300_000)).await;
        let is_ready = small.status().await.ready;
        if is_ready {
            Err(format!("ready; {served:?}"))
        } else {
            Ok(())
        }
    })
    .await;
    for key in ["a", "x"] {
        eventually("the others serve", || serves(&others[0], key)).await;
    }
    let waited = began.elapsed();
    println!("both shards served after {waited:?}");
    // It takes some seconds on an idle machine.
    assert!(
        waited < Duration::from_secs(30),
        "{waited:?} although two volumes have room"
    );

    volume.clear();
    small.ready().await;
    assert_eq!(small.get("x").await.unwrap().as_deref(), Some("v"));
    assert!(!small.has_ended());
}

#[tokio::test(flavor = "multi_thread")]
async fn defragmenting_gives_space_back_while_a_member_serves() {
    let mut node = Node::start_with("a-0", &["--volume-reserve-bytes", "0"]);
    node.bootstrap().await;
    let value = "x".repeat(50_000);
    let mut revision = 0;
    for round in 0..600 {
        revision = node.put(&format!("k{}", round % 3), &value).await.unwrap();
    }
    let client = MaintenanceClient::new(node.channel());
    let on_disk = |client: MaintenanceClient<tonic::transport::Channel>| async move {
        let mut client = client;
        client.status(StatusRequest {}).await.unwrap().into_inner().db_size
    };
    // Before the compaction: after it, the member may defragment by itself at any moment.
    let before = on_disk(client.clone()).await;
    let compact = CompactionRequest {
        revision,
        physical: true,
    };
    node.kv().await.compact(compact).await.unwrap();
    // Old revisions are removed in the background.
    eventually("old revisions are swept", || async {
        let mut client = client.clone();
        let status = client.status(StatusRequest {}).await.unwrap().into_inner();
        if status.db_size_in_use < 300_000 {
            Ok(())
        } else {
            Err(status.db_size_in_use.to_string())
        }
    })
    .await;
    // A client that asks during another defragmentation waits for its turn.
    let ask = |mut client: MaintenanceClient<_>| async move { client.defragment(DefragmentRequest {}).await };
    let asked: JoinSet<_> = vec![client.clone(); 4].into_iter().map(ask).collect();
    for answer in asked.join_all().await {
        answer.unwrap();
    }
    let after = on_disk(client.clone()).await;
    assert!(after * 3 < before, "{before} bytes before and {after} after");
    node.put("later", "v").await.unwrap();
    node.kill();
    node.run();
    node.ready().await;
    assert_eq!(node.get("later").await.unwrap().as_deref(), Some("v"));
    for key in ["k0", "k1", "k2"] {
        assert_eq!(node.get(key).await.unwrap().as_deref(), Some(value.as_str()));
    }
}

/// Bytes that a process has written so far, to files and to sockets.
fn written(node: &Node) -> u64 {
    let io = std::fs::read_to_string(format!("/proc/{}/io", node.pid().as_raw_nonzero())).unwrap();
    let bytes = io.lines().find_map(|line| line.strip_prefix("wchar: "));
    bytes.unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount a small file system"]
async fn a_follower_whose_log_has_no_room_writes_nothing_until_there_is_some() {
    const DELETIONS: usize = 300;
    let volume = Small::mount(96);
    let first = Node::start("a-0");
    first.bootstrap().await;
    let second = Node::start("a-1");
    first.add(&second).await;
    let flags = ["--wal-segment-bytes", "16777216", "--volume-reserve-bytes", "0"];
    let mut small = Node::prepare("a-2", tempfile::tempdir().unwrap(), &flags);
    small.with_data_dir(volume.0.path().join("data"));
    small.run();
    first.add(&small).await;

    // Less than the next segment of its log takes. The other members commit without it.
    volume.leave(12 * MIB);
    // They fill only the log. A shard that grew would be paused here.
    let key = "x".repeat(100_000);
    for _ in 0..DELETIONS {
        eventually("a deletion is taken", || async {
            first.delete(&key).await.map_err(|status| status.to_string())
        })
        .await;
    }
    eventually("its log waits for room", || async {
        let log = std::fs::read_to_string(small.log_path()).unwrap();
        let waits = log.contains("the volume is full: writes wait");
        waits.then_some(()).ok_or("it does not say so".to_owned())
    })
    .await;
    let before = written(&small);
    tokio::time::sleep(Duration::from_secs(3)).await;
    let meanwhile = written(&small) - before;
    // The state store still writes. When the node filled the volume with zeros and cleared it again and again, that was
    // 20 MB a second or more.
    assert!(meanwhile < 16 * MIB, "{meanwhile} bytes were written");
    assert!(!small.has_ended(), "a full volume is no reason to end");

    volume.clear();
    let last = first.put("last", "v").await.unwrap();
    eventually("it has everything", || async {
        let revision = crate::support::shard(&small.status().await, 1).revision;
        (revision == last).then_some(()).ok_or(revision.to_string())
    })
    .await;
}
