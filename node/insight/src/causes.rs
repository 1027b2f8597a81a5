//! Causes of trouble that are known, and how each shows.
//!
//! A score says how likely it is that a cause explains the rest. Faults of machines come first, then what clients do, then
//! what the cluster does by itself: each of these also causes what stands behind it.

use crate::facts::{Facts, Member, culprits, listed, strength, unique};
use crate::report::{Cause, Evidence, Finding, MemberEvent};
use crate::series::Series;
use althing_admin::history::EventKind;

/// All of them but for the cluster's own work.
pub(crate) const CAUSES: [fn(&Facts<'_>) -> Option<Finding>; 16] = [
    lost_member,
    restart,
    pause,
    slow_disk,
    refused_writes,
    filling_volume,
    full_keyspace,
    full_index,
    network,
    clock,
    memory,
    list_storm,
    hot_shard,
    load,
    limited_keyspace,
    leader_changes,
];

/// Clocks of members differ by less if their machines ask a time server. A member's answer may be late by some of it.
const CLOCKS_MILLIS: i64 = 2_000;
/// What is left of the score of slow disks and networks if clients ask for much more there: that makes them slow too.
const LOADED_PART: f64 = 0.75;
/// Load that rose this many seconds after something had become slow did not cause it: clients list everything again after a
/// fault.
const DEMAND_LATE: u64 = 10;
/// A shard is hot if it takes this part of all commands.
const HOT_SHARE: f32 = 0.6;
/// Groups of a member whose cluster has one shard: the meta group and that one.
const ONE_SHARD: f32 = 2.0;
/// Below this part of free space the alert AlthingVolumeAlmostFull fires too.
const FREE_SHARE_MIN: f64 = 0.15;
/// What one change of a leader adds to the score, and the most that all add.
const LEADER_SCORE: (f64, f64) = (5.0, 30.0);

fn finding(
    cause: Cause,
    score: f64,
    title: String,
    evidence: Vec<Evidence>,
    events: Vec<MemberEvent>,
    next: &'static str,
) -> Finding {
    Finding {
        cause,
        title,
        score: score.clamp(0.0, 100.0).round() as u32,
        evidence,
        events,
        next,
    }
}

/// The members that noted these events.
fn members(events: &[MemberEvent]) -> Vec<&str> {
    unique(events.iter().map(|event| event.member.as_str()))
}

fn is_or_are(names: &[&str], one: &str, several: &str) -> String {
    format!("{} {}", listed(names), if names.len() == 1 { one } else { several })
}

fn lost_member(facts: &Facts<'_>) -> Option<Finding> {
    // That a member is silent now says nothing about a window in the past. The events of the others do.
    let is_present = facts.windows.now.until_seconds == 0;
    let lost = facts.silent.iter().filter(|(_, silence)| is_present && silence.is_lost);
    let mut names: Vec<&str> = lost.map(|(name, _)| *name).collect();
    let mut events = facts.events(&[EventKind::PeerLost]);
    // Those that answer are no lost members; the network may have been cut. Nor are those that have left the cluster since.
    events.retain(|event| facts.is_lost(&event.event.subject));
    names.extend(events.iter().map(|event| event.event.subject.as_str()));
    let names = unique(names.into_iter());
    if names.is_empty() {
        return None;
    }
    let title = is_or_are(&names, "does not answer", "do not answer");
    let next = "`althing status NAME` has the reason, docs/runbooks/AlthingMemberDown.md what to do";
    Some(finding(Cause::LostMember, 99.0, title, Vec::new(), events, next))
}

fn restart(facts: &Facts<'_>) -> Option<Finding> {
    let mut events = facts.events(&[EventKind::Started]);
    let mut title = format!("{} started or restarted", listed(&members(&events)));
    if events.is_empty() {
        // A member that stopped in the window and started after it has no record of that, but the others do.
        events = facts.events(&[EventKind::PeerLost]);
        events.retain(|event| facts.has_started_since(&event.event.subject, &event.event));
        let names = unique(events.iter().map(|event| event.event.subject.as_str()));
        title = format!("{} stopped in this time, and started again later", listed(&names));
    }
    if events.is_empty() {
        return None;
    }
    let next = "if it ran before, the log of that run says why it ended: `kubectl logs --previous POD` in Kubernetes; `althing why NAME` tells of upgrades";
    Some(finding(Cause::Restart, 96.0, title, Vec::new(), events, next))
}

fn pause(facts: &Facts<'_>) -> Option<Finding> {
    let events = facts.events(&[EventKind::Paused]);
    let names = members(&events);
    if names.is_empty() {
        return None;
    }
    let title = is_or_are(&names, "was paused", "were paused");
    let evidence = facts.changes(&[Series::Pause]);
    let next =
        "look for a machine that was suspended or moved, a stopped process, or a pod at its CPU limit (throttling)";
    Some(finding(Cause::Pause, 97.0, title, evidence, events, next))
}

/// Which part of its score a slow disk or network keeps: less if clients ask for much more at these members, or if all members
/// are slow while they do. That makes both slow, and none of the machines is to blame.
fn part_of_fault(facts: &Facts<'_>, slow: &[Evidence]) -> f64 {
    let began = slow.iter().map(|evidence| evidence.began_seconds_ago).max();
    let mut demands = facts.demands(&[
        Series::Reads,
        Series::Writes,
        Series::LeaseRequests,
        Series::OtherRequests,
        Series::SentBytes,
    ]);
    demands.retain(|demand| began.is_some_and(|began| demand.began_seconds_ago + DEMAND_LATE >= began));
    let (slow, busy) = (culprits(slow), culprits(&demands));
    let are_all_slow = slow.len() == facts.members.len();
    if !busy.is_empty() && (are_all_slow || slow.iter().all(|name| busy.contains(name))) {
        LOADED_PART
    } else {
        1.0
    }
}

fn slow_disk(facts: &Facts<'_>) -> Option<Finding> {
    let evidence = facts.changes(&[Series::SyncTime, Series::LongestSync]);
    let events = facts.unusual_events(&[EventKind::SlowSync]);
    let names = if evidence.is_empty() {
        members(&events)
    } else {
        culprits(&evidence)
    };
    if names.is_empty() {
        return None;
    }
    let title = is_or_are(&names, "has a slow disk", "have slow disks");
    // A sync of half a second is slow on any disk.
    let least: f64 = if events.is_empty() { 0.0 } else { 80.0 };
    let score = least.max(100.0 * strength(&evidence)) * part_of_fault(facts, &evidence);
    let next = "docs/runbooks/AlthingSlowFsync.md; if the member leads, `althing transfer-leader NAME --from MEMBER` helps at once";
    Some(finding(Cause::SlowDisk, score, title, evidence, events, next))
}

/// The members at which a flag was set. Events do not tell: it may have been set before.
fn flagged<'a>(facts: &'a Facts<'_>, flag: Series) -> Vec<&'a str> {
    let members = facts.members.iter();
    let flagged = members.filter(|member| Facts::peak(member, flag).is_some_and(|peak| peak > 0.0));
    flagged.map(|member| member.name).collect()
}

fn refused_writes(facts: &Facts<'_>) -> Option<Finding> {
    let names = flagged(facts, Series::Refusing);
    if names.is_empty() {
        return None;
    }
    let events = facts.events(&[EventKind::WritesRefused, EventKind::WritesAccepted]);
    let title = is_or_are(
        &names,
        "refuses writes that need space",
        "refuse writes that need space",
    );
    let evidence = facts.changes(&[Series::FreeShare]);
    let next = "docs/runbooks/AlthingWritesRefused.md";
    Some(finding(Cause::FullVolume, 98.0, title, evidence, events, next))
}

fn filling_volume(facts: &Facts<'_>) -> Option<Finding> {
    if refused_writes(facts).is_some() {
        return None;
    }
    let evidence = facts.changes(&[Series::FreeShare]);
    let least = evidence.iter().map(|evidence| evidence.now).reduce(f64::min)?;
    let title = is_or_are(
        &culprits(&evidence),
        "has a volume that fills up",
        "have volumes that fill up",
    );
    let score = if least < FREE_SHARE_MIN { 85.0 } else { 70.0 };
    let score = score * strength(&evidence);
    let next = "docs/runbooks/AlthingVolumeAlmostFull.md";
    Some(finding(Cause::FullVolume, score, title, evidence, Vec::new(), next))
}

fn full_keyspace(facts: &Facts<'_>) -> Option<Finding> {
    if flagged(facts, Series::FullKeyspaces).is_empty() {
        return None;
    }
    let events = facts.events(&[EventKind::WritesRefused, EventKind::WritesAccepted]);
    let title = "a keyspace is at its quota, and refuses puts".to_owned();
    let next = "`althing get layouts` shows which one it is, docs/runbooks/AlthingWritesRefused.md what to do";
    Some(finding(Cause::LimitedKeyspace, 94.0, title, Vec::new(), events, next))
}

fn full_index(facts: &Facts<'_>) -> Option<Finding> {
    let names = flagged(facts, Series::FullIndex);
    if names.is_empty() {
        return None;
    }
    let events = facts.events(&[EventKind::WritesRefused, EventKind::WritesAccepted]);
    let title = is_or_are(
        &names,
        "refuses puts, because its key index is full",
        "refuse puts, because their key indexes are full",
    );
    let next = "docs/runbooks/AlthingWritesRefused.md";
    Some(finding(Cause::Memory, 98.0, title, Vec::new(), events, next))
}

fn network(facts: &Facts<'_>) -> Option<Finding> {
    let next = "compare with `ping` between the machines, and look at port 2380 in firewalls and network policies";
    let mut events = facts.events(&[EventKind::PeerLost]);
    events.retain(|event| {
        let subject = event.event.subject.as_str();
        let is_away = |name: &str| facts.may_have_been_away(name, &event.event);
        facts.answers(subject) && !is_away(subject) && !is_away(&event.member)
    });
    let slow = facts.changes(&[Series::NearestPeer, Series::FarthestPeer]);
    if !events.is_empty() {
        // The one that is part of most pairs was cut off.
        let both = |event: &MemberEvent| [event.member.clone(), event.event.subject.clone()];
        let pairs: Vec<String> = events.iter().flat_map(both).collect();
        let times = |name: &str| pairs.iter().filter(|other| *other == name).count();
        let names = unique(pairs.iter().map(String::as_str));
        let most = names.iter().map(|name| times(name)).max()?;
        let cut: Vec<&str> = names.into_iter().filter(|name| times(name) == most).collect();
        // A member that is cut off loses the others too. One that is paused between two of its samples notices nothing.
        let has_noticed = events.iter().any(|event| cut.contains(&event.member.as_str()));
        let or_else = if has_noticed {
            ""
        } else {
            ", or its process was paused for some seconds"
        };
        let title = format!("the network of {} was cut{or_else}", listed(&cut));
        return Some(finding(Cause::Network, 95.0, title, slow, events, next));
    }
    // A member that is far from the nearest one too has the slow network, and not all that it talks to.
    let alone = facts.changes(&[Series::NearestPeer]);
    let blamed = if alone.is_empty() { &slow } else { &alone };
    let score = 100.0 * strength(blamed) * part_of_fault(facts, blamed);
    let names = culprits(blamed);
    if names.is_empty() {
        return None;
    }
    let title = format!("the network of {} is slow", listed(&names));
    Some(finding(Cause::Network, score, title, slow, events, next))
}

fn clock(facts: &Facts<'_>) -> Option<Finding> {
    let next = "look at the time service of the machines (`chronyc tracking`); elections and leases do not depend on it, certificates, tokens and logs do";
    let mut clocks: Vec<(i64, &str)> = facts
        .members
        .iter()
        .filter_map(|member| Some((member.told.clock_ahead?, member.name)))
        .collect();
    clocks.sort_unstable();
    let middle = clocks.get(clocks.len() / 2).map_or(0, |(ahead, _)| *ahead);
    let wrong: Vec<String> = clocks
        .iter()
        .filter(|(ahead, _)| (ahead - middle).abs() >= CLOCKS_MILLIS)
        .map(|(ahead, name)| format!("that of {name} is {:+} s off", (ahead - middle) / 1000))
        .collect();
    let events = facts.events(&[EventKind::ClockStepped]);
    let title = if wrong.is_empty() {
        if events.is_empty() {
            return None;
        }
        format!("the time of day of {} jumped", listed(&members(&events)))
    } else if 2 * wrong.len() < clocks.len() {
        format!("clocks differ: {}", wrong.join(", "))
    } else {
        // Of two clocks, each may be the wrong one.
        let ((least, one), (most, other)) = (clocks.first()?, clocks.last()?);
        format!("the clocks of {one} and {other} differ by {} s", (most - least) / 1000)
    };
    // A difference that has been there for long has changed nothing.
    let score = if events.is_empty() { 50.0 } else { 90.0 };
    Some(finding(Cause::Clock, score, title, Vec::new(), events, next))
}

fn memory(facts: &Facts<'_>) -> Option<Finding> {
    let evidence = facts.changes(&[Series::MemoryBytes]);
    let names = culprits(&evidence);
    if names.is_empty() {
        return None;
    }
    let title = is_or_are(&names, "takes more memory", "take more memory");
    let score = 60.0 * strength(&evidence);
    let next = "compare with watches, connections and large answers below; a pod that reaches its limit is killed (`althing top NAME`)";
    Some(finding(Cause::Memory, score, title, evidence, Vec::new(), next))
}

fn list_storm(facts: &Facts<'_>) -> Option<Finding> {
    let mut evidence = facts.demands(&[Series::SentBytes]);
    let score = 88.0 * strength(&evidence);
    let reads = facts.rises(&[Series::Reads, Series::ReadTime]);
    // A few lists a second are no more reads than usual. But what goes to watches is large too if clients write or watch more.
    let may_be_watches = !facts
        .rises(&[Series::Writes, Series::ReceivedBytes, Series::Watches])
        .is_empty();
    if evidence.is_empty() || reads.is_empty() && may_be_watches {
        return None;
    }
    let title = format!("clients read much at once at {}", listed(&culprits(&evidence)));
    evidence.extend(reads);
    let next = "find the client that lists everything again and again; limits of its keyspace hold it back (docs/concepts/tenants.md)";
    Some(finding(Cause::ListStorm, score, title, evidence, Vec::new(), next))
}

fn hot_shard(facts: &Facts<'_>) -> Option<Finding> {
    let evidence = facts.demands(&[Series::BusiestProposals]);
    let worst = evidence.first()?;
    let member = facts.members.iter().find(|member| member.name == worst.member)?;
    if Facts::peak(member, Series::Shards)? <= ONE_SHARD {
        return None;
    }
    let names = [Series::BusiestProposals, Series::BusiestShard, Series::Proposals].map(|series| series.about().name);
    let ([busiest, shards, all], window) = (names, facts.windows.now);
    let moments = |member: &Member<'_>| -> Vec<(f32, f32)> {
        let moments = member.during(busiest, window, worst).iter();
        let moments = moments.zip(member.during(shards, window, worst));
        moments
            .filter_map(|(commands, shard)| Some(((*commands)?, (*shard)?)))
            .collect()
    };
    // The shard with most commands at one moment.
    let (_, shard) = moments(member)
        .into_iter()
        .max_by(|(one, _), (other, _)| one.total_cmp(other))?;
    // Each member counts the commands of its own clients, so a shard may be the busiest one at all of them.
    let its = facts.members.iter().flat_map(moments);
    let its: f32 = its
        .filter(|(_, other)| *other == shard)
        .map(|(commands, _)| commands)
        .sum();
    let members = facts.members.iter();
    let all = members.flat_map(|member| member.during(all, window, worst));
    let all: f32 = all.flatten().sum();
    if its < HOT_SHARE * all {
        return None;
    }
    let title = format!("shard {shard} takes {:.0} % of the commands", 100.0 * its / all);
    let score = 84.0 * strength(&evidence);
    let next = "`althing get shards` shows its keys; more shards divide them (docs/operate/layouts.md), unless it is a single key";
    Some(finding(Cause::HotShard, score, title, evidence, Vec::new(), next))
}

fn load(facts: &Facts<'_>) -> Option<Finding> {
    let kinds = [
        Series::Reads,
        Series::Writes,
        Series::LeaseRequests,
        Series::OtherRequests,
    ];
    let evidence = facts.demands(&kinds);
    let first = evidence.first()?;
    let kind = kinds.iter().find(|kind| kind.about().name == first.series)?;
    let title = format!("clients send many more {}", kind.about().title);
    let score = 80.0 * strength(&evidence);
    let next =
        "`althing top NAME` shows which members serve them; a keyspace can have limits (docs/concepts/tenants.md)";
    Some(finding(Cause::Load, score, title, evidence, Vec::new(), next))
}

fn limited_keyspace(facts: &Facts<'_>) -> Option<Finding> {
    let evidence = facts.changes(&[Series::LimitedRequests]);
    if evidence.is_empty() {
        return None;
    }
    let title = "clients are refused because their keyspace is at a limit".to_owned();
    let score = 82.0 * strength(&evidence);
    let next = "docs/runbooks/AlthingKeyspaceLimited.md";
    Some(finding(
        Cause::LimitedKeyspace,
        score,
        title,
        evidence,
        Vec::new(),
        next,
    ))
}

fn leader_changes(facts: &Facts<'_>) -> Option<Finding> {
    let events = facts.unusual_events(&[EventKind::LeaderChanged]);
    let count: u64 = events.iter().map(|event| event.event.count).sum();
    if count == 0 {
        return None;
    }
    let (each, most) = LEADER_SCORE;
    let score = 40.0 + (each * count as f64).min(most);
    let title = match count {
        1 => "a leader changed".to_owned(),
        count => format!("leaders changed {count} times"),
    };
    let next = "docs/runbooks/AlthingLeaderChangesOften.md, if nothing above explains it";
    Some(finding(Cause::LeaderChanges, score, title, Vec::new(), events, next))
}

/// The cluster's own work, if requests took longer meanwhile. Compactions come all the time, so they count only if nothing else
/// is known to have slowed requests down.
pub(crate) fn maintenance(facts: &Facts<'_>, is_explained: bool) -> Option<Finding> {
    let evidence = facts.changes(&[
        Series::ReadTime,
        Series::WriteTime,
        Series::CommitTime,
        Series::ApplyTime,
    ]);
    let first = evidence.first()?;
    // Events are noted some seconds late.
    let meanwhile = first.ended_seconds_ago.saturating_sub(10)..=first.began_seconds_ago + 60;
    let mut events = facts.events(&[EventKind::Compacted, EventKind::Defragmented, EventKind::Operation]);
    events.retain(|event| meanwhile.contains(&event.event.seconds_ago));
    if is_explained {
        events.retain(|event| event.event.kind != EventKind::Compacted);
    }
    if events.is_empty() {
        return None;
    }
    let title = "requests took longer during compactions or other upkeep".to_owned();
    let score = 60.0 * strength(&evidence);
    let next = "docs/internals/scheduler.md for operations on shards, docs/operate/maintenance.md#automatic-compaction for compactions";
    Some(finding(Cause::Maintenance, score, title, evidence, events, next))
}
