//! The times that the product has called restorable, and until when that holds. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::clock::DAY;
use crate::model::{Expected, Tenant};
use crate::step::{EXPIRY_AGE, Schedule};

/// An expiry rule must keep objects for the window, plus the time between two full backups and a day.
pub(crate) const WINDOW_UNDER_RULE: u64 = EXPIRY_AGE - 2 * DAY;

/// A schedule in one cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Saver {
    pub(crate) schedule: Schedule,
    pub(crate) site: usize,
    /// `None`: it saves all keyspaces.
    pub(crate) only: Option<&'static str>,
}

impl Saver {
    pub(crate) fn saves(&self, tenant: &Tenant) -> bool {
        !tenant.is_purged && tenant.home.site == self.site && self.only.is_none_or(|only| only == tenant.name)
    }
}

/// What has named a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Ground {
    FullRun,
    ChangesRun,
    WindowStart,
    Follower,
    /// The end of a follower's window for all its keyspaces.
    FollowerOfAll,
    /// A follower has saved the last changes at Ctrl-C.
    Interruption,
    /// Nothing has changed between two other times.
    Unchanged,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Promise {
    pub(crate) saver: Saver,
    /// The number of the tenant.
    pub(crate) tenant: usize,
    pub(crate) time: u64,
    pub(crate) ground: Ground,
    /// Whether it holds for a restore of the whole cluster too.
    pub(crate) is_of_cluster: bool,
}

impl Promise {
    pub(crate) fn expected(&self) -> Expected {
        match self.ground {
            Ground::FullRun => Expected::FullAt(self.time),
            Ground::ChangesRun
            | Ground::WindowStart
            | Ground::Follower
            | Ground::FollowerOfAll
            | Ground::Interruption
            | Ground::Unchanged => Expected::At(self.time),
        }
    }
}

#[derive(Default)]
pub(crate) struct Promises {
    made: BTreeSet<Promise>,
    /// What each has promised before this time may be deleted by its retention.
    horizons: BTreeMap<Saver, u64>,
    /// The same for the expiry rule.
    pub(crate) expiry_horizon: u64,
    /// When each tenant last came to its cluster by a move.
    pub(crate) arrivals: BTreeMap<usize, u64>,
}

impl Promises {
    pub(crate) fn add(&mut self, promise: Promise) {
        self.made.insert(promise);
    }

    /// Adds one about a whole window, unless the tenant came later: the operator then begins its window with its first backup.
    pub(crate) fn add_if_saved(&mut self, promise: Promise) {
        let since = self.arrivals.get(&promise.tenant).copied().unwrap_or(0);
        let is_earlier = |made: &Promise| {
            (made.saver, made.tenant) == (promise.saver, promise.tenant) && (since..=promise.time).contains(&made.time)
        };
        if self.made.iter().any(is_earlier) {
            self.add(promise);
        }
    }

    /// Whether a site has saved all its keyspaces.
    pub(crate) fn has_joined(&self, site: usize) -> bool {
        let mut savers = self.made.iter().map(|made| made.saver);
        savers.any(|saver| saver.site == site && saver.only.is_none())
    }

    /// Notes that a writer may have deleted what is older than `from`, but for the days that it keeps.
    pub(crate) fn note_pruning(&mut self, saver: Saver, from: u64, now: u64) {
        if let Some(retention) = saver.schedule.writer().retention {
            let horizon = self.horizons.entry(saver).or_default();
            *horizon = from.min(now - retention.seconds.unwrap_or(0)).max(*horizon);
        }
    }

    /// Those that hold now, and one time in each pause between two of them in which the tenant did not change.
    pub(crate) fn holding(&self, tenants: &[Tenant]) -> Vec<Promise> {
        let horizon = |saver| self.expiry_horizon.max(self.horizons.get(saver).copied().unwrap_or(0));
        let holding = self.made.iter().filter(|made| made.time >= horizon(&made.saver));
        let mut holding = Vec::from_iter(holding.copied());
        let unchanged = holding.array_windows().filter_map(|[one, next]| {
            let is_same = (one.saver, one.tenant) == (next.saver, next.tenant) && one.time + 1 < next.time;
            let unchanged_since = tenants[one.tenant].unchanged_since(next.time)?;
            (is_same && unchanged_since < one.time).then_some(Promise {
                time: one.time.midpoint(next.time),
                ground: Ground::Unchanged,
                is_of_cluster: false,
                ..*one
            })
        });
        let unchanged = Vec::from_iter(unchanged);
        holding.extend(unchanged);
        holding
    }
}
