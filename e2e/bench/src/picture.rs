//! Common parts of the reports' SVG pictures: beginning, end, numbers and texts. Pure.

use std::fmt::Write;

/// Width of every picture, so that they look alike below each other.
pub(super) const WIDTH: f64 = 860.0;
/// Line height of the notes.
const NOTE: f64 = 16.0;

/// The beginning of a picture with its heading, in colours for light and dark pages.
pub(super) fn begin(height: f64, title: &str, heading: &str) -> String {
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="system-ui, sans-serif" font-size="13" fill="currentColor">
<style>svg {{ color: #222; background: #fff }} @media (prefers-color-scheme: dark) {{ svg {{ color: #ddd; background: #111 }} }}</style>
<title>{title}</title>
<text x="16" y="26" font-size="17" font-weight="600">{heading}</text>
"#,
        title = escape(title),
        heading = escape(heading),
    )
}

/// The name of the row that begins at `top`, with a remark in small letters below it.
pub(super) fn label(out: &mut String, top: f64, name: &str, remark: &str) {
    let _ = writeln!(
        out,
        r#"<text x="16" y="{y}" font-weight="600">{name}</text><text x="16" y="{below}" font-size="11" opacity="0.75">{remark}</text>"#,
        y = top + 15.0,
        below = top + 31.0,
        name = escape(name),
        remark = escape(remark),
    );
}

/// The end of a picture: notes on how the figures were measured. The first line is at `top`.
pub(super) fn end(out: &mut String, top: f64, notes: &[String]) {
    for (at, note) in notes.iter().enumerate() {
        let _ = writeln!(
            out,
            r#"<text x="16" y="{y}" font-size="11" opacity="0.75">{note}</text>"#,
            y = top + NOTE * at as f64,
            note = escape(note),
        );
    }
    out.push_str("</svg>\n");
}

/// Groups digits by thousands: `12345.6` becomes `12 346`.
pub(super) fn thousands(value: f64) -> String {
    let digits = format!("{value:.0}");
    let mut out = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(' ');
        }
        out.push(digit);
    }
    out
}

/// Formats a value with about three significant digits.
pub(super) fn short(value: f64) -> String {
    if value >= 100.0 {
        format!("{value:.0}")
    } else if value >= 10.0 {
        format!("{value:.1}")
    } else {
        format!("{value:.2}")
    }
}

pub(super) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_short_and_texts_are_escaped() {
        assert_eq!([thousands(999.4), thousands(1_234_567.0)], ["999", "1 234 567"]);
        assert_eq!([short(123.4), short(12.34), short(1.234)], ["123", "12.3", "1.23"]);
        assert_eq!(escape("a<b&c"), "a&lt;b&amp;c");
    }
}
