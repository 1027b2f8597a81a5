//! The host names of `default` at all members: no keyspace takes one, and none that is in use is cut off.

use super::Context;
use super::error::{ApiError, refuse};
use super::layout::check_leads;
use super::overview::{ask_all, members};
use crate::diagnostics::descriptions::Question;
use althing_admin::ProblemReason;
use althing_admin::host_names::{HostNames, HostUse, IN_USE_SECONDS, PATH};
use althing_shard::meta::tenants::UndeclaredHosts;
use axum::Json;
use axum::extract::State;
use std::sync::Arc;
use std::time::Duration;

/// Between two looks of the leader at an upgraded cluster that still serves undeclared names.
const INTERVAL: Duration = Duration::from_secs(10);
/// Hosts that a message names.
const NAMED_HOSTS_MAX: usize = 5;
const DECLARATION: &str = "spec.hostNames of the RaftCluster, or --host-names of all members";

pub(super) fn of_this_member(context: &Context) -> HostNames {
    let mut names = context.keyspace_names.report();
    if context.clock.uptime().as_secs() < IN_USE_SECONDS {
        names.unsure.insert(context.member.node.advertised.name.clone());
    }
    names
}

/// Joins the answers of members, by their names.
fn merge(answers: impl IntoIterator<Item = (String, Option<HostNames>)>) -> HostNames {
    let mut all = HostNames::default();
    for (member, answer) in answers {
        let Some(answer) = answer else {
            all.unsure.insert(member);
            continue;
        };
        all.declared.extend(answer.declared);
        all.unsure.extend(answer.unsure);
        for (label, HostUse { host, connections }) in answer.undeclared {
            let used = all.undeclared.entry(label).or_default();
            (used.host, used.connections) = (host, used.connections + connections);
        }
    }
    all
}

async fn look(context: Context) -> Arc<HostNames> {
    let members = members(&context);
    let mut answers =
        ask_all::<HostNames>(&context, Vec::from_iter(members.keys().copied()), Question::HostNames).await;
    let answers = members
        .into_iter()
        .map(|(id, member)| (member.name, answers.remove(&id).and_then(Result::ok)));
    Arc::new(HostNames {
        refuses_undeclared: context.shard_maps.current().tenants.refuses_undeclared_hosts(),
        ..merge(answers)
    })
}

fn undeclared_hosts(names: &HostNames) -> String {
    let hosts = names.undeclared.values().take(NAMED_HOSTS_MAX);
    Vec::from_iter(hosts.map(|used| used.host.as_str())).join(", ")
}

/// The host names by which clients reach the keyspace default, at all members that answer
#[utoipa::path(get, path = PATH, responses((status = 200, description = "the declared names, and the others in use", body = HostNames)))]
pub(super) async fn host_names(State(context): State<Context>) -> Json<HostNames> {
    let shared = context.looks.host_names.share(|| look(context.clone())).await;
    Json(HostNames::clone(&shared))
}

/// Refuses a new keyspace that would take clients of `default`, or cut them off. `is_tenant`: it is more than a restore test.
pub(super) async fn check_new_keyspace(context: &Context, name: &str, is_tenant: bool) -> Result<(), ApiError> {
    check_leads(context)?;
    if context.shard_maps.current().state.keyspace(name).is_some() {
        return Ok(());
    }
    let present = context.present_map().await?;
    if present.state.keyspace(name).is_some() {
        return Ok(());
    }
    let rule = context.tenants(&present).undeclared_hosts();
    // No undeclared name is in use then, so a thousand tenants are created without a question to all members.
    let names = if rule == UndeclaredHosts::Refused {
        Arc::default()
    } else {
        look(context.clone()).await
    };
    let wait = format!("stop these clients, and wait {} minutes", IN_USE_SECONDS / 60);
    let why = if context.keyspace_names.is_declared(name) || names.declared.contains(name) {
        format!(
            "host names that begin with {name:?} lead to the keyspace default: the name is that of the cluster or of a member, or is in {DECLARATION}. Give the keyspace another name"
        )
    } else if let Some(HostUse { host, .. }) = names.undeclared.get(name) {
        format!(
            "clients use the keyspace default as {host}, and a keyspace {name:?} would take them over. Give it another name, or {wait}; what they have written stays in default"
        )
    } else if is_tenant && rule == UndeclaredHosts::ServedUntilTenant && !names.undeclared.is_empty() {
        format!(
            "clients use the keyspace default as {}, and from the first tenant on such undeclared host names are refused. Add them to {DECLARATION}, or {wait}",
            undeclared_hosts(&names)
        )
    } else {
        return Ok(());
    };
    Err(refuse(ProblemReason::Conflict, why))
}

/// At the leader of a cluster that had tenants at its upgrade: ends undeclared names once none is in use. Runs until the task is aborted.
pub(super) async fn close_when_unused(context: &Context) {
    let mut reported = String::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let rule = context.tenants(&context.shard_maps.current()).undeclared_hosts();
        if rule != UndeclaredHosts::ServedUntilUnused || check_leads(context).is_err() {
            continue;
        }
        let names = look(context.clone()).await;
        let hosts = undeclared_hosts(&names);
        if names.undeclared.is_empty() {
            // The next round repeats a change that fails.
            if names.unsure.is_empty() && context.update(&|map| Ok(map.close_unused_hosts())).await.is_ok() {
                tracing::info!("no undeclared host name is in use, so they are refused from now on");
            }
        } else if hosts != reported {
            tracing::warn!(
                hosts,
                "unknown host names lead to the keyspace default until those in use are in {DECLARATION}"
            );
        }
        reported = hosts;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_one_member_lacks_is_undeclared_and_a_silent_member_may_have_more() {
        let using = |connections| HostNames {
            undeclared: [(
                "db".to_owned(),
                HostUse {
                    host: "db.example".to_owned(),
                    connections,
                },
            )]
            .into(),
            ..HostNames::default()
        };
        let restarted = HostNames {
            declared: ["db".to_owned()].into(),
            unsure: ["c".to_owned()].into(),
            ..HostNames::default()
        };
        let answers = [
            ("a", Some(using(2))),
            ("b", Some(using(3))),
            ("c", Some(restarted)),
            ("d", None),
        ];
        let all = merge(answers.map(|(member, answer)| (member.to_owned(), answer)));
        assert_eq!(all.undeclared, using(5).undeclared);
        assert_eq!(Vec::from_iter(&all.unsure), ["c", "d"]);
    }
}
