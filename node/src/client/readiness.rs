//! Whether this member serves linearizable requests, found out by doing one. It is ready while it reaches the meta group and
//! serves some keyspace: one tenant's lost shard must not take the others off the Service. Without the meta group, or sick, it is degraded.

mod replicas;

use crate::clock::Clock;
use crate::health::{Health, Readiness, Standing};
use crate::node_info::NodeInfo;
use crate::platform::ShardMapCache;
use crate::replica::Replicas;
use crate::replica::handle::ReplicaHandle;
use crate::replica::membership::Membership;
use crate::service::local_member::LocalMember;
use crate::setup::Setup;
use crate::storage::groups::Groups;
use crate::storage::volume_status::VolumeStatus;
use althing_api::health::HealthSwitch;
use althing_raft::ids::{GroupId, Now};
use althing_raft::io::Role;
use althing_raft::roster::{ReadMode, ReadSpec};
use althing_routing::health::{MemberHealth, Sickness};
use althing_routing::limits::tenants::Tenants;
use althing_routing::platform::ReplicaError;
use althing_routing::replicas::group_status::GroupStatus;
use althing_routing::shard_map::ShardMap;
use althing_shard::Refusal;
use althing_shard::map::KeyspaceId;
use futures::StreamExt;
use replicas::UnservedReplica;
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
/// Election timeouts for which a member that has started waits for the meta group, before it takes clients without it.
const META_WAIT_ELECTION_TIMEOUTS: u32 = 4;
/// Replicas that are probed at a time. Each probe wakes its group.
const PROBES_MAX: usize = 16;

/// Finds out whether this member serves, and notes it in [`Health`].
pub(crate) struct ReadinessProbe {
    health: Arc<Health>,
    node: Arc<NodeInfo>,
    replicas: Arc<ReplicaHandle>,
    status: Arc<GroupStatus>,
    stores: Arc<Groups>,
    membership: Arc<Membership>,
    tenants: Arc<Tenants>,
    peer_health: Arc<MemberHealth>,
    volume: Arc<VolumeStatus>,
    clock: Clock,
    /// How new shards answer reads.
    reads: ReadSpec,
    /// A write of the volume that takes longer counts as unanswered.
    disk_patience: Duration,
    /// Whether this process has seen non-voters.
    was_large: bool,
    election_timeout: Duration,
    /// When it first looked at its replicas.
    reached: Option<Now>,
    /// Whether it has taken clients since its start.
    has_served: bool,
    /// Groups that have answered a probe.
    caught_up: BTreeSet<GroupId>,
    /// Keyspaces with a replica that did not serve at the last look.
    suspects: BTreeSet<KeyspaceId>,
    /// The version of the shard map and the changes of the groups when a ready member last found that all replicas serve.
    all_served: Option<(u64, u64)>,
}

/// What `default` lacks before clients may use it.
fn unprepared(member: &LocalMember) -> Option<String> {
    if member.takeover.is_pending() {
        return Some("takes over the data of etcd".to_owned());
    }
    let waits = member.awaits_root.load(Ordering::Acquire);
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
            peer_health: Arc::clone(&replicas.health),
            membership: Arc::clone(&replicas.membership),
            tenants: Arc::clone(&replicas.tenants),
            volume,
            clock: setup.clock,
            reads: setup.config.reads.clone(),
            disk_patience: setup.config.election_timeout * DISK_WAIT_ELECTION_TIMEOUTS,
            was_large: false,
            election_timeout: setup.config.election_timeout,
            reached: None,
            has_served: false,
            caught_up: BTreeSet::new(),
            suspects: BTreeSet::new(),
            all_served: None,
        };
        if let Some(reason) = probe.obstacle() {
            probe.health.set_readiness(Readiness::unready(reason));
        }
        probe
    }

    /// Why this member cannot serve, as far as it knows without a message. The text names no time that passes: the operator writes it
    /// into the cluster's status, and each change would be a write to the API server.
    fn obstacle(&self) -> Option<String> {
        if self.health.is_draining() {
            return Some("the node is shutting down".to_owned());
        }
        // A shard that is being rebuilt concerns its keyspace alone.
        let is_of_shards = self.stores.damage.is_rebuilding() && !self.stores.lacks_state(GroupId::META);
        if let Some(reason) = self
            .stores
            .damage
            .obstacle()
            .filter(|_| !is_of_shards || self.tenants.shares().are_one())
        {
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
        if self.was_large || self.health.takes_clients() {
            shard_map.settled_groups_for(self.node.me)
        } else {
            shard_map.groups_for(self.node.me)
        }
    }

    /// Why the shard map has no place for this member yet.
    fn unplaced(&self, shard_map: &ShardMap) -> Option<&'static str> {
        if shard_map.state.version == 0 {
            return Some("waits for the first shard map, which the leader of the meta group makes");
        }
        let is_placed = shard_map.state.members.contains_key(&self.node.me);
        (!is_placed).then_some("waits for its place in the shard map")
    }

    /// Why a replica cannot serve, as far as this member knows without a message, and whether it follows a leader.
    fn fault_of(&self, group: GroupId) -> Option<(String, bool)> {
        let Some(soft) = self.status.soft(group) else {
            return Some((format!("waits for a replica of shard {group}"), false));
        };
        let is_led = soft.leader.is_some();
        let reason = if self.stores.lacks_state(group) {
            format!("waits for the state of shard {group}")
        } else if self.stores.suspensions.contains(group) {
            return Some((format!("shard {group} is suspended"), false));
        } else if !soft.config.voters.contains(&self.node.me) {
            format!("waits for its vote in shard {group}")
        } else if !is_led {
            format!("shard {group} has no leader")
        } else {
            return None;
        };
        Some((reason, is_led))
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

    /// Reads in a group: that also shows that this member has caught up with it.
    async fn probe(&self, group: GroupId, deadline: Now) -> Result<(), String> {
        let answer = tokio::time::timeout(EVENT_LOOP_TIMEOUT, self.replicas.probe(group, deadline)).await;
        let answer = answer.unwrap_or(Err(ReplicaError::Refused(Refusal::Timeout)));
        answer.map_err(|error| format!("a linearizable read is not answered: {error}"))
    }

    /// The replicas that do not serve. Each is probed until it has answered once: were they all read each time, none could
    /// ever hibernate.
    async fn unserved(&mut self, shard_map: &ShardMap) -> Vec<UnservedReplica> {
        let is_steady = self.health.standing() == Standing::Ready
            && !self.stores.damage.withholds()
            && !self.stores.suspensions.has_any();
        let versions = is_steady.then(|| (shard_map.state.version, self.status.changes()));
        if versions.is_some() && versions == self.all_served {
            return Vec::new();
        }
        let groups = self.groups(shard_map);
        self.caught_up.retain(|group| groups.contains(group));
        let (mut faults, mut new) = (Vec::new(), Vec::new());
        // A rollout must wait until a member that has started has caught up.
        let forwards = self.has_served || self.peer_health.sickness().is_some();
        let (withdrawn, own): (Vec<GroupId>, Vec<GroupId>) = groups
            .iter()
            .partition(|group| forwards && self.peer_health.is_withdrawn(**group));
        for group in own {
            match self.fault_of(group) {
                Some(fault) => faults.push((group, fault)),
                None if self.caught_up.contains(&group) => {}
                None => new.push(group),
            }
        }
        let (this, deadline) = (&*self, self.clock.now().after(PROBE_TIMEOUT));
        let probes = futures::stream::iter(new).map(|group| async move {
            if this.clock.now() >= deadline {
                return (group, Err(format!("catches up with shard {group}")));
            }
            (group, this.probe(group, deadline).await)
        });
        let answers: Vec<(GroupId, Result<(), String>)> = probes.buffer_unordered(PROBES_MAX).collect().await;
        for (group, answer) in answers {
            match answer {
                Ok(()) => drop(self.caught_up.insert(group)),
                Err(reason) => faults.push((group, (reason, true))),
            }
        }
        self.all_served = versions.filter(|_| faults.is_empty() && withdrawn.is_empty());
        let unserved = faults.into_iter().filter_map(|(group, (reason, is_led))| {
            let keyspace = shard_map.state.shards.get(&group)?.keyspace;
            // Nobody waits for a keyspace that is being created or dropped.
            shard_map.table(keyspace)?;
            Some(UnservedReplica {
                keyspace,
                is_led,
                reason,
            })
        });
        unserved.collect()
    }

    /// Looks at the meta group, at the replicas, and at the member's health.
    async fn look(&mut self, shard_map: &ShardMap, member: &LocalMember) -> Readiness {
        if let Some(reason) = self.unplaced(shard_map) {
            return Readiness::unready(reason);
        }
        let asked = self.clock.now();
        let meta = self.probe(GroupId::META, asked.after(PROBE_TIMEOUT)).await;
        if meta.is_ok() {
            self.peer_health.confirm_meta_group(asked);
        }
        if let Err(reason) = &meta
            && !self.outlives_meta_group()
        {
            return Readiness::unready(reason);
        }
        if let Err(reason) = self.check(shard_map, member).await {
            return Readiness::unready(reason);
        }
        let sickness = self
            .peer_health
            .sickness()
            .map(|sickness| format!("has stepped back: {}", sickness.advice()));
        match (sickness, meta) {
            // A StatefulSet's rollout looks at nothing else.
            (Some(reason), _) if !self.has_served && self.peer_health.is_dispensable() => Readiness::unready(reason),
            (Some(reason), _) => Readiness::degraded(reason),
            (None, Err(_)) => {
                Readiness::degraded("does not reach the meta group; keyspaces with a quorum of their own are served")
            }
            (None, Ok(())) => Readiness {
                standing: Standing::Ready,
                reason: String::new(),
            },
        }
    }

    /// Whether it keeps its clients although the meta group does not answer: some shard here has a quorum. Not if its own links are
    /// the cause, because its shard map falls behind.
    fn outlives_meta_group(&self) -> bool {
        let (groups, health) = (self.status.count(), &self.peer_health);
        let is_leaderless = !self.status.all_led([GroupId::META]);
        let has_waited = self.clock.uptime() >= self.election_timeout * META_WAIT_ELECTION_TIMEOUTS;
        let is_known = self.has_served || (has_waited && is_leaderless && !health.is_withdrawn(GroupId::META));
        let has_led_shard = groups.all - groups.leaderless > usize::from(!is_leaderless);
        health.lacks_meta_group() && is_known && has_led_shard && health.sickness() != Some(Sickness::LinksCut)
    }

    /// Why this member does not serve now, although nothing of its own stands against it.
    async fn check(&mut self, shard_map: &ShardMap, member: &LocalMember) -> Result<(), String> {
        let reached = *self.reached.get_or_insert(self.clock.now());
        let unserved = self.unserved(shard_map).await;
        // One look is an election, or a map that shows a split or a move a moment before this member has applied it.
        let suspects: BTreeSet<KeyspaceId> = unserved.iter().map(|replica| replica.keyspace).collect();
        self.health.set_impaired(&suspects & &self.suspects);
        self.suspects = suspects;
        // What is not set by then is wished again.
        let _ = tokio::time::timeout(EVENT_LOOP_TIMEOUT, self.wish_reads(shard_map)).await;
        let starting = (!self.has_served).then(|| self.clock.now().since(reached));
        let keyspaces = shard_map.tables().map(|(id, _)| id);
        match replicas::obstacle(&unserved, keyspaces, starting, self.election_timeout) {
            Some(replica) => Err(replica.reason.clone()),
            None => unprepared(member).map_or(Ok(()), Err),
        }
    }

    /// Looks until the task is aborted. `switch` is that of the health service of `default`.
    pub(crate) async fn run(mut self, shard_maps: Arc<ShardMapCache>, member: Arc<LocalMember>, switch: HealthSwitch) {
        let (mut failures, mut is_serving) = (0, false);
        loop {
            let shard_map = shard_maps.current();
            self.volume.report_log_wait();
            if !self.was_large
                && let Some(meta) = self.status.soft(GroupId::META)
            {
                self.was_large = self.stores.any_was_promoted(&meta.config.learners);
            }
            let readiness = match self.obstacle() {
                Some(reason) => Readiness::unready(reason),
                None => {
                    let (mut found, present) = (self.look(&shard_map, &member).await, self.health.standing());
                    failures = if found.standing < present { failures + 1 } else { 0 };
                    if (1..FAILURES_MAX).contains(&failures) {
                        found.standing = present;
                    }
                    found
                }
            };
            let (before, ready) = (self.health.set_readiness(readiness.clone()), readiness.is_ready());
            let takes_clients = self.health.takes_clients();
            self.has_served |= takes_clients;
            if before.standing != readiness.standing {
                tracing::info!(ready, takes_clients, reason = readiness.reason, "readiness changed");
            }
            if self.health.serves(shard_map.state.default_keyspace()) != is_serving {
                is_serving = !is_serving;
                switch.set(is_serving).await;
            }
            tokio::time::sleep(if takes_clients {
                PROBE_INTERVAL
            } else {
                PROBE_INTERVAL_UNREADY
            })
            .await;
        }
    }
}
