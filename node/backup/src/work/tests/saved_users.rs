//! Users in backups.

use super::*;
use std::sync::atomic::{AtomicU64, Ordering};

/// Users of a keyspace whose clients log in.
fn users(password: &str) -> Users {
    Users(format!("root with {password}").into())
}

/// Restores the newest backup of the keyspace `orders`.
async fn restored(storage: &Storage, target: &Loaded) -> Result<restore::Restored, BackupError> {
    restore_of(storage, &|_| {}).plainly(Point::Latest, None, target).await
}

fn restore_of<'a>(storage: &'a Storage, note: &'a (dyn Fn(&restore::RestorePosition) + Send + Sync)) -> Restore<'a> {
    Restore {
        storage,
        keyspace: "orders",
        keys: &[],
        prefix: Bytes::new(),
        report: &quietly,
        note,
    }
}

#[tokio::test]
async fn users_are_saved_with_all_keys_and_when_nothing_but_them_has_changed() {
    let etcd = Etcd::new(3);
    let storage = in_memory("");
    let backups = backups(&etcd, &storage);
    let change = |password: &str| etcd.change(|history| history.users = users(password));
    change("first");
    save_all(&backups).await.unwrap();
    for (password, is_full) in [("first", false), ("second", false), ("third", true)] {
        change(password);
        for _ in 0..2 {
            if is_full {
                save_all(&backups).await.unwrap();
            } else {
                save_changes(&backups).await.unwrap();
            }
        }
        let target = Loaded::default();
        let restored = restored(&storage, &target).await.unwrap();
        assert_eq!((restored.through, restored.clients), (Revision(4), Clients::Users));
        assert!(*target.users.lock() == users(password), "{password}");
    }
    let manifests = storage.manifests("orders").await.unwrap();
    let contents: Vec<Content> = manifests.iter().map(|manifest| manifest.content).collect();
    let change = Content::Changes { after: 4, through: 4 };
    assert_eq!(contents, [Content::Full { revision: 4 }, change, change]);
}

#[tokio::test]
async fn a_time_has_its_users_also_after_an_interruption_and_if_no_key_has_changed_since() {
    let (etcd, storage, time) = (Etcd::new(3), in_memory(""), AtomicU64::new(0));
    let now = || time.load(Ordering::Relaxed);
    let backups = Backups {
        now: &now,
        ..backups(&etcd, &storage)
    };
    for (seconds, password) in [(1_000, "first"), (2_000, "second"), (3_000, "third")] {
        time.store(seconds, Ordering::Relaxed);
        etcd.change(|history| history.users = users(password));
        save_changes(&backups).await.unwrap();
    }
    let (target, noted) = (Loaded::default(), Mutex::new(None));
    let note = |place: &restore::RestorePosition| *noted.lock() = Some(place.clone());
    let restore = restore_of(&storage, &note);
    *target.patience.lock() = Some(0);
    assert!(restore.plainly(Point::Time(2_500), None, &target).await.is_err());
    assert!(*target.users.lock() == users("second"));
    *target.patience.lock() = None;
    let place = noted.lock().clone();
    restore.plainly(Point::Time(2_500), place, &target).await.unwrap();
    assert!(*target.users.lock() == users("second"));
}

#[tokio::test]
async fn users_that_change_while_segments_are_behind_the_last_keys_are_restored() {
    let (etcd, storage, time) = (Etcd::new(3), in_memory(""), AtomicU64::new(1_000));
    let now = || time.load(Ordering::Relaxed);
    let backups = Backups {
        now: &now,
        ..backups(&etcd, &storage)
    };
    etcd.change(|history| history.users = users("first"));
    save_all(&backups).await.unwrap();
    // All keys are saved again, and the watch is behind.
    etcd.change(|history| {
        history.told = Some(history.head());
        history.put("late", 0);
    });
    time.store(100_000, Ordering::Relaxed);
    let rhythm = Rhythm {
        segment: Duration::from_millis(10),
        full_seconds: 86_400,
    };
    let change = async {
        for saved in [2, 3] {
            while storage.manifests("orders").await.unwrap().len() < saved {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            etcd.change(|history| history.users = users("second"));
        }
    };
    tokio::select! {
        ended = follow(&backups, rhythm) => panic!("{ended:?}"),
        () = change => {}
    }
    let target = Loaded::default();
    restored(&storage, &target).await.unwrap();
    assert!(*target.users.lock() == users("second"));
}

#[tokio::test]
async fn a_backup_without_users_is_restored_and_that_is_told() {
    for (hides_users, clients) in [(true, Clients::Unchecked), (false, Clients::All)] {
        let etcd = Etcd::new(3);
        etcd.change(|history| history.hides_users = hides_users);
        let storage = in_memory("");
        let saved = save_all(&backups(&etcd, &storage)).await.unwrap();
        assert_eq!(saved.users.is_none(), hides_users);
        let restored = restored(&storage, &Loaded::default()).await.unwrap();
        assert_eq!(restored.clients, clients);
    }
}

#[tokio::test]
async fn changes_that_are_saved_without_their_users_do_not_pass_for_open_by_earlier_ones() {
    let (etcd, storage) = (Etcd::new(3), in_memory(""));
    let (backups, restore) = (backups(&etcd, &storage), restore_of(&storage, &|_| {}));
    let need = async |point| restore.find(point, restore::RestoreOptions::default()).await.unwrap().1;
    let open = save_all(&backups).await.unwrap().content.through();
    etcd.change(|history| {
        history.hides_users = true;
        history.put("secret", 0);
    });
    save_changes(&backups).await.unwrap();
    assert_eq!(need(Point::Revision(open)).await, crate::LoginNeed::Open);
    assert_eq!(need(Point::Latest).await, crate::LoginNeed::WithoutUsers);
    let restored = restored(&storage, &Loaded::default()).await.unwrap();
    assert_eq!(restored.clients, Clients::Unchecked);
}

#[tokio::test]
async fn changes_after_auth_enable_stay_closed_without_the_record_before_or_after_them() {
    for (hides_users, is_before) in [(false, false), (true, false), (false, true), (true, true)] {
        let (etcd, storage) = (Etcd::new(3), in_memory(""));
        let (backups, restore) = (backups(&etcd, &storage), restore_of(&storage, &|_| {}));
        save_all(&backups).await.unwrap();
        etcd.change(|history| (history.users, history.hides_users) = (users("root"), hides_users));
        if is_before {
            save_changes(&backups).await.unwrap();
        }
        etcd.change(|history| {
            history.put("secret", 0);
        });
        save_changes(&backups).await.unwrap();
        let (listing, _) = storage.list_readable("orders").await.unwrap();
        let record = listing.manifests.iter().find(|backup| backup.objects.is_empty());
        storage.delete(&record.unwrap().folder()).await.unwrap();
        let found = restore.find(Point::Latest, restore::RestoreOptions::default()).await;
        assert_ne!(found.unwrap().1, crate::LoginNeed::Open);
    }
}

#[tokio::test]
async fn changes_before_auth_disable_do_not_keep_a_later_restore_closed() {
    let (etcd, storage) = (Etcd::new(3), in_memory(""));
    let (backups, restore) = (backups(&etcd, &storage), restore_of(&storage, &|_| {}));
    for present in [users("root"), users("root"), Users::default(), Users::default()] {
        etcd.change(|history| {
            history.users = present.clone();
            history.put("key", 0);
        });
        save_changes(&backups).await.unwrap();
        let found = restore.find(Point::Latest, restore::RestoreOptions::default()).await;
        assert_eq!(found.unwrap().1, crate::LoginNeed::of(Some(&present)));
    }
}

#[tokio::test]
async fn a_prefix_whose_keys_are_all_deleted_is_refused_with_the_way_to_them() {
    let (etcd, storage) = (Etcd::new(3), in_memory(""));
    let backups = backups(&etcd, &storage);
    etcd.change(|history| history.put("/shop/old", 0));
    let before = save_all(&backups).await.unwrap().content.through();
    etcd.change(|history| {
        history.put("/shop/new", 0);
        history.delete("/shop/old");
        history.delete("/shop/new");
    });
    save_changes(&backups).await.unwrap();
    let restore = Restore {
        prefix: "/shop/".into(),
        ..restore_of(&storage, &|_| {})
    };
    let find = async |point| restore.find(point, restore::RestoreOptions::default()).await;
    let refused = find(Point::Latest).await.unwrap_err().to_string();
    assert!(refused.contains("name an earlier --revision"), "{refused}");
    for revision in before.0..before.0 + 3 {
        find(Point::Revision(Revision(revision))).await.unwrap();
    }
}

#[tokio::test]
async fn damaged_users_are_refused_before_the_first_key_is_loaded() {
    let etcd = Etcd::new(3);
    etcd.change(|history| history.users = users("secret"));
    let storage = in_memory("");
    let saved = save_all(&backups(&etcd, &storage)).await.unwrap();
    let path = format!("{}/{}", saved.folder(), saved.users.unwrap().name);
    let bytes = storage.read(&path).await.unwrap();
    storage.write(&path, bytes.slice(1..)).await.unwrap();
    let target = Loaded::default();
    let refused = restored(&storage, &target).await.unwrap_err().to_string();
    assert!(refused.starts_with(&format!("{path} is damaged")), "{refused}");
    assert!(target.rows().is_empty() && target.finished.lock().is_none());
}

#[tokio::test]
async fn a_backup_without_its_users_does_not_pass_for_open_by_those_of_another_writer() {
    let (etcd, storage) = (Etcd::new(3), in_memory(""));
    save_all(&backups(&etcd, &storage)).await.unwrap();
    etcd.change(|history| history.hides_users = true);
    let other = Backups {
        writer: &keeping("other", 1),
        ..backups(&etcd, &storage)
    };
    save_all(&other).await.unwrap();
    etcd.change(|history| history.put("secret", 0));
    save_changes(&other).await.unwrap();
    let found = reader(&storage, "orders").find(Point::Latest, Default::default()).await;
    assert_eq!(found.unwrap().1, crate::LoginNeed::WithoutUsers);
}
