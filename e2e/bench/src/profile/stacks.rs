//! Evaluates samples of the members' stacks. Pure. The input has the folded format of `flamegraph.pl`, with the
//! thread's name first.

use std::collections::BTreeMap;

/// Suffix of kernel functions in folded stacks.
const KERNEL: &str = "_[k]";

/// Parts of the names of functions that allocate and free memory: in Rust, the C library, and Go's allocator and
/// garbage collector.
const MEMORY: [&str; 13] = [
    "malloc",
    "calloc",
    "realloc",
    "_int_free",
    "cfree",
    "__rust_alloc",
    "__rust_dealloc",
    "mi_",
    "_rjem_",
    "runtime.newobject",
    "runtime.growslice",
    "runtime.gcBgMarkWorker",
    "runtime.bgsweep",
];

/// Shares of processor time, in percent of all samples.
#[derive(Clone, PartialEq, Debug, Default, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Shares {
    /// Processor time that the samples represent, in nanoseconds.
    pub nanoseconds: u64,
    /// Share of the kernel.
    pub kernel: f64,
    /// Share of functions that allocate or free memory, including the functions that they call; `None` if the program
    /// has no symbols.
    pub memory: Option<f64>,
    /// Share of each thread, the largest first. Threads of a pool are added up.
    pub threads: Vec<(String, f64)>,
}

/// Evaluates folded stacks.
pub(super) fn shares(folded: &str) -> Shares {
    let (mut nanoseconds, mut kernel, mut memory, mut nameless) = (0, 0, 0, 0);
    let mut threads: BTreeMap<&str, u64> = BTreeMap::new();
    let lines = folded.lines().filter_map(|line| line.rsplit_once(' '));
    for (stack, count) in lines.filter_map(|(stack, count)| Some((stack, count.parse::<u64>().ok()?))) {
        let mut frames = stack.split(';');
        let thread = frames.next().unwrap_or_default();
        *threads.entry(crate::usage::kind(thread)).or_default() += count;
        nanoseconds += count;
        if stack.ends_with(KERNEL) {
            kernel += count;
        }
        let own: Vec<&str> = frames.filter(|frame| !frame.ends_with(KERNEL)).collect();
        // Frames without a symbol have the file's name in brackets.
        if !own.is_empty() && own.iter().all(|frame| frame.starts_with('[')) {
            nameless += count;
        }
        if own.iter().any(|frame| MEMORY.iter().any(|name| frame.contains(name))) {
            memory += count;
        }
    }
    let percent = |count: u64| 100.0 * count as f64 / nanoseconds.max(1) as f64;
    let mut threads: Vec<(String, f64)> = threads
        .into_iter()
        .map(|(name, count)| (name.to_owned(), percent(count)))
        .collect();
    threads.sort_by(|(_, a), (_, b)| b.total_cmp(a));
    Shares {
        nanoseconds,
        kernel: percent(kernel),
        memory: (nameless * 2 < nanoseconds).then(|| percent(memory)),
        threads,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_count_for_their_thread_and_once_for_what_is_on_the_stack() {
        let folded =
            "net-0;serve;malloc;_int_malloc 10\nnet-1;serve;tcp_sendmsg_[k] 30\nwal;append with space;write_[k] 60\n";
        let shares = shares(folded);
        assert_eq!(
            (shares.nanoseconds, shares.kernel, shares.memory),
            (100, 90.0, Some(10.0))
        );
        assert_eq!(shares.threads, [("wal".to_owned(), 60.0), ("net".to_owned(), 40.0)]);
    }

    #[test]
    fn of_a_program_without_names_nothing_is_said_about_memory() {
        let folded = "etcd;[etcd];[etcd];do_futex_[k] 60\netcd;[etcd] 20\netcd;runtime.mallocgc 20\n";
        assert_eq!(shares(folded).memory, None);
    }

    #[test]
    fn no_samples_are_no_shares() {
        assert_eq!(shares(""), Shares::default());
    }
}
