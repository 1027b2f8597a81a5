//! Draws a plan of faults from a seed. Pure: the same seed, members, length and abilities give the same plan.
//!
//! Rules of every plan: at any time at most a minority is impaired, unless a fault hits all members at once. Two faults
//! at the same time are of different classes. Every fault is healed before the end, with time left for all members to
//! catch up.

use std::time::Duration;

use althing_lincheck::rng::Rng;

use super::fault::{Class, Cut, Fault, Fill, MemberIndex, Planned, Target, Victims, Way, minority};

/// Time without faults at the beginning, in which the report measures the normal gap between writes.
const CALM: Duration = Duration::from_secs(3);
/// Time between two faults: some election timeouts, so that a gap between writes belongs to one fault.
const PAUSE_MS: (u64, u64) = (1500, 3000);
/// Time without faults at the end.
pub const TAIL: Duration = Duration::from_secs(4);
/// Time between two layouts. Some are reached before the next one, some are not.
const LAYOUT_MS: (u64, u64) = (8000, 25_000);
/// Time for the last layout.
const LAYOUT_TAIL: Duration = Duration::from_secs(8);
/// Per mille of faults during which a second one begins.
const OVERLAP_PER_MILLE: u64 = 400;
/// Time that must be left of a run for long disk faults and silent name servers. Shorter runs have neither, so that the
/// plans of the tests stay the same.
const LONG_RUN: Duration = Duration::from_secs(40);
/// Per mille of disk faults that are long in such runs. If a leader does not give up its leadership then, clients wait
/// longer than the report allows.
const LONG_PER_MILLE: u64 = 400;
const LONG_MS: (u64, u64) = (15_000, 30_000);

/// What this machine can do. Faults that need more are left out, so the plan depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Abilities {
    /// Each member can have a file system of its own, which can be filled.
    pub volumes: bool,
    /// Clocks can run at another rate, and disks and name servers can hang. Both need a C compiler.
    pub clocks: bool,
    /// The number of open files and connections of a member can be limited.
    pub few_files: bool,
}

/// All events of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FaultPlan {
    /// Sorted by their start.
    pub faults: Vec<Planned>,
    /// Changes of the number of shards, sorted by time; may be empty.
    pub layouts: Vec<Layout>,
    /// Time at which the clients stop.
    pub end: Duration,
}

/// The number of shards that the keyspace should have from some time on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Layout {
    /// When it is requested.
    pub at: Duration,
    /// Number of shards.
    pub shards: u32,
    /// Replicas per shard; `None`: one on every member.
    pub replicas: Option<u32>,
}

/// Draws the faults of a run of `length` with `members` members.
///
/// # Panics
/// There are fewer than three members, so none may be impaired.
pub fn draw(seed: u64, members: usize, length: Duration, abilities: Abilities) -> FaultPlan {
    assert!(minority(members) > 0, "{members} members survive no fault");
    let mut rng = Rng::split(seed, "faults", u64::try_from(members).unwrap_or(u64::MAX));
    let mut faults = Vec::new();
    let mut deck = Vec::new();
    let mut at = CALM;
    loop {
        let long = at + LONG_RUN <= length;
        // Every kind occurs once before any occurs twice, in random order, so that a short run has different faults.
        if deck.is_empty() {
            let mut kinds = KINDS.to_vec();
            kinds.extend(long.then_some(Card::Names));
            deck = shuffled(kinds, &mut rng);
        }
        let card = deck.pop().expect("invariant: filled above");
        let Some(fault) = fault(card, members, abilities, &mut rng) else {
            continue;
        };
        let lasts = if long && fault.class() == Class::Volume && rng.chance(LONG_PER_MILLE) {
            ms(rng.between(LONG_MS.0, LONG_MS.1))
        } else {
            lasting(&fault, &mut rng)
        };
        let until = at + lasts;
        if until + TAIL > length {
            break;
        }
        let second = rng
            .chance(OVERLAP_PER_MILLE)
            .then(|| second(&fault, at, until, members, abilities, &mut rng))
            .flatten();
        faults.push(Planned { at, until, fault });
        faults.extend(second);
        at = until + ms(rng.between(PAUSE_MS.0, PAUSE_MS.1));
    }
    FaultPlan {
        faults,
        layouts: Vec::new(),
        end: length,
    }
}

/// Draws layouts of at most `shards` shards: the first one has `shards`, later ones have other numbers. With more than
/// three members, some have three replicas per shard, so that shards move between members.
pub fn draw_layouts(seed: u64, shards: u32, members: usize, length: Duration) -> Vec<Layout> {
    let mut rng = Rng::split(seed, "layouts", u64::from(shards));
    let mut layouts = Vec::new();
    let (mut at, mut now) = (CALM, shards);
    while at + LAYOUT_TAIL <= length {
        let few = members > 3 && rng.chance(700);
        layouts.push(Layout {
            at,
            shards: now,
            replicas: few.then_some(3),
        });
        at += ms(rng.between(LAYOUT_MS.0, LAYOUT_MS.1));
        // Never the same number twice in a row, unless only one is possible.
        let others = u64::from(shards.saturating_sub(1)).max(1);
        let other = 1 + u32::try_from(rng.below(others)).unwrap_or(0);
        now = if other >= now && shards > 1 { other + 1 } else { other };
    }
    layouts
}

/// Draws a fault that begins during another one; `None` if no kind fits.
fn second(
    first: &Fault,
    at: Duration,
    until: Duration,
    members: usize,
    abilities: Abilities,
    rng: &mut Rng,
) -> Option<Planned> {
    let free = minority(members).saturating_sub(first.impaired(members));
    let cards = shuffled(KINDS.to_vec(), rng);
    let fault = cards.into_iter().find_map(|card| {
        fault(card, members, abilities, rng)
            .filter(|fault| !fault.class().clashes(first.class()) && fault.impaired(members) <= free)
    })?;
    let length = until - at;
    let from = at + length.mul_f64(0.2);
    Some(Planned {
        at: from,
        until: from + lasting(&fault, rng).min(length.mul_f64(0.6)),
        fault,
    })
}

/// Kinds of faults, before chance has chosen their details.
#[derive(Debug, Clone, Copy)]
enum Card {
    KillLeader,
    KillFollower,
    KillMinority,
    KillAll,
    PauseLeader,
    PauseFollower,
    PauseMinority,
    PauseAll,
    Freeze,
    LoseLeader,
    LoseFollower,
    IsolateLeader,
    IsolateFollower,
    Deaf,
    Mute,
    Bridge,
    Split,
    Flap,
    Slow,
    BelowReserve,
    DiskFull,
    DiskHang,
    Names,
    Crowd,
    ClockWithin,
    ClockBeyond,
}

/// Kinds that occur in runs of any length.
const KINDS: [Card; 25] = [
    Card::KillLeader,
    Card::KillFollower,
    Card::KillMinority,
    Card::KillAll,
    Card::PauseLeader,
    Card::PauseFollower,
    Card::PauseMinority,
    Card::PauseAll,
    Card::Freeze,
    Card::LoseLeader,
    Card::LoseFollower,
    Card::IsolateLeader,
    Card::IsolateFollower,
    Card::Deaf,
    Card::Mute,
    Card::Bridge,
    Card::Split,
    Card::Flap,
    Card::Slow,
    Card::BelowReserve,
    Card::DiskFull,
    Card::DiskHang,
    Card::Crowd,
    Card::ClockWithin,
    Card::ClockBeyond,
];

/// Draws the details of a fault; `None` if this kind does not fit the cluster or the machine.
fn fault(card: Card, members: usize, abilities: Abilities, rng: &mut Rng) -> Option<Fault> {
    let followers = u64::try_from(members - 1).unwrap_or(u64::MAX);
    let follower = Target::Follower(below(followers, rng));
    let either = if rng.chance(500) { Target::Leader } else { follower };
    let cut = *rng
        .pick(&[Cut::Hold, Cut::Swallow, Cut::Vanish, Cut::Refuse])
        .expect("invariant: four of them");
    let sign = if rng.chance(500) { 1 } else { -1 };
    let fault = match card {
        Card::KillLeader => Fault::Kill(Victims::One(Target::Leader)),
        Card::KillFollower => Fault::Kill(Victims::One(follower)),
        // In a cluster of three the minority is the leader alone, which `KillLeader` covers.
        Card::KillMinority => (minority(members) > 1).then_some(Fault::Kill(Victims::Minority))?,
        Card::KillAll => Fault::Kill(Victims::All),
        Card::PauseLeader => Fault::Pause(Victims::One(Target::Leader)),
        Card::PauseFollower => Fault::Pause(Victims::One(follower)),
        Card::PauseMinority => (minority(members) > 1).then_some(Fault::Pause(Victims::Minority))?,
        Card::PauseAll => Fault::Pause(Victims::All),
        Card::Freeze => Fault::Freeze(either),
        Card::LoseLeader => Fault::Lose(Target::Leader),
        Card::LoseFollower => Fault::Lose(follower),
        Card::IsolateLeader => Fault::Isolate {
            target: Target::Leader,
            cut,
        },
        Card::IsolateFollower => Fault::Isolate { target: follower, cut },
        Card::Deaf => Fault::OneWay {
            target: either,
            way: Way::Deaf,
            cut,
        },
        Card::Mute => Fault::OneWay {
            target: either,
            way: Way::Mute,
            cut,
        },
        Card::Bridge => Fault::Bridge { middle: either, cut },
        Card::Split => {
            let all = shuffled((0..members).map(MemberIndex).collect(), rng);
            let most = u64::try_from(minority(members)).unwrap_or(u64::MAX);
            let count = 1 + below(most, rng);
            let mut minority: Vec<_> = all.into_iter().take(count).collect();
            minority.sort_unstable();
            Fault::Split { minority, cut }
        }
        Card::Flap => Fault::Flap(either),
        Card::Slow => Fault::Slow {
            target: either,
            delay_ms: rng.between(20, 300),
        },
        Card::BelowReserve => abilities.volumes.then_some(Fault::DiskFull {
            target: either,
            fill: Fill::BelowReserve,
        })?,
        Card::DiskFull => abilities.volumes.then_some(Fault::DiskFull {
            target: either,
            fill: Fill::Full,
        })?,
        Card::DiskHang => abilities.clocks.then_some(Fault::DiskHang(either))?,
        Card::Names => abilities.clocks.then_some(Fault::Names)?,
        Card::Crowd => abilities.few_files.then_some(Fault::Crowd(either))?,
        Card::ClockWithin => abilities.clocks.then_some(Fault::Clock {
            target: either,
            ppm: sign * 10_000,
        })?,
        Card::ClockBeyond => abilities.clocks.then_some(Fault::Clock {
            target: either,
            ppm: sign * 100_000,
        })?,
    };
    Some(fault)
}

/// Draws how long a fault lasts: long enough to win and lose an election (1 to 2 s), short enough for many faults per
/// minute.
fn lasting(fault: &Fault, rng: &mut Rng) -> Duration {
    let (least, most) = match fault {
        // From the restart of a crash loop to longer than an election.
        Fault::Kill(_) => (100, 4000),
        // Shorter than an election timeout, a pause has no effect; longer, there is a new leader when the process
        // continues.
        Fault::Pause(_) => (300, 4000),
        Fault::Freeze(_) => (5000, 8000),
        // Longer than every timeout by which members detect dead connections.
        Fault::Lose(_) | Fault::DiskHang(_) | Fault::SlowDisk { .. } => (3000, 8000),
        Fault::Crowd(_) => (2000, 4000),
        Fault::Isolate { .. } | Fault::OneWay { .. } | Fault::Bridge { .. } | Fault::Split { .. } => (1500, 5000),
        Fault::Flap(_) | Fault::Slow { .. } => (2000, 5000),
        Fault::DiskFull { .. } => (3000, 6000),
        // At 1 % it takes a while until the clock is visibly wrong.
        Fault::Clock { .. } | Fault::ClockStep { .. } => (5000, 9000),
        // Other faults occur during it, after which members look up each other's names.
        Fault::Names => (5000, 9000),
        Fault::RollBack => (3000, 3000),
    };
    ms(rng.between(least, most))
}

/// The items in random order.
pub fn shuffled<T>(mut items: Vec<T>, rng: &mut Rng) -> Vec<T> {
    for last in (1..items.len()).rev() {
        items.swap(last, below(u64::try_from(last + 1).unwrap_or(u64::MAX), rng));
    }
    items
}

fn below(bound: u64, rng: &mut Rng) -> usize {
    usize::try_from(rng.below(bound)).expect("invariant: below a usize")
}

fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVERYTHING: Abilities = Abilities {
        volumes: true,
        clocks: true,
        few_files: true,
    };

    fn plans() -> impl Iterator<Item = (usize, FaultPlan)> {
        (0..200).map(|seed| {
            let members = if seed % 2 == 0 { 3 } else { 5 };
            (members, draw(seed, members, Duration::from_secs(300), EVERYTHING))
        })
    }

    #[test]
    fn a_seed_is_one_plan_and_another_seed_another() {
        let plan = |seed| draw(seed, 3, Duration::from_secs(60), EVERYTHING);
        assert_eq!(plan(7), plan(7));
        assert_ne!(plan(7), plan(8));
    }

    #[test]
    fn every_fault_is_healed_before_the_end_with_time_to_catch_up() {
        for (_, plan) in plans() {
            for planned in &plan.faults {
                assert!(
                    planned.at < planned.until && planned.until + TAIL <= plan.end,
                    "{planned:?}"
                );
            }
        }
    }

    #[test]
    fn never_is_more_than_a_minority_impaired_unless_the_fault_is_of_all() {
        for (members, plan) in plans() {
            for planned in &plan.faults {
                let same_time = |other: &&Planned| other.at < planned.until && planned.at < other.until;
                let together: Vec<_> = plan.faults.iter().filter(same_time).collect();
                let impaired: usize = together.iter().map(|other| other.fault.impaired(members)).sum();
                let of_all = together
                    .iter()
                    .any(|other| matches!(other.fault, Fault::Kill(Victims::All) | Fault::Pause(Victims::All)));
                assert!(
                    impaired <= minority(members) || of_all,
                    "{members} members: {together:?}"
                );
                for other in together.into_iter().filter(|other| *other != planned) {
                    let clash = other.fault.class().clashes(planned.fault.class());
                    assert!(!clash, "{other:?} and {planned:?}");
                }
            }
        }
    }

    #[test]
    fn some_minutes_have_every_kind_and_some_faults_within_others() {
        let (_, plan) = plans().nth(1).unwrap();
        let kinds: std::collections::BTreeSet<_> = plan.faults.iter().map(|planned| planned.fault.kind()).collect();
        assert!(kinds.len() >= 24, "{kinds:?}");
        let within = plan.faults.windows(2).filter(|pair| pair[1].at < pair[0].until).count();
        assert!(within > 3, "{within}");
    }

    #[test]
    fn disks_hang_for_longer_than_a_write_may_wait_where_there_is_time_for_it() {
        let long = |plan: &FaultPlan| {
            let disks = plan
                .faults
                .iter()
                .filter(|planned| planned.fault.class() == Class::Volume);
            disks
                .filter(|planned| planned.until - planned.at >= ms(LONG_MS.0))
                .count()
        };
        let of_long_runs: usize = plans().map(|(_, plan)| long(&plan)).sum();
        assert!(of_long_runs > 200, "about one a run: {of_long_runs}");
        for seed in 0..50 {
            let plan = draw(seed, 3, LONG_RUN, EVERYTHING);
            assert_eq!(long(&plan), 0, "{plan:?}");
            assert!(plan.faults.iter().all(|planned| planned.fault != Fault::Names));
        }
    }

    #[test]
    fn wishes_for_shards_begin_with_all_and_differ_from_one_to_the_next() {
        for seed in 0..100 {
            let layouts = draw_layouts(seed, 8, 5, Duration::from_secs(120));
            assert_eq!(layouts[0].shards, 8);
            assert!(layouts.len() >= 4, "{layouts:?}");
            assert!(
                layouts.iter().all(|layout| (1..=8).contains(&layout.shards)),
                "{layouts:?}"
            );
            assert!(
                layouts.windows(2).all(|pair| pair[0].shards != pair[1].shards),
                "{layouts:?}"
            );
        }
        let one = draw_layouts(1, 1, 3, Duration::from_secs(60));
        assert!(
            one.iter().all(|layout| (layout.shards, layout.replicas) == (1, None)),
            "{one:?}"
        );
    }

    #[test]
    fn what_the_machine_cannot_do_is_not_planned() {
        for seed in 0..50 {
            let plan = draw(seed, 3, Duration::from_secs(120), Abilities::default());
            assert!(
                plan.faults.iter().all(|planned| !matches!(
                    planned.fault,
                    Fault::DiskFull { .. } | Fault::DiskHang(_) | Fault::Names | Fault::Clock { .. }
                )),
                "{plan:?}"
            );
            assert!(!plan.faults.is_empty());
        }
    }
}
