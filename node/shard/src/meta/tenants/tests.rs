use super::*;
use crate::map::{ClusterClients, FeatureLevel, KeyspaceAccess, MemberRecord};
use althing_raft::ids::MemberId;

const BLUE: KeyspaceId = KeyspaceId(2);
const LOAD: KeyspaceId = KeyspaceId(3);
const UID: &str = "00000000000000c1-2";

#[derive(Clone, Default)]
struct Meta(MetaState, TenantRows);

type Request = fn(TenantMap<'_>) -> Result<TenantChange, TenantError>;

fn layout() -> KeyspaceSpec {
    KeyspaceSpec {
        shards: 1,
        port: Some(2479),
        ..KeyspaceSpec::default()
    }
}

fn rollback(replaces: KeyspaceId, holder: &str) -> LoadSpec {
    LoadSpec {
        keyspace: "blue".to_owned(),
        replaces: Some(replaces),
        key: "key".to_owned(),
        order: Some(("before".to_owned(), holder.to_owned())),
        ..LoadSpec::default()
    }
}

impl Meta {
    /// With `blue`, as an earlier release has created it.
    fn new() -> Self {
        let mut meta = Self::default();
        let member = MemberRecord {
            features: FeatureLevel::CURRENT,
            ..MemberRecord::default()
        };
        meta.0
            .apply(&meta.0.initial_map(&[(MemberId(1), member)].into()).unwrap());
        meta.run(|map| Ok(map.state.put_keyspace("blue", &layout())?.into()));
        meta
    }

    fn closed() -> (Self, ClosedShards) {
        let mut meta = Self::new();
        meta.run(|map| map.put_order("blue", "before", "a", None));
        meta.run(|map| map.stage(&rollback(BLUE, "a"), |_| false));
        meta.run(|map| map.end_load(LOAD, 7));
        meta.run(|map| map.freeze(LOAD, false));
        meta.run(|map| map.close(LOAD));
        let closed = ClosedShards::All(meta.0.keyspaces[&BLUE].frozen.unwrap());
        (meta, closed)
    }

    fn map(&self) -> TenantMap<'_> {
        TenantMap::new(&self.0, &self.1, 0xc1)
    }

    /// Also does the scheduler's part.
    fn run(&mut self, request: impl Fn(TenantMap<'_>) -> Result<TenantChange, TenantError>) {
        request(self.map()).unwrap().apply_to(&mut self.0, &mut self.1);
        self.0
            .keyspaces
            .retain(|_, record| std::mem::replace(&mut record.state, KeyspaceState::Active) != KeyspaceState::Dropping);
    }
}

#[test]
fn credentials_for_an_empty_keyspace_stay_good_through_a_restore_into_it_and_a_rollback() {
    const RESTORED: &str = "00000000000000aa-9";
    let mut meta = Meta::new();
    for (replaces, uid) in [(BLUE, Some(RESTORED.to_owned())), (LOAD, None)] {
        let (load, spec) = (
            KeyspaceId(replaces.0 + 1),
            LoadSpec {
                uid,
                order: None,
                ..rollback(replaces, "")
            },
        );
        meta.run(|map| map.stage(&spec, |_| false));
        meta.run(|map| map.end_load(load, 7));
        meta.run(|map| map.freeze(load, false));
        meta.run(|map| map.close(load));
        let closed = ClosedShards::All(meta.0.keyspaces[&replaces].frozen.unwrap());
        meta.run(|map| map.swap(load, closed));
        let tenant = meta.map().tenant(load);
        assert_eq!(tenant.uid, RESTORED);
        assert!(tenant.has_had(UID) && tenant.has_had(RESTORED) && !tenant.has_had("00000000000000c1-3"));
    }
}

fn with_own_ca() -> KeyspaceSpec {
    KeyspaceSpec {
        client_authorities: Some("own".to_owned()),
        ..layout()
    }
}

#[test]
fn the_level_closes_new_tenants_and_those_with_a_ca_and_leaves_the_others_to_the_clusters_clients() {
    let (mut meta, [green, red]) = (Meta::new(), [3, 4].map(KeyspaceId));
    let without_port = |spec| KeyspaceSpec { port: None, ..spec };
    meta.run(|map| map.put_keyspace("green", &without_port(with_own_ca()), false, None));
    assert!(meta.map().admits_cluster_clients(green) && !meta.map().needs_own_certificate(green));
    let closed = KeyspaceSpec {
        access: Some(KeyspaceAccess::default()),
        ..layout()
    };
    let early = meta.map().put_keyspace("blue", &closed, false, None);
    assert!(matches!(early, Err(TenantError::NotNow(_))));

    meta.run(|map| Ok(map.raise_level()));
    meta.run(|map| map.put_keyspace("red", &without_port(layout()), false, None));
    meta.run(|map| map.put_keyspace("blue", &layout(), false, None));
    let all = [KeyspaceId::FIRST, BLUE, green, red];
    assert_eq!(
        all.map(|id| meta.map().admits_cluster_clients(id)),
        [true, true, false, false]
    );
    assert_eq!(
        all.map(|id| meta.map().needs_own_certificate(id)),
        [false, false, true, false]
    );
    meta.run(|map| map.put_keyspace("green", &without_port(layout()), false, None));
    assert!(
        !meta.map().admits_cluster_clients(green),
        "the loss of its CA opens nothing"
    );
}

#[test]
fn a_keyspaces_access_is_read_and_written_as_recorded() {
    let recorded =
        r#"{"clusterClients":"Refused","ownAuthoritiesOnly":true,"recipients":["blue/etcd"],"declaredBy":"7f3a"}"#;
    let access: KeyspaceAccess = serde_json::from_str(recorded).unwrap();
    assert_eq!(serde_json::to_string(&access).unwrap(), recorded);
}

#[test]
fn access_outlives_a_request_without_it_and_a_rollback_and_comes_along_with_a_new_tenants_load() {
    let (mut meta, closed) = Meta::closed();
    meta.run(|map| Ok(map.raise_level()));
    let access = Some(KeyspaceAccess {
        cluster_clients: ClusterClients::Refused,
        own_authorities_only: true,
        recipients: Some(vec!["blue/etcd".to_owned()]),
        declared_by: Some("7f3a".to_owned()),
    });
    let declared = KeyspaceSpec {
        access: access.clone(),
        ..with_own_ca()
    };
    meta.run(|map| map.put_keyspace("blue", &declared, false, None));
    meta.run(|map| map.put_keyspace("blue", &with_own_ca(), false, None));
    assert!(meta.map().needs_own_certificate(LOAD));
    meta.run(|map| map.swap(LOAD, closed));
    assert_eq!(meta.0.keyspaces[&LOAD].access, access);
    assert!(!meta.map().admits_named_clients(LOAD));

    let (arrival, id) = (
        LoadSpec {
            keyspace: "green".to_owned(),
            key: "key".to_owned(),
            layout: KeyspaceSpec { port: None, ..declared },
            ..LoadSpec::default()
        },
        KeyspaceId(4),
    );
    meta.run(|map| map.stage(&arrival, |_| false));
    meta.run(|map| map.end_load(id, 7));
    meta.run(|map| map.swap(id, ClosedShards::Unknown));
    assert_eq!(meta.0.keyspaces[&id].access, access);
}

#[test]
fn a_swap_keeps_uid_and_present_settings_and_spends_its_order_for_the_names_next_tenant_too() {
    let (mut meta, closed) = Meta::closed();
    let edited = KeyspaceSpec {
        client_authorities: Some("new".to_owned()),
        ..layout()
    };
    meta.run(|map| map.put_keyspace("blue", &edited, false, None));
    assert!(meta.map().swap(LOAD, ClosedShards::Unknown).is_err());
    meta.run(|map| map.swap(LOAD, closed));
    assert_eq!(meta.map().find(UID), Ok(LOAD));
    assert!(
        meta.map()
            .put_keyspace("blue", &edited, false, None)
            .unwrap()
            .is_empty()
    );
    let floor = meta.map().tenant(LOAD).term_floor;

    meta.run(|map| map.delete(UID, 0, 0));
    meta.run(|map| Ok(map.advance_deletion(LOAD, map.awaited_close(LOAD), 0)));
    meta.run(|map| map.put_keyspace("blue", &layout(), false, None));
    let next = KeyspaceId(4);
    assert!(meta.map().find(UID).is_err() && meta.map().tenant(next).term_floor > floor && floor > 0);
    for holder in ["a", "b"] {
        meta.run(|map| map.put_order("blue", "before", holder, None));
        let staged = meta.map().stage(&rollback(next, holder), |_| true);
        assert!(matches!(staged, Err(TenantError::Invalid(_))));
    }
}

#[test]
fn every_way_back_excludes_the_swap_also_after_another_close() {
    let ways: [Request; 7] = [
        |map| Ok(map.thaw(LOAD, map.load(LOAD)?.freeze.unwrap())),
        |map| Ok(map.state.thaw_keyspace("blue")?.into()),
        |map| map.freeze(LOAD, false),
        |map| Ok(map.cancel_load(LOAD, None, 0)),
        |map| map.put_order("blue", "before", "a", Some(OrderOutcome::Failed)),
        |map| map.delete(UID, 0, 60),
        |map| {
            let key = "other".to_owned();
            map.stage(
                &LoadSpec {
                    key,
                    ..rollback(BLUE, "a")
                },
                |_| true,
            )
        },
    ];
    for (number, way) in ways.into_iter().enumerate() {
        let (mut meta, closed) = Meta::closed();
        meta.run(way);
        assert!(meta.map().swap(LOAD, closed).is_err(), "{number}");
        meta.run(|map| map.undelete(UID));
        assert_ne!(meta.0.keyspaces[&BLUE].frozen.map(ClosedShards::All), Some(closed));
        meta.run(|map| Ok(map.freeze(LOAD, false).unwrap_or_default()));
        meta.run(|map| Ok(map.close(LOAD).unwrap_or_default()));
        assert!(meta.map().swap(LOAD, closed).is_err(), "{number}");
    }
}

#[test]
fn a_deleted_tenant_keeps_name_and_port_until_it_is_closed_and_due_or_its_shards_are_given_up() {
    for (is_closed, purged_at) in [(true, 200), (false, 260)] {
        let mut meta = Meta::new();
        meta.run(|map| map.delete(UID, 100, 100));
        meta.run(|map| map.delete(UID, 150, 100));
        let closed = meta.map().awaited_close(BLUE).filter(|_| is_closed);
        meta.run(|map| Ok(map.advance_deletion(BLUE, closed, purged_at - 1)));
        for name in ["blue", "green"] {
            assert!(meta.map().put_keyspace(name, &layout(), false, None).is_err());
        }
        assert!(meta.map().undelete(UID).is_ok());
        meta.run(|map| Ok(map.advance_deletion(BLUE, None, purged_at)));
        assert!(meta.map().undelete(UID).is_err());
    }
}

#[test]
fn a_deleted_tenant_is_never_purged_while_silent_members_may_serve_it() {
    for (silent, is_closed, is_purged) in [([2, 3], false, false), ([2, 3], true, true), ([3, 4], false, true)] {
        let (mut meta, silent) = (Meta::new(), silent.map(MemberId).into());
        let shard = meta.0.shards.values_mut().next().unwrap();
        (shard.keyspace, shard.replicas) = (BLUE, [1, 2, 3].map(MemberId).into());
        meta.run(|map| map.delete(UID, 0, 0));
        let closed = meta.map().awaited_close(BLUE).filter(|_| is_closed);
        meta.run(|map| Ok(map.advance_deletion_without(&silent, BLUE, closed, u64::MAX)));
        assert_eq!(meta.map().find(UID).is_err(), is_purged, "{silent:?}");
    }
}

#[test]
fn a_deleted_tenant_that_an_earlier_release_has_thawed_is_not_purged() {
    let mut meta = Meta::new();
    meta.run(|map| map.delete(UID, 0, 100));
    meta.run(|map| Ok(map.state.thaw_keyspace("blue")?.into()));
    meta.run(|map| Ok(map.advance_deletion(BLUE, None, 1_000)));
    assert_eq!(
        (meta.map().find(UID), meta.map().check_visible("blue")),
        (Ok(BLUE), Ok(()))
    );
}

#[test]
fn an_upgrade_gives_uids_that_outlive_the_clusters_id() {
    let mut meta = Meta::new();
    meta.run(|map| Ok(map.upkeep(0, || Some("secret".to_owned()))));
    assert!(meta.map().upkeep(0, || unreachable!()).is_empty());
    assert_eq!(TenantMap::new(&meta.0, &meta.1, 0xc2).find(UID), Ok(BLUE));
    assert!(!format!("{:?}", meta.1).contains("secret"));
}

#[test]
fn the_level_rises_with_the_last_member_and_one_that_joins_without_a_report_does_not_lower_it() {
    let mut meta = Meta::new();
    let level_beside = |meta: &mut Meta, id, features| {
        let member = MemberRecord {
            features,
            ..MemberRecord::default()
        };
        meta.0.members.insert(MemberId(id), member);
        meta.run(|map| Ok(map.raise_level()));
        meta.map().level()
    };
    assert!(level_beside(&mut meta, 2, FeatureLevel::OLDEST_PEER) < FeatureLevel::CLOSED);
    assert_eq!(level_beside(&mut meta, 2, FeatureLevel::CLOSED), FeatureLevel::CLOSED);
    assert_eq!(
        level_beside(&mut meta, 3, FeatureLevel::default()),
        FeatureLevel::CLOSED
    );
    meta.run(|map| {
        map.stage(
            &LoadSpec {
                order: None,
                ..rollback(BLUE, "a")
            },
            |_| false,
        )
    });
    assert!(meta.map().load(LOAD).is_ok());
}

#[test]
fn a_member_that_joins_and_never_reports_changes_nothing_for_a_deletion_or_a_load_before_the_level_has_risen() {
    let mut meta = Meta::new();
    meta.0.members.insert(MemberId(2), MemberRecord::default());
    meta.run(|map| Ok(map.raise_level()));
    assert!(meta.map().level() < FeatureLevel::OLDEST_PEER);
    let load = LoadSpec {
        order: None,
        ..rollback(BLUE, "a")
    };
    meta.run(|map| map.stage(&load, |_| false));
    assert!(meta.map().tenant(LOAD).term_floor > 0);
    meta.run(|map| map.delete(UID, 0, 0));
    assert!(matches!(
        meta.map().tenant(BLUE).state,
        TenantState::Deleted { is_closed: false, .. }
    ));
}

fn load_of_default(replaces: KeyspaceId) -> LoadSpec {
    LoadSpec {
        keyspace: "default".to_owned(),
        order: None,
        ..rollback(replaces, "")
    }
}

#[test]
fn loads_of_default_make_no_tenant_and_leave_it_undeletable() {
    let mut meta = Meta::default();
    let members = [(MemberId(1), MemberRecord::default())].into();
    meta.run(|map| Ok(TenantChange::founding(map.state.initial_map(&members)?)));
    let (spec, uid) = (
        load_of_default(KeyspaceId::FIRST),
        meta.map().tenant(KeyspaceId::FIRST).uid,
    );
    let moved = LoadSpec {
        is_move: true,
        ..spec.clone()
    };
    assert!(matches!(
        meta.map().stage(&moved, |_| false),
        Err(TenantError::Invalid(_))
    ));
    meta.run(|map| map.stage(&spec, |_| false));
    meta.run(|map| Ok(map.cancel_load(KeyspaceId(2), None, 0)));
    assert_eq!(meta.0.default_keyspace(), KeyspaceId::FIRST);
    meta.run(|map| map.stage(&spec, |_| false));
    meta.run(|map| map.end_load(LOAD, 7));
    meta.run(|map| map.freeze(LOAD, false));
    meta.run(|map| map.close(LOAD));
    let closed = ClosedShards::All(meta.0.keyspaces[&KeyspaceId::FIRST].frozen.unwrap());
    meta.run(|map| map.swap(LOAD, closed));

    let map = meta.map();
    assert_eq!((meta.0.default_keyspace(), &map.tenant(LOAD).uid), (LOAD, &uid));
    assert!(!meta.0.has_had_tenants() && map.admits_cluster_clients(LOAD));
    assert_eq!(map.undeclared_hosts(), UndeclaredHosts::ServedUntilTenant);
    assert!(map.delete(&uid, 0, 0).is_err() && map.delete(&uid, 60, 0).is_err());
    let stored = r#"{"nextGroup":2,"nextKeyspace":4,"nextOperation":2,"defaultLoads":2}"#;
    assert_eq!(serde_json::from_str::<Counters>(stored).unwrap(), meta.0.counters);
    meta.run(|map| map.put_keyspace("blue", &layout(), false, None));
    assert!(meta.0.has_had_tenants());
}

#[test]
fn default_is_loaded_in_place_below_the_level_and_by_a_stage_from_then_on() {
    let mut meta = Meta::new();
    let stage: Request = |map| map.stage(&load_of_default(KeyspaceId::FIRST), |_| false);
    let rows = |meta: &Meta| meta.map().in_place_rows(&crate::scheduler::Observed::default());
    assert_eq!(rows(&meta), InPlaceRows::None);
    meta.0.keyspaces.get_mut(&KeyspaceId::FIRST).unwrap().loading = true;
    assert_eq!(rows(&meta), InPlaceRows::Unreported);
    assert!(matches!(stage(meta.map()), Err(TenantError::Invalid(_))));
    meta.run(|map| Ok(map.raise_level()));
    assert_eq!(rows(&meta), InPlaceRows::None);
    meta.run(stage);
}

#[test]
fn the_level_waits_only_for_a_load_in_place_that_has_rows_and_goes_on() {
    use InPlaceRows::{Bytes, None, Unreported};
    let mut load = InPlaceProgress::default();
    for (seconds, rows, holds) in [
        (0, Unreported, true),
        (1, None, false),
        (2, Bytes(10), true),
        (601, Bytes(10), true),
        (602, Bytes(10), false),
        (603, Bytes(11), true),
        (604, Unreported, true),
        (1204, Unreported, false),
    ] {
        let now = althing_raft::ids::Now::default().after(std::time::Duration::from_secs(seconds));
        let expiry = std::time::Duration::from_secs(600);
        assert_eq!(load.holds_level(rows, now, expiry), holds, "{seconds}");
    }
}

#[test]
fn a_new_cluster_has_this_releases_level_before_any_member_has_reported() {
    let mut meta = Meta::default();
    let members = [(MemberId(1), MemberRecord::default())].into();
    meta.run(|map| Ok(TenantChange::founding(map.state.initial_map(&members)?)));
    assert_eq!(meta.map().level(), FeatureLevel::CURRENT);
    let mut recorded = TenantRows::default();
    recorded
        .set(b"tenants/level", Some(br#"{"format":1,"level":8}"#))
        .unwrap();
    assert_eq!(recorded.level(), FeatureLevel::CLOSED);
}

#[test]
fn undeclared_hosts_end_with_the_first_tenant_and_not_with_a_test_or_a_stage() {
    let mut empty = Meta::default();
    let members = [(MemberId(1), MemberRecord::default())].into();
    empty.run(|map| Ok(TenantChange::founding(map.state.initial_map(&members)?)));
    let without_port = KeyspaceSpec { port: None, ..layout() };
    empty.run(|map| map.put_keyspace("default", &without_port, false, None));
    empty.run(|map| map.put_keyspace("restore-test", &without_port, true, None));
    let spec = LoadSpec {
        layout: layout(),
        replaces: None,
        order: None,
        ..rollback(BLUE, "a")
    };
    let mut loaded = empty.clone();
    loaded.run(|map| map.stage(&spec, |_| false));
    loaded.run(|map| map.end_load(LOAD, 7));
    assert_eq!(loaded.map().undeclared_hosts(), UndeclaredHosts::ServedUntilTenant);
    assert!(loaded.map().close_unused_hosts().is_empty());
    loaded.run(|map| map.swap(LOAD, ClosedShards::Unknown));
    assert_eq!(loaded.map().undeclared_hosts(), UndeclaredHosts::Refused);

    empty.run(|map| map.put_keyspace("blue", &layout(), false, None));
    assert_eq!(empty.map().undeclared_hosts(), UndeclaredHosts::Refused);
    empty.0.keyspaces.retain(|id, _| *id == KeyspaceId::FIRST);
    assert_eq!(empty.map().undeclared_hosts(), UndeclaredHosts::Refused);
}

#[test]
fn neither_an_upgrade_nor_a_further_tenant_ends_undeclared_hosts_beside_earlier_tenants() {
    let mut meta = Meta::new();
    assert_eq!(meta.map().undeclared_hosts(), UndeclaredHosts::ServedUntilUpgrade);
    assert!(meta.map().close_unused_hosts().is_empty());
    meta.run(|map| Ok(map.raise_level()));
    meta.run(|map| map.put_keyspace("green", &KeyspaceSpec { port: None, ..layout() }, false, None));
    assert_eq!(meta.map().undeclared_hosts(), UndeclaredHosts::ServedUntilUnused);
    meta.run(|map| Ok(map.close_unused_hosts()));
    assert_eq!(meta.map().undeclared_hosts(), UndeclaredHosts::Refused);

    let mut recorded = TenantRows::default();
    let row = br#"{"format":1,"refusesUndeclared":true}"#;
    recorded.set(b"tenants/hosts", Some(row)).unwrap();
    assert!(recorded.refuses_undeclared_hosts());
}

#[test]
fn rows_of_format_1_are_read_and_written_as_recorded() {
    let (mut rows, mut written) = (TenantRows::default(), TenantChange::default());
    let lines = include_str!("format-1.txt").lines();
    let recorded = BTreeMap::from_iter(lines.map(|line| line.split_once(' ').unwrap()));
    for (key, value) in &recorded {
        rows.set(key.as_bytes(), Some(value.as_bytes())).unwrap();
    }
    rows.all().for_each(|(id, tenant)| written.put_tenant(id, Some(tenant)));
    rows.orders().for_each(|order| written.put_order(order));
    written.put_platform_token(rows.platform_token().unwrap().to_owned());
    let recorded = recorded
        .into_iter()
        .map(|(key, value)| (key.into(), Some(value.into())));
    assert_eq!(written.rows, recorded.collect());
    let newer = rows.set(b"tenants/keyspaces/2", Some(br#"{"format":2}"#));
    assert!(matches!(newer, Err(MetaError::Format { .. })));
}

impl Meta {
    fn leaving() -> (Self, u64) {
        let mut meta = Self::new();
        meta.run(|map| map.begin_departure("blue", UID, "00000000000000c2-5", "next", 0));
        let operation = meta.map().departure("blue").unwrap().unwrap().operation;
        assert!(meta.map().hand_over("blue", operation).is_empty(), "it is not closed");
        meta.run(|map| Ok(map.close_departure("blue", operation)));
        (meta, operation)
    }
}

#[test]
fn a_thaw_excludes_the_handover_also_after_another_freeze() {
    let (mut meta, operation) = Meta::leaving();
    meta.run(|map| Ok(map.thaw_departure("blue", operation)));
    meta.run(|map| map.begin_departure("blue", UID, "00000000000000c2-5", "next", 0));
    assert!(
        meta.map().close_departure("blue", operation).is_empty() && meta.map().hand_over("blue", operation).is_empty()
    );
}

#[test]
fn a_freeze_that_has_outlasted_a_loss_of_its_cluster_ends_only_when_told() {
    let mut meta = Meta::new();
    meta.run(|map| map.begin_departure("blue", UID, "00000000000000c2-5", "next", 1_000));
    let (map, frozen) = (meta.map(), meta.map().departure("blue").unwrap().unwrap());
    let expires = |now| !map.expire_departure("blue", frozen.operation, now).is_empty();
    assert_eq!(
        [0, 995, 1_010, 1_029, 1_030].map(expires),
        [false, true, true, true, false]
    );
    assert!(!map.thaw_departure("blue", frozen.operation).is_empty());
    let mut row = serde_json::to_value(frozen).unwrap();
    row.as_object_mut().unwrap().remove("frozenAt").unwrap();
    let timeless: DepartureRecord = serde_json::from_value(row).unwrap();
    assert!(!timeless.is_in_doubt(1 << 40));
}

#[test]
fn a_cluster_remembers_the_highest_keyspace_whose_departure_it_has_forgotten() {
    const KEY: &[u8] = b"tenants/migrations/forgotten";
    for (before, highest) in [(None, BLUE), (Some(r#"{"format":1,"highestId":9}"#), KeyspaceId(9))] {
        let (mut meta, operation) = Meta::leaving();
        meta.1.set(KEY, before.map(str::as_bytes)).unwrap();
        meta.run(|map| Ok(map.hand_over("blue", operation)));
        meta.run(|map| Ok(map.confirm_departure("blue", operation, 0)));
        meta.run(|map| map.forget_departure("blue", operation));
        assert_eq!(meta.map().highest_forgotten(), Ok(Some(highest)));
        assert_eq!(
            meta.1.migrations[KEY],
            format!(r#"{{"format":1,"highestId":{highest}}}"#)
        );
        assert_eq!(meta.map().departures().count(), 0);
    }
}

#[test]
fn a_tenant_that_is_handed_over_keeps_its_keys_until_it_has_arrived_and_returns_only_by_a_move() {
    let (mut meta, operation) = Meta::leaving();
    meta.run(|map| Ok(map.hand_over("blue", operation)));
    let map = meta.map();
    assert!(map.thaw_departure("blue", operation).is_empty() && map.advance_deletion(BLUE, None, 1 << 40).is_empty());
    assert!(
        map.undelete(UID).is_err()
            && map.delete(UID, 0, 0).is_err()
            && map.forget_departure("blue", operation).is_err()
    );

    meta.run(|map| Ok(map.confirm_departure("blue", operation, 0)));
    meta.run(|map| map.put_order("blue", "return", "mover", None));
    meta.run(|map| Ok(map.advance_deletion(BLUE, None, 60)));
    let back = |is_move| LoadSpec {
        replaces: None,
        order: Some(("return".to_owned(), "mover".to_owned())),
        layout: layout(),
        uid: Some(UID.to_owned()),
        is_move,
        ..rollback(BLUE, "")
    };
    assert!(
        meta.map().put_keyspace("blue", &layout(), false, None).is_err()
            && meta.map().stage(&back(false), |_| false).is_err()
    );
    meta.run(|map| map.stage(&back(true), |_| false));
    meta.run(|map| map.end_load(LOAD, 7));
    let unprepared = meta.map().swap(LOAD, ClosedShards::Unknown);
    assert!(unprepared.is_err(), "its source may still serve");
    meta.run(|map| map.prepare(LOAD, "note", None));
    meta.run(|map| map.swap(LOAD, ClosedShards::Unknown));
    assert_eq!(
        (meta.map().find(UID), meta.map().departure("blue")),
        (Ok(LOAD), Ok(None))
    );
    assert_eq!(meta.map().tenant(LOAD).moved_in(), Some(7));
    meta.run(|map| map.put_order("blue", "before", "b", None));
    meta.run(|map| map.stage(&rollback(LOAD, "b"), |_| false));
    let staged = KeyspaceId(LOAD.0 + 1);
    meta.run(|map| map.end_load(staged, 20));
    assert_eq!(
        meta.map().tenant(staged).moved_in(),
        Some(7),
        "no backup may have recorded the move yet, and a rollback is none"
    );
}

#[test]
fn a_prepared_load_keeps_its_name_and_port_until_it_is_swapped_or_released() {
    let (mut meta, port) = (Meta::new(), |port| KeyspaceSpec { port, ..layout() });
    let green = |key: &str| LoadSpec {
        keyspace: "green".to_owned(),
        key: key.to_owned(),
        replaces: None,
        layout: port(None),
        ..rollback(BLUE, "a")
    };
    meta.run(|map| map.put_order("green", "before", "a", None));
    meta.run(|map| map.stage(&green("first"), |_| false));
    assert!(
        meta.map().prepare(LOAD, "note", Some(&layout())).is_err(),
        "blue has the port"
    );
    meta.run(|map| map.prepare(LOAD, "note", Some(&port(Some(3000)))));
    meta.run(|map| map.end_load(LOAD, 7));
    let map = meta.map();
    assert!(map.cancel_load(LOAD, None, 0).is_empty() && map.release(LOAD).unwrap().is_empty());
    let refused = [
        map.prepare(LOAD, "another", None),
        map.stage(&green("second"), |_| true),
        map.put_order("green", "before", "a", Some(OrderOutcome::Failed)),
        map.put_keyspace("green", &port(None), false, None),
        map.put_keyspace("red", &port(Some(3000)), false, None),
    ];
    assert_eq!(refused.map(|outcome| outcome.is_err()), [true; 5]);
    assert!(map.swap(LOAD, ClosedShards::Unknown).is_ok());
    meta.run(|map| map.abort(LOAD));
    assert!(meta.map().swap(LOAD, ClosedShards::Unknown).is_err());
    meta.run(|map| map.release(LOAD));
    meta.run(|map| map.put_keyspace("green", &port(Some(3000)), false, None));
}

#[test]
fn a_departure_in_format_1_keeps_the_time_of_its_freeze() {
    let row = r#"{"format":1,"keyspace":"red","id":7,"uid":"u","to":"t","toName":"next","operation":9,"state":"Frozen","frozenAt":1000}"#;
    let departure: DepartureRecord = crate::meta::rows::decode(b"", row.as_bytes()).unwrap();
    assert_eq!([1_000, 2_000].map(|now| departure.is_in_doubt(now)), [false, true]);
    assert_eq!(crate::meta::rows::encode(&departure), row);
}

#[test]
fn the_rows_of_migrations_in_format_1_are_read() {
    let mut meta = Meta::new();
    let departure =
        r#"{"format":1,"keyspace":"red","id":7,"uid":"u","to":"t","toName":"next","operation":9,"state":"Moved"}"#;
    let preparation = r#"{"format":1,"note":"n","isAborted":true}"#;
    meta.1
        .set(b"tenants/migrations/departures/red", Some(departure.as_bytes()))
        .unwrap();
    meta.1
        .set(b"tenants/migrations/preparations/3", Some(preparation.as_bytes()))
        .unwrap();
    assert_eq!(
        crate::meta::rows::encode(&meta.map().departures().next().unwrap()),
        departure
    );
    assert_eq!(
        crate::meta::rows::encode(&meta.map().preparation(LOAD).unwrap().unwrap()),
        preparation
    );
}

#[test]
fn a_purged_tenant_is_erased_once_each_member_has_said_so_and_is_listed_for_a_week() {
    let (mut meta, [one, two]) = (Meta::new(), [1, 2].map(MemberId));
    meta.0.members.insert(two, meta.0.members[&one].clone());
    meta.run(|map| map.delete(UID, 100, 0));
    let closed = meta.0.keyspaces[&BLUE].frozen;
    meta.run(|map| Ok(map.advance_deletion(BLUE, closed, 100)));
    meta.run(|map| Ok(map.upkeep(100, || None)));
    let listed = |meta: &Meta| {
        let map = meta.map();
        Vec::from_iter(
            map.purged()
                .map(|record| (map.unerased(record).count(), record.erased_at)),
        )
    };
    assert_eq!((listed(&meta), meta.1.erasure_due_at(one)), (vec![(2, None)], None));
    meta.run(|map| Ok(map.begin_erasures(&map.due_erasures(100))));
    let version = meta.1.erasure_due_at(one).unwrap();
    meta.run(|map| Ok(map.advance_erasures(&[(one, version), (two, version - 1)].into(), 110)));
    assert_eq!(listed(&meta), [(1, None)]);
    assert_eq!(
        [one, two].map(|member| meta.1.erasure_due_at(member)),
        [None, Some(version)]
    );
    // The first one has restarted.
    meta.run(|map| Ok(map.advance_erasures(&[(one, 0), (two, version)].into(), 120)));
    assert_eq!(
        (listed(&meta), meta.1.erasure_due_at(one)),
        (vec![(0, Some(120))], None)
    );
    assert!(meta.map().advance_erasures(&BTreeMap::new(), 7 * 86_400).is_empty());
    meta.run(|map| Ok(map.advance_erasures(&BTreeMap::new(), 8 * 86_400)));
    assert_eq!(listed(&meta), []);
}

#[test]
fn what_a_rollback_leaves_is_erased_within_the_hour_and_is_in_no_list() {
    let (mut meta, closed) = Meta::closed();
    meta.run(|map| map.swap(LOAD, closed));
    meta.run(|map| Ok(map.upkeep(0, || None)));
    assert_eq!([0, 1_800].map(|now| meta.map().due_erasures(now)), [vec![], vec![BLUE]]);
    meta.run(|map| Ok(map.begin_erasures(&[BLUE])));
    let version = meta.1.erasure_due_at(MemberId(1)).unwrap();
    meta.run(|map| Ok(map.advance_erasures(&[(MemberId(1), version)].into(), 1_900)));
    assert_eq!(
        (meta.map().purged().count(), meta.1.erasure_due_at(MemberId(1))),
        (0, None)
    );
}

#[test]
fn the_history_policies_of_a_keyspace_keep_their_stored_form() {
    for compaction in [
        r#""byClients""#,
        r#""required""#,
        r#"{"millis":300000}"#,
        r#"{"revisions":9}"#,
    ] {
        let policy = format!(r#"{{"compaction":{compaction},"progressIntervalMillis":5000}}"#);
        let stored = format!(r#"{{"declared":{policy},"inherited":{policy}}}"#);
        let read: crate::map::KeyspaceHistory = serde_json::from_str(&stored).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), stored);
    }
}

#[test]
fn a_new_keyspace_that_awaits_its_home_opens_empty_unless_a_load_is_meant_for_it() {
    const GREEN: KeyspaceId = KeyspaceId(3);
    let green = |loading| KeyspaceSpec {
        loading,
        port: None,
        ..layout()
    };
    let mut meta = Meta::new();
    let mut upgrading = meta.clone();
    upgrading.run(|map| map.put_awaiting_home("green", &green(false)));
    assert!(!upgrading.0.keyspaces[&GREEN].loading);

    meta.run(|map| Ok(map.raise_level()));
    meta.run(|map| map.put_awaiting_home("blue", &layout()));
    for _ in 0..2 {
        meta.run(|map| map.put_awaiting_home("green", &green(false)));
    }
    assert!(!meta.0.keyspaces[&BLUE].loading && meta.0.keyspaces[&GREEN].loading);
    let (mut restored, mut followed) = (meta.clone(), meta.clone());
    restored.run(|map| map.put_keyspace("green", &green(true), false, None));
    let load = LoadSpec {
        keyspace: "green".to_owned(),
        order: None,
        ..rollback(GREEN, "")
    };
    followed.run(|map| map.stage(&load, |_| false));
    for (mut meta, stays_closed) in [(meta, false), (restored, true), (followed, true)] {
        meta.run(|map| Ok(map.open(GREEN)));
        assert_eq!(meta.0.keyspaces[&GREEN].loading, stays_closed);
    }
}

fn frozen_for_closure() -> (Meta, u64) {
    let mut meta = Meta::new();
    meta.run(|map| Ok(map.raise_level()));
    meta.run(|map| map.begin_closure(BLUE, 4, false));
    let operation = meta.map().closure(BLUE).unwrap().operation;
    (meta, operation)
}

#[test]
fn a_fence_takes_over_an_earlier_freeze_and_ends_closed_when_it_is_abandoned() {
    let (mut meta, operation) = frozen_for_closure();
    assert!(meta.map().begin_closure(BLUE, 3, true).is_err());
    meta.run(|map| map.begin_closure(BLUE, 5, true));
    assert!(meta.map().begin_closure(BLUE, 4, false).is_err());
    assert_eq!(
        serde_json::to_string(&meta.map().tenant(BLUE).closure).unwrap(),
        format!(r#"{{"generation":5,"operation":{operation},"closedAt":null,"savedRevision":null,"isFenced":true}}"#)
    );
    meta.run(|map| map.abandon_closure(BLUE, operation, 100));
    let closure = meta.map().closure(BLUE).unwrap();
    assert!(meta.0.keyspaces[&BLUE].loading && closure.unsaved_until().is_some());
    assert_eq!(closure.generation, 5);
}

#[test]
fn a_closure_ends_only_within_its_freeze_and_yields_only_to_its_generation() {
    let (mut late, operation) = frozen_for_closure();
    late.run(|map| Ok(map.seal_closure(BLUE, operation)));
    late.run(|map| map.abandon_closure(BLUE, operation, 100));
    late.run(|map| map.end_closure(BLUE, operation, 9, 100));
    assert!(!late.0.keyspaces[&BLUE].loading && late.map().closure(BLUE).is_none());

    let (mut meta, operation) = frozen_for_closure();
    meta.run(|map| map.end_closure(BLUE, operation, 9, 100));
    assert!(!meta.0.keyspaces[&BLUE].loading, "its shards still answer reads");
    meta.run(|map| Ok(map.seal_closure(BLUE, operation)));
    meta.run(|map| map.end_closure(BLUE, operation, 9, 100));
    meta.run(|map| map.abandon_closure(BLUE, operation, 100));
    meta.run(|map| map.reopen(BLUE, 3));
    meta.run(|map| map.discard_closed(BLUE, 3));
    assert_eq!(
        serde_json::to_string(&meta.map().tenant(BLUE).closure).unwrap(),
        format!(r#"{{"generation":4,"operation":{operation},"closedAt":100,"savedRevision":9}}"#)
    );
    let mut reopened = meta.clone();
    reopened.run(|map| map.reopen(BLUE, 4));
    let record = &reopened.0.keyspaces[&BLUE];
    assert_eq!((record.loading, record.frozen), (false, None));

    meta.run(|map| map.discard_closed(BLUE, 4));
    let (id, record) = meta.0.keyspace("blue").unwrap();
    assert_eq!((id, record.loading, record.port), (LOAD, true, Some(2479)));
    assert_eq!(
        (meta.map().tenant(id).uid.as_str(), meta.map().closure(id)),
        (UID, None)
    );
}

#[test]
fn a_forced_closure_ends_the_rollback_that_would_open_the_keyspace() {
    let (mut meta, closed) = Meta::closed();
    meta.run(|map| map.force_closure(BLUE, 4, 100));
    assert!(meta.map().swap(LOAD, closed).is_err());
    assert!(meta.0.keyspaces[&BLUE].loading && meta.0.keyspaces[&BLUE].frozen.is_some());
}

#[test]
fn each_of_the_most_tenants_can_have_a_standby_which_gives_way_to_any_load() {
    let mut meta = Meta::new();
    meta.run(|map| Ok(map.raise_level()));
    let standby = |name: &str, replaces| LoadSpec {
        keyspace: name.to_owned(),
        replaces,
        key: "key".to_owned(),
        standby_of: Some("00000000000000a1-2".to_owned()),
        ..LoadSpec::default()
    };
    assert!(meta.map().stage(&standby("blue", Some(BLUE)), |_| false).is_err());
    let closed = KeyspaceSpec {
        loading: true,
        port: None,
        ..layout()
    };
    for name in (2..crate::meta::KEYSPACES_MAX).map(|number| format!("t{number}")) {
        meta.run(|map| map.put_keyspace(&name, &closed, false, None));
        meta.run(|map| map.stage(&standby(&name, Some(map.state.keyspace(&name).unwrap().0)), |_| false));
    }
    assert!(meta.map().put_keyspace("more", &closed, false, None).is_err());
    let follows = standby("t2", Some(meta.0.keyspace("t2").unwrap().0));
    let restore = LoadSpec {
        key: "other".to_owned(),
        standby_of: None,
        ..follows.clone()
    };
    meta.run(|map| map.stage(&restore, |_| false));
    assert!(matches!(
        meta.map().stage(&follows, |_| false),
        Err(TenantError::NotNow(_))
    ));
}

#[test]
fn a_load_keeps_keys_that_were_closed_unsaved_as_a_deleted_tenant_and_drops_saved_ones() {
    for is_saved in [false, true] {
        let (mut meta, operation) = frozen_for_closure();
        if is_saved {
            meta.run(|map| Ok(map.seal_closure(BLUE, operation)));
            meta.run(|map| map.end_closure(BLUE, operation, 9, 100));
        } else {
            meta.run(|map| map.force_closure(BLUE, 4, 100));
        }
        let standby = LoadSpec {
            order: None,
            standby_of: Some("00000000000000aa-2".to_owned()),
            ..rollback(BLUE, "")
        };
        meta.run(|map| map.stage(&standby, |_| false));
        let rival = KeyspaceSpec { port: None, ..layout() };
        meta.run(|map| map.put_keyspace("blue-unsaved-2", &rival, false, None));
        meta.run(|map| map.end_load(LOAD, 7));
        meta.run(|map| map.freeze(LOAD, false));
        meta.run(|map| map.close(LOAD));
        meta.run(|map| map.swap(LOAD, ClosedShards::Unknown));
        assert_eq!(meta.map().find(UID), Ok(LOAD));
        assert_eq!(meta.0.keyspaces.contains_key(&BLUE), !is_saved);
        if is_saved {
            continue;
        }
        let (kept, record) = (meta.map().tenant(BLUE), &meta.0.keyspaces[&BLUE]);
        assert_eq!((record.name.as_str(), record.port), ("blue-unsaved-3", None));
        assert!(!kept.has_had(UID) && meta.map().awaited_close(BLUE).is_some());
        assert!(matches!(kept.state, TenantState::Deleted { purge_at, .. } if purge_at == 100 + 7 * 86_400));
        meta.run(|map| map.put_keyspace("next", &rival, false, None));
        meta.run(|map| map.undelete(&kept.uid));
        let uids = BTreeMap::from_iter(meta.map().tenants().map(|(id, _, tenant)| (tenant.uid, id)));
        assert_eq!((uids.len(), uids[&kept.uid]), (5, BLUE));
        let record = &meta.0.keyspaces[&BLUE];
        assert_eq!((record.loading, record.frozen), (false, None));
    }
}
