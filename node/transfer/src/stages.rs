//! Cancels the staged loads of a command that fails or is stopped.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use althing_admin::staging::{EXPIRY_SECONDS, FreezeRequest, LoadPhase, StageRequest, StagedLoad};
use althing_backup::target::stage::Stage;
use althing_backup::{BackupError, Revision};
use futures::future::join_all;

use crate::endpoints::Endpoints;
use crate::error::{FailureKind, TransferError};
use crate::frontend::{Frontend, run_interruptibly, say_if_slow};

/// Shorter than a pod's grace period. The members end a load that is not renewed in any case.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a keyspace is frozen before its load gives up. A freeze ends early only with a very slow storage or a new leader.
pub(crate) const FREEZES_MAX: u32 = 3;

pub(crate) const KEEP_USERS: FreezeRequest = FreezeRequest {
    keep_users: true,
    force: false,
};

struct Entry {
    stage: Rc<Stage>,
    is_resumable: bool,
}

/// The stages of a command, by keyspace.
pub(crate) struct StageGuard<'a> {
    pub(crate) frontend: &'a dyn Frontend,
    entries: RefCell<BTreeMap<String, Entry>>,
    /// Whether the command has closed the keyspaces that it loads.
    pub(crate) has_closed: Cell<bool>,
}

/// A key that no other load has.
pub(crate) fn new_key() -> Result<String, TransferError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| TransferError::new(format!("the system gives no random numbers: {error}")))?;
    Ok(data_encoding::HEXLOWER.encode(&bytes))
}

pub(crate) async fn open_stage(stage: &Stage, request: &StageRequest) -> Result<StagedLoad, BackupError> {
    let text = format!(
        "waits to begin the load of {}: another load may be under way, or the cluster has no leader",
        request.keyspace
    );
    say_if_slow(stage.open(request), &text).await
}

pub(crate) fn not_swapped(keyspace: &str) -> TransferError {
    TransferError::new(format!(
        "the freeze of {keyspace} has ended {FREEZES_MAX} times before the swap; check the members and the storage, and try again"
    ))
}

/// Replaces a keyspace that has nothing to save. Returns the revision that it goes on from.
pub(crate) async fn swap_unsaved(
    stage: &Stage,
    freeze: FreezeRequest,
    keyspace: &str,
) -> Result<Revision, TransferError> {
    for _ in 0..FREEZES_MAX {
        stage.freeze(freeze).await?;
        if let Some(revision) = stage.swap(Revision(0)).await? {
            return Ok(revision);
        }
    }
    Err(not_swapped(keyspace))
}

impl<'a> StageGuard<'a> {
    pub(crate) fn new(frontend: &'a dyn Frontend) -> Self {
        Self {
            frontend,
            entries: RefCell::default(),
            has_closed: Cell::default(),
        }
    }

    pub(crate) fn add(&self, endpoints: &Endpoints, is_resumable: bool) -> Result<Rc<Stage>, TransferError> {
        let stage = Rc::new(Stage::new(endpoints.target()?));
        let entry = Entry {
            stage: Rc::clone(&stage),
            is_resumable,
        };
        self.entries.borrow_mut().insert(endpoints.keyspace.clone(), entry);
        Ok(stage)
    }

    /// Runs a command. After Ctrl-C or the loss of its source, a load that can be resumed stays.
    pub(crate) async fn guard<T>(
        &self,
        command: impl Future<Output = Result<T, TransferError>>,
    ) -> Result<T, TransferError> {
        let mut failure = match run_interruptibly(self.frontend, command).await {
            Ok(done) => return Ok(done),
            Err(failure) => failure,
        };
        let (entries, may_resume) = (self.entries.take(), matches!(failure.kind, FailureKind::Resumable));
        if entries.values().any(|entry| entry.stage.is_refused()) {
            failure.kind = FailureKind::Refusal;
        }
        let ended = entries.iter().map(|(keyspace, entry)| entry.end(keyspace, may_resume));
        let outcomes = join_all(ended).await;
        if self.has_closed.get() {
            failure.add_line("keyspaces that are not restored stay closed until this command has restored them; to give up, use a new cluster");
        } else {
            outcomes.iter().flatten().for_each(|outcome| failure.add_line(outcome));
        }
        Err(failure)
    }

    /// Leaves the end of a keyspace's load to the caller.
    pub(crate) fn disown(&self, keyspace: &str) {
        self.entries.borrow_mut().remove(keyspace);
    }

    /// Cancels the load of one keyspace, unless it is swapped in.
    pub(crate) async fn release(&self, keyspace: &str) {
        let entry = self.entries.borrow_mut().remove(keyspace);
        if let Some(entry) = entry {
            entry.end(keyspace, false).await;
        }
    }
}

impl Entry {
    /// Returns what has become of the keyspace.
    async fn end(&self, keyspace: &str, may_resume: bool) -> Option<String> {
        let (mut phase, minutes) = (self.stage.status()?.phase, EXPIRY_SECONDS / 60);
        if may_resume && self.is_resumable && phase == LoadPhase::Filling {
            return Some(format!(
                "{keyspace} is unchanged; within {minutes} minutes, the same command resumes its load"
            ));
        }
        if phase != LoadPhase::Swapped {
            match tokio::time::timeout(CANCEL_TIMEOUT, self.stage.cancel()).await {
                Ok(Ok(ended)) => phase = ended,
                Ok(Err(_)) | Err(_) => {
                    return Some(format!(
                        "the load of {keyspace} cannot be cancelled; unless it was swapped in, the members delete it in {minutes} minutes"
                    ));
                }
            }
        }
        Some(if phase == LoadPhase::Swapped {
            format!("the load was complete by then: {keyspace} serves the loaded keys")
        } else {
            format!("the load is cancelled, and {keyspace} is as it was")
        })
    }
}
