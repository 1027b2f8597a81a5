//! Marks the volume of a member that a recovery has left behind, so that no restart lets it serve again.
//!
//! The mark is an empty file, whose name has the former cluster and the survivor. It means nothing once this member is in another
//! cluster, as after it has joined the recovery.

use crate::storage::atomic_file;
use althing_raft::ids::MemberId;
use std::path::{Path, PathBuf};
use std::{fs, io};

fn prefix(cluster: u64) -> String {
    format!("superseded-{cluster:016x}-by-")
}

/// Returns the file, which is durable then.
pub(crate) fn mark(dir: &Path, cluster: u64, survivor: MemberId) -> io::Result<PathBuf> {
    let path = dir.join(format!("{}{:016x}", prefix(cluster), survivor.0));
    atomic_file::replace(&path, &[]).map(|()| path)
}

/// The survivor that has left this cluster, if the volume is marked.
pub(crate) fn survivor(dir: &Path, cluster: u64) -> io::Result<Option<MemberId>> {
    let prefix = prefix(cluster);
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let id = name.to_str().and_then(|name| name.strip_prefix(&prefix));
        if let Some(id) = id.and_then(|id| u64::from_str_radix(id, 16).ok()) {
            return Ok(Some(MemberId(id)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_counts_only_in_its_own_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let path = mark(dir.path(), 0xc1, MemberId(0xa7)).unwrap();
        assert!(path.ends_with("superseded-00000000000000c1-by-00000000000000a7"));
        assert_eq!(survivor(dir.path(), 0xc1).unwrap(), Some(MemberId(0xa7)));
        assert_eq!(survivor(dir.path(), 0xc2).unwrap(), None);
    }
}
