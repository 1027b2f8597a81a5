//! A member's memory of itself: fine samples of the last two hours, coarse ones of the last day, and events.

use crate::saturation::saturation;
use crate::series::{COUNT, Merge, Series, Unit};
use crate::units::rounded;
use althing_admin::history::{EventKind, History, HistoryEvent, HistoryQuery};
use std::collections::{BTreeMap, VecDeque};

/// Time between two samples. A fault that lasts for a quarter of a minute shows in three of them.
pub const SAMPLE_SECONDS: u64 = 5;
/// What one coarse point stands for.
const COARSE_SECONDS: u64 = 60;
/// Points of each tier: two hours and ten minutes of fine ones, 26 hours of coarse ones. So two hours can be compared with
/// the same ones yesterday. An answer has no more points either, which is 400 KB for all series.
const SLOTS: usize = 1_560;
/// For how long a member remembers.
pub const REMEMBERED_SECONDS: u64 = COARSE_SECONDS * SLOTS as u64;
/// For how long it remembers each sample.
pub(crate) const FINE_SECONDS: u64 = SAMPLE_SECONDS * SLOTS as u64;
/// Events that a member remembers: an incident has dozens. The oldest compactions make room for others.
pub const EVENTS_MAX: usize = 512;
/// Bytes of an event's text, and of its subject.
const TEXT_MAX: usize = 240;
/// Bytes that a full ring takes: about 0.7 MB.
pub const BYTES_MAX: usize =
    2 * SLOTS * size_of::<Sample>() + EVENTS_MAX * (size_of::<(u64, HistoryEvent)>() + 2 * TEXT_MAX);
/// What docs/operate/why.md promises.
const _: () = assert!(BYTES_MAX < 1 << 20);

/// A value for each series, as far as it is known.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Sample([f32; COUNT]);

impl Default for Sample {
    fn default() -> Self {
        Self([f32::NAN; COUNT])
    }
}

impl Sample {
    /// Sets a value, if it is known.
    pub fn set(&mut self, series: Series, value: impl Into<Option<f64>>) {
        if let Some(value) = value.into() {
            self.0[series as usize] = value as f32;
        }
    }

    /// The value of a series.
    #[must_use]
    pub fn get(&self, series: Series) -> Option<f32> {
        Some(self.0[series as usize]).filter(|value| value.is_finite())
    }

    /// What several samples come to, the oldest first.
    fn merged<'a>(samples: impl Iterator<Item = &'a Self> + Clone) -> Self {
        let mut merged = Self::default();
        for series in Series::ALL {
            let known = samples.clone().filter_map(|sample| sample.get(series));
            let value = match series.about().merge {
                Merge::Mean => {
                    let (sum, count) =
                        known.fold((0.0, 0_u32), |(sum, count), value| (sum + f64::from(value), count + 1));
                    (count > 0).then(|| sum / f64::from(count))
                }
                Merge::Max => known.reduce(f32::max).map(f64::from),
                Merge::Last => known.reduce(|_, last| last).map(f64::from),
            };
            merged.set(series, value);
        }
        merged
    }
}

/// Samples at one distance.
#[derive(Clone, Debug)]
struct Tier {
    /// Seconds that a slot stands for.
    step: u64,
    /// Slot number n is at n modulo [`SLOTS`]. It grows to its full size once, and is then overwritten.
    slots: Vec<Sample>,
    /// The slot after the newest.
    next: u64,
}

impl Tier {
    fn new(step: u64) -> Self {
        Self {
            step,
            // Memory is used when it is written.
            slots: Vec::with_capacity(SLOTS),
            next: 0,
        }
    }

    fn place(slot: u64) -> usize {
        (slot % SLOTS as u64) as usize
    }

    fn get(&self, slot: u64) -> Option<&Sample> {
        let is_there = slot < self.next && slot + SLOTS as u64 >= self.next;
        is_there.then(|| self.slots.get(Self::place(slot))).flatten()
    }

    /// Sets a slot. Those that were skipped have nothing.
    fn set(&mut self, slot: u64, sample: Sample) {
        let oldest = (slot + 1).saturating_sub(SLOTS as u64);
        for skipped in self.next.max(oldest)..slot {
            self.put(skipped, Sample::default());
        }
        self.put(slot, sample);
        self.next = self.next.max(slot + 1);
    }

    fn put(&mut self, slot: u64, sample: Sample) {
        let place = Self::place(slot);
        if self.slots.len() <= place {
            self.slots.resize(place + 1, Sample::default());
        }
        self.slots[place] = sample;
    }
}

/// What a member remembers of itself, in at most [`BYTES_MAX`] bytes. Times are seconds since its process started.
#[derive(Clone, Debug)]
pub struct Ring {
    fine: Tier,
    coarse: Tier,
    /// Each with its time, the oldest first.
    events: VecDeque<(u64, HistoryEvent)>,
}

impl Default for Ring {
    fn default() -> Self {
        Self {
            fine: Tier::new(SAMPLE_SECONDS),
            coarse: Tier::new(COARSE_SECONDS),
            events: VecDeque::new(),
        }
    }
}

impl Ring {
    /// Adds a sample of what was measured until `now`.
    pub fn record(&mut self, now: u64, sample: Sample) {
        let slot = now / SAMPLE_SECONDS;
        // Two samples may come within one slot.
        let sample = match self.fine.get(slot) {
            Some(before) => Sample::merged([before, &sample].into_iter()),
            None => sample,
        };
        self.fine.set(slot, sample);
        let minute = now / COARSE_SECONDS;
        let first = minute * COARSE_SECONDS / SAMPLE_SECONDS;
        let samples = (first..=slot).filter_map(|slot| self.fine.get(slot));
        let merged = Sample::merged(samples);
        self.coarse.set(minute, merged);
    }

    /// Forecast of the requests a second at which the member has no processor time left, from the last two hours. None if it has not been
    /// busy for long enough to say.
    #[must_use]
    pub fn saturation(&self) -> Option<u64> {
        saturation(self.fine.slots.iter())
    }

    /// Adds an event. How long ago it was is found out when it is read.
    pub fn note(&mut self, now: u64, mut event: HistoryEvent) {
        for text in [&mut event.text, &mut event.subject] {
            text.truncate(text.floor_char_boundary(TEXT_MAX));
            text.shrink_to_fit();
        }
        if self.events.len() >= EVENTS_MAX {
            // Kubernetes compacts every five minutes. That must not push out what is rare.
            let is_usual = |(_, event): &(u64, HistoryEvent)| event.kind == EventKind::Compacted;
            let first = self.events.iter().position(is_usual).unwrap_or_default();
            self.events.remove(first);
        }
        self.events.push_back((now, event));
    }

    /// What is remembered of a time. The answer has at most as many points as a tier. The caller adds the time of day.
    #[must_use]
    pub fn read(&self, now: u64, query: &HistoryQuery) -> History {
        let since = query.since_seconds.min(REMEMBERED_SECONDS);
        let until = query.until_seconds.min(since);
        let tier = if since <= FINE_SECONDS {
            &self.fine
        } else {
            &self.coarse
        };
        let wanted = query.step_seconds.min(REMEMBERED_SECONDS).max(tier.step);
        // Slots in a point.
        let each = wanted.div_ceil(tier.step);
        let step = each * tier.step;
        let points = (since - until).div_ceil(step);
        let end = now.checked_sub(until).map(|end| end / tier.step + 1);
        let samples: Vec<Sample> = (0..points)
            .map(|point| {
                // The slot after the point's last one.
                let upper = end.and_then(|end| end.checked_sub((points - point - 1) * each));
                let slots = upper.into_iter().flat_map(|upper| upper.saturating_sub(each)..upper);
                Sample::merged(slots.filter_map(|slot| tier.get(slot)))
            })
            .collect();
        let mut series = BTreeMap::new();
        for one in Series::ALL {
            let values: Vec<Option<f32>> = samples
                .iter()
                .map(|sample| sample.get(one).map(|value| short(one, value)))
                .collect();
            if values.iter().any(Option::is_some) {
                series.insert(one.about().name.to_owned(), values);
            }
        }
        let events = self.events.iter().map(|(at, event)| HistoryEvent {
            seconds_ago: now.saturating_sub(*at),
            ..event.clone()
        });
        History {
            step_seconds: step,
            recorded_seconds: now,
            wall_millis: 0,
            series,
            events: events
                .filter(|event| (until..=since).contains(&event.seconds_ago))
                .collect(),
        }
    }
}

/// A value without digits that are noise, which would be half of an answer.
fn short(series: Series, value: f32) -> f32 {
    match series.about().unit {
        Unit::Id | Unit::Flag => value,
        Unit::PerSecond
        | Unit::Seconds
        | Unit::Bytes
        | Unit::BytesPerSecond
        | Unit::Count
        | Unit::Share
        | Unit::Cores => rounded(f64::from(value)) as f32,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(reads: f64, pause: f64) -> Sample {
        let mut sample = Sample::default();
        sample.set(Series::Reads, reads);
        sample.set(Series::Pause, pause);
        sample
    }

    fn query(since_seconds: u64, until_seconds: u64, step_seconds: u64) -> HistoryQuery {
        HistoryQuery {
            since_seconds,
            until_seconds,
            step_seconds,
        }
    }

    /// A ring with a sample every five seconds, from 0 to `end`. Sample n has n reads a second.
    fn ring(end: u64) -> Ring {
        let mut ring = Ring::default();
        for now in (0..=end).step_by(SAMPLE_SECONDS as usize) {
            ring.record(now, sample((now / SAMPLE_SECONDS) as f64, 0.0));
        }
        ring
    }

    #[test]
    fn a_window_has_its_samples_the_oldest_first() {
        let ring = ring(100);
        for (asked, expected) in [
            (query(15, 0, 0), vec![Some(18.0), Some(19.0), Some(20.0)]),
            (query(15, 10, 0), vec![Some(18.0)]),
            (query(30, 10, 10), vec![Some(15.5), Some(17.5)]),
            (query(0, 0, 0), vec![]),
            (query(5, 10, 0), vec![]),
        ] {
            let found = ring.read(100, &asked).series.remove("reads").unwrap_or_default();
            assert_eq!(found, expected, "{asked:?}");
        }
    }

    #[test]
    fn what_was_before_the_start_or_during_a_pause_is_not_known() {
        let mut ring = ring(10);
        ring.record(25, sample(7.0, 10.0));
        let history = ring.read(25, &query(40, 0, 0));
        let expected: [Option<f32>; 8] = [None, None, Some(0.0), Some(1.0), Some(2.0), None, None, Some(7.0)];
        assert_eq!(history.series["reads"], expected);
        assert_eq!((history.step_seconds, history.recorded_seconds), (5, 25));
        assert!(!history.series.contains_key("writes"), "nothing is known of it");
    }

    #[test]
    fn older_samples_are_kept_by_the_minute() {
        let day = 24 * 3600;
        let mut ring = ring(day);
        ring.record(day + 5, sample(0.0, 2.5));
        let history = ring.read(day + 5, &query(day, 0, 0));
        assert_eq!(history.step_seconds, COARSE_SECONDS);
        let reads = &history.series["reads"];
        assert_eq!(reads.len() as u64, day / COARSE_SECONDS);
        // The samples 12 to 23 of the second minute.
        assert_eq!(reads[0], Some(17.5));
        assert_eq!(
            history.series["pauseSeconds"].last(),
            Some(&Some(2.5)),
            "the largest counts"
        );
    }

    #[test]
    fn a_pause_longer_than_the_ring_leaves_nothing_behind() {
        let mut ring = ring(1_000);
        let later = 100 * REMEMBERED_SECONDS + 3;
        ring.record(later, sample(1.0, 0.0));
        for since in [FINE_SECONDS, REMEMBERED_SECONDS] {
            let reads = ring.read(later, &query(since, 0, 0)).series.remove("reads").unwrap();
            assert_eq!(reads.iter().flatten().count(), 1, "{since}");
            assert_eq!(reads.last(), Some(&Some(1.0)));
        }
    }

    #[test]
    fn an_answer_has_no_more_points_than_a_tier() {
        let ring = ring(FINE_SECONDS);
        for asked in [
            query(u64::MAX, 0, 0),
            query(FINE_SECONDS, 0, 1),
            query(u64::MAX, 7, u64::MAX),
        ] {
            let points = ring.read(FINE_SECONDS, &asked).series["reads"].len();
            assert!((1..=SLOTS).contains(&points), "{points} points for {asked:?}");
        }
    }

    #[test]
    fn only_the_newest_events_are_kept_and_they_say_how_long_ago_they_were() {
        let mut ring = Ring::default();
        for now in 0..2 * EVENTS_MAX as u64 {
            ring.note(
                now,
                HistoryEvent::new(EventKind::SlowSync, "", "\u{e4}".repeat(TEXT_MAX)),
            );
        }
        let now = 2 * EVENTS_MAX as u64;
        let events = ring.read(now, &query(now, 0, 0)).events;
        assert_eq!(events.len(), EVENTS_MAX);
        assert_eq!(events[0].seconds_ago, EVENTS_MAX as u64);
        assert_eq!(events[0].text.len(), TEXT_MAX);
        let some = ring.read(now, &query(20, 10, 0)).events;
        let ago: Vec<u64> = some.iter().map(|event| event.seconds_ago).collect();
        assert_eq!(ago, (10..=20).rev().collect::<Vec<_>>());
    }

    #[test]
    fn compactions_push_out_no_other_events() {
        let mut ring = Ring::default();
        ring.note(0, HistoryEvent::new(EventKind::Started, "", "started"));
        for now in 1..=2 * EVENTS_MAX as u64 {
            ring.note(now, HistoryEvent::new(EventKind::Compacted, "1", "compacted shard 1"));
        }
        let events = ring.read(0, &query(0, 0, 0)).events;
        assert_eq!((events.len(), events[0].kind), (EVENTS_MAX, EventKind::Started));
    }

    #[test]
    fn values_are_sent_with_four_digits_and_numbers_of_shards_whole() {
        for (series, value, expected) in [
            (Series::SyncTime, 0.001_234_567, 0.001_235),
            (Series::MemoryBytes, 123_456_789.0, 123_500_000.0),
            (Series::Reads, 0.0, 0.0),
            (Series::BusiestShard, 12_345.0, 12_345.0),
        ] {
            assert_eq!(short(series, value), expected, "{series:?}");
        }
    }
}
