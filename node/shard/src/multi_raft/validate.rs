//! Checks messages of peers before a core gets them.
//!
//! The cores assert what Raft guarantees, and end the process if it does not hold. A message that breaks these rules
//! must therefore end here, with the peer's connection: it is damaged, forged, or of another version. Commands are
//! checked too, because an entry that cannot be decoded would end every member that has it, at each start.
//!
//! What it is not: a defence against a peer whose lies are consistent. Only authentication is.

use super::MultiRaft;
use super::group::Group;
use crate::envelope::Envelope;
use althing_raft::FOLLOWER_SNAPSHOT_TERM;
use althing_raft::entry::{ConfigState, ConfigStep, Entry, Payload, SnapshotMeta};
use althing_raft::ids::{Epoch, Index, LogPosition, Term};
use althing_raft::io::Role;
use althing_raft::message::{Body, Message};
use althing_raft::roster::{Ballot, ReadSpec};
use bytes::Bytes;
use std::time::Duration;

/// Terms, indexes and epochs grow in single steps, so they never reach half of their range, and a next value always
/// exists.
const COUNTER_MAX: u64 = 1 << 62;
/// Most terms that a member can have missed: one per second for a century. Without this bound, one message could use up
/// all terms. A member without a log accepts any term.
const TERMS_MISSED_MAX: u64 = 1 << 32;
/// Longest read lease that is accepted. The longest that can be configured is 20 election timeouts of 50 s. Writes wait
/// for it if its holder dies.
const LEASE_MAX: Duration = Duration::from_secs(3_600);

/// What is wrong with a message.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidMessage {
    /// A term, index or epoch that no member can have reached.
    #[error("{what} {value} is out of range")]
    OutOfRange {
        /// Name of the counter.
        what: &'static str,
        /// Its value.
        value: u64,
    },
    /// A term far above this member's.
    #[error("term {said} is too far ahead of term {own}")]
    TermTooFar {
        /// Term of the message.
        said: Term,
        /// This member's.
        own: Term,
    },
    /// Entries that are not a contiguous piece of a log.
    #[error("the entry of term {term} at {index} does not follow the one of term {after_term} at {after}")]
    OutOfOrder {
        /// Index of the entry.
        index: Index,
        /// Term of the entry.
        term: Term,
        /// Index of the entry before it.
        after: Index,
        /// Term of the entry before it.
        after_term: Term,
    },
    /// A command that this build cannot read.
    #[error("a command cannot be read; is the sender's version newer?")]
    UnreadableCommand,
    /// A forwarded command with a revision, which only the leader adds.
    #[error("a forwarded command brings its own revision")]
    Stamped,
    /// A configuration change that no leader proposes.
    #[error("the configuration change at {0} leaves no voters, or begins within another one")]
    ImpossibleChange(Index),
    /// The sender claims a term that this member leads.
    #[error("the sender claims to lead term {0}, which this member leads")]
    SecondLeader(Term),
    /// An acknowledgement of entries that this leader never sent.
    #[error("entry {last} is acknowledged, and the log ends at {end}")]
    BeyondLog {
        /// The acknowledged index.
        last: Index,
        /// The leader's last entry.
        end: Index,
    },
    /// A read lease longer than any that can be configured.
    #[error("a read lease of {0:?} is too long")]
    LeaseTooLong(Duration),
    /// A snapshot whose position contradicts its configuration or its term.
    #[error("a snapshot at {0} does not fit its own configuration")]
    ImpossibleSnapshot(Index),
}

fn counter(what: &'static str, value: u64) -> Result<(), InvalidMessage> {
    if value > COUNTER_MAX {
        return Err(InvalidMessage::OutOfRange { what, value });
    }
    Ok(())
}

fn position(position: LogPosition) -> Result<(), InvalidMessage> {
    counter("term", position.term.0)?;
    counter("index", position.index.0)
}

fn ballot(ballot: Ballot) -> Result<(), InvalidMessage> {
    counter("term", ballot.term.0)?;
    counter("epoch", ballot.epoch.0)
}

fn stamp(stamp: Option<Epoch>) -> Result<(), InvalidMessage> {
    counter("epoch", stamp.unwrap_or_default().0)
}

fn lease(lease: Duration) -> Result<(), InvalidMessage> {
    if lease > LEASE_MAX {
        return Err(InvalidMessage::LeaseTooLong(lease));
    }
    Ok(())
}

fn spec(spec: &ReadSpec) -> Result<(), InvalidMessage> {
    lease(spec.lease)
}

fn snapshot(term: Term, meta: &SnapshotMeta) -> Result<(), InvalidMessage> {
    position(meta.position)?;
    spec(&meta.reads.spec)?;
    let at = meta.position;
    let fits = (at.term <= term || term == FOLLOWER_SNAPSHOT_TERM)
        && meta.config.index <= at.index
        && meta.reads.index <= at.index
        && !meta.config.voters.is_empty()
        && meta.config.voters.is_disjoint(&meta.config.learners);
    if !fits {
        return Err(InvalidMessage::ImpossibleSnapshot(at.index));
    }
    Ok(())
}

/// Whether a leader can propose the change in this configuration.
fn change(config: &ConfigState, step: &ConfigStep) -> bool {
    match step {
        ConfigStep::AddLearner(_) | ConfigStep::Promote(_) | ConfigStep::LeaveJoint => true,
        ConfigStep::Remove(member) => config.voters.iter().any(|voter| voter != member),
        ConfigStep::EnterJoint(target) => {
            !config.is_joint() && !target.voters.is_empty() && target.voters.is_disjoint(&target.learners)
        }
    }
}

impl MultiRaft {
    /// Decodes the envelope of a command, if this build can also apply the command.
    fn command(&self, command: &Bytes) -> Result<Envelope, InvalidMessage> {
        let envelope = Envelope::decode(command.clone()).map_err(|_| InvalidMessage::UnreadableCommand)?;
        if (self.config.readable)(&envelope.command) {
            Ok(envelope)
        } else {
            Err(InvalidMessage::UnreadableCommand)
        }
    }

    /// Checks a message. Multi-Raft drops the connection of a peer that sent a faulty one.
    pub(super) fn vet(&self, message: &Message) -> Result<(), InvalidMessage> {
        counter("term", message.term.0)?;
        let group = self.groups.get(&message.group);
        self.vet_body(message, group)?;
        let Some(group) = group else { return Ok(()) };
        let (own, blank) = (group.soft.term, group.raft.last() == LogPosition::default());
        if !blank && message.term.0 > own.0 + TERMS_MISSED_MAX {
            return Err(InvalidMessage::TermTooFar {
                said: message.term,
                own,
            });
        }
        let leads = match &message.body {
            Body::Append { .. }
            | Body::Heartbeat { .. }
            | Body::Hibernate { .. }
            | Body::Snapshot { .. }
            | Body::Roster { .. } => true,
            Body::PreVote { .. }
            | Body::PreVoteReply { .. }
            | Body::Committed { .. }
            | Body::Vote { .. }
            | Body::VoteReply { .. }
            | Body::AppendAccepted { .. }
            | Body::AppendRejected { .. }
            | Body::HeartbeatReply { .. }
            | Body::Hibernating { .. }
            | Body::Alive { .. }
            | Body::TimeoutNow
            | Body::LostEntries { .. }
            | Body::ReadIndex { .. }
            | Body::ReadIndexReply { .. }
            | Body::Forward { .. }
            | Body::LeaseRequest { .. }
            | Body::LeaseGrant { .. }
            | Body::Revoke { .. }
            | Body::Revoked { .. } => false,
        };
        if leads && group.soft.role == Role::Leader && message.term == own {
            return Err(InvalidMessage::SecondLeader(own));
        }
        Ok(())
    }

    fn vet_body(&self, message: &Message, group: Option<&Group>) -> Result<(), InvalidMessage> {
        match &message.body {
            Body::PreVote { last } | Body::Vote { last, .. } => position(*last),
            Body::Committed { position: committed } => position(*committed),
            Body::Append { prev, entries, commit } => {
                position(*prev)?;
                counter("index", commit.0)?;
                self.vet_entries(message.term, *prev, entries)?;
                group.map_or(Ok(()), |group| vet_changes(group, *prev, entries))
            }
            Body::AppendAccepted { last, stamp: said } => {
                counter("index", last.0)?;
                stamp(*said)?;
                match group {
                    Some(group) if group.soft.role == Role::Leader && group.soft.term == message.term => {
                        let end = group.raft.last().index;
                        let beyond = InvalidMessage::BeyondLog { last: *last, end };
                        if *last > end { Err(beyond) } else { Ok(()) }
                    }
                    Some(_) | None => Ok(()),
                }
            }
            Body::AppendRejected { rejected, hint } => {
                counter("index", rejected.0)?;
                position(*hint)
            }
            Body::Heartbeat { commit, .. } | Body::Hibernate { commit, .. } => counter("index", commit.0),
            Body::HeartbeatReply { stamp: said, .. } => stamp(*said),
            Body::Snapshot { meta } => snapshot(message.term, meta),
            Body::ReadIndexReply { index, .. } => counter("index", index.unwrap_or_default().0),
            Body::Forward { commands } => commands.iter().try_for_each(|command| {
                // Only the leader adds revisions.
                if self.command(command)?.stamp.is_some() {
                    return Err(InvalidMessage::Stamped);
                }
                Ok(())
            }),
            Body::Roster { roster } => {
                ballot(roster.ballot)?;
                counter("index", roster.config.0)?;
                counter("index", roster.safe.0)?;
                lease(roster.lease)
            }
            Body::LeaseRequest { ballot: asked, .. } | Body::LeaseGrant { ballot: asked, .. } => ballot(*asked),
            Body::Revoke { below, .. } | Body::Revoked { below, .. } => ballot(*below),
            // A member cannot tell what it has lost, so a plausible index passes, and the core asks the leader again
            // before it retires.
            Body::LostEntries { acknowledged, last, .. } => {
                counter("index", acknowledged.0)?;
                counter("index", last.0)
            }
            Body::PreVoteReply { .. }
            | Body::VoteReply { .. }
            | Body::Hibernating { .. }
            | Body::Alive { .. }
            | Body::TimeoutNow
            | Body::ReadIndex { .. } => Ok(()),
        }
    }

    fn vet_entries(&self, term: Term, prev: LogPosition, entries: &[Entry]) -> Result<(), InvalidMessage> {
        let mut before = prev;
        for entry in entries {
            let follows = entry.index == before.index.next() && entry.term >= before.term && entry.term <= term;
            if !follows {
                return Err(InvalidMessage::OutOfOrder {
                    index: entry.index,
                    term: entry.term,
                    after: before.index,
                    after_term: before.term,
                });
            }
            before = entry.position();
            match &entry.payload {
                Payload::Noop | Payload::Config(_) => {}
                Payload::Command(command) => drop(self.command(command)?),
                Payload::Reads(change) => spec(&change.spec)?,
            }
        }
        counter("index", before.index.0)
    }
}

/// Follows the configuration from the last entry handed to the state machine to the end of the entries, if any of them
/// changes it.
fn vet_changes(group: &Group, prev: LogPosition, entries: &[Entry]) -> Result<(), InvalidMessage> {
    let changes = |entry: &&Entry| matches!(entry.payload, Payload::Config(_));
    // The core refuses entries that do not follow this member's log, and reads nothing else of them.
    let fits = prev == group.raft.log_start() || group.raft.entry(prev.index).is_some_and(|at| at.position() == prev);
    if !fits || group.raft.lacks_state() || !entries.iter().any(|entry| changes(&entry)) {
        return Ok(());
    }
    let handed = group.handed_out();
    let known = (handed.0 + 1..=prev.index.0).filter_map(|index| group.raft.entry(Index(index)));
    let mut config = group.config.clone();
    for entry in known
        .chain(entries)
        .filter(changes)
        .filter(|entry| entry.index > handed)
    {
        let Payload::Config(next) = &entry.payload else {
            continue;
        };
        if !change(&config, &next.step) {
            return Err(InvalidMessage::ImpossibleChange(entry.index));
        }
        config = config.after(&next.step, entry.index);
    }
    Ok(())
}
