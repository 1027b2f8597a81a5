//! The size of all files below a folder. Symbolic links are not followed, and a file that vanishes meanwhile does not count.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use walkdir::WalkDir;

const BLOCK_BYTES: u64 = 512;

/// What they take of the volume: the value log has holes.
pub(crate) fn on_disk(folder: &Path) -> u64 {
    sum(folder, |file| file.len().min(file.blocks() * BLOCK_BYTES))
}

/// What a copy may take, which fills the holes.
pub(crate) fn with_holes(folder: &Path) -> u64 {
    sum(folder, Metadata::len)
}

/// Each file counts once: the value log has a second name while sled's rows are copied.
fn sum(folder: &Path, size: fn(&Metadata) -> u64) -> u64 {
    let entries = WalkDir::new(folder).into_iter().flatten();
    let files = entries
        .flat_map(|entry| entry.path().symlink_metadata())
        .filter(Metadata::is_file);
    let by_inode = BTreeMap::from_iter(files.map(|file| ((file.dev(), file.ino()), size(&file))));
    by_inode.values().sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_file_with_two_names_counts_once_and_its_hole_only_for_a_copy() {
        let folder = tempfile::tempdir().unwrap();
        let (values, copy) = (folder.path().join("values"), folder.path().join("copy"));
        fs::write(&values, vec![7; 1 << 20]).unwrap();
        let file = fs::File::options().write(true).open(&values).unwrap();
        file.set_len(8 << 20).unwrap();
        fs::create_dir(&copy).unwrap();
        fs::hard_link(&values, copy.join("values")).unwrap();
        assert_eq!([on_disk(folder.path()) >> 20, with_holes(folder.path()) >> 20], [1, 8]);
        assert_eq!(on_disk(&folder.path().join("absent")), 0);
    }
}
