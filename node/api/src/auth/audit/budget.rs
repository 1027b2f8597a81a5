//! Which lines of the audit log are written under a flood. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Lines of the whole member in one window.
const LINES_MAX: u64 = 5_000;
/// A source gets another line while this many times its own are still free: the dynamic threshold of shared switch buffers. So one
/// flood takes a fifth of the window, and several leave room too.
const FREE_PER_OWN: u64 = 4;
/// Keyspaces whose dropped lines are counted by name. Those of further ones are counted together.
const NAMED_KEYSPACES_MAX: usize = 100;

/// What has a share of its own in a keyspace. AnonymousRequests can cause refusals, and applications deletions, at any rate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum LineKind {
    Refusal,
    Deletion,
    Users,
    Snapshot,
    Cluster,
}

pub(super) type AuditSource = (Option<String>, LineKind);

/// What one window has seen.
#[derive(Debug)]
pub(super) struct AuditBudget {
    free: u64,
    /// Each entry has taken a line, which bounds their number.
    written: BTreeMap<AuditSource, u64>,
    dropped: BTreeMap<Option<String>, u64>,
}

impl AuditBudget {
    pub(super) const fn new() -> Self {
        Self {
            free: LINES_MAX,
            written: BTreeMap::new(),
            dropped: BTreeMap::new(),
        }
    }

    /// Whether a line is written. If not, it is counted.
    pub(super) fn admit(&mut self, source: AuditSource) -> bool {
        let own = self.written.get(&source).copied().unwrap_or_default();
        if own * FREE_PER_OWN < self.free {
            self.free -= 1;
            self.written.insert(source, own + 1);
            return true;
        }
        let (keyspace, _) = source;
        let is_named = self.dropped.len() < NAMED_KEYSPACES_MAX || self.dropped.contains_key(&keyspace);
        *self.dropped.entry(keyspace.filter(|_| is_named)).or_default() += 1;
        false
    }

    /// Begins the next window. Returns the lines that this one has dropped, by keyspace, most first.
    pub(super) fn renew(&mut self) -> Vec<(Option<String>, u64)> {
        let mut dropped = Vec::from_iter(std::mem::replace(self, Self::new()).dropped);
        dropped.sort_by_key(|(_, lines)| Reverse(*lines));
        dropped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(budget: &mut AuditBudget, keyspace: &str, kind: LineKind, lines: u64) -> u64 {
        (0..lines)
            .map(|_| u64::from(budget.admit((Some(keyspace.to_owned()), kind))))
            .sum()
    }

    #[test]
    fn a_flood_hides_neither_other_tenants_nor_other_kinds_and_is_counted() {
        let mut budget = AuditBudget::new();
        for _ in 0..2 {
            assert_eq!(admitted(&mut budget, "blue", LineKind::Refusal, 100_000), 1_000);
            assert_eq!(admitted(&mut budget, "blue", LineKind::Users, 500), 500);
            assert_eq!(admitted(&mut budget, "green", LineKind::Refusal, 500), 500);
            assert_eq!(budget.renew(), [(Some("blue".to_owned()), 99_000)]);
        }
        assert_eq!(budget.renew(), []);
    }

    #[test]
    fn a_thousand_floods_stay_within_the_members_bound_and_leave_room_for_a_quiet_tenant() {
        let (mut budget, mut written) = (AuditBudget::new(), 0);
        for _ in 0..100 {
            for tenant in 0..1_000 {
                written += admitted(&mut budget, &format!("t-{tenant}"), LineKind::Refusal, 1);
            }
        }
        assert!(written <= LINES_MAX);
        assert_eq!(admitted(&mut budget, "quiet", LineKind::Users, 2), 2);
        let dropped = budget.renew();
        assert_eq!(dropped.len(), NAMED_KEYSPACES_MAX + 1);
        assert_eq!(dropped.iter().map(|(_, lines)| lines).sum::<u64>(), 100_000 - written);
    }
}
