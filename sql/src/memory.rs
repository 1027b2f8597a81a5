//! A session's part of the memory that all share. The tasks of a failed statement end a moment after it. Its error waits for
//! that, so that the client's next statement does not fail for their memory.

use datafusion::error::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::prelude::SessionContext;
use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Another open statement of the session may have taken memory meanwhile, and keep it.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct SessionPool {
    shared: Arc<dyn MemoryPool>,
    bytes: watch::Sender<usize>,
}

/// The runtime for one session, within the limit of `shared`.
pub(crate) fn session_runtime(shared: &RuntimeEnv) -> Result<Arc<RuntimeEnv>> {
    let pool = SessionPool {
        shared: Arc::clone(&shared.memory_pool),
        bytes: watch::Sender::new(0),
    };
    RuntimeEnvBuilder::from_runtime_env(shared)
        .with_memory_pool(Arc::new(pool))
        .build_arc()
}

/// What a session has held before a statement.
pub(crate) struct MemoryBaseline {
    bytes: usize,
    present: watch::Receiver<usize>,
}

impl MemoryBaseline {
    /// `None` without a [`session_runtime`].
    pub(crate) fn of(context: &SessionContext) -> Option<Self> {
        let runtime = context.runtime_env();
        let present = runtime.memory_pool.downcast_ref::<SessionPool>()?.bytes.subscribe();
        let bytes = *present.borrow();
        Some(Self { bytes, present })
    }

    /// Waits until the session holds no more than that.
    pub(crate) async fn reached(mut self) {
        drop(timeout(RELEASE_WAIT_MAX, self.present.wait_for(|bytes| *bytes <= self.bytes)).await);
    }
}

impl Display for SessionPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(&self.shared, f)
    }
}

impl MemoryPool for SessionPool {
    fn name(&self) -> &str {
        self.shared.name()
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.shared.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.shared.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.shared.grow(reservation, additional);
        self.bytes.send_modify(|bytes| *bytes += additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.shared.shrink(reservation, shrink);
        self.bytes.send_modify(|bytes| *bytes -= shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        self.shared.try_grow(reservation, additional)?;
        self.bytes.send_modify(|bytes| *bytes += additional);
        Ok(())
    }

    fn reserved(&self) -> usize {
        self.shared.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.shared.memory_limit()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::prelude::SessionConfig;
    use futures::FutureExt;

    #[tokio::test]
    async fn a_session_waits_for_the_memory_of_its_own_last_statement_alone() {
        let shared = RuntimeEnvBuilder::new().with_memory_limit(100, 1.0).build().unwrap();
        let session = || SessionContext::new_with_config_rt(SessionConfig::new(), session_runtime(&shared).unwrap());
        let reserve = |context: &SessionContext, bytes| {
            let reservation = MemoryConsumer::new("test").register(&context.runtime_env().memory_pool);
            reservation.try_grow(bytes).map(|()| reservation)
        };
        let (own, other) = (session(), session());
        let _earlier = reserve(&own, 10).unwrap();
        let mut reached = Box::pin(MemoryBaseline::of(&own).unwrap().reached());
        let (failed, _others) = (reserve(&own, 60).unwrap(), reserve(&other, 20).unwrap());
        assert!(reserve(&other, 20).is_err());
        assert!((&mut reached).now_or_never().is_none());
        drop(failed);
        assert!(reached.now_or_never().is_some());
    }
}
