//! Compares the map with a `BTreeMap` of single keys.

use super::super::{Change, Head};
use super::*;
use crate::mvcc::layout::{RowId, RowLocation};
use proptest::prelude::*;
use std::ops::RangeBounds;

type Model = BTreeMap<Vec<u8>, History>;

#[derive(Clone, Debug)]
enum Step {
    /// Puts or deletes each key.
    Write(Vec<(Vec<u8>, bool)>),
    /// Compacts at the present revision, so many keys from one on.
    Prune(Vec<u8>, usize),
    /// Splits at a key, writes the upper part's keys if they fall there, and merges the parts in one order or the other.
    SplitAndMerge(Vec<u8>, Vec<(Vec<u8>, bool)>, bool),
    /// Writes into further maps, and merges them.
    Merge(Vec<Vec<(Vec<u8>, bool)>>),
}

/// Few enough for keys to recur, and enough for many pages. Some are so long that two fill a page.
fn key() -> impl Strategy<Value = Vec<u8>> {
    let short = || proptest::collection::vec(0_u8..6, 0..5);
    let long = short().prop_map(|key| [key, vec![3; PAGE_BYTES_MAX / 2]].concat());
    prop_oneof![60 => short(), 1 => long]
}

fn step() -> impl Strategy<Value = Step> {
    let some_writes = |most| proptest::collection::vec((key(), proptest::bool::weighted(0.4)), 0..most);
    let writes = || some_writes(200);
    prop_oneof![
        writes().prop_map(Step::Write),
        (key(), 1_usize..400).prop_map(|(from, keys)| Step::Prune(from, keys)),
        (key(), writes(), any::<bool>()).prop_map(|(at, writes, turned)| Step::SplitAndMerge(at, writes, turned)),
        writes().prop_map(|writes| Step::Merge(vec![writes])),
        // So few that they are inserted.
        proptest::collection::vec(some_writes(20), 1..3).prop_map(Step::Merge),
    ]
}

fn write(map: &mut KeyMap, model: &mut Model, revision: &mut i64, writes: Vec<(Vec<u8>, bool)>) {
    for (key, removal) in writes {
        *revision += 1;
        let place = RowLocation {
            id: RowId {
                main: *revision,
                sub: 0,
            },
            source: 0,
            late: false,
        };
        let add = |history: &mut History| {
            history.changes.push(Change::new(place, 0, removal));
            history.head = Head {
                create: 0,
                version: i64::from(!removal),
            };
        };
        map.update(&key, add);
        add(model.entry(key).or_default());
    }
}

fn run(steps: Vec<Step>) -> (KeyMap, Model, i64) {
    let (mut map, mut model, mut revision) = (KeyMap::default(), Model::new(), 0);
    for step in steps {
        match step {
            Step::Write(writes) => write(&mut map, &mut model, &mut revision, writes),
            Step::Prune(from, keys) => {
                let compact = |history: &mut History| drop(history.changes.drain(..history.prunable(revision + 1)));
                let mut left = keys;
                map.prune(Bound::Included(&from), |_, history| {
                    compact(history);
                    left -= 1;
                    if left == 0 {
                        ControlFlow::Break(())
                    } else {
                        ControlFlow::Continue(())
                    }
                });
                model
                    .range_mut(from..)
                    .take(keys)
                    .for_each(|(_, history)| compact(history));
                model.retain(|_, history| !history.changes.is_empty());
            }
            Step::SplitAndMerge(at, mut writes, turned) => {
                let mut upper = map.split_off(&at);
                let all = (Bound::Unbounded, Bound::Unbounded);
                assert_eq!(upper.range(all).count(), model.range(at.clone()..).count());
                writes.retain(|(key, _)| *key >= at);
                write(&mut upper, &mut model, &mut revision, writes);
                if turned {
                    std::mem::swap(&mut map, &mut upper);
                }
                map = KeyMap::merged(vec![map, upper], |_, _, _| {
                    unreachable!("the parts have no key in common")
                });
            }
            Step::Merge(others) => {
                let mut maps = vec![map];
                for writes in others {
                    let mut other = KeyMap::default();
                    write(&mut other, &mut model, &mut revision, writes);
                    maps.push(other);
                }
                map = KeyMap::merged(maps, |_, history, later| history.join(later));
            }
        }
    }
    (map, model, revision)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(128)))]

    #[test]
    fn the_map_finds_lists_and_counts_what_a_map_of_single_keys_does(
        steps in proptest::collection::vec(step(), 0..12),
        ranges in proptest::collection::vec((key(), key(), 0..3, 0..3, 0_i64..40), 20),
    ) {
        let (map, model, revision) = run(steps);
        for (key, history) in &model {
            prop_assert_eq!(map.get(key), Some(history));
        }
        for (one, other, start, end, back) in ranges {
            prop_assert_eq!(map.get(&one), model.get(&one));
            let (low, high) = (one.clone().min(other.clone()), [one.max(other), vec![0]].concat());
            let bound = |kind, key| match kind {
                0 => Bound::Included(key),
                1 => Bound::Excluded(key),
                _ => Bound::Unbounded,
            };
            let bounds: Bounds<'_> = (bound(start, &low[..]), bound(end, &high[..]));
            let within = model.iter().filter(|(key, _)| RangeBounds::<[u8]>::contains(&bounds, &key[..]));
            let expected: Vec<_> = within.map(|(key, history)| (&key[..], history)).collect();
            prop_assert_eq!(map.range(bounds).collect::<Vec<_>>(), expected.clone());
            for at in [revision, revision - back, revision / 2] {
                let exists = |history: &History| history.at(at).is_some_and(|change| !change.removal());
                prop_assert_eq!(map.count(bounds, at), expected.iter().filter(|(_, history)| exists(history)).count());
            }
        }
    }
}

fn written(keys: impl Iterator<Item = (Vec<u8>, bool)>) -> KeyMap {
    run(vec![Step::Write(keys.collect())]).0
}

#[test]
fn the_few_keys_that_a_compaction_leaves_share_pages() {
    let mut map = written((0..3_200_u16).map(|number| (number.to_be_bytes().into(), number % 32 > 0)));
    map.prune(Bound::Unbounded, |_, history| {
        history.changes.retain(|change| !change.removal());
        ControlFlow::<()>::Continue(())
    });
    assert_eq!(map.count((Bound::Unbounded, Bound::Unbounded), i64::MAX), 100);
    assert_eq!(map.pages.len(), 4);
}

#[test]
fn huge_keys_share_pages_too() {
    let map = written((0..40).map(|number| (vec![number; 2 * PAGE_BYTES_MAX], false)));
    assert!(map.pages.len() <= 10, "{}", map.pages.len());
}

#[test]
fn a_discarded_map_gives_each_change_once() {
    let mut map = written((0..1_000_u16).map(|number| ((number % 300).to_be_bytes().into(), false)));
    let mut revisions: Vec<i64> = std::iter::from_fn(|| map.pop_change())
        .map(|change| change.main)
        .collect();
    revisions.sort_unstable();
    assert_eq!(revisions, Vec::from_iter(1..=1_000));
}
