//! Plans one `ShardLayout`: the requests to the meta group, and the layout's state.
//!
//! Contract: [`decide`] is a pure function from the declared layout, its orders and what the meta group's leader says to steps
//! that are safe to repeat. It decides what the keyspace shall be. The meta group decides how shards are split, merged,
//! moved and placed, and [`assess()`] shows its progress. If several layouts claim a keyspace or port, [`ownership`]
//! decides which of them owns it.

pub mod access;
mod assess;
mod events;
pub mod loads;
pub mod ownership;
mod request;
pub mod tenant;

use crate::Reason;
use althing_admin::tenant_status::TenantStatus;
use althing_admin::{KeyspaceAccess, KeyspaceRequest, KeyspaceState, KeyspaceStatus, LayoutStatus};
use althing_crds::names::DEFAULT_KEYSPACE;
use althing_crds::{DeletionPolicy, ShardLayout, ValidatedLayout};
use k8s_openapi::jiff::Timestamp;

pub use assess::{LayoutAssessment, assess, availability, keyspaces, undeclared, unheard};
pub use events::{LayoutEvent, changes};
pub use request::request;

use loads::{KeyspaceRestore, PendingLoads};
use ownership::LayoutClaim;
use tenant::{Binding, TenantStep};

/// The observed state, complete before planning.
#[derive(Clone, PartialEq, Debug)]
pub struct LayoutObserved {
    /// The cluster; `None` if there is no such RaftCluster.
    pub cluster: Option<ClusterSeen>,
    /// All layouts of this cluster.
    pub claims: Vec<LayoutClaim>,
    /// Whether the operator's finalizer holds back the layout's deletion.
    pub finalizer: bool,
    /// The authorities that the keyspace shall have for its own clients, in PEM; `None`: it shall have none. The error says
    /// why those that the layout names cannot be had.
    pub client_authorities: Result<Option<String>, String>,
    /// Which other credentials shall open it; `None`: that stays as it is.
    pub access: Option<KeyspaceAccess>,
    /// Whether all Secrets of `spec.deliverTo` were found to have the credentials of the keyspace's tenant.
    pub has_former_secrets: bool,
    /// The hours within which the quota is used up, as the status tells them; `None`: it does not.
    pub told_hours: Option<u64>,
    /// The answer of the meta group's leader.
    pub layout: ObservedMap,
    /// The tenant of the keyspace's name, as that leader has listed it afterwards.
    pub tenant: TenantStatus,
}

/// The state of a cluster that its layouts depend on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterSeen {
    /// Whether the cluster exists.
    pub bootstrapped: bool,
    /// Whether only the status may change.
    pub paused: bool,
    /// Whether the cluster is being deleted, with all its keyspaces.
    pub deleting: bool,
    /// Whether `spec.members` is 0.
    pub hibernating: bool,
}

impl From<Obstacle> for crate::model::Held {
    fn from(Obstacle { reason, message, stuck }: Obstacle) -> Self {
        Self {
            reason,
            message,
            passes: !stuck,
        }
    }
}

/// The answer of the meta group's leader.
#[derive(Clone, PartialEq, Debug)]
pub enum ObservedMap {
    /// The shard map.
    Layout(LayoutStatus),
    /// There is no leader, or it does not answer.
    NoLeader,
}

/// A step. Each is safe to repeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayoutStep {
    /// Add the finalizer, so that the layout waits until its keyspace is deleted.
    AddFinalizer,
    /// Remove the finalizer.
    RemoveFinalizer,
    /// Ask the meta group's leader to create or change the keyspace as declared.
    Put(Box<KeyspaceRequest>),
    /// Ask the meta group's leader to delete the keyspace.
    Drop,
    /// Ask the meta group's leader to open the new keyspace with this id, which has no location to wait for any more.
    Open(u32),
}

impl LayoutStep {
    /// One word for programs.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::AddFinalizer => "AddFinalizer",
            Self::RemoveFinalizer => "RemoveFinalizer",
            Self::Put(_) => "PutKeyspace",
            Self::Drop => "DropKeyspace",
            Self::Open(_) => "OpenKeyspace",
        }
    }

    /// The step as a clause: "change keyspace orders".
    #[must_use]
    pub fn describe(&self, desired: &ValidatedLayout, observed: &LayoutObserved) -> String {
        let (layout, name) = (&desired.name, &desired.keyspace);
        let exists = match &observed.layout {
            ObservedMap::Layout(layout) => keyspace(desired, layout).is_some(),
            ObservedMap::NoLeader => false,
        };
        match self {
            Self::AddFinalizer => format!("keep ShardLayout {layout} until its keyspace is deleted"),
            Self::RemoveFinalizer => format!("release ShardLayout {layout}"),
            Self::Put(_) if exists => format!("change keyspace {name}"),
            Self::Put(_) => format!("create keyspace {name}"),
            Self::Drop => format!("delete keyspace {name}"),
            Self::Open(_) => format!("open keyspace {name}"),
        }
    }
}

/// The reason why the layout is not as declared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Obstacle {
    /// One word for programs.
    pub reason: Reason,
    /// A sentence for people.
    pub message: String,
    /// Whether only a person can help.
    pub stuck: bool,
}

/// What to do now.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LayoutPlan {
    /// The steps with their reasons.
    pub steps: Vec<(LayoutStep, String)>,
    /// What the plan cannot change now.
    pub obstacle: Option<Obstacle>,
}

impl LayoutPlan {
    fn step(step: LayoutStep, reason: impl Into<String>) -> Self {
        Self {
            steps: vec![(step, reason.into())],
            obstacle: None,
        }
    }

    fn obstacle(reason: Reason, message: String, stuck: bool) -> Self {
        Self {
            steps: Vec::new(),
            obstacle: Some(Obstacle { reason, message, stuck }),
        }
    }
}

/// The layout's keyspace in the shard map, if it exists.
fn keyspace<'a>(desired: &ValidatedLayout, layout: &'a LayoutStatus) -> Option<&'a KeyspaceStatus> {
    layout
        .keyspaces
        .iter()
        .find(|keyspace| keyspace.name == desired.keyspace)
}

/// All that a layout's turn is to do.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct LayoutDecision {
    /// It comes first; the plan's steps are taken only after it has succeeded.
    pub tenant_step: Option<TenantStep>,
    /// The steps for the keyspace.
    pub plan: LayoutPlan,
    /// The restore that is to exist.
    pub restore: Option<KeyspaceRestore>,
}

/// Decides what to do now, for the operator and for local clusters.
#[must_use]
pub fn decide(
    layout: &ShardLayout,
    desired: &ValidatedLayout,
    observed: &LayoutObserved,
    loads: &PendingLoads,
    now: Timestamp,
) -> LayoutDecision {
    let mut planned = plan(desired, observed);
    let restore = loads::await_keys(layout, observed, loads, &mut planned);
    let (plan, tenant_step) = Binding::new(layout, observed).plan(planned, loads.verdict.as_ref(), now);
    LayoutDecision {
        tenant_step,
        plan,
        restore,
    }
}

/// The part of [`decide`] that goes by the keyspace's name and settings alone.
#[must_use]
pub fn plan(desired: &ValidatedLayout, observed: &LayoutObserved) -> LayoutPlan {
    if desired.deleting {
        return ending(desired, observed);
    }
    let Some(cluster) = observed.cluster else {
        let cluster = &desired.cluster;
        return LayoutPlan::obstacle(
            Reason::ClusterNotFound,
            format!(
                "there is no RaftCluster {cluster} in this namespace; create it, or make a layout that names another"
            ),
            true,
        );
    };
    if let Some(taken) = ownership::taken(&desired.name, &observed.claims) {
        return LayoutPlan {
            steps: Vec::new(),
            obstacle: Some(taken),
        };
    }
    if cluster.deleting {
        return LayoutPlan::obstacle(
            Reason::ClusterDeleting,
            format!(
                "RaftCluster {} is being deleted, and its keyspaces with it",
                desired.cluster
            ),
            false,
        );
    }
    if cluster.paused {
        return paused(desired);
    }
    match (desired.deletion_policy, observed.finalizer) {
        (DeletionPolicy::Delete, false) => {
            return LayoutPlan::step(
                LayoutStep::AddFinalizer,
                "spec.deletionPolicy is Delete, so the layout has to outlive its keyspace",
            );
        }
        (DeletionPolicy::Retain, true) => {
            return LayoutPlan::step(
                LayoutStep::RemoveFinalizer,
                "spec.deletionPolicy is Retain, so the layout may go at any time",
            );
        }
        (DeletionPolicy::Delete, true) | (DeletionPolicy::Retain, false) => {}
    }
    match &observed.layout {
        // The meta group writes its first map a moment after the bootstrap. A keyspace requested before that would be
        // created first.
        ObservedMap::Layout(layout) if !layout.keyspaces.iter().any(|one| one.name == DEFAULT_KEYSPACE) => {
            LayoutPlan::obstacle(
                Reason::NotBootstrapped,
                format!(
                    "RaftCluster {} is being born: its shard map is not written yet",
                    desired.cluster
                ),
                false,
            )
        }
        ObservedMap::Layout(layout) => match &observed.client_authorities {
            Ok(authorities) => {
                let request = KeyspaceRequest {
                    client_authorities: authorities.clone(),
                    access: observed.access.clone(),
                    ..request(desired)
                };
                wanted(desired, request, keyspace(desired, layout))
            }
            // Without them, other clients would get into a new keyspace.
            Err(message) => LayoutPlan::obstacle(Reason::ClientCARefused, message.clone(), true),
        },
        ObservedMap::NoLeader if cluster.hibernating => LayoutPlan::obstacle(
            Reason::Hibernating,
            format!(
                "spec.members of RaftCluster {} is 0: no member runs, and the volumes keep the keyspace",
                desired.cluster
            ),
            false,
        ),
        ObservedMap::NoLeader if cluster.bootstrapped => no_leader(desired),
        ObservedMap::NoLeader => LayoutPlan::obstacle(
            Reason::NotBootstrapped,
            format!(
                "RaftCluster {} is not bootstrapped yet: see its conditions",
                desired.cluster
            ),
            false,
        ),
    }
}

fn paused(desired: &ValidatedLayout) -> LayoutPlan {
    LayoutPlan::obstacle(
        Reason::Paused,
        format!(
            "spec.paused of RaftCluster {} is true: nothing is changed until it is false",
            desired.cluster
        ),
        false,
    )
}

fn no_leader(desired: &ValidatedLayout) -> LayoutPlan {
    LayoutPlan::obstacle(
        Reason::NoLeader,
        format!(
            "no member of RaftCluster {} leads its meta group: see its conditions",
            desired.cluster
        ),
        false,
    )
}

fn wanted(desired: &ValidatedLayout, request: KeyspaceRequest, present: Option<&KeyspaceStatus>) -> LayoutPlan {
    let name = &desired.keyspace;
    let Some(present) = present else {
        return LayoutPlan::step(
            LayoutStep::Put(Box::new(request)),
            format!("there is no keyspace {name} yet"),
        );
    };
    match present.state {
        KeyspaceState::Dropping => {
            return LayoutPlan::obstacle(
                Reason::Dropping,
                format!("keyspace {name} is being dropped; it is made anew when it is gone"),
                false,
            );
        }
        KeyspaceState::Creating | KeyspaceState::Active => {}
    }
    if let Some(why) = request::unchangeable(&request, present) {
        return LayoutPlan::obstacle(Reason::PartitioningDiffers, why, true);
    }
    match request::difference(&request, present) {
        Some(difference) => LayoutPlan::step(LayoutStep::Put(Box::new(request)), difference),
        None => LayoutPlan::default(),
    }
}

/// Plans the deletion of a layout. With the policy `Delete`, the keyspace is deleted first.
fn ending(desired: &ValidatedLayout, observed: &LayoutObserved) -> LayoutPlan {
    if !observed.finalizer {
        return LayoutPlan::default();
    }
    let released = |why: &str| LayoutPlan::step(LayoutStep::RemoveFinalizer, why);
    match desired.deletion_policy {
        DeletionPolicy::Retain => return released("the keyspace stays"),
        DeletionPolicy::Delete => {}
    }
    if ownership::taken(&desired.name, &observed.claims).is_some() {
        return released("the keyspace is another layout's");
    }
    match observed.cluster {
        None => return released("the cluster is gone, and the keyspace with it"),
        Some(cluster) if cluster.deleting => return released("the cluster goes, and the keyspace with it"),
        Some(cluster) if !cluster.bootstrapped => {
            return released("the cluster never existed, so nor did the keyspace");
        }
        Some(cluster) if cluster.paused => return paused(desired),
        Some(_) => {}
    }
    match &observed.layout {
        ObservedMap::Layout(layout) => match keyspace(desired, layout).map(|keyspace| keyspace.state) {
            None => released("the keyspace is gone"),
            Some(KeyspaceState::Dropping) => LayoutPlan::obstacle(
                Reason::Dropping,
                format!("keyspace {} is being dropped", desired.keyspace),
                false,
            ),
            Some(KeyspaceState::Creating | KeyspaceState::Active) => LayoutPlan::step(
                LayoutStep::Drop,
                "the layout is being deleted and spec.deletionPolicy is Delete",
            ),
        },
        ObservedMap::NoLeader => no_leader(desired),
    }
}
