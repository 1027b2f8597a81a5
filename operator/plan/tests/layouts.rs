//! Requests and conditions of a layout.

use althing_admin::conditions::{Conditions, KeyspaceCondition};
use althing_admin::retention::RetentionStatus;
use althing_admin::{
    KeyspaceLimits, KeyspaceState, KeyspaceStatus, LayoutMember, LayoutStatus, MemberState, OperationKind,
    OperationStatus, Partitioning, ReadMode, ReadsRequest, RevisionSource, Revisions, ShardInfo,
};
use althing_crds::{ShardLayout, ShardLayoutStatus, ValidatedLayout};
use althing_plan::layout::ownership::LayoutClaim;
use althing_plan::layout::{
    ClusterSeen, LayoutObserved, LayoutPlan, LayoutStep, ObservedMap, Obstacle, assess, availability, plan, request,
    unheard,
};
use althing_plan::{ConditionStatus, Reason, status};
use expect_test::{Expect, expect};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::backups;
use crate::world::lines;

fn layout(spec: Value) -> ValidatedLayout {
    let mut raw = json!({
        "apiVersion": "althing.dev/v1alpha1", "kind": "ShardLayout", "metadata": {"name": "audit", "namespace": "shop"},
        "spec": {"clusterRef": {"name": "orders"}, "keyspace": "audit"}
    });
    for (name, value) in spec.as_object().expect("fields") {
        raw["spec"][name] = value.clone();
    }
    let raw: ShardLayout = serde_json::from_value(raw).expect("a layout");
    ValidatedLayout::try_from(&raw).expect("valid")
}

fn id(member: u32) -> String {
    format!("{member:016x}")
}

fn shard(number: u64, start: &str, end: &str) -> ShardInfo {
    ShardInfo {
        id: number,
        start: start.into(),
        end: end.into(),
        epoch: 1,
        leader: Some(id(0)),
        replicas: vec![id(0), id(1), id(2)],
        voters: vec![id(2), id(0), id(1)],
        learners: vec![],
        keys: 10,
        bytes: 1_000_000,
        revision: 7,
        lag: Some(3),
        hibernating: false,
        operation: None,
    }
}

fn keyspace(desired: u32, shards: Vec<ShardInfo>) -> KeyspaceStatus {
    KeyspaceStatus {
        source: RevisionSource::Sequenced,
        desired_shards: desired,
        max_shards: Some(desired),
        current_shards: u32::try_from(shards.len()).expect("few"),
        replicas: None,
        port: None,
        quota_bytes: None,
        shards,
        ..backups::keyspace("audit")
    }
}

/// Another layout of the same keyspace, which was there first.
fn elder() -> LayoutClaim {
    LayoutClaim {
        layout: "elder".into(),
        uid: String::new(),
        born: 0,
        keyspace: "audit".into(),
        port: None,
    }
}

fn seen(mut keyspaces: Vec<KeyspaceStatus>, operations: Vec<OperationStatus>) -> LayoutObserved {
    keyspaces.push(KeyspaceStatus {
        name: "default".into(),
        ..keyspace(1, vec![shard(1, "", "")])
    });
    let member = |number: u32| LayoutMember {
        id: id(number),
        name: format!("orders-{number}"),
        labels: [].into(),
        state: MemberState::Active,
        replicas: 1,
        leaders: 0,
        bytes: 0,
    };
    LayoutObserved {
        tenant: althing_admin::tenant_status::TenantStatus::default(),
        cluster: Some(ClusterSeen {
            bootstrapped: true,
            paused: false,
            deleting: false,
            hibernating: false,
        }),
        claims: vec![LayoutClaim {
            layout: "audit".into(),
            uid: String::new(),
            born: 1,
            keyspace: "audit".into(),
            port: None,
        }],
        finalizer: false,
        access: None,
        client_authorities: Ok(None),
        has_former_secrets: false,
        told_hours: None,
        layout: ObservedMap::Layout(LayoutStatus {
            version: 9,
            members: (0..3).map(member).collect(),
            keyspaces,
            operations,
            suggested_splits: Vec::new(),
        }),
    }
}

fn split() -> OperationStatus {
    OperationStatus {
        id: 5,
        kind: OperationKind::Split,
        keyspace: "audit".into(),
        shards: vec![4, 6],
        phase: "Cut".into(),
        reason: "3 shards are desired".into(),
        since_seconds: 1,
    }
}

fn step(plan: &LayoutPlan) -> String {
    match (plan.steps.as_slice(), &plan.obstacle) {
        ([], None) => "nothing".to_owned(),
        ([], Some(obstacle)) => format!(
            "{} ({})",
            obstacle.reason,
            if obstacle.stuck { "stuck" } else { "waits" }
        ),
        ([(step, reason)], None) => format!("{}: {reason}", step.word()),
        other => panic!("one step or one obstacle: {other:?}"),
    }
}

fn told(desired: &ValidatedLayout, observed: &LayoutObserved, refused: Option<&Obstacle>, expected: &Expect) {
    let planned = plan(desired, observed);
    expected.assert_eq(&lines(&assess(desired, observed, &planned, refused).conditions));
}

#[test]
fn the_request_is_the_spec_in_the_contracts_words() {
    let asked = request(&layout(json!({
        "shards": 4, "replicas": 3, "port": 2479, "quota": "1Gi", "retention": "2h",
        "partitioning": {"hash": {"slots": 1024, "prefixSegments": 2}},
        "reads": {"mode": "RosterLease", "responders": "All", "revisions": "OfKeys", "leaseMillis": 500},
        "limits": {"requestsPerSecond": 500, "bytesPerSecond": "20Mi", "connections": 9}
    })));
    assert_eq!((asked.shards, asked.replicas, asked.port), (4, Some(3), Some(2479)));
    assert_eq!(asked.quota_bytes, Some(1 << 30));
    assert_eq!(asked.retention_seconds, Some(7200));
    assert_eq!(
        asked.limits,
        KeyspaceLimits {
            requests_per_second: Some(500),
            bytes_per_second: Some(20 << 20),
            connections: Some(9),
            ..KeyspaceLimits::default()
        }
    );
    assert_eq!(
        asked.partitioning,
        Some(Partitioning::Hash {
            slots: 1024,
            prefix_segments: Some(2)
        })
    );
    assert_eq!(
        asked.reads,
        Some(ReadsRequest {
            mode: ReadMode::RosterLease,
            ranges: None,
            revisions: Some(Revisions::OfKeys),
            lease_millis: Some(500)
        })
    );
    assert_eq!(
        request(&layout(json!({}))).reads,
        None,
        "undeclared reads are left alone"
    );
}

#[test]
fn only_what_differs_is_asked_for_and_the_reason_says_what() {
    let settled = |change: &dyn Fn(&mut KeyspaceStatus)| {
        let mut present = keyspace(2, vec![shard(4, "", "/m"), shard(5, "/m", "")]);
        change(&mut present);
        seen(vec![present], vec![])
    };
    let as_it_is = settled(&|_| {});
    let two = || layout(json!({"shards": 2}));
    assert_eq!(step(&plan(&two(), &as_it_is)), "nothing");
    assert_eq!(
        step(&plan(&two(), &seen(vec![], vec![]))),
        "PutKeyspace: there is no keyspace audit yet"
    );
    assert_eq!(
        step(&plan(
            &layout(json!({"shards": 8, "replicas": 3, "port": 2479})),
            &as_it_is
        )),
        "PutKeyspace: spec.shards is 8, not 2, spec.replicas is 3, not every member, spec.port has changed"
    );
    let lease = layout(json!({"shards": 2, "reads": {"mode": "RosterLease"}}));
    assert_eq!(step(&plan(&lease, &as_it_is)), "PutKeyspace: spec.reads has changed");
    let filled_in = settled(&|present| {
        present.reads = Some(ReadsRequest {
            mode: ReadMode::RosterLease,
            ranges: None,
            revisions: Some(Revisions::Current),
            lease_millis: Some(1000),
        });
    });
    assert_eq!(
        step(&plan(&lease, &filled_in)),
        "nothing",
        "what was left out is filled in"
    );
    let eight = layout(json!({"shards": 8}));
    let described = |observed: &LayoutObserved| plan(&eight, observed).steps[0].0.describe(&eight, observed);
    assert_eq!(described(&as_it_is), "change keyspace audit");
    assert_eq!(described(&seen(vec![], vec![])), "create keyspace audit");
    let limited = settled(&|present| present.quota_bytes = Some(1 << 30));
    assert_eq!(step(&plan(&two(), &limited)), "PutKeyspace: spec.quota has changed");
    let past = layout(json!({"shards": 2, "retention": "2h"}));
    assert_eq!(step(&plan(&past, &as_it_is)), "PutKeyspace: spec.retention has changed");
    let slow = layout(json!({"shards": 2, "limits": {"requestsPerSecond": 500}}));
    assert_eq!(step(&plan(&slow, &as_it_is)), "PutKeyspace: spec.limits has changed");
    let slowed = settled(&|present| present.limits.requests_per_second = Some(500));
    assert_eq!(step(&plan(&slow, &slowed)), "nothing");
}

#[test]
fn the_authorities_of_a_keyspaces_clients_are_those_of_its_secret() {
    let desired = layout(json!({}));
    let with = |present: Option<&str>, declared: Result<Option<&str>, &str>| {
        let mut keyspace = keyspace(1, vec![shard(4, "", "")]);
        keyspace.client_authorities = present.map(str::to_owned);
        let client_authorities = declared
            .map(|declared| declared.map(str::to_owned))
            .map_err(str::to_owned);
        let observed = LayoutObserved {
            client_authorities,
            ..seen(vec![keyspace], vec![])
        };
        plan(&desired, &observed)
    };
    assert_eq!(step(&with(Some("old"), Ok(Some("old")))), "nothing");
    for declared in [Some("new"), None] {
        let planned = with(Some("old"), Ok(declared));
        assert_eq!(step(&planned), "PutKeyspace: the CAs of its clients have changed");
        let (LayoutStep::Put(request), _) = &planned.steps[0] else {
            panic!("{planned:?}");
        };
        assert_eq!(request.client_authorities.as_deref(), declared);
    }
    // What the keyspace has stays.
    assert_eq!(
        step(&with(Some("old"), Err("there is no Secret"))),
        "ClientCARefused (stuck)"
    );
}

#[test]
fn what_hinders_is_told_before_anything_is_asked() {
    let desired = layout(json!({}));
    let present = || seen(vec![keyspace(1, vec![shard(4, "", "")])], vec![]);
    let with = |change: &dyn Fn(&mut LayoutObserved)| {
        let mut observed = present();
        change(&mut observed);
        step(&plan(&desired, &observed))
    };
    assert_eq!(with(&|_| {}), "nothing");
    assert_eq!(with(&|observed| observed.cluster = None), "ClusterNotFound (stuck)");
    assert_eq!(
        with(&|observed| observed.layout = ObservedMap::NoLeader),
        "NoLeader (waits)"
    );
    assert_eq!(
        with(&|observed| {
            observed.layout = ObservedMap::NoLeader;
            observed.cluster = observed.cluster.map(|cluster| ClusterSeen {
                bootstrapped: false,
                ..cluster
            });
        }),
        "NotBootstrapped (waits)"
    );
    assert_eq!(
        with(
            &|observed| observed.cluster = observed.cluster.map(|cluster| ClusterSeen {
                paused: true,
                ..cluster
            })
        ),
        "Paused (waits)"
    );
    assert_eq!(
        with(&|observed| observed.layout = ObservedMap::Layout(LayoutStatus::default())),
        "NotBootstrapped (waits)",
        "before the map is written"
    );
    assert_eq!(with(&|observed| observed.claims.push(elder())), "KeyspaceTaken (stuck)");
    let hash = layout(json!({"partitioning": {"hash": {"slots": 16}}}));
    let differs = plan(&hash, &present());
    assert_eq!(step(&differs), "PartitioningDiffers (stuck)");
    let message = differs.obstacle.expect("an obstacle").message;
    assert!(
        message.contains("keyspace audit is partitioned by range, and spec.partitioning asks for one by a hash of whole keys into 16 slots"),
        "{message}"
    );
}

#[test]
fn a_keyspace_that_is_being_loaded_is_not_ready_and_needs_no_step() {
    let desired = layout(json!({}));
    let mut present = keyspace(1, vec![shard(4, "", "")]);
    present.loading = true;
    let observed = seen(vec![present], vec![]);
    let planned = plan(&desired, &observed);
    assert_eq!(step(&planned), "nothing");
    let judged = assess(&desired, &observed, &planned, None);
    let said: Vec<_> = judged
        .conditions
        .iter()
        .map(|condition| (condition.status, condition.reason.word()))
        .collect();
    assert_eq!(
        said,
        [
            (ConditionStatus::False, "Loading"),
            (ConditionStatus::True, "Loading"),
            (ConditionStatus::False, "NoDamage")
        ]
    );
}

#[test]
fn the_layout_of_a_stopped_cluster_is_as_declared() {
    let desired = layout(json!({}));
    let mut observed = seen(vec![], vec![]);
    observed.layout = ObservedMap::NoLeader;
    observed.cluster = observed.cluster.map(|cluster| ClusterSeen {
        hibernating: true,
        ..cluster
    });
    let judged = assess(&desired, &observed, &plan(&desired, &observed), None);
    let ready = &judged.conditions[0];
    assert_eq!(
        (ready.status, ready.reason.word()),
        (ConditionStatus::True, "Hibernating")
    );
}

#[test]
fn a_layout_that_is_deleted_takes_its_keyspace_with_it_only_if_it_shall() {
    let ending = |policy: &str| {
        let mut layout = layout(json!({"deletionPolicy": policy}));
        layout.deleting = true;
        layout
    };
    let with = |finalizer: bool, keyspaces: Vec<KeyspaceStatus>| LayoutObserved {
        finalizer,
        ..seen(keyspaces, vec![])
    };
    let there = || vec![keyspace(1, vec![shard(4, "", "")])];
    let dropping = || {
        vec![KeyspaceStatus {
            state: KeyspaceState::Dropping,
            ..keyspace(1, vec![])
        }]
    };
    let said = |policy: &str, observed: &LayoutObserved| step(&plan(&ending(policy), observed));
    assert_eq!(said("Retain", &with(false, there())), "nothing");
    assert_eq!(
        said("Retain", &with(true, there())),
        "RemoveFinalizer: the keyspace stays"
    );
    assert_eq!(
        said("Delete", &with(true, there())),
        "DropKeyspace: the layout is being deleted and spec.deletionPolicy is Delete"
    );
    assert_eq!(said("Delete", &with(true, dropping())), "Dropping (waits)");
    assert_eq!(
        said("Delete", &with(true, vec![])),
        "RemoveFinalizer: the keyspace is gone"
    );
    let mut gone = with(true, there());
    gone.cluster = None;
    assert_eq!(
        said("Delete", &gone),
        "RemoveFinalizer: the cluster is gone, and the keyspace with it"
    );
    let mut younger = with(true, there());
    younger.claims.push(elder());
    assert_eq!(
        said("Delete", &younger),
        "RemoveFinalizer: the keyspace is another layout's"
    );
    let mut paused = with(true, there());
    paused.cluster.as_mut().unwrap().paused = true;
    assert_eq!(said("Delete", &paused), "Paused (waits)");
    let mut silent = with(true, there());
    silent.layout = ObservedMap::NoLeader;
    assert_eq!(said("Delete", &silent), "NoLeader (waits)");

    // Before that, the finalizer exists only with the policy `Delete`.
    let policy = |policy: &str| layout(json!({"deletionPolicy": policy}));
    assert!(step(&plan(&policy("Delete"), &with(false, there()))).starts_with("AddFinalizer"));
    assert_eq!(step(&plan(&policy("Delete"), &with(true, there()))), "nothing");
    assert!(step(&plan(&policy("Retain"), &with(true, there()))).starts_with("RemoveFinalizer"));
    assert!(matches!(
        plan(&policy("Delete"), &with(true, vec![])).steps.as_slice(),
        [(LayoutStep::Put(_), _)]
    ));
}

#[test]
fn conditions_tell_how_far_it_is() {
    let three = layout(json!({"shards": 3}));
    let two = || vec![shard(4, "", "/m"), shard(5, "/m", "")];
    told(
        &three,
        &seen(vec![keyspace(3, two())], vec![split()]),
        None,
        &expect![[r#"
            Ready False Splitting: 2 of 3 shards; Split of shard 4 (Cut): 3 shards are desired
            Progressing True Splitting: Split of shard 4 (Cut): 3 shards are desired
            Degraded False NoDamage: every shard that was heard of has a leader
        "#]],
    );
    told(
        &three,
        &seen(vec![keyspace(3, two())], vec![]),
        None,
        &expect![[r#"
        Ready False Resharding: 2 of 3 shards
        Progressing True Resharding: 2 of 3 shards
        Degraded False NoDamage: every shard that was heard of has a leader
    "#]],
    );
    let full = || vec![shard(4, "", "/g"), shard(6, "/g", "/m"), shard(5, "/m", "")];
    told(
        &three,
        &seen(vec![keyspace(3, full())], vec![]),
        None,
        &expect![[r#"
            Ready True AsDeclared: keyspace audit serves from 3 shards
            Progressing False AsDeclared: nothing is left to do
            Degraded False NoDamage: every shard that was heard of has a leader
        "#]],
    );
    let filling = KeyspaceStatus {
        full_in_seconds: Some(5 * 3600),
        ..keyspace(3, full())
    };
    told(
        &three,
        &seen(vec![filling], vec![]),
        None,
        &expect![[r#"
            Ready True AsDeclared: keyspace audit serves from 3 shards; its quota is used up within about 8 hours, if it goes on to fill as it did
            Progressing False AsDeclared: nothing is left to do
            Degraded False NoDamage: every shard that was heard of has a leader
        "#]],
    );
    let moving = OperationStatus {
        kind: OperationKind::Move,
        phase: "CatchUp".into(),
        reason: "orders-4 is being emptied".into(),
        ..split()
    };
    told(
        &three,
        &seen(vec![keyspace(3, full())], vec![moving.clone()]),
        None,
        &expect![[r#"
            Ready True AsDeclared: keyspace audit serves from 3 shards
            Progressing True Moving: Move of shard 4 (CatchUp): orders-4 is being emptied
            Degraded False NoDamage: every shard that was heard of has a leader
        "#]],
    );
    let lost_sequencer = KeyspaceStatus {
        sequencer: Some(ShardInfo {
            id: 9,
            leader: None,
            operation: Some(moving.id),
            ..full().remove(0)
        }),
        ..keyspace(3, full())
    };
    let repair = OperationStatus {
        shards: vec![9],
        since_seconds: 30,
        ..moving.clone()
    };
    told(
        &three,
        &seen(vec![lost_sequencer], vec![repair]),
        None,
        &expect![[r#"
            Ready False NoLeader: the sequencer (shard 9) has no leader
            Progressing True Moving: Move of shard 9 (CatchUp): orders-4 is being emptied
            Degraded True NoLeader: the sequencer (shard 9) has no leader
        "#]],
    );
    let waiting = KeyspaceStatus {
        message: "shard 4: 1 replicas catch up".into(),
        ..keyspace(3, full())
    };
    told(
        &three,
        &seen(vec![waiting], vec![moving]),
        None,
        &expect![[r#"
            Ready True AsDeclared: keyspace audit serves from 3 shards
            Progressing True Moving: Move of shard 4 (CatchUp): orders-4 is being emptied; shard 4: 1 replicas catch up
            Degraded False NoDamage: every shard that was heard of has a leader
        "#]],
    );
    let mut headless = full();
    headless[1].leader = None;
    told(
        &three,
        &seen(vec![keyspace(3, headless)], vec![]),
        None,
        &expect![[r#"
            Ready False NoLeader: shard 6 [/g, /m) has no leader
            Progressing True NoLeader: shard 6 [/g, /m) has no leader
            Degraded True NoLeader: shard 6 [/g, /m) has no leader
        "#]],
    );
    let refused = Obstacle {
        reason: Reason::Refused,
        message: "shards must be at most 2".into(),
        stuck: true,
    };
    told(
        &three,
        &seen(vec![keyspace(2, two())], vec![]),
        Some(&refused),
        &expect![[r#"
            Ready False Refused: shards must be at most 2
            Progressing False Refused: shards must be at most 2
            Degraded True Refused: shards must be at most 2
        "#]],
    );
}

#[test]
fn more_replicas_than_members_are_not_as_declared() {
    let three = |replicas: u32| {
        let mut observed = seen(vec![keyspace(1, vec![shard(4, "", "")])], vec![]);
        if let ObservedMap::Layout(layout) = &mut observed.layout {
            layout.keyspaces[0].replicas = Some(replicas);
        }
        observed
    };
    told(
        &layout(json!({"replicas": 5})),
        &three(5),
        None,
        &expect![[r#"
            Ready False TooFewMembers: spec.replicas is 5, and RaftCluster orders has 3 members; raise its spec.members, or lower spec.replicas
            Progressing True TooFewMembers: spec.replicas is 5, and RaftCluster orders has 3 members; raise its spec.members, or lower spec.replicas
            Degraded False NoDamage: every shard that was heard of has a leader
        "#]],
    );
    told(
        &layout(json!({"replicas": 3})),
        &three(3),
        None,
        &expect![[r#"
            Ready True AsDeclared: keyspace audit serves from 1 shard
            Progressing False AsDeclared: nothing is left to do
            Degraded False NoDamage: every shard that was heard of has a leader
        "#]],
    );
}

#[test]
fn shards_that_no_leader_reports_do_not_serve_as_far_as_is_known() {
    let desired = layout(json!({}));
    let observed = seen(vec![keyspace(1, vec![shard(4, "", "")])], vec![]);
    let table = assess(&desired, &observed, &plan(&desired, &observed), None).table;
    let before = table.expect("a table").shards;
    let after = unheard(&before);
    assert_eq!(
        (before[0].state.as_str(), after[0].state.as_str()),
        ("Serving", "Unknown")
    );
    assert_eq!((&after[0].leader, &after[0].voters), (&None, &before[0].voters));
    assert_eq!(unheard(&after), after, "the status is not written again");
}

#[test]
fn a_quota_whose_forecast_varies_around_a_day_changes_the_status_once() {
    let desired = layout(json!({}));
    let filling = |minutes: u64| KeyspaceStatus {
        full_in_seconds: Some(minutes * 60),
        ..keyspace(1, vec![shard(4, "", "")])
    };
    let mut told = None;
    let tells: Vec<Option<u64>> = [1441, 1439, 1441, 1439, 1441]
        .into_iter()
        .map(|minutes| {
            let observed = LayoutObserved {
                told_hours: told,
                ..seen(vec![filling(minutes)], vec![])
            };
            let conditions = assess(&desired, &observed, &plan(&desired, &observed), None).conditions;
            let tells = conditions
                .iter()
                .any(|one| one.message.contains("within about 24 hours"));
            told = tells.then_some(24);
            told
        })
        .collect();
    assert_eq!(tells, [None, Some(24), Some(24), Some(24), Some(24)]);
}

#[test]
fn sizes_that_vary_around_a_limit_and_a_lag_that_is_noise_change_the_status_once() {
    let desired = layout(json!({"retention": "1m"}));
    let mut told = ShardLayoutStatus::default();
    let mut writes = 0;
    for (bytes, lag) in [(1_048_000, 0), (1_049_000, 2000), (1_048_000, 900), (1_049_000, 4096)] {
        let busy = ShardInfo {
            bytes,
            lag: Some(lag),
            ..shard(4, "", "")
        };
        let retention = Some(RetentionStatus {
            seconds: 60,
            bytes,
            since: None,
        });
        let present = KeyspaceStatus {
            retention,
            ..keyspace(1, vec![busy])
        };
        let observed = seen(vec![present], vec![]);
        let assessment = assess(&desired, &observed, &plan(&desired, &observed), None);
        let new = status::layout(&told, &assessment, None, None, &Time(Timestamp::UNIX_EPOCH));
        writes += usize::from(new != told);
        told = new;
    }
    assert_eq!(writes, 1);
    assert_eq!((told.bytes, told.retained_bytes), (Some(917_504), Some(917_504)));
}

#[test]
fn the_table_has_a_row_for_each_shard_with_names() {
    let three = layout(json!({"shards": 3}));
    let mut shards = vec![shard(4, "", "/m"), shard(5, "/m", "")];
    shards[0].operation = Some(5);
    shards[1].lag = Some(100_000);
    let observed = seen(vec![keyspace(3, shards)], vec![split()]);
    let table = assess(&three, &observed, &plan(&three, &observed), None)
        .table
        .expect("a table");
    let rows: Vec<String> = table
        .shards
        .iter()
        .map(|row| {
            format!(
                "{} {} {} {} {} {:?} {:?}\n",
                row.id,
                row.range,
                row.state,
                row.leader.as_deref().unwrap_or("-"),
                row.voters.join(","),
                row.bytes,
                row.lag
            )
        })
        .collect();
    expect![[r#"
        4 [.., /m) Splitting orders-0 orders-0,orders-1,orders-2 Some(1000000) Some(0)
        5 [/m, ..) Behind orders-0 orders-0,orders-1,orders-2 Some(1000000) Some(65536)
    "#]]
    .assert_eq(&rows.concat());
    assert_eq!(
        (table.current_shards, table.revisions, table.not_listed),
        (2, Some("Sequenced"), 0)
    );
    assert_eq!(table.operations[0].shards, [4, 6]);
}

#[test]
fn of_a_thousand_shards_those_that_need_attention_are_listed() {
    let many = layout(json!({"shards": 1000}));
    let mut shards: Vec<ShardInfo> = (0..1000).map(|number| shard(number + 10, "a", "b")).collect();
    for lost in [500, 900] {
        shards[lost].leader = None;
    }
    let observed = seen(vec![keyspace(1000, shards)], vec![]);
    let table = assess(&many, &observed, &plan(&many, &observed), None)
        .table
        .expect("a table");
    assert_eq!(table.shards.len(), ShardLayoutStatus::MAX_SHARDS);
    assert_eq!(table.not_listed, 872);
    let ids: Vec<i64> = table.shards.iter().map(|row| row.id).collect();
    assert!(ids.contains(&510) && ids.contains(&910) && ids.is_sorted(), "{ids:?}");
}

#[test]
fn a_layout_without_the_keyspace_shows_nothing_of_it() {
    let desired = layout(json!({}));
    let mut observed = seen(vec![keyspace(1, vec![shard(4, "", "")])], vec![]);
    observed.claims.push(elder());
    let table = assess(&desired, &observed, &plan(&desired, &observed), None).table;
    assert_eq!(table.map(|table| table.shards.len()), Some(0));
    observed.layout = ObservedMap::NoLeader;
    observed.claims.truncate(1);
    let unseen = assess(&desired, &observed, &plan(&desired, &observed), None);
    assert_eq!(unseen.table, None, "what was known stays");
}

#[test]
fn a_layout_declares_its_own_compaction_or_that_kamaji_needs_one_to_members_that_know_that() {
    use althing_admin::{Compaction, HistoryPolicy};
    let kamaji = json!([{"namespace": "shop", "secretName": "datastore", "platform": "Kamaji"}]);
    for (spec, compaction, progress_interval_millis) in [
        (json!({"watchProgressNotifyInterval": "5s"}), None, Some(5_000)),
        (
            json!({"autoCompaction": {"revisions": 9}}),
            Some(Compaction::Revisions(9)),
            None,
        ),
        (
            json!({"service": {}, "deliverTo": kamaji}),
            Some(Compaction::Required),
            None,
        ),
        (
            json!({"service": {}, "deliverTo": kamaji, "autoCompaction": {"retention": "2m"}}),
            Some(Compaction::Millis(120_000)),
            None,
        ),
    ] {
        let declared = HistoryPolicy {
            compaction,
            progress_interval_millis,
        };
        let desired = layout(spec);
        let asked = request(&desired);
        assert_eq!((asked.history, asked.inherited_history), (declared, None));
        for (history, steps) in [(None, 0), (Some(declared), 0), (Some(HistoryPolicy::default()), 1)] {
            let present = KeyspaceStatus {
                history,
                ..keyspace(1, vec![shard(3, "", "")])
            };
            assert_eq!(
                plan(&desired, &seen(vec![present], vec![])).steps.len(),
                steps,
                "{history:?}"
            );
        }
    }
}

/// Two shards, of which at least one is wanted.
fn floating(max_shards: Option<u32>, operations: Vec<OperationStatus>) -> LayoutObserved {
    let present = KeyspaceStatus {
        max_shards,
        ..keyspace(1, vec![shard(3, "", "/m"), shard(4, "/m", "")])
    };
    seen(vec![present], operations)
}

#[test]
fn a_layout_is_ready_while_its_shards_change_between_their_bounds() {
    for operations in [vec![], vec![split()]] {
        let observed = floating(Some(8), operations);
        for (min, ready) in [(1, true), (3, false)] {
            let desired = layout(json!({"minShards": min, "maxShards": 8}));
            let planned = plan(&desired, &observed);
            assert_eq!(planned.steps.is_empty(), ready);
            assert_eq!(assess(&desired, &observed, &planned, None).is_ready(), ready);
        }
    }
}

#[test]
fn bounds_are_set_and_removed() {
    for (spec, present, says) in [
        (json!({"maxShards": 8}), Some(1), "asks for 1 to 8 shards"),
        (json!({}), Some(8), "fixes the number of shards at 1"),
    ] {
        let planned = plan(&layout(spec), &floating(present, vec![]));
        assert!(!planned.steps.is_empty());
        assert!(format!("{planned:?}").contains(says), "{planned:?}");
    }
}

#[test]
fn conditions_decide_what_a_layout_reports() {
    use KeyspaceCondition::{Frozen, Loading, OverQuota, OverShare, Suspended, Unknown};
    for (condition, reason, advises_quota, available) in [
        (Frozen, "Frozen", false, Some(false)),
        (Loading, "Loading", false, None),
        (OverQuota, "QuotaExceeded", true, Some(true)),
        (OverShare, "QuotaExceeded", false, Some(true)),
        (Suspended, "Suspended", false, Some(false)),
        (Unknown, "AsDeclared", false, Some(true)),
    ] {
        let present = KeyspaceStatus {
            loading: condition == Loading,
            full: [OverQuota, OverShare].contains(&condition),
            ..keyspace(1, vec![shard(4, "", "")])
        };
        // A replica moves meanwhile.
        let moving = OperationStatus {
            kind: OperationKind::Move,
            ..split()
        };
        let mut observed = seen(vec![present], vec![moving]);
        observed.tenant.conditions = vec![condition];
        let judged = assess(&layout(json!({})), &observed, &LayoutPlan::default(), None);
        let ready = &judged.conditions[0];
        assert_eq!(
            (ready.reason.word(), ready.message.contains("spec.quota")),
            (reason, advises_quota)
        );
        let ObservedMap::Layout(map) = &observed.layout else {
            unreachable!()
        };
        let each = availability(
            map,
            &Conditions {
                keyspaces: [("audit".into(), vec![condition])].into(),
                ..Conditions::default()
            },
            |_| true,
        );
        assert_eq!(
            (each.get("audit").copied(), each["default"]),
            (available, true),
            "{condition:?}"
        );
    }
}

#[test]
fn only_a_new_claim_frees_the_name_of_a_tenant_that_has_moved_away_and_is_purged() {
    use althing_admin::homes::NameStanding;
    use althing_admin::migration::{Departure, DeparturePhase};
    use althing_plan::backup::homes::{NameReport, NameVerdict};
    use althing_plan::layout::decide;
    use althing_plan::layout::loads::PendingLoads;
    use althing_plan::layout::tenant::TenantAction;

    let claim =
        json!({"pool": "p", "namespace": "blue", "namespaceUID": "n", "name": "etcd", "uid": "c", "graceSeconds": 0});
    let cluster = json!({
        "apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster", "metadata": {"name": "orders"},
        "spec": {"version": "0.2.0", "storage": {"size": "1Gi"}},
    });
    let cluster = serde_json::from_value(cluster).unwrap();
    for (claim, had, standing, frees) in [
        (&claim, None, NameStanding::Free, true),
        (&claim, Some("c1-2"), NameStanding::Free, false),
        (&claim, None, NameStanding::Peer("next".to_owned()), false),
        (&Value::Null, None, NameStanding::Free, false),
    ] {
        let raw = json!({
            "apiVersion": "althing.dev/v1alpha1", "kind": "ShardLayout", "metadata": {"name": "audit", "namespace": "shop"},
            "spec": {"clusterRef": {"name": "orders"}, "keyspace": "audit", "claimRef": claim},
        });
        let mut raw: ShardLayout = serde_json::from_value(raw).unwrap();
        raw.status.get_or_insert_default().tenant_uid = had.map(str::to_owned);
        let mut observed = seen(vec![], vec![]);
        observed.tenant.departure = Some(Departure {
            keyspace: "audit".to_owned(),
            operation: 7,
            uid: "c1-2".to_owned(),
            phase: DeparturePhase::Moved,
            ..Departure::default()
        });
        let report = NameReport {
            standing,
            standby: None,
        };
        let loads = PendingLoads {
            verdict: Some(NameVerdict::new(&cluster, "audit", report, &raw.metadata)),
            ..PendingLoads::default()
        };
        let decided = decide(
            &raw,
            &ValidatedLayout::try_from(&raw).unwrap(),
            &observed,
            &loads,
            Timestamp::now(),
        );
        let forget = TenantAction::Forget {
            keyspace: "audit".to_owned(),
            operation: 7,
        };
        assert_eq!(
            decided.tenant_step.map(|step| step.action),
            frees.then_some(forget),
            "{:?}",
            decided.plan
        );
    }
}

#[test]
fn a_tenant_that_awaits_its_home_is_opened_once_its_cluster_has_no_location() {
    use althing_admin::homes::NameStanding;
    use althing_admin::tenants::{TenantInfo, TenantPhase};
    use althing_plan::backup::homes::{NameReport, NameVerdict};
    use althing_plan::layout::decide;
    use althing_plan::layout::loads::PendingLoads;

    let cluster = json!({"metadata": {"name": "orders"}, "spec": {"version": "0.2.0", "storage": {"size": "1Gi"}}});
    let cluster = serde_json::from_value(cluster).unwrap();
    let raw = json!({
        "metadata": {"name": "audit", "namespace": "shop"}, "spec": {"clusterRef": {"name": "orders"}, "keyspace": "audit"},
    });
    let raw: ShardLayout = serde_json::from_value(raw).unwrap();
    let closed = KeyspaceStatus {
        loading: true,
        ..keyspace(1, vec![shard(2, "", "")])
    };
    let keyspace_id = closed.id;
    let mut observed = seen(vec![closed], vec![]);
    for (awaits_home, has_location, awaits_order, opens) in [
        (true, false, false, true),
        (true, true, false, false),
        (true, false, true, false),
        (false, false, false, false),
    ] {
        observed.tenant.named = Some(TenantInfo {
            name: "audit".to_owned(),
            keyspace_id,
            phase: TenantPhase::Loading,
            awaits_home,
            ..TenantInfo::default()
        });
        let report = NameReport {
            standing: NameStanding::Free,
            standby: None,
        };
        let loads = PendingLoads {
            verdict: has_location.then(|| NameVerdict::new(&cluster, "audit", report, &raw.metadata)),
            awaits_order,
            ..PendingLoads::default()
        };
        let desired = ValidatedLayout::try_from(&raw).unwrap();
        let plan = decide(&raw, &desired, &observed, &loads, Timestamp::now()).plan;
        let is_opened = plan
            .steps
            .iter()
            .any(|(step, _)| *step == LayoutStep::Open(keyspace_id));
        assert_eq!(is_opened, opens, "{plan:?}");
    }
}
