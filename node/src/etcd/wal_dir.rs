//! `--wal-dir`: `DATA/wal` is a symbolic link, so that every tool finds the log without the flag.

use crate::storage::etcd_guard::holds_files;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::Path;

/// Links a new volume's log into `wal_dir`. Returns whether the log is there.
pub(super) fn link(data_dir: &Path, wal_dir: &Path) -> io::Result<bool> {
    let (data_dir, wal_dir) = (std::path::absolute(data_dir)?, std::path::absolute(wal_dir)?);
    // Beside etcd's segments, not among them.
    let (link, target) = (data_dir.join("wal"), wal_dir.join("althing"));
    if wal_dir.starts_with(data_dir.join("member")) || wal_dir.starts_with(&link) {
        return Ok(wal_dir == link);
    }
    if link.symlink_metadata().is_ok() {
        return Ok(fs::read_link(&link).is_ok_and(|linked| linked == target));
    }
    if holds_files(&target) {
        return Err(io::Error::other(format!(
            "{} has the log of another data directory; if that is gone for good, delete the log too",
            target.display()
        )));
    }
    DirBuilder::new().recursive(true).mode(0o700).create(&target)?;
    File::open(wal_dir)?.sync_all()?;
    symlink(target, link)?;
    File::open(data_dir)?.sync_all()?;
    Ok(true)
}
