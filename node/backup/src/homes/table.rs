//! The homes of a location's tenants, and how each cluster changes them. Pure.
//!
//! A site is the clusters of one namespace. One site may create names. A promotion gives a cluster a successor, for good: it must stop,
//! and its tenants are due at the successor's site, in whichever cluster declares them.

use crate::history::DEFAULT_KEYSPACE;
use althing_admin::homes::{HomeReport, NameStanding, OtherHome};
use althing_admin::migration::DeparturePhase;
use althing_admin::tenants::{TenantInfo, TenantList, TenantPhase, state_id};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The format that this version writes, and the newest that it reads.
pub(super) const FORMAT: u32 = 1;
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
    /// The ids of the clusters that it is ordered to replace.
    pub promoted_from: Vec<String>,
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
struct ClusterRecord {
    /// Absent, as the next two, if only its backups are known.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    object: Option<String>,
    creates_names: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    successor: Option<String>,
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

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Home {
    /// The last one is its home. Never empty.
    pub(super) holders: Vec<Holder>,
    pub(super) state: HomeState,
}

impl Home {
    fn new(cluster: &str, uid: &str, state: HomeState) -> Self {
        let (cluster, uid) = (cluster.to_owned(), uid.to_owned());
        Self {
            holders: vec![Holder { cluster, uid }],
            state,
        }
    }

    fn cluster(&self) -> &str {
        self.holders.last().map_or("", |holder| &holder.cluster)
    }

    fn uid(&self) -> &str {
        self.holders.last().map_or("", |holder| &holder.uid)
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
    /// The id of the cluster that has written the first version.
    pub(super) founder: Option<String>,
    pub(super) created_at: Option<u64>,
    pub(super) written_at: u64,
    /// By their ids.
    clusters: BTreeMap<String, ClusterRecord>,
    /// By the names of their keyspaces, and `CLUSTER/default`.
    tenants: BTreeMap<String, Home>,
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
    fn key(&self, keyspace: &str) -> String {
        match keyspace {
            DEFAULT_KEYSPACE => format!("{}/{keyspace}", self.name),
            _ => keyspace.to_owned(),
        }
    }

    /// The reverse; `None` for another cluster's `default`.
    fn keyspace<'k>(&self, key: &'k str) -> Option<&'k str> {
        match key.split_once('/') {
            Some((cluster, keyspace)) => (cluster == self.name).then_some(keyspace),
            None => Some(key),
        }
    }
}

fn is_live(tenant: &TenantInfo) -> bool {
    tenant.phase == TenantPhase::Live && !tenant.temporary
}

impl HomeTable {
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

    /// The UID of a tenant that the cluster has taken over, and is still to load. `default` keeps the one that it has.
    #[must_use]
    pub fn taken_uid(&self, own: &OwnCluster, keyspace: &str) -> Option<&str> {
        let home = self.home(own, keyspace).filter(|home| home.state != HomeState::Purged);
        home.filter(|home| self.is_own(own, home.cluster())).map(Home::uid)
    }

    fn object(&self, cluster: &str) -> Option<&String> {
        self.clusters.get(cluster)?.object.as_ref()
    }

    fn successor(&self, cluster: &str) -> Option<&str> {
        self.clusters.get(cluster)?.successor.as_deref()
    }

    fn is_own(&self, own: &OwnCluster, cluster: &str) -> bool {
        cluster == own.id || self.object(cluster) == Some(&own.object)
    }

    fn is_at_site(&self, own: &OwnCluster, cluster: &str) -> bool {
        self.is_own(own, cluster) || self.object(cluster).is_some_and(|object| own.peers.contains(object))
    }

    /// The last of a cluster's successors, or itself.
    fn heir<'a>(&'a self, cluster: &'a str) -> &'a str {
        let line = std::iter::successors(Some(cluster), |cluster| self.successor(cluster));
        line.take(self.clusters.len() + 1).last().unwrap_or(cluster)
    }

    fn is_due(&self, own: &OwnCluster, home: &Home) -> bool {
        self.successor(home.cluster()).is_some() && self.is_at_site(own, self.heir(home.cluster()))
    }

    fn superseded_by(&self, own: &OwnCluster) -> Option<&str> {
        let mut ids = self.clusters.keys().filter(|id| self.is_own(own, id));
        ids.find_map(|id| self.successor(id))
    }

    fn site_creates_names(&self, own: &OwnCluster) -> bool {
        let mut clusters = self.clusters.iter();
        clusters.any(|(id, cluster)| cluster.creates_names && self.is_at_site(own, id))
    }

    /// The table with the cluster's order and its tenants. That of a superseded cluster changes nothing.
    pub(super) fn updated(&self, own: &OwnCluster, list: Option<&TenantList>, contents: &LocationContents) -> Self {
        let mut next = self.clone();
        if self.superseded_by(own).is_some() {
            return next;
        }
        let serves = list.is_some_and(|list| list.named(DEFAULT_KEYSPACE).is_some_and(is_live));
        let is_new_location = contents.indexes.is_empty() && !contents.names.contains(DEFAULT_KEYSPACE);
        let mut creates_names = self.site_creates_names(own) || !self.has_name_creator() && (serves || is_new_location);
        for former in &own.promoted_from {
            creates_names |= next.supersede(own, former, contents);
        }
        // A cluster that only waits leaves no trace.
        if creates_names || list.is_some() || next != *self {
            let record = ClusterRecord {
                name: Some(own.name.clone()),
                namespace: Some(own.namespace.clone()),
                object: Some(own.object.clone()),
                creates_names,
                successor: None,
            };
            next.clusters.insert(own.id.clone(), record);
        }
        if let Some(list) = list {
            list.tenants
                .iter()
                .for_each(|tenant| next.record(own, tenant, contents));
            next.record_departures(own, list, contents);
        }
        next.tenants
            .retain(|name, home| home.state != HomeState::Purged || contents.names.contains(name));
        next
    }

    /// Gives a cluster its successor, unless it has one. Returns whether the right to create names passes on.
    fn supersede(&mut self, own: &OwnCluster, former: &str, contents: &LocationContents) -> bool {
        if self.is_own(own, former) || self.successor(former).is_some() {
            return false;
        }
        if !self.knows(former) {
            let Some(tenants) = contents.indexes.get(former) else {
                return false;
            };
            for (name, uid) in tenants {
                let home = Home::new(former, uid, HomeState::Serving);
                self.tenants.entry(own.key(name)).or_insert(home);
            }
        }
        let is_unclaimed = !self.has_name_creator();
        let record = self.clusters.entry(former.to_owned()).or_default();
        record.successor = Some(own.id.clone());
        let passes = record.creates_names || is_unclaimed;
        if passes {
            // The other clusters of this site take it again.
            self.clusters.values_mut().for_each(|other| other.creates_names = false);
        }
        passes
    }

    fn record(&mut self, own: &OwnCluster, tenant: &TenantInfo, contents: &LocationContents) {
        let (key, is_default) = (own.key(&tenant.name), tenant.name == DEFAULT_KEYSPACE);
        let known = self.tenants.get(&key).filter(|home| home.state != HomeState::Purged);
        let Some(mut home) = known.cloned() else {
            // A `default` without a backup could be neither loaded nor deleted.
            if is_live(tenant) && (!is_default || contents.is_default_saved) {
                let born = Home::new(&own.id, &tenant.uid, HomeState::Serving);
                self.tenants.insert(key, born);
            }
            return;
        };
        let (is_here, is_due) = (self.is_own(own, home.cluster()), self.is_due(own, &home));
        let is_same = home.uid() == tenant.uid;
        let has_arrived = is_same && matches!(home.state, HomeState::Moved(_));
        let is_gone = if is_same {
            tenant.phase == TenantPhase::Deleted
        } else {
            own.has_created_closed(tenant)
        };
        if is_live(tenant) && (is_here || is_due || has_arrived) {
            if !is_same && !is_default {
                home.holders.clear();
            }
            home.pass_to(&own.id, &tenant.uid);
            home.state = HomeState::Serving;
        } else if tenant.phase == TenantPhase::Loading && !tenant.temporary && is_due {
            let uid = if is_default { &tenant.uid } else { home.uid() }.to_owned();
            home.pass_to(&own.id, &uid);
            if home.state == HomeState::Serving {
                home.state = HomeState::Loading;
            }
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
            let is_here = |home: &Home| self.is_own(own, home.cluster()) && home.uid() == uid;
            if self.tenants.get(name).is_some_and(is_here) {
                self.tenants.entry(name.clone()).and_modify(|home| home.state = state);
            } else if !self.tenants.contains_key(name) && contents.names.contains(name) && list.named(name).is_none() {
                self.tenants.insert(name.clone(), Home::new(&own.id, uid, state));
            }
        }
        // A person has freed the name of a moved tenant.
        let is_freed = |(name, home): &(&String, &Home)| {
            let has_moved = matches!(home.state, HomeState::Moved(_)) && self.is_own(own, home.cluster());
            let was_taken_over = home.holders.iter().any(|one| self.successor(&one.cluster).is_some());
            has_moved && !was_taken_over && list.departure(name).is_none() && list.named(name).is_none()
        };
        for name in Vec::from_iter(self.tenants.iter().filter(is_freed).map(|(name, _)| name.clone())) {
            self.tenants
                .entry(name)
                .and_modify(|home| home.state = HomeState::Purged);
        }
    }

    fn standing(&self, own: &OwnCluster, home: &Home, tenant: Option<&TenantInfo>, is_listed: bool) -> NameStanding {
        let (cluster, serves) = (home.cluster(), tenant.is_some_and(is_live));
        let (is_here, heir) = (self.is_own(own, cluster), self.heir(cluster));
        let is_closed =
            tenant.is_none_or(|tenant| matches!(tenant.phase, TenantPhase::Loading | TenantPhase::Creating));
        let is_present = home.state == HomeState::Serving && (tenant.is_some() || !is_listed);
        if is_here && (is_present || !is_closed) {
            return NameStanding::Here;
        }
        if is_here || self.is_due(own, home) {
            if home.state == HomeState::Deleted || home.state == HomeState::Serving && is_here {
                return NameStanding::Unloadable(format!(
                    "tenant {} was deleted, or is gone from its home",
                    home.uid()
                ));
            }
            return NameStanding::Due(None);
        }
        let peer = self.clusters.get(cluster).and_then(|record| record.name.clone());
        let peer = peer.filter(|_| heir == cluster && self.is_at_site(own, cluster));
        // Its former home records the move in a moment.
        let has_arrived = peer.is_some() && tenant.is_some_and(|tenant| tenant.uid == home.uid());
        match peer {
            _ if serves && !has_arrived => NameStanding::Conflict(heir.to_owned()),
            Some(peer) => NameStanding::Peer(peer),
            None => NameStanding::Elsewhere(heir.to_owned()),
        }
    }

    fn other_homes(&self, own: &OwnCluster, contents: &LocationContents) -> Vec<OtherHome> {
        let mut counts = BTreeMap::<&str, usize>::new();
        let creators = self.clusters.iter().filter(|(_, cluster)| cluster.creates_names);
        if !self.site_creates_names(own) {
            counts.extend(creators.map(|(id, _)| (id.as_str(), 0)));
        }
        let unrecorded = contents.indexes.iter().filter(|(id, _)| !self.knows(id));
        counts.extend(unrecorded.map(|(id, tenants)| (id.as_str(), tenants.len())));
        for home in self.tenants.values().filter(|home| home.state != HomeState::Purged) {
            *counts.entry(self.heir(home.cluster())).or_default() += 1;
        }
        counts.retain(|id, _| !self.is_at_site(own, id));
        let title =
            |cluster: &ClusterRecord| Some(format!("{}/{}", cluster.namespace.as_ref()?, cluster.name.as_ref()?));
        let other = |(id, keyspaces): (&str, usize)| OtherHome {
            cluster: id.to_owned(),
            name: self.clusters.get(id).and_then(title),
            keyspaces,
            saved_until: None,
        };
        counts.into_iter().map(other).collect()
    }

    /// What it means for a cluster.
    #[must_use]
    pub fn report(&self, own: &OwnCluster, list: Option<&TenantList>, contents: &LocationContents) -> HomeReport {
        let creates_names = self.site_creates_names(own);
        let is_indexed = |name: &String| contents.indexes.values().any(|tenants| tenants.contains_key(name));
        // The `default` of a further cluster has nothing to do with the others' backups.
        let is_meant = |name: &String| name != DEFAULT_KEYSPACE || !self.has_name_creator();
        let unrecorded = contents.names.iter();
        let unrecorded =
            unrecorded.filter(|name| is_meant(name) && !is_indexed(name) && !self.tenants.contains_key(*name));
        let mut names = BTreeMap::from_iter(unrecorded.map(|name| (name.clone(), NameStanding::Unrecorded)));
        let listed = BTreeMap::from_iter(list.iter().flat_map(|list| &list.tenants).map(|one| (&*one.name, one)));
        for (key, home) in self.tenants.iter().filter(|(_, home)| home.state != HomeState::Purged) {
            if let Some(keyspace) = own.keyspace(key) {
                let standing = self.standing(own, home, listed.get(keyspace).copied(), list.is_some());
                names.insert(keyspace.to_owned(), standing);
            }
        }
        HomeReport {
            age_seconds: None,
            failure: None,
            created_at: self.created_at,
            superseded_by: self.superseded_by(own).map(str::to_owned),
            creates_names,
            names,
            other_homes: self.other_homes(own, contents),
        }
    }
}
