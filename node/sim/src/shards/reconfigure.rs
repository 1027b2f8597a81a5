//! Random changes of the wanted shards and members, as an administrator makes them.

use super::member::Shell;
use super::{Simulation, World};
use crate::rng::Rng;
use crate::testbed::conditions::MS;
use crate::world::task::promise;
use althing_raft::ids::{GroupId, MemberId};
use althing_shard::map::MemberState;
use althing_shard::meta::{KeyspaceSpec, MetaChange, MetaState, REPLICAS_MAX};
use althing_shard::tenancy::KeyspaceLimits;
use althing_store::ops::Partitioning;
use std::rc::Rc;

/// Slots of a keyspace whose keys are hashed.
const SLOTS: u32 = 16;
/// Pause before the last change is tried again.
const RETRY: u64 = 500 * MS;

impl Shell {
    /// The present shard map. As in the admin API, nothing is changed before the first one.
    async fn map(&self) -> Result<MetaState, String> {
        let state = self.scheduler.state().await.map_err(|error| error.to_string())?;
        if state.version == 0 {
            return Err("there is no shard map yet".to_owned());
        }
        Ok(state)
    }

    /// Changes the shard map, unless it has changed since `version`.
    async fn change(&self, change: MetaChange, version: u64) -> Result<(), String> {
        let changed = self.scheduler.change(change, version).await;
        changed.map_err(|error| error.to_string())
    }

    /// Makes a random change, at the node that runs the scheduler.
    async fn reconfigure(&self, rng: &mut Rng) -> Result<(), String> {
        let state = self.map().await?;
        let members: Vec<MemberId> = state.members.keys().copied().collect();
        let world = &self.node.simulation.world;
        let (hashed, everywhere, limits) = {
            let scenario = &world.borrow().scenario;
            let limits = KeyspaceLimits {
                requests_per_second: scenario.requests_per_second,
                ..KeyspaceLimits::default()
            };
            (scenario.hashed, scenario.everywhere, limits)
        };
        let change = match rng.below(10) {
            _ if everywhere => {
                let spec = KeyspaceSpec {
                    replicas: None,
                    ..draw_spec(rng, &world.borrow(), members.len(), hashed, &state)
                };
                state.put_keyspace("default", &spec)
            }
            0..7 => {
                let spec = KeyspaceSpec {
                    limits,
                    ..draw_spec(rng, &world.borrow(), members.len(), hashed, &state)
                };
                state.put_keyspace("default", &spec)
            }
            7 | 8 => {
                let member = *rng.pick(&members).ok_or("there are no members")?;
                let leaving = state
                    .members
                    .values()
                    .filter(|record| record.state == MemberState::Draining)
                    .count();
                // A shard with two voters does not survive the loss of a volume.
                let replicas_min = world.borrow().scenario.replicas_min();
                let can_spare = replicas_min == 1 || world.borrow().wanted().count() as u64 > replicas_min;
                let to = if leaving == 0 && can_spare {
                    MemberState::Draining
                } else {
                    MemberState::Active
                };
                let one = state
                    .members
                    .iter()
                    .find(|(_, record)| record.state == MemberState::Draining)
                    .map_or(member, |(member, _)| *member);
                state.set_member_state(one, to)
            }
            _ => {
                let operations: Vec<_> = state.operations.keys().copied().collect();
                match rng.pick(&operations) {
                    Some(operation) => state.cancel(*operation),
                    None => return Ok(()),
                }
            }
        };
        // A change that is not possible now is skipped.
        let Ok(change) = change else { return Ok(()) };
        if !change.is_empty() {
            self.node.simulation.world.borrow_mut().counts.reconfigurations += 1;
            self.change(change, state.version).await?;
        }
        Ok(())
    }

    pub(super) async fn drain(&self, member: MemberId) -> Result<(), String> {
        let state = self.map().await?;
        let change = state
            .set_member_state(member, MemberState::Draining)
            .map_err(|error| error.to_string())?;
        if change.is_empty() {
            return Ok(());
        }
        self.change(change, state.version).await
    }

    /// Wants so many shards, each with a replica on every member.
    async fn want_shards(&self, shards: u32) -> Result<(), String> {
        let state = self.map().await?;
        let spec = KeyspaceSpec {
            shards,
            ..KeyspaceSpec::default()
        };
        let change = state.put_keyspace("default", &spec);
        let change = change.map_err(|error| error.to_string())?;
        if change.is_empty() {
            return Ok(());
        }
        self.change(change, state.version).await
    }

    /// Sets the keyspace that is wanted at the end, and takes all wanted members back.
    async fn last_reconfiguration(&self, spec: &KeyspaceSpec) -> Result<(), String> {
        loop {
            let state = self.map().await?;
            let wanted = self.node.simulation.world.borrow().wanted_members();
            let draining = state
                .members
                .iter()
                .find(|(member, record)| record.state == MemberState::Draining && wanted.contains(member));
            let change = match draining {
                Some((member, _)) => state.set_member_state(*member, MemberState::Active),
                None => state.put_keyspace("default", spec),
            };
            let change = change.map_err(|error| error.to_string())?;
            if change.is_empty() {
                return Ok(());
            }
            self.change(change, state.version).await?;
        }
    }
}

fn draw_spec(rng: &mut Rng, world: &World, members: usize, hashed: bool, state: &MetaState) -> KeyspaceSpec {
    let present = state.keyspace("default").map(|(_, record)| record);
    let single = present.is_none_or(|record| record.shards == 1);
    KeyspaceSpec {
        shards: u32::try_from(rng.between(1, world.scenario.shards_max)).expect("invariant: small"),
        replicas: rng.chance(800).then(|| {
            let replicas = rng.between(1, (members as u64).min(REPLICAS_MAX.into()));
            u32::try_from(replicas.max(world.scenario.replicas_min())).expect("invariant: small")
        }),
        partitioning: (hashed && single).then_some(Partitioning::Hash {
            slots: SLOTS,
            prefix_segments: None,
        }),
        split_keys: Vec::new(),
        port: None,
        quota_bytes: None,
        reads: world.keyspace_reads(),
        limits: KeyspaceLimits::default(),
        loading: false,
        client_authorities: None,
        access: None,
        ..KeyspaceSpec::default()
    }
}

impl Simulation {
    /// The node that leads the meta group in the highest term: it runs the scheduler.
    pub(crate) fn scheduling_member(self: &Rc<Self>) -> Option<Rc<Shell>> {
        let (machine, boot) = {
            let world = self.world.borrow();
            let leading = world.leader(GroupId::META)?;
            (leading, world.machines[leading].boot)
        };
        self.shell(machine, boot)
    }
}

/// Makes one random change.
pub(crate) async fn reconfigure(simulation: Rc<Simulation>, choice: u64) {
    let mut rng = Rng::new(choice);
    if let Some(shell) = simulation.scheduling_member() {
        // A change that fails is not repeated, as if a person had made it at a console.
        let (said, answer) = promise();
        let number = shell.node.number;
        simulation.tasks.spawn(Some(number), async move {
            let _ = shell.reconfigure(&mut rng).await;
            said.keep(());
        });
        answer.await;
    }
}

/// Sets the number of shards, and repeats that until it succeeds.
pub(crate) async fn want_shards(simulation: Rc<Simulation>, shards: u32) {
    loop {
        if let Some(shell) = simulation.scheduling_member() {
            let (said, answer) = promise();
            let number = shell.node.number;
            simulation
                .tasks
                .spawn(Some(number), async move { said.keep(shell.want_shards(shards).await) });
            if answer.await == Some(Ok(())) {
                return;
            }
        }
        if simulation.sleep(None, RETRY).await.is_none() {
            return;
        }
    }
}

/// Sets the shards and members wanted at the end, and repeats that until it succeeds.
pub(crate) async fn last_reconfiguration(simulation: Rc<Simulation>) {
    let mut rng = Rng::split(simulation.seed, "last wish", 0);
    let spec = {
        let world = simulation.world.borrow();
        let mut spec = draw_spec(&mut rng, &world, world.wanted().count(), false, &MetaState::default());
        spec.replicas = spec.replicas.filter(|_| !world.scenario.everywhere);
        spec
    };
    loop {
        if let Some(shell) = simulation.scheduling_member() {
            let (said, answer) = promise();
            let (number, spec) = (shell.node.number, spec.clone());
            simulation.tasks.spawn(Some(number), async move {
                said.keep(shell.last_reconfiguration(&spec).await)
            });
            if answer.await == Some(Ok(())) {
                simulation.world.borrow_mut().last_reconfiguration = true;
                return;
            }
        }
        if simulation.sleep(None, RETRY).await.is_none() {
            return;
        }
    }
}
