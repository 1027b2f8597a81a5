//! Finds waits and blocks that last, so that `up` prints them and `why` is not needed. Pure; the time is a parameter.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use althing_plan::Reason;
use althing_plan::model::{Plan, Wait};

/// A shorter wait is not printed: an election, a restart, a learner that catches up.
const WAIT_TOLD_AFTER: Duration = Duration::from_secs(5);
/// A block is printed sooner, because only a person can end it, but not if the next round removes it.
const BLOCK_TOLD_AFTER: Duration = Duration::from_secs(1);
/// Waits for processes are not printed here, because each event of a process has its own line.
const TOLD_ELSEWHERE: [Reason; 2] = [Reason::MemberPending, Reason::MemberFailing];

/// When each wait or block began, and whether it was printed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Standing(BTreeMap<(String, Reason), (Instant, bool)>);

impl Standing {
    /// Returns one line for each wait and block that has lasted too long, once. `of_layouts` are the waits of the
    /// cluster's layouts.
    pub(super) fn look(&mut self, plan: &Plan, of_layouts: &[Wait], now: Instant) -> Vec<String> {
        let blocked = plan.blocked.iter().map(|wait| (wait, BLOCK_TOLD_AFTER, "stuck"));
        let waits = plan.waits.iter().filter(|wait| !TOLD_ELSEWHERE.contains(&wait.reason));
        let waits = waits
            .chain(of_layouts)
            .map(|wait| (wait, WAIT_TOLD_AFTER, "still waits"));
        let all: Vec<(&Wait, Duration, &str)> = blocked.chain(waits).collect();
        let key = |wait: &Wait| (wait.subject.clone(), wait.reason);
        self.0
            .retain(|known, _| all.iter().any(|(wait, _, _)| key(wait) == *known));
        let mut lines = Vec::new();
        for (wait, patience, what) in all {
            let (since, told) = self.0.entry(key(wait)).or_insert((now, false));
            if !*told && now.saturating_duration_since(*since) >= patience {
                *told = true;
                lines.push(format!("{what} ({}): {}", wait.reason, wait.message));
            }
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait(reason: Reason, message: &str) -> Wait {
        Wait {
            subject: "t-0".to_owned(),
            reason,
            message: message.to_owned(),
        }
    }

    #[test]
    fn what_stands_is_told_once_and_again_when_it_comes_back() {
        let start = Instant::now();
        let mut standing = Standing::default();
        let mut at = |seconds: u64, waits: &[Wait], blocked: &[Wait]| {
            let plan = Plan {
                waits: waits.to_vec(),
                blocked: blocked.to_vec(),
                ..Plan::default()
            };
            standing.look(&plan, &[], start + Duration::from_secs(seconds))
        };
        let none: [String; 0] = [];
        let (behind, full) = (
            wait(Reason::LearnerBehind, "lacks 9"),
            wait(Reason::WritesRefused, "0 MiB are free"),
        );
        assert_eq!(at(0, std::slice::from_ref(&behind), std::slice::from_ref(&full)), none);
        assert_eq!(
            at(1, std::slice::from_ref(&behind), std::slice::from_ref(&full)),
            ["stuck (WritesRefused): 0 MiB are free"]
        );
        let behind = wait(Reason::LearnerBehind, "lacks 7");
        assert_eq!(
            at(5, std::slice::from_ref(&behind), &[]),
            ["still waits (LearnerBehind): lacks 7"]
        );
        assert_eq!(at(9, std::slice::from_ref(&behind), std::slice::from_ref(&full)), none);
        assert_eq!(at(10, &[], &[full]), ["stuck (WritesRefused): 0 MiB are free"]);
        assert_eq!(at(99, &[wait(Reason::MemberFailing, "x")], &[]), none);
    }

    #[test]
    fn a_layouts_wait_is_told_once() {
        let start = Instant::now();
        let (mut standing, few) = (Standing::default(), [wait(Reason::Resharding, "too few keys")]);
        let told = [0, 5, 6].map(|seconds| {
            let lines = standing.look(&Plan::default(), &few, start + Duration::from_secs(seconds));
            lines.join(" ")
        });
        assert_eq!(told, ["", "still waits (Resharding): too few keys", ""]);
    }
}
