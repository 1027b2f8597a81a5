//! Liveness of the nodes that share groups with this one.
//!
//! Groups that hibernate send nothing. Instead, each node sends a sign of life to each neighbour several times per
//! election timeout: one small message per pair of nodes, whatever the number of groups. A neighbour that is silent for an
//! election timeout, or that has restarted and so leads nothing any more, wakes the hibernating groups that rely on it,
//! a bounded number per turn.
//!
//! Each node derives its neighbours from the memberships that it knows, which may be stale. A node that missed a
//! membership change may know none of the members that remain. It would send them no sign of life, and they would
//! hibernate without it. So a node with a group that has no leader also answers signs of life from nodes that it does
//! not know.

use super::{Group, MultiRaft};
use crate::meta::LARGE_CLUSTER_MIN;
use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, MemberId, Now, Term};
use althing_raft::io::{Input, Role};
use althing_raft::mark::Mark;
use althing_raft::message::{Body, Message};
use althing_raft::pacing::busy_heartbeat_interval;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Most groups that one turn wakes because of other nodes: some milliseconds of work, then new events are handled.
pub const WAKES_PER_TURN_MAX: usize = 1_024;

/// Most unknown nodes that are answered per heartbeat interval: more than a cluster has members that could wait for
/// this node. A node without an answer sends its next sign of life an interval later.
const STRANGERS_PER_BEAT_MAX: usize = 64;

/// Liveness of one node.
struct PeerState {
    /// Number of groups here whose configuration contains the node.
    groups: usize,
    heard: Now,
    /// The boot that the node last named.
    boot: Option<u64>,
    silent: bool,
}

/// What has happened to a node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum News {
    /// Not reported if the node has returned before it is the group's turn.
    Silent,
    Restarted,
    Returned,
}

/// A report that a group must get about a node.
struct Wake {
    peer: MemberId,
    group: GroupId,
    news: News,
}

/// Liveness of all nodes that share a group with this one.
pub(super) struct PeerLiveness {
    all: BTreeMap<MemberId, PeerState>,
    /// Unknown nodes that sent a sign of life since this node's last one. The next one answers them, not an immediate
    /// message: two nodes that both miss a leader and do not know each other would answer each other's answers as fast
    /// as the network carries them.
    strangers: BTreeSet<MemberId>,
    /// When to send the next signs of life.
    beat_at: Now,
    wakes: VecDeque<Wake>,
}

impl PeerLiveness {
    pub(super) fn new() -> Self {
        Self {
            all: BTreeMap::new(),
            strangers: BTreeSet::new(),
            beat_at: Now::default(),
            wakes: VecDeque::new(),
        }
    }

    /// When signs of life or reports to groups are due.
    pub(super) fn deadline(&self) -> Option<Now> {
        if !self.wakes.is_empty() {
            return Some(Now::default());
        }
        self.beats().then_some(self.beat_at)
    }

    /// Whether any node expects signs of life.
    fn beats(&self) -> bool {
        !self.all.is_empty() || !self.strangers.is_empty()
    }

    /// Records that a node was heard, and returns whether it had been silent.
    fn heard(&mut self, now: Now, from: MemberId) -> bool {
        let Some(neighbour) = self.all.get_mut(&from) else {
            return false;
        };
        neighbour.heard = now;
        std::mem::take(&mut neighbour.silent)
    }

    fn is_silent(&self, peer: MemberId) -> bool {
        self.all.get(&peer).is_none_or(|neighbour| neighbour.silent)
    }

    /// Records a node's boot, and returns whether the node has restarted since it last named one.
    fn boots(&mut self, from: MemberId, boot: u64) -> bool {
        let neighbour = self.all.get_mut(&from);
        let before = neighbour.and_then(|neighbour| neighbour.boot.replace(boot));
        before.is_some_and(|before| before != boot)
    }

    /// Marks and returns neighbours that have been silent for `silence`. A member that was held up itself cannot tell,
    /// because their messages may still wait to be read; it counts them all as heard.
    fn fall_silent(&mut self, now: Now, silence: Duration) -> Vec<MemberId> {
        let held_up = now.since(self.beat_at) >= silence / 2;
        let mut fell = Vec::new();
        for (peer, neighbour) in &mut self.all {
            if held_up {
                neighbour.heard = now;
            } else if !neighbour.silent && now.since(neighbour.heard) >= silence {
                neighbour.silent = true;
                fell.push(*peer);
            }
        }
        fell
    }
}

/// The members with which a group makes this one exchange signs of life. Every member is in the meta group, where only
/// voters can lead: in a large cluster its learners do not watch each other.
fn neighbours(me: MemberId, id: GroupId, config: &ConfigState) -> BTreeSet<MemberId> {
    let members = config.members();
    if id == GroupId::META && members.len() >= LARGE_CLUSTER_MIN && !config.is_voter(me) {
        config.voting()
    } else {
        members
    }
}

impl MultiRaft {
    /// Updates the neighbours after a group's configuration changed.
    pub(super) fn peers_change(&mut self, now: Now, id: GroupId, before: &ConfigState, after: &ConfigState) {
        if before == after {
            return;
        }
        let [before, after] = [before, after].map(|config| neighbours(self.config.me, id, config));
        for peer in after.difference(&before).filter(|peer| **peer != self.config.me) {
            let neighbour = self.peer_liveness.all.entry(*peer).or_insert(PeerState {
                groups: 0,
                heard: now,
                boot: None,
                silent: false,
            });
            neighbour.groups += 1;
        }
        for peer in before.difference(&after) {
            if let Some(neighbour) = self.peer_liveness.all.get_mut(peer) {
                neighbour.groups -= 1;
                if neighbour.groups == 0 {
                    self.peer_liveness.all.remove(peer);
                }
            }
        }
    }

    /// Takes any message of a node as a sign of life.
    pub(super) fn hear_node(&mut self, now: Now, message: &Message) {
        if self.config.silence.is_none() {
            return;
        }
        if self.peer_liveness.heard(now, message.from) {
            Mark::NodeReturned.hit();
            self.tell_groups_of(message.from, News::Returned);
        }
        if let Body::Alive { boot } = message.body {
            if self.peer_liveness.boots(message.from, boot) {
                Mark::NodeRestarted.hit();
                self.tell_groups_of(message.from, News::Restarted);
            }
            let stranger = !self.peer_liveness.all.contains_key(&message.from);
            if stranger && self.peer_liveness.strangers.len() < STRANGERS_PER_BEAT_MAX && self.misses_leader() {
                self.peer_liveness.strangers.insert(message.from);
            }
        }
    }

    fn misses_leader(&self) -> bool {
        let mut softs = self.groups.values().map(|group| &group.soft);
        softs.any(|soft| soft.role != Role::Leader && soft.leader.is_none())
    }

    fn say_alive(&mut self, to: MemberId) {
        let boot = self.config.nonce.0;
        self.turn.sends.entry(to).or_default().push(Message {
            group: GroupId::META,
            from: self.config.me,
            to,
            term: Term::ZERO,
            body: Body::Alive { boot },
        });
    }

    fn tell_groups_of(&mut self, peer: MemberId, news: News) {
        let matters = |(_, group): &(&GroupId, &Group)| {
            let listens = group.raft.hibernates() || group.soft.role == Role::Leader;
            listens && group.soft.config.contains(peer)
        };
        let groups = self.groups.iter().filter(matters);
        let wakes = groups.map(|(id, _)| Wake { peer, group: *id, news });
        self.peer_liveness.wakes.extend(wakes);
    }

    /// Tells the leader of a group which members are silent, after its election or a change of its configuration.
    pub(super) fn tell_absent(&mut self, id: GroupId) {
        let Some(group) = self.groups.get(&id).filter(|group| group.soft.role == Role::Leader) else {
            return;
        };
        let silent = self.peer_liveness.all.iter().filter(|(_, neighbour)| neighbour.silent);
        let absent = silent.filter(|(peer, _)| group.soft.config.contains(**peer));
        let wakes = absent.map(|(peer, _)| Wake {
            peer: *peer,
            group: id,
            news: News::Silent,
        });
        let wakes: Vec<_> = wakes.collect();
        self.peer_liveness.wakes.extend(wakes);
    }

    /// The time between two signs of life. They leave together with heartbeats.
    fn alive_interval(&self, silence: Duration) -> Duration {
        let heartbeat = self.config.heartbeat_interval;
        let longest = busy_heartbeat_interval(heartbeat, silence);
        if self.is_busy {
            longest
        } else if self.quiesces {
            heartbeat * u32::try_from(longest.as_nanos() / heartbeat.as_nanos().max(1)).unwrap_or(1)
        } else {
            heartbeat
        }
    }

    /// Sends signs of life, finds silent neighbours, and reports to some of the groups that rely on them.
    pub(super) fn look_around(&mut self, now: Now) {
        let Some(silence) = self.config.silence else { return };
        if self.peer_liveness.beats() && self.peer_liveness.beat_at <= now {
            for peer in self.peer_liveness.fall_silent(now, silence) {
                Mark::NodeSilent.hit();
                self.tell_groups_of(peer, News::Silent);
            }
            self.peer_liveness.beat_at = now.next_tick(self.alive_interval(silence));
            let neighbours: Vec<_> = self.peer_liveness.all.keys().copied().collect();
            for peer in neighbours {
                self.say_alive(peer);
            }
            for stranger in std::mem::take(&mut self.peer_liveness.strangers) {
                if self.peer_liveness.all.contains_key(&stranger) {
                    continue;
                }
                Mark::StrangerAnswered.hit();
                self.say_alive(stranger);
            }
        }
        for _ in 0..WAKES_PER_TURN_MAX {
            let Some(wake) = self.peer_liveness.wakes.pop_front() else {
                break;
            };
            let Wake { peer, group, news } = wake;
            match news {
                News::Silent if self.peer_liveness.is_silent(peer) => self.step(now, group, Input::Silent(peer)),
                News::Silent => {}
                News::Restarted => {
                    // `Silent` makes followers drop their old leader and wakes a leader. `Returned` ends the absence at
                    // once, since the node was just heard.
                    self.step(now, group, Input::Silent(peer));
                    self.step(now, group, Input::Returned(peer));
                }
                News::Returned => self.step(now, group, Input::Returned(peer)),
            }
        }
    }

    /// Number of groups that hibernate here.
    #[must_use]
    pub fn hibernating(&self) -> usize {
        self.groups.values().filter(|group| group.raft.hibernates()).count()
    }
}
