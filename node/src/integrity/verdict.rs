//! What the digests of a group's replicas show.

use althing_raft::entry::ConfigState;
use althing_raft::ids::MemberId;
use std::collections::{BTreeMap, BTreeSet};

/// The result of a comparison.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ComparisonVerdict {
    /// Too few replicas have responded to tell anything.
    Unknown,
    /// These replicas agree, and they are a majority.
    Agreed(BTreeSet<MemberId>),
    /// A majority agrees, and these differ from it.
    Outliers(BTreeSet<MemberId>),
    /// These replicas differ, and no majority says which is right.
    Disputed(BTreeSet<MemberId>),
}

pub(super) fn judge<T: PartialEq>(config: &ConfigState, digests: &BTreeMap<MemberId, T>) -> ComparisonVerdict {
    let differing = |from: &T| -> BTreeSet<MemberId> {
        let others = digests.iter().filter(|(_, digest)| *digest != from);
        others.map(|(member, _)| *member).collect()
    };
    let has_majority = |digest: &&T| config.is_majority(|voter| digests.get(&voter) == Some(*digest));
    let all = digests.keys().copied().collect();
    match digests.values().find(has_majority).map(differing) {
        Some(outliers) if outliers.is_empty() => ComparisonVerdict::Agreed(all),
        Some(outliers) => ComparisonVerdict::Outliers(outliers),
        None if digests.values().all(|digest| differing(digest).is_empty()) => ComparisonVerdict::Unknown,
        None => ComparisonVerdict::Disputed(all),
    }
}

#[cfg(test)]
mod tests {
    use super::ComparisonVerdict::{Agreed, Disputed, Outliers, Unknown};
    use super::*;

    #[test]
    fn only_a_majority_of_the_voters_can_outvote_a_replica() {
        let members = |ids: &[u64]| ids.iter().copied().map(MemberId).collect();
        // One letter for each voter; `-` does not respond.
        for (digests, expected) in [
            ("a", Agreed(members(&[1]))),
            ("aa-", Agreed(members(&[1, 2]))),
            ("baa", Outliers(members(&[1]))),
            ("aabca", Outliers(members(&[3, 4]))),
            ("ab", Disputed(members(&[1, 2]))),
            ("abc", Disputed(members(&[1, 2, 3]))),
            ("aab--", Disputed(members(&[1, 2, 3]))),
            ("a--", Unknown),
            ("---", Unknown),
        ] {
            let mut responses: BTreeMap<_, _> = (1..).map(MemberId).zip(digests.chars()).collect();
            let config = ConfigState {
                voters: responses.keys().copied().collect(),
                ..ConfigState::default()
            };
            responses.retain(|_, digest| *digest != '-');
            assert_eq!(judge(&config, &responses), expected, "{digests}");
        }
    }
}
