//! A volume in memory.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

pub(super) const BLOCK_BYTES: usize = 4 << 10;

/// By paths within the volume. Clones share their bytes.
#[derive(Clone, Default)]
pub(super) struct VolumeImage {
    dirs: Vec<PathBuf>,
    pub(super) files: BTreeMap<PathBuf, Bytes>,
}

/// The length without the zeros at the end.
pub(super) fn used(bytes: &[u8]) -> usize {
    let last = bytes
        .chunks(BLOCK_BYTES)
        .rposition(|block| *block != [0; BLOCK_BYTES][..block.len()]);
    let end = last.map_or(0, |last| bytes.len().min((last + 1) * BLOCK_BYTES));
    bytes[..end]
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1)
}

impl VolumeImage {
    pub(super) fn read(root: &Path) -> Self {
        let (mut image, mut unread) = (Self::default(), vec![PathBuf::new()]);
        while let Some(dir) = unread.pop() {
            for entry in fs::read_dir(root.join(&dir)).unwrap().map(Result::unwrap) {
                let path = dir.join(entry.file_name());
                if entry.path().is_dir() {
                    unread.push(path);
                } else if let Ok(bytes) = fs::read(entry.path()) {
                    // A running member renames its spare segments.
                    image.files.insert(path, bytes.into());
                }
            }
            image.dirs.push(dir);
        }
        image
    }

    pub(super) fn write(&self, root: &Path) {
        for dir in &self.dirs {
            fs::create_dir_all(root.join(dir)).unwrap();
        }
        for (path, bytes) in &self.files {
            let file = fs::File::create(root.join(path)).unwrap();
            file.write_all_at(&bytes[..used(bytes)], 0).unwrap();
            file.set_len(bytes.len() as u64).unwrap();
        }
    }

    pub(super) fn sled_bytes(&self) -> usize {
        self.files[&self.sled_file()].len()
    }

    pub(super) fn sled_file(&self) -> PathBuf {
        self.files.keys().find(|path| path.ends_with("db")).unwrap().clone()
    }
}
