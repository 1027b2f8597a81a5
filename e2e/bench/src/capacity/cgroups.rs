//! The memory limit and the slow disk of a member, by cgroup v1 or v2.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use althing_harness::error::{Error, Result};
use rustix::fs::{Advice, fadvise, major, minor};

const MOUNT: &str = "/sys/fs/cgroup";
/// A basic cloud volume.
const READS_PER_SECOND: u64 = 3_000;
const BYTES_PER_SECOND: u64 = 125 << 20;

/// What a member has read from the disk.
#[derive(Clone, Copy)]
pub(super) struct DiskReads {
    pub(super) count: u64,
    pub(super) bytes: u64,
}

enum Hierarchy {
    V1 { memory: PathBuf, disk: PathBuf },
    V2(PathBuf),
}

/// Removed on drop, which must follow the member's end.
pub(super) struct MemberCgroups {
    hierarchy: Hierarchy,
    /// `MAJOR:MINOR` of the whole disk.
    device: String,
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).map_err(Error::io("write", path))
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).map_err(Error::io("read", path))
}

/// The kernel limits disks, and not their partitions.
fn disk_of(folder: &Path) -> Result<String> {
    let device = fs::metadata(folder).map_err(Error::io("look at", folder))?.dev();
    let own = PathBuf::from(format!("/sys/dev/block/{}:{}", major(device), minor(device)));
    let disk = if own.join("partition").exists() {
        "../dev"
    } else {
        "dev"
    };
    Ok(read(&own.join(disk))?.trim().to_owned())
}

impl MemberCgroups {
    /// For a member whose data is in this folder.
    pub(super) fn create(folder: &Path, memory_bytes: u64) -> Result<Self> {
        let (mount, name) = (Path::new(MOUNT), format!("althing-capacity-{}", std::process::id()));
        let hierarchy = if mount.join("cgroup.controllers").exists() {
            write(&mount.join("cgroup.subtree_control"), "+memory +io")?;
            Hierarchy::V2(mount.join(name))
        } else {
            let [memory, disk] = ["memory", "blkio"].map(|controller| mount.join(controller).join(&name));
            Hierarchy::V1 { memory, disk }
        };
        let device = disk_of(folder)?;
        let groups = Self { hierarchy, device };
        for folder in groups.folders() {
            fs::create_dir(folder).map_err(Error::io("create, as root,", folder))?;
        }
        let limit = match &groups.hierarchy {
            Hierarchy::V1 { memory, .. } => memory.join("memory.limit_in_bytes"),
            Hierarchy::V2(group) => group.join("memory.max"),
        };
        write(&limit, &memory_bytes.to_string())?;
        Ok(groups)
    }

    fn folders(&self) -> Vec<&Path> {
        match &self.hierarchy {
            Hierarchy::V1 { memory, disk } => vec![memory, disk],
            Hierarchy::V2(group) => vec![group],
        }
    }

    /// A command that executes its further arguments in these groups.
    pub(super) fn wrapper(&self) -> Vec<String> {
        let script = r#"echo $$ >"$0/cgroup.procs" && exec "$@""#;
        let enter = |folder: &Path| ["sh", "-c", script, &folder.to_string_lossy()].map(str::to_owned);
        self.folders().into_iter().flat_map(enter).collect()
    }

    pub(super) fn slow_down_reads(&self) -> Result<()> {
        let device = &self.device;
        match &self.hierarchy {
            Hierarchy::V1 { disk, .. } => [("iops", READS_PER_SECOND), ("bps", BYTES_PER_SECOND)]
                .into_iter()
                .try_for_each(|(kind, most)| {
                    write(
                        &disk.join(format!("blkio.throttle.read_{kind}_device")),
                        &format!("{device} {most}"),
                    )
                }),
            Hierarchy::V2(group) => write(
                &group.join("io.max"),
                &format!("{device} riops={READS_PER_SECOND} rbps={BYTES_PER_SECOND}"),
            ),
        }
    }

    /// Since [`Self::slow_down_reads`] at the latest.
    pub(super) fn reads(&self) -> Result<DiskReads> {
        let number = |path: PathBuf, label: &str| -> Result<u64> {
            let text = read(&path)?;
            let mut lines = text
                .lines()
                .filter_map(|line| line.strip_prefix(&format!("{} ", self.device)));
            let found = lines.find_map(|line| line.split_once(label)?.1.split_whitespace().next()?.parse().ok());
            Ok(found.unwrap_or_default())
        };
        let (count, bytes) = match &self.hierarchy {
            Hierarchy::V1 { disk, .. } => (
                number(disk.join("blkio.throttle.io_serviced"), "Read")?,
                number(disk.join("blkio.throttle.io_service_bytes"), "Read")?,
            ),
            Hierarchy::V2(group) => (
                number(group.join("io.stat"), "rios=")?,
                number(group.join("io.stat"), "rbytes=")?,
            ),
        };
        Ok(DiskReads { count, bytes })
    }
}

impl Drop for MemberCgroups {
    fn drop(&mut self) {
        for folder in self.folders() {
            if let Err(error) = fs::remove_dir(folder) {
                eprintln!("{} is left: {error}", folder.display());
            }
        }
    }
}

/// Takes the files below a folder out of the kernel's cache.
pub(super) fn evict(folder: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            evict(&path)?;
        } else {
            let file = fs::File::open(&path)?;
            file.sync_all()?;
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}
