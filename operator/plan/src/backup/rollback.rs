//! Plans a `RaftRestore` with `spec.replace`. Git and Velero recreate objects without their status, so the database records the
//! order before its Job starts, and that record says how it has ended.

use althing_admin::migration::{Departure, DeparturePhase};
use althing_admin::tenants::{OrderState, TenantList, TenantPhase, state_id};
use althing_crds::KeyspaceReplacement;
use althing_crds::names::DEFAULT_KEYSPACE;

use super::run::{self, Finalizer, JobSeen, Report, RunObserved, RunPlan, RunState, RunStep, Wanted};
use crate::Reason;

pub(crate) const AGAIN: &str = "To roll back, make a RaftRestore with another spec.replace.saveAs";

/// A rollback, and what the database knows of it.
#[derive(Clone, Debug)]
pub struct Rollback {
    /// What is declared.
    pub replace: KeyspaceReplacement,
    /// The object's UID.
    pub holder: String,
    /// `None` if the cluster does not say.
    pub tenants: Option<TenantList>,
    /// Whether it was declared before a restore of its cluster ended.
    pub predates_restore: bool,
    /// Whether the object is marked as a copy of one that has ended.
    pub is_marked_spent: bool,
}

/// What to do now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RollbackPlan {
    /// Record the order in this state, and plan again.
    pub record: Option<OrderState>,
    /// What to do otherwise.
    pub run: RunPlan,
}

impl From<RunPlan> for RollbackPlan {
    fn from(run: RunPlan) -> Self {
        Self { record: None, run }
    }
}

fn record(state: OrderState) -> RollbackPlan {
    let message = "the order is being recorded".to_owned();
    RollbackPlan {
        record: Some(state),
        run: RunPlan::state(RunState::Running { message }),
    }
}

fn release() -> RollbackPlan {
    RunPlan::step(RunStep::RemoveFinalizer, "the order has ended").into()
}

fn failed(why: &str) -> RunPlan {
    RunPlan::state(RunState::Failed {
        message: format!("{why}. {AGAIN}"),
    })
}

impl Rollback {
    /// One of which nothing is observed yet.
    #[must_use]
    pub fn new(replace: KeyspaceReplacement, holder: String) -> Self {
        Self {
            replace,
            holder,
            tenants: None,
            predates_restore: false,
            is_marked_spent: false,
        }
    }

    /// Decides what to do now.
    #[must_use]
    pub fn plan(&self, wanted: &Wanted, observed: &RunObserved) -> RollbackPlan {
        if observed.finalizer == Finalizer::Awaited {
            return self.cancel(wanted, observed);
        }
        let planned = self.advance(wanted, observed);
        let has_ended = matches!(planned.run.state, RunState::Complete(_) | RunState::Failed { .. });
        if has_ended && observed.finalizer == Finalizer::Present {
            release()
        } else {
            planned
        }
    }

    /// The state of the recorded order, and whether this object holds it.
    fn order(&self, wanted: &Wanted) -> Option<(OrderState, bool)> {
        let order = self.tenants.as_ref()?.order(&wanted.keyspace, &self.replace.save_as)?;
        Some((order.state, order.holder == self.holder))
    }

    fn cancel(&self, wanted: &Wanted, observed: &RunObserved) -> RollbackPlan {
        let works = matches!(observed.job, JobSeen::Starting | JobSeen::Running { .. });
        let stays = observed.cluster.is_some_and(|cluster| !cluster.deleting);
        match (&self.tenants, self.order(wanted)) {
            (Some(_), None | Some((OrderState::Open, true))) if stays => record(OrderState::Failed),
            // Only the Job can carry the order out.
            (None, _) if stays && works => {
                let message = "the cluster does not respond, so the rollback is cancelled when the Job's pod has ended";
                RunPlan {
                    step: Some(RunStep::Stop),
                    ..RunPlan::wait(Reason::Stopping, message.to_owned())
                }
                .into()
            }
            (Some(_) | None, _) => release(),
        }
    }

    fn advance(&self, wanted: &Wanted, observed: &RunObserved) -> RollbackPlan {
        let plain = run::plan(wanted, observed);
        let is_over = matches!(observed.job, JobSeen::Succeeded(_) | JobSeen::Failed { .. });
        // The meta group writes its first map a moment after the bootstrap.
        let Some(tenants) = self
            .tenants
            .as_ref()
            .filter(|all| all.named(DEFAULT_KEYSPACE).is_some())
        else {
            let needs_record = observed.cluster.is_some() && (is_over || plain.step.is_some());
            return if needs_record { run::no_leader(wanted) } else { plain }.into();
        };
        let refusal = self.refusal(wanted, tenants);
        let start = || {
            let why = format!("the Job saves keyspace {}, and then replaces it", wanted.keyspace);
            RunPlan::step(RunStep::Start, why)
        };
        let run = match (self.order(wanted), &observed.job) {
            (Some((state, false)), JobSeen::Absent) => self.spent(state),
            (None | Some((OrderState::Open, true)), JobSeen::Absent) if refusal.is_some() => {
                return record(OrderState::Failed);
            }
            (None | Some((OrderState::Open, true)), JobSeen::Absent) if plain.step.is_none() => plain,
            (None, JobSeen::Absent) if observed.finalizer == Finalizer::Absent => {
                RunPlan::step(RunStep::AddFinalizer, "deleting the rollback is to cancel it")
            }
            (None, JobSeen::Absent) => return record(OrderState::Open),
            (None, JobSeen::Failed { .. }) => return record(OrderState::Failed),
            (None | Some((_, false)), _) => plain,
            (Some((OrderState::Open, true)), JobSeen::Absent) => start(),
            (Some((OrderState::Open, true)), _) if is_over => return record(OrderState::Failed),
            (Some((OrderState::Open, true)), _) => plain,
            // Its report is still to come.
            (Some(_), JobSeen::Running { trouble: None }) => plain,
            (Some((OrderState::Done, true)), JobSeen::Starting | JobSeen::Succeeded(_)) => plain,
            (Some((OrderState::Done, true)), _) => RunPlan::state(RunState::Complete(Report::default())),
            (Some(_), JobSeen::Failed { message } | JobSeen::Running { trouble: Some(message) }) => failed(message),
            (Some(_), _) => failed(
                refusal
                    .as_deref()
                    .unwrap_or("the order has ended, and has changed nothing"),
            ),
        };
        run.into()
    }

    fn spent(&self, state: OrderState) -> RunPlan {
        let outcome = if state == OrderState::Done {
            "was carried out before"
        } else if state == OrderState::Open {
            "belongs to an earlier rollback, which may still run"
        } else {
            "has failed or was cancelled before"
        };
        failed(&format!(
            "order {} {outcome}, so this RaftRestore changes nothing",
            self.replace.save_as
        ))
    }

    /// Why the keyspace is not the one whose replacement a person has consented to.
    fn refusal(&self, wanted: &Wanted, tenants: &TenantList) -> Option<String> {
        let (name, cluster) = (&wanted.keyspace, &wanted.cluster);
        if self.is_marked_spent {
            return Some(format!("order {} has ended before", self.replace.save_as));
        }
        let is_restoring = tenants
            .named(DEFAULT_KEYSPACE)
            .is_some_and(|one| one.phase == TenantPhase::Loading);
        if self.predates_restore || is_restoring {
            return Some(format!(
                "this rollback was declared before the restore of RaftCluster {cluster} ended"
            ));
        }
        if let Some(Departure { phase, to_name, .. }) = tenants.departure(name) {
            return Some(if *phase == DeparturePhase::Frozen {
                format!("keyspace {name} is switching to RaftCluster {to_name}, so end that migration first")
            } else {
                format!("keyspace {name} has moved to RaftCluster {to_name}, so name that cluster")
            });
        }
        let tenant = tenants.named(name);
        let Some(tenant) = tenant.filter(|one| !matches!(one.phase, TenantPhase::Deleted | TenantPhase::Dropping))
        else {
            return Some(format!("RaftCluster {cluster} has no keyspace {name} to replace"));
        };
        let present = state_id(&tenants.cluster, tenant.keyspace_id);
        let meant = self.replace.state.as_ref().filter(|meant| **meant != present)?;
        Some(format!(
            "spec.replace.state is {meant}, and keyspace {name} has the state {present}"
        ))
    }
}
