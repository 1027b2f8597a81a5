//! How an order passes tenants to another site. Pure.
//!
//! An order binds its tenants when its target first reads it, and is spent then. A forced one takes them from their homes at once. A
//! planned one goes through the [`PlannedPhase`]s for each tenant, for as long as both sites declare it. Either site undoes it by a change
//! of the table, and so competes with the target's taking over.

use super::table::{ClusterView, Home, HomeState, HomeTable, LocationContents, OwnCluster, StandbyState};
use crate::format::sha256;
use althing_admin::homes::PromotionOrder;
use althing_admin::tenants::{TenantInfo, TenantPhase};
use serde::{Deserialize, Serialize};

/// Orders to one cluster that are remembered: one for each of its most tenants.
const SPENT_MAX: usize = 1_024;
const DIGEST_DIGITS: usize = 16;

/// `to` is the id of a cluster of the site that gets the tenant.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum HomePromotion {
    Forced { to: String },
    Planned { to: String, phase: PlannedPhase },
}

/// `by` is the id of the cluster that has the standby.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum PlannedPhase {
    /// The target loads it.
    Ordered,
    /// Its home may close it.
    Ready { by: String },
    /// Its home has saved all up to this revision, and is closed.
    Released { by: String, revision: i64 },
}

fn digest(order: &PromotionOrder) -> String {
    let json = serde_json::to_vec(order).expect("invariant: an order has text keys");
    sha256(&json)[..DIGEST_DIGITS].to_owned()
}

fn is_planned_to(promotion: Option<&HomePromotion>, cluster: &str) -> bool {
    matches!(promotion, Some(HomePromotion::Planned { to, .. }) if to == cluster)
}

impl Home {
    /// The target and the phase of its planned promotion.
    pub(super) fn planned(&self) -> Option<(&str, &PlannedPhase)> {
        match self.promotion.as_ref()? {
            HomePromotion::Planned { to, phase } => Some((to, phase)),
            HomePromotion::Forced { .. } => None,
        }
    }

    fn enter(&mut self, next: PlannedPhase) {
        if let Some(HomePromotion::Planned { phase, .. }) = &mut self.promotion {
            // The closure that is released has the present generation.
            self.generation += u64::from(!matches!(next, PlannedPhase::Released { .. }));
            *phase = next;
        }
    }
}

impl HomeTable {
    /// The planned order that a cluster declares.
    pub(super) fn order_of(&self, cluster: &str) -> Option<&PromotionOrder> {
        self.clusters.get(cluster)?.order.as_ref()
    }

    /// Whether a cluster of the own site declares the same order as its target.
    pub(super) fn consents(&self, own: &OwnCluster, to: &str) -> bool {
        let is_own_consent = |id: &String| self.order_of(id) == self.order_of(to) && self.is_at_site(own, id);
        self.order_of(to).is_some() && self.clusters.keys().any(is_own_consent)
    }

    fn pass_names(&mut self, to: &str) {
        // The other clusters of that site take it again.
        for (id, cluster) in &mut self.clusters {
            cluster.creates_names = id == to;
        }
        self.names_promotion = None;
    }

    /// Records the cluster's order. What an earlier one has bound is free again, unless it was forced.
    pub(super) fn follow_order(&mut self, own: &OwnCluster, contents: &LocationContents) {
        let planned = own.order.as_ref().filter(|order| !order.force);
        // A recovery leaves the records of earlier ids behind.
        let is_outdated =
            |id: &&String| self.is_own(own, id) && self.order_of(id) != planned.filter(|_| **id == own.id);
        for id in Vec::from_iter(self.clusters.keys().filter(is_outdated).cloned()) {
            let bound = self
                .tenants
                .values_mut()
                .filter(|home| is_planned_to(home.promotion.as_ref(), &id));
            bound.for_each(Home::end_promotion);
            self.names_promotion.take_if(|names| is_planned_to(Some(names), &id));
            let order = planned.filter(|_| id == own.id).cloned();
            self.clusters.entry(id).or_default().order = order;
        }
        if let Some(order) = own.order.as_ref().filter(|order| order.to == own.id) {
            self.bind(own, order, contents);
        }
        if let Some(HomePromotion::Planned { to, .. }) = self.names_promotion.clone() {
            let is_bound = |home: &Home| is_planned_to(home.promotion.as_ref(), &to);
            if self.site_creates_names(own) && self.consents(own, &to) && !self.tenants.values().any(is_bound) {
                self.pass_names(&to);
            }
        }
    }

    fn bind(&mut self, own: &OwnCluster, order: &PromotionOrder, contents: &LocationContents) {
        let digest = digest(order);
        let sources = Vec::from_iter(order.from.iter().filter(|id| !self.is_at_site(own, id)));
        let is_found = |id: &&String| self.knows(id) || order.force && contents.indexes.contains_key(*id);
        if self.clusters[&own.id].spent.contains(&digest) || !sources.iter().any(is_found) {
            return;
        }
        for (id, tenants) in contents
            .indexes
            .iter()
            .filter(|(id, _)| order.force && sources.contains(id))
        {
            if !self.knows(id) {
                self.clusters.entry(id.clone()).or_default();
                for (name, uid) in tenants {
                    let home = Home::new(id, uid, HomeState::Serving);
                    self.tenants.entry(own.key(name)).or_insert(home);
                }
            }
        }
        let to = own.id.clone();
        let promotion = match order.force {
            true => HomePromotion::Forced { to },
            false => HomePromotion::Planned {
                to,
                phase: PlannedPhase::Ordered,
            },
        };
        let is_to_replaced =
            |promotion: &HomePromotion| order.force && sources.iter().any(|id| is_planned_to(Some(promotion), id));
        self.names_promotion
            .take_if(|names| order.keyspaces.is_empty() && is_to_replaced(names));
        for (key, home) in &mut self.tenants {
            let is_named =
                order.keyspaces.is_empty() || own.keyspace(key).is_some_and(|name| order.keyspaces.contains(name));
            let is_free = order.force || home.promotion.is_none() && home.state != HomeState::Deleted;
            if is_named && is_free && home.state != HomeState::Purged && sources.iter().any(|id| *id == home.heir()) {
                home.end_promotion();
                home.promotion = Some(promotion.clone());
                home.former
                    .extend(sources.iter().filter(|_| order.force).map(|id| (*id).clone()));
            } else if is_named && home.promotion.as_ref().is_some_and(is_to_replaced) {
                // Its home may have closed it for a cluster that is lost.
                home.end_promotion();
            }
        }
        let has_names = |id: &&String| self.clusters.get(*id).is_some_and(|source| source.creates_names);
        if order.keyspaces.is_empty() && (sources.iter().any(has_names) || !self.has_name_creator()) {
            match order.force {
                true => self.pass_names(&own.id),
                false => self.names_promotion = Some(promotion),
            }
        }
        let spent = &mut self.clusters.entry(own.id.clone()).or_default().spent;
        spent.push(digest);
        spent.drain(..spent.len().saturating_sub(SPENT_MAX));
    }

    /// Takes the own cluster's next step in a tenant's planned promotion, as its home or as its standby.
    pub(super) fn advance_promotion(&mut self, view: &ClusterView<'_>, tenant: &TenantInfo) {
        let (own, key) = (view.own, view.own.key(&tenant.name));
        let Some(known) = self.tenants.get(&key) else { return };
        let Some((to, phase)) = known.planned() else { return };
        let (mut home, to) = (known.clone(), to.to_owned());
        if self.is_own(own, home.cluster()) {
            let closure = tenant
                .closure
                .filter(|closure| closure.closed_at.is_some() && closure.generation == home.generation);
            let saved = closure
                .filter(|_| self.consents(own, &to))
                .and_then(|closure| closure.saved_revision);
            match (phase, saved) {
                _ if home.state == HomeState::Deleted => home.end_promotion(),
                (PlannedPhase::Ready { by }, Some(revision)) => home.enter(PlannedPhase::Released {
                    by: by.clone(),
                    revision,
                }),
                (PlannedPhase::Ready { .. }, None) if closure.is_some() => home.enter(PlannedPhase::Ordered),
                (PlannedPhase::Released { .. }, None) => home.enter(PlannedPhase::Ordered),
                (PlannedPhase::Ordered | PlannedPhase::Ready { .. } | PlannedPhase::Released { .. }, _) => {}
            }
        } else if self.is_at_site(own, &to) {
            let is_closed = tenant.phase == TenantPhase::Loading;
            let standby = view.standbys.get(&tenant.name).filter(|_| is_closed);
            match (phase, standby) {
                (PlannedPhase::Ordered, Some(StandbyState::Loaded { .. })) if home.state == HomeState::Serving => {
                    home.enter(PlannedPhase::Ready { by: own.id.clone() });
                }
                (PlannedPhase::Ready { by } | PlannedPhase::Released { by, .. }, _)
                    if self.is_own(own, by) && (!is_closed || standby == Some(&StandbyState::Failed)) =>
                {
                    home.enter(PlannedPhase::Ordered);
                }
                (PlannedPhase::Released { by, revision }, Some(StandbyState::Loaded { cluster, through }))
                    if self.is_own(own, by) && cluster == home.cluster() && through.0 >= *revision =>
                {
                    home.handed_over_at = Some(*revision);
                    self.take_over(own, &mut home, tenant);
                    if is_planned_to(self.names_promotion.as_ref(), &to) {
                        self.pass_names(&to);
                    }
                }
                _ => {}
            }
        }
        self.tenants.insert(key, home);
    }
}
