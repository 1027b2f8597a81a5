//! No flag, variable or field of etcd 3.7 is ignored silently.

use super::{settings, values};
use crate::etcd::flags::{FLAGS, Fate, Flag};
use crate::etcd::given::{Values, add_environment, from_file};

/// What clients with TLS need.
const CLIENTS: &str = "--listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://a:1 --cert-file=/a --key-file=/a \
                       --trusted-ca-file=/a";
/// The same for peers.
const PEERS: &str = "--listen-peer-urls=https://127.0.0.1:1 --initial-advertise-peer-urls=https://a:1 --peer-cert-file=/a \
                     --peer-key-file=/a --peer-trusted-ca-file=/a";

/// Values that a member understands, with the other flags that they need. Those of other flags are in `other_value`.
const VALUES: &[(&str, &str, &str)] = &[
    ("heartbeat-interval", "50", ""),
    ("election-timeout", "2000", ""),
    ("listen-peer-urls", "http://127.0.0.1:1", ""),
    (
        "listen-client-urls",
        "http://127.0.0.1:1",
        "--advertise-client-urls=http://a:1",
    ),
    ("listen-client-http-urls", "http://127.0.0.1:1", ""),
    ("max-request-bytes", "1000000", ""),
    ("feature-gates", "InitialCorruptCheck=true", ""),
    ("initial-advertise-peer-urls", "http://b:2380", ""),
    ("initial-cluster", "default=http://localhost:2380,b=http://b:2380", ""),
    ("initial-cluster-state", "existing", ""),
    ("advertise-client-urls", "http://b:1", ""),
    ("auto-compaction-mode", "revision", "--auto-compaction-retention=1000"),
    ("cert-file", "/b", CLIENTS),
    ("key-file", "/b", CLIENTS),
    ("client-cert-allowed-hostname", "b", CLIENTS),
    ("client-crl-file", "/b", CLIENTS),
    ("trusted-ca-file", "/b", CLIENTS),
    ("peer-cert-file", "/b", PEERS),
    ("peer-key-file", "/b", PEERS),
    ("peer-trusted-ca-file", "/b", PEERS),
    ("peer-cert-allowed-cn", "b", PEERS),
    ("peer-cert-allowed-hostname", "b", PEERS),
    ("peer-crl-file", "/b", PEERS),
    ("cipher-suites", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", ""),
    ("tls-min-version", "TLS1.3", ""),
    // The newest one is always offered.
    ("tls-max-version", "TLS1.2", ""),
    ("listen-metrics-urls", "http://127.0.0.1:1", ""),
    ("log-level", "warn", ""),
    ("log-format", "console", ""),
    ("distributed-tracing-address", "b:1", "--enable-distributed-tracing"),
    ("distributed-tracing-sampling-rate", "7", "--enable-distributed-tracing"),
    ("watch-progress-notify-interval", "5s", ""),
    ("cors", "https://example.com", ""),
];

/// One that is not the default.
fn other_value(flag: &Flag) -> &'static str {
    match flag.default {
        "true" => "false",
        _ if flag.is_switch => "true",
        _ if flag.is_time() => "7s",
        _ => "7",
    }
}

/// The flags that are settings of a member.
fn member_flags() -> impl Iterator<Item = &'static Flag> {
    let others = ["config-file", "version"];
    FLAGS.iter().filter(move |flag| !others.contains(&flag.name))
}

/// What becomes of a flag beside others that it needs, and what becomes of those alone.
fn with_and_without(name: &str, value: &str, needs: &str) -> [String; 2] {
    let told = |arguments: &str| format!("{:?}", settings(arguments));
    [told(&format!("{needs} --{name}={value}")), told(needs)]
}

#[test]
fn every_flag_changes_something_or_is_told() {
    for flag in member_flags() {
        let (name, value) = (flag.name, other_value(flag));
        let [with, without] = match VALUES.iter().find(|(known, ..)| *known == name) {
            Some((_, value, needs)) => with_and_without(name, value, needs),
            None => with_and_without(name, value, ""),
        };
        assert_ne!(with, without, "--{name} is ignored silently");
        match flag.fate {
            // Whether it is understood or refused, it is not ignored.
            Fate::Does(_) => {}
            Fate::Idle(why) => assert_eq!(
                settings(&format!("--{name}={value}")).unwrap().idle,
                [format!("--{name}: {why}")]
            ),
            Fate::Refused(why) => {
                let refused = settings(&format!("--{name}={value}")).unwrap_err();
                assert!(
                    refused.contains(&format!("--{name}={value} is refused: {why}")),
                    "{refused}"
                );
            }
        }
    }
    // What belongs to TLS is told where no port speaks it, and what checks certificates where none are asked for.
    let without_authorities = CLIENTS.replace("--trusted-ca-file=/a", "");
    for flag in member_flags().filter(|flag| flag.name.ends_with("-crl-file") || flag.name.contains("-allowed-")) {
        for needs in ["", &without_authorities] {
            let [with, without] = with_and_without(flag.name, "/b", needs);
            assert_ne!(with, without, "--{} is ignored silently beside {needs:?}", flag.name);
        }
    }
}

#[test]
fn every_flag_has_its_variable() {
    for flag in member_flags() {
        let value = other_value(flag);
        let variable = format!("ETCD_{}", flag.name.to_uppercase().replace('-', "_"));
        let mut given = Values::default();
        let unknown = add_environment(&mut given, [(variable.clone(), value.to_owned())]);
        assert_eq!(unknown, Ok(Vec::new()), "{variable}");
        assert_eq!(Ok(given), values(&format!("--{}={value}", flag.name)), "{variable}");
    }
}

/// The fields of etcd's configuration file (`embed.Config`), but for those in sections. Each has the name of its flag.
const FIELDS: &str = "name data-dir wal-dir snapshot-count snapshot-catchup-entries max-snapshots max-wals heartbeat-interval \
    election-timeout initial-election-tick-advance backend-batch-interval backend-batch-limit backend-bbolt-freelist-type \
    quota-backend-bytes max-txn-ops max-request-bytes max-concurrent-streams self-signed-cert-validity cipher-suites tls-min-version \
    tls-max-version initial-cluster-state discovery-srv discovery-srv-name initial-cluster initial-cluster-token strict-reconfig-check \
    auto-compaction-mode auto-compaction-retention grpc-keepalive-min-time grpc-keepalive-interval grpc-keepalive-timeout pre-vote \
    auth-token bcrypt-cost auth-token-ttl corrupt-check-time compact-hash-check-time compaction-batch-limit compaction-sleep-interval \
    watch-progress-notify-interval warning-apply-duration bootstrap-defrag-threshold-megabytes warning-unary-request-duration \
    max-learners force-new-cluster enable-pprof metrics listen-metrics-urls enable-distributed-tracing distributed-tracing-address \
    distributed-tracing-service-name distributed-tracing-instance-id distributed-tracing-sampling-rate logger log-level log-format \
    log-outputs enable-log-rotation log-rotation-config-json enable-grpc-gateway unsafe-no-fsync downgrade-check-time memory-mlock \
    v2-deprecation listen-peer-urls listen-client-urls listen-client-http-urls initial-advertise-peer-urls advertise-client-urls cors \
    host-whitelist feature-gates";

/// Those in sections: the section, its field, and the flag. Without a flag the field is refused.
const IN_SECTIONS: &[(&str, &str, &str)] = &[
    ("client-transport-security", "cert-file", "cert-file"),
    ("client-transport-security", "key-file", "key-file"),
    ("client-transport-security", "client-cert-file", "client-cert-file"),
    ("client-transport-security", "client-key-file", "client-key-file"),
    ("client-transport-security", "client-cert-auth", "client-cert-auth"),
    ("client-transport-security", "trusted-ca-file", "trusted-ca-file"),
    ("client-transport-security", "auto-tls", "auto-tls"),
    ("client-transport-security", "allowed-cn", ""),
    (
        "client-transport-security",
        "allowed-hostname",
        "client-cert-allowed-hostname",
    ),
    ("peer-transport-security", "cert-file", "peer-cert-file"),
    ("peer-transport-security", "key-file", "peer-key-file"),
    ("peer-transport-security", "client-cert-file", "peer-client-cert-file"),
    ("peer-transport-security", "client-key-file", "peer-client-key-file"),
    ("peer-transport-security", "client-cert-auth", "peer-client-cert-auth"),
    ("peer-transport-security", "trusted-ca-file", "peer-trusted-ca-file"),
    ("peer-transport-security", "auto-tls", "peer-auto-tls"),
    ("peer-transport-security", "allowed-cn", "peer-cert-allowed-cn"),
    (
        "peer-transport-security",
        "allowed-hostname",
        "peer-cert-allowed-hostname",
    ),
    (
        "peer-transport-security",
        "skip-client-san-verification",
        "peer-skip-client-san-verification",
    ),
    ("socket-options", "reuse-port", "socket-reuse-port"),
    ("socket-options", "reuse-address", "socket-reuse-address"),
    ("discovery-config", "token", "discovery-token"),
];

#[test]
fn every_field_of_the_configuration_file_is_its_flag_or_refused() {
    let value_of = |name: &str| {
        let flag = FLAGS.iter().find(|flag| flag.name == name);
        other_value(flag.unwrap_or_else(|| panic!("{name} is no flag")))
    };
    for name in FIELDS.split_whitespace() {
        let value = value_of(name);
        let read = from_file(&format!("{name}: '{value}'")).unwrap();
        assert_eq!(Ok(read), values(&format!("--{name}={value}")), "{name}");
    }
    for (section, field, name) in IN_SECTIONS {
        if name.is_empty() {
            let refused = from_file(&format!("{section}: {{{field}: b}}")).unwrap_err();
            assert_eq!(refused.len(), 1, "{section}.{field}: {refused:?}");
        } else {
            let value = value_of(name);
            let read = from_file(&format!("{section}: {{{field}: '{value}'}}")).unwrap();
            assert_eq!(Ok(read), values(&format!("--{name}={value}")), "{section}.{field}");
        }
    }
}
