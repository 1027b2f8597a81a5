//! Follows the tutorials for Kubernetes, and the rotation of a CA, as the manual prints them.

use althing_harness::command::wait_until;
use althing_harness::testbed::S3Server;
use althing_harness::tutorial::Tutorial;
use serde_json::json;

use crate::a_quickstart::Terminal;
use crate::fixtures::{CHANGE_LIMIT, OPERATOR_NAMESPACE, RELEASE, install, install_operator, kubectl, testbed};

/// What the Prometheus operator defines. `f_observability` has a real Prometheus evaluate such objects.
const MONITORING_KINDS: [&str; 3] = ["ServiceMonitor", "PodMonitor", "PrometheusRule"];

fn definition(kind: &str) -> String {
    let plural = kind.to_lowercase() + "s";
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.monitoring.coreos.com"), "labels": {"tutorial": "production"}},
        "spec": {
            "group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
    });
    definition.to_string()
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn two_control_planes_are_hosted_as_the_tutorial_says() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let (s3, mut terminal) = (testbed.s3_server().unwrap(), Terminal::open(&testbed, "default"));
    terminal.prelude += &format!("AWS_ACCESS_KEY_ID={0} AWS_SECRET_ACCESS_KEY={0}", S3Server::KEY);
    let mut tutorial = Tutorial::read("docs/start/control-planes.md", "Create the pool", None).unwrap();
    // What the page says about another server than Amazon's.
    let server = format!("endpoint: '{}', caSecretName: s3", s3.endpoint);
    let with_ca = format!("generic s3 --from-file=ca.crt={}", s3.ca.display());
    for block in &mut tutorial.blocks {
        *block = block
            .replace("region: eu-central-1", &server)
            .replace("generic s3", &with_ca);
    }
    terminal.follow(&tutorial);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn the_quickstart_goes_to_production_as_the_tutorial_says_and_its_ca_is_rotated() {
    const NAMESPACE: &str = "e2e-tutorial-production";
    let testbed = testbed();
    install_operator(&testbed, &[]);
    kubectl(&testbed, &["create", "namespace", NAMESPACE]);
    testbed
        .apply(&MONITORING_KINDS.map(definition).join("\n---\n"))
        .unwrap();
    let s3 = testbed.s3_server().unwrap();
    let mut terminal = Terminal::open(&testbed, NAMESPACE);
    let ca = format!("--from-file=ca.crt={}", s3.ca.display());
    let in_namespace = |args: &[&str]| testbed.kubectl_in(NAMESPACE, args).unwrap();
    in_namespace(&["create", "secret", "generic", "s3-ca", &ca]);
    terminal.prelude += &format!("AWS_ACCESS_KEY_ID={0} AWS_SECRET_ACCESS_KEY={0}", S3Server::KEY);
    let mut tutorial = Tutorial::read("docs/start/production.md", "Start from the quickstart", None).unwrap();
    // What the page says about another server than Amazon's.
    let server = format!("endpoint: '{}', caSecretName: s3-ca", s3.endpoint);
    let schedule = tutorial
        .blocks
        .iter_mut()
        .find(|block| block.contains("region: eu-central-1"));
    let schedule = schedule.unwrap();
    *schedule = schedule.replace("region: eu-central-1", &server);
    terminal.follow(&tutorial);
    assert!(
        s3.request(&testbed, "GET", "?prefix=production")
            .unwrap()
            .contains("manifest.json")
    );
    install(&testbed, RELEASE, OPERATOR_NAMESPACE, &[]);
    kubectl(
        &testbed,
        &["delete", "customresourcedefinitions", "--selector=tutorial=production"],
    );

    // Seconds in place of the two weeks.
    let patience = r#"{"spec":{"tls":{"clientsFollowSeconds":5}}}"#;
    in_namespace(&["patch", "raftcluster", "orders", "--type=merge", "--patch", patience]);
    let rotation = Tutorial::read(
        "docs/operate/tls.md",
        "Rotate the CA",
        Some("Rotate the CA after a key compromise"),
    );
    let [begin, progress, check] = <[String; 3]>::try_from(rotation.unwrap().blocks).unwrap();
    let step = |block: &str| {
        let mut step = Tutorial::default();
        step.blocks.push(block.to_owned());
        terminal.follow(&step)
    };
    step(&begin);
    for words in ["another authority takes over", "all certificates are valid"] {
        wait_until(words, CHANGE_LIMIT * 2, || {
            std::thread::sleep(std::time::Duration::from_secs(1));
            let message = step(&progress);
            message.contains(words).then_some(()).ok_or(message)
        })
        .unwrap();
    }
    // `cmp` fails for files that differ.
    let printed = step(&format!("set +e\n{check}true"));
    assert!(printed.contains("\n1\n") && printed.contains("differ"), "{printed}");
    kubectl(&testbed, &["delete", "namespace", NAMESPACE, "--wait=false"]);
}
