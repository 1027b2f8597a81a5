//! The successors of [`Observed`] and [`Plan`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::{Deref, DerefMut};

use althing_admin::conditions::{MemberCondition, MemberConditionKind, legacy};

use crate::advice::Advice;
use crate::model::{Group, MemberId, Observed, Ordinal, Plan};

/// All that an executor has observed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ClusterState {
    /// Pods, volumes, and the members' responses.
    pub observed: Observed,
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
    /// The conditions of the members that have listed theirs. For the others, their reports tell.
    pub conditions: BTreeMap<Ordinal, Vec<MemberCondition>>,
}

impl ClusterState {
    /// Whether the member is ready, and clients reach it.
    #[must_use]
    pub fn serves(&self, ordinal: Ordinal) -> bool {
        let report = self.slots.get(&ordinal).and_then(|slot| slot.report.as_ref());
        report.is_some_and(|report| report.ready) && !self.unreachable.contains_key(&ordinal)
    }

    /// The message of a member's condition, if that holds.
    pub(crate) fn condition(&self, ordinal: Ordinal, kind: MemberConditionKind) -> Option<String> {
        let report = self.slots.get(&ordinal)?.report.as_ref()?;
        let found = match self.conditions.get(&ordinal) {
            Some(listed) => listed.iter().find(|one| one.kind == kind).cloned(),
            None => legacy::of_member(&report.not_ready_reason).filter(|one| one.kind == kind),
        };
        found.map(|one| one.message)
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

impl From<Observed> for ClusterState {
    fn from(observed: Observed) -> Self {
        Self {
            observed,
            ..Self::default()
        }
    }
}

impl Deref for ClusterState {
    type Target = Observed;

    fn deref(&self) -> &Observed {
        &self.observed
    }
}

impl DerefMut for ClusterState {
    fn deref_mut(&mut self) -> &mut Observed {
        &mut self.observed
    }
}

/// Why clients do not reach a member whose process runs.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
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
#[non_exhaustive]
pub struct UnboundClaim {
    /// Its storage class, if it has one.
    pub class: Option<String>,
    /// Whether it names a volume or a data source, and so may get data.
    pub has_source: bool,
    /// Whether a new claim would be another one.
    pub is_outdated: bool,
}

/// What to do now, for the executor and for a person.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ClusterPlan {
    /// Steps, waits and blocks.
    pub plan: Plan,
    /// The advice in the messages of those waits and blocks.
    pub advice: Vec<Advice>,
    /// The members that are to have the label `althing_crds::names::PLACE_EVACUATE` in the shard map.
    pub evacuate: BTreeSet<MemberId>,
}

impl From<Plan> for ClusterPlan {
    fn from(plan: Plan) -> Self {
        Self {
            plan,
            ..Self::default()
        }
    }
}

impl Deref for ClusterPlan {
    type Target = Plan;

    fn deref(&self) -> &Plan {
        &self.plan
    }
}
