//! Clusters that share a location, and names that are used again.

use super::*;
use crate::cluster_index::{ClusterIndex, IndexedKeyspace};
use crate::departed;
use crate::heartbeats::{HeartbeatWriter, SavedKeyspace};
use crate::history::ClusterHistory;
use crate::lineage::Lineage;
use crate::manifest::Mark;
use crate::owners::{Folder, Owner, claim};
use althing_admin::tenants::{TenantInfo, TenantList, state_id};

const NOW: u64 = 1_000;

pub(super) fn id(cluster: u64) -> String {
    format!("{cluster:016x}")
}

/// A tenant with the UID of this keyspace.
pub(super) fn tenant(name: &str, cluster: u64, keyspace_id: u32) -> (TenantInfo, Etcd) {
    let etcd = Etcd::new(3);
    etcd.change(|history| (history.cluster, history.keyspace_id) = (cluster, Some(keyspace_id)));
    let info = TenantInfo {
        name: name.to_owned(),
        uid: state_id(&id(cluster), keyspace_id),
        keyspace_id,
        ..TenantInfo::default()
    };
    (info, etcd)
}

/// Keeps one full backup. Returns its folder.
pub(super) async fn save(storage: &Storage, (info, etcd): &(TenantInfo, Etcd)) -> String {
    let head = etcd.head().await.unwrap();
    let folder = claim(storage, &info.name, &info.uid, &head, true).await.unwrap();
    let backups = Backups {
        keyspace: &folder,
        writer: &keeping("daily", 1),
        tenant: Some(&Tenant {
            name: info.name.clone(),
            ..tenant_of(&info.uid)
        }),
        ..backups(etcd, storage)
    };
    let mut stored = backups.stored().await.unwrap();
    backups.full(&mut stored).await.unwrap();
    backups.expire(stored).await.unwrap();
    folder
}

pub(super) async fn write_index(
    storage: &Storage,
    cluster: u64,
    tenants: &[&(TenantInfo, Etcd)],
    since: u64,
) -> ClusterIndex {
    let list = TenantList {
        cluster: id(cluster),
        tenants: tenants.iter().map(|(info, _)| info.clone()).collect(),
        ..TenantList::default()
    };
    let indexed = |info: &TenantInfo| {
        let (id, layout) = (info.keyspace_id, Default::default());
        (info.name.clone(), IndexedKeyspace { id, layout, since })
    };
    let index = ClusterIndex::of_tenants(None, &list, list.tenants.iter().map(indexed).collect(), |_| true);
    index.write(storage, since).await.unwrap();
    index
}

#[tokio::test]
async fn two_clusters_that_write_in_the_same_second_keep_their_own_tenants_of_one_name() {
    let storage = in_memory("");
    let fleet = [1, 2].map(|cluster| (cluster, [tenant("default", cluster, 1), tenant("blue", cluster, 2)]));
    // As after a rollback, which makes it look like a successor of the other.
    fleet[1].1[1].1.change(|history| history.jumped = REVISION_JUMP);
    for round in 0..2 {
        for (cluster, tenants) in &fleet {
            for tenant in tenants {
                tenant.1.change(|history| history.put(&format!("of {cluster}"), 0));
                assert_eq!(save(&storage, tenant).await == tenant.0.name, *cluster == 1);
            }
            write_index(&storage, *cluster, &tenants.each_ref(), NOW + round).await;
        }
    }
    assert!(ClusterHistory::find(&storage, None, None, u64::MAX).await.is_err());
    for (cluster, tenants) in &fleet {
        let found = ClusterHistory::find(&storage, Some(&id(*cluster)), None, u64::MAX).await;
        let history = found.unwrap().unwrap();
        assert!(history.departed.is_empty());
        for (info, etcd) in tenants {
            let (folder, target) = (history.folder(&storage, &info.name).await.unwrap(), Loaded::default());
            assert_eq!(storage.manifests(folder.name()).await.unwrap().len(), 1);
            let restore = reader(&storage, folder.name());
            restore.plainly(Point::Latest, None, &target).await.unwrap();
            assert_eq!(target.rows(), etcd.at(Revision(i64::MAX)));
            assert!(departed::delete(&storage, &info.uid).await.is_err(), "it lives");
        }
    }
}

#[tokio::test]
async fn a_tenant_has_left_once_an_index_lacks_it_and_its_name_means_its_successor() {
    let (storage, cluster) = (in_memory(""), id(1));
    let [default, first, second] = [("default", 1), ("blue", 2), ("blue", 3)].map(|(name, id)| tenant(name, 1, id));
    let fate = async || {
        let folder = Folder::read(&storage, "blue").await.unwrap();
        let saved = Lineage::new(&storage)
            .tenant(&folder, &cluster, &first.0.uid)
            .await
            .unwrap();
        (saved.has_left, saved.successor)
    };
    write_index(&storage, 1, &[&default], NOW - 1).await;
    save(&storage, &first).await;
    assert_eq!(fate().await, (false, None), "it is younger than the index");
    write_index(&storage, 1, &[&default, &first], NOW + 1).await;
    assert_eq!(fate().await, (false, None));
    let later = save(&storage, &second).await;
    assert_eq!(fate().await, (false, Some(second.0.uid.clone())));
    write_index(&storage, 1, &[&default], NOW + 2).await;
    assert!(fate().await.0);
    let empty = Owner::new("0000000000000009-2");
    assert_eq!(
        Folder::newest(&storage, "blue", empty, None).await.unwrap().name(),
        later
    );

    // The first one turns out to have moved.
    first
        .1
        .change(|history| (history.cluster, history.jumped) = (2, REVISION_JUMP));
    assert_eq!(save(&storage, &first).await, "blue");
    assert!(!fate().await.0 && Folder::newest(&storage, "blue", empty, None).await.is_err());
}

#[tokio::test]
async fn a_tenant_that_has_moved_to_a_foreign_cluster_has_its_own_folder_there_too() {
    let storage = in_memory("");
    save(&storage, &tenant("blue", 1, 2)).await;
    let (info, etcd) = tenant("blue", 1, 3);
    etcd.change(|history| (history.cluster, history.jumped) = (2, 2 * REVISION_JUMP));
    let folder = claim(&storage, "blue", &info.uid, &etcd.head().await.unwrap(), false).await;
    assert_eq!(folder, Ok(format!("blue@{}", info.uid)));
}

#[tokio::test]
async fn a_window_begins_with_a_run_that_has_saved_all_keyspaces_and_has_an_index() {
    let (storage, daily) = (in_memory(""), keeping("daily", 2));
    let (default, blue) = (tenant("default", 1, 1), tenant("blue", 1, 2));
    let index = write_index(&storage, 1, &[&default, &blue], 20).await;
    let both = [&default, &blue];
    for (time, writer, tenants) in [
        (10, &daily, &both[..]),
        (20, &daily, &both[..1]),
        (30, &*UNNAMED, &both),
        (40, &daily, &both),
    ] {
        let keyspace = |(info, _): &&(TenantInfo, Etcd)| {
            let (name, saved) = (info.name.clone(), Mark { time, revision: 4 });
            (info.keyspace_id, SavedKeyspace { name, saved })
        };
        let (mut heartbeats, keyspaces) = (
            HeartbeatWriter::new(&storage, writer, None),
            tenants.iter().map(keyspace),
        );
        heartbeats.write(&id(1), keyspaces.collect(), time, None).await.unwrap();
        let history = ClusterHistory::find(&storage, None, None, u64::MAX).await.unwrap();
        let missed = history.unwrap().missed_last(&storage).await.unwrap();
        assert_eq!(missed, (time == 20).then(|| (20, vec!["blue".to_owned()])));
    }
    let first = async |earliest, failing| {
        let found = index.first_whole_time(&storage, &daily, earliest, |keyspace| keyspace.id == failing);
        found.await.unwrap()
    };
    assert_eq!([first(10, 0).await, first(40, 0).await], [Some(40); 2]);
    assert_eq!([first(10, 2).await, first(41, 0).await], [Some(20), None]);
}

#[tokio::test]
async fn an_index_is_written_again_after_a_full_backup_of_default() {
    let directory = tempfile::tempdir().unwrap();
    let (storage, default) = (
        Storage::open(directory.path().to_str().unwrap()).unwrap(),
        tenant("default", 1, 1),
    );
    save(&storage, &default).await;
    let index = write_index(&storage, 1, &[&default], NOW).await;
    assert_eq!(index.is_old(&storage, NOW, NOW).await, Ok(false));
    let file = std::fs::read_dir(directory.path().join("_cluster"))
        .unwrap()
        .next()
        .unwrap();
    let before_the_full = std::time::UNIX_EPOCH + Duration::from_secs(NOW);
    let file = std::fs::File::open(file.unwrap().path()).unwrap();
    file.set_modified(before_the_full).unwrap();
    assert_eq!(index.is_old(&storage, NOW, NOW).await, Ok(true));
}
