//! Gets the states that this member's replicas lack from its peers.

use super::IntegrityService;
use super::calls::{ReplicaCall, ReplicaResponse};
use crate::storage::damage_record::DamageRecord;
use crate::storage::damage_status::StateCondition;
use crate::storage::file_sizes;
use crate::storage::states::STATE_DIR;
use althing_raft::ids::{GroupId, MemberId};
use althing_store::SledStore;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const ASK_INTERVAL: Duration = Duration::from_millis(250);
/// Election timeouts in which a suspended group asks for no snapshot: the repair of its values costs less.
const VALUE_REPAIR_ELECTION_TIMEOUTS: u32 = 3;
/// Election timeouts for which peers may be connecting or restarting, before the status says that none has the data.
const SEARCH_ELECTION_TIMEOUTS: u32 = 5;
/// Election timeouts after which a member gives up whose leader is of a release that cannot help.
const OTHER_RELEASE_ELECTION_TIMEOUTS: u32 = 15;

/// Damaged files stay if so many times the size of the state is free: for the new state, and for its growth.
const ROOM_FACTOR: u64 = 4;

/// What the search for one group's state has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum StateSource {
    Peer(MemberId),
    /// It is being installed, or the log has the rest.
    Arrived,
    LeaderOfOtherRelease,
    NotFound,
}

impl IntegrityService {
    /// Ends when no replica lacks its state.
    pub(super) async fn rebuild(&self, record: &DamageRecord) {
        let (mut sources, began) = (BTreeMap::new(), Instant::now());
        let (mut all_found_at, mut last_text) = (Instant::now(), String::new());
        loop {
            for (group, store) in self.stores().all() {
                let is_early = began.elapsed() < self.config.election_timeout * VALUE_REPAIR_ELECTION_TIMEOUTS;
                let source = if store.is_suspended() && is_early {
                    StateSource::NotFound
                } else {
                    self.request_state(group, sources.get(&group).copied()).await
                };
                sources.insert(group, source);
            }
            sources.retain(|group, _| self.stores().lacks_state(*group));
            let is_found = |source: &StateSource| matches!(source, StateSource::Peer(_) | StateSource::Arrived);
            let missing = sources.iter().find(|(_, source)| !is_found(source));
            if missing.is_none() && self.stores().damage.is_rebuilding() {
                all_found_at = Instant::now();
                self.make_room();
            }
            if sources.is_empty() {
                return;
            }
            let has_waited = |timeouts| all_found_at.elapsed() > self.config.election_timeout * timeouts;
            let next = match missing {
                None => "it is being rebuilt".to_owned(),
                Some((group, _)) if has_waited(SEARCH_ELECTION_TIMEOUTS) => format!(
                    "no peer that responds can send shard {group}. Start the members that have it. If this member's log says that \
                     its volume has no room to copy it, enlarge that and restart. Otherwise restore a backup of its keyspace"
                ),
                Some(_) => "looking for peers that have the data".to_owned(),
            };
            let text = format!("{}; {next}", record.reason);
            if text != last_text {
                tracing::warn!("{text}");
                last_text.clone_from(&text);
                self.stores().damage.set(StateCondition::Lost(text));
            }
            if has_waited(OTHER_RELEASE_ELECTION_TIMEOUTS)
                && sources
                    .values()
                    .all(|source| *source == StateSource::LeaderOfOtherRelease)
            {
                self.work.unrepairable.notify_one();
            }
            tokio::time::sleep(ASK_INTERVAL).await;
        }
    }

    /// The leader comes first: only its snapshot counts if it is ahead of this member's log.
    async fn request_state(&self, group: GroupId, before: Option<StateSource>) -> StateSource {
        let is_installing = tokio::task::block_in_place(|| self.imports.is_installing(group));
        let Some(covers) = self.stores().needs_snapshot(group).filter(|_| !is_installing) else {
            return StateSource::Arrived;
        };
        let call = ReplicaCall::SendState {
            to: self.member.node.me.0,
            covers: covers.0,
        };
        let leader = self.member.status.soft(group).and_then(|soft| soft.leader);
        let mut peers = self.transport.peers.connected();
        peers.sort_by_key(|peer| (Some(*peer) != leader, Some(StateSource::Peer(*peer)) != before));
        let mut source = StateSource::NotFound;
        for peer in peers {
            let response = self.ask(peer, group, call).await;
            if response == ReplicaResponse::UnderWay {
                return StateSource::Peer(peer);
            }
            if response == ReplicaResponse::OtherRelease && Some(peer) == leader {
                source = StateSource::LeaderOfOtherRelease;
            }
        }
        source
    }

    /// The damaged files stay for inspection, unless peers have the data and the volume needs the room.
    fn make_room(&self) {
        tokio::task::block_in_place(|| {
            let dir = self.config.data_dir.join(STATE_DIR);
            let needed = file_sizes::on_disk(&dir) * ROOM_FACTOR + self.config.volume_reserve_bytes;
            if self.member.volume.disk_space.free() < needed
                && let Err(error) = SledStore::remove_quarantined(&dir)
            {
                tracing::warn!(%error, "the damaged files cannot be deleted");
            }
        });
    }
}
