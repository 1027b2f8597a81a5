//! The requests of `cargo xtask bench scale` that etcd's `benchmark` cannot make. It takes that tool's flags, and prints its lines.

use std::cell::Cell;
use std::error::Error;
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::request_op::Request;
use althing_proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use bytes::Bytes;
use clap::Args;
use futures::future::try_join_all;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

/// Keys begin with each byte from 0x80 on, as those of `benchmark` do, so the same split keys spread them.
const KEYS: usize = 128;
/// One in so many mixed requests is a put.
const MIXED_PUT_EVERY: usize = 20;
/// A member that hangs ends the run.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestKind {
    /// Puts of all keys.
    Put,
    /// Linearizable reads of all keys.
    Get,
    /// Such reads, with puts among them.
    Mixed,
    /// Transactions that put the first key and the last. Those that are refused as too many are repeated.
    Contended,
}

#[derive(Args)]
pub(crate) struct Flags {
    #[arg(long, value_delimiter = ',', required = true)]
    endpoints: Vec<String>,
    #[arg(long)]
    clients: NonZeroUsize,
    #[arg(long)]
    conns: NonZeroUsize,
    #[arg(long)]
    total: NonZeroUsize,
    #[arg(long)]
    val_size: usize,
}

fn key(number: usize) -> Bytes {
    vec![0x80 + (number % KEYS) as u8, b'k'].into()
}

async fn send(kv: &mut KvClient<Channel>, kind: RequestKind, number: usize, value: &Bytes) -> Result<(), Status> {
    while !try_send(kv, kind, number, value).await? {}
    Ok(())
}

/// Returns whether the request was served.
async fn try_send(kv: &mut KvClient<Channel>, kind: RequestKind, number: usize, value: &Bytes) -> Result<bool, Status> {
    let put = |number: usize| PutRequest {
        key: key(number),
        value: value.clone(),
        ..PutRequest::default()
    };
    let served = match kind {
        RequestKind::Put => kv.put(put(number)).await.map(|_| true),
        RequestKind::Mixed if number.is_multiple_of(MIXED_PUT_EVERY) => kv.put(put(number)).await.map(|_| true),
        RequestKind::Get | RequestKind::Mixed => {
            let range = RangeRequest {
                key: key(number),
                ..RangeRequest::default()
            };
            match kv.range(range).await?.into_inner().kvs.len() {
                1 => Ok(true),
                _ => Err(Status::not_found("a key that was written is missing")),
            }
        }
        RequestKind::Contended => {
            let puts = [0, KEYS - 1].map(|number| RequestOp {
                request: Some(Request::RequestPut(put(number))),
            });
            let txn = TxnRequest {
                success: puts.into(),
                ..TxnRequest::default()
            };
            match kv.txn(txn).await {
                Err(status) if status.code() == Code::ResourceExhausted && status.message().contains("too many") => {
                    Ok(false)
                }
                response => response.map(|_| true),
            }
        }
    };
    match served {
        // The scheduler moves leaders by load, also during a run.
        Err(status) if status.message() == "etcdserver: leader changed" => Ok(false),
        served => served,
    }
}

#[tokio::main(flavor = "current_thread")]
pub(super) async fn run(kind: RequestKind, flags: Flags) -> Result<(), Box<dyn Error>> {
    let value = Bytes::from(vec![b'.'; flags.val_size]);
    let mut connections = Vec::new();
    for address in flags.endpoints.iter().cycle().take(flags.conns.get()) {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?.timeout(REQUEST_TIMEOUT);
        connections.push(KvClient::new(endpoint.connect().await?));
    }
    if matches!(kind, RequestKind::Get | RequestKind::Mixed) {
        let fill = async |number: usize| send(&mut connections[0].clone(), RequestKind::Put, number, &value).await;
        try_join_all((0..KEYS).map(&fill)).await?;
    }
    let (sent, begun) = (Cell::new(0), Instant::now());
    let client = async |mut kv: KvClient<Channel>| {
        let mut latencies = Vec::new();
        while sent.get() < flags.total.get() {
            // Consecutive requests go to different shards.
            let (number, begun) = (sent.replace(sent.get() + 1) * 37, Instant::now());
            send(&mut kv, kind, number, &value).await?;
            latencies.push(begun.elapsed());
        }
        Ok::<_, Status>(latencies)
    };
    let clients = connections.iter().cycle().take(flags.clients.get());
    let mut latencies = try_join_all(clients.map(|kv| client(kv.clone()))).await?.concat();
    println!(
        "Requests/sec:\t{}",
        latencies.len() as f64 / begun.elapsed().as_secs_f64()
    );
    latencies.sort_unstable();
    for percent in [50, 99] {
        println!(
            "{percent}% in {} secs.",
            latencies[latencies.len() * percent / 100].as_secs_f64()
        );
    }
    Ok(())
}
