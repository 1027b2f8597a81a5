//! What the table means for one cluster: for its operator, and for its agent. Pure.

use super::promotion::{HomePromotion, PlannedPhase};
use super::table::{ClusterRecord, Home, HomeState, HomeTable, LocationContents, OwnCluster, is_live};
use crate::Revision;
use crate::history::DEFAULT_KEYSPACE;
use althing_admin::homes::{HomeReport, NameStanding, OtherHome, PromotionOrder};
use althing_admin::tenants::{TenantInfo, TenantList, TenantPhase};
use std::collections::BTreeMap;

/// What an agent is to do with one keyspace of its cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HomeDuty {
    /// Keep it loaded from the backups of its tenant's home.
    Follow {
        /// The id of that cluster.
        home: String,
        /// The planned order that has bound it for this site.
        order: Option<PromotionOrder>,
        /// The revision with which its home has closed for that.
        released: Option<Revision>,
        /// Whether its home has deleted it.
        is_deleted: bool,
        /// Whether its last promotion has taken it from this cluster by force.
        was_forced: bool,
    },
    /// Load its newest saved state, and have it serve.
    Open {
        /// The tenant's UID here.
        uid: String,
        /// No earlier state may serve.
        at_least: Revision,
        /// Whether its former home has consented to this site's clients.
        is_planned: bool,
        /// Whether the keys that it has kept are the newest that any cluster has served.
        has_newest_keys: bool,
    },
    /// Give it this UID, whose purge then frees the name.
    Adopt(String),
    /// It is a `default` that has never had a home. If it `is_due`, have it serve empty.
    Found {
        /// Whether the site may create names.
        is_due: bool,
    },
    /// It is new, and the table has its name now: have it serve empty.
    OpenEmpty,
    /// Save its last changes, and close it.
    HandOver {
        /// What it is closed for.
        generation: u64,
        /// Whether it must close also if that cannot be saved.
        is_forced: bool,
    },
    /// Its promotion was undone: have it serve with the keys that it has.
    Reopen,
    /// Its tenant is purged: drop the copies of its keys.
    Forget,
}

impl HomeTable {
    /// Whether a name has backups, and nothing says whose.
    pub(super) fn is_unrecorded(&self, name: &str, contents: &LocationContents) -> bool {
        let is_indexed = contents.indexes.values().any(|tenants| tenants.contains_key(name));
        // The `default` of a further cluster has nothing to do with the others' backups.
        let is_meant = name != DEFAULT_KEYSPACE || !self.has_name_creator();
        contents.names.contains(name) && is_meant && !is_indexed && !self.tenants.contains_key(name)
    }

    fn awaits_default(&self, own: &OwnCluster) -> bool {
        !self.has_default(own) && self.clusters.get(&own.id).is_some_and(|cluster| cluster.awaits_default)
    }

    fn standing(&self, own: &OwnCluster, home: &Home, tenant: Option<&TenantInfo>, is_listed: bool) -> NameStanding {
        let (heir, serves) = (home.heir(), tenant.is_some_and(is_live));
        let is_closed = |tenant: &TenantInfo| matches!(tenant.phase, TenantPhase::Loading | TenantPhase::Creating);
        let gone = || NameStanding::Unloadable(format!("tenant {} was deleted, or is gone from its home", home.uid()));
        let is_same = tenant.is_some_and(|tenant| tenant.uid == home.uid() || tenant.name == DEFAULT_KEYSPACE);
        // Also if it is due here again: another home may have taken writes meanwhile.
        if serves && is_same && self.is_former(own, home) {
            return NameStanding::Leaving(heir.to_owned());
        }
        if self.is_due(own, home) {
            return if home.state == HomeState::Deleted {
                gone()
            } else {
                NameStanding::Due(None)
            };
        }
        if self.is_own(own, heir) {
            return match (&home.state, tenant) {
                (_, Some(tenant)) if !is_closed(tenant) => NameStanding::Here,
                (HomeState::Serving, Some(tenant)) if tenant.closure.is_some() => {
                    NameStanding::Leaving(home.planned().map_or(heir, |(to, _)| to).to_owned())
                }
                (HomeState::Serving | HomeState::Importing, Some(tenant)) if tenant.phase == TenantPhase::Loading => {
                    NameStanding::Awaited
                }
                (HomeState::Serving | HomeState::Importing, _) if tenant.is_some() || !is_listed => NameStanding::Here,
                (HomeState::Serving | HomeState::Importing | HomeState::Deleted | HomeState::Purged, _) => gone(),
                (HomeState::Loading | HomeState::Moved(_), _) => NameStanding::Due(None),
            };
        }
        let peer = self.clusters.get(heir).and_then(|record| record.name.clone());
        let peer = peer.filter(|_| self.is_at_site(own, heir));
        // Its former home records the move in a moment.
        let has_arrived = peer.is_some() && tenant.is_some_and(|tenant| tenant.uid == home.uid());
        match peer {
            _ if serves && !has_arrived => NameStanding::Conflict(heir.to_owned()),
            Some(peer) => NameStanding::Peer(peer),
            None => NameStanding::Elsewhere(heir.to_owned()),
        }
    }

    /// That of a tenant in the list with which the table was updated.
    #[must_use]
    pub fn duty(&self, own: &OwnCluster, tenant: &TenantInfo) -> Option<HomeDuty> {
        let is_closed = tenant.phase == TenantPhase::Loading && !tenant.temporary;
        let Some(home) = self.home(own, &tenant.name) else {
            let is_due = self.site_creates_names(own);
            let is_unborn = is_closed && tenant.name == DEFAULT_KEYSPACE && self.awaits_default(own);
            return is_unborn.then_some(HomeDuty::Found { is_due });
        };
        if home.state == HomeState::Purged {
            return is_closed.then_some(HomeDuty::Forget);
        }
        let (generation, uid, planned) = (home.generation, home.uid().to_owned(), home.planned());
        let closed_in = tenant.closure.map(|closure| closure.generation);
        let is_taken = is_closed && self.is_own(own, home.cluster()) && !self.is_due(own, home);
        match self.standing(own, home, Some(tenant), true) {
            NameStanding::Here if is_live(tenant) => {
                let (to, _) = planned.filter(|(_, phase)| matches!(phase, PlannedPhase::Ready { .. }))?;
                self.consents(own, to).then_some(HomeDuty::HandOver {
                    generation,
                    is_forced: false,
                })
            }
            NameStanding::Awaited if tenant.awaits_home && tenant.uid == uid && home.state == HomeState::Importing => {
                Some(HomeDuty::OpenEmpty)
            }
            NameStanding::Leaving(_) if is_live(tenant) => Some(HomeDuty::HandOver {
                generation,
                is_forced: true,
            }),
            // A table that has lost versions opens nothing.
            NameStanding::Leaving(_) => (closed_in < Some(generation)).then_some(HomeDuty::Reopen),
            NameStanding::Due(_) if is_taken => Some(HomeDuty::Open {
                uid,
                at_least: Revision(home.handed_over_at.unwrap_or_default()),
                is_planned: home.is_consented,
                has_newest_keys: closed_in >= Some(home.served),
            }),
            NameStanding::Unloadable(_) if is_taken => Some(HomeDuty::Adopt(uid)),
            NameStanding::Elsewhere(_) if is_closed => {
                let planned = planned.filter(|(to, _)| self.is_at_site(own, to));
                let released = planned.and_then(|(_, phase)| match phase {
                    PlannedPhase::Released { revision, .. } => Some(Revision(*revision)),
                    PlannedPhase::Ordered | PlannedPhase::Ready { .. } => None,
                });
                Some(HomeDuty::Follow {
                    home: home.cluster().to_owned(),
                    order: planned.and_then(|(to, _)| self.order_of(to).cloned()),
                    released,
                    is_deleted: home.state == HomeState::Deleted,
                    was_forced: self.is_former(own, home) && !home.is_consented,
                })
            }
            NameStanding::Free
            | NameStanding::Reserved
            | NameStanding::Here
            | NameStanding::Awaited
            | NameStanding::Peer(_)
            | NameStanding::Elsewhere(_)
            | NameStanding::Conflict(_)
            | NameStanding::Due(_)
            | NameStanding::Unloadable(_)
            | NameStanding::Unrecorded
            | NameStanding::Unknown(_) => None,
        }
    }

    /// Whether a tenant is about to stop at one site, or waits for another to open it.
    #[must_use]
    pub fn is_switching(&self, own: &OwnCluster) -> bool {
        self.tenants.values().any(|home| {
            home.planned().is_some_and(|(to, phase)| {
                let is_awaited = self.is_at_site(own, to) || self.is_own(own, home.cluster()) && self.consents(own, to);
                *phase != PlannedPhase::Ordered && is_awaited
            })
        })
    }

    fn request(&self, own: &OwnCluster) -> Option<PromotionOrder> {
        let homes = self
            .tenants
            .values()
            .filter(|home| self.is_at_site(own, home.cluster()));
        let names = self.names_promotion.iter().filter(|_| self.site_creates_names(own));
        let mut promotions = homes.filter_map(|home| home.promotion.as_ref()).chain(names);
        promotions.find_map(|promotion| match promotion {
            HomePromotion::Planned { to, .. } if !self.consents(own, to) => self.order_of(to).cloned(),
            HomePromotion::Planned { .. } | HomePromotion::Forced { .. } => None,
        })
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
            *counts.entry(home.heir()).or_default() += 1;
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

    /// Without what only the agent knows.
    #[must_use]
    pub fn report(&self, own: &OwnCluster, list: Option<&TenantList>, contents: &LocationContents) -> HomeReport {
        let creates_names = self.site_creates_names(own);
        let unrecorded = contents.names.iter().filter(|name| self.is_unrecorded(name, contents));
        let mut names = BTreeMap::from_iter(unrecorded.map(|name| (name.clone(), NameStanding::Unrecorded)));
        let listed = BTreeMap::from_iter(list.iter().flat_map(|list| &list.tenants).map(|one| (&*one.name, one)));
        for (key, home) in self.tenants.iter().filter(|(_, home)| home.state != HomeState::Purged) {
            if let Some(keyspace) = own.keyspace(key) {
                let standing = self.standing(own, home, listed.get(keyspace).copied(), list.is_some());
                names.insert(keyspace.to_owned(), standing);
            }
        }
        // Such as unsaved keys. They can be brought back also where no name may be created.
        let is_kept = |one: &&&TenantInfo| one.phase == TenantPhase::Deleted && self.home(own, &one.name).is_none();
        for kept in listed.values().filter(is_kept) {
            names.entry(kept.name.clone()).or_insert(NameStanding::Here);
        }
        if creates_names && self.awaits_default(own) {
            names.insert(DEFAULT_KEYSPACE.to_owned(), NameStanding::Due(None));
        }
        HomeReport {
            created_at: self.created_at,
            creates_names,
            names,
            other_homes: self.other_homes(own, contents),
            request: self.request(own),
            is_promoting: self
                .tenants
                .values()
                .any(|home| home.planned().is_some_and(|(to, _)| to == own.id)),
            ..HomeReport::default()
        }
    }
}
