//! Loads a keyspace of Althing by the admin API of its members.

use super::Target;
use super::members::{Members, Refusal};
use crate::{BackupError, LoadBatch, Revision, Users};
use althing_admin::load::{LoadedRequest, UsersAnswer};
use althing_admin::{KeyspaceList, KeyspaceRequest, KeyspaceState, KeyspaceStatus, NodeStatus, ProblemReason, paths};
use async_trait::async_trait;
use bytes::Bytes;
use serde::Serialize;
use std::time::Duration;

/// Rounds through all members until one does it: with the pauses between them for about a minute, which is longer than an
/// election or a restart.
const ROUNDS_MAX: u32 = 60;
/// Rounds in which members may not have heard of the keyspace yet, or not that it is being loaded.
const STALE_ROUNDS: u32 = 5;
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
}

fn json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value)
        .expect("invariant: requests of the admin API are JSON")
        .into()
}

fn keys(status: &KeyspaceStatus) -> u64 {
    status.shards.iter().map(|shard| shard.keys).sum()
}

/// The settings of a keyspace, as a request that changes none of them.
#[must_use]
pub fn settings(status: KeyspaceStatus) -> KeyspaceRequest {
    KeyspaceRequest {
        shards: status.desired_shards,
        max_shards: status.autoscales_to(),
        replicas: status.replicas,
        partitioning: Some(status.partitioning),
        port: status.port,
        quota_bytes: status.quota_bytes,
        reads: status.reads,
        limits: status.limits,
        loading: false,
        client_authorities: status.client_authorities,
        retention_seconds: status.retention.map(|retention| retention.seconds),
    }
}

impl AdminTarget {
    fn failed(&self, why: impl ToString) -> BackupError {
        BackupError::Load {
            keyspace: self.keyspace.clone(),
            why: why.to_string(),
        }
    }

    fn path(&self, path: &str) -> String {
        path.replace("{name}", &self.keyspace)
    }

    /// Asks one member after another, until one does it or the refusal stays.
    async fn call(&self, method: http::Method, path: &str, body: &Bytes) -> Result<Bytes, BackupError> {
        let mut round = 1;
        loop {
            let refusal = match self.members.first(&method, path, body).await {
                Ok(answer) => return Ok(answer),
                Err(refusal) => refusal,
            };
            let rounds = match &refusal {
                Refusal::Silent { .. } => ROUNDS_MAX,
                Refusal::Problem { reason, .. } => match reason {
                    ProblemReason::NotLeader | ProblemReason::Unavailable | ProblemReason::LearnerBehind => ROUNDS_MAX,
                    ProblemReason::NotFound | ProblemReason::Conflict => STALE_ROUNDS,
                    ProblemReason::Invalid | ProblemReason::OtherCluster | ProblemReason::Forbidden => 1,
                },
            };
            if round >= rounds {
                return Err(self.failed(refusal));
            }
            round += 1;
            tokio::time::sleep(PAUSE).await;
        }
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
        let answer = self.call(http::Method::GET, paths::KEYSPACES, &Bytes::new()).await?;
        if let Some(status) = self.find(&answer)? {
            return Ok(Some(status));
        }
        // A member that has just joined may not have heard of it, and a keyspace that exists keeps its settings.
        let answers = self.members.all(paths::KEYSPACES).await;
        Ok(answers.iter().find_map(|answer| self.find(answer).ok().flatten()))
    }

    /// Gives the keyspace this layout, and has it refuse clients until it is loaded.
    ///
    /// # Errors
    /// If it serves and has had keys, or no member answers.
    pub async fn close(&self, layout: KeyspaceRequest) -> Result<KeyspaceStatus, BackupError> {
        let request = KeyspaceRequest {
            loading: true,
            ..layout
        };
        let path = self.path(paths::KEYSPACE);
        let answer = self.call(http::Method::PUT, &path, &json(&request)).await?;
        serde_json::from_slice(&answer).map_err(|error| self.failed(error))
    }

    /// Has the keyspace refuse writes while it can still be read, or take them again.
    ///
    /// # Errors
    /// If the members refuse. Some shards may refuse writes then.
    pub async fn set_frozen(&self, is_frozen: bool) -> Result<(), BackupError> {
        let method = if is_frozen {
            http::Method::POST
        } else {
            http::Method::DELETE
        };
        let path = self.path(paths::FREEZE);
        self.call(method, &path, &Bytes::new()).await.map(drop)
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
    fn is_served(&self, answer: &Bytes) -> bool {
        let found = self.find(answer).ok().flatten();
        found.is_some_and(|keyspace| keyspace.state == KeyspaceState::Active && !keyspace.loading)
    }

    /// Waits until all members that answer know that the keyspace serves. One that has not heard of it takes its name for one
    /// of the member's own, and answers from the default keyspace.
    async fn until_served(&self) {
        loop {
            let answers = self.members.all(paths::KEYSPACES).await;
            if answers.iter().all(|answer| self.is_served(answer)) {
                return;
            }
            tokio::time::sleep(NEWS_PAUSE).await;
        }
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
                settings(status)
            }
        };
        let made = self.close(request).await?;
        // The leader knows the keys of all shards, and the member that was asked first may have none of them.
        self.check_load(&made)
    }

    async fn load(&self, batch: &LoadBatch) -> Result<(), BackupError> {
        let path = self.path(paths::ROWS);
        self.call(http::Method::POST, &path, &batch.encode()).await.map(drop)
    }

    async fn users(&self, users: &Users) -> Result<bool, BackupError> {
        let path = self.path(paths::USERS);
        let answer = self.call(http::Method::POST, &path, &users.0).await?;
        let answer: UsersAnswer = serde_json::from_slice(&answer).map_err(|error| self.failed(error))?;
        Ok(answer.enabled)
    }

    async fn finish(&self, revision: Revision, compacted: Revision) -> Result<(), BackupError> {
        let request = LoadedRequest {
            revision: revision.0,
            compacted: compacted.0,
        };
        let path = self.path(paths::LOADED);
        self.call(http::Method::POST, &path, &json(&request)).await?;
        let _ = tokio::time::timeout(NEWS_TIMEOUT, self.until_served()).await;
        Ok(())
    }
}
