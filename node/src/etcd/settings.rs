//! Translates etcd's settings into those of a node. Pure: the caller hands in what it found out about the machine.

mod tls;

use super::auto_tls::AutoTls;
use super::flags::{Fate, Flag, GATES};
use super::given::{Values, switched};
use crate::config::listen_address::ListenAddress;
use crate::config::logins::{JWT_OPTIONS, LoginArgs};
use crate::config::peer_url::{self, unix_socket};
use crate::config::ports::is_exposed;
use crate::config::tls::{TlsArgs, scheme};
use crate::config::{
    Config, ConfigError, ELECTION_FACTOR_MIN, HEARTBEAT_MIN, InitialCluster, LogFormat, NAME_BYTES_MAX,
    PROGRESS_INTERVAL_MIN, REQUEST_BYTES_MAX, RunArgs, TXN_OPS_MAX,
};
use crate::node::StartOptions;
use althing_admin::address::AddressError;
use althing_api::HASH_COSTS;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

const DEFAULT_PEER_URL: &str = "http://localhost:2380";

/// What settings depend on besides what a person gives.
#[derive(Clone, Copy, Debug)]
pub(super) struct Machine {
    /// The address that others reach this machine at, if it has one.
    pub(super) address: Option<IpAddr>,
    /// Whether the data directory names a cluster. Its member goes on there, whatever is said about a new one.
    pub(super) initialised: bool,
    /// Looks up `HOST:PORT`.
    pub(super) resolve: fn(&str) -> Vec<SocketAddr>,
}

/// Where the log goes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum LogOutput {
    /// To stderr.
    Stderr,
    /// To stdout.
    Stdout,
    /// To the end of this file.
    File(PathBuf),
}

/// Settings of a member in place of etcd's.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    /// Those of the node.
    pub(super) config: Config,
    /// Where its log goes.
    pub(super) log_outputs: Vec<LogOutput>,
    pub(super) options: StartOptions,
    pub(super) auto_tls: AutoTls,
    pub(super) wal_dir: Option<PathBuf>,
    /// Settings that change nothing here, each with the reason.
    pub(super) idle: Vec<String>,
}

/// The data directory that is meant.
pub(super) fn data_dir(values: &Values) -> PathBuf {
    match values.get("data-dir") {
        Some(dir) => PathBuf::from(dir),
        None => PathBuf::from(format!("{}.etcd", name(values))),
    }
}

fn name(values: &Values) -> &str {
    values.get("name").unwrap_or("default")
}

/// Translates what was given. `base` has Althing's own settings, from `ALTHING_*` variables; etcd's win over them.
///
/// # Errors
/// All problems at once, each with the flag's name.
pub(super) fn translate(values: &Values, base: &RunArgs, machine: Machine) -> Result<Settings, ConfigError> {
    let mut reader = Reader {
        values,
        machine,
        problems: Vec::new(),
        notes: Vec::new(),
        peers_have_tls: false,
        calls_have_tls: false,
        auto_tls: AutoTls::default(),
    };
    let mut idle = reader.judge_all();
    let settings = reader.read(base);
    let log_outputs = reader.log_outputs();
    idle.append(&mut reader.notes);
    match settings {
        Some((config, options)) if reader.problems.is_empty() => Ok(Settings {
            config,
            log_outputs,
            options,
            auto_tls: reader.auto_tls,
            wal_dir: values.get("wal-dir").map(PathBuf::from),
            idle,
        }),
        Some(_) | None => Err(ConfigError(reader.problems)),
    }
}

struct Reader<'a> {
    values: &'a Values,
    machine: Machine,
    problems: Vec<String>,
    /// Settings that change nothing because of others.
    notes: Vec<String>,
    /// Whether any peer port speaks TLS.
    peers_have_tls: bool,
    /// The same for the calls to all peers.
    calls_have_tls: bool,
    auto_tls: AutoTls,
}

/// A port to listen on.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Listen {
    addr: ListenAddress,
    has_tls: bool,
    has_plain: bool,
}

impl<'a> Reader<'a> {
    /// Refuses what has no counterpart. Returns what is accepted and changes nothing.
    fn judge_all(&mut self) -> Vec<String> {
        let unknown = self.values.unknown_keys.iter();
        let mut idle: Vec<_> = unknown
            .map(|key| format!("{key}: etcd's configuration file has no such key"))
            .collect();
        for (flag, value) in self.values.all() {
            match flag.fate {
                Fate::Does(_) => {}
                Fate::Idle(_) | Fate::Refused(_) if is_default(flag, value) => {}
                Fate::Idle(why) => idle.push(format!("--{}: {why}", flag.name)),
                Fate::Refused(_) if self.machine.initialised && flag.name.starts_with("discovery") => {
                    idle.push(format!("--{}: only for the first start", flag.name));
                }
                Fate::Refused(why) => self.problems.push(format!("--{}={value} is refused: {why}", flag.name)),
            }
        }
        for gate in self.list("feature-gates") {
            let (name, on) = read_gate(gate);
            let known = GATES.iter().find(|(known, ..)| *known == name);
            let Some((_, default, why)) = known else {
                self.problems
                    .push(format!("--feature-gates: {name:?} is no gate of etcd 3.7"));
                continue;
            };
            match (on, why) {
                (Some(on), Some(why)) if on != *default => idle.push(format!("--feature-gates={gate}: {why}")),
                (Some(_), _) => {}
                (None, _) => self
                    .problems
                    .push(format!("--feature-gates: {gate:?} must be {name}=true or {name}=false")),
            }
        }
        idle
    }

    fn read(&mut self, base: &RunArgs) -> Option<(Config, StartOptions)> {
        let values = self.values;
        let mut clients = self.listen("listen-client-urls", "http://localhost:2379");
        clients.extend(self.listen("listen-client-http-urls", ""));
        let peers = self.peer_ports();
        let metrics = self.listen("listen-metrics-urls", "");
        let tls = self.tls(&clients, &metrics, &base.tls);
        let urls = self.advertise("advertise-client-urls", "http://localhost:2379", false);
        let advertise_client = urls
            .iter()
            .map(|(scheme, address)| format!("{scheme}://{address}"))
            .collect();
        let peer_addr = peers.first().and_then(|port| port.addr.network());
        let given_url = values.get("initial-advertise-peer-urls");
        // Files made from etcd's sample spell the default out.
        let is_unset = given_url.is_none_or(|url| {
            url == DEFAULT_PEER_URL && peer_addr.is_none_or(|addr| !same_place(&addr.to_string(), "localhost:2380"))
        });
        let keeps_peer_address = self.machine.initialised && is_unset;
        let own = match peer_addr.filter(|addr| keeps_peer_address && addr.port() != 0) {
            // Only until the volume has a record of it.
            Some(addr) => self.reachable(&format!("http://{addr}"), false).ok(),
            None => {
                let urls = self.advertise("initial-advertise-peer-urls", DEFAULT_PEER_URL, true);
                preferred(urls.into_iter().map(|(_, address)| address))
            }
        };
        let joins = !self.machine.initialised && values.get("initial-cluster-state") == Some("existing");
        let own = self.listed_address().filter(|_| joins && is_unset).or(own);
        let initial_cluster = self.initial_cluster(own.as_ref());
        let name = name(values);
        if name.len() > NAME_BYTES_MAX || name.contains(|letter: char| letter.is_control() || "\"\\".contains(letter)) {
            self.problems.push(format!("--name {name:?} must have at most {NAME_BYTES_MAX} bytes, and no control characters, quotes or backslashes"));
        }
        let heartbeat_min = HEARTBEAT_MIN.as_millis() as u64;
        let heartbeat = self.clamped("heartbeat-interval", heartbeat_min..=u64::MAX);
        let election = self.clamped(
            "election-timeout",
            heartbeat_min * u64::from(ELECTION_FACTOR_MIN)..=u64::MAX,
        );
        let max_request_bytes = self.clamped("max-request-bytes", 1..=REQUEST_BYTES_MAX as u64);
        let max_txn_ops = self.clamped("max-txn-ops", 1..=TXN_OPS_MAX as u64);
        let streams = self.number("max-concurrent-streams").filter(|streams| *streams > 0);
        let bcrypt_cost = self.clamped("bcrypt-cost", 0..=u64::from(*HASH_COSTS.end()));
        // etcd takes its default for a cost that is too low.
        let bcrypt_cost = bcrypt_cost.filter(|cost| *cost >= u64::from(*HASH_COSTS.start()));
        let quota_bytes = self.number("quota-backend-bytes");
        let check_interval = self.time("corrupt-check-time").filter(|time| !time.is_zero());
        let (at_start, after_compaction) = (self.has_gate("InitialCorruptCheck"), self.compact_hash_check());
        let progress_interval = self.time("watch-progress-notify-interval");
        // 0 is the default.
        let token_ttl = self.number("auth-token-ttl").filter(|seconds| *seconds > 0);
        let (log_format, log_filter) = (self.log_format(), self.log_filter());
        let traces = values.is_on("enable-distributed-tracing");
        let collector = values.get("distributed-tracing-address").unwrap_or("localhost:4317");
        let samples = self.number("distributed-tracing-sampling-rate").unwrap_or(0);
        let milliseconds = |value| format!("{value}ms");
        let text = |name| values.get(name).map(str::to_owned);
        let (retention, auth_token) = (self.retention(), self.auth_token());
        if clients.is_empty() {
            self.problems
                .push("--listen-client-urls has no URL that can be used".to_owned());
            return None;
        }
        // The settings are checked with such an address. It is not opened.
        let stand_in = || Some("127.0.0.1:0".to_owned());
        let args = RunArgs {
            // etcd allows more names than pods have.
            name: Some("default".to_owned()),
            data_dir: Some(data_dir(values).to_str()?.to_owned()),
            client_addr: stand_in(),
            peer_addr: peer_addr.map(|addr| addr.to_string()).or_else(stand_in),
            admin_addr: base.admin_addr.clone().or_else(stand_in),
            // The peer port follows etcd's flags. The admin port is checked below.
            trusted_network: Some("true".to_owned()),
            advertise_client: None,
            // Replaced below: it may be a Unix socket.
            advertise_peer: Some("localhost:2380".to_owned()),
            heartbeat_interval: heartbeat.map(milliseconds),
            election_timeout: election.map(milliseconds),
            max_request_bytes: max_request_bytes.map(|bytes| bytes.to_string()),
            max_txn_ops: max_txn_ops.map(|ops| ops.to_string()),
            max_concurrent_streams: streams.map(|streams| streams.to_string()),
            cors: text("cors"),
            // 0 is the default.
            watch_progress_notify_interval: progress_interval
                .filter(|time| !time.is_zero())
                .map(|time| in_nanoseconds(time.max(PROGRESS_INTERVAL_MIN))),
            auto_compaction_mode: text("auto-compaction-mode"),
            auto_compaction_retention: retention,
            otlp_endpoint: traces.then(|| format!("http://{collector}")),
            trace_sample_ratio: traces.then(|| (samples as f64 / 1e6).to_string()),
            log_format: None,
            log_filter: Some(log_filter.to_owned()),
            // It is translated above.
            tls: TlsArgs::default(),
            logins: LoginArgs {
                auth_token,
                auth_token_ttl: token_ttl.map(|seconds| format!("{seconds}s")),
                bcrypt_cost: bcrypt_cost.map(|cost| cost.to_string()),
                root_password_file: base.logins.root_password_file.clone(),
            },
            ..base.clone()
        };
        let mut config = match args.resolve(None) {
            Ok(config) => config,
            Err(ConfigError(problems)) => {
                self.problems.extend(problems);
                return None;
            }
        };
        let options = StartOptions {
            peer_addrs: peers.iter().map(|port| (port.addr.clone(), port.has_tls)).collect(),
            calls_in_plain_text: !self.calls_have_tls,
            optional_tls_addrs: clients
                .iter()
                .chain(&metrics)
                .chain(&peers)
                .filter(|port| port.has_tls && port.has_plain)
                .map(|port| port.addr.clone())
                .collect(),
            keeps_peer_address,
            has_public_peer_ca: self.auto_tls.peers,
            forces_new_cluster: values.is_on("force-new-cluster"),
            checks_reconfiguration: values.get("strict-reconfig-check") != Some("false"),
            replaces_etcd: true,
            ignores_certificate_users: !values.is_on("client-cert-auth"),
            ..StartOptions::default()
        };
        config.name = name.to_owned();
        config.client_addrs = clients.into_iter().map(|port| port.addr).collect();
        config.metrics_addrs = metrics.into_iter().map(|port| port.addr).collect();
        config.advertise_client = advertise_client;
        config.advertise_peer = Some(own?);
        config.tls = tls;
        config.admin_addr = config.admin_addr.filter(|_| base.admin_addr.is_some());
        let checks_callers = config.tls.peers.is_some() && !self.auto_tls.peers;
        let is_safe = checks_callers || base.trusted_network.as_deref() == Some("true");
        if let Some(addr) = config.admin_addr.filter(|addr| !is_safe && is_exposed(*addr)) {
            self.problems.push(format!(
                "ALTHING_ADMIN_ADDR {addr} checks no certificates, so whoever reaches it controls the cluster: use 127.0.0.1, give peers \
                 certificates of a CA, or set ALTHING_TRUSTED_NETWORK=true if only members and administrators can reach it"
            ));
        }
        config.initial_cluster = initial_cluster;
        config.self_managed = true;
        config.corrupt_checks = crate::config::corrupt_checks::CorruptChecks {
            interval: check_interval.or(config.corrupt_checks.interval),
            at_start,
            after_compaction,
        };
        config.quota_bytes = quota_bytes.filter(|bytes| *bytes > 0);
        config.log_format = log_format?;
        Some((config, options))
    }

    /// The parts of a list, without empty ones.
    fn list(&self, name: &str) -> Vec<&'a str> {
        let text = self.values.get(name).unwrap_or_default();
        text.split(',').map(str::trim).filter(|part| !part.is_empty()).collect()
    }

    /// Where to listen for peers, first the port that other machines can reach.
    fn peer_ports(&mut self) -> Vec<Listen> {
        let mut ports = self.listen("listen-peer-urls", DEFAULT_PEER_URL);
        ports.sort_by_key(|port| {
            port.addr
                .network()
                .map_or((true, true), |addr| (false, addr.ip().is_loopback()))
        });
        if ports.is_empty() {
            self.problems
                .push("--listen-peer-urls has no URL that can be used".to_owned());
        }
        self.peers_have_tls = ports.iter().any(|port| port.has_tls);
        self.calls_have_tls = self.peers_have_tls;
        if self.peers_have_tls
            && let Some(plain) = ports.iter().find(|port| port.has_plain)
        {
            self.notes
                .push(format!("--listen-peer-urls: TLS does not protect {}", plain.addr));
            let schemes: BTreeSet<_> = self
                .list("initial-advertise-peer-urls")
                .into_iter()
                .map(peer_url::has_tls)
                .collect();
            if schemes.len() != 1 {
                self.problems.push("--listen-peer-urls has URLs with TLS and without it, so --initial-advertise-peer-urls must have one kind: \
                     this member calls its peers that way".to_owned());
            }
            self.calls_have_tls = schemes.contains(&true);
        }
        ports
    }

    /// Ports to listen on, each once.
    fn listen(&mut self, name: &str, default: &str) -> Vec<Listen> {
        let mut ports: Vec<Listen> = Vec::new();
        let urls = self.values.get(name).unwrap_or(default).to_owned();
        for url in urls.split(',').map(str::trim).filter(|url| !url.is_empty()) {
            match listen_port(url) {
                Ok(port) => match ports.iter_mut().find(|other| other.addr == port.addr) {
                    Some(other) if *other != port && port.addr.network().is_none() => self.problems.push(format!(
                        "--{name}: {url} is there with TLS and without it, and a Unix socket speaks one of them"
                    )),
                    Some(other) => {
                        other.has_tls |= port.has_tls;
                        other.has_plain |= port.has_plain;
                    }
                    None => ports.push(port),
                },
                Err(problem) => self.problems.push(format!("--{name}: {url} {problem}")),
            }
        }
        ports
    }

    /// Addresses for others (`HOST:PORT`, or the file of a Unix socket), from URLs, each with its scheme.
    fn advertise(&mut self, name: &str, default: &str, for_peers: bool) -> Vec<(&'static str, String)> {
        let urls = self.values.get(name).unwrap_or(default).to_owned();
        let mut addresses = Vec::new();
        for url in urls.split(',').map(str::trim).filter(|url| !url.is_empty()) {
            if !for_peers && url.starts_with("http") && url.ends_with(":0") {
                // Without any URL, clients are told the ports that the kernel has chosen.
                continue;
            }
            let socket = unix_socket(url).filter(|(_, file)| !for_peers && !file.is_empty());
            if let Some((has_tls, file)) = socket {
                addresses.push((if has_tls { "unixs" } else { "unix" }, file.to_owned()));
                continue;
            }
            match self.reachable(url, for_peers) {
                Ok(address) => addresses.push((scheme(url.starts_with("https://")), address)),
                Err(problem) => self.problems.push(format!("--{name}: {url} cannot be used: {problem}")),
            }
        }
        addresses
    }

    /// The address of a URL. etcd's examples advertise `0.0.0.0`, which leads nowhere: clients are told this machine's address instead. A
    /// member with such an address for its peers can only be alone.
    fn reachable(&self, url: &str, for_peers: bool) -> Result<String, String> {
        let has_tls = peer_url::has_tls(url);
        // A member that is alone calls no peer, and at later starts only the host and the port count.
        let is_listed =
            for_peers && !self.machine.initialised && self.values.get("initial-advertise-peer-urls").is_some();
        if is_listed
            && has_tls != self.calls_have_tls
            && (has_tls || url.starts_with("http://") || url.starts_with("unix:"))
        {
            return Err(format!(
                "--listen-peer-urls has {}://, and either all members speak TLS to each other or none does",
                scheme(self.calls_have_tls)
            ));
        }
        match peer_url::address_of(url) {
            Ok(address) => Ok(address),
            Err(AddressError::Unspecified) => {
                let port = url.trim_end_matches('/').rsplit(':').next().unwrap_or_default();
                let host = self.machine.address.filter(|_| !for_peers);
                let host = host.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
                let port = port.parse().ok().filter(|port: &u16| *port > 0);
                let port = port.ok_or_else(|| AddressError::Port.to_string())?;
                Ok(SocketAddr::new(host, port).to_string())
            }
            Err(error) => Err(error.to_string()),
        }
    }

    /// This member's address in `--initial-cluster`.
    fn listed_address(&self) -> Option<String> {
        let entries = self.list("initial-cluster").into_iter();
        let urls = entries.filter_map(|entry| entry.strip_prefix(name(self.values))?.strip_prefix('='));
        preferred(urls.filter_map(|url| peer_url::address_of(url).ok()))
    }

    /// As etcd, it looks names up if the texts differ.
    fn leads_to(&self, one: &str, other: &str) -> bool {
        let resolve = self.machine.resolve;
        same_place(one, other) || {
            let others = resolve(other);
            resolve(one).iter().any(|addr| others.contains(addr))
        }
    }

    /// The members to form a cluster with. `None`: the volume has a cluster, or the member is added to one that is there.
    fn initial_cluster(&mut self, own: Option<&String>) -> Option<InitialCluster> {
        let state = self.values.get("initial-cluster-state").unwrap_or("new");
        match state {
            "new" | "existing" => {}
            _ => self.problems.push(format!(
                "--initial-cluster-state must be new or existing, not {state:?}"
            )),
        }
        // As in etcd, the list is for the first start.
        let own = own.filter(|_| !self.machine.initialised && state == "new")?;
        let name = name(self.values).to_owned();
        let mut members = BTreeMap::new();
        for entry in self.list("initial-cluster") {
            let (listed, url) = entry.split_once('=').unwrap_or((entry, ""));
            match self.reachable(url, true) {
                Ok(address) => {
                    let both = members.remove(listed).into_iter().chain([address]);
                    members.extend(preferred(both).map(|address| (listed.to_owned(), address)));
                }
                Err(problem) => self
                    .problems
                    .push(format!("--initial-cluster: {entry} cannot be used: {problem}")),
            }
        }
        // etcd takes its default for no list.
        if self
            .values
            .get("initial-cluster")
            .is_none_or(|list| list == "default=http://localhost:2380" && name != "default")
        {
            members.clear();
            members.insert(name.clone(), own.clone());
        }
        match members.get(&name) {
            Some(listed) if self.leads_to(listed, own) => {}
            Some(listed) => {
                let scheme = scheme(self.calls_have_tls);
                self.problems.push(format!(
                    "--initial-cluster has {name}={} but --initial-advertise-peer-urls is {}",
                    peer_url::url_of(scheme, listed),
                    peer_url::url_of(scheme, own)
                ));
            }
            None => self.problems.push(format!(
                "couldn't find local name {name:?} in the initial cluster configuration"
            )),
        }
        let addresses = members.values().collect::<BTreeSet<_>>().len();
        if addresses < members.len() {
            self.problems
                .push("--initial-cluster has one URL for several members".to_owned());
        }
        let token = self
            .values
            .get("initial-cluster-token")
            .unwrap_or("etcd-cluster")
            .to_owned();
        Some(InitialCluster { members, token })
    }

    fn number(&mut self, name: &str) -> Option<u64> {
        let text = self.values.get(name)?;
        // etcd takes a negative quota for none.
        let number = go_integer(text).map(|number| u64::try_from(number).unwrap_or(0));
        if number.is_none() {
            self.problems.push(format!("--{name} must be a number, not {text:?}"));
        }
        number
    }

    /// A number of which etcd takes a wider range. 0 is left for the node to judge.
    fn clamped(&mut self, name: &str, range: RangeInclusive<u64>) -> Option<u64> {
        let given = self.number(name)?;
        if given == 0 || range.contains(&given) {
            return Some(given);
        }
        let used = given.clamp(*range.start(), *range.end());
        self.notes.push(format!("--{name}={given}: the limit of {used} holds"));
        Some(used)
    }

    fn time(&mut self, name: &str) -> Option<Duration> {
        let text = self.values.get(name)?;
        let time = go_duration(text);
        if time.is_none() {
            self.problems
                .push(format!("--{name} must be a time such as 5s or 1m30s, not {text:?}"));
        }
        time
    }

    fn retention(&mut self) -> Option<String> {
        let kept = self.values.get("auto-compaction-retention")?;
        // A plain number is hours or revisions.
        let Some(time) = go_duration(kept).filter(|_| kept.parse::<u64>().is_err()) else {
            return Some(kept.to_owned());
        };
        if self.values.get("auto-compaction-mode") != Some("revision") {
            return Some(in_nanoseconds(time));
        }
        // etcd keeps a revision for each nanosecond.
        self.notes
            .push("--auto-compaction-retention: a time compacts nothing in the mode `revision`".to_owned());
        None
    }

    /// The kind of tokens with its options, as the node's own settings have them.
    fn auth_token(&mut self) -> Option<String> {
        let mut parts = Vec::new();
        for part in self.values.get("auth-token")?.split(',') {
            match part.split_once('=').filter(|_| !parts.is_empty()) {
                Some((option, _)) if !JWT_OPTIONS.contains(&option) => {
                    self.notes.push(format!("--auth-token: there is no option {option:?}"));
                }
                Some(("ttl", ttl)) => {
                    let ttl = go_duration(ttl).map_or_else(|| ttl.to_owned(), in_nanoseconds);
                    parts.push(format!("ttl={ttl}"));
                }
                Some(_) | None => parts.push(part.to_owned()),
            }
        }
        Some(parts.join(","))
    }

    /// Whether a gate that is off by default is on. Its last value counts.
    fn has_gate(&mut self, name: &str) -> bool {
        let mut gates = self.list("feature-gates").into_iter().map(read_gate);
        gates
            .rfind(|(gate, _)| *gate == name)
            .is_some_and(|(_, on)| on == Some(true))
    }

    fn compact_hash_check(&mut self) -> Option<Duration> {
        let default = Duration::from_secs(60);
        let interval = self.time("compact-hash-check-time").unwrap_or(default);
        let is_on = self.has_gate("CompactHashCheck");
        if !is_on && interval != default {
            self.notes
                .push("--compact-hash-check-time: only with the gate `CompactHashCheck`".to_owned());
        }
        is_on.then_some(interval)
    }

    /// Each once; none means stderr.
    fn log_outputs(&self) -> Vec<LogOutput> {
        let outputs = self.list("log-outputs").into_iter().map(|output| match output {
            "default" | "stderr" | "systemd/journal" => LogOutput::Stderr,
            "stdout" => LogOutput::Stdout,
            file => LogOutput::File(PathBuf::from(file)),
        });
        Vec::from_iter(outputs.collect::<BTreeSet<_>>())
    }

    fn log_format(&mut self) -> Option<LogFormat> {
        match self.values.get("log-format") {
            None | Some("json") => Some(LogFormat::Etcd),
            Some("console") => Some(LogFormat::Text),
            Some(other) => {
                self.problems
                    .push(format!("--log-format must be json or console, not {other:?}"));
                None
            }
        }
    }

    /// Only the node's own lines come with `debug`: those of its libraries are about HTTP/2 frames.
    fn log_filter(&mut self) -> &'static str {
        match self.values.get("log-level").map(str::to_lowercase).as_deref() {
            None | Some("info") => "info",
            Some("debug") => "info,althing_node=debug,althing_api=debug,althing_routing=debug",
            Some("warn" | "warning") => "warn",
            Some("error" | "dpanic" | "panic" | "fatal") => "error",
            Some(other) => {
                self.problems.push(format!(
                    "--log-level must be debug, info, warn, error, panic or fatal, not {other:?}"
                ));
                "info"
            }
        }
    }
}

/// The one of a member's addresses that its peers use, whatever their order.
pub(super) fn preferred(addresses: impl Iterator<Item = String>) -> Option<String> {
    let is_local = |address: &str| {
        address.starts_with("localhost:") || address.parse().is_ok_and(|addr: SocketAddr| addr.ip().is_loopback())
    };
    addresses.min_by_key(|address| {
        (
            peer_url::socket_file(address).is_some(),
            is_local(address),
            address.clone(),
        )
    })
}

/// Name and value of `NAME=BOOL`.
fn read_gate(gate: &str) -> (&str, Option<bool>) {
    let (name, on) = gate.split_once('=').unwrap_or((gate, ""));
    (name.trim(), switched(name, on.trim()).ok().map(|on| on == "true"))
}

/// An integer as Go's flags take it. A leading 0 stays decimal, as in earlier releases.
fn go_integer(text: &str) -> Option<i128> {
    let text = text.replace('_', "").to_lowercase();
    let mut bases = [("0x", 16), ("0o", 8), ("0b", 2), ("", 10)].into_iter();
    bases.find_map(|(prefix, radix)| i128::from_str_radix(text.strip_prefix(prefix)?, radix).ok())
}

/// Whether a value is etcd's default, however it is written.
fn is_default(flag: &Flag, value: &str) -> bool {
    // YAML reads `off` as `false`.
    let is_off = (flag.default, value) == ("off", "false");
    value == flag.default || is_off || flag.is_time() && go_duration(value) == go_duration(flag.default)
}

/// Whether two addresses for peers lead to the same place, as far as their text says.
fn same_place(one: &str, other: &str) -> bool {
    let plain = |address: &str| address.replace("localhost:", "127.0.0.1:");
    plain(one) == plain(other)
}

fn listen_port(url: &str) -> Result<Listen, &'static str> {
    match unix_socket(url) {
        Some((_, "")) => return Err("names no file"),
        Some((has_tls, file)) => {
            let addr = ListenAddress::Unix(PathBuf::from(file));
            return Ok(Listen {
                addr,
                has_tls,
                has_plain: !has_tls,
            });
        }
        None => {}
    }
    let (has_tls, address) = match url.split_once("://") {
        Some(("http", address)) => (false, address),
        Some(("https", address)) => (true, address),
        Some(_) | None => return Err("must be http://IP:PORT, https://IP:PORT, unix://FILE or unixs://FILE"),
    };
    let address = address.trim_end_matches('/').replace("localhost:", "127.0.0.1:");
    let addr = address.parse::<SocketAddr>().map_err(|_| {
        "must be http://IP:PORT or https://IP:PORT, because names do not say which address of this machine is meant"
    })?;
    let addr = ListenAddress::Network(addr);
    Ok(Listen {
        addr,
        has_tls,
        has_plain: !has_tls,
    })
}

/// A time as the node's own settings have it.
fn in_nanoseconds(time: Duration) -> String {
    format!("{}ns", time.as_nanos())
}

/// A time as Go writes it: numbers with units, such as `1h30m` or `1.5s`.
fn go_duration(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let (mut rest, mut nanos) = (text, 0.0);
    while !rest.is_empty() {
        let (amount, behind) = rest.split_at(rest.find(|letter: char| !letter.is_ascii_digit() && letter != '.')?);
        let unit = behind
            .find(|letter: char| letter.is_ascii_digit())
            .unwrap_or(behind.len());
        let (unit, behind) = behind.split_at(unit);
        let factor = match unit {
            "ns" => 1.0,
            "us" | "µs" => 1e3,
            "ms" => 1e6,
            "s" => 1e9,
            "m" => 60e9,
            "h" => 3600e9,
            _ => return None,
        };
        nanos += amount.parse::<f64>().ok()? * factor;
        rest = behind;
    }
    (!text.is_empty()).then(|| Duration::from_nanos(nanos.round() as u64))
}
