//! What a stage plays, as data: a link to the playground has it.

use super::StageError;
use super::picture::MemberState;
use crate::history::Op;
use crate::mutant::Mutant;
use crate::profile::Profile;
use crate::run::Run;
use crate::testbed::Fault;
use serde::{Deserialize, Serialize};

/// Longest time that an act may name, in nanoseconds. The page means "until it is started again" by it.
const TIME_MAX: u64 = 1_000_000 * 1_000_000_000;
/// Most shards that may be wanted: more do not fit on the page.
const SHARDS_MAX: u32 = 8;
/// Most members and clients of a scene: more do not fit on the page, and one of six machines stays free, as in all runs.
const CAST_MAX: Cast = Cast { members: 5, clients: 8 };
/// Members and clients of a scene whose script names none.
const USUAL_CAST: Cast = Cast { members: 3, clients: 3 };

/// How many members and clients a scene has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cast {
    pub(crate) members: usize,
    /// Those that read and write by themselves.
    pub(crate) clients: u32,
}

/// A run, and what a person did to it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Script {
    /// A prepared scene. Without one it is the run that the simulator draws from the seed.
    pub(crate) scene: Option<Scene>,
    /// Members of a scene.
    pub(crate) members: Option<usize>,
    /// Clients of a scene that read and write by themselves.
    pub(crate) clients: Option<u32>,
    /// The profile of a run without a scene.
    pub(crate) profile: Option<String>,
    /// A number, hexadecimal with 0x. As text, because JavaScript's numbers have fewer bits.
    pub(crate) seed: String,
    /// The rule that is broken on purpose, if any.
    pub(crate) mutant: Option<String>,
    /// Simulated seconds of chaos in a run without a scene.
    pub(crate) seconds: Option<u32>,
    /// What the person did, each after so many events.
    #[serde(default)]
    pub(crate) acts: Vec<(u64, Act)>,
}

/// The prepared scenes. Nothing fails in them by itself, and they have no end.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Scene {
    /// One Raft group, whose reads ask the leader.
    Group,
    /// One Raft group, whose members read under a roster lease.
    Leases,
    /// A keyspace of one shard.
    Shard,
    /// A keyspace of several shards, with transactions over them.
    Shards,
}

/// Something that a person does to a cluster.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "act", rename_all = "snake_case")]
pub(crate) enum Act {
    /// Breaks something, or repairs the network.
    Strike { fault: Fault },
    /// Starts a process that is down.
    Start { machine: usize },
    /// Asks a member for something, as a client.
    Ask { machine: usize, op: Op },
    /// Wants so many shards.
    Shards { wanted: u32 },
}

impl Act {
    /// Checks that it is possible in a cluster with these members. A link may name anything.
    pub(crate) fn check(&self, members: &[MemberState]) -> Result<(), String> {
        let (machine, time) = match self {
            Self::Start { machine } | Self::Ask { machine, .. } => (*machine, 0),
            Self::Strike {
                fault:
                    Fault::Crash { machine, down_ns: time }
                    | Fault::Wipe { machine, down_ns: time }
                    | Fault::Pause {
                        machine, for_ns: time, ..
                    }
                    | Fault::FreezeDisk {
                        machine, for_ns: time, ..
                    }
                    | Fault::ClockJump { machine, by_ns: time },
            } => (*machine, *time),
            Self::Strike {
                fault: Fault::Split { .. } | Fault::Heal,
            } => return Ok(()),
            Self::Strike { .. } => return Err("only the simulator itself makes this fault".to_owned()),
            Self::Shards { wanted } if (1..=SHARDS_MAX).contains(wanted) => return Ok(()),
            Self::Shards { .. } => return Err(format!("there can be 1 to {SHARDS_MAX} shards here")),
        };
        if members.iter().all(|member| member.number != machine) {
            return Err(format!("there is no member {machine}"));
        }
        if time > TIME_MAX {
            return Err("nothing may take longer than eleven days".to_owned());
        }
        Ok(())
    }
}

impl Script {
    /// The members and clients of its scene.
    pub(crate) fn cast(&self) -> Cast {
        Cast {
            members: self.members.unwrap_or(USUAL_CAST.members).clamp(1, CAST_MAX.members),
            clients: self.clients.unwrap_or(USUAL_CAST.clients).min(CAST_MAX.clients),
        }
    }

    /// The run that it is about.
    pub(crate) fn run(&self) -> Result<Run, StageError> {
        let profile = self.profile.as_deref().map(str::parse::<Profile>).transpose()?;
        let mutant = self.mutant.as_deref().map(str::parse::<Mutant>).transpose()?;
        Ok(Run {
            seed: number(&self.seed)?,
            profile: profile.unwrap_or_default(),
            mutant,
            seconds: self.seconds,
            trace: false,
        })
    }
}

fn number(text: &str) -> Result<u64, StageError> {
    let parsed = match text.strip_prefix("0x") {
        Some(hex) => u64::from_str_radix(hex, 16),
        None => text.parse(),
    };
    parsed.map_err(|_| StageError::Seed(text.to_owned()))
}
