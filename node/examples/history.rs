//! Whether history goes as fast as it comes: keys are overwritten at a constant rate, compacted now and then, and the
//! size of the state store is looked at.
//!
//! `cargo xtask history` builds and runs it against one real member; `--endpoint` takes any other server of etcd's API, etcd itself too.
#![allow(clippy::disallowed_methods, reason = "it measures time")]

use althing_admin::BootstrapRequest;
use althing_admin::client::AdminClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::request_op::Request;
use althing_api::pb::etcdserverpb::{
    CompactionRequest, PutRequest, RequestOp, StatusRequest, StatusResponse, TxnRequest,
};
use althing_launcher::{Addresses, MemberSpec, Process, reserve_host};
use clap::Parser;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tonic::transport::Channel;

/// etcd's limit for one transaction.
const ROWS_PER_TXN: u64 = 128;
/// A member that does not serve by then has failed.
const START_LIMIT: Duration = Duration::from_secs(60);
/// Between two looks for the slowest put of a client that does nothing else.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
const MIB: f64 = (1 << 20) as f64;

/// Overwrites keys, compacts, and prints what the state store takes.
#[derive(Parser)]
struct Args {
    /// Seconds of writing
    #[arg(long, default_value_t = 600)]
    seconds: u64,
    /// Keys that are overwritten
    #[arg(long, default_value_t = 12_800)]
    keys: u64,
    /// Bytes of each value
    #[arg(long, default_value_t = 256)]
    value_bytes: usize,
    /// Rows per second, of all clients together
    #[arg(long, default_value_t = 8_000)]
    rate: u64,
    /// Clients
    #[arg(long, default_value_t = 3)]
    clients: u64,
    /// Seconds between two compactions
    #[arg(long, default_value_t = 5)]
    compact_seconds: u64,
    /// Seconds between two lines
    #[arg(long, default_value_t = 10)]
    line_seconds: u64,
    /// HOST:PORT of a server that runs already
    #[arg(long)]
    endpoint: Option<String>,
    /// The althing-node to start [default: the one that was built with this]
    #[arg(long)]
    node: Option<PathBuf>,
    /// Where to put the volume [default: the place for temporary files]
    #[arg(long)]
    dir: Option<PathBuf>,
}

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// A member of our own. It ends with this, whatever happens.
struct Member {
    _process: Process,
    _volume: tempfile::TempDir,
}

async fn start(args: &Args) -> Result<(Member, String)> {
    let volume = match &args.dir {
        Some(dir) => tempfile::tempdir_in(dir)?,
        None => tempfile::tempdir()?,
    };
    let beside = || Path::new("../althing-node").to_owned();
    let program = match &args.node {
        Some(node) => node.clone(),
        None => std::env::current_exe()?.with_file_name(beside()).canonicalize()?,
    };
    let addresses = Addresses::standard(reserve_host()?);
    let spec = MemberSpec {
        name: "history-0",
        data_dir: &volume.path().join("data"),
        addresses,
    };
    let member = Member {
        _process: Process::start(&mut spec.command(&program), &volume.path().join("log"))?,
        _volume: volume,
    };
    let admin = AdminClient::new(&format!("http://{}", addresses.admin))?;
    let end = Instant::now() + START_LIMIT;
    let request = BootstrapRequest {
        cluster_id: "00000000000000bf".to_owned(),
    };
    while let Err(error) = admin.bootstrap(&request).await {
        if Instant::now() > end {
            return Err(error.into());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok((member, addresses.client.to_string()))
}

fn put(key: String, value: Vec<u8>) -> PutRequest {
    PutRequest {
        key: key.into(),
        value: value.into(),
        ..PutRequest::default()
    }
}

/// What the clients have done.
#[derive(Default)]
struct Done {
    rows: AtomicU64,
    refused: AtomicU64,
    /// Microseconds of the slowest put since the last line.
    slowest: AtomicU64,
}

/// Overwrites its part of the keys, in an order that has nothing to do with the one they were written in before.
async fn overwrite(mut kv: KvClient<Channel>, client: u64, args: Arc<Args>, done: Arc<Done>) {
    let period = Duration::from_micros(1_000_000 * ROWS_PER_TXN * args.clients / args.rate.max(1));
    let mut ticks = tokio::time::interval(period);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let keys = (args.keys / args.clients).max(ROWS_PER_TXN);
    let mut random = client.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    loop {
        ticks.tick().await;
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let (first, step) = (random >> 33, 1 + (random >> 20) % 7 * 2);
        let mut numbers: Vec<u64> = (0..ROWS_PER_TXN).map(|at| (first + at * step) % keys).collect();
        // A transaction writes no key twice.
        numbers.sort_unstable();
        numbers.dedup();
        let ops = numbers.iter().map(|number| {
            let value = number.to_le_bytes().repeat(args.value_bytes.div_ceil(8));
            RequestOp {
                request: Some(Request::RequestPut(put(
                    format!("history/{client:03}/{number:09}"),
                    value[..args.value_bytes].to_vec(),
                ))),
            }
        });
        let txn = TxnRequest {
            success: ops.collect(),
            ..TxnRequest::default()
        };
        match kv.txn(txn).await {
            Ok(_) => done.rows.fetch_add(numbers.len() as u64, Ordering::Relaxed),
            Err(_) => done.refused.fetch_add(1, Ordering::Relaxed),
        };
    }
}

/// Puts one key now and then: what another client notices.
async fn probe(mut kv: KvClient<Channel>, done: Arc<Done>) {
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;
        let begun = Instant::now();
        if kv.put(put("probe".to_owned(), b"v".to_vec())).await.is_ok() {
            let took = u64::try_from(begun.elapsed().as_micros()).unwrap_or(u64::MAX);
            done.slowest.fetch_max(took, Ordering::Relaxed);
        }
    }
}

async fn compact(mut kv: KvClient<Channel>, mut status: MaintenanceClient<Channel>, every: Duration) {
    loop {
        tokio::time::sleep(every).await;
        let Ok(now) = status.status(StatusRequest {}).await else {
            continue;
        };
        let revision = now.into_inner().header.map_or(0, |header| header.revision);
        let request = CompactionRequest {
            revision,
            physical: false,
        };
        if let Err(error) = kv.compact(request).await {
            eprintln!("not compacted at {revision}: {error}");
        }
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let args = Arc::new(Args::parse());
    let (_member, endpoint) = match &args.endpoint {
        Some(endpoint) => (None, endpoint.clone()),
        None => {
            let (member, endpoint) = start(&args).await?;
            (Some(member), endpoint)
        }
    };
    let connect = || Channel::from_shared(format!("http://{endpoint}"));
    let mut status = MaintenanceClient::new(connect()?.connect().await?);
    let mut tasks = tokio::task::JoinSet::new();
    let done = Arc::new(Done::default());
    let live = (args.keys * (args.value_bytes as u64 + 21)) as f64 / MIB;
    println!("{} keys of {} bytes: {live:.1} MiB live", args.keys, args.value_bytes);
    println!("  time  rows/s  refused  live+history    file  file/live+history  slowest put");
    for client in 0..args.clients {
        let kv = KvClient::new(connect()?.connect().await?);
        tasks.spawn(overwrite(kv, client, Arc::clone(&args), Arc::clone(&done)));
    }
    tasks.spawn(probe(KvClient::new(connect()?.connect().await?), Arc::clone(&done)));
    let every = Duration::from_secs(args.compact_seconds);
    tasks.spawn(compact(
        KvClient::new(connect()?.connect().await?),
        status.clone(),
        every,
    ));

    let begun = Instant::now();
    let mut ticks = tokio::time::interval(Duration::from_secs(args.line_seconds));
    ticks.tick().await;
    let (mut largest, mut most) = (0.0_f64, 0.0_f64);
    while begun.elapsed() < Duration::from_secs(args.seconds) {
        ticks.tick().await;
        let StatusResponse {
            db_size,
            db_size_in_use,
            ..
        } = status.status(StatusRequest {}).await?.into_inner();
        let (file, held) = (db_size as f64 / MIB, db_size_in_use as f64 / MIB);
        (largest, most) = (largest.max(file), most.max(held));
        println!(
            "{:5.0}s {:7} {:8} {held:9.1} MiB {file:7.1} {:18.1} {:9.1} ms",
            begun.elapsed().as_secs_f64(),
            done.rows.swap(0, Ordering::Relaxed) / args.line_seconds,
            done.refused.swap(0, Ordering::Relaxed),
            file / held,
            done.slowest.swap(0, Ordering::Relaxed) as f64 / 1e3,
        );
    }
    tasks.shutdown().await;
    println!("at most {most:.1} MiB of live rows and history, in a file of at most {largest:.1} MiB");
    Ok(())
}
