//! Leases that all expire in the same second, while a client puts other keys.

use std::pin::pin;
use std::time::Duration;

use althing_harness::error::Result;
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::etcdserverpb::watch_create_request::FilterType;
use althing_proto::etcdserverpb::{LeaseGrantRequest, PutRequest, WatchCreateRequest, WatchResponse};
use futures::future::try_join;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::{Status, Streaming};

use super::super::load::{self, Clock, Connections, PUTS_UNDER_WAY, Puts, connect, failed, stream_ended};
use super::super::plan::VALUE_BYTES;
use super::plan::SETTLED;
use super::report::{Answers, Deletion, Expired};
use super::{GRANTS_MAX, plan};

/// Number of keys that are put meanwhile.
const OTHER_KEYS: usize = 1_000;

/// Grants `leases` leases with one key each, and waits until all keys are gone. Meanwhile, and for some time before, it
/// puts `rate` other keys a second. It goes on with that until they are answered again, or the time limit is over.
pub(super) async fn expire(addresses: &[String], leases: usize, rate: u32, clock: Clock) -> Result<Expired> {
    let connections = Connections::open(addresses).await.map_err(failed("connecting"))?;
    let deletions = watch(&addresses[0]).await.map_err(failed("creating a watch"))?;
    let end = clock.now() + plan::preparation(leases);
    let expiries: std::result::Result<Vec<Duration>, Status> = stream::iter(0..leases)
        .map(|lease| attach(&connections, lease, end, clock))
        .buffered(GRANTS_MAX)
        .try_collect()
        .await;
    let expiries = expiries.map_err(failed("granting leases"))?;
    let limit = plan::expiry_limit(leases);
    let deadline = expiries.iter().max().copied().unwrap_or(end) + limit;

    let (all_gone, told) = oneshot::channel::<()>();
    let mut deleted = Vec::new();
    let waiting = async {
        let left = deadline.saturating_sub(clock.now());
        let outcome = timeout(left, receive(deletions, leases, clock, &mut deleted)).await;
        drop(all_gone);
        // Keys that are left at the time limit are a result too.
        outcome.unwrap_or(Ok(()))
    };
    let puts = Puts {
        key: &|put| format!("althing/bench/other/{:012}", put % OTHER_KEYS).into(),
        value_bytes: VALUE_BYTES,
        most: usize::MAX,
        under_way: PUTS_UNDER_WAY,
        rate: Some(f64::from(rate)),
    };
    let putting = async {
        let mut answers = Answers::default();
        put(&connections, clock, &puts, async { drop(told.await) }, &mut answers).await;
        while answers.fail_at(clock.now()) && clock.now() < deadline {
            let until = deadline.min(clock.now() + SETTLED);
            put(&connections, clock, &puts, clock.reach(until), &mut answers).await;
        }
        Ok::<_, Status>(answers)
    };
    let ((), puts) = try_join(waiting, putting).await.map_err(failed("waiting for leases"))?;
    Ok(Expired {
        end,
        expiries,
        limit,
        deleted,
        puts,
        observed: clock.now(),
    })
}

/// Puts until `stop` is over, and counts all answers. A put that fails is a result, and the next ones follow.
async fn put(
    connections: &Connections,
    clock: Clock,
    puts: &Puts<'_>,
    stop: impl Future<Output = ()>,
    answers: &mut Answers,
) {
    let mut sent = pin!(load::send(connections, clock, puts, stop));
    while let Some((put, answer)) = sent.next().await {
        answers.count(put, answer.is_ok());
    }
}

/// Grants a lease that expires at `end`, and puts its key. Returns the earliest time at which the member may delete it.
async fn attach(
    connections: &Connections,
    lease: usize,
    end: Duration,
    clock: Clock,
) -> std::result::Result<Duration, Status> {
    let granted = clock.now();
    let ttl = plan::ttl_until(end, granted)
        .ok_or_else(|| Status::deadline_exceeded("the members are too slow for so many leases: let fewer expire"))?;
    let request = LeaseGrantRequest {
        ttl,
        id: plan::id(lease),
    };
    let answer = LeaseClient::new(connections.of(lease)).lease_grant(request).await?;
    let request = PutRequest {
        key: plan::key(lease).into(),
        lease: plan::id(lease),
        ..PutRequest::default()
    };
    KvClient::new(connections.of(lease)).put(request).await?;
    // A member may give more than was asked for.
    let ttl = u64::try_from(answer.into_inner().ttl).unwrap_or_default();
    Ok(granted + Duration::from_secs(ttl))
}

/// Watches the deletions of the leases' keys.
async fn watch(address: &str) -> std::result::Result<Streaming<WatchResponse>, Status> {
    let create = WatchCreateRequest {
        key: plan::PREFIX.into(),
        range_end: plan::PREFIX_END.into(),
        filters: vec![FilterType::Noput.into()],
        ..WatchCreateRequest::default()
    };
    let client = WatchClient::new(connect(address).await?);
    let mut client = client.max_decoding_message_size(usize::MAX);
    load::watch(&mut client, vec![create]).await
}

/// Takes deletions until so many keys are gone.
async fn receive(
    mut responses: Streaming<WatchResponse>,
    leases: usize,
    clock: Clock,
    deleted: &mut Vec<Deletion>,
) -> std::result::Result<(), Status> {
    while deleted.len() < leases {
        let response = responses.message().await?;
        let response = response.ok_or_else(stream_ended)?;
        if response.canceled {
            return Err(Status::aborted(response.cancel_reason));
        }
        let at = clock.now();
        let keys = response.events.iter().filter_map(|event| event.kv.as_ref());
        let gone = keys.filter_map(|kv| plan::lease_of(&kv.key));
        deleted.extend(gone.map(|lease| Deletion { lease, at }));
    }
    Ok(())
}
