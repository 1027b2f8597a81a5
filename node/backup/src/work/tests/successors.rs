//! Backups of several clusters, or of several keyspaces of one name, in one place.

use super::*;

/// The next step that a refused cluster is told.
const OTHER_CLUSTER: &str = "restore them into this cluster first, or use another folder";
/// What a backup says of a keyspace that was replaced while it ran.
const REPLACED: &str = "another keyspace has taken its place";
/// How long a follower may take to end. It takes one segment; the rest is for a busy machine.
const END_MAX: Duration = Duration::from_secs(60);

/// A cluster with an id of its own.
fn cluster(id: u64, keys: u32) -> Etcd {
    let etcd = Etcd::new(keys);
    etcd.change(|history| history.cluster = id);
    etcd
}

/// A keyspace with an id of its own, always of the same cluster.
fn keyspace(id: u32, keys: u32) -> Etcd {
    let etcd = cluster(1, keys);
    etcd.change(|history| history.keyspace_id = Some(id));
    etcd
}

/// Has a cluster go on from the revision that a restore of this point gives it.
async fn restore_into(etcd: &Etcd, storage: &Storage, point: Point) {
    let restore = Restore {
        storage,
        keyspace: "orders",
        keys: &[],
        prefix: Bytes::new(),
        report: &quietly,
        note: &|_| {},
    };
    let restored = restore.plainly(point, None, &Loaded::default()).await.unwrap();
    etcd.change(|history| history.jumped = restored.revision.0);
}

/// Checks that each way to save a cluster is refused, and writes nothing.
async fn assert_refused(etcd: &Etcd, storage: &Storage, next: &str) {
    let before = storage.list("orders").await.unwrap();
    let backups = backups(etcd, storage);
    let rhythm = Rhythm {
        segment: Duration::from_millis(10),
        full_seconds: u64::MAX,
    };
    for refused in [
        save_all(&backups).await.unwrap_err(),
        save_changes(&backups).await.unwrap_err(),
        follow(&backups, rhythm).await.unwrap_err(),
    ] {
        assert!(refused.to_string().ends_with(next), "{refused}");
    }
    assert_eq!(storage.list("orders").await.unwrap(), before);
}

/// Checks that a follower ends, and saves nothing more, when another keyspace takes the address.
async fn assert_follower_ends(etcd: &Etcd, other: &Etcd) {
    etcd.change(|history| history.users = Users("root".into()));
    let storage = in_memory("");
    let backups = backups(etcd, &storage);
    let rhythm = Rhythm {
        segment: Duration::from_millis(10),
        full_seconds: u64::MAX,
    };
    let replace = async {
        while storage.manifests("orders").await.unwrap().is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        etcd.change(|history| std::mem::swap(history, &mut *other.0.lock()));
    };
    let both = futures::future::join(follow(&backups, rhythm), replace);
    let (ended, ()) = tokio::time::timeout(END_MAX, both).await.unwrap();
    let said = ended.unwrap_err().to_string();
    assert!(said.contains(REPLACED), "{said}");
    assert_eq!(storage.manifests("orders").await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_follower_ends_and_saves_nothing_when_another_cluster_takes_the_address() {
    // An empty one, one with newer revisions, and an empty one with the same id.
    for (id, keys) in [(2, 0), (2, 20), (1, 0)] {
        assert_follower_ends(&cluster(1, 9), &cluster(id, keys)).await;
    }
}

#[tokio::test]
async fn neither_users_nor_keys_are_saved_if_the_cluster_is_replaced_while_they_are_read() {
    for is_full in [false, true] {
        let (etcd, storage) = (cluster(1, 9), in_memory(""));
        let backups = backups(&etcd, &storage);
        save_all(&backups).await.unwrap();
        etcd.change(|history| {
            history.users = Users("others".into());
            history.next_cluster = Some(2);
        });
        let refused = if is_full {
            etcd.change(|history| history.put("new", 0));
            save_all(&backups).await.unwrap_err()
        } else {
            save_changes(&backups).await.unwrap_err()
        };
        assert!(refused.to_string().contains(REPLACED), "{refused}");
        assert_eq!(storage.manifests("orders").await.unwrap().len(), 1);
    }
}

#[tokio::test]
async fn an_unrelated_cluster_is_not_saved_among_the_backups_of_another_one() {
    let (first, storage) = (cluster(1, 9), in_memory(""));
    save_all(&backups(&first, &storage)).await.unwrap();
    for keys in [5, 9, 20] {
        assert_refused(&cluster(2, keys), &storage, OTHER_CLUSTER).await;
    }
}

#[tokio::test]
async fn a_cluster_that_is_declared_again_after_a_disaster_is_saved_only_after_its_restore() {
    let (lost, empty, storage) = (cluster(1, 9), cluster(2, 0), in_memory(""));
    save_all(&backups(&lost, &storage)).await.unwrap();
    assert_refused(&empty, &storage, OTHER_CLUSTER).await;

    // This backup has listed the storage before the restore, and waits while the keyspace refuses reads.
    let waiting = backups(&empty, &storage);
    let mut stored = waiting.stored().await.unwrap();
    restore_into(&empty, &storage, Point::Latest).await;
    let saved = waiting.full(&mut stored).await.unwrap();
    assert_eq!(saved.content.through(), empty.head().await.unwrap().revision);
}

#[tokio::test]
async fn each_restore_of_an_older_backup_is_a_successor_also_after_another_successor_was_saved() {
    let (first, storage) = (cluster(1, 9), in_memory(""));
    save_all(&backups(&first, &storage)).await.unwrap();
    first.change(|history| history.delete("k01"));
    save_changes(&backups(&first, &storage)).await.unwrap();
    for id in [2, 3] {
        let next = cluster(id, 9);
        restore_into(&next, &storage, Point::Revision(Revision(10))).await;
        save_all(&backups(&next, &storage)).await.unwrap();
        // Only its first backup needs a lead.
        next.change(|history| history.put("new", 0));
        save_all(&backups(&next, &storage)).await.unwrap();
    }
}

#[tokio::test]
async fn a_survivor_that_was_behind_the_backups_is_a_successor() {
    let (lost, survivor, storage) = (cluster(1, 9), cluster(2, 5), in_memory(""));
    save_all(&backups(&lost, &storage)).await.unwrap();
    survivor.change(|history| history.jumped = history.head() + REVISION_JUMP);
    let saved = save_changes(&backups(&survivor, &storage)).await;
    assert_eq!(saved, Ok(Revision(6 + REVISION_JUMP)));
}

#[tokio::test]
async fn a_keyspace_that_was_made_anew_is_refused_also_when_it_has_overtaken_the_former_one() {
    let (former, storage) = (keyspace(2, 9), in_memory(""));
    save_all(&backups(&former, &storage)).await.unwrap();
    let next = "it is of an earlier keyspace of this name; use another name or another place";
    for keys in [5, 9, 20] {
        assert_refused(&keyspace(3, keys), &storage, next).await;
    }
}

#[tokio::test]
async fn a_follower_ends_and_saves_nothing_when_its_keyspace_is_made_anew() {
    assert_follower_ends(&keyspace(2, 9), &keyspace(3, 20)).await;
}

#[tokio::test]
async fn a_keyspace_that_was_dropped_and_restored_goes_on_with_all_keys_and_then_with_changes() {
    let (dropped, restored, storage) = (keyspace(2, 9), keyspace(3, 9), in_memory(""));
    save_all(&backups(&dropped, &storage)).await.unwrap();
    restore_into(&restored, &storage, Point::Latest).await;
    for key in ["first", "second"] {
        restored.change(|history| history.put(key, 0));
        save_changes(&backups(&restored, &storage)).await.unwrap();
    }
    let manifests = storage.manifests("orders").await.unwrap();
    let contents: Vec<Content> = manifests.iter().map(|manifest| manifest.content).collect();
    let through = restored.head().await.unwrap().revision.0;
    let after = through - 1;
    let expected = [
        Content::Full { revision: 10 },
        Content::Full { revision: after },
        Content::Changes { after, through },
    ];
    assert_eq!(contents, expected);
}

#[tokio::test]
async fn changes_follow_a_backup_without_the_id_of_its_keyspace_and_the_id_counts_from_then_on() {
    let storage = in_memory("");
    save_all(&backups(&cluster(1, 9), &storage)).await.unwrap();
    save_changes(&backups(&keyspace(2, 10), &storage)).await.unwrap();
    let newest = storage.manifests("orders").await.unwrap().pop().unwrap();
    assert_eq!(newest.content, Content::Changes { after: 10, through: 11 });
    assert_refused(&keyspace(3, 20), &storage, "use another name or another place").await;
}
