//! Holds a plan's stops, drains and removals, and evictions, until the member is out of the Services and has no clients. See [`crate::cluster::withdrawal`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use althing_admin::withdrawal::WithdrawalOrder;
use althing_crds::ValidatedCluster;
use althing_plan::model::{MemberId, Ordinal, Step, UnreachableCause, Wait};
use althing_plan::{Reason, min_available};
use futures::future::join_all;

use super::planning::PlannedCluster;
use crate::cluster::apply::namespace;
use crate::cluster::observe::is_ready;
use crate::cluster::withdrawal::{Exit, ExitObstacle, MemberOrder, Route, ServingMember};
use crate::context::Context;

/// Each reconciliation renews an order. It outlasts the election of another operator, so that no Service is updated twice more.
const ORDER_SECONDS: u64 = 30;

impl PlannedCluster {
    /// Does nothing without the right to watch EndpointSlices, or if all members stop.
    pub(super) fn await_services(&mut self, context: &Context, cluster: &ValidatedCluster) {
        let (Some(tenants), Some(slices)) = (&self.tenants, context.slices.of(namespace(cluster), &cluster.name))
        else {
            return;
        };
        if self.desired.deleting || self.desired.members == 0 {
            return;
        }
        let pods = self.world.pods.iter();
        let by_uid =
            BTreeMap::from_iter(pods.filter_map(|(ordinal, pod)| Some((pod.metadata.uid.as_ref()?, *ordinal))));
        let mut listed: BTreeMap<&String, BTreeSet<Ordinal>> = BTreeMap::new();
        for slice in slices.values() {
            listed
                .entry(&slice.service)
                .or_default()
                .extend(slice.ready.iter().filter_map(|uid| by_uid.get(uid)));
        }
        let routes = listed.into_iter().filter_map(|(service, lists)| {
            let selects = tenants.services.get(service)?.members.as_ref()?;
            Some(Route {
                service,
                selects,
                lists,
            })
        });
        let running = self.world.admin_urls.keys().copied();
        let serving = BTreeMap::from_iter(running.filter(|ordinal| self.gets_clients(*ordinal)).map(|ordinal| {
            let phase = self.world.withdrawals.get(&ordinal).copied();
            let member = ServingMember {
                phase,
                is_listed: self.world.listed.contains(&ordinal),
                exit: self.exit(ordinal).filter(|exit| phase.is_some() || *exit == Exit::Stop),
            };
            (ordinal, member)
        }));
        let mut notes = context.notes();
        let notes = notes
            .entry(format!("{}/{}", namespace(cluster), cluster.name))
            .or_default();
        self.withdrawal = notes
            .withdrawal
            .advance(Instant::now(), &cluster.name, &Vec::from_iter(routes), &serving);
        // All together: once one has stopped, no plan would stop the others, and no replica may move to one that is drained next.
        for (ordinal, member) in serving {
            if let Some(exit) = member.exit {
                self.hold_exit(ordinal, exit);
            }
        }
    }

    /// Sends the orders of [`Self::await_services`]. One that is lost is sent again by the next reconciliation.
    pub(super) async fn give_orders(&self) {
        let sent = self.withdrawal.orders.iter().filter_map(|(ordinal, order)| {
            let url = self.world.admin_urls.get(ordinal)?;
            let report = self.world.observed.slots.get(ordinal)?.report.as_ref()?;
            let order = (*order != MemberOrder::Return).then(|| WithdrawalOrder {
                member_id: report.member_id.0.clone(),
                seconds: ORDER_SECONDS,
                dismiss_clients: *order == MemberOrder::DismissClients,
            });
            Some(async move { self.world.admin.at(url).withdraw(order.as_ref()).await })
        });
        for error in join_all(sent).await.into_iter().filter_map(Result::err) {
            tracing::warn!(%error, "a member has not taken its order to leave the Services, or to return");
        }
    }

    /// The exit with which a step begins, if it is one of this member.
    fn exit_by(&self, step: &Step, ordinal: Ordinal) -> Option<Exit> {
        let report = self.world.observed.slots.get(&ordinal)?.report.as_ref();
        let is_own = |member: &MemberId| report.is_some_and(|report| report.member_id == *member);
        if *step == Step::StopMember(ordinal) {
            Some(Exit::Stop)
        } else if let Step::RemoveMember { member, .. } = step {
            is_own(member).then_some(Exit::Removal)
        } else if let Step::Drain { member } = step {
            is_own(member).then_some(Exit::Drain)
        } else {
            None
        }
    }

    fn exit(&self, ordinal: Ordinal) -> Option<Exit> {
        let steps = || self.plan.steps.iter().map(|planned| &planned.step);
        steps()
            .filter_map(|step| self.exit_by(step, ordinal))
            .max()
            .or_else(|| {
                let id = &self.world.observed.slots.get(&ordinal)?.report.as_ref()?.member_id;
                let is_draining = self.world.observed.places.as_ref()?.get(id)?.draining;
                let stays = steps().any(|step| matches!(step, Step::Undrain { member } if member == id));
                (is_draining && !stays && self.acts()).then_some(Exit::Drain)
            })
    }

    /// Whether the member's pod is ready, or is about to be: drains must be held before Kubernetes counts it.
    fn gets_clients(&self, ordinal: Ordinal) -> bool {
        let cause = self.world.observed.unreachable.get(&ordinal);
        is_ready(&self.world.pods[&ordinal])
            || (self.reports_ready(ordinal) == Some(true)
                && cause.is_none_or(|cause| *cause == UnreachableCause::Probe))
    }

    fn reports_ready(&self, ordinal: Ordinal) -> Option<bool> {
        Some(self.world.observed.slots.get(&ordinal)?.report.as_ref()?.ready)
    }

    fn hold_exit(&mut self, ordinal: Ordinal, exit: Exit) {
        // A drain that has begun has no step.
        let Some(at) = self
            .plan
            .steps
            .iter()
            .position(|planned| self.exit_by(&planned.step, ordinal).is_some())
        else {
            return;
        };
        let (cluster, plan) = (&self.desired.name, &mut self.plan);
        let awaited = match &self.withdrawal.obstacle {
            Some(ExitObstacle::Service(lag)) => format!(
                "Kubernetes has updated the EndpointSlices: Service {} {} {}",
                lag.service,
                if lag.leaves { "still lists" } else { "does not yet list" },
                lag.member.member(cluster)
            ),
            Some(ExitObstacle::Clients(member)) => format!("{} has sent its clients away", member.member(cluster)),
            None => {
                if let Some(broken) = &self.withdrawal.broken {
                    plan.steps[at].reason +=
                        &format!("; the EndpointSlices of Service {broken} do not follow its pods");
                }
                return;
            }
        };
        // The member's later steps rely on this one.
        let (name, first, mut is_held) = (ordinal.member(cluster), plan.steps[at].step.clone(), false);
        plan.steps.retain(|planned| {
            is_held |= planned.step == Step::RecordTrial(ordinal) || planned.step == first;
            !is_held || planned.step.member(&self.desired, &self.world.observed).as_ref() != Some(&name)
        });
        let (verb, reason) = match exit {
            Exit::Stop => ("stops", Reason::RestartPending),
            Exit::Drain | Exit::Removal => ("leaves", Reason::Draining),
        };
        plan.waits.push(Wait {
            message: format!("{name} {verb} when {awaited}"),
            reason,
            subject: name,
        });
    }

    /// The number of the disruption budget. Kubernetes counts every ready pod, also one that tenants do not reach yet, and one whose
    /// member only forwards its clients or lacks the meta group.
    pub(super) fn min_available(&self) -> Option<usize> {
        let needed = min_available(&self.desired, &self.world.observed, &self.plan)?;
        let miscounted = self.world.pods.iter().filter(|(ordinal, pod)| {
            self.withdrawal.unlisted.contains(ordinal)
                || (is_ready(pod) && self.reports_ready(**ordinal) == Some(false))
        });
        Some((needed + miscounted.count()).min(self.world.pods.len()).max(needed))
    }
}
