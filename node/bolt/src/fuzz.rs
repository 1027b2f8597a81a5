//! The entry point of the fuzz target `bbolt`.

use crate::database::Database;
use crate::pages::{PAGE_BYTES, PAGE_HEAD_BYTES, checksum};
use std::io::{self, Cursor};

/// Bytes of a meta page's fields before their checksum.
const SUMMED_BYTES: usize = 56;

/// Whether the bucket `key` of a file can be read. The checksums of the meta pages are repaired.
///
/// # Panics
/// If rows are out of order, or far larger than the file.
#[must_use]
pub fn database(input: &[u8]) -> bool {
    let mut file = input.to_vec();
    for page in file.as_chunks_mut::<PAGE_BYTES>().0.iter_mut().take(2) {
        let (fields, rest) = page[PAGE_HEAD_BYTES..].split_at_mut(SUMMED_BYTES);
        rest[..8].copy_from_slice(&checksum(fields).to_le_bytes());
    }
    read(&file).is_ok()
}

fn read(file: &[u8]) -> io::Result<()> {
    let mut database = Database::open(Cursor::new(file))?;
    let mut rows = database.bucket("key")?.ok_or(io::ErrorKind::NotFound)?;
    let (mut last, mut bytes) = (Vec::new(), 0);
    while let Some((key, value)) = database.next_row(&mut rows)? {
        bytes += key.len() + value.len();
        assert!(key > last && bytes <= 2 * file.len());
        last = key;
    }
    Ok(())
}

#[cfg(test)]
#[path = "../../fuzz/seeded.rs"]
mod seeded;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mutated_file_is_refused_or_has_ordered_rows() {
        let seed = |bytes| crate::file([("key", (1..5).map(|key| (vec![key], vec![0; bytes])).collect())]);
        seeded::run("bbolt", &[3, 1_500, 5_000].map(seed), database);
    }
}
