//! Lets the server's owner decide when the tasks of a connection run.

use std::sync::{Arc, OnceLock};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// The keyspace that a connection counts for.
#[derive(Clone, Debug, Default)]
pub struct ConnectionKeyspace(Arc<OnceLock<Option<u32>>>);

impl ConnectionKeyspace {
    /// See [`crate::keyspace::Keyspace::id`]. At a port of all keyspaces, it is `None` until the first request.
    #[must_use]
    pub fn id(&self) -> Option<u32> {
        *self.0.get()?
    }

    /// The first one stays.
    pub(crate) fn set(&self, id: Option<u32>) {
        self.0.get_or_init(|| id);
    }
}

/// Runs the tasks of one connection: its own, and one for each request.
pub trait ConnectionScheduler: Send + Sync + 'static {
    /// Starts a task on the current runtime.
    fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle
    where
        Self: Sized;

    /// Ends when the next piece of a large response may be sent. `None`: at once.
    fn bulk_turn(&self) -> Option<oneshot::Receiver<()>>;
}

/// How hyper starts the task of a request.
pub(crate) struct RequestExecutor<C>(pub(crate) Arc<C>);

impl<C> Clone for RequestExecutor<C> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<C: ConnectionScheduler, F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for RequestExecutor<C> {
    fn execute(&self, task: F) {
        self.0.spawn(task);
    }
}
