//! Rule 5: the file of large values and packs. sled's row only points into it.
//!
//! sled writes a whole leaf again when it splits it, and after every ten changes. So it writes each byte about four
//! times, keeps it in its cache, and reads it again at the next start. The value log writes it once, and the kernel
//! caches it. The idea is WiscKey's (Lu et al., FAST 2016). Here free pages are used again, as in etcd's bbolt, so few
//! values have to be moved.

use super::io_error;
use super::pages::{Extent, PAGE_BYTES};
use super::value_file::{self, ValueFile};
use crate::error::StoreError;
use bytes::Bytes;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Its name in the directory of a database.
const FILE: &str = "values";

/// The error of a bad sector.
const EIO: i32 = 5;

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
    /// Yes, and it has the values around its own loaded too: a list will need them.
    Prefetching,
    No,
}

/// A longer value's place is compared with the file before memory is taken for it. Others save that system call.
const TRUSTED_BYTES_MAX: u32 = 1 << 20;

pub(super) struct ValueLog {
    file: Arc<dyn ValueFile>,
    path: PathBuf,
    /// Whether `path` names the file.
    is_named: bool,
}

impl ValueLog {
    /// Opens or creates it. The caller syncs the directory.
    pub(super) fn open(dir: &Path) -> Result<Self, StoreError> {
        let path = dir.join(FILE);
        let file = value_file::open(&path).map_err(io_error("open", &path))?;
        Ok(Self {
            file,
            path,
            is_named: true,
        })
    }

    /// One in a file that is not in the directory.
    pub(super) fn in_file(dir: &Path, file: Arc<dyn ValueFile>) -> Self {
        let path = dir.join(FILE);
        Self {
            file,
            path,
            is_named: false,
        }
    }

    /// The same file, as that of another database. The caller syncs the directory.
    pub(super) fn link_into(&self, dir: &Path) -> Result<Self, StoreError> {
        let mut linked = Self::in_file(dir, Arc::clone(&self.file));
        if self.is_named {
            std::fs::hard_link(&self.path, &linked.path).map_err(io_error("link", &linked.path))?;
            linked.is_named = true;
        }
        Ok(linked)
    }

    pub(super) fn len(&self) -> Result<u64, StoreError> {
        self.file.size().map_err(io_error("measure", &self.path))
    }

    pub(super) fn size_on_disk(&self) -> Result<u64, StoreError> {
        self.file.size_on_disk().map_err(io_error("measure", &self.path))
    }

    /// Gives the space of free pages back to the file system. The file keeps its length.
    pub(super) fn punch_hole(&self, bytes: &Range<u64>) -> Result<(), StoreError> {
        self.file
            .punch_hole(bytes)
            .map_err(io_error("free a part of", &self.path))
    }

    /// Makes these bytes zeros. Whole pages among them become holes.
    pub(super) fn erase(&self, bytes: &Range<u64>) -> Result<(), StoreError> {
        let zeros = [0; PAGE_BYTES as usize];
        match usize::try_from(bytes.end - bytes.start)
            .ok()
            .filter(|len| *len < zeros.len())
        {
            Some(len) => self
                .file
                .write_all_at(&zeros[..len], bytes.start)
                .map_err(io_error("write", &self.path)),
            None => self.punch_hole(bytes),
        }
    }

    pub(super) fn read(&self, Pointer { extent, checksum }: Pointer, wait: Wait) -> Result<Bytes, StoreError> {
        if extent.len > TRUSTED_BYTES_MAX && extent.end() > self.len()? {
            return Err(self.damaged(format!("the value at byte {} is cut off", extent.offset)));
        }
        let mut value = vec![0; extent.len as usize];
        let read = match (self.file.read_cached(&mut value, extent.offset), wait) {
            (Some(true), _) => Ok(()),
            (Some(false), Wait::No) => return Err(StoreError::WouldWait),
            (Some(false), Wait::Yes | Wait::Prefetching) | (None, _) => {
                self.file.read_exact_at(&mut value, extent.offset)
            }
        };
        let what = match read {
            Ok(()) if crc32c::crc32c(&value) == checksum => return Ok(value.into()),
            Ok(()) => "has a wrong checksum",
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => "is cut off",
            Err(error) if error.raw_os_error() == Some(EIO) => "cannot be read from the disk",
            Err(error) => return Err(io_error("read", &self.path)(error)),
        };
        Err(self.damaged(format!("the value at byte {} {what}", extent.offset)))
    }

    pub(super) fn prefetch(&self, bytes: &Range<u64>) {
        self.file.prefetch(bytes);
    }

    /// The bytes at a value's place, whatever their checksum; none if they cannot be read.
    pub(super) fn read_unchecked(&self, extent: Extent) -> Bytes {
        if !self.len().is_ok_and(|len| extent.end() <= len) {
            return Bytes::new();
        }
        let mut value = vec![0; extent.len as usize];
        let read = self.file.read_exact_at(&mut value, extent.offset);
        read.map_or_else(|_| Bytes::new(), |()| value.into())
    }

    /// Writes values, which are ordered by offset, into whole pages. Adjacent pages take one system call.
    pub(super) fn write(&self, values: &[(Extent, &Bytes)]) -> Result<(), StoreError> {
        for run in values.chunk_by(|(one, _), (next, _)| next.offset <= one.end().next_multiple_of(PAGE_BYTES)) {
            let start = run[0].0.offset;
            let position = |offset: u64| usize::try_from(offset - start).expect("invariant: a batch fits in memory");
            let bytes = position(run[run.len() - 1].0.end().next_multiple_of(PAGE_BYTES));
            let mut pages = Vec::with_capacity(bytes);
            for (extent, value) in run {
                pages.resize(position(extent.offset), 0);
                pages.extend_from_slice(value);
            }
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
