//! Keeps the other users of the machine out of a member's files. The group keeps its rights, which `fsGroup` needs.

use rustix::fs::Mode;
use rustix::process::umask;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::OnceLock;

const OTHERS: u32 = 0o007;
/// How the names in a data directory begin that are the member's. The directory may be one that others use too, such as `.`, so all
/// else in it stays as it is, and so does its own mode.
const OWN_NAMES: [&str; 16] = [
    "LOCK",
    "ballast",
    "crashes.json",
    "damage.json",
    "fixtures",
    "force-new-cluster.used",
    "identity.json",
    "lost-entries",
    "member",
    "outdated-peer-url",
    "recovery-",
    "shard-recovery.json",
    "state",
    "superseded-",
    "takeover-",
    "wal",
];

static INHERITED_UMASK: OnceLock<Mode> = OnceLock::new();

/// Has this process create all files without rights for others. To be called before it creates any, or starts a thread.
pub fn close_new_files() {
    let inherited = *INHERITED_UMASK.get_or_init(|| umask(Mode::RWXO));
    umask(inherited | Mode::RWXO);
}

/// Gives a Unix socket the mode of the umask that the process was started with, as etcd does: it is a port, and holds no data.
pub(crate) fn open_socket(path: &Path) -> io::Result<()> {
    match INHERITED_UMASK.get() {
        Some(inherited) => fs::set_permissions(path, Permissions::from_mode(0o777 & !inherited.bits())),
        None => Ok(()),
    }
}

fn is_own(name: &str) -> bool {
    let is_named = |own: &&str| match name.strip_prefix(own) {
        Some(rest) => rest.is_empty() || rest.starts_with('.') || own.ends_with('-'),
        None => false,
    };
    OWN_NAMES.iter().any(is_named)
}

/// Takes the rights of others from what an earlier release, etcd or a copy has left in a data directory.
pub(crate) fn close_existing(data_dir: &Path) {
    for entry in fs::read_dir(data_dir).into_iter().flatten().flatten() {
        // The log may be a link to another volume.
        if entry.file_name().to_str().is_some_and(is_own)
            && let Err(error) = close(&entry.path())
        {
            let path = entry.path();
            tracing::warn!(path = %path.display(), %error, "other users keep their rights to this; run `chmod -R o=` on it as its owner");
        }
    }
}

/// The same for a log file that etcd has begun. A link or a device, such as `/dev/stdout`, is not the member's.
pub(crate) fn close_log(path: &Path) {
    if path.symlink_metadata().is_ok_and(|found| found.is_file()) {
        // If another user owns it, its mode is that user's choice.
        drop(close(path));
    }
}

/// Closes a file, or a directory with its content. A closed directory is not entered: it hides all within, and may be large.
fn close(path: &Path) -> io::Result<()> {
    let found = fs::metadata(path)?;
    let mode = found.permissions().mode();
    if mode & OTHERS == 0 {
        return Ok(());
    }
    let closed = fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS));
    if !found.is_dir() {
        return closed;
    }
    let mut within = Ok(());
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if !entry.file_type()?.is_symlink() {
            within = within.and(close(&entry.path()));
        }
    }
    // One of the two is enough: a mount point may belong to root.
    closed.or(within)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_file_is_closed_and_not_what_a_link_leads_to() {
        let dir = tempfile::tempdir().unwrap();
        let (log, link) = (dir.path().join("log"), dir.path().join("stdout"));
        fs::write(&log, "").unwrap();
        fs::set_permissions(&log, Permissions::from_mode(0o644)).unwrap();
        std::os::unix::fs::symlink(&log, &link).unwrap();
        for (path, mode) in [(&link, 0o644), (&log, 0o640)] {
            close_log(path);
            assert_eq!(log.metadata().unwrap().permissions().mode() & 0o777, mode);
        }
    }

    #[test]
    fn only_the_members_own_files_are_closed_and_only_to_others() {
        let (dir, volume) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let set = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        let mode = |name: &str| fs::metadata(dir.path().join(name)).unwrap().permissions().mode() & 0o7777;
        std::os::unix::fs::symlink(volume.path(), dir.path().join("wal")).unwrap();
        for name in ["state", "member.etcd", "statements"] {
            fs::create_dir(dir.path().join(name)).unwrap();
        }
        for name in ["wal/1.wal", "state/db", "member.etcd/db", "identity.json", "wallet"] {
            fs::write(dir.path().join(name), "").unwrap();
            set(&dir.path().join(name), 0o664);
        }
        std::os::unix::fs::symlink("../wallet", dir.path().join("state/link")).unwrap();
        for name in ["", "wal", "state", "member.etcd", "statements"] {
            set(&dir.path().join(name), 0o2775);
        }
        close_existing(dir.path());
        assert_eq!(["wal", "state", "member.etcd"].map(mode), [0o2770; 3]);
        assert_eq!(
            ["wal/1.wal", "state/db", "member.etcd/db", "identity.json"].map(mode),
            [0o660; 4]
        );
        assert_eq!(["", "statements", "wallet"].map(mode), [0o2775, 0o2775, 0o664]);
    }
}
