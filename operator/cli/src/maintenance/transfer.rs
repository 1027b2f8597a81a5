//! `althing transfer-leader`: the shards that a member leads get other leaders.

use std::collections::BTreeMap;

use althing_admin::client::AdminError;
use althing_admin::{NodeStatus, TransferLeaderRequest};
use althing_crds::RaftCluster;
use althing_plan::cluster::view::leader;
use futures::future::join_all;
use kube::ResourceExt;

use super::args::TransferLeader;
use super::members::{Member, Members, Purpose, Where};
use crate::error::Error;
use crate::show::print_lines;

/// The role of a leader in the status of a shard.
pub(super) const LEADER: &str = "Leader";
/// How many shards change their leaders at a time: each pauses for a moment, and a member may lead a thousand.
const AT_ONCE: usize = 16;

/// What a member is asked to give up.
#[derive(PartialEq, Eq, Debug)]
struct Transfer<'a> {
    from: &'a NodeStatus,
    /// Its shards, each with the id of the member that takes over. Without one, that which has most does.
    shards: Vec<(u64, Option<String>)>,
}

/// Decides which leaderships move. Pure.
fn decide<'a>(statuses: &'a [NodeStatus], from: Option<&str>, to: Option<&str>) -> Result<Transfer<'a>, String> {
    let named = |name: &str| {
        let found = statuses.iter().find(|status| status.name == name);
        found.ok_or_else(|| {
            let names: Vec<&str> = statuses.iter().map(|status| status.name.as_str()).collect();
            format!(
                "{name} is no member, or does not answer\n  these do: {}",
                names.join(", ")
            )
        })
    };
    let heir = to.map(named).transpose()?;
    let from = match from {
        Some(name) => named(name)?,
        None => leader(statuses).ok_or("no member that answers leads the cluster\n  `althing why CLUSTER` says why")?,
    };
    // Nothing moves if the heir leads already.
    let led = from
        .shards
        .iter()
        .filter(|shard| shard.role == LEADER && shard.voters.len() > 1 && heir != Some(from));
    let shards: Vec<_> = led
        .map(|shard| {
            let heir = heir.filter(|heir| shard.voters.contains(&heir.member_id));
            (shard.id, heir.map(|heir| heir.member_id.clone()))
        })
        .collect();
    if let Some(heir) = heir
        && !shards.is_empty()
        && shards.iter().all(|(_, to)| to.is_none())
    {
        return Err(format!(
            "{} has no vote in any shard that {} leads\n  `althing status NAME` shows which members vote",
            heir.name, from.name
        ));
    }
    Ok(Transfer { from, shards })
}

/// Says what has happened. `leads` counts the shards that each member has taken over.
fn told(from: &str, leads: &BTreeMap<String, usize>) -> String {
    if leads.is_empty() {
        return format!("{from} leads no shard that another member could lead instead; nothing has changed");
    }
    let heirs: Vec<String> = leads
        .iter()
        .map(|(name, count)| format!("{name} leads {count} of them"))
        .collect();
    let moved: usize = leads.values().sum();
    let plural = if moved == 1 { "" } else { "s" };
    format!("{from} has given up {moved} shard{plural}: {}", heirs.join(", "))
}

pub(super) async fn run(args: &TransferLeader, place: Where<'_>, cluster: &RaftCluster) -> Result<(), Error> {
    let members = Members::find(place, cluster, Purpose::Change).await?;
    let (asked, statuses): (Vec<&Member>, Vec<NodeStatus>) = members.statuses().await.into_iter().unzip();
    let transfer = decide(&statuses, args.from.as_deref(), args.to.as_deref()).map_err(Error::Maintenance)?;
    let from = transfer.from;
    let member = asked.iter().find(|member| member.name == from.name);
    let member = *member.ok_or_else(|| Error::NoMember(cluster.name_any()))?;
    let name = |id: Option<String>| {
        let known = statuses
            .iter()
            .find(|status| id.as_ref() == Some(&status.member_id))
            .map(|status| status.name.clone());
        known.or(id).unwrap_or_else(|| "another member".to_owned())
    };
    let mut leads: BTreeMap<String, usize> = BTreeMap::new();
    let mut refusals = Vec::new();
    for some in transfer.shards.chunks(AT_ONCE) {
        let asked = some
            .iter()
            .map(|(shard, to)| async move { (*shard, hand_over(member, *shard, to.clone()).await) });
        for (shard, answer) in join_all(asked).await {
            match answer {
                Ok(leader) => *leads.entry(name(leader)).or_default() += 1,
                Err(why) => refusals.push(format!("shard {shard}: {why}")),
            }
        }
    }
    if let Some(first) = refusals.first() {
        return Err(Error::Maintenance(format!(
            "{} still leads {} of {} shards; {first}\n  run it again in a moment",
            from.name,
            refusals.len(),
            transfer.shards.len()
        )));
    }
    print_lines(&[format!("{}: {}", place.place(), told(&from.name, &leads))])
}

/// Returns the id of the shard's new leader, if the member knows it.
async fn hand_over(member: &Member, shard: u64, to: Option<String>) -> Result<Option<String>, String> {
    let shards = member.admin.transfer_leader(shard, &TransferLeaderRequest { to }).await;
    let mut shards = shards.map_err(AdminError::cause)?.shards.into_iter();
    Ok(shards
        .find(|status| status.id == shard)
        .and_then(|status| status.leader))
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// A member of three, whose ids are `a`, `b` and `c`, with its role in the meta group and in shard 1.
    pub(crate) fn status(id: char, roles: [&str; 2]) -> NodeStatus {
        let shard = |number: usize| -> Value {
            json!({
                "id": number, "role": roles[number], "leader": null, "term": 1, "commitIndex": 1, "appliedIndex": 1,
                "lastIndex": 1, "revision": 1, "configIndex": 1, "voters": ["a", "b"], "learners": ["c"], "progress": [],
                // Its followers do not answer then.
                "hibernating": true
            })
        };
        serde_json::from_value(json!({
            "name": format!("orders-{id}"), "memberId": id, "clusterId": "c1", "version": "0.1.0", "peerAddress": "",
            "clientUrls": [], "adminUrl": "", "ready": true, "notReadyReason": "", "uptimeSeconds": 1,
            "storage": {"walBytes": 1, "stateBytes": 2, "freeBytes": 3}, "shards": [shard(0), shard(1)]
        }))
        .unwrap()
    }

    fn statuses() -> Vec<NodeStatus> {
        vec![
            status('a', ["Leader", "Follower"]),
            status('b', ["Follower", "Leader"]),
            status('c', ["Learner", "Learner"]),
        ]
    }

    #[test]
    fn the_clusters_leader_gives_up_what_it_leads_unless_another_member_is_named() {
        let all = statuses();
        let decided = |from, to| {
            let transfer = decide(&all, from, to).unwrap();
            (transfer.from.name.as_str(), transfer.shards)
        };
        assert_eq!(decided(None, None), ("orders-a", vec![(0, None)]));
        assert_eq!(
            decided(None, Some("orders-b")),
            ("orders-a", vec![(0, Some("b".to_owned()))])
        );
        assert_eq!(decided(Some("orders-b"), None), ("orders-b", vec![(1, None)]));
        assert_eq!(
            decided(None, Some("orders-a")),
            ("orders-a", vec![]),
            "it leads already"
        );
        assert_eq!(decided(Some("orders-c"), None), ("orders-c", vec![]));
    }

    #[test]
    fn a_transfer_that_cannot_be_is_refused_with_the_reason() {
        let all = statuses();
        let refused = |from, to| decide(&all, from, to).unwrap_err();
        assert!(refused(None, Some("orders-c")).contains("orders-c has no vote"));
        assert!(refused(Some("orders-9"), None).contains("these do: orders-a, orders-b, orders-c"));
        assert!(decide(&all[1..], None, None).unwrap_err().contains("althing why"));
    }

    #[test]
    fn the_answer_names_the_members_that_lead_now() {
        let leads = [("orders-1".to_owned(), 2), ("orders-2".to_owned(), 1)].into();
        assert_eq!(
            told("orders-0", &leads),
            "orders-0 has given up 3 shards: orders-1 leads 2 of them, orders-2 leads 1 of them"
        );
        assert!(told("orders-0", &BTreeMap::new()).contains("nothing has changed"));
    }
}
