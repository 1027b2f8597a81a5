//! Days of a cluster. In the first part of each hour, people and machines do random things to it, and the operator may be
//! killed between any two steps. Before the hour ends, the cluster is as declared again, with its backups and its
//! certificates.
//!
//! `ALTHING_DAYS=500 cargo test -p althing-plan --test all days` runs more of them. The first ones are always the same.

mod certificates;
mod runs;

use std::collections::BTreeSet;
use std::time::Duration;

use althing_plan::backup::run::Work;
use althing_plan::backup::schedule::Schedule;
use althing_plan::layout::ClusterSeen;
use althing_plan::model::{Desired, MemberId, Observed, Ordinal, Plan, Step};
use althing_plan::{ConditionStatus, plan, spare_for_drains, voters};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use self::certificates::Certified;
use self::runs::Runs;
use crate::backups::{self, HOUR};
use crate::simulate::{Event, assert_as_declared, happen, may_stop};
use crate::world::{MISSING_IMAGE, NO_NODE, World, is_mistake};

/// Days in a run of the tests: they take some seconds.
const DAYS: u32 = 6;
/// A failing day is made smaller by so many tries. Each takes as long as a day.
const SHRINKS: u32 = 300;

/// The seconds of each hour in which something happens. In the rest the operator has to be done: the node that was lost
/// last is given up after 15 minutes, and then one member after the other is replaced or restarted.
const BUSY: u32 = 1200;
/// The most that happens in an hour.
const OPERATIONS: usize = 6;

/// Pauses of the operator: after steps, while it waits for something, and while nothing is left to do.
const AFTER_STEPS: Duration = Duration::from_secs(1);
const WHILE_WAITING: Duration = Duration::from_secs(5);
const SETTLED: Duration = Duration::from_secs(30);
/// After the operator was killed, its lease ends, and another replica begins.
const TAKEOVER: Duration = Duration::from_secs(20);

/// Observations until a new learner has caught up, and a member that comes back.
const LAG: u32 = 2;

const SCHEDULE: Schedule = Schedule {
    every: Duration::from_secs(2 * 3600),
    continuous: true,
    test_every: Some(Duration::from_secs(6 * 3600)),
    paused: false,
};

#[derive(Clone, Debug)]
enum Operation {
    /// A failure, or an edit.
    Cluster(Event),
    /// `kubectl drain` of a member's node. The pod's successor waits until the node takes pods again.
    Drain(u32),
    /// The operator is killed after so many more steps.
    Kill { after: usize },
    /// A `RaftBackup` or a `RaftRestore`.
    Declare(Work),
    /// Ask for another authority.
    RenewAuthority,
}

fn operation() -> impl Strategy<Value = Operation> {
    let ordinal = 0..7u32;
    let event = prop_oneof![
        4 => prop_oneof![Just(1u32), Just(3), Just(5), Just(7)].prop_map(Event::Scale),
        4 => (0..3u8).prop_map(Event::Version),
        1 => prop_oneof![Just(MISSING_IMAGE), Just(NO_NODE)].prop_map(Event::Mistake),
        2 => any::<bool>().prop_map(Event::Pause),
        2 => ordinal.clone().prop_map(Event::KillPod),
        1 => ordinal.clone().prop_map(Event::Crash),
        3 => ordinal.clone().prop_map(Event::LoseNode),
        1 => ordinal.clone().prop_map(Event::NodeReturns),
        2 => ordinal.clone().prop_map(Event::LoseVolume),
        1 => ordinal.clone().prop_map(Event::LoseData),
        1 => ordinal.clone().prop_map(Event::DeleteClaim),
    ];
    prop_oneof![
        11 => event.prop_map(Operation::Cluster),
        2 => ordinal.prop_map(Operation::Drain),
        4 => (0..4usize).prop_map(|after| Operation::Kill { after }),
        2 => prop_oneof![Just(Work::Backup), Just(Work::Restore)].prop_map(Operation::Declare),
        1 => Just(Operation::RenewAuthority),
    ]
}

/// Every Raft group with its voters. That of the members has the number 0.
fn groups(world: &World) -> impl Iterator<Item = (u64, &BTreeSet<MemberId>)> {
    let members = world.config.iter().map(|config| (0, &config.voters));
    let shards = world.shards.iter().flat_map(|shards| &shards.voters);
    members.chain(shards.map(|(id, voters)| (*id, voters)))
}

/// The groups in which a majority of the voters runs and has caught up. Groups of one voter are down during each restart.
fn served(world: &World) -> BTreeSet<u64> {
    let alive = world.alive();
    let serves = |voter: &&MemberId| alive.contains(*voter) && !world.behind.contains_key(*voter);
    groups(world)
        .filter(|(_, voters)| voters.len() > 1 && voters.iter().filter(serves).count() > voters.len() / 2)
        .map(|(id, _)| id)
        .collect()
}

/// How many members must stay ready during a drain, as `operator/src/cluster/build/disruption_budget.rs` has it; `None` if a
/// drain may stop all.
fn budget(desired: &Desired, observed: &Observed, plan: &Plan) -> Option<usize> {
    let voters = voters(desired, observed, plan);
    (voters > 1).then(|| {
        let most = (voters - 1) / 2;
        voters - spare_for_drains(observed, voters).map_or(most, |shards| shards.min(most))
    })
}

struct Day {
    world: World,
    /// The time since 1970.
    now: Duration,
    /// When the operator reconciled last, and when it does so next.
    last: Duration,
    next: Duration,
    /// After how many steps the operator is killed.
    killed_after: Option<usize>,
    /// Members whose nodes take no pods.
    drained: BTreeSet<Ordinal>,
    budget: Option<usize>,
    schedule: backups::World,
    runs: Runs,
    certified: Certified,
    /// Whether nothing is left to do for the certificates.
    is_certified: bool,
}

impl Day {
    fn new(members: u32, shards: usize) -> Self {
        let mut world = World::sharded(members, shards, 3);
        world.lag_rounds = LAG;
        let schedule = backups::World::new(SCHEDULE);
        let now = schedule.now;
        Self {
            world,
            now,
            last: now,
            next: now,
            killed_after: None,
            drained: BTreeSet::new(),
            budget: None,
            schedule,
            runs: Runs::default(),
            certified: Certified::new(now),
            is_certified: false,
        }
    }

    /// An hour in which this happens, each at its second.
    fn hour(&mut self, operations: &[(u32, Operation)]) {
        let begin = self.now;
        let mut operations: Vec<&(u32, Operation)> = operations.iter().collect();
        operations.sort_by_key(|operation| operation.0);
        for (second, operation) in operations {
            self.pass_until(begin + Duration::from_secs(u64::from(*second)));
            self.happen(operation);
        }
        self.pass_until(begin + Duration::from_secs(u64::from(BUSY)));
        self.calm();
        self.pass_until(begin + HOUR);
        self.check();
    }

    fn pass_until(&mut self, time: Duration) {
        while self.next < time {
            self.now = self.next;
            let pause = self.reconcile();
            self.next = self.now + pause;
        }
        self.now = time;
    }

    fn happen(&mut self, operation: &Operation) {
        match operation {
            Operation::Cluster(event) => happen(&mut self.world, event),
            Operation::Drain(ordinal) => {
                self.drained.insert(Ordinal(*ordinal));
            }
            Operation::Kill { after } => self.killed_after = Some(*after),
            Operation::Declare(work) => self.runs.declare(*work),
            Operation::RenewAuthority => self.certified.is_asked = true,
        }
    }

    /// People end what stands in the way. Lost nodes stay away.
    fn calm(&mut self) {
        self.drained.clear();
        let pods: Vec<Ordinal> = self.world.pods.keys().copied().collect();
        for Ordinal(ordinal) in pods {
            happen(&mut self.world, &Event::Schedulable(ordinal));
        }
        let desired = &mut self.world.desired;
        desired.paused = false;
        if is_mistake(&desired.workload_hash) {
            let before = desired.served_hash.clone();
            desired.workload_hash = before.unwrap_or_else(|| "h0".to_owned());
        }
    }

    /// Lets the operator reconcile. Returns its pause after that.
    fn reconcile(&mut self) -> Duration {
        self.world.since_observed = self.now - self.last;
        self.last = self.now;
        let observed = self.world.observe();
        self.is_certified = self.certified.keep(self.now, &self.world);
        let plan = plan(&self.world.desired, &observed);
        if !self.world.desired.paused {
            self.budget = budget(&self.world.desired, &observed, &plan);
        }
        let killed_after = self.killed_after.take();
        for planned in plan.steps.iter().take(killed_after.unwrap_or(usize::MAX)) {
            self.take(&planned.step);
        }
        if killed_after.is_some() {
            return TAKEOVER;
        }
        self.evict();
        let leads = observed.consensus.is_some();
        (self.schedule.now, self.schedule.broken) = (self.now, !leads);
        self.schedule.turn();
        let cluster = ClusterSeen {
            bootstrapped: true,
            paused: self.world.desired.paused,
            deleting: false,
            hibernating: false,
        };
        self.runs.work(self.now, cluster, leads);
        if !plan.steps.is_empty() {
            AFTER_STEPS
        } else if plan.done && self.is_certified {
            SETTLED
        } else {
            WHILE_WAITING
        }
    }

    /// Takes a step of the plan. The model cluster has its own rules for steps; these are about what clients notice.
    fn take(&mut self, step: &Step) {
        let before = served(&self.world);
        self.world.apply(step);
        if matches!(step, Step::StopMember(_)) {
            let after = served(&self.world);
            assert!(
                before.is_subset(&after),
                "{step:?}: of {before:?}, only {after:?} serve"
            );
        }
        for (id, voters) in groups(&self.world) {
            let has_copy = voters.iter().any(|voter| self.world.has_data(voter));
            assert!(has_copy || voters.is_empty(), "{step:?} deletes the last copy of {id}");
        }
        if let Step::StartMember(ordinal) | Step::RestoreMember(ordinal) = step {
            self.started(*ordinal);
        }
    }

    fn started(&mut self, ordinal: Ordinal) {
        let member = self.world.disks.get(&ordinal).map(|disk| disk.member.clone());
        let config = self.world.config.as_ref();
        let voter = member.filter(|member| config.is_some_and(|config| config.voters.contains(member)));
        if let Some(voter) = voter {
            // It lacks what was written meanwhile.
            self.world.behind.insert(voter, LAG);
        }
        if let Some(pod) = self.world.pods.get_mut(&ordinal) {
            pod.pending |= self.drained.contains(&ordinal);
        }
    }

    /// How many pods are ready without this one.
    fn ready_without(&self, ordinal: Ordinal) -> usize {
        let mut ready = self.world.alive();
        ready.retain(|member| !self.world.behind.contains_key(member));
        if let Some(disk) = self.world.disks.get(&ordinal) {
            ready.remove(&disk.member);
        }
        let led = self.world.config.iter().filter(|config| config.leader.is_some());
        led.map(|config| config.voters.intersection(&ready).count()).sum()
    }

    /// Stops the pods on drained nodes, as far as the disruption budget lets it. It is not kept up to date while the cluster
    /// is paused, and a doomed volume goes with its pod: people leave these alone.
    fn evict(&mut self) {
        if self.world.desired.paused {
            return;
        }
        for ordinal in self.drained.clone() {
            if !self.world.runs(ordinal) || !may_stop(&self.world, ordinal.0) {
                continue;
            }
            let left = self.ready_without(ordinal);
            if self.budget.is_some_and(|budget| left < budget) {
                continue;
            }
            let before = served(&self.world);
            self.world.pods.remove(&ordinal);
            let after = served(&self.world);
            assert!(
                before.is_subset(&after),
                "the budget {:?} lets {ordinal} go: of {before:?}, only {after:?} serve",
                self.budget
            );
        }
    }

    /// Checks that nothing is left to do.
    fn check(&mut self) {
        assert_as_declared(&mut self.world);
        assert!(self.is_certified, "{:?}", self.certified);
        assert!(self.runs.are_done(), "{:?}", self.runs);
        self.schedule.now = self.now;
        let plan = self.schedule.turn();
        assert_eq!(
            plan.conditions[0].status,
            ConditionStatus::True,
            "{:?}",
            plan.conditions
        );
        // One may be under way, after another one that has failed.
        let newest = plan.last_backup.expect("a backup a while ago");
        assert!(newest + SCHEDULE.every + HOUR > self.now, "the newest backup is old");
    }
}

fn days() -> ProptestConfig {
    let asked = std::env::var("ALTHING_DAYS").ok();
    let asked = asked.map(|days| days.parse::<u32>().expect("ALTHING_DAYS is a number"));
    ProptestConfig {
        cases: asked.unwrap_or(DAYS),
        rng_seed: RngSeed::Fixed(1),
        max_shrink_iters: SHRINKS,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(days())]

    #[test]
    fn whatever_happens_in_a_day_the_cluster_serves_and_is_as_declared_within_the_hour(
        members in prop_oneof![Just(1u32), Just(3), Just(5)],
        shards in 1..4usize,
        hours in prop::collection::vec(prop::collection::vec((0..BUSY, operation()), 0..=OPERATIONS), 24),
    ) {
        let mut day = Day::new(members, shards);
        for operations in &hours {
            day.hour(operations);
        }
        prop_assert_eq!(day.world.bootstraps, 1);
    }
}
