//! How tests ended, and which of them may fail with Althing. Pure.

use std::collections::{BTreeMap, BTreeSet};

/// What Go's test runner writes before the end of a test. The first character tells it from what tests write.
const REPORT: &str = "\u{16}--- ";

/// How a test ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// All is as it expects.
    Passed,
    /// Something is not, or the test took too long.
    Failed,
    /// It does not apply.
    Skipped,
}

/// The ends of tests by their names. A test with parts counts by its parts. It is here only if it failed and no part did.
pub type Ends = BTreeMap<String, End>;

/// Tests that pass with etcd and may fail with Althing.
#[derive(Debug)]
pub struct Difference {
    /// Name of the test, which stands for all its parts.
    test: &'static str,
    /// Whether they fail only with several shards.
    shards: bool,
    /// Why this is no fault.
    pub reason: &'static str,
}

const COUNTS: &str = "it expects that a change adds one to the revision; with several shards revisions have gaps";

const fn counts_revisions(test: &'static str) -> Difference {
    Difference {
        test,
        shards: true,
        reason: COUNTS,
    }
}

/// All of them. With one shard there are none.
pub static DIFFERENCES: [Difference; 6] = [
    counts_revisions("TestCompact"),
    counts_revisions("TestCompactConflict"),
    counts_revisions("TestCompactRevision"),
    counts_revisions("TestConsistentList"),
    counts_revisions("TestList"),
    Difference {
        test: "TestTooLargeResourceVersionErrorForWatchList",
        shards: true,
        reason: "it expects that an empty store is at revision 1; shards that were split have used more",
    },
];

/// Whether the test `part` is `test` or belongs to it.
fn is_part_of(part: &str, test: &str) -> bool {
    part.strip_prefix(test)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn end(line: &str) -> Option<(String, End)> {
    let (_, report) = line.split_once(REPORT)?;
    let (word, rest) = report.split_once(": ")?;
    let end = match word {
        "PASS" => End::Passed,
        "FAIL" => End::Failed,
        "SKIP" => End::Skipped,
        _ => return None,
    };
    let (name, _time) = rest.rsplit_once(" (")?;
    Some((name.to_owned(), end))
}

/// The ends of a test and its parts, from what its process printed and whether it succeeded. A process that panics or
/// takes too long may end without a word about the test.
pub fn read(test: &str, printed: &str, succeeded: bool) -> Ends {
    let mut ends: Ends = printed.lines().filter_map(end).collect();
    let failed: Vec<String> = ends
        .iter()
        .filter(|(_, end)| **end == End::Failed)
        .map(|(name, _)| name.clone())
        .collect();
    let with_parts: BTreeSet<String> = ends
        .keys()
        .flat_map(|name| name.match_indices('/').map(move |(at, _)| name[..at].to_owned()))
        .collect();
    ends.retain(|name, end| match end {
        End::Passed | End::Skipped => !with_parts.contains(name),
        End::Failed => !failed.iter().any(|other| other != name && is_part_of(other, name)),
    });
    if !succeeded && failed.is_empty() {
        ends.insert(test.to_owned(), End::Failed);
    }
    ends
}

/// The tests that fail with Althing and not with etcd, each with the reason if there is a good one. What is not known
/// of etcd counts as passed.
pub fn differing<'a>(
    althing: &'a Ends,
    etcd: Option<&Ends>,
    several_shards: bool,
) -> Vec<(&'a str, Option<&'static Difference>)> {
    let differs = |name: &String, end: End| {
        let with_etcd = etcd.and_then(|ends| ends.get(name));
        match end {
            End::Passed => false,
            End::Failed => with_etcd != Some(&End::Failed),
            End::Skipped => with_etcd == Some(&End::Passed),
        }
    };
    let found = althing.iter().filter(|(name, end)| differs(name, **end));
    found
        .map(|(name, _)| {
            let mut known = DIFFERENCES.iter().filter(|known| several_shards || !known.shards);
            (name.as_str(), known.find(|known| is_part_of(name, known.test)))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends(expected: &[(&str, End)]) -> Ends {
        expected.iter().map(|(name, end)| ((*name).to_owned(), *end)).collect()
    }

    #[test]
    fn a_test_with_parts_counts_by_its_parts() {
        let printed = "\u{16}=== RUN   TestWatch\n--- FAIL: TestWatch/said_by_a_test (0.00s)\n\
                       klog\u{16}--- PASS: TestWatch/a (b) (0.01s)\n\u{16}--- FAIL: TestWatch/c (0.01s)\n\
                       \u{16}--- SKIP: TestWatch/d (0.01s)\n\u{16}--- FAIL: TestWatch (0.03s)\n\u{16}FAIL\n";
        let expected = [
            ("TestWatch/a (b)", End::Passed),
            ("TestWatch/c", End::Failed),
            ("TestWatch/d", End::Skipped),
        ];
        assert_eq!(read("TestWatch", printed, false), ends(&expected));
    }

    #[test]
    fn a_test_fails_by_itself_if_no_part_does() {
        let printed = "\u{16}--- PASS: TestList/a (0.01s)\n\u{16}--- FAIL: TestList (0.03s)\n";
        let expected = [("TestList", End::Failed), ("TestList/a", End::Passed)];
        assert_eq!(read("TestList", printed, false), ends(&expected));
    }

    #[test]
    fn a_process_that_dies_without_a_word_is_a_failure() {
        let printed = "\u{16}--- PASS: TestStats/a (0.01s)\npanic: test timed out after 20m0s\n";
        let expected = [("TestStats", End::Failed), ("TestStats/a", End::Passed)];
        assert_eq!(read("TestStats", printed, false), ends(&expected));
    }

    #[test]
    fn only_failures_that_etcd_does_not_have_are_differences() {
        let althing = ends(&[
            ("TestA", End::Failed),
            ("TestB", End::Failed),
            ("TestC", End::Skipped),
            ("TestD", End::Skipped),
            ("TestE", End::Passed),
        ]);
        let etcd = ends(&[
            ("TestA", End::Passed),
            ("TestB", End::Failed),
            ("TestC", End::Passed),
            ("TestD", End::Skipped),
            ("TestE", End::Failed),
        ]);
        let names = |etcd| -> Vec<&str> {
            let found = differing(&althing, etcd, false);
            found.into_iter().map(|(name, _)| name).collect()
        };
        assert_eq!(names(Some(&etcd)), ["TestA", "TestC"]);
        assert_eq!(names(None), ["TestA", "TestB"]);
    }

    #[test]
    fn gaps_between_revisions_are_a_reason_only_with_several_shards() {
        let althing = ends(&[("TestCompact", End::Failed), ("TestCompactness", End::Failed)]);
        let explained = |several_shards| -> Vec<bool> {
            let found = differing(&althing, None, several_shards);
            found.into_iter().map(|(_, known)| known.is_some()).collect()
        };
        assert_eq!(explained(true), [true, false]);
        assert_eq!(explained(false), [false, false]);
    }
}
