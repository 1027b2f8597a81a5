//! Log indexes at which the state is summarised, so that replicas can be compared while they apply entries.

use crate::storage::groups::Store;
use althing_raft::ids::{GroupId, Index};
use althing_shard::Item;
use althing_store::StateDigest;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

/// Each member compares one group at a time. Beyond this the oldest point goes.
const POINTS_MAX: usize = 64;

struct DigestPoint {
    group: GroupId,
    index: Index,
    digest: Option<StateDigest>,
}

/// The points that peers have asked for.
#[derive(Default)]
pub(crate) struct DigestPoints {
    points: Mutex<VecDeque<DigestPoint>>,
    /// Whether a point has no digest yet. Every batch reads it.
    waits: AtomicBool,
}

impl DigestPoints {
    fn points(&self) -> MutexGuard<'_, VecDeque<DigestPoint>> {
        self.points.lock()
    }

    /// The digest at an index, if the state is there now, or was since the first call.
    pub(crate) fn request(&self, store: &Store, index: Index) -> Option<StateDigest> {
        let (group, applied) = (store.group(), store.applied().position.index);
        let present = (applied == index).then(|| store.digest()).flatten();
        if let Some(digest) = present.filter(|digest| digest.index == index) {
            return Some(digest);
        }
        let mut points = self.points();
        if let Some(point) = points.iter().find(|point| (point.group, point.index) == (group, index)) {
            return point.digest;
        }
        if applied < index {
            points.truncate(POINTS_MAX - 1);
            let digest = None;
            points.push_front(DigestPoint { group, index, digest });
            self.waits.store(true, Ordering::Release);
        }
        None
    }

    /// How many of these items come up to the first point that waits for one of them.
    #[must_use]
    pub(crate) fn first_among(&self, group: GroupId, items: &[Item]) -> Option<usize> {
        if !self.waits.load(Ordering::Acquire) {
            return None;
        }
        let points = self.points();
        let waiting = points
            .iter()
            .filter(|point| point.group == group && point.digest.is_none());
        let index = waiting.map(|point| point.index).min()?;
        Some(items.iter().position(|item| item.position.index >= index)? + 1)
    }

    /// Takes the digest for the point that the state has reached, and drops those that it has passed.
    pub(crate) fn reached(&self, store: &Store) {
        let (group, applied, digest) = (store.group(), store.applied().position.index, store.digest());
        let mut points = self.points();
        points.retain_mut(|point| {
            if (point.group, point.index) == (group, applied) {
                point.digest = digest;
            }
            point.group != group || point.index > applied || point.digest.is_some()
        });
        let waits = points.iter().any(|point| point.digest.is_none());
        self.waits.store(waits, Ordering::Release);
    }
}
