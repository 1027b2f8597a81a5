//! What a seed draws.

use althing_admin::DEFAULT_KEYSPACE;
use althing_backup::catalog::Retention;
use althing_backup::manifest::Writer;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::clock::{DAY, HOUR};

/// The age at which the bucket's rule deletes objects.
pub(crate) const EXPIRY_AGE: u64 = 4 * DAY;

/// The writers in the folder. Each cluster has all of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Schedule {
    TwoDays,
    KeepTwo,
    KeepAll,
    /// Of one keyspace, as the next one.
    TenantKeepOne,
    TenantKeepAll,
}

impl Schedule {
    pub(crate) fn writer(self) -> Writer {
        let keep = |fulls, seconds| Some(Retention { fulls, seconds });
        let (name, retention) = match self {
            Self::TwoDays => (Some("two-days"), keep(1, Some(2 * DAY))),
            Self::KeepTwo => (Some("keep-two"), keep(2, None)),
            Self::KeepAll => (None, None),
            Self::TenantKeepOne => (Some("tenant-keep-one"), keep(1, None)),
            Self::TenantKeepAll => (Some("tenant-keep-all"), None),
        };
        Writer::new(name.map(str::to_owned), retention)
    }

    pub(crate) fn is_of_all(self) -> bool {
        !matches!(self, Self::TenantKeepOne | Self::TenantKeepAll)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    Write,
    /// Grants or revokes a lease without keys, which no revision shows.
    ChangeLeases,
    Full(Schedule),
    Changes(Schedule),
    /// Starts a continuous backup, in the place of the cluster's present one.
    Follow(Schedule),
    KillFollowers,
    /// By Ctrl-C, just after a write.
    InterruptFollowers,
    /// For so many seconds.
    Idle(u64),
    RollBack,
    Move,
    /// The next step with the name creates another tenant.
    Purge,
    Verify,
}

pub(crate) const ACTIONS: [(Action, u32); 23] = [
    (Action::Write, 14),
    (Action::ChangeLeases, 4),
    (Action::Full(Schedule::TwoDays), 7),
    (Action::Full(Schedule::KeepTwo), 9),
    (Action::Full(Schedule::KeepAll), 2),
    (Action::Full(Schedule::TenantKeepOne), 4),
    (Action::Changes(Schedule::TwoDays), 6),
    (Action::Changes(Schedule::KeepTwo), 2),
    (Action::Changes(Schedule::TenantKeepOne), 2),
    (Action::Changes(Schedule::TenantKeepAll), 1),
    (Action::Follow(Schedule::TwoDays), 3),
    (Action::Follow(Schedule::TenantKeepAll), 1),
    (Action::KillFollowers, 2),
    (Action::InterruptFollowers, 3),
    (Action::Idle(HOUR), 2),
    (Action::Idle(13 * HOUR), 4),
    (Action::Idle(DAY), 4),
    (Action::Idle(2 * DAY), 3),
    (Action::Idle(3 * DAY), 3),
    (Action::RollBack, 5),
    (Action::Move, 4),
    (Action::Purge, 3),
    (Action::Verify, 3),
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OutageKind {
    /// One write gets 503.
    Blip,
    /// One write succeeds, and its connection is reset.
    LostAnswer,
    /// All requests get 503, from a write on. A command is killed in it, and a follower outlasts it.
    Down,
    /// All requests get 403, from a write on. That ends a command at once, as four minutes of 503 would.
    Denied,
    LostAnswerThenDenied,
    /// The writes of `blue` get 403.
    DeniedTenant,
    /// One read gets 403.
    DeniedRead,
}

pub(crate) const OUTAGES: [OutageKind; 7] = [
    OutageKind::Blip,
    OutageKind::LostAnswer,
    OutageKind::Down,
    OutageKind::Denied,
    OutageKind::LostAnswerThenDenied,
    OutageKind::DeniedTenant,
    OutageKind::DeniedRead,
];

impl OutageKind {
    /// Until the end of its step.
    pub(crate) fn lasts(self) -> bool {
        !matches!(self, Self::Blip | Self::LostAnswer | Self::DeniedRead)
    }

    pub(crate) fn may_fail_command(self) -> bool {
        !matches!(self, Self::Blip | Self::LostAnswer)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Outage {
    pub(crate) kind: OutageKind,
    /// Writes that pass before it.
    pub(crate) after: u32,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    /// Seconds that pass before it.
    pub(crate) pause: u64,
    pub(crate) action: Action,
    /// A backup of all keyspaces is of this one's cluster.
    pub(crate) name: &'static str,
    pub(crate) outage: Option<Outage>,
}

impl Step {
    fn draw(dice: &mut StdRng, action: Action) -> Self {
        let (chance, writes) = match action {
            Action::Full(_) | Action::Changes(_) => (0.3, 9),
            Action::Write | Action::RollBack => (0.3, 3),
            Action::ChangeLeases
            | Action::Follow(_)
            | Action::KillFollowers
            | Action::InterruptFollowers
            | Action::Idle(_)
            | Action::Move
            | Action::Purge
            | Action::Verify => (0.0, 0),
        };
        let names = ["blue", "blue", "blue", "blue", "green", DEFAULT_KEYSPACE];
        // A location refuses `default` alone of a second cluster.
        let may_be_default = match action {
            Action::Full(schedule) | Action::Changes(schedule) | Action::Follow(schedule) => schedule.is_of_all(),
            Action::Move | Action::Purge => false,
            Action::Write
            | Action::ChangeLeases
            | Action::KillFollowers
            | Action::InterruptFollowers
            | Action::Idle(_)
            | Action::RollBack
            | Action::Verify => true,
        };
        Self {
            // Mostly more than the five seconds to which a time is exact.
            pause: *[1, 3, 7, 7, 20, 20, 90, 600].choose(dice).unwrap(),
            action,
            name: names[dice.random_range(0..names.len() - usize::from(!may_be_default))],
            outage: dice.random_bool(chance).then(|| Outage {
                kind: *OUTAGES.choose(dice).unwrap(),
                after: dice.random_range(0..writes),
            }),
        }
    }
}

pub(crate) struct Plan {
    pub(crate) has_expiry_rule: bool,
    pub(crate) steps: Vec<Step>,
}

impl Plan {
    /// A shorter plan of the same seed has the same first steps.
    pub(crate) fn draw(seed: u64, length: usize) -> Self {
        let dice = &mut StdRng::seed_from_u64(seed);
        let has_expiry_rule = dice.random_bool(0.5);
        let (mut steps, mut last_backup) = (Vec::new(), None);
        while steps.len() < length {
            let (mut action, _) = *ACTIONS.choose_weighted(dice, |(_, weight)| *weight).unwrap();
            let is_backup = matches!(action, Action::Full(_) | Action::Changes(_));
            // A run does most when it follows its own writer's last one, and a change.
            if is_backup {
                action = last_backup.filter(|_| dice.random_bool(0.5)).unwrap_or(action);
                last_backup = Some(action);
            }
            let step = Step::draw(dice, action);
            if is_backup && dice.random_bool(0.6) {
                let write = Step::draw(dice, Action::Write);
                steps.push(Step {
                    name: step.name,
                    ..write
                });
            }
            steps.push(step);
        }
        steps.truncate(length);
        Self { has_expiry_rule, steps }
    }
}
