//! Starts the tasks of the request layer that events of the world ask for.

use super::call::Reply;
use super::member::{Node, Shell};
use super::reconfigure;
use crate::world::simulation::Simulation;
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::health::HealthMonitor;
use althing_routing::keyspace::publish_terms;
use althing_routing::platform::Replicas as _;
use althing_routing::replicas::lifecycle;
use althing_routing::rpc::message::ShardRequest;
use althing_routing::scheduler::auto_compaction::AutoCompactor;
use althing_shard::AllocationId;
use althing_shard::auto_compaction::Retention;
use std::rc::Rc;
use std::sync::Arc;

/// Tasks to begin because of an event.
pub(crate) enum Errand {
    /// Multi-Raft needs revisions.
    Stamp {
        machine: usize,
        boot: u64,
        group: GroupId,
        allocation: AllocationId,
        count: u32,
    },
    /// A call must be answered.
    Answer {
        from: usize,
        to: usize,
        ask: ShardRequest,
        reply: Reply,
    },
    /// A split has created a state machine.
    SplitOff {
        machine: usize,
        boot: u64,
        parent: GroupId,
        child: GroupId,
    },
    /// A process has started.
    Started { machine: usize, boot: u64 },
    /// The wanted shards or members change.
    Reconfigure { choice: u64 },
    /// A member is to leave, so its replicas must move.
    Drain { member: MemberId },
    /// The wanted shards and members of the end are set.
    LastReconfiguration,
}

impl Simulation {
    pub(crate) fn begin_errand(self: &Rc<Self>, errand: Errand) {
        match errand {
            Errand::Stamp {
                machine,
                boot,
                group,
                allocation,
                count,
            } => {
                if let Some(shell) = self.shell(machine, boot) {
                    self.tasks.spawn(Some(machine), async move {
                        let allocated = shell.layer.allocate(group, allocation, count).await;
                        shell.node.tell(allocated);
                    });
                }
            }
            Errand::Answer { from, to, ask, reply } => {
                let boot = self.world.borrow().machines[to].boot;
                if let Some(shell) = self.shell(to, boot) {
                    self.tasks.spawn(Some(to), async move {
                        let answer = shell.answer(ask).await;
                        let mut world = shell.node.simulation.world.borrow_mut();
                        world.send_reply(to, from, Ok(answer), reply);
                    });
                }
            }
            Errand::SplitOff {
                machine,
                boot,
                parent,
                child,
            } => {
                if let Some(node) = self.node(machine, boot) {
                    self.tasks.spawn(Some(machine), async move {
                        // An error of the engine is a violation already, and otherwise the process has ended.
                        let _ = lifecycle::split_off(&node, parent, child).await;
                    });
                }
            }
            Errand::Started { machine, boot } => {
                if let Some(shell) = self.shell(machine, boot) {
                    let cross_shard = &shell.layer.cross_shard;
                    self.tasks.spawn(Some(machine), Arc::clone(cross_shard).sweep());
                    self.tasks.spawn(Some(machine), Arc::clone(cross_shard).watch_locks());
                    self.tasks.spawn(Some(machine), Arc::clone(&shell.layer.lessors).run());
                    let shard_maps = Arc::clone(&shell.layer.shard_maps);
                    self.tasks.spawn(Some(machine), lifecycle::forget_groups(shard_maps));
                    // Scripted runs decide by themselves who leads, and whom a call reaches.
                    if self.world.borrow().schedules {
                        let election_timeout = self.world.borrow().scenario.conditions.election_timeout;
                        self.tasks
                            .spawn(Some(machine), HealthMonitor::new(&shell.layer, election_timeout).run());
                        self.tasks.spawn(Some(machine), Arc::clone(&shell.scheduler).run());
                    }
                    if self.world.borrow().scenario.tenants > 0 {
                        let publishing = publish_terms(Arc::clone(&shell.layer), Arc::clone(&shell.scheduler));
                        self.tasks.spawn(Some(machine), publishing);
                    }
                    let retention = self.world.borrow().scenario.retention;
                    if let Some(kept) = retention.map(Retention::Time) {
                        self.tasks
                            .spawn(Some(machine), AutoCompactor::new(&shell.layer, Some(kept)).run());
                    }
                }
            }
            Errand::Reconfigure { choice } => {
                let there = Rc::clone(self);
                self.tasks
                    .spawn(None, async move { reconfigure::reconfigure(there, choice).await });
            }
            Errand::Drain { member } => {
                if let Some(shell) = self.scheduling_member() {
                    self.tasks.spawn(Some(shell.node.number), async move {
                        // The operator asks again.
                        let _ = shell.drain(member).await;
                    });
                }
            }
            Errand::LastReconfiguration => {
                let there = Rc::clone(self);
                self.tasks
                    .spawn(None, async move { reconfigure::last_reconfiguration(there).await });
            }
        }
    }

    pub(super) fn node(self: &Rc<Self>, number: usize, boot: u64) -> Option<Node> {
        let world = self.world.borrow();
        let machine = &world.machines[number];
        let process = machine.process.as_ref().filter(|_| machine.boot == boot)?;
        Some(Node {
            simulation: Rc::clone(self),
            number,
            boot,
            locks: Arc::clone(&process.locks),
            feeds: Arc::clone(&process.feeds),
            tenants: Arc::clone(&process.tenants),
            health: Arc::clone(&process.health),
            register: Arc::clone(&process.register),
        })
    }

    /// A process with its request layer, if it still runs.
    pub(super) fn shell(self: &Rc<Self>, number: usize, boot: u64) -> Option<Rc<Shell>> {
        let node = self.node(number, boot)?;
        let mut shells = self.shells.borrow_mut();
        if let Some(shell) = shells.get(&number).filter(|shell| shell.node.boot == boot) {
            return Some(Rc::clone(shell));
        }
        let nonce = node.with(|process| process.nonce)?;
        let shell = Rc::new(Shell::new(node, nonce));
        shells.insert(number, Rc::clone(&shell));
        Some(shell)
    }
}
