//! Takes this member's vitals, exchanges them with its peers, and withdraws its replicas or brings them back.

use super::{HealthState, MemberHealth, MemberVitals, PeerRoute, Sickness, relay};
use crate::keyspace::quota::size_here;
use crate::limits::tenants::SharedSpace;
use crate::platform::Platform;
use crate::queue::within;
use crate::replicas::encoding::json;
use crate::request_layer::RequestLayer;
use crate::rpc::message::{ShardRequest, ShardResponse};
use crate::shard_map::ShardMapCache;
use crate::task::{Task, Work};
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_raft::io::{Role, SoftState};
use althing_raft::roster::Footprint;
use althing_shard::multi_raft::Participation;
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt as _};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How often the vitals are taken. What clients write meanwhile must fit into the reserve of a volume.
const TICK: Duration = Duration::from_millis(100);
/// Election timeouts for which a peer's vitals hold: longer than a probe takes by all its routes.
const VALID_ELECTION_TIMEOUTS: u32 = 4;
/// Election timeouts for which a link must be cut before a member steps back. A restarted peer is reconnected sooner.
const CUT_ELECTION_TIMEOUTS: u32 = 3;
/// An election has two votes in a row, and each may wait for the sync before its own.
const ELECTION_SYNCS: u32 = 4;
/// Members through which one probe tries to reach a peer.
const RELAYS_MAX: usize = 2;
/// Replicas that are asked at a time whether they have caught up.
const RETURNS_MAX: usize = 64;

/// A member's vitals. The response has those of the peer.
#[derive(Serialize, Deserialize)]
pub(crate) struct VitalsQuery {
    vitals_of: u64,
    vitals: MemberVitals,
}

impl VitalsQuery {
    pub(crate) fn answer(self, platform: &impl Platform) -> Option<Bytes> {
        let (health, wants_sizes) = (platform.health()?, self.vitals.is_exhausted);
        hear(platform, health, self);
        let mut own = Self::of(platform, health);
        if wants_sizes {
            for group in platform.softs().into_keys() {
                own.vitals
                    .sizes
                    .extend(size_here(platform, group).map(|size| (group.0, size)));
            }
        }
        Some(json(&own))
    }

    fn of(platform: &impl Platform, health: &MemberHealth) -> Self {
        Self {
            vitals_of: platform.me().0,
            vitals: health.write().assessment.own.clone(),
        }
    }
}

fn hear(platform: &impl Platform, health: &MemberHealth, query: VitalsQuery) {
    let (peer, mut vitals, mut state) = (MemberId(query.vitals_of), query.vitals, health.write());
    let link = state.links.entry(peer).or_default();
    link.heard = Some(platform.now());
    link.is_suspect |= vitals.cut.contains(&platform.me().0);
    let before = state.assessment.peers.remove(&peer);
    state.has_news |= before
        .as_ref()
        .is_none_or(|before| before.symptoms() != vitals.symptoms());
    if let Some(before) = before.filter(|_| vitals.sizes.is_empty() && state.assessment.own.is_exhausted) {
        vitals.sizes = before.sizes;
    }
    state.assessment.peers.insert(peer, vitals);
    health.has_findings.store(true, Ordering::Release);
}

/// Exchanges vitals with a peer: directly, or else through one of the `relays`.
pub(crate) async fn probe<P: Platform>(platform: &P, peer: MemberId, relays: Vec<MemberId>, timeout: Duration) {
    let Some(health) = platform.health() else { return };
    let request = ShardRequest::Control(json(&VitalsQuery::of(platform, health)));
    let (mut response, mut relayed) = (platform.call(peer, request.clone(), timeout).await, None);
    for via in relays {
        if response.is_err() {
            // In less time, or an overloaded peer would look cut off.
            (response, relayed) = (
                relay::call_via(platform, via, peer, &request, timeout / 2).await,
                Some(via),
            );
        }
    }
    if let Ok(ShardResponse::Control(json)) = &response
        && let Ok(vitals) = serde_json::from_slice(json)
    {
        hear(platform, health, vitals);
    }
    let mut state = health.write();
    let link = state.links.entry(peer).or_default();
    link.is_probed = false;
    link.route = match (response.map(|_| relayed), link.route) {
        (Err(_), _) => PeerRoute::Unreachable,
        (Ok(None), _) => PeerRoute::Direct,
        (Ok(Some(via)), PeerRoute::Relayed { since, .. }) => PeerRoute::Relayed { via, since },
        (Ok(Some(via)), PeerRoute::Direct | PeerRoute::Unreachable) => PeerRoute::Relayed {
            via,
            since: platform.now(),
        },
    };
}

async fn catch_up<P: Platform>(platform: &P, group: GroupId) -> (GroupId, bool) {
    (group, platform.catch_up(group, Footprint::All).await.is_ok())
}

/// Keeps a member's [`MemberHealth`] up to date.
pub struct HealthMonitor<P> {
    platform: P,
    shard_maps: Arc<ShardMapCache<P>>,
    election_timeout: Duration,
    leaderless_since: BTreeMap<GroupId, Now>,
    /// The bytes of each replica when this member became exhausted.
    exhausted_at: BTreeMap<u64, u64>,
    /// Peers also hear that the symptoms have ended.
    tells_until: Now,
    next_round: Now,
    rounds: usize,
}

impl<P: Platform> HealthMonitor<P> {
    /// The monitor of a member. It takes the first vitals at once: peers may ask before it runs.
    #[must_use]
    pub fn new(layer: &RequestLayer<P>, election_timeout: Duration) -> Self {
        if let Some(health) = layer.platform.health() {
            health.write().assessment.own = layer.platform.vitals();
        }
        Self {
            platform: layer.platform.clone(),
            shard_maps: Arc::clone(&layer.shard_maps),
            election_timeout,
            leaderless_since: BTreeMap::new(),
            exhausted_at: BTreeMap::new(),
            tells_until: Now::default(),
            next_round: Now::default(),
            rounds: 0,
        }
    }

    /// Runs until the task is aborted.
    pub async fn run(mut self) {
        let platform = self.platform.clone();
        let Some(health) = platform.health() else { return };
        // A read may take many ticks, and the vitals cannot wait for it.
        let (mut reads, mut asked, mut returning) = (FuturesUnordered::new(), BTreeSet::new(), Vec::new());
        let mut last_asked = GroupId::META;
        loop {
            let take_reads = async {
                while let Some((group, has_caught_up)) = reads.next().await {
                    asked.remove(&group);
                    if has_caught_up && returning.contains(&group) {
                        health.write().withdrawn.remove(&group);
                        self.announce(group, Participation::Full);
                    }
                }
                std::future::pending::<()>().await;
            };
            within(take_reads, platform.sleep(TICK)).await;
            if !self.take_vitals(health) {
                continue;
            }
            let mut groups = platform.softs();
            groups.retain(|group, _| self.is_relied_on(*group));
            self.begin_probes(health, &groups);
            returning = self.assess(health, &groups);
            // In turns, so that replicas which never catch up hold back no others.
            let next = returning.partition_point(|group| *group <= last_asked);
            returning.rotate_left(next);
            for group in &returning {
                if asked.len() < RETURNS_MAX && asked.insert(*group) {
                    reads.push(catch_up(&platform, *group));
                    last_asked = *group;
                }
            }
        }
    }

    fn is_relied_on(&self, group: GroupId) -> bool {
        group == GroupId::META || self.platform.is_voter(group)
    }

    /// Returns whether a round is due. A healthy member has none, and looks at no group.
    fn take_vitals(&mut self, health: &MemberHealth) -> bool {
        let (now, mut own) = (self.platform.now(), self.platform.vitals());
        let over = |space| {
            self.platform
                .tenants()
                .over_share(space)
                .into_iter()
                .map(|id| u64::from(id.0))
        };
        own.over_share.extend(over(SharedSpace::Index));
        own.over_volume_share.extend(over(SharedSpace::Volume));
        let before = std::mem::take(&mut self.leaderless_since);
        // A replica that withdraws during a slow election hands over if it wins, and then the next one does the same.
        let sync = Duration::from_millis(own.disk_wait_millis).min(self.election_timeout / 2);
        let patience = self.election_timeout + sync * ELECTION_SYNCS;
        let is_candidate = |group| {
            self.platform
                .soft(group)
                .is_some_and(|soft| soft.role == Role::Candidate)
        };
        for group in self.platform.leaderless_groups() {
            let since = before.get(&group).copied().unwrap_or(now);
            self.leaderless_since.insert(group, since);
            if now >= since.after(patience) && self.is_relied_on(group) && !is_candidate(group) {
                own.unserved.insert(group.0);
            }
        }
        let state = &mut *health.write();
        let is_recent =
            |at: Option<Now>| at.is_some_and(|at| now < at.after(self.election_timeout * VALID_ELECTION_TIMEOUTS));
        state.links.retain(|peer, link| {
            if !is_recent(link.heard) {
                state.assessment.peers.remove(peer);
            }
            match link.route {
                PeerRoute::Direct => {}
                PeerRoute::Relayed { .. } => drop(own.cut.insert(peer.0)),
                PeerRoute::Unreachable => drop(own.unreachable.insert(peer.0)),
            }
            link.is_suspect || link.is_probed || is_recent(link.heard.max(link.asked))
        });
        if own.symptoms().iter().any(|count| *count > 0) || !state.withdrawn.is_empty() {
            self.tells_until = now.after(self.election_timeout.max(2 * TICK));
        }
        if own.symptoms() != state.assessment.own.symptoms() {
            self.next_round = now;
        }
        state.assessment.own = own;
        let has_symptoms = now < self.tells_until;
        health
            .has_findings
            .store(has_symptoms || !state.assessment.peers.is_empty(), Ordering::Release);
        let is_due = now >= self.next_round || std::mem::take(&mut state.has_news);
        is_due && (has_symptoms || state.links.values().any(|link| link.is_suspect))
    }

    fn begin_probes(&mut self, health: &MemberHealth, groups: &BTreeMap<GroupId, SoftState>) {
        let (now, me, map) = (self.platform.now(), self.platform.me(), self.shard_maps.current());
        if now < self.next_round {
            return;
        }
        (self.next_round, self.rounds) = (now.after(self.election_timeout / 2), self.rounds + 1);
        let is_peer = |member: &MemberId| *member != me && map.state.members.contains_key(member);
        let mut neighbours = BTreeSet::new();
        neighbours.extend(
            groups
                .values()
                .flat_map(|soft| &soft.config.voters)
                .copied()
                .filter(is_peer),
        );
        let mut state = health.write();
        let is_direct = |member: &MemberId| {
            state
                .links
                .get(member)
                .is_none_or(|link| link.route == PeerRoute::Direct)
        };
        let direct: Vec<MemberId> = neighbours.iter().copied().filter(is_direct).collect();
        for peer in neighbours.into_iter().filter(|_| now < self.tells_until) {
            state.links.entry(peer).or_default().is_suspect = true;
        }
        for (peer, link) in &mut state.links {
            let known = if let PeerRoute::Relayed { via, .. } = link.route {
                Some(via)
            } else {
                None
            };
            let is_wanted = std::mem::take(&mut link.is_suspect) || known.is_some();
            if !is_wanted || link.is_probed || !is_peer(peer) {
                continue;
            }
            (link.is_probed, link.asked) = (true, Some(now));
            let others = (0..direct.len()).map(|at| direct[(self.rounds + at) % direct.len()]);
            let relays = known
                .into_iter()
                .chain(others.filter(|via| via != peer && Some(*via) != known));
            self.platform.spawn(Task(Work::HealthProbe {
                platform: self.platform.clone(),
                peer: *peer,
                relays: relays.take(RELAYS_MAX).collect(),
                timeout: self.election_timeout,
            }));
        }
    }

    /// Returns the replicas that serve again once they have caught up.
    fn assess(&mut self, health: &MemberHealth, groups: &BTreeMap<GroupId, SoftState>) -> Vec<GroupId> {
        self.note_sizes(health, groups);
        let (mut returning, mut changed, mut sick) = (Vec::new(), Vec::new(), Vec::<Sickness>::new());
        let mut state = health.write();
        state.assessment.is_blamed_for_cut = self.is_blamed_for_cut(&state);
        let mut before = std::mem::take(&mut state.withdrawn);
        for (group, soft) in groups {
            let (assessment, voters, was) = (&state.assessment, &soft.config.voters, before.remove(group));
            sick.extend(assessment.sickness(*group, voters));
            let mut part = assessment.participation(*group, voters, self.exhausted_at.get(&group.0).copied());
            if part == Participation::Full && was.is_some() && assessment.is_served_elsewhere(*group, voters) {
                part = Participation::Following;
                returning.push(*group);
            }
            if part != Participation::Full {
                state.withdrawn.insert(*group, part);
            }
            if part != was.unwrap_or_default() {
                changed.push((*group, part));
            }
        }
        changed.extend(before.into_keys().map(|group| (group, Participation::Full)));
        let sickness = sick.iter().copied().min();
        state.is_dispensable = sickness.is_some() && sick.len() == groups.len();
        let has_changed = std::mem::replace(&mut state.sickness, sickness) != sickness;
        drop(state);
        match sickness.map(Sickness::advice) {
            Some(advice) if has_changed => tracing::warn!("this member steps back: {advice}"),
            None if has_changed => tracing::info!("this member takes up its work again"),
            Some(_) | None => {}
        }
        changed.into_iter().for_each(|(group, part)| self.announce(group, part));
        returning
    }

    fn note_sizes(&mut self, health: &MemberHealth, groups: &BTreeMap<GroupId, SoftState>) {
        let is_exhausted = health.write().assessment.own.is_exhausted;
        let before = std::mem::take(&mut self.exhausted_at);
        for group in groups.keys().filter(|_| is_exhausted) {
            let size = before
                .get(&group.0)
                .copied()
                .or_else(|| size_here(&self.platform, *group));
            self.exhausted_at.extend(size.map(|size| (group.0, size)));
        }
    }

    fn is_blamed_for_cut(&self, state: &HealthState) -> bool {
        let has_lasted = |since: Now| self.platform.now() >= since.after(self.election_timeout * CUT_ELECTION_TIMEOUTS);
        state.links.iter().any(|(peer, link)| {
            matches!(link.route, PeerRoute::Relayed { since, .. } if has_lasted(since))
                && state.assessment.yields_to(self.platform.me(), *peer)
        })
    }

    fn announce(&self, group: GroupId, participation: Participation) {
        self.platform.set_participation(group, participation);
        // Its watches look for their source again.
        self.platform.feeds().applied(group);
    }
}
