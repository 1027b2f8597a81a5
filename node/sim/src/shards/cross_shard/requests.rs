//! The next request of a client, in each workload.

use super::Workload;
use crate::one_group::clients::put;
use crate::rng::Rng;
use althing_store::ops::{Command, Compare, CompareOp, CompareTarget, Delete, KeyRange, Op, OpResult, Put, Range, Txn};
use bytes::Bytes;

/// A client's request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Request {
    Write(Command),
    Read(Range),
}

/// `last` is the client's previous request, with its result if it succeeded. Every value is written only once.
pub(super) fn next(
    workload: Workload,
    client: usize,
    step: usize,
    last: Option<(&Request, Option<&OpResult>)>,
    rng: &mut Rng,
) -> Request {
    let value = format!("{step}-{client}");
    let write = |key: &str| Request::Write(Command::Put(put(key, &value)));
    let read_all = Request::Read(Range::of(KeyRange::From(Bytes::new())));
    match workload {
        Workload::Mixed => anything(rng, &value),
        Workload::LongFork if client < 2 => write([["a", "h"], ["c", "f"]][client][step % 2]),
        Workload::LongFork if rng.chance(500) => {
            Request::Read(Range::of(KeyRange::Single(bytes(["h", "a", "f", "c"][step % 4]))))
        }
        Workload::IdleRead if step % 2 == 1 => write(key(rng)),
        Workload::HotPair if client > 0 => Request::Write(Command::Txn(Txn {
            success: ["a", "h"].map(|key| Op::Put(put(key, &value))).into(),
            ..Txn::default()
        })),
        Workload::LongFork | Workload::IdleRead | Workload::HotPair => read_all,
        Workload::Mutex => {
            let Some((Request::Read(_), Some(OpResult::Range(found)))) = last else {
                return read_all;
            };
            let mine = KEYS[client];
            if found.kvs.iter().all(|kv| kv.key != mine) {
                return write(mine);
            }
            let oldest = found.kvs.iter().min_by_key(|kv| kv.create_revision);
            let release = Delete {
                keys: KeyRange::Single(bytes(mine)),
                prev_kv: false,
            };
            if oldest.is_some_and(|kv| kv.key == mine) {
                Request::Write(Command::Delete(release))
            } else {
                read_all
            }
        }
    }
}

/// Keys, two per shard.
const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn key(rng: &mut Rng) -> &'static str {
    rng.pick(&KEYS).expect("there are keys")
}

fn keys(rng: &mut Rng) -> KeyRange {
    match rng.below(12) {
        0 => KeyRange::From(Bytes::new()),
        1 | 2 => {
            let (one, other) = (key(rng), key(rng));
            KeyRange::Between(bytes(one.min(other)), bytes(one.max(other)))
        }
        _ => KeyRange::Single(bytes(key(rng))),
    }
}

fn compare(rng: &mut Rng) -> Compare {
    let number = rng.below(4) as i64;
    let target = match rng.below(3) {
        0 => CompareTarget::Version(number),
        1 => CompareTarget::Create(number * 40),
        _ => CompareTarget::Value(bytes(&(rng.below(100)).to_string())),
    };
    let op = match rng.below(3) {
        0 => CompareOp::Equal,
        1 => CompareOp::Less,
        _ => CompareOp::NotEqual,
    };
    let keys = keys(rng);
    Compare { keys, op, target }
}

fn ops(rng: &mut Rng, value: &str, most: u64, depth: u32) -> Vec<Op> {
    let mut ops = Vec::new();
    let mut free: Vec<&str> = KEYS.to_vec();
    for _ in 0..rng.between(1, most) {
        match rng.below(if depth == 0 { 9 } else { 10 }) {
            0 | 1 => ops.push(Op::Range(Range::of(keys(rng)))),
            2 => ops.push(Op::Delete(Delete {
                keys: keys(rng),
                prev_kv: rng.chance(500),
            })),
            9 => ops.push(Op::Txn(txn(rng, value, depth - 1))),
            _ => {
                let key = free.remove(rng.below(free.len() as u64) as usize);
                ops.push(Op::Put(Put {
                    prev_kv: rng.chance(300),
                    ..put(key, value)
                }));
            }
        }
    }
    ops
}

fn txn(rng: &mut Rng, value: &str, depth: u32) -> Txn {
    let compares = (0..rng.below(3)).map(|_| compare(rng)).collect();
    Txn {
        compares,
        success: ops(rng, value, 4, depth),
        failure: ops(rng, value, 3, depth),
    }
}

/// Draws a request of any kind.
fn anything(rng: &mut Rng, value: &str) -> Request {
    match rng.below(10) {
        0..=2 => Request::Read(Range::of(keys(rng))),
        3..=5 => Request::Write(Command::Put(Put {
            prev_kv: rng.chance(300),
            ..put(key(rng), value)
        })),
        6 => Request::Write(Command::Delete(Delete {
            keys: keys(rng),
            prev_kv: true,
        })),
        _ => {
            let txn = txn(rng, value, 1);
            if txn.read_only() {
                return Request::Read(Range::of(KeyRange::From(Bytes::new())));
            }
            Request::Write(Command::Txn(txn))
        }
    }
}
