//! The entry point of the fuzz target `value_log`.

use super::ValueFile;
use super::pages::{PAGE_BYTES, Pages};
use super::rows::{Kind, Stored, decode, parse_region_key};
use super::value_log::{Pointer, ValueLog, Wait};
use crate::fuzz::take_part;
use crate::pack;
use std::io::{self, Cursor, Read};
use std::path::Path;
use std::sync::Arc;

struct ReadOnlyFile(Vec<u8>);

impl ValueFile for ReadOnlyFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut file = Cursor::new(&self.0);
        file.set_position(offset);
        file.read_exact(buffer)
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether a row can be read and replaced. The input has three parts (the row, a region's key and its counts), and then the
/// start of the file. The checksum in the row is repaired.
///
/// # Panics
/// If a page in use is allocated, or a pack changes when it is encoded again.
#[must_use]
pub fn value_log(input: &[u8]) -> bool {
    read_and_replace(input).is_some()
}

/// A key of sled in a table of revision rows.
const REVISION: &[u8] = b"d_group__DslotR";

fn read_and_replace(mut input: &[u8]) -> Option<()> {
    let (row, region, counts) = (take_part(&mut input)?, take_part(&mut input)?, take_part(&mut input)?);
    let mut file = input.to_vec();
    file.resize(4 * PAGE_BYTES as usize, 0);
    let mut pages = Pages::load(file.len() as u64, [(parse_region_key(region)?, counts)])?;
    let (kind, stored) = decode(row)?;
    if let Some(stored) = super::rows::heads_in(row) {
        super::heads::decode(&REVISION[1..], stored, |_| true)?;
    }
    let content = match stored {
        Stored::Inline(bytes) => bytes.to_vec(),
        Stored::Chunked(..) => return Some(()),
        Stored::Logged(Pointer { extent, .. }) => {
            let value = file.get(extent.offset as usize..extent.end() as usize);
            let pointer = Pointer::new(extent, value.unwrap_or_default());
            let log = ValueLog::in_file(Path::new(""), Arc::new(ReadOnlyFile(file)));
            let read = log.read(pointer, Wait::Yes);
            let added = pages.allocate(&[super::pages::Placement::Dense(300)]);
            let page = (added[0].offset / PAGE_BYTES) as usize;
            assert!(counts.get(page).is_none_or(|count| *count == 0));
            let unused = pages.count(&added, &[extent])?.unused;
            pages.free(&unused);
            read.ok()?.into()
        }
    };
    if kind == Kind::Pack {
        pack::find(&content, b"key")?;
        let entries: Vec<_> = pack::entries(&content).collect::<Option<_>>()?;
        assert_eq!(pack::encode(entries.into_iter()), content);
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz::{join_parts, seeded};
    use crate::sled_store::StoreFormat;
    use crate::sled_store::pages::Extent;
    use crate::sled_store::rows::{Content, region_key};

    fn input(row: &[u8], file: &[u8]) -> Vec<u8> {
        [&join_parts([row, &region_key(0), &[1, 0, 2]]), file].concat()
    }

    #[test]
    fn mutated_pointers_counts_and_packs_are_refused_or_usable() {
        let bytes = pack::encode([(&b"a"[..], &b"one"[..]), (b"key", b"two")].into_iter());
        let pointer = Pointer::new(
            Extent {
                offset: 0,
                len: bytes.len() as u32,
            },
            &bytes,
        );
        let mut seeds = Vec::new();
        for kind in [Kind::Value, Kind::Pack] {
            let content = Content {
                kind,
                bytes: bytes.clone().into(),
            };
            seeds.extend([
                input(&content.inline_row(), &[]),
                input(&content.logged_row(REVISION, pointer, StoreFormat::Previous), &bytes),
                input(&content.logged_row(REVISION, pointer, StoreFormat::Current), &bytes),
            ]);
            for (offset, len) in [(u64::MAX, 1), (0, u32::MAX)] {
                let beyond = content.logged_row(
                    REVISION,
                    Pointer::new(Extent { offset, len }, &[]),
                    StoreFormat::Previous,
                );
                assert!(!value_log(&input(&beyond, &bytes)));
            }
        }
        seeded::run("value_log", &seeds, value_log);
    }
}
