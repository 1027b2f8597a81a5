//! One command does not take a cluster's tenants.

use althing_harness::command::run;

use crate::fixtures::{Cluster, install_operator, kubectl, testbed};
use crate::l_tenants::layout;
use crate::m_whole_cluster::apply;

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_cluster_with_a_tenant_is_deleted_only_with_consent_or_with_its_namespace() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "guarded", 1);
    let delete = |what: &str| {
        let mut kubectl = testbed.kubectl()?;
        kubectl.args(["delete", "--dry-run=server", "--namespace", &cluster.namespace]);
        run(kubectl.args(what.split(' ')))
    };
    delete("raftcluster guarded").unwrap();

    let mut blue = layout(&cluster, "blue");
    blue["spec"]["replicas"] = 1.into();
    apply(&cluster, [blue]);
    cluster.wait_layout("blue", 1);
    cluster.kubectl(&["delete", "shardlayout", "blue"]);
    cluster.kubectl(&["wait", "raftcluster/guarded", "--for=jsonpath={.status.tenants}=1"]);
    for what in [
        "raftcluster guarded",
        "raftcluster guarded --cascade=foreground",
        "raftclusters --all",
        "crd raftclusters.althing.dev",
    ] {
        let refusal = delete(what).unwrap_err().to_string();
        assert!(refusal.contains("althing.dev/allow-deletion=true"), "{what}: {refusal}");
    }

    cluster.kubectl(&["annotate", "raftcluster", "guarded", "althing.dev/allow-deletion=true"]);
    delete("raftcluster guarded").unwrap();
    cluster.kubectl(&["annotate", "raftcluster", "guarded", "althing.dev/allow-deletion-"]);
    kubectl(&testbed, &["delete", "namespace", &cluster.namespace, "--timeout=240s"]);
}
