//! Draws programs from a seed, with hostile values among ordinary ones. Pure.

use althing_lincheck::rng::Rng;
use althing_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, WatchCancelRequest, WatchCreateRequest,
};
use bytes::Bytes;

use super::program::{Comparison, Op, Step, Txn};

/// Number of steps of a program. The keyspace is emptied between two programs, which takes as long as some steps.
const STEPS: (u64, u64) = (20, 120);

/// Few keys, so that requests affect each other. At most twelve: etcd sorts more of them with an algorithm that does
/// not keep the order of equal ones.
const KEYS: [&[u8]; 12] = [
    b"\0",
    b"a",
    b"a\0",
    b"a/b",
    b"a0",
    b"b",
    b"c",
    b"c\0",
    &[b'k'; 1000],
    b"\x7f",
    b"\xff",
    b"\xff\xff",
];

const VALUES: [&[u8]; 5] = [b"", b"1", b"2", b"10", b"\0\xff \"=*"];

/// More than a request may have, and less than what the servers read of a message.
const TOO_LARGE: usize = 1_600_000;

/// Leases that clients name. They live until the program ends.
const NAMED: [i64; 2] = [77, 78];
/// A lease that expires within the program.
const SHORT: i64 = 79;
/// Steps for each lease that expires, on average: it takes seconds.
const EXPIRY_EVERY: u64 = 3000;

/// Levels of nested transactions.
const DEPTH: usize = 3;

/// The program of this number. `expiries`: leases may expire in it.
#[must_use]
pub fn draw(seed: u64, number: u64, expiries: bool) -> Vec<Step> {
    let rng = &mut Rng::split(seed, "differential", number);
    let mut program = Vec::new();
    for _ in 0..rng.between(STEPS.0, STEPS.1) {
        if expiries && rng.below(EXPIRY_EVERY) == 0 {
            expiry(&mut program, rng);
        }
        program.push(step(rng));
    }
    program
}

/// An index, each as likely as its weight.
fn weighted(rng: &mut Rng, weights: &[u64]) -> usize {
    let mut drawn = rng.below(weights.iter().sum());
    for (index, weight) in weights.iter().enumerate() {
        match drawn.checked_sub(*weight) {
            Some(rest) => drawn = rest,
            None => return index,
        }
    }
    weights.len()
}

fn one<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    *rng.pick(items).expect("invariant: there is an item")
}

fn one_in(rng: &mut Rng, number: u64) -> bool {
    rng.below(number) == 0
}

/// Uniform in `low..=high`, which are small numbers.
fn number(rng: &mut Rng, low: i64, high: i64) -> i64 {
    let width = u64::try_from(high - low).expect("invariant: low is not above high");
    low + i64::try_from(rng.between(0, width)).expect("invariant: a small number")
}

fn choice(rng: &mut Rng, choices: i64) -> i32 {
    i32::try_from(number(rng, 0, choices - 1)).expect("invariant: a small number")
}

fn key(rng: &mut Rng) -> Bytes {
    if one_in(rng, 40) {
        return Bytes::new();
    }
    Bytes::from_static(one(rng, &KEYS))
}

fn range_end(rng: &mut Rng) -> Bytes {
    match weighted(rng, &[5, 1, 4, 1]) {
        0 => Bytes::new(),
        1 => Bytes::from_static(b"\0"),
        2 => key(rng),
        _ => Bytes::from_static(b"d"),
    }
}

/// A revision of the program, or none, or one that never was.
fn revision(rng: &mut Rng) -> i64 {
    match weighted(rng, &[60, 20, 9, 1]) {
        0 => 0,
        1 => number(rng, -2, 60),
        2 => number(rng, 0, 4000),
        _ => one(rng, &[i64::MIN, i64::MAX]),
    }
}

/// A bound of revisions.
fn bound(rng: &mut Rng) -> i64 {
    match weighted(rng, &[8, 1, 1]) {
        0 => 0,
        1 => number(rng, -1, 60),
        _ => number(rng, 0, 2000),
    }
}

fn range(rng: &mut Rng) -> RangeRequest {
    RangeRequest {
        key: key(rng),
        range_end: range_end(rng),
        limit: match weighted(rng, &[50, 50, 1]) {
            0 => 0,
            1 => number(rng, -1, 5),
            _ => one(rng, &[i64::MIN, i64::MAX]),
        },
        revision: revision(rng),
        sort_order: if one_in(rng, 2) { choice(rng, 4) } else { 0 },
        sort_target: if one_in(rng, 2) { choice(rng, 6) } else { 0 },
        serializable: one_in(rng, 2),
        keys_only: one_in(rng, 4),
        count_only: one_in(rng, 5),
        min_mod_revision: bound(rng),
        max_mod_revision: bound(rng),
        min_create_revision: bound(rng),
        max_create_revision: bound(rng),
    }
}

/// A range as clients stream it: etcd has no streams that are sorted or filtered.
fn range_stream(rng: &mut Rng) -> RangeRequest {
    let range = range(rng);
    if one_in(rng, 4) {
        return range;
    }
    RangeRequest {
        sort_order: 0,
        sort_target: 0,
        min_mod_revision: 0,
        max_mod_revision: 0,
        min_create_revision: 0,
        max_create_revision: 0,
        ..range
    }
}

fn lease(rng: &mut Rng) -> i64 {
    match weighted(rng, &[10, 4, 1]) {
        0 => one(rng, &NAMED),
        1 => number(rng, -2, -1),
        _ => 0,
    }
}

fn put(rng: &mut Rng) -> PutRequest {
    PutRequest {
        key: key(rng),
        value: if one_in(rng, 2000) {
            vec![b'x'; TOO_LARGE].into()
        } else {
            Bytes::from_static(one(rng, &VALUES))
        },
        lease: if one_in(rng, 8) { lease(rng) } else { 0 },
        prev_kv: one_in(rng, 2),
        ignore_value: one_in(rng, 10),
        ignore_lease: one_in(rng, 10),
    }
}

fn delete(rng: &mut Rng) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: key(rng),
        range_end: range_end(rng),
        prev_kv: one_in(rng, 2),
    }
}

fn comparison(rng: &mut Rng) -> Comparison {
    // Now and then one that no server knows.
    let (targets, results) = if one_in(rng, 100) { (7, 6) } else { (5, 4) };
    let target = choice(rng, targets);
    Comparison {
        key: key(rng),
        range_end: range_end(rng),
        target,
        result: choice(rng, results),
        number: match target {
            3 => 0,
            // Which of two leases has the larger id depends on the server if it chose them.
            4 => one(rng, &[0, NAMED[0], NAMED[1]]),
            _ if one_in(rng, 2) => number(rng, 0, 4),
            _ => number(rng, 0, 60),
        },
        value: if target == 3 {
            Bytes::from_static(one(rng, &VALUES))
        } else {
            Bytes::new()
        },
    }
}

/// An operation of a transaction, which may have `depth` more levels.
fn op(rng: &mut Rng, depth: usize) -> Op {
    match weighted(rng, &[30, 50, 20, if depth > 0 { 25 } else { 0 }, 1]) {
        0 => Op::Range(range(rng)),
        1 => Op::Put(put(rng)),
        2 => {
            let delete = delete(rng);
            // etcd misses a put within a deletion that has no end. If the put keeps the old value, etcd then panics.
            let endless = delete.range_end == "\0";
            Op::Delete(DeleteRangeRequest {
                range_end: if endless { Bytes::new() } else { delete.range_end },
                ..delete
            })
        }
        3 => Op::Txn(txn(rng, depth - 1)),
        _ => Op::Nothing,
    }
}

fn txn(rng: &mut Rng, depth: usize) -> Txn {
    let branch = |rng: &mut Rng| -> Vec<Op> { (0..rng.below(4)).map(|_| op(rng, depth)).collect() };
    Txn {
        compare: (0..rng.below(3)).map(|_| comparison(rng)).collect(),
        success: branch(rng),
        failure: branch(rng),
    }
}

fn watch(rng: &mut Rng) -> WatchCreateRequest {
    WatchCreateRequest {
        key: key(rng),
        range_end: range_end(rng),
        start_revision: revision(rng),
        progress_notify: one_in(rng, 4),
        filters: (0..rng.below(3)).map(|_| choice(rng, 2)).collect(),
        prev_kv: one_in(rng, 2),
        watch_id: if one_in(rng, 3) { number(rng, 0, 5) } else { 0 },
        fragment: one_in(rng, 4),
    }
}

fn step(rng: &mut Rng) -> Step {
    match weighted(rng, &[160, 40, 180, 60, 300, 8, 16, 8, 8, 8, 4, 20, 8, 4]) {
        0 => Step::Op(Op::Range(range(rng))),
        1 => Step::RangeStream(range_stream(rng)),
        2 => Step::Op(Op::Put(put(rng))),
        3 => Step::Op(Op::Delete(delete(rng))),
        4 => Step::Op(Op::Txn(txn(rng, DEPTH))),
        5 => Step::Compact(CompactionRequest {
            revision: number(rng, -1, 80),
            physical: one_in(rng, 4),
        }),
        6 => Step::Grant(LeaseGrantRequest {
            id: if one_in(rng, 3) { 0 } else { one(rng, &NAMED) },
            ttl: one(rng, &[3600, 3600, 9_000_000_000, 9_000_000_001, i64::MAX]),
        }),
        7 => Step::Revoke(LeaseRevokeRequest { id: lease(rng) }),
        8 => Step::KeepAlive(LeaseKeepAliveRequest { id: lease(rng) }),
        9 => Step::TimeToLive(LeaseTimeToLiveRequest {
            id: lease(rng),
            keys: one_in(rng, 2),
        }),
        10 => Step::Leases,
        11 => Step::Watch(watch(rng)),
        12 => Step::Cancel(WatchCancelRequest {
            watch_id: number(rng, 0, 5),
        }),
        _ => Step::Events,
    }
}

/// A lease that expires, with keys.
fn expiry(program: &mut Vec<Step>, rng: &mut Rng) {
    program.push(Step::Grant(LeaseGrantRequest {
        id: SHORT,
        // Raised to the shortest time that a lease can live.
        ttl: one(rng, &[i64::MIN, -1, 0, 1]),
    }));
    for _ in 0..rng.between(0, 3) {
        program.push(Step::Op(Op::Put(PutRequest {
            key: Bytes::from_static(one(rng, &KEYS)),
            lease: SHORT,
            ..PutRequest::default()
        })));
    }
    program.push(Step::Expire(LeaseKeepAliveRequest { id: SHORT }));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::differential::text::Program;

    #[test]
    fn equal_seeds_draw_equal_programs_and_others_draw_others() {
        assert_eq!(draw(7, 3, true), draw(7, 3, true));
        assert_ne!(draw(7, 3, true), draw(7, 4, true));
        assert_ne!(draw(7, 3, true), draw(8, 3, true));
    }

    #[test]
    fn every_kind_of_request_is_drawn() {
        let steps = (0..400).flat_map(|number| draw(1, number, true));
        let kinds: BTreeSet<String> = steps
            .map(|step| Program(vec![step]).to_string())
            .filter_map(|text| Some(text.split_whitespace().next()?.to_owned()))
            .collect();
        assert_eq!(kinds.len(), 15, "{kinds:?}");
    }
}
