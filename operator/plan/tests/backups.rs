//! When backups, restores and tests of backups begin, and what their ends mean.

use std::time::Duration;

use althing_admin::{
    KeyspaceLimits, KeyspaceRequest, KeyspaceState, KeyspaceStatus, LayoutStatus, Partitioning, RevisionSource,
};
use althing_plan::ConditionStatus;
use althing_plan::backup::run::{self, Finalizer, JobSeen, Report, RunObserved, RunPlan, RunState, Wanted, Work};
use althing_plan::backup::schedule::{self, RunPhase, RunSeen, Schedule, SchedulePlan, ScheduleStep};
use althing_plan::layout::{ClusterSeen, ObservedMap};

const CLUSTER: ClusterSeen = ClusterSeen {
    bootstrapped: true,
    paused: false,
    deleting: false,
    hibernating: false,
};

pub(crate) fn keyspace(name: &str) -> KeyspaceStatus {
    KeyspaceStatus {
        id: 1,
        name: name.into(),
        state: KeyspaceState::Active,
        source: RevisionSource::Dense,
        desired_shards: 2,
        max_shards: None,
        current_shards: 2,
        replicas: Some(3),
        port: Some(2479),
        partitioning: Partitioning::Range { split_keys: vec![] },
        quota_bytes: Some(1 << 30),
        full: false,
        full_in_seconds: None,
        reads: None,
        limits: KeyspaceLimits::default(),
        loading: false,
        client_authorities: None,
        access: None,
        sequencer: None,
        retention: None,
        history: None,
        inherited_history: None,
        shards: vec![],
        message: String::new(),
    }
}

pub(crate) fn map(keyspaces: Vec<KeyspaceStatus>) -> ObservedMap {
    ObservedMap::Layout(LayoutStatus {
        keyspaces,
        ..LayoutStatus::default()
    })
}

fn observed(job: JobSeen, layout: ObservedMap) -> RunObserved {
    RunObserved {
        cluster: Some(CLUSTER),
        job,
        layout,
        ahead: None,
        finalizer: Finalizer::Absent,
        free_bytes: None,
        awaits_upgrade: false,
        location: None,
    }
}

pub(crate) fn planned(work: Work, keyspace: &str, observed: &RunObserved) -> RunPlan {
    let wanted = Wanted {
        work,
        cluster: "orders".into(),
        keyspace: keyspace.into(),
        saved_keyspace: None,
    };
    run::plan(&wanted, observed)
}

/// The step, or else the state in one word with its reason.
fn word(plan: &RunPlan) -> String {
    match (&plan.step, &plan.state) {
        (Some(step), _) => step.word().to_owned(),
        (None, RunState::Waiting { reason, stuck, .. }) => {
            format!("{reason} ({})", if *stuck { "stuck" } else { "waits" })
        }
        (None, state) => state.word().to_owned(),
    }
}

#[test]
fn a_restore_of_default_keeps_it_closed_and_starts_no_job_before_the_upgrade() {
    let with = |name, loading, awaits_upgrade| {
        let keyspaces = ["default", "blue"].map(|name| KeyspaceStatus {
            loading,
            ..keyspace(name)
        });
        let observed = RunObserved {
            awaits_upgrade,
            ..observed(JobSeen::Absent, map(keyspaces.into()))
        };
        planned(Work::Restore, name, &observed)
    };
    assert!(matches!(
        with("default", false, true).step,
        Some(run::RunStep::Close(_))
    ));
    assert_eq!(word(&with("default", true, true)), "UpgradePending (stuck)");
    assert_eq!(word(&with("default", true, false)), "StartJob");
    assert_eq!(word(&with("blue", true, true)), "StartJob");
}

#[test]
fn a_backup_needs_a_running_cluster_and_no_shard_map() {
    let with = |cluster| {
        let observed = RunObserved {
            cluster,
            ..observed(JobSeen::Absent, ObservedMap::NoLeader)
        };
        word(&planned(Work::Backup, "default", &observed))
    };
    assert_eq!(with(Some(CLUSTER)), "StartJob");
    assert_eq!(with(None), "ClusterNotFound (stuck)");
    let stopped = ClusterSeen {
        hibernating: true,
        ..CLUSTER
    };
    assert_eq!(with(Some(stopped)), "Hibernating (waits)");
    let paused = ClusterSeen {
        paused: true,
        ..CLUSTER
    };
    assert_eq!(with(Some(paused)), "StartJob", "it changes nothing in the cluster");
}

#[test]
fn the_end_of_a_job_is_the_end_of_a_backup() {
    let ended = |job| planned(Work::Backup, "default", &observed(job, ObservedMap::NoLeader)).state;
    let report = Report {
        revision: Some(7),
        ..Report::default()
    };
    assert_eq!(ended(JobSeen::Succeeded(report)), RunState::Complete(report));
    let conditions = RunState::Complete(report).conditions();
    assert_eq!(conditions[0].status, ConditionStatus::True);
    assert!(conditions[0].message.ends_with("revision 7 is there"));
    let report = Report {
        users_missing: true,
        ..report
    };
    let conditions = RunState::Complete(report).conditions();
    assert!(conditions[0].message.contains("but for users and roles"));
    let message = "the bucket is not there".to_owned();
    let failed = ended(JobSeen::Failed {
        message: message.clone(),
    });
    assert_eq!(failed.word(), "Failed");
    assert_eq!(failed.conditions()[2].status, ConditionStatus::True);
    assert_eq!(failed.conditions()[2].message, message);
    let trouble = Some("no route".to_owned());
    let troubled = ended(JobSeen::Running { trouble });
    assert_eq!(
        (troubled.word(), troubled.conditions()[2].status),
        ("Running", ConditionStatus::True)
    );
}

#[test]
fn what_waits_for_a_continuous_backup_goes_on_while_changes_are_saved() {
    let ready = |trouble: Option<&str>| {
        let trouble = trouble.map(str::to_owned);
        let observed = observed(JobSeen::Running { trouble }, ObservedMap::NoLeader);
        planned(Work::Follow, "default", &observed).state.conditions()[0].status
    };
    assert_eq!(ready(None), ConditionStatus::True);
    assert_eq!(ready(Some("no route")), ConditionStatus::False);
}

#[test]
fn a_restore_closes_its_keyspace_before_its_job_starts() {
    let before = |layout| planned(Work::Restore, "default", &observed(JobSeen::Absent, layout));
    let open = before(map(vec![keyspace("default")]));
    let asked = KeyspaceRequest {
        shards: 2,
        replicas: Some(3),
        partitioning: Some(Partitioning::Range { split_keys: vec![] }),
        port: Some(2479),
        quota_bytes: Some(1 << 30),
        loading: true,
        ..KeyspaceRequest::default()
    };
    assert_eq!(open.step, Some(run::RunStep::Close(Box::new(asked))));
    let closed = KeyspaceStatus {
        loading: true,
        ..keyspace("default")
    };
    assert_eq!(word(&before(map(vec![closed]))), "StartJob");
    assert_eq!(word(&before(map(vec![]))), "NotBootstrapped (waits)");
    assert_eq!(word(&before(ObservedMap::NoLeader)), "NoLeader (waits)");
    let another = observed(JobSeen::Absent, map(vec![keyspace("default")]));
    assert_eq!(
        word(&planned(Work::Restore, "audit", &another)),
        "StartJob",
        "the program makes it"
    );
}

#[test]
fn a_test_leaves_no_keyspace_behind_and_never_deletes_one_of_clients() {
    const NAME: &str = "restore-test-orders";
    let step = |job, names: &[&str]| {
        let keyspaces = names.iter().copied().map(keyspace).collect();
        word(&planned(Work::RestoreTest, NAME, &observed(job, map(keyspaces))))
    };
    let done = || JobSeen::Succeeded(Report::default());
    let failed = || JobSeen::Failed { message: "x".into() };
    assert_eq!(step(JobSeen::Absent, &["default"]), "AddFinalizer");
    assert_eq!(step(JobSeen::Absent, &["default", NAME]), "DropKeyspace");
    assert_eq!(step(JobSeen::Running { trouble: None }, &["default", NAME]), "Running");
    assert_eq!(step(done(), &["default", NAME]), "DropKeyspace");
    assert_eq!(step(failed(), &["default", NAME]), "DropKeyspace");
    assert_eq!(step(done(), &["default"]), "Complete");
    assert_eq!(step(failed(), &["default"]), "Failed");
    for job in [JobSeen::Absent, done(), failed()] {
        let plan = planned(
            Work::RestoreTest,
            "default",
            &observed(job, map(vec![keyspace("default")])),
        );
        assert_eq!(word(&plan), "Invalid (stuck)");
    }
}

#[test]
fn a_deleted_test_waits_for_its_job_and_its_keyspace_but_not_for_a_cluster_that_goes() {
    const NAME: &str = "restore-test-orders";
    let step = |cluster: Option<ClusterSeen>, job: JobSeen, layout: ObservedMap| {
        let observed = RunObserved {
            cluster,
            finalizer: Finalizer::Awaited,
            ..observed(job, layout)
        };
        word(&planned(Work::RestoreTest, NAME, &observed))
    };
    let works = || JobSeen::Running { trouble: None };
    let there = || map(vec![keyspace("default"), keyspace(NAME)]);
    let gone = map(vec![keyspace("default")]);
    assert_eq!(step(Some(CLUSTER), works(), there()), "StopJob");
    assert_eq!(step(Some(CLUSTER), JobSeen::Starting, there()), "StopJob");
    assert_eq!(step(Some(CLUSTER), JobSeen::Absent, there()), "DropKeyspace");
    assert_eq!(
        step(Some(CLUSTER), JobSeen::Absent, ObservedMap::NoLeader),
        "NoLeader (waits)"
    );
    assert_eq!(step(Some(CLUSTER), JobSeen::Absent, gone), "RemoveFinalizer");
    let deleting = ClusterSeen {
        deleting: true,
        paused: true,
        ..CLUSTER
    };
    for cluster in [None, Some(deleting)] {
        assert_eq!(step(cluster, works(), ObservedMap::NoLeader), "RemoveFinalizer");
    }
}

/// How long a backup or a test takes.
const TAKES: Duration = Duration::from_secs(600);
pub(crate) const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(86_400);

const DAILY: Schedule = Schedule {
    every: DAY,
    continuous: true,
    test_every: Some(Duration::from_secs(7 * 86_400)),
    paused: false,
};

/// Runs that begin when the planner says so, and end after a while. Followers do not end.
pub(crate) struct World {
    schedule: Schedule,
    pub(crate) now: Duration,
    runs: Vec<RunSeen>,
    begun: Vec<(Work, Duration)>,
    /// Whether what ends has failed.
    pub(crate) broken: bool,
}

impl World {
    pub(crate) fn new(schedule: Schedule) -> Self {
        Self {
            schedule,
            now: 20_000 * DAY,
            runs: Vec::new(),
            begun: Vec::new(),
            broken: false,
        }
    }

    pub(crate) fn turn(&mut self) -> SchedulePlan {
        let trouble = self.broken.then(|| "x".to_owned());
        for run in &mut self.runs {
            run.phase = match (run.work, &run.phase, &trouble) {
                (Work::Follow, _, _) => RunPhase::Open {
                    trouble: trouble.clone(),
                },
                (_, RunPhase::Open { .. }, None) if run.began + TAKES <= self.now => RunPhase::Complete,
                (_, RunPhase::Open { .. }, Some(message)) if run.began + TAKES <= self.now => RunPhase::Failed {
                    message: message.clone(),
                },
                (_, phase, _) => phase.clone(),
            };
        }
        let plan = schedule::plan(&self.schedule, Some(CLUSTER), &self.runs, self.now);
        for step in &plan.steps {
            match step {
                ScheduleStep::Begin(work) => {
                    let name = format!("{}-{}", work.word(), self.now.as_secs());
                    self.begun.push((*work, self.now));
                    self.runs.push(RunSeen {
                        name,
                        work: *work,
                        began: self.now,
                        phase: RunPhase::Open { trouble: None },
                        is_outdated: false,
                        is_elsewhere: false,
                    });
                }
                ScheduleStep::Forget { name, .. } => self.runs.retain(|run| run.name != *name),
            }
        }
        plan
    }

    /// Lets time pass, with a turn every five minutes.
    fn pass(&mut self, time: Duration) {
        let until = self.now + time;
        while self.now < until {
            self.turn();
            for work in Work::ALL {
                let open = self
                    .runs
                    .iter()
                    .filter(|run| run.work == work && matches!(run.phase, RunPhase::Open { .. }));
                assert!(open.count() <= 1, "{} twice at a time", work.word());
            }
            assert!(self.runs.len() <= 15, "finished runs pile up: {}", self.runs.len());
            self.now += Duration::from_secs(300);
        }
    }

    fn count(&self, work: Work) -> usize {
        self.begun.iter().filter(|(begun, _)| *begun == work).count()
    }
}

#[test]
fn a_month_has_a_backup_a_day_a_test_a_week_and_always_a_follower() {
    let mut world = World::new(DAILY);
    world.pass(30 * DAY - HOUR);
    assert_eq!(
        [Work::Backup, Work::Follow, Work::RestoreTest].map(|work| world.count(work)),
        [30, 30, 5]
    );
    let (first, _) = world.begun[0];
    assert_eq!(first, Work::Backup, "there is nothing to follow or to test before it");
    let plan = world.turn();
    assert_eq!(plan.conditions[0].reason.word(), "BackedUp");
    assert!(plan.last_backup.is_some() && plan.last_test.is_some());
    assert!(
        plan.next
            .is_some_and(|next| next > world.now && next <= world.now + DAY)
    );
}

#[test]
fn what_fails_is_told_and_tried_again_now_and_then() {
    let mut world = World::new(DAILY);
    world.pass(2 * HOUR);
    world.broken = true;
    let plan = world.turn();
    assert_eq!(
        (plan.conditions[0].status, plan.conditions[2].reason.word()),
        (ConditionStatus::False, "FollowFailed")
    );
    world.pass(DAY);
    let plan = world.turn();
    assert_eq!(
        (plan.conditions[2].status, plan.conditions[2].reason.word()),
        (ConditionStatus::True, "BackupFailed")
    );
    assert!(plan.last_backup.is_some(), "the last good one is not forgotten");
    let tries = world.count(Work::Backup);
    assert!((5..=12).contains(&tries), "{tries}");
    world.broken = false;
    world.pass(2 * HOUR);
    assert_eq!(world.turn().conditions[2].status, ConditionStatus::False);
}

#[test]
fn nothing_begins_for_a_cluster_that_cannot_answer_or_while_it_is_paused() {
    let now = 20_000 * DAY;
    let paused = Schedule { paused: true, ..DAILY };
    let follower = RunSeen {
        name: "follower".into(),
        work: Work::Follow,
        began: now,
        phase: RunPhase::Open { trouble: None },
        is_outdated: false,
        is_elsewhere: false,
    };
    let stopped = ClusterSeen {
        hibernating: true,
        ..CLUSTER
    };
    for (schedule, cluster, status, reason) in [
        (&DAILY, None, ConditionStatus::False, "ClusterNotFound"),
        (&paused, Some(CLUSTER), ConditionStatus::True, "Paused"),
        (&DAILY, Some(stopped), ConditionStatus::True, "Hibernating"),
    ] {
        let plan = schedule::plan(schedule, cluster, std::slice::from_ref(&follower), now);
        let follower = follower.clone();
        let forgotten = ScheduleStep::Forget {
            name: follower.name,
            work: follower.work,
        };
        assert_eq!(plan.steps, [forgotten]);
        assert_eq!(
            (plan.conditions[0].status, plan.conditions[0].reason.word()),
            (status, reason)
        );
    }
}

#[test]
fn an_edit_counts_at_once_for_what_fails_and_for_the_follower() {
    let now = 20_000 * DAY;
    let run = |work, phase| RunSeen {
        name: "old".into(),
        work,
        began: now,
        phase,
        is_outdated: true,
        is_elsewhere: false,
    };
    let steps = |run: RunSeen| schedule::plan(&DAILY, Some(CLUSTER), &[run], now).steps;
    let forgotten = |work| {
        vec![ScheduleStep::Forget {
            name: "old".into(),
            work,
        }]
    };
    let trouble = Some("no such bucket".to_owned());
    let works = RunPhase::Open { trouble: None };
    assert_eq!(
        steps(run(Work::Backup, RunPhase::Open { trouble })),
        forgotten(Work::Backup)
    );
    assert!(steps(run(Work::Backup, works.clone())).is_empty());
    assert!(steps(run(Work::Follow, works)).contains(&forgotten(Work::Follow)[0]));
    let failed = RunPhase::Failed { message: "x".into() };
    assert_eq!(steps(run(Work::Backup, failed)), [ScheduleStep::Begin(Work::Backup)]);
}

#[test]
fn a_backup_of_another_place_is_none_of_the_declared_one() {
    let now = 20_000 * DAY;
    let run = |work| RunSeen {
        name: "old".into(),
        work,
        began: now,
        phase: RunPhase::Complete,
        is_outdated: true,
        is_elsewhere: true,
    };
    let runs = [run(Work::Backup), run(Work::RestoreTest)];
    let plan = schedule::plan(&DAILY, Some(CLUSTER), &runs, now);
    assert_eq!(
        plan.steps,
        [ScheduleStep::Begin(Work::Backup)],
        "a test would find nothing there"
    );
    assert_eq!((plan.conditions[0].reason.word(), plan.last_backup), ("NoBackup", None));
}

#[test]
fn of_two_restores_of_a_keyspace_the_second_waits_for_the_first() {
    let closed = KeyspaceStatus {
        loading: true,
        ..keyspace("default")
    };
    for work in [Work::Restore, Work::RestoreTest] {
        let second = RunObserved {
            ahead: Some("first".into()),
            ..observed(JobSeen::Absent, map(vec![closed.clone()]))
        };
        let plan = planned(work, "default", &second);
        assert_eq!(word(&plan), "AnotherRestore (waits)", "their keys would mix");
    }
}

#[test]
fn the_keyspace_of_a_test_stays_while_its_cluster_is_paused() {
    let name = "restore-test-daily";
    let ended = observed(JobSeen::Succeeded(Report::default()), map(vec![keyspace(name)]));
    assert_eq!(word(&planned(Work::RestoreTest, name, &ended)), "DropKeyspace");
    let paused = ClusterSeen {
        paused: true,
        ..CLUSTER
    };
    let ended = RunObserved {
        cluster: Some(paused),
        ..ended
    };
    assert_eq!(word(&planned(Work::RestoreTest, name, &ended)), "Paused (waits)");
}
