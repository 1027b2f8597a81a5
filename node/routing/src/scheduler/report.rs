//! Reports the state of this member's replicas to the scheduler.

use crate::platform::Platform;
use crate::revisions::sequencers;
use crate::rpc::replica_command::{GroupDto, ViewDto};
use althing_raft::ids::{GroupId, Index, LogPosition, Now, Term};
use althing_raft::io::Role;
use althing_shard::map::FeatureLevel;
use althing_shard::multi_raft::GroupView;
use althing_shard::scheduler::{GroupReport, PeerReport};
use bytes::Bytes;
use futures::lock::Mutex;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

/// Shortest time over which writes are counted: less would show bursts as load.
const RATE_WINDOW: Duration = Duration::from_millis(900);
/// A shard's middle is looked for again when its bytes have changed by one part in so many: it costs a walk.
const MIDDLE_PART: u64 = 8;
/// Bytes of a shard below which its middle is looked for at every change: the walk is short.
const MIDDLE_SMALL_BYTES: u64 = 64 << 10;
const MIDDLE_QUICK_KEYS: u64 = 2_000;
/// A longer middle is cut off. It is in every report of its shard, and a key may have megabytes.
const MIDDLE_KEY_BYTES_MAX: usize = 1 << 10;
/// With more groups than this, one that hibernates and has reported the same twice is left alone for some reports.
const FEW_GROUPS: usize = 64;
/// For so many. Without an entry, only a sweep that had paused changes its figures.
const SKIPPED_REPORTS_MAX: u8 = 15;

/// Looks at groups.
pub(crate) struct Reporter<P> {
    platform: P,
    /// What is remembered of each group between two looks.
    tracked: Mutex<BTreeMap<GroupId, Tracked>>,
}

struct Tracked {
    /// When writes were last counted, up to which entry, and what came of it.
    counted: (Now, Index, u64),
    /// The bytes that the shard had when its middle was looked for, and what it was.
    middle: Option<(u64, Option<Bytes>)>,
    last: Option<LastReport>,
}

/// What shows that a hibernating group has done something: its term, last entry and durable entry.
type IdleMark = (Term, LogPosition, LogPosition);

#[derive(Clone, Copy)]
struct LastReport {
    number: u64,
    /// `None`: it was awake.
    mark: Option<IdleMark>,
    /// How often it may still stand for the next one.
    repeats_left: u8,
}

impl LastReport {
    fn after(before: Option<Self>, number: u64, mark: Option<IdleMark>) -> Self {
        let is_steady = mark.is_some() && before.is_some_and(|before| before.number == number);
        Self {
            number,
            mark,
            repeats_left: if is_steady { SKIPPED_REPORTS_MAX } else { 0 },
        }
    }

    /// Its number, if it stands for the next report to a caller that knows `known`.
    fn repeat(&mut self, mark: Option<IdleMark>, known: Option<&u64>) -> Option<u64> {
        self.repeats_left = self.repeats_left.checked_sub(1)?;
        (self.mark == mark && known == Some(&self.number)).then_some(self.number)
    }
}

impl<P: Platform> Reporter<P> {
    pub(crate) fn new(platform: P) -> Self {
        Self {
            platform,
            tracked: Mutex::default(),
        }
    }

    /// All groups, in full where the caller does not know them as they are.
    pub(crate) async fn view(&self, known: &BTreeMap<u64, u64>) -> ViewDto {
        let mut view = self.platform.about();
        view.serves_without_vote = true;
        view.features = FeatureLevel::CURRENT;
        let views = self.platform.views().await;
        let mut tracked = self.tracked.lock().await;
        let are_many = views.len() > FEW_GROUPS;
        for (group, seen) in views {
            // No plan needs it, and it lists all members: together the reports would grow with the square of their number.
            if group == GroupId::META && seen.raft.soft.role == Role::Learner {
                continue;
            }
            let mark = (are_many && seen.raft.hibernates)
                .then(|| (seen.raft.soft.term, seen.raft.last, self.platform.durable(group)));
            let last = tracked.get_mut(&group).and_then(|tracked| tracked.last.as_mut());
            if let Some(number) = last.and_then(|last| last.repeat(mark, known.get(&group.0))) {
                view.groups.insert(group.0, number);
                continue;
            }
            let Some(seen) = self.look(group, seen, &mut tracked) else {
                continue;
            };
            let form = GroupDto::new(group, &seen);
            let mut hasher = DefaultHasher::new();
            form.hash(&mut hasher);
            let number = hasher.finish();
            if let Some(tracked) = tracked.get_mut(&group) {
                // The age of locks grows by itself.
                let mark = mark.filter(|_| seen.transactions == 0);
                tracked.last = Some(LastReport::after(tracked.last, number, mark));
            }
            view.groups.insert(group.0, number);
            if known.get(&group.0) != Some(&number) {
                view.changed.push(form);
            }
        }
        tracked.retain(|group, _| view.groups.contains_key(&group.0) || self.platform.store(*group).is_some());
        view
    }

    fn look(&self, group: GroupId, view: GroupView, tracked: &mut BTreeMap<GroupId, Tracked>) -> Option<GroupReport> {
        let store = self.platform.store(group)?;
        let meta = store.applied();
        let now = self.platform.now();
        let applied = meta.position.index;
        let tracked = tracked.entry(group).or_insert_with(|| Tracked {
            counted: (now, applied, 0),
            middle: None,
            last: None,
        });
        let (since, from, _) = tracked.counted;
        let took = now.since(since);
        if took >= RATE_WINDOW {
            let entries = applied.0.saturating_sub(from.0);
            let rate = entries * 1_000 / u64::try_from(took.as_millis()).unwrap_or(u64::MAX).max(1);
            tracked.counted = (now, applied, rate);
        }
        let size = store.rows_size();
        let soft = &view.raft.soft;
        let leads = soft.role == Role::Leader;
        if leads && group != GroupId::META {
            let stale = match &tracked.middle {
                None => true,
                Some((bytes, _)) if *bytes == size.in_use => false,
                Some((bytes, _)) => {
                    size.in_use < MIDDLE_SMALL_BYTES || bytes.abs_diff(size.in_use) >= bytes / MIDDLE_PART
                }
            };
            if stale {
                // Leaving the thread costs more than the search in a small shard.
                let middle = if size.keys <= MIDDLE_QUICK_KEYS {
                    store.middle_key()
                } else {
                    self.platform.blocking(|| store.middle_key())
                };
                let shortened = |key: Bytes| Bytes::copy_from_slice(&key[..key.len().min(MIDDLE_KEY_BYTES_MAX)]);
                let middle = middle
                    .map(shortened)
                    .filter(|middle| *middle > store.shard_range().span.start);
                tracked.middle = Some((size.in_use, middle));
            }
        }
        let middle = tracked
            .middle
            .as_ref()
            .filter(|_| leads)
            .and_then(|(_, middle)| middle.clone());
        let peers = view.raft.progress.iter().map(|peer| {
            let seen = PeerReport {
                matched: peer.matched,
                active: peer.recent_active,
                snapshot: peer.snapshot,
                refuses: peer.refuses_snapshots,
            };
            (peer.member, seen)
        });
        let (prepared_for, decided_for) = self.platform.locks().ages(now, group, &store);
        Some(GroupReport {
            incarnation: self.platform.register().incarnation(group),
            role: soft.role,
            leader: soft.leader,
            term: soft.term,
            config: meta.config,
            applied: meta.position,
            last: view.raft.last,
            durable: self.platform.durable(group),
            peers: peers.collect(),
            hibernating: view.raft.hibernates,
            reads: view.raft.lease.reads.spec.clone(),
            shard_range: store.shard_range(),
            source: store.source(),
            revision: store.current_revision(),
            sealed: store.sealed(),
            transactions: store.transactions(),
            drained: store.drained(),
            prepared_for,
            decided_for,
            ceiling: sequencers::ceiling(&store),
            bytes: size.without_retained(),
            retained_bytes: size.retained,
            retained: store.retained_revision(),
            keys: size.keys,
            writes_per_second: tracked.counted.2,
            middle,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_repeated_only_while_its_group_sleeps_unchanged_and_not_for_ever() {
        let mark = |term| Some((Term(term), LogPosition::default(), LogPosition::default()));
        let mut first = LastReport::after(None, 7, mark(1));
        assert_eq!(first.repeat(mark(1), Some(&7)), None);
        let mut steady = LastReport::after(Some(first), 7, mark(1));
        for (mark, known) in [(None, Some(&7)), (mark(2), Some(&7)), (mark(1), None)] {
            assert_eq!({ steady }.repeat(mark, known), None);
        }
        let repeats = std::iter::from_fn(|| steady.repeat(mark(1), Some(&7)));
        assert_eq!(repeats.count(), usize::from(SKIPPED_REPORTS_MAX));
    }
}
