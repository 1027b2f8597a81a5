//! Reports the state of this member's replicas to the scheduler.

use crate::platform::Platform;
use crate::replica_command::{GroupDto, ViewDto};
use crate::sequencers;
use althing_raft::ids::{GroupId, Index, Now};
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
        tracked.retain(|group, _| self.platform.store(*group).is_some());
        for (group, seen) in views {
            // No plan needs it, and it lists all members: together the reports would grow with the square of their number.
            if group == GroupId::META && seen.raft.soft.role == Role::Learner {
                continue;
            }
            let Some(seen) = self.look(group, seen, &mut tracked) else {
                continue;
            };
            let form = GroupDto::new(group, &seen);
            let mut hasher = DefaultHasher::new();
            form.hash(&mut hasher);
            let number = hasher.finish();
            view.groups.insert(group.0, number);
            if known.get(&group.0) != Some(&number) {
                view.changed.push(form);
            }
        }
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
                let middle = self.platform.blocking(|| store.middle_key());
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
