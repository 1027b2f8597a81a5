//! The only place of the node that turns clocks into the core's time.
//!
//! The core's time is `CLOCK_BOOTTIME`: monotonic, and it goes on while the machine is suspended. Read leases depend on that: a
//! clock that stands still during a suspend would let a woken member believe in leases that have long run out (pitfall P22).
//! What a clock inside a virtual machine does while the whole machine is frozen is beyond any clock of this kind; the bound on
//! drift does not cover it.

use althing_raft::ids::Now;
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant, SystemTime};

/// Time since the process started, and the wall clock of that moment for traces.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// Of `CLOCK_BOOTTIME`.
    booted: Duration,
    started: Instant,
    started_at: SystemTime,
}

/// Time since 1970, for what people read.
#[expect(clippy::disallowed_methods, reason = "the shell's clock")]
pub(crate) fn wall_time() -> Duration {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default()
}

/// The same in seconds.
pub(crate) fn wall_seconds() -> u64 {
    wall_time().as_secs()
}

/// The same in milliseconds.
pub(crate) fn wall_millis() -> u64 {
    u64::try_from(wall_time().as_millis()).unwrap_or(u64::MAX)
}

/// Time since the machine booted, suspends included.
pub(crate) fn boottime() -> Duration {
    let time = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(time.tv_sec).expect("invariant: time since boot is not negative");
    let nanos = u32::try_from(time.tv_nsec).expect("invariant: below a second");
    Duration::new(seconds, nanos)
}

/// Milliseconds since the machine booted, suspends left out. They are as coarse as the system's timer, up to ten, and cost less than a look at
/// another clock: for what is measured with every request.
pub(crate) fn coarse_millis() -> u64 {
    let time = clock_gettime(ClockId::MonotonicCoarse);
    let (seconds, nanos) = (u64::try_from(time.tv_sec), u64::try_from(time.tv_nsec));
    seconds.unwrap_or_default() * 1_000 + nanos.unwrap_or_default() / 1_000_000
}

#[expect(clippy::disallowed_methods, reason = "the shell's clock")]
impl Clock {
    #[must_use]
    pub(crate) fn start() -> Self {
        Self {
            booted: boottime(),
            started: Instant::now(),
            started_at: SystemTime::now(),
        }
    }

    /// Now, for the core.
    #[must_use]
    pub(crate) fn now(&self) -> Now {
        Now::default().after(self.lifetime())
    }

    /// Time since the start, suspends included.
    #[must_use]
    pub(crate) fn lifetime(&self) -> Duration {
        boottime().saturating_sub(self.booted)
    }

    /// Now, for measuring.
    #[must_use]
    pub(crate) fn instant(&self) -> Instant {
        Instant::now()
    }

    /// When to wake for a moment of the core, as the measuring clock will show it. The two differ by suspends only.
    #[must_use]
    pub(crate) fn instant_of(&self, now: Now) -> Instant {
        let left = Duration::from_nanos(now.0.saturating_sub(self.now().0));
        Instant::now() + left
    }

    /// Seconds since 1970 that never jump: the wall clock of the start, and the time since, suspends included. The wall clock may have been
    /// set since.
    #[must_use]
    pub(crate) fn steady_seconds(&self) -> u64 {
        let started = self.started_at.duration_since(SystemTime::UNIX_EPOCH);
        (started.unwrap_or_default() + self.lifetime()).as_secs()
    }

    /// Time since the start, suspends left out.
    #[must_use]
    pub(crate) fn uptime(&self) -> Duration {
        self.started.elapsed()
    }
}
