//! Opens, creates, splits off and closes this member's replicas, and forgets what closed ones leave.
//!
//! A crash may come after any step, and [`crate::replicas::recover`] judges what it leaves. So the order of the steps matters. Those
//! in bold are durable before the next one begins.
//!
//! | change | step | why not later |
//! |---|---|---|
//! | open | **an empty log**, unless the log has term and vote of an earlier replica | a state without a log means a damaged volume |
//! | | an empty state | entries and snapshots of the group go into it |
//! | | start | |
//! | create | an empty state | if the engine fails, there must be no group yet |
//! | | **a log with the first configuration and the key range** | the group may not start with half of them |
//! | | start | |
//! | split off | **the state**, which the parent's split has made | a log cannot start without the state that it begins after |
//! | | **an empty log** that begins after the state | as with open |
//! | | start, then campaign if the parent's leader is here | |
//! | close | the event loop lets the group go | it would write into the log that is emptied next |
//! | | **the state**, which needs no log any more | a shard that took it over applies that entry again after a crash, and then needs it |
//! | | **an empty log** with term and vote | with entries and no state, the member would not start again |
//! | | the state is cleared | |
//!
//! Term and vote of a closed replica stay in the log: if the group comes back, this member must not vote twice. They go
//! once the shard map, durable here, has done with the group: then no replica of it is opened again.

use crate::platform::{Platform, PlatformEvent};
use crate::queue::FairLock;
use crate::replicas::encoding::encoded;
use crate::replicas::recover::{birth_write, empty_replica, first_write};
use crate::shard_map::ShardMapCache;
use crate::task::{Task, Work};
use althing_raft::entry::{HardState, Payload};
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId};
use althing_raft::io::{Role, Start};
use althing_raft::mutant::Mutant;
use althing_shard::Event;
use althing_shard::envelope::{BootNonce, Envelope};
use althing_shard::multi_raft::STAND_WAITS;
use althing_store::StoreError;
use althing_store::ops::{Command, ShardCommand};
use althing_store::partition::{RevisionSource, ShardRange};
use althing_wal::GroupWrite;
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How often to look for groups whose terms and votes can be forgotten: rarer than the state of the map is made durable.
const FORGET_INTERVAL: Duration = Duration::from_secs(60);

/// Why a replica did not come or go.
#[derive(Debug, thiserror::Error)]
pub enum LifecycleError {
    /// The state store fails.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A group that is to be created here was here before.
    #[error("group {0} was here before, so it may live on elsewhere; open a replica of it instead")]
    BornBefore(GroupId),
    /// The replica has changed since the command was sent.
    #[error("the replica of group {0} is not as it was; look again")]
    Changed(GroupId),
    /// The replica cannot start.
    #[error("the replica cannot start: {0}")]
    NoStart(String),
    /// The member is going down.
    #[error("the node is going down")]
    Stopped,
}

/// What a member remembers of replicas that come and go.
#[derive(Default)]
pub struct ReplicaRegister {
    /// One replica comes or goes at a time: a group that is opened again must find everything of its last replica
    /// written.
    changes: FairLock,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    /// Terms and votes of closed replicas.
    retired: BTreeMap<GroupId, HardState>,
    /// Those of them that only a restart has closed, before they held anything.
    unused: BTreeSet<GroupId>,
    /// Replicas that are being closed, until the event loop lets them go.
    leaving: BTreeMap<GroupId, oneshot::Sender<Option<HardState>>>,
    /// A number for each start of a replica, another one each time.
    incarnations: BTreeMap<GroupId, u64>,
}

impl ReplicaRegister {
    /// For a member that starts; `retired` are terms and votes of closed replicas.
    #[must_use]
    pub fn new(retired: BTreeMap<GroupId, HardState>) -> Self {
        let known = Known {
            retired,
            ..Known::default()
        };
        Self {
            changes: FairLock::default(),
            known: Mutex::new(known),
        }
    }

    /// Adds what [`crate::replicas::recover::unused_logs`] has found.
    #[must_use]
    pub fn with_unused(self, mut groups: BTreeSet<GroupId>) -> Self {
        groups.retain(|group| self.retired(*group).is_some());
        self.known().unused = groups;
        self
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }

    /// A replica starts. `incarnation` is a random number.
    pub fn started(&self, group: GroupId, incarnation: u64) {
        self.known().incarnations.insert(group, incarnation);
    }

    /// The number of the present start of a group's replica ([`althing_shard::scheduler::GroupReport::incarnation`]); 0
    /// if none has started.
    #[must_use]
    pub fn incarnation(&self, group: GroupId) -> u64 {
        self.known().incarnations.get(&group).copied().unwrap_or_default()
    }

    /// The event loop has let a group go, or (`None`) has kept it.
    pub fn left(&self, group: GroupId, hard_state: Option<HardState>) {
        let waiting = self.known().leaving.remove(&group);
        if let Some(waiting) = waiting {
            // The caller may be gone with its node.
            let _ = waiting.send(hard_state);
        }
    }

    fn retired(&self, group: GroupId) -> Option<HardState> {
        self.known().retired.get(&group).copied()
    }
}

/// Gives this member an empty replica of a group that exists elsewhere; the group's leader fills it. Repeating it is
/// harmless.
///
/// # Errors
/// If the engine fails or the node goes down.
pub async fn open<P: Platform>(platform: &P, group: GroupId) -> Result<(), LifecycleError> {
    open_replica(platform, group, false).await
}

/// The voters of a shard that `is_split_off` are those of its parent, also one that has missed the split. The shard's quorum
/// may need that member before it has a snapshot. In other groups, a voter without a log has lost it.
pub(crate) async fn open_replica<P: Platform>(
    platform: &P,
    group: GroupId,
    is_split_off: bool,
) -> Result<(), LifecycleError> {
    let register = platform.register();
    let _turn = register.changes.lock().await;
    if platform.store(group).is_some() {
        return Ok(());
    }
    let (mut start, first) = empty_replica(group, register.retired(group));
    if register.known().unused.remove(&group) || is_split_off && first.is_some() {
        start.log_start = Start::UNUSED_LOG;
    }
    if first.is_some() {
        platform.write_log(first_write(group, &start)).await?;
    }
    let store = platform.open_state(group)?;
    register.known().retired.remove(&group);
    platform.note(PlatformEvent::Opened(group));
    platform.start_replica(group, store, start)
}

/// Creates a group whose only voter is this member. Its first entries are its configuration and the keys that it owns.
/// Does nothing if the group is here.
///
/// # Errors
/// If the group was here before, since it may live on elsewhere; if the engine fails or the node goes down.
pub async fn create<P: Platform>(
    platform: &P,
    group: GroupId,
    shard_range: ShardRange,
    source: RevisionSource,
) -> Result<(), LifecycleError> {
    let register = platform.register();
    let _turn = register.changes.lock().await;
    if platform.store(group).is_some() {
        return Ok(());
    }
    if register.retired(group).is_some() {
        return Err(LifecycleError::BornBefore(group));
    }
    let mut start = Start::birth(platform.me(), platform.about().info.encode());
    start.then(assign_entry(shard_range, source));
    let store = platform.open_state(group)?;
    platform.note(PlatformEvent::Created(group));
    platform.write_log(birth_write(group, &start)).await?;
    platform.start_replica(group, store, start)
}

/// Starts the replica of a shard that a split has just created here. Its state machine is there already.
///
/// If the group was here before, it came by a snapshot before this member applied the split, and was closed since. What
/// it had acknowledged then must not come back without it, so the state goes. Its leader sends another one if the
/// replica is wanted here.
///
/// # Errors
/// If the engine fails or the node goes down.
pub async fn split_off<P: Platform>(platform: &P, parent: GroupId, child: GroupId) -> Result<(), LifecycleError> {
    let register = platform.register();
    let _turn = register.changes.lock().await;
    let Some(store) = platform.store(child) else {
        return Ok(());
    };
    if register.retired(child).is_some() {
        return platform.clear_state(child).await;
    }
    let applied = if Mutant::ChildBeforeDurable.active() {
        store.applied()
    } else {
        platform.checkpoint(child).await?
    };
    let start = Start::after(applied);
    platform.write_log(first_write(child, &start)).await?;
    tracing::info!(group = %child, %parent, "a split created this shard");
    platform.note(PlatformEvent::SplitOff(child, &start.applied.config));
    platform.start_replica(child, store, start)?;
    platform.spawn(Task(Work::Campaign {
        platform: platform.clone(),
        parent,
        child,
    }));
    Ok(())
}

/// After a split, the parent's leader campaigns for the child at once: clients would otherwise wait for an election
/// timeout. The other replicas may apply the split a little later, so it repeats the campaign.
pub(crate) async fn campaign<P: Platform>(platform: &P, parent: GroupId, child: GroupId) {
    for wait in STAND_WAITS {
        let leads = platform.soft(parent).is_some_and(|soft| soft.role == Role::Leader);
        let led = platform.soft(child).is_some_and(|soft| soft.leader.is_some());
        if !leads || led {
            return;
        }
        platform.tell(Event::Campaign { group: child });
        platform.sleep(wait).await;
    }
}

/// Closes this member's replica of a group, if it is this start of it and its log ends there (`None`: anywhere).
/// Repeating it is harmless.
///
/// # Errors
/// If it is not so any more, if the engine fails or the node goes down.
pub async fn close<P: Platform>(
    platform: &P,
    group: GroupId,
    incarnation: u64,
    ends_at: Option<LogPosition>,
) -> Result<(), LifecycleError> {
    let register = platform.register();
    let _turn = register.changes.lock().await;
    if platform.store(group).is_none() {
        return Ok(());
    }
    let careless = Mutant::CloseWithoutGuard.active();
    if incarnation != register.incarnation(group) && !careless {
        return Err(LifecycleError::Changed(group));
    }
    let (release, released) = oneshot::channel();
    register.known().leaving.insert(group, release);
    platform.tell(Event::Retire {
        group,
        ends_at: ends_at.filter(|_| !careless),
    });
    let hard_state = released.await.map_err(|_| LifecycleError::Stopped)?;
    let hard_state = hard_state.ok_or(LifecycleError::Changed(group))?;
    if let Some(store) = platform.store(group) {
        platform.blocking(|| store.let_log_go())?;
    }
    if !Mutant::CloseBeforeDurable.active() {
        platform.checkpoint(group).await?;
    }
    let emptied = GroupWrite {
        group,
        hard_state: Some(hard_state),
        reset_to: Some(LogPosition::default()),
        entries: Vec::new(),
    };
    platform.write_log(emptied).await?;
    let for_good = ends_at.is_none();
    platform.note(PlatformEvent::Closed { group, for_good });
    platform.clear_state(group).await?;
    {
        let mut known = register.known();
        known.incarnations.remove(&group);
        known.retired.insert(group, hard_state);
    }
    tracing::info!(%group, "the replica was removed from this node");
    Ok(())
}

/// Forgets terms and votes of closed replicas once the shard map has done with their groups and says so durably here:
/// the log would have to repeat them for ever. A group's id is never used again. Runs for as long as the member.
pub async fn forget_groups<P: Platform>(shard_maps: Arc<ShardMapCache<P>>) {
    let platform = shard_maps.platform();
    loop {
        let mut forgotten = platform.register().known().retired.clone();
        // The map is not kept meanwhile: its next change would have to copy it.
        let shard_map = shard_maps.current();
        forgotten.retain(|group, _| shard_map.state.is_forgotten(*group));
        drop(shard_map);
        // Taken later than the map, so the map is durable when this is.
        let meta = platform.store(GroupId::META);
        let seen = meta.map_or(Index::ZERO, |meta| meta.applied().position.index);
        platform.sleep(FORGET_INTERVAL).await;
        if forgotten.is_empty() || platform.durable(GroupId::META).index < seen {
            continue;
        }
        let register = platform.register();
        let _turn = register.changes.lock().await;
        let is_forgotten = |group: &GroupId, _: &mut HardState| forgotten.contains_key(group);
        let gone: Vec<(GroupId, HardState)> = register.known().retired.extract_if(.., is_forgotten).collect();
        if !gone.is_empty() {
            platform.forget_votes(gone.into_iter().map(|(group, _)| group).collect());
        }
    }
}

/// A group's first command: the key range that it owns.
fn assign_entry(shard_range: ShardRange, source: RevisionSource) -> Payload {
    command_entry(&Command::Shard(ShardCommand::Assign { shard_range, source }))
}

/// A command that no client waits for, as an entry of a log.
#[must_use]
pub fn command_entry(command: &Command) -> Payload {
    let envelope = Envelope {
        proposer: MemberId(0),
        nonce: BootNonce(0),
        sequence: 0,
        stamp: None,
        command: encoded(command),
    };
    Payload::Command(envelope.encode())
}

#[cfg(test)]
mod tests;
