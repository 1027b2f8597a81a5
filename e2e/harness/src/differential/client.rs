//! Sends a program's requests to one server.

use std::time::Duration;

use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, RangeResponse, TxnRequest,
};
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::answer::Answer;
use super::numbers::Numbers;
use super::program::{Op, Step};
use super::watches::Watches;

/// Time limit of a step. The longest ones wait for a lease of two seconds to expire.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);

/// Interval between two looks at a lease that expires.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);
/// The longest time to live, in seconds, of a lease whose expiry is awaited.
const EXPIRY_TTL_MAX: i64 = 10;

/// The smallest key; as the end of a range it means that there is none.
const FIRST: &[u8] = b"\0";

/// A connection to one server.
pub(super) struct Client {
    kv: KvClient<Channel>,
    lease: LeaseClient<Channel>,
    watch: WatchClient<Channel>,
    watches: Watches,
    /// Whether the server's revisions have gaps.
    gaps: bool,
    /// The newest revision that the server has named.
    newest: i64,
    pub(super) numbers: Numbers,
}

impl Client {
    pub(super) async fn connect(url: String, gaps: bool) -> Result<Self, tonic::transport::Error> {
        let channel = Endpoint::from_shared(url)?.connect().await?;
        Ok(Self {
            kv: KvClient::new(channel.clone()),
            lease: LeaseClient::new(channel.clone()),
            watch: WatchClient::new(channel),
            watches: Watches::default(),
            gaps,
            newest: 0,
            numbers: Numbers::default(),
        })
    }

    /// Leaves no key, no lease and no history, and begins to count revisions.
    pub(super) async fn reset(&mut self) -> Result<(), Status> {
        self.watches = Watches::default();
        let leases = self
            .lease
            .lease_leases(LeaseLeasesRequest {})
            .await?
            .into_inner()
            .leases;
        for lease in leases {
            match self.lease.lease_revoke(LeaseRevokeRequest { id: lease.id }).await {
                Ok(_) => {}
                // It expired meanwhile.
                Err(status) if status.code() == Code::NotFound => {}
                Err(status) => return Err(status),
            }
        }
        // A revision that is already compacted cannot be compacted again, so there must be a new one.
        let put = PutRequest {
            key: FIRST.into(),
            ..PutRequest::default()
        };
        self.kv.put(put).await?;
        let delete = DeleteRangeRequest {
            key: FIRST.into(),
            range_end: FIRST.into(),
            prev_kv: false,
        };
        let deleted = self.kv.delete_range(delete).await?.into_inner();
        let revision = deleted.header.map_or(0, |header| header.revision);
        let compaction = CompactionRequest {
            revision,
            physical: false,
        };
        self.kv.compact(compaction).await?;
        self.newest = revision;
        self.numbers = Numbers::since(revision, self.gaps);
        Ok(())
    }

    /// Executes a step. The answer has the server's own revisions and leases.
    pub(super) async fn execute(&mut self, step: &Step) -> Answer {
        let asked = self.numbers.asked(step);
        let answer = match timeout(ANSWER_LIMIT, self.ask(asked)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(status)) => Answer::Refused(status.code(), status.message().to_owned()),
            Err(_) => {
                let limit = ANSWER_LIMIT.as_secs();
                Answer::Refused(Code::DeadlineExceeded, format!("no answer in {limit} s"))
            }
        };
        self.newest = self.newest.max(answer.revision().unwrap_or(0));
        if let (Step::Grant(request), Answer::Grant(granted)) = (step, &answer)
            && request.id == 0
        {
            self.numbers.add_lease(granted.id);
        }
        answer
    }

    async fn ask(&mut self, step: Step) -> Result<Answer, Status> {
        Ok(match step {
            Step::Op(Op::Range(request)) => Answer::Range(self.kv.range(request).await?.into_inner()),
            Step::Op(Op::Put(request)) => Answer::Put(self.kv.put(request).await?.into_inner()),
            Step::Op(Op::Delete(request)) => Answer::Delete(self.kv.delete_range(request).await?.into_inner()),
            Step::Op(Op::Txn(request)) => Answer::Txn(self.kv.txn(TxnRequest::from(request)).await?.into_inner()),
            Step::Op(Op::Nothing) => Answer::Nothing,
            Step::RangeStream(request) => Answer::Range(self.range_stream(request).await?),
            Step::Compact(request) => Answer::Compact(self.kv.compact(request).await?.into_inner()),
            Step::Grant(request) => Answer::Grant(self.lease.lease_grant(request).await?.into_inner()),
            Step::Revoke(request) => Answer::Revoke(self.lease.lease_revoke(request).await?.into_inner()),
            Step::KeepAlive(request) => {
                let renewals = self.lease.lease_keep_alive(tokio_stream::once(request)).await?;
                let renewed = renewals.into_inner().message().await?;
                Answer::KeepAlive(renewed.ok_or_else(|| Status::internal("a renewal has no answer"))?)
            }
            Step::TimeToLive(request) => Answer::TimeToLive(self.lease.lease_time_to_live(request).await?.into_inner()),
            Step::Leases => Answer::Leases(self.lease.lease_leases(LeaseLeasesRequest {}).await?.into_inner()),
            Step::Expire(lease) => self.expire(lease).await?,
            Step::Watch(request) => self.watches.create(&mut self.watch, request, self.newest).await?,
            Step::Cancel(request) => self.watches.cancel(request).await?,
            Step::Events => self.watches.events(self.newest).await?,
        })
    }

    /// Puts the chunks of a range together.
    async fn range_stream(&mut self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let mut chunks = self.kv.range_stream(request).await?.into_inner();
        let mut whole = RangeResponse::default();
        while let Some(chunk) = chunks.message().await? {
            let chunk = chunk.range_response.unwrap_or_default();
            whole.kvs.extend(chunk.kvs);
            // Only the last chunk has these.
            whole.header = whole.header.or(chunk.header);
            whole.more |= chunk.more;
            whole.count += chunk.count;
        }
        Ok(whole)
    }

    /// Waits until a lease is gone, and counts the keys that are left.
    async fn expire(&mut self, LeaseKeepAliveRequest { id }: LeaseKeepAliveRequest) -> Result<Answer, Status> {
        loop {
            let request = LeaseTimeToLiveRequest { id, keys: false };
            let lease = self.lease.lease_time_to_live(request).await?.into_inner();
            if lease.granted_ttl > EXPIRY_TTL_MAX {
                return Ok(Answer::TimeToLive(lease));
            }
            if lease.granted_ttl == 0 {
                break;
            }
            sleep(EXPIRY_INTERVAL).await;
        }
        let request = RangeRequest {
            key: FIRST.into(),
            range_end: FIRST.into(),
            count_only: true,
            ..RangeRequest::default()
        };
        Ok(Answer::Range(self.kv.range(request).await?.into_inner()))
    }
}
