//! Decides how a switch between two clusters goes on or ends, for whoever finds it interrupted. Pure.

use super::{Departure, DepartureAction, DeparturePhase, MigrationState};
use crate::tenants::{TenantPhase, parse_state_id};

/// What a caller knows of a switch's load beyond the target's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadEvidence {
    /// Nothing.
    None,
    /// The caller has just dropped the load of this id.
    Dropped(u32),
    /// Its order is done. That proves the swap, also after a rollback or a purge at the target.
    Swapped,
}

/// The next step of a switch. Each is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SwitchStep {
    /// None: it has ended, or its mover may still go on until the freeze expires.
    Idle,
    /// Swap this load in: the source has handed its tenant over.
    Swap(u32),
    /// Tell the source this.
    TellSource(DepartureAction),
    /// Thaw the source, but only if no other cluster has served the tenant since the source was lost.
    ThawIfUnrivalled(LoadOutcome),
    /// The source keeps the tenant closed, and its keys, until a person decides.
    NeedsPerson,
}

/// What the target knows of the load of a [`Departure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadOutcome {
    /// It may still be swapped in.
    UnderWay,
    /// There is no trace of it.
    Dropped,
    /// There is no trace of it, but the tenant may have moved on.
    Forgotten,
    /// It was swapped in. The tenant may have moved on since.
    Arrived,
    /// The tenant has a later keyspace there, which may be an older backup.
    Replaced,
    /// It was swapped in and deleted, and can be brought back.
    Deleted,
    /// The tenant's keys are being removed there.
    Purging,
}

impl Departure {
    /// Whether the target may have swapped the load in, passed the tenant on, and forgotten it.
    fn may_have_moved_on(&self, target: &MigrationState) -> bool {
        self.is_in_doubt && parse_state_id(&self.to).is_some_and(|(_, load)| load <= target.highest_forgotten)
    }

    /// What has become of its load, given a state of the target that was read after this. `None` for another cluster's state.
    #[must_use]
    pub fn outcome(&self, target: &MigrationState) -> Option<LoadOutcome> {
        let (_, load) = parse_state_id(&self.to).filter(|(cluster, _)| *cluster == target.cluster)?;
        let present = target.tenant.iter().map(|tenant| (&tenant.uid, tenant.keyspace_id));
        let moved_on = target.departure.iter().map(|next| (&next.uid, next.keyspace_id));
        let mut keyspaces = present.chain(moved_on);
        let arrived_as = keyspaces.find_map(|(uid, id)| (*uid == self.uid && id >= load).then_some(id));
        // A tenant that has moved on looks deleted too.
        let kept = target.tenant.as_ref().filter(|_| target.departure.is_none());
        Some(match (arrived_as, kept.map(|tenant| tenant.phase)) {
            (None, _) if target.load.as_ref().is_some_and(|present| present.id == load) => LoadOutcome::UnderWay,
            (None, _) if self.may_have_moved_on(target) => LoadOutcome::Forgotten,
            (None, _) => LoadOutcome::Dropped,
            (Some(_), Some(TenantPhase::Dropping)) => LoadOutcome::Purging,
            (Some(id), _) if id != load => LoadOutcome::Replaced,
            (Some(_), Some(TenantPhase::Deleted)) => LoadOutcome::Deleted,
            (Some(_), _) => LoadOutcome::Arrived,
        })
    }

    /// What to do now, given a state of the target that was read after this.
    #[must_use]
    pub fn next_step(&self, target: &MigrationState, evidence: LoadEvidence) -> SwitchStep {
        use DepartureAction::{Confirm, HandOver, Thaw};
        use DeparturePhase::{Frozen, HandedOver, Moved};
        use LoadOutcome::{Arrived, Deleted, Dropped, Forgotten, Purging, Replaced, UnderWay};
        let Some(((_, load), mut outcome)) = parse_state_id(&self.to).zip(self.outcome(target)) else {
            return SwitchStep::Idle;
        };
        if outcome == Forgotten && evidence == LoadEvidence::Dropped(load) {
            outcome = Dropped;
        }
        let was_swapped = evidence == LoadEvidence::Swapped;
        let mut served = target.tenant.iter().filter(|tenant| tenant.phase == TenantPhase::Live);
        let serves = served.any(|tenant| tenant.uid == self.uid);
        let tell = |action: fn(u64) -> DepartureAction| SwitchStep::TellSource(action(self.operation));
        match (self.phase, outcome) {
            (Moved, _) => SwitchStep::Idle,
            (HandedOver, UnderWay) => SwitchStep::Swap(load),
            (HandedOver, Dropped | Forgotten) if !was_swapped => SwitchStep::NeedsPerson,
            (HandedOver, _) => tell(Confirm),
            (Frozen, Arrived) => tell(HandOver),
            (Frozen, Replaced) if was_swapped && serves => tell(HandOver),
            (Frozen, Replaced | Deleted | Purging | Forgotten) => SwitchStep::NeedsPerson,
            (Frozen, Dropped) if was_swapped => SwitchStep::NeedsPerson,
            (Frozen, UnderWay | Dropped) if self.is_in_doubt => SwitchStep::ThawIfUnrivalled(outcome),
            (Frozen, UnderWay) => SwitchStep::Idle,
            (Frozen, Dropped) => tell(Thaw),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DepartureAction::{Confirm, HandOver, Thaw};
    use super::DeparturePhase::{Frozen, HandedOver, Moved};
    use super::*;
    use crate::migration::IncomingLoad;
    use crate::tenants::TenantInfo;
    use serde_json::json;

    /// What a caller tells the source who knows that no other cluster has the tenant.
    fn settlement(departure: &Departure, target: &MigrationState) -> Option<DepartureAction> {
        match departure.next_step(target, LoadEvidence::None) {
            SwitchStep::TellSource(action) => Some(action),
            SwitchStep::ThawIfUnrivalled(_) => Some(Thaw(departure.operation)),
            SwitchStep::Idle | SwitchStep::Swap(_) | SwitchStep::NeedsPerson => None,
        }
    }

    #[test]
    fn evidence_ends_a_switch_that_the_targets_state_leaves_open_and_never_thaws_beside_a_swap() {
        use LoadEvidence::{Dropped, Swapped};
        use SwitchStep::{NeedsPerson, Swap, TellSource, ThawIfUnrivalled};
        let state = |state| serde_json::from_value::<MigrationState>(state).unwrap();
        let tenant = |phase| json!({"tenant": {"uid": "u", "name": "blue", "keyspaceId": 6, "phase": phase}});
        let (forgotten, loading) = (json!({"highestForgotten": 5}), json!({"load": {"id": 5}}));
        for (phase, target, evidence, step) in [
            (Frozen, &forgotten, Dropped(5), ThawIfUnrivalled(LoadOutcome::Dropped)),
            (Frozen, &forgotten, Dropped(4), NeedsPerson),
            (
                Frozen,
                &loading,
                LoadEvidence::None,
                ThawIfUnrivalled(LoadOutcome::UnderWay),
            ),
            (Frozen, &json!({}), Swapped, NeedsPerson),
            (Frozen, &tenant("Live"), Swapped, TellSource(HandOver(9))),
            (Frozen, &tenant("Deleted"), Swapped, NeedsPerson),
            (HandedOver, &loading, LoadEvidence::None, Swap(5)),
            (HandedOver, &json!({}), LoadEvidence::None, NeedsPerson),
            (HandedOver, &json!({}), Swapped, TellSource(Confirm(9))),
        ] {
            let departure = Departure {
                uid: "u".to_owned(),
                to: "00000000000000b2-5".to_owned(),
                operation: 9,
                phase,
                is_in_doubt: phase == Frozen,
                ..Departure::default()
            };
            let target = MigrationState {
                cluster: "00000000000000b2".to_owned(),
                ..state(target.clone())
            };
            assert_eq!(departure.next_step(&target, evidence), step, "{phase:?} {target:?}");
        }
    }

    #[test]
    fn a_source_thaws_only_if_its_target_has_neither_the_load_nor_the_tenant() {
        for (phase, cluster, load, tenant, action) in [
            (Frozen, "00000000000000b2", None, None, Some(Thaw(9))),
            (Frozen, "00000000000000b2", Some(6), Some(("other", 5)), Some(Thaw(9))),
            (Frozen, "00000000000000b2", Some(5), None, None),
            (Frozen, "00000000000000c3", None, None, None),
            (Frozen, "00000000000000b2", None, Some(("u", 5)), Some(HandOver(9))),
            (Frozen, "00000000000000b2", None, Some(("u", 6)), None),
            (HandedOver, "00000000000000b2", Some(5), Some(("u", 4)), None),
            (HandedOver, "00000000000000b2", None, Some(("u", 6)), Some(Confirm(9))),
            (Moved, "00000000000000b2", None, Some(("u", 5)), None),
        ] {
            let departure = Departure {
                uid: "u".to_owned(),
                to: "00000000000000b2-5".to_owned(),
                operation: 9,
                phase,
                ..Departure::default()
            };
            let target = MigrationState {
                cluster: cluster.to_owned(),
                load: load.map(|id| IncomingLoad {
                    id,
                    ..IncomingLoad::default()
                }),
                tenant: tenant.map(|(uid, keyspace_id)| TenantInfo {
                    uid: uid.to_owned(),
                    keyspace_id,
                    ..TenantInfo::default()
                }),
                ..MigrationState::default()
            };
            assert_eq!(settlement(&departure, &target), action, "{phase:?} {target:?}");
            let moved_on = MigrationState {
                departure: tenant.map(|(uid, keyspace_id)| Departure {
                    uid: uid.to_owned(),
                    keyspace_id,
                    ..Departure::default()
                }),
                tenant: None,
                ..target
            };
            assert_eq!(settlement(&departure, &moved_on), action, "{phase:?} {moved_on:?}");
        }
    }

    #[test]
    fn a_frozen_source_keeps_its_keys_if_its_copy_is_deleted() {
        let departure = |keyspace_id| Departure {
            uid: "u".to_owned(),
            to: "00000000000000b2-5".to_owned(),
            operation: 9,
            keyspace_id,
            ..Departure::default()
        };
        for (phase, gone) in [
            (TenantPhase::Deleted, LoadOutcome::Deleted),
            (TenantPhase::Dropping, LoadOutcome::Purging),
        ] {
            for (next, outcome, action) in [
                (None, gone, None),
                (Some(departure(5)), LoadOutcome::Arrived, Some(HandOver(9))),
            ] {
                let target = MigrationState {
                    cluster: "00000000000000b2".to_owned(),
                    tenant: Some(TenantInfo {
                        uid: "u".to_owned(),
                        keyspace_id: 5,
                        phase,
                        ..TenantInfo::default()
                    }),
                    departure: next,
                    ..MigrationState::default()
                };
                assert_eq!(departure(2).outcome(&target), Some(outcome));
                assert_eq!(settlement(&departure(2), &target), action, "{target:?}");
            }
        }
    }

    #[test]
    fn a_source_in_doubt_stays_closed_if_its_target_may_have_passed_the_tenant_on() {
        for (is_in_doubt, highest_forgotten, action) in [
            (true, 4, Some(Thaw(9))),
            (true, 5, None),
            (true, 6, None),
            (false, 5, Some(Thaw(9))),
        ] {
            let departure = Departure {
                to: "00000000000000b2-5".to_owned(),
                operation: 9,
                is_in_doubt,
                ..Departure::default()
            };
            let target = MigrationState {
                cluster: "00000000000000b2".to_owned(),
                highest_forgotten,
                ..MigrationState::default()
            };
            assert_eq!(settlement(&departure, &target), action, "{departure:?} {target:?}");
        }
    }
}
