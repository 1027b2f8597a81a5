//! The backups of tenants that are purged, have moved, or are merely silent.

use super::*;
use crate::cluster_index::{ClusterIndex, IndexedKeyspace};
use crate::departed::{DepartedTenants, delete, sweep};
use crate::history::ClusterHistory;
use althing_admin::migration::Departure;
use althing_admin::tenants::{PurgedTenant, TenantList};

const CLUSTER: &str = "0000000000000000";
const NEXT: &str = "0000000000000001";
const DAY: u64 = 86_400;
const NAMES: [&str; 3] = ["default", "gone", "silent"];

fn uid(id: u32) -> String {
    format!("{CLUSTER}-{id}")
}

async fn save(storage: &Storage, keyspace: &str, id: u32, writer: &BackupWriter, now: u64) {
    let etcd = Etcd::new(3);
    etcd.change(|history| history.keyspace_id = Some(id));
    let backups = Backups {
        keyspace,
        writer,
        tenant: Some(&tenant_of(&uid(id))),
        now: &move || now,
        ..backups(&etcd, storage)
    };
    let mut stored = backups.stored().await.unwrap();
    backups.full(&mut stored).await.unwrap();
    backups.expire(stored).await.unwrap();
}

#[tokio::test]
async fn a_purged_tenants_backups_end_with_each_writers_retention_and_a_silent_one_keeps_them() {
    let (storage, daily) = (in_memory(""), keeping("daily", 2));
    for (name, id) in NAMES.into_iter().zip(1..) {
        save(&storage, name, id, &daily, DAY).await;
    }
    save(&storage, "gone", 2, &UNNAMED, DAY).await;
    let mut list = TenantList {
        cluster: CLUSTER.to_owned(),
        purged: vec![PurgedTenant {
            name: "gone".to_owned(),
            uid: uid(2),
            ..PurgedTenant::default()
        }],
        ..TenantList::default()
    };
    let mut purges = DepartedTenants::default();
    for (day, left) in [(2, 2), (3, 2), (4, 1), (90, 1)] {
        save(&storage, "default", 1, &daily, day * DAY).await;
        let swept = sweep(&storage, &daily, (purges, &list), day * DAY, &|error| panic!("{error}")).await;
        purges = swept.unwrap();
        // The members forget it.
        list.purged.clear();
        assert_eq!(
            (storage.manifests("gone").await.unwrap().len(), purges.purged.len()),
            (left, 1),
            "{day}"
        );
    }
    assert_eq!(storage.manifests("silent").await.unwrap().len(), 1);
    assert_eq!(delete(&storage, &uid(2)).await, Ok(1));
    let swept = sweep(&storage, &daily, (purges, &list), 91 * DAY, &|_| {}).await;
    assert_eq!(swept, Ok(DepartedTenants::default()));
}

#[tokio::test]
async fn a_former_home_ends_its_backups_of_a_moved_tenant_only_if_the_next_one_saves_it_here() {
    let (storage, daily) = (in_memory(""), keeping("daily", 2));
    let moved = [("near", 2), ("far", 3)];
    for (name, id) in moved {
        save(&storage, name, id, &daily, DAY).await;
    }
    let (arrived, near) = (Etcd::new(3), tenant_of(&uid(2)));
    arrived.change(|history| (history.cluster, history.jumped) = (1, REVISION_JUMP));
    let next_home = Backups {
        keyspace: "near",
        writer: &daily,
        tenant: Some(&near),
        ..backups(&arrived, &storage)
    };
    save_all(&next_home).await.unwrap();
    let departure = |(name, id): (&str, u32)| Departure {
        keyspace: name.to_owned(),
        uid: uid(id),
        ..Departure::default()
    };
    let mut list = TenantList {
        cluster: CLUSTER.to_owned(),
        departures: moved.map(departure).into(),
        ..TenantList::default()
    };
    let mut departed = DepartedTenants::default();
    for (day, near, recorded) in [(2, 2, 2), (3, 2, 2), (4, 1, 0)] {
        save(&storage, "default", 1, &daily, day * DAY).await;
        let swept = sweep(&storage, &daily, (departed, &list), day * DAY, &|error| {
            panic!("{error}")
        })
        .await;
        departed = swept.unwrap();
        list.departures.clear();
        assert_eq!(storage.manifests("near").await.unwrap().len(), near, "{day}");
        assert_eq!((departed.moved.len(), departed.purged.len()), (recorded, 0), "{day}");
    }
    assert_ne!(storage.manifests("near").await.unwrap()[0].cluster, CLUSTER);
    assert_eq!(storage.manifests("far").await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_tenant_is_deleted_under_each_name_once_it_has_left_the_index_and_the_others_stay_restorable() {
    let storage = in_memory("");
    for (name, id) in NAMES.into_iter().zip(1..).chain([("before-rollback", 2)]) {
        save(&storage, name, id, &UNNAMED, DAY).await;
    }
    let index = async |names: &[(&str, u32)], since| {
        let indexed = |(name, id): &(&str, u32)| {
            let layout = Default::default();
            ((*name).to_owned(), IndexedKeyspace { id: *id, layout, since })
        };
        let index = ClusterIndex::next(None, CLUSTER, names.iter().map(indexed).collect(), |_| true);
        index.write(&storage, since).await.unwrap();
    };
    index(&[("default", 1), ("gone", 2), ("silent", 3)], DAY).await;
    let refusal = delete(&storage, &uid(2)).await.unwrap_err().to_string();
    assert!(refusal.contains("nothing was deleted"), "{refusal}");
    index(&[("default", 1), ("silent", 3)], 2 * DAY).await;
    assert_eq!(delete(&storage, &uid(2)).await, Ok(2));
    assert!(delete(&storage, &uid(2)).await.is_err());
    assert_eq!(storage.keyspaces().await.unwrap(), ["default", "silent"]);
    let earlier = ClusterHistory::find(&storage, None, None, DAY).await.unwrap().unwrap();
    assert!(earlier.index.keyspaces.keys().eq(["default", "silent"]) && earlier.departed.contains("gone"));
}

/// Writes a table of homes in which tenant 2 has had these, the present one last.
async fn record_homes(storage: &Storage, clusters: &[&str]) {
    let holders = clusters
        .iter()
        .map(|id| serde_json::json!({"cluster": id, "uid": uid(2)}));
    let home = serde_json::json!({"holders": Vec::from_iter(holders), "state": "serving"});
    let tenants = serde_json::json!({"near": home, "orders": home});
    let table = serde_json::json!({"format": 2, "writtenAt": 1, "clusters": {}, "tenants": tenants});
    let path = format!("_homes/{:020}.json", 1);
    storage.write(&path, table.to_string().into()).await.unwrap();
}

async fn save_at_next(storage: &Storage, keyspace: &str, id: u32, writer: &BackupWriter, day: u64) {
    let etcd = Etcd::new(3);
    etcd.change(|history| (history.cluster, history.jumped, history.keyspace_id) = (1, REVISION_JUMP, Some(id)));
    let backups = Backups {
        keyspace,
        writer,
        tenant: Some(&tenant_of(&if id == 1 { format!("{NEXT}-1") } else { uid(id) })),
        now: &move || day * DAY,
        ..backups(&etcd, storage)
    };
    let mut stored = backups.stored().await.unwrap();
    backups.full(&mut stored).await.unwrap();
    backups.expire(stored).await.unwrap();
}

#[tokio::test]
async fn the_history_of_a_cluster_that_is_gone_leaves_out_a_tenant_whose_next_home_has_ended_its_backups() {
    let (storage, seconds) = (in_memory(""), Some(DAY));
    let writer = BackupWriter::new(Some("daily".to_owned()), Some(Retention { fulls: 1, seconds }));
    let mut keyspaces = BTreeMap::new();
    for (name, id) in [("default", 1), ("near", 2)] {
        save(&storage, name, id, &writer, DAY).await;
        let (layout, since) = (Default::default(), DAY);
        keyspaces.insert(name.to_owned(), IndexedKeyspace { id, layout, since });
    }
    let index = ClusterIndex::next(None, CLUSTER, keyspaces, |_| true);
    index.write(&storage, DAY).await.unwrap();
    record_homes(&storage, &[CLUSTER, NEXT]).await;
    for (day, is_left_out) in [(2, false), (3, true)] {
        save_at_next(&storage, "near", 2, &writer, day).await;
        let history = ClusterHistory::find(&storage, Some(CLUSTER), None, DAY).await;
        let history = history.unwrap().unwrap();
        assert_eq!(history.index.keyspaces.contains_key("near"), !is_left_out, "{day}");
        assert_eq!(history.departed.contains("near"), is_left_out, "{day}");
    }
}

#[tokio::test]
async fn only_the_recorded_next_home_ends_a_clusters_backups_and_none_of_another_schedule_or_a_longer_retention() {
    let (passed, copied) = (&[CLUSTER, NEXT][..], &[CLUSTER][..]);
    for (homes, is_purged, fulls, kept) in [
        (passed, false, 1, 3),
        (passed, true, 1, 3),
        (passed, false, 4, 4),
        (copied, false, 1, 4),
        (copied, true, 1, 4),
        (&[NEXT], false, 1, 4),
        (&[], false, 1, 4),
    ] {
        let week = |name: &str, days| {
            let seconds = Some(days * DAY);
            BackupWriter::new(Some(name.to_owned()), Some(Retention { fulls, seconds }))
        };
        let (storage, next) = (in_memory(""), week("cluster/shop/next", 7));
        for writer in [
            week("cluster/shop/gone", 7),
            week("cluster/shop/old", 30),
            week("schedule/shop/weekly", 7),
            UNNAMED.clone(),
        ] {
            save(&storage, "near", 2, &writer, DAY).await;
        }
        let left = async || {
            let backups = storage.manifests("near").await.unwrap();
            backups.iter().filter(|backup| backup.cluster == CLUSTER).count()
        };
        if !homes.is_empty() {
            record_homes(&storage, homes).await;
        }
        let save_next = async |keyspace, id, day| save_at_next(&storage, keyspace, id, &next, day).await;
        // A recovery long after the loss does not end the earlier times at once.
        save_next("near", 2, 20).await;
        save_next("near", 2, 26).await;
        assert_eq!(left().await, 4);
        if is_purged {
            let purged = PurgedTenant {
                name: "near".to_owned(),
                uid: uid(2),
                ..PurgedTenant::default()
            };
            let list = TenantList {
                cluster: NEXT.to_owned(),
                purged: vec![purged],
                ..TenantList::default()
            };
            let mut departed = DepartedTenants::default();
            for day in [26, 34] {
                save_next("default", 1, day + 1).await;
                let swept = sweep(&storage, &next, (departed, &list), day * DAY, &|error| {
                    panic!("{error}")
                })
                .await;
                departed = swept.unwrap();
            }
        } else {
            save_next("near", 2, 27).await;
        }
        assert_eq!(left().await, kept, "{homes:?} {is_purged} {fulls}");
    }
}

#[tokio::test]
async fn a_time_has_the_tenant_that_was_saved_then_also_if_only_the_next_index_names_it() {
    let (storage, mut keyspaces) = (in_memory(""), BTreeMap::new());
    for (name, id, saved, since) in [("default", 1, 100, 100), ("late", 2, 100, 200), ("later", 3, 150, 200)] {
        save(&storage, name, id, &UNNAMED, saved).await;
        let layout = Default::default();
        keyspaces.insert(name.to_owned(), IndexedKeyspace { id, layout, since });
        if name != "late" {
            let index = ClusterIndex::next(None, CLUSTER, keyspaces.clone(), |_| true);
            index.write(&storage, since).await.unwrap();
        }
    }
    let history = ClusterHistory::find(&storage, None, None, 100).await.unwrap().unwrap();
    assert_eq!(Vec::from_iter(history.index.keyspaces.keys()), ["default", "late"]);
}
