//! One tenant leaves a real etcd: by its prefix and its login, or behind a fence.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use althing_harness::background::{Background, bound};
use althing_harness::binaries::{Binaries, build_cli};
use althing_harness::certificates::{Authority, Identity};
use althing_harness::command::{run, wait_until};
use althing_harness::control_plane::ControlPlane;
use althing_harness::ports::free_addresses;
use althing_harness::single::Member;
use althing_harness::system::System;
use data_encoding::BASE64;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::control_plane::Import;

mod examination;
mod migrate;

const LIMIT: Duration = Duration::from_secs(60);

fn etcdctl(folder: &Path, line: &str) -> Result<String, String> {
    let mut command = Command::new(Binaries::installed("etcd").unwrap().path("etcdctl"));
    run(command.current_dir(folder).args(line.split(' '))).map_err(|error| error.to_string())
}

fn keys(json: &str) -> Value {
    serde_json::from_str::<Value>(json).unwrap()["kvs"].take()
}

/// An etcd whose users `a` and `b` have a prefix and a certificate each, and an empty member of Althing.
struct Bed {
    etcd: Option<Background>,
    program: PathBuf,
    addresses: [SocketAddr; 2],
    althing: Member,
    cli: PathBuf,
    folder: TempDir,
}

impl Bed {
    fn start(family: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::create(folder.path(), "etcd").unwrap();
        for name in ["server", "root", "a", "b"] {
            let identity = Identity {
                file: name.into(),
                user: name.into(),
                group: None,
                names: vec!["127.0.0.1".into()],
            };
            authority.issue(&identity).unwrap();
        }
        let (althing, cli) = (Member::start_own().unwrap(), build_cli().unwrap());
        let [client, peer, ..] = free_addresses(Ipv4Addr::LOCALHOST).unwrap();
        let program = Binaries::installed(family).unwrap().path("etcd");
        let mut bed = Self {
            etcd: None,
            program,
            addresses: [client, peer],
            althing,
            cli,
            folder,
        };
        bed.start_etcd("first");
        for name in ["root", "a", "b"] {
            for line in [
                "user add N:secret",
                "role add N",
                "role grant-permission N --prefix readwrite /N/",
                "user grant-role N N",
            ] {
                bed.old("root", &line.replace('N', name)).unwrap();
            }
        }
        bed.old("root", "auth enable").unwrap();
        bed
    }

    /// All get the same cluster id.
    fn start_etcd(&mut self, data: &str) {
        self.etcd = None;
        let [client, peer] = self.addresses;
        let flags = format!(
            "--data-dir={data} --listen-client-urls=https://{client} --advertise-client-urls=https://{client} \
             --listen-peer-urls=http://{peer} --initial-advertise-peer-urls=http://{peer} --initial-cluster=default=http://{peer} \
             --cert-file=server.crt --key-file=server.key --trusted-ca-file=ca.crt --client-cert-auth --bcrypt-cost=4"
        );
        let mut command = bound();
        command
            .arg(&self.program)
            .args(flags.split(' '))
            .current_dir(&self.folder);
        self.etcd = Some(Background::start(&mut command, &self.folder.path().join("etcd.log")).unwrap());
        wait_until("etcd serves", LIMIT, || self.old("root", "get a")).unwrap();
    }

    fn url(&self) -> String {
        format!("https://{}", self.addresses[0])
    }

    fn old(&self, user: &str, line: &str) -> Result<String, String> {
        let flags = format!(
            "--endpoints={} --cacert=ca.crt --cert={user}.crt --key={user}.key",
            self.url()
        );
        etcdctl(self.folder.path(), &format!("{flags} {line}"))
    }

    fn imported(&self, line: &str) -> String {
        etcdctl(
            self.folder.path(),
            &format!("--endpoints={} {line}", self.althing.endpoint()),
        )
        .unwrap()
    }

    fn put_with_lease(&self, user: &str, key: &str) -> String {
        let lease = self
            .old(user, "lease grant 600")
            .unwrap()
            .split(' ')
            .nth(1)
            .unwrap()
            .to_owned();
        self.old(user, &format!("put {key} v --lease={lease}")).unwrap();
        lease
    }

    fn import(&self, user: &str, flags: &str) -> Command {
        self.load("import", user, flags)
    }

    /// `verb` is the command line before the etcd's address. The keys go to keyspaces without users.
    fn load(&self, verb: &str, user: &str, flags: &str) -> Command {
        let is_fenced = verb.contains("--fence") || flags.contains("--fence");
        let stopped = if is_fenced { "" } else { " --clients-stopped" };
        let line = format!(
            "{verb} {} --from-cacert=ca.crt --from-cert={user}.crt --from-key={user}.key --endpoint={} --admin={} --output=json \
             --no-login-needed{stopped} {flags}",
            self.url(),
            self.althing.endpoint(),
            self.althing.admin_url()
        );
        let mut command = Command::new(&self.cli);
        command
            .args(line.split(' '))
            .current_dir(&self.folder)
            .env("XDG_STATE_HOME", self.folder.path());
        command
    }

    #[track_caller]
    fn is_refused(&self, user: &str, flags: &str, cause: &str) {
        let output = self.import(user, flags).output().unwrap();
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(cause),
            "{flags}: {output:?}"
        );
    }

    fn set_quota(&self, keyspace: &str, bytes: u64) {
        let (url, body) = (
            format!("{}/v1/keyspaces/{keyspace}", self.althing.admin_url()),
            json!({"shards": 1, "quotaBytes": bytes}),
        );
        let mut curl = Command::new("curl");
        curl.args([
            "--fail-with-body",
            "--noproxy",
            "*",
            "-XPUT",
            "-Hcontent-type: application/json",
            "-d",
            &body.to_string(),
            &url,
        ]);
        wait_until("the layout is taken", LIMIT, || {
            run(&mut curl).map_err(|error| error.to_string())
        })
        .unwrap();
    }
}

fn a_prefix_moves(family: &str) {
    let bed = Bed::start(family);
    let early = bed.put_with_lease("a", "/a/early");
    let foreign = bed.put_with_lease("b", "/b/key");
    bed.is_refused("a", "--prefix=/b/", "whether the login may read");
    bed.is_refused("a", "--prefix=/a/typo", "no key begins with");
    bed.is_refused("a", "--prefix=/a/ --from-user=a:wrong", "invalid user ID or password");
    bed.is_refused("a", "--prefix=/a/ --fence", "a login with the role root");

    let import = Import::of(bed.import("a", "--prefix=/a/ --from-user=a:secret --follow"));
    let late = bed.put_with_lease("a", "/a/late");
    let detached = bed.put_with_lease("a", "/a/detached");
    bed.old("a", "del /a/detached").unwrap();
    bed.old("b", "put /b/last v").unwrap();
    let result = import.switch();
    assert_eq!(
        (&result["compared"], &result["laterWrites"], &result["revision"]),
        (&json!(2), &json!(0), &json!(7))
    );
    assert_eq!(
        keys(&bed.imported("get --prefix / -wjson")),
        keys(&bed.old("a", "get --prefix /a/ -wjson").unwrap())
    );
    for (lease, expected) in [
        (&early, "TTL(600s)"),
        (&late, "TTL(600s)"),
        (&detached, "TTL(600s)"),
        (&foreign, "already expired"),
    ] {
        let found = bed.imported(&format!("lease timetolive {lease}"));
        assert!(found.contains(expected), "{found}");
    }

    let mut import = Import::of(bed.import("a", "--prefix=/a/ --keyspace=unfenced --follow --watch-source"));
    assert!(import.press_enter());
    bed.old("a", "put /a/behind v").unwrap();
    bed.old("b", "put /b/last v").unwrap();
    bed.old("root", "compact 9").unwrap();
    bed.old("root", &format!("lease revoke {early}")).unwrap();
    let said = import.refused_switch();
    assert!(
        said.contains(r#""laterWrites": 1"#) && said.contains("the key /a/behind"),
        "{said}"
    );
}

fn a_fence_holds_or_is_lifted(family: &str) {
    let bed = Bed::start(family);
    for key in 0..12 {
        bed.old("a", &format!("put /a/{key} {}", "v".repeat(100_000))).unwrap();
    }
    for (keyspace, prefix, writer) in [("part", " --prefix=/a/", "a"), ("whole", "", "b")] {
        let flags = format!("--fence --keyspace={keyspace}{prefix}");
        bed.set_quota(keyspace, 1 << 20);
        bed.is_refused("root", &flags, "quota");
        let put = |number| bed.old(writer, &format!("put /{writer}/new/{number} v"));
        put(0).unwrap();

        bed.set_quota(keyspace, 1 << 30);
        let (result, refusal) = std::thread::scope(|scope| {
            let writes = scope.spawn(|| (0..1_000).find_map(|number| put(number).err()));
            (run(&mut bed.import("root", &flags)).unwrap(), writes.join().unwrap())
        });
        assert!(refusal.is_some() && bed.old(writer, &format!("del /{writer}/new/0")).is_err());
        let result: Value = serde_json::from_str(&result).unwrap();
        let present = keys(&bed.old("root", "get --prefix / --keys-only -wjson").unwrap());
        assert_eq!(result["compared"], present.as_array().unwrap().len());

        bed.is_refused("root", &flags, "has had keys");
        assert!(put(0).is_err(), "a repeated command leaves the fence");
    }
    bed.old("root", "alarm disarm").unwrap();
    bed.old("b", "put /b/key v").unwrap();
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_prefix_moves_with_its_leases_by_its_own_login_and_later_writes_are_reported() {
    ["etcd-3.5", "etcd"].into_iter().for_each(a_prefix_moves);
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_no_write_stays_behind_a_fence_and_a_failed_import_lifts_it() {
    a_fence_holds_or_is_lifted("etcd");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn prefixes_and_fences_work_with_the_other_releases() {
    a_prefix_moves("etcd-3.6");
    for family in ["etcd-3.5", "etcd-3.6"] {
        a_fence_holds_or_is_lifted(family);
        migrate::a_cancellation_leaves_the_fence_of_another_migration(family);
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_an_etcd_that_is_swapped_midway_ends_the_import_and_the_keyspace_takes_the_next() {
    let mut bed = Bed::start("etcd");
    bed.old("a", "put /a/first v").unwrap();
    let import = Import::of(bed.import("a", "--prefix=/a/ --keyspace=blue --follow"));
    bed.start_etcd("second");
    bed.old("a", "put /a/second v").unwrap();
    let said = import.failure();
    assert!(said.contains("another etcd answers"), "{said}");
    bed.start_etcd("first");
    assert_eq!(
        Import::of(bed.import("a", "--prefix=/a/ --keyspace=blue --follow")).switch()["compared"],
        1
    );
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_busy_namespace_behind_a_proxy_is_not_fenced() {
    let bed = Bed::start("etcd");
    let [proxy, ..] = free_addresses(Ipv4Addr::LOCALHOST).unwrap();
    // The proxy takes no certificate that names a user.
    let etcd = Member::start(System::Etcd, &bed.program).unwrap();
    let flags = format!(
        "grpc-proxy start --endpoints={} --listen-addr={proxy} --namespace=/a/",
        etcd.endpoint()
    );
    let mut command = bound();
    command
        .arg(&bed.program)
        .args(flags.split(' '))
        .current_dir(&bed.folder);
    let _proxy = Background::start(&mut command, &bed.folder.path().join("proxy.log")).unwrap();
    wait_until("the proxy serves", LIMIT, || {
        etcdctl(bed.folder.path(), &format!("--endpoints={proxy} put key v"))
    })
    .unwrap();
    let mut import = Command::new(&bed.cli);
    import.args([
        "import",
        &proxy.to_string(),
        "--fence",
        "--admin",
        &bed.althing.admin_url(),
    ]);
    let refusal = run(import.env("XDG_STATE_HOME", bed.folder.path()))
        .unwrap_err()
        .to_string();
    assert!(refusal.contains("namespace in --prefix"), "{refusal}");
    etcdctl(
        bed.folder.path(),
        &format!("--endpoints={} put /b/key v", etcd.endpoint()),
    )
    .unwrap();
}

#[test]
#[ignore = "needs etcd and kube-apiserver: cargo xtask setup"]
fn one_of_two_kube_apiservers_moves_with_its_encrypted_secrets_and_the_other_sees_no_error() {
    const OBJECTS: usize = 30;
    let bed = Bed::start("etcd");
    let folder = bed.folder.path();
    let key = json!({"name": "first", "secret": BASE64.encode(rand::random::<[u8; 32]>().as_ref())});
    let resources =
        json!([{"resources": ["secrets"], "providers": [{"secretbox": {"keys": [key]}}, {"identity": {}}]}]);
    let encryption =
        json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources});
    fs::write(folder.join("encryption"), encryption.to_string()).unwrap();
    let [mut moving, staying] = ["a", "b"].map(|user| {
        let file = |flag: &str, name: &str| format!("--{flag}={}", folder.join(name).display());
        let flags = vec![
            format!("--etcd-prefix=/{user}"),
            file("etcd-cafile", "ca.crt"),
            file("etcd-certfile", &format!("{user}.crt")),
            file("etcd-keyfile", &format!("{user}.key")),
            file("encryption-provider-config", "encryption"),
        ];
        let program = Binaries::installed("kubernetes").unwrap().path("kube-apiserver");
        ControlPlane::start_at(program, &folder.join(user), bed.url(), flags).unwrap()
    });
    moving.wait_for_objects(OBJECTS).unwrap();
    let import = Import::of(bed.import("a", "--prefix=/a/ --follow"));
    moving.wait_for_objects(OBJECTS).unwrap();
    moving.stop();
    println!("{}", import.switch());
    moving.start_with(&bed.althing).unwrap();
    for control_plane in [&moving, &staying] {
        control_plane.wait_for_objects(OBJECTS).unwrap();
        assert_eq!(control_plane.check().unwrap().lists_from_store, 1);
    }
    assert!(moving.failed_writes() > 0, "its apiserver was away");
    assert_eq!(
        (staying.failed_writes(), staying.check().unwrap().lists_from_cache),
        (0, 1)
    );
    assert_eq!(keys(&bed.imported("get --prefix /b/ -wjson")), Value::Null);
    let secret = keys(&bed.imported("get --prefix /a/secrets/ --limit=1 -wjson"));
    assert!(
        BASE64
            .decode(secret[0]["value"].as_str().unwrap().as_bytes())
            .unwrap()
            .starts_with(b"k8s:enc:secretbox:v1:first:")
    );
}
