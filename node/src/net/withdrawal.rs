//! A member's [order](althing_admin::withdrawal) to leave the Services, and how far it has followed it.

use althing_admin::withdrawal::WithdrawalPhase;
use parking_lot::{Mutex, MutexGuard};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// For the nodes' proxies to follow the EndpointSlices. Until then a client that is sent away may come back.
const PROXY_DELAY: Duration = Duration::from_secs(2);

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
        let mut order = self.order.lock();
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

    /// Returns whether they were refused before.
    pub(crate) fn refuse_connections(&self, refuses: bool) -> bool {
        self.refuses_connections.swap(refuses, Ordering::Relaxed)
    }

    /// Notes whether the dismissed clients have left.
    pub(crate) fn set_vacated(&self, is_vacated: bool) {
        self.is_vacated.store(is_vacated, Ordering::Relaxed);
    }

    /// Whether the order has clients sent away now.
    pub(crate) fn dismisses(&self, now: Instant) -> bool {
        let from = self.order(now).and_then(|order| order.dismiss_from);
        from.is_some_and(|from| from <= now)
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
        withdrawal.set_vacated(true);
        assert_eq!(withdrawal.phase(start + time), WithdrawalPhase::Dismissed);

        let later = start + time * 2;
        assert_eq!(withdrawal.phase(later), WithdrawalPhase::InService);
        withdrawal.renew(later, time, true);
        assert_eq!(withdrawal.phase(later), WithdrawalPhase::Dismissing);
        assert!(!withdrawal.dismisses(later));
    }
}
