//! What happens to a keyspace in a test, drawn at random.

use super::super::arb;
use althing_store::ops::{Command, Range, Txn};
use bytes::Bytes;
use proptest::prelude::*;

#[derive(Clone, Debug)]
pub enum Step {
    /// A command goes to the shards that own its keys.
    Run(Command),
    /// ... or to any one shard, whether it owns the keys or not.
    Misroute(Command, u8),
    /// A cross-shard transaction is prepared, and not decided yet.
    Prepare(Txn),
    /// All prepared transactions are decided, and finished on some shards only.
    Decide {
        commit: bool,
        finish: u8,
    },
    /// All transactions are decided and finished everywhere.
    Finish,
    Read(Range),
    Split(u8, Bytes, u8),
    Merge(u8),
    /// A shard is removed from the node, and comes back by a snapshot.
    Bounce(u8),
    Compact(i64),
    Sweep(u8),
    WriteOut(u8),
    Crash(u8),
}

pub fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        10 => arb::command().prop_map(Step::Run),
        1 => (arb::command(), any::<u8>()).prop_map(|(command, shard)| Step::Misroute(command, shard)),
        3 => arb::txn().prop_map(Step::Prepare),
        3 => arb::puts().prop_map(Step::Prepare),
        3 => (proptest::bool::weighted(0.8), any::<u8>())
            .prop_map(|(commit, finish)| Step::Decide { commit, finish }),
        2 => Just(Step::Finish),
        4 => arb::range().prop_map(Step::Read),
        3 => (any::<u8>(), arb::key(), any::<u8>()).prop_map(|(shard, at, slot)| Step::Split(shard, at, slot)),
        2 => any::<u8>().prop_map(Step::Merge),
        1 => any::<u8>().prop_map(Step::Bounce),
        2 => (1..40i64).prop_map(Step::Compact),
        4 => prop_oneof![1..8_u8, any::<u8>()].prop_map(Step::Sweep),
        1 => any::<u8>().prop_map(Step::WriteOut),
        2 => any::<u8>().prop_map(Step::Crash),
    ];
    proptest::collection::vec(step, 1..40)
}
