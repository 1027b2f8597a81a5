//! What members served with last. Until a member has served as declared, lost ones start so, and a mistake in the
//! declaration costs one member.

use althing_crds::{RaftClusterStatus, ServedMembers, ValidatedCluster};

use crate::settings::{NodeImage, Settings};

/// An earlier declaration that is known to work.
pub(crate) struct Served {
    /// The cluster with the pods of that declaration.
    pub(crate) cluster: ValidatedCluster,
    pub(crate) image: NodeImage,
    pub(crate) workload_hash: String,
}

impl Served {
    /// Reads it from the status. `None` if members have served as declared, or if nothing is known to work.
    pub(crate) fn new(
        settings: &Settings,
        status: &RaftClusterStatus,
        cluster: &ValidatedCluster,
        image: &NodeImage,
        workload_hash: &str,
    ) -> Option<Self> {
        let members = status.served.as_ref();
        let members = members.filter(|members| members.workload_hash != workload_hash)?;
        Some(Self {
            cluster: settings.restricted(cluster.with_pods_of(members)?),
            image: NodeImage {
                reference: status.image.clone()?,
                ..image.clone()
            },
            workload_hash: members.workload_hash.clone(),
        })
    }
}

/// The part of the status about members that serve as declared. Their image is another field.
pub(crate) fn members(cluster: &ValidatedCluster, workload_hash: &str) -> ServedMembers {
    ServedMembers {
        workload_hash: workload_hash.to_owned(),
        pod_template: cluster.pod_template.clone(),
        pull_secrets: cluster.image.pull_secrets.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::build::fixtures::{image, valid};
    use clap::Parser;
    use serde_json::json;

    #[test]
    fn pods_are_built_as_they_served_whatever_the_declaration_says_now() {
        let spec = |template: serde_json::Value| {
            valid(json!({"members": 3, "version": "0.1.0", "storage": {"size": "1Gi"}, "podTemplate": template}))
        };
        let before = spec(json!({"nodeSelector": {"disk": "ssd"}, "spec": {"terminationGracePeriodSeconds": 60}}));
        let status = RaftClusterStatus {
            image: Some("r/n:0.1.0".into()),
            served: Some(members(&before, "old")),
            ..RaftClusterStatus::default()
        };
        // As the API server gives it back.
        let status: RaftClusterStatus = serde_json::from_value(json!(status)).expect("a status");
        let settings = Settings::parse_from(["althing-operator"]);
        let now = spec(json!({"nodeSelector": {"disc": "ssd"}}));
        let served = |hash: &str| Served::new(&settings, &status, &now, &image(), hash);
        let found = served("new").expect("it differs");
        assert_eq!(found.cluster, before);
        assert_eq!(
            (found.image.reference.as_str(), found.workload_hash.as_str()),
            ("r/n:0.1.0", "old")
        );
        assert!(served("old").is_none());
    }
}
