//! Requests under way at this member, and their deadlines.

use althing_raft::ids::{GroupId, MemberId, Now, Term};
use althing_raft::io::RequestId;
use althing_raft::mutant::Mutant;
use std::collections::{BTreeMap, BTreeSet};

/// How far a request has come. It decides what a client hears if the request ends early.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    /// A proposal that has not left multi-Raft. It certainly had no effect.
    Held,
    /// A proposal that waits at this leader for its revision. It certainly had no effect.
    Stamping,
    /// A proposal that was handed to the leader of this term. The log tells whether it took effect.
    Proposed(Term),
    /// A configuration change that was handed to this leader, or a proposal that a snapshot may hide. It may have taken
    /// effect; another leader ends the wait.
    Sent(MemberId),
    /// Committed; the state machine answers.
    Committed,
    /// A linearizable read.
    Read,
    /// Waits for a read round that confirms the leadership.
    Confirm,
    /// A leadership transfer.
    Transfer,
    /// Waits until all revisions that were requested earlier are applied or given up.
    Resolve,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Pending {
    pub(crate) group: GroupId,
    pub(crate) stage: Stage,
    deadline: Now,
    bytes: usize,
}

/// What one group has under way.
#[derive(Debug, Default)]
struct OfGroup {
    requests: BTreeSet<RequestId>,
    bytes: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Requests {
    all: BTreeMap<RequestId, Pending>,
    deadlines: BTreeSet<(Now, RequestId)>,
    groups: BTreeMap<GroupId, OfGroup>,
    bytes: usize,
}

impl Requests {
    /// `bytes` is the request's size in memory.
    pub(crate) fn insert(&mut self, request: RequestId, group: GroupId, stage: Stage, deadline: Now, bytes: usize) {
        let pending = Pending {
            group,
            stage,
            deadline,
            bytes,
        };
        let before = self.all.insert(request, pending);
        assert!(before.is_none(), "invariant: request ids are unique within a boot");
        self.deadlines.insert((deadline, request));
        let of_group = self.groups.entry(group).or_default();
        of_group.requests.insert(request);
        of_group.bytes += bytes;
        self.bytes += bytes;
    }

    /// Removes a request; `None` if it was answered before.
    pub(crate) fn remove(&mut self, request: RequestId) -> Option<Pending> {
        let pending = self.all.remove(&request)?;
        self.deadlines.remove(&(pending.deadline, request));
        self.bytes -= pending.bytes;
        if let Some(of_group) = self.groups.get_mut(&pending.group) {
            of_group.requests.remove(&request);
            of_group.bytes -= pending.bytes;
            if of_group.requests.is_empty() {
                self.groups.remove(&pending.group);
            }
        }
        Some(pending)
    }

    pub(crate) fn contains(&self, request: RequestId) -> bool {
        self.all.contains_key(&request)
    }

    /// Changes the stage of a request. Returns `false` if it was answered before. A committed request has no deadline
    /// any more: the state machine answers it, and a second answer must not come first.
    pub(crate) fn stage(&mut self, request: RequestId, stage: Stage) -> bool {
        let Some(pending) = self.all.get_mut(&request) else {
            return false;
        };
        pending.stage = stage;
        if stage == Stage::Committed && !Mutant::TimeoutAfterCommit.active() {
            self.deadlines.remove(&(pending.deadline, request));
        }
        true
    }

    pub(crate) fn is(&self, request: RequestId, stage: Stage) -> bool {
        self.all.get(&request).is_some_and(|pending| pending.stage == stage)
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// Bytes of all requests.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number and bytes of one group's requests.
    pub(crate) fn size_of(&self, group: GroupId) -> (usize, usize) {
        let of_group = self.groups.get(&group);
        of_group.map_or((0, 0), |of_group| (of_group.requests.len(), of_group.bytes))
    }

    /// The requests of one group.
    pub(crate) fn of_group(&self, group: GroupId) -> impl Iterator<Item = (RequestId, Stage)> {
        let requests = self
            .groups
            .get(&group)
            .into_iter()
            .flat_map(|of_group| &of_group.requests);
        requests.filter_map(|request| Some((*request, self.all.get(request)?.stage)))
    }

    pub(crate) fn next_deadline(&self) -> Option<Now> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Removes one request whose deadline has passed.
    pub(crate) fn pop_expired(&mut self, now: Now) -> Option<(RequestId, Pending)> {
        let (deadline, request) = *self.deadlines.first()?;
        if deadline > now {
            return None;
        }
        let pending = self.remove(request).expect("invariant: every deadline has its request");
        Some((request, pending))
    }
}
