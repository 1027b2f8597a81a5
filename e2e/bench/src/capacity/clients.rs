//! What the tenants send. Their objects have 2 to 10 KiB, and the lasting ones 300 to 700 bytes.

use std::ops::Range;
use std::time::Duration;

use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::request_op::Request;
use althing_proto::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest, RequestOp, StatusRequest, TxnRequest};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::sleep;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::load::{self, EVERYTHING};

const OBJECT_BYTES: Range<usize> = 2 << 10..10 << 10;
const LASTING_BYTES: Range<usize> = 300..700;
pub(super) const MEAN_OBJECT_BYTES: usize = usize::midpoint(OBJECT_BYTES.start, OBJECT_BYTES.end);
/// As `althing backup` asks.
const PAGE_KEYS: i64 = 500;
/// Objects, in four requests at least.
const UNDER_WAY: usize = 64;
const ATTEMPTS: usize = 100;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// A prime above any count of objects, so its multiples visit each once.
const STRIDE: u64 = 2_654_435_761;

type Outcome<T = ()> = Result<T, Status>;

/// The order in which a tenant's objects are written.
#[derive(Clone, Copy)]
pub(super) enum Writing {
    First,
    /// In a scattered order.
    Again,
    /// The same, and each update comes with a new object that lasts.
    LeavingObjects,
}

pub(super) struct TenantClients {
    channels: Vec<Channel>,
    /// Of each tenant.
    objects: usize,
    value: Bytes,
}

fn scatter(number: usize, count: usize) -> usize {
    (number as u64 * STRIDE % count as u64) as usize
}

impl TenantClients {
    pub(super) async fn connect(addresses: &[String], objects: usize) -> Outcome<Self> {
        Ok(Self {
            channels: futures::future::try_join_all(addresses.iter().map(|address| load::connect(address))).await?,
            objects,
            value: vec![7; OBJECT_BYTES.end].into(),
        })
    }

    fn put(&self, key: String, number: usize, bytes: Range<usize>) -> RequestOp {
        RequestOp {
            request: Some(Request::RequestPut(PutRequest {
                key: key.into(),
                value: self.value.slice(..bytes.start + scatter(number, bytes.len())),
                ..PutRequest::default()
            })),
        }
    }

    /// Each tenant makes these of its writes, so many in each request. The tenants take turns.
    pub(super) async fn write(&self, writing: Writing, turns: Range<usize>, at_once: usize) -> Outcome {
        let end = turns.end;
        let requests = turns.step_by(at_once).flat_map(|first| {
            self.channels.iter().enumerate().map(move |(tenant, channel)| {
                let mut success = Vec::new();
                for turn in first..end.min(first + at_once) {
                    let object = match writing {
                        Writing::First => turn,
                        Writing::Again | Writing::LeavingObjects => scatter(turn, self.objects),
                    };
                    let number = turn * self.channels.len() + tenant;
                    success.push(self.put(format!("/registry/pods/default/pod-{object:012}"), number, OBJECT_BYTES));
                    if let Writing::LeavingObjects = writing {
                        success.push(self.put(format!("/registry/events/default/{turn:012}"), number, LASTING_BYTES));
                    }
                }
                let request = TxnRequest {
                    success,
                    ..TxnRequest::default()
                };
                send(channel.clone(), request)
            })
        });
        let under_way = (UNDER_WAY / at_once).max(4);
        stream::iter(requests).buffer_unordered(under_way).try_collect().await
    }

    async fn each<T: Default + Extend<U>, U>(&self, call: impl AsyncFn(Channel) -> Outcome<U>) -> Outcome<T> {
        let calls = stream::iter(self.channels.iter().map(|channel| call(channel.clone())));
        calls.buffer_unordered(UNDER_WAY).try_collect().await
    }

    /// Returns each tenant's revision, from a linearizable read.
    pub(super) async fn revisions(&self) -> Outcome<Vec<i64>> {
        self.each(revision).await
    }

    pub(super) async fn compact(&self) -> Outcome {
        self.each(async |channel| {
            let request = CompactionRequest {
                revision: revision(channel.clone()).await?,
                physical: false,
            };
            match KvClient::new(channel).compact(request).await {
                // Nothing was written since the last one.
                Err(status) if status.code() == Code::OutOfRange => Ok(()),
                outcome => outcome.map(drop),
            }
        })
        .await
    }

    /// The sum of what counts against the tenants' quotas.
    pub(super) async fn bytes_in_use(&self) -> Outcome<u64> {
        let one = async |channel| {
            Ok(MaintenanceClient::new(channel)
                .status(StatusRequest {})
                .await?
                .into_inner())
        };
        let statuses: Vec<_> = self.each(one).await?;
        Ok(statuses.iter().map(|status| status.db_size_in_use.unsigned_abs()).sum())
    }

    /// Lists one tenant after the other, in pages. Returns the number of values.
    pub(super) async fn read_all(&self) -> Outcome<usize> {
        let mut values = 0;
        for channel in &self.channels {
            let mut kv = KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
            let mut next = Some(Bytes::from(EVERYTHING));
            while let Some(key) = next {
                let request = RangeRequest {
                    key,
                    range_end: EVERYTHING.into(),
                    limit: PAGE_KEYS,
                    ..RangeRequest::default()
                };
                let page = kv.range(request).await?.into_inner();
                values += page.kvs.len();
                let last = page.kvs.last().filter(|_| page.more);
                next = last.map(|last| [&last.key, &b"\0"[..]].concat().into());
            }
        }
        Ok(values)
    }
}

/// Repeats a request that the member has refused, as etcd's clients do.
async fn send(channel: Channel, request: TxnRequest) -> Outcome {
    let mut kv = KvClient::new(channel);
    for _ in 1..ATTEMPTS {
        match kv.txn(request.clone()).await {
            Err(status) if status.message().ends_with("too many requests") => sleep(RETRY_PAUSE).await,
            outcome => return outcome.map(drop),
        }
    }
    kv.txn(request).await.map(drop)
}

async fn revision(channel: Channel) -> Outcome<i64> {
    let request = RangeRequest {
        key: "absent".into(),
        ..RangeRequest::default()
    };
    let header = KvClient::new(channel).range(request).await?.into_inner().header;
    Ok(header.unwrap_or_default().revision)
}
