//! Each sickness at each role. The sick member leads some tenants' shards, follows others, and lacks the rest, all at once.

use super::links::PeerLinks;
use super::{channel, is_endpoint, join, put};
use crate::bad_volumes::freezer;
use crate::disk_full::Small;
use crate::many_tenants::{create_all, replicated, tenant};
use crate::memory_limit::cluster::Cgroup;
use crate::staged_loads::call;
use crate::support::requests::{changes_of, next, open};
use crate::support::{Node, eventually, hand_over, leader_of};
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::{AlarmRequest, LeaseGrantRequest, RangeRequest, WatchResponse};
use futures::{StreamExt, stream};
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Streaming;

const MEMBERS: usize = 5;
const TEN_ELECTION_TIMEOUTS: Duration = Duration::from_secs(10);
/// Less than a request waits for a replica that does not respond.
const REQUESTS_TIMEOUT: Duration = Duration::from_secs(5);
const MIB: u64 = 1 << 20;
const MEMORY: u64 = 512 * MIB;
/// Its key index gets 8 MiB.
const LITTLE_MEMORY: u64 = 192 * MIB;
/// Of all tenants together. Each member has three fifths of it.
const KEY_BYTES: usize = 24 << 20;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    SlowDisk,
    HungDisk,
    FullDisk,
    LittleMemory,
    /// To so many peers.
    LinksCut(usize),
}

struct MatrixCluster {
    nodes: Vec<Node>,
    /// After the nodes, so that they are empty when they are dropped.
    cgroups: Vec<Cgroup>,
    volumes: Vec<Small>,
    links: PeerLinks,
    switches: tempfile::TempDir,
    library: PathBuf,
    tenants: Vec<String>,
}

struct TenantWatch {
    member: usize,
    tenant: String,
    events: Streaming<WatchResponse>,
}

impl MatrixCluster {
    async fn start(tenants: usize, has_cgroups: bool) -> Self {
        let flags = ["--volume-reserve-bytes", "33554432"];
        let mut nodes = Vec::from_iter(
            (0..MEMBERS).map(|at| Node::prepare(&format!("m-{at}"), tempfile::tempdir().unwrap(), &flags)),
        );
        let switches = tempfile::tempdir().unwrap();
        let mut cluster = Self {
            links: PeerLinks::between(&mut nodes).await,
            nodes,
            cgroups: (0..MEMBERS).filter(|_| has_cgroups).map(|_| Cgroup::new()).collect(),
            volumes: (0..MEMBERS).map(|_| Small::mount(384)).collect(),
            library: freezer(switches.path()),
            switches,
            tenants: (0..tenants).map(tenant).collect(),
        };
        (0..MEMBERS).for_each(|member| cluster.run(member, MEMORY));
        join(&cluster.nodes).await;
        create_all(&cluster.nodes, cluster.tenants.iter().cloned(), &replicated(3)).await;
        for (name, node) in cluster.tenants.iter().zip(cluster.nodes.iter().cycle()) {
            for letter in ["a", "b", "c", "d"] {
                put(node, name, &letter.repeat(KEY_BYTES / tenants / 4), 0)
                    .await
                    .unwrap();
            }
        }
        cluster
    }

    fn switch(&self, member: usize, name: &str) -> PathBuf {
        self.switches.path().join(format!("{name}-{member}"))
    }

    fn run(&mut self, member: usize, memory: u64) {
        let mut env = Vec::from(["FROZEN", "DELAYED"].map(|name| (name.to_owned(), self.switch(member, name))));
        env.push(("LD_PRELOAD".to_owned(), self.library.clone()));
        let node = &mut self.nodes[member];
        node.kill();
        node.with_data_dir(self.volumes[member].0.path().join("data"));
        node.with_env(env);
        let mut command = node.command();
        match self.cgroups.get_mut(member) {
            Some(cgroup) => {
                // A new one, as for a new pod: the old one is charged for the volume, which is in memory.
                *cgroup = Cgroup::with_limit(memory);
                command = cgroup.enter(&command);
            }
            None => drop(command.arg(format!("--memory-limit-bytes={memory}"))),
        }
        node.run_command(&mut command);
    }

    fn set(&mut self, fault: Fault, member: usize, is_on: bool) {
        let switch = |path| {
            if is_on {
                std::fs::write(path, "")
            } else {
                std::fs::remove_file(path)
            }
            .unwrap()
        };
        match fault {
            Fault::SlowDisk => switch(self.switch(member, "DELAYED")),
            Fault::HungDisk => switch(self.switch(member, "FROZEN")),
            Fault::FullDisk => self.volumes[member].leave(if is_on { 0 } else { u64::MAX }),
            Fault::LittleMemory => self.run(member, if is_on { LITTLE_MEMORY } else { MEMORY }),
            Fault::LinksCut(count) => {
                let peers = (1..=count).filter(|_| is_on).map(|step| (member + step) % MEMBERS);
                self.links.cut(&[member], &Vec::from_iter(peers));
            }
        }
    }

    /// How many tenants' shards a member leads, and how many it holds.
    async fn roles(&self, member: usize) -> (usize, usize) {
        let shards = self.nodes[member].status().await.shards;
        let held = shards.iter().filter(|shard| shard.id > 1);
        (
            held.clone().filter(|shard| shard.role == "Leader").count(),
            held.count(),
        )
    }

    async fn watch_at(&self, member: usize, watches: &mut Vec<TenantWatch>) {
        for tenant in self.tenants.iter().cloned() {
            let endpoint = self.nodes[member]
                .endpoint()
                .origin(format!("http://{tenant}").parse().unwrap());
            let mut events = open(&endpoint, vec![changes_of(&format!("k{member}"), "", 0)])
                .await
                .unwrap();
            assert!(next(&mut events).await.created);
            watches.push(TenantWatch { member, tenant, events });
        }
    }

    /// Clients that give up soon, and let the shards grow.
    async fn write_meanwhile(&self) {
        let requests = self.tenants.iter().cycle().zip(self.nodes.iter().cycle());
        let write = stream::iter(requests).for_each_concurrent(4, |(name, node)| async move {
            let pause = Duration::from_millis(100);
            drop(tokio::join!(
                timeout(pause, put(node, name, "load", 8 << 10)),
                tokio::time::sleep(pause)
            ));
        });
        timeout(TEN_ELECTION_TIMEOUTS, write).await.unwrap_err();
    }

    /// Nothing is tried twice.
    async fn serves(&self, watch: &mut TenantWatch) -> anyhow::Result<()> {
        let (node, key) = (&self.nodes[watch.member], format!("k{}", watch.member));
        let revision = put(node, &watch.tenant, &key, 1).await?;
        let channel = channel(node, &watch.tenant);
        let found = KvClient::new(channel.clone())
            .range(RangeRequest {
                key: key.into(),
                ..RangeRequest::default()
            })
            .await?;
        assert_eq!(found.into_inner().kvs[0].mod_revision, revision);
        LeaseClient::new(channel)
            .lease_grant(LeaseGrantRequest { ttl: 3_600, id: 0 })
            .await?;
        let response = watch.events.message().await?.unwrap();
        assert_eq!(response.events[0].kv.as_ref().unwrap().mod_revision, revision);
        Ok(())
    }

    /// No other holder of the sick member's shards may stop.
    async fn protects_its_peers(&self, sick: usize) {
        let (status, asked) = (
            self.nodes[sick].status().await,
            &self.nodes[(sick + MEMBERS - 1) % MEMBERS],
        );
        let shard = status.shards.iter().find(|shard| shard.id > 1).unwrap();
        let peer = shard.voters.iter().find(|voter| **voter != status.member_id).unwrap();
        eventually("a peer must not stop", || async {
            let report = call(
                std::slice::from_ref(asked),
                &format!("GET members/{peer}/disruption"),
                json!({}),
                200,
            )
            .await;
            (report["mayStop"] == false).then_some(()).ok_or(report.to_string())
        })
        .await;
    }

    async fn cell(&mut self, fault: Fault, sick: usize, meta_leader: usize) {
        let (cell, mut watches) = (
            format!("{fault:?} at {sick}, with the meta group led by {meta_leader}"),
            Vec::new(),
        );
        for member in 0..MEMBERS {
            self.nodes[member].ready().await;
            if member != sick || fault != Fault::LittleMemory {
                self.watch_at(member, &mut watches).await;
            }
        }
        let (led, held) = eventually("the member has every role", || async {
            let (led, held) = self.roles(sick).await;
            (0 < led && led < held && held < self.tenants.len())
                .then_some((led, held))
                .ok_or(format!("{led} of {held}"))
        })
        .await;
        hand_over(&Vec::from_iter(&self.nodes), 0, &self.nodes[meta_leader]).await;
        self.set(fault, sick, true);
        self.write_meanwhile().await;
        let ready = futures::future::join_all(self.nodes.iter().map(is_endpoint)).await;
        assert!(ready.iter().filter(|is| !**is).count() <= 1, "{cell}: {ready:?}");
        if fault == Fault::LittleMemory && ready[sick] {
            self.watch_at(sick, &mut watches).await;
        }
        // Also at a member that is not ready: its clients keep their connections.
        let (this, count) = (&*self, watches.len());
        stream::iter(&mut watches)
            .for_each_concurrent(8, async |watch| {
                let served = timeout(REQUESTS_TIMEOUT, this.serves(watch)).await;
                assert!(
                    matches!(served, Ok(Ok(()))),
                    "{cell}: {} at {}: {served:?}",
                    watch.tenant,
                    watch.member
                );
            })
            .await;
        // Either end of a single link may step back.
        if fault != Fault::LinksCut(1) {
            eventually(&format!("{cell}: it leads nothing, and stops a rollout"), || async {
                let found = (self.roles(sick).await.0, self.nodes[sick].status().await.ready);
                (found == (0, false)).then_some(()).ok_or(format!("{found:?}"))
            })
            .await;
        }
        if fault != Fault::LinksCut(1) {
            self.protects_its_peers(sick).await;
        }
        if fault == Fault::FullDisk {
            let alarms = MaintenanceClient::new(channel(&self.nodes[sick], "t0"))
                .alarm(AlarmRequest::default())
                .await;
            assert_eq!(alarms.unwrap().into_inner().alarms, [], "its puts are taken");
        }
        println!("{cell}: it led {led} of its {held} shards; ready: {ready:?}; {count} clients are served");
        assert!(!self.nodes.iter_mut().any(Node::has_ended), "{cell}: a member has died");
        self.set(fault, sick, false);
        eventually(&format!("{cell}: it recovers"), || async {
            // A disk shows that it is fast by its syncs.
            drop(self.nodes[meta_leader].put("k", "v").await);
            let status = self.nodes[sick].status().await;
            status.ready.then_some(()).ok_or(status.not_ready_reason)
        })
        .await;
    }
}

const FAULTS: [Fault; 5] = [
    Fault::SlowDisk,
    Fault::HungDisk,
    Fault::FullDisk,
    Fault::LittleMemory,
    Fault::LinksCut(2),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount small file systems"]
async fn tenants_are_served_at_all_members_whatever_ails_the_meta_leader() {
    let mut cluster = MatrixCluster::start(12, false).await;
    for (sick, fault) in FAULTS.into_iter().enumerate() {
        cluster.cell(fault, sick, sick).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount small file systems"]
async fn a_leadership_that_moves_stays_although_all_disks_are_slow() {
    let cluster = &mut MatrixCluster::start(12, false).await;
    (0..MEMBERS).for_each(|member| cluster.set(Fault::SlowDisk, member, true));
    cluster.write_meanwhile().await;
    let nodes = Vec::from_iter(&cluster.nodes);
    let before = leader_of(&nodes, 0).await;
    let heir = nodes.iter().find(|node| node.name != before.name).unwrap();
    hand_over(&nodes, 0, heir).await;
    let term = async || {
        heir.status()
            .await
            .shards
            .iter()
            .find(|shard| shard.id == 0)
            .unwrap()
            .term
    };
    let first = term().await;
    cluster.write_meanwhile().await;
    assert_eq!(term().await, first);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, for cgroups; takes minutes"]
async fn long_72_tenants_are_served_with_each_sickness_at_each_role() {
    let mut cluster = MatrixCluster::start(72, true).await;
    for (number, fault) in FAULTS.into_iter().chain([Fault::LinksCut(1)]).enumerate() {
        for step in [0, 1] {
            cluster.cell(fault, number % MEMBERS, (number + step) % MEMBERS).await;
        }
    }
    (0..MEMBERS).for_each(|member| cluster.set(Fault::SlowDisk, member, true));
    cluster.write_meanwhile().await;
    for node in &cluster.nodes {
        let status = node.status().await;
        assert!(status.ready, "all are equally slow: {}", status.not_ready_reason);
        futures::future::try_join_all(cluster.tenants.iter().map(|name| put(node, name, "k", 1)))
            .await
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount small file systems, and takes minutes"]
async fn long_a_thousand_tenants_are_served_beside_a_hung_disk() {
    crate::connections::raise_own_limit();
    MatrixCluster::start(althing_shard::meta::KEYSPACES_MAX - 1, false)
        .await
        .cell(Fault::HungDisk, 1, 1)
        .await;
}
