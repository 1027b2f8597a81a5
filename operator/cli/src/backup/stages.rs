//! Cancels the staged loads of a command that fails or is stopped.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use althing_admin::staging::{EXPIRY_SECONDS, FreezeRequest, LoadPhase, StageRequest, StagedLoad};
use althing_backup::target::stage::Stage;
use althing_backup::{BackupError, Revision};
use futures::future::join_all;
use procfs_core::FromRead;
use procfs_core::process::Status;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::failure::Failure;
use super::meter::say_if_slow;
use super::reach::Reach;
use crate::error::Error;

/// Shorter than a pod's grace period. The members end a load that is not renewed in any case.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a keyspace is frozen before its load gives up. A freeze ends early only with a very slow storage or a new leader.
pub(super) const FREEZES_MAX: u32 = 3;

struct Entry {
    stage: Rc<Stage>,
    is_resumable: bool,
}

/// The stages of a command, by keyspace.
#[derive(Default)]
pub(super) struct Stages(RefCell<BTreeMap<String, Entry>>);

/// A key that no other load has.
pub(super) fn new_key() -> Result<String, Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| Error::Data(format!("the system gives no random numbers: {error}")))?;
    Ok(data_encoding::HEXLOWER.encode(&bytes))
}

pub(super) async fn open_stage(stage: &Stage, request: &StageRequest) -> Result<StagedLoad, BackupError> {
    let text = format!(
        "waits to begin the load of {}: another load may be under way, or the cluster has no leader",
        request.keyspace
    );
    say_if_slow(stage.open(request), &text).await
}

pub(super) fn not_swapped(keyspace: &str) -> Failure {
    Failure::new(format!(
        "the freeze of {keyspace} has ended {FREEZES_MAX} times before the swap; check the members and the storage, and try again"
    ))
}

/// Replaces a keyspace that has nothing to save. Returns the revision that it goes on from.
pub(super) async fn swap_unsaved(stage: &Stage, freeze: FreezeRequest, keyspace: &str) -> Result<Revision, Failure> {
    for _ in 0..FREEZES_MAX {
        stage.freeze(freeze).await?;
        if let Some(revision) = stage.swap(Revision(0)).await? {
            return Ok(revision);
        }
    }
    Err(not_swapped(keyspace))
}

impl Stages {
    pub(super) fn add(&self, reach: &Reach, is_resumable: bool) -> Result<Rc<Stage>, Error> {
        let stage = Rc::new(Stage::new(reach.target()?));
        let entry = Entry {
            stage: Rc::clone(&stage),
            is_resumable,
        };
        self.0.borrow_mut().insert(reach.keyspace.clone(), entry);
        Ok(stage)
    }

    /// Runs a command. After Ctrl-C or the loss of its source, a load that can be resumed stays.
    pub(super) async fn guard(&self, command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
        let Some((may_resume, mut failure)) = run_interruptibly(command).await? else {
            return Ok(());
        };
        let entries = self.0.take();
        failure.is_final |= entries.values().any(|entry| entry.stage.is_refused());
        let ended = entries.iter().map(|(keyspace, entry)| entry.end(keyspace, may_resume));
        join_all(ended)
            .await
            .iter()
            .flatten()
            .for_each(|outcome| failure.add_line(outcome));
        Err(failure)
    }

    /// Cancels the load of one keyspace, unless it is swapped in.
    pub(super) async fn release(&self, keyspace: &str) {
        let entry = self.0.borrow_mut().remove(keyspace);
        if let Some(entry) = entry {
            entry.end(keyspace, false).await;
        }
    }
}

/// Whether SIGHUP would end this process. Under `nohup` it does not, and a handler would undo that.
fn ends_at_hangup() -> bool {
    // The lowest bit is that of signal 1.
    Status::from_file("/proc/self/status").is_ok_and(|status| status.sigign & 1 == 0)
}

fn listen(kind: SignalKind) -> Result<Signal, Failure> {
    signal(kind).map_err(|error| Failure::new(format!("cannot handle signals: {error}")))
}

/// The signals that someone sends on purpose.
pub(super) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl StopSignals {
    pub(super) fn listen() -> Result<Self, Failure> {
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Returns whether the work may be resumed, and the cause.
    pub(super) async fn next(&mut self) -> (bool, Failure) {
        tokio::select! {
            _ = self.interrupt.recv() => (true, Failure::new("the command was interrupted")),
            _ = self.terminate.recv() => (false, Failure::new("the command was terminated")),
        }
    }
}

/// Runs a command until it ends or a signal comes. If there is work to undo, returns whether that may be resumed instead, and the cause.
pub(super) async fn run_interruptibly(
    command: impl Future<Output = Result<(), Failure>>,
) -> Result<Option<(bool, Failure)>, Failure> {
    let mut signals = StopSignals::listen()?;
    let mut hangup = ends_at_hangup().then(|| listen(SignalKind::hangup())).transpose()?;
    let stopped = tokio::select! {
        ended = command => match ended {
            Ok(()) => return Ok(None),
            Err(failure) if matches!(*failure.error, Error::Print(_)) => return Err(failure),
            Err(failure) => (matches!(*failure.error, Error::Backup(BackupError::Read { .. })), failure),
        },
        stopped = signals.next() => stopped,
        Some(()) = async { hangup.as_mut()?.recv().await } => (true, Failure::new("the command has lost its terminal")),
    };
    Ok(Some(stopped))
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
            format!("the load is cancelled, and {keyspace} keeps its keys")
        })
    }
}
