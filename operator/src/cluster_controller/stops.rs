//! Holds a plan's stops, and drains, until the tenants' Services can do without the member. See [`crate::withdrawal`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use althing_crds::ValidatedCluster;
use althing_plan::model::{Ordinal, Step, Wait};
use althing_plan::{Reason, UnreachableCause, min_available};

use super::planning::PlannedCluster;
use crate::apply::namespace;
use crate::context::Context;
use crate::observe::is_ready;
use crate::withdrawal::{Lag, Route};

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
        let serving = BTreeSet::from_iter(
            self.world
                .admin_urls
                .keys()
                .copied()
                .filter(|ordinal| self.gets_clients(*ordinal)),
        );
        let is_stopped = |ordinal: &Ordinal| {
            self.plan
                .steps
                .iter()
                .any(|planned| planned.step == Step::StopMember(*ordinal))
        };
        let stopping = BTreeSet::from_iter(serving.iter().copied().filter(is_stopped));
        let mut notes = context.notes();
        let notes = notes
            .entry(format!("{}/{}", namespace(cluster), cluster.name))
            .or_default();
        self.withdrawal = notes
            .withdrawal
            .advance(Instant::now(), &Vec::from_iter(routes), &serving, &stopping);
        // All together: once one has stopped, no plan would stop the others.
        for ordinal in stopping {
            self.hold_stop(ordinal);
        }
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

    fn hold_stop(&mut self, ordinal: Ordinal) {
        let (name, plan) = (ordinal.member(&self.desired.name), &mut self.plan.plan);
        let Some(Lag {
            service,
            member,
            leaves,
        }) = &self.withdrawal.obstacle
        else {
            let stop = plan
                .steps
                .iter_mut()
                .find(|planned| planned.step == Step::StopMember(ordinal));
            if let (Some(stop), Some(broken)) = (stop, &self.withdrawal.broken) {
                stop.reason = format!(
                    "{}; the EndpointSlices of Service {broken} do not follow its pods",
                    stop.reason
                );
            }
            return;
        };
        // The member's later steps rely on its stop.
        let mut is_held = false;
        plan.steps.retain(|planned| {
            is_held |= [Step::RecordTrial(ordinal), Step::StopMember(ordinal)].contains(&planned.step);
            !is_held || planned.step.member(&self.desired, &self.world.observed).as_ref() != Some(&name)
        });
        let (state, member) = (
            if *leaves { "still lists" } else { "does not yet list" },
            member.member(&self.desired.name),
        );
        plan.waits.push(Wait {
            message: format!("{name} stops when Kubernetes has updated the tenants' EndpointSlices: Service {service} {state} {member}"),
            reason: Reason::RestartPending.word(),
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
