//! Turns a fatal error into a restart, if that repairs its cause.

use crate::runtime::FATAL_ERROR_HANDLER;
use crate::storage::damage_record::{DamageRecord, RepairStep};
use crate::storage::groups::Groups;
use crate::storage::volume::Volume;
use althing_routing::replicas::apply::SplitOffTwice;
use althing_store::{SledStore, StateStore, StoreError};
use std::sync::Arc;

/// Hears of the process's fatal errors until it is dropped.
pub(crate) struct FatalErrorTriage {
    stores: Arc<Groups>,
    engine: SledStore,
    /// The start has found that states are lost.
    rebuilds: bool,
}

impl FatalErrorTriage {
    /// To be called after [`super::begin`] and before any replica starts: a replica applies its log at once.
    pub(crate) fn install(stores: &Arc<Groups>, volume: &Volume) -> Arc<Self> {
        let triage = Arc::new(Self {
            stores: Arc::clone(stores),
            engine: volume.engine.clone(),
            rebuilds: stores.damage.state_alarm().is_some(),
        });
        let weak = Arc::downgrade(&triage);
        FATAL_ERROR_HANDLER
            .get_or_init(|| Box::new(move |error| weak.upgrade().is_some_and(|triage| triage.repairs(error))));
        triage
    }

    /// Returns whether it has asked for a restart.
    ///
    /// Rebuilt groups get their snapshots at different moments, so a split or a merge may find the other group too early or too late.
    /// So may a state that was lost or set back while its log was whole.
    fn repairs(&self, error: &(dyn std::error::Error + 'static)) -> bool {
        match error.downcast_ref() {
            Some(StoreError::Neighbour { group, .. }) => self.stores.suspend([*group], error.to_string(), false),
            Some(error) => return self.stores.damage.note(error),
            None if self.rebuilds && error.is::<SplitOffTwice>() && self.engine.checkpoint().is_ok() => {
                self.stores
                    .damage
                    .report(DamageRecord::new(error.to_string(), RepairStep::Rebuild));
            }
            None => return false,
        }
        true
    }
}
