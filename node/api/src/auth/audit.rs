//! The audit log: who has changed users, failed to log in, or saved, replaced or deleted a keyspace's data.
//!
//! Its lines are events of the process's log with the target [`TARGET`]. They hold no value, password or token, and share one budget
//! for the whole member.

mod budget;
pub(crate) mod calls;

use budget::{AuditBudget, AuditSource, LineKind};
use parking_lot::{Mutex, MutexGuard};
use std::fmt::Display;
use std::net::IpAddr;
use std::time::Duration;

/// The target of the lines, by which filters find them.
pub const TARGET: &str = "audit";
/// How often [`end_window`] is to be called.
pub const WINDOW: Duration = Duration::from_secs(10);
/// Bytes of a field that a caller can choose. Longer ones are cut, so that the budget bounds bytes too.
const FIELD_BYTES_MAX: usize = 256;

static BUDGET: Mutex<AuditBudget> = Mutex::new(AuditBudget::new());

fn budget() -> MutexGuard<'static, AuditBudget> {
    BUDGET.lock()
}

/// Renews the budget, and logs how many lines it has dropped.
pub fn end_window() {
    let dropped = budget().renew();
    for (keyspace, lines) in dropped {
        tracing::warn!(target: TARGET, parent: None, action = "audit.drop", keyspace, lines, "audit");
    }
}

/// Who has asked for something. All is absent if the member acts by itself.
#[derive(Clone, Debug, Default)]
pub struct AuditCaller {
    /// The keyspace's user.
    pub user: Option<String>,
    /// The common name of its verified certificate.
    pub certificate: Option<String>,
    /// Where it connects from.
    pub address: Option<IpAddr>,
}

/// How an audited request has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AuditOutcome {
    /// It has taken effect.
    Ok,
    /// The caller may not do it.
    Denied,
    /// It had no effect for another reason.
    Failed,
    /// It has timed out, or its caller has left. It may have taken effect.
    Unknown,
}

impl AuditOutcome {
    fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Denied => "denied",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
        }
    }
}

/// One line. It is written when this is dropped, so that a caller cannot avoid it by cancelling its request.
#[derive(Debug)]
pub struct AuditRecord {
    action: &'static str,
    kind: LineKind,
    keyspace: Option<String>,
    caller: AuditCaller,
    subject: Option<String>,
    /// `None`: there is to be no line.
    outcome: Option<AuditOutcome>,
    error: Option<String>,
}

impl AuditRecord {
    /// Of a request to the admin port, or of what a member does by itself.
    #[must_use]
    pub fn of_cluster(action: &'static str, caller: AuditCaller) -> Self {
        Self::new(action, LineKind::Cluster, caller)
    }

    /// Of a certificate that a port's handshake has refused.
    #[must_use]
    pub fn of_handshake(caller: AuditCaller) -> Self {
        Self::new("login", LineKind::Refusal, caller)
    }

    fn new(action: &'static str, kind: LineKind, caller: AuditCaller) -> Self {
        Self {
            action,
            kind,
            keyspace: None,
            caller,
            subject: None,
            outcome: Some(AuditOutcome::Unknown),
            error: None,
        }
    }

    /// Names the keyspace that it concerns.
    pub fn set_keyspace(&mut self, keyspace: &str) {
        self.keyspace = Some(cut(keyspace).to_owned());
    }

    /// Says what it is about, such as a user's name.
    #[must_use]
    pub fn about(mut self, subject: impl Display) -> Self {
        self.subject = Some(cut(&subject.to_string()).to_owned());
        self
    }

    /// Writes the line.
    pub fn end(mut self, outcome: AuditOutcome, error: Option<&str>) {
        (self.outcome, self.error) = (Some(outcome), error.map(|error| cut(error).to_owned()));
    }

    /// Writes no line, because nothing has happened.
    pub fn discard(mut self) {
        self.outcome = None;
    }

    fn source(&self, outcome: AuditOutcome) -> AuditSource {
        if matches!(outcome, AuditOutcome::Ok | AuditOutcome::Unknown) {
            return (self.keyspace.clone(), self.kind);
        }
        // Whoever reaches the admin port can name any keyspace, and would have a share for each.
        let keyspace = self.keyspace.clone().filter(|_| self.kind != LineKind::Cluster);
        (keyspace, LineKind::Refusal)
    }
}

impl Drop for AuditRecord {
    fn drop(&mut self) {
        let Some(outcome) = self.outcome else { return };
        if !tracing::enabled!(target: TARGET, tracing::Level::INFO) || !budget().admit(self.source(outcome)) {
            return;
        }
        // Texts are recorded as `str`, which every format of the log quotes and escapes.
        tracing::info!(
            target: TARGET,
            parent: None,
            action = self.action,
            outcome = outcome.name(),
            keyspace = self.keyspace.as_deref(),
            user = self.caller.user.as_deref().map(cut),
            certificate = self.caller.certificate.as_deref().map(cut),
            address = self.caller.address.map(|address| address.to_canonical().to_string()),
            subject = self.subject.as_deref(),
            error = self.error.as_deref(),
            "audit"
        );
    }
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(FIELD_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_handshakes_have_their_keyspaces_share_and_refused_admin_requests_one_for_all() {
        let share = |mut record: AuditRecord| {
            record.set_keyspace("blue");
            let (keyspace, _) = record.source(AuditOutcome::Denied);
            record.discard();
            keyspace
        };
        let caller = AuditCaller::default;
        assert_eq!(share(AuditRecord::of_handshake(caller())).as_deref(), Some("blue"));
        assert_eq!(share(AuditRecord::of_cluster("tenant.delete", caller())), None);
    }
}
