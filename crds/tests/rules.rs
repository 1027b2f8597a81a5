//! Every rule of both kinds, as the API server runs it: accepted values, and the messages for refused ones.

use althing_crds::{
    CertificateSource, DeletionPolicy, IssuerRef, Partitioned, RaftCluster, ShardLayout, ValidatedCluster,
    ValidatedLayout,
};
use serde_json::{Value, json};

fn cluster(change: impl FnOnce(&mut Value)) -> RaftCluster {
    let mut raw = json!({
        "apiVersion": "althing.dev/v1alpha1",
        "kind": "RaftCluster",
        "metadata": {"name": "orders", "namespace": "default"},
        "spec": {"members": 3, "version": "0.1.0", "storage": {"size": "10Gi", "storageClassName": "fast"}}
    });
    change(&mut raw);
    serde_json::from_value(raw).expect("the test's cluster has the shape of a RaftCluster")
}

fn layout(change: impl FnOnce(&mut Value)) -> ShardLayout {
    let mut raw = json!({
        "apiVersion": "althing.dev/v1alpha1",
        "kind": "ShardLayout",
        "metadata": {"name": "orders", "namespace": "default"},
        "spec": {"clusterRef": {"name": "orders"}}
    });
    change(&mut raw);
    serde_json::from_value(raw).expect("the test's layout has the shape of a ShardLayout")
}

fn set(path: &'static str, value: Value) -> impl FnOnce(&mut Value) {
    move |raw| {
        let (parent, field) = path.rsplit_once('/').expect("a path has a parent");
        let mut at = raw;
        for segment in parent.split('/').filter(|segment| !segment.is_empty()) {
            at = &mut at[segment];
        }
        at[field] = value;
    }
}

#[track_caller]
fn refused<T: std::fmt::Debug>(outcome: Result<T, impl std::fmt::Display>, says: &str) {
    let message = outcome.expect_err("the rule refuses").to_string();
    assert!(message.contains(says), "expected `{says}` in: {message}");
}

#[track_caller]
fn cluster_refused(path: &'static str, value: Value, says: &str) {
    let raw = cluster(set(path, value));
    refused(raw.validate_cel(), says);
    refused(ValidatedCluster::try_from(&raw), says);
}

#[track_caller]
fn layout_refused(path: &'static str, value: Value, says: &str) {
    let raw = layout(set(path, value));
    refused(raw.validate_cel(), says);
    refused(ValidatedLayout::try_from(&raw), says);
}

#[track_caller]
fn cluster_accepted(path: &'static str, value: Value) {
    let raw = cluster(set(path, value));
    raw.validate_cel().expect("the rules accept it");
    ValidatedCluster::try_from(&raw).expect("validation accepts it");
}

#[test]
fn the_smallest_cluster_and_layout_are_accepted_with_their_defaults() {
    let valid = ValidatedCluster::try_from(&cluster(|_| {})).expect("valid");
    assert_eq!(
        (valid.members.get(), valid.volumes.bytes.0, valid.telemetry.sample_ratio),
        (3, 10 << 30, 0.05)
    );
    let valid = ValidatedLayout::try_from(&layout(|_| {})).expect("valid");
    assert_eq!(
        (valid.keyspace.as_str(), valid.shards, valid.replicas),
        ("default", 1, None)
    );
}

#[test]
fn broken_rules_are_listed_in_the_order_of_the_fields() {
    let raw = cluster(|raw| {
        raw["spec"]["version"] = json!("v1");
        raw["spec"]["storage"]["size"] = json!("ten");
        raw["spec"]["members"] = json!(2);
    });
    let invalid = ValidatedCluster::try_from(&raw).expect_err("three rules refuse it");
    let fields: Vec<&str> = invalid.problems.iter().map(|problem| problem.path.as_str()).collect();
    assert_eq!(fields, ["spec.members", "spec.storage.size", "spec.version"]);
}

#[test]
fn members_are_odd_up_to_nine_or_any_number_up_to_a_thousand_or_none() {
    for members in [0, 1, 3, 5, 7, 9, 11, 12, 1000] {
        cluster_accepted("/spec/members", json!(members));
    }
    for members in [2, 4, 8, 10] {
        cluster_refused(
            "/spec/members",
            json!(members),
            "spec.members must be odd; write 1, 3, 5, 7 or 9",
        );
    }
    for members in [-1, 1001] {
        cluster_refused("/spec/members", json!(members), "spec.members must be 1, 3, 5, 7 or 9");
    }
}

#[test]
fn a_version_has_three_numbers_and_no_v() {
    for version in ["0.1.0", "12.3.45", "0.2.0-rc.1"] {
        cluster_accepted("/spec/version", json!(version));
    }
    for version in ["", "v0.1.0", "0.1", "latest", "0.1.0+build", "0.1.0/../x"] {
        cluster_refused(
            "/spec/version",
            json!(version),
            "spec.version must be a version such as 0.2.0",
        );
    }
}

#[test]
fn a_size_is_a_positive_quantity() {
    for size in ["1Gi", "500M", "1.5Ti"] {
        cluster_accepted("/spec/storage/size", json!(size));
    }
    for size in ["ten", "10gb", "0", "-1Gi"] {
        cluster_refused(
            "/spec/storage/size",
            json!(size),
            "spec.storage.size must be a positive quantity such as 10Gi",
        );
    }
}

#[test]
fn a_size_grows_and_never_shrinks() {
    let old = cluster(|_| {});
    cluster(set("/spec/storage/size", json!("20Gi")))
        .validate_cel_update(&old)
        .expect("growth is accepted");
    cluster(set("/spec/storage/size", json!("10240Mi")))
        .validate_cel_update(&old)
        .expect("the same size is accepted");
    refused(
        cluster(set("/spec/storage/size", json!("9Gi"))).validate_cel_update(&old),
        "spec.storage.size can grow but not shrink",
    );
}

#[test]
fn a_size_goes_back_to_what_the_volumes_have() {
    let stuck = cluster(|raw| {
        raw["spec"]["storage"]["size"] = json!("20Gi");
        raw["status"] = json!({"volumeSize": "10Gi"});
    });
    let back_to = |size: &str| {
        cluster(|raw| {
            raw["spec"]["storage"]["size"] = json!(size);
            raw["status"] = json!({"volumeSize": "10Gi"});
        })
        .validate_cel_update(&stuck)
    };
    for size in ["10Gi", "15Gi"] {
        back_to(size).expect("the volumes have that much");
    }
    refused(back_to("9Gi"), "spec.storage.size can grow but not shrink");
}

#[test]
fn a_storage_class_can_be_corrected() {
    let corrected = cluster(set("/spec/storage/storageClassName", json!("slow")));
    assert!(corrected.validate_cel_update(&cluster(|_| {})).is_ok());
}

#[test]
fn traffic_is_encrypted_unless_a_person_declares_otherwise() {
    let policy = |tls: Value| {
        let raw = cluster(set("/spec/tls", tls));
        raw.validate_cel().expect("the rules accept it");
        ValidatedCluster::try_from(&raw).expect("validation accepts it").tls
    };
    let source = |tls: Value| policy(tls).map(|policy| policy.source);
    assert_eq!(source(json!({})), Some(CertificateSource::Operator));
    assert_eq!(source(json!({"mode": "Disabled"})), None);
    assert_eq!(
        source(json!({"mode": "Provided", "secretName": "orders-tls"})),
        Some(CertificateSource::Secret("orders-tls".into()))
    );
    let issuer = IssuerRef {
        name: "company".into(),
        kind: "Issuer".into(),
        group: "cert-manager.io".into(),
    };
    assert_eq!(
        source(json!({"mode": "CertManager", "issuerRef": {"name": "company"}})),
        Some(CertificateSource::CertManager(issuer))
    );
    let week = policy(json!({})).map(|policy| policy.clients_follow.as_secs());
    assert_eq!(week, Some(7 * 86400));
}

#[test]
fn a_mode_of_tls_has_its_own_fields_and_no_others() {
    for (tls, says) in [
        (json!({"mode": "CertManager"}), "spec.tls.issuerRef names the issuer"),
        (
            json!({"mode": "Auto", "issuerRef": {"name": "x"}}),
            "spec.tls.issuerRef names the issuer",
        ),
        (json!({"mode": "Provided"}), "spec.tls.secretName names the Secret"),
        (
            json!({"mode": "Disabled", "secretName": "x"}),
            "spec.tls.secretName names the Secret",
        ),
        (
            json!({"hosts": ["orders example"]}),
            "spec.tls.hosts must be host names",
        ),
        (
            json!({"clientsFollowSeconds": -1}),
            "spec.tls.clientsFollowSeconds must be from 0",
        ),
    ] {
        cluster_refused("/spec/tls", tls, says);
    }
    let hosts = ["orders.example.com", "*.orders.example.com", "10.0.0.7", "fd00::7"];
    cluster_accepted("/spec/tls", json!({"hosts": hosts, "clientsFollowSeconds": 0}));
}

#[test]
fn a_host_name_of_default_is_one_that_members_accept() {
    cluster_accepted("/spec/hostNames", json!(["db.example.com", "etcd_pool"]));
    for name in ["*.example.com", "db:2379", "https://db", "a,b", ".db"] {
        cluster_refused("/spec/hostNames", json!([name]), "spec.hostNames must be host names");
    }
}

#[test]
fn encryption_is_switched_on_and_off_only_while_no_member_runs() {
    let with = |mode: &str, members: u32| {
        cluster(|raw| {
            raw["spec"]["tls"] = json!({"mode": mode});
            raw["status"] = json!({"currentMembers": members});
        })
    };
    let says = "spec.tls.mode cannot change to or from Disabled while members run";
    refused(with("Auto", 3).validate_cel_update(&with("Disabled", 3)), says);
    refused(with("Disabled", 1).validate_cel_update(&with("Auto", 1)), says);
    with("Auto", 0)
        .validate_cel_update(&with("Disabled", 0))
        .expect("no member runs");
    with("Disabled", 3)
        .validate_cel_update(&with("Disabled", 3))
        .expect("unchanged");
    let provided = cluster(|raw| {
        raw["spec"]["tls"] = json!({"mode": "Provided", "secretName": "orders-tls"});
        raw["status"] = json!({"currentMembers": 3});
    });
    provided.validate_cel_update(&with("Auto", 3)).expect("both have TLS");
}

#[test]
fn telemetry_wants_a_url_and_a_ratio() {
    cluster_accepted(
        "/spec/telemetry",
        json!({"otlp": {"endpoint": "http://otel-collector:4317"}, "sampleRatio": 1.0}),
    );
    cluster_accepted("/spec/telemetry", json!({"sampleRatio": 0.0}));
    cluster_accepted(
        "/spec/telemetry",
        json!({"otlp": {"endpoint": "http://[fd00::1]:4317"}}),
    );
    for otlp in [
        json!({"endpoint": "https://otel-collector:4317", "caSecretName": "ca"}),
        json!({"endpoint": "https://otel.example/otlp", "protocol": "http/protobuf"}),
    ] {
        cluster_accepted("/spec/telemetry", json!({"otlp": otlp}));
    }
    for endpoint in [
        "otel-collector:4317",
        "http://otel-collector",
        "http://:4317",
        "http://fe80::1:4317",
        "http://otel-collector:4317/v1/traces",
    ] {
        cluster_refused(
            "/spec/telemetry",
            json!({"otlp": {"endpoint": endpoint}}),
            "such as http://otel-collector:4317",
        );
    }
    // The pattern cannot express this.
    let endpoint = json!({"otlp": {"endpoint": "http://otel-collector:99999"}});
    let raw = cluster(set("/spec/telemetry", endpoint));
    refused(ValidatedCluster::try_from(&raw), "a number from 1 to 65535");
    for ratio in [-0.1, 1.1] {
        cluster_refused(
            "/spec/telemetry",
            json!({"sampleRatio": ratio}),
            "spec.telemetry.sampleRatio must be from 0 to 1",
        );
    }
}

#[test]
fn limits_of_requests_have_limits() {
    cluster_accepted(
        "/spec/limits",
        json!({"maxRequestBytes": 10_485_760, "maxTxnOps": 10_000}),
    );
    cluster_refused(
        "/spec/limits",
        json!({"maxRequestBytes": 10_485_761}),
        "spec.limits.maxRequestBytes must be from 1 to 10485760",
    );
    for ops in [0, 10_001] {
        cluster_refused(
            "/spec/limits",
            json!({"maxTxnOps": ops}),
            "spec.limits.maxTxnOps must be from 1 to 10000",
        );
    }
}

#[test]
fn the_operators_own_labels_are_not_to_be_set() {
    cluster_accepted(
        "/spec/podTemplate",
        json!({"labels": {"team": "orders"}, "annotations": {"app.kubernetes.io/x": "y"}}),
    );
    cluster_refused(
        "/spec/podTemplate",
        json!({"labels": {"althing.dev/ordinal": "7"}}),
        "spec.podTemplate.labels",
    );
    cluster_refused(
        "/spec/podTemplate",
        json!({"labels": {"app.kubernetes.io/instance": "x"}}),
        "spec.podTemplate.labels",
    );
    cluster_refused(
        "/spec/podTemplate",
        json!({"annotations": {"althing.dev/x": "7"}}),
        "spec.podTemplate.annotations",
    );
}

#[test]
fn pod_template_takes_kubernetes_own_fields() {
    cluster_accepted(
        "/spec/podTemplate",
        json!({
            "resources": {"requests": {"cpu": 1, "memory": "256Mi"}},
            "nodeSelector": {"disk": "ssd"},
            "tolerations": [{"key": "dedicated", "operator": "Exists"}],
            "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}],
            "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}},
            "priorityClassName": "system-cluster-critical"
        }),
    );
}

#[test]
fn a_lost_member_is_replaced_after_a_quarter_of_an_hour_if_nothing_else_is_declared() {
    let seconds = |raw: &RaftCluster| {
        let valid = ValidatedCluster::try_from(raw).expect("valid");
        valid.replace_lost_after.map(|after| after.as_secs())
    };
    let path = "/spec/replaceLostMembersAfterSeconds";
    assert_eq!(seconds(&cluster(|_| {})), Some(900));
    assert_eq!(seconds(&cluster(set(path, json!(0)))), None);
    cluster_refused(
        path,
        json!(5),
        "must be from 60 (a minute) to 604800 (a week), or 0 for never",
    );
}

#[test]
fn names_fit_the_objects_that_are_named_after_them() {
    cluster_accepted("/metadata/name", json!("a".repeat(40)));
    cluster_refused(
        "/metadata/name",
        json!("a".repeat(41)),
        "metadata.name must be at most 40 characters",
    );
    for name in ["1orders", "orders.eu", "orders-"] {
        cluster_refused("/metadata/name", json!(name), "metadata.name must be a DNS label");
    }
    for name in ["default", "kubernetes", "orders-peers"] {
        cluster_refused(
            "/metadata/name",
            json!(name),
            "metadata.name must not be default or kubernetes",
        );
    }
    cluster_accepted("/metadata/name", json!("peers-of-orders"));
    layout_refused(
        "/metadata/name",
        json!("a".repeat(41)),
        "metadata.name must be at most 40 characters",
    );
}

#[track_caller]
fn layout_accepted(path: &'static str, value: Value) -> ValidatedLayout {
    let raw = layout(set(path, value));
    raw.validate_cel().expect("the rules accept it");
    ValidatedLayout::try_from(&raw).expect("validation accepts it")
}

/// The message of a refused update.
#[track_caller]
fn change_refused(old: Value, new: Value, says: &str) {
    let spec = |fields: Value| {
        layout(|raw| {
            for (name, value) in fields.as_object().expect("fields") {
                raw["spec"][name] = value.clone();
            }
        })
    };
    refused(spec(new).validate_cel_update(&spec(old)), says);
}

#[track_caller]
fn change_accepted(old: Value, new: Value) {
    let spec = |fields: Value| {
        layout(|raw| {
            for (name, value) in fields.as_object().expect("fields") {
                raw["spec"][name] = value.clone();
            }
        })
    };
    spec(new).validate_cel_update(&spec(old)).expect("the rules accept it");
}

#[test]
fn a_layout_has_one_to_1024_shards() {
    for shards in [1, 4, 1024] {
        assert_eq!(
            i64::from(layout_accepted("/spec/shards", json!(shards)).shards),
            i64::from(shards)
        );
    }
    for shards in [-1, 0, 1025] {
        layout_refused("/spec/shards", json!(shards), "spec.shards must be from 1 to 1024");
    }
    change_accepted(json!({"shards": 1}), json!({"shards": 8}));
    change_accepted(json!({"shards": 8}), json!({"shards": 3}));
}

#[test]
fn a_keyspace_is_named_by_a_dns_label() {
    for keyspace in ["default", "audit", "k8s-events", "1", &"a".repeat(40)] {
        assert_eq!(layout_accepted("/spec/keyspace", json!(keyspace)).keyspace, keyspace);
    }
    for keyspace in ["", "Audit", "a.b", "-a", "a-", "a/b", "a_b", &"a".repeat(41)] {
        layout_refused(
            "/spec/keyspace",
            json!(keyspace),
            "spec.keyspace must be a DNS label of at most 40 characters",
        );
    }
}

#[test]
fn a_layout_stays_with_its_cluster_and_keyspace() {
    let old = layout(|_| {});
    old.validate_cel_update(&old).expect("unchanged");
    refused(
        layout(set("/spec/clusterRef/name", json!("other"))).validate_cel_update(&old),
        "spec.clusterRef.name cannot change",
    );
    refused(
        layout(set("/spec/keyspace", json!("other"))).validate_cel_update(&old),
        "spec.keyspace cannot change",
    );
}

#[test]
fn a_port_is_none_of_the_members_own() {
    for port in [1024, 2378, 2382, 65535] {
        assert_eq!(
            layout_accepted("/spec/port", json!(port)).port.map(i32::from),
            Some(port)
        );
    }
    for port in [2379, 2380, 2381] {
        layout_refused("/spec/port", json!(port), "spec.port cannot be 2379, 2380 or 2381");
    }
    for port in [-1, 0, 80, 1023, 65536, 1_000_000] {
        layout_refused("/spec/port", json!(port), "spec.port must be from 1024 to 65535");
    }
    change_accepted(json!({"port": 2479}), json!({"port": 2480}));
    change_accepted(json!({"port": 2479}), json!({}));
}

#[test]
fn a_quota_is_a_positive_quantity() {
    assert_eq!(
        layout_accepted("/spec/quota", json!("8Gi")).quota.map(|bytes| bytes.0),
        Some(8 << 30)
    );
    for quota in ["eight", "8gb", "0", "-1Gi"] {
        layout_refused(
            "/spec/quota",
            json!(quota),
            "spec.quota must be a positive quantity such as 8Gi",
        );
    }
    // CEL's quantities accept these two, but a size in bytes cannot have them.
    for quota in ["5m", "1e3"] {
        refused(
            ValidatedLayout::try_from(&layout(set("/spec/quota", json!(quota)))),
            "is not a storage size",
        );
    }
}

#[test]
fn a_retention_is_minutes_or_hours() {
    for (text, minutes) in [("1m", 1), ("90m", 90), ("2h", 120), ("999h", 59_940)] {
        let layout = layout_accepted("/spec/retention", json!(text));
        assert_eq!(
            layout.retention.map(|kept| kept.as_secs()),
            Some(60 * minutes),
            "{text}"
        );
    }
    for text in ["2", "0h", "h", "1d", "1h30m", "-2h", "1000h", "2 h"] {
        layout_refused(
            "/spec/retention",
            json!(text),
            "spec.retention must be minutes or hours, such as 30m or 2h",
        );
    }
    change_accepted(json!({"retention": "2h"}), json!({}));
}

#[test]
fn limits_let_something_through_and_connections_are_those_to_a_port() {
    let limits = layout_accepted(
        "/spec/limits",
        json!({"requestsPerSecond": 500, "bytesPerSecond": "20Mi", "leases": 1, "weight": 1000}),
    )
    .limits;
    assert_eq!((limits.requests_per_second, limits.leases), (Some(500), Some(1)));
    assert_eq!(limits.bytes_per_second.map(|bytes| bytes.0), Some(20 << 20));
    assert_eq!((limits.watches, limits.weight), (None, Some(1000)));
    for (limits, says) in [
        (
            json!({"requestsPerSecond": 0}),
            "requestsPerSecond must be from 1 to 1000000",
        ),
        (json!({"watches": -1}), "spec.limits.watches must be from 1 to 1000000"),
        (json!({"weight": 1001}), "spec.limits.weight must be from 1 to 1000"),
        (
            json!({"bytesPerSecond": "fast"}),
            "bytesPerSecond must be a positive quantity",
        ),
        (json!({"connections": 9}), "give the keyspace a port"),
    ] {
        layout_refused("/spec/limits", limits, says);
    }
    refused(
        ValidatedLayout::try_from(&layout(set("/spec/limits", json!({"bytesPerSecond": "1e3"})))),
        "is not a storage size",
    );
    let with_port = layout(|raw| {
        raw["spec"]["port"] = json!(2479);
        raw["spec"]["limits"] = json!({"connections": 9});
    });
    let valid = ValidatedLayout::try_from(&with_port).expect("valid");
    assert_eq!(valid.limits.connections, Some(9));
}

#[test]
fn authorities_of_a_keyspaces_clients_are_for_its_port() {
    let tls = json!({"clientCA": {"secretName": "blue-ca"}});
    layout_refused("/spec/tls", tls.clone(), "give the keyspace a port");
    let with_port = layout(|raw| {
        raw["spec"]["port"] = json!(2479);
        raw["spec"]["tls"] = tls.clone();
    });
    ValidatedLayout::try_from(&with_port).expect("valid");
    let read = with_port.spec.tls.and_then(|tls| tls.client_ca);
    assert_eq!(
        read.map(|authorities| authorities.secret_name).as_deref(),
        Some("blue-ca")
    );
}

#[test]
fn a_port_needs_a_keyspace_which_the_api_server_does_not_fill_in() {
    use kube::CustomResourceExt;
    use kube::core::cel::{Validator, compile_schema};
    let definition = json!(ShardLayout::crd());
    let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    assert!(schema["properties"]["spec"]["properties"]["keyspace"]["default"].is_null());
    let rules = compile_schema(schema);
    let written = |keyspace: Option<&str>, more: &Value| {
        let mut raw = json!(layout(|_| {}));
        let spec = raw["spec"].as_object_mut().expect("fields");
        spec.remove("keyspace");
        spec.extend(keyspace.map(|name| ("keyspace".to_owned(), json!(name))));
        spec.extend(more.as_object().expect("fields").clone());
        raw
    };
    let check = |new: &Value, old| Validator::new().validate_compiled(&rules, new, old);
    for (more, says) in [
        (json!({"port": 2479}), "spec.port needs spec.keyspace"),
        (json!({"service": {}}), "name another keyspace"),
        (json!({"admitClusterClients": false}), "always admits them"),
        (json!({"deletionPolicy": "Delete"}), "cannot be deleted alone"),
    ] {
        refused(check(&written(None, &more), None), says);
        check(&written(Some("red"), &more), None).expect("a tenant may");
    }
    check(&written(Some("default"), &json!({"port": 2479})), None).expect("as earlier releases have stored it");
    let [omitted, default, red] = [None, Some("default"), Some("red")].map(|name| written(name, &json!({})));
    check(&omitted, Some(&default)).expect("the same keyspace");
    refused(check(&omitted, Some(&red)), "spec.keyspace cannot change");
    refused(check(&red, Some(&omitted)), "spec.keyspace cannot change");
}

#[test]
fn only_keyspaces_beside_the_default_one_can_be_deleted() {
    let policy = |valid: ValidatedLayout| valid.deletion_policy;
    assert_eq!(
        policy(ValidatedLayout::try_from(&layout(|_| {})).expect("valid")),
        DeletionPolicy::Retain
    );
    assert_eq!(
        policy(layout_accepted("/spec/deletionPolicy", json!("Retain"))),
        DeletionPolicy::Retain
    );
    layout_refused(
        "/spec/deletionPolicy",
        json!("Delete"),
        "the keyspace default lives as long as its RaftCluster",
    );
    let audit = layout(|raw| {
        raw["spec"]["keyspace"] = json!("audit");
        raw["spec"]["deletionPolicy"] = json!("Delete");
    });
    audit.validate_cel().expect("another keyspace can");
}

#[test]
fn replicas_are_odd() {
    layout(set("/spec/replicas", json!(5))).validate_cel().expect("odd");
    for replicas in [0, 2, 10, 11] {
        layout_refused(
            "/spec/replicas",
            json!(replicas),
            "spec.replicas must be 1, 3, 5, 7 or 9",
        );
    }
}

#[test]
fn partitioning_is_exactly_one_of_range_and_hash() {
    let range = json!({"range": {"splitKeys": []}});
    let hash = json!({"hash": {"slots": 16384, "prefixSegments": 2}});
    assert_eq!(
        layout_accepted("/spec/partitioning", range.clone()).partitioning,
        Partitioned::Range { split_keys: vec![] }
    );
    assert_eq!(
        layout_accepted("/spec/partitioning", hash.clone()).partitioning,
        Partitioned::Hash {
            slots: 16384,
            prefix_segments: Some(2)
        }
    );
    layout_refused("/spec/partitioning", json!({}), "exactly one of");
    layout_refused(
        "/spec/partitioning",
        json!({"range": range["range"], "hash": hash["hash"]}),
        "exactly one of",
    );
}

#[test]
fn split_keys_do_not_make_more_ranges_than_shards() {
    layout_refused(
        "/spec/partitioning",
        json!({"range": {"splitKeys": ["/m"]}}),
        "with one shard, leave splitKeys empty",
    );
    let two = |keys: Value| {
        layout(|raw| {
            raw["spec"]["shards"] = json!(2);
            raw["spec"]["partitioning"] = json!({"range": {"splitKeys": keys}});
        })
    };
    ValidatedLayout::try_from(&two(json!(["/m"]))).expect("one key cuts into two");
    ValidatedLayout::try_from(&two(json!([]))).expect("where it is cut can be left to the cluster");
    refused(two(json!(["/m", "/t"])).validate_cel(), "ask for more shards");
}

#[test]
fn split_keys_ascend_as_bytes_and_may_be_any_bytes() {
    let with = |keys: Value| {
        ValidatedLayout::try_from(&layout(|raw| {
            raw["spec"]["shards"] = json!(8);
            raw["spec"]["partitioning"] = json!({"range": {"splitKeys": keys}});
        }))
    };
    with(json!(["/a", "/b", "\\x80"])).expect("ascending");
    // As text, a backslash sorts behind "/a", and the byte that it encodes sorts before.
    refused(with(json!(["/a", "\\x00"])), "splitKeys must be in ascending order");
    refused(with(json!(["/b", "/a"])), "splitKeys must be in ascending order");
    refused(with(json!(["/a", "/a"])), "each once");
    refused(with(json!(["/a\\n"])), "begins no escape");
}

#[test]
fn bounds_of_shards_fit_each_other_and_the_partitioning() {
    let validated = |mut spec: Value| {
        spec["clusterRef"] = json!({"name": "orders"});
        ValidatedLayout::try_from(&layout(|raw| raw["spec"] = spec))
    };
    let (named, hashed) = (json!({"range": {"splitKeys": ["/m"]}}), json!({"hash": {"slots": 4}}));
    for (spec, bounds) in [
        (json!({"shards": 3, "maxShards": 8}), (3, Some(8))),
        (json!({"shards": 9, "minShards": 2, "maxShards": 8}), (2, Some(8))),
        (
            json!({"minShards": 2, "maxShards": 2, "partitioning": named}),
            (2, None),
        ),
    ] {
        let valid = validated(spec).expect("valid");
        assert_eq!((valid.shards, valid.max_shards), bounds);
    }
    for (spec, says) in [
        (json!({"minShards": 2}), "needs spec.maxShards"),
        (json!({"minShards": 0, "maxShards": 2}), "minShards must be from 1"),
        (json!({"maxShards": 1025}), "maxShards must be from 1 to 1024"),
        (json!({"minShards": 3, "maxShards": 2}), "spec.minShards is more than"),
        (json!({"shards": 3, "maxShards": 2}), "spec.shards is more than"),
        (json!({"maxShards": 5, "partitioning": hashed}), "lower spec.maxShards"),
        (
            json!({"minShards": 1, "maxShards": 4, "partitioning": named}),
            "raise spec.minShards",
        ),
    ] {
        let error = validated(spec).expect_err(says).to_string();
        assert!(error.contains(says), "{error}");
    }
    let scaled = |shards: i32| json!({"shards": shards, "minShards": 2, "maxShards": 8});
    change_refused(scaled(1), scaled(4), "spec.shards has no effect");
    change_accepted(scaled(4), scaled(1));
}

#[test]
fn every_shard_has_a_slot() {
    let with = |shards: i32, slots: i32| {
        layout(|raw| {
            raw["spec"]["shards"] = json!(shards);
            raw["spec"]["partitioning"] = json!({"hash": {"slots": slots}});
        })
    };
    ValidatedLayout::try_from(&with(16, 16)).expect("one slot each");
    refused(
        with(17, 16).validate_cel(),
        "spec.shards is more than spec.partitioning.hash.slots",
    );
    for slots in [-1, 0, 65537] {
        refused(
            with(1, slots).validate_cel(),
            "spec.partitioning.hash.slots must be from 1 to 65536",
        );
    }
    for segments in [0, 17] {
        layout_refused(
            "/spec/partitioning",
            json!({"hash": {"slots": 16, "prefixSegments": segments}}),
            "spec.partitioning.hash.prefixSegments must be from 1 to 16",
        );
    }
}

#[test]
fn what_says_where_keys_live_does_not_change() {
    let hash = |slots: i32| json!({"partitioning": {"hash": {"slots": slots, "prefixSegments": 2}}});
    let range = json!({"partitioning": {"range": {"splitKeys": []}}});
    let kind = "spec.partitioning cannot change between range";
    change_refused(range.clone(), hash(16), kind);
    change_refused(hash(16), range.clone(), kind);
    change_refused(json!({}), hash(16), kind);
    change_refused(hash(16), json!({}), kind);
    change_refused(hash(16), hash(32), "spec.partitioning.hash.slots cannot change");
    let segments = "spec.partitioning.hash.prefixSegments cannot change";
    let whole = json!({"partitioning": {"hash": {"slots": 16}}});
    let three = json!({"partitioning": {"hash": {"slots": 16, "prefixSegments": 3}}});
    change_refused(hash(16), three, segments);
    change_refused(hash(16), whole.clone(), segments);
    change_refused(whole.clone(), hash(16), segments);
    change_accepted(whole.clone(), whole);
    change_accepted(hash(16), hash(16));
    // No partitioning means ranges, and the first keys of ranges may change.
    change_accepted(json!({}), range.clone());
    change_accepted(range, json!({}));
    let split = |key: &str| json!({"shards": 2, "partitioning": {"range": {"splitKeys": [key]}}});
    change_accepted(split("/m"), split("/n"));
}

#[test]
fn reads_are_answered_in_one_of_three_ways() {
    assert_eq!(ValidatedLayout::try_from(&layout(|_| {})).expect("valid").reads, None);
    for mode in ["ReadIndex", "LeaderLease", "RosterLease"] {
        layout_accepted("/spec/reads", json!({"mode": mode}));
    }
    layout_accepted(
        "/spec/reads",
        json!({"mode": "RosterLease", "responders": "All", "revisions": "OfKeys", "leaseMillis": 500}),
    );
    layout_accepted("/spec/reads", json!({"mode": "LeaderLease", "leaseMillis": 100}));
    for reads in [
        json!({"responders": "All"}),
        json!({"mode": "ReadIndex", "revisions": "Current"}),
        json!({"mode": "ReadIndex", "leaseMillis": 1000}),
    ] {
        layout_refused(
            "/spec/reads",
            reads,
            "responders, revisions and leaseMillis belong to leases",
        );
    }
    for millis in [0, 99, 60_001] {
        layout_refused(
            "/spec/reads",
            json!({"mode": "RosterLease", "leaseMillis": millis}),
            "spec.reads.leaseMillis must be from 100 to 60000",
        );
    }
}

#[test]
fn all_broken_rules_are_told_at_once() {
    let raw = cluster(|raw| {
        raw["spec"]["members"] = json!(4);
        raw["spec"]["version"] = json!("v1");
    });
    let error = ValidatedCluster::try_from(&raw)
        .expect_err("two rules are broken")
        .to_string();
    assert!(
        error.contains("spec.members must be odd") && error.contains("spec.version must be"),
        "{error}"
    );
    assert!(error.starts_with("RaftCluster orders is invalid"), "{error}");
}
