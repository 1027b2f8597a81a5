//! The outcome of a reconciliation. A refused request stops only its own step, so that a full quota never keeps a lost
//! member from being replaced. The refusals are reported together at the end.

use althing_plan::Reason;

use crate::error::{Error, ErrorAction};

/// A step that failed.
#[derive(Debug)]
pub(crate) struct Refusal {
    /// One word: the step of the plan (`CreateVolume`), or of the upkeep around it (`GrowVolume`, `ApplyService`).
    pub(crate) step: String,
    /// The step's member, if it has one.
    pub(crate) member: Option<String>,
    pub(crate) error: Error,
}

/// The refused step of a cluster that cannot be created, because another application has one of its names.
pub(crate) const TAKE_NAME: &str = "TakeName";

impl Refusal {
    /// One word for conditions and Events.
    pub(crate) fn reason(&self) -> Reason {
        if matches!(self.error, Error::NameTaken { .. }) {
            Reason::NameTaken
        } else {
            Reason::StepFailed
        }
    }

    /// Whether to report the refusal. If another change was faster, the next reconciliation plans again.
    fn lasts(&self) -> bool {
        self.error.action() == ErrorAction::Retry
    }
}

/// The steps of one reconciliation.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Successful steps whose effect should be checked at once.
    pub(crate) done: u32,
    /// Whether an object was applied, changed or not.
    applied: bool,
    /// Failed steps.
    refused: Vec<Refusal>,
}

impl Outcome {
    /// Adds a step. Returns whether it succeeded.
    pub(crate) fn enter(&mut self, step: impl Into<String>, member: Option<String>, result: Result<(), Error>) -> bool {
        let went = self.apply(step, member, result);
        self.done += u32::from(went);
        went
    }

    /// Adds a step that every reconciliation repeats as long as another one is refused. It does not count as progress,
    /// because the next reconciliation would then follow at once, without end. The watches report real changes.
    pub(crate) fn apply(&mut self, step: impl Into<String>, member: Option<String>, result: Result<(), Error>) -> bool {
        match result {
            Ok(()) => {
                self.applied = true;
                true
            }
            Err(error) => {
                let step = step.into();
                tracing::warn!(step, member, %error, "the step failed; steps for other members continue");
                self.refused.push(Refusal { step, member, error });
                false
            }
        }
    }

    /// Refusals that a person should know.
    pub(crate) fn lasting(&self) -> impl Iterator<Item = &Refusal> {
        self.refused.iter().filter(|refusal| refusal.lasts())
    }

    /// Whether the reconciliation neither changed an object nor tried to.
    pub(crate) fn is_idle(&self) -> bool {
        !self.applied && self.refused.is_empty()
    }

    /// Whether the API server did not answer.
    pub(crate) fn no_answer(&self) -> bool {
        self.refused.iter().any(|refusal| refusal.error.no_answer())
    }

    /// The error that decides when to reconcile again: a lasting one before others.
    pub(crate) fn into_error(self) -> Option<Error> {
        let mut refused = self.refused;
        refused.sort_by_key(|refusal| !refusal.lasts());
        refused.into_iter().next().map(|refusal| refusal.error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_that_lasts_decides_and_is_told() {
        let mut outcome = Outcome::default();
        assert!(outcome.is_idle());
        assert!(outcome.enter("StartMember", None, Ok(())));
        assert!(!outcome.enter("Promote", None, Err(Error::Stale("the leader changed".into()))));
        let taken = Error::NameTaken {
            object: "Service orders".into(),
            owner: "Deployment web".into(),
            cluster: "orders".into(),
        };
        assert!(!outcome.enter("ApplyService", None, Err(taken)));
        let told: Vec<Reason> = outcome.lasting().map(Refusal::reason).collect();
        assert_eq!((outcome.done, told), (1, vec![Reason::NameTaken]));
        assert_eq!(outcome.into_error().map(|error| error.word()), Some("name_taken"));
    }

    #[test]
    fn what_is_applied_in_every_turn_is_no_progress() {
        let mut outcome = Outcome::default();
        assert!(outcome.apply("ApplyConfigMap", None, Ok(())));
        assert_eq!((outcome.done, outcome.is_idle()), (0, false));
    }
}
