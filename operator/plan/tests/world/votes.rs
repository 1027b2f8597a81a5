//! The scheduler's choice of voters in a large model cluster.

use std::collections::BTreeSet;

use althing_crds::MemberCount;
use althing_plan::model::MemberId;

use super::{Config, World};

const VOTERS: usize = 5;

impl Config {
    /// The members that vote now.
    pub(crate) fn voting(&self) -> BTreeSet<MemberId> {
        &self.voters - &self.non_voters
    }
}

impl World {
    /// Gives the votes to members that answer and stay. As with replicas, the model avoids volumes that are being deleted.
    pub(super) fn move_votes(&self, config: &mut Config, alive: &BTreeSet<MemberId>) {
        let drains = |id: &MemberId| self.shards.as_ref().is_some_and(|shards| shards.draining.contains(id));
        let is_large = config.voters.iter().filter(|id| !drains(id)).count() >= MemberCount::LARGE_MIN as usize;
        if !is_large && config.non_voters.is_empty() {
            return;
        }
        let before = config.voting();
        let doomed: BTreeSet<_> = self
            .disks
            .values()
            .filter(|disk| disk.terminating)
            .map(|disk| &disk.member)
            .collect();
        let is_fit = |id: &MemberId| alive.contains(id) && !drains(id) && !doomed.contains(id);
        let mut ranked: Vec<&MemberId> = config
            .voters
            .iter()
            .filter(|id| before.contains(*id) || is_fit(id))
            .collect();
        ranked.sort_by_key(|id| {
            (
                config.leader.as_ref() != Some(*id),
                !alive.contains(*id),
                drains(id),
                !before.contains(*id),
            )
        });
        let count = if is_large { VOTERS } else { VOTERS.max(before.len()) };
        let after: BTreeSet<MemberId> = ranked.into_iter().take(count).cloned().collect();
        if after != before {
            config.non_voters = &config.voters - &after;
            config.index += 1;
        }
    }
}
