//! A load takes no more than the state that it ends with.

use super::*;
use crate::checksum::Checksum;
use crate::work::restore::RestoreOptions;

/// Verifies and compacts, as a stage does.
#[derive(Default)]
struct Staged {
    loaded: Loaded,
    history: Mutex<Vec<Revision>>,
}

#[async_trait]
impl Target for Staged {
    async fn load(&self, batch: &LoadBatch) -> Result<(), BackupError> {
        self.loaded.load(batch).await?;
        self.history.lock().extend(batch.changes.iter().map(Change::revision));
        Ok(())
    }

    async fn users(&self, users: &Users) -> Result<bool, BackupError> {
        self.loaded.users(users).await
    }

    async fn finish(&self, revision: Revision, compacted: Revision, ended: &[LeaseId]) -> Result<(), BackupError> {
        self.loaded.finish(revision, compacted, ended).await
    }

    fn compaction_bytes(&self) -> Option<u64> {
        Some(500)
    }

    async fn compact(&self, revision: Revision) -> Result<(), BackupError> {
        self.history.lock().retain(|loaded| *loaded >= revision);
        Ok(())
    }

    async fn verify(&self, expected: Checksum) -> Result<(), BackupError> {
        let mut found = Checksum::default();
        self.loaded.rows().values().for_each(|row| found.add(row));
        assert_eq!(found, expected);
        Ok(())
    }
}

#[tokio::test]
async fn a_restore_of_any_revision_loads_each_surviving_key_once_wherever_it_is_interrupted() {
    let (etcd, storage) = (Etcd::new(4), in_memory(""));
    let backups = backups(&etcd, &storage);
    save_all(&backups).await.unwrap();
    for step in 0..60_u32 {
        let key = format!("k{:02}", step * 5 % 7);
        etcd.change(|history| {
            if step % 4 < 2 && history.at(Revision(i64::MAX)).contains_key(key.as_bytes()) {
                history.delete(&key);
            } else {
                history.put(&key, if step % 19 == 0 { LEASE } else { 0 });
            }
            history.is_revoked = step > 30;
        });
        if step % 6 == 5 {
            save_changes(&backups).await.unwrap();
        }
    }
    let options = RestoreOptions {
        skips_history: true,
        ..RestoreOptions::default()
    };
    for (revision, patience) in
        (5..=65).flat_map(|revision| [0, 1, 2, 99].map(|patience| (Revision(revision), patience)))
    {
        let (target, noted) = (Staged::default(), Mutex::new(None));
        let note = |place: &restore::RestorePosition| *noted.lock() = Some(place.clone());
        let restore = Restore {
            storage: &storage,
            keyspace: "orders",
            keys: &[],
            prefix: Bytes::new(),
            report: &quietly,
            note: &note,
        };
        for patience in [Some(patience), None] {
            *target.loaded.patience.lock() = patience;
            let place = noted.lock().clone();
            let restored = restore.run(Point::Revision(revision), place, &target, options).await;
            assert!(restored.is_ok() || patience.is_some());
        }
        let expected = etcd.at(revision);
        assert_eq!(target.loaded.rows(), expected);
        assert_eq!(target.history.lock().len(), expected.len());
        let ttl = target.loaded.leases.lock().get(&LeaseId(LEASE)).copied();
        assert_eq!(
            ttl,
            expected.values().any(|row| row.lease == LEASE).then_some(60),
            "{revision}"
        );
    }
}

#[tokio::test]
async fn an_import_keeps_a_bounded_history_and_gives_leases_their_time_at_the_end() {
    let (etcd, target) = (Etcd::new(3), Staged::default());
    let ttl = || target.loaded.leases.lock()[&LeaseId(LEASE)];
    let mut import = Import::begin(&etcd, &target, None, &quietly, &|_| {}).await.unwrap();
    import.keys().await.unwrap();
    for _ in 0..200 {
        etcd.change(|history| history.put("k01", 0));
        import.is_quiet_for(Duration::ZERO).await.unwrap();
        assert!(target.history.lock().len() < 25);
    }
    assert_eq!(ttl(), ENDED_TTL);
    import.finish().await.unwrap();
    let (_, compacted) = target.loaded.finished.lock().unwrap();
    assert_eq!((ttl(), compacted), (60, target.history.lock()[0]));
}
