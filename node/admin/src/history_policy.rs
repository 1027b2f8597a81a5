//! How a keyspace's history is compacted, and how often its idle watches hear how far they are.
//!
//! Of each setting, the first counts that is there: what the keyspace declares, what a move has brought along, the cluster's.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Each setting may be left open.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct HistoryPolicy {
    /// What members compact.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compaction: Option<Compaction>,
    /// Between two progress notifications.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress_interval_millis: Option<u64>,
}

/// The history that members keep without a client's request to compact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub enum Compaction {
    /// All of it.
    ByClients,
    /// That of this time.
    Millis(u64),
    /// So many revisions.
    Revisions(i64),
    /// As if it were left open, but five minutes instead of all: its clients never compact.
    Required,
}

impl HistoryPolicy {
    /// Whether it leaves all open.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// What a tenant that has inherited this inherits in a move between clusters with these defaults. Where the target's are the
    /// same, it follows those from then on.
    #[must_use]
    pub fn after_move(self, from: Self, to: Self) -> Self {
        fn differing<T: PartialEq>(effective: Option<T>, default: Option<T>) -> Option<T> {
            effective.filter(|effective| Some(effective) != default.as_ref())
        }
        Self {
            compaction: differing(self.compaction.or(from.compaction), to.compaction),
            progress_interval_millis: differing(
                self.progress_interval_millis.or(from.progress_interval_millis),
                to.progress_interval_millis,
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Compaction::{ByClients, Millis};
    use super::*;

    #[test]
    fn a_tenant_inherits_only_what_differs_and_keeps_that_through_later_moves() {
        let cluster = |compaction, millis| HistoryPolicy {
            compaction: Some(compaction),
            progress_interval_millis: Some(millis),
        };
        let [first, second, third] = [
            cluster(Millis(300), 5),
            cluster(ByClients, 5),
            cluster(Millis(900), 600),
        ];
        let moved = HistoryPolicy::default().after_move(first, second);
        assert_eq!(
            (moved.compaction, moved.progress_interval_millis),
            (Some(Millis(300)), None)
        );
        assert_eq!(moved.after_move(second, third), first);
        assert!(moved.after_move(second, first).is_empty());
    }
}
