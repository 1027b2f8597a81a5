//! The homes of a location's tenants, and how each cluster changes them. Pure.
//!
//! A site is the clusters of one namespace. One site may create names. A promotion passes tenants to a site, where whichever cluster has
//! a closed keyspace of the name takes them.

use super::promotion::HomePromotion;
use crate::history::DEFAULT_KEYSPACE;
use crate::{RENEWAL_SECONDS, Revision};
use althing_admin::homes::PromotionOrder;
use althing_admin::migration::DeparturePhase;
use althing_admin::tenants::{TenantInfo, TenantList, TenantPhase, state_id};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The format that this version writes, and the newest that it reads.
pub(super) const FORMAT: u32 = 2;
/// A tenant's newest backups are those of one of its last homes.
const HOLDERS_MAX: usize = 16;

/// The cluster that reads and changes the table.
#[derive(Clone, Debug, Default)]
pub struct OwnCluster {
    /// Its id.
    pub id: String,
    /// Its name, by which the same manifest finds its `default` again.
    pub name: String,
    /// Only for people: each Kubernetes cluster may have one of this name.
    pub namespace: String,
    /// The UID of its declaration, which stays when a recovery changes its id.
    pub object: String,
    /// The same of the other clusters of its site.
    pub peers: BTreeSet<String>,
    /// The order in its declaration. A planned one to another cluster is its site's consent.
    pub order: Option<PromotionOrder>,
    /// Whether its declaration names backups for `default`.
    pub restores_default: bool,
}

/// What an agent knows of a closed keyspace that follows another site's tenant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StandbyState {
    /// It has the keys that a cluster has saved, up to a revision.
    Loaded {
        /// Its id.
        cluster: String,
        /// The revision.
        through: Revision,
    },
    /// It could not serve.
    Failed,
}

/// A cluster at one moment.
#[derive(Clone, Copy, Debug)]
pub struct ClusterView<'a> {
    /// Who it is.
    pub own: &'a OwnCluster,
    /// `None` if its members have not listed their tenants. It must be older than the table that it changes.
    pub list: Option<&'a TenantList>,
    /// By the names of keyspaces.
    pub standbys: &'a BTreeMap<String, StandbyState>,
    /// Seconds since 1970.
    pub now: u64,
}

/// What a location has beside the table.
#[derive(Clone, Debug, Default)]
pub struct LocationContents {
    /// The names that have backups.
    pub names: BTreeSet<String>,
    /// The UIDs of the tenants in the newest indexes, by cluster and name. Only read where the table does not tell.
    pub indexes: BTreeMap<String, BTreeMap<String, String>>,
    /// Whether the own cluster has saved its `default`.
    pub is_default_saved: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct ClusterRecord {
    /// Absent, as the next two, if only its backups are known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) namespace: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    object: Option<String>,
    pub(super) creates_names: bool,
    /// Only in format 1.
    #[serde(skip_serializing)]
    successor: Option<String>,
    /// The planned order in its declaration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) order: Option<PromotionOrder>,
    /// The digests of the orders to it that have bound their tenants, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) spent: Vec<String>,
    /// Whether its `default` was born closed only because its site could not create names. It opens empty when that can.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) awaits_default: bool,
    /// Until when it counts as following other sites.
    #[serde(skip_serializing_if = "Option::is_none")]
    standby_until: Option<u64>,
}

/// A cluster that has had a tenant.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Holder {
    pub(super) cluster: String,
    pub(super) uid: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum HomeState {
    /// It was born closed, and has not served. Only the keyspace knows whether it may begin empty, or awaits a restore or an import.
    Importing,
    /// Its home has taken it over, and has not served it yet.
    Loading,
    Serving,
    /// Or gone from its home, without a recorded purge.
    Deleted,
    /// To the cluster of this name, which has not recorded it.
    Moved(String),
    /// The name is free, although it still has backups.
    Purged,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Home {
    /// The last one is its home. Never empty.
    pub(super) holders: Vec<Holder>,
    pub(super) state: HomeState,
    /// Rises whenever a promotion is forced, is ready, is undone or ends. A keyspace is closed for one generation.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) generation: u64,
    /// The generation in which a home has last begun to serve it.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) served: u64,
    /// The ids of the clusters that must not serve it, because a promotion has taken it from their site.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) former: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) promotion: Option<HomePromotion>,
    /// The last revision of the home that has handed it over. No earlier state of it may serve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) handed_over_at: Option<i64>,
    /// Whether its last promotion was a planned one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_consented: bool,
}

impl Home {
    pub(super) fn new(cluster: &str, uid: &str, state: HomeState) -> Self {
        let (cluster, uid) = (cluster.to_owned(), uid.to_owned());
        Self {
            holders: vec![Holder { cluster, uid }],
            state,
            generation: 0,
            served: 0,
            former: BTreeSet::new(),
            promotion: None,
            handed_over_at: None,
            is_consented: false,
        }
    }

    pub(super) fn cluster(&self) -> &str {
        self.holders.last().map_or("", |holder| &holder.cluster)
    }

    /// Its home, or the cluster to whose site it is forced.
    pub(super) fn heir(&self) -> &str {
        match &self.promotion {
            Some(HomePromotion::Forced { to }) => to,
            Some(HomePromotion::Planned { .. }) | None => self.cluster(),
        }
    }

    pub(super) fn uid(&self) -> &str {
        self.holders.last().map_or("", |holder| &holder.uid)
    }

    pub(super) fn end_promotion(&mut self) {
        (self.promotion, self.generation) = (None, self.generation + 1);
    }

    fn pass_to(&mut self, cluster: &str, uid: &str) {
        let (cluster, uid) = (cluster.to_owned(), uid.to_owned());
        let next = Holder { cluster, uid };
        self.holders.retain(|holder| *holder != next);
        self.holders.push(next);
        self.holders.drain(..self.holders.len().saturating_sub(HOLDERS_MAX));
    }
}

/// One version of the records. Times are in seconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HomeTable {
    format: u32,
    /// The id of the first cluster that could create names.
    pub(super) founder: Option<String>,
    pub(super) created_at: Option<u64>,
    pub(super) written_at: u64,
    /// By their ids.
    pub(super) clusters: BTreeMap<String, ClusterRecord>,
    /// By the names of their keyspaces, and `CLUSTER/default`.
    pub(super) tenants: BTreeMap<String, Home>,
    /// The planned promotion with which the right to create names passes on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) names_promotion: Option<HomePromotion>,
}

impl Default for HomeTable {
    fn default() -> Self {
        Self {
            format: FORMAT,
            founder: None,
            created_at: None,
            written_at: 0,
            clusters: BTreeMap::new(),
            tenants: BTreeMap::new(),
            names_promotion: None,
        }
    }
}

impl OwnCluster {
    /// Whether a keyspace waits for its keys, and nothing has said whose.
    #[must_use]
    pub fn has_created_closed(&self, tenant: &TenantInfo) -> bool {
        tenant.phase == TenantPhase::Loading && tenant.uid == state_id(&self.id, tenant.keyspace_id)
    }

    /// A keyspace's name in the table.
    pub(super) fn key(&self, keyspace: &str) -> String {
        match keyspace {
            DEFAULT_KEYSPACE => format!("{}/{keyspace}", self.name),
            _ => keyspace.to_owned(),
        }
    }

    /// The reverse; `None` for another cluster's `default`.
    pub(super) fn keyspace<'k>(&self, key: &'k str) -> Option<&'k str> {
        match key.split_once('/') {
            Some((cluster, keyspace)) => (cluster == self.name).then_some(keyspace),
            None => Some(key),
        }
    }
}

pub(super) fn is_live(tenant: &TenantInfo) -> bool {
    tenant.phase == TenantPhase::Live && !tenant.temporary
}

impl HomeTable {
    /// In format 1, all tenants of a cluster are promoted together, to its successor.
    pub(super) fn migrated(mut self) -> Self {
        let taken = self
            .clusters
            .iter_mut()
            .filter_map(|(id, cluster)| Some((id.clone(), cluster.successor.take()?)));
        let successors = BTreeMap::from_iter(taken);
        for home in self.tenants.values_mut() {
            let line = std::iter::successors(Some(home.cluster().to_owned()), |id| successors.get(id).cloned());
            let line = Vec::from_iter(line.take(successors.len() + 1));
            let passed = home.holders.iter().map(|holder| &holder.cluster).chain(&line);
            home.former
                .extend(passed.filter(|id| successors.contains_key(*id)).cloned());
            if let [_, .., heir] = &line[..] {
                home.promotion = Some(HomePromotion::Forced { to: heir.clone() });
            }
        }
        Self { format: FORMAT, ..self }
    }

    pub(super) fn knows(&self, cluster: &str) -> bool {
        self.clusters.contains_key(cluster)
    }

    pub(super) fn has_name_creator(&self) -> bool {
        self.clusters.values().any(|cluster| cluster.creates_names)
    }

    pub(super) fn home(&self, own: &OwnCluster, keyspace: &str) -> Option<&Home> {
        self.tenants.get(&own.key(keyspace))
    }

    pub(super) fn has_default(&self, own: &OwnCluster) -> bool {
        self.home(own, DEFAULT_KEYSPACE).is_some()
    }

    /// A tenant's home, and the clusters that it has left by a recorded move or promotion.
    pub(crate) fn succession(&self, keyspace: &str, uid: &str) -> Option<(&str, BTreeSet<&str>)> {
        let home = self.tenants.get(keyspace).filter(|home| home.uid() == uid)?;
        let holders = home.holders.iter().map(|holder| holder.cluster.as_str());
        Some((home.cluster(), holders.filter(|id| *id != home.cluster()).collect()))
    }

    /// Whether a promotion has taken a keyspace from a cluster, so that what it saves of that counts no more.
    #[must_use]
    pub fn has_lost(&self, cluster: &str, keyspace: &str) -> bool {
        let record = self.clusters.get(cluster);
        let known = OwnCluster {
            id: cluster.to_owned(),
            name: record.and_then(|record| record.name.clone()).unwrap_or_default(),
            object: self.object(cluster).cloned().unwrap_or_default(),
            ..OwnCluster::default()
        };
        self.home(&known, keyspace)
            .is_some_and(|home| self.is_former(&known, home))
    }

    /// Whether any cluster follows another's tenants at this time.
    #[must_use]
    pub fn has_standby(&self, now: u64) -> bool {
        self.clusters.values().any(|cluster| cluster.standby_until > Some(now))
    }

    fn object(&self, cluster: &str) -> Option<&String> {
        self.clusters.get(cluster)?.object.as_ref()
    }

    pub(super) fn is_own(&self, own: &OwnCluster, cluster: &str) -> bool {
        cluster == own.id || self.object(cluster) == Some(&own.object)
    }

    pub(super) fn is_at_site(&self, own: &OwnCluster, cluster: &str) -> bool {
        self.is_own(own, cluster) || self.object(cluster).is_some_and(|object| own.peers.contains(object))
    }

    pub(super) fn is_former(&self, own: &OwnCluster, home: &Home) -> bool {
        home.state != HomeState::Purged && home.former.iter().any(|id| self.is_own(own, id))
    }

    /// Whether it is this site's by force, and no cluster has taken it yet.
    pub(super) fn is_due(&self, own: &OwnCluster, home: &Home) -> bool {
        matches!(&home.promotion, Some(HomePromotion::Forced { to }) if self.is_at_site(own, to))
    }

    pub(super) fn site_creates_names(&self, own: &OwnCluster) -> bool {
        let mut clusters = self.clusters.iter();
        clusters.any(|(id, cluster)| cluster.creates_names && self.is_at_site(own, id))
    }

    /// The table with the cluster's order and its tenants.
    pub(super) fn updated(&self, view: &ClusterView<'_>, contents: &LocationContents) -> Self {
        let (mut next, ClusterView { own, list, now, .. }) = (self.clone(), *view);
        let serves = list.is_some_and(|list| list.named(DEFAULT_KEYSPACE).is_some_and(is_live));
        let is_new_location = contents.indexes.is_empty() && !contents.names.contains(DEFAULT_KEYSPACE);
        let creates_names = self.site_creates_names(own) || !self.has_name_creator() && (serves || is_new_location);
        let is_unborn = !creates_names && !self.has_default(own) && !self.is_unrecorded(DEFAULT_KEYSPACE, contents);
        let record = next.clusters.entry(own.id.clone()).or_default();
        (record.name, record.namespace) = (Some(own.name.clone()), Some(own.namespace.clone()));
        (record.object, record.creates_names) = (Some(own.object.clone()), creates_names);
        record.awaits_default = (record.awaits_default || is_unborn) && !serves && !own.restores_default;
        if let Some(list) = list {
            let is_followed = |tenant: &TenantInfo| {
                let home = self
                    .home(own, &tenant.name)
                    .filter(|_| tenant.phase == TenantPhase::Loading);
                home.is_some_and(|home| home.state != HomeState::Purged && !self.is_at_site(own, home.heir()))
            };
            let recent = record.standby_until.filter(|until| *until > now + RENEWAL_SECONDS);
            let until = recent.unwrap_or(now + 2 * RENEWAL_SECONDS);
            record.standby_until = list.tenants.iter().any(is_followed).then_some(until);
        }
        next.follow_order(own, contents);
        if let Some(list) = list {
            for tenant in list.tenants.iter().filter(|tenant| !tenant.temporary) {
                next.record(own, tenant, list.standbys.contains_key(&tenant.name), contents);
                next.advance_promotion(view, tenant);
            }
            next.record_departures(own, list, contents);
        }
        next.tenants
            .retain(|name, home| home.state != HomeState::Purged || contents.names.contains(name));
        next
    }

    /// Makes the own cluster the home of a tenant that is promoted to its site.
    pub(super) fn take_over(&self, own: &OwnCluster, home: &mut Home, tenant: &TenantInfo) {
        let uid = if tenant.name == DEFAULT_KEYSPACE {
            &tenant.uid
        } else {
            home.uid()
        }
        .to_owned();
        let is_kept = self.is_own(own, home.cluster()) && tenant.closure.is_some();
        home.former.insert(home.cluster().to_owned());
        home.former.retain(|id| !self.is_at_site(own, id));
        home.pass_to(&own.id, &uid);
        home.is_consented = home.planned().is_some();
        home.end_promotion();
        if matches!(home.state, HomeState::Serving | HomeState::Importing) && !is_kept {
            home.state = HomeState::Loading;
        }
    }

    fn record(&mut self, own: &OwnCluster, tenant: &TenantInfo, is_standby: bool, contents: &LocationContents) {
        let (key, is_default) = (own.key(&tenant.name), tenant.name == DEFAULT_KEYSPACE);
        let is_closed = tenant.phase == TenantPhase::Loading;
        let known = self.tenants.get(&key).filter(|home| home.state != HomeState::Purged);
        let Some(mut home) = known.cloned() else {
            let is_free = self.site_creates_names(own) && !self.is_unrecorded(&key, contents);
            // A `default` without a backup could be neither loaded nor deleted.
            let state = if is_live(tenant) && (!is_default || contents.is_default_saved) {
                HomeState::Serving
            } else if is_closed && is_free && !is_default && !is_standby && tenant.closure.is_none() {
                HomeState::Importing
            } else {
                return;
            };
            self.tenants.insert(key, Home::new(&own.id, &tenant.uid, state));
            return;
        };
        let is_same = home.uid() == tenant.uid;
        let may_serve = is_live(tenant) && !self.is_former(own, &home);
        // Its former home has undone the deletion with which it was promoted.
        let is_unserved = home.served < home.generation;
        if is_same && is_live(tenant) && !may_serve && home.state == HomeState::Deleted && is_unserved {
            home.state = HomeState::Loading;
        }
        if self.is_due(own, &home) && (is_closed || is_live(tenant) && (may_serve || self.is_own(own, home.cluster())))
        {
            self.take_over(own, &mut home, tenant);
        }
        let is_here = self.is_own(own, home.heir()) && !self.is_due(own, &home);
        let has_arrived = is_same && matches!(home.state, HomeState::Moved(_)) && may_serve;
        let is_gone = if is_same {
            tenant.phase == TenantPhase::Deleted
        } else {
            own.has_created_closed(tenant)
        };
        if is_live(tenant) && (is_here || has_arrived) {
            if !is_same && !is_default {
                home.holders.clear();
            }
            home.pass_to(&own.id, &tenant.uid);
            if home.state != HomeState::Serving {
                (home.state, home.served) = (HomeState::Serving, home.generation);
            }
        } else if is_here && home.state == HomeState::Importing && !(is_same && home.cluster() == own.id) {
            home = Home::new(&own.id, &tenant.uid, HomeState::Importing);
        } else if is_gone && is_here && home.state == HomeState::Serving {
            home.state = HomeState::Deleted;
        }
        self.tenants.insert(key, home);
    }

    /// Only a recorded move or purge counts. A tenant that is merely absent keeps its name.
    fn record_departures(&mut self, own: &OwnCluster, list: &TenantList, contents: &LocationContents) {
        let present = BTreeSet::from_iter(list.tenants.iter().map(|tenant| &tenant.uid));
        let left = list
            .departures
            .iter()
            .filter(|left| left.phase != DeparturePhase::Frozen);
        let moves = left.map(|left| (&left.keyspace, &left.uid, HomeState::Moved(left.to_name.clone())));
        let purged = list.purged.iter().filter(|gone| !present.contains(&gone.uid));
        let purges = purged.map(|gone| (&gone.name, &gone.uid, HomeState::Purged));
        for (name, uid, state) in purges.chain(moves) {
            // A promoted tenant's former home deletes only its own copy.
            let is_told = |home: &Home| self.is_own(own, home.heir()) || matches!(state, HomeState::Moved(_));
            let is_here = |home: &Home| self.is_own(own, home.cluster()) && home.uid() == uid && is_told(home);
            if self.tenants.get(name).is_some_and(is_here) {
                self.tenants.entry(name.clone()).and_modify(|home| home.state = state);
            } else if !self.tenants.contains_key(name) && contents.names.contains(name) && list.named(name).is_none() {
                self.tenants.insert(name.clone(), Home::new(&own.id, uid, state));
            }
        }
        // A person has freed the name of a moved tenant, or given an import up.
        let is_freed = |(name, home): &(&String, &Home)| {
            let has_moved = matches!(home.state, HomeState::Moved(_)) && home.former.is_empty();
            // Its former home may have opened it just before a forced promotion.
            let has_no_keys = has_moved || home.state == HomeState::Importing && self.is_own(own, home.cluster());
            has_no_keys && self.is_own(own, home.heir()) && list.departure(name).is_none() && list.named(name).is_none()
        };
        for name in Vec::from_iter(self.tenants.iter().filter(is_freed).map(|(name, _)| name.clone())) {
            self.tenants
                .entry(name)
                .and_modify(|home| home.state = HomeState::Purged);
        }
    }
}
