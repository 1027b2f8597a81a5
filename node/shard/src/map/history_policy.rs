//! How a keyspace's history is compacted, and how often its idle watches hear how far they are.

use crate::auto_compaction::Retention;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// As long as kube-apiserver keeps it.
const REQUIRED_RETENTION: Retention = Retention::Time(Duration::from_secs(5 * 60));

/// Each setting may be left open.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HistoryPolicy {
    /// What members compact.
    pub compaction: Option<Compaction>,
    /// Between two progress notifications.
    pub progress_interval_millis: Option<u64>,
}

/// The history that members keep without a client's request to compact.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Compaction {
    /// All of it.
    ByClients,
    /// That of this time.
    Millis(u64),
    /// So many revisions.
    Revisions(i64),
    /// As if it were left open, but never all.
    Required,
}

impl Compaction {
    fn retention(self, default: Option<Retention>) -> Option<Retention> {
        match self {
            Self::ByClients => None,
            Self::Millis(millis) => Some(Retention::Time(Duration::from_millis(millis))),
            Self::Revisions(kept) => Some(Retention::Revisions(kept)),
            Self::Required => default.or(Some(REQUIRED_RETENTION)),
        }
    }
}

/// The policies of a keyspace. Where both leave a setting open, the member's counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyspaceHistory {
    /// By its layout.
    pub declared: HistoryPolicy,
    /// From the cluster that it has moved out of.
    pub inherited: HistoryPolicy,
}

impl KeyspaceHistory {
    /// A declared setting ends the inherited one for good.
    #[must_use]
    pub fn new(declared: HistoryPolicy, mut inherited: HistoryPolicy) -> Self {
        if declared.compaction.is_some_and(|own| own != Compaction::Required) {
            inherited.compaction = None;
        }
        if declared.progress_interval_millis.is_some() {
            inherited.progress_interval_millis = None;
        }
        Self { declared, inherited }
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// What automatic compaction keeps; `None`: everything.
    #[must_use]
    pub fn retention(&self, of_member: Option<Retention>) -> Option<Retention> {
        let layers = [self.inherited.compaction, self.declared.compaction]
            .into_iter()
            .flatten();
        layers.fold(of_member, |default, compaction| compaction.retention(default))
    }

    /// Between two progress notifications.
    #[must_use]
    pub fn progress_interval(&self, of_member: Duration) -> Duration {
        let (declared, inherited) = (self.declared, self.inherited);
        let millis = declared.progress_interval_millis.or(inherited.progress_interval_millis);
        millis.map_or(of_member, Duration::from_millis)
    }
}

#[cfg(test)]
mod tests {
    use super::Compaction::{ByClients, Required, Revisions};
    use super::*;

    #[test]
    fn the_declared_compaction_comes_before_the_inherited_one_and_that_before_the_members() {
        let kept = |count| Some(Retention::Revisions(count));
        for (declared, inherited, of_member, expected) in [
            (None, None, None, None),
            (None, None, kept(3), kept(3)),
            (None, Some(Revisions(2)), kept(3), kept(2)),
            (None, Some(ByClients), kept(3), None),
            (Some(Revisions(1)), Some(Revisions(2)), kept(3), kept(1)),
            (Some(Required), Some(Revisions(2)), kept(3), kept(2)),
            (Some(Required), None, kept(3), kept(3)),
            (Some(Required), None, None, Some(REQUIRED_RETENTION)),
            (Some(Required), Some(ByClients), kept(3), Some(REQUIRED_RETENTION)),
        ] {
            let [declared, inherited] = [declared, inherited].map(|compaction| HistoryPolicy {
                compaction,
                progress_interval_millis: None,
            });
            let history = KeyspaceHistory::new(declared, inherited);
            assert_eq!(history.retention(of_member), expected, "{history:?}");
        }
    }
}
