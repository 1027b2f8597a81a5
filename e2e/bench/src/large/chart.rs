//! Draws the figures of members with much data. Pure.

use super::super::bars::{self, Bar, HEAD, ROW};
use super::super::picture::{begin, end, short, thousands};
use super::super::report::System;
use super::report::{Line, Report};

/// A row's name, what it measures, its unit, and its figure.
type Row = (&'static str, &'static str, &'static str, fn(&Line) -> f64);

const ROWS: [Row; 7] = [
    ("writing", "all keys twice", "s", |line| line.write_seconds),
    ("listing", "a million keys", "s", |line| {
        line.list_seconds * 1e6 / line.listed_keys as f64
    }),
    ("compaction", "of half the history", "s", |line| line.compaction_seconds),
    ("puts meanwhile", "p99", "ms", |line| line.puts.all.meanwhile.p99_ms),
    ("restart", "of a killed member", "s", |line| line.restart_seconds),
    ("memory", "of a member, without files", "MiB", |line| {
        mean(&line.written.anonymous_mib)
    }),
    ("disk", "of a member", "MiB", |line| mean(&line.written.disk_mib)),
];

fn mean(members: &[f64]) -> f64 {
    members.iter().sum::<f64>() / members.len().max(1) as f64
}

/// The picture as SVG.
pub fn svg(report: &Report) -> String {
    let setting = &report.setting;
    let heading = format!(
        "{} keys with values of {} B: shorter is better",
        thousands(setting.keys as f64),
        setting.value_bytes
    );
    let height = HEAD + ROW * ROWS.len() as f64 + 40.0;
    let mut out = begin(height, "Members with much data", &heading);
    let of = |system: System| Some((system, report.lines.iter().find(|line| line.system == system.name())?));
    let lines: Vec<(System, &Line)> = System::BOTH.into_iter().filter_map(of).collect();
    let version = |&(system, _): &(System, &Line)| match system {
        System::Etcd => (system, setting.etcd),
        System::Althing => (system, setting.place.althing),
    };
    bars::legend(&mut out, &lines.iter().map(version).collect::<Vec<_>>());
    let mut top = HEAD;
    for (name, remark, unit, figure) in ROWS {
        let bar = |&(system, line): &(System, &Line)| Bar {
            system,
            value: figure(line),
            text: short(figure(line)),
            remark: unit.to_owned(),
        };
        let both: Vec<Bar> = lines.iter().map(bar).collect();
        bars::row(&mut out, top, [name, remark], &both);
        top += ROW;
    }
    let note = format!(
        "{} cores shared by {} members and the load generator; {}; one run, one system after the other.",
        setting.place.cores, setting.place.members, setting.place.filesystem
    );
    end(&mut out, top + 20.0, &[note]);
    out
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::{line, report};
    use super::*;

    #[test]
    fn a_small_ratio_is_not_drawn_as_zero() {
        let both = vec![
            line(System::Etcd, 1.0, 300.0, 7.0),
            line(System::Althing, 1.0, 12.0, 7.0),
        ];
        assert!(svg(&report(both)).contains(">0.04x<"));
    }

    #[test]
    fn a_ratio_is_drawn_only_if_etcd_was_measured() {
        let (etcd, ours) = (
            line(System::Etcd, 200.0, 3.0, 7.0),
            line(System::Althing, 100.0, 3.0, 7.0),
        );
        assert!(svg(&report(vec![etcd, ours.clone()])).contains("0.5x"));
        let alone = svg(&report(vec![ours]));
        assert!(!alone.contains("etcd") && !alone.contains("NaN"), "{alone}");
    }
}
