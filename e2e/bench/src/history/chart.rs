//! Draws the figures of all releases as lines. Pure.

use std::collections::BTreeSet;
use std::fmt::Write;

use super::super::picture::{begin, end, escape, short};
use super::super::plan::Kind;
use super::{Ratios, Release};

/// Start and width of the lines, and start of their names.
const LEFT: f64 = 30.0;
const WIDTH: f64 = 540.0;
const NAMES: f64 = 600.0;
const HEAD: f64 = 44.0;
/// Height of a panel's title, of its lines, and of a panel with the gap below it.
const TITLE: f64 = 26.0;
const LINES: f64 = 110.0;
const PANEL: f64 = TITLE + LINES + 20.0;
/// Height of a name.
const NAME: f64 = 20.0;
/// Readable on white and on black.
const COLOURS: [&str; 4] = ["#2f7de1", "#d9822b", "#3a9d5d", "#a06bd0"];
/// Most releases that are named below the lines: more texts would overlap.
const NAMED_MAX: usize = 7;

/// Lines with one scale.
struct Panel {
    title: &'static str,
    lines: Vec<Line>,
}

/// A value for each release that has it.
struct Line {
    name: String,
    values: Vec<Option<f64>>,
}

/// The picture as SVG.
pub fn svg(releases: &[Release]) -> String {
    let mut panels = panels(releases);
    panels.retain(|panel| !panel.lines.is_empty());
    let bottom = HEAD + PANEL * panels.len() as f64;
    let mut out = begin(
        bottom + 70.0,
        "Figures of Althing's releases",
        "Figures of Althing's releases",
    );
    for (at, panel) in panels.iter().enumerate() {
        draw(&mut out, panel, HEAD + PANEL * at as f64);
    }
    // The newest release always has its name.
    let step = releases.len().div_ceil(NAMED_MAX).max(1);
    for (at, release) in releases.iter().enumerate().rev().step_by(step) {
        let _ = writeln!(
            out,
            r#"<text x="{x:.1}" y="{bottom}" text-anchor="middle">{version}</text><text x="{x:.1}" y="{date_at}" font-size="11" opacity="0.75" text-anchor="middle">{date}</text>"#,
            x = place(at, releases.len()),
            date_at = bottom + 15.0,
            version = escape(&release.version),
            date = escape(&release.date),
        );
    }
    let notes = [
        "Dashed: as etcd, or as the first release. Comparisons with etcd vary by a fifth from run to run.".to_owned(),
        "Instructions hardly vary, but change with the compiler too.".to_owned(),
    ];
    end(&mut out, bottom + 40.0, &notes);
    out
}

/// Where a release is from left to right.
fn place(release: usize, releases: usize) -> f64 {
    LEFT + WIDTH * (release as f64 + 0.5) / releases as f64
}

fn panels(releases: &[Release]) -> Vec<Panel> {
    vec![
        Panel {
            title: "Requests a second of many clients, divided by etcd's: more is better",
            lines: compared(releases, false, |ratios| ratios.throughput_ratio),
        },
        Panel {
            title: "Median latency of one client, divided by etcd's: less is better",
            lines: compared(releases, true, |ratios| ratios.p50_ratio),
        },
        Panel {
            title: "Instructions of fixed work, divided by those of the first release: less is better",
            lines: instructions(releases),
        },
    ]
}

/// The cases that the design has goals for, with one client or with many.
fn compared(releases: &[Release], with_one_client: bool, ratio: fn(&Ratios) -> Option<f64>) -> Vec<Line> {
    let kinds = Kind::ALL.into_iter().filter(|kind| kind.has_goals());
    let lines = kinds.map(|kind| {
        let is_it = |ratios: &&Ratios| ratios.case == kind.name() && (ratios.clients == 1) == with_one_client;
        let value = |release: &Release| release.etcd.iter().find(is_it).and_then(ratio);
        Line {
            name: kind.name().to_owned(),
            values: releases.iter().map(value).collect(),
        }
    });
    lines.filter(|line| line.values.iter().any(Option::is_some)).collect()
}

fn instructions(releases: &[Release]) -> Vec<Line> {
    let works: BTreeSet<&String> = releases
        .iter()
        .flat_map(|release| release.instructions.keys())
        .collect();
    let line = |work: &String| {
        let counts = releases.iter().map(|release| release.instructions.get(work));
        let first = counts.clone().flatten().next();
        let value = |count: Option<&u64>| Some(*count? as f64 / *first? as f64);
        Line {
            name: work.clone(),
            values: counts.map(value).collect(),
        }
    };
    works.into_iter().map(line).collect()
}

fn draw(out: &mut String, panel: &Panel, top: f64) {
    let values = panel.lines.iter().flat_map(|line| line.values.iter().flatten());
    let highest = values.copied().fold(1.0, f64::max);
    let height = |value: f64| top + TITLE + LINES * (1.0 - value / highest);
    let _ = writeln!(
        out,
        r#"<text x="16" y="{title_at}" font-weight="600">{title}</text>
<path d="M{LEFT} {one:.1}h{WIDTH}" stroke="currentColor" stroke-dasharray="4 4" opacity="0.5"/><text x="16" y="{one_at:.1}" font-size="11" opacity="0.75">1</text>"#,
        title_at = top + 13.0,
        title = escape(panel.title),
        one = height(1.0),
        one_at = height(1.0) + 4.0,
    );
    for (at, (line, colour)) in panel.lines.iter().zip(COLOURS.into_iter().cycle()).enumerate() {
        let found = line.values.iter().enumerate();
        let found: Vec<(usize, f64)> = found
            .filter_map(|(release, value)| Some((release, (*value)?)))
            .collect();
        let points = found.iter().map(|(release, value)| {
            let (x, y) = (place(*release, line.values.len()), height(*value));
            format!("{x:.1},{y:.1}")
        });
        let points: Vec<String> = points.collect();
        let _ = writeln!(
            out,
            r#"<polyline points="{}" fill="none" stroke="{colour}" stroke-width="2"/>"#,
            points.join(" ")
        );
        for (x, y) in points.iter().filter_map(|point| point.split_once(',')) {
            let _ = writeln!(out, r#"<circle cx="{x}" cy="{y}" r="3.5" fill="{colour}"/>"#);
        }
        let name_at = top + TITLE + NAME * at as f64 + 12.0;
        let _ = writeln!(
            out,
            r#"<circle cx="{NAMES}" cy="{dot_at}" r="5" fill="{colour}"/><text x="{text_at}" y="{name_at}">{name} <tspan opacity="0.75">{last}</tspan></text>"#,
            dot_at = name_at - 4.0,
            text_at = NAMES + 12.0,
            name = escape(&line.name),
            last = found.last().map_or_else(String::new, |(_, value)| short(*value)),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::release;
    use super::*;

    #[test]
    fn a_line_leads_through_all_releases_and_the_highest_value_is_on_top() {
        let picture = svg(&[release("0.1.0", 2.0, 100), release("0.2.0", 4.0, 50)]);
        // The top of the lines is at 70, and their bottom at 180.
        assert!(picture.contains(r#"points="165.0,125.0 435.0,70.0""#), "{picture}");
        // Instructions: the first panel below, because one client was not measured.
        assert!(picture.contains(r#"points="165.0,226.0 435.0,281.0""#), "{picture}");
        assert!(!picture.contains("one client"), "{picture}");
        assert!(picture.contains(">0.1.0<") && picture.contains(r#"put <tspan opacity="0.75">4.00<"#));
    }

    #[test]
    fn of_many_releases_some_are_named_and_the_newest_is_one_of_them() {
        let releases: Vec<Release> = (0..30)
            .map(|minor| release(&format!("0.{minor}.0"), 2.0, 100))
            .collect();
        let picture = svg(&releases);
        assert!(
            picture.contains(">0.29.0<") && !picture.contains(">0.28.0<"),
            "{picture}"
        );
        assert!(picture.matches(">2026-11-26<").count() <= NAMED_MAX, "{picture}");
    }
}
