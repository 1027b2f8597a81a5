//! What this process uses, as the kernel counts it.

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
        let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
        Self {
            processor: used(&stat).map(|(_, seconds)| seconds),
            ..Self::read_memory()
        }
    }

    /// The same without the processor time, for which the kernel visits all threads.
    #[must_use]
    pub(crate) fn read_memory() -> Self {
        let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
        let pages = |field: usize| statm.split(' ').nth(field)?.parse::<i64>().ok();
        let (resident, of_files) = (pages(1), pages(2));
        let bytes = |pages: i64| pages * rustix::param::page_size() as i64;
        Self {
            memory: resident.map(bytes),
            anonymous: resident
                .zip(of_files)
                .map(|(resident, of_files)| bytes(resident - of_files)),
            processor: None,
        }
    }
}

/// The name of the process or thread that this text of the kernel is about, and the seconds of processor time that it has used.
fn used(stat: &str) -> Option<(&str, f64)> {
    // The name may hold spaces and parentheses. It ends with the last parenthesis.
    let (start, fields) = stat.rsplit_once(')')?;
    let (_, name) = start.split_once('(')?;
    let ticks = fields.split_whitespace().skip(11).take(2);
    let ticks: f64 = ticks.filter_map(|ticks| ticks.parse::<f64>().ok()).sum();
    Some((name, ticks / TICKS_PER_SECOND))
}

/// Seconds of processor time of each thread that this process has now, by the kernel's number of it, without [`MAINTENANCE`].
#[must_use]
pub(crate) fn threads() -> BTreeMap<u32, f64> {
    let threads = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let needed = threads.filter_map(|thread| {
        let number = thread.file_name().to_str()?.parse().ok()?;
        let stat = std::fs::read_to_string(thread.path().join("stat")).ok()?;
        let (name, seconds) = used(&stat)?;
        (name != MAINTENANCE).then_some((number, seconds))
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
        let stat = "7 (a (b) c) S 1 2 3 4 5 6 7 8 9 10 150 50 0";
        assert_eq!(used(stat), Some(("a (b) c", 2.0)));
    }
}
