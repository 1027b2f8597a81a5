//! The parts of a picture that has a bar for etcd and one for Althing in each row. Pure.

use std::fmt::Write;

use super::picture::{WIDTH, escape, label};
use super::report::System;

/// Top of the first row.
pub(super) const HEAD: f64 = 64.0;
/// Height of a row.
pub(super) const ROW: f64 = 58.0;
/// Start and maximum length of the bars.
const LEFT: f64 = 190.0;
const BAR_MAX: f64 = 370.0;
const BAR: f64 = 19.0;

/// The colours also differ in brightness, and are readable on white and on black.
fn colour(system: System) -> &'static str {
    match system {
        System::Etcd => "#8a94a6",
        System::Althing => "#2f7de1",
    }
}

/// Says which colour each system has. A system comes with its version.
pub(super) fn legend(out: &mut String, systems: &[(System, &str)]) {
    for (at, (system, version)) in systems.iter().enumerate() {
        let x = LEFT + 110.0 * at as f64;
        let _ = writeln!(
            out,
            r#"<rect x="{x}" y="38" width="12" height="12" fill="{colour}"/><text x="{text}" y="48">{name} {version}</text>"#,
            colour = colour(*system),
            text = x + 18.0,
            name = system.name(),
            version = escape(version),
        );
    }
}

/// One system's figure in a row.
pub(super) struct Bar {
    pub(super) system: System,
    pub(super) value: f64,
    /// The value for the reader.
    pub(super) text: String,
    /// Follows it in small letters.
    pub(super) remark: String,
}

/// A row with a scale of its own. With two bars, the second one's value divided by the first one's is at its end.
pub(super) fn row(out: &mut String, top: f64, [name, remark]: [&str; 2], bars: &[Bar]) {
    label(out, top, name, remark);
    let longest = bars.iter().map(|bar| bar.value).fold(f64::MIN_POSITIVE, f64::max);
    for (number, bar) in bars.iter().enumerate() {
        let (at, length) = (top + (BAR + 2.0) * number as f64, BAR_MAX * bar.value / longest);
        let _ = writeln!(
            out,
            r#"<rect x="{LEFT}" y="{at:.1}" width="{length:.1}" height="{BAR}" rx="2" fill="{colour}"/><text x="{x:.1}" y="{y:.1}">{text} <tspan font-size="11" opacity="0.75">{remark}</tspan></text>"#,
            colour = colour(bar.system),
            x = LEFT + length + 6.0,
            y = at + 14.0,
            text = escape(&bar.text),
            remark = escape(&bar.remark),
        );
    }
    if let [first, second] = bars {
        let ratio = second.value / first.value;
        let decimals = if ratio < 0.1 { 2 } else { 1 };
        let _ = writeln!(
            out,
            r#"<text x="{x}" y="{y}" font-weight="600" text-anchor="end">{ratio:.decimals$}x</text>"#,
            x = WIDTH - 12.0,
            y = top + 26.0,
        );
    }
}
