//! What the request that runs now has waited for.
//!
//! The parts of this member that a request waits for do not know the request. Each records its time in a thread-local variable. Time that
//! is recorded while a request's future runs counts for that request. Time that is recorded in separate tasks, or for requests of other
//! members, is dropped.

use crate::clock::coarse_millis;
use althing_admin::activity::WaitPlace;
use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

/// All places.
const PLACES: [WaitPlace; 7] = [
    WaitPlace::EventLoop,
    WaitPlace::Disk,
    WaitPlace::Quorum,
    WaitPlace::Apply,
    WaitPlace::Read,
    WaitPlace::OtherMember,
    WaitPlace::Shards,
];

/// How long one request has waited for what.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Waits {
    /// Milliseconds, by the number of the place.
    millis: [u32; PLACES.len()],
    /// What it waits for now, and since when. If its client gives up, that was the reason.
    present: Option<(WaitPlace, u64)>,
}

thread_local! {
    /// Those of the request whose future runs on this thread now.
    static RUNNING: Cell<Option<Waits>> = const { Cell::new(None) };
}

fn change(change: impl FnOnce(&mut Waits)) {
    if let Some(mut waits) = RUNNING.get() {
        change(&mut waits);
        RUNNING.set(Some(waits));
    }
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

impl Waits {
    fn add(&mut self, place: WaitPlace, millis: u64) {
        let sum = &mut self.millis[place as usize];
        *sum = sum.saturating_add(u32::try_from(millis).unwrap_or(u32::MAX));
    }

    /// The places and milliseconds, the longest first. What it still waits for at this moment counts too.
    pub(super) fn list(mut self, now: u64) -> Vec<(WaitPlace, u64)> {
        if let Some((place, since)) = self.present.take() {
            self.add(place, now.saturating_sub(since));
        }
        let mut waits: Vec<_> = PLACES
            .into_iter()
            .map(|place| (place, u64::from(self.millis[place as usize])))
            .filter(|(_, millis)| *millis > 0)
            .collect();
        waits.sort_by_key(|(_, millis)| std::cmp::Reverse(*millis));
        waits
    }
}

/// Runs a request's work, and takes in what is noted meanwhile.
pub(super) async fn follow<F: Future>(waits: &mut Waits, mut work: Pin<&mut F>) -> F::Output {
    poll_fn(|context| {
        RUNNING.set(Some(*waits));
        let polled = work.as_mut().poll(context);
        if let Some(noted) = RUNNING.take() {
            *waits = noted;
        }
        polled
    })
    .await
}

/// The running request waits for something, until this is dropped.
#[must_use]
pub(crate) struct Waiting {
    place: WaitPlace,
    since: u64,
}

/// The running request waits for this from now on.
pub(crate) fn wait_for(place: WaitPlace) -> Waiting {
    let since = waits_on(place);
    Waiting { place, since }
}

/// The running request waits for this until it ends, or until it waits for something else. Returns the present time.
pub(crate) fn waits_on(place: WaitPlace) -> u64 {
    let since = coarse_millis();
    change(|waits| waits.present = Some((place, since)));
    since
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let took = coarse_millis().saturating_sub(self.since);
        change(|waits| {
            waits.present = None;
            waits.add(self.place, took);
        });
    }
}

/// A part of what was noted for one place was for another.
pub(crate) fn was_for(noted: WaitPlace, place: WaitPlace, part: Duration) {
    change(|waits| {
        let moved = waits.millis[noted as usize].min(millis(part));
        waits.millis[noted as usize] -= moved;
        waits.add(place, u64::from(moved));
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    fn noted(place: WaitPlace, millis: u64) {
        change(|waits| waits.add(place, millis));
    }

    #[test]
    fn each_request_gets_what_is_noted_while_it_runs_and_no_other_does() {
        let work = |place, millis| async move {
            noted(place, millis);
            tokio::task::yield_now().await;
            noted(place, millis);
        };
        let (mut one, mut other) = (Waits::default(), Waits::default());
        let mut first = pin!(work(WaitPlace::Disk, 100));
        let mut second = pin!(work(WaitPlace::Read, 7));
        {
            let mut first = pin!(follow(&mut one, first.as_mut()));
            let mut second = pin!(follow(&mut other, second.as_mut()));
            let mut context = Context::from_waker(Waker::noop());
            // By turns, on one thread.
            assert!(first.as_mut().poll(&mut context).is_pending());
            assert!(second.as_mut().poll(&mut context).is_pending());
            noted(WaitPlace::Shards, 1_000);
            assert_eq!(first.as_mut().poll(&mut context), Poll::Ready(()));
            assert_eq!(second.as_mut().poll(&mut context), Poll::Ready(()));
        }
        assert_eq!(one.list(0), [(WaitPlace::Disk, 200)]);
        assert_eq!(other.list(0), [(WaitPlace::Read, 14)]);
    }

    #[test]
    fn the_longest_wait_comes_first_and_the_present_one_counts() {
        let mut waits = Waits::default();
        waits.add(WaitPlace::Quorum, 50);
        waits.add(WaitPlace::Apply, 80);
        waits.present = Some((WaitPlace::Disk, 1_000));
        let listed = [(WaitPlace::Disk, 500), (WaitPlace::Apply, 80), (WaitPlace::Quorum, 50)];
        assert_eq!(waits.list(1_500), listed);
    }

    #[test]
    fn a_wait_without_an_end_counts_until_the_request_ends() {
        RUNNING.set(Some(Waits::default()));
        let since = waits_on(WaitPlace::Shards);
        let waits = RUNNING.take().unwrap();
        assert_eq!(waits.list(since + 50), [(WaitPlace::Shards, 50)]);
    }

    #[test]
    fn a_part_of_a_wait_gets_another_name_and_never_more_than_there_was() {
        RUNNING.set(Some(Waits::default()));
        noted(WaitPlace::Quorum, 100);
        was_for(WaitPlace::Quorum, WaitPlace::Disk, Duration::from_millis(60));
        was_for(WaitPlace::Quorum, WaitPlace::Apply, Duration::from_secs(9));
        let waits = RUNNING.take().unwrap();
        assert_eq!(waits.list(0), [(WaitPlace::Disk, 60), (WaitPlace::Apply, 40)]);
    }
}
