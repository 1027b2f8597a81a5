//! Loads a keyspace of Althing by the admin API of its members.

use super::Target;
use super::members::{Members, STALE_TIME, describe};
use crate::{BackupError, LoadBatch, Revision, Users};
use althing_admin::load::{LoadedRequest, UsersAnswer};
use althing_admin::tenants::{self, KeyspaceQuery, Order, TenantList};
use althing_admin::{KeyspaceList, KeyspaceRequest, KeyspaceState, KeyspaceStatus, NodeStatus, paths};
use async_trait::async_trait;
use bytes::Bytes;
use serde::Serialize;
use std::time::Duration;

/// Rounds until a dropped keyspace must be gone.
const DROP_ROUNDS: u32 = 300;
/// Pause between two rounds: shorter than an election takes.
const PAUSE: Duration = Duration::from_secs(1);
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
    /// What it should be like if it does not exist yet. `loading` is set here.
    pub request: KeyspaceRequest,
    /// Whether this goes on with an interrupted load. Otherwise a keyspace with keys is refused: those that the source has
    /// deleted since then would stay.
    pub goes_on: bool,
    /// As [`LoadedRequest::needs_login`].
    pub needs_login: bool,
}

pub(super) fn json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value)
        .expect("invariant: requests of the admin API are JSON")
        .into()
}

fn keys(status: &KeyspaceStatus) -> u64 {
    status.shards.iter().map(|shard| shard.keys).sum()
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

    /// Id of the cluster.
    ///
    /// # Errors
    /// If no member answers.
    pub async fn cluster(&self) -> Result<String, BackupError> {
        let answer = self.call(http::Method::GET, paths::STATUS, &Bytes::new()).await?;
        let status: NodeStatus = serde_json::from_slice(&answer).map_err(|error| self.failed(error))?;
        status
            .cluster_id
            .ok_or_else(|| self.failed("the member is in no cluster yet"))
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
        Ok(self.add_users(&Users::default()).await?.is_protected)
    }

    async fn add_users(&self, users: &Users) -> Result<UsersAnswer, BackupError> {
        let answer = self
            .call(http::Method::POST, &self.path(paths::USERS), &users.0)
            .await?;
        serde_json::from_slice(&answer).map_err(|error| self.failed(error))
    }

    /// Gives the keyspace this layout, and has it refuse clients until it is loaded. A new one is the tenant of this UID.
    ///
    /// # Errors
    /// If it serves and has had keys, another tenant has the UID, or no member answers.
    pub async fn close(&self, layout: KeyspaceRequest, uid: Option<String>) -> Result<KeyspaceStatus, BackupError> {
        let query = KeyspaceQuery {
            uid,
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

    /// Has a frozen keyspace take writes again.
    ///
    /// # Errors
    /// If the members refuse.
    pub async fn thaw(&self) -> Result<(), BackupError> {
        let path = self.path(paths::FREEZE);
        self.call(http::Method::DELETE, &path, &Bytes::new()).await.map(drop)
    }

    /// Drops the keyspace that has this id, with its keys, and waits until it is gone.
    ///
    /// # Errors
    /// If the members refuse, or it is still there after five minutes.
    pub async fn drop_keyspace(&self, id: u32) -> Result<(), BackupError> {
        for _ in 0..DROP_ROUNDS {
            match self.status().await?.filter(|status| status.id == id) {
                None => return Ok(()),
                Some(status) if status.state == KeyspaceState::Dropping => {}
                Some(_) => {
                    let path = self.path(paths::KEYSPACE);
                    // A refusal may mean that it is gone; the next round tells.
                    drop(self.members.first(&http::Method::DELETE, &path, &Bytes::new()).await);
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err(self.failed("it cannot be dropped; `althing get operations` says what it waits for"))
    }

    /// The keyspace in a member's list.
    fn find(&self, answer: &Bytes) -> Result<Option<KeyspaceStatus>, BackupError> {
        let list: KeyspaceList = serde_json::from_slice(answer).map_err(|error| self.failed(error))?;
        let mut keyspaces = list.keyspaces.into_iter();
        Ok(keyspaces.find(|keyspace| keyspace.name == self.keyspace))
    }

    /// Refuses a keyspace that has keys of a load which this does not go on with.
    fn check_load(&self, status: &KeyspaceStatus) -> Result<(), BackupError> {
        let keys = keys(status);
        if keys == 0 || self.goes_on {
            return Ok(());
        }
        Err(self.failed(format!(
            "it has {keys} keys of an interrupted load, and nothing says how far that was; load a new one (--keyspace NAME)"
        )))
    }

    /// Whether a member knows that the keyspace serves, by its list of keyspaces.
    fn is_served(&self, answer: &Bytes, id: Option<u32>) -> bool {
        let found = self
            .find(answer)
            .ok()
            .flatten()
            .filter(|keyspace| id.is_none_or(|id| keyspace.id == id));
        found.is_some_and(|keyspace| keyspace.state == KeyspaceState::Active && !keyspace.loading)
    }

    /// Waits until all members that answer know that the keyspace serves. One that has not heard of it takes its name for one
    /// of the member's own, and answers from the default keyspace.
    pub(super) async fn until_served(&self, id: Option<u32>) {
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

#[async_trait]
impl Target for AdminTarget {
    async fn begin(&self) -> Result<(), BackupError> {
        let request = match self.status().await? {
            None => self.request.clone(),
            Some(status) => {
                let keys = keys(&status);
                if status.state == KeyspaceState::Dropping {
                    return Err(self.failed("it is being dropped; try again when it is gone, or load another one"));
                }
                if keys > 0 && !status.loading {
                    return Err(self.failed(format!("it has {keys} keys; load a new one (--keyspace NAME)")));
                }
                self.check_load(&status)?;
                status.settings()
            }
        };
        let made = self.close(request, None).await?;
        // The leader knows the keys of all shards, and the member that was asked first may have none of them.
        self.check_load(&made)
    }

    async fn load(&self, batch: &LoadBatch) -> Result<(), BackupError> {
        let path = self.path(paths::ROWS);
        self.call(http::Method::POST, &path, &batch.encode()).await.map(drop)
    }

    async fn users(&self, users: &Users) -> Result<bool, BackupError> {
        Ok(self.add_users(users).await?.enabled)
    }

    async fn finish(&self, revision: Revision, compacted: Revision) -> Result<(), BackupError> {
        let request = LoadedRequest {
            revision: revision.0,
            compacted: compacted.0,
            needs_login: self.needs_login,
        };
        let path = self.path(paths::LOADED);
        self.call(http::Method::POST, &path, &json(&request)).await?;
        self.until_served(None).await;
        Ok(())
    }
}
