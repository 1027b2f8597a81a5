//! Builds a member's pod, with the changes of `spec.podTemplate`. It passes the `restricted` Pod Security Standard, and
//! OpenShift's default policy if the platform assigns users.

use althing_crds::{PullPolicy, ValidatedCluster, names};
use althing_plan::cluster::release;
use althing_plan::model::Ordinal;
use k8s_openapi::DeepMerge;
use k8s_openapi::api::core::v1::{
    Capabilities, ConfigMapVolumeSource, Container, ContainerPort, EnvVar, HTTPGetAction, LocalObjectReference,
    PersistentVolumeClaimVolumeSource, Pod, PodSecurityContext, PodSpec, Probe, ResourceRequirements, SeccompProfile,
    SecurityContext, TopologySpreadConstraint, Volume, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::affinity::{members, prefer_apart};
use super::certificates;
use super::config_map::FILE;
use super::shutdown::{self, GRACE_SECONDS};
use crate::settings::{MemberUser, NodeImage};

pub(crate) const CONTAINER: &str = names::CONTAINER;

/// User and group of the process and of its volume. The image has the same user.
const USER: i64 = 65532;

/// Default requests of a member. Without requests, its pod would be evicted first, and a namespace with a quota would
/// refuse it.
const DEFAULT_REQUESTS: [(&str, &str); 2] = [("cpu", "100m"), ("memory", "256Mi")];

const DATA: &str = "/var/lib/althing";
const SETTINGS: &str = "/etc/althing";

// Variables, because release 0.1 exits at an unknown flag.
/// The names of the keyspace `default`.
const HOST_NAMES: &str = "ALTHING_HOST_NAMES";
/// What `tls.mode: Disabled` states.
const DEFAULT_KEYSPACE: &str = "ALTHING_DEFAULT_KEYSPACE";
const TRUSTED_NETWORK: &str = "ALTHING_TRUSTED_NETWORK";
const READER_CA_FILE: &str = "ALTHING_READER_CA_FILE";

/// Builds the pod of one member.
pub(crate) fn pod(cluster: &ValidatedCluster, ordinal: Ordinal, image: &NodeImage, workload_hash: &str) -> Pod {
    let name = ordinal.member(&cluster.name);
    let template = &cluster.pod_template;
    let mut labels = template.labels.clone();
    labels.extend(names::member_labels(&cluster.name, ordinal.0));
    let mut annotations = template.annotations.clone();
    annotations.insert(names::ANNOTATION_WORKLOAD_HASH.to_owned(), workload_hash.to_owned());
    let mut spec = PodSpec {
        hostname: Some(name.clone()),
        subdomain: Some(names::peer_service(&cluster.name)),
        service_account_name: Some(cluster.name.clone()),
        automount_service_account_token: Some(false),
        // Members need no variables for the namespace's services.
        enable_service_links: Some(false),
        restart_policy: Some("Always".into()),
        termination_grace_period_seconds: Some(GRACE_SECONDS),
        security_context: Some(security_context(image.user)),
        image_pull_secrets: pull_secrets(&cluster.image.pull_secrets, &image.pull_secrets),
        containers: vec![container(cluster, &name, image)],
        volumes: Some(volumes(cluster, ordinal)),
        affinity: template.affinity.clone(),
        tolerations: (!template.tolerations.is_empty()).then(|| template.tolerations.clone()),
        topology_spread_constraints: spread(cluster),
        node_selector: (!template.node_selector.is_empty()).then(|| template.node_selector.clone()),
        priority_class_name: template.priority_class_name.clone(),
        ..PodSpec::default()
    };
    if let Some(otlp) = &cluster.telemetry.otlp {
        super::otlp::add_to_pod(otlp, &mut spec);
    }
    let services = [cluster.name.clone(), names::peer_service(&cluster.name)];
    set_variable(
        &mut spec,
        HOST_NAMES,
        [&services[..], &cluster.host_names[..]].concat().join(","),
    );
    if cluster.closes_default {
        set_variable(&mut spec, DEFAULT_KEYSPACE, "closed".to_owned());
    }
    if cluster.tls.is_none() {
        set_variable(&mut spec, TRUSTED_NETWORK, "true".to_owned());
    } else if !release::is_before_0_2(&cluster.version, &image.reference) {
        labels.insert(names::LABEL_READER_CA.to_owned(), "true".to_owned());
        let file = certificates::mount_reader_ca(&mut spec);
        set_variable(&mut spec, READER_CA_FILE, file);
    }
    spec.merge_from(cluster.pod_overlay.clone());
    prefer_apart(&mut spec, cluster, ordinal);
    for container in spec
        .containers
        .iter_mut()
        .filter(|container| container.name == CONTAINER)
    {
        container.resources.get_or_insert_with(default_resources);
        shutdown::delay(
            container,
            spec.termination_grace_period_seconds.unwrap_or(GRACE_SECONDS),
        );
    }
    let mut metadata = ObjectMeta {
        labels: Some(labels),
        annotations: Some(annotations),
        ..super::metadata(cluster, name)
    };
    super::inherit(cluster, &mut metadata);
    Pod {
        metadata,
        spec: Some(spec),
        ..Pod::default()
    }
}

fn set_variable(spec: &mut PodSpec, name: &str, value: String) {
    for member in spec
        .containers
        .iter_mut()
        .filter(|container| container.name == CONTAINER)
    {
        member.env.get_or_insert_default().push(EnvVar {
            name: name.to_owned(),
            value: Some(value.clone()),
            value_from: None,
        });
    }
}

fn volumes(cluster: &ValidatedCluster, ordinal: Ordinal) -> Vec<Volume> {
    let data = Volume {
        name: "data".into(),
        persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
            claim_name: names::volume(&cluster.name, ordinal.0),
            ..PersistentVolumeClaimVolumeSource::default()
        }),
        ..Volume::default()
    };
    let settings = Volume {
        name: "settings".into(),
        config_map: Some(ConfigMapVolumeSource {
            name: cluster.name.clone(),
            ..ConfigMapVolumeSource::default()
        }),
        ..Volume::default()
    };
    let certificates = cluster.tls.is_some().then(|| certificates::volume(cluster, ordinal));
    [data, settings].into_iter().chain(certificates).collect()
}

/// A platform that assigns users (OpenShift) refuses pods that name one, and gives the volume to the assigned group.
pub(crate) fn security_context(user: MemberUser) -> PodSecurityContext {
    let user = match user {
        MemberUser::Fixed | MemberUser::Auto => Some(USER),
        MemberUser::Assigned => None,
    };
    PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: user,
        run_as_group: user,
        fs_group: user,
        fs_group_change_policy: Some("OnRootMismatch".into()),
        seccomp_profile: Some(SeccompProfile {
            type_: "RuntimeDefault".into(),
            ..SeccompProfile::default()
        }),
        ..PodSecurityContext::default()
    }
}

/// Secrets of the cluster, then those of the installation.
pub(crate) fn pull_secrets(cluster: &[String], installation: &[String]) -> Option<Vec<LocalObjectReference>> {
    let mut names: Vec<&String> = Vec::new();
    for name in cluster.iter().chain(installation) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    let secrets: Vec<LocalObjectReference> = names
        .into_iter()
        .map(|name| LocalObjectReference { name: name.clone() })
        .collect();
    (!secrets.is_empty()).then_some(secrets)
}

fn default_resources() -> ResourceRequirements {
    let quantity = |(name, amount): (&str, &str)| (name.to_owned(), Quantity(amount.to_owned()));
    ResourceRequirements {
        requests: Some(DEFAULT_REQUESTS.into_iter().map(quantity).collect()),
        ..ResourceRequirements::default()
    }
}

fn container(cluster: &ValidatedCluster, name: &str, image: &NodeImage) -> Container {
    let namespace = cluster.namespace.as_deref().unwrap_or("default");
    // Without the cluster's domain, which differs between Kubernetes clusters. Members add it when they look a name up.
    let host = format!("{name}.{}.{namespace}.svc", names::peer_service(&cluster.name));
    let (client, peer, admin) = (names::CLIENT_PORT, names::PEER_PORT, names::ADMIN_PORT);
    let has_tls = cluster.tls.is_some();
    let scheme = if has_tls { "https" } else { "http" };
    let mut args = vec![
        "run".into(),
        format!("--name={name}"),
        format!("--config={SETTINGS}/{FILE}"),
        format!("--data-dir={DATA}"),
        format!("--client-addr=0.0.0.0:{client}"),
        format!("--peer-addr=0.0.0.0:{peer}"),
        format!("--admin-addr=0.0.0.0:{admin}"),
        format!("--advertise-client={scheme}://{host}:{client}"),
        format!("--advertise-peer={host}:{peer}"),
        format!("--advertise-admin={scheme}://{host}:{admin}"),
    ];
    let mut mounts = vec![mount("data", DATA, None), mount("settings", SETTINGS, Some(true))];
    if has_tls {
        args.extend(certificates::flags(cluster));
        mounts.push(mount(names::VOLUME_CERTIFICATES, certificates::FOLDER, Some(true)));
    }
    Container {
        name: CONTAINER.into(),
        image: Some(image.reference.clone()),
        image_pull_policy: Some(pull_policy(image.pull_policy).into()),
        args: Some(args),
        ports: Some(vec![port("client", client), port("peer", peer), port("admin", admin)]),
        resources: cluster.pod_template.resources.clone(),
        volume_mounts: Some(mounts),
        security_context: Some(restricted()),
        // Recovery of a large log takes time: the liveness probe starts after ten minutes at the latest.
        startup_probe: Some(probe("/healthz", has_tls, 1, 600)),
        liveness_probe: Some(probe("/healthz", has_tls, 10, 6)),
        readiness_probe: Some(probe("/readyz", has_tls, 2, 2)),
        ..Container::default()
    }
}

/// A process that can do nothing but its work.
pub(crate) fn restricted() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        capabilities: Some(Capabilities {
            drop: Some(vec!["ALL".into()]),
            add: None,
        }),
        ..SecurityContext::default()
    }
}

pub(crate) fn pull_policy(policy: PullPolicy) -> &'static str {
    match policy {
        PullPolicy::Always => "Always",
        PullPolicy::IfNotPresent => "IfNotPresent",
        PullPolicy::Never => "Never",
    }
}

fn port(name: &str, number: u16) -> ContainerPort {
    ContainerPort {
        name: Some(name.into()),
        container_port: i32::from(number),
        ..ContainerPort::default()
    }
}

fn mount(name: &str, path: &str, read_only: Option<bool>) -> VolumeMount {
    VolumeMount {
        name: name.into(),
        mount_path: path.into(),
        read_only,
        ..VolumeMount::default()
    }
}

/// The kubelet checks no certificate, and shows none.
fn probe(path: &str, has_tls: bool, period: i32, failures: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.into()),
            scheme: has_tls.then(|| "HTTPS".into()),
            port: IntOrString::String("admin".into()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period),
        timeout_seconds: Some(2),
        failure_threshold: Some(failures),
        ..Probe::default()
    }
}

/// The declared constraints. One without a selector gets the members'.
fn spread(cluster: &ValidatedCluster) -> Option<Vec<TopologySpreadConstraint>> {
    let declared = &cluster.pod_template.topology_spread_constraints;
    (!declared.is_empty()).then(|| {
        declared
            .iter()
            .cloned()
            .map(|mut constraint| {
                constraint.label_selector.get_or_insert_with(|| members(cluster));
                constraint
            })
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{cluster, image, valid, yaml};
    use super::*;
    use expect_test::expect;
    use serde_json::json;

    #[test]
    fn a_member_runs_restricted_with_its_own_volume_and_name() {
        expect![[r#"
            apiVersion: v1
            kind: Pod
            metadata:
              annotations:
                althing.dev/workload-hash: 00ff
              labels:
                althing.dev/ordinal: "2"
                app.kubernetes.io/component: member
                app.kubernetes.io/instance: orders
                app.kubernetes.io/managed-by: althing-operator
                app.kubernetes.io/name: althing
              name: orders-2
              namespace: shop
              ownerReferences:
              - apiVersion: althing.dev/v1alpha1
                controller: true
                kind: RaftCluster
                name: orders
                uid: u-1
            spec:
              affinity:
                podAntiAffinity:
                  preferredDuringSchedulingIgnoredDuringExecution:
                  - podAffinityTerm:
                      labelSelector:
                        matchLabels:
                          app.kubernetes.io/component: member
                          app.kubernetes.io/instance: orders
                          app.kubernetes.io/name: althing
                      topologyKey: kubernetes.io/hostname
                    weight: 100
                  - podAffinityTerm:
                      labelSelector:
                        matchLabels:
                          app.kubernetes.io/component: member
                          app.kubernetes.io/instance: orders
                          app.kubernetes.io/name: althing
                      topologyKey: topology.kubernetes.io/zone
                    weight: 50
              automountServiceAccountToken: false
              containers:
              - args:
                - run
                - --name=orders-2
                - --config=/etc/althing/node.toml
                - --data-dir=/var/lib/althing
                - --client-addr=0.0.0.0:2379
                - --peer-addr=0.0.0.0:2380
                - --admin-addr=0.0.0.0:2381
                - --advertise-client=http://orders-2.orders-peers.shop.svc:2379
                - --advertise-peer=orders-2.orders-peers.shop.svc:2380
                - --advertise-admin=http://orders-2.orders-peers.shop.svc:2381
                env:
                - name: ALTHING_HOST_NAMES
                  value: orders,orders-peers
                - name: ALTHING_TRUSTED_NETWORK
                  value: "true"
                - name: ALTHING_SHUTDOWN_DELAY_MAX_SECONDS
                  value: "60"
                image: localhost/althing-node:0.1.0
                imagePullPolicy: IfNotPresent
                lifecycle:
                  preStop:
                    sleep:
                      seconds: 5
                livenessProbe:
                  failureThreshold: 6
                  httpGet:
                    path: /healthz
                    port: admin
                  periodSeconds: 10
                  timeoutSeconds: 2
                name: member
                ports:
                - containerPort: 2379
                  name: client
                - containerPort: 2380
                  name: peer
                - containerPort: 2381
                  name: admin
                readinessProbe:
                  failureThreshold: 2
                  httpGet:
                    path: /readyz
                    port: admin
                  periodSeconds: 2
                  timeoutSeconds: 2
                resources:
                  requests:
                    cpu: 100m
                    memory: 256Mi
                securityContext:
                  allowPrivilegeEscalation: false
                  capabilities:
                    drop:
                    - ALL
                  readOnlyRootFilesystem: true
                startupProbe:
                  failureThreshold: 600
                  httpGet:
                    path: /healthz
                    port: admin
                  periodSeconds: 1
                  timeoutSeconds: 2
                volumeMounts:
                - mountPath: /var/lib/althing
                  name: data
                - mountPath: /etc/althing
                  name: settings
                  readOnly: true
              enableServiceLinks: false
              hostname: orders-2
              restartPolicy: Always
              securityContext:
                fsGroup: 65532
                fsGroupChangePolicy: OnRootMismatch
                runAsGroup: 65532
                runAsNonRoot: true
                runAsUser: 65532
                seccompProfile:
                  type: RuntimeDefault
              serviceAccountName: orders
              subdomain: orders-peers
              terminationGracePeriodSeconds: 90
              volumes:
              - name: data
                persistentVolumeClaim:
                  claimName: data-orders-2
              - configMap:
                  name: orders
                name: settings
        "#]]
        .assert_eq(&yaml(&pod(&cluster(), Ordinal(2), &image(), "00ff")));
    }

    #[test]
    fn the_pod_template_is_laid_over_it_and_cannot_take_the_operators_labels() {
        let cluster = valid(json!({
            "members": 3, "version": "0.1.0", "storage": {"size": "10Gi"},
            "podTemplate": {
                "labels": {"team": "orders"},
                "annotations": {"note": "x"},
                "resources": {"requests": {"cpu": "500m"}},
                "nodeSelector": {"disk": "ssd"},
                "tolerations": [{"key": "dedicated", "operator": "Exists"}],
                "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}],
                "affinity": {},
                "priorityClassName": "high"
            }
        }));
        let pod = pod(&cluster, Ordinal(0), &image(), "00ff");
        let labels = pod.metadata.labels.expect("labels");
        assert_eq!(
            (labels["team"].as_str(), labels["althing.dev/ordinal"].as_str()),
            ("orders", "0")
        );
        let mut spec = pod.spec.expect("a spec");
        let resources = spec.containers.remove(0).resources;
        let overlay = json!({
            "resources": resources,
            "nodeSelector": spec.node_selector,
            "tolerations": spec.tolerations,
            "topologySpreadConstraints": spec.topology_spread_constraints,
            "affinity": spec.affinity,
            "priorityClassName": spec.priority_class_name,
        });
        expect![[r#"
            affinity:
              podAntiAffinity:
                preferredDuringSchedulingIgnoredDuringExecution:
                - podAffinityTerm:
                    labelSelector:
                      matchLabels:
                        app.kubernetes.io/component: member
                        app.kubernetes.io/instance: orders
                        app.kubernetes.io/name: althing
                    topologyKey: kubernetes.io/hostname
                  weight: 100
                - podAffinityTerm:
                    labelSelector:
                      matchLabels:
                        app.kubernetes.io/component: member
                        app.kubernetes.io/instance: orders
                        app.kubernetes.io/name: althing
                    topologyKey: topology.kubernetes.io/zone
                  weight: 50
            nodeSelector:
              disk: ssd
            priorityClassName: high
            resources:
              requests:
                cpu: 500m
            tolerations:
            - key: dedicated
              operator: Exists
            topologySpreadConstraints:
            - labelSelector:
                matchLabels:
                  app.kubernetes.io/component: member
                  app.kubernetes.io/instance: orders
                  app.kubernetes.io/name: althing
              maxSkew: 1
              topologyKey: zone
              whenUnsatisfiable: DoNotSchedule
        "#]]
        .assert_eq(&yaml(&overlay));
    }

    #[test]
    fn the_overlay_is_merged_by_name_and_cannot_take_the_operators_labels() {
        let cluster = valid(json!({
            "members": 3, "version": "0.1.0", "storage": {"size": "10Gi"},
            "image": {"pullSecrets": ["ours"]},
            "podTemplate": {
                "labels": {"team": "orders"},
                "resources": {"requests": {"cpu": "500m"}},
                "tolerations": [{"key": "dedicated", "operator": "Exists"}],
                "spec": {
                    "terminationGracePeriodSeconds": 60,
                    "securityContext": {"fsGroup": 2000},
                    "containers": [
                        {"name": "member", "env": [{"name": "TZ", "value": "UTC"}], "resources": {"limits": {"memory": "1Gi"}}},
                        {"name": "logs", "image": "fluent-bit:3"}
                    ],
                    "volumes": [{"name": "scratch", "emptyDir": {}}]
                }
            }
        }));
        let image = NodeImage {
            pull_secrets: vec!["theirs".into(), "ours".into()],
            ..image()
        };
        let pod = pod(&cluster, Ordinal(0), &image, "00ff");
        let labels = pod.metadata.labels.expect("labels");
        assert_eq!(
            (labels["team"].as_str(), labels["althing.dev/ordinal"].as_str()),
            ("orders", "0")
        );
        let mut spec = pod.spec.expect("a spec");
        let member = &mut spec.containers[0];
        // The test above checks the rest of the container.
        let of_member = json!({"args": member.args.take().map(|args| args.len()), "env": member.env, "resources": member.resources});
        let overlay = json!({
            "member": of_member,
            "others": spec.containers[1..],
            "grace": spec.termination_grace_period_seconds,
            "security": spec.security_context,
            "volumes": spec.volumes.expect("volumes").into_iter().map(|volume| volume.name).collect::<Vec<_>>(),
            "tolerations": spec.tolerations,
            "pullSecrets": spec.image_pull_secrets,
        });
        expect![[r#"
            grace: 60
            member:
              args: 10
              env:
              - name: ALTHING_HOST_NAMES
                value: orders,orders-peers
              - name: ALTHING_TRUSTED_NETWORK
                value: "true"
              - name: TZ
                value: UTC
              - name: ALTHING_SHUTDOWN_DELAY_MAX_SECONDS
                value: "30"
              resources:
                limits:
                  memory: 1Gi
                requests:
                  cpu: 500m
            others:
            - image: fluent-bit:3
              name: logs
            pullSecrets:
            - name: ours
            - name: theirs
            security:
              fsGroup: 2000
              fsGroupChangePolicy: OnRootMismatch
              runAsGroup: 65532
              runAsNonRoot: true
              runAsUser: 65532
              seccompProfile:
                type: RuntimeDefault
            tolerations:
            - key: dedicated
              operator: Exists
            volumes:
            - data
            - settings
            - scratch
        "#]]
        .assert_eq(&yaml(&overlay));
    }

    #[test]
    fn where_the_platform_assigns_users_the_pod_names_none() {
        let image = NodeImage {
            user: MemberUser::Assigned,
            ..image()
        };
        let spec = pod(&cluster(), Ordinal(0), &image, "00ff").spec.expect("a spec");
        expect![[r#"
            fsGroupChangePolicy: OnRootMismatch
            runAsNonRoot: true
            seccompProfile:
              type: RuntimeDefault
        "#]]
        .assert_eq(&yaml(&spec.security_context));
    }

    #[test]
    fn members_learn_the_names_of_default_from_a_variable() {
        let spec =
            json!({"members": 3, "version": "0.1.0", "storage": {"size": "10Gi"}, "hostNames": ["db.example.com"]});
        let pod = json!(pod(&valid(spec), Ordinal(0), &image(), "hash"));
        assert_eq!(
            pod["spec"]["containers"][0]["env"][0],
            json!({"name": "ALTHING_HOST_NAMES", "value": "orders,orders-peers,db.example.com"})
        );
    }
}
