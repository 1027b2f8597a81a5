//! Makes the syncs of a process slower, by a small library (`disk.c`) that is loaded into it.
//!
//! A device-mapper target with a delay would slow down the kernel's own writes too, but needs root and a volume of its
//! own.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use althing_harness::error::Result;
use althing_harness::preload;

const SOURCE: &str = include_str!("disk.c");

/// The compiled library, and the delay that it adds to each sync.
#[derive(Clone, Debug)]
pub(super) struct SlowDisk {
    library: PathBuf,
    delay: Duration,
}

impl SlowDisk {
    /// Compiles the library into `folder`.
    ///
    /// # Errors
    /// There is no C compiler.
    pub(super) fn compile(folder: &Path, delay: Duration) -> Result<Self> {
        Ok(Self {
            library: preload::compile(folder, "disk", SOURCE)?,
            delay,
        })
    }

    /// Adds the delay to the program of `command` and to the processes that it starts.
    pub(super) fn apply(&self, command: &mut Command) {
        preload::add(command, &self.library);
        command.env("BENCH_SYNC_DELAY_US", self.delay.as_micros().to_string());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use althing_harness::command::run;

    /// Not a separate test: the test below runs it in a process with a slow disk.
    #[test]
    #[ignore = "run by the test below"]
    fn helper_process_that_syncs() {
        let file = tempfile::tempfile().unwrap();
        let begun = Instant::now();
        file.sync_data().unwrap();
        file.sync_all().unwrap();
        println!("{} ms", begun.elapsed().as_millis());
    }

    #[test]
    fn each_sync_of_a_process_takes_so_much_longer() {
        let folder = tempfile::tempdir().unwrap();
        let disk = SlowDisk::compile(folder.path(), Duration::from_millis(200)).unwrap();
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([
            "--exact",
            "disk::tests::helper_process_that_syncs",
            "--ignored",
            "--nocapture",
        ]);
        disk.apply(&mut command);
        let printed = run(&mut command).unwrap();
        let mut lines = printed.lines();
        let took: u64 = lines
            .find_map(|line| line.strip_suffix(" ms")?.rsplit(' ').next()?.parse().ok())
            .unwrap();
        assert!(took >= 400, "two syncs took {took} ms");
    }
}
