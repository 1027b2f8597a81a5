//! Decides which pods may connect to which port of a member, if the network enforces policies.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use althing_crds::{ValidatedCluster, names};
use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::Follows;
use crate::settings::Access;

/// Amazon's VPC CNI merges all rules that admit an address, and keeps so many of their ports and ranges, chosen at random.
const SOURCE_ENTRIES_MAX: usize = 24;
/// A source of the client ports may also have the peer port, the admin port and the operator's client port.
const CLIENT_ENTRIES_MAX: usize = SOURCE_ENTRIES_MAX - 3;
/// Single assigned ports are opened in blocks, so that few new tenants change the policy.
const BLOCK_PORTS: usize = 24;

/// All pods may connect to the client ports, unless other policies name the clients. Only the cluster's members may
/// connect to the peer port, and only the named pods to the admin port, which needs no password. The cluster's own backups
/// read from the client ports, and restores use the admin port. Probes and `kubectl port-forward` come from the member's own
/// node, which no policy excludes. Returns `None` if no pods are named, because Kubernetes reads an empty list as all pods.
pub(super) fn network_policy(
    cluster: &ValidatedCluster,
    follows: &Follows,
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
    let clients = (!access.clients).then(|| vec![backups, movers]);
    let mut rules = vec![
        rule(client_ports(cluster, follows, access), clients),
        rule([single(names::PEER_PORT)], Some(vec![peers])),
        rule([single(names::ADMIN_PORT)], Some(admins)),
    ];
    if follows.has_services && !access.clients {
        // The operator manages the tenants' users there.
        rules.push(rule([single(names::CLIENT_PORT)], Some(access.admins.to_vec())));
    }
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

/// The shared port, the declared ones, and the assigned ones if all pods are clients.
fn client_ports(cluster: &ValidatedCluster, follows: &Follows, access: Access<'_>) -> Vec<RangeInclusive<u16>> {
    let mut ports = BTreeSet::from([names::CLIENT_PORT]);
    ports.extend(follows.ports.iter().map(|(_, port)| *port));
    if follows.has_services && access.clients {
        let assigned = Vec::from_iter(names::ASSIGNED_PORTS);
        let is_open =
            |block: &&[u16]| !access.single_ports || block.iter().any(|port| follows.assigned_ports.contains(port));
        ports.extend(assigned.chunks(BLOCK_PORTS).filter(is_open).flatten());
    }
    if access.single_ports {
        return ports.into_iter().map(single).collect();
    }
    let overlay = &cluster.pod_overlay;
    let containers = overlay
        .containers
        .iter()
        .chain(overlay.init_containers.iter().flatten());
    let declared = containers.flat_map(|container| container.ports.iter().flatten());
    let mut closed = BTreeSet::from([names::PEER_PORT, names::ADMIN_PORT]);
    closed.extend(declared.filter_map(|port| u16::try_from(port.container_port).ok()));
    ranges(&Vec::from_iter(ports), &closed)
}

/// Joins ascending ports to their neighbours, and then across the smallest gaps without a `closed` port, until the ranges are few enough.
fn ranges(ports: &[u16], closed: &BTreeSet<u16>) -> Vec<RangeInclusive<u16>> {
    let gaps = ports.windows(2).map(|pair| pair[0] + 1..pair[1]);
    let mut gaps = Vec::from_iter(gaps.filter(|gap| !gap.is_empty()));
    // Those that stay come first.
    gaps.sort_by_key(|gap| (closed.range(gap.clone()).next().is_none(), Reverse(gap.len())));
    let needed = gaps.partition_point(|gap| closed.range(gap.clone()).next().is_some());
    gaps.truncate(needed.max(CLIENT_ENTRIES_MAX - 1));
    let starts = BTreeSet::from_iter(gaps.iter().map(|gap| gap.end));
    let runs = ports.chunk_by(|_, next| !starts.contains(next));
    runs.map(|run| run[0]..=run[run.len() - 1]).collect()
}

fn single(port: u16) -> RangeInclusive<u16> {
    port..=port
}

/// Without `from`, the rule allows all pods.
fn rule(
    ports: impl IntoIterator<Item = RangeInclusive<u16>>,
    from: Option<Vec<NetworkPolicyPeer>>,
) -> NetworkPolicyIngressRule {
    let entry = |range: RangeInclusive<u16>| NetworkPolicyPort {
        port: Some(IntOrString::Int(i32::from(*range.start()))),
        end_port: (range.start() < range.end()).then(|| i32::from(*range.end())),
        protocol: Some("TCP".into()),
    };
    NetworkPolicyIngressRule {
        from,
        ports: Some(ports.into_iter().map(entry).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{cluster, valid, yaml};
    use super::*;
    use expect_test::expect;
    use serde_json::json;

    fn follows(declared: &[u16], assigned: &[u16]) -> Follows {
        Follows {
            min_available: None,
            ports: declared.iter().map(|port| (format!("t{port}"), *port)).collect(),
            has_services: !assigned.is_empty(),
            assigned_ports: assigned.iter().copied().collect(),
        }
    }

    /// The ports of each rule; that of the clients is the first.
    fn entries(
        cluster: &ValidatedCluster,
        follows: &Follows,
        clients: bool,
        single_ports: bool,
    ) -> Vec<Vec<NetworkPolicyPort>> {
        let access = Access {
            admins: &[NetworkPolicyPeer::default()],
            clients,
            single_ports,
        };
        let rules = network_policy(cluster, follows, access)
            .unwrap()
            .spec
            .unwrap()
            .ingress
            .unwrap();
        rules.into_iter().map(|rule| rule.ports.unwrap()).collect()
    }

    fn opens(entries: &[NetworkPolicyPort], port: u16) -> bool {
        entries.iter().any(|entry| {
            matches!(entry.port, Some(IntOrString::Int(first)) if (first..=entry.end_port.unwrap_or(first)).contains(&port.into()))
        })
    }

    #[test]
    fn a_source_that_every_rule_admits_has_24_entries_at_most_however_the_tenants_are_scattered() {
        let sidecar = json!({"name": "logs", "image": "logs:1", "ports": [{"containerPort": 2020}]});
        let cluster = valid(json!({
            "members": 3, "version": "0.1.0", "storage": {"size": "1Gi"}, "podTemplate": {"spec": {"containers": [sidecar]}},
        }));
        for (tenants, step) in [(1, 1), (100, 1), (1000, 2), (600, 100)] {
            let declared = Vec::from_iter(
                (0..tenants)
                    .map(|at| 2002 + at * step)
                    .filter(|port| ![2020, 2380].contains(port)),
            );
            let assigned = Vec::from_iter(12000..12000 + tenants);
            for clients in [true, false] {
                let rules = entries(&cluster, &follows(&declared, &assigned), clients, false);
                assert!(rules.concat().len() <= 24, "{rules:?}");
                assert!(declared.iter().chain(&[2379]).all(|port| opens(&rules[0], *port)));
                assert!(!clients || (12000..14000).all(|port| opens(&rules[0], port)));
                assert_eq!([2020, 2380, 2381].map(|port| opens(&rules[0], port)), [false; 3]);
            }
        }
    }

    #[test]
    fn no_port_between_those_of_a_few_tenants_is_opened() {
        let declared = Vec::from_iter((3000..3038).step_by(2));
        let rules = entries(&cluster(), &follows(&declared, &[12000]), true, false);
        assert!((2999..3039).all(|port| opens(&rules[0], port) == declared.contains(&port)));
    }

    #[test]
    fn a_plugin_without_ranges_gets_the_port_of_each_tenant() {
        let (declared, assigned) = (
            Vec::from_iter(3000..3050),
            Vec::from_iter((12001..13000).chain([13999])),
        );
        let rules = entries(&cluster(), &follows(&declared, &assigned), true, true);
        assert!(rules.concat().iter().all(|entry| entry.end_port.is_none()));
        assert!(declared.iter().chain(&assigned).all(|port| opens(&rules[0], *port)));
    }

    #[test]
    fn clients_come_from_everywhere_members_from_the_cluster_and_the_admin_port_is_for_the_named_only() {
        let admins = json!([{"podSelector": {"matchLabels": {"app": "prometheus"}}}]);
        let admins: Vec<NetworkPolicyPeer> = serde_json::from_value(admins).expect("peers");
        let policy = |admins, clients| {
            let access = Access {
                admins,
                clients,
                single_ports: false,
            };
            network_policy(&cluster(), &follows(&[2479], &[]), access)
        };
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
