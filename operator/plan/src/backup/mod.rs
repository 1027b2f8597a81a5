//! Plans backups and restores: when one is due ([`schedule`]), what a single one waits for ([`run`]), and how a tenant stands ([`tenant`]).
//!
//! Contract: a Job runs the program that reads or loads the keyspace; this module only decides whether to start one, and
//! what its end means. Times are since 1970, and come from the caller. Every step is safe to repeat.

pub mod homes;
pub mod rollback;
pub mod run;
pub mod schedule;
pub mod tenant;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use crate::{ConditionKind, ConditionState, ConditionStatus, Reason};

/// The three conditions of backups, restores and schedules.
pub(crate) fn conditions(states: [(ConditionStatus, Reason, &str); 3]) -> Vec<ConditionState> {
    let kinds = [
        ConditionKind::Ready,
        ConditionKind::Progressing,
        ConditionKind::Degraded,
    ];
    let states = kinds.into_iter().zip(states);
    states
        .map(|(kind, (status, reason, message))| ConditionState {
            kind,
            status,
            reason,
            message: message.to_owned(),
        })
        .collect()
}

/// A time that a Job's program has reported, in seconds since 1970.
#[must_use]
pub fn time(seconds: Option<u64>) -> Option<Time> {
    Timestamp::from_second(i64::try_from(seconds?).ok()?).ok().map(Time)
}
