//! Several writers in one location, and buckets that delete old objects or refuse to replace any.

use super::*;
use crate::heartbeats::{HeartbeatPace, HeartbeatWriter, SavedKeyspace};
use crate::manifest::FORMAT;
use crate::owners::Folder;
use futures::{StreamExt, TryStreamExt};
use std::sync::atomic::{AtomicU64, Ordering};

const DAY: u64 = 86_400;

/// One run of a writer's program.
async fn run(etcd: &Etcd, storage: &Storage, writer: &BackupWriter, now: u64) -> Manifest {
    let backups = Backups {
        writer,
        tenant: Some(&tenant_of("00000000000000aa-7")),
        now: &move || now,
        ..backups(etcd, storage)
    };
    let mut stored = backups.stored().await.unwrap();
    let written = backups.full(&mut stored).await.unwrap();
    backups.expire(stored).await.unwrap();
    written
}

async fn count(storage: &Storage, writer: Option<&BackupWriter>) -> usize {
    let all = storage.manifests("orders").await.unwrap();
    all.iter().filter(|backup| backup.writer() == writer).count()
}

/// Each object, with what changes when it is written again.
async fn objects(storage: &Storage) -> BTreeMap<Path, Option<String>> {
    let all = storage
        .store
        .list(None)
        .map_ok(|object| (object.location, object.e_tag));
    all.try_collect().await.unwrap()
}

#[tokio::test]
async fn a_writer_counts_and_deletes_only_its_own_backups_also_without_a_name() {
    let unnamed = |fulls| BackupWriter::new(None, Some(Retention { fulls, seconds: None }));
    for (hourly, monthly) in [(keeping("hourly", 2), keeping("monthly", 2)), (unnamed(2), unnamed(12))] {
        let (etcd, storage) = (Etcd::new(3), in_memory(""));
        // All three save the same revision.
        for writer in [&hourly, &monthly, &UNNAMED] {
            run(&etcd, &storage, writer, 1_000).await;
        }
        for hour in 1..8 {
            etcd.change(|history| history.put("k00", 0));
            run(&etcd, &storage, &hourly, 1_000 + hour * 3_600).await;
        }
        for (writer, kept) in [(&hourly, 2), (&monthly, 1), (&UNNAMED, 1)] {
            assert_eq!(count(&storage, Some(writer)).await, kept, "{writer:?}");
        }
        // Its changes need no backup that another writer may delete.
        let changes = Backups {
            writer: &monthly,
            ..backups(&etcd, &storage)
        };
        save_changes(&changes).await.unwrap();
        let own = Backups {
            writer: &hourly,
            ..changes
        };
        assert_eq!(own.oldest_full(&"0".repeat(16)).await, Ok(Some(1_000 + 6 * 3_600)));
        let (point, target) = (Point::Revision(Revision(6)), Loaded::default());
        reader(&storage, "orders").plainly(point, None, &target).await.unwrap();
        assert_eq!(target.rows(), etcd.at(Revision(6)));
    }
}

#[tokio::test]
async fn backups_without_a_writer_expire_late_and_by_the_longest_retention() {
    let (etcd, storage) = (Etcd::new(3), in_memory(""));
    let (daily, monthly) = (keeping("daily", 1), keeping("monthly", 3));
    let model = run(&etcd, &storage, &daily, DAY).await;
    for revision in 1..=3 {
        let mut unmarked = Manifest {
            format: FORMAT,
            content: Content::Full { revision },
            ..model.clone()
        };
        unmarked.marks[0].revision = revision;
        let path = format!("{}/{MANIFEST}", unmarked.folder());
        storage.write(&path, unmarked.encode().into()).await.unwrap();
    }
    for (writer, day, left) in [(&daily, 20, 3), (&monthly, 31, 3), (&daily, 40, 2), (&monthly, 62, 1)] {
        run(&etcd, &storage, writer, day * DAY).await;
        assert_eq!(count(&storage, None).await, left, "day {day}");
    }
}

#[tokio::test]
async fn an_idle_keyspace_is_saved_again_each_day_and_needs_no_older_object() {
    let (etcd, storage, daily) = (Etcd::new(3), in_memory(""), keeping("daily", 2));
    let first = run(&etcd, &storage, &daily, 1_000).await;
    assert_eq!(run(&etcd, &storage, &daily, 5_000).await, first);
    let old = objects(&storage).await;
    run(&etcd, &storage, &daily, 990 + DAY).await;
    let all = objects(&storage).await;
    assert!(
        old.iter().all(|(path, tag)| all[path] == *tag),
        "nothing is overwritten"
    );
    for path in old.keys() {
        storage.store.delete(path).await.unwrap();
    }
    let target = Loaded::default();
    let restored = reader(&storage, "orders").plainly(Point::Latest, None, &target).await;
    assert_eq!(target.rows(), etcd.at(restored.unwrap().through));
    let folder = Folder::read(&storage, "orders").await.unwrap();
    assert_eq!(folder.uid(&first.cluster).unwrap(), "00000000000000aa-7");
    for day in 2..5 {
        run(&etcd, &storage, &daily, 1_000 + day * DAY).await;
    }
    assert_eq!(count(&storage, Some(&daily)).await, 2);
}

#[tokio::test]
async fn an_idle_follower_writes_at_most_a_hundred_objects_a_day_and_none_twice() {
    const LOOK_SECONDS: u64 = 100;
    let (etcd, storage, time) = (Etcd::new(3), in_memory(""), AtomicU64::new(0));
    let backups = Backups {
        now: &|| time.load(Ordering::Relaxed),
        ..backups(&etcd, &storage)
    };
    let rhythm = Rhythm {
        segment: Duration::from_millis(1),
        full_seconds: DAY,
    };
    let (sender, mut marks) = futures::channel::mpsc::unbounded();
    let tell = |saved| {
        let now = time.fetch_add(LOOK_SECONDS, Ordering::Relaxed);
        sender.unbounded_send((saved, now)).unwrap();
    };
    let observe = async {
        let (mut pace, mut heartbeats) = (HeartbeatPace::default(), HeartbeatWriter::new(&storage, &UNNAMED, None));
        let mut written = BTreeMap::new();
        while let Some((saved, now)) = marks.next().await.filter(|(_, now)| *now < DAY + 1_000) {
            let name = "orders".to_owned();
            let keyspaces = BTreeMap::from([(0, SavedKeyspace { name, saved })]);
            if let Some(next) = pace.due(&keyspaces, now, LOOK_SECONDS) {
                pace.note(&keyspaces, now);
                let cluster = "0".repeat(16);
                heartbeats.write(&cluster, keyspaces, now, Some(next)).await.unwrap();
                for (path, tag) in objects(&storage).await {
                    assert_eq!(*written.entry(path).or_insert(tag.clone()), tag);
                }
            }
        }
        written.len()
    };
    let (turns, warn, mut position) = (Default::default(), |_: &str| {}, None);
    let pruned = tokio::sync::Notify::new();
    let written = tokio::select! {
        ended = backups.follow(&mut position, &turns, rhythm, &warn, &tell, &pruned) => panic!("{ended:?}"),
        written = observe => written,
    };
    assert!((72..=100).contains(&written), "{written}");
    assert!(futures::FutureExt::now_or_never(pruned.notified()).is_some());
    assert_eq!(count(&storage, Some(&UNNAMED)).await, 2);
}
