//! Proves that the checks find bugs: `regressions/mutants.txt` says what kills each mutant.

use crate::kept_cases::has_kept_case;
use crate::regressions::{RECORD_HINT, files, read, read_table, write_table};
use crate::search::{BASE, number, seeds};
use althing_sim::many_groups::failing_scenes;
use althing_sim::{Case, Mutant, Profile, Report, Run, repeat, run, shrink};
use std::fmt;
use std::path::{Path, PathBuf};

const TABLE: &str = "mutants.txt";
/// Enough for every node of a hibernation scene to lead several groups.
const SCENE_GROUPS: u64 = 12;

#[derive(Clone)]
enum MutantKiller {
    Seed(Profile, u64),
    /// The scenes of `many_groups`.
    Scene,
    /// A file below `node/` with a test that asserts `Mutant::fails`. It runs with the tests of its own crate.
    Test(PathBuf),
    /// A case that `kept_cases` replays with and without the mutant.
    Case,
}

impl MutantKiller {
    /// Panics if a seed or scene also fails without the mutant: that is a bug, not a stale row.
    fn kills(&self, mutant: Mutant) -> bool {
        match self {
            Self::Seed(profile, seed) => {
                if run_with(mutant, *profile, *seed).violations.is_empty() {
                    return false;
                }
                let clean = run(Run::of(*profile, *seed));
                assert!(clean.violations.is_empty(), "{clean}");
                true
            }
            Self::Case => has_kept_case(mutant),
            Self::Scene => {
                assert_eq!(failing_scenes(None, SCENE_GROUPS), []);
                !failing_scenes(Some(mutant), SCENE_GROUPS).is_empty()
            }
            Self::Test(file) => {
                let path = node_directory().join(file);
                path.is_file() && asserts_failure(&read(&path), mutant)
            }
        }
    }

    fn profile(&self) -> Option<Profile> {
        match self {
            Self::Seed(profile, _) => Some(*profile),
            Self::Scene | Self::Test(_) | Self::Case => None,
        }
    }
}

impl fmt::Display for MutantKiller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Seed(profile, seed) => write!(f, "{profile:<12} {seed:#018x}"),
            Self::Scene => f.write_str("scene"),
            Self::Case => f.write_str("case"),
            Self::Test(file) => write!(f, "{:<12} {}", "test", file.display()),
        }
    }
}

fn node_directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn run_with(mutant: Mutant, profile: Profile, seed: u64) -> Report {
    run(Run {
        mutant: Some(mutant),
        ..Run::of(profile, seed)
    })
}

/// Whether a test in this source asserts `Mutant::fails` for the mutant. The test may have no other attribute, because
/// `ignore` or `cfg` could switch it off.
fn asserts_failure(source: &str, mutant: Mutant) -> bool {
    let Mutant::Core(variant) = mutant else { return false };
    let code = source.lines().filter_map(|line| line.split("//").next());
    let code: String = code.flat_map(str::split_whitespace).collect();
    let before = code.split_once(&format!("assert!(Mutant::{variant:?}.fails("));
    let test = before.and_then(|(before, _)| before.rsplit_once("#[test]"));
    test.is_some_and(|(above, body)| {
        let still_open = |to: usize| body[..=to].matches('{').count() > body[..=to].matches('}').count();
        let inside = body.match_indices('}').all(|(at, _)| still_open(at));
        inside && !above.ends_with(']') && !body.contains("#[")
    })
}

fn table() -> Vec<(Mutant, MutantKiller)> {
    read_table(TABLE, |words| {
        let killer = match words {
            [_, "case"] => MutantKiller::Case,
            [_, "scene"] => MutantKiller::Scene,
            [_, "test", file] => MutantKiller::Test(PathBuf::from(file)),
            [_, profile, seed] => MutantKiller::Seed(profile.parse().ok()?, number(seed)),
            _ => return None,
        };
        Some((words[0].parse().ok()?, killer))
    })
}

fn recorded(mutant: Mutant) -> Option<MutantKiller> {
    table()
        .into_iter()
        .find_map(|(other, killer)| (other == mutant).then_some(killer))
}

/// The decisions of the recorded run that kills a mutant.
pub(crate) fn killing_case(mutant: Mutant) -> Option<Case> {
    let MutantKiller::Seed(profile, seed) = recorded(mutant)? else {
        return None;
    };
    let report = run_with(mutant, profile, seed);
    report.case.filter(|_| !report.violations.is_empty())
}

/// Falls back on the other kinds only if the search finds no seed.
fn find_killer(mutant: Mutant, profile: Profile, seeds_max: u64) -> Option<MutantKiller> {
    let node = node_directory();
    let sources = files(&node, "rs");
    let tests = sources.iter().filter_map(|path| path.strip_prefix(&node).ok());
    seeds(BASE, seeds_max)
        .map(|seed| MutantKiller::Seed(profile, seed))
        .chain(mutant.of_hibernation().then_some(MutantKiller::Scene))
        .chain(tests.map(|file| MutantKiller::Test(file.to_owned())))
        .chain([MutantKiller::Case])
        .find(|killer| killer.kills(mutant))
}

/// Replaces stale rows and adds missing ones. Returns the mutants that survive.
pub(crate) fn record(seeds_max: u64) -> Vec<String> {
    let (mut rows, mut survivors) = (Vec::new(), Vec::new());
    for mutant in Mutant::all() {
        let mut killer = recorded(mutant);
        if !killer.as_ref().is_some_and(|killer| killer.kills(mutant)) {
            let profile = killer.as_ref().and_then(MutantKiller::profile);
            match find_killer(mutant, profile.unwrap_or(mutant.profile()), seeds_max) {
                Some(found) => {
                    println!("{mutant:<28} {found}");
                    killer = Some(found);
                }
                None => survivors.push(mutant.to_string()),
            }
        }
        rows.extend(killer.map(|killer| format!("{mutant:<28} {killer}")));
    }
    write_table(TABLE, rows.into_iter());
    survivors
}

fn check_rows(selected: fn(Option<Profile>) -> bool) {
    let mut rows = table();
    rows.retain(|(_, killer)| selected(killer.profile()));
    assert!(!rows.is_empty(), "{TABLE} has no row of this kind");
    let survivors = rows.iter().filter(|(mutant, killer)| !killer.kills(*mutant));
    let survivors: Vec<String> = survivors.map(|(mutant, _)| mutant.to_string()).collect();
    assert!(
        survivors.is_empty(),
        "{survivors:?} survive their rows in {TABLE}: {RECORD_HINT}"
    );
}

#[test]
fn every_mutant_has_one_row() {
    let table = table();
    for mutant in Mutant::all() {
        let rows = table.iter().filter(|(other, _)| *other == mutant).count();
        assert_eq!(rows, 1, "rows of {mutant} in {TABLE}: {RECORD_HINT}");
    }
}

#[test]
fn recorded_seeds_of_one_group_kill_their_mutants() {
    check_rows(|profile| profile.is_some_and(|profile| !profile.has_shards()));
}

#[test]
fn recorded_seeds_with_shards_kill_their_mutants() {
    check_rows(|profile| profile.is_some_and(Profile::has_shards));
}

#[test]
fn mutants_without_a_seed_have_a_scene_a_case_or_a_directed_test() {
    check_rows(|profile| profile.is_none());
}

#[test]
fn only_an_assertion_in_an_enabled_test_counts_as_a_directed_test() {
    let counts = |source: &str| {
        let source = source.replace("KILL", &format!("assert!(Mutant::{}.fails(votes));", "VoteTwice"));
        asserts_failure(&source, "vote-twice".parse().unwrap())
    };
    assert!(counts("#[test] fn t() { fn votes() {} KILL }"));
    for source in [
        "#[test] fn t() {}",
        "#[test] fn t() {\n// KILL\n}",
        "#[test] fn t() {} fn unused() { KILL }",
        "#[test] #[ignore] fn t() { KILL }",
        "#[cfg(any())] #[test] fn t() { KILL }",
    ] {
        assert!(!counts(source), "{source}");
    }
}

#[test]
fn a_failing_run_shrinks_to_a_handful_of_decisions() {
    let mutant: Mutant = "forgetful-change".parse().expect("there is one of this name");
    let case = killing_case(mutant).expect(RECORD_HINT);
    let small = shrink(&case, Some(mutant), 600);
    println!(
        "{} faults and {} operations became {} and {}",
        case.faults(),
        case.operations(),
        small.faults(),
        small.operations()
    );
    assert!(!repeat(&small, Some(mutant), false).violations.is_empty());
    assert!(repeat(&small, None, false).violations.is_empty());
    assert!(small.faults() + small.operations() <= 12, "{}", small.to_json());
}

#[test]
fn a_failing_run_with_shards_shrinks() {
    let mutant: Mutant = "future-compacted".parse().expect("there is one of this name");
    let case = killing_case(mutant).expect(RECORD_HINT);
    let small = shrink(&case, Some(mutant), 60);
    let [before, after] = [&case, &small].map(|case| case.faults() + case.operations());
    println!("{before} decisions became {after}");
    assert!(!repeat(&small, Some(mutant), false).violations.is_empty());
    assert!(repeat(&small, None, false).violations.is_empty());
    assert!(after < before, "{}", small.to_json());
}
