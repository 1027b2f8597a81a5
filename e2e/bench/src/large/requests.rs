//! The requests: writing all keys, listing them, and deleting the old half of the history.

use std::pin::pin;
use std::time::Duration;

use althing_harness::progress::Step;
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::request_op::Request;
use althing_proto::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest, RequestOp, StatusRequest, TxnRequest};
use bytes::Bytes;
use futures::{StreamExt, stream};
use tokio::time::sleep;
use tonic::Status;
use tonic::transport::Channel;

use super::super::load::{Clock, Connections, EVERYTHING, connect};
use super::plan::Data;

/// Transactions under way at once: enough for the members to write them together.
const UNDER_WAY: usize = 32;
/// Time limit for a list: enough to know its speed. etcd counts all keys for each page, so it would need hours for many millions.
const LIST_LIMIT: Duration = Duration::from_secs(90);
/// Time limit for a compaction. Hundreds of millions of revisions take long.
const COMPACTION_LIMIT: Duration = Duration::from_secs(4 * 3_600);
/// Time between two looks at the members' sizes, and between two tries to reach a member that starts.
const LOOK: Duration = Duration::from_millis(200);
/// Time limit for a start: ten times the goal.
const START_LIMIT: Duration = Duration::from_secs(300);

/// Writes each key once.
pub(super) async fn write(connections: &Connections, data: Data, step: &Step, pass: usize) -> Result<(), Status> {
    let value = Bytes::from(vec![b'.'; data.value_bytes()]);
    let each = data.txn_keys();
    let put = |written: usize| {
        let put = PutRequest {
            key: data.key(written).into(),
            value: value.clone(),
            ..PutRequest::default()
        };
        RequestOp {
            request: Some(Request::RequestPut(put)),
        }
    };
    let one = |first: usize| {
        let success: Vec<RequestOp> = (first..data.keys.min(first + each)).map(put).collect();
        let mut client = KvClient::new(connections.of(first / each));
        async move {
            let keys = success.len();
            let request = TxnRequest {
                success,
                ..TxnRequest::default()
            };
            client.txn(request).await?;
            Ok::<_, Status>(keys)
        }
    };
    let all = stream::iter((0..data.keys).step_by(each)).map(one);
    let mut all = pin!(all.buffer_unordered(UNDER_WAY));
    let mut written = 0;
    while let Some(keys) = all.next().await {
        written += keys?;
        step.progress(format!("pass {pass}: {written} of {} keys", data.keys));
    }
    Ok(())
}

/// A list of all keys.
pub(super) struct Listed {
    /// Number of keys: fewer than there are, if it took too long.
    pub(super) keys: usize,
    pub(super) took: Duration,
    /// The time that each page took.
    pub(super) pages: Vec<Duration>,
    /// The revision of all pages.
    pub(super) revision: i64,
}

/// Lists all keys with their values, page by page at one revision, as clients of Kubernetes do.
pub(super) async fn list(address: &str, clock: Clock, data: Data, step: &Step) -> Result<Listed, Status> {
    let mut client = KvClient::new(connect(address).await?);
    let begun = clock.now();
    let (mut keys, mut pages, mut revision) = (0, Vec::new(), 0);
    let mut from = Bytes::from_static(EVERYTHING);
    while clock.now() - begun < LIST_LIMIT {
        let request = RangeRequest {
            key: from.clone(),
            range_end: Bytes::from_static(EVERYTHING),
            limit: i64::try_from(data.page_keys()).unwrap_or(i64::MAX),
            revision,
            ..RangeRequest::default()
        };
        let asked = clock.now();
        let page = client.range(request).await?.into_inner();
        pages.push(clock.now() - asked);
        if revision == 0 {
            revision = page.header.map_or(0, |header| header.revision);
        }
        keys += page.kvs.len();
        step.progress(format!("{keys} of {} keys", data.keys));
        match page.kvs.last() {
            Some(last) if page.more => from = [&last.key[..], EVERYTHING].concat().into(),
            Some(_) | None => break,
        }
    }
    Ok(Listed {
        keys,
        took: clock.now() - begun,
        pages,
        revision,
    })
}

/// A compaction that has ended.
pub(super) struct Compaction {
    pub(super) begun: Duration,
    /// When a member last got smaller.
    pub(super) ended: Duration,
    /// See [`Data::is_halved`].
    pub(super) is_halved: bool,
}

/// Waits for as long as `settled`, has the history before a revision deleted, and waits until no member has got smaller for
/// as long again. While a part of the old half is still there, it waits longer. Clients add `rate` rows per second.
pub(super) async fn compact(
    addresses: &[String],
    clock: Clock,
    data: Data,
    revision: i64,
    rate: f64,
    settled: Duration,
    step: &Step,
) -> Result<Compaction, Status> {
    let mut members = Vec::new();
    for address in addresses {
        members.push(MaintenanceClient::new(connect(address).await?));
    }
    let mut client = KvClient::new(connect(&addresses[0]).await?);
    step.note("measuring puts without it");
    // The puts have the same calls beside them before the compaction as during it.
    let from = clock.now();
    let before = loop {
        let sizes = next_sizes(&mut members).await?;
        if clock.now() - from >= settled {
            break sizes;
        }
    };
    step.note("deleting");
    let begun = clock.now();
    // The answer comes before the space is free: etcd may need many minutes for that, and Althing never waits for it.
    let request = CompactionRequest {
        revision,
        physical: false,
    };
    client.compact(request).await?;
    let (mut least, mut smaller) = (before.clone(), None);
    loop {
        for (least, size) in least.iter_mut().zip(next_sizes(&mut members).await?) {
            if size < *least {
                (*least, smaller) = (size, Some(clock.now()));
            }
        }
        let now = clock.now();
        let [earlier, puts] = [begun - from, smaller.unwrap_or(begun) - begun].map(|time| rate * time.as_secs_f64());
        let mut sizes = before.iter().zip(&least);
        let is_halved = sizes.all(|(before, least)| data.is_halved(*before, *least, earlier, puts));
        let wait = if is_halved { settled } else { settled + data.round_max() };
        if let Some(ended) = smaller.filter(|smaller| now - *smaller >= wait) {
            return Ok(Compaction {
                begun,
                ended,
                is_halved,
            });
        }
        if now - begun >= COMPACTION_LIMIT {
            return Err(Status::deadline_exceeded(format!(
                "it has not ended within {COMPACTION_LIMIT:?}"
            )));
        }
    }
}

/// Waits for the next look, and returns the bytes that each member's rows need.
async fn next_sizes(members: &mut [MaintenanceClient<Channel>]) -> Result<Vec<i64>, Status> {
    sleep(LOOK).await;
    let mut sizes = Vec::new();
    for member in members {
        sizes.push(member.status(StatusRequest {}).await?.into_inner().db_size_in_use);
    }
    Ok(sizes)
}

/// Waits until a member answers a linearizable request.
pub(super) async fn served(address: &str, clock: Clock) -> Result<(), Status> {
    let begun = clock.now();
    loop {
        match read(address).await {
            Ok(()) => return Ok(()),
            Err(status) if clock.now() - begun >= START_LIMIT => return Err(status),
            Err(_) => sleep(LOOK).await,
        }
    }
}

async fn read(address: &str) -> Result<(), Status> {
    let request = RangeRequest {
        key: Bytes::from_static(b"a"),
        ..RangeRequest::default()
    };
    KvClient::new(connect(address).await?).range(request).await.map(drop)
}
