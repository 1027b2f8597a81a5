//! Each case in `regressions/` passes, and fails as its note says when its mutant puts the bug back.

use crate::mutants::killing_case;
use crate::regressions::{RECORD_HINT, directory, files, read, write};
use crate::search::{BASE, seeds};
use althing_sim::{Case, Mutant, repeat, shrink};
use std::path::PathBuf;

const SHRINK_RUNS_MAX: u64 = 600;

fn kept() -> Vec<(PathBuf, Case, Mutant)> {
    let paths = files(&directory(), "json");
    assert!(!paths.is_empty(), "there are kept cases");
    let load = |path: PathBuf| {
        let case = Case::from_json(&read(&path)).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let mutant = case.mutant.as_ref().and_then(|name| name.parse().ok());
        let mutant = mutant.unwrap_or_else(|| panic!("{} must name the mutant that restores its bug", path.display()));
        (path, case, mutant)
    };
    paths.into_iter().map(load).collect()
}

pub(crate) fn has_kept_case(mutant: Mutant) -> bool {
    kept().iter().any(|(_, _, other)| *other == mutant)
}

fn first_violation(case: &Case, mutant: Option<Mutant>) -> Option<String> {
    Some(
        repeat(case, mutant, false)
            .violations
            .first()?
            .lines()
            .next()?
            .to_owned(),
    )
}

/// Member ids, indexes and line numbers may change while the fault stays the same.
fn without_numbers(violation: &str) -> impl Iterator<Item = &str> {
    violation
        .split_whitespace()
        .filter(|word| !word.contains(|letter: char| letter.is_ascii_digit()))
}

fn reaches_its_fault(case: &Case, mutant: Mutant) -> bool {
    first_violation(case, Some(mutant)).is_some_and(|found| without_numbers(&found).eq(without_numbers(&case.note)))
}

/// Gives each stale case another seed, or else replaces it by its mutant's shrunk killing run. Returns those still stale.
pub(crate) fn record(seeds_max: u64) -> Vec<String> {
    let mut stale = Vec::new();
    for (path, mut case, mutant) in kept() {
        if reaches_its_fault(&case, mutant) {
            continue;
        }
        let reseeded = seeds(BASE, seeds_max).any(|seed| {
            case.seed = seed;
            reaches_its_fault(&case, mutant)
        });
        if !reseeded {
            let Some(killing) = killing_case(mutant) else {
                stale.push(path.display().to_string());
                continue;
            };
            case = shrink(&killing, Some(mutant), SHRINK_RUNS_MAX);
        }
        case.note = first_violation(&case, Some(mutant)).expect("the case was chosen because it fails");
        println!("{}: {}", path.display(), case.note);
        write(&path, &case.to_json());
    }
    stale
}

#[test]
fn kept_cases_keep_every_promise() {
    for (path, case, _) in kept() {
        assert_eq!(first_violation(&case, None), None, "{}", path.display());
    }
}

#[test]
fn kept_cases_still_reach_their_faults() {
    let stale = kept()
        .into_iter()
        .filter(|(_, case, mutant)| !reaches_its_fault(case, *mutant));
    let stale: Vec<PathBuf> = stale.map(|(path, ..)| path).collect();
    assert!(stale.is_empty(), "{stale:?} no longer fail as noted: {RECORD_HINT}");
}
