//! The mailboxes of the event loops. Each loop runs a share of the groups, and all write to one log. The first one has the meta
//! group and the first shard, and keeps the addresses of all groups' members.

use crate::config::RAFT_THREADS_MAX;
use crate::mailbox::{Mailbox, Refused};
use crate::replica::message::Job;
use althing_raft::ids::GroupId;
use althing_raft::message::{Body, Message};
use althing_shard::{Event, WriteToken};

/// A loop's token as one that is unique in the log.
pub(super) fn log_token(number: usize, token: WriteToken) -> WriteToken {
    WriteToken(token.0 * RAFT_THREADS_MAX as u64 + number as u64)
}

/// The loop that a [`log_token`] belongs to.
pub(super) fn loop_of_token(token: WriteToken) -> usize {
    (token.0 % RAFT_THREADS_MAX as u64) as usize
}

pub(crate) struct EventLoops(Vec<Mailbox<Job>>);

impl Default for EventLoops {
    fn default() -> Self {
        Self::new(1)
    }
}

impl EventLoops {
    pub(super) fn new(count: usize) -> Self {
        Self(
            (0..count.clamp(1, RAFT_THREADS_MAX))
                .map(|_| Mailbox::default())
                .collect(),
        )
    }

    pub(super) fn all(&self) -> &[Mailbox<Job>] {
        &self.0
    }

    pub(super) fn number_of(&self, group: GroupId) -> usize {
        (group.0.saturating_sub(GroupId::FIRST_SHARD.0) % self.0.len() as u64) as usize
    }

    pub(super) fn of(&self, group: GroupId) -> &Mailbox<Job> {
        &self.0[self.number_of(group)]
    }

    pub(super) fn tell(&self, event: Event) {
        // Refused only when the node goes down.
        let _ = self.try_tell(event, usize::MAX);
    }

    /// Gives an event to each loop that it concerns, unless `limit` jobs wait there.
    pub(super) fn try_tell(&self, mut event: Event, limit: usize) -> Result<(), Refused> {
        let number = match &mut event {
            Event::Propose { group, .. }
            | Event::Read { group, .. }
            | Event::Confirm { group, .. }
            | Event::SetReads { group, .. }
            | Event::Configure { group, .. }
            | Event::Transfer { group, .. }
            | Event::Resolve { group, .. }
            | Event::Sequenced { group, .. }
            | Event::Stamped { group, .. }
            | Event::Campaign { group }
            | Event::Retire { group, .. }
            | Event::Applied { group, .. }
            | Event::Checkpointed { group, .. }
            | Event::DropTail { group, .. }
            | Event::SnapshotBegun { group, .. }
            | Event::Forgotten { group, .. }
            | Event::SnapshotSent { group, .. }
            | Event::SnapshotReceived { group, .. }
            | Event::Installed { group, .. } => self.number_of(*group),
            Event::Written(token) => {
                let number = loop_of_token(*token);
                token.0 /= RAFT_THREADS_MAX as u64;
                number
            }
            Event::Messages(messages) if self.0.len() > 1 => return self.divide(std::mem::take(messages), limit),
            Event::Messages(_) | Event::PeerSeen { .. } | Event::Members { .. } => 0,
            Event::Unreachable(_) | Event::StoreStands(_) => {
                self.0[1..]
                    .iter()
                    .for_each(|mailbox| mailbox.push(Job::Event(event.clone())));
                0
            }
        };
        self.0[number].try_push(Job::Event(event), limit)
    }

    /// All loops hear signs of life: a peer may divide its groups in another way.
    fn divide(&self, messages: Vec<Message>, limit: usize) -> Result<(), Refused> {
        let mut shares = vec![Vec::new(); self.0.len()];
        for message in messages {
            if matches!(message.body, Body::Alive { .. }) {
                shares.iter_mut().for_each(|share| share.push(message.clone()));
            } else {
                shares[self.number_of(message.group)].push(message);
            }
        }
        let mut result = Ok(());
        for (mailbox, share) in self.0.iter().zip(shares).filter(|(_, share)| !share.is_empty()) {
            result = result.and(mailbox.try_push(Job::Event(Event::Messages(share)), limit));
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::ids::{MemberId, Term};

    #[test]
    fn a_loop_hears_of_its_own_groups_and_writes_and_of_every_sign_of_life() {
        let message = |group, body| Message {
            group: GroupId(group),
            from: MemberId(1),
            to: MemberId(2),
            term: Term(1),
            body,
        };
        let alive = message(0, Body::Alive { boot: 1 });
        let [first, second] = [1, 2].map(|group| message(group, Body::TimeoutNow));
        let loops = EventLoops::new(2);
        loops.tell(Event::Messages(vec![first.clone(), second.clone(), alive.clone()]));
        loops.tell(Event::Written(log_token(1, WriteToken(7))));
        let heard = |number: usize| -> Vec<Event> {
            let jobs = loops.all()[number].take_now().unwrap().into_iter();
            jobs.filter_map(|job| if let Job::Event(event) = job { Some(event) } else { None })
                .collect()
        };
        assert_eq!(heard(0), [Event::Messages(vec![first, alive.clone()])]);
        assert_eq!(
            heard(1),
            [Event::Messages(vec![second, alive]), Event::Written(WriteToken(7))]
        );
    }
}
