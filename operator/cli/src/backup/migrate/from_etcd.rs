//! Moves a tenant in from an etcd. Its keyspace refuses clients until the switch, and the load's note has the fence.

use std::time::Duration;

use althing_admin::migration::{MigrationProgress, PreparationAction};
use althing_admin::staging::{FreezeRequest, StageRequest};
use althing_admin::tenants::{OrderState, TenantPhase};
use althing_backup::source::etcd::EtcdSource;
use althing_backup::source::fence::{EtcdFence, FenceRecord};
use althing_backup::source::lease_keeper::LeaseKeeper;
use althing_backup::{Revision, Source};
use serde_json::json;

use super::copy::ReadyCopy;
use super::{Migration, SwitchNote, of_other_source};
use crate::backup::failure::Failure;
use crate::backup::import::cutover::{LaterWrites, announcement, raise_checked};
use crate::backup::import::examination::Examination;
use crate::backup::meter::{SILENT_ETCD, say_if_slow};
use crate::backup::reach::Reach;
use crate::backup::stages::swap_unsaved;
use crate::backup::tell;
use crate::error::Error;

/// With the undoing of a switch, shorter than the grace period of a migration's pod.
const FENCE_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

impl Migration<'_> {
    async fn etcd(&self, from: &Reach) -> Result<EtcdSource, Failure> {
        match from.source().await {
            Err(Error::Unreachable { causes }) => Err(Failure::new(format!(
                "the etcd accepts no connection; check its address, and the files of CA, certificate and key: {}",
                causes.join("; ")
            ))),
            source => Ok(source?.with_prefix(
                self.args.prefix.clone().unwrap_or_default().into(),
                self.args.facts.owns_prefix,
            )),
        }
    }

    /// Whether the etcd is known to refuse the tenant's writes.
    pub(super) async fn is_fenced(&self, from: &Reach) -> bool {
        let plan = async { EtcdFence::plan(&self.etcd(from).await.ok()?).await.ok() };
        matches!(tokio::time::timeout(FENCE_CHECK_TIMEOUT, plan).await, Ok(Some(fence)) if fence.is_redundant())
    }

    /// Aborts a prepared load, and lifts its fence, unless it is swapped in.
    pub(super) async fn lift(&self, from: &Reach, load: u32, cluster: &str, fence: FenceRecord) -> Result<(), Failure> {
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

    pub(super) async fn import(&self, from: &Reach) -> Result<(), Failure> {
        let (keyspace, state) = (&self.reach.keyspace, self.target.migration().await?);
        let serves = state
            .tenant
            .as_ref()
            .is_some_and(|tenant| tenant.phase == TenantPhase::Live);
        if serves && state.loaded_revision > 0 && !self.is_in(&state, OrderState::Done) {
            return Err(Failure::new(format!(
                "{keyspace} has had keys: it serves those that were loaded up to revision {}\n  \
                 if an earlier run of this migration has loaded them, it is complete; otherwise name a new keyspace",
                state.loaded_revision
            )));
        }
        // An order is tried until its mistakes are corrected, and no client may write meanwhile.
        if self.args.order.is_some() && !self.is_in(&state, OrderState::Done) {
            self.close().await?;
        }
        let source = self.etcd(from).await?;
        let (revision, progress) = if self.is_in(&state, OrderState::Done) {
            (Revision(state.loaded_revision), None)
        } else {
            self.take_over(&source)
                .await
                .map(|(revision, progress)| (revision, Some(progress)))?
        };
        if self.args.watch_source > 0 {
            eprintln!(
                "{keyspace} serves; the etcd is watched for {} s",
                self.args.watch_source
            );
        }
        let until = tokio::time::sleep(Duration::from_secs(self.args.watch_source));
        let later_writes = LaterWrites::find(&source, revision, until, true).await;
        let fields = json!({
            "keyspace": keyspace, "switched": true, "revision": revision.0, "fenced": self.args.fence,
            "changes": progress.map(|progress| progress.changes), "bytes": progress.map(|progress| progress.bytes),
            "compared": progress.map(|progress| progress.compared),
            "laterWrites": later_writes.count(),
        });
        let sentence = format!(
            "{keyspace} has the keys and leases of the etcd, but not its users, and goes on from revision {revision}"
        );
        // A Job that fails would start again for ever. The operator fails the migration by this report.
        if let Some(loss) = later_writes.loss().filter(|_| self.args.order.is_some()) {
            eprintln!("{loss}");
            return Ok(tell(self.args.output, &sentence, &fields)?);
        }
        later_writes.conclude(self.args.output, &sentence, &fields)
    }

    /// Returns the id of the keyspace, which now refuses clients.
    async fn close(&self) -> Result<u32, Failure> {
        let mut layout = self
            .target
            .status()
            .await?
            .map_or_else(|| self.target.request.clone(), |keyspace| keyspace.settings());
        layout.port = self.args.port.or(layout.port);
        Ok(self.target.close(layout, None).await?.id)
    }

    async fn take_over(&self, source: &EtcdSource) -> Result<(Revision, MigrationProgress), Failure> {
        let (keyspace, head) = (
            &self.reach.keyspace,
            say_if_slow(source.preflight(), SILENT_ETCD).await?,
        );
        if head.keyspace_id.is_some() {
            return Err(Failure::refusal(
                "the source is no etcd, but a keyspace of Althing\n  name its cluster, with --from-cluster or --from-admin",
            ));
        }
        let plan_fence = async || {
            if self.args.fence {
                EtcdFence::plan(source).await
            } else {
                Ok(EtcdFence::recorded(source, FenceRecord::default()))
            }
        };
        let examination = Examination {
            source,
            addresses: &self.args.from,
            login: &self.args.login,
            server_name: self.args.from_server_name.clone(),
            facts: &self.args.facts,
            target: &self.target,
        };
        let mut request = StageRequest {
            needs_login: examination.run().await?,
            ..StageRequest::default()
        };
        plan_fence().await?;

        request.replaces = Some(self.close().await?);
        let switch = async |ReadyCopy {
                                mut work, stage, load, ..
                            }: ReadyCopy<'_>| {
            let fence = plan_fence().await?;
            let note = json!(SwitchNote::Etcd {
                id: head.cluster.clone(),
                fence: fence.record()
            })
            .to_string();
            self.target
                .prepare(PreparationAction::Prepare {
                    id: load,
                    note,
                    layout: None,
                })
                .await?;
            if self.args.fence {
                eprintln!("{}", announcement(&fence));
                self.lease_keeper
                    .get_or_init(|| LeaseKeeper::start(source, work.leases(), work.through()));
            }
            raise_checked(&fence).await?;
            work.hurry().await?;
            work.finish().await?;
            let freeze = FreezeRequest {
                keep_users: true,
                ..FreezeRequest::default()
            };
            swap_unsaved(stage, freeze, keyspace).await
        };
        self.copy(source, request, Some(&examination), switch).await
    }
}
