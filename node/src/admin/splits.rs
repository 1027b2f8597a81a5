//! Suggested splits: the shards, compared with what clients of all members write.

use super::Context;
use super::activity::look;
use super::layout::check_leads;
use althing_admin::{LayoutStatus, SuggestedSplit};
use althing_insight::suggest_splits;
use parking_lot::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// For how long suggestions hold. Each look asks all members, and what changes faster is no reason for other shards.
const HOLD: Duration = Duration::from_secs(300);

/// What was suggested last.
#[derive(Default)]
pub(super) struct Suggestions(Mutex<Held>);

#[derive(Default)]
struct Held {
    looked: Option<Instant>,
    splits: Vec<SuggestedSplit>,
}

impl Suggestions {
    fn held(&self) -> MutexGuard<'_, Held> {
        self.0.lock()
    }
}

/// What is suggested for this layout, if this member leads the cluster. If that is old, a look begins, whose result the next callers get:
/// members that are lost would delay the answer.
pub(super) fn suggested(context: &Context, layout: &LayoutStatus) -> Vec<SuggestedSplit> {
    if check_leads(context).is_err() {
        return Vec::new();
    }
    let mut held = context.looks.splits.held();
    if held.looked.is_none_or(|looked| looked.elapsed() >= HOLD) {
        held.looked = Some(Instant::now());
        let (context, layout) = (context.clone(), layout.clone());
        tokio::spawn(async move {
            let activity = context.looks.activity.share(|| look(context.clone())).await;
            let mut held = context.looks.splits.held();
            let splits = suggest_splits(&layout, &activity.heat, &held.splits);
            held.splits = splits;
        });
    }
    let is_taken_over = |split: &SuggestedSplit| {
        let mut keyspaces = layout
            .keyspaces
            .iter()
            .filter(|keyspace| keyspace.name == split.keyspace);
        keyspaces.any(|keyspace| keyspace.shards.iter().any(|shard| shard.start == split.key))
    };
    let splits = held.splits.iter().filter(|split| !is_taken_over(split));
    splits.cloned().collect()
}
