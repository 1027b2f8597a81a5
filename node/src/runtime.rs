//! The threads that serve sockets: each a runtime of its own, single-threaded.
//!
//! A runtime that spreads tasks over threads moves them between cores for every request; one thread that keeps its connections needs
//! neither locks nor wake-ups for them, and costs a third less per request. The first threads also run the event loops
//! (`replica/event_loop.rs`). All take turns at the connections of clients and of peers.

use crate::log_output;
use std::cell::Cell;
use std::io;
use std::sync::LazyLock;
use std::sync::mpsc;
use std::thread::JoinHandle;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// Threads at most: beyond that the event loop's thread is the limit.
pub(crate) const THREADS_MAX: usize = 8;
/// Reads of few keys at one time beside each of them; more wait for their turn. They mostly wait for the disk.
pub(crate) const SMALL_READS_MAX: usize = 16;
/// The same for lists and hashes. They mostly need a CPU, and more of them would take it from the event loop.
pub(crate) const LARGE_READS_MAX: usize = 4;

/// Number of a thread that serves sockets.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct WorkerId(pub(crate) usize);

thread_local! {
    static WORKER: Cell<Option<WorkerId>> = const { Cell::new(None) };
}

impl WorkerId {
    /// That of this thread; `None` if it serves no sockets.
    #[must_use]
    pub(crate) fn here() -> Option<Self> {
        WORKER.get()
    }
}

/// How many a machine should have: half of its processors, because the log, the state machine and the kernel need the others.
#[must_use]
pub(crate) fn threads_wanted() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).clamp(1, THREADS_MAX))
}

/// The worker threads.
pub(crate) struct Workers {
    threads: Vec<(Handle, oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Workers {
    /// Starts them.
    ///
    /// # Errors
    /// If the system gives no thread or no event queue.
    pub(crate) fn start(count: usize) -> io::Result<Self> {
        let threads = (0..count)
            .map(|number| {
                let (stop, stopped) = oneshot::channel::<()>();
                let (tell, told) = mpsc::sync_channel(1);
                let thread = std::thread::Builder::new()
                    .name(format!("net-{number}"))
                    .spawn(move || {
                        let _guard = AbortOnPanic;
                        WORKER.set(Some(WorkerId(number)));
                        let runtime = Builder::new_current_thread()
                            .enable_all()
                            .max_blocking_threads(SMALL_READS_MAX + LARGE_READS_MAX)
                            .build();
                        match runtime {
                            Ok(runtime) => {
                                // The caller of this function waits for it.
                                let _ = tell.send(Ok(runtime.handle().clone()));
                                // The other end dropped means the same.
                                let _ = runtime.block_on(stopped);
                            }
                            Err(error) => {
                                let _ = tell.send(Err(error));
                            }
                        }
                    })?;
                let handle = told.recv().map_err(|_| io::Error::other("a thread ended at once"))??;
                Ok((handle, stop, thread))
            })
            .collect::<io::Result<_>>()?;
        Ok(Self { threads })
    }

    /// The one that also runs the event loop.
    #[must_use]
    pub(crate) fn first(&self) -> &Handle {
        &self.threads.first().expect("invariant: there is at least one").0
    }

    /// All, in order.
    pub(crate) fn handles(&self) -> impl Iterator<Item = (WorkerId, &Handle)> {
        self.threads
            .iter()
            .enumerate()
            .map(|(number, (handle, ..))| (WorkerId(number), handle))
    }

    /// Ends them with all their tasks. Blocks until they are gone.
    ///
    /// # Errors
    /// If one has panicked.
    pub(crate) fn stop(self) -> std::thread::Result<()> {
        let mut ended = Ok(());
        for (_, stop, thread) in self.threads {
            // It may have ended before.
            let _ = stop.send(());
            ended = ended.and(thread.join());
        }
        ended
    }
}

/// Threads for large reads. While all CPUs are busy, each gets a third of what the member's other threads get. With much less, those would wait
/// for the locks that these hold.
pub(crate) fn bulk_threads() -> &'static Handle {
    static POOL: LazyLock<Runtime> = LazyLock::new(|| {
        let mut builder = Builder::new_current_thread();
        builder
            .thread_name("bulk")
            .max_blocking_threads((THREADS_MAX + 1) * LARGE_READS_MAX);
        // Elsewhere it would apply to the whole process.
        #[cfg(target_os = "linux")]
        builder.on_thread_start(|| {
            const NICENESS: i32 = 5;
            if let Err(error) = rustix::process::nice(NICENESS) {
                tracing::debug!(%error, "large reads keep their priority");
            }
        });
        builder
            .build()
            .expect("invariant: without drivers it asks the system for nothing")
    });
    POOL.handle()
}

/// Starts a thread that the node cannot do without: its panic ends the process.
///
/// # Errors
/// If the system gives no thread.
pub(crate) fn spawn_thread(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    let run = move || {
        let _guard = AbortOnPanic;
        run();
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(run)
}

/// Tasks that go on for as long as the node runs.
#[derive(Default)]
pub(crate) struct Tasks(Vec<AbortHandle>);

impl Tasks {
    /// Starts one.
    pub(crate) fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.push(tokio::spawn(task).abort_handle());
    }

    /// Ends them, in the order in which they began.
    pub(crate) fn abort(self) {
        self.0.iter().for_each(AbortHandle::abort);
    }
}

/// Hears of a fatal error. Returns whether another task will replace the process.
type FatalErrorHandler = Box<dyn Fn(&(dyn std::error::Error + 'static)) -> bool + Send + Sync>;

/// Called by [`die`].
pub(crate) static FATAL_ERROR_HANDLER: std::sync::OnceLock<FatalErrorHandler> = std::sync::OnceLock::new();
/// How long a thread that has failed waits for that.
const REPLACEMENT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);

/// Ends the process. What is durable after a failed write is unknown (pitfall P19), and state that cannot be applied
/// must not be skipped: the only safe way on is a restart from what the disk holds.
pub(crate) fn die(what: &str, error: &(dyn std::error::Error + 'static)) -> ! {
    tracing::error!(%error, "{what}; the process ends");
    if FATAL_ERROR_HANDLER.get().is_some_and(|handler| handler(error)) {
        std::thread::sleep(REPLACEMENT_TIMEOUT);
    }
    log_output::flush();
    // Not a panic: nothing may catch it.
    std::process::abort();
}

/// A node without one of its threads would hang instead of failing over. Held by each of them.
pub(crate) struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            std::process::abort();
        }
    }
}
