//! Commands of clients on their way into multi-Raft. With several keyspaces, a turn of the event loop takes some of each, so that a keyspace
//! which writes much makes no turn long for the others. Pure.

use althing_raft::io::RequestId;
use althing_routing::limits::tenants::Shares;
use althing_routing::replicas::effects::HostAnswer;
use althing_shard::map::KeyspaceId;
use althing_shard::multi_raft::{GROUP_TURN_BYTES_MAX, HELD_BYTES_MAX, REQUESTS_MAX};
use althing_shard::tenancy::FairQueue;
use althing_shard::{Event, Refusal};
use std::collections::BTreeMap;

/// Commands of one turn: some milliseconds of work. The next turn follows at once.
const TURN_COMMANDS_MAX: usize = 1_024;
/// Bytes of them, for the same reason: as many as one group may write in a turn.
const TURN_BYTES_MAX: usize = GROUP_TURN_BYTES_MAX;
/// What a command costs beside its bytes, in bytes.
const COMMAND_COST: usize = 512;

/// The commands that wait.
#[derive(Default)]
pub(super) struct Intake {
    /// Each with the weight of its keyspace.
    waiting: FairQueue<(u32, Event)>,
    /// The bytes of these, for each keyspace that has any.
    bytes: BTreeMap<KeyspaceId, usize>,
    refused: Vec<RequestId>,
}

impl Intake {
    /// Whether nothing waits.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Gives an event back that need not wait: while there is one keyspace, none does.
    pub(super) fn pass(&mut self, event: Event, shares: &Shares) -> Option<Event> {
        if shares.are_one() && self.waiting.is_empty() {
            return Some(event);
        }
        let Event::Propose {
            request,
            group,
            command,
            ..
        } = &event
        else {
            return Some(event);
        };
        let share = shares.of(*group);
        let held = self.bytes.get(&share.keyspace).copied().unwrap_or_default();
        let bytes = held + command.len();
        if self.waiting.len_of(share.keyspace) < REQUESTS_MAX && bytes <= HELD_BYTES_MAX {
            self.bytes.insert(share.keyspace, bytes);
            self.waiting.push(share.keyspace, (share.weight, event));
        } else {
            self.refused.push(*request);
        }
        None
    }

    /// The commands of this turn.
    pub(super) fn turn(&mut self) -> Vec<Event> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while taken.len() < TURN_COMMANDS_MAX && bytes < TURN_BYTES_MAX {
            let Some((keyspace, (weight, event))) = self.waiting.pop(|_| true) else {
                break;
            };
            if let Event::Propose { command, .. } = &event {
                bytes += command.len();
                if let Some(held) = self.bytes.get_mut(&keyspace) {
                    *held -= command.len();
                    if *held == 0 {
                        self.bytes.remove(&keyspace);
                    }
                }
                let cost = command.len() + COMMAND_COST;
                self.waiting.charge(keyspace, weight, cost as u64);
            }
            taken.push(event);
        }
        taken
    }

    /// The answers to commands for which there was no room.
    pub(super) fn refusals(&mut self) -> Vec<HostAnswer> {
        let refused = self.refused.drain(..);
        refused
            .map(|request| (request, Err(Refusal::TooManyRequests)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::ids::{GroupId, MemberId, Now};
    use althing_routing::limits::tenants::Tenants;
    use althing_shard::map::{MemberRecord, ShardRecord};
    use althing_shard::meta::{KeyspaceSpec, MetaState};
    use bytes::Bytes;
    use std::sync::Arc;

    const QUIET: GroupId = GroupId(9);

    /// The first shard of the default keyspace, and perhaps one of another keyspace.
    fn shares(others: bool) -> Arc<Shares> {
        let mut map = MetaState::default();
        let members = BTreeMap::from([(MemberId(1), MemberRecord::default())]);
        map.apply(&map.initial_map(&members).unwrap());
        if others {
            let spec = KeyspaceSpec {
                shards: 1,
                ..KeyspaceSpec::default()
            };
            map.apply(&map.put_keyspace("quiet", &spec).unwrap());
            let first = map.shards[&GroupId::FIRST_SHARD].clone();
            let keyspace = KeyspaceId(2);
            map.shards.insert(QUIET, ShardRecord { keyspace, ..first });
        }
        let tenants = Tenants::default();
        tenants.update(&map);
        tenants.shares()
    }

    fn propose(group: GroupId, request: u64) -> Event {
        Event::Propose {
            request: RequestId(request),
            group,
            command: Bytes::from_static(b"put"),
            deadline: Now(0),
        }
    }

    #[test]
    fn a_command_of_a_quiet_keyspace_is_in_the_next_turn_whatever_the_others_send() {
        let (mut intake, shares) = (Intake::default(), shares(true));
        for request in 0..5_000 {
            assert_eq!(intake.pass(propose(GroupId::FIRST_SHARD, request), &shares), None);
        }
        assert_eq!(intake.turn().len(), TURN_COMMANDS_MAX);
        assert_eq!(intake.pass(propose(QUIET, 7_000), &shares), None);
        let turn = intake.turn();
        assert_eq!(turn.len(), TURN_COMMANDS_MAX);
        assert!(turn[..2].contains(&propose(QUIET, 7_000)));
        // Nothing else waits for commands.
        let other = Event::Campaign { group: QUIET };
        assert_eq!(intake.pass(other.clone(), &shares), Some(other));
    }

    #[test]
    fn what_is_too_much_for_a_keyspace_is_refused_and_takes_no_room_of_others() {
        let (mut intake, shares) = (Intake::default(), shares(true));
        let most = REQUESTS_MAX as u64;
        for request in 0..=most {
            intake.pass(propose(GroupId::FIRST_SHARD, request), &shares);
        }
        intake.pass(propose(QUIET, most + 1), &shares);
        let refused = vec![(RequestId(most), Err(Refusal::TooManyRequests))];
        assert_eq!((intake.refusals(), intake.refusals()), (refused, Vec::new()));
    }

    #[test]
    fn the_bytes_of_a_keyspace_that_wait_are_limited_too() {
        let (mut intake, shares) = (Intake::default(), shares(true));
        let large = Bytes::from(vec![0_u8; 1 << 20]);
        let propose = |request| Event::Propose {
            request: RequestId(request),
            group: GroupId::FIRST_SHARD,
            command: large.clone(),
            deadline: Now(0),
        };
        let most = (HELD_BYTES_MAX >> 20) as u64;
        for request in 0..most + 3 {
            intake.pass(propose(request), &shares);
        }
        assert_eq!(intake.refusals().len(), 3);
        while !intake.is_empty() {
            intake.turn();
        }
        assert!(intake.bytes.is_empty());
    }

    #[test]
    fn with_one_keyspace_nothing_waits() {
        let (mut intake, shares) = (Intake::default(), shares(false));
        let event = propose(GroupId::FIRST_SHARD, 1);
        assert_eq!(intake.pass(event.clone(), &shares), Some(event));
        assert!(intake.is_empty() && intake.turn().is_empty());
    }
}
