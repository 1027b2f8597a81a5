//! Clients that remember terms and revisions go on through a rollback of their tenant, without a restart.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use althing_harness::apiserver::client::NAMESPACE;
use althing_harness::apiserver::server::{Files, Server};
use althing_harness::binaries::{Binaries, build_cli};
use althing_harness::command::{run, wait_until};
use althing_harness::paths::checkout;
use althing_harness::ports::free_addresses;
use althing_harness::single::Member;
use althing_harness::{applications, http};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;

const LIMIT: Duration = Duration::from_secs(60);
/// Each raises the term beyond that of a new shard.
const RESTARTS: usize = 3;

struct Tenant {
    name: &'static str,
    member: Member,
    address: SocketAddr,
    folder: TempDir,
}

impl Tenant {
    fn start(name: &'static str) -> Self {
        let mut member = Member::start_own().unwrap();
        let [mut address, ..] = free_addresses(Ipv4Addr::LOCALHOST).unwrap();
        if name == "default" {
            address = member.endpoint().parse().unwrap();
        } else {
            let layout = json!({"shards": 1, "port": address.port()}).to_string();
            let declare = || http::call("PUT", member.admin(), &format!("/v1/keyspaces/{name}"), &layout);
            wait_until("the tenant is declared", LIMIT, declare).unwrap();
        }
        let put = || http::call("POST", address, "/v3/kv/put", r#"{"key": "aw=="}"#);
        wait_until("the tenant serves", LIMIT, put).unwrap();
        for _ in 0..RESTARTS {
            member.restart().unwrap();
            wait_until("the tenant serves again", LIMIT, put).unwrap();
        }
        Self {
            name,
            member,
            address,
            folder: tempfile::tempdir().unwrap(),
        }
    }

    /// The command lines that save it, and that roll it back.
    fn command_lines(&self) -> [Vec<String>; 2] {
        let cli = build_cli().unwrap().display().to_string();
        let (endpoint, admin) = (self.member.endpoint(), self.member.admin_url());
        let common = [
            "backups",
            "--keyspace",
            self.name,
            "--endpoint",
            &endpoint,
            "--admin",
            &admin,
        ];
        [vec![&cli, "backup"], vec![&cli, "restore", "--replace=before"]]
            .map(|own: Vec<&str>| own.into_iter().chain(common).map(str::to_owned).collect())
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command
            .current_dir(&self.folder)
            .env("XDG_STATE_HOME", self.folder.path());
        command
    }
}

#[test]
#[ignore = "needs Python, and installs Patroni"]
fn patroni_keeps_its_leader_key_and_sees_the_restored_settings() {
    let patroni = applications::build("patroni").unwrap().remove(0);
    let tenant = Tenant::start("blue");
    let mut python = tenant.command("python3");
    python
        .env("PYTHONPATH", patroni.built())
        .arg(checkout().join("e2e/tests/clients/rollback_patroni.py"));
    python.args([tenant.address.to_string(), json!(tenant.command_lines()).to_string()]);
    println!("{}", run(&mut python).unwrap_or_else(|error| panic!("{error}")));
}

#[test]
#[ignore = "needs kube-apiserver: cargo xtask setup"]
fn a_kube_apiserver_reloads_its_cache_and_goes_on_writing() {
    for name in ["blue", "default"] {
        roll_back_under_a_kube_apiserver(&Tenant::start(name));
    }
}

fn roll_back_under_a_kube_apiserver(tenant: &Tenant) {
    let [back_up, roll_back] = tenant.command_lines();
    let althing = |line: &[String]| run(tenant.command(&line[0]).args(&line[1..])).unwrap();
    let runtime = Runtime::new().unwrap();
    let program = Binaries::installed("kubernetes").unwrap().path("kube-apiserver");
    let files = Files::create_with(tenant.folder.path(), program, "", Vec::new()).unwrap();
    let server = Server::start(&files, &[tenant.address.to_string()], &runtime).unwrap();
    let client = &server.client;
    let objects = format!("/api/v1/namespaces/{NAMESPACE}/configmaps");
    let create = |number| runtime.block_on(client.create(number, "value"));
    let get = |rest: &str| runtime.block_on(client.get::<Value>(&format!("{objects}{rest}")));

    let (deleted_later, created_later) = (0, 1);
    runtime.block_on(client.create_namespace(NAMESPACE)).unwrap();
    create(deleted_later).unwrap();
    althing(&back_up);
    runtime.block_on(client.delete(deleted_later)).unwrap();
    create(created_later).unwrap();
    let mut last = created_later;
    let mut create_next = || {
        last += 1;
        create(last)
    };
    std::thread::scope(|scope| {
        let rollback = scope.spawn(|| althing(&roll_back));
        let write = || {
            drop(create_next());
            rollback.is_finished().then_some(()).ok_or_else(String::new)
        };
        wait_until("the rollback ends", LIMIT, write).unwrap();
    });
    wait_until("kube-apiserver writes", LIMIT, create_next).unwrap();

    // Single objects come from the store, and lists from the cache.
    let name = |number| format!("object-{number}");
    let stored: BTreeSet<String> = (0..=last)
        .map(name)
        .filter(|name| get(&format!("/{name}")).is_ok())
        .collect();
    assert_eq!(
        [deleted_later, created_later, last].map(|number| stored.contains(&name(number))),
        [true, false, true]
    );
    let version = wait_until("the cache has the stored objects", LIMIT, || {
        let list = get("?resourceVersion=0")?;
        let items = list["items"].as_array().unwrap().iter();
        let cached: BTreeSet<String> = items
            .map(|one| one["metadata"]["name"].as_str().unwrap().to_owned())
            .collect();
        let version = list["metadata"]["resourceVersion"].as_str().unwrap().to_owned();
        (cached == stored).then_some(version).ok_or(format!("{cached:?}"))
    });
    let mut events = runtime.block_on(client.watch(&version.unwrap())).unwrap();
    create(created_later).unwrap();
    assert_eq!(runtime.block_on(events.next()).unwrap().number(), Some(created_later));
}
