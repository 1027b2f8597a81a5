//! Carries out the duty of one keyspace.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::closure::{Closure, ClosureRequest, ClosureStep};
use althing_admin::staging::FreezeRequest;
use althing_admin::tenants::state_id;
use althing_backup::homes::{self, HomeDuty, NewestBackups};
use althing_backup::target::admin::AdminTarget;
use althing_backup::{Revision, Target};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{info, warn};

use super::state::{Assignment, DutyOutcome};
use super::{Agent, LIST_TIMEOUT};
use crate::backup::{now, save_and_close};
use crate::error::{FailureKind, TransferError};
use crate::stages::swap_unsaved;

/// If no tenant is saved for so long, those that were promoted by force close unsaved.
const FORCED_SAVE_TIMEOUT: Duration = Duration::from_secs(60);
/// That of a keyspace that never had a key.
const UNUSED_REVISION: Revision = Revision(1);

impl Agent<'_> {
    pub(super) fn target(&self, assignment: &Assignment) -> Result<AdminTarget, TransferError> {
        self.endpoints.of_keyspace(&assignment.tenant.name).target()
    }

    pub(super) async fn newest_backups(&self, assignment: &Assignment) -> Result<NewestBackups, TransferError> {
        let (own, name) = (&self.request.cluster, &assignment.tenant.name);
        Ok(homes::newest_backups(self.storage, &assignment.table, own, name).await?)
    }

    pub(super) async fn fulfil(&self, assignment: &Assignment) -> Result<DutyOutcome, TransferError> {
        match &assignment.duty {
            HomeDuty::Follow { order, released, .. } => {
                if let Some(closure) = assignment.tenant.closure
                    && let Some(outcome) = self.release_kept(assignment, closure).await?
                {
                    return Ok(outcome);
                }
                if assignment.tenant.name == DEFAULT_KEYSPACE && assignment.load.is_none() {
                    return self.found(assignment, false).await;
                }
                self.follow(assignment, order.as_ref(), *released).await
            }
            HomeDuty::Open {
                uid,
                at_least,
                is_planned,
                has_newest_keys,
            } => {
                let Err(error) = self.open(assignment, *at_least, *is_planned).await else {
                    return Ok(DutyOutcome::Changed);
                };
                if *has_newest_keys && matches!(error.kind, FailureKind::Damage | FailureKind::Refusal) {
                    warn!("{} serves the keys that it has kept: {error}", assignment.tenant.name);
                    return self.end_closure(assignment, ClosureStep::Reopen).await;
                }
                drop(timeout(LIST_TIMEOUT, self.adopt(assignment, uid)).await);
                Err(error)
            }
            HomeDuty::Adopt(uid) => self.adopt(assignment, uid).await,
            HomeDuty::Found { is_due } => self.found(assignment, *is_due).await,
            HomeDuty::OpenEmpty => self.closure(assignment, 0, ClosureStep::Open).await,
            HomeDuty::HandOver { generation, is_forced } => self.hand_over(assignment, *generation, *is_forced).await,
            HomeDuty::Reopen => self.end_closure(assignment, ClosureStep::Reopen).await,
            HomeDuty::Forget => {
                self.standbys.borrow_mut().remove(&assignment.tenant.name);
                let Some(load) = &assignment.load else {
                    return self.end_closure(assignment, ClosureStep::Discard).await;
                };
                self.target(assignment)?.cancel_load(load.id).await?;
                Ok(DutyOutcome::Changed)
            }
        }
    }

    async fn end_closure(&self, assignment: &Assignment, step: ClosureStep) -> Result<DutyOutcome, TransferError> {
        let Some(Closure { generation, .. }) = assignment.tenant.closure else {
            return Ok(DutyOutcome::Nothing);
        };
        self.closure(assignment, generation, step).await
    }

    async fn closure(
        &self,
        assignment: &Assignment,
        generation: u64,
        step: ClosureStep,
    ) -> Result<DutyOutcome, TransferError> {
        let request = ClosureRequest {
            keyspace_id: assignment.tenant.keyspace_id,
            generation,
            step,
        };
        let _turn = self.switches.acquire().await;
        self.target(assignment)?.closure(request).await?;
        info!("{}: {step:?}", assignment.tenant.name);
        Ok(DutyOutcome::Changed)
    }

    /// A former home keeps its keys until the next one has saved its own. `None`: it keeps them beside its standby.
    async fn release_kept(
        &self,
        assignment: &Assignment,
        closure: Closure,
    ) -> Result<Option<DutyOutcome>, TransferError> {
        if assignment.news.is_none() {
            return Ok(Some(DutyOutcome::Nothing));
        }
        if closure.unsaved_until.is_some_and(|until| now() < until) {
            return Ok(None);
        }
        // A heartbeat may be from an earlier time as its home.
        let turn = self.readers.acquire().await;
        if self.newest_backups(assignment).await?.cluster == self.request.cluster.id {
            return Ok(Some(DutyOutcome::Nothing));
        }
        drop(turn);
        self.end_closure(assignment, ClosureStep::Discard).await.map(Some)
    }

    async fn adopt(&self, assignment: &Assignment, uid: &str) -> Result<DutyOutcome, TransferError> {
        let (tenant, target) = (&assignment.tenant, self.target(assignment)?);
        if tenant.uid == uid || !self.request.cluster.has_created_closed(tenant) || tenant.name == DEFAULT_KEYSPACE {
            return Ok(DutyOutcome::Nothing);
        }
        let _turn = self.switches.acquire().await;
        if let Some(status) = target.status().await?.filter(|status| status.loading) {
            target.close(status.settings(), Some(uid.to_owned())).await?;
        }
        Ok(DutyOutcome::Changed)
    }

    /// Gives `default` an empty standby, by which backups tell its cluster from one that is being restored. It serves if it `is_due`.
    async fn found(&self, assignment: &Assignment, is_due: bool) -> Result<DutyOutcome, TransferError> {
        if assignment.load.is_some() && !is_due {
            return Ok(DutyOutcome::Nothing);
        }
        let itself = state_id(&self.request.cluster.id, assignment.tenant.keyspace_id);
        let stage = self.open_stage(assignment, itself, None).await?;
        if is_due {
            stage.finish(UNUSED_REVISION, Revision(0), &[]).await?;
            swap_unsaved(&stage, FreezeRequest::default(), DEFAULT_KEYSPACE).await?;
        }
        Ok(DutyOutcome::Changed)
    }

    async fn hand_over(
        &self,
        assignment: &Assignment,
        generation: u64,
        is_forced: bool,
    ) -> Result<DutyOutcome, TransferError> {
        let (tenant, place) = (&assignment.tenant, (&self.request.location, self.storage));
        let endpoints = self.endpoints.of_keyspace(&tenant.name);
        let save = async || {
            let _turn = self.readers.acquire().await;
            Box::pin(save_and_close(
                place,
                &endpoints,
                self.frontend,
                tenant,
                generation,
                is_forced,
            ))
            .await?;
            self.handed_over_at.set(Instant::now());
            Ok::<_, TransferError>(())
        };
        if is_forced {
            let round = self.request.round;
            // Its new home would lack each further write. Unless the fence is repeated, it closes unsaved.
            let keep_fenced = async {
                loop {
                    drop(self.closure(assignment, generation, ClosureStep::Fence).await);
                    sleep(round).await;
                }
            };
            let insist = async {
                while let Err(error) = save().await {
                    warn!("keyspace {}: {error}", tenant.name);
                    sleep(round).await;
                }
            };
            let saved = tokio::select! {
                saved = unless_stalled(insist, &self.handed_over_at, FORCED_SAVE_TIMEOUT) => saved,
                never = keep_fenced => never,
            };
            if saved.is_none() {
                warn!("{} has another home, and its last changes are not saved", tenant.name);
                return self.closure(assignment, generation, ClosureStep::Force).await;
            }
        } else {
            save().await?;
        }
        info!("{} is saved up to its last write, and closed", tenant.name);
        Ok(DutyOutcome::Changed)
    }
}

/// Gives `work` up when a `limit` has passed since both its beginning and the time in `progress`.
async fn unless_stalled<T>(work: impl Future<Output = T>, progress: &Cell<Instant>, limit: Duration) -> Option<T> {
    let (mut work, mut since) = (pin!(work), Instant::now());
    loop {
        if let Ok(done) = timeout_at(since + limit, &mut work).await {
            return Some(done);
        }
        since = Some(progress.get()).filter(|last| *last > since)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_tenant_waits_for_its_turn_while_others_are_saved_and_no_longer() {
        let (limit, progress) = (Duration::from_millis(20), Cell::new(Instant::now()));
        let others = async || {
            for _ in 0..20 {
                progress.set(Instant::now());
                sleep(limit / 4).await;
            }
        };
        assert_eq!(unless_stalled(others(), &progress, limit).await, Some(()));
        let hangs = async { futures::join!(others(), std::future::pending::<()>()) };
        assert_eq!(unless_stalled(hangs, &progress, limit).await, None);
    }
}
