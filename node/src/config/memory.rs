//! The memory that a member may take, and what its parts may keep of it.

use crate::config::Config;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

/// The least limit that can be set: a member without data takes about half of it.
pub(super) const LIMIT_MIN: u64 = 128 << 20;
/// The least cache that can be set. With less than 256 bytes, sled panics when it opens a database, which would be taken for damaged then.
pub(super) const STORE_CACHE_MIN: u64 = 1 << 20;

/// What a member needs in any case: half of it without any data, and half for what sled takes beside its cache.
const BASE: u64 = 88 << 20;
/// Of what is left for the key indexes, one part in so many stays free: for deletions, a sweep, a start, and what the allocator keeps.
const SPARE_SHARE: u64 = 4;
/// Responses leave one part in so many of the limit: for commands under way, and what the allocator keeps.
const RESPONSES_SPARE_SHARE: u64 = 8;
/// The least that the key indexes get: about 60,000 keys. A small member does not fill all of its queues at once.
const KEY_INDEXES_MIN: u64 = 8 << 20;
/// The least that a deletion gets, for the same reason. Deleting must always be possible, because it makes room.
const DELETION_MIN: u64 = 16 << 20;

/// Watches and the streams of clients get one part in so many of the limit. Responses get what they leave.
const WATCHES_SHARE: u64 = 6;
/// The keys of watches get one part in so many: enough for all watches at the lengths that Kubernetes has.
const WATCH_KEYS_SHARE: u64 = 16;
/// About the bytes of a watch: its places in its client's stream and in the feed of its shard.
pub(crate) const WATCH_BYTES: u64 = 1_300;

/// About the bytes of so many idle keyspaces and replicas. Every member has a server for each keyspace.
pub(crate) fn shard_bytes(keyspaces: usize, replicas: usize) -> u64 {
    keyspaces as u64 * (80 << 10) + replicas as u64 * (64 << 10)
}

/// What the parts of a member may keep in memory, in bytes. All of them together leave room for the program, for clients' connections and for
/// the key indexes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Budgets {
    /// What the member may take in all.
    pub(crate) total: u64,
    pub(crate) store_cache: u64,
    /// Entries of all shards' logs that other members may still need. Beyond this they are read from the disk.
    pub(crate) log: usize,
    /// Applied entries after which the state store is made durable: until then they stay in the log's memory.
    pub(crate) checkpoint: usize,
    /// Commands of clients under way.
    pub(crate) requests: usize,
    /// Commands of a shard that wait for other members, and as many that wait for the state store.
    pub(crate) shard_commands: usize,
    pub(crate) watch_changes: usize,
}

impl Budgets {
    /// Divides what a member may take.
    #[must_use]
    pub(crate) fn of(total: u64) -> Self {
        let part = |divisor: u64, mib: RangeInclusive<u64>| (total / divisor).clamp(mib.start() << 20, mib.end() << 20);
        let of_queue = |divisor, mib| {
            usize::try_from(part(divisor, mib)).expect("invariant: no queue gets more than some hundred MiB")
        };
        Self {
            total,
            // Only small batches and the pointers into the value log fill it. With 32 MiB, each of
            // sled's 256 parts keeps two pages. With one, the page that is written would go whenever another is read, and sled syncs what is
            // not durable before it reads it again.
            store_cache: part(16, 32..=512),
            // A follower may be as far behind as the appends that are on their way to it, 16 MiB, and a log also has what follows the last
            // checkpoint.
            log: of_queue(32, 4..=64),
            // Each time, the state store is flushed once for every shard that has changed.
            checkpoint: of_queue(64, 4..=16),
            // No less than a command of the largest size.
            requests: of_queue(8, 16..=256),
            // No less than what followers forward while the log is written, 16 MiB, and a command of the largest size.
            shard_commands: of_queue(8, 32..=64),
            watch_changes: of_queue(32, 2..=16),
        }
    }

    fn queues(self) -> [u64; 5] {
        let queues = [
            self.log,
            self.checkpoint,
            self.requests,
            self.shard_commands,
            self.watch_changes,
        ];
        queues.map(|bytes| bytes as u64)
    }

    /// The limit without [`BASE`] and the store's cache.
    fn beyond_cache(self) -> u64 {
        self.total.saturating_sub(BASE).saturating_sub(self.store_cache)
    }

    /// Bytes of all key indexes from which on puts are refused.
    #[must_use]
    pub(crate) fn key_indexes(self) -> u64 {
        let left = self.beyond_cache().saturating_sub(self.queues().iter().sum());
        (left - left / SPARE_SHARE).max(KEY_INDEXES_MIN)
    }

    /// Bytes that responses, snapshots and the queues to peers may take beside key indexes of so many bytes.
    #[must_use]
    pub(crate) fn responses(self, key_indexes: u64) -> u64 {
        let queues = (self.log + self.checkpoint + self.watch_changes) as u64;
        self.beyond_cache()
            .saturating_sub(key_indexes + queues + self.total / RESPONSES_SPARE_SHARE)
    }

    /// Most watches of all keyspaces.
    #[must_use]
    pub(crate) fn watches(self) -> usize {
        usize::try_from(self.total / WATCHES_SHARE / WATCH_BYTES).unwrap_or(usize::MAX)
    }

    /// Most bytes of their keys.
    #[must_use]
    pub(crate) fn watch_keys(self) -> u64 {
        self.total / WATCH_KEYS_SHARE
    }

    /// Bytes that one deletion may take beside key indexes of so many bytes.
    #[must_use]
    pub(crate) fn deletion(self, key_indexes: u64) -> u64 {
        self.beyond_cache().saturating_sub(key_indexes).max(DELETION_MIN)
    }
}

impl Config {
    /// What this member's parts may keep, by its settings, its control group and the machine.
    #[must_use]
    pub(crate) fn budgets(&self) -> Budgets {
        let budgets = Budgets::of(self.memory_limit_bytes.unwrap_or(u64::MAX).min(available()));
        Budgets {
            store_cache: self.store_cache_bytes.unwrap_or(budgets.store_cache),
            ..budgets
        }
    }
}

/// Bytes of memory that this process can have: those of the machine, or of its control group.
fn available() -> u64 {
    let machine = rustix::system::sysinfo();
    let total = machine.totalram.saturating_mul(machine.mem_unit.into());
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limits = limit_files(&groups).into_iter().filter_map(|file| {
        // "max" is no limit.
        std::fs::read_to_string(file).ok()?.trim().parse::<u64>().ok()
    });
    limits.fold(total, u64::min)
}

/// The files that may hold a limit of memory for a process with these control groups (cgroups(7)): its own, and all above it. In a
/// container the path may be the host's, which is not there, and the limit is that of the topmost group.
fn limit_files(groups: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for line in groups.lines() {
        // Number, controllers, path.
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else {
            continue;
        };
        let (mount, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            _ if controllers.split(',').any(|controller| controller == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => continue,
        };
        let folders = Path::new(path.trim_start_matches('/')).ancestors();
        files.extend(folders.map(|folder| Path::new(mount).join(folder).join(file)));
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_routing::keyspace::COMMAND_BYTES_MAX;

    #[test]
    fn more_memory_gives_every_part_more_up_to_what_it_can_use() {
        for (total, expected) in [
            (128, [32, 4, 4, 16, 32, 4]),
            (256, [32, 8, 4, 32, 32, 8]),
            (512, [32, 16, 8, 64, 64, 16]),
            (2_048, [128, 64, 16, 256, 64, 16]),
            (8_192, [512, 64, 16, 256, 64, 16]),
            (u64::MAX >> 20, [512, 64, 16, 256, 64, 16]),
        ] {
            let budgets = Budgets::of(total << 20);
            let parts = [budgets.store_cache].into_iter().chain(budgets.queues());
            let parts: Vec<u64> = parts.map(|bytes| bytes >> 20).collect();
            assert_eq!(parts, expected, "{total}");
        }
    }

    #[test]
    fn all_parts_together_leave_room_and_none_is_too_small_for_a_command() {
        for total in [256 << 20, 300 << 20, 1 << 30, 5 << 30, u64::MAX] {
            let budgets = Budgets::of(total);
            assert!(
                budgets.requests.min(budgets.shard_commands) > COMMAND_BYTES_MAX,
                "{total}"
            );
            let full = budgets.store_cache + budgets.queues().iter().sum::<u64>();
            assert!(BASE + full < total / 5 * 4, "{total}: {full}");
        }
    }

    #[test]
    fn the_key_indexes_get_most_of_what_is_left_and_a_deletion_has_room_beside_them() {
        for (total, key_indexes, deletion) in [
            (128, 8, 16),
            (256, 39, 97),
            (512, 168, 224),
            (1_024, 462, 410),
            (2_048, 1_062, 770),
            (8_192, 5_382, 2_210),
        ] {
            let budgets = Budgets::of(total << 20);
            let found = [budgets.key_indexes(), budgets.deletion(budgets.key_indexes())];
            assert_eq!(found.map(|bytes| bytes >> 20), [key_indexes, deletion], "{total}");
        }
    }

    #[test]
    fn a_limit_of_memory_is_looked_for_in_every_group_above_the_process() {
        let names = |groups: &str| {
            let files = limit_files(groups).into_iter();
            files.map(|file| file.display().to_string()).collect::<Vec<_>>()
        };
        assert_eq!(
            names("0::/system.slice/althing.service\n"),
            [
                "/sys/fs/cgroup/system.slice/althing.service/memory.max",
                "/sys/fs/cgroup/system.slice/memory.max",
                "/sys/fs/cgroup/memory.max",
            ]
        );
        assert_eq!(names("0::/"), ["/sys/fs/cgroup/memory.max"]);
        assert_eq!(
            names("5:cpu,cpuacct:/x\n4:memory:/docker/1\nnonsense"),
            [
                "/sys/fs/cgroup/memory/docker/1/memory.limit_in_bytes",
                "/sys/fs/cgroup/memory/docker/memory.limit_in_bytes",
                "/sys/fs/cgroup/memory/memory.limit_in_bytes",
            ]
        );
    }
}
