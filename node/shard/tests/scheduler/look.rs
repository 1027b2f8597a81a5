//! What the scheduler observes of the simulated cluster.

use super::group::{Group, Replica};
use super::world::{Mutant, World};
use althing_raft::ids::{Index, MemberId, Term};
use althing_raft::io::Role;
use althing_shard::scheduler::{GroupReport, MemberView, PeerReport};
use althing_store::partition::RevisionSource;
use bytes::Bytes;

impl World {
    /// Polls every member that answers.
    pub(crate) fn look(&mut self) {
        self.observed.wall_seconds = self.now.0 / 1_000_000_000;
        self.observed.failed_merges.learn(&self.meta, self.now, &self.limits);
        let members: Vec<MemberId> = self.members.keys().copied().collect();
        for id in members {
            let mute = self.chance(self.faults.mute);
            let member = &self.members[&id];
            if !member.joined {
                self.observed.members.remove(&id);
                continue;
            }
            let mut view = self.observed.members.remove(&id).unwrap_or_else(|| MemberView {
                name: member.name.clone(),
                labels: member.labels.clone(),
                ..MemberView::default()
            });
            view.is_learner = member.is_learner;
            if member.up && !mute {
                view.heard = Some(self.now);
                view.is_crowded = self.crowded == Some(id);
                let seen = member.groups.iter().map(|(group, replica)| {
                    let truth = &self.groups[group];
                    (*group, self.seen(id, replica, truth, *group))
                });
                view.groups = seen.collect();
                self.report_load(id);
            }
            self.observed.members.insert(id, view);
        }
        self.observed.load.advance(&self.meta, self.now);
    }

    fn seen(&self, member: MemberId, replica: &Replica, group: &Group, id: althing_raft::ids::GroupId) -> GroupReport {
        let state = &group.states[replica.applied];
        // With this mutant, a member that is asked to make a sealed state durable claims to have it.
        let blind = self.mutant == Some(Mutant::ConfirmBlindly) && group.now().sealed.is_some();
        let claimed = Replica::at(replica.incarnation, group.last());
        let (replica, state) = if blind {
            (&claimed, group.now())
        } else {
            (replica, state)
        };
        let leads = group.leader == Some(member);
        let role = match (leads, state.config.is_voter(member)) {
            (true, _) => Role::Leader,
            (false, true) => Role::Follower,
            (false, false) => Role::Learner,
        };
        let is_shard = state.source == RevisionSource::Sequenced;
        let mut seen = GroupReport {
            incarnation: replica.incarnation,
            role,
            leader: group.leader,
            term: Term(group.term),
            config: state.config.clone(),
            applied: group.position(replica.applied),
            last: group.position(replica.log),
            durable: group.position(replica.durable),
            peers: Default::default(),
            hibernating: false,
            reads: state.reads.clone(),
            shard_range: state.shard_range.clone(),
            source: state.source,
            revision: state.revision,
            sealed: state.sealed,
            transactions: 0,
            drained: state.drained,
            prepared_for: self.transactions.filter(|_| is_shard && state.drained.is_none()),
            decided_for: None,
            ceiling: state.ceiling,
            bytes: self.key_bytes * state.data.len() as u64,
            retained_bytes: 0,
            retained: state.retained,
            keys: state.data.len() as u64,
            writes_per_second: 0,
            middle: None,
        };
        if leads {
            for peer in state.config.members().into_iter().filter(|peer| *peer != member) {
                let matched = self.replica(peer, id).map_or(0, |replica| replica.log);
                let peer_seen = PeerReport {
                    matched: Index(matched as u64),
                    active: self.up(peer),
                    snapshot: false,
                    refuses: self.stays_empty(peer, id),
                };
                seen.peers.insert(peer, peer_seen);
            }
            let middle: Option<&Bytes> = state.data.keys().nth(state.data.len() / 2);
            seen.middle = middle.filter(|key| **key > state.shard_range.span.start).cloned();
        }
        seen
    }
}
