//! Small segments that become one.

use super::*;
use std::sync::atomic::{AtomicU64, Ordering};

/// Restores each revision that was saved.
async fn check(etcd: &Etcd, storage: &Storage, key: &Key) {
    for revision in (4..=14).map(Revision) {
        let restore = Restore {
            storage,
            keyspace: "orders",
            keys: std::slice::from_ref(key),
            prefix: Bytes::new(),
            report: &quietly,
            note: &|_| {},
        };
        let target = Loaded::default();
        restore.plainly(Point::Revision(revision), None, &target).await.unwrap();
        assert_eq!(target.rows(), etcd.at(revision), "{revision}");
    }
}

#[tokio::test]
async fn merged_segments_restore_each_revision_after_a_crash_and_without_their_parts() {
    let (etcd, storage, time) = (Etcd::new(3), in_memory(""), AtomicU64::new(1_000));
    let (now, key) = (|| time.load(Ordering::Relaxed), Key::new([7; KEY_BYTES]));
    let backups = Backups {
        now: &now,
        writer: &keeping("daily", 1),
        key: Some(&key),
        ..backups(&etcd, &storage)
    };
    save_all(&backups).await.unwrap();
    for number in 0..10 {
        etcd.change(|history| match number % 3 {
            2 => history.delete("k01"),
            _ => history.put("k01", LEASE),
        });
        save_changes(&backups).await.unwrap();
    }
    let expire = || async {
        let stored = backups.stored().await.unwrap();
        let deleted = backups.expire(stored).await;
        assert_eq!(deleted, Ok(Vec::new()), "nothing is too old");
        storage.manifests("orders").await.unwrap().len()
    };
    assert_eq!(expire().await, 12, "all keys, ten segments, and the merged one");
    check(&etcd, &storage, &key).await;

    // As after a crash before the manifest was written.
    let mut all = storage.manifests("orders").await.unwrap().into_iter();
    let merged = all.find(|backup| backup.content == Content::Changes { after: 4, through: 14 });
    let manifest = Path::from(format!("{}/{MANIFEST}", merged.unwrap().folder()));
    storage.store.delete(&manifest).await.unwrap();
    check(&etcd, &storage, &key).await;
    assert_eq!(expire().await, 12);

    // Long after the segments were written.
    time.store(4_000_000_000, Ordering::Relaxed);
    assert_eq!(expire().await, 2);
    check(&etcd, &storage, &key).await;
}
