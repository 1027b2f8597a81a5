//! Whether an empty volume helps to found a cluster, and which one. Pure.

mod majority;

use crate::config::InitialCluster;
use crate::join::first_log::cluster_of;
use crate::transport::handshake::{Place, Standing};
use althing_raft::ids::MemberId;
use bytes::Bytes;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// What the other listed members have answered in one round, by name.
pub(super) type Seen = BTreeMap<String, Standing>;

/// The node that decides. Its volume names no cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Own<'a> {
    /// Its name in the list.
    pub(super) name: &'a str,
    /// Its volume.
    pub(super) member: MemberId,
    /// The cluster whose first log the volume holds.
    pub(super) holds: Option<u64>,
    /// Whether it has listened for members of a cluster that look for its predecessor.
    pub(super) listened: bool,
    /// Whether `holds` lacks some listed members. It then holds no other.
    pub(super) is_pledged: bool,
    /// Whether it has waited long enough for absent members.
    pub(super) stops_waiting: bool,
    pub(super) listed_ids: &'a BTreeMap<String, u64>,
}

/// A cluster to be founded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Plan {
    /// Its id. It follows from the founders, so that all of them find the same one.
    pub(super) cluster: u64,
    /// The first voters in the order of their names, each with its name and address as all members store them.
    pub(super) founders: Vec<(MemberId, Bytes)>,
    /// The invitations of the other listed members.
    pub(super) absent: Vec<(MemberId, Bytes)>,
}

/// What an empty node does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Decision {
    /// Ask again: these have not answered.
    Wait(Vec<String>),
    /// Ask again: it has not listened for long enough.
    Listen,
    /// Show this to the other founders, and ask again.
    Propose(u64),
    /// Ask again: not all founders are there with the same pledge.
    KeepPledge,
    /// Write the first log of this cluster. The others may begin it from then on.
    Hold(Plan),
    /// Ask again: these do not hold the same first log.
    Agree(Vec<String>),
    /// Begin this cluster, whose first log the volume holds.
    Found(u64),
    /// A listed member belongs to a cluster of which this volume is no founder.
    Late {
        /// Its name.
        name: String,
        /// Its cluster.
        cluster: u64,
    },
    /// Two names lead to the same member.
    Twice(String, String),
}

/// Decides for an empty node.
pub(super) fn decide(initial: &InitialCluster, own: Own<'_>, seen: &Seen) -> Decision {
    let clusters = seen.iter().filter_map(|(name, standing)| match standing.place {
        Place::Cluster(cluster) => Some((name, cluster)),
        Place::Founds(_) | Place::Waits | Place::Operated => None,
    });
    let clusters: Vec<(&String, u64)> = clusters.collect();
    // A founder begins a cluster only when all founders hold its first log. So this member follows, whatever the others do now.
    if let Some(held) = own.holds
        && clusters.iter().any(|(_, cluster)| *cluster == held)
    {
        return Decision::Found(held);
    }
    let mut names: BTreeMap<MemberId, &str> = BTreeMap::new();
    let mut missing = Vec::new();
    for listed in initial.members.keys() {
        let member = (listed == own.name).then_some(own.member);
        match member.or_else(|| seen.get(listed).map(|standing| standing.member)) {
            Some(member) => {
                if let Some(other) = names.insert(member, listed) {
                    return Decision::Twice(other.to_owned(), listed.clone());
                }
            }
            None => missing.push(listed.clone()),
        }
    }
    if own.listened
        && clusters.is_empty()
        && let Some(decision) = majority::decide(initial, own, seen)
    {
        return decision;
    }
    // One that is missing may have begun the cluster whose first log this volume holds.
    let other = clusters.first().filter(|_| own.holds.is_none() || missing.is_empty());
    if other.is_none() && !missing.is_empty() {
        return Decision::Wait(missing);
    }
    if !own.listened {
        return Decision::Listen;
    }
    if let Some((name, cluster)) = other {
        let (name, cluster) = ((*name).clone(), *cluster);
        return Decision::Late { name, cluster };
    }
    let members = names.into_iter().map(|(member, name)| (name, member)).collect();
    let plan = Plan::of(initial, &members, own.listed_ids);
    if own.holds != Some(plan.cluster) {
        return Decision::Hold(plan);
    }
    let others = seen
        .iter()
        .filter(|(_, standing)| standing.place != Place::Founds(own.holds));
    let others: Vec<String> = others.map(|(name, _)| name.clone()).collect();
    if others.is_empty() {
        Decision::Found(plan.cluster)
    } else {
        Decision::Agree(others)
    }
}

impl Plan {
    /// The cluster that these of the listed members found.
    fn of(initial: &InitialCluster, members: &BTreeMap<&str, MemberId>, listed_ids: &BTreeMap<String, u64>) -> Self {
        let absent = initial
            .members
            .keys()
            .filter(|name| !members.contains_key(name.as_str()))
            .map(|name| {
                let id = invitation_of(initial, name, listed_ids);
                (id, Bytes::from(context(initial, name, Some(id.0)).to_string()))
            });
        let absent: Vec<_> = absent.collect();
        let founders = members.iter().map(|(name, member)| {
            let mut context = context(initial, name, listed_ids.get(*name).copied());
            if !absent.is_empty() {
                // So the cluster's id depends on the whole list.
                context["without"] = cluster_of(&absent).into();
            }
            (*member, Bytes::from(context.to_string()))
        });
        let founders: Vec<_> = founders.collect();
        Self {
            cluster: cluster_of(&founders),
            founders,
            absent,
        }
    }
}

/// The id under which a cluster awaits a listed member that was absent when it began.
pub(super) fn invitation_of(initial: &InitialCluster, name: &str, listed_ids: &BTreeMap<String, u64>) -> MemberId {
    let derived = || cluster_of(&[(MemberId(0), context(initial, name, None).to_string().into())]);
    MemberId(listed_ids.get(name).copied().unwrap_or_else(derived))
}

/// What all members store about a founder, until it says the rest itself: a `MemberInfo`, and the token, by which clusters differ that have
/// the same members. Written here word for word, because the founders may be of different builds, and their logs must begin with the same bytes.
fn context(initial: &InitialCluster, name: &str, listed_id: Option<u64>) -> Value {
    // In the order of the keys, which not every build of serde_json restores.
    let mut context = json!({"clientUrls": []});
    if let Some(id) = listed_id {
        context["invitation"] = json!({"id": id, "votes": true});
    }
    context["name"] = name.into();
    context["peerAddress"] = json!(initial.members.get(name));
    context["token"] = initial.token.as_str().into();
    context
}

#[cfg(test)]
mod tests;
