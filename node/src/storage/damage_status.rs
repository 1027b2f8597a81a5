//! What this process knows of damage to its state, for probes, alarms and the request path.

use crate::storage::damage_record::{DamageRecord, RepairStep};
use althing_admin::CORRUPT_PREFIX;
use althing_raft::ids::GroupId;
use althing_store::StoreError;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;
use tokio::sync::Notify;

/// Whether the member trusts its state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum StateCondition {
    /// No check has failed.
    #[default]
    Trusted,
    /// The check that the settings ask for at a start has not ended.
    Unchecked,
    /// Replicas lack their state. The text says why, and what happens.
    Lost(String),
    /// The process is about to be replaced. Nothing follows this.
    Damaged(DamageRecord),
}

#[derive(Default)]
struct Findings {
    condition: StateCondition,
    /// Groups whose replicas differ, with no majority that could say which is right.
    disputes: BTreeMap<GroupId, String>,
    /// Groups with values that have no intact copy so far. They serve their other keys.
    values: BTreeMap<GroupId, String>,
    /// Until then, an error asks for no verification.
    verified_until: Option<Instant>,
}

/// What this process knows of damage to its state.
#[derive(Default)]
pub(crate) struct DamageStatus {
    findings: Mutex<Findings>,
    /// Whether the condition is any other than `Trusted`. Every request reads it.
    withholds: AtomicBool,
    damaged: Notify,
    /// A request or an entry has met a value that awaits its repair.
    pub(crate) value_needed: Notify,
    /// A snapshot was installed since the last search for lost values. It may have brought some.
    pub(crate) has_new_state: AtomicBool,
}

impl DamageStatus {
    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock()
    }

    pub(crate) fn set(&self, condition: StateCondition) {
        let mut findings = self.findings();
        if !matches!(findings.condition, StateCondition::Damaged(_)) {
            self.withholds
                .store(condition != StateCondition::Trusted, Ordering::Release);
            findings.condition = condition;
        }
    }

    /// Asks for a restart that repairs.
    pub(crate) fn report(&self, record: DamageRecord) {
        self.set(StateCondition::Damaged(record));
        self.damaged.notify_one();
    }

    /// Asks for a restart that verifies, unless one has just found nothing. Returns whether it does.
    pub(crate) fn suspect(&self, reason: String) -> bool {
        let is_due = self
            .findings()
            .verified_until
            .is_none_or(|until| until <= Instant::now());
        if is_due {
            self.report(DamageRecord::new(reason, RepairStep::Verify));
        }
        is_due
    }

    /// As [`Self::suspect`], if the error is one of damage that only a restart repairs.
    pub(crate) fn note(&self, error: &StoreError) -> bool {
        if error.awaits_repair() {
            self.value_needed.notify_one();
            return self.record().is_some();
        }
        error.is_damage() && self.suspect(error.to_string())
    }

    pub(crate) fn set_verified_until(&self, until: Instant) {
        self.findings().verified_until = Some(until);
    }

    /// `None` ends the dispute.
    pub(crate) fn set_dispute(&self, group: GroupId, text: Option<String>) {
        let disputes = &mut self.findings().disputes;
        match text {
            Some(text) => disputes.insert(group, text),
            None => disputes.remove(&group),
        };
    }

    #[must_use]
    pub(crate) fn is_disputed(&self, group: GroupId) -> bool {
        self.findings().disputes.contains_key(&group)
    }

    /// Replaces what is known of damaged and lost values.
    pub(crate) fn set_values(&self, values: BTreeMap<GroupId, String>) {
        self.findings().values = values;
    }

    /// Why the alarm CORRUPT is raised for values of one of these groups.
    pub(crate) fn value_alarm(&self, concerns: impl Fn(GroupId) -> bool) -> Option<String> {
        let findings = self.findings();
        let (_, text) = findings.values.iter().find(|(group, _)| concerns(**group))?;
        Some(format!("{CORRUPT_PREFIX}{text}"))
    }

    /// Whether clients are refused.
    #[must_use]
    pub(crate) fn withholds(&self) -> bool {
        self.withholds.load(Ordering::Acquire)
    }

    #[must_use]
    pub(crate) fn is_rebuilding(&self) -> bool {
        matches!(self.findings().condition, StateCondition::Lost(_))
    }

    /// What was reported.
    #[must_use]
    pub(crate) fn record(&self) -> Option<DamageRecord> {
        match &self.findings().condition {
            StateCondition::Damaged(record) => Some(record.clone()),
            StateCondition::Trusted | StateCondition::Unchecked | StateCondition::Lost(_) => None,
        }
    }

    /// Waits for a report. For one task.
    pub(crate) async fn reported(&self) -> DamageRecord {
        loop {
            if let Some(record) = self.record() {
                return record;
            }
            self.damaged.notified().await;
        }
    }

    /// Why the alarm CORRUPT is raised, if it is.
    #[must_use]
    pub(crate) fn alarm(&self) -> Option<String> {
        self.corruption().map(|text| format!("{CORRUPT_PREFIX}{text}"))
    }

    /// The same without the alarm's name.
    #[must_use]
    pub(crate) fn corruption(&self) -> Option<String> {
        let value = || self.findings().values.values().next().cloned();
        self.state_corruption().or_else(value)
    }

    /// The alarm, if more than single values are damaged.
    #[must_use]
    pub(crate) fn state_alarm(&self) -> Option<String> {
        self.state_corruption().map(|text| format!("{CORRUPT_PREFIX}{text}"))
    }

    fn state_corruption(&self) -> Option<String> {
        let findings = self.findings();
        let text = match &findings.condition {
            StateCondition::Lost(text) => text,
            StateCondition::Damaged(record) => &record.reason,
            StateCondition::Trusted | StateCondition::Unchecked => findings.disputes.values().next()?,
        };
        Some(text.clone())
    }

    /// Why clients are refused, if they are.
    #[must_use]
    pub(crate) fn obstacle(&self) -> Option<String> {
        let unchecked = || "compares its data with that of its peers".to_owned();
        self.withholds().then(|| self.state_alarm().unwrap_or_else(unchecked))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn an_error_restarts_the_member_once_and_not_again_after_a_verification_that_found_nothing() {
        let status = DamageStatus::default();
        assert!(!status.note(&StoreError::WouldWait) && !status.withholds());
        assert!(status.suspect("a row is missing".to_owned()));
        status.set(StateCondition::Trusted);
        assert_eq!(status.obstacle().unwrap(), "CORRUPT: a row is missing");

        let restarted = DamageStatus::default();
        restarted.set_verified_until(Instant::now() + Duration::from_secs(600));
        assert!(!restarted.suspect("a row is missing".to_owned()) && !restarted.withholds());
    }
}
