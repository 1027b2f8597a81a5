//! A run from its beginning to its verdict: the world, and the tasks that wait for its events.

use super::scenario::ScenarioKind;
use super::task::promise;
use super::task::{Answer, Tasks};
use super::todo::Todo;
use super::{Outcomes, World};
use crate::shards::member::Shell;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// A run's state and its tasks.
pub(crate) struct Simulation {
    pub(crate) world: RefCell<World>,
    pub(crate) tasks: Tasks,
    /// The request layer of each running process, by machine.
    pub(crate) shells: RefCell<BTreeMap<usize, Rc<Shell>>>,
    pub(crate) seed: u64,
}

impl Simulation {
    pub(crate) fn new(world: World, seed: u64) -> Rc<Self> {
        Rc::new(Self {
            world: RefCell::new(world),
            tasks: Tasks::default(),
            shells: RefCell::default(),
            seed,
        })
    }

    /// Founds the cluster and starts its clients.
    pub(crate) fn begin(mut world: World, seed: u64) -> Rc<Self> {
        let kind = world.scenario.kind;
        match kind {
            ScenarioKind::OneGroup | ScenarioKind::Shards => world.initial_map(),
            ScenarioKind::CrossShard(_) => world.found_with_four_shards(),
        }
        if let Some(case) = world.repeats.clone() {
            world
                .queue
                .retain(|_, todo| !matches!(todo, Todo::Fault | Todo::Reconfigure));
            for decision in &case.faults {
                world.decide(decision.at_ns, decision.fault.clone());
            }
        }
        let simulation = Self::new(world, seed);
        match kind {
            ScenarioKind::OneGroup => simulation.world.borrow_mut().begin_group_clients(),
            ScenarioKind::Shards => simulation.begin_shard_clients(),
            ScenarioKind::CrossShard(workload) => simulation.begin_workload(workload),
        }
        simulation
    }

    /// Judges a run that is over.
    pub(crate) fn finish(&self) -> Outcomes {
        self.check_cached_maps();
        self.end();
        self.world.borrow_mut().outcomes()
    }

    /// Tasks and shells hold references to the simulation: ending them frees everything.
    pub(crate) fn end(&self) {
        self.tasks.end();
        drop(self.shells.take());
    }

    pub(crate) fn drive(self: &Rc<Self>) {
        while self.step() {}
    }

    /// Runs tasks as far as possible, and takes the next event; `false` if the run is over.
    pub(crate) fn step(self: &Rc<Self>) -> bool {
        self.settle();
        let mut world = self.world.borrow_mut();
        !world.done && !world.broken() && world.advance()
    }

    /// Runs tasks until none can continue.
    pub(crate) fn settle(self: &Rc<Self>) {
        loop {
            let (ended, errands) = {
                let mut world = self.world.borrow_mut();
                (std::mem::take(&mut world.ended), std::mem::take(&mut world.errands))
            };
            let idle = ended.is_empty() && errands.is_empty();
            for machine in ended {
                self.tasks.end_of(machine);
                self.shells.borrow_mut().remove(&machine);
            }
            errands.into_iter().for_each(|errand| self.begin_errand(errand));
            self.tasks.run();
            if idle && self.world.borrow().errands.is_empty() {
                return;
            }
        }
    }

    /// An answer that comes after this time.
    pub(crate) fn sleep(&self, machine: Option<usize>, wait: u64) -> Answer<()> {
        let (promise, answer) = promise();
        self.world.borrow_mut().later(wait, Todo::Timer { machine, promise });
        answer
    }
}
