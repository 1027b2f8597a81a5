//! What all migrations do before their switch: copy, compare, follow, and say how far they are.

use std::time::Duration;

use althing_admin::migration::{MigrationProgress, MoverPhase, PreparationAction, SwitchRequest};
use althing_admin::staging::StageRequest;
use althing_admin::tenants::OrderState;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::target::stage::Stage;
use althing_backup::work::Progress;
use althing_backup::work::import::Import;
use althing_backup::{Revision, Source};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::info;

use super::Migration;
use super::catch_up::{CatchUpLimit, CatchUpVerdict};
use crate::error::TransferError;
use crate::import::examination::Examination;
use crate::import::same_keys;
use crate::import::source_identity::SourceIdentity;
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

/// A copy that has caught up, and is to switch now.
pub(super) struct ReadyCopy<'a> {
    pub(super) work: Import<'a>,
    pub(super) stage: &'a Stage,
    pub(super) load: u32,
    pub(super) port: Option<u16>,
}

impl Migration<'_> {
    /// Returns the revision that `switch` returns, and the last progress. Only an etcd has an `examination`.
    pub(super) async fn copy(
        &self,
        source: &EtcdSource,
        mut request: StageRequest,
        examination: Option<&Examination<'_>>,
        switch: impl AsyncFnOnce(ReadyCopy<'_>) -> Result<Revision, TransferError>,
    ) -> Result<(Revision, MigrationProgress), TransferError> {
        (request.keyspace, request.key, request.order) = (
            self.endpoints.keyspace.clone(),
            new_key()?,
            self.order(OrderState::Open),
        );
        if let Some(order) = &request.order {
            self.target.record(order).await?;
        }
        let (stage, meter, cluster) = (
            Stage::new(self.endpoints.target()?),
            self.frontend.meter("loading"),
            source.head().await?.cluster,
        );
        let load = open_stage(&stage, &request).await?.id;
        self.load.set(Some(load));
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
        let (witness, (permit, mut permitted)) = (Mutex::default(), watch::channel(None));
        let steps = async {
            let mut work = Import::begin(source, &stage, None, &report, &|_| {}).await?;
            work.keep_witness(&witness);
            work.keys().await?;
            if !request.is_move {
                self.target.prepare(PreparationAction::CheckQuota(load)).await?;
            }
            enter(MoverPhase::Comparing);
            let compared = work
                .compare(&stage, |found| {
                    progress.send_modify(|progress| progress.compared = found.same)
                })
                .await?;
            same_keys(&compared, &self.endpoints.keyspace)?;
            enter(MoverPhase::Following);
            let witness = witness.lock().clone();
            let identity = SourceIdentity {
                source,
                cluster,
                witness,
                through: work.through().0,
                advice: "begin again",
            };
            let (mut limit, mut examined) = (CatchUpLimit::default(), None::<Instant>);
            let needs_quiet = examination.is_some_and(|examination| !examination.etcd.fence);
            let order: SwitchRequest = loop {
                tokio::select! {
                    followed = work.follow(async { drop(permitted.wait_for(Option::is_some).await) }) => followed?,
                    failure = identity.until_lost() => return Err(failure),
                }
                identity.check().await?;
                if let Some(examination) = examination
                    && examined.is_none_or(|at| at.elapsed() > EXAMINATION_AGE_MAX)
                {
                    examination.repeat(&mut work).await?;
                    examined = Some(Instant::now());
                }
                let before = progress.borrow().changes;
                if needs_quiet {
                    work.follow(sleep(QUIET_MIN)).await?;
                }
                let began = Instant::now();
                work.hurry().await?;
                if needs_quiet && progress.borrow().changes != before {
                    enter(MoverPhase::AwaitingQuiet);
                    continue;
                }
                match (limit.judge(began.elapsed()), *permitted.borrow()) {
                    (CatchUpVerdict::InTime, Some(order)) => break order,
                    (CatchUpVerdict::Late(Some(notice)), _) => info!("{}", notice),
                    _ => {}
                }
            };
            enter(MoverPhase::Switching);
            switch(ReadyCopy {
                work,
                stage: &stage,
                load,
                port: order.port.or(self.request.port),
            })
            .await
        };
        let revision = tokio::select! {
            biased;
            switched = Box::pin(steps) => switched?,
            failure = self.report(&progress, &permit) => return Err(failure),
            failure = measure_lag(source, &through, &progress) => return Err(failure),
        };
        Ok((revision, *progress.borrow()))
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
