//! Observes what a backup or restore needs: its cluster, its Job, and for restores the shard map.

use std::net::SocketAddr;
use std::time::Duration;

use althing_admin::client::AdminConnector;
use althing_admin::homes::HomeReport;
use althing_admin::tenants::TenantList;
use althing_admin::transfer::TransferReport;
use althing_crds::{RaftCluster, RaftRestore};
use althing_plan::backup::run::{COMPLETE, JobSeen, Report, RunObserved, Wanted, Work};
use althing_plan::layout::ObservedMap;
use futures::future::join_all;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{ContainerState, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::ListParams;
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;

use super::job::{CONTAINER, STATUS_PORT};
use super::{ATTEMPT_FAILED, Run};
use crate::certificates::now;
use crate::cluster::apply::namespace_of;
use crate::cluster::observe::{Objects, admin_url, leader_url, read};
use crate::context::Context;
use crate::error::Error;
use crate::layout::{cluster_seen, read_tenants};
use crate::ownership::has_owner;
use crate::runtime::installation::is_anothers;

/// The longest message that is taken from a program: Kubernetes' own limit, within which a report names all keyspaces.
const MESSAGE_MAX: usize = 4096;
/// How long a Job may have no pod. Kubernetes makes one within a second or two, and its clock may be another one.
const PODLESS_MAX: Duration = Duration::from_secs(30);
/// How long a pod may take to start. A small image is pulled and a volume attached in less.
const STARTING_MAX: Duration = Duration::from_secs(120);

pub(super) struct ObservedRun {
    /// For the planner.
    pub(super) observed: RunObserved,
    pub(super) cluster: Option<RaftCluster>,
    /// Admin URL of the member that leads the meta group. Only restores ask for it.
    pub(super) leader: Option<String>,
    /// Calls the members.
    pub(super) admin: AdminConnector,
    /// Whether another installation of the operator owns the cluster.
    pub(super) anothers: bool,
    /// What the program has reported.
    pub(super) written: JobOutput,
    /// Read with the shard map.
    pub(super) tenants: Option<TenantList>,
    /// Whether it was declared before a restore of its whole cluster ended.
    pub(super) predates_restore: bool,
}

/// What the program of a Job has said.
#[derive(Default)]
pub(crate) struct JobOutput {
    /// Written when it has done its work; a follower serves it meanwhile.
    pub(crate) report: TransferReport,
    /// The program has ended for good, and its Job has not.
    pub(super) outlives_program: bool,
    /// What the program said when it failed last, while its pod is there.
    pub(super) error: Option<String>,
    /// It follows, and the node of its pod is lost.
    pub(super) is_node_lost: bool,
    /// It follows, and its pod runs, but does not say how far it is.
    is_silent: bool,
}

/// The name of the object's Job.
pub(super) fn job_name<K: Run>(raw: &K) -> String {
    format!("{}-{}", raw.name_any(), K::SUFFIX)
}

/// Fails if the API server does not answer.
pub(super) async fn observe<K: Run>(context: &Context, raw: &K, wanted: &Wanted) -> Result<ObservedRun, Error> {
    let namespace = namespace_of(raw);
    let clusters: Api<RaftCluster> = Api::namespaced(context.client.clone(), &namespace);
    let doing = format!("read RaftCluster {}", wanted.cluster);
    let cluster = clusters.get_opt(&wanted.cluster).await.map_err(Error::kube(doing))?;
    let cluster = cluster.filter(|cluster| raw.bound_to().is_none_or(|uid| cluster.uid().as_deref() == Some(uid)));
    let admin = context.admin(&format!("{namespace}/{}", wanted.cluster));
    let (job, written) = job(context, &admin, &namespace, raw).await?;
    let works = matches!(job, JobSeen::Starting | JobSeen::Running { .. });
    let restores = if wanted.work.loads() && job == JobSeen::Absent {
        restores(context, &namespace, &wanted.cluster).await?
    } else {
        Vec::new()
    };
    let (mut leader, mut layout, mut tenants, mut free_bytes) = (None, ObservedMap::NoLeader, None, None);
    let needs_map = raw.replacement().is_some() || (wanted.work.loads() && !works);
    if let Some(cluster) = cluster.as_ref().filter(|_| needs_map) {
        let objects = read(&context.client, cluster).await?;
        leader = leader_url(&admin, cluster, &objects).await;
        (layout, tenants) = read_tenants(&admin, leader.as_deref(), Some(&wanted.keyspace)).await;
        if wanted.work == Work::RestoreTest && job == JobSeen::Absent {
            free_bytes = least_free(&admin, &objects).await;
        }
    }
    Ok(ObservedRun {
        observed: RunObserved {
            cluster: cluster.as_ref().map(cluster_seen),
            job,
            layout,
            ahead: ahead(&restores, raw, wanted),
            finalizer: raw.finalizer(),
            free_bytes,
            location: cluster
                .as_ref()
                .filter(|_| wanted.work == Work::Restore && raw.replacement().is_none())
                .and_then(|cluster| context.agents.order_obstacle(cluster, &wanted.keyspace, raw.meta())),
            awaits_upgrade: tenants.as_ref().is_some_and(|list| !list.is_closed_by_default()),
        },
        tenants,
        predates_restore: cluster
            .as_ref()
            .is_some_and(|cluster| predates_restore(&restores, raw, cluster)),
        anothers: cluster.as_ref().is_some_and(|cluster| is_anothers(context, cluster)),
        cluster,
        leader,
        admin,
        written,
    })
}

/// The free bytes of the fullest volume, among the members that answer.
async fn least_free(admin: &AdminConnector, objects: &Objects) -> Option<u64> {
    let urls: Vec<String> = objects.pods.values().filter_map(admin_url).collect();
    let asked = urls.into_iter().map(|url| async move {
        let status = admin.at(&url).status().await.ok()?;
        Some(status.storage.free_bytes)
    });
    join_all(asked).await.into_iter().flatten().min()
}

async fn restores(context: &Context, namespace: &str, cluster: &str) -> Result<Vec<RaftRestore>, Error> {
    let restores: Api<RaftRestore> = Api::namespaced(context.client.clone(), namespace);
    let listed = restores.list(&ListParams::default()).await;
    let listed = listed.map_err(Error::kube("list each RaftRestore"))?.items.into_iter();
    Ok(listed
        .filter(|restore| restore.spec.cluster_ref.name == cluster)
        .collect())
}

/// The earlier restore of the same keyspace that has not ended, or a deleted test that is still to drop it. Rollbacks come last.
fn ahead<K: Run>(restores: &[RaftRestore], raw: &K, wanted: &Wanted) -> Option<String> {
    let own = (raw.replacement().is_some(), raw.creation_timestamp(), raw.name_any());
    let is_ahead = |other: &&RaftRestore| {
        let overlaps = other.spec.target() == wanted.keyspace || other.spec.is_of_all() || raw.details().all_keyspaces;
        overlaps
            && other.is_open()
            && (
                other.replacement().is_some(),
                other.creation_timestamp(),
                other.name_any(),
            ) < own
    };
    restores.iter().find(is_ahead).map(ResourceExt::name_any)
}

fn predates_restore<K: Run>(restores: &[RaftRestore], raw: &K, cluster: &RaftCluster) -> bool {
    restores.iter().any(|restore| {
        let Some(status) = &restore.status else { return false };
        // The cluster's own restore fails if one tenant does, and has filled the others.
        let has_filled = status.phase.as_deref() == Some(COMPLETE)
            || has_owner(restore.owner_references(), cluster.uid().as_deref());
        restore.spec.is_of_all() && has_filled && raw.creation_timestamp() < status.ended_at
    })
}

/// Asks a follower or an agent. A NetworkPolicy may prevent that.
async fn progress<T: DeserializeOwned>(admin: &AdminConnector, pods: &[Pod]) -> Option<T> {
    // One that is being deleted may be on a lost node, beside its successor.
    let present = pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none());
    let mut statuses = present.filter_map(|pod| pod.status.as_ref());
    let running = statuses.find(|status| status.phase.as_deref() == Some("Running"))?;
    let address = SocketAddr::new(running.pod_ip.as_ref()?.parse().ok()?, STATUS_PORT);
    admin.at(&format!("http://{address}")).get("/").await.ok()
}

async fn pods_of(context: &Context, job: &Job) -> Result<Vec<Pod>, Error> {
    let (pods, name): (Api<Pod>, _) = (
        Api::namespaced(context.client.clone(), &namespace_of(job)),
        job.name_any(),
    );
    let selected = ListParams::default().labels(&format!("batch.kubernetes.io/job-name={name}"));
    let pods = pods.list(&selected).await;
    let mut pods = pods.map_err(Error::kube(format!("list the pods of Job {name}")))?.items;
    // An earlier Job of this name may have left its own.
    pods.retain(|pod| {
        pod.owner_references()
            .iter()
            .all(|owner| Some(&owner.uid) == job.metadata.uid.as_ref())
    });
    Ok(pods)
}

/// What has come of asking an agent.
pub(super) enum AgentAnswer {
    Report(Box<HomeReport>),
    /// Why there is none.
    Silence(String),
    /// Its Job has ended, or its node is lost.
    NeedsNewJob,
}

pub(super) async fn ask_agent(context: &Context, admin: &AdminConnector, job: &Job) -> Result<AgentAnswer, Error> {
    let pods = pods_of(context, job).await?;
    if end(job).is_some() || pods.iter().any(|pod| lost_node(pod).is_some()) {
        return Ok(AgentAnswer::NeedsNewJob);
    }
    if let Some(report) = progress(admin, &pods).await {
        return Ok(AgentAnswer::Report(report));
    }
    let trouble = last_words(&pods).as_deref().map(last_error);
    let trouble = trouble
        .or_else(|| hindrance(&pods))
        .or_else(|| stalled(&pods, now()))
        .or_else(|| podless(job, now()).filter(|_| pods.is_empty()));
    Ok(AgentAnswer::Silence(trouble.unwrap_or_else(|| {
        format!(
            "the pod of Job {} does not answer on port {STATUS_PORT} yet",
            job.name_any()
        )
    })))
}

/// The object's Job, and its report.
pub(super) async fn job<K: Run>(
    context: &Context,
    admin: &AdminConnector,
    namespace: &str,
    raw: &K,
) -> Result<(JobSeen, JobOutput), Error> {
    let name = job_name(raw);
    let jobs: Api<Job> = Api::namespaced(context.client.clone(), namespace);
    let job = jobs.get_opt(&name).await;
    let job = job.map_err(Error::kube(format!("read Job {name}")))?;
    let uid = raw.uid();
    let is_ours = |job: &Job| has_owner(job.owner_references(), uid.as_deref());
    let Some(job) = job.filter(is_ours) else {
        return Ok((JobSeen::Absent, JobOutput::default()));
    };
    let follower = (raw.wanted().work == Work::Follow).then_some(admin);
    let (seen, output) = job_state(
        context,
        &job,
        follower,
        failed_attempt(raw).or_else(|| last_trouble(raw)),
    )
    .await?;
    if output.is_silent && raw.has_followed() {
        let trouble = format!("the pod of Job {name} no longer answers on port {STATUS_PORT}; its node may be lost");
        return Ok((JobSeen::Running { trouble: Some(trouble) }, output));
    }
    Ok((seen, output))
}

/// How a Job is, and its report. `follower` asks one that serves its progress.
pub(crate) async fn job_state(
    context: &Context,
    job: &Job,
    follower: Option<&AdminConnector>,
    last_trouble: Option<String>,
) -> Result<(JobSeen, JobOutput), Error> {
    let is_ready = job.status.as_ref().and_then(|status| status.ready).unwrap_or_default() > 0;
    let end = end(job);
    let works = is_ready && end.is_none();
    if works && follower.is_none() {
        return Ok((JobSeen::Running { trouble: None }, JobOutput::default()));
    }
    let pods = pods_of(context, job).await?;
    if let Some(admin) = follower.filter(|_| works) {
        let report: Option<TransferReport> = progress(admin, &pods).await;
        let output = JobOutput {
            is_silent: report.is_none(),
            report: report.unwrap_or_default(),
            ..JobOutput::default()
        };
        let trouble = output.report.failure.clone();
        return Ok((JobSeen::Running { trouble }, output));
    }
    if follower.is_some()
        && end.is_none()
        && let Some(node) = pods.iter().find_map(lost_node)
    {
        let trouble = Some(format!("node {node} is lost, so its Job begins anew on another"));
        let output = JobOutput {
            is_node_lost: true,
            ..JobOutput::default()
        };
        return Ok((JobSeen::Running { trouble }, output));
    }
    let said = last_words(&pods);
    let written = parse(said.as_deref());
    let said = written.failure.clone().or_else(|| said.as_deref().map(last_error));
    let error = said.clone().filter(|_| !has_succeeded(&pods));
    let is_held_by_sidecar = end.is_none() && follower.is_none() && pods.iter().any(outlives_program);
    let has_ended = is_held_by_sidecar || (end.is_none() && written.is_final == Some(true));
    let seen = match end {
        None if is_held_by_sidecar && has_succeeded(&pods) => JobSeen::Succeeded(report(&written)),
        // Kubernetes completes the Job a moment later. The last words are the report, and no trouble.
        None if has_succeeded(&pods) => JobSeen::Running { trouble: None },
        None if has_ended => JobSeen::Failed {
            message: said.unwrap_or_default(),
        },
        None => {
            let trouble = said
                .or_else(|| hindrance(&pods))
                .or_else(|| stalled(&pods, now()))
                .or_else(|| podless(job, now()).filter(|_| pods.is_empty()));
            match trouble {
                Some(_) => JobSeen::Running { trouble },
                None => JobSeen::Starting,
            }
        }
        Some(End::Complete) => JobSeen::Succeeded(report(&written)),
        Some(End::Failed(why)) => JobSeen::Failed {
            message: said.or(last_trouble).unwrap_or(why),
        },
    };
    Ok((
        seen,
        JobOutput {
            report: written,
            outlives_program: has_ended,
            error,
            ..JobOutput::default()
        },
    ))
}

/// The cause of the last try that failed. Kubernetes deletes the pods of some Jobs when these have failed.
fn failed_attempt<K: Run>(raw: &K) -> Option<String> {
    let mut conditions = raw.run_status()?.conditions.iter();
    Some(
        conditions
            .find(|condition| condition.type_ == ATTEMPT_FAILED)?
            .message
            .clone(),
    )
}

/// What kept the Job from working until now.
pub(super) fn last_trouble<K: Run>(raw: &K) -> Option<String> {
    let mut conditions = raw.run_status()?.conditions.iter();
    let trouble = conditions.find(|condition| condition.type_ == "Degraded" && condition.status == "True");
    trouble.map(|condition| condition.message.clone())
}

enum End {
    Complete,
    /// With Kubernetes' reason.
    Failed(String),
}

fn end(job: &Job) -> Option<End> {
    let conditions = job.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let mut holds = conditions.filter(|condition| condition.status == "True");
    holds.find_map(|condition| match condition.type_.as_str() {
        "Complete" => Some(End::Complete),
        "Failed" => Some(End::Failed(condition.message.clone().unwrap_or_default())),
        _ => None,
    })
}

fn states(pods: &[Pod]) -> impl Iterator<Item = &ContainerState> {
    let statuses = pods.iter().filter_map(|pod| pod.status.as_ref());
    let containers = statuses.flat_map(|status| status.container_statuses.iter().flatten());
    let ours = containers.filter(|container| container.name == CONTAINER);
    ours.flat_map(|container| container.last_state.iter().chain(&container.state))
}

/// Whether the program has ended, and is not started again, while an injected container keeps its pod from ending.
fn outlives_program(pod: &Pod) -> bool {
    let is_restarted = pod.spec.as_ref().and_then(|spec| spec.restart_policy.as_deref()) == Some("OnFailure");
    let containers = pod
        .status
        .iter()
        .flat_map(|status| status.container_statuses.iter().flatten());
    let (mut has_ended, mut has_sidecar) = (false, false);
    for container in containers {
        let ended = container.state.as_ref().and_then(|state| state.terminated.as_ref());
        if container.name == CONTAINER {
            has_ended = ended.is_some_and(|ended| ended.exit_code == 0 || !is_restarted);
        } else {
            has_sidecar |= ended.is_none();
        }
    }
    // One that is being deleted, as by a drain, gets a successor.
    has_ended && has_sidecar && pod.metadata.deletion_timestamp.is_none()
}

/// The pod's node, if that is lost. Kubernetes then marks the pod as not ready, and no kubelet says the same of its containers.
fn lost_node(pod: &Pod) -> Option<&str> {
    let (spec, conditions) = (pod.spec.as_ref()?, pod.status.as_ref()?.conditions.as_ref()?);
    let has = |kind: &str, status: &str| conditions.iter().any(|one| one.type_ == kind && one.status == status);
    let is_gated = spec.readiness_gates.as_ref().is_some_and(|gates| !gates.is_empty());
    let is_lost = has("ContainersReady", "True") && has("Ready", "False") && !is_gated;
    spec.node_name.as_deref().filter(|_| is_lost)
}

/// Whether the program has ended well in one of its tries.
fn has_succeeded(pods: &[Pod]) -> bool {
    let mut ended = states(pods).filter_map(|state| state.terminated.as_ref());
    ended.any(|ended| ended.exit_code == 0)
}

/// What the program wrote last, in any of its tries.
fn last_words(pods: &[Pod]) -> Option<String> {
    let ended = states(pods).filter_map(|state| state.terminated.as_ref());
    let last = ended.max_by_key(|ended| ended.finished_at.clone())?;
    let words = last.message.as_deref().unwrap_or_default().trim();
    let start = words.len().saturating_sub(MESSAGE_MAX);
    let start = (start..=words.len()).find(|start| words.is_char_boundary(*start))?;
    let words = words[start..].to_owned();
    Some(if words.is_empty() {
        format!("the program ended with code {} and said nothing", last.exit_code)
    } else {
        words
    })
}

/// The last line of a log, with its indented advice. Without a report Kubernetes keeps the log's tail, which begins anywhere.
fn last_error(log: &str) -> String {
    let mut starts = log.rmatch_indices('\n').map(|(at, _)| at + 1);
    let start = starts.find(|start| !log[*start..].starts_with(char::is_whitespace));
    log[start.unwrap_or_default()..].to_owned()
}

/// Why a pod does not start: no node has room, or there is no image or Secret.
fn hindrance(pods: &[Pod]) -> Option<String> {
    let waiting = states(pods).find_map(|state| state.waiting.as_ref());
    let waiting = waiting.filter(|waiting| !STARTING.contains(&waiting.reason.as_deref().unwrap_or_default()));
    let waiting = waiting.and_then(|waiting| waiting.message.clone().or_else(|| waiting.reason.clone()));
    let statuses = pods.iter().filter_map(|pod| pod.status.as_ref());
    let mut conditions = statuses.flat_map(|status| status.conditions.iter().flatten());
    let unscheduled = || {
        let found = conditions.find(|condition| condition.type_ == "PodScheduled" && condition.status == "False");
        found.and_then(|condition| condition.message.clone())
    };
    waiting.or_else(unscheduled)
}

/// Names a pod that has been starting for too long. Kubernetes tells of volumes that it cannot mount in events only.
fn stalled(pods: &[Pod], now: Duration) -> Option<String> {
    let is_stalled = |pod: &&Pod| {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        phase == Some("Pending") && is_older(pod.meta(), STARTING_MAX, now)
    };
    let name = pods.iter().find(is_stalled)?.name_any();
    Some(format!(
        "pod {name} does not start: `kubectl describe pod {name}` says why, such as a Secret that is missing, or a \
         volume that another node uses"
    ))
}

fn is_older(object: &ObjectMeta, age: Duration, now: Duration) -> bool {
    let born = object.creation_timestamp.as_ref();
    let born = born.and_then(|born| u64::try_from(born.0.as_second()).ok());
    born.is_some_and(|born| Duration::from_secs(born) + age < now)
}

/// Why a Job without pods has none. Kubernetes tells of refused pods in events only.
fn podless(job: &Job, now: Duration) -> Option<String> {
    let name = job.name_any();
    if job.spec.as_ref().and_then(|spec| spec.suspend) == Some(true) {
        return Some(format!(
            "Job {name} is suspended, and works when its spec.suspend is false"
        ));
    }
    is_older(job.meta(), PODLESS_MAX, now).then(|| {
        format!(
            "Job {name} has no pod. Kubernetes replaces a lost one after a pause; otherwise `kubectl describe job {name}` says \
             what refuses it, such as a quota or a policy"
        )
    })
}

/// Reasons of containers that are about to start.
const STARTING: [&str; 2] = ["ContainerCreating", "PodInitializing"];

/// Without a report the work is done all the same.
fn parse(said: Option<&str>) -> TransferReport {
    said.and_then(TransferReport::from_message).unwrap_or_default()
}

fn report(written: &TransferReport) -> Report {
    Report {
        revision: written.restored.or(written.revision),
        changes: written.changes.map(u64::cast_signed),
        bytes: written.bytes.map(u64::cast_signed),
        users_missing: written.users_missing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn pods(states: &[Value]) -> Vec<Pod> {
        let pod = |state: &Value| {
            let container = json!({"name": "althing", "image": "x", "imageID": "x", "ready": false, "restartCount": 0, "state": state});
            serde_json::from_value(json!({"status": {"containerStatuses": [container]}})).expect("a pod")
        };
        states.iter().map(pod).collect()
    }

    #[test]
    fn the_newest_words_of_a_program_are_told() {
        let ended =
            |at: &str, message: &str| json!({"terminated": {"exitCode": 1, "finishedAt": at, "message": message}});
        let both = [
            ended("2026-01-01T00:02:00Z", "no such bucket\n"),
            ended("2026-01-01T00:01:00Z", "no route"),
        ];
        assert_eq!(last_words(&pods(&both)).as_deref(), Some("no such bucket"));
        let long = ended("2026-01-01T00:02:00Z", &"é".repeat(5000));
        assert!(last_words(&pods(&[long])).is_some_and(|words| words.len() <= MESSAGE_MAX));
        let silent = json!({"terminated": {"exitCode": 137}});
        assert!(last_words(&pods(&[silent])).is_some_and(|words| words.contains("137")));
    }

    #[test]
    fn a_program_that_has_ended_well_is_told_from_one_that_has_failed() {
        let ended = |code: i32| json!({"terminated": {"exitCode": code}});
        assert!(has_succeeded(&pods(&[ended(1), ended(0)])));
        assert!(!has_succeeded(&pods(&[ended(1), json!({"running": {}})])));
    }

    #[test]
    fn a_failure_without_a_report_is_not_told_from_the_middle_of_the_log() {
        assert_eq!(
            last_error("762560 bytes\nsaved blue\nno such bucket\n  create it"),
            "no such bucket\n  create it"
        );
        assert_eq!(last_error("no route"), "no route");
    }

    #[test]
    fn a_pod_that_cannot_start_says_why() {
        let pulls = json!({"waiting": {"reason": "ImagePullBackOff", "message": "not found"}});
        assert_eq!(hindrance(&pods(&[pulls])).as_deref(), Some("not found"));
        let starts = json!({"waiting": {"reason": "ContainerCreating"}});
        assert_eq!(hindrance(&pods(&[starts])), None);
    }

    #[test]
    fn a_job_whose_pods_are_refused_does_not_count_as_working() {
        let job = |spec: Value| -> Job {
            let metadata = json!({"name": "now-backup", "creationTimestamp": "1970-01-01T00:01:00Z"});
            serde_json::from_value(json!({"metadata": metadata, "spec": spec})).expect("a Job")
        };
        let template = json!({"spec": {"containers": []}});
        let refused = job(json!({"template": template}));
        assert_eq!(podless(&refused, Duration::from_secs(70)), None, "it is new");
        assert!(podless(&refused, Duration::from_secs(100)).is_some_and(|why| why.contains("describe job now-backup")));
        let suspended = job(json!({"template": template, "suspend": true}));
        assert!(podless(&suspended, Duration::from_secs(70)).is_some_and(|why| why.contains("suspended")));
    }

    #[test]
    fn a_report_is_read_as_far_as_it_is_known() {
        let report = |said| report(&parse(said));
        let written = report(Some(r#"{"revision": 7, "changes": 3, "later": true}"#));
        assert_eq!(
            (written.revision, written.changes, written.bytes),
            (Some(7), Some(3), None)
        );
        assert!(report(Some(r#"{"usersMissing": true}"#)).users_missing);
        assert_eq!(report(Some("done")), Report::default());
        assert_eq!(parse(Some(r#"{"packedKeyspaceIds": "ab1a"}"#)).keyspace_ids, [0, 1, 11]);
    }
}
