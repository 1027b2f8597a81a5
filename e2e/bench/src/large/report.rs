//! The figures of members with much data, and the goals. Pure.

use comfy_table::Table;
use serde::Serialize;

use super::super::load::latency::Latency;
use super::super::report::{Goal, Place, System, list, table, times};
use super::latencies::{LITTLE_STEAL_PERCENT, Latencies, Phases};

/// Goal: seconds until a member with all data answers again.
const RESTART_SECONDS_MAX: f64 = 30.0;
/// Goal: how much longer puts may take while old history is deleted.
const SLOWER_MAX: f64 = 2.0;
/// The table shows p99 of a selection only if it has so many puts. Then ten of them are slower.
const SELECTED_MIN: usize = 1_000;

/// Where and how the figures were measured.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Where the members ran.
    #[serde(flatten)]
    pub place: Place,
    /// Number of keys. Each was written twice.
    pub keys: usize,
    /// Bytes of all values.
    pub bytes: u64,
    /// Size of a value in bytes.
    pub value_bytes: usize,
    /// Keys of a page of the list.
    pub page_keys: usize,
    /// Puts per second before and during the compaction.
    pub rate: u32,
    /// Length of the measurement before the compaction in seconds.
    pub seconds: f64,
    /// etcd's version.
    pub etcd: &'static str,
}

/// What the members use.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Used {
    /// Resident memory of each member in MiB.
    pub rss_mib: Vec<f64>,
    /// The part of it that is not mapped from files.
    pub anonymous_mib: Vec<f64>,
    /// Space of each member on the disk in MiB.
    pub disk_mib: Vec<f64>,
}

/// One system.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Line {
    /// Name of the system.
    pub system: &'static str,
    /// Time to write all keys twice, in seconds.
    pub write_seconds: f64,
    /// What the members use then.
    pub written: Used,
    /// Number of keys that were listed, with their values: fewer than all if that took too long.
    pub listed_keys: usize,
    /// Time for that in seconds.
    pub list_seconds: f64,
    /// Time for a page.
    pub page: Latency,
    /// Puts before, during and after the compaction.
    pub puts: Latencies,
    /// Time until the old half of the history was deleted, in seconds.
    pub compaction_seconds: f64,
    /// `false` if a member stopped deleting before that. The figures of the compaction mean little then.
    pub is_halved: bool,
    /// What the members use then.
    pub compacted: Used,
    /// Time from the start of a member that was killed until it answers linearizable requests, in seconds.
    pub restart_seconds: f64,
    /// The most resident memory that it had until then, in MiB.
    pub restart_rss_mib: f64,
}

impl Line {
    /// Memory of all members, with the data and without files.
    fn memory(&self) -> f64 {
        self.written.anonymous_mib.iter().sum()
    }
}

/// All figures.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Report {
    /// Where and how they were measured.
    pub setting: Setting,
    /// One line per system.
    pub lines: Vec<Line>,
    /// Althing's goals and whether they are reached.
    pub goals: Vec<Goal>,
}

impl Report {
    pub(super) fn new(setting: Setting, lines: Vec<Line>) -> Self {
        let of = |system: System| lines.iter().find(|line| line.system == system.name());
        let mut goals = Vec::new();
        if let Some(ours) = of(System::Althing) {
            goals.push(Goal {
                what: "a member answers again in under 30 s",
                reached: ours.restart_seconds < RESTART_SECONDS_MAX,
            });
            goals.push(Goal {
                what: "p99 of puts during the compaction is at most twice that without it",
                reached: ours.is_halved && ours.puts.all.slower() <= SLOWER_MAX,
            });
            goals.extend(of(System::Etcd).map(|etcd| Goal {
                what: "memory, without what is mapped from files, is at most etcd's",
                reached: ours.memory() <= etcd.memory(),
            }));
        }
        Self { setting, lines, goals }
    }

    /// The figures for people: a column for each system.
    pub fn table(&self) -> Table {
        let names = self.lines.iter().map(|line| line.system);
        let header: Vec<&str> = std::iter::once("").chain(names).collect();
        let columns = 1..header.len();
        let mut table = table(header, columns);
        let mut row = |name: &str, value: &dyn Fn(&Line) -> String| {
            let cells = std::iter::once(name.to_owned()).chain(self.lines.iter().map(value));
            table.add_row(cells.collect::<Vec<_>>());
        };
        row("writing all keys twice, s", &|line| {
            format!("{:.0}", line.write_seconds)
        });
        row("  RSS, MiB per member", &|line| list(&line.written.rss_mib, 0));
        row("  of it not from files", &|line| list(&line.written.anonymous_mib, 0));
        row("  disk, MiB per member", &|line| list(&line.written.disk_mib, 0));
        row("keys listed", &|line| line.listed_keys.to_string());
        row("  s", &|line| format!("{:.1}", line.list_seconds));
        row("  a page, p50 / p99 ms", &|line| {
            format!("{:.1} / {:.1}", line.page.p50_ms, line.page.p99_ms)
        });
        row("deleting half of the history, s", &|line| {
            let remark = if line.is_halved { "" } else { ", not all of it" };
            format!("{:.1}{remark}", line.compaction_seconds)
        });
        row("  p99 of puts before / during / after, ms", &|line| {
            p99(line.puts.all, 1)
        });
        row("    ratio to the lower one", &|line| ratio(line.puts.all, 1));
        row(
            &format!("  the same with under {LITTLE_STEAL_PERCENT} % of steal"),
            &|line| p99(line.puts.with_little_steal, SELECTED_MIN),
        );
        row("    ratio to the lower one", &|line| {
            ratio(line.puts.with_little_steal, SELECTED_MIN)
        });
        row("    percent of the puts", &|line| {
            let selected = line.puts.with_little_steal.in_order();
            let both = selected.into_iter().zip(line.puts.all.in_order());
            let shares = both.map(|(selected, all)| (100 * selected.count / all.count.max(1)).to_string());
            shares.collect::<Vec<_>>().join(" / ")
        });
        row("  RSS, MiB per member", &|line| list(&line.compacted.rss_mib, 0));
        row("  disk, MiB per member", &|line| list(&line.compacted.disk_mib, 0));
        row("restart of a killed member, s", &|line| {
            format!("{:.1}", line.restart_seconds)
        });
        row("  its largest RSS, MiB", &|line| format!("{:.0}", line.restart_rss_mib));
        table
    }
}

/// p99 of each phase that has so many puts.
fn p99(puts: Phases<Latency>, least: usize) -> String {
    let figure = |puts: Latency| {
        if puts.count < least {
            return "-".to_owned();
        }
        format!("{:.1}", puts.p99_ms)
    };
    puts.in_order().map(figure).join(" / ")
}

/// [`Phases::slower`], if all phases have so many puts.
fn ratio(puts: Phases<Latency>, least: usize) -> String {
    if puts.in_order().iter().any(|puts| puts.count < least) {
        return "too few puts".to_owned();
    }
    times(puts.slower())
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::super::report::tests::{place, rows};
    use super::*;

    pub(in super::super) fn line(system: System, memory: f64, p99_ms: f64, restart_seconds: f64) -> Line {
        let latency = |p99_ms| Latency {
            count: 10_000,
            p99_ms,
            ..Latency::default()
        };
        let puts = Phases {
            before: latency(2.0),
            meanwhile: latency(p99_ms),
            after: latency(2.0),
        };
        Line {
            system: system.name(),
            write_seconds: 100.0,
            written: Used {
                anonymous_mib: vec![memory; 3],
                ..Used::default()
            },
            listed_keys: 1_000_000,
            list_seconds: 9.0,
            page: latency(3.0),
            puts: Latencies {
                all: puts,
                with_little_steal: puts,
                minutes: Phases::default(),
            },
            compaction_seconds: 20.0,
            is_halved: true,
            compacted: Used::default(),
            restart_seconds,
            restart_rss_mib: 500.0,
        }
    }

    pub(in super::super) fn report(lines: Vec<Line>) -> Report {
        let setting = Setting {
            place: place(),
            keys: 1_000_000,
            bytes: 512 << 20,
            value_bytes: 536,
            page_keys: 3_692,
            rate: 500,
            seconds: 10.0,
            etcd: "3.7.3",
        };
        Report::new(setting, lines)
    }

    #[test]
    fn goals_are_for_althing_and_memory_is_compared_if_etcd_was_measured() {
        let etcd = line(System::Etcd, 200.0, 100.0, 100.0);
        let reached = |lines| {
            let report = report(lines);
            report.goals.iter().map(|goal| goal.reached).collect::<Vec<_>>()
        };
        assert_eq!(
            reached(vec![etcd.clone(), line(System::Althing, 199.0, 4.0, 29.0)]),
            [true; 3]
        );
        assert_eq!(
            reached(vec![etcd.clone(), line(System::Althing, 201.0, 4.1, 30.0)]),
            [false; 3]
        );
        assert_eq!(reached(vec![line(System::Althing, 900.0, 4.0, 29.0)]), [true; 2]);
        assert!(reached(vec![etcd]).is_empty());
    }

    #[test]
    fn only_all_puts_of_a_whole_compaction_reach_the_goal() {
        let good = line(System::Althing, 900.0, 4.0, 29.0);
        let (mut with_steal, mut stopped) = (good.clone(), good.clone());
        with_steal.puts.all.meanwhile.p99_ms = 30.0;
        stopped.is_halved = false;
        let reached = |line| report(vec![line]).goals[1].reached;
        assert_eq!([good, with_steal, stopped].map(reached), [true, false, false]);
    }

    #[test]
    fn the_table_says_how_many_puts_had_little_steal_and_hides_p99_of_too_few() {
        let mut ours = line(System::Althing, 1.0, 30.0, 7.0);
        ours.puts.with_little_steal.meanwhile.count = 999;
        let rows = rows(&report(vec![ours]).table());
        let from = rows.iter().position(|row| row.contains("p99 of puts")).unwrap();
        let expected = [
            "  p99 of puts before / during / after, ms|2.0 / 30.0 / 2.0",
            "    ratio to the lower one|15.00x",
            "  the same with under 1 % of steal|2.0 / - / 2.0",
            "    ratio to the lower one|too few puts",
            "    percent of the puts|100 / 9 / 100",
        ];
        assert_eq!(rows[from..from + 5], expected);
    }

    #[test]
    fn each_system_has_a_column() {
        let both = System::BOTH.map(|system| line(system, 1.0, 3.0, 7.0));
        let rows = rows(&report(both.into()).table());
        assert!(
            rows.contains(&"    ratio to the lower one|1.50x|1.50x".to_owned()),
            "{rows:?}"
        );
        assert!(rows.contains(&"restart of a killed member, s|7.0|7.0".to_owned()));
    }
}
