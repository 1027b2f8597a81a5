//! What an agent remembers of its keyspaces between two rounds.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::rc::Rc;
use std::time::Duration;

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::closure::{CLOSURE_PATH, ClosureRequest, ClosureStep};
use althing_admin::homes::{HomeReport, NameStanding, StandbyProgress};
use althing_admin::staging::StandbyLoad;
use althing_admin::tenants::{TenantInfo, parse_state_id, state_id};
use althing_backup::homes::{HomeDuty, HomeTable, StandbyState};
use althing_backup::manifest::Mark;
use althing_backup::work::restore::StandbyPosition;
use tokio::time::Instant;
use tracing::warn;

use crate::error::{FailureKind, TransferError};

/// What the heartbeat of a tenant's home says of it.
#[derive(Clone)]
pub(super) struct SavedNews {
    /// The state id of its keyspace.
    pub(super) source: String,
    pub(super) saved: Mark,
}

impl SavedNews {
    pub(super) fn new(cluster: &str, keyspace_id: u32, saved: Mark) -> Self {
        let source = state_id(cluster, keyspace_id);
        Self { source, saved }
    }
}

/// A keyspace's duty, with what its round has seen.
pub(super) struct Assignment {
    pub(super) tenant: TenantInfo,
    pub(super) load: Option<StandbyLoad>,
    pub(super) duty: HomeDuty,
    pub(super) news: Option<SavedNews>,
    pub(super) table: Rc<HomeTable>,
    /// Before the members were asked.
    pub(super) listed_at: Instant,
}

impl Assignment {
    /// Why its standby must not be promoted, whatever it has loaded.
    pub(super) fn objection(&self) -> Option<String> {
        if matches!(self.duty, HomeDuty::Follow { is_deleted: true, .. }) {
            return Some("its home has deleted it; undo that there, or delete this layout".to_owned());
        }
        let unsaved = self.tenant.closure.filter(|closure| closure.saved_revision.is_none())?;
        let request = ClosureRequest {
            keyspace_id: self.tenant.keyspace_id,
            generation: unsaved.generation,
            step: ClosureStep::Reopen,
        };
        Some(format!(
            "this cluster could not save its last writes, and keeps them for seven days: after a forced promotion back, as a deleted \
             tenant. To save them, keep clients away, and send POST {} with {} to the admin API; the step \"discard\" drops them",
            CLOSURE_PATH.replace("{name}", &self.tenant.name),
            serde_json::json!(request)
        ))
    }

    /// Lower ones go first. Backups of a promoted cluster wait for `default`.
    pub(super) fn rank(&self) -> (bool, bool) {
        let can_wait = matches!(self.duty, HomeDuty::Follow { order: None, .. });
        (can_wait, self.tenant.name != DEFAULT_KEYSPACE)
    }
}

/// What a duty has done.
pub(super) enum DutyOutcome {
    Nothing,
    /// It has changed the keyspace.
    Changed,
    Followed {
        position: StandbyPosition,
        /// Why it could not be promoted.
        objection: Option<String>,
    },
}

struct DutyFailure {
    message: String,
    /// Whether the same backups would fail again.
    is_final: bool,
    /// `None` after damage in a promoted tenant's backups: each try would end the load of another backup that a person has ordered.
    retry_at: Option<Instant>,
}

struct KeyspaceRecord {
    duty: HomeDuty,
    /// When a duty has last changed it. What was listed before that is outdated.
    changed_at: Option<Instant>,
    position: Option<StandbyPosition>,
    objection: Option<String>,
    failure: Option<DutyFailure>,
}

impl KeyspaceRecord {
    fn trouble(&self) -> Option<&String> {
        self.failure
            .as_ref()
            .map(|failure| &failure.message)
            .or(self.objection.as_ref())
    }
}

#[derive(Default)]
pub(super) struct AgentState {
    pub(super) report: HomeReport,
    /// When the round of the report began.
    pub(super) read_at: Option<Instant>,
    /// Those that have a duty, by name.
    keyspaces: BTreeMap<String, KeyspaceRecord>,
}

impl AgentState {
    pub(super) fn served(&self) -> HomeReport {
        let mut report = self.report.clone();
        report.age_seconds = self.read_at.map(|at| at.elapsed().as_secs());
        for (name, record) in &self.keyspaces {
            match (&record.duty, &record.failure) {
                (HomeDuty::Follow { order, was_forced, .. }, _) => {
                    let progress = StandbyProgress {
                        current_at: record.position.as_ref().and_then(|position| position.time),
                        failure: record.trouble().cloned(),
                        is_ordered: order.is_some(),
                        was_forced: *was_forced,
                    };
                    report.standbys.insert(name.clone(), progress);
                }
                (HomeDuty::Open { .. } | HomeDuty::Found { is_due: true }, Some(failure)) => {
                    let standing = match failure.is_final {
                        true => NameStanding::Unloadable(failure.message.clone()),
                        false => NameStanding::Due(Some(failure.message.clone())),
                    };
                    report.names.insert(name.clone(), standing);
                }
                (HomeDuty::HandOver { .. }, Some(failure)) => {
                    report.handover_failure = Some(format!("keyspace {name}: {}", failure.message));
                }
                _ => {}
            }
        }
        report
    }

    pub(super) fn standby_states(&self) -> BTreeMap<String, StandbyState> {
        let state = |record: &KeyspaceRecord| {
            if record.trouble().is_some() {
                return Some(StandbyState::Failed);
            }
            let position = record.position.as_ref()?;
            let (cluster, through) = (parse_state_id(&position.source)?.0.to_owned(), position.through);
            Some(StandbyState::Loaded { cluster, through })
        };
        // An objection may be raised only once the order is known.
        let ordered = self.keyspaces.iter();
        let ordered = ordered.filter(|(_, record)| matches!(record.duty, HomeDuty::Follow { order: Some(_), .. }));
        ordered
            .filter_map(|(name, record)| Some((name.clone(), state(record)?)))
            .collect()
    }

    pub(super) fn has_duty(&self, keyspace: &str) -> bool {
        self.keyspaces.contains_key(keyspace)
    }

    /// A failure counts only for its kind of duty.
    pub(super) fn assign(&mut self, assignments: &[Assignment]) {
        let mut before = std::mem::take(&mut self.keyspaces);
        for Assignment {
            tenant,
            duty,
            load,
            listed_at,
            ..
        } in assignments
        {
            let mut record = before.remove(&tenant.name).unwrap_or(KeyspaceRecord {
                duty: duty.clone(),
                changed_at: None,
                position: None,
                objection: None,
                failure: None,
            });
            let is_forced = |duty: &HomeDuty| matches!(duty, HomeDuty::HandOver { is_forced: true, .. });
            if discriminant(&record.duty) != discriminant(duty) || is_forced(&record.duty) != is_forced(duty) {
                (record.failure, record.objection) = (None, None);
            }
            if load.is_none() && record.changed_at < Some(*listed_at) {
                record.position = None;
            }
            record.duty = duty.clone();
            self.keyspaces.insert(tenant.name.clone(), record);
        }
    }

    pub(super) fn may_begin(&self, assignment: &Assignment) -> bool {
        self.keyspaces.get(&assignment.tenant.name).is_some_and(|record| {
            let rests = |failure: &DutyFailure| failure.retry_at.is_none_or(|at| Instant::now() < at);
            record.changed_at < Some(assignment.listed_at) && !record.failure.as_ref().is_some_and(rests)
        })
    }

    /// Returns whether the table is to hear of it at once.
    pub(super) fn note(
        &mut self,
        assignment: &Assignment,
        ended: Result<DutyOutcome, TransferError>,
        pause: Duration,
    ) -> bool {
        let (name, duty, now) = (&assignment.tenant.name, &assignment.duty, Instant::now());
        let record = self.keyspaces.get_mut(name);
        let Some(record) = record.filter(|record| discriminant(&record.duty) == discriminant(duty)) else {
            return false;
        };
        let is_ordered = matches!(duty, HomeDuty::Follow { order: Some(_), .. });
        record.failure = None;
        match ended {
            Ok(DutyOutcome::Nothing) => false,
            Ok(DutyOutcome::Changed) => {
                record.changed_at = Some(now);
                true
            }
            Ok(DutyOutcome::Followed { position, objection }) => {
                let before = record.position.replace(position.clone());
                record.objection = objection;
                if assignment
                    .load
                    .as_ref()
                    .is_none_or(|load| load.source != position.source)
                    || before.is_none()
                {
                    record.changed_at = Some(now);
                }
                is_ordered && before.is_none_or(|before| before.through != position.through)
            }
            Err(error) => {
                warn!("keyspace {name}: {error}");
                let is_damaged = matches!(error.kind, FailureKind::Damage);
                let is_final = is_damaged || matches!(error.kind, FailureKind::Refusal);
                // Its clients write to keys that another cluster serves.
                let is_urgent = matches!(duty, HomeDuty::HandOver { is_forced: true, .. });
                let retry_at = now + if is_urgent { Duration::ZERO } else { pause };
                record.changed_at = Some(now);
                record.failure = Some(DutyFailure {
                    message: error.report().failure.unwrap_or_default(),
                    is_final,
                    retry_at: (!(is_damaged && matches!(duty, HomeDuty::Open { .. }))).then_some(retry_at),
                });
                is_ordered
            }
        }
    }
}
