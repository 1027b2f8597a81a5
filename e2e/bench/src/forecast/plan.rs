//! What fills up, and what the client writes. Pure: the same seed gives the same writes.

use althing_lincheck::rng::Rng;
use serde::Serialize;

/// Size of a quota, and of a volume. The client fills either in some 15 hours. The log of a member grows to 64 MiB and is cut
/// again, which would be a quarter of a much smaller volume.
pub(super) const QUOTA_BYTES: u64 = 40 << 20;
pub(super) const VOLUME_BYTES: u64 = 1 << 30;
/// Sizes of values, as those of Kubernetes' larger objects.
const VALUE_BYTES: (u64, u64) = (4 << 10, 12 << 10);
/// New keys in a transaction, at most; half as many in the mean.
const NEW_MAX: u64 = 10;
/// Keys that a transaction writes again, at most. Their history grows three times as fast as the keys, until a compaction.
const AGAIN_MAX: u64 = 30;

/// What refuses writes in the end.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub enum Limit {
    /// The quota of the keyspace.
    Quota,
    /// The member's volume.
    Volume,
}

impl Limit {
    /// Transactions in a minute.
    pub(super) const fn transactions(self) -> u32 {
        match self {
            Self::Quota => 1,
            Self::Volume => 6,
        }
    }
}

/// A member that is filled.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Case {
    /// What fills up.
    pub limit: Limit,
    /// Minutes between two compactions.
    pub compaction_minutes: u32,
}

/// Both limits, with the compactions of Kubernetes and with hourly ones.
pub(super) const CASES: [Case; 4] = [
    Case::new(Limit::Quota, 5),
    Case::new(Limit::Quota, 60),
    Case::new(Limit::Volume, 5),
    Case::new(Limit::Volume, 60),
];

impl Case {
    const fn new(limit: Limit, compaction_minutes: u32) -> Self {
        Self {
            limit,
            compaction_minutes,
        }
    }
}

/// The keys that the transaction with this number writes, each with the size of its value.
pub(super) fn writes(transaction: u32, rng: &mut Rng) -> Vec<(String, usize)> {
    let new = (0..rng.between(0, NEW_MAX)).map(|number| format!("/new/{transaction:06}/{number}"));
    let again = (0..rng.between(1, AGAIN_MAX)).map(|number| format!("/again/{number}"));
    let (least, most) = VALUE_BYTES;
    let sized = new.chain(again).map(|key| (key, rng.between(least, most) as usize));
    sized.collect()
}
