//! Which connections a member closes in a round, so that its peers get their share. Pure.

use crate::service::connection_report::ConnectionReport;
use althing_raft::ids::MemberId;
use althing_shard::tenancy::share_of;
use std::collections::{BTreeMap, BinaryHeap};

/// A peer may have so many fewer connections, or one part in so many. Of three members, each then has 30 %.
pub(super) const GAP_MIN: usize = 4;
const GAP_PARTS: usize = 8;
/// A round closes one part in so many of the gap. Other members do the same, and together they must not overshoot.
const STEP_PARTS: usize = 4;
/// About 40 handshakes a second.
const MOVES_MAX: usize = 200;
/// A keyspace's clients cannot reach a peer that gets less than one in so many of the closed connections: they name this member, or their Service
/// prefers it.
const MOVES_PER_ARRIVAL_MAX: usize = 16;
/// Rounds until the next try: half a minute, for a peer that the Services do not have yet; doubled up to an hour.
const PAUSE_ROUNDS_MIN: u32 = 6;
const PAUSE_ROUNDS_MAX: u32 = 720;

/// What was tried for a keyspace of which a peer has fewer connections.
#[derive(Default)]
struct PeerAttempt {
    /// Those of the peer before the `moves`.
    before: usize,
    moves: usize,
    pause_rounds: u32,
    rounds_left: u32,
}

impl PeerAttempt {
    fn is_due(&mut self, connections: usize) -> bool {
        if self.moves >= MOVES_PER_ARRIVAL_MAX {
            let is_futile = connections.saturating_sub(self.before) * MOVES_PER_ARRIVAL_MAX < self.moves;
            self.pause_rounds = if is_futile {
                (2 * self.pause_rounds).clamp(PAUSE_ROUNDS_MIN, PAUSE_ROUNDS_MAX)
            } else {
                0
            };
            (self.rounds_left, self.moves) = (self.pause_rounds, 0);
        }
        if self.moves == 0 {
            self.before = connections;
        }
        self.rounds_left = self.rounds_left.saturating_sub(1);
        self.rounds_left == 0
    }
}

#[derive(Default)]
pub(super) struct BalancePlanner(BTreeMap<(MemberId, u32), PeerAttempt>);

impl BalancePlanner {
    /// Returns a keyspace for each connection to close. `own` has the movable connections of each keyspace.
    pub(super) fn round(
        &mut self,
        own: &BTreeMap<u32, usize>,
        peers: &BTreeMap<MemberId, ConnectionReport>,
    ) -> Vec<u32> {
        let (mut earlier, mut neediest) = (std::mem::take(&mut self.0), None);
        for (&peer, report) in peers {
            let (mut ours, mut theirs, mut quotas) = (0, 0, Vec::new());
            for (&keyspace, &there) in &report.movable {
                let Some(&here) = own.get(&keyspace) else { continue };
                if here > there {
                    let attempt = earlier.remove(&(peer, keyspace)).unwrap_or_default();
                    if !self.0.entry((peer, keyspace)).or_insert(attempt).is_due(there) {
                        continue;
                    }
                    quotas.push(((here - there).div_ceil(STEP_PARTS), keyspace));
                }
                (ours, theirs) = (ours + here, theirs + there);
            }
            let gap = usize::saturating_sub(ours, theirs).min(report.free);
            if gap > GAP_MIN.max(ours / GAP_PARTS) {
                neediest = neediest.max(Some((gap, peer, quotas)));
            }
        }
        let Some((gap, peer, quotas)) = neediest else {
            return Vec::new();
        };
        let mut quotas = BinaryHeap::from(quotas);
        let moves = std::iter::from_fn(|| {
            let mut largest = quotas.peek_mut()?;
            largest.0 = largest.0.checked_sub(1)?;
            self.0.entry((peer, largest.1)).or_default().moves += 1;
            Some(largest.1)
        });
        moves.take((gap / STEP_PARTS).min(MOVES_MAX)).collect()
    }
}

/// Whether the peers lack slots for so many connections, or the largest keyspace would exceed its share of them. It has `largest` here,
/// or `None` without shares. If it `was` so, they need a tenth more, so that a status does not flap.
pub(super) fn is_overcommitted(
    connections: usize,
    largest: Option<usize>,
    peers: &BTreeMap<MemberId, ConnectionReport>,
    was: bool,
) -> bool {
    let sum = |of: fn(&ConnectionReport) -> usize| peers.values().map(of).sum::<usize>();
    let left = sum(|report| report.free).checked_sub(connections + if was { connections / 10 } else { 0 });
    let largest = largest.map_or(0, |here| here + sum(|report| report.largest));
    !peers.is_empty() && left.is_none_or(|left| largest as u64 > share_of(left as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two members have 60 connections of each tenant. Returns what all three have in the end, and how many were closed.
    fn play(tenants: u32, rounds: usize, service: impl Fn(usize, u32, usize) -> usize) -> ([usize; 3], usize) {
        let mut members = [60, 60, 0].map(|count| BTreeMap::from_iter((0..tenants).map(|tenant| (tenant, count))));
        let (mut planners, mut closed) = (<[BalancePlanner; 3]>::default(), 0);
        for _ in 0..rounds {
            let seen = members.clone();
            for (me, planner) in planners.iter_mut().enumerate() {
                let report = |peer: usize| {
                    (
                        MemberId(peer as u64),
                        ConnectionReport {
                            free: 12_000,
                            largest: 0,
                            movable: seen[peer].clone(),
                        },
                    )
                };
                for tenant in planner.round(&seen[me], &(0..3).filter(|peer| *peer != me).map(report).collect()) {
                    closed += 1;
                    *members[me].get_mut(&tenant).unwrap() -= 1;
                    *members[service(me, tenant, closed)].get_mut(&tenant).unwrap() += 1;
                }
            }
        }
        (members.map(|member| member.values().sum()), closed)
    }

    #[test]
    fn a_returned_member_gets_its_share_within_three_minutes_and_then_nothing_moves() {
        for tenants in [1, 100] {
            let (counts, closed) = play(tenants, 36, |_, _, number| number % 3);
            assert!((33..=40).contains(&(counts[2] / tenants as usize)), "{counts:?}");
            assert_eq!(play(tenants, 100, |_, _, number| number % 3), (counts, closed));
        }
    }

    #[test]
    fn clients_that_come_back_to_the_same_member_are_asked_once_an_hour() {
        let closed_in = |hours: usize| play(100, hours * 720, |me, _, _| me).1;
        // Two members try each tenant once, and stop in the round in which they have closed enough to tell.
        let enough = 2 * 100 * MOVES_PER_ARRIVAL_MAX;
        assert!((enough..2 * enough).contains(&(closed_in(3) - closed_in(2))));
    }

    #[test]
    fn a_tenant_whose_clients_name_their_member_holds_back_no_other() {
        let (counts, _) = play(2, 36, |me, tenant, number| if tenant == 0 { me } else { number % 3 });
        assert!((33..=45).contains(&counts[2]), "{counts:?}");
    }

    #[test]
    fn a_tenant_must_fit_into_its_share_of_the_others() {
        let warns = |each: usize, is_shared: bool| {
            let peers = [2, 3].map(|id| {
                (
                    MemberId(id),
                    ConnectionReport {
                        free: 300 - each,
                        largest: each,
                        movable: BTreeMap::new(),
                    },
                )
            });
            is_overcommitted(each, is_shared.then_some(each), &peers.into(), false)
        };
        assert_eq!(
            [warns(150, true), warns(151, true), warns(200, false), warns(201, false)],
            [false, true, false, true]
        );
    }

    #[test]
    fn a_peer_without_room_or_without_the_keyspace_gets_nothing() {
        let moves = |free, keyspace| {
            let peers = [(
                MemberId(2),
                ConnectionReport {
                    free,
                    largest: 0,
                    movable: [(keyspace, 0)].into(),
                },
            )]
            .into();
            (
                BalancePlanner::default().round(&[(7, 100)].into(), &peers).len(),
                is_overcommitted(100, None, &peers, false),
            )
        };
        assert_eq!(
            [moves(100, 7), moves(5, 7), moves(100, 8)],
            [(25, false), (0, true), (0, false)]
        );
    }
}
