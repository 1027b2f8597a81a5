//! The faults as values, with everything that is chosen at random already chosen.

use std::fmt;
use std::time::Duration;

/// Index of a member in the cluster's list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberIndex(pub usize);

/// A member by its role at the time when the fault begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The leader; the first member if there is no leader.
    Leader,
    /// A follower: 0 is the member after the leader in the cluster's list, which wraps around.
    Follower(usize),
}

/// The members that a fault hits in the same way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victims {
    /// One member.
    One(Target),
    /// The largest minority, including the leader. The others must keep serving.
    Minority,
    /// All members. The cluster does not serve, but no acknowledged write may be lost.
    All,
}

/// How a network path is cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    /// Bytes are held back and arrive when the cut is healed, as after long retransmissions.
    Hold,
    /// Bytes are discarded although the sender believes that they were sent: a half-open connection.
    Swallow,
    /// As `Swallow`, and existing connections stay dead after the cut is healed, without a reset. Peers see this when a
    /// machine loses its power or a firewall forgets its connections.
    Vanish,
    /// Connections are reset, and new ones are refused.
    Refuse,
}

/// A direction of a member's traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// The member receives nothing, but can send.
    Deaf,
    /// The member cannot send, but receives.
    Mute,
}

/// How full a volume becomes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fill {
    /// Free space is below the reserve, so the member refuses writes.
    BelowReserve,
    /// No space is free.
    Full,
}

/// A fault. Each is healed at its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL, and a restart at the end.
    Kill(Victims),
    /// SIGSTOP, and SIGCONT at the end.
    Pause(Victims),
    /// A member is stopped for longer than any election takes.
    Freeze(Target),
    /// A machine is lost: the member is killed, none of its connections is closed, and it restarts at another address.
    Lose(Target),
    /// One member cannot exchange messages with the others.
    Isolate {
        /// The member.
        target: Target,
        /// How its paths are cut.
        cut: Cut,
    },
    /// One member's traffic is cut in one direction.
    OneWay {
        /// The member.
        target: Target,
        /// The direction.
        way: Way,
        /// How the paths are cut.
        cut: Cut,
    },
    /// Two halves cannot reach each other, and one member reaches both.
    Bridge {
        /// The member that reaches both halves.
        middle: Target,
        /// How the paths between the halves are cut.
        cut: Cut,
    },
    /// A random minority and the other members cannot reach each other.
    Split {
        /// The members of the minority.
        minority: Vec<MemberIndex>,
        /// How the paths between the two sides are cut.
        cut: Cut,
    },
    /// All connections of a member are reset again and again.
    Flap(Target),
    /// A member's traffic is delayed.
    Slow {
        /// The member.
        target: Target,
        /// Delay in each direction, in milliseconds.
        delay_ms: u64,
    },
    /// A member's volume is full until the end of the fault.
    DiskFull {
        /// The member.
        target: Target,
        /// How full the volume becomes.
        fill: Fill,
    },
    /// Operations on a member's disk wait, and neither succeed nor fail.
    DiskHang(Target),
    /// A member's disk answers only now and then, as a volume that has reached its limit of operations. No drawn plan
    /// contains it: a disk that hangs is worse.
    SlowDisk {
        /// The member.
        target: Target,
        /// How long operations wait, in milliseconds, before some are let through.
        wait_ms: u64,
    },
    /// Lookups of names wait at all members.
    Names,
    /// More clients connect to a member than it may have files open, and send nothing.
    Crowd(Target),
    /// A member is restarted with a clock that runs at another rate, and at the end with a correct one.
    Clock {
        /// The member.
        target: Target,
        /// Parts per million that the clock is too fast; negative: too slow.
        ppm: i32,
    },
    /// A member's time of day jumps, and back at the end. Elections and leases do not depend on it, so no drawn plan
    /// contains it.
    ClockStep {
        /// The member.
        target: Target,
        /// By how many times ten seconds it is ahead then.
        tens: i8,
    },
    /// A majority of volumes returns to its state at the start of the fault, including synced data. A cluster need not
    /// survive this, so no drawn plan contains it. Tests use it to show that the checker finds lost writes.
    RollBack,
}

/// What a fault changes. Two faults of one class would heal each other, so they never overlap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// A process.
    Process,
    /// The network paths between members.
    Paths,
    /// A process and its network paths.
    Machine,
    /// A volume.
    Volume,
    /// A client port.
    Port,
    /// The name servers.
    Names,
}

impl Class {
    /// Whether faults of these classes must not overlap.
    pub fn clashes(self, other: Self) -> bool {
        let part = |class| matches!(class, Self::Process | Self::Paths);
        self == other || (self == Self::Machine && part(other)) || (other == Self::Machine && part(self))
    }
}

/// A row of the report's table, for faults of the same kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind(pub &'static str);

impl Fault {
    /// The row that the fault belongs to.
    pub fn kind(&self) -> Kind {
        Kind(match self {
            Self::Kill(Victims::One(Target::Leader)) => "kill -9 the leader",
            Self::Kill(Victims::One(Target::Follower(_))) => "kill -9 a follower",
            Self::Kill(Victims::Minority) => "kill -9 a minority",
            Self::Kill(Victims::All) => "kill -9 all",
            Self::Pause(Victims::One(Target::Leader)) => "stop the leader",
            Self::Pause(Victims::One(Target::Follower(_))) => "stop a follower",
            Self::Pause(Victims::Minority) => "stop a minority",
            Self::Pause(Victims::All) => "stop all",
            Self::Freeze(_) => "stop a member for long",
            Self::Lose(Target::Leader) => "lose the leader's machine",
            Self::Lose(Target::Follower(_)) => "lose a follower's machine",
            Self::Isolate {
                target: Target::Leader, ..
            } => "isolate the leader",
            Self::Isolate { .. } => "isolate a follower",
            Self::OneWay { way: Way::Deaf, .. } => "one way: deaf",
            Self::OneWay { way: Way::Mute, .. } => "one way: mute",
            Self::Bridge { .. } => "bridge",
            Self::Split { .. } => "random split",
            Self::Flap(_) => "flapping connections",
            Self::Slow { .. } => "slow links",
            Self::DiskFull {
                fill: Fill::BelowReserve,
                ..
            } => "disk below its reserve",
            Self::DiskFull { fill: Fill::Full, .. } => "disk full",
            Self::DiskHang(_) => "disk hangs",
            Self::SlowDisk { .. } => "slow disk",
            Self::Names => "silent name server",
            Self::Crowd(_) => "too many clients",
            Self::Clock { ppm, .. } if ppm.abs() <= 10_000 => "clock rate within 1 %",
            Self::Clock { .. } => "clock rate off by 10 %",
            Self::ClockStep { .. } => "clock that jumps",
            Self::RollBack => "volumes rolled back",
        })
    }

    /// What the fault changes.
    pub fn class(&self) -> Class {
        match self {
            Self::Kill(_)
            | Self::Pause(_)
            | Self::Freeze(_)
            | Self::Clock { .. }
            | Self::ClockStep { .. }
            | Self::RollBack => Class::Process,
            Self::Lose(_) => Class::Machine,
            Self::Isolate { .. }
            | Self::OneWay { .. }
            | Self::Bridge { .. }
            | Self::Split { .. }
            | Self::Flap(_)
            | Self::Slow { .. } => Class::Paths,
            Self::DiskFull { .. } | Self::DiskHang(_) | Self::SlowDisk { .. } => Class::Volume,
            Self::Crowd(_) => Class::Port,
            Self::Names => Class::Names,
        }
    }

    /// The most members of `members` that it may keep from serving.
    pub fn impaired(&self, members: usize) -> usize {
        let of = |victims: &Victims| match victims {
            Victims::One(_) => 1,
            Victims::Minority => minority(members),
            Victims::All => members,
        };
        match self {
            Self::Kill(victims) | Self::Pause(victims) => of(victims),
            Self::Freeze(_)
            | Self::Lose(_)
            | Self::Isolate { .. }
            | Self::OneWay { .. }
            | Self::Flap(_)
            | Self::DiskFull { .. }
            | Self::DiskHang(_)
            | Self::SlowDisk { .. }
            | Self::Crowd(_)
            | Self::Clock { .. } => 1,
            // Each half has a majority only with the member in the middle, so no other member may fail.
            Self::Bridge { .. } => minority(members),
            Self::Split { minority, .. } => minority.len(),
            // Members keep their connections, and know the addresses of the others.
            Self::Slow { .. } | Self::Names | Self::ClockStep { .. } => 0,
            Self::RollBack => members,
        }
    }
}

/// The most members that may fail while the others still have a majority.
pub fn minority(members: usize) -> usize {
    members.saturating_sub(1) / 2
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader => f.write_str("the leader"),
            Self::Follower(number) => write!(f, "follower {number}"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(_) | Self::Pause(_) | Self::Names | Self::RollBack => f.write_str(self.kind().0),
            Self::Freeze(target) => write!(f, "stop {target} for long"),
            Self::Lose(target) => write!(f, "lose the machine of {target}"),
            Self::DiskHang(target) => write!(f, "the disk of {target} hangs"),
            Self::SlowDisk { target, wait_ms } => write!(f, "the disk of {target} answers every {wait_ms} ms"),
            Self::Crowd(target) => write!(f, "too many clients at {target}"),
            Self::Isolate { target, cut } => write!(f, "isolate {target} ({cut:?})"),
            Self::OneWay { target, way, cut } => write!(f, "{target} is {way:?} ({cut:?})"),
            Self::Bridge { middle, cut } => write!(f, "{middle} is the bridge between two halves ({cut:?})"),
            Self::Split { minority, cut } => {
                let members: Vec<_> = minority.iter().map(|member| member.0.to_string()).collect();
                write!(f, "members {} on one side ({cut:?})", members.join(", "))
            }
            Self::Flap(target) => write!(f, "connections of {target} break again and again"),
            Self::Slow { target, delay_ms } => write!(f, "{target} is {delay_ms} ms away"),
            Self::DiskFull { target, fill } => write!(f, "volume of {target}: {fill:?}"),
            Self::Clock { target, ppm } => write!(f, "clock of {target} off by {ppm} ppm"),
            Self::ClockStep { target, tens } => write!(f, "clock of {target} jumps by {} s", i32::from(*tens) * 10),
        }
    }
}

/// A fault with its time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Planned {
    /// When it begins, from the start of the clients.
    pub at: Duration,
    /// When it is healed.
    pub until: Duration,
    /// The fault.
    pub fault: Fault,
}
