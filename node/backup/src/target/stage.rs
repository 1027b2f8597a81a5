//! The client of a [staged load](althing_admin::staging). As a [`Target`] it fills the hidden keyspace, which serves only after
//! [`Stage::swap`].

use super::Target;
use super::admin::{AdminTarget, json};
use super::members::{STALE_TIME, describe};
use crate::checksum::Checksum;
use crate::source::Page;
use crate::{BackupError, Change, LeaseId, LoadBatch, Revision, Row, Users};
use althing_admin::load::UsersAnswer;
use althing_admin::migration::{PREPARATION_PATH, PreparationAction};
use althing_admin::staging::{
    self, CompactRequest, EndRequest, FreezeRequest, LoadCheckpoint, LoadPhase, StageRequest, StagedLoad, SwapRequest,
};
use althing_admin::{ProblemReason, paths};
use althing_kv::load::revision_after;
use async_trait::async_trait;
use bytes::Bytes;
use http::Method;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

const RENEW_INTERVAL: Duration = Duration::from_secs(staging::RENEW_SECONDS);
/// Most bytes of changes between two compactions. A stage has up to twice as much history.
const COMPACTION_BYTES_MAX: u64 = 32 << 20;
/// The same as a fraction of the keyspace's quota.
const COMPACTIONS_PER_QUOTA: u64 = 32;

#[derive(Default)]
struct State {
    load: StagedLoad,
    quota: Option<u64>,
    users: Users,
    has_logins: bool,
    has_order: bool,
    is_refused: bool,
    /// Dropping it ends the renewals.
    renewals: JoinSet<()>,
}

/// A hidden keyspace. It is renewed from [`Stage::open`] until it is cancelled or dropped.
pub struct Stage {
    target: Arc<AdminTarget>,
    state: Mutex<State>,
}

impl Stage {
    /// One for this keyspace, which is still to be opened.
    #[must_use]
    pub fn new(target: AdminTarget) -> Self {
        Self {
            target: Arc::new(target),
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// The load as of the last response; `None` before it is open.
    #[must_use]
    pub fn status(&self) -> Option<StagedLoad> {
        Some(self.state().load.clone()).filter(|load| *load != StagedLoad::default())
    }

    /// Whether the members have refused it for good, as for keys that do not fit.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        self.state().is_refused
    }

    /// Whether its clients have to log in.
    #[must_use]
    pub fn has_logins(&self) -> bool {
        self.state().has_logins
    }

    fn path(&self, template: &str) -> String {
        let load = &self.state().load;
        template
            .replace("{id}", &load.id.to_string())
            .replace("{name}", &load.name)
    }

    async fn post(&self, template: &str, body: Bytes) -> Result<Bytes, BackupError> {
        let path = self.path(template);
        let answer = self.target.members.call(&Method::POST, &path, &body, STALE_TIME).await;
        answer.map_err(|refusal| {
            self.state().is_refused |= refusal.reason() == Some(ProblemReason::Invalid);
            self.target.failed(describe(refusal))
        })
    }

    fn update(&self, answer: &[u8]) -> Result<StagedLoad, BackupError> {
        let load: StagedLoad = serde_json::from_slice(answer).map_err(|error| self.target.failed(error))?;
        self.state().load = load.clone();
        Ok(load)
    }

    async fn advance(&self, template: &str, body: Bytes) -> Result<StagedLoad, BackupError> {
        let load = self.update(&self.post(template, body).await?)?;
        if load.phase == LoadPhase::Cancelled {
            return Err(self.target.failed("the load was cancelled"));
        }
        Ok(load)
    }

    /// Creates the hidden keyspace, or finds that of an interrupted load.
    ///
    /// # Errors
    /// If the members refuse.
    pub async fn open(&self, request: &StageRequest) -> Result<StagedLoad, BackupError> {
        let quota = self.target.status().await?.and_then(|status| status.quota_bytes);
        let load = self.update(&self.post(staging::LOADS_PATH, json(request)).await?)?;
        let (target, path) = (Arc::clone(&self.target), self.path(staging::LOAD_PATH));
        let mut state = self.state();
        state.has_order = request.order.is_some();
        state.quota = quota.filter(|quota| *quota > 0);
        if request.standby_of.is_some() {
            return Ok(load);
        }
        state.renewals.spawn(async move {
            loop {
                tokio::time::sleep(RENEW_INTERVAL).await;
                // The next step finds out if the load is gone.
                if tokio::time::timeout(RENEW_INTERVAL, target.members.fastest(&Method::PUT, &path))
                    .await
                    .ok()
                    .flatten()
                    .is_none()
                {
                    target.members.reload();
                }
            }
        });
        Ok(load)
    }

    /// Asks whether the members would still open it by this request.
    ///
    /// # Errors
    /// If it is gone, or the keyspace has got a key.
    pub async fn check_unused(&self, request: &StageRequest) -> Result<(), BackupError> {
        // Renewed first, so that the request finds this load and makes no other.
        let id = self.state().load.id;
        self.adopt(id).await?;
        self.post(staging::LOADS_PATH, json(request)).await.map(drop)
    }

    /// Takes up the prepared load or the standby of this id, whose program is gone.
    ///
    /// # Errors
    /// If the members refuse.
    pub async fn adopt(&self, id: u32) -> Result<StagedLoad, BackupError> {
        let path = staging::LOAD_PATH.replace("{id}", &id.to_string());
        self.update(&self.target.call(Method::PUT, &path, &Bytes::new()).await?)
    }

    /// Records that a standby has all changes up to a revision; 0 only asks. Returns its newest checkpoint.
    ///
    /// # Errors
    /// If it is gone, or has ended.
    pub async fn checkpoint(&self, Revision(revision): Revision) -> Result<Revision, BackupError> {
        let answer = self
            .post(staging::CHECKPOINT_PATH, json(&LoadCheckpoint { revision }))
            .await?;
        let newest: LoadCheckpoint = serde_json::from_slice(&answer).map_err(|error| self.target.failed(error))?;
        Ok(Revision(newest.revision))
    }

    /// Has the members cancel it if it exceeds the keyspace's quota.
    ///
    /// # Errors
    /// If they do.
    pub async fn check_quota(&self) -> Result<(), BackupError> {
        let check = json(&PreparationAction::CheckQuota(self.state().load.id));
        self.post(&self.target.path(PREPARATION_PATH), check).await.map(drop)
    }

    /// Ends it with the keys that it has, at a revision beyond all that the clients of its source have seen.
    ///
    /// # Errors
    /// If the members refuse.
    pub async fn end_unfinished(&self, since_1970: Duration) -> Result<(), BackupError> {
        let mut newest = Revision(0);
        self.for_each_row(|row| newest = newest.max(row.mod_revision)).await?;
        let revision = revision_after(newest, since_1970);
        self.finish(revision, revision, &[]).await
    }

    async fn for_each_row(&self, mut visit: impl FnMut(&Row) + Send) -> Result<(), BackupError> {
        let mut rows = self.page(None).await?.rows;
        while let Some(last) = rows.last() {
            rows.iter().for_each(&mut visit);
            rows = self.page(Some(&last.key)).await?.rows;
        }
        Ok(())
    }

    pub(crate) async fn page(&self, after: Option<&Bytes>) -> Result<Page, BackupError> {
        let answer = self
            .post(staging::PAGE_PATH, after.cloned().unwrap_or_default())
            .await?;
        let batch = LoadBatch::decode(answer).map_err(|error| self.target.failed(error))?;
        let rows = Vec::from_iter(batch.changes.into_iter().filter_map(|change| match change {
            Change::Put(row) => Some(row),
            Change::Delete { .. } => None,
        }));
        Ok(Page {
            more: !rows.is_empty(),
            rows,
        })
    }

    /// Stops the writes of the keyspace that serves. If its users are kept, the loaded ones are added to them. A rollback
    /// takes those only where they close a keyspace that is open now.
    ///
    /// # Errors
    /// If the members refuse.
    pub async fn freeze(&self, request: FreezeRequest) -> Result<(), BackupError> {
        self.advance(staging::FREEZE_PATH, json(&request)).await?;
        if !request.keep_users {
            return Ok(());
        }
        let (loaded, has_order) = {
            let state = self.state();
            (state.users.clone(), state.has_order)
        };
        if has_order && (self.add_users(&Users::default()).await? || !loaded.needs_login()) {
            return Ok(());
        }
        self.add_users(&loaded).await.map(drop)
    }

    /// Returns whether its clients have to log in.
    async fn add_users(&self, users: &Users) -> Result<bool, BackupError> {
        let answer = self.post(paths::USERS, users.0.clone()).await?;
        let answer: UsersAnswer = serde_json::from_slice(&answer).map_err(|error| self.target.failed(error))?;
        self.state().has_logins = answer.enabled;
        Ok(answer.enabled)
    }

    /// Lets it serve, and returns the revision that it goes on from. `None`: freeze, save and swap again.
    ///
    /// # Errors
    /// If the members refuse.
    pub async fn swap(&self, saved: Revision) -> Result<Option<Revision>, BackupError> {
        let request = SwapRequest {
            saved_revision: saved.0,
        };
        let load = self.advance(staging::SWAP_PATH, json(&request)).await?;
        if load.phase != LoadPhase::Swapped {
            return Ok(None);
        }
        self.target.until_served(load.id).await;
        Ok(Some(Revision(load.revision)))
    }

    /// Deletes it and ends its freeze, unless it is swapped in. Returns which of the two holds.
    ///
    /// # Errors
    /// If the members refuse.
    pub async fn cancel(&self) -> Result<LoadPhase, BackupError> {
        self.state().renewals.abort_all();
        match self
            .target
            .members
            .call(
                &Method::DELETE,
                &self.path(staging::LOAD_PATH),
                &Bytes::new(),
                Duration::ZERO,
            )
            .await
        {
            Ok(answer) => Ok(self.update(&answer)?.phase),
            Err(refusal) if refusal.reason() == Some(ProblemReason::NotFound) => Ok(LoadPhase::Cancelled),
            Err(refusal) => Err(self.target.failed(describe(refusal))),
        }
    }
}

#[async_trait]
impl Target for Stage {
    async fn load(&self, batch: &LoadBatch) -> Result<(), BackupError> {
        self.post(paths::ROWS, batch.encode()).await.map(drop)
    }

    async fn users(&self, users: &Users) -> Result<bool, BackupError> {
        self.state().users = users.clone();
        self.add_users(users).await
    }

    fn compaction_bytes(&self) -> Option<u64> {
        Some(COMPACTION_BYTES_MAX.min(self.state().quota.unwrap_or(u64::MAX) / COMPACTIONS_PER_QUOTA))
    }

    async fn compact(&self, revision: Revision) -> Result<(), BackupError> {
        let request = CompactRequest { revision: revision.0 };
        self.advance(staging::COMPACT_PATH, json(&request)).await.map(drop)
    }

    async fn finish(&self, revision: Revision, compacted: Revision, ended: &[LeaseId]) -> Result<(), BackupError> {
        let mut request = EndRequest {
            revision: revision.0,
            compacted: compacted.0,
            ..EndRequest::default()
        };
        for some in ended
            .chunks(staging::ENDED_LEASES_MAX)
            .chain(ended.is_empty().then_some(ended))
        {
            request.ended_leases = some.iter().map(|lease| lease.0).collect();
            self.advance(staging::END_PATH, json(&request)).await?;
        }
        Ok(())
    }

    async fn verify(&self, expected: Checksum) -> Result<(), BackupError> {
        let mut found = Checksum::default();
        self.for_each_row(|row| found.add(row)).await?;
        if found == expected {
            return Ok(());
        }
        Err(self.target.failed(format!(
            "its {} loaded keys differ from the {} that were sent; report this",
            found.keys, expected.keys
        )))
    }
}
