//! `spec.autoCompaction` of a `RaftCluster` or a `ShardLayout`.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// The history that automatic compaction keeps.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.retention) != has(self.revisions)")
    .message("spec.autoCompaction needs either retention, such as 1h, or revisions, such as 100000"))]
pub struct AutoCompaction {
    /// The time to keep, such as 5m or 8h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = Rule::new("self.matches('^[1-9][0-9]{0,5}[smh]$')")
        .message("spec.autoCompaction.retention must be a time such as 5m or 8h"))]
    pub retention: Option<String>,
    /// The number of revisions to keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1000000000")
        .message("spec.autoCompaction.revisions must be from 1 to 1000000000"))]
    pub revisions: Option<i64>,
}

impl AutoCompaction {
    /// The members' settings, by name.
    #[must_use]
    pub fn settings(&self) -> [(&'static str, String); 2] {
        let (mode, kept) = match &self.retention {
            Some(time) => ("periodic", time.clone()),
            None => ("revision", self.revisions.unwrap_or_default().to_string()),
        };
        [
            ("auto_compaction_mode", mode.to_owned()),
            ("auto_compaction_retention", kept),
        ]
    }
}
