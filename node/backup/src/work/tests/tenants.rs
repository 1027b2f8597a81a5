//! Whose backups a folder has, and until when they were current.

use super::*;
use crate::owners::{Folder, Owner, claim};

const CLUSTER: &str = "0000000000000000";

fn uid(id: u32) -> String {
    format!("{CLUSTER}-{id}")
}

fn keyspace(id: u32) -> Etcd {
    let etcd = Etcd::new(3);
    etcd.change(|history| history.keyspace_id = Some(id));
    etcd
}

async fn save(etcd: &Etcd, storage: &Storage, uid: &str) -> Result<String, BackupError> {
    let folder = claim(storage, "orders", uid, &etcd.head().await?, false).await?;
    save_all(&Backups {
        keyspace: &folder,
        tenant: Some(&tenant_of(uid)),
        ..backups(etcd, storage)
    })
    .await?;
    Ok(folder)
}

#[tokio::test]
async fn a_folder_is_adopted_by_the_keyspace_that_was_saved_last_and_by_no_other() {
    let (storage, first) = (in_memory(""), keyspace(1));
    save_all(&backups(&first, &storage)).await.unwrap();
    let refusal = Folder::of(&storage, "orders", Owner::new(&uid(2)).at(CLUSTER, 2))
        .await
        .unwrap_err();
    assert!(refusal.to_string().contains(&uid(1)), "{refusal}");
    assert_eq!(
        save(&keyspace(2), &storage, &uid(2)).await,
        Ok(format!("orders@{}", uid(2)))
    );
    assert!(Folder::only(&storage, "orders", None, None).await.is_err());
    let beside_empty = Folder::only(&storage, "orders", Some(Owner::new(&uid(2)).at(CLUSTER, 2)), None).await;
    assert_eq!(beside_empty.unwrap().name(), "orders");

    // After a rollback.
    first.change(|history| (history.keyspace_id, history.jumped) = (Some(3), REVISION_JUMP));
    assert_eq!(save(&first, &storage, &uid(1)).await.unwrap(), "orders");
    assert_eq!(
        Folder::read(&storage, "orders").await.unwrap().uid(CLUSTER),
        Some(uid(1))
    );

    let foreign = keyspace(1);
    foreign.change(|history| history.cluster = 9);
    assert!(save(&foreign, &storage, "0000000000000009-1").await.is_err());
    assert_eq!(Folder::read(&storage, "orders").await.unwrap().clusters().len(), 1);
}

#[tokio::test]
async fn records_of_format_1_open_and_an_idle_keyspace_is_restored_up_to_its_checkpoint() {
    let storage = in_memory("");
    save_all(&backups(&keyspace(1), &storage)).await.unwrap();
    let owner = r#"{"format":1,"uid":"0000000000000000-7"}"#;
    storage
        .write(&format!("orders/tenants/{CLUSTER}.json"), owner.into())
        .await
        .unwrap();
    assert_eq!(
        Folder::read(&storage, "orders").await.unwrap().uid(CLUSTER),
        Some(uid(7))
    );

    let restore = Restore {
        storage: &storage,
        keyspace: "orders",
        keys: &[],
        prefix: Bytes::new(),
        report: &quietly,
        note: &|_| {},
    };
    // A checkpoint of revision 5 shows that a backup is missing.
    for (id, revision, time, is_restored) in [
        (1, 4, 2_000, true),
        (1, 4, 2_001, false),
        (1, 4, 999, false),
        (2, 4, 1_500, false),
        (1, 5, 1_500, false),
    ] {
        let json = format!(r#"{{"format":1,"keyspaces":{{"{id}":{{"time":2000,"revision":{revision}}}}}}}"#);
        storage
            .write(&format!("_cluster/checkpoints/{CLUSTER}-_all.json"), json.into())
            .await
            .unwrap();
        let restored = restore.plainly(Point::Time(time), None, &Loaded::default()).await;
        assert_eq!(restored.is_ok(), is_restored, "{id} {revision} {time}");
    }
}
