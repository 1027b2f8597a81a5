//! One member more than declared, while a member is replaced that still has its data. Deployments have `maxSurge` for
//! this.
//!
//! A pod's name is its ordinal, so a member's successor starts only after the member has stopped. Until the successor has
//! everything, there would be a copy fewer. So another ordinal takes part first, and leaves when the successor has its
//! vote.

use althing_crds::names::ordinal_of;

use crate::cluster::membership::Placed;
use crate::cluster::repair::is_doomed;
use crate::model::{Desired, Observed, Ordinal, Volume};

/// The declared members for which one more member is needed; empty if none is.
pub(crate) fn needed_for(desired: &Desired, observed: &Observed) -> Vec<Ordinal> {
    let Some(consensus) = &observed.consensus else {
        return Vec::new();
    };
    let mut needed: Vec<Ordinal> = consensus
        .promoted()
        .filter_map(|id| {
            let name = consensus.names.get(id)?;
            let ordinal = ordinal_of(&desired.name, name).map(Ordinal)?;
            let member = Placed {
                id,
                ordinal,
                slot: observed.slots.get(&ordinal),
                promoted: true,
            };
            (ordinal.0 < desired.members && is_doomed(&member)).then_some(ordinal)
        })
        .collect();
    needed.sort_unstable();
    needed
}

/// The ordinal of that member: of one that has joined, or else the first without a volume that is kept.
pub(crate) fn stand_in(desired: &Desired, observed: &Observed) -> Ordinal {
    let names = observed.consensus.iter().flat_map(|consensus| consensus.names.values());
    let joined = names.filter_map(|name| ordinal_of(&desired.name, name).map(Ordinal));
    if let Some(joined) = joined.filter(|ordinal| ordinal.0 >= desired.members).min() {
        return joined;
    }
    let is_kept = |ordinal: &Ordinal| {
        let slot = observed.slots.get(ordinal);
        desired.keep_volumes && slot.is_some_and(|slot| slot.volume != Volume::Absent && !slot.stand_in)
    };
    let free = (desired.members..).map(Ordinal).find(|ordinal| !is_kept(ordinal));
    free.expect("invariant: few ordinals have volumes")
}
