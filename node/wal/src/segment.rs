//! Segments as files: names, reading, creating, cleaning of a tail.

use crate::disk::{Disk, File};
use crate::error::WalError;
use crate::record::{SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::wal::SEGMENT_BYTES_MAX;
use althing_raft::mark::Mark;
use bytes::Bytes;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Block size for filling new segments with zeros, and for finding the dirty parts of a tail.
const BLOCK_BYTES: usize = 64 << 10;
/// The page of the kernel's cache, and the block of most file systems.
const PAGE_BYTES: u64 = 4 << 10;

/// Up to where a batch at these offsets is written, with zeros behind it: to the end of its last page, if it is the first batch
/// there. Before the kernel changes a part of a page that its cache lacks, it reads the page from the disk, and a put would wait for that.
pub(crate) fn padded_end(batch: Range<u64>, segment_bytes: u64) -> u64 {
    if batch.end > batch.start.next_multiple_of(PAGE_BYTES) {
        batch.end.next_multiple_of(PAGE_BYTES).min(segment_bytes)
    } else {
        batch.end
    }
}

pub(crate) fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> WalError {
    let path = path.to_owned();
    move |source| WalError::Io { action, path, source }
}

pub(crate) fn segment_name(number: u64) -> String {
    format!("{number:016x}.wal")
}

pub(crate) fn parse_segment_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".wal").filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}

pub(crate) fn read_header(disk: &dyn Disk, path: &Path) -> Result<Bytes, WalError> {
    let file = disk.open(path, false).map_err(io_error("open", path))?;
    let len = file
        .len()
        .map_err(io_error("measure", path))?
        .min(SEGMENT_HEADER_BYTES as u64);
    let mut bytes = vec![0; usize::try_from(len).expect("invariant: a header is small")];
    file.read_exact_at(&mut bytes, 0).map_err(io_error("read", path))?;
    Ok(bytes.into())
}

/// Refuses a file that is longer than any segment, before it is read into memory.
pub(crate) fn check_len(path: &Path, len: u64) -> Result<(), WalError> {
    if len <= SEGMENT_BYTES_MAX {
        return Ok(());
    }
    Err(WalError::Corrupt {
        file: path.to_owned(),
        offset: SEGMENT_BYTES_MAX,
        what: format!("the segment has {len} bytes, more than any segment"),
    })
}

pub(crate) fn read_segment(
    disk: &dyn Disk,
    dir: &Path,
    number: u64,
) -> Result<(PathBuf, Box<dyn File>, Bytes), WalError> {
    let path = dir.join(segment_name(number));
    let file = disk.open(&path, false).map_err(io_error("open", &path))?;
    let len = file.len().map_err(io_error("measure", &path))?;
    check_len(&path, len)?;
    let mut bytes = vec![0; usize::try_from(len).expect("invariant: at most SEGMENT_BYTES_MAX")];
    file.read_exact_at(&mut bytes, 0).map_err(io_error("read", &path))?;
    Ok((path, file, bytes.into()))
}

/// Makes the end of the log on disk equal to what was recovered.
///
/// What was recovered may have been in memory only. If a sync of it failed before this process started, the data is
/// still in the page cache. But Linux takes it for written, and the next sync succeeds without it. So the `unsynced`
/// range, which the log itself does not report as synced, is written again: a few batches. Everything after it is set
/// to zero, so that a record after a lost one can never become valid through a later batch.
pub(crate) fn settle_tail(file: &mut dyn File, bytes: &[u8], unsynced: Range<usize>) -> io::Result<()> {
    file.write_all_at(&bytes[unsynced.clone()], unsynced.start as u64)?;
    let blocks = (unsynced.end..bytes.len()).step_by(BLOCK_BYTES);
    let blocks = blocks.map(|at| (at as u64, &bytes[at..bytes.len().min(at + BLOCK_BYTES)]));
    let torn: Vec<_> = blocks
        .filter(|(_, block)| block.iter().any(|byte| *byte != 0))
        .collect();
    let zeros = [0; BLOCK_BYTES];
    let cleaned = torn
        .iter()
        .try_for_each(|(at, block)| file.write_all_at(&zeros[..block.len()], *at))
        .and_then(|()| file.sync_data());
    cleaned.inspect_err(|_| {
        // The disk may still have the old tail, and the next start must see it. If this write fails too, the next start
        // sees zeros.
        for (at, block) in &torn {
            let _ = file.write_all_at(block, *at);
        }
    })
}

/// A file that is being filled with zeros, to become a segment. The zeros are written instead of leaving a hole: a
/// later fdatasync then has no metadata to commit and cannot run out of space.
pub(crate) struct Filling {
    pub(crate) path: PathBuf,
    file: Box<dyn File>,
    /// Bytes filled so far.
    pub(crate) at: u64,
}

impl Filling {
    pub(crate) fn begin(disk: &dyn Disk, path: PathBuf) -> Result<Self, WalError> {
        let file = disk.open(&path, true).map_err(io_error("create", &path))?;
        Ok(Self { path, file, at: 0 })
    }

    /// Adds up to `bytes` zeros and syncs them: a file system that allocates late notices only then that it is full.
    /// Returns `true` once the file has `whole` bytes.
    pub(crate) fn fill(&mut self, bytes: u64, whole: u64) -> Result<bool, WalError> {
        let zeros = vec![0; BLOCK_BYTES];
        let end = self.at.saturating_add(bytes).min(whole);
        while self.at < end {
            let len = usize::try_from((end - self.at).min(BLOCK_BYTES as u64)).expect("invariant: at most a block");
            self.file
                .write_all_at(&zeros[..len], self.at)
                .map_err(io_error("fill", &self.path))?;
            self.at += len as u64;
        }
        self.file.sync_data().map_err(io_error("sync", &self.path))?;
        Ok(self.at == whole)
    }
}

/// Creates a segment under another name and renames it when it is complete and durable, so that its header is never
/// torn.
pub(crate) fn create_segment(
    disk: &dyn Disk,
    dir: &Path,
    header: SegmentHeader,
    bytes: u64,
    spare: Option<PathBuf>,
) -> Result<Box<dyn File>, WalError> {
    let path = dir.join(segment_name(header.number));
    let (from, mut file) = match spare {
        Some(spare) => {
            Mark::SegmentRecycled.hit();
            let file = disk.open(&spare, false).map_err(io_error("open", &spare))?;
            (spare, file)
        }
        None => {
            let mut filling = Filling::begin(disk, dir.join(format!("{:016x}.new", header.number)))?;
            filling.fill(bytes, bytes)?;
            (filling.path, filling.file)
        }
    };
    file.write_all_at(&header.encode(), 0)
        .map_err(io_error("write", &from))?;
    file.sync_data().map_err(io_error("sync", &from))?;
    disk.rename(&from, &path).map_err(io_error("rename", &from))?;
    disk.sync_dir(dir).map_err(io_error("sync", dir))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file whose write number `fails` fails.
    struct Failing {
        content: Vec<u8>,
        writes: u32,
        fails: u32,
    }

    impl File for Failing {
        fn len(&self) -> io::Result<u64> {
            Ok(self.content.len() as u64)
        }

        fn read_exact_at(&self, _buf: &mut [u8], _offset: u64) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn write_all_at(&mut self, buf: &[u8], offset: u64) -> io::Result<()> {
            self.writes += 1;
            if self.writes == self.fails {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let at = usize::try_from(offset).unwrap();
            self.content[at..at + buf.len()].copy_from_slice(buf);
            Ok(())
        }

        fn sync_data(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn the_first_batch_in_a_page_fills_it_and_none_makes_the_segment_longer() {
        for (batch, end) in [
            (64..200, 200),
            (200..4_096, 4_096),
            (4_000..4_104, 8_192),
            (4_096..4_200, 8_192),
            (4_200..4_400, 4_400),
            (64..8_200, 10_000),
        ] {
            assert_eq!(padded_end(batch.clone(), 10_000), end, "{batch:?}");
        }
    }

    #[test]
    fn a_torn_tail_whose_removal_fails_halfway_is_seen_whole_by_the_next_start() {
        let bytes = vec![7; 3 * BLOCK_BYTES];
        // The first write repeats what was not synced; after it, there is one for each block of the tail.
        for fails in 1..=4 {
            let mut file = Failing {
                content: bytes.clone(),
                writes: 0,
                fails,
            };
            assert!(settle_tail(&mut file, &bytes, 0..8).is_err());
            assert!(file.content == bytes, "write {fails}");
        }
    }
}
