//! What etcd's maintenance and cluster services ask of a keyspace: of the member that answers, not of keys.

use super::RoutedKeyspace;
use super::membership::{listed, meant};
use crate::config::peer_url;
use crate::platform::member::{broken, elsewhere};
use crate::replica::defrag::DefragError;
use crate::service::local_member::listed_id;
use crate::service::scratch_permits::ScratchPermit;
use crate::storage::volume_status::VolumeStatus;
use althing_admin::address::host_port;
use althing_api::keyspace::{
    Consistency, Header, Keyspace, KeyspaceError, MemberEntry, MemberMove, Room, Scratch, Status,
};
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_routing::limits::tenants::memory::{MemoryAccount, Reservation};
use althing_routing::platform::Replicas;
use althing_routing::replicas::member_info::{Addresses, MemberInfo, with_port};
use althing_routing::rpc::replica_command::{ReplicaCommand, StepDto};
use althing_store::ops::OpError;
use std::sync::Arc;
use std::time::Duration;

/// How long a request waits for a temporary file while others have them. The backups of many keyspaces may begin in the same minute.
const SCRATCH_WAIT: Duration = Duration::from_secs(60);
/// Memory of the buffers in which the rows of such a file are sorted and merged.
const SCRATCH_MEMORY_BYTES: u64 = 32 << 20;

/// A temporary file's share of the volume.
struct VolumeReservation {
    volume: Arc<VolumeStatus>,
    /// Kept as long as the file is.
    _place: ScratchPermit,
    _memory: Reservation,
}

impl Room for VolumeReservation {
    /// Beyond the reserve there is as much again, for what all files may still get until this is asked again.
    fn is_left(&self) -> bool {
        self.volume.has_room_to_spare()
    }

    fn is_needed(&self) -> bool {
        self.volume.short_of_space()
    }
}

impl RoutedKeyspace {
    /// The leader of the first shard, and its commit index and applied index: by the replica here, or else as other members say.
    /// A member without a replica shows no index without a leader, so that nobody takes it for the survivor with most data.
    async fn first_shard(&self) -> (Option<MemberId>, Index, Index) {
        // Not the stores: that of a replica that leaves is there a little longer.
        let (views, first) = (self.member.replicas.views().await, self.first());
        if let Some((_, view)) = views.into_iter().find(|(group, _)| Some(*group) == first) {
            return (view.raft.soft.leader, view.raft.commit, view.applied.index);
        }
        match self.router.remote_leader().await {
            Some((leader, applied)) => (Some(leader), applied, applied),
            None => (None, Index::ZERO, Index::ZERO),
        }
    }

    /// What the keyspace may hold. Without a quota it is the volume that is the limit; `on_disk` is what the keyspace takes of it.
    pub(super) fn quota_bytes(&self, on_disk: u64) -> u64 {
        let shard_map = self.layer.shard_maps.current();
        let record = shard_map.state.keyspaces.get(&self.id);
        let quota = record.and_then(|record| record.quota_bytes);
        let quota = quota.or(self.member.quota_bytes.filter(|_| self.is_default));
        quota.unwrap_or_else(|| on_disk.saturating_add(self.member.volume.free_for_clients()))
    }

    pub(super) async fn status_here(&self) -> Result<(Header, Status), KeyspaceError> {
        let member = &self.member;
        let ((leader, commit, applied), in_use) = tokio::join!(self.first_shard(), self.router.size());
        // The state store is that of all keyspaces, and none of several can make it smaller.
        let on_disk = if self.layer.platform.tenants().shares().are_one() {
            let store = self.layer.local.store(GroupId::META)?;
            elsewhere(move || store.size())
                .await?
                .map_err(|error| broken(&error))?
                .on_disk
        } else {
            in_use
        };
        let (header, mut errors) = (self.header(), Vec::from_iter(self.corruption()));
        if self.short_of_space() {
            errors.push("etcdserver: mvcc: database space exceeded".to_owned());
        }
        let mut suspended = member.stores.suspensions.list();
        suspended.retain(|suspended, _| self.any_group(|group| group == *suspended));
        // Without the cause, which may name the member's files.
        errors.extend(suspended.keys().map(|group| format!("shard {group} is suspended")));
        let status = Status {
            db_size: i64::try_from(on_disk).unwrap_or(i64::MAX),
            // JSON would omit a 0.
            db_size_in_use: i64::try_from(in_use.max(1)).unwrap_or(i64::MAX),
            db_size_quota: i64::try_from(self.quota_bytes(on_disk)).unwrap_or(i64::MAX),
            leader: leader.map_or(0, |leader| {
                listed_id(leader, &member.info_of(leader).unwrap_or_default())
            }),
            raft_index: commit.0,
            raft_term: header.raft_term,
            raft_applied_index: applied.0,
            errors,
            is_learner: member.is_learner(),
        };
        Ok((header, status))
    }

    pub(super) async fn list_members(
        &self,
        consistency: Consistency,
    ) -> Result<(Header, Vec<MemberEntry>), KeyspaceError> {
        // A tenant's clients only look for endpoints, and go on without the meta group.
        let is_degraded =
            !self.is_default && self.member.peer_health.lacks_meta_group() && self.member.health.serves(self.id);
        // Members are not keys: only a responder of everything, or the leader, may answer for itself.
        if consistency == Consistency::Linearizable && !is_degraded {
            self.catch_up_members().await?;
        }
        let store = self.layer.local.store(GroupId::META)?;
        let config = store.applied().config;
        let shard_map = self.layer.shard_maps.current();
        let port = shard_map.state.keyspaces.get(&self.id).and_then(|record| record.port);
        let entry = |(id, member, mut info): (u64, MemberId, MemberInfo)| {
            if let Some(port) = port {
                // A Unix socket is for all keyspaces, and has no port.
                info.client_urls.retain(|url| !url.starts_with("unix"));
                info.client_urls.iter_mut().for_each(|url| *url = with_port(url, port));
            } else if !self.is_default {
                // They lead to the default keyspace.
                info.client_urls.clear();
            }
            MemberEntry {
                id,
                name: info.name,
                peer_urls: vec![peer_url::url_of(self.member.peer_scheme, &info.peer_address)],
                client_urls: info.client_urls,
                // One that gets its vote by itself is a voter that has not caught up.
                is_learner: config.learners.contains(&member)
                    && !info.was_promoted
                    && !info.invitation.is_some_and(|invitation| invitation.votes),
            }
        };
        let members = listed(&store.members());
        Ok((self.header(), members.into_iter().map(entry).collect()))
    }

    pub(super) async fn write_down_address(&self, member: MemberId, url: &str) -> Result<MemberMove, KeyspaceError> {
        // Only etcd's flags open a Unix socket for peers.
        let address = if self.member.self_managed {
            peer_url::address_of(url)
        } else {
            host_port(url).map(str::to_owned)
        };
        let address = match address {
            Ok(address) => address,
            Err(error) => return Ok(MemberMove::BadUrl(error.to_string())),
        };
        self.catch_up_members().await?;
        let store = self.layer.local.store(GroupId::META)?;
        let config = store.applied().config;
        let members = store.members();
        let Some((member, known)) = meant(&members, member.0) else {
            return Ok(MemberMove::NoMember);
        };
        let mut others = listed(&members).into_iter().filter(|(_, other, _)| *other != member);
        if others.any(|(_, _, info)| info.peer_address == address) {
            return Ok(MemberMove::UrlTaken);
        }
        let info = known.moved(Addresses {
            peer_address: address,
            client_urls: known.client_urls.clone(),
        });
        let control = ReplicaCommand::Configure {
            group: GroupId::META.0,
            step: StepDto::AddLearner(member.0),
            expected: config.index.0,
            context: info.encode().to_vec(),
        };
        match self.tell_leader(&control).await? {
            Ok(()) => Ok(MemberMove::Done),
            Err(reason) => {
                tracing::info!(%member, reason, "a member's new address is not written down");
                Err(KeyspaceError::TooManyRequests)
            }
        }
    }

    pub(super) async fn scratch_here(&self) -> Result<Scratch, KeyspaceError> {
        let place = tokio::time::timeout(SCRATCH_WAIT, self.scratch_permits.take()).await;
        let place = place.map_err(|_| KeyspaceError::TooManyRequests)?;
        let volume = Arc::clone(&self.member.volume);
        let file = elsewhere(move || volume.disk_space.temporary_file()).await?;
        let file = file.map_err(|error| {
            tracing::error!(%error, "cannot make a temporary file on the volume");
            KeyspaceError::Stopped
        })?;
        let budget = self.layer.platform.tenants().memory();
        let room = VolumeReservation {
            volume: Arc::clone(&self.member.volume),
            _place: place,
            _memory: budget.charge(MemoryAccount::BACKGROUND, SCRATCH_MEMORY_BYTES),
        };
        Ok(Scratch {
            file,
            room: Box::new(room),
        })
    }

    pub(super) async fn defragment_engine(&self) -> Result<Header, KeyspaceError> {
        match self.member.defragmenter.defragment().await {
            Ok(_) => Ok(self.header()),
            Err(DefragError::NoRoom { .. }) => Err(OpError::NoSpace.into()),
            Err(DefragError::Store(_) | DefragError::Interrupted | DefragError::Stopped) => Err(KeyspaceError::Stopped),
        }
    }
}
