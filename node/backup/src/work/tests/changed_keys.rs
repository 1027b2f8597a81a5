//! Backups around a change of the key that encrypts them.

use super::*;

fn keys() -> (Key, Key) {
    (Key::new([1; KEY_BYTES]), Key::new([2; KEY_BYTES]))
}

fn with_key<'a>(etcd: &'a Etcd, storage: &'a Storage, key: Option<&'a Key>) -> Backups<'a> {
    Backups {
        key,
        ..backups(etcd, storage)
    }
}

fn restore_of<'a>(storage: &'a Storage, key: Option<&'a Key>) -> Restore<'a> {
    Restore {
        storage,
        keyspace: "orders",
        keys: key.map_or(&[], std::slice::from_ref),
        prefix: Bytes::new(),
        report: &quietly,
        note: &|_| {},
    }
}

/// Checks that this key restores the keyspace as it is now.
async fn assert_restores(etcd: &Etcd, storage: &Storage, key: Option<&Key>) {
    let (restore, target) = (restore_of(storage, key), Loaded::default());
    let restored = restore.plainly(Point::Latest, None, &target).await.unwrap();
    assert_eq!(restored.through, etcd.head().await.unwrap().revision);
    assert_eq!(target.rows(), etcd.at(restored.through));
}

/// Runs a follower until the storage has so many backups.
async fn follow_until(backups: &Backups<'_>, saved: usize) {
    let rhythm = Rhythm {
        segment: Duration::from_millis(10),
        full_seconds: u64::MAX,
    };
    let enough = async {
        while backups.storage.manifests("orders").await.unwrap().len() < saved {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        ended = follow(backups, rhythm) => panic!("{ended:?}"),
        () = enough => {}
    }
}

#[tokio::test]
async fn all_keys_are_saved_again_with_a_new_key_although_nothing_has_changed() {
    let (etcd, storage, (old, new)) = (Etcd::new(9), in_memory(""), keys());
    for key in [None, Some(&old), Some(&new)] {
        let saved = save_all(&with_key(&etcd, &storage, key)).await.unwrap();
        assert_eq!(saved.encryption, key.map(Key::encryption));
        assert_restores(&etcd, &storage, key).await;
    }
}

#[tokio::test]
async fn a_forgotten_key_writes_nothing_in_plain_text() {
    let (etcd, storage, (key, _)) = (Etcd::new(9), in_memory(""), keys());
    save_all(&with_key(&etcd, &storage, Some(&key))).await.unwrap();
    etcd.change(|history| history.put("k01", 0));
    let plain = with_key(&etcd, &storage, None);
    for refusal in [save_all(&plain).await.err(), save_changes(&plain).await.err()] {
        assert!(refusal.unwrap().to_string().contains("it is encrypted"));
    }
    assert_eq!(storage.manifests("orders").await.unwrap().len(), 1);
}

#[tokio::test]
async fn changes_do_not_follow_a_backup_with_another_key() {
    let (etcd, storage, (old, new)) = (Etcd::new(9), in_memory(""), keys());
    // The old key comes back, and its first backup is not the newest one any more.
    for key in [None, Some(&old), Some(&new), Some(&old)] {
        etcd.change(|history| history.put("k01", 0));
        save_changes(&with_key(&etcd, &storage, key)).await.unwrap();
        assert_restores(&etcd, &storage, key).await;
    }
    let manifests = storage.manifests("orders").await.unwrap();
    let contents: Vec<Content> = manifests.iter().map(|manifest| manifest.content).collect();
    assert_eq!(contents, [11, 12, 13, 14].map(|revision| Content::Full { revision }));
}

#[tokio::test]
async fn a_follower_with_a_new_key_begins_with_all_keys() {
    let (etcd, storage, (old, new)) = (Etcd::new(9), in_memory(""), keys());
    save_all(&with_key(&etcd, &storage, Some(&old))).await.unwrap();
    etcd.change(|history| history.delete("k01"));
    follow_until(&with_key(&etcd, &storage, Some(&new)), 2).await;
    assert_restores(&etcd, &storage, Some(&new)).await;
}

#[tokio::test]
async fn segments_of_the_old_key_after_a_backup_with_the_new_one_are_refused_until_they_are_saved_again() {
    let (etcd, storage, (old, new)) = (Etcd::new(9), in_memory(""), keys());
    let earlier = with_key(&etcd, &storage, Some(&old));
    let later = with_key(&etcd, &storage, Some(&new));
    save_all(&earlier).await.unwrap();
    // As a running follower, this program does not see the backup with the new key.
    let mut stored = earlier.stored().await.unwrap();
    etcd.change(|history| history.delete("k01"));
    save_all(&later).await.unwrap();
    etcd.change(|history| history.delete("k02"));
    assert_eq!(earlier.changes(&mut stored).await, Ok(Revision(12)));
    assert_restores(&etcd, &storage, Some(&old)).await;

    let (restore, target) = (restore_of(&storage, Some(&new)), Loaded::default());
    let refused = restore
        .plainly(Point::Latest, None, &target)
        .await
        .unwrap_err()
        .to_string();
    assert!(refused.starts_with("revision 12 needs another key"), "{refused}");
    assert!(refused.contains(&old.id), "{refused}");
    assert!(refused.contains("or restore revision 11"), "{refused}");
    assert!(target.rows().is_empty());
    let both = Restore {
        keys: &[new.clone(), old.clone()],
        ..restore
    };
    for revision in [10, 11, 12].map(Revision) {
        let target = Loaded::default();
        both.plainly(Point::Revision(revision), None, &target).await.unwrap();
        assert_eq!(target.rows(), etcd.at(revision));
    }

    // The follower begins again, with the new key.
    follow_until(&later, 4).await;
    assert_restores(&etcd, &storage, Some(&new)).await;
}
