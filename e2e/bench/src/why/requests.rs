//! Clients that ask for more than usual.

use std::future::pending;
use std::time::Duration;

use althing_harness::error::Result;
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::{CompactionRequest, DefragmentRequest, LeaseLeasesRequest, PutRequest, RangeRequest};
use bytes::Bytes;
use futures::{StreamExt, stream};
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Channel;

use super::super::load::{self, Clock, Connections, EVERYTHING, Puts, failed};
use super::plan::Request;

/// Keys that lists find, and the size of their values: a MiB in all, as the objects of a small Kubernetes.
const OBJECTS: usize = 1_000;
const OBJECT_BYTES: usize = 1 << 10;
/// Puts under way while they are written.
const WRITES: usize = 32;
/// Requests under way at once. When members are slower than the rate, clients wait for them.
const UNDER_WAY: usize = 64;
/// Time for their last answers. The question must not wait for the others.
const LAST_ANSWERS: Duration = Duration::from_secs(1);
/// Folders of the keys that the usual load writes, and keys in each of them that [`Request::Put`] writes. They are few,
/// because the usual load also reads whole folders.
const FOLDERS: usize = 16;
const KEYS_IN_FOLDER: usize = 4;
const VALUE: &[u8] = &[b'.'; 100];

/// The connections for requests of these kinds: to all members, or for lists to the first one, since one client that lists
/// too much has one connection.
fn addresses(request: Request, members: &[String]) -> &[String] {
    match request {
        Request::List => &members[..1],
        Request::PutOneKey | Request::Put | Request::Get | Request::Leases | Request::Upkeep => members,
    }
}

/// Writes what lists find. The keys stand before those of the usual load, which reads none of them.
pub(super) fn fill(members: &[String]) -> Result<()> {
    let puts = Puts {
        key: &|number| format!("/objects/{number:04}").into(),
        value_bytes: OBJECT_BYTES,
        most: OBJECTS,
        under_way: WRITES,
        rate: None,
    };
    load::runtime()?.block_on(async {
        let connections = Connections::open(members).await.map_err(failed("connecting"))?;
        let written = load::put(&connections, Clock::start(), &puts, pending()).await;
        written.map(drop).map_err(failed("writing keys"))
    })
}

/// Sends a request so many times a second until the time is over.
pub(super) fn send(members: &[String], request: Request, per_second: u32, length: Duration) -> Result<()> {
    let clock = Clock::start();
    load::runtime()?.block_on(async {
        let connections = Connections::open(addresses(request, members)).await;
        let connections = connections.map_err(failed("connecting"))?;
        let each = Duration::from_secs(1) / per_second.max(1);
        let all = stream::iter(0_u32..)
            .then(|number| async move {
                clock.reach(each.saturating_mul(number)).await;
                number as usize
            })
            .take_until(clock.reach(length))
            .for_each_concurrent(UNDER_WAY, |number| {
                let channel = connections.of(number);
                // Refusals and slow answers are part of the trouble.
                async move { drop(ask(channel, request, number).await) }
            });
        let _ = timeout(length + LAST_ANSWERS, all).await;
        Ok(())
    })
}

async fn ask(channel: Channel, request: Request, number: usize) -> std::result::Result<(), Status> {
    // A list is larger than what clients take by default.
    let mut kv = KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
    match request {
        Request::PutOneKey => kv.put(put("/workload/07/hot".into())).await.map(drop),
        Request::Put => {
            let (folder, key) = (number % FOLDERS, number / FOLDERS % KEYS_IN_FOLDER);
            kv.put(put(format!("/workload/{folder:02}/{key}").into()))
                .await
                .map(drop)
        }
        Request::Get => kv.range(range(b"/objects/0007", b"")).await.map(drop),
        Request::List => kv.range(range(EVERYTHING, EVERYTHING)).await.map(drop),
        Request::Leases => {
            let mut leases = LeaseClient::new(channel);
            leases.lease_leases(LeaseLeasesRequest {}).await.map(drop)
        }
        Request::Upkeep => {
            let newest = kv.range(range(b"/objects/0007", b"")).await?.into_inner();
            let up_to = CompactionRequest {
                revision: newest.header.map_or(0, |header| header.revision),
                physical: true,
            };
            // Refused if another request has compacted as much. The defragmentation follows all the same.
            drop(kv.compact(up_to).await);
            let mut member = MaintenanceClient::new(channel);
            member.defragment(DefragmentRequest {}).await.map(drop)
        }
    }
}

fn put(key: Bytes) -> PutRequest {
    PutRequest {
        key,
        value: Bytes::from_static(VALUE),
        ..PutRequest::default()
    }
}

fn range(key: &'static [u8], end: &'static [u8]) -> RangeRequest {
    RangeRequest {
        key: Bytes::from_static(key),
        range_end: Bytes::from_static(end),
        ..RangeRequest::default()
    }
}
