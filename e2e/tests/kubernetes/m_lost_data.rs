//! Data that is lost comes back: from a backup, and after a lost quorum from the member that is left.

use std::fs;
use std::time::Instant;

use althing_harness::command::{run, run_with_input};
use althing_harness::testbed::Testbed;
use serde_json::{Value, json};

use crate::fixtures::{CHANGE_LIMIT, Cluster, cli, condition_of, insist, install_operator, kubectl, sample, testbed};

/// This machine reaches members by addresses that their certificates do not have.
pub(crate) const ANY_HOST: &str = "--insecure-skip-tls-verify";
/// Reads everything, with revisions, versions and leases.
pub(crate) const ALL: [&str; 5] = ["get", "", "--prefix", "--write-out=json", ANY_HOST];
/// Fewer than a transaction may have.
const KEYS: usize = 100;
/// Revisions are beyond this after a restore and after a recovery.
pub(crate) const JUMP: i64 = 1_000_000_000;
/// The namespace of the clusters that are saved and restored.
const SAVED: &str = "e2e-saved";

/// A keyspace, as a client sees it.
pub(crate) struct Keyspace {
    pub(crate) revision: i64,
    pub(crate) keys: Vec<Value>,
}

impl Keyspace {
    pub(crate) fn of(answer: &str) -> Self {
        let answer: Value = serde_json::from_str(answer).unwrap();
        Self {
            revision: answer["header"]["revision"].as_i64().unwrap(),
            keys: answer["kvs"].as_array().cloned().unwrap_or_default(),
        }
    }

    pub(crate) fn read(cluster: &Cluster<'_>) -> Self {
        Self::of(&cluster.etcdctl(&ALL))
    }

    /// Compares the keys one by one: a difference is readable then.
    pub(crate) fn assert_same_keys(&self, other: &Self) {
        for (key, other) in self.keys.iter().zip(&other.keys) {
            assert_eq!(key, other);
        }
        assert_eq!(self.keys.len(), other.keys.len());
    }
}

/// Writes all keys in one transaction.
pub(crate) fn write(cluster: &Cluster<'_>, value: &str) {
    let puts: Vec<String> = (0..KEYS).map(|key| format!("put /orders/{key:03} {value}")).collect();
    let txn = format!("\n{}\n\n\n", puts.join("\n"));
    let answer = insist("a transaction", || {
        run_with_input(cluster.client().args(["txn", ANY_HOST]), &txn)
    });
    assert!(answer.contains("SUCCESS"), "{answer}");
}

/// Waits until an object is in this phase, and returns its status.
pub(crate) fn wait_phase(cluster: &Cluster<'_>, object: &str, phase: &str) -> Value {
    let begun = Instant::now();
    let status = cluster.wait_object(object, &format!("is {phase}"), |found| {
        let status = &found["status"];
        assert!(phase == "Failed" || status["phase"] != "Failed", "{object}: {status}");
        if status["phase"] == phase {
            Ok(status.clone())
        } else {
            Err(status.to_string())
        }
    });
    println!("{object}: {phase} after {:.1} s", begun.elapsed().as_secs_f64());
    status
}

/// Waits until a backup or restore is complete, and returns its revision.
fn complete(cluster: &Cluster<'_>, object: &str) -> i64 {
    wait_phase(cluster, object, "Complete")["revision"].as_i64().unwrap()
}

fn saved_cluster<'a>(testbed: &'a Testbed, name: &str) -> Cluster<'a> {
    Cluster {
        testbed,
        namespace: SAVED.to_owned(),
        name: name.to_owned(),
        shards: 1,
        files: None,
    }
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_new_cluster_gets_the_keys_of_an_earlier_backup_and_a_damaged_backup_is_refused() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let begun = Instant::now();
    // The pods of backups have to meet the strictest standard too.
    kubectl(&testbed, &["create", "namespace", SAVED]);
    let strict = "pod-security.kubernetes.io/enforce=restricted";
    kubectl(&testbed, &["label", "namespace", SAVED, strict]);
    let mut cluster = saved_cluster(&testbed, "orders");
    cluster.apply(&sample("quickstart.yaml"));
    cluster.wait_ready(3, CHANGE_LIMIT);
    cluster.files = Some(cluster.client_files());

    write(&cluster, "first");
    let granted = cluster.etcdctl(&["lease", "grant", "600", ANY_HOST]);
    let lease = granted.split_whitespace().nth(1).unwrap();
    cluster.etcdctl(&["put", "/session", "held", &format!("--lease={lease}"), ANY_HOST]);
    let before = Keyspace::read(&cluster);
    let backup = sample("backup.yaml").replace("# keyspace: default", "keyspace: default");
    cluster.apply(&backup);
    assert_eq!(complete(&cluster, "raftbackup/before-upgrade"), before.revision);

    write(&cluster, "second");
    cluster.etcdctl(&["del", "/session", ANY_HOST]);
    cluster.apply(&backup.replace("before-upgrade", "after-upgrade"));
    let newest = complete(&cluster, "raftbackup/after-upgrade");
    assert!(newest > before.revision);

    // One member is there sooner than three.
    let restore = sample("restore.yaml").replace("members: 3", "members: 1");
    // Only a RaftRestore takes a revision.
    let (empty, _) = restore.split_once("  restoreFrom:").unwrap();
    cluster.apply(&format!(
        "{empty}---\napiVersion: althing.dev/v1alpha1\nkind: RaftRestore\nmetadata: {{name: orders-restored}}\n\
         spec: {{clusterRef: {{name: orders-restored}}, revision: {}, storage: {{volume: {{claimName: backups}}}}}}\n",
        before.revision
    ));
    let mut restored = saved_cluster(&testbed, "orders-restored");
    assert_eq!(complete(&restored, "raftrestore/orders-restored"), before.revision);
    restored.wait_ready(1, CHANGE_LIMIT);
    restored.files = Some(restored.client_files());
    let after = Keyspace::read(&restored);
    after.assert_same_keys(&before);
    assert!(after.revision > newest.max(JUMP), "{} after {newest}", after.revision);
    let old = format!("--rev={newest}");
    let refused = run(restored.client().args(ALL).arg(old)).unwrap_err().to_string();
    assert!(refused.contains("required revision has been compacted"), "{refused}");
    let held = restored.etcdctl(&["lease", "timetolive", lease, ANY_HOST]);
    assert!(held.contains("granted with TTL(600s)"), "{held}");

    let backups = testbed.volume_of(SAVED, "backups").unwrap();
    let mut fulls = fs::read_dir(backups.join("default/full"))
        .unwrap()
        .map(|full| full.unwrap().path());
    let full = fulls.find(|full| full.to_string_lossy().contains(&format!("/0-{newest:020}-")));
    let mut objects = fs::read_dir(full.unwrap()).unwrap();
    let damaged = objects.find_map(|object| {
        let path = object.unwrap().path();
        path.extension().is_some_and(|kind| kind == "rows").then_some(path)
    });
    let damaged = damaged.unwrap();
    let mut bytes = fs::read(&damaged).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&damaged, bytes).unwrap();
    cluster.apply(
        "apiVersion: althing.dev/v1alpha1\nkind: RaftRestore\nmetadata: {name: damaged}\n\
         spec: {clusterRef: {name: orders}, keyspace: again, savedKeyspace: default, storage: {volume: {claimName: backups}}}\n",
    );
    let said = cluster.wait_object("raftrestore/damaged", "says what is wrong", |found| {
        let trouble = condition_of(found, "Degraded").filter(|(status, _, _)| status == "True");
        let message = trouble.map(|(_, _, message)| message);
        let message = message.filter(|message| message.contains("is damaged"));
        message.ok_or_else(|| found["status"].to_string())
    });
    println!("damaged backup: {said}");

    // It names a bucket at Amazon, so only the API server checks this sample.
    let mut checked = testbed.kubectl().unwrap();
    checked.args(["--namespace", SAVED, "apply", "--dry-run=server", "-f", "-"]);
    run_with_input(&mut checked, &sample("backup-schedule.yaml")).unwrap();
    println!("backups: all of it took {:.1} s", begun.elapsed().as_secs_f64());
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn after_a_lost_quorum_the_last_member_goes_on_with_consent_and_a_healthy_cluster_refuses_that() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let begun = Instant::now();
    // As in the sample.
    let cluster = Cluster::create(&testbed, "orders", 3);
    write(&cluster, "acknowledged");
    let before = Keyspace::read(&cluster);
    // The other two may have acknowledged the newest writes without the member that will be left. Its own answer waits for
    // them.
    let survivor = cluster.kubectl(&["get", "pod", "orders-0", "-o=jsonpath={.status.podIP}"]);
    let answer = insist("the survivor has all keys", || {
        run(testbed.etcdctl(&format!("http://{survivor}:2379"))?.args(ALL))
    });
    Keyspace::of(&answer).assert_same_keys(&before);

    lose_two(&cluster);
    run(cluster.client().args(ALL).arg("--command-timeout=3s")).unwrap_err();

    cluster.apply(&sample("recovery.yaml"));
    let offer = wait_phase(&cluster, "raftrecovery/orders-2026-12", "AwaitsConsent");
    println!("may be lost: {}", offer["mayBeLost"]);
    assert_eq!(offer["survivor"], "orders-0");
    let consent = json!({"consent": offer["consent"]});
    cluster.edit_object("raftrecovery/orders-2026-12", &consent);
    wait_phase(&cluster, "raftrecovery/orders-2026-12", "Recovered");
    let after = Keyspace::read(&cluster);
    after.assert_same_keys(&before);
    assert!(after.revision > JUMP, "{}", after.revision);
    println!(
        "three members again {:.1} s later",
        cluster.wait_ready(3, CHANGE_LIMIT).as_secs_f64()
    );

    // The same declaration once more, with the consent that was given.
    let again = sample("recovery.yaml").replace("orders-2026-12", "again");
    cluster.apply(&format!("{again}  consent: {}\n", offer["consent"]));
    let refused = wait_phase(&cluster, "raftrecovery/again", "Failed");
    println!("a healthy cluster: {}", refused["message"]);
    write(&cluster, "later");
    println!("lost quorum: all of it took {:.1} s", begun.elapsed().as_secs_f64());
    cluster.delete();
}

fn lose_two(cluster: &Cluster<'_>) {
    // Otherwise the operator may replace the first of the two before the second one is gone.
    cluster.edit(&json!({"paused": true}));
    cluster.wait_condition("Progressing", "False", "Paused", CHANGE_LIMIT);
    cluster.kubectl(&["delete", "pvc", "data-orders-1", "data-orders-2", "--wait=false"]);
    cluster.kubectl(&[
        "delete",
        "pod",
        "orders-1",
        "orders-2",
        "--grace-period=1",
        "--timeout=120s",
    ]);
    cluster.edit(&json!({"paused": false}));
    let message = cluster.wait_condition("QuorumHealthy", "False", "QuorumLost", CHANGE_LIMIT);
    println!("two of three lost: {message}");
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn the_recovery_in_kubernetes_works_as_the_manual_has_it() {
    let page = include_str!("../../../docs/operate/disaster-recovery.md");
    let blocks = |section: &str| -> Vec<&str> {
        let text = page
            .split_once(&format!("## {section}\n"))
            .unwrap()
            .1
            .split("\n## ")
            .next()
            .unwrap();
        text.split("```sh\n")
            .skip(1)
            .map(|rest| rest.split_once("```").unwrap().0)
            .collect()
    };
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "orders", 3);
    write(&cluster, "acknowledged");
    let before = Keyspace::read(&cluster);
    let survivor = cluster.kubectl(&["get", "pod", "orders-0", "-o=jsonpath={.status.podIP}"]);
    insist("the survivor has all keys", || {
        run(testbed.etcdctl(&format!("http://{survivor}:2379"))?.args(ALL))
    });
    lose_two(&cluster);

    let home = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(cli(), home.path().join("kubectl-althing")).unwrap();
    fs::copy(testbed.kubeconfig(), home.path().join("config")).unwrap();
    let prelude = format!(
        "set -e\nexport PATH=\"$PWD:$PATH\" KUBECONFIG=\"$PWD/config\"\n\
         kubectl config set-context --current --namespace {} >/dev/null\n",
        cluster.namespace
    );
    // `script` gives the commands a terminal, at which the reader types.
    let type_in = |commands: &str, typed: &str| {
        fs::write(home.path().join("step"), format!("{prelude}{commands}")).unwrap();
        let mut terminal = testbed.command("script").unwrap();
        terminal.args(["--quiet", "--command", "bash step; echo \"exit code $?\"", "/dev/null"]);
        let printed = run_with_input(terminal.current_dir(home.path()), typed).unwrap();
        println!("{printed}");
        printed
    };
    let assert_prints = |commands: &str, typed: &str, expected: &[&str]| {
        let printed = type_in(commands, typed);
        assert!(
            expected.iter().all(|text| printed.contains(text)),
            "{commands}: {expected:?}"
        );
    };
    let [list, recover, check] = blocks("Recover in Kubernetes")[..] else {
        panic!("the page has other steps")
    };
    assert_prints(list, "", &["these do not serve now:", "orders-1", "exit code 1"]);
    let ends = [
        "this may be lost:",
        "orders-0 goes on without",
        "the survivor serves, and empty members join it",
        "exit code 0",
    ];
    assert_prints(recover, "yes\n", &ends);
    assert_prints(check, "", &["condition met", "Recovered", "exit code 0"]);
    Keyspace::read(&cluster).assert_same_keys(&before);

    // A key whose lease lives is not listed.
    let lease = cluster.etcdctl(&["lease", "grant", "600"]);
    cluster.etcdctl(&["put", "/lock", "held", "--lease", lease.split(' ').nth(1).unwrap()]);
    let address = format!("export ETCDCTL_ENDPOINTS={}:2379\n", cluster.address());
    let printed = type_in(
        &(address + &blocks("With several shards, check the keys afterwards").concat()),
        "",
    );
    assert_eq!(
        printed.split_whitespace().collect::<Vec<_>>(),
        ["0", "exit", "code", "0"]
    );
    cluster.delete();
}
