//! What this process uses, as the kernel counts it.

use procfs_core::FromRead;
use procfs_core::process::{Stat, StatM};
use std::collections::BTreeMap;

/// Name of threads whose work takes minutes, and which no request needs.
pub(crate) const MAINTENANCE: &str = "maintenance";
/// Linux' own unit: clock ticks are 100 a second for programs.
const TICKS_PER_SECOND: f64 = 100.0;

/// What it uses; what the kernel does not say is missing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProcessUsage {
    /// Resident memory in bytes.
    pub(crate) memory: Option<i64>,
    /// The same without what is mapped from files, such as the program. The kernel takes those pages back when others need memory.
    pub(crate) anonymous: Option<i64>,
    /// Seconds of processor time since it started, its own and the kernel's for it.
    pub(crate) processor: Option<f64>,
}

impl ProcessUsage {
    /// As it is now.
    #[must_use]
    pub(crate) fn read() -> Self {
        Self {
            processor: Stat::from_file("/proc/self/stat").ok().as_ref().map(seconds),
            ..Self::read_memory()
        }
    }

    /// The same without the processor time, for which the kernel visits all threads.
    #[must_use]
    pub(crate) fn read_memory() -> Self {
        let statm = StatM::from_file("/proc/self/statm").ok();
        let bytes = |pages: u64| (pages * rustix::param::page_size() as u64).cast_signed();
        Self {
            memory: statm.map(|statm| bytes(statm.resident)),
            anonymous: statm.map(|statm| bytes(statm.resident.saturating_sub(statm.shared))),
            processor: None,
        }
    }
}

/// The processor time that a process or thread has used.
fn seconds(stat: &Stat) -> f64 {
    (stat.utime + stat.stime) as f64 / TICKS_PER_SECOND
}

/// Seconds of processor time of each thread that this process has now, by the kernel's number of it, without [`MAINTENANCE`].
#[must_use]
pub(crate) fn threads() -> BTreeMap<u32, f64> {
    let threads = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let needed = threads.filter_map(|thread| {
        let stat = Stat::from_file(thread.path().join("stat")).ok()?;
        (stat.comm != MAINTENANCE).then(|| (stat.pid.cast_unsigned(), seconds(&stat)))
    });
    needed.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_knows_what_it_uses() {
        let usage = ProcessUsage::read();
        assert!(usage.memory.is_some_and(|memory| memory > 1 << 20), "{usage:?}");
        assert!(
            usage.anonymous.is_some() && usage.anonymous <= usage.memory,
            "{usage:?}"
        );
        assert!(usage.processor.is_some_and(|seconds| seconds >= 0.0), "{usage:?}");
        assert!(!threads().is_empty());
    }
}
