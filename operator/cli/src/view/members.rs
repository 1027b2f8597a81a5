//! Shows one cluster: members, conditions, and addresses for clients.

use std::time::Duration;

use althing_crds::{MemberStatus, RaftCluster, RaftClusterStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};
use kube::ResourceExt;

use super::objects::outdated;
use super::paint::{Cell, Paint, Tone, cell, plain};
use crate::local::layout::ClusterKey;
use crate::local::ports::Ports;

/// The largest cluster that the printed hint to scale suggests.
const MOST_MEMBERS: usize = 9;

/// One line for each member while the cluster changes: name, tone, state.
pub(crate) fn progress(members: &[MemberStatus]) -> Vec<(String, Tone, String)> {
    members
        .iter()
        .map(|member| {
            let role = member.role.as_str();
            let (tone, text) = match (member.ready, role, member.lag) {
                (true, "None", _) => (Tone::Warn, "waits to be taken in".to_owned()),
                (true, "Learner", Some(lag)) => (Tone::Warn, format!("learner, {lag} entries behind")),
                (true, "NonVoter", _) => (Tone::Good, "non-voter, serves".to_owned()),
                (true, role, _) => (Tone::Good, format!("{}, serves", role.to_lowercase())),
                (false, _, _) if member.reason.is_empty() => (Tone::Warn, "starts".to_owned()),
                (false, _, _) => (Tone::Warn, member.reason.clone()),
            };
            (member.name.clone(), tone, text)
        })
        .collect()
}

/// The message of `up` when a cluster is as declared: addresses and the next commands. `hints_for` is the command by
/// which a person runs this program.
pub(crate) fn ready(
    paint: Paint,
    key: &ClusterKey,
    status: &RaftClusterStatus,
    endpoints: &[(String, Ports)],
    took: Duration,
    hints_for: Option<&str>,
) -> String {
    let rows = endpoints
        .iter()
        .map(|(name, ports)| {
            let member = status.members.iter().find(|member| member.name == *name);
            vec![
                cell(Tone::Strong, name),
                role_cell(member.map_or("None", |member| member.role.as_str())),
                plain(
                    member
                        .and_then(|member| member.member_id.as_deref())
                        .unwrap_or_default(),
                ),
                plain(ports.client_url()),
                plain(ports.admin_url()),
            ]
        })
        .collect();
    let table = paint.table(&["MEMBER", "ROLE", "ID", "CLIENT", "ADMIN"], rows);
    let list: Vec<String> = endpoints
        .iter()
        .map(|(_, ports)| format!("127.0.0.1:{}", ports.client))
        .collect();
    let flag = if key.namespace == "default" {
        String::new()
    } else {
        format!(" -n {}", key.namespace)
    };
    let name = &key.name;
    let now = status.members.len();
    let other = if now < MOST_MEMBERS { now + 2 } else { MOST_MEMBERS - 2 };
    let heading = paint.text(Tone::Good, &format!("{name} is ready"));
    let plural = if now == 1 { "" } else { "s" };
    let text = format!(
        "\n{heading} ({now} member{plural}, {:.1} s)\n\n{table}\n",
        took.as_secs_f64()
    );
    let Some(althing) = hints_for else { return text };
    text + &format!(
        "try it   {althing} kv put hello world{flag}\n\
         or       etcdctl --endpoints={} get hello\n\
         look     {althing} status {name}{flag}          curl {}/metrics\n\
         scale    {althing} scale {name}{flag} --members {other}\n\
         stop     Ctrl-C here, or `{althing} down`; the data stay\n",
        list.join(","),
        endpoints
            .first()
            .map(|(_, ports)| ports.admin_url())
            .unwrap_or_default(),
    )
}

fn role_cell(role: &str) -> Cell {
    match role {
        "Leader" => cell(Tone::Good, role),
        "Learner" => cell(Tone::Warn, role),
        "None" => cell(Tone::Dim, ""),
        _ => plain(role),
    }
}

/// Where members run: the heading of that column of `status`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Host {
    /// On nodes of Kubernetes.
    Node,
    /// On one machine, where only their addresses differ.
    Address,
}

/// `althing status`.
pub(crate) fn status(paint: Paint, cluster: &RaftCluster, host: Host, wide: bool) -> String {
    let nothing = RaftClusterStatus::default();
    let status = cluster.status.as_ref().unwrap_or(&nothing);
    let namespace = cluster.namespace().unwrap_or_default();
    let mut text = format!(
        "{} {}\n",
        paint.text(Tone::Strong, &format!("RaftCluster {namespace}/{}", cluster.name_any())),
        headline(paint, &cluster.metadata, status),
    );
    text.push_str(&format!(
        "cluster id {}   members {}/{} serve   leader {}\n",
        status.cluster_id.as_deref().unwrap_or("-"),
        status
            .serving()
            .map_or_else(|| "?".to_owned(), |count| count.to_string()),
        cluster.spec.members,
        status.leader.as_deref().unwrap_or("-"),
    ));
    let with_replicas = status.members.iter().any(|member| member.replicas.is_some());
    let with_versions = wide
        || status
            .members
            .iter()
            .any(|member| other_version(cluster, member).is_some());
    let rows = status
        .members
        .iter()
        .map(|member| {
            let mut row = vec![
                plain(member.ordinal),
                cell(Tone::Strong, &member.name),
                plain(member.member_id.as_deref().unwrap_or_default()),
                role_cell(&member.role),
                if member.ready {
                    cell(Tone::Good, "yes")
                } else if status.serving().is_none() {
                    cell(Tone::Warn, "?")
                } else {
                    cell(Tone::Bad, "no")
                },
                plain(member.lag.map(|lag| lag.to_string()).unwrap_or_default()),
            ];
            if with_replicas {
                let replicas = member.replicas.map(|replicas| replicas.to_string()).unwrap_or_default();
                row.push(if member.draining {
                    cell(Tone::Warn, format!("{replicas} (leaving)"))
                } else {
                    plain(replicas)
                });
            }
            row.push(plain(member.node.as_deref().unwrap_or_default()));
            if with_versions {
                let version = member.version.as_deref().unwrap_or_default();
                row.push(match other_version(cluster, member) {
                    Some(other) => cell(Tone::Warn, other),
                    None => plain(version),
                });
            }
            row.push(cell(Tone::Warn, &member.reason));
            row
        })
        .collect();
    let mut heading = vec!["ORDINAL", "NAME", "ID", "ROLE", "READY", "LAG"];
    if with_replicas {
        heading.push("REPLICAS");
    }
    heading.push(match host {
        Host::Node => "NODE",
        Host::Address => "ADDRESS",
    });
    if with_versions {
        heading.push("VERSION");
    }
    heading.push("REASON");
    if !status.members.is_empty() {
        text.push('\n');
        text.push_str(&paint.table(&heading, rows));
    }
    let rows = status
        .conditions
        .iter()
        .map(|condition| {
            let tone = condition_tone(condition);
            vec![
                plain(&condition.type_),
                cell(tone, &condition.status),
                plain(&condition.reason),
                plain(&condition.message),
            ]
        })
        .collect();
    if !status.conditions.is_empty() {
        text.push('\n');
        text.push_str(&paint.table(&["CONDITION", "STATUS", "REASON", "MESSAGE"], rows));
    }
    for activity in &status.activity {
        text.push_str(&format!("\n{activity}"));
    }
    if !status.activity.is_empty() {
        text.push('\n');
    }
    text
}

/// The version that the member's program reports, if it is not the declared one. This is normal during a rollout, on one
/// machine, and if the tag of a custom image is not its program's version. The operator does not restart such a member,
/// because the same image would start the same program.
pub(super) fn other_version(cluster: &RaftCluster, member: &MemberStatus) -> Option<String> {
    let image = cluster.spec.image.as_ref();
    let has_own_tag = image.is_some_and(|image| image.tag.is_some());
    let declared = &cluster.spec.version;
    let version = member
        .version
        .as_ref()
        .filter(|version| !has_own_tag && *version != declared)?;
    Some(format!("{version} ({declared} is declared)"))
}

/// The tone of a condition: True is good, except for Degraded and Progressing.
fn condition_tone(condition: &Condition) -> Tone {
    match (condition.type_.as_str(), condition.status.as_str()) {
        ("Degraded", "True") => Tone::Bad,
        ("Progressing", "True") => Tone::Warn,
        ("Degraded" | "Progressing", _) => Tone::Plain,
        (_, "True") => Tone::Good,
        (_, "False") => Tone::Bad,
        (_, _) => Tone::Warn,
    }
}

/// Whether the cluster is ready, with the reason if not.
fn headline(paint: Paint, metadata: &ObjectMeta, status: &RaftClusterStatus) -> String {
    match status.conditions.iter().find(|condition| condition.type_ == "Ready") {
        _ if metadata.deletion_timestamp.is_some() => paint.text(Tone::Warn, "is being deleted"),
        Some(_) if outdated(metadata, status.observed_generation) => paint.text(
            Tone::Warn,
            "has a new spec, which is not looked at yet; what follows is about the old one",
        ),
        Some(ready) if ready.status == "True" => paint.text(Tone::Good, "is ready"),
        Some(ready) => paint.text(Tone::Warn, &format!("is not ready ({})", ready.reason)),
        None => paint.text(Tone::Warn, "has no status yet"),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn member(ordinal: i32, role: &str, ready: bool, lag: Option<i64>) -> MemberStatus {
        MemberStatus {
            name: format!("orders-{ordinal}"),
            ordinal,
            member_id: ready.then(|| format!("{ordinal:016x}")),
            role: role.to_owned(),
            ready,
            reason: if ready {
                String::new()
            } else {
                "Silent: it does not answer on its admin API".to_owned()
            },
            lag,
            replicas: None,
            draining: false,
            node: Some(format!("127.0.0.1:{}", 2379 + 10 * ordinal)),
            version: ready.then(|| "0.1.0".to_owned()),
        }
    }

    fn cluster() -> RaftCluster {
        let text = "apiVersion: althing.dev/v1alpha1\nkind: RaftCluster\nmetadata: {name: orders}\nspec: {members: 3, version: 0.1.0, storage: {size: 1Gi}}\n";
        let cluster = crate::manifest::fixtures::cluster(text);
        let condition = |kind: &str, status: &str, reason: &str, message: &str| Condition {
            type_: kind.to_owned(),
            status: status.to_owned(),
            reason: reason.to_owned(),
            message: message.to_owned(),
            observed_generation: None,
            last_transition_time: k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(Default::default()),
        };
        let status = RaftClusterStatus {
            cluster_id: Some("c".repeat(16)),
            leader: Some("orders-0".to_owned()),
            ready_members: 2,
            conditions: vec![
                condition(
                    "Ready",
                    "False",
                    "LearnerBehind",
                    "orders-1 is a learner and still lacks 12 entries",
                ),
                condition("Degraded", "False", "NoDamage", "no voter is missing"),
            ],
            members: vec![
                member(0, "Leader", true, Some(0)),
                member(1, "Learner", true, Some(12)),
                member(2, "None", false, None),
            ],
            activity: vec!["Waiting (LearnerBehind): orders-1 is a learner and still lacks 12 entries.".to_owned()],
            ..RaftClusterStatus::default()
        };
        RaftCluster {
            status: Some(status),
            ..cluster
        }
    }

    #[test]
    fn status_shows_members_conditions_and_what_is_going_on() {
        expect![[r#"
            RaftCluster default/orders is not ready (LearnerBehind)
            cluster id cccccccccccccccc   members 2/3 serve   leader orders-0

            ORDINAL   NAME       ID                 ROLE      READY   LAG   ADDRESS          REASON
            0         orders-0   0000000000000000   Leader    yes     0     127.0.0.1:2379   -
            1         orders-1   0000000000000001   Learner   yes     12    127.0.0.1:2389   -
            2         orders-2   -                  -         no      -     127.0.0.1:2399   Silent: it does not answer on its admin API

            CONDITION   STATUS   REASON          MESSAGE
            Ready       False    LearnerBehind   orders-1 is a learner and still lacks 12 entries
            Degraded    False    NoDamage        no voter is missing

            Waiting (LearnerBehind): orders-1 is a learner and still lacks 12 entries.
        "#]].assert_eq(&status(Paint::Mono, &cluster(), Host::Address, false));
    }

    #[test]
    fn a_member_that_reports_another_version_than_the_declared_one_is_shown() {
        let mut cluster = cluster();
        assert!(!status(Paint::Mono, &cluster, Host::Address, false).contains("VERSION"));
        cluster.spec.version = "0.2.0".to_owned();
        let shown = status(Paint::Mono, &cluster, Host::Address, false);
        assert!(shown.contains("0.1.0 (0.2.0 is declared)"), "{shown}");
    }

    #[test]
    fn directly_after_a_change_of_the_spec_the_cluster_is_not_called_ready() {
        let mut cluster = cluster();
        cluster.metadata.generation = Some(2);
        if let Some(status) = &mut cluster.status {
            status.observed_generation = Some(1);
            status.conditions[0].status = "True".to_owned();
        }
        let shown = status(Paint::Mono, &cluster, Host::Address, false);
        assert!(
            shown.starts_with("RaftCluster default/orders has a new spec"),
            "{shown}"
        );
    }

    #[test]
    fn a_cluster_without_a_status_is_shown_without_guesses() {
        let fresh = RaftCluster {
            status: None,
            ..cluster()
        };
        expect![[r#"
            RaftCluster default/orders has no status yet
            cluster id -   members 0/3 serve   leader -
        "#]]
        .assert_eq(&status(Paint::Mono, &fresh, Host::Node, true));
    }

    #[test]
    fn progress_says_where_each_member_is() {
        let lines: Vec<String> = progress(&cluster().status.unwrap().members)
            .into_iter()
            .map(|(name, _, text)| format!("{name} {text}\n"))
            .collect();
        expect![[r#"
            orders-0 leader, serves
            orders-1 learner, 12 entries behind
            orders-2 Silent: it does not answer on its admin API
        "#]]
        .assert_eq(&lines.concat());
    }

    #[test]
    fn a_ready_cluster_says_where_to_connect_and_how_to_go_on() {
        let ports = |n: u16| Ports {
            client: 2379 + 10 * n,
            peer: 2380 + 10 * n,
            admin: 2381 + 10 * n,
        };
        let endpoints: Vec<(String, Ports)> = (0..3).map(|n| (format!("orders-{n}"), ports(n))).collect();
        let key = ClusterKey::new("shop", "orders");
        let status = cluster().status.unwrap();
        expect![[r#"

            orders is ready (3 members, 2.3 s)

            MEMBER     ROLE      ID                 CLIENT                  ADMIN
            orders-0   Leader    0000000000000000   http://127.0.0.1:2379   http://127.0.0.1:2381
            orders-1   Learner   0000000000000001   http://127.0.0.1:2389   http://127.0.0.1:2391
            orders-2   -         -                  http://127.0.0.1:2399   http://127.0.0.1:2401

            try it   althing kv put hello world -n shop
            or       etcdctl --endpoints=127.0.0.1:2379,127.0.0.1:2389,127.0.0.1:2399 get hello
            look     althing status orders -n shop          curl http://127.0.0.1:2381/metrics
            scale    althing scale orders -n shop --members 5
            stop     Ctrl-C here, or `althing down`; the data stay
        "#]]
        .assert_eq(&ready(
            Paint::Mono,
            &key,
            &status,
            &endpoints,
            Duration::from_millis(2345),
            Some("althing"),
        ));
    }
}
