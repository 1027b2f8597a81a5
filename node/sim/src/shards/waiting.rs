//! Many clients use the same keys while nothing fails, and each may wait only for a limited time.
//!
//! Some clients write one hot pair of keys again and again, which lies on two shards as soon as there are two; others
//! write pairs of their own. Beside them, one client lists all keys, one writes and reads a key of the hot pair, and
//! one uses keys that no other client touches. All the time shards are split and merged.

use super::checker::{Ask, End};
use crate::history::Op;
use crate::rng::Rng;
use crate::testbed::conditions::MS;
use std::collections::BTreeMap;

/// Keys of such a run: the outermost pair is the hot one, the innermost four are quiet.
pub(crate) const HOT_KEYS: u64 = 16;
const QUIET: std::ops::Range<u64> = 6..10;

/// Longest time for a key that no other client touches, even while its shard is split or merged.
const QUIET_MAX: u64 = 1_500 * MS;
/// Until then a group may have no leader, because its first election is not over. Requests from that time also wait for
/// the election.
const FIRST_ELECTION: u64 = 1_500 * MS;
/// Longest time for everything else: fifteen clients that take turns with one pair need far less.
pub(super) const BUSY_MAX: u64 = 3_000 * MS;

/// Error of a client whose command was forwarded by a replica that then left its shard.
const REPLICA_LEFT: &str = "LeaderChanged";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Role {
    Lists,
    WritesQuietKeys,
    WritesHotKey,
    WritesHotPair,
    WritesOwnPair(u64),
}

fn role(client: u32) -> Role {
    match client {
        0 => Role::Lists,
        1 => Role::WritesQuietKeys,
        2 => Role::WritesHotKey,
        _ if client.is_multiple_of(2) => Role::WritesOwnPair(1 + u64::from(client) / 2 % (QUIET.start - 1)),
        _ => Role::WritesHotPair,
    }
}

fn key(number: u64) -> String {
    format!("k{number:02}")
}

/// The next request of a client.
pub(crate) fn next(client: u32, written: u32, rng: &mut Rng) -> Ask {
    let value = || format!("{client}-{written}");
    let pair = |number: u64| {
        let puts = [number, HOT_KEYS - 1 - number].map(|number| (key(number), value()));
        Ask::Txn {
            puts: BTreeMap::from(puts),
            expect: None,
        }
    };
    let one = |key: String, rng: &mut Rng| {
        Ask::One(if rng.chance(300) {
            Op::Get { key }
        } else {
            Op::Put { key, value: value() }
        })
    };
    match role(client) {
        Role::Lists => Ask::Range,
        Role::WritesQuietKeys => one(key(rng.between(QUIET.start, QUIET.end - 1)), rng),
        Role::WritesHotKey => one(key(0), rng),
        Role::WritesHotPair => pair(0),
        Role::WritesOwnPair(number) => pair(number),
    }
}

/// Checks how long a request took; `None` if that is acceptable.
pub(crate) fn check_wait(client: u32, ask: &Ask, end: &End, invoked: u64, now: u64) -> Option<String> {
    let most = match role(client) {
        Role::WritesQuietKeys if invoked >= FIRST_ELECTION => QUIET_MAX,
        Role::WritesQuietKeys => FIRST_ELECTION + QUIET_MAX,
        Role::Lists | Role::WritesHotKey | Role::WritesHotPair | Role::WritesOwnPair(_) => BUSY_MAX,
    };
    let took = (now - invoked) / MS;
    match end {
        End::Ok(_) if took <= most / MS => None,
        End::Unknown(why) if why == REPLICA_LEFT && took <= most / MS => None,
        End::Ok(_) => Some(format!("waiting: {ask:?} took {took} ms where nothing fails")),
        End::Failed(why) | End::Unknown(why) => Some(format!(
            "waiting: {ask:?} was not done in {took} ms where nothing fails: {why}"
        )),
    }
}
