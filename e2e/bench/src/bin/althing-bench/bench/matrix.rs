//! The combinations in which `cargo xtask bench etcd` compares the systems.

use althing_bench::plan::{Kind, LARGE_VALUE_BYTES, VALUE_BYTES};
use althing_bench::report::{self, Line, Report, times};
use comfy_table::{Cell, Table};

/// Numbers of shards of the matrix.
const SHARDS: [u32; 2] = [1, 4];
/// Sizes of values of the matrix.
const VALUES: [usize; 2] = [VALUE_BYTES, LARGE_VALUE_BYTES];
/// Cases of the matrix, unless others are asked for: those that the design has goals for with both systems alike.
pub(super) const KINDS: [Kind; 2] = [Kind::Put, Kind::RangeLinearizable];

/// What differs between the runs.
#[derive(Clone, Copy)]
pub(super) struct Setup {
    pub(super) shards: u32,
    pub(super) value_bytes: usize,
    pub(super) tls: bool,
    pub(super) etcd_http_port: bool,
    pub(super) beside: bool,
}

impl Setup {
    /// All combinations of shards, sizes of values, and TLS.
    pub(super) fn all(beside: bool) -> Vec<Self> {
        let mut all = Vec::new();
        for tls in [false, true] {
            for shards in SHARDS {
                all.extend(VALUES.map(|value_bytes| Self {
                    shards,
                    value_bytes,
                    tls,
                    etcd_http_port: false,
                    beside,
                }));
            }
        }
        all
    }

    /// The name of the files with its figures. It says what is not as usual.
    pub(super) fn name(self) -> String {
        let mut name = "etcd".to_owned();
        if self.shards != 1 {
            name.push_str(&format!("-{}-shards", self.shards));
        }
        if self.value_bytes != VALUE_BYTES {
            name.push_str(&format!("-{}-bytes", self.value_bytes));
        }
        if self.beside {
            name.push_str("-beside");
        }
        if self.tls {
            name.push_str("-tls");
        }
        if self.etcd_http_port {
            name.push_str("-http-port");
        }
        name
    }
}

/// Althing's figures divided by etcd's, with a row for each case of each run.
pub(super) fn table(reports: &[Report]) -> Table {
    let header = [
        "TLS",
        "shards",
        "value bytes",
        "case",
        "clients",
        "etcd requests/s",
        "Althing",
        "ratio",
        "p50",
        "p99",
        "server CPU per request",
        "memory",
    ];
    let mut table = report::table(header, 1..12);
    for report in reports {
        let setting = &report.setting;
        for line in &report.lines {
            let cells = [
                if setting.tls { "on" } else { "off" }.to_owned(),
                setting.shards.to_string(),
                setting.value_bytes.to_string(),
                line.case.to_owned(),
                line.clients.to_string(),
                format!("{:.0}", line.etcd.requests_per_second),
                format!("{:.0}", line.althing.requests_per_second),
                times(line.throughput_ratio),
                times(line.p50_ratio),
                times(line.althing.p99_ms / line.etcd.p99_ms),
                times(line.cpu_ratio),
                times(memory_ratio(line)),
            ];
            table.add_row(cells.map(Cell::new));
        }
    }
    table
}

/// Resident memory of all our members after a case, divided by that of etcd's.
fn memory_ratio(line: &Line) -> f64 {
    let all = |members: &[f64]| members.iter().sum::<f64>();
    all(&line.althing.rss_mib) / all(&line.etcd.rss_mib)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_combination_has_files_of_its_own_and_the_usual_one_keeps_its_name() {
        let all = Setup::all(false).into_iter().chain(Setup::all(true));
        let names: Vec<String> = all.map(Setup::name).collect();
        assert_eq!(names.len(), 16);
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
        assert_eq!(names[0], "etcd");
        assert_eq!(names[15], "etcd-4-shards-16384-bytes-beside-tls");
    }
}
