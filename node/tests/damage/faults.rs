//! Damages one file of a volume. Stale bytes come from an `earlier` image of it. Each function says what it did.

use super::image::{BLOCK_BYTES, VolumeImage, used};
use crate::support::random::Random;
use bytes::Bytes;
use std::path::Path;

pub(super) const SLED_SEGMENT_BYTES: usize = 512 << 10;
/// After a wrong checksum sled skips the rest of a segment. The less that is, the likelier its tree still looks sound.
const NEAR_END_BYTES: [usize; 3] = [4 << 10, 16 << 10, 64 << 10];

#[derive(Clone, Copy, Debug)]
enum FileFault {
    FlippedBit,
    ZeroedBlock,
    StaleBlock,
    ZeroedTail,
    Truncated,
    StaleFile,
    Missing,
}

use FileFault::{FlippedBit, Missing, StaleBlock, StaleFile, Truncated, ZeroedBlock, ZeroedTail};

fn pick<T: Copy>(among: &[T], random: &mut Random) -> T {
    among[random.index(among.len())]
}

pub(super) fn at_segment_end(image: &mut VolumeImage, earlier: &VolumeImage, random: &mut Random) -> String {
    let path = image.sled_file();
    loop {
        let end = (1 + random.index(image.sled_bytes() / SLED_SEGMENT_BYTES)) * SLED_SEGMENT_BYTES;
        let reach = pick(&NEAR_END_BYTES, random);
        let at = end - 1 - random.index(reach);
        let fault = pick(&[FlippedBit, FlippedBit, ZeroedBlock, StaleBlock], random);
        if let Some(done) = inflict(fault, image, earlier, &path, at, random) {
            return done;
        }
    }
}

pub(super) fn anywhere(image: &mut VolumeImage, earlier: &VolumeImage, random: &mut Random) -> String {
    loop {
        let (path, bytes) = image.files.iter().nth(random.index(image.files.len())).unwrap();
        let (path, end) = (path.clone(), used(bytes).max(1));
        // The end of a file has its last writes.
        let reach = pick(&[end, end, end.min(BLOCK_BYTES)], random);
        let at = end - 1 - random.index(reach);
        let fault = pick(
            &[
                FlippedBit,
                FlippedBit,
                ZeroedBlock,
                StaleBlock,
                ZeroedTail,
                Truncated,
                StaleFile,
                Missing,
            ],
            random,
        );
        if let Some(done) = inflict(fault, image, earlier, &path, at, random) {
            return done;
        }
    }
}

/// `None` if that would change nothing.
fn inflict(
    fault: FileFault,
    image: &mut VolumeImage,
    earlier: &VolumeImage,
    path: &Path,
    at: usize,
    random: &mut Random,
) -> Option<String> {
    let mut bytes = image.files[path].to_vec();
    let start = at - at % BLOCK_BYTES;
    let block = start..bytes.len().min(start + BLOCK_BYTES);
    match fault {
        FlippedBit => *bytes.get_mut(at)? ^= 1 << random.below(8),
        ZeroedBlock => bytes[block].fill(0),
        StaleBlock => bytes[block.clone()].copy_from_slice(earlier.files.get(path)?.get(block)?),
        ZeroedTail => bytes[at..].fill(0),
        Truncated => bytes.truncate(at),
        StaleFile => bytes = earlier.files.get(path)?.to_vec(),
        Missing => {
            image.files.remove(path);
            return Some(format!("{} is missing", path.display()));
        }
    }
    let bytes = Bytes::from(bytes);
    let before = image.files.insert(path.to_owned(), bytes.clone());
    (before != Some(bytes)).then(|| format!("{fault:?} in {} at byte {at}", path.display()))
}
