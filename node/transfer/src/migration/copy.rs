//! What all migrations do before their switch: copy, compare, follow, and say how far they are.

use std::time::Duration;

use althing_admin::migration::{MigrationProgress, MoverPhase, SwitchRequest};
use althing_admin::staging::StageRequest;
use althing_admin::tenants::OrderState;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::target::stage::Stage;
use althing_backup::work::Progress;
use althing_backup::work::compare::Compared;
use althing_backup::work::import::{Import, ImportPosition};
use althing_backup::{BackupError, Revision, Source};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::info;

use super::Migration;
use super::catch_up::{CatchUpLimit, CatchUpVerdict};
use crate::error::TransferError;
use crate::import::examination::Examination;
use crate::import::source_identity::SourceIdentity;
use crate::resume_file::ResumeFile;
use crate::stages::{new_key, open_stage};

const REPORT_INTERVAL: Duration = Duration::from_millis(250);
const LAG_INTERVAL: Duration = Duration::from_secs(2);
/// For how long an etcd without a fence must have had no change. Kubernetes' controllers renew their leases more often.
const QUIET_MIN: Duration = Duration::from_secs(3);
/// For how long an examination holds while the switch waits. It may read all keys at two members.
const EXAMINATION_AGE_MAX: Duration = Duration::from_secs(60);

pub(super) fn describe(phase: MoverPhase) -> &'static str {
    match phase {
        MoverPhase::Copying => "copies the keys",
        MoverPhase::Comparing => "compares the keys",
        MoverPhase::Following => "all keys are the same, and changes follow",
        MoverPhase::AwaitingQuiet => "the etcd is still written to, so the switch waits: stop its clients",
        MoverPhase::Switching => "switches",
    }
}

/// How a copy into an open stage is made.
pub(super) struct CopyPlan<'a> {
    pub(super) stage: &'a Stage,
    /// Only an etcd has one.
    pub(super) examination: Option<&'a Examination<'a>>,
    /// Where it notes how far it is, and how far an interrupted one has got.
    pub(super) resume: Option<(&'a ResumeFile, Option<ImportPosition>)>,
    /// Whether the keys are compared before it follows.
    pub(super) compares: bool,
    /// Whether the switch waits until the source has had no change for a while.
    pub(super) awaits_quiet: bool,
    /// Whether it waits for a person to say that the source's clients are stopped.
    pub(super) awaits_confirmation: bool,
}

impl<'a> CopyPlan<'a> {
    pub(super) fn new(stage: &'a Stage) -> Self {
        Self {
            stage,
            examination: None,
            resume: None,
            compares: true,
            awaits_quiet: false,
            awaits_confirmation: false,
        }
    }
}

/// A copy that has caught up, and is to switch now.
pub(super) struct ReadyCopy<'a> {
    pub(super) work: Import<'a>,
    pub(super) stage: &'a Stage,
    pub(super) load: u32,
    pub(super) port: Option<u16>,
}

impl Migration<'_> {
    /// Opens a stage that ends with this run.
    pub(super) async fn open(&self, mut request: StageRequest) -> Result<Stage, TransferError> {
        (request.keyspace, request.key, request.order) = (
            self.endpoints.keyspace.clone(),
            new_key()?,
            self.order(OrderState::Open),
        );
        if let Some(order) = &request.order {
            self.target.record(order).await?;
        }
        let stage = Stage::new(self.endpoints.target()?);
        self.load.set(Some(open_stage(&stage, &request).await?.id));
        Ok(stage)
    }

    /// Returns what `switch` returns, and the last progress.
    pub(super) async fn copy<T>(
        &self,
        source: &EtcdSource,
        plan: CopyPlan<'_>,
        switch: impl AsyncFnOnce(ReadyCopy<'_>) -> Result<T, TransferError>,
    ) -> Result<(T, MigrationProgress), TransferError> {
        let (stage, examination, (notes, place)) = (plan.stage, plan.examination, plan.resume.unzip());
        let (meter, cluster) = (self.frontend.meter("loading"), source.head().await?.cluster);
        let load = stage.status().expect("invariant: the stage is open").id;
        let (progress, through) = (
            watch::Sender::new(MigrationProgress::default()),
            watch::Sender::new(Revision(0)),
        );
        progress.send_modify(|progress| progress.load = load);
        let enter = |phase: MoverPhase| {
            if progress.send_if_modified(|progress| std::mem::replace(&mut progress.phase, phase) != phase) {
                info!("{}", describe(phase));
            }
        };
        let report = |loaded: Progress| {
            meter(loaded);
            through.send_replace(loaded.through);
            progress.send_modify(|progress| (progress.changes, progress.bytes) = (loaded.changes, loaded.bytes));
        };
        let (own_fingerprint, (permit, mut permitted)) = (Mutex::default(), watch::channel(None));
        let fingerprint = notes.map_or(&own_fingerprint, |notes| &notes.fingerprint);
        let note = |place: &ImportPosition| notes.into_iter().for_each(|notes| notes.write(place));
        let identity = |through: i64| SourceIdentity {
            source,
            cluster: cluster.clone(),
            fingerprint: fingerprint.lock().clone(),
            through,
        };
        let steps = async {
            let place = place.flatten();
            if let Some(place) = &place {
                identity(place.through).check().await?;
                info!("goes on with the interrupted import");
            }
            let mut work = Import::begin(source, stage, place, &report, &note)
                .await
                .map_err(begin_again)?;
            work.keep_fingerprint(fingerprint);
            // Two clusters have compared their limits. An etcd does not tell its own.
            if examination.is_some()
                && let Some(settings) = self.target.migration().await?.settings
            {
                work.limit_values(settings.max_request_bytes);
            }
            if notes.is_none() {
                work.forgo_resumption();
            }
            work.keys().await.map_err(begin_again)?;
            work.catch_up_leases().await.map_err(begin_again)?;
            // A tenant that moves takes its quota along.
            if examination.is_some() {
                stage.check_quota().await?;
            }
            if plan.compares {
                enter(MoverPhase::Comparing);
                let compared = work.compare(stage, |found| {
                    progress.send_modify(|progress| progress.compared = found.same)
                });
                same_keys(&compared.await?, &self.endpoints.keyspace)?;
                enter(MoverPhase::Following);
            } else {
                progress.send_modify(|progress| progress.phase = MoverPhase::Following);
            }
            let identity = identity(work.through().0);
            let (mut limit, mut examined) = (CatchUpLimit::default(), None::<Instant>);
            let mut is_confirmed = !plan.awaits_confirmation;
            let order: SwitchRequest = loop {
                let is_due = async {
                    if !is_confirmed {
                        info!(
                            "all keys are here, and changes follow\n  stop the clients of the etcd, then press Enter"
                        );
                        self.frontend.confirmation().await;
                    }
                    drop(permitted.wait_for(Option::is_some).await);
                };
                tokio::select! {
                    followed = work.follow(is_due) => followed.map_err(begin_again)?,
                    failure = identity.until_lost() => return Err(failure),
                }
                is_confirmed = true;
                identity.check().await?;
                if let Some(examination) = examination
                    && examined.is_none_or(|at| at.elapsed() > EXAMINATION_AGE_MAX)
                {
                    examination.repeat(&mut work).await?;
                    examined = Some(Instant::now());
                }
                if plan.awaits_quiet && !work.is_quiet_for(QUIET_MIN).await.map_err(begin_again)? {
                    if plan.awaits_confirmation {
                        info!("the etcd is still written to, so nothing was switched");
                        is_confirmed = false;
                    } else {
                        enter(MoverPhase::AwaitingQuiet);
                    }
                    continue;
                }
                // The first takes what has come since the copy. The second is as much work as the pause will have.
                work.catch_up_leases().await.map_err(begin_again)?;
                let began = Instant::now();
                work.catch_up_leases().await.map_err(begin_again)?;
                work.hurry().await.map_err(begin_again)?;
                match (limit.judge(began.elapsed()), *permitted.borrow()) {
                    (CatchUpVerdict::InTime, Some(order)) => break order,
                    (CatchUpVerdict::Late(Some(notice)), _) => info!("{}", notice),
                    _ => {}
                }
            };
            enter(MoverPhase::Switching);
            switch(ReadyCopy {
                work,
                stage,
                load,
                port: order.port.or(self.request.port),
            })
            .await
        };
        let switched = tokio::select! {
            biased;
            switched = Box::pin(steps) => switched?,
            failure = self.report(&progress, &permit) => return Err(failure),
            failure = measure_lag(source, &through, &progress) => return Err(failure),
        };
        Ok((switched, *progress.borrow()))
    }

    /// Tells the target the progress, and hears whether to switch. Ends if the load is gone before its switch.
    async fn report(
        &self,
        progress: &watch::Sender<MigrationProgress>,
        permit: &watch::Sender<Option<SwitchRequest>>,
    ) -> TransferError {
        loop {
            let sent = *progress.borrow();
            let state = self.target.report(sent).await;
            let tenant = state.as_ref().ok().and_then(|state| state.tenant.as_ref());
            let serves = tenant.is_some_and(|tenant| tenant.keyspace_id == sent.load);
            let load = state.map(|state| state.load.filter(|load| load.id == sent.load));
            // In other phases the next step finds out, with the cause.
            let is_waiting = matches!(
                progress.borrow().phase,
                MoverPhase::Following | MoverPhase::AwaitingQuiet
            );
            if is_waiting && matches!(load, Ok(None)) {
                return TransferError::new(if serves {
                    "the copy was swapped in by hand, and the target serves it; make sure that the source never serves again"
                } else {
                    "the target has dropped the load: it was cancelled, or a member has no room for it"
                });
            }
            let automatic = (!self.request.is_manual).then(SwitchRequest::default);
            permit.send_replace(
                load.ok()
                    .flatten()
                    .filter(|load| load.is_settled)
                    .and_then(|load| load.switch.or(automatic)),
            );
            sleep(REPORT_INTERVAL).await;
        }
    }
}

/// Ends if the source is lost before the switch.
async fn measure_lag(
    source: &EtcdSource,
    through: &watch::Sender<Revision>,
    progress: &watch::Sender<MigrationProgress>,
) -> TransferError {
    loop {
        sleep(LAG_INTERVAL).await;
        match source.head().await {
            Ok(head) => progress
                .send_modify(|progress| progress.lag = (head.revision.0 - through.borrow().0).max(0).unsigned_abs()),
            Err(_) if progress.borrow().phase == MoverPhase::Switching => {}
            Err(error) => return error.into(),
        }
    }
}

/// Fails if any differ.
pub(super) fn same_keys(compared: &Compared, keyspace: &str) -> Result<u64, TransferError> {
    if compared.different == 0 {
        return Ok(compared.same);
    }
    let examples = compared.examples.iter().map(|key| key.escape_ascii().to_string());
    Err(TransferError::new(format!(
        "{} keys of {} are not as in the source, such as {}\n  do not use it; unless another etcd has taken the address meanwhile, report this",
        compared.different,
        keyspace,
        examples.collect::<Vec<_>>().join(", ")
    )))
}

/// Adds what to do if the etcd has compacted changes before they were read, such as those after an interruption.
fn begin_again(error: BackupError) -> TransferError {
    if let BackupError::Compacted { after } = error {
        TransferError::new(format!(
            "the etcd has compacted the changes after revision {after}, which are not here yet\n  run the command again: it begins anew"
        ))
    } else {
        error.into()
    }
}
