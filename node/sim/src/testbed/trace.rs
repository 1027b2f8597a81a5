//! Records the events of a run: as a running hash, and on request as printed lines.

use crate::rng::mix;
use althing_raft::message::{Body, Message};
use std::collections::VecDeque;

/// Lines that are kept: enough to see what led to a violation.
const KEPT_MAX: usize = 200;

/// A hash of all events, and whether to print them.
#[derive(Debug)]
pub(crate) struct Trace {
    hash: u64,
    lines: bool,
    /// Number of events.
    notes: u64,
    /// The last lines, if they are kept.
    kept: Option<VecDeque<String>>,
}

impl Trace {
    pub(crate) fn new(lines: bool) -> Self {
        Self {
            hash: 0,
            lines,
            notes: 0,
            kept: None,
        }
    }

    /// Records the event `what` of a machine or client at `now`; `detail` distinguishes it in the hash. `text` is
    /// called only if lines are printed or kept.
    pub(crate) fn note(
        &mut self,
        now: u64,
        who: u64,
        what: &'static str,
        detail: &[u64],
        text: impl FnOnce() -> String,
    ) {
        let mut hash = self.hash ^ now;
        for part in what.bytes().map(u64::from).chain([who]).chain(detail.iter().copied()) {
            hash = mix(hash.wrapping_mul(31).wrapping_add(part));
        }
        self.hash = hash;
        self.notes += 1;
        if !self.lines && self.kept.is_none() {
            return;
        }
        let line = format!(
            "{:>10}.{:03}ms  {who:>3}  {what:<12} {}",
            now / 1_000_000,
            now / 1000 % 1000,
            text()
        );
        if self.lines {
            println!("{line}");
        }
        if let Some(kept) = &mut self.kept {
            if kept.len() == KEPT_MAX {
                kept.pop_front();
            }
            kept.push_back(line);
        }
    }

    /// Keeps the lines from now on.
    pub(crate) fn keep(&mut self) {
        self.kept = Some(VecDeque::new());
    }

    /// The last lines that were kept.
    pub(crate) fn kept(&self) -> Vec<String> {
        self.kept.iter().flatten().cloned().collect()
    }

    /// Number of events so far.
    pub(crate) fn notes(&self) -> u64 {
        self.notes
    }

    /// The hash so far: equal for equal runs.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }
}

/// Describes a message in one line.
pub(crate) fn describe(message: &Message) -> String {
    let body = match &message.body {
        Body::Append { prev, entries, commit } => {
            format!(
                "Append after {}@{} +{} commit {commit}",
                prev.index,
                prev.term,
                entries.len()
            )
        }
        Body::Forward { commands } => format!("Forward {}", commands.len()),
        Body::Snapshot { meta } => format!("Snapshot {}", meta.position.index),
        Body::PreVote { .. }
        | Body::PreVoteReply { .. }
        | Body::Committed { .. }
        | Body::Vote { .. }
        | Body::VoteReply { .. }
        | Body::AppendAccepted { .. }
        | Body::AppendRejected { .. }
        | Body::Heartbeat { .. }
        | Body::HeartbeatReply { .. }
        | Body::Hibernate { .. }
        | Body::Hibernating { .. }
        | Body::LostEntries { .. }
        | Body::Alive { .. }
        | Body::TimeoutNow
        | Body::ReadIndex { .. }
        | Body::ReadIndexReply { .. }
        | Body::Roster { .. }
        | Body::LeaseRequest { .. }
        | Body::LeaseGrant { .. }
        | Body::Revoke { .. }
        | Body::Revoked { .. } => format!("{:?}", message.body),
    };
    format!("{} -> {} term {}: {body}", message.from, message.to, message.term)
}
