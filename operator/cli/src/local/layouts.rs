//! The layouts of one cluster on this machine: the operator's loop for `ShardLayout`s, with the same planner.

use std::collections::BTreeMap;
use std::time::Duration;

use althing_admin::client::AdminError;
use althing_admin::conditions::Conditions;
use althing_admin::tenant_status::TenantStatus;
use althing_admin::tenants::TenantList;
use althing_admin::{Problem, ProblemReason};
use althing_crds::{
    DeletionPolicy, KeyspaceSummary, ShardLayout, ShardLayoutStatus, ValidatedCluster, ValidatedLayout, names,
};
use althing_plan::cluster::grace::ConditionHistory;
use althing_plan::layout::loads::PendingLoads;
use althing_plan::layout::ownership::{LayoutClaim, rivals};
use althing_plan::layout::tenant::Binding;
use althing_plan::layout::{
    ClusterSeen, LayoutDecision, LayoutObserved, LayoutStep, ObservedMap, Obstacle, assess, changes, decide, keyspaces,
    undeclared,
};
use althing_plan::model::{Observed, Wait};
use althing_plan::{Reason, status};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::Resource;

use super::action::{Ask, leader};
use super::declared::Declared;
use super::layout::{ClusterKey, MemberKey};
use super::shared::{Shared, is_free};
use super::unsupported;
use crate::error::Error;
use crate::view::hosts;
use crate::view::paint::Tone;

/// Reasons of a layout that is not ready although nothing is being done: its keyspace lacks something.
const LACKS: [Reason; 6] = [
    Reason::Suspended,
    Reason::Frozen,
    Reason::Resharding,
    Reason::NotAsDeclared,
    Reason::TooFewMembers,
    Reason::PortNotServed,
];

/// For a member that has answered a moment ago.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of one round over all layouts.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Look {
    /// The status of each layout, by name.
    pub(super) statuses: BTreeMap<String, ShardLayoutStatus>,
    /// Keyspaces without a layout.
    pub(super) undeclared: Vec<KeyspaceSummary>,
    /// Lines to print.
    pub(super) lines: Vec<(Tone, String)>,
    /// One sentence for each obstacle and operation.
    pub(super) why: Vec<String>,
    /// Waits that a person may want to end, if they last.
    pub(super) waits: Vec<Wait>,
    /// Whether an operation is in progress.
    pub(super) busy: bool,
}

/// The part of a round that all layouts share.
struct Round<'a> {
    shared: &'a Shared,
    key: &'a ClusterKey,
    seen: ClusterSeen,
    claims: Vec<LayoutClaim>,
    /// The admin URL of the leader.
    leader: Option<String>,
    layout: ObservedMap,
    /// Empty without the map.
    tenants: TenantList,
    conditions: Conditions,
    /// Client ports of the members.
    ports: Vec<u16>,
    /// The ports of keyspaces that members listen on; `None` if one is too old to say.
    listening: Option<Vec<u16>>,
    now: &'a Time,
}

/// Checks every layout once, and requests the missing changes.
pub(super) async fn look(
    shared: &Shared,
    key: &ClusterKey,
    declared: &Declared,
    cluster: &ValidatedCluster,
    observed: &Observed,
    before: &BTreeMap<String, ShardLayoutStatus>,
    now: &Time,
) -> Result<Look, Error> {
    let mut look = Look::default();
    let ports = |ordinal| {
        shared.ports(&MemberKey {
            cluster: key.clone(),
            ordinal,
        })
    };
    let leader = leader(observed).ok().and_then(|(_, ordinal)| ports(ordinal));
    let leader = leader.map(|ports| ports.admin_url());
    let mut listening = Vec::new();
    if declared.layouts.values().any(|layout| layout.spec.port.is_some()) {
        let answering = observed.slots.iter().filter(|(_, slot)| slot.report.is_some());
        let members: Vec<_> = answering.filter_map(|(ordinal, _)| ports(*ordinal)).collect();
        for member in members {
            let status = shared.asker.status(&member.admin_url(), STATUS_TIMEOUT).await;
            listening.extend(status.map(|status| status.keyspace_ports));
        }
    }
    let listening: Option<Vec<Vec<u16>>> = listening.into_iter().collect();
    let (layout, tenants, conditions) = ask(shared, leader.as_deref()).await;
    let mut round = Round {
        listening: listening.map(|ports| ports.concat()),
        layout,
        tenants,
        conditions,
        shared,
        key,
        seen: ClusterSeen {
            bootstrapped: observed.bootstrapped,
            paused: cluster.paused,
            deleting: cluster.deleting,
            hibernating: cluster.members.get() == 0,
        },
        claims: declared.layouts.iter().map(claim).collect(),
        leader,
        ports: observed
            .slots
            .keys()
            .filter_map(|ordinal| Some(ports(*ordinal)?.client))
            .collect(),
        now,
    };
    for (name, raw) in &declared.layouts {
        let nothing = ShardLayoutStatus::default();
        round
            .turn(name, raw, before.get(name).unwrap_or(&nothing), &mut look)
            .await?;
    }
    if let ObservedMap::Layout(layout) = &round.layout {
        look.undeclared = undeclared(&keyspaces(layout), &round.claims);
    }
    Ok(look)
}

async fn ask(shared: &Shared, leader: Option<&str>) -> (ObservedMap, TenantList, Conditions) {
    match async { shared.asker.tenants(leader?).await.ok() }.await {
        Some((layout, tenants, conditions)) => (ObservedMap::Layout(layout), tenants, conditions),
        None => (ObservedMap::NoLeader, TenantList::default(), Conditions::default()),
    }
}

fn claim((name, layout): (&String, &ShardLayout)) -> LayoutClaim {
    let born = layout.meta().creation_timestamp.as_ref();
    LayoutClaim {
        layout: name.clone(),
        uid: String::new(),
        born: born.map_or(0, |born| born.0.as_second()),
        keyspace: layout.spec.keyspace.clone(),
        port: layout.spec.port.and_then(|port| u16::try_from(port).ok()),
    }
}

impl Round<'_> {
    async fn turn(
        &mut self,
        name: &str,
        raw: &ShardLayout,
        before: &ShardLayoutStatus,
        look: &mut Look,
    ) -> Result<(), Error> {
        let layout = ValidatedLayout::try_from(raw).map_err(|invalid| Error::Manifest {
            complaints: vec![invalid.to_string()],
        })?;
        let observed = LayoutObserved {
            cluster: Some(self.seen),
            claims: rivals(&claim((&name.to_owned(), raw)), self.claims.iter(), &self.tenants),
            finalizer: layout.deletion_policy == DeletionPolicy::Delete,
            // Members speak plain text here.
            client_authorities: Ok(None),
            access: None,
            has_former_secrets: false,
            told_hours: before.full_within_hours.map(i64::unsigned_abs),
            layout: self.layout.clone(),
            tenant: TenantStatus::of(&layout.keyspace, &self.tenants, &self.conditions),
        };
        if Binding::new(raw, &observed).is_torn() {
            look.busy = true;
            look.statuses.insert(name.to_owned(), before.clone());
            return Ok(());
        }
        // Only a person restores or imports here.
        let LayoutDecision {
            plan: planned,
            tenant_step,
            ..
        } = decide(raw, &layout, &observed, &PendingLoads::default(), self.now.0);
        let mut refused = None;
        if let Some(step) = &tenant_step {
            match self.request(Ask::Tenant(step.clone())).await {
                Ok(()) => look.lines.push((
                    Tone::Plain,
                    format!("{}: {}", self.key.name, step.describe(&layout.keyspace)),
                )),
                Err(obstacle) => refused = Some(obstacle),
            }
        }
        for (step, reason) in &planned.steps {
            if refused.is_some() {
                break;
            }
            match self.step(name, &layout, step).await {
                Ok(()) => look.lines.push((
                    Tone::Plain,
                    format!("{}: {} ({reason})", self.key.name, step.describe(&layout, &observed)),
                )),
                Err(obstacle) => refused = Some(obstacle),
            }
        }
        if !planned.steps.is_empty() || tenant_step.is_some() {
            (self.layout, self.tenants, self.conditions) = ask(self.shared, self.leader.as_deref()).await;
            look.busy = true;
        }
        if layout.deleting {
            look.busy = true;
            look.statuses.insert(name.to_owned(), before.clone());
            if let Some(obstacle) = planned.obstacle.as_ref().or(refused.as_ref()) {
                look.why.push(format!(
                    "ShardLayout {name} is being deleted ({}): {}.",
                    obstacle.reason, obstacle.message
                ));
            }
            return Ok(());
        }
        let observed = LayoutObserved {
            layout: self.layout.clone(),
            tenant: TenantStatus::of(&layout.keyspace, &self.tenants, &self.conditions),
            ..observed
        };
        let ignored = unsupported::of_layout(raw).into_iter().next();
        let refused = refused.or(ignored.map(|message| Obstacle {
            reason: Reason::Refused,
            message,
            stuck: true,
        }));
        let mut assessment = assess(&layout, &observed, &planned, refused.as_ref());
        // The members share an address, so one of them serves the port, and the others take over when it stops.
        let unserved = layout.port.filter(|_| assessment.is_ready()).and_then(|port| {
            let of_a_member = self.shared.is_allotted(port);
            let listens = self
                .listening
                .as_ref()
                .map_or_else(|| !is_free(port), |ports| ports.contains(&port));
            unserved(port, of_a_member, listens)
        });
        if unserved.is_some() {
            assessment = assess(&layout, &observed, &planned, unserved.as_ref());
        }
        let history = ConditionHistory {
            conditions: &before.conditions,
            generation: raw.metadata.generation,
            now: self.now,
        };
        history.soften_layout(&mut assessment.conditions);
        let endpoint = endpoint(&layout, &self.ports);
        let mut status = status::layout(before, &assessment, Some(endpoint), raw.metadata.generation, self.now);
        Binding::new(raw, &observed).describe(&mut status);
        self.tell(name, &layout, before, &status, look);
        look.statuses.insert(name.to_owned(), status);
        Ok(())
    }

    async fn step(&self, name: &str, layout: &ValidatedLayout, step: &LayoutStep) -> Result<(), Obstacle> {
        let ask = match step {
            // Only the supervisor deletes layouts here, and no tenant awaits a location.
            LayoutStep::AddFinalizer | LayoutStep::Open(_) => return Ok(()),
            LayoutStep::RemoveFinalizer => {
                let forgotten = self.shared.hub.forget_layout(self.key, name);
                return forgotten.map_err(|error| failed(error.to_string()));
            }
            LayoutStep::Put(request) => Ask::PutKeyspace(layout.keyspace.clone(), request.clone()),
            LayoutStep::Drop => Ask::DropKeyspace(layout.keyspace.clone()),
        };
        self.request(ask).await
    }

    async fn request(&self, ask: Ask) -> Result<(), Obstacle> {
        let Some(leader) = &self.leader else {
            return Err(failed("there is no leader to ask".to_owned()));
        };
        match self.shared.asker.ask(leader, ask).await {
            Ok(()) => Ok(()),
            Err(AdminError::Refused {
                problem:
                    Problem {
                        reason: ProblemReason::Invalid,
                        message,
                        ..
                    },
                ..
            }) => Err(Obstacle {
                reason: Reason::Refused,
                message,
                stuck: true,
            }),
            Err(error) => Err(failed(error.to_string())),
        }
    }

    fn tell(
        &self,
        name: &str,
        layout: &ValidatedLayout,
        before: &ShardLayoutStatus,
        status: &ShardLayoutStatus,
        look: &mut Look,
    ) {
        let cluster = &self.key.name;
        for told in changes(&layout.keyspace, before, status) {
            look.lines.push((Tone::Plain, format!("{cluster}: {}", told.note)));
        }
        let is =
            |status: &ShardLayoutStatus, kind: &str| condition(status, kind).is_some_and(|one| one.status == "True");
        // A layout may wait without an operation (an empty keyspace has no key to split at), and then the slow interval
        // is enough.
        look.busy |= !status.operations.is_empty();
        let Some(ready) = condition(status, "Ready") else {
            return;
        };
        if ready.status != "True" {
            look.why.push(format!(
                "ShardLayout {name} is not ready ({}): {}.",
                ready.reason, ready.message
            ));
            let lacks = LACKS.into_iter().find(|reason| ready.reason == *reason);
            look.waits.extend(lacks.map(|reason| Wait {
                // With the message, so that another cause is told too.
                subject: format!("{name}: {}", ready.message),
                reason,
                message: format!("ShardLayout {name}: {}", ready.message),
            }));
        } else if let Some(working) = condition(status, "Progressing").filter(|one| one.status == "True") {
            look.why.push(format!(
                "ShardLayout {name} is being worked on ({}): {}.",
                working.reason, working.message
            ));
        }
        let was = condition(before, "Ready").map(|one| (one.status.as_str(), one.reason.as_str()));
        if was == Some((ready.status.as_str(), ready.reason.as_str())) {
            return;
        }
        if ready.status == "True" {
            look.lines.push((Tone::Good, format!("{cluster}: {}", ready.message)));
            let known = std::fs::read_to_string(hosts::HOSTS).unwrap_or_default();
            let hint = hosts::hint(status.endpoint.as_deref(), &known);
            look.lines
                .extend(hint.map(|hint| (Tone::Warn, format!("{cluster}: {hint}"))));
        } else if is(status, "Degraded") {
            look.lines
                .push((Tone::Warn, format!("{cluster}: ShardLayout {name}: {}", ready.message)));
        }
    }
}

/// Why no member serves a keyspace's own port; `None` if one does.
fn unserved(port: u16, of_a_member: bool, listens: bool) -> Option<Obstacle> {
    let (message, stuck) = match (of_a_member, listens) {
        (true, _) => (
            format!("spec.port {port} is a member's own port on this machine; write another one"),
            true,
        ),
        (false, false) => (
            format!("no member listens on spec.port {port}; if another program has it, write another one"),
            false,
        ),
        (false, true) => return None,
    };
    Some(Obstacle {
        reason: Reason::PortNotServed,
        message,
        stuck,
    })
}

/// The address of the keyspace: its own port, or its name, which resolves to this machine (RFC 6761, section 6.3).
fn endpoint(layout: &ValidatedLayout, ports: &[u16]) -> String {
    if let Some(port) = layout.port {
        return format!("127.0.0.1:{port}");
    }
    let host = if layout.keyspace == names::DEFAULT_KEYSPACE {
        "127.0.0.1".to_owned()
    } else {
        format!("{}.localhost", layout.keyspace)
    };
    let all: Vec<String> = ports.iter().map(|port| format!("{host}:{port}")).collect();
    all.join(",")
}

fn condition<'a>(status: &'a ShardLayoutStatus, kind: &str) -> Option<&'a Condition> {
    status.conditions.iter().find(|condition| condition.type_ == kind)
}

fn failed(message: String) -> Obstacle {
    Obstacle {
        reason: Reason::StepFailed,
        message,
        stuck: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_on_which_no_member_listens_is_not_served() {
        let told = |of_a_member, listens| unserved(2500, of_a_member, listens).map(|obstacle| obstacle.message);
        assert_eq!(told(false, true), None);
        assert_eq!(
            told(false, false).as_deref(),
            Some("no member listens on spec.port 2500; if another program has it, write another one")
        );
        assert_eq!(
            told(true, true).as_deref(),
            Some("spec.port 2500 is a member's own port on this machine; write another one")
        );
    }
}
