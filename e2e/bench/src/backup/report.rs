//! The figures of backups and restores. Pure.

use comfy_table::Table;
use serde::Serialize;

use super::super::load::latency::Latency;
use super::super::report::{Place, list, table};

/// Where and how the figures were measured.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Where the members ran.
    #[serde(flatten)]
    pub place: Place,
    /// Size of all values in MiB.
    pub megabytes: usize,
    /// Number of keys.
    pub keys: usize,
    /// Size of a value in bytes.
    pub value_bytes: usize,
    /// Length of the measurement without a backup in seconds.
    pub seconds: f64,
}

/// A run of our command line.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Work {
    /// How long it took.
    pub seconds: f64,
    /// The most memory that it had at once, in MiB.
    pub rss_mib: f64,
}

/// Puts at full speed.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Writes {
    /// Puts per second.
    pub per_second: f64,
    /// Their latency.
    #[serde(flatten)]
    pub latency: Latency,
}

/// A backup, and a restore from it.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Line {
    /// Where the backup went.
    pub to: &'static str,
    /// Its size in MiB.
    pub size_mib: f64,
    /// Making it.
    pub backup: Work,
    /// Loading it into new members.
    pub restore: Work,
    /// Puts before the backup.
    pub puts_before: Writes,
    /// Puts during the backup.
    pub puts_meanwhile: Writes,
    /// Resident memory of each member before the backup, in MiB.
    pub rss_before_mib: Vec<f64>,
    /// The same after it.
    pub rss_after_mib: Vec<f64>,
    /// Number of keys that were compared after the restore. All were the same.
    pub compared: usize,
}

/// All figures.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Report {
    /// Where and how they were measured.
    pub setting: Setting,
    /// One line for each place that got a backup.
    pub lines: Vec<Line>,
}

impl Report {
    /// The figures for people.
    pub fn table(&self) -> Table {
        let header = [
            "to",
            "MiB",
            "backup s",
            "its RSS MiB",
            "restore s",
            "its RSS MiB",
            "puts/s before",
            "meanwhile",
            "p99 ms before",
            "meanwhile",
            "RSS MiB per member before",
            "after",
            "same keys",
        ];
        let mut table = table(header, 1..13);
        for line in &self.lines {
            table.add_row([
                line.to.to_owned(),
                format!("{:.0}", line.size_mib),
                format!("{:.1}", line.backup.seconds),
                format!("{:.0}", line.backup.rss_mib),
                format!("{:.1}", line.restore.seconds),
                format!("{:.0}", line.restore.rss_mib),
                format!("{:.0}", line.puts_before.per_second),
                format!("{:.0}", line.puts_meanwhile.per_second),
                format!("{:.1}", line.puts_before.latency.p99_ms),
                format!("{:.1}", line.puts_meanwhile.latency.p99_ms),
                list(&line.rss_before_mib, 0),
                list(&line.rss_after_mib, 0),
                line.compared.to_string(),
            ]);
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::report::tests::{place, rows};
    use super::*;

    #[test]
    fn a_line_has_the_figures_of_before_and_of_meanwhile() {
        let writes = |per_second, p99_ms| Writes {
            per_second,
            latency: Latency {
                p99_ms,
                ..Latency::default()
            },
        };
        let report = Report {
            setting: Setting {
                place: place(),
                megabytes: 1024,
                keys: 262_144,
                value_bytes: 4096,
                seconds: 10.0,
            },
            lines: vec![Line {
                to: "a folder",
                size_mib: 1040.0,
                backup: Work {
                    seconds: 12.0,
                    rss_mib: 60.0,
                },
                restore: Work {
                    seconds: 30.0,
                    rss_mib: 70.0,
                },
                puts_before: writes(9000.0, 12.0),
                puts_meanwhile: writes(6000.0, 20.0),
                rss_before_mib: vec![500.0, 400.0, 400.0],
                rss_after_mib: vec![600.0, 400.0, 400.0],
                compared: 262_144,
            }],
        };
        assert_eq!(
            rows(&report.table()),
            ["a folder|1040|12.0|60|30.0|70|9000|6000|12.0|20.0|500 400 400|600 400 400|262144"]
        );
    }
}
