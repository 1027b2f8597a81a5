//! Hashes histories in the background, for as long as a member asks for the result.

use super::calls::ReplicaResponse;
use super::pace::{WORK_SLICE, hash_rest};
use crate::storage::groups::{Groups, Store};
use althing_store::HashQuery;
use althing_store::ops::{OpError, Revision};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// Hashes under way, each on a thread. Further ones wait.
const RUNNING_MAX: usize = 2;
/// Results that wait for their callers.
const JOBS_MAX: usize = 64;
/// A job that no member asks for ends after this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);
/// How often, and how long apart, to look for the end of a prepared transaction that may still change the history.
const LOCK_TRIES: u32 = 100;
const LOCK_PAUSE: Duration = Duration::from_millis(50);

/// One hash of one replica's history.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct HashJob {
    /// A random number.
    pub(super) id: u64,
    pub(super) from: i64,
    pub(super) upto: i64,
    /// Whether it rests between reads.
    pub(super) paced: bool,
}

struct JobProgress {
    asked: Mutex<Instant>,
    result: OnceLock<Option<u64>>,
}

impl JobProgress {
    fn is_awaited(&self) -> bool {
        self.asked.lock().elapsed() < ABANDONED_AFTER
    }
}

/// The jobs, by their ids.
#[derive(Default)]
pub(super) struct HistoryHashes(Mutex<BTreeMap<u64, Arc<JobProgress>>>);

impl HistoryHashes {
    /// Starts the job, or says how far it is.
    pub(super) fn poll(&self, stores: &Arc<Groups>, store: Arc<Store>, job: HashJob) -> ReplicaResponse {
        let mut jobs = self.0.lock();
        jobs.retain(|_, progress| progress.is_awaited());
        if let Some(progress) = jobs.get(&job.id) {
            *progress.asked.lock() = Instant::now();
            if let Some(&result) = progress.result.get() {
                jobs.remove(&job.id);
                return result.map_or(ReplicaResponse::Unable, ReplicaResponse::Hash);
            }
        } else if jobs.len() < JOBS_MAX && jobs.values().filter(|job| job.result.get().is_none()).count() < RUNNING_MAX
        {
            let progress = Arc::new(JobProgress {
                asked: Mutex::new(Instant::now()),
                result: OnceLock::new(),
            });
            let (stores, shared) = (Arc::clone(stores), Arc::clone(&progress));
            let work = move || shared.result.set(hash(&stores, &store, job, &shared));
            if std::thread::Builder::new().name("hash".to_owned()).spawn(work).is_err() {
                return ReplicaResponse::Unable;
            }
            jobs.insert(job.id, progress);
        }
        ReplicaResponse::UnderWay
    }
}

/// `None` if the history is not there any more, or cannot be read.
fn hash(stores: &Groups, store: &Store, job: HashJob, progress: &JobProgress) -> Option<u64> {
    let query = HashQuery {
        from: Revision(job.from),
        upto: Some(Revision(job.upto)),
    };
    for _ in 0..LOCK_TRIES {
        let mut rested = Instant::now();
        let hashed = store.hash_paced(query, || {
            if rested.elapsed() < WORK_SLICE {
                return true;
            }
            if job.paced && !stores.sweeps_are_hurried() {
                std::thread::sleep(hash_rest(rested.elapsed()));
            }
            rested = Instant::now();
            progress.is_awaited()
        });
        match hashed {
            // After a compaction it is the hash of less.
            Ok(Ok(hash)) => return (hash.from == query.from).then_some(hash.sum),
            Ok(Err(OpError::Locked { .. })) => std::thread::sleep(LOCK_PAUSE),
            Ok(Err(_)) => return None,
            Err(error) => {
                tracing::error!(%error, "the history cannot be read");
                stores.damage.note(&error);
                return None;
            }
        }
    }
    None
}
