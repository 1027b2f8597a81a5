//! Which cluster gets a tenant: of those with room, the one with the fewest.

use std::collections::BTreeMap;

use althing_crds::names;

use super::view::{ClusterHealth, PoolCluster, PoolView, bytes, quota_budget};

/// What a cluster has, with what is moving in.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct ClusterLoad {
    pub(super) tenants: u64,
    pub(super) quota: u64,
}

/// Where `spec.pins` has a tenant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pin<'a> {
    Cluster(&'a str),
    Dedicated,
}

pub(super) struct Placement<'a> {
    view: PoolView<'a>,
    loads: BTreeMap<&'a str, ClusterLoad>,
    /// By the names of layouts.
    pub(super) pins: BTreeMap<String, Pin<'a>>,
}

/// The part of a cluster's quotas that new tenants get. The rest is for those that raise theirs.
fn share(budget: u64) -> u64 {
    budget / 4 * 3
}

impl<'a> Placement<'a> {
    pub(super) fn new(view: PoolView<'a>) -> Self {
        let pins = view.pool.spec.pins.iter().map(|pin| {
            let layout = names::claim_layout(view.name(), &pin.namespace, &pin.claim);
            (layout, pin.cluster.as_deref().map_or(Pin::Dedicated, Pin::Cluster))
        });
        let mut placement = Self {
            view,
            loads: BTreeMap::new(),
            pins: pins.collect(),
        };
        for tenant in view.tenants.values() {
            placement.add(&tenant.cluster, tenant.quota);
        }
        for one in view.moves.iter().filter(|one| one.is_open()) {
            if let Some(tenant) = view.tenants.get(&one.layout).filter(|tenant| tenant.cluster != one.to) {
                placement.add(&one.to, tenant.quota);
            }
        }
        placement
    }

    pub(super) fn add(&mut self, cluster: &'a str, quota: u64) {
        let load = self.loads.entry(cluster).or_default();
        (load.tenants, load.quota) = (load.tenants + 1, load.quota.saturating_add(quota));
    }

    pub(super) fn load(&self, cluster: &str) -> ClusterLoad {
        self.loads.get(cluster).copied().unwrap_or_default()
    }

    fn tenants_max(&self) -> u64 {
        self.view.pool.spec.tenants.per_cluster.unsigned_abs().into()
    }

    /// How many more tenants of a quota fit. An empty cluster takes one that needs all of it.
    fn room(&self, load: ClusterLoad, budget: u64, quota: u64) -> u64 {
        let by_quota = share(budget).saturating_sub(load.quota) / quota.max(1);
        let by_quota = by_quota.max((load.tenants == 0 && quota <= budget).into());
        by_quota.min(self.tenants_max().saturating_sub(load.tenants))
    }

    /// That of a cluster that the pool would add.
    pub(super) fn template_budget(&self) -> u64 {
        quota_budget(&self.view.pool.spec.template, self.view.pool.spec.tenants.replicas)
    }

    /// The layout that has a cluster to itself.
    pub(super) fn dedication<'c>(&self, cluster: &'c PoolCluster) -> Option<&'c str> {
        let layout = cluster.dedicated_to.as_deref();
        layout.filter(|layout| self.pins.get(*layout) == Some(&Pin::Dedicated))
    }

    /// Why a cluster gets no further tenant, whether or not it has room and answers.
    fn exclusion(&self, name: &str, cluster: &PoolCluster) -> Option<String> {
        let leaves = (self.view.is_draining(name) || cluster.is_deleting).then(|| "it is being emptied".to_owned());
        leaves.or_else(|| cluster.unfit.clone())
    }

    /// Why a cluster does not get the next claim.
    pub(super) fn closure(&self, name: &str, cluster: &PoolCluster) -> Option<String> {
        let quota = bytes(&self.view.pool.spec.tenants.quota);
        let other = match (cluster.readiness(), self.dedication(cluster)) {
            (_, Some(layout)) => Some(format!("it is dedicated to {layout}")),
            (ClusterHealth::Starting, _) => Some("it is starting".to_owned()),
            (ClusterHealth::Silent, _) => Some("it does not answer".to_owned()),
            (ClusterHealth::Changing | ClusterHealth::Settled, _) => {
                (self.room(self.load(name), cluster.quota_budget, quota) == 0).then(|| "it is full".to_owned())
            }
        };
        self.exclusion(name, cluster).or(other)
    }

    /// Whether the pins let a tenant be in a cluster.
    pub(super) fn permits(&self, layout: &str, name: &str, cluster: &PoolCluster) -> bool {
        match self.pins.get(layout) {
            Some(Pin::Dedicated) => self.dedication(cluster) == Some(layout),
            Some(Pin::Cluster(pinned)) => *pinned == name,
            None => self.dedication(cluster).is_none(),
        }
    }

    /// Whether a drain or a pin takes a tenant out of one of the pool's clusters.
    pub(super) fn is_misplaced(&self, layout: &str, name: &str) -> bool {
        let cluster = self.view.clusters.get(name);
        cluster.is_some_and(|cluster| self.view.is_draining(name) || !self.permits(layout, name, cluster))
    }

    /// Among the clusters of a `health`.
    pub(super) fn choose(&self, layout: &str, quota: u64, health: &[ClusterHealth]) -> Option<&'a str> {
        let fit = self.view.clusters.iter().filter(|(name, cluster)| {
            health.contains(&cluster.readiness())
                && self.exclusion(name, cluster).is_none()
                && self.permits(layout, name, cluster)
                && self.room(self.load(name), cluster.quota_budget, quota) > 0
        });
        fit.map(|(name, _)| name.as_str())
            .min_by_key(|name| self.load(name).tenants)
    }

    /// Those that take any claim, once they answer.
    fn shared(&self) -> impl Iterator<Item = (ClusterLoad, u64)> {
        let all = self.view.clusters.iter();
        all.filter(|(name, cluster)| self.exclusion(name, cluster).is_none() && self.dedication(cluster).is_none())
            .map(|(name, cluster)| (self.load(name), cluster.quota_budget))
    }

    /// Whether no cluster is below four fifths of its tenants, with room for the largest claim.
    pub(super) fn is_nearly_full(&self) -> bool {
        let largest = bytes(&self.view.pool.spec.tenants.max_quota).min(self.template_budget());
        !self
            .shared()
            .any(|(load, budget)| load.tenants * 5 < self.tenants_max() * 4 && self.room(load, budget, largest) > 0)
    }

    /// How many clusters may be added now.
    pub(super) fn clusters_left(&self) -> u64 {
        let count = |names: Vec<&String>| u64::try_from(names.len()).unwrap_or(u64::MAX);
        let (leaving, staying): (Vec<_>, Vec<_>) =
            self.view.clusters.keys().partition(|name| self.view.is_draining(name));
        let most = u64::from(self.view.pool.spec.max_clusters.unsigned_abs());
        most.saturating_sub(count(staying) + count(leaving).saturating_sub(1))
    }

    /// How many more tenants of a quota fit, with the clusters that may be added.
    pub(super) fn vacancies(&self, quota: u64) -> u64 {
        let present: u64 = self.shared().map(|(load, budget)| self.room(load, budget, quota)).sum();
        present + self.clusters_left() * self.room(ClusterLoad::default(), self.template_budget(), quota)
    }

    /// Whether a tenant that no cluster takes now gets one without a person's help.
    pub(super) fn will_fit(&self, layout: &str, quota: u64) -> bool {
        let any = [
            ClusterHealth::Starting,
            ClusterHealth::Silent,
            ClusterHealth::Changing,
            ClusterHealth::Settled,
        ];
        let may_add = match self.pins.get(layout) {
            Some(Pin::Cluster(_)) => false,
            Some(Pin::Dedicated) => self.lacks_cluster(layout),
            None => true,
        };
        self.choose(layout, quota, &any).is_some()
            || may_add && self.clusters_left() > 0 && quota <= self.template_budget()
    }

    /// Whether no cluster that stays is dedicated to a layout.
    pub(super) fn lacks_cluster(&self, layout: &str) -> bool {
        let mut all = self.view.clusters.iter();
        !all.any(|(name, cluster)| self.dedication(cluster) == Some(layout) && !self.view.is_draining(name))
    }

    /// Whether the quotas in a cluster may grow by so many bytes.
    pub(super) fn may_grow(&self, cluster: &str, bytes: u64) -> bool {
        let budget = self.view.clusters.get(cluster).map_or(0, |one| one.quota_budget);
        self.load(cluster).quota.saturating_add(bytes) <= budget
    }
}
