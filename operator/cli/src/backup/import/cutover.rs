//! Keeps writes from staying behind in the etcd, or finds those that have.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::time::Duration;

use althing_admin::staging::LoadPhase;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::source::fence::{EtcdFence, FenceError};
use althing_backup::target::stage::Stage;
use althing_backup::{BackupError, Change, Revision, Source};
use tokio::time::timeout;

use super::super::destination::Destination;
use super::super::failure::Failure;
use super::super::meter::Meter;

/// With the cancellation of the load, shorter than a pod's grace period.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(15);

impl From<FenceError> for Failure {
    fn from(error: FenceError) -> Self {
        if let FenceError::Call(error) = error {
            error.into()
        } else {
            Self::refusal(error.to_string())
        }
    }
}

/// The fence of an import. It outlives the import's future, so that a signal lifts it too.
#[derive(Default)]
pub(super) struct FenceGuard {
    fence: OnceCell<EtcdFence>,
    is_switching: Cell<bool>,
    stage: OnceCell<Rc<Stage>>,
}

fn undo_lines(fence: &EtcdFence) -> String {
    fence.undo_commands().join("\n    ")
}

impl FenceGuard {
    pub(super) async fn raise(&self, source: &EtcdSource, meter: &Meter) -> Result<(), Failure> {
        let fence = EtcdFence::plan(source).await?;
        let fence = self.fence.get_or_init(|| fence);
        if fence.undo_commands().is_empty() {
            meter.say("the etcd is fenced already");
            return Ok(());
        }
        // Before the first change: a command that is killed leaves nothing else.
        meter.say(&format!(
            "fences the etcd; to undo that, run\n    {}",
            undo_lines(fence)
        ));
        fence.raise().await?;
        if EtcdFence::plan(source).await?.undo_commands().is_empty() {
            return Ok(());
        }
        Err(Failure::new(
            "the fence does not hold: something grants the permissions again, or a role has two that begin at the same key",
        ))
    }

    /// Call this before the step after which the keyspace may serve.
    pub(super) fn begin_switch(&self, destination: &Destination) {
        self.is_switching.set(true);
        if let Destination::Staged(stage) = destination {
            self.stage.get_or_init(|| Rc::clone(stage));
        }
    }

    /// After a failure: lifts the fence if the keyspace will certainly not serve. Returns what has become of the etcd.
    pub(super) async fn end(&self) -> Option<String> {
        let fence = self.fence.get()?;
        let phase = self.stage.get().and_then(|stage| Some(stage.status()?.phase));
        Some(if fence.undo_commands().is_empty() {
            "the etcd was fenced before this command, and stays so".to_owned()
        } else if self.is_switching.get() && !matches!(phase, Some(LoadPhase::Filling | LoadPhase::Cancelled)) {
            format!(
                "the etcd stays fenced, because the keyspace may serve; only if it does not, run\n    {}",
                undo_lines(fence)
            )
        } else if let Ok(Ok(())) = timeout(SOURCE_TIMEOUT, fence.lift()).await {
            "the fence is lifted, and the etcd takes writes again".to_owned()
        } else {
            format!("the fence could not be lifted; run\n    {}", undo_lines(fence))
        })
    }
}

/// Warns of changes at the source after the imported revision, and returns their number; `None` if that is unknown.
pub(super) async fn report_later_writes(source: &EtcdSource, imported: Revision) -> Option<u64> {
    let (mut count, mut first) = (0, None::<Change>);
    let read = async {
        let (head, mut through) = (source.head().await?.revision, imported);
        let mut changes = source.changes(imported).await?;
        changes.hurry();
        while through < head {
            let next = changes.next().await?;
            through = next.through;
            count += next.batch.changes.len() as u64;
            first = first.take().or(next.batch.changes.into_iter().next());
        }
        Ok::<_, BackupError>(())
    };
    let is_whole = matches!(timeout(SOURCE_TIMEOUT, read).await, Ok(Ok(())));
    if let Some(first) = &first {
        eprintln!(
            "warning: changes that stay behind in the etcd after revision {imported}: {count}; the first is of the key {}\n  \
             unless they are deletions by expired leases, stop their writer, and copy them",
            first.key().escape_ascii()
        );
    } else if !is_whole {
        eprintln!("warning: the etcd does not tell whether it was written to after revision {imported}");
    }
    (is_whole || first.is_some()).then_some(count)
}
