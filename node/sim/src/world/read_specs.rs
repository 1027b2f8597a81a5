//! Random changes of how reads are answered.

use super::World;
use super::process::Waiter;
use crate::rng::Rng;
use crate::testbed::conditions::MACHINES_MAX;
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_raft::roster::{ReadMode, ReadSpec, ResponderRange, Responders, Revisions, Span};
use althing_shard::Event;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A [`ReadMode`], as data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Mode {
    Index,
    Leader,
    Roster,
}

/// A read specification, as data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ReadSpecData {
    mode: Mode,
    /// Length of a lease in heartbeats.
    beats: u32,
    /// The responders of the keys `[k0, k2)` and of those from `k1` on, a bit for each machine. `None`: every voter,
    /// for all keys.
    parts: Option<(u64, u64)>,
}

impl ReadSpecData {
    /// The specification with which runs with leases begin.
    pub(super) const FIRST: Self = Self {
        mode: Mode::Roster,
        beats: 8,
        parts: None,
    };

    /// Mostly a roster.
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        let beats = u32::try_from(rng.between(4, 16)).expect("invariant: small");
        let mode = match rng.below(8) {
            0 => Mode::Index,
            1 | 2 => Mode::Leader,
            _ => Mode::Roster,
        };
        let parts = match rng.below(3) {
            0 => Some((rng.below(1 << MACHINES_MAX), rng.below(1 << MACHINES_MAX))),
            _ => None,
        };
        Self { mode, beats, parts }
    }
}

/// Draws a new rate for a clock. The extremes find most bugs.
pub(crate) fn draw_drift(rng: &mut Rng, most: u64) -> i64 {
    let signed = |ppm| i64::try_from(ppm).expect("invariant: below two million");
    let above = *rng.pick(&[0, most, 2 * most, 2 * most]).expect("invariant: not empty");
    signed(above) - signed(most)
}

impl World {
    pub(super) fn spec(&self, wish: ReadSpecData) -> ReadSpec {
        let members = |bits: u64| -> std::collections::BTreeSet<MemberId> {
            let chosen = (0..self.machines.len()).filter(|machine| bits & (1 << machine) != 0);
            chosen.map(|machine| self.machines[machine].member).collect()
        };
        let range = |start: &'static str, end: Option<&'static str>, bits| ResponderRange {
            span: Span::Range {
                start: Bytes::from_static(start.as_bytes()),
                end: end.map(|end| Bytes::from_static(end.as_bytes())),
            },
            members: members(bits),
        };
        let of_keys = self
            .scenario
            .conditions
            .leases
            .is_some_and(|leases| leases.revisions_of_keys);
        ReadSpec {
            mode: match wish.mode {
                Mode::Index => ReadMode::ReadIndex,
                Mode::Leader => ReadMode::LeaderLease,
                Mode::Roster => ReadMode::RosterLease,
            },
            responders: match wish.parts {
                Some((low, high)) if of_keys => {
                    Responders::Ranges(vec![range("k0", Some("k2"), low), range("k1", None, high)])
                }
                // Only a responder for all keys knows the newest revision.
                Some((low, high)) => Responders::Ranges(vec![range("", None, low | high)]),
                None => Responders::All,
            },
            revisions: if of_keys { Revisions::OfKeys } else { Revisions::Current },
            lease: self.scenario.conditions.heartbeat_interval * wish.beats,
        }
    }

    /// With shards, the scheduler carries the change out.
    pub(super) fn change_reads(&mut self, wish: ReadSpecData, instead: usize) {
        if self.scenario.has_shards() {
            self.wanted_reads = wish;
        } else {
            self.group_availability.disturbed(self.now);
            self.set_reads(self.leader(GroupId::META).unwrap_or(instead), self.spec(wish));
        }
    }

    /// How the keyspace is to answer reads, in a run with shards and read leases.
    pub(crate) fn keyspace_reads(&self) -> Option<ReadSpec> {
        self.scenario.conditions.leases.map(|_| self.spec(self.wanted_reads))
    }

    fn set_reads(&mut self, leader: usize, spec: ReadSpec) {
        self.ask_multi_raft(leader, Waiter::Nobody, |request, deadline| Event::SetReads {
            request,
            group: GroupId::META,
            spec,
            deadline,
        });
    }

    /// Turns leases on as soon as there is a leader.
    pub(super) fn begin_leases(&mut self) {
        let Some(leader) = self
            .leader(GroupId::META)
            .filter(|_| self.scenario.conditions.leases.is_some())
        else {
            return;
        };
        let unset = self.machines[leader]
            .process
            .as_ref()
            .and_then(|process| process.multi_raft.view(GroupId::META))
            .is_some_and(|view| view.raft.lease.reads.index == Index::ZERO);
        if unset {
            let spec = self.spec(ReadSpecData::FIRST);
            self.set_reads(leader, spec);
        }
    }
}
