//! Clusters grow beyond nine members and shrink again, also those that a release has made.

use std::time::Duration;

use althing_harness::command::wait_until;
use althing_harness::workload::{Plan, Workload};
use althing_launcher::http;
use serde_json::{Value, json};

use crate::build::{Build, NODE};
use crate::cluster::{Cluster, DEFAULT, TIMEOUT, list};
use crate::records::LATEST_RELEASE;
use crate::upgrades::{assert_sound, plan};
use crate::users::ROOT;

const FOUNDERS: usize = 3;
const LARGE_MIN: usize = 11;
const VOTERS: usize = 5;
const WRITES_PER_STEP: usize = 30;
/// Dozens of unoptimised members may share two cores.
const SLOW_TIMERS: &[&str] = &["--heartbeat-interval=300ms", "--election-timeout=3s"];
/// Between two requests of all clients together.
const REQUEST_INTERVAL: Duration = Duration::from_millis(30);

/// Reads the shard map: only the meta leader knows the voters of shards that are elsewhere.
fn wait_for_three_replicas(cluster: &Cluster) {
    let is_placed = |keyspace: &Value| {
        keyspace["state"] == "Active"
            && list(&keyspace["shards"])
                .iter()
                .all(|shard| list(&shard["replicas"]).len() == 3)
    };
    wait_until("each shard has three replicas", TIMEOUT, || {
        let layout = cluster.call_leader("GET", "/v1/layout", &Value::Null);
        let done = list(&layout["operations"]).is_empty() && list(&layout["keyspaces"]).iter().all(is_placed);
        done.then_some(()).ok_or_else(|| layout.to_string())
    })
    .unwrap();
}

/// A cluster with processes for all its future members, each of which has a client.
struct LoadedCluster {
    cluster: Cluster,
    ids: Vec<String>,
    workload: Workload,
}

impl LoadedCluster {
    fn start(founders: &Build, members: usize, shards: u32) -> Self {
        Build::Current.binary(NODE);
        let mut cluster = Cluster::bootstrap_with(founders, SLOW_TIMERS);
        cluster.split(DEFAULT, &plan(&cluster).split_keys(shards));
        (1..FOUNDERS).for_each(|_| cluster.add_voter(founders));
        (FOUNDERS..members).for_each(|member| cluster.start(member, &Build::Current));
        let id = |member| {
            cluster.get(member, "/v1/status")["memberId"]
                .as_str()
                .unwrap()
                .to_owned()
        };
        let ids = (0..members).map(id).collect();
        let clients = u32::try_from(members).unwrap();
        let workload = Workload::start(Plan {
            clients,
            period: REQUEST_INTERVAL * clients,
            ..plan(&cluster)
        })
        .unwrap();
        Self { cluster, ids, workload }
    }

    fn serve(&self) {
        self.workload.wait_for_writes(WRITES_PER_STEP, TIMEOUT).unwrap();
    }

    /// Waits until the meta group's voters are as wanted, and returns its leader and them.
    fn wait_for_voters(&self, wanted: impl Fn(&[usize]) -> bool) -> (usize, Vec<usize>) {
        let number = |id: &Value| self.ids.iter().position(|own| id == own);
        let found = wait_until("the voters are as wanted", TIMEOUT, || {
            let status = self.cluster.call_leader("GET", "/v1/status", &Value::Null);
            let meta = &status["shards"][0];
            let voters: Vec<usize> = list(&meta["voters"]).iter().filter_map(number).collect();
            let leader = number(&meta["leader"]).filter(|_| wanted(&voters));
            leader.map(|leader| (leader, voters)).ok_or_else(|| meta.to_string())
        });
        found.unwrap()
    }

    fn crash(&mut self, member: usize) {
        self.cluster.kill(member);
        self.serve();
        self.cluster.start(member, &Build::Current);
        self.cluster.wait_until_ready(member);
    }

    /// The meta group has `mixed_voters` as long as one founder runs its release.
    fn grow_and_upgrade_founders(&mut self) {
        (FOUNDERS..LARGE_MIN).for_each(|member| self.cluster.join(member));
        for founder in 0..FOUNDERS {
            self.serve();
            self.wait_for_voters(|voters| voters.len() == VOTERS);
            self.cluster.restart(founder, &Build::Current);
        }
    }

    fn assert_non_voter_is_a_full_member(&mut self) {
        let (_, voters) = self.wait_for_voters(|voters| voters.len() == VOTERS);
        wait_for_three_replicas(&self.cluster);
        let member = (0..self.ids.len()).rfind(|member| !voters.contains(member)).unwrap();
        self.crash(member);
        let call = |method, path, body| {
            wait_until(path, TIMEOUT, || {
                http::call(method, self.cluster.client_address(member), path, body)
            })
            .unwrap()
        };
        let listed = call("POST", "/v3/cluster/member/list", r#"{"linearizable": true}"#);
        assert_eq!(listed.matches("peerURLs").count(), self.ids.len());
        for response in [listed, call("POST", "/v3/maintenance/status", "{}")] {
            assert!(!response.contains("isLearner"), "{response}");
        }
        call("GET", "/readyz", "");
    }

    fn replace_the_meta_leader(&mut self) {
        let (leader, _) = self.wait_for_voters(|voters| voters.len() == VOTERS);
        self.cluster.kill(leader);
        self.wait_for_voters(|voters| voters.len() == VOTERS && !voters.contains(&leader));
        self.serve();
        self.cluster.start(leader, &Build::Current);
        self.cluster.wait_until_ready(leader);
    }

    /// Leaves the founders, as the operator would.
    fn shrink(mut self) {
        for id in &self.ids[FOUNDERS..] {
            self.cluster
                .call_leader("POST", &format!("/v1/members/{id}/drain"), &Value::Null);
        }
        self.crash(FOUNDERS);
        self.wait_for_voters(|voters| (0..FOUNDERS).all(|founder| voters.contains(&founder)));
        for member in (FOUNDERS..self.ids.len()).rev() {
            let id = &self.ids[member];
            // A response may be lost in an election, so the list decides.
            wait_until("the member is removed", TIMEOUT, || {
                let first = self.cluster.admin_address(0);
                self.cluster
                    .call_leader("POST", "/v1/shards/0/transfer-leader", &json!({"to": self.ids[0]}));
                let response = http::call("DELETE", first, &format!("/v1/members/{id}"), "");
                let is_listed = self.cluster.get(0, "/v1/members").to_string().contains(id);
                (!is_listed).then_some(()).ok_or_else(|| format!("{response:?}"))
            })
            .unwrap();
            self.cluster.kill(member);
        }
        self.wait_for_voters(|voters| voters.len() == FOUNDERS);
        wait_for_three_replicas(&self.cluster);
        self.serve();
        assert_sound(self.workload);
    }
}

#[test]
fn three_members_become_eleven_and_three_again_under_load() {
    let mut loaded = LoadedCluster::start(&Build::Current, LARGE_MIN, 2);
    (FOUNDERS..LARGE_MIN).for_each(|member| loaded.cluster.join(member));
    loaded.assert_non_voter_is_a_full_member();
    loaded.shrink();
}

#[test]
#[ignore = "needs the git history, from which it builds a release"]
fn long_three_members_of_a_release_become_thirty_and_three_again_under_load_and_kills() {
    const MEMBERS: usize = 30;
    let mut loaded = LoadedCluster::start(&Build::Release(LATEST_RELEASE.to_owned()), MEMBERS, 8);
    loaded.grow_and_upgrade_founders();
    for member in LARGE_MIN..MEMBERS {
        loaded.cluster.join(member);
        if member % 4 == 0 {
            loaded.crash(member - LARGE_MIN);
        }
    }
    loaded.assert_non_voter_is_a_full_member();
    loaded.replace_the_meta_leader();
    loaded.replace_the_meta_leader();
    loaded.shrink();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes"]
async fn long_eleven_members_serve_a_thousand_keyspaces() {
    let mut cluster = Cluster::bootstrap_with(&Build::Current, SLOW_TIMERS);
    (1..LARGE_MIN).for_each(|_| cluster.add_voter(&Build::Current));
    let names: Vec<String> = (1..1_000).map(|number| format!("tenant-{number}")).collect();
    for batch in names.chunks(50) {
        for name in batch {
            cluster.call_leader("PUT", &format!("/v1/keyspaces/{name}"), &json!({"shards": 1}));
        }
        wait_for_three_replicas(&cluster);
    }
    for (number, name) in names.iter().enumerate() {
        let revision = cluster.client(number % LARGE_MIN, name).put("key", name).await;
        assert_eq!(revision.unwrap(), 2, "{name}");
    }
    let tenant = cluster.client(LARGE_MIN - 1, &names[0]);
    tenant.write_users().await;
    tenant.enable_auth().await;
    for member in 0..LARGE_MIN {
        let client = cluster.client(member, &names[0]);
        client.put("key", "anonymous").await.unwrap_err();
        client.login(ROOT).await.put("key", "root").await.unwrap();
    }
}
