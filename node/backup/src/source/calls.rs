//! Calls of etcd's API that go on when a member restarts or a leader changes.

use super::ENDED_TTL;
use super::prefix::KeyPrefix;
use crate::target::members::Members;
use crate::{BackupError, LeaseId, LeaseRow, Revision};
use althing_proto::etcdserverpb::auth_client::AuthClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::{AuthenticateRequest, LeaseTimeToLiveRequest};
use althing_proto::metadata::{KEYSPACE, PLATFORM_TOKEN};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// How often a call is tried that finds no server, or none that is ready: with the pauses between them for about a minute,
/// which is longer than a restart.
pub(super) const TRIES_MAX: u32 = 60;
/// Pause between two tries: shorter than an election takes.
pub(super) const PAUSE: Duration = Duration::from_secs(1);
/// The same bound as a time, from the first failure: each try at a keyspace without a leader takes several seconds.
const RETRY_TIME: Duration = PAUSE.saturating_mul(TRIES_MAX);

/// Tries of a call to a member that has not heard of the keyspace: it does within a second, unless there is none.
const NEWS_TRIES: u32 = 5;

/// The connection to a server.
#[derive(Clone, Debug)]
pub(super) struct Calls {
    pub(super) channel: Channel,
    /// The server's address, for errors.
    pub(super) address: String,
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

/// Repeats a call only while a limit refuses it.
pub(super) async fn despite_limits<T, F: Future<Output = Result<T, Status>>>(
    call: impl Fn() -> F,
) -> Result<T, Status> {
    for _ in 1..TRIES_MAX {
        match call().await {
            Err(status) if status.code() == Code::ResourceExhausted => tokio::time::sleep(PAUSE).await,
            answer => return answer,
        }
    }
    call().await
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
        match AuthClient::new(self.channel.clone()).authenticate(request).await {
            // It has no users, such as a keyspace that was loaded a moment ago, and asks for none.
            Err(status) if status.message().contains("authentication is not enabled") => Ok(None),
            answer => Ok(Some(answer?.into_inner().token)),
        }
    }

    /// Whether the server has forgotten the login: an etcd does so after five minutes without a call, and when its users
    /// change. A watch that is open is no call, and may be the only thing that happens for hours. A login from before
    /// `auth enable` has got no token.
    fn is_logged_out(&self, status: &Status) -> bool {
        let says = |words: &str| status.message().contains(words);
        let forgotten =
            status.code() == Code::Unauthenticated || says("auth store is old") || says("user name is empty");
        self.login.is_some() && forgotten
    }

    /// Whether the member knows no keyspace of the name that is meant.
    fn is_unheard_of(&self, status: &Status) -> bool {
        self.keyspace.is_some() && status.code() == Code::FailedPrecondition
    }

    /// Calls until there is an answer, or a refusal that stays.
    pub(super) async fn patiently<T, F>(&self, call: impl Fn() -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let (mut tries, mut first_failure) = (1, None);
        loop {
            match call().await {
                Err(status) if first_failure.get_or_insert_with(Instant::now).elapsed() > RETRY_TIME => {
                    return Err(status);
                }
                Err(status) if self.is_logged_out(&status) && tries < TRIES_MAX => {
                    if let Err(refused) = self.log_in().await
                        && !passes(&refused)
                    {
                        return Err(refused);
                    }
                }
                Err(status) if passes(&status) && tries < TRIES_MAX => {}
                Err(status) if self.is_unheard_of(&status) && tries < NEWS_TRIES => {}
                answer => return answer,
            }
            tries += 1;
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// A failure for a person, with the next step.
    pub(super) fn failed(&self, status: &Status) -> BackupError {
        let next = if status.code() == Code::Unauthenticated || status.message().contains("user name is empty") {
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
        } else if passes(status) {
            "; check the address, whether it needs https://, and in the server's log whether it accepts the client certificate"
        } else {
            ""
        };
        BackupError::Read {
            from: self.address.clone(),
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
            let mut client = LeaseClient::new(self.channel.clone());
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
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_compacted_revision_is_told_from_other_refusals() {
        let calls = Calls {
            channel: tonic::transport::Endpoint::from_static("http://127.0.0.1:1").connect_lazy(),
            address: "here".to_owned(),
            login: None,
            keyspace: None,
            platform_token: None,
            prefix: KeyPrefix::default(),
        };
        let at = Revision(7);
        let compacted = Status::out_of_range("etcdserver: mvcc: required revision has been compacted");
        assert_eq!(refusal(&calls, &compacted, at), BackupError::Compacted { after: at });
        let denied = refusal(&calls, &Status::permission_denied("etcdserver: permission denied"), at);
        assert!(denied.to_string().contains("role root"), "{denied}");
        let leaderless = calls.failed(&Status::unavailable("etcdserver: no leader"));
        assert!(leaderless.to_string().contains("a majority"), "{leaderless}");
        let throttled = Status::resource_exhausted("etcdserver: too many requests");
        assert!(
            passes(&throttled)
                && calls
                    .failed(&throttled)
                    .to_string()
                    .contains("limits.requestsPerSecond")
        );
    }

    #[tokio::test]
    async fn a_user_logs_in_again_when_the_server_has_forgotten_that_and_no_log_shows_the_password() {
        let calls = Calls {
            channel: tonic::transport::Endpoint::from_static("http://127.0.0.1:1").connect_lazy(),
            address: "here".to_owned(),
            login: Some(Arc::new(Login::new(Credentials::Password {
                name: "root".to_owned(),
                password: "secret".to_owned(),
            }))),
            keyspace: None,
            platform_token: None,
            prefix: KeyPrefix::default(),
        };
        assert!(calls.is_logged_out(&Status::unauthenticated("etcdserver: invalid auth token")));
        let changed = Status::invalid_argument("etcdserver: revision of auth store is old");
        assert!(calls.is_logged_out(&changed));
        assert!(!calls.is_logged_out(&Status::permission_denied("etcdserver: permission denied")));
        assert!(!format!("{calls:?}").contains("secret"));
    }
}
