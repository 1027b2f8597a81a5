//! The file of the value log: an interface that a simulated disk can implement, and the real one.

use std::io;
use std::ops::Range;
#[cfg(unix)]
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

/// A write is durable after `sync_data`; before that, a crash may keep any part of it. Errors are those of the operating system.
pub trait ValueFile: Send + Sync {
    /// Its length in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Bytes that it takes on the volume: without holes.
    fn size_on_disk(&self) -> io::Result<u64> {
        self.size()
    }

    /// Fails with `UnexpectedEof` if the file ends before the buffer is full.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;

    /// Fills the buffer from the kernel's cache. `Some(false)` if that lacks a part, and `None` if the file system cannot tell.
    fn read_cached(&self, _buffer: &mut [u8], _offset: u64) -> Option<bool> {
        None
    }

    /// Asks the kernel to load these bytes into its cache, and does not wait for that.
    fn prefetch(&self, _bytes: &Range<u64>) {}

    /// Extends the file if needed.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// After a failure it is unknown what is durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Frees the space of these bytes, which then read as zeros.
    fn punch_hole(&self, _bytes: &Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(unix)]
pub(super) fn open(path: &Path) -> io::Result<Arc<dyn ValueFile>> {
    let file = std::fs::File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    Ok(Arc::new(StdValueFile(file)))
}

/// The playground builds this crate for a system without files, and keeps its state in memory.
#[cfg(not(unix))]
pub(super) fn open(_: &Path) -> io::Result<Arc<dyn ValueFile>> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(unix)]
struct StdValueFile(std::fs::File);

#[cfg(unix)]
impl ValueFile for StdValueFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn size_on_disk(&self) -> io::Result<u64> {
        let metadata = self.0.metadata()?;
        Ok(metadata.len().min(metadata.blocks() * 512))
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    #[cfg(target_os = "linux")]
    fn read_cached(&self, buffer: &mut [u8], offset: u64) -> Option<bool> {
        use rustix::io::{Errno, ReadWriteFlags, preadv2};
        let wanted = buffer.len();
        match preadv2(
            &self.0,
            &mut [io::IoSliceMut::new(buffer)],
            offset,
            ReadWriteFlags::NOWAIT,
        ) {
            Ok(read) => Some(read == wanted),
            Err(Errno::AGAIN) => Some(false),
            Err(_) => None,
        }
    }

    #[cfg(target_os = "linux")]
    fn prefetch(&self, bytes: &Range<u64>) {
        use rustix::fs::{Advice, fadvise};
        let len = std::num::NonZero::new(bytes.end - bytes.start);
        // A read that follows reports what is wrong.
        let _ = fadvise(&self.0, bytes.start, len, Advice::WillNeed);
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    #[cfg(target_os = "linux")]
    fn punch_hole(&self, bytes: &Range<u64>) -> io::Result<()> {
        use rustix::fs::{FallocateFlags, fallocate};
        let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        Ok(fallocate(&self.0, hole, bytes.start, bytes.end - bytes.start)?)
    }
}
