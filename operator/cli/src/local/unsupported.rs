//! The fields that local mode cannot carry out, and whose absence would open or lose data. Pure.

use althing_crds::{RaftCluster, ShardLayout, TlsMode};

const RESTORE: &str = "spec.restoreFrom needs Kubernetes; leave it out, and run `althing restore`";

fn refusals<const N: usize>(fields: [(bool, &'static str); N]) -> Vec<String> {
    let given = fields.into_iter().filter(|(is_given, _)| *is_given);
    given.map(|(_, refusal)| refusal.to_owned()).collect()
}

/// One refusal for each such field of a cluster.
pub(super) fn of_cluster(cluster: &RaftCluster) -> Vec<String> {
    let spec = &cluster.spec;
    refusals([
        (spec.restore_from.is_some(), RESTORE),
        (
            spec.backup.is_some(),
            "spec.backup needs Kubernetes; leave it out, and run `althing backup --follow`",
        ),
        (
            matches!(spec.tls.mode, TlsMode::CertManager | TlsMode::Provided),
            "spec.tls.mode names certificates, and local members ask for none; leave spec.tls out",
        ),
    ])
}

/// The same for a layout.
pub(super) fn of_layout(layout: &ShardLayout) -> Vec<String> {
    let spec = &layout.spec;
    refusals([
        (spec.restore_from.is_some(), RESTORE),
        (
            spec.auth.is_some(),
            "spec.auth needs Kubernetes; leave it out, and run `etcdctl user add` and `etcdctl auth enable`",
        ),
        (
            spec.tls
                .as_ref()
                .is_some_and(|tls| tls.client_ca.is_some() || tls.revoked_at.is_some()),
            "spec.tls limits who may connect, and local members ask for no certificate; leave it out, and run `etcdctl auth enable`",
        ),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::fixtures::cluster;

    #[test]
    fn a_cluster_that_names_its_backups_is_refused() {
        let plain = "apiVersion: althing.dev/v1alpha1\nkind: RaftCluster\nmetadata: {name: orders}\nspec:\n  version: 0.2.0\n  storage: {size: 1Gi}\n";
        assert!(of_cluster(&cluster(plain)).is_empty());
        let saved = format!("{plain}  backup: {{storage: {{s3: {{bucket: backups, folder: shop}}}}}}\n");
        assert!(
            of_cluster(&cluster(&saved))
                .concat()
                .starts_with("spec.backup needs Kubernetes")
        );
    }
}
