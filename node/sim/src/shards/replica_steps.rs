//! The single steps by which a node's replicas come and go. `althing_routing::replicas::lifecycle` has their order, as in
//! production.

use super::{Node, World};
use crate::testbed::FROZEN_LOOK;
use crate::world::process::{Job, Store, Writes, core_config};
use crate::world::task::promise;
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, LogPosition};
use althing_raft::io::Start;
use althing_routing::platform::{Env, Lifecycle, Replicas};
use althing_routing::replicas::lifecycle::{LifecycleError, ReplicaRegister};
use althing_routing::rpc::replica_command::ViewDto;
use althing_shard::GroupStart;
use althing_shard::map::ZONE_LABEL;
use althing_shard::meta::LARGE_CLUSTER_MIN;
use althing_shard::multi_raft::GroupView;
use althing_store::Mvcc;
use althing_wal::GroupWrite;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Node {
    /// Waits while this node's volume is stalled: writes that are made durable at once come after it.
    async fn volume_answers(&self) {
        loop {
            let left = {
                let world = self.simulation.world.borrow();
                world.machines[self.number].frozen_until.saturating_sub(world.now)
            };
            if left == 0 || self.pause(left.min(FROZEN_LOOK)).await.is_none() {
                return;
            }
        }
    }
}

/// The machines of a large cluster are in so many zones, in turn.
pub(super) const ZONES: usize = 3;

pub(super) fn labels(number: usize, machines: usize) -> BTreeMap<String, String> {
    let zone = (machines >= LARGE_CLUSTER_MIN).then(|| (ZONE_LABEL.to_owned(), (number % ZONES).to_string()));
    zone.into_iter().collect()
}

impl Lifecycle for Node {
    fn about(&self) -> ViewDto {
        // Members find each other by id here.
        ViewDto {
            labels: labels(self.number, self.simulation.world.borrow().machines.len()),
            ..ViewDto::default()
        }
    }

    async fn views(&self) -> Vec<(GroupId, GroupView)> {
        let now = self.now();
        let views = self.with(|process| process.multi_raft.views(now));
        views.unwrap_or_default()
    }

    fn register(&self) -> &ReplicaRegister {
        &self.register
    }

    fn durable(&self, group: GroupId) -> LogPosition {
        self.with(|process| process.status.durable(group)).unwrap_or_default()
    }

    fn set_durable(&self, group: GroupId, position: LogPosition) {
        self.with(|process| process.status.set_durable(group, position));
    }

    async fn checkpoint(&self, group: GroupId) -> Result<SnapshotMeta, LifecycleError> {
        self.volume_answers().await;
        let store = self.store(group).ok_or(LifecycleError::Stopped)?;
        self.simulation.world.borrow_mut().make_durable(self.number);
        Ok(store.applied())
    }

    fn blocking<T>(&self, work: impl FnOnce() -> T) -> T {
        work()
    }

    async fn write_log(&self, write: GroupWrite) -> Result<(), LifecycleError> {
        let (done, written) = promise();
        self.with(|process| process.writes.push_back(Writes::Shell(write, done)))
            .ok_or(LifecycleError::Stopped)?;
        self.simulation.world.borrow_mut().sync(self.number);
        written.await.ok_or(LifecycleError::Stopped)
    }

    fn open_state(&self, group: GroupId) -> Result<Arc<Store>, LifecycleError> {
        let engine = self.with(|process| process.engine.clone());
        let store = Mvcc::open(engine.ok_or(LifecycleError::Stopped)?, group).inspect_err(|error| {
            let text = format!("an empty state of group {group} cannot be opened: {error}");
            self.simulation.world.borrow_mut().violation(text);
        })?;
        Ok(Arc::new(store))
    }

    fn start_replica(&self, group: GroupId, store: Arc<Store>, start: Start) -> Result<(), LifecycleError> {
        let mut world = self.simulation.world.borrow_mut();
        world.start_group(self.number, group, store, start);
        Ok(())
    }

    async fn clear_state(&self, group: GroupId) -> Result<(), LifecycleError> {
        let (cleared, gone) = promise();
        self.with(|process| process.jobs.push_back(Job::Retire(group, cleared)))
            .ok_or(LifecycleError::Stopped)?;
        self.simulation.world.borrow_mut().work(self.number);
        gone.await.ok_or(LifecycleError::Stopped)?;
        self.with(|process| process.status.forget_durable(group));
        Ok(())
    }

    fn forget_votes(&self, groups: Vec<GroupId>) {
        self.with(|process| groups.into_iter().for_each(|group| process.wal.forget(group)));
    }
}

impl World {
    fn start_group(&mut self, number: usize, group: GroupId, store: Arc<Store>, start: Start) {
        let machine = &mut self.machines[number];
        let (member, local) = (machine.member, machine.clock.local(self.now));
        let Some(process) = &mut machine.process else { return };
        process.register.started(group, machine.rng.next_u64());
        process.groups.insert(group, store);
        let hard_state = start.hard_state;
        let log_start = if start.is_blank() {
            LogPosition::default()
        } else {
            start.log_start
        };
        let entries = start.entries.clone();
        let config = core_config(&self.scenario.conditions, member, group, machine.rng.next_u64());
        process.multi_raft.add_group(local, GroupStart { config, start });
        self.trace
            .note(self.now, number as u64, "open", &[group.0], || format!("group {group}"));
        self.invariants(group).booted(member, hard_state, log_start, &entries);
        let facts = self.facts(number, group);
        self.poll(number, facts);
    }
}
