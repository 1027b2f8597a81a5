//! Checks that a shard map which was followed by increments is the one that all rows give.

use super::Simulation;
use super::member::Shell;
use althing_routing::shard_map::load;
use althing_shard::map::RouteTable;

impl Shell {
    pub(super) fn has_true_map(&self) -> bool {
        // Its process may have ended.
        let Ok(state) = load(&self.node) else { return true };
        let cached = self.layer.shard_maps.current();
        let tables = cached.tables().map(|(keyspace, table)| {
            let mut table = RouteTable::clone(table);
            table.version = state.version;
            (keyspace, table)
        });
        cached.state == state && tables.eq(RouteTable::all(&state))
    }
}

impl Simulation {
    pub(crate) fn check_cached_maps(&self) {
        for (machine, shell) in self.shells.borrow().iter() {
            if !shell.has_true_map() {
                self.world.borrow_mut().violation(format!(
                    "the cached shard map of machine {machine} differs from its rows"
                ));
            }
        }
    }
}
