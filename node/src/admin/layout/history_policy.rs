//! Converts a history policy between the admin API and the shard map.

use crate::admin::error::{ApiError, refuse};
use crate::config::PROGRESS_INTERVAL_MIN;
use crate::service::local_member::LocalMember;
use althing_admin::{Compaction, HistoryPolicy, ProblemReason};
use althing_shard::auto_compaction::Retention;
use althing_shard::map;
use std::time::Duration;

pub(super) fn recorded(policy: HistoryPolicy) -> Result<map::HistoryPolicy, ApiError> {
    let invalid = |why: String| Err(refuse(ProblemReason::Invalid, why));
    if matches!(
        policy.compaction,
        Some(Compaction::Millis(0) | Compaction::Revisions(..=0))
    ) {
        return invalid("compaction: it must keep some time, or at least one revision".to_owned());
    }
    let interval = policy.progress_interval_millis.map(Duration::from_millis);
    if interval.is_some_and(|interval| interval < PROGRESS_INTERVAL_MIN) {
        return invalid(format!(
            "progressIntervalMillis: it must be at least {PROGRESS_INTERVAL_MIN:?}"
        ));
    }
    Ok(map::HistoryPolicy {
        compaction: policy.compaction.map(|compaction| match compaction {
            Compaction::ByClients => map::Compaction::ByClients,
            Compaction::Millis(millis) => map::Compaction::Millis(millis),
            Compaction::Revisions(kept) => map::Compaction::Revisions(kept),
            Compaction::Required => map::Compaction::Required,
        }),
        progress_interval_millis: policy.progress_interval_millis,
    })
}

pub(in crate::admin) fn shown(policy: map::HistoryPolicy) -> HistoryPolicy {
    HistoryPolicy {
        compaction: policy.compaction.map(|compaction| match compaction {
            map::Compaction::ByClients => Compaction::ByClients,
            map::Compaction::Millis(millis) => Compaction::Millis(millis),
            map::Compaction::Revisions(kept) => Compaction::Revisions(kept),
            map::Compaction::Required => Compaction::Required,
        }),
        progress_interval_millis: policy.progress_interval_millis,
    }
}

/// The member's defaults, which leave nothing open.
pub(in crate::admin) fn of_member(member: &LocalMember) -> HistoryPolicy {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1);
    HistoryPolicy {
        compaction: Some(match member.auto_compaction {
            None => Compaction::ByClients,
            Some(Retention::Time(kept)) => Compaction::Millis(millis(kept)),
            Some(Retention::Revisions(kept)) => Compaction::Revisions(kept),
        }),
        progress_interval_millis: Some(millis(member.progress_interval)),
    }
}
