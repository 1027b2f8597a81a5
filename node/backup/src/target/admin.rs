//! What a load asks the members of its cluster about a keyspace.

use super::members::{Members, STALE_TIME, describe};
use crate::BackupError;
use althing_admin::closure::{CLOSURE_PATH, Closure, ClosureRequest};
use althing_admin::load::UsersAnswer;
use althing_admin::tenants::{self, KeyspaceQuery, Order, TenantInfo, TenantList};
use althing_admin::{KeyspaceList, KeyspaceRequest, KeyspaceState, KeyspaceStatus, paths};
use bytes::Bytes;
use serde::Serialize;
use std::time::Duration;

/// How long members may take to hear that the keyspace serves: milliseconds, but for one that is very busy. It is loaded in any
/// case.
const NEWS_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two looks for that.
const NEWS_PAUSE: Duration = Duration::from_millis(100);

/// A keyspace of a cluster.
pub struct AdminTarget {
    /// Its members: some calls are answered by the leader only.
    pub members: Members,
    /// Name of the keyspace.
    pub keyspace: String,
}

pub(super) fn json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value)
        .expect("invariant: requests of the admin API are JSON")
        .into()
}

impl AdminTarget {
    pub(super) fn failed(&self, why: impl ToString) -> BackupError {
        BackupError::Load {
            keyspace: self.keyspace.clone(),
            why: why.to_string(),
        }
    }

    pub(super) fn path(&self, path: &str) -> String {
        path.replace("{name}", &self.keyspace)
    }

    fn list_path(&self) -> String {
        format!("{}?name={}", paths::KEYSPACES, self.keyspace)
    }

    /// Asks one member after another, until one does it or the refusal stays.
    pub(super) async fn call(&self, method: http::Method, path: &str, body: &Bytes) -> Result<Bytes, BackupError> {
        let answer = self.members.call(&method, path, body, STALE_TIME).await;
        answer.map_err(|refusal| self.failed(describe(refusal)))
    }

    /// The cluster's tenants.
    ///
    /// # Errors
    /// If no member answers.
    pub async fn tenants(&self) -> Result<TenantList, BackupError> {
        let failed = |why: String| BackupError::Read {
            from: "the admin ports".to_owned(),
            why,
        };
        let (method, body) = (http::Method::GET, Bytes::new());
        let answer = self
            .members
            .call(&method, tenants::LIST_PATH, &body, Duration::ZERO)
            .await;
        let json = answer.map_err(|refusal| failed(describe(refusal)))?;
        serde_json::from_slice(&json).map_err(|error| failed(error.to_string()))
    }

    /// Records an order, and returns the one that stands.
    ///
    /// # Errors
    /// If the members refuse.
    pub async fn record(&self, order: &Order) -> Result<Order, BackupError> {
        let answer = self.call(http::Method::PUT, tenants::ORDERS_PATH, &json(order)).await?;
        serde_json::from_slice(&answer).map_err(|error| self.failed(error))
    }

    /// The keyspace, if there is one.
    ///
    /// # Errors
    /// If no member answers.
    pub async fn status(&self) -> Result<Option<KeyspaceStatus>, BackupError> {
        let answer = self.call(http::Method::GET, &self.list_path(), &Bytes::new()).await?;
        if let Some(status) = self.find(&answer)? {
            return Ok(Some(status));
        }
        // A member that has just joined may not have heard of it, and a keyspace that exists keeps its settings.
        let answers = self.members.all(&self.list_path()).await;
        Ok(answers.iter().find_map(|answer| self.find(answer).ok().flatten()))
    }

    /// As [`UsersAnswer::is_protected`], whether or not the keyspace serves.
    ///
    /// # Errors
    /// If no member answers, or the name is a deleted tenant's.
    pub async fn is_protected(&self) -> Result<bool, BackupError> {
        let answer = self
            .call(http::Method::POST, &self.path(paths::USERS), &Bytes::new())
            .await?;
        let users: UsersAnswer = serde_json::from_slice(&answer).map_err(|error| self.failed(error))?;
        Ok(users.is_protected)
    }

    /// Gives the keyspace this layout, and has it refuse clients until it is loaded. A new one is the tenant of this UID.
    ///
    /// # Errors
    /// If it serves and has had keys, another tenant has the UID, or no member answers.
    pub async fn close(&self, layout: KeyspaceRequest, uid: Option<String>) -> Result<KeyspaceStatus, BackupError> {
        let query = KeyspaceQuery {
            uid,
            staged: true,
            ..KeyspaceQuery::default()
        };
        let request = KeyspaceRequest {
            loading: true,
            ..layout
        };
        let path = query.path(&self.keyspace);
        let answer = self.call(http::Method::PUT, &path, &json(&request)).await?;
        serde_json::from_slice(&answer).map_err(|error| self.failed(error))
    }

    /// Takes a step of the keyspace's closure. Returns that as it is now.
    ///
    /// # Errors
    /// If the members refuse.
    pub async fn closure(&self, request: ClosureRequest) -> Result<Option<Closure>, BackupError> {
        let answer = self
            .call(http::Method::POST, &self.path(CLOSURE_PATH), &json(&request))
            .await?;
        let tenant: TenantInfo = serde_json::from_slice(&answer).map_err(|error| self.failed(error))?;
        Ok(tenant.closure)
    }

    /// Has a frozen keyspace take writes again.
    ///
    /// # Errors
    /// If the members refuse.
    pub async fn thaw(&self) -> Result<(), BackupError> {
        let path = self.path(paths::FREEZE);
        self.call(http::Method::DELETE, &path, &Bytes::new()).await.map(drop)
    }

    /// The keyspace in a member's list.
    fn find(&self, answer: &Bytes) -> Result<Option<KeyspaceStatus>, BackupError> {
        let list: KeyspaceList = serde_json::from_slice(answer).map_err(|error| self.failed(error))?;
        let mut keyspaces = list.keyspaces.into_iter();
        Ok(keyspaces.find(|keyspace| keyspace.name == self.keyspace))
    }

    /// Whether a member knows that the keyspace serves, by its list of keyspaces.
    fn is_served(&self, answer: &Bytes, id: u32) -> bool {
        let found = self.find(answer).ok().flatten().filter(|keyspace| keyspace.id == id);
        found.is_some_and(|keyspace| keyspace.state == KeyspaceState::Active && !keyspace.loading)
    }

    /// Waits until all members that answer know that the keyspace serves. One that has not heard of it refuses its clients.
    pub(super) async fn until_served(&self, id: u32) {
        let served = async {
            while !self
                .members
                .all(&self.list_path())
                .await
                .iter()
                .all(|answer| self.is_served(answer, id))
            {
                tokio::time::sleep(NEWS_PAUSE).await;
            }
        };
        let _ = tokio::time::timeout(NEWS_TIMEOUT, served).await;
    }
}
