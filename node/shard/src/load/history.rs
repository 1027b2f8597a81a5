//! What the scheduler remembers of the load between two plans.

use crate::load::sample::CLUSTER_REQUESTS_MAX;
use crate::load::{LoadSample, LoadWindow, MemberCapacity};
use crate::meta::MetaState;
use althing_raft::ids::{GroupId, MemberId, Now};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Length of a window. Load counts when two in a row show it, and the cluster was not idle before them: a burst
/// may fall on the border between two.
const WINDOW: Duration = Duration::from_secs(10);
/// Length of a new scheduler's first window: nothing is balanced before its end.
const FIRST_WINDOW: Duration = Duration::from_secs(2);
/// Most sampled requests in a window: more than all members report in that time.
const WINDOW_REQUESTS_MAX: usize = 16 * CLUSTER_REQUESTS_MAX;
/// How long load is expected back after the cluster has become idle.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// The load of the last two windows, and which shards are cold. Clones share their data.
///
/// Unknown load is never taken for none: a new scheduler starts without history, and there is none while a member runs
/// a release that reports no load.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LoadHistory {
    /// Members whose last report had no sample.
    unmeasured: BTreeSet<MemberId>,
    /// When the present window began.
    opened: Option<Now>,
    samples: BTreeMap<MemberId, Vec<Arc<LoadSample>>>,
    /// Number of requests in `samples`.
    requests: usize,
    last: Option<Arc<LoadWindow>>,
    previous: Option<Arc<LoadWindow>>,
    /// The latest window between two others with load, and when the later one ended.
    busy: Option<(Now, Arc<LoadWindow>)>,
    /// Number of windows in a row in which the cluster was not idle.
    busy_windows: u32,
    /// For each cold shard, the length of the windows in a row in which it was.
    cold: Arc<BTreeMap<GroupId, Duration>>,
    /// As each member has last reported it.
    capacities: BTreeMap<MemberId, Arc<MemberCapacity>>,
}

impl LoadHistory {
    /// Takes in the sample of a member's report, or that it had none.
    pub fn record(&mut self, member: MemberId, sample: Option<LoadSample>, now: Now) {
        let Some(sample) = sample else {
            self.unmeasured.insert(member);
            return;
        };
        self.unmeasured.remove(&member);
        self.opened.get_or_insert(now);
        let is_recent = (1..=WINDOW.as_millis()).contains(&sample.millis.into());
        if is_recent && self.requests + sample.requests.len() <= WINDOW_REQUESTS_MAX {
            self.requests += sample.requests.len();
            self.samples.entry(member).or_default().push(Arc::new(sample));
        }
    }

    /// Takes in the capacity of a member's report, or that it had none.
    pub fn record_capacity(&mut self, member: MemberId, capacity: Option<MemberCapacity>) {
        match capacity {
            Some(capacity) => self.capacities.insert(member, Arc::new(capacity)),
            None => self.capacities.remove(&member),
        };
    }

    pub(crate) fn capacity(&self, member: MemberId) -> Option<&MemberCapacity> {
        self.capacities.get(&member).map(Arc::as_ref)
    }

    /// Ends the present window if that is due. Must be called before every plan.
    pub fn advance(&mut self, state: &MetaState, now: Now) {
        self.capacities.retain(|member, _| state.members.contains_key(member));
        if !self.unmeasured.is_empty() {
            let mut unmeasured = std::mem::take(&mut self.unmeasured);
            unmeasured.retain(|member| state.members.contains_key(member));
            *self = Self {
                unmeasured,
                capacities: std::mem::take(&mut self.capacities),
                ..Self::default()
            };
        }
        let length = if self.last.is_some() { WINDOW } else { FIRST_WINDOW };
        if self.samples.is_empty() || self.opened.is_none_or(|opened| now.since(opened) < length) {
            return;
        }
        let members = std::mem::take(&mut self.samples).into_values();
        let window = LoadWindow::of(members.map(|samples| samples.into_iter().map(Arc::unwrap_or_clone).collect()));
        (self.opened, self.requests) = (Some(now), 0);
        let cold = state
            .shards
            .iter()
            .filter(|(_, shard)| window.rate(shard.keyspace, &shard.span).load() < window.cold())
            .map(|(group, _)| (*group, self.cold_for(*group) + length));
        self.cold = Arc::new(cold.collect());
        self.busy.take_if(|(ended, _)| now.since(*ended) > PAUSE_MAX);
        self.busy_windows = if window.is_idle() {
            0
        } else {
            self.busy_windows.saturating_add(1)
        };
        if self.is_sustained() {
            self.busy = self.last.clone().map(|last| (now, last));
        }
        self.previous = self.last.replace(Arc::new(window));
    }

    /// Whether members report their load.
    pub(crate) fn is_reported(&self) -> bool {
        self.opened.is_some()
    }

    /// Whether the cluster has had load for longer than a window.
    pub(crate) fn is_sustained(&self) -> bool {
        self.busy_windows > 2
    }

    /// The last two windows, the later one first.
    pub(crate) fn windows(&self) -> Option<[&LoadWindow; 2]> {
        Some([self.last.as_deref()?, self.previous.as_deref()?])
    }

    /// The load to expect: that of the last window, or that from before a pause.
    pub(crate) fn expected(&self) -> Option<&LoadWindow> {
        let last = self.last.as_deref()?;
        let before_pause = self.busy.as_ref().filter(|_| last.is_idle());
        Some(before_pause.map_or(last, |(_, window)| window))
    }

    pub(crate) fn cold_for(&self, group: GroupId) -> Duration {
        self.cold.get(&group).copied().unwrap_or_default()
    }
}
