//! Reads the processor time and memory of a process and its threads from /proc, and the machine's steal.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::error::{Error, Result};

/// Ticks per second in /proc. Linux reports processor time in hundredths of a second, whatever the kernel's own timer
/// does (proc(5), USER_HZ).
const TICKS_PER_SECOND: f64 = 100.0;
/// Linux reports the space of a file in such blocks, whatever those of the filesystem are (stat(2)).
const BLOCK_BYTES: u64 = 512;

/// What a process has used.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Usage {
    /// User and system time in seconds.
    pub cpu: f64,
    /// Resident memory in bytes.
    pub rss: u64,
}

/// Reads the usage of a process.
///
/// # Errors
/// The process has ended.
pub fn of(pid: u32) -> Result<Usage> {
    let (stat, status) = (read(pid, "stat")?, read(pid, "status")?);
    parse(&stat, &status).ok_or_else(|| ended(pid))
}

/// The memory of a process in bytes, where each page counts in equal parts for all processes that share it. So the
/// memory of many processes can be added up.
///
/// # Errors
/// The process has ended, or belongs to another user.
pub fn memory(pid: u32) -> Result<u64> {
    read_bytes(pid, "smaps_rollup", "Pss:")
}

/// The most resident memory that a process has had at once, in bytes.
///
/// # Errors
/// The process has ended.
pub fn peak(pid: u32) -> Result<u64> {
    read_bytes(pid, "status", "VmHWM:")
}

/// Resident memory of a process in bytes, without what it has mapped from files. The kernel takes those pages back when
/// others need memory.
///
/// # Errors
/// The process has ended.
pub fn anonymous(pid: u32) -> Result<u64> {
    read_bytes(pid, "status", "RssAnon:")
}

/// Bytes that the files below a folder take on the disk. Files that vanish meanwhile do not count, and hard links count once.
pub fn disk(folder: &Path) -> u64 {
    let mut blocks = BTreeMap::new();
    add_blocks(folder, &mut blocks);
    blocks.values().sum::<u64>() * BLOCK_BYTES
}

fn add_blocks(folder: &Path, by_inode: &mut BTreeMap<(u64, u64), u64>) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(about) if about.is_dir() => add_blocks(&entry.path(), by_inode),
            Ok(about) => drop(by_inode.insert((about.dev(), about.ino()), about.blocks())),
            Err(_) => {}
        }
    }
}

/// Reads a file about a process.
fn read(pid: u32, file: &str) -> Result<String> {
    let path = format!("/proc/{pid}/{file}");
    fs::read_to_string(&path).map_err(Error::io("read", &path))
}

/// The bytes in one line of such a file.
fn read_bytes(pid: u32, file: &str, label: &str) -> Result<u64> {
    bytes(&read(pid, file)?, label).ok_or_else(|| ended(pid))
}

/// The files of a process that has ended lack these lines.
fn ended(pid: u32) -> Error {
    Error::refused(format!("process {pid} has ended"), "look at its log")
}

/// The bytes in a line such as `VmRSS:  2048 kB`.
fn bytes(text: &str, label: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(label))?;
    let kib: u64 = value.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}

/// Parses the texts of `stat` and `status`.
fn parse(stat: &str, status: &str) -> Option<Usage> {
    // The program's name is in parentheses and may contain any character.
    let fields: Vec<&str> = stat.get(stat.rfind(')')? + 1..)?.split_whitespace().collect();
    let ticks: u64 = fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?;
    Some(Usage {
        cpu: ticks as f64 / TICKS_PER_SECOND,
        rss: bytes(status, "VmRSS:")?,
    })
}

/// Processor time of the whole machine since its start, in hundredths of a second.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Ticks {
    /// Of all cores, busy or idle.
    pub all: u64,
    /// The part in which a virtual machine had work, and its host ran something else.
    pub steal: u64,
}

impl Ticks {
    /// Steal since an earlier reading, in percent of all time. 0 if no tick has passed.
    pub fn steal_percent_since(self, earlier: Self) -> f64 {
        let all = self.all.saturating_sub(earlier.all).max(1);
        100.0 * self.steal.saturating_sub(earlier.steal) as f64 / all as f64
    }
}

/// Reads the processor time of the machine.
///
/// # Errors
/// /proc/stat cannot be read, or is not that of Linux.
pub fn ticks() -> Result<Ticks> {
    let path = "/proc/stat";
    let stat = fs::read_to_string(path).map_err(Error::io("read", path))?;
    parse_ticks(&stat).ok_or_else(|| Error::refused(format!("{path} does not count steal"), "run this on Linux"))
}

/// Steal is the eighth field. Those after it are the time of guests, which user time includes (proc_stat(5)).
fn parse_ticks(stat: &str) -> Option<Ticks> {
    let fields = stat.strip_prefix("cpu ")?.split_whitespace().take(8);
    let fields: Vec<u64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
    Some(Ticks {
        all: fields.iter().sum(),
        steal: *fields.get(7)?,
    })
}

/// What a thread has done since its start.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Thread {
    /// The thread's name, shortened to fifteen bytes by the kernel.
    pub name: String,
    /// Processor time in seconds.
    pub cpu: f64,
    /// Number of times that it waited, and so was woken.
    pub sleeps: u64,
}

/// All threads of a process by their ids, without those that end meanwhile.
///
/// # Errors
/// The process has ended.
pub fn threads(pid: u32) -> Result<BTreeMap<u32, Thread>> {
    let path = format!("/proc/{pid}/task");
    let entries = fs::read_dir(&path).map_err(Error::io("list", &path))?;
    let one = |folder: &Path| {
        let read = |file: &str| fs::read_to_string(folder.join(file)).ok();
        parse_thread(&read("comm")?, &read("schedstat")?, &read("status")?)
    };
    let all = entries.filter_map(|entry| {
        let entry = entry.ok()?;
        let id = entry.file_name().to_str()?.parse().ok()?;
        Some((id, one(&entry.path())?))
    });
    Ok(all.collect())
}

/// Parses the texts of `comm`, `schedstat` and `status`.
fn parse_thread(comm: &str, schedstat: &str, status: &str) -> Option<Thread> {
    let nanoseconds: u64 = schedstat.split_whitespace().next()?.parse().ok()?;
    let sleeps = status
        .lines()
        .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?;
    Some(Thread {
        name: comm.trim_end().to_owned(),
        cpu: nanoseconds as f64 / 1e9,
        sleeps: sleeps.trim().parse().ok()?,
    })
}

/// What threads did between two readings of all members, added up by name. Threads of a pool share a name.
pub fn spent(before: &[BTreeMap<u32, Thread>], after: &[BTreeMap<u32, Thread>]) -> BTreeMap<String, Thread> {
    let mut by_name: BTreeMap<String, Thread> = BTreeMap::new();
    for (before, after) in before.iter().zip(after) {
        for (id, thread) in after {
            // A thread that is new has done everything since.
            let (cpu, sleeps) = before.get(id).map_or((0.0, 0), |before| (before.cpu, before.sleeps));
            let sum = by_name.entry(kind(&thread.name).to_owned()).or_default();
            sum.cpu += thread.cpu - cpu;
            sum.sleeps += thread.sleeps.saturating_sub(sleeps);
        }
    }
    by_name
}

/// The name without the number of a thread in a pool.
pub fn kind(name: &str) -> &str {
    name.trim_end_matches(|c: char| c.is_ascii_digit())
        .trim_end_matches('-')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn thread(name: &str, cpu: f64, sleeps: u64) -> Thread {
        Thread {
            name: name.to_owned(),
            cpu,
            sleeps,
        }
    }

    #[test]
    fn threads_of_a_pool_count_together_and_only_for_what_they_did_since() {
        let before = [[(1, thread("net-0", 1.0, 5))].into()];
        let after = [[
            (1, thread("net-0", 1.5, 7)),
            (2, thread("net-1", 0.25, 1)),
            (3, thread("wal", 0.0, 0)),
        ]
        .into()];
        let found = spent(&before, &after);
        assert_eq!(found.keys().collect::<Vec<_>>(), ["net", "wal"]);
        assert_eq!((found["net"].cpu, found["net"].sleeps), (0.75, 3));
    }

    #[test]
    fn user_and_system_time_add_up_and_memory_is_in_bytes() {
        let stat = "7 (a (b) S) S 1 7 7 0 -1 4194304 90 0 0 0 250 50 9 9 20 0 1 0 12345 1 1 1";
        let status = "Name:\ta\nVmPeak:\t  999 kB\nVmRSS:\t    2048 kB\n";
        assert_eq!(parse(stat, status), Some(Usage { cpu: 3.0, rss: 2 << 20 }));
    }

    #[test]
    fn the_time_of_guests_is_not_counted_twice() {
        let stat = "cpu  10 1 5 70 4 0 2 8 6 1\ncpu0 1 1 1 1 1 1 1 1 1 1\n";
        assert_eq!(parse_ticks(stat), Some(Ticks { all: 100, steal: 8 }));
        assert_eq!(parse_ticks("cpu  10 1 5 70\ncpu0 1 1 1 1\n"), None);
    }

    #[test]
    fn a_threads_time_is_in_nanoseconds_and_only_sleeps_of_its_own_count() {
        let status = "Name:\tnet-0\nvoluntary_ctxt_switches:\t30\nnonvoluntary_ctxt_switches:\t4\n";
        let thread = thread("net-0", 1.5, 30);
        assert_eq!(parse_thread("net-0\n", "1500000000 77 34\n", status), Some(thread));
    }

    #[test]
    fn files_in_all_folders_count_and_a_missing_folder_has_none() {
        let folder = tempfile::tempdir().unwrap();
        let inner = folder.path().join("inner");
        fs::create_dir(&inner).unwrap();
        for file in [folder.path().join("one"), inner.join("other")] {
            fs::write(file, vec![1; 100_000]).unwrap();
        }
        assert!(disk(folder.path()) >= 2 * disk(&inner));
        assert_eq!(disk(&inner.join("missing")), 0);
        let before = disk(folder.path());
        fs::hard_link(inner.join("other"), inner.join("link")).unwrap();
        assert_eq!(disk(folder.path()), before);
    }

    #[test]
    fn a_process_can_read_itself() {
        assert!(of(std::process::id()).unwrap().rss > 0);
        assert!(memory(std::process::id()).unwrap() > 0);
        assert!(peak(std::process::id()).unwrap() > 0);
        assert!(anonymous(std::process::id()).unwrap() > 0);
        assert!(!threads(std::process::id()).unwrap().is_empty());
    }
}
