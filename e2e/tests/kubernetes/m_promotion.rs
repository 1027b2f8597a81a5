//! The same files serve on the first day, after a total loss, and at a second site, as docs/operate/kubernetes-backup.md says.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Instant;

use althing_harness::command::run;
use althing_harness::paths::checkout;
use althing_harness::testbed::{S3Server, Testbed};
use serde_json::{Value, json};

use crate::fixtures::{CHANGE_LIMIT, Cluster, VERSION, cli, condition_of, insist, install_operator, kubectl, testbed};
use crate::l_hosted::ENTRIES;
use crate::l_migration::Apiserver;
use crate::l_orderly_stop::start_apiserver;
use crate::l_tenants::{address, client, layout};
use crate::m_lost_data::{Keyspace, write};
use crate::m_whole_cluster::{apply, object, s3_secret, wait_saved};
use crate::moved_backups::{FOLDER, read, rfc_3339, storage};

const TENANTS: usize = 12;
const MOVED: usize = 4;

/// The clusters `cp` and `next` in one namespace.
struct Site<'a> {
    cp: Cluster<'a>,
    next: Cluster<'a>,
}

fn names() -> Vec<String> {
    (0..TENANTS).map(|tenant| format!("t{tenant}")).collect()
}

fn namespace(cluster: &Cluster<'_>, s3: &S3Server) -> [Value; 2] {
    let metadata = json!({"name": cluster.namespace});
    [
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}),
        s3_secret(s3),
    ]
}

fn declaration(cluster: &Cluster<'_>, storage: &Value) -> Value {
    let spec = json!({"members": 3, "version": VERSION, "storage": {"size": "1Gi"}, "backup": {"storage": storage}});
    object(cluster, "RaftCluster", &cluster.name, &spec)
}

fn promote(cluster: &Cluster<'_>, flags: &[&str]) -> althing_harness::Result<String> {
    let args = ["promote", &cluster.name, "--kube", "--namespace", &cluster.namespace];
    run(cluster.testbed.command(cli())?.args(args).args(flags))
}

fn uid(cluster: &Cluster<'_>, layout: &str) -> String {
    let status = &cluster.layout(layout)["status"];
    status["tenantUID"].as_str().unwrap().to_owned()
}

fn wait_standby(cluster: &Cluster<'_>, layout: &str) {
    cluster.wait_object(&format!("shardlayout/{layout}"), "follows its home", |found| {
        let is_standby = condition_of(found, "Ready").is_some_and(|(_, reason, _)| reason == "HomeElsewhere");
        let is_loaded = found["status"]["standbyLagSeconds"].is_number();
        (is_standby && is_loaded)
            .then_some(())
            .ok_or(found["status"].to_string())
    });
}

impl<'a> Site<'a> {
    fn new(testbed: &'a Testbed, namespace: &str) -> Self {
        let [cp, next] = ["cp", "next"].map(|name| Cluster {
            namespace: namespace.to_owned(),
            ..Cluster::named(testbed, name)
        });
        Self { cp, next }
    }

    /// The first `moved` layouts name `next`.
    fn apply_files(&self, s3: &S3Server, moved: usize) {
        let clusters = [&self.cp, &self.next].map(|cluster| declaration(cluster, &storage(s3)));
        let home = |tenant| if tenant < moved { &self.next } else { &self.cp };
        let layouts = (0..).zip(names()).map(|(tenant, name)| layout(home(tenant), &name));
        let objects = namespace(&self.cp, s3).into_iter().chain(clusters).chain(layouts);
        apply(&self.cp, objects);
    }

    fn wait_ready(&mut self) {
        for name in names() {
            self.cp.wait_layout(&name, 1);
        }
        for cluster in [&mut self.cp, &mut self.next] {
            cluster.wait_ready(3, CHANGE_LIMIT);
            cluster.files = Some(cluster.client_files());
        }
    }

    fn contents(&self) -> Vec<Keyspace> {
        let tenants = names().into_iter().map(|name| read(&self.cp, &name, ""));
        tenants.chain([&self.cp, &self.next].map(Keyspace::read)).collect()
    }

    /// Adds a key to each keyspace. Returns their contents when those are saved.
    fn write(&self, s3: &S3Server, key: &str) -> Vec<Keyspace> {
        for name in names() {
            let files = self.cp.secret_files(&format!("{name}-keyspace"), &ENTRIES);
            let (address, key) = (address(&self.cp, &name), format!("{name} {key}"));
            insist("a put", || {
                run(client(&self.cp, &address, &files).args(["put", &key, "v"]))
            });
        }
        for cluster in [&self.cp, &self.next] {
            write(cluster, &format!("{}-{key}", cluster.name));
        }
        let now = rfc_3339(Instant::now());
        let (written_at, contents) = (Instant::now(), self.contents());
        for (name, keyspace) in names().iter().zip(&contents) {
            wait_saved(&self.cp, s3, &format!("{FOLDER}%2F{name}%2F"), keyspace.revision);
        }
        for cluster in [&self.cp, &self.next] {
            let schedule = format!("raftbackupschedule/{}-cluster", cluster.name);
            cluster.wait_object(&schedule, "has saved all", |found| {
                let status = &found["status"];
                let is_saved = status["restorable"]["until"].as_str() > Some(&now);
                let is_sound = condition_of(found, "Degraded").is_some_and(|(is, ..)| is == "False");
                (is_saved && is_sound).then_some(()).ok_or(status.to_string())
            });
        }
        println!("all is reported as saved after {:.0?}", written_at.elapsed());
        contents
    }

    /// Promotes the site, and compares what comes back.
    fn recover(&mut self, saved: &[Keyspace], uids: &[String]) {
        for cluster in [&self.cp, &self.next] {
            cluster.wait_condition("Ready", "False", "HomeElsewhere", CHANGE_LIMIT);
        }
        let preview = promote(&self.cp, &[]).unwrap_err().to_string();
        assert!(preview.contains("nothing was changed"), "{preview}");
        assert!(self.cp.status()["spec"]["backup"]["promotion"].is_null());
        println!("{}", promote(&self.cp, &["--force"]).unwrap());
        let ordered = Instant::now();
        self.wait_ready();
        println!("{TENANTS} tenants serve {:.1?} after the order", ordered.elapsed());
        for (found, saved) in self.contents().iter().zip(saved) {
            found.assert_same_keys(saved);
        }
        assert_eq!(Vec::from_iter(names().iter().map(|name| uid(&self.cp, name))), uids);
    }

    fn destroy(&self) {
        let delete = ["delete", "namespace", &self.cp.namespace, "--timeout=240s"];
        kubectl(self.cp.testbed, &delete);
    }
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn the_same_files_and_one_order_bring_back_moved_tenants_and_stop_a_former_home() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let s3 = testbed.s3_server().unwrap();
    let mut site = Site::new(&testbed, "first-site");
    site.apply_files(&s3, 0);
    site.wait_ready();
    let uids = Vec::from_iter(names().iter().map(|name| uid(&site.cp, name)));
    site.write(&s3, "first");
    let migration = |name: &String| {
        let spec = json!({"layout": name, "toCluster": "next", "switch": "Automatic"});
        object(&site.cp, "KeyspaceMigration", name, &spec)
    };
    apply(&site.cp, names()[..MOVED].iter().map(migration));
    let wait = "wait keyspacemigrations --all --for=condition=Ready --timeout=300s";
    site.cp.kubectl(&Vec::from_iter(wait.split(' ')));
    // Only half of the moves have reached the files.
    site.apply_files(&s3, MOVED / 2);
    site.wait_ready();
    let saved = site.write(&s3, "moved");

    site.destroy();
    site.apply_files(&s3, MOVED / 2);
    site.recover(&saved, &uids);
    let saved = site.write(&s3, "recovered");

    let mut second = Site::new(&testbed, "second-site");
    second.apply_files(&s3, MOVED / 2);
    second.recover(&saved, &uids);
    for cluster in [&site.cp, &site.next] {
        cluster.wait_condition("Ready", "False", "HomeElsewhere", CHANGE_LIMIT);
    }
    for name in names() {
        wait_standby(&site.cp, &name);
    }
    second.write(&s3, "promoted");
    apply(&second.cp, [layout(&second.next, "new")]);
    second.cp.wait_layout("new", 1);
    site.destroy();
    second.destroy();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_kube_apiserver_is_promoted_to_a_second_site_and_back_and_loses_no_write() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let s3 = testbed.s3_server().unwrap();
    let [east, west] = ["east", "west"].map(|site| Site::new(&testbed, site).cp);
    let apply_files = |site: &Cluster<'_>| {
        let own = [declaration(site, &storage(&s3)), layout(site, "t0")];
        apply(site, namespace(site, &s3).into_iter().chain(own));
    };
    apply_files(&east);
    east.wait_layout("t0", 1);
    apply_files(&west);
    let mut apiserver = Apiserver {
        url: start_apiserver(&east),
    };
    let (tenant, mut acknowledged) = (uid(&east, "t0"), BTreeMap::new());
    for (home, standby) in [(&east, &west), (&west, &east)] {
        wait_standby(standby, "t0");
        apiserver.lists();
        let writes = apiserver.writes_during(|| {
            println!("{}", promote(standby, &["--planned"]).unwrap());
            println!("{}", insist("the home consents", || promote(home, &["--consent"])));
            let consented = Instant::now();
            standby.wait_reason("shardlayout/t0", "AsDeclared");
            println!("the standby serves {:.1?} after the consent", consented.elapsed());
            home.kubectl(&["delete", "pod,service", "apiserver"]);
        });
        let count = acknowledged.len();
        acknowledged.extend(writes.into_iter().flatten().map(|(_, version)| version));
        assert!(acknowledged.len() > count, "no write was acknowledged");
        apiserver.url = start_apiserver(standby);
        let found = apiserver.written();
        let lost = acknowledged
            .iter()
            .filter(|(name, version)| found.get(*name) != Some(version));
        assert_eq!(Vec::from_iter(lost), [], "of {} writes", acknowledged.len());
        assert_eq!(uid(standby, "t0"), tenant);
    }
    wait_standby(&west, "t0");
    println!("{} writes were acknowledged", acknowledged.len());
    kubectl(&testbed, &["delete", "namespace", "east", "west", "--timeout=240s"]);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn one_order_brings_back_the_tenants_of_a_location_that_a_release_has_written() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let (s3, unpacked) = (testbed.s3_server().unwrap(), tempfile::tempdir().unwrap());
    let archive = checkout().join("e2e/compat/releases/90313641/backups-moved-tenant.tar.gz");
    let listed = run(Command::new("tar").arg("-xvf").arg(archive).current_dir(&unpacked)).unwrap();
    for file in listed.lines().filter(|file| unpacked.path().join(file).is_file()) {
        if let Some(key) = file.splitn(3, '/').nth(2) {
            let is_damaged = key.starts_with("deleted/") && key.contains(".rows");
            for (file, folder) in [(file, "copy"), (if is_damaged { "served.json" } else { file }, FOLDER)] {
                s3.upload(&testbed, &unpacked.path().join(file), &format!("{folder}/{key}"))
                    .unwrap();
            }
        }
    }
    let (site, mut unencrypted) = (Site::new(&testbed, "released-site"), storage(&s3));
    unencrypted["keySecretName"].take();
    let (cp, objects) = (&site.cp, namespace(&site.cp, &s3));
    let mut layouts = ["moved", "deleted"].map(|name| layout(cp, name));
    // Its newest backup is damaged, and an order has stayed in its file.
    let mut sound = unencrypted.clone();
    sound["s3"]["folder"] = "copy".into();
    layouts[1]["spec"]["restoreFrom"] = json!({"storage": sound, "history": "00000000000000c1"});
    apply(
        cp,
        objects
            .into_iter()
            .chain([declaration(cp, &unencrypted)])
            .chain(layouts),
    );
    cp.wait_condition("Ready", "False", "HomeElsewhere", CHANGE_LIMIT);
    let refusal = promote(cp, &["--force"]).unwrap_err().to_string();
    assert!(refusal.contains("name one with --from"), "{refusal}");
    promote(cp, &["--force", "--from=00000000000000c1"]).unwrap();
    cp.wait_reason("shardlayout/deleted", "RestoreFailed");
    let (.., advice) = condition_of(&cp.layout("deleted"), "Ready").unwrap();
    let consent = advice
        .split([' ', ','])
        .find(|word| word.contains("restore-into="))
        .expect(&advice);
    assert_eq!(cp.kubectl(&["get", "raftrestores", "-o=name"]), "");
    cp.kubectl(&["annotate", "shardlayout/deleted", consent.trim_end_matches('.')]);
    let served: Value = serde_json::from_slice(&std::fs::read(unpacked.path().join("served.json")).unwrap()).unwrap();
    for name in ["moved", "deleted"] {
        cp.wait_layout(name, 1);
        let lines = served["contents"][name].as_array().unwrap().iter();
        let revision = |line: &Value| {
            line.as_str()?
                .split_once("modified ")?
                .1
                .split(',')
                .next()?
                .parse::<i64>()
                .ok()
        };
        let found = read(cp, name, "").keys;
        let found = Vec::from_iter(found.iter().map(|key| key["mod_revision"].as_i64().unwrap()));
        assert_eq!(found, Vec::from_iter(lines.filter_map(revision)), "{name}");
    }
    cp.wait_ready(3, CHANGE_LIMIT);
    site.destroy();
}
