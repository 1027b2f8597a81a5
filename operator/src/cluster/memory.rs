//! Remembers the objects of clusters. The operator asks a settled cluster's members every few seconds, and need not ask the
//! API server each time, because the watches report every change. The layouts of a cluster use them too.
//!
//! Memory can only show that there is nothing to do. Before any step or write of the cluster, all objects are read again. So a late
//! watch costs a request, and never causes a wrong step.
//!
//! What follows from the objects is remembered with them: rules are evaluated and plans are made only after a change. An operator may
//! have hundreds of clusters in which nothing changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use althing_crds::{RaftCluster, ValidatedCluster};
use althing_plan::ConditionState;
use althing_plan::backup::homes::LocationPlan;
use althing_plan::model::Held;
use parking_lot::Mutex;

use crate::cluster::observe::{MemberAnswers, Objects};

/// How many checks in a row may use the memory. A watch does not report objects that were deleted while it was
/// interrupted; this finds them within five minutes.
const LOOKS: u32 = 30;

/// What the operator read of a cluster, and what follows from it.
#[derive(Debug)]
pub(crate) struct ClusterInputs {
    pub(crate) cluster: RaftCluster,
    /// The same after all rules, as its members run.
    pub(crate) valid: ValidatedCluster,
    /// What the operator does not follow of the spec, whatever members answer.
    pub(crate) held: Vec<Held>,
    /// Pods and volume claims of the members.
    pub(crate) objects: Objects,
    pub(crate) last_look: LastLook,
}

/// What decides, beside the objects, whether something is to do for a cluster whose members all answer.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Seen {
    pub(crate) answers: MemberAnswers,
    /// The condition of its certificates; `None` without TLS.
    pub(crate) certificates: Option<ConditionState>,
    pub(crate) location: LocationPlan,
}

/// The last check that found nothing to do, and the time until the next one.
#[derive(Debug, Default)]
pub(crate) struct LastLook(Mutex<Option<(Seen, Duration)>>);

impl LastLook {
    /// The time until the next check, if the last one saw the same.
    pub(crate) fn next(&self, seen: &Seen) -> Option<Duration> {
        let last = self.0.lock();
        let same = last.as_ref().filter(|(last, _)| last == seen);
        same.map(|(_, next)| *next)
    }

    pub(crate) fn set(&self, seen: Seen, next: Duration) {
        *self.0.lock() = Some((seen, next));
    }
}

#[derive(Debug, Default)]
struct Entry {
    /// Changes that the watches have reported.
    changes: u64,
    looks: u32,
    known: Option<Arc<ClusterInputs>>,
    /// Whether nothing is left to do for the cluster.
    is_settled: bool,
}

/// By `namespace/cluster`. Has at most one entry for each cluster since the operator's start.
#[derive(Debug, Default)]
pub(crate) struct Memory(Mutex<BTreeMap<String, Entry>>);

/// The number of reported changes when a read began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark(u64);

impl Memory {
    /// Call this before reading.
    pub(crate) fn mark(&self, key: &str) -> Mark {
        self.with(key, |entry| Mark(entry.changes))
    }

    /// Stores what was read since the mark, unless a watch has reported a change meanwhile.
    pub(crate) fn keep(&self, key: &str, mark: Mark, known: ClusterInputs, is_settled: bool) {
        self.with(key, |entry| {
            if entry.changes == mark.0 {
                entry.looks = 0;
                entry.known = Some(Arc::new(known));
                entry.is_settled = is_settled;
            }
        });
    }

    /// The stored objects, if they are still valid.
    pub(crate) fn recall(&self, key: &str) -> Option<Arc<ClusterInputs>> {
        self.with(key, |entry| entry.known.clone())
    }

    /// The same for the cluster's own checks, which are counted; `None` if something is left to do.
    pub(crate) fn look(&self, key: &str) -> Option<Arc<ClusterInputs>> {
        self.with(key, |entry| {
            entry.looks += 1;
            if entry.looks > LOOKS {
                entry.known = None;
            }
            entry.known.clone().filter(|_| entry.is_settled)
        })
    }

    /// Call this when an object has changed, or is about to.
    pub(crate) fn forget(&self, key: &str) {
        self.with(key, |entry| {
            entry.changes += 1;
            entry.known = None;
        });
    }

    fn with<T>(&self, key: &str, act: impl FnOnce(&mut Entry) -> T) -> T {
        let mut entries = self.0.lock();
        act(entries.entry(key.to_owned()).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::build::fixtures::{cluster, raw};
    use althing_plan::{ConditionKind, ConditionStatus};
    use serde_json::json;

    fn known() -> ClusterInputs {
        ClusterInputs {
            cluster: raw(json!({"members": 3, "version": "0.1.0", "storage": {"size": "10Gi"}})),
            valid: cluster(),
            held: Vec::new(),
            objects: Objects::default(),
            last_look: LastLook::default(),
        }
    }

    #[test]
    fn a_change_during_the_reading_is_not_papered_over() {
        let memory = Memory::default();
        let mark = memory.mark("shop/orders");
        memory.forget("shop/orders");
        memory.keep("shop/orders", mark, known(), true);
        assert!(memory.recall("shop/orders").is_none());
        memory.keep("shop/orders", memory.mark("shop/orders"), known(), true);
        assert!(memory.recall("shop/orders").is_some() && memory.recall("shop/other").is_none());
    }

    #[test]
    fn memory_ends_after_a_while_even_without_news() {
        let memory = Memory::default();
        memory.keep("shop/orders", memory.mark("shop/orders"), known(), true);
        let looks = (0..100).take_while(|_| memory.look("shop/orders").is_some()).count();
        assert_eq!(looks, 30);
    }

    #[test]
    fn a_check_is_spared_only_if_the_last_one_saw_the_same() {
        let last_look = LastLook::default();
        let seen = |reason| Seen {
            answers: MemberAnswers::default(),
            location: LocationPlan::default(),
            certificates: Some(ConditionState {
                kind: ConditionKind::CertificatesValid,
                status: ConditionStatus::True,
                reason,
                message: String::new(),
            }),
        };
        assert_eq!(last_look.next(&seen(althing_plan::Reason::Valid)), None);
        last_look.set(seen(althing_plan::Reason::Valid), Duration::from_secs(10));
        assert_eq!(
            last_look.next(&seen(althing_plan::Reason::Valid)),
            Some(Duration::from_secs(10))
        );
        assert_eq!(last_look.next(&seen(althing_plan::Reason::EndsSoon)), None);
    }

    #[test]
    fn layouts_use_what_is_known_of_a_cluster_with_work_left() {
        let memory = Memory::default();
        memory.keep("shop/orders", memory.mark("shop/orders"), known(), false);
        assert!(memory.look("shop/orders").is_none() && memory.recall("shop/orders").is_some());
    }
}
