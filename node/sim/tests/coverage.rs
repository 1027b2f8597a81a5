//! The seeds of `regressions/coverage.txt` exercise every fault and hit every coverage mark.

use crate::regressions::{RECORD_HINT, read_table, write_table};
use crate::search::{BASE, number, seeds};
use althing_sim::{Counts, Mark, Profile, Run, run};
use std::collections::BTreeSet;

const TABLE: &str = "coverage.txt";

/// What the seeds of some profiles must reach together.
struct CoverageGoal {
    profiles: &'static [Profile],
    marks: &'static [Mark],
    /// The counters that must not stay zero.
    counters: fn(&Counts) -> Vec<(&'static str, u64)>,
}

const ONE_GROUP: CoverageGoal = CoverageGoal {
    profiles: &[Profile::Calm, Profile::Swarm, Profile::LeaseHeavy, Profile::WildClocks],
    marks: Mark::ALL,
    counters: |counts| {
        let of_shards = counts.rows_of_shards();
        counts
            .rows()
            .into_iter()
            .filter(|row| !of_shards.contains(row))
            .collect()
    },
};

const SHARDS: CoverageGoal = CoverageGoal {
    profiles: &[Profile::Shards],
    marks: &[],
    counters: |counts| {
        let mut rows = counts.rows_of_shards();
        rows.extend([
            ("wiped disks", counts.wipes),
            ("damaged segments", counts.flips_found),
            ("volumes set back", counts.losses_found),
            ("stray snapshots", counts.stray_snapshots),
            ("reads under leases", counts.local_reads),
            ("changes of drift", counts.drifts),
        ]);
        rows
    },
};

const STALLS: CoverageGoal = CoverageGoal {
    profiles: &[Profile::ShardStalls],
    marks: &[],
    counters: |counts| {
        vec![
            ("frozen disks", counts.frozen_disks),
            ("slow stores", counts.slow_stores),
            ("vanished machines", counts.vanished),
            ("pauses", counts.pauses),
            ("clients that waited", counts.droughts),
        ]
    },
};

impl CoverageGoal {
    fn recorded(&self) -> Vec<Run> {
        let mut runs = read_table(TABLE, |words| match words {
            [profile, seed] => Some(Run::of(profile.parse().ok()?, number(seed))),
            _ => None,
        });
        runs.retain(|run| self.profiles.contains(&run.profile));
        runs
    }

    /// Runs candidates until everything is reached. Returns those that reached something new, and what is still missing.
    fn cover(&self, candidates: impl IntoIterator<Item = Run>) -> (Vec<Run>, BTreeSet<String>) {
        let mut missing: BTreeSet<String> = self.marks.iter().map(|mark| format!("{mark:?}")).collect();
        missing.extend(
            (self.counters)(&Counts::default())
                .into_iter()
                .map(|(name, _)| name.to_owned()),
        );
        let mut useful = Vec::new();
        for candidate in candidates {
            let report = run(candidate);
            assert!(report.violations.is_empty(), "{report}");
            let before = missing.len();
            for mark in &report.marks {
                missing.remove(&format!("{mark:?}"));
            }
            for (name, count) in (self.counters)(&report.counts) {
                if count > 0 {
                    missing.remove(name);
                }
            }
            if missing.len() < before {
                useful.push(candidate);
            }
            if missing.is_empty() {
                break;
            }
        }
        (useful, missing)
    }

    fn check(&self) {
        let (_, missing) = self.cover(self.recorded());
        assert!(
            missing.is_empty(),
            "no seed in {TABLE} reaches {missing:?}: {RECORD_HINT}"
        );
    }
}

/// Rewrites the table, and returns what no seed reached.
pub(crate) fn record(seeds_max: u64) -> Vec<String> {
    let (mut runs, mut unreached) = (Vec::new(), Vec::new());
    for goal in [ONE_GROUP, SHARDS, STALLS] {
        let search =
            seeds(BASE, seeds_max).flat_map(|seed| goal.profiles.iter().map(move |profile| Run::of(*profile, seed)));
        let (useful, missing) = goal.cover(goal.recorded().into_iter().chain(search));
        runs.extend(useful);
        unreached.extend(missing);
    }
    write_table(
        TABLE,
        runs.iter().map(|run| format!("{:<12} {:#018x}", run.profile, run.seed)),
    );
    unreached
}

#[test]
fn recorded_seeds_of_one_group_exercise_every_fault_and_hit_every_mark() {
    ONE_GROUP.check();
}

#[test]
fn recorded_seeds_with_shards_exercise_every_operation() {
    SHARDS.check();
}

#[test]
fn recorded_seeds_with_stalls_exercise_every_stall() {
    STALLS.check();
}
