//! Draws throughput over members, in one panel for each workload. Pure.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::report::{ScaleLine, ScaleReport};
use crate::picture::{WIDTH, begin, end};
use crate::report::System;

const TOP: f64 = 80.0;
const BOTTOM: f64 = 280.0;
/// Room at both sides of a panel, for labels.
const MARGIN: f64 = 62.0;

/// The picture as SVG.
pub fn svg(report: &ScaleReport) -> String {
    let heading = "Throughput by members, relative to the first cluster";
    let mut out = begin(BOTTOM + 70.0, heading, heading);
    let panels: Vec<&[ScaleLine]> = report
        .lines
        .chunk_by(|one, other| one.workload == other.workload)
        .collect();
    let highest = report.lines.iter().map(|line| line.ratio).fold(1.0, f64::max);
    let width = WIDTH / panels.len() as f64;
    for (at, lines) in panels.into_iter().enumerate() {
        panel(
            &mut out,
            lines,
            at as f64 * width + MARGIN,
            width - 2.0 * MARGIN,
            highest,
        );
    }
    let setting = &report.setting;
    let quota = setting.cores_per_member.map_or("no CPU quota".to_owned(), |cores| {
        format!("{cores} cores for each member")
    });
    let notes = [
        "Blue: Althing with three replicas; shards in parentheses. Grey: etcd. Lines join the clusters with the fewest shards.".to_owned(),
        format!("One machine with {} cores; {quota}; medians of {} rounds.", setting.place.cores, setting.rounds),
    ];
    end(&mut out, BOTTOM + 42.0, &notes);
    out
}

fn panel(out: &mut String, lines: &[ScaleLine], left: f64, width: f64, highest: f64) {
    let members = || lines.iter().map(|line| line.members);
    let (fewest, most) = (members().min().unwrap_or_default(), members().max().unwrap_or_default());
    let x = |members: usize| left + width * (members - fewest) as f64 / (most - fewest).max(1) as f64;
    let y = |line: &ScaleLine| BOTTOM - (BOTTOM - TOP) * line.ratio / highest;
    let _ = writeln!(
        out,
        r#"<text x="{:.0}" y="58" text-anchor="middle" font-weight="600">{}</text><path d="M{left:.0} {BOTTOM}h{width:.0}" stroke="currentColor"/>"#,
        left + width / 2.0,
        lines[0].workload.name(),
    );
    for members in [fewest, most] {
        let _ = writeln!(
            out,
            r#"<text x="{:.0}" y="{}" text-anchor="middle">{members}</text>"#,
            x(members),
            BOTTOM + 16.0
        );
    }
    for (system, colour) in [(System::Etcd, "#8a8f98"), (System::Althing, "#2f7de1")] {
        let mut curve = BTreeMap::<usize, &ScaleLine>::new();
        for line in lines.iter().filter(|line| line.system == system.name()) {
            if curve.get(&line.members).is_none_or(|other| line.shards < other.shards) {
                curve.insert(line.members, line);
            }
            let (anchor, offset) = if line.members == fewest {
                ("end", -6)
            } else {
                ("start", 6)
            };
            let shards = if system == System::Etcd {
                String::new()
            } else {
                format!(" ({})", line.shards)
            };
            let _ = writeln!(
                out,
                r#"<g fill="{colour}" transform="translate({:.0} {:.0})"><circle r="3"/><text x="{offset}" y="4" font-size="11" text-anchor="{anchor}">{:.2}{shards}</text></g>"#,
                x(line.members),
                y(line),
                line.ratio,
            );
        }
        let points: Vec<String> = curve
            .values()
            .map(|line| format!("{:.0},{:.0}", x(line.members), y(line)))
            .collect();
        let _ = writeln!(
            out,
            r#"<polyline points="{}" fill="none" stroke="{colour}" stroke-width="2"/>"#,
            points.join(" ")
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_curve_is_to_scale() {
        let picture = svg(&crate::scale::report::tests::report());
        assert!(picture.contains(r#"points="62,200 368,80""#), "{picture}");
    }
}
