//! What the operator follows while a spec is invalid. The API server cannot check every rule, so it stores some such specs.

use crate::raft_cluster::{RaftCluster, RaftClusterSpec};
use crate::shard_layout::ShardLayout;
use crate::validated::{ValidatedCluster, ValidatedLayout};

impl RaftCluster {
    /// This cluster with the spec that the operator follows: the present one if it is valid, or if none has been.
    #[must_use]
    pub fn effective(&self) -> Self {
        let is_invalid = ValidatedCluster::try_from(self).is_err();
        let earlier = is_invalid.then(|| self.last_valid()).flatten();
        earlier.map_or_else(|| self.clone(), |(raw, _)| raw)
    }

    /// This cluster with its last valid spec; `None` if none is known.
    ///
    /// `paused` and `volumeRetention` are always the present ones: they protect data, and no value of theirs is invalid.
    #[must_use]
    pub fn last_valid(&self) -> Option<(Self, ValidatedCluster)> {
        let status = self.status.as_ref()?;
        let recorded = status.last_valid_spec.as_deref();
        let recorded = recorded.and_then(|text| serde_json::from_str(text).ok());
        // Earlier operators recorded only the pods.
        let served = status.served.as_ref().map(|served| RaftClusterSpec {
            pod_template: served.pod_template.clone(),
            ..self.spec.clone()
        });
        [recorded, served].into_iter().flatten().find_map(|spec| {
            let spec = RaftClusterSpec {
                paused: self.spec.paused,
                volume_retention: self.spec.volume_retention.clone(),
                ..spec
            };
            let raw = Self { spec, ..self.clone() };
            let valid = ValidatedCluster::try_from(&raw).ok()?;
            Some((raw, valid))
        })
    }
}

impl ShardLayout {
    /// This layout without the fields that only the operator checks: enough to observe or delete its keyspace, never to change it.
    /// The shard map keeps the last valid settings.
    #[must_use]
    pub fn observable(&self) -> Option<ValidatedLayout> {
        let mut raw = self.clone();
        raw.spec.partitioning = None;
        raw.spec.quota = None;
        raw.spec.limits = None;
        raw.spec.service = raw.spec.service.map(|_| crate::ServiceTemplate::default());
        ValidatedLayout::try_from(&raw).ok()
    }
}
