//! Takes a member off the tenants' Services before it stops. Kubernetes updates 20 Services a second, so with many tenants a
//! rollout would outrun their endpoints.
//!
//! The pod first loses the labels by which they select it ([`crate::member_sets`]). It stops when their EndpointSlices show the
//! other members, and not this one. This needs nothing of the member, so it works with every release.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use althing_crds::names;
use althing_plan::model::Ordinal;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt;

use crate::member_sets::MemberSet;
use crate::observe::{LABEL_SERVICE_NAME, ready_pods};
use crate::watch_store::Summary;

/// A Service counts as broken, and holds nothing up any more, when neither it nor one ahead of it has followed for so long.
const PATIENCE: Duration = Duration::from_secs(120);
/// How long a member stays withdrawn although no plan stops it. An election must not cost two more updates of each Service.
const HYSTERESIS: Duration = Duration::from_secs(30);

/// What the operator keeps of an EndpointSlice of a keyspace's Service, whose labels it has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KeyspaceSlice {
    pub(crate) service: String,
    /// UIDs of pods.
    pub(crate) ready: BTreeSet<String>,
}

impl Summary for KeyspaceSlice {
    type Object = EndpointSlice;

    fn of(slice: &EndpointSlice) -> Option<(String, Self)> {
        let label = |key: &str| slice.labels().get(key).cloned();
        let summary = Self {
            service: label(LABEL_SERVICE_NAME)?,
            ready: ready_pods(slice).collect(),
        };
        Some((label(names::LABEL_KEYSPACE_OF)?, summary))
    }
}

/// A Service that has EndpointSlices.
pub(crate) struct Route<'a> {
    pub(crate) service: &'a str,
    pub(crate) selects: &'a MemberSet,
    /// The members whose present pods they show as ready.
    pub(crate) lists: BTreeSet<Ordinal>,
}

/// An update that Kubernetes has yet to make.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Lag {
    pub(crate) service: String,
    pub(crate) member: Ordinal,
    /// Whether the member is to leave the Service, or else to appear.
    pub(crate) leaves: bool,
}

#[derive(Clone, Copy, Debug)]
struct Awaited {
    since: Instant,
    until: Instant,
}

/// What one plan of a cluster leaves for the next. Without it the waits begin anew.
#[derive(Clone, Debug, Default)]
pub(crate) struct WithdrawalNotes {
    /// When a plan has last wanted to stop each member.
    leaving: BTreeMap<Ordinal, Instant>,
    lags: BTreeMap<Lag, Awaited>,
}

/// What follows from the Services now.
#[derive(Debug, Default)]
pub(crate) struct Withdrawal {
    /// The labels that members are to be without.
    pub(crate) labels: BTreeSet<(Ordinal, String)>,
    /// What the stops wait for.
    pub(crate) obstacle: Option<Lag>,
    /// A Service for which they have waited in vain.
    pub(crate) broken: Option<String>,
    /// Members that serve, and that some Service does not or shall not show.
    pub(crate) unlisted: BTreeSet<Ordinal>,
}

impl WithdrawalNotes {
    /// `serving`: the members that belong on their Services. `stopping`: those of them that the plan would stop.
    pub(crate) fn advance(
        &mut self,
        now: Instant,
        routes: &[Route<'_>],
        serving: &BTreeSet<Ordinal>,
        stopping: &BTreeSet<Ordinal>,
    ) -> Withdrawal {
        self.leaving
            .retain(|member, wanted| stopping.is_empty() && serving.contains(member) && now < *wanted + HYSTERESIS);
        self.leaving.extend(stopping.iter().map(|member| (*member, now)));
        let leaves = |member: &Ordinal| self.leaving.contains_key(member);
        let stays = |member: &Ordinal| serving.contains(member) && !leaves(member);
        // Each with whether it concerns a member that leaves.
        let mut lags = BTreeMap::new();
        let (mut spared, mut needed) = (BTreeSet::new(), BTreeSet::new());
        // A tenant that has no other member keeps this one until it stops.
        for route in routes
            .iter()
            .filter(|route| route.selects.ordinals().any(|member| stays(&member)))
        {
            let lingering = Vec::from_iter(route.lists.iter().copied().filter(leaves));
            let is_concerned = !lingering.is_empty() || route.selects.ordinals().any(|member| leaves(&member));
            let lag = |member, leaves| {
                (
                    Lag {
                        service: route.service.to_owned(),
                        member,
                        leaves,
                    },
                    is_concerned,
                )
            };
            let missing = route
                .selects
                .ordinals()
                .filter(|member| stays(member) && !route.lists.contains(member));
            lags.extend(missing.map(|member| lag(member, false)));
            lags.extend(lingering.iter().map(|member| lag(*member, true)));
            spared.insert(route.selects);
            if !lingering.is_empty() && !route.lists.iter().any(stays) {
                needed.insert(route.selects);
            }
        }
        let mut withdrawal = Withdrawal::default();
        for set in spared.difference(&needed) {
            withdrawal
                .labels
                .extend(set.ordinals().filter(leaves).map(|member| (member, set.label())));
        }
        withdrawal
            .unlisted
            .extend(withdrawal.labels.iter().map(|(member, _)| member));

        // Kubernetes works through a queue, so an update says nothing of the Services that have waited for longer.
        let done = self.lags.extract_if(.., |lag, _| !lags.contains_key(lag));
        let oldest_done = done.map(|(_, awaited)| awaited.since).min();
        for (lag, is_concerned) in lags {
            let until = now + PATIENCE;
            let awaited = self.lags.entry(lag.clone()).or_insert(Awaited { since: now, until });
            if oldest_done.is_some_and(|since| since <= awaited.since) {
                awaited.until = until;
            }
            if now < awaited.until {
                withdrawal.unlisted.insert(lag.member);
                withdrawal.obstacle = withdrawal.obstacle.or(is_concerned.then_some(lag));
            } else if is_concerned {
                withdrawal.broken = Some(lag.service);
            }
        }
        withdrawal
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(text: &str) -> BTreeSet<Ordinal> {
        MemberSet::parse(text).iter().flat_map(MemberSet::ordinals).collect()
    }

    /// Each Service selects all three members, and lists these.
    fn advance(notes: &mut WithdrawalNotes, now: Instant, lists: &[&str], stopping: &str) -> Withdrawal {
        let (selects, names) = (
            &MemberSet::parse("0-1-2").unwrap(),
            Vec::from_iter((0..lists.len()).map(|at| at.to_string())),
        );
        let routes = names.iter().zip(lists).map(|(service, lists)| Route {
            service,
            selects,
            lists: members(lists),
        });
        notes.advance(now, &Vec::from_iter(routes), &members("0-1-2"), &members(stopping))
    }

    #[test]
    fn a_thousand_services_take_their_time_and_a_broken_one_takes_two_minutes() {
        let (mut notes, mut now, mut lists) = (WithdrawalNotes::default(), Instant::now(), ["0-1-2"; 1_000]);
        for done in (1..=1_000).step_by(111) {
            lists[1..done].fill("0-1");
            now += PATIENCE / 2;
            let withdrawal = advance(&mut notes, now, &lists, "2");
            assert!(withdrawal.obstacle.is_some() && withdrawal.broken.is_none());
        }
        // Later changes of other Services buy it no time.
        for other in ["0", "0-1"] {
            (lists[7], now) = (other, now + PATIENCE / 3);
            assert!(advance(&mut notes, now, &lists, "2").obstacle.is_some());
        }
        let withdrawal = advance(&mut notes, now + PATIENCE / 3, &lists, "2");
        assert_eq!((withdrawal.obstacle, withdrawal.broken.as_deref()), (None, Some("0")));
    }

    #[test]
    fn a_last_endpoint_stays_and_a_cancelled_stop_gives_the_labels_back() {
        let (mut notes, now) = (WithdrawalNotes::default(), Instant::now());
        let last = advance(&mut notes, now, &["2", "0-1-2"], "2");
        assert!(last.labels.is_empty() && last.obstacle.is_some());
        for (later, stopping, labels) in [(0, "2", 1), (1, "", 1), (2, "", 0)] {
            let withdrawal = advance(&mut notes, now + HYSTERESIS / 2 * later, &["0-2", "0-1-2"], stopping);
            assert_eq!(withdrawal.labels.len(), labels);
        }
    }
}
