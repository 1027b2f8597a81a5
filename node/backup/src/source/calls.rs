//! Calls of etcd's API that go on when a member is lost, a leader changes, or the roles change.

use super::ENDED_TTL;
use super::prefix::KeyPrefix;
use super::retry::{NEWS_TIME, RETRY_TIME, RetryState};
use super::servers::{Server, Servers};
use crate::target::members::Members;
use crate::{BackupError, LeaseId, LeaseRow, Revision};
use althing_proto::etcdserverpb::auth_client::AuthClient;
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::{AuthenticateRequest, LeaseTimeToLiveRequest, RangeRequest};
use althing_proto::metadata::{KEYSPACE, PLATFORM_TOKEN};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// For the read that chooses a member. One without a quorum takes several seconds to say so.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The connection to a source.
#[derive(Clone, Debug)]
pub(super) struct Calls {
    pub(super) servers: Arc<Servers>,
    /// The user that calls, if the server has users.
    pub(super) login: Option<Arc<Login>>,
    /// The keyspace that is meant, if the address may mean several.
    pub(super) keyspace: Option<AsciiMetadataValue>,
    /// Marked as sensitive, so that `Debug` hides it.
    pub(super) platform_token: Option<AsciiMetadataValue>,
    pub(super) prefix: KeyPrefix,
}

/// What a token is given for.
pub(super) enum Credentials {
    Password {
        name: String,
        password: String,
    },
    /// A member's certificate, at the admin API.
    Admin {
        members: Box<Members>,
        keyspace: String,
    },
}

/// Credentials, and what the server has given for them.
pub(super) struct Login {
    credentials: Credentials,
    token: Mutex<Option<AsciiMetadataValue>>,
}

impl Login {
    pub(super) fn new(credentials: Credentials) -> Self {
        Self {
            credentials,
            token: Mutex::default(),
        }
    }

    fn token(&self) -> Option<AsciiMetadataValue> {
        self.token.lock().clone()
    }
}

impl fmt::Debug for Login {
    /// Shows neither the password nor the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Login").finish_non_exhaustive()
    }
}

/// Whether the same call may succeed in a moment. Transport errors have one of these codes too.
pub(super) fn passes(status: &Status) -> bool {
    [
        Code::Unavailable,
        Code::DeadlineExceeded,
        Code::Cancelled,
        Code::Unknown,
        Code::ResourceExhausted,
    ]
    .contains(&status.code())
}

fn lacks_login(status: &Status) -> bool {
    status.code() == Code::Unauthenticated || status.message().contains("user name is empty")
}

/// Whether a user or role has changed during the call. etcd then fails it, whatever the login is.
fn is_overtaken_by_roles(status: &Status) -> bool {
    status.message().contains("auth store is old")
}

/// Repeats a call only while a limit refuses it.
pub(super) async fn despite_limits<T, F: Future<Output = Result<T, Status>>>(
    call: impl Fn() -> F,
) -> Result<T, Status> {
    let mut retry = RetryState::default();
    loop {
        match call().await {
            Err(status) if status.code() == Code::ResourceExhausted => {
                sleep(retry.pause_within(RETRY_TIME).ok_or(status)?).await;
            }
            answer => return answer,
        }
    }
}

/// The error of a read at a revision.
pub(super) fn refusal(calls: &Calls, status: &Status, at: Revision) -> BackupError {
    if status.code() == Code::OutOfRange && status.message().contains("compacted") {
        BackupError::Compacted { after: at }
    } else {
        calls.failed(status)
    }
}

impl Calls {
    pub(super) fn new(channel: Channel, address: String) -> Self {
        Self {
            servers: Arc::new(Servers::new(Server { address, channel }, [])),
            login: None,
            keyspace: None,
            platform_token: None,
            prefix: KeyPrefix::default(),
        }
    }

    /// That of the current server.
    pub(super) fn channel(&self) -> Channel {
        self.servers.current().channel.clone()
    }

    /// That of the current server.
    pub(super) fn address(&self) -> &str {
        &self.servers.current().address
    }

    fn anonymous<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.platform_token {
            request.metadata_mut().insert(PLATFORM_TOKEN, token.clone());
        }
        request
    }

    /// A request with the user's token.
    pub(super) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = self.anonymous(message);
        if let Some(keyspace) = &self.keyspace {
            // Althing refuses a name that it does not know, instead of answering from the default keyspace. An etcd ignores it.
            request.metadata_mut().insert(KEYSPACE, keyspace.clone());
        }
        if let Some(token) = self.login.as_ref().and_then(|login| login.token()) {
            request.metadata_mut().insert("token", token);
        }
        request
    }

    /// Logs the user in, if there is one.
    pub(super) async fn log_in(&self) -> Result<(), Status> {
        let Some(login) = &self.login else { return Ok(()) };
        let token = match &login.credentials {
            Credentials::Password { name, password } => self.authenticate(name.clone(), password.clone()).await?,
            Credentials::Admin { members, keyspace } => members.root_token(keyspace).await?,
        };
        let Some(token) = token else { return Ok(()) };
        let token = token.parse::<AsciiMetadataValue>();
        let token = token.map_err(|_| Status::internal("the user's token is no text"))?;
        *login.token.lock() = Some(token);
        Ok(())
    }

    async fn authenticate(&self, name: String, password: String) -> Result<Option<String>, Status> {
        let request = self.anonymous(AuthenticateRequest { name, password });
        match AuthClient::new(self.channel()).authenticate(request).await {
            // It has no users, such as a keyspace that was loaded a moment ago, and asks for none.
            Err(status) if status.message().contains("authentication is not enabled") => Ok(None),
            answer => Ok(Some(answer?.into_inner().token)),
        }
    }

    /// Whether the server has forgotten the login: an etcd does so after five minutes without a call, and when its users
    /// change. A watch that is open is no call, and may be the only thing that happens for hours. A login from before
    /// `auth enable` has got no token.
    fn is_logged_out(&self, status: &Status) -> bool {
        self.login.is_some() && (lacks_login(status) || is_overtaken_by_roles(status))
    }

    /// Whether the member knows no keyspace of the name that is meant.
    fn is_unheard_of(&self, status: &Status) -> bool {
        self.keyspace.is_some() && status.code() == Code::FailedPrecondition
    }

    /// For how long a call is repeated after this failure.
    pub(super) fn retry_time(&self, status: &Status) -> Duration {
        if passes(status) || is_overtaken_by_roles(status) || self.is_logged_out(status) {
            RETRY_TIME
        } else if self.is_unheard_of(status) {
            NEWS_TIME
        } else {
            Duration::ZERO
        }
    }

    /// Calls until there is an answer, or a refusal that stays.
    pub(super) async fn patiently<T, F>(&self, call: impl Fn() -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let mut retry = RetryState::default();
        loop {
            let server = self.servers.number();
            match call().await {
                Ok(answer) => return Ok(answer),
                Err(status) => Box::pin(self.recover(status, server, &mut retry)).await?,
            }
        }
    }

    /// Gets ready for the next try after a failure at the server of this number. Fails if there is to be none.
    pub(super) async fn recover(&self, status: Status, server: usize, retry: &mut RetryState) -> Result<(), Status> {
        let Some(pause) = retry.pause_within(self.retry_time(&status)) else {
            return Err(status);
        };
        if self.is_logged_out(&status) {
            match self.log_in().await {
                Err(refused) if !passes(&refused) => return Err(refused),
                Ok(()) | Err(_) => {}
            }
        } else if passes(&status) && status.code() != Code::ResourceExhausted {
            self.leave(server).await;
        }
        sleep(pause).await;
        Ok(())
    }

    /// Goes on with the first other server that [serves](Self::serves), if there is one.
    async fn leave(&self, failed: usize) {
        if self.servers.number() != failed {
            return;
        }
        let mut probes = FuturesUnordered::new();
        for (number, server) in self.servers.others(failed) {
            probes.push(async move { self.serves(server).await.then_some(number) });
        }
        while let Some(probed) = probes.next().await {
            if let Some(next) = probed {
                return self.servers.replace(failed, next);
            }
        }
    }

    /// Leaves the current server unless it [serves](Self::serves).
    pub(super) async fn choose(&self) {
        let number = self.servers.number();
        if self.servers.others(number).next().is_some() && !self.serves(self.servers.current()).await {
            self.leave(number).await;
        }
    }

    /// Whether a server of the same cluster does a linearizable read. The health check of an etcd passes without a quorum too.
    async fn serves(&self, server: &Server) -> bool {
        let mut client = KvClient::new(server.channel.clone());
        match timeout(PROBE_TIMEOUT, client.range(self.request(self.revision_read()))).await {
            Ok(Ok(answer)) => {
                let cluster = answer.into_inner().header.map(|header| header.cluster_id);
                self.servers.cluster.get().is_none_or(|first| Some(*first) == cluster)
            }
            // etcd looks at the login after it has asked its quorum.
            Ok(Err(status)) => {
                status.code() == Code::PermissionDenied || lacks_login(&status) || is_overtaken_by_roles(&status)
            }
            Err(_) => false,
        }
    }

    /// A read of one key, for its header. An etcd counts all keys of a range despite a limit, and holds up its writes meanwhile.
    pub(super) fn revision_read(&self) -> RangeRequest {
        RangeRequest {
            key: self.prefix.start(),
            keys_only: true,
            ..RangeRequest::default()
        }
    }

    /// A failure for a person, with the next step.
    pub(super) fn failed(&self, status: &Status) -> BackupError {
        let next = if lacks_login(status) {
            "; name a user with the role root (--user), or that of the source of an import or a migration (--from-user)"
        } else if status.code() == Code::PermissionDenied && !self.prefix.0.is_empty() {
            "; check the prefix, and whether the login may read all of it"
        } else if status.code() == Code::PermissionDenied {
            "; a user with the role root may read everything"
        } else if self.is_unheard_of(status) {
            "; check that --keyspace names the keyspace of this address"
        } else if status.code() == Code::ResourceExhausted {
            match self.platform_token {
                Some(_) => "; the member is overloaded",
                None => {
                    "; the keyspace may be at its limits.requestsPerSecond or limits.bytesPerSecond, which do not apply with --admin"
                }
            }
        } else if passes(status) && status.message().starts_with("etcdserver: ") {
            "; check that a majority of the keyspace's members are up"
        } else if passes(status) && self.servers.cluster.get().is_some() {
            "; it has answered before, and no other named member does now. Check that they run, or name more of them"
        } else if passes(status) {
            "; check the address, whether it needs https://, and in the server's log whether it accepts the client certificate"
        } else {
            ""
        };
        BackupError::Read {
            from: self.address().to_owned(),
            why: format!("{}{next}", status.message()),
        }
    }

    /// A lease with the time that it was granted; `None` if it has ended.
    pub(super) async fn time_to_live(&self, lease: LeaseId) -> Result<Option<LeaseRow>, Status> {
        let call = || async {
            let request = self.request(LeaseTimeToLiveRequest {
                id: lease.0,
                keys: false,
            });
            let mut client = LeaseClient::new(self.channel());
            Ok::<_, Status>(client.lease_time_to_live(request).await?.into_inner())
        };
        let found = match self.patiently(call).await {
            Err(status) if status.code() == Code::NotFound => return Ok(None),
            found => found?,
        };
        Ok((found.ttl > 0 || found.granted_ttl > 0).then_some(LeaseRow {
            lease,
            ttl: found.granted_ttl.max(ENDED_TTL),
        }))
    }
}

#[cfg(test)]
mod tests;
