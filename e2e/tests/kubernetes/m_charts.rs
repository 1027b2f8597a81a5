//! The chart for applications that only need an etcd, and what `helm test` finds out about both charts.

use std::time::Instant;

use althing_harness::command::run;
use althing_harness::paths::checkout;
use althing_harness::testbed::Testbed;
use althing_harness::tutorial::Tutorial;

use crate::a_quickstart::Terminal;
use crate::fixtures::{OPERATOR_NAMESPACE, RELEASE, insist, install_operator, kubectl, testbed};

const NAMESPACE: &str = "e2e-standalone";
/// Name of the Service, of its Secret and of the StatefulSet.
const NAME: &str = "shop-etcd";

/// Installs the standalone chart with three members, or upgrades it, and waits until they serve. `values` are further
/// arguments of `--set`.
fn install(testbed: &Testbed, values: &[&str]) {
    let mut helm = testbed.helm().unwrap();
    helm.args(["upgrade", "--install", "shop"])
        .arg(checkout().join("charts/althing-standalone"))
        .args(["--namespace", NAMESPACE, "--wait", "--timeout", "180s"])
        .args(["--set", "replicaCount=3,persistence.size=1Gi,image.pullPolicy=Never"]);
    for value in values {
        helm.args(["--set", value]);
    }
    run(&mut helm).unwrap();
}

/// Runs the tests of a release. Their pods may have to wait for a cluster.
fn test(testbed: &Testbed, release: &str, namespace: &str) {
    let mut helm = testbed.helm().unwrap();
    run(helm.args(["test", release, "--namespace", namespace, "--timeout", "180s"])).unwrap();
}

/// Deletes the volume of a member, and follows the manual. The other two must not restart meanwhile.
fn replace_lost_member(testbed: &Testbed) {
    let in_namespace = |args: &[&str]| testbed.kubectl_in(NAMESPACE, args).unwrap();
    let page = Tutorial::read("docs/deploy/standalone-chart.md", "Manual changes", None).unwrap();
    let [connect, _, _, announce, join, finish] = <[String; 6]>::try_from(page.blocks).unwrap();
    let terminal = Terminal::open(testbed, NAMESPACE);
    let follow = |script: String| {
        let mut steps = Tutorial::default();
        let script = script.replace("--namespace shop", &format!("--namespace {NAMESPACE}"));
        steps
            .blocks
            .push(script.replace(".shop.svc", &format!(".{NAMESPACE}.svc")));
        terminal.follow(&steps)
    };
    let others = || {
        in_namespace(&[
            "get",
            "pods",
            "shop-etcd-0",
            "shop-etcd-2",
            "-o=jsonpath={.items[*].metadata.uid}",
        ])
    };
    let before = others();
    in_namespace(&["delete", "pvc/data-shop-etcd-1", "pod/shop-etcd-1", "--wait=false"]);
    let started = "until [ \"$(etcdctl member list | grep -c ', started')\" = 3 ]; do sleep 1; done\n";
    follow(format!("{connect}{announce}{join}{started}"));
    in_namespace(&["wait", "pod/shop-etcd-1", "--for=condition=Ready", "--timeout=180s"]);
    assert_eq!(others(), before);
    follow(finish);
}

fn password(testbed: &Testbed) -> String {
    let template = "-o=go-template={{index .data \"etcd-root-password\" | base64decode}}";
    testbed
        .kubectl_in(NAMESPACE, &["get", "secret", NAME, template])
        .unwrap()
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn an_application_gets_three_members_with_a_password_that_keep_its_keys_over_restarts_and_upgrades() {
    let testbed = testbed();
    let begun = Instant::now();
    testbed
        .apply(&format!(
            "apiVersion: v1\nkind: Namespace\n\
             metadata: {{name: {NAMESPACE}, labels: {{pod-security.kubernetes.io/enforce: restricted}}}}\n"
        ))
        .unwrap();
    install(&testbed, &[]);
    println!("standalone: serves after {:.1} s", begun.elapsed().as_secs_f64());

    let service = testbed.get(&["service", NAME, "--namespace", NAMESPACE]).unwrap();
    let address = service["spec"]["clusterIP"].as_str().unwrap().to_owned();
    let etcdctl = || testbed.etcdctl(&format!("http://{address}:2379")).unwrap();
    let user = format!("--user=root:{}", password(&testbed));
    let refused = run(etcdctl().args(["put", "greeting", "hello"]))
        .unwrap_err()
        .to_string();
    assert!(refused.contains("user name is empty"), "{refused}");
    insist("a put", || {
        run(etcdctl().args([user.as_str(), "put", "greeting", "hello"]))
    });

    let members = "--selector=app.kubernetes.io/component=etcd";
    testbed
        .kubectl_in(NAMESPACE, &["delete", "pods", members, "--wait=false"])
        .unwrap();
    install(&testbed, &["podAnnotations.upgraded=yes"]);
    assert_eq!(user, format!("--user=root:{}", password(&testbed)));
    replace_lost_member(&testbed);
    let value = insist("the key is read", || {
        run(etcdctl().args([user.as_str(), "get", "greeting", "--print-value-only"]))
    });
    assert_eq!(value.trim(), "hello");
    test(&testbed, "shop", NAMESPACE);
    println!("standalone: all of it took {:.1} s", begun.elapsed().as_secs_f64());

    run(testbed
        .helm()
        .unwrap()
        .args(["uninstall", "shop", "--namespace", NAMESPACE]))
    .unwrap();
    kubectl(&testbed, &["delete", "namespace", NAMESPACE, "--wait=false"]);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn helm_test_has_the_operator_make_a_cluster_and_leaves_nothing() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let begun = Instant::now();
    test(&testbed, RELEASE, OPERATOR_NAMESPACE);
    println!("helm test: {:.1} s", begun.elapsed().as_secs_f64());
    let left = ["get", "raftclusters", "--output=name"];
    assert_eq!(testbed.kubectl_in(OPERATOR_NAMESPACE, &left).unwrap().trim(), "");
}
