//! Several shards answer as one, under faults. Each rule of the protocol also has a row in `regressions/mutants.txt`.

use crate::search::{BASE, seeds};
use althing_search::amount;
use althing_sim::cross_shard::{Counts, Rule, Run, Workload, run};
use althing_sim::{Case, repeat, shrink};

/// Seeds within which a workload must notice a broken rule.
const MUTANT_SEEDS: u64 = 100;

/// All seeds must pass, and the workload must notice these rules when they are broken.
fn check(workload: Workload, count: u64, rules: &[Rule]) -> Counts {
    let mut counts = Counts::default();
    for seed in seeds(BASE, count) {
        let of = Run {
            seed,
            workload,
            broken: None,
        };
        counts.add(run(of).unwrap_or_else(|violation| panic!("{of:?}: {violation}")));
    }
    println!("{workload:?}: {counts:?}");
    assert!(counts.done > 50 * count && counts.reads > 10 * count);
    for rule in rules {
        let noticed = seeds(BASE, MUTANT_SEEDS).position(|seed| {
            run(Run {
                seed,
                workload,
                broken: Some(*rule),
            })
            .is_err()
        });
        println!(
            "{rule:?} is noticed by seed number {}",
            noticed.expect("a broken rule is noticed")
        );
    }
    counts
}

#[test]
fn whatever_clients_do_there_is_one_order_that_revisions_answers_and_real_time_agree_on() {
    let counts = check(
        Workload::Mixed,
        amount(30, 300),
        &[Rule::AckAfterDecision, Rule::ReadsHeedLocks, Rule::StampAfterPrepare],
    );
    assert!(counts.spread > 0 && counts.blocked > 0 && counts.crashes > 0 && counts.recovered.0 > 0);
}

#[test]
fn no_read_shows_an_effect_without_its_cause() {
    check(Workload::LongFork, amount(8, 100), &[Rule::ReadsWaitForTickets]);
}

#[test]
fn a_new_leader_of_an_idle_shard_never_writes_below_what_was_read() {
    check(Workload::IdleRead, amount(8, 100), &[Rule::StartsAboveCeiling]);
}

#[test]
fn a_lock_whose_keys_lie_on_two_shards_has_one_owner() {
    check(Workload::Mutex, amount(8, 100), &[Rule::ReadsWaitForTickets]);
}

#[test]
fn no_request_for_a_hot_pair_of_keys_starves() {
    assert!(check(Workload::HotPair, amount(3, 30), &[]).blocked > 0);
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in seeds(BASE, 2) {
        let of = Run {
            seed,
            workload: Workload::Mixed,
            broken: None,
        };
        assert_eq!(run(of), run(of), "{of:?}");
    }
}

#[test]
fn the_decisions_of_a_run_repeat_it() {
    for workload in [Workload::Mixed, Workload::IdleRead, Workload::Mutex] {
        let first = workload.report(BASE, None, false);
        let case = Case::from_json(&first.case.unwrap().to_json()).unwrap();
        assert!(case.faults() > 0 && case.operations() > 0);
        assert_eq!(repeat(&case, None, false).trace_hash, first.trace_hash, "{workload:?}");
    }
}

#[test]
fn a_failing_run_shrinks() {
    let mutant = Some(Rule::ReadsHeedLocks.mutant());
    let mut reports = seeds(BASE, MUTANT_SEEDS).map(|seed| Workload::Mixed.report(seed, mutant, false));
    let case = reports
        .find(|report| !report.violations.is_empty())
        .unwrap()
        .case
        .unwrap();
    let small = shrink(&case, mutant, 40);
    assert!(!repeat(&small, mutant, false).violations.is_empty());
    assert!(repeat(&small, None, false).violations.is_empty());
    assert!(2 * small.operations() <= case.operations(), "{}", small.to_json());
}
