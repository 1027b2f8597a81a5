//! Backups of which a part is damaged or gone.

use super::*;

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

/// Restores a point into a new keyspace, and checks its keys. Returns their revision.
async fn restored(etcd: &Etcd, storage: &Storage, point: Point) -> Result<Revision, BackupError> {
    let target = Loaded::default();
    let through = restore_of(storage, &|_| {})
        .plainly(point, None, &target)
        .await?
        .through;
    assert_eq!(target.rows(), etcd.at(through));
    Ok(through)
}

#[tokio::test]
async fn a_damaged_backup_is_written_anew_although_nothing_has_changed() {
    for is_gone in [false, true] {
        let (etcd, storage) = (Etcd::new(9), in_memory(""));
        let backups = backups(&etcd, &storage);
        let first = save_all(&backups).await.unwrap();
        assert_eq!(save_all(&backups).await.unwrap(), first, "a whole one stays");
        let path = format!("{}/{}", first.folder(), first.objects[0].name);
        if is_gone {
            storage.store.delete(&Path::from(path)).await.unwrap();
        } else {
            storage.write(&path, Bytes::from_static(b"damaged")).await.unwrap();
        }
        save_all(&backups).await.unwrap();
        assert_eq!(restored(&etcd, &storage, Point::Latest).await, Ok(Revision(10)));
    }
}

/// Saves all keys at revision 3, and a segment for each of the revisions 4, 5 and 6. Returns these four backups too.
async fn saved_one_by_one() -> (Etcd, Storage, Vec<Manifest>) {
    let (etcd, storage) = (Etcd::new(2), in_memory(""));
    save_all(&backups(&etcd, &storage)).await.unwrap();
    for key in ["four", "five", "six"] {
        etcd.change(|history| history.put(key, 0));
        save_changes(&backups(&etcd, &storage)).await.unwrap();
    }
    let manifests = storage.manifests("orders").await.unwrap();
    (etcd, storage, manifests)
}

#[tokio::test]
async fn a_restore_names_a_missing_segment_until_the_next_backup_closes_the_gap() {
    for is_full in [false, true] {
        let (etcd, storage, manifests) = saved_one_by_one().await;
        storage.delete(&manifests[2].folder()).await.unwrap();
        let refused = restored(&etcd, &storage, Point::Latest).await.unwrap_err().to_string();
        assert!(refused.contains("after revision 4 up to revision 5"), "{refused}");
        assert!(refused.ends_with("--revision 4"), "{refused}");
        let before = Revision(4);
        assert_eq!(restored(&etcd, &storage, Point::Revision(before)).await, Ok(before));

        if is_full {
            save_all(&backups(&etcd, &storage)).await.unwrap();
        } else {
            save_changes(&backups(&etcd, &storage)).await.unwrap();
        }
        assert_eq!(restored(&etcd, &storage, Point::Latest).await, Ok(Revision(6)));
    }
}

#[tokio::test]
async fn a_restore_that_a_damaged_segment_has_stopped_names_a_way_to_an_earlier_revision() {
    let (etcd, storage, manifests) = saved_one_by_one().await;
    let path = format!("{}/{}", manifests[3].folder(), manifests[3].objects[0].name);
    storage.write(&path, Bytes::from_static(b"damaged")).await.unwrap();
    let (target, noted) = (Loaded::default(), Mutex::new(None));
    let note = |place: &restore::RestorePosition| *noted.lock() = Some(place.clone());
    let restore = restore_of(&storage, &note);
    let stopped = restore
        .plainly(Point::Latest, None, &target)
        .await
        .unwrap_err()
        .to_string();
    assert!(stopped.contains("is damaged"), "{stopped}");

    let (earlier, place) = (Point::Revision(Revision(5)), noted.lock().clone());
    let refused = restore.plainly(earlier, place, &target).await.unwrap_err().to_string();
    assert!(refused.contains("begin anew with --revision 5"), "{refused}");
    assert_eq!(restored(&etcd, &storage, earlier).await, Ok(Revision(5)));
}

async fn damage_manifest(storage: &Storage, backup: &Manifest) {
    let path = format!("{}/manifest.json", backup.folder());
    storage.write(&path, Bytes::from_static(b"damaged")).await.unwrap();
}

#[tokio::test]
async fn an_unreadable_manifest_stops_only_the_restores_that_may_need_it() {
    let (etcd, storage, manifests) = saved_one_by_one().await;
    damage_manifest(&storage, &manifests[3]).await;
    let refused = restored(&etcd, &storage, Point::Latest).await;
    assert!(matches!(refused, Err(BackupError::Damaged { .. })), "{refused:?}");
    etcd.change(|history| history.put("seven", 0));
    let backups = backups(&etcd, &storage);
    save_changes(&backups).await.unwrap();
    assert_eq!(restored(&etcd, &storage, Point::Latest).await, Ok(Revision(7)));

    damage_manifest(&storage, &manifests[0]).await;
    assert_eq!(restored(&etcd, &storage, Point::Latest).await, Ok(Revision(7)));
    let refused = restored(&etcd, &storage, Point::Revision(Revision(4))).await;
    assert!(matches!(refused, Err(BackupError::Damaged { .. })), "{refused:?}");
    let stored = backups.stored().await.unwrap();
    assert_eq!(stored.unreadable().len(), 2);
    let writer = &keeping(BackupWriter::UNNAMED, 2);
    let backups = Backups { writer, ..backups };
    assert_eq!(backups.expire(stored).await, Ok(Vec::new()));
}

#[tokio::test]
async fn nothing_is_saved_beside_backups_of_an_unknown_keyspace() {
    let (etcd, storage) = (Etcd::new(2), in_memory(""));
    let backups = backups(&etcd, &storage);
    damage_manifest(&storage, &save_all(&backups).await.unwrap()).await;
    assert!(matches!(backups.stored().await, Err(BackupError::Damaged { .. })));
}
