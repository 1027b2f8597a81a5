//! Tells the meta group where members run, so that the replicas of a shard are spread over zones and nodes, and which
//! members are to keep no last copy. Best effort: a cluster works without it, and the next reconciliation tries again.

use std::collections::{BTreeMap, BTreeSet};

use althing_admin::LabelsRequest;
use althing_crds::{ValidatedCluster, names};
use althing_plan::model::{MemberId, Slot};
use k8s_openapi::api::core::v1::Node;
use kube::{Api, ResourceExt};

use crate::cluster::observe::ObservedCluster;
use crate::context::Context;

/// What to report about one member.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Telling {
    /// Nothing: the shard map is up to date.
    Known,
    /// The pod's node, with the zone of that node.
    AskZone { node: String },
    /// These labels.
    Say(BTreeMap<String, String>),
}

/// Compares a pod's labels with the shard map. A pod never changes its node, so its zone is read once.
fn telling(seen: &BTreeMap<String, String>, known: &BTreeMap<String, String>) -> Telling {
    match seen.get(names::PLACE_NODE) {
        None => Telling::Known,
        Some(_) if seen.contains_key(names::PLACE_ZONE) => {
            let same = |key| known.get(key) == seen.get(key);
            if same(names::PLACE_NODE) && same(names::PLACE_ZONE) {
                Telling::Known
            } else {
                Telling::Say(seen.clone())
            }
        }
        Some(node) if known.get(names::PLACE_NODE) == Some(node) => Telling::Known,
        Some(node) => Telling::AskZone { node: node.clone() },
    }
}

/// Reports to the leader, if there is one. Returns whether there was something to report.
pub(crate) async fn tell(
    context: &Context,
    cluster: &ValidatedCluster,
    world: &ObservedCluster,
    evacuate: &BTreeSet<MemberId>,
) -> bool {
    let mut has_news = false;
    let (Some(places), Some(leader)) = (&world.observed.places, world.leader()) else {
        return has_news;
    };
    let slots = world.observed.slots.values();
    let slots: BTreeMap<&MemberId, &Slot> = slots
        .filter_map(|slot| Some((&slot.report.as_ref()?.member_id, slot)))
        .collect();
    for (member, place) in places {
        let seen = slots.get(member).map(|slot| &slot.labels);
        let mut labels = match seen.map_or(Telling::Known, |seen| telling(seen, &place.labels)) {
            Telling::Known => place.labels.clone(),
            Telling::Say(labels) => labels,
            Telling::AskZone { node } => {
                let zone = zone(context, &node)
                    .await
                    .map(|zone| (names::PLACE_ZONE.to_owned(), zone));
                [(names::PLACE_NODE.to_owned(), node)].into_iter().chain(zone).collect()
            }
        };
        labels.remove(names::PLACE_EVACUATE);
        if evacuate.contains(member) {
            labels.insert(names::PLACE_EVACUATE.to_owned(), "true".to_owned());
        }
        if labels == place.labels {
            continue;
        }
        has_news = true;
        let request = LabelsRequest { labels };
        if let Err(error) = world.admin.at(leader).set_labels(&member.0, &request).await {
            tracing::warn!(cluster = cluster.name, %member, %error, "cannot tell the leader the member's labels");
        }
    }
    has_news
}

/// The zone of a node; `None` if it has none, or if the operator may not read nodes (it watches some namespaces only).
async fn zone(context: &Context, node: &str) -> Option<String> {
    let nodes: Api<Node> = Api::all(context.client.clone());
    match nodes.get_opt(node).await {
        Ok(found) => found?.labels().get(names::LABEL_ZONE).cloned(),
        Err(error) => {
            tracing::debug!(node, %error, "cannot read the zone of the node");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn a_member_is_placed_once_and_again_when_it_has_moved() {
        let asked = Telling::AskZone { node: "n1".into() };
        assert_eq!(telling(&labels(&[]), &labels(&[])), Telling::Known, "not scheduled yet");
        assert_eq!(telling(&labels(&[("node", "n1")]), &labels(&[])), asked);
        assert_eq!(
            telling(&labels(&[("node", "n1")]), &labels(&[("node", "n1"), ("zone", "a")])),
            Telling::Known
        );
        assert_eq!(
            telling(&labels(&[("node", "n1")]), &labels(&[("node", "n2"), ("zone", "a")])),
            asked
        );
        let both = labels(&[("node", "n1"), ("zone", "b")]);
        assert_eq!(
            telling(&both, &labels(&[("node", "n1"), ("zone", "a")])),
            Telling::Say(both.clone())
        );
        assert_eq!(telling(&both, &both), Telling::Known);
    }
}
