//! What a transfer needs of the program that runs it.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use althing_backup::work::Progress;
use futures::future::LocalBoxFuture;
use tracing::info;

use crate::error::TransferError;

/// Is told how far a step is, and dropped at its end.
pub type ProgressMeter = Box<dyn Fn(Progress) + Send + Sync>;

/// Why a transfer is to stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Interruption {
    /// By a person, who may resume it.
    Interrupt,
    /// For good.
    Terminate,
    /// Its terminal is gone. It may be resumed.
    Hangup,
}

/// The program that runs a transfer.
pub trait Frontend {
    /// Begins to show a step, such as "loading".
    fn meter(&self, activity: &'static str) -> ProgressMeter;

    /// Ends when a person has done what the last notice asks for.
    fn confirmation(&self) -> LocalBoxFuture<'static, ()>;

    /// Ends at the next interruption. From the first call on, none ends the program.
    fn interruption(&self) -> io::Result<LocalBoxFuture<'static, Interruption>>;

    /// Where loads note how far they are.
    fn resume_folder(&self) -> PathBuf;
}

/// As [`Frontend::interruption`].
pub(crate) fn listen(frontend: &dyn Frontend) -> Result<LocalBoxFuture<'static, Interruption>, TransferError> {
    let interruption = frontend.interruption();
    interruption.map_err(|error| TransferError::new(format!("cannot handle signals: {error}")))
}

/// Runs a transfer until it ends or is interrupted.
pub(crate) async fn run_interruptibly<T>(
    frontend: &dyn Frontend,
    transfer: impl Future<Output = Result<T, TransferError>>,
) -> Result<T, TransferError> {
    let interruption = listen(frontend)?;
    tokio::select! {
        ended = transfer => ended,
        interruption = interruption => Err(interruption.into()),
    }
}

/// A step that takes longer says what it waits for.
const SILENCE_MAX: Duration = Duration::from_secs(3);

pub(crate) const SILENT_ETCD: &str = "waits for the etcd; check whether its address needs https://, and in its log whether it accepts the client certificate";

pub(crate) async fn say_if_slow<T>(step: impl Future<Output = T>, text: &str) -> T {
    let mut step = std::pin::pin!(step);
    if let Ok(result) = tokio::time::timeout(SILENCE_MAX, &mut step).await {
        return result;
    }
    info!("{text}");
    step.await
}
