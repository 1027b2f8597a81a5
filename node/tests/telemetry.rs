//! What a real process logs and remembers.

use crate::support::{Node, eventually};
use althing_admin::history::{EventKind, HistoryQuery};
use rustix::process::Signal;
use std::io::Write;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn a_member_serves_and_stops_although_nothing_reads_its_stderr() {
    let (unread, stderr) = std::io::pipe().unwrap();
    // Keeps the pipe full until the other end is closed.
    let mut filler = stderr.try_clone().unwrap();
    let filling = std::thread::spawn(move || while filler.write_all(&[b'x'; 4096]).is_ok() {});
    let mut node = Node::prepare("a-0", tempfile::tempdir().unwrap(), &[]);
    node.run_with_stderr(stderr);

    node.bootstrap().await;
    for number in 0..20 {
        let key = format!("k{number}");
        node.put(&key, "v").await.unwrap();
        assert_eq!(node.get(&key).await.unwrap().as_deref(), Some("v"));
    }
    node.signal(Signal::TERM);
    // Kubernetes kills it after 30 s.
    let ended = tokio::time::timeout(Duration::from_secs(30), async {
        while !node.has_ended() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    assert!(ended.await.is_ok(), "it takes no notice of SIGTERM");
    drop(unread);
    filling.join().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_remembers_how_it_was_and_what_happened() {
    let node = Node::start("a-0");
    node.bootstrap().await;
    node.put("k", "v").await.unwrap();
    let query = HistoryQuery {
        since_seconds: 600,
        until_seconds: 0,
        step_seconds: 0,
    };
    // It takes a sample every five seconds.
    let history = eventually("the write is recorded", || async {
        let history = node.admin().history(&query).await.map_err(|error| error.to_string())?;
        let mut writes = history.series.get("writes").into_iter().flatten().flatten();
        if writes.any(|writes| *writes > 0.0) {
            Ok(history)
        } else {
            Err(format!("{:?}", history.series.keys()))
        }
    })
    .await;
    for series in [
        "writeSeconds",
        "syncSeconds",
        "memoryBytes",
        "freeShare",
        "busiestShard",
    ] {
        let known = history.series.get(series).into_iter().flatten().flatten().count();
        assert!(known > 0, "{series} is not known");
    }
    let events: Vec<EventKind> = history.events.iter().map(|event| event.kind).collect();
    assert_eq!(events.first(), Some(&EventKind::Started));
    assert!(events.contains(&EventKind::Ready), "{events:?}");

    let memory = node.admin().memory().await.unwrap();
    let parts: u64 = memory.parts.values().sum();
    assert!(
        memory.parts["key_index"] > 0 && parts >= memory.resident_bytes,
        "{memory:?}"
    );
}
