//! The end of the keys that a rollback has saved.

use super::*;
use crate::expiries::{record, sweep};

/// As format 2 has it.
const RECORD: &str = r#"{"format":2,"folder":"orders","writer":"rollback","tenant":"a-2"}"#;

#[tokio::test]
async fn only_the_named_writers_backups_of_the_named_tenant_are_deleted_and_only_when_they_are_due() {
    for (writer, uid, left) in [("rollback", "a-2", 0), ("daily", "a-2", 1), ("rollback", "a-3", 1)] {
        let (etcd, storage, tenant) = (Etcd::new(3), in_memory(""), tenant_of(uid));
        let backups = Backups {
            writer: &BackupWriter::new(Some(writer.to_owned()), None),
            tenant: Some(&tenant),
            ..backups(&etcd, &storage)
        };
        save_all(&backups).await.unwrap();
        record(&storage, ["orders", "rollback", "a-2"], 5_000).await.unwrap();
        let path = "_expiries/00000000000000005000-orders.json";
        assert_eq!(storage.read(path).await.unwrap(), RECORD);
        for (now, left) in [(4_999, 1), (5_000, left)] {
            sweep(&storage, now).await.unwrap();
            assert_eq!(
                storage.manifests("orders").await.unwrap().len(),
                left,
                "{writer} {uid} {now}"
            );
        }
        assert_eq!(storage.find(path).await, Ok(None));
    }
}
