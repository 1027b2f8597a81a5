//! How an empty node gets into a cluster: by a bootstrap, as one of several founders, or because a leader connects to it.

pub(crate) mod first_log;

use crate::node_info::NodeInfo;
use crate::platform::member::Member;
use crate::replica::steps::ReplicaSteps;
use crate::storage::identity::{Identity, IdentityError};
use crate::storage::recovery::{self, Decision, RecoveryError};
use crate::storage::shard_recovery::{self, ForcedShard};
use crate::storage::volume::FoundGroup;
use crate::transport::handshake::Adopt;
use althing_raft::ids::GroupId;
use althing_raft::io::Start;
use althing_routing::replicas::lifecycle::{self, LifecycleError};
use althing_routing::replicas::recover::empty_replica;
use althing_shard::frame::{Hello, HelloReply};
use async_trait::async_trait;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::Mutex;

/// The groups that a cluster begins with.
const BIRTHS: [GroupId; 2] = [GroupId::META, GroupId::FIRST_SHARD];

/// Why a node is not in the cluster that wants it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    /// The volume cannot store the cluster.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The cluster's first replicas cannot be started here.
    #[error(transparent)]
    Replica(#[from] LifecycleError),
    /// The volume has a log and no cluster: a bootstrap was interrupted. No cluster may adopt the node.
    #[error(
        "this volume has a log and no cluster: its bootstrap was interrupted. Repeat the bootstrap with the cluster's id"
    )]
    HalfBorn,
    /// It belongs to another one.
    #[error("this node belongs to cluster {0:016x}")]
    OtherCluster(u64),
}

/// The way by which an empty node gets into a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Way {
    /// An operator bootstraps it, or has a leader call it.
    Operated,
    /// A client invites it, and a leader calls it.
    Invited,
    /// It founds one together with others. No leader takes it in.
    Founds,
}

/// Brings a node into a cluster, once.
pub(crate) struct Joiner {
    node: Arc<NodeInfo>,
    steps: Arc<ReplicaSteps>,
    member: Member,
    way: Way,
    state: Mutex<JoinState>,
    /// The cluster whose first log the empty volume holds, so that other founders may begin it; 0 if there is none.
    holds: AtomicU64,
    /// What a founder that holds none shows instead; 0 if it proposes nothing.
    proposal: AtomicU64,
    /// Whether the other founders have begun without this one, and invite it.
    is_awaited: AtomicBool,
    /// Whether a founder has listened for members that look for its predecessor. Others do not count on it before.
    listened: AtomicBool,
    /// Such a call, until it is looked into.
    sought: parking_lot::Mutex<Option<Hello>>,
}

struct JoinState {
    identity: Identity,
    /// What the volume holds although it names no cluster: first logs, or what is left of them.
    half_born: BTreeMap<GroupId, FoundGroup>,
}

impl JoinState {
    /// The cluster whose first log the volume holds. Other founders may have begun it.
    fn held(&self) -> Option<u64> {
        let [meta, shard] = BIRTHS.map(|group| {
            let found = self.half_born.get(&group);
            found.and_then(|found| first_log::cluster_in(&found.start))
        });
        meta.filter(|_| meta == shard)
    }
}

impl Joiner {
    /// Starts the replicas that the volume holds, if it names a cluster. Otherwise the node waits for one to come its `way`.
    ///
    /// # Errors
    /// If a replica cannot be started.
    pub(crate) async fn start(
        node: Arc<NodeInfo>,
        steps: Arc<ReplicaSteps>,
        member: Member,
        identity: Identity,
        found: BTreeMap<GroupId, FoundGroup>,
        way: Way,
    ) -> Result<Self, LifecycleError> {
        if identity.has_current_format() {
            node.require_current_protocol();
        }
        let mut half_born = BTreeMap::new();
        match identity.cluster() {
            Some(cluster) => {
                node.set_cluster(cluster);
                steps.start_all(found)?;
                // Without a log: adopted, and the crash came before the first entry.
                lifecycle::open(&member, GroupId::META).await?;
            }
            None => half_born = found,
        }
        let state = JoinState { identity, half_born };
        // The log of an operator's bootstrap does not say which cluster it was for.
        let held = state.held().filter(|_| way != Way::Operated);
        Ok(Self {
            node,
            steps,
            member,
            way,
            state: Mutex::new(state),
            holds: AtomicU64::new(held.unwrap_or_default()),
            proposal: AtomicU64::new(0),
            is_awaited: AtomicBool::new(false),
            listened: AtomicBool::new(false),
            sought: parking_lot::Mutex::default(),
        })
    }

    /// The cluster whose first log the empty volume holds.
    #[must_use]
    pub(crate) fn holds(&self) -> Option<u64> {
        Some(self.holds.load(Ordering::Acquire)).filter(|cluster| *cluster != 0)
    }

    /// Whether the first log that the volume holds lacks some listed members.
    pub(crate) async fn is_pledged(&self) -> bool {
        let state = self.state.lock().await;
        let meta = state.half_born.get(&GroupId::META);
        self.holds().is_some() && meta.is_some_and(|found| first_log::invites(&found.start))
    }

    pub(crate) fn set_proposal(&self, proposal: u64) {
        self.proposal.store(proposal, Ordering::Release);
    }

    /// Has a founder wait for a leader's call instead.
    pub(crate) fn accept_invitation(&self) {
        self.is_awaited.store(true, Ordering::Release);
    }

    #[must_use]
    pub(crate) fn way(&self) -> Way {
        if self.is_awaited.load(Ordering::Acquire) {
            Way::Invited
        } else {
            self.way
        }
    }

    /// Whether other founders may count on this one.
    pub(crate) fn set_listened(&self, listened: bool) {
        self.listened.store(listened, Ordering::Release);
    }

    /// The call of a cluster that looked for another member at this node's address while the node was empty, if there was one since the last
    /// time.
    #[must_use]
    pub(crate) fn take_sought(&self) -> Option<Hello> {
        self.sought.lock().take()
    }

    /// A member of a cluster called an empty node. Says in which cluster the node is then.
    ///
    /// # Errors
    /// If the volume is not empty, or the disk refuses.
    async fn adopt(&self, cluster: u64) -> Result<Option<u64>, JoinError> {
        let mut state = self.state.lock().await;
        if let Some(present) = state.identity.cluster() {
            return Ok(Some(present));
        }
        if self.holds() == Some(cluster) {
            // Another founder has begun, because this one holds the first log.
            self.begin(&mut state, cluster)?;
            return Ok(Some(cluster));
        }
        match self.way() {
            Way::Operated if !state.half_born.is_empty() => return Err(JoinError::HalfBorn),
            Way::Invited if !state.half_born.is_empty() => self.forget_first_log(&mut state).await?,
            Way::Operated | Way::Invited => {}
            // Without the first log it would be a voter that must not vote.
            Way::Founds => return Ok(None),
        }
        self.join(&mut state, cluster)?;
        lifecycle::open(&self.member, GroupId::META).await?;
        tracing::info!(
            cluster = format!("{cluster:016x}"),
            "joined the cluster of the leader that connected"
        );
        Ok(Some(cluster))
    }

    /// Makes an empty node the only voter of a new cluster. Repeating it is harmless. `loading`: it serves only after a restore.
    ///
    /// # Errors
    /// If it belongs to another cluster, or the disk refuses.
    pub(crate) async fn bootstrap(&self, cluster: u64, loading: bool) -> Result<(), JoinError> {
        let mut state = self.state.lock().await;
        match state.identity.cluster() {
            Some(present) if present == cluster => return Ok(()),
            Some(present) => return Err(JoinError::OtherCluster(present)),
            None => {}
        }
        // The log first: a volume with a cluster and an empty log is a learner's, and must never be born again.
        let start = Start::birth(self.node.me, self.node.advertised.encode());
        let starts = if loading {
            first_log::loading(start, self.node.me, &self.node.advertised.name)
        } else {
            [start.clone(), start]
        };
        self.write_first_log(&mut state, starts).await?;
        self.begin(&mut state, cluster)
    }

    /// See [`Identity::raise_format`].
    pub(crate) async fn raise_format(&self) -> Result<(), IdentityError> {
        let mut state = self.state.lock().await;
        tokio::task::block_in_place(|| state.identity.raise_format())
    }

    /// Writes down which member goes on after a lost quorum. The next start carries it out.
    ///
    /// # Errors
    /// If this member has agreed to another one, or the disk refuses.
    pub(crate) async fn decide(&self, decision: &Decision) -> Result<(), RecoveryError> {
        // One at a time.
        let state = self.state.lock().await;
        tokio::task::block_in_place(|| recovery::decide(state.identity.dir(), decision))
    }

    /// See [`recovery::change_cluster`]. The new id counts from the next start.
    pub(crate) async fn change_cluster(&self, cluster: u64, next: u64) -> Result<bool, RecoveryError> {
        let mut state = self.state.lock().await;
        tokio::task::block_in_place(|| recovery::change_cluster(&mut state.identity, cluster, next))
    }

    /// Writes down which shards go on from this member alone. The next start carries it out.
    ///
    /// # Errors
    /// If the disk refuses.
    pub(crate) async fn force_shards(&self, shards: Vec<ForcedShard>) -> Result<(), RecoveryError> {
        let state = self.state.lock().await;
        tokio::task::block_in_place(|| shard_recovery::order(state.identity.dir(), shards))
    }

    /// Has an empty volume hold the first log that all founders of a cluster begin with. From then on another founder may begin it, and this
    /// one follows. Does nothing if the volume names a cluster.
    ///
    /// # Errors
    /// If the disk refuses.
    pub(crate) async fn hold(&self, starts: [Start; 2]) -> Result<(), JoinError> {
        let mut state = self.state.lock().await;
        if state.identity.cluster().is_none() {
            self.write_first_log(&mut state, starts).await?;
            self.holds.store(state.held().unwrap_or_default(), Ordering::Release);
        }
        Ok(())
    }

    /// Begins the cluster whose first log the volume holds. Does nothing if that is another one, or if the volume names a cluster.
    ///
    /// # Errors
    /// If the disk refuses.
    pub(crate) async fn found(&self, cluster: u64) -> Result<(), JoinError> {
        let mut state = self.state.lock().await;
        if state.identity.cluster().is_none() && self.holds() == Some(cluster) {
            self.begin(&mut state, cluster)?;
        }
        Ok(())
    }

    /// Writes the logs that a cluster begins with. Those that are there are replaced: they belong to a bootstrap that was interrupted, or to a
    /// cluster that no founder has begun.
    async fn write_first_log(&self, state: &mut JoinState, starts: [Start; 2]) -> Result<(), JoinError> {
        self.holds.store(0, Ordering::Release);
        let births = BIRTHS.into_iter().zip(&starts);
        let writes = births.map(|(group, start)| first_log::write(group, start, state.half_born.contains_key(&group)));
        let writes = writes.collect();
        self.steps.write_log(writes).await?;
        for (group, start) in BIRTHS.into_iter().zip(starts) {
            let store = match state.half_born.remove(&group) {
                Some(found) => found.store,
                None => self.steps.open_state(group)?,
            };
            state.half_born.insert(group, FoundGroup { store, start });
        }
        Ok(())
    }

    /// Empties the first logs of a cluster that never began here. After them nothing may be left that the new cluster does not know.
    async fn forget_first_log(&self, state: &mut JoinState) -> Result<(), JoinError> {
        self.holds.store(0, Ordering::Release);
        let emptied = state.half_born.keys().filter_map(|group| empty_replica(*group, None).1);
        self.steps.write_log(emptied.collect()).await?;
        state.half_born.clear();
        Ok(())
    }

    /// Names the cluster, and starts the replicas whose first logs are written.
    fn begin(&self, state: &mut JoinState, cluster: u64) -> Result<(), JoinError> {
        self.join(state, cluster)?;
        for (group, found) in std::mem::take(&mut state.half_born) {
            self.steps.start(group, found.store, found.start)?;
        }
        tracing::info!(cluster = format!("{cluster:016x}"), "bootstrapped a new cluster");
        Ok(())
    }

    fn join(&self, state: &mut JoinState, cluster: u64) -> Result<(), JoinError> {
        tokio::task::block_in_place(|| state.identity.join(cluster))?;
        self.node.set_cluster(cluster);
        Ok(())
    }
}

#[async_trait]
impl Adopt for Joiner {
    async fn adopt(&self, cluster: u64) -> Option<u64> {
        let adopted = Self::adopt(self, cluster).await;
        adopted
            .inspect_err(|error| tracing::error!(%error, "cannot join the cluster that calls"))
            .ok()
            .flatten()
    }

    fn prospect(&self) -> HelloReply {
        match self.way() {
            Way::Operated => HelloReply::Accepted,
            Way::Invited => HelloReply::Waits,
            // It cannot tell yet whether it has a cluster.
            Way::Founds if !self.listened.load(Ordering::Acquire) => HelloReply::OtherCluster { cluster: 0 },
            Way::Founds => HelloReply::Founds {
                cluster: self.holds().unwrap_or_else(|| self.proposal.load(Ordering::Acquire)),
            },
        }
    }

    fn sought(&self, call: &Hello) {
        let mut sought = self.sought.lock();
        // The first one is enough, until it is looked into.
        if sought.is_none() {
            *sought = Some(call.clone());
        }
    }
}
