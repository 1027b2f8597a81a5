//! The end of a run: everything is repaired, and the cluster must become what the shard map says.

use super::checker::keys_of;
use crate::world::World;
use althing_raft::ids::GroupId;
use althing_shard::map::{KeyspaceId, RouteTable};
use althing_shard::meta::MetaState;
use althing_shard::scheduler::Plan;
use althing_store::ops::{KeyRange, Range, RevisionSource};
use bytes::Bytes;

impl World {
    /// Traces a plan of the scheduler, and records which groups have no keys of the default keyspace.
    pub(super) fn note_plan(&mut self, plan: &Plan, state: &MetaState) {
        if self.scenario.tenants > 0 {
            self.check_first_voters(plan, state);
        }
        self.check_kept_voters(plan, state);
        let is_other = |keyspace: KeyspaceId| keyspace != KeyspaceId::FIRST;
        let shards = state.shards.iter();
        let others = shards.filter(|(_, shard)| shard.sequencer || is_other(shard.keyspace));
        self.others.extend(others.map(|(group, _)| *group));
        // The map does not list a shard that is being split off.
        let operations = state.operations.values();
        let others = operations.filter(|operation| is_other(operation.keyspace));
        self.others.extend(others.flat_map(|operation| operation.groups()));
        let now = self.now;
        self.trace
            .note(now, 0, "plan", &[state.version, plan.steps.len() as u64], || {
                let steps = plan.steps.iter().map(|step| format!("\n      {}", step.reason));
                let waits = plan
                    .pending
                    .iter()
                    .map(|pending| format!("\n      waits: {}", pending.reason));
                format!("version {}{}", state.version, steps.chain(waits).collect::<String>())
            });
    }

    /// The shard map as the leader of the meta group has applied it.
    pub(crate) fn map(&self) -> Result<MetaState, String> {
        let leader = self.leader(GroupId::META).ok_or("no member leads the meta group")?;
        let process = self.machines[leader]
            .process
            .as_ref()
            .ok_or("the leader of the meta group is down")?;
        let store = process.groups.get(&GroupId::META).ok_or("there is no meta group")?;
        let (_, rows) = store
            .range(&Range::of(KeyRange::From(Bytes::new())))
            .map_err(|error| error.to_string())?
            .map_err(|error| error.to_string())?;
        MetaState::load(rows.kvs.into_iter().map(|kv| (kv.key, kv.value))).map_err(|error| error.to_string())
    }

    /// Whether everything is as the shard map says and all work is done; otherwise what is missing.
    pub(crate) fn shards_converged(&mut self) -> Result<(), String> {
        if self.clients_busy > 0 {
            return Err(format!("{} clients are not done", self.clients_busy));
        }
        if let Some((key, lease)) = self.checker.leased().first() {
            return Err(format!("key {key} still has lease {lease:x}"));
        }
        if self.watchers_busy > 0 {
            let last = self.checker.last_revision();
            return Err(format!(
                "{} clients do not know that their watches have everything up to revision {last}",
                self.watchers_busy
            ));
        }
        if !self.last_reconfiguration {
            return Err("the keyspace wanted at the end could not be set".to_owned());
        }
        if let Some(leaving) = self
            .machines
            .iter()
            .find(|machine| !machine.volume.wanted && !machine.volume.gone)
        {
            return Err(format!("{} has not left", leaving.member));
        }
        let map = self.map()?;
        if let Some((id, operation)) = map.operations.first_key_value() {
            return Err(format!("operation {id} is under way: {operation:?}"));
        }
        let keyspace = map.keyspaces.get(&KeyspaceId::FIRST).ok_or("there is no keyspace")?;
        let shards = map.shards_of(KeyspaceId::FIRST).len();
        // There may be too few keys for all splits.
        if shards > keyspace.shards as usize {
            return Err(format!("there are {shards} shards and {} are wanted", keyspace.shards));
        }
        for machine in self.wanted() {
            let process = machine.process.as_ref().ok_or(format!("{} is down", machine.member))?;
            if !process.open.is_empty() {
                return Err(format!("{} owes answers to {:?}", machine.member, process.open.keys()));
            }
            let extra = process.groups.keys().find(|group| {
                let listed = map.shards.get(group);
                **group != GroupId::META && !listed.is_some_and(|shard| shard.replicas.contains(&machine.member))
            });
            if let Some(group) = extra {
                return Err(format!("{} still has group {group}", machine.member));
            }
        }
        self.group_is_whole(GroupId::META, &self.wanted_members())?;
        for (group, shard) in &map.shards {
            self.group_is_whole(*group, &shard.replicas.iter().copied().collect())?;
        }
        if keyspace.source == RevisionSource::Sequenced && keyspace.sequencer.is_none() {
            return Err("the keyspace has no sequencer".to_owned());
        }
        self.compare_states();
        Ok(())
    }

    /// All replicas of a group have applied the same entries, so their states must be equal; together the groups must
    /// hold each key once.
    fn compare_states(&mut self) {
        let map = match self.map() {
            Ok(map) => map,
            Err(error) => return self.violation(error),
        };
        // Panics if the shards leave a gap or overlap.
        let tables = RouteTable::all(&map);
        let Some(table) = tables.get(&KeyspaceId::FIRST) else {
            return self.violation("the keyspace no longer has a route table".to_owned());
        };
        self.counts.shards += table.shards().len() as u64;
        for route in table.shards() {
            let mut first = None;
            for number in 0..self.machines.len() {
                let machine = &self.machines[number];
                let member = machine.member;
                let Some(store) = machine
                    .process
                    .as_ref()
                    .and_then(|process| process.groups.get(&route.group))
                else {
                    continue;
                };
                let shard_range = store.shard_range();
                if shard_range.span != route.span {
                    let text = format!(
                        "group {} owns {:?} at {member}, and the map says {:?}",
                        route.group, shard_range.span, route.span
                    );
                    return self.violation(text);
                }
                let leases = (store.leases(), store.lessor());
                let state = (keys_of(store, None), store.current_revision(), shard_range, leases);
                if first.get_or_insert_with(|| state.clone()) != &state {
                    let text = format!("{member} holds another state of group {} than others", route.group);
                    return self.violation(text);
                }
            }
            let keys = first.and_then(|(keys, ..)| keys).unwrap_or_default();
            for (key, seen) in keys {
                if self.checker.final_keys.insert(key.clone(), seen).is_some() {
                    self.violation(format!("key {key} is in two groups"));
                }
            }
        }
    }
}
