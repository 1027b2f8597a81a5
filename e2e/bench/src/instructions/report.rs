//! Compares instructions with recorded ones. Pure.

use std::collections::BTreeMap;
use std::fmt;

use comfy_table::Table;
use serde::{Deserialize, Serialize};

use super::super::report::{table, times};

/// Growth above which a run fails, in percent, unless the file has another number. Runs of the same build differ by much
/// less.
const GROWTH_PERCENT_MAX: u64 = 5;
/// Functions with a smaller share of a kind of work are not recorded: a thousandth.
const SHARE_MIN: u64 = 1_000;
/// Most functions that are named for one kind of work.
const NAMED_MAX: usize = 10;

/// The instructions of one kind of work, each time that it is done.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Work {
    /// Its name.
    pub work: String,
    /// All of them.
    pub instructions: u64,
    /// Those of each function, without the functions that it calls.
    pub functions: BTreeMap<String, u64>,
}

impl Work {
    /// From the counts of two runs: without the work, and with the work done so often.
    pub(super) fn new(work: &str, idle: &BTreeMap<String, u64>, busy: &BTreeMap<String, u64>, done: u64) -> Self {
        let all = |counts: &BTreeMap<String, u64>| counts.values().sum::<u64>();
        let each = |busy: u64, idle: u64| busy.saturating_sub(idle) / done;
        let functions = busy.iter().map(|(name, busy)| {
            let idle = idle.get(name).copied().unwrap_or_default();
            (name.clone(), each(*busy, idle))
        });
        Self {
            work: work.to_owned(),
            instructions: each(all(busy), all(idle)),
            functions: functions.filter(|(_, count)| *count > 0).collect(),
        }
    }

    /// What is recorded of it.
    fn without_small_functions(mut self) -> Self {
        let least = self.instructions / SHARE_MIN;
        self.functions.retain(|_, count| *count >= least);
        self
    }
}

/// The file with the figures that later runs are compared with.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Recorded {
    /// What else the counts depend on, see [`super::conditions`].
    pub conditions: String,
    /// Growth above which a run fails, in percent.
    pub growth_percent_max: u64,
    /// The figures.
    pub works: Vec<Work>,
}

/// A kind of work that needs too many instructions more.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Grown {
    /// Its name.
    pub work: String,
    /// Instructions as recorded, and now.
    pub instructions: (u64, u64),
    /// The functions that grew, with the same; what grew most comes first.
    pub functions: Vec<(String, (u64, u64))>,
}

impl fmt::Display for Grown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (before, now) = self.instructions;
        write!(f, "{} takes {now} instructions instead of {before}", self.work)?;
        match self.functions.first() {
            Some((function, (before, now))) => write!(f, ", most of all {function}: {now} instead of {before}"),
            None => Ok(()),
        }
    }
}

impl Recorded {
    /// These figures, with the limit of the earlier file.
    pub fn new(conditions: String, works: Vec<Work>, earlier: Option<&Self>) -> Self {
        Self {
            conditions,
            growth_percent_max: earlier.map_or(GROWTH_PERCENT_MAX, |earlier| earlier.growth_percent_max),
            works: works.into_iter().map(Work::without_small_functions).collect(),
        }
    }

    /// The recorded figures of a kind of work.
    fn of(&self, work: &Work) -> Option<&Work> {
        self.works.iter().find(|recorded| recorded.work == work.work)
    }

    /// The kinds of work that need too many instructions more.
    pub fn grown(&self, works: &[Work]) -> Vec<Grown> {
        let grown = works.iter().filter_map(|now| {
            let before = self.of(now)?;
            let most = before.instructions * (100 + self.growth_percent_max) / 100;
            (now.instructions > most).then(|| Grown {
                work: now.work.clone(),
                instructions: (before.instructions, now.instructions),
                functions: grown_functions(before, now),
            })
        });
        grown.collect()
    }
}

fn grown_functions(before: &Work, now: &Work) -> Vec<(String, (u64, u64))> {
    let all = now.functions.iter().map(|(name, count)| {
        let before = before.functions.get(name).copied().unwrap_or_default();
        (name.clone(), (before, *count))
    });
    let mut grown: Vec<(String, (u64, u64))> = all.filter(|(_, (before, now))| now > before).collect();
    grown.sort_by_key(|(_, (before, now))| std::cmp::Reverse(now - before));
    grown.truncate(NAMED_MAX);
    grown
}

/// The recorded figures, if counts under these conditions can be compared with them.
///
/// # Errors
/// They cannot; the text says why, and what to do.
pub fn comparable(recorded: Option<Recorded>, conditions: &str) -> Result<Recorded, String> {
    let record = "`cargo xtask bench instructions --record` writes new ones";
    match recorded {
        Some(recorded) if recorded.conditions == conditions => Ok(recorded),
        Some(recorded) => Err(format!(
            "the recorded figures are of {}, and this is {conditions}; {record}",
            recorded.conditions
        )),
        None => Err(format!("there are no recorded figures; {record}")),
    }
}

/// The figures for people, beside the recorded ones.
pub fn compare(works: &[Work], recorded: Option<&Recorded>) -> Table {
    let mut table = table(["work", "instructions", "recorded", ""], 1..4);
    for work in works {
        let before = recorded.and_then(|recorded| recorded.of(work));
        let (before, ratio) = match before {
            Some(before) => (
                before.instructions.to_string(),
                times(work.instructions as f64 / before.instructions as f64),
            ),
            None => (String::new(), String::new()),
        };
        table.add_row([work.work.clone(), work.instructions.to_string(), before, ratio]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(functions: &[(&str, u64)]) -> BTreeMap<String, u64> {
        functions
            .iter()
            .map(|(name, count)| ((*name).to_owned(), *count))
            .collect()
    }

    fn work(functions: &[(&str, u64)]) -> Work {
        Work::new("put", &BTreeMap::new(), &counts(functions), 1)
    }

    fn recorded(works: Vec<Work>, earlier: Option<&Recorded>) -> Recorded {
        Recorded::new("rustc 1".to_owned(), works, earlier)
    }

    #[test]
    fn figures_of_another_compiler_are_not_compared() {
        let figures = recorded(vec![work(&[("step", 100)])], None);
        assert_eq!(comparable(Some(figures.clone()), "rustc 1"), Ok(figures.clone()));
        let other = comparable(Some(figures), "rustc 2").unwrap_err();
        assert!(other.contains("of rustc 1, and this is rustc 2"), "{other}");
        let missing = comparable(None, "rustc 1").unwrap_err();
        assert!(missing.contains("--record"), "{missing}");
    }

    #[test]
    fn what_a_run_takes_without_work_does_not_count() {
        let idle = counts(&[("start", 5_000), ("step", 100)]);
        let busy = counts(&[("start", 5_000), ("step", 1_100), ("apply", 30)]);
        let work = Work::new("put", &idle, &busy, 10);
        assert_eq!(work.instructions, 103);
        assert_eq!(work.functions, counts(&[("apply", 3), ("step", 100)]));
    }

    #[test]
    fn work_above_the_limit_is_named_with_the_functions_that_grew_most() {
        let recorded = recorded(vec![work(&[("apply", 4_000), ("copy", 1), ("step", 6_000)])], None);
        assert!(
            !recorded.works[0].functions.contains_key("copy"),
            "too small to be recorded"
        );
        let at_the_limit = work(&[("apply", 4_000), ("copy", 1), ("step", 6_500)]);
        assert!(recorded.grown(&[at_the_limit]).is_empty());
        let above = work(&[("apply", 3_900), ("copy", 300), ("step", 6_400)]);
        let expected = Grown {
            work: "put".to_owned(),
            instructions: (10_001, 10_600),
            functions: vec![("step".to_owned(), (6_000, 6_400)), ("copy".to_owned(), (0, 300))],
        };
        assert_eq!(
            expected.to_string(),
            "put takes 10600 instructions instead of 10001, most of all step: 6400 instead of 6000"
        );
        assert_eq!(recorded.grown(&[above]), [expected]);
    }

    #[test]
    fn the_limit_of_the_file_stays_and_new_work_has_none() {
        let earlier = Recorded {
            growth_percent_max: 50,
            ..recorded(Vec::new(), None)
        };
        let recorded = recorded(vec![work(&[("step", 100)])], Some(&earlier));
        assert_eq!(recorded.growth_percent_max, 50);
        assert!(earlier.grown(&recorded.works).is_empty());
        assert!(recorded.grown(&[work(&[("step", 150)])]).is_empty());
        assert_eq!(recorded.grown(&[work(&[("step", 152)])]).len(), 1);
    }
}
