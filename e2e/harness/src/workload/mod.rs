//! Clients that write and read at a constant rate during a test, and a record of what they saw.
//!
//! Each client is sequential: it has one request under way and asks one member at a time. It never repeats a request.
//! If a client does not know whether a write was executed, the outcome stays unknown, and the checker
//! (`althing_lincheck::lin`) considers both possibilities.

mod client;
mod operation;
mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use althing_lincheck::{ClientId, Recorder, lin};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::error::{Error, Result};
use client::Client;
pub use summary::{Counts, Summary, WriteGap};

/// Most operations per client. It bounds memory, and allows more than an hour at the usual rate.
const OPERATIONS_MAX: u32 = 100_000;

/// Time limit for reading all keys at the end. The cluster should have recovered by then.
const FINAL_READ_LIMIT: Duration = Duration::from_secs(30);

/// How long a set of keys is used: at the usual rates a few thousand operations per key, which the checker decides in
/// well under a second.
const KEY_LIFE: Duration = Duration::from_secs(60);

/// What the clients do.
#[derive(Debug, Clone)]
pub struct Plan {
    /// URLs of members or of a Service. See [`Attach`] for what a client does when its request fails.
    pub endpoints: Vec<String>,
    /// Number of clients. Each has at most one request under way.
    pub clients: u32,
    /// Number of keys that they share. With more clients per key, the checker finds more errors but needs more time.
    pub keys: u32,
    /// Time between two requests of a client.
    pub period: Duration,
    /// Timeout of a request, after which its outcome is unknown.
    pub request_timeout: Duration,
    /// The kinds of requests.
    pub mix: Mix,
    /// How clients read.
    pub reads: Reads,
    /// Which endpoint a client uses after a failed request.
    pub attach: Attach,
    /// How long a set of keys is used before the next one, so that the checker gets several short histories instead of
    /// a long one.
    pub key_life: Duration,
    /// Values are padded to this many bytes on the wire. The history has them without padding.
    pub value_bytes: usize,
    /// Options of the checker.
    pub judge: lin::Options,
}

/// The share of each kind of request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mix {
    /// Three puts for each get.
    PutsAndGets,
    /// Of ten requests: four puts, three gets, one delete, two compare-and-swaps.
    Everything,
    /// One put for every key, then no requests. Only for the beginning of a workload.
    Fill,
    /// Gets and some puts, of random keys.
    Reads {
        /// Puts per thousand requests.
        writes_per_mille: u16,
    },
    /// As [`Mix::Everything`], but every client has two adjacent keys of its own, so that trouble in one shard does not
    /// affect all clients. Every fifth client sends requests for several keys anywhere instead: transactions over two
    /// keys, and ranges.
    Spread,
    /// No requests.
    Nothing,
}

/// How clients read. The history records a linearizable read in both cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reads {
    /// Linearizable, etcd's default.
    Linearizable,
    /// From the member's own state, which may be old. Tests use it to show that the checker finds stale answers.
    Serializable,
}

/// Which endpoint a client uses after a failed request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attach {
    /// The next one.
    FailOver,
    /// The same one, so that every member always has clients of its own.
    Stay,
}

impl Plan {
    /// Six clients on four keys, twenty requests a second each, three writes for each read.
    pub fn new(endpoints: impl IntoIterator<Item = String>) -> Self {
        Self {
            endpoints: endpoints.into_iter().collect(),
            clients: 6,
            keys: 4,
            period: Duration::from_millis(50),
            request_timeout: Duration::from_secs(2),
            mix: Mix::PutsAndGets,
            reads: Reads::Linearizable,
            attach: Attach::FailOver,
            key_life: KEY_LIFE,
            value_bytes: 0,
            judge: lin::Options::default(),
        }
    }

    /// Split keys that give each of `shards` shards the same number of this plan's keys.
    pub fn split_keys(&self, shards: u32) -> Vec<String> {
        let keys = u64::from(self.keys);
        (1..u64::from(shards))
            .map(|shard| operation::folder(keys * shard / u64::from(shards)))
            .collect()
    }

    /// Twenty clients on sixteen keys, for keyspaces of several shards; see [`Mix::Spread`].
    pub fn spread(endpoints: impl IntoIterator<Item = String>) -> Self {
        Self {
            clients: 20,
            keys: 16,
            period: Duration::from_millis(100),
            mix: Mix::Spread,
            judge: lin::Options {
                revisions_of_shards: true,
                ..lin::Options::default()
            },
            ..Self::new(endpoints)
        }
    }
}

/// The current instructions for the clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Orders {
    go: Go,
    mix: Mix,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Go {
    /// Continue.
    On,
    /// Stop, then read every key.
    StopAndLook,
    /// Stop.
    Stop,
}

/// A running workload.
#[derive(Debug)]
pub struct Workload {
    orders: watch::Sender<Orders>,
    log: Log,
    runner: JoinHandle<Result<Summary>>,
}

impl Workload {
    /// Starts the clients in a thread of their own.
    ///
    /// # Errors
    /// There is no endpoint or key, or the runtime cannot be started.
    pub fn start(plan: Plan) -> Result<Self> {
        if plan.endpoints.is_empty() || plan.keys == 0 {
            return Err(Error::refused(
                "a workload needs an endpoint and a key",
                "name at least one of each",
            ));
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(Error::io("start", "a runtime for the workload"))?;
        let (orders, told) = watch::channel(Orders {
            go: Go::On,
            mix: plan.mix,
        });
        let log = Log::new();
        let clients = log.clone();
        let runner = std::thread::spawn(move || runtime.block_on(run(plan, clients, told)));
        Ok(Self { orders, log, runner })
    }

    /// Waits until `count` more writes are acknowledged. Tests use it to know that there is load, or that the cluster
    /// works again, without guessing a time.
    ///
    /// # Errors
    /// That does not happen within `limit`.
    pub fn wait_for_writes(&self, count: usize, limit: Duration) -> Result<()> {
        let goal = self.log.writes() + count;
        crate::command::wait_until(&format!("{count} more writes are acknowledged"), limit, || {
            let writes = self.log.writes();
            if writes >= goal {
                Ok(())
            } else {
                Err(format!("{} of them", count - (goal - writes)))
            }
        })
    }

    /// Time since the clients started, which is the clock of the history.
    pub fn elapsed(&self) -> Duration {
        self.log.begun.elapsed()
    }

    /// Time at which the clients started.
    pub fn begun(&self) -> Instant {
        self.log.begun
    }

    /// Changes the kinds of requests, from each client's next request on.
    pub fn ask_for(&self, mix: Mix) {
        self.orders.send_modify(|orders| orders.mix = mix);
    }

    /// Stops the clients, waits for their last answers, reads every key, and returns what they saw.
    ///
    /// # Errors
    /// The keys cannot be read.
    pub fn stop(self) -> Result<Summary> {
        self.end(Go::StopAndLook)
    }

    /// As [`Workload::stop`], but without reading the keys; for members that are known not to serve any more.
    ///
    /// # Errors
    /// None at present: only reading the keys can fail.
    pub fn stop_without_last_look(self) -> Result<Summary> {
        self.end(Go::Stop)
    }

    fn end(self, how: Go) -> Result<Summary> {
        self.orders.send_modify(|orders| orders.go = how);
        self.runner
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

impl Summary {
    /// Writes the history as JSON lines, which `althing_lincheck::History::read_json_lines` reads.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn keep(&self, path: &Path) -> Result<()> {
        let mut lines = Vec::new();
        self.history
            .write_json_lines(&mut lines)
            .expect("invariant: a vector takes every write");
        std::fs::File::create(path)
            .and_then(|mut file| file.write_all(&lines))
            .map_err(Error::io("write", path))
    }
}

/// The recorder of the history with its clock. The clients' thread and the test's thread share it.
#[derive(Debug, Clone)]
struct Log {
    recorder: Arc<Mutex<Recorder>>,
    begun: Instant,
}

impl Log {
    fn new() -> Self {
        Self {
            recorder: Arc::default(),
            begun: Instant::now(),
        }
    }

    /// Reads the clock while the lock is held, so that the recorder gets its calls in the order of their times.
    fn record<T>(&self, act: impl FnOnce(&mut Recorder, u64) -> T) -> T {
        // A poisoned lock is fine: no panic can leave the recorder in an inconsistent state.
        let mut recorder = self.recorder.lock();
        let now = u64::try_from(self.begun.elapsed().as_nanos()).expect("invariant: a run is shorter than 584 years");
        act(&mut recorder, now)
    }

    fn writes(&self) -> usize {
        self.record(|recorder, _| {
            recorder
                .completed()
                .iter()
                .filter(|event| event.reply().is_some_and(|reply| reply.wrote()))
                .count()
        })
    }
}

async fn run(plan: Plan, log: Log, told: watch::Receiver<Orders>) -> Result<Summary> {
    // Every run has new keys, because the checker assumes that keys do not exist at the beginning.
    let run = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default()
        .as_nanos();
    let run = run.to_string();
    let clients: Vec<_> = (0..plan.clients)
        .map(|id| {
            let client = Client::new(ClientId(id), &plan, run.clone(), log.clone());
            tokio::spawn(client.run(told.clone()))
        })
        .collect();
    for client in clients {
        client
            .await
            .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
    }
    let history = log.record(|recorder, now| std::mem::take(recorder).finish(now));
    let keys: BTreeSet<&str> = history.events.iter().map(|event| event.op.key()).collect();
    let how = told.borrow().go;
    let last_seen = match how {
        Go::On | Go::StopAndLook => Some(read_all(&plan, &keys).await?),
        Go::Stop => None,
    };
    Ok(Summary {
        history,
        last_seen,
        judge: plan.judge,
    })
}

async fn read_all(plan: &Plan, keys: &BTreeSet<&str>) -> Result<BTreeMap<String, althing_lincheck::Seen>> {
    let deadline = Instant::now() + FINAL_READ_LIMIT;
    let mut reader = client::Connection::new(plan, ClientId(0)).always_linearizable();
    let mut seen = BTreeMap::new();
    for key in keys {
        loop {
            match reader.get(key).await {
                Ok((_, found)) => {
                    seen.extend(found.map(|found| ((*key).to_owned(), found)));
                    break;
                }
                Err(status) if Instant::now() >= deadline => {
                    return Err(Error::Timeout {
                        what: format!("{key} is read at the end of the workload"),
                        limit: FINAL_READ_LIMIT,
                        last: status.to_string(),
                    });
                }
                Err(_) => tokio::time::sleep(plan.period).await,
            }
        }
    }
    Ok(seen)
}
