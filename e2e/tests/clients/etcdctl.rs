//! etcd's own command line with a real member: watches, leases, locks and elections, to the letter of what it prints.

use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use althing_harness::binaries::Binaries;
use althing_harness::command::{run, wait_until};
use althing_harness::single;
use rustix::process::{Pid, Signal, kill_process};

/// Longest wait for what takes at most seconds on an idle machine.
const LIMIT: Duration = Duration::from_secs(60);

/// A process that does not outlive the test.
pub(super) struct Running(pub(super) Child);

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// The lines that a program prints, as they come.
pub(super) fn lines(output: impl Read + Send + 'static) -> Receiver<String> {
    let (printed, lines) = mpsc::channel();
    std::thread::spawn(move || {
        BufReader::new(output)
            .lines()
            .map_while(Result::ok)
            .try_for_each(|line| printed.send(line))
    });
    lines
}

/// A member, and the program that talks to it.
struct Member {
    etcdctl: PathBuf,
    member: single::Member,
}

impl Member {
    fn start() -> Self {
        let etcd = Binaries::installed("etcd").unwrap();
        Self {
            etcdctl: etcd.path("etcdctl"),
            member: single::Member::start_own().unwrap(),
        }
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.etcdctl);
        command
            .arg(format!("--endpoints={}", self.member.endpoint()))
            .args(args);
        command
    }

    /// What etcdctl prints until it ends.
    fn etcdctl(&self, args: &[&str]) -> String {
        run(&mut self.command(args)).unwrap()
    }

    /// Starts an etcdctl that goes on.
    fn begin(&self, args: &[&str]) -> Session {
        let mut command = self.command(args);
        let mut process = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        Session {
            lines: lines(process.stdout.take().unwrap()),
            process: Running(process),
        }
    }

    /// Grants a lease, and returns its id.
    fn grant(&self, ttl: u32) -> String {
        let granted = self.etcdctl(&["lease", "grant", &ttl.to_string()]);
        let id = granted.split(' ').nth(1).unwrap().to_owned();
        assert_eq!(granted, format!("lease {id} granted with TTL({ttl}s)\n"));
        id
    }
}

/// An etcdctl that prints now and then.
struct Session {
    process: Running,
    lines: Receiver<String>,
}

impl Session {
    fn line(&self) -> String {
        self.lines.recv_timeout(LIMIT).expect("etcdctl prints a line")
    }

    fn ends(&mut self) {
        let status = wait_until("etcdctl ends", LIMIT, || {
            let ended = self.process.0.try_wait().map_err(|error| error.to_string())?;
            ended.ok_or_else(|| "it goes on".to_owned())
        });
        assert!(status.unwrap().success());
    }

    /// Ends it as Ctrl-C does: it gives back what it holds.
    fn interrupt(&mut self) {
        kill_process(Pid::from_child(&self.process.0), Signal::INT).unwrap();
        self.ends();
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn etcdctl_watches_keys_and_grants_renews_and_revokes_leases() {
    let member = Member::start();
    member.etcdctl(&["put", "w/1", "one"]);
    let watch = member.begin(&["watch", "--prefix", "w/", "--rev=1"]);
    assert_eq!([(); 3].map(|()| watch.line()), ["PUT", "w/1", "one"]);
    member.etcdctl(&["del", "w/1"]);
    assert_eq!([(); 3].map(|()| watch.line()), ["DELETE", "w/1", ""]);

    let id = member.grant(60);
    member.etcdctl(&["put", &format!("--lease={id}"), "leased", "v"]);
    let told = member.etcdctl(&["lease", "timetolive", "--keys", &id]);
    assert!(
        told.contains("granted with TTL(60s), remaining(") && told.contains("attached keys([leased])"),
        "{told}"
    );
    let renewed = member.etcdctl(&["lease", "keep-alive", "--once", &id]);
    assert_eq!(renewed, format!("lease {id} keepalived with TTL(60)\n"));
    assert_eq!(member.etcdctl(&["lease", "list"]), format!("found 1 leases\n{id}\n"));
    assert_eq!(
        member.etcdctl(&["lease", "revoke", &id]),
        format!("lease {id} revoked\n")
    );
    assert_eq!(member.etcdctl(&["get", "leased"]), "");
    let told = member.etcdctl(&["lease", "timetolive", &id]);
    assert_eq!(told, format!("lease {id} already expired\n"));

    // Renewed every second, so etcdctl soon hears that it is gone.
    let id = member.grant(3);
    let mut renewals = member.begin(&["lease", "keep-alive", &id]);
    let renewed = format!("lease {id} keepalived with TTL(3)");
    assert_eq!(renewals.line(), renewed);
    member.etcdctl(&["lease", "revoke", &id]);
    let mut last = renewals.line();
    while last == renewed {
        last = renewals.line();
    }
    assert_eq!(last, format!("lease {id} expired or revoked."));
    renewals.ends();
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn etcdctl_gives_a_lock_and_an_election_to_one_client_after_the_other() {
    let member = Member::start();
    let mut first = member.begin(&["lock", "door"]);
    assert!(first.line().starts_with("door/"));
    let mut second = member.begin(&["lock", "door", "printenv", "ETCD_LOCK_KEY"]);
    wait_until("the second client is in line", LIMIT, || {
        let keys = member.etcdctl(&["get", "--prefix", "--keys-only", "door/"]);
        if keys.matches("door/").count() == 2 {
            Ok(())
        } else {
            Err(keys)
        }
    })
    .unwrap();
    assert!(second.lines.try_recv().is_err(), "the first client has the lock");
    first.interrupt();
    assert!(second.line().starts_with("door/"));
    second.ends();

    let mut ann = member.begin(&["elect", "mayor", "ann"]);
    assert!(ann.line().starts_with("mayor/"));
    assert_eq!(ann.line(), "ann");
    let observer = member.begin(&["elect", "--listen", "mayor"]);
    assert!(observer.line().starts_with("mayor/"));
    assert_eq!(observer.line(), "ann");
    let bob = member.begin(&["elect", "mayor", "bob"]);
    ann.interrupt();
    for session in [&bob, &observer] {
        assert!(session.line().starts_with("mayor/"));
        assert_eq!(session.line(), "bob");
    }
}
