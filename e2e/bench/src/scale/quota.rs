//! A CPU quota for one process, by cgroup v1 or v2.

use std::fs;
use std::path::{Path, PathBuf};

use althing_harness::error::{Error, Result};

const MOUNT: &str = "/sys/fs/cgroup";
/// A throttled process waits for the rest of a period, so this is far below the heartbeat interval.
const PERIOD_MICROS: u32 = 20_000;
/// The kernel takes no quota below a millisecond.
pub const CORES_MIN: f64 = 1_000.0 / PERIOD_MICROS as f64;

/// Ends when it is dropped.
pub(super) struct CpuQuota {
    pid: u32,
    directory: PathBuf,
}

impl CpuQuota {
    pub(super) fn set(pid: u32, cores: f64) -> Result<Self> {
        Self::set_below(Path::new(MOUNT), pid, cores).map_err(|error| {
            Error::refused(
                error.to_string(),
                "CPU quotas need root, and the cgroup controller `cpu`",
            )
        })
    }

    fn set_below(mount: &Path, pid: u32, cores: f64) -> Result<Self> {
        let write = |path: PathBuf, text: String| fs::write(&path, text).map_err(Error::io("write", &path));
        let is_v2 = mount.join("cgroup.controllers").exists();
        let hierarchy = if is_v2 { mount.to_owned() } else { mount.join("cpu") };
        let directory = hierarchy.join(format!("althing-scale-{pid}"));
        fs::create_dir(&directory).map_err(Error::io("create", &directory))?;
        let quota = Self { pid, directory };
        let micros = (cores * f64::from(PERIOD_MICROS)).round();
        if is_v2 {
            write(hierarchy.join("cgroup.subtree_control"), "+cpu".to_owned())?;
            write(quota.directory.join("cpu.max"), format!("{micros} {PERIOD_MICROS}"))?;
        } else {
            write(quota.directory.join("cpu.cfs_period_us"), PERIOD_MICROS.to_string())?;
            write(quota.directory.join("cpu.cfs_quota_us"), micros.to_string())?;
        }
        write(quota.directory.join("cgroup.procs"), pid.to_string())?;
        Ok(quota)
    }
}

impl Drop for CpuQuota {
    fn drop(&mut self) {
        // This fails if the process has ended, which empties the cgroup too.
        drop(fs::write(
            self.directory.with_file_name("cgroup.procs"),
            self.pid.to_string(),
        ));
        if let Err(error) = fs::remove_dir(&self.directory) {
            eprintln!("{} is left: {error}", self.directory.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cgroup_version_gets_the_quota_in_its_own_files() {
        for (marker, file, expected) in [
            ("cpu", "cpu/althing-scale-7/cpu.cfs_quota_us", "2000"),
            ("cgroup.controllers", "althing-scale-7/cpu.max", "2000 20000"),
        ] {
            let mount = tempfile::tempdir().unwrap();
            fs::create_dir(mount.path().join(marker)).unwrap();
            let _quota = CpuQuota::set_below(mount.path(), 7, 0.1).unwrap();
            let file = mount.path().join(file);
            assert_eq!(fs::read_to_string(&file).unwrap(), expected);
            assert_eq!(fs::read_to_string(file.with_file_name("cgroup.procs")).unwrap(), "7");
        }
    }
}
