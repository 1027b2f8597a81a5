//! What a seed draws.

use althing_admin::DEFAULT_KEYSPACE;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

pub(super) const TENANTS: [&str; 2] = ["blue", "green"];

/// The tenants of an order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Scope {
    All,
    One(&'static str),
}

/// Numbers are those of the two sites. None waits for the end of what it begins, unless it says so.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// Milliseconds.
    Wait(u64),
    /// Ends all faults, and waits until each tenant has one home, and its standby has caught up.
    Settle,
    /// A planned promotion to the site.
    Plan(usize, Scope),
    /// Waits a moment for the other site's request, and declares the same order.
    Consent(usize),
    Cancel(usize),
    /// Waits until the site's agent has read the order.
    Force(usize, Scope),
    /// An order from Git's history is applied again.
    Revert(usize),
    /// All of it is destroyed, and the files are applied again.
    Lose(usize),
    /// From the bucket.
    CutOff(usize),
    /// The response to the site's next write of the table is lost.
    LoseAnswer(usize),
    /// Earlier writes reach the bucket once more.
    RepeatWrites,
    StopAgents(usize),
    RestartAgents(usize),
    /// To the other cluster of its home's site.
    Move(&'static str),
    /// Deleted and purged at its home, and declared again.
    Recreate(&'static str),
    /// Purged wherever it is only a standby.
    DropStandby(&'static str),
    /// Days pass, and the bucket's rule deletes what is old.
    Days,
}

/// With their weights.
pub(super) const KINDS: [(&str, u32); 17] = [
    ("Wait", 10),
    ("Settle", 8),
    ("Plan", 12),
    ("Consent", 2),
    ("Cancel", 3),
    ("Force", 7),
    ("Revert", 2),
    ("Lose", 4),
    ("CutOff", 4),
    ("LoseAnswer", 2),
    ("RepeatWrites", 2),
    ("StopAgents", 3),
    ("RestartAgents", 3),
    ("Move", 4),
    ("Recreate", 2),
    ("DropStandby", 2),
    ("Days", 2),
];

/// The clusters of each site, and the steps.
pub(super) fn draw(seed: u64, count: usize) -> (usize, Vec<Step>) {
    let (mut random, mut steps) = (StdRng::seed_from_u64(seed), Vec::new());
    steps.extend(random.random_bool(0.8).then_some(Step::Settle));
    while steps.len() < count {
        let (site, name) = (random.random_range(0..2), *TENANTS.choose(&mut random).unwrap());
        let scopes = [
            Scope::All,
            Scope::All,
            Scope::One(name),
            Scope::One(name),
            Scope::One(DEFAULT_KEYSPACE),
        ];
        let (scope, pause) = (
            *scopes.choose(&mut random).unwrap(),
            Step::Wait(random.random_range(0..2_500)),
        );
        let is_often = random.random_bool(0.7);
        steps.extend(
            match KINDS.choose_weighted(&mut random, |(_, weight)| *weight).unwrap().0 {
                "Wait" => vec![pause],
                "Settle" => vec![Step::Settle],
                "Plan" if is_often => vec![
                    Step::Plan(site, scope),
                    Step::Consent(1 - site),
                    Step::Wait(random.random_range(0..1_200)),
                ],
                "Plan" => vec![Step::Plan(site, scope)],
                "Consent" => vec![Step::Consent(site)],
                "Cancel" => vec![Step::Cancel(site)],
                "Force" => vec![Step::Force(site, scope), pause],
                "Revert" => vec![Step::Revert(site)],
                "Lose" if is_often => vec![Step::Lose(site)],
                "Lose" => vec![Step::Lose(0), Step::Lose(1)],
                "CutOff" if is_often => vec![Step::CutOff(site), pause],
                "CutOff" => vec![Step::CutOff(0), Step::CutOff(1), pause],
                "LoseAnswer" => vec![Step::LoseAnswer(site)],
                "RepeatWrites" => vec![Step::RepeatWrites],
                // Long enough for the former home's backups to go on after the order.
                "StopAgents" if is_often => {
                    vec![Step::StopAgents(site), Step::Force(1 - site, scope), Step::Wait(9_000)]
                }
                "StopAgents" => vec![Step::StopAgents(site)],
                "RestartAgents" => vec![Step::RestartAgents(site)],
                "Move" => vec![Step::Settle, Step::Move(name)],
                "Recreate" => vec![Step::Settle, Step::Recreate(name)],
                "DropStandby" => vec![Step::DropStandby(name)],
                "Days" => vec![Step::Days],
                other => unreachable!("{other}"),
            },
        );
    }
    (random.random_range(1..=2), steps)
}
