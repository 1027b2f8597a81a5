//! Draws the comparison with etcd: two bars per case, and their ratio. Pure.

use super::bars::{self, Bar, HEAD, ROW};
use super::picture::{begin, end, short, thousands};
use super::report::{Figures, Line, Report, System};

/// The picture as SVG.
pub fn svg(report: &Report) -> String {
    let height = HEAD + ROW * report.lines.len() as f64 + 40.0;
    let setting = &report.setting;
    let mut out = begin(
        height,
        "Althing and etcd, requests a second",
        &format!(
            "Requests a second, {} members each, fsync on{}",
            setting.place.members,
            if setting.tls { ", TLS on" } else { "" }
        ),
    );
    let althing = match setting.shards {
        1 => setting.place.althing.to_owned(),
        shards => format!("{}, {shards} shards", setting.place.althing),
    };
    bars::legend(&mut out, &[(System::Etcd, setting.etcd), (System::Althing, &althing)]);
    let mut top = HEAD;
    for line in &report.lines {
        row(&mut out, line, top);
        top += ROW;
    }
    let note = format!(
        "{cores} cores shared by six members and the load generator; {fs}; {key} B keys, {value} B values; medians of {rounds} interleaved rounds. CPU: all members, for one request.",
        cores = setting.place.cores,
        fs = setting.place.filesystem,
        key = setting.key_bytes,
        value = setting.value_bytes,
        rounds = setting.rounds,
    );
    let beside = setting.beside.map(|kept| {
        format!(
            "Other clients keep {} watches and {} leases at both systems.",
            thousands(kept.watches as f64),
            thousands(kept.leases as f64)
        )
    });
    let notes: Vec<String> = std::iter::once(note).chain(beside).collect();
    end(&mut out, top + 20.0, &notes);
    out
}

/// One case. Each case has its own scale: the bars of a single client would be too short on the scale of a thousand
/// clients.
fn row(out: &mut String, line: &Line, top: f64) {
    let bar = |system, figures: &Figures| Bar {
        system,
        value: figures.requests_per_second,
        text: thousands(figures.requests_per_second),
        remark: format!(
            "p50 {} ms, {:.0} µs CPU",
            short(figures.p50_ms),
            figures.server_cpu_us_per_request
        ),
    };
    let clients = format!("{} client{}", line.clients, if line.clients == 1 { "" } else { "s" });
    let both = [bar(System::Etcd, &line.etcd), bar(System::Althing, &line.althing)];
    bars::row(out, top, [line.case, &clients], &both);
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::{CASE, sample, setting};
    use super::*;

    #[test]
    fn the_faster_bar_is_the_longest_and_the_other_is_to_scale() {
        let samples = [
            sample(System::Etcd, 10_000.0, 0.4),
            sample(System::Althing, 20_000.0, 0.2),
        ];
        let picture = svg(&Report::new(setting(), &[CASE], &samples));
        assert!(
            picture.contains(r#"width="370.0""#) && picture.contains(r#"width="185.0""#),
            "{picture}"
        );
        assert!(picture.contains("20 000") && picture.contains("2.0x"), "{picture}");
    }
}
