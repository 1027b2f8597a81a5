//! The member that answers, for the calls that are about it and not about keys.

use crate::activity::Activity;
use crate::config::memory::shard_bytes;
use crate::diagnostics::memory::MemoryParts;
use crate::diagnostics::recorder::Recorder;
use crate::diagnostics::scrape::Scraper;
use crate::health::{Health, Standing};
use crate::memory_limit::MemoryLimit;
use crate::net::connection_limits::ConnectionSlots;
use crate::node_info::NodeInfo;
use crate::replica::Replicas;
use crate::replica::defrag::Defragmenter;
use crate::replica::handle::ReplicaHandle;
use crate::replica::membership::Membership;
use crate::service::scratch_permits::ScratchPermits;
use crate::service::takeover_gate::TakeoverGate;
use crate::setup::Setup;
use crate::storage::groups::Groups;
use crate::storage::volume_status::VolumeStatus;
use crate::transport::Transport;
use althing_api::Limits;
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::health::MemberHealth;
use althing_routing::keyspace::LoggedTerms;
use althing_routing::limits::tenants::Tenants;
use althing_routing::replicas::group_status::GroupStatus;
use althing_routing::replicas::member_info::MemberInfo;
use althing_shard::auto_compaction::Retention;
use althing_shard::lessor::shortest_ttl;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const CONNECTION_COUNT_INTERVAL: Duration = Duration::from_millis(250);

/// What etcd's maintenance and cluster services and the admin API show of this member, and do with it.
pub(crate) struct LocalMember {
    pub(crate) node: Arc<NodeInfo>,
    pub(crate) replicas: Arc<ReplicaHandle>,
    pub(crate) status: Arc<GroupStatus>,
    pub(crate) membership: Arc<Membership>,
    pub(crate) stores: Arc<Groups>,
    pub(crate) volume: Arc<VolumeStatus>,
    pub(crate) memory_limit: Arc<MemoryLimit>,
    pub(crate) health: Arc<Health>,
    /// How it compares with its peers.
    pub(crate) peer_health: Arc<MemberHealth>,
    /// The connections of clients.
    pub(crate) client_slots: Arc<ConnectionSlots>,
    pub(crate) defragmenter: Arc<Defragmenter>,
    /// See `node/erasure.rs`.
    pub(crate) erased_version: AtomicU64,
    pub(crate) scraper: Arc<Scraper>,
    pub(crate) memory: Arc<MemoryParts>,
    /// What the member remembers of itself.
    pub(crate) recorder: Arc<Recorder>,
    /// What its clients ask for.
    pub(crate) activity: Activity,
    /// Places for temporary files.
    pub(crate) scratch_permits: ScratchPermits,
    /// Whether clients add and remove members; otherwise an operator does.
    pub(crate) self_managed: bool,
    /// Whether it is the only member of a cluster that this process founds.
    pub(crate) founds_alone: bool,
    /// What the settings give the default keyspace; the shard map has it a moment after the first start.
    pub(crate) quota_bytes: Option<u64>,
    /// How often idle watches hear how far they are, unless their keyspace has a policy.
    pub(crate) progress_interval: Duration,
    /// The history that such a keyspace keeps.
    pub(crate) auto_compaction: Option<Retention>,
    /// Those of requests.
    pub(crate) limits: Limits,
    /// Shortest time to live of a lease, in seconds.
    pub(crate) lease_ttl_min: i64,
    /// How the URLs of peers begin.
    pub(crate) peer_scheme: &'static str,
    /// Whether the default keyspace may lack the user root, which the settings ask for (`root_user`).
    pub(crate) awaits_root: AtomicBool,
    pub(crate) takeover: Arc<TakeoverGate>,
    pub(crate) has_etcd_certificates: bool,
    pub(crate) certificates_log_in: bool,
    pub(crate) closes_default: bool,
    pub(crate) logged_terms: LoggedTerms,
    /// Knows the connected peers, if clients' changes of the membership must leave a connected quorum.
    pub(crate) reconfiguration_check: Option<Arc<Transport>>,
    listed_id: OnceLock<u64>,
}

/// The id by which etcd's API knows a member: the one that `MemberAdd` has returned, or else that of its volume.
pub(crate) fn listed_id(member: MemberId, info: &MemberInfo) -> u64 {
    info.invitation.map_or(member.0, |invitation| invitation.id)
}

impl LocalMember {
    pub(crate) fn info_of(&self, member: MemberId) -> Option<MemberInfo> {
        Some(MemberInfo::decode(&self.stores.get(GroupId::META)?.member(member)?))
    }

    /// Whether a request to a shard finds a leader, as far as this member knows without a message.
    pub(crate) fn is_led(&self, group: GroupId) -> bool {
        // Without a replica, it only knows whether it is cut off itself.
        let is_elsewhere = || self.stores.get(group).is_none() && self.health.standing() == Standing::Degraded;
        (self.status.all_led([group]) && !self.stores.suspensions.contains(group))
            || self.peer_health.is_withdrawn(group)
            || is_elsewhere()
    }

    /// Whether this member waits for its promotion.
    pub(crate) fn is_learner(&self) -> bool {
        let (me, meta) = (&self.node.me, self.status.soft(GroupId::META));
        meta.is_some_and(|soft| soft.config.learners.contains(me)) && !self.stores.any_was_promoted([me])
    }

    /// Whether it was added as a learner, and a client has to promote it. Other learners get their votes by themselves.
    pub(crate) fn awaits_promotion(&self) -> bool {
        let invitation = || self.info_of(self.node.me)?.invitation;
        self.is_learner() && invitation().is_some_and(|invitation| !invitation.votes)
    }

    /// This member's [`listed_id`], for the header of every response.
    pub(crate) fn listed_id(&self) -> u64 {
        let me = self.node.me;
        let look_up = || {
            self.info_of(me)
                .map(|info| self.listed_id.get_or_init(|| listed_id(me, &info)))
        };
        self.listed_id.get().or_else(look_up).map_or(me.0, |id| *id)
    }

    /// Takes what shards, connections and watches need out of the budget for responses, until the task is aborted.
    pub(crate) async fn count_what_is_open(self: Arc<Self>, tenants: Arc<Tenants>) {
        loop {
            let shards = shard_bytes(tenants.shares().keyspaces(), self.stores.count());
            if self
                .memory_limit
                .set_open(shards, self.client_slots.taken(), tenants.watches())
            {
                tenants.memory().set_limit(self.memory_limit.response_bytes_max());
            }
            tokio::time::sleep(CONNECTION_COUNT_INTERVAL).await;
        }
    }

    /// The member that has these replicas.
    #[must_use]
    pub(crate) fn new(
        setup: &Setup,
        replicas: &Replicas,
        volume: Arc<VolumeStatus>,
        health: Arc<Health>,
        client_slots: Arc<ConnectionSlots>,
    ) -> Self {
        let defragmenter = Defragmenter::new(setup, replicas, Arc::clone(&volume));
        let recorder = Arc::new(Recorder::new(
            setup,
            replicas,
            Arc::clone(&volume),
            Arc::clone(&health),
            Arc::clone(&client_slots),
        ));
        let memory = Arc::new(MemoryParts::new(replicas, Arc::clone(&client_slots)));
        let scraper = Scraper::new(
            setup,
            replicas,
            Arc::clone(&volume),
            Arc::clone(&recorder),
            Arc::clone(&client_slots),
            Arc::clone(&memory),
        );
        Self {
            node: Arc::clone(&setup.node),
            replicas: Arc::clone(&replicas.handle),
            status: Arc::clone(&replicas.status),
            membership: Arc::clone(&replicas.membership),
            stores: Arc::clone(&replicas.stores),
            volume,
            memory_limit: Arc::clone(&setup.memory_limit),
            health,
            client_slots,
            peer_health: Arc::clone(&replicas.health),
            defragmenter: Arc::new(defragmenter),
            erased_version: AtomicU64::new(0),
            scraper: Arc::new(scraper),
            memory,
            recorder,
            activity: Activity::new(setup.clock, Arc::clone(&setup.requests)),
            scratch_permits: ScratchPermits::default(),
            self_managed: setup.config.self_managed,
            founds_alone: setup
                .config
                .initial_cluster
                .as_ref()
                .is_some_and(|initial| initial.members.len() == 1),
            progress_interval: setup.config.watch_progress_notify_interval,
            auto_compaction: setup.config.auto_compaction,
            limits: setup.config.limits,
            lease_ttl_min: shortest_ttl(setup.config.election_timeout),
            quota_bytes: setup.config.quota_bytes,
            peer_scheme: setup.config.tls.peer_scheme(),
            takeover: Arc::default(),
            has_etcd_certificates: false,
            certificates_log_in: true,
            closes_default: setup.config.closes_default,
            logged_terms: LoggedTerms::default(),
            reconfiguration_check: None,
            listed_id: OnceLock::new(),
            awaits_root: AtomicBool::new(setup.config.logins.root_password_file.is_some()),
        }
    }
}
