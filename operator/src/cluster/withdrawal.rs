//! A member's one way out, for a restart, a removal and a replacement: out of the Services, clients sent away, and only then the
//! plan's step. Kubernetes updates 20 Services a second, so with many tenants a plan would outrun their endpoints.
//!
//! The member gets an [order](althing_admin::withdrawal) to fail its readiness probe. When the EndpointSlices show the other
//! members, and not this one, the order has it send its clients away. A member of 0.1 takes no order. Its pod loses the labels by
//! which the tenants' Services select it ([`crate::cluster::member_sets`]), and only its stop waits for that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use althing_admin::withdrawal::WithdrawalPhase;
use althing_crds::names;
use althing_plan::model::Ordinal;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt;

use crate::cluster::member_sets::MemberSet;
use crate::cluster::observe::{LABEL_SERVICE_NAME, ready_pods};
use crate::runtime::watch_store::Summary;

/// A Service counts as broken, and holds nothing up any more, when neither it nor one ahead of it has followed for so long.
/// A member has as long to send its clients away.
const PATIENCE: Duration = Duration::from_secs(120);
/// How long a member stays withdrawn although no plan takes it out. An election must not cost two more updates of each Service.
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

/// A tenant's Service that has EndpointSlices.
pub(crate) struct Route<'a> {
    pub(crate) service: &'a str,
    pub(crate) selects: &'a MemberSet,
    /// The members whose present pods they show as ready.
    pub(crate) lists: BTreeSet<Ordinal>,
}

/// What the plan does with a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Exit {
    /// It moves its replicas to others. The Services then stop selecting its pod, so its clients should have left before.
    Drain,
    Removal,
    Stop,
}

/// A member that belongs on its Services.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServingMember {
    /// `None` if it takes no orders.
    pub(crate) phase: Option<WithdrawalPhase>,
    /// Whether the cluster's own Service shows it as ready.
    pub(crate) is_listed: bool,
    pub(crate) exit: Option<Exit>,
}

/// What a member is told in one reconciliation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MemberOrder {
    Return,
    LeaveServices,
    DismissClients,
}

/// What the steps of leaving members wait for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ExitObstacle {
    Service(Lag),
    Clients(Ordinal),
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

#[derive(Clone, Copy, Debug)]
struct Leaver {
    exit: Exit,
    /// When a plan has last had that exit.
    wanted: Instant,
    dismissing_since: Option<Instant>,
}

/// What one plan of a cluster leaves for the next. Without it the waits begin anew.
#[derive(Clone, Debug, Default)]
pub(crate) struct WithdrawalNotes {
    leaving: BTreeMap<Ordinal, Leaver>,
    lags: BTreeMap<Lag, Awaited>,
}

/// What follows from the Services now.
#[derive(Debug, Default)]
pub(crate) struct Withdrawal {
    pub(crate) orders: BTreeMap<Ordinal, MemberOrder>,
    /// The labels that members are to be without, because they take no orders.
    pub(crate) labels: BTreeSet<(Ordinal, String)>,
    pub(crate) obstacle: Option<ExitObstacle>,
    /// A Service for which the steps have waited in vain.
    pub(crate) broken: Option<String>,
    /// Members that serve, and that some Service does not or shall not show.
    pub(crate) unlisted: BTreeSet<Ordinal>,
}

type ServingMembers = BTreeMap<Ordinal, ServingMember>;

impl WithdrawalNotes {
    /// `cluster` is also the name of the Service that selects all members.
    pub(crate) fn advance(
        &mut self,
        now: Instant,
        cluster: &str,
        routes: &[Route<'_>],
        serving: &ServingMembers,
    ) -> Withdrawal {
        self.choose_leavers(now, routes, serving);
        let leaves = |member: &Ordinal| self.leaving.contains_key(member);
        let stays = |member: &Ordinal| serving.contains_key(member) && !leaves(member);
        let takes_orders = |member: &Ordinal| serving.get(member).is_some_and(|one| one.phase.is_some());
        // Labels do not take a pod off the cluster's own Service.
        let all = MemberSet::new(
            serving
                .keys()
                .copied()
                .filter(|member| stays(member) || takes_orders(member))
                .collect(),
        );
        let own = all
            .as_ref()
            .filter(|_| self.leaving.keys().any(takes_orders))
            .map(|selects| Route {
                service: cluster,
                selects,
                lists: selects.ordinals().filter(|member| serving[member].is_listed).collect(),
            });
        // Each with whether it concerns a member that leaves.
        let mut lags = BTreeMap::new();
        let (mut spared, mut needed) = (BTreeSet::new(), BTreeSet::new());
        // The members that a Service cannot do without, each with an update that would change that; and those that it has until they stop.
        let (mut kept, mut last) = (Vec::new(), BTreeSet::new());
        for route in routes.iter().chain(&own) {
            let lag = |member, leaves| Lag {
                service: route.service.to_owned(),
                member,
                leaves,
            };
            let leavers = Vec::from_iter(route.selects.ordinals().filter(leaves));
            let Some(heir) = route.selects.ordinals().find(stays) else {
                for member in leavers {
                    if self.leaving[&member].exit == Exit::Stop {
                        last.insert(member);
                    } else {
                        // It forwards the tenant's clients until the Service has followed the replicas.
                        lags.insert(lag(member, true), true);
                        kept.push((member, lag(member, true)));
                    }
                }
                continue;
            };
            let lingering = Vec::from_iter(route.lists.iter().copied().filter(leaves));
            let is_concerned = !lingering.is_empty() || !leavers.is_empty();
            let missing = route
                .selects
                .ordinals()
                .filter(|member| stays(member) && !route.lists.contains(member));
            lags.extend(missing.map(|member| (lag(member, false), is_concerned)));
            lags.extend(lingering.iter().map(|member| (lag(*member, true), is_concerned)));
            if route.service != cluster {
                spared.insert(route.selects);
            }
            if !route.lists.iter().any(stays) {
                kept.extend(
                    leavers
                        .iter()
                        .chain(&lingering)
                        .map(|member| (*member, lag(heir, false))),
                );
                needed.extend((!lingering.is_empty()).then_some(route.selects));
            }
        }
        let mut withdrawal = Withdrawal::default();
        for set in spared.difference(&needed) {
            let labelled = set.ordinals().filter(|member| leaves(member) && !takes_orders(member));
            withdrawal.labels.extend(labelled.map(|member| (member, set.label())));
        }
        self.await_updates(now, lags, &mut withdrawal);
        let kept = kept.into_iter().filter(|(_, lag)| now < self.lags[lag].until);
        let kept = BTreeSet::from_iter(kept.map(|(member, _)| member));
        self.order(now, serving, &kept, &last, &mut withdrawal);
        let labelled = withdrawal.labels.iter().map(|(member, _)| member);
        withdrawal.unlisted.extend(labelled.chain(withdrawal.orders.keys()));
        withdrawal
    }

    fn choose_leavers(&mut self, now: Instant, routes: &[Route<'_>], serving: &ServingMembers) {
        let is_wanted = serving.values().any(|member| member.exit.is_some());
        self.leaving.retain(|ordinal, leaver| {
            serving.get(ordinal).is_some_and(|member| {
                // A member without an order may be the one that has started since.
                let lingers = now < leaver.wanted + HYSTERESIS && member.phase != Some(WithdrawalPhase::InService);
                member.exit.is_some() || (!is_wanted && lingers)
            })
        });
        for (ordinal, exit) in serving
            .iter()
            .filter_map(|(ordinal, member)| Some((*ordinal, member.exit?)))
        {
            let dismissing_since = self.leaving.get(&ordinal).and_then(|leaver| leaver.dismissing_since);
            self.leaving.insert(
                ordinal,
                Leaver {
                    exit,
                    wanted: now,
                    dismissing_since,
                },
            );
        }
        let stays = |member: Ordinal| serving.contains_key(&member) && !self.leaving.contains_key(&member);
        let is_alone = !serving.keys().copied().any(stays);
        let orphaned = routes.iter().filter(|route| !route.selects.ordinals().any(stays));
        let only = BTreeSet::from_iter(orphaned.flat_map(|route| route.selects.ordinals()));
        // A drain may take hours, and is what gives such a tenant another member.
        self.leaving
            .retain(|member, leaver| !is_alone && (leaver.exit != Exit::Drain || !only.contains(member)));
    }

    fn await_updates(&mut self, now: Instant, lags: BTreeMap<Lag, bool>, withdrawal: &mut Withdrawal) {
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
                if is_concerned {
                    withdrawal.obstacle.get_or_insert(ExitObstacle::Service(lag));
                }
            } else if is_concerned {
                withdrawal.broken = Some(lag.service);
            }
        }
    }

    /// `kept` members stay in the Services. The clients of `last` ones have nowhere to go, so only the stop sends them away.
    fn order(
        &mut self,
        now: Instant,
        serving: &ServingMembers,
        kept: &BTreeSet<Ordinal>,
        last: &BTreeSet<Ordinal>,
        withdrawal: &mut Withdrawal,
    ) {
        let have_followed = withdrawal.obstacle.is_none();
        for (ordinal, phase) in serving
            .iter()
            .filter_map(|(ordinal, member)| Some((*ordinal, member.phase?)))
        {
            let Some(leaver) = self.leaving.get_mut(&ordinal).filter(|_| !kept.contains(&ordinal)) else {
                if phase != WithdrawalPhase::InService {
                    withdrawal.orders.insert(ordinal, MemberOrder::Return);
                }
                continue;
            };
            // During a drain the Services change again, which brings no client back.
            if last.contains(&ordinal) || !(have_followed || phase >= WithdrawalPhase::Dismissing) {
                leaver.dismissing_since = None;
                withdrawal.orders.insert(ordinal, MemberOrder::LeaveServices);
                continue;
            }
            withdrawal.orders.insert(ordinal, MemberOrder::DismissClients);
            if now < *leaver.dismissing_since.get_or_insert(now) + PATIENCE && phase != WithdrawalPhase::Dismissed {
                withdrawal.obstacle.get_or_insert(ExitObstacle::Clients(ordinal));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MemberOrder::{DismissClients, LeaveServices, Return};
    use super::*;
    use WithdrawalPhase::{Dismissed, Dismissing, InService, Unready};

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
        let serving = members("0-1-2").into_iter().map(|ordinal| {
            let exit = members(stopping).contains(&ordinal).then_some(Exit::Stop);
            (
                ordinal,
                ServingMember {
                    phase: None,
                    is_listed: true,
                    exit,
                },
            )
        });
        notes.advance(now, "orders", &Vec::from_iter(routes), &serving.collect())
    }

    /// Of three members that take orders, the last has this phase and exit. One tenant's Service selects and lists these.
    /// Returns that member's order, and whether its step waits.
    fn order(
        notes: &mut WithdrawalNotes,
        now: Instant,
        (selects, lists): (&str, &str),
        phase: WithdrawalPhase,
        exit: Option<Exit>,
    ) -> (Option<MemberOrder>, bool) {
        let route = Route {
            service: "blue",
            selects: &MemberSet::parse(selects).unwrap(),
            lists: members(lists),
        };
        let member = |phase, exit| ServingMember {
            phase: Some(phase),
            is_listed: phase == InService,
            exit,
        };
        let serving = [member(InService, None), member(InService, None), member(phase, exit)];
        let withdrawal = notes.advance(now, "orders", &[route], &(0..).map(Ordinal).zip(serving).collect());
        assert!(withdrawal.labels.is_empty());
        (
            withdrawal.orders.get(&Ordinal(2)).copied(),
            withdrawal.obstacle.is_some(),
        )
    }

    #[test]
    fn every_exit_waits_for_the_services_and_then_for_the_clients() {
        for exit in [Exit::Drain, Exit::Removal, Exit::Stop] {
            let (mut notes, now) = (WithdrawalNotes::default(), Instant::now());
            for (lists, phase, expected) in [
                ("0-1-2", InService, (Some(LeaveServices), true)),
                ("0-1-2", Unready, (Some(LeaveServices), true)),
                ("0-1", Unready, (Some(DismissClients), true)),
                ("0-1", Dismissing, (Some(DismissClients), true)),
                ("0", Dismissed, (Some(DismissClients), true)),
                ("0-1", Dismissed, (Some(DismissClients), false)),
            ] {
                let found = order(&mut notes, now, ("0-1-2", lists), phase, Some(exit));
                assert_eq!(found, expected, "{exit:?} {lists} {phase:?}");
            }
        }
    }

    #[test]
    fn the_only_member_of_a_tenant_serves_it_through_its_drain_and_keeps_its_clients_until_it_stops() {
        let (mut notes, now) = (WithdrawalNotes::default(), Instant::now());
        for (route, phase, exit, expected) in [
            (("2", "2"), InService, Exit::Drain, (None, false)),
            (("2", "2"), InService, Exit::Removal, (None, true)),
            (("0", "2"), InService, Exit::Removal, (None, true)),
            (("0", "0"), InService, Exit::Removal, (Some(LeaveServices), true)),
            (("2", ""), Unready, Exit::Stop, (Some(LeaveServices), false)),
        ] {
            assert_eq!(
                order(&mut notes, now, route, phase, Some(exit)),
                expected,
                "{route:?} {exit:?}"
            );
        }
    }

    #[test]
    fn a_member_returns_when_a_service_has_no_other_or_no_plan_takes_it_out() {
        let (mut notes, now) = (WithdrawalNotes::default(), Instant::now());
        let mut after = |later, lists, phase, exit| order(&mut notes, now + later, ("1-2", lists), phase, exit).0;
        assert_eq!(after(Duration::ZERO, "", Dismissed, Some(Exit::Drain)), Some(Return));
        assert_eq!(
            after(Duration::ZERO, "1", Dismissed, Some(Exit::Stop)),
            Some(DismissClients)
        );
        assert_eq!(after(HYSTERESIS / 2, "1", Dismissed, None), Some(DismissClients));
        assert_eq!(after(HYSTERESIS, "1", Dismissed, None), Some(Return));
        // The pod that has started in its place gets no order.
        after(HYSTERESIS, "1", Dismissed, Some(Exit::Stop));
        assert_eq!(after(HYSTERESIS, "1-2", InService, None), None);
    }

    #[test]
    fn a_member_that_does_not_follow_its_order_holds_nothing_up_for_good() {
        let (mut notes, now) = (WithdrawalNotes::default(), Instant::now());
        let waits = [0, 1, 2].map(|turn| {
            order(
                &mut notes,
                now + PATIENCE * turn,
                ("0-1-2", "0-1-2"),
                InService,
                Some(Exit::Stop),
            )
            .1
        });
        assert_eq!(waits, [true, true, false]);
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
