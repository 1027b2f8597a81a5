//! Sends a member's clients away while its process goes on: by an [order](althing_admin::withdrawal), or because it was removed.

use crate::service::local_member::LocalMember;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Between two looks at the order and the membership.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// How long the requests under way at a dismissed connection may hold up the member's stop or removal.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// Connections leave in batches, at a pace that the other members can take.
pub(crate) const BATCH_INTERVAL: Duration = Duration::from_millis(20);
const BATCH_MIN: usize = 8;
const BATCHES_MAX: usize = 400;

/// 400 connections a second, or more if so many would take over eight seconds.
pub(crate) fn batch_size(connections: usize) -> usize {
    connections.div_ceil(BATCHES_MAX).max(BATCH_MIN)
}

/// Runs until the task is aborted.
pub(crate) async fn run(member: Arc<LocalMember>) {
    let slots = &member.client_slots;
    let (withdrawal, open) = (&slots.withdrawal, &slots.open);
    let (mut batch, mut last_dismissal) = (0, Instant::now());
    loop {
        let (now, is_removed) = (Instant::now(), member.membership.has_left());
        let dismisses = is_removed || withdrawal.dismisses(now);
        let has_dismissed = withdrawal.refuse_connections(dismisses);
        let connections = if dismisses { open.count() } else { 0 };
        if dismisses && !has_dismissed {
            tracing::info!(connections, is_removed, "sending all clients away");
            (batch, last_dismissal) = (batch_size(connections), now);
        }
        if connections > 0 {
            // A removed member fails each request, so its clients gain nothing by waiting.
            open.dismiss(if is_removed { connections } else { batch });
            last_dismissal = now;
        }
        let is_vacated = dismisses && (slots.taken() == 0 || now >= last_dismissal + FINISH_TIMEOUT);
        withdrawal.set_vacated(is_vacated);
        tokio::time::sleep(if connections > 0 { BATCH_INTERVAL } else { LOOK_INTERVAL }).await;
    }
}
