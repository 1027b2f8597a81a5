//! With a watermark, no damage to one file shortens the log in silence, and no crash is taken for damage.

use althing_raft::entry::{Entry, HardState, Payload};
use althing_raft::ids::{GroupId, Index, LogPosition, Term};
use althing_wal::sim_disk::SimDisk;
use althing_wal::{Disk, GroupWrite, Options, Recovered, SEGMENT_BYTES_MIN, Wal, WalError};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const BUSY: GroupId = GroupId(1);
const IDLE: GroupId = GroupId(2);

fn open(disk: &SimDisk) -> Result<(Wal, Recovered), WalError> {
    let options = Options {
        segment_bytes: SEGMENT_BYTES_MIN,
    };
    let (mut wal, recovered) = Wal::open(Arc::new(disk.clone()), Path::new("/wal"), options)?;
    wal.keep_watermark()?;
    Ok((wal, recovered))
}

/// Syncs one entry of a new term, and compacts the one before it.
fn write(wal: &mut Wal, group: GroupId, number: u64) -> Result<(), WalError> {
    let (term, index) = (Term(number), Index(number));
    let payload = Payload::Command(vec![7; 300].into());
    wal.append(&[GroupWrite {
        group,
        hard_state: Some(HardState {
            term,
            ..HardState::default()
        }),
        reset_to: None,
        entries: vec![Entry { term, index, payload }],
    }])?;
    wal.compact(
        group,
        LogPosition {
            term: Term(number - 1),
            index: index.prev(),
        },
    )?;
    wal.sync()
}

fn files(disk: &SimDisk) -> BTreeMap<PathBuf, Vec<u8>> {
    let read = |path: PathBuf| {
        let file = disk.open(&path, false).unwrap();
        let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
        file.read_exact_at(&mut bytes, 0).unwrap();
        (path, bytes)
    };
    disk.paths().into_iter().map(read).collect()
}

#[test]
fn every_damage_to_one_file_is_refused_or_harmless_after_a_kill_and_after_a_stop() {
    for stopped in [false, true] {
        let disk = SimDisk::new(1);
        let (mut wal, _) = open(&disk).unwrap();
        // Only the oldest segment has this entry, and no later record needs it.
        write(&mut wal, IDLE, 1).unwrap();
        let mut earlier = Vec::new();
        for number in 1..=16 {
            earlier.push(files(&disk));
            write(&mut wal, BUSY, number).unwrap();
        }
        assert_eq!(wal.stats().segments, 3);
        if stopped {
            wal.close().unwrap();
            disk.crash();
        } else {
            drop(wal);
        }
        let whole = open(&disk.copy()).unwrap().1.groups;
        for (path, bytes) in files(&disk) {
            let mut versions: Vec<_> = earlier.iter().map(|files| files.get(&path).cloned()).collect();
            versions.push(None);
            for at in (0..bytes.len()).step_by(29) {
                let (mut flipped, mut zeroed) = (bytes.clone(), bytes.clone());
                flipped[at] ^= 1 << (at % 8);
                zeroed[at..].fill(0);
                versions.extend([flipped, zeroed, bytes[..at].to_vec()].map(Some));
            }
            for (number, version) in versions.into_iter().enumerate() {
                let damaged = disk.copy();
                match version {
                    Some(bytes) => damaged.open(&path, true).unwrap().write_all_at(&bytes, 0).unwrap(),
                    None => damaged.remove(&path).unwrap(),
                }
                match open(&damaged) {
                    Ok((_, recovered)) => assert!(recovered.groups == whole, "{path:?}, version {number}"),
                    Err(error) => {
                        assert!(matches!(error, WalError::Corrupt { .. }), "{error}");
                        assert!(!path.ends_with("watermark"), "{error}");
                    }
                }
            }
        }
    }
}

#[test]
fn a_power_failure_at_any_operation_leaves_a_log_that_opens_with_all_that_was_synced() {
    for seed in 0..600 {
        let disk = SimDisk::new(seed);
        let mut synced = 0;
        for _ in 0..3 {
            disk.fail_after(seed / 4);
            if let Ok((mut wal, _)) = open(&disk) {
                while write(&mut wal, BUSY, synced + 1).is_ok() {
                    synced += 1;
                }
            }
            disk.crash();
            let (_, recovered) = open(&disk.copy()).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            let last = recovered.groups.get(&BUSY).map_or(0, |log| log.last().index.0);
            assert!(last >= synced, "seed {seed}");
            synced = last;
        }
    }
}
