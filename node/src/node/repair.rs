//! Replaces the process of a member that has found damage.
//!
//! Nothing in memory is trusted then, and sled may not close. So the binary is executed again, with the same process id: a member
//! heals also where no supervisor restarts it.

use super::Node;
use crate::log_output;
use althing_admin::volume::EXIT_VOLUME_UNUSABLE;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

/// The event loop itself may be the thread that has failed.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(4);

/// Why a damaged member cannot repair itself.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The record for the next start cannot be written, or the binary cannot be executed.
    #[error("the member has found damage, and cannot restart itself: {0}")]
    Restart(#[from] io::Error),
    /// Its peers cannot help.
    #[error(
        "the state is damaged, and the leaders run a release that cannot rebuild it: remove this member from the cluster, and start it \
         with an empty volume"
    )]
    OtherRelease,
}

impl RepairError {
    /// The code that the process should exit with.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Restart(_) => 1,
            Self::OtherRelease => EXIT_VOLUME_UNUSABLE,
        }
    }
}

/// Returns only if it fails.
fn execute_again() -> io::Error {
    log_output::flush();
    // The link also leads to a binary that was replaced since, but gives the process the name `exe`.
    let binary = std::env::current_exe().ok().filter(|path| path.exists());
    let mut arguments = std::env::args_os();
    Command::new(binary.unwrap_or_else(|| "/proc/self/exe".into()))
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments)
        .exec()
}

impl Node {
    /// Waits for damage, hands leadership over, and executes this process's command line again. That closes all connections, so
    /// watches move to other members. Without this call a damaged member only refuses its clients.
    pub async fn restart_on_damage(&self) -> RepairError {
        let record = tokio::select! {
            record = self.member.stores.damage.reported() => record,
            () = self.integrity.work.unrepairable.notified() => return RepairError::OtherRelease,
        };
        tracing::error!(
            record.reason,
            "found damage; the member stops serving, hands over its shards, and restarts"
        );
        if let Err(error) = tokio::task::block_in_place(|| record.write(&self.integrity.config.data_dir)) {
            return error.into();
        }
        self.clients.health.shut_down().await;
        let _ = tokio::time::timeout(HANDOVER_TIMEOUT, self.replicas.hand_over()).await;
        execute_again().into()
    }
}
