//! `althing why --since`: what is unusual at the members, the most likely cause of trouble first.
//!
//! Members keep their own measurements, so it needs no Prometheus. `althing-insight` compares; this module asks and prints.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use althing_crds::RaftCluster;
use althing_insight::{Evidence, Finding, MemberEvent, Report, Silence, Span, Told, Windows, Witness, explain};
use futures::future::join_all;
use kube::ResourceExt;
use serde_json::json;

use super::args::Unusual;
use super::duration;
use super::members::{Member, Members, Purpose, Where, promptly};
use crate::args::Output;
use crate::error::Error;
use crate::show::{paint, print};
use crate::view::objects::rendered;
use crate::view::paint::{Paint, Tone};

/// The most findings, values and events that a table shows of each; `-o wide` shows all.
const FINDINGS_MAX: usize = 5;
const VALUES_MAX: usize = 3;
const EVENTS_MAX: usize = 12;

fn wall_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

async fn ask(member: &Member, windows: &Windows) -> Witness {
    let [now, before] = windows.queries();
    let told = async {
        let before = promptly(member.admin.history(&before)).await?;
        let asked = wall_millis();
        let now = promptly(member.admin.history(&now)).await?;
        Ok::<_, String>(Told::new(now, before, asked..=wall_millis()))
    };
    let (told, status) = tokio::join!(told, promptly(member.admin.status()));
    Witness {
        name: member.name.clone(),
        told: told.map_err(|reason| Silence {
            reason,
            is_lost: status.is_err(),
        }),
    }
}

/// A member that cannot be asked.
fn lost(name: &str, reason: &str) -> Witness {
    Witness {
        name: name.to_owned(),
        told: Err(Silence {
            reason: reason.to_owned(),
            is_lost: true,
        }),
    }
}

/// The time of a window, as a part of a sentence.
fn time(span: &Span) -> String {
    match span.until_seconds {
        0 => format!("the last {}", duration(span.since_seconds)),
        until => format!("{} to {} ago", duration(span.since_seconds), duration(until)),
    }
}

fn evidence_line(evidence: &Evidence) -> String {
    let lasted = evidence.began_seconds_ago.saturating_sub(evidence.ended_seconds_ago);
    format!(
        "{}  {}, {} ago for {}",
        evidence.member,
        evidence.text,
        duration(evidence.began_seconds_ago),
        duration(lasted)
    )
}

fn event_line(MemberEvent { member, event }: &MemberEvent) -> String {
    let ago = duration(event.seconds_ago);
    format!("{member}  {ago} ago: {}", event.text)
}

/// Writes lines below a heading, at most so many.
fn list(text: &mut String, paint: Paint, lines: impl ExactSizeIterator<Item = String>, max: usize) {
    let more = lines.len().saturating_sub(max);
    for line in lines.take(max) {
        *text += &format!("   {line}\n");
    }
    if more > 0 {
        let line = format!("   {more} more; -o wide shows all");
        *text += &(paint.text(Tone::Dim, &line) + "\n");
    }
}

fn finding_text(paint: Paint, number: usize, finding: &Finding, cluster: &str, wide: bool) -> String {
    let max = |max: usize| if wide { usize::MAX } else { max };
    let title = format!("{number}. {}", finding.title);
    let mut text = paint.text(Tone::Strong, &title) + "\n";
    list(
        &mut text,
        paint,
        finding.evidence.iter().map(evidence_line),
        max(VALUES_MAX),
    );
    list(&mut text, paint, finding.events.iter().map(event_line), max(VALUES_MAX));
    text += &format!("   next: {}\n", finding.next.replace("NAME", cluster));
    text
}

/// The report for people. Pure.
fn table(paint: Paint, cluster: &str, report: &Report, told: &[String], wide: bool) -> String {
    let Windows { now, before, .. } = &report.windows;
    let compared = format!("{cluster}: {} against {}", time(now), time(before));
    let mut text = paint.text(Tone::Dim, &compared) + "\n";
    let max = |max: usize| if wide { usize::MAX } else { max };
    if report.members == 0 {
        text += "no member remembers enough to compare it with the time before\n";
    } else if report.findings.is_empty() {
        text += "nothing unusual\n";
    }
    for (number, finding) in report.findings.iter().enumerate().take(max(FINDINGS_MAX)) {
        text += &finding_text(paint, number + 1, finding, cluster, wide);
    }
    if !report.effects.is_empty() {
        text += "also changed\n";
        let effects = report.effects.iter().map(evidence_line);
        list(&mut text, paint, effects, max(VALUES_MAX));
    }
    let shown = |event: &&MemberEvent| report.findings.iter().any(|finding| finding.events.contains(event));
    let others: Vec<&MemberEvent> = report.events.iter().rev().filter(|event| !shown(event)).collect();
    if !others.is_empty() {
        text += "also happened, the newest first\n";
        list(&mut text, paint, others.into_iter().map(event_line), max(VALUES_MAX));
    }
    if !told.is_empty() {
        text += "what happens to the cluster now\n";
        // The newest lines are the last.
        let newest = told.len().saturating_sub(max(EVENTS_MAX));
        for line in &told[newest..] {
            text += &format!("   {line}\n");
        }
    }
    for gap in &report.gaps {
        text += &(paint.text(Tone::Warn, &format!("note: {gap}")) + "\n");
    }
    text
}

pub(super) async fn run(
    since: Duration,
    args: &Unusual,
    place: Where<'_>,
    cluster: &RaftCluster,
    told: Vec<String>,
) -> Result<(), Error> {
    let windows = Windows::new(since, args.until.unwrap_or_default(), args.before).map_err(|error| {
        Error::Maintenance(format!(
            "{error}\n  choose other times for --since, --until or --before"
        ))
    })?;
    let members = Members::find(place, cluster, Purpose::Read).await?;
    let asked = members.reached.iter().map(|member| ask(member, &windows));
    let mut witnesses = join_all(asked).await;
    witnesses.extend(members.missing.iter().map(|(name, why)| lost(name, why)));
    // A member without a pod is not among them. A member without a role has not joined yet.
    let declared = cluster.status.iter().flat_map(|status| &status.members);
    for member in declared.filter(|member| member.role != "None") {
        if !witnesses.iter().any(|witness| witness.name == member.name) {
            witnesses.push(lost(&member.name, "it has no pod"));
        }
    }
    witnesses.sort_by(|one, other| one.name.cmp(&other.name));
    let report = explain(&windows, &witnesses);
    let output = args.output.unwrap_or(Output::Table);
    let text = match output {
        Output::Table | Output::Wide => {
            let wide = output == Output::Wide;
            table(paint(), &cluster.name_any(), &report, &told, wide)
        }
        Output::Json | Output::Yaml => {
            let value = json!({ "cluster": cluster.name_any(), "report": report, "activity": told });
            rendered(output, &value).map_err(Error::Supervisor)?
        }
    };
    print(&text)
}

#[cfg(test)]
mod tests {
    use althing_admin::history::{EventKind, HistoryEvent};
    use althing_insight::Cause;

    use super::*;

    fn report(findings: Vec<Finding>) -> Report {
        Report {
            windows: Windows::new(Duration::from_secs(900), Duration::ZERO, None).unwrap(),
            members: 3,
            findings,
            effects: Vec::new(),
            events: Vec::new(),
            gaps: Vec::new(),
        }
    }

    #[test]
    fn a_quiet_window_is_told_so() {
        let text = table(Paint::Mono, "orders", &report(Vec::new()), &[], false);
        assert_eq!(text, "orders: the last 15m against 75m to 15m ago\nnothing unusual\n");
    }

    #[test]
    fn events_are_told_also_if_nothing_is_unusual() {
        let compacted = |seconds_ago| MemberEvent {
            member: "orders-0".to_owned(),
            event: HistoryEvent {
                seconds_ago,
                ..HistoryEvent::new(EventKind::Compacted, "1", "compacted shard 1")
            },
        };
        let report = Report {
            events: vec![compacted(1200), compacted(900)],
            ..report(Vec::new())
        };
        let text = table(Paint::Mono, "orders", &report, &[], false);
        let expected = "also happened, the newest first\n   orders-0  15m ago: compacted shard 1\n   orders-0  20m ago";
        assert!(text.contains(expected), "{text}");
    }

    #[test]
    fn a_finding_has_its_numbers_its_events_and_the_next_step() {
        let evidence = Evidence {
            member: "orders-1".to_owned(),
            series: "syncSeconds",
            before: 0.001,
            now: 0.2,
            deviation: 100.0,
            began_seconds_ago: 660,
            ended_seconds_ago: 600,
            text: "sync of the write-ahead log: 1 ms before, 200 ms now".to_owned(),
        };
        let event = MemberEvent {
            member: "orders-1".to_owned(),
            event: HistoryEvent {
                seconds_ago: 650,
                ..HistoryEvent::new(EventKind::SlowSync, "", "a sync of the log took 1.2 s")
            },
        };
        let finding = Finding {
            cause: Cause::SlowDisk,
            title: "orders-1 has a slow disk".to_owned(),
            score: 97,
            evidence: vec![evidence; 5],
            events: vec![event],
            next: "`althing top NAME`",
        };
        let told = ["the operator waits".to_owned()];
        let report = report(vec![finding]);
        let text = table(Paint::Mono, "orders", &report, &told, false);
        for line in [
            "1. orders-1 has a slow disk",
            "   orders-1  sync of the write-ahead log: 1 ms before, 200 ms now, 11m ago for 60s",
            "   2 more; -o wide shows all",
            "   orders-1  10m ago: a sync of the log took 1.2 s",
            "   next: `althing top orders`",
            "   the operator waits",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
        let wide = table(Paint::Mono, "orders", &report, &told, true);
        assert!(!wide.contains("more; -o wide"), "{wide}");
    }
}
