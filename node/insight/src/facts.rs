//! What all members say together.

use crate::change::{Change, UNUSUAL, median};
use crate::report::{Evidence, MemberEvent, Silence, Told, Witness};
use crate::series::Series;
use crate::windows::{Span, Windows};
use althing_admin::history::{EventKind, History, HistoryEvent};

/// How many times as often as before something must happen to be unusual.
const TIMES_AS_OFTEN: u64 = 3;
/// Members tell of the same event at most so many seconds apart: they look every five seconds, and are asked one after another.
const SAME_SECONDS: u64 = 15;
/// Clients ask for much more if it is at least so many times as much. When a member is lost, the others get half as much
/// again.
const DEMAND_TIMES: f64 = 2.0;
/// All members together must have got this part of what one of them got more. Otherwise clients have only moved.
const DEMAND_PART: f64 = 0.25;
/// A member is a culprit like the worst one if its deviation is no less than this part of the worst one's.
const CULPRIT_PART: f64 = 0.25;

/// A member that has answered.
pub(crate) struct Member<'a> {
    pub(crate) name: &'a str,
    pub(crate) told: &'a Told,
    changes: Vec<Change>,
}

/// What all members say together.
pub(crate) struct Facts<'a> {
    pub(crate) windows: &'a Windows,
    /// Members that have answered.
    pub(crate) members: Vec<Member<'a>>,
    /// Those that say nothing.
    pub(crate) silent: Vec<(&'a str, &'a Silence)>,
}

impl Member<'_> {
    /// What a series was at this member while something had changed.
    pub(crate) fn during(&self, series: &str, window: Span, change: &Evidence) -> &[Option<f32>] {
        let now = &self.told.now;
        let points = now.series.get(series).map(Vec::as_slice).unwrap_or_default();
        let place = |ago: u64| {
            let passed = window.since_seconds.saturating_sub(ago) / now.step_seconds.max(1);
            points.len().min(usize::try_from(passed).unwrap_or(usize::MAX))
        };
        let (begin, end) = (place(change.began_seconds_ago), place(change.ended_seconds_ago));
        points.get(begin..end).unwrap_or_default()
    }

    /// How much more a series was in the mean then than usual; none if this member does not remember both times.
    fn increase(&self, series: &str, window: Span, change: &Evidence) -> Option<f64> {
        let usual = self.told.before.series.get(series)?;
        let usual = median(usual.iter().flatten().map(|value| f64::from(*value)).collect())?;
        let now = self.during(series, window, change).iter().flatten();
        let (sum, count) = now.fold((0.0, 0_u32), |(sum, count), value| (sum + f64::from(*value), count + 1));
        (count > 0).then(|| sum / f64::from(count) - usual)
    }
}

impl<'a> Facts<'a> {
    pub(crate) fn new(windows: &'a Windows, witnesses: &'a [Witness]) -> Self {
        let (mut members, mut silent) = (Vec::new(), Vec::new());
        for witness in witnesses {
            match &witness.told {
                Ok(told) => {
                    let find = |series| Change::find(series, &told.before, &told.now, windows.now);
                    members.push(Member {
                        name: &witness.name,
                        told,
                        changes: Series::ALL.into_iter().filter_map(find).collect(),
                    });
                }
                Err(silence) => silent.push((witness.name.as_str(), silence)),
            }
        }
        Self {
            windows,
            members,
            silent,
        }
    }

    fn chosen(&self, is_meant: impl Fn(&Change) -> bool) -> Vec<Evidence> {
        let mut chosen = Vec::new();
        for member in &self.members {
            let changes = member.changes.iter().filter(|change| is_meant(change));
            chosen.extend(changes.map(|change| Evidence::new(member.name, change)));
        }
        chosen.sort_by(|one, other| other.deviation.total_cmp(&one.deviation));
        chosen
    }

    /// How these series have changed at all members, the most unusual first.
    pub(crate) fn changes(&self, series: &[Series]) -> Vec<Evidence> {
        self.chosen(|change| series.contains(&change.series))
    }

    /// The same, of those that have risen.
    pub(crate) fn rises(&self, series: &[Series]) -> Vec<Evidence> {
        self.chosen(|change| series.contains(&change.series) && change.now > change.before)
    }

    /// What clients ask for much more than before, at members that they have not just moved to.
    pub(crate) fn demands(&self, series: &[Series]) -> Vec<Evidence> {
        let mut demands =
            self.chosen(|change| series.contains(&change.series) && change.now >= DEMAND_TIMES * change.before);
        demands.retain(|demand| {
            let [busiest, all] = [Series::BusiestProposals, Series::Proposals].map(|series| series.about().name);
            // Clients that have moved to another shard send no more commands than before.
            let series = if demand.series == busiest { all } else { demand.series };
            let members = self.members.iter();
            let increases = members.filter_map(|member| member.increase(series, self.windows.now, demand));
            increases.sum::<f64>() >= DEMAND_PART * (demand.now - demand.before)
        });
        demands
    }

    /// Everything that has changed, the most unusual first.
    pub(crate) fn all_changes(&self) -> Vec<Evidence> {
        self.chosen(|_| true)
    }

    fn events_in(&self, history: fn(&Told) -> &History, kinds: &[EventKind]) -> Vec<MemberEvent> {
        let mut events: Vec<MemberEvent> = Vec::new();
        for member in &self.members {
            let noted = history(member.told).events.iter();
            for event in noted.filter(|event| kinds.is_empty() || kinds.contains(&event.kind)) {
                let is_known = events
                    .iter()
                    .any(|known| known.member != member.name && is_same(&known.event, event));
                if !is_known {
                    events.push(MemberEvent {
                        member: member.name.to_owned(),
                        event: event.clone(),
                    });
                }
            }
        }
        events.sort_by_key(|event| std::cmp::Reverse(event.event.seconds_ago));
        events
    }

    /// Events of these kinds in the window, the oldest first; without kinds, all events.
    pub(crate) fn events(&self, kinds: &[EventKind]) -> Vec<MemberEvent> {
        self.events_in(|told| &told.now, kinds)
    }

    /// The same, if there were much fewer before.
    pub(crate) fn unusual_events(&self, kinds: &[EventKind]) -> Vec<MemberEvent> {
        let count = |events: &[MemberEvent]| events.iter().map(|event| event.event.count).sum::<u64>();
        let now = self.events(kinds);
        let before = count(&self.events_in(|told| &told.before, kinds));
        let [length, length_before] = [self.windows.now, self.windows.before].map(|span| span.length());
        let is_unusual = count(&now) * length_before > TIMES_AS_OFTEN * before * length;
        if is_unusual { now } else { Vec::new() }
    }

    /// The largest value of a series in the window, at one member.
    pub(crate) fn peak(member: &Member<'_>, series: Series) -> Option<f32> {
        let points = member.told.now.series.get(series.about().name)?;
        points.iter().flatten().copied().reduce(f32::max)
    }

    /// Whether a member answers now.
    pub(crate) fn answers(&self, name: &str) -> bool {
        let silent = self.silent.iter().filter(|(_, silence)| !silence.is_lost);
        let told = self.members.iter().map(|member| member.name);
        told.chain(silent.map(|(name, _)| *name)).any(|answers| answers == name)
    }

    /// Whether a member of the cluster does not answer now.
    pub(crate) fn is_lost(&self, name: &str) -> bool {
        let mut silent = self.silent.iter();
        silent.any(|(silent, silence)| *silent == name && silence.is_lost)
    }

    /// Whether a member's process has started since this event. Members without a history do not say so.
    pub(crate) fn has_started_since(&self, name: &str, event: &HistoryEvent) -> bool {
        let member = self.members.iter().find(|member| member.name == name);
        member.is_some_and(|member| member.told.now.recorded_seconds <= event.seconds_ago)
    }

    /// Whether a member may have been away at this event. Others have lost it then, and it is no fault of the network.
    pub(crate) fn may_have_been_away(&self, name: &str, event: &HistoryEvent) -> bool {
        let member = self.members.iter().find(|member| member.name == name);
        member.is_none_or(|member| {
            let mut events = member.told.now.events.iter();
            events.any(|event| matches!(event.kind, EventKind::Started | EventKind::Paused))
                || self.has_started_since(name, event)
        })
    }
}

/// Whether two members tell of the same event: each hears of the same leaders.
fn is_same(one: &HistoryEvent, other: &HistoryEvent) -> bool {
    let is_shared = matches!(one.kind, EventKind::LeaderChanged | EventKind::MembersChanged);
    // One that stands for many names the first of them, and members hear of them in any order.
    let is_told_alike = one.text == other.text || one.count > 1 && other.count > 1;
    is_shared && one.kind == other.kind && is_told_alike && one.seconds_ago.abs_diff(other.seconds_ago) <= SAME_SECONDS
}

/// From 0.5 for what is just unusual to 1.
pub(crate) fn strength(evidence: &[Evidence]) -> f64 {
    let deviation = evidence.first().map_or(UNUSUAL, |evidence| evidence.deviation);
    1.0 - UNUSUAL / 2.0 / deviation.max(UNUSUAL)
}

/// The members at which it is about as unusual as at the worst one.
pub(crate) fn culprits(evidence: &[Evidence]) -> Vec<&str> {
    let worst = evidence.first().map_or(0.0, |evidence| evidence.deviation);
    let as_bad = evidence
        .iter()
        .filter(|evidence| evidence.deviation >= worst * CULPRIT_PART);
    unique(as_bad.map(|evidence| evidence.member.as_str()))
}

/// Each name once.
pub(crate) fn unique<'n>(names: impl Iterator<Item = &'n str>) -> Vec<&'n str> {
    let mut once = Vec::new();
    for name in names {
        if !once.contains(&name) {
            once.push(name);
        }
    }
    once
}

/// Names in a sentence.
pub(crate) fn listed(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [only] => (*only).to_owned(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_members_tell_of_the_same_new_leader_at_about_the_same_time() {
        let event = |seconds_ago, count, text: &str| HistoryEvent {
            seconds_ago,
            count,
            ..HistoryEvent::new(EventKind::LeaderChanged, "1", text)
        };
        let first = event(100, 1, "b leads shard 1");
        for (other, expected) in [
            (event(95, 1, "b leads shard 1"), true),
            (event(40, 1, "b leads shard 1"), false),
            (event(100, 1, "b leads shard 2"), false),
        ] {
            assert_eq!(is_same(&first, &other), expected, "{other:?}");
        }
        let many = ["b leads shard 1, and 7 more", "b leads shard 5, and 7 more"].map(|text| event(100, 8, text));
        assert!(is_same(&many[0], &many[1]));
    }

    #[test]
    fn names_are_listed_as_in_a_sentence() {
        for (names, expected) in [
            (&[][..], ""),
            (&["a"][..], "a"),
            (&["a", "b"][..], "a and b"),
            (&["a", "b", "c"][..], "a, b and c"),
        ] {
            assert_eq!(listed(names), expected);
        }
    }
}
