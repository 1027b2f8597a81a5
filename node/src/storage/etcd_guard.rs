//! Keeps etcd and Althing from serving an empty store beside each other's data.
//!
//! etcd keeps everything in the directory `member`, and Althing beside it. A member in place of etcd's puts a *stub* there: it has the
//! paths by which scripts see that a member has joined, and a database that etcd cannot open. Other members, and those of earlier
//! releases, have a plain file there. That stays, because earlier releases take a stub for etcd's data.

use rustix::fs::{AtFlags, CWD, RenameFlags, StatxAttributes, StatxFlags, renameat_with, statx};
use rustix::io::Errno;
use std::fs::{self, DirEntry, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// etcd's directory, or the stub or the file in its place.
pub(crate) const MEMBER: &str = "member";
/// etcd's directory after a takeover.
pub(crate) const KEPT: &str = "member.etcd";
/// Marks a takeover that has loaded nothing, so etcd may still run here.
pub(crate) const PLANNED: &str = "takeover-planned";
/// Marks one that may have loaded a part of [`KEPT`].
pub(crate) const LOADING: &str = "takeover-loading";

/// Says that [`MEMBER`] has been a stub, so that its removal shows.
const STUB_MARKER: &str = "member.stub";
/// A stub until it is whole.
const PARTIAL_STUB: &str = "member.partial";
const DATABASE: &str = "snap/db";
/// Stubs are recognised by it, so it never changes.
const STUB_DATABASE: &[u8] = b"This is no database, and a copy of it is no backup: use `etcdctl snapshot save`.\n\
    Althing keeps its data beside the directory `member`. This file keeps etcd from starting here.\n";

/// Whether there is more than empty directories, which installers make. A directory that cannot be listed may hold anything.
pub(crate) fn holds_files(dir: &Path) -> bool {
    let Ok(mut entries) = fs::read_dir(dir) else {
        return dir.is_dir();
    };
    let is_empty = |entry: DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir()) && !holds_files(&entry.path());
    !entries.all(|entry| entry.is_ok_and(is_empty))
}

fn is_stub(dir: &Path) -> bool {
    let database = dir.join(DATABASE);
    database
        .metadata()
        .is_ok_and(|file| file.len() == STUB_DATABASE.len() as u64)
        && fs::read(database).is_ok_and(|bytes| bytes == STUB_DATABASE)
}

/// Whether [`MEMBER`] or [`KEPT`] is etcd's own.
pub(crate) fn is_etcds(dir: &Path) -> bool {
    holds_files(dir) && !is_stub(dir)
}

/// Whether the directory has data of etcd that is not taken over.
pub(crate) fn has_etcd_data(data_dir: &Path) -> bool {
    is_etcds(&data_dir.join(MEMBER)) || has_takeover(data_dir)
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

/// For a start in place of etcd. Althing's files lie beside `member`, so they miss whatever was done to that directory.
///
/// # Errors
/// If the start would have another outcome than etcd's.
pub(crate) fn check_directory(data_dir: &Path, has_cluster: bool) -> Result<(), String> {
    let (member, dir) = (data_dir.join(MEMBER), data_dir.display());
    if !has_cluster {
        check_volume(data_dir)?;
    }
    if is_stub(&member) && !has_cluster && data_dir.join("wal").symlink_metadata().is_err() {
        return Err(format!(
            "{dir}/member is a stub of Althing, and the data that was beside it is missing. Copy or mount the whole data \
             directory. To start empty, delete everything in {dir}"
        ));
    }
    if has_cluster && data_dir.join(STUB_MARKER).exists() && !member.is_file() && !holds_files(&member) {
        return Err(format!(
            "{dir}/member was deleted, which empties an etcd, but Althing's data is beside it. To start empty, delete \
             everything in {dir}. To go on with the data, delete {dir}/{STUB_MARKER}"
        ));
    }
    Ok(())
}

/// Refuses a directory in which etcd would write to another volume.
fn check_volume(data_dir: &Path) -> Result<(), String> {
    let member = data_dir.join(MEMBER);
    let parts = ["snap", DATABASE, "wal"].map(|part| member.join(part));
    let mut paths = [&member].into_iter().chain(&parts);
    let Some((kind, path)) = paths.find_map(|path| Some((redirection(path)?, path))) else {
        return Ok(());
    };
    let remedy = if path.ends_with("wal") {
        "Put that volume outside the data directory, and name it in --wal-dir".to_owned()
    } else {
        format!(
            "Put the volume at {} itself, with etcd's files, if it has any, in `member/snap` and `member/wal` there",
            data_dir.display()
        )
    };
    Err(format!(
        "{} is {kind}, and Althing keeps its data beside `member`, outside that volume. {remedy}. Nothing was changed",
        path.display(),
    ))
}

fn remove_empty(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        remove_empty(&entry?.path())?;
    }
    fs::remove_dir(dir)
}

/// Puts the plain file in place, unless something guards the directory. It is empty, so that a full volume takes it.
pub(crate) fn place_file(data_dir: &Path) -> io::Result<()> {
    let guard = data_dir.join(MEMBER);
    if guard.is_file() || is_stub(&guard) {
        return Ok(());
    }
    if guard.is_dir() {
        remove_empty(&guard)?;
    }
    File::create(guard)?;
    File::open(data_dir)?.sync_all()
}

/// Puts a stub in place, unless the plain file is there.
pub(crate) fn place_stub(data_dir: &Path) -> io::Result<()> {
    let (guard, marker) = (data_dir.join(MEMBER), data_dir.join(STUB_MARKER));
    if guard.is_file() || is_stub(&guard) && marker.exists() {
        return Ok(());
    }
    if !is_stub(&guard) {
        if guard.is_dir() {
            remove_empty(&guard)?;
        }
        write_stub(data_dir, &guard)?;
    }
    File::create(marker)?;
    File::open(data_dir)?.sync_all()
}

fn write_stub(data_dir: &Path, path: &Path) -> io::Result<()> {
    let partial = data_dir.join(PARTIAL_STUB);
    for dir in ["snap", "wal"] {
        fs::create_dir_all(partial.join(dir))?;
    }
    let mut database = File::create(partial.join(DATABASE))?;
    database.write_all(STUB_DATABASE)?;
    database.sync_all()?;
    File::open(partial.join("snap"))?.sync_all()?;
    File::open(&partial)?.sync_all()?;
    fs::rename(partial, path)?;
    File::open(data_dir)?.sync_all()
}

/// Moves etcd's directory to [`KEPT`], and puts a stub in its place: in one step, if the file system can.
pub(crate) fn set_aside(data_dir: &Path) -> io::Result<()> {
    let (member, kept) = (data_dir.join(MEMBER), data_dir.join(KEPT));
    if is_etcds(&member) {
        // An earlier release may have crashed here.
        if kept.is_file() {
            fs::remove_file(&kept)?;
        }
        if !is_stub(&kept) {
            write_stub(data_dir, &kept)?;
        }
        match renameat_with(CWD, &member, CWD, &kept, RenameFlags::EXCHANGE) {
            Err(Errno::INVAL | Errno::NOSYS) => {
                fs::remove_dir_all(&kept)?;
                fs::rename(member, kept)?;
            }
            exchanged => exchanged?,
        }
        File::open(data_dir)?.sync_all()?;
    }
    place_stub(data_dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_below_the_data_directory_is_refused() {
        assert_eq!(redirection(Path::new("/proc")), Some("a mount point"));
        for linked in ["member", "member/snap", "member/snap/db", "member/wal"] {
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

    #[test]
    fn a_stub_without_its_data_is_refused_and_so_is_data_without_its_stub() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, member) = (dir.path(), dir.path().join(MEMBER));
        place_stub(dir).unwrap();
        assert!(member.join(DATABASE).is_file() && member.join("wal").is_dir() && !has_etcd_data(dir));
        assert!(check_directory(dir, false).unwrap_err().contains("is missing"));
        assert_eq!(check_directory(dir, true), Ok(()));
        fs::remove_dir_all(&member).unwrap();
        assert!(check_directory(dir, true).unwrap_err().contains("was deleted"));
        fs::remove_file(dir.join(STUB_MARKER)).unwrap();
        assert_eq!(check_directory(dir, true), Ok(()));
    }

    #[test]
    fn a_released_stub_is_recognised() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("member/snap")).unwrap();
        let released = include_bytes!("../../tests/volumes/stub-1.db");
        fs::write(dir.path().join("member/snap/db"), released).unwrap();
        assert!(!has_etcd_data(dir.path()));
    }

    #[test]
    fn the_plain_file_of_an_earlier_release_stays() {
        let dir = tempfile::tempdir().unwrap();
        place_file(dir.path()).unwrap();
        place_stub(dir.path()).unwrap();
        assert!(dir.path().join(MEMBER).is_file());
        assert_eq!(check_directory(dir.path(), true), Ok(()));
    }

    #[test]
    fn setting_aside_goes_on_after_a_crash_at_any_step() {
        let leftovers: [fn(&Path); 4] = [
            |_| {},
            |dir| fs::write(dir.join(KEPT), "").unwrap(),
            |dir| fs::create_dir_all(dir.join(PARTIAL_STUB).join("snap")).unwrap(),
            |dir| write_stub(dir, &dir.join(KEPT)).unwrap(),
        ];
        for leave in leftovers {
            let dir = tempfile::tempdir().unwrap();
            let (member, kept) = (dir.path().join(MEMBER), dir.path().join(KEPT));
            fs::create_dir_all(member.join("snap")).unwrap();
            fs::write(member.join(DATABASE), "etcd's").unwrap();
            leave(dir.path());
            for _ in 0..2 {
                set_aside(dir.path()).unwrap();
                assert!(is_stub(&member));
                assert_eq!(fs::read(kept.join(DATABASE)).unwrap(), b"etcd's");
            }
        }
    }
}
