//! A control plane notices nothing when members are removed or replaced.

use althing_harness::command::wait_until;

use crate::fixtures::{CHANGE_LIMIT, Cluster, install_operator, testbed};
use crate::l_migration::Apiserver;
use crate::l_orderly_stop::start_apiserver;
use crate::l_tenants::layout;
use crate::m_whole_cluster::apply;

/// Waits until the cluster is Ready, and has no other pods than these three.
fn wait_for_three(cluster: &Cluster<'_>) {
    wait_until("three members are left", CHANGE_LIMIT * 2, || {
        let pods = cluster.kubectl(&["get", "pods", "-l=app.kubernetes.io/component=member", "-o=name"]);
        (pods.lines().count() == 3).then_some(()).ok_or(pods)
    })
    .unwrap();
    cluster.wait_ready(3, CHANGE_LIMIT);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn five_members_become_three_and_one_is_replaced_under_a_kube_apiserver_without_a_failed_request_or_a_new_list() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::declare(&testbed, "wayout", 5, "  tls: {mode: Auto}\n");
    cluster.wait_ready(5, CHANGE_LIMIT);
    // So that each member that leaves has connections of the control plane.
    let mut everywhere = layout(&cluster, "t0");
    everywhere["spec"]["replicas"] = 5.into();
    apply(&cluster, [everywhere]);
    cluster.wait_layout("t0", 1);
    let apiserver = Apiserver {
        url: start_apiserver(&cluster),
    };
    let first_lists = apiserver.lists();
    assert!(first_lists > 40.0, "one for each resource: {first_lists}");
    let unnoticed = |what: &str, change: &dyn Fn()| {
        let writes = apiserver.writes_during(change);
        let failed = Vec::from_iter(writes.iter().filter_map(|write| write.as_ref().err()));
        println!("{what}: {} of {} writes failed", failed.len(), writes.len());
        assert!(failed.is_empty() && !writes.is_empty(), "{what}: {failed:?}");
        let again = apiserver.lists() - first_lists;
        assert!(again < 1.0, "{what}: {again} caches were filled again");
    };

    unnoticed("five members become three", &|| {
        cluster.scale(3);
        wait_for_three(&cluster);
    });
    cluster.edit_object("shardlayout/t0", &serde_json::json!({"replicas": 3}));
    cluster.wait_layout("t0", 1);

    unnoticed("the leader is replaced", &|| {
        let pod = cluster.leader();
        let former = cluster.member_id(&pod);
        cluster.kubectl(&["delete", "pvc", &format!("data-{pod}"), "--wait=false"]);
        wait_until("a new member serves in its place", CHANGE_LIMIT * 2, || {
            let members = cluster.status()["status"]["members"].clone();
            let own = members
                .as_array()
                .into_iter()
                .flatten()
                .find(|member| member["name"] == pod);
            let is_new = own.is_some_and(|member| member["ready"] == true && member["memberId"] != former);
            is_new.then_some(()).ok_or(members.to_string())
        })
        .unwrap();
        wait_for_three(&cluster);
    });
    cluster.delete();
}
