//! Plans pools and claims. They only write the clusters, layouts, migrations and restores that a person could write.
//!
//! Contract: a claim's layout is its binding, and has a name that follows from the claim's. [`claim`] writes that layout, and
//! [`release`] ends it. [`fleet`] creates, changes, empties and deletes the clusters. Every step is safe to repeat.

pub mod claim;
pub mod fleet;
mod moves;
mod placement;
pub mod release;
mod rollback;
pub mod view;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::layout::Obstacle;
use crate::{ConditionKind, ConditionState, ConditionStatus, Reason};

fn waits(reason: Reason, message: String) -> Obstacle {
    Obstacle {
        reason,
        message,
        stuck: false,
    }
}

fn stuck(reason: Reason, message: String) -> Obstacle {
    Obstacle {
        reason,
        message,
        stuck: true,
    }
}

fn condition(conditions: &[Condition], kind: ConditionKind) -> Option<&Condition> {
    conditions.iter().find(|one| one.type_ == kind.word())
}

fn holds(conditions: &[Condition], kind: ConditionKind) -> bool {
    condition(conditions, kind).is_some_and(|one| one.status == ConditionStatus::True.word())
}

/// Those of a pool or a claim. `fine` is their message without an obstacle.
#[must_use]
pub fn conditions(obstacle: Option<&Obstacle>, fine: &str) -> Vec<ConditionState> {
    let status = |holds: bool| {
        if holds {
            ConditionStatus::True
        } else {
            ConditionStatus::False
        }
    };
    let (reason, message) = obstacle.map_or((Reason::AsDeclared, fine), |one| (one.reason, &one.message));
    let is_stuck = obstacle.map(|one| one.stuck);
    crate::backup::conditions(
        [is_stuck.is_none(), is_stuck == Some(false), is_stuck == Some(true)]
            .map(|holds| (status(holds), reason, message)),
    )
}
