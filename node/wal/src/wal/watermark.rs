//! Keeps the watermark up to date.

use super::Wal;
use crate::error::WalError;
use crate::watermark::{Watermark, WatermarkFile};

impl Wal {
    /// Records from now on how far the log reaches, in a file of its own, so that [`Wal::open`] can tell a lost end or a missing
    /// segment from a torn write. Costs one small write per sync. A log that has a watermark keeps it up to date unasked.
    ///
    /// # Errors
    /// If the disk fails or is full.
    pub fn keep_watermark(&mut self) -> Result<(), WalError> {
        if self.watermark.is_some() {
            return Ok(());
        }
        self.watermark = Some(WatermarkFile::open(&*self.disk, &self.dir)?);
        self.sync_watermark(self.oldest_segment())
    }

    /// Closes the log, and makes its watermark durable.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn close(mut self) -> Result<(), WalError> {
        self.check_usable()?;
        self.sync_watermark(self.oldest_segment())
    }

    pub(super) fn oldest_segment(&self) -> u64 {
        self.segments[0].0
    }

    pub(super) fn write_watermark(&mut self, oldest: u64) -> Result<(), WalError> {
        let watermark = Watermark {
            oldest,
            newest: self.active_segment(),
            newest_bytes: self.active_bytes(),
            durable_seq: self.durable_seq,
        };
        self.watermark.as_mut().map_or(Ok(()), |file| file.write(watermark))
    }

    /// After this, segments before `oldest` may be freed.
    pub(super) fn sync_watermark(&mut self, oldest: u64) -> Result<(), WalError> {
        self.write_watermark(oldest)?;
        self.watermark.as_mut().map_or(Ok(()), WatermarkFile::sync)
    }
}
