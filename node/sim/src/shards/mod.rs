//! Runs with shards: members also run the request layer with the scheduler and the lifecycle of replicas
//! (`althing_routing`), as tasks. Clients use nodes whose routes may be stale.
//!
//! `checker` checks the result of a run, by what state machines applied and what clients were told.

mod auth_client;
pub(crate) mod availability;
mod cached_maps;
pub(crate) mod call;
pub(crate) mod checker;
pub(crate) mod client;
mod convergence;
pub mod cross_shard;
#[cfg(test)]
mod directed_tests;
mod durability;
pub(crate) mod errand;
mod layout;
mod lease_client;
mod load_client;
pub mod many_groups;
pub(crate) mod member;
pub(crate) mod reconfigure;
mod replica_steps;
mod shard_ranges;
mod tenant_client;
pub(crate) mod waiting;
mod watch_client;

use crate::world::World;
use crate::world::simulation::Simulation;
use crate::world::todo::Todo;
use member::Node;
use std::rc::Rc;

impl Simulation {
    pub(crate) fn begin_shard_clients(self: &Rc<Self>) {
        {
            let world = &mut *self.world.borrow_mut();
            let scenario = &world.scenario;
            world.clients_busy = scenario.clients()
                + scenario.probers()
                + scenario.lease_holders
                + scenario.user_admins
                + scenario.tenants
                + usize::from(scenario.loads);
            world.watchers_busy = scenario.watchers;
        }
        for client in 0..self.world.borrow().scenario.clients() {
            let there = Rc::clone(self);
            self.tasks.spawn(None, async move { client::act(there, client).await });
        }
        for prober in 0..self.world.borrow().scenario.probers() {
            let there = Rc::clone(self);
            self.tasks
                .spawn(None, async move { availability::probe(there, prober).await });
        }
        for holder in 0..self.world.borrow().scenario.lease_holders {
            let there = Rc::clone(self);
            self.tasks
                .spawn(None, async move { lease_client::hold_leases(there, holder).await });
        }
        for admin in 0..self.world.borrow().scenario.user_admins {
            let there = Rc::clone(self);
            self.tasks
                .spawn(None, async move { auth_client::add_users(there, admin).await });
        }
        if self.world.borrow().scenario.loads {
            let there = Rc::clone(self);
            self.tasks.spawn(None, load_client::load(there));
        }
        for tenant in 0..self.world.borrow().scenario.tenants {
            let there = Rc::clone(self);
            self.tasks.spawn(None, async move {
                tenant_client::act(there, tenant).await;
            });
        }
        for watcher in 0..self.world.borrow().scenario.watchers {
            let there = Rc::clone(self);
            self.tasks
                .spawn(None, async move { watch_client::watch(there, watcher).await });
        }
    }
}
