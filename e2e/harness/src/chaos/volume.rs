//! A small file system for each member, so that one member's disk can be full while the others' are not.
//!
//! The file systems are mounted in a mount namespace that is held by a process of its own. When the test ends, however
//! it ends, so does that process, and the kernel unmounts them.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use super::fault::Fill;
use crate::background::bound;
use crate::command::start_error;
use crate::error::{Error, Result};
use crate::host;
use crate::process::path_outside;

/// Size of a volume in bytes: enough for the log and state of some minutes, and small enough for five of them in
/// memory.
pub(super) const VOLUME_BYTES: u64 = 192 << 20;
/// Free bytes below which members refuse writes. The default would be two thirds of such a volume.
pub(super) const RESERVE_BYTES: u64 = 16 << 20;
/// The file that fills a volume.
const FILLER: &str = "filler";
/// Bytes per write, and so the precision of the filling.
const CHUNK: usize = 64 << 10;

/// The mount namespace with the volumes.
#[derive(Debug)]
pub struct Volumes {
    holder: Child,
}

impl Drop for Volumes {
    fn drop(&mut self) {
        drop(self.holder.kill());
        drop(self.holder.wait());
    }
}

/// Whether this process may create volumes.
pub(super) fn available() -> bool {
    cfg!(target_os = "linux") && host::is_root()
}

impl Volumes {
    /// Mounts a volume of so many bytes on each of the folders.
    ///
    /// # Errors
    /// The process lacks the rights.
    pub fn mount(folders: &[PathBuf], bytes: u64) -> Result<Self> {
        let script: String = folders
            .iter()
            .map(|folder| {
                format!(
                    "mount -t tmpfs -o size={bytes} althing-chaos '{}' && ",
                    folder.display()
                )
            })
            .collect();
        let mut command = bound();
        command
            .args(["unshare", "--mount", "--propagation", "private"])
            .args(["sh", "-c", &format!("{script} echo mounted && exec sleep infinity")])
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        let mut holder = command.spawn().map_err(|source| start_error(&command, source))?;
        let mut word = [0; 7];
        let mut stdout = holder.stdout.take().expect("invariant: stdout was piped above");
        let volumes = Self { holder };
        stdout.read_exact(&mut word).map_err(|_| {
            Error::refused(
                "the volumes cannot be mounted",
                "run with --without-volumes, or as root of this machine",
            )
        })?;
        Ok(volumes)
    }

    /// What stands before a command that runs in the namespace. `nsenter` executes it in place, so it keeps the child's pid.
    pub fn enter(&self) -> [String; 2] {
        [
            "nsenter".to_owned(),
            format!("--mount=/proc/{}/ns/mnt", self.holder.id()),
        ]
    }

    /// The path of the same folder outside the namespace.
    pub fn see(&self, folder: &Path) -> PathBuf {
        path_outside(self.holder.id(), folder)
    }

    /// Fills the volume with a file.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn fill(&self, folder: &Path, fill: Fill) -> Result<()> {
        let folder = self.see(folder);
        let path = folder.join(FILLER);
        let mut filler = File::options()
            .create(true)
            .append(true)
            .open(&path)
            .map_err(Error::io("create", &path))?;
        let chunk = [0; CHUNK];
        let free = match fill {
            Fill::Full => 0,
            Fill::BelowReserve => RESERVE_BYTES / 2,
        };
        while free == 0 || free_bytes(&folder)? > free {
            match filler.write(&chunk) {
                Ok(1..) => {}
                Ok(0) => break,
                Err(error) if error.kind() == std::io::ErrorKind::StorageFull => break,
                Err(error) => return Err(Error::io("fill", &path)(error)),
            }
        }
        Ok(())
    }

    /// Deletes the file that fills the volume.
    ///
    /// # Errors
    /// The file cannot be removed.
    pub(super) fn free(&self, folder: &Path) -> Result<()> {
        let path = self.see(folder).join(FILLER);
        fs::remove_file(&path).map_err(Error::io("remove", &path))
    }
}

fn free_bytes(folder: &Path) -> Result<u64> {
    let stat = rustix::fs::statvfs(folder).map_err(|errno| Error::io("look at", folder)(errno.into()))?;
    Ok(stat.f_bavail * stat.f_frsize)
}
