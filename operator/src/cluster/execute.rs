//! Executes a plan, step by step. If a step fails, only later steps of the same member are skipped, and the next
//! reconciliation plans again. Every step is safe to repeat, and the operator may crash between any two of them
//! (`crash_point`).

use std::collections::BTreeSet;

use althing_admin::load::BOOTSTRAP_LOADING_PATH;
use althing_admin::{AddLearnerRequest, BootstrapRequest, ConfigGuard, TransferLeaderRequest};
use althing_crds::{RaftCluster, ValidatedCluster, names};
use althing_plan::model::{Desired, MemberId, Ordinal, Plan, Planned, Step};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{DeleteParams, PostParams};
use kube::{Api, ResourceExt};

use crate::backup::initial;
use crate::cluster::apply::{exactly, namespace};
use crate::cluster::observe::ObservedCluster;
use crate::cluster::outcome::Outcome;
use crate::cluster::served::Served;
use crate::cluster::{build, update_status};
use crate::context::{Context, FIELD_MANAGER};
use crate::error::{Error, is_conflict, is_not_found};
use crate::events;
use crate::settings::NodeImage;

/// What the steps need.
pub(crate) struct Executor<'a> {
    pub(crate) context: &'a Context,
    pub(crate) raw: &'a RaftCluster,
    pub(crate) cluster: &'a ValidatedCluster,
    pub(crate) image: &'a NodeImage,
    pub(crate) workload_hash: &'a str,
    /// What members served with last, if none has served as declared yet.
    pub(crate) served: Option<&'a Served>,
    pub(crate) world: &'a ObservedCluster,
}

impl Executor<'_> {
    /// Executes the steps in order.
    pub(crate) async fn run(&self, desired: &Desired, plan: &Plan, outcome: &mut Outcome) {
        let observed = &self.world.observed;
        // Later steps of a plan depend on earlier ones of the same member only.
        let mut given_up: BTreeSet<Option<String>> = BTreeSet::new();
        for Planned { step, reason } in &plan.steps {
            let member = step.member(desired, observed);
            if given_up.contains(&member) {
                continue;
            }
            crash_point("before", step);
            let result = self.step(step).await;
            crash_point("after", step);
            if outcome.enter(step.word(), member.clone(), result) {
                let (namespace, name) = (namespace(self.cluster), &self.cluster.name);
                self.context.metrics.took(namespace, name, step.word());
                let what = step.describe(desired, observed);
                tracing::info!(cluster = self.cluster.name, step = step.word(), reason, "{what}");
                events::step(self.context, self.raw, step, member, format!("{what}: {reason}")).await;
            } else if outcome.no_answer() {
                return;
            } else {
                given_up.insert(member);
            }
        }
    }

    async fn step(&self, step: &Step) -> Result<(), Error> {
        match step {
            Step::RecordClusterId => {
                update_status::record_cluster_id(self.context, self.raw, &draw_cluster_id()?, false).await
            }
            Step::AdoptCluster { cluster_id } => {
                update_status::record_cluster_id(self.context, self.raw, cluster_id, true).await
            }
            Step::RecordBootstrapped => match &self.world.observed.cluster_id {
                Some(id) => update_status::record_cluster_id(self.context, self.raw, id, true).await,
                None => Err(Error::Stale("the cluster id is not recorded".into())),
            },
            Step::CreateVolume(ordinal) => self.create_volume(*ordinal).await,
            Step::RecordTrial(ordinal) => {
                let member = ordinal.member(&self.cluster.name);
                update_status::record_trial(self.context, self.raw, member, self.workload_hash).await
            }
            Step::StartMember(ordinal) => {
                let mut pod = build::pod(self.cluster, *ordinal, self.image, self.workload_hash);
                let fields = build::workload_fields(self.cluster, self.image);
                pod.annotations_mut()
                    .insert(names::ANNOTATION_WORKLOAD_FIELDS.to_owned(), fields);
                self.start(*ordinal, pod).await
            }
            Step::RestoreMember(ordinal) => match self.served {
                Some(served) => {
                    let pod = build::pod(&served.cluster, *ordinal, &served.image, &served.workload_hash);
                    self.start(*ordinal, pod).await
                }
                None => Err(Error::Stale("what members served with last is not known".into())),
            },
            Step::StopMember(ordinal) => self.stop(*ordinal, None).await,
            // Without a grace period, the API server does not wait for the node's confirmation.
            Step::AbandonMember(ordinal) => self.stop(*ordinal, Some(0)).await,
            Step::DeleteVolume(ordinal) => self.delete_volume(*ordinal).await,
            Step::Bootstrap { ordinal, cluster_id } => {
                let request = BootstrapRequest {
                    cluster_id: cluster_id.clone(),
                };
                let (admin, url) = (&self.world.admin, self.url(*ordinal)?);
                if initial::is_born_closed(self.context, self.raw).await? {
                    let response = admin.at(url).post(BOOTSTRAP_LOADING_PATH, &request).await;
                    self.node("bootstrap the cluster for its restore", response)
                } else {
                    self.node("bootstrap the cluster", admin.at(url).bootstrap(&request).await)
                }
            }
            Step::AddLearner {
                ordinal,
                member,
                expected_config_index,
            } => self.add_learner(*ordinal, member, *expected_config_index).await,
            Step::Promote {
                member,
                expected_config_index,
            } => {
                let guard = ConfigGuard {
                    expected_config_index: Some(*expected_config_index),
                };
                self.node(
                    "promote a learner",
                    self.world.admin.at(self.leader()?).promote(&member.0, &guard).await,
                )
            }
            Step::TransferLeader { from: _, to } => {
                let request = TransferLeaderRequest { to: Some(to.0.clone()) };
                let group = self.world.observed.consensus.as_ref().map(|consensus| consensus.group);
                let group = group.ok_or_else(|| Error::Stale("there is no leader to ask".into()))?;
                self.node(
                    "move leadership",
                    self.world
                        .admin
                        .at(self.leader()?)
                        .transfer_leader(group, &request)
                        .await
                        .map(drop),
                )
            }
            Step::Drain { member } => self.node(
                "empty a member",
                self.world.admin.at(self.leader()?).drain(&member.0).await.map(drop),
            ),
            Step::Undrain { member } => self.node(
                "let a member take replicas",
                self.world.admin.at(self.leader()?).undrain(&member.0).await.map(drop),
            ),
            Step::RemoveMember {
                member,
                expected_config_index,
            } => self.node(
                "remove a member",
                self.world
                    .admin
                    .at(self.leader()?)
                    .remove(
                        &member.0,
                        &ConfigGuard {
                            expected_config_index: Some(*expected_config_index),
                        },
                    )
                    .await,
            ),
        }
    }

    async fn create_volume(&self, ordinal: Ordinal) -> Result<(), Error> {
        self.is_free(ordinal)?;
        let claims: Api<PersistentVolumeClaim> = self.api();
        let create = async |size: Option<u64>| {
            let claim = build::new_volume_claim(self.cluster, ordinal, size);
            let doing = format!("create volume claim {}", claim.name_any());
            created(claims.create(&manager(), &claim).await, doing)
        };
        let size = self.world.enlarged.size_for(ordinal, self.cluster.members.get());
        match create(size).await {
            // The declared size may still fit a quota, and a smaller member is better than none.
            Err(error) if size.is_some() && error.is_refusal() => {
                tracing::warn!(cluster = self.cluster.name, %error, "the volume gets the declared size, and not that of its predecessor");
                create(None).await
            }
            other => other,
        }
    }

    async fn start(&self, ordinal: Ordinal, mut pod: Pod) -> Result<(), Error> {
        let name = pod.name_any();
        self.is_free(ordinal)?;
        build::require_apart(&mut pod, self.cluster, ordinal, self.world.claims.get(&ordinal));
        let pods: Api<Pod> = self.api();
        created(pods.create(&manager(), &pod).await, format!("create pod {name}"))
    }

    /// Fails if another application has one of the member's names: its volume is never mounted.
    fn is_free(&self, ordinal: Ordinal) -> Result<(), Error> {
        match self.world.taken.get(&ordinal) {
            Some(taken) => taken.owner.check(taken.object.clone(), &self.cluster.name),
            None => Ok(()),
        }
    }

    async fn stop(&self, ordinal: Ordinal, grace_period_seconds: Option<u32>) -> Result<(), Error> {
        let Some(pod) = self.world.pods.get(&ordinal) else {
            return Ok(());
        };
        let name = pod.name_any();
        let pods: Api<Pod> = self.api();
        let how = DeleteParams {
            grace_period_seconds,
            ..exactly(pod.uid())
        };
        deleted(pods.delete(&name, &how).await.map(drop), format!("delete pod {name}"))
    }

    async fn delete_volume(&self, ordinal: Ordinal) -> Result<(), Error> {
        let Some(claim) = self.world.claims.get(&ordinal) else {
            return Ok(());
        };
        let name = names::volume(&self.cluster.name, ordinal.0);
        let claims: Api<PersistentVolumeClaim> = self.api();
        let mut how = exactly(claim.uid());
        // It may have got a volume since.
        if self.world.observed.unbound.contains_key(&ordinal) {
            how.preconditions.get_or_insert_default().resource_version = claim.resource_version();
        }
        deleted(
            claims.delete(&name, &how).await.map(drop),
            format!("delete volume claim {name}"),
        )
    }

    async fn add_learner(&self, ordinal: Ordinal, member: &MemberId, index: u64) -> Result<(), Error> {
        let report = self
            .world
            .observed
            .slots
            .get(&ordinal)
            .and_then(|slot| slot.report.as_ref())
            .filter(|report| report.member_id == *member)
            .ok_or_else(|| {
                Error::Stale(format!(
                    "{} does not answer any more",
                    ordinal.member(&self.cluster.name)
                ))
            })?;
        let request = AddLearnerRequest {
            id: member.0.clone(),
            name: ordinal.member(&self.cluster.name),
            peer_address: report.peer_address.clone(),
            client_urls: report.client_urls.clone(),
            expected_config_index: Some(index),
        };
        self.node(
            "add a learner",
            self.world.admin.at(self.leader()?).add_learner(&request).await,
        )
    }

    fn node(&self, doing: &str, outcome: Result<(), althing_admin::client::AdminError>) -> Result<(), Error> {
        outcome.map_err(|source| Error::Node {
            doing: format!("{doing} of {}", self.cluster.name),
            source,
        })
    }

    fn url(&self, ordinal: Ordinal) -> Result<&str, Error> {
        let url = self.world.admin_urls.get(&ordinal).map(String::as_str);
        url.ok_or_else(|| {
            Error::Stale(format!(
                "{} has no address any more",
                ordinal.member(&self.cluster.name)
            ))
        })
    }

    fn leader(&self) -> Result<&str, Error> {
        let leader = self.world.leader();
        leader.ok_or_else(|| Error::Stale("there is no leader to ask".into()))
    }

    fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<DynamicType = (), Scope = kube::core::NamespaceResourceScope>,
    {
        Api::namespaced(self.context.client.clone(), namespace(self.cluster))
    }
}

/// Panics here if the end-to-end tests ask for it: `FAILPOINTS=after-AddLearner=panic`.
fn crash_point(when: &str, step: &Step) {
    let name = format!("{when}-{}", step.word());
    fail::fail_point!(&name);
    // The macro is empty in a released program.
    drop(name);
}

fn manager() -> PostParams {
    PostParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PostParams::default()
    }
}

/// An object that exists already was not seen, or was created meanwhile. The next reconciliation asks for it by name.
fn created<K>(outcome: Result<K, kube::Error>, doing: String) -> Result<(), Error> {
    match outcome {
        Ok(_) => Ok(()),
        Err(error) if is_conflict(&error) => Err(Error::Stale(format!("cannot {doing}: it exists already"))),
        Err(error) => Err(Error::kube(doing)(error)),
    }
}

fn deleted(outcome: Result<(), kube::Error>, doing: String) -> Result<(), Error> {
    match outcome {
        Ok(()) => Ok(()),
        Err(error) if is_not_found(&error) => Ok(()),
        Err(error) => Err(Error::kube(doing)(error)),
    }
}

/// Draws sixteen hex digits, never all zero.
pub(crate) fn draw_cluster_id() -> Result<String, Error> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(Error::Random)?;
    Ok(format!("{:016x}", u64::from_le_bytes(bytes).max(1)))
}
