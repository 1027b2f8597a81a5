//! The operator crashes after each step of a scaling, and the next one continues.

use std::time::Duration;

use althing_harness::command::wait_until;

use crate::fixtures::{
    CHANGE_LIMIT, Cluster, end_operator_lease, install_operator, judge, operator_restarts, replace_operator_pods,
    testbed,
};

/// All steps that scaling takes. The operator crashes right after each of them, every time.
const STEPS: [&str; 8] = [
    "CreateVolume",
    "StartMember",
    "AddLearner",
    "Promote",
    "TransferLeader",
    "RemoveMember",
    "StopMember",
    "DeleteVolume",
];

/// Longest time without writes, as for any scaling: a crash of the operator must not affect the clients.
const GAP_MAX: Duration = Duration::from_secs(10);

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn an_operator_that_dies_after_each_step_of_a_scale_is_carried_on_by_the_next() {
    operator_killed(1);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn with_four_shards_an_operator_that_dies_after_each_step_of_a_scale_is_carried_on_by_the_next() {
    operator_killed(4);
}

fn operator_killed(shards: u32) {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create_with_shards(&testbed, "crash", 1, shards);
    let points: Vec<String> = STEPS.iter().map(|step| format!("after-{step}=panic")).collect();
    let value = format!("extraEnv[0].name=FAILPOINTS,extraEnv[0].value={}", points.join(";"));
    // One replica, so that the active operator crashes.
    install_operator(&testbed, &[&value, "replicas=1"]);
    let load = cluster.load();

    let mut deaths = 0;
    for members in [3, 1] {
        cluster.scale(members);
        wait_until(
            &format!("{members} members in spite of crashes"),
            CHANGE_LIMIT * 2,
            || {
                let restarts = operator_restarts(&testbed);
                if restarts > 0 {
                    replace_operator_pods(&testbed);
                    // The first successor waits for the end of the lease, as after every crash. Once is enough.
                    if deaths > 0 {
                        end_operator_lease(&testbed);
                    }
                    deaths += restarts;
                }
                let ready = cluster.condition("Ready");
                let count = cluster.status()["status"]["readyMembers"].as_u64();
                match &ready {
                    Some((is, _, _)) if is == "True" && count == Some(members.into()) => Ok(()),
                    _ => Err(format!(
                        "after {deaths} deaths Ready is {ready:?} with {count:?} members"
                    )),
                }
            },
        )
        .unwrap();
    }
    println!("the operator died {deaths} times on the way from 1 to 3 to 1 members");
    // At least two crashes in each direction. A crash is not counted if its pod is replaced before kubelet reports it.
    assert!(
        deaths >= 4,
        "only {deaths} deaths: the crash points are not in this build"
    );
    judge("operator killed at every step", load, GAP_MAX);
    install_operator(&testbed, &[]);
    cluster.wait_ready(1, CHANGE_LIMIT);
    cluster.delete();
}
