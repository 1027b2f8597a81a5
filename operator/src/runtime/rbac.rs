//! The operator's rights in Kubernetes, as data that a test compares with the chart. A new call needs its verb here,
//! and the test then asks for it in the chart.

/// Verbs on the resources of one API group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rule {
    pub(crate) group: &'static str,
    pub(crate) resources: &'static [&'static str],
    pub(crate) verbs: &'static [&'static str],
}

/// Rights in the namespaces that are watched. All that the operator may adopt has `delete`: the admission plugin
/// OwnerReferencesPermissionEnforcement, as on OpenShift, demands it for a change of owners.
pub(crate) const RULES: [Rule; 20] = [
    // Read by name before they are applied (create, patch), because another application may have the name; watched for
    // changes.
    Rule {
        group: "",
        resources: &["configmaps", "serviceaccounts", "services"],
        verbs: &["create", "delete", "get", "list", "patch", "watch"],
    },
    // Created, observed and deleted by plan. Unlisted objects are read by name, missing labels are restored, and claims
    // grow.
    Rule {
        group: "",
        resources: &["persistentvolumeclaims", "pods"],
        verbs: &["create", "delete", "get", "list", "patch", "watch"],
    },
    // The certificates and keys of clusters with TLS. Read by name; only their metadata is listed and watched.
    Rule {
        group: "",
        resources: &["secrets"],
        verbs: &["create", "delete", "get", "list", "patch", "watch"],
    },
    // Asked of cert-manager, for clusters that want it.
    Rule {
        group: "cert-manager.io",
        resources: &["certificates"],
        verbs: &["create", "delete", "get", "patch"],
    },
    // Asked for anew, as `cmctl renew` does it, when their authority has changed or ends.
    Rule {
        group: "cert-manager.io",
        resources: &["certificates/status"],
        verbs: &["patch"],
    },
    // The UID and the labels of a claim's namespace.
    Rule {
        group: "",
        resources: &["namespaces"],
        verbs: &["get"],
    },
    Rule {
        group: "althing.dev",
        resources: &["keyspaceclaims"],
        verbs: &["get", "list", "watch"],
    },
    // Patched for the annotation with the installation of the operator that owns it.
    Rule {
        group: "althing.dev",
        resources: &["raftclusterpools"],
        verbs: &["get", "list", "patch", "watch"],
    },
    // Created and deleted for pools. All are patched for finalizers or annotations.
    Rule {
        group: "althing.dev",
        resources: &["keyspacemigrations", "raftclusters"],
        verbs: &["create", "delete", "get", "list", "patch", "watch"],
    },
    Rule {
        group: "althing.dev",
        resources: &["shardlayouts"],
        verbs: &["create", "delete", "get", "list", "patch", "update", "watch"],
    },
    // Made by schedules, which also adopt and delete old ones. Restores are patched for their finalizer.
    Rule {
        group: "althing.dev",
        resources: &["raftbackups", "raftrestores"],
        verbs: &["create", "delete", "get", "list", "patch", "watch"],
    },
    // Applied for a cluster's `spec.backup`, and deleted without it.
    Rule {
        group: "althing.dev",
        resources: &["raftbackupschedules"],
        verbs: &["create", "delete", "get", "list", "patch", "watch"],
    },
    Rule {
        group: "althing.dev",
        resources: &["raftrecoveries"],
        verbs: &["get", "list", "watch"],
    },
    Rule {
        group: "althing.dev",
        resources: &[
            "keyspaceclaims/status",
            "keyspacemigrations/status",
            "raftclusterpools/status",
            "raftbackups/status",
            "raftbackupschedules/status",
            "raftclusters/status",
            "raftrecoveries/status",
            "raftrestores/status",
            "shardlayouts/status",
        ],
        verbs: &["patch"],
    },
    // Save and restore keyspaces. They are deleted with their RaftBackup or RaftRestore; that of a deleted test
    // before its keyspace.
    Rule {
        group: "batch",
        resources: &["jobs"],
        verbs: &["create", "delete", "get", "list", "watch"],
    },
    Rule {
        group: "events.k8s.io",
        resources: &["events"],
        verbs: &["create", "patch"],
    },
    // Deleted if a budget could only block drains.
    Rule {
        group: "policy",
        resources: &["poddisruptionbudgets"],
        verbs: &["create", "delete", "get", "list", "patch", "watch"],
    },
    // Deleted if the installation wants no policies.
    Rule {
        group: "networking.k8s.io",
        resources: &["networkpolicies"],
        verbs: &["create", "delete", "get", "list", "patch", "watch"],
    },
    // Say which members clients reach.
    Rule {
        group: "discovery.k8s.io",
        resources: &["endpointslices"],
        verbs: &["list", "watch"],
    },
    // Shows whether another installation that owns a cluster still exists.
    Rule {
        group: "coordination.k8s.io",
        resources: &["leases"],
        verbs: &["get"],
    },
];

/// Rights in the whole Kubernetes cluster, if all namespaces are watched: the zone of a member's node. Without them,
/// members are spread over nodes only.
pub(crate) const NODE_RULE: Rule = Rule {
    group: "",
    resources: &["nodes"],
    verbs: &["get"],
};

/// Rights in the operator's own namespace: the Lease of the leader election.
pub(crate) const LEASE_RULE: Rule = Rule {
    group: "coordination.k8s.io",
    resources: &["leases"],
    verbs: &["create", "get", "update"],
};

/// The same for the Secret with the readers' certificate. The chart limits it to that name.
pub(crate) const READER_RULE: Rule = Rule {
    group: "",
    resources: &["secrets"],
    verbs: &["create", "get", "patch"],
};

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// One right: group, resource, verb.
    type Right = (String, String, String);

    fn rights(rules: &[Rule]) -> BTreeSet<Right> {
        let mut rights = BTreeSet::new();
        for rule in rules {
            for resource in rule.resources {
                for verb in rule.verbs {
                    rights.insert((rule.group.to_owned(), (*resource).to_owned(), (*verb).to_owned()));
                }
            }
        }
        rights
    }

    /// Reads the plain rules of a template: `apiGroups`, `resources` and `verbs` as flow lists on a line each.
    fn chart(from: &str, to: &str) -> BTreeSet<Right> {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/althing/templates/rbac.yaml");
        let text = std::fs::read_to_string(path).expect("the chart has its rights in one template");
        let start = text.find(from).expect("the rules begin");
        let end = text[start..].find(to).map_or(text.len(), |end| start + end);
        let list = |line: &str, key: &str| -> Option<Vec<String>> {
            let items = line.trim().trim_start_matches("- ").strip_prefix(key)?.trim();
            let items = items.strip_prefix('[')?.strip_suffix(']')?;
            Some(
                items
                    .split(',')
                    .map(|item| item.trim().trim_matches('"').to_owned())
                    .collect(),
            )
        };
        let (mut groups, mut resources, mut rights) = (Vec::new(), Vec::new(), BTreeSet::new());
        for line in text[start..end].lines() {
            if let Some(found) = list(line, "apiGroups:") {
                groups = found;
            } else if let Some(found) = list(line, "resources:") {
                resources = found;
            } else if let Some(verbs) = list(line, "verbs:") {
                for group in &groups {
                    for resource in &resources {
                        for verb in &verbs {
                            rights.insert((group.clone(), resource.clone(), verb.clone()));
                        }
                    }
                }
            }
        }
        rights
    }

    #[test]
    fn the_chart_grants_exactly_what_is_used() {
        assert_eq!(chart("define \"althing.rules\"", "{{- end }}"), rights(&RULES));
    }

    #[test]
    fn the_chart_grants_exactly_what_placement_needs() {
        assert_eq!(chart("-nodes\n", "kind: ClusterRoleBinding"), rights(&[NODE_RULE]));
    }

    #[test]
    fn the_chart_grants_exactly_what_the_lease_and_the_readers_secret_need() {
        assert_eq!(
            chart("-lease\n", "kind: RoleBinding"),
            rights(&[LEASE_RULE, READER_RULE])
        );
    }
}
