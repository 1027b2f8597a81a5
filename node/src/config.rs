//! What a node is told: flags over environment over file over defaults, checked all at once.

pub mod corrupt_checks;
mod default_keyspace;
pub mod listen_address;
pub mod logins;
pub(crate) mod memory;
pub(crate) mod peer_url;
pub(crate) mod ports;
pub mod tls;

use althing_admin::address::{check_collector, check_host_port, check_url};
use althing_api::{Limits, Origins};
use althing_raft::roster::{DRIFT_PPM_MAX, DRIFT_PPM_MIN, ReadMode, ReadSpec, Responders, Revisions};
use althing_shard::auto_compaction::Retention;
use clap::Args;
use listen_address::ListenAddress;
use logins::{LoginArgs, LoginConfig};
use memory::{LIMIT_MIN, STORE_CACHE_MIN};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use tls::{TlsArgs, TlsSettings};

/// Most event loops: they share one log writer, and each sends signs of life of its own.
pub(crate) const RAFT_THREADS_MAX: usize = 4;

/// Shortest time between two heartbeats: below it they would be most of the traffic.
pub(crate) const HEARTBEAT_MIN: Duration = Duration::from_millis(10);
/// An election timeout has to outlast some lost heartbeats; etcd asks for the same factor.
pub(crate) const ELECTION_FACTOR_MIN: u32 = 5;
/// Longest election timeout; etcd's limit.
const ELECTION_MAX: Duration = Duration::from_secs(50);
/// Longest name: a Kubernetes pod's.
pub(crate) const NAME_BYTES_MAX: usize = 253;

/// Largest request that can be allowed: twelve MiB as a command ([`althing_routing::keyspace::COMMAND_BYTES_MAX`]), and what etcd recommends at most.
pub(crate) const REQUEST_BYTES_MAX: usize = 10 << 20;
/// Largest transaction that can be allowed: all others of its shard wait while it is applied, some ten milliseconds then.
pub(crate) const TXN_OPS_MAX: usize = 10_000;

/// Shortest interval of progress notifications; etcd's.
pub(crate) const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);
const HOUR: Duration = Duration::from_secs(3600);

/// Flags of `althing-node run`. Every flag is also read from `ALTHING_<FLAG>` and from the file, as a snake_case key.
#[derive(Args, Debug, Default, Clone)]
pub struct RunArgs {
    /// Configuration file in TOML; flags and environment variables override it
    #[arg(long, env = "ALTHING_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Name of the member, `<cluster>-<ordinal>`; stored in the volume at the first boot
    #[arg(long, env = "ALTHING_NAME")]
    pub name: Option<String>,
    /// Data directory
    #[arg(long, env = "ALTHING_DATA_DIR", value_name = "DIR")]
    pub data_dir: Option<String>,
    /// Where to listen for clients (gRPC) [default: 127.0.0.1:2379]
    #[arg(long, env = "ALTHING_CLIENT_ADDR", value_name = "IP:PORT")]
    pub client_addr: Option<String>,
    /// Where to listen for peers [default: 127.0.0.1:2380]
    #[arg(long, env = "ALTHING_PEER_ADDR", value_name = "IP:PORT")]
    pub peer_addr: Option<String>,
    /// Where to listen for the HTTP admin API and metrics [default: 127.0.0.1:2381]
    #[arg(long, env = "ALTHING_ADMIN_ADDR", value_name = "IP:PORT")]
    pub admin_addr: Option<String>,
    /// States that only members and administrators can reach the peer and admin ports. Without this or TLS, both must be on loopback
    #[arg(long, env = "ALTHING_TRUSTED_NETWORK", value_name = "true|false", num_args = 0..=1, default_missing_value = "true")]
    pub trusted_network: Option<String>,
    /// URLs that clients should use, comma-separated [default: from --client-addr]
    #[arg(long, env = "ALTHING_ADVERTISE_CLIENT", value_name = "URL")]
    pub advertise_client: Option<String>,
    /// Further host names by which clients reach the keyspace default; advertised ones and localhost need no entry. The same at all members
    #[arg(long, env = "ALTHING_HOST_NAMES", value_name = "HOST,...")]
    pub host_names: Option<String>,
    /// Whether clients may use the keyspace default; members and the operator always may. The same at all members [default: open]
    #[arg(long, env = "ALTHING_DEFAULT_KEYSPACE", value_name = "open|closed")]
    pub default_keyspace: Option<String>,
    /// Where peers reach this member; the host is resolved at each connect [default: from --peer-addr]
    #[arg(long, env = "ALTHING_ADVERTISE_PEER", value_name = "HOST:PORT")]
    pub advertise_peer: Option<String>,
    /// Where other members may be found now, if all of them have moved since they last ran; in any order
    #[arg(long, env = "ALTHING_INITIAL_PEERS", value_name = "HOST:PORT,...")]
    pub initial_peers: Option<String>,
    /// URL of the admin API [default: from --admin-addr]
    #[arg(long, env = "ALTHING_ADVERTISE_ADMIN", value_name = "URL")]
    pub advertise_admin: Option<String>,
    /// Topology labels for spreading replicas, such as `zone=ZONE,node=MACHINE`
    #[arg(long, env = "ALTHING_LABELS", value_name = "NAME=VALUE,...")]
    pub labels: Option<String>,
    /// Interval between a leader's heartbeats [default: 100ms]
    #[arg(long, env = "ALTHING_HEARTBEAT_INTERVAL", value_name = "TIME")]
    pub heartbeat_interval: Option<String>,
    /// Minimum time without a heartbeat before a follower starts an election [default: 1s]
    #[arg(long, env = "ALTHING_ELECTION_TIMEOUT", value_name = "TIME")]
    pub election_timeout: Option<String>,
    /// How a new cluster serves linearizable reads; an existing one is changed by the admin API [default: read-index]
    #[arg(long, env = "ALTHING_READ_MODE", value_name = "read-index|leader-lease|roster-lease")]
    pub read_mode: Option<String>,
    /// Length of read leases [default: 1s]
    #[arg(long, env = "ALTHING_READ_LEASE", value_name = "TIME")]
    pub read_lease: Option<String>,
    /// Maximum clock drift of this machine, in parts per million [default: 10000]
    #[arg(long, env = "ALTHING_CLOCK_DRIFT_PPM", value_name = "PPM")]
    pub clock_drift_ppm: Option<String>,
    /// Threads that run Raft groups, 1 to 4 [default: a quarter of the CPUs]
    #[arg(long, env = "ALTHING_RAFT_THREADS", value_name = "COUNT")]
    pub raft_threads: Option<String>,
    /// Bytes of a log segment; smaller ones for small volumes [default: 67108864]
    #[arg(long, env = "ALTHING_WAL_SEGMENT_BYTES", value_name = "BYTES")]
    pub wal_segment_bytes: Option<String>,
    /// Free bytes of the volume below which writes are refused [default: 134217728]
    #[arg(long, env = "ALTHING_VOLUME_RESERVE_BYTES", value_name = "BYTES")]
    pub volume_reserve_bytes: Option<String>,
    /// Maximum size of a write request in bytes; use the same value at all members [default: 1572864]
    #[arg(long, env = "ALTHING_MAX_REQUEST_BYTES", value_name = "BYTES")]
    pub max_request_bytes: Option<String>,
    /// Maximum number of comparisons or operations in a transaction [default: 128]
    #[arg(long, env = "ALTHING_MAX_TXN_OPS", value_name = "COUNT")]
    pub max_txn_ops: Option<String>,
    /// Maximum number of concurrent streams per client connection [default: 65536]
    #[arg(long, env = "ALTHING_MAX_CONCURRENT_STREAMS", value_name = "COUNT")]
    pub max_concurrent_streams: Option<String>,
    /// Allowed CORS origins, such as https://example.com; `*` for all [default: none]
    #[arg(long, env = "ALTHING_CORS", value_name = "ORIGIN,...")]
    pub cors: Option<String>,
    /// Interval between progress notifications, for idle watches that request them [default: 10m]
    #[arg(long, env = "ALTHING_WATCH_PROGRESS_NOTIFY_INTERVAL", value_name = "TIME")]
    pub watch_progress_notify_interval: Option<String>,
    /// Interval between scrubs of the state store, and between comparisons of replicas; 0s for none [default: 1h]
    #[arg(long, env = "ALTHING_CORRUPT_CHECK_INTERVAL", value_name = "TIME")]
    pub corrupt_check_interval: Option<String>,
    /// What --auto-compaction-retention counts [default: periodic]
    #[arg(long, env = "ALTHING_AUTO_COMPACTION_MODE", value_name = "periodic|revision")]
    pub auto_compaction_mode: Option<String>,
    /// History that is kept when keyspaces are compacted automatically: a time (without a unit: hours), or a number of
    /// revisions. 0: clients compact. The same at all members [default: 0]
    #[arg(long, env = "ALTHING_AUTO_COMPACTION_RETENTION", value_name = "TIME|COUNT")]
    pub auto_compaction_retention: Option<String>,
    /// Bytes of memory by which the member sizes its caches and queues. It refuses puts when its key index has used up
    /// its budget [default: the limit of its container or cgroup, else the machine's memory]
    #[arg(long, env = "ALTHING_MEMORY_LIMIT_BYTES", value_name = "BYTES")]
    pub memory_limit_bytes: Option<String>,
    /// Bytes of the state store's page cache [default: a sixteenth of that memory, from 33554432 to 536870912]
    #[arg(long, env = "ALTHING_STORE_CACHE_BYTES", value_name = "BYTES")]
    pub store_cache_bytes: Option<String>,
    /// Where to send traces and metrics, OTLP over gRPC by default; the OTEL_* variables apply too
    #[arg(long, env = "ALTHING_OTLP_ENDPOINT", value_name = "URL")]
    pub otlp_endpoint: Option<String>,
    /// Share of requests that are traced, 0 to 1 [default: 0.05]
    #[arg(long, env = "ALTHING_TRACE_SAMPLE_RATIO", value_name = "RATIO")]
    pub trace_sample_ratio: Option<String>,
    /// Log format [default: text]
    #[arg(long, env = "ALTHING_LOG_FORMAT", value_name = "text|json")]
    pub log_format: Option<String>,
    /// What to log, as a tracing filter [default: info]
    #[arg(long, env = "ALTHING_LOG_FILTER", value_name = "FILTER")]
    pub log_filter: Option<String>,
    /// Certificates, keys and CAs.
    #[command(flatten)]
    pub tls: TlsArgs,
    /// Tokens and passwords.
    #[command(flatten)]
    pub logins: LoginArgs,
}

/// Form of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
    /// The same with the names that etcd's lines have.
    Etcd,
}

/// The members that form a new cluster by themselves. All of them are started with the same list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialCluster {
    /// Where peers reach each of them, `HOST:PORT` by name.
    pub members: BTreeMap<String, String>,
    /// Tells clusters with the same members apart.
    pub token: String,
}

/// A node's settings, checked.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// Name of the member.
    pub name: String,
    /// Directory of the volume.
    pub data_dir: PathBuf,
    /// Where to listen for clients; at least one.
    pub client_addrs: Vec<ListenAddress>,
    /// Where to listen for peers.
    pub peer_addr: SocketAddr,
    /// Where to listen for the admin API; nowhere if `None`.
    pub admin_addr: Option<SocketAddr>,
    /// Where to serve nothing but metrics and the checks of health.
    pub metrics_addrs: Vec<ListenAddress>,
    /// URLs for clients; empty: from the bound address.
    pub advertise_client: Vec<String>,
    /// Further host names of the default keyspace.
    pub host_names: Vec<String>,
    /// Whether only members and the operator may use the default keyspace.
    pub closes_default: bool,
    /// `host:port` for peers; none: from the bound address.
    pub advertise_peer: Option<String>,
    /// Where members may be found that are not where they were.
    pub initial_peers: Vec<String>,
    /// The members that this one forms a cluster with if its volume is empty. `None`: it waits for a bootstrap or a leader.
    pub initial_cluster: Option<InitialCluster>,
    /// Whether clients add and remove members, as etcd's do; otherwise an operator does.
    pub self_managed: bool,
    /// URL of the admin API; none: from the bound address.
    pub advertise_admin: Option<String>,
    /// Where it runs.
    pub labels: BTreeMap<String, String>,
    /// Raft's heartbeat interval.
    pub heartbeat_interval: Duration,
    /// Raft's election timeout.
    pub election_timeout: Duration,
    /// How a new cluster answers linearizable reads.
    pub reads: ReadSpec,
    /// Bound on the error of this machine's clock rate.
    pub clock_drift_ppm: u32,
    /// Number of event loops.
    pub raft_threads: usize,
    /// Bytes of a log segment.
    pub wal_segment_bytes: u64,
    /// Free bytes of the volume below which writes are refused.
    pub volume_reserve_bytes: u64,
    /// What a client may ask for.
    pub limits: Limits,
    /// The web pages whose requests are answered.
    pub cors: Origins,
    /// Most bytes of the default keyspace; `None`: as the shard map has it.
    pub quota_bytes: Option<u64>,
    /// How often idle watches hear how far they are.
    pub watch_progress_notify_interval: Duration,
    /// When it looks for damage.
    pub corrupt_checks: corrupt_checks::CorruptChecks,
    /// History that keyspaces keep, if they are compacted automatically.
    pub auto_compaction: Option<Retention>,
    /// Bytes of memory that the member may take; `None`: what its control group or the machine has.
    pub memory_limit_bytes: Option<u64>,
    /// Bytes of the state store's page cache; `None`: a part of that memory.
    pub store_cache_bytes: Option<u64>,
    /// OTLP endpoint, if telemetry goes out.
    pub otlp_endpoint: Option<String>,
    /// Share of requests that are traced.
    pub trace_sample_ratio: f64,
    /// Form of the log.
    pub log_format: LogFormat,
    /// Filter of the log.
    pub log_filter: String,
    /// Certificates, keys and authorities.
    pub tls: TlsSettings,
    /// How clients log in.
    pub logins: LoginConfig,
}

/// Everything that is wrong with the settings.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{} setting(s) cannot be used:\n  - {}", .0.len(), .0.join("\n  - "))]
pub struct ConfigError(pub Vec<String>);

impl RunArgs {
    /// Joins flags and environment (both in `self`) with the file's text, and checks the result.
    ///
    /// # Errors
    /// All problems at once, each with the setting's name and what would be right.
    pub fn resolve(&self, file: Option<&str>) -> Result<Config, ConfigError> {
        let mut problems = Vec::new();
        let mut settings = file.map_or_else(BTreeMap::new, |text| read_file(text, &mut problems));
        for (key, value) in self.given() {
            if let Some(value) = value {
                settings.insert(key.to_owned(), value.clone());
            }
        }
        let config = Reader {
            settings,
            problems: &mut problems,
        }
        .read();
        match config {
            Some(config) if problems.is_empty() => Ok(config),
            Some(_) | None => Err(ConfigError(problems)),
        }
    }

    fn given(&self) -> Vec<(&'static str, &Option<String>)> {
        let mut given = vec![
            ("name", &self.name),
            ("data_dir", &self.data_dir),
            ("client_addr", &self.client_addr),
            ("peer_addr", &self.peer_addr),
            ("admin_addr", &self.admin_addr),
            (ports::TRUSTED_NETWORK, &self.trusted_network),
            ("advertise_client", &self.advertise_client),
            ("host_names", &self.host_names),
            ("default_keyspace", &self.default_keyspace),
            ("advertise_peer", &self.advertise_peer),
            ("initial_peers", &self.initial_peers),
            ("advertise_admin", &self.advertise_admin),
            ("labels", &self.labels),
            ("heartbeat_interval", &self.heartbeat_interval),
            ("election_timeout", &self.election_timeout),
            ("read_mode", &self.read_mode),
            ("read_lease", &self.read_lease),
            ("clock_drift_ppm", &self.clock_drift_ppm),
            ("raft_threads", &self.raft_threads),
            ("wal_segment_bytes", &self.wal_segment_bytes),
            ("volume_reserve_bytes", &self.volume_reserve_bytes),
            ("max_request_bytes", &self.max_request_bytes),
            ("max_txn_ops", &self.max_txn_ops),
            ("max_concurrent_streams", &self.max_concurrent_streams),
            ("cors", &self.cors),
            ("watch_progress_notify_interval", &self.watch_progress_notify_interval),
            ("corrupt_check_interval", &self.corrupt_check_interval),
            ("auto_compaction_mode", &self.auto_compaction_mode),
            ("auto_compaction_retention", &self.auto_compaction_retention),
            ("memory_limit_bytes", &self.memory_limit_bytes),
            ("store_cache_bytes", &self.store_cache_bytes),
            ("otlp_endpoint", &self.otlp_endpoint),
            ("trace_sample_ratio", &self.trace_sample_ratio),
            ("log_format", &self.log_format),
            ("log_filter", &self.log_filter),
        ];
        given.extend(self.tls.given());
        given.extend(self.logins.given());
        given
    }
}

/// The file's settings as text, so that they are checked like flags.
fn read_file(text: &str, problems: &mut Vec<String>) -> BTreeMap<String, String> {
    let table = match text.parse::<toml::Table>() {
        Ok(table) => table,
        Err(error) => {
            problems.push(format!("the file is not TOML: {error}"));
            return BTreeMap::new();
        }
    };
    let empty = RunArgs::default();
    let known: Vec<_> = empty.given().iter().map(|(key, _)| *key).collect();
    let mut settings = BTreeMap::new();
    for (key, value) in table {
        if !known.contains(&key.as_str()) {
            problems.push(format!(
                "{key} in the file is not a setting; there are: {}",
                known.join(", ")
            ));
            continue;
        }
        let text = match value {
            toml::Value::String(text) => Some(text),
            toml::Value::Integer(number) => Some(number.to_string()),
            toml::Value::Float(number) => Some(number.to_string()),
            toml::Value::Boolean(is_on) if key == ports::TRUSTED_NETWORK => Some(is_on.to_string()),
            toml::Value::Array(items) => items
                .iter()
                .map(|item| item.as_str().map(str::to_owned))
                .collect::<Option<Vec<_>>>()
                .map(|items| items.join(",")),
            toml::Value::Boolean(_) | toml::Value::Datetime(_) | toml::Value::Table(_) => None,
        };
        match text {
            Some(text) => {
                settings.insert(key, text);
            }
            None => problems.push(format!(
                "{key} in the file must be a string, a number or a list of strings"
            )),
        }
    }
    settings
}

struct Reader<'a> {
    settings: BTreeMap<String, String>,
    problems: &'a mut Vec<String>,
}

impl Reader<'_> {
    fn labels(&mut self) -> BTreeMap<String, String> {
        let text = self.get("labels").unwrap_or_default();
        let mut labels = BTreeMap::new();
        for pair in text.split(',').filter(|pair| !pair.trim().is_empty()) {
            match pair.trim().split_once('=') {
                Some((name, value)) if !name.is_empty() => {
                    labels.insert(name.to_owned(), value.to_owned());
                }
                Some(_) | None => {
                    self.check(false, || {
                        format!("labels: {pair:?} must be NAME=VALUE, several with commas between them")
                    });
                }
            }
        }
        labels
    }

    fn read(mut self) -> Option<Config> {
        let name = self.required("name", "the member's name, as orders-0");
        let name = name.filter(|name| {
            let fits = !name.is_empty()
                && name.len() <= NAME_BYTES_MAX
                && name
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_'));
            self.check(fits, || {
                format!("name {name:?} must be 1 to {NAME_BYTES_MAX} letters, digits, '-', '.' or '_'")
            })
        });
        let data_dir = self
            .required("data_dir", "the directory of the member's volume")
            .map(PathBuf::from);
        let client_addr = self.addr("client_addr", "127.0.0.1:2379");
        let peer_addr = self.addr("peer_addr", "127.0.0.1:2380");
        let admin_addr = self.addr("admin_addr", "127.0.0.1:2381");
        let advertise_client: Vec<String> = self
            .get("advertise_client")
            .map(|urls| urls.split(',').map(|url| url.trim().to_owned()).collect())
            .unwrap_or_default();
        for url in &advertise_client {
            self.url("advertise_client", url);
        }
        let advertise_peer = self.get("advertise_peer");
        if let Some(address) = &advertise_peer
            && let Err(error) = check_host_port(address)
        {
            self.problems
                .push(format!("advertise_peer {address:?} must be HOST:PORT: {error}"));
        }
        let initial_peers = self.get("initial_peers").unwrap_or_default();
        let initial_peers: Vec<String> = initial_peers
            .split(',')
            .map(|address| address.trim().to_owned())
            .filter(|address| !address.is_empty())
            .collect();
        for address in &initial_peers {
            if let Err(error) = check_host_port(address) {
                self.problems.push(format!(
                    "initial_peers: {address:?} must be HOST:PORT, several with commas between them: {error}"
                ));
            }
        }
        let advertise_admin = self.get("advertise_admin");
        if let Some(url) = &advertise_admin {
            self.url("advertise_admin", url);
        }
        for (advertise, addr, bound) in [
            (
                "advertise_client",
                "client_addr",
                client_addr.filter(|_| advertise_client.is_empty()),
            ),
            (
                "advertise_peer",
                "peer_addr",
                peer_addr.filter(|_| advertise_peer.is_none()),
            ),
            (
                "advertise_admin",
                "admin_addr",
                admin_addr.filter(|_| advertise_admin.is_none()),
            ),
        ] {
            let fits = bound.is_none_or(|bound| !bound.ip().is_unspecified());
            self.check(fits, || {
                format!(
                    "{advertise} must be set, because others cannot connect to {addr} {}",
                    bound.expect("invariant: just looked at")
                )
            });
        }
        self.check_advertised("client", 2379, &advertise_client);
        self.check_advertised("peer", 2380, advertise_peer.as_slice());
        self.check_advertised("admin", 2381, advertise_admin.as_slice());
        let (labels, host_names, closes_default) = (self.labels(), self.host_names(), self.closes_default());
        let heartbeat_interval = self.time("heartbeat_interval", "100ms");
        let election_timeout = self.time("election_timeout", "1s");
        if let (Some(heartbeat), Some(election)) = (heartbeat_interval, election_timeout) {
            self.check(heartbeat >= HEARTBEAT_MIN, || {
                format!("heartbeat_interval must be at least {HEARTBEAT_MIN:?}")
            });
            self.check(election >= heartbeat * ELECTION_FACTOR_MIN && election <= ELECTION_MAX, || {
                format!("election_timeout must be at least {ELECTION_FACTOR_MIN} heartbeat intervals and at most {ELECTION_MAX:?}")
            });
        }
        let mode = self.get("read_mode").unwrap_or_else(|| "read-index".to_owned());
        let read_mode = match mode.as_str() {
            "read-index" => Some(ReadMode::ReadIndex),
            "leader-lease" => Some(ReadMode::LeaderLease),
            "roster-lease" => Some(ReadMode::RosterLease),
            _ => None,
        };
        self.check(read_mode.is_some(), || {
            format!("read_mode {mode:?} must be read-index, leader-lease or roster-lease")
        });
        let read_lease = self.time("read_lease", "1s");
        let reads = read_mode.zip(read_lease).map(|(mode, lease)| ReadSpec {
            mode,
            responders: Responders::All,
            revisions: Revisions::Current,
            lease,
        });
        if let (Some(reads), Some(heartbeat), Some(election)) = (&reads, heartbeat_interval, election_timeout)
            && let Err(error) = reads.validate(heartbeat, election)
        {
            self.problems.push(format!("read_lease: {error}"));
        }
        let drift = self.get("clock_drift_ppm").unwrap_or_else(|| DRIFT_PPM_MIN.to_string());
        let clock_drift_ppm = drift
            .parse()
            .ok()
            .filter(|ppm| (DRIFT_PPM_MIN..=DRIFT_PPM_MAX).contains(ppm));
        self.check(clock_drift_ppm.is_some(), || {
            format!("clock_drift_ppm {drift:?} must be a number from {DRIFT_PPM_MIN} to {DRIFT_PPM_MAX}")
        });
        let raft_threads = self.raft_threads();
        let wal_segment_bytes = self.number("wal_segment_bytes", 64 << 20);
        if let Some(bytes) = wal_segment_bytes {
            // Below it a request of the largest size would not fit.
            let fits = (4 << 20..=althing_wal::SEGMENT_BYTES_MAX).contains(&bytes) && bytes.is_multiple_of(8);
            self.check(fits, || {
                format!(
                    "wal_segment_bytes must be a multiple of 8 from 4194304 to {}",
                    althing_wal::SEGMENT_BYTES_MAX
                )
            });
        }
        let volume_reserve_bytes = self.number("volume_reserve_bytes", 128 << 20);
        let limits = self.limits(wal_segment_bytes);
        let cors = self.get("cors").unwrap_or_default().parse::<Origins>();
        if let Err(error) = &cors {
            self.problems.push(format!("cors: {error}"));
        }
        let watch_progress_notify_interval = self.time("watch_progress_notify_interval", "10m");
        let fits = watch_progress_notify_interval.is_none_or(|interval| interval >= PROGRESS_INTERVAL_MIN);
        self.check(fits, || {
            format!("watch_progress_notify_interval must be at least {PROGRESS_INTERVAL_MIN:?}")
        });
        let corrupt_check_interval = self.time("corrupt_check_interval", "1h");
        let auto_compaction = self.auto_compaction();
        let memory_limit_bytes = self.bytes_if_given("memory_limit_bytes", LIMIT_MIN);
        let store_cache_bytes = self.bytes_if_given("store_cache_bytes", STORE_CACHE_MIN);
        let otlp_endpoint = self.get("otlp_endpoint").filter(|url| !url.is_empty());
        if let Some(url) = &otlp_endpoint
            && let Err(error) = check_collector(url)
        {
            self.problems.push(if url.contains('@') {
                "otlp_endpoint must have no user or password: set OTEL_EXPORTER_OTLP_HEADERS instead".to_owned()
            } else {
                format!("otlp_endpoint {url:?} must be a URL such as http://HOST:PORT: {error}")
            });
        }
        let ratio = self.get("trace_sample_ratio").unwrap_or_else(|| "0.05".to_owned());
        let trace_sample_ratio = ratio.parse::<f64>().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
        self.check(trace_sample_ratio.is_some(), || {
            format!("trace_sample_ratio {ratio:?} must be a number from 0 to 1")
        });
        let format = self.get("log_format").unwrap_or_else(|| "text".to_owned());
        let log_format = match format.as_str() {
            "text" => Some(LogFormat::Text),
            "json" => Some(LogFormat::Json),
            _ => None,
        };
        self.check(log_format.is_some(), || {
            format!("log_format {format:?} must be text or json")
        });
        let log_filter = self.get("log_filter").unwrap_or_else(|| "info".to_owned());
        let parsed = log_filter.parse::<tracing_subscriber::filter::Targets>();
        self.check(parsed.is_ok(), || {
            format!("log_filter {log_filter:?} must be a list such as info,althing_node=debug")
        });
        let (tls, logins) = (self.tls(), self.logins());
        self.check_plain_ports(
            [("peer_addr", peer_addr), ("admin_addr", admin_addr)],
            tls.peers.is_some(),
        );
        Some(Config {
            name: name?,
            data_dir: data_dir?,
            client_addrs: vec![client_addr?.into()],
            peer_addr: peer_addr?,
            admin_addr: Some(admin_addr?),
            metrics_addrs: Vec::new(),
            advertise_client,
            host_names,
            closes_default,
            labels,
            advertise_peer,
            initial_peers,
            initial_cluster: None,
            self_managed: false,
            advertise_admin,
            heartbeat_interval: heartbeat_interval?,
            election_timeout: election_timeout?,
            reads: reads?,
            clock_drift_ppm: clock_drift_ppm?,
            raft_threads: raft_threads?,
            wal_segment_bytes: wal_segment_bytes?,
            volume_reserve_bytes: volume_reserve_bytes?,
            limits: limits?,
            cors: cors.ok()?,
            quota_bytes: None,
            watch_progress_notify_interval: watch_progress_notify_interval?,
            corrupt_checks: corrupt_checks::CorruptChecks::every(corrupt_check_interval?),
            auto_compaction: auto_compaction?,
            memory_limit_bytes: memory_limit_bytes?,
            store_cache_bytes: store_cache_bytes?,
            otlp_endpoint,
            trace_sample_ratio: trace_sample_ratio?,
            log_format: log_format?,
            log_filter,
            tls,
            logins: logins?,
        })
    }

    fn limits(&mut self, wal_segment_bytes: Option<u64>) -> Option<Limits> {
        let defaults = Limits::default();
        let max_request_bytes = self.number("max_request_bytes", defaults.max_request_bytes as u64)?;
        let max_txn_ops = self.count("max_txn_ops", defaults.max_txn_ops as u64)?;
        let streams = self.count("max_concurrent_streams", defaults.max_concurrent_streams.into())?;
        let limits = Limits {
            max_request_bytes: usize::try_from(max_request_bytes).unwrap_or(usize::MAX),
            max_txn_ops: usize::try_from(max_txn_ops).unwrap_or(usize::MAX),
            // etcd's default is the largest number; a connection has fewer streams in any case.
            max_concurrent_streams: u32::try_from(streams).unwrap_or(u32::MAX),
        };
        self.check(limits.max_concurrent_streams > 0, || {
            "max_concurrent_streams must be at least 1".to_owned()
        });
        let fits = (1..=REQUEST_BYTES_MAX).contains(&limits.max_request_bytes);
        self.check(fits, || {
            format!("max_request_bytes must be from 1 to {REQUEST_BYTES_MAX}; larger values belong into several keys")
        });
        self.check((1..=TXN_OPS_MAX).contains(&limits.max_txn_ops), || {
            format!("max_txn_ops must be from 1 to {TXN_OPS_MAX}")
        });
        // A request is one record of the log, and a record does not span segments. The first half of one may hold the states of shards.
        let needed = max_request_bytes.saturating_mul(2);
        let fits = !fits || wal_segment_bytes.is_none_or(|bytes| bytes >= needed);
        self.check(fits, || {
            format!("wal_segment_bytes must be at least {needed}, twice max_request_bytes")
        });
        Some(limits)
    }

    /// The history to keep; `Some(None)` if clients compact.
    fn auto_compaction(&mut self) -> Option<Option<Retention>> {
        let mode = self.get("auto_compaction_mode");
        let mode = mode.unwrap_or_else(|| "periodic".to_owned());
        let kept = self.get("auto_compaction_retention").unwrap_or_else(|| "0".to_owned());
        let number = kept.parse::<u32>().ok();
        let retention = match mode.as_str() {
            "periodic" => {
                // As in etcd, a number means hours.
                let hours = number.map(|hours| HOUR * hours);
                let time = hours.or_else(|| humantime::parse_duration(&kept).ok());
                time.map(|time| (!time.is_zero()).then_some(Retention::Time(time)))
            }
            "revision" => number.map(|count| (count > 0).then_some(Retention::Revisions(count.into()))),
            _ => {
                self.problems
                    .push(format!("auto_compaction_mode {mode:?} must be periodic or revision"));
                return None;
            }
        };
        self.check(retention.is_some(), || {
            format!(
                "auto_compaction_retention {kept:?} must be a time such as 8h if auto_compaction_mode is periodic, and \
                 a number of revisions if it is revision"
            )
        });
        retention
    }

    fn get(&self, key: &str) -> Option<String> {
        self.settings.get(key).cloned()
    }

    fn check(&mut self, fits: bool, problem: impl FnOnce() -> String) -> bool {
        if !fits {
            self.problems.push(problem());
        }
        fits
    }

    fn required(&mut self, key: &str, meaning: &str) -> Option<String> {
        let value = self.get(key);
        let flag = key.replace('_', "-");
        self.check(value.is_some(), || {
            format!(
                "{key} is missing: give --{flag}, ALTHING_{} or {key} in the file: {meaning}",
                key.to_uppercase()
            )
        });
        value
    }

    fn addr(&mut self, key: &str, default: &str) -> Option<SocketAddr> {
        let text = self.get(key).unwrap_or_else(|| default.to_owned());
        let addr = text.parse().ok();
        self.check(addr.is_some(), || {
            format!("{key} {text:?} must be IP:PORT, as {default}")
        });
        addr
    }

    fn url(&mut self, key: &str, url: &str) {
        if let Err(error) = check_url(url) {
            self.problems
                .push(format!("{key} {url:?} must be a URL such as http://HOST:PORT: {error}"));
        }
    }

    fn time(&mut self, key: &str, default: &str) -> Option<Duration> {
        let text = self.get(key).unwrap_or_else(|| default.to_owned());
        let time = humantime::parse_duration(&text).ok();
        self.check(time.is_some(), || {
            format!("{key} {text:?} must be a time with a unit, as {default}")
        });
        time
    }

    fn number(&mut self, key: &str, default: u64) -> Option<u64> {
        let text = self.get(key).unwrap_or_else(|| default.to_string());
        let number = text.parse().ok();
        self.check(number.is_some(), || format!("{key} {text:?} must be a number of bytes"));
        number
    }

    fn raft_threads(&mut self) -> Option<usize> {
        let Some(text) = self.get("raft_threads") else {
            return Some(
                std::thread::available_parallelism().map_or(1, |cpus| (cpus.get() / 4).clamp(1, RAFT_THREADS_MAX)),
            );
        };
        let count = text.parse().ok().filter(|count| (1..=RAFT_THREADS_MAX).contains(count));
        self.check(count.is_some(), || {
            format!("raft_threads {text:?} must be a number from 1 to {RAFT_THREADS_MAX}")
        });
        count
    }

    /// For settings without a fixed default; `Some(None)` if it is not given.
    fn bytes_if_given(&mut self, key: &str, least: u64) -> Option<Option<u64>> {
        if self.get(key).is_none() {
            return Some(None);
        }
        let bytes = self.number(key, least)?;
        self.check(bytes >= least, || format!("{key} must be at least {least}"));
        Some(Some(bytes))
    }

    fn count(&mut self, key: &str, default: u64) -> Option<u64> {
        let text = self.get(key).unwrap_or_else(|| default.to_string());
        let count = text.parse().ok();
        self.check(count.is_some(), || format!("{key} {text:?} must be a number"));
        count
    }
}

#[cfg(test)]
mod tests;
