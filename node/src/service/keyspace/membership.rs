//! Members that clients add, remove and promote, as etcd's do. Only in clusters without an operator, which decides about them otherwise.
//!
//! A client names an address, and a member is known by the id of its volume. So an addition is an invitation at first, with a row of its own
//! in the list of members; `service/invitations.rs` lets the member in once it is there.

use super::RoutedKeyspace;
use crate::config::peer_url;
use crate::platform::Scheduler;
use crate::service::local_member::listed_id;
use crate::storage::identity::draw;
use crate::transport::rpc::CALL_TIMEOUT_MAX;
use althing_api::keyspace::{KeyspaceError, MemberChange, MemberRefusal};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::roster::Footprint;
use althing_routing::replicas::local::failed;
use althing_routing::replicas::member_info::{Invitation, MemberInfo};
use althing_routing::rpc::message::{ShardRequest, ShardResponse};
use althing_routing::rpc::replica_command::{ReplicaCommand, ReplicaReport, StepDto};
use althing_shard::Refusal;
use althing_shard::map::MemberState;
use althing_shard::scheduler::Limits;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Between two tries of a change that another one is in the way of: a change takes a round trip.
const TRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long a change is tried: as long as a client of etcd waits for it.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a peer that has just started may take to be connected: members call every second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Invitations whose members have not come yet: more than are started at a time. All members call the address of each until it answers.
const AWAITED_MAX: usize = 8;

type Changed<T> = Result<Result<T, MemberRefusal>, KeyspaceError>;

/// The member that a client means by an id: its own, or the one that the client was told when it invited the member.
pub(super) fn meant(members: &BTreeMap<MemberId, Bytes>, id: u64) -> Option<(MemberId, MemberInfo)> {
    let mut infos = members
        .iter()
        .map(|(member, context)| (*member, MemberInfo::decode(context)));
    // For a moment the list has both the row of the invitation and that of the member.
    let invited = |info: &MemberInfo| info.invitation.is_some_and(|invitation| invitation.id == id);
    let came = infos
        .clone()
        .find(|(member, info)| invited(info) && !info.is_awaited(*member));
    came.or_else(|| infos.find(|(member, _)| member.0 == id))
}

/// The members as clients see them: by which id, and what is known of each.
pub(super) fn listed(members: &BTreeMap<MemberId, Bytes>) -> Vec<(u64, MemberId, MemberInfo)> {
    let infos: Vec<(MemberId, MemberInfo)> = members
        .iter()
        .map(|(member, context)| (*member, MemberInfo::decode(context)))
        .collect();
    let came = infos.iter().filter(|(member, info)| !info.is_awaited(*member));
    let closed: BTreeSet<u64> = came.filter_map(|(_, info)| Some(info.invitation?.id)).collect();
    // For a moment the row of the invitation is still there.
    let rows = infos.into_iter().filter(|(member, _)| !closed.contains(&member.0));
    let mut rows: Vec<_> = rows
        .map(|(member, info)| (listed_id(member, &info), member, info))
        .collect();
    rows.sort_by_key(|(id, ..)| *id);
    rows
}

/// etcd's strict check: whether the connected voters are still a quorum once `leaving` has left, or else with one voter more.
fn keeps_quorum(voters: &BTreeSet<MemberId>, connected: &BTreeSet<MemberId>, leaving: Option<MemberId>) -> bool {
    let active = voters.intersection(connected).count();
    match leaving {
        None => voters.len() == 1 || 2 * active > voters.len() + 1,
        Some(member) if voters.contains(&member) && connected.contains(&member) => 2 * (active - 1) > voters.len() - 1,
        Some(_) => true,
    }
}

/// Whether a member may be invited to an address; `id` is the invitation's.
fn admit(members: &BTreeMap<MemberId, Bytes>, id: u64, peer_address: &str) -> Result<(), MemberRefusal> {
    let others = members.iter().filter(|(member, _)| member.0 != id);
    let others: Vec<_> = others
        .map(|(member, context)| (*member, MemberInfo::decode(context)))
        .collect();
    let awaited = others.iter().filter(|(member, info)| info.is_awaited(*member));
    if others.iter().any(|(_, info)| info.peer_address == peer_address) {
        Err(MemberRefusal::UrlTaken)
    } else if awaited.count() >= AWAITED_MAX {
        Err(MemberRefusal::TooManyAwaited)
    } else {
        Ok(())
    }
}

impl RoutedKeyspace {
    /// Waits until the list of members here is current. A learner refuses, as in etcd.
    pub(super) async fn catch_up_members(&self) -> Result<(), KeyspaceError> {
        if self.member.is_learner() {
            return Err(KeyspaceError::Learner);
        }
        let caught_up = self.member.replicas.catch_up(GroupId::META, Footprint::All).await;
        caught_up.map(drop).map_err(failed)
    }

    pub(super) async fn change_members_here(&self, change: MemberChange) -> Changed<u64> {
        if !self.member.self_managed {
            return Ok(Err(MemberRefusal::Operated));
        }
        self.catch_up_members().await?;
        match change {
            MemberChange::Add { peer_url, votes } => self.invite(&peer_url, votes).await,
            MemberChange::Remove(id) => self.dismiss(id).await,
            MemberChange::Promote(id) => self.promote(id).await,
        }
    }

    async fn is_healthy_for(&self, leaving: Option<MemberId>) -> Result<bool, KeyspaceError> {
        let Some(transport) = &self.member.reconfiguration_check else {
            return Ok(true);
        };
        let end = Instant::now() + CONNECT_TIMEOUT;
        while Instant::now() < end {
            let peers = transport
                .peers
                .connected()
                .into_iter()
                .filter(|peer| !transport.peers.is_silent(*peer));
            let connected = peers.chain([self.member.node.me]).collect();
            if keeps_quorum(
                &self.layer.local.store(GroupId::META)?.applied().config.voters,
                &connected,
                leaving,
            ) {
                return Ok(true);
            }
            tokio::time::sleep(TRY_INTERVAL).await;
        }
        Ok(false)
    }

    /// Of several URLs the first one is called. The member says later which one it prefers.
    async fn invite(&self, peer_urls: &str, votes: bool) -> Changed<u64> {
        let peer_address = match peer_urls
            .split(',')
            .map(peer_url::address_of)
            .collect::<Result<Vec<_>, _>>()
        {
            Ok(addresses) => addresses[0].clone(),
            Err(error) => return Ok(Err(MemberRefusal::BadUrl(error.to_string()))),
        };
        if !self.is_healthy_for(None).await? {
            return Ok(Err(MemberRefusal::Unhealthy));
        }
        let id = draw().map_err(|_| KeyspaceError::Stopped)?.max(1);
        let info = MemberInfo {
            peer_address,
            invitation: Some(Invitation { id, votes }),
            ..MemberInfo::default()
        };
        let invited = self.configure(StepDto::AddLearner(id), &info.encode()).await?;
        Ok(invited.map(|()| id))
    }

    async fn promote(&self, id: u64) -> Changed<u64> {
        let store = self.layer.local.store(GroupId::META)?;
        let Some((member, info)) = meant(&store.members(), id) else {
            return Ok(Err(MemberRefusal::NoMember));
        };
        if info.is_awaited(member) {
            return Ok(Err(MemberRefusal::Behind));
        }
        if !info.is_learner(member, &store.applied().config) {
            return Ok(Err(MemberRefusal::NotLearner));
        }
        let promoted = self.configure(StepDto::Promote(member.0), &Bytes::new()).await?;
        Ok(promoted.map(|()| member.0))
    }

    async fn dismiss(&self, id: u64) -> Changed<u64> {
        let store = self.layer.local.store(GroupId::META)?;
        let Some((member, info)) = meant(&store.members(), id) else {
            return Ok(Err(MemberRefusal::NoMember));
        };
        let voters = store.applied().config.voters;
        if voters.len() == 1 && voters.contains(&member) {
            return Ok(Err(MemberRefusal::LastVoter));
        }
        if !self.is_healthy_for(Some(member)).await? {
            return Ok(Err(MemberRefusal::Unhealthy));
        }
        if !info.is_awaited(member) {
            self.empty(member).await?;
        }
        let leader = self.member.status.soft(GroupId::META).and_then(|soft| soft.leader);
        if leader == Some(member) {
            // A leader cannot remove itself, but knows which member can lead. If the transfer fails, the removal says so.
            let transfer = ReplicaCommand::Transfer {
                group: GroupId::META.0,
                to: None,
            };
            let _ = self.tell_leader(&transfer).await;
        }
        let removed = if member == self.member.node.me {
            self.leave().await?
        } else {
            self.configure(StepDto::Remove(member.0), &Bytes::new()).await?
        };
        Ok(removed.map(|()| listed_id(member, &info)))
    }

    /// Removes this member. Its peers drop its connections then, so it may hear of its removal and never get the response.
    async fn leave(&self) -> Changed<()> {
        let asked = async {
            let outcome = self
                .configure(StepDto::Remove(self.member.node.me.0), &Bytes::new())
                .await;
            if outcome.is_err() {
                tokio::time::sleep(CHANGE_TIMEOUT).await;
            }
            outcome
        };
        let heard = async {
            while !self.member.membership.is_removed() {
                tokio::time::sleep(TRY_INTERVAL).await;
            }
        };
        tokio::select! {
            outcome = asked => outcome,
            () = heard => Ok(Ok(())),
        }
    }

    /// Has a member's replicas moved elsewhere. If that takes longer than a client waits, it goes on, and the client asks again.
    async fn empty(&self, member: MemberId) -> Result<(), KeyspaceError> {
        let scheduler = Scheduler::new(&self.layer, Limits::PRODUCTION);
        let end = Instant::now() + CHANGE_TIMEOUT;
        while Instant::now() < end {
            let state = scheduler.state().await.map_err(|_| KeyspaceError::Timeout)?;
            if state.may_leave(member) {
                return Ok(());
            }
            let draining = state.set_member_state(member, MemberState::Draining);
            if let Some(change) = draining.ok().filter(|change| !change.is_empty())
                && let Err(error) = scheduler.change(change, state.version).await
            {
                tracing::debug!(%member, %error, "the member is not drained yet");
            }
            tokio::time::sleep(TRY_INTERVAL).await;
        }
        Err(KeyspaceError::Timeout)
    }

    /// Changes the membership, and tries again while another change is in the way.
    async fn configure(&self, step: StepDto, context: &Bytes) -> Changed<()> {
        let end = Instant::now() + CHANGE_TIMEOUT;
        loop {
            let store = self.layer.local.store(GroupId::META)?;
            // The configuration before the members: if they change in between, the leader refuses the step.
            let expected = store.applied().config.index;
            // In each try, because another client may have invited a member to the same address meanwhile.
            if let StepDto::AddLearner(id) = step
                && let Err(refusal) = admit(&store.members(), id, &MemberInfo::decode(context).peer_address)
            {
                return Ok(Err(refusal));
            }
            let command = ReplicaCommand::Configure {
                group: GroupId::META.0,
                step: step.clone(),
                expected: expected.0,
                context: context.to_vec(),
            };
            let told = match self.tell_leader(&command).await {
                // The next one is being elected: the last one may be the member that is to go.
                Err(KeyspaceError::NoLeader) => Err("there is no leader".to_owned()),
                told => told?,
            };
            match told {
                Ok(()) => return Ok(Ok(())),
                Err(reason) if reason == Refusal::LearnerBehind.to_string() => return Ok(Err(MemberRefusal::Behind)),
                Err(reason) if Instant::now() >= end => {
                    tracing::info!(?step, reason, "the members stay as they are");
                    return Err(KeyspaceError::Timeout);
                }
                Err(reason) => tracing::debug!(?step, reason, "the members do not change yet"),
            }
            tokio::time::sleep(TRY_INTERVAL).await;
        }
    }

    /// Has the leader of the meta group do something. Inside: why it did not.
    pub(super) async fn tell_leader(&self, command: &ReplicaCommand) -> Result<Result<(), String>, KeyspaceError> {
        let json = serde_json::to_vec(command).expect("invariant: numbers, strings and lists always serialise");
        let leader = self.member.status.soft(GroupId::META).and_then(|soft| soft.leader);
        let leader = leader.ok_or(KeyspaceError::NoLeader)?;
        let ask = ShardRequest::Control(json.into());
        let shard_client = &self.layer.shard_client;
        let reply = shard_client
            .ask(GroupId::META, &[leader], &ask, CALL_TIMEOUT_MAX)
            .await?;
        let ShardResponse::Control(said) = reply else {
            return Err(KeyspaceError::Timeout);
        };
        match serde_json::from_slice(&said) {
            Ok(ReplicaReport::Done) => Ok(Ok(())),
            Ok(ReplicaReport::No(reason)) => Ok(Err(reason)),
            Ok(ReplicaReport::View(_)) | Err(_) => Err(KeyspaceError::Timeout),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_found_by_its_own_id_and_by_that_of_its_invitation() {
        let invitation = Some(Invitation { id: 7, votes: true });
        let row = |member, name: &str, invitation| {
            let info = MemberInfo {
                name: name.to_owned(),
                invitation,
                ..MemberInfo::default()
            };
            (MemberId(member), info.encode())
        };
        let found = |members: &BTreeMap<_, _>, id| meant(members, id).map(|(member, _)| member.0);
        let awaited = BTreeMap::from([row(1, "a", None), row(7, "", invitation)]);
        assert_eq!([1, 7, 9].map(|id| found(&awaited, id)), [Some(1), Some(7), None]);
        let came = BTreeMap::from([row(1, "a", None), row(7, "", invitation), row(9, "b", invitation)]);
        assert_eq!([1, 7, 9].map(|id| found(&came, id)), [Some(1), Some(9), Some(9)]);
    }

    #[test]
    fn an_invited_member_is_listed_by_the_id_of_its_invitation() {
        let invitation = Some(Invitation { id: 7, votes: false });
        let row = |member, invitation| {
            let info = MemberInfo {
                invitation,
                ..MemberInfo::default()
            };
            (MemberId(member), info.encode())
        };
        let ids = |members: &BTreeMap<_, _>| -> Vec<(u64, u64)> {
            let listed = listed(members).into_iter();
            listed.map(|(id, member, _)| (id, member.0)).collect()
        };
        let mut members = BTreeMap::from([row(1, None), row(7, invitation)]);
        assert_eq!(ids(&members), [(1, 1), (7, 7)]);
        members.extend([row(9, invitation)]);
        assert_eq!(ids(&members), [(1, 1), (7, 9)]);
        members.remove(&MemberId(7));
        assert_eq!(ids(&members), [(1, 1), (7, 9)]);
    }

    #[test]
    fn a_change_must_leave_a_connected_quorum() {
        let first = |count| (1..=count).map(MemberId).collect();
        for (voters, connected, leaving, allowed) in [
            (1, 1, None, true),
            (2, 2, None, true),
            (3, 2, None, false),
            (5, 4, None, true),
            (2, 2, Some(1), true),
            (3, 2, Some(2), false),
            (3, 2, Some(3), true),
        ] {
            assert_eq!(
                keeps_quorum(&first(voters), &first(connected), leaving.map(MemberId)),
                allowed,
                "{connected} of {voters}, without {leaving:?}"
            );
        }
    }

    #[test]
    fn one_member_is_invited_to_an_address_and_few_are_awaited() {
        let row = |id: u64, invitation| {
            let info = MemberInfo {
                peer_address: format!("{id}:2380"),
                invitation,
                ..MemberInfo::default()
            };
            (MemberId(id), info.encode())
        };
        let awaited = |id| row(id, Some(Invitation { id, votes: true }));
        let mut members: BTreeMap<_, _> = (1..AWAITED_MAX as u64).map(awaited).collect();
        members.extend([row(100, None)]);
        assert_eq!(admit(&members, 50, "50:2380"), Ok(()));
        assert_eq!(admit(&members, 50, "100:2380"), Err(MemberRefusal::UrlTaken));
        members.extend([awaited(50)]);
        // An earlier try may have taken effect.
        assert_eq!(admit(&members, 50, "50:2380"), Ok(()));
        assert_eq!(admit(&members, 51, "51:2380"), Err(MemberRefusal::TooManyAwaited));
    }
}
