//! Moves a tenant in from an etcd. Its keyspace refuses clients until the switch, and the load's note has the fence.

use std::time::Duration;

use althing_admin::KeyspaceRequest;
use althing_admin::migration::{MigrationProgress, MigrationState, PreparationAction};
use althing_admin::staging::StageRequest;
use althing_admin::tenants::OrderState;
use althing_admin::transfer::TransferReport;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::source::fence::{EtcdFence, FenceRecord};
use althing_backup::source::lease_keeper::LeaseKeeper;
use althing_backup::work::import::Import;
use althing_backup::{Revision, Source};
use althing_proto::connect::Unreachable;
use serde_json::json;
use tracing::info;

use super::copy::{CopyPlan, ReadyCopy};
use super::resolution::serves;
use super::{Migration, SwitchNote, of_other_source, report};
use crate::error::{FailureKind, TransferError};
use crate::frontend::{SILENT_ETCD, say_if_slow};
use crate::import::EtcdOptions;
use crate::import::cutover::{LaterWrites, announcement, raise_checked};
use crate::import::examination::Examination;
use crate::stages::{KEEP_USERS, swap_unsaved};

/// With the undoing of a switch, shorter than the grace period of a migration's pod.
const FENCE_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

impl Migration<'_> {
    async fn etcd(&self, from: &EtcdOptions) -> Result<EtcdSource, TransferError> {
        from.connect(from.addresses.clone()).await.map_err(|error| {
            let FailureKind::Unreachable(Unreachable { causes }) = &error.kind else {
                return error;
            };
            TransferError::new(format!(
                "the etcd accepts no connection; check its address, and the files of CA, certificate and key: {}",
                causes.join("; ")
            ))
        })
    }

    /// Whether the etcd is known to refuse the tenant's writes.
    pub(super) async fn is_fenced(&self, from: &EtcdOptions) -> bool {
        let plan = async { EtcdFence::plan(&self.etcd(from).await.ok()?).await.ok() };
        matches!(tokio::time::timeout(FENCE_CHECK_TIMEOUT, plan).await, Ok(Some(fence)) if fence.is_redundant())
    }

    /// Aborts a prepared load, and lifts its fence, unless it is swapped in.
    pub(super) async fn lift(
        &self,
        from: &EtcdOptions,
        load: u32,
        cluster: &str,
        fence: FenceRecord,
    ) -> Result<(), TransferError> {
        let state = self.target.prepare(PreparationAction::Abort(load)).await?;
        if state.load.is_some_and(|aborted| aborted.id == load) && fence != FenceRecord::default() {
            let source = self.etcd(from).await?;
            if source.head().await?.cluster != cluster {
                return Err(of_other_source(cluster));
            }
            EtcdFence::recorded(&source, fence).lift().await?;
        }
        Ok(())
    }

    /// Fails if a load has filled the keyspace. A run that was killed just after its swap could not say so.
    pub(super) fn check_unloaded(&self, state: &MigrationState) -> Result<(), TransferError> {
        if !serves(state) || state.loaded_revision == 0 {
            return Ok(());
        }
        Err(TransferError::refusal(format!(
            "{} has had keys: it serves those that were loaded up to revision {}\n  \
             if an earlier run of this command has loaded them, its switch is complete; otherwise name a new keyspace",
            self.endpoints.keyspace, state.loaded_revision
        )))
    }

    pub(super) async fn move_from_etcd(&self, from: &EtcdOptions) -> Result<TransferReport, TransferError> {
        let (keyspace, state) = (&self.endpoints.keyspace, self.target.migration().await?);
        if !self.is_in(&state, OrderState::Done) {
            self.check_unloaded(&state)?;
        }
        // An order is tried until its mistakes are corrected, and no client may write meanwhile.
        if self.request.order.is_some() && !self.is_in(&state, OrderState::Done) {
            self.close().await?;
        }
        let source = self.etcd(from).await?;
        let (revision, progress) = if self.is_in(&state, OrderState::Done) {
            (Revision(state.loaded_revision), None)
        } else {
            self.take_over(from, &source)
                .await
                .map(|(revision, progress)| (revision, Some(progress)))?
        };
        if !self.request.watch_source.is_zero() {
            info!(
                "{keyspace} serves; the etcd is watched for {} s",
                self.request.watch_source.as_secs()
            );
        }
        let until = tokio::time::sleep(self.request.watch_source);
        let later_writes = LaterWrites::find(&source, revision, until, true).await;
        let sentence = format!(
            "{keyspace} has the keys and leases of the etcd, but not its users, and goes on from revision {revision}"
        );
        let report = TransferReport {
            revision: Some(revision.0),
            fenced: Some(from.fence),
            changes: progress.map(|progress| progress.changes),
            bytes: progress.map(|progress| progress.bytes),
            compared: progress.map(|progress| progress.compared),
            later_writes: later_writes.count(),
            ..report(keyspace, true, sentence)
        };
        // A Job that fails would start again for ever. The operator fails the migration by this report.
        if let Some(loss) = later_writes.loss().filter(|_| self.request.order.is_some()) {
            info!("{loss}");
            return Ok(report);
        }
        later_writes.conclude(report)
    }

    /// Returns the id of the keyspace, which now refuses clients.
    async fn close(&self) -> Result<u32, TransferError> {
        let mut layout = self.target.status().await?.map_or_else(
            || KeyspaceRequest {
                shards: 1,
                ..KeyspaceRequest::default()
            },
            |keyspace| keyspace.settings(),
        );
        layout.port = self.request.port.or(layout.port);
        Ok(self.target.close(layout, None).await?.id)
    }

    async fn take_over(
        &self,
        from: &EtcdOptions,
        source: &EtcdSource,
    ) -> Result<(Revision, MigrationProgress), TransferError> {
        let (keyspace, head) = (
            &self.endpoints.keyspace,
            say_if_slow(source.preflight(), SILENT_ETCD).await?,
        );
        if head.keyspace_id.is_some() {
            return Err(TransferError::refusal(
                "the source is no etcd, but a keyspace of Althing\n  name its cluster, with --from-cluster or --from-admin",
            ));
        }
        let examination = Examination {
            source,
            etcd: from,
            target: &self.target,
        };
        let mut request = StageRequest {
            needs_login: examination.run().await?,
            ..StageRequest::default()
        };
        plan_fence(from, source).await?;

        request.replaces = Some(self.close().await?);
        let stage = self.open(request).await?;
        let plan = CopyPlan {
            examination: Some(&examination),
            awaits_quiet: !from.fence,
            ..CopyPlan::new(&stage)
        };
        let switch = async |ReadyCopy { mut work, load, .. }: ReadyCopy<'_>| {
            self.stop_etcd(&examination, &head.cluster, load, &mut work).await?;
            work.finish().await?;
            swap_unsaved(&stage, KEEP_USERS, keyspace).await
        };
        self.copy(source, plan, switch).await
    }

    /// Prepares the load with the fence in its note, raises that, and loads the last changes.
    pub(super) async fn stop_etcd(
        &self,
        &Examination { source, etcd, .. }: &Examination<'_>,
        cluster: &str,
        load: u32,
        work: &mut Import<'_>,
    ) -> Result<(), TransferError> {
        let fence = plan_fence(etcd, source).await?;
        let note = SwitchNote::Etcd {
            id: cluster.to_owned(),
            fence: fence.record(),
        };
        let preparation = PreparationAction::Prepare {
            id: load,
            note: json!(note).to_string(),
            layout: None,
        };
        self.target.prepare(preparation).await?;
        // A prepared load is never resumed.
        work.forgo_resumption();
        work.catch_up_leases().await?;
        if etcd.fence {
            info!("{}", announcement(&fence));
            self.lease_keeper
                .get_or_init(|| LeaseKeeper::start(source, &work.leases(), work.through()));
        }
        raise_checked(&fence).await?;
        Ok(work.hurry().await?)
    }
}

async fn plan_fence(etcd: &EtcdOptions, source: &EtcdSource) -> Result<EtcdFence, TransferError> {
    if etcd.fence {
        Ok(EtcdFence::plan(source).await?)
    } else {
        Ok(EtcdFence::recorded(source, FenceRecord::default()))
    }
}
