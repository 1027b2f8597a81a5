//! Runs the runbooks' steps that delete or replace something, as the manual prints them, beside three tenants.

use althing_harness::command::{run, wait_until};
use althing_harness::testbed::layout::Node;
use althing_harness::tutorial::Tutorial;
use serde_json::Value;

use crate::a_quickstart::Terminal;
use crate::fixtures::{CHANGE_LIMIT, Cluster, OPERATOR_NAMESPACE, insist, install_operator, kubectl, testbed};
use crate::l_day_two::holder;
use crate::l_hosted::ENTRIES;
use crate::l_tenants::{address, client, layout};
use crate::m_whole_cluster::{apply, base};

/// `blue` has one replica.
const TENANTS: [&str; 3] = ["blue", "green", "events"];
const MAINTENANCE: &str = "docs/operate/maintenance.md";
const MEMBER_DOWN: &str = "docs/runbooks/AlthingMemberDown.md";

struct Platform<'a> {
    cluster: Cluster<'a>,
    terminal: Terminal<'a>,
}

fn blocks<const N: usize>(page: &str, first: &str, end: Option<&str>) -> [String; N] {
    Tutorial::read(page, first, end).unwrap().blocks.try_into().unwrap()
}

impl Platform<'_> {
    /// Runs blocks in one shell, with the manual's placeholders filled in.
    fn run(&self, blocks: &[&String], placeholders: &[(&str, &str)]) -> String {
        let common = [("NAMESPACE", self.cluster.namespace.as_str()), ("NAME", "orders")];
        let fill = |block: &&String| {
            let all = common.iter().chain(placeholders);
            all.fold((*block).clone(), |block, (word, value)| block.replace(word, value))
        };
        let steps = Tutorial {
            blocks: blocks.iter().map(fill).collect(),
            ..Tutorial::default()
        };
        self.terminal.follow(&steps)
    }

    /// Repeats a step until its output is as wanted.
    fn repeat(&self, block: &str, placeholders: &[(&str, &str)], is_done: impl Fn(&str) -> bool) -> String {
        let block = format!("set +e\n{block}true");
        let step = || {
            std::thread::sleep(std::time::Duration::from_secs(1));
            let printed = self.run(&[&block], placeholders);
            if is_done(&printed) { Ok(printed) } else { Err(printed) }
        };
        wait_until(&block, CHANGE_LIMIT, step).unwrap()
    }

    fn etcdctl(&self, tenant: &str, args: &[&str]) -> String {
        let files = self.cluster.secret_files(&format!("{tenant}-keyspace"), &ENTRIES);
        let address = address(&self.cluster, tenant);
        insist(tenant, || run(client(&self.cluster, &address, &files).args(args)))
    }

    fn assert_keys(&self, tenants: &[&str], key: &str) {
        for tenant in tenants {
            assert_eq!(
                self.etcdctl(tenant, &["get", key, "--print-value-only"]).trim(),
                *tenant
            );
        }
    }

    fn settle(&self) {
        self.cluster.wait_ready(3, CHANGE_LIMIT);
        self.assert_keys(&TENANTS, "/kept");
    }

    fn node_of(&self, pod: &str) -> Node {
        self.cluster.testbed.node_of(&self.cluster.namespace, pod).unwrap()
    }

    fn wait_replaced(&self, pod: &str, former_id: &str) {
        self.cluster
            .wait_object("raftcluster/orders", "has a new member", |found| {
                let members = found["status"]["members"].as_array().cloned().unwrap_or_default();
                let is_new = |one: &Value| one["name"] == pod && one["ready"] == true && one["memberId"] != former_id;
                members
                    .iter()
                    .any(is_new)
                    .then_some(())
                    .ok_or_else(|| found["status"].to_string())
            });
    }

    fn free_space(&self) {
        let [find, connect, delete, compact] =
            blocks(MAINTENANCE, "Free a tenant's space", Some("Automatic compaction"));
        self.run(
            &[&find, &connect, &delete, &compact],
            &[("KEYSPACE", "green"), ("PREFIX", "/junk/")],
        );
        assert_eq!(self.etcdctl("green", &["get", "/junk/k"]), "");
        self.assert_keys(&["blue", "events"], "/junk/k");
        self.etcdctl("events", &["get", "/kept", "--rev=2"]);
    }

    fn replace_holder(&self) {
        let [evacuate, check, delete, follow] =
            blocks(MAINTENANCE, "Replace a member", Some("Ask whether a member may go"));
        let pod = holder(&self.cluster);
        let (id, words) = (self.cluster.member_id(&pod), [("POD", pod.as_str())]);
        // The copy may move to a member on the same node.
        let last_copy = format!("{pod} has the only copy of blue");
        self.repeat(&check, &words, |told| told.contains(&last_copy));
        self.run(&[&evacuate], &words);
        self.repeat(&check, &words, |told| {
            told.contains("kubectl drain") && !told.contains(&last_copy)
        });
        self.run(&[&delete, &follow], &words);
        self.wait_replaced(&pod, &id);
    }

    /// Loses the node of the tenant's holder, and then that of another member.
    fn lose_nodes(&self) {
        let testbed = self.cluster.testbed;
        let [taint, ask, delete, forget] = blocks(MEMBER_DOWN, "A lost node", None);
        for is_holder in [true, false] {
            let holder = holder(&self.cluster);
            let nodes = self.cluster.three().map(|pod| self.node_of(&pod));
            let is_alone = |pod: &String| nodes.iter().filter(|node| **node == self.node_of(pod)).count() == 1;
            let mut members = self.cluster.three().into_iter();
            let pod = members
                .find(|pod| (*pod == holder) == is_holder && is_alone(pod))
                .unwrap();
            let (node, id) = (self.node_of(&pod), self.cluster.member_id(&pod));
            let name = node.to_string();
            let words = [("POD", pod.as_str()), ("NODE", name.as_str())];
            // The operator must not be lost with the node.
            kubectl(testbed, &["cordon", &name]);
            let there = format!("--field-selector=spec.nodeName={name}");
            testbed
                .kubectl_in(OPERATOR_NAMESPACE, &["delete", "pods", &there])
                .unwrap();
            let partition = testbed.partition(node).unwrap();
            let command = format!("kubectl delete pvc data-{pod}");
            if is_holder {
                let told = self.repeat(&ask, &words, |told| told.contains("Keep its claim"));
                assert!(told.contains("keyspace blue") && !told.contains(&command), "{told}");
                self.run(&[&taint], &words);
            } else {
                self.repeat(&ask, &words, |told| told.contains(&command));
                self.run(&[&delete], &words);
            }
            partition.heal().unwrap();
            if is_holder {
                kubectl(
                    testbed,
                    &["taint", "nodes", &name, "node.kubernetes.io/out-of-service-"],
                );
            }
            kubectl(testbed, &["uncordon", &name]);
            if !is_holder {
                self.wait_replaced(&pod, &id);
            }
            self.settle();
        }
        self.run(&[&forget], &[]);
    }

    fn save_last_copy(&self) {
        let page = "docs/runbooks/AlthingShardsWithoutLeader.md";
        let [save, load] = blocks(page, "Saving the data from the last copy", None);
        let granted = self.etcdctl("green", &["lease", "grant", "3600"]);
        let lease = granted.split(' ').nth(1).unwrap();
        self.etcdctl("green", &["put", "/lock", "", &format!("--lease={lease}")]);
        let nodes = Node::ALL.map(|node| node.to_string());
        let all_nodes = |verb: &str| {
            nodes
                .iter()
                .for_each(|node| kubectl(self.cluster.testbed, &[verb, node]))
        };
        all_nodes("cordon");
        self.cluster.kubectl(&["delete", "pods", "orders-1", "orders-2"]);
        self.cluster
            .wait_condition("QuorumHealthy", "False", "QuorumLost", CHANGE_LIMIT);
        self.run(&[&save], &[("KEYSPACE", "green"), ("POD", "orders-0")]);
        all_nodes("uncordon");
        self.settle();
        apply(&self.cluster, [layout(&self.cluster, "copy")]);
        self.cluster.wait_layout("copy", 1);
        self.run(&[&load], &[("TARGET", "copy")]);
        assert!(
            self.etcdctl("copy", &["lease", "timetolive", lease, "--keys"])
                .contains("/lock")
        );
        assert_eq!(
            self.etcdctl("copy", &["get", "/kept", "--print-value-only"]).trim(),
            "green"
        );
    }

    fn rotate_after_compromise(&self) {
        let page = "docs/operate/tls.md";
        let [_, progress, _, begin, restart] = blocks(page, "Rotate the CA", Some("Other rotations"));
        let stolen = self.cluster.secret_files("green-keyspace", &ENTRIES);
        self.run(&[&begin], &[]);
        self.repeat(&progress, &[], |told| told.contains("another authority takes over"));
        self.repeat(&progress, &[], |told| told.contains("all certificates are valid"));
        self.run(&[&restart], &[]);
        self.settle();
        let address = address(&self.cluster, "green");
        for _ in 0..6 {
            let put = run(client(&self.cluster, &address, &stolen).args(["put", "k", "v", "--command-timeout=1s"]));
            assert!(put.is_err(), "the stolen certificate still writes");
        }
    }

    fn delete_tenant(&self) {
        let [save, policy, delete, check] = blocks("docs/operate/layouts.md", "Deleting", None);
        let printed = self.run(&[&save, &policy, &delete, &check], &[("orders-daily", "nightly")]);
        assert!(printed.contains("is complete"), "{printed}");
        let saved = self
            .cluster
            .kubectl(&["get", "raftbackups", "-o=jsonpath={.items[*].spec.keyspace}"]);
        assert!(saved.contains("events"), "{saved}");
        self.assert_keys(&["blue", "green"], "/kept");
    }
}

/// Follows runbooks on a cluster with TLS, backups and three tenants. All their keys stay after each.
fn follow(runbooks: &[fn(&Platform<'_>)], last: fn(&Platform<'_>)) {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let s3 = testbed.s3_server().unwrap();
    let cluster = Cluster::named(&testbed, "orders");
    kubectl(
        &testbed,
        &["delete", "namespace", &cluster.namespace, "--ignore-not-found"],
    );
    apply(&cluster, base(&cluster, &s3, &Value::Null));
    cluster.wait_ready(3, CHANGE_LIMIT);
    let mut layouts = TENANTS.map(|tenant| layout(&cluster, tenant));
    layouts[0]["spec"]["replicas"] = 1.into();
    apply(&cluster, layouts);
    let terminal = Terminal::open(&testbed, &cluster.namespace);
    let platform = Platform { cluster, terminal };
    for tenant in TENANTS {
        platform.cluster.wait_layout(tenant, 1);
        for key in ["/kept", "/junk/k"] {
            platform.etcdctl(tenant, &["put", key, tenant]);
        }
    }
    for runbook in runbooks {
        runbook(&platform);
        platform.settle();
    }
    last(&platform);
    platform.cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn steps_that_delete_keys_or_revoke_certificates_reach_the_tenants_that_they_are_for() {
    let runbooks: [fn(&Platform<'_>); 3] = [
        |platform| platform.free_space(),
        |platform| platform.save_last_copy(),
        |platform| platform.rotate_after_compromise(),
    ];
    follow(&runbooks, |platform| platform.delete_tenant());
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn steps_that_replace_members_keep_a_tenant_with_one_replica() {
    follow(&[|platform| platform.lose_nodes()], |platform| {
        platform.replace_holder();
        platform.settle();
    });
}
