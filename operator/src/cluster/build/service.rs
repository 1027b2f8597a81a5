//! Builds the services by which members and clients find the members.

use althing_crds::{ServiceTemplate, ServiceType, ValidatedCluster, names};
use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

/// The headless service. It gives each member a DNS name before it is ready, because a member becomes ready only by
/// talking to the others.
pub(super) fn peers(cluster: &ValidatedCluster) -> Service {
    let mut metadata = super::metadata(cluster, names::peer_service(&cluster.name));
    let labels = metadata.labels.get_or_insert_default();
    // Both services select the same pods. This label lets Prometheus scrape each of them once, also while it is not
    // ready.
    labels.insert(names::LABEL_SERVICE.into(), names::SERVICE_PEERS.into());
    if cluster.tls.is_some() {
        labels.insert(names::LABEL_SCHEME.into(), "https".into());
    }
    Service {
        metadata,
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".into()),
            publish_not_ready_addresses: Some(true),
            selector: Some(names::selector(&cluster.name)),
            ports: Some(vec![
                port("client", names::CLIENT_PORT),
                port("peer", names::PEER_PORT),
                port("admin", names::ADMIN_PORT),
            ]),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

/// The clients' service: one address for all members that are ready. Ports of keyspaces are numbers, not names of
/// container ports, so a new port restarts no member. The admin port is missing, because it needs no password; the
/// operator and Prometheus connect to each member's own address.
pub(super) fn clients(cluster: &ValidatedCluster, keyspaces: &[(String, u16)]) -> Service {
    let mut service = client_service(cluster, cluster.name.clone(), &cluster.service);
    let ports = service.spec.get_or_insert_default().ports.get_or_insert_default();
    ports.extend(keyspaces.iter().map(|(keyspace, number)| ServicePort {
        target_port: Some(IntOrString::Int(i32::from(*number))),
        ..port(&names::keyspace_port(keyspace), *number)
    }));
    service
}

/// A Service for the client port of all members.
pub(crate) fn client_service(cluster: &ValidatedCluster, name: String, declared: &ServiceTemplate) -> Service {
    Service {
        metadata: super::metadata_with(cluster, name, &declared.metadata),
        spec: Some(ServiceSpec {
            // Not the default, so that a type stays which a person has set on the Service itself.
            type_: (declared.kind != ServiceType::ClusterIP).then(|| format!("{:?}", declared.kind)),
            ip_family_policy: declared.ip_family_policy.map(|policy| format!("{policy:?}")),
            load_balancer_class: declared.load_balancer_class.clone(),
            load_balancer_source_ranges: declared.load_balancer_source_ranges.clone(),
            selector: Some(names::selector(&cluster.name)),
            ports: Some(vec![port("client", names::CLIENT_PORT)]),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

fn port(name: &str, number: u16) -> ServicePort {
    ServicePort {
        name: Some(name.into()),
        port: i32::from(number),
        target_port: Some(IntOrString::String(name.into())),
        protocol: Some("TCP".into()),
        ..ServicePort::default()
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{cluster, yaml};
    use expect_test::expect;

    #[test]
    fn members_are_found_before_they_are_ready() {
        expect![[r#"
            apiVersion: v1
            kind: Service
            metadata:
              labels:
                althing.dev/service: peers
                app.kubernetes.io/component: member
                app.kubernetes.io/instance: orders
                app.kubernetes.io/managed-by: althing-operator
                app.kubernetes.io/name: althing
              name: orders-peers
              namespace: shop
              ownerReferences:
              - apiVersion: althing.dev/v1alpha1
                controller: true
                kind: RaftCluster
                name: orders
                uid: u-1
            spec:
              clusterIP: None
              ports:
              - name: client
                port: 2379
                protocol: TCP
                targetPort: client
              - name: peer
                port: 2380
                protocol: TCP
                targetPort: peer
              - name: admin
                port: 2381
                protocol: TCP
                targetPort: admin
              publishNotReadyAddresses: true
              selector:
                app.kubernetes.io/component: member
                app.kubernetes.io/instance: orders
                app.kubernetes.io/name: althing
        "#]]
        .assert_eq(&yaml(&super::peers(&cluster())));
    }

    #[test]
    fn clients_find_ready_members() {
        expect![[r#"
            apiVersion: v1
            kind: Service
            metadata:
              labels:
                app.kubernetes.io/component: member
                app.kubernetes.io/instance: orders
                app.kubernetes.io/managed-by: althing-operator
                app.kubernetes.io/name: althing
              name: orders
              namespace: shop
              ownerReferences:
              - apiVersion: althing.dev/v1alpha1
                controller: true
                kind: RaftCluster
                name: orders
                uid: u-1
            spec:
              ports:
              - name: client
                port: 2379
                protocol: TCP
                targetPort: client
              selector:
                app.kubernetes.io/component: member
                app.kubernetes.io/instance: orders
                app.kubernetes.io/name: althing
        "#]]
        .assert_eq(&yaml(&super::clients(&cluster(), &[])));
    }

    #[test]
    fn a_keyspace_with_a_port_is_reached_through_the_same_service() {
        let service = super::clients(&cluster(), &[("audit".to_owned(), 2479)]);
        let ports = service.spec.and_then(|spec| spec.ports).expect("ports");
        expect![[r#"
            name: keyspace-audit
            port: 2479
            protocol: TCP
            targetPort: 2479
        "#]]
        .assert_eq(&yaml(ports.last().expect("a port")));
    }
}
