//! Examines a running etcd, before the copy and again before the switch.

use std::time::Duration;

use althing_backup::Source;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::target::admin::AdminTarget;
use althing_backup::work::import::Import;
use futures::future::select_ok;
use tokio::time::timeout;
use tracing::info;

use super::EtcdOptions;
use crate::destination::check_login;
use crate::error::TransferError;

/// Longer than an election. The source's clients may be stopped meanwhile.
const SECOND_MEMBER_TIMEOUT: Duration = Duration::from_secs(5);
/// More than an etcd has members.
const CANDIDATES_MAX: usize = 16;

pub(crate) struct Examination<'a> {
    pub(crate) source: &'a EtcdSource,
    pub(crate) etcd: &'a EtcdOptions,
    pub(crate) target: &'a AdminTarget,
}

impl Examination<'_> {
    /// Returns what [`check_login`] does.
    pub(crate) async fn run(&self) -> Result<bool, TransferError> {
        self.source.examine().await?;
        if let Some(second) = self.second_member().await? {
            self.source.compare_with(&second).await?;
        }
        let need = self.source.login_need().await?;
        check_login(self.target, need, self.etcd.no_login_needed).await
    }

    /// As [`Self::run`], while the copy goes on following.
    pub(crate) async fn repeat(&self, work: &mut Import<'_>) -> Result<(), TransferError> {
        work.follow(self.run()).await?.map(drop)
    }

    /// The first other member that answers, of those that are named or advertised. Members of Althing compare themselves.
    async fn second_member(&self) -> Result<Option<EtcdSource>, TransferError> {
        if self.source.head().await?.keyspace_id.is_some() {
            return Ok(None);
        }
        let (cluster, member) = self.source.member().await?;
        let named = self
            .etcd
            .addresses
            .iter()
            .filter(|named| *named != self.source.address());
        let candidates = named.cloned().chain(self.source.other_voters().await?);
        let attempts = Vec::from_iter(candidates.take(CANDIDATES_MAX).map(|address| {
            Box::pin(async move {
                let other = self
                    .etcd
                    .connect(vec![address])
                    .await
                    .map_err(drop)?
                    .with_prefix_of(self.source);
                let ids = other.member().await.map_err(drop)?;
                (ids.0 == cluster && ids.1 != member).then_some(other).ok_or(())
            })
        }));
        if attempts.is_empty() {
            return Ok(None);
        }
        if let Ok(Ok((second, _))) = timeout(SECOND_MEMBER_TIMEOUT, select_ok(attempts)).await {
            return Ok(Some(second));
        }
        info!("no second member of the etcd answers here, so only its alarms can show a corrupt one");
        Ok(None)
    }
}
