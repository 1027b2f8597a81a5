//! The one place where clients' permissions are checked.
//!
//! A service has no keyspace of its own: it gets one from [`Gate::admit`] with each request. While authentication is off
//! that is the keyspace itself. Otherwise it is a [`Guarded`] one, which asks `althing-auth` about every operation with
//! the user of the request. So a new call cannot forget the check, and operations are checked in their parsed form, after
//! `range_end` has got its meaning. A member that has just started, or is cut off, guards every keyspace until its users are confirmed.
//!
//! Before all that, [`Gate::check_keyspace`] turns away clients whose certificate is not for this keyspace, whether
//! authentication is on or not. [`crate::server`] asks it about every request, also those that no service sees.

mod watches;

use crate::auth::client_certificate::{ClusterCredential, CommonName, user_and_keyspace};
use crate::auth::lease_checks::LeaseChecks;
use crate::auth::logins::{LoginSettings, Logins};
use crate::clients::{Clients, Counts};
use crate::errors::{access_refused, status_of};
use crate::keyspace::{
    Admission, Alarm, Auth, AuthCommand, AuthError, AuthState, Cluster, Consistency, HashQuery, Header, HistoryHash,
    Keyspace, KeyspaceError, Kv, Lease, Maintenance, MemberChange, MemberEntry, MemberMove, MemberRefusal, MetricsPage,
    ResponseMemory, Scratch, Status, TimeToLive, Watch, WatchStream,
};
use crate::pb::metadata::RETAINED;
use crate::services::{LeaderMonitor, LeaderWatch};
use crate::unary::rare_header;
use althing_auth::{AccessError, Identity, Request as Asked, leases_of};
use althing_kv::ops::{Command, LeaseId, OpResult, Range, RangeResult, Txn};
use async_trait::async_trait;
use bytes::Bytes;
use http::{Extensions, HeaderMap, HeaderName};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tonic::Request;
use tonic::metadata::MetadataMap;
use watches::GuardedWatches;

/// Request metadata: with value `true`, the request fails instead of waiting for a leader, and its stream ends when there
/// is none for long.
static REQUIRE_LEADER: HeaderName = HeaderName::from_static("hasleader");

/// Request metadata with the client's token, over gRPC and over HTTP.
const TOKEN: [&str; 2] = ["token", "authorization"];

/// Request metadata with the name of the keyspace that the client means. A host name of no keyspace means the default one, so
/// a backup of a keyspace that is misspelt would have other keys than it says.
static MEANT: HeaderName = HeaderName::from_static(crate::pb::metadata::KEYSPACE);

/// Request metadata: with value `retained`, a range or a watch may begin in history that clients have compacted.
static HISTORY: HeaderName = HeaderName::from_static(crate::pb::metadata::HISTORY);

/// Most leases whose keys are looked up to find out whether a user may list them. Only root may list more.
const LISTED_MAX: usize = 1000;

pub(crate) fn requires_leader<M>(request: &Request<M>) -> bool {
    headers_require_leader(request.metadata().as_ref())
}

pub(crate) fn headers_require_leader(headers: &HeaderMap) -> bool {
    let value = rare_header(headers, &REQUIRE_LEADER);
    value.is_some_and(|value| value.as_bytes() == b"true")
}

/// Whether a request asks for retained history too.
pub(crate) fn asks_for_retained<M>(request: &Request<M>) -> bool {
    let headers: &HeaderMap = request.metadata().as_ref();
    let value = rare_header(headers, &HISTORY);
    value.is_some_and(|value| value.as_bytes() == RETAINED.as_bytes())
}

fn is_admitted(keyspace: &dyn Keyspace, common_name: Option<&CommonName>) -> bool {
    ClusterCredential::of(common_name).is_none_or(|credential| keyspace.admits(credential))
}

/// Lets requests to a keyspace.
#[derive(Clone)]
pub(crate) struct Gate {
    keyspace: Arc<dyn Keyspace>,
    logins: Arc<Logins>,
    lease_checks: Arc<LeaseChecks>,
    leader_monitor: Arc<LeaderMonitor>,
    clients: Clients,
}

impl Gate {
    pub(crate) fn new(keyspace: Arc<dyn Keyspace>, logins: LoginSettings, clients: Clients) -> Self {
        Self {
            keyspace,
            logins: Arc::new(Logins::new(logins)),
            lease_checks: Arc::default(),
            leader_monitor: Arc::default(),
            clients,
        }
    }

    pub(crate) fn keyspace_id(&self) -> Option<u32> {
        self.keyspace.id()
    }

    pub(crate) fn leader_watch<M>(&self, request: &Request<M>) -> LeaderWatch {
        if requires_leader(request) {
            self.leader_monitor.subscribe(&self.keyspace)
        } else {
            LeaderWatch::default()
        }
    }

    /// Whether a leader is known.
    pub(crate) fn has_leader(&self) -> bool {
        self.keyspace.has_leader()
    }

    pub(crate) fn logins(&self) -> &Logins {
        &self.logins
    }

    /// Where to count what the sender of a request keeps open.
    pub(crate) fn counts_for<M>(&self, request: &Request<M>) -> Arc<Counts> {
        self.clients.counts(self.logins.keyspace(), request.extensions())
    }

    /// Whether a client with this certificate, or without one, may use the keyspace at all.
    pub(crate) fn is_open_to(&self, common_name: Option<&CommonName>) -> bool {
        !self.is_for_another(common_name) && is_admitted(&*self.keyspace, common_name)
    }

    /// A certificate whose name has a keyspace opens that one alone, and not for another tenant than it names.
    fn is_for_another(&self, common_name: Option<&CommonName>) -> bool {
        common_name.is_some_and(|common_name| {
            let name = common_name.as_str();
            let is_own_tenant = || common_name.tenant().is_none_or(|uid| self.keyspace.has_tenant(uid));
            user_and_keyspace(name).is_some() && !(self.keyspace.user_of(name).is_some() && is_own_tenant())
        })
    }

    /// Refuses a client whose certificate is not for this keyspace, whatever else it shows, and one that says that it means
    /// another.
    ///
    /// # Errors
    /// That of a client without permission, or `FailedPrecondition`.
    pub(crate) fn check_keyspace<B>(&self, request: &http::Request<B>) -> Result<(), tonic::Status> {
        if let Some(meant) = rare_header(request.headers(), &MEANT)
            && !meant.as_bytes().eq_ignore_ascii_case(self.logins.keyspace().as_bytes())
        {
            let meant = String::from_utf8_lossy(meant.as_bytes());
            return Err(tonic::Status::failed_precondition(format!(
                "there is no keyspace {meant:?} here: this address means {:?}",
                self.logins.keyspace()
            )));
        }
        let common_name = request.extensions().get::<CommonName>();
        if self.is_for_another(common_name) {
            Err(access_refused(AccessError::Denied))
        } else if is_admitted(&*self.keyspace, common_name) {
            Ok(())
        } else if self.logins.keyspace() == "default" {
            Err(tonic::Status::permission_denied(format!(
                "{}: keyspace \"default\" is closed to this client; use the endpoint and the certificate of a tenant's Secret",
                AccessError::Denied
            )))
        } else {
            Err(tonic::Status::permission_denied(format!(
                "{}: keyspace {:?} needs a certificate of its own; see \"Keep tenants apart\" in docs/concepts/tenants.md",
                AccessError::Denied,
                self.logins.keyspace()
            )))
        }
    }

    /// As [`Gate::admit`], for the list of alarms. A damaged member may have lost its users, and `/health` shows its alarms
    /// to every client anyway.
    ///
    /// # Errors
    /// As [`Gate::admit`].
    pub(crate) fn admit_to_alarms<M>(&self, request: Request<M>) -> Result<(Arc<dyn Keyspace>, M), tonic::Status> {
        if self.keyspace.withholds_data() {
            return Ok((Arc::clone(&self.keyspace), request.into_inner()));
        }
        self.admit(request)
    }

    /// `Unavailable` makes etcd's clients try another member.
    fn check_data(&self) -> Result<(), tonic::Status> {
        if !self.keyspace.withholds_data() {
            return Ok(());
        }
        Err(tonic::Status::unavailable(
            if self.keyspace.alarms().contains(&Alarm::Corrupt) {
                "etcdserver: this member's data is corrupt; use another member"
            } else if self.keyspace.awaits_takeover() {
                "etcdserver: the takeover of etcd's data has not ended; see this member's log"
            } else {
                "etcdserver: this member is checking its data; use another member"
            },
        ))
    }

    /// Takes the message out of a request, and gives the keyspace as the client may use it.
    ///
    /// # Errors
    /// If the client requires a leader and none is known, or if it must log in first.
    pub(crate) fn admit<M>(&self, request: Request<M>) -> Result<(Arc<dyn Keyspace>, M), tonic::Status> {
        self.check_data()?;
        self.check_leader(&request)?;
        let knows_users = self.keyspace.knows_users();
        let guard = self.keyspace.guard().map_err(|error| status_of(&error))?;
        if guard.is_none() && knows_users {
            return Ok((Arc::clone(&self.keyspace), request.into_inner()));
        }
        let client = self.client(request.metadata().as_ref(), request.extensions());
        if let Some(auth) = guard {
            client.identity(&auth).map_err(access_refused)?;
        }
        Ok((client.into_keyspace(), request.into_inner()))
    }

    /// As [`Gate::admit`], for a stream: authentication may be switched on while it is open. A client that has not logged
    /// in is refused by each operation instead.
    ///
    /// # Errors
    /// If the client requires a leader and none is known.
    pub(crate) fn admit_stream<M>(&self, request: Request<M>) -> Result<(Arc<dyn Keyspace>, M), tonic::Status> {
        Ok((self.stream_client(&request)?.into_keyspace(), request.into_inner()))
    }

    fn stream_client<M>(&self, request: &Request<M>) -> Result<Client, tonic::Status> {
        self.check_data()?;
        self.check_leader(request)?;
        Ok(self.client(request.metadata().as_ref(), request.extensions()))
    }

    /// As [`Gate::admit_stream`], for a snapshot. Once the group with the users has lost its quorum, that is the way to save the
    /// keys. So the users that this member knows decide then, as they do for serializable reads.
    ///
    /// # Errors
    /// If the client requires a leader and none is known.
    pub(crate) fn admit_to_snapshot<M>(&self, request: &Request<M>) -> Result<Arc<dyn Keyspace>, tonic::Status> {
        let mut client = self.stream_client(request)?;
        client.takes_snapshot = true;
        Ok(client.into_keyspace())
    }

    /// As [`Gate::admit`], for the calls that a client makes before it logs in. They must not read or change anything
    /// else than they say.
    ///
    /// # Errors
    /// If the client requires a leader and none is known.
    pub(crate) fn admit_stranger<M>(&self, request: Request<M>) -> Result<(Arc<dyn Keyspace>, M), tonic::Status> {
        self.check_data()?;
        self.check_leader(&request)?;
        Ok((Arc::clone(&self.keyspace), request.into_inner()))
    }

    fn check_leader<M>(&self, request: &Request<M>) -> Result<(), tonic::Status> {
        if requires_leader(request) && !self.keyspace.has_leader() {
            return Err(status_of(&KeyspaceError::NoLeader));
        }
        Ok(())
    }

    /// Looks whether a request comes from a client that has not logged in, although it must. `headers` are those that the
    /// service will see. A request that passes may still be refused later.
    ///
    /// # Errors
    /// As of [`Gate::admit`].
    pub(crate) fn check_login(&self, headers: &HeaderMap, extensions: &Extensions) -> Result<(), tonic::Status> {
        // What else is wrong is found out when the request is let in.
        let Ok(Some(auth)) = self.keyspace.guard() else {
            return Ok(());
        };
        let client = self.client(headers, extensions);
        client.identity(&auth).map(|_| ()).map_err(access_refused)
    }

    /// The user that a request shows to be, if authentication is on.
    pub(crate) fn user(&self, headers: &HeaderMap, extensions: &Extensions) -> Option<String> {
        let (auth, client) = (self.keyspace.guard().ok()??, self.client(headers, extensions));
        Some(client.identity(&auth).ok()?.user.clone())
    }

    fn client(&self, headers: &HeaderMap, extensions: &Extensions) -> Client {
        Client {
            keyspace: Arc::clone(&self.keyspace),
            logins: Arc::clone(&self.logins),
            lease_checks: Arc::clone(&self.lease_checks),
            token: token_in(headers).map(str::to_owned),
            common_name: extensions.get::<CommonName>().cloned(),
            identity: OnceLock::new(),
            takes_snapshot: false,
        }
    }
}

/// The token that a client shows.
pub(crate) fn token(metadata: &MetadataMap) -> Option<&str> {
    token_in(metadata.as_ref())
}

fn token_in(headers: &HeaderMap) -> Option<&str> {
    let given = TOKEN.into_iter().find_map(|name| headers.get(name))?;
    // What is no text is no token of ours either.
    let given = given.to_str().unwrap_or_default();
    Some(given.strip_prefix("Bearer ").unwrap_or(given))
}

/// A client, and the keyspace that it wants to use.
struct Client {
    keyspace: Arc<dyn Keyspace>,
    logins: Arc<Logins>,
    lease_checks: Arc<LeaseChecks>,
    token: Option<String>,
    /// That of the client's certificate.
    common_name: Option<CommonName>,
    /// The user, once authentication was on and the client has shown to be one.
    identity: OnceLock<Identity>,
    takes_snapshot: bool,
}

impl Client {
    /// The keyspace as this client may use it.
    fn into_keyspace(self) -> Arc<dyn Keyspace> {
        Arc::new(Guarded(Arc::new(self)))
    }

    /// See [`Gate::admit_to_snapshot`].
    fn users_consistency(&self, wanted: Consistency) -> Consistency {
        if self.takes_snapshot && !self.keyspace.can_confirm_users() {
            Consistency::Serializable
        } else {
            wanted
        }
    }

    /// The users to decide by; `None` while authentication is off. Those of a linearizable request have every change that
    /// was acknowledged before.
    async fn auth(&self, consistency: Consistency) -> Result<Option<Arc<AuthState>>, KeyspaceError> {
        // A stream outlives the settings that have let it in.
        if !is_admitted(&*self.keyspace, self.common_name.as_ref()) {
            return Err(AccessError::Denied.into());
        }
        let knows_users = self.keyspace.knows_users();
        let known = self.keyspace.guard()?;
        if knows_users && (known.is_none() || consistency == Consistency::Serializable) {
            return Ok(known);
        }
        let present = self.keyspace.users(self.users_consistency(consistency)).await?;
        Ok(present.enabled().then_some(present))
    }

    /// The user. As in etcd, a token counts more than a certificate.
    fn identity(&self, auth: &AuthState) -> Result<&Identity, AccessError> {
        if let Some(identity) = self.identity.get() {
            return Ok(identity);
        }
        let shown = match &self.token {
            Some(token) => self.logins.identify(token, auth)?,
            None => {
                let common_name = self.common_name.as_ref().and_then(CommonName::non_empty);
                let common_name = common_name.filter(|_| self.keyspace.certificates_log_in());
                let user = common_name.and_then(|name| self.keyspace.user_of(name));
                Identity {
                    user: user.ok_or(AccessError::NoUser)?.to_owned(),
                    since: None,
                }
            }
        };
        Ok(self.identity.get_or_init(|| shown))
    }

    fn decide(&self, auth: &AuthState, asked: Asked<'_>) -> Result<(), AccessError> {
        if !auth.enabled() {
            return Ok(());
        }
        auth.may(Some(self.identity(auth)?), asked)
    }

    /// Decides about a request that needs no keys of leases. Returns the users that it has decided by.
    async fn check(&self, consistency: Consistency, asked: Asked<'_>) -> Result<Option<Arc<AuthState>>, KeyspaceError> {
        let auth = self.auth(consistency).await?;
        if let Some(auth) = &auth {
            self.decide(auth, asked)?;
        }
        Ok(auth)
    }

    /// Refuses to answer a read if the users have changed since it was decided about.
    async fn unchanged(&self, since: Option<&AuthState>, consistency: Consistency) -> Result<(), KeyspaceError> {
        let Some(present) = self.auth(consistency).await? else {
            return Ok(());
        };
        if since.is_some_and(|since| present.changes() == since.changes()) {
            return Ok(());
        }
        Err(AccessError::OldRevision.into())
    }

    fn is_root(&self, auth: &AuthState) -> bool {
        self.decide(auth, Asked::Administer).is_ok()
    }

    async fn keys_of(&self, lease: LeaseId) -> Result<Vec<Bytes>, KeyspaceError> {
        let (_, found) = self.keyspace.time_to_live(lease, true).await?;
        Ok(found.keys)
    }

    /// Refuses to change a lease with keys that the client may not write. root need not wait for the keys.
    async fn decide_lease(&self, auth: &AuthState, lease: LeaseId) -> Result<(), KeyspaceError> {
        if self.is_root(auth) {
            return Ok(());
        }
        let identity = self.identity(auth)?;
        let look = async {
            let keys = self.keys_of(lease).await?;
            self.decide(auth, Asked::ChangeLease(&keys))
                .map_err(KeyspaceError::from)
        };
        self.lease_checks.share(lease, identity, auth.changes(), look).await
    }

    /// Decides whether the client may revoke or renew a lease.
    async fn check_lease(&self, lease: LeaseId) -> Result<(), KeyspaceError> {
        match self.check(Consistency::Linearizable, Asked::Enter).await? {
            Some(auth) => self.decide_lease(&auth, lease).await,
            None => Ok(()),
        }
    }

    async fn check_command(&self, command: &Command) -> Result<(), KeyspaceError> {
        let Some(auth) = self.check(Consistency::Linearizable, Asked::Enter).await? else {
            return Ok(());
        };
        let leases = leases_of(command);
        for lease in &leases {
            self.decide_lease(&auth, *lease).await?;
        }
        Ok(self.decide(&auth, Asked::Execute(command, &leases))?)
    }
}

/// A keyspace as one client may use it.
struct Guarded(Arc<Client>);

#[async_trait]
impl Kv for Guarded {
    async fn range(&self, range: Range, consistency: Consistency) -> Result<(Header, RangeResult), KeyspaceError> {
        let auth = self.0.check(consistency, Asked::Read(&range.keys)).await?;
        let found = self.0.keyspace.range(range, consistency).await?;
        self.0.unchanged(auth.as_deref(), consistency).await?;
        Ok(found)
    }

    async fn read_txn(&self, txn: Txn, consistency: Consistency) -> Result<(Header, OpResult), KeyspaceError> {
        let auth = self.0.check(consistency, Asked::ReadTxn(&txn)).await?;
        let found = self.0.keyspace.read_txn(txn, consistency).await?;
        self.0.unchanged(auth.as_deref(), consistency).await?;
        Ok(found)
    }

    async fn execute(&self, command: Command) -> Result<(Header, OpResult), KeyspaceError> {
        self.0.check_command(&command).await?;
        self.0.keyspace.execute(command).await
    }
}

#[async_trait]
impl Lease for Guarded {
    async fn grant(&self, lease: Option<LeaseId>, ttl: i64) -> Result<(Header, LeaseId, i64), KeyspaceError> {
        self.0.check(Consistency::Linearizable, Asked::Enter).await?;
        self.0.keyspace.grant(lease, ttl).await
    }

    async fn revoke(&self, lease: LeaseId) -> Result<Header, KeyspaceError> {
        self.0.check_lease(lease).await?;
        self.0.keyspace.revoke(lease).await
    }

    async fn keep_alive(&self, lease: LeaseId) -> Result<(Header, Option<i64>), KeyspaceError> {
        self.0.check_lease(lease).await?;
        self.0.keyspace.keep_alive(lease).await
    }

    async fn time_to_live(&self, lease: LeaseId, keys: bool) -> Result<(Header, TimeToLive), KeyspaceError> {
        let auth = self.0.check(Consistency::Linearizable, Asked::Enter).await?;
        let (header, found) = self.0.keyspace.time_to_live(lease, keys).await?;
        if let Some(auth) = auth.filter(|_| keys) {
            self.0.decide(&auth, Asked::SeeKeys(&found.keys))?;
            self.0.unchanged(Some(&auth), Consistency::Linearizable).await?;
        }
        Ok((header, found))
    }

    async fn local_leases(&self) -> Result<Vec<(LeaseId, i64)>, KeyspaceError> {
        self.0.check(Consistency::Serializable, Asked::Administer).await?;
        self.0.keyspace.local_leases().await
    }

    async fn leases(&self) -> Result<(Header, Vec<LeaseId>), KeyspaceError> {
        let auth = self.0.check(Consistency::Linearizable, Asked::Enter).await?;
        let (header, leases) = self.0.keyspace.leases().await?;
        if let Some(auth) = auth.filter(|auth| !self.0.is_root(auth)) {
            if leases.len() > LISTED_MAX {
                return Err(AccessError::Denied.into());
            }
            for lease in &leases {
                self.0.decide(&auth, Asked::SeeKeys(&self.0.keys_of(*lease).await?))?;
            }
            self.0.unchanged(Some(&auth), Consistency::Linearizable).await?;
        }
        Ok((header, leases))
    }
}

#[async_trait]
impl Cluster for Guarded {
    async fn members(&self, consistency: Consistency) -> Result<(Header, Vec<MemberEntry>), KeyspaceError> {
        self.0.check(consistency, Asked::Enter).await?;
        self.0.keyspace.members(consistency).await
    }

    async fn move_member(&self, member: u64, peer_url: String) -> Result<MemberMove, KeyspaceError> {
        self.0.check(Consistency::Linearizable, Asked::Administer).await?;
        self.0.keyspace.move_member(member, peer_url).await
    }

    async fn change_members(&self, change: MemberChange) -> Result<Result<u64, MemberRefusal>, KeyspaceError> {
        self.0.check(Consistency::Linearizable, Asked::Administer).await?;
        self.0.keyspace.change_members(change).await
    }
}

/// Maintenance is for members in trouble, so it is decided about without the others.
#[async_trait]
impl Maintenance for Guarded {
    async fn status(&self) -> Result<(Header, Status), KeyspaceError> {
        self.0.check(Consistency::Serializable, Asked::Enter).await?;
        self.0.keyspace.status().await
    }

    async fn move_leader(&self, target: u64) -> Result<Header, KeyspaceError> {
        self.0.check(Consistency::Serializable, Asked::Administer).await?;
        self.0.keyspace.move_leader(target).await
    }

    async fn defragment(&self) -> Result<Header, KeyspaceError> {
        self.0.check(Consistency::Serializable, Asked::Administer).await?;
        self.0.keyspace.defragment().await
    }

    async fn hash(&self, query: HashQuery) -> Result<(Header, HistoryHash), KeyspaceError> {
        self.0.check(Consistency::Serializable, Asked::Administer).await?;
        self.0.keyspace.hash(query).await
    }

    async fn scratch(&self) -> Result<Scratch, KeyspaceError> {
        self.0.check(Consistency::Serializable, Asked::Administer).await?;
        self.0.keyspace.scratch().await
    }

    /// It cannot refuse: the service asks [`Auth::check`].
    fn alarms(&self) -> Vec<Alarm> {
        self.0.keyspace.alarms()
    }

    fn health_alarms(&self) -> Vec<Alarm> {
        self.0.keyspace.health_alarms()
    }

    async fn metrics(&self) -> Option<MetricsPage> {
        self.0.keyspace.metrics().await
    }
}

#[async_trait]
impl Auth for Guarded {
    fn guard(&self) -> Result<Option<Arc<AuthState>>, KeyspaceError> {
        self.0.keyspace.guard()
    }

    fn knows_users(&self) -> bool {
        self.0.keyspace.knows_users()
    }

    fn can_confirm_users(&self) -> bool {
        self.0.keyspace.can_confirm_users()
    }

    async fn users(&self, consistency: Consistency) -> Result<Arc<AuthState>, KeyspaceError> {
        self.0.keyspace.users(consistency).await
    }

    async fn users_for(&self, asked: Asked<'_>) -> Result<Arc<AuthState>, KeyspaceError> {
        let consistency = self.0.users_consistency(Consistency::Linearizable);
        let users = self.0.keyspace.users(consistency).await?;
        self.0.decide(&users, asked)?;
        Ok(users)
    }

    /// The client is known here, so the caller need not name it. The keyspace decides again: the user may lose the role
    /// root before the change takes effect.
    async fn change_users(
        &self,
        _by: Option<&Identity>,
        command: AuthCommand,
    ) -> Result<Result<(), AuthError>, KeyspaceError> {
        self.0.check(Consistency::Linearizable, Asked::Administer).await?;
        self.0.keyspace.change_users(self.0.identity.get(), command).await
    }

    async fn check(&self, asked: Asked<'_>, consistency: Consistency) -> Result<(), KeyspaceError> {
        self.0.check(consistency, asked).await.map(|_| ())
    }

    fn user_of<'n>(&self, common_name: &'n str) -> Option<&'n str> {
        self.0.keyspace.user_of(common_name)
    }

    fn has_tenant(&self, uid: &str) -> bool {
        self.0.keyspace.has_tenant(uid)
    }

    fn admits(&self, credential: ClusterCredential) -> bool {
        self.0.keyspace.admits(credential)
    }

    fn certificates_log_in(&self) -> bool {
        self.0.keyspace.certificates_log_in()
    }
}

/// Requests are let in before it is known whose they are.
impl Admission for Guarded {
    fn admit(&self) -> Result<Duration, KeyspaceError> {
        self.0.keyspace.admit()
    }

    fn admit_vital(&self) -> Duration {
        self.0.keyspace.admit_vital()
    }

    fn admit_health(&self) -> Result<(), KeyspaceError> {
        self.0.keyspace.admit_health()
    }

    fn is_limited(&self) -> bool {
        self.0.keyspace.is_limited()
    }

    fn transfer(&self, bytes: usize, more: bool) -> Duration {
        self.0.keyspace.transfer(bytes, more)
    }

    fn memory(&self) -> Option<&Arc<dyn ResponseMemory>> {
        self.0.keyspace.memory()
    }
}

impl Keyspace for Guarded {
    fn header(&self) -> Header {
        self.0.keyspace.header()
    }

    fn serving(&self) -> bool {
        self.0.keyspace.serving()
    }

    fn has_leader(&self) -> bool {
        self.0.keyspace.has_leader()
    }

    fn is_learner(&self) -> bool {
        self.0.keyspace.is_learner()
    }

    fn id(&self) -> Option<u32> {
        self.0.keyspace.id()
    }

    fn tenant_uid(&self) -> Option<String> {
        self.0.keyspace.tenant_uid()
    }

    fn moved_in(&self) -> Option<i64> {
        self.0.keyspace.moved_in()
    }
}

impl Watch for Guarded {
    fn watch(&self) -> Box<dyn WatchStream> {
        Box::new(GuardedWatches::new(Arc::clone(&self.0)))
    }
}
