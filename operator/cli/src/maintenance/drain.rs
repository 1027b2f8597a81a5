//! `althing drain-check`: whether `kubectl drain` would go through now, by the rules of the API server for evictions.

use std::collections::BTreeMap;

use althing_crds::{MemberStatus, RaftCluster, names};
use k8s_openapi::api::core::v1::{Node, PersistentVolume, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{Api, ListParams};
use kube::core::{Selector, SelectorExt};
use kube::{Resource, ResourceExt};
use serde::Serialize;
use serde_json::json;

use super::args::DrainCheck;
use super::drain_notes::{self, DisruptionReports};
use super::volume_affinity;
use crate::args::Output;
use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::show::print;
use crate::view::objects::rendered;

/// The kubelet's annotation on pods that it has from a file: only the file ends them.
const STATIC: &str = "kubernetes.io/config.mirror";

/// A pod that a drain does not evict now.
#[derive(Serialize, Clone, PartialEq, Eq, Debug)]
struct Held {
    /// `namespace/name`.
    pod: String,
    why: String,
    /// What a person can do.
    next: String,
}

/// What a drain would do now.
#[derive(Serialize, Clone, PartialEq, Eq, Debug)]
struct Drain {
    node: String,
    /// The command, with the flags that the node's pods need.
    command: String,
    /// Pods that would go, `namespace/name`.
    evicted: Vec<String>,
    /// Those of them whose volumes no other node reaches.
    stranded: Vec<String>,
    held: Vec<Held>,
    /// Whether one of those would be evicted nevertheless, with data that no other member has.
    #[serde(rename = "losesData")]
    loses_data: bool,
    /// What clients would notice.
    notes: Vec<String>,
}

/// What a budget allows after the evictions so far.
struct Allowance {
    /// Pods that may still go.
    left: i32,
    /// Evicted pods that come back on other nodes, and so make room for the next ones.
    returning: i32,
}

pub(super) fn full_name(object: &impl ResourceExt) -> String {
    format!("{}/{}", object.namespace().unwrap_or_default(), object.name_any())
}

/// The controller of a pod: it makes another one.
fn controller(pod: &Pod) -> Option<&str> {
    let mut owners = pod.owner_references().iter();
    let owner = owners.find(|owner| owner.controller == Some(true));
    owner.map(|owner| owner.kind.as_str())
}

/// Whether a drain evicts the pod. It leaves those of DaemonSets and of files, and the kubelet ends the others already.
fn is_evicted(pod: &Pod) -> bool {
    pod.meta().deletion_timestamp.is_none()
        && controller(pod) != Some("DaemonSet")
        && !pod.annotations().contains_key(STATIC)
}

fn phase(pod: &Pod) -> &str {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    phase.unwrap_or_default()
}

pub(super) fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Whether a budget counts this pod.
fn counts(budget: &PodDisruptionBudget, pod: &Pod) -> bool {
    let selector = budget.spec.as_ref().and_then(|spec| spec.selector.clone());
    let selector = selector.and_then(|selector| Selector::try_from(selector).ok());
    budget.namespace() == pod.namespace() && selector.is_some_and(|selector| selector.matches(pod.labels()))
}

/// The cluster whose member a pod is.
fn cluster_of<'a>(pod: &Pod, clusters: &'a [RaftCluster]) -> Option<&'a RaftCluster> {
    let is_ours = |cluster: &&RaftCluster| {
        let selector = names::selector(&cluster.name_any());
        cluster.namespace() == pod.namespace()
            && selector
                .iter()
                .all(|(label, value)| pod.labels().get(label) == Some(value))
    };
    clusters.iter().find(is_ours)
}

/// Judges a drain. `pinned` has the claim of each pod that cannot run elsewhere. Pure.
fn judge(
    node: &str,
    pods: &[Pod],
    budgets: &[PodDisruptionBudget],
    clusters: &[RaftCluster],
    pinned: &BTreeMap<String, String>,
    reports: &DisruptionReports,
) -> Drain {
    let mut drain = Drain {
        node: node.to_owned(),
        command: command(node, pods),
        evicted: Vec::new(),
        stranded: Vec::new(),
        held: Vec::new(),
        loses_data: false,
        notes: Vec::new(),
    };
    let mut spare: BTreeMap<String, Allowance> = BTreeMap::new();
    for pod in pods.iter().filter(|pod| is_evicted(pod)) {
        let counting: Vec<&PodDisruptionBudget> = budgets.iter().filter(|budget| counts(budget, pod)).collect();
        let cluster = cluster_of(pod, clusters);
        let is_pinned = pinned.contains_key(&full_name(pod));
        let report = reports.get(&full_name(pod));
        let refused = refusal(pod, &counting, cluster, is_pinned, &mut spare);
        let loss = report
            .zip(cluster)
            .and_then(|(report, cluster)| drain_notes::loss(report, cluster));
        // The budget follows the deletion of a claim a moment later, and the API server does not ask it about a pending pod.
        drain.loses_data |= loss.is_some() && refused.is_none();
        match loss.or(refused) {
            Some((why, next)) => drain.held.push(Held {
                pod: full_name(pod),
                why,
                next,
            }),
            None => {
                drain.evicted.push(full_name(pod));
                drain.stranded.extend(is_pinned.then(|| full_name(pod)));
            }
        }
        drain.notes.extend(drain_notes::notes(pod, is_pinned, cluster, report));
    }
    drain
}

/// The command with the flags without which kubectl refuses to begin.
fn command(node: &str, pods: &[Pod]) -> String {
    let mut command = format!("kubectl drain {node}");
    if pods.iter().any(|pod| controller(pod) == Some("DaemonSet")) {
        command += " --ignore-daemonsets";
    }
    let mut volumes = pods
        .iter()
        .filter(|pod| is_evicted(pod))
        .flat_map(|pod| pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten()));
    if volumes.any(|volume| volume.empty_dir.is_some()) {
        command += " --delete-emptydir-data";
    }
    command
}

/// Why a pod is not evicted now, and what to do; `None` if it is.
fn refusal(
    pod: &Pod,
    budgets: &[&PodDisruptionBudget],
    cluster: Option<&RaftCluster>,
    is_pinned: bool,
    spare: &mut BTreeMap<String, Allowance>,
) -> Option<(String, String)> {
    let has_ended = matches!(phase(pod), "Succeeded" | "Failed");
    if controller(pod).is_none() && !has_ended {
        let why = "no controller would make it again, so kubectl refuses".to_owned();
        return Some((why, "delete it, or drain with --force, which loses it".to_owned()));
    }
    // The API server asks no budget about pods that do not run.
    if has_ended || phase(pod) == "Pending" {
        return None;
    }
    let budget = match budgets {
        [] => return None,
        [budget] => budget,
        several => {
            let names: Vec<String> = several.iter().map(|budget| budget.name_any()).collect();
            let why = format!(
                "several budgets count it, which the API server refuses: {}",
                names.join(", ")
            );
            return Some((why, "delete one of them, or change its selector".to_owned()));
        }
    };
    let status = budget.status.clone().unwrap_or_default();
    let allowed = status.disruptions_allowed.unwrap_or_default();
    let healthy = status.current_healthy.unwrap_or_default();
    let needed = status.desired_healthy.unwrap_or_default();
    if !is_ready(pod) {
        let policy = budget
            .spec
            .as_ref()
            .and_then(|spec| spec.unhealthy_pod_eviction_policy.as_deref());
        if (needed > 0 && healthy >= needed) || policy == Some("AlwaysAllow") {
            return None;
        }
    }
    let allowance = spare.entry(full_name(*budget)).or_insert(Allowance {
        left: allowed,
        returning: 0,
    });
    if allowance.left > 0 {
        allowance.left -= 1;
        allowance.returning += i32::from(!is_pinned);
        return None;
    }
    let name = budget.name_any();
    if allowed > 0 {
        let why = format!("budget {name} lets only {allowed} go at a time");
        let next = if allowance.returning > 0 {
            allowance.returning -= i32::from(is_pinned);
            "nothing: the drain waits until the others run on other nodes, and goes on"
        } else {
            "the drain does not end by itself: the pods that go first cannot run on another node"
        };
        return Some((why, next.to_owned()));
    }
    let why = format!("budget {name} lets none go: {healthy} of its pods are ready, and {needed} must be");
    let namespace = pod.namespace().unwrap_or_default();
    Some(match cluster {
        Some(cluster) => of_member(why, cluster, &pod.name_any(), &namespace),
        None => (
            why,
            format!("see what is wrong: kubectl describe pdb {name} -n {namespace}"),
        ),
    })
}

/// Names the members that hold the drain.
fn of_member(why: String, cluster: &RaftCluster, own: &str, namespace: &str) -> (String, String) {
    let members = cluster.status.iter().flat_map(|status| &status.members);
    let missing: Vec<&MemberStatus> = members
        .filter(|member| {
            member.name != own && !(member.ready && ["Leader", "Voter", "NonVoter"].contains(&member.role.as_str()))
        })
        .collect();
    let more = format!("`althing why {} -n {namespace}` says how far it is", cluster.name_any());
    if missing.is_empty() {
        return (why, format!("wait until every shard can do without {own}; {more}"));
    }
    let told: Vec<String> = missing
        .iter()
        .map(|member| match member.reason.as_str() {
            "" => format!("{} has no vote yet", member.name),
            reason => format!("{}: {reason}", member.name),
        })
        .collect();
    let names: Vec<&str> = missing.iter().map(|member| member.name.as_str()).collect();
    let next = format!("{} must serve first; {more}", names.join(" and "));
    (format!("{why} ({})", told.join("; ")), next)
}

/// The text for people: that it goes through, or what holds it.
fn told(drain: &Drain) -> Result<String, String> {
    let command = &drain.command;
    let notes = drain.notes.iter().map(|note| format!("  {note}\n"));
    if drain.held.is_empty() {
        let pods = drain.evicted.len() - drain.stranded.len();
        let plural = if pods == 1 { "" } else { "s" };
        let text = format!("`{command}` would go through now: {pods} pod{plural} would move\n");
        return Ok(text + &notes.collect::<String>());
    }
    let held = drain
        .held
        .iter()
        .map(|held| format!("\n  {}: {}\n    {}", held.pod, held.why, held.next));
    let notes = drain.notes.iter().map(|note| format!("\n  {note}"));
    let outcome = if drain.loses_data {
        "may lose data now: do not run it"
    } else {
        "would wait now"
    };
    Err(format!(
        "`{command}` {outcome}{}",
        held.chain(notes).collect::<String>()
    ))
}

pub(super) async fn run(args: &DrainCheck, kubernetes: &Kubernetes) -> Result<(), Error> {
    let nodes: Api<Node> = Api::all(kubernetes.client());
    let node = nodes.get_opt(&args.node).await;
    if node
        .map_err(|error| kubernetes.failed("cannot read the node", error))?
        .is_none()
    {
        return Err(Error::Maintenance(format!(
            "there is no node {} {}\n  `kubectl get nodes` lists them",
            args.node,
            kubernetes.place()
        )));
    }
    let here = ListParams::default().fields(&format!("spec.nodeName={}", args.node));
    let everything = ListParams::default();
    let pods: Api<Pod> = Api::all(kubernetes.client());
    let budgets: Api<PodDisruptionBudget> = Api::all(kubernetes.client());
    let (pods, budgets, objects) = tokio::join!(pods.list(&here), budgets.list(&everything), kubernetes.objects(true));
    let pods = pods.map_err(|error| kubernetes.failed("cannot list pods of all namespaces", error))?;
    let budgets = budgets.map_err(|error| kubernetes.failed("cannot list poddisruptionbudgets", error))?;
    let mut pinned = Ok(BTreeMap::new());
    if pods.iter().flat_map(volume_affinity::claims).next().is_some() {
        let volumes: Api<PersistentVolume> = Api::all(kubernetes.client());
        pinned = tokio::try_join!(volumes.list(&everything), nodes.list(&everything))
            .map(|(volumes, nodes)| volume_affinity::pinned(&args.node, &pods.items, &volumes.items, &nodes.items));
    }
    let unchecked = pinned
        .as_ref()
        .err()
        .map(|error| format!("volumes may tie pods to this node; they were not checked: {error}"));
    let (clusters, _) = objects?;
    let evicted = pods.iter().filter(|pod| is_evicted(pod));
    let members = evicted.filter_map(|pod| Some((pod, cluster_of(pod, &clusters)?)));
    let reports = drain_notes::ask(kubernetes, members).await;
    let pinned = pinned.unwrap_or_default();
    let mut drain = judge(&args.node, &pods.items, &budgets.items, &clusters, &pinned, &reports);
    drain.notes.extend(unchecked);
    match (args.output, told(&drain)) {
        (Output::Table | Output::Wide, Ok(text)) => print(&text),
        (Output::Table | Output::Wide, Err(text)) => Err(Error::Maintenance(text)),
        (Output::Json | Output::Yaml, told) => {
            let mut value = json!(drain);
            value["passes"] = json!(told.is_ok());
            print(&rendered(args.output, &value).map_err(Error::Supervisor)?)?;
            told.map(drop).map_err(Error::Maintenance)
        }
    }
}

#[cfg(test)]
mod tests {
    use althing_admin::disruption::{DisruptionReport, ReplicaState, ShardImpact, Voter};
    use expect_test::expect;
    use serde_json::Value;

    use super::drain_notes::{ClaimState, MemberDisruption};
    use super::*;

    fn pod(name: &str, owner: &str, more: &Value) -> Pod {
        let owners = json!([{"apiVersion": "x/v1", "kind": owner, "name": "x", "uid": "u", "controller": true}]);
        let mut pod = json!({
            "metadata": {"name": name, "namespace": "shop", "labels": {
                "app.kubernetes.io/name": "althing", "app.kubernetes.io/instance": "orders",
                "app.kubernetes.io/component": "member"
            }},
            "spec": {"containers": []},
            "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        });
        if !owner.is_empty() {
            pod["metadata"]["ownerReferences"] = owners;
        }
        for (field, value) in more.as_object().into_iter().flatten() {
            pod[field] = value.clone();
        }
        serde_json::from_value(pod).unwrap()
    }

    fn budget(name: &str, allowed: i32) -> PodDisruptionBudget {
        serde_json::from_value(json!({
            "metadata": {"name": name, "namespace": "shop"},
            "spec": {"selector": {"matchLabels": {"app.kubernetes.io/instance": "orders"}}},
            "status": {"disruptionsAllowed": allowed, "currentHealthy": 2 + allowed, "desiredHealthy": 2, "expectedPods": 3}
        }))
        .unwrap()
    }

    fn cluster(members: i32) -> RaftCluster {
        serde_json::from_value(json!({
            "apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster",
            "metadata": {"name": "orders", "namespace": "shop"},
            "spec": {"members": members, "version": "0.1.0", "storage": {"size": "1Gi"}},
            "status": {"members": [
                {"name": "orders-0", "ordinal": 0, "role": "Leader", "ready": true},
                {"name": "orders-1", "ordinal": 1, "role": "Voter", "ready": true},
                {"name": "orders-2", "ordinal": 2, "role": "Voter", "ready": false, "reason": "Silent: it does not answer"}
            ]}
        }))
        .unwrap()
    }

    /// With volumes that every node reaches.
    fn judge(node: &str, pods: &[Pod], budgets: &[PodDisruptionBudget], clusters: &[RaftCluster]) -> Drain {
        super::judge(node, pods, budgets, clusters, &BTreeMap::new(), &BTreeMap::new())
    }

    fn member(name: &str) -> Pod {
        pod(name, "RaftCluster", &Value::Null)
    }

    #[test]
    fn a_healthy_cluster_lets_one_member_go_and_the_command_has_its_flags() {
        let scratch = json!({"spec": {"containers": [], "volumes": [{"name": "scratch", "emptyDir": {}}]}});
        let pods = [
            member("orders-0"),
            pod("agent", "DaemonSet", &Value::Null),
            pod("batch", "Job", &scratch),
        ];
        let mut budgets = [budget("orders", 1)];
        // Selectors have two forms.
        let selector = json!({"matchExpressions": [{"key": "app.kubernetes.io/instance", "operator": "In", "values": ["orders"]}]});
        if let Some(spec) = &mut budgets[0].spec {
            spec.selector = serde_json::from_value(selector).unwrap();
        }
        let drain = judge("node-1", &pods[..2], &budgets, &[cluster(3)]);
        assert_eq!(
            told(&drain).unwrap(),
            "`kubectl drain node-1 --ignore-daemonsets` would go through now: 1 pod would move\n"
        );
        assert_eq!(
            command("node-1", &pods[2..]),
            "kubectl drain node-1 --delete-emptydir-data"
        );
    }

    #[test]
    fn the_member_that_holds_a_drain_is_named_with_what_to_do() {
        let drain = judge("node-1", &[member("orders-1")], &[budget("orders", 0)], &[cluster(3)]);
        expect![[r#"
            `kubectl drain node-1` would wait now
              shop/orders-1: budget orders lets none go: 2 of its pods are ready, and 2 must be (orders-2: Silent: it does not answer)
                orders-2 must serve first; `althing why orders -n shop` says how far it is
        "#]]
        .assert_eq(&(told(&drain).unwrap_err() + "\n"));
    }

    #[test]
    fn of_two_members_on_a_node_the_second_waits_for_the_first() {
        let drain = judge(
            "n",
            &[member("orders-0"), member("orders-1")],
            &[budget("orders", 1)],
            &[],
        );
        assert_eq!(drain.evicted, ["shop/orders-0"]);
        assert!(drain.held[0].next.contains("waits until the others run"), "{drain:?}");
    }

    #[test]
    fn members_with_local_volumes_do_not_move_and_the_cure_is_named() {
        let names = ["orders-0", "orders-1"];
        let pinned = names
            .map(|name| (format!("shop/{name}"), format!("data-{name}")))
            .into();
        let pods = names.map(member);
        let spared = |name: &str| MemberDisruption {
            report: Ok(DisruptionReport::new(name.to_owned(), Vec::new())),
            claim: ClaimState::Kept,
        };
        let reports = names.map(|name| (format!("shop/{name}"), spared(name))).into();
        let budgets = [budget("orders", 1)];
        let judged = |pods| told(&super::judge("n", pods, &budgets, &[cluster(5)], &pinned, &reports));
        let one = judged(&pods[..1]).unwrap();
        assert!(
            one.contains("0 pods would move") && one.contains("stay Pending"),
            "{one}"
        );
        let two = judged(&pods).unwrap_err();
        assert!(
            two.contains("does not end by itself") && two.contains("delete pvc data-orders-0 -n shop"),
            "{two}"
        );
    }

    #[test]
    fn a_last_copy_is_named_moves_before_its_claim_is_deleted_and_holds_the_drain_after_that() {
        let with_budget = |report: Result<DisruptionReport, String>, claim, allowed| {
            let pod = "shop/orders-0".to_owned();
            let reports = [(pod.clone(), MemberDisruption { report, claim })].into();
            let (pods, pinned) = ([member("orders-0")], [(pod, "data-orders-0".to_owned())].into());
            let budgets = [budget("orders", allowed)];
            told(&super::judge("n", &pods, &budgets, &[cluster(3)], &pinned, &reports))
        };
        let judged = |report, claim| with_budget(report, claim, i32::from(claim != ClaimState::Deleted));
        let only = ShardImpact::new(7, Some("blue".to_owned()), Voter::new(ReplicaState::CaughtUp), &[]);
        let report = DisruptionReport::new("orders-0".to_owned(), vec![only]);
        expect![[r#"
            `kubectl drain n` would go through now: 0 pods would move
              shop/orders-0 would stay Pending until the node is uncordoned: no other node reaches its volume
              shop/orders-0 has the only copy of blue: keep its claim; those clients wait until it runs again
              to move shop/orders-0, cordon the node; first move the last copies off orders-0: `kubectl annotate pvc data-orders-0 -n shop althing.dev/evacuate=true`; then check again
        "#]].assert_eq(&judged(Ok(report.clone()), ClaimState::Kept).unwrap());
        expect![[r#"
            `kubectl drain n` would wait now
              shop/orders-0: its claim is being deleted, and it has the only copy of blue
                wait until other members have its data; `althing why orders -n shop` says what that takes"#]]
        .assert_eq(&judged(Ok(report.clone()), ClaimState::Deleted).unwrap_err());
        let asked = judged(Ok(report.clone()), ClaimState::Evacuating).unwrap();
        assert!(asked.contains("althing why") && !asked.contains("annotate"), "{asked}");
        let unguarded = with_budget(Ok(report), ClaimState::Deleted, 1).unwrap_err();
        assert!(unguarded.contains("may lose data now"), "{unguarded}");
        let unknown = judged(Err("no answer".to_owned()), ClaimState::Kept).unwrap();
        assert!(
            unknown.contains("no answer") && !unknown.contains("kubectl delete"),
            "{unknown}"
        );
        assert!(judged(Err("no answer".to_owned()), ClaimState::Deleted).is_err());
    }

    #[test]
    fn the_rules_of_the_api_server_decide_about_pods_that_are_not_ready() {
        let state = |phase: &str, ready: &str| json!({"status": {"phase": phase, "conditions": [{"type": "Ready", "status": ready}]}});
        let none = [budget("orders", 0)];
        for (pod, evicted) in [
            (pod("pending", "Job", &state("Pending", "False")), true),
            (pod("ended", "", &state("Succeeded", "False")), true),
            // The budget is healthy without it.
            (pod("broken", "Job", &state("Running", "False")), true),
            (pod("ready", "Job", &state("Running", "True")), false),
            (pod("alone", "", &state("Running", "True")), false),
        ] {
            let drain = judge("n", std::slice::from_ref(&pod), &none, &[]);
            assert_eq!(drain.held.is_empty(), evicted, "{drain:?}");
        }
        let twice = [budget("orders", 1), budget("also", 1)];
        let drain = judge("n", &[member("orders-0")], &twice, &[]);
        assert!(drain.held[0].why.contains("orders, also"), "{drain:?}");
    }

    #[test]
    fn clients_of_a_single_member_are_mentioned() {
        let drain = judge("n", &[member("orders-0")], &[], &[cluster(1)]);
        assert!(told(&drain).unwrap().contains("the only member of orders"), "{drain:?}");
    }
}
