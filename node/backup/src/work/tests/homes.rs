//! Sites that share a location: who may create a name, and what a promotion passes on.

use super::fleet::{id, save, tenant, write_index};
use super::*;
use crate::homes::{ClusterView, HomeDuty, HomeRecords, OwnCluster, StandbyState, newest_backups};
use althing_admin::closure::Closure;
use althing_admin::homes::NameStanding::{
    Awaited, Conflict, Due, Elsewhere, Free, Here, Leaving, Peer, Reserved, Unloadable, Unrecorded,
};
use althing_admin::homes::{HomeReport, PromotionOrder};
use althing_admin::migration::{Departure, DeparturePhase};
use althing_admin::tenants::{PurgedTenant, TenantInfo, TenantList, TenantPhase};

const NOW: u64 = 1_000;

/// A cluster, and what its members list once it is bootstrapped.
struct Cluster {
    own: OwnCluster,
    list: Option<TenantList>,
    standbys: BTreeMap<String, StandbyState>,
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
            ..OwnCluster::default()
        };
        Self {
            own,
            list: None,
            standbys: BTreeMap::new(),
        }
    }

    fn promoted(mut self, from: &[u64]) -> Self {
        self.own.order = Some(PromotionOrder {
            from: from.iter().copied().map(id).collect(),
            to: self.own.id.clone(),
            force: true,
            ..PromotionOrder::default()
        });
        self
    }

    fn view(&self, now: u64) -> ClusterView<'_> {
        ClusterView {
            own: &self.own,
            list: self.list.as_ref(),
            standbys: &self.standbys,
            now,
        }
    }

    async fn duty(&self, storage: &Storage, name: &str) -> Option<HomeDuty> {
        let mut records = HomeRecords::new(storage);
        records.update(&self.view(NOW)).await.unwrap();
        records.table().duty(&self.own, self.list.as_ref()?.named(name)?)
    }

    fn follows(&mut self, name: &str, cluster: u64, through: i64) {
        self.has(&tenant(name, self.own.id.parse().unwrap(), 9).0, TenantPhase::Loading);
        let (cluster, through) = (id(cluster), Revision(through));
        self.standbys
            .insert(name.to_owned(), StandbyState::Loaded { cluster, through });
    }

    /// Does its part of a planned promotion.
    async fn close(&mut self, storage: &Storage, info: &TenantInfo, revision: i64) {
        let Some(HomeDuty::HandOver {
            generation,
            is_forced: false,
        }) = self.duty(storage, &info.name).await
        else {
            panic!("{} is not to be handed over", info.name);
        };
        let closure = Some(Closure {
            generation,
            operation: 1,
            closed_at: Some(NOW),
            saved_revision: Some(revision),
            unsaved_until: None,
        });
        self.has(
            &TenantInfo {
                closure,
                ..info.clone()
            },
            TenantPhase::Loading,
        );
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
        let contents = records.update(&self.view(NOW)).await.unwrap();
        records.table().report(&self.own, self.list.as_ref(), &contents)
    }

    /// Creates the keyspace closed, as the operator does. Returns whose backups the agent loads.
    async fn take(&mut self, storage: &Storage, name: &str) -> Result<String, BackupError> {
        let closed = tenant(name, self.own.id.parse().unwrap(), 9).0;
        self.has(&closed, TenantPhase::Loading);
        let mut records = HomeRecords::new(storage);
        records.update(&self.view(NOW)).await.unwrap();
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
async fn the_same_files_at_a_second_site_get_nothing() {
    let (storage, first, _) = first_day().await;
    let second = Cluster::declared(5, "cp", &[]).round(&storage).await;
    let standings = ["default", "blue", "new"].map(|name| second.standing(name));
    assert_eq!(standings, [Elsewhere(id(1)), Elsewhere(id(1)), Reserved]);
    let others = Vec::from_iter(second.other_homes.iter().map(|one| (&one.cluster, one.keyspaces)));
    assert_eq!(others, [(&id(1), 2)]);
    assert_eq!(second.other_homes[0].name.as_deref(), Some("shop/cp"));

    let own = first.round(&storage).await;
    assert_eq!(["blue", "new"].map(|name| own.standing(name)), [Here, Free]);
    let peer = Cluster::declared(2, "next", &[1]).round(&storage).await;
    let standings = ["default", "blue", "new"].map(|name| peer.standing(name));
    assert_eq!(standings, [Free, Peer("cp".to_owned()), Free]);
}

#[tokio::test]
async fn of_two_clusters_that_create_a_name_by_outdated_reports_one_opens_it() {
    let create = |cluster: &mut Cluster| {
        let new = tenant("new", cluster.own.id.parse().unwrap(), 9).0;
        cluster.has(
            &TenantInfo {
                awaits_home: true,
                ..new
            },
            TenantPhase::Loading,
        );
    };
    let (storage, mut first, _) = first_day().await;
    let mut peer = Cluster::declared(2, "next", &[1]);
    [&mut first, &mut peer].into_iter().for_each(create);
    assert_eq!(peer.duty(&storage, "new").await, Some(HomeDuty::OpenEmpty));
    assert_eq!(first.duty(&storage, "new").await, None);

    let (storage, mut first, _) = first_day().await;
    let mut second = Cluster::declared(5, "cp", &[]).promoted(&[1]);
    second.round(&storage).await;
    [&mut first, &mut second].into_iter().for_each(create);
    assert_eq!(first.duty(&storage, "new").await, None);
    assert_eq!(second.duty(&storage, "new").await, Some(HomeDuty::OpenEmpty));
    assert!(matches!(
        first.duty(&storage, "new").await,
        Some(HomeDuty::Follow { .. })
    ));

    // It may have been opened, so its name is not free after a loss.
    let mut third = Cluster::declared(6, "cp", &[]).promoted(&[5]);
    third.list();
    assert_eq!(third.round(&storage).await.standing("new"), Due(None));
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
    assert_eq!(first.round(&storage).await.standing("blue"), Leaving(id(5)));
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
    assert_eq!(second.round(&storage).await.standing("late"), Elsewhere(id(1)));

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
    assert_eq!(third.round(&storage).await.standing("blue"), Leaving(id(7)));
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
        Awaited,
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
    records.update(&first.view(later - 1)).await.unwrap();
    assert_eq!(storage.names("_homes").await.unwrap(), before);
    records.update(&first.view(later)).await.unwrap();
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

const FORMAT_2: &str = r#"{"format":2,"founder":"0000000000000001","createdAt":900,"writtenAt":1000,"clusters":{
"0000000000000001":{"name":"cp","namespace":"shop","object":"object-1","createsNames":true},
"0000000000000005":{"name":"cp","namespace":"shop","object":"object-5","createsNames":false,
"order":{"from":["0000000000000001"],"to":"0000000000000005","keyspaces":[],"force":false,"id":"1"},
"spent":["0123456789abcdef"],"awaitsDefault":true,"standbyUntil":2000}},"tenants":{
"forced":{"holders":[{"cluster":"0000000000000001","uid":"0000000000000001-2"}],"state":"importing","generation":1,
"former":["0000000000000001"],"promotion":{"forced":{"to":"0000000000000005"}}},
"ordered":{"holders":[{"cluster":"0000000000000001","uid":"0000000000000001-3"}],"state":"serving","generation":4,"served":3,
"promotion":{"planned":{"to":"0000000000000005","phase":"ordered"}},"handedOverAt":7,"isConsented":true},
"ready":{"holders":[{"cluster":"0000000000000001","uid":"0000000000000001-4"}],"state":"serving","generation":2,
"promotion":{"planned":{"to":"0000000000000005","phase":{"ready":{"by":"0000000000000005"}}}}},
"released":{"holders":[{"cluster":"0000000000000001","uid":"0000000000000001-5"}],"state":"serving","generation":2,
"promotion":{"planned":{"to":"0000000000000005","phase":{"released":{"by":"0000000000000005","revision":9}}}}}},
"namesPromotion":{"planned":{"to":"0000000000000005","phase":"ordered"}}}"#;

#[tokio::test]
async fn each_format_opens_and_a_table_that_cannot_be_read_frees_no_name() {
    let (storage, [old, new]) = (in_memory(""), [1, 5].map(|number| Cluster::declared(number, "cp", &[])));
    let write = async |version: u64, json: String| {
        let path = format!("_homes/{version:020}.json");
        storage.write(&path, json.into()).await.unwrap();
    };
    write(7, FORMAT_1.to_owned()).await;
    let mut records = HomeRecords::new(&storage);
    let table = records.read().await.unwrap();
    assert!(
        ["blue", "default"]
            .iter()
            .all(|name| table.has_lost(&id(1), name) && !table.has_lost(&id(5), name))
    );
    let (old, new) = (old.round(&storage).await, new.round(&storage).await);
    assert_eq!(
        ["default", "new"].map(|name| old.standing(name)),
        [Elsewhere(id(5)), Reserved]
    );
    let standings = ["blue", "default", "moved", "purged"].map(|name| new.standing(name));
    assert_eq!(standings, [Due(None), Due(None), Due(None), Free]);
    assert!(matches!(new.standing("deleted"), Unloadable(_)));

    write(20, FORMAT_2.to_owned()).await;
    let written = serde_json::to_string(records.read().await.unwrap()).unwrap();
    assert_eq!(written, FORMAT_2.replace('\n', ""));
    for (version, json) in [
        (21, FORMAT_2.replacen(":2,", ":3,", 1)),
        (22, FORMAT_2[..99].to_owned()),
    ] {
        write(version, json).await;
        let refusal = records.read().await.unwrap_err().to_string();
        assert!(refusal.contains(&format!("{version}.json")), "{refusal}");
    }
}

/// Cluster 1 has closed `blue` at revision 9 for cluster 5, which has loaded revision 8.
async fn released() -> (Storage, Cluster, Cluster, TenantInfo) {
    let (storage, mut home, (blue, _)) = first_day().await;
    let mut standby = Cluster::declared(5, "cp", &[]).promoted(&[1]);
    standby.own.order.as_mut().unwrap().force = false;
    standby.follows("blue", 1, 8);
    standby.round(&storage).await;
    assert_eq!(home.duty(&storage, "blue").await, None, "it has not consented");
    home.own.order = home.round(&storage).await.request;
    assert_eq!(home.own.order, standby.own.order);
    home.close(&storage, &blue, 9).await;
    assert_eq!(home.round(&storage).await.standing("blue"), Leaving(id(5)));
    assert_eq!(standby.round(&storage).await.standing("blue"), Elsewhere(id(1)));
    (storage, home, standby, blue)
}

#[tokio::test]
async fn a_planned_promotion_takes_a_tenant_only_with_its_last_revision_and_then_cannot_be_undone() {
    let (storage, mut home, mut standby, _) = released().await;
    assert!(home.round(&storage).await.creates_names);
    standby.follows("blue", 1, 9);
    let duty = standby.duty(&storage, "blue").await;
    assert!(
        matches!(
            duty,
            Some(HomeDuty::Open {
                at_least: Revision(9),
                ..
            })
        ),
        "{duty:?}"
    );
    assert!(standby.round(&storage).await.creates_names);
    home.own.order = None;
    assert!(matches!(
        home.duty(&storage, "blue").await,
        Some(HomeDuty::Follow { .. })
    ));
    assert_eq!(
        home.round(&storage).await.standing("default"),
        Here,
        "it had no standby"
    );
}

#[tokio::test]
async fn either_site_a_failing_standby_or_its_replacement_undoes_a_planned_promotion_before_it_is_taken() {
    for undoer in ["home", "target", "replacement", "failure"] {
        let (storage, mut home, mut standby, _) = released().await;
        match undoer {
            "home" => home.own.order = None,
            "target" => standby.own.order = None,
            "replacement" => drop(Cluster::declared(6, "cp", &[]).promoted(&[5]).round(&storage).await),
            _ => drop(standby.standbys.insert("blue".to_owned(), StandbyState::Failed)),
        }
        standby.round(&storage).await;
        assert_eq!(home.duty(&storage, "blue").await, Some(HomeDuty::Reopen), "{undoer}");
        // Its closure is of an earlier generation, so it releases nothing.
        standby.follows("blue", 1, 9);
        for cluster in [&standby, &home, &standby] {
            cluster.round(&storage).await;
        }
        assert_eq!(
            standby.round(&storage).await.standing("blue"),
            Elsewhere(id(1)),
            "{undoer}"
        );
    }
}

#[tokio::test]
async fn an_order_of_one_tenant_leaves_the_others_and_the_names_and_acts_once() {
    let (storage, mut first, blue) = first_day().await;
    let only_blue = |mut cluster: Cluster| {
        cluster.own.order.as_mut().unwrap().keyspaces.insert("blue".to_owned());
        cluster
    };
    let mut second = only_blue(Cluster::declared(5, "cp", &[]).promoted(&[1]));
    assert_eq!(second.take(&storage, "blue").await, Ok(id(1)));
    let report = first.round(&storage).await;
    assert_eq!(
        ["blue", "default", "new"].map(|name| report.standing(name)),
        [Leaving(id(5)), Here, Free]
    );
    second.has(&blue.0, TenantPhase::Live);
    second.round(&storage).await;

    // The first has served on, and lacks the second's writes.
    first = only_blue(first.promoted(&[5]));
    assert!(matches!(
        first.duty(&storage, "blue").await,
        Some(HomeDuty::HandOver { is_forced: true, .. })
    ));
    first.has(&blue.0, TenantPhase::Loading);
    assert!(matches!(
        first.duty(&storage, "blue").await,
        Some(HomeDuty::Open { .. })
    ));
    assert_eq!(second.round(&storage).await.standing("blue"), Leaving(id(1)));
}

#[tokio::test]
async fn a_deletion_that_is_undone_after_a_forced_promotion_is_undone_at_the_new_home() {
    let (storage, mut first, blue) = first_day().await;
    first.has(&blue.0, TenantPhase::Deleted);
    first.round(&storage).await;
    let mut second = Cluster::declared(5, "cp", &[]);
    second.follows("blue", 1, 3);
    let duty = second.duty(&storage, "blue").await;
    assert!(matches!(duty, Some(HomeDuty::Follow { is_deleted: true, .. })));
    second = second.promoted(&[1]);
    assert!(matches!(second.duty(&storage, "blue").await, Some(HomeDuty::Adopt(_))));
    first.has(&blue.0, TenantPhase::Live);
    assert_eq!(first.round(&storage).await.standing("blue"), Leaving(id(5)));
    assert!(matches!(
        second.duty(&storage, "blue").await,
        Some(HomeDuty::Open { .. })
    ));

    // A deletion at the new home stands, although the first still serves.
    for phase in [TenantPhase::Live, TenantPhase::Deleted] {
        second.has(&blue.0, phase);
        second.round(&storage).await;
    }
    first.round(&storage).await;
    first.has(&blue.0, TenantPhase::Loading);
    let duty = first.duty(&storage, "blue").await;
    assert!(matches!(
        duty,
        Some(HomeDuty::Follow {
            is_deleted: true,
            was_forced: true,
            ..
        })
    ));
}

#[tokio::test]
async fn a_keyspace_that_is_born_closed_never_begins_empty_after_a_loss_unless_it_is_an_unused_default() {
    let (storage, mut first, _) = first_day().await;
    first.has(&tenant("imported", 1, 7).0, TenantPhase::Loading);
    assert_eq!(first.round(&storage).await.standing("imported"), Awaited);
    let mut other = Cluster::declared(5, "other", &[]);
    other.has(&tenant("default", 5, 1).0, TenantPhase::Loading);
    assert_eq!(
        other.duty(&storage, "default").await,
        Some(HomeDuty::Found { is_due: false })
    );
    other = other.promoted(&[1]);
    assert_eq!(
        other.duty(&storage, "default").await,
        Some(HomeDuty::Found { is_due: true })
    );
    let refusal = other.take(&storage, "imported").await.unwrap_err();
    assert!(refusal.to_string().contains("no full backup"), "{refusal}");
}
