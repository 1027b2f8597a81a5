//! Stands in for Kubernetes' controllers of volumes and Jobs, and for its garbage collector.

use std::collections::BTreeMap;
use std::time::Instant;

use serde_json::{Value, json};

use super::api::{Api, Object, is_ready, items, manifest, name, text, uid};
use super::kubelet::{backoff, timestamp};

const FOREGROUND: &str = "foregroundDeletion";

fn owners(object: &Value) -> &[Value] {
    items(&object["metadata"]["ownerReferences"])
}

pub(crate) fn is_owned_by(object: &Value, owner: &Value) -> bool {
    owners(object).iter().any(|one| one["uid"] == uid(owner))
}

fn is_deleted(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

fn awaits_dependents(object: &Value) -> bool {
    items(&object["metadata"]["finalizers"])
        .iter()
        .any(|one| one == FOREGROUND)
}

pub(super) fn bind_claims(api: &Api) {
    for claim in api.list("PersistentVolumeClaim") {
        if claim["status"]["phase"] != "Bound" {
            api.patch_status(
                &claim,
                &json!({"phase": "Bound", "capacity": claim["spec"]["resources"]["requests"]}),
            );
        }
    }
}

pub(super) fn collect_garbage(api: &Api) {
    let all = api.all();
    let is_garbage = |object: &Value, get: &dyn Fn(&str, &str) -> Option<Object>| {
        let is_gone = |owner: &Value| {
            let found = get(text(&owner["kind"]), text(&owner["name"]));
            found.is_none_or(|found| owner["uid"] != uid(&found) || awaits_dependents(&found))
        };
        !owners(object).is_empty() && owners(object).iter().all(is_gone) && !is_deleted(object)
    };
    let uncached = |kind: &str, name: &str| api.get_uncached(kind, name).map(Object::new);
    for object in &all {
        if is_garbage(object, &|kind, name| api.get(kind, name))
            && uncached(text(&object["kind"]), name(object)).is_some_and(|fresh| is_garbage(&fresh, &uncached))
        {
            api.delete(object);
        }
        if awaits_dependents(object) && !all.iter().any(|other| is_owned_by(other, object)) {
            let mut finalizers = items(&object["metadata"]["finalizers"]).to_vec();
            finalizers.retain(|one| one != FOREGROUND);
            let version = &object["metadata"]["resourceVersion"];
            api.patch(
                object,
                json!({"metadata": {"finalizers": finalizers, "resourceVersion": version}}),
            );
        }
    }
}

#[derive(Default)]
pub(super) struct Jobs {
    /// When each pod is to be created, by its name.
    due: BTreeMap<String, Instant>,
}

impl Jobs {
    pub(super) fn reconcile(&mut self, api: &Api) {
        for job in api.list("Job") {
            if !job["status"]["conditions"].is_null() || is_deleted(&job) {
                continue;
            }
            let mut pods = api.list("Pod");
            pods.retain(|pod| is_owned_by(pod, &job));
            let in_phase = |phase: &str| pods.iter().filter(|pod| pod["status"]["phase"] == phase).count();
            let restarts = |pod: &Object| pod["status"]["containerStatuses"][0]["restartCount"].as_u64();
            let failures = in_phase("Failed") as u64 + pods.iter().filter_map(restarts).sum::<u64>();
            let ready = pods.iter().filter(|pod| is_ready(pod)).count();
            if in_phase("Succeeded") > 0 {
                end(api, &job, ["SuccessCriteriaMet", "Complete"], timestamp().into());
            } else if Some(failures) > job["spec"]["backoffLimit"].as_u64() {
                pods.iter()
                    .filter(|pod| pod["status"]["phase"] != "Failed")
                    .for_each(|pod| api.delete(pod));
                end(api, &job, ["FailureTarget", "Failed"], Value::Null);
            } else if job["status"]["ready"] != ready {
                let started = &job["metadata"]["creationTimestamp"];
                api.patch_status(&job, &json!({"active": 1, "ready": ready, "startTime": started}));
            } else if in_phase("Failed") == pods.len() {
                self.create_pod(api, &job, failures);
            }
        }
    }

    fn create_pod(&mut self, api: &Api, job: &Value, failures: u64) {
        let pod = format!("{}-{}-{failures}", name(job), &uid(job)[..5]);
        let due = self
            .due
            .entry(pod.clone())
            .or_insert(Instant::now() + backoff(failures));
        if *due <= Instant::now() {
            let template = &job["spec"]["template"];
            let mut pod = manifest("Pod", &pod, template["spec"].clone());
            pod["metadata"]["labels"] = template["metadata"]["labels"].clone();
            pod["metadata"]["ownerReferences"] =
                json!([{"apiVersion": "batch/v1", "kind": "Job", "name": name(job), "uid": uid(job)}]);
            api.create(&pod);
        }
    }
}

fn end(api: &Api, job: &Value, conditions: [&str; 2], completed: Value) {
    // An end cannot be written twice, and the cache may lack the first.
    if api
        .get_uncached("Job", name(job))
        .is_some_and(|job| job["status"]["conditions"].is_null())
    {
        let conditions = conditions.map(|kind| json!({"type": kind, "status": "True"}));
        api.patch_status(
            job,
            &json!({"active": 0, "ready": 0, "conditions": conditions, "completionTime": completed}),
        );
    }
}
