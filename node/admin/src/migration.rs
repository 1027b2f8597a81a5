//! Migrations: a [staged load](crate::staging) follows a source that serves, and takes its clients over.
//!
//! Between two clusters this is a two-phase commit, which the source decides:
//!
//! 1. The source freezes the tenant ([`DepartureAction::Freeze`]), for [`FREEZE_SECONDS_MAX`] at most.
//! 2. The target prepares the load ([`PreparationAction::Prepare`]). From now on it keeps the load, its name and its port.
//! 3. The load gets the last changes, and ends.
//! 4. The source closes the tenant, and hands it over by one entry ([`DepartureAction::HandOver`]).
//! 5. The target swaps the load in. The source hears of it ([`DepartureAction::Confirm`]), and drops its keys.
//!
//! Whoever finds a prepared load asks the source to [`DepartureAction::Thaw`]. The response says whether to swap or to release it.
//! If the source is lost, a person may swap the load in. So a source that returns much later stays closed until it is told the
//! [`Departure::outcome`]. No mover thaws it by itself, because a third cluster may serve the tenant from a backup.
//!
//! An etcd decides nothing. So its load is prepared before the fence is raised, and aborted before that is lifted.
//!
//! The leader of the meta group serves these paths. Each call may be repeated, and responds with the [`MigrationState`].

use crate::KeyspaceRequest;
use crate::tenants::{Order, TenantInfo, TenantPhase, parse_state_id};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `GET`.
pub const STATE_PATH: &str = "/v1/keyspaces/{name}/migration";
/// `POST`, at the source: a [`DepartureAction`].
pub const DEPARTURE_PATH: &str = "/v1/keyspaces/{name}/departure";
/// `POST`, at the target: a [`PreparationAction`].
pub const PREPARATION_PATH: &str = "/v1/keyspaces/{name}/preparation";
/// `PUT`, at the target: the mover's [`MigrationProgress`].
pub const PROGRESS_PATH: &str = "/v1/keyspaces/{name}/migration/progress";
/// `PUT`, at the target: a [`SwitchRequest`]. It holds for [`SWITCH_SECONDS`].
pub const SWITCH_PATH: &str = "/v1/keyspaces/{name}/migration/switch";

/// After this time the source thaws a tenant that it has not handed over, unless it was lost meanwhile.
pub const FREEZE_SECONDS_MAX: u64 = 10;
/// So that no switch begins long after the caller who redirects the clients has gone.
pub const SWITCH_SECONDS: u64 = 3;

/// What one cluster knows of the migrations of a keyspace's name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MigrationState {
    /// Id of the cluster.
    pub cluster: String,
    /// Always true. Jobs of 0.1.1, which may outlive an upgrade, wait for it.
    #[schema(value_type = bool)]
    pub is_supported: crate::AlwaysTrue,
    /// The tenant of this name.
    pub tenant: Option<TenantInfo>,
    /// The revision with which its load has ended; 0 without one.
    pub loaded_revision: i64,
    /// Its way out.
    pub departure: Option<Departure>,
    /// The highest id of a keyspace of any name that has left, and was purged here; 0 without one.
    pub highest_forgotten: u32,
    /// The load that is to get the name.
    pub load: Option<IncomingLoad>,
    /// The orders of the name.
    pub orders: Vec<Order>,
}

/// A tenant that leaves a cluster, or has left it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Departure {
    /// Name of its keyspace.
    pub keyspace: String,
    /// Its UID.
    pub uid: String,
    /// The [state id](crate::tenants::state_id) of the load at the target.
    pub to: String,
    /// Name of the target.
    pub to_name: String,
    /// The number of its freeze, which no other freeze of this cluster has.
    pub operation: u64,
    /// How far it is.
    pub phase: DeparturePhase,
    /// Id of the keyspace that leaves. Earlier builds say 0.
    #[serde(default)]
    pub keyspace_id: u32,
    /// Whether its freeze has outlasted a loss of the source, and so does not expire.
    #[serde(default)]
    pub is_in_doubt: bool,
}

impl Departure {
    /// Whether the target may have swapped the load in, passed the tenant on, and forgotten it.
    #[must_use]
    pub fn may_have_moved_on(&self, target: &MigrationState) -> bool {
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

    /// What to tell the source. `None` while the load is under way, and if a person has to decide.
    #[must_use]
    pub fn action_after(&self, outcome: LoadOutcome) -> Option<DepartureAction> {
        use LoadOutcome::{Arrived, Deleted, Dropped, Purging, Replaced};
        match (self.phase, outcome) {
            (DeparturePhase::Frozen, Dropped) => Some(DepartureAction::Thaw(self.operation)),
            (DeparturePhase::Frozen, Arrived) => Some(DepartureAction::HandOver(self.operation)),
            (DeparturePhase::HandedOver, Arrived | Replaced | Deleted | Purging) => {
                Some(DepartureAction::Confirm(self.operation))
            }
            _ => None,
        }
    }
}

/// What the target knows of the load of a [`Departure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadOutcome {
    /// It may still be swapped in.
    UnderWay,
    /// There is no trace of it.
    Dropped,
    /// There is no trace of it, but the tenant [may have moved on](Departure::may_have_moved_on).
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

/// How far a [`Departure`] is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum DeparturePhase {
    /// It may still be thawed.
    #[default]
    Frozen,
    /// It never serves here again.
    HandedOver,
    /// The target has it. Only its name is kept here.
    Moved,
}

/// A step of a [`Departure`]. Those that name another freeze than the present one change nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum DepartureAction {
    /// Stops all changes of keys, leases, users and settings.
    Freeze {
        /// The state id of the keyspace that was copied.
        from: String,
        /// [`Departure::to`].
        to: String,
        /// [`Departure::to_name`].
        to_name: String,
    },
    /// Ends a freeze, unless the tenant is handed over.
    Thaw(u64),
    /// Only after the target has prepared its load for this freeze.
    HandOver(u64),
    /// Only after the target has swapped its load in.
    Confirm(u64),
    /// Frees the name of a tenant that has moved.
    Forget(u64),
}

/// A staged load, as a migration sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct IncomingLoad {
    /// Id of its keyspace.
    pub id: u32,
    /// The id of its order.
    pub order: Option<String>,
    /// Whether none of its shards is being split or merged.
    pub is_settled: bool,
    /// The note with which it was prepared.
    pub note: Option<String>,
    /// Absent while its mover is silent.
    pub progress: Option<MigrationProgress>,
    /// Present while its mover is to switch.
    pub switch: Option<SwitchRequest>,
}

/// A step of the load with this id. A caller who [releases](Self::Release) one whose tenant is handed over loses that tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub enum PreparationAction {
    /// Cancels it if it does not fit its quota. Its mover loads nothing meanwhile.
    CheckQuota(u32),
    /// It neither expires nor can be cancelled from now on.
    Prepare {
        /// The load.
        id: u32,
        /// What another mover needs to finish or undo the switch. Up to 64 KiB.
        note: String,
        /// Its final settings, if it replaces no keyspace.
        layout: Option<Box<KeyspaceRequest>>,
    },
    /// Excludes the swap, and keeps the note.
    Abort(u32),
    /// Cancels a load that is aborted.
    Release(u32),
}

/// How far a mover is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MigrationProgress {
    /// Id of its load.
    pub load: u32,
    /// What it does.
    pub phase: MoverPhase,
    /// Keys and changes that it has loaded.
    pub changes: u64,
    /// About their bytes.
    pub bytes: u64,
    /// Keys that were the same at both ends.
    pub compared: u64,
    /// Revisions of the source that are not loaded yet.
    pub lag: u64,
}

/// What a mover does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum MoverPhase {
    /// It reads all keys.
    #[default]
    Copying,
    /// It reads them at both ends.
    Comparing,
    /// It is ready to switch.
    Following,
    /// It would switch, but an etcd without a fence is still written to.
    AwaitingQuiet,
    /// The source's writes are stopped.
    Switching,
}

/// Tells a mover to switch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SwitchRequest {
    /// The tenant's port at the target; absent: the one that it has.
    #[serde(default)]
    pub port: Option<u16>,
}

#[cfg(test)]
mod tests {
    use super::DepartureAction::{Confirm, HandOver, Thaw};
    use super::DeparturePhase::{Frozen, HandedOver, Moved};
    use super::*;

    fn settlement(departure: &Departure, target: &MigrationState) -> Option<DepartureAction> {
        departure.action_after(departure.outcome(target)?)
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
