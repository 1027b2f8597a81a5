//! The volume claims of the model cluster: their classes, sizes and annotations.

use althing_plan::EnlargedVolumes;
use althing_plan::model::{Observed, Ordinal, UnboundClaim};

use super::World;

/// A storage class whose claims never bind.
pub(crate) const MISSING_CLASS: &str = "bde";
pub(crate) const DECLARED_SIZE: u64 = 1;

#[derive(Clone, Debug)]
pub(crate) struct Claim {
    pub(crate) class: &'static str,
    pub(crate) size: u64,
    /// It names a snapshot that does not exist yet.
    pub(crate) awaits_source: bool,
    /// A person has annotated it.
    pub(crate) evacuate: bool,
    /// The member on whose node its volume is, if it is another one.
    pub(crate) node: Option<Ordinal>,
}

impl Claim {
    pub(crate) fn is_bound(&self) -> bool {
        self.class != MISSING_CLASS && !self.awaits_source
    }
}

impl World {
    pub(super) fn new_claim(&self, ordinal: Ordinal) -> Claim {
        let size = self.enlarged.size_for(ordinal, self.desired.members);
        let size = size.unwrap_or(DECLARED_SIZE);
        let before = self.seen_sizes.get(&ordinal);
        assert!(
            before.is_none_or(|before| size >= *before),
            "the volume of {ordinal} shrinks"
        );
        Claim {
            class: self.class,
            size,
            awaits_source: false,
            evacuate: false,
            node: None,
        }
    }

    pub(super) fn remember_sizes(&mut self) {
        let members = self.desired.members;
        let bound = self.disks.iter().filter(|(_, disk)| disk.claim.is_bound());
        let sizes = bound.map(|(ordinal, disk)| (*ordinal, disk.claim.size));
        self.seen_sizes.extend(sizes.clone());
        self.seen_sizes.retain(|ordinal, _| ordinal.0 < members);
        self.enlarged = EnlargedVolumes::parse(&self.enlarged.text().unwrap_or_default());
        self.enlarged.update(sizes, members, DECLARED_SIZE);
    }

    pub(super) fn observe_claims(&self, state: &mut Observed) {
        for (ordinal, disk) in &self.disks {
            if disk.claim.evacuate {
                state.evacuating.insert(*ordinal);
            }
            if !disk.claim.is_bound() {
                let unbound = UnboundClaim {
                    class: Some(disk.claim.class.to_owned()),
                    has_source: disk.claim.awaits_source,
                    is_outdated: disk.claim.class != self.class,
                };
                state.unbound.insert(*ordinal, unbound);
            }
        }
    }
}
