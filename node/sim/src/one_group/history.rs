//! Checks what the clients of the one group saw.

use crate::history::Outcome;
use crate::lin;
use crate::lin::Verdict;
use crate::world::World;

impl World {
    /// Linearizability, and lost writes if the run is `whole`.
    pub(crate) fn check_history(&mut self, whole: bool) -> Vec<String> {
        let mut violations = Vec::new();
        let history = self.clients.recorder.clone().finish(self.now);
        for event in &history.events {
            match event.outcome {
                Outcome::Ok { .. } => self.counts.ok += 1,
                Outcome::Failed { .. } => self.counts.failed += 1,
                Outcome::Unknown { .. } => self.counts.unknown += 1,
            }
        }
        let options = lin::Options {
            revisions_of_keys: self
                .scenario
                .conditions
                .leases
                .is_some_and(|leases| leases.revisions_of_keys),
            ..lin::Options::default()
        };
        match lin::check(&history, options) {
            Verdict::Linearizable => {}
            Verdict::Violated(_) if self.scenario.conditions.wild() => {
                // Reads under leases may be stale when clocks drift beyond their bound. Everything else must still hold.
                self.counts.wild += 1;
                let mut history = history.clone();
                history.events.retain(|event| event.op.writes());
                match lin::check(&history, options) {
                    Verdict::Linearizable => {}
                    verdict @ (Verdict::Violated(_) | Verdict::Undecided(_)) => violations.push(verdict.to_string()),
                }
            }
            verdict @ (Verdict::Violated(_) | Verdict::Undecided(_)) => violations.push(verdict.to_string()),
        }
        if whole {
            // Only a completed run has a final state to compare with.
            violations.extend(
                lin::lost_writes(&history, &self.clients.final_state)
                    .iter()
                    .map(ToString::to_string),
            );
        }
        violations
    }
}
