//! Asks all members for their status at the same time, and the leader for the configuration.

use std::collections::{BTreeMap, BTreeSet};

use althing_admin::NodeStatus;
use althing_admin::client::AdminConnector;
use althing_admin::conditions::MemberCondition;
use althing_admin::tenants::TenantList;
use althing_admin::transfer::is_loading;
use althing_admin::withdrawal::WithdrawalPhase;
use althing_crds::{KeyspaceSummary, RaftCluster, names};
use althing_plan::cluster::view;
use althing_plan::layout::{availability, keyspaces};
use althing_plan::model::{Consensus, Group, MemberId, Ordinal, Place, Report};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use super::{Objects, is_ready};

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct MemberAnswers {
    pub(super) reports: BTreeMap<Ordinal, Report>,
    pub(super) consensus: Option<Consensus>,
    pub(super) groups: BTreeMap<u64, Group>,
    pub(super) places: Option<BTreeMap<MemberId, Place>>,
    pub(super) writes_refused: Option<String>,
    /// Whether the keyspace `default` is being loaded; `None` if the leader does not say.
    pub(crate) loading: Option<bool>,
    /// Without the version and the orders, on which no plan of the cluster depends.
    pub(super) tenants: Option<TenantList>,
    pub(super) silent_groups: BTreeMap<u64, Group>,
    pub(super) keyspaces: Vec<KeyspaceSummary>,
    pub(super) volume_formats: BTreeMap<Ordinal, u32>,
    /// Whether each keyspace serves; `None` if the leader does not say.
    pub(super) available: Option<BTreeMap<String, bool>>,
    /// See [`self_reliant`]; empty while the meta group has a leader.
    pub(super) self_reliant: BTreeSet<String>,
    /// The keyspaces that refuse their clients until they are loaded.
    pub(super) closed: BTreeSet<String>,
    pub(super) conditions: BTreeMap<Ordinal, Vec<MemberCondition>>,
    /// Of the members that take such orders.
    pub(super) withdrawals: BTreeMap<Ordinal, WithdrawalPhase>,
    /// See [`doubt`].
    pub(super) doubt: Option<String>,
}

/// The silent members that their kubelets find ready.
fn unanswered(
    cluster: &str,
    pods: &BTreeMap<Ordinal, Pod>,
    urls: &BTreeMap<Ordinal, String>,
    statuses: &BTreeMap<Ordinal, NodeStatus>,
) -> Vec<String> {
    let silent = urls.keys().filter(|ordinal| !statuses.contains_key(ordinal));
    let ready = silent.filter(|ordinal| pods.get(ordinal).is_some_and(is_ready));
    ready.map(|ordinal| ordinal.member(cluster)).collect()
}

/// Why silence may be the operator's own trouble: the silent members are ready, and no other member misses a leader.
fn doubt(unanswered: &[String], statuses: &BTreeMap<Ordinal, NodeStatus>) -> Option<String> {
    let mut groups = statuses.values().flat_map(|status| &status.shards);
    let first = unanswered.first()?;
    groups.all(|group| group.leader.is_some() || group.hibernating == Some(true)).then(|| {
        format!("members such as {first} are ready, and do not answer the operator in time; it may be overloaded, or cut off from them")
    })
}

/// The keyspaces of one group that has a quorum, and a leader that a ready pod knows.
fn self_reliant(statuses: &BTreeMap<Ordinal, NodeStatus>, pods: &BTreeMap<Ordinal, Pod>) -> BTreeSet<String> {
    let up = BTreeSet::from_iter(statuses.values().map(|status| &status.member_id));
    let mut keyspaces: BTreeMap<&String, BTreeMap<u64, bool>> = BTreeMap::new();
    for (ordinal, status) in statuses {
        for shard in &status.shards {
            let Some(keyspace) = &shard.keyspace else { continue };
            let has_quorum = shard.voters.iter().filter(|id| up.contains(id)).count() > shard.voters.len() / 2;
            let is_led = shard.leader.is_some() || shard.hibernating == Some(true);
            *keyspaces.entry(keyspace).or_default().entry(shard.id).or_default() |=
                has_quorum && is_led && is_ready(&pods[ordinal]);
        }
    }
    keyspaces.retain(|_, groups| groups.values().eq([&true]));
    keyspaces.into_keys().cloned().collect()
}

/// The admin URL of a pod.
pub(super) fn admin_url(address: &str, has_tls: bool) -> String {
    let (scheme, port) = (if has_tls { "https" } else { "http" }, names::ADMIN_PORT);
    // An IPv6 address needs brackets in a URL (RFC 3986, section 3.2.2).
    if address.contains(':') {
        format!("{scheme}://[{address}]:{port}")
    } else {
        format!("{scheme}://{address}:{port}")
    }
}

/// The status of every member that answers in time.
async fn statuses(
    admin: &AdminConnector,
    cluster: &str,
    urls: &BTreeMap<Ordinal, String>,
) -> BTreeMap<Ordinal, NodeStatus> {
    let asked = join_all(
        urls.iter()
            .map(|(ordinal, url)| async move { (*ordinal, admin.at(url).status().await) }),
    )
    .await;
    let mut statuses: BTreeMap<Ordinal, NodeStatus> = BTreeMap::new();
    for (ordinal, answer) in asked {
        match answer {
            // Another pod may have got the address meanwhile.
            Ok(status) if status.name == ordinal.member(cluster) => {
                statuses.insert(ordinal, status);
            }
            Ok(status) => {
                tracing::warn!(member = %ordinal.member(cluster), found = status.name, "another member answers at this address")
            }
            Err(error) => tracing::debug!(member = %ordinal.member(cluster), %error, "the member does not answer"),
        }
    }
    statuses
}

/// The conditions of the members that have any. A status tells only the first.
async fn member_conditions(
    admin: &AdminConnector,
    statuses: &BTreeMap<Ordinal, NodeStatus>,
    urls: &BTreeMap<Ordinal, String>,
) -> BTreeMap<Ordinal, Vec<MemberCondition>> {
    let mut asked = Vec::new();
    for (ordinal, status) in statuses {
        if let Some(url) = urls.get(ordinal).filter(|_| !status.not_ready_reason.is_empty()) {
            asked.push(async move { Some((*ordinal, admin.at(url).conditions().await.ok()?.member)) });
        }
    }
    join_all(asked).await.into_iter().flatten().collect()
}

/// Lost members may return after a recovery, and elect a leader. By its configuration, the members that have joined since
/// would count as removed, and lose their volumes. If no member has the recorded id, a person has recovered the cluster.
fn without_strangers(
    cluster: &RaftCluster,
    mut statuses: BTreeMap<Ordinal, NodeStatus>,
) -> BTreeMap<Ordinal, NodeStatus> {
    if let Some(recorded) = super::recorded_id(cluster)
        && statuses
            .values()
            .any(|status| status.cluster_id.as_deref() == Some(recorded))
    {
        statuses.retain(|_, status| status.cluster_id.as_ref().is_none_or(|id| id == recorded));
    }
    statuses
}

fn leader(statuses: &BTreeMap<Ordinal, NodeStatus>) -> Option<(Ordinal, &NodeStatus)> {
    let leader = view::leader(statuses.values())?;
    statuses
        .iter()
        .find(|(_, status)| status.member_id == leader.member_id)
        .map(|(ordinal, _)| (*ordinal, leader))
}

/// Where a cluster's members can be reached.
#[derive(Debug, Default)]
pub(crate) struct Listeners {
    /// The admin URL of the meta group's leader, which alone changes the shard map.
    pub(crate) leader: Option<String>,
    /// The admin URL of a member whose client port takes requests: the leader, unless that is on its way out.
    pub(crate) entrance: Option<String>,
    /// The ports of keyspaces, by the name of each member that gets clients and reports them.
    pub(crate) ports: BTreeMap<String, BTreeSet<u16>>,
    /// The members that clients reach, also those that only forward them.
    pub(crate) endpoints: BTreeSet<Ordinal>,
    /// The admin URL of each running member, and its [`meta_index`] if it responds.
    pub(crate) running: BTreeMap<Ordinal, (String, Option<u64>)>,
    /// See [`doubt`].
    pub(crate) doubt: Option<String>,
}

/// How much of the meta group's log a member has applied.
pub(crate) fn meta_index(status: &NodeStatus) -> u64 {
    status
        .shards
        .iter()
        .find(|group| group.id == view::META)
        .map_or(0, |meta| meta.applied_index)
}

pub(super) async fn listeners(admin: &AdminConnector, cluster: &RaftCluster, objects: &Objects) -> Listeners {
    let pods = &objects.pods;
    let urls = &super::admin_urls(pods, cluster.uid().as_deref());
    let statuses = statuses(admin, &cluster.name_any(), urls).await;
    let doubt = doubt(&unanswered(&cluster.name_any(), pods, urls, &statuses), &statuses);
    let statuses = without_strangers(cluster, statuses);
    let stays = |status: &NodeStatus| status.withdrawal.unwrap_or_default() == WithdrawalPhase::InService;
    let entrance = leader(&statuses).and_then(|(ordinal, status)| {
        let mut others = statuses
            .iter()
            .filter(|(_, other)| !stays(status) && other.ready && stays(other));
        urls.get(others.next().map_or(&ordinal, |(other, _)| other)).cloned()
    });
    Listeners {
        doubt,
        entrance,
        running: urls
            .iter()
            .map(|(ordinal, url)| (*ordinal, (url.clone(), statuses.get(ordinal).map(meta_index))))
            .collect(),
        leader: leader(&statuses).and_then(|(ordinal, _)| urls.get(&ordinal).cloned()),
        endpoints: statuses
            .iter()
            .filter(|(ordinal, status)| {
                (status.ready || is_ready(&pods[ordinal])) && objects.endpoints.obstacle(&pods[ordinal]).is_none()
            })
            .map(|(ordinal, _)| *ordinal)
            .collect(),
        ports: statuses
            .into_values()
            .filter(|status| status.ready)
            .filter_map(|status| Some((status.name, status.keyspace_ports?.into_iter().collect())))
            .collect(),
    }
}

/// Asks all members for their status, and the leader for the configuration and the shard map.
pub(crate) async fn ask(admin: &AdminConnector, cluster: &RaftCluster, pods: &BTreeMap<Ordinal, Pod>) -> MemberAnswers {
    let urls = &super::admin_urls(pods, cluster.uid().as_deref());
    let statuses = statuses(admin, &cluster.name_any(), urls).await;
    let unanswered = unanswered(&cluster.name_any(), pods, urls, &statuses);
    let doubt = doubt(&unanswered, &statuses);
    let reports = statuses
        .iter()
        .map(|(ordinal, status)| (*ordinal, view::report(status)))
        .collect();
    let conditions = member_conditions(admin, &statuses, urls).await;
    let statuses = without_strangers(cluster, statuses);
    let url_of = |ordinal: Ordinal| urls.get(&ordinal);
    let leader = leader(&statuses);
    let consensus = match leader {
        Some((ordinal, leader)) => match url_of(ordinal) {
            Some(url) => match admin.at(url).members().await {
                Ok(members) => view::consensus(leader, &members),
                Err(error) => {
                    tracing::warn!(%error, "cannot read the member list from the leader");
                    None
                }
            },
            None => None,
        },
        None => None,
    };
    let layout = match (&consensus, leader.and_then(|(ordinal, _)| url_of(ordinal))) {
        (Some(consensus), Some(url)) if consensus.group == view::META => match admin.at(url).layout().await {
            Ok(layout) => Some(layout),
            // Going on is safe: a member that holds replicas refuses its removal.
            Err(error) => {
                tracing::debug!(%error, "cannot read the shard map from the leader");
                None
            }
        },
        (Some(_) | None, Some(_) | None) => None,
    };
    let (listed, mut tenants) = match (&layout, leader.and_then(|(ordinal, _)| url_of(ordinal))) {
        (Some(_), Some(url)) => {
            let leader = admin.at(url);
            let (listed, tenants) = futures::join!(leader.conditions(), leader.tenants_with_orders_of(None));
            (listed.ok(), tenants.ok())
        }
        (Some(_) | None, Some(_) | None) => (None, None),
    };
    if let Some(tenants) = &mut tenants {
        tenants.version = 0;
    }
    MemberAnswers {
        conditions,
        withdrawals: statuses
            .iter()
            .filter_map(|(ordinal, status)| Some((*ordinal, status.withdrawal?)))
            .collect(),
        self_reliant: if consensus.is_none() {
            self_reliant(&statuses, pods)
        } else {
            BTreeSet::new()
        },
        closed: layout
            .iter()
            .flat_map(|layout| &layout.keyspaces)
            .filter(|keyspace| keyspace.loading)
            .map(|keyspace| keyspace.name.clone())
            .collect(),
        available: layout.as_ref().zip(listed).map(|(layout, listed)| {
            let presumed = layout
                .members
                .iter()
                .filter(|member| doubt.is_some() && unanswered.contains(&member.name));
            let answered = statuses.values().map(|status| status.member_id.as_str());
            let up: BTreeSet<&str> = answered.chain(presumed.map(|member| member.id.as_str())).collect();
            availability(layout, &listed, |id| up.contains(id))
        }),
        doubt,
        groups: view::groups(statuses.values()),
        silent_groups: layout
            .iter()
            .flat_map(|layout| view::silent_groups(layout, statuses.values()))
            .collect(),
        keyspaces: layout.iter().flat_map(keyspaces).collect(),
        volume_formats: statuses
            .iter()
            .filter_map(|(ordinal, status)| Some((*ordinal, status.formats.as_ref()?.volume)))
            .collect(),
        places: layout.as_ref().map(view::places),
        writes_refused: layout.as_ref().and_then(view::writes_refused),
        loading: layout
            .as_ref()
            .map(|layout| is_loading(&layout.keyspaces, names::DEFAULT_KEYSPACE)),
        tenants,
        reports,
        consensus,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_ipv6_address_is_put_in_brackets() {
        assert_eq!(super::admin_url("10.0.0.7", false), "http://10.0.0.7:2381");
        assert_eq!(super::admin_url("fd00::7", true), "https://[fd00::7]:2381");
    }
}
