//! Leases that have ended after the revision that is restored.

use super::*;

/// Saves all keys at revision 4, and a segment: the lease gets a second key at 5, and then ends with both keys.
async fn saved() -> (Etcd, Storage) {
    let (etcd, storage) = (Etcd::new(3), in_memory(""));
    save_all(&backups(&etcd, &storage)).await.unwrap();
    etcd.change(|history| {
        history.put("leased", LEASE);
        history.delete("k00");
        history.delete("leased");
        history.is_revoked = true;
    });
    save_changes(&backups(&etcd, &storage)).await.unwrap();
    (etcd, storage)
}

#[tokio::test]
async fn a_lease_that_ended_after_the_restored_revision_has_its_whole_time_also_after_an_interruption() {
    let (etcd, storage) = saved().await;
    let revision = Revision(5);
    for is_interrupted in [false, true] {
        let (target, noted) = (Loaded::default(), Mutex::new(None));
        let note = |place: &restore::RestorePosition| *noted.lock() = Some(place.clone());
        let restore = Restore {
            storage: &storage,
            keyspace: "orders",
            keys: &[],
            prefix: Bytes::new(),
            report: &quietly,
            note: &note,
        };
        if is_interrupted {
            // The full backup is loaded, and then only the segment.
            *target.patience.lock() = Some(1);
            assert!(restore.plainly(Point::Revision(revision), None, &target).await.is_err());
            *target.patience.lock() = Some(1);
        }
        let place = noted.lock().clone();
        restore
            .plainly(Point::Revision(revision), place, &target)
            .await
            .unwrap();
        assert_eq!(target.rows(), etcd.at(revision));
        let ttl = target.leases.lock().get(&LeaseId(LEASE)).copied();
        assert_eq!(ttl, Some(60), "interrupted: {is_interrupted}");
    }
}
