//! Every flag of etcd 3.7, and what becomes of it here. `docs/reference/etcd-flags.md` has the same table.

/// What becomes of a flag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    /// It does here what it does in etcd, with this difference, if there is one.
    Does(&'static str),
    /// Any value is accepted, and changes nothing for this reason.
    Idle(&'static str),
    /// Only the default is accepted, for this reason.
    Refused(&'static str),
}

/// A flag of etcd.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Flag {
    /// Its name, without dashes.
    pub(super) name: &'static str,
    /// etcd's default, in words if it depends on others.
    pub(super) default: &'static str,
    /// Whether it needs no value.
    pub(super) is_switch: bool,
    /// What becomes of it.
    pub(super) fate: Fate,
}

const fn does(name: &'static str, default: &'static str, difference: &'static str) -> Flag {
    flag(name, default, Fate::Does(difference))
}

const fn idle(name: &'static str, default: &'static str, why: &'static str) -> Flag {
    flag(name, default, Fate::Idle(why))
}

const fn no(name: &'static str, default: &'static str, why: &'static str) -> Flag {
    flag(name, default, Fate::Refused(why))
}

const fn flag(name: &'static str, default: &'static str, fate: Fate) -> Flag {
    Flag {
        name,
        default,
        is_switch: false,
        fate,
    }
}

/// A flag that needs no value.
const fn switch(flag: Flag) -> Flag {
    Flag {
        is_switch: true,
        ..flag
    }
}

const NO_V2: &str = "there is no v2 API";
const DISCOVERY: &str = "there is no discovery: name the members in `--initial-cluster`";
const NO_BBOLT: &str = "the state store is not bbolt";
const PACED: &str = "compactions delete in steps that leave room for requests";
const OLD: &str = "etcd ignores it too";

/// All of them, in the order of etcd's own help.
pub(super) const FLAGS: &[Flag] = &[
    // Member.
    does("name", "default", "no control characters, quotes or backslashes"),
    does("data-dir", "${name}.etcd", "etcd's data in it is taken over"),
    does("wal-dir", "", "only at the first start; its free space is not watched"),
    idle(
        "snapshot-count",
        "10000",
        "the log is truncated by size, once all members have what it holds",
    ),
    does("heartbeat-interval", "100", "raised to 10"),
    does("election-timeout", "1000", ""),
    switch(idle(
        "initial-election-tick-advance",
        "true",
        "it only makes the first election quicker",
    )),
    does(
        "listen-peer-urls",
        "http://localhost:2380",
        "with TLS and without, peers are called as the advertised URL says",
    ),
    does(
        "listen-client-urls",
        "http://localhost:2379",
        "a Unix socket is taken over only if no process listens on it",
    ),
    does(
        "listen-client-http-urls",
        "",
        "further URLs for clients: all of them serve gRPC and HTTP",
    ),
    idle("max-snapshots", "5", "there are no snapshot files"),
    idle(
        "max-wals",
        "5",
        "the log is truncated by size, once all members have what it holds",
    ),
    switch(idle(
        "memory-mlock",
        "false",
        "memory is not locked; switch swap off on the machine",
    )),
    does(
        "quota-backend-bytes",
        "0",
        "counts keys and values, not free pages. 0: the volume is the limit, not 2 GiB. The value of the leader holds for all members",
    ),
    idle("backend-bbolt-freelist-type", "map", NO_BBOLT),
    idle("backend-batch-interval", "0s", NO_BBOLT),
    idle("backend-batch-limit", "0", NO_BBOLT),
    does("max-txn-ops", "128", "capped at 10000"),
    does(
        "max-request-bytes",
        "1572864",
        "capped at 10485760; the same at all members",
    ),
    does("max-concurrent-streams", "4294967295", "65536 unless it is set"),
    idle("grpc-keepalive-min-time", "5s", "no client is refused for its pings"),
    idle(
        "grpc-keepalive-interval",
        "2h0m0s",
        "an idle connection gets a keep-alive ping every minute",
    ),
    idle(
        "grpc-keepalive-timeout",
        "20s",
        "a keep-alive ping times out after 20 s",
    ),
    switch(idle("socket-reuse-port", "false", "two processes never share a port")),
    switch(idle(
        "socket-reuse-address",
        "false",
        "a restart always gets its port back at once",
    )),
    switch(idle(
        "enable-grpc-gateway",
        "true",
        "the JSON gateway stays on, with the same authentication as gRPC",
    )),
    idle(
        "raft-read-timeout",
        "5s",
        "members judge each other's silence by the election timeout",
    ),
    idle(
        "raft-write-timeout",
        "5s",
        "members judge each other's silence by the election timeout",
    ),
    does("feature-gates", "", "see below"),
    // Clustering.
    does(
        "initial-advertise-peer-urls",
        "http://localhost:2380",
        "peers use one of several; another URL at a later start moves the member, unless `member update` has replaced that URL",
    ),
    does(
        "initial-cluster",
        "${name}=${initial-advertise-peer-urls}",
        "a majority waits 5 s for the others; more than nine members must all be there",
    ),
    does("initial-cluster-state", "new", ""),
    does("initial-cluster-token", "etcd-cluster", ""),
    does(
        "advertise-client-urls",
        "http://localhost:2379",
        "`0.0.0.0` becomes this machine's address",
    ),
    no("discovery", "", DISCOVERY),
    no("discovery-token", "", DISCOVERY),
    no("discovery-endpoints", "", DISCOVERY),
    idle("discovery-dial-timeout", "2s", DISCOVERY),
    idle("discovery-request-timeout", "5s", DISCOVERY),
    idle("discovery-keepalive-time", "2s", DISCOVERY),
    idle("discovery-keepalive-timeout", "6s", DISCOVERY),
    switch(idle("discovery-insecure-transport", "true", DISCOVERY)),
    switch(idle("discovery-insecure-skip-tls-verify", "false", DISCOVERY)),
    idle("discovery-cert", "", DISCOVERY),
    idle("discovery-key", "", DISCOVERY),
    idle("discovery-cacert", "", DISCOVERY),
    idle("discovery-user", "", DISCOVERY),
    idle("discovery-password", "", DISCOVERY),
    idle("discovery-fallback", "exit", DISCOVERY),
    idle("discovery-proxy", "", DISCOVERY),
    no("discovery-srv", "", DISCOVERY),
    idle("discovery-srv-name", "", DISCOVERY),
    switch(does(
        "strict-reconfig-check",
        "true",
        "members count as healthy while they are connected; etcd wants that for 5 s",
    )),
    switch(idle("pre-vote", "true", "pre-vote is always on")),
    does("auto-compaction-retention", "0", "the same at all members"),
    does("auto-compaction-mode", "periodic", ""),
    idle("v2-deprecation", "write-only", OLD),
    // Security.
    does("cert-file", "", ""),
    does("key-file", "", ""),
    switch(does(
        "client-cert-auth",
        "false",
        "makes a certificate's common name a login; needs `--trusted-ca-file`",
    )),
    idle("client-cert-file", "", "the JSON gateway needs no connection"),
    idle("client-key-file", "", "the JSON gateway needs no connection"),
    does(
        "client-crl-file",
        "",
        "DER or PEM; counts for the CA that has issued it",
    ),
    does("client-cert-allowed-hostname", "", ""),
    does(
        "trusted-ca-file",
        "",
        "like all files of TLS it is read again when it changes",
    ),
    switch(does("auto-tls", "false", "")),
    does(
        "peer-cert-file",
        "",
        "for clients and servers; the names in it do not matter",
    ),
    does("peer-key-file", "", ""),
    switch(does(
        "peer-client-cert-auth",
        "false",
        "always on if members speak TLS to each other",
    )),
    does("peer-client-cert-file", "", "the same at all members"),
    does("peer-client-key-file", "", ""),
    does(
        "peer-trusted-ca-file",
        "",
        "required if members speak TLS to each other",
    ),
    does("peer-cert-allowed-cn", "", ""),
    does("peer-cert-allowed-hostname", "", ""),
    switch(does(
        "peer-auto-tls",
        "false",
        "encrypts, and authenticates no peer; at all members or none",
    )),
    idle("self-signed-cert-validity", "1", "generated certificates do not expire"),
    does("peer-crl-file", "", "DER or PEM; counts for the CA that has issued it"),
    does(
        "cipher-suites",
        "",
        "weak ones are never offered, and the log names them",
    ),
    does(
        "cors",
        "*",
        "requests of web pages are refused unless it is set; with `*`, those with a client's certificate still are",
    ),
    no("host-whitelist", "*", "requests for all host names are served"),
    does(
        "tls-min-version",
        "TLS1.2",
        "members always speak TLS 1.3 to each other",
    ),
    does("tls-max-version", "", "TLS 1.3 is always offered"),
    switch(idle(
        "peer-skip-client-san-verification",
        "false",
        "members are known by their ids, never by names or addresses",
    )),
    // Auth.
    does("auth-token", "simple", "`jwt` without `ES512`; the same at all members"),
    does("bcrypt-cost", "10", "capped at 14"),
    does("auth-token-ttl", "300", "of simple tokens"),
    // Profiling and monitoring.
    switch(idle("enable-pprof", "false", "there is no Go runtime to look into")),
    idle("metrics", "basic", "the histograms of `extensive` are always there"),
    does("listen-metrics-urls", "", ""),
    // Logging.
    no("logger", "zap", "etcd has no other either"),
    does("log-outputs", "default", "under systemd, stderr goes to the journal"),
    does("log-level", "info", ""),
    does("log-format", "json", ""),
    switch(idle(
        "enable-log-rotation",
        "false",
        "have the log rotated by systemd, Kubernetes or logrotate (with `copytruncate`)",
    )),
    idle("log-rotation-config-json", "", "only with `--enable-log-rotation`"),
    idle(
        "warning-unary-request-duration",
        "300ms",
        "slow requests show in `grpc_server_handling_seconds`",
    ),
    // Distributed tracing.
    switch(does("enable-distributed-tracing", "false", "")),
    does("distributed-tracing-address", "localhost:4317", ""),
    idle(
        "distributed-tracing-service-name",
        "etcd",
        "the service is named `althing-node`",
    ),
    idle(
        "distributed-tracing-instance-id",
        "",
        "the instance is named as the member",
    ),
    does("distributed-tracing-sampling-rate", "0", ""),
    // Features.
    does(
        "corrupt-check-time",
        "0s",
        "0s means every hour; a member that differs rebuilds itself",
    ),
    does(
        "compact-hash-check-time",
        "1m0s",
        "only with the gate `CompactHashCheck`",
    ),
    idle("compaction-batch-limit", "0", PACED),
    idle("compaction-sleep-interval", "0s", PACED),
    does("watch-progress-notify-interval", "10m", "raised to 100ms"),
    idle(
        "warning-apply-duration",
        "100ms",
        "slow ones show in `etcd_disk_backend_commit_duration_seconds`",
    ),
    idle(
        "bootstrap-defrag-threshold-megabytes",
        "0",
        "a member returns unused space by itself",
    ),
    idle("max-learners", "1", "there may be any number"),
    idle("downgrade-check-time", "5s", "there are no downgrades to look for"),
    idle(
        "snapshot-catchup-entries",
        "5000",
        "the log keeps what a slow member lacks, up to 1 GiB",
    ),
    // Unsafe.
    switch(does(
        "force-new-cluster",
        "false",
        "ignored if the last start had it too, and then the member exits after 20 s without a quorum; the cluster id changes, and revisions jump ahead",
    )),
    switch(idle("unsafe-no-fsync", "false", "what is acknowledged is on the disk")),
    // Not in the help.
    does("config-file", "", ""),
    switch(does("version", "false", "")),
    switch(idle("cluster-active-size", "", OLD)),
    switch(idle("cluster-remove-delay", "", OLD)),
    switch(idle("cluster-sync-interval", "", OLD)),
    switch(idle("config", "", OLD)),
    switch(idle("force", "", OLD)),
    switch(idle("max-result-buffer", "", OLD)),
    switch(idle("max-retry-attempts", "", OLD)),
    switch(idle("peer-heartbeat-interval", "", OLD)),
    switch(idle("peer-election-timeout", "", OLD)),
    switch(idle("retry-interval", "", OLD)),
    switch(idle("snapshot", "", OLD)),
    switch(idle("v", "", OLD)),
    switch(idle("vv", "", OLD)),
    // Only in earlier versions.
    switch(idle("enable-v2", "false", NO_V2)),
    idle("experimental-enable-v2v3", "", NO_V2),
    no(
        "proxy",
        "off",
        "a member in place of a proxy would serve an empty store",
    ),
    idle("proxy-failure-wait", "5000", NO_V2),
    idle("proxy-refresh-interval", "30000", NO_V2),
    idle("proxy-dial-timeout", "1000", NO_V2),
    idle("proxy-write-timeout", "5000", NO_V2),
    idle("proxy-read-timeout", "0", NO_V2),
];

/// A feature gate of etcd 3.7, etcd's default, and why the other value makes no difference, unless it does.
pub(super) type Gate = (&'static str, bool, Option<&'static str>);

const WHOLE_TTL: Option<&str> = Some("a new leader gives every lease its whole time again");

/// All of them.
pub(super) const GATES: &[Gate] = &[
    ("AllAlpha", false, Some("name each gate")),
    ("AllBeta", false, Some("name each gate")),
    ("CompactHashCheck", false, None),
    ("FastLeaseKeepAlive", true, Some("keep-alives never wait for writes")),
    ("InitialCorruptCheck", false, None),
    ("LeaseCheckpoint", false, WHOLE_TTL),
    ("LeaseCheckpointPersist", false, WHOLE_TTL),
    (
        "PriorityRequest",
        false,
        Some("expired leases are revoked however many writes there are"),
    ),
    (
        "SetMemberLocalAddr",
        false,
        Some("the kernel chooses the address that a member calls from"),
    ),
    (
        "StopGRPCServiceOnDefrag",
        false,
        Some("a member serves while it defragments"),
    ),
    (
        "TxnModeWriteWithSharedBuffer",
        true,
        Some("it is about memory within etcd"),
    ),
];

/// Flags of etcd 3.5 and 3.6 that became gates. Other flags of theirs only lost their `experimental-`.
pub(super) const BECAME_GATES: &[(&str, &str)] = &[
    ("experimental-compact-hash-check-enabled", "CompactHashCheck"),
    ("experimental-enable-lease-checkpoint", "LeaseCheckpoint"),
    ("experimental-enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    ("experimental-initial-corrupt-check", "InitialCorruptCheck"),
    ("experimental-set-member-localaddr", "SetMemberLocalAddr"),
    ("experimental-stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    (
        "experimental-txn-mode-write-with-shared-buffer",
        "TxnModeWriteWithSharedBuffer",
    ),
];

/// The flag with this name, or with the name that it has by now.
pub(super) fn find(name: &str) -> Option<&'static Flag> {
    let by_name = |name: &str| FLAGS.iter().find(|flag| flag.name == name);
    by_name(name).or_else(|| by_name(name.strip_prefix("experimental-")?))
}

/// Whether any supported version of etcd has such a flag.
pub(super) fn is_known(name: &str) -> bool {
    find(name).is_some() || BECAME_GATES.iter().any(|(old, _)| *old == name)
}

impl Flag {
    /// Whether its value is a time, by its default.
    pub(super) fn is_time(&self) -> bool {
        self.default.starts_with(|letter: char| letter.is_ascii_digit()) && self.default.ends_with(['s', 'm'])
    }

    /// Its row in the document.
    #[cfg(test)]
    pub(super) fn row(&self) -> String {
        let (does, why) = match self.fate {
            Fate::Does("") => ("yes", ""),
            Fate::Does(difference) => ("yes", difference),
            Fate::Idle(why) => ("accepted, changes nothing", why),
            Fate::Refused(why) => ("refused", why),
        };
        let default = if self.default.is_empty() {
            String::new()
        } else {
            format!("`{}`", self.default)
        };
        format!("| `--{}` | {default} | {does} | {why} |", self.name)
    }
}
