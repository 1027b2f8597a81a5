//! Observes a cluster before anything is decided: pods, volume claims, and the status that every member reports.

mod claims;
mod endpoints;
mod lost_nodes;
mod nodes;
mod objects;
mod pods;

use std::collections::{BTreeMap, BTreeSet};

use althing_admin::client::AdminConnector;
use althing_admin::tenants::TenantList;
use althing_admin::withdrawal::WithdrawalPhase;
use althing_crds::{KeyspaceSummary, RaftCluster, ValidatedCluster, names};
use althing_plan::EnlargedVolumes;
use althing_plan::model::{Observed, Ordinal, Slot, Trial, UnreachableCause, Volume, Workload};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;

pub(crate) use claims::{made_by_another, reached, requested};
pub(crate) use endpoints::{LABEL_SERVICE_NAME, is_ready, ready_pods};
pub(crate) use nodes::{Listeners, MemberAnswers, ask, meta_index};
pub(crate) use objects::{Objects, Taken, read};

use crate::cluster::build::declared_storage;

pub(crate) use lost_nodes::{SELECTED_NODE, find_lost_nodes};
pub(crate) use pods::{has_files, has_tls, refuses_format};

/// The planner's input, and the objects that the steps change.
#[derive(Clone, Debug)]
pub(crate) struct ObservedCluster {
    pub(crate) observed: Observed,
    /// With the sizes that the claims have now.
    pub(crate) enlarged: EnlargedVolumes,
    pub(crate) pods: BTreeMap<Ordinal, Pod>,
    pub(crate) claims: BTreeMap<Ordinal, PersistentVolumeClaim>,
    /// Members whose names another owner has.
    pub(crate) taken: BTreeMap<Ordinal, Taken>,
    /// The keyspaces of the shard map; none if the leader does not say.
    pub(crate) keyspaces: Vec<KeyspaceSummary>,
    /// `None` if the leader does not say.
    pub(crate) tenants: Option<TenantList>,
    /// The format that each member writes.
    pub(crate) volume_formats: BTreeMap<Ordinal, u32>,
    /// Whether each keyspace serves; `None` if the leader does not say.
    pub(crate) available: Option<BTreeMap<String, bool>>,
    /// Without a leader of the meta group: the keyspaces that serve all the same.
    pub(crate) self_reliant: BTreeSet<String>,
    /// The keyspaces that refuse their clients until they are loaded.
    pub(crate) closed: BTreeSet<String>,
    /// Of the members that take orders to leave the Services.
    pub(crate) withdrawals: BTreeMap<Ordinal, WithdrawalPhase>,
    /// The running members that the cluster's Service lists as ready.
    pub(crate) listed: BTreeSet<Ordinal>,
    /// Why members that are silent may serve all the same.
    pub(crate) doubt: Option<String>,
    /// Admin URLs of running members.
    pub(crate) admin_urls: BTreeMap<Ordinal, String>,
    /// Calls them.
    pub(crate) admin: AdminConnector,
}

impl ObservedCluster {
    /// Whether the member runs, and the Service leads to it. It need not have responded to the operator.
    pub(crate) fn is_endpoint(&self, ordinal: Ordinal) -> bool {
        self.admin_urls.contains_key(&ordinal) && !self.observed.unreachable.contains_key(&ordinal)
    }

    /// The admin URL of the leader.
    pub(crate) fn leader(&self) -> Option<&str> {
        let leader = &self.observed.consensus.as_ref()?.leader;
        let slots = &mut self.observed.slots.iter();
        let (ordinal, _) =
            slots.find(|(_, slot)| slot.report.as_ref().is_some_and(|report| report.member_id == *leader))?;
        self.admin_urls.get(ordinal).map(String::as_str)
    }
}

/// The admin URL of a cluster's leader; `None` if there is no leader.
pub(crate) async fn leader_url(admin: &AdminConnector, cluster: &RaftCluster, objects: &Objects) -> Option<String> {
    listeners(admin, cluster, objects).await.leader
}

pub(crate) async fn listeners(admin: &AdminConnector, cluster: &RaftCluster, objects: &Objects) -> Listeners {
    nodes::listeners(admin, cluster, objects).await
}

/// The cluster id in the status.
pub(crate) fn recorded_id(cluster: &RaftCluster) -> Option<&str> {
    cluster.status.as_ref()?.cluster_id.as_deref()
}

fn admin_urls(pods: &BTreeMap<Ordinal, Pod>, uid: Option<&str>) -> BTreeMap<Ordinal, String> {
    pods.iter()
        .filter(|(_, pod)| pods::workload(pod, uid) == Workload::Running)
        .filter_map(|(ordinal, pod)| Some((*ordinal, admin_url(pod)?)))
        .collect()
}

/// The admin URL of a member, once its pod has an address.
pub(crate) fn admin_url(pod: &Pod) -> Option<String> {
    pods::address(pod).map(|address| nodes::admin_url(address, has_tls(pod)))
}

/// Puts together what the objects are and what the members have answered.
pub(crate) fn observe(
    admin: AdminConnector,
    raw: &RaftCluster,
    cluster: &ValidatedCluster,
    objects: Objects,
    answers: MemberAnswers,
) -> ObservedCluster {
    let Objects {
        pods,
        claims,
        taken,
        endpoints,
    } = objects;
    let admin_urls = admin_urls(&pods, cluster.uid.as_deref());
    let status = raw.status.clone().unwrap_or_default();
    // A claim that may belong to another owner is no lost volume. The member stays in the configuration, and its pod is
    // not started until a person has decided.
    let unclear: BTreeSet<Ordinal> = taken
        .iter()
        .filter(|(ordinal, taken)| taken.is_volume && ordinal.0 < cluster.members.get())
        .map(|(ordinal, _)| *ordinal)
        .collect();
    let ordinals: BTreeSet<Ordinal> = pods.keys().chain(claims.keys()).chain(&unclear).copied().collect();
    let slots = ordinals
        .into_iter()
        .map(|ordinal| {
            let pod = pods.get(&ordinal);
            let slot = Slot {
                volume: match claims.get(&ordinal).map_or(absent(&unclear, ordinal), claims::volume) {
                    Volume::Present => pod
                        .and_then(pods::unusable_volume)
                        .map_or(Volume::Present, |reason| Volume::Unusable { reason }),
                    other @ (Volume::Absent | Volume::Terminating | Volume::Lost { .. } | Volume::Unusable { .. }) => {
                        other
                    }
                },
                stand_in: claims.get(&ordinal).is_some_and(claims::is_stand_in),
                workload: pod.map_or(Workload::Absent, |pod| pods::workload(pod, cluster.uid.as_deref())),
                workload_hash: pod.and_then(|pod| pod.annotations().get(names::ANNOTATION_WORKLOAD_HASH).cloned()),
                changed: Vec::new(),
                report: answers.reports.get(&ordinal).cloned(),
                host: pod
                    .and_then(|pod| pod.spec.as_ref())
                    .and_then(|spec| spec.node_name.clone()),
                labels: pod.map(pods::labels).unwrap_or_default(),
                lost_node: None,
            };
            (ordinal, slot)
        })
        .collect();
    let retained = claims
        .iter()
        .filter(|(_, claim)| made_by_another(claim, cluster.uid.as_deref()))
        .map(|(ordinal, _)| *ordinal)
        .collect();
    let recorded = status.trial;
    let recorded = recorded.filter(|trial| trial.generation == cluster.generation.unwrap_or_default());
    let trial = recorded.and_then(|trial| {
        let ordinal = names::ordinal_of(&cluster.name, &trial.member).map(Ordinal)?;
        Some(Trial {
            ordinal,
            workload_hash: trial.workload_hash,
        })
    });
    let mut observed = Observed {
        cluster_id: status.cluster_id,
        bootstrapped: status.bootstrapped,
        trial,
        slots,
        retained,
        consensus: answers.consensus,
        groups: answers.groups,
        places: answers.places,
        writes_refused: answers.writes_refused,
        told_hours: None,
        ..Observed::default()
    };
    observed.namespace.clone_from(&cluster.namespace);
    observed.silent_groups = answers.silent_groups;
    observed.conditions = answers.conditions;
    let obstacle = |ordinal: &Ordinal| Some((*ordinal, endpoints.obstacle(&pods[ordinal])?));
    observed.unreachable = admin_urls.keys().filter_map(obstacle).collect();
    // A member that is out by an order is no damage, and the plan that has led to the order must stay the same.
    observed.unreachable.retain(|ordinal, cause| {
        let phase = answers.withdrawals.get(ordinal).copied().unwrap_or_default();
        phase == WithdrawalPhase::InService || ![UnreachableCause::Probe, UnreachableCause::NotListed].contains(cause)
    });
    let listed = admin_urls
        .keys()
        .copied()
        .filter(|ordinal| endpoints.lists(&pods[ordinal]))
        .collect();
    let declared = declared_storage(cluster);
    for (ordinal, claim) in &claims {
        let is_unschedulable = pods.get(ordinal).is_some_and(pods::is_unschedulable);
        let unbound = claims::unbound(claim, &declared, is_unschedulable);
        observed.unbound.extend(unbound.map(|unbound| (*ordinal, unbound)));
        observed
            .evacuating
            .extend(claims::is_evacuating(claim).then_some(*ordinal));
    }
    let recorded = raw.annotations().get(names::ANNOTATION_ENLARGED_VOLUMES);
    let mut enlarged = EnlargedVolumes::parse(recorded.map_or("", String::as_str));
    let sizes = claims
        .iter()
        .filter_map(|(ordinal, claim)| Some((*ordinal, claims::size(claim)?)));
    enlarged.update(sizes, cluster.members.get(), cluster.volumes.bytes.0);
    ObservedCluster {
        observed,
        enlarged,
        pods,
        claims,
        taken,
        tenants: answers.tenants,
        keyspaces: answers.keyspaces,
        volume_formats: answers.volume_formats,
        available: answers.available,
        self_reliant: answers.self_reliant,
        closed: answers.closed,
        withdrawals: answers.withdrawals,
        listed,
        doubt: answers.doubt,
        admin_urls,
        admin,
    }
}

fn absent(unclear: &BTreeSet<Ordinal>, ordinal: Ordinal) -> Volume {
    if unclear.contains(&ordinal) {
        Volume::Present
    } else {
        Volume::Absent
    }
}
