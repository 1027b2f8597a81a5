//! The latest release's cluster is upgraded as the changelog says. Its clients keep their first address and certificate, and write all the time.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::caller::{Address, Caller};
use crate::bed::api::{CLUSTER, LAYOUT, condition, is_ready, manifest, name, secret_entry, text, uid};
use crate::bed::platform::Platform;
use crate::bed::{CLUSTER_NAME, Site, member_name};
use crate::migrations::{await_object, cluster, in_empty_site};
use crate::tenant::service_of;
use crate::{Counts, Plan, eventually, run_with};

const MEMBERS: usize = 3;
const SHARED_PORT: u16 = 2379;
const CLIENT_PAUSE: Duration = Duration::from_millis(200);
/// Above an election and a probe on a busy machine. A client that is refused stays so.
const GAP_MAX: Duration = Duration::from_secs(15);

struct TenantClient {
    keyspace: &'static str,
    caller: Caller,
    port: u16,
    host: String,
}

impl TenantClient {
    fn new(site: &Site, plan: &Plan, keyspace: &'static str, secret: &str, port: u16, host: String) -> Self {
        let caller = if plan.has_tls {
            let secret = await_object(site, "Secret", secret, |_| true);
            let [authority, certificate, key] =
                ["ca.crt", "tls.crt", "tls.key"].map(|entry| secret_entry(&secret, entry).unwrap());
            Caller::with_tls(&authority, Some(&(certificate, key)))
        } else {
            Caller::plain()
        };
        let client = Self {
            keyspace,
            caller,
            port,
            host,
        };
        eventually(&format!("{keyspace} takes a write"), || {
            let server_name = site.host(CLUSTER_NAME);
            let to = client.address(site, 0, &server_name);
            let is_written = site.api.runtime.block_on(client.caller.write_owner(&to, keyspace));
            is_written.then_some(()).ok_or_else(String::new)
        });
        client
    }

    fn address<'a>(&'a self, site: &Site, member: usize, server_name: &'a str) -> Address<'a> {
        Address {
            member: site.network.address(member),
            port: self.port,
            host: &self.host,
            server_name,
        }
    }

    /// On a new connection.
    fn writes(&self, site: &Site, member: usize) -> bool {
        let server_name = site.host(CLUSTER_NAME);
        let to = self.address(site, member, &server_name);
        let [_, owner] = site
            .api
            .runtime
            .block_on(self.caller.read_and_write(&to, "written", ""));
        owner.inspect(|owner| assert_eq!(owner, self.keyspace)).is_some()
    }

    /// Returns the longest time without a write.
    fn write_until(&self, site: &Site, ended: &Receiver<()>) -> Duration {
        let (mut written_at, mut gap) = (Instant::now(), Duration::ZERO);
        for round in (0..).take_while(|_| ended.recv_timeout(CLIENT_PAUSE) == Err(RecvTimeoutError::Timeout)) {
            let ready = site.endpoints(CLUSTER_NAME);
            let is_written = !ready.is_empty() && self.writes(site, ready[round % ready.len()]);
            gap = gap.max(written_at.elapsed());
            if is_written {
                written_at = Instant::now();
            }
        }
        gap
    }
}

fn await_rest(site: &Site, version: &str) {
    for member in 0..MEMBERS {
        await_object(site, "Pod", &member_name(member), |pod| {
            is_ready(pod) && text(&pod["spec"]["containers"][0]["image"]).ends_with(version)
        });
    }
    await_object(site, CLUSTER, CLUSTER_NAME, |cluster| {
        is_ready(cluster) && condition(cluster, "Progressing")["status"] != "True"
    });
    for layout in site.api.list(LAYOUT) {
        await_object(site, LAYOUT, name(&layout), is_ready);
    }
}

/// A tenant of each kind that the release has, and `default` under a name that nobody has declared.
fn declare_clients(site: &Site, plan: &Plan) -> [TenantClient; 4] {
    let layouts = [
        ("blue", json!({"service": {}, "port": 2479})),
        ("green", json!({"port": 2579})),
        ("red", json!({})),
    ];
    for (keyspace, mut spec) in layouts {
        (spec["clusterRef"], spec["keyspace"]) = (json!({"name": CLUSTER_NAME}), keyspace.into());
        site.api.create(&manifest(LAYOUT, keyspace, spec));
        await_object(site, LAYOUT, keyspace, is_ready);
    }
    let of_cluster = format!("{CLUSTER_NAME}-client");
    [
        ("blue", service_of("blue"), 2479, site.host(&service_of("blue"))),
        ("green", service_of("green"), 2579, site.host(CLUSTER_NAME)),
        ("red", of_cluster.clone(), SHARED_PORT, site.host("red")),
        ("default", of_cluster, SHARED_PORT, "etcd.example.test".to_owned()),
    ]
    .map(|(keyspace, secret, port, host)| TenantClient::new(site, plan, keyspace, &secret, port, host))
}

fn upgrade(site: &Site, released: &str) {
    let pods = || Vec::from_iter((0..MEMBERS).map(|member| site.api.get("Pod", &member_name(member)).unwrap()));
    let (current, before) = (&site.platform.current, pods());
    site.platform.install_definitions(current);
    site.install(Some(current));
    // The new operator has seen the cluster once it reports this generation.
    let declared = site.api.get(CLUSTER, CLUSTER_NAME).unwrap();
    site.api.patch(
        &declared,
        json!({"spec": {"volumeRetention": {"whenDeleted": "Delete"}}}),
    );
    await_object(site, CLUSTER, CLUSTER_NAME, |cluster| {
        cluster["status"]["observedGeneration"].as_u64() > declared["metadata"]["generation"].as_u64()
    });
    await_rest(site, released);
    for (pod, now) in before.iter().zip(pods()) {
        assert_eq!(uid(pod), uid(&now), "the operator's upgrade has restarted a member");
    }
    for pod in before {
        site.api.delete(&pod);
        await_object(site, "Pod", name(&pod), |next| uid(next) != uid(&pod));
        await_rest(site, released);
    }

    site.api.patch(&declared, json!({"spec": {"version": current.version}}));
    await_rest(site, &current.version);
    eventually("the cluster's level rises", || {
        let tenants = site.ask("/v1/tenants").unwrap_or(Value::Null);
        (tenants["level"] == 8).then_some(()).ok_or(tenants.to_string())
    });
    await_rest(site, &current.version);
}

fn story(platform: &Arc<Platform>, plan: &Plan, _: &Counts) -> Result<(), String> {
    in_empty_site(platform, plan, |site| {
        let released = platform.earlier.as_ref().unwrap();
        platform.install_definitions(released);
        site.install(Some(released));
        let mut declared = cluster(site, plan, CLUSTER_NAME);
        declared["spec"]["version"] = released.version.clone().into();
        site.api.create(&declared);
        await_rest(site, &released.version);
        let clients = declare_clients(site, plan);

        thread::scope(|scope| {
            let writers = clients.each_ref().map(|client| {
                let (upgrading, ended) = mpsc::channel::<()>();
                (
                    upgrading,
                    scope.spawn(move || (client.keyspace, client.write_until(site, &ended))),
                )
            });
            upgrade(site, &released.version);
            thread::sleep(GAP_MAX);
            for (upgrading, writer) in writers {
                drop(upgrading);
                let (keyspace, gap) = writer.join().unwrap();
                println!("{keyspace}: at most {gap:.1?} without a write");
                assert!(gap < GAP_MAX, "{keyspace} was cut off");
            }
        });
        for (client, member) in clients
            .iter()
            .flat_map(|client| (0..MEMBERS).map(move |member| (client, member)))
        {
            assert!(client.writes(site, member), "{} at member {member}", client.keyspace);
        }
    })
}

fn run(has_tls: bool) {
    let plan = Plan {
        members: MEMBERS,
        has_tls,
        ..Plan::directed("upgrade", &[crate::blue(crate::step::Action::Upgrade)])
    };
    run_with(&[plan], 1, story);
}

#[test]
#[ignore = "needs root, etcd and kube-apiserver, and builds a release: cargo xtask long tenants"]
fn long_an_upgrade_with_tls_cuts_no_client_off() {
    run(true);
}

#[test]
#[ignore = "needs root, etcd and kube-apiserver, and builds a release: cargo xtask long tenants"]
fn long_an_upgrade_without_tls_cuts_no_client_off() {
    run(false);
}
