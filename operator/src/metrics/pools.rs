//! A few series for each pool, and one for each claim that is not bound.

use std::sync::Arc;

use althing_crds::RaftClusterPoolStatus;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PoolLabels {
    namespace: String,
    pool: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ClaimLabels {
    namespace: String,
    claim: String,
}

type Figure = fn(&RaftClusterPoolStatus) -> i64;

#[derive(Clone, Debug)]
pub(crate) struct PoolMetrics {
    figures: Arc<[(Family<PoolLabels, Gauge>, Figure); 4]>,
    unbound: Family<ClaimLabels, Gauge>,
}

fn count(items: impl Iterator) -> i64 {
    items.count().try_into().unwrap_or(i64::MAX)
}

impl PoolMetrics {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let mut figure = |name: &str, help: &str, figure: Figure| {
            let family = Family::<PoolLabels, Gauge>::default();
            registry.register(name, help, family.clone());
            (family, figure)
        };
        let figures = [
            figure("althing_pool_tenants", "Layouts in a pool's clusters", |status| {
                status.tenants
            }),
            figure(
                "althing_pool_vacancies",
                "Further tenants of the default quota that fit a pool, with the clusters that it may add",
                |status| status.vacancies,
            ),
            figure(
                "althing_pool_tenants_to_move",
                "Tenants that a pool's drains and pins have yet to move",
                |status| status.tenants_to_move,
            ),
            figure(
                "althing_pool_moves_blocked",
                "Those of them that need a person, up to 64",
                |status| count(status.moves.iter().filter(|one| one.blocked.is_some())),
            ),
        ];
        let unbound = Family::<ClaimLabels, Gauge>::default();
        registry.register(
            "althing_claim_unbound",
            "1 while a KeyspaceClaim has no layout; absent otherwise",
            unbound.clone(),
        );
        Self {
            figures: Arc::new(figures),
            unbound,
        }
    }

    /// `None`: it is gone.
    pub(crate) fn pool(&self, namespace: &str, pool: &str, status: Option<&RaftClusterPoolStatus>) {
        let labels = PoolLabels {
            namespace: namespace.to_owned(),
            pool: pool.to_owned(),
        };
        for (family, figure) in self.figures.iter() {
            if let Some(status) = status {
                family.get_or_create(&labels).set(figure(status));
            } else {
                family.remove(&labels);
            }
        }
    }

    pub(crate) fn claim(&self, namespace: &str, claim: &str, is_unbound: bool) {
        let labels = ClaimLabels {
            namespace: namespace.to_owned(),
            claim: claim.to_owned(),
        };
        if is_unbound {
            self.unbound.get_or_create(&labels).set(1);
        } else {
            self.unbound.remove(&labels);
        }
    }
}
