//! Admits the reconciliations of one controller in the order of their arrival, and only a few of each cluster at a time. So every
//! object gets its turn, and a cluster with a thousand layouts does not keep those of others waiting.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// Reconciliations at a time. One mostly waits, so a few are enough; without a bound, a restart would start all at once.
const RUNNING_MAX: usize = 16;
/// Of them, for one cluster.
const PER_CLUSTER_MAX: usize = 8;

/// Holds at most one waiter for each object, because a controller never reconciles one twice at a time.
#[derive(Debug)]
pub(crate) struct FairQueue {
    running: Semaphore,
    /// Of clusters with a reconciliation that runs or waits.
    clusters: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

impl FairQueue {
    pub(crate) fn new() -> Self {
        Self {
            running: Semaphore::new(RUNNING_MAX),
            clusters: Mutex::default(),
        }
    }

    /// Waits for the turn, and then starts the work.
    pub(crate) async fn run<F: Future>(&self, cluster: String, work: impl FnOnce() -> F) -> F::Output {
        let of_cluster = {
            let mut clusters = self.clusters.lock();
            let found = clusters.get(&cluster).and_then(Weak::upgrade);
            let semaphore = found.unwrap_or_else(|| Arc::new(Semaphore::new(PER_CLUSTER_MAX)));
            clusters.insert(cluster.clone(), Arc::downgrade(&semaphore));
            semaphore
        };
        let output = {
            // Neither is ever closed.
            let _permits = (of_cluster.acquire().await, self.running.acquire().await);
            // On the heap: a waiter takes no room for it.
            Box::pin(work()).await
        };
        let mut clusters = self.clusters.lock();
        if Arc::strong_count(&of_cluster) == 1 {
            clusters.remove(&cluster);
        }
        output
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_thousand_objects_keep_their_order_and_those_of_other_clusters_pass_them() {
        let (queue, order) = (Arc::new(FairQueue::new()), Arc::new(Mutex::new(Vec::new())));
        let clusters = ["a", "b", "c"]
            .into_iter()
            .flat_map(|cluster| (0..1000).map(move |number| (cluster, number)));
        let (open, gate) = tokio::sync::watch::channel(false);
        let mut tasks = Vec::new();
        for (cluster, number) in clusters.chain([("small", 0)]) {
            let (queue, order, mut gate) = (Arc::clone(&queue), Arc::clone(&order), gate.clone());
            tasks.push(tokio::spawn(async move {
                let work = || {
                    order.lock().push((cluster, number));
                    async move { drop(gate.wait_for(|open| *open).await) }
                };
                queue.run(cluster.to_owned(), work).await;
            }));
            tokio::task::yield_now().await;
        }
        assert_eq!(order.lock().len(), RUNNING_MAX);
        open.send_replace(true);
        futures::future::try_join_all(tasks).await.unwrap();
        let order = order.lock();
        let small = order.iter().position(|(cluster, _)| *cluster == "small").unwrap();
        assert!(small <= 3 * PER_CLUSTER_MAX + RUNNING_MAX, "{small}");
        let of_a = order
            .iter()
            .filter(|(cluster, _)| *cluster == "a")
            .map(|(_, number)| *number);
        assert!(
            of_a.enumerate()
                .all(|(place, number)| place.abs_diff(number) < RUNNING_MAX)
        );
        assert!(queue.clusters.lock().is_empty());
    }
}
