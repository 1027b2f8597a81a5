//! Decides which pods may connect to which port of a member, if the network enforces policies.

use std::collections::BTreeSet;

use althing_crds::{ValidatedCluster, names};
use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::settings::Access;

/// The most ports that Amazon's VPC CNI takes in one rule.
const RULE_PORTS_MAX: usize = 24;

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
    let movers = NetworkPolicyPeer {
        pod_selector: Some(LabelSelector {
            match_labels: Some([(names::LABEL_MIGRATION_FROM.to_owned(), cluster.name.clone())].into()),
            ..LabelSelector::default()
        }),
        ..NetworkPolicyPeer::default()
    };
    let admins = access
        .admins
        .iter()
        .cloned()
        .chain([backups.clone(), movers.clone()])
        .collect();
    let client_ports = [names::CLIENT_PORT]
        .into_iter()
        .chain(keyspaces.iter().map(|(_, port)| *port));
    let (client_ports, clients) = (
        Vec::from_iter(client_ports),
        (!access.clients).then(|| vec![backups, movers]),
    );
    let mut rules = Vec::from_iter(
        client_ports
            .chunks(RULE_PORTS_MAX)
            .map(|ports| rule(ports.iter().copied(), clients.clone())),
    );
    rules.extend([
        rule([names::PEER_PORT].into_iter(), Some(vec![peers])),
        rule([names::ADMIN_PORT].into_iter(), Some(admins)),
    ]);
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
pub(super) fn with_services(mut policy: NetworkPolicy, used: &BTreeSet<u16>, access: Access<'_>) -> NetworkPolicy {
    let rules = policy.spec.get_or_insert_default().ingress.get_or_insert_default();
    if access.clients {
        let mut assigned = rule([*names::ASSIGNED_PORTS.start()].into_iter(), None);
        for port in assigned.ports.iter_mut().flatten() {
            port.end_port = Some(i32::from(*names::ASSIGNED_PORTS.end()));
        }
        rules.push(assigned);
        // For network plugins without ranges. Whole blocks, so that few new tenants change the policy.
        let all = Vec::from_iter(names::ASSIGNED_PORTS);
        let blocks = all
            .chunks(RULE_PORTS_MAX)
            .filter(|block| block.iter().any(|port| used.contains(port)));
        rules.extend(blocks.map(|block| rule(block.iter().copied(), None)));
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
    fn a_plugin_without_ranges_opens_the_ports_of_all_tenants_by_short_rules() {
        let (admins, assigned) = (
            [NetworkPolicyPeer::default()],
            BTreeSet::from_iter((12001..13000).chain([13999])),
        );
        let access = Access {
            admins: &admins,
            clients: true,
        };
        let declared = Vec::from_iter((3000..3050).map(|port| (format!("t{port}"), port)));
        let policy = with_services(
            network_policy(&cluster(), &declared, access).unwrap(),
            &assigned,
            access,
        );
        let public = policy
            .spec
            .unwrap()
            .ingress
            .unwrap()
            .into_iter()
            .filter(|rule| rule.from.is_none());
        let lists = public
            .map(|rule| rule.ports.unwrap())
            .inspect(|ports| assert!(ports.len() <= 24));
        let open = Vec::from_iter(lists.flatten().filter_map(|port| port.port));
        assert!(
            (3000..3050)
                .chain(assigned)
                .all(|port| open.contains(&IntOrString::Int(port.into())))
        );
    }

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
            Some(2),
            "other policies name the clients, and this one the backups and migrations"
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
              - podSelector:
                  matchLabels:
                    althing.dev/migration-from: orders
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
