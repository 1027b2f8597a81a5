//! Free space on the volume: measured, and waited for.
//!
//! Three lines of defence against a full disk. Below the reserve, clients' writes are refused and the NOSPACE alarm is up, until a little
//! more than the reserve is free. What is already in the log must still go into the state store, which cannot stand a full disk (rule 10), so below a
//! quarter of the reserve it is not asked to write. And the log takes no batch whose segments it has not allocated. So nothing
//! that was promised can fail for want of room, and with room everything goes on by itself.
//!
//! What frees space takes some first: deletions are entries of the log, old rows are deleted by writing pages without
//! them, and a defragmentation writes a copy. For that there is the [`ReserveFile`], a file that only takes room. It is
//! given up when not even a deletion could be taken any more, for a defragmentation that has no room without it, and
//! for a start on a volume without a single byte. It is made again once there is more free than the reserve.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Times the reserve that must be free for what a member can do without: what the log keeps for other members, and snapshots for
/// clients. Clients' writes are refused below the reserve itself, and these go before.
const SPARE_RESERVES: u64 = 2;
/// Share of the reserve that must be free beyond it before refused writes are taken again, as a divisor. Without it, a volume that
/// is filled up to the reserve would take and refuse writes in turns.
const AGAIN_SHARE: u64 = 16;
/// Share of the reserve that is kept for the state store, as a divisor.
const STORE_SHARE: u64 = 4;
/// The least that is kept for it, also without a reserve: some of sled's 512 KiB segments.
const STORE_BYTES_MIN: u64 = 4 << 20;
/// The most: a reserve may be as large as a volume.
const STORE_BYTES_MAX: u64 = 64 << 20;
/// Bytes of commands that may be under way when the last one is taken: they must still find room.
const UNDER_WAY_BYTES: u64 = 2 << 20;
/// Bytes that sled may write for one byte applied: its log, and pages that are written again.
const AMPLIFICATION: u64 = 3;
/// Of what is kept for the state store, one part in so many stays free also while space is being freed.
const CLEANING_SHARE: u64 = 2;
/// Bytes beyond the state store's share that are given up for a start on a full volume: what sled writes when it opens, and the
/// end of a log that is applied again.
const BALLAST_BYTES: u64 = 8 << 20;
/// How often to look whether there is room again.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Space on the volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Volume {
    /// Bytes that a program may still use.
    pub(crate) free: u64,
    /// All bytes.
    pub(crate) size: u64,
}

/// Where to measure, and how much the state store is left.
#[derive(Clone, Debug)]
pub(crate) struct DiskSpace {
    dir: PathBuf,
    reserve: u64,
    floor: u64,
    reserve_file: ReserveFile,
}

/// What is kept for the state store.
fn floor(reserve: u64) -> u64 {
    (reserve / STORE_SHARE).clamp(STORE_BYTES_MIN, STORE_BYTES_MAX)
}

/// Free bytes with which refused writes are taken again. What the member itself takes ahead leaves them free.
fn free_again(reserve: u64) -> u64 {
    reserve.saturating_add(reserve / AGAIN_SHARE)
}

impl DiskSpace {
    /// For a volume of which so many bytes are reserved.
    #[must_use]
    pub(crate) fn new(dir: PathBuf, reserve: u64) -> Self {
        Self {
            reserve_file: ReserveFile::new(&dir, reserve),
            dir,
            reserve,
            floor: floor(reserve),
        }
    }

    /// The file that is deleted when even a deletion needs space.
    #[must_use]
    pub(crate) fn reserve_file(&self) -> &ReserveFile {
        &self.reserve_file
    }

    /// Measures now.
    ///
    /// # Errors
    /// As the operating system has them.
    pub(crate) fn measure(&self) -> io::Result<Volume> {
        let stat = rustix::fs::statvfs(&self.dir)?;
        Ok(Volume {
            free: stat.f_bavail * stat.f_frsize,
            size: stat.f_blocks * stat.f_frsize,
        })
    }

    /// Makes a temporary file on the volume. Its room is free again once it is closed, also when the process ends.
    ///
    /// # Errors
    /// As the operating system has them.
    pub(crate) fn temporary_file(&self) -> io::Result<fs::File> {
        tempfile::tempfile_in(&self.dir)
    }

    /// Free bytes. A volume that cannot be measured is not held against it.
    #[must_use]
    pub(crate) fn free(&self) -> u64 {
        self.measure().map_or(u64::MAX, |volume| volume.free)
    }

    /// Whether the state store may write so many bytes.
    #[must_use]
    pub(crate) fn takes(&self, bytes: u64) -> bool {
        self.free() >= self.floor.saturating_add(bytes.saturating_mul(AMPLIFICATION))
    }

    /// The same, so that deletions still find room afterwards.
    pub(crate) fn takes_beside_commands(&self, bytes: u64) -> bool {
        self.takes(bytes.saturating_add(UNDER_WAY_BYTES))
    }

    /// Whether commands may be taken at all with so much free, so that the state store will still take them.
    #[must_use]
    pub(crate) fn takes_commands(&self, free: u64) -> bool {
        free >= self.floor + UNDER_WAY_BYTES * AMPLIFICATION
    }

    /// Free bytes with which refused writes are taken again.
    #[must_use]
    pub(crate) fn free_again(&self) -> u64 {
        free_again(self.reserve)
    }

    /// Free bytes with which every write is taken.
    #[must_use]
    pub(crate) fn kept_free(&self) -> u64 {
        self.free_again().max(self.floor + UNDER_WAY_BYTES * AMPLIFICATION)
    }

    /// Whether commands that grow the state may be taken with so much free. `refused`: whether they are refused now.
    #[must_use]
    pub(crate) fn takes_growth(&self, free: u64, refused: bool) -> bool {
        let least = if refused { self.free_again() } else { self.reserve };
        free >= least && self.takes_commands(free)
    }

    /// Whether with so much free, replicas must stop growing: half of the reserve is gone.
    pub(crate) fn is_exhausted(&self, free: u64) -> bool {
        free < self.reserve / 2 || !self.takes_commands(free)
    }

    /// Whether with so much free there is room for what the member can do without.
    #[must_use]
    pub(crate) fn takes_extras(&self, free: u64) -> bool {
        free >= self.reserve.saturating_mul(SPARE_RESERVES) && self.takes_commands(free)
    }

    /// Whether with so much free there is room for a little that frees more than it takes.
    #[must_use]
    pub(crate) fn takes_cleaning(&self, free: u64) -> bool {
        free >= self.floor / CLEANING_SHARE
    }

    /// Bytes that a copy may take, so that at least `kept` stay free.
    #[must_use]
    pub(crate) fn room_for_copy(&self, kept: u64) -> u64 {
        self.free().saturating_sub(kept.max(self.floor / CLEANING_SHARE))
    }

    /// Whether the log may make a segment that it needs now. As much stays as while space is being freed: a segment that dies gives its room
    /// back only once there is a next one.
    #[must_use]
    pub(crate) fn takes_segment(&self, bytes: u64) -> bool {
        self.free() >= (self.floor / CLEANING_SHARE).saturating_add(bytes)
    }

    /// Whether the log may make its next segment before it needs it: not out of the reserve.
    #[must_use]
    pub(crate) fn takes_segment_ahead(&self, bytes: u64) -> bool {
        self.free() >= self.free_again().saturating_add(bytes)
    }

    /// Deletes the reserve file; `false` if there is none.
    pub(crate) fn clear(&self) -> bool {
        match self.reserve_file.give_up() {
            Ok(given) => {
                if given {
                    tracing::warn!("the volume is full; the ballast is given up, so that space can be freed");
                }
                given
            }
            Err(error) => {
                tracing::error!(%error, "the volume is full, and the ballast cannot be given up");
                false
            }
        }
    }

    /// Waits until the state store may write so many bytes; `false` if `stopped` says so first.
    pub(crate) fn wait(&self, bytes: u64, mut stopped: impl FnMut() -> bool) -> bool {
        let mut told = false;
        while !self.takes(bytes) {
            if self.clear() {
                continue;
            }
            if stopped() {
                return false;
            }
            if !told {
                told = true;
                tracing::error!(
                    volume = %self.dir.display(), bytes,
                    "the volume is full: committed entries wait in the log until there is room; nothing is lost"
                );
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
        if told {
            tracing::info!("there is room on the volume again");
        }
        true
    }
}

/// A file that only takes room, until it is needed to free more.
#[derive(Clone, Debug)]
pub(crate) struct ReserveFile {
    path: PathBuf,
    bytes: u64,
    reserve: u64,
}

impl ReserveFile {
    /// For a volume of which so many bytes are reserved; without a reserve there is none.
    #[must_use]
    pub(crate) fn new(dir: &Path, reserve: u64) -> Self {
        Self {
            path: dir.join("ballast"),
            bytes: if reserve == 0 {
                0
            } else {
                floor(reserve) + BALLAST_BYTES
            },
            reserve,
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Makes it if it is missing and there is room beyond what clients' writes need.
    ///
    /// # Errors
    /// If the file system refuses; a start on a full volume then waits for room.
    pub(crate) fn keep(&self, volume: Volume) -> io::Result<()> {
        if self.bytes == 0 || volume.free < free_again(self.reserve).saturating_add(self.bytes) || self.path.exists() {
            return Ok(());
        }
        let file = fs::File::create(&self.path)?;
        let made = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, self.bytes);
        made.or_else(|error| {
            fs::remove_file(&self.path)?;
            Err(error.into())
        })
    }

    /// Gives its room up; `false` if there was none.
    ///
    /// # Errors
    /// If the file system refuses.
    pub(crate) fn give_up(&self) -> io::Result<bool> {
        match fs::remove_file(&self.path) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_ballast_takes_its_room_only_beyond_the_reserve_and_gives_it_up_once() {
        let dir = tempfile::tempdir().unwrap();
        let reserve_file = ReserveFile::new(dir.path(), 128 * MIB);
        let free = |mib| Volume {
            free: mib * MIB,
            size: 1 << 30,
        };
        reserve_file.keep(free(175)).unwrap();
        assert!(!reserve_file.give_up().unwrap(), "there was no room for it");
        reserve_file.keep(free(176)).unwrap();
        let made = fs::metadata(&reserve_file.path).unwrap();
        assert_eq!(made.len(), 40 * MIB, "the store's share of 32 MiB, and 8");
        let blocks = std::os::unix::fs::MetadataExt::blocks(&made) * 512;
        assert!(blocks >= 40 * MIB, "a hole would give nothing up: {blocks}");
        reserve_file.keep(free(176)).unwrap();
        assert!(reserve_file.give_up().unwrap());
        assert!(!reserve_file.give_up().unwrap());
    }

    #[test]
    fn what_a_member_can_do_without_leaves_room_for_the_writes_of_clients() {
        let disk_space = DiskSpace::new(PathBuf::new(), 128 * MIB);
        let takes = |mib: u64| {
            let free = mib * MIB;
            (disk_space.takes_growth(free, false), disk_space.takes_extras(free))
        };
        assert_eq!(
            [127, 128, 255, 256].map(takes),
            [(false, false), (true, false), (true, false), (true, true)]
        );
    }

    #[test]
    fn writes_that_are_refused_are_taken_again_when_more_than_the_reserve_is_free() {
        let disk_space = DiskSpace::new(PathBuf::new(), 128 * MIB);
        let mut refused = false;
        let taken = [128, 127, 128, 135, 136, 128, 127].map(|mib| {
            refused = !disk_space.takes_growth(mib * MIB, refused);
            !refused
        });
        assert_eq!(taken, [true, false, false, false, true, true, false]);
    }

    #[test]
    fn without_a_reserve_there_is_no_ballast() {
        let dir = tempfile::tempdir().unwrap();
        let reserve_file = ReserveFile::new(dir.path(), 0);
        reserve_file
            .keep(Volume {
                free: 1 << 40,
                size: 1 << 40,
            })
            .unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
