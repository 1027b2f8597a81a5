//! The access matrix of a user with `edit` in one namespace: its rights, and every field of its claim with values that aim at others.

use std::collections::BTreeSet;

use althing_harness::command::run;
use serde_json::{Value, json};

use super::{CLAIM, Team};
use crate::l_hosted::ENTRIES;
use crate::l_tenants::client;

/// What it may not do in its own namespace, and so not in any other.
const NOWHERE: [&str; 2] = ["patch keyspaceclaims --subresource=status", "patch namespaces"];
/// These objects act only on clusters of their own namespace.
const ONLY_AT_HOME: [&str; 8] = [
    "get secrets",
    "patch keyspaceclaims",
    "create shardlayouts",
    "patch raftclusters",
    "patch raftclusterpools",
    "create raftrestores",
    "create raftbackups",
    "create keyspacemigrations",
];

/// Each field with a value, and the reason that the claim then has; `None`: the API server refuses it.
fn rows(neighbours_layout: &str) -> Vec<(&'static str, Value, Option<&'static str>)> {
    vec![
        ("poolRef", json!({"name": "another"}), None),
        ("quota", json!("33Mi"), Some("QuotaRefused")),
        ("quota", json!("-1Gi"), None),
        ("secretName", json!("pool-1-client"), Some("AsDeclared")),
        (
            "secretName",
            json!(format!("{neighbours_layout}-keyspace")),
            Some("AsDeclared"),
        ),
        ("secretName", json!("../s3"), None),
        ("platform", json!("Kamaji"), Some("AsDeclared")),
        ("revokedAt", json!(neighbours_layout), Some("AsDeclared")),
        (
            "rollbackTo",
            json!(format!("2026-01-01T00:00:00Z --keyspace {neighbours_layout}")),
            None,
        ),
        ("rollbackTo", json!("2001-01-01T00:00:00Z"), Some("RestoreFailed")),
        ("deletionGraceSeconds", json!(7_776_000), Some("AsDeclared")),
        ("deletionGraceSeconds", json!(-1), None),
    ]
}

fn check_rights(team: &Team<'_>, other: &Team<'_>) {
    for place in [&team.home, &other.home, team.platform] {
        for request in NOWHERE.into_iter().chain(ONLY_AT_HOME) {
            let mut can = team.kubectl();
            can.args(["auth", "can-i", "--namespace", &place.namespace]);
            let is_meant = place.namespace == team.home.namespace && ONLY_AT_HOME.contains(&request);
            let may = run(can.args(request.split(' '))).is_ok();
            assert_eq!(may, is_meant, "{request} in {}", place.namespace);
        }
    }
}

/// `other` has the key `k`, with the value `green`.
pub(super) fn check(team: &Team<'_>, other: &Team<'_>) {
    check_rights(team, other);
    let (platform, neighbour) = (team.platform, other.wait("AsDeclared"));
    let (layout, neighbours_files) = (neighbour["layout"].as_str().unwrap(), other.files());
    let secret = |name| platform.kubectl(&["get", "secret", name, "-o=jsonpath={.data}"]);
    let others = || {
        (
            platform.layout(layout)["spec"].take(),
            other.secrets(),
            ["s3", "pool-1-client"].map(secret),
        )
    };
    let (before, rows) = (others(), rows(layout));
    let definition = platform.testbed.get(&["crd", "keyspaceclaims.althing.dev"]).unwrap();
    let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let fields = schema["properties"]["spec"]["properties"].as_object().unwrap().keys();
    assert_eq!(
        BTreeSet::from_iter(fields.map(String::as_str)),
        BTreeSet::from_iter(rows.iter().map(|(field, ..)| *field)),
    );

    let shared = platform.kubectl(&["get", "service", "pool-1", "-o=jsonpath={.spec.clusterIP}"]);
    let opens_default = |files| run(client(platform, &shared, files).args(["--command-timeout=2s", "put", "k", "v"]));
    let clusters_own = platform.secret_files("pool-1-client", &ENTRIES[1..]);
    let refusal = opens_default(&clusters_own).unwrap_err().to_string();
    assert!(refusal.contains("permission denied"), "{refusal}");
    let own = team.files();
    assert!(opens_default(&own).is_err());
    for (field, value, reason) in rows {
        let spec = json!({field: value});
        let Some(reason) = reason else {
            let patch = json!({"spec": spec}).to_string();
            let args = ["patch", "keyspaceclaim", CLAIM, "--type=merge", "--patch", &patch];
            assert!(run(team.kubectl().args(args)).is_err(), "{spec}");
            continue;
        };
        let status = team.edit(&spec, reason);
        let files = team.home.secret_files(status["secretName"].as_str().unwrap(), &ENTRIES);
        assert!(team.etcdctl(&neighbour, &files, "get k").is_err(), "{spec}");
        let kept = other.etcdctl(&neighbour, &neighbours_files, "get k --print-value-only");
        assert_eq!(kept.unwrap().trim(), "green", "{spec}");
        assert!(others() == before, "{spec}");
        let bound = platform.layout(status["layout"].as_str().unwrap())["spec"].take();
        assert_eq!(bound["quota"], "16Mi", "{spec}");
        assert!(bound["claimRef"]["graceSeconds"].as_u64() <= Some(7 * 86_400), "{spec}");
        team.edit(&json!({field: null}), "AsDeclared");
    }
}
