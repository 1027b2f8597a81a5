//! A cluster as a client sees it, by etcd's API. So the members check the user's permissions, and a real etcd can be asked too.
//! Only the shards and the revisions of times come from admin ports.

mod admin;
mod connect;
mod history;
mod keys;
mod routes;

use super::marks::Marks;
use super::{Entry, Pace};
use crate::error::Error;
use crate::filter::{Interval, Key};
use crate::limits::Budget;
use admin::Admins;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::{RangeRequest, StatusRequest, StatusResponse};
use althing_proto::metadata::{HISTORY, KEYSPACE, RETAINED};
use althing_proto::mvccpb::KeyValue;
use bytes::Bytes;
pub(crate) use connect::{Login, Members};
use futures::StreamExt;
use futures::future::{join, join_all};
use futures::stream::FuturesUnordered;
pub(super) use routes::Routes;
use routes::{Answering, Shard};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// Stands for the smallest key, and as the end of a range for "all keys".
const ZERO: &[u8] = b"\0";
/// Time limit for a member's status. A member that hangs delays each statement by that much.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for a login at one member, which hashes the password.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a member has for its answer before the next one is asked too: a person hardly notices it, and most logins take less.
const HEAD_START: Duration = Duration::from_millis(300);

/// The ends of calls, the earliest first. Each call has a [`HEAD_START`] on the next, so a member that hangs delays the answer by no more.
fn in_turn<F: Future>(calls: impl Iterator<Item = F>) -> FuturesUnordered<impl Future<Output = F::Output>> {
    let mut delayed = FuturesUnordered::new();
    for (earlier, call) in (0..).zip(calls) {
        delayed.extend([async move {
            sleep(HEAD_START * earlier).await;
            call.await
        }]);
    }
    delayed
}

/// The client port of a member.
struct Member {
    address: String,
    /// It connects when it is used, also after the connection has broken.
    channel: Channel,
}

/// The members, and the user that asks.
pub(super) struct Cluster {
    members: Vec<Member>,
    admins: Admins,
    keyspace: Option<AsciiMetadataValue>,
    login: Option<Login>,
    pace: Arc<Pace>,
    /// Whether the members lack `KV.RangeStream`, as an etcd before 3.7 does.
    lacks_streams: AtomicBool,
}

impl Cluster {
    pub(super) async fn open(members: &Members, login: Option<Login>, budget: &Budget) -> Result<Self, Error> {
        let keyspace = members.keyspace.as_deref().map(str::parse::<AsciiMetadataValue>);
        let cluster = Self {
            members: members.connect()?,
            admins: Admins::of(members)?,
            keyspace: keyspace
                .transpose()
                .map_err(|_| Error::Flags("--keyspace names no keyspace"))?,
            login,
            pace: Arc::clone(&budget.pace),
            lacks_streams: AtomicBool::new(false),
        };
        cluster.at_any(|member| cluster.log_in(member)).await?;
        Ok(cluster)
    }

    pub(super) fn address(&self, member: usize) -> &str {
        &self.members[member].address
    }

    pub(super) fn is_logged_in(&self) -> bool {
        self.login.as_ref().and_then(Login::token).is_some()
    }

    pub(super) async fn wants_login(&self) -> Result<bool, Error> {
        let request = request_of(&Interval::one(ZERO.to_vec()));
        match self.at_any(|member| self.range(member, &request)).await {
            Err(Error::NoUser) => Ok(true),
            Ok(_) | Err(Error::Denied) => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn marks(&self) -> Result<Marks, Error> {
        self.admins.marks().await
    }

    /// Finds out which members answer, and which of them lead.
    pub(super) async fn routes(&self) -> Result<Routes, Error> {
        let (shards, answers) = join(self.admins.shards(), self.statuses()).await;
        let (mut members, mut leader) = (Vec::new(), None);
        for (member, status) in answers? {
            let id = status.header.map_or(0, |header| header.member_id);
            members.push(Answering { member, id });
            leader = Some(status.leader);
        }
        let whole = Shard {
            leader,
            ..Shard::default()
        };
        Ok(Routes::new(&shards.unwrap_or_else(|| vec![whole]), &members))
    }

    /// What the members say that answer. A single one is not asked: there is no choice.
    async fn statuses(&self) -> Result<Vec<(usize, StatusResponse)>, Error> {
        if self.members.len() == 1 {
            return Ok(Vec::new());
        }
        let status = |member| {
            let call = move |channel| async move {
                let mut client = MaintenanceClient::new(channel);
                Ok(client.status(self.request(StatusRequest {})).await?.into_inner())
            };
            self.within(STATUS_TIMEOUT, member, self.call(member, call))
        };
        let answers = join_all((0..self.members.len()).map(status)).await;
        let (mut statuses, mut causes) = (Vec::new(), Vec::new());
        for (member, answer) in answers.into_iter().enumerate() {
            match answer {
                Ok(status) => statuses.push((member, status)),
                Err(Error::Unreachable(cause)) => causes.extend(cause),
                Err(error) => return Err(error),
            }
        }
        if statuses.is_empty() {
            return Err(Error::Unreachable(causes));
        }
        Ok(statuses)
    }

    /// Calls the members [`in_turn`], until one answers.
    async fn at_any<T, F>(&self, call: impl Fn(usize) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut causes = Vec::new();
        let calls = (0..self.members.len()).map(|member| self.within(LOGIN_TIMEOUT, member, call(member)));
        let mut answers = in_turn(calls);
        while let Some(answer) = answers.next().await {
            match answer {
                Err(Error::Unreachable(cause)) => causes.extend(cause),
                answer => return answer,
            }
        }
        Err(Error::Unreachable(causes))
    }

    async fn within<T>(
        &self,
        limit: Duration,
        member: usize,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let late = || Status::unavailable(format!("no answer within {limit:?}"));
        let answer = timeout(limit, call).await;
        answer.unwrap_or_else(|_| Err(self.failed(member, &late())))
    }

    fn failed(&self, member: usize, status: &Status) -> Error {
        Error::of_member(self.address(member), status)
    }

    /// A request to the keyspace, without a user. It may name a revision that clients have compacted.
    fn anonymous<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let metadata = request.metadata_mut();
        metadata.insert(HISTORY, AsciiMetadataValue::from_static(RETAINED));
        if let Some(keyspace) = &self.keyspace {
            metadata.insert(KEYSPACE, keyspace.clone());
        }
        request
    }

    /// The same, of the user.
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = self.anonymous(message);
        if let Some(token) = self.login.as_ref().and_then(Login::token) {
            request.metadata_mut().insert("token", token);
        }
        request
    }

    /// Calls once more if the member has forgotten the login, as it does after five minutes without a call.
    async fn call<T, F>(&self, member: usize, call: impl Fn(Channel) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let channel = || self.members[member].channel.clone();
        let answer = match call(channel()).await {
            Err(status) if self.login.is_some() && is_logged_out(&status) => {
                self.log_in(member).await?;
                call(channel()).await
            }
            answer => answer,
        };
        answer.map_err(|status| self.failed(member, &status))
    }
}

/// A request for the keys of a range, from the member's own state.
fn request_of(keys: &Interval<Key>) -> RangeRequest {
    let key = if keys.start.is_empty() { ZERO } else { &keys.start[..] };
    let end = match (keys.single(), &keys.end) {
        (Some(_), _) => &[][..],
        (None, Some(end)) => &end[..],
        (None, None) => ZERO,
    };
    RangeRequest {
        key: Bytes::copy_from_slice(key),
        range_end: Bytes::copy_from_slice(end),
        serializable: true,
        ..RangeRequest::default()
    }
}

fn is_logged_out(status: &Status) -> bool {
    status.code() == Code::Unauthenticated || status.message().contains("auth store is old")
}

fn entry(kv: KeyValue) -> Entry {
    Entry {
        key: kv.key,
        value: Some(kv.value),
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    }
}
