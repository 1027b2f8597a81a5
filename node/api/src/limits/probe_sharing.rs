//! Questions that need no login, such as those of probes. A client may ask them as fast as its network carries them, so
//! requests that come together share one answer.

use futures::future::{BoxFuture, FutureExt, WeakShared};
use parking_lot::Mutex;

/// Looks at something for all requests of the same moment.
pub struct OneLook<T>(Mutex<Option<WeakShared<BoxFuture<'static, T>>>>);

impl<T> Default for OneLook<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone + Send + Sync + 'static> OneLook<T> {
    /// What `look` finds, or what an earlier one finds that is still under way. It ends when no request waits for it.
    pub async fn share<F>(&self, look: impl FnOnce() -> F) -> T
    where
        F: Future<Output = T> + Send + 'static,
    {
        let shared = {
            let mut present = self.0.lock();
            let running = present.as_ref().and_then(WeakShared::upgrade);
            match running.filter(|running| running.peek().is_none()) {
                Some(running) => running,
                None => {
                    let begun = look().boxed().shared();
                    *present = begun.downgrade();
                    begun
                }
            }
        };
        shared.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::sync::Semaphore;

    #[tokio::test]
    async fn requests_that_come_together_share_one_look_and_later_ones_look_again() {
        let (one_look, looks) = (OneLook::default(), Arc::new(AtomicUsize::new(0)));
        let may_end = Arc::new(Semaphore::new(0));
        let ask = || {
            let (looks, may_end) = (Arc::clone(&looks), Arc::clone(&may_end));
            one_look.share(|| async move {
                may_end.acquire().await.unwrap().forget();
                looks.fetch_add(1, Ordering::SeqCst)
            })
        };
        let mut together = join_all((0..1_000).map(|_| ask()));
        assert!(futures::poll!(&mut together).is_pending());
        may_end.add_permits(2);
        assert_eq!(together.await, vec![0; 1_000]);
        assert_eq!(ask().await, 1);
        // One that no request waits for any more holds up no other.
        let mut gone = Box::pin(ask());
        assert!(futures::poll!(gone.as_mut()).is_pending());
        drop(gone);
        may_end.add_permits(1);
        assert_eq!(ask().await, 2);
    }
}
