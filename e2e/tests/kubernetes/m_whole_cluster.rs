//! All tenants come back from S3 after their namespace was deleted, and shards or the meta group after they have lost their majority.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Instant;

use althing_harness::command::{run, run_with_input, wait_until};
use althing_harness::testbed::S3Server;
use serde_json::{Value, json};

use crate::fixtures::{CHANGE_LIMIT, Cluster, condition_of, insist, install_operator, kubectl, testbed, with_files};
use crate::m_lost_data::{ALL, ANY_HOST, JUMP, Keyspace, wait_phase, write};

const TENANTS: u32 = 10;
/// Of each tenant; fewer than a transaction may have.
const KEYS: usize = 100;
pub(crate) const SCHEDULE: &str = "raftbackupschedule/nightly";

pub(crate) fn object(cluster: &Cluster<'_>, kind: &str, name: &str, spec: &Value) -> Value {
    let metadata = json!({"name": name, "namespace": cluster.namespace});
    json!({"apiVersion": "althing.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec})
}

pub(crate) fn apply(cluster: &Cluster<'_>, items: impl IntoIterator<Item = Value>) {
    let items: Vec<Value> = items.into_iter().collect();
    cluster.apply(&json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string());
}

fn shards(tenant: u32) -> u32 {
    2 + tenant % 2
}

fn port(tenant: u32) -> u32 {
    2400 + tenant
}

fn layout(cluster: &Cluster<'_>, tenant: u32) -> Value {
    let name = format!("t{tenant}");
    let partitioning = match shards(tenant) {
        2 => json!({"range": {"splitKeys": ["/050"]}}),
        _ => json!({"hash": {"slots": 64}}),
    };
    let spec = json!({
        "clusterRef": {"name": cluster.name}, "keyspace": name, "shards": shards(tenant), "port": port(tenant),
        "partitioning": partitioning, "quota": "64Mi", "admitClusterClients": true
    });
    object(cluster, "ShardLayout", &name, &spec)
}

/// All that [`source`] names.
pub(crate) fn s3_secret(s3: &S3Server) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s3"}, "stringData": {
        "AWS_ACCESS_KEY_ID": S3Server::KEY, "AWS_SECRET_ACCESS_KEY": S3Server::KEY,
        "ca.crt": std::fs::read_to_string(&s3.ca).unwrap(), "key": format!("{:064x}", std::process::id())
    }})
}

/// The namespace with its Secret, the cluster and its schedule.
pub(crate) fn base(cluster: &Cluster<'_>, s3: &S3Server, restore_from: &Value) -> Vec<Value> {
    let core = |kind: &str, name: &str| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}});
    let mut namespace = core("Namespace", &cluster.namespace);
    namespace["metadata"]["labels"] = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    let mut quota = core("ResourceQuota", "memory");
    quota["spec"] = json!({"hard": {"limits.memory": "16Gi"}});
    let spec = json!({
        "members": 3, "version": crate::fixtures::VERSION, "storage": {"size": "1Gi"}, "restoreFrom": restore_from,
        "podTemplate": {"resources": resources()}
    });
    let mut schedule = source(s3);
    schedule["clusterRef"] = json!({"name": cluster.name});
    schedule["allKeyspaces"] = true.into();
    schedule["continuous"] = true.into();
    schedule["cron"] = "30 2 * * *".into();
    schedule["timeZone"] = "Asia/Kolkata".into();
    vec![
        namespace,
        s3_secret(s3),
        quota,
        core("ServiceAccount", "backups"),
        object(cluster, "RaftCluster", &cluster.name, &spec),
        object(cluster, "RaftBackupSchedule", "nightly", &schedule),
    ]
}

fn resources() -> Value {
    json!({"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "1Gi"}})
}

pub(crate) fn source(s3: &S3Server) -> Value {
    let bucket = json!({"bucket": S3Server::BUCKET, "endpoint": s3.endpoint, "secretName": "s3", "caSecretName": "s3"});
    json!({
        "storage": {"s3": bucket, "keySecretName": "s3"},
        "podTemplate": {"serviceAccountName": "backups", "resources": resources()}
    })
}

/// etcdctl at a tenant's port. The cluster's certificate is no user there.
fn client(cluster: &Cluster<'_>, address: &str, tenant: u32) -> Command {
    let etcdctl = cluster.testbed.etcdctl(&format!("https://{address}:{}", port(tenant)));
    let mut etcdctl = with_files(etcdctl.unwrap(), cluster.files.as_ref().unwrap());
    etcdctl.args([ANY_HOST, "--dial-timeout=20s", "--command-timeout=20s"]);
    etcdctl
}

fn login(tenant: u32) -> String {
    format!("--user=reader:of-{tenant}")
}

/// Gives a tenant users, of which the backup knows no password, and keys.
fn fill(cluster: &Cluster<'_>, address: &str, tenant: u32) -> Keyspace {
    cluster.wait_layout(&format!("t{tenant}"), shards(tenant));
    let client = || client(cluster, address, tenant);
    insist("the port serves", || run(client().args(ALL)));
    for line in [
        &format!("user add root:root-{tenant}"),
        &format!("user add reader:of-{tenant}"),
        "role add root",
        "role add reader",
        "user grant-role root root",
        "user grant-role reader reader",
        "role grant-permission reader read / --prefix",
        "auth enable",
    ] {
        run(client().args(line.split(' '))).unwrap();
    }
    let puts: String = (0..KEYS)
        .map(|key| format!("put /{key:03} {key}-of-{tenant}\n"))
        .collect();
    let root = format!("--user=root:root-{tenant}");
    insist("a transaction", || {
        run_with_input(client().args(["txn", &root]), &format!("\n{puts}\n\n"))
    });
    read(cluster, address, tenant, tenant)
}

/// The first successful response, to the reader of tenant `owner`.
fn read(cluster: &Cluster<'_>, address: &str, tenant: u32, owner: u32) -> Keyspace {
    let args = ["get", "/", "--prefix", "--write-out=json", &login(owner)];
    let found = Keyspace::of(&insist("a read", || run(client(cluster, address, tenant).args(args))));
    assert_eq!(found.keys.len(), KEYS, "t{tenant}");
    found
}

fn wait_covered(cluster: &Cluster<'_>) -> Value {
    cluster.wait_object(SCHEDULE, "covers all keyspaces", |found| {
        let holds = |kind| condition_of(found, kind).is_some_and(|(status, ..)| status == "True");
        let status = &found["status"];
        let covers = holds("Ready") && holds("KeyspacesCovered") && status["nextBackupAt"].is_string();
        covers.then(|| status.clone()).ok_or_else(|| status.to_string())
    })
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn ten_tenants_come_back_from_s3_by_one_apply_after_their_namespace_was_deleted() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let s3 = testbed.s3_server().unwrap();
    let mut cluster = Cluster::named(&testbed, "whole");
    apply(&cluster, base(&cluster, &s3, &Value::Null));
    cluster.wait_ready(3, CHANGE_LIMIT);
    cluster.files = Some(cluster.client_files());
    let first = wait_covered(&cluster);
    assert!(
        first["nextBackupAt"].as_str().unwrap().ends_with("T21:00:00Z"),
        "{first}"
    );

    // All tenants come after the schedule's full backup.
    apply(&cluster, (0..TENANTS).map(|tenant| layout(&cluster, tenant)));
    write(&cluster, "of-default");
    let (address, default) = (cluster.address(), Keyspace::read(&cluster));
    let before: Vec<Keyspace> = (0..TENANTS).map(|tenant| fill(&cluster, &address, tenant)).collect();
    let mut refused = source(&s3);
    refused["clusterRef"] = json!({"name": cluster.name});
    apply(&cluster, [object(&cluster, "RaftRestore", "refused", &refused)]);
    wait_phase(&cluster, "raftrestore/refused", "Failed");
    for (tenant, keyspace) in before.iter().enumerate() {
        let revision = keyspace.keys[0]["mod_revision"].as_i64().unwrap();
        wait_saved(&cluster, &s3, &format!("t{tenant}"), revision);
    }
    wait_saved(&cluster, &s3, "default", default.revision);
    cluster.wait_object(SCHEDULE, "has a longer window", |found| {
        let window = &found["status"]["restorable"];
        let is_longer = window["from"].is_string() && window["until"].as_str() > first["restorable"]["until"].as_str();
        is_longer.then_some(()).ok_or_else(|| window.to_string())
    });
    wait_covered(&cluster);

    kubectl(&testbed, &["delete", "namespace", &cluster.namespace, "--timeout=240s"]);
    let begun = Instant::now();
    // Only the backup knows the layouts of the other tenants.
    let declared = (0..TENANTS / 2).map(|tenant| layout(&cluster, tenant));
    apply(&cluster, base(&cluster, &s3, &source(&s3)).into_iter().chain(declared));
    cluster.wait_object("pod/whole-0", "exists", |_| Ok(()));
    cluster.files = Some(cluster.client_files());
    // Asked from before the bootstrap on, so an empty response would come first.
    Keyspace::read(&cluster).assert_same_keys(&default);
    cluster.wait_ready(3, CHANGE_LIMIT);
    println!(
        "{TENANTS} tenants are back after {:.1} s",
        begun.elapsed().as_secs_f64()
    );
    // The Service has only the ports of declared layouts.
    let address = cluster.kubectl(&["get", "pod", "whole-0", "-o=jsonpath={.status.podIP}"]);
    for (tenant, before) in (0..TENANTS).zip(&before) {
        read(&cluster, &address, tenant, tenant).assert_same_keys(before);
        let denied = run(client(&cluster, &address, tenant).args(["put", "/k", "v", &login(tenant)]));
        assert!(denied.unwrap_err().to_string().contains("permission denied"));
    }
    assert_layouts(&cluster, &address);
    wait_covered(&cluster);

    // One more tenant starts from the backup of another.
    let mut copy = layout(&cluster, TENANTS);
    copy["spec"]["restoreFrom"] = source(&s3);
    copy["spec"]["restoreFrom"]["savedKeyspace"] = "t1".into();
    apply(&cluster, [copy]);
    read(&cluster, &address, TENANTS, 1).assert_same_keys(&before[1]);
    cluster.wait_layout(&format!("t{TENANTS}"), shards(TENANTS));
    cluster.delete();
}

fn put(cluster: &Cluster<'_>, tenant: u32, value: &str) -> i64 {
    cluster.wait_layout(&format!("t{tenant}"), shards(tenant));
    let args = ["put", "/k", value, "--write-out=json"];
    let response = insist("a put", || run(client(cluster, &cluster.address(), tenant).args(args)));
    serde_json::from_str::<Value>(&response).unwrap()["header"]["revision"]
        .as_i64()
        .unwrap()
}

fn wait_degraded(cluster: &Cluster<'_>, object: &str, reason: &str) -> String {
    cluster.wait_object(object, reason, |found| {
        let degraded = condition_of(found, "Degraded").filter(|(status, its, _)| status == "True" && its == reason);
        degraded
            .map(|(.., message)| message)
            .ok_or_else(|| found["status"].to_string())
    })
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn long_a_rehearsal_in_the_same_folder_is_never_restored_unasked() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let s3 = testbed.s3_server().unwrap();
    let declare = |cluster: &Cluster<'_>, restore_from: &Value, tenants: u32| {
        let layouts = (0..tenants).map(|tenant| layout(cluster, tenant));
        apply(cluster, base(cluster, &s3, restore_from).into_iter().chain(layouts));
    };
    let start = |name: &str, restore_from: &Value| {
        let mut cluster = Cluster::named(&testbed, name);
        declare(&cluster, restore_from, 3);
        cluster.wait_ready(3, CHANGE_LIMIT);
        cluster.files = Some(cluster.client_files());
        for tenant in 0..3 {
            cluster.wait_layout(&format!("t{tenant}"), shards(tenant));
        }
        wait_covered(&cluster);
        cluster
    };
    let write = |cluster: &Cluster<'_>, tenant: u32, value: &str| {
        wait_saved(cluster, &s3, &format!("t{tenant}"), put(cluster, tenant, value));
    };
    let delete =
        |cluster: &Cluster<'_>| kubectl(&testbed, &["delete", "namespace", &cluster.namespace, "--timeout=240s"]);

    let production = start("production", &Value::Null);
    let id = production.status()["status"]["clusterId"].as_str().unwrap().to_owned();
    let copy = start("rehearsal", &source(&s3));
    for (cluster, value) in [(&production, "production"), (&copy, "rehearsal")] {
        (0..3).for_each(|tenant| write(cluster, tenant, value));
    }
    for cluster in [&production, &copy] {
        println!("{}", wait_degraded(cluster, SCHEDULE, "SharedLocation"));
    }
    delete(&copy);
    write(&production, 1, "production's last");
    // A layout is deleted by mistake, and the index follows.
    let indexes = || {
        s3.request(&testbed, "GET", "?prefix=_cluster%2F0")
            .unwrap()
            .matches("<Key>")
            .count()
    };
    let purged = production.kubectl(&["get", "shardlayout/t2", "-o=jsonpath={.status.tenantUID}"]);
    let before = indexes();
    production.edit_object(
        "shardlayout/t2",
        &json!({"deletionPolicy": "Delete", "deletionGraceSeconds": 0}),
    );
    production.kubectl(&["delete", "shardlayout", "t2", "--timeout=120s"]);
    wait_until("the index changes", CHANGE_LIMIT, || {
        (indexes() > before).then_some(()).ok_or(String::new())
    })
    .unwrap();
    delete(&production);

    // The last tenant has never had a backup.
    let mut restored = Cluster::named(&testbed, "restored");
    declare(&restored, &source(&s3), 4);
    let refusal = wait_degraded(&restored, "raftcluster/restored", "RestoreFailed");
    println!("{refusal}");
    assert!(refusal.contains(&format!("The oldest is first: {id}")), "{refusal}");
    restored.edit(&json!({"restoreFrom": {"history": id}}));
    restored.wait_ready(3, CHANGE_LIMIT);
    restored.files = Some(restored.client_files());
    wait_degraded(&restored, "shardlayout/t2", "RestoreFailed");
    restored.edit_object("shardlayout/t2", &json!({"tenantUID": purged}));
    for (tenant, value) in (0..).zip(["production", "production's last", "production"]) {
        let args = ["get", "/k", "--print-value-only"];
        let found = insist("a read", || {
            run(client(&restored, &restored.address(), tenant).args(args))
        });
        assert_eq!(found.trim(), value, "t{tenant}");
    }
    let named = restored.kubectl(&["get", "raftrestore/restored-cluster", "-o=jsonpath={.status.history}"]);
    assert_eq!(named, id);
    println!("{}", wait_degraded(&restored, "shardlayout/t3", "RestoreFailed"));
    wait_covered_but_for(&restored, "t3");
    delete(&restored);
}

/// Waits until the schedule works, and has saved all other keyspaces.
fn wait_covered_but_for(cluster: &Cluster<'_>, keyspace: &str) {
    cluster.wait_object(SCHEDULE, "saves the other keyspaces", |found| {
        let is_ready = condition_of(found, "Ready").is_some_and(|(status, ..)| status == "True");
        let unsaved = condition_of(found, "KeyspacesCovered").map(|(.., message)| message);
        let lacks_one = unsaved.is_some_and(|unsaved| unsaved.contains(&format!("backup: {keyspace};")));
        (is_ready && lacks_one)
            .then_some(())
            .ok_or_else(|| found["status"].to_string())
    });
}

/// Waits until the bucket has a manifest that reaches a revision.
pub(crate) fn wait_saved(cluster: &Cluster<'_>, s3: &S3Server, keyspace: &str, revision: i64) {
    wait_until(&format!("{keyspace} is saved up to {revision}"), CHANGE_LIMIT, || {
        let listed = s3
            .request(cluster.testbed, "GET", &format!("?prefix={keyspace}"))
            .map_err(|error| error.to_string())?;
        let directories = listed
            .split("<Key>")
            .filter_map(|entry| entry.split_once("/manifest.json"));
        let mut ends = directories
            .filter_map(|(directory, _)| directory.rsplit('/').next()?.split('-').take(2).last()?.parse().ok());
        ends.any(|end: i64| end >= revision)
            .then_some(())
            .ok_or_else(|| listed.clone())
    })
    .unwrap();
}

fn admin_get(cluster: &Cluster<'_>, url: &str) -> Value {
    serde_json::from_str(&cluster.read_admin(url)).unwrap()
}

/// Members of five that share the sequencer and a data shard. The sequencer's three have more replicas than there are shards.
fn majority_of_sequencer_and_shard(cluster: &Cluster<'_>) -> Vec<String> {
    let mut holders: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for member in (0..5).map(|ordinal| format!("{}-{ordinal}", cluster.name)) {
        let address = cluster.kubectl(&["get", "pod", &member, "-o=jsonpath={.status.podIP}"]);
        let status = admin_get(cluster, &format!("http://{address}:2381/v1/status"));
        let votes = |replica: &&Value| replica["voters"].as_array().unwrap().contains(&status["memberId"]);
        let replicas = status["shards"].as_array().unwrap().iter().filter(votes);
        if replicas.clone().any(|replica| replica["kind"] == "Sequencer") {
            for replica in replicas.filter(|replica| replica["kind"] == "Data") {
                holders
                    .entry(replica["id"].as_u64().unwrap())
                    .or_default()
                    .push(member.clone());
            }
        }
    }
    holders.into_values().max_by_key(Vec::len).unwrap()
}

fn assert_layouts(cluster: &Cluster<'_>, member: &str) {
    for tenant in 0..TENANTS {
        let spec = &layout(cluster, tenant)["spec"];
        let wanted = json!([spec["shards"], spec["partitioning"], 64 << 20]);
        wait_until("the tenant has its layout", CHANGE_LIMIT, || {
            let all = admin_get(cluster, &format!("https://{member}:2381/v1/keyspaces"));
            let mut all = all["keyspaces"].as_array().unwrap().iter();
            let found = all.find(|found| found["name"] == spec["keyspace"]).unwrap();
            let found = json!([found["currentShards"], found["partitioning"], found["quotaBytes"]]);
            (found == wanted).then_some(()).ok_or_else(|| found.to_string())
        })
        .unwrap();
    }
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn shards_that_have_lost_their_majority_go_on_while_the_cluster_has_its_quorum() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "partly", 5);
    let before = write_four_shards(&cluster, 3);
    let id = cluster.status()["status"]["clusterId"].clone();

    let lost = lose(&cluster, || majority_of_sequencer_and_shard(&cluster)[..2].to_vec());
    run(cluster.client().args(ALL).arg("--command-timeout=3s")).unwrap_err();

    let spec = json!({"clusterRef": {"name": "partly"}, "lost": lost});
    apply(&cluster, [object(&cluster, "RaftRecovery", "shards", &spec)]);
    let offer = wait_phase(&cluster, "raftrecovery/shards", "AwaitsConsent");
    println!("may be lost: {}", offer["mayBeLost"]);
    assert!(cluster.kubectl(&["get", "raftrecoveries"]).contains("partly"));
    cluster.edit_object("raftrecovery/shards", &json!({"consent": offer["consent"]}));
    wait_phase(&cluster, "raftrecovery/shards", "Recovered");
    Keyspace::read(&cluster).assert_same_keys(&before);
    write(&cluster, "later");
    assert!(Keyspace::read(&cluster).revision > JUMP);
    cluster.wait_ready(5, CHANGE_LIMIT);
    cluster.wait_layout("partly", 4);
    assert_eq!(cluster.status()["status"]["clusterId"], id);
    cluster.delete();
}

fn write_four_shards(cluster: &Cluster<'_>, replicas: u32) -> Keyspace {
    let spec = json!({"clusterRef": {"name": cluster.name}, "shards": 4, "replicas": replicas, "partitioning": {"range": {
        "splitKeys": ["/orders/025", "/orders/050", "/orders/075"]
    }}});
    write(cluster, "acknowledged");
    let before = Keyspace::read(cluster);
    // After the writes: every replica of a shard that was split off has them.
    apply(cluster, [object(cluster, "ShardLayout", &cluster.name, &spec)]);
    cluster.wait_layout(&cluster.name, 4);
    before
}

/// Deletes the chosen members with their volumes, before the operator can replace one.
fn lose(cluster: &Cluster<'_>, choose: impl FnOnce() -> Vec<String>) -> Vec<String> {
    cluster.edit(&json!({"paused": true}));
    cluster.wait_condition("Progressing", "False", "Paused", CHANGE_LIMIT);
    let lost = choose();
    let mut delete = vec!["delete", "pod", "--grace-period=1", "--timeout=120s"];
    for member in &lost {
        cluster.kubectl(&["delete", "pvc", &format!("data-{member}"), "--wait=false"]);
        delete.push(member);
    }
    cluster.kubectl(&delete);
    cluster.edit(&json!({"paused": false}));
    println!(
        "{}",
        cluster.wait_condition("QuorumHealthy", "False", "QuorumLost", CHANGE_LIMIT)
    );
    lost
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn all_survivors_go_on_if_none_has_all_shards() {
    lose_most_voters(7, 7);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e --release"]
fn long_all_survivors_of_twelve_members_go_on_without_three_voters() {
    lose_most_voters(12, 5);
}

fn lose_most_voters(members: u32, voters: usize) {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, &format!("voters{members}"), members);
    // More replicas than lost members.
    let before = write_four_shards(&cluster, 5);
    let names = cluster.wait_object(
        &format!("raftcluster/{}", cluster.name),
        "has spread its shards",
        |found| {
            let all = found["status"]["members"].as_array().unwrap();
            // The role `Leader` is that of the first shard, and says nothing about a vote.
            let first = format!("{}-0", cluster.name);
            let address = cluster.kubectl(&["get", "pod", &first, "-o=jsonpath={.status.podIP}"]);
            let status = admin_get(&cluster, &format!("http://{address}:2381/v1/status"));
            let ids = status["shards"][0]["voters"].as_array().unwrap();
            let voting = all.iter().filter(|member| ids.contains(&member["memberId"]));
            let names: Vec<_> = voting
                .map(|member| member["name"].as_str().unwrap().to_owned())
                .collect();
            let counts: Vec<_> = cluster.replicas().into_iter().map(|(_, count)| count).collect();
            let is_spread = counts.iter().sum::<u64>() == 25 && counts.iter().all(|count| *count < 5);
            (is_spread && names.len() == voters)
                .then_some(names)
                .ok_or(format!("{all:?}"))
        },
    );
    let survivor = cluster.member_id(&names[voters - 1]);
    let lost = lose(&cluster, || names[..=voters / 2].to_vec());

    let spec = json!({"clusterRef": {"name": cluster.name}, "lost": lost});
    apply(&cluster, [object(&cluster, "RaftRecovery", "all", &spec)]);
    let offer = wait_phase(&cluster, "raftrecovery/all", "AwaitsConsent");
    println!("may be lost: {}", offer["mayBeLost"]);
    assert!(
        offer["consent"].as_str().unwrap().starts_with("all survivors"),
        "{offer}"
    );
    cluster.edit_object("raftrecovery/all", &json!({"consent": offer["consent"]}));
    let done = wait_phase(&cluster, "raftrecovery/all", "Recovered");
    cluster.wait_ready(members, CHANGE_LIMIT);
    cluster.wait_layout(&cluster.name, 4);
    Keyspace::read(&cluster).assert_same_keys(&before);
    write(&cluster, "later");
    assert_eq!(
        cluster.status()["status"]["clusterId"],
        done["decision"]["nextClusterId"]
    );
    assert_eq!(cluster.member_id(&names[voters - 1]), survivor);
    cluster.delete();
}
