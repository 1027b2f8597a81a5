//! A file beside the segments that says how far the log reaches at least.
//!
//! ```text
//! watermark := oldest u64 | newest u64 | newest_bytes u64 | durable_seq u64 | crc32c u32
//! ```
//!
//! Segments cannot show that their own end is gone: a truncated, zeroed or stale tail looks like a write that never happened. The
//! watermark is written after each sync, so it never claims too much. It is synced only when the set of segments changes and at a
//! stop, so it may lag after a power failure. A log without a readable watermark is judged by its segments alone.

use crate::disk::{Disk, File};
use crate::error::WalError;
use crate::segment::{io_error, segment_name};
use bytes::Buf;
use std::io;
use std::path::{Path, PathBuf};

pub(crate) const WATERMARK_FILE: &str = "watermark";
const FIELDS_BYTES: usize = 32;
pub(crate) const WATERMARK_BYTES: usize = FIELDS_BYTES + 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Watermark {
    /// No segment from this one on has been freed.
    pub(crate) oldest: u64,
    pub(crate) newest: u64,
    pub(crate) newest_bytes: u64,
    pub(crate) durable_seq: u64,
}

impl Watermark {
    fn encode(self) -> [u8; WATERMARK_BYTES] {
        let mut out = [0; WATERMARK_BYTES];
        let fields = [self.oldest, self.newest, self.newest_bytes, self.durable_seq].map(u64::to_le_bytes);
        out[..FIELDS_BYTES].copy_from_slice(fields.as_flattened());
        out[FIELDS_BYTES..].copy_from_slice(&crc32c::crc32c(fields.as_flattened()).to_le_bytes());
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut fields, mut crc) = bytes.get(..WATERMARK_BYTES)?.split_at(FIELDS_BYTES);
        (crc32c::crc32c(fields) == crc.get_u32_le()).then(|| Self {
            oldest: fields.get_u64_le(),
            newest: fields.get_u64_le(),
            newest_bytes: fields.get_u64_le(),
            durable_seq: fields.get_u64_le(),
        })
    }

    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, WalError> {
        let path = dir.join(WATERMARK_FILE);
        let mut bytes = [0; WATERMARK_BYTES];
        match disk
            .open(&path, false)
            .and_then(|file| file.read_exact_at(&mut bytes, 0))
        {
            Ok(()) => Ok(Self::decode(&bytes)),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => Ok(None),
            Err(error) => Err(io_error("read", &path)(error)),
        }
    }

    /// Refuses a log that falls short. It has these `segments` (number and size, without gaps), and ends before record `next_seq`, at
    /// byte `end` of the last one.
    pub(crate) fn check(self, dir: &Path, segments: &[(u64, u64)], next_seq: u64, end: usize) -> Result<(), WalError> {
        let corrupt = |number, offset, what| {
            let file = dir.join(segment_name(number));
            Err(WalError::Corrupt { file, offset, what })
        };
        let missing = |number| corrupt(number, 0, "the segment is missing".to_owned());
        let Some(&(last, bytes)) = segments.last().filter(|(last, _)| *last >= self.newest) else {
            return missing(self.newest);
        };
        if segments[0].0 > self.oldest {
            return missing(self.oldest);
        }
        if last == self.newest && bytes < self.newest_bytes {
            return corrupt(
                last,
                bytes,
                format!("the file is truncated: it had {} bytes", self.newest_bytes),
            );
        }
        if next_seq <= self.durable_seq {
            let what = format!(
                "record {next_seq} is damaged or gone, and the log was synced up to record {}",
                self.durable_seq
            );
            return corrupt(last, end as u64, what);
        }
        Ok(())
    }
}

/// Overwritten in place, so that it needs no space on a full volume.
pub(crate) struct WatermarkFile {
    path: PathBuf,
    file: Box<dyn File>,
}

impl WatermarkFile {
    pub(crate) fn open(disk: &dyn Disk, dir: &Path) -> Result<Self, WalError> {
        let path = dir.join(WATERMARK_FILE);
        let file = match disk.open(&path, false) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => disk.open(&path, true),
            opened => opened,
        };
        let file = file.map_err(io_error("open", &path))?;
        disk.sync_dir(dir).map_err(io_error("sync", dir))?;
        Ok(Self { path, file })
    }

    pub(crate) fn write(&mut self, watermark: Watermark) -> Result<(), WalError> {
        let written = self.file.write_all_at(&watermark.encode(), 0);
        written.map_err(|error| io_error("write", &self.path)(error))
    }

    pub(crate) fn sync(&mut self) -> Result<(), WalError> {
        self.file.sync_data().map_err(io_error("sync", &self.path))
    }
}
