//! The steps of a sequence, and how often each is drawn. Pure.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::tenant::{Life, Tenant};

/// Few, so that they are used again.
pub(crate) const NAMES: [&str; 3] = ["blue", "green", "red"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    Create,
    ReuseName,
    Write,
    Delete,
    DeleteWithGrace,
    /// With a grace period that ends within the step.
    DeleteAndExpire,
    Undelete,
    /// Applies a layout without the UID during a grace period.
    ClaimReservedName,
    Retain,
    Adopt,
    BackUp,
    RollBack,
    /// Notes a revision that the continuous backup has saved. That keeps running.
    MarkRevision,
    RollBackToRevision,
    /// Rolls back to the last rollback's safety copy.
    UndoRollback,
    /// Deletes the `RaftRestore`s and their safety copies, and applies them again, as Git does.
    RepeatOrders,
    /// Recreates the cluster, the layouts and the `RaftRestore`s without UID and status, as Velero does.
    RecreateObjects,
    LoseCluster,
    Upgrade,
}

/// With weights, which are low for what takes long.
pub(crate) const ACTIONS: [(Action, u32); 19] = [
    (Action::Create, 16),
    (Action::ReuseName, 30),
    (Action::Write, 18),
    (Action::Delete, 5),
    (Action::DeleteWithGrace, 4),
    (Action::DeleteAndExpire, 1),
    (Action::Undelete, 16),
    (Action::ClaimReservedName, 6),
    (Action::Retain, 3),
    (Action::Adopt, 16),
    (Action::BackUp, 10),
    (Action::MarkRevision, 5),
    (Action::RollBackToRevision, 20),
    (Action::RollBack, 18),
    (Action::UndoRollback, 10),
    (Action::RepeatOrders, 6),
    (Action::RecreateObjects, 3),
    (Action::LoseCluster, 2),
    (Action::Upgrade, 0),
];

/// Of a rollback that can only be refused.
const WEIGHT_WITHOUT_BACKUP: u32 = 4;

impl Action {
    /// `tenant` is the name's last.
    fn weight(self, usual: u32, tenant: Option<&Tenant>) -> u32 {
        if !self.fits(tenant) {
            0
        } else if self.is_rollback()
            && self != Self::RollBackToRevision
            && tenant.is_some_and(|tenant| tenant.model.saved.is_empty())
        {
            WEIGHT_WITHOUT_BACKUP
        } else {
            usual
        }
    }

    fn fits(self, tenant: Option<&Tenant>) -> bool {
        let life = tenant.map(|tenant| tenant.life);
        let declared = tenant.filter(|tenant| tenant.life == Life::Declared);
        match self {
            Self::Create => life.is_none(),
            Self::ReuseName => life == Some(Life::Gone),
            Self::Undelete | Self::ClaimReservedName => life == Some(Life::Deleted),
            Self::Adopt => life == Some(Life::Retained),
            Self::UndoRollback | Self::RepeatOrders => declared.is_some_and(|tenant| tenant.has_ordered),
            Self::RollBackToRevision => declared.is_some_and(|tenant| tenant.marked.is_some()),
            Self::Write
            | Self::Delete
            | Self::DeleteWithGrace
            | Self::DeleteAndExpire
            | Self::Retain
            | Self::BackUp
            | Self::MarkRevision
            | Self::RollBack
            | Self::RecreateObjects
            | Self::LoseCluster
            | Self::Upgrade => declared.is_some(),
        }
    }

    pub(crate) fn is_rollback(self) -> bool {
        matches!(self, Self::RollBack | Self::RollBackToRevision | Self::UndoRollback)
    }

    pub(crate) fn has_job(self) -> bool {
        self.is_rollback() || matches!(self, Self::BackUp | Self::LoseCluster)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    KillMember,
    KillAllMembers,
    KillOperator,
    KillJob,
    KillFollower,
    KillApiServer,
    /// Cuts as many of the tenant's holders off as leaves the meta group a quorum.
    CutOff,
    /// Deletes the `RaftRestore`.
    Cancel,
}

/// In how many of 1,000 steps that it fits.
pub(crate) const FAULTS: [(Fault, u32); 8] = [
    (Fault::KillMember, 70),
    (Fault::KillAllMembers, 15),
    (Fault::KillOperator, 60),
    (Fault::KillJob, 150),
    (Fault::KillFollower, 50),
    (Fault::KillApiServer, 4),
    (Fault::CutOff, 90),
    (Fault::Cancel, 250),
];

impl Fault {
    fn fits(self, action: Action) -> bool {
        match self {
            Self::KillMember | Self::KillAllMembers | Self::KillOperator | Self::KillFollower | Self::KillApiServer => {
                true
            }
            Self::KillJob => action.has_job(),
            Self::CutOff => {
                action.is_rollback() || matches!(action, Action::Write | Action::Delete | Action::DeleteWithGrace)
            }
            Self::Cancel => action.is_rollback(),
        }
    }
}

/// From the start of the step's Job, or else of the step. A fault whose moment does not come follows the action.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Moment {
    Millis(u64),
    /// Finds the phases of a load on a machine of any speed.
    MapChanges(u32),
    Freeze,
    Swap,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) action: Action,
    pub(crate) name: &'static str,
    pub(crate) fault: Option<(Fault, Moment)>,
}

impl Step {
    pub(crate) fn new(action: Action, name: &'static str) -> Self {
        Self {
            action,
            name,
            fault: None,
        }
    }

    pub(crate) fn with(self, fault: Fault, moment: Moment) -> Self {
        Self {
            fault: Some((fault, moment)),
            ..self
        }
    }

    pub(crate) fn draw(random: &mut StdRng, tenants: &BTreeMap<&str, Tenant>) -> Self {
        let all = NAMES.map(|name| {
            ACTIONS.map(|(action, usual)| (Self::new(action, name), action.weight(usual, tenants.get(name))))
        });
        let (step, _) = all
            .as_flattened()
            .choose_weighted(random, |(_, weight)| *weight)
            .unwrap();
        step.draw_fault(random)
    }

    pub(crate) fn draw_fault(self, random: &mut StdRng) -> Self {
        let moment = match (random.random(), self.action) {
            (true, Action::Upgrade) => Moment::Millis(random.random_range(0..20_000)),
            (true, action) if action.is_rollback() && random.random_ratio(3, 4) => {
                *[Moment::Freeze, Moment::Freeze, Moment::Swap].choose(random).unwrap()
            }
            (true, _) => Moment::Millis(random.random_range(0..45_u64).pow(2)),
            (false, action) => Moment::MapChanges(random.random_range(1..=if action.has_job() { 7 } else { 2 })),
        };
        let mut lot = random.random_range(0..1000);
        for (fault, weight) in FAULTS.into_iter().filter(|(fault, _)| fault.fits(self.action)) {
            if lot < weight {
                return self.with(fault, moment);
            }
            lot -= weight;
        }
        self
    }
}
