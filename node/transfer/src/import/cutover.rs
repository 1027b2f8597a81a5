//! Keeps writes from staying behind in the etcd, or finds those that have.

use std::time::Duration;

use althing_admin::transfer::TransferReport;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::source::fence::{EtcdFence, FenceError};
use althing_backup::{Change, Revision, Source};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::warn;

use crate::error::TransferError;

/// Shorter than a pod's grace period.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) const FOREIGN_FENCE: &str = "the etcd is fenced by another command, and stays so; only if no keyspace serves its keys, \
     and none is to, run the etcdctl commands that were printed when it was fenced";

pub(crate) const UNSTOPPED: &str = "writes after the switch would stay behind there; nothing was changed\n  \
     add --fence, which makes its keys read-only, or stop its clients and add --clients-stopped";

impl From<FenceError> for TransferError {
    fn from(error: FenceError) -> Self {
        if let FenceError::Call(error) = error {
            error.into()
        } else {
            Self::refusal(error.to_string())
        }
    }
}

pub(crate) async fn raise_checked(fence: &EtcdFence) -> Result<(), TransferError> {
    fence.raise().await?;
    let why =
        "the fence does not hold: something grants the permissions again, or a role has two that begin at the same key";
    fence
        .holds()
        .await?
        .then_some(())
        .ok_or_else(|| TransferError::new(why))
}

/// What to say before the first change: a command that is killed may leave nothing else.
pub(crate) fn announcement(fence: &EtcdFence) -> String {
    if fence.is_redundant() {
        return "the etcd is fenced already".to_owned();
    }
    format!(
        "fences the etcd; to undo that, run this with its endpoint and login:\n    {}",
        fence.undo_commands().join("\n    ")
    )
}

/// The changes at the source after a revision, but for the expiry of leases.
pub(crate) struct LaterWrites {
    after: Revision,
    count: u64,
    first: Option<Change>,
    /// Whether the source has told all of them.
    is_whole: bool,
}

impl LaterWrites {
    /// Those up to the end of `until`. It watches meanwhile, because others may compact the source.
    pub(crate) async fn find(
        source: &EtcdSource,
        after: Revision,
        until: impl Future<Output = ()>,
        ends_at_first: bool,
    ) -> Self {
        let (mut count, mut first, (report, mut through)) = (0, None::<Change>, watch::channel(after));
        let follow = async {
            let mut changes = source.changes(after).await.ok()?;
            loop {
                let next = changes.next().await.ok()?;
                for change in next.batch.changes {
                    if !source.is_expiry(&change).await {
                        count += 1;
                        first.get_or_insert(change);
                    }
                }
                report.send_replace(next.through);
                if ends_at_first && count > 0 {
                    return Some(());
                }
            }
        };
        let reach_head = async {
            let head = source.head().await.ok()?.revision;
            through.wait_for(|through| *through >= head).await.ok().map(drop)
        };
        let end = async {
            until.await;
            timeout(SOURCE_TIMEOUT, reach_head).await.ok().flatten()
        };
        let ended: Option<()> = tokio::select! { failed = follow => failed, reached = end => reached };
        Self {
            after,
            count,
            first,
            is_whole: ended.is_some(),
        }
    }

    /// `None` if it is unknown.
    pub(crate) fn count(&self) -> Option<u64> {
        (self.is_whole || self.first.is_some()).then_some(self.count)
    }

    /// Before a switch: fails if the clients were said to be stopped, and are not.
    pub(crate) fn refute_stop(&self) -> Result<(), TransferError> {
        self.first.as_ref().map_or(Ok(()), |first| {
            Err(TransferError::new(format!(
                "the etcd is still written to, so nothing was switched: the key {} has changed\n  stop its writer, or add --fence",
                first.key().escape_ascii()
            )))
        })
    }

    /// After a switch: what has stayed behind, if anything is known to.
    pub(crate) fn loss(&self) -> Option<String> {
        Some(format!(
            "changes that stay behind in the etcd after revision {}: {}; the first is of the key {}\n  \
             the keyspace serves without them: stop their writer, and copy them",
            self.after,
            self.count,
            self.first.as_ref()?.key().escape_ascii()
        ))
    }

    /// The result of a switch, which fails if writes have stayed behind.
    pub(crate) fn conclude(&self, report: TransferReport) -> Result<TransferReport, TransferError> {
        if self.count().is_none() {
            warn!(
                "there may be changes that stay behind in the etcd after revision {}: it does not answer, or has compacted them\n  \
                 look there for keys with a later mod_revision",
                self.after
            );
        }
        match self.loss() {
            Some(loss) => Err(TransferError::partial(loss, report)),
            None => Ok(report),
        }
    }
}
