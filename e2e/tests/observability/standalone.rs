//! Tests of the chart for applications that only need an etcd.

use althing_harness::chart;
use althing_harness::paths::checkout;
use expect_test::expect;
use serde_json::{Value, json};

use crate::helm;
use crate::render::kinds;

/// Everything that the chart makes, also for `helm test`.
fn render(values: &[&str]) -> althing_harness::Result<Vec<Value>> {
    let folder = checkout().join("charts/althing-standalone");
    chart::render_all(&folder, helm(), "shop", "prod", values)
}

fn find<'a>(objects: &'a [Value], kind: &str, name: &str) -> &'a Value {
    let found = objects
        .iter()
        .find(|object| object["kind"] == kind && object["metadata"]["name"] == name);
    found.unwrap_or_else(|| panic!("there is no {kind} {name}"))
}

/// The specification of the members' pods.
fn pod(objects: &[Value]) -> &Value {
    &find(objects, "StatefulSet", "shop-etcd")["spec"]["template"]["spec"]
}

fn arguments(objects: &[Value]) -> Vec<&str> {
    let arguments = pod(objects)["containers"][0]["args"].as_array().unwrap();
    arguments.iter().map(|argument| argument.as_str().unwrap()).collect()
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn an_application_gets_an_etcd_with_the_names_that_it_knows() {
    let objects = render(&[]).unwrap();
    expect![[r#"
        NetworkPolicy prod/shop-etcd
        Pod prod/shop-etcd-test
        Secret prod/shop-etcd
        Service prod/shop-etcd
        Service prod/shop-etcd-headless
        StatefulSet prod/shop-etcd
    "#]]
    .assert_eq(&kinds(&objects));
    let secret = &find(&objects, "Secret", "shop-etcd")["data"];
    assert!(secret["etcd-root-password"].is_string(), "{secret}");
    let single = "--initial-cluster=shop-etcd-0=http://shop-etcd-0.shop-etcd-headless.prod.svc:2380";
    assert!(arguments(&objects).contains(&single), "{:?}", arguments(&objects));
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn members_prefer_different_nodes_also_with_an_affinity_of_the_user() {
    let preferred = "preferredDuringSchedulingIgnoredDuringExecution";
    let own = ["nodeAffinity", "podAntiAffinity"].map(|kind| format!("affinity.{kind}.{preferred}[0].weight=7"));
    let objects = render(&[&own[0], &own[1]]).unwrap();
    let affinity = &pod(&objects)["affinity"];
    assert_eq!(affinity["nodeAffinity"][preferred], json!([{"weight": 7}]));
    let plain = render(&[]).unwrap();
    let apart = &pod(&plain)["affinity"]["podAntiAffinity"][preferred][0];
    assert_eq!(apart["podAffinityTerm"]["topologyKey"], "kubernetes.io/hostname");
    assert_eq!(affinity["podAntiAffinity"][preferred], json!([{"weight": 7}, apart]));
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn three_members_know_each_other_and_are_evicted_one_at_a_time() {
    let objects = render(&["replicaCount=3"]).unwrap();
    let members = [0, 1, 2]
        .map(|ordinal| format!("shop-etcd-{ordinal}=http://shop-etcd-{ordinal}.shop-etcd-headless.prod.svc:2380"));
    let list = format!("--initial-cluster={}", members.join(","));
    assert!(
        arguments(&objects).contains(&list.as_str()),
        "{:?}",
        arguments(&objects)
    );
    let budget = find(&objects, "PodDisruptionBudget", "shop-etcd");
    assert_eq!(budget["spec"]["maxUnavailable"], 1);
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn all_pods_of_the_standalone_chart_run_restricted() {
    let objects = render(&["auth.client.secureTransport=true"]).unwrap();
    let test = &find(&objects, "Pod", "shop-etcd-test")["spec"];
    for pod in [pod(&objects), test] {
        assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
        assert_eq!(pod["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
        let containers =
            ["initContainers", "containers"].map(|field| pod[field].as_array().cloned().unwrap_or_default());
        for container in containers.concat() {
            let context = &container["securityContext"];
            assert_eq!(context["allowPrivilegeEscalation"], false, "{container}");
            assert_eq!(context["capabilities"], json!({"drop": ["ALL"]}), "{container}");
        }
    }
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn with_tls_for_clients_members_have_an_authority_of_their_own() {
    let objects = render(&[
        "auth.client.secureTransport=true",
        "auth.client.enableAuthentication=true",
    ])
    .unwrap();
    let authority = |secret: &str| &find(&objects, "Secret", secret)["data"]["ca.crt"];
    assert_eq!(authority("shop-etcd-server"), authority("shop-etcd-client"));
    assert_ne!(authority("shop-etcd-server"), authority("shop-etcd-peer"));
    let arguments = arguments(&objects);
    for wanted in [
        "--listen-client-urls=https://0.0.0.0:2379",
        "--listen-peer-urls=https://0.0.0.0:2380",
        "--client-cert-auth=true",
        "--peer-client-cert-auth=true",
    ] {
        assert!(arguments.contains(&wanted), "{arguments:?}");
    }
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn secrets_of_the_user_take_the_place_of_generated_ones() {
    let objects = render(&[
        "auth.rbac.existingSecret=passwords",
        "auth.rbac.existingSecretPasswordKey=etcd",
        "auth.client.secureTransport=true",
        "auth.client.existingSecret=certificate",
        "auth.peer.existingSecret=members",
    ])
    .unwrap();
    assert!(!kinds(&objects).contains("Secret"), "{}", kinds(&objects));
    let volumes = &pod(&objects)["volumes"];
    let names = [0_usize, 1, 2].map(|at| &volumes[at]["secret"]["secretName"]);
    assert_eq!(names, ["passwords", "certificate", "members"]);
    assert_eq!(
        volumes[0]["secret"]["items"],
        json!([{"key": "etcd", "path": "password"}])
    );
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn a_value_that_would_cost_data_or_means_nothing_is_refused() {
    for (values, words) in [
        (&["replicaCount=2"][..], "at '/replicaCount': value must be one of 1, 3"),
        (
            &["replicaCount=3", "persistence.enabled=false"][..],
            "persistence.enabled=false is for one member only",
        ),
        (
            &["startFromSnapshot.enabled=true"][..],
            "additional properties 'startFromSnapshot' not allowed",
        ),
    ] {
        let error = render(values).unwrap_err().to_string();
        assert!(error.contains(words), "{values:?}: {error}");
    }
}
