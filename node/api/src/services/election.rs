//! `v3electionpb.Election`: elections for clients without a library for them.

use super::contest::{Contest, Outcome, Withdrawal, created_at, delete, failed, follow, get, put};
use super::stream::{Answers, end_of, until};
use crate::auth::access::Gate;
use crate::errors::{RequestError, mismatched};
use crate::keyspace::{Header, Keyspace, KeyspaceError, WatchStream};
use crate::limits::unsent::ResponseCopies;
use crate::pb::v3electionpb as pb;
use crate::render;
use althing_kv::ops::{Command, KeyRange, KeyValue, LeaseId, Op, OpError, Revision, Txn};
use althing_kv::watch::{WatchEnd, WatchSpec, WatchUpdate};
use bytes::Bytes;
use futures::stream;
use std::collections::VecDeque;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The Election service of one keyspace's client port.
pub(crate) struct ElectionService {
    gate: Gate,
    /// The limit of a request.
    bytes_max: usize,
}

impl ElectionService {
    pub(crate) fn new(gate: Gate, bytes_max: usize) -> Self {
        Self { gate, bytes_max }
    }
}

fn not_leader() -> Status {
    Status::unknown("election: not leader")
}

fn named(leader: Option<pb::LeaderKey>) -> Result<pb::LeaderKey, Status> {
    let leader = leader.ok_or_else(|| Status::unknown(r#""leader" field must be provided"#))?;
    if leader.key.is_empty() {
        return Err(Status::unknown(RequestError::EmptyKey.to_string()));
    }
    Ok(leader)
}

/// Publishes a value, if the key is still the one that this revision created.
async fn proclaim(
    contest: &Contest,
    key: &Bytes,
    created: Revision,
    value: Bytes,
    lease: LeaseId,
) -> Result<Outcome, Status> {
    let proclaimed = contest
        .execute(Txn {
            compares: vec![created_at(key, created)],
            success: vec![put(key, value, lease)],
            failure: Vec::new(),
        })
        .await?;
    if proclaimed.succeeded {
        Ok(proclaimed)
    } else {
        Err(not_leader())
    }
}

/// Deletes a contender's key, if it is still the one that this revision created.
fn resignation(key: &Bytes, created: Revision) -> Txn {
    Txn {
        compares: vec![created_at(key, created)],
        success: vec![Op::Delete(delete(key))],
        failure: Vec::new(),
    }
}

/// Waits until the client leads.
async fn campaign(contest: &Contest, request: pb::CampaignRequest) -> Result<pb::CampaignResponse, Status> {
    let lease = contest.lease(request.lease).await?;
    let key = contest.key(lease);
    let entered = contest
        .execute(Txn {
            compares: vec![created_at(&key, Revision(0))],
            success: vec![put(&key, request.value.clone(), lease)],
            failure: vec![Op::Range(get(&key))],
        })
        .await?;
    let (created, published) = if entered.succeeded {
        (entered.header.revision, true)
    } else {
        let present = entered.found.first().and_then(|kvs| kvs.first());
        let present = present.ok_or_else(|| mismatched("Campaign"))?;
        (present.create_revision, present.value == request.value)
    };
    let withdrawal = Withdrawal::new(contest, Command::Txn(resignation(&key, created)));
    if !published {
        proclaim(contest, &key, created, request.value, lease).await?;
    }
    let waited = contest.outlast(Revision(created.0 - 1)).await;
    // After an error the client may campaign again with the same lease, and keeps its place.
    withdrawal.cancel();
    waited?;
    Ok(pb::CampaignResponse {
        header: entered.header(),
        leader: Some(pb::LeaderKey {
            name: request.name,
            key,
            rev: created.0,
            lease: lease.0,
        }),
    })
}

#[tonic::async_trait]
impl pb::election_server::Election for ElectionService {
    async fn campaign(&self, request: Request<pb::CampaignRequest>) -> Result<Response<pb::CampaignResponse>, Status> {
        let end = end_of(&self.gate, &request);
        let (keyspace, request) = self.gate.admit_stream(request)?;
        let contest = Contest::new(&keyspace, request.name.clone(), self.bytes_max);
        tokio::select! {
            status = end => Err(status),
            elected = campaign(&contest, request) => Ok(Response::new(elected?)),
        }
    }

    async fn proclaim(&self, request: Request<pb::ProclaimRequest>) -> Result<Response<pb::ProclaimResponse>, Status> {
        let (keyspace, request) = self.gate.admit_stream(request)?;
        let leader = named(request.leader)?;
        let contest = Contest::new(&keyspace, leader.name, self.bytes_max);
        let lease = contest.lease(leader.lease).await?;
        let proclaimed = proclaim(&contest, &leader.key, Revision(leader.rev), request.value, lease).await?;
        Ok(Response::new(pb::ProclaimResponse {
            header: proclaimed.header(),
        }))
    }

    async fn leader(&self, request: Request<pb::LeaderRequest>) -> Result<Response<pb::LeaderResponse>, Status> {
        let copies = ResponseCopies::of(&request);
        let (keyspace, request) = self.gate.admit_stream(request)?;
        let contest = Contest::new(&keyspace, request.name, self.bytes_max);
        let (header, found) = contest.read(contest.holder()).await?;
        match found.into_iter().next() {
            Some(leader) => Ok(Response::new(copies.cover(news(header, leader)).await?)),
            None => Err(Status::unknown("election: no leader")),
        }
    }

    type ObserveStream = Answers<pb::LeaderResponse>;

    async fn observe(&self, request: Request<pb::LeaderRequest>) -> Result<Response<Self::ObserveStream>, Status> {
        let copies = ResponseCopies::of(&request);
        let end = end_of(&self.gate, &request);
        let (keyspace, request) = self.gate.admit_stream(request)?;
        let observation = Observation {
            contest: Contest::new(&keyspace, request.name, self.bytes_max),
            keyspace,
            followed: None,
            news: VecDeque::new(),
        };
        let answers = stream::unfold(observation, |mut observation| async move {
            let answer = observation.next().await;
            Some((answer, observation))
        });
        Ok(Response::new(until(copies.cover_all(answers), end)))
    }

    async fn resign(&self, request: Request<pb::ResignRequest>) -> Result<Response<pb::ResignResponse>, Status> {
        let (keyspace, request) = self.gate.admit_stream(request)?;
        let leader = named(request.leader)?;
        let contest = Contest::new(&keyspace, leader.name, self.bytes_max);
        // As in etcd, no error if the client did not lead.
        let resigned = contest.execute(resignation(&leader.key, Revision(leader.rev))).await?;
        Ok(Response::new(pb::ResignResponse {
            header: resigned.header(),
        }))
    }
}

fn news(header: Header, leader: KeyValue) -> pb::LeaderResponse {
    pb::LeaderResponse {
        header: Some(render::header(header)),
        kv: Some(render::key_value(leader)),
    }
}

/// The watch of an observer.
struct Followed {
    watch: Box<dyn WatchStream>,
    /// Whether it is of the leader's key. Otherwise it waits for the first candidate.
    leader: bool,
}

/// Tells a client of each leader and each value, until the client ends the stream. It may miss values that were
/// replaced at once, and never the last one.
struct Observation {
    contest: Contest,
    keyspace: Arc<dyn Keyspace>,
    /// `None`: it has to look for the leader.
    followed: Option<Followed>,
    news: VecDeque<pb::LeaderResponse>,
}

impl Observation {
    async fn next(&mut self) -> Result<pb::LeaderResponse, Status> {
        loop {
            if let Some(news) = self.news.pop_front() {
                return Ok(news);
            }
            match &mut self.followed {
                None => self.look().await?,
                Some(followed) => {
                    let update = followed.watch.next().await;
                    self.take(update).await?;
                }
            }
        }
    }

    async fn follow(&mut self, keys: KeyRange, start: Revision, leader: bool) -> Result<(), Status> {
        let spec = WatchSpec {
            keys,
            start: Some(start),
            prev_kv: false,
            puts: true,
            deletes: leader,
            progress_notify: false,
        };
        // The one before gives its place back first.
        self.followed = None;
        let watch = follow(&*self.keyspace, spec).await?;
        self.followed = Some(Followed { watch, leader });
        Ok(())
    }

    async fn look(&mut self) -> Result<(), Status> {
        let (header, found) = self.contest.read(self.contest.holder()).await?;
        match found.into_iter().next() {
            Some(leader) => self.elected(header, leader).await,
            None => self.follow(self.contest.keys(), header.revision, false).await,
        }
    }

    /// Tells of a leader, and follows what becomes of it after the header's revision.
    async fn elected(&mut self, header: Header, leader: KeyValue) -> Result<(), Status> {
        let next = Revision(header.revision.0 + 1);
        self.follow(KeyRange::Single(leader.key.clone()), next, true).await?;
        self.news.push_back(news(header, leader));
        Ok(())
    }

    async fn take(&mut self, update: WatchUpdate) -> Result<(), Status> {
        let leads = self.followed.as_ref().is_some_and(|followed| followed.leader);
        match update {
            WatchUpdate::Created { .. } | WatchUpdate::Progress { .. } => {}
            WatchUpdate::Events { events, revision, .. } => {
                let header = self.keyspace.header();
                for event in events {
                    let event = &event.event;
                    if event.deleted {
                        self.followed = None;
                        break;
                    }
                    if !leads {
                        let revision = event.kv.mod_revision;
                        return self.elected(Header { revision, ..header }, event.kv.clone()).await;
                    }
                    self.news
                        .push_back(news(Header { revision, ..header }, event.kv.clone()));
                }
            }
            // The leader may be another one by now.
            WatchUpdate::Ended {
                end: WatchEnd::Compacted(_) | WatchEnd::TooLarge(_),
                ..
            } => self.followed = None,
            WatchUpdate::Ended {
                end: WatchEnd::Stopped, ..
            } => return Err(failed(&KeyspaceError::Stopped)),
            WatchUpdate::Ended {
                end: WatchEnd::Loading, ..
            } => return Err(failed(&OpError::Loading.into())),
        }
        Ok(())
    }
}
