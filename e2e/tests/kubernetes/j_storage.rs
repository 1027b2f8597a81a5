//! Kubernetes with its state in three members of Althing. These tests use none of our images.

use std::time::Instant;

use althing_harness::command::{run, wait_until};
use althing_harness::testbed::{StoreMember, Testbed};

use crate::fixtures::{CHANGE_LIMIT, insist, testbed};

/// Has idle pods run, and returns the id of their Deployment. Controllers, the scheduler and kubelets hear of the
/// change by watches, so this shows that all of these go on.
fn run_pods(testbed: &Testbed, count: u32) -> String {
    let begun = Instant::now();
    let manifest = format!(
        r#"
apiVersion: apps/v1
kind: Deployment
metadata: {{name: storage, namespace: default}}
spec:
  replicas: {count}
  selector: {{matchLabels: {{app: storage}}}}
  template:
    metadata: {{labels: {{app: storage}}}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{{name: idle, image: "localhost/pause:1"}}]
"#
    );
    insist("the apiserver takes the Deployment", || testbed.apply(&manifest));
    let id = wait_until(&format!("{count} pods are ready"), CHANGE_LIMIT, || {
        let deployment = testbed
            .get(&["deployment", "storage"])
            .map_err(|error| error.to_string())?;
        let ready = deployment["status"]["readyReplicas"].as_u64();
        match deployment["metadata"]["uid"].as_str() {
            Some(id) if ready == Some(u64::from(count)) => Ok(id.to_owned()),
            Some(_) | None => Err(deployment["status"].to_string()),
        }
    });
    println!("{count} pods are ready after {:.1} s", begun.elapsed().as_secs_f64());
    id.unwrap()
}

/// The apiserver gives a watch up, and lists all objects again, if a change comes without the object before it. That
/// only delays pods, so the test looks into the apiserver's log.
fn assert_watches_were_whole(testbed: &Testbed) {
    let log = std::fs::read_to_string(testbed.folder().join("log/kube-apiserver.log")).unwrap();
    let broken: Vec<&str> = log.lines().filter(|line| line.contains("PrevKv=nil")).collect();
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
#[ignore = "needs a bed with its state in Althing: cargo xtask e2e"]
fn a_workload_changes_while_each_member_is_killed_and_outlives_all_of_them() {
    let mut testbed = testbed();
    let deployment = run_pods(&testbed, 2);
    // One of them leads.
    for (member, pods) in StoreMember::ALL.into_iter().zip(3..) {
        testbed.kill_store_member(member).unwrap();
        assert_eq!(run_pods(&testbed, pods), deployment, "without {member}");
        testbed.restart_store_members(&[member]).unwrap();
    }
    for member in StoreMember::ALL {
        testbed.kill_store_member(member).unwrap();
    }
    testbed.restart_store_members(&StoreMember::ALL).unwrap();
    assert_eq!(run_pods(&testbed, 1), deployment, "all members were killed");
    assert_watches_were_whole(&testbed);
}

#[test]
#[ignore = "needs a bed with its state in Althing: cargo xtask e2e"]
fn the_apiserver_compacts_the_history_and_members_defragment_under_load() {
    let testbed = testbed();
    run_pods(&testbed, 1);
    wait_until("the apiserver has compacted the first revisions", CHANGE_LIMIT, || {
        let mut etcdctl = testbed.store_etcdctl().map_err(|error| error.to_string())?;
        match run(etcdctl.args(["get", "compact_rev_key", "--rev=2"])) {
            Err(error) if error.to_string().contains("required revision has been compacted") => Ok(()),
            Err(error) => Err(error.to_string()),
            Ok(_) => Err("they are still there".to_owned()),
        }
    })
    .unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // A member refuses while it does so by itself.
            insist("the members defragment", || {
                run(testbed.store_etcdctl()?.args(["defrag", "--command-timeout=60s"]))
            });
        });
        run_pods(&testbed, 3);
    });
    run_pods(&testbed, 1);
    assert_watches_were_whole(&testbed);
}

#[test]
#[ignore = "needs a bed with its state in Althing: cargo xtask e2e"]
fn the_state_is_split_by_resource_while_kubernetes_runs() {
    let mut testbed = testbed();
    let deployment = run_pods(&testbed, 1);
    for shards in [3, 5] {
        let begun = Instant::now();
        testbed.split_store(shards).unwrap();
        println!("{shards} shards after {:.1} s", begun.elapsed().as_secs_f64());
        assert_eq!(run_pods(&testbed, shards), deployment);
    }
    // Events have leases of the store, which are in another shard.
    insist("the old events are deleted", || {
        run(testbed
            .kubectl()?
            .args(["delete", "events", "--all", "--namespace=default"]))
    });
    run_pods(&testbed, 2);
    run_pods(&testbed, 4);
    wait_until("there are events of the new pods", CHANGE_LIMIT, || {
        let events = testbed
            .get(&["events", "--namespace=default"])
            .map_err(|error| error.to_string())?;
        let mut reasons = events["items"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|event| &event["reason"]);
        if reasons.any(|reason| reason == "Scheduled") {
            Ok(())
        } else {
            Err(events["items"].to_string())
        }
    })
    .unwrap();
    let [_, second, _] = StoreMember::ALL;
    testbed.kill_store_member(second).unwrap();
    run_pods(&testbed, 2);
    testbed.restart_store_members(&[second]).unwrap();
    assert_eq!(run_pods(&testbed, 1), deployment);
    assert_watches_were_whole(&testbed);
}
