//! Ranks what is unusual in a window of time.

use crate::causes::{CAUSES, maintenance};
use crate::facts::{Facts, Member, strength};
use crate::report::{Cause, Evidence, Finding, Report, Silence, Witness};
use crate::windows::Windows;
use std::cmp::Reverse;

/// From this score on a finding explains slow requests.
const EXPLAINS: u32 = 60;
/// Effects that are shown: of more, most are the same thing measured elsewhere.
const EFFECTS_MAX: usize = 8;
/// Points of the time before that a member must remember at least.
const POINTS_BEFORE_MIN: u64 = 16;

/// Compares what members say of two windows.
#[must_use]
pub fn explain(windows: &Windows, witnesses: &[Witness]) -> Report {
    let facts = Facts::new(windows, witnesses);
    let mut findings: Vec<Finding> = CAUSES.iter().filter_map(|cause| cause(&facts)).collect();
    let is_explained = findings.iter().any(|finding| finding.score >= EXPLAINS);
    findings.extend(maintenance(&facts, is_explained));
    findings.sort_by_key(|finding| Reverse(finding.score));
    let mut effects = effects(&facts, &findings);
    if findings.is_empty() && !effects.is_empty() {
        let evidence = std::mem::take(&mut effects);
        findings.push(unknown(evidence));
    }
    let remembers = |member: &&Member<'_>| member.told.now.recorded_seconds >= least(windows);
    Report {
        windows: *windows,
        members: facts.members.iter().filter(remembers).count(),
        findings,
        effects,
        events: facts.events(&[]),
        gaps: gaps(&facts),
    }
}

/// What has changed and is no finding's evidence, with the member where it has changed most.
fn effects(facts: &Facts<'_>, findings: &[Finding]) -> Vec<Evidence> {
    let mut effects: Vec<Evidence> = Vec::new();
    for change in facts.all_changes() {
        let shown = findings.iter().flat_map(|finding| &finding.evidence);
        if !shown.chain(&effects).any(|known| known.series == change.series) {
            effects.push(change);
        }
    }
    effects.truncate(EFFECTS_MAX);
    effects
}

fn unknown(evidence: Vec<Evidence>) -> Finding {
    Finding {
        cause: Cause::Unknown,
        title: "something has changed, and no known cause fits".to_owned(),
        score: (50.0 * strength(&evidence)).round() as u32,
        evidence,
        events: Vec::new(),
        next: "`althing top NAME` shows what members do now, the Grafana dashboards show more",
    }
}

/// For how many seconds a member must have recorded, so that the window can be compared with anything.
fn least(windows: &Windows) -> u64 {
    let least = windows.before.until_seconds + POINTS_BEFORE_MIN * windows.step_seconds;
    least.min(windows.before.since_seconds)
}

/// A time for people.
fn lasting(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200.. => format!("{} h", seconds / 3600),
    }
}

fn gaps(facts: &Facts<'_>) -> Vec<String> {
    let silent = facts.silent.iter();
    let silent = silent.map(|(name, Silence { reason, is_lost })| {
        if *is_lost {
            format!("{name} says nothing: {reason}")
        } else {
            format!("{name} says nothing of the past: {reason}")
        }
    });
    let least = least(facts.windows);
    let young = facts.members.iter().filter_map(|member| {
        let recorded = member.told.now.recorded_seconds;
        (recorded < least).then(|| {
            let name = member.name;
            format!(
                "{name} started {} ago and remembers nothing before, so its values are compared with nothing",
                lasting(recorded)
            )
        })
    });
    silent.chain(young).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Told;
    use crate::series::Series;
    use crate::windows::Span;
    use althing_admin::history::{EventKind, History, HistoryEvent};
    use std::time::Duration;

    /// What a calm member measures; of all else nothing.
    const CALM: [(Series, f32); 25] = [
        (Series::Reads, 100.0),
        (Series::Writes, 50.0),
        (Series::ReadTime, 0.0005),
        (Series::WriteTime, 0.003),
        (Series::ReceivedBytes, 50e3),
        (Series::SentBytes, 500e3),
        (Series::Connections, 20.0),
        (Series::Watches, 100.0),
        (Series::Leases, 50.0),
        (Series::Proposals, 50.0),
        (Series::BusiestShard, 1.0),
        (Series::BusiestProposals, 25.0),
        (Series::CommitTime, 0.002),
        (Series::ApplyTime, 0.0002),
        (Series::SyncTime, 0.0015),
        (Series::LongestSync, 0.004),
        (Series::NearestPeer, 0.0003),
        (Series::FarthestPeer, 0.0004),
        (Series::Shards, 5.0),
        (Series::DatabaseBytes, 50e6),
        (Series::LogBytes, 64e6),
        (Series::FreeBytes, 8e9),
        (Series::FreeShare, 0.8),
        (Series::Cores, 0.1),
        (Series::MemoryBytes, 100e6),
    ];

    /// A member, what it measures for two of 15 minutes, and events 500 seconds ago, each with its subject.
    struct Scene<'a>(&'a str, &'a [(Series, f32)], &'a [(EventKind, &'a str)]);

    fn history(points: usize, fault: &[(Series, f32)]) -> History {
        let value = |all: &[(Series, f32)], series| {
            let found = all.iter().find(|(known, _)| *known == series);
            found.map(|(_, value)| *value)
        };
        let of = |series: Series| {
            let calm = value(&CALM, series).unwrap_or_default();
            let values = (0..points).map(|point| match value(fault, series) {
                Some(fault) if (60..84).contains(&point) => Some(fault),
                // A little noise, without randomness.
                Some(_) | None => Some(calm * (1.0 + 0.02 * (point as f32 * 1.7).sin())),
            });
            (series.about().name.to_owned(), values.collect())
        };
        History {
            step_seconds: 5,
            recorded_seconds: 100_000,
            series: Series::ALL.into_iter().map(of).collect(),
            ..History::default()
        }
    }

    fn witness(Scene(name, fault, events): &Scene<'_>) -> Witness {
        let event = |(kind, subject): &(EventKind, &str)| HistoryEvent {
            seconds_ago: 500,
            ..HistoryEvent::new(*kind, *subject, format!("{kind:?} {subject}"))
        };
        let now = History {
            events: events.iter().map(event).collect(),
            ..history(180, fault)
        };
        Witness {
            name: (*name).to_owned(),
            told: Ok(Told {
                now,
                before: history(720, &[]),
                clock_ahead: Some(0),
            }),
        }
    }

    fn windows() -> Windows {
        Windows::new(Duration::from_secs(900), Duration::ZERO, None).unwrap()
    }

    fn explained(scenes: &[Scene<'_>]) -> Report {
        let witnesses: Vec<Witness> = scenes.iter().map(witness).collect();
        explain(&windows(), &witnesses)
    }

    #[test]
    fn known_faults_are_found_and_come_first() {
        use EventKind::{Defragmented, LeaderChanged, Paused, PeerBack, PeerLost, SlowSync, Started, WritesRefused};
        let slow_network = [
            (Series::NearestPeer, 0.1),
            (Series::FarthestPeer, 0.1),
            (Series::CommitTime, 0.1),
        ];
        let (writes, commands) = ((Series::Writes, 3e3), (Series::Proposals, 3e3));
        let busiest = (Series::BusiestProposals, 3e3);
        for (scenes, causes, title) in [
            (vec![Scene("a", &[], &[]), Scene("b", &[], &[])], vec![], ""),
            (
                vec![
                    Scene(
                        "a",
                        &[
                            (Series::SyncTime, 0.2),
                            (Series::LongestSync, 0.5),
                            (Series::WriteTime, 0.2),
                        ],
                        &[(SlowSync, "")],
                    ),
                    Scene("b", &[(Series::WriteTime, 0.2), (Series::CommitTime, 0.2)], &[]),
                ],
                vec![Cause::SlowDisk],
                "a has a slow disk",
            ),
            (
                vec![
                    Scene("a", &[(Series::FarthestPeer, 0.1)], &[]),
                    Scene("b", &[(Series::FarthestPeer, 0.1)], &[]),
                    Scene("c", &slow_network, &[]),
                ],
                vec![Cause::Network],
                "the network of c is slow",
            ),
            (
                vec![
                    Scene("a", &[], &[(PeerLost, "c")]),
                    Scene("b", &[], &[(PeerLost, "c")]),
                    Scene("c", &[], &[(PeerLost, "a"), (PeerLost, "b")]),
                ],
                vec![Cause::Network],
                "the network of c was cut",
            ),
            (
                vec![
                    Scene("a", &[], &[(PeerLost, "b"), (PeerBack, "b"), (LeaderChanged, "1")]),
                    Scene("b", &[], &[(Started, ""), (LeaderChanged, "1")]),
                ],
                vec![Cause::Restart, Cause::LeaderChanges],
                "b started or restarted",
            ),
            (
                vec![
                    Scene("a", &[], &[(PeerLost, "b")]),
                    Scene("b", &[(Series::Pause, 20.0)], &[(Paused, "")]),
                ],
                vec![Cause::Pause],
                "b was paused",
            ),
            // c has left the cluster since.
            (
                vec![Scene("a", &[], &[(PeerLost, "c")]), Scene("b", &[], &[])],
                vec![],
                "",
            ),
            (
                vec![
                    Scene("a", &[], &[(PeerLost, "c")]),
                    Scene("b", &[], &[(PeerLost, "c")]),
                    Scene("c", &[], &[]),
                ],
                vec![Cause::Network],
                "the network of c was cut, or its process was paused for some seconds",
            ),
            (
                vec![
                    Scene(
                        "a",
                        &[(Series::Refusing, 1.0), (Series::FreeShare, 0.01)],
                        &[(WritesRefused, "")],
                    ),
                    Scene("b", &[], &[]),
                ],
                vec![Cause::FullVolume],
                "a refuses writes that need space",
            ),
            (
                vec![Scene("a", &[(Series::FullIndex, 1.0)], &[(WritesRefused, "")])],
                vec![Cause::Memory],
                "a refuses puts, because its key index is full",
            ),
            (
                vec![Scene(
                    "a",
                    &[
                        (Series::SentBytes, 80e6),
                        (Series::ReadTime, 0.05),
                        (Series::MemoryBytes, 400e6),
                    ],
                    &[],
                )],
                vec![Cause::ListStorm, Cause::Memory],
                "clients read much at once at a",
            ),
            (
                // The bytes go to watches.
                vec![Scene("a", &[writes, (Series::SentBytes, 80e6)], &[])],
                vec![Cause::Load],
                "clients send many more writes",
            ),
            (
                vec![Scene("a", &[writes, commands, (Series::BusiestProposals, 1.5e3)], &[])],
                vec![Cause::Load],
                "clients send many more writes",
            ),
            (
                vec![Scene(
                    "a",
                    &[
                        writes,
                        commands,
                        (Series::BusiestProposals, 2.7e3),
                        (Series::BusiestShard, 7.0),
                    ],
                    &[],
                )],
                vec![Cause::HotShard, Cause::Load],
                "shard 7 takes 90 % of the commands",
            ),
            (
                // The clients of each write to another shard.
                vec![
                    Scene("a", &[writes, commands, busiest, (Series::BusiestShard, 1.0)], &[]),
                    Scene("b", &[writes, commands, busiest, (Series::BusiestShard, 2.0)], &[]),
                    Scene("c", &[writes, commands, busiest, (Series::BusiestShard, 3.0)], &[]),
                ],
                vec![Cause::Load],
                "clients send many more writes",
            ),
            (
                vec![
                    Scene("a", &[writes, (Series::SyncTime, 0.2)], &[]),
                    Scene("b", &[(Series::SyncTime, 0.2)], &[]),
                ],
                vec![Cause::Load, Cause::SlowDisk],
                "clients send many more writes",
            ),
            (
                // All clients of a member now use another one.
                vec![
                    Scene("a", &[(Series::Reads, 0.0)], &[]),
                    Scene("b", &[(Series::Reads, 210.0)], &[]),
                ],
                vec![Cause::Unknown],
                "something has changed, and no known cause fits",
            ),
            (
                vec![Scene("a", &[(Series::FullKeyspaces, 1.0)], &[(WritesRefused, "")])],
                vec![Cause::LimitedKeyspace],
                "a keyspace is at its quota, and refuses puts",
            ),
            (
                vec![Scene("a", &[(Series::LimitedRequests, 50.0)], &[])],
                vec![Cause::LimitedKeyspace],
                "clients are refused because their keyspace is at a limit",
            ),
            (
                vec![Scene("a", &[(Series::ReadTime, 0.05)], &[(Defragmented, "")])],
                vec![Cause::Maintenance],
                "requests took longer during compactions or other upkeep",
            ),
            (
                vec![Scene("a", &[(Series::FailedRequests, 30.0)], &[])],
                vec![Cause::Unknown],
                "something has changed, and no known cause fits",
            ),
        ] {
            let report = explained(&scenes);
            let found: Vec<Cause> = report.findings.iter().map(|finding| finding.cause).collect();
            assert_eq!(found, causes, "{title}: {report:#?}");
            let first = report.findings.first().map_or("", |first| first.title.as_str());
            assert_eq!(first, title);
        }
    }

    #[test]
    fn what_a_finding_does_not_show_is_an_effect() {
        let report = explained(&[
            Scene("a", &[(Series::SyncTime, 0.2)], &[]),
            Scene("b", &[(Series::WriteTime, 0.3), (Series::CommitTime, 0.2)], &[]),
            Scene("c", &[(Series::WriteTime, 0.2)], &[]),
        ]);
        let effects = report
            .effects
            .iter()
            .map(|effect| (effect.member.as_str(), effect.series));
        assert_eq!(
            effects.collect::<Vec<_>>(),
            [("b", "writeSeconds"), ("b", "commitSeconds")]
        );
    }

    #[test]
    fn a_member_that_ended_in_the_window_and_started_after_it_has_no_fault_of_the_network() {
        let others = ["a", "b"].map(|name| witness(&Scene(name, &[], &[(EventKind::PeerLost, "c")])));
        let mut back = witness(&Scene("c", &[], &[]));
        if let Ok(told) = &mut back.told {
            told.now.recorded_seconds = 400;
        }
        let report = explain(&windows(), &[&others[..], &[back]].concat());
        let causes: Vec<Cause> = report.findings.iter().map(|finding| finding.cause).collect();
        assert_eq!(causes, [Cause::Restart], "{report:#?}");
    }

    #[test]
    fn a_minute_can_be_compared_with_the_same_one_yesterday() {
        let day = Duration::from_secs(24 * 3600);
        let windows = Windows::new(Duration::from_secs(60), Duration::ZERO, Some(day)).unwrap();
        let minutes = |span: Span, value: f32| {
            let points = usize::try_from(span.length() / windows.step_seconds).unwrap();
            History {
                step_seconds: windows.step_seconds,
                recorded_seconds: 100_000,
                series: [(Series::SyncTime.about().name.to_owned(), vec![Some(value); points])].into(),
                ..History::default()
            }
        };
        let told = Told {
            now: minutes(windows.now, 0.2),
            before: minutes(windows.before, 0.002),
            clock_ahead: None,
        };
        let witness = Witness {
            name: "a".to_owned(),
            told: Ok(told),
        };
        let report = explain(&windows, &[witness]);
        assert_eq!(report.findings[0].title, "a has a slow disk");
    }

    #[test]
    fn members_that_say_nothing_or_remember_too_little_are_named() {
        let mut young = witness(&Scene("b", &[], &[]));
        if let Ok(told) = &mut young.told {
            told.now.recorded_seconds = 300;
            told.before = History::default();
        }
        let silent = Witness {
            name: "c".to_owned(),
            told: Err(Silence {
                reason: "its pod is Pending".to_owned(),
                is_lost: true,
            }),
        };
        let report = explain(&windows(), &[witness(&Scene("a", &[], &[])), young, silent]);
        assert_eq!(
            (report.findings[0].title.as_str(), report.members),
            ("c does not answer", 1)
        );
        assert_eq!(report.gaps.len(), 2);
        assert_eq!(report.gaps[0], "c says nothing: its pod is Pending");
        assert!(report.gaps[1].starts_with("b started 5 min ago"), "{}", report.gaps[1]);
    }

    #[test]
    fn clocks_that_differ_are_found_without_any_event() {
        let mut witnesses = ["a", "b", "c"].map(|name| witness(&Scene(name, &[], &[])));
        for (witness, ahead) in witnesses.iter_mut().zip([-300, 40_100, 100]) {
            if let Ok(told) = &mut witness.told {
                told.clock_ahead = Some(ahead);
            }
        }
        let report = explain(&windows(), &witnesses);
        assert_eq!(report.findings[0].title, "clocks differ: that of b is +40 s off");
    }
}
