//! An HTTP client for the admin API of one node: one method per path, typed errors, and a timeout on every call.

use crate::activity::Activity;
use crate::conditions::{self, Conditions};
use crate::history::{History, HistoryQuery};
use crate::host_names::{self, HostNames};
use crate::load::{LoadAnswer, LoadedRequest, UsersAnswer};
use crate::memory::Memory;
use crate::overview::Overview;
use crate::recovery::{RecoveryAnswer, RecoveryRequest};
use crate::retention::{RevisionAnswer, RevisionQuery};
use crate::tenants::{self, DeletionRequest, TenantInfo, TenantList};
use crate::{
    AddLearnerRequest, BootstrapRequest, ConfigGuard, KeyspaceList, KeyspaceRequest, KeyspaceStatus, LabelsRequest,
    LayoutMember, LayoutStatus, MemberList, NodeStatus, OperationStatus, Problem, ReadsRequest, ShardList,
    TransferLeaderRequest, UpdateMemberRequest, paths,
};
use reqwest::{Method, RequestBuilder};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// Timeout for connecting: short, so that a dead node does not delay calls to the others.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a whole call. A node gives up a change after 5 s and two election timeouts, so its refusal still arrives.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The node did not answer, or its answer does not match the contract.
    #[error("{url}: {source}")]
    Transport {
        /// The URL that was called.
        url: String,
        /// The HTTP client's error.
        source: reqwest::Error,
    },
    /// The node refused the request.
    #[error("{url} refuses: {}", .problem.message)]
    Refused {
        /// The URL that was called.
        url: String,
        /// The reason, as the node gives it.
        problem: Problem,
    },
}

/// A client of one node's admin API. Cheap to clone.
#[derive(Clone, Debug)]
pub struct AdminClient {
    http: reqwest::Client,
    base: String,
}

impl AdminClient {
    /// Makes a client for the node at this URL, such as `http://orders-0.orders-peers:2381`.
    ///
    /// # Errors
    /// If the HTTP client cannot be made.
    pub fn new(url: &str) -> Result<Self, AdminError> {
        let base = url.trim_end_matches('/').to_owned();
        let http = crate::http::direct()
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(CALL_TIMEOUT)
            .build();
        http.map(|http| Self {
            http,
            base: base.clone(),
        })
        .map_err(|source| AdminError::Transport { url: base, source })
    }

    /// The node's own status.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn status(&self) -> Result<NodeStatus, AdminError> {
        self.get(paths::STATUS).await
    }

    /// The conditions of the node and of the keyspaces.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn conditions(&self) -> Result<Conditions, AdminError> {
        self.get(conditions::PATH).await
    }

    /// What the node remembers of itself.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn history(&self, query: &HistoryQuery) -> Result<History, AdminError> {
        self.get(&query.path()).await
    }

    /// What takes the node's memory.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn memory(&self) -> Result<Memory, AdminError> {
        self.get(paths::MEMORY).await
    }

    /// All members and shards, as far as they answer.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn overview(&self) -> Result<Overview, AdminError> {
        self.get(paths::OVERVIEW).await
    }

    /// What clients do at all members that answer.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn activity(&self) -> Result<Activity, AdminError> {
        self.get(paths::ACTIVITY).await
    }

    /// The members, as the node has applied them.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn members(&self) -> Result<MemberList, AdminError> {
        self.get(paths::MEMBERS).await
    }

    /// Makes an empty node the first member of a new cluster.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn bootstrap(&self, request: &BootstrapRequest) -> Result<(), AdminError> {
        self.send(Method::POST, paths::BOOTSTRAP, Some(request)).await
    }

    /// Has one survivor of a lost quorum go on alone. Every survivor is asked, the chosen one last.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn recover(&self, request: &RecoveryRequest) -> Result<RecoveryAnswer, AdminError> {
        self.send(Method::POST, paths::RECOVERY, Some(request)).await
    }

    /// Adds a learner. Only the leader does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn add_learner(&self, request: &AddLearnerRequest) -> Result<MemberList, AdminError> {
        self.send(Method::POST, paths::MEMBERS, Some(request)).await
    }

    /// Changes a member's addresses. Only the leader does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn update_member(&self, id: &str, request: &UpdateMemberRequest) -> Result<MemberList, AdminError> {
        self.send(Method::PUT, &paths::MEMBER.replace("{id}", id), Some(request))
            .await
    }

    /// Promotes a learner to voter. Only the leader does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn promote(&self, id: &str, guard: &ConfigGuard) -> Result<MemberList, AdminError> {
        self.send(Method::POST, &paths::PROMOTE.replace("{id}", id), Some(guard))
            .await
    }

    /// Removes a member. Only the leader does this, and it does not remove itself.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn remove(&self, id: &str, guard: &ConfigGuard) -> Result<MemberList, AdminError> {
        let query = guard
            .expected_config_index
            .map(|index| format!("?expectedConfigIndex={index}"))
            .unwrap_or_default();
        self.send::<(), _>(Method::DELETE, &(paths::MEMBER.replace("{id}", id) + &query), None)
            .await
    }

    /// The node's shards.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn shards(&self) -> Result<ShardList, AdminError> {
        self.get(paths::SHARDS).await
    }

    /// Transfers a shard's leadership. Only the shard's leader does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn transfer_leader(&self, shard: u64, request: &TransferLeaderRequest) -> Result<ShardList, AdminError> {
        self.send(
            Method::POST,
            &paths::TRANSFER_LEADER.replace("{id}", &shard.to_string()),
            Some(request),
        )
        .await
    }

    /// Has this member try again to apply the entry at which it has suspended a shard.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn retry_shard(&self, shard: u64) -> Result<Conditions, AdminError> {
        let path = conditions::RETRY_PATH.replace("{id}", &shard.to_string());
        self.send(Method::POST, &path, None::<&()>).await
    }

    /// Changes how a shard answers linearizable reads. Only the shard's leader does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn set_reads(&self, shard: u64, request: &ReadsRequest) -> Result<ShardList, AdminError> {
        self.send(
            Method::PUT,
            &paths::READS.replace("{id}", &shard.to_string()),
            Some(request),
        )
        .await
    }

    /// The whole layout, as the node has applied it.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn layout(&self) -> Result<LayoutStatus, AdminError> {
        self.get(paths::LAYOUT).await
    }

    /// The keyspaces and their shards.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn keyspaces(&self) -> Result<KeyspaceList, AdminError> {
        self.get(paths::KEYSPACES).await
    }

    /// Creates or changes a keyspace. Only the meta group's leader does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn put_keyspace(&self, name: &str, request: &KeyspaceRequest) -> Result<KeyspaceStatus, AdminError> {
        self.send(Method::PUT, &paths::KEYSPACE.replace("{name}", name), Some(request))
            .await
    }

    /// The revision that a keyspace had at a time, or at all times, and how far back its retained history goes. Any member
    /// answers.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn revision(&self, name: &str, query: &RevisionQuery) -> Result<RevisionAnswer, AdminError> {
        self.get(&query.path(name)).await
    }

    /// Loads a batch of keys, as `LoadBatch::encode` of `althing-store` writes them. Any member does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn load_rows(&self, name: &str, batch: impl Into<reqwest::Body>) -> Result<LoadAnswer, AdminError> {
        let url = format!("{}{}", self.base, paths::ROWS.replace("{name}", name));
        let request = self.http.post(&url).body(batch);
        Self::answer(request).await.map_err(|failure| failure.at(url))
    }

    /// Gives a keyspace saved users and roles while it is being loaded. Any member does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn load_users(&self, name: &str, users: impl Into<reqwest::Body>) -> Result<UsersAnswer, AdminError> {
        let url = format!("{}{}", self.base, paths::USERS.replace("{name}", name));
        let request = self.http.post(&url).body(users);
        Self::answer(request).await.map_err(|failure| failure.at(url))
    }

    /// Ends the load of a keyspace. Only the meta group's leader does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn end_load(&self, name: &str, request: &LoadedRequest) -> Result<KeyspaceStatus, AdminError> {
        self.send(Method::POST, &paths::LOADED.replace("{name}", name), Some(request))
            .await
    }

    /// Drops a keyspace with its data. Only the meta group's leader does this, and never for keyspace `default`.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn drop_keyspace(&self, name: &str) -> Result<KeyspaceStatus, AdminError> {
        self.send::<(), _>(Method::DELETE, &paths::KEYSPACE.replace("{name}", name), None)
            .await
    }

    /// Drains a member: its replicas move to other members. Only the meta group's leader does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn drain(&self, id: &str) -> Result<LayoutMember, AdminError> {
        self.send::<(), _>(Method::POST, &paths::DRAIN.replace("{id}", id), None)
            .await
    }

    /// Ends a drain: the member takes replicas again. Only the meta group's leader does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn undrain(&self, id: &str) -> Result<LayoutMember, AdminError> {
        self.send::<(), _>(Method::DELETE, &paths::DRAIN.replace("{id}", id), None)
            .await
    }

    /// Sets a member's labels, such as its zone. Only the meta group's leader does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn set_labels(&self, id: &str, request: &LabelsRequest) -> Result<LayoutMember, AdminError> {
        self.send(Method::PUT, &paths::LABELS.replace("{id}", id), Some(request))
            .await
    }

    /// Cancels an operation. Only the meta group's leader does this, and only while the operation can still be undone.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn cancel_operation(&self, id: u64) -> Result<OperationStatus, AdminError> {
        self.send::<(), _>(Method::DELETE, &paths::OPERATION.replace("{id}", &id.to_string()), None)
            .await
    }

    /// The tenants, and the orders to roll them back.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn tenants(&self) -> Result<TenantList, AdminError> {
        self.get(tenants::LIST_PATH).await
    }

    /// The host names of the keyspace `default`, at all members.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn host_names(&self) -> Result<HostNames, AdminError> {
        self.get(host_names::PATH).await
    }

    /// Deletes a tenant. Only the meta group's leader does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn delete_tenant(&self, uid: &str, grace_seconds: u64) -> Result<TenantInfo, AdminError> {
        let path = tenants::DELETION_PATH.replace("{uid}", uid);
        self.send(Method::PUT, &path, Some(&DeletionRequest { grace_seconds }))
            .await
    }

    /// Brings a deleted tenant back. Only the meta group's leader does this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn undelete_tenant(&self, uid: &str) -> Result<TenantInfo, AdminError> {
        let path = tenants::DELETION_PATH.replace("{uid}", uid);
        self.send::<(), _>(Method::DELETE, &path, None).await
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, AdminError> {
        self.send::<(), T>(Method::GET, path, None).await
    }

    async fn send<B: Serialize, T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&B>,
    ) -> Result<T, AdminError> {
        let url = format!("{}{path}", self.base);
        let request = self.http.request(method, &url);
        let request = match body {
            Some(body) => request.json(body),
            None => request,
        };
        Self::answer(request).await.map_err(|failure| failure.at(url))
    }

    async fn answer<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, Failure> {
        let response = request.send().await?;
        match response.error_for_status_ref() {
            Ok(_) => Ok(response.json().await?),
            // A refusal has a [`Problem`] as its body; without one, the HTTP status is the error.
            Err(status) => Err(response
                .json()
                .await
                .map_or(Failure::Transport(status), Failure::Refused)),
        }
    }
}

enum Failure {
    Transport(reqwest::Error),
    Refused(Problem),
}

impl Failure {
    /// The error of a call to this URL.
    fn at(self, url: String) -> AdminError {
        match self {
            Self::Transport(source) => AdminError::Transport { url, source },
            Self::Refused(problem) => AdminError::Refused { url, problem },
        }
    }
}

impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Self {
        Self::Transport(error.without_url())
    }
}
