//! Keeps etcd and Althing from serving an empty store beside each other's data.
//!
//! etcd keeps everything in the directory `member`, and cannot start where that is a plain file.

use rustix::fs::{AtFlags, CWD, RenameFlags, StatxAttributes, StatxFlags, renameat_with, statx};
use rustix::io::Errno;
use std::fs::{self, DirEntry, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// etcd's directory, or the file in its place.
pub(crate) const MEMBER: &str = "member";
/// etcd's directory after a takeover.
pub(crate) const KEPT: &str = "member.etcd";
/// Marks a takeover that has loaded nothing, so etcd may still run here.
pub(crate) const PLANNED: &str = "takeover-planned";
/// Marks one that may have loaded a part of [`KEPT`].
pub(crate) const LOADING: &str = "takeover-loading";

/// Whether there is more than empty directories, which installers make. A directory that cannot be listed may hold anything.
pub(crate) fn holds_files(dir: &Path) -> bool {
    let Ok(mut entries) = fs::read_dir(dir) else {
        return dir.is_dir();
    };
    let is_empty = |entry: DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir()) && !holds_files(&entry.path());
    !entries.all(|entry| entry.is_ok_and(is_empty))
}

/// Whether the directory has data of etcd that is not taken over.
pub(crate) fn has_etcd_data(data_dir: &Path) -> bool {
    holds_files(&data_dir.join(MEMBER)) || has_takeover(data_dir)
}

/// Whether a takeover has begun and not ended.
pub(crate) fn has_takeover(data_dir: &Path) -> bool {
    [PLANNED, LOADING].iter().any(|marker| data_dir.join(marker).exists())
}

/// What leads from this path to another place, if anything does.
fn redirection(path: &Path) -> Option<&'static str> {
    let own = path.symlink_metadata().ok()?;
    if own.is_symlink() {
        return Some("a symbolic link");
    }
    // Before Linux 5.8, only a mount of another file system shows.
    let is_mount = statx(CWD, path, AtFlags::empty(), StatxFlags::empty())
        .is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT));
    (is_mount || own.dev() != path.parent()?.metadata().ok()?.dev()).then_some("a mount point")
}

/// For a first start in place of etcd. Althing's files lie beside `member`, so they would miss a volume that is there.
///
/// # Errors
/// If etcd would keep its database outside the data directory's own volume.
pub(crate) fn check_volume(data_dir: &Path) -> Result<(), String> {
    let member = data_dir.join(MEMBER);
    let found = [member.clone(), member.join("snap")]
        .into_iter()
        .find_map(|path| Some((redirection(&path)?, path)));
    let Some((kind, path)) = found else { return Ok(()) };
    Err(format!(
        "{} is {kind}, and Althing keeps its data beside `member`, outside that volume. Put the volume at {} itself, with \
         etcd's files, if it has any, in `member/snap` and `member/wal` there. Nothing was changed",
        path.display(),
        data_dir.display()
    ))
}

fn remove_empty(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        remove_empty(&entry?.path())?;
    }
    fs::remove_dir(dir)
}

/// Puts the file in place. It is empty, so that a full volume takes it.
pub(crate) fn place(data_dir: &Path) -> io::Result<()> {
    let guard = data_dir.join(MEMBER);
    if guard.is_file() {
        return Ok(());
    }
    if guard.is_dir() {
        remove_empty(&guard)?;
    }
    File::create(guard)?;
    File::open(data_dir)?.sync_all()
}

/// Moves etcd's directory to [`KEPT`], and puts the file in its place: in one step, if the file system can.
pub(crate) fn set_aside(data_dir: &Path) -> io::Result<()> {
    let (member, kept) = (data_dir.join(MEMBER), data_dir.join(KEPT));
    if holds_files(&member) {
        File::create(&kept)?;
        match renameat_with(CWD, &member, CWD, &kept, RenameFlags::EXCHANGE) {
            Err(Errno::INVAL | Errno::NOSYS) => {
                fs::remove_file(&kept)?;
                fs::rename(member, kept)?;
            }
            exchanged => exchanged?,
        }
    }
    place(data_dir)?;
    File::open(data_dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_below_the_data_directory_is_refused() {
        assert_eq!(redirection(Path::new("/proc")), Some("a mount point"));
        for linked in ["member", "member/snap"] {
            let (dir, volume) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
            let link = dir.path().join(linked);
            fs::create_dir_all(&link).unwrap();
            assert_eq!(check_volume(dir.path()), Ok(()));
            fs::remove_dir(&link).unwrap();
            std::os::unix::fs::symlink(volume.path(), &link).unwrap();
            let refused = check_volume(dir.path()).unwrap_err();
            assert!(refused.contains(&format!("{linked} is a symbolic link")), "{refused}");
        }
    }
}
