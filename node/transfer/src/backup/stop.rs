//! Tells followers to save their last changes, and end.

use tokio::sync::watch;

/// Stops its listeners when it is dropped.
pub(super) type StopSender = watch::Sender<()>;

/// Clones listen to the same sender.
#[derive(Clone)]
pub(super) struct StopSignal(watch::Receiver<()>);

impl StopSignal {
    pub(super) fn new() -> (StopSender, Self) {
        let (sender, receiver) = watch::channel(());
        (sender, Self(receiver))
    }

    pub(super) fn has_come(&self) -> bool {
        self.0.has_changed().is_err()
    }

    /// The outcome of some work; `None` if the signal comes first.
    pub(super) async fn unless<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut receiver = self.0.clone();
        tokio::select! {
            biased;
            _ = receiver.changed() => None,
            outcome = work => Some(outcome),
        }
    }
}
