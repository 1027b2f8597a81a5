//! Runs a fuzz target's entry point as an ordinary test. Each crate with a target includes this file.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, TestRunner};
use std::cell::Cell;
use std::path::Path;

const CASES: u32 = 3_000;

/// Feeds it mutations of valid `seeds`. `accepts` says whether an input was decoded, and panics on a bug. The seeds are also written
/// below `ALTHING_FUZZ_CORPUS`, if that is set.
pub(crate) fn run(target: &str, seeds: &[Vec<u8>], accepts: fn(&[u8]) -> bool) {
    for (number, seed) in seeds.iter().enumerate() {
        assert!(accepts(seed), "seed {number}");
        if let Some(corpus) = std::env::var_os("ALTHING_FUZZ_CORPUS") {
            let dir = Path::new(&corpus).join(target);
            std::fs::create_dir_all(&dir).unwrap();
            std::fs::write(dir.join(format!("seed-{number}")), seed).unwrap();
        }
    }
    let extremes = [0, -1, i64::MAX, i64::MIN].map(|number| number.to_le_bytes().to_vec());
    let bytes = prop_oneof![vec(0_u8..32, 1), vec(any::<u8>(), 1..3), select(extremes.to_vec())];
    let edits = vec((any::<Index>(), 0..8_usize, bytes), 1..4);
    let cases = (any::<Index>(), edits, prop::option::weighted(0.1, any::<Index>()));
    let count = althing_search::cases(CASES);
    let config = Config {
        cases: count,
        failure_persistence: None,
        ..Config::default()
    };
    // Edits land near these, since padding decides nothing.
    let nonzero = |seed: &Vec<u8>| (0..seed.len()).filter(|at| *at == 0 || seed[*at] != 0).collect();
    let places: Vec<Vec<usize>> = seeds.iter().map(nonzero).collect();
    let accepted = Cell::new(0);
    let result = TestRunner::new(config).run(&cases, |(seed, edits, cut)| {
        let mut input = seed.get(seeds).clone();
        for (place, after, bytes) in edits {
            let edited = input
                .iter_mut()
                .skip(place.get(seed.get::<Vec<usize>>(&places)) + after);
            edited.zip(bytes).for_each(|(old, new)| *old = new);
        }
        input.truncate(cut.map_or(usize::MAX, |cut| cut.index(input.len())));
        let is_accepted = accepts(&input) && input != *seed.get(seeds);
        accepted.set(accepted.get() + u32::from(is_accepted));
        Ok(())
    });
    result.unwrap();
    assert!(
        accepted.get() > count / 100,
        "only {accepted:?} mutations get through the decoder"
    );
}
