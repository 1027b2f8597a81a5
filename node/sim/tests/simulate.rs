//! The seed search in every profile, and repeatability.

use crate::search::{BASE, number, seeds};
use althing_search::amount;
use althing_sim::{Case, Counts, Profile, Run, repeat, run};
use std::collections::BTreeSet;

/// The base of a second set of seeds. `ALTHING_SIM_BASE` chooses another one.
fn second_base() -> u64 {
    std::env::var("ALTHING_SIM_BASE").map_or(!BASE, |base| number(&base))
}

/// Runs every seed. For each that fails, prints the violation and how to replay it.
fn all_pass(profile: Profile, seeds: impl Iterator<Item = u64>) -> Counts {
    let mut counts = Counts::default();
    let mut failed = String::new();
    for seed in seeds {
        let report = run(Run::of(profile, seed));
        counts.add(report.counts);
        if !report.violations.is_empty() {
            failed += &report.to_string();
        }
    }
    assert!(failed.is_empty(), "{failed}");
    counts
}

/// Each profile has a test of its own, so that they use several cores.
fn both_bases(profile: Profile) {
    let count = amount(25, 200);
    let ok = all_pass(profile, seeds(BASE, count)).ok;
    assert!(
        ok > 40 * count,
        "only {ok} operations succeeded: too many faults to prove anything"
    );
    all_pass(profile, seeds(second_base(), count));
}

#[test]
fn calm_weather_keeps_every_promise() {
    both_bases(Profile::Calm);
}

#[test]
fn swarm_weather_keeps_every_promise() {
    both_bases(Profile::Swarm);
}

#[test]
fn lease_heavy_weather_keeps_every_promise() {
    both_bases(Profile::LeaseHeavy);
}

#[test]
fn clocks_beyond_their_bound_break_leases_and_nothing_else() {
    let counts = all_pass(Profile::WildClocks, seeds(BASE, amount(40, 200)));
    // If the checks see what such clocks do, they would also see it within the bound.
    println!("lease promises broken by wild clocks: {}", counts.wild);
    assert!(counts.wild > 0);
}

#[test]
fn shards_keep_every_promise_while_they_are_cut_joined_and_moved() {
    let count = amount(10, 100);
    let ok = all_pass(Profile::Shards, seeds(BASE, count)).ok;
    assert!(ok > 100 * count, "only {ok} succeeded");
    all_pass(Profile::Shards, seeds(second_base(), amount(10, 25)));
}

#[test]
fn tenants_keep_their_own_keys_and_terms_while_others_come_and_go() {
    all_pass(
        Profile::Tenants,
        seeds(BASE, amount(3, 50)).chain(seeds(second_base(), amount(1, 25))),
    );
}

#[test]
fn no_request_waits_for_long_where_nothing_fails_however_many_want_the_same_keys() {
    let count = amount(6, 12);
    let counts = all_pass(Profile::HotKeys, seeds(BASE, count));
    println!("{counts:?}");
    assert!(counts.queued > 50 * count && counts.births > count && counts.snapshots > 2 * count);
    assert!(counts.batched > 50 * count);
    all_pass(Profile::HotKeys, seeds(second_base(), amount(1, 12)));
}

#[test]
fn every_key_can_be_written_while_a_majority_works_whatever_stalls() {
    // The short search leaves the first base to `coverage`.
    all_pass(
        Profile::ShardStalls,
        seeds(BASE, amount(0, 6)).chain(seeds(second_base(), 1)),
    );
}

#[test]
fn the_same_seed_gives_the_same_run_and_so_do_its_decisions() {
    for profile in Profile::ALL {
        // A run with stalls or tenants takes as long as many others.
        let count = if matches!(profile, Profile::ShardStalls | Profile::Tenants) {
            1
        } else {
            amount(2, 8)
        };
        for seed in seeds(BASE ^ 1, count) {
            let (first, second) = (run(Run::of(profile, seed)), run(Run::of(profile, seed)));
            assert_eq!(
                first.trace_hash, second.trace_hash,
                "{profile} seed {seed:#x} went two ways"
            );
            assert_eq!(first.counts, second.counts);
            let case = first.case.expect("a run tells what was decided");
            let read = Case::from_json(&case.to_json()).expect("a case survives its file");
            assert_eq!(read, case);
            let again = repeat(&read, None, false);
            assert_eq!(
                again.trace_hash, first.trace_hash,
                "{profile} seed {seed:#x}: its decisions lead to another run"
            );
        }
    }
}

#[test]
fn different_seeds_give_different_runs() {
    let hashes: BTreeSet<u64> = seeds(BASE ^ 2, 8)
        .map(|seed| run(Run::of(Profile::Swarm, seed)).trace_hash)
        .collect();
    assert_eq!(hashes.len(), 8);
}
