//! An import or a migration takes no wrong keys, opens none, and leaves no write behind.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use althing_harness::background::{Background, bound};
use althing_harness::command::{run, wait_until};
use althing_harness::ports::free_addresses;

use super::{Bed, LIMIT, etcdctl};
use crate::control_plane::Import;

/// The command lines before the etcd's address.
const VERBS: [&str; 2] = ["import --keyspace=blue", "migrate --keyspace=blue --from"];

/// With exactly these flags.
fn command(bed: &Bed, line: &str) -> Command {
    let mut command = Command::new(&bed.cli);
    command.args(line.split_whitespace());
    command.args(["--output=json", "--admin", &bed.althing.admin_url()]);
    command
        .current_dir(&bed.folder)
        .env("XDG_STATE_HOME", bed.folder.path());
    command
}

fn as_user(bed: &Bed, user: &str, verb: &str, flags: &str) -> Command {
    let login = format!("--from-cacert=ca.crt --from-cert={user}.crt --from-key={user}.key");
    command(bed, &format!("{verb} {} {login} {flags}", bed.url()))
}

#[track_caller]
fn is_refused(mut command: Command, cause: &str) {
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains(cause), "{command:?}: {said}");
}

/// Members of an etcd without TLS and users.
struct PlainEtcd<'a> {
    bed: &'a Bed,
    /// For clients and for peers.
    addresses: [[SocketAddr; 2]; 3],
}

impl<'a> PlainEtcd<'a> {
    fn new(bed: &'a Bed) -> Self {
        let addresses = [(); 3].map(|()| {
            let [client, peer, ..] = free_addresses(Ipv4Addr::LOCALHOST).unwrap();
            [client, peer]
        });
        Self { bed, addresses }
    }

    /// Starts one of the first `members`.
    fn start(&self, member: usize, members: usize, flags: &str) -> Background {
        let [client, peer] = self.addresses[member];
        let all = Vec::from_iter((0..members).map(|one| format!("e{one}=http://{}", self.addresses[one][1])));
        let flags = format!(
            "--name=e{member} --data-dir=e{member} --listen-client-urls=http://{client} --advertise-client-urls=http://{client} \
             --listen-peer-urls=http://{peer} --initial-advertise-peer-urls=http://{peer} --initial-cluster={} {flags}",
            all.join(",")
        );
        let mut command = bound();
        command.arg(&self.bed.program).args(flags.split_whitespace());
        let log = self.bed.folder.path().join(format!("e{member}.log"));
        Background::start(command.current_dir(&self.bed.folder), &log).unwrap()
    }

    fn await_output(&self, member: usize, line: &str, expected: &str) {
        wait_until(line, LIMIT, || {
            let line = format!("--endpoints={} {line}", self.addresses[member][0]);
            let output = etcdctl(self.bed.folder.path(), &line)?;
            output.contains(expected).then_some(()).ok_or(output)
        })
        .unwrap();
    }

    fn load(&self, verb: &str, member: usize, flags: &str) -> Command {
        command(self.bed, &format!("{verb} {} {flags}", self.addresses[member][0]))
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_keys_that_needed_a_login_go_only_to_a_keyspace_that_needs_one() {
    let bed = Bed::start("etcd");
    bed.old("a", "put /a/password hunter2").unwrap();
    let open = "needs neither a login nor a certificate";
    for verb in VERBS.into_iter().chain(["import"]) {
        is_refused(as_user(&bed, "root", verb, "--fence"), open);
        is_refused(as_user(&bed, "a", verb, "--prefix=/a/ --clients-stopped"), open);
    }
    bed.old("a", "put /a/unfenced v").unwrap();

    // The refusal has left it open for the advice.
    for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
        bed.imported(line);
    }
    run(&mut as_user(&bed, "a", "import", "--prefix=/a/ --clients-stopped")).unwrap();
    assert!(bed.imported("--user=root:secret get /a/password").contains("hunter2"));
    let anonymous = format!("--endpoints={} get /a/password", bed.althing.endpoint());
    let refusal = etcdctl(bed.folder.path(), &anonymous).unwrap_err();
    assert!(refusal.contains("user name is empty"), "{refusal}");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_switch_needs_a_fence_or_stopped_clients_and_a_writer_refutes_that_word() {
    let bed = Bed::start("etcd");
    bed.old("a", "put /a/key v").unwrap();
    for verb in VERBS {
        is_refused(as_user(&bed, "root", verb, "--no-login-needed"), "add --fence");
    }
    let is_over = AtomicBool::new(false);
    let import = || as_user(&bed, "a", VERBS[0], "--prefix=/a/ --no-login-needed --clients-stopped");
    let output = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                bed.old("a", "put /a/key v").unwrap();
            }
        });
        let output = import().output();
        is_over.store(true, Ordering::Relaxed);
        output.unwrap()
    });
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.contains("nothing was switched"),
        "{said}"
    );
    run(&mut import()).unwrap();

    let flags = "--prefix=/a/ --no-login-needed --clients-stopped --watch-source=600";
    let mut migrate = as_user(&bed, "a", "migrate --keyspace=green --from", flags);
    let mover = Background::start(&mut migrate, &bed.folder.path().join("mover")).unwrap();
    super::migrate::await_line(&mover, "green serves");
    bed.old("a", "put /a/behind v").unwrap();
    super::migrate::await_line(&mover, "the switch was complete by then");
    assert!(mover.log().contains("the key /a/behind"), "{}", mover.log());
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_prefix_takes_and_fences_no_neighbour() {
    let bed = Bed::start("etcd");
    bed.old("a", "put /a/key v").unwrap();
    let load = |verb, flags: &str| as_user(&bed, "root", verb, &format!("--prefix=/a --no-login-needed {flags}"));
    let mut early = Import::of(load(VERBS[0], "--follow"));
    bed.old("root", "role grant-permission b --prefix readwrite /a-staging/")
        .unwrap();
    for verb in VERBS {
        is_refused(load(verb, "--fence"), "keys of the role b");
    }
    bed.old("b", "put /a-staging/token v").unwrap();
    let said = early.refused_switch();
    assert!(said.contains("/a-staging/token"), "{said}");
    for verb in VERBS {
        is_refused(load(verb, "--clients-stopped"), "/a-staging/token");
    }
    run(&mut load(VERBS[0], "--fence --owns-prefix")).unwrap();
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_corrupt_member_is_not_copied_before_or_after_its_alarm() {
    let bed = Bed::start("etcd");
    let etcd = PlainEtcd::new(&bed);
    let start = |flags: &str| [0, 1, 2].map(|member| etcd.start(member, 3, flags));
    let members = start("");
    etcd.await_output(0, "put owner value-GOOD", "OK");
    etcd.await_output(2, "get owner", "GOOD");
    // A snapshot commits the member's database, so its log does not bring the value back.
    etcd.await_output(2, "snapshot save whole.db", "");
    drop(members);
    let database = bed.folder.path().join("e2/member/snap/db");
    let mut bytes = fs::read(&database).unwrap();
    while let Some(at) = bytes.windows(10).position(|part| part == b"value-GOOD") {
        bytes[at..at + 10].copy_from_slice(b"value-XXXX");
    }
    fs::write(&database, bytes).unwrap();

    let members = start("");
    etcd.await_output(2, "get owner", "XXXX");
    (0..2).for_each(|member| etcd.await_output(member, "get owner", "GOOD"));
    for verb in VERBS {
        is_refused(etcd.load(verb, 2, "--fence"), "one of the two is corrupt");
    }
    drop(members);

    let _members = start("--corrupt-check-time=1s");
    etcd.await_output(2, "alarm list", "CORRUPT");
    for verb in VERBS {
        is_refused(etcd.load(verb, 2, "--fence"), "the alarm CORRUPT");
    }
    etcd.await_output(2, "snapshot save corrupt.db", "");
    is_refused(command(&bed, "import corrupt.db"), "the alarm CORRUPT");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_learner_is_named_as_one_and_two_sound_members_pass() {
    let bed = Bed::start("etcd");
    let etcd = PlainEtcd::new(&bed);
    let _voters = [0, 1].map(|member| etcd.start(member, 2, "--strict-reconfig-check=false"));
    etcd.await_output(0, "put key v", "OK");
    let add = format!("member add e2 --learner --peer-urls=http://{}", etcd.addresses[2][1]);
    etcd.await_output(0, &add, "added");
    let _learner = etcd.start(2, 3, "--initial-cluster-state=existing");
    etcd.await_output(2, "get key --consistency=s", "key");
    for verb in VERBS {
        is_refused(etcd.load(verb, 2, "--fence"), "it is a learner");
    }
    let output = etcd.load(VERBS[1], 0, "--fence").output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && !said.contains("no second member"), "{said}");
}
