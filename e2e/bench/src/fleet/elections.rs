//! Tells leadership transfers from elections. Pure.

use std::collections::BTreeMap;

/// Counts since the start of a cluster, over all Raft groups.
#[derive(Clone, Copy, Debug)]
pub(super) struct Terms {
    pub(super) all: u64,
    pub(super) by_transfer: u64,
}

/// Counts the campaigns in a member's log that skipped the pre-vote, which only the target of a transfer does.
pub(super) fn transfers(log: &str) -> u64 {
    let (mut roles, mut transfers) = (BTreeMap::new(), 0);
    for line in log.lines() {
        let field = |name: &str| line.split_whitespace().find_map(|word| word.strip_prefix(name));
        if let (Some(group), Some(role)) = (field("group="), field("role=")) {
            let before = roles.insert(group, role);
            transfers += u64::from(before == Some("Follower") && role == "Candidate");
        }
    }
    transfers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_campaign_after_a_pre_vote_is_no_transfer() {
        let log = "group=1 role=Follower\ngroup=1 role=PreCandidate\ngroup=2 role=Follower\ngroup=1 role=Candidate\n";
        assert_eq!(transfers(log), 0);
        assert_eq!(
            transfers(&format!("{log}group=2 role=Candidate\ngroup=2 role=Candidate")),
            1
        );
    }
}
