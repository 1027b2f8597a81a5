//! The ports that a cluster's tenants have had. A network policy may outlive its tenant, and would open the port's next one. So
//! a new tenant gets a port that none has had, or else the one that has been free for the longest.

use std::collections::BTreeSet;

use althing_crds::RaftCluster;
use althing_crds::names::ASSIGNED_PORTS;
use kube::ResourceExt;

/// On the cluster, such as `12001,12000,12002-12040`.
pub(crate) const ANNOTATION: &str = "althing.dev/assigned-ports";

/// The free ports in the order in which they were freed, then those in use.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct PortHistory(Vec<u16>);

impl PortHistory {
    pub(crate) fn of(cluster: &RaftCluster) -> Self {
        Self::parse(cluster.annotations().get(ANNOTATION).map_or("", String::as_str))
    }

    /// Skips what is no range of assigned ports.
    fn parse(text: &str) -> Self {
        let port = |text: &str| text.parse().ok().filter(|port| ASSIGNED_PORTS.contains(port));
        let ranges = text.split(',').filter_map(|range| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            Some(port(first)?..=port(last)?)
        });
        Self(ranges.flatten().take(ASSIGNED_PORTS.len()).collect())
    }

    pub(crate) fn text(&self) -> String {
        let ranges = self
            .0
            .chunk_by(|port, next| port + 1 == *next)
            .map(|range| match range {
                [first, .., last] => format!("{first}-{last}"),
                single => single[0].to_string(),
            });
        Vec::from_iter(ranges).join(",")
    }

    /// The history when these ports are in use.
    pub(crate) fn with(&self, used: &BTreeSet<u16>) -> Self {
        let free = self.0.iter().filter(|port| !used.contains(port));
        Self(free.chain(used).copied().collect())
    }

    /// All ports, the best for a new tenant first.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = u16> {
        let known = BTreeSet::from_iter(self.0.iter().copied());
        ASSIGNED_PORTS
            .filter(move |port| !known.contains(port))
            .chain(self.0.iter().copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_return_in_the_order_in_which_they_were_freed_once_all_were_used() {
        let (mut used, mut history) = (
            BTreeSet::from_iter(12000..13999),
            PortHistory::parse("x,80,12000-13998,-"),
        );
        for freed in [12500, 12000] {
            used.remove(&freed);
            history = PortHistory::parse(&history.with(&used).text());
        }
        assert_eq!(history.text(), "12500,12000-12499,12501-13998");
        assert_eq!(Vec::from_iter(history.candidates().take(3)), [13999, 12500, 12000]);
    }
}
