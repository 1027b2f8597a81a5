//! The labels by which a keyspace's Service selects the pods that hold its shards. Keyspaces on the same members share one. Kubernetes
//! keeps the endpoints, so a lost member leaves them also while the operator is down.
//!
//! The cluster's reconciliation labels the pods, before any step that stops one. A layout's points its Service at a label only when
//! the pods have it, and a label stays while a Service selects it.

use althing_crds::names::digest;
use std::collections::{BTreeMap, BTreeSet};

use althing_crds::{KeyspaceSummary, names};
use althing_plan::model::Ordinal;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

const LABEL_PREFIX: &str = "members.althing.dev/";
/// Kubernetes' limit for the rest of a label's key.
const LABEL_NAME_MAX: usize = 63;
pub(crate) const LABEL_VALUE: &str = "true";

/// Some members of a cluster, and at least one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct MemberSet(BTreeSet<Ordinal>);

impl MemberSet {
    /// The voters of a keyspace's shards; `None` while none is known.
    pub(crate) fn of(cluster: &str, keyspace: &KeyspaceSummary) -> Option<Self> {
        let voters = keyspace.shards.iter().flat_map(|shard| &shard.voters);
        Self::new(
            voters
                .filter_map(|name| names::ordinal_of(cluster, name))
                .map(Ordinal)
                .collect(),
        )
    }

    pub(crate) fn new(ordinals: BTreeSet<Ordinal>) -> Option<Self> {
        (!ordinals.is_empty()).then_some(Self(ordinals))
    }

    /// Reads what [`Self::text`] has written.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let ordinals = text.split('-').map(|ordinal| ordinal.parse().ok().map(Ordinal));
        ordinals.collect::<Option<_>>().map(Self)
    }

    /// Such as `0-4-7`.
    pub(crate) fn text(&self) -> String {
        Vec::from_iter(self.0.iter().map(|ordinal| ordinal.0.to_string())).join("-")
    }

    /// The key of its label.
    pub(crate) fn label(&self) -> String {
        let text = self.text();
        let name = if text.len() <= LABEL_NAME_MAX {
            text
        } else {
            digest(&text)
        };
        format!("{LABEL_PREFIX}{name}")
    }

    pub(crate) fn ordinals(&self) -> impl Iterator<Item = Ordinal> {
        self.0.iter().copied()
    }

    /// Whether its pods have the label.
    pub(crate) fn is_labelled(&self, pods: &BTreeMap<Ordinal, Pod>) -> bool {
        let label = self.label();
        let mut own = self
            .0
            .iter()
            .filter_map(|ordinal| pods.get(ordinal))
            .filter(|pod| stays(pod))
            .peekable();
        own.peek().is_some() && own.all(|pod| pod.labels().contains_key(&label))
    }
}

/// A pod that is being deleted gets no new clients, and a change of its labels would cost an update of each Service.
fn stays(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_none()
}

/// The labels that each pod has to get, or to lose (`None`), so that exactly these sets can be selected, but for the
/// `withdrawn` labels.
pub(crate) fn label_changes(
    sets: &BTreeSet<MemberSet>,
    withdrawn: &BTreeSet<(Ordinal, String)>,
    pods: &BTreeMap<Ordinal, Pod>,
) -> BTreeMap<Ordinal, BTreeMap<String, Option<&'static str>>> {
    let mut wanted: BTreeMap<Ordinal, BTreeSet<String>> = BTreeMap::new();
    for set in sets {
        let label = set.label();
        for ordinal in &set.0 {
            wanted.entry(*ordinal).or_default().insert(label.clone());
        }
    }
    for (ordinal, label) in withdrawn {
        wanted.entry(*ordinal).or_default().remove(label);
    }
    let changes = pods.iter().filter(|(_, pod)| stays(pod)).map(|(ordinal, pod)| {
        let wanted = wanted.remove(ordinal).unwrap_or_default();
        let present = pod.labels().keys().filter(|key| key.starts_with(LABEL_PREFIX));
        let present: BTreeSet<String> = present.cloned().collect();
        let differing = wanted.symmetric_difference(&present);
        let changes = differing.map(|label| (label.clone(), wanted.contains(label).then_some(LABEL_VALUE)));
        (*ordinal, changes.collect::<BTreeMap<_, _>>())
    });
    changes.filter(|(_, changes)| !changes.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_of_any_size_has_a_label_that_kubernetes_takes() {
        assert_eq!(MemberSet::parse("7-0-4").unwrap().label(), "members.althing.dev/0-4-7");
        let all = MemberSet((0..1000).map(Ordinal).collect());
        assert_eq!(all.label().len(), LABEL_PREFIX.len() + 16);
        assert_eq!((MemberSet::parse(&all.text()), MemberSet::parse("")), (Some(all), None));
    }
}
