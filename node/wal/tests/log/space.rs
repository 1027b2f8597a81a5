//! The space that the log takes: segments that are used again, and volumes that are full.

use super::*;
use althing_raft::entry::ReadLeaseState;
use althing_raft::ids::Epoch;
use althing_raft::roster::Ballot;
use althing_wal::LAGGARD_SEGMENTS;
use std::sync::atomic::{AtomicU64, Ordering};

#[test]
fn segments_die_when_every_group_has_compacted_past_them_and_are_used_again() {
    let disk = SimDisk::new(1);
    let (mut wal, _) = open(&disk);
    let other = GroupId(2);
    wal.append(&[write(other, entries(1, 1..=220)), write(G, entries(1, 1..=100))])
        .unwrap();
    wal.sync().unwrap();
    let before = wal.stats();
    wal.compact(G, position(1, 90)).unwrap();
    wal.sync().unwrap();
    assert_eq!(
        wal.stats().segments,
        before.segments,
        "the other group's entries are in the oldest segments"
    );
    assert_eq!(wal.stats().oldest_group, Some(other));
    wal.compact(other, position(1, 220)).unwrap();
    wal.sync().unwrap();
    assert!(wal.stats().segments <= 2, "{:?}", wal.stats());
    assert_eq!(wal.stats().oldest_group.filter(|group| *group == other), None);
    assert!(wal.stats().spares > 0);
    let spares = wal.stats().spares;
    commit(&mut wal, entries(1, 101..=200));
    assert!(wal.stats().spares < spares);
    disk.crash();
    let (_, recovered) = open(&disk);
    assert_eq!(recovered.groups[&G].log_start, position(1, 90));
    assert_eq!(recovered.groups[&G].entries, entries(1, 91..=200));
    assert_eq!(recovered.groups[&other].log_start, position(1, 220));
    assert_eq!(recovered.groups[&other].entries, vec![]);
}

#[test]
fn a_group_that_never_compacts_does_not_keep_old_segments_for_ever() {
    let disk = SimDisk::new(1);
    let (mut wal, _) = open(&disk);
    let slow = GroupId(2);
    // The slow group writes now and then, the other group all the time.
    let mut slow_entries = Vec::new();
    for index in 1..=3_000 {
        if index % 250 == 1 {
            let next = entries(1, index / 250 + 1..=index / 250 + 1);
            slow_entries.extend(next.clone());
            wal.append(&[write(slow, next)]).unwrap();
        }
        commit(&mut wal, entries(1, index..=index));
        if index % 20 == 0 {
            wal.compact(G, position(1, index - 5)).unwrap();
        }
    }
    assert!(
        wal.stats().segments as usize <= LAGGARD_SEGMENTS + 1,
        "{:?} and the slow group's entries fit into one",
        wal.stats()
    );
    assert!(!segments(&disk).contains(&"0000000000000001.wal".to_owned()));
    disk.crash();
    let (mut wal, recovered) = open(&disk);
    assert_eq!(recovered.groups[&slow].entries, slow_entries);
    assert_eq!(recovered.groups[&slow].log_start, LogPosition::default());
    // Copies behave like other entries: they can be replaced and compacted.
    wal.append(&[write(slow, entries(2, 5..=6))]).unwrap();
    wal.compact(slow, position(1, 2)).unwrap();
    wal.sync().unwrap();
    drop(wal);
    let (_, recovered) = open(&disk);
    let expected = [slow_entries[2..4].to_vec(), entries(2, 5..=6)].concat();
    assert_eq!(recovered.groups[&slow].entries, expected);
}

#[test]
fn a_cramped_log_shrinks_to_one_segment_and_a_spare_without_a_write() {
    let disk = SimDisk::new(1);
    let (mut wal, _) = open(&disk);
    let (slow, mut last) = (GroupId(2), 0);
    let mut fill = |wal: &mut Wal, segments: u64| {
        while wal.stats().segments < segments {
            last += 1;
            commit(wal, entries(1, last..=last));
        }
        wal.compact(G, position(1, last)).unwrap();
    };
    let settle = |wal: &mut Wal| {
        (0..10).for_each(|_| wal.sync().unwrap());
        (wal.stats().segments, wal.stats().spares)
    };
    fill(&mut wal, 4);
    assert_eq!(settle(&mut wal), (1, 2));
    wal.set_cramped(true).unwrap();
    assert_eq!(settle(&mut wal), (1, 1));

    wal.set_cramped(false).unwrap();
    wal.append(&[write(slow, entries(1, 1..=4))]).unwrap();
    fill(&mut wal, 3);
    assert_eq!(settle(&mut wal), (3, 0));
    wal.set_cramped(true).unwrap();
    assert_eq!(settle(&mut wal), (1, 1));
    disk.crash();
    assert_eq!(open(&disk).1.groups[&slow].entries, entries(1, 1..=4));
}

#[test]
fn a_crash_at_any_operation_while_a_laggard_is_copied_loses_nothing() {
    let run = |disk: &SimDisk| -> Result<u64, WalError> {
        let (mut wal, _) = Wal::open(Arc::new(disk.clone()), Path::new(DIR), OPTIONS)?;
        wal.append(&[write(GroupId(2), entries(1, 1..=30))])?;
        wal.sync()?;
        let mut synced = 0;
        for index in 1..=600 {
            let step = |wal: &mut Wal| -> Result<(), WalError> {
                wal.append(&[write(G, entries(1, index..=index))])?;
                wal.sync()?;
                if index % 20 == 0 {
                    wal.compact(G, position(1, index - 5))?;
                }
                Ok(())
            };
            if step(&mut wal).is_err() {
                return Ok(synced);
            }
            synced = index;
        }
        Ok(synced)
    };
    let whole = SimDisk::new(0);
    run(&whole).unwrap();
    for at in (60..whole.ops()).step_by(7) {
        let disk = SimDisk::new(at);
        disk.fail_after(at);
        let Ok(synced) = run(&disk) else { continue };
        disk.crash();
        let (_, recovered) = open(&disk);
        let slow = &recovered.groups[&GroupId(2)];
        assert_eq!(slow.entries, entries(1, 1..=30), "after {at} operations");
        assert!(
            recovered.groups.get(&G).map_or(0, |log| log.last().index.0) >= synced,
            "after {at} operations"
        );
    }
}

#[test]
fn a_crash_at_any_operation_while_segments_are_recycled_loses_nothing_and_revives_nothing() {
    // Terms distinguish the old records of a recycled file from its new ones.
    let term = |index: u64| index / 40 + 1;
    let at = |index: u64| entry(term(index), index, &format!("value {index}"));
    let run = |disk: &SimDisk| -> (u64, u64) {
        let Ok((mut wal, _)) = try_open(disk) else {
            return (0, 0);
        };
        let mut recycled = 0;
        for index in 1..=400 {
            let spares = wal.stats().spares;
            let mut step = || -> Result<(), WalError> {
                wal.append(&[write(G, vec![at(index)])])?;
                if index % 10 == 0 {
                    wal.compact(G, position(term(index - 2), index - 2))?;
                }
                wal.sync()
            };
            if step().is_err() {
                return (index - 1, recycled);
            }
            recycled += u64::from(wal.stats().spares < spares);
        }
        (400, recycled)
    };
    let whole = SimDisk::new(0);
    let (_, recycled) = run(&whole);
    assert!(recycled >= 3, "only {recycled} segments were taken into use again");
    for ops in 0..whole.ops() {
        let disk = SimDisk::new(ops);
        disk.fail_after(ops);
        let (synced, _) = run(&disk);
        disk.crash();
        let (_, recovered) = open(&disk);
        let log = recovered.groups.get(&G).cloned().unwrap_or_default();
        let (first, last) = (log.log_start.index.0 + 1, log.last().index.0);
        assert!(last >= synced, "after {ops} operations: {last} of {synced}");
        assert_eq!(
            log.entries,
            (first..=last).map(at).collect::<Vec<_>>(),
            "after {ops} operations"
        );
    }
}

#[test]
fn a_log_that_is_mostly_alive_is_not_copied() {
    let disk = SimDisk::new(1);
    let (mut wal, _) = open(&disk);
    for batch in 0..30 {
        commit(&mut wal, entries(1, batch * 20 + 1..=batch * 20 + 20));
    }
    let stats = wal.stats();
    assert!(stats.live_bytes * 2 > stats.bytes, "{stats:?}");
    assert!(segments(&disk).contains(&"0000000000000001.wal".to_owned()));
}

#[test]
fn a_full_volume_refuses_a_batch_whole_and_takes_it_once_there_is_room() {
    let disk = SimDisk::new(1);
    let (mut wal, _) = open(&disk);
    commit(&mut wal, entries(1, 1..=5));
    disk.set_capacity(Some(2 * OPTIONS.segment_bytes + 100));
    let large = entries(1, 6..=300);
    for _ in 0..3 {
        let error = wal.append(&[write(G, large.clone())]).unwrap_err();
        assert!(matches!(error, WalError::NoSpace { .. }), "{error}");
        assert!(wal.wants_space());
    }
    assert!(
        disk.paths()
            .iter()
            .all(|path| path.extension().is_none_or(|end| end != "new")),
        "what was half allocated is given back"
    );
    // Meanwhile, smaller batches are accepted, and nothing of the refused one is in the log.
    commit(&mut wal, entries(2, 6..=8));
    let mut next = 9;
    loop {
        match wal.append(&[write(G, entries(2, next..=next))]) {
            Ok(()) => next += 1,
            Err(WalError::NoSpace { .. }) => break,
            Err(error) => panic!("{error}"),
        }
        wal.sync().unwrap();
    }
    assert!(next > 60, "the segments that were allocated are filled first: {next}");
    disk.set_capacity(None);
    let rest = entries(2, next..=400);
    commit(&mut wal, rest);
    assert!(!wal.wants_space());
    disk.crash();
    let (_, recovered) = open(&disk);
    assert_eq!(
        recovered.groups[&G].entries,
        [entries(1, 1..=5), entries(2, 6..=400)].concat()
    );
}

#[test]
fn a_log_that_asks_for_room_writes_nothing_to_find_out_that_there_is_none() {
    let disk = SimDisk::new(1);
    let (mut wal, _) = open(&disk);
    let free = Arc::new(AtomicU64::new(OPTIONS.segment_bytes - 1));
    let measured = Arc::clone(&free);
    wal.ask_for_room(move |bytes| measured.load(Ordering::Relaxed) >= bytes);
    commit(&mut wal, entries(1, 1..=5));
    let before = disk.ops();
    for _ in 0..3 {
        let error = wal.append(&[write(G, entries(1, 6..=300))]).unwrap_err();
        assert!(matches!(error, WalError::NoSpace { .. }), "{error}");
        assert!(wal.wants_space());
    }
    assert_eq!(disk.ops(), before);
    free.store(OPTIONS.segment_bytes, Ordering::Relaxed);
    commit(&mut wal, entries(1, 6..=300));
    assert!(!wal.wants_space());
}

#[test]
fn a_log_that_was_refused_a_segment_wants_none_once_an_old_one_has_died() {
    let disk = SimDisk::new(1);
    let (mut wal, _) = open(&disk);
    let mut next = 1;
    while wal.stats().segments < 3 {
        commit(&mut wal, entries(1, next..=next));
        next += 1;
    }
    disk.set_capacity(Some(0));
    let large = entries(1, next..=next + 60);
    assert!(wal.append(&[write(G, large.clone())]).unwrap_err().is_no_space());
    wal.compact(G, position(1, next - 1)).unwrap();
    wal.sync().unwrap();
    commit(&mut wal, large);
    wal.prepare().unwrap();
    assert!(!wal.wants_space(), "clients' writes would be refused for ever");
}

#[test]
fn a_cut_has_room_where_no_entry_has_any_and_frees_the_segment_that_the_next_one_needs() {
    let options = Options { segment_bytes: 1 << 20 };
    let disk = SimDisk::new(1);
    disk.set_capacity(Some(2 * options.segment_bytes));
    let (mut wal, _) = Wal::open(Arc::new(disk.clone()), Path::new(DIR), options).unwrap();
    let mut next = 1;
    // Filled to the last byte that a small entry can use.
    for some in [1_000, 1] {
        while wal.append(&[write(G, entries(1, next..=next + some - 1))]).is_ok() {
            next += some;
        }
    }
    assert!(wal.wants_space());
    assert_eq!(wal.stats().segments, 2);
    wal.compact(G, position(1, next - 1)).unwrap();
    wal.sync().unwrap();
    commit(&mut wal, entries(1, next..=next));
    drop(wal);
    disk.crash();
    let (_, recovered) = open(&disk);
    assert_eq!(recovered.groups[&G].entries, entries(1, next..=next));
}

#[test]
fn a_batch_of_many_new_groups_has_room_for_the_states_of_all_of_them_or_is_refused_whole() {
    let options = Options {
        segment_bytes: 16 << 10,
    };
    let large = HardState {
        lease: ReadLeaseState {
            incarnation: 1,
            adopted: Ballot {
                term: Term(3),
                epoch: Epoch(4),
            },
            ..ReadLeaseState::default()
        },
        ..hard_state(3, 0)
    };
    let text = "x".repeat(700);
    let newcomer = |group| GroupWrite {
        hard_state: Some(large),
        ..write(GroupId(group), (1..=4).map(|index| entry(1, index, &text)).collect())
    };
    let newcomers: Vec<_> = (2..=38).map(newcomer).collect();
    // For every fill level of the segment.
    for before in 1..=150 {
        let disk = SimDisk::new(1);
        let (mut wal, _) = Wal::open(Arc::new(disk.clone()), Path::new(DIR), options).unwrap();
        commit(&mut wal, entries(1, 1..=before));
        disk.set_capacity(Some(3 * options.segment_bytes));
        let error = wal.append(&newcomers).unwrap_err();
        assert!(error.is_no_space(), "{error}");
        disk.set_capacity(None);
        wal.append(&newcomers).unwrap();
        wal.sync().unwrap();
        drop(wal);
        let (_, recovered) = Wal::open(Arc::new(disk.clone()), Path::new(DIR), options).unwrap();
        for write in &newcomers {
            let found = &recovered.groups[&write.group];
            assert_eq!((found.hard_state, &found.entries), (large, &write.entries));
        }
    }
}

#[test]
fn more_groups_than_a_segment_can_begin_with_are_refused() {
    let disk = SimDisk::new(1);
    let (mut wal, _) = open(&disk);
    let states = |count| {
        let state = |group| GroupWrite {
            hard_state: Some(hard_state(1, 0)),
            ..write(GroupId(group), Vec::new())
        };
        (1..=count).map(state).collect::<Vec<_>>()
    };
    let error = wal.append(&states(50)).unwrap_err().to_string();
    expect_test::expect!["50 groups are too many for segments of 4096 bytes, which hold 9; raise the segment size"]
        .assert_eq(&error);
    wal.append(&states(9)).unwrap();
    wal.sync().unwrap();
    for round in 0..20 {
        commit(&mut wal, entries(1, 1 + round * 5..=5 + round * 5));
    }
    drop(wal);
    let (_, recovered) = open(&disk);
    assert_eq!(recovered.groups.len(), 9);
}

#[test]
fn the_next_segment_is_nearly_ready_when_large_batches_have_filled_the_active_one() {
    let mut options = OPTIONS;
    options.segment_bytes = 16 << 20;
    let (mut wal, _) = Wal::open(Arc::new(SimDisk::new(1)), Path::new(DIR), options).unwrap();
    for index in 1..=15 {
        commit(&mut wal, vec![entry(1, index, &"v".repeat(1 << 20))]);
        wal.prepare().unwrap();
    }
    assert!(wal.next_bytes() <= 2 << 20, "{} bytes are left", wal.next_bytes());
}
