//! Sends a member's clients away while its process goes on: by an [order](althing_admin::withdrawal), or because it was removed.

use crate::service::local_member::LocalMember;
use althing_admin::withdrawal::WithdrawalPhase;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Between two looks at the order and the membership.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// For the nodes' proxies to follow the EndpointSlices. Until then a client that is sent away may come back.
const PROXY_DELAY: Duration = Duration::from_secs(2);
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

#[derive(Clone, Copy, Debug)]
struct Order {
    until: Instant,
    dismiss_from: Option<Instant>,
}

/// A member's order, and what has become of its clients.
#[derive(Debug, Default)]
pub(crate) struct Withdrawal {
    order: Mutex<Option<Order>>,
    refuses_connections: AtomicBool,
    is_vacated: AtomicBool,
}

impl Withdrawal {
    /// The order that has not expired.
    fn order(&self, now: Instant) -> MutexGuard<'_, Option<Order>> {
        let mut order = self.order.lock().unwrap_or_else(PoisonError::into_inner);
        order.take_if(|order| order.until <= now);
        order
    }

    /// Takes an order, or renews the present one.
    pub(crate) fn renew(&self, now: Instant, time: Duration, dismiss_clients: bool) {
        let mut order = self.order(now);
        let begun = order.and_then(|order| order.dismiss_from);
        *order = Some(Order {
            until: now + time,
            dismiss_from: dismiss_clients.then(|| begun.unwrap_or(now + PROXY_DELAY)),
        });
    }

    pub(crate) fn cancel(&self, now: Instant) {
        *self.order(now) = None;
    }

    pub(crate) fn phase(&self, now: Instant) -> WithdrawalPhase {
        let order = *self.order(now);
        match order.map(|order| order.dismiss_from) {
            None => WithdrawalPhase::InService,
            Some(None) => WithdrawalPhase::Unready,
            Some(Some(from)) if from <= now && self.is_vacated.load(Ordering::Relaxed) => WithdrawalPhase::Dismissed,
            Some(Some(_)) => WithdrawalPhase::Dismissing,
        }
    }

    /// Whether new connections are closed at once. The ports stay open, because the member may be needed again.
    pub(crate) fn refuses_connections(&self) -> bool {
        self.refuses_connections.load(Ordering::Relaxed)
    }

    fn dismisses(&self, now: Instant) -> bool {
        let from = self.order(now).and_then(|order| order.dismiss_from);
        from.is_some_and(|from| from <= now)
    }
}

/// Runs until the task is aborted.
pub(crate) async fn run(member: Arc<LocalMember>) {
    let slots = &member.client_slots;
    let (withdrawal, open) = (&slots.withdrawal, &slots.open);
    let (mut batch, mut last_dismissal) = (0, Instant::now());
    loop {
        let (now, is_removed) = (Instant::now(), member.membership.has_left());
        let dismisses = is_removed || withdrawal.dismisses(now);
        let has_dismissed = withdrawal.refuses_connections.swap(dismisses, Ordering::Relaxed);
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
        withdrawal.is_vacated.store(is_vacated, Ordering::Relaxed);
        tokio::time::sleep(if connections > 0 { BATCH_INTERVAL } else { LOOK_INTERVAL }).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewal_does_not_put_off_the_dismissal_and_an_order_after_an_expiry_begins_anew() {
        let (withdrawal, start, time) = (Withdrawal::default(), Instant::now(), PROXY_DELAY * 2);
        withdrawal.renew(start, time, true);
        withdrawal.renew(start + PROXY_DELAY / 2, time, true);
        assert!(!withdrawal.dismisses(start + PROXY_DELAY / 2) && withdrawal.dismisses(start + PROXY_DELAY));
        withdrawal.is_vacated.store(true, Ordering::Relaxed);
        assert_eq!(withdrawal.phase(start + time), WithdrawalPhase::Dismissed);

        let later = start + time * 2;
        assert_eq!(withdrawal.phase(later), WithdrawalPhase::InService);
        withdrawal.renew(later, time, true);
        assert_eq!(withdrawal.phase(later), WithdrawalPhase::Dismissing);
        assert!(!withdrawal.dismisses(later));
    }
}
