//! Sends a request to the replicas of a shard, the likely leader first.

use crate::health::relay;
use crate::platform::{CallError, Platform};
use crate::rpc::forwarding::message::BatchKind;
use crate::rpc::message::{ShardRequest, ShardResponse};
use althing_raft::ids::{GroupId, MemberId};
use althing_store::KeyspaceError;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::time::Duration;

/// Groups whose last helpful member is remembered: more than a node has routes in use. Forgetting one costs a detour.
const GUIDES_MAX: usize = 65_536;

/// One in so many commands that are forwarded to a group is only taken by its leader, which gets the next ones too. A follower would
/// take them as well, and forward them a second time.
const LEADER_CHECK_COMMANDS: u32 = 64;

struct PreferredReplica {
    member: MemberId,
    /// Commands that it was given.
    commands: u32,
}

/// Sends requests to groups.
pub struct ShardClient<P> {
    platform: P,
    /// The member that answered last, by group.
    guides: Mutex<BTreeMap<GroupId, PreferredReplica>>,
}

impl<P: Platform> ShardClient<P> {
    pub(crate) fn new(platform: P) -> Self {
        Self {
            platform,
            guides: Mutex::default(),
        }
    }

    fn guides(&self) -> MutexGuard<'_, BTreeMap<GroupId, PreferredReplica>> {
        self.guides.lock()
    }

    /// The replicas, the likely leader first.
    pub(crate) fn order(&self, group: GroupId, replicas: &[MemberId]) -> Vec<MemberId> {
        let leader = self.platform.soft(group).and_then(|soft| soft.leader);
        let votes = || self.platform.is_voter(group);
        let leader = leader.filter(|leader| replicas.contains(leader) || votes());
        order(leader, self.preferred(group), replicas)
    }

    /// The member that last answered for a group.
    pub(crate) fn preferred(&self, group: GroupId) -> Option<MemberId> {
        self.guides().get(&group).map(|guide| guide.member)
    }

    /// Counts a command that is forwarded. Returns whether it should look for the leader.
    pub(crate) fn leader_check_is_due(&self, group: GroupId) -> bool {
        group != GroupId::META
            && self.guides().get_mut(&group).is_some_and(|guide| {
                guide.commands = (guide.commands + 1) % LEADER_CHECK_COMMANDS;
                guide.commands == 0
            })
    }

    /// Asks one replica after another until one does it. Goes on only where nothing can have happened.
    ///
    /// # Errors
    /// The last refusal; `Timeout` if a call broke and may have happened.
    pub async fn ask(
        &self,
        group: GroupId,
        replicas: &[MemberId],
        ask: &ShardRequest,
        timeout: Duration,
    ) -> Result<ShardResponse, KeyspaceError> {
        let mut last = KeyspaceError::NoLeader;
        for (refusals, member) in self.order(group, replicas).into_iter().enumerate() {
            match judge(ask, relay::call(&self.platform, member, ask, timeout).await) {
                Verdict::Done(reply) => {
                    let mut guides = self.guides();
                    if guides.len() >= GUIDES_MAX {
                        guides.clear();
                    }
                    // Responses of a follower still arrive after another request has found the leader.
                    if refusals > 0 || guides.get(&group).is_none_or(|guide| !replicas.contains(&guide.member)) {
                        guides.insert(group, PreferredReplica { member, commands: 0 });
                    }
                    return Ok(reply);
                }
                Verdict::Ended(failure) => {
                    tracing::debug!(%member, %group, %failure, "a request ended");
                    return Err(failure);
                }
                Verdict::AskNext(failure) => {
                    tracing::debug!(%member, %group, %failure, "cannot answer; asking the next replica");
                    let mut guides = self.guides();
                    if guides.get(&group).is_some_and(|guide| guide.member == member) {
                        guides.remove(&group);
                    }
                    last = failure;
                }
            }
        }
        Err(last)
    }
}

/// The members to ask, one after another. While a group moves, its leader may be a member that the map does not name
/// yet. The guide may be a member that has left the group.
fn order(leader: Option<MemberId>, guide: Option<MemberId>, replicas: &[MemberId]) -> Vec<MemberId> {
    let guide = guide.filter(|guide| replicas.contains(guide));
    let mut order: Vec<MemberId> = leader.into_iter().chain(guide).collect();
    order.dedup();
    order.extend(
        replicas
            .iter()
            .filter(|member| ![leader, guide].contains(&Some(**member))),
    );
    order
}

/// What one replica's answer means for the request.
#[derive(Debug)]
enum Verdict {
    /// It is done.
    Done(ShardResponse),
    /// It has failed, or its outcome is unknown: no other replica may be asked.
    Ended(KeyspaceError),
    /// Nothing happened, or asking twice does no harm.
    AskNext(KeyspaceError),
}

fn judge(ask: &ShardRequest, answer: Result<ShardResponse, CallError>) -> Verdict {
    // A command that may have been executed is never sent again.
    let unknown: fn(KeyspaceError) -> Verdict = match ask {
        ShardRequest::Execute { .. } => Verdict::Ended,
        ShardRequest::Batch { batch, .. } if batch.kind == BatchKind::Writes => Verdict::Ended,
        ShardRequest::Lease { request, .. } if !request.may_repeat() => Verdict::Ended,
        ShardRequest::Read { .. }
        | ShardRequest::Stamp { .. }
        | ShardRequest::Newest { .. }
        | ShardRequest::Lease { .. }
        | ShardRequest::Watch(_)
        | ShardRequest::Batch { .. }
        | ShardRequest::Hash { .. }
        | ShardRequest::Control(_) => Verdict::AskNext,
    };
    match answer {
        Ok(ShardResponse::Failure(failure)) => match failure {
            // Another replica may know a leader, or lead.
            KeyspaceError::NotLeader | KeyspaceError::Stopped | KeyspaceError::Learner | KeyspaceError::NoLeader => {
                Verdict::AskNext(failure)
            }
            KeyspaceError::Op(_)
            | KeyspaceError::Access(_)
            | KeyspaceError::LeaderChanged
            | KeyspaceError::Timeout
            | KeyspaceError::TooManyRequests
            | KeyspaceError::TooLarge
            | KeyspaceError::TooManyShards { .. }
            | KeyspaceError::MemoryLimit { .. }
            | KeyspaceError::BeyondGrant { .. }
            | KeyspaceError::BadTransferee => Verdict::Ended(failure),
        },
        Ok(reply) => Verdict::Done(reply),
        Err(CallError::Unreadable(error)) => {
            tracing::warn!(%error, "a member's answer cannot be read; is its version newer?");
            unknown(KeyspaceError::Timeout)
        }
        Err(CallError::Unknown(_)) => match unknown(KeyspaceError::Timeout) {
            Verdict::AskNext(_) => Verdict::AskNext(KeyspaceError::NoLeader),
            ended @ (Verdict::Ended(_) | Verdict::Done(_)) => ended,
        },
        Err(CallError::NotSent(_)) => Verdict::AskNext(KeyspaceError::NoLeader),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::io::Witness;
    use bytes::Bytes;

    #[test]
    fn the_leader_is_asked_first_even_if_the_map_does_not_name_it_yet() {
        let [one, two, three, new] = [1, 2, 3, 4].map(MemberId);
        let replicas = [one, two, three];
        assert_eq!(order(Some(new), None, &replicas), [new, one, two, three]);
        assert_eq!(order(Some(two), Some(three), &replicas), [two, three, one]);
        assert_eq!(order(None, Some(new), &replicas), replicas);
    }

    #[test]
    fn a_command_whose_outcome_is_unknown_is_not_given_to_another_replica() {
        let execute = ShardRequest::Execute {
            group: GroupId::FIRST_SHARD,
            command: Bytes::new(),
            wait: Duration::ZERO,
        };
        let stamp = ShardRequest::Stamp {
            group: GroupId::FIRST_SHARD,
            count: 1,
            witness: Witness::default(),
        };
        let unreadable = ShardResponse::decode(Bytes::from_static(&[250])).map_err(CallError::from);
        let table = [
            (unreadable, "ended", "next"),
            (Err(CallError::Unknown("broken".to_owned())), "ended", "next"),
            (Err(CallError::NotSent("busy".to_owned())), "next", "next"),
            (Ok(ShardResponse::Failure(KeyspaceError::NotLeader)), "next", "next"),
        ];
        let name = |verdict| match verdict {
            Verdict::Done(_) => "done",
            Verdict::Ended(KeyspaceError::Timeout) => "ended",
            Verdict::Ended(_) => "failed",
            Verdict::AskNext(_) => "next",
        };
        for (answer, executes, stamps) in table {
            let what = format!("{answer:?}");
            assert_eq!(name(judge(&execute, answer.clone())), executes, "execute: {what}");
            assert_eq!(name(judge(&stamp, answer)), stamps, "stamp: {what}");
        }
    }
}
