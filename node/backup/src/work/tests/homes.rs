//! Sites that share a location: who may create a name, and what a promotion passes on.

use super::fleet::{id, save, tenant, write_index};
use super::*;
use crate::homes::{HomeRecords, OwnCluster, newest_backups};
use althing_admin::homes::HomeReport;
use althing_admin::homes::NameStanding::{
    Conflict, Due, Elsewhere, Free, Here, Peer, Reserved, Unloadable, Unrecorded,
};
use althing_admin::migration::{Departure, DeparturePhase};
use althing_admin::tenants::{PurgedTenant, TenantInfo, TenantList, TenantPhase};

const NOW: u64 = 1_000;

/// A cluster, and what its members list once it is bootstrapped.
struct Cluster {
    own: OwnCluster,
    list: Option<TenantList>,
}

impl Cluster {
    fn declared(number: u64, name: &str, peers: &[u64]) -> Self {
        let object = |number: &u64| format!("object-{number}");
        let own = OwnCluster {
            id: id(number),
            name: name.to_owned(),
            namespace: "shop".to_owned(),
            object: object(&number),
            peers: peers.iter().map(object).collect(),
            promoted_from: Vec::new(),
        };
        Self { own, list: None }
    }

    fn promoted(mut self, from: &[u64]) -> Self {
        self.own.promoted_from = from.iter().copied().map(id).collect();
        self
    }

    fn list(&mut self) -> &mut TenantList {
        self.list.get_or_insert_with(|| TenantList {
            cluster: self.own.id.clone(),
            ..TenantList::default()
        })
    }

    fn has(&mut self, info: &TenantInfo, phase: TenantPhase) {
        let tenants = &mut self.list().tenants;
        tenants.retain(|one| one.name != info.name);
        tenants.push(TenantInfo { phase, ..info.clone() });
    }

    /// Creates a tenant, saves it, and records that.
    async fn serve(&mut self, storage: &Storage, name: &str) -> (TenantInfo, Etcd) {
        let keyspace_id = u32::try_from(self.list().tenants.len()).unwrap() + 1;
        let new = tenant(name, self.own.id.parse().unwrap(), keyspace_id);
        self.has(&new.0, TenantPhase::Live);
        self.round(storage).await;
        save(storage, &new).await;
        self.round(storage).await;
        new
    }

    fn hand_over(&mut self, info: &TenantInfo, to: &str) {
        self.list().tenants.retain(|one| one.uid != info.uid);
        self.list().departures.push(Departure {
            keyspace: info.name.clone(),
            uid: info.uid.clone(),
            to_name: to.to_owned(),
            phase: DeparturePhase::Moved,
            ..Departure::default()
        });
    }

    async fn round(&self, storage: &Storage) -> HomeReport {
        let mut records = HomeRecords::new(storage);
        let contents = records.update(&self.own, self.list.as_ref(), NOW).await.unwrap();
        records.table().report(&self.own, self.list.as_ref(), &contents)
    }

    /// Creates the keyspace closed, as the operator does. Returns whose backups the agent loads.
    async fn take(&mut self, storage: &Storage, name: &str) -> Result<String, BackupError> {
        let closed = tenant(name, self.own.id.parse().unwrap(), 9).0;
        self.has(&closed, TenantPhase::Loading);
        let mut records = HomeRecords::new(storage);
        records.update(&self.own, self.list.as_ref(), NOW).await.unwrap();
        Ok(newest_backups(storage, records.table(), &self.own, name).await?.cluster)
    }
}

/// Cluster 1, named `cp`, with `default` and `blue`.
async fn first_day() -> (Storage, Cluster, (TenantInfo, Etcd)) {
    let (storage, mut first) = (in_memory(""), Cluster::declared(1, "cp", &[2]));
    assert_eq!(first.round(&storage).await.standing("default"), Free);
    first.serve(&storage, "default").await;
    let blue = first.serve(&storage, "blue").await;
    (storage, first, blue)
}

/// Saves the tenant as the cluster that has loaded it for the `nth` time.
async fn save_at(storage: &Storage, tenant: &(TenantInfo, Etcd), cluster: u64, nth: i64) {
    let jumped = nth * REVISION_JUMP;
    tenant
        .1
        .change(|history| (history.cluster, history.jumped) = (cluster, jumped));
    save(storage, tenant).await;
}

#[tokio::test]
async fn the_same_files_at_a_second_site_get_nothing_and_leave_no_trace() {
    let (storage, first, _) = first_day().await;
    let before = storage.names("_homes").await.unwrap();
    let second = Cluster::declared(5, "cp", &[]).round(&storage).await;
    let standings = ["default", "blue", "new"].map(|name| second.standing(name));
    assert_eq!(standings, [Elsewhere(id(1)), Elsewhere(id(1)), Reserved]);
    let others = Vec::from_iter(second.other_homes.iter().map(|one| (&one.cluster, one.keyspaces)));
    assert_eq!(others, [(&id(1), 2)]);
    assert_eq!(second.other_homes[0].name.as_deref(), Some("shop/cp"));
    assert_eq!(storage.names("_homes").await.unwrap(), before);

    let own = first.round(&storage).await;
    assert_eq!(["blue", "new"].map(|name| own.standing(name)), [Here, Free]);
    let peer = Cluster::declared(2, "next", &[1]).round(&storage).await;
    let standings = ["default", "blue", "new"].map(|name| peer.standing(name));
    assert_eq!(standings, [Free, Peer("cp".to_owned()), Free]);
}

#[tokio::test]
async fn of_two_sites_that_begin_or_are_promoted_at_once_one_gets_the_names() {
    let storage = in_memory("");
    let [one, other] = [5, 6].map(|number| Cluster::declared(number, "cp", &[]));
    let (one, other) = futures::join!(one.round(&storage), other.round(&storage));
    assert_ne!(one.creates_names, other.creates_names);

    let (storage, first, _) = first_day().await;
    let [one, other] = [5, 6].map(|number| Cluster::declared(number, "cp", &[]).promoted(&[1]));
    let (one, other) = futures::join!(one.round(&storage), other.round(&storage));
    assert_eq!(
        [one.standing("blue"), other.standing("blue")],
        [Due(None), Elsewhere(id(5))]
    );
    assert_eq!(first.round(&storage).await.superseded_by, Some(id(5)));
}

#[tokio::test]
async fn two_clusters_that_begin_at_once_save_their_default_into_different_folders() {
    let storage = in_memory("");
    Cluster::declared(2, "next", &[1]).round(&storage).await;
    Cluster::declared(1, "cp", &[2]).round(&storage).await;
    let [of_cp, of_next] = [1, 2].map(|cluster| tenant("default", cluster, 1));
    assert_eq!(save(&storage, &of_cp).await, format!("default@{}", of_cp.0.uid));
    assert_eq!(save(&storage, &of_next).await, "default");
}

#[tokio::test]
async fn each_promotion_loads_the_newest_saved_state_and_an_old_order_takes_nothing_back() {
    let (storage, mut first, blue) = first_day().await;
    let mut second = Cluster::declared(5, "cp", &[]).promoted(&[1]);
    assert_eq!(second.round(&storage).await.standing("new"), Free);
    assert_eq!(second.take(&storage, "default").await, Ok(id(1)));
    assert_eq!(second.take(&storage, "blue").await, Ok(id(1)));
    // The former home is alive, and has not heard of it.
    first.serve(&storage, "late").await;
    assert_eq!(second.round(&storage).await.standing("late"), Unrecorded);

    // The second site is lost before it has saved anything.
    let mut third = Cluster::declared(6, "cp", &[]).promoted(&[5]);
    assert_eq!(third.take(&storage, "blue").await, Ok(id(1)));
    third.has(&blue.0, TenantPhase::Live);
    save_at(&storage, &blue, 6, 1).await;
    assert_eq!(third.round(&storage).await.standing("blue"), Here);

    let mut fourth = Cluster::declared(7, "cp", &[]).promoted(&[1]);
    assert_eq!(fourth.round(&storage).await.standing("blue"), Elsewhere(id(6)));
    fourth = fourth.promoted(&[6]);
    assert_eq!(fourth.take(&storage, "blue").await, Ok(id(6)));
    assert_eq!(fourth.take(&storage, "default").await, Ok(id(1)));
    assert_eq!(third.round(&storage).await.superseded_by, Some(id(7)));
}

#[tokio::test]
async fn a_moved_tenant_never_comes_back_with_the_keys_from_before_its_move() {
    let (storage, mut first, blue) = first_day().await;
    first.hand_over(&blue.0, "next");
    first.round(&storage).await;
    let lost = Cluster::declared(5, "cp", &[]);
    assert_eq!(lost.round(&storage).await.standing("blue"), Elsewhere(id(1)));
    let refusal = lost.promoted(&[1]).take(&storage, "blue").await.unwrap_err();
    assert!(refusal.to_string().contains("has moved to cluster next"), "{refusal}");

    let (storage, mut first, blue) = first_day().await;
    let mut next = Cluster::declared(2, "next", &[1]);
    next.has(&blue.0, TenantPhase::Live);
    assert_eq!(next.round(&storage).await.standing("blue"), Peer("cp".to_owned()));
    first.hand_over(&blue.0, "next");
    first.round(&storage).await;
    assert_eq!(next.round(&storage).await.standing("blue"), Here);
    save_at(&storage, &blue, 2, 1).await;
    let mut lost = Cluster::declared(5, "cp", &[]).promoted(&[1, 2]);
    assert_eq!(lost.take(&storage, "blue").await, Ok(id(2)));
}

#[tokio::test]
async fn only_a_purge_frees_a_name() {
    let (storage, mut first, blue) = first_day().await;
    first.has(&blue.0, TenantPhase::Loading);
    assert_eq!(
        first.round(&storage).await.standing("blue"),
        Here,
        "a person restores it"
    );
    first.list().tenants.retain(|one| one.name != "blue");
    assert!(matches!(first.round(&storage).await.standing("blue"), Unloadable(why) if why.contains("is gone")));
    first.take(&storage, "blue").await.unwrap();
    first.has(&blue.0, TenantPhase::Loading);
    assert!(matches!(first.round(&storage).await.standing("blue"), Unloadable(_)));
    first.list().tenants.retain(|one| one.name != "blue");
    first.list().purged.push(PurgedTenant {
        name: "blue".to_owned(),
        uid: blue.0.uid.clone(),
        ..PurgedTenant::default()
    });
    assert_eq!(first.round(&storage).await.standing("blue"), Free);

    let green = first.serve(&storage, "green").await;
    first.has(&green.0, TenantPhase::Deleted);
    first.round(&storage).await;
    let lost = Cluster::declared(5, "cp", &[]).promoted(&[1]).round(&storage).await;
    assert_eq!(lost.standing("blue"), Free);
    assert!(matches!(lost.standing("green"), Unloadable(why) if why.contains("was deleted")));
}

#[tokio::test]
async fn a_cluster_that_serves_another_homes_name_takes_nothing_from_it() {
    let (storage, first, _) = first_day().await;
    let mut copy = Cluster::declared(5, "copy", &[]);
    copy.has(&tenant("blue", 5, 2).0, TenantPhase::Live);
    assert_eq!(copy.round(&storage).await.standing("blue"), Conflict(id(1)));
    assert_eq!(first.round(&storage).await.standing("blue"), Here);
}

#[tokio::test]
async fn backups_without_records_are_no_first_day() {
    let storage = in_memory("");
    let [default, blue, stray] = [("default", 1), ("blue", 2), ("stray", 3)].map(|(name, id)| tenant(name, 1, id));
    for tenant in [&default, &blue, &stray] {
        save(&storage, tenant).await;
    }
    write_index(&storage, 1, &[&default, &blue], NOW).await;
    let mut lost = Cluster::declared(5, "cp", &[]);
    let waiting = lost.round(&storage).await;
    assert_eq!(
        ["default", "blue"].map(|name| waiting.standing(name)),
        [Reserved, Reserved]
    );
    assert_eq!(waiting.other_homes[0].cluster, id(1));
    lost = lost.promoted(&[1]);
    assert_eq!(lost.take(&storage, "blue").await, Ok(id(1)));
    let promoted = lost.round(&storage).await;
    let standings = ["default", "stray", "new"].map(|name| promoted.standing(name));
    assert_eq!(standings, [Due(None), Unrecorded, Free]);
}

#[tokio::test]
async fn old_versions_go_and_an_idle_table_is_written_again_each_day() {
    let (storage, mut first, _) = first_day().await;
    for tenant in 0..20 {
        first.serve(&storage, &format!("t{tenant}")).await;
    }
    let before = storage.names("_homes").await.unwrap();
    assert!(before.len() < 10, "{before:?}");
    let (mut records, later) = (HomeRecords::new(&storage), NOW + crate::RENEWAL_SECONDS);
    records.update(&first.own, None, later - 1).await.unwrap();
    assert_eq!(storage.names("_homes").await.unwrap(), before);
    records.update(&first.own, None, later).await.unwrap();
    assert!(storage.names("_homes").await.unwrap().iter().max() > before.iter().max());
}

const FORMAT_1: &str = r#"{"format":1,"founder":"0000000000000001","createdAt":900,"writtenAt":1000,"clusters":{
"0000000000000001":{"name":"cp","namespace":"shop","object":"object-1","createsNames":false,"successor":"0000000000000005"},
"0000000000000005":{"name":"cp","namespace":"shop","object":"object-5","createsNames":true}},"tenants":{
"blue":{"holders":[{"cluster":"0000000000000001","uid":"0000000000000001-2"},{"cluster":"0000000000000005","uid":"0000000000000001-2"}],"state":"loading"},
"cp/default":{"holders":[{"cluster":"0000000000000001","uid":"0000000000000001-1"}],"state":"serving"},
"deleted":{"holders":[{"cluster":"0000000000000001","uid":"0000000000000001-3"}],"state":"deleted"},
"moved":{"holders":[{"cluster":"0000000000000001","uid":"0000000000000001-4"}],"state":{"moved":"next"}},
"purged":{"holders":[{"cluster":"0000000000000001","uid":"0000000000000001-5"}],"state":"purged"}}}"#;

#[tokio::test]
async fn a_table_of_format_1_opens_and_one_that_cannot_be_read_frees_no_name() {
    let (storage, old) = (in_memory(""), Cluster::declared(1, "cp", &[]));
    let write = async |version: u64, json: String| {
        let path = format!("_homes/{version:020}.json");
        storage.write(&path, json.into()).await.unwrap();
    };
    write(7, FORMAT_1.to_owned()).await;
    let mut records = HomeRecords::new(&storage);
    records.update(&old.own, None, NOW).await.unwrap();
    assert_eq!(
        serde_json::to_string(records.table()).unwrap(),
        FORMAT_1.replace('\n', "")
    );
    assert_eq!(old.round(&storage).await.superseded_by, Some(id(5)));
    for (version, json) in [(8, FORMAT_1.replace(":1,", ":2,")), (9, FORMAT_1[..99].to_owned())] {
        write(version, json).await;
        let refusal = records.update(&old.own, None, NOW).await.unwrap_err().to_string();
        assert!(refusal.contains(&format!("{version}.json")), "{refusal}");
    }
}
