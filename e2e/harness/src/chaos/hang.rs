//! Makes the disk or the name server of a process hang, by a small library (`hang.c`) that is loaded into it. Calls
//! then neither succeed nor fail. The same library lets its time of day jump.

use std::fs::{self, File};
use std::io::{Seek, SeekFrom, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::error::{Error, Result};
use crate::preload;

const SOURCE: &str = include_str!("hang.c");

/// What the library changes. The value is the byte's index in the switch file.
#[derive(Debug, Clone, Copy)]
pub enum What {
    /// The disk: it hangs unless the byte is 0.
    Disk = 0,
    /// The name server: the same.
    Names = 1,
    /// The time of day: the byte says by how many times ten seconds it is ahead, as an `i8`.
    TimeOfDay = 2,
    /// The files of the state store alone, as [`What::Disk`]. The log goes on.
    Store = 3,
}

/// The compiled library.
#[derive(Debug, Clone)]
pub struct Hanging {
    library: PathBuf,
}

impl Hanging {
    /// Compiles the library into `folder`.
    ///
    /// # Errors
    /// There is no C compiler.
    pub fn compile(folder: &Path) -> Result<Self> {
        Ok(Self {
            library: preload::compile(folder, "hang", SOURCE)?,
        })
    }

    /// Makes the program of `command` obey the file `switch`. Its disk does not hang at first; its name server may hang
    /// already.
    ///
    /// # Errors
    /// The switch file cannot be written.
    pub fn apply(&self, command: &mut Command, switch: &Path) -> Result<()> {
        if !switch.exists() {
            fs::write(switch, [0; 4]).map_err(Error::io("write", switch))?;
        }
        set(switch, What::Disk, 0)?;
        preload::add(command, &self.library);
        command.env("CHAOS_HANG", switch);
        Ok(())
    }
}

/// Sets a byte of the switch file.
///
/// # Errors
/// The switch file cannot be written.
pub fn set(switch: &Path, what: What, value: u8) -> Result<()> {
    // The file is never truncated, because the process has mapped it. `write` is not among the calls that hang.
    let write = || {
        let mut file = File::options().write(true).open(switch)?;
        file.seek(SeekFrom::Start(what as u64))?;
        file.write_all(&[value])
    };
    write().map_err(Error::io("write", switch))
}

/// The name by which such a process can look up an address, with the port.
pub(super) fn name_of(address: SocketAddr) -> String {
    format!("at-{}:{}", address.ip().to_string().replace('.', "-"), address.port())
}

#[cfg(test)]
mod tests {
    use std::net::ToSocketAddrs;
    use std::os::unix::fs::FileExt;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::{Duration, SystemTime};

    use super::*;
    use crate::command::run;

    /// Far longer than each operation takes if nothing hangs.
    const HANGS: Duration = Duration::from_millis(500);

    /// Not a separate test: the test below runs it in a process with the library.
    #[test]
    #[ignore = "run by the test below"]
    fn helper_process_that_reads_writes_and_looks_up() {
        let switch = std::env::var_os("CHAOS_HANG").unwrap();
        let file = tempfile::tempfile().unwrap();
        let address: SocketAddr = "127.1.2.3:2380".parse().unwrap();
        let write = || {
            file.write_all_at(b"x", 0).unwrap();
            file.sync_data().unwrap();
        };
        let read = || file.read_exact_at(&mut [0], 0).unwrap();
        let look_up = || {
            let found: Vec<_> = name_of(address).to_socket_addrs().unwrap().collect();
            assert_eq!(found, [address]);
        };
        let works: [(What, &dyn Fn()); 3] = [(What::Disk, &write), (What::Disk, &read), (What::Names, &look_up)];
        for (what, work) in works {
            work();
            set(Path::new(&switch), what, 1).unwrap();
            let answers = AtomicBool::new(false);
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    std::thread::sleep(HANGS);
                    answers.store(true, Ordering::SeqCst);
                    set(Path::new(&switch), what, 0).unwrap();
                });
                work();
                assert!(answers.load(Ordering::SeqCst), "{what:?} did not hang");
            });
            println!("{what:?} hung");
        }
        let before = SystemTime::now();
        set(Path::new(&switch), What::TimeOfDay, 6).unwrap();
        let jumped = SystemTime::now().duration_since(before).unwrap();
        assert!((60..120).contains(&jumped.as_secs()), "{jumped:?}");
    }

    #[test]
    fn what_a_process_asks_of_disk_and_names_waits_for_as_long_as_they_hang_and_then_succeeds() {
        let folder = tempfile::tempdir().unwrap();
        let hanging = Hanging::compile(folder.path()).unwrap();
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([
            "--exact",
            "chaos::hang::tests::helper_process_that_reads_writes_and_looks_up",
            "--ignored",
            "--nocapture",
        ]);
        hanging.apply(&mut command, &folder.path().join("switch")).unwrap();
        let printed = run(&mut command).unwrap();
        assert_eq!(printed.matches(" hung").count(), 3, "{printed}");
    }
}
