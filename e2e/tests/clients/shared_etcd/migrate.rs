//! `althing migrate`: from a real etcd, on to another cluster, and back.

use std::ffi::OsStr;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, UNIX_EPOCH};

use althing_harness::background::Background;
use althing_harness::command::{run, wait_until};
use althing_harness::forced_swap::{end_request, freeze_request};
use althing_harness::http;
use althing_harness::ports::free_addresses;
use althing_harness::process::ProcessId;
use althing_harness::single::Member;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{Bed, LIMIT, etcdctl, keys};

pub(super) fn await_line(mover: &Background, line: &str) {
    wait_until(line, LIMIT, || {
        mover.log().contains(line).then_some(()).ok_or_else(|| mover.log())
    })
    .unwrap();
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_each_mistake_has_its_reason_and_the_same_keyspace_takes_the_next_attempt() {
    let mut bed = Bed::start("etcd");
    for key in 0..12 {
        bed.old("a", &format!("put /a/{key} {}", "v".repeat(100_000))).unwrap();
    }
    let migrate = |bed: &Bed, flags: &str| bed.load("migrate --keyspace=blue --from", "a", flags);
    bed.set_quota("blue", 1 << 20);
    for (flags, cause) in [
        ("--prefix=/b/", "whether the login may read"),
        ("--prefix=/a/typo", "no key begins with"),
        ("--prefix=/a/ --from-user=a:wrong", "invalid user ID or password"),
        ("--prefix=/a/ --fence", "a login with the role root"),
        ("--prefix=/a/ --manual", "quota"),
    ] {
        let refusal = run(&mut migrate(&bed, flags)).unwrap_err().to_string();
        assert!(refusal.contains(cause), "{refusal}");
    }
    bed.set_quota("blue", 1 << 30);
    let mut mover = Background::start(
        &mut migrate(&bed, "--prefix=/a/ --manual"),
        &bed.folder.path().join("mover"),
    )
    .unwrap();
    await_line(&mover, "changes follow");
    bed.start_etcd("second");
    bed.old("a", "put /a/second v").unwrap();
    await_line(&mover, "another etcd answers");
    mover.kill().unwrap();
    bed.start_etcd("first");
    let result = run(&mut migrate(&bed, "--prefix=/a/")).unwrap();
    assert_eq!(serde_json::from_str::<Value>(&result).unwrap()["compared"], 12);
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_fenced_tenant_moves_on_and_back_with_its_revisions_leases_users_and_backups() {
    let (bed, next) = (Bed::start("etcd"), Member::start_own().unwrap());
    let (folder, [here, there, ..]) = (bed.folder.path(), free_addresses(Ipv4Addr::LOCALHOST).unwrap());
    let lease = bed.put_with_lease("a", "/a/leased");
    let migrate = |flags: &str| bed.load("migrate --keyspace=blue --prefix=/a/ --fence --from", "root", flags);
    let mut mover = Background::start(&mut migrate("--manual"), &folder.join("mover")).unwrap();
    await_line(&mover, "changes follow");
    mover.kill().unwrap();
    run(&mut migrate("--cancel")).unwrap();
    bed.old("a", "put /a/cancelled v").unwrap();

    std::thread::scope(|scope| {
        let writes = scope.spawn(|| (0..2_000).find_map(|number| bed.old("a", &format!("put /a/{number} v")).err()));
        run(&mut migrate(&format!("--port={}", here.port()))).unwrap();
        assert!(writes.join().unwrap().unwrap().contains("permission denied"));
    });
    bed.old("b", "put /b/key v").unwrap();
    let expected = keys(&bed.old("a", "get --prefix /a/ -wjson").unwrap());
    let ask = |address, line: &str| etcdctl(folder, &format!("--endpoints={address} {line}"));
    for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
        ask(here, line).unwrap();
    }
    let cli = |member: &Member, line: &str| {
        let line = format!(
            "{line} --keyspace=blue --endpoint={} --admin={} --user=root:secret",
            member.endpoint(),
            member.admin_url()
        );
        run(Command::new(&bed.cli)
            .args(line.split(' '))
            .current_dir(folder)
            .env("XDG_STATE_HOME", folder))
        .unwrap()
    };
    cli(&bed.althing, "backup saved");
    for (from, to, old, new) in [(&bed.althing, &next, here, there), (&next, &bed.althing, there, here)] {
        let line = format!(
            "migrate --from={} --from-admin={} --from-user=root:secret --port={}",
            from.endpoint(),
            from.admin_url(),
            new.port()
        );
        cli(to, &line);
        assert!(cli(to, &line).contains("moved already"));
        let root = |line: &str| ask(new, &format!("--user=root:secret {line}")).unwrap();
        assert_eq!(keys(&root("get --prefix /a/ -wjson")), expected);
        assert!(root(&format!("lease timetolive {lease} --keys")).contains("/a/leased"));
        assert!(ask(new, "get k").unwrap_err().contains("user name is empty"));
        assert!(ask(old, "--user=root:secret --dial-timeout=1s --command-timeout=1s get k").is_err());
        root("put k v");
        cli(to, "backup saved");
        // The former cluster goes on with its other keyspaces.
        let seconds = || UNIX_EPOCH.elapsed().unwrap().as_secs();
        let moved = seconds();
        wait_until("a second has passed", LIMIT, || {
            (seconds() > moved).then_some(()).ok_or_else(String::new)
        })
        .unwrap();
        let line = format!("backup saved --name=rest-{} --endpoint={}", new.port(), from.endpoint());
        run(Command::new(&bed.cli).args(line.split(' ')).current_dir(folder)).unwrap();
        let head: Value = serde_json::from_str(&root("get k -wjson")).unwrap();
        let checked = cli(to, "backup saved --check");
        assert!(checked.contains(&head["header"]["revision"].to_string()), "{checked}");
    }
    let listed = cli(&bed.althing, "backup saved --list");
    assert_eq!(listed.matches("all keys").count(), 3, "{listed}");
}

/// A way to a member's admin port that is cut when the switch asks for its freeze, which is behind the fence.
struct AdminLink {
    address: SocketAddr,
    is_cut: AtomicBool,
    is_mended: AtomicBool,
    /// Of each batch of keys.
    delay: Duration,
}

impl AdminLink {
    fn start(member: &Member, delay: Duration) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let admin: SocketAddr = member.admin_url().trim_start_matches("http://").parse().unwrap();
        let link = Arc::new(Self {
            address: listener.local_addr().unwrap(),
            is_cut: AtomicBool::new(false),
            is_mended: AtomicBool::new(false),
            delay,
        });
        let shared = Arc::clone(&link);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let link = Arc::clone(&shared);
                std::thread::spawn(move || link.forward(&client, admin));
            }
        });
        link
    }

    /// The same command, through this link. It ends at a hangup.
    fn divert(&self, bed: &Bed, migrate: &Command) -> Command {
        let through_link = |flag: &OsStr| {
            let flag = flag.to_str().unwrap();
            flag.replace(&bed.althing.admin_url(), &format!("http://{}", self.address))
        };
        let mut command = Command::new("env");
        command.arg("--default-signal=HUP").arg(migrate.get_program());
        command.args(migrate.get_args().map(through_link));
        command.current_dir(&bed.folder);
        command
    }

    fn await_cut(&self, mover: &Background) {
        wait_until("the link is cut", LIMIT, || {
            self.is_cut.load(SeqCst).then_some(()).ok_or_else(|| mover.log())
        })
        .unwrap();
    }

    #[expect(clippy::disallowed_methods, reason = "delays a real connection")]
    fn forward(&self, mut client: &TcpStream, admin: SocketAddr) -> std::io::Result<()> {
        let (member, mut buffer) = (TcpStream::connect(admin)?, vec![0; 1 << 16]);
        std::thread::scope(|scope| {
            let (mut responses, mut receiver) = (&member, client);
            scope.spawn(move || std::io::copy(&mut responses, &mut receiver));
            while let Ok(length @ 1..) = client.read(&mut buffer) {
                let has = |text: &[u8]| buffer[..length].windows(text.len()).any(|bytes| bytes == text);
                if has(b"/rows ") {
                    std::thread::sleep(self.delay);
                }
                let is_freeze = has(b"/freeze ");
                let is_cut = self.is_cut.fetch_or(is_freeze, SeqCst) || is_freeze;
                if (is_cut && !self.is_mended.load(SeqCst)) || (&member).write_all(&buffer[..length]).is_err() {
                    break;
                }
            }
            client.shutdown(Shutdown::Both).and(member.shutdown(Shutdown::Both))
        })
    }
}

fn hang_up(mover: &Background) {
    run(Command::new("sh").args(["-c", &format!("kill -HUP {}", mover.id())])).unwrap();
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_leases_outlast_a_hangup_behind_the_fence_of_a_prefix_until_the_target_responds() {
    let bed = Bed::start("etcd");
    let link = AdminLink::start(&bed.althing, Duration::ZERO);
    bed.old("a", "put /a/first v").unwrap();
    let migrate = bed.load(
        "migrate --keyspace=blue --prefix=/a/ --fence --from",
        "root",
        "--manual",
    );
    let log = bed.folder.path().join("mover");
    let mover = Background::start(&mut link.divert(&bed, &migrate), &log).unwrap();
    await_line(&mover, "changes follow");
    let granted = bed.old("a", "lease grant 8").unwrap();
    let lease = granted.split(' ').nth(1).unwrap();
    bed.old("a", &format!("put /a/leased v --lease={lease}")).unwrap();
    let line = format!("migrate --keyspace=blue --switch --admin={}", bed.althing.admin_url());
    let switch = Background::start(
        Command::new(&bed.cli).args(line.split(' ')),
        &log.with_extension("switch"),
    )
    .unwrap();
    link.await_cut(&mover);
    assert!(bed.old("a", &format!("lease keep-alive --once {lease}")).is_err());

    hang_up(&mover);
    // That takes longer than the TTL.
    await_line(&mover, "renews the tenant's leases until");
    await_line(&switch, "waits for a report");
    assert!(bed.old("a", "put /a/fenced v").is_err());
    link.is_mended.store(true, SeqCst);
    await_line(&mover, "this run has switched nothing");
    bed.old("a", &format!("lease keep-alive --once {lease}")).unwrap();
    assert!(bed.old("a", "get /a/leased").unwrap().contains("/a/leased"));
    await_line(&switch, "no migration into blue");
}

/// A mover is killed behind its fence, and another keyspace takes the keys before the first migration is cancelled.
pub(super) fn a_cancellation_leaves_the_fence_of_another_migration(family: &str) {
    let bed = Bed::start(family);
    let put = || bed.old("a", "put /a/key v");
    put().unwrap();
    for (number, prefix, is_lifted_by_hand) in [
        (0, " --prefix=/a/", false),
        (1, " --prefix=/a/", true),
        (2, "", false),
        (3, "", true),
    ] {
        let migrate = |keyspace: &str, flags: &str| {
            bed.load(
                "migrate --from",
                "root",
                &format!("--keyspace={keyspace}-{number} {flags}{prefix}"),
            )
        };
        let kill_in_switch = |keyspace: &str| {
            let (link, log) = (
                AdminLink::start(&bed.althing, Duration::ZERO),
                format!("{keyspace}-{number}"),
            );
            let mut command = link.divert(&bed, &migrate(keyspace, "--fence"));
            let mut mover = Background::start(&mut command, &bed.folder.path().join(log)).unwrap();
            link.await_cut(&mover);
            mover.kill().unwrap();
            assert!(put().is_err());
        };
        // As by someone who forgets to delete the roles of the claims, and is told so.
        let lift_by_hand = || {
            bed.old("root", "alarm disarm").unwrap();
            bed.old("root", "role grant-permission a --prefix readwrite /a/")
                .unwrap();
            put().unwrap();
            if !prefix.is_empty() {
                follow_refusal(&bed, &mut migrate("refused", "--fence"));
            }
        };
        kill_in_switch("killed");
        if is_lifted_by_hand {
            lift_by_hand();
        }
        run(&mut migrate("complete", "--fence")).unwrap();
        run(&mut migrate("killed", "--cancel")).unwrap();
        assert!(put().is_err(), "case {number}");
        let repeated = run(&mut migrate("complete", "--fence")).unwrap_err().to_string();
        assert!(repeated.contains("its switch is complete"), "{repeated}");

        lift_by_hand();
        kill_in_switch("alone");
        run(&mut migrate("alone", "--cancel")).unwrap();
        put().unwrap();
        assert!(!bed.old("root", "role list").unwrap().contains("althing-"));
    }
}

/// Runs the `etcdctl` commands that a refusal names.
fn follow_refusal(bed: &Bed, migrate: &mut Command) {
    let refusal = run(migrate).unwrap_err().to_string();
    let lines = refusal.lines().filter_map(|line| line.trim().strip_prefix("etcdctl "));
    let lines = Vec::from_iter(lines.filter(|line| line.starts_with("role delete althing-")));
    assert!(!lines.is_empty(), "{refusal}");
    lines.into_iter().for_each(|line| drop(bed.old("root", line).unwrap()));
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_no_migration_relies_on_a_fence_that_another_is_lifting() {
    let bed = Bed::start("etcd");
    bed.old("a", "put /a/key v").unwrap();
    let root = |line: &str| bed.old("root", line).unwrap();
    // The other has found no claim, and is about to grant.
    root("role grant-permission a --prefix read /a/");
    root("role add althing-unfence-000001");
    root("role grant-permission althing-unfence-000001 --prefix read /a/");
    let migrate = || bed.load("migrate --keyspace=blue --prefix=/a/ --from", "root", "--fence");
    let mover = Background::start(&mut migrate(), &bed.folder.path().join("mover")).unwrap();
    wait_until("it has its claim", LIMIT, || {
        let has_claim = root("role list").contains("althing-fence-");
        has_claim.then_some(()).ok_or_else(|| mover.log())
    })
    .unwrap();
    root("role grant-permission a --prefix readwrite /a/");
    root("role delete althing-unfence-000001");
    await_line(&mover, "this run has switched nothing");

    root("role grant-permission a --prefix read /a/");
    root("role add althing-unfence-000002");
    root("role grant-permission althing-unfence-000002 --prefix read /a/");
    follow_refusal(&bed, &mut migrate());
    run(&mut migrate()).unwrap();
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_cancellation_leaves_the_fence_of_another_migration() {
    a_cancellation_leaves_the_fence_of_another_migration("etcd");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_tenant_that_never_stops_writing_enters_a_slow_cluster() {
    let bed = Bed::start("etcd");
    let link = AdminLink::start(&bed.althing, Duration::from_millis(1_100));
    link.is_mended.store(true, SeqCst);
    bed.old("a", "put /a/key v").unwrap();
    let migrate = bed.load("migrate --keyspace=blue --prefix=/a/ --from", "root", "--fence");
    let mover = Background::start(&mut link.divert(&bed, &migrate), &bed.folder.path().join("mover")).unwrap();
    wait_until("the fence is raised", LIMIT, || {
        bed.old("a", "put /a/key v").err().ok_or_else(|| mover.log())
    })
    .unwrap();
    await_line(&mover, r#""switched""#);
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_waiting_mover_says_so_and_a_hangup_ends_one_in_order_unless_it_is_ignored() {
    let bed = Bed::start("etcd");
    bed.old("a", "put /a/key v").unwrap();
    let start = |signals: &str, log: &str| {
        let migrate = bed.load(
            "migrate --keyspace=blue --prefix=/a/ --manual --from",
            "a",
            "--watch-source=0",
        );
        let mut command = Command::new("env");
        command.arg(signals).arg(migrate.get_program()).args(migrate.get_args());
        Background::start(command.current_dir(&bed.folder), &bed.folder.path().join(log)).unwrap()
    };
    let first = start("--default-signal=HUP", "mover");
    await_line(&first, "changes follow");
    let mut second = start("--ignore-signal=HUP", "rival");
    await_line(&second, "another load may be under way");
    hang_up(&second);
    hang_up(&first);
    await_line(&first, "this run has switched nothing");
    await_line(&second, "changes follow");
    second.kill().unwrap();
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_mover_whose_messages_cannot_be_written_still_finishes() {
    let bed = Bed::start("etcd");
    bed.old("a", "put /a/key v").unwrap();
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let mut migrate = bed.load("migrate --keyspace=blue --prefix=/a/ --from", "root", "--fence");
    let output = migrate.stderr(full).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(
        serde_json::from_slice::<Value>(&output.stdout).unwrap()["switched"],
        true
    );
}

fn resolve(bed: &Bed, member: &Member, keyspace: &str, decision: &str) -> Result<String, String> {
    let line = format!(
        "migrate --keyspace={keyspace} --admin={} --resolve={decision}",
        member.admin_url()
    );
    run(Command::new(&bed.cli).args(line.split(' '))).map_err(|error| error.to_string())
}

/// As in docs/operate/move-tenants.md.
#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_copy_whose_source_is_lost_in_the_switch_can_be_accepted() {
    let (bed, next) = (Bed::start("etcd"), Member::start_own().unwrap());
    let (folder, [address, ..]) = (bed.folder.path(), free_addresses(Ipv4Addr::LOCALHOST).unwrap());
    bed.old("a", "put /a/key kept").unwrap();
    run(&mut bed.import("a", "--keyspace=blue --prefix=/a/")).unwrap();
    let line = format!(
        "migrate --manual --keyspace=blue --from={} --from-admin={} --admin={}",
        bed.althing.endpoint(),
        bed.althing.admin_url(),
        next.admin_url()
    );
    let mut mover = Background::start(Command::new(&bed.cli).args(line.split(' ')), &folder.join("mover")).unwrap();
    await_line(&mover, "changes follow");
    mover.kill().unwrap();

    let admin = |path: &str, body: Option<Value>| {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--fail-with-body", "--noproxy", "*"])
            .arg(format!("{}/v1/{path}", next.admin_url()));
        run(curl.args(body.iter().flat_map(|body| ["--json".to_owned(), body.to_string()])))
    };
    let state: Value = serde_json::from_str(&admin("keyspaces/blue/migration", None).unwrap()).unwrap();
    let id = &state["load"]["id"];
    assert!(
        resolve(&bed, &next, "blue", "serve-unfinished-copy")
            .unwrap_err()
            .contains("may never have stopped")
    );
    let layout = json!({"shards": 1, "replicas": 1, "port": address.port()});
    admin(
        "keyspaces/blue/preparation",
        Some(json!({"prepare": {"id": id, "note": "", "layout": layout}})),
    )
    .unwrap();
    assert!(
        resolve(&bed, &next, "blue", "serve-copy")
            .unwrap_err()
            .contains("serve-unfinished-copy")
    );
    for decision in ["serve-unfinished-copy", "serve-copy"] {
        resolve(&bed, &next, "blue", decision).unwrap();
    }
    for (member, decision) in [
        (&next, "drop-copy"),
        (&next, "drop-source"),
        (&bed.althing, "drop-source"),
    ] {
        assert!(
            resolve(&bed, member, "blue", decision)
                .unwrap_err()
                .contains("nothing was changed")
        );
    }
    assert!(
        etcdctl(
            folder,
            &format!("--endpoints={address} --dial-timeout=30s --command-timeout=30s get /a/key")
        )
        .unwrap()
        .contains("kept")
    );
    for line in [line.clone(), line.replace("--manual", "--cancel")] {
        let refusal = run(Command::new(&bed.cli).args(line.split(' ')))
            .unwrap_err()
            .to_string();
        assert!(refusal.contains("both clusters have tenant"), "{refusal}");
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
#[expect(clippy::disallowed_methods, reason = "the source is lost for a real time")]
fn a_source_that_returns_after_its_tenant_has_moved_on_stays_closed() {
    let (bed, next, third) = (
        Bed::start("etcd"),
        Member::start_own().unwrap(),
        Member::start_own().unwrap(),
    );
    bed.old("a", "put /a/key kept").unwrap();
    let admin = |member: &Member, method: &str, path: &str, body: &Value| -> Value {
        let response = http::call(method, member.admin(), &format!("/v1/{path}"), &body.to_string());
        serde_json::from_str(&response.unwrap()).unwrap()
    };
    let state = |member: &Member, name: &str| admin(member, "GET", &format!("keyspaces/{name}/migration"), &json!({}));
    let migrate = |from: &Member, to: &Member, name: &str, flags: &str| {
        let line = format!(
            "migrate --keyspace={name} --from={} --from-admin={} --admin={} {flags}",
            from.endpoint(),
            from.admin_url(),
            to.admin_url()
        );
        let mut command = Command::new(&bed.cli);
        command.args(line.split_whitespace());
        command
    };
    let (names, source) = (["blue", "red", "green", "white", "black"], &bed.althing);
    let loads = names.map(|name| {
        run(&mut bed.import("a", &format!("--keyspace={name} --prefix=/a/"))).unwrap();
        let log = bed.folder.path().join(name);
        let order = if name == "green" { "--order=first" } else { "" };
        let mut command = migrate(source, &next, name, &format!("--manual {order}"));
        let mut mover = Background::start(&mut command, &log).unwrap();
        await_line(&mover, "changes follow");
        mover.kill().unwrap();
        state(&next, name)["load"]["id"].take()
    });
    for name in names {
        let freeze = freeze_request(&state(source, name), &state(&next, name), "next");
        admin(source, "POST", &format!("keyspaces/{name}/departure"), &freeze);
    }
    let process = ProcessId::of(source.id()).unwrap();
    process.signal(Signal::STOP).unwrap();
    std::thread::sleep(Duration::from_secs(31));

    // Blue and red move on, and the name of red is freed. The loads of green and white were never prepared, and the latter is gone.
    // The copy of black is deleted.
    let swap = |name: &str, load: &Value| {
        let prepare = json!({"prepare": {"id": load, "note": ""}});
        admin(&next, "POST", &format!("keyspaces/{name}/preparation"), &prepare);
        admin(&next, "POST", &format!("loads/{load}/end"), &end_request());
        resolve(&bed, &next, name, "serve-copy").unwrap();
    };
    swap("black", &loads[4]);
    let black = state(&next, "black")["tenant"]["uid"].take();
    let deletion = format!("/v1/tenants/{}/deletion", black.as_str().unwrap());
    http::call("PUT", next.admin(), &deletion, r#"{"graceSeconds": 600}"#).unwrap();
    for (name, load) in names.iter().zip(&loads).take(2) {
        swap(name, load);
        run(&mut migrate(&next, &third, name, "")).unwrap();
        wait_until("its keys are dropped", LIMIT, || {
            let state = state(&next, name);
            state["tenant"].is_null().then_some(()).ok_or_else(|| state.to_string())
        })
        .unwrap();
    }
    let forget = json!({"forget": state(&next, "red")["departure"]["operation"]});
    admin(&next, "POST", "keyspaces/red/departure", &forget);
    let cancel_load = format!("/v1/loads/{}", loads[3]);
    http::call("DELETE", next.admin(), &cancel_load, "").unwrap();
    process.signal(Signal::CONT).unwrap();

    let cancelled = run(&mut migrate(source, &next, "blue", "--cancel")).unwrap();
    assert!(cancelled.contains("swapped in by hand"), "{cancelled}");
    for (name, flags, advice) in [
        ("red", "", "a third cluster may serve"),
        ("red", "--cancel", "a third cluster may serve"),
        ("red", "--order=next", "a third cluster may serve"),
        ("black", "", "its copy in next is deleted"),
        ("black", "--cancel", "its copy in next is deleted"),
        ("white", "", "run the migration to next with --cancel"),
        ("white", "--order=next", "the operator opens it"),
        ("green", "", "run the migration to next with --cancel"),
        ("green", "--order=first", "the operator opens it"),
    ] {
        let refusal = run(&mut migrate(source, &next, name, flags)).unwrap_err().to_string();
        assert!(refusal.contains(advice), "{refusal}");
    }
    run(&mut migrate(source, &next, "white", "--cancel")).unwrap();
    let (frozen, load) = (state(source, "green"), &loads[2]);
    let note = json!({"cluster": {"id": frozen["cluster"], "operation": frozen["departure"]["operation"]}});
    let prepare = json!({"prepare": {"id": load, "note": note.to_string()}});
    admin(&next, "POST", "keyspaces/green/preparation", &prepare);
    admin(&next, "POST", &format!("loads/{load}/end"), &end_request());
    run(&mut migrate(source, &next, "green", "--cancel")).unwrap();
    http::call("POST", next.admin(), &format!("/v1/loads/{load}/swap"), "{}").unwrap_err();
    run(&mut migrate(source, &next, "green", "--order=first")).unwrap();
    let phases = names.map(|name| state(source, name)["departure"]["phase"].take());
    assert_eq!(json!(phases), json!(["Moved", "Frozen", "Moved", null, "Frozen"]));

    let refusal = resolve(&bed, source, "red", "drop-copy").unwrap_err();
    assert!(refusal.contains("is the source"), "{refusal}");
    let refusal = resolve(&bed, source, "red", "drop-source").unwrap_err();
    assert!(refusal.contains("its last keys"), "{refusal}");
    for _ in 0..2 {
        resolve(&bed, source, "black", "reopen-source").unwrap();
        resolve(&bed, source, "red", "drop-source --accept-loss").unwrap();
    }
    assert!(
        resolve(&bed, source, "red", "reopen-source")
            .unwrap_err()
            .contains("never serves here again")
    );
    let phases = ["black", "red"].map(|name| state(source, name)["departure"]["phase"].take());
    assert_eq!(json!(phases), json!([null, "Moved"]));

    let mut command = migrate(source, &third, "white", "--manual");
    let mut mover = Background::start(&mut command, &bed.folder.path().join("again")).unwrap();
    await_line(&mover, "changes follow");
    mover.kill().unwrap();
    resolve(&bed, &third, "white", "drop-copy").unwrap();
    let prepare = json!({"prepare": {"id": state(&third, "white")["load"]["id"], "note": ""}});
    admin(&third, "POST", "keyspaces/white/preparation", &prepare);
    let refusal = resolve(&bed, &third, "white", "drop-copy").unwrap_err();
    assert!(refusal.contains("only this copy"), "{refusal}");
    resolve(&bed, &third, "white", "drop-copy --accept-loss").unwrap();
    assert_eq!(state(&third, "white")["load"], Value::Null);
}
