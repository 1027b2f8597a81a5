//! Both servers get the same settings as flags, variables or a file. Both serve or both exit, unless the manual says why not.

use std::collections::BTreeMap;
use std::fs;

use althing_harness::binaries::etcd_source;
use althing_harness::paths::checkout;
use althing_harness::system::System;
use rand::prelude::*;

use crate::server::{Server, seed};

/// Groups of settings that etcd takes in any combination. `@` is the member's host.
const VALID: &[&str] = &[
    "name=nœud-1",
    "wal-dir=fast",
    "unsafe-no-fsync=true",
    "force-new-cluster=true",
    "pre-vote=false",
    "strict-reconfig-check=false",
    "enable-grpc-gateway=false",
    "socket-reuse-port=true socket-reuse-address=true",
    "heartbeat-interval=5 election-timeout=500",
    "max-request-bytes=52428800",
    "max-txn-ops=100000",
    "quota-backend-bytes=0x80000000",
    "quota-backend-bytes=-1",
    "snapshot-count=500 max-wals=0 max-learners=3",
    "bcrypt-cost=2",
    "bcrypt-cost=20 auth-token-ttl=0",
    "watch-progress-notify-interval=1000000ns",
    "corrupt-check-time=60000000000ns",
    "feature-gates=CompactHashCheck=True,InitialCorruptCheck=1",
    "feature-gates=LeaseCheckpoint=true,LeaseCheckpointPersist=t,AllBeta=true",
    "auto-compaction-mode=periodic auto-compaction-retention=1h30m",
    "auto-compaction-mode=revision auto-compaction-retention=5m",
    "discovery-user=user discovery-password=password",
    "log-outputs=stderr,copy.log",
    "log-level=WARN log-format=console",
    "tls-max-version=TLS1.2",
    "distributed-tracing-service-name=a distributed-tracing-instance-id=b",
    "metrics=extensive listen-metrics-urls=http://@:2381",
    "listen-client-urls=http://@:2379,unix://clients:0",
    "listen-client-urls=http://@:2379,https://@:2379 auto-tls=true",
    "listen-peer-urls=unix://peers:0 initial-advertise-peer-urls=unix://peers:0",
    "listen-peer-urls=http://@:2380,https://@:2390 initial-advertise-peer-urls=http://@:2380 peer-auto-tls=true",
    "listen-peer-urls=http://@:0 initial-advertise-peer-urls=http://@:2380",
    "listen-peer-urls=http://@:2380,http://@:2390 initial-advertise-peer-urls=http://@:2390,http://@:2380",
    "listen-peer-urls=https://@:2380 initial-advertise-peer-urls=https://@:2380 peer-auto-tls=true",
];

const INVALID: &[&str] = &[
    "heartbeat-interval=0",
    "election-timeout=60000",
    "max-txn-ops=many",
    "pre-vote=perhaps",
    "feature-gates=Colour=true",
    "initial-cluster-state=old",
    "initial-cluster=other=http://@:2380",
    "auto-compaction-mode=often",
    "listen-client-urls=https://@:2379",
    "listen-peer-urls=ftp://@:2380",
    "tls-min-version=TLS1.3 tls-max-version=TLS1.2",
    "log-format=xml",
];

/// Flags with different outcomes: whether etcd serves, and words of the row in the manual.
const DIFFERENT: &[(&str, bool, &str)] = &[
    ("host-whitelist=@", true, "`--host-whitelist`"),
    (
        "listen-peer-urls=http://@:2380,https://@:2390 peer-auto-tls=true \
         initial-advertise-peer-urls=http://@:2380,https://@:2390",
        true,
        "peer URLs with and without TLS",
    ),
    (
        "listen-client-urls=http://@:2379,https://@:2389 auto-tls=true client-cert-auth=true",
        true,
        "without a CA file",
    ),
    (
        "snapshot-count=many enable-v2=false",
        false,
        "a malformed value of a setting without effect",
    ),
];

/// etcd 3.7 ignores these keys of earlier versions.
const OBSOLETE: &str = "proxy: off\nproxy-failure-wait: 5000\nenable-v2: true\ndebug: false\nlog-package-levels:\n";

#[derive(Clone, Copy, Debug)]
enum Form {
    Flags,
    Variables,
    File,
}

const FORMS: [Form; 3] = [Form::Flags, Form::Variables, Form::File];

fn file(settings: &BTreeMap<&str, &str>) -> String {
    let line = |(name, value): (&&str, &&str)| match *name {
        "auto-tls" => "client-transport-security: {auto-tls: true}\n".to_owned(),
        "peer-auto-tls" => "Peer-Transport-Security: {auto-tls: true}\n".to_owned(),
        "socket-reuse-port" => "socket-options: {reuse-port: true}\n".to_owned(),
        // Only a file may leave it out.
        "advertise-client-urls" => String::new(),
        "log-outputs" => format!("{name}: [{value}]\n"),
        _ => format!("{name}: {}\n", value.trim_end_matches("ns")),
    };
    settings.iter().map(line).collect::<String>() + OBSOLETE
}

/// Whether etcd serves, and whether Althing does.
fn expect(expected: [bool; 2], form: Form, settings: &str) {
    let mut servers = [System::Etcd, System::Althing].map(|system| {
        let mut server = Server::new();
        let all = format!(
            "name=m data-dir=data listen-client-urls=http://@:2379 advertise-client-urls=http://@:2379 listen-peer-urls=http://@:2380 \
             initial-advertise-peer-urls=http://@:2380 {settings}"
        )
        .replace('@', &server.host);
        let all: BTreeMap<_, _> = all.split_whitespace().map(|pair| pair.split_once('=').unwrap()).collect();
        fs::write(server.dir.path().join("etcd.yaml"), file(&all)).unwrap();
        server.start(system, |command| {
            match form {
                Form::Flags => command.args(all.iter().map(|(name, value)| format!("--{name}={value}"))),
                Form::Variables => command.envs(all.iter().map(|(name, value)| (format!("ETCD_{}", name.to_uppercase().replace('-', "_")), value))),
                Form::File => command.arg("--config-file=etcd.yaml"),
            };
        });
        server
    });
    assert_eq!(servers.each_mut().map(Server::serves), expected, "{form:?}: {settings}");
    for server in &servers {
        for (flag, path) in [("wal-dir=", "fast"), ("log-outputs=", "copy.log")] {
            assert_eq!(
                server.dir.path().join(path).exists(),
                settings.contains(flag),
                "{settings}"
            );
        }
    }
}

/// Each round draws every group once for every form.
fn search(rounds: usize, groups_at_once: usize) {
    let (mut random, mut groups) = (StdRng::seed_from_u64(seed()), VALID.to_vec());
    for form in FORMS.repeat(rounds) {
        groups.shuffle(&mut random);
        for some in groups.chunks(groups_at_once) {
            expect([true, true], form, &some.join(" "));
        }
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn generated_settings_that_start_etcd_start_althing() {
    search(1, 8);
}

#[test]
#[ignore = "needs etcd, and some minutes"]
fn long_search_for_settings_that_start_only_etcd() {
    search(2, 3);
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn invalid_settings_start_neither() {
    for settings in INVALID {
        for form in FORMS {
            expect([false, false], form, settings);
        }
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn each_difference_has_a_row_in_the_manual() {
    let manual = fs::read_to_string(checkout().join("docs/deploy/swap-etcd.md")).unwrap();
    for (settings, etcd_serves, row) in DIFFERENT {
        expect([*etcd_serves, !etcd_serves], Form::Flags, settings);
        assert!(manual.contains(row), "{row}");
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_service_name_without_a_domain_asks_for_no_discovery() {
    // With this setting etcd has no default for the list, which depends on other groups of `VALID`.
    for form in FORMS {
        expect(
            [true, true],
            form,
            "discovery-srv-name=blue initial-cluster=m=http://@:2380",
        );
    }
}

/// `@` is the member's host.
fn file_starts_both(text: &str) {
    for system in [System::Etcd, System::Althing] {
        let mut server = Server::new();
        fs::write(server.dir.path().join("etcd.yaml"), text.replace('@', &server.host)).unwrap();
        server.start(system, |command| {
            command.arg("--config-file=etcd.yaml");
        });
        assert!(server.serves(), "{system:?}");
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn etcds_sample_file_starts_both() {
    let sample = fs::read_to_string(etcd_source().unwrap().join("etcd.conf.yml.sample")).unwrap();
    let lines = sample.lines().map(|line| match line.trim_end() {
        "data-dir:" => "data-dir: data\n".to_owned(),
        // Its default has localhost too.
        "initial-cluster:" => "initial-cluster: default=http://@:2380\n".to_owned(),
        other => other.replace("//localhost:", "//@:") + "\n",
    });
    file_starts_both(&lines.collect::<String>());
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_key_for_peers_in_the_section_for_clients_starts_both() {
    file_starts_both(
        "name: m\ndata-dir: data\nlisten-client-urls: http://@:2379\nlisten-peer-urls: http://@:2380\n\
         initial-advertise-peer-urls: http://@:2380\nclient-transport-security: {skip-client-san-verification: true}\n",
    );
}
