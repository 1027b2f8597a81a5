//! Whether this member serves linearizable requests, found out by doing one.

use crate::clock::Clock;
use crate::health::{Health, Readiness};
use crate::node_info::NodeInfo;
use crate::platform::ShardMapCache;
use crate::replica::Replicas;
use crate::replica::handle::ReplicaHandle;
use crate::replica::membership::Membership;
use crate::service::keyspace::RoutedKeyspace;
use crate::setup::Setup;
use crate::storage::groups::Groups;
use crate::storage::volume_status::VolumeStatus;
use althing_api::health::HealthSwitch;
use althing_raft::ids::GroupId;
use althing_raft::io::Role;
use althing_raft::roster::{ReadMode, ReadSpec};
use althing_routing::group_status::GroupStatus;
use althing_routing::platform::ReplicaError;
use althing_routing::shard_map::ShardMap;
use althing_shard::Refusal;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Time between two looks while ready; a probe is one read round.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The same while not ready: rolling updates wait for this.
const PROBE_INTERVAL_UNREADY: Duration = Duration::from_millis(100);
/// Longest time that a probe may take.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// After this long the event loop itself counts as stuck: it ends every read in time.
const EVENT_LOOP_TIMEOUT: Duration = Duration::from_secs(4);
/// Election timeouts after which a write of the log or of the state store that has not ended counts as a volume that does not answer. Leadership
/// is handed over after one already.
const DISK_WAIT_ELECTION_TIMEOUTS: u32 = 2;
/// Probes that must fail one after the other before a ready member counts as not ready: one is an election.
const FAILURES_MAX: u32 = 2;

/// Finds out whether this member serves, and notes it in [`Health`].
pub(crate) struct ReadinessProbe {
    health: Arc<Health>,
    node: Arc<NodeInfo>,
    replicas: Arc<ReplicaHandle>,
    status: Arc<GroupStatus>,
    stores: Arc<Groups>,
    membership: Arc<Membership>,
    volume: Arc<VolumeStatus>,
    clock: Clock,
    /// How new shards answer reads.
    reads: ReadSpec,
    /// A write of the volume that takes longer counts as unanswered.
    disk_patience: Duration,
    /// Whether this process has seen non-voters.
    was_large: bool,
}

/// What the keyspace lacks before clients may use it.
fn unprepared(keyspace: &RoutedKeyspace) -> Option<String> {
    if keyspace.awaits_takeover() {
        return Some("takes over the data of etcd".to_owned());
    }
    let waits = keyspace.awaits_root();
    waits.then(|| "waits for the user root, whose password the settings have".to_owned())
}

impl ReadinessProbe {
    /// Notes why the node cannot serve yet. To be called before the admin port opens, which shows it.
    #[must_use]
    pub(crate) fn start(setup: &Setup, replicas: &Replicas, volume: Arc<VolumeStatus>, health: Arc<Health>) -> Self {
        let probe = Self {
            health,
            node: Arc::clone(&setup.node),
            replicas: Arc::clone(&replicas.handle),
            status: Arc::clone(&replicas.status),
            stores: Arc::clone(&replicas.stores),
            membership: Arc::clone(&replicas.membership),
            volume,
            clock: setup.clock,
            reads: setup.config.reads.clone(),
            disk_patience: setup.config.election_timeout * DISK_WAIT_ELECTION_TIMEOUTS,
            was_large: false,
        };
        if let Some(reason) = probe.obstacle() {
            probe.health.set_readiness(Readiness { ready: false, reason });
        }
        probe
    }

    /// Why this member cannot serve, as far as it knows without a message. The text names no time that passes: the operator writes it
    /// into the cluster's status, and each change would be a write to the API server.
    fn obstacle(&self) -> Option<String> {
        if self.health.is_draining() {
            return Some("the node is shutting down".to_owned());
        }
        if let Some(reason) = self.stores.damage.obstacle() {
            return Some(reason);
        }
        // A volume without room is another matter: its member reads.
        if self.volume.log_unanswered() >= self.disk_patience {
            let reason = "the volume does not answer a write of the log; look at the disk or the storage behind it";
            return Some(reason.to_owned());
        }
        if let Some(reason) = self.stalled_store() {
            return Some(reason);
        }
        if self.node.cluster().is_none() {
            return Some(
                "not in a cluster yet: waits for a bootstrap, or for a leader that adds this member".to_owned(),
            );
        }
        let Some(soft) = self.status.soft(GroupId::META) else {
            return Some("the meta group is being started".to_owned());
        };
        if self.membership.is_removed() {
            let reason = "this member was removed from its cluster and serves nothing any more; keep its volume until another member shows the data";
            return Some(reason.to_owned());
        }
        if let Some(survivor) = self.membership.superseded_by() {
            return Some(format!(
                "member {survivor} has gone on without this one after a lost quorum; finish that recovery, then delete the volumes of the lost members"
            ));
        }
        if !soft.config.contains(self.node.me) {
            return Some("waits for the leader's log".to_owned());
        }
        if soft.config.learners.contains(&self.node.me) && !self.stores.any_was_promoted([&self.node.me]) {
            return Some("a learner; waits for its promotion".to_owned());
        }
        None
    }

    /// Why nothing that is committed has been applied here for too long: linearizable reads wait for it in vain, and other members serve them. A
    /// full volume on which nothing waits is another matter: its member reads, and refuses writes.
    fn stalled_store(&self) -> Option<String> {
        let stands = self.volume.store_stands();
        if stands.is_none_or(|waited| waited < self.disk_patience) {
            return None;
        }
        if !self.volume.store.starved.load(Ordering::Acquire) {
            let reason = "a write of the state store does not end; look at the disk or the storage behind it";
            return Some(reason.to_owned());
        }
        let way_out = self.volume.writes_refused();
        Some(format!(
            "committed entries wait for room on the volume, so reads here would be out of date: {}",
            way_out.unwrap_or_else(|| "make room on the volume or enlarge it".to_owned())
        ))
    }

    /// The groups that this member must serve. In a large cluster it forwards most requests anyway, so it does not wait for
    /// replicas on their way. Nor does it after that cluster has shrunk, when all members get new replicas at once.
    /// Nor does a member that serves already: replicas move whenever the load does.
    fn groups(&self, shard_map: &ShardMap) -> BTreeSet<GroupId> {
        if self.was_large || self.health.readiness().ready {
            shard_map.settled_groups_for(self.node.me)
        } else {
            shard_map.groups_for(self.node.me)
        }
    }

    /// What of the shard map stands against it: this member serves what it is listed for.
    fn unserved(&self, shard_map: &ShardMap) -> Option<String> {
        if shard_map.state.version == 0 {
            return Some("waits for the first shard map, which the leader of the meta group makes".to_owned());
        }
        if !shard_map.state.members.contains_key(&self.node.me) {
            return Some("waits for its place in the shard map".to_owned());
        }
        for group in self.groups(shard_map) {
            match self.status.soft(group) {
                None => return Some(format!("waits for a replica of shard {group}")),
                Some(soft) if !soft.config.voters.contains(&self.node.me) => {
                    return Some(format!("waits for its vote in shard {group}"));
                }
                Some(_) => {}
            }
        }
        None
    }

    /// A shard without a leader, as far as this member knows.
    fn leaderless(&self, shard_map: &ShardMap) -> Option<String> {
        let mut groups = self.groups(shard_map).into_iter();
        let group = groups.find(|group| self.status.soft(*group).is_some_and(|soft| soft.leader.is_none()))?;
        Some(format!("shard {group} has no leader"))
    }

    /// On the leader of a new shard, applies the read mode of this node's settings. A mode that was set through the admin API, or that the
    /// keyspace has, takes precedence.
    async fn wish_reads(&self, shard_map: &ShardMap) {
        if self.reads.mode == ReadMode::ReadIndex {
            return;
        }
        let views = self.replicas.views().await;
        let unset = views.iter().filter(|(group, view)| {
            let keyspace = shard_map
                .state
                .shards
                .get(group)
                .filter(|shard| !shard.sequencer)
                .and_then(|shard| shard_map.state.keyspaces.get(&shard.keyspace));
            let leads = view.raft.soft.role == Role::Leader;
            leads && view.raft.lease.reads.index.0 == 0 && keyspace.is_some_and(|keyspace| keyspace.reads.is_none())
        });
        for (group, _) in unset {
            let deadline = self.clock.now().after(PROBE_TIMEOUT);
            if let Err(error) = self.replicas.set_reads(*group, self.reads.clone(), deadline).await {
                tracing::warn!(%group, %error, "the wanted way to answer reads is not set yet");
            }
        }
    }

    /// Reads in group 0, and once in every other group that came here: that also shows that this member has caught up with it. Were they
    /// all read each time, none could ever hibernate.
    async fn probe(&self, shard_map: &ShardMap, caught_up: &mut BTreeSet<GroupId>) -> Result<(), ReplicaError> {
        let groups = self.groups(shard_map);
        caught_up.retain(|group| groups.contains(group));
        let new: Vec<GroupId> = groups.difference(caught_up).copied().collect();
        for group in [GroupId::META].into_iter().chain(new) {
            let probing = self.replicas.probe(group, self.clock.now().after(PROBE_TIMEOUT));
            let answer = tokio::time::timeout(EVENT_LOOP_TIMEOUT, probing).await;
            answer.unwrap_or(Err(ReplicaError::Refused(Refusal::Timeout)))?;
            if group != GroupId::META {
                caught_up.insert(group);
            }
        }
        Ok(())
    }

    /// Looks until the task is aborted. `switch` is that of `keyspace`'s health service.
    pub(crate) async fn run(
        mut self,
        shard_maps: Arc<ShardMapCache>,
        keyspace: Arc<RoutedKeyspace>,
        switch: HealthSwitch,
    ) {
        let mut failures = 0;
        let mut caught_up = BTreeSet::new();
        loop {
            let shard_map = shard_maps.current();
            self.volume.report_log_wait();
            if !self.was_large
                && let Some(meta) = self.status.soft(GroupId::META)
            {
                self.was_large = self.stores.any_was_promoted(&meta.config.learners);
            }
            let readiness = match (self.obstacle(), self.unserved(&shard_map)) {
                (Some(reason), _) => Readiness { ready: false, reason },
                // The map may show a split or a move a moment before this member has applied it.
                (None, Some(reason)) => {
                    failures += 1;
                    Readiness {
                        ready: self.health.readiness().ready && failures < FAILURES_MAX,
                        reason,
                    }
                }
                (None, None) => match self.probe(&shard_map, &mut caught_up).await {
                    Ok(()) => {
                        // What is not set by then is wished again.
                        let _ = tokio::time::timeout(EVENT_LOOP_TIMEOUT, self.wish_reads(&shard_map)).await;
                        match self.leaderless(&shard_map).or_else(|| unprepared(&keyspace)) {
                            None => {
                                failures = 0;
                                Readiness {
                                    ready: true,
                                    reason: String::new(),
                                }
                            }
                            Some(reason) => {
                                failures += 1;
                                Readiness {
                                    ready: self.health.readiness().ready && failures < FAILURES_MAX,
                                    reason,
                                }
                            }
                        }
                    }
                    Err(error) => {
                        failures += 1;
                        let reason = format!("a linearizable read is not answered: {error}");
                        Readiness {
                            ready: self.health.readiness().ready && failures < FAILURES_MAX,
                            reason,
                        }
                    }
                },
            };
            let before = self.health.set_readiness(readiness.clone());
            if before.ready != readiness.ready {
                tracing::info!(ready = readiness.ready, reason = readiness.reason, "readiness changed");
                switch.refresh(&*keyspace).await;
            }
            tokio::time::sleep(if readiness.ready {
                PROBE_INTERVAL
            } else {
                PROBE_INTERVAL_UNREADY
            })
            .await;
        }
    }
}
