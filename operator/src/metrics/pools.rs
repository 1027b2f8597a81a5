//! A few series for each pool, and one for each claim that is not bound.

use althing_crds::RaftClusterPoolStatus;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::{ClaimLabels, PoolLabels};

#[derive(Clone, Debug)]
pub(crate) struct PoolMetrics {
    pub(super) tenants: Family<PoolLabels, Gauge>,
    pub(super) vacancies: Family<PoolLabels, Gauge>,
    pub(super) to_move: Family<PoolLabels, Gauge>,
    pub(super) blocked: Family<PoolLabels, Gauge>,
    pub(super) unbound: Family<ClaimLabels, Gauge>,
}

impl PoolMetrics {
    /// `None`: it is gone.
    pub(crate) fn pool(&self, namespace: &str, pool: &str, status: Option<&RaftClusterPoolStatus>) {
        let labels = PoolLabels {
            namespace: namespace.to_owned(),
            pool: pool.to_owned(),
        };
        let figures = status.map(|status| {
            let blocked = status.moves.iter().map(|one| i64::from(one.blocked.is_some())).sum();
            [status.tenants, status.vacancies, status.tenants_to_move, blocked]
        });
        for (at, family) in [&self.tenants, &self.vacancies, &self.to_move, &self.blocked]
            .into_iter()
            .enumerate()
        {
            if let Some(figures) = figures {
                family.get_or_create(&labels).set(figures[at]);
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
