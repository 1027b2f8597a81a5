//! Decides which pods may connect to which port of a member, if the network enforces policies.

use althing_crds::{ValidatedCluster, names};
use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::settings::Access;

/// All pods may connect to the client ports, unless other policies name the clients. Only the cluster's members may
/// connect to the peer port, and only the named pods to the admin port, which needs no password. The cluster's own backups
/// read from the client ports, and restores use the admin port. Probes and `kubectl port-forward` come from the member's own
/// node, which no policy excludes. Returns `None` if no pods are named, because Kubernetes reads an empty list as all pods.
pub(super) fn network_policy(
    cluster: &ValidatedCluster,
    keyspaces: &[(String, u16)],
    access: Access<'_>,
) -> Option<NetworkPolicy> {
    if access.admins.is_empty() {
        return None;
    }
    let members = LabelSelector {
        match_labels: Some(names::selector(&cluster.name)),
        ..LabelSelector::default()
    };
    let peers = NetworkPolicyPeer {
        pod_selector: Some(members.clone()),
        ..NetworkPolicyPeer::default()
    };
    let backups = NetworkPolicyPeer {
        pod_selector: Some(LabelSelector {
            match_labels: Some(names::backup_labels(&cluster.name)),
            ..LabelSelector::default()
        }),
        ..NetworkPolicyPeer::default()
    };
    let admins = access.admins.iter().cloned().chain([backups.clone()]).collect();
    let client_ports = [names::CLIENT_PORT]
        .into_iter()
        .chain(keyspaces.iter().map(|(_, port)| *port));
    let rules = vec![
        rule(client_ports, (!access.clients).then(|| vec![backups])),
        rule([names::PEER_PORT].into_iter(), Some(vec![peers])),
        rule([names::ADMIN_PORT].into_iter(), Some(admins)),
    ];
    Some(NetworkPolicy {
        metadata: super::metadata(cluster, cluster.name.clone()),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(members),
            policy_types: Some(vec!["Ingress".into()]),
            ingress: Some(rules),
            ..NetworkPolicySpec::default()
        }),
    })
}

/// Opens the assigned ports like the other client ports, and lets the operator manage users at the shared one.
pub(super) fn with_services(mut policy: NetworkPolicy, access: Access<'_>) -> NetworkPolicy {
    let rules = policy.spec.get_or_insert_default().ingress.get_or_insert_default();
    if access.clients {
        let mut assigned = rule([*names::ASSIGNED_PORTS.start()].into_iter(), None);
        for port in assigned.ports.iter_mut().flatten() {
            port.end_port = Some(i32::from(*names::ASSIGNED_PORTS.end()));
        }
        rules.push(assigned);
    } else {
        rules.push(rule([names::CLIENT_PORT].into_iter(), Some(access.admins.to_vec())));
    }
    policy
}

/// Without `from`, the rule allows all pods.
fn rule(ports: impl Iterator<Item = u16>, from: Option<Vec<NetworkPolicyPeer>>) -> NetworkPolicyIngressRule {
    let port = |number: u16| NetworkPolicyPort {
        port: Some(IntOrString::Int(i32::from(number))),
        protocol: Some("TCP".into()),
        ..NetworkPolicyPort::default()
    };
    NetworkPolicyIngressRule {
        from,
        ports: Some(ports.map(port).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{cluster, yaml};
    use super::*;
    use expect_test::expect;
    use serde_json::json;

    #[test]
    fn clients_come_from_everywhere_members_from_the_cluster_and_the_admin_port_is_for_the_named_only() {
        let admins = json!([{"podSelector": {"matchLabels": {"app": "prometheus"}}}]);
        let admins: Vec<NetworkPolicyPeer> = serde_json::from_value(admins).expect("peers");
        let keyspaces = [("audit".to_owned(), 2479)];
        let policy = |admins, clients| network_policy(&cluster(), &keyspaces, Access { admins, clients });
        assert_eq!(policy(&[], true), None);
        let closed = policy(&admins, false).and_then(|policy| policy.spec?.ingress);
        let clients = closed.and_then(|rules| rules[0].from.clone());
        assert_eq!(
            clients.map(|from| from.len()),
            Some(1),
            "other policies name the clients, and this one the backups"
        );
        let policy = policy(&admins, true).expect("a policy");
        expect![[r#"
            ingress:
            - ports:
              - port: 2379
                protocol: TCP
              - port: 2479
                protocol: TCP
            - from:
              - podSelector:
                  matchLabels:
                    app.kubernetes.io/component: member
                    app.kubernetes.io/instance: orders
                    app.kubernetes.io/name: althing
              ports:
              - port: 2380
                protocol: TCP
            - from:
              - podSelector:
                  matchLabels:
                    app: prometheus
              - podSelector:
                  matchLabels:
                    app.kubernetes.io/component: backup
                    app.kubernetes.io/instance: orders
                    app.kubernetes.io/name: althing
              ports:
              - port: 2381
                protocol: TCP
            podSelector:
              matchLabels:
                app.kubernetes.io/component: member
                app.kubernetes.io/instance: orders
                app.kubernetes.io/name: althing
            policyTypes:
            - Ingress
        "#]]
        .assert_eq(&yaml(&policy.spec));
    }
}
