//! Rule 5: the file of large values and packs. sled's row only points into it.
//!
//! sled writes a whole leaf again when it splits it, and after every ten changes. So it writes each byte about four
//! times, keeps it in its cache, and reads it again at the next start. The value log writes it once, and the kernel
//! caches it. The idea is WiscKey's (Lu et al., FAST 2016). Here free pages are used again, as in etcd's bbolt, so no
//! value has to be moved.

use super::io_error;
use super::pages::{Extent, PAGE_BYTES};
use crate::error::StoreError;
use bytes::Bytes;
use std::fs::File;
use std::io;
use std::ops::Range;
#[cfg(unix)]
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Its name in the directory of a database.
const FILE: &str = "values";

/// Where a value is, and its CRC-32C.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Pointer {
    pub(super) extent: Extent,
    pub(super) checksum: u32,
}

impl Pointer {
    pub(super) fn new(extent: Extent, value: &[u8]) -> Self {
        let checksum = crc32c::crc32c(value);
        Self { extent, checksum }
    }
}

/// Whether a read may wait for the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wait {
    Yes,
    No,
}

/// Fills the buffer from the kernel's cache. `Some(false)` if that lacks a part, and `None` if the file system cannot tell.
#[cfg(target_os = "linux")]
fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> Option<bool> {
    use rustix::io::{Errno, ReadWriteFlags, preadv2};
    let wanted = buffer.len();
    match preadv2(file, &mut [io::IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT) {
        Ok(read) => Some(read == wanted),
        Err(Errno::AGAIN) => Some(false),
        Err(_) => None,
    }
}

#[cfg(not(target_os = "linux"))]
fn read_cached(_: &File, _: &mut [u8], _: u64) -> Option<bool> {
    None
}

#[cfg(target_os = "linux")]
fn punch_hole(file: &File, bytes: &Range<u64>) -> io::Result<()> {
    use rustix::fs::{FallocateFlags, fallocate};
    let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    Ok(fallocate(file, hole, bytes.start, bytes.end - bytes.start)?)
}

#[cfg(not(target_os = "linux"))]
fn punch_hole(_: &File, _: &Range<u64>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(super) struct ValueLog {
    file: File,
    path: PathBuf,
}

impl ValueLog {
    /// Opens or creates it. The caller syncs the directory.
    pub(super) fn open(dir: &Path) -> Result<Self, StoreError> {
        let path = dir.join(FILE);
        let mut options = File::options();
        let file = options.read(true).write(true).create(true).truncate(false).open(&path);
        let file = file.map_err(io_error("open", &path))?;
        Ok(Self { file, path })
    }

    pub(super) fn len(&self) -> Result<u64, StoreError> {
        Ok(self.file.metadata().map_err(io_error("measure", &self.path))?.len())
    }

    /// Bytes that it takes on the volume: without holes.
    pub(super) fn size_on_disk(&self) -> Result<u64, StoreError> {
        let metadata = self.file.metadata().map_err(io_error("measure", &self.path))?;
        #[cfg(unix)]
        return Ok(metadata
            .len()
            .min(std::os::unix::fs::MetadataExt::blocks(&metadata) * 512));
        #[cfg(not(unix))]
        Ok(metadata.len())
    }

    /// Gives the space of free pages back to the file system. The file keeps its length.
    pub(super) fn punch_hole(&self, bytes: &Range<u64>) -> Result<(), StoreError> {
        punch_hole(&self.file, bytes).map_err(io_error("free a part of", &self.path))
    }

    pub(super) fn read(&self, Pointer { extent, checksum }: Pointer, wait: Wait) -> Result<Bytes, StoreError> {
        let mut value = vec![0; extent.len as usize];
        let read = match (read_cached(&self.file, &mut value, extent.offset), wait) {
            (Some(true), _) => Ok(()),
            (Some(false), Wait::No) => return Err(StoreError::WouldWait),
            (Some(false), Wait::Yes) | (None, _) => self.file.read_exact_at(&mut value, extent.offset),
        };
        let what = match read {
            Ok(()) if crc32c::crc32c(&value) == checksum => return Ok(value.into()),
            Ok(()) => "has a wrong checksum",
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => "is cut off",
            Err(error) => return Err(io_error("read", &self.path)(error)),
        };
        Err(self.damaged(format!("the value at byte {} {what}", extent.offset)))
    }

    /// Writes values into whole pages. Those that lie next to each other take one system call.
    pub(super) fn write(&self, values: &[(Extent, &Bytes)]) -> Result<(), StoreError> {
        for run in values.chunk_by(|(one, _), (next, _)| one.end() == next.offset) {
            let start = run[0].0.offset;
            let bytes = run[run.len() - 1].0.end().next_multiple_of(PAGE_BYTES) - start;
            let bytes = usize::try_from(bytes).expect("invariant: a batch fits in memory");
            let mut pages = Vec::with_capacity(bytes);
            run.iter().for_each(|(_, value)| pages.extend_from_slice(value));
            pages.resize(bytes, 0);
            let written = self.file.write_all_at(&pages, start);
            written.map_err(io_error("write", &self.path))?;
        }
        Ok(())
    }

    /// If this fails, no row may point to what was written since the last call.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.file.sync_data().map_err(io_error("sync", &self.path))
    }

    pub(super) fn damaged(&self, what: String) -> StoreError {
        let path = self.path.clone();
        StoreError::Damaged { path, what }
    }
}

/// The playground builds this crate for a system without files, and keeps its state in memory.
#[cfg(not(unix))]
trait FileExt {
    fn read_exact_at(&self, _: &mut [u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(not(unix))]
impl FileExt for File {}
