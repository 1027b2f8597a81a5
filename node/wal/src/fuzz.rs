//! The entry point of the fuzz target `wal`.

use crate::record::{RECORD_HEADER_BYTES, SEGMENT_HEADER_BYTES, checksum, record_len};
use crate::segment::segment_name;
use crate::sim_disk::SimDisk;
use crate::watermark::{WATERMARK_BYTES, WATERMARK_FILE};
use crate::{Disk, Options, Recovered, SEGMENT_BYTES_MIN, Wal, WalError};
use bytes::Buf;
use std::path::Path;
use std::sync::Arc;

const DIR: &str = "/wal";

fn open(disk: &SimDisk) -> Result<(Wal, Recovered), WalError> {
    let options = Options {
        segment_bytes: SEGMENT_BYTES_MIN,
    };
    Wal::open(Arc::new(disk.clone()), Path::new(DIR), options)
}

/// Whether a log opens. The input is its watermark, then its segments; their checksums are repaired.
///
/// # Panics
/// If a second start finds another log than the first.
#[must_use]
pub fn log(input: &[u8]) -> bool {
    let Some((watermark, segments)) = input.split_at_checked(WATERMARK_BYTES) else {
        return false;
    };
    let disk = SimDisk::new(0);
    let write = |name: &str, bytes: &[u8]| {
        let file = disk.open(&Path::new(DIR).join(name), true);
        file.and_then(|mut file| file.write_all_at(bytes, 0))
            .expect("the disk has no faults");
    };
    let fields = &watermark[..WATERMARK_BYTES - 4];
    write(
        WATERMARK_FILE,
        &[fields, &crc32c::crc32c(fields).to_le_bytes()].concat(),
    );
    for (number, segment) in (1..).zip(segments.chunks(SEGMENT_BYTES_MIN as usize)) {
        let mut segment = segment.to_vec();
        repair_checksums(number, &mut segment);
        write(&segment_name(number), &segment);
    }
    let Ok(first) = open(&disk).map(|(_, recovered)| recovered) else {
        return false;
    };
    let (_, second) = open(&disk).expect("a log that opened opens again");
    assert_eq!(first.groups, second.groups);
    true
}

fn repair_checksums(number: u64, segment: &mut [u8]) -> Option<()> {
    let (header, mut rest) = segment.split_at_mut_checked(SEGMENT_HEADER_BYTES)?;
    header[12..16].fill(0);
    let crc = crc32c::crc32c(header);
    header[12..16].copy_from_slice(&crc.to_le_bytes());
    loop {
        let len = rest.get(..4)?.get_u32_le() as usize;
        let crc = checksum(number, rest.get(..RECORD_HEADER_BYTES + len)?);
        rest[4..8].copy_from_slice(&crc.to_le_bytes());
        rest = rest.get_mut(record_len(len)..)?;
    }
}

#[cfg(test)]
#[path = "../../fuzz/seeded.rs"]
mod seeded;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::GroupWrite;
    use althing_raft::entry::{Entry, Payload};
    use althing_raft::ids::{GroupId, Index, MemberId, Term};
    use althing_raft::io::Start;

    fn seed(groups: u64) -> Vec<u8> {
        let disk = SimDisk::new(0);
        let (mut wal, _) = open(&disk).unwrap();
        wal.keep_watermark().unwrap();
        for group in (0..groups).map(GroupId) {
            let Start {
                hard_state,
                log_start,
                mut entries,
                ..
            } = Start::birth(MemberId(1), "member".into());
            for payload in [Payload::Noop, Payload::Command("command".into())] {
                let index = Index(entries.len() as u64 + 1);
                entries.push(Entry {
                    term: Term(2),
                    index,
                    payload,
                });
            }
            let first = entries[0].position();
            wal.append(&[GroupWrite {
                group,
                hard_state: Some(hard_state),
                reset_to: Some(log_start),
                entries,
            }])
            .unwrap();
            wal.compact(group, first).unwrap();
            wal.sync().unwrap();
        }
        let read = |name: String| {
            let file = disk.open(&Path::new(DIR).join(name), false).unwrap();
            let mut bytes = vec![0; file.len().unwrap() as usize];
            file.read_exact_at(&mut bytes, 0).unwrap();
            bytes
        };
        let segments = (1..=wal.stats().segments).map(segment_name);
        [WATERMARK_FILE.to_owned()]
            .into_iter()
            .chain(segments)
            .flat_map(read)
            .collect()
    }

    #[test]
    fn a_segment_that_begins_with_record_zero_is_refused() {
        let mut input = seed(9);
        input[WATERMARK_BYTES + SEGMENT_BYTES_MIN as usize..][24..32].fill(0);
        assert!(!log(&input));
    }

    #[test]
    fn a_mutated_log_is_refused_or_opens_twice_alike() {
        seeded::run("wal", &[seed(1), seed(9)], log);
    }
}
