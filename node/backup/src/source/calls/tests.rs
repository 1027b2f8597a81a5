//! Calls of members that are gone, cut off, or of another cluster.

use super::*;
use crate::Source;
use crate::source::etcd::EtcdSource;
use althing_proto::etcdserverpb::kv_server::{Kv, KvServer};
use althing_proto::etcdserverpb::{self as pb, RangeResponse, ResponseHeader};
use std::collections::VecDeque;
use tonic::Response;
use tonic::transport::Endpoint;
use tonic::transport::server::TcpIncoming;

const CLUSTER: u64 = 7;

/// An etcd without keys.
#[derive(Default)]
struct Member {
    cluster: u64,
    /// For the next reads.
    failures: Mutex<VecDeque<Status>>,
    reads: Mutex<Vec<RangeRequest>>,
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Kv for Member {
    type RangeStreamStream = futures::stream::Empty<Result<pb::RangeStreamResponse, Status>>;

    async fn range(&self, request: Request<RangeRequest>) -> Answer<RangeResponse> {
        self.reads.lock().push(request.into_inner());
        self.failures.lock().pop_front().map_or(Ok(()), Err)?;
        Ok(Response::new(RangeResponse {
            header: Some(ResponseHeader {
                cluster_id: self.cluster,
                ..ResponseHeader::default()
            }),
            ..RangeResponse::default()
        }))
    }

    async fn range_stream(&self, _: Request<RangeRequest>) -> Answer<Self::RangeStreamStream> {
        Err(Status::unimplemented(""))
    }

    async fn put(&self, _: Request<pb::PutRequest>) -> Answer<pb::PutResponse> {
        Err(Status::unimplemented(""))
    }

    async fn delete_range(&self, _: Request<pb::DeleteRangeRequest>) -> Answer<pb::DeleteRangeResponse> {
        Err(Status::unimplemented(""))
    }

    async fn txn(&self, _: Request<pb::TxnRequest>) -> Answer<pb::TxnResponse> {
        Err(Status::unimplemented(""))
    }

    async fn compact(&self, _: Request<pb::CompactionRequest>) -> Answer<pb::CompactionResponse> {
        Err(Status::unimplemented(""))
    }
}

impl Member {
    fn start(cluster: u64) -> (Arc<Self>, Channel) {
        let member = Arc::new(Self {
            cluster,
            ..Self::default()
        });
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{}", incoming.local_addr().unwrap())).unwrap();
        let service = KvServer::from_arc(Arc::clone(&member));
        tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(service, incoming));
        (member, endpoint.connect_lazy())
    }

    fn fail(&self, times: usize, status: &Status) {
        self.failures.lock().extend(vec![status.clone(); times]);
    }

    fn cut_off(&self) {
        self.fail(1_000, &Status::unavailable("etcdserver: request timed out"));
    }
}

/// Members of these clusters, whose addresses are their numbers, and a source that begins with the first.
fn source_of<const N: usize>(clusters: [u64; N]) -> ([Arc<Member>; N], EtcdSource) {
    let started = clusters.map(Member::start);
    let mut servers = (0..N).map(|number| (number.to_string(), started[number].1.clone()));
    let (address, channel) = servers.next().unwrap();
    let source = EtcdSource::new(channel, address).with_other_members(servers.collect());
    (started.map(|(member, _)| member), source)
}

#[tokio::test]
async fn a_source_begins_with_a_member_that_has_a_quorum() {
    let ([first, second, third], source) = source_of([CLUSTER; 3]);
    first.cut_off();
    second.cut_off();
    third.fail(1, &Status::invalid_argument("etcdserver: user name is empty"));
    source.choose_member().await;
    assert_eq!(source.address(), "2");
}

#[tokio::test]
async fn a_source_goes_on_with_another_member_of_the_same_cluster() {
    let ([first, _, last], source) = source_of([CLUSTER, CLUSTER + 1, CLUSTER]);
    let head = source.head().await.unwrap();
    first.cut_off();
    // So the member of the other cluster answers first.
    last.fail(2, &Status::unavailable("etcdserver: no leader"));
    assert_eq!((source.head().await.unwrap(), source.address()), (head, "2"));
}

#[tokio::test]
async fn a_read_that_a_change_of_roles_has_failed_is_repeated_without_a_password() {
    let ([member], source) = source_of([CLUSTER]);
    member.fail(
        2,
        &Status::invalid_argument("etcdserver: revision of auth store is old"),
    );
    source.head().await.unwrap();
    member.fail(1, &Status::permission_denied("etcdserver: permission denied"));
    source.head().await.unwrap_err();
    assert_eq!(member.reads.lock().len(), 4);
}

#[tokio::test]
async fn the_revision_of_an_etcd_is_read_from_one_key() {
    let ([member], source) = source_of([CLUSTER]);
    let source = source.with_prefix("/blue/".into(), false);
    source.head().await.unwrap();
    source.member().await.unwrap();
    let reads = member.reads.lock();
    let is_of_one_key = |read: &RangeRequest| read.key == "/blue/" && read.range_end.is_empty() && !read.serializable;
    assert!(reads.len() == 2 && reads.iter().all(is_of_one_key), "{reads:?}");
}

#[tokio::test]
async fn a_compacted_revision_is_told_from_other_refusals() {
    let (calls, at) = (Calls::new(Member::start(CLUSTER).1, "here".to_owned()), Revision(7));
    let compacted = Status::out_of_range("etcdserver: mvcc: required revision has been compacted");
    assert_eq!(refusal(&calls, &compacted, at), BackupError::Compacted { after: at });
    let denied = refusal(&calls, &Status::permission_denied("etcdserver: permission denied"), at);
    assert!(denied.to_string().contains("role root"), "{denied}");
    let leaderless = calls.failed(&Status::unavailable("etcdserver: no leader"));
    assert!(leaderless.to_string().contains("a majority"), "{leaderless}");
    let throttled = Status::resource_exhausted("etcdserver: too many requests");
    assert!(passes(&throttled));
    let throttled = calls.failed(&throttled).to_string();
    assert!(throttled.contains("limits.requestsPerSecond"), "{throttled}");
}

#[tokio::test]
async fn a_user_logs_in_again_when_the_server_has_forgotten_that_and_no_log_shows_the_password() {
    let mut calls = Calls::new(Member::start(CLUSTER).1, "here".to_owned());
    calls.login = Some(Arc::new(Login::new(Credentials::Password {
        name: "root".to_owned(),
        password: "secret".to_owned(),
    })));
    assert!(calls.is_logged_out(&Status::unauthenticated("etcdserver: invalid auth token")));
    let changed = Status::invalid_argument("etcdserver: revision of auth store is old");
    assert!(calls.is_logged_out(&changed));
    assert!(!calls.is_logged_out(&Status::permission_denied("etcdserver: permission denied")));
    assert!(!format!("{calls:?}").contains("secret"));
}
