//! The stage that puts the members' answers together with the cluster's objects, and plans.

use std::collections::BTreeMap;

use althing_crds::{ClusterBackup, RaftCluster, RejectedImage, ValidatedCluster};
use althing_plan::backup::homes::LocationPlan;
use althing_plan::cluster::release;
use althing_plan::cluster::release::Program;
use althing_plan::model::{Desired, Held, Observed, Plan};
use althing_plan::{Reason, plan, volume_hours};
use kube::Api;

use super::tenants::ClusterTenants;
use crate::backup::initial;
use crate::certificates::Standing;
use crate::cluster::build::{Follows, Resources};
use crate::cluster::observe::{MemberAnswers, Objects, ObservedCluster, find_lost_nodes, observe};
use crate::cluster::served::Served;
use crate::cluster::withdrawal::Withdrawal;
use crate::cluster::{apply, build, dry_run, rejected_image, upkeep};
use crate::context::Context;
use crate::settings::NodeImage;

/// What one reconciliation observed of a cluster, and the plan.
pub(super) struct PlannedCluster {
    pub(super) world: ObservedCluster,
    pub(super) image: NodeImage,
    pub(super) workload_hash: String,
    /// What members served with last, if none has served as declared yet.
    pub(super) served: Option<Served>,
    /// How the members' certificates stand; `None` without TLS.
    pub(super) standing: Option<Standing>,
    pub(super) rejected_image: Option<RejectedImage>,
    /// `spec.backup`.
    backup: Option<ClusterBackup>,
    pub(super) location: Option<althing_crds::LocationStatus>,
    pub(super) desired: Desired,
    pub(super) plan: Plan,
    /// `None` before their watches have reported.
    pub(super) tenants: Option<ClusterTenants>,
    /// The keyspaces that follow another site, and have no clients here.
    pub(super) standbys: std::collections::BTreeSet<String>,
    /// Empty before [`Self::await_services`].
    pub(super) withdrawal: Withdrawal,
}

impl PlannedCluster {
    /// `held_spec`: what the operator does not follow of the spec. The cluster is as its members run.
    pub(super) async fn new(
        context: &Context,
        raw: &RaftCluster,
        cluster: &ValidatedCluster,
        objects: Objects,
        held_spec: Vec<Held>,
        (answers, location): (MemberAnswers, LocationPlan),
    ) -> Self {
        let key = format!("{}/{}", apply::namespace(cluster), cluster.name);
        let standing = context.standings().get(&key).cloned();
        let standby = location.standby.filter(|_| answers.loading != Some(false));
        let restoring = match location.loading.filter(|_| answers.loading == Some(true)) {
            None if standby.is_none() => initial::restore_cluster(context, raw, answers.loading).await,
            closed => closed,
        };
        let mut world = observe(context.admin(&key), raw, cluster, objects, answers);
        let mut notes = context.notes().get(&key).cloned().unwrap_or_default();
        world.observed.told_hours = notes.told_hours;
        let tenants = ClusterTenants::of(context, cluster, &world, notes.ports).await;
        notes.told_hours = volume_hours(&world.observed);
        notes.ports = tenants.as_ref().map(|tenants| tenants.ports.clone());
        context.notes().insert(key, notes);
        if standing.as_ref().and_then(Standing::unasked).is_none() {
            find_lost_nodes(&context.client, &mut world).await;
        }
        let mut image = context.settings.image_of(cluster);
        let ran = raw.status.as_ref().and_then(|status| status.image.as_deref());
        let held = ran.and_then(|ran| release::held(&image.reference, ran, &programs(raw, &world.observed)));
        let rejected_image = raw.status.as_ref().and_then(|status| {
            let declared_hash = build::workload_hash(cluster, &image);
            rejected_image::find(&cluster.name, status, &image.reference, &declared_hash, &world)
        });
        let held = held.or_else(|| Some(rejected_image::held(rejected_image.as_ref()?, ran?)));
        // Lost members restart with the image that they ran.
        if let (Some(ran), Some(_)) = (ran, &held) {
            ran.clone_into(&mut image.reference);
        }
        let workload_hash = build::workload_hash(cluster, &image);
        for (ordinal, slot) in &mut world.observed.slots {
            let is_current = slot.workload_hash.as_ref() == Some(&workload_hash);
            if let Some(pod) = world.pods.get(ordinal).filter(|_| !is_current) {
                slot.changed = build::changed_fields(pod, cluster, &image);
            }
        }
        let status = raw.status.as_ref();
        let served = status.and_then(|status| Served::new(&context.settings, status, cluster, &image, &workload_hash));
        let mut desired = Desired::new(cluster, workload_hash.clone());
        desired.served_hash = served.as_ref().map(|served| served.workload_hash.clone());
        if let (Some(running), Some(_)) = (release::tag(&image.reference), &held) {
            running.clone_into(&mut desired.version);
        }
        desired.held.extend(held);
        desired.held.extend(upkeep::unfinished_growth(cluster, &world.claims));
        desired.held.extend(held_spec);
        desired
            .held
            .extend(standing.iter().filter_map(|standing| standing.held.clone()));
        if raw.spec.pod_template.spec.is_some() && !context.settings.allow_pod_spec {
            desired.held.push(Held {
                reason: Reason::PodSpecRefused,
                message: "the operator's settings do not allow spec.podTemplate.spec, so members run without it; use the other fields of \
                          spec.podTemplate, or ask the operator's administrator for allowPodSpec"
                    .to_owned(),
                passes: false,
            });
        }
        desired.held.extend(restoring.into_iter().chain(location.held));
        desired.standby = standby;
        let plan = plan(&desired, &world.observed);
        Self {
            withdrawal: Withdrawal::default(),
            tenants,
            world,
            image,
            workload_hash,
            served,
            standing,
            rejected_image,
            backup: raw.spec.backup.clone(),
            location: location.status,
            standbys: location.standbys,
            desired,
            plan,
        }
    }

    /// Plans again if the API server would not take a pod: without restarts if it is the new one, and without falling back if
    /// it is the one that has served last.
    pub(super) async fn try_pods(&mut self, context: &Context, cluster: &ValidatedCluster) {
        let pods = Api::namespaced(context.client.clone(), apply::namespace(cluster));
        if let Some(ordinal) = dry_run::candidate(&self.desired, &self.world.observed, &self.plan) {
            let new = build::pod(cluster, ordinal, &self.image, &self.workload_hash);
            if let Some(held) = dry_run::refusal(&pods, &new, self.world.pods.get(&ordinal)).await {
                self.desired.held.push(held);
                self.plan = plan(&self.desired, &self.world.observed);
            }
        }
        if let (Some(ordinal), Some(served)) = (dry_run::restored(&self.plan), &self.served) {
            let old = build::pod(&served.cluster, ordinal, &served.image, &served.workload_hash);
            if dry_run::refusal(&pods, &old, None)
                .await
                .is_some_and(|held| !held.passes)
            {
                self.world.observed.is_served_refused = true;
                self.plan = plan(&self.desired, &self.world.observed);
            }
        }
    }

    /// Why nothing is known of members that run; `None` if they were asked.
    pub(super) fn unasked(&self) -> Option<&Held> {
        let runs = self.world.observed.bootstrapped && !self.world.admin_urls.is_empty();
        self.standing.as_ref().filter(|_| runs)?.unasked()
    }

    /// Builds the objects that are neither pods nor volumes.
    pub(super) fn resources(
        &self,
        context: &Context,
        cluster: &ValidatedCluster,
        tenants: &ClusterTenants,
    ) -> Resources {
        let mut ports = Vec::from_iter(tenants.ports.iter().map(|(port, keyspace)| (keyspace.clone(), *port)));
        ports.sort_unstable();
        let follows = Follows {
            min_available: self.min_available(),
            ports,
            assigned_ports: tenants.assigned_ports(),
            has_services: !tenants.services.is_empty() || tenants.layouts.values().any(|layout| layout.has_service),
        };
        build::resources(cluster, self.backup.as_ref(), &follows, context.settings.access())
    }

    /// Whether the plan may change the cluster.
    pub(super) fn acts(&self) -> bool {
        !self.desired.deleting && !self.desired.paused
    }

    /// Whether a member serves as new ones would start.
    pub(super) fn serves(&self) -> bool {
        self.world.observed.serves_with(&self.workload_hash)
    }
}

/// What each member says of its program; of a silent member, the last version that it reported.
fn programs(raw: &RaftCluster, observed: &Observed) -> Vec<Program> {
    let before = raw.status.iter().flat_map(|status| &status.members);
    let before = before.filter_map(|member| {
        let program = Program {
            version: member.version.clone()?,
            oldest_reader: None,
        };
        Some((u32::try_from(member.ordinal).ok()?, program))
    });
    let now = observed.slots.iter().filter_map(|(ordinal, slot)| {
        let report = slot.report.as_ref()?;
        let program = Program {
            version: report.version.clone(),
            oldest_reader: report.oldest_reader.clone(),
        };
        Some((ordinal.0, program))
    });
    let last: BTreeMap<u32, Program> = before.chain(now).collect();
    last.into_values().collect()
}
