//! What this member tells its peers and the scheduler of its machine and its state machines.

use super::Member;
use althing_raft::ids::GroupId;
use althing_routing::health::MemberVitals;
use althing_routing::limits::tenants::SharedSpace;
use althing_routing::platform::ReplicaError;
use althing_shard::Refusal;
use althing_shard::load::MemberCapacity;

impl Member {
    pub(super) fn take_vitals(&self) -> MemberVitals {
        let (volume, memory, stores) = (&self.0.volume, &self.0.memory_limit, &self.0.stores);
        let mut vitals = MemberVitals::default();
        vitals.disk_wait_millis = volume.wait_millis();
        (vitals.disk_room, vitals.index_room) = (volume.last_room(), memory.index_room());
        vitals.is_exhausted = volume.was_exhausted() || memory.is_exhausted();
        vitals
            .unserved
            .extend(stores.suspensions.list().keys().map(|group| group.0));
        if stores.damage.withholds() {
            let lost = stores.all().into_iter().filter(|(group, _)| stores.lacks_state(*group));
            vitals.unserved.extend(lost.map(|(group, _)| group.0));
        }
        vitals
    }

    pub(super) fn measure_capacity(&self) -> MemberCapacity {
        let (volume, stores) = (&self.0.volume, &self.0.stores);
        let is_measured = volume.space().size > 0;
        let disk_free = if is_measured {
            volume.free_for_clients()
        } else {
            u64::MAX
        };
        MemberCapacity::new(self.0.memory_limit.index_budget(), disk_free, stores.index_bytes())
            .with_over_share(
                self.0.tenants.over_share(SharedSpace::Index),
                self.0.tenants.over_share(SharedSpace::Volume),
            )
            .with_health(
                self.0.health.sickness().is_some(),
                stores.suspensions.list().into_keys(),
            )
    }

    /// A request would wait for ever, and its command would add to the entries that do.
    pub(super) fn refuse_if_suspended(&self, group: GroupId) -> Result<(), ReplicaError> {
        if self.0.stores.suspensions.contains(group) {
            return Err(ReplicaError::Refused(Refusal::NoGroup));
        }
        Ok(())
    }
}
