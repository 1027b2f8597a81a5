//! Client of the members' HTTP admin API, in plain text or with TLS, as their URLs say.

use std::sync::Arc;
use std::time::Duration;

use althing_admin::conditions::{self, Conditions};
use althing_admin::http::{describe, direct, read_body};
use althing_admin::load::{RootToken, TOKEN_PATH};
use althing_admin::migration::{self, DepartureAction, MigrationState, SwitchRequest};
use althing_admin::recovery::RecoveryRequest;
use althing_admin::tenants::{self, DeletionRequest, KeyspaceQuery, Order, RevocationRequest, TenantList};
use althing_admin::withdrawal::{self, WithdrawalOrder};
use althing_admin::{
    AddLearnerRequest, BootstrapRequest, ConfigGuard, KeyspaceRequest, LabelsRequest, LayoutStatus, MemberList,
    NodeStatus, Problem, ProblemReason, TransferLeaderRequest, paths,
};
use reqwest::{ClientBuilder, Method, RequestBuilder};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// How long a member may take to report its status. A slower one counts as silent for this reconciliation, so that an
/// unreachable member does not delay the others.
const OBSERVE_TIMEOUT: Duration = Duration::from_millis(1500);

/// How long a change may take: a quorum has to commit it.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(8);

/// How long the leader may take for the shard map. It is one request, and grows with the keyspaces.
const MAP_TIMEOUT: Duration = Duration::from_secs(5);

/// The header by which a member refuses a request that has reached another keyspace than it means.
const MEANT_KEYSPACE: &str = "althing-keyspace";

/// The largest answer. The shard map of a full cluster takes about a megabyte.
const MAX_ANSWER: usize = 64 << 20;

/// The body of a request that has none.
const NOTHING: Option<&()> = None;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AdminError {
    /// The member sent no answer, or only a part of one.
    #[error("{url} does not answer: {reason}")]
    Silent {
        /// The URL of the call.
        url: String,
        /// The error with its causes.
        reason: String,
    },
    /// The member refused the request, with a reason.
    #[error("{url} refuses ({:?}): {}", problem.reason, problem.message)]
    Refused {
        /// The URL of the call.
        url: String,
        problem: Problem,
    },
    /// The member answered an HTTP error without a reason.
    #[error("{url} answers {status}")]
    Strange {
        url: String,
        /// HTTP status code.
        status: u16,
    },
}

impl AdminError {
    /// Whether the next reconciliation resolves the error: the configuration has changed since, or the leader has.
    pub(crate) fn passes(&self) -> bool {
        match self {
            Self::Silent { .. } => true,
            Self::Strange { .. } => false,
            Self::Refused { problem, .. } => match problem.reason {
                ProblemReason::NotLeader
                | ProblemReason::Conflict
                | ProblemReason::LearnerBehind
                | ProblemReason::Unavailable
                | ProblemReason::NotFound => true,
                ProblemReason::Invalid | ProblemReason::OtherCluster | ProblemReason::Forbidden => false,
            },
        }
    }
}

/// What the operator shows to the members of a cluster, and asks of them. Without `Debug`: it has a private key.
#[derive(Clone)]
pub(crate) struct Identity {
    /// The authorities of members.
    pub(crate) authorities: Vec<CertificateDer<'static>>,
    /// The operator's certificate, followed by intermediate ones.
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: Arc<PrivateKeyDer<'static>>,
    /// A host name that every member's certificate has. Members are called by the addresses of their pods, which no
    /// certificate has.
    pub(crate) host: String,
}

/// A client for members. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct AdminClient {
    http: reqwest::Client,
}

impl AdminClient {
    /// Creates a client for members without TLS.
    pub(crate) fn plain() -> Result<Self, rustls::Error> {
        Self::new(direct())
    }

    /// Creates a client for the members of a cluster with TLS. Members without it can be called too.
    pub(crate) fn with_identity(identity: &Identity) -> Result<Self, rustls::Error> {
        let own = (identity.chain.clone(), identity.key.clone_key());
        let tls = althing_tls::client_config(identity.authorities.clone(), Some(&identity.host), Some(own))
            .map_err(rustls::Error::General)?;
        Self::new(direct().tls_backend_preconfigured(tls))
    }

    fn new(builder: ClientBuilder) -> Result<Self, rustls::Error> {
        let http = builder.connect_timeout(OBSERVE_TIMEOUT).build();
        let http = http.map_err(|error| rustls::Error::General(describe(error)))?;
        Ok(Self { http })
    }

    /// Reads a member's status.
    pub(crate) async fn status(&self, base: &str) -> Result<NodeStatus, AdminError> {
        self.get(base, paths::STATUS).await
    }

    /// Reads the list of members as this member knows it.
    pub(crate) async fn members(&self, base: &str) -> Result<MemberList, AdminError> {
        self.get(base, paths::MEMBERS).await
    }

    /// Bootstraps the cluster on an empty member.
    pub(crate) async fn bootstrap(&self, base: &str, request: &BootstrapRequest) -> Result<(), AdminError> {
        self.post(base, paths::BOOTSTRAP, request).await
    }

    /// Has a survivor of a lost quorum agree on the member that goes on.
    pub(crate) async fn recover(&self, base: &str, request: &RecoveryRequest) -> Result<(), AdminError> {
        self.post(base, paths::RECOVERY, request).await
    }

    /// Asks the leader to add a learner.
    pub(crate) async fn add_learner(&self, base: &str, request: &AddLearnerRequest) -> Result<(), AdminError> {
        self.post(base, paths::MEMBERS, request).await
    }

    /// Asks the leader to give a learner its vote.
    pub(crate) async fn promote(&self, base: &str, id: &str, guard: &ConfigGuard) -> Result<(), AdminError> {
        self.post(base, &paths::PROMOTE.replace("{id}", id), guard).await
    }

    /// Asks the leader to transfer its leadership.
    pub(crate) async fn transfer(
        &self,
        base: &str,
        shard: u64,
        request: &TransferLeaderRequest,
    ) -> Result<(), AdminError> {
        self.post(
            base,
            &paths::TRANSFER_LEADER.replace("{id}", &shard.to_string()),
            request,
        )
        .await
    }

    /// Asks the leader to remove a member.
    pub(crate) async fn remove(&self, base: &str, id: &str, expected_config_index: u64) -> Result<(), AdminError> {
        let path = paths::MEMBER.replace("{id}", id);
        let path = format!("{path}?expectedConfigIndex={expected_config_index}");
        self.change(Method::DELETE, base, &path, NOTHING).await
    }

    /// Reads the shard map as this member has applied it.
    pub(crate) async fn layout(&self, base: &str) -> Result<LayoutStatus, AdminError> {
        let url = format!("{base}{}", paths::LAYOUT);
        self.read(&url, self.http.get(&url), MAP_TIMEOUT).await
    }

    /// Reads the conditions that this member lists; `None` if it is silent.
    pub(crate) async fn conditions(&self, base: &str) -> Option<Conditions> {
        let listed = self.get(base, conditions::PATH).await;
        listed
            .inspect_err(|error| tracing::debug!(%error, "the member lists no conditions"))
            .ok()
    }

    /// Reads the conditions of keyspaces from the leader; `None` if it does not say.
    pub(crate) async fn keyspace_conditions(&self, base: &str) -> Option<Conditions> {
        let url = format!("{base}{}", conditions::PATH);
        let listed = self.read(&url, self.http.get(&url), MAP_TIMEOUT).await;
        listed
            .inspect_err(|error| tracing::info!(%error, "cannot read the conditions from the leader"))
            .ok()
    }

    /// Asks the meta group's leader to create or change a keyspace.
    pub(crate) async fn put_keyspace(
        &self,
        base: &str,
        name: &str,
        request: &KeyspaceRequest,
    ) -> Result<(), AdminError> {
        self.change(
            Method::PUT,
            base,
            &paths::KEYSPACE.replace("{name}", name),
            Some(request),
        )
        .await
    }

    /// Creates the keyspace of a restore test.
    pub(crate) async fn put_temporary(
        &self,
        base: &str,
        name: &str,
        request: &KeyspaceRequest,
    ) -> Result<(), AdminError> {
        let query = KeyspaceQuery {
            temporary: true,
            ..KeyspaceQuery::default()
        };
        self.change(Method::PUT, base, &query.path(name), Some(request)).await
    }

    /// Reads the tenants from the leader, with the orders of one keyspace; `None` if it does not say.
    pub(crate) async fn tenants(&self, base: &str, orders_of: Option<&str>) -> Option<TenantList> {
        let url = format!(
            "{base}{}?ordersOf={}",
            tenants::LIST_PATH,
            orders_of.unwrap_or_default()
        );
        let listed = self.read(&url, self.http.get(&url), MAP_TIMEOUT).await;
        listed
            .inspect_err(|error| tracing::info!(%error, "cannot read the tenants from the leader"))
            .ok()
    }

    pub(crate) async fn delete_tenant(&self, base: &str, uid: &str, grace_seconds: u64) -> Result<(), AdminError> {
        let request = DeletionRequest { grace_seconds };
        self.change(
            Method::PUT,
            base,
            &tenants::DELETION_PATH.replace("{uid}", uid),
            Some(&request),
        )
        .await
    }

    pub(crate) async fn undelete_tenant(&self, base: &str, uid: &str) -> Result<(), AdminError> {
        self.change(
            Method::DELETE,
            base,
            &tenants::DELETION_PATH.replace("{uid}", uid),
            NOTHING,
        )
        .await
    }

    pub(crate) async fn migration(&self, base: &str, keyspace: &str) -> Result<MigrationState, AdminError> {
        self.get(base, &migration::STATE_PATH.replace("{name}", keyspace)).await
    }

    pub(crate) async fn depart(
        &self,
        base: &str,
        keyspace: &str,
        action: &DepartureAction,
    ) -> Result<MigrationState, AdminError> {
        let url = format!("{base}{}", migration::DEPARTURE_PATH.replace("{name}", keyspace));
        self.read(&url, self.http.post(&url).json(action), CHANGE_TIMEOUT).await
    }

    pub(crate) async fn request_switch(&self, base: &str, keyspace: &str, port: Option<u16>) -> Result<(), AdminError> {
        let request = SwitchRequest { port };
        self.change(
            Method::PUT,
            base,
            &migration::SWITCH_PATH.replace("{name}", keyspace),
            Some(&request),
        )
        .await
    }

    /// Returns the order that stands.
    pub(crate) async fn record_order(&self, base: &str, order: &Order) -> Result<Order, AdminError> {
        let url = format!("{base}{}", tenants::ORDERS_PATH);
        self.read(&url, self.http.put(&url).json(order), CHANGE_TIMEOUT).await
    }

    /// Has a member distrust a keyspace's own CAs until its shard map has this version.
    pub(crate) async fn revoke(&self, base: &str, keyspace: &str, version: u64) -> Result<(), AdminError> {
        let request = RevocationRequest { version };
        let url = format!("{base}{}", tenants::REVOCATION_PATH.replace("{name}", keyspace));
        self.send(&url, self.http.post(&url).json(&request), OBSERVE_TIMEOUT)
            .await
            .map(drop)
    }

    /// Asks the meta group's leader to delete a keyspace.
    pub(crate) async fn drop_keyspace(&self, base: &str, name: &str) -> Result<(), AdminError> {
        self.change(Method::DELETE, base, &paths::KEYSPACE.replace("{name}", name), NOTHING)
            .await
    }

    /// Asks the meta group's leader to drain a member, or to stop draining it.
    pub(crate) async fn drain(&self, base: &str, id: &str, drain: bool) -> Result<(), AdminError> {
        let method = if drain { Method::POST } else { Method::DELETE };
        self.change(method, base, &paths::DRAIN.replace("{id}", id), NOTHING)
            .await
    }

    /// Gives a member its order to leave the Services, or ends that.
    pub(crate) async fn withdraw(&self, base: &str, order: Option<&WithdrawalOrder>) -> Result<(), AdminError> {
        let url = format!("{base}{}", withdrawal::PATH);
        let request = order.map_or_else(|| self.http.delete(&url), |order| self.http.put(&url).json(order));
        self.send(&url, request, OBSERVE_TIMEOUT).await.map(drop)
    }

    /// Tells the meta group's leader on which node and in which zone a member runs.
    pub(crate) async fn set_labels(&self, base: &str, id: &str, request: &LabelsRequest) -> Result<(), AdminError> {
        self.change(Method::PUT, base, &paths::LABELS.replace("{id}", id), Some(request))
            .await
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, base: &str, path: &str) -> Result<T, AdminError> {
        let url = format!("{base}{path}");
        self.read(&url, self.http.get(&url), OBSERVE_TIMEOUT).await
    }

    /// Calls etcd's JSON API of a keyspace as its user root, at the member with this admin URL.
    pub(crate) async fn as_root<T: DeserializeOwned>(
        &self,
        base: &str,
        keyspace: &str,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, AdminError> {
        // Each change of the users may end a login.
        let url = format!("{base}{}", TOKEN_PATH.replace("{name}", keyspace));
        let login: RootToken = self.read(&url, self.http.post(&url), CHANGE_TIMEOUT).await?;
        let (host, _) = base.rsplit_once(':').unwrap_or_default();
        let url = format!("{host}:{}{path}", althing_crds::names::CLIENT_PORT);
        // HTTP/2 would name the member's address, which means the default keyspace.
        let mut request = self.http.post(&url).version(reqwest::Version::HTTP_11);
        request = request.header("host", keyspace).header(MEANT_KEYSPACE, keyspace);
        if let Some(token) = login.token {
            request = request.header("authorization", token);
        }
        self.read(&url, request.json(body), CHANGE_TIMEOUT).await
    }

    async fn read<T: DeserializeOwned>(
        &self,
        url: &str,
        request: RequestBuilder,
        limit: Duration,
    ) -> Result<T, AdminError> {
        let answer = self.send(url, request, limit).await?;
        serde_json::from_slice(&answer).map_err(|error| AdminError::Silent {
            url: url.to_owned(),
            reason: error.to_string(),
        })
    }

    pub(crate) async fn post(&self, base: &str, path: &str, body: &impl Serialize) -> Result<(), AdminError> {
        self.change(Method::POST, base, path, Some(body)).await
    }

    async fn change(
        &self,
        method: Method,
        base: &str,
        path: &str,
        body: Option<&impl Serialize>,
    ) -> Result<(), AdminError> {
        let url = format!("{base}{path}");
        let request = self.http.request(method, &url);
        let request = match body {
            Some(body) => request.json(body),
            None => request,
        };
        self.send(&url, request, CHANGE_TIMEOUT).await.map(drop)
    }

    /// Sends a request, and returns the body of a successful answer.
    async fn send(&self, url: &str, request: RequestBuilder, limit: Duration) -> Result<Vec<u8>, AdminError> {
        let silent = |reason: String| AdminError::Silent {
            url: url.to_owned(),
            reason,
        };
        let response = crate::telemetry::send(request.timeout(limit))
            .await
            .map_err(describe)
            .map_err(silent)?;
        let status = response.status();
        let body = read_body(response, MAX_ANSWER).await.map_err(silent)?;
        if status.is_success() {
            return Ok(body);
        }
        let url = url.to_owned();
        match serde_json::from_slice::<Problem>(&body) {
            Ok(problem) => Err(AdminError::Refused { url, problem }),
            Err(_) => Err(AdminError::Strange {
                url,
                status: status.as_u16(),
            }),
        }
    }
}
