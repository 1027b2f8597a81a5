//! Teams get their etcd from a pool, as docs/use/claims.md and docs/operate/pools.md say.

mod access;

use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, Instant};

use althing_harness::command::{run, run_with_input, wait_until};
use althing_harness::testbed::{S3Server, Testbed};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::fixtures::{
    CHANGE_LIMIT, Cluster, VERSION, cli, end_operator_lease, insist, install_operator, kubectl, replace_operator_pods,
    testbed,
};
use crate::l_hosted::ENTRIES;
use crate::l_migration::Apiserver;
use crate::l_orderly_stop::start_apiserver;
use crate::l_tenants::{address, client};
use crate::m_whole_cluster::{apply, object, s3_secret, wait_saved};
use crate::moved_backups::{FOLDER, rfc_3339, storage};

const POOL: &str = "raftclusterpool/pool";
/// The claim whose Secret [`start_apiserver`] mounts.
const CLAIM: &str = "t0-keyspace";
const DRAIN_LIMIT: Duration = Duration::from_secs(900);

/// The platform's namespace with its pool, whose quotas fit the bed's volumes.
fn pool<'a>(testbed: &'a Testbed, s3: &S3Server, name: &str, per_cluster: usize, clusters: [usize; 2]) -> Cluster<'a> {
    let platform = Cluster::named(testbed, name);
    let resources = json!({"requests": {"memory": "128Mi"}, "limits": {"memory": "1Gi"}});
    let template = json!({
        "version": VERSION, "storage": {"size": "3Gi"}, "backup": {"storage": storage(s3)}, "podTemplate": {"resources": resources},
    });
    let spec = json!({
        "template": template, "allowedNamespaces": {"selector": {"matchLabels": {"etcd": name}}},
        "tenants": {"quota": "16Mi", "maxQuota": "32Mi", "perCluster": per_cluster},
        "minClusters": clusters[0], "maxClusters": clusters[1],
    });
    kubectl(testbed, &["create", "namespace", &platform.namespace]);
    apply(
        &platform,
        [s3_secret(s3), object(&platform, "RaftClusterPool", "pool", &spec)],
    );
    platform
}

/// A namespace in which the user of the same name has the role `edit`.
struct Team<'a> {
    home: Cluster<'a>,
    platform: &'a Cluster<'a>,
}

impl<'a> Team<'a> {
    fn new(platform: &'a Cluster<'a>, name: &str) -> Self {
        let home = Cluster::named(platform.testbed, &format!("{}-{name}", platform.name));
        kubectl(home.testbed, &["create", "namespace", &home.namespace]);
        kubectl(
            home.testbed,
            &[
                "label",
                "namespace",
                &home.namespace,
                &format!("etcd={}", platform.name),
            ],
        );
        home.kubectl(&[
            "create",
            "rolebinding",
            "team",
            "--clusterrole=edit",
            "--user",
            &home.namespace,
        ]);
        Self { home, platform }
    }

    fn kubectl(&self) -> Command {
        let mut kubectl = self.home.testbed.kubectl().unwrap();
        kubectl.args(["--as", &self.home.namespace, "--namespace", &self.home.namespace]);
        kubectl
    }

    fn claim(&self, names: impl IntoIterator<Item = String>) {
        let pool = &self.platform.namespace;
        let five_lines = |name| {
            format!(
                "apiVersion: althing.dev/v1alpha1\nkind: KeyspaceClaim\nmetadata: {{name: {name}}}\nspec:\n  poolRef: {{namespace: {pool}, name: pool}}\n"
            )
        };
        let manifest = Vec::from_iter(names.into_iter().map(five_lines)).join("---\n");
        run_with_input(self.kubectl().args(["apply", "-f", "-"]), &manifest).unwrap();
    }

    /// Returns the claim's status when it has the reason.
    fn edit(&self, spec: &Value, reason: &str) -> Value {
        let patch = json!({"spec": spec}).to_string();
        run(self
            .kubectl()
            .args(["patch", "keyspaceclaim", CLAIM, "--type=merge", "--patch", &patch]))
        .unwrap();
        self.wait(reason)
    }

    fn wait(&self, reason: &str) -> Value {
        self.home.wait_reason(&format!("keyspaceclaim/{CLAIM}"), reason)
    }

    fn files(&self) -> TempDir {
        self.home.secret_files(CLAIM, &ENTRIES)
    }

    /// Sends a command to a layout's Service.
    fn etcdctl(&self, status: &Value, files: &TempDir, line: &str) -> althing_harness::Result<String> {
        let address = address(self.platform, status["layout"].as_str().unwrap());
        run(client(self.platform, &address, files)
            .arg("--command-timeout=3s")
            .args(line.split(' ')))
    }

    fn wait_refused(&self, status: &Value, files: &TempDir) {
        wait_until("the former certificate is refused", CHANGE_LIMIT, || {
            self.etcdctl(status, files, "get k").map_or(Ok(()), Err)
        })
        .unwrap();
    }

    /// The data of its Secrets, by their names.
    fn secrets(&self) -> BTreeMap<String, Value> {
        let all = self
            .home
            .testbed
            .get(&["secrets", "--namespace", &self.home.namespace])
            .unwrap();
        let entry = |one: &Value| (one["metadata"]["name"].to_string(), one["data"].clone());
        all["items"].as_array().unwrap().iter().map(entry).collect()
    }
}

fn why(place: &Cluster<'_>, object: &str) -> String {
    let mut why = place.testbed.command(cli()).unwrap();
    run(why.args(["why", object, "--kube", "--namespace", &place.namespace])).unwrap()
}

fn delete_namespaces(places: &[&Cluster<'_>]) {
    for place in places {
        kubectl(
            place.testbed,
            &["delete", "namespace", &place.namespace, "--wait=false"],
        );
    }
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_user_with_edit_in_one_namespace_claims_an_etcd_rolls_it_back_and_undoes_its_deletion() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let s3 = testbed.s3_server().unwrap();
    let platform = pool(&testbed, &s3, "claims", 10, [1, 1]);
    let [team, other] = ["blue", "green"].map(|name| Team::new(&platform, name));
    platform.wait_reason(POOL, "AsDeclared");
    let began = Instant::now();
    team.claim([CLAIM.to_owned()]);
    team.home
        .wait_object(&format!("secret/{CLAIM}"), "is there", |_| Ok(()));
    println!("five lines have given a Secret in {:.1?}", began.elapsed());
    let status = team.wait("AsDeclared");
    assert!(why(&team.home, &format!("keyspaceclaim/{CLAIM}")).contains("Ready is True"));

    // Nothing of it reaches the pool or a neighbour, and a Secret of the neighbour's own is not overwritten.
    other
        .home
        .kubectl(&["create", "secret", "generic", CLAIM, "--from-literal=own=1"]);
    other.claim([CLAIM.to_owned()]);
    other.wait("DeliveryRefused");
    other.home.kubectl(&["delete", "secret", CLAIM]);
    let neighbour = other.wait("AsDeclared");
    insist("a put", || other.etcdctl(&neighbour, &other.files(), "put k green"));
    access::check(&team, &other);
    let files = team.files();
    assert_eq!(team.edit(&json!({"quota": "32Mi"}), "AsDeclared")["quota"], "32Mi");

    let apiserver = Apiserver {
        url: start_apiserver(&team.home),
    };
    assert!(apiserver.lists() > 40.0);
    let etcdctl = |files: &TempDir, line: &str| insist(line, || team.etcdctl(&status, files, line));
    etcdctl(&files, "put k before");
    std::thread::sleep(Duration::from_secs(6));
    let time = rfc_3339(Instant::now());
    std::thread::sleep(Duration::from_secs(2));
    etcdctl(&files, "put k after");
    team.home
        .wait_object(&format!("keyspaceclaim/{CLAIM}"), "is saved", |claim| {
            let window = &claim["status"]["restorable"];
            (window["until"].as_str() > Some(&time))
                .then_some(())
                .ok_or(window.to_string())
        });
    assert_eq!(
        team.edit(&json!({"rollbackTo": time}), "AsDeclared")["rollback"]["phase"],
        "Complete"
    );
    assert_eq!(etcdctl(&files, "get k --print-value-only").trim(), "before");
    assert!(apiserver.lists() > 40.0);
    team.home.kubectl(&["delete", "pod", "apiserver"]);

    team.edit(&json!({"revokedAt": "now"}), "AsDeclared");
    team.wait_refused(&status, &files);
    let files = team.files();
    etcdctl(&files, "put k kept");
    run(team.kubectl().args(["delete", "keyspaceclaim", CLAIM])).unwrap();
    team.wait_refused(&status, &files);
    team.claim([CLAIM.to_owned()]);
    assert_eq!(team.wait("AsDeclared")["tenantUID"], status["tenantUID"]);
    assert_eq!(etcdctl(&team.files(), "get k --print-value-only").trim(), "kept");
    assert_eq!(
        other
            .etcdctl(&neighbour, &other.files(), "get k --print-value-only")
            .unwrap()
            .trim(),
        "green"
    );

    // A namespace of the same name is a stranger, until the tenant is gone.
    other.edit(&json!({"deletionGraceSeconds": 0}), "AsDeclared");
    for gone in [&team, &other] {
        kubectl(
            &testbed,
            &["delete", "namespace", &gone.home.namespace, "--timeout=120s"],
        );
    }
    let [team, other] = ["blue", "green"].map(|name| Team::new(&platform, name));
    [&team, &other].iter().for_each(|again| again.claim([CLAIM.to_owned()]));
    team.wait("NamespaceDiffers");
    let empty = other.wait("AsDeclared");
    assert_eq!(
        insist("a get", || other.etcdctl(&empty, &other.files(), "get k")).trim(),
        ""
    );
    assert_eq!(team.secrets(), BTreeMap::new());
    delete_namespaces(&[&team.home, &other.home, &platform]);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn after_a_total_loss_one_order_brings_the_claims_of_two_clusters_back_in_one() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let s3 = testbed.s3_server().unwrap();
    let platform = pool(&testbed, &s3, "loss", 10, [2, 2]);
    platform.wait_reason(POOL, "AsDeclared");
    let claimed = |reason: &str| {
        ["blue", "green"].map(|name| {
            let team = Team::new(&platform, name);
            team.claim([CLAIM.to_owned()]);
            let status = team.wait(reason);
            (team, status)
        })
    };
    let before = claimed("AsDeclared");
    assert_ne!(before[0].1["cluster"], before[1].1["cluster"]);
    for (team, status) in &before {
        let put = format!("put k {} --write-out=json", team.home.name);
        let written: Value = serde_json::from_str(&insist(&put, || team.etcdctl(status, &team.files(), &put))).unwrap();
        let folder = format!("{FOLDER}%2F{}%2F", status["layout"].as_str().unwrap());
        wait_saved(&platform, &s3, &folder, written["header"]["revision"].as_i64().unwrap());
    }
    for place in [&platform, &before[0].0.home, &before[1].0.home] {
        kubectl(&testbed, &["delete", "namespace", &place.namespace, "--timeout=180s"]);
    }

    pool(&testbed, &s3, "loss", 10, [1, 1]);
    let after = claimed("HomeElsewhere");
    platform.edit_object(POOL, &json!({"drain": ["pool-1"]}));
    platform.kubectl(&["wait", "raftcluster/pool-1", "--for=delete", "--timeout=240s"]);
    for (team, _) in &after {
        assert_eq!(team.wait("HomeElsewhere")["cluster"], "pool-2");
    }
    let mut promote = testbed.command(cli()).unwrap();
    println!(
        "{}",
        run(promote.args([
            "promote",
            "pool",
            "--force",
            "--kube",
            "--namespace",
            &platform.namespace
        ]))
        .unwrap()
    );
    for ((team, _), (_, former)) in after.iter().zip(&before) {
        let status = team.wait("AsDeclared");
        let value = insist("a get", || {
            team.etcdctl(&status, &team.files(), "get k --print-value-only")
        });
        assert_eq!(
            (value.trim(), &status["tenantUID"]),
            (&*team.home.name, &former["tenantUID"])
        );
    }
    platform.wait_reason(POOL, "AsDeclared");
    delete_namespaces(&[&after[0].0.home, &after[1].0.home, &platform]);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn long_sixty_claims_fill_three_clusters_and_one_is_drained_under_writes_while_the_operator_is_killed() {
    const CLAIMS: usize = 60;
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let s3 = testbed.s3_server().unwrap();
    let platform = pool(&testbed, &s3, "drain", CLAIMS / 3, [1, 3]);
    let teams = ["blue", "green"].map(|name| Team::new(&platform, name));
    for team in &teams {
        team.claim([CLAIM.to_owned()]);
        assert_eq!(team.wait("AsDeclared")["cluster"], "pool-1");
    }
    let began = Instant::now();
    for team in &teams {
        team.claim((1..CLAIMS / 2).map(|number| format!("t{number}")));
    }
    let wait_all = |team: &Team<'_>| {
        team.home.kubectl(&[
            "wait",
            "keyspaceclaims",
            "--all",
            "--for=condition=Ready",
            "--timeout=400s",
        ])
    };
    teams.iter().map(wait_all).for_each(drop);
    println!("{CLAIMS} claims are ready after {:.0?}", began.elapsed());
    let loads = |status: &Value| {
        Vec::from_iter(
            status["clusters"]
                .as_array()
                .unwrap()
                .iter()
                .map(|one| one["tenants"].as_u64().unwrap()),
        )
    };
    assert_eq!(loads(&platform.wait_reason(POOL, "PoolFull")), [20; 3]);
    let apiservers = teams.each_ref().map(|team| Apiserver {
        url: start_apiserver(&team.home),
    });
    let (lists, secrets) = (
        apiservers.each_ref().map(Apiserver::lists),
        teams.each_ref().map(Team::secrets),
    );

    let to_move = |most: u64| {
        wait_until("tenants move", DRAIN_LIMIT, || {
            std::thread::sleep(Duration::from_secs(1));
            let status = testbed.get(&[POOL, "--namespace", &platform.namespace]).unwrap()["status"].take();
            let has_begun = status["clusters"].to_string().contains("pool-4");
            (has_begun && status["tenantsToMove"].as_u64() <= Some(most))
                .then_some(())
                .ok_or(status.to_string())
        })
        .unwrap();
    };
    let drain = || {
        let began = Instant::now();
        platform.edit_object(POOL, &json!({"drain": ["pool-1"]}));
        for left in [17, 8] {
            to_move(left);
            println!("{}", why(&platform, POOL));
            replace_operator_pods(&testbed);
            end_operator_lease(&testbed);
        }
        to_move(0);
        platform.kubectl(&["wait", "raftcluster/pool-1", "--for=delete", "--timeout=240s"]);
        println!("the cluster is drained and deleted after {:.0?}", began.elapsed());
    };
    let mut second = Vec::new();
    let first = apiservers[0].writes_during(|| second = apiservers[1].writes_during(drain));
    for (apiserver, (writes, lists)) in apiservers.iter().zip([first, second].into_iter().zip(lists)) {
        let (present, count) = (apiserver.written(), writes.len());
        let acknowledged = Vec::from_iter(writes.into_iter().flatten().map(|(_, write)| write));
        println!("{} of {count} writes were acknowledged", acknowledged.len());
        assert!(acknowledged.len() > count / 2);
        assert!(
            acknowledged
                .iter()
                .all(|(name, version)| present.get(name) == Some(version)),
            "a write is lost"
        );
        assert!(apiserver.lists() - lists < 1.0, "a cache was filled again");
    }
    teams.iter().map(wait_all).for_each(drop);
    assert!(teams.each_ref().map(Team::secrets) == secrets, "a Secret has changed");
    assert_eq!(loads(&platform.wait_reason(POOL, "PoolFull")), [20; 3]);
    delete_namespaces(&[&teams[0].home, &teams[1].home, &platform]);
}
