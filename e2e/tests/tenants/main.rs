//! A model test of tenants, with the real operator, members, Jobs' commands and kube-apiserver.
//!
//! A tenant always serves its own acknowledged state, or one that was ordered once, or is closed with a reason and an alert. It keeps
//! its UID, address and certificate, and its terms and revisions never fall. CONTRIBUTING.md lists the variables.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]
#![allow(clippy::disallowed_methods, reason = "waits for real processes")]

mod access;
mod actions;
mod bed;
mod migrations;
mod model;
mod nemesis;
mod sequence;
mod step;
mod tenant;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use althing_harness::command::wait_until;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::bed::platform::{ApiServer, Platform};
use crate::sequence::Sequence;
use crate::step::{ACTIONS, Action, FAULTS, Fault, Moment, NAMES, Step};

/// For anything that must happen. Above a minute that a purge may be put off, and the operator's longest pause after errors.
const LIMIT: Duration = Duration::from_secs(150);
const FULL_SEQUENCES: u64 = 100;
const FULL_STEPS: usize = 30;
const SUPERVISION: Duration = Duration::from_millis(50);

/// How often each action, fault and outcome has happened.
type Counts = Mutex<BTreeMap<String, usize>>;

fn eventually<T>(what: &str, probe: impl FnMut() -> Result<T, String>) -> T {
    wait_until(what, LIMIT, probe).unwrap_or_else(|error| panic!("{error}"))
}

fn setting<T: std::str::FromStr<Err: std::fmt::Debug>>(name: &str) -> Option<T> {
    env::var(name).ok().map(|text| text.parse().expect(name))
}

fn seeds() -> Vec<u64> {
    let first: u64 = setting("ALTHING_SIM_BASE").unwrap_or(0);
    let count = setting("ALTHING_MODEL_SEQUENCES").unwrap_or(FULL_SEQUENCES);
    match env::var("ALTHING_MODEL_SEEDS") {
        Ok(seeds) => seeds
            .split(',')
            .map(|seed| seed.parse().expect("ALTHING_MODEL_SEEDS"))
            .collect(),
        Err(_) => (0..count).map(|index| first.wrapping_add(index)).collect(),
    }
}

struct Plan {
    name: String,
    seed: u64,
    members: usize,
    has_tls: bool,
    /// The others are drawn.
    first_steps: Vec<Step>,
    length: usize,
}

impl Plan {
    fn drawn(seed: u64, length: usize) -> Self {
        let [blue, green, _] = NAMES;
        let upgrade = [
            Step::new(Action::Create, blue),
            Step::new(Action::Create, green),
            Step::new(Action::BackUp, blue),
            Step::new(Action::Upgrade, blue).draw_fault(&mut StdRng::seed_from_u64(!seed)),
        ];
        Self {
            name: format!("seed-{seed}"),
            seed,
            members: if seed % 11 == 10 { 5 } else { 3 },
            has_tls: seed % 2 == 1,
            first_steps: if seed % 7 == 6 { upgrade.into() } else { Vec::new() },
            length,
        }
    }

    /// These steps, after a tenant was created and saved.
    fn directed(name: &str, steps: &[Step]) -> Self {
        let first_steps = [&[Action::Create, Action::BackUp].map(blue), steps].concat();
        Self {
            name: name.to_owned(),
            seed: 0,
            members: 1,
            has_tls: true,
            length: first_steps.len(),
            first_steps,
        }
    }

    fn upgrades(&self) -> bool {
        self.first_steps.iter().any(|step| step.action == Action::Upgrade)
    }
}

fn blue(action: Action) -> Step {
    Step::new(action, NAMES[0])
}

type Runner = fn(&Arc<Platform>, &Plan, &Counts) -> Result<(), String>;

fn run(plans: &[Plan], side_by_side: usize) -> BTreeMap<String, usize> {
    run_with(plans, side_by_side, |platform, plan, counts| {
        Sequence::run(platform, plan, counts)
    })
}

fn run_with(plans: &[Plan], side_by_side: usize, runner: Runner) -> BTreeMap<String, usize> {
    let folder = tempfile::Builder::new()
        .prefix("althing-tenants-")
        .tempdir()
        .unwrap()
        .keep();
    let mut server = ApiServer::start(&folder, plans.iter().any(Plan::upgrades));
    let (platform, queue) = (server.platform.clone(), Mutex::new(plans.iter()));
    let (counts, failed) = (Counts::default(), Mutex::new(Vec::new()));
    let next = || queue.lock().next();
    let work = || {
        while let Some(plan) = next() {
            let began = Instant::now();
            match runner(&platform, plan, &counts) {
                Ok(()) => println!("{} has passed in {:.0?}", plan.name, began.elapsed()),
                Err(report) => {
                    println!("{report}");
                    failed.lock().push(&plan.name);
                }
            }
        }
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..side_by_side).map(|_| scope.spawn(work)).collect();
        while !workers.iter().all(|worker| worker.is_finished()) {
            server.restart_if_due();
            thread::sleep(SUPERVISION);
        }
    });
    drop(server);
    let (counts, failed) = (counts.into_inner(), failed.into_inner());
    println!("{counts:?}");
    assert!(
        failed.is_empty(),
        "of {} sequences, these have failed: {failed:?}",
        plans.len()
    );
    fs::remove_dir_all(folder).unwrap();
    counts
}

#[test]
#[ignore = "needs root, etcd and kube-apiserver: cargo xtask setup"]
fn tenants_keep_their_own_state_in_a_few_sequences() {
    use Action::*;
    let cancelled = blue(RollBack).with(Fault::Cancel, Moment::MapChanges(1));
    let neighbour = Step::new(Create, NAMES[1]);
    let plans = [
        Plan::drawn(0, 8),
        Plan::directed(
            "name-reused",
            &[Delete, ReuseName, RollBack, BackUp, LoseCluster].map(blue),
        ),
        Plan::directed(
            "order-repeated",
            &[RollBack, UndoRollback, RollBack, RepeatOrders].map(blue),
        ),
        Plan::directed(
            "order-cancelled",
            &[
                cancelled,
                blue(RepeatOrders),
                blue(RollBack).with(Fault::Cancel, Moment::Freeze),
                blue(RollBack),
            ],
        ),
        Plan::directed("objects-recreated", &[RecreateObjects, Retain, Adopt].map(blue)),
        Plan::directed(
            "deletion-undone",
            &[
                blue(DeleteWithGrace),
                neighbour,
                blue(ClaimReservedName),
                blue(Undelete),
            ],
        ),
    ];
    run(&plans, plans.len());
}

#[test]
#[ignore = "needs root, etcd and kube-apiserver, and builds a release: cargo xtask long tenants"]
fn long_tenants_keep_their_own_state_in_drawn_sequences() {
    let (seeds, steps) = (seeds(), setting("ALTHING_MODEL_STEPS").unwrap_or(FULL_STEPS));
    let plans: Vec<Plan> = seeds.iter().map(|seed| Plan::drawn(*seed, steps)).collect();
    // A sequence keeps about two fifths of a CPU busy.
    let side_by_side = 5 * thread::available_parallelism().unwrap().get() / 2;
    let counts = run(&plans, setting("ALTHING_MODEL_PARALLEL").unwrap_or(side_by_side));
    if plans.len() as u64 >= FULL_SEQUENCES && steps >= FULL_STEPS {
        let mut kinds = Vec::from(actions::OUTCOMES.map(str::to_owned));
        kinds.extend(ACTIONS.map(|(action, _)| format!("{action:?}")));
        kinds.extend(FAULTS.map(|(fault, _)| format!("{fault:?}")));
        kinds.push(nemesis::IN_FREEZE.to_owned());
        kinds.retain(|kind| !counts.contains_key(kind));
        assert!(kinds.is_empty(), "these have never happened: {kinds:?}");
    }
}
