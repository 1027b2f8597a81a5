//! Faults as data.

use crate::world::ReadSpecData;
use serde::{Deserialize, Serialize};

/// One fault, with all its parameters. Machines are numbers from 0; times in nanoseconds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "snake_case")]
pub(crate) enum Fault {
    /// A process dies and comes back.
    Crash { machine: usize, down_ns: u64 },
    /// A process dies right after it next installs a snapshot.
    CrashAtInstall { machine: usize, down_ns: u64 },
    /// A snapshot of the current leader arrives although it was not asked for, as if a stream that was given up
    /// continued.
    StraySnapshot {
        machine: usize,
        #[serde(default)]
        group: u64,
    },
    /// A process dies again and again, soon after each start.
    Storm { machine: usize, times: u64, every_ns: u64 },
    /// A machine stops for a while: a process that swaps, or a virtual machine that migrates. Its clock may stop too.
    Pause {
        machine: usize,
        for_ns: u64,
        #[serde(default)]
        clock_stops: bool,
    },
    /// A machine vanishes without closing its connections. When it is back, its peers hear it at once, and it hears
    /// them only after they have given up their old connections to it.
    Vanish { machine: usize, down_ns: u64, deaf_ns: u64 },
    /// The links between the machines in `side` (a bit each) and the others are cut. `noticed` has a bit for each
    /// connection that breaks at once.
    Split { side: u64, noticed: u64 },
    /// One direction of one link is cut.
    OneWay { from: usize, to: usize },
    /// The current leader is cut off from all others.
    IsolateLeader {
        noticed: u64,
        #[serde(default)]
        group: u64,
    },
    /// A link fails and recovers in turns.
    Flap {
        one: usize,
        other: usize,
        times: u64,
        every_ns: u64,
    },
    /// All links work again.
    Heal,
    /// The current leader (or `instead`, if there is none) is asked to transfer its leadership.
    Transfer {
        to: Option<usize>,
        instead: usize,
        #[serde(default)]
        group: u64,
    },
    /// The next sync of a machine fails.
    SyncError { machine: usize },
    /// Syncs of a machine take long.
    SlowSync { machine: usize, sync_ns: u64, for_ns: u64 },
    /// A machine's disk has no space for new files for a while.
    DiskFull { machine: usize, for_ns: u64 },
    /// A machine's disk neither answers nor fails for a while. Then it continues, or the machine has been restarted.
    FreezeDisk {
        machine: usize,
        for_ns: u64,
        restarts: bool,
    },
    /// A machine's state store is much slower than its log.
    SlowStore { machine: usize, apply_ns: u64, for_ns: u64 },
    /// A machine's state store applies nothing, while its log continues.
    StallStore { machine: usize, for_ns: u64 },
    /// An administrator changes the wanted shards, drains a member or cancels an operation, as `choice` decides.
    Reshard { choice: u64 },
    /// A machine's clock jumps ahead.
    ClockJump { machine: usize, by_ns: u64 },
    /// The current leader (or `instead`, if there is none) is asked to change how reads are answered.
    Reads { wish: ReadSpecData, instead: usize },
    /// A machine's clock changes its rate: so many parts per million faster than true time, or slower if negative.
    Drift { machine: usize, ppm: i64 },
    /// One more member is wanted, or one less.
    Scale { machine: usize, join: bool },
    /// Another set of members (a bit each) is wanted, all at once.
    Exchange { next: u64 },
    /// A disk is lost, if the cluster can tolerate it.
    Wipe { machine: usize, down_ns: u64 },
    /// A volume is copied, and set back to that copy as soon as it has changed and the cluster can tolerate the loss.
    SetBack { machine: usize, down_ns: u64 },
    /// A bit of a sealed segment flips, if the cluster can tolerate the loss of that copy. `at` chooses the place.
    FlipBit { machine: usize, at: u64, down_ns: u64 },
}
