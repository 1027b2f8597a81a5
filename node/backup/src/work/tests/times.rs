//! Which times the backups can give.

use super::*;
use crate::LoginNeed;
use crate::heartbeats::{HeartbeatWriter, SavedKeyspace};
use crate::manifest::Mark;
use crate::work::backup::FullBackupTurns;
use futures::StreamExt;
use std::sync::atomic::{AtomicU64, Ordering};

async fn at(storage: &Storage, time: u64) -> Result<i64, BackupError> {
    let (restore, target) = (reader(storage, "orders"), Loaded::default());
    Ok(restore.plainly(Point::Time(time), None, &target).await?.through.0)
}

#[tokio::test]
async fn a_time_among_changes_that_were_saved_later_is_refused_unless_a_heartbeat_shows_none_until_then() {
    let (etcd, storage, time) = (Etcd::new(3), in_memory(""), AtomicU64::new(1_000));
    let backups = Backups {
        now: &|| time.load(Ordering::Relaxed),
        ..backups(&etcd, &storage)
    };
    let cluster = save_all(&backups).await.unwrap().cluster;
    let idle = SavedKeyspace {
        name: "orders".to_owned(),
        saved: Mark {
            time: 1_020,
            revision: 4,
        },
    };
    let mut heartbeats = HeartbeatWriter::new(&storage, &UNNAMED, Some("orders"));
    heartbeats
        .write(&cluster, [(0, idle)].into(), 1_020, None)
        .await
        .unwrap();
    etcd.change(|history| ["paid", "later"].into_iter().for_each(|key| history.put(key, 0)));
    time.store(1_060, Ordering::Relaxed);
    save_changes(&backups).await.unwrap();
    assert_eq!((at(&storage, 1_015).await, at(&storage, 1_060).await), (Ok(4), Ok(6)));
    let refusal = at(&storage, 1_040).await.unwrap_err().to_string();
    assert!(
        refusal.contains("(revision 4) and 1970-01-01T00:17:40Z (revision 6)"),
        "{refusal}"
    );
}

#[tokio::test]
async fn a_follower_gives_the_times_that_it_has_seen_and_none_of_a_backlog() {
    let (etcd, storage, time) = (Etcd::new(3), in_memory(""), AtomicU64::new(1_000));
    let backups = Backups {
        now: &|| time.load(Ordering::Relaxed),
        ..backups(&etcd, &storage)
    };
    save_all(&backups).await.unwrap();
    // Revisions 5 and 6 are made while no follower runs, and its watch brings only the first for a while.
    etcd.change(|history| {
        ["five", "six"].into_iter().for_each(|key| history.put(key, 0));
        history.told = Some(5);
    });
    time.store(2_000, Ordering::Relaxed);
    let rhythm = Rhythm {
        segment: Duration::from_millis(1),
        full_seconds: u64::MAX,
    };
    let (sender, mut marks) = futures::channel::mpsc::unbounded::<Mark>();
    let steps = async {
        while storage.manifests("orders").await.unwrap().len() < 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let mut reach = async |now, revision| {
            time.store(now, Ordering::Relaxed);
            while marks.next().await != Some(Mark { time: now, revision }) {}
        };
        etcd.change(|history| history.told = None);
        reach(2_002, 6).await;
        reach(3_000, 6).await;
        etcd.change(|history| history.put("seven", 0));
        reach(3_002, 7).await;
    };
    let mut position = None;
    let (turns, warn, tell) = (
        Default::default(),
        |_: &str| {},
        |mark| sender.unbounded_send(mark).unwrap(),
    );
    let pruned = tokio::sync::Notify::new();
    tokio::select! {
        ended = backups.follow(&mut position, &turns, rhythm, &warn, &tell, &pruned) => panic!("{ended:?}"),
        () = steps => {}
    }
    assert!(at(&storage, 1_500).await.is_err() && at(&storage, 2_000).await.is_err());
    assert_eq!((at(&storage, 2_500).await, at(&storage, 3_001).await), (Ok(6), Ok(6)));
}

#[tokio::test]
async fn a_tenant_that_has_moved_in_is_restorable_from_when_its_follower_began_however_late_its_turn_comes() {
    let (etcd, storage, time) = (Etcd::new(3), in_memory(""), AtomicU64::new(1_000));
    let tenant = Tenant {
        moves: [4].into(),
        ..tenant_of("a-2")
    };
    let backups = Backups {
        now: &|| time.load(Ordering::Relaxed),
        tenant: Some(&tenant),
        ..backups(&etcd, &storage)
    };
    let rhythm = Rhythm {
        segment: Duration::from_millis(1),
        full_seconds: u64::MAX,
    };
    let (turns, others) = (FullBackupTurns::default(), tokio::sync::Semaphore::new(0));
    let until = async |holds: &dyn Fn(&History) -> bool| {
        while !holds(&etcd.0.lock()) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let steps = async {
        until(&|history| history.idle_polls.iter().any(|polls| *polls > 0)).await;
        time.store(1_004, Ordering::Relaxed);
        etcd.change(|history| history.put("five", 0));
        until(&|history| history.sent == 5).await;
        time.store(1_008, Ordering::Relaxed);
        others.close();
        while storage.manifests("orders").await.unwrap().len() < 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let (mut position, pruned) = (None, tokio::sync::Notify::new());
    let follow = async {
        let busy = futures::future::join_all([(); 4].map(|()| turns.run(others.acquire())));
        let follow = backups.follow(&mut position, &turns, rhythm, &|_| {}, &|_| {}, &pruned);
        futures::join!(busy, follow).1
    };
    tokio::select! {
        ended = follow => panic!("{ended:?}"),
        () = steps => {}
    }
    assert_eq!((at(&storage, 1_001).await, at(&storage, 1_004).await), (Ok(4), Ok(5)));
}

#[tokio::test]
async fn a_follower_that_ends_saves_what_it_has_read_and_of_a_keyspace_that_serves_all_the_rest() {
    // `None`: the keyspace still serves.
    for (need, through, restored) in [
        (None, 6, LoginNeed::Open),
        (Some(LoginNeed::Open), 5, LoginNeed::Open),
        (Some(LoginNeed::WithoutUsers), 5, LoginNeed::WithoutUsers),
    ] {
        let (etcd, storage, time) = (Etcd::new(3), in_memory(""), AtomicU64::new(1_000));
        let has_read = tokio::sync::Notify::new();
        let backups = Backups {
            // A follower that has begun looks at the clock for each response of its watch.
            now: &|| {
                let now = time.load(Ordering::Relaxed);
                if now > 1_000 && etcd.0.try_lock().is_some_and(|history| history.sent == 5) {
                    has_read.notify_one();
                }
                now
            },
            ..backups(&etcd, &storage)
        };
        let rhythm = Rhythm {
            segment: Duration::from_hours(1),
            full_seconds: u64::MAX,
        };
        let (mut position, turns, pruned) = (None, Default::default(), tokio::sync::Notify::new());
        let begun = |_| {
            etcd.change(|history| history.put("read", 0));
            time.store(1_002, Ordering::Relaxed);
        };
        tokio::select! {
            ended = backups.follow(&mut position, &turns, rhythm, &|_| {}, &begun, &pruned) => panic!("{ended:?}"),
            () = has_read.notified() => {}
        }
        etcd.change(|history| history.put("unread", 0));
        let saved = match need {
            None => backups.save_rest(position.unwrap()).await.unwrap(),
            Some(need) => backups.save_read(position.unwrap(), need, None).await.unwrap().unwrap(),
        };
        assert_eq!((saved.revision, at(&storage, saved.time).await), (through, Ok(through)));
        let restore = reader(&storage, "orders");
        assert_eq!(
            restore.find(Point::Latest, Default::default()).await.unwrap().1,
            restored
        );
    }
}

#[tokio::test]
async fn an_idle_time_stays_restorable_although_the_watch_falls_behind_after_it() {
    let (etcd, storage, time) = (Etcd::new(3), in_memory(""), AtomicU64::new(1_000));
    let backups = Backups {
        now: &|| time.load(Ordering::Relaxed),
        ..backups(&etcd, &storage)
    };
    let rhythm = Rhythm {
        segment: Duration::from_millis(1),
        full_seconds: u64::MAX,
    };
    // Each round that is behind tells the idle time again. After two of them, the watch brings the first of two changes.
    let rounds = AtomicU64::new(0);
    let tell = |mark: Mark| {
        time.store(2_000, Ordering::Relaxed);
        if mark.time == 2_000 {
            etcd.change(|history| match rounds.fetch_add(1, Ordering::Relaxed) {
                0 => {
                    ["five", "six"].into_iter().for_each(|key| history.put(key, 0));
                    history.told = Some(0);
                }
                1 | 2 => {}
                _ => history.told = Some(5),
            });
        }
    };
    let is_written = async {
        while storage.manifests("orders").await.unwrap().len() < 2 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let (mut position, turns, pruned) = (None, Default::default(), tokio::sync::Notify::new());
    tokio::select! {
        ended = backups.follow(&mut position, &turns, rhythm, &|_| {}, &tell, &pruned) => panic!("{ended:?}"),
        written = tokio::time::timeout(Duration::from_secs(60), is_written) => written.unwrap(),
    }
    assert_eq!(at(&storage, 1_500).await, Ok(4));
}

/// Waits until so many watches are open, and each has had all changes.
async fn until_watched(etcd: &Etcd, watches: usize) {
    etcd.change(|history| history.idle_polls.fill(0));
    while etcd.0.lock().idle_polls.iter().filter(|polls| **polls >= 2).count() < watches {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn compactions_during_a_followers_first_or_later_full_backup_leave_no_gap() {
    for is_first in [true, false] {
        let (etcd, storage, time) = (Etcd::new(9), in_memory(""), AtomicU64::new(1_000));
        let backups = Backups {
            now: &|| time.load(Ordering::Relaxed),
            ..backups(&etcd, &storage)
        };
        if !is_first {
            save_all(&Backups {
                now: &|| 900,
                ..backups
            })
            .await
            .unwrap();
            etcd.change(|history| history.put("k08", 0));
        }
        let rhythm = Rhythm {
            segment: Duration::from_millis(1),
            full_seconds: 100,
        };
        etcd.change(|history| (history.pages_left, history.cancels_watches) = (Some(1), true));
        let base = etcd.0.lock().head();
        let steps = async {
            // Keys that are read, keys that are not, and a new one.
            for (now, put, deleted) in [
                (1_004, "k00", "k07"),
                (1_008, "k05", "k01"),
                (1_012, "new", "k05"),
                (1_016, "k07", "k08"),
            ] {
                until_watched(&etcd, 2).await;
                etcd.change(|history| {
                    history.compacted = history.head();
                    history.put(put, 0);
                    history.delete(deleted);
                });
                time.store(now, Ordering::Relaxed);
            }
            until_watched(&etcd, 2).await;
            assert_eq!(
                at(&storage, 1_005).await.is_ok(),
                !is_first,
                "a later one holds no change up"
            );
            etcd.change(|history| history.pages_left = None);
            let is_done = |backup: &Manifest| backup.content == Content::Full { revision: base };
            while !storage.manifests("orders").await.unwrap().iter().any(is_done) || at(&storage, 1_016).await.is_err()
            {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            ended = follow(&backups, rhythm) => panic!("{ended:?}"),
            done = tokio::time::timeout(Duration::from_secs(60), steps) => done.unwrap(),
        }
        for revision in base..=base + 8 {
            let (point, target) = (Point::Revision(Revision(revision)), Loaded::default());
            reader(&storage, "orders").plainly(point, None, &target).await.unwrap();
            assert_eq!(target.rows(), etcd.at(Revision(revision)), "revision {revision}");
        }
        let (early, late) = (at(&storage, 1_005).await.unwrap(), at(&storage, 1_013).await.unwrap());
        assert!(
            (base + 1..=base + 2).contains(&early) && (base + 5..=base + 6).contains(&late),
            "{early}, {late}"
        );
    }
}
