//! A load that follows a keyspace's backups.

use super::*;
use crate::LoginNeed;
use crate::work::restore::StandbyPosition;

const CLUSTER: &str = "0000000000000000";

async fn loaded(storage: &Storage) -> (Loaded, StandbyPosition) {
    let (restore, target) = (reader(storage, "orders"), Loaded::default());
    let state = restore.newest_state(CLUSTER, None).await.unwrap();
    let position = restore.load_state(&state, &target).await.unwrap();
    (target, position)
}

#[tokio::test]
async fn a_segment_that_begins_far_back_is_found_by_the_whole_listing_and_ends_with_the_newest_users() {
    let (etcd, storage) = (Etcd::new(6), in_memory(""));
    let (first, restore) = (backups(&etcd, &storage), reader(&storage, "orders"));
    let late = Backups {
        writer: &keeping("late", 1),
        ..first
    };
    save_all(&first).await.unwrap();
    save_all(&late).await.unwrap();
    let (target, mut position) = loaded(&storage).await;
    for (key, password) in [("k01", "root one"), ("k02", "root two")] {
        etcd.change(|history| {
            history.delete(key);
            history.users = Users(password.into());
        });
        let through = save_changes(&first).await.unwrap();
        restore.load_news(&mut position, &target).await.unwrap();
        assert_eq!((position.through, target.rows()), (through, etcd.at(through)));
    }
    etcd.change(|history| history.put("last", LEASE));
    let through = save_changes(&late).await.unwrap();
    restore.load_news(&mut position, &target).await.unwrap();
    assert!(position.through < through);

    // As after a restart.
    let mut position = StandbyPosition::new(position.source, position.through);
    let state = restore.newest_state(CLUSTER, Some(&position)).await.unwrap();
    assert!(state.is_continuation && state.login_need() == LoginNeed::WithUsers);
    restore.load_rest(&state, &mut position, &target).await.unwrap();
    let revision = state.finish(&position, &target, Duration::ZERO).await.unwrap();
    assert_eq!(target.rows(), etcd.at(through));
    assert_eq!(*target.finished.lock(), Some((revision, revision)));
    assert!(revision > through && *target.users.lock() == Users("root two".into()));
}

#[tokio::test]
async fn a_standby_is_not_continued_across_a_gap_a_later_full_backup_or_a_rollback() {
    let (etcd, storage) = (Etcd::new(3), in_memory(""));
    let (backups, restore) = (backups(&etcd, &storage), reader(&storage, "orders"));
    etcd.change(|history| history.keyspace_id = Some(2));
    save_all(&backups).await.unwrap();
    let (_, position) = loaded(&storage).await;
    for key in ["lost", "after"] {
        etcd.change(|history| history.put(key, 0));
        save_changes(&backups).await.unwrap();
    }
    storage
        .delete(&storage.manifests("orders").await.unwrap()[1].folder())
        .await
        .unwrap();
    let refusal = restore.newest_state(CLUSTER, Some(&position)).await.err().unwrap();
    assert!(refusal.to_string().contains("are missing"), "{refusal}");

    save_all(&backups).await.unwrap();
    assert!(
        !restore
            .newest_state(CLUSTER, Some(&position))
            .await
            .unwrap()
            .is_continuation
    );
    let (target, position) = loaded(&storage).await;
    assert_eq!(target.rows(), etcd.at(Revision(6)));

    etcd.change(|history| (history.keyspace_id, history.jumped) = (Some(3), REVISION_JUMP));
    save_all(&backups).await.unwrap();
    let state = restore.newest_state(CLUSTER, Some(&position)).await.unwrap();
    assert!(!state.is_continuation && state.source != position.source);
}

#[tokio::test]
async fn a_login_whose_users_came_only_with_an_earlier_segment_is_not_lost() {
    let (etcd, storage) = (Etcd::new(3), in_memory(""));
    let backups = backups(&etcd, &storage);
    save_all(&backups).await.unwrap();
    etcd.change(|history| history.users = Users("root".into()));
    for key in ["first", "second", "third"] {
        etcd.change(|history| history.put(key, 0));
        save_changes(&backups).await.unwrap();
        for backup in storage
            .manifests("orders")
            .await
            .unwrap()
            .iter()
            .filter(|backup| backup.objects.is_empty())
        {
            storage.delete(&backup.folder()).await.unwrap();
        }
    }
    let (target, position) = loaded(&storage).await;
    let state = reader(&storage, "orders")
        .newest_state(CLUSTER, Some(&position))
        .await
        .unwrap();
    state.finish(&position, &target, Duration::ZERO).await.unwrap();
    assert!(state.is_continuation && has_root(&target.users.lock()));
}
