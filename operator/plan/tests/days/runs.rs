//! Backups and restores that people declare.

use std::time::Duration;

use althing_admin::KeyspaceStatus;
use althing_plan::backup::run::{Finalizer, JobSeen, Report, RunObserved, RunState, RunStep, Work};
use althing_plan::layout::{ClusterSeen, ObservedMap};

use crate::backups::{keyspace, map, planned};

/// How long a Job takes. All restores of an hour follow each other, and must end in it.
const TAKES: Duration = Duration::from_secs(240);
/// The keyspace of clients.
const KEYSPACE: &str = "default";

#[derive(Clone, Copy, PartialEq, Debug)]
enum Progress {
    Declared,
    /// Its Job has begun at this time.
    Works(Duration),
    Done,
}

/// All of them, in the order of their declarations.
#[derive(Debug, Default)]
pub(super) struct Runs {
    runs: Vec<(Work, Progress)>,
    /// Whether the keyspace is closed to clients.
    is_closed: bool,
}

impl Runs {
    pub(super) fn declare(&mut self, work: Work) {
        self.runs.push((work, Progress::Declared));
    }

    pub(super) fn are_done(&self) -> bool {
        self.runs.iter().all(|(_, progress)| *progress == Progress::Done) && !self.is_closed
    }

    /// Lets the operator reconcile each of them. `leads`: whether the cluster has a leader.
    pub(super) fn work(&mut self, now: Duration, cluster: ClusterSeen, leads: bool) {
        for at in 0..self.runs.len() {
            let (work, progress) = self.runs[at];
            let job = match progress {
                Progress::Done => continue,
                Progress::Declared => JobSeen::Absent,
                Progress::Works(since) if leads && since + TAKES <= now => JobSeen::Succeeded(Report::default()),
                Progress::Works(_) => JobSeen::Running { trouble: None },
            };
            let mut earlier = self.runs[..at].iter();
            let is_second = earlier.any(|(work, progress)| work.loads() && *progress != Progress::Done);
            let present = KeyspaceStatus {
                loading: self.is_closed,
                ..keyspace(KEYSPACE)
            };
            let observed = RunObserved {
                cluster: Some(cluster),
                job,
                layout: if leads {
                    map(vec![present])
                } else {
                    ObservedMap::NoLeader
                },
                ahead: is_second.then(|| "first".to_owned()),
                finalizer: Finalizer::Absent,
                free_bytes: None,
                awaits_upgrade: false,
                location: None,
            };
            let plan = planned(work, KEYSPACE, &observed);
            match plan.step {
                Some(RunStep::Close(request)) => {
                    assert!(request.loading);
                    self.is_closed = true;
                }
                Some(RunStep::Start) => {
                    let is_alone = self.is_closed && !is_second;
                    assert!(is_alone || !work.loads(), "others write while keys are loaded");
                    self.runs[at].1 = Progress::Works(now);
                }
                Some(RunStep::Drop) => panic!("clients lose their keyspace"),
                Some(RunStep::Stop | RunStep::AddFinalizer | RunStep::RemoveFinalizer) => panic!("this is no test"),
                None if matches!(plan.state, RunState::Complete(_)) => {
                    self.runs[at].1 = Progress::Done;
                    self.is_closed &= !work.loads();
                }
                None => {}
            }
        }
    }
}
