//! A cluster whose `spec.backup` names a bucket has an agent: a Job that reads and writes the homes of tenants there. The cluster's turn
//! keeps that Job and asks it. Layouts go by the last answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use althing_admin::homes::{HomeReport, NameStanding};
use althing_crds::names::digest;
use althing_crds::{ClusterBackup, RaftCluster, names};
use althing_plan::backup::homes::{self, LocationPlan, NameReport, NameVerdict, location};
use althing_plan::layout::Obstacle;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::core::DeserializeGuard;
use kube::{Api, Resource, ResourceExt};
use parking_lot::Mutex;

use super::initial;
use super::job::{self, Details};
use super::observe::{AgentAnswer, ask_agent};
use crate::cluster::apply::{exactly, namespace_of};
use crate::context::Context;
use crate::error::{Error, is_not_found};

/// A name was free so long ago at most when its keyspace is created. That is a round of the agent and two turns of the cluster.
const REPORT_AGE_MAX: Duration = Duration::from_secs(30);
/// An agent that has failed for so long is started again: only a new pod gets a Secret's corrected credentials.
const FAILURE_TIME_MAX: Duration = Duration::from_secs(60);
/// On the Job: a digest of its spec, which cannot be changed.
const ANNOTATION_SPEC: &str = "althing.dev/agent-spec";

/// What is known of one cluster's agent.
#[derive(Clone, Default)]
struct AgentRecord {
    /// The UID of the cluster and the storage that the rest is about.
    subject: (Option<String>, althing_crds::BackupStorage),
    /// With the time at which the location was read.
    report: Option<(Arc<HomeReport>, Instant)>,
    /// Why there is no newer one.
    trouble: Option<String>,
}

/// By `namespace/cluster`.
#[derive(Default)]
pub(crate) struct AgentReports(Mutex<BTreeMap<String, AgentRecord>>);

fn key(cluster: &RaftCluster) -> String {
    format!("{}/{}", namespace_of(cluster), cluster.name_any())
}

impl AgentReports {
    pub(crate) fn forget(&self, key: &str) {
        self.0.lock().remove(key);
    }

    fn record(&self, cluster: &RaftCluster, backup: &ClusterBackup) -> AgentRecord {
        let subject = (cluster.uid(), backup.storage.clone());
        let known = self.0.lock().get(&key(cluster)).cloned();
        known.filter(|known| known.subject == subject).unwrap_or(AgentRecord {
            subject,
            ..AgentRecord::default()
        })
    }

    /// [`Self::name`], for an object that would fill the keyspace.
    pub(crate) fn verdict(&self, cluster: &RaftCluster, keyspace: &str, object: &ObjectMeta) -> Option<NameVerdict> {
        Some(NameVerdict::new(
            cluster,
            keyspace,
            self.name(cluster, keyspace)?,
            object,
        ))
    }

    /// Why that object's restore or import may not begin.
    pub(crate) fn order_obstacle(
        &self,
        cluster: &RaftCluster,
        keyspace: &str,
        object: &ObjectMeta,
    ) -> Option<Obstacle> {
        self.verdict(cluster, keyspace, object)?.order_obstacle()
    }

    /// What a cluster's location says of a keyspace; `None` if it has none.
    pub(crate) fn name(&self, cluster: &RaftCluster, keyspace: &str) -> Option<NameReport> {
        let AgentRecord { report, trouble, .. } = self.record(cluster, location(cluster)?);
        let named = report.map(|(report, read_at)| {
            let standby = report.standbys.get(keyspace).cloned();
            (
                NameReport {
                    standing: report.standing(keyspace),
                    standby,
                },
                read_at,
            )
        });
        // An old report that keeps a keyspace closed does no harm.
        let holds =
            |(named, read_at): &(NameReport, Instant)| named.standby.is_some() || read_at.elapsed() <= REPORT_AGE_MAX;
        Some(named.filter(holds).map_or_else(
            || {
                let log = || format!("see the log of Job {}", names::agent_job(&cluster.name_any()));
                NameReport {
                    standing: NameStanding::Unknown(trouble.unwrap_or_else(log)),
                    standby: None,
                }
            },
            |(named, _)| named,
        ))
    }

    pub(crate) fn standing(&self, cluster: &RaftCluster, keyspace: &str) -> Option<NameStanding> {
        Some(self.name(cluster, keyspace)?.standing)
    }

    /// Whether a closed keyspace of this name waits for nothing but a promotion.
    pub(crate) fn is_standby(&self, cluster: &RaftCluster, keyspace: &str) -> bool {
        let standing = self.standing(cluster, keyspace);
        matches!(
            standing,
            Some(NameStanding::Elsewhere(_) | NameStanding::Leaving(_) | NameStanding::Reserved)
        )
    }
}

/// Kubernetes expands `$(NAME)` in a container's arguments, also to the values of Secrets.
fn literal(text: &str) -> String {
    text.replace('$', "$$")
}

/// The flags that say who a cluster is.
async fn identity(
    context: &Context,
    cluster: &RaftCluster,
    backup: &ClusterBackup,
    id: &str,
) -> Result<Vec<String>, Error> {
    let clusters: Api<DeserializeGuard<RaftCluster>> = Api::namespaced(context.client.clone(), &namespace_of(cluster));
    let listed = clusters.list(&ListParams::default()).await;
    let listed = listed.map_err(Error::kube("list each RaftCluster"))?.items;
    let peers = listed.iter().filter_map(ResourceExt::uid);
    let peers = peers.filter(|uid| Some(uid) != cluster.metadata.uid.as_ref());
    let order = backup
        .promotion
        .as_ref()
        .and_then(|promotion| homes::order(promotion, id));
    let mut flags = vec![
        format!("--cluster-id={id}"),
        format!("--cluster-name={}", cluster.name_any()),
        format!("--cluster-namespace={}", namespace_of(cluster)),
        format!("--object={}", cluster.uid().unwrap_or_default()),
    ];
    flags.extend(peers.map(|uid| format!("--peer={uid}")));
    flags.extend(order.map(|order| format!("--promotion={}", literal(&serde_json::json!(order).to_string()))));
    flags.extend(
        cluster
            .spec
            .restore_from
            .as_ref()
            .map(|_| "--restores-default".to_owned()),
    );
    Ok(flags)
}

/// The Job of this name, which may be a person's.
async fn present_job(jobs: &Api<Job>, cluster: &RaftCluster) -> Result<Option<Job>, Error> {
    let name = names::agent_job(&cluster.name_any());
    jobs.get_opt(&name)
        .await
        .map_err(Error::kube(format!("read Job {name}")))
}

/// Also that of an earlier cluster of the name, or one that was restored without its owner.
fn is_agent(job: &Job) -> bool {
    job.annotations().contains_key(ANNOTATION_SPEC)
}

fn has_failed_for_long(job: &Job, report: &HomeReport) -> bool {
    let is_old = job
        .creation_timestamp()
        .is_some_and(|born| born.0 + FAILURE_TIME_MAX < Timestamp::now());
    is_old && report.failure.is_some() && report.age_seconds.is_none_or(|age| age > FAILURE_TIME_MAX.as_secs())
}

async fn delete(jobs: &Api<Job>, job: &Job) -> Result<(), Error> {
    let how = DeleteParams {
        preconditions: exactly(job.uid()).preconditions,
        ..DeleteParams::background()
    };
    match jobs.delete(&job.name_any(), &how).await {
        Err(error) if !is_not_found(&error) => Err(Error::kube(format!("delete Job {}", job.name_any()))(error)),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Sees to it that the agent runs as declared, and asks it. The inner error says why it has no report.
async fn ask(
    context: &Context,
    cluster: &RaftCluster,
    backup: &ClusterBackup,
) -> Result<Result<HomeReport, String>, Error> {
    let (name, id) = (names::agent_job(&cluster.name_any()), cluster.status.as_ref());
    let id = id.and_then(|status| status.cluster_id.as_deref());
    let Some((id, owner)) = id.zip(cluster.controller_owner_ref(&())) else {
        return Ok(Err("the cluster has no id yet".to_owned()));
    };
    let details = Details {
        storage: backup.storage.clone(),
        pod_template: backup.pod_template.clone().unwrap_or_default(),
        user_secret: backup.user_secret_name.clone(),
        ..Details::default()
    };
    let flags = identity(context, cluster, backup, id).await?;
    let mut wanted = match job::agent_job(owner, flags, &details, cluster, &context.settings) {
        Ok(job) => job,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let spec = digest(&serde_json::json!(wanted.spec).to_string());
    let jobs: Api<Job> = Api::namespaced(context.client.clone(), &namespace_of(cluster));
    let may_act = !cluster.spec.paused && cluster.metadata.deletion_timestamp.is_none();
    match present_job(&jobs, cluster).await? {
        Some(found) if !is_agent(&found) => return Ok(Err(format!("there is another Job {name}; delete it"))),
        Some(found) => {
            if found.annotations().get(ANNOTATION_SPEC) == Some(&spec) {
                match ask_agent(context, &context.admin(&key(cluster)), &found).await? {
                    AgentAnswer::Report(report) => {
                        if may_act && has_failed_for_long(&found, &report) {
                            delete(&jobs, &found).await?;
                        }
                        return Ok(Ok(*report));
                    }
                    AgentAnswer::Silence(why) => return Ok(Err(why)),
                    AgentAnswer::NeedsNewJob => {}
                }
            }
            if may_act {
                delete(&jobs, &found).await?;
            }
        }
        None => {}
    }
    if !may_act {
        return Ok(Err(format!("Job {name} is not started while the cluster is paused")));
    }
    wanted.annotations_mut().insert(ANNOTATION_SPEC.to_owned(), spec);
    let created = jobs.create(&PostParams::default(), &wanted).await;
    created.map_err(Error::kube(format!("create Job {name}")))?;
    Ok(Err(format!("Job {name} is starting")))
}

/// Ends the agent of a cluster that has had a location. It keeps its status until that has succeeded.
async fn end(context: &Context, cluster: &RaftCluster) -> LocationPlan {
    let had_one = cluster.status.as_ref().is_some_and(|status| status.location.is_some());
    let ended = async {
        let jobs: Api<Job> = Api::namespaced(context.client.clone(), &namespace_of(cluster));
        match present_job(&jobs, cluster).await?.filter(is_agent) {
            Some(job) => delete(&jobs, &job).await,
            None => Ok(()),
        }
    };
    context.agents.forget(&key(cluster));
    context
        .metrics
        .standbys
        .set(&namespace_of(cluster), &cluster.name_any(), None);
    let remains = had_one && ended.await.is_err();
    LocationPlan {
        status: remains.then(Default::default),
        ..LocationPlan::default()
    }
}

/// Keeps and asks the cluster's agent.
pub(crate) async fn keep(context: &Context, cluster: &RaftCluster) -> LocationPlan {
    let Some(backup) = location(cluster) else {
        return end(context, cluster).await;
    };
    let (mut record, asked_at) = (context.agents.record(cluster, backup), Instant::now());
    match ask(context, cluster, backup).await {
        Ok(Ok(report)) => {
            record.trouble.clone_from(&report.failure);
            let read_at = report
                .age_seconds
                .and_then(|age| asked_at.checked_sub(Duration::from_secs(age)));
            record.report = read_at.map(|read_at| (Arc::new(report), read_at)).or(record.report);
        }
        Ok(Err(why)) => record.trouble = Some(why),
        Err(error) => record.trouble = Some(error.to_string()),
    }
    let report = record.report.clone().map(|(report, _)| report);
    context.agents.0.lock().insert(key(cluster), record);
    context
        .metrics
        .standbys
        .set(&namespace_of(cluster), &cluster.name_any(), report.as_deref());
    let default = context.agents.name(cluster, names::DEFAULT_KEYSPACE);
    let default = default.expect("invariant: the cluster has a location");
    let exists = cluster.status.as_ref().is_some_and(|status| status.bootstrapped);
    let is_ordered = if exists {
        cluster.spec.restore_from.is_some()
    } else {
        initial::is_ordered(context, cluster).await.unwrap_or(false)
    };
    homes::plan(cluster, report.as_deref(), default, is_ordered)
}
