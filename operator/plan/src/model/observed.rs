//! What an executor has observed of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use althing_admin::conditions::{MemberCondition, MemberConditionKind};

use super::{Consensus, Group, MemberId, Ordinal, Place, Slot, Trial};

/// What the executor observed before planning.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Observed {
    /// The cluster id, sixteen hex digits. The status has it before the first bootstrap request.
    pub cluster_id: Option<String>,
    /// Whether the status says that the cluster exists. Once true, the cluster is never bootstrapped again.
    pub bootstrapped: bool,
    /// The member that tries a new declaration before the others, as the status says.
    pub trial: Option<Trial>,
    /// Every ordinal that has a pod, process or volume.
    pub slots: BTreeMap<Ordinal, Slot>,
    /// Volumes from before this declaration of the cluster. They may hold a cluster, so their members must answer
    /// before anything is bootstrapped.
    pub retained: BTreeSet<Ordinal>,
    /// The configuration as the leader reports it; `None` without a leader.
    pub consensus: Option<Consensus>,
    /// Every Raft group that a member has reported, by number, and so the members' own group.
    pub groups: BTreeMap<u64, Group>,
    /// The replicas on each member; `None` without a leader, or if members of this version have only one group.
    pub places: Option<BTreeMap<MemberId, Place>>,
    /// Why no keyspace accepts puts; `None` if one does.
    pub writes_refused: Option<String>,
    /// The hours within which a volume is full, as the status tells them; `None`: it does not. Forecasts vary, and the status
    /// must not change with each.
    pub told_hours: Option<u64>,
    /// The cluster's namespace, for commands; `None` outside Kubernetes.
    pub namespace: Option<String>,
    /// Shards that only the shard map knows of, because all their voters are silent.
    pub silent_groups: BTreeMap<u64, Group>,
    /// Members that run, and that clients do not reach.
    pub unreachable: BTreeMap<Ordinal, UnreachableCause>,
    /// Claims that have never had a volume.
    pub unbound: BTreeMap<Ordinal, UnboundClaim>,
    /// Members off which a person has asked to move last copies.
    pub evacuating: BTreeSet<Ordinal>,
    /// Whether the platform refuses the pod that members served with last.
    pub is_served_refused: bool,
    /// The conditions of the members that have any.
    pub conditions: BTreeMap<Ordinal, Vec<MemberCondition>>,
}

impl Observed {
    /// Whether the member is ready, and clients reach it.
    #[must_use]
    pub fn serves(&self, ordinal: Ordinal) -> bool {
        let report = self.slots.get(&ordinal).and_then(|slot| slot.report.as_ref());
        report.is_some_and(|report| report.ready) && !self.unreachable.contains_key(&ordinal)
    }

    /// The message of a member's condition, if that holds.
    pub(crate) fn condition(&self, ordinal: Ordinal, kind: MemberConditionKind) -> Option<String> {
        let found = self.conditions.get(&ordinal)?.iter().find(|one| one.kind == kind);
        found.map(|one| one.message.clone())
    }

    /// Whether a member serves with this declaration.
    #[must_use]
    pub fn serves_with(&self, workload_hash: &str) -> bool {
        let mut slots = self.slots.iter();
        slots.any(|(ordinal, slot)| slot.workload_hash.as_deref() == Some(workload_hash) && self.serves(*ordinal))
    }

    /// Whether the member's claim has never had a volume, and names nothing to get data from.
    #[must_use]
    pub fn has_empty_claim(&self, ordinal: Ordinal) -> bool {
        self.unbound.get(&ordinal).is_some_and(|claim| !claim.has_source)
    }

    /// The same with the silent groups among the others, as the status tells them. No step can help those.
    #[must_use]
    pub fn with_silent_groups(&self) -> Self {
        let mut state = self.clone();
        for (id, group) in std::mem::take(&mut state.silent_groups) {
            state.groups.entry(id).or_insert(group);
        }
        state
    }
}

/// Why clients do not reach a member whose process runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UnreachableCause {
    /// Another container of its pod is not ready.
    Container {
        /// The container's name.
        name: String,
        /// The platform's reason, such as `ErrImagePull`.
        reason: String,
    },
    /// This readiness gate of its pod is not true.
    ReadinessGate(String),
    /// Its own readiness probe has not passed.
    Probe,
    /// Nothing in its pod is wrong, and the Service does not list it.
    NotListed,
}

impl fmt::Display for UnreachableCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Container { name, reason } => write!(f, "container {name} of its pod is not ready ({reason})"),
            Self::ReadinessGate(gate) => write!(f, "readiness gate {gate} of its pod is not true"),
            Self::Probe => f.write_str("the readiness probe of its pod has not passed"),
            Self::NotListed => f.write_str("the Service does not list its pod"),
        }
    }
}

/// A claim that has never had a volume.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UnboundClaim {
    /// Its storage class, if it has one.
    pub class: Option<String>,
    /// Whether it names a volume or a data source, and so may get data.
    pub has_source: bool,
    /// Whether a new claim would be another one.
    pub is_outdated: bool,
}
