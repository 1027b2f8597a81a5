//! An HTTP server that stands in for a member or an operator, for Prometheus to scrape.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;

use althing_harness::observability::{Kind, Metric, series};

/// Exports some metrics. Its counters and histograms grow with each scrape.
pub(crate) struct Exporter {
    pub(crate) address: SocketAddr,
    stopped: Arc<AtomicBool>,
    scrapes: Arc<AtomicU64>,
    thread: JoinHandle<()>,
}

impl Exporter {
    /// `id` is the member's id. All members report a peer with the id 1.
    pub(crate) fn start(id: usize, metrics: &'static [Metric]) -> Self {
        // All of 127.0.0.0/8 is loopback. Clients' connections take ports at 127.0.0.1, and a test opens this one again.
        Self::start_at("127.0.0.3:0".parse().unwrap(), id, metrics)
    }

    pub(crate) fn start_at(address: SocketAddr, id: usize, metrics: &'static [Metric]) -> Self {
        let listener = TcpListener::bind(address).unwrap();
        let address = listener.local_addr().unwrap();
        let (stopped, scrapes) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let (until, count) = (Arc::clone(&stopped), Arc::clone(&scrapes));
        let thread = std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                if until.load(Ordering::Relaxed) {
                    return;
                }
                // An error means that Prometheus gave up the scrape, which the test need not handle.
                drop(answer(
                    stream,
                    &page(id, metrics, count.fetch_add(1, Ordering::Relaxed) + 1),
                ));
            }
        });
        Self {
            address,
            stopped,
            scrapes,
            thread,
        }
    }

    pub(crate) fn scrapes(&self) -> u64 {
        self.scrapes.load(Ordering::Relaxed)
    }

    /// Closes the port and returns its address.
    pub(crate) fn stop(self) -> SocketAddr {
        self.stopped.store(true, Ordering::Relaxed);
        drop(TcpStream::connect(self.address).unwrap());
        self.thread.join().unwrap();
        self.address
    }
}

fn answer(mut stream: TcpStream, page: &str) -> std::io::Result<()> {
    for line in BufReader::new(stream.try_clone()?).lines() {
        if line?.is_empty() {
            break;
        }
    }
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\nConnection: close\r\n\r\n{page}"
    )
}

/// The metrics of a program without problems. Each metric has all labels that any metric has.
fn page(id: usize, metrics: &[Metric], scrape: u64) -> String {
    let plain = format!(
        r#"shard="1",peer="1",member_id="{id}",version="1",method="etcdserverpb.KV/Put",code="Ok",outcome="applied",kind="split",keyspace="default",part="other""#
    );
    let lines = |&(name, kind): &Metric| -> String {
        let labels = match name {
            "up" => Vec::new(),
            "althing_memory_budget_used_ratio" => ["key_index", "responses"]
                .map(|part| (format!("part=\"{part}\""), Some(0)))
                .into(),
            "althing_cluster_condition" | "althing_layout_condition" => conditions(),
            "althing_cluster_members_declared"
            | "althing_cluster_members_spare"
            | "althing_cluster_paused"
            | "althing_operator_steps"
            | "althing_operator_steps_refused" => {
                vec![(format!("{CLUSTER},step=\"StartMember\""), None)]
            }
            "althing_keyspace_available" | "althing_keyspace_backup_timestamp_seconds" => {
                vec![(format!("{CLUSTER},keyspace=\"default\""), None)]
            }
            // Far in the future.
            "althing_keyspace_backup_due_timestamp_seconds" | "althing_keyspace_standby_timestamp_seconds" => {
                vec![(format!("{CLUSTER},keyspace=\"default\""), Some(4_000_000_000))]
            }
            "althing_migration_copied_bytes" | "althing_migration_lag_revisions" => {
                vec![(format!("{CLUSTER},migration=\"blue\",phase=\"Following\""), None)]
            }
            "althing_claim_unbound" => vec![(r#"namespace="n",claim="etcd""#.to_owned(), Some(0))],
            _ if name.starts_with("althing_pool_") => vec![(r#"namespace="n",pool="shared""#.to_owned(), None)],
            "althing_raft_leader" => ["0", "1"]
                .map(|shard| (plain.replacen(r#""1""#, &format!("{shard:?}"), 1), None))
                .into(),
            "althing_backup_failing" => backups(0),
            "althing_backup_newest_timestamp_seconds" => backups(1_700_000_000),
            _ => vec![(plain.clone(), None)],
        };
        let value = match (kind, name) {
            (_, "althing_raft_voters" | "althing_cluster_members_declared") => 3,
            (
                _,
                "althing_raft_learners"
                | "althing_groups_leaderless"
                | "althing_writes_refused"
                | "althing_store_corrupt"
                | "althing_shards_suspended"
                | "althing_stepped_back"
                | "althing_keyspace_refused"
                | "althing_keyspace_quota_used_ratio"
                | "althing_cluster_paused"
                | "althing_operator_steps_refused",
            ) => 0,
            (_, "althing_client_connections_max" | "althing_client_requests_max") => 1000,
            (_, "althing_volume_full_in_seconds" | "althing_keyspace_full_in_seconds") => 1_000_000,
            (Kind::Gauge, _) | (_, "althing_raft_leader_changes") => 1,
            (Kind::Counter | Kind::Histogram, _) => scrape,
        };
        let line = |(labels, own): &(String, Option<u64>), series: &str| {
            let value = own.unwrap_or(value);
            if series.ends_with("_bucket") {
                ["0.001", "+Inf"]
                    .map(|le| format!("{series}{{{labels},le=\"{le}\"}} {value}\n"))
                    .concat()
            } else {
                format!("{series}{{{labels}}} {value}\n")
            }
        };
        let names = series((name, kind));
        let lines = names
            .iter()
            .flat_map(|name| labels.iter().map(move |labels| line(labels, name)));
        lines.collect()
    };
    metrics.iter().map(lines).collect()
}

/// Name, labels and value.
pub(crate) type Sample = (String, BTreeMap<String, String>, f64);

/// What [`page`] has, for other ways into Prometheus.
pub(crate) fn samples(id: usize, metrics: &[Metric], scrape: u64) -> Vec<Sample> {
    let sample = |line: &str| {
        let (name, rest) = line.split_once('{').unwrap();
        let (labels, value) = rest.split_once("} ").unwrap();
        let pairs = labels.split(',').map(|pair| pair.split_once('=').unwrap());
        let labels = pairs.map(|(label, value)| (label.to_owned(), value.trim_matches('"').to_owned()));
        (name.to_owned(), labels.collect(), value.parse().unwrap())
    };
    page(id, metrics, scrape).lines().map(sample).collect()
}

/// The labels that name a cluster in the operator's metrics. The members have the same values.
const CLUSTER: &str = r#"namespace="n",name="c""#;

/// The conditions of a cluster that is as declared.
fn conditions() -> Vec<(String, Option<u64>)> {
    let holds = [
        ("Ready", "True"),
        ("Available", "True"),
        ("Progressing", "False"),
        ("Degraded", "False"),
        ("QuorumHealthy", "True"),
        ("CertificatesValid", "True"),
    ];
    let states = holds.into_iter().flat_map(|(kind, now)| {
        ["True", "False", "Unknown"].map(|status| {
            let labels = format!(r#"{CLUSTER},type="{kind}",status="{status}""#);
            (labels, Some(u64::from(status == now)))
        })
    });
    states.collect()
}

/// What is measured of a schedule that saves a cluster and tests its backups.
fn backups(value: u64) -> Vec<(String, Option<u64>)> {
    ["Backup", "RestoreTest"]
        .map(|work| (format!(r#"{CLUSTER},schedule="s",work="{work}""#), Some(value)))
        .to_vec()
}
