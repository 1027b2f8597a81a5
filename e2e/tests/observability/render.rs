//! Tests of the objects that Helm renders from the chart.

use std::collections::BTreeSet;

use althing_harness::chart::{self, Dashboard, MONITORING, Monitoring};
use expect_test::expect;
use serde_json::{Value, json};

use crate::{helm, monitoring, read, render};

/// Kind, namespace and name of each object.
pub(crate) fn kinds(objects: &[Value]) -> String {
    let text = |value: &Value| value.as_str().unwrap_or("-").to_owned();
    let line = |object: &Value| {
        let metadata = &object["metadata"];
        format!(
            "{} {}/{}\n",
            text(&object["kind"]),
            text(&metadata["namespace"]),
            text(&metadata["name"])
        )
    };
    objects.iter().map(line).collect::<BTreeSet<_>>().into_iter().collect()
}

/// The specification of the operator's pods.
fn operator(objects: &[Value]) -> &Value {
    let deployment = objects.iter().find(|object| object["kind"] == "Deployment");
    &deployment.unwrap()["spec"]["template"]["spec"]
}

/// A variable of the operator's environment; null if it has none.
fn variable<'a>(objects: &'a [Value], name: &str) -> &'a Value {
    let mut environment = operator(objects)["containers"][0]["env"].as_array().unwrap().iter();
    environment
        .find(|variable| variable["name"] == name)
        .unwrap_or(&Value::Null)
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn the_chart_renders_its_objects_by_default() {
    let objects = render(&[]);
    expect![[r#"
        ClusterRole -/sys:demo-operator
        ClusterRole -/sys:demo-operator-edit
        ClusterRole -/sys:demo-operator-nodes
        ClusterRole -/sys:demo-operator-view
        ClusterRoleBinding -/sys:demo-operator
        ClusterRoleBinding -/sys:demo-operator-nodes
        ConfigMap sys/demo-operator-dashboards
        CustomResourceDefinition -/keyspaceclaims.althing.dev
        CustomResourceDefinition -/keyspacemigrations.althing.dev
        CustomResourceDefinition -/raftbackups.althing.dev
        CustomResourceDefinition -/raftbackupschedules.althing.dev
        CustomResourceDefinition -/raftclusterpools.althing.dev
        CustomResourceDefinition -/raftclusters.althing.dev
        CustomResourceDefinition -/raftrecoveries.althing.dev
        CustomResourceDefinition -/raftrestores.althing.dev
        CustomResourceDefinition -/shardlayouts.althing.dev
        Deployment sys/demo-operator
        PodDisruptionBudget sys/demo-operator
        Role sys/demo-operator-lease
        RoleBinding sys/demo-operator-lease
        Service sys/demo-operator
        ServiceAccount sys/demo-operator
        ValidatingAdmissionPolicy -/deletion.althing.dev
        ValidatingAdmissionPolicyBinding -/deletion.althing.dev
    "#]]
    .assert_eq(&kinds(&objects.unwrap()));
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn the_chart_renders_monitoring_where_it_is_wanted() {
    let plain = render(&[]);
    let (plain, monitored) = (kinds(&plain.unwrap()), kinds(&render(&MONITORING).unwrap()));
    let added: String = monitored
        .lines()
        .filter(|line| !plain.contains(line))
        .map(|line| format!("{line}\n"))
        .collect();
    expect![[r#"
        PrometheusRule sys/demo-operator
        ServiceMonitor sys/demo-operator
        ServiceMonitor sys/demo-operator-members
        ServiceMonitor sys/demo-operator-members-tls
    "#]]
    .assert_eq(&added);
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn an_operator_of_named_namespaces_needs_no_rights_in_the_whole_kubernetes_cluster() {
    let objects = render(&["watchNamespaces={data,shop}", "crds.install=false"]).unwrap();
    expect![[r#"
        ConfigMap sys/demo-operator-dashboards
        Deployment sys/demo-operator
        PodDisruptionBudget sys/demo-operator
        Role data/demo-operator
        Role shop/demo-operator
        Role sys/demo-operator-lease
        RoleBinding data/demo-operator
        RoleBinding shop/demo-operator
        RoleBinding sys/demo-operator-lease
        Service sys/demo-operator
        ServiceAccount sys/demo-operator
    "#]]
    .assert_eq(&kinds(&objects));
    let environment = operator(&objects)["containers"][0]["env"].as_array().unwrap();
    assert!(
        environment.contains(&json!({"name": "WATCH_NAMESPACE", "value": "data,shop"})),
        "{environment:?}"
    );
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn releases_of_one_name_in_two_namespaces_share_no_object() {
    let of = |namespace: &str, more: &[&str]| -> BTreeSet<String> {
        let objects = chart::render(helm(), "althing", namespace, more).unwrap();
        kinds(&objects).lines().map(str::to_owned).collect()
    };
    let first = of("team-a", &[]);
    let second = of("team-b", &["crds.install=false"]);
    let shared: Vec<&String> = first.intersection(&second).collect();
    assert!(shared.is_empty(), "{shared:?}");
}

/// Helm does not upgrade definitions in a chart's folder `crds`. Without the annotation, `helm uninstall` would delete
/// the definitions, and with them all clusters.
#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn the_definitions_are_upgraded_with_the_release_and_stay_when_it_goes() {
    let objects = render(&[]).unwrap();
    let definitions: Vec<&Value> = objects
        .iter()
        .filter(|object| object["kind"] == "CustomResourceDefinition")
        .collect();
    assert_eq!(definitions.len(), 9);
    for definition in definitions {
        let metadata = &definition["metadata"];
        assert_eq!(metadata["annotations"]["helm.sh/resource-policy"], "keep");
        let file = chart::folder().join(format!(
            "definitions/{}.yaml",
            definition["spec"]["names"]["plural"].as_str().unwrap()
        ));
        let generated: Value = serde_saphyr::from_str(&std::fs::read_to_string(file).unwrap()).unwrap();
        assert_eq!(
            definition["spec"], generated["spec"],
            "Helm changed {}",
            metadata["name"]
        );
    }
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn images_are_pinned_by_digest_and_pulled_with_secrets() {
    let digest = format!("sha256:{}", "ab".repeat(32));
    let objects = render(&[
        "image.repository=registry.example/operator",
        &format!("image.digest={digest}"),
        &format!("nodeImage.digests.0\\.1\\.0={digest}"),
        "imagePullSecrets[0].name=registry",
        "serviceAccount.name=own",
        "serviceAccount.annotations.role=reader",
    ])
    .unwrap();
    let pod = operator(&objects);
    let container = &pod["containers"][0];
    assert_eq!(
        container["image"],
        format!("registry.example/operator:{}@{digest}", env!("CARGO_PKG_VERSION"))
    );
    let environment = container["env"].as_array().unwrap();
    let pinned = json!({"name": "ALTHING_NODE_IMAGE_DIGESTS", "value": format!("0.1.0={digest}")});
    assert!(environment.contains(&pinned), "{environment:?}");
    assert_eq!(pod["imagePullSecrets"], json!([{"name": "registry"}]));
    assert_eq!(pod["serviceAccountName"], "own");
    let account = objects
        .iter()
        .find(|object| object["kind"] == "ServiceAccount")
        .unwrap();
    assert_eq!(
        (
            &account["metadata"]["name"],
            &account["metadata"]["annotations"]["role"]
        ),
        (&json!("own"), &json!("reader"))
    );
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn two_operators_run_on_different_nodes_and_leave_a_lost_one_after_half_a_minute() {
    let objects = render(&["tolerations[0].key=spot"]).unwrap();
    let pod = operator(&objects);
    let tolerations: Vec<(&str, Option<u64>)> = pod["tolerations"]
        .as_array()
        .unwrap()
        .iter()
        .map(|toleration| {
            (
                toleration["key"].as_str().unwrap(),
                toleration["tolerationSeconds"].as_u64(),
            )
        })
        .collect();
    let lost = [
        ("node.kubernetes.io/not-ready", Some(30)),
        ("node.kubernetes.io/unreachable", Some(30)),
    ];
    assert_eq!(tolerations, [&lost[..], &[("spot", None)]].concat());
    let spread = &pod["topologySpreadConstraints"][0];
    assert_eq!(spread["topologyKey"], "kubernetes.io/hostname");
    assert_eq!(
        spread["labelSelector"]["matchLabels"]["app.kubernetes.io/instance"],
        "demo"
    );
    let budgets = |objects: &[Value]| kinds(objects).contains("PodDisruptionBudget");
    assert!(budgets(&objects));
    // With one replica, a disruption budget would only forbid every drain.
    assert!(!budgets(&render(&["replicas=1"]).unwrap()));
}

/// The dashboard itself, and then its panels.
fn parts(dashboard: &Dashboard) -> Vec<&Value> {
    let panels = dashboard.panels().into_iter().map(|panel| panel.json);
    std::iter::once(&dashboard.json).chain(panels).collect()
}

/// Where the links of a dashboard or of a panel lead.
fn urls(part: &Value) -> Vec<&str> {
    let links = part["links"].as_array().into_iter().flatten();
    links.map(|link| link["url"].as_str().unwrap()).collect()
}

/// Calls `check` with each dashboard and each panel: as the chart's file has it, and as Helm has rendered it.
fn compare_with_files(rendered: &Monitoring, check: impl Fn(&Value, &Value)) {
    let files = monitoring().dashboards;
    assert!(!files.is_empty());
    for file in &files {
        // Other charts have a `cluster.json` too.
        let entry = format!("althing-{}", file.file);
        let dashboard = rendered.dashboards.iter().find(|it| it.file == entry).unwrap();
        assert!(!dashboard.json.to_string().contains("RUNBOOKS"), "{}", file.file);
        let (before, after) = (parts(file), parts(dashboard));
        assert_eq!(before.len(), after.len(), "{}", file.file);
        for (before, after) in before.into_iter().zip(after) {
            check(before, after);
        }
    }
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn alerts_and_dashboards_link_to_the_addresses_that_are_set() {
    let base = "https://git.example/runbooks";
    for slash in ["", "/"] {
        let runbooks = format!("monitoring.prometheusRule.runbookBaseUrl={base}{slash}");
        let grafana = format!("monitoring.prometheusRule.grafanaUrl=https://grafana.example{slash}");
        let values = [&MONITORING[..], &[runbooks.as_str(), grafana.as_str()]].concat();
        let rendered = Monitoring::of(&render(&values).unwrap()).unwrap();
        assert!(!rendered.alerts.is_empty());
        for alert in &rendered.alerts {
            assert_eq!(alert.annotations["runbook_url"], format!("{base}/{}.md", alert.name));
            let url = &alert.annotations["dashboard_url"];
            assert!(url.starts_with("https://grafana.example/d/althing-"), "{url}");
        }
        compare_with_files(&rendered, |before, after| {
            let expected = urls(before).into_iter().map(|url| url.replace("RUNBOOKS", base));
            assert_eq!(urls(after), expected.collect::<Vec<_>>());
            assert_eq!(after["description"], before["description"]);
        });
    }
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn without_an_address_alerts_and_dashboards_name_the_runbooks_page_and_do_not_link_to_it() {
    let rendered = Monitoring::of(&render(&MONITORING).unwrap()).unwrap();
    assert!(!rendered.alerts.is_empty());
    for alert in &rendered.alerts {
        assert_eq!(alert.annotations["runbook"], format!("docs/runbooks/{}.md", alert.name));
        assert!(!alert.annotations.contains_key("runbook_url"), "{}", alert.name);
    }
    compare_with_files(&rendered, |before, after| {
        let (runbooks, others): (Vec<&str>, Vec<&str>) =
            urls(before).into_iter().partition(|url| url.starts_with("RUNBOOKS"));
        assert_eq!(urls(after), others);
        let description = after["description"].as_str().unwrap();
        assert!(
            description.starts_with(before["description"].as_str().unwrap()),
            "{description}"
        );
        for url in runbooks {
            let page = url.replace("RUNBOOKS", "docs/runbooks");
            assert!(description.contains(&format!("`{page}`")), "{description}");
        }
    });
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn a_wrong_value_is_refused_with_its_path_and_what_to_write() {
    for (value, words) in [
        ("replicas=9", "at '/replicas': maximum: got 9, want 5"),
        (
            "image.pullPolicy=Sometimes",
            "at '/image/pullPolicy': value must be one of 'Always', 'IfNotPresent', 'Never'",
        ),
        (
            "log.format=xml",
            "at '/log/format': value must be one of 'json', 'text'",
        ),
        ("watchNamespaces=a", "at '/watchNamespaces': got string, want array"),
        ("watchNamespace=a", "additional properties 'watchNamespace' not allowed"),
        (
            "image.digest=latest",
            "at '/image/digest': 'latest' does not match pattern",
        ),
        (
            "monitoring.dashboards.enabled=maybe",
            "at '/monitoring/dashboards/enabled': got string, want boolean",
        ),
    ] {
        let error = render(&[value]).unwrap_err().to_string();
        assert!(error.contains(words), "{value}: {error}");
    }
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn the_operator_is_told_which_pods_may_reach_the_admin_port_and_what_opens_the_members_registry() {
    let objects = render(&["nodeImage.pullSecrets={registry}"]).unwrap();
    let environment = operator(&objects)["containers"][0]["env"].as_array().unwrap();
    let value = |name: &str| variable(&objects, name)["value"].as_str().unwrap();
    assert_eq!(value("ALTHING_NODE_IMAGE_PULL_SECRETS"), "registry");
    assert_eq!(value("ALTHING_OPEN_CLIENT_PORTS"), "true");
    let peers: Value = serde_json::from_str(value("ALTHING_ADMIN_PEERS")).unwrap();
    let program = |peer: usize| &peers[peer]["podSelector"]["matchLabels"]["app.kubernetes.io/name"];
    assert_eq!([program(0), program(1)], ["althing-operator", "prometheus"]);
    let namespace = &peers[0]["namespaceSelector"]["matchLabels"]["kubernetes.io/metadata.name"];
    // The kubelet puts in the variable, which therefore comes first.
    assert_eq!(namespace, "$(POD_NAMESPACE)");
    let place = |name: &str| {
        environment
            .iter()
            .position(|variable| variable["name"] == name)
            .unwrap()
    };
    assert!(place("POD_NAMESPACE") < place("ALTHING_ADMIN_PEERS"));
    assert!(variable(&objects, "ALTHING_SINGLE_PORTS").is_null());
    let listed = render(&["networkPolicy.singlePorts=true"]).unwrap();
    assert_eq!(variable(&listed, "ALTHING_SINGLE_PORTS")["value"], "true");
    let open = render(&["networkPolicy.enabled=false"]).unwrap();
    assert!(!operator(&open).to_string().contains("ALTHING_ADMIN_PEERS"));
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn the_operator_is_told_if_clusters_may_not_bring_any_pod_spec() {
    let strict = render(&["allowPodSpec=false"]);
    let refuses = json!({"name": "ALTHING_ALLOW_POD_SPEC", "value": "false"});
    let tells = |objects: &[Value]| {
        let environment = operator(objects)["containers"][0]["env"].as_array().unwrap();
        environment.contains(&refuses)
    };
    assert!(tells(&strict.unwrap()));
    assert!(!tells(&render(&[]).unwrap()));
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn helm_test_makes_a_cluster_in_a_namespace_that_the_operator_watches() {
    let helm_program = helm();
    let objects = chart::render_all(
        &chart::folder(),
        helm_program,
        "demo",
        "sys",
        &["watchNamespaces={data,shop}"],
    );
    let mut objects = objects.unwrap();
    objects.retain(chart::is_test);
    expect![[r#"
        Pod data/demo-test-client
        RaftCluster data/demo-test
    "#]]
    .assert_eq(&kinds(&objects));
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn the_operator_is_told_its_collector_with_headers_and_a_ca() {
    let objects = render(&[
        "telemetry.otlp.endpoint=https://collector",
        "telemetry.otlp.protocol=http/protobuf",
        "telemetry.otlp.headersSecretName=token",
        "telemetry.otlp.caSecretName=ca",
    ])
    .unwrap();
    let setting = |name: &str| variable(&objects, &format!("OTEL_EXPORTER_OTLP_{name}"));
    assert_eq!(setting("ENDPOINT")["value"], "https://collector");
    assert_eq!(setting("PROTOCOL")["value"], "http/protobuf");
    assert_eq!(setting("HEADERS")["valueFrom"]["secretKeyRef"]["name"], "token");
    let pod = operator(&objects);
    let directory = pod["containers"][0]["volumeMounts"][0]["mountPath"].as_str().unwrap();
    assert_eq!(setting("CERTIFICATE")["value"], format!("{directory}/ca.crt"));
    assert_eq!(pod["volumes"][0]["secret"]["secretName"], "ca");
    // The second is what `--reuse-values` gives after an earlier release.
    for values in [&[][..], &["telemetry=null"]] {
        assert!(!operator(&render(values).unwrap()).to_string().contains("OTEL_"));
    }
}

#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn the_manuals_commands_give_monitors_and_rules_the_label_that_kube_prometheus_stack_selects() {
    let page = read("docs/operate/telemetry.md");
    let commands = page.split("```").filter(|block| block.contains("helm upgrade althing"));
    let selected = commands.map(|command| {
        let values = command.split("--set ").skip(1);
        let values: Vec<&str> = values.filter_map(|rest| rest.split_whitespace().next()).collect();
        let mut objects = render(&values).unwrap();
        objects.retain(|object| object["metadata"]["labels"]["release"] == "monitoring");
        kinds(&objects)
    });
    expect![[r#"
        PrometheusRule sys/demo-operator
        ServiceMonitor sys/demo-operator
        ServiceMonitor sys/demo-operator-members
        ServiceMonitor sys/demo-operator-members-tls

        PrometheusRule sys/demo-operator
    "#]]
    .assert_eq(&selected.collect::<Vec<_>>().join("\n"));
}

/// `kubectl apply` keeps a copy of an object in its annotations.
#[test]
#[ignore = "needs Helm: cargo xtask setup"]
fn the_dashboards_fit_into_an_annotation() {
    let objects = render(&[]).unwrap();
    let dashboards = objects.iter().find(|object| object["kind"] == "ConfigMap").unwrap();
    // Go's JSON has six bytes for each of these.
    let bytes = dashboards.to_string().replace(['<', '>', '&'], "......").len();
    assert!(bytes < 256 << 10, "{bytes} bytes");
}
