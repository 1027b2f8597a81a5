//! The chart's objects as a bundle for the Operator Lifecycle Manager (OLM). OLM creates the Deployment, its service
//! account and its rights by itself, from the bundle's `ClusterServiceVersion`.
//!
//! Sources: the format `registry+v1` and its kinds of objects in operator-framework/operator-registry
//! (`pkg/lib/bundle`); the checks of a `ClusterServiceVersion` in operator-framework/api (`pkg/validation`).

use std::collections::BTreeMap;

use althing_harness::{Error, Result};
use serde_json::{Value, json};

/// The bundle's folder of objects.
pub(crate) const OBJECTS: &str = "manifests";

/// The bundle's `ClusterServiceVersion`.
pub(crate) const SERVICE_VERSION: &str = "manifests/althing.clusterserviceversion.yaml";

/// The admission policy and its binding. OLM installs neither, so they are beside the bundle's objects, for kubectl.
const POLICY: &str = "deletion-policy.yaml";
const POLICY_KINDS: [&str; 2] = ["ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"];

/// The first line of each file.
const HEADER: &str = "# Generated from charts/althing by `cargo xtask manifests`; do not edit.\n";

/// What the bundle is, for OLM and for the bundle's image.
const ANNOTATIONS: [(&str, &str); 6] = [
    ("operators.operatorframework.io.bundle.mediatype.v1", "registry+v1"),
    ("operators.operatorframework.io.bundle.manifests.v1", "manifests/"),
    ("operators.operatorframework.io.bundle.metadata.v1", "metadata/"),
    ("operators.operatorframework.io.bundle.package.v1", "althing"),
    ("operators.operatorframework.io.bundle.channels.v1", "alpha"),
    ("operators.operatorframework.io.bundle.channel.default.v1", "alpha"),
];

/// The oldest Kubernetes that the chart supports.
const KUBERNETES: &str = "1.33.0";

const DESCRIPTION: &str = "\
Althing is a distributed key-value store with the etcd v3 API, and the operator that runs it.

* Let teams get an etcd by a `KeyspaceClaim`, from a `RaftClusterPool`.
* Declare a cluster with a `RaftCluster`. The operator looks after pods, volumes, certificates and membership.
* Declare its keyspaces and their shards with a `ShardLayout`.
* Save them with a `RaftBackupSchedule`, and bring them back with a `RaftRestore`.
";

/// Resources without a namespace. Rights on them count only where they are given for the whole Kubernetes cluster.
const WITHOUT_NAMESPACE: [&str; 4] = ["namespaces", "nodes", "persistentvolumes", "storageclasses"];

/// The files of the bundle, from all objects of the chart and examples of objects that users create.
///
/// # Errors
/// The chart has an object that OLM does not install, or no Deployment.
pub(crate) fn bundle(objects: &[Value], examples: &[Value], version: &str) -> Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::from([
        (
            SERVICE_VERSION.to_owned(),
            yaml(&service_version(objects, examples, version)?)?,
        ),
        (
            "metadata/annotations.yaml".to_owned(),
            yaml(&json!({"annotations": BTreeMap::from(ANNOTATIONS)}))?,
        ),
        ("Containerfile".to_owned(), containerfile()),
    ]);
    for object in objects {
        if let Some(name) = file_of(object)? {
            files.insert(format!("{OBJECTS}/{name}"), yaml(&without_helm(object.clone()))?);
        }
    }
    let is_policy = |object: &&Value| POLICY_KINDS.iter().any(|kind| object["kind"] == *kind);
    let items = Vec::from_iter(objects.iter().filter(is_policy).cloned().map(without_helm));
    files.insert(
        POLICY.to_owned(),
        yaml(&json!({"apiVersion": "v1", "kind": "List", "items": items}))?,
    );
    Ok(files)
}

/// The name of an object's file; `None` if the object is not in the bundle.
fn file_of(object: &Value) -> Result<Option<String>> {
    let kind = object["kind"].as_str().unwrap_or_default();
    let is_in_bundle = match kind {
        "CustomResourceDefinition" | "PodDisruptionBudget" | "Service" => true,
        "ClusterRole" => is_for_users(object),
        // In the `ClusterServiceVersion`.
        "ClusterRoleBinding" | "Deployment" | "Role" | "RoleBinding" | "ServiceAccount" => false,
        // The dashboards would be most of the bundle, and only some installations of Grafana look for them.
        "ConfigMap" => false,
        other if POLICY_KINDS.contains(&other) => false,
        other => {
            return Err(Error::refused(
                format!("the chart has a {other}, and the bundle for OLM does not know what to do with it"),
                "say so in `file_of` in e2e/dist/src/manifests/olm.rs",
            ));
        }
    };
    Ok(is_in_bundle.then(|| format!("{}.{}.yaml", local_name(object), kind.to_lowercase())))
}

/// The name without the namespace of the release, which names of objects without a namespace begin with.
fn local_name(object: &Value) -> &str {
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    name.rsplit(':').next().unwrap_or(name)
}

/// Whether a role is aggregated into Kubernetes' own roles, and so has no rights of the operator.
fn is_for_users(role: &Value) -> bool {
    let labels = role["metadata"]["labels"].as_object();
    labels.is_some_and(|labels| labels.keys().any(|label| label.contains("/aggregate-to-")))
}

/// The object under its local name, without its namespace and without what only Helm reads.
fn without_helm(mut object: Value) -> Value {
    let name = local_name(&object).to_owned();
    if let Some(metadata) = object.get_mut("metadata") {
        metadata["name"] = name.into();
        forget_helm(metadata);
    }
    object
}

fn forget_helm(metadata: &mut Value) {
    let Some(fields) = metadata.as_object_mut() else { return };
    fields.remove("namespace");
    for entries in fields.values_mut().filter_map(Value::as_object_mut) {
        entries.retain(|key, value| !key.starts_with("helm.sh/") && *value != "Helm");
    }
    fields.retain(|_, field| field.as_object().is_none_or(|entries| !entries.is_empty()));
}

fn service_version(objects: &[Value], examples: &[Value], version: &str) -> Result<Value> {
    let of_kind = |kind: &'static str| objects.iter().filter(move |object| object["kind"] == kind);
    let Some(deployment) = of_kind("Deployment").next() else {
        return Err(Error::refused(
            "the chart has no Deployment",
            "see charts/althing/templates",
        ));
    };
    let account = &deployment["spec"]["template"]["spec"]["serviceAccountName"];
    let (wide, local) = rights(objects);
    let container = &deployment["spec"]["template"]["spec"]["containers"][0];
    let installed = json!({
        "name": local_name(deployment),
        "spec": watching_what_olm_says(deployment["spec"].clone()),
    });
    let definitions: Vec<Value> = of_kind("CustomResourceDefinition").map(owned).collect();
    let variable = |name: &str| {
        let variables = container["env"].as_array().into_iter().flatten();
        let value = variables
            .filter(|variable| variable["name"] == name)
            .find_map(|variable| variable["value"].as_str());
        value.unwrap_or_default()
    };
    Ok(json!({
        "apiVersion": "operators.coreos.com/v1alpha1",
        "kind": "ClusterServiceVersion",
        "metadata": {
            "name": format!("althing.v{version}"),
            "annotations": {
                "alm-examples": json!(examples).to_string(),
                "capabilities": "Full Lifecycle",
                "categories": "Database",
                "containerImage": container["image"],
                "description": "Sharded key-value clusters that speak the etcd v3 API",
                "operatorframework.io/suggested-namespace": "althing-system",
            },
        },
        "spec": {
            "displayName": "Althing",
            "description": DESCRIPTION,
            "version": version,
            "maturity": "alpha",
            "minKubeVersion": KUBERNETES,
            "keywords": ["etcd", "raft", "database", "operator"],
            "provider": {"name": "Althing"},
            // The operator also needs its lease, in its own namespace. If it watches only others, OLM's second version
            // gives it no rights there.
            "installModes": [
                {"type": "OwnNamespace", "supported": true},
                {"type": "SingleNamespace", "supported": false},
                {"type": "MultiNamespace", "supported": false},
                {"type": "AllNamespaces", "supported": true},
            ],
            "customresourcedefinitions": {"owned": definitions},
            "install": {
                "strategy": "deployment",
                "spec": {
                    // OLM extends `permissions` to all namespaces where the operator watches all of them.
                    "permissions": [{"serviceAccountName": account, "rules": local}],
                    "clusterPermissions": [{"serviceAccountName": account, "rules": wide}],
                    "deployments": [installed],
                },
            },
            // For registries without a connection to the outside, which copy these.
            "relatedImages": [
                {"name": "operator", "image": container["image"]},
                {"name": "member", "image": format!("{}:{version}", variable("ALTHING_NODE_IMAGE"))},
                {"name": "cli", "image": variable("ALTHING_CLI_IMAGE")},
            ],
        },
    }))
}

/// The operator's rights: those on resources without a namespace, and all others.
fn rights(objects: &[Value]) -> (Vec<&Value>, Vec<&Value>) {
    let roles = objects
        .iter()
        .filter(|object| object["kind"] == "Role" || object["kind"] == "ClusterRole" && !is_for_users(object));
    let rules = roles.filter_map(|role| role["rules"].as_array()).flatten();
    rules.partition(|rule| {
        let mut resources = rule["resources"].as_array().into_iter().flatten();
        resources.any(|resource| WITHOUT_NAMESPACE.iter().any(|name| resource == name))
    })
}

/// A definition as OLM lists it.
fn owned(definition: &Value) -> Value {
    let (names, version) = (&definition["spec"]["names"], &definition["spec"]["versions"][0]);
    json!({
        "name": definition["metadata"]["name"],
        "kind": names["kind"],
        "displayName": names["kind"],
        "version": version["name"],
        "description": version["schema"]["openAPIV3Schema"]["description"],
    })
}

/// The specification of the Deployment, with the namespaces to watch from the annotation that OLM adds to its pods.
fn watching_what_olm_says(mut deployment: Value) -> Value {
    let template = &mut deployment["template"];
    forget_helm(&mut template["metadata"]);
    for container in elements(&mut template["spec"]["containers"]) {
        for variable in elements(&mut container["env"]) {
            if variable["name"] == "WATCH_NAMESPACE" {
                let path = "metadata.annotations['olm.targetNamespaces']";
                *variable = json!({"name": "WATCH_NAMESPACE", "valueFrom": {"fieldRef": {"fieldPath": path}}});
            }
        }
    }
    deployment
}

fn elements(list: &mut Value) -> impl Iterator<Item = &mut Value> {
    list.as_array_mut().into_iter().flatten()
}

/// Builds the image by which catalogs of OLM have the bundle.
fn containerfile() -> String {
    let labels = ANNOTATIONS.map(|(name, value)| format!("LABEL {name}={value}\n"));
    format!(
        "{HEADER}FROM scratch\n{}COPY manifests /manifests/\nCOPY metadata /metadata/\n",
        labels.concat()
    )
}

fn yaml(value: &Value) -> Result<String> {
    match serde_saphyr::to_string(value) {
        Ok(text) => Ok(format!("{HEADER}{text}")),
        Err(error) => Err(Error::refused(
            format!("an object cannot be written as YAML: {error}"),
            "look at what `helm template charts/althing` prints",
        )),
    }
}

#[cfg(test)]
mod tests {
    use althing_harness::paths::checkout;

    use super::*;

    /// As much of the chart as the bundle reads.
    fn chart() -> Vec<Value> {
        let metadata = |name: &str| {
            let labels = json!({"helm.sh/chart": "althing-1", "app.kubernetes.io/managed-by": "Helm", "app": "x"});
            json!({"name": name, "namespace": "sys", "labels": labels, "annotations": {"helm.sh/resource-policy": "keep"}})
        };
        let mut for_users = metadata("sys:operator-view");
        for_users["labels"]["rbac.authorization.k8s.io/aggregate-to-view"] = json!("true");
        let variables = json!([
            {"name": "WATCH_NAMESPACE", "value": ""},
            {"name": "ALTHING_NODE_IMAGE", "value": "r/node"},
            {"name": "ALTHING_CLI_IMAGE", "value": "r/cli:1.2.3"},
        ]);
        let pod =
            json!({"serviceAccountName": "account", "containers": [{"image": "r/operator:1.2.3", "env": variables}]});
        let rule = |resource: &str| json!([{"apiGroups": [""], "resources": [resource], "verbs": ["get"]}]);
        let definition = json!({
            "names": {"kind": "RaftCluster"},
            "versions": [{"name": "v1alpha1", "schema": {"openAPIV3Schema": {"description": "A cluster."}}}],
        });
        vec![
            json!({"kind": "Deployment", "metadata": metadata("operator"),
                "spec": {"replicas": 2, "template": {"metadata": metadata("pod"), "spec": pod}}}),
            json!({"kind": "ClusterRole", "metadata": metadata("sys:operator"), "rules": rule("pods")}),
            json!({"kind": "ClusterRole", "metadata": metadata("sys:operator-nodes"), "rules": rule("nodes")}),
            json!({"kind": "ClusterRole", "metadata": for_users, "rules": rule("raftclusters")}),
            json!({"kind": "Role", "metadata": metadata("operator-lease"), "rules": rule("leases")}),
            json!({"kind": "Service", "metadata": metadata("operator")}),
            json!({"kind": "ConfigMap", "metadata": metadata("dashboards")}),
            json!({"kind": "ValidatingAdmissionPolicy", "metadata": metadata("deletion")}),
            json!({"kind": "ValidatingAdmissionPolicyBinding", "metadata": metadata("deletion")}),
            json!({"kind": "CustomResourceDefinition", "metadata": metadata("raftclusters.althing.dev"), "spec": definition}),
        ]
    }

    fn parse(text: &str) -> Value {
        serde_saphyr::from_str(text).unwrap()
    }

    #[test]
    fn the_bundle_has_what_olm_does_not_make_by_itself() {
        let files = bundle(&chart(), &[], "1.2.3").unwrap();
        assert_eq!(
            files.keys().collect::<Vec<_>>(),
            [
                "Containerfile",
                "deletion-policy.yaml",
                "manifests/althing.clusterserviceversion.yaml",
                "manifests/operator-view.clusterrole.yaml",
                "manifests/operator.service.yaml",
                "manifests/raftclusters.althing.dev.customresourcedefinition.yaml",
                "metadata/annotations.yaml",
            ]
        );
        let policy = parse(&files["deletion-policy.yaml"]);
        assert_eq!([0, 1].map(|at| policy["items"][at]["kind"].clone()), POLICY_KINDS);
        let role = parse(&files["manifests/operator-view.clusterrole.yaml"]);
        let labels = json!({"app": "x", "rbac.authorization.k8s.io/aggregate-to-view": "true"});
        assert_eq!(role["metadata"], json!({"name": "operator-view", "labels": labels}));
    }

    #[test]
    fn rights_on_nodes_count_everywhere_and_all_others_where_the_operator_watches() {
        let version = service_version(&chart(), &[], "1.2.3").unwrap();
        let install = &version["spec"]["install"]["spec"];
        let resources = |field: &str| -> Vec<Value> {
            let rules = install[field][0]["rules"].as_array().unwrap().iter();
            rules.map(|rule| rule["resources"][0].clone()).collect()
        };
        assert_eq!(resources("clusterPermissions"), ["nodes"]);
        assert_eq!(resources("permissions"), ["pods", "leases"]);
        assert_eq!(install["permissions"][0]["serviceAccountName"], "account");
    }

    #[test]
    fn the_operator_watches_the_namespaces_that_olm_names() {
        let version = service_version(&chart(), &[], "1.2.3").unwrap();
        let deployment = &version["spec"]["install"]["spec"]["deployments"][0];
        assert_eq!(
            (&deployment["name"], &deployment["spec"]["replicas"]),
            (&json!("operator"), &json!(2))
        );
        let pod = &deployment["spec"]["template"];
        let source = &pod["spec"]["containers"][0]["env"][0]["valueFrom"]["fieldRef"]["fieldPath"];
        assert_eq!(source, "metadata.annotations['olm.targetNamespaces']");
        assert_eq!(pod["metadata"]["labels"], json!({"app": "x"}));
    }

    #[test]
    fn the_version_names_its_definitions_its_images_and_examples() {
        let version = service_version(&chart(), &[json!({"kind": "RaftCluster"})], "1.2.3").unwrap();
        assert_eq!(version["metadata"]["name"], "althing.v1.2.3");
        assert_eq!(
            version["metadata"]["annotations"]["alm-examples"],
            r#"[{"kind":"RaftCluster"}]"#
        );
        let spec = &version["spec"];
        let definition = json!({"name": "raftclusters.althing.dev", "kind": "RaftCluster", "displayName": "RaftCluster",
            "version": "v1alpha1", "description": "A cluster."});
        assert_eq!(spec["customresourcedefinitions"]["owned"], json!([definition]));
        let images = spec["relatedImages"].as_array().unwrap().iter();
        let images: Vec<&Value> = images.map(|related| &related["image"]).collect();
        assert_eq!(images, ["r/operator:1.2.3", "r/node:1.2.3", "r/cli:1.2.3"]);
    }

    #[test]
    fn an_object_that_olm_would_refuse_stops_the_generator() {
        let mut objects = chart();
        objects.push(json!({"kind": "NetworkPolicy", "metadata": {"name": "x"}}));
        let error = bundle(&objects, &[], "1.2.3").unwrap_err().to_string();
        assert!(error.contains("the chart has a NetworkPolicy"), "{error}");
    }

    #[test]
    fn the_chart_has_the_version_of_the_programs_and_the_bundle_asks_for_the_same_kubernetes() {
        let chart = std::fs::read_to_string(checkout().join("charts/althing/Chart.yaml")).unwrap();
        let version = env!("CARGO_PKG_VERSION");
        for line in [
            format!("version: {version}"),
            format!("appVersion: \"{version}\""),
            format!("kubeVersion: \">={KUBERNETES}-0\""),
        ] {
            assert!(
                chart.lines().any(|present| present == line),
                "Chart.yaml does not say `{line}`"
            );
        }
    }
}
