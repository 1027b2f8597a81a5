//! Replaces a small file so that a crash leaves the old one or the new one.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Durable once it returns. One writer at a time.
pub(crate) fn replace(path: &Path, contents: &[u8]) -> io::Result<()> {
    replace_with_mode(path, contents, 0o666)
}

/// As [`replace`], with these permissions before the umask.
pub(crate) fn replace_with_mode(path: &Path, contents: &[u8], mode: u32) -> io::Result<()> {
    let mut aside = path.as_os_str().to_owned();
    aside.push(".new");
    let mut file = File::options()
        .create(true)
        .truncate(true)
        .write(true)
        .mode(mode)
        .open(&aside)?;
    file.write_all(contents)?;
    file.sync_all()?;
    fs::rename(aside, path)?;
    File::open(path.parent().expect("invariant: the file lies in the volume"))?.sync_all()
}
