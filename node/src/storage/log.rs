//! Opens a volume's log.

use crate::config::Config;
use crate::storage::identity::Identity;
use althing_wal::inspect::Inspection;
use althing_wal::{Disk, Options, Recovered, StdDisk, Wal, WalError};
use std::io;
use std::path::Path;
use std::sync::Arc;

pub(super) fn open(config: &Config) -> Result<(Wal, Recovered), WalError> {
    check_present(&config.data_dir)?;
    let options = Options {
        segment_bytes: config.wal_segment_bytes,
    };
    let (mut wal, recovered) = Wal::open(Arc::new(StdDisk), &config.data_dir.join("wal"), options)?;
    wal.keep_watermark()?;
    if let Some(tail) = &recovered.truncated_tail {
        tracing::warn!(
            ?tail,
            "cut off an incomplete end of the log; nothing records that it was synced"
        );
    }
    Ok((wal, recovered))
}

/// What `open` would find.
pub(super) fn inspect(data_dir: &Path) -> io::Result<Inspection> {
    let mut found = althing_wal::inspect::inspect(&data_dir.join("wal"))?;
    if let Err(error) = check_present(data_dir) {
        found.problem = Some(error.to_string());
    }
    Ok(found)
}

/// The log is created before the identity, so a member of a cluster without any segment has lost its votes.
fn check_present(data_dir: &Path) -> Result<(), WalError> {
    let dir = data_dir.join("wal");
    let is_gone = match StdDisk.list(&dir) {
        Ok(names) => !names.iter().any(|name| name.ends_with(".wal")),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    };
    if is_gone && matches!(Identity::peek(data_dir), Ok(Some((_, _, Some(_))))) {
        return Err(WalError::Corrupt {
            file: dir,
            offset: 0,
            what: "all segments are missing".to_owned(),
        });
    }
    Ok(())
}
