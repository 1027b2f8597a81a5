//! `althing connect`: the variables by which etcdctl reaches a cluster, or one of its keyspaces. With TLS it writes the
//! certificate of clients to files, which only their owner can read.

use std::path::{Path, PathBuf};

use althing_crds::{RaftCluster, ShardLayout, TlsMode, names};
use k8s_openapi::api::core::v1::{Secret, Service};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;

use crate::error::Error;
use crate::local::files;
use crate::ui::quoted;

/// The variables of etcdctl, and the entries of Secrets that they are about.
const FILES: [(&str, &str); 3] = [
    ("ETCDCTL_CACERT", names::ENTRY_AUTHORITIES),
    ("ETCDCTL_CERT", names::ENTRY_CERTIFICATE),
    ("ETCDCTL_KEY", names::ENTRY_KEY),
];

/// The lines that a shell evaluates. `folder` has the files of a cluster with TLS.
fn environment(endpoints: &[String], folder: Option<&Path>) -> String {
    let files = FILES.map(|(variable, file)| match folder {
        Some(folder) => format!(
            "export {variable}={}\n",
            quoted(&folder.join(file).display().to_string())
        ),
        // The shell may have been connected to another cluster before.
        None => format!("unset {variable}\n"),
    });
    format!(
        "export ETCDCTL_ENDPOINTS={}\n{}",
        quoted(&endpoints.join(",")),
        files.concat()
    )
}

/// What a shell evaluates after a failure: it fails too, and leaves no keyspace selected. Without endpoints, etcdctl would go to
/// 127.0.0.1:2379.
pub(crate) fn disconnected() -> String {
    environment(&["unix:///althing-connect-failed".to_owned()], None) + "false\n"
}

/// The keyspace that a command line means: that of `--keyspace`, or of a layout that it names in place of its cluster.
pub(crate) fn keyspace_of<'a>(
    (name, keyspace): (&str, Option<&'a str>),
    cluster: &RaftCluster,
    layouts: &'a [ShardLayout],
) -> Option<&'a str> {
    let is_named = |layout: &&ShardLayout| layout.name_any() == name && cluster.name_any() != name;
    keyspace.or_else(|| Some(&layouts.iter().find(is_named)?.spec.keyspace))
}

/// The layout of a keyspace that members serve; `None` for the cluster's own one, which clients reach without a layout too.
pub(crate) fn layout_of<'a>(
    cluster: &RaftCluster,
    layouts: &'a [ShardLayout],
    keyspace: Option<&str>,
) -> Result<Option<&'a ShardLayout>, Error> {
    let Some(keyspace) = keyspace.filter(|keyspace| *keyspace != names::DEFAULT_KEYSPACE) else {
        return Ok(None);
    };
    // Of several layouts that claim a keyspace, one has it.
    let has_keyspace = |layout: &&ShardLayout| {
        let status = layout.status.as_ref();
        layout.cluster_name() == cluster.name_any()
            && layout.spec.keyspace == keyspace
            && status.is_some_and(|status| status.revisions.is_some())
    };
    let missing = || Error::NoKeyspace {
        cluster: cluster.name_any(),
        keyspace: keyspace.to_owned(),
    };
    layouts.iter().find(has_keyspace).ok_or_else(missing).map(Some)
}

/// Where clients reach a cluster on this machine, or the keyspace of a layout.
pub(crate) fn local_addresses<'a>(cluster: &'a RaftCluster, layout: Option<&'a ShardLayout>) -> Vec<&'a str> {
    match layout {
        Some(layout) => {
            let endpoint = layout.status.as_ref().and_then(|status| status.endpoint.as_deref());
            endpoint.into_iter().flat_map(|list| list.split(',')).collect()
        }
        None => {
            let members = cluster.status.iter().flat_map(|status| &status.members);
            members.filter_map(|member| member.node.as_deref()).collect()
        }
    }
}

/// The environment for these addresses.
pub(crate) fn on_this_machine(cluster: &RaftCluster, layout: Option<&ShardLayout>) -> Result<String, Error> {
    let addresses = local_addresses(cluster, layout);
    if addresses.is_empty() {
        return Err(Error::NoMember(cluster.name_any()));
    }
    let endpoints: Vec<String> = addresses.iter().map(|address| format!("http://{address}")).collect();
    Ok(environment(&endpoints, None))
}

/// The Service by which clients in Kubernetes reach a keyspace.
pub(crate) struct ServiceRoute {
    name: String,
    port: i32,
    /// The port to forward it to: the members' own for the keyspace, so that no forward for another one is in its place.
    local_port: i32,
}

impl ServiceRoute {
    /// The route to the keyspace of a layout, or to the cluster's own one. `own` is the layout's Service, if it has one.
    pub(crate) fn to(
        cluster: &RaftCluster,
        layout: Option<&ShardLayout>,
        own: Option<&Service>,
    ) -> Result<Self, Error> {
        let shared = |port| Self {
            name: cluster.name_any(),
            port,
            local_port: port,
        };
        let Some(layout) = layout else {
            return Ok(shared(i32::from(names::CLIENT_PORT)));
        };
        let of_service = own.and_then(|service| {
            let port = service.spec.as_ref()?.ports.as_ref()?.first()?;
            let IntOrString::Int(local_port) = port.target_port.clone()? else {
                return None;
            };
            Some(Self {
                name: service.name_any(),
                port: port.port,
                local_port,
            })
        });
        let route = of_service.or(layout.spec.port.map(shared));
        route.ok_or_else(|| Error::NoKeyspacePort {
            cluster: cluster.name_any(),
            keyspace: layout.spec.keyspace.clone(),
            layout: layout.name_any(),
        })
    }

    /// The arguments of `kubectl port-forward`.
    pub(crate) fn forward(&self) -> String {
        let Self { name, port, local_port } = self;
        if port == local_port {
            format!("service/{name} {port}")
        } else {
            format!("service/{name} {local_port}:{port}")
        }
    }
}

/// The Secret with a certificate for clients of a cluster in Kubernetes, or of the keyspace of a layout; `None` if it has no
/// TLS.
pub(crate) fn secret(cluster: &RaftCluster, layout: Option<&ShardLayout>) -> Result<Option<String>, Error> {
    let name = cluster.name_any();
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    // Members still show certificates of the operator's authority, or accept them.
    let are_clients_moving = conditions.any(|condition| condition.reason == althing_plan::Reason::ClientsMove);
    // The operator signs such a certificate in every mode.
    let has_own_ca = |layout: &ShardLayout| {
        let is_upgraded = layout
            .status
            .iter()
            .any(|status| status.admits_cluster_clients.is_some());
        layout.spec.service.is_some() || is_upgraded
    };
    match (cluster.spec.tls.mode, layout) {
        (TlsMode::Disabled, _) => Ok(None),
        (_, Some(layout)) if has_own_ca(layout) => Ok(Some(names::keyspace_secret(&layout.name_any()))),
        (TlsMode::Auto, Some(layout)) => Ok(Some(names::keyspace_secret(&layout.name_any()))),
        (TlsMode::Auto, None) => Ok(Some(names::client_secret(&name))),
        // Among members of 0.1, it is for all keyspaces.
        (TlsMode::CertManager, _) if are_clients_moving => Ok(Some(names::client_secret(&name))),
        (TlsMode::CertManager, _) => Ok(Some(names::issued_client_secret(&name))),
        (TlsMode::Provided, _) => Err(Error::ProvidedCertificates(name)),
    }
}

/// The environment for a keyspace in Kubernetes, whose certificate it writes below `folder`. Outside of pods, a person forwards the
/// port of its Service.
pub(crate) fn in_kubernetes(
    cluster: &RaftCluster,
    route: &ServiceRoute,
    secret: Option<&Secret>,
    folder: &Path,
    in_pod: bool,
) -> Result<String, Error> {
    let (host, port) = if in_pod {
        let namespace = cluster.namespace().unwrap_or_default();
        (names::client_host(&route.name, &namespace), route.port)
    } else {
        ("127.0.0.1".to_owned(), route.local_port)
    };
    let scheme = if secret.is_some() { "https" } else { "http" };
    let endpoint = format!("{scheme}://{host}:{port}");
    let folder = secret.map(|secret| save(secret, folder)).transpose()?;
    Ok(environment(&[endpoint], folder.as_deref()))
}

/// Writes the entries of a Secret, and returns the folder as it can be found from anywhere.
fn save(secret: &Secret, folder: &Path) -> Result<PathBuf, Error> {
    let folder = std::path::absolute(folder).map_err(Error::file("find", folder))?;
    files::private_dir(&folder)?;
    for (_, entry) in FILES {
        let content = secret.data.as_ref().and_then(|data| data.get(entry));
        let content = content.ok_or_else(|| Error::NoEntry {
            secret: secret.name_any(),
            entry,
        })?;
        files::write_private(&folder.join(entry), &content.0)?;
    }
    Ok(folder)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use expect_test::expect;
    use serde_json::{Value, json};

    use super::*;

    fn cluster(tls: Value) -> RaftCluster {
        serde_json::from_value(json!({
            "apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster",
            "metadata": {"name": "orders", "namespace": "shop"},
            "spec": {"members": 3, "version": "0.1.0", "storage": {"size": "1Gi"}, "tls": tls}
        }))
        .unwrap()
    }

    #[test]
    fn etcdctl_finds_a_cluster_with_tls_and_only_the_owner_can_read_the_key() {
        let cluster = cluster(json!({}));
        assert_eq!(secret(&cluster, None).unwrap().as_deref(), Some("orders-client"));
        let route = ServiceRoute::to(&cluster, None, None).unwrap();
        let data = json!({"ca.crt": "Y2E=", "tls.crt": "Y3J0", "tls.key": "a2V5"});
        let found: Secret =
            serde_json::from_value(json!({"metadata": {"name": "orders-client"}, "data": data})).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let target = folder.path().join("orders");
        // Another user has been there first.
        std::fs::create_dir(&target).unwrap();
        std::fs::write(target.join("tls.key.tmp"), "").unwrap();
        let told = in_kubernetes(&cluster, &route, Some(&found), &target, false).unwrap();
        expect![[r#"
            export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379
            export ETCDCTL_CACERT=FOLDER/ca.crt
            export ETCDCTL_CERT=FOLDER/tls.crt
            export ETCDCTL_KEY=FOLDER/tls.key
        "#]]
        .assert_eq(&told.replace(&target.display().to_string(), "FOLDER"));
        let key = target.join("tls.key");
        assert_eq!(std::fs::read(&key).unwrap(), b"key");
        assert_eq!(std::fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
        let in_pod = in_kubernetes(&cluster, &route, Some(&found), &target, true).unwrap();
        assert!(in_pod.starts_with("export ETCDCTL_ENDPOINTS=https://orders.shop.svc:2379\n"));

        let half = serde_json::from_value(json!({"metadata": {"name": "orders-client"}, "data": {}})).unwrap();
        let error = in_kubernetes(&cluster, &route, Some(&half), &target, false)
            .unwrap_err()
            .to_string();
        assert!(error.contains("orders-client") && error.contains("ca.crt"), "{error}");
    }

    /// The layouts `blue` and `old` of the keyspace `tenant`, which the first one has, and `events` without a port.
    fn layouts() -> Vec<ShardLayout> {
        let layout = |name: &str, spec: Value, status: Value| {
            let mut layout = json!({
                "apiVersion": "althing.dev/v1alpha1", "kind": "ShardLayout",
                "metadata": {"name": name, "namespace": "shop"},
                "spec": {"clusterRef": {"name": "orders"}}, "status": status
            });
            for (field, value) in spec.as_object().unwrap() {
                layout["spec"][field] = value.clone();
            }
            serde_json::from_value(layout).unwrap()
        };
        vec![
            layout("old", json!({"keyspace": "tenant", "port": 2579}), json!({})),
            layout(
                "blue",
                json!({"keyspace": "tenant", "port": 2479}),
                json!({"revisions": "Dense", "endpoint": "127.0.0.1:2479"}),
            ),
            layout(
                "events",
                json!({"keyspace": "events"}),
                json!({"revisions": "Dense", "endpoint": "events.localhost:2379,events.localhost:2389"}),
            ),
        ]
    }

    #[test]
    fn a_keyspace_has_its_own_port_and_its_own_certificate() {
        let (auto, layouts) = (cluster(json!({})), layouts());
        let of = |keyspace| layout_of(&auto, &layouts, keyspace).map_err(|error| error.to_string());
        assert!(of(None).unwrap().is_none() && of(Some("default")).unwrap().is_none());
        assert!(of(Some("green")).unwrap_err().contains("orders has no keyspace green"));
        let meant = |name| keyspace_of((name, None), &auto, &layouts);
        assert_eq!((meant("orders"), meant("blue")), (None, Some("tenant")));
        let blue = of(Some("tenant")).unwrap();
        let route = ServiceRoute::to(&auto, blue, None).unwrap();
        assert_eq!(route.forward(), "service/orders 2479");
        assert_eq!(secret(&auto, blue).unwrap().as_deref(), Some("blue-keyspace"));
        let issued = cluster(json!({"mode": "CertManager", "issuerRef": {"name": "company"}}));
        assert_eq!(secret(&issued, blue).unwrap().as_deref(), Some("orders-issued-client"));
        let told = in_kubernetes(&auto, &route, None, Path::new("unused"), true).unwrap();
        assert!(
            told.starts_with("export ETCDCTL_ENDPOINTS=http://orders.shop.svc:2479\n"),
            "{told}"
        );

        let events = of(Some("events")).unwrap();
        let error = ServiceRoute::to(&auto, events, None).err().unwrap().to_string();
        assert!(error.contains("spec.port of ShardLayout events"), "{error}");
        let told = on_this_machine(&auto, events).unwrap();
        let expected = "export ETCDCTL_ENDPOINTS=http://events.localhost:2379,http://events.localhost:2389\n";
        assert!(told.starts_with(expected), "{told}");
    }

    #[test]
    fn a_tenant_is_reached_by_its_own_service_and_certificate() {
        let mut layout = layouts().remove(2);
        layout.spec.service = Some(althing_crds::ServiceTemplate::default());
        let service =
            json!({"metadata": {"name": "events-keyspace"}, "spec": {"ports": [{"port": 2379, "targetPort": 12003}]}});
        let provided = cluster(json!({"mode": "Provided", "secretName": "orders-tls"}));
        let route = ServiceRoute::to(
            &provided,
            Some(&layout),
            Some(&serde_json::from_value(service).unwrap()),
        )
        .unwrap();
        assert_eq!(route.forward(), "service/events-keyspace 12003:2379");
        assert_eq!(secret(&provided, Some(&layout)).unwrap().unwrap(), "events-keyspace");
        for (in_pod, address) in [(false, "127.0.0.1:12003"), (true, "events-keyspace.shop.svc:2379")] {
            let told = in_kubernetes(&provided, &route, None, Path::new("unused"), in_pod).unwrap();
            assert!(told.contains(&format!("=http://{address}\n")), "{told}");
        }
    }

    #[test]
    fn a_cluster_without_tls_needs_no_files_and_those_of_another_one_are_forgotten() {
        let mut cluster = cluster(json!({"mode": "Disabled"}));
        assert_eq!(secret(&cluster, None).unwrap(), None);
        assert!(on_this_machine(&cluster, None).is_err(), "no member runs");
        cluster.status = serde_json::from_value(json!({"members": [
            {"name": "orders-0", "ordinal": 0, "role": "Leader", "ready": true, "node": "127.0.0.1:2379"},
            {"name": "orders-1", "ordinal": 1, "role": "Voter", "ready": true, "node": "127.0.0.1:2389"},
        ]}))
        .unwrap();
        expect![[r#"
            export ETCDCTL_ENDPOINTS=http://127.0.0.1:2379,http://127.0.0.1:2389
            unset ETCDCTL_CACERT
            unset ETCDCTL_CERT
            unset ETCDCTL_KEY
        "#]]
        .assert_eq(&on_this_machine(&cluster, None).unwrap());
    }

    #[test]
    fn the_operators_certificate_is_good_until_members_have_moved_to_cert_manager() {
        let mut cluster = cluster(json!({"mode": "CertManager", "issuerRef": {"name": "company"}}));
        let mut secret_while = |reason: &str| {
            let condition = json!({
                "type": "CertificatesValid", "status": "True", "reason": reason, "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z"
            });
            cluster.status = serde_json::from_value(json!({"conditions": [condition]})).unwrap();
            secret(&cluster, None).unwrap()
        };
        assert_eq!(secret_while("ClientsMove").as_deref(), Some("orders-client"));
        assert_eq!(secret_while("Valid").as_deref(), Some("orders-issued-client"));
    }

    #[test]
    fn for_certificates_that_a_person_provides_the_message_says_what_to_set() {
        let provided = cluster(json!({"mode": "Provided", "secretName": "orders-tls"}));
        let error = secret(&provided, None).unwrap_err().to_string();
        assert!(error.contains("ETCDCTL_CERT"), "{error}");
    }
}
