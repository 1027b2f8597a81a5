//! What etcd does to its directories in one case, and the limits under which they are taken over.

use althing_proto::etcdserverpb::AlarmType;
use rand::prelude::*;

pub(super) const MIB: u64 = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Keys {
    /// Some hundred changes of a few keys, which every case has.
    #[default]
    Few,
    /// One value of so many MiB.
    Large(u64),
    /// So many values of 1 MiB.
    Bulk(u64),
    /// So many keys of 900 bytes.
    Long(usize),
    /// So many short keys, with a lease for each hundred.
    Leased(usize),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Users {
    #[default]
    None,
    /// So many users with a role each.
    Accounts(usize),
    Roles(usize),
    /// In one role.
    Permissions(usize),
    /// A role's name has so many bytes.
    LongName(usize),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum History {
    #[default]
    Plain,
    /// The last member is removed, and added again.
    Replaced,
    /// The same, as a learner that is promoted or not.
    Learner { is_promoted: bool },
    /// `member update` gives the last member another port, and its bootstrap flags stay.
    Moved,
    /// All are killed, and the first goes on with `--force-new-cluster`.
    Forced,
    /// A snapshot is restored for so many members, of which so many start.
    Restored { listed: usize, started: usize },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Layout {
    #[default]
    Plain,
    WalDir,
    /// The data directory is a volume with so many MiB free.
    Volume(u64),
    /// This path is a symbolic link.
    Link(&'static str),
    /// This path is a mount point.
    Mount(&'static str),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    pub(super) seed: u64,
    /// A family of `althing_harness::binaries`.
    pub(super) release: &'static str,
    pub(super) members: usize,
    pub(super) keys: Keys,
    pub(super) users: Users,
    pub(super) has_auth: bool,
    pub(super) alarm: Option<AlarmType>,
    pub(super) history: History,
    /// etcd 3.5 then has its members in a snapshot file.
    pub(super) snapshots_often: bool,
    pub(super) is_killed: bool,
    pub(super) has_auto_tls: bool,
    pub(super) layout: Layout,
    pub(super) memory_mib: u64,
    pub(super) segment_mib: u64,
    pub(super) reserve_mib: u64,
}

impl Scenario {
    pub(super) const PLAIN: Self = Self {
        seed: 0,
        release: "etcd",
        members: 1,
        keys: Keys::Few,
        users: Users::None,
        has_auth: false,
        alarm: None,
        history: History::Plain,
        snapshots_often: false,
        is_killed: false,
        has_auto_tls: false,
        layout: Layout::Plain,
        memory_mib: 2048,
        segment_mib: 64,
        reserve_mib: 128,
    };

    pub(super) fn draw(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let random = &mut random;
        let members = *[1, 1, 3].choose(random).unwrap();
        let keys = match random.random_range(0..12) {
            0..2 => Keys::Large(*[1, 3, 7, 11, 14].choose(random).unwrap()),
            2..4 => Keys::Bulk(random.random_range(2..100 / members as u64)),
            4..6 => Keys::Long(random.random_range(5_000..15_000)),
            6 => Keys::Leased(random.random_range(10_000..40_000)),
            _ => Keys::Few,
        };
        let users = match random.random_range(0..30) {
            0..10 => Users::Accounts(random.random_range(1..100)),
            10 => Users::Roles(*[9_000, 10_001].choose(random).unwrap()),
            11..13 => Users::Permissions(random.random_range(999..1_003)),
            13..15 => Users::LongName(random.random_range(1_023..1_027)),
            _ => Users::None,
        };
        let history = match (members, random.random_range(0..8)) {
            (3, 0) => History::Replaced,
            (3, 1) => History::Learner {
                is_promoted: random.random_bool(0.7),
            },
            (3, 2..4) | (1, 0) => History::Forced,
            (_, 4) => History::Moved,
            (_, 5) | (1, 1) => {
                let (listed, started) = *[(1, 1), (3, 2), (3, 3)].choose(random).unwrap();
                History::Restored { listed, started }
            }
            _ => History::Plain,
        };
        let layout = match random.random_range(0..16) {
            0..6 => Layout::Volume(random.random_range(20..450)),
            6 => Layout::WalDir,
            7 => Layout::Link("data"),
            8 => Layout::Link(
                ["data/member", "data/member/snap", "data/member/wal"]
                    .choose(random)
                    .unwrap(),
            ),
            9 => Layout::Mount(
                ["data/member", "data/member/snap", "data/member/wal"]
                    .choose(random)
                    .unwrap(),
            ),
            _ => Layout::Plain,
        };
        let alarm = *[AlarmType::Nospace, AlarmType::Corrupt].choose(random).unwrap();
        Self {
            seed,
            release: ["etcd-3.5", "etcd-3.6", "etcd"].choose(random).unwrap(),
            members,
            keys,
            users,
            has_auth: random.random_bool(0.3),
            alarm: random.random_bool(0.15).then_some(alarm),
            history,
            snapshots_often: random.random_bool(0.4),
            is_killed: random.random_bool(0.5),
            has_auto_tls: random.random_bool(0.25),
            layout,
            memory_mib: *[128, 200, 256, 2048].choose(random).unwrap(),
            segment_mib: *[4, 16, 64, 64].choose(random).unwrap(),
            reserve_mib: *[0, 16, 128, 128].choose(random).unwrap(),
        }
    }

    /// Words of the refusals for which it gives a cause.
    pub(super) fn refusals(&self) -> Vec<&'static str> {
        let is_restored = matches!(self.history, History::Restored { .. });
        let below_data = matches!(self.layout, Layout::Link(path) | Layout::Mount(path) if path != "data");
        let too_many_users = matches!(
            self.users,
            Users::Roles(9_990..) | Users::Permissions(1_001..) | Users::LongName(1_025..)
        );
        let causes = [
            (below_data, "outside that volume"),
            (matches!(self.layout, Layout::Volume(_)), "MiB free"),
            (matches!(self.keys, Keys::Large(2..)), "bytes, and the limit is"),
            (
                matches!(self.keys, Keys::Long(_) | Keys::Leased(_)) && self.memory_mib <= 256,
                "raise the limit to",
            ),
            (too_many_users, "users and roles cannot be loaded"),
            (self.history == History::Learner { is_promoted: false }, "is a learner"),
            (self.alarm.is_some() && !is_restored, "it has the alarm"),
            (
                (self.is_killed || self.alarm.is_some()) && !is_restored,
                "is only in its WAL",
            ),
        ];
        causes
            .into_iter()
            .filter_map(|(has, words)| has.then_some(words))
            .collect()
    }
}
