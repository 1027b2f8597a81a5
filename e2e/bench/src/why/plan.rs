//! Which trouble each run has. Pure: the same seed gives the same runs.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use althing_harness::chaos::fault::{Fault, Fill, Target, Victims};
use althing_harness::chaos::plan::{Abilities, shuffled};
use althing_insight::Cause;
use althing_lincheck::rng::Rng;

use super::super::named;

/// A kind of trouble with a known cause.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// A member's disk answers only now and then.
    SlowDisk,
    /// A member's messages arrive late.
    SlowNetwork,
    /// A member's volume has less free space than its reserve.
    FullVolume,
    /// A process is stopped for some seconds.
    Pause,
    /// A member's time of day jumps.
    ClockStep,
    /// Clients write one key of many shards again and again.
    HotKey,
    /// A client lists everything again and again.
    ListStorm,
    /// Clients send much more of one kind of request.
    Overload,
    /// Compactions and defragmentations, one after another.
    Upkeep,
    /// A member's process is killed and stays away.
    LostMember,
    /// The leader's process is killed and starts again.
    LostLeader,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 11] = [
        Self::SlowDisk,
        Self::SlowNetwork,
        Self::FullVolume,
        Self::Pause,
        Self::ClockStep,
        Self::HotKey,
        Self::ListStorm,
        Self::Overload,
        Self::Upkeep,
        Self::LostMember,
        Self::LostLeader,
    ];

    /// The name in tables, files and on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::SlowDisk => "slow-disk",
            Self::SlowNetwork => "slow-network",
            Self::FullVolume => "full-volume",
            Self::Pause => "pause",
            Self::ClockStep => "clock-step",
            Self::HotKey => "hot-key",
            Self::ListStorm => "list-storm",
            Self::Overload => "overload",
            Self::Upkeep => "upkeep",
            Self::LostMember => "lost-member",
            Self::LostLeader => "lost-leader",
        }
    }

    /// The right answer.
    pub const fn cause(self) -> Cause {
        match self {
            Self::SlowDisk => Cause::SlowDisk,
            Self::SlowNetwork => Cause::Network,
            Self::FullVolume => Cause::FullVolume,
            Self::Pause => Cause::Pause,
            Self::ClockStep => Cause::Clock,
            Self::HotKey => Cause::HotShard,
            Self::ListStorm => Cause::ListStorm,
            Self::Overload => Cause::Load,
            Self::Upkeep => Cause::Maintenance,
            Self::LostMember => Cause::LostMember,
            Self::LostLeader => Cause::Restart,
        }
    }

    /// Whether it may hurt no client. Then there is nothing to explain, and "nothing unusual" is no wrong answer.
    pub(super) const fn may_be_harmless(self) -> bool {
        matches!(self, Self::Upkeep)
    }

    /// Whether a process ends. When it starts again, it remembers nothing of the time before.
    const fn ends_a_process(self) -> bool {
        matches!(self, Self::LostMember | Self::LostLeader)
    }

    /// Whether this machine can do it.
    pub(super) const fn is_possible(self, abilities: Abilities) -> bool {
        match self {
            Self::SlowDisk | Self::ClockStep => abilities.clocks,
            Self::FullVolume => abilities.volumes,
            Self::SlowNetwork
            | Self::Pause
            | Self::HotKey
            | Self::ListStorm
            | Self::Overload
            | Self::Upkeep
            | Self::LostMember
            | Self::LostLeader => true,
        }
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        named(&Self::ALL, Self::name, "fault", text)
    }
}

/// What clients send besides the usual load.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Request {
    /// A put, always of the same key.
    PutOneKey,
    /// A put of one of many keys in all shards.
    Put,
    /// A read of one key.
    Get,
    /// A question for all leases.
    Leases,
    /// A list of all keys with their values.
    List,
    /// A compaction up to now, and a defragmentation of one member.
    Upkeep,
}

/// What goes wrong in a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Trouble {
    /// A fault of a machine or a process.
    Fault {
        /// The fault.
        fault: Fault,
        /// How long it lasts; `None`: until `why` has answered.
        lasts: Option<Duration>,
    },
    /// Requests at a constant rate.
    Requests {
        /// The request.
        request: Request,
        /// How many are sent in a second.
        per_second: u32,
    },
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fault { fault, lasts: None } => write!(f, "{fault}"),
            Self::Fault {
                fault,
                lasts: Some(lasts),
            } => write!(f, "{fault} for {:.1} s", lasts.as_secs_f64()),
            Self::Requests { request, per_second } => {
                let what = match request {
                    Request::PutOneKey => "puts of one key",
                    Request::Put => "puts of many keys",
                    Request::Get => "reads of one key",
                    Request::Leases => "questions for all leases",
                    Request::List => "lists of all keys",
                    Request::Upkeep => "compactions and defragmentations",
                };
                write!(f, "{per_second} {what} a second")
            }
        }
    }
}

/// A run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Run {
    /// Its kind.
    pub kind: Kind,
    /// Its details.
    pub trouble: Trouble,
}

/// Draws the runs of a seed in rounds. A round has each of these kinds at most once, as far as this machine can do it.
pub fn draw(seed: u64, runs: usize, kinds: &[Kind], abilities: Abilities) -> Vec<Vec<Run>> {
    let possible: Vec<Kind> = kinds
        .iter()
        .copied()
        .filter(|kind| kind.is_possible(abilities))
        .collect();
    let mut rng = Rng::split(seed, "why", 0);
    let mut rounds = Vec::new();
    let mut left = if possible.is_empty() { 0 } else { runs };
    while left > 0 {
        let mut round = shuffled(possible.clone(), &mut rng);
        round.truncate(left);
        left -= round.len();
        // The others need the members' memory of the time before.
        round.sort_by_key(|kind| kind.ends_a_process());
        let run = |kind| Run {
            kind,
            trouble: trouble(kind, &mut rng),
        };
        rounds.push(round.into_iter().map(run).collect());
    }
    rounds
}

/// Draws the details of a run.
fn trouble(kind: Kind, rng: &mut Rng) -> Trouble {
    let target = *rng
        .pick(&[Target::Leader, Target::Follower(0), Target::Follower(1)])
        .expect("invariant: three of them");
    let fault = |fault| Trouble::Fault { fault, lasts: None };
    let short = |fault, millis| Trouble::Fault {
        fault,
        lasts: Some(Duration::from_millis(millis)),
    };
    let requests = |request, per_second: u64| Trouble::Requests {
        request,
        per_second: u32::try_from(per_second).unwrap_or(u32::MAX),
    };
    match kind {
        // Shorter than election timeouts: otherwise it would be a disk that hangs.
        Kind::SlowDisk => fault(Fault::SlowDisk {
            target,
            wait_ms: rng.between(150, 450),
        }),
        // The same for messages, which are delayed both ways.
        Kind::SlowNetwork => fault(Fault::Slow {
            target,
            delay_ms: rng.between(20, 200),
        }),
        Kind::FullVolume => fault(Fault::DiskFull {
            target,
            fill: Fill::BelowReserve,
        }),
        // Members sleep for five seconds between two samples. So the next one is late by three at least.
        Kind::Pause => short(Fault::Pause(Victims::One(target)), rng.between(8_000, 11_000)),
        Kind::ClockStep => {
            let tens = i8::try_from(rng.between(1, 60)).unwrap_or(i8::MAX);
            let tens = if rng.chance(500) { tens } else { -tens };
            fault(Fault::ClockStep { target, tens })
        }
        // Many times the usual load, and a small part of what two cores can do: other clusters run beside this one.
        Kind::HotKey => requests(Request::PutOneKey, rng.between(150, 450)),
        Kind::ListStorm => requests(Request::List, rng.between(10, 30)),
        Kind::Overload => {
            let request = rng.pick(&[Request::Put, Request::Get, Request::Leases]);
            let request = *request.expect("invariant: three of them");
            requests(request, rng.between(250, 600))
        }
        Kind::Upkeep => requests(Request::Upkeep, 2),
        Kind::LostMember => fault(Fault::Kill(Victims::One(target))),
        Kind::LostLeader => short(Fault::Kill(Victims::One(Target::Leader)), rng.between(500, 4_000)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVERYTHING: Abilities = Abilities {
        volumes: true,
        clocks: true,
        few_files: false,
    };

    #[test]
    fn a_seed_is_one_series_of_runs_and_another_seed_another() {
        let draw = |seed| draw(seed, 30, &Kind::ALL, EVERYTHING);
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
    }

    #[test]
    fn a_round_has_each_kind_once_and_ends_with_those_that_end_a_process() {
        for seed in 0..50 {
            let rounds = draw(seed, 30, &Kind::ALL, EVERYTHING);
            let lengths: Vec<usize> = rounds.iter().map(Vec::len).collect();
            assert_eq!(lengths, [11, 11, 8]);
            for round in rounds {
                let mut kinds: Vec<Kind> = round.iter().map(|run| run.kind).collect();
                assert!(kinds.is_sorted_by_key(|kind| kind.ends_a_process()), "{kinds:?}");
                kinds.sort_unstable();
                kinds.dedup();
                assert_eq!(kinds.len(), round.len());
            }
        }
    }

    #[test]
    fn what_the_machine_cannot_do_is_left_out() {
        let rounds = draw(1, 20, &Kind::ALL, Abilities::default());
        let needs_more = |run: &Run| matches!(run.kind, Kind::SlowDisk | Kind::ClockStep | Kind::FullVolume);
        assert!(!rounds.iter().flatten().any(needs_more), "{rounds:?}");
        assert_eq!(rounds.iter().flatten().count(), 20);
        assert!(draw(1, 20, &[Kind::FullVolume], Abilities::default()).is_empty());
    }
}
