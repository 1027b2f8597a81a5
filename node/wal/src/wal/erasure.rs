//! Rids the log's files of all entries that are no longer live.
//!
//! A segment that is used again keeps its old bytes beyond the new ones. So the spares are deleted, the log goes on in a segment of
//! zeros, and the earlier ones are deleted once their live entries are copied. A restart forgets an erasure.

use super::Wal;
use super::space::PREPARE_BYTES;
use crate::error::WalError;
use crate::segment::io_error;

impl Wal {
    /// Dooms all present segments. Entries that are kept for other members put the end off, until those have them.
    ///
    /// # Errors
    /// Any failure is final.
    pub fn begin_erasure(&mut self) -> Result<(), WalError> {
        self.check_usable()?;
        self.erased_through = self.active_segment();
        while let Some(spare) = self.spares.pop() {
            let removed = self.disk.remove(&spare).map_err(io_error("remove", &spare));
            self.latch(removed)?;
        }
        Ok(())
    }

    /// Whether doomed segments are left.
    #[must_use]
    pub fn is_erasing(&self) -> bool {
        self.oldest_segment() <= self.erased_through
    }

    /// Does some milliseconds of an erasure. Returns whether the next step can do more at once.
    ///
    /// # Errors
    /// `NoSpace` if the volume has no room for a new segment. Any other failure is final.
    pub fn erase_some(&mut self) -> Result<bool, WalError> {
        self.check_usable()?;
        if self.active_segment() > self.erased_through {
            self.may_rewrite = true;
            self.sync()?;
            return Ok(self.garbage);
        }
        let stepped = if self.spares.is_empty() {
            self.fill(PREPARE_BYTES)
        } else {
            self.roll().and_then(|()| {
                self.push_states();
                self.write_batch()
            })
        };
        self.latch(stepped).map(|()| true)
    }
}
