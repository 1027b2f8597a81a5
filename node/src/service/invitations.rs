//! Lets in the members that clients have invited ([`Invitation`](althing_routing::replicas::member_info::Invitation)), and gives them their votes.
//!
//! The leader of the meta group asks at the address of an invitation which member is there. An empty node that waits for one is added to the
//! cluster, and its id takes the place of the invitation's in the list of members. So an invitation is for one volume: if that is lost, the
//! next one at the address is another member, and needs another invitation.

use crate::replica::handle::ReplicaHandle;
use crate::storage::groups::Groups;
use crate::transport::Transport;
use crate::transport::handshake::{Place, Standing};
use althing_raft::entry::{ConfigState, ConfigStep};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::io::Role;
use althing_routing::replicas::group_status::GroupStatus;
use althing_routing::replicas::member_info::MemberInfo;
use althing_shard::meta::LARGE_CLUSTER_MIN;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Between two looks: how soon a member that has started is let in.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long the address of an invitation may take to answer: members may be far apart, and addresses that are dead hold the others up for so
/// long.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// What is to be done about an invitation.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Task {
    /// See whether the member is there; with what is known of it.
    Look(MemberInfo),
    /// Its member has come: the row of the invitation goes.
    Close(MemberId),
    /// Give a member that was invited its vote, once it has caught up; or a non-voter, once nine members are left.
    Promote(MemberId),
}

/// All that is to be done. The leader has a stream to each of `connected`.
fn tasks(members: &BTreeMap<MemberId, MemberInfo>, config: &ConfigState, connected: &[MemberId]) -> Vec<Task> {
    let mut tasks = Vec::new();
    for (member, info) in members {
        if members.len() < LARGE_CLUSTER_MIN - 1 && info.is_non_voter(*member, config) {
            tasks.push(Task::Promote(*member));
        }
        let Some(invitation) = info.invitation else { continue };
        let came = |(other, info): &(&MemberId, &MemberInfo)| *other != member && info.invitation == Some(invitation);
        if info.is_awaited(*member) {
            match members.iter().find(came) {
                None => tasks.push(Task::Look(info.clone())),
                // Until a call for its own id has reached it, a founder that restarts needs to be invited again.
                Some((guest, info)) if info.is_learner(*guest, config) && !connected.contains(guest) => {}
                Some(_) => tasks.push(Task::Close(*member)),
            }
        } else if invitation.votes && info.is_learner(*member, config) {
            tasks.push(Task::Promote(*member));
        }
    }
    tasks
}

/// Looks after invitations.
pub(crate) struct Invitations {
    pub(crate) transport: Arc<Transport>,
    pub(crate) replicas: Arc<ReplicaHandle>,
    pub(crate) status: Arc<GroupStatus>,
    pub(crate) stores: Arc<Groups>,
}

impl Invitations {
    /// Does so while this node leads the meta group, until the task is aborted.
    pub(crate) async fn run(self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let soft = self.status.soft(GroupId::META);
            let leads = soft.is_some_and(|soft| soft.role == Role::Leader);
            let Some(store) = self.stores.get(GroupId::META).filter(|_| leads) else {
                continue;
            };
            // The configuration before the members: if they change from here on, what is decided by them is refused.
            let config = store.applied().config;
            let infos = store.members().into_iter();
            let members = infos
                .map(|(member, context)| (member, MemberInfo::decode(&context)))
                .collect();
            self.look_after(&members, &config).await;
        }
    }

    /// Makes one change at most: the next one depends on what this leaves.
    async fn look_after(&self, members: &BTreeMap<MemberId, MemberInfo>, config: &ConfigState) {
        let mut asked = JoinSet::new();
        for task in tasks(members, config, &self.transport.peers.connected()) {
            let step = match task {
                Task::Look(info) => {
                    asked.spawn(guest(Arc::clone(&self.transport), info));
                    continue;
                }
                Task::Close(invitation) => ConfigStep::Remove(invitation),
                Task::Promote(member) => ConfigStep::Promote(member),
            };
            if self.change(step, Bytes::new(), config).await {
                return;
            }
        }
        while let Some(answer) = asked.join_next().await {
            let Ok(Some((member, info))) = answer else { continue };
            if members.contains_key(&member) {
                tracing::debug!(%member, address = info.peer_address, "a member that had a place before needs an empty volume");
                continue;
            }
            tracing::info!(%member, address = info.peer_address, "an invited member is there");
            // With that the other members call it, and it belongs to the cluster.
            if self.change(ConfigStep::AddLearner(member), info.encode(), config).await {
                return;
            }
        }
    }

    /// Makes a change if the configuration is still this one. Says whether it is made.
    async fn change(&self, step: ConfigStep, context: Bytes, config: &ConfigState) -> bool {
        let changed = self
            .replicas
            .configure(GroupId::META, step.clone(), context, Some(config.index));
        let changed = changed.await;
        if let Err(error) = &changed {
            tracing::debug!(?step, %error, "an invitation makes no progress yet");
        }
        changed.is_ok()
    }
}

/// The member at the address of an invitation, if one waits there for it.
async fn guest(transport: Arc<Transport>, info: MemberInfo) -> Option<(MemberId, MemberInfo)> {
    let there = tokio::time::timeout(ANSWER_TIMEOUT, transport.standing_at(&info.peer_address)).await;
    let Standing { member, place } = there.ok()?.ok()?;
    if place != Place::Waits {
        tracing::debug!(%member, ?place, address = info.peer_address, "a member that waits for no invitation");
        return None;
    }
    Some((member, info))
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_routing::replicas::member_info::Invitation;

    #[test]
    fn a_non_voter_gets_its_vote_back_when_nine_members_are_left() {
        let info = MemberInfo {
            invitation: Some(Invitation { id: 99, votes: true }),
            was_promoted: true,
            ..MemberInfo::default()
        };
        let config = ConfigState {
            learners: [MemberId(1)].into(),
            ..ConfigState::default()
        };
        let members = |count| (1..=count).map(|id| (MemberId(id), info.clone())).collect();
        assert_eq!(tasks(&members(10), &config, &[]), []);
        assert_eq!(tasks(&members(9), &config, &[]), [Task::Promote(MemberId(1))]);
    }

    #[test]
    fn an_invitation_ends_when_its_member_has_come_and_the_member_gets_its_vote() {
        let info = |votes| MemberInfo {
            peer_address: "b:2380".to_owned(),
            invitation: Some(Invitation { id: 7, votes }),
            ..MemberInfo::default()
        };
        let config = |learners: &[u64]| ConfigState {
            learners: learners.iter().copied().map(MemberId).collect(),
            ..ConfigState::default()
        };
        let (invitation, came) = (MemberId(7), MemberId(9));
        let mut members = BTreeMap::from([(MemberId(1), MemberInfo::default()), (invitation, info(true))]);
        let look = Task::Look(info(true));
        assert_eq!(tasks(&members, &config(&[7]), &[]), [look]);
        members.insert(came, info(true));
        assert_eq!(tasks(&members, &config(&[7, 9]), &[]), [Task::Promote(came)]);
        assert_eq!(
            tasks(&members, &config(&[7, 9]), &[came]),
            [Task::Close(invitation), Task::Promote(came)]
        );
        assert_eq!(tasks(&members, &config(&[7]), &[]), [Task::Close(invitation)]);
        members.remove(&invitation);
        assert_eq!(tasks(&members, &config(&[9]), &[]), [Task::Promote(came)]);
        assert!(tasks(&members, &config(&[]), &[]).is_empty());
        // As a learner it stays one until a client promotes it.
        members.insert(came, info(false));
        assert!(tasks(&members, &config(&[9]), &[]).is_empty());
    }
}
