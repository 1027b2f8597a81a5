//! Creates a pool's clusters, takes a new template through them, and deletes those that are drained.

use std::collections::{BTreeMap, BTreeSet};

use althing_crds::{ClaimRef, PoolClusterStatus, Promotion, RaftClusterPoolStatus, Retention};
use k8s_openapi::jiff::Timestamp;

use super::moves::{self, MovePlan};
use super::placement::{Pin, Placement};
use super::view::{ClusterHealth, PoolCluster, PoolView, bytes};
use super::{release, stuck, waits};
use crate::Reason;
use crate::layout::Obstacle;

/// Moves in the status.
const LISTED_MAX: usize = 64;

/// What to do for a pool.
#[derive(Clone, PartialEq, Debug)]
pub enum PoolStep {
    /// Create a cluster from the template.
    CreateCluster {
        /// Its name.
        name: String,
        /// The layout that gets it to itself.
        dedicated_to: Option<String>,
    },
    /// Have a cluster that has joined count as having the template, without changing it.
    Adopt(String),
    /// Give a cluster the template.
    ApplyTemplate(String),
    /// Give a cluster the pool's order.
    SetPromotion(String, Option<Promotion>),
    /// Say what becomes of a cluster's volumes at its deletion.
    SetVolumeRetention(String, Retention),
    /// Delete a cluster.
    DeleteCluster(String),
    /// Create a migration that switches by itself.
    Move {
        /// The layout.
        layout: String,
        /// The cluster that gets its tenant.
        to: String,
    },
    /// Read a layout anew, and do what [`release::drop_standby`] says. Its claim then gets another.
    DropStandby(String),
    /// Delete a migration.
    EndMove(String),
    /// Read a layout anew, and do what [`release::tend`] says.
    Tend(String),
}

/// What a pool's plan depends on beside its [`PoolView`].
#[derive(Clone, Copy)]
pub struct PoolSurroundings<'a> {
    /// The names of all clusters in its namespace.
    pub cluster_names: &'a BTreeSet<String>,
    /// The keyspaces with a restore that has not ended.
    pub restoring: &'a BTreeSet<String>,
    /// Whether a claim seems to be gone.
    pub is_gone: &'a dyn Fn(&ClaimRef) -> bool,
    /// The time.
    pub now: Timestamp,
}

/// What to do, and to tell.
#[derive(Clone, PartialEq, Debug)]
pub struct PoolPlan {
    /// None depends on another.
    pub steps: Vec<PoolStep>,
    /// Without its conditions.
    pub status: RaftClusterPoolStatus,
    /// Why it is not as declared.
    pub obstacle: Option<Obstacle>,
}

struct FleetPlanner<'a> {
    view: PoolView<'a>,
    /// With the moves that are planned.
    placement: Placement<'a>,
    steps: Vec<PoolStep>,
    obstacles: Vec<Obstacle>,
}

fn number(count: impl TryInto<i64>) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

/// Decides what to do now.
#[must_use]
pub fn plan(view: PoolView<'_>, around: PoolSurroundings<'_>) -> PoolPlan {
    let mut placement = Placement::new(view);
    let mut status = RaftClusterPoolStatus {
        clusters: clusters(view, &placement),
        ..RaftClusterPoolStatus::default()
    };
    let MovePlan {
        steps,
        mut moves,
        targets,
    } = moves::plan(view, &mut placement, around.restoring);
    let mut planner = FleetPlanner {
        view,
        placement,
        steps,
        obstacles: Vec::new(),
    };
    let blocked = moves.first().and_then(|one| Some((&one.layout, one.blocked.as_ref()?)));
    if let Some((layout, why)) = blocked {
        let message = format!("ShardLayout {layout} cannot move: {why}");
        planner.obstacles.push(stuck(Reason::MoveBlocked, message));
    } else if !moves.is_empty() && view.pool.spec.concurrent_moves == 0 {
        let message = format!("spec.concurrentMoves is 0, and {} tenants are to move", moves.len());
        planner.obstacles.push(waits(Reason::Paused, message));
    } else if !moves.is_empty() {
        let message = format!("{} tenants are to move, as status.moves shows", moves.len());
        planner.obstacles.push(waits(Reason::Draining, message));
    }
    planner.tend(around);
    planner.roll(&targets);
    planner.retire();
    status.last_ordinal = planner.grow(around.cluster_names);
    let vacancies = planner.placement.vacancies(bytes(&view.pool.spec.tenants.quota));
    let without_target = moves
        .iter()
        .filter(|one| one.to.is_none() && one.blocked.is_none())
        .count();
    let vacancies = vacancies.saturating_sub(number(without_target).unsigned_abs());
    planner.assess(vacancies);
    let tenants = view
        .tenants
        .values()
        .filter(|one| view.clusters.contains_key(&one.cluster));
    (status.tenants, status.vacancies) = (number(tenants.count()), number(vacancies));
    status.tenants_to_move = number(moves.len());
    moves.truncate(LISTED_MAX);
    status.moves = moves;
    // A full pool may be draining for that very reason.
    let rank = |one: &Obstacle| (one.reason == Reason::PoolFull, !one.stuck);
    PoolPlan {
        steps: planner.steps,
        status,
        obstacle: planner.obstacles.into_iter().min_by_key(rank),
    }
}

fn clusters(view: PoolView<'_>, placement: &Placement<'_>) -> Vec<PoolClusterStatus> {
    let status = |(name, cluster): (&String, &PoolCluster)| PoolClusterStatus {
        name: name.clone(),
        tenants: number(placement.load(name).tenants),
        quota_bytes: number(placement.load(name).quota),
        quota_bytes_max: number(cluster.quota_budget),
        closed: placement.closure(name, cluster),
    };
    view.clusters.iter().map(status).collect()
}

impl FleetPlanner<'_> {
    fn staying(&self) -> impl Iterator<Item = (&String, &PoolCluster)> {
        let all = self.view.clusters.iter();
        all.filter(|(name, cluster)| !self.view.is_draining(name) && !cluster.is_deleting)
    }

    fn tend(&mut self, around: PoolSurroundings<'_>) {
        let view = self.view;
        let moved = BTreeSet::from_iter(view.moves.iter().filter(|one| one.is_own).map(|one| &one.layout));
        for (layout, tenant) in view.tenants {
            let claim = tenant.claim.as_ref().filter(|claim| claim.pool == view.name());
            let is_ours = claim.is_some() || moved.contains(layout) || view.is_draining(&tenant.declared_cluster);
            let is_due = |claim: &ClaimRef| match claim.released_at {
                None => (around.is_gone)(claim),
                Some(_) => release::has_expired(claim, around.now),
            };
            let has_moved = is_ours && tenant.declared_cluster != tenant.cluster;
            if has_moved || claim.is_some_and(is_due) && view.open_move(layout).is_none_or(|_| !tenant.is_deletable) {
                self.steps.push(PoolStep::Tend(layout.clone()));
            }
        }
        for (name, cluster) in view.clusters {
            let order = &view.pool.spec.promotion;
            if cluster.promotion.as_ref().is_some_and(|present| present != order) {
                self.steps.push(PoolStep::SetPromotion(name.clone(), order.clone()));
            }
        }
    }

    /// The next cluster gets the template when all that have it are as declared. `targets` are getting tenants.
    fn roll(&mut self, targets: &BTreeSet<String>) {
        let hash = self.view.pool.spec.template_hash();
        let joined = self.staying().filter(|(_, cluster)| cluster.template.is_none());
        let joined = Vec::from_iter(joined.map(|(name, _)| PoolStep::Adopt(name.clone())));
        let is_current = |cluster: &PoolCluster| cluster.template.as_ref().is_none_or(|has| *has == hash);
        let (current, outdated): (BTreeMap<_, _>, BTreeMap<_, _>) =
            self.staying().partition(|(_, one)| is_current(one));
        let is_settled = |cluster: &PoolCluster| cluster.health == ClusterHealth::Settled;
        let unsettled = current.iter().find(|(_, cluster)| !is_settled(cluster));
        // One that has failed with an earlier template is first, so that no second one fails beside it.
        let failed = outdated.iter().find(|(_, cluster)| !is_settled(cluster));
        let next = failed.or_else(|| outdated.iter().find(|(name, _)| !targets.contains(**name)));
        let step = next
            .filter(|_| unsettled.is_none())
            .map(|(name, _)| PoolStep::ApplyTemplate((*name).clone()));
        let left = format!(
            "{} of {} clusters lack the template",
            outdated.len(),
            outdated.len() + current.len()
        );
        let obstacle = match unsettled.map(|(name, cluster)| (name, cluster.health, &cluster.trouble)) {
            Some((name, _, Some(why))) if !outdated.is_empty() => Some(stuck(
                Reason::RolloutStopped,
                format!("{left}, and wait for RaftCluster {name}: {why}"),
            )),
            Some((name, _, Some(why))) => Some(stuck(Reason::NotAsDeclared, format!("RaftCluster {name}: {why}"))),
            _ if !outdated.is_empty() => Some(waits(Reason::RollingOut, left)),
            Some((name, ClusterHealth::Starting, None)) => {
                Some(waits(Reason::Creating, format!("RaftCluster {name} is starting")))
            }
            Some((name, _, None)) => Some(waits(
                Reason::NotAsDeclared,
                format!("RaftCluster {name} is not ready yet"),
            )),
            None => None,
        };
        self.steps.extend(joined.into_iter().chain(step));
        self.obstacles.extend(obstacle);
    }

    fn is_in_use(&self, name: &str) -> bool {
        let (mut tenants, mut moves) = (self.view.tenants.values(), self.view.moves.iter());
        tenants.any(|one| one.cluster == name || one.declared_cluster == name)
            || moves.any(|one| (one.is_open() || one.is_own) && (one.to == name || one.from.as_deref() == Some(name)))
    }

    /// Why a drained cluster without layouts stays.
    fn remainder(name: &str, cluster: &PoolCluster) -> Option<Obstacle> {
        let is_empty = cluster.tenants.unwrap_or(0) == 0 && cluster.undeclared.is_empty();
        let (why, is_stuck) = if cluster.health == ClusterHealth::Silent {
            ("it does not answer".to_owned(), true)
        } else if !is_empty {
            let why = format!("it has tenants without a layout, which `kubectl althing tenants {name}` lists");
            (why, !cluster.undeclared.is_empty())
        } else if !cluster.is_own {
            (
                "the pool has not created it. Unless its keyspace default is in use, delete it".to_owned(),
                true,
            )
        } else {
            return None;
        };
        let message = format!("RaftCluster {name} is drained, and stays because {why}");
        Some(if is_stuck {
            stuck(Reason::MoveBlocked, message)
        } else {
            waits(Reason::Draining, message)
        })
    }

    fn retire(&mut self) {
        let view = self.view;
        let kept = view.pool.spec.template.volume_retention.when_deleted;
        for (name, cluster) in view.clusters.iter().filter(|(_, cluster)| !cluster.is_deleting) {
            let is_drained = view.is_draining(name) && !self.is_in_use(name);
            let remainder = Self::remainder(name, cluster).filter(|_| is_drained);
            let goes = is_drained && remainder.is_none();
            // One that has not started may be about to find tenants on retained volumes.
            let is_known = cluster.health != ClusterHealth::Starting && cluster.tenants.is_some();
            let volumes = if goes && is_known { Retention::Delete } else { kept };
            if cluster.is_own && cluster.volumes != volumes && (goes || volumes == Retention::Retain) {
                self.steps.push(PoolStep::SetVolumeRetention(name.clone(), volumes));
            } else if goes && (cluster.health == ClusterHealth::Settled || !is_known || cluster.trouble.is_some()) {
                self.steps.push(PoolStep::DeleteCluster(name.clone()));
            }
            let leaving = view
                .is_draining(name)
                .then(|| waits(Reason::Draining, format!("RaftCluster {name} is being emptied")));
            self.obstacles.extend(remainder.or(leaving));
        }
    }

    /// Returns the last ordinal.
    fn grow(&mut self, taken: &BTreeSet<String>) -> i64 {
        let (view, prefix) = (self.view, format!("{}-", self.view.name()));
        let ordinal = |name: &String| name.strip_prefix(&prefix)?.parse::<u32>().ok().map(i64::from);
        let claimed = view
            .tenants
            .iter()
            .filter(|(_, one)| one.claim.as_ref().is_some_and(|claim| claim.pool == view.name()));
        let homes = BTreeMap::from_iter(claimed.map(|(layout, one)| (&one.cluster, layout)));
        let known = taken.iter().chain(homes.keys().copied()).filter_map(ordinal);
        let last = known
            .chain(view.pool.status.as_ref().map(|status| status.last_ordinal))
            .max();
        let last = last.unwrap_or(0);
        // It finds its volumes if they are retained, and is otherwise the standby of its tenants.
        if let Some((lost, layout)) = homes.iter().find(|(name, _)| !taken.contains(**name)) {
            let is_dedicated = self.placement.pins.get(*layout) == Some(&Pin::Dedicated);
            let is_alone = self.placement.load(lost).tenants == 1;
            self.create((*lost).clone(), (is_dedicated && is_alone).then(|| (*layout).clone()));
            return last;
        }
        let mut pins = self.placement.pins.iter();
        let homeless = pins.find(|(layout, pin)| **pin == Pin::Dedicated && self.placement.lacks_cluster(layout));
        let dedicated_to = homeless.map(|(layout, _)| layout.clone());
        let is_short = number(self.staying().count()) < view.pool.spec.min_clusters.into();
        let holds_one = self.placement.template_budget() >= bytes(&view.pool.spec.tenants.quota);
        let is_wanted = is_short || holds_one && (dedicated_to.is_some() || self.placement.is_nearly_full());
        // A template that fails costs one cluster.
        let is_starting = self
            .staying()
            .any(|(_, cluster)| cluster.health == ClusterHealth::Starting);
        if is_wanted && !is_starting && self.placement.clusters_left() > 0 {
            let names = (last + 1..).map(|ordinal| format!("{prefix}{ordinal}"));
            let name = names.into_iter().find(|name| !view.is_draining(name));
            self.create(name.expect("invariant: spec.drain is finite"), dedicated_to);
        }
        last
    }

    fn create(&mut self, name: String, dedicated_to: Option<String>) {
        let message = format!("RaftCluster {name} is starting");
        self.obstacles.push(waits(Reason::Creating, message));
        self.steps.push(PoolStep::CreateCluster { name, dedicated_to });
    }

    fn assess(&mut self, vacancies: u64) {
        let tenants = &self.view.pool.spec.tenants;
        if self.placement.template_budget() < bytes(&tenants.quota) {
            let message = format!(
                "spec.template.storage.size holds no tenant of {}: a volume needs twice the quotas of its tenants, and 1.5Gi",
                tenants.quota
            );
            self.obstacles.insert(0, stuck(Reason::Invalid, message));
        } else if vacancies == 0 {
            let message =
                "no further claim fits; raise spec.maxClusters, spec.tenants.perCluster or the template's storage.size";
            self.obstacles.push(stuck(Reason::PoolFull, message.to_owned()));
        }
    }
}
