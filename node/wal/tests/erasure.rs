//! No file keeps the entries of a group that has left.

use althing_raft::entry::{Entry, Payload};
use althing_raft::ids::{GroupId, Index, LogPosition, Term};
use althing_wal::sim_disk::SimDisk;
use althing_wal::{Disk, GroupWrite, Options, Recovered, Wal, WalError};
use std::path::Path;
use std::sync::Arc;

const STAYS: GroupId = GroupId(1);
const LEAVES: GroupId = GroupId(2);
const SECRET: &str = "a secret. ";

fn open(disk: &SimDisk) -> (Wal, Recovered) {
    Wal::open(
        Arc::new(disk.clone()),
        Path::new("/wal"),
        Options { segment_bytes: 4096 },
    )
    .unwrap()
}

fn entry(index: u64, text: &str) -> Entry {
    Entry {
        term: Term(1),
        index: Index(index),
        payload: Payload::Command(text.repeat(20).into()),
    }
}

fn write(wal: &mut Wal, group: GroupId, reset_to: Option<LogPosition>, entries: Vec<Entry>) {
    wal.append(&[GroupWrite {
        group,
        hard_state: None,
        reset_to,
        entries,
    }])
    .unwrap();
    wal.sync().unwrap();
}

fn files_with_secret(disk: &SimDisk) -> usize {
    let has_it = |path: &&std::path::PathBuf| {
        let file = disk.open(path, false).unwrap();
        let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
        file.read_exact_at(&mut bytes, 0).unwrap();
        bytes.windows(SECRET.len()).any(|bytes| bytes == SECRET.as_bytes())
    };
    disk.paths().iter().filter(has_it).count()
}

/// With the secret in spares, beside live entries, and in the unused end of the active segment.
fn log_after_a_departure(disk: &SimDisk) -> Wal {
    let mut wal = open(disk).0;
    for index in 1..=90 {
        write(&mut wal, LEAVES, None, vec![entry(index, SECRET)]);
        if index > 70 {
            write(&mut wal, STAYS, None, vec![entry(index - 70, "stays")]);
        }
    }
    write(&mut wal, LEAVES, Some(LogPosition::default()), Vec::new());
    assert!(wal.stats().spares > 0 && files_with_secret(disk) > 3);
    wal
}

fn erase(wal: &mut Wal) -> Result<(), WalError> {
    wal.begin_erasure()?;
    while wal.erase_some()? {}
    assert!(!wal.is_erasing());
    Ok(())
}

#[test]
fn an_erasure_that_a_crash_ends_at_any_step_loses_nothing_and_the_next_one_leaves_no_trace() {
    for ops in 0.. {
        let disk = SimDisk::new(ops);
        let mut wal = log_after_a_departure(&disk);
        disk.fail_after(ops);
        let has_ended = erase(&mut wal).is_ok();
        drop(wal);
        disk.crash();
        let (mut wal, recovered) = open(&disk);
        let expected = Vec::from_iter((1..=20).map(|index| entry(index, "stays")));
        assert_eq!(recovered.groups[&STAYS].entries, expected, "after {ops} steps");
        if !has_ended {
            erase(&mut wal).unwrap();
        }
        assert_eq!(files_with_secret(&disk), 0, "after {ops} steps");
        if has_ended {
            return assert!(ops > 20);
        }
    }
}

#[test]
fn an_erasure_waits_for_room_and_for_a_member_that_is_behind() {
    let disk = SimDisk::new(1);
    let mut wal = log_after_a_departure(&disk);
    let last = LogPosition {
        term: Term(1),
        index: Index(20),
    };
    wal.compact_keeping(STAYS, last, Index(3)).unwrap();
    disk.fill(true);
    assert!(matches!(erase(&mut wal), Err(WalError::NoSpace { .. })));
    disk.fill(false);
    while wal.erase_some().unwrap() {}
    assert!(wal.is_erasing() && wal.stored(STAYS, Index(4), Index(20)).is_some());
    wal.compact(STAYS, last).unwrap();
    while wal.erase_some().unwrap() {}
    assert_eq!((wal.is_erasing(), files_with_secret(&disk)), (false, 0));
}
